//! The compacted history that a primary keeps for its standbys.
//!
//! Clients see a compaction at once, and so does the watch of the feed. But the members do not
//! remove the history after a standby's [witness](super::witness). A standby that was cut off
//! fetches it page by page, and needs no new copy. That history counts towards the quota, so the
//! primary's leader ends a hold that has become too large or too old.

use std::time::Duration;

use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{CopyCursor, CopyPage, KeyChange, Revision, StoreError, View};

use super::host::{Host, MoveError, changes_of};
use super::leader::Leader;
use super::witness;
use crate::change::Change;
use crate::move_state::{HISTORY_TOPIC, MoveState, Step};

/// The size of a page, apart from the rest of its last revision.
const PAGE_BYTES: usize = 1 << 20;
/// A standby that is silent for longer may be gone for good, and can still copy anew.
const HOLD_TIME_MAX: Duration = Duration::from_secs(3_600);

/// Compacted history that waits for a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hold {
    /// The id of the standby's move.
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
        room.shortage().or((age > HOLD_TIME_MAX).then_some("the standby has not followed for an hour"))
    }

    /// The entry that ends it.
    pub fn lapse(self) -> Change {
        changes_of(None, 0, &[Step::Lapse { standby: self.standby, revision: self.revision }]).remove(0)
    }
}

/// Whole revisions from `from` on, also compacted ones. There are none while the store is still
/// writing the events of a large deletion. They end before revisions that a forced return has
/// skipped, and those count as compacted.
pub(super) fn page<S: Reader>(view: &View<S>, from: Revision) -> Result<Vec<KeyChange>, StoreError> {
    let mut cursor = CopyCursor::after(from.saturating_sub(1));
    let mut until = view.revision();
    let mut changes = Vec::new();
    let mut bytes = 0;
    loop {
        let encoded = view.copy_page(&Span::ALL, &cursor, until, PAGE_BYTES)?;
        let page = CopyPage::of(&encoded)?;
        changes.extend(page.changes());
        if page.next == cursor {
            break;
        }
        cursor = page.next;
        bytes += encoded.len();
        if bytes >= PAGE_BYTES {
            until = cursor.complete_up_to().unwrap_or(cursor.oldest_needed()).min(until);
        }
    }
    let mut last = from;
    let follows = |change: &&KeyChange| std::mem::replace(&mut last, change.kv.mod_revision) + 1 >= last;
    let unbroken = changes.iter().take_while(follows).count();
    if unbroken == 0 && (!changes.is_empty() || cursor.complete_up_to() >= Some(until)) {
        return Err(StoreError::Compacted { requested: from, compacted: view.compacted() });
    }
    changes.truncate(unbroken);
    Ok(changes)
}

impl<H: Host> Leader<'_, H> {
    /// Fetches what the primary has compacted beyond the copy. Returns false if it has not kept
    /// that.
    pub async fn follow_kept_history(&self) -> Result<bool, MoveError> {
        let first = self.progress()?.revision;
        let Some(primary) = self.ask_same_primary(Step::AskHistory(first)).await? else { return Ok(false) };
        // A damaged primary that has given up keys refuses a watch without a compaction.
        let Some(changes) = primary.asked.history.filter(|_| first < primary.compacted) else {
            return Ok(false);
        };
        self.check_overlap(first, &changes)?;
        self.note(HISTORY_TOPIC, String::new()).await;
        self.note("feed", String::new()).await;
        self.mirror(&changes).await?;
        let mut compacted = primary.compacted;
        while let next = self.progress()?.revision + 1
            && next <= compacted
        {
            let Some(primary) = self.ask_same_primary(Step::AskHistory(next)).await? else {
                return Ok(false);
            };
            let Some(changes) = primary.asked.history else { return Ok(false) };
            self.check_not_behind(primary.revision, next)?;
            if changes.is_empty() {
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
