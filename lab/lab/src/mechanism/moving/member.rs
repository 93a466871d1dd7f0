//! The driver of a member of Synod: the host of the move, and the path of its clients' requests.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::ready;
use std::time::Duration;

use futures_util::FutureExt as _;
use synod_database::change::Change;
use synod_database::moving::front::IdOrigin;
use synod_database::moving::{
    self, Executed, Host, MoveConfig, MoveError, Progress, Source as _, SourceHash, Spool, front,
};
use synod_database::node::{Command, Refusal, Reply};
use synod_database::{Consistency, Query};
use synod_machine::Mono;
use synod_storage::kv::MemorySnapshot;
use synod_storage::mvcc::{KeyChange, LeaseId, Operation, StoreError};

use super::connection::Connection;
use super::history::{StoreView, hash};
use super::saved_copy::Disk;
use super::shared::{Process, Shared, Slot, Trouble};
use super::tasks::unless;

pub struct Member {
    pub shared: Rc<Shared>,
    process: Rc<Process>,
    connection: Connection,
    disk: Disk,
}

fn failed(reply: &Reply) -> MoveError {
    MoveError::Unavailable(format!("{reply:?}"))
}

impl Member {
    pub fn new(shared: &Rc<Shared>, process: Rc<Process>) -> Member {
        let connection = Connection { shared: shared.clone(), node: process.node, is_for_leader: false };
        let disk = Disk { shared: shared.clone(), node: process.node };
        Member { shared: shared.clone(), process, connection, disk }
    }

    /// Does work in the member's process, which may pause or end.
    pub async fn run<T>(&self, work: impl Future<Output = Result<T, MoveError>>) -> Result<T, MoveError> {
        let (Member { shared, process, .. }, mut work) = (self, Box::pin(work));
        let work = poll_fn(|cx| {
            ready!(shared.schedule.poll_time(shared.end_of(Trouble::Paused(process.node)), cx));
            work.as_mut().poll(cx)
        });
        let result = unless(process.changed.until(|| process.has_ended.get().then_some(())), work).await;
        result.unwrap_or_else(|| Err(MoveError::Unavailable("the member has crashed".to_owned())))
    }

    /// Does the leader's work during a term.
    pub async fn lead(mut self, term: u64) {
        self.connection.is_for_leader = true;
        let deposed =
            self.process.changed.until(|| (self.process.leads_in.get() != Some(term)).then_some(()));
        let _ = self.run(async { Ok(unless(deposed, moving::lead(&self)).await) }).await;
    }

    pub async fn tend_saved_copy(self) {
        let _ = self.run(moving::tend_saved_copy(&self).map(Ok)).await;
    }

    pub async fn change(&self, operation: &Operation) -> Result<Executed, MoveError> {
        loop {
            if let Some(executed) = front::change(self, operation, IdOrigin::Client, || Ok(())).await? {
                self.shared.count("client.changes passed on");
                return Ok(executed);
            }
            match self.request(Command::Propose(Change::Store(operation.clone()))).await {
                Reply::Applied { revision, outcome } => return Ok(Executed { revision, outcome: outcome? }),
                Reply::Refused(Refusal::Moving) => self.shared.count("client.changes held by a return"),
                reply => return Err(failed(&reply)),
            }
        }
    }

    /// The store that a linearizable read sees.
    pub async fn read(&self) -> Result<StoreView, MoveError> {
        loop {
            match front::read(self, || self.connection.agreed()).await? {
                Some(applied) => return Ok(applied.view),
                None if self.progress().state.phase.passes_reads_on() => {}
                None => return Ok(self.view()?),
            }
        }
    }

    /// Returns the seconds of the lease; `None` if it has ended.
    pub async fn renew(&self, id: LeaseId) -> Result<Option<i64>, MoveError> {
        let here = || async {
            match self.request(Command::LeaseRenew(id)).await {
                Reply::Lease(time) => Ok(time.map(|time| time.granted.as_secs() as i64)),
                reply => Err(failed(&reply)),
            }
        };
        front::ask(self, |_| async { Ok(Ok(self.connection.renew(&[id]).await?[0])) }, here).await?
    }

    /// Sends a command at once.
    fn request(&self, command: Command) -> impl Future<Output = Reply> {
        let reply = Slot::default();
        self.process.commands.borrow_mut().push((command, reply.clone()));
        self.process.changed.until(move || reply.take())
    }
}

impl Host for Member {
    type Reader = MemorySnapshot;
    type Source = Connection;
    type Spool = MemorySpool;
    type SavedCopy = Disk;

    fn config(&self) -> MoveConfig {
        self.shared.config
    }

    fn source(&self) -> &Connection {
        &self.connection
    }

    fn now(&self) -> Mono {
        Mono::from_start(self.shared.now())
    }

    fn unix_seconds(&self) -> u64 {
        self.shared.now().as_secs()
    }

    fn entropy(&self) -> u64 {
        self.shared.draw.borrow_mut().bits()
    }

    async fn sleep(&self, time: Duration) {
        self.shared.schedule.sleep(time).await;
    }

    fn progress(&self) -> Progress {
        self.process.applied.borrow().0.clone()
    }

    async fn until(&self, condition: impl Fn(&Progress) -> bool) -> Progress {
        self.process.changed.until(|| Some(self.progress()).filter(&condition)).await
    }

    fn view(&self) -> Result<StoreView, StoreError> {
        Ok(self.process.applied.borrow().1.clone())
    }

    async fn read_index(&self) -> Result<(), MoveError> {
        let began = self.now();
        match self
            .request(Command::Read { query: Query::Revision, consistency: Consistency::Linearizable })
            .await
        {
            Reply::Read { .. } => self.process.current_at.set(self.current_at().max(Some(began))),
            reply => return Err(failed(&reply)),
        }
        Ok(())
    }

    fn current_at(&self) -> Option<Mono> {
        self.process.current_at.get()
    }

    async fn propose(&self, changes: Vec<Change>) -> Vec<Reply> {
        let mut replies = Vec::new();
        for reply in Vec::from_iter(changes.into_iter().map(|change| self.request(Command::Propose(change))))
        {
            replies.push(reply.await);
        }
        replies
    }

    async fn has_hash(&self, view: StoreView, theirs: SourceHash) -> Result<bool, MoveError> {
        self.shared.count("move.hashes compared");
        self.shared.rest(self.shared.latency).await;
        Ok(hash(&view, theirs.revision) == theirs.hash)
    }

    fn check_room(&self) -> Result<(), MoveError> {
        Ok(())
    }

    fn spool(&self) -> Result<MemorySpool, MoveError> {
        Ok(MemorySpool::default())
    }

    fn saved_copy(&self) -> &Disk {
        &self.disk
    }
}

#[derive(Default)]
pub struct MemorySpool(RefCell<Vec<KeyChange>>);

impl Spool for MemorySpool {
    async fn push(&self, changes: Vec<KeyChange>) -> Result<(), MoveError> {
        self.0.borrow_mut().extend(changes);
        Ok(())
    }

    async fn pop(&self) -> Result<Vec<KeyChange>, MoveError> {
        Ok(self.0.take())
    }

    fn is_drained(&self) -> bool {
        true
    }
}
