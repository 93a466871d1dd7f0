//! The short text of messages, commands, replies, events, writes, jobs and timers. An entry is
//! named by index and term, as `44@3`.

use core::fmt::{self, Display};

use synod_machine::words;

use super::*;
use crate::words::{few, text};

/// The number of proposals that a line shows; the others are counted.
const SHOWN_MAX: usize = 4;

/// The indices of entries: `42..44`.
fn indices(entries: &[Entry]) -> impl Display {
    fmt::from_fn(move |f| match entries {
        [] => f.write_str("nothing"),
        [entry] => write!(f, "{:?}", entry.index),
        [first, .., last] => write!(f, "{:?}..{:?}", first.index, last.index),
    })
}

/// A list of nodes after a label, or nothing if it is empty.
fn nodes(label: &str, nodes: &BTreeSet<NodeId>) -> impl Display {
    let label = when(!nodes.is_empty(), label);
    fmt::from_fn(move |f| write!(f, "{label}{}", few(nodes, usize::MAX)))
}

fn when(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}

words! {
    Term { Self(number) => "{number}"; }
    Index { Self(number) => "{number}"; }
    EntryId { Self { term, index } => "{index:?}@{term:?}"; }
    Entry { entry => "{:?}: {:?}", entry.id(), entry.payload; }
    Payload {
        Self::Noop => "no-op";
        Self::Command(command) => "{}", text(command);
        Self::Configuration(configuration) => "{configuration:?}";
    }
    Configuration {
        Self { voters, outgoing, learners } =>
            "{}{}{}", nodes("", voters), nodes(" replace ", outgoing), nodes(", learners ", learners);
    }
    SnapshotMeta { meta => "{:?}", meta.last_included(); }
    Chunk { Self { data, next, .. } => "{} bytes{}", data.len(), when(next.is_none(), ", the last"); }
    Message {
        Self::Vote { term, last, pre, transfer } =>
            "{}vote log {last:?}{}, {term}", when(*pre, "pre-"), when(*transfer, ", transfer");
        // The ballot is the term of the election; the sender's own may be another one.
        Self::Voted { ballot, pre, granted: true, .. } => "{}voted yes, {ballot}", when(*pre, "pre-");
        Self::Voted { ballot, pre, granted: false, .. } => "{}voted no, {ballot}", when(*pre, "pre-");
        Self::Append { term, previous, entries, .. } if entries.is_empty() =>
            "append nothing after {previous:?}, {term}";
        Self::Append { term, entries, .. } => "append {}, {term}", indices(entries);
        Self::Appended { term, matched } => "appended to {matched:?}, {term}";
        Self::Rejected { term, previous, hint } => "rejected {previous:?}, has {hint:?}, {term}";
        Self::Heartbeat { term, round, commit, quiesce } =>
            "heartbeat {round}, commit {commit:?}{}, {term}", when(*quiesce, ", rest");
        Self::Alive { term, round } => "alive {round}, {term}";
        Self::Committed { term, commit } => "committed {commit:?}, {term}";
        Self::ReadRequest { term, .. } => "read request, {term}";
        Self::ReadAnswer { term, index, .. } => "read answer {index:?}, {term}";
        Self::Snapshot { term, point, chunk } => "snapshot {point:?}, {chunk:?}, {term}";
        Self::SnapshotProgress { term, index, next } =>
            "snapshot progress {index:?}{}, {term}", when(next.is_none(), ", complete");
        Self::TimeoutNow { term } => "timeout now, {term}";
        Self::Outdated { term } => "outdated, {term}";
    }
    PeerMessage {
        Self::Log(message) => "{message:?}";
        Self::Recovery(message) => "{message:?}";
    }
    RecoveryMessage {
        Self::Request { term, .. } => "barrier request, {term}";
        Self::Barrier { entry, .. } => "barrier {entry:?}";
    }
    Command {
        Self::Propose(command) => "propose {}", text(command);
        Self::ProposeBatch(batch) => "propose {}", few(batch.iter().map(|command| text(command)), SHOWN_MAX);
        Self::ProposeInTerm(term, command) => "propose {} in {term}", text(command);
        Self::ReadIndex => "read index";
        Self::Wake => "wake";
        Self::Transfer(to) => "transfer {to}";
        Self::Configure { voters, learners } =>
            "configure {}{}", nodes("", voters), nodes(", learners ", learners);
        Self::Compact(to) => "compact {to:?}";
    }
    Reply {
        Self::Proposed { term, index } => "proposed {index:?}, {term}";
        Self::ProposedBatch { term, first, last } => "proposed {first:?}..{last:?}, {term}";
        Self::ReadAt(index) => "read at {index:?}";
        Self::Completed => "completed";
        Self::Refused(refusal) => "refused, {refusal:?}";
    }
    Refusal {
        Self::NotLeader(Some(leader)) => "{leader} leads";
        Self::NotLeader(None) => "not the leader";
        Self::Overloaded => "overloaded";
        Self::Busy => "busy";
        Self::Invalid => "invalid";
        Self::Unknown => "outcome unknown";
    }
    Event {
        Self::Committed(entries) => "committed {}", indices(entries);
        Self::Role { role, term, leader: None } => "{role:?}, {term}";
        Self::Role { role, term, leader: Some(leader) } => "{role:?}, {term}, {leader} leads";
        Self::Established { term, index } => "established {index:?}, {term}";
        Self::Restored(point) => "restored {point:?}";
        Self::Configured(configuration) => "configured {configuration:?}";
    }
    Write {
        Self::Vote { term, vote: Some(vote) } => "vote {vote}, {term}";
        Self::Vote { term, vote: None } => "{term}";
        Self::Append(entries) => "append {}", indices(entries);
        Self::Base(point) => "base {point:?}";
        Self::Reset(point) => "reset {point:?}";
    }
    Job {
        Self::Read { peer, .. } => "read snapshot for {peer}";
        Self::Release { peer } => "release snapshot for {peer}";
        Self::Install { from, point, chunk } => "install {point:?} from {from}, {chunk:?}";
    }
    Done {
        Self::Read { peer, point, chunk } => "read {point:?} for {peer}, {chunk:?}";
        Self::Unreadable { peer } => "unreadable for {peer}";
        Self::Installed { point, next } => "installed {}{point:?}", when(next.is_some(), "a part of ");
        Self::Uninstallable { point } => "uninstallable {point:?}";
    }
    Timer {
        Self::Election => "election";
        Self::Heartbeat => "heartbeat";
        Self::CheckQuorum => "check-quorum";
        Self::Transfer => "transfer";
        Self::Retry(peer) => "retry {peer}";
        Self::Read => "read";
    }
}
