//! The binary form of messages to peers and of writes to the log.
//!
//! A version byte and a kind byte come first. Most kinds continue with a *channel* of 32 bits,
//! which is 0 except for the messages of shards and repairs. All numbers are little-endian. Decoded
//! payloads are slices of the input.

use bytes::{BufMut, Bytes, BytesMut};

use super::{MemberMessage, Message, Write};
use crate::codec::{Codec, decode, envelopes, record};
use crate::shard_map::messages::ShardMessages;
use crate::{LeaseTime, Level};

/// The version of the encoding of messages and writes.
pub const WIRE_VERSION: u8 = 1;

/// The channel of all messages but those of shards and repairs. The released types have the id of a
/// Raft group in this place.
const MAIN: u32 = 0;
/// The channel of the messages of shards.
const SHARDS: u32 = u32::MAX;
/// The channel of the messages of repairs.
const REPAIRS: u32 = u32::MAX - 1;

/// The byte that says how to read the rest of a message. Other versions read these numbers.
mod message_kind {
    pub const RAFT: u8 = 0;
    /// A list of payloads, whose meaning depends on the channel.
    pub const PAYLOADS: u8 = 1;
    pub const LEASE: u8 = 2;
    pub const LEASE_ANSWER: u8 = 3;
    pub const LEASE_REFUSED: u8 = 4;
    /// No channel follows this kind.
    pub const MEMBER: u8 = 5;
}

/// The kinds of a [`MemberMessage`].
mod member_kind {
    pub const READS: u32 = 0;
    pub const RECOVERY: u32 = 1;
    pub const PROBE: u32 = 2;
}

/// The byte that says how to read the rest of a write. These numbers are in users' logs.
mod write_kind {
    pub const RAFT: u8 = 0;
    /// No channel follows this kind.
    pub const BOOT: u8 = 1;
}

impl Message {
    /// Appends the binary form.
    pub fn encode(&self, out: &mut impl BufMut) {
        use message_kind::{LEASE, LEASE_ANSWER, LEASE_REFUSED, MEMBER, PAYLOADS, RAFT};

        out.put_u8(WIRE_VERSION);
        match self {
            Message::Raft(message) => put(RAFT, MAIN, message, out),
            Message::Forward(envelopes) => put(PAYLOADS, MAIN, envelopes, out),
            // An empty list is free for this use, because a `Forward` has at least one proposal.
            Message::Expedite => put(PAYLOADS, MAIN, &Vec::<Bytes>::new(), out),
            Message::Shards(ShardMessages(bytes)) => put(PAYLOADS, SHARDS, &vec![bytes.clone()], out),
            Message::Lease { boot, id, lease, renew } => {
                put(LEASE, MAIN, &((*boot, *id), (*lease, *renew)), out)
            }
            Message::LeaseAnswer { boot, id, lease, time } => {
                put(LEASE_ANSWER, MAIN, &((*boot, *id), (*lease, *time)), out)
            }
            Message::LeaseRefused { boot, id } => put(LEASE_REFUSED, MAIN, &(*boot, *id), out),
            Message::Member(message) => (MEMBER, *message).encode(out),
            Message::Repair(message) => put(PAYLOADS, REPAIRS, &vec![message.to_bytes()], out),
        }
    }

    /// Decodes a message. `None` for anything that [`Message::encode`] did not write.
    pub fn decode(mut bytes: Bytes) -> Option<Message> {
        let kind = take_kind(&mut bytes)?;
        if kind == message_kind::MEMBER {
            return Codec::from_bytes(bytes).map(Message::Member);
        }

        let channel = decode(&mut bytes)?;
        match (kind, channel) {
            (message_kind::RAFT, MAIN) => Codec::from_bytes(bytes).map(Message::Raft),
            (message_kind::PAYLOADS, _) => decode_payloads(channel, bytes),
            (message_kind::LEASE, MAIN) => {
                let ((boot, id), (lease, renew)) = Codec::from_bytes(bytes)?;
                Some(Message::Lease { boot, id, lease, renew })
            }
            (message_kind::LEASE_ANSWER, MAIN) => {
                let ((boot, id), (lease, time)) = Codec::from_bytes(bytes)?;
                Some(Message::LeaseAnswer { boot, id, lease, time })
            }
            (message_kind::LEASE_REFUSED, MAIN) => {
                let (boot, id) = Codec::from_bytes(bytes)?;
                Some(Message::LeaseRefused { boot, id })
            }
            _ => None,
        }
    }
}

/// The message that a list of payloads makes on this channel.
fn decode_payloads(channel: u32, mut bytes: Bytes) -> Option<Message> {
    let payloads = envelopes::decode(&mut bytes)?;
    if !bytes.is_empty() {
        return None;
    }
    match channel {
        MAIN if payloads.is_empty() => Some(Message::Expedite),
        MAIN => Some(Message::Forward(payloads)),
        REPAIRS => {
            let [payload] = <[Bytes; 1]>::try_from(payloads).ok()?;
            Codec::from_bytes(payload).map(Message::Repair)
        }
        SHARDS => {
            let [payload] = <[Bytes; 1]>::try_from(payloads).ok()?;
            Some(Message::Shards(ShardMessages(payload)))
        }
        _ => None,
    }
}

impl Write {
    /// Appends the binary form.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(WIRE_VERSION);
        match self {
            Write::Raft(write) => put(write_kind::RAFT, MAIN, write, out),
            Write::Boot { number } => (write_kind::BOOT, *number).encode(out),
        }
    }

    /// The binary form: a record of the log.
    pub fn to_record(&self) -> Bytes {
        let mut record = BytesMut::new();
        self.encode(&mut record);
        record.freeze()
    }

    /// Decodes a write. `None` for anything that [`Write::encode`] did not write.
    pub fn decode(mut bytes: Bytes) -> Option<Write> {
        match take_kind(&mut bytes)? {
            write_kind::RAFT if decode(&mut bytes) == Some(MAIN) => Codec::from_bytes(bytes).map(Write::Raft),
            write_kind::BOOT => Codec::from_bytes(bytes).map(|number| Write::Boot { number }),
            _ => None,
        }
    }
}

record!(LeaseTime { granted, remaining });
record!(Level { 0 });

/// The kind of such a message has 32 bits. Versions that know only the first kind drop the others.
impl Codec for MemberMessage {
    fn encode(&self, out: &mut impl BufMut) {
        match *self {
            MemberMessage::Reads { level, asks } => (member_kind::READS, (level, asks)).encode(out),
            MemberMessage::Recovery(message) => (member_kind::RECOVERY, message).encode(out),
            MemberMessage::Probe(probe) => (member_kind::PROBE, probe).encode(out),
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        match u32::decode(bytes)? {
            member_kind::READS => {
                Codec::decode(bytes).map(|(level, asks)| MemberMessage::Reads { level, asks })
            }
            member_kind::RECOVERY => Codec::decode(bytes).map(MemberMessage::Recovery),
            member_kind::PROBE => Codec::decode(bytes).map(MemberMessage::Probe),
            _ => None,
        }
    }
}

fn put(kind: u8, channel: u32, body: &impl Codec, out: &mut impl BufMut) {
    (kind, channel).encode(out);
    body.encode(out);
}

/// Takes the version and the kind from the front.
fn take_kind(bytes: &mut Bytes) -> Option<u8> {
    let (version, kind) = decode::<(u8, u8)>(bytes)?;
    (version == WIRE_VERSION).then_some(kind)
}
