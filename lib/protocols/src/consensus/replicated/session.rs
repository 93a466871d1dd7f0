//! A *session* holds the commands that a node has taken since its start, until they are applied. It
//! packs them into numbered *batches* for the leader. A batch is *open*, and is sent again and
//! again, until the node finds it in the log. Every node applies only the next batch of each
//! session, so a repetition has no effect.
//!
//! The crate `synod-replicated` shares this module, which is no part of the API.
#![allow(missing_docs)]

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{NodeId, RequestId};

use super::{COMMAND_BYTES_MAX, Error, WAITING_BYTES_MAX};

/// The bytes that a waiting command takes in memory beside its encoding. Both together are the
/// command's *weight*.
const WAITING_BYTES: usize = 64;
/// The most bytes of a batch: the largest command, and a header.
const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX + WAITING_BYTES;
/// The most open batches of a node that leads. With more, each would have fewer commands. A
/// follower has only one, because a batch that overtakes another on the network would be skipped.
const OPEN_MAX: usize = 2;
/// The longest pause between two repetitions, in calls of `Session::tick`.
const PAUSE_TICKS_MAX: u64 = 16;

/// A batch of commands, as it is decoded from a slot of the log.
#[derive(Debug)]
pub struct Batch<C> {
    /// The node that took the commands.
    pub origin: NodeId,
    /// The id of that node's session.
    pub session: u64,
    /// The batch's number in its session, from 0.
    pub number: u64,
    pub commands: Vec<C>,
}

/// The beginning of an encoded batch. `count` commands follow it.
#[derive(Serialize, serde::Deserialize)]
struct Header {
    origin: NodeId,
    session: u64,
    number: u64,
    count: usize,
}

impl<C: DeserializeOwned> Batch<C> {
    /// Returns `None` unless the bytes are exactly one batch within the limits.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, mut rest) = postcard::take_from_bytes(bytes).ok()?;
        let Header { origin, session, number, count } = header;
        if bytes.len() > BATCH_BYTES_MAX || count > BATCH_BYTES_MAX / WAITING_BYTES {
            return None;
        }
        let mut commands = Vec::with_capacity(count);
        for _ in 0..count {
            let (command, after) = postcard::take_from_bytes(rest).ok()?;
            commands.push(command);
            rest = after;
        }
        rest.is_empty().then_some(Batch { origin, session, number, commands })
    }
}

/// The commands that this node has taken since its start, and that are not applied yet.
#[derive(Clone, Debug, Default)]
pub struct Session {
    origin: NodeId,
    /// A random number, which differs at each start.
    id: u64,
    /// The encoded commands that are in no batch yet.
    waiting: VecDeque<(RequestId, Vec<u8>)>,
    /// The batches that are not applied yet, oldest first.
    open: VecDeque<Open>,
    /// The number of the first open batch, or of the next one if none is open.
    first: u64,
    /// The weight of all commands in `waiting` and `open`.
    bytes: usize,
    /// How many of the open batches were sent to the leader. Setting it to 0 repeats them all.
    sent: usize,
    /// The ticks for which the first open batch has waited for this leader.
    ticks: u64,
}

/// An encoded batch that is not applied yet, with the request of each of its commands.
#[derive(Clone, Debug)]
struct Open {
    batch: Bytes,
    requests: Vec<RequestId>,
    weight: usize,
}

impl Session {
    pub fn new(origin: NodeId, id: u64) -> Self {
        Session { origin, id, ..Session::default() }
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Encodes a client's command, and queues it for the next batch.
    pub fn take<C: Serialize + DeserializeOwned>(&mut self, id: RequestId, command: &C) -> Result<(), Error> {
        let bytes = postcard::to_vec(command).map_err(|_| Error::NotEncodable)?;
        if bytes.len() > COMMAND_BYTES_MAX {
            return Err(Error::TooLarge(bytes.len()));
        }
        // Once it is in the log, a command that cannot be decoded would stop every node.
        if postcard::from_bytes_exact::<C>(&bytes).is_err() {
            return Err(Error::NotEncodable);
        }
        if self.bytes + WAITING_BYTES + bytes.len() > WAITING_BYTES_MAX {
            return Err(Error::Overloaded);
        }
        self.bytes += WAITING_BYTES + bytes.len();
        self.waiting.push_back((id, bytes));
        Ok(())
    }

    /// Opens batches as far as there is room, and returns those that must be sent to the leader
    /// now. `leads` says whether this node is the leader.
    pub fn due(&mut self, leads: bool) -> Vec<Bytes> {
        let open_max = if leads { OPEN_MAX } else { 1 };
        while self.open.len() < open_max && !self.waiting.is_empty() {
            self.open_batch();
        }
        let unsent = self.open.range(self.sent..).map(|open| open.batch.clone()).collect();
        self.sent = self.open.len();
        unsent
    }

    /// Makes a batch of as many waiting commands as fit.
    fn open_batch(&mut self) {
        let mut commands = Vec::new();
        let mut weight = 0;
        while let Some((id, bytes)) =
            self.waiting.pop_front_if(|(_, bytes)| weight + WAITING_BYTES + bytes.len() <= BATCH_BYTES_MAX)
        {
            weight += WAITING_BYTES + bytes.len();
            commands.push((id, bytes));
        }

        let number = self.first + self.open.len() as u64;
        let header = Header { origin: self.origin, session: self.id, number, count: commands.len() };
        let mut batch = Vec::with_capacity(weight);
        postcard::to_extend(&header, &mut batch).expect("numbers can be encoded");
        for (_, bytes) in &commands {
            batch.extend_from_slice(bytes);
        }
        let requests = commands.into_iter().map(|(id, _)| id).collect();
        self.open.push_back(Open { batch: batch.into(), requests, weight });
    }

    /// Notes that the batches of `session` up to `number` are applied. Returns the requests of
    /// those that were open here, in the order of their commands, and none for another session.
    pub fn finish(&mut self, session: u64, number: u64) -> Vec<RequestId> {
        let mut requests = Vec::new();
        while session == self.id
            && self.first <= number
            && let Some(open) = self.open.pop_front()
        {
            self.first += 1;
            self.sent = self.sent.saturating_sub(1);
            self.ticks = 0;
            self.bytes -= open.weight;
            requests.extend(open.requests);
        }
        requests
    }

    /// Counts an interval of the caller's timer, and makes the open batches due again after 2, 4, 8
    /// and 16 ticks, and then after every 16. The pauses grow because a late batch may only be
    /// slow, and each repetition takes another slot.
    pub fn tick(&mut self) {
        if !self.open.is_empty() {
            self.ticks += 1;
        }
        let is_pause_over = self.ticks.is_power_of_two() || self.ticks.is_multiple_of(PAUSE_TICKS_MAX);
        if self.ticks > 1 && is_pause_over {
            self.sent = 0;
        }
    }

    /// Makes all open batches due again, as a new leader needs them.
    pub fn repeat(&mut self) {
        self.sent = 0;
        self.ticks = 0;
    }
}
