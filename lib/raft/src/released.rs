//! The former names and forms of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use synod_machine::{Context, Effects, NodeId};

use crate::{Entry, EntryId, Log, Message, Raft, RecoveryFlaw, RecoveryMessage, SnapshotMeta};

#[deprecated(note = "renamed to EntryId")]
pub type Place = EntryId;
#[deprecated(note = "renamed to SnapshotMeta")]
pub type SnapshotPoint = SnapshotMeta;

impl Raft {
    #[deprecated(note = "use RaftNode with Options::has_lost_data")]
    pub fn recover(&mut self) {
        self.begin_recovery();
    }

    #[deprecated(note = "RaftNode sends it as a PeerMessage")]
    pub fn take_recovery_message(&mut self) -> Option<(NodeId, RecoveryMessage)> {
        self.recovery.outgoing.take()
    }

    #[deprecated(note = "RaftNode receives it as a PeerMessage")]
    pub fn receive_recovery_message(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: RecoveryMessage,
        fx: &mut Effects<'_, Raft>,
    ) {
        self.on_recovery_message(cx, from, message, fx);
    }

    #[doc(hidden)]
    #[deprecated(note = "use Options::recovery_flaw")]
    pub fn set_recovery_flaw(&mut self, flaw: Option<RecoveryFlaw>) {
        self.recovery.flaw = flaw;
    }

    #[doc(hidden)]
    #[deprecated(note = "use Options::leaves_writes_uncut")]
    pub fn leave_writes_uncut(&mut self) {
        self.leaves_writes_uncut = true;
    }
}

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
