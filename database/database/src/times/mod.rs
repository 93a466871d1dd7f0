//! The map from times to revisions. This module serves the server, and offers no API.
//!
//! About once a second, if there are new revisions, the leader puts a [`Mark`] into the log: its
//! revision and its time. So the last mark before a time may lack a second of changes, but it has
//! no later ones. A mark takes no revision itself, so an idle cluster logs no marks.
//!
//! The marks are in numbered pages among the store's metadata, so that a new one rewrites little.

mod setbacks;

use std::time::Duration;

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

pub use self::setbacks::Setback;
use crate::codec::{Codec, decode_stored, record};
use crate::flaws::MaintenanceFlaw;

/// The time between two marks of a busy cluster.
pub const MARK_EVERY: Duration = Duration::from_secs(1);
/// The name of the record with the number of the first page, and that of the one after the last. It
/// is also the prefix of the pages' names.
const META_TIMES: &[u8] = b"times";
/// The marks in a full page. Only the last page can have fewer.
const PAGE_MARKS: usize = 64;
/// The pages that stay although their revisions are compacted: an hour of a busy cluster.
const PAGES_MIN: u64 = 64;
/// The most pages: three days of a busy cluster, in 4 MB.
const PAGES_MAX: u64 = 4_096;
/// A clock that is further behind the last mark shows that one of two clocks was set wrongly.
const SKEW_MILLIS_MAX: u64 = 60_000;

/// The newest revision at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mark {
    /// The leader's time, in milliseconds since 1970.
    pub millis: u64,
    /// The leader's newest revision at that time.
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
/// the mark gets the last one's time. After a large step, the marks from the future are dropped,
/// and a [`Setback`] stays in their place.
pub(crate) fn add<K: Kv>(
    store: &mut Store<K>,
    mut mark: Mark,
    flaw: Option<MaintenanceFlaw>,
) -> Result<(), StoreError> {
    let mut pages = Pages::open(store)?;
    if pages.last_mark().is_some_and(|last| last.revision >= mark.revision) {
        return Ok(());
    }

    pages.drop_future_marks(store, mark)?;
    if let Some(last) = pages.last_mark()
        && flaw != Some(MaintenanceFlaw::MarkKeepsEarlierTime)
    {
        mark.millis = mark.millis.max(last.millis);
    }
    if pages.last_page.len().is_multiple_of(PAGE_MARKS) {
        // The last page is full, or there is none.
        pages.begin_page(store)?;
    }

    pages.last_page.push(mark);
    store.set_meta(&page_name(pages.end - 1), Some(pages.last_page.to_bytes()));
    store.set_meta(META_TIMES, Some((pages.first, pages.end).to_bytes()));
    Ok(())
}

fn read_page<K: Kv>(store: &Store<K>, number: u64) -> Result<Vec<Mark>, StoreError> {
    decoded(store.meta(&page_name(number))?)
}

/// The pages of a store while a mark is added. Their numbers are `first..end`.
struct Pages {
    first: u64,
    end: u64,
    /// The marks of the page `end - 1`; empty if there is no page.
    last_page: Vec<Mark>,
}

impl Pages {
    fn open<K: Kv>(store: &Store<K>) -> Result<Pages, StoreError> {
        let (first, end): (u64, u64) = decoded(store.meta(META_TIMES)?)?;
        let mut pages = Pages { first, end, last_page: Vec::new() };
        pages.read_last_page(store)?;
        Ok(pages)
    }

    fn read_last_page<K: Kv>(&mut self, store: &Store<K>) -> Result<(), StoreError> {
        self.last_page = if self.first < self.end { read_page(store, self.end - 1)? } else { Vec::new() };
        Ok(())
    }

    fn last_mark(&self) -> Option<Mark> {
        self.last_page.last().copied()
    }

    /// Drops the marks that are more than `SKEW_MILLIS_MAX` ahead of `new`, the newest first. If
    /// there are any, it records a setback.
    fn drop_future_marks<K: Kv>(&mut self, store: &mut Store<K>, new: Mark) -> Result<(), StoreError> {
        let Some(newest) = self.last_mark() else { return Ok(()) };
        let millis_max = new.millis.saturating_add(SKEW_MILLIS_MAX);
        let mut oldest_dropped = None;
        while let Some(dropped) = self.last_page.pop_if(|last| last.millis > millis_max) {
            oldest_dropped = Some(dropped);
            if self.last_page.is_empty() {
                self.end -= 1;
                store.set_meta(&page_name(self.end), None);
                self.read_last_page(store)?;
            }
        }

        let Some(oldest_dropped) = oldest_dropped else { return Ok(()) };
        let setback = Setback {
            first_dropped_millis: oldest_dropped.millis,
            last_dropped_millis: newest.millis,
            millis: new.millis,
            kept_revision: self.last_mark().map_or(0, |last| last.revision),
            revision: new.revision,
        };
        setback.add_to(store)
    }

    /// Begins an empty last page, and removes the old pages that are not needed any more.
    fn begin_page<K: Kv>(&mut self, store: &mut Store<K>) -> Result<(), StoreError> {
        self.last_page = Vec::new();
        self.end += 1;
        while self.can_drop_first_page(store)? {
            store.set_meta(&page_name(self.first), None);
            self.first += 1;
        }
        Ok(())
    }

