//! Saves what can be read of a damaged store.

use std::path::Path;

use synod_storage::kv::{FjallKv, KvError};
use synod_storage::mvcc::{Store, StoreError};
use tempfile::TempDir;

use crate::StoreView;
use crate::new_member::open_engine;

/// A sound store in a temporary directory, with all that could be read of a damaged one.
pub struct Salvaged {
    /// The words for each part that it lacks.
    pub left_out: Vec<String>,
    view: StoreView,
    _store: Store<FjallKv>,
    /// Dropped last, because it removes the files.
    _directory: TempDir,
}

impl Salvaged {
    /// Copies a view into a temporary directory below `parent`, which needs room for the store.
    ///
    /// # Errors
    /// As [`View::salvage`](synod_storage::mvcc::View::salvage).
    pub fn of(damaged: &StoreView, parent: &Path) -> Result<Salvaged, StoreError> {
        let directory = TempDir::with_prefix_in("salvage-", parent).map_err(|error| KvError::Failed {
            doing: format!("creating a directory in {}", parent.display()),
            cause: error.to_string(),
        })?;
        let (store, left_out) = damaged.salvage(open_engine(directory.path())?)?;
        Ok(Salvaged { left_out, view: store.view(), _store: store, _directory: directory })
    }

    /// The content of the new store.
    pub fn view(&self) -> &StoreView {
        &self.view
    }
}
