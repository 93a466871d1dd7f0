//! Caches the entries that scans read from a set of tables.
//!
//! # Problem
//! A scan of SSTables merges several runs, reads blocks from their cache, and decodes entries. That
//! is two thirds of the cost of listing a hundred keys, which clients do again and again while
//! nothing changes.
//!
//! # How it works
//! A set of tables never changes, so what a scan has read stays valid. A scan stores it as a page:
//! a span, and all entries in it. Pages do not overlap. Later scans take entries from pages, and
//! read the tables only for the gaps between them. After the next flush there is a new set of
//! tables with an empty cache.
//!
//! # Cost
//! At most [`BYTES_MAX`] and one page. This counts keys, values and pointers; values are slices of
//! blocks, which stay in memory, too. A full cache keeps its pages for a while and takes no others,
//! so that some of the scans are fast if clients read more than fits. A scan that finds no page
//! pays for creating one: two reference counts an entry. A scan of more than [`SCAN_ENTRIES_MAX`]
//! entries creates none, because such scans are rarely repeated.
//!
//! # Left out
//! Backward scans, and spaces other than that of the newest versions: clients do not list these.

use std::{
    collections::BTreeMap,
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;

use super::{Entry, KvError, Span, successor};

/// The maximum size of all pages.
const BYTES_MAX: usize = 12 << 20;
/// A scan that reads more entries is not cached.
const SCAN_ENTRIES_MAX: usize = 1_024;
/// This many scans go uncached while the cache is full. Then it is cleared, since clients may read
/// something else now.
const UNCACHED_SCANS_MAX: usize = 1 << 16;
/// A new page is merged with the adjacent one before it if both have fewer entries.
const SMALL_PAGE_ENTRIES: usize = 256;

/// The pages of a set of tables.
#[derive(Default)]
pub struct ScanCache(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// The entries, by the start of their spans.
    pages: BTreeMap<Bytes, Arc<Page>>,
    /// The size of all pages.
    bytes: usize,
    /// The number of lookups that have found no page since the cache became full.
    misses_while_full: usize,
}

impl Inner {
    fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Whether the cache takes no new page. After enough misses a full cache takes one again, and
    /// is cleared for it.
    fn refuses_pages(&self) -> bool {
        self.is_full() && self.misses_while_full < UNCACHED_SCANS_MAX
    }
}

/// All entries from the start of the page up to its end, exclusive.
struct Page {
    entries: Vec<Entry>,
    end: Bytes,
}

impl Page {
    fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, value)| key.len() + value.len() + size_of::<Entry>()).sum()
    }
}

/// The result of a lookup.
enum Lookup {
    Page(Arc<Page>),
    /// No page has the key. The next page starts at `next`, if there is one.
    Gap {
        next: Option<Bytes>,
        refuses_pages: bool,
    },
}

impl ScanCache {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lookup(&self, key: &Bytes) -> Lookup {
        let mut inner = self.lock();
        let before = inner.pages.range::<Bytes, _>(..=key).next_back();
        if let Some((_, page)) = before.filter(|(_, page)| page.end > *key) {
            return Lookup::Page(Arc::clone(page));
        }
        let after = inner.pages.range::<Bytes, _>((Bound::Excluded(key), Bound::Unbounded)).next();
        let next = after.map(|(start, _)| start.clone());
        if inner.is_full() {
            inner.misses_while_full += 1;
        }
        Lookup::Gap { next, refuses_pages: inner.refuses_pages() }
    }

    /// Adds a page: all entries from `start` up to `end`, exclusive.
    fn insert(&self, start: Bytes, mut entries: Vec<Entry>, end: Bytes) {
        let mut inner = self.lock();
        if inner.refuses_pages() {
            // Other scans have filled it since this one began.
            return;
        }
        if inner.is_full() {
            *inner = Inner::default();
        }

        let before = inner.pages.range::<Bytes, _>(..=&start).next_back();
        let after = inner.pages.range::<Bytes, _>(&start..).next();
        if before.is_some_and(|(_, page)| page.end > start) || after.is_some_and(|(next, _)| *next < end) {
            // Another scan has read the same entries meanwhile.
            return;
        }

        let small_neighbour =
            before.filter(|(_, page)| page.end == start && page.entries.len() < SMALL_PAGE_ENTRIES);
        let (start, page) = match small_neighbour {
            Some((first, page)) if entries.len() < SMALL_PAGE_ENTRIES => {
                let mut merged = Vec::with_capacity(page.entries.len() + entries.len());
                merged.extend_from_slice(&page.entries);
                merged.append(&mut entries);
                (first.clone(), Page { entries: merged, end })
            }
            _ => (start, Page { entries, end }),
        };
        inner.bytes += page.bytes();
        if let Some(replaced) = inner.pages.insert(start, Arc::new(page)) {
            inner.bytes -= replaced.bytes();
        }
    }
}

