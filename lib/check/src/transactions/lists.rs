//! The facts of list-append histories.
//!
//! # How it works
//! Every element was appended by one known transaction, so a list names the writers of all earlier
//! versions in order (Kingsbury and Alvaro, VLDB 2020, section 4). The longest list of a key is the
//! chain of its versions. A list that is not a prefix of it contradicts it. A committed element
//! that is in no list was appended after the last list was read.

use super::anomaly::Anomaly;
use super::facts::{ASTRAY, Facts, NONE, Read, Source, Writes};
use super::history::{History, Stored, values_written};
use super::operation::Status;
use crate::groups::Groups;

/// The facts of a list-append history.
pub(super) fn facts(history: &History) -> Facts {
    let mut writes = Writes::new(history);
    let keys = Keys::new(history, &mut writes);
    // Mark the writes that were seen only in lists that contradict the longest one.
    for (_, operation) in history.all_stored() {
        let Stored::Stray { key, start, length } = operation else { continue };
        for &value in history.stray(start, length) {
            if let Some(write) = writes.find(key, value) {
                writes.position[write] = writes.position[write].min(ASTRAY);
            }
        }
    }
    let facts = Facts::of_writes(history, &writes, &keys.chains, |position| position == NONE);
    let views = vec![UNTOUCHED; history.keys_count()];
    let mut reader =
        Reader { history, writes: &writes, keys: &keys, facts, reads: Vec::new(), views, next_write: 0 };
    for transaction in 0..history.len() as u32 {
        reader.read(transaction);
        reader.facts.reads.push(reader.reads.drain(..));
    }
    reader.facts
}

/// The facts about each key's longest list.
struct Keys {
    /// The write of each element, [`NONE`] where nobody wrote it.
    chains: Groups,
    /// The first element that nobody wrote, that is there for the second time, or whose writer
    /// aborted.
    garbage: Vec<u32>,
    duplicate: Vec<u32>,
    aborted: Vec<u32>,
}

impl Keys {
    fn new(history: &History, writes: &mut Writes) -> Self {
        let count = history.keys_count();
        let none = vec![NONE; count];
        let mut keys =
            Self { chains: Groups::default(), garbage: none.clone(), duplicate: none.clone(), aborted: none };
        let mut chain = Vec::new();
        for key in 0..count {
            chain.clear();
            for (position, &value) in history.trunk(key as u32).iter().enumerate() {
                let position = position as u32;
                let Some(write) = writes.find(key as u32, value) else {
                    keys.garbage[key] = keys.garbage[key].min(position);
                    chain.push(NONE);
                    continue;
                };
                if writes.position[write] == NONE {
                    writes.position[write] = position;
                } else {
                    keys.duplicate[key] = keys.duplicate[key].min(position);
                }
                if history.status(writes.transaction[write]) == Status::Aborted {
                    keys.aborted[key] = keys.aborted[key].min(position);
                }
                chain.push(write as u32);
            }
            keys.chains.push(chain.iter().copied());
        }
        keys
    }
}

/// A transaction's use of a key so far.
#[derive(Clone, Copy)]
struct View {
    transaction: u32,
    /// How often it appended, and where its newest element was seen.
    own: u32,
    newest: u32,
    /// How long a list it read before its own appends, [`NONE`] before it read, [`ASTRAY`] when
    /// that was a stray.
    outer: u32,
    /// The greatest length among those lists.
    longest: u32,
}

const UNTOUCHED: View = View { transaction: NONE, own: 0, newest: NONE, outer: NONE, longest: 0 };

/// Walks the transactions and collects their reads.
struct Reader<'a> {
    history: &'a History,
    writes: &'a Writes,
    keys: &'a Keys,
    facts: Facts,
    /// The reads of the current transaction.
    reads: Vec<Read>,
    views: Vec<View>,
    next_write: usize,
}

