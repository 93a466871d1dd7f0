//! The model as the host of an order, so that an operator can tell a primary to lead by force.

use std::time::Duration;

use synod_database::change::Change;
use synod_database::moving::{Host, MoveConfig, MoveError, Progress, SourceHash};
use synod_database::node::Reply;
use synod_machine::Mono;
use synod_storage::kv::MemorySnapshot;
use synod_storage::mvcc::StoreError;

use super::connection::Connection;
use super::history::StoreView;
use super::member::{Member, MemorySpool};
use super::saved_copy::Disk;

/// It borrows the clock of a member of the standby. An order at a primary uses no source and no
/// disk.
pub struct Primary(pub Member);

impl Host for Primary {
    type Reader = MemorySnapshot;
    type Source = Connection;
    type Spool = MemorySpool;
    type SavedCopy = Disk;

    fn config(&self) -> MoveConfig {
        self.0.config()
    }

    fn source(&self) -> &Connection {
        self.0.source()
    }

    fn now(&self) -> Mono {
        self.0.now()
    }

    fn unix_seconds(&self) -> u64 {
        self.0.unix_seconds()
    }

    fn entropy(&self) -> u64 {
        self.0.entropy()
    }

    async fn sleep(&self, time: Duration) {
        self.0.sleep(time).await;
    }

    fn progress(&self) -> Progress {
        self.0.shared.etcd.borrow().progress()
    }

    async fn until(&self, condition: impl Fn(&Progress) -> bool) -> Progress {
        self.0.shared.etcd_changed.until(|| Some(self.progress()).filter(&condition)).await
    }

    fn view(&self) -> Result<StoreView, StoreError> {
        Ok(self.0.shared.etcd.borrow().agreed.view.clone())
    }

    async fn read_index(&self) -> Result<(), MoveError> {
        Ok(())
    }

    fn current_at(&self) -> Option<Mono> {
        Some(self.now())
    }

    async fn propose(&self, changes: Vec<Change>) -> Vec<Reply> {
        changes.into_iter().map(|change| self.0.shared.at_etcd(|etcd, now| etcd.apply(change, now))).collect()
    }

    async fn has_hash(&self, view: StoreView, hash: SourceHash) -> Result<bool, MoveError> {
        self.0.has_hash(view, hash).await
    }

    fn check_room(&self) -> Result<(), MoveError> {
        Ok(())
    }

    fn spool(&self) -> Result<MemorySpool, MoveError> {
        self.0.spool()
    }

    fn saved_copy(&self) -> &Disk {
        self.0.saved_copy()
    }
}
