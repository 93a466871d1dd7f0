//! The file in which a member of a standby saves its last whole copy of the primary, while its
//! store gets a new one.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_database::moving::{MoveError, SavedCopy, Snapshot};
use synod_datadir::free_space::space_of;
use synod_datadir::saved_copy::SavedCopies;
use synod_datadir::{Engine, StoreView};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::Revision;

use super::snapshot::{self, History, SPARE_BYTES};
use crate::engine::background;

/// The file, and the view from which it was written.
pub struct SavedFile {
    data_dir: PathBuf,
    files: SavedCopies,
    kept: Arc<Mutex<Kept>>,
    /// Locked while the file is written or removed. The writing thread owns the guard, so it stays
    /// locked even if the caller stops waiting.
    writing: Arc<tokio::sync::Mutex<()>>,
}

struct Kept {
    /// The revision of the newest file; `None` if there is no file.
    revision: Option<Revision>,
    /// The view from which that file was written. It serves reads, and is lost in a restart.
    view: Option<Arc<StoreView>>,
}

impl SavedFile {
    pub fn new(data_dir: &Path) -> SavedFile {
        let files = SavedCopies::of(data_dir);
        let kept = Arc::new(Mutex::new(Kept { revision: files.newest(), view: None }));
        SavedFile { data_dir: data_dir.to_owned(), files, kept, writing: Arc::default() }
    }

    /// The view of the saved copy, if this process has saved it.
    pub fn view(&self) -> Option<Arc<StoreView>> {
        lock(&self.kept).view.clone()
    }
}

fn lock(kept: &Mutex<Kept>) -> MutexGuard<'_, Kept> {
    kept.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The file needs the size of the keys, and as much again while they are sorted.
fn save(files: &SavedCopies, data_dir: &Path, view: &StoreView) -> Result<(), String> {
    let needed = view.span_size(&Span::ALL).map_err(|error| error.to_string())?.bytes * 2 + SPARE_BYTES;
    if space_of(data_dir).is_ok_and(|space| space.free_bytes < needed) {
        return Err(format!("it needs {} MB in {}", needed / 1_000_000, data_dir.display()));
    }
    files.save(view).map_err(|error| error.to_string())
}

impl SavedCopy<<Engine as Kv>::Snapshot> for SavedFile {
    type History = History;

    fn revision(&self) -> Option<Revision> {
        lock(&self.kept).revision
    }

    async fn save(&self, view: Arc<StoreView>) -> Result<(), MoveError> {
        let writing = Arc::clone(&self.writing).lock_owned().await;
        let revision = view.revision();
        // `None` is less than any revision.
        if self.revision() >= Some(revision) {
            return Ok(());
        }
        let files = self.files.clone();
        let data_dir = self.data_dir.clone();
        let kept = Arc::clone(&self.kept);
        let write = move || {
            let _writing = writing;
            save(&files, &data_dir, &view)?;
            tracing::info!(file = %files.path(revision).display(), "the stale copy is saved");
            *lock(&kept) = Kept { revision: Some(revision), view: Some(view) };
            Ok(())
        };
        let saved = background::run("synod-copy", write).await.ok().flatten();
        saved.unwrap_or_else(|| Err("its thread has failed".to_owned())).map_err(|error| {
            MoveError::Obstacle(format!("a new copy waits until the leader has saved the old one: {error}"))
        })
    }

    async fn read(&self) -> Result<Snapshot<History>, MoveError> {
        let revision = self.revision().ok_or(MoveError::Outdated)?;
        let files = self.files.clone();
        let opened = snapshot::read(move || files.open(revision))?.await;
        opened.map_err(|error| MoveError::Obstacle(format!("the saved copy cannot be read: {error}")))
    }

    fn discard(&self, whole_at: Revision) -> Result<(), MoveError> {
        let _writing = self.writing.try_lock().map_err(|_| MoveError::Outdated)?;
        self.files.remove_before(whole_at).map_err(|error| MoveError::Obstacle(error.to_string()))?;
        *lock(&self.kept) = Kept { revision: self.files.newest(), view: None };
        Ok(())
    }
}
