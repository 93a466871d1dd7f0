//! A member's client of etcd. Each request is a task of its own, which outlives its sender.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use synod_database::auth::AuthVersion;
use synod_database::move_state::{Phase, Users};
use synod_database::moving::{
    Changes, Exchange, Executed, MoveError, Primary, Snapshot, Source, SourceHash, SourceStatus,
};
use synod_machine::NodeId;
use synod_storage::mvcc::{KeyChange, LeaseId, Operation, Revision, StoreError};

use super::etcd::{Applied, Etcd, MEMBERS};
use super::history::{StoreView, hash, retained};
use super::shared::{Shared, Slot, Trouble};
use super::tasks::{Signal, unless};

const CLUSTER_ID: u64 = 0xe7cd;
/// The units of time for which the leader's tasks and the clients wait for an answer.
const LEADER_PATIENCE_UNITS: u32 = 2;
const CLIENT_PATIENCE_UNITS: u32 = 7;
/// A request may take so many units of time, which is enough for a switch and a return.
const LATE_UNITS: u32 = 12;

#[derive(Clone)]
pub struct Connection {
    pub shared: Rc<Shared>,
    pub node: NodeId,
    /// Whether it serves the leader's tasks, whose changes arrive within the settling time.
    pub is_for_leader: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// One member answers it.
    Local,
    /// It needs etcd's leader.
    Agreed,
    Change,
    Fence,
}

fn no_answer() -> MoveError {
    MoveError::Unavailable("etcd does not answer".to_owned())
}

impl Connection {
    /// The state at a linearizable read.
    pub async fn agreed(&self) -> Result<Applied, MoveError> {
        self.call(Kind::Agreed, |etcd, _, _| etcd.agreed.clone()).await
    }

    async fn local(&self) -> Result<Applied, MoveError> {
        self.call(Kind::Local, |etcd, member, _| etcd.member(member).clone()).await
    }

    async fn call<T: 'static>(
        &self,
        kind: Kind,
        serve: impl FnOnce(&mut Etcd, u64, Duration) -> T + 'static,
    ) -> Result<T, MoveError> {
        let answer = Slot::default();
        let slot = answer.clone();
        self.send(kind, Box::new(move |etcd, member, now| slot.set(Some(serve(etcd, member, now))))).await?;
        answer.take().ok_or_else(no_answer)
    }

    async fn send(&self, kind: Kind, serve: Request) -> Result<(), MoveError> {
        let (shared, member) = (&self.shared, self.shared.below(MEMBERS));
        if shared.has(Trouble::Down(member)) {
            shared.rest(shared.latency).await;
            return Err(MoveError::NotSent("etcd refuses the connection".to_owned()));
        }
        if shared.etcd.borrow().refuses_login {
            shared.rest(shared.latency).await;
            return Err(MoveError::LoginRefused("the password is wrong".to_owned()));
        }
        let was_replaced = shared.etcd.borrow().is_replaced;
        let answered = Rc::new((Signal::default(), Slot::default()));
        let (this, answer) = (self.clone(), answered.clone());
        shared.schedule.spawn(async move {
            // No connection outlives the cluster.
            let is_connected = || this.shared.etcd.borrow().is_replaced == was_replaced;
            if this.travel(kind, member).await && is_connected() {
                let is_led = this.shared.etcd_has_leader() && !this.shared.has(Trouble::Behind(member));
                if is_led || kind == Kind::Local {
                    this.shared.at_etcd(|etcd, now| serve(etcd, member, now));
                }
                let is_answered = this.travel(Kind::Local, member).await && is_connected();
                answer.1.set(is_answered.then_some(()));
                answer.0.raise();
            }
        });
        self.patiently(answered.0.until(|| answered.1.take())).await
    }

    async fn patiently(&self, answer: impl Future<Output = ()>) -> Result<(), MoveError> {
        let units = if self.is_for_leader { LEADER_PATIENCE_UNITS } else { CLIENT_PATIENCE_UNITS };
        unless(self.shared.schedule.sleep(self.shared.config.unit * units), answer)
            .await
            .ok_or_else(no_answer)
    }

    /// Takes the time of one way, and returns whether the message arrives.
    async fn travel(&self, kind: Kind, member: u64) -> bool {
        let shared = &self.shared;
        let is_unlucky = match kind {
            _ if shared.has(Trouble::Congestion) => shared.one_in(3),
            Kind::Fence => shared.is_rough() && shared.one_in(8),
            Kind::Change if shared.phase() == Phase::Switching => shared.is_rough() && shared.one_in(8),
            Kind::Change => shared.is_rough() && shared.one_in(150),
            Kind::Local | Kind::Agreed => false,
        };
        let delay_max = match kind {
            _ if !is_unlucky => shared.latency,
            Kind::Change if self.is_for_leader => shared.config.settling_time(),
            _ => shared.config.unit * LATE_UNITS,
        };
        shared.rest(delay_max).await;
        self.reaches(member) && !(is_unlucky && shared.one_in(4))
    }

    fn reaches(&self, member: u64) -> bool {
        let shared = &self.shared;
        !(shared.has(Trouble::Down(member))
            || shared.has(Trouble::Cut(self.node))
            || shared.etcd.borrow().is_lost)
    }
}

