//! The binary format of messages and writes.
//!
//! Both begin with a format version. Integers are LEB128 varints, and byte strings follow their
//! length. An entry is the same in a message and in a write ([`put_entry`]), so that a driver can
//! encode it once for both.
//!
//! Input is not trusted. Every length is compared with the remaining bytes before memory is
//! allocated, sets and batches have limits, and trailing bytes are refused. Payloads are not
//! copied: they share the input buffer.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use bytes::{Buf, BufMut, Bytes};
use synod_machine::NodeId;

use super::{
    Chunk, Configuration, Entry, EntryId, Index, Message, Payload, PeerMessage, RecoveryMessage,
    SnapshotMeta, Term, Write,
};

/// The format version that this code writes, and the only one that it reads.
pub const WIRE_VERSION: u8 = 1;
/// The most members in one set of a configuration.
pub const SET_MEMBERS_MAX: usize = 1024;
/// The most entries in one message or write.
pub const ENTRIES_MAX: usize = 1 << 20;
/// The bytes with which a [`PeerMessage::Recovery`] begins. Such messages serve a node that has
/// lost data (`recovery.rs`).
const RECOVERY_PREFIX: [u8; 2] = [WIRE_VERSION, message_tag::RECOVERY];

/// The byte after the version of a [`Message`].
mod message_tag {
    pub const VOTE: u8 = 0;
    pub const VOTED: u8 = 1;
    pub const APPEND: u8 = 2;
    pub const APPENDED: u8 = 3;
    pub const REJECTED: u8 = 4;
    pub const HEARTBEAT: u8 = 5;
    pub const ALIVE: u8 = 6;
    pub const COMMITTED: u8 = 7;
    pub const READ_REQUEST: u8 = 8;
    pub const READ_ANSWER: u8 = 9;
    pub const SNAPSHOT: u8 = 10;
    pub const SNAPSHOT_PROGRESS: u8 = 11;
    pub const TIMEOUT_NOW: u8 = 12;
    pub const OUTDATED: u8 = 13;
    /// No `Message` has this tag. In a `PeerMessage`, a whole `RecoveryMessage` follows it.
    pub const RECOVERY: u8 = 14;
}

/// The byte after the version of a [`RecoveryMessage`].
mod recovery_tag {
    pub const REQUEST: u8 = 0;
    pub const BARRIER: u8 = 1;
}

/// The byte after the version of a [`Write`].
mod write_tag {
    pub const VOTE: u8 = 0;
    pub const APPEND: u8 = 1;
    pub const BASE: u8 = 2;
    pub const RESET: u8 = 3;
}

/// The byte after the term and the index of an [`Entry`].
mod payload_tag {
    pub const NOOP: u8 = 0;
    pub const COMMAND: u8 = 1;
    pub const CONFIGURATION: u8 = 2;
}

/// The bits of a varint's byte that carry a part of the number. The lowest part comes first.
const VARINT_DIGITS: u8 = 0x7f;
/// The bit of a varint's byte which says that another byte follows.
const VARINT_CONTINUES: u8 = 0x80;

/// Why bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireError {
    /// They have another format version.
    Version(u8),
    /// The bytes end too early, or a length says more than there is.
    Truncated,
    /// An unknown kind of message, write or payload.
    Unknown(u8),
    /// A number does not fit 64 bits, or a count is above its limit.
    TooLarge,
    /// There are bytes after the end.
    Trailing,
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WireError::Version(found) => write!(f, "expected format version {WIRE_VERSION}, found {found}"),
            WireError::Truncated => f.write_str("expected more bytes, found the end"),
            WireError::Unknown(found) => write!(f, "expected a known kind, found {found}"),
            WireError::TooLarge => f.write_str("expected a number within its limit, found a larger one"),
            WireError::Trailing => f.write_str("expected the end, found more bytes"),
        }
    }
}

impl core::error::Error for WireError {}

