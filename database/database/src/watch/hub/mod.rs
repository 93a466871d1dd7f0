//! All watches of one replica.

mod remote;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use synod_machine::RequestId;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Event, EventKind, HistoryLimits, KeyRange, Revision, StoreError, View};

use self::remote::Remote;
use super::index::WatchIndex;
use super::{
    STREAM_BYTES_MAX, STREAM_OUTPUTS_MAX, WatchControl, WatchCreate, WatchEnd, WatchId, WatchOutput, bytes_of,
};

pub(crate) use self::remote::{Fetched, Serial};

/// The history from which watches that are behind are fed.
pub trait History {
    /// The store's newest revision.
    fn revision(&self) -> Revision;
    /// The oldest revision that can be read.
    fn compacted(&self) -> Revision;
    /// A page of the events in `range` since revision `from`, and the revision where the next page
    /// begins. If that is `from`, the events there are not in the history yet.
    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError>;
}

impl<S: Reader> History for View<S> {
    fn revision(&self) -> Revision {
        View::revision(self)
    }

    fn compacted(&self) -> Revision {
        View::compacted(self)
    }

    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        let page = self.history(range, from, prev_kv, HistoryLimits::default())?;
        Ok((page.events, page.next_revision))
    }
}

/// Outputs with their streams, in order.
pub type HubOutput = Vec<(RequestId, WatchOutput)>;

/// The watches of one replica. It is given the events of each new revision once.
#[derive(Clone, Debug, Default)]
pub struct Hub {
    streams: BTreeMap<RequestId, Stream>,
    /// The synced local watches.
    synced: WatchIndex<WatchKey>,
    /// The local watches that have to read history.
    behind: BTreeSet<WatchKey>,
    remote: Remote,
}

type WatchKey = (RequestId, WatchId);

#[derive(Clone, Debug, Default)]
struct Stream {
    /// The local watches.
    watches: BTreeMap<WatchId, Watch>,
    remote: BTreeMap<WatchId, Serial>,
    /// The remote watches that have events, and wait until the client has room.
    blocked: BTreeSet<Serial>,
    /// Progress must not be below this revision: the client knows it, or has asked at it.
    progress_min: Revision,
    untaken: Untaken,
    /// Unanswered progress requests, of a watch or of the stream: a repeated request gets one
    /// answer.
    progress_asked: BTreeSet<Option<WatchId>>,
}

impl Stream {
    /// The start revision of a watch, or the highest one of all watches.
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
    /// The size of each, the oldest first.
    outputs: VecDeque<usize>,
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
        self.bytes -= self.outputs.drain(..self.outputs.len().min(outputs as usize)).sum::<usize>();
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
    /// It is behind because its next events are deferred ([`Hub::publish_later`]), not because of
    /// its client.
    is_deferred: bool,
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
                if self.remove((stream, id)) {
                    let revision = history.revision();
                    out.push((stream, WatchOutput::Canceled { id, revision, reason: WatchEnd::Asked }));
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
        let watches = self
            .streams
            .get(&stream)
            .into_iter()
            .flat_map(|stream| stream.watches.keys().chain(stream.remote.keys()));
        let ids: Vec<WatchId> = watches.copied().collect();
        for id in ids {
            self.remove((stream, id));
        }
        self.streams.remove(&stream);
    }

    /// Cancels the watches with keys of a span that has lost its history before the newest `revision`.
    /// Returns their streams, whose requests for progress may have an answer now.
    pub(crate) fn cancel_within(
        &mut self,
        span: &Span,
        revision: Revision,
        out: &mut HubOutput,
    ) -> Vec<RequestId> {
        let mut lost = Vec::new();
        for (stream, state) in &self.streams {
            let local = state.watches.iter().map(|(id, watch)| (id, &watch.range, watch.next));
            let remote = state
                .remote
                .iter()
                .filter_map(|(id, serial)| self.wanted(*serial).map(|it| (id, it.range, it.from)));
            let concerned = local
                .chain(remote)
                .filter(|(_, range, next)| *next < revision && range.span().overlaps(span));
            lost.extend(concerned.map(|(id, ..)| (*stream, *id)));
        }
        for (stream, id) in lost.iter().copied() {
            self.remove((stream, id));
            out.push((stream, WatchOutput::Canceled { id, revision, reason: WatchEnd::Compacted(revision) }));
        }
        lost.into_iter().map(|(stream, _)| stream).collect()
    }

