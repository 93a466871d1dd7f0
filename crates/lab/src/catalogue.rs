//! The catalogue: all mechanisms of the laboratory, with their experiments and figures.

use crate::entry::{Entry, Experiment, Family, Figure};
use crate::mechanism::{
    clocks, commit, consensus, database, failure, gossip, kerberos, mutex, replication, routing, rpc,
    snapshot, time_sync,
};
use crate::suggest;

/// All entries, ordered by topic. This is a static, because every crate that uses a constant would
/// compile all mechanisms again, each with the simulator and the explorer.
pub static ENTRIES: &[&dyn Entry] = &[
    &consensus::flp::Flp,
    &consensus::ben_or::BenOr,
    &consensus::two_generals::TwoGenerals,
    &clocks::Clocks,
    &clocks::Differential,
    &clocks::Matrix,
    &snapshot::chandy_lamport::ChandyLamport,
    &snapshot::lai_yang::LaiYangEntry,
    &consensus::paxos::SingleDecree,
    &consensus::multi_paxos::MultiPaxosEntry,
    &consensus::raft::PlainRaft,
    &mutex::central::Central,
    &mutex::lamport::Lamport,
    &mutex::token_ring::TokenRing,
    &mutex::ricart_agrawala::RicartAgrawala,
    &mutex::maekawa::Maekawa,
    &commit::two_phase::TwoPhaseCommit,
    &commit::three_phase::ThreePhaseCommit,
    &commit::paxos_commit::PaxosCommitEntry,
    &replication::primary_backup::PrimaryBackup,
    &replication::chain::Chain,
    &replication::consistency::Consistency,
    &replication::cap::Cap,
    &replication::quorum::Quorum,
    &routing::chord::Chord,
    &failure::heartbeat::Heartbeat,
    &failure::phi_accrual::PhiAccrual,
    &failure::swim::SwimEntry,
    &time_sync::cristian::CristianEntry,
    &time_sync::berkeley::BerkeleyEntry,
    &time_sync::ntp::NtpEntry,
    &rpc::call::Call,
    &kerberos::exchanges::Exchanges,
    &gossip::Rumor,
    &database::DatabaseEntry,
];

/// The entry of that name.
///
/// # Errors
/// Fails if the name is unknown. The error suggests a similar name.
pub fn entry(name: &str) -> Result<&'static dyn Entry, String> {
    let found = ENTRIES.iter().copied().find(|entry| entry.about().name == name);
    found.ok_or_else(|| match TOPICS.iter().find(|topic| topic.name == name).and_then(Row::entry) {
        Some(entry) => format!("no such mechanism: {name}; did you mean {}?", entry.name()),
        None => suggest::unknown("mechanism", name, ENTRIES.iter().map(|entry| entry.name())),
    })
}

/// All experiments with their entries.
pub fn experiments() -> impl Iterator<Item = (&'static dyn Entry, &'static Experiment)> {
    ENTRIES
        .iter()
        .copied()
        .flat_map(|entry| entry.about().experiments.iter().map(move |experiment| (entry, experiment)))
}

/// The experiment of that name.
///
/// # Errors
/// Fails if the name is unknown. The error suggests a similar name.
pub fn experiment(name: &str) -> Result<(&'static dyn Entry, &'static Experiment), String> {
    let found = experiments().find(|(_, experiment)| experiment.name == name);
    found.ok_or_else(|| {
        suggest::unknown("experiment", name, experiments().map(|(_, experiment)| experiment.name))
    })
}

/// All figures in the order of their numbers, with the entries that they show.
pub fn figures() -> Vec<(&'static dyn Entry, &'static Figure)> {
    let of = |entry: &'static dyn Entry| entry.about().figures.iter().map(move |figure| (entry, figure));
    let mut figures: Vec<_> = ENTRIES.iter().copied().flat_map(of).collect();
    let numbers =
        |section: &str| section.split('.').filter_map(|part| part.parse().ok()).collect::<Vec<u32>>();
    figures.sort_by_key(|(_, figure)| numbers(figure.section()));
    figures
}

