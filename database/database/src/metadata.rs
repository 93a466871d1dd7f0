//! The metadata that a replica keeps in its store beside keys and leases. It changes atomically
//! with the data, and snapshots include it.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::SnapshotMeta;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{StoreError, View};

use crate::codec::{Codec, decode_stored, put_all};
use crate::shard_map::SpanSet;
use crate::{Attributes, Level, MemberList};

/// The last applied entry, with the membership at that entry.
pub(crate) const META_POINT: &[u8] = b"point";
/// The session table.
pub(crate) const META_SESSIONS: &[u8] = b"sessions";
/// The cluster's own state; missing until it changes for the first time.
pub(crate) const META_CLUSTER: &[u8] = b"cluster";
/// The attributes that members have published.
pub(crate) const META_MEMBERS: &[u8] = b"members";
/// The list of members; missing until it changes for the first time.
pub(crate) const META_MEMBERSHIP: &[u8] = b"membership";
/// The keys whose versions this member holds; missing while the keyspace is undivided.
pub(crate) const META_HELD: &[u8] = b"held";
/// The spans of keys that are in the store but not held: those of unfinished copies, and those that
/// were given up and are not cleared yet.
pub(crate) const META_UNHELD: &[u8] = b"unheld";

/// The keys whose versions a view has; `None` while the keyspace is undivided.
///
/// # Errors
/// When the store cannot be read.
pub fn held_keys_of<S: Reader>(view: &View<S>) -> Result<Option<SpanSet>, StoreError> {
    decode_stored(view.meta(META_HELD)?, "held keys")
}

/// Whether metadata of this name is the member's own, and so differs between members.
pub(crate) fn is_local(name: &[u8]) -> bool {
    [META_HELD, META_UNHELD].contains(&name)
}

/// The list of members as of a view; `None` if it never changed since the cluster was founded.
///
/// # Errors
/// When the store cannot be read.
pub fn member_list_of<S: Reader>(view: &View<S>) -> Result<Option<MemberList>, StoreError> {
    Ok(view.meta(META_MEMBERSHIP)?.and_then(MemberList::from_bytes))
}

/// The attributes of the members, as of a view.
///
/// # Errors
/// When the store cannot be read.
pub fn members_of<S: Reader>(view: &View<S>) -> Result<Vec<Attributes>, StoreError> {
    let bytes = view.meta(META_MEMBERS)?;
    Ok(by_member(bytes.and_then(Vec::from_bytes)).into_values().collect())
}

/// The binary form of [`META_POINT`]. It ends with the format level if that is above the first, so
/// programs that read only the first refuse it.
pub(crate) fn encode_point(point: &SnapshotMeta, level: Level) -> Bytes {
    let mut out = Vec::with_capacity(128);
    point.encode(&mut out);
    if level > Level::FIRST {
        out.push(level.0);
    }
    out.into()
}

/// Decodes what [`encode_point`] wrote; `None` for anything else. If the level is too new for this
/// program, the bytes after it are ignored.
pub(crate) fn decode_point(mut bytes: Bytes) -> Option<(SnapshotMeta, Level)> {
    let point = SnapshotMeta::decode(&mut bytes)?;
    let level = Level::decode(&mut bytes).unwrap_or(Level::FIRST);
    (bytes.is_empty() || level > Level::NEWEST).then_some((point, level))
}

/// The binary form of [`META_MEMBERS`].
pub(crate) fn encode_members(members: &BTreeMap<NodeId, Attributes>) -> Bytes {
    let mut out = Vec::new();
    put_all(members.values(), &mut out, Attributes::encode);
    out.into()
}

/// The attributes of [`META_MEMBERS`], by member.
pub(crate) fn by_member(members: Option<Vec<Attributes>>) -> BTreeMap<NodeId, Attributes> {
    members.into_iter().flatten().map(|attributes| (attributes.member, attributes)).collect()
}
