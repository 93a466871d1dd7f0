//! Feeds the local watches that are behind from the store's history.
//!
//! A page of history is read once for all watches that need it. Every second page is for the watch
//! that is furthest behind, so that it reaches the others and then shares their pages. The
//! remaining pages are for the watch that has waited longest, so an old watch cannot hold back a
//! recent one. A `WatchKey` names a watch, and has nothing to do with the keys of the store.
//!
//! A page fails if one of its keys is damaged, or has *deferred* events: those of a range
//! tombstone, which are not in the history yet. Then its watches are divided into halves, until
//! only those of that key are left.

use std::collections::BTreeSet;

use synod_storage::mvcc::{HistoryLimits, Revision, StoreError};

use super::{Header, History, Hub, HubOutput, Watch, WatchEnd, WatchKey};
use crate::shard_map::SpanSet;

/// Watches that may share a page of history.
struct Group {
    /// The first revision of the page.
    from: Revision,
    watches: Vec<WatchKey>,
}

/// The result of reading a page without an error.
enum PageRead {
    Delivered,
    /// The first revision of the page has deferred events, so there is no page yet.
    Deferred,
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
        while let Some(Group { from, watches }) = halves.pop().or_else(|| self.next_group(&stalled)) {
            if pages == 0 {
                return true;
            }
            match self.read_page(history, from, &watches, out) {
                Ok(PageRead::Delivered) => pages -= 1,
                // Dividing the group would help none of its watches.
                Ok(PageRead::Deferred) if self.wait_alike(&watches, from) => stalled.extend(watches),
                Err(error) if watches.len() == 1 => self.cancel(watches[0], error, history.revision(), out),
                Ok(PageRead::Deferred) | Err(_) => halves.extend(self.halve(Group { from, watches })),
            }
        }
        false
    }

    /// Divides a group in two, keeping only the watches that need the very beginning of its page. A
    /// page fails only at its first revision, which the other watches are past. They stay behind,
    /// and join a later group.
    fn halve(&self, Group { from, mut watches }: Group) -> Vec<Group> {
        watches.retain(|key| self.watch(*key).is_some_and(|watch| watch.next == from));
        // Watches with the same deferred revision, and then those of neighbouring keys, tend to
        // stay in one half.
        watches.sort_by_cached_key(|key| self.watch(*key).map(|watch| (watch.deferred, &watch.range.key)));
        let half_length = watches.len().div_ceil(2);
        watches.chunks(half_length).map(|half| Group { from, watches: half.to_vec() }).collect()
    }

    /// Whether all watches of a group whose page is deferred wait for the same thing, so that its
    /// halves would be deferred too. That is taken to be so if all of them have fallen behind
    /// because of the range tombstone at `from`, or if all of them ask for the very same page.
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
        let candidates = ready.iter().map(|(_, watch)| *watch);
        let is_turn_of_furthest = self.pages.is_multiple_of(2);
        let chosen = if is_turn_of_furthest {
            candidates.min_by_key(|watch| watch.next)
        } else {
            candidates.min_by_key(|watch| (watch.waits_since, watch.next))
        };
        let from = chosen?.next;
        // A page reads about `changes_max` changes at most, so it seldom spans more revisions.
        let reach = from..from + HistoryLimits::default().changes_max as Revision;
        let near = ready.into_iter().filter(|(_, watch)| reach.contains(&watch.next));
        Some(Group { from, watches: near.map(|(key, _)| key).collect() })
    }

    /// Gives a group the page that begins at `from`.
    fn read_page(
        &mut self,
        history: &impl History,
        from: Revision,
        group: &[WatchKey],
        out: &mut HubOutput,
    ) -> Result<PageRead, StoreError> {
        let revision = history.revision();
        let watches = group.iter().filter_map(|key| self.watch(*key));
        let watched: SpanSet = watches.clone().map(|watch| watch.range.span()).collect();
        let (events, end) = match watched.spans() {
            [] => (Vec::new(), revision + 1),
            spans => history.events_within(spans, from, watches.clone().any(|watch| watch.prev_kv))?,
        };
        assert!(end >= from, "expected a page that ends at revision {from} or later, found {end}");
        if end == from {
            return Ok(PageRead::Deferred);
        }

        self.pages += 1;
        let is_reached = |key: &WatchKey| self.watch(*key).is_some_and(|watch| watch.next < end);
        let reached: BTreeSet<WatchKey> = group.iter().copied().filter(is_reached).collect();
        let without_room = self.deliver(&events, |key| reached.contains(key), revision, Header::Newest, out);
        for key in reached.difference(&without_room) {
            self.advance(*key, end, revision);
        }
        Ok(PageRead::Delivered)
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