impl Reader<'_> {
    fn read(&mut self, transaction: u32) {
        let stored = self.history.stored(transaction);
        let counts = self.facts.counts[transaction as usize];
        for (index, operation) in stored.iter().enumerate() {
            let key = operation.key();
            let view = &mut self.views[key as usize];
            if view.transaction != transaction {
                *view = View { transaction, ..UNTOUCHED };
            }
            match *operation {
                Stored::Write { value, .. } => {
                    view.own += 1;
                    let position = self.writes.position[self.next_write];
                    let (longest, before) = (view.longest, std::mem::replace(&mut view.newest, position));
                    let is_first = view.own == 1;
                    self.next_write += 1;
                    // Its elements appear in another order than it appended them, or an earlier one
                    // is missing.
                    if counts && !is_first && position < before && position != NONE {
                        self.facts.report(Anomaly::IncompatibleOrder, transaction, key, Some(value), NONE);
                    }
                    // It read its own element before it appended it.
                    if position < longest {
                        self.facts.report(Anomaly::G1c, transaction, key, Some(value), NONE);
                    }
                }
                Stored::Prefix { length, own, .. } => self.prefix(transaction, key, length, own),
                Stored::Stray { start, length, .. } => {
                    let before = view.outer;
                    view.outer = ASTRAY;
                    let list = self.history.stray(start, length);
                    self.stray(transaction, key, list);
                    // This is rare, so the cost does not matter: compare its earlier read with this
                    // one.
                    let is_read = |other: &Stored| {
                        matches!(other, Stored::Prefix { .. } | Stored::Stray { .. }) && other.key() == key
                    };
                    let disagrees = stored[..index].iter().rposition(is_read).is_some_and(|read| {
                        let mut expected = self.history.list(stored, read);
                        expected.extend(values_written(&stored[read..index], key));
                        expected != list
                    });
                    let own: Vec<i64> = values_written(&stored[..index], key).collect();
                    if before != NONE && disagrees || !list.ends_with(&own) {
                        self.facts.report(Anomaly::Internal, transaction, key, None, NONE);
                    }
                }
                _ => {}
            }
        }
    }

    fn prefix(&mut self, transaction: u32, key: u32, length: u32, own: u32) {
        let view = &mut self.views[key as usize];
        let (before, missing) = (view.outer, own != view.own);
        (view.outer, view.longest) = (length, view.longest.max(length));
        if missing || (before != NONE && before != length) {
            self.facts.report(Anomaly::Internal, transaction, key, None, NONE);
        }
        if before == length {
            return;
        }
        let chain = self.keys.chains.get(key);
        let trunk = self.history.trunk(key);
        let at = |position: u32| (Some(trunk[position as usize]), chain[position as usize]);
        let garbage = self.keys.garbage[key as usize];
        if garbage < length {
            self.facts.report(Anomaly::GarbageRead, transaction, key, at(garbage).0, NONE);
        }
        let duplicate = self.keys.duplicate[key as usize];
        if duplicate < length {
            self.facts.report(Anomaly::DuplicateElements, transaction, key, at(duplicate).0, NONE);
        }
        let aborted = self.keys.aborted[key as usize];
        if aborted < length {
            let (value, write) = at(aborted);
            let writer = self.writes.transaction[write as usize];
            self.facts.report(Anomaly::G1a, transaction, key, value, writer);
            let after =
                (aborted + 1..length).map(|position| chain[position as usize]).filter(|&write| write != NONE);
            let mut after = after.map(|write| self.writes.transaction[write as usize]);
            if let Some(updater) = after.find(|&writer| self.facts.counts[writer as usize]) {
                self.facts.report(Anomaly::DirtyUpdate, updater, key, value, writer);
            }
        }
        let Some(last) = length.checked_sub(1) else {
            return self.reads.push(Read { transaction, key, source: Source::Initial });
        };
        let (value, write) = at(last);
        if write != NONE && !self.writes.is_last[write as usize] {
            let writer = self.writes.transaction[write as usize];
            if writer != transaction && self.facts.counts[writer as usize] {
                self.facts.report(Anomaly::G1b, transaction, key, value, writer);
            }
        }
        self.reads.push(Read { transaction, key, source: Source::Chain(last) });
    }

    /// Handles a read of a list that contradicts the longest one of its key.
    fn stray(&mut self, transaction: u32, key: u32, list: &[i64]) {
        self.facts.report(Anomaly::IncompatibleOrder, transaction, key, None, NONE);
        let mut sorted = list.to_vec();
        sorted.sort_unstable();
        if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            self.facts.report(Anomaly::DuplicateElements, transaction, key, Some(pair[0]), NONE);
        }
        for &value in list {
            let Some(write) = self.writes.find(key, value) else {
                self.facts.report(Anomaly::GarbageRead, transaction, key, Some(value), NONE);
                continue;
            };
            let writer = self.writes.transaction[write];
            if self.history.status(writer) == Status::Aborted {
                self.facts.report(Anomaly::G1a, transaction, key, Some(value), writer);
            }
        }
    }
}
