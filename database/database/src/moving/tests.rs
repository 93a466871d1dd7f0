//! Rare orders of events, with one replica and a source that has only leases. Hunts reach them
//! once in thousands of runs, and a seed loses them with any change of the timing.

mod costs;
mod other_history;
mod primary;
mod reused_ids;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use synod_machine::{Mono, NodeId, Output, Worker as _};
use synod_raft::{Configuration, Entry, Payload, Term};
use synod_storage::kv::{MemoryKv, MemorySnapshot};
use synod_storage::mvcc::{
    DeleteRequest, KeyChange, KeyRange, LeaseId, Operation, PutRequest, RequestOp, Revision, StoreError,
    TxnRequest, View,
};

use super::front::IdOrigin;
use super::upkeep::Urgency;
use super::*;
use crate::auth::AuthVersion;
use crate::change::{Change, Envelope};
use crate::move_state::{HISTORY_TOPIC, MoveChange, Order, Step};
use crate::node::{Done, Job, Node, Reply};
use crate::replica::{Replica, ReplicaConfig};

const ME: NodeId = NodeId(1);
const UNIT: Duration = Duration::from_secs(1);
/// The source's only lease, and its seconds.
const LEASE: (LeaseId, i64) = (7, 60);

type Answer<T> = Result<T, MoveError>;

struct Member<S = Etcd> {
    replica: RefCell<Replica<MemoryKv>>,
    now: Cell<Mono>,
    source: S,
}

impl Member {
    fn new() -> Member {
        Member::beside(Etcd)
    }

    fn following() -> Member {
        Member::following_source(Etcd)
    }
}

impl<S: Source> Member<S> {
    fn beside(source: S) -> Self {
        let replica = Replica::open(ReplicaConfig::new(ME, Configuration::of([ME])), MemoryKv::new());
        Member { replica: replica.unwrap().into(), now: Mono::ZERO.into(), source }
    }

    fn following_source(source: S) -> Self {
        let member = Member::beside(source);
        let users = Default::default();
        member.step(Step::Begin { id: 1, cluster_id: 1, term: 1, compacted: 0, users, is_standby: false });
        member.step(Step::Base { page: 0, changes: Vec::new() });
        member.enter(Phase::Following);
        member
    }

    fn apply(&self, change: Change) -> Output<Node> {
        let (mut replica, mut out) = (self.replica.borrow_mut(), Output::default());
        let index = replica.point().index.next();
        let payload = Payload::Command(Envelope::new((ME, 1, index.0), 0, change).encode());
        let entries = vec![Entry { term: Term(1), index, payload }];
        replica.work(self.now(), Job::Apply { boot: 1, entries }, &mut out);
        out
    }

    fn step(&self, step: Step) -> Output<Node> {
        self.apply(Change::Move(
            MoveChange { epoch: self.progress().state.epoch, standby: None, step }.into(),
        ))
    }

    fn enter(&self, phase: Phase) {
        self.step(Step::Enter(phase, String::new()));
        assert_eq!(self.phase(), phase);
    }

    fn order(&self, to: Phase) {
        self.step(Step::Order(Order { to, is_forced: false, ignores_clients: false }));
    }

    fn phase(&self) -> Phase {
        self.progress().state.phase
    }

    fn leader(&self) -> Leader<'_, Self> {
        Leader { host: self, stage: self.progress().state.stage }
    }

    /// Polls a future for up to ten units of time.
    fn run<T>(&self, mut work: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        (0..100).find_map(|_| {
            self.now.set(self.now() + UNIT / 10);
            work.as_mut().now_or_never()
        })
    }
}

impl<S: Source> Host for Member<S> {
    type Reader = MemorySnapshot;
    type Source = S;
    type Spool = Queue;
    type SavedCopy = NoDisk;

