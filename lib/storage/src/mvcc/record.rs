//! The layout of the store in the engine: what each space has as keys and values.
//!
//! | space     | key                                     | value                                                   |
//! |-----------|-----------------------------------------|---------------------------------------------------------|
//! | Log       | main and sub revision                   | a put or delete: where the key's previous version is, user key, the new version unless it is the key's first |
//! |           | main and sub revision, user key         | a delete that may share its position: where the key's previous version is |
//! | Current   | user key                                | newest version, with its position                       |
//! | Past      | main and sub revision                   | superseded version that the `Log` does not have         |
//! | Milestone | escaped user key, main and sub revision | where the version before that change is                 |
//! | Lease     | lease id                                | time to live, and what remained of it at the last checkpoint |
//! | LeaseKey  | lease id, user key                      | nothing                                                 |
//! | Meta      | 0                                       | the store's state and its range tombstones (`state.rs`) |
//! |           | 1 and a name                            | an entry of the owner                                   |
//! |           | 2                                       | how far an import is (`import.rs`) |
//! |           | 3                                       | where the history of copied spans begins (`retention.rs`) |
//! |           | 4                                       | the size that a quota counts (`quota.rs`)               |
//! |           | 5                                       | the spans in which entries may be missing (`gaps.rs`)   |
//! |           | 6                                       | the entries whose values are damaged (`damage.rs`)      |
//! |           | 8 and a record                          | a deletion in a gap (`deletions.rs`) |
//! | Count     | 0 and the lowest key of a block         | number of user keys in the block (`key_counts.rs`)      |
//!
//! A read of newest versions touches `Current` only, and a page only its own entries. Each change
//! in `Log` points to the previous version of its key. Older versions are found by following these
//! pointers back from the newest one, or from a *milestone*, which is a copy of a pointer that can
//! be found by its key (`versions.rs`). Nothing has to be rebuilt at start.
//!
//! A user's value is at the end of each entry that has it. So an engine can keep one copy of it for
//! all of them ([`split`]), and the rest of an entry, its *head*, can be decoded without it.
//!
//! Numbers in keys are big-endian, so that they sort. A user key inside a longer key is escaped: a
//! zero byte becomes `00 ff`, and the end is `00 01`. So no encoded key is a prefix of another, and
//! encoded keys sort like the plain ones.
//!
//! Each value begins with a format byte, so that a later format can be recognized without rewriting
//! old values. Counts are plain four-byte numbers without one, because they can be computed again.

use bytes::Bytes;

use super::{
    KeyValue, LeaseId, Revision, StoreError,
    encoding::{DecodeError, Decoder, Input, put_bytes, put_signed, put_varint},
};
use crate::arena::Arena;
use crate::kv::{Entry, Head, Space, Span, Split};

/// Longest user key, in bytes. Even if escaping doubles it, it fits into an engine's key with its
/// revision.
pub const KEY_BYTES_MAX: usize = 32_000;

/// The format byte of every value.
pub(super) const FORMAT: u8 = 3;
// The kinds of entries in the `Log`.
const KIND_DELETE: u8 = 0;
const KIND_CREATE: u8 = 1;
const KIND_REPLACE: u8 = 2;
const KIND_REPLACE_WITH_MILESTONE: u8 = 3;
/// What a zero byte of a user key becomes within a longer key.
const ESCAPED_ZERO: [u8; 2] = [0, u8::MAX];
/// The end of a user key within a longer key.
const ESCAPED_END: [u8; 2] = [0, 1];
/// The first byte of the `Meta` keys of the owner's entries.
const OWNER_PREFIX: u8 = 1;
/// With this bit flipped, the bytes of lease ids sort as the signed numbers do.
const SIGN_BIT: u64 = 1 << 63;
/// The room reserved for a deletion beside its key: up to 12 bytes for a realistic position, and 3
/// for the length of the key.
const DELETION_BYTES: usize = 15;
const POSITION_BYTES: usize = 12;
/// Each version of a key whose number is a multiple of this has a milestone, and so has every
/// deletion. This limits the number of pointers that a read of the past follows.
const MILESTONE_VERSIONS: i64 = 16;

/// etcd's revision of a change: the store's revision, and the change's number within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// The revision of the store.
    pub main: Revision,
    /// The number of the change within the revision. The keys of a range tombstone share one, and
    /// so do those of any deletion in a divided keyspace.
    pub sub: u32,
}

