//! Sets of keys, as permissions make them: ranges that overlap or touch become one.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use synod_storage::mvcc::KeyRange;

/// A set of keys, as ranges that neither overlap nor touch. The map leads from the first key of
/// each range to its end, which is not included. `None` is no upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(BTreeMap<Bytes, Option<Bytes>>);

impl KeySet {
    /// Adds the keys of a range. Ranges that overlap or touch become one.
    pub fn insert(&mut self, range: &KeyRange) {
        let (mut start, mut end) = span(range);
        // The new range grows to include the one before it, if that reaches it.
        if let Some((before, before_end)) = self.0.range(..=start.clone()).next_back()
            && reaches(before_end.as_ref(), &start)
        {
            start = before.clone();
            end = later(before_end.clone(), end);
        }
        // It then absorbs every range from its start on that it reaches.
        let from = |start: &Bytes| (Bound::Included(start.clone()), Bound::Unbounded);
        while let Some((next, next_end)) = self.0.range::<Bytes, _>(from(&start)).next()
            && reaches(end.as_ref(), next)
        {
            let next = next.clone();
            end = later(next_end.clone(), end);
            self.0.remove(&next);
        }
        self.0.insert(start, end);
    }

    /// Whether all keys of a range are in the set.
    pub fn contains(&self, range: &KeyRange) -> bool {
        let (start, end) = span(range);
        let before = self.0.range(..=start).next_back();
        before.is_some_and(|(_, before_end)| match (before_end, &end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(before_end), Some(end)) => before_end >= end,
        })
    }

    /// The first key of another set that is not in this one. `seek` returns the first key of that
    /// set from a key on. It is called at most once more than this set has ranges.
    pub fn first_outside<E>(
        &self,
        mut seek: impl FnMut(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        let mut from: &[u8] = &[];
        while let Some(key) = seek(from)? {
            // If a range of this set has the key, the search skips to the end of that range.
            match self.0.range::<Bytes, _>(..=&key).next_back() {
                Some((_, None)) => break,
                Some((_, Some(end))) if key < end => from = end,
                _ => return Ok(Some(key)),
            }
        }
        Ok(None)
    }
}

/// The first key of a range and its end, which is `None` for no upper bound. A range without keys
/// stands for its first key, as in etcd: a caller needs a permission for that key.
fn span(range: &KeyRange) -> (Bytes, Option<Bytes>) {
    let KeyRange { key, end } = range;
    let end = match end.as_ref() {
        b"\0" => None,
        end if end > key.as_ref() => Some(range.end.clone()),
        _ => Some([key, &b"\0"[..]].concat().into()),
    };
    (key.clone(), end)
}

/// Whether a range with that end reaches a key, so that nothing is between them.
fn reaches(end: Option<&Bytes>, key: &Bytes) -> bool {
    end.is_none_or(|end| end >= key)
}

/// The later of two ends, where `None` is beyond all keys.
fn later(one: Option<Bytes>, other: Option<Bytes>) -> Option<Bytes> {
    Some(one?.max(other?))
}
