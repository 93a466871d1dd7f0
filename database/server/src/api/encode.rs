//! Encodes responses with many keys straight from the store's types.
//!
//! This saves a copy of every list of keys as wire messages, and a copy of each revision's events
//! for every watcher. The bytes equal those of the generated messages, which tests compare.
//!
//! In Protocol Buffers a field is a tag, followed by a number or by a length and that many bytes.
//! All tags here take one byte. The length of a nested message precedes it, so it is computed
//! before the message is written.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use synod_storage::mvcc::{Event, EventKind, KeyValue, RangeResponse};

use crate::proto::etcdserverpb as pb;

/// The numbers of the fields of a [`pb::RangeResponse`].
mod range_field {
    pub const HEADER: u8 = 1;
    pub const KVS: u8 = 2;
    pub const MORE: u8 = 3;
    pub const COUNT: u8 = 4;
}

/// The numbers of the fields of an event.
mod event_field {
    pub const KIND: u8 = 1;
    pub const KV: u8 = 2;
    pub const PREV_KV: u8 = 3;
}

/// The numbers of the fields of a key with its value.
mod kv_field {
    pub const KEY: u8 = 1;
    pub const CREATE_REVISION: u8 = 2;
    pub const MOD_REVISION: u8 = 3;
    pub const VERSION: u8 = 4;
    pub const VALUE: u8 = 5;
    pub const LEASE: u8 = 6;
}

/// The number of the field of a [`pb::WatchResponse`] that has its events.
const EVENTS_FIELD: u8 = 11;

/// The protobuf tag of a field that is a varint, whose wire type is 0.
const fn number_tag(field: u8) -> u8 {
    field << 3
}

/// The tag of a field with a length.
const fn length_tag(field: u8) -> u8 {
    field << 3 | 2
}

/// The response to a range request.
#[derive(Clone, Debug, Default)]
pub struct RangeAnswer {
    /// With `None`, the encoded response has no header.
    pub header: Option<pb::ResponseHeader>,
    /// The keys that were found, their count, and whether a limit has left some out.
    pub response: RangeResponse,
}

impl RangeAnswer {
    /// Encodes it as a [`pb::RangeResponse`].
    pub fn encode(&self, out: &mut BytesMut) {
        let RangeResponse { kvs, more, count } = &self.response;
        range_begin(self.header.as_ref(), out);
        range_keys(kvs, out);
        range_end(*more, *count, out);
    }

