//! Calls: a request to one of several members, and its response.
//!
//! A request names an entry of the log, and its receiver answers once it has applied that entry.
//! Until then the request is *parked* there. Requests have no effects, so a call simply goes to the
//! next member when one is slow or lacks the keys. Its owner gets exactly one response, or `None`
//! when all members have failed. A member calls itself in the same way, without a message.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use synod_machine::{NodeId, Output, RequestId};
use synod_raft::Index;
use synod_storage::kv::Kv;

use super::page_sizes::{self, Asked, PageSizes};
use crate::ShardFlaw;
use crate::codec::Codec;
use crate::node::{Done, Node};
use crate::replica::ReplicaConfig;
use crate::replica::base::Base;
use crate::replica::state::State;
use crate::shard_map::messages::{CallName, Request, Response, ShardMessage, ShardMessages};

/// The most requests that wait until this member has applied their entries.
const PARKED_MAX: usize = 65_536;
/// The first capacity of a *frame*, a buffer of messages that travel to one member together.
const FRAME_BYTES_MIN: usize = 256;
/// The last member of a call gets this multiple of the timeout, as all of them may be behind.
const LAST_TIMEOUTS: u32 = 4;

/// The work that waits for the response to a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    /// A page of a snapshot.
    Backup(RequestId),
    /// One member's part of such a page.
    BackupPart(RequestId),
    /// A part of a scan of a read.
    Read { read: u64, scan: usize, part: usize },
    /// A part of the result of an entry.
    Result { entry: Index, part: usize },
    /// The next page of the copy with this number.
    Copy(u64),
    /// The size of the shard for the copy with this number.
    CopySize(u64),
    /// A part of a fetch of events.
    Watches { lane: LaneKey, fetch: u64, part: usize },
}

/// Names a *lane*: the queue of the [watches](super::watches) whose keys are in one run of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    /// The rank of its first shard.
    pub start: usize,
    /// The rank after that of its last shard.
    pub end: usize,
    /// Watches that read old history have lanes of their own, so that they delay no new events.
    pub is_old: bool,
}

/// A call that is over: with a response, or with `None` after all members have failed.
pub(super) struct Ended {
    pub owner: Owner,
    pub response: Option<Response>,
}

#[derive(Default)]
pub(super) struct Calls {
    /// The last number that was given to a call, a parked request or a response in pieces.
    last: u64,
    /// This member's calls that wait for a response, by their numbers.
    open: BTreeMap<u64, Call>,
    /// The requests that this member has yet to answer, by the entry that they wait for and a
    /// number in the order of their arrival.
    parked: BTreeMap<(Index, u64), Parked>,
    /// The last entry for which the node was told that a request waits.
    awaited: Index,
    /// Messages of this member to itself.
    local: VecDeque<ShardMessage>,
    /// Encoded messages that leave at the end of the job, in frames.
    outgoing: BTreeMap<NodeId, Vec<Vec<u8>>>,
    /// Messages that leave in frames of their own.
    alone: Vec<(NodeId, ShardMessages)>,
    page_sizes: PageSizes,
}

struct Call {
    owner: Owner,
    /// The entry that a member has to apply before it answers.
    index: Index,
    request: Request,
    /// The member that was asked last, and then the remaining ones.
    members: VecDeque<NodeId>,
    /// The last request that was sent, from which the size of further pages is learned.
    asked: Asked,
    /// When the call goes on to the next member.
    deadline: Duration,
    /// The response that the owner gets if no further member has a better one.
    fallback: Option<Response>,
    pieces: Pieces,
}

/// The beginning of a large response, as far as it has arrived.
#[derive(Default)]
struct Pieces {
    sender: NodeId,
    /// The number that the sender has given the response.
    response: u64,
    bytes: Vec<u8>,
}

/// Where the response to a request goes.
#[derive(Clone, Copy)]
pub(super) struct ReturnAddress {
    pub member: NodeId,
    pub call: CallName,
}

/// A request that waits for its entry.
pub(super) struct Parked {
    pub caller: ReturnAddress,
    pub request: Request,
    /// The size of the page that the caller wants.
    pub page_bytes: u64,
    /// When the request is dropped without a response.
    deadline: Duration,
}

impl Call {
    /// Takes a response or a piece of one. Returns the whole response, or `None` while pieces of it
    /// are missing. If one is lost, the call times out.
    fn assemble(&mut self, from: NodeId, response: Response) -> Option<Response> {
        let Response::Piece { response, offset, bytes, is_last } = response else { return Some(response) };
        if offset == 0 {
            self.pieces = Pieces { sender: from, response, bytes: Vec::new() };
        }
        let pieces = &mut self.pieces;
        let is_next =
            pieces.sender == from && pieces.response == response && pieces.bytes.len() as u64 == offset;
        if !is_next {
            return None;
        }

        pieces.bytes.extend_from_slice(&bytes);
        if !is_last {
            return None;
        }
        Response::from_bytes(std::mem::take(&mut pieces.bytes).into())
    }
}