    fn config(&self) -> MoveConfig {
        MoveConfig {
            unit: UNIT,
            compare_every: Duration::ZERO,
            is_standby: false,
            is_read_only: false,
            skipped_revisions: 0,
            flaw: None,
        }
    }
    fn source(&self) -> &S {
        &self.source
    }
    fn now(&self) -> Mono {
        self.now.get()
    }
    fn unix_seconds(&self) -> u64 {
        0
    }
    fn entropy(&self) -> u64 {
        0
    }
    async fn sleep(&self, time: Duration) {
        let end = self.now() + time;
        self.until(|_| self.now() >= end).await;
    }
    fn progress(&self) -> Progress {
        let replica = self.replica.borrow();
        let compacted = replica.view().compacted();
        Progress { state: Arc::clone(replica.move_state()), revision: replica.revision(), compacted }
    }
    async fn until(&self, condition: impl Fn(&Progress) -> bool) -> Progress {
        poll_fn(|_| Some(self.progress()).filter(&condition).map_or(Poll::Pending, Poll::Ready)).await
    }
    fn view(&self) -> Result<Arc<View<MemorySnapshot>>, StoreError> {
        Ok(self.replica.borrow().view().into())
    }
    async fn read_index(&self) -> Answer<()> {
        Ok(())
    }
    fn current_at(&self) -> Option<Mono> {
        Some(self.now())
    }
    async fn propose(&self, changes: Vec<Change>) -> Vec<Reply> {
        changes.into_iter().map(|change| self.apply(change).replies.remove(0).1).collect()
    }
    async fn has_hash(&self, _: Arc<View<MemorySnapshot>>, _: SourceHash) -> Answer<bool> {
        Ok(true)
    }
    fn check_room(&self) -> Answer<()> {
        Ok(())
    }
    fn spool(&self) -> Answer<Queue> {
        Ok(Queue::default())
    }
    fn saved_copy(&self) -> &NoDisk {
        &NoDisk
    }
}

struct NoDisk;

impl SavedCopy<MemorySnapshot> for NoDisk {
    type History = Etcd;

    fn revision(&self) -> Option<Revision> {
        None
    }
    async fn save(&self, _: Arc<View<MemorySnapshot>>) -> Answer<()> {
        pending().await
    }
    async fn read(&self) -> Answer<Snapshot<Etcd>> {
        pending().await
    }
    fn discard(&self, _: Revision) -> Answer<()> {
        Ok(())
    }
}

/// It takes no changes, and never says whether it has other clients.
struct Etcd;

impl Source for Etcd {
    type History = Etcd;
    type Watch = Etcd;

    async fn connect(&self) -> Answer<()> {
        Ok(())
    }
    async fn status(&self) -> Answer<SourceStatus> {
        Ok(SourceStatus { cluster_id: 1, term: 1, revision: 1, has_alarms: false })
    }
    async fn revision(&self) -> Answer<Revision> {
        Ok(1)
    }
    async fn is_compacted(&self, _: Revision) -> Answer<bool> {
        Ok(false)
    }
    async fn execute(&self, _: &Operation) -> Answer<Executed> {
        pending().await
    }
    async fn leases(&self) -> Answer<BTreeSet<LeaseId>> {
        Ok([LEASE.0].into())
    }
    async fn lease(&self, _: LeaseId) -> Answer<Option<(i64, Vec<bytes::Bytes>)>> {
        Ok(Some((LEASE.1, Vec::new())))
    }
    async fn renew(&self, _: &[LeaseId]) -> Answer<Vec<Option<i64>>> {
        Ok(vec![Some(LEASE.1)])
    }
    async fn alarms(&self) -> Answer<Vec<u64>> {
        Ok(Vec::new())
    }
    async fn set_fence(&self, _: u64, _: bool) -> Answer<()> {
        pending().await
    }
    async fn hash(&self) -> Answer<SourceHash> {
        Ok(SourceHash { cluster_id: 1, hash: 0, revision: 1, compacted: 0 })
    }
    async fn users_version(&self) -> Answer<Option<AuthVersion>> {
        Ok(Some(AuthVersion::default()))
    }
    async fn snapshot(&self) -> Answer<Snapshot<Etcd>> {
        pending().await
    }
    async fn watch(&self, _: Revision) -> Answer<Etcd> {
        Ok(Etcd)
    }
    async fn exchange(&self, _: Exchange) -> Answer<Primary> {
        pending().await
    }
    async fn other_clients(&self) -> Answer<Vec<String>> {
        pending().await
    }
}