/// Appends a message to `out`.
pub fn encode_message(message: &Message, out: &mut impl BufMut) {
    out.put_u8(WIRE_VERSION);
    out.put_u8(message_kind(message));
    put_number(out, message.term().0);
    match message {
        Message::Vote { last, pre, transfer, .. } => {
            put_entry_id(out, *last);
            out.put_u8(flags(*pre, *transfer));
        }
        Message::Voted { ballot, pre, granted, .. } => {
            put_number(out, ballot.0);
            out.put_u8(flags(*pre, *granted));
        }
        Message::Append { previous, entries, commit, .. } => {
            put_entry_id(out, *previous);
            put_number(out, commit.0);
            put_entries(out, entries);
        }
        Message::Appended { matched: index, .. } | Message::Committed { commit: index, .. } => {
            put_number(out, index.0);
        }
        Message::Rejected { previous, hint, .. } => {
            put_number(out, previous.0);
            put_entry_id(out, *hint);
        }
        Message::Heartbeat { commit, round, quiesce, .. } => {
            put_number(out, commit.0);
            put_number(out, *round);
            out.put_u8(u8::from(*quiesce));
        }
        Message::Alive { round: number, .. } | Message::ReadRequest { token: number, .. } => {
            put_number(out, *number);
        }
        Message::ReadAnswer { token, index, .. } => {
            put_number(out, *token);
            put_number(out, index.0);
        }
        Message::Snapshot { point, chunk, .. } => {
            put_point(out, point);
            put_bytes(out, &chunk.cursor);
            put_optional(out, chunk.next.as_ref());
            put_bytes(out, &chunk.data);
        }
        Message::SnapshotProgress { index, next, .. } => {
            put_number(out, index.0);
            put_optional(out, next.as_ref());
        }
        Message::TimeoutNow { .. } | Message::Outdated { .. } => {}
    }
}

/// Decodes a message. Its payloads share `bytes`.
///
/// # Errors
/// When the bytes are not exactly one message.
pub fn decode_message(bytes: Bytes) -> Result<Message, WireError> {
    let mut input = Input::versioned(bytes)?;
    let kind = input.byte()?;
    let term = Term(input.number()?);
    let message = input.message(kind, term)?;
    input.end()?;
    Ok(message)
}

/// Appends a message of a recovery to `out`.
pub fn encode_recovery_message(message: &RecoveryMessage, out: &mut impl BufMut) {
    out.put_u8(WIRE_VERSION);
    match *message {
        RecoveryMessage::Request { term, nonce } => {
            out.put_u8(recovery_tag::REQUEST);
            put_number(out, term.0);
            put_number(out, nonce);
        }
        RecoveryMessage::Barrier { nonce, entry } => {
            out.put_u8(recovery_tag::BARRIER);
            put_number(out, nonce);
            put_entry_id(out, entry);
        }
    }
}

/// Decodes a message of a recovery.
///
/// # Errors
/// When the bytes are not exactly one such message.
pub fn decode_recovery_message(bytes: Bytes) -> Result<RecoveryMessage, WireError> {
    let mut input = Input::versioned(bytes)?;
    let message = match input.byte()? {
        recovery_tag::REQUEST => {
            RecoveryMessage::Request { term: Term(input.number()?), nonce: input.number()? }
        }
        recovery_tag::BARRIER => {
            RecoveryMessage::Barrier { nonce: input.number()?, entry: input.entry_id()? }
        }
        kind => return Err(WireError::Unknown(kind)),
    };
    input.end()?;
    Ok(message)
}

/// Appends a message of a [`RaftNode`](super::RaftNode) to `out`. A [`PeerMessage::Log`] has the
/// bytes of [`encode_message`], so a group can change from `Raft` to `RaftNode` node by node.
/// A node can recover only once its leader is a `RaftNode`.
pub fn encode_peer_message(message: &PeerMessage, out: &mut impl BufMut) {
    match message {
        PeerMessage::Log(message) => encode_message(message, out),
        PeerMessage::Recovery(message) => {
            out.put_slice(&RECOVERY_PREFIX);
            encode_recovery_message(message, out);
        }
    }
}

