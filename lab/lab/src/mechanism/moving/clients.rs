//! The clients of both clusters.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use synod_database::move_state::Phase;
use synod_database::moving::{Executed, MoveError};
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, DeleteRequest, KeyRange, KeyValue, LeaseId, Operation, PutRequest,
    RequestOp, Revision, TxnRequest,
};

use super::history::keys;
use super::judge::{LEASES, NO_INTERRUPTION, Verdict, require};
use super::member::Member;
use super::shared::Shared;

/// The number of keys that most requests are about.
const KEYS: u64 = 5;
/// The keys of a large transaction. Two such are more than one transaction can have.
const BULK_KEYS: u64 = 70;

pub struct Client {
    shared: Rc<Shared>,
    /// The last of the numbers that make its values and leases unique.
    serial: i64,
    /// The lease that it holds, or 0. No other client uses it.
    lease: LeaseId,
    /// A lease that it has revoked, whose id it may use again.
    revoked: Option<LeaseId>,
    /// Its last read, and the newest revision that it knows.
    seen: Vec<KeyValue>,
    revision: Revision,
    has_bulk: bool,
    compacts: bool,
}

impl Client {
    pub fn new(shared: &Rc<Shared>, number: u64) -> Client {
        let (serial, has_bulk, compacts) = (number as i64 * 100_000, shared.one_in(12), shared.one_in(3));
        Client {
            shared: shared.clone(),
            serial,
            lease: 0,
            revoked: None,
            seen: Vec::new(),
            revision: 1,
            has_bulk,
            compacts,
        }
    }

    /// Gives etcd a history, and goes on whenever etcd leads. At a primary it never stops.
    pub async fn use_etcd(mut self) {
        let shared = self.shared.clone();
        (self.has_bulk, self.compacts) = (shared.one_in(6), !shared.one_in(3));
        (0..shared.below(4) * 25).for_each(|_| self.change_etcd());
        let think = shared.up_to(shared.config.unit * 2) + shared.config.unit / 8;
        while !shared.is_healed() {
            shared.rest(think).await;
            self.change_etcd_if_it_leads();
        }
    }

    /// The client of a primary does not know whether that leads.
    pub fn change_etcd_if_it_leads(&mut self) {
        let shared = &self.shared;
        let is_used = shared.config.is_standby || shared.judge.borrow().etcd_leads();
        if is_used && shared.etcd_has_leader() && !shared.etcd.borrow().is_replaced {
            self.change_etcd();
        }
    }

    /// Makes requests at any member. In a run that `is_calm`, none may fail.
    pub async fn use_synod(mut self, is_calm: bool) {
        let shared = self.shared.clone();
        let think = shared.up_to(shared.config.unit * 2) + shared.config.unit / 4;
        while !shared.is_healed() {
            // Most can go wrong while an order is carried out.
            let order = shared.judge.borrow().state().order;
            let hurries = order.is_some_and(|it| !shared.one_in(if it.to == Phase::Leading { 5 } else { 2 }));
            shared.rest(if hurries { shared.latency * 2 } else { think }).await;
            let Some(process) = shared.any_process() else { continue };
            let (member, is_promised) =
                (Member::new(&shared, process), is_calm && shared.phase().is_under_way());
            let result = match shared.below(8) {
                0 | 1 => self.read(&member).await,
                2 if self.lease != 0 => self.renew(&member).await,
                _ => {
                    let operation = self.draw_change();
                    self.change(&member, operation).await
                }
            };
            shared.count(if result.is_ok() { "client.answers judged" } else { "client.requests failed" });
            let is_refused = shared.config.is_standby && matches!(result, Err(MoveError::Obstacle(_)));
            if let (Err(error), true) = (result, is_promised && !is_refused) {
                let sentence = format!("a request fails without any fault: {error}");
                shared.report(Err(synod_sim::Violation::new(NO_INTERRUPTION, [], sentence)));
            }
        }
    }

    /// Writes and reads.
    pub async fn probe(&mut self, member: &Member) -> Result<(), MoveError> {
        self.serial += 1;
        if !(self.shared.config.is_standby && self.shared.judge.borrow().etcd_leads()) {
            self.change(member, Operation::Put(self.put("k0".to_owned(), 0))).await?;
        }
        self.read(member).await
    }

    fn change_etcd(&mut self) {
        let operation = self.draw_change();
        match self.shared.at_etcd(|etcd, now| etcd.execute(&operation, now)) {
            Ok(Executed { revision, .. }) => {
                self.revision = revision;
                self.shared.report(self.shared.judge.borrow_mut().made_by_etcd(revision));
            }
            Err(MoveError::Fenced) if self.shared.config.is_standby => {
                self.shared.count("standby.changes refused by the primary");
            }
            Err(_) => {}
        }
    }

    /// Returns a function that takes the verdict on a request that begins now. Nothing is promised
    /// to one that has met a source with another history.
    fn verdicts(&self) -> impl Fn(&dyn Fn() -> Verdict) + use<> {
        let shared = self.shared.clone();
        let was_resolved = shared.etcd.borrow().is_replaced && !shared.has_two_histories();
        move |verdict| {
            if was_resolved || !shared.etcd.borrow().is_replaced {
                shared.report(verdict());
            }
        }
    }

