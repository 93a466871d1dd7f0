//! The binary form of the released [`Message`] and [`Write`], which name their groups.

#![allow(missing_docs, reason = "the functions are documented at `node::Message` and `node::Write`")]

use bytes::{BufMut, Bytes, BytesMut};

use super::types::{GroupId, Message, Write};
use crate::codec::{Codec, record, variants};

pub use crate::node::WIRE_VERSION;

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

#[deprecated(note = "use `node::Message::encode`")]
pub fn encode_message(message: &Message, out: &mut BytesMut) {
    out.put_u8(WIRE_VERSION);
    message.encode(out);
}

#[deprecated(note = "use `node::Message::decode`")]
pub fn decode_message(bytes: Bytes) -> Option<Message> {
    decode_versioned(bytes)
}

#[deprecated(note = "use `node::Write::encode`")]
pub fn encode_write(write: &Write, out: &mut BytesMut) {
    out.put_u8(WIRE_VERSION);
    write.encode(out);
}

#[deprecated(note = "use `node::Write::to_record`")]
pub fn record_of(write: &Write) -> Bytes {
    let mut record = BytesMut::new();
    encode_write(write, &mut record);
    record.freeze()
}

#[deprecated(note = "use `node::Write::decode`")]
pub fn decode_write(bytes: Bytes) -> Option<Write> {
    decode_versioned(bytes)
}

fn decode_versioned<T: Codec>(mut bytes: Bytes) -> Option<T> {
    u8::decode(&mut bytes).filter(|version| *version == WIRE_VERSION)?;
    T::from_bytes(bytes)
}
