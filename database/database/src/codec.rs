//! The binary form of everything that a node stores or sends.
//!
//! Numbers are little-endian. A list, a set, a map or a text begins with its length, which has 32
//! bits. An option or an enum begins with one byte that names its variant. The macros `record!` and
//! `variants!` list the fields of a type once, in the order of their bytes, and generate both the
//! encoder and the decoder from that list. `field as form` encodes a field with the module `form`,
//! one of those at the end of this file, instead of with its type's own `Codec`.
//!
//! These bytes are in users' logs and stores, so a list of fields never changes: see
//! [`level`](crate::level).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use synod_machine::{NodeId, RequestId};
use synod_raft::{self as raft, Index, Term};
use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, KeyChange, KeyRange, Operation, StoreError};

/// A type with a binary form.
pub trait Codec: Sized {
    /// Appends the binary form.
    fn encode(&self, out: &mut impl BufMut);

    /// Decodes a value from the front of `bytes`. Returns `None` if there is no valid one.
    fn decode(bytes: &mut Bytes) -> Option<Self>;

    /// The binary form.
    fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(64);
        self.encode(&mut out);
        out.into()
    }

    /// Decodes a value that takes all of `bytes`.
    fn from_bytes(mut bytes: Bytes) -> Option<Self> {
        let value = Self::decode(&mut bytes)?;
        bytes.is_empty().then_some(value)
    }
}

/// The macros call this function and the next for a field that has no `as form`.
pub(crate) fn encode(value: &impl Codec, out: &mut impl BufMut) {
    value.encode(out);
}

pub(crate) fn decode<T: Codec>(bytes: &mut Bytes) -> Option<T> {
    T::decode(bytes)
}

/// Decodes a value from a store's metadata; `None` if the store has none. `name` is a plural that
/// describes the value in the error.
pub(crate) fn decode_stored<T: Codec>(stored: Option<Bytes>, name: &str) -> Result<Option<T>, StoreError> {
    stored.map(|bytes| T::from_bytes(bytes).ok_or_else(|| unknown_version(name))).transpose()
}

pub(crate) fn unknown_version(name: &str) -> StoreError {
    StoreError::Engine(format!("the store's {name} are not of this version"))
}

/// Gives a struct the binary form of these fields.
macro_rules! record {
    ($type:ty { $($field:tt $(as $form:ident)?),* $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn encode(&self, out: &mut impl bytes::BufMut) {
                $($crate::codec$(::$form)?::encode(&self.$field, out);)*
            }

            fn decode(bytes: &mut bytes::Bytes) -> Option<Self> {
                Some(Self { $($field: $crate::codec$(::$form)?::decode(bytes)?),* })
            }
        }
    };
}

/// Gives an enum the binary form of a tag and the fields of that variant. A variant may be listed
/// under several tags, and `tag if condition` then says which one is written.
macro_rules! variants {
    ($type:ty { $(
        $tag:literal $(if $guard:expr)? => $variant:ident
            $(($($item:ident $(as $item_form:ident)?),*))?
            $({ $($field:ident $(as $form:ident)?),* })?
    ),* $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn encode(&self, out: &mut impl bytes::BufMut) {
                match self {
                    $(Self::$variant $(($($item),*))? $({ $($field),* })? $(if $guard)? => {
                        out.put_u8($tag);
                        $($($crate::codec$(::$item_form)?::encode($item, out);)*)?
                        $($($crate::codec$(::$form)?::encode($field, out);)*)?
                    })*
                }
            }

            fn decode(bytes: &mut bytes::Bytes) -> Option<Self> {
                match $crate::codec::decode::<u8>(bytes)? {
                    $($tag => {
                        $($(let $item = $crate::codec$(::$item_form)?::decode(bytes)?;)*)?
                        $($(let $field = $crate::codec$(::$form)?::decode(bytes)?;)*)?
                        Some(Self::$variant $(($($item),*))? $({ $($field),* })?)
                    })*
                    _ => None,
                }
            }
        }
    };
}

pub(crate) use {record, variants};

