//! The binary form of messages to peers and of writes to the log.
//!
//! A version byte and a kind byte come first. Most kinds continue with a *channel* of 32 bits,
//! which is 0 except for the messages of shards and repairs. All numbers are little-endian. Decoded
//! payloads are slices of the input.

use bytes::{BufMut, Bytes, BytesMut};

use super::{MemberMessage, Message, Write};
use crate::codec::{Codec, decode, envelopes, record};
use crate::shard_messages::ShardMessages;
use crate::{LeaseTime, Level};

/// The version of the encoding of messages and writes.
pub const WIRE_VERSION: u8 = 1;

/// The channel of all but the messages of shards and repairs.
const MAIN: u32 = 0;
/// The channel of the messages of shards.
const SHARDS: u32 = u32::MAX;
/// The channel of the messages of repairs.
const REPAIRS: u32 = u32::MAX - 1;

impl Message {
    /// Appends the binary form.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(WIRE_VERSION);
        match self {
            Message::Raft(message) => put(0, MAIN, message, out),
            Message::Forward(envelopes) => put(1, MAIN, envelopes, out),
            Message::Expedite => put(1, MAIN, &Vec::<Bytes>::new(), out),
            Message::Shards(ShardMessages(bytes)) => put(1, SHARDS, &vec![bytes.clone()], out),
            Message::Lease { boot, id, lease, renew } => put(2, MAIN, &((*boot, *id), (*lease, *renew)), out),
            Message::LeaseAnswer { boot, id, lease, time } => {
                put(3, MAIN, &((*boot, *id), (*lease, *time)), out)
            }
            Message::LeaseRefused { boot, id } => put(4, MAIN, &(*boot, *id), out),
            Message::Member(message) => (5u8, *message).encode(out),
            Message::Repair(message) => put(1, REPAIRS, &vec![message.to_bytes()], out),
        }
    }

    /// Decodes a message. `None` for anything that [`Message::encode`] did not write.
    pub fn decode(mut bytes: Bytes) -> Option<Message> {
        let kind = take_kind(&mut bytes)?;
        if kind == 5 {
            return Codec::from_bytes(bytes).map(Message::Member);
        }
        match (kind, decode(&mut bytes)?) {
            (0, MAIN) => Codec::from_bytes(bytes).map(Message::Raft),
            (1, channel) => match (channel, envelopes::decode(&mut bytes).filter(|_| bytes.is_empty())?) {
                (MAIN, envelopes) if envelopes.is_empty() => Some(Message::Expedite),
                (MAIN, envelopes) => Some(Message::Forward(envelopes)),
                (REPAIRS, one) => {
                    <[_; 1]>::try_from(one).ok().and_then(|[it]| Codec::from_bytes(it)).map(Message::Repair)
                }
                (SHARDS, one) => <[_; 1]>::try_from(one).ok().map(|[it]| Message::Shards(ShardMessages(it))),
                _ => None,
            },
            (2, MAIN) => Codec::from_bytes(bytes).map(|((boot, id), (lease, renew))| Message::Lease {
                boot,
                id,
                lease,
                renew,
            }),
            (3, MAIN) => Codec::from_bytes(bytes).map(|((boot, id), (lease, time))| Message::LeaseAnswer {
                boot,
                id,
                lease,
                time,
            }),
            (4, MAIN) => Codec::from_bytes(bytes).map(|(boot, id)| Message::LeaseRefused { boot, id }),
            _ => None,
        }
    }
}

impl Write {
    /// Appends the binary form.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(WIRE_VERSION);
        match self {
            Write::Raft(write) => put(0, MAIN, write, out),
            Write::Boot { number } => (1u8, *number).encode(out),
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
            0 if decode(&mut bytes) == Some(MAIN) => Codec::from_bytes(bytes).map(Write::Raft),
            1 => Codec::from_bytes(bytes).map(|number| Write::Boot { number }),
            _ => None,
        }
    }
}

record!(LeaseTime { granted, remaining });
record!(Level { 0 });

/// Its kind has 32 bits. Versions that know only the first kind drop the others.
impl Codec for MemberMessage {
    fn encode(&self, out: &mut impl BufMut) {
        match *self {
            MemberMessage::Reads { level, asks } => (0u32, (level, asks)).encode(out),
            MemberMessage::Recovery(message) => (1u32, message).encode(out),
            MemberMessage::Probe(probe) => (2u32, probe).encode(out),
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        match u32::decode(bytes)? {
            0 => Codec::decode(bytes).map(|(level, asks)| MemberMessage::Reads { level, asks }),
            1 => Codec::decode(bytes).map(MemberMessage::Recovery),
            2 => Codec::decode(bytes).map(MemberMessage::Probe),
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
    decode(bytes).and_then(|(version, kind): (u8, u8)| (version == WIRE_VERSION).then_some(kind))
}