impl Position {
    /// Appends the short form, which values use.
    pub fn put(self, out: &mut Vec<u8>) {
        put_signed(out, self.main);
        put_varint(out, u64::from(self.sub));
    }

    /// Reads the short form.
    pub fn take(decoder: &mut Decoder<impl Input>, what: &'static str) -> Result<Self, DecodeError> {
        Ok(Self { main: decoder.signed(what)?, sub: decoder.unsigned_32(what)? })
    }

    /// The key of the change in the `Log`, and of its version in `Past`.
    pub fn key(self) -> Bytes {
        Bytes::copy_from_slice(&self.encode())
    }

    /// As [`Position::key`], without an allocation.
    pub fn encode(self) -> [u8; POSITION_BYTES] {
        let mut out = [0; POSITION_BYTES];
        out[..8].copy_from_slice(&self.main.to_be_bytes());
        out[8..].copy_from_slice(&self.sub.to_be_bytes());
        out
    }

    fn decode(bytes: [u8; POSITION_BYTES]) -> Self {
        let [m0, m1, m2, m3, m4, m5, m6, m7, s0, s1, s2, s3] = bytes;
        Self {
            main: Revision::from_be_bytes([m0, m1, m2, m3, m4, m5, m6, m7]),
            sub: u32::from_be_bytes([s0, s1, s2, s3]),
        }
    }
}

/// Approximate encoded size of a version without its value.
const VERSION_BYTES: usize = 32;

/// A version of a key, without the key. `B` is a plain slice for a reader that keeps no part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version<B = Bytes> {
    /// The position of the put that wrote it.
    pub position: Position,
    pub create_revision: Revision,
    /// The number of puts since the key was created; 1 for its first version.
    pub version: i64,
    pub lease: LeaseId,
    pub value: B,
}

impl Version {
    pub fn into_key_value(self, key: Bytes) -> KeyValue {
        KeyValue {
            key,
            value: self.value,
            create_revision: self.create_revision,
            mod_revision: self.position.main,
            version: self.version,
            lease: self.lease,
        }
    }

    /// Whether the change that wrote it has a milestone.
    pub fn leaves_milestone(&self) -> bool {
        self.version % MILESTONE_VERSIONS == 0
    }

    /// The encoding in `Current`.
    pub fn encode_current(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.value.len() + VERSION_BYTES);
        self.encode_head(&mut out);
        out.extend_from_slice(&self.value);
        out.into()
    }

    /// Encodes all but the value, which follows.
    fn encode_head(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        self.position.put(out);
        put_signed(out, self.create_revision);
        put_signed(out, self.version);
        put_signed(out, self.lease);
    }

    /// The position of an encoded version.
    pub fn decode_position(bytes: &[u8]) -> Result<Position, DecodeError> {
        let mut decoder = Decoder::of(bytes);
        decoder.format("version", FORMAT)?;
        Position::take(&mut decoder, "mod revision")
    }
}

impl<B: Input> Version<B> {
    pub fn decode_current(bytes: B) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::of(bytes);
        decoder.format("version", FORMAT)?;
        let position = Position::take(&mut decoder, "mod revision")?;
        let create_revision = decoder.signed("create revision")?;
        let version = decoder.signed("version")?;
        let lease = decoder.signed("lease")?;
        Ok(Self { position, create_revision, version, lease, value: decoder.rest() })
    }
}

/// The newest version of a key, which a change is about to supersede.
pub(super) struct CurrentVersion {
    pub decoded: Version,
    /// The entry in `Current` from which it was decoded.
    pub entry: Bytes,
}

impl CurrentVersion {
    pub fn decode(entry: Bytes) -> Result<Self, StoreError> {
        let decoded = Version::decode_current(entry.clone()).map_err(damaged(Space::Current))?;
        Ok(Self { decoded, entry })
    }
}

/// The location of a superseded version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct VersionPointer {
    /// The position of the put that wrote the version, which is its key in either space.
    pub position: Position,
    /// Whether the version is in `Past`. Otherwise it is in the `Log`, with the put that wrote it.
    pub in_past: bool,
}

