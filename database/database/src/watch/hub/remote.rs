//! The remote watches: those with some key that this member does not hold.
//!
//! The member applies every entry, so it knows which revisions may have changed a watch's keys:
//! they *touch* it. A remote watch is synced until it is touched. Then it is *due*, and the replica
//! fetches its events from other members and feeds it, until it has passed its last touch. So a
//! watch that nothing touches costs no message, and no compaction can cancel it.
//!
//! For example, the revisions 10 and 12 touch a synced watch. It is then due from 10 on. A fetch
//! that covers 10 and 11 leaves it due, and one that covers 12 too makes it synced again. A due
//! watch whose client has no room is *blocked*: it is not fed until the client takes some output.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::RequestId;
use synod_storage::mvcc::{Event, KeyRange, Revision};

use super::{Hub, HubOutput, SharedEvents, Stream, Watch, WatchKey};
use crate::shard_map::SpanSet;
use crate::watch::index::WatchIndex;
use crate::watch::{WatchEnd, WatchId, WatchOutput};

/// Names a remote watch. Unlike a client's id, it is never used again.
pub(crate) type Serial = u64;

#[derive(Clone, Debug, Default)]
pub(super) struct Remote {
    /// The keys that this member holds; `None` while the keyspace is whole.
    held: Option<SpanSet>,
    /// The serial of the newest watch.
    last: Serial,
    watches: BTreeMap<Serial, RemoteWatch>,
    /// All remote watches, synced or not.
    index: WatchIndex<Serial>,
    /// The watches that have all events so far.
    synced: BTreeSet<Serial>,
    /// The watches that have become due since [`Hub::take_due`].
    due: Vec<Serial>,
    /// The last revision that has touched all watches. Those that were due then do not have it in
    /// their own `touched`.
    all_touched: Revision,
}

#[derive(Clone, Debug)]
struct RemoteWatch {
    key: WatchKey,
    watch: Watch,
    /// The last revision that has touched it.
    touched: Revision,
    /// The least revision that may be reported as its progress: the client knows that revision
    /// already, or has asked for the progress at it.
    progress_min: Revision,
}

/// The needs of a watch that is due.
pub(crate) struct Wanted<'h> {
    pub range: &'h KeyRange,
    /// The first revision that it lacks.
    pub from: Revision,
    pub prev_kv: bool,
}

/// All events of some watches in a run of whole revisions, in order.
pub(crate) struct Fetched<'e> {
    pub events: &'e [Event],
    /// The first revision after the run.
    pub end: Revision,
    /// This member's revision when the fetch began.
    pub revision: Revision,
}

impl Remote {
    pub fn len(&self) -> usize {
        self.watches.len()
    }

    pub fn behind(&self) -> usize {
        self.watches.len() - self.synced.len()
    }

    /// Whether this member holds all keys of a range, so that a watch of it can be local.
    pub fn holds(&self, range: &KeyRange) -> bool {
        self.held.as_ref().is_none_or(|held| held.covers(&range.span()))
    }

    pub fn start(&self, serial: Serial) -> Option<Revision> {
        self.watches.get(&serial).map(|remote| remote.watch.start)
    }

    /// Makes the watches that have waited for a stream's client due again.
    pub fn unblock(&mut self, stream: &mut Stream) {
        self.due.extend(std::mem::take(&mut stream.blocked));
    }

    pub fn note_progress_request(&mut self, serial: Serial, revision: Revision) {
        self.watches.entry(serial).and_modify(|remote| remote.progress_min = revision);
    }

    /// The revision up to which the watch `id`, or else the whole stream, has all its events. The
    /// local and the synced watches have them up to `revision`. `None` if a remote watch has not
    /// reached the least revision that may be reported.
    pub fn progress(&self, stream: &Stream, id: Option<WatchId>, revision: Revision) -> Option<Revision> {
        let if_behind =
            |serial: &Serial| if self.synced.contains(serial) { None } else { self.watches.get(serial) };
        let Some(id) = id else {
            let each_reached =
                stream.remote.values().filter_map(if_behind).map(|remote| remote.watch.next - 1);
            let reached = each_reached.fold(revision, Ord::min);
            return (reached >= stream.progress_min).then_some(reached);
        };
        let Some(remote) = stream.remote.get(&id).and_then(if_behind) else { return Some(revision) };
        let reached = remote.watch.next - 1;
        (reached >= remote.progress_min).then_some(reached)
    }

