//! Walks through the keys of two moments side by side, with one page of each in memory.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bytes::Bytes;
use synod_cli_support::Failure;
use synod_storage::mvcc::KeyValue;

use crate::past::listing::Kind;

/// The versions of a key at both moments. It exists at one of them at least.
pub struct Difference {
    pub before: Option<KeyValue>,
    pub after: Option<KeyValue>,
}

impl Difference {
    pub fn key(&self) -> &Bytes {
        &self.before.as_ref().or(self.after.as_ref()).expect("a key that differs has a version").key
    }

    pub fn kind(&self) -> Kind {
        match (&self.before, &self.after) {
            (None, _) => Kind::Created,
            (_, None) => Kind::Deleted,
            _ => Kind::Changed,
        }
    }
}

/// An iterator over the differences, in the order of their keys. `P` yields the pages of a moment.
pub struct Comparison<P> {
    earlier: Side<P>,
    later: Side<P>,
}

/// The keys of one moment.
struct Side<P> {
    pages: P,
    /// The keys of the present page that are not compared yet.
    page: VecDeque<KeyValue>,
}

impl<P: Iterator<Item = Result<Vec<KeyValue>, Failure>>> Side<P> {
    fn first_key(&mut self) -> Result<Option<&Bytes>, Failure> {
        while self.page.is_empty()
            && let Some(page) = self.pages.next()
        {
            self.page = page?.into();
        }
        Ok(self.page.front().map(|version| &version.key))
    }
}

impl<P: Iterator<Item = Result<Vec<KeyValue>, Failure>>> Comparison<P> {
    /// The keys of each moment must ascend.
    pub fn new(earlier: P, later: P) -> Comparison<P> {
        let side = |pages| Side { pages, page: VecDeque::new() };
        Comparison { earlier: side(earlier), later: side(later) }
    }

    fn find(&mut self) -> Result<Option<Difference>, Failure> {
        loop {
            let order = match (self.earlier.first_key()?, self.later.first_key()?) {
                (None, None) => return Ok(None),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(earlier), Some(later)) => earlier.cmp(later),
            };
            let before = if order.is_le() { self.earlier.page.pop_front() } else { None };
            let after = if order.is_ge() { self.later.page.pop_front() } else { None };
            // Revisions do not count, so that an undo leaves no difference.
            let is_equal = match (&before, &after) {
                (Some(before), Some(after)) => before.value == after.value && before.lease == after.lease,
                _ => false,
            };
            if !is_equal {
                return Ok(Some(Difference { before, after }));
            }
        }
    }
}

impl<P: Iterator<Item = Result<Vec<KeyValue>, Failure>>> Iterator for Comparison<P> {
    type Item = Result<Difference, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        self.find().transpose()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Pages = std::vec::IntoIter<Result<Vec<KeyValue>, Failure>>;

    /// The two bits of a key's number are its value and its lease.
    fn pages(keys: &BTreeMap<u8, u8>, mod_revision: i64, page_keys: usize) -> Pages {
        let version = |(key, bits): (&u8, &u8)| KeyValue {
            key: vec![*key].into(),
            value: vec![bits & 1].into(),
            lease: i64::from(bits & 2),
            mod_revision,
            ..KeyValue::default()
        };
        let all = Vec::from_iter(keys.iter().map(version));
        Vec::from_iter(all.chunks(page_keys).flat_map(|page| [Ok(Vec::new()), Ok(page.to_vec())])).into_iter()
    }

    proptest! {
        #[test]
        fn exactly_the_keys_with_another_value_or_lease_differ(
            earlier in prop::collection::btree_map(0..20u8, 0..4u8, 0..20),
            later in prop::collection::btree_map(0..20u8, 0..4u8, 0..20),
            page_keys in 1..5usize,
        ) {
            let kind = |key| match (earlier.get(&key), later.get(&key)) {
                (before, after) if before == after => None,
                (None, _) => Some((key, Kind::Created)),
                (_, None) => Some((key, Kind::Deleted)),
                _ => Some((key, Kind::Changed)),
            };
            let found = Comparison::new(pages(&earlier, 1, page_keys), pages(&later, 2, 3));
            let found = Vec::from_iter(found.map(Result::unwrap).map(|it| (it.key()[0], it.kind())));
            prop_assert_eq!(found, Vec::from_iter((0..20).filter_map(kind)));
        }
    }

    #[test]
    fn a_failure_does_not_look_like_a_deletion() {
        let failing = vec![Err(Failure::refused("compacted"))].into_iter();
        let first = Comparison::new(pages(&BTreeMap::from([(1, 1)]), 1, 1), failing).next();
        assert!(matches!(first, Some(Err(_))));
    }
}