    /// Sends the events of a new revision to its watches, in the order of their changes.
    pub fn publish(&mut self, revision: Revision, events: &[Event], out: &mut HubOutput) {
        if self.synced.is_empty() {
            return;
        }
        let mut slow = Vec::new();
        for (members, matched) in self.synced.matches(events) {
            // Watches with the same filters share one copy of the events: 100 watches cost 100
            // references.
            let mut shared: [Option<Arc<[Event]>>; 4] = [const { None }; 4];
            for key in members {
                let (stream, id) = key;
                let Some(state) = self.streams.get_mut(&stream) else { continue };
                let Some(watch) = state.watches.get_mut(&id) else { continue };
                if revision < watch.next {
                    continue;
                }
                let filter = usize::from(watch.no_put) | usize::from(watch.no_delete) << 1;
                let events = shared[filter].get_or_insert_with(|| {
                    matched.iter().filter(|event| watch.wants(event)).map(|event| (*event).clone()).collect()
                });
                if events.is_empty() {
                    continue;
                }
                if !state.untaken.has_room() {
                    watch.next = revision;
                    slow.push(key);
                    continue;
                }
                state.untaken.add(events);
                (watch.next, state.progress_min) = (revision + 1, revision);
                out.push((stream, WatchOutput::Events { id, revision, events: Arc::clone(events) }));
            }
        }
        for key in slow {
            self.unindex(key);
            self.behind.insert(key);
        }
    }

    /// Defers the events of a new revision that deleted the keys of a range: they will be in the
    /// history later, and watches that want them wait for it.
    pub fn publish_later(&mut self, revision: Revision, deleted: &KeyRange) {
        for key in self.synced.meeting(deleted) {
            let Some(watch) = self.watch_mut(key) else { continue };
            if revision >= watch.next && !watch.no_delete {
                (watch.next, watch.is_deferred) = (revision, true);
                self.unindex(key);
                self.behind.insert(key);
            }
        }
    }

    /// Whether some watch waits for deferred events, and its client has room.
    pub fn has_deferred(&self) -> bool {
        let is_deferred = |key| self.watch(key).is_some_and(|watch| watch.is_deferred);
        self.behind.iter().any(|key| is_deferred(*key) && self.has_room(key.0))
    }

    /// Feeds watches that are behind, and whose clients have room, from history. Returns whether
    /// there is more to do now.
    pub fn catch_up(&mut self, history: &impl History, outputs_max: usize, out: &mut HubOutput) -> bool {
        let mut outputs = 0;
        let behind: Vec<WatchKey> = self.behind.iter().copied().collect();
        for key in behind {
            let mut advances = true;
            while advances && self.behind.contains(&key) && self.has_room(key.0) {
                if outputs >= outputs_max {
                    return true;
                }
                outputs += 1;
                advances = self.catch_up_one(key, history, out);
            }
            self.answer_progress(key.0, history.revision(), out);
        }
        false
    }

    /// Continues after the store was replaced by a snapshot. The watches have the events up to
    /// revision `seen`, and read those that follow from the new store's history.
    pub fn replaced(&mut self, seen: Revision) {
        for key in self.synced.all() {
            self.unindex(key);
            self.behind.insert(key);
            if let Some(watch) = self.watch_mut(key) {
                watch.next = watch.next.max(seen + 1);
            }
        }
    }

    /// Number of watches.
    pub fn watches(&self) -> usize {
        self.streams.values().map(|stream| stream.watches.len()).sum::<usize>() + self.remote.len()
    }

    /// The number of watches that are behind.
    pub fn behind(&self) -> usize {
        self.behind.len() + self.remote.behind()
    }