/// What a member of etcd does for a request, at some time.
type Request = Box<dyn FnOnce(&mut Etcd, u64, Duration)>;

impl Source for Connection {
    type History = Pages;
    type Watch = Watch;

    async fn connect(&self) -> Result<(), MoveError> {
        Ok(())
    }

    async fn status(&self) -> Result<SourceStatus, MoveError> {
        let Applied { view, term, alarms, has_fence } = self.local().await?;
        Ok(SourceStatus {
            cluster_id: CLUSTER_ID,
            term,
            revision: view.revision(),
            has_alarms: has_fence || !alarms.is_empty(),
        })
    }

    async fn revision(&self) -> Result<Revision, MoveError> {
        Ok(self.agreed().await?.view.revision())
    }

    async fn is_compacted(&self, revision: Revision) -> Result<bool, MoveError> {
        Ok(self.local().await?.view.compacted() > revision)
    }

    async fn execute(&self, operation: &Operation) -> Result<Executed, MoveError> {
        let (Connection { shared, is_for_leader, .. }, operation) = (self.clone(), operation.clone());
        let execute = move |etcd: &mut Etcd, _, now| {
            let (before, result) = (etcd.revision(), etcd.execute(&operation, now));
            if is_for_leader && etcd.revision() > before {
                shared.report(shared.judge.borrow_mut().fed(etcd));
            }
            result
        };
        self.call(Kind::Change, execute).await?
    }

    async fn leases(&self) -> Result<BTreeSet<LeaseId>, MoveError> {
        Ok(self.agreed().await?.view.leases()?.into_iter().map(|(id, _)| id).collect())
    }

    async fn lease(&self, id: LeaseId) -> Result<Option<(i64, Vec<Bytes>)>, MoveError> {
        let view = self.agreed().await?.view;
        Ok(view.lease_ttl_seconds(id)?.zip(Some(view.lease_keys(id)?)))
    }

    async fn renew(&self, ids: &[LeaseId]) -> Result<Vec<Option<i64>>, MoveError> {
        let (shared, sent) = (&self.shared, ids.to_vec());
        let renew = move |etcd: &mut Etcd, _, now| {
            (!etcd.agreed.has_fence).then(|| sent.iter().map(|id| etcd.renew(*id, now)).collect())
        };
        let seconds = self.call(Kind::Agreed, renew).await?.ok_or(MoveError::Fenced)?;
        // The answer for an overdue lease may wait for its revocation, but need not.
        if shared.one_in(2) {
            let waits = || ids.iter().any(|id| shared.etcd.borrow().is_overdue(*id, shared.now()));
            self.patiently(shared.etcd_changed.until(|| (!waits()).then_some(()))).await?;
        }
        Ok(seconds)
    }

    async fn alarms(&self) -> Result<Vec<u64>, MoveError> {
        Ok(self.agreed().await?.alarms.into_iter().collect())
    }

    async fn set_fence(&self, id: u64, is_raised: bool) -> Result<(), MoveError> {
        let set = move |etcd: &mut Etcd, _, _| match is_raised {
            true => etcd.agreed.alarms.insert(id),
            false => etcd.agreed.alarms.remove(&id),
        };
        self.call(Kind::Fence, set).await.map(drop)
    }

    async fn hash(&self) -> Result<SourceHash, MoveError> {
        let view = self.local().await?.view;
        let (revision, compacted) = (view.revision(), view.compacted());
        Ok(SourceHash { cluster_id: CLUSTER_ID, hash: hash(&view, revision), revision, compacted })
    }

    async fn users_version(&self) -> Result<Option<AuthVersion>, MoveError> {
        self.agreed().await.map(|_| Some(AuthVersion::default()))
    }