impl VersionPointer {
    /// The two places that the version at a position may have: in `Past`, and in `Log`.
    pub fn candidates(position: Position) -> [Self; 2] {
        [Self { position, in_past: true }, Self { position, in_past: false }]
    }

    /// The value of a `Milestone` entry.
    pub fn encode_milestone(self) -> Bytes {
        let mut out = vec![FORMAT];
        self.encode(&mut out);
        out.into()
    }

    pub fn decode_milestone(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format("milestone", FORMAT)?;
        let pointer = Self::decode(&mut decoder)?;
        decoder.finish()?;
        Ok(pointer)
    }

    /// Appends the position, with `in_past` as an extra lowest bit of the sub revision.
    fn encode(self, out: &mut Vec<u8>) {
        put_signed(out, self.position.main);
        put_varint(out, (u64::from(self.position.sub) << 1) | u64::from(self.in_past));
    }

    fn decode(decoder: &mut Decoder<impl Input>) -> Result<Self, DecodeError> {
        const WHAT: &str = "previous sub revision";
        let main = decoder.signed("previous main revision")?;
        let rest = decoder.varint(WHAT)?;
        let sub = u32::try_from(rest >> 1).map_err(|_| DecodeError::OutOfRange { what: WHAT })?;
        Ok(Self { position: Position { main, sub }, in_past: rest & 1 == 1 })
    }
}

/// The key of a `Milestone` entry.
pub(super) fn milestone_key(key: &[u8], position: Position) -> Bytes {
    let mut out = escape(key, POSITION_BYTES);
    out.extend_from_slice(&position.encode());
    out.into()
}

/// The milestones of the user keys of `span`.
pub(super) fn milestone_span(span: &Span) -> Span {
    Span {
        start: escape(&span.start, 0).into(),
        end: span.end.as_ref().map(|end| Bytes::from(escape(end, 0))),
    }
}

/// The milestones of `key` after `revision`.
pub(super) fn milestones_after(key: &[u8], revision: Revision) -> Span {
    let Span { end, .. } = Span::prefix(escape(key, 0).into());
    Span { start: milestone_key(key, Position { main: revision + 1, sub: 0 }), end }
}

/// The user key and position of a `Milestone` entry.
pub(super) fn split_milestone_key(bytes: &Bytes) -> Result<(Bytes, Position), DecodeError> {
    const WHAT: &str = "milestone key";
    let cut = bytes.len().checked_sub(POSITION_BYTES).ok_or(DecodeError::Truncated { what: WHAT })?;
    let mut position = [0; POSITION_BYTES];
    position.copy_from_slice(&bytes[cut..]);
    let escaped = bytes[..cut].strip_suffix(&ESCAPED_END).ok_or(DecodeError::Truncated { what: WHAT })?;
    // Most keys have no zero byte: they are shared, not copied.
    let key = if escaped.contains(&0) { unescape(escaped)?.into() } else { bytes.slice(..escaped.len()) };
    Ok((key, Position::decode(position)))
}

/// The escaped key, with room for `spare` further bytes.
fn escape(key: &[u8], spare: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + ESCAPED_END.len() + spare);
    let mut parts = key.split(|byte| *byte == 0);
    out.extend_from_slice(parts.next().unwrap_or_default());
    for part in parts {
        out.extend_from_slice(&ESCAPED_ZERO);
        out.extend_from_slice(part);
    }
    out.extend_from_slice(&ESCAPED_END);
    out
}

fn unescape(escaped: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let mut out = Vec::with_capacity(escaped.len());
    let mut bytes = escaped.iter();
    while let Some(byte) = bytes.next() {
        out.push(*byte);
        if *byte == 0 && bytes.next() != Some(&ESCAPED_ZERO[1]) {
            return Err(DecodeError::OutOfRange { what: "escape in a milestone key" });
        }
    }
    Ok(out)
}

/// An entry of the `Log`: one change of one key.
pub(super) struct LoggedChange<B = Bytes> {
    pub position: Position,
    pub deleted: bool,
    /// The key's version before the change, if there was one.
    pub previous: Option<VersionPointer>,
    /// Whether the change has a milestone.
    pub milestone: bool,
    pub key: B,
    /// The new version, encoded as in `Current`; none for a deletion and for a key's first version.
    pub version: Option<B>,
    /// The bytes that `version` lacks at its end, if only the head of the entry was read.
    pub omitted_bytes: usize,
    /// The entry's key in the `Log`.
    pub log_key: B,
}

