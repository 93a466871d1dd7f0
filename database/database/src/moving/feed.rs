//! The *feed*: the leader watches all keys of the source, and repeats each of its revisions in this
//! cluster as one entry.
//!
//! The *copy* is this cluster's store. A watch begins with the copy's newest revision. That overlap
//! shows whether the source still has the same history (`parting.rs`). A watch that stays silent
//! although the source has new revisions is replaced.
//!
//! A *note* shows the operator a problem under a topic, such as "feed", and an empty text clears
//! it. A *unit* of time is one election timeout.

use futures_util::FutureExt as _;
use synod_storage::mvcc::{
    KeyChange, KeyRange, Operation, RangeRequest, RequestOp, Revision, StoreError, TxnRequest,
};

use super::host::{Changes, Host, MoveError, Source as _, race};
use super::leader::Leader;
use super::operations::{by_revision, is_large, mirror_step};
use crate::move_state::{HISTORY_TOPIC, Step};

/// The most entries, and about the most bytes, that are proposed together.
const BATCH_ENTRIES_MAX: usize = 1_024;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A silent watch gets one more unit of time for so many revisions that it is behind, because etcd
/// reads all of them before it sends the first.
const REVISIONS_PER_UNIT: Revision = 10_000;
/// The most units of time that it gets for being behind.
const BEHIND_UNITS_MAX: Revision = 600;
/// The *patience* multiplies the time for which a watch may be silent. Each watch that sends
/// nothing doubles it, up to this factor. The source may only be slow, and would begin its work
/// again for every new watch.
const PATIENCE_MAX: u32 = 32;

pub(super) fn bytes_of(changes: &[KeyChange]) -> usize {
    changes.iter().map(|change| change.kv.key.len() + change.kv.value.len()).sum()
}

/// Adds the changes that a watch has ready, up to the size of a batch.
pub(super) fn fill_batch(changes: &mut Vec<KeyChange>, watch: &mut impl Changes) -> Result<(), MoveError> {
    let mut bytes = bytes_of(changes);
    while bytes < BATCH_BYTES_MAX
        && changes.len() < BATCH_ENTRIES_MAX
        && let Some(more) = watch.next().now_or_never().transpose()?
    {
        bytes += bytes_of(&more);
        changes.extend(more);
    }
    Ok(())
}

/// A watch was given up because nothing has arrived, for this reason.
struct Stalled(MoveError);

/// Where a watch begins.
#[derive(PartialEq)]
enum WatchStart {
    /// At a revision that the copy has. The watch's changes in it are compared with the copy's.
    Overlapping,
    /// Right after the copy's newest revision, so there is nothing to compare.
    AfterCopy,
}

