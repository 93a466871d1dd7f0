//! The compacted history that a cluster keeps for its standbys, or for the way back.
//!
//! Clients see a compaction at once, and so does the watch with which a standby follows. But the
//! members do not remove the history after a standby's [witness](super::witness), which thus is a
//! *hold*. A standby that was cut off fetches that history page by page, and needs no new copy. The
//! history counts towards the quota, so the primary's leader ends a hold that has become too large
//! or too old.
//!
//! After a switch, this cluster sends its changes to the source, so that the source can lead again.
//! This is the *way back*. The same kind of hold keeps what the source lacks, so the way back
//! outlasts a source that is down or slow while clients compact.
//!
//! The history may have a gap in its revisions. A *forced return* makes one: the fenced primary
//! begins to lead without its standby, and skips revisions. No page reaches across such a gap.

use std::time::Duration;

use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{CopyCursor, CopyPage, KeyChange, Revision, StoreError, View};

use super::host::{Host, MoveError, changes_of, propose};
use super::leader::Leader;
use super::witness;
use crate::change::Change;
use crate::move_state::{HISTORY_TOPIC, MoveState, Step};

/// The size of a page, apart from the rest of its last revision.
pub(super) const PAGE_BYTES: usize = 1 << 20;
/// A hold ends when it has not advanced for this time. Its standby may be gone for good, and
/// otherwise can still copy anew.
const HOLD_TIME_MAX: Duration = Duration::from_secs(3_600);

/// Compacted history that waits for a standby, or for the source of this cluster's own move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hold {
    /// The id of the standby's move, or of this cluster's own move for the way back.
    pub standby: u32,
    /// The first revision that is kept.
    pub revision: Revision,
}

/// The room of a primary's store.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// The size that counts towards the quota.
    pub size_bytes: u64,
    /// The quota; 0 for none.
    pub quota_bytes: u64,
    /// Whether an alarm is raised, or the disk is short of space.
    pub is_short: bool,
}

impl Room {
    /// Why it is too small for compacted history; `None` if it is not.
    pub fn shortage(self) -> Option<&'static str> {
        if self.is_short {
            return Some("an alarm is raised, or the disk is nearly full");
        }
        let is_large = self.quota_bytes > 0 && self.size_bytes > self.quota_bytes / 4 * 3;
        is_large.then_some("the store has reached three quarters of its quota")
    }
}

impl Hold {
    /// The holds that keep compacted history in a view.
    pub fn all<S: Reader>(view: &View<S>) -> Result<Vec<Hold>, StoreError> {
        let mut witnesses = witness::all(view)?;
        witnesses.retain(|it| it.holds_history && it.revision < view.compacted());
        Ok(witnesses.iter().map(|it| Hold { standby: it.standby, revision: it.revision }).collect())
    }

    /// Why a hold that has stood still for `age` has to end; `None` if it may go on.
    pub fn reason_to_lapse(state: &MoveState, room: Room, age: Duration) -> Option<&'static str> {
        if state.is_fenced() {
            return Some("this cluster is fenced");
        }
        if let Some(shortage) = room.shortage() {
            return Some(shortage);
        }
        (age > HOLD_TIME_MAX).then_some("the other cluster has not followed for an hour")
    }

    /// Whether a view lacks that history in spite of the hold, as after a member has run short of
    /// room.
    pub fn is_gone_in<S: Reader>(self, view: &View<S>) -> bool {
        view.oldest_revision(&Span::ALL).is_ok_and(|oldest| oldest > self.revision)
    }

    /// Whom it is for, in words.
    pub fn purpose(self, state: &MoveState) -> &'static str {
        if state.phase.is_under_way() && self.standby == state.id { "the way back" } else { "a standby" }
    }

    /// The entry that ends it.
    pub fn lapse(self) -> Change {
        let step = Step::Lapse { standby: self.standby, revision: self.revision };
        changes_of(None, 0, &[step]).remove(0)
    }
}

