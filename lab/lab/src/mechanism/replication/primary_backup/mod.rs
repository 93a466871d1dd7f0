//! Primary-backup replication in the laboratory, synchronous and asynchronous.

use synod_protocols::replication::primary_backup::{SOURCE, cost};
use synod_sim::Standalone;

use super::{explore, measure, shared};
use crate::entry::*;

/// The catalogue entry.
pub struct PrimaryBackupMechanism;

#[allow(deprecated)]
pub use super::released::PrimaryBackup;

shared::mechanism!(PrimaryBackupMechanism, ABOUT);

const CARD: Card = Card {
    title: "Primary-backup",
    aliases: "primary-backup-replication primary-secondary passive-replication view-service",
    thumbnail: "time 3 0=0-12 0>1@1.5 0>2@1.5 1<0@4.5 2<0@5.5 0:9.5:ok",
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::replication::view_service::keyed::Node>(entry.name())
            .preset(&[("alive-every", "200ms")])
            .examples(&["put colour blue", "get colour"], &["acknowledge=at-once", "alive-every=200ms"])
    }),
    ..Card::EMPTY
};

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
        Cost::new("messages per write", "2 (N - 1)", "messages", |settings| {
            cost::update_messages(settings.integer("nodes") - 1) as f64
        }),
        Cost::new("wait for the backups", "2 T, or 0 if it is acknowledged at once", "ms", |settings| {
            let is_synchronous = settings.word("acknowledge") == "when-all-have-it";
            let delays = cost::update_delays(settings.integer("nodes") - 1, is_synchronous);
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
    weaknesses: explained![
        /// The primary acknowledges a write before a backup has it, and fails.
        Weakness::known(
            "asynchronous",
            "Alsberg and Day 1976: the user is told when another host has the update",
            &["no lost write", "linearizability"],
        )
        .settings(&[("acknowledge", "at-once"), ("think", "20ms")])
        .space(|space| space.nodes = vec![3])
        .plan(shared::crash_primary),
        /// A primary that is cut off goes on to answer reads, while another one has taken over.
        Weakness::known("no-lease", "Gray and Cheriton 1989", &["one primary", "linearizability"])
            .settings(&[("lease", "false")])
            .space(shared::three_servers)
            .plan(|plan| shared::cut_off(plan, 2)),
        /// The primary's clock runs at a tenth of its speed, so its lease outlasts its view.
        Weakness::need("slow-clock", "bounded_drift", &["one primary", "linearizability"])
            .space(shared::three_servers)
            .plan(|plan| shared::cut_off_with_slow_clock(plan, 2)),
        shared::FORGOTTEN_LOGS,
        shared::VIEW_SERVICE_LOST,
    ],
    experiments: &[measure::PRIMARY_BACKUP_COST, measure::LOST_WRITES],
    explorations: explore::PRIMARY_BACKUP,
    must_exercise: &["client.written", "client.read", "note.view_service.views", "note.view_service.states"],
};