/// A forward scan that uses and creates pages. `read` scans a span of the tables.
pub struct CachedScan<F, I> {
    pages: Arc<ScanCache>,
    read: F,
    /// The part of the span from the start of the present source on. It is set to `EMPTY` to end
    /// the scan.
    remaining: Span,
    source: Source<I>,
    /// How many more entries may be cached.
    cacheable_entries: usize,
}

/// Where a scan takes its next entries from. It goes from one page or gap to the next.
enum Source<I> {
    /// The next source has yet to be found.
    None,
    /// A page, with the index of its next entry.
    Page { page: Arc<Page>, at: usize },
    /// A gap between pages, up to `end`. What is read of it goes to `new_page`, if there is one.
    Tables { entries: I, new_page: Option<NewPage>, end: Option<Bytes> },
}

/// A new page. It is added to the cache when it is dropped.
struct NewPage {
    pages: Arc<ScanCache>,
    start: Bytes,
    entries: Vec<Entry>,
    /// The end of the gap, if all of it was read. Otherwise the page ends after the last entry.
    end: Option<Bytes>,
}

impl Drop for NewPage {
    fn drop(&mut self) {
        let end = self.end.take().or_else(|| self.entries.last().map(|(last, _)| successor(last)));
        if let Some(end) = end {
            self.pages.insert(std::mem::take(&mut self.start), std::mem::take(&mut self.entries), end);
        }
    }
}

impl<F, I> CachedScan<F, I>
where
    F: Fn(Span) -> I,
    I: Iterator<Item = Result<Entry, KvError>>,
{
    /// Starts a scan of a span.
    pub fn new(pages: Arc<ScanCache>, span: Span, read: F) -> Self {
        Self { pages, read, remaining: span, source: Source::None, cacheable_entries: SCAN_ENTRIES_MAX }
    }

    /// Finds the source of the next entries.
    fn find_source(&mut self) {
        let start = self.remaining.start.clone();
        self.source = match self.pages.lookup(&start) {
            Lookup::Page(page) => {
                let at = page.entries.partition_point(|(key, _)| *key < start);
                Source::Page { page, at }
            }
            Lookup::Gap { next, refuses_pages } => {
                // The gap ends at the next page or with the scan, whichever comes first. `None` is
                // no bound.
                let end = match (next, &self.remaining.end) {
                    (Some(next), Some(end)) => Some(next.min(end.clone())),
                    (next, end) => next.or_else(|| end.clone()),
                };
                let entries = (self.read)(Span { start: start.clone(), end: end.clone() });
                let pages = Arc::clone(&self.pages);
                let new_page = NewPage { pages, start, entries: Vec::new(), end: None };
                let is_cached = self.cacheable_entries > 0 && !refuses_pages;
                Source::Tables { entries, new_page: is_cached.then_some(new_page), end }
            }
        };
    }

    /// The next entry of the source. After its last entry, `remaining` begins behind the source.
    fn next_of_source(&mut self) -> Option<Result<Entry, KvError>> {
        match &mut self.source {
            Source::None => None,
            Source::Page { page, at } => {
                let entry = page.entries.get(*at).cloned();
                *at += 1;
                if entry.is_none() {
                    self.remaining.start = page.end.clone();
                }
                entry.map(Ok)
            }
            Source::Tables { entries, new_page, end } => match entries.next() {
                Some(Ok(entry)) => {
                    if let Some(page) = new_page {
                        page.entries.push(entry.clone());
                        self.cacheable_entries -= 1;
                        if self.cacheable_entries == 0 {
                            // The scan is too long to be cached. An empty page adds nothing when it
                            // is dropped.
                            page.entries = Vec::new();
                            *new_page = None;
                        }
                    }
                    Some(Ok(entry))
                }
                Some(Err(error)) => {
                    self.remaining = EMPTY;
                    Some(Err(error))
                }
                None => {
                    if let Some(page) = new_page {
                        page.end = end.clone();
                    }
                    match end.take() {
                        Some(end) => self.remaining.start = end,
                        None => self.remaining = EMPTY,
                    }
                    None
                }
            },
        }
    }
}

impl<F, I> Iterator for CachedScan<F, I>
where
    F: Fn(Span) -> I,
    I: Iterator<Item = Result<Entry, KvError>>,
{
    type Item = Result<Entry, KvError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.remaining.is_empty() {
            match self.next_of_source() {
                Some(Ok((key, _))) if self.remaining.end.as_ref().is_some_and(|end| key >= *end) => {
                    self.remaining = EMPTY;
                }
                Some(found) => return Some(found),
                None => {
                    self.source = Source::None;
                    if !self.remaining.is_empty() {
                        self.find_source();
                    }
                }
            }
        }
        None
    }
}