/// The entries that a put writes.
pub(super) struct EncodedPut {
    /// The entry in the `Log`.
    pub logged: Entry,
    /// The entry in `Current`.
    pub current: Entry,
}

impl LoggedChange {
    /// The `Log` key of a deletion that may share its position with others. The user key makes it
    /// unique, and the entry's value then has an empty key.
    pub fn expanded_log_key(position: Position, key: &[u8]) -> Bytes {
        [&position.encode(), key].concat().into()
    }

    /// The `Log` entries from position `from` up to revision `end`, exclusive.
    pub fn span(from: Position, end: Revision) -> Span {
        Span { start: from.key(), end: Some(Position { main: end, sub: 0 }.key()) }
    }

    /// Encodes a put, for the `Log` and for `Current`. `pointer` leads to the previous version, and
    /// is `None` if the put creates the key. The two entries share the memory of the key, and of
    /// the version if both contain it.
    pub fn encode_put(
        arena: &mut Arena,
        pointer: Option<VersionPointer>,
        key: &[u8],
        version: &Version,
    ) -> EncodedPut {
        let kind = match pointer {
            None => KIND_CREATE,
            Some(_) if version.leaves_milestone() => KIND_REPLACE_WITH_MILESTONE,
            Some(_) => KIND_REPLACE,
        };

        // One allocation has the key of the `Log` entry, followed by its value: position, format,
        // kind, pointer, user key, and then the version unless it is the key's first.
        let has_version = pointer.is_some();
        // The offset at which the user key ends and the version begins.
        let mut key_end = 0;
        let write_head = |out: &mut Vec<u8>| {
            out.extend_from_slice(&version.position.encode());
            Self::encode(out, kind, pointer, key);
            key_end = out.len();
            if has_version {
                version.encode_head(out);
            }
        };
        let mut record = arena.store(write_head, if has_version { &version.value } else { &[] });

        let current = if has_version {
            record.slice(key_end..)
        } else {
            arena.store(|out| version.encode_head(out), &version.value)
        };
        let current_key = record.slice(key_end - key.len()..key_end);
        let log_key = record.split_to(POSITION_BYTES);
        EncodedPut { logged: (log_key, record), current: (current_key, current) }
    }

    /// Encodes a deletion, which always has a previous version.
    pub fn encode_delete(pointer: VersionPointer, key: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(key.len() + DELETION_BYTES);
        Self::encode(&mut out, KIND_DELETE, Some(pointer), key);
        out.into()
    }

    fn encode(out: &mut Vec<u8>, kind: u8, pointer: Option<VersionPointer>, key: &[u8]) {
        out.extend_from_slice(&[FORMAT, kind]);
        if let Some(pointer) = pointer {
            pointer.encode(out);
        }
        put_bytes(out, key);
    }

    /// Decodes an entry that may have been read without the user's value.
    pub fn decode_head((log_key, head): (Bytes, Head)) -> Result<Self, DecodeError> {
        Ok(Self { omitted_bytes: head.omitted_bytes, ..Self::decode((log_key, head.bytes))? })
    }

    /// The length of the whole encoded version; 0 without one.
    pub fn version_length(&self) -> usize {
        self.version.as_ref().map_or(0, Bytes::len) + self.omitted_bytes
    }
}

impl<B: Input> LoggedChange<B> {
    pub fn decode((log_key, value): (B, B)) -> Result<Self, DecodeError> {
        let mut position = Decoder::of(log_key.clone());
        let at = position.array::<POSITION_BYTES>("log key")?;
        // Only deletions that may share their position have their user key here.
        let expanded_key = position.rest();

        let mut decoder = Decoder::of(value);
        decoder.format("log entry", FORMAT)?;
        let kind = decoder.byte("kind of log entry")?;
        let pointer = match kind {
            KIND_CREATE => None,
            KIND_DELETE | KIND_REPLACE | KIND_REPLACE_WITH_MILESTONE => {
                Some(VersionPointer::decode(&mut decoder)?)
            }
            tag => return Err(DecodeError::UnknownTag { what: "kind of log entry", tag }),
        };
        let key = decoder.bytes("key of a log entry")?;

        let version = match kind {
            KIND_CREATE | KIND_DELETE => {
                decoder.finish()?;
                None
            }
            _ => Some(decoder.rest()),
        };
        Ok(Self {
            position: Position::decode(at),
            deleted: kind == KIND_DELETE,
            previous: pointer,
            milestone: matches!(kind, KIND_DELETE | KIND_REPLACE_WITH_MILESTONE),
            key: if expanded_key.is_empty() { key } else { expanded_key },
            version,
            omitted_bytes: 0,
            log_key,
        })
    }
}

