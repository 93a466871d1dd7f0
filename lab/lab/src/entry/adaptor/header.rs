//! The fields that the laboratory adds to the header of a trace: the names of the nodes, and the
//! weakness that the run shows.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::json;

use super::{Entry, Settings};

const RAFT: &str = "raft database";
const COMMIT: &str = "two-phase-commit paxos-commit";

/// The steps that have a bug: the mechanisms, the weaknesses, and conditions of which one holds.
/// The narrator tells such a step by the bug's sentence, and not by the rule that it breaks. A
/// machine that shows the entry `_bug` has sentences of its own instead. The database's other bugs
/// are in parts of which its sentences say nothing.
#[rustfmt::skip]
const FAULTY_STEPS: &[(&str, &str, &[&str])] = &[
    ("ben-or", "majority-of-heard", &["sends proposal * & not sends proposal ?*"]),
    ("ben-or", "decide-on-one", &["reports decided *"]),
    (COMMIT, "vote-before-durable", &["gets prepare * & sends vote-commit *", "gets prepare * & sends 2a *:yes"]),
    ("guard", "empty-disk-votes", &["has started with=an empty disk & reports meets *"]),
    ("guard", "old-copy-votes", &["has started with=an old copy & reports meets *"]),
    ("guard", "foreign-disk-votes", &["has started with=a foreign disk & reports meets *"]),
    ("guard", "replaced-node-returns", &["has started with=the replaced disk & reports meets *"]),
    ("guard", "any-members", &["starts & has started with=another list"]),
    ("heartbeat", "repeated-source", &["gets heartbeat *, suspects * & reports considers * failed"]),
    ("lrpc", "any-owner", &["gets trap * & sends upcall *"]),
    ("matrix-clock", "forgets-early", &["gets * & sets records=*"]),
    ("multi-paxos paxos", "answer-before-durable", &["sends promise *", "sends accepted *"]),
    ("multi-paxos paxos", "accept-below-promise", &["gets accept * & sends accepted *"]),
    ("multi-paxos", "ignore-votes", &["becomes leader"]),
    ("multi-paxos", "change-at-once", &["sets members=* & not starts"]),
    ("ntp", "one-falseticker-without-selection followers-of-followers", &["reports follows *"]),
    ("paxos", "adopt-lowest quorums-that-do-not-meet", &["sends accept * & sets phase=proposes *"]),
    ("paxos", "reuse-ballot", &["sends prepare * & sets phase=prepares *"]),
    ("paxos-commit", "presume-yes ignore-accepted", &["gets 1b * & sends 2a *"]),
    ("phi-accrual", "downtime", &["gets start"]),
    (RAFT, "forget-vote", &["starts & has vote=none & not has term=0"]),
    (RAFT, "commit-older-term", &["is leader & gets appended * & sets commit=*"]),
    (RAFT, "reply-before-durable reply-before-fsync leak-held-effects", &["sends voted yes*", "sends appended *"]),
    (RAFT, "vote-for-stale-log", &["sends *voted yes*"]),
    (RAFT, "append-without-check", &["gets append * & sends appended *"]),
    ("raft multi-paxos", "read-without-quorum", &["answers read at *"]),
    ("database", "read-of-deposed-leader", &["is leader & command get *", "sends read answer *"]),
    ("ricart-agrawala", "later-defers", &["gets request * & is waiting"]),
    ("swim", "forgetful-incarnation", &["starts"]),
    ("three-phase-commit", "decide-alone", &["timer * & not sends * & sets outcomes=*"]),
    ("two-phase-commit", "tell-before-durable", &["gets vote-* & sends commit *", "gets vote-* & sends abort *"]),
    ("two-phase-commit", "abort-in-doubt", &["timer in doubt *"]),
    ("two-phase-commit", "commit-without-all-votes", &["timer votes *"]),
    ("two-phase-commit", "ask-readers", &["gets inquire * & sends abort *"]),
    ("two-phase-commit", "skip-collecting", &["sends prepare *"]),
];

/// The picture in which a weakness shows, where that is not the first one.
const PICTURES: &[(&str, &str, &str)] = &[
    ("cap", "available-and-consistent consistent-and-available", "The answers"),
    ("clocks", "lamport-converse", "Lamport"),
    ("clocks", "wall-clock-jump", "Hybrid"),
    ("raft", "forget-vote", "The votes"),
    ("rumor", "short-certificates", "The copies"),
];

/// A sink for the trace of a run, which adds the fields to its first line.
pub(super) fn extended(
    out: Box<dyn fmt::Write>,
    entry: &dyn Entry,
    settings: &Settings,
) -> Box<dyn fmt::Write> {
    let mut fields = String::new();
    let names: BTreeMap<u64, _> = (1..).zip(entry.card().cast).collect();
    if !names.is_empty() {
        fields += &format!(",\"names\":{}", json!(names));
    }
    let bug = || entry.about().weakness(settings.given().find(|(name, _)| *name == "bug")?.1);
    if let Some(weakness) = settings.weakness().or_else(bug) {
        let key = (entry.name(), weakness.name);
        let (when, picture) = (row(FAULTY_STEPS, key), row(PICTURES, key));
        let field = json!({ "text": weakness.sentence, "violates": weakness.violates, "when": when, "picture": picture });
        fields += &format!(",\"weakness\":{field}");
    }
    if fields.is_empty() { out } else { Box::new(Extended { out, fields: Some(fields) }) }
}

fn row<T: Copy>(table: &[(&str, &str, T)], (mechanism, weakness): (&str, &str)) -> Option<T> {
    let has = |names: &str, name: &str| names.split(' ').any(|other| other == name);
    table.iter().find(|row| has(row.0, mechanism) && has(row.1, weakness)).map(|row| row.2)
}

struct Extended {
    out: Box<dyn fmt::Write>,
    fields: Option<String>,
}

impl fmt::Write for Extended {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // The simulator writes whole lines.
        match self.fields.take() {
            Some(fields) => self.out.write_str(&text.replacen("}\n", &format!("{fields}}}\n"), 1)),
            None => self.out.write_str(text),
        }
    }
}
