//! A source with the costs and limits of a real one: slow links, slow snapshots and small requests.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use synod_storage::mvcc::{Events, Store, is_read_only};

use super::super::feedback::{Feedback, history};
use super::super::host::Asked;
use super::super::leader::Leases;
use super::*;
use crate::codec::Codec as _;

const REQUEST_BYTES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Link {
    #[default]
    Fast,
    /// Watches receive bytes, but never a whole revision.
    Slow,
    /// Watches receive nothing.
    Silent,
    /// Watches fail before their first revision.
    Broken,
}

pub(super) struct Costly {
    store: Rc<RefCell<Store<MemoryKv>>>,
    link: Link,
    pub watches: Cell<u32>,
    /// Whether the snapshot, which is that of an empty store, has arrived.
    pub is_downloaded: Cell<bool>,
    pub users_version: Cell<AuthVersion>,
    /// A request for a fence waits for this.
    pub is_fenced: Cell<bool>,
    pub witness: Cell<Option<Revision>>,
    /// What a client does right after each of the next lists of leases.
    pub after_lists: RefCell<VecDeque<Option<Operation>>>,
}

impl Costly {
    pub fn new(link: Link) -> Costly {
        let store = Rc::new(RefCell::new(Store::open(MemoryKv::new()).unwrap()));
        Costly {
            store,
            link,
            watches: Cell::default(),
            is_downloaded: Cell::default(),
            users_version: Cell::default(),
            is_fenced: Cell::default(),
            witness: Cell::default(),
            after_lists: RefCell::default(),
        }
    }

    pub fn apply(&self, operation: &Operation) -> Answer<Executed> {
        let mut store = self.store.borrow_mut();
        let index = store.applied_index() + 1;
        let applied = store.apply(index, operation, Events::Skip)?;
        store.flush()?;
        Ok(Executed { revision: applied.revision, outcome: applied.outcome? })
    }
}

impl Source for Costly {
    type History = NoChanges;
    type Watch = Watch;

    async fn connect(&self) -> Answer<()> {
        Ok(())
    }
    async fn status(&self) -> Answer<SourceStatus> {
        Etcd.status().await
    }
    async fn revision(&self) -> Answer<Revision> {
        Ok(self.store.borrow().revision())
    }
    async fn is_compacted(&self, revision: Revision) -> Answer<bool> {
        Ok(self.store.borrow().compacted() > revision)
    }
    async fn execute(&self, operation: &Operation) -> Answer<Executed> {
        if self.is_fenced.get() {
            return Err(MoveError::Fenced);
        }
        // As in etcd, only what goes through the log has the limit.
        let is_read = matches!(operation, Operation::Txn(txn) if is_read_only(txn));
        if !is_read && operation.encode().len() > REQUEST_BYTES_MAX {
            return Err(MoveError::Rejected(3, "request is too large".to_owned()));
        }
        self.apply(operation)
    }
    async fn leases(&self) -> Answer<BTreeSet<LeaseId>> {
        let leases = self.store.borrow().view().leases()?;
        if let Some(operation) = self.after_lists.borrow_mut().pop_front().flatten() {
            self.apply(&operation)?;
        }
        Ok(leases.into_iter().map(|(id, _)| id).collect())
    }
    async fn lease(&self, id: LeaseId) -> Answer<Option<(i64, Vec<Bytes>)>> {
        let view = self.store.borrow().view();
        Ok(view.lease_ttl_seconds(id)?.zip(Some(view.lease_keys(id)?)))
    }
    async fn renew(&self, ids: &[LeaseId]) -> Answer<Vec<Option<i64>>> {
        let view = self.store.borrow().view();
        ids.iter().map(|id| Ok(view.lease_ttl_seconds(*id)?)).collect()
    }
    async fn alarms(&self) -> Answer<Vec<u64>> {
        Ok(Vec::new())
    }
    async fn set_fence(&self, _: u64, _: bool) -> Answer<()> {
        poll_fn(|_| if self.is_fenced.get() { Poll::Ready(Ok(())) } else { Poll::Pending }).await
    }
    async fn hash(&self) -> Answer<SourceHash> {
        let store = self.store.borrow();
        Ok(SourceHash { cluster_id: 1, hash: 0, revision: store.revision(), compacted: store.compacted() })
    }
    async fn users_version(&self) -> Answer<Option<AuthVersion>> {
        Ok(Some(self.users_version.get()))
    }
    async fn snapshot(&self) -> Answer<Snapshot<NoChanges>> {
        poll_fn(|_| if self.is_downloaded.get() { Poll::Ready(()) } else { Poll::Pending }).await;
        let (users, leases) = Default::default();
        Ok(Snapshot { compacted: 0, bytes: 0, users, leases, history: NoChanges })
    }
    async fn watch(&self, from: Revision) -> Answer<Watch> {
        self.watches.set(self.watches.get() + 1);
        Ok(Watch { store: Rc::clone(&self.store), link: self.link, next: from, received: 0 })
    }
    async fn exchange(&self, request: Exchange) -> Answer<Primary> {
        if let Some(Step::Witness { revision, least, .. }) =
            request.steps.first().cloned().and_then(Step::from_bytes)
            && self.witness.get() >= least
        {
            self.witness.set(Some(revision));
        }
        let view = self.store.borrow().view();
        Ok(Primary {
            revision: view.revision(),
            compacted: view.compacted(),
            hash: 0,
            leases: view.leases()?.into_iter().collect(),
            fence: None,
            asked: Asked { witness: self.witness.get(), history: None },
        })
    }
    async fn other_clients(&self) -> Answer<Vec<String>> {
        Ok(Vec::new())
    }
}

