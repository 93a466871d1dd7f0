//! What a copy takes from its source beside the feed, which may notice another history only later.

use synod_storage::mvcc::{RequestOp, TxnRequest};

use super::costs::{Costly, Link, put};
use super::*;
use crate::move_state::{META_PROOFS, MISSED_ROUNDS_MAX, MoveState};

const GRANT: Operation = Operation::LeaseGrant { id: LEASE.0, ttl_seconds: LEASE.1 };
const MANY_KEYS: Revision = 200;

fn delete(prefix: &'static str) -> Operation {
    Operation::Delete(DeleteRequest { range: KeyRange::prefix(prefix), prev_kv: false })
}

impl Member<Costly> {
    /// A copy that has the lease, beside an empty source.
    fn with_lease(link: Link, is_standby: bool) -> Self {
        let member = Member::beside(Costly::new(link));
        let users = Default::default();
        member.step(Step::Begin { id: 1, cluster_id: 1, term: 1, compacted: 0, users, is_standby });
        member.step(Step::Base { page: 0, changes: Vec::new() });
        member.enter(Phase::Following);
        member.step(Step::Leases(vec![(LEASE.0, Some(LEASE.1))]));
        member
    }

    /// Makes two revisions, and other ones at the source. The copy's keys have this lease.
    fn part(&self, lease: LeaseId) {
        for revision in 2..=3 {
            self.step(Step::Mirror { revision, operation: put("own".to_owned(), lease) });
            self.source.apply(&put("other".to_owned(), 0)).unwrap();
        }
    }

    /// Puts many keys in both clusters. The copy deletes them all, and the source does `theirs`.
    fn delete_many_keys(&self, theirs: &Operation) {
        for revision in 2..=MANY_KEYS + 1 {
            let operation = put(format!("k{revision:03}"), 0);
            self.source.apply(&operation).unwrap();
            self.step(Step::Mirror { revision, operation });
        }
        self.step(Step::Mirror { revision: MANY_KEYS + 2, operation: delete("k") });
        while self.replica.borrow_mut().idle(Mono::ZERO, &mut Output::default()) {}
        self.source.apply(theirs).unwrap();
    }

    fn end_rounds(&self, count: u32) {
        for _ in 0..count {
            self.step(Step::Complete { at: 0, lag: Duration::ZERO });
        }
    }

    fn has_lease(&self) -> bool {
        self.leader().own_leases() == Ok([LEASE].into())
    }

    fn follow_leases_and_compactions(&self) -> Option<Answer<()>> {
        self.run(pin!(self.leader().follow_leases_and_compactions()))
    }
}

/// Runs a check at a copy and at a standby, with each kind of watch.
fn with_every_watch(check: impl Fn(&Member<Costly>) -> Option<Answer<()>>) {
    for is_standby in [false, true] {
        for link in [Link::Fast, Link::Silent, Link::Broken] {
            let result = check(&Member::with_lease(link, is_standby));
            let is_expected = match &result {
                Some(Err(MoveError::Parted(_))) => link == Link::Fast,
                Some(Err(MoveError::Unavailable(_))) => link != Link::Fast,
                _ => false,
            };
            assert!(is_expected, "{result:?} with the link {link:?}, as a standby: {is_standby}");
        }
    }
}

// Guarantee (cluster): A copy keeps its leases if its source was replaced a moment ago, also while
// watches fail or are slow.
#[test]
fn the_leases_of_another_history_are_not_copied() {
    for lease_of_keys in [LEASE.0, 0] {
        with_every_watch(|member| {
            member.part(lease_of_keys);
            let result = member.follow_leases_and_compactions();
            assert!(member.has_lease());
            result
        });
    }
}

// Guarantee (cluster): A copy keeps its history if a source that was just replaced compacts.
#[test]
fn the_compactions_of_another_history_are_not_copied() {
    for is_compared in [false, true] {
        with_every_watch(|member| {
            member.part(0);
            member.source.apply(&GRANT).unwrap();
            member.source.apply(&Operation::Compact { revision: 2 }).unwrap();
            let result = if is_compared {
                member.run(pin!(member.leader().prove_equality().map(|hash| hash.map(drop))))
            } else {
                member.follow_leases_and_compactions()
            };
            assert_eq!(member.progress().compacted, 0);
            result
        });
    }
}

#[test]
fn the_users_of_another_history_are_not_copied() {
    with_every_watch(|member| {
        member.part(0);
        member.source.users_version.set(AuthVersion { enabled: true, revision: 5 });
        member.source.is_downloaded.set(true);
        member.run(pin!(member.leader().follow_users(IfUnknown::Skip)))
    });
}