    /// Encodes it into a new buffer.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

/// Encodes the fields of a [`pb::RangeResponse`] before its keys.
pub fn range_begin(header: Option<&pb::ResponseHeader>, out: &mut BytesMut) {
    if let Some(header) = header {
        put_message(out, length_tag(range_field::HEADER), header);
    }
}

/// Encodes keys of a [`pb::RangeResponse`]. It may be called several times for one response.
pub fn range_keys(kvs: &[KeyValue], out: &mut BytesMut) {
    for kv in kvs {
        put_key_value(out, length_tag(range_field::KVS), kv);
    }
}

/// The length of what [`range_keys`] encodes.
pub fn range_keys_bytes(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(|kv| field_bytes(key_value_bytes(kv))).sum()
}

/// Encodes the fields after the keys.
pub fn range_end(more: bool, count: i64, out: &mut BytesMut) {
    put_number(out, range_field::MORE, i64::from(more));
    put_number(out, range_field::COUNT, count);
}

/// Encodes the events of a [`pb::WatchResponse`], with previous values only if `prev_kv` is set.
pub fn events(events: &[Event], prev_kv: bool) -> Bytes {
    // Each event with its encoded length, the number of its kind and its previous value. The
    // iterator runs twice: for the size of the buffer, and to fill it.
    let fields = events.iter().map(|event| {
        let before = if prev_kv { event.prev_kv.as_ref() } else { None };
        let kind = match event.kind {
            EventKind::Put => 0,
            EventKind::Delete => 1,
        };
        let length = number_bytes(kind)
            + field_bytes(key_value_bytes(&event.kv))
            + before.map_or(0, |kv| field_bytes(key_value_bytes(kv)));
        (length, kind, event, before)
    });

    let mut out = BytesMut::with_capacity(fields.clone().map(|(length, ..)| field_bytes(length)).sum());
    for (length, kind, event, before) in fields {
        out.put_u8(length_tag(EVENTS_FIELD));
        encode_varint(length as u64, &mut out);
        put_number(&mut out, event_field::KIND, kind);
        put_key_value(&mut out, length_tag(event_field::KV), &event.kv);
        if let Some(kv) = before {
            put_key_value(&mut out, length_tag(event_field::PREV_KV), kv);
        }
    }
    out.freeze()
}

fn put_message(out: &mut BytesMut, tag: u8, message: &impl Message) {
    out.put_u8(tag);
    message.encode_length_delimited(out).expect("the buffer grows");
}

fn put_key_value(out: &mut BytesMut, tag: u8, kv: &KeyValue) {
    let length = key_value_bytes(kv);
    out.reserve(field_bytes(length));
    out.put_u8(tag);
    encode_varint(length as u64, out);
    put_bytes(out, kv_field::KEY, &kv.key);
    put_number(out, kv_field::CREATE_REVISION, kv.create_revision);
    put_number(out, kv_field::MOD_REVISION, kv.mod_revision);
    put_number(out, kv_field::VERSION, kv.version);
    put_bytes(out, kv_field::VALUE, &kv.value);
    put_number(out, kv_field::LEASE, kv.lease);
}

/// The length of a key with its value as a message, without the tag and length prefix.
fn key_value_bytes(kv: &KeyValue) -> usize {
    bytes_bytes(&kv.key)
        + number_bytes(kv.create_revision)
        + number_bytes(kv.mod_revision)
        + number_bytes(kv.version)
        + bytes_bytes(&kv.value)
        + number_bytes(kv.lease)
}

/// Default values are left out, as Protocol Buffers do.
fn put_number(out: &mut BytesMut, field: u8, value: i64) {
    if value != 0 {
        out.put_u8(number_tag(field));
        encode_varint(value as u64, out);
    }
}

fn put_bytes(out: &mut BytesMut, field: u8, value: &[u8]) {
    if !value.is_empty() {
        out.put_u8(length_tag(field));
        encode_varint(value.len() as u64, out);
        out.extend_from_slice(value);
    }
}

/// The length of what `put_number` writes.
fn number_bytes(value: i64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value as u64) }
}

/// The length of what `put_bytes` writes.
fn bytes_bytes(value: &[u8]) -> usize {
    if value.is_empty() { 0 } else { field_bytes(value.len()) }
}

/// The length of a field with its tag and length prefix.
fn field_bytes(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::convert;
    use super::*;

    fn key_value() -> impl Strategy<Value = KeyValue> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from);
        let number = || prop_oneof![Just(0), 1..300_i64, any::<i64>()];
        (bytes(), bytes(), number(), number(), number(), number()).prop_map(
            |(key, value, create_revision, mod_revision, version, lease)| KeyValue {
                key,
                value,
                create_revision,
                mod_revision,
                version,
                lease,
            },
        )
    }

    fn event() -> impl Strategy<Value = Event> {
        (any::<bool>(), key_value(), prop::option::of(key_value())).prop_map(|(deletes, kv, prev_kv)| Event {
            kind: if deletes { EventKind::Delete } else { EventKind::Put },
            kv,
            prev_kv,
        })
    }

    proptest! {
        #[test]
        fn a_read_is_written_as_the_message_is(
            kvs in prop::collection::vec(key_value(), 0..5),
            (more, count, revision) in (any::<bool>(), 0..9_i64, prop::option::of(any::<i64>())),
        ) {
            let header = revision.map(|revision| pb::ResponseHeader { revision, member_id: 7, ..Default::default() });
            let response = RangeResponse { kvs, more, count };
            let mut written = BytesMut::new();
            RangeAnswer { header, response: response.clone() }.encode(&mut written);
            prop_assert_eq!(&written[..], convert::range_response(header, response.clone()).encode_to_vec());
            let mut keys = BytesMut::new();
            range_keys(&response.kvs, &mut keys);
            prop_assert_eq!(range_keys_bytes(&response.kvs), keys.len());
        }

        #[test]
        fn events_are_written_as_the_message_has_them(list in prop::collection::vec(event(), 1..4), prev_kv in any::<bool>()) {
            let expected = pb::WatchResponse {
                events: list.iter().map(|event| convert::event(event, prev_kv)).collect(),
                ..Default::default()
            };
            prop_assert_eq!(&events(&list, prev_kv)[..], expected.encode_to_vec());
        }
    }
}
