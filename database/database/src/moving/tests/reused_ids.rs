//! Leases that end, and whose ids are granted again before the copy has noticed.

use super::super::upkeep::REREAD_LEASES_MAX;
use super::costs::{Costly, Link, put};
use super::*;
use crate::move_state::MoveState;

const ID: LeaseId = LEASE.0;
const SHORT_SECONDS: i64 = 2;
const LONG_SECONDS: i64 = 10;

fn grant(ttl_seconds: i64) -> Operation {
    Operation::LeaseGrant { id: ID, ttl_seconds }
}

impl Member<Costly> {
    /// Both clusters have so many short leases.
    fn with_short_leases(count: usize) -> Self {
        let member = Member::following_source(Costly::new(Link::Fast));
        let ids = (ID..).take(count);
        for id in ids.clone() {
            member.source.apply(&Operation::LeaseGrant { id, ttl_seconds: SHORT_SECONDS }).unwrap();
        }
        member.step(Step::Leases(ids.map(|id| (id, Some(SHORT_SECONDS))).collect()));
        member
    }

    fn replace_lease_at_source(&self) {
        self.source.apply(&Operation::LeaseRevoke { id: ID }).unwrap();
        self.source.apply(&grant(LONG_SECONDS)).unwrap();
    }

    fn grant_through_member(&self, origin: IdOrigin) {
        let operation = grant(SHORT_SECONDS);
        let answer = self.run(pin!(front::change(self, &operation, origin, || Ok(()))));
        assert!(matches!(answer, Some(Ok(Some(_)))), "{answer:?}");
    }

    fn seconds_of_lease(&self) -> Option<i64> {
        self.view().unwrap().lease_ttl_seconds(ID).unwrap()
    }
}

// Guarantee (cluster): A copy that may be forced to lead has the times of the leases that were
// granted while it passed all requests on.
#[test]
fn a_comparison_reads_the_times_of_known_leases_again() {
    let many = REREAD_LEASES_MAX + 1;
    let cases =
        [(1, true, Urgency::Ordered), (many, false, Urgency::Ordered), (many, true, Urgency::Routine)];
    for (count, was_compared, urgency) in cases {
        let member = Member::with_short_leases(count);
        if was_compared {
            member.step(Step::Equal { revision: 1, at: 0 });
        }
        member.replace_lease_at_source();
        assert_eq!(member.run(pin!(member.leader().compare(urgency))), Some(Ok(())));
        assert_eq!(member.seconds_of_lease(), Some(LONG_SECONDS));
    }
}

#[test]
fn a_round_restores_a_lease_that_was_granted_while_it_ended_the_earlier_one() {
    let member = Member::with_short_leases(1);
    member.source.apply(&Operation::LeaseRevoke { id: ID }).unwrap();
    // The grant comes after the last list on which the decision rests.
    member.source.after_lists.replace([None, Some(grant(SHORT_SECONDS))].into());
    assert_eq!(member.run(pin!(member.leader().follow_leases_and_compactions())), Some(Ok(())));
    assert_eq!(member.seconds_of_lease(), Some(SHORT_SECONDS));
}

// Guarantee (cluster): The leader's late entry for an ended lease does not end a later one with the
// same id, so a forced switch keeps an acknowledged grant.
#[test]
fn the_end_of_a_lease_that_is_copied_late_spares_its_successor() {
    let member = Member::with_short_leases(0);
    member.grant_through_member(IdOrigin::Client);
    let leader = member.leader();
    let epoch = member.progress().state.epoch;
    let before = leader.lease_baseline().unwrap();
    member.source.apply(&Operation::LeaseRevoke { id: ID }).unwrap();
    member.grant_through_member(IdOrigin::Client);
    assert_eq!(member.run(pin!(leader.adopt_leases(epoch, &before, BTreeMap::new()))), Some(Ok(())));
    assert_eq!(member.seconds_of_lease(), Some(SHORT_SECONDS));
    assert_eq!(MoveState::of(&member.view().unwrap()).unwrap().grants.since(1), [ID]);

    let after = leader.lease_baseline().unwrap();
    assert_eq!(member.run(pin!(leader.adopt_leases(epoch, &after, BTreeMap::new()))), Some(Ok(())));
    assert_eq!(member.seconds_of_lease(), None);
}

/// 0.1.4 could not read the entry of a counted one.
#[test]
fn a_grant_with_an_id_of_the_member_is_not_counted() {
    let member = Member::with_short_leases(0);
    member.grant_through_member(IdOrigin::Member);
    assert_eq!(member.seconds_of_lease(), Some(SHORT_SECONDS));
    assert_eq!(member.progress().state.grants.count(), 0);
}

#[test]
fn a_round_does_not_leave_the_time_of_an_earlier_lease() {
    let member = Member::with_short_leases(0);
    member.source.apply(&grant(SHORT_SECONDS)).unwrap();
    // The round waits for this revision after it has read the time.
    let operation = put("k".to_owned(), 0);
    member.source.apply(&operation).unwrap();
    let leader = member.leader();
    let mut round = pin!(leader.follow_leases_and_compactions());
    assert_eq!(member.run(round.as_mut()), None);

    member.replace_lease_at_source();
    member.step(Step::Mirror { revision: 2, operation });
    assert_eq!(member.run(round), Some(Ok(())));
    assert_eq!(member.seconds_of_lease(), Some(LONG_SECONDS));
}

#[test]
fn a_switch_with_many_leases_keeps_a_grant_from_just_before_the_fence() {
    let member = Member::with_short_leases(REREAD_LEASES_MAX + 1);
    member.order(Phase::Leading);
    let leader = member.leader();
    let mut switch = pin!(leader.switch_on_order());
    assert_eq!(switch.as_mut().now_or_never(), None);
    assert_eq!(member.phase(), Phase::Switching);

    member.replace_lease_at_source();
    member.step(Step::Leases(vec![(ID, Some(LONG_SECONDS))]));
    member.source.is_fenced.set(true);
    assert_eq!(member.run(switch), Some(Ok(())));
    assert_eq!(member.seconds_of_lease(), Some(LONG_SECONDS));
}

#[test]
fn a_grant_is_not_acknowledged_if_a_switch_has_kept_only_the_earlier_lease() {
    let member = Member::with_short_leases(1);
    member.order(Phase::Leading);
    member.enter(Phase::Switching);
    member.source.apply(&Operation::LeaseRevoke { id: ID }).unwrap();
    let operation = grant(LONG_SECONDS);
    let mut request = pin!(front::change(&member, &operation, IdOrigin::Client, || Ok(())));
    assert_eq!(request.as_mut().now_or_never(), None);

    member.enter(Phase::Leading);
    assert_eq!(member.run(request), Some(Ok(None)));
}
