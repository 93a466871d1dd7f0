//! Repeats the source's revisions in this cluster, each as one entry.

use futures_util::FutureExt as _;
use synod_storage::mvcc::{
    KeyChange, KeyRange, Operation, RangeRequest, RequestOp, Revision, StoreError, TxnRequest,
};

use super::host::{Changes as _, Host, MoveError, Source as _, race};
use super::leader::Leader;
use super::operations::{by_revision, is_large, mirror_step};
use crate::move_state::Step;

/// The most entries, and about the most bytes, that are proposed together.
const BATCH_ENTRIES_MAX: usize = 1_024;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A silent watch gets one more unit of time for so many revisions that it is behind, because etcd
/// reads all of them before it sends the first.
const REVISIONS_PER_UNIT: Revision = 10_000;

pub(super) fn bytes_of(changes: &[KeyChange]) -> usize {
    changes.iter().map(|change| change.kv.key.len() + change.kv.value.len()).sum()
}

impl<H: Host> Leader<'_, H> {
    /// Follows one watch until it fails.
    pub async fn feed(&self) -> Result<(), MoveError> {
        match self.follow_watch().await {
            Err(MoveError::Store(StoreError::Compacted { compacted, .. })) => {
                self.check_whole_source().await?;
                self.commit(&[Step::Overtaken { compacted }]).await
            }
            result => result,
        }
    }

    /// Fails while a primary has lost keys. Its standby may have their last copy, so that stays as
    /// it is: readable, and able to lead.
    async fn check_whole_source(&self) -> Result<(), MoveError> {
        if !self.is_standby() {
            return Ok(());
        }
        let count = RangeRequest { range: KeyRange::all(), count_only: true, ..RangeRequest::default() };
        let count =
            Operation::Txn(TxnRequest { success: vec![RequestOp::Range(count)], ..TxnRequest::default() });
        let Err(error) = self.source().execute(&count).await else { return Ok(()) };
        let text = format!(
            "the primary's history has a break, and it cannot count its keys: {error}. This standby stays at \
             revision {}, and may have the last copy of lost keys. Read them here with --consistency s, or stop \
             the primary and force a switch. A new copy begins when the primary's range is deleted",
            self.progress()?.revision
        );
        self.note("feed", text.clone()).await;
        self.host.sleep(self.host.config().unit).await;
        Err(MoveError::Obstacle(text))
    }

    /// Follows a watch that begins with the copy's newest revision, or else right after it.
    async fn follow_watch(&self) -> Result<(), MoveError> {
        // etcd may omit deletions at its compacted revision, so the first one must not be needed.
        let newest = self.progress()?.revision;
        match self.follow_from(newest, self.is_standby()).await {
            // The copy is from a snapshot of the very revision at which the primary gave up keys.
            Err(MoveError::Store(StoreError::Compacted { compacted, .. }))
                if self.is_standby()
                    && compacted == newest + 1
                    && self.progress()?.compacted == newest
                    && !self.source().is_compacted(newest).await? =>
            {
                self.follow_from(compacted, false).await
            }
            result => result,
        }
    }

    /// Follows a watch from the revision `first`. If that `is_unchecked`, it is compared with the
    /// copy.
    async fn follow_from(&self, first: Revision, mut is_unchecked: bool) -> Result<(), MoveError> {
        let mut watch = self.source().watch(first).await?;
        // A watch that is refused at once must not take back the note of that.
        let first_changes =
            race(watch.next().map(Some), self.host.sleep(self.host.config().unit / 10).map(|()| None));
        let mut first_changes = first_changes.await.transpose()?;
        self.note("feed", String::new()).await;
        loop {
            let mut changes = match first_changes.take() {
                Some(changes) => changes,
                None => race(watch.next(), self.stalled_watch().map(Err)).await?,
            };
            let mut bytes = bytes_of(&changes);
            while bytes < BATCH_BYTES_MAX
                && changes.len() < BATCH_ENTRIES_MAX
                && let Some(more) = watch.next().now_or_never().transpose()?
            {
                bytes += bytes_of(&more);
                changes.extend(more);
            }
            if std::mem::take(&mut is_unchecked) {
                self.check_overlap(first, &changes)?;
            }
            self.mirror(&changes).await?;
        }
    }

    /// Resolves when a watch that has been silent since this call cannot be trusted.
    async fn stalled_watch(&self) -> MoveError {
        let unit = self.host.config().unit;
        loop {
            self.host.sleep(unit).await;
            match self.source_revision().await.map(|found| found - self.host.progress().revision) {
                Ok(..=0) => {}
                Ok(behind) => {
                    self.host.sleep(unit * (2 + (behind / REVISIONS_PER_UNIT).min(600) as u32)).await;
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
            return Err(MoveError::Diverged("the disk of this cluster's leader is full".to_owned()));
        }
        let (mut last, mut steps, mut bytes) = (self.progress()?.revision, Vec::new(), 0);
        for changes in by_revision(changes) {
            let revision = changes[0].kv.mod_revision;
            if revision <= last {
                continue;
            }
            if revision > last + 1 {
                return Err(MoveError::Diverged(format!(
                    "{} has sent revision {revision} after {last}",
                    self.name()
                )));
            }
            if is_large(changes) || steps.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
                self.commit(&steps).await?;
                (steps, bytes) = (Vec::new(), 0);
            }
            let view = is_large(changes).then(|| self.host.view()).transpose()?;
            steps.push(mirror_step(changes, view.as_deref()));
            (last, bytes) = (revision, bytes + bytes_of(changes));
        }
        self.commit(&steps).await
    }
}
