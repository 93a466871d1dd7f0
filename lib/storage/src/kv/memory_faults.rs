//! Simulated damage for the engine in memory (`memory.rs`). Its readers get the errors that a
//! damaged file would cause in the engine on disk.
//!
//! The data itself stays intact, and each read is compared with a list of faults. A damaged *block*
//! hides all entries of a span. A damaged *value* hides only the end of one entry, whose beginning,
//! the *head*, can still be read.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;

use super::{
    KvError, Space, Span,
    damage::{UNREADABLE, name_value},
    tree::Tree,
};

/// A damaged value, or a damaged block with the entries of a span.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub space: Space,
    pub span: Span,
    /// The length of the head that can still be read; `None` for a block.
    pub head_bytes: Option<usize>,
    /// Whether it is a read error, which may end by itself, and not a wrong checksum.
    pub may_pass: bool,
    /// The keys of the span that were written since the fault began. On disk they would be in other
    /// blocks, so the fault spares them. The tree serves as a set.
    pub newer: Tree<Option<Bytes>>,
    /// Whether a reader has met the fault. Snapshots share the flag, so that the engine learns what
    /// their readers have met.
    is_found: Arc<AtomicBool>,
}

impl Fault {
    pub fn block(space: Space, span: Span) -> Self {
        Self {
            space,
            span,
            head_bytes: None,
            may_pass: false,
            newer: Tree::default(),
            is_found: Arc::default(),
        }
    }

    pub fn value(space: Space, key: Bytes, head_bytes: usize) -> Self {
        let span = Span::of_key(&key);
        Self { head_bytes: Some(head_bytes), ..Self::block(space, span) }
    }

    pub fn is_block(&self) -> bool {
        self.head_bytes.is_none()
    }

    pub fn is_value(&self) -> bool {
        self.head_bytes.is_some()
    }

    /// Whether the entry of this key is damaged.
    pub fn hits(&self, space: Space, key: &[u8]) -> bool {
        self.space == space && self.span.contains(key) && self.newer.get(key).is_none()
    }

    /// Notes that a reader has met it, and returns the error.
    pub fn meet(&self) -> KvError {
        self.is_found.store(true, Ordering::Relaxed);
        let cause = if self.may_pass { UNREADABLE } else { "a checksum does not match" }.to_owned();
        let error = KvError::Damaged { what: format!("a block of space {}", self.space.name()), cause };
        if self.is_value() { name_value(error, self.space, &self.span.start) } else { error }
    }

    pub fn is_found(&self) -> bool {
        self.is_found.load(Ordering::Relaxed)
    }

    /// Whether it was met since the last call.
    pub fn take_found(&self) -> bool {
        self.is_found.swap(false, Ordering::Relaxed)
    }
}
