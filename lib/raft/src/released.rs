//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use crate::{Entry, EntryId, Log, Message, SnapshotMeta};

#[deprecated(note = "renamed to EntryId")]
pub type Place = EntryId;
#[deprecated(note = "renamed to SnapshotMeta")]
pub type SnapshotPoint = SnapshotMeta;

impl Log {
    #[doc(hidden)]
    #[deprecated(note = "renamed to base_meta")]
    pub fn base_point(&self) -> SnapshotMeta {
        self.base_meta()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to find_conflict_by_term")]
    pub fn agree_before(&self, id: EntryId) -> EntryId {
        self.find_conflict_by_term(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to free_compacted")]
    pub fn tidy(&mut self) {
        self.free_compacted();
    }
}

impl Message {
    #[doc(hidden)]
    #[deprecated(note = "renamed to is_from_leader")]
    pub fn is_leaders(&self) -> bool {
        self.is_from_leader()
    }
}

impl SnapshotMeta {
    #[doc(hidden)]
    #[deprecated(note = "renamed to last_included")]
    pub fn place(&self) -> EntryId {
        self.last_included()
    }
}

impl Entry {
    #[doc(hidden)]
    #[deprecated(note = "renamed to id")]
    pub fn place(&self) -> EntryId {
        self.id()
    }
}