    async fn snapshot(&self) -> Result<Snapshot<Pages>, MoveError> {
        // A file may still have the changes that a compaction is about to remove.
        let is_swept = self.shared.one_in(2);
        let take = move |etcd: &mut Etcd, _, _| {
            let view = etcd.agreed.view.clone();
            let changes =
                retained(if is_swept { &view } else { &etcd.versions[view.revision() as usize].view });
            (view, changes)
        };
        let (view, changes) = self.call(Kind::Agreed, take).await?;
        Ok(Snapshot {
            compacted: view.compacted(),
            bytes: 0,
            users: Users::default(),
            leases: view.leases()?.into_iter().collect(),
            history: Pages::new(&self.shared, &changes, view.compacted()),
        })
    }

    async fn watch(&self, from: Revision) -> Result<Watch, MoveError> {
        let (member, was_replaced) =
            self.call(Kind::Local, |etcd, member, _| (member, etcd.is_replaced)).await?;
        let connection = self.clone();
        Ok(Watch { connection, member, was_replaced, next: from.max(2), is_synced: false, sent: Vec::new() })
    }

    /// Its steps may arrive as late as a fence of etcd.
    async fn exchange(&self, request: Exchange) -> Result<Primary, MoveError> {
        let (shared, kind) =
            (self.shared.clone(), if request.has_steps() { Kind::Fence } else { Kind::Agreed });
        if request.wants_history() {
            shared.count("standby.requests for kept history");
        }
        let fed = move |etcd: &Etcd| {
            shared.count("standby.revisions fed");
            shared.report(shared.judge.borrow_mut().fed(etcd));
        };
        self.call(kind, move |etcd, _, now| etcd.exchange(&request, now, fed)).await?
    }

    async fn other_clients(&self) -> Result<Vec<String>, MoveError> {
        self.local().await.map(|_| Vec::new())
    }
}

/// A downloaded snapshot.
pub struct Pages {
    shared: Rc<Shared>,
    pages: VecDeque<Vec<KeyChange>>,
}

impl Pages {
    pub fn new(shared: &Rc<Shared>, changes: &[KeyChange], compacted: Revision) -> Pages {
        let mut length = 1;
        let stay_together = |one: &KeyChange, next: &KeyChange| {
            let revision = one.kv.mod_revision;
            let goes_on = revision > compacted && revision == next.kv.mod_revision
                || !shared.one_in(changes.len() as u64 / 4 + 1) && length < shared.page_changes_max;
            length = if goes_on { length + 1 } else { 1 };
            goes_on
        };
        Pages { shared: shared.clone(), pages: changes.chunk_by(stay_together).map(Vec::from).collect() }
    }
}

impl Changes for Pages {
    async fn next(&mut self) -> Result<Vec<KeyChange>, MoveError> {
        self.shared.rest(self.shared.page_time).await;
        Ok(self.pages.pop_front().unwrap_or_default())
    }
}

pub struct Watch {
    connection: Connection,
    member: u64,
    was_replaced: bool,
    next: Revision,
    /// Whether it gets each revision as it is made, so that no compaction overtakes it.
    is_synced: bool,
    /// The revisions that have arrived, the newest first.
    sent: Vec<Vec<KeyChange>>,
}

impl Changes for Watch {
    async fn next(&mut self) -> Result<Vec<KeyChange>, MoveError> {
        let shared = &self.connection.shared;
        loop {
            if let Some(changes) = self.sent.pop() {
                return Ok(changes);
            }
            let view = || shared.etcd.borrow().member(self.member).view.clone();
            let has_ended = || shared.etcd.borrow().is_replaced != self.was_replaced;
            let has_news = |it: &StoreView| it.revision() >= self.next || has_ended();
            let view = shared.etcd_changed.until(|| Some(view()).filter(has_news)).await;
            shared.schedule.sleep(shared.end_of(Trouble::SlowWatches).saturating_sub(shared.now())).await;
            if !self.connection.travel(Kind::Local, self.member).await || has_ended() {
                return Err(no_answer());
            }
            let is_synced = self.is_synced && !shared.has(Trouble::Congestion);
            let compacted = if is_synced { 0 } else { view.compacted() };
            if self.next < compacted {
                return Err(StoreError::Compacted { requested: self.next, compacted }.into());
            }
            for revision in (self.next..=view.revision()).rev() {
                let mut changes = shared.etcd.borrow().versions[revision as usize].changes.clone();
                // Older releases of etcd omit the deletions at the compacted revision.
                changes.retain(|change| !change.deleted || revision > compacted || self.is_synced);
                self.sent.extend(Some(changes).filter(|changes| !changes.is_empty()));
            }
            (self.next, self.is_synced) = (view.revision() + 1, true);
        }
    }
}
