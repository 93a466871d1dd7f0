//! Judges the promises from what the clients saw and what the replicas hold in the end.
//!
//! Each value begins with the number of its write. The judge knows which values each writer had
//! read, so it does not depend on the version vectors that it tests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes};
use synod_machine::{NodeId, RequestId};
use synod_protocols::clocks::Dot;
use synod_sim::Violation;
use synod_storage::kv::MemoryKv;

use super::ledger::Ledger;
use crate::jobs::Summary;
use crate::messages::Entry;
use crate::record::{Actor, Record, decode_context};
use crate::{Kind, Replica, Reply, Store, total};

pub type Members<'a> = BTreeMap<NodeId, (&'a Store, &'a Replica<MemoryKv>)>;

#[derive(Debug, Default)]
pub struct Judge {
    /// Every write that begins in this time must be acknowledged.
    pub available: Range<Duration>,
    pub ledger: Ledger,
    writes: Vec<Written>,
    numbers: BTreeMap<RequestId, usize>,
    /// For each key, the write that each dot stands for.
    dots: BTreeMap<Bytes, BTreeMap<Dot<Actor>, usize>>,
    /// When a write of each key was first acknowledged by settled owners.
    present_since: BTreeMap<Bytes, Duration>,
    absences: u64,
}

#[derive(Debug)]
struct Written {
    key: Bytes,
    is_deletion: bool,
    seen: Vec<usize>,
    began: Duration,
    reply: Option<Reply>,
}

impl Written {
    fn is_acknowledged(&self) -> bool {
        matches!(self.reply, Some(Reply::Written { .. }))
    }

    fn is_refused(&self) -> bool {
        matches!(self.reply, Some(Reply::Refused(_)))
    }
}

impl Judge {
    /// The value of the next write, of at least 8 bytes.
    pub fn next_value(&self, bytes: usize) -> Bytes {
        let mut value = (self.writes.len() as u64).to_be_bytes().to_vec();
        value.resize(bytes, b'.');
        value.into()
    }

    pub fn on_write(
        &mut self,
        id: RequestId,
        key: Bytes,
        is_deletion: bool,
        seen: &[Bytes],
        began: Duration,
    ) {
        self.numbers.insert(id, self.writes.len());
        let seen = seen.iter().map(|value| number_of(value)).collect();
        self.writes.push(Written { key, is_deletion, seen, began, reply: None });
    }

    pub fn on_write_reply(&mut self, id: RequestId, reply: &Reply, now: Duration) {
        let Some(number) = self.numbers.remove(&id) else { return };
        let write = &mut self.writes[number];
        write.reply = Some(reply.clone());
        if let Reply::Written { is_sloppy: false, .. } = reply {
            self.present_since.entry(write.key.clone()).or_insert(now);
        }
    }

    /// A read that began at this time has found that the key was never written.
    pub fn on_absent(&mut self, node: NodeId, key: &Bytes, began: Duration) -> Result<(), Violation> {
        self.absences += 1;
        let Some(since) = self.present_since.get(key).filter(|since| **since < began) else { return Ok(()) };
        let key = key.escape_ascii();
        let sentence = format!("expected {key}, which was written by {since:?}, found nothing at {began:?}");
        Err(Violation::new("absence", [node], sentence))
    }

    /// The writes whose keys a listing that begins now must show, unless a writer reads them.
    pub fn listable(&self) -> Vec<usize> {
        let is_sure = |write: &Written| matches!(write.reply, Some(Reply::Written { is_sloppy: false, .. }));
        (0..self.writes.len())
            .filter(|it| is_sure(&self.writes[*it]) && !self.writes[*it].is_deletion)
            .collect()
    }

    /// A listing has ended, at whose beginning these writes were listable.
    pub fn on_listed(&self, node: NodeId, listable: &[usize], keys: &[Bytes]) -> Result<(), Violation> {
        let replaced: BTreeSet<usize> =
            self.writes.iter().flat_map(|write| write.seen.iter().copied()).collect();
        let listed: BTreeSet<&Bytes> = keys.iter().collect();
        let mut sure = listable.iter().filter(|it| !replaced.contains(it)).map(|it| &self.writes[*it].key);
        let sentence = match sure.find(|key| !listed.contains(key)) {
            Some(key) => format!("expected {} in a listing, found no such key", key.escape_ascii()),
            None if listed.len() < keys.len() => {
                "expected each key once in a listing, found one twice".into()
            }
            None => return Ok(()),
        };
        Err(Violation::new("listing", [node], sentence))
    }

    /// Checks the counters and sets of members that have converged.
    pub fn check_merging(&self, members: &Members<'_>) -> Result<(), Violation> {
        let mut last = BTreeMap::new();
        for name in self.ledger.names() {
            let record = |kind| final_record(members, &key_of(kind, name)).map(|(_, record)| record);
            let sum = total(record(Kind::Counter)?.values().map(|(_, share)| share));
            last.insert(
                name,
                (sum, record(Kind::Set)?.values().map(|(_, it)| number_of(it) as u64).collect()),
            );
        }
        self.ledger.check(&last).map_err(|sentence| Violation::new("merging", [], sentence))
    }

    pub fn on_logged(&mut self, node: NodeId, entry: &Entry) -> Result<(), Violation> {
        if Kind::of(&entry.key).0 != Kind::Value {
            return Ok(());
        }
        let dots = self.dots.entry(entry.key.clone()).or_default();
        for (dot, value) in Record::decode(&entry.record).unwrap_or_default().values() {
            let (number, key) = (number_of(value), entry.key.escape_ascii());
            let first = *dots.entry(*dot).or_insert(number);
            if first != number {
                let sentence =
                    format!("expected a dot for each write of {key}, found one for {first} and {number}");
                return Err(Violation::new("unique dots", [node], sentence));
            }
        }
        Ok(())
    }

