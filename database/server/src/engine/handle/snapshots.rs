//! Takes a snapshot while the member serves, and hashes one that was saved.
//!
//! A snapshot is written from one view, in Synod's format or in etcd's. In an undivided (*whole*)
//! keyspace that view has all keys, and is first checked for damage (`readable`). In a divided one
//! the keys come in *pages* from the members that hold them, and the client may name lost shards to
//! leave out.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::held_keys_of;
use synod_database::shard_map::{ShardError, ShardMap, SpanSet};
use synod_datadir::etcd_files::{ExportError, export, export_changes};
use synod_datadir::free_space::space_of;
use synod_datadir::salvage::Salvaged;
use synod_datadir::{RestoreError, StoreView, snapshot_file};
use synod_storage::mvcc::{Revision, RevisionHash, StoreError};
use tokio::sync::mpsc;

use super::pages::Pages;
use super::{MemberHandle, fold};
use crate::engine::background;
use crate::engine::state::Shared;
use crate::member_api::{HashKv, Pieces, RequestError, SnapshotFormat};

/// How long a snapshot waits for repairs, and how often it looks whether they have ended.
const REPAIR_WAIT: Duration = Duration::from_secs(120);
const REPAIR_POLL: Duration = Duration::from_millis(50);
/// The words for what a snapshot lacks must fit into the trailer of its response.
const LEFT_OUT_BYTES_MAX: usize = 2 << 10;
/// A copy of the sound keys leaves this much of the disk to the log and the store.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// The hash of the keys in a snapshot or in a file of etcd, up to `revision` (0 for the newest), as
/// a member would give it. The file is unpacked in the directory for temporary files.
///
/// # Errors
/// When the file cannot be restored there, or does not have the revision.
pub fn hash_file(path: &Path, revision: Revision) -> Result<HashKv, RestoreError> {
    let (newest, RevisionHash { hash, compacted, revision }) = synod_datadir::hash_file(path, revision)?;
    Ok(HashKv { hash: fold(hash), revision: newest, hash_revision: revision, compacted })
}

impl MemberHandle {
    /// Begins a snapshot on a thread of its own, and returns its pieces. `lost` names the shards to
    /// leave out: the plan of the shard map that the client has seen, and their ranks in that map.
    pub(super) fn begin_snapshot(
        &self,
        format: SnapshotFormat,
        lost: Option<(u64, &[usize])>,
    ) -> Result<Pieces, RequestError> {
        self.shared.alarms.check_read()?;
        let busy = |_| RequestError::TooManyRequests;
        let permit = Arc::clone(&self.shared.store.snapshots).try_acquire_owned().map_err(busy)?;
        let view = self.view_to_save()?;
        let is_whole = held_keys_of(&*view)?.is_none();
        let lost = match lost {
            Some((planned, ranks)) => keys_of(&view, planned, ranks)?,
            None => SpanSet::default(),
        };

        let (pieces, receiver) = mpsc::channel(1);
        let handle = self.clone();
        let metrics = Arc::clone(&self.shared.metrics);
        let began = Instant::now();
        background::spawn("synod-copy", move || {
            let write = |piece| {
                let is_taken = pieces.blocking_send(Ok(piece)).is_ok();
                metrics.rpc.streams().snapshot_responses.add(u64::from(is_taken));
                is_taken
            };
            // A panic has to become an error, or the client would take the pieces so far for the
            // whole snapshot.
            let copied = background::catch_panic(|| {
                let view = if is_whole { readable(&handle, view)? } else { Readable::Own(view) };
                save(handle, view.view(), format, lost, write)?;
                view.completeness()
            })
            .unwrap_or_else(|panic| Err(RequestError::Internal(format!("the copy failed: {panic}"))));
            metrics.backup_seconds.observe(began.elapsed().as_secs_f64());
            if let Err(error) = copied {
                // The receiver may be gone.
                let _ = pieces.blocking_send(Err(error));
            }
            drop(permit);
        })?;
        Ok(receiver)
    }

    /// The view for a snapshot. It fails while a move or a standby has only a part of the keys.
    fn view_to_save(&self) -> Result<Arc<StoreView>, RequestError> {
        // If a move has lost its source, the last complete copy is what can be saved.
        if let Some(view) = self.last_copy_of_source()? {
            return Ok(view);
        }
        let view = self.shared.view()?;
        self.check_copy(&view)?;
        Ok(view)
    }
}

/// A view that can be read to its end.
enum Readable {
    /// A view of the member's store.
    Own(Arc<StoreView>),
    /// A separate copy of the sound keys of a damaged store.
    Salvaged(Box<Salvaged>),
}

impl Readable {
    fn view(&self) -> &StoreView {
        match self {
            Readable::Own(view) => view,
            Readable::Salvaged(salvaged) => salvaged.view(),
        }
    }

    /// Fails with [`RequestError::LeftOut`] if the view lacks parts of the store. The error names
    /// as many of them as fit.
    fn completeness(&self) -> Result<(), RequestError> {
        let left_out = match self {
            Readable::Salvaged(salvaged) if !salvaged.left_out.is_empty() => &salvaged.left_out,
            _ => return Ok(()),
        };
        let mut bytes = 0;
        let fits = |part: &&String| {
            bytes += part.len();
            bytes <= LEFT_OUT_BYTES_MAX
        };
        let mut lines = Vec::from_iter(left_out.iter().take_while(fits).cloned());
        let more = left_out.len() - lines.len();
        if more > 0 {
            lines.push(format!("{more} parts that only the member's log names"));
        }
        Err(RequestError::LeftOut(lines.join("\n")))
    }
}