    /// Notes that the revisions from `first` to `last` may have changed the keys of a watch.
    fn touch(&mut self, serial: Serial, first: Revision, last: Revision) {
        let Some(remote) = self.watches.get_mut(&serial) else { return };
        remote.touched = last;
        let first_wanted = remote.watch.next.max(first);
        if last < first_wanted {
            return;
        }
        let was_synced = self.synced.remove(&serial);
        if was_synced {
            remote.watch.next = first_wanted;
            self.due.push(serial);
        }
    }
}

impl Hub {
    /// Makes watches remote or local, to fit the keys that this member holds at `revision`. The
    /// synced local watches have been given the events up to `published`.
    pub(crate) fn hold(&mut self, held: &SpanSet, published: Revision, revision: Revision) {
        if self.remote.held.as_ref() == Some(held) {
            return;
        }
        self.remote.held = Some(held.clone());

        // The local watches with a key that is no longer held become remote.
        let mut unheld = Vec::new();
        for (&stream, state) in &self.streams {
            for (&id, watch) in &state.watches {
                if !self.remote.holds(&watch.range) {
                    unheld.push((WatchKey { stream, id }, watch.clone()));
                }
            }
        }
        for (key, mut watch) in unheld {
            // A synced watch has all events up to `published`, but its `next` does not advance with
            // revisions that have none for it.
            if !self.behind.contains(&key) {
                watch.next = watch.next.max(published + 1);
            }
            self.remove(key);
            self.add_remote(key, watch, revision);
        }

        for serial in self.remote.synced.clone() {
            self.make_local_if_held(serial, revision);
        }
    }

    /// Whether some watch needs keys of other members.
    pub(crate) fn has_remote(&self) -> bool {
        !self.remote.watches.is_empty()
    }

    /// Notes that a new revision may have changed keys of a range.
    pub(crate) fn touch(&mut self, revision: Revision, range: &KeyRange) {
        for serial in self.remote.index.meeting(range) {
            self.remote.touch(serial, revision, revision);
        }
    }

    /// Notes that the new revisions from `first` to `last` may have changed any key.
    pub(crate) fn touch_all(&mut self, first: Revision, last: Revision) {
        self.remote.all_touched = last;
        for serial in self.remote.synced.iter().copied().collect::<Vec<_>>() {
            self.remote.touch(serial, first, last);
        }
    }

    /// The watches that have become due. The caller has to fetch their events and pass them to
    /// [`Hub::feed`], until that removes them from the caller's set.
    pub(crate) fn take_due(&mut self) -> Vec<Serial> {
        std::mem::take(&mut self.remote.due)
    }

