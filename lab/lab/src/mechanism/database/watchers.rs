//! [`Watchers`]: clients with watches, which fall behind, lose their node and continue at another
//! one.
//!
//! Each watch knows its next event from the oracle, so a missing, repeated, early or wrong event is
//! found as soon as it arrives. If the node of a stream crashes, the stream is opened again at some
//! node. As in etcd's Go client, each watch continues after the last event or progress that it
//! received, even if that takes it back. So the guarantee is checked as an application sees it:
//! across crashes and installed snapshots, not only within a connection.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::specification::key_value::Span;
use synod_database::node::{Command, Node};
use synod_database::watch::{WatchControl, WatchCreate, WatchEnd, WatchId, WatchOutput};
use synod_machine::{NodeId, RequestId};
use synod_sim::{Clients, Stream, Violation};
use synod_storage::kv;
use synod_storage::mvcc::{Event, EventKind, KeyRange, KeyValue, Revision};

use super::model;
use super::oracle::Oracle;
use super::properties::WATCHES;
use super::run_config::Load;
use super::workload::{Keys, LANE};

/// How long a stream waits for the creation of a watch before it tries another node.
const CREATION_PATIENCE: Duration = Duration::from_secs(3);

/// How far ahead of the newest revision a watch may start. Most of these watches lose a connection
/// before their first event.
const AHEAD_REVISIONS_MAX: u64 = 200;

/// The first id of a stream, far above those of requests. Streams use the same client connection.
const STREAM_ID_FIRST: u64 = 1 << 62;

/// All streams of a run.
pub struct Watchers {
    streams: Vec<Connection>,
    by_id: BTreeMap<RequestId, usize>,
    next_id: u64,
    keys: Keys,
    /// The number of outputs received.
    pub outputs: u64,
    /// The number of watches that ended because of a compaction.
    pub compacted: u64,
    /// The number of streams that were opened again.
    pub reopened: u64,
    /// The number of events that the oracle had already forgotten.
    pub unjudged: u64,
    pub unreadable: Unreadable,
}

/// The values that may have been unreadable at all members at once. A change of such a value has an
/// event without it.
#[derive(Default)]
pub struct Unreadable(Vec<UnreadableKeys>);

struct UnreadableKeys {
    span: kv::Span,
    /// Values that were written later are readable.
    through: Revision,
}

impl Unreadable {
    /// Notes that the values of these keys may be unreadable at the present `revision`.
    pub fn note(&mut self, span: kv::Span, revision: Revision) {
        self.0.retain(|keys| keys.span != span);
        self.0.push(UnreadableKeys { span, through: revision });
    }

    fn contains(&self, value: &KeyValue) -> bool {
        self.0.iter().any(|keys| keys.span.contains(&value.key) && value.mod_revision <= keys.through)
    }
}

/// One client's connection.
struct Connection {
    id: RequestId,
    node: NodeId,
    watches: BTreeMap<WatchId, Watch>,
    opened: Duration,
    /// Its node has crashed or does not answer.
    broken: bool,
    /// Whether the client still reads its outputs.
    is_read: bool,
    untaken: u32,
    /// The time between two reads of its outputs.
    pace: Duration,
}

struct Watch {
    range: KeyRange,
    span: Span,
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
    /// The start revision. For watches from the current revision on, it is known after their
    /// creation.
    start: Option<Revision>,
    /// All relevant events before this position in the oracle's events were received.
    position: usize,
    /// The next event has at least this revision.
    next: Revision,
    /// The revision that the client asks for on its next connection. It trusts the node for that.
    resume: Revision,
    created: bool,
}

impl Watchers {
    /// The streams of a run's workload. Each opens at its first timer.
    pub fn new(load: &Load, draw: &mut Stream) -> Self {
        let keys = Keys { count: load.keys };
        let streams = (0..load.streams).map(|_| draw_stream(load, keys, draw)).collect();
        Watchers {
            streams,
            by_id: BTreeMap::new(),
            next_id: STREAM_ID_FIRST,
            keys,
            unreadable: Unreadable::default(),
            outputs: 0,
            compacted: 0,
            reopened: 0,
            unjudged: 0,
        }
    }

