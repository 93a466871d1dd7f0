//! Calls: a request to one of several members, and its response.
//!
//! A request names an entry of the log, and its receiver answers once it has applied that entry.
//! Requests have no effects, so a call simply goes to the next member when one is slow or lacks the
//! keys. Its owner gets exactly one response, or `None` when all members have failed. A member
//! calls itself in the same way, without a message.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;

use super::messages::{CallName, Request, Response, ShardMessage, decode_all};
use super::page_sizes::{Asked, PageSizes};
use super::watches::LaneKey;
use super::{ShardFlaw, Sharding};
use crate::codec::Codec;
use crate::routing::ToNode;
use crate::{Node, Replica};

/// The most requests that wait until this member has applied their entries.
const PARKED_MAX: usize = 65_536;
/// The last member of a call gets this multiple of the timeout, as all of them may be behind.
const LAST_TIMEOUTS: u32 = 4;
/// Once its responses have the size of so many pieces, a job leaves the other requests for later.
/// Thousands of requests may become due together, each for a page.
const PIECES_AT_ONCE_MAX: usize = 4;

/// The work that waits for the response to a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    /// A page of a snapshot.
    Backup(synod_machine::RequestId),
    /// A part of a scan of a read.
    Read { read: u64, scan: usize, part: usize },
    /// A part of the result of an entry.
    Result { entry: Index, part: usize },
    /// The next page of a copy.
    Copy(u64),
    /// The size of a copy.
    CopySize(u64),
    /// A part of a fetch of events.
    Watches { lane: LaneKey, fetch: u64, part: usize },
}

#[derive(Default)]
pub(super) struct Calls {
    last: u64,
    open: BTreeMap<u64, Call>,
    /// Requests of other members, by the entry that they wait for and their arrival.
    parked: BTreeMap<(Index, u64), Parked>,
    /// The last entry for which the node was told that a request waits.
    awaited: Index,
    /// Messages of this member to itself.
    local: VecDeque<ShardMessage>,
    /// Encoded messages that leave at the end of the job, in frames.
    outgoing: BTreeMap<NodeId, Vec<Vec<u8>>>,
    page_sizes: PageSizes,
}

struct Call {
    owner: Owner,
    index: Index,
    request: Request,
    /// The member that was asked last, and then the remaining ones.
    members: VecDeque<NodeId>,
    asked: Asked,
    deadline: Duration,
    /// The response that the owner gets if no further member has a better one.
    fallback: Option<Response>,
    /// The pieces that have arrived, after their sender and the number of their response.
    pieces: ((NodeId, u64), Vec<u8>),
}

struct Parked {
    from: NodeId,
    call: CallName,
    request: Request,
    page_bytes: u64,
    deadline: Duration,
}

impl Call {
    /// The whole response, unless pieces of it are missing. If one is lost, the call times out.
    fn assemble(&mut self, from: NodeId, response: Response) -> Option<Response> {
        let Response::Piece { response, offset, bytes, is_last } = response else { return Some(response) };
        if offset == 0 {
            self.pieces = ((from, response), Vec::new());
        }
        if self.pieces.0 != (from, response) || self.pieces.1.len() as u64 != offset {
            return None;
        }
        self.pieces.1.extend_from_slice(&bytes);
        is_last.then(|| Response::from_bytes(std::mem::take(&mut self.pieces.1).into()))?
    }
}

impl<K: Kv> Replica<K> {
    /// Sends a request to the first of `members`, and if need be to the others in turn.
    pub(super) fn call(&mut self, owner: Owner, members: Vec<NodeId>, index: Index, request: Request) {
        let calls = &mut self.sharding.calls;
        calls.last += 1;
        let number = calls.last;
        calls.open.insert(
            number,
            Call {
                owner,
                index,
                request: request.with_short_bounds(),
                members: members.into(),
                asked: Asked::default(),
                deadline: Duration::ZERO,
                fallback: None,
                pieces: ((NodeId(0), 0), Vec::new()),
            },
        );
        self.ask(number);
    }

