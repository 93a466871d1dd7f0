//! Chain replication in the laboratory, with reads at the tail or everywhere (CRAQ).

use synod_protocols::replication::chain::{SOURCE, cost};
use synod_protocols::replication::view_service::{Arrangement, Reads};
use synod_sim::{Plan, Swarm};

use super::servers::Servers;
use super::{explore, measure, shared};
use crate::client_history::ClientHistory;
use crate::entry::*;

/// The catalogue entry.
pub struct Chain;

impl Mechanism for Chain {
    type Subject = EnsembleSubject<Servers>;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] =
        &["alive", "restarted", "view", "follow", "transfer", "replicate", "ack", "ready", "query"];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let reads = match settings.word("reads").as_str() {
            "tail" => Reads::Tail,
            "everywhere" => Reads::Everywhere,
            "unchecked" => Reads::Unchecked,
            _ if plan.workload.is_multiple_of(3) => Reads::Everywhere,
            _ => Reads::Tail,
        };
        shared::subject(Arrangement::Chain { reads }, plan, settings)
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.ensemble_mut().client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        shared::space(settings)
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        shared::shape(plan);
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        shared::stage(plan);
    }
}

static ABOUT: About = About {
    name: "chain",
    family: Family::Replication,
    chapter: "7.2",
    question: "How can servers share the work of a primary, and still behave like one?",
    source: SOURCE,
    survives: shared::SURVIVES,
    parameters: parameters![
        shared::NODES,
        /// The servers that answer reads. tail: only the tail. everywhere: all, but they forward a
        /// read to the tail during an update (CRAQ). unchecked: all, without forwarding. any: the
        /// seed picks one of the first two.
        word("reads", &["any", "tail", "everywhere", "unchecked"]),
        shared::CLIENTS,
        shared::KEYS,
        shared::THINK,
        shared::LEASE,
        shared::DELAY,
    ],
    properties: properties![
        shared::LINEARIZABILITY,
        shared::NO_LOST_WRITE,
        /// Once a tail has answered a client, the tails of earlier views stop answering.
        new("one tail", "van Renesse and Schneider 2004, section 3"),
        shared::UPDATE_PROPAGATION,
        shared::LIVENESS,
    ],
    costs: &[
        Cost::new("messages a write", "2 (N - 1)", "messages", |settings| {
            cost::update_messages(settings.integer("nodes") - 1) as f64
        }),
        Cost::new("wait for the tail", "(N - 1) T", "ms", |settings| {
            let delays = cost::update_delays(settings.integer("nodes") - 1);
            delays as f64 * settings.duration("delay").as_secs_f64() * 1_000.0
        }),
    ],
    papers: &[
        "van Renesse, Schneider: Chain Replication for Supporting High Throughput and Availability. OSDI 2004",
        "Terrace, Freedman: Object Storage on CRAQ. USENIX 2009",
    ],
    figures: &[figure!("7.2 An update from the head to the tail", "view_service/chain/update")],
    weaknesses: &[
        Weakness {
            name: "unchecked-reads",
            sentence: "Servers before the tail answer reads on their own, and return an old value after the tail has returned the new one.",
            origin: Origin::Known("Terrace and Freedman 2009"),
            violates: &["linearizability"],
            settings: &[("reads", "unchecked"), ("think", "5ms"), ("keys", "1")],
            ..Weakness::EMPTY
        },
        shared::TWO_TAILS,
        shared::SLOW_TAIL,
        shared::FORGOTTEN_LOGS,
        shared::VIEW_SERVICE_LOST,
    ],
    experiments: &[measure::CHAIN_COST],
    explorations: &explore::CHAIN,
    must_exercise: &[
        "client.written",
        "client.read",
        "note.view_service.views",
        "note.view_service.states",
        "note.chain.queries",
    ],
};