impl Calls {
    /// Sends a request to the replicas of a shard, the most promising first.
    pub(super) fn call_replicas<K: Kv>(
        &mut self,
        base: &Base<K>,
        owner: Owner,
        rank: usize,
        index: Index,
        request: Request,
    ) {
        self.call(&base.state, owner, base.reports.sources(&base.state, rank), index, request);
    }

    /// Sends a request to the first of `members`, and if need be to the others in turn.
    pub(super) fn call<K: Kv>(
        &mut self,
        state: &State<K>,
        owner: Owner,
        members: Vec<NodeId>,
        index: Index,
        request: Request,
    ) {
        let applied = state.point.index;
        assert!(
            index <= applied || state.config.flaws.apply_again_after_restart,
            "expected a call about an entry up to the applied {applied}, found one about {index}"
        );

        self.last += 1;
        let call = Call {
            owner,
            index,
            request: request.with_short_bounds(),
            members: members.into(),
            asked: Asked::default(),
            deadline: Duration::ZERO,
            fallback: None,
            pieces: Pieces::default(),
        };
        self.open.insert(self.last, call);
        self.ask(state, self.last);
    }

    /// Takes a response, or a piece of one. Returns its call if that is over.
    pub(super) fn take_response<K: Kv>(
        &mut self,
        state: &State<K>,
        from: NodeId,
        CallName { boot, number }: CallName,
        response: Response,
    ) -> Option<Ended> {
        if boot != state.boot {
            return None;
        }
        let call = self.open.get_mut(&number)?;
        let response = call.assemble(from, response)?;
        if from == call.asked.member {
            // A page of a copy counts as full even if it is small: its source may have read many
            // changes of other keys, which are left out.
            let is_full = matches!(response, Response::Copy(_)) || response.bytes() >= call.asked.bytes / 2;
            self.page_sizes.note_response(call.asked, is_full, state.now, &state.config.sharding);
        }

        match (&call.request, &response) {
            (_, Response::Lacking) => {}
            // Another replica may have more history: a new one has the least.
            (
                Request::Events(_) | Request::Copy { .. } | Request::CopyParts { .. },
                Response::Compacted(_),
            ) => call.fallback = Some(response),
            _ => return self.end(number, Some(response)),
        }
        // This member cannot help. If it is an earlier one that answers late, the call has moved
        // on.
        if call.members.front() == Some(&from) { self.ask_next(state, number) } else { None }
    }

    /// Gives a call to its next member. Returns the call if there is none.
    pub(super) fn ask_next<K: Kv>(&mut self, state: &State<K>, number: u64) -> Option<Ended> {
        let call = self.open.get_mut(&number)?;
        call.members.pop_front();
        if call.members.is_empty() {
            return self.end(number, None);
        }
        self.ask(state, number);
        None
    }

    /// Drops the parked requests that have waited too long, and returns the numbers of the calls
    /// that are late.
    pub(super) fn tick(&mut self, now: Duration) -> Vec<u64> {
        self.parked.retain(|_, parked| parked.deadline >= now);
        let late = self.open.values().filter(|call| call.deadline < now && !call.members.is_empty());
        for call in late {
            self.page_sizes.note_timeout(call.asked);
        }
        self.numbers_of(|call| call.deadline < now)
    }

    /// The member that a call has asked last.
    pub(super) fn member_of(&self, number: u64) -> Option<NodeId> {
        self.open.get(&number)?.members.front().copied()
    }

    /// The numbers of the calls that wait for a member.
    pub(super) fn waiting_for(&self, member: NodeId) -> Vec<u64> {
        self.numbers_of(|call| call.members.front() == Some(&member))
    }

    /// Keeps a request until this member has applied the entry at `index`.
    pub(super) fn park<K: Kv>(
        &mut self,
        state: &State<K>,
        caller: ReturnAddress,
        index: Index,
        page_bytes: u64,
        request: Request,
    ) {
        if self.parked.len() >= PARKED_MAX {
            return self.respond(&state.config, caller, Response::Lacking);
        }

        self.last += 1;
        let index = if state.has(ShardFlaw::ReadSkipsReplica) { Index(0) } else { index };
        let deadline = state.now + state.config.sharding.call_timeout * 2 * LAST_TIMEOUTS;
        self.parked.insert((index, self.last), Parked { caller, request, page_bytes, deadline });
    }

    /// Whether a parked request can be answered, now that this member has `applied` this entry.
    pub(super) fn has_due_request(&self, applied: Index) -> bool {
        self.parked.keys().next().is_some_and(|(index, _)| *index <= applied)
    }

