//! The hash that etcd's `HashKV` would give for the content of a store.
//!
//! It is the CRC-32C of the word `key` and of that bucket's entries up to a revision. Of those up
//! to the compacted revision, only the versions count that are still the newest of their keys.
//! If no key exists at all, etcd counts every version that the compaction has kept.

use std::collections::HashMap;
use std::path::PathBuf;

use prost::Message as _;
use synod_api::mvccpb::KeyValue;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyChange, View};

use super::export::{ExportError, SORT_BYTES_MAX, push, visit_changes};
use super::sorter::Sorter;

/// Hashes up to a revision (0 or less: the newest). Large stores are sorted in `directory`. The
/// keys that have changed since the compaction stay in memory. `marks` are the entries of etcd's
/// file that only raised its revision.
///
/// # Errors
/// When the view does not have the revision, or a disk fails.
pub fn etcd_hash<S: Reader>(
    view: &View<S>,
    marks: &[KeyChange],
    requested: i64,
    directory: PathBuf,
) -> Result<u32, ExportError> {
    let (compacted, revision) = (view.compacted(), view.resolve(requested)?);
    let (mut sorter, mut last_changes) = (Sorter::new(directory, SORT_BYTES_MAX), HashMap::new());
    let mut add = |change: KeyChange| {
        let at = (change.kv.mod_revision, i64::from(change.sub_revision));
        if at.0 > revision {
            return Ok(());
        }
        if compacted > 0 && at.0 >= compacted {
            let last = last_changes.entry(Box::<[u8]>::from(&change.kv.key[..])).or_insert(at);
            *last = at.max(*last);
        }
        push(&mut sorter, change)
    };
    marks.iter().cloned().try_for_each(&mut add)?;
    view.changes(add)?;
    let ([mut hash, mut hash_if_empty], mut is_empty) = ([crc32c::crc32c(b"key"); 2], true);
    visit_changes(&sorter.finish(), |at, value| {
        let key = KeyValue::decode(value.clone()).map_err(std::io::Error::other)?.key;
        let is_live = !at.deleted && last_changes.get(&key[..]).is_none_or(|last| *last <= (at.main, at.sub));
        let append = |hash| crc32c::crc32c_append(crc32c::crc32c_append(hash, &at.encode()), &value);
        is_empty &= !is_live;
        if at.main > compacted || is_live {
            hash = append(hash);
        }
        if is_empty && (at.main > compacted || !at.deleted) {
            hash_if_empty = append(hash_if_empty);
        }
        Ok(())
    })?;
    Ok(if is_empty { hash_if_empty } else { hash })
}
