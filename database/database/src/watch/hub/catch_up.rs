//! Feeds the local watches that are behind from the store's history.
//!
//! A page of history is read once for all watches that need it. Every second page is for the watch
//! that is furthest behind, so that it reaches the others and then shares their pages. The
//! remaining pages are for the watch that has waited longest, so an old watch cannot hold back a
//! recent one.
//!
//! A page fails if one of its keys is damaged, or has *deferred* events: those of a range
//! tombstone, which are not in the history yet. Then its watches are divided into halves, until
//! only those of that key are left.

use std::collections::BTreeSet;

use synod_storage::mvcc::{HistoryLimits, Revision, StoreError};

use super::{History, Hub, HubOutput, Watch, WatchEnd, WatchKey};
use crate::shard_map::SpanSet;

/// Watches that may share a page of history.
struct Group {
    /// The first revision of the page.
    from: Revision,
    keys: Vec<WatchKey>,
}

impl Hub {
    /// Feeds the watches that are behind, and whose clients have room, up to `pages_max` pages of
    /// history. Returns whether there is more to do now.
    pub fn catch_up(&mut self, history: &impl History, pages_max: usize, out: &mut HubOutput) -> bool {
        let revision = history.revision();
        let compacted = history.compacted();
        let streams: BTreeSet<_> = self.behind.iter().map(|key| key.stream).collect();
        // These watches need no page: they have all events, or their next ones are compacted.
        for (key, next) in self.ready().map(|(key, watch)| (key, watch.next)).collect::<Vec<_>>() {
            if next > revision {
                self.advance(key, next, revision);
            } else if next < compacted {
                self.cancel(key, StoreError::Compacted { requested: next, compacted }, revision, out);
            }
        }

        let has_more = self.read_pages(history, pages_max, out);
        for stream in streams {
            self.answer_progress(stream, revision, out);
        }
        has_more
    }

    /// Reads up to so many pages, and returns whether another one is wanted.
    fn read_pages(&mut self, history: &impl History, mut pages: usize, out: &mut HubOutput) -> bool {
        // The watches whose next events are not in the history yet.
        let mut stalled = BTreeSet::new();
        // The parts of groups whose page has failed. They are tried before any new group.
        let mut halves = Vec::new();
        while let Some(Group { from, keys }) = halves.pop().or_else(|| self.next_group(&stalled)) {
            if pages == 0 {
                return true;
            }
            match self.read_page(history, from, &keys, out) {
                Ok(true) => pages -= 1,
                // The page is not in the history yet, and dividing the group would help none of it.
                Ok(false) if self.wait_alike(&keys, from) => stalled.extend(keys),
                Err(error) if keys.len() == 1 => self.cancel(keys[0], error, history.revision(), out),
                Ok(false) | Err(_) => halves.extend(self.halve(Group { from, keys })),
            }
        }
        false
    }

    /// Divides a group in two, keeping only the watches that need the very beginning of its page.
    fn halve(&self, Group { from, mut keys }: Group) -> Vec<Group> {
        keys.retain(|key| self.watch(*key).is_some_and(|watch| watch.next == from));
        keys.sort_by_cached_key(|key| self.watch(*key).map(|watch| (watch.deferred, &watch.range.key)));
        keys.chunks(keys.len().div_ceil(2)).map(|half| Group { from, keys: half.to_vec() }).collect()
    }

    /// Whether all of a group need the same range tombstone at `from`, or the very same page.
    fn wait_alike(&self, group: &[WatchKey], from: Revision) -> bool {
        let watches: Vec<&Watch> = group.iter().filter_map(|key| self.watch(*key)).collect();
        let is_like_first =
            |watch: &&Watch| watch.range == watches[0].range && watch.prev_kv == watches[0].prev_kv;
        let need_same_tombstone = watches.iter().all(|watch| watch.deferred == Some(from));
        watches.iter().all(|watch| watch.next == from)
            && (need_same_tombstone || watches.iter().all(is_like_first))
    }

    /// The watches that are behind, and whose clients have room.
    fn ready(&self) -> impl Iterator<Item = (WatchKey, &Watch)> {
        self.behind
            .iter()
            .filter(|key| self.has_room(key.stream))
            .filter_map(|key| Some((*key, self.watch(*key)?)))
    }

    /// The first revision of the next page, and the watches that it may reach.
    fn next_group(&self, stalled: &BTreeSet<WatchKey>) -> Option<Group> {
        let ready: Vec<_> = self.ready().filter(|(key, _)| !stalled.contains(key)).collect();
        // For an even page all turns are equal, so the watch that is furthest behind wins. For an
        // odd page, the one that has waited longest does.
        let turn = |watch: &Watch| if self.pages.is_multiple_of(2) { 0 } else { watch.waits_since };
        let (_, from) = ready.iter().map(|(_, watch)| (turn(watch), watch.next)).min()?;
        let reach = from..from + HistoryLimits::default().changes_max as Revision;
        let near = ready.into_iter().filter(|(_, watch)| reach.contains(&watch.next));
        Some(Group { from, keys: near.map(|(key, _)| key).collect() })
    }

    /// Gives a group the page that begins at `from`. Returns whether the history has that page yet.
    fn read_page(
        &mut self,
        history: &impl History,
        from: Revision,
        group: &[WatchKey],
        out: &mut HubOutput,
    ) -> Result<bool, StoreError> {
        let revision = history.revision();
        let watches = group.iter().filter_map(|key| self.watch(*key));
        let keys: SpanSet = watches.clone().map(|watch| watch.range.span()).collect();
        let (events, end) = match keys.spans() {
            [] => (Vec::new(), revision + 1),
            spans => history.events_within(spans, from, watches.clone().any(|watch| watch.prev_kv))?,
        };
        assert!(end >= from, "expected a page that ends at revision {from} or later, found {end}");
        if end == from {
            return Ok(false);
        }

        self.pages += 1;
        let is_reached = |key: &WatchKey| self.watch(*key).is_some_and(|watch| watch.next < end);
        let reached: BTreeSet<WatchKey> = group.iter().copied().filter(is_reached).collect();
        let slow = self.deliver(&events, |key| reached.contains(key), revision, Some(revision), out);
        for key in reached.difference(&slow) {
            self.advance(*key, end, revision);
        }
        Ok(true)
    }

    /// Notes that a watch has all events before `next`. It is synced if that is beyond the store's
    /// `revision`.
    fn advance(&mut self, key: WatchKey, next: Revision, revision: Revision) {
        let pages = self.pages;
        let Some(watch) = self.watch_mut(key) else { return };
        watch.next = next;
        watch.waits_since = pages;
        if next > revision {
            watch.deferred = None;
            self.behind.remove(&key);
        }
    }

    fn cancel(&mut self, key: WatchKey, error: StoreError, revision: Revision, out: &mut HubOutput) {
        let reason = match error {
            StoreError::Compacted { compacted, .. } => WatchEnd::Compacted(compacted),
            other => WatchEnd::Refused(other.to_string()),
        };
        self.remove(key);
        out.push(key.canceled(revision, reason));
    }
}
