//! The other names of families, and how typed names are compared.

use crate::entry::Family;

/// Other names of the families that have several mechanisms.
const FAMILIES: &[(Family, &str)] = &[
    (Family::Consensus, "agreement"),
    (Family::Mutex, "mutual-exclusion distributed-mutual-exclusion distributed-lock"),
    (
        Family::Commit,
        "atomic-commit atomic-commitment transaction distributed-transaction \
         distributed-transactions-and-two-phase-commit",
    ),
    (Family::Failure, "failure-detection failure-detector"),
    (Family::TimeSync, "clock-synchronization clock-synchronisation clock-sync time-synchronization"),
];

/// Words that are often added to a name, and do not distinguish it from others.
const FILLERS: &[&str] = &["the", "algorithm", "algorithms", "protocol", "protocols", "theorem", "problem"];

/// The form in which names are compared: without case, separators, fillers, possessives and
/// plurals. `Lamport's Clocks` has the same key as `lamport-clock`.
pub(super) fn key(name: &str) -> String {
    let name = name.to_lowercase().replace('φ', "phi").replace("'s", "").replace("’s", "");
    let words = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !FILLERS.contains(word));
    let joined: String = words.collect();
    joined.strip_suffix('s').unwrap_or(&joined).to_owned()
}

/// The keys to try in turn: that of the whole name, and those of its parts if it is a heading such
/// as `Three-Phase Commit (3PC)` or `Raft: an introduction`.
pub(super) fn keys(name: &str) -> impl Iterator<Item = String> {
    [name].into_iter().chain(name.split([':', '(', ')'])).map(key).filter(|key| !key.is_empty())
}

pub(super) fn family(wanted: &str) -> Option<Family> {
    let is_among = |names: &str| names.split_whitespace().any(|name| key(name) == wanted);
    let by_alias = FAMILIES.iter().find(|(_, names)| is_among(names)).map(|(family, _)| *family);
    Family::ALL.into_iter().find(|family| key(family.name()) == wanted).or(by_alias)
}
