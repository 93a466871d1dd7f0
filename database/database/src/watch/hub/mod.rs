//! All watches of one replica.
//!
//! The replica passes on the controls of clients and the events of each new revision. This file
//! sends these events to the synced local watches. `catch_up.rs` feeds the local watches that are
//! behind, and `remote.rs` has the watches of keys that other members hold. The [parent
//! module](super) defines these terms.
//!
//! A client has one *stream* for its watches, and gets *outputs* on it. The stream *has room* while
//! the outputs that the client has not taken are below their limits. Without room, a synced watch
//! falls behind at its next event. A client may also ask for *progress*: an output that names a
//! revision up to which it has all events, of one watch or of the whole stream.

mod catch_up;
mod remote;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use synod_machine::RequestId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{Event, EventKind, KeyRange, Revision};

use self::remote::Remote;
use super::index::WatchIndex;
use super::{
    History, STREAM_BYTES_MAX, STREAM_OUTPUTS_MAX, WatchControl, WatchCreate, WatchEnd, WatchId, WatchOutput,
    bytes_of,
};

pub(crate) use self::remote::{Fetched, Serial};

/// Outputs with their streams, in order.
pub type HubOutput = Vec<(RequestId, WatchOutput)>;

/// The watches of one replica. It is given the events of each new revision once.
#[derive(Clone, Debug, Default)]
pub struct Hub {
    streams: BTreeMap<RequestId, Stream>,
    /// All local watches, synced or not.
    index: WatchIndex<WatchKey>,
    /// The local watches that have to read history.
    behind: BTreeSet<WatchKey>,
    /// The number of pages of history that have been read for them. It serves as a clock for their
    /// turns.
    pages: u64,
    remote: Remote,
}

/// Names a watch among those of all streams. The watches of one stream are neighbours in its order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    stream: RequestId,
    id: WatchId,
}

impl WatchKey {
    /// The output that tells the client of the watch's end.
    fn canceled(self, revision: Revision, reason: WatchEnd) -> (RequestId, WatchOutput) {
        (self.stream, WatchOutput::Canceled { id: self.id, revision, reason })
    }
}

#[derive(Clone, Debug, Default)]
struct Stream {
    /// The local watches.
    watches: BTreeMap<WatchId, Watch>,
    /// The remote watches, which [`Remote`] keeps.
    remote: BTreeMap<WatchId, Serial>,
    /// The remote watches that have events, and wait until the client has room.
    blocked: BTreeSet<Serial>,
    /// Progress must not be below this revision: the client knows it, or has asked at it.
    progress_min: Revision,
    untaken: Untaken,
    /// Unanswered progress requests, of a watch or, with `None`, of the stream. A repeated request
    /// gets one answer.
    progress_asked: BTreeSet<Option<WatchId>>,
}

impl Stream {
    /// The start revision of the watch `id`, or for `None` the highest one of all watches.
    fn latest_start(&self, id: Option<WatchId>, remote: &Remote) -> Revision {
        let ids = id.map_or(WatchId::MIN..=WatchId::MAX, |id| id..=id);
        let local = self.watches.range(ids.clone()).map(|(_, watch)| watch.start);
        let remote = self.remote.range(ids).filter_map(|(_, serial)| remote.start(*serial));
        local.chain(remote).max().unwrap_or(0)
    }
}

/// The outputs with events that a client has not taken.
#[derive(Clone, Debug, Default)]
struct Untaken {
    /// The bytes of each, the oldest first.
    outputs: VecDeque<usize>,
    /// The sum of `outputs`.
    bytes: usize,
}

impl Untaken {
    fn has_room(&self) -> bool {
        self.outputs.len() < STREAM_OUTPUTS_MAX as usize && self.bytes < STREAM_BYTES_MAX
    }

    fn add(&mut self, events: &[Event]) {
        let bytes = bytes_of(events);
        self.outputs.push_back(bytes);
        self.bytes += bytes;
    }

    fn take(&mut self, outputs: u32) {
        let count = self.outputs.len().min(outputs as usize);
        self.bytes -= self.outputs.drain(..count).sum::<usize>();
    }
}