    /// Whether some watch is behind and its client has room.
    pub fn wants_history(&self) -> bool {
        self.behind.iter().any(|(stream, _)| self.has_room(*stream))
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
        self.remove((stream, id));
        out.push((stream, WatchOutput::Created { id, revision }));
        // As in etcd, where -1 is the compacted revision until the first compaction.
        let compacted = if history.compacted() == 0 { -1 } else { history.compacted() };
        if start_revision < compacted.min(0) {
            let reason = WatchEnd::Compacted(compacted);
            out.push((stream, WatchOutput::Canceled { id, revision, reason }));
            return;
        }
        let next = if start_revision <= 0 { revision + 1 } else { start_revision };
        let watch =
            Watch { range, start: start_revision, next, no_put, no_delete, prev_kv, is_deferred: false };
        self.streams.entry(stream).or_default().progress_min = revision;
        if self.remote.holds(&watch.range) {
            self.add_local((stream, id), watch, revision);
        } else if next < compacted {
            // Replicas keep compacted history for a moment, but only for the existing watches.
            out.push((
                stream,
                WatchOutput::Canceled { id, revision, reason: WatchEnd::Compacted(compacted) },
            ));
        } else {
            self.add_remote((stream, id), watch, revision);
        }
    }

    fn add_local(&mut self, key: WatchKey, watch: Watch, revision: Revision) {
        let is_synced = watch.next > revision;
        self.streams.entry(key.0).or_default().watches.insert(key.1, watch);
        if is_synced {
            self.index(key);
        } else {
            self.behind.insert(key);
        }
    }

    /// Feeds one watch a page of history. Returns whether it has advanced.
    fn catch_up_one(&mut self, key: WatchKey, history: &impl History, out: &mut HubOutput) -> bool {
        let (stream, id) = key;
        let revision = history.revision();
        let Some(watch) = self.watch_mut(key) else {
            self.behind.remove(&key);
            return true;
        };
        if watch.next > revision {
            watch.is_deferred = false;
            self.behind.remove(&key);
            self.index(key);
            return true;
        }
        let read = if watch.next < history.compacted() {
            Err(StoreError::Compacted { requested: watch.next, compacted: history.compacted() })
        } else {
            history.events(&watch.range, watch.next, watch.prev_kv)
        };
        let (mut events, next) = match read {
            Ok(read) => read,
            Err(error) => {
                let reason = match error {
                    StoreError::Compacted { compacted, .. } => WatchEnd::Compacted(compacted),
                    other => WatchEnd::Refused(other.to_string()),
                };
                self.remove(key);
                out.push((stream, WatchOutput::Canceled { id, revision, reason }));
                return true;
            }
        };
        events.retain(|event| watch.wants(event));
        let Some(state) = self.streams.get_mut(&stream) else { return false };
        let Some(watch) = state.watches.get_mut(&id) else { return false };
        assert!(next >= watch.next, "history must not go back: from {} to {next}", watch.next);
        let advances = next > watch.next;
        watch.next = next;
        if !events.is_empty() {
            state.untaken.add(&events);
            state.progress_min = revision;
            out.push((stream, WatchOutput::Events { id, revision, events: events.into() }));
        }
        advances
    }

    pub(crate) fn answer_progress(&mut self, stream: RequestId, revision: Revision, out: &mut HubOutput) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        if state.progress_asked.is_empty()
            || self.behind.range((stream, WatchId::MIN)..=(stream, WatchId::MAX)).next().is_some()
        {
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
                None => drop(state.progress_asked.insert(id)),
            }
        }
    }

    fn has_room(&self, stream: RequestId) -> bool {
        self.streams.get(&stream).is_some_and(|state| state.untaken.has_room())
    }

    fn watch(&self, (stream, id): WatchKey) -> Option<&Watch> {
        self.streams.get(&stream)?.watches.get(&id)
    }

    fn watch_mut(&mut self, (stream, id): WatchKey) -> Option<&mut Watch> {
        self.streams.get_mut(&stream)?.watches.get_mut(&id)
    }

    fn index(&mut self, key: WatchKey) {
        if let Some(watch) = self.streams.get(&key.0).and_then(|state| state.watches.get(&key.1)) {
            self.synced.insert(&watch.range, key);
        }
    }

    fn unindex(&mut self, key: WatchKey) {
        if let Some(watch) = self.streams.get(&key.0).and_then(|state| state.watches.get(&key.1)) {
            self.synced.remove(&watch.range, key);
        }
    }

    fn remove(&mut self, key: WatchKey) -> bool {
        self.unindex(key);
        self.behind.remove(&key);
        self.streams.get_mut(&key.0).is_some_and(|state| state.watches.remove(&key.1).is_some())
            || self.remove_if_remote(key)
    }
}

impl Watch {
    fn wants(&self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}