    /// Asks the first member of a call. A call without one fails at the next tick.
    fn ask(&mut self, number: u64) {
        let Sharding { calls, config, now, .. } = &mut *self.sharding;
        let Some(call) = calls.open.get_mut(&number) else { return };
        let Some(&member) = call.members.front() else { return };
        // Copies and watches have no client that would give up before.
        let may_wait = matches!(call.request, Request::Copy { .. } | Request::Events(_));
        let patience = if may_wait { calls.page_sizes.patience(member) } else { 1 };
        let timeouts = if call.members.len() == 1 { LAST_TIMEOUTS * patience } else { 1 };
        call.deadline = *now + config.call_timeout * timeouts;
        let bytes =
            if member == self.config.me { config.page_bytes } else { calls.page_sizes.of(member, config) };
        call.asked = Asked { member, at: *now, bytes };
        let (index, page_bytes, request) = (call.index, bytes as u64, call.request.clone());
        self.send(member, ShardMessage::Request { call: (self.boot, number), index, page_bytes, request });
    }

    fn ask_next(&mut self, number: u64, out: &mut Output<Node>) {
        let Some(call) = self.sharding.calls.open.get_mut(&number) else { return };
        call.members.pop_front();
        if call.members.is_empty() { self.end_call(number, None, out) } else { self.ask(number) }
    }

    fn end_call(&mut self, number: u64, response: Option<Response>, out: &mut Output<Node>) {
        let Some(call) = self.sharding.calls.open.remove(&number) else { return };
        let response = response.or(call.fallback);
        match call.owner {
            Owner::Backup(id) => self.take_backup_page(id, response, out),
            Owner::Read { read, scan, part } => self.take_page(read, (scan, part), response, out),
            Owner::Result { entry, part } => self.take_result(entry, part, response, out),
            Owner::Copy(copy) => self.take_copy_page(copy, response, out),
            Owner::CopySize(copy) => self.take_copy_size(copy, response),
            Owner::Watches { lane, fetch, part } => self.take_events(lane, (fetch, part), response, out),
        }
    }

    fn serve(&mut self, request: Request, page_bytes: u64) -> Response {
        let bytes = page_bytes.min(self.sharding.config.page_bytes as u64).max(1) as usize;
        match request {
            _ if self.is_corrupt(self.config.me) => Response::Lacking,
            Request::Page(request) => self.serve_page(request, bytes),
            Request::LeaseKeys { lease, span } => self.serve_lease_keys(lease, &span, bytes),
            Request::Result { entry, start, offset } => self.serve_result(entry, start, offset, bytes),
            Request::Copy { span, cursor, until } => self.serve_copy(&span, &cursor, until, bytes),
            Request::CopySize { span } => self.serve_copy_size(&span),
            Request::Events(request) => self.serve_events(&request, bytes),
        }
    }

    fn respond(&mut self, to: NodeId, call: CallName, response: Response) {
        let piece_bytes = self.sharding.config.piece_bytes;
        if to == self.config.me || response.bytes() <= piece_bytes {
            return self.send(to, ShardMessage::Response { call, response });
        }
        self.sharding.calls.last += 1;
        let (number, encoded) = (self.sharding.calls.last, response.to_bytes());
        for offset in (0..encoded.len()).step_by(piece_bytes) {
            let end = encoded.len().min(offset + piece_bytes);
            let (bytes, is_last) = (encoded.slice(offset..end), end == encoded.len());
            let response = Response::Piece { response: number, offset: offset as u64, bytes, is_last };
            self.send(to, ShardMessage::Response { call, response });
        }
    }

    pub(super) fn send(&mut self, to: NodeId, message: ShardMessage) {
        let calls = &mut self.sharding.calls;
        if to == self.config.me {
            return calls.local.push_back(message);
        }
        let frames = calls.outgoing.entry(to).or_default();
        match frames.last_mut().filter(|frame| frame.len() < self.sharding.config.page_bytes) {
            Some(frame) => message.encode(frame),
            None => frames.push(message.to_bytes().into()),
        }
    }

    pub(super) fn receive(&mut self, from: NodeId, messages: Bytes, out: &mut Output<Node>) {
        self.note_heard(from);
        decode_all(messages).for_each(|message| self.handle(from, message, out));
    }