/// The figures of a mechanism or a family, or those under a number such as `4.3` or `4`.
///
/// # Errors
/// Fails if the name is unknown.
pub fn figures_of(which: &str) -> Result<Vec<(&'static dyn Entry, &'static Figure)>, String> {
    let mut figures = figures();
    let is_within = |section: &str| {
        section.strip_prefix(which).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    figures.retain(|(entry, figure)| {
        entry.name() == which || entry.about().family.name() == which || is_within(figure.section())
    });
    if figures.is_empty() {
        return Err(format!("no figure matches `{which}`; `synod lab figure` lists the figures"));
    }
    Ok(figures)
}

/// A topic of the textbooks that the laboratory covers or plans to cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// The number under which its figures are listed.
    pub chapter: &'static str,
    /// The family.
    pub family: Family,
    /// The name, which is usually also that of the entry.
    pub name: &'static str,
    /// Entries of other names that implement it.
    pub shown_by: &'static [&'static str],
}

impl Row {
    /// The entry that implements it, if any.
    pub fn entry(&self) -> Option<&'static dyn Entry> {
        let shows = |entry: &&'static dyn Entry| {
            let name = entry.about().name;
            name == self.name || self.shown_by.contains(&name)
        };
        ENTRIES.iter().copied().find(shows)
    }
}

/// The topics that have no entry yet.
pub fn to_come() -> impl Iterator<Item = Row> {
    TOPICS.iter().copied().filter(|row| row.entry().is_none())
}

const fn row(
    chapter: &'static str,
    family: Family,
    name: &'static str,
    shown_by: &'static [&'static str],
) -> Row {
    Row { chapter, family, name, shown_by }
}

/// The former name of [`TOPICS`].
#[deprecated(note = "renamed to TOPICS")]
pub const SURVEY: &[Row] = TOPICS;

/// All topics, in the order of their numbers.
pub const TOPICS: &[Row] = &[
    row("1", Family::Consensus, "flp", &[]),
    row("1", Family::Consensus, "ben-or", &[]),
    row("1", Family::Consensus, "two-generals", &[]),
    row("2.1", Family::Clocks, "lamport-clock", &["clocks"]),
    row("2.2", Family::Clocks, "vector-clock", &["clocks"]),
    row("2.3", Family::Clocks, "matrix-clock", &[]),
    row("3", Family::Snapshot, "chandy-lamport", &[]),
    row("3", Family::Snapshot, "lai-yang", &[]),
    row("4.2", Family::Consensus, "paxos", &[]),
    row("4.2", Family::Consensus, "multi-paxos", &[]),
    row("4.3", Family::Consensus, "raft", &[]),
    row("5", Family::Mutex, "central", &[]),
    row("5.1", Family::Mutex, "token-ring", &[]),
    row("5.2", Family::Mutex, "ricart-agrawala", &[]),
    row("5.3", Family::Mutex, "maekawa", &[]),
    row("6.2", Family::Commit, "two-phase-commit", &[]),
    row("6.3", Family::Commit, "three-phase-commit", &[]),
    row("6.3", Family::Commit, "paxos-commit", &[]),
    row("7.1", Family::Replication, "consistency", &[]),
    row("7.2", Family::Replication, "primary-backup", &[]),
    row("7.2", Family::Replication, "chain", &[]),
    row("7.3", Family::Replication, "quorum", &["abd", "dynamo"]),
    row("8.1", Family::Routing, "chord", &[]),
    row("8.2", Family::Routing, "hash-ring", &["chord"]),
    row("9.1", Family::Failure, "heartbeat", &[]),
    row("9.1", Family::Failure, "phi-accrual", &[]),
    row("9.2", Family::Failure, "swim", &[]),
    row("10", Family::TimeSync, "ntp", &[]),
    row("10", Family::TimeSync, "cristian", &[]),
    row("10", Family::TimeSync, "berkeley", &[]),
    row("11.1", Family::Rpc, "rpc", &["call", "rpc-calls"]),
    row("12", Family::Kerberos, "kerberos", &[]),
    row("13", Family::Replication, "cap", &[]),
    row("14", Family::Gossip, "anti-entropy", &["rumor"]),
    row("14", Family::Gossip, "rumor", &[]),
];