/// The store's [`Layout`](crate::kv::Layout): the tail of an entry is the user's value, and its name
/// is the position of the version.
pub(super) fn split(space: Space, key: &Bytes, entry: &Bytes) -> Option<Split> {
    // The encoded version, which ends the entry, and the length of the user key right before it.
    let (encoded, key_bytes) = match space {
        Space::Log => {
            let change = LoggedChange::decode((&key[..], &entry[..])).ok()?;
            (change.version?, change.key.len())
        }
        Space::Current | Space::Past => (&entry[..], 0),
        _ => return None,
    };

    let version = Version::decode_current(encoded).ok()?;
    let key_end = entry.len() - encoded.len();
    let current_key = key_end.saturating_sub(key_bytes)..key_end;
    Some(Split {
        current_key,
        head_bytes: entry.len() - version.value.len(),
        name: version.position.encode(),
    })
}

/// The key of a lease in `Lease`, and the prefix of its keys in `LeaseKey`. Lease ids sort as
/// signed numbers.
pub(super) fn lease_key(id: LeaseId) -> Bytes {
    Bytes::copy_from_slice(&sortable(id))
}

/// The lease and the user key in a key of `LeaseKey`. For a key of `Lease`, the user key is empty.
pub(super) fn split_lease_key(bytes: Bytes) -> Result<(LeaseId, Bytes), DecodeError> {
    let mut decoder = Decoder::new(bytes);
    let id = u64::from_be_bytes(decoder.array("lease id")?) ^ SIGN_BIT;
    Ok((id as LeaseId, decoder.rest()))
}

/// The key of the entry in `LeaseKey` that attaches a user key to a lease.
pub(super) fn attachment_key(id: LeaseId, key: &[u8]) -> Bytes {
    [&sortable(id), key].concat().into()
}

/// A lease in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub ttl_seconds: i64,
    /// The time that remained at the last checkpoint, if there was one since the last renewal.
    pub remaining_seconds: Option<i64>,
}

impl Lease {
    /// The remaining time is appended only if there is one, because older programs read only leases
    /// without a checkpoint.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![FORMAT];
        put_signed(&mut out, self.ttl_seconds);
        if let Some(seconds) = self.remaining_seconds {
            put_signed(&mut out, seconds);
        }
        out.into()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format("lease", FORMAT)?;
        let ttl_seconds = decoder.signed("time to live")?;
        let remaining_seconds =
            if decoder.is_empty() { None } else { Some(decoder.signed("remaining time")?) };
        decoder.finish()?;
        Ok(Lease { ttl_seconds, remaining_seconds })
    }
}

fn sortable(id: LeaseId) -> [u8; 8] {
    (id as u64 ^ SIGN_BIT).to_be_bytes()
}

/// The `Meta` key of the owner's entry `name`.
pub fn meta_key(name: &[u8]) -> Bytes {
    [&[OWNER_PREFIX], name].concat().into()
}