    /// Replaces all streams: the revisions that they wait for mean nothing in a new cluster.
    pub fn begin_epoch(&mut self, load: &Load, draw: &mut Stream) {
        self.by_id.clear();
        self.streams.fill_with(|| draw_stream(load, self.keys, draw));
    }

    /// The number of streams.
    pub fn len(&self) -> usize {
        self.streams.len()
    }

    /// A node's process has ended, and with it the connections to it.
    pub fn node_gone(&mut self, node: NodeId) {
        self.streams.iter_mut().filter(|stream| stream.node == node).for_each(|stream| stream.broken = true);
    }

    /// The client stops reading a stream after an error, and opens it again later.
    pub fn give_up(&mut self, id: RequestId) {
        if let Some(index) = self.by_id.get(&id) {
            (self.streams[*index].broken, self.streams[*index].is_read) = (true, false);
        }
    }

    /// Handles a stream's timer: reads outputs, or opens the stream again. Returns the time until
    /// its next timer.
    pub fn tick(
        &mut self,
        index: usize,
        oracle: &Oracle,
        targets: &[NodeId],
        clients: &mut Clients<Node>,
    ) -> Duration {
        let now = clients.now().since_start();
        let stream = &mut self.streams[index];
        let silent =
            stream.watches.values().any(|watch| !watch.created) && now > stream.opened + CREATION_PATIENCE;
        let wanders = !stream.broken && clients.draw.below(400) == 0;
        if stream.broken || silent || wanders || !targets.contains(&stream.node) {
            self.open(index, oracle, targets, clients);
            return self.streams[index].pace;
        }
        let outputs = std::mem::take(&mut stream.untaken);
        if outputs > 0 {
            clients.send(LANE, stream.node, Command::WatchTaken { stream: stream.id, outputs });
        }
        match clients.draw.below(60) {
            0 => send(stream, WatchControl::Progress(None), clients),
            1 => self.replace_one(index, oracle, clients),
            // As the server does for idle watches that want notifications.
            2 => {
                stream.watches.keys().for_each(|id| send(stream, WatchControl::Progress(Some(*id)), clients))
            }
            _ => {}
        }
        self.streams[index].pace
    }

    /// Checks that every watch was created and has received all events up to `revision`.
    pub fn caught_up(&mut self, oracle: &Oracle, revision: Revision) -> Result<(), String> {
        for stream in &mut self.streams {
            for (id, watch) in &mut stream.watches {
                if !watch.created {
                    return Err(format!("watch {id} at {} has not begun", stream.node));
                }
                if let Some(event) = watch.due(oracle).filter(|event| event.kv.mod_revision <= revision) {
                    return Err(format!("watch {id} at {} waits for {}", stream.node, model::change(event)));
                }
            }
        }
        Ok(())
    }

    /// Checks an output. Its stream may be closed already.
    pub fn output(
        &mut self,
        from: NodeId,
        id: RequestId,
        output: &WatchOutput,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        let Some(index) = self.by_id.get(&id).copied().filter(|index| self.streams[*index].is_read) else {
            return Ok(());
        };
        self.outputs += 1;
        let stream = &mut self.streams[index];
        let found = match output {
            WatchOutput::Created { id, revision } => stream.created(*id, *revision, oracle),
            WatchOutput::Events { id, events, .. } => {
                stream.untaken += 1;
                let old = events.iter().filter(|event| event.kv.mod_revision <= oracle.horizon().revision);
                self.unjudged += old.count() as u64;
                stream.events(*id, events, oracle, &self.unreadable)
            }
            WatchOutput::Canceled { id, reason, .. } => {
                self.compacted += u64::from(matches!(reason, WatchEnd::Compacted(_)));
                stream.canceled(*id, reason, oracle)
            }
            WatchOutput::Progress { id, revision } => stream.progress(*id, *revision, oracle),
        };
        found.map_err(|sentence| Violation::new(WATCHES, [from], format!("a watch at {from}: {sentence}")))
    }

