//! The description of the database in the catalogue.

use std::time::Duration;

use super::properties::PROPERTIES;
use super::shards::{COPIES_MAX, SHARDS_MAX};
use super::{COPIES, LENGTH, ROT, SHARDS, planted};
use crate::entry::{About, Card, Family, Figure, Parameter};

pub(super) const CARD: Card = Card {
    title: "The Synod database",
    aliases: "data-flow data-flow-summary end put etcd key-value-store",
    thumbnail: "time 4 0>1@0+1.5 1=0-12 1>2@2.6+1.5 1>3@2.6+2 2<1@4.8+1.5 3#5.6 1<0@7.2+1.5 0:10.5:ok",
    ..Card::EMPTY
};

pub(super) static ABOUT: About = About {
    name: "database",
    family: Family::Database,
    chapter: "end",
    question: "Does the whole database keep its guarantees under all of these faults?",
    source: include_str!("mod.rs"),
    survives: &[
        "crashes, kills, lost power in the middle of a sync, torn and lost sectors, full and stalled disks",
        "partitions, one-way blocks, loss, duplicates, reordering, slow and flapping links",
        "bursts of values up to the largest request, and links, disks and stores that stay slow",
        "disks that all sync for seconds, thin links, and a leader that is far away or starved",
        "pauses, drift within the stated bound, jumps of wall clocks, upgrades",
        "a minority of disks that are lost or corrupted for good",
        "members that are added, promoted and removed meanwhile",
        "members that come back on an empty disk, an older copy or a damaged store, if peers can notice it",
        "damaged values and lost blocks in the stores, while each item has one sound copy",
        "flipped bits, zeroed or old blocks and lost segments in a log, if the member has noted the lost records",
        "voters that are lost for good, one after the other, while observers are left",
        "a forced new cluster, and a restore, while old members keep running",
        "permissions that are granted and revoked meanwhile",
        "shards that are split, merged and moved meanwhile, and the loss of one copy at a time",
        "replicas that apply slowly, and keys that outgrow the quota of a member",
    ],
    parameters: &[
        Parameter::integer("nodes", 3, 1..=9, "Nodes of the cluster; a hunt draws 1 to 9 if it is not set."),
        Parameter::integer(
            SHARDS,
            0,
            0..=SHARDS_MAX,
            "The most shards, or 0 for a whole keyspace; a hunt draws both kinds if it is not set.",
        ),
        Parameter::integer(
            COPIES,
            2,
            1..=COPIES_MAX,
            "The least number of copies of a shard; it is drawn if it is not set.",
        ),
        Parameter::switch(
            ROT,
            false,
            "Damage the stores in every run of three nodes or more, and not only in some.",
        ),
        Parameter::duration(
            LENGTH,
            Duration::from_secs(2),
            Duration::from_millis(100)..=Duration::from_secs(24 * 3_600),
            "How long faults may occur; a hunt draws 2 s to 20 s if it is not set.",
        ),
    ],
    properties: PROPERTIES,
    papers: &[
        "Ongaro, Ousterhout: In Search of an Understandable Consensus Algorithm. USENIX ATC 2014",
        "Ongaro: Consensus: Bridging Theory and Practice. Thesis, Stanford 2014",
        "etcd 3.5: API reference and guarantees",
    ],
    figures: &[Figure { name: "15 A put through all parts of a database", script: include_str!("figure") }],
    weaknesses: planted::WEAKNESSES,
    must_exercise: &[
        "note.raft.election",
        "note.raft.truncated",
        "note.raft.snapshot_installed",
        "note.raft.lease_read",
        "note.detour",
        "note.lease expired",
        "note.lease renewed",
        "note.leases checkpointed",
        "disk.torn tails cut",
        "fault.crash",
        "fault.kill",
        "fault.partition",
        "fault.pause",
        "message.duplicated",
        "message.dropped.loss",
        "client.answers judged",
        "client.abandoned",
        "client.bursts",
        "client.rounds of probes in time",
        "store.compared with the oracle",
        "start.entries replayed",
        "start.clients wait for a leader",
        "start.forced",
        "start.restored",
        "members.recovered",
        "peers.rosters learned",
        "quota.changes refused",
        "quota.alarms raised",
        "quota.alarms lowered",
        "comparison.hashes reported",
        "damage.values",
        "damage.blocks",
        "start.on a log that has lost records",
        "shards.keyspaces divided",
        "shards.splits",
        "shards.merges",
        "shards.moves",
        "shards.changes of copies",
        "shards.repairs",
        "shards.changes of the mode",
        "note.decision outdated",
        "users.changes",
        "users.requests denied",
        "votes.moved to an observer",
        "members.voters lost",
        "watch.outputs",
        "watch.compacted",
    ],
    ..About::EMPTY
};