#[derive(Clone, Debug)]
struct Watch {
    range: KeyRange,
    /// The start revision that the client has asked for.
    start: Revision,
    /// The next revision to send: earlier ones were sent, or are not wanted.
    next: Revision,
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
    /// The revision whose deferred events ([`Hub::publish_later`]) have made it fall behind.
    deferred: Option<Revision>,
    /// [`Hub::pages`] when it last fell behind or was given a page.
    waits_since: u64,
}

/// The revision that an output with events names.
#[derive(Clone, Copy)]
enum Header {
    /// The revision of its last event, even if the store has newer ones.
    LastEvent,
    /// The newest revision, which may be far beyond a page of history.
    Newest,
}

impl Hub {
    /// Handles a control of a stream.
    pub fn control(
        &mut self,
        stream: RequestId,
        control: WatchControl,
        history: &impl History,
        out: &mut HubOutput,
    ) {
        match control {
            WatchControl::Create(create) => self.create(stream, create, history, out),
            WatchControl::Cancel(id) => {
                let key = WatchKey { stream, id };
                if self.remove(key) {
                    let revision = history.revision();
                    out.push(key.canceled(revision, WatchEnd::Asked));
                    // The remaining watches may all be synced.
                    self.answer_progress(stream, revision, out);
                }
            }
            WatchControl::Progress(id) => {
                if let Some(stream) = self.streams.get_mut(&stream) {
                    stream.progress_asked.insert(id);
                    stream.progress_min = history.revision();
                    if let Some(serial) = id.and_then(|id| stream.remote.get(&id)) {
                        self.remote.note_progress_request(*serial, history.revision());
                    }
                }
                self.answer_progress(stream, history.revision(), out);
            }
        }
    }