/// Decodes a message of a [`RaftNode`](super::RaftNode). Its payloads share `bytes`.
///
/// # Errors
/// When the bytes are not exactly one message.
pub fn decode_peer_message(bytes: Bytes) -> Result<PeerMessage, WireError> {
    if bytes.starts_with(&RECOVERY_PREFIX) {
        return decode_recovery_message(bytes.slice(RECOVERY_PREFIX.len()..)).map(PeerMessage::Recovery);
    }
    decode_message(bytes).map(PeerMessage::Log)
}

/// Appends a write to `out`.
pub fn encode_write(write: &Write, out: &mut impl BufMut) {
    out.put_u8(WIRE_VERSION);
    match write {
        Write::Vote { term, vote } => {
            out.put_u8(write_tag::VOTE);
            put_number(out, term.0);
            out.put_u8(u8::from(vote.is_some()));
            if let Some(node) = vote {
                put_number(out, node.0);
            }
        }
        Write::Append(entries) => {
            out.put_u8(write_tag::APPEND);
            put_entries(out, entries);
        }
        Write::Base(point) => {
            out.put_u8(write_tag::BASE);
            put_point(out, point);
        }
        Write::Reset(point) => {
            out.put_u8(write_tag::RESET);
            put_point(out, point);
        }
    }
}

/// Decodes a write. Its payloads share `bytes`.
///
/// # Errors
/// When the bytes are not exactly one write.
pub fn decode_write(bytes: Bytes) -> Result<Write, WireError> {
    let mut input = Input::versioned(bytes)?;
    let write = match input.byte()? {
        write_tag::VOTE => {
            let term = Term(input.number()?);
            let (voted, _) = input.flags()?;
            let vote = if voted { Some(NodeId(input.number()?)) } else { None };
            Write::Vote { term, vote }
        }
        write_tag::APPEND => Write::Append(input.entries()?),
        write_tag::BASE => Write::Base(input.point()?),
        write_tag::RESET => Write::Reset(input.point()?),
        kind => return Err(WireError::Unknown(kind)),
    };
    input.end()?;
    Ok(write)
}

/// Appends one entry in the format of messages and writes.
pub fn put_entry(out: &mut impl BufMut, entry: &Entry) {
    put_entry_id(out, entry.id());
    match &entry.payload {
        Payload::Noop => out.put_u8(payload_tag::NOOP),
        Payload::Command(bytes) => {
            out.put_u8(payload_tag::COMMAND);
            put_bytes(out, bytes);
        }
        Payload::Configuration(configuration) => {
            out.put_u8(payload_tag::CONFIGURATION);
            put_configuration(out, configuration);
        }
    }
}

fn message_kind(message: &Message) -> u8 {
    match message {
        Message::Vote { .. } => message_tag::VOTE,
        Message::Voted { .. } => message_tag::VOTED,
        Message::Append { .. } => message_tag::APPEND,
        Message::Appended { .. } => message_tag::APPENDED,
        Message::Rejected { .. } => message_tag::REJECTED,
        Message::Heartbeat { .. } => message_tag::HEARTBEAT,
        Message::Alive { .. } => message_tag::ALIVE,
        Message::Committed { .. } => message_tag::COMMITTED,
        Message::ReadRequest { .. } => message_tag::READ_REQUEST,
        Message::ReadAnswer { .. } => message_tag::READ_ANSWER,
        Message::Snapshot { .. } => message_tag::SNAPSHOT,
        Message::SnapshotProgress { .. } => message_tag::SNAPSHOT_PROGRESS,
        Message::TimeoutNow { .. } => message_tag::TIMEOUT_NOW,
        Message::Outdated { .. } => message_tag::OUTDATED,
    }
}

