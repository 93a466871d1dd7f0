//! The names that textbooks and papers use for the mechanisms, and how typed names are compared.

use crate::entry::Family;

/// Other names of a mechanism, or of the part of it that the figures under `section` show.
pub(super) struct Aliases {
    pub(super) entry: &'static str,
    /// Empty if the names stand for the whole mechanism.
    pub(super) section: &'static str,
    /// The names, separated by spaces.
    names: &'static str,
}

impl Aliases {
    pub(super) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.names.split_whitespace()
    }
}

const fn whole(entry: &'static str, names: &'static str) -> Aliases {
    Aliases { entry, section: "", names }
}

const fn part(entry: &'static str, section: &'static str, names: &'static str) -> Aliases {
    Aliases { entry, section, names }
}

pub(super) const ALIASES: &[Aliases] = &[
    whole("flp", "flp-impossibility fischer-lynch-paterson impossibility"),
    whole("ben-or", "randomized-consensus common-coin"),
    whole("two-generals", "coordinated-attack 2-generals"),
    whole(
        "clocks",
        "logical-clock logical-time happens-before happened-before causality hybrid-clock \
         hybrid-logical-clock hlc version-vector dotted-version-vector",
    ),
    part("clocks", "2.1", "lamport-clock lamport-scalar-clock scalar-clock lamport-timestamp lamport-time"),
    part("clocks", "2.2", "vector-clock vector-time vector-timestamp"),
    whole("differential-clock", "singhal-kshemkalyani differential-vector-clock"),
    whole("matrix-clock", "matrix-time wuu-bernstein"),
    whole(
        "chandy-lamport",
        "snapshot distributed-snapshot global-snapshot chandy-lamport-snapshot global-state consistent-cut \
         global-state-and-consistent-cuts",
    ),
    whole("paxos", "basic-paxos single-decree-paxos flexible-paxos synod"),
    whole(
        "raft",
        "raft-consensus leader-election log-replication replicated-log state-machine-replication \
         append-entries",
    ),
    whole("central", "central-mutex central-server centralized-mutex lock-server"),
    whole("lamport-mutex", "lamport-mutual-exclusion"),
    whole("token-ring", "token-ring-mutex"),
    whole("maekawa", "maekawa-quorum coterie"),
    whole("two-phase-commit", "2pc two-phase 2-phase-commit acid presumed-abort presumed-commit"),
    whole("three-phase-commit", "3pc three-phase 3-phase-commit"),
    whole("primary-backup", "primary-backup-replication primary-secondary passive-replication view-service"),
    whole("chain", "chain-replication craq"),
    whole(
        "consistency",
        "consistency-model consistency-models-spectrum linearizability strict-consistency \
         sequential-consistency causal-consistency eventual-consistency shared-memory",
    ),
    whole("cap", "pacelc brewer cap-triangle partition-tolerance"),
    whole("quorum", "quorum-replication quorum-based-replication sloppy-quorum read-repair abd dynamo"),
    whole("chord", "dht distributed-hash-table distributed-hash-tables-and-consistent-hashing"),
    part("chord", "8.1", "chord-dht finger-table"),
    part("chord", "8.2", "consistent-hashing hash-ring virtual-node vnode"),
    whole("heartbeat", "heartbeat-detector heartbeat-based-detector heartbeat-failure-detector"),
    whole("phi-accrual", "phi accrual phi-accrual-detector phi-accrual-failure-detector"),
    whole("swim", "lifeguard membership group-membership ping-req"),
    whole("ntp", "network-time-protocol ntp-internals marzullo"),
    part("ntp", "10.1", "offset-and-delay offset-and-delay-estimation"),
    part("ntp", "10.2", "ntp-hierarchy stratum"),
    whole(
        "rpc",
        "remote-procedure-call remote-procedure-call-mechanics rpc-and-ipc-internals call rpc-calls stub \
         marshalling marshaling at-most-once at-least-once exactly-once",
    ),
    whole("lrpc", "lightweight-rpc lightweight-remote-procedure-call local-rpc local-call ipc a-stack"),
    whole(
        "kerberos",
        "kerberos-authentication kerberos-authentication-flow authentication kdc security \
         security-in-distributed-systems",
    ),
    whole(
        "rumor",
        "gossip anti-entropy epidemic epidemic-information-dissemination rumour rumor-mongering \
         rumour-mongering push-gossip merkle-tree sir",
    ),
    whole("database", "data-flow data-flow-summary put etcd key-value-store"),
];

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

pub(super) fn aliases(wanted: &str) -> Option<&'static Aliases> {
    ALIASES.iter().find(|aliases| aliases.names().any(|name| key(name) == wanted))
}

pub(super) fn family(wanted: &str) -> Option<Family> {
    let is_among = |names: &str| names.split_whitespace().any(|name| key(name) == wanted);
    let by_alias = FAMILIES.iter().find(|(_, names)| is_among(names)).map(|(family, _)| *family);
    Family::ALL.into_iter().find(|family| key(family.name()) == wanted).or(by_alias)
}
