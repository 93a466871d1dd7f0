//! The map from times to revisions. This module serves the server, and offers no API.
//!
//! About once a second, if there are new revisions, the leader puts a [`Mark`] into the log: its
//! revision and its time. So the last mark before a time may lack a second of changes, but it has
//! no later ones. The entry takes no revision, and an idle cluster has none.
//!
//! The marks are in numbered pages among the store's metadata, so that a new one rewrites little.

use std::time::Duration;

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

use crate::codec::{Codec, decode_stored, record};

/// The time between two marks of a busy cluster.
pub const MARK_EVERY: Duration = Duration::from_secs(1);
/// The numbers of the first page, and of the one after the last. The pages' names begin alike.
const META_TIMES: &[u8] = b"times";
const PAGE_MARKS: usize = 64;
/// The pages that stay although their revisions are compacted: an hour of a busy cluster.
const PAGES_MIN: u64 = 64;
/// Three days of a busy cluster, in 4 MB.
const PAGES_MAX: u64 = 4_096;
/// A clock that is further behind the last mark shows that one of two clocks was set wrongly.
const SKEW_MILLIS_MAX: u64 = 60_000;

/// The newest revision at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mark {
    /// The leader's time, in milliseconds since 1970.
    pub millis: u64,
    /// The revision.
    pub revision: Revision,
}

record!(Mark { millis, revision });

fn page_name(number: u64) -> Vec<u8> {
    [META_TIMES, &number.to_be_bytes()].concat()
}

fn decoded<T: Codec + Default>(stored: Option<Bytes>) -> Result<T, StoreError> {
    Ok(decode_stored(stored, "times of revisions")?.unwrap_or_default())
}

/// Adds a mark, unless its revision has one. Times never go back: after a small step of the clock
/// the mark gets the last one's time. After a large step, the marks from the future are dropped.
pub(crate) fn add<K: Kv>(store: &mut Store<K>, mut mark: Mark) -> Result<(), StoreError> {
    let page = |store: &Store<K>, number| decoded::<Vec<Mark>>(store.meta(&page_name(number))?);
    let (mut first, mut end): (u64, u64) = decoded(store.meta(META_TIMES)?)?;
    let mut marks = if first < end { page(store, end - 1)? } else { Vec::new() };
    if marks.last().is_some_and(|last| last.revision >= mark.revision) {
        return Ok(());
    }
    while marks.pop_if(|last| last.millis > mark.millis.saturating_add(SKEW_MILLIS_MAX)).is_some() {
        if marks.is_empty() {
            end -= 1;
            store.set_meta(&page_name(end), None);
            marks = if first < end { page(store, end - 1)? } else { Vec::new() };
        }
    }
    mark.millis = mark.millis.max(marks.last().map_or(0, |last| last.millis));
    if marks.len() % PAGE_MARKS == 0 {
        (marks, end) = (Vec::new(), end + 1);
        let compacted = store.compacted();
        while end - first > PAGES_MAX
            || end - first > PAGES_MIN && page(store, first)?.iter().all(|it| it.revision < compacted)
        {
            store.set_meta(&page_name(first), None);
            first += 1;
        }
    }
    marks.push(mark);
    store.set_meta(&page_name(end - 1), Some(marks.to_bytes()));
    store.set_meta(META_TIMES, Some((first, end).to_bytes()));
    Ok(())
}

/// Removes all marks. Without later ones, the last would stand for all later times.
pub(crate) fn clear<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    let (first, end): (u64, u64) = decoded(store.meta(META_TIMES)?)?;
    (first..end).for_each(|number| store.set_meta(&page_name(number), None));
    store.set_meta(META_TIMES, None);
    Ok(())
}

/// The last mark that `is_early`, and up to `count` marks after it.
///
/// # Errors
/// When the store cannot be read.
pub fn split<S: Reader>(
    view: &View<S>,
    is_early: impl Fn(&Mark) -> bool,
    count: usize,
) -> Result<(Option<Mark>, Vec<Mark>), StoreError> {
    let page = |number| decoded::<Vec<Mark>>(view.meta(&page_name(number))?);
    let (mut low, end): (u64, u64) = decoded(view.meta(META_TIMES)?)?;
    let mut high = end;
    while high - low > 1 {
        let middle = low.midpoint(high);
        *if page(middle)?.first().is_some_and(&is_early) { &mut low } else { &mut high } = middle;
    }
    let mut later = page(low)?;
    let early = later.drain(..later.partition_point(&is_early)).next_back();
    for number in low + 1..end {
        if later.len() >= count {
            break;
        }
        later.extend(page(number)?);
    }
    later.truncate(count);
    Ok((early, later))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_storage::kv::MemoryKv;

    use super::*;

    fn store_of(times: impl IntoIterator<Item = u64>) -> Store<MemoryKv> {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        for (millis, revision) in times.into_iter().zip(2..) {
            add(&mut store, Mark { millis, revision }).unwrap();
        }
        store.flush().unwrap();
        store
    }

    fn all(store: &Store<MemoryKv>) -> Vec<Mark> {
        split(&store.view(), |_| false, usize::MAX).unwrap().1
    }

    proptest! {
        // Guarantee (recovery): The times of revisions never go back, whatever the leaders' clocks
        // do. A time never leads to a revision that was marked after it.
        #[test]
        fn a_time_leads_to_the_last_mark_before_it(
            jumps in prop::collection::vec(prop_oneof![50 => Just(0), 1 => 0..400_000u64], 1..300),
            asked in 0..700_000u64,
        ) {
            let times = Vec::from_iter(jumps.iter().zip(0..).map(|(jump, second)| second * 1_000 + jump));
            let store = store_of(times.clone());
            let marks = all(&store);
            prop_assert!(marks.is_sorted_by_key(|it| it.millis) && marks.is_sorted_by_key(|it| it.revision));
            prop_assert_eq!(marks[marks.len() - 1].revision, times.len() as i64 + 1);
            for mark in &marks {
                let own = times[mark.revision as usize - 2];
                prop_assert!((own..=own + SKEW_MILLIS_MAX).contains(&mark.millis));
            }
            let (early, later) = marks.split_at(marks.partition_point(|it| it.millis <= asked));
            let expected = (early.last().copied(), later.iter().take(70).copied().collect());
            prop_assert_eq!(split(&store.view(), |it| it.millis <= asked, 70).unwrap(), expected);
        }
    }

    #[test]
    fn the_map_is_bounded_and_follows_compactions() {
        let count = (PAGES_MAX + 2) * PAGE_MARKS as u64;
        let mut store = store_of(0..count);
        assert_eq!(all(&store).len(), PAGES_MAX as usize * PAGE_MARKS);
        store.bump_revision(count + 5).unwrap();
        let mark = Mark { millis: count, revision: store.revision() };
        add(&mut store, mark).unwrap();
        store.flush().unwrap();
        assert_eq!(store.view().metas(META_TIMES).unwrap().len() as u64, PAGES_MIN + 1);
    }
}