    fn open(&mut self, index: usize, oracle: &Oracle, targets: &[NodeId], clients: &mut Clients<Node>) {
        let id = RequestId(self.next_id);
        self.next_id += synod_sim::CONNECTIONS_MAX;
        let stream = &mut self.streams[index];
        if self.by_id.remove(&stream.id).is_some() {
            self.reopened += 1;
            let closed = stream.id;
            clients.send(LANE, stream.node, Command::WatchClosed { stream: closed });
        }
        (stream.id, stream.node) = (id, *clients.draw.pick(targets));
        (stream.opened, stream.broken, stream.untaken) = (clients.now().since_start(), false, 0);
        stream.is_read = true;
        self.by_id.insert(id, index);
        let ids: Vec<WatchId> = stream.watches.keys().copied().collect();
        for watch in ids {
            self.streams[index].begin(watch, oracle, clients);
        }
    }

    /// Replaces a watch by a new one.
    fn replace_one(&mut self, index: usize, oracle: &Oracle, clients: &mut Clients<Node>) {
        let keys = self.keys;
        let stream = &mut self.streams[index];
        let ids: Vec<WatchId> = stream.watches.keys().copied().collect();
        let id = *clients.draw.pick(&ids);
        stream.watches.remove(&id);
        send(stream, WatchControl::Cancel(id), clients);
        let fresh = ids.last().map_or(0, |last| last + 1);
        stream.watches.insert(fresh, draw_watch(keys, &mut clients.draw));
        stream.opened = clients.now().since_start();
        stream.begin(fresh, oracle, clients);
    }
}

impl Connection {
    /// Creates a watch, from where it resumes or from a drawn revision.
    fn begin(&mut self, id: WatchId, oracle: &Oracle, clients: &mut Clients<Node>) {
        let Some(watch) = self.watches.get_mut(&id) else { return };
        watch.created = false;
        if watch.start.is_none() && clients.draw.below(2) == 0 {
            // A revision that has just been read elsewhere is ahead of a node that lags.
            let newest = oracle.revision() as u64;
            let (least, most) = *clients.draw.pick(&[
                (1, newest + 1),
                (1, newest + 1),
                (newest, newest + 1),
                (newest + 1, newest + AHEAD_REVISIONS_MAX),
            ]);
            watch.start_at(clients.draw.between(least.max(1), most) as Revision, oracle);
        }
        let start_revision = if watch.start.is_some() { watch.resume } else { 0 };
        let create = WatchCreate {
            id,
            range: watch.range.clone(),
            start_revision,
            no_put: watch.no_put,
            no_delete: watch.no_delete,
            prev_kv: watch.prev_kv,
        };
        send(self, WatchControl::Create(create), clients);
    }

    fn created(&mut self, id: WatchId, revision: Revision, oracle: &Oracle) -> Result<(), String> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        watch.created = true;
        if revision > oracle.revision() {
            return Err(format!("it began at revision {revision}, and only {} exist", oracle.revision()));
        }
        if watch.start.is_none() {
            watch.start_at(revision + 1, oracle);
        }
        Ok(())
    }

    fn events(
        &mut self,
        id: WatchId,
        events: &[Event],
        oracle: &Oracle,
        unreadable: &Unreadable,
    ) -> Result<(), String> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        if !watch.created {
            return Err(format!("watch {id} received events before its creation was confirmed"));
        }
        for event in events {
            watch.event(id, event, oracle, unreadable)?;
        }
        let last = watch.next;
        match watch.due(oracle) {
            Some(due) if due.kv.mod_revision == last => Err(format!(
                "watch {id} on {} received a part of revision {last}, without {}",
                watch.span,
                model::change(due)
            )),
            _ => {
                (watch.next, watch.resume) = (last + 1, last + 1);
                Ok(())
            }
        }
    }

    fn canceled(&mut self, id: WatchId, reason: &WatchEnd, oracle: &Oracle) -> Result<(), String> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        let WatchEnd::Compacted(compacted) = reason else {
            return Err(format!("watch {id} was canceled without a request: {reason:?}"));
        };
        if *compacted > oracle.compacted() || watch.next >= *compacted {
            return Err(format!(
                "watch {id} on {} was canceled because the history before {compacted} is compacted; it needed revision {}, and {} is compacted",
                watch.span,
                watch.next,
                oracle.compacted()
            ));
        }
        // Next time, the client starts at the compacted revision.
        watch.start_at(*compacted, oracle);
        watch.created = false;
        self.broken = true;
        Ok(())
    }

    fn progress(&mut self, id: Option<WatchId>, revision: Revision, oracle: &Oracle) -> Result<(), String> {
        for (watch_id, watch) in &mut self.watches {
            if id.is_some_and(|id| id != *watch_id) || !watch.created {
                continue;
            }
            if let Some(due) = watch.due(oracle).filter(|due| due.kv.mod_revision <= revision) {
                return Err(format!(
                    "watch {watch_id} on {} received a notice of progress to revision {revision}, but not {}",
                    watch.span,
                    model::change(due)
                ));
            }
            watch.resume = revision + 1;
        }
        Ok(())
    }
}