    fn handle(&mut self, from: NodeId, message: ShardMessage, out: &mut Output<Node>) {
        let (now, calls) = (self.sharding.now, &mut self.sharding.calls);
        match message {
            ShardMessage::Request { call, index, page_bytes, request } if calls.parked.len() < PARKED_MAX => {
                calls.last += 1;
                let index = if self.sharding.config.flaw == Some(ShardFlaw::ReadSkipsReplica) {
                    Index(0)
                } else {
                    index
                };
                let deadline = now + self.sharding.config.call_timeout * 2 * LAST_TIMEOUTS;
                calls
                    .parked
                    .insert((index, calls.last), Parked { from, call, request, page_bytes, deadline });
            }
            ShardMessage::Request { call, .. } => {
                self.send(from, ShardMessage::Response { call, response: Response::Lacking })
            }
            ShardMessage::Response { call: (boot, _), .. } if boot != self.boot => {}
            ShardMessage::Response { call: (_, number), response } => {
                let Some(call) = calls.open.get_mut(&number) else { return };
                let Some(response) = call.assemble(from, response) else { return };
                if from == call.asked.member {
                    // A page of a copy may be full of the changes of other keys, which are left
                    // out.
                    let is_full =
                        matches!(response, Response::Copy(_)) || response.bytes() >= call.asked.bytes / 2;
                    calls.page_sizes.note_response(call.asked, is_full, now, &self.sharding.config);
                }
                match (&call.request, &response) {
                    (_, Response::Lacking) => {}
                    // Another replica may have more history: a new one has the least.
                    (Request::Events(_) | Request::Copy { .. }, Response::Compacted(_)) => {
                        call.fallback = Some(response)
                    }
                    _ => return self.end_call(number, Some(response), out),
                }
                if call.members.front() == Some(&from) {
                    self.ask_next(number, out);
                }
            }
            ShardMessage::Pin(revision) => self.pin(revision),
            ShardMessage::Report(report) => self.take_report(from, report),
        }
    }

    /// Whether [`Replica::deliver`] has left requests that can be answered now.
    pub(super) fn has_due_requests(&self) -> bool {
        self.sharding.calls.parked.keys().next().is_some_and(|(index, _)| *index <= self.point.index)
    }

    /// Answers requests whose entries are applied, and hands all messages to the node.
    pub(super) fn deliver(&mut self, out: &mut Output<Node>) {
        let mut room = self.sharding.config.piece_bytes.saturating_mul(PIECES_AT_ONCE_MAX);
        loop {
            let calls = &mut self.sharding.calls;
            if let Some(message) = calls.local.pop_front() {
                self.handle(self.config.me, message, out);
            } else if let Some(first) =
                calls.parked.first_entry().filter(|first| room > 0 && first.key().0 <= self.point.index)
            {
                let Parked { from, call, request, page_bytes, .. } = first.remove();
                let response = self.serve(request, page_bytes);
                room = room.saturating_sub(response.bytes());
                self.respond(from, call, response);
            } else {
                break;
            }
        }
        let calls = &mut self.sharding.calls;
        if let Some(&(index, _)) = calls.parked.keys().next_back().filter(|(index, _)| *index > calls.awaited)
        {
            calls.awaited = index;
            out.done(ToNode::Awaits(index).into_done());
        }
        for (to, frames) in std::mem::take(&mut self.sharding.calls.outgoing) {
            frames
                .into_iter()
                .for_each(|frame| out.done(ToNode::Send { to, messages: frame.into() }.into_done()));
        }
    }

    pub(super) fn tick_calls(&mut self, out: &mut Output<Node>) {
        let (now, calls) = (self.sharding.now, &mut self.sharding.calls);
        calls.parked.retain(|_, parked| parked.deadline >= now);
        let late = calls.open.values().filter(|call| call.deadline < now && !call.members.is_empty());
        late.for_each(|call| calls.page_sizes.note_timeout(call.asked));
        self.pass_on(|call| call.deadline < now, out);
    }

    /// Moves the calls away from a member whose link is down.
    pub(super) fn fail_calls_to(&mut self, member: NodeId, out: &mut Output<Node>) {
        self.pass_on(|call| call.members.front() == Some(&member), out);
    }

    fn pass_on(&mut self, has_failed: impl Fn(&Call) -> bool, out: &mut Output<Node>) {
        let failed = self.sharding.calls.open.iter().filter(|(_, call)| has_failed(call));
        for number in failed.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.ask_next(number, out);
        }
    }
}