#[test]
fn a_revocation_in_another_history_leaves_the_lease_of_a_key() {
    let member = Member::with_lease(Link::Fast, false);
    member.part(LEASE.0);
    member.source.apply(&GRANT).unwrap();
    let revocation = Operation::LeaseRevoke { id: LEASE.0 };
    let result = member.run(pin!(front::change(&member, &revocation, IdOrigin::Client, || Ok(()))));
    assert!(matches!(result, Some(Ok(Some(_)))), "{result:?}");
    assert!(member.has_lease());
}

/// etcd may omit the deletions at its compacted revision.
#[test]
fn a_source_with_nothing_to_send_is_believed() {
    let member = Member::with_lease(Link::Silent, false);
    let deletion = Operation::Delete(DeleteRequest { range: KeyRange::key("k"), prev_kv: false });
    for (revision, operation) in (2..).zip([put("k".to_owned(), 0), deletion]) {
        member.source.apply(&operation).unwrap();
        member.step(Step::Mirror { revision, operation });
    }
    member.source.apply(&Operation::Compact { revision: 3 }).unwrap();
    assert_eq!(member.follow_leases_and_compactions(), Some(Ok(())));
    assert!(!member.has_lease());
    assert_eq!(member.progress().compacted, 3);
}

#[test]
fn a_lease_whose_id_is_used_again_after_the_question_stays() {
    for (is_standby, lease_of_key) in [(false, 0), (false, LEASE.0), (true, LEASE.0)] {
        let member = Member::with_lease(Link::Fast, is_standby);
        let operations = [put("before".to_owned(), 0), put("after".to_owned(), lease_of_key)];
        member.source.apply(&operations[0]).unwrap();
        let leader = member.leader();
        let mut round = pin!(leader.follow_leases_and_compactions());
        assert_eq!(member.run(round.as_mut()), None);

        member.source.apply(&GRANT).unwrap();
        member.source.apply(&operations[1]).unwrap();
        for (revision, operation) in (2..).zip(operations) {
            member.step(Step::Mirror { revision, operation });
        }
        assert_eq!(member.run(round), Some(Ok(())));
        assert!(member.has_lease());
    }
}

// Guarantee (cluster): A copy does not fetch a large deletion again when leases change after it.
#[test]
fn a_sample_confirms_a_large_deletion() {
    for is_standby in [false, true] {
        let member = Member::with_lease(Link::Fast, is_standby);
        member.delete_many_keys(&delete("k"));
        assert_eq!(member.follow_leases_and_compactions(), Some(Ok(())));
        assert!(!member.has_lease());
        assert_eq!(member.source.watches.get(), 0);
    }
}

#[test]
fn a_sample_does_not_confirm_another_revision() {
    for theirs in [put("other".to_owned(), 0), delete("k0")] {
        let member = Member::with_lease(Link::Silent, false);
        member.delete_many_keys(&theirs);
        let result = member.follow_leases_and_compactions();
        assert!(matches!(result, Some(Err(MoveError::Unavailable(_)))), "{result:?}");
        assert!(member.has_lease());
    }
}

#[test]
fn a_sample_does_not_confirm_a_deletion_of_more_keys() {
    let member = Member::with_lease(Link::Silent, false);
    for revision in 2..=MANY_KEYS + 1 {
        let operation = put(format!("k{revision:03}"), 0);
        member.step(Step::Mirror { revision, operation: operation.clone() });
        let mut keys = vec![operation];
        if revision == 3 {
            keys.push(put("k003 and another".to_owned(), 0));
        }
        let as_request = |operation| match operation {
            Operation::Put(put) => RequestOp::Put(put),
            _ => unreachable!("these are puts"),
        };
        let success = keys.into_iter().map(as_request).collect();
        member.source.apply(&Operation::Txn(TxnRequest { success, ..TxnRequest::default() })).unwrap();
    }
    member.step(Step::Mirror { revision: MANY_KEYS + 2, operation: delete("k") });
    while member.replica.borrow_mut().idle(Mono::ZERO, &mut Output::default()) {}
    member.source.apply(&delete("k")).unwrap();
    let result = member.follow_leases_and_compactions();
    assert!(matches!(result, Some(Err(MoveError::Unavailable(_)))), "{result:?}");
    assert!(member.has_lease());
}

// Guarantee (cluster): A standby that has failed to note its witness keeps its copy if the primary
// has an older witness, as an old copy of its disks would.
#[test]
fn an_old_witness_does_not_count_without_its_note() {
    let member = Member::with_lease(Link::Fast, true);
    member.step(Step::Complete { at: 0, lag: Duration::ZERO });
    member.delete_many_keys(&delete("k"));
    member.source.witness.set(Some(1));
    let result = member.run(pin!(member.leader().check_copy_may_be_given_up()));
    assert!(matches!(result, Some(Err(MoveError::Parted(_)))), "{result:?}");
}