impl Watch {
    fn start_at(&mut self, revision: Revision, oracle: &Oracle) {
        self.start = Some(revision);
        (self.next, self.resume) = (revision, revision);
        self.position = oracle.position(revision);
    }

    fn matches_filter(&self, event: &Event) -> bool {
        let kind = match event.kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        };
        // The position of a watch from a future revision is before that revision.
        kind && event.kv.mod_revision >= self.next && self.span.contains(&event.kv.key)
    }

    /// The next event that it must receive, if the oracle still has it.
    fn due<'o>(&mut self, oracle: &'o Oracle) -> Option<&'o Event> {
        self.start?;
        self.position = self.position.max(oracle.events_begin());
        let events = oracle.events(self.position);
        let found = events.iter().position(|event| self.matches_filter(event));
        // Events that do not match now never will.
        self.position += found.unwrap_or(events.len());
        found.map(|offset| &events[offset])
    }

    /// Checks that a received event is the next one.
    fn event(
        &mut self,
        id: WatchId,
        event: &Event,
        oracle: &Oracle,
        unreadable: &Unreadable,
    ) -> Result<(), String> {
        if let Some(start) = self.start.filter(|start| event.kv.mod_revision < *start) {
            return Err(format!("watch {id} from revision {start} received {}", model::change(event)));
        }
        if event.kv.mod_revision <= oracle.horizon().revision {
            // A member that lags behind can send events that the oracle has forgotten.
            self.next = event.kv.mod_revision;
            return Ok(());
        }
        let due = self.due(oracle);
        let title = format!("watch {id} on {}", self.span);
        let shown = model::change(event);
        let Some(due) = due else {
            return Err(format!("{title} received {shown}, and nothing is due"));
        };
        if (event.kind, &event.kv) != (due.kind, &due.kv) {
            let how = if event.kv.mod_revision >= self.next { "" } else { " again, or out of order" };
            return Err(format!("{title} received {shown}{how}; {} was due", model::change(due)));
        }
        let was_unreadable = due.prev_kv.as_ref().is_some_and(|value| unreadable.contains(value));
        let may_be_gone = was_unreadable || oracle.compacted() >= event.kv.mod_revision;
        if self.prev_kv && event.prev_kv != due.prev_kv && !(event.prev_kv.is_none() && may_be_gone) {
            return Err(format!(
                "{title} received {shown} with {:?} before it, and not {:?}",
                event.prev_kv, due.prev_kv
            ));
        }
        self.position += 1;
        self.next = event.kv.mod_revision;
        Ok(())
    }
}

fn send(stream: &Connection, control: WatchControl, clients: &mut Clients<Node>) {
    clients.send(LANE, stream.node, Command::Watch { stream: stream.id, control });
}

fn draw_stream(load: &Load, keys: Keys, draw: &mut Stream) -> Connection {
    let count = draw.between(1, load.watches_max);
    Connection {
        id: RequestId::default(),
        node: NodeId::default(),
        watches: (0..count as WatchId).map(|id| (id, draw_watch(keys, draw))).collect(),
        opened: Duration::ZERO,
        broken: true,
        is_read: false,
        untaken: 0,
        // Fast, slow, or so slow that the stream overflows.
        pace: Duration::from_millis(*draw.pick(&[5, 50, 500, 4_000])),
    }
}

fn draw_watch(keys: Keys, draw: &mut Stream) -> Watch {
    let range = keys.draw_range(draw);
    let (no_put, no_delete) = *draw.pick(&[(false, false), (false, false), (true, false), (false, true)]);
    Watch {
        span: model::span(&range),
        range,
        no_put,
        no_delete,
        prev_kv: draw.below(2) == 0,
        start: None,
        position: 0,
        next: 0,
        resume: 0,
        created: false,
    }
}