    pub fn check_availability(&self) -> Result<(), Violation> {
        let failed = self
            .writes
            .iter()
            .find(|write| self.available.contains(&write.began) && !write.is_acknowledged());
        let Some(Written { key, began, reply, .. }) = failed else { return Ok(()) };
        let key = key.escape_ascii();
        let reply = match reply {
            Some(Reply::Refused(refusal)) => format!("the refusal \"{refusal}\""),
            _ => "no answer in time".to_owned(),
        };
        let sentence = format!("expected the write of {key} at {began:?} to be taken, found {reply}");
        Err(Violation::new("availability", [], sentence))
    }

    /// Checks the records of members that have converged.
    pub fn check_records(&self, members: &Members<'_>) -> Result<(), Violation> {
        let possible = self.writes.iter().filter(|write| !write.is_refused());
        let replaced: BTreeSet<usize> = possible.flat_map(|write| write.seen.iter().copied()).collect();
        for (number, write) in self.writes.iter().enumerate() {
            let key = write.key.escape_ascii();
            let (owners, record) = final_record(members, &write.key)?;
            let has = |number: usize| record.values().any(|(_, value)| number_of(value) == number);
            let violation = |property, sentence| Err(Violation::new(property, owners.to_vec(), sentence));
            let entries = decode_context(&record.context()).map_or(usize::MAX, |context| context.len());
            if entries > record.to_parts().1.len().max(3) {
                return violation(
                    "size",
                    format!("expected a short context of {key}, found {entries} entries"),
                );
            }
            if write.is_refused() && has(number) {
                return violation("causality", format!("expected no refused write in {key}, found {number}"));
            }
            if !write.is_acknowledged() {
                continue;
            }
            if let Some(old) = write.seen.iter().find(|old| has(**old)) {
                let property = if write.is_deletion { "deletion" } else { "causality" };
                return violation(
                    property,
                    format!("expected write {number} to remove {old} from {key}, found it"),
                );
            }
            if !write.is_deletion && !has(number) && !replaced.contains(&number) {
                let mut dots = self.dots.get(&write.key).into_iter().flatten();
                let is_covered = dots.any(|(dot, write)| *write == number && record.vector().contains(dot));
                let (property, fate) =
                    if is_covered { ("causality", "replaced") } else { ("durability", "lost") };
                let sentence =
                    format!("expected write {number} of {key}, which no writer has seen, found it {fate}");
                return violation(property, sentence);
            }
        }
        Ok(())
    }

    /// The properties of which the run had no case, each with the reason.
    pub fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if !self.writes.iter().any(|write| self.available.contains(&write.began)) {
            unjudged.push(("availability", "the faults of this run excuse any refusal"));
        }
        if !self.writes.iter().any(|write| write.is_deletion && write.is_acknowledged()) {
            unjudged.push(("deletion", "no deletion was acknowledged"));
        }
        unjudged
    }

    pub fn exercised(&self) -> Vec<(&'static str, u64)> {
        let count = |is_counted: &dyn Fn(&Written) -> bool| {
            self.writes.iter().filter(|write| write.is_acknowledged() && is_counted(write)).count() as u64
        };
        let [counted, added, removed] = self.ledger.acknowledged().map(|count| count as u64);
        vec![
            ("client.additions to counters", counted),
            ("client.additions to sets", added),
            ("client.removals from sets", removed),
            ("client.writes", count(&|_| true)),
            ("client.deletions", count(&|write| write.is_deletion)),
            ("client.siblings resolved", count(&|write| write.seen.len() > 1)),
            ("client.writes demanded", count(&|write| self.available.contains(&write.began))),
            ("client.absences", self.absences),
        ]
    }
}

/// Whether exactly these nodes are members, all owners of each partition hold the same, and other
/// nodes hold nothing.
pub fn has_converged(members: &Members<'_>) -> bool {
    members.iter().all(|(node, (store, replica))| {
        let roster = store.roster();
        let agrees = |(partition, summary): (usize, &Summary)| {
            let owners = store.placement().owners(partition);
            let first = members[&owners[0]].1.partitions()[partition];
            if owners.contains(node) { summary.digest == first.digest } else { summary.keys == 0 }
        };
        store.is_idle()
            && roster.ring().eq(members.keys().copied())
            && roster.members().count() == members.len()
            && store.status().partitions_awaited == 0
            && replica.partitions().iter().enumerate().all(agrees)
    })
}

/// The owners of a key, and the record that they all hold.
fn final_record<'a>(members: &Members<'a>, key: &Bytes) -> Result<(&'a [NodeId], Record), Violation> {
    let (store, _) = members.values().next().expect("a group has members");
    let owners = store.placement().owners(store.placement().partition(key));
    let record =
        |owner: &NodeId| members[owner].1.record(key).expect("an engine in memory holds only records");
    let first = record(&owners[0]);
    if owners[1..].iter().any(|owner| record(owner) != first) {
        let key = key.escape_ascii();
        let sentence = format!("expected equal records of {key} under equal digests, found different ones");
        return Err(Violation::new("convergence", owners.to_vec(), sentence));
    }
    Ok((owners, first))
}

pub fn key_of(kind: Kind, name: u64) -> Bytes {
    kind.key(format!("m{name}").as_bytes()).expect("the name is short")
}

pub fn number_of(mut value: &[u8]) -> usize {
    value.get_u64() as usize
}
