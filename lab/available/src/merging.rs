//! Counters and sets, whose siblings merge without a client.
//!
//! Both are ordinary records under reserved keys, so they are stored, merged and repaired like any
//! other, also by nodes that do not know them.
//!
//! - A counter has one sibling for each actor, its *share*: the sum of that actor's additions. Only
//!   the actor replaces it, so none is counted twice.
//! - A set has one sibling for each addition of an element. A removal drops those that it has read,
//!   and the vector remembers them, so an addition that it has not seen stays (Bieniusa et al., "An
//!   Optimized Conflict-free Replicated Set", 2012).

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::api::{Kind, Refusal, Update};
use crate::config::{ELEMENTS_MAX, KEY_BYTES_MAX, NAME_BYTES_MAX, SIBLINGS_BYTES_MAX};
use crate::record::{Actor, Record};

/// No text begins like these, and random bytes practically never do.
const COUNTER: &[u8] = b"\xff\0counter\0";
const SET: &[u8] = b"\xff\0members\0";

/// An [`Update`] as its coordinator gets it.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Edit {
    pub key: Bytes,
    /// The record that was read, without what is removed.
    known: Bytes,
    amount: Option<i64>,
    added: Vec<Bytes>,
}

impl Kind {
    /// The key of the value, counter or set with this name. Each kind has its own names.
    ///
    /// # Errors
    /// If the name is empty, too long or reserved.
    pub fn key(self, name: &[u8]) -> Result<Bytes, Refusal> {
        let prefix = match self {
            Kind::Value if !(1..=KEY_BYTES_MAX).contains(&name.len()) => return Err(Refusal::BadKey),
            Kind::Value if Kind::of(name).0 != Kind::Value => return Err(Refusal::WrongKind),
            Kind::Value => &[],
            _ if !(1..=NAME_BYTES_MAX).contains(&name.len()) => return Err(Refusal::BadName),
            Kind::Counter => COUNTER,
            Kind::Set => SET,
        };
        Ok([prefix, name].concat().into())
    }

    /// The reverse of [`Kind::key`].
    pub(crate) fn of(key: &[u8]) -> (Kind, &[u8]) {
        match key {
            [0xff, ..] if key.starts_with(COUNTER) => (Kind::Counter, &key[COUNTER.len()..]),
            [0xff, ..] if key.starts_with(SET) => (Kind::Set, &key[SET.len()..]),
            _ => (Kind::Value, key),
        }
    }
}

/// The value of a counter, from the values that a read of its key returns. It wraps around if
/// additions that did not see each other take it out of range.
pub fn total<'a>(shares: impl IntoIterator<Item = &'a Bytes>) -> i64 {
    let amounts = shares.into_iter().filter_map(|share| share[..].try_into().ok());
    amounts.map(i64::from_le_bytes).fold(0, i64::wrapping_add)
}

impl Update {
    pub(crate) fn check(&self, key: &[u8]) -> Result<(), Refusal> {
        match (self, Kind::of(key).0) {
            (Update::Elements { add, remove }, Kind::Set) => {
                let fits = |element: &Bytes| (1..=NAME_BYTES_MAX).contains(&element.len());
                add.iter().chain(remove).all(fits).then_some(()).ok_or(Refusal::BadName)?;
                let bytes: usize = add.iter().map(Bytes::len).sum();
                (add.len() <= ELEMENTS_MAX && bytes <= SIBLINGS_BYTES_MAX)
                    .then_some(())
                    .ok_or(Refusal::SetFull)
            }
            (Update::Add(_), Kind::Counter) | (Update::Clear, Kind::Counter | Kind::Set) => Ok(()),
            _ => Err(Refusal::WrongKind),
        }
    }

