//! The lessor: which node may revoke a lease, and when.

use std::time::Duration;

use proptest::prelude::*;
use synod_database::LeaseTime;
use synod_database::lessor::Lessor;
use synod_machine::Mono;

const TTL: Duration = Duration::from_secs(10);

fn at(seconds: u64) -> Mono {
    Mono::from_start(Duration::from_secs(seconds))
}

/// The lessor of a leader that has granted lease 1 at the beginning.
fn leader() -> Lessor {
    let mut lessor = Lessor::default();
    lessor.promote(at(0));
    lessor.grant(1, TTL, at(0));
    lessor
}

#[test]
fn only_an_established_leader_knows_when_leases_end() {
    let mut lessor = Lessor::default();
    lessor.grant(1, TTL, at(0));
    assert_eq!((lessor.time(1, at(1)), lessor.renew(1, at(1)), lessor.next_deadline()), (None, None, None));
    lessor.promote(at(100));
    let full = LeaseTime { granted: TTL, remaining: TTL };
    assert_eq!(lessor.time(1, at(100)), Some(full), "a new leader gives each lease its full time");
    lessor.demote();
    assert_eq!((lessor.expired(at(999), 9), lessor.len()), (vec![], 1));
}

#[test]
fn an_expired_lease_is_reported_once_and_cannot_be_renewed() {
    let mut lessor = leader();
    assert_eq!(lessor.expired(at(9), 9), []);
    assert_eq!(lessor.expired(at(10), 9), [1]);
    assert_eq!((lessor.expired(at(99), 9), lessor.next_deadline()), (vec![], None));
    assert_eq!((lessor.renew(1, at(10)), lessor.time(1, at(10))), (None, None));
    lessor.retry_revoke(&[1], at(20));
    assert_eq!(lessor.expired(at(19), 9), []);
    assert_eq!(lessor.expired(at(20), 9), [1], "its end was not taken into the log");
    lessor.revoke(1);
    lessor.retry_revoke(&[1], at(30));
    assert_eq!((lessor.next_deadline(), lessor.is_empty()), (None, true));
}

#[test]
fn a_lease_that_takes_the_place_of_an_expired_one_has_its_own_time() {
    let mut lessor = leader();
    assert_eq!(lessor.expired(at(10), 9), [1]);
    lessor.retry_revoke(&[1], at(15));
    lessor.revoke(1);
    lessor.grant(1, TTL, at(11));
    assert_eq!((lessor.expired(at(20), 9), lessor.expired(at(21), 9)), (vec![], vec![1]));
}

#[test]
fn a_renewal_gives_the_full_time_anew() {
    let mut lessor = leader();
    assert_eq!(lessor.renew(1, at(9)), Some(LeaseTime { granted: TTL, remaining: TTL }));
    assert_eq!(lessor.expired(at(18), 9), []);
    assert_eq!(lessor.expired(at(19), 9), [1]);
}

#[test]
fn a_new_leader_goes_on_from_the_last_checkpoint() {
    let every = Duration::from_secs(4);
    let mut lessor = Lessor::default().with_checkpoints(every);
    lessor.promote(at(0));
    lessor.grant(1, TTL, at(0));
    lessor.grant(2, every, at(0));
    assert_eq!(lessor.next_checkpoint(), Some(at(4)), "the other lease is too short for one");
    let seconds = Duration::from_secs;
    assert_eq!(
        (lessor.due_checkpoints(at(3), 9), lessor.due_checkpoints(at(5), 9)),
        (vec![], vec![(1, seconds(5))])
    );
    lessor.propose_checkpoint(1);
    assert!(lessor.has_checkpoint(1), "it may be in the log already");
    lessor.record(1, Some(seconds(5)));
    lessor.demote();
    lessor.promote(at(20));
    assert_eq!(lessor.time(1, at(20)), Some(LeaseTime { granted: TTL, remaining: seconds(5) }));
    // A renewal counts for the next leader when it is in the log.
    assert_eq!(lessor.renew(1, at(21)).unwrap().remaining, TTL);
    assert!(lessor.has_checkpoint(1) && lessor.propose_renewal(1) && !lessor.propose_renewal(1));
    assert_eq!(lessor.due_checkpoints(at(26), 9), [], "a checkpoint would come after the renewal");
    lessor.record(1, None);
    assert!(!lessor.has_checkpoint(1));
    lessor.demote();
    lessor.promote(at(30));
    assert_eq!(lessor.time(1, at(30)).unwrap().remaining, TTL);
}

#[test]
fn many_checkpoints_leave_room_for_others() {
    let mut lessor = Lessor::default().with_checkpoints(Duration::from_secs(4));
    (1..=5).for_each(|id| lessor.grant(id, TTL, at(0)));
    lessor.promote(at(0));
    let (due, pause) = (at(4), Duration::from_millis(100));
    assert_eq!((lessor.due_checkpoints(due, 3).len(), lessor.due_checkpoints(due, 3).len()), (3, 0));
    assert_eq!(lessor.next_checkpoint(), Some(due + pause));
    assert_eq!(lessor.due_checkpoints(due + pause, 3).len(), 2);
}

#[test]
fn a_replaced_store_brings_its_own_leases() {
    let mut lessor = leader();
    lessor.replace([(2, TTL)], at(5));
    assert_eq!((lessor.time(1, at(5)), lessor.next_deadline()), (None, Some(at(15))));
}

proptest! {
    // Guarantee (node): A lease never expires early by the leader's clock.
    /// No lease is revoked before the time that an answer promised, and every lease without
    /// renewals is, whatever checkpoints and changes of the leader there were.
    #[test]
    fn a_lease_never_ends_early(steps in prop::collection::vec((0..5u8, 1..4i64, 0..8u64), 1..80)) {
        let mut lessor = Lessor::default().with_checkpoints(Duration::from_secs(2));
        let mut promised = std::collections::BTreeMap::new();
        let mut now = 0;
        lessor.promote(at(0));
        for (step, id, seconds) in steps {
            now += seconds;
            match step {
                0 if !promised.contains_key(&id) => {
                    lessor.grant(id, TTL, at(now));
                    promised.insert(id, at(now) + TTL);
                }
                1 => if let Some(time) = lessor.renew(id, at(now)) {
                    if lessor.has_checkpoint(id) && lessor.propose_renewal(id) {
                        lessor.record(id, None);
                    }
                    promised.insert(id, at(now) + time.remaining);
                },
                3 => for (id, remaining) in lessor.due_checkpoints(at(now), 9) {
                    lessor.propose_checkpoint(id);
                    lessor.record(id, Some(remaining));
                },
                2 => {
                    lessor.demote();
                    lessor.promote(at(now));
                }
                _ => for ended in lessor.expired(at(now), 1) {
                    prop_assert!(promised.remove(&ended).expect("it was granted") <= at(now));
                    lessor.revoke(ended);
                },
            }
        }
        let mut left: Vec<i64> = lessor.expired(at(now) + TTL, usize::MAX);
        left.sort_unstable();
        prop_assert_eq!(left, promised.into_keys().collect::<Vec<_>>());
    }
}
