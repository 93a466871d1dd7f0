//! The binary form of messages to peers and of writes to the log.
//!
//! A version byte, a kind byte, the group, and then the body; all numbers are little-endian.
//! Decoded payloads are slices of the input.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Codec, record, variants};
use crate::{GroupId, LeaseTime, Level, MemberMessage, Message, Write};

/// Version of the encoding of messages and writes.
pub const WIRE_VERSION: u8 = 1;

variants!(Message {
    0 => Raft { group, message },
    1 => Forward { group, envelopes as envelopes },
    2 => Lease { group, boot, id, lease, renew },
    3 => LeaseAnswer { group, boot, id, lease, time },
    4 => LeaseRefused { group, boot, id },
    5 => Member(message),
});
variants!(Write { 0 => Raft { group, write }, 1 => Boot { number } });
record!(GroupId { 0 });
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

/// Appends the binary form of a message.
pub fn encode_message(message: &Message, out: &mut BytesMut) {
    out.put_u8(WIRE_VERSION);
    message.encode(out);
}

/// Decodes a message. `None` for anything that [`encode_message`] did not write.
pub fn decode_message(bytes: Bytes) -> Option<Message> {
    decode_versioned(bytes)
}

/// Appends the binary form of a write.
pub fn encode_write(write: &Write, out: &mut BytesMut) {
    out.put_u8(WIRE_VERSION);
    write.encode(out);
}

/// The binary form of a write: a record of the log.
pub fn record_of(write: &Write) -> Bytes {
    let mut record = BytesMut::new();
    encode_write(write, &mut record);
    record.freeze()
}

/// Decodes a write. `None` for anything that [`encode_write`] did not write.
pub fn decode_write(bytes: Bytes) -> Option<Write> {
    decode_versioned(bytes)
}

fn decode_versioned<T: Codec>(mut bytes: Bytes) -> Option<T> {
    u8::decode(&mut bytes).filter(|version| *version == WIRE_VERSION)?;
    T::from_bytes(bytes)
}
