//! Gives a [move](synod_database::moving) this member's clock, log and store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use synod_database::change::Change;
use synod_database::limits::REVISION_GAP;
use synod_database::move_state::MoveState;
use synod_database::moving::{Host, MoveConfig, MoveError, Progress, SourceHash, history_hash};
use synod_database::node::{Command, Refusal, Reply};
use synod_datadir::StoreView;
use synod_datadir::etcd_files::etcd_hash;
use synod_machine::Mono;
use synod_storage::kv::Kv;
use synod_storage::mvcc::StoreError;

use super::{MemberHandle, fold};
use crate::engine::background;
use crate::engine::source::{Etcd, FileSpool, SavedFile};
use crate::member_api::Consistency;

/// A member as the [`Host`] of a move.
pub struct MoveHost<'h>(pub &'h MemberHandle);

impl Host for MoveHost<'_> {
    type Reader = <synod_datadir::Engine as Kv>::Snapshot;
    type Source = Etcd;
    type Spool = FileSpool;
    type SavedCopy = SavedFile;

    fn config(&self) -> MoveConfig {
        MoveConfig {
            unit: self.0.config.election,
            compare_every: self.source().options().compare_every,
            is_standby: self.source().options().is_standby,
            is_read_only: self.source().options().is_read_only,
            skipped_revisions: REVISION_GAP,
            flaw: None,
        }
    }

    fn source(&self) -> &Etcd {
        &self.0.shared.moving.source
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.0.shared.moving.began.elapsed())
    }

    fn unix_seconds(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
    }

    fn entropy(&self) -> u64 {
        synod_transport::random()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn progress(&self) -> Progress {
        self.0.shared.moving.progress.borrow().clone()
    }

    async fn until(&self, condition: impl Fn(&Progress) -> bool) -> Progress {
        let mut progress = self.0.shared.moving.progress.subscribe();
        progress.wait_for(condition).await.expect("the handle keeps the sender").clone()
    }

    fn view(&self) -> Result<Arc<StoreView>, StoreError> {
        self.0.shared.view()
    }

    async fn read_index(&self) -> Result<(), MoveError> {
        let began = self.now();
        let confirmed = self.0.wait_for(Consistency::Linearizable).await;
        confirmed.map_err(|error| MoveError::Unavailable(error.to_string()))?;
        // Reads may end out of order, so the later time stays. `None` is below any time.
        self.0.shared.moving.current_at.send_modify(|at| *at = Some(began).max(*at));
        Ok(())
    }

    fn current_at(&self) -> Option<Mono> {
        *self.0.shared.moving.current_at.borrow()
    }

    async fn propose(&self, changes: Vec<Change>) -> Vec<Reply> {
        let replies = self.0.ask_all(changes.into_iter().map(Command::Propose).collect()).await;
        // A reply is missing if the member has stopped. Its change then has an open outcome, as
        // after a timeout.
        replies
            .into_iter()
            .map(|reply| reply.unwrap_or(Reply::Refused(Refusal::TimedOut { leader_known: false })))
            .collect()
    }

    async fn has_hash(&self, view: Arc<StoreView>, hash: SourceHash) -> Result<bool, MoveError> {
        let SourceHash { hash, revision, .. } = hash;
        let directory = self.0.config.data_dir.clone();
        let failed = |error: String| MoveError::Unavailable(format!("the copy cannot be hashed: {error}"));
        let is_standby = self.source().is_standby();
        let compare = move || {
            if is_standby {
                return Ok(history_hash(&*view, revision)? == hash);
            }
            // The hash that etcd would give for these keys.
            let own = etcd_hash(&*view, &MoveState::of(&*view)?.marks, revision, directory);
            let own = own.map_err(|error| failed(error.to_string()))?;
            // The source of a live migration may also be a Synod, which answers with its own kind
            // of hash.
            Ok(own == hash || fold(view.hash_kv(revision)?.hash) == hash)
        };
        let compared = background::run("synod-hash", compare).await.ok().flatten();
        compared.ok_or_else(|| failed("its thread has failed".to_owned()))?
    }

    fn spool(&self) -> Result<FileSpool, MoveError> {
        FileSpool::create(&self.0.config.data_dir)
    }

    fn saved_copy(&self) -> &SavedFile {
        &self.0.shared.moving.saved_copy
    }

    fn is_disk_full(&self) -> bool {
        self.0.shared.store.space.is_full()
    }

    fn check_room(&self) -> Result<(), MoveError> {
        let shared = &self.0.shared;
        let quota = self.0.config.quota_bytes;
        let obstacle = if shared.alarms.is_any_raised() {
            "this cluster has an alarm; `synod status` shows it"
        } else if self.is_disk_full() || (quota > 0 && shared.store.size_bytes() >= quota) {
            "this cluster's store is full; free space, or raise --quota-backend-bytes"
        } else {
            return Ok(());
        };
        Err(MoveError::Obstacle(obstacle.to_owned()))
    }
}
