//! A compaction filter that keeps every entry. fjall calls it for each entry that a compaction
//! writes, which is the chance to interrupt the compaction and to start early writeback
//! (`early_writeback.rs`). A compaction is fjall's word for a merge of tables.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};

use super::early_writeback::EarlyWriteback;

/// Controls flushes and compactions while they write.
#[derive(Debug, Default)]
pub struct WriteControl {
    interrupted: AtomicBool,
    writeback: EarlyWriteback,
}

impl WriteControl {
    /// Sets the directory of the tree whose tables are written.
    pub fn begin(&self, keyspace: &Path) {
        self.writeback.begin(keyspace);
    }

    /// Counts `bytes` more, and begins a writeback if enough have gathered. `written` is the
    /// caller's count of the bytes since the last one.
    pub fn add_written(&self, written: &mut usize, bytes: usize) {
        self.writeback.add_written(written, bytes);
    }

    /// Stops the current compaction and all later ones.
    pub fn interrupt(&self) {
        self.interrupted.store(true, Ordering::Relaxed);
    }

    /// Allows compactions again.
    pub fn resume(&self) {
        self.interrupted.store(false, Ordering::Relaxed);
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }
}

/// Creates a filter for each compaction.
pub struct FilterFactory(pub Arc<WriteControl>);

impl Factory for FilterFactory {
    fn name(&self) -> &str {
        "progress"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Filter { control: Arc::clone(&self.0), written: 0 })
    }
}

struct Filter {
    control: Arc<WriteControl>,
    /// The bytes that this compaction has written since the last writeback.
    written: usize,
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        if self.control.is_interrupted() {
            return Err(io::Error::from(io::ErrorKind::Interrupted).into());
        }
        self.control.add_written(&mut self.written, item.key().len() + item.value()?.len());
        Ok(Verdict::Keep)
    }
}