pub(super) struct NoChanges;

impl Changes for NoChanges {
    async fn next(&mut self) -> Answer<Vec<KeyChange>> {
        Ok(Vec::new())
    }
}

pub(super) struct Watch {
    store: Rc<RefCell<Store<MemoryKv>>>,
    link: Link,
    next: Revision,
    received: u64,
}

impl Changes for Watch {
    async fn next(&mut self) -> Answer<Vec<KeyChange>> {
        if self.link == Link::Broken {
            return Err(MoveError::Unavailable("the watch has ended".to_owned()));
        }
        poll_fn(|_| {
            let view = self.store.borrow().view();
            self.received += u64::from(self.link == Link::Slow);
            if self.next < view.compacted() {
                let compacted = view.compacted();
                return Poll::Ready(Err(StoreError::Compacted { requested: self.next, compacted }.into()));
            }
            let changes = history(&view, self.next, 100)?;
            let Some(last) = changes.last().filter(|_| self.link == Link::Fast) else { return Poll::Pending };
            self.next = last.kv.mod_revision + 1;
            Poll::Ready(Ok(changes))
        })
        .await
    }

    fn received_bytes(&self) -> u64 {
        self.received
    }
}

pub(super) fn put(key: String, lease: LeaseId) -> Operation {
    Operation::Put(PutRequest { key: key.into(), lease, ..PutRequest::default() })
}

/// Follows a source that is one revision ahead for a hundred units of time.
fn follow_over(link: Link) -> Member<Costly> {
    let member = Member::following_source(Costly::new(link));
    member.source.apply(&put("k".to_owned(), 0)).unwrap();
    {
        let leader = member.leader();
        let mut feed = pin!(leader.feed());
        (0..10).for_each(|_| assert_eq!(member.run(feed.as_mut()), None));
    }
    member
}

// Guarantee (cluster): A revision may take any time on a slow link.
#[test]
fn a_watch_that_receives_bytes_is_kept() {
    assert_eq!(follow_over(Link::Slow).source.watches.get(), 1);
}

// Guarantee (cluster): A feed without progress is reported, and gives the source more and more time.
#[test]
fn a_silent_watch_is_reported_and_replaced_less_and_less_often() {
    let member = follow_over(Link::Silent);
    assert_eq!(member.source.watches.get(), 6);
    assert!(member.progress().state.notes["feed"].contains("its watch sends none"));
}

// Guarantee (cluster): A copy ends although the source compacts its history during the download.
#[test]
fn a_copy_may_take_longer_than_the_source_keeps_its_history() {
    let member = Member::beside(Costly::new(Link::Fast));
    let mut copy = pin!(copy::run(&member));
    for revision in 2..5 {
        member.run(copy.as_mut());
        member.source.apply(&put(format!("k{revision}"), 0)).unwrap();
        member.run(copy.as_mut());
        member.source.apply(&Operation::Compact { revision }).unwrap();
    }
    member.source.is_downloaded.set(true);
    member.run(copy);
    assert_eq!((member.phase(), member.progress().revision), (Phase::Following, 4));
}

// Guarantee (cluster): The end of a lease with many keys does not end the way back.
#[test]
fn the_end_of_a_large_lease_goes_back_as_one_small_request() {
    let member = Member::following_source(Costly::new(Link::Fast));
    member.order(Phase::Leading);
    member.enter(Phase::Switching);
    member.enter(Phase::Leading);
    let puts = (0..600).map(|number| put(format!("k{number:03}"), number % 2 * LEASE.0));
    for operation in [Operation::LeaseGrant { id: LEASE.0, ttl_seconds: LEASE.1 }].into_iter().chain(puts) {
        member.source.apply(&operation).unwrap();
        member.apply(Change::Store(operation));
    }
    member.apply(Change::Store(put("before".to_owned(), 0)));
    member.apply(Change::Store(Operation::LeaseRevoke { id: LEASE.0 }));
    member.apply(Change::Store(put("after".to_owned(), 0)));
    while member.replica.borrow_mut().idle(Mono::ZERO, &mut Output::default()) {}
    let leader = member.leader();
    let fed = async { Feedback::begin(&leader).await?.round(Leases::Included).await };
    assert_eq!(member.run(pin!(fed)), Some(Ok(())));
    assert_eq!(member.source.store.borrow().revision(), member.progress().revision);
}