#[derive(Default)]
struct Queue(RefCell<Vec<KeyChange>>);

impl Spool for Queue {
    async fn push(&self, changes: Vec<KeyChange>) -> Answer<()> {
        self.0.borrow_mut().extend(changes);
        Ok(())
    }
    async fn pop(&self) -> Answer<Vec<KeyChange>> {
        Ok(self.0.take())
    }
    fn is_drained(&self) -> bool {
        true
    }
}

impl Changes for Etcd {
    async fn next(&mut self) -> Answer<Vec<KeyChange>> {
        pending().await
    }
}

#[test]
fn a_switch_whose_first_entry_comes_too_late_is_abandoned() {
    let member = Member::following();
    let leader = member.leader();
    let mut orders = pin!(leader.switch_on_order());
    member.order(Phase::Leading);
    assert_eq!(member.run(orders.as_mut()), None);
    member.enter(Phase::Switching);
    assert_eq!((member.run(orders), member.phase()), (None, Phase::Following));
}

/// A comparison allows a forced switch, which asks the source for nothing.
#[test]
fn a_copy_that_is_found_equal_has_the_leases() {
    let member = Member::following();
    assert_eq!(member.run(pin!(member.leader().compare(Urgency::Routine))), Some(Ok(())));
    assert_eq!(member.leader().own_leases(), Ok([LEASE].into()));
}

#[test]
fn a_return_adopts_the_longer_time_of_a_lease() {
    let member = Member::following();
    member.step(Step::Leases(vec![(LEASE.0, Some(LEASE.1 / 2))]));
    member.order(Phase::Leading);
    member.enter(Phase::Switching);
    member.enter(Phase::Leading);
    member.order(Phase::Following);
    assert_eq!(member.run(pin!(member.leader().feed_back_until_order())), Some(Ok(())));
    assert_eq!((member.phase(), member.leader().own_leases()), (Phase::Following, Ok([LEASE].into())));
}

#[test]
fn a_lease_with_an_adopted_time_loses_its_checkpoint() {
    let done = Member::following().step(Step::Leases(vec![(LEASE.0, Some(LEASE.1))])).done;
    let expected = BTreeMap::from([(LEASE.0, None)]);
    assert!(
        done.iter().any(|done| matches!(done, Done::Applied(it) if it.checkpoints == expected)),
        "{done:?}"
    );
}

/// An earlier leader's revision arrives before the new leader's verdict.
#[test]
fn a_compaction_overtakes_only_a_copy_that_lacks_its_revision() {
    let member = Member::following();
    let operation = Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() });
    member.step(Step::Mirror { revision: 2, operation });
    for (compacted, expected) in [(2, Phase::Following), (3, Phase::Stale)] {
        member.step(Step::Overtaken { compacted });
        assert_eq!(member.phase(), expected);
    }
}

// Guarantee (cluster): A late request of a standby neither moves its fence nor changes the primary.
#[test]
fn a_primary_takes_only_the_steps_of_its_newest_fence() {
    let primary = Member::new();
    let takes = |standby, epoch, step| {
        let change = Change::Move(MoveChange { epoch, standby: Some(standby), step }.into());
        !matches!(primary.apply(change).replies[0].1, Reply::Refused(_))
    };
    let put = Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() });
    let serves = || matches!(primary.apply(Change::Store(put.clone())).replies[0].1, Reply::Applied { .. });
    let leases = || Step::Leases(vec![(LEASE.0, None)]);
    let raise = || Step::Fence { is_raised: true };
    let lift = || Step::Fence { is_raised: false };
    assert!(!takes(1, 5, leases()) && takes(1, 5, raise()) && takes(1, 5, leases()) && !serves());
    assert!(!takes(1, 5, lift()) && !takes(2, 9, raise()) && !takes(2, 5, leases()));
    assert!(takes(1, 6, raise()) && !takes(1, 5, leases()) && !takes(1, 6, Step::Unequal));
    assert!(takes(1, 7, lift()) && !takes(1, 6, raise()) && serves());
    assert!(takes(1, 8, raise()));
    primary.step(Step::Force { skipped: 100 });
    assert!(!takes(1, 9, raise()) && serves());
    assert_eq!((primary.progress().revision, primary.progress().state.forced_at), (103, Some(2)));
}

