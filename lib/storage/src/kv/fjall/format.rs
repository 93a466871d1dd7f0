//! The format of an engine, which all its generations share, and the file `CURRENT` that names it.
//!
//! In format 3 all values are in the tables. Format 4 allows *pointers* to large values in value
//! files (`separation.rs`). [`Format`] also holds the two settings that arrive after the opening:
//! the layout and the limits.

use std::{
    path::{Path, PathBuf},
    sync::{
        Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use super::{
    KvError, Layout,
    current_file::{point_to, update_current},
    limits::Limits,
};

/// The format of an engine.
pub struct Format {
    directory: PathBuf,
    /// The generation that `CURRENT` names. The lock is held while the file is written.
    live: Mutex<u64>,
    /// Whether `CURRENT` says format 4, durably.
    separates_values: AtomicBool,
    layout: OnceLock<Layout>,
    limits: OnceLock<Limits>,
}

impl Format {
    pub fn new(directory: &Path, live: u64, separates_values: bool) -> Self {
        Self {
            directory: directory.to_owned(),
            live: Mutex::new(live),
            separates_values: AtomicBool::new(separates_values),
            layout: OnceLock::new(),
            limits: OnceLock::new(),
        }
    }

    /// Whether tables may have pointers to values.
    pub fn separates_values(&self) -> bool {
        self.separates_values.load(Ordering::Acquire)
    }

    /// The store's function that says where a value may be divided. Without one, flushes leave
    /// values whole.
    pub fn layout(&self) -> Option<Layout> {
        self.layout.get().copied()
    }

    pub fn set_layout(&self, layout: Layout) {
        self.layout.get_or_init(|| layout);
    }

    pub fn limits(&self) -> Limits {
        self.limits.get().copied().unwrap_or(Limits::DEFAULT)
    }

    /// Only the first call counts.
    pub fn set_limits(&self, limits: Limits) {
        self.limits.get_or_init(|| limits);
    }

    /// The generation that `CURRENT` names.
    pub fn live(&self) -> u64 {
        *self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes `CURRENT` name a generation.
    pub fn make_live(&self, number: u64) -> Result<(), KvError> {
        let mut live = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        *live = number;
        point_to(&self.directory, number, self.separates_values())
    }

    /// Makes `CURRENT` say whether the live generation has originals (`originals.rs`), if that has
    /// changed.
    pub fn update(&self) -> Result<(), KvError> {
        let live = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        update_current(&self.directory, *live, self.separates_values())
    }

    /// Changes to format 4. `CURRENT` is written first, so that older programs refuse the directory
    /// before it has its first pointer.
    pub fn begin_separating(&self) -> Result<(), KvError> {
        let live = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        let separates_values = true;
        point_to(&self.directory, *live, separates_values)?;
        self.separates_values.store(true, Ordering::Release);
        Ok(())
    }
}
