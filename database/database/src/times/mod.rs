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
pub(crate) fn add<K: Kv>(store: &mut Store<K>, mut mark: Mark) -> Result<(), StoreError> {
    let page = |store: &Store<K>, number| decoded::<Vec<Mark>>(store.meta(&page_name(number))?);
    let (mut first, mut end): (u64, u64) = decoded(store.meta(META_TIMES)?)?;
    let mut marks = if first < end { page(store, end - 1)? } else { Vec::new() };
    if marks.last().is_some_and(|last| last.revision >= mark.revision) {
        return Ok(());
    }

    // This is used only if the loop drops marks, of which the newest goes first.
    let last_dropped_millis = marks.last().map_or(0, |last| last.millis);
    let mut first_dropped_millis = None;
    while let Some(dropped) = marks.pop_if(|last| last.millis > mark.millis.saturating_add(SKEW_MILLIS_MAX)) {
        first_dropped_millis = Some(dropped.millis);
        if marks.is_empty() {
            end -= 1;
            store.set_meta(&page_name(end), None);
            marks = if first < end { page(store, end - 1)? } else { Vec::new() };
        }
    }
    if let Some(first_dropped_millis) = first_dropped_millis {
        let Mark { millis, revision } = mark;
        let kept_revision = marks.last().map_or(0, |last| last.revision);
        Setback { first_dropped_millis, last_dropped_millis, millis, kept_revision, revision }
            .add_to(store)?;
    }

    mark.millis = mark.millis.max(marks.last().map_or(0, |last| last.millis));
    if marks.len() % PAGE_MARKS == 0 {
        // The last page is full, or there is none. A new one may take the place of old ones.
        marks = Vec::new();
        end += 1;
        let compacted = store.compacted();
        let is_compacted = |marks: Vec<Mark>| marks.iter().all(|mark| mark.revision < compacted);
        while end - first > PAGES_MAX || (end - first > PAGES_MIN && is_compacted(page(store, first)?)) {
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
        add(&mut store, mark).unwrap();
        store.flush().unwrap();
        assert_eq!(store.view().metas(META_TIMES).unwrap().len() as u64, PAGES_MIN + 1);
    }
}