/// The changes of whole revisions from `from` on, also compacted ones. All revisions but the last
/// have about `bytes_max` together. The list is empty while the store is still writing the events
/// of a large deletion. It ends before revisions that a forced return has skipped, and a request
/// for those fails as compacted.
pub(super) fn page<S: Reader>(
    view: &View<S>,
    from: Revision,
    bytes_max: usize,
) -> Result<Vec<KeyChange>, StoreError> {
    let mut cursor = CopyCursor::after(from.saturating_sub(1));
    let mut until = view.revision();
    let mut changes = Vec::new();
    let mut bytes = 0;
    loop {
        let encoded = view.copy_page(&Span::ALL, &cursor, until, bytes_max)?;
        let page = CopyPage::of(&encoded)?;
        changes.extend(page.changes());
        let is_at_end = page.next == cursor;
        if is_at_end {
            break;
        }
        cursor = page.next;
        bytes += encoded.len();
        if bytes >= bytes_max {
            // The page is full, so it goes on only to the end of the revision that it has begun.
            until = cursor.complete_up_to().unwrap_or(cursor.oldest_needed()).min(until);
        }
    }

    let unbroken = unbroken_length(from, &changes);
    let begins_after_gap = unbroken == 0 && !changes.is_empty();
    // An empty list has two causes. If the cursor has reached `until`, these revisions have no
    // changes, which is an error. If it has stopped short, the store is only still writing them.
    let has_none = changes.is_empty() && cursor.complete_up_to().is_some_and(|complete| complete >= until);
    if begins_after_gap || has_none {
        return Err(StoreError::Compacted { requested: from, compacted: view.compacted() });
    }
    changes.truncate(unbroken);
    Ok(changes)
}

/// The number of changes before the first gap in their revisions. They may begin at `from` or right
/// after it, so it is no gap if only `from` itself has no changes. A caller that needs that
/// revision has to check the first change.
fn unbroken_length(from: Revision, changes: &[KeyChange]) -> usize {
    let mut last = from;
    for (index, change) in changes.iter().enumerate() {
        if change.kv.mod_revision > last + 1 {
            return index;
        }
        last = change.kv.mod_revision;
    }
    changes.len()
}

impl<H: Host> Leader<'_, H> {
    /// The revision from which on a view keeps its history for the way back.
    pub fn way_back_held_from(&self, view: &View<H::Reader>) -> Result<Option<Revision>, MoveError> {
        let own = witness::find(view, self.progress()?.state.id)?;
        Ok(own.filter(|it| it.holds_history).map(|it| it.revision))
    }

    /// Holds the history since the switch, unless there is a hold already. This comes before any
    /// request to the source, which may be down. A forced switch has left no way back.
    pub async fn hold_history_since_switch(&self) -> Result<(), MoveError> {
        let state = self.progress()?.state;
        if state.forced_at.is_none() && witness::find(&*self.host.view()?, state.id)?.is_none() {
            self.hold_way_back(state.handed_over_at).await?;
        }
        Ok(())
    }

    /// Moves the hold to `fed`, the revision that the source has. That costs an entry, so it is
    /// done only when there is no hold yet, or a compaction waits for it.
    pub async fn hold_way_back(&self, fed: Revision) -> Result<(), MoveError> {
        let held = self.way_back_held_from(&*self.host.view()?)?;
        let compacted = self.progress()?.compacted;
        if held.is_none_or(|held| held < compacted.min(fed)) {
            // The log refuses it while a member runs 0.1.4. The next round tries again.
            let _ = propose(self.host, self.stage, &[Step::HoldWayBack(fed)]).await;
        }
        Ok(())
    }

    /// Fetches the revisions that the primary has compacted and the copy lacks. Returns false if
    /// the primary has not kept them.
    pub async fn follow_kept_history(&self) -> Result<bool, MoveError> {
        // The first page begins with the copy's newest revision, to check that the history is the
        // same.
        let first = self.progress()?.revision;
        let Some(primary) = self.ask_same_primary(Step::AskHistory(first)).await? else { return Ok(false) };
        let Some(changes) = primary.asked.history else { return Ok(false) };
        // This method is called because the primary has refused a watch as compacted. If it has not
        // compacted beyond the copy, the refusal has another cause: a damaged primary also answers
        // so after it has given up lost keys. No kept history helps then.
        if first >= primary.compacted {
            return Ok(false);
        }
        self.check_overlap(first, &changes)?;
        // An empty text removes the note that the operator sees under a topic.
        self.note(HISTORY_TOPIC, String::new()).await;
        self.note("feed", String::new()).await;
        self.mirror(&changes).await?;
        self.follow_later_pages(primary.compacted).await
    }

    /// Fetches pages until the copy has reached the primary's compacted revision, which may rise
    /// meanwhile. Returns false if the primary lacks a page.
    async fn follow_later_pages(&self, mut compacted: Revision) -> Result<bool, MoveError> {
        while let next = self.progress()?.revision + 1
            && next <= compacted
        {
            let Some(primary) = self.ask_same_primary(Step::AskHistory(next)).await? else {
                return Ok(false);
            };
            let Some(changes) = primary.asked.history else { return Ok(false) };
            self.check_not_behind(primary.revision, next)?;
            if changes.is_empty() {
                // The primary is still writing the events of a large deletion.
                self.host.sleep(self.host.config().pause()).await;
            } else if changes[0].kv.mod_revision > next {
                // A forced return has skipped revisions.
                return Ok(false);
            }
            self.mirror(&changes).await?;
            compacted = primary.compacted;
        }
        Ok(true)
    }
}