// Guarantee (cluster): A standby whose note has stopped advancing keeps its copy if the primary has
// the witness of that note, as an old copy of its disks would.
#[test]
fn a_note_that_has_fallen_behind_is_no_proof() {
    let member = Member::with_lease(Link::Fast, true);
    member.step(Step::Witnessed(Some(1)));
    member.source.witness.set(Some(1));
    let check = || member.run(pin!(member.leader().check_copy_may_be_given_up()));
    member.end_rounds(MISSED_ROUNDS_MAX);
    member.delete_many_keys(&delete("k"));
    member.end_rounds(MISSED_ROUNDS_MAX - 1);
    assert_eq!(check(), Some(Ok(())));

    member.end_rounds(1);
    assert!(matches!(check(), Some(Err(MoveError::Parted(_)))));

    assert_eq!(member.run(pin!(member.leader().renew_witness())), Some(Ok(())));
    assert_eq!(member.progress().state.proofs.recent_witness(), Some(member.progress().revision));
}

#[test]
fn a_note_is_no_proof_after_rounds_that_an_older_program_has_applied() {
    let member = Member::with_lease(Link::Fast, true);
    member.step(Step::Witnessed(Some(1)));
    member.end_rounds(1);
    let proofs = member.view().unwrap().meta(META_PROOFS).unwrap();
    assert_eq!(MoveState::of(&member.view().unwrap()).unwrap().proofs.recent_witness(), Some(1));

    member.step(Step::Complete { at: 1, lag: Duration::ZERO });
    let view = member.view().unwrap();
    let state =
        MoveState::load(|name| if name == META_PROOFS { Ok(proofs.clone()) } else { view.meta(name) });
    assert_eq!(state.unwrap().proofs.recent_witness(), None);
}

/// The leader's replica may have counted fewer rounds. 0.1.4 checks no witness, and saves no copy.
#[test]
fn a_new_copy_goes_on_with_the_witness_only_if_that_has_allowed_it() {
    for is_saved in [true, false] {
        let member = Member::with_lease(Link::Fast, true);
        member.step(Step::Witnessed(Some(1)));
        member.part(0);
        member.end_rounds(MISSED_ROUNDS_MAX);
        member.step(Step::Overtaken { compacted: 9 });
        if is_saved {
            member.step(Step::Saved(member.progress().revision));
        }
        let users = Default::default();
        member.step(Step::Begin { id: 1, cluster_id: 1, term: 1, compacted: 9, users, is_standby: true });
        assert_eq!(member.progress().state.proofs.recent_witness(), is_saved.then_some(1));
    }
}

#[test]
fn a_witness_whose_note_has_fallen_behind_is_renewed_only_in_the_same_history() {
    with_every_watch(|member| {
        member.step(Step::Witnessed(Some(1)));
        member.source.witness.set(Some(1));
        member.part(0);
        member.end_rounds(MISSED_ROUNDS_MAX);
        let result = member.run(pin!(member.leader().renew_witness()));
        assert_eq!(member.source.witness.get(), Some(1));
        result
    });
}

#[test]
fn an_old_witness_is_renewed_without_its_note_only_in_the_same_history() {
    with_every_watch(|member| {
        member.part(0);
        member.source.witness.set(Some(1));
        let result = member.run(pin!(member.leader().renew_witness()));
        assert_eq!(member.source.witness.get(), Some(1));
        result
    });
}

// Guarantee (cluster): A standby that has failed to note its witness still knows its primary by
// one of its own revision.
#[test]
fn a_witness_counts_without_its_note() {
    let member = Member::with_lease(Link::Fast, true);
    member.step(Step::Complete { at: 0, lag: Duration::ZERO });
    let check = || member.run(pin!(member.leader().check_copy_may_be_given_up()));
    assert!(matches!(check(), Some(Err(MoveError::Parted(_)))));

    member.source.witness.set(Some(1));
    assert_eq!(check(), Some(Ok(())));
    assert_eq!(member.progress().state.proofs.witnessed, Some(1));
}

// Guarantee (cluster): A standby without a witness leaves none in another history.
#[test]
fn a_late_first_witness_is_left_only_in_the_same_history() {
    with_every_watch(|member| {
        member.part(0);
        let result = member.run(pin!(member.leader().renew_witness()));
        assert_eq!(member.source.witness.get(), None);
        result
    });

    let member = Member::with_lease(Link::Fast, true);
    member.delete_many_keys(&delete("k"));
    assert_eq!(member.run(pin!(member.leader().renew_witness())), Some(Ok(())));
    assert_eq!(member.progress().state.proofs.witnessed, Some(member.progress().revision));
}