    /// Returns what an answer must not fall behind, if its request begins now.
    fn floor(&self) -> impl Fn() -> Revision + use<> {
        let (shared, floor) = (self.shared.clone(), self.shared.judge.borrow().floor());
        let has_led = shared.judge.borrow().etcd_leads();
        move || {
            let judge = shared.judge.borrow();
            let is_forced = has_led && !judge.etcd_leads() && shared.etcd.borrow().is_lost;
            if is_forced { floor.min(judge.state().handed_over_at) } else { floor }
        }
    }

    async fn read(&mut self, member: &Member) -> Result<(), MoveError> {
        let (floor, range) = (self.floor(), KeyRange::prefix("k"));
        let report = self.verdicts();
        let (view, floor) = (member.run(member.read()).await?, floor());
        (self.revision, self.seen) = (view.revision(), keys(&view, range.clone()));
        report(&|| self.shared.judge.borrow_mut().read(floor, self.revision, range.clone(), &self.seen));
        Ok(())
    }

    async fn change(&mut self, member: &Member, operation: Operation) -> Result<(), MoveError> {
        let (shared, floor, began) = (&self.shared, self.floor(), self.shared.now());
        let report = self.verdicts();
        match (member.run(member.change(&operation)).await, floor()) {
            (Ok(executed), floor) => {
                report(&|| shared.judge.borrow_mut().changed(floor, &operation, &executed));
                self.revision = executed.revision;
                if let Operation::LeaseGrant { ttl_seconds, .. } = operation {
                    report(&|| self.take_promise(began, Some(ttl_seconds)));
                } else if let Operation::LeaseRevoke { id } = operation {
                    self.revoked = Some(id);
                }
            }
            (Err(MoveError::Store(_)), _) => report(&|| shared.judge.borrow_mut().refused(&operation)),
            (Err(error), _) => {
                if let MoveError::Obstacle(_) = error {
                    report(&|| shared.judge.borrow_mut().refused(&operation));
                }
                // A forced switch keeps only the leases whose grants were acknowledged.
                if let Operation::LeaseGrant { .. } = operation {
                    self.lease = 0;
                }
                return Err(error);
            }
        }
        Ok(())
    }

    async fn renew(&mut self, member: &Member) -> Result<(), MoveError> {
        let report = self.verdicts();
        let (began, seconds) = (self.shared.now(), member.run(member.renew(self.lease)).await?);
        self.shared.count("lease.renewals judged");
        report(&|| self.take_promise(began, seconds));
        // A lease that is left alone shows whether it lasts.
        if seconds.is_none() || self.shared.one_in(4) {
            self.lease = 0;
        }
        Ok(())
    }

    fn take_promise(&self, began: Duration, seconds: Option<i64>) -> Verdict {
        let (mut judge, id, now) = (self.shared.judge.borrow_mut(), self.lease, self.shared.now());
        let must_last = judge.promises.get(&id).is_some_and(|until| *until > now);
        require!(seconds.is_some() || !must_last, LEASES, "lease {id:x} cannot be renewed within its time");
        // The leader's clock may be a little fast.
        judge.promises.extend(seconds.map(|it| (id, began + Duration::from_millis(it.unsigned_abs() * 999))));
        judge.observe(&self.shared.etcd.borrow(), now)
    }

    fn put(&self, key: String, lease: LeaseId) -> PutRequest {
        PutRequest { key: key.into(), value: self.serial.to_string().into(), lease, ..PutRequest::default() }
    }

    fn draw_change(&mut self) -> Operation {
        self.serial += 1;
        let (shared, first) = (&self.shared, self.shared.below(KEYS));
        let key = |offset| format!("k{}", (first + offset) % KEYS);
        let lease = if shared.one_in(3) { self.lease } else { 0 };
        let delete = |range| DeleteRequest { range, prev_kv: true };
        let put = |key| RequestOp::Put(self.put(key, lease));
        let txn = |compare, success| Operation::Txn(TxnRequest { compare, success, failure: Vec::new() });
        match shared.below(24) {
            0..=3 if self.lease == 0 || shared.one_in(4) => {
                self.lease = self.revoked.take().unwrap_or(self.serial);
                Operation::LeaseGrant { id: self.lease, ttl_seconds: 2 + shared.below(3).pow(3) as i64 }
            }
            4 if self.lease != 0 => {
                shared.judge.borrow_mut().promises.remove(&self.lease);
                Operation::LeaseRevoke { id: std::mem::take(&mut self.lease) }
            }
            5 if self.compacts => {
                Operation::Compact { revision: (self.revision - shared.below(4).pow(2) as i64).max(1) }
            }
            6..=8 => Operation::Delete(delete(KeyRange::key(key(0)))),
            9 => Operation::Delete(delete(KeyRange::prefix(if self.has_bulk { "b" } else { "k" }))),
            10 | 11 if self.has_bulk => {
                txn(Vec::new(), (0..BULK_KEYS).map(|it| put(format!("b{}{it}", first % 3))).collect())
            }
            12 | 13 => {
                let deletion = RequestOp::Delete(delete(KeyRange::key(key(1))));
                let mut requests = vec![put(key(0)), deletion, put(key(2))];
                shared.draw.borrow_mut().shuffle(&mut requests);
                txn(Vec::new(), requests)
            }
            14..=17 => {
                let range = KeyRange::key(Bytes::from(key(0)));
                let modified =
                    self.seen.iter().find(|kv| kv.key == range.key).map_or(0, |kv| kv.mod_revision);
                let (result, target) = (CompareResult::Equal, CompareTarget::Mod(modified));
                txn(vec![Compare { range, result, target }], vec![put(key(0))])
            }
            _ => Operation::Put(self.put(key(0), lease)),
        }
    }
}
