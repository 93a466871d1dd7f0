//! The messages between the replicas of a divided keyspace.
//!
//! A replica gets what it lacks by a *call*: a `Request` to another replica, and its `Response`.
//! Long answers, such as the keys of a span, are fetched one *page* at a time. Replicas also send
//! *reports*, which get no answer. A `LoadReport` names a shard by its *rank*, its place in the
//! shard map.
//!
//! A program below [`Level::PLANNER`](crate::Level::PLANNER) ignores a frame from the first message
//! on that it does not know. So [`ShardMessage::Load`] and [`ShardMessage::Busy`] travel alone, and
//! only a member that has sent its load gets [`Request::Narrowed`] and [`Request::CopyParts`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Span;
use synod_storage::mvcc::{
    CopyCursor, Event, EventCursor, EventKind, EventPage, KEY_BYTES_MAX, KeyRange, KeyValue, LeaseId,
    RangeRequest, RangeResponse, Revision, SortOrder, SortTarget,
};

use crate::codec::{Codec, decode, record, take_slice, variants};
use crate::shard_map::{Report, ShardLoad, SpanSet};

/// The most bytes of messages that [are quick](ShardMessages::are_quick).
const QUICK_BYTES_MAX: usize = 16 << 10;

/// Messages from one replica to another, encoded one after the other. The replicas encode and
/// decode them, so a large page costs their nodes no time.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ShardMessages(pub(crate) Bytes);

/// Tells a call from all others of its caller, also from those before a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallName {
    /// The number of the caller's boot. A response to a call of another boot is ignored.
    pub boot: u64,
    /// Counts the calls within that boot.
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShardMessage {
    /// A request that is to be answered once the receiver has applied the entry at `index`.
    Request {
        call: CallName,
        index: Index,
        /// The approximate size of the response, if it is a page.
        page_bytes: u64,
        request: Request,
    },
    Response {
        call: CallName,
        response: Response,
    },
    Report(Report),
    /// Asks the receiver to keep the history from this revision on for a while, because a snapshot
    /// is being taken.
    Pin(Revision),
    Load(LoadReport),
    /// A sign of life from a node whose replica is too busy with a long job to send its report.
    Busy,
}

/// A member's room and load, which it sends to all others from time to time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LoadReport {
    /// As [`Report::number`].
    pub number: (u64, u64),
    /// The entry of the plan to which the ranks refer.
    pub planned: Index,
    /// Empty for none.
    pub zone: String,
    /// 0 for none.
    pub quota_bytes: u64,
    /// Whether it is too full to copy shards.
    pub lacks_room: bool,
    /// The members from which it has heard lately.
    pub in_touch: BTreeSet<NodeId>,
    /// Whether it reaches no replica of a shard that the leader reaches.
    pub is_cut_off: bool,
    /// The shards that it holds and has counted, by rank.
    pub shards: Vec<(u32, ShardLoad)>,
    pub fitness: Fitness,
}

/// The last part of a [`LoadReport`], with further facts for the planner. Earlier programs neither
/// send nor read it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fitness {
    /// The most bytes that its disk allows its store, if that is below its quota.
    pub room_bytes: Option<u64>,
    pub is_disk_full: bool,
    pub is_damaged: bool,
    /// For its busy shards, by rank, the key at which a split would divide their changes.
    pub busy_cuts: BTreeMap<u32, Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Answered by [`Response::Page`] or [`Response::Compacted`].
    Page(PageRequest),
    /// The first keys of a lease in a span. Answered by [`Response::Page`].
    LeaseKeys { lease: LeaseId, span: Span },
    /// The encoded result of an entry in the shard that began at `start`, from `offset` on.
    Result { entry: Index, start: Bytes, offset: u64 },
    /// The next changes of a span, up to a revision. Answered by [`Response::Copy`] or
    /// [`Response::Compacted`].
    Copy { span: Span, cursor: CopyCursor, until: Revision },
    /// Answered by [`Response::CopySize`].
    CopySize { span: Span },
    /// Answered by [`Response::Events`] or [`Response::Compacted`].
    Events(EventsRequest),
    /// The first keys of a request's range, narrowed down by its filters, order and limit. Answered
    /// by [`Response::Narrowed`] or [`Response::Compacted`]. `counts` is as in [`PageRequest`].
    Narrowed { request: RangeRequest, counts: bool },
    /// As [`Request::Copy`], with only the keys of `parts`.
    CopyParts { span: Span, parts: SpanSet, cursor: CopyCursor, until: Revision },
}

/// Asks for the first keys of a span, or for the last ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageRequest {
    pub span: Span,
    pub revision: Revision,
    /// The most keys. With 0 the keys are only counted.
    pub limit: u64,
    pub keys_only: bool,
    pub backward: bool,
    /// Whether to count all keys of the span.
    pub counts: bool,
}