/// Two flags in the lowest bits of one byte.
fn flags(first: bool, second: bool) -> u8 {
    u8::from(first) | u8::from(second) << 1
}

fn put_number(out: &mut impl BufMut, mut number: u64) {
    while number > u64::from(VARINT_DIGITS) {
        out.put_u8((number as u8 & VARINT_DIGITS) | VARINT_CONTINUES);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

fn put_entry_id(out: &mut impl BufMut, id: EntryId) {
    put_number(out, id.term.0);
    put_number(out, id.index.0);
}

fn put_bytes(out: &mut impl BufMut, bytes: &Bytes) {
    put_number(out, bytes.len() as u64);
    out.put_slice(bytes);
}

fn put_optional(out: &mut impl BufMut, bytes: Option<&Bytes>) {
    out.put_u8(u8::from(bytes.is_some()));
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

fn put_set(out: &mut impl BufMut, set: &BTreeSet<NodeId>) {
    put_number(out, set.len() as u64);
    for node in set {
        put_number(out, node.0);
    }
}

fn put_configuration(out: &mut impl BufMut, configuration: &Configuration) {
    put_set(out, &configuration.voters);
    put_set(out, &configuration.outgoing);
    put_set(out, &configuration.learners);
}

fn put_point(out: &mut impl BufMut, point: &SnapshotMeta) {
    put_entry_id(out, point.last_included());
    put_configuration(out, &point.configuration);
}

fn put_entries(out: &mut impl BufMut, entries: &[Entry]) {
    put_number(out, entries.len() as u64);
    for entry in entries {
        put_entry(out, entry);
    }
}

/// The bytes that are left to read.
struct Input(Bytes);

impl Input {
    fn versioned(bytes: Bytes) -> Result<Input, WireError> {
        let mut input = Input(bytes);
        match input.byte()? {
            WIRE_VERSION => Ok(input),
            other => Err(WireError::Version(other)),
        }
    }

    /// Reads the rest of a message, after its tag and its term.
    fn message(&mut self, kind: u8, term: Term) -> Result<Message, WireError> {
        Ok(match kind {
            message_tag::VOTE => {
                let last = self.entry_id()?;
                let (pre, transfer) = self.flags()?;
                Message::Vote { term, last, pre, transfer }
            }
            message_tag::VOTED => {
                let ballot = Term(self.number()?);
                let (pre, granted) = self.flags()?;
                Message::Voted { term, ballot, pre, granted }
            }
            message_tag::APPEND => {
                let previous = self.entry_id()?;
                let commit = self.index()?;
                Message::Append { term, previous, commit, entries: self.entries()? }
            }
            message_tag::APPENDED => Message::Appended { term, matched: self.index()? },
            message_tag::REJECTED => {
                Message::Rejected { term, previous: self.index()?, hint: self.entry_id()? }
            }
            message_tag::HEARTBEAT => {
                let commit = self.index()?;
                let round = self.number()?;
                let (quiesce, _) = self.flags()?;
                Message::Heartbeat { term, commit, round, quiesce }
            }
            message_tag::ALIVE => Message::Alive { term, round: self.number()? },
            message_tag::COMMITTED => Message::Committed { term, commit: self.index()? },
            message_tag::READ_REQUEST => Message::ReadRequest { term, token: self.number()? },
            message_tag::READ_ANSWER => {
                Message::ReadAnswer { term, token: self.number()?, index: self.index()? }
            }
            message_tag::SNAPSHOT => {
                let point = self.point()?;
                let chunk = Chunk { cursor: self.bytes()?, next: self.optional()?, data: self.bytes()? };
                Message::Snapshot { term, point, chunk }
            }
            message_tag::SNAPSHOT_PROGRESS => {
                Message::SnapshotProgress { term, index: self.index()?, next: self.optional()? }
            }
            message_tag::TIMEOUT_NOW => Message::TimeoutNow { term },
            message_tag::OUTDATED => Message::Outdated { term },
            other => return Err(WireError::Unknown(other)),
        })
    }

    fn byte(&mut self) -> Result<u8, WireError> {
        self.0.try_get_u8().map_err(|_| WireError::Truncated)
    }

    fn flags(&mut self) -> Result<(bool, bool), WireError> {
        match self.byte()? {
            found @ 0..=3 => Ok((found & 1 != 0, found & 2 != 0)),
            other => Err(WireError::Unknown(other)),
        }
    }

    fn number(&mut self) -> Result<u64, WireError> {
        let mut number = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & VARINT_DIGITS);
            // Only one bit of the tenth byte fits.
            if shift == 63 && bits > 1 {
                return Err(WireError::TooLarge);
            }
            number |= bits << shift;
            if byte & VARINT_CONTINUES == 0 {
                return Ok(number);
            }
        }
        Err(WireError::TooLarge)
    }

    /// Reads a count of at most `max` items. Each takes at least `each` bytes, so a count for which
    /// the remaining bytes are too few is refused.
    fn count(&mut self, each: usize, max: usize) -> Result<usize, WireError> {
        let count = usize::try_from(self.number()?).map_err(|_| WireError::TooLarge)?;
        if count > max {
            return Err(WireError::TooLarge);
        }
        if count > self.0.len() / each {
            return Err(WireError::Truncated);
        }
        Ok(count)
    }

    fn index(&mut self) -> Result<Index, WireError> {
        self.number().map(Index)
    }

    fn entry_id(&mut self) -> Result<EntryId, WireError> {
        Ok(EntryId { term: Term(self.number()?), index: self.index()? })
    }

    fn bytes(&mut self) -> Result<Bytes, WireError> {
        let length = self.count(1, usize::MAX)?;
        Ok(self.0.split_to(length))
    }

    fn optional(&mut self) -> Result<Option<Bytes>, WireError> {
        let (there, _) = self.flags()?;
        if there { self.bytes().map(Some) } else { Ok(None) }
    }

    fn set(&mut self) -> Result<BTreeSet<NodeId>, WireError> {
        let count = self.count(1, SET_MEMBERS_MAX)?;
        (0..count).map(|_| self.number().map(NodeId)).collect()
    }

    fn configuration(&mut self) -> Result<Configuration, WireError> {
        Ok(Configuration { voters: self.set()?, outgoing: self.set()?, learners: self.set()? })
    }

    fn point(&mut self) -> Result<SnapshotMeta, WireError> {
        let EntryId { term, index } = self.entry_id()?;
        Ok(SnapshotMeta { index, term, configuration: self.configuration()? })
    }

    fn entry(&mut self) -> Result<Entry, WireError> {
        let EntryId { term, index } = self.entry_id()?;
        let payload = match self.byte()? {
            payload_tag::NOOP => Payload::Noop,
            payload_tag::COMMAND => Payload::Command(self.bytes()?),
            payload_tag::CONFIGURATION => Payload::Configuration(self.configuration()?),
            other => return Err(WireError::Unknown(other)),
        };
        Ok(Entry { term, index, payload })
    }

    fn entries(&mut self) -> Result<Vec<Entry>, WireError> {
        // Term, index and kind take at least a byte each. An entry in memory is larger than that,
        // so the vector is not allocated for the whole count at once.
        const ENTRY_BYTES_MIN: usize = 3;
        const RESERVED_MAX: usize = 1024;
        let count = self.count(ENTRY_BYTES_MIN, ENTRIES_MAX)?;
        let mut entries = Vec::with_capacity(count.min(RESERVED_MAX));
        for _ in 0..count {
            entries.push(self.entry()?);
        }
        Ok(entries)
    }

    fn end(self) -> Result<(), WireError> {
        if self.0.is_empty() { Ok(()) } else { Err(WireError::Trailing) }
    }
}
