//! Primary-backup replication in the laboratory, synchronous and asynchronous.

use synod_protocols::replication::primary_backup::{SOURCE, cost};
use synod_protocols::replication::view_service::Arrangement;
use synod_sim::{Plan, Swarm};

use super::servers::Servers;
use super::{explore, measure, shared};
use crate::client_history::ClientHistory;
use crate::entry::*;

/// The catalogue entry.
pub struct PrimaryBackup;

fn is_synchronous(settings: &Settings) -> bool {
    settings.word("acknowledge") == "when-all-have-it"
}

impl Mechanism for PrimaryBackup {
    type Subject = EnsembleSubject<Servers>;

    const ABOUT: &'static About = &ABOUT;
    const MESSAGE_KINDS: &'static [&'static str] =
        &["alive", "restarted", "view", "follow", "transfer", "replicate", "ack", "ready", "query"];

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let arrangement = Arrangement::PrimaryBackup { synchronous: is_synchronous(settings) };
        shared::subject(arrangement, plan, settings)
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
    name: "primary-backup",
    family: Family::Replication,
    chapter: "7.2",
    question: "When may a write be acknowledged, and which server may acknowledge it?",
    source: SOURCE,
    survives: shared::SURVIVES,
    parameters: parameters![
        shared::NODES,
        /// Synchronous: a write is done when all backups have it. Asynchronous: when the primary's
        /// disk has it.
        word("acknowledge", &["when-all-have-it", "at-once"]),
        shared::CLIENTS,
        shared::KEYS,
        shared::THINK,
        shared::LEASE,
        shared::DELAY,
    ],
    properties: properties![
        shared::LINEARIZABILITY,
        shared::NO_LOST_WRITE,
        /// Once a primary has answered a client, the primaries of earlier views stop answering.
        new("one primary", "Budhiraja, Marzullo, Schneider, Toueg 1993, property Pb1"),
        shared::UPDATE_PROPAGATION,
        shared::LIVENESS,
    ],
    costs: &[
        Cost::new("messages a write", "2 (N - 1)", "messages", |settings| {
            cost::update_messages(settings.integer("nodes") - 1) as f64
        }),
        Cost::new("wait for the backups", "2 T, or 0 if it is acknowledged at once", "ms", |settings| {
            let delays = cost::update_delays(settings.integer("nodes") - 1, is_synchronous(settings));
            delays as f64 * settings.duration("delay").as_secs_f64() * 1_000.0
        }),
    ],
    papers: &[
        "Alsberg, Day: A Principle for Resilient Sharing of Distributed Resources. ICSE 1976",
        "Budhiraja, Marzullo, Schneider, Toueg: The Primary-Backup Approach. In: Mullender, Distributed Systems, 1993",
        "Gray, Cheriton: Leases. SOSP 1989",
        "Schultz, Avitabile, Cabral: Tunable Consistency in MongoDB. VLDB 2019",
    ],
    figures: &[figure!("7.2 A primary and two backups, lsn 42", "view_service/primary_backup/figure_7_2")],
    weaknesses: &[
        Weakness {
            name: "asynchronous",
            sentence: "The primary acknowledges a write before a backup has it, and fails or is cut off.",
            origin: Origin::Known("Alsberg and Day 1976: the user is told when another host has the update"),
            violates: &["no lost write", "linearizability"],
            settings: &[("acknowledge", "at-once"), ("think", "5ms")],
            ..Weakness::EMPTY
        },
        shared::TWO_PRIMARIES,
        shared::SLOW_PRIMARY,
        shared::FORGOTTEN_LOGS,
        shared::VIEW_SERVICE_LOST,
    ],
    experiments: &[measure::PRIMARY_BACKUP_COST, measure::LOST_WRITES],
    explorations: &explore::PRIMARY_BACKUP,
    must_exercise: &["client.written", "client.read", "note.view_service.views", "note.view_service.states"],
};
