//! Copies a snapshot of the source through the log, and catches up with it.
//!
//! A new leader skips the revisions that the copy has, but begins an incomplete base again. A stale
//! copy is replaced only when the source has compacted beyond it. So the revision of this cluster
//! never goes down, and a cause that stays costs at most one copy for each compaction.
//!
//! A copy may take longer than the source keeps its history. So a watch is opened before the
//! snapshot, and its revisions wait on disk until the snapshot is copied.

use futures_util::FutureExt as _;
use futures_util::future::join3;
use synod_storage::mvcc::{Revision, StoreError};

use super::feed::{bytes_of, fill_batch};
use super::host::{Changes as _, Host, MoveError, Snapshot, Source, SourceStatus, Spool, race};
use super::leader::{LONG_REST_FACTOR, Leader};
use crate::auth::auth_of;
use crate::held_keys_of;
use crate::move_state::{Phase, Step};

const TOPIC: &str = "copy";

/// Runs until it is dropped.
pub(super) async fn run(host: &impl Host) {
    let (unit, leader) = (host.config().unit, || Leader { host, stage: host.progress().state.stage });
    let copy = async {
        loop {
            let (mut leader, began) = (leader(), host.now());
            // The time of the first attempt includes the wait for the other members.
            let is_repeated = host.progress().state.notes.contains_key(TOPIC);
            let result = leader.copy().await;
            // In other phases, a lasting failure makes the copy stale.
            let is_lasting =
                result.as_ref().is_err_and(|error| !error.is_transient() && *error != MoveError::Outdated);
            let factor = if is_lasting && is_repeated && leader.stage == 0 { LONG_REST_FACTOR } else { 1 };
            let rest = (host.now().since(began).min(unit * 60) * factor).max(unit);
            leader.report(TOPIC, result).await;
            host.sleep(rest).await;
        }
    };
    // The requests that are passed on meanwhile need the users, and no fence may stay.
    let status = async {
        loop {
            host.until(|it| it.state.phase != Phase::Idle).await;
            leader().report("status", leader().follow_status().await).await;
            host.sleep(unit).await;
        }
    };
    let users = async {
        loop {
            host.until(|it| it.state.phase != Phase::Idle).await;
            let leader = leader();
            leader.report("users", leader.sparingly("users", leader.follow_users(false)).await).await;
            host.sleep(unit).await;
        }
    };
    let ((), (), ()) = join3(copy, status, users).await;
}

/// Puts the source's revisions after `last` into a spool, for as long as that is possible. The feed
/// has to fetch the rest.
async fn record<T>(host: &impl Host, mut last: Revision, spool: &impl Spool) -> T {
    while record_watch(host, &mut last, spool).await.is_err_and(|error| error.is_transient()) {
        host.sleep(host.config().unit / 10).await;
    }
    std::future::pending().await
}

async fn record_watch(host: &impl Host, last: &mut Revision, spool: &impl Spool) -> Result<(), MoveError> {
    let mut watch = host.source().watch(*last).await?;
    while !host.is_disk_full() {
        let mut changes = watch.next().await?;
        fill_batch(&mut changes, &mut watch)?;
        changes.retain(|change| change.kv.mod_revision > *last);
        if let Some(newest) = changes.last().map(|change| change.kv.mod_revision) {
            spool.push(changes).await?;
            *last = newest;
        }
    }
    Ok(())
}