    /// Whether it removes something, which a quorum must be asked for first.
    pub(crate) fn needs_read(&self) -> bool {
        match self {
            Update::Add(_) => false,
            Update::Elements { remove, .. } => !remove.is_empty(),
            Update::Clear => true,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        let Update::Elements { add, remove } = self else { return 0 };
        add.iter().chain(remove).map(|element| size_of::<u64>() + element.len()).sum()
    }

    /// The edit of a key of which this record was read.
    pub(crate) fn after(self, key: Bytes, read: &Record) -> Result<Edit, Refusal> {
        let (vector, mut values) = read.to_parts();
        let (amount, added) = match self {
            Update::Add(amount) => (Some(amount), Vec::new()),
            Update::Elements { add, remove } => {
                let removed: BTreeSet<&Bytes> = remove.iter().collect();
                if !removed.is_subset(&read.values().map(|(_, element)| element).collect()) {
                    return Err(Refusal::NotFound);
                }
                values.retain(|_, element| element.as_ref().is_some_and(|it| !removed.contains(it)));
                (None, add)
            }
            Update::Clear if read.values().next().is_none() => return Err(Refusal::NotFound),
            Update::Clear => {
                values.clear();
                (None, Vec::new())
            }
        };
        Ok(Edit { key, known: Record::from_parts(&vector, &values).encode(), amount, added })
    }
}

impl Edit {
    pub fn bytes(&self) -> usize {
        self.key.len() + self.known.len() + self.added.iter().map(Bytes::len).sum::<usize>()
    }

    /// The coordinator's record after this edit. `folds_shares` plants a bug.
    pub fn apply(self, mut record: Record, actor: Actor, folds_shares: bool) -> Result<Record, Refusal> {
        let before = size(&record);
        record.merge(Record::decode(&self.known).ok_or(Refusal::BadContext)?);
        let (mut vector, mut values) = record.to_parts();
        if let Some(amount) = self.amount {
            total(values.values().flatten()).checked_add(amount).ok_or(Refusal::Overflow)?;
            let own = values.extract_if(.., |dot, _| dot.replica == actor || folds_shares);
            let share = total(&own.filter_map(|(_, share)| share).collect::<Vec<_>>()).wrapping_add(amount);
            values.insert(vector.advance(actor), Some(Bytes::copy_from_slice(&share.to_le_bytes())));
            return Ok(Record::from_parts(&vector, &values));
        }
        let added: BTreeSet<Bytes> = self.added.into_iter().collect();
        values.retain(|_, element| element.as_ref().is_some_and(|element| !added.contains(element)));
        let grows = !added.is_empty();
        values.extend(added.into_iter().map(|element| (vector.advance(actor), Some(element))));
        let record = Record::from_parts(&vector, &values);
        // A set that merging has taken beyond the limits may still shrink.
        let (count, bytes) = size(&record);
        let is_full = count > ELEMENTS_MAX.max(before.0) || bytes > SIBLINGS_BYTES_MAX.max(before.1);
        if grows && is_full { Err(Refusal::SetFull) } else { Ok(record) }
    }
}

fn size(record: &Record) -> (usize, usize) {
    record.values().fold((0, 0), |(count, bytes), (_, value)| (count + 1, bytes + value.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn updated(record: &Record, actor: u8, update: Update) -> Result<Record, Refusal> {
        update.after(Bytes::new(), record)?.apply(record.clone(), [actor; 8], false)
    }

    fn elements(add: &[&'static str], remove: &[&'static str]) -> Update {
        let bytes = |texts: &[&'static str]| texts.iter().copied().map(Bytes::from).collect();
        Update::Elements { add: bytes(add), remove: bytes(remove) }
    }

    // Guarantee (available store): A removal from a set takes away only the additions that it has
    // seen.
    #[test]
    fn an_addition_survives_a_removal_that_has_not_seen_it() {
        let both = updated(&Record::default(), 1, elements(&["milk", "eggs"], &[])).unwrap();
        let mut emptied = updated(&both, 2, elements(&[], &["milk", "eggs"])).unwrap();
        assert_eq!(updated(&emptied, 2, elements(&[], &["milk"])), Err(Refusal::NotFound));
        emptied.merge(updated(&both, 1, elements(&["milk"], &[])).unwrap());
        assert_eq!(emptied.values().map(|(_, element)| element).collect::<Vec<_>>(), ["milk"]);
    }

    #[test]
    fn counters_and_sets_are_bounded() {
        let highest = updated(&Record::default(), 1, Update::Add(i64::MAX)).unwrap();
        assert_eq!(updated(&highest, 2, Update::Add(1)), Err(Refusal::Overflow));
        let add = (0..ELEMENTS_MAX).map(|number| number.to_string().into()).collect();
        let full = updated(&Record::default(), 1, Update::Elements { add, remove: Vec::new() }).unwrap();
        assert_eq!(updated(&full, 1, elements(&["more"], &[])), Err(Refusal::SetFull));
        assert!(updated(&full, 1, elements(&["more", "1"], &["0"])).is_ok());
    }
}