    /// Whether there are too many pages, or more than enough of which the first is all compacted.
    fn can_drop_first_page<K: Kv>(&self, store: &Store<K>) -> Result<bool, StoreError> {
        let count = self.end - self.first;
        if count > PAGES_MAX {
            return Ok(true);
        }
        if count <= PAGES_MIN {
            return Ok(false);
        }
        Ok(read_page(store, self.first)?.iter().all(|mark| mark.revision < store.compacted()))
    }
}

/// Removes all marks. Without later ones, the last would stand for all later times.
pub(crate) fn clear<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    let (first, end): (u64, u64) = decoded(store.meta(META_TIMES)?)?;
    for number in first..end {
        store.set_meta(&page_name(number), None);
    }
    store.set_meta(META_TIMES, None);
    setbacks::clear(store);
    Ok(())
}

/// The step of a clock that leaves the revision of the time `millis` in doubt, if there is one.
/// `now` is the present time, also in milliseconds since 1970.
///
/// # Errors
/// When the store cannot be read.
pub fn doubt<S: Reader>(view: &View<S>, millis: u64, now: u64) -> Result<Option<Setback>, StoreError> {
    let (Some(early), _) = split(view, |mark| mark.millis <= millis, 0)? else { return Ok(None) };
    let all = Setback::all(view)?.into_iter();
    // The error advises a time before the step, so it needs the step that has gone back furthest.
    let in_the_way = all.filter(|setback| setback.puts_in_doubt(millis, early.millis, now));
    Ok(in_the_way.min_by_key(|setback| setback.millis))
}

/// The last mark that `is_early` accepts, and up to `count` marks after it. All early marks must
/// come before the others.
///
/// # Errors
/// When the store cannot be read.
pub fn split<S: Reader>(
    view: &View<S>,
    is_early: impl Fn(&Mark) -> bool,
    count: usize,
) -> Result<(Option<Mark>, Vec<Mark>), StoreError> {
    let page = |number| decoded::<Vec<Mark>>(view.meta(&page_name(number))?);

    // A bisection finds the last page that begins with an early mark, or else the first page.
    let (mut low, end): (u64, u64) = decoded(view.meta(META_TIMES)?)?;
    let mut high = end;
    while high - low > 1 {
        let middle = low.midpoint(high);
        if page(middle)?.first().is_some_and(&is_early) {
            low = middle;
        } else {
            high = middle;
        }
    }

    let mut later = page(low)?;
    let early_count = later.partition_point(&is_early);
    let early = later.drain(..early_count).next_back();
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
            add(&mut store, Mark { millis, revision }, None).unwrap();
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

    /// The revision for each second, after a mark in each of the seconds `marked`.
    fn revisions<const N: usize>(
        marked: impl IntoIterator<Item = u64>,
        now: u64,
        asked: [u64; N],
    ) -> [Option<Revision>; N] {
        let view = store_of(marked.into_iter().map(|second| second * 1_000)).view();
        asked.map(|second| {
            let (early, _) = split(&view, |mark| mark.millis <= second * 1_000, 0).unwrap();
            let doubt = doubt(&view, second * 1_000, now * 1_000).unwrap();
            early.filter(|_| doubt.is_none()).map(|mark| mark.revision)
        })
    }

    // Guarantee (recovery): After the leader's clock has gone back by more than a minute, the
    // cluster refuses a time that has occurred twice, or that the clock may have left out.
    #[test]
    fn a_step_back_of_the_clock_brings_no_later_changes() {
        // Second `n` has revision `n + 2`, but from 1,000 to 1,009 the clock is 800 s behind.
        let brief = (0..1_000).chain(200..210).chain(1_010..1_100);
        let found = revisions(brief, 1_100, [150, 230, 600, 1_005, 1_050]);
        assert_eq!(found, [Some(152), None, None, None, Some(1_052)]);

        let lasting = (0..1_000).chain(200..400);
        assert_eq!(revisions(lasting, 400, [150, 300]), [Some(152), None]);

        let sparse = [0, 3_500, 1_000, 3_700];
        assert_eq!(revisions(sparse, 3_800, [500, 2_000, 3_600, 3_750]), [Some(2), None, None, Some(5)]);
    }

    #[test]
    fn a_clock_that_was_far_ahead_blocks_no_time() {
        let marked = (0..100).chain(30_000_100..30_000_103).chain(103..300);
        assert_eq!(revisions(marked, 300, [50, 200, 300]), [Some(52), Some(202), Some(301)]);
    }

    #[test]
    fn the_revisions_of_dropped_marks_have_no_time() {
        let mut store = store_of([0, 500_000, 501_000, 100_000, 101_000]);
        let setbacks = Setback::all(&store.view()).unwrap();
        assert_eq!(Vec::from_iter((1..8).filter(|revision| setbacks[0].hides(*revision))), [3, 4, 5]);
        clear(&mut store).unwrap();
        store.flush().unwrap();
        assert_eq!(Setback::all(&store.view()).unwrap(), []);
    }

    #[test]
    fn the_map_is_bounded_and_follows_compactions() {
        let count = (PAGES_MAX + 2) * PAGE_MARKS as u64;
        let mut store = store_of(0..count);
        assert_eq!(all(&store).len(), PAGES_MAX as usize * PAGE_MARKS);
        store.bump_revision(count + 5).unwrap();
        let mark = Mark { millis: count, revision: store.revision() };
        add(&mut store, mark, None).unwrap();
        store.flush().unwrap();
        assert_eq!(store.view().metas(META_TIMES).unwrap().len() as u64, PAGES_MIN + 1);
    }
}
