//! The hash that etcd's `HashKV` would give for the content of a store.
//!
//! etcd keeps its history in a bucket named `key`, with one entry for each change. The hash is the
//! CRC-32C of that name and of the entries up to a revision. Of those up to the compacted revision,
//! only the *live* versions count, which are still the newest of their keys. If no key exists at
//! all, etcd counts every version that the compaction has kept.

use std::collections::HashMap;
use std::path::PathBuf;

use prost::Message as _;
use synod_api::mvccpb::KeyValue;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyChange, View};

use super::export::{ExportError, SORT_BYTES_MAX, push, visit_changes};
use super::sorter::{Sorted, Sorter};

/// The position of the last change of each key, from the compacted revision on; empty before the
/// first compaction.
///
/// Earlier changes need no entry. `View::changes` gives an earlier version only if it was the
/// newest at the compaction, so whatever has replaced it is in this map.
type LastChanges = HashMap<Box<[u8]>, Position>;

/// The place of a change in the history. Positions are compared by their fields, in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: i64,
    /// The index of the change within that revision.
    sub_revision: i64,
}

/// Hashes up to a revision (0 or less: the newest). Large stores are sorted in `directory`. The
/// keys that have changed since the compaction stay in memory. `revision_bumps` are the entries of
/// etcd's file that only raised its revision.
///
/// # Errors
/// When the view does not have the revision, or a disk fails.
pub fn etcd_hash<S: Reader>(
    view: &View<S>,
    revision_bumps: &[KeyChange],
    requested: i64,
    directory: PathBuf,
) -> Result<u32, ExportError> {
    let compacted = view.compacted();
    let revision = view.resolve(requested)?;
    let mut sorter = Sorter::new(directory, SORT_BYTES_MAX);
    let mut last_changes = LastChanges::new();
    let mut add = |change: KeyChange| {
        let main = change.kv.mod_revision;
        if main > revision {
            return Ok(());
        }
        if compacted > 0 && main >= compacted {
            let at = Position { revision: main, sub_revision: i64::from(change.sub_revision) };
            let last = last_changes.entry(Box::<[u8]>::from(&change.kv.key[..])).or_insert(at);
            *last = at.max(*last);
        }
        push(&mut sorter, change)
    };
    revision_bumps.iter().cloned().try_for_each(&mut add)?;
    view.changes(add)?;
    hash_changes(&sorter.finish(), &last_changes, compacted)
}

/// Hashes those of the changes that etcd counts, in the order of their positions.
fn hash_changes(changes: &Sorted, last_changes: &LastChanges, compacted: i64) -> Result<u32, ExportError> {
    // Whether any key exists is known only at the end, so both hashes are computed.
    let mut hash = crc32c::crc32c(b"key");
    let mut hash_if_empty = hash;
    let mut is_empty = true;
    visit_changes(changes, |at, value| {
        let key = KeyValue::decode(value.clone()).map_err(std::io::Error::other)?.key;
        let position = Position { revision: at.main, sub_revision: at.sub };
        // Whether this version is the newest of its key at the requested revision. Before the first
        // compaction that makes no difference, and every version counts as live.
        let is_live = !at.deleted && last_changes.get(&key[..]).is_none_or(|last| *last <= position);
        let append = |hash| crc32c::crc32c_append(crc32c::crc32c_append(hash, &at.encode()), &value);
        let is_after_compaction = at.main > compacted;
        if is_live {
            is_empty = false;
        }
        if is_after_compaction || is_live {
            hash = append(hash);
        }
        // Once a key is known to exist, the second hash is no longer needed.
        if is_empty && (is_after_compaction || !at.deleted) {
            hash_if_empty = append(hash_if_empty);
        }
        Ok(())
    })?;
    Ok(if is_empty { hash_if_empty } else { hash })
}