#[test]
fn a_revision_that_the_primary_has_made_twice_is_noticed() {
    let member = Member::following();
    let put =
        |value: &'static str| PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() };
    member.step(Step::Mirror { revision: 2, operation: Operation::Put(put("first")) });
    let mut changes = feedback::history(&member.view().unwrap(), 2, 1).unwrap();
    assert_eq!(member.leader().check_overlap(2, &changes), Ok(()));
    changes[0].kv.value = "second".into();
    assert!(matches!(member.leader().check_overlap(2, &changes), Err(MoveError::Parted(_))));
}

#[test]
fn only_the_same_revision_ends_a_parting() {
    let member = Member::following();
    let operation = Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() });
    member.step(Step::Mirror { revision: 2, operation });
    member.step(Step::Mirror { revision: 2, operation: Operation::Compact { revision: 2 } });
    let same = feedback::history(&member.view().unwrap(), 2, 1).unwrap();
    let deletion = [KeyChange { deleted: true, ..same[0].clone() }];
    assert!(matches!(member.leader().check_overlap(2, &deletion), Err(MoveError::Parted(_))));
    assert_eq!(member.leader().check_overlap(2, &[]), Ok(()));

    member.step(Step::Note { topic: HISTORY_TOPIC.to_owned(), text: "parted".to_owned() });
    assert!(matches!(member.leader().check_overlap(2, &[]), Err(MoveError::Parted(_))));
    assert!(matches!(member.run(pin!(member.leader().reach(9))), Some(Err(MoveError::Parted(_)))));
    assert_eq!(member.leader().check_overlap(2, &same), Ok(()));
}

#[test]
fn a_put_that_its_own_revision_supersedes_may_be_compacted() {
    let member = Member::following();
    let put = |key: &'static str| RequestOp::Put(PutRequest { key: key.into(), ..PutRequest::default() });
    let delete = RequestOp::Delete(DeleteRequest { range: KeyRange::key("y"), prev_kv: false });
    let txn = TxnRequest { success: vec![put("b"), put("y"), delete], ..TxnRequest::default() };
    member.step(Step::Mirror { revision: 2, operation: Operation::Txn(txn) });
    member.step(Step::Mirror { revision: 2, operation: Operation::Compact { revision: 2 } });
    let changes = feedback::history(&member.view().unwrap(), 2, 1).unwrap();
    assert_eq!(changes.len(), 3);
    assert_eq!(member.leader().check_overlap(2, &changes[..1]), Ok(()));
}

#[test]
fn an_etcd_that_has_skipped_a_billion_revisions_was_restored() {
    let member = Member::following();
    assert_eq!(member.leader().check_not_bumped(1_000_000), Ok(()));
    assert!(matches!(member.leader().check_not_bumped(1_000_000_000), Err(MoveError::Parted(_))));
}

/// The primary of an overtaken standby is lost before its snapshot has arrived.
#[test]
fn a_stale_copy_leads_by_force_only_if_it_may_be_the_last_one() {
    for (is_standby, expected) in [(true, Phase::Leading), (false, Phase::Stale)] {
        let member = Member::new();
        let users = Default::default();
        member.step(Step::Begin { id: 1, cluster_id: 1, term: 1, compacted: 0, users, is_standby });
        member.step(Step::ForceStale { skipped: 100 });
        assert_eq!(member.phase(), Phase::Copying);
        member.step(Step::Base { page: 0, changes: Vec::new() });
        member.step(Step::Overtaken { compacted: 5 });
        member.step(Step::ForceStale { skipped: 100 });
        assert_eq!(member.phase(), expected);
    }
}