/// Implements `Codec` for types from two expressions that look like closures:
/// `for Type: |value, out| encode, |bytes| decode;`. Type parameters stand before the `for`.
macro_rules! forms {
    ($(
        $(<$($part:ident $(: $bound:ident)?),*>)? for $type:ty:
            |$value:pat_param, $out:ident| $encode:expr, |$bytes:ident| $decode:expr;
    )*) => {$(
        impl$(<$($part: Codec $(+ $bound)?),*>)? Codec for $type {
            #[inline]
            fn encode(&self, $out: &mut impl BufMut) {
                let $value = self;
                $encode;
            }

            #[inline]
            fn decode($bytes: &mut Bytes) -> Option<Self> {
                $decode
            }
        }
    )*};
}

forms! {
    for u8: |number, out| out.put_u8(*number), |bytes| bytes.try_get_u8().ok();
    for u32: |number, out| out.put_u32_le(*number), |bytes| bytes.try_get_u32_le().ok();
    for u64: |number, out| out.put_u64_le(*number), |bytes| bytes.try_get_u64_le().ok();
    for i64: |number, out| out.put_i64_le(*number), |bytes| bytes.try_get_i64_le().ok();
    for bool:
        |flag, out| out.put_u8(u8::from(*flag)),
        |bytes| match u8::decode(bytes)? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        };
    for Duration:
        |time, out| out.put_u64_le(time.as_nanos() as u64),
        |bytes| decode(bytes).map(Duration::from_nanos);
    for String:
        |text, out| put_slice(text.as_bytes(), out),
        |bytes| String::from_utf8(take_slice(bytes)?.to_vec()).ok();
    // Decoding copies the bytes, so that a value which lives long does not keep a whole entry in
    // memory.
    for Bytes:
        |text, out| put_slice(text, out),
        |bytes| take_slice(bytes).map(|slice| Bytes::copy_from_slice(&slice));

    <A, B> for (A, B):
        |(first, second), out| {
            first.encode(out);
            second.encode(out)
        },
        |bytes| Some((decode(bytes)?, decode(bytes)?));
    <A, B, C> for (A, B, C):
        |(first, second, third), out| {
            first.encode(out);
            second.encode(out);
            third.encode(out)
        },
        |bytes| Some((decode(bytes)?, decode(bytes)?, decode(bytes)?));
    <T> for Option<T>:
        |option, out| {
            option.is_some().encode(out);
            present::encode(option, out)
        },
        |bytes| if decode(bytes)? { present::decode(bytes) } else { Some(None) };
    <T> for Box<T>: |value, out| T::encode(value, out), |bytes| decode(bytes).map(Box::new);
    <T> for Vec<T>: |list, out| put_all(list.iter(), out, T::encode), |bytes| take_all(bytes);
    <T: Ord> for BTreeSet<T>: |set, out| put_all(set.iter(), out, T::encode), |bytes| take_all(bytes);
    <K: Ord, V> for BTreeMap<K, V>:
        |map, out| put_all(map.iter(), out, |(key, value), out| {
            key.encode(out);
            value.encode(out)
        }),
        |bytes| take_all(bytes);

    for CopyCursor:
        |cursor, out| put_slice(&CopyCursor::encode(cursor), out),
        |bytes| CopyCursor::decode(decode(bytes)?).ok();

    // These have encodings of their own, and take all remaining bytes without a copy.
    for Operation:
        |operation, out| out.put_slice(&Operation::encode(operation)),
        |bytes| Operation::decode(std::mem::take(bytes)).ok();
    for raft::Message:
        |message, out| raft::wire::encode_message(message, out),
        |bytes| raft::wire::decode_message(std::mem::take(bytes)).ok();
    for raft::RecoveryMessage:
        |message, out| raft::wire::encode_recovery_message(message, out),
        |bytes| raft::wire::decode_recovery_message(std::mem::take(bytes)).ok();
    for raft::Write:
        |write, out| raft::wire::encode_write(write, out),
        |bytes| raft::wire::decode_write(std::mem::take(bytes)).ok();
}

record!(NodeId { 0 });
record!(RequestId { 0 });
record!(Index { 0 });
record!(Term { 0 });
record!(KeyRange { key, end });
record!(KeyChange { kv, sub_revision, deleted });
record!(Span { start, end });
record!(raft::EntryId { term, index });
record!(raft::Configuration { voters, outgoing, learners });
record!(raft::SnapshotMeta { index, term, configuration });

/// Appends the number of items, and each of them.
pub(crate) fn put_all<I: ExactSizeIterator, O: BufMut>(items: I, out: &mut O, put: impl Fn(I::Item, &mut O)) {
    out.put_u32_le(items.len() as u32);
    for item in items {
        put(item, out);
    }
}