impl<H: Host> Leader<'_, H> {
    /// Follows the source, and replaces watches that stall. It returns at an error, or when the
    /// source has compacted revisions that the copy lacks and cannot fetch.
    pub async fn feed(&self) -> Result<(), MoveError> {
        let mut patience = 1;
        loop {
            let before = self.progress()?.revision;
            match self.follow_watch(patience).await {
                Ok(Stalled(reason)) => self.note("feed", reason.to_string()).await,
                Err(MoveError::Store(StoreError::Compacted { compacted, .. })) => {
                    if !self.is_standby() || !self.follow_kept_history().await? {
                        return self.give_up_overtaken(compacted).await;
                    }
                }
                Err(error) => return Err(error),
            }
            patience = if self.progress()?.revision > before { 1 } else { PATIENCE_MAX.min(patience * 2) };
        }
    }

    /// Makes the copy stale, because the source has compacted beyond it. It fails instead if the
    /// copy may be the last one of some data.
    async fn give_up_overtaken(&self, compacted: Revision) -> Result<(), MoveError> {
        let checked = async {
            self.check_not_bumped(compacted)?;
            self.check_copy_may_be_given_up().await?;
            self.check_whole_source().await
        };
        if let Err(error) = checked.await {
            self.report("feed", Err(error.clone())).await;
            self.host.sleep(self.host.config().unit).await;
            return Err(error);
        }
        self.commit(&[Step::Overtaken { compacted }]).await
    }

    /// Fails while a primary has lost keys. Its standby may have their last copy, so that stays as
    /// it is: readable, and able to lead.
    async fn check_whole_source(&self) -> Result<(), MoveError> {
        if !self.is_standby() {
            return Ok(());
        }
        let count = RangeRequest { range: KeyRange::all(), count_only: true, ..RangeRequest::default() };
        let txn = TxnRequest { success: vec![RequestOp::Range(count)], ..TxnRequest::default() };
        let Err(error) = self.source().execute(&Operation::Txn(txn)).await else { return Ok(()) };
        let text = format!(
            "the primary's history has a break, and it cannot count its keys: {error}. This standby stays at \
             revision {}, and may have the last copy of lost keys. Read them here with --consistency s, or stop \
             the primary and force a switch. A new copy begins when the primary's range is deleted",
            self.progress()?.revision
        );
        Err(MoveError::Obstacle(text))
    }

    /// Follows a watch that begins with the copy's newest revision, or else right after it.
    async fn follow_watch(&self, patience: u32) -> Result<Stalled, MoveError> {
        // etcd may omit the deletions at its compacted revision. So the watch begins at a revision
        // whose changes the copy already has.
        let newest = self.progress()?.revision;
        match self.follow_from(newest, WatchStart::Overlapping, patience).await {
            // A damaged primary may have replaced or deleted lost keys in revision `newest`,
            // without events for them. It then refuses watches up to that revision, as if it had
            // compacted the next one, although `newest` is still readable. A copy that is compacted
            // at `newest` is from a snapshot of that very revision. It needs none of those events,
            // so it can go on right after it.
            Err(MoveError::Store(StoreError::Compacted { compacted, .. }))
                if self.is_standby()
                    && compacted == newest + 1
                    && self.progress()?.compacted == newest
                    && !self.source().is_compacted(newest).await? =>
            {
                self.check_copy_may_be_given_up().await?;
                self.follow_from(compacted, WatchStart::AfterCopy, patience).await
            }
            result => result,
        }
    }

    /// Follows a watch from the revision `first`, until it stalls or fails.
    async fn follow_from(
        &self,
        first: Revision,
        start: WatchStart,
        patience: u32,
    ) -> Result<Stalled, MoveError> {
        let mut watch = self.source().watch(first).await?;
        self.check_witness_not_lost().await?;

        // The note of an earlier error is cleared only after a moment. Otherwise it would come and
        // go while each new watch is refused at once.
        let at_once = watch.next().map(Some);
        let moment = self.host.sleep(self.host.config().unit / 10).map(|()| None);
        let mut first_changes = race(at_once, moment).await.transpose()?;
        // A higher patience means that the last watch has brought no revision, so its note stays.
        if patience == 1 {
            self.note("feed", String::new()).await;
        }

        let mut must_check_overlap = start == WatchStart::Overlapping;
        loop {
            let mut changes = match first_changes.take() {
                Some(changes) => changes,
                None => match self.next_changes(&mut watch, patience).await? {
                    Ok(changes) => changes,
                    Err(stalled) => return Ok(stalled),
                },
            };
            fill_batch(&mut changes, &mut watch)?;

            if must_check_overlap {
                must_check_overlap = false;
                self.check_overlap(first, &changes)?;
                self.mirror(&changes).await?;
                // The source has shown the same history, so any note that it has parted goes.
                self.note(HISTORY_TOPIC, String::new()).await;
            } else {
                self.mirror(&changes).await?;
            }
            if self.progress()?.revision > first {
                self.note("feed", String::new()).await;
            }
        }
    }

    /// Waits for the next changes of a watch, for as long as it receives bytes or the source has
    /// nothing to send. The outer error ends the feed, and `Stalled` only asks for a new watch.
    async fn next_changes(
        &self,
        watch: &mut impl Changes,
        patience: u32,
    ) -> Result<Result<Vec<KeyChange>, Stalled>, MoveError> {
        loop {
            let before = watch.received_bytes();
            match race(watch.next().map(Ok), self.stalled_watch(patience).map(Err)).await {
                Ok(changes) => return changes.map(Ok),
                Err(error) if !error.is_transient() => return Err(error),
                Err(error) if watch.received_bytes() == before => return Ok(Err(Stalled(error))),
                // Bytes have arrived meanwhile, so the watch is only slow.
                Err(_) => {}
            }
        }
    }

    /// Resolves when a watch that has been silent since this call cannot be trusted, because the
    /// source has had new revisions for too long, or does not answer.
    async fn stalled_watch(&self, patience: u32) -> MoveError {
        let unit = self.host.config().unit;
        loop {
            self.host.sleep(unit).await;
            match self.source_revision().await.map(|found| found - self.host.progress().revision) {
                // The source has no revision that the copy lacks, so the silence is right.
                Ok(..=0) => self.note("feed", String::new()).await,
                Ok(behind) => {
                    let units = 2 * patience + (behind / REVISIONS_PER_UNIT).min(BEHIND_UNITS_MAX) as u32;
                    self.host.sleep(unit * units).await;
                    return MoveError::Unavailable(format!(
                        "{} has new revisions, and its watch sends none",
                        self.name()
                    ));
                }
                Err(error) => return error,
            }
        }
    }

    /// Applies the whole revisions that the copy lacks.
    pub async fn mirror(&self, changes: &[KeyChange]) -> Result<(), MoveError> {
        // The source may be on the same disk.
        if self.host.is_disk_full() {
            let text = "the disk of this cluster's leader is full".to_owned();
            // The clients of a move would wait for the copy. A standby can go on when it has room.
            return Err(if self.is_standby() {
                MoveError::Obstacle(text)
            } else {
                MoveError::Diverged(text)
            });
        }

        let mut last = self.progress()?.revision;
        let mut steps = Vec::new();
        let mut bytes = 0;
        for changes in by_revision(changes) {
            let revision = changes[0].kv.mod_revision;
            if revision <= last {
                continue;
            }
            if revision > last + 1 {
                return Err(self.parted(&format!("has sent revision {revision} after {last}")));
            }
            if is_large(changes) || steps.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
                self.commit(&steps).await?;
                steps = Vec::new();
                bytes = 0;
            }
            // The earlier steps were committed above, so this view has the revision before. With
            // it, many deletions can become one range.
            let view = if is_large(changes) { Some(self.host.view()?) } else { None };
            steps.push(mirror_step(changes, view.as_deref()));
            last = revision;
            bytes += bytes_of(changes);
        }
        self.commit(&steps).await
    }
}