/// Reports an entry that the store cannot have written.
pub(super) fn damaged(space: Space) -> impl Fn(DecodeError) -> StoreError {
    move |cause| StoreError::Engine(format!("an entry of space {} is damaged: {cause}", space.name()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Keys of a few byte values, zero and its neighbours among them, so that prefixes and escapes
    /// collide.
    fn awkward_key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![Just(0u8), Just(1), Just(2), Just(0xfe), Just(0xff)], 0..6)
    }

    proptest! {
        #[test]
        fn milestones_sort_by_key_then_position(
            a in awkward_key(), b in awkward_key(), main_a in 0i64..3, main_b in 0i64..3, sub in 0u32..3,
        ) {
            let (at_a, at_b) = (Position { main: main_a, sub }, Position { main: main_b, sub: 1 });
            let (left, right) = (milestone_key(&a, at_a), milestone_key(&b, at_b));
            prop_assert_eq!(left.cmp(&right), (&a, at_a).cmp(&(&b, at_b)));
            prop_assert_eq!(split_milestone_key(&left).unwrap(), (Bytes::from(a.clone()), at_a));
            let span = Span { start: a.clone().into(), end: Some(b.into()) };
            prop_assert_eq!(milestone_span(&span).contains(&left), span.contains(&a));
        }

        #[test]
        fn versions_come_back(main: i64, sub: u32, create_revision: i64, version: i64, lease: i64, value: Vec<u8>) {
            let position = Position { main, sub };
            let version = Version { position, create_revision, version, lease, value: value.into() };
            prop_assert_eq!(Version::decode_current(version.encode_current()), Ok(version.clone()));
            prop_assert_eq!(Version::decode_position(&version.encode_current()), Ok(position));
        }

        #[test]
        fn changes_come_back(
            main: i64, sub: u32, pointer: Option<(i64, u32, bool)>, key: Vec<u8>, number in 1i64..40, value: Vec<u8>, deleted: bool,
        ) {
            let position = Position { main, sub };
            let version = Version { position, create_revision: 1, version: number, lease: 0, value: value.into() };
            let pointer = pointer.map(|(main, sub, in_past)| VersionPointer { position: Position { main, sub }, in_past });
            let (value, current) = match pointer {
                Some(pointer) if deleted => (LoggedChange::encode_delete(pointer, &key), None),
                pointer => {
                    let EncodedPut { logged: (log_key, change), current: (current_key, current) } =
                        LoggedChange::encode_put(&mut Arena::default(), pointer, &key, &version);
                    prop_assert_eq!((log_key, &current_key[..]), (position.key(), &key[..]));
                    prop_assert_eq!(Version::decode_current(current.clone()), Ok(version.clone()));
                    (change, pointer.is_some().then_some(current))
                }
            };
            let found = LoggedChange::decode((position.key(), value)).unwrap();
            prop_assert_eq!((found.previous, found.deleted), (pointer, deleted && pointer.is_some()));
            prop_assert_eq!((&found.key, found.log_key, found.position), (&Bytes::from(key.clone()), position.key(), position));
            let leaves = pointer.is_some() && (deleted || version.leaves_milestone());
            prop_assert_eq!((found.version, found.milestone), (current, leaves));
            if let Some(pointer) = pointer && !key.is_empty() {
                prop_assert_eq!(VersionPointer::decode_milestone(pointer.encode_milestone()), Ok(pointer));
                let log_key = LoggedChange::expanded_log_key(position, &key);
                let found = LoggedChange::decode((log_key.clone(), LoggedChange::encode_delete(pointer, &[]))).unwrap();
                prop_assert_eq!((found.position, found.previous, found.key), (position, Some(pointer), key.into()));
                prop_assert_eq!(found.log_key, log_key);
            }
        }

        #[test]
        fn lease_ids_sort_and_come_back(a: i64, b: i64, key: Vec<u8>) {
            prop_assert_eq!(lease_key(a).cmp(&lease_key(b)), a.cmp(&b));
            prop_assert_eq!(split_lease_key(attachment_key(a, &key)).unwrap(), (a, Bytes::from(key)));
        }

        #[test]
        fn leases_come_back(ttl_seconds: i64, remaining_seconds: Option<i64>) {
            let lease = Lease { ttl_seconds, remaining_seconds };
            prop_assert_eq!(Lease::decode(lease.encode()), Ok(lease));
        }

        // Guarantee (hostile): Arbitrary bytes in a stored value never cause a panic.
        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = Version::decode_current(bytes.clone());
            let _ = VersionPointer::decode_milestone(bytes.clone());
            let _ = split_milestone_key(&bytes);
            let _ = split_lease_key(bytes.clone());
            let _ = LoggedChange::decode((bytes.clone(), bytes.clone()));
            let _ = Lease::decode(bytes);
        }
    }

    #[test]
    fn the_longest_key_fits_the_engine() {
        let worst = vec![0; KEY_BYTES_MAX];
        assert!(milestone_key(&worst, Position::default()).len() <= crate::kv::ENGINE_KEY_BYTES_MAX);
        assert!(attachment_key(1, &worst).len() <= crate::kv::ENGINE_KEY_BYTES_MAX);
    }
}
