//! Chain replication in the laboratory, with reads at the tail or everywhere (CRAQ).

use synod_protocols::replication::chain::{SOURCE, cost};
use synod_sim::Standalone;

use super::{explore, measure, shared};
use crate::entry::*;

/// The catalogue entry.
pub struct ChainMechanism;

#[allow(deprecated)]
pub use super::released::Chain;

shared::mechanism!(ChainMechanism, ABOUT);

const CARD: Card = Card {
    title: "Chain replication",
    aliases: "chain-replication craq",
    thumbnail: "row 4 *0 0>1 1>2 2>3",
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::replication::view_service::keyed::Node>(entry.name())
            .preset(&[("reads", "tail"), ("alive-every", "200ms")])
            .examples(&["put colour blue", "get colour"], &["reads=everywhere", "alive-every=200ms"])
    }),
    ..Card::EMPTY
};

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
        Cost::new("messages per write", "2 (N - 1)", "messages", |settings| {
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
    weaknesses: explained![
        /// Servers before the tail answer reads on their own, and return an old value after the
        /// tail has returned the new one.
        Weakness::known("unchecked-reads", "Terrace and Freedman 2009", &["linearizability"]).settings(&[
            ("reads", "unchecked"),
            ("think", "5ms"),
            ("keys", "1")
        ]),
        /// A tail that is cut off goes on to answer reads, while another one has taken over.
        Weakness::known(
            "no-lease",
            "van Renesse and Schneider 2004 assume fail-stop servers",
            &["one tail", "linearizability"]
        )
        .settings(&[("lease", "false")])
        .space(shared::three_servers)
        .plan(|plan| shared::cut_off(plan, 4)),
        /// The tail's clock runs at a tenth of its speed, so its lease outlasts its view.
        Weakness::need("slow-clock", "bounded_drift", &["one tail", "linearizability"])
            .space(shared::three_servers)
            .plan(|plan| shared::cut_off_with_slow_clock(plan, 4)),
        shared::FORGOTTEN_LOGS,
        shared::VIEW_SERVICE_LOST,
    ],
    experiments: &[measure::CHAIN_COST],
    explorations: explore::CHAIN,
    must_exercise: &[
        "client.written",
        "client.read",
        "note.view_service.views",
        "note.view_service.states",
        "note.chain.queries",
    ],
};
