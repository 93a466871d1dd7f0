//! The catalogue: all mechanisms of the laboratory, with their experiments and figures.

mod names;

use crate::entry::{About, Card, Entry, Experiment, Family, Figure};
use crate::mechanism::{
    clocks, commit, consensus, database, failure, gossip, kerberos, moving, mutex, replication, routing, rpc,
    snapshot, time_sync,
};
use crate::suggest;

#[allow(deprecated)]
pub use crate::released::SURVEY;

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
    &consensus::guard::GuardEntry,
    &mutex::central::Central,
    &mutex::lamport::Lamport,
    &mutex::token_ring::TokenRing,
    &mutex::ricart_agrawala::RicartAgrawala,
    &mutex::maekawa::Maekawa,
    &commit::two_phase::TwoPhaseCommit,
    &commit::three_phase::ThreePhaseCommit,
    &commit::paxos_commit::PaxosCommitEntry,
    &replication::primary_backup::PrimaryBackupMechanism,
    &replication::chain::ChainMechanism,
    &replication::consistency::Consistency,
    &replication::cap::Cap,
    &replication::quorum::QuorumMechanism,
    &routing::chord::ChordMechanism,
    &failure::heartbeat::Heartbeat,
    &failure::phi_accrual::PhiAccrual,
    &failure::swim::SwimEntry,
    &time_sync::cristian::CristianEntry,
    &time_sync::berkeley::BerkeleyEntry,
    &time_sync::ntp::NtpEntry,
    &rpc::call::Call,
    &rpc::lightweight::Lightweight,
    &kerberos::exchanges::Exchanges,
    &gossip::RumorMechanism,
    &database::DatabaseMechanism,
    &moving::MoveMechanism,
];

/// The entry of that name, of one of its [`aliases`], or of a figure's number. Case, separators and
/// plurals do not matter.
///
/// # Errors
/// Fails if the name is unknown or stands for several mechanisms. The error suggests names.
pub fn entry(name: &str) -> Result<&'static dyn Entry, String> {
    if let Some((entry, _)) = named(name) {
        return Ok(entry);
    }
    let wanted = family(name);
    let is_meant = |entry: &&'static dyn Entry| {
        let about = entry.about();
        Some(about.family) == wanted
            || is_within(about.chapter, name)
            || about.figures.iter().any(|figure| is_within(figure.section(), name))
    };
    match ENTRIES.iter().copied().filter(is_meant).collect::<Vec<_>>()[..] {
        [] => Err(unknown(name)),
        [entry] => Ok(entry),
        ref several => {
            let names: Vec<&str> = several.iter().map(|entry| entry.name()).collect();
            Err(format!("`{name}` stands for several mechanisms; did you mean {}?", any_of(&names)))
        }
    }
}

/// The other names of the entry `name`, as textbooks and papers use them.
pub fn aliases(name: &str) -> Vec<&'static str> {
    card(name).names().map(|(alias, _)| alias).collect()
}

/// The explanations of a mechanism's signs, each a clause without a full stop.
pub fn notation(mechanism: &str) -> &'static [&'static str] {
    card(mechanism).notation
}

/// The card of the entry with exactly this name.
pub(crate) fn card(name: &str) -> &'static Card {
    ENTRIES.iter().find(|entry| entry.name() == name).map_or(&Card::EMPTY, |entry| entry.card())
}

impl About {
    /// The name as a heading, such as `Two-phase commit`.
    pub fn title(&self) -> String {
        card(self.name).heading(self.name)
    }
}

/// The family of that name, or of a name such as `mutual exclusion`.
pub fn family(name: &str) -> Option<Family> {
    names::keys(name).find_map(|key| names::family(&key))
}

/// The entry with a name or an alias, and the number of the figures that the alias is about.
fn named(name: &str) -> Option<(&'static dyn Entry, &'static str)> {
    let with_alias = |key: &str| {
        let section = |entry: &dyn Entry| entry.card().names().find(|(alias, _)| names::key(alias) == key);
        ENTRIES.iter().find_map(|entry| Some((*entry, section(*entry)?.1)))
    };
    let with_name = |key: &str| ENTRIES.iter().find(|entry| names::key(entry.name()) == key);
    let with_key = |key: &str| with_alias(key).or_else(|| Some((*with_name(key)?, "")));
    // The title of a family is no alias, even if its subtitle is one.
    let is_family = |key: &str| with_key(key).is_none() && names::family(key).is_some();
    names::keys(name).take_while(|key| !is_family(key)).find_map(|key| with_key(&key))
}

/// The error for a name that is neither known nor an alias.
fn unknown(name: &str) -> String {
    let typed = name.to_lowercase().replace([' ', '_'], "-");
    let own = || ENTRIES.iter().map(|entry| entry.name());
    let all = own().chain(own().flat_map(aliases));
    match suggest::nearest(&typed, all).and_then(named) {
        Some((entry, _)) => format!("no such mechanism: {name}; did you mean {}?", entry.name()),
        None => suggest::unknown("mechanism", name, own()),
    }
}

/// `a, b or c`.
fn any_of(names: &[&str]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => format!("{} or {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// Whether a section such as `4.3` is the section `number`, or a part of it.
fn is_within(section: &str, number: &str) -> bool {
    section.strip_prefix(number).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// All experiments with their entries.
pub fn experiments() -> impl Iterator<Item = (&'static dyn Entry, &'static Experiment)> {
    ENTRIES
        .iter()
        .copied()
        .flat_map(|entry| entry.about().experiments.iter().map(move |experiment| (entry, experiment)))
}

/// The experiment of that name, or the only experiment of the mechanism of that name.
///
/// # Errors
/// Fails if the name is unknown. The error suggests a similar name, or a mechanism's experiments.
pub fn experiment(name: &str) -> Result<(&'static dyn Entry, &'static Experiment), String> {
    let key = names::key(name);
    let exactly = experiments().find(|(_, experiment)| experiment.name == name);
    if let Some(found) = exactly.or_else(|| experiments().find(|(_, found)| names::key(found.name) == key)) {
        return Ok(found);
    }
    let Ok(entry) = entry(name) else {
        return Err(suggest::unknown("experiment", name, experiments().map(|(_, found)| found.name)));
    };
    match entry.about().experiments {
        [] => Err(format!("{} has no experiment; `synod lab measure` lists the experiments", entry.name())),
        [only] => Ok((entry, only)),
        several => {
            let names: Vec<&str> = several.iter().map(|experiment| experiment.name).collect();
            Err(format!("{} has several experiments; did you mean {}?", entry.name(), any_of(&names)))
        }
    }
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
    let (family, named) = (family(which), named(which));
    figures.retain(|(entry, figure)| match (family, named) {
        (Some(family), _) => entry.about().family == family,
        (None, Some((named, section))) => {
            entry.name() == named.name() && (section.is_empty() || figure.section() == section)
        }
        (None, None) => is_within(figure.section(), which),
    });
    match (figures.is_empty(), named) {
        (false, _) => Ok(figures),
        (true, Some((entry, _))) => {
            Err(format!("{0} has no figure; `synod lab run {0}` draws one of its runs", entry.name()))
        }
        (true, None) => Err(format!("no figure matches `{which}`; `synod lab figure` lists the figures")),
    }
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
    row("11.2", Family::Rpc, "lrpc", &[]),
    row("12", Family::Kerberos, "kerberos", &[]),
    row("13", Family::Replication, "cap", &[]),
    row("14", Family::Gossip, "anti-entropy", &["rumor"]),
    row("14", Family::Gossip, "rumor", &[]),
    row("15", Family::Database, "data-flow", &["database"]),
];