/// Finds a view that can be read to its end, by reading it once: a snapshot that has begun cannot
/// change to another view. After damage it waits for the repair, and tries a new view. If the
/// damage stays and this member has the only copy, it leaves out what is lost, and logs that. If
/// other members have the keys too, it fails.
fn readable(handle: &MemberHandle, mut view: Arc<StoreView>) -> Result<Readable, RequestError> {
    let shared = &handle.shared;
    let began = Instant::now();
    loop {
        let error = match snapshot_file::check(&view) {
            Ok(()) => return Ok(Readable::Own(view)),
            Err(error) if error.is_damage() => error,
            Err(error) => return Err(error.into()),
        };
        drop(view);
        if !wait_until_settled(shared, began) {
            return Err(error.into());
        }

        view = handle.view_to_save()?;
        let report = shared.damage.report();
        if !report.is_unrepaired {
            // The repair has helped, so the new view is checked.
            continue;
        }
        if !report.is_last_copy {
            return Err(error.into());
        }
        if let Some(salvaged) = salvage(handle, &view, &error)? {
            return Ok(Readable::Salvaged(Box::new(salvaged)));
        }
    }
}

/// Waits until the damage is repaired, or is known to stay. Returns `false` if the member fails
/// first, or [`REPAIR_WAIT`] has passed since `began`.
fn wait_until_settled(shared: &Shared, began: Instant) -> bool {
    loop {
        if began.elapsed() > REPAIR_WAIT || shared.failure().borrow().is_some() {
            return false;
        }
        shared.review_damage();
        std::thread::sleep(REPAIR_POLL);
        let report = shared.damage.report();
        let has_repair_ended = report.is_unrepaired || report.damage.is_none();
        if shared.store.views.damage().is_none() && has_repair_ended {
            return true;
        }
    }
}

/// Copies the sound keys of a view that has this `damage`. `None` if the copy has met another
/// damaged block.
fn salvage(
    handle: &MemberHandle,
    view: &StoreView,
    damage: &StoreError,
) -> Result<Option<Salvaged>, RequestError> {
    let directory = handle.config.data_dir.join("member");
    let needed = handle.shared.store.views.live_bytes();
    if space_of(&directory).is_ok_and(|disk| disk.free_bytes < 2 * needed + FREE_BYTES_MIN) {
        return Err(RequestError::Internal(format!(
            "{damage}. The disk has no room for a copy of the sound keys: stop the member, and run \
             `synod salvage` with an --output on another disk"
        )));
    }

    let salvaged = match Salvaged::of(view, &directory) {
        Ok(salvaged) => salvaged,
        Err(error) if error.is_damage() => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    if salvaged.view().revision() > view.revision() {
        // The salvaged copy has a revision that this store has not made yet. A standby or a backup
        // that began with it would skip the change that gets this revision here.
        return Err(RequestError::Internal(format!(
            "{damage}. The newest revision is damaged: try again after the next change"
        )));
    }
    for part in &salvaged.left_out {
        tracing::error!("the snapshot lacks {part}");
    }
    Ok(Some(salvaged))
}

/// The keys of the shards with these ranks in the map of a plan.
fn keys_of(view: &StoreView, planned: u64, ranks: &[usize]) -> Result<SpanSet, RequestError> {
    let map = ShardMap::of(view)?;
    if map.planned.0 != planned || ranks.iter().any(|rank| *rank >= map.shards.len()) {
        return Err(ShardError::MapChanged.into());
    }
    Ok(ranks.iter().map(|rank| map.span(*rank)).collect())
}

/// Passes a snapshot of all but the `lost` keys as of a view to `write`, piece by piece, until that
/// returns `false`. It blocks.
///
/// # Errors
/// When the store cannot be read, or the keys of other members cannot be fetched.
fn save(
    handle: MemberHandle,
    view: &StoreView,
    format: SnapshotFormat,
    lost: SpanSet,
    write: impl FnMut(Bytes) -> bool,
) -> Result<(), RequestError> {
    let directory = handle.config.data_dir.join("member");
    let is_divided = held_keys_of(view)?.is_some();
    let pages = if is_divided {
        Some(Pages::new(handle, view, lost)?)
    } else {
        // A slow client must not keep the state of a stopped member alive.
        drop(handle);
        None
    };
    match (format, pages) {
        (SnapshotFormat::Synod, pages) => {
            let pages = pages.map(|mut pages| move || Ok(pages.fetch()?.map(|(bytes, _)| bytes)));
            snapshot_file::write(view, pages, write)
        }
        (SnapshotFormat::Etcd, None) => Ok(export(view, directory, write)?),
        (SnapshotFormat::Etcd, Some(mut pages)) => export_changes(
            view,
            directory,
            |add| {
                while let Some((_, page)) = pages.fetch()? {
                    page.changes().try_for_each(&mut *add)?;
                }
                Ok(())
            },
            write,
        ),
    }
}

impl From<ExportError> for RequestError {
    fn from(error: ExportError) -> Self {
        match error {
            ExportError::Store(error) => RequestError::Store(error),
            error => RequestError::Internal(error.to_string()),
        }
    }
}