/// Asks for a page of the history of some keys of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EventsRequest {
    pub spans: SpanSet,
    pub from: EventCursor,
    /// The last revision.
    pub to: Revision,
    pub prev_kv: bool,
    pub bytes_max: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The receiver lacks what was asked for. The call goes to the next replica.
    Lacking,
    /// The receiver's history begins at this later revision.
    Compacted(Revision),
    Page(RangeResponse),
    /// A part of an entry's encoded result, in answer to [`Request::Result`].
    Result {
        bytes: Bytes,
        is_last: bool,
    },
    /// An encoded page of changes, in answer to [`Request::Copy`] or [`Request::CopyParts`].
    Copy(Bytes),
    /// The keys of a page that the answer may need, and the last key of the page if more follow.
    Narrowed {
        page: RangeResponse,
        last: Option<Bytes>,
    },
    /// The bytes of a span; 0 if they are not counted yet.
    CopySize(u64),
    Events(EventPage),
    /// A piece of an encoded response that is too large for one message.
    Piece {
        /// Tells the responses of one member apart.
        response: u64,
        offset: u64,
        bytes: Bytes,
        is_last: bool,
    },
}

// The binary forms: a variant is encoded under its number, and the fields follow in this order.
variants!(ShardMessage {
    0 => Request { call, index, page_bytes, request },
    1 => Response { call, response },
    2 => Report(report),
    15 => Pin(revision),
    16 => Load(report),
    17 => Busy,
});
variants!(Request {
    0 => Page(request),
    1 => LeaseKeys { lease, span },
    2 => Result { entry, start, offset },
    10 => Copy { span, cursor, until },
    11 => CopySize { span },
    20 => Events(request),
    30 => Narrowed { request, counts },
    31 => CopyParts { span, parts, cursor, until },
});
variants!(Response {
    0 => Lacking,
    1 => Compacted(revision),
    2 => Page(page),
    3 => Result { bytes, is_last },
    10 => Copy(page),
    11 => CopySize(bytes),
    20 => Events(page),
    21 => Piece { response, offset, bytes, is_last },
    30 => Narrowed { page, last },
});
record!(LoadReport { number, planned, zone, quota_bytes, lacks_room, in_touch, is_cut_off, shards, fitness as trailing });
record!(Fitness { room_bytes, is_disk_full, is_damaged, busy_cuts });
record!(RangeRequest {
    range,
    limit,
    revision,
    sort_order,
    sort_target,
    keys_only,
    count_only,
    min_mod_revision,
    max_mod_revision,
    min_create_revision,
    max_create_revision,
});
variants!(SortOrder { 0 => None, 1 => Ascend, 2 => Descend });
variants!(SortTarget { 0 => Key, 1 => Version, 2 => Create, 3 => Mod, 4 => Value });
record!(CallName { boot, number });
record!(EventPage { events, next });
record!(EventCursor { revision, within });
variants!(EventKind { 0 => Put, 1 => Delete });
record!(EventsRequest { spans, from, to, prev_kv, bytes_max });
record!(PageRequest { span, revision, limit, keys_only, backward, counts });
record!(RangeResponse { kvs, more, count });
record!(KeyValue { key, value, create_revision, mod_revision, version, lease });

/// An event is decoded with one allocation, because every member with a watch decodes every event.
impl Codec for Event {
    fn encode(&self, out: &mut impl BufMut) {
        self.kind.encode(out);
        self.kv.encode(out);
        self.prev_kv.encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let kind = decode(bytes)?;
        let kv = decode_sliced(bytes)?;
        let has_prev_kv = decode(bytes)?;
        let prev_kv = if has_prev_kv { Some(decode_sliced(bytes)?) } else { None };
        Some(Event { kind, kv, prev_kv }.detached())
    }
}

/// Decodes a version whose key and value are slices of the input.
fn decode_sliced(bytes: &mut Bytes) -> Option<KeyValue> {
    Some(KeyValue {
        key: take_slice(bytes)?,
        value: take_slice(bytes)?,
        create_revision: decode(bytes)?,
        mod_revision: decode(bytes)?,
        version: decode(bytes)?,
        lease: decode(bytes)?,
    })
}

impl ShardMessage {
    /// The approximate size of a response with keys or data, in bytes; 0 for other messages.
    pub fn bytes(&self) -> usize {
        if let ShardMessage::Response { response, .. } = self { response.bytes() } else { 0 }
    }

    fn is_report(&self) -> bool {
        matches!(self, ShardMessage::Report(_) | ShardMessage::Load(_) | ShardMessage::Busy)
    }
}

impl ShardMessages {
    /// Their size in bytes.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Whether they are only a few reports, and calls about single keys. These take little time to
    /// handle, and may overtake bulk traffic. The pieces of a large response are never quick,
    /// because they have to arrive in order.
    pub fn are_quick(&self) -> bool {
        let is_quick = |message| match message {
            ShardMessage::Request { request: Request::Page(page), .. } => {
                KeyRange::from(page.span).is_single()
            }
            ShardMessage::Request { request, .. } => matches!(request, Request::Result { .. }),
            ShardMessage::Response { response, .. } => {
                matches!(response, Response::Page(_) | Response::Result { .. })
            }
            message => message.is_report(),
        };
        self.0.len() <= QUICK_BYTES_MAX && self.decode().all(is_quick)
    }