    /// Records that the client has taken some outputs.
    pub fn taken(&mut self, stream: RequestId, outputs: u32) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.untaken.take(outputs);
            self.remote.unblock(stream);
        }
    }

    /// Removes a stream and its watches.
    pub fn close(&mut self, stream: RequestId) {
        let Some(state) = self.streams.get(&stream) else { return };
        let ids: Vec<WatchId> = state.watches.keys().chain(state.remote.keys()).copied().collect();
        for id in ids {
            self.remove(WatchKey { stream, id });
        }
        self.streams.remove(&stream);
    }

    /// Cancels the watches with keys of a span that has lost its history before `compacted`.
    /// Returns their streams, whose requests for progress may have an answer now.
    pub(crate) fn cancel_within(
        &mut self,
        span: &Span,
        compacted: Revision,
        revision: Revision,
        out: &mut HubOutput,
    ) -> Vec<RequestId> {
        let needs_lost = |range: &KeyRange, next: Revision| next < compacted && range.span().overlaps(span);
        let mut lost = Vec::new();
        for (&stream, state) in &self.streams {
            for (&id, watch) in &state.watches {
                if needs_lost(&watch.range, watch.next) {
                    lost.push(WatchKey { stream, id });
                }
            }
            for (&id, &serial) in &state.remote {
                if self.wanted(serial).is_some_and(|wanted| needs_lost(wanted.range, wanted.from)) {
                    lost.push(WatchKey { stream, id });
                }
            }
        }

        for &key in &lost {
            self.remove(key);
            out.push(key.canceled(revision, WatchEnd::Compacted(compacted)));
        }
        lost.into_iter().map(|key| key.stream).collect()
    }

    /// Sends the events of the new revisions up to `revision` to their watches. The events are in
    /// the order of their changes, and a watch gets all of its own as one output.
    pub fn publish(&mut self, revision: Revision, events: &[Event], out: &mut HubOutput) {
        // The set is taken out meanwhile, because `deliver` borrows the whole hub.
        let behind = std::mem::take(&mut self.behind);
        let slow = self.deliver(events, |key| !behind.contains(key), revision, Header::LastEvent, out);
        self.behind = behind;
        self.behind.extend(slow);
    }

    /// Sends the events of a run of whole revisions to the watches that are `chosen`. Returns those
    /// whose clients have no room for them. A stream that gets events reports no progress below
    /// the `newest` revision afterwards.
    fn deliver(
        &mut self,
        events: &[Event],
        chosen: impl Fn(&WatchKey) -> bool,
        newest: Revision,
        header: Header,
        out: &mut HubOutput,
    ) -> BTreeSet<WatchKey> {
        let mut slow = BTreeSet::new();
        // Each turn is for one watched key or range, with its watches and its events.
        for (watchers, matched) in self.index.matches(events) {
            let mut shared = SharedEvents::new();
            for key in watchers.into_iter().filter(&chosen) {
                let WatchKey { stream, id } = key;
                let Some(state) = self.streams.get_mut(&stream) else { continue };
                let Some(watch) = state.watches.get_mut(&id) else { continue };
                let Some(first) = watch.lacked(&matched).iter().find(|event| watch.wants(event)) else {
                    continue;
                };
                if !state.untaken.has_room() {
                    watch.next = first.kv.mod_revision;
                    watch.waits_since = self.pages;
                    slow.insert(key);
                    continue;
                }

                let events = watch.share_of(&matched, &mut shared);
                let last = events.last().unwrap_or(first).kv.mod_revision;
                state.untaken.add(&events);
                watch.next = last + 1;
                state.progress_min = newest;
                let revision = match header {
                    Header::LastEvent => last,
                    Header::Newest => newest,
                };
                out.push((stream, WatchOutput::Events { id, revision, events }));
            }
        }
        slow
    }

    /// Defers the events of a new revision that deleted the keys of a range: they will be in the
    /// history later, and watches that want them wait for it.
    pub fn publish_later(&mut self, revision: Revision, deleted: &KeyRange) {
        for key in self.index.meeting(deleted) {
            let wants_them = self.watch(key).is_some_and(|watch| revision >= watch.next && !watch.no_delete);
            if !wants_them {
                continue;
            }
            if let Some(watch) = self.fall_behind(key, revision) {
                watch.deferred = Some(revision);
            }
        }
    }

    /// Whether some watch waits for deferred events, and its client has room.
    pub fn has_deferred(&self) -> bool {
        let is_deferred = |key| self.watch(key).is_some_and(|watch| watch.deferred.is_some());
        self.behind.iter().any(|key| is_deferred(*key) && self.has_room(key.stream))
    }

    /// Continues after the store was replaced by a snapshot. The watches have the events up to
    /// revision `seen`, and read those that follow from the new store's history.
    pub fn replaced(&mut self, seen: Revision) {
        for key in self.index.all() {
            self.fall_behind(key, seen + 1);
        }
    }

    /// Lets a watch read history from a revision on. Returns the watch, unless it was behind
    /// already.
    fn fall_behind(&mut self, key: WatchKey, from: Revision) -> Option<&mut Watch> {
        let was_synced = self.behind.insert(key);
        if !was_synced {
            return None;
        }
        let pages = self.pages;
        let watch = self.watch_mut(key)?;
        watch.next = watch.next.max(from);
        watch.waits_since = pages;
        Some(watch)
    }

    pub(crate) fn has_watches(&self) -> bool {
        !self.index.is_empty() || self.has_remote()
    }

    /// The number of watches, local and remote.
    pub fn watches(&self) -> usize {
        self.streams.values().map(|stream| stream.watches.len()).sum::<usize>() + self.remote.len()
    }

    /// The number of watches that are behind.
    pub fn behind(&self) -> usize {
        self.behind.len() + self.remote.behind()
    }

    /// Whether some watch is behind and its client has room.
    pub fn wants_history(&self) -> bool {
        self.behind.iter().any(|key| self.has_room(key.stream))
    }

    fn create(
        &mut self,
        stream: RequestId,
        create: WatchCreate,
        history: &impl History,
        out: &mut HubOutput,
    ) {
        let revision = history.revision();
        let WatchCreate { id, range, start_revision, no_put, no_delete, prev_kv } = create;
        let key = WatchKey { stream, id };
        self.remove(key);
        out.push((stream, WatchOutput::Created { id, revision }));

        // As in etcd, the compacted revision is -1 until the first compaction.
        let compacted = if history.compacted() == 0 { -1 } else { history.compacted() };
        // A negative start counts as compacted, except for -1 before the first compaction. A
        // positive start that is compacted passes this check: a local watch is canceled when it
        // tries to catch up, and a remote one below.
        if start_revision < 0 && start_revision < compacted {
            out.push(key.canceled(revision, WatchEnd::Compacted(compacted)));
            return;
        }

        // Without a positive start, the watch gets only new events.
        let next = if start_revision <= 0 { revision + 1 } else { start_revision };
        let watch = Watch {
            range,
            start: start_revision,
            next,
            no_put,
            no_delete,
            prev_kv,
            deferred: None,
            waits_since: self.pages,
        };
        self.streams.entry(stream).or_default().progress_min = revision;
        let is_local = self.remote.holds(&watch.range);
        if is_local {
            self.add_local(key, watch, revision);
        } else if next < compacted {
            // Replicas keep compacted history for a moment, but only for the existing watches.
            out.push(key.canceled(revision, WatchEnd::Compacted(compacted)));
        } else {
            self.add_remote(key, watch, revision);
        }
    }

    fn add_local(&mut self, key: WatchKey, watch: Watch, revision: Revision) {
        if watch.next <= revision {
            self.behind.insert(key);
        }
        self.index.insert(&watch.range, key);
        self.streams.entry(key.stream).or_default().watches.insert(key.id, watch);
    }

    /// Answers a stream's requests for progress, unless one of its local watches is behind.
    pub(crate) fn answer_progress(&mut self, stream: RequestId, revision: Revision, out: &mut HubOutput) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        let own_keys = WatchKey { stream, id: WatchId::MIN }..=WatchKey { stream, id: WatchId::MAX };
        if state.progress_asked.is_empty() || self.behind.range(own_keys).next().is_some() {
            return;
        }

        for id in std::mem::take(&mut state.progress_asked) {
            // A client resumes after the last progress, so one below a watch's start would bring
            // it older events. As in etcd, the request is dropped: that start may be far away.
            let start = state.latest_start(id, &self.remote);
            if revision < start {
                continue;
            }
            match self.remote.progress(state, id, revision).filter(|reached| *reached >= start) {
                Some(revision) => out.push((stream, WatchOutput::Progress { id, revision })),
                // Some remote watch is too far behind, so the request stays open.
                None => {
                    state.progress_asked.insert(id);
                }
            }
        }
    }

    fn has_room(&self, stream: RequestId) -> bool {
        self.streams.get(&stream).is_some_and(|state| state.untaken.has_room())
    }

    fn watch(&self, key: WatchKey) -> Option<&Watch> {
        self.streams.get(&key.stream)?.watches.get(&key.id)
    }

    fn watch_mut(&mut self, key: WatchKey) -> Option<&mut Watch> {
        self.streams.get_mut(&key.stream)?.watches.get_mut(&key.id)
    }

    /// Removes a local or a remote watch, and returns whether there was one.
    fn remove(&mut self, key: WatchKey) -> bool {
        let local = self.streams.get_mut(&key.stream).and_then(|state| state.watches.remove(&key.id));
        let Some(watch) = local else { return self.remove_if_remote(key) };
        self.index.remove(&watch.range, key);
        self.behind.remove(&key);
        true
    }
}

/// The lists of events that have been made for the watches of one range. Watches that want the same
/// events share one list.
type SharedEvents = BTreeMap<Selection, Arc<[Event]>>;

/// What decides which events of its range a watch gets.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Selection {
    /// The number of events that it lacks, counted from the newest.
    lacked: usize,
    no_put: bool,
    no_delete: bool,
}

impl Watch {
    /// The events among `matched` that this watch wants and lacks. The list is taken from `shared`,
    /// or added to it.
    fn share_of(&self, matched: &[&Event], shared: &mut SharedEvents) -> Arc<[Event]> {
        let lacked = self.lacked(matched);
        let wanted = || lacked.iter().copied().filter(|event| self.wants(event)).cloned().collect();
        let selection = Selection { lacked: lacked.len(), no_put: self.no_put, no_delete: self.no_delete };
        Arc::clone(shared.entry(selection).or_insert_with(wanted))
    }

    /// The events among `matched` from this watch's next revision on.
    fn lacked<'m, 'e>(&self, matched: &'m [&'e Event]) -> &'m [&'e Event] {
        &matched[matched.partition_point(|event| event.kv.mod_revision < self.next)..]
    }

    fn wants(&self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}