impl<H: Host> Leader<'_, H> {
    async fn copy(&mut self) -> Result<(), MoveError> {
        let own = self.progress()?;
        self.check_not_parted()?;
        if own.state.phase == Phase::Stale && !self.is_overtaken(own.revision).await? {
            let text = format!(
                "a new copy begins when {} is compacted beyond revision {}",
                self.name(),
                own.revision
            );
            return Err(MoveError::Obstacle(text));
        }
        if own.state.phase == Phase::Idle && self.has_own_data()? {
            let text = "this cluster has keys, users or shards of its own; start it with empty directories";
            return Err(MoveError::Obstacle(text.to_owned()));
        }
        self.check_copy_is_spare().await?;
        let status = self.source().status().await?;
        // This waits until all members can read the entries of a move.
        let text = "the leader is downloading a snapshot".to_owned();
        self.commit(&[Step::Note { topic: TOPIC.to_owned(), text }]).await?;
        let spool = self.host.spool()?;
        let recording = record(self.host, self.source_revision().await?, &spool);
        let copied = async {
            self.copy_snapshot(status).await?;
            self.note(TOPIC, "the snapshot is copied, and the later revisions follow".to_owned()).await;
            self.drain(&spool).await
        };
        race(copied, recording).await?;
        drop(spool);
        let unit = self.host.config().unit;
        let feed = self.repeat("feed", unit / 10, || self.feed());
        let end = self.repeat(TOPIC, unit / 10, || self.end_copy_if_close());
        race(async { drop(self.host.until(|it| it.state.stage != self.stage).await) }, race(feed, end)).await;
        Ok(())
    }

    /// Downloads a snapshot, and only then replaces what this cluster has.
    async fn copy_snapshot(&mut self, status: SourceStatus) -> Result<(), MoveError> {
        let mut snapshot = self.source().snapshot().await?;
        // The source may have been replaced meanwhile.
        self.check_copy_is_spare().await?;
        let (own, compacted) = (self.progress()?, snapshot.compacted);
        if own.state.phase == Phase::Stale {
            self.check_not_bumped(compacted)?;
        }
        if own.state.phase != Phase::Copying || own.state.next_page.is_some() || compacted > own.revision {
            let (id, users) = (self.host.entropy() as u32, std::mem::take(&mut snapshot.users));
            let (cluster_id, term) = (status.cluster_id, status.term);
            let is_standby = self.host.config().is_standby;
            self.commit(&[Step::Begin { id, cluster_id, term, compacted, users, is_standby }]).await?;
            self.stage += 1;
        }
        self.import(snapshot).await
    }

    /// Applies the revisions of a spool, until the rest takes only a moment. A busy source would
    /// never leave it empty.
    async fn drain(&self, spool: &impl Spool) -> Result<(), MoveError> {
        loop {
            let began = self.host.now();
            let changes = spool.pop().await?;
            let next = self.progress()?.revision + 1;
            if changes.first().is_none_or(|change| change.kv.mod_revision > next) {
                return Ok(());
            }
            self.mirror(&changes).await?;
            if spool.is_drained() && self.host.now().since(began) <= self.host.config().unit {
                return Ok(());
            }
        }
    }

    /// Whether the source can no longer tell what has changed since a revision.
    async fn is_overtaken(&self, revision: Revision) -> Result<bool, MoveError> {
        if self.source().is_compacted(revision).await? {
            return Ok(true);
        }
        if !self.is_standby() {
            return Ok(false);
        }
        // A damaged primary that has given up lost keys tells only its watches.
        let mut watch = self.source().watch(revision).await?;
        let is_ended =
            watch.next().map(|next| matches!(next, Err(MoveError::Store(StoreError::Compacted { .. }))));
        Ok(race(is_ended, self.host.sleep(self.host.config().unit).map(|()| false)).await)
    }

    fn has_own_data(&self) -> Result<bool, MoveError> {
        let view = self.host.view()?;
        Ok(view.revision() > 1 || auth_of(&view)?.users().next().is_some() || held_keys_of(&view)?.is_some())
    }

    async fn import(&self, mut snapshot: Snapshot<<H::Source as Source>::History>) -> Result<(), MoveError> {
        let (mut next_page, mut bytes) = (self.progress()?.state.next_page, 0);
        let mut noted_at = self.host.now();
        loop {
            let changes = snapshot.history.next().await?;
            let (base, later) =
                changes.split_at(changes.partition_point(|it| it.kv.mod_revision <= snapshot.compacted));
            if let Some(page) = next_page.filter(|_| !base.is_empty()) {
                self.commit(&[Step::Base { page, changes: base.to_vec() }]).await?;
                next_page = Some(page + 1);
            }
            if let Some(page) = next_page.take_if(|_| base.is_empty() || !later.is_empty()) {
                self.commit(&[Step::Base { page, changes: Vec::new() }]).await?;
            }
            if changes.is_empty() {
                return Ok(());
            }
            self.mirror(later).await?;
            bytes += bytes_of(&changes) as u64;
            if self.host.now().since(noted_at) >= self.host.config().unit * 2 {
                let [done, all] = [bytes, snapshot.bytes].map(|bytes| bytes / 1_000_000);
                self.note(TOPIC, format!("{done} MB are copied from a snapshot of {all} MB")).await;
                noted_at = self.host.now();
            }
        }
    }

    /// Clients wait for the copy from `Following` on, so it must not be far behind then.
    async fn end_copy_if_close(&self) -> Result<(), MoveError> {
        self.follow_leases_and_compactions().await?;
        let began = self.host.now();
        self.catch_up().await?;
        if self.host.now().since(began) <= self.host.config().unit {
            self.enter(self.stage, Phase::Following).await?;
        }
        Ok(())
    }
}