    /// Takes the first such request, in the order of their entries and of their arrival.
    pub(super) fn take_due_request(&mut self, applied: Index) -> Option<Parked> {
        if !self.has_due_request(applied) {
            return None;
        }
        self.parked.pop_first().map(|(_, parked)| parked)
    }

    /// Sends a response, in pieces if it is large.
    pub(super) fn respond(
        &mut self,
        config: &ReplicaConfig,
        ReturnAddress { member: to, call }: ReturnAddress,
        response: Response,
    ) {
        let piece_bytes = config.sharding.piece_bytes;
        if to == config.me || response.bytes() <= piece_bytes {
            return self.send(config, to, ShardMessage::Response { call, response });
        }

        self.last += 1;
        let number = self.last;
        let encoded = response.to_bytes();
        for offset in (0..encoded.len()).step_by(piece_bytes) {
            let end = encoded.len().min(offset + piece_bytes);
            let response = Response::Piece {
                response: number,
                offset: offset as u64,
                bytes: encoded.slice(offset..end),
                is_last: end == encoded.len(),
            };
            self.send(config, to, ShardMessage::Response { call, response });
        }
    }

    /// Queues a message for the end of the job.
    pub(super) fn send(&mut self, config: &ReplicaConfig, to: NodeId, message: ShardMessage) {
        if to == config.me {
            return self.local.push_back(message);
        }
        // The message joins the last frame, unless that has reached the size of a page.
        let frames = self.outgoing.entry(to).or_default();
        let open = frames.pop_if(|frame| frame.len() < config.sharding.page_bytes);
        let mut frame = open.unwrap_or_else(|| Vec::with_capacity(FRAME_BYTES_MIN));
        frame.reserve(message.bytes());
        message.encode(&mut frame);
        frames.push(frame);
    }

    /// Queues a message for another member in a frame of its own. An older program ignores the rest
    /// of a frame from the first message that it does not know.
    pub(super) fn send_alone(&mut self, to: NodeId, message: &ShardMessage) {
        self.alone.push((to, ShardMessages(message.to_bytes())));
    }

    /// The next message of this member to itself.
    pub(super) fn take_local(&mut self) -> Option<ShardMessage> {
        self.local.pop_front()
    }

    /// Hands the node the messages for other members, and the last entry that a request waits for.
    pub(super) fn flush(&mut self, out: &mut Output<Node>) {
        let local = self.local.len();
        assert!(local == 0, "expected no message of a member to itself at the end of a job, found {local}");

        if let Some(&(index, _)) = self.parked.keys().next_back()
            && index > self.awaited
        {
            self.awaited = index;
            out.done(Done::Awaited(index));
        }
        for (to, frames) in std::mem::take(&mut self.outgoing) {
            let frames = frames.into_iter().map(|frame| ShardMessages(frame.into()));
            out.done.extend(frames.map(|messages| Done::ShardMessages { to, messages }));
        }
        out.done.extend(self.alone.drain(..).map(|(to, messages)| Done::ShardMessages { to, messages }));
    }

    /// Asks the first member of a call. A call without one fails at the next tick.
    fn ask<K: Kv>(&mut self, state: &State<K>, number: u64) {
        let config = &state.config.sharding;
        let Some(call) = self.open.get_mut(&number) else { return };
        let Some(&member) = call.members.front() else { return };

        // Only copies and watches get the longer waits for a slow link, because they have no client
        // that would give up before.
        let may_wait =
            matches!(call.request, Request::Copy { .. } | Request::CopyParts { .. } | Request::Events(_));
        let patience = if may_wait { self.page_sizes.patience(member) } else { 1 };
        let timeouts = if call.members.len() == 1 { LAST_TIMEOUTS * patience } else { 1 };
        call.deadline = state.now + config.call_timeout * timeouts;

        let limit = page_sizes::limit(&call.request, config).min(page_sizes::room(&call.request, state));
        let bytes = if member == state.config.me { limit } else { self.page_sizes.of(member, limit) };
        call.asked = Asked { member, at: state.now, bytes };

        let message = ShardMessage::Request {
            call: CallName { boot: state.boot, number },
            index: call.index,
            page_bytes: bytes as u64,
            request: call.request.clone(),
        };
        self.send(&state.config, member, message);
    }

    fn end(&mut self, number: u64, response: Option<Response>) -> Option<Ended> {
        let call = self.open.remove(&number)?;
        Some(Ended { owner: call.owner, response: response.or(call.fallback) })
    }

    fn numbers_of(&self, is_wanted: impl Fn(&Call) -> bool) -> Vec<u64> {
        self.open.iter().filter(|(_, call)| is_wanted(call)).map(|(number, _)| *number).collect()
    }
}