    /// The messages, up to the first invalid one.
    pub(crate) fn decode(&self) -> impl Iterator<Item = ShardMessage> + use<> {
        let mut bytes = self.0.clone();
        std::iter::from_fn(move || ShardMessage::decode(&mut bytes))
    }

    /// Whether they are sent even when no client asks for anything.
    pub(crate) fn are_routine(&self) -> bool {
        let is_call =
            |message| matches!(message, ShardMessage::Request { .. } | ShardMessage::Response { .. });
        !self.decode().any(is_call)
    }
}

impl fmt::Debug for ShardMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut others = self.decode().filter(|message| !message.is_report());
        let text = match others.next() {
            Some(ShardMessage::Request { request, .. }) => request.text(),
            Some(ShardMessage::Response { response, .. }) => response.text(),
            _ => return f.write_str("shard report"),
        };
        match others.count() {
            0 => f.write_str(&text),
            more => write!(f, "{text} and {more} more"),
        }
    }
}

impl Request {
    /// This request with bounds that are at most one byte longer than a key can be. A client's
    /// range may have bounds that no frame holds, but their further bytes decide about no key.
    pub fn with_short_bounds(mut self) -> Request {
        let short = |span: &Span| span.shortened(KEY_BYTES_MAX);
        match &mut self {
            Request::Page(page) => page.span = short(&page.span),
            Request::Narrowed { request, .. } => request.range = short(&request.range.span()).into(),
            Request::Events(events) => events.spans = events.spans.spans().iter().map(short).collect(),
            _ => {}
        }
        self
    }

    fn text(&self) -> String {
        match self {
            Request::Page(PageRequest { revision, .. }) => format!("keys at {revision}?"),
            Request::LeaseKeys { lease, .. } => format!("keys of lease {lease:x}?"),
            Request::Result { entry, .. } => format!("result of {entry:?}?"),
            Request::Narrowed { request, .. } => format!("some keys at {}?", request.revision),
            Request::Copy { until, .. } | Request::CopyParts { until, .. } => format!("copy up to {until}?"),
            Request::CopySize { .. } => "size of the copy?".to_owned(),
            Request::Events(EventsRequest { from, .. }) => format!("events from {}?", from.revision),
        }
    }
}

impl Response {
    /// The approximate size, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Response::Page(page) | Response::Narrowed { page, .. } => page.kvs.iter().map(bytes_of).sum(),
            Response::Copy(bytes) | Response::Result { bytes, .. } => bytes.len(),
            Response::Events(page) => page
                .events
                .iter()
                .flat_map(|(_, event)| event.prev_kv.iter().chain([&event.kv]))
                .map(bytes_of)
                .sum(),
            _ => 0,
        }
    }

    fn text(&self) -> String {
        match self {
            Response::Lacking => "not held".to_owned(),
            Response::Compacted(revision) => format!("compacted at {revision}"),
            Response::Page(page) | Response::Narrowed { page, .. } if page.kvs.len() == 1 => {
                "1 key".to_owned()
            }
            Response::Page(page) | Response::Narrowed { page, .. } => format!("{} keys", page.kvs.len()),
            Response::Result { .. } => "result".to_owned(),
            Response::Copy(page) => format!("{} bytes of a copy", page.len()),
            Response::CopySize(bytes) => format!("{bytes} bytes"),
            Response::Events(page) => format!("{} events", page.events.len()),
            Response::Piece { bytes, .. } => format!("{} bytes of a response", bytes.len()),
        }
    }
}

/// The memory that a key takes in a page.
pub(crate) fn bytes_of(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + KeyValue::OWN_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_program_reads_a_load_report_up_to_its_fitness() {
        let earlier = LoadReport {
            number: (1, 2),
            planned: Index(3),
            zone: "a".to_owned(),
            quota_bytes: 4,
            lacks_room: false,
            in_touch: [NodeId(5)].into(),
            is_cut_off: false,
            shards: vec![(0, ShardLoad::default())],
            fitness: Fitness::default(),
        };
        let fitness =
            Fitness { room_bytes: Some(6), busy_cuts: [(0, "k".into())].into(), ..Fitness::default() };
        let messages = [earlier.clone(), LoadReport { fitness, ..earlier }].map(ShardMessage::Load);
        let [short, long] = messages.each_ref().map(Codec::to_bytes);
        assert!(long.starts_with(&short));
        assert_eq!(ShardMessages(long.slice(short.len()..)).decode().count(), 0);
        assert_eq!([short, long].map(ShardMessage::from_bytes), messages.map(Some));
    }
}
