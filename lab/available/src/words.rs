//! The words of the store's inputs and effects in a trace, and the pictures and sentences that read
//! them. `docs/teach/pictures.md` explains both.

use std::fmt::{self, Display};

use synod_machine::{Picture, Sentence, Tone, words};

use crate::api::{Command, Kind, Reply};
use crate::jobs::{Done, Job, Outcome};
use crate::messages::{Ask, Body, Item, Message, Write};

/// How many bytes of a key a text shows, and how many items of a batch.
const KEY_BYTES_SHOWN: usize = 32;
const ITEMS_SHOWN: usize = 3;

fn shown(key: &[u8]) -> impl Display {
    let key = Kind::of(key).1;
    let more = if key.len() > KEY_BYTES_SHOWN { "…" } else { "" };
    fmt::from_fn(move |f| write!(f, "{}{more}", key[..key.len().min(KEY_BYTES_SHOWN)].escape_ascii()))
}

fn batch<T: fmt::Debug>(items: &[T]) -> impl Display {
    fmt::from_fn(move |f| {
        for (index, item) in items.iter().take(ITEMS_SHOWN).enumerate() {
            write!(f, "{}{item:?}", if index == 0 { "" } else { ", " })?;
        }
        match items.len().saturating_sub(ITEMS_SHOWN) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    })
}

words! {
    Command {
        Self::Get { key, .. } => "get {}", shown(key);
        Self::Put { key, value, .. } => "put {} ({} B)", shown(key), value.len();
        Self::Delete { key, .. } => "delete {}", shown(key);
        Self::Peek { key } => "peek {}", shown(key);
        Self::Status => "status";
        Self::Join(node) => "join {node}";
        Self::Leave(node) => "leave {node}";
        Self::Remove(node) | Self::ForceRemove(node) => "remove {node}";
        Self::Update { key, .. } => "update {}", shown(key);
        Self::List { .. } => "list";
        Self::CatchUp => "catch up";
    }
    Reply {
        Self::Values { values, .. } if values.is_empty() => "no value";
        Self::Values { values, .. } if values.len() == 1 => "one value";
        Self::Values { values, .. } => "{} siblings", values.len();
        Self::Written { is_sloppy: false, .. } => "written";
        Self::Written { is_sloppy: true, .. } => "written with a stand-in";
        Self::Status(status) => "status, keys: {}", status.keys;
        Self::Keys { names, .. } => "keys: {}", names.len();
        Self::Accepted => "accepted";
        Self::TimedOut => "timed out";
        Self::Refused(refusal) => "refused, {refusal}";
    }
    Message {
        Self { body: Body::Roster(roster), .. } => "roster, members: {}", roster.members().count();
        Self { body: Body::Swim(message), .. } => "{message:?}";
        Self { body: Body::Items(items), .. } => "{}", batch(items);
        Self { body: Body::Ask { ask, .. }, .. } => "{ask:?}";
        Self { body: Body::Answer { differing, .. }, .. } if differing.is_empty() => "same";
        Self { body: Body::Answer { differing, .. }, .. } => "differ in {}", differing.len();
    }
    Item {
        Self::Store { request: Some(_), entry } => "store {}", shown(&entry.key);
        Self::Store { request: None, entry } => "repair {}", shown(&entry.key);
        Self::Stored { .. } => "stored";
        Self::Fetch { key, .. } if key.is_empty() => "roll call";
        Self::Fetch { key, .. } => "fetch {}", shown(key);
        Self::Fetched { .. } => "copy";
        Self::Forward { change, .. } => "forward {}", shown(&change.key);
        Self::ForwardEdit { edit, .. } => "forward {}", shown(&edit.key);
        Self::Scan { .. } => "scan";
        Self::Scanned { piece, .. } => "scanned keys: {}", piece.outlines.len();
        Self::Forwarded { reply, .. } => "forwarded, {reply:?}";
    }
    Ask {
        Self::Partitions(_) => "digests of partitions";
        Self::Leaves { partition, .. } => "digests of partition {partition}";
        Self::Keys(keys) => "digests of keys: {}", keys.len();
        Self::Records(entries) => "records: {}", entries.len();
        Self::Finished => "finished";
    }

    Write {
        Self::State { .. } => "state of the node";
        Self::Records(entries) => "records: {}", entries.len();
    }
    Job {
        Self::Begin { .. } => "begin";
        Self::Write { task, .. } => "write {}", shown(task.key());
        Self::Scan { node, .. } => "scan for {node}";
        Self::Read { key, .. } => "read {}", shown(key);
        Self::Merge(entries) => "merge records: {}", entries.len();
        Self::Survey { .. } => "survey the partitions";
        Self::Leaves { peer, partition, .. } => "hash partition {partition} for {peer}";
        Self::Page { peer, .. } => "list records for {peer}";
        Self::Compare { peer, .. } => "compare with {peer}";
        Self::Drop { partition, .. } => "drop partition {partition}";
        Self::Persist(_) => "sync the engine";
    }
    Done {
        Self { outcomes, .. } if outcomes.is_empty() => "done";
        Self { outcomes, .. } => "{}", batch(outcomes);
    }
    Outcome {
        Self::Written { entry, .. } => "wrote {}", shown(&entry.key);
        Self::Refused { refusal, .. } => "refused, {refusal}";
        Self::Read { reader, .. } => "read for {}", reader.node;
        Self::Surveyed { .. } => "surveyed";
        Self::Leaves { partition, .. } => "hashed partition {partition}";
        Self::Page { peer, .. } => "listed records for {peer}";
        Self::Compared { peer, .. } => "compared with {peer}";
        Self::Scanned { node, .. } => "scanned for {node}";
        Self::Persisted(_) => "synced";
    }
}