/// Decodes what `put_all` wrote. The collection grows only with the items that are there, so a
/// false count cannot cause a large allocation.
fn take_all<T: Codec, C: FromIterator<T>>(bytes: &mut Bytes) -> Option<C> {
    let count = u32::decode(bytes)?;
    (0..count).map(|_| decode(bytes)).collect()
}

fn put_slice(slice: &[u8], out: &mut impl BufMut) {
    out.put_u32_le(slice.len() as u32);
    out.put_slice(slice);
}

pub(crate) fn take_slice(bytes: &mut Bytes) -> Option<Bytes> {
    let length = u32::decode(bytes)? as usize;
    take_bytes(bytes, length)
}

/// Takes so many bytes from the front, if there are as many.
fn take_bytes(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
    if length <= bytes.len() { Some(bytes.split_to(length)) } else { None }
}

/// A field without bytes. It has its default after decoding.
pub(crate) mod skipped {
    use super::*;

    pub fn encode<T>(_: &T, _: &mut impl BufMut) {}

    pub fn decode<T: Default>(_: &mut Bytes) -> Option<T> {
        Some(T::default())
    }
}

/// An optional last field, which earlier programs lack. No other value may follow it in the bytes.
/// It begins with a byte that is the tag of no message, so those programs stop reading there. A
/// field that has its default value is not written at all.
pub(crate) mod trailing {
    use super::*;

    const MARK: u8 = 0xff;

    pub fn encode<T: Codec + Default + PartialEq>(value: &T, out: &mut impl BufMut) {
        if *value != T::default() {
            out.put_u8(MARK);
            value.encode(out);
        }
    }

    pub fn decode<T: Codec + Default>(bytes: &mut Bytes) -> Option<T> {
        if bytes.first() != Some(&MARK) {
            return Some(T::default());
        }
        bytes.advance(1);
        T::decode(bytes)
    }
}

/// An option without its flag, for places where an earlier tag or flag shows that it has a value.
pub(crate) mod present {
    use super::*;

    pub fn encode(option: &Option<impl Codec>, out: &mut impl BufMut) {
        if let Some(value) = option {
            value.encode(out);
        }
    }

    /// As in every `decode`, the outer `None` stands for bad bytes. The inner option is the field.
    pub fn decode<T: Codec>(bytes: &mut Bytes) -> Option<Option<T>> {
        T::decode(bytes).map(Some)
    }
}

/// A text whose length has 16 bits. A longer one is cut.
pub(crate) mod short_text {
    use super::*;

    pub fn encode(text: &str, out: &mut impl BufMut) {
        // Half a character could not be decoded, and such an entry would stop every replica.
        let length = text.floor_char_boundary(usize::from(u16::MAX));
        out.put_u16_le(length as u16);
        out.put_slice(&text.as_bytes()[..length]);
    }

    pub fn decode(bytes: &mut Bytes) -> Option<String> {
        let length = usize::from(bytes.try_get_u16_le().ok()?);
        let text = take_bytes(bytes, length)?;
        String::from_utf8(text.to_vec()).ok()
    }
}

/// Up to [`urls::MAX`] short texts, whose number has 16 bits. Further ones are left out.
pub(crate) mod urls {
    use super::*;

    pub const MAX: usize = 64;

    pub fn encode(urls: &[String], out: &mut impl BufMut) {
        out.put_u16_le(urls.len().min(MAX) as u16);
        for url in urls.iter().take(MAX) {
            short_text::encode(url, out);
        }
    }

    pub fn decode(bytes: &mut Bytes) -> Option<Vec<String>> {
        let count = bytes.try_get_u16_le().ok().filter(|count| usize::from(*count) <= MAX)?;
        (0..count).map(|_| short_text::decode(bytes)).collect()
    }
}

/// A list of envelopes, which are decoded as slices of the input.
pub(crate) mod envelopes {
    use super::*;

    pub(crate) use super::encode;

    /// A longer list is not decoded.
    const MAX: u32 = 1 << 16;

    pub fn decode(bytes: &mut Bytes) -> Option<Vec<Bytes>> {
        let count = u32::decode(bytes).filter(|count| *count <= MAX)?;
        (0..count).map(|_| take_slice(bytes)).collect()
    }
}