/// An empty span.
const EMPTY: Span = Span { start: Bytes::new(), end: Some(Bytes::new()) };

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(number: u16) -> Bytes {
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    proptest! {
        /// Scans return the content, whatever was read before, and even if scans end early.
        #[test]
        fn pages_change_nothing(
            keys in prop::collection::btree_set(0..400u16, 0..200),
            scans in prop::collection::vec((0..400u16, prop::option::of(0..400u16), 0..300usize), 1..40),
        ) {
            let content: BTreeMap<Bytes, Bytes> = keys.iter().map(|number| (key(*number), key(number + 1))).collect();
            let read = |span: Span| {
                let found: Vec<_> =
                    content.iter().filter(|(key, _)| span.contains(key)).map(|(k, v)| Ok((k.clone(), v.clone()))).collect();
                found.into_iter()
            };
            let pages = Arc::new(ScanCache::default());
            for (start, end, take) in scans {
                let span = Span { start: key(start), end: end.map(key) };
                let found: Vec<Entry> =
                    CachedScan::new(Arc::clone(&pages), span.clone(), read).take(take).map(Result::unwrap).collect();
                let expected: Vec<Entry> = read(span).take(take).map(Result::unwrap).collect();
                prop_assert_eq!(found, expected);
            }
            // Pages do not overlap, and each has all entries of its span.
            let inner = pages.lock();
            let mut last: Option<Bytes> = None;
            for (start, page) in &inner.pages {
                prop_assert!(last.is_none_or(|end| end <= *start) && *start < page.end);
                let span = Span { start: start.clone(), end: Some(page.end.clone()) };
                prop_assert_eq!(&page.entries, &read(span).map(Result::unwrap).collect::<Vec<_>>());
                last = Some(page.end.clone());
            }
        }
    }

    #[test]
    fn what_was_read_is_not_read_again() {
        let read = |span: Span| {
            let entries =
                (0..100).map(|number| (key(number), Bytes::new())).filter(move |(key, _)| span.contains(key));
            entries.map(Ok)
        };
        let none = |span: Span| {
            assert!(span.start >= key(70), "{span:?} was read before");
            read(span)
        };
        let pages = Arc::new(ScanCache::default());
        let span = |from, to| Span { start: key(from), end: Some(key(to)) };
        for (from, to) in [(0, 40), (50, 70), (20, 60)] {
            assert_eq!(
                CachedScan::new(Arc::clone(&pages), span(from, to), read).count(),
                usize::from(to - from)
            );
        }
        assert_eq!(CachedScan::new(Arc::clone(&pages), span(0, 70), none).count(), 70);
        assert_eq!(CachedScan::new(Arc::clone(&pages), span(60, 80), none).count(), 20);
    }

    #[test]
    fn a_full_cache_keeps_its_pages_until_much_else_was_read() {
        let page = |number| (key(number), vec![(key(number), Bytes::new())], key(number + 1));
        let pages = ScanCache::default();
        let insert = |number| {
            let (start, entries, end) = page(number);
            pages.insert(start, entries, end);
        };
        let is_cached = |number| matches!(pages.lookup(&key(number)), Lookup::Page(_));
        insert(1);
        pages.lock().bytes = BYTES_MAX;
        // A scan that began before the cache was full.
        insert(3);
        assert!(is_cached(1) && !is_cached(3), "expected the old page alone");
        for _ in 0..UNCACHED_SCANS_MAX {
            assert!(!is_cached(5));
        }
        insert(5);
        assert!(!is_cached(1) && is_cached(5), "expected the new page alone");
    }

    #[test]
    fn pages_are_bounded() {
        let value = Bytes::from(vec![0; 64 << 10]);
        let read = |span: Span| {
            let value = value.clone();
            let entries = (0..u16::MAX).map(move |number| (key(number), value.clone()));
            entries.filter(move |(key, _)| span.contains(key)).map(Ok)
        };
        let pages = Arc::new(ScanCache::default());
        for from in (0..5_000).step_by(100) {
            CachedScan::new(Arc::clone(&pages), Span { start: key(from), end: None }, read)
                .take(100)
                .for_each(drop);
            let kept: usize = pages.lock().pages.values().map(|page| page.bytes()).sum();
            assert_eq!(kept, pages.lock().bytes);
            assert!(kept <= BYTES_MAX + 101 * ((64 << 10) + 100), "{kept} bytes");
        }
    }
}