    /// The needs of a watch that is due; `None` if it has ended.
    pub(crate) fn wanted(&self, serial: Serial) -> Option<Wanted<'_>> {
        let Watch { range, next, prev_kv, .. } = &self.remote.watches.get(&serial)?.watch;
        Some(Wanted { range, from: *next, prev_kv: *prev_kv })
    }

    /// Sends fetched events to the watches of a set, and drops those from it that are not due any
    /// more. It also drops those whose clients have no room, which become due again later. The run
    /// must not begin after the first revision that one of them lacks. `revision` is the store's
    /// newest one.
    pub(crate) fn feed(
        &mut self,
        watches: &mut BTreeSet<Serial>,
        fetched: &Fetched<'_>,
        revision: Revision,
        out: &mut HubOutput,
    ) {
        self.send_fetched(watches, fetched, out);
        self.advance_fed(watches, fetched.end, revision, out);
    }

    /// Sends each of `watches` its events. One whose client has no room is blocked instead, and
    /// leaves the set.
    fn send_fetched(&mut self, watches: &mut BTreeSet<Serial>, fetched: &Fetched<'_>, out: &mut HubOutput) {
        for (serials, matched) in self.remote.index.matches(fetched.events) {
            let mut shared = SharedEvents::new();
            for serial in serials {
                if !watches.contains(&serial) {
                    continue;
                }
                let Some(remote) = self.remote.watches.get_mut(&serial) else { continue };
                let RemoteWatch { key: WatchKey { stream, id }, watch, progress_min, .. } = remote;
                let Some(state) = self.streams.get_mut(stream) else { continue };
                let events = watch.share_of(&matched, &mut shared);
                let Some(event) = events.first() else { continue };
                if !state.untaken.has_room() {
                    watch.next = event.kv.mod_revision;
                    state.blocked.insert(serial);
                    watches.remove(&serial);
                    continue;
                }

                state.untaken.add(&events);
                state.progress_min = state.progress_min.max(fetched.revision);
                *progress_min = fetched.revision.max(*progress_min);
                out.push((*stream, WatchOutput::Events { id: *id, revision: fetched.revision, events }));
            }
        }
    }

    /// Notes that `watches` have all their events before the revision `end`. Those that have passed
    /// their last touch are synced, and leave the set.
    fn advance_fed(
        &mut self,
        watches: &mut BTreeSet<Serial>,
        end: Revision,
        revision: Revision,
        out: &mut HubOutput,
    ) {
        let mut streams: BTreeSet<RequestId> = BTreeSet::new();
        watches.retain(|serial| {
            let Some(remote) = self.remote.watches.get_mut(serial) else { return false };
            streams.insert(remote.key.stream);
            remote.watch.next = remote.watch.next.max(end);
            let last_touch = remote.touched.max(self.remote.all_touched);
            let is_due = remote.watch.next <= last_touch;
            if !is_due {
                self.remote.synced.insert(*serial);
                self.make_local_if_held(*serial, revision);
            }
            is_due
        });
        for stream in streams {
            self.answer_progress(stream, revision, out);
        }
    }

    /// Cancels a watch whose next events are compacted.
    pub(crate) fn cancel_remote(
        &mut self,
        serial: Serial,
        compacted: Revision,
        revision: Revision,
        out: &mut HubOutput,
    ) {
        let Some(RemoteWatch { key, .. }) = self.remove_remote(serial) else { return };
        out.push(key.canceled(revision, WatchEnd::Compacted(compacted)));
        self.answer_progress(key.stream, revision, out);
    }

    /// Adds a watch that lacks the events from its next revision on.
    pub(super) fn add_remote(&mut self, key: WatchKey, watch: Watch, revision: Revision) {
        let remote = &mut self.remote;
        remote.last += 1;
        let serial = remote.last;
        let next = watch.next;
        self.streams.entry(key.stream).or_default().remote.insert(key.id, serial);
        remote.index.insert(&watch.range, serial);
        remote.synced.insert(serial);
        remote.watches.insert(serial, RemoteWatch { key, watch, touched: 0, progress_min: revision });
        // Any earlier revision may have changed its keys, so a watch that begins in the past is
        // due.
        remote.touch(serial, next, revision);
    }

    /// Removes a watch if it is a remote one, and returns whether it was.
    pub(super) fn remove_if_remote(&mut self, key: WatchKey) -> bool {
        let Some(state) = self.streams.get(&key.stream) else { return false };
        let Some(&serial) = state.remote.get(&key.id) else { return false };
        self.remove_remote(serial).is_some()
    }

    fn remove_remote(&mut self, serial: Serial) -> Option<RemoteWatch> {
        let remote = self.remote.watches.remove(&serial)?;
        self.remote.index.remove(&remote.watch.range, serial);
        self.remote.synced.remove(&serial);
        if let Some(state) = self.streams.get_mut(&remote.key.stream) {
            state.remote.remove(&remote.key.id);
            state.blocked.remove(&serial);
        }
        Some(remote)
    }

    /// Lets a synced watch have its events from this member's store again.
    fn make_local_if_held(&mut self, serial: Serial, revision: Revision) {
        if self.wanted(serial).is_some_and(|wanted| self.remote.holds(wanted.range))
            && let Some(RemoteWatch { key, mut watch, .. }) = self.remove_remote(serial)
        {
            watch.next = watch.next.max(revision + 1);
            watch.deferred = None;
            self.add_local(key, watch, revision);
        }
    }
}
