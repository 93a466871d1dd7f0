//! The facts that follow directly from a history: the writer and the readers of each version, and
//! the anomalies that need no cycle.
//!
//! Lists and registers have one form here. Each key has a *chain* of versions whose order is known,
//! followed by *unordered* writers whose versions come after the chain in an unknown order. For a
//! list, the chain is the longest list that was read, and the unordered writers are those whose
//! elements nobody read. For a register the chain is empty and all writers are unordered.

use super::anomaly::Anomaly;
use super::history::{History, Stored};
use super::operation::{Key, Status, Value};
use crate::groups::Groups;

/// No transaction, no position.
pub(super) const NONE: u32 = u32::MAX;
/// Read in a list that is not a prefix of the longest one: the position in the version order is not
/// known.
pub(super) const ASTRAY: u32 = u32::MAX - 1;
/// How many anomalies of one kind are kept. One is enough to break a model; a few more show the
/// extent.
const DIRECT_ANOMALIES_MAX: usize = 8;

/// The facts of a history.
pub(super) struct Facts {
    /// Whether a transaction takes part: it committed, or another transaction saw its writes.
    pub counts: Vec<bool>,
    /// By key: the writer of each version in the chain, or [`NONE`] if that transaction does not
    /// take part.
    pub chains: Groups,
    /// By key: the writers of versions after the chain, in no known order, each once.
    pub unordered: Groups,
    /// By transaction: its reads of other transactions' writes.
    pub reads: Groups<Read>,
    /// Anomalies that are not cycles.
    pub direct_anomalies: Vec<DirectAnomaly>,
    /// A value that was written twice to one key. A read of it does not identify its writer.
    pub ambiguous: Option<(Key, Value)>,
}

/// A read of what another transaction wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub transaction: u32,
    pub key: u32,
    pub source: Source,
}

/// The version that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The initial version.
    Initial,
    /// The version at this position of the chain.
    Chain(u32),
    /// The version of this unordered writer.
    Unordered(u32),
}

/// An anomaly that is not a cycle: the transaction that shows it, the key, the value, and the other
/// transaction involved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DirectAnomaly {
    pub anomaly: Anomaly,
    pub transaction: u32,
    pub key: u32,
    /// The value that is wrong, where one is.
    pub value: Option<i64>,
    /// The other transaction, or [`NONE`].
    pub other: u32,
}

impl Facts {
    /// The facts without reads and anomalies. `chains` has the writes of each key's chain, and
    /// `is_unordered` decides by its position whether a write comes after the chain.
    pub fn of_writes(
        history: &History,
        writes: &Writes,
        chains: &Groups,
        is_unordered: fn(u32) -> bool,
    ) -> Self {
        let mut counts: Vec<bool> =
            history.records().iter().map(|record| record.status == Status::Committed).collect();
        for (&writer, &position) in writes.transaction.iter().zip(&writes.position) {
            counts[writer as usize] |= position != NONE && history.status(writer) == Status::Unknown;
        }
        let writer = |write: u32| {
            writes.transaction.get(write as usize).copied().filter(|&writer| counts[writer as usize])
        };
        let (mut writers, mut unordered, mut ambiguous) = (Groups::default(), Groups::default(), None);
        for (key, of_key) in writes.by_value.iter() {
            writers.push(chains.get(key).iter().map(|&write| writer(write).unwrap_or(NONE)));
            let later = of_key.iter().filter(|(_, write)| is_unordered(writes.position[*write as usize]));
            unordered.push(distinct(later.filter_map(|(_, write)| writer(*write))));
            let twice = of_key.windows(2).find(|pair| pair[0].0 == pair[1].0);
            ambiguous = ambiguous.or(twice.map(|twice| (history.key(key), Value(twice[0].0))));
        }
        let (reads, direct_anomalies) = Default::default();
        Self { counts, chains: writers, unordered, reads, direct_anomalies, ambiguous }
    }

    pub fn writer_of(&self, read: &Read) -> Option<u32> {
        match read.source {
            Source::Initial => None,
            Source::Chain(position) => {
                Some(self.chains.get(read.key)[position as usize]).filter(|&writer| writer != NONE)
            }
            Source::Unordered(writer) => Some(writer),
        }
    }

    /// The writers in the chain after the version that was read; `None` for an unordered version.
    pub fn chain_after(&self, read: &Read) -> Option<impl Iterator<Item = u32>> {
        let next = match read.source {
            Source::Initial => 0,
            Source::Chain(position) => position as usize + 1,
            Source::Unordered(_) => return None,
        };
        Some(self.chains.get(read.key)[next..].iter().copied().filter(|&writer| writer != NONE))
    }

    /// Whether a transaction is an unordered writer of a key.
    pub fn is_unordered(&self, key: u32, transaction: u32) -> bool {
        self.unordered.get(key).binary_search(&transaction).is_ok()
    }

    /// Keeps an anomaly, unless there are enough of its kind.
    pub fn report(&mut self, anomaly: Anomaly, transaction: u32, key: u32, value: Option<i64>, other: u32) {
        let new = DirectAnomaly { anomaly, transaction, key, value, other };
        let count = self.direct_anomalies.iter().filter(|known| known.anomaly == anomaly).count();
        if count < DIRECT_ANOMALIES_MAX && !self.direct_anomalies.contains(&new) {
            self.direct_anomalies.push(new);
        }
    }
}

/// The items in their order, each once.
pub(super) fn distinct<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort_unstable();
    items.dedup();
    items
}

/// All writes of a history, numbered in its order.
pub(super) struct Writes {
    pub transaction: Vec<u32>,
    /// Whether it was its transaction's last to the key.
    pub is_last: Vec<bool>,
    /// The position of the version in its chain; [`NONE`] until a read shows the write.
    pub position: Vec<u32>,
    /// By key, in the order of values: the value and the number of its write.
    by_value: Groups<(i64, u32)>,
}

impl Writes {
    pub fn new(history: &History) -> Self {
        let (mut transaction, mut is_last, mut values) = (Vec::new(), Vec::new(), Vec::new());
        // The newest write of each key, to see whether one of the same transaction follows.
        let mut newest = vec![usize::MAX; history.keys_count()];
        for (writer, operation) in history.all_stored() {
            let Stored::Write { key, value } = operation else { continue };
            let before = std::mem::replace(&mut newest[key as usize], transaction.len());
            if transaction.get(before) == Some(&writer) {
                is_last[before] = false;
            }
            values.push((key, (value, transaction.len() as u32)));
            transaction.push(writer);
            is_last.push(true);
        }
        let by_value = Groups::new(history.keys_count(), values.iter().copied()).sorted();
        Self { position: vec![NONE; transaction.len()], transaction, is_last, by_value }
    }

    /// The write of a value to a key.
    pub fn find(&self, key: u32, value: i64) -> Option<usize> {
        let writes = self.by_value.get(key);
        let index = writes.binary_search_by_key(&value, |(written, _)| *written).ok()?;
        Some(writes[index].1 as usize)
    }
}