pub(crate) const PICTURES: &[Picture] = &[
    Picture::marks("The requests")
        .chip("command put {key} *", Tone::Focus, "put {key}")
        .chip("command get {key}", Tone::Focus, "get {key}")
        .chip("command delete {key}", Tone::Focus, "delete {key}")
        .chip("answers written*", Tone::Settled, "written")
        .chip("answers {count} siblings", Tone::Waiting, "{count} siblings")
        .chip("answers {count} value", Tone::Settled, "{count} value")
        .chip("answers timed out", Tone::Fault, "timed out"),
    Picture::table("The copies")
        .column("keys/stored", "keys")
        .column("keys/to hand over", "keys to hand over")
        .column("partitions awaited", "partitions awaited"),
    Picture::table("Beliefs")
        .pairs("swim._beliefs")
        .tone("*=alive", Tone::Settled, "")
        .tone("*=suspect*", Tone::Waiting, "")
        .tone("*=failed", Tone::Fault, ""),
];

pub(crate) const SENTENCES: &[Sentence] = &[
    Sentence::new("answers refused, {why}", "{node} refuses the request: {why}."),
    Sentence::turning(
        "command join {other} & sends roster, members: 0",
        "{node} asks to join the group of {other}.",
    ),
    Sentence::new("command join {other}", "{node} is told to join {other}, and has a group already."),
    Sentence::turning("command leave {other}", "{other} is to hand over its keys, and leave."),
    Sentence::turning("command remove {other}", "{node} is told to remove {other}."),
    Sentence::new("command list", "{node} asks all members for a page of their keys."),
    Sentence::new("gets roll call*", "{node} is asked whether {from} still reaches it."),
    Sentence::new("gets scanned *", "{node} has a page of the keys of {from}."),
    Sentence::new("gets scan*", "{node} reads a page of its keys for {from}."),
    Sentence::new("command status", "{node} reports its view of the group."),
    Sentence::turning("answers timed out", "Too few replicas have answered {node} in time."),
    Sentence::turning(
        "answers written with a stand-in",
        "{node} confirms the write. A stand-in keeps one copy as a hint for its owner.",
    ),
    Sentence::new("answers written", "W replicas have the write on disk, so {node} confirms it."),
    Sentence::turning(
        "answers {count} siblings",
        "{node} returns {count} siblings, because none of these writes has seen the others.",
    ),
    Sentence::new("answers {count} value", "{node} has merged R copies, and returns {count} value."),
    Sentence::new("sends forward *", "{node} is no replica of the key, and passes the write to {to}."),
    Sentence::new("command get {key}", "{node} asks the replicas of {key} for their copies."),
    Sentence::new("command peek {key}", "{node} reads its own copy of {key}."),
    Sentence::new("command {request}", "{node} coordinates “{request}”, and gives it a new version."),
    Sentence::new("sends store *", "{node} sends the new version to {to}."),
    Sentence::new("sends repair *", "{node} has met an outdated copy, and repairs it at {to}."),
    Sentence::new("sends stored*", "{node} has the version on disk, and tells {to}."),
    Sentence::new("sends copy*", "{node} sends its copy to {to}."),
    Sentence::new("sends fetch *", "{node} asks {to} for a copy."),
    Sentence::new("gets store *", "{node} merges the version from {from} into its copy, and logs it."),
    Sentence::new("gets repair *", "{node} merges the newer copy from {from} into its own."),
    Sentence::new("gets stored*", "{node} learns that {from} has the version."),
    Sentence::new("gets fetch *", "{node} reads its copy for {from}."),
    Sentence::new("gets copy*", "{node} has the copy of {from}."),
    Sentence::new("gets forwarded*", "{node} has the answer to a write that it has passed on."),
    Sentence::new("gets forward *", "{node} coordinates a write for {from}."),
    Sentence::new("gets roster*", "{node} merges the roster of {from} into its own."),
    Sentence::new("sends digests *", "Anti-entropy: {node} sends digests of its records to {to}."),
    Sentence::new("sends records*", "Anti-entropy: {node} sends {to} the records that differ."),
    Sentence::new("sends same", "Anti-entropy: {node} finds no difference, and tells {to}."),
    Sentence::new("sends differ *", "Anti-entropy: {node} tells {to} which digests differ."),
    Sentence::new("gets digests *", "Anti-entropy: {node} compares the digests of {from} with its own."),
    Sentence::new("gets records*", "Anti-entropy: {node} merges the records of {from} into its own."),
    Sentence::new("gets same", "Anti-entropy: {node} learns that {from} has found no difference."),
    Sentence::new("gets differ *", "Anti-entropy: {node} looks closer at the digests that differ."),
    Sentence::new("gets finished", "Anti-entropy: {node} has everything that {from} had for it."),
    Sentence::new("sends ping-req *", "{node} has no answer to its ping, and asks {to} to try."),
    Sentence::new("gets ping-req *", "{node} pings on behalf of {from}."),
    Sentence::new("gets ping*", "{node} answers the ping of {from}."),
    Sentence::new("sends ping*", "{node} probes {to}."),
    Sentence::new("gets ack*", "{node} has the answer of {from} to a ping."),
    Sentence::new("gets nack", "{from} has not reached the target either."),
    Sentence::new("gets sync *", "{node} merges the list of {from} about who is alive."),
    Sentence::new("sends gossip*", "{node} tells {to} who is alive."),
    Sentence::new("sends nack", "{node} has not reached the target, and tells {to}."),
    Sentence::new("timer tick & sends *", "{node} sends what is due to {to}."),
    Sentence::new("gets gossip*", "{node} hears from {from} who is alive."),
];
