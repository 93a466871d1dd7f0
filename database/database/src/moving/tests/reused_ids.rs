//! Leases that end, and whose ids are granted again before the copy has noticed.

use super::super::upkeep::REREAD_LEASES_MAX;
use super::costs::{Costly, Link, put};
use super::*;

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
    let mut request = pin!(front::change(&member, &operation, || Ok(())));
    assert_eq!(request.as_mut().now_or_never(), None);

    member.enter(Phase::Leading);
    assert_eq!(member.run(request), Some(Ok(None)));
}