// Guarantee (cluster): A value that etcd takes from a client does not end the way back.
#[test]
fn a_value_at_the_limit_goes_back_without_its_comparisons() {
    let member = Member::following_source(Costly::new(Link::Fast));
    member.order(Phase::Leading);
    member.enter(Phase::Switching);
    member.enter(Phase::Leading);
    let sized = |bytes| {
        Operation::Put(PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() })
    };
    let largest = (0..REQUEST_BYTES_MAX).rev().map(sized).find(|it| it.encode().len() <= REQUEST_BYTES_MAX);
    member.apply(Change::Store(largest.unwrap()));
    let leader = member.leader();
    let fed = async { Feedback::begin(&leader).await?.round(Leases::Included).await };
    assert_eq!(member.run(pin!(fed)), Some(Ok(())));
    assert_eq!(member.source.store.borrow().revision(), 2);
}

// Guarantee (cluster): The way back outlasts a compaction while etcd is away, until its hold
// lapses.
#[test]
fn the_way_back_keeps_the_history_that_the_source_lacks() {
    for lapses in [false, true] {
        let member = Member::following_source(Costly::new(Link::Fast));
        member.order(Phase::Leading);
        member.enter(Phase::Switching);
        member.enter(Phase::Leading);
        let leader = member.leader();
        // The source is not asked before the first pause has passed.
        assert_eq!(leader.feed_back_until_order().now_or_never(), None);
        for number in 0..200 {
            member.apply(Change::Store(put(format!("k{}", number % 150), 0)));
        }
        // The names of these keys do not fit into one request.
        member.apply(Change::Store(Operation::Delete(DeleteRequest {
            range: KeyRange::all(),
            prev_kv: false,
        })));
        member.apply(Change::Store(put("last".to_owned(), 0)));
        member.apply(Change::Store(Operation::Compact { revision: member.progress().revision }));
        let holds = || Hold::all(&*member.view().unwrap()).unwrap();
        if lapses {
            member.apply(holds()[0].lapse());
        }
        while member.replica.borrow_mut().idle(Mono::ZERO, &mut Output::default()) {}

        let released = async { drop(member.until(|_| holds().is_empty()).await) };
        let fed = async { Feedback::begin(&leader).await?.during(released).await };
        let result = member.run(pin!(fed));
        if lapses {
            assert!(matches!(result, Some(Err(MoveError::Diverged(_)))), "{result:?}");
            continue;
        }
        assert_eq!(result, Some(Ok(())));
        assert_eq!(member.source.store.borrow().view().hash_kv(0), member.view().unwrap().hash_kv(0));
        member.order(Phase::Finished);
        member.enter(Phase::Finished);
        assert_eq!(witness::all(&*member.view().unwrap()), Ok(Vec::new()));
    }
}

// Guarantee (cluster): The clients of a move do not wait for a feed that has stalled.
#[test]
fn a_copy_that_falls_behind_passes_requests_on() {
    let member = Member::following_source(Costly::new(Link::Silent));
    assert_eq!(member.run(pin!(member.leader().keep_pace())), Some(Ok(())));
    assert_eq!(member.phase(), Phase::Following);

    member.source.apply(&put("k".to_owned(), 0)).unwrap();
    assert_eq!(member.run(pin!(member.leader().keep_pace())), Some(Ok(())));
    let state = member.progress().state;
    assert!(state.phase.passes_reads_on() && state.is_whole() && !state.is_in_step(), "{state:?}");
    assert!(state.may_lead_while_stale(), "etcd may die next");
}

// Guarantee (cluster): A stale copy notices an etcd that was restored and has passed it.
#[test]
fn a_stale_copy_is_not_given_up_for_another_history() {
    let member = Member::following_source(Costly::new(Link::Fast));
    member.step(Step::Mirror { revision: 2, operation: put("first".to_owned(), 0) });
    member.enter(Phase::Stale);
    for key in ["second", "third"] {
        member.source.apply(&put(key.to_owned(), 0)).unwrap();
    }
    member.run(pin!(copy::run(&member)));
    assert!(member.progress().state.parting().is_some_and(|it| it.contains("revision 2 a second time")));
}
