//! Writes a store as a snapshot of etcd.
//!
//! etcd's file has all changes in the order of their revisions, and this store has most of them in
//! the order of their keys. So they are sorted first ([`Sorter`]). The file itself is sent as it is
//! made.

use std::io;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use ring::digest;
use synod_api::mvccpb;
use synod_database::auth::auth_of;
use synod_storage::bbolt::{self, Buckets};
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyChange, KeyValue, StoreError, View};

use super::sorter::{Sorted, Sorter};
use super::{
    BUCKETS, FINISHED_COMPACTION, INDEX, Lease, REVISION_MARK, RevisionKey, SCHEDULED_COMPACTION, TERM, users,
};

/// The approximate memory limit for the changes. More are sorted on disk.
pub(super) const SORT_BYTES_MAX: usize = 64 << 20;
/// The approximate size of a piece.
const PIECE_BYTES: usize = 256 << 10;
/// The size of a *position* in the sorter's keys: a revision, and the index of a change within it.
const POSITION_BYTES: usize = 12;

/// Why a snapshot was not written.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The temporary file cannot be used.
    #[error("a snapshot in etcd's format cannot be made: {0}")]
    Sort(#[from] io::Error),
    /// The receiver has gone.
    #[error("the receiver is gone")]
    Gone,
}

/// Passes a snapshot to `write`, piece by piece, until that returns `false`. Large stores are
/// sorted in a temporary file in `directory`.
///
/// # Errors
/// When the store cannot be read, or the disk has no room.
pub fn export<S: Reader>(
    view: &View<S>,
    directory: PathBuf,
    write: impl FnMut(Bytes) -> bool,
) -> Result<(), ExportError> {
    export_changes(view, directory, |add| view.changes(add), write)
}

/// Takes each change of a snapshot, in any order.
type Add<'a> = &'a mut dyn FnMut(KeyChange) -> Result<(), ExportError>;

/// As [`export`], but the keys come from `changes`, and only the shared state from the view.
///
/// # Errors
/// As [`export`], and those of `changes`.
pub fn export_changes<S: Reader, E: From<ExportError>>(
    view: &View<S>,
    directory: PathBuf,
    changes: impl FnOnce(Add<'_>) -> Result<(), E>,
    write: impl FnMut(Bytes) -> bool,
) -> Result<(), E> {
    let mut sorter = Sorter::new(directory, SORT_BYTES_MAX);
    let mut newest = view.compacted().max(1);
    changes(&mut |change| {
        newest = newest.max(change.kv.mod_revision);
        push(&mut sorter, change)
    })?;
    // etcd takes the revision of a file from its last change, so the newest revision needs one. If
    // it has none, it gets the deletion of `REVISION_MARK`, a key that never existed.
    if newest < view.revision() {
        let kv = KeyValue { key: REVISION_MARK.into(), mod_revision: view.revision(), ..KeyValue::default() };
        push(&mut sorter, KeyChange { kv, sub_revision: 0, deleted: true })?;
    }
    Ok(write_file(view, sorter.finish(), write)?)
}

fn write_file<S: Reader>(
    view: &View<S>,
    changes: Sorted,
    mut write: impl FnMut(Bytes) -> bool,
) -> Result<(), ExportError> {
    let leases = view.leases()?;
    let auth = auth_of(view)?;
    let mut digest = digest::Context::new(&digest::SHA256);
    let mut piece = BytesMut::new();
    let mut send = |piece: &mut BytesMut| {
        let is_taken = write(piece.split().freeze());
        if is_taken { Ok(()) } else { Err(ExportError::Gone) }
    };
    bbolt::write(
        |buckets| {
            for bucket in BUCKETS {
                buckets.begin(bucket)?;
                match *bucket {
                    "key" => visit_changes(&changes, |at, value| buckets.put(at.encode().into(), value))?,
                    "lease" => write_leases(buckets, &leases)?,
                    "meta" => write_meta(buckets, view)?,
                    other => users::write(other, buckets, &auth)?,
                }
            }
            Ok(())
        },
        |page| {
            digest.update(&page);
            piece.extend_from_slice(&page);
            if piece.len() < PIECE_BYTES { Ok(()) } else { send(&mut piece) }
        },
    )?;
    piece.extend_from_slice(digest.finish().as_ref());
    send(&mut piece)
}

/// Adds a change to the sorter, with the value that etcd's file has for it. The sorter's key is its
/// position. For a deletion the deleted key follows, because all keys of one deletion may have the
/// same position.
pub(super) fn push(
    sorter: &mut Sorter,
    KeyChange { kv, sub_revision, deleted }: KeyChange,
) -> Result<(), ExportError> {
    let mut at = Vec::with_capacity(POSITION_BYTES + if deleted { kv.key.len() } else { 0 });
    at.extend_from_slice(&kv.mod_revision.to_be_bytes());
    at.extend_from_slice(&sub_revision.to_be_bytes());
    // etcd stores only the key of a deletion. A change without a key is the entry that etcdutl
    // writes for `--bump-revision`, which has no other field either.
    let value = if deleted || kv.key.is_empty() {
        at.extend_from_slice(&kv.key);
        mvccpb::KeyValue { key: kv.key, ..Default::default() }
    } else {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
        mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease }
    };
    Ok(sorter.push(at.into(), value.encode_to_vec().into())?)
}

/// Visits the entries of the bucket `key`.
pub(super) fn visit_changes(
    changes: &Sorted,
    mut visit: impl FnMut(RevisionKey, Bytes) -> Result<(), ExportError>,
) -> Result<(), ExportError> {
    let mut last_main = 0;
    let mut last_sub = 0;
    changes.visit(|at, value| {
        let Some((main, rest)) = at.split_first_chunk() else { return Ok(()) };
        let Some((sub, key)) = rest.split_first_chunk() else { return Ok(()) };
        let main = i64::from_be_bytes(*main);
        let mut sub = i64::from(u32::from_be_bytes(*sub));
        // Deletions that share a position are numbered here.
        if main == last_main && sub <= last_sub {
            sub = last_sub + 1;
        }
        last_main = main;
        last_sub = sub;
        // Only a deletion has a key behind its position.
        visit(RevisionKey { main, sub, deleted: !key.is_empty() }, value)
    })
}

fn write_leases(buckets: &mut Buckets<'_, ExportError>, leases: &[(i64, i64)]) -> Result<(), ExportError> {
    // Keys sort as bytes, and the store's leases as signed numbers.
    let (negative, positive): (Vec<_>, Vec<_>) = leases.iter().partition(|(id, _)| *id < 0);
    for (id, ttl) in positive.into_iter().chain(negative) {
        let lease = Lease { id, ttl }.encode_to_vec();
        buckets.put(Bytes::copy_from_slice(&id.to_be_bytes()), lease.into())?;
    }
    Ok(())
}

fn write_meta<S: Reader>(buckets: &mut Buckets<'_, ExportError>, view: &View<S>) -> Result<(), ExportError> {
    buckets.put(INDEX.into(), Bytes::copy_from_slice(&view.applied_index().to_be_bytes()))?;
    if view.compacted() > 0 {
        let compacted = RevisionKey { main: view.compacted(), sub: 0, deleted: false }.encode();
        buckets.put(FINISHED_COMPACTION.into(), compacted.clone().into())?;
        buckets.put(SCHEDULED_COMPACTION.into(), compacted.into())?;
    }
    // etcd begins a new log when it restores.
    buckets.put(TERM.into(), Bytes::copy_from_slice(&1u64.to_be_bytes()))
}
