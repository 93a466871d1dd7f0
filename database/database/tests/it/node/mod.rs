//! Tests of a single node, with one promise in each.

mod driver;
mod sizes;

use std::time::Duration;

use synod_machine::*;

use bytes::Bytes;
use synod_storage::mvcc::{Operation, Outcome};

use self::driver::Driver;
use crate::auth::users;
use crate::common::*;

/// The value in an answer to a read.
fn found(replies: &[Reply]) -> Option<&[u8]> {
    let [Reply::Read { answer: Ok(Answer::Range(range)), .. }] = replies else { panic!("found {replies:?}") };
    range.kvs.first().map(|kv| &kv.value[..])
}

/// The changes in the log.
fn logged(driver: &Driver) -> impl Iterator<Item = Change> {
    let entries = driver.log().filter_map(|write| match write {
        Write::Raft(raft::Write::Append(entries)) => Some(entries),
        _ => None,
    });
    entries.flatten().filter_map(Envelope::of).map(|envelope| envelope.change)
}

/// The number of entries in the log that revoke the lease.
fn revokes(driver: &Driver, id: i64) -> usize {
    logged(driver).filter(|change| *change == Change::Store(Operation::LeaseRevoke { id })).count()
}

/// A started follower of the peer.
fn following() -> Driver {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let message =
        raft::Message::Heartbeat { term: raft::Term(1), commit: raft::Index(0), round: 1, quiesce: false };
    driver.receive(Message::Raft(message));
    driver
}

/// A valid envelope of the peer.
fn of_peer() -> Envelope {
    Envelope::new((PEER, 1, 1), 1, Change::Store(put("k", 0)))
}

fn forward(envelopes: impl Into<Vec<Bytes>>) -> Message {
    Message::Forward(envelopes.into())
}

#[track_caller]
fn assert_waiting(driver: &Driver, proposals: usize) {
    let mut view = View::default();
    driver.machine(ME).unwrap().inspect(&mut view);
    assert!(
        view.entries.contains(&("proposals waiting".to_owned(), proposals.to_string())),
        "found {view:?}"
    );
}

// Guarantee (node): A node sends nothing until its boot number is durable.
#[test]
fn nothing_leaves_before_the_boot_number_is_durable() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.receive(Message::Lease { boot: 1, id: RequestId(1), lease: 7, renew: true });
    driver.fire_next();
    assert_eq!(driver.network, [], "an election, and an answer to a peer, and no word of either");
    driver.sync();
    assert!(driver.network.len() >= 2, "found {:?}", driver.network);
    assert!(matches!(driver.log().next(), Some(Write::Boot { number: 1 })));
}

// Guarantee (node): A change is acknowledged only after it is durable and applied.
#[test]
fn a_change_is_answered_when_it_is_durable_and_applied() {
    let mut driver = Driver::leading();
    let id = driver.command(Command::Propose(Change::Store(put("k", 0))));
    assert!(
        driver.jobs().next().is_none() && driver.is_unsynced(),
        "one voter must not commit before its disk"
    );
    driver.sync();
    assert!(matches!(driver.jobs().next(), Some(Job::Apply { .. })));
    assert_eq!(driver.answers(id), []);
    driver.run();
    let [Reply::Applied { revision: 2, outcome: Ok(Outcome::Put(_)) }] = &driver.answers(id)[..] else {
        panic!("expected an answer")
    };
    assert_waiting(&driver, 0);
}

// Guarantee (node): A member always applies entries in log order.
#[test]
fn entries_are_applied_in_the_order_of_the_log_whatever_the_news_of_them_sets_off() {
    // With this flaw a proposal is committed in the same step.
    let flaws = raft::Flaws { reply_before_durable: true, ..Default::default() };
    let mut driver = Driver::configured(&[ME], raft::Config { flaws, ..Default::default() });
    driver.run();
    let id = driver.command(Command::Propose(Change::Store(put("k", 0))));
    // The node is elected, commits its first entry, and then proposes what was waiting for a
    // leader.
    driver.fire_next();
    let entries = driver.jobs().filter_map(|job| match job {
        Job::Apply { entries, .. } => Some(entries),
        _ => None,
    });
    assert_eq!(entries.flatten().map(|entry| entry.index.0).collect::<Vec<_>>(), [1, 2]);
    driver.run();
    assert!(matches!(driver.answers(id)[..], [Reply::Applied { revision: 2, .. }]));
}

// Guarantee (node): If a snapshot hides the result of a pending change, the client learns at once
// that the outcome is unknown.
#[test]
fn a_change_that_a_snapshot_decided_is_answered_at_once() {
    let mut driver = following();
    let decided = driver.command(Command::Propose(Change::Store(put("k", 0))));
    let undecided = driver.command(Command::Propose(Change::Store(put("k", 0))));
    driver.run();
    let forwarded = driver.network.iter().filter_map(|sent| match &sent.message {
        Message::Forward(envelopes) => Some(envelopes),
        _ => None,
    });
    let first = forwarded.flatten().next().expect("it goes to the leader").clone();
    // The leader commits the first one, and then has only its store and no entry that this node
    // needs.
    let mut leader = open(config(PEER, &[ME, PEER]));
    apply(&mut leader, &[entry_with(1, raft::Payload::Noop), entry_with(2, raft::Payload::Command(first))]);
    for (point, chunk) in chunks(&mut leader) {
        let message = raft::Message::Snapshot { term: raft::Term(1), point, chunk };
        driver.receive(Message::Raft(message));
        driver.run();
    }
    assert_eq!(driver.replica().revision(), 2, "the snapshot is installed");
    let refusal = Refusal::TimedOut { leader_known: true };
    assert_eq!(driver.answers(decided), [Reply::Refused(refusal)], "what came of it is not known here");
    assert_eq!(driver.answers(undecided), [], "it may be committed yet");
    assert_waiting(&driver, 1);
}

// Guarantee (node): A change in a new format is written only when every member can read it.
#[test]
fn a_change_of_a_new_format_waits_until_every_member_reads_it() {
    let mut driver = following();
    let raise = || {
        Command::Propose(Change::Cluster(
            None,
            MemberChange::Raise(Alarm { member: ME, kind: AlarmKind::NoSpace }),
        ))
    };
    let forwards = |driver: &Driver| {
        driver.network.iter().filter(|sent| matches!(sent.message, Message::Forward(_))).count()
    };
    let outdated = [Reply::Refused(Refusal::Outdated(PEER))];

    driver.step(Input::Link { peer: PEER, up: true });
    let question = Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks: true });
    driver.run();
    assert!(driver.network.iter().any(|sent| sent.message == question), "found {:?}", driver.network);
    assert_eq!(driver.ask(raise()), outdated, "a program that does not answer");
    driver.receive(reads(Level::FIRST));
    assert_eq!(driver.ask(raise()), outdated, "one that does not read it");
    assert_eq!(forwards(&driver), 0);

    driver.receive(reads(Level::NEWEST));
    driver.command(raise());
    assert_eq!(forwards(&driver), 1);
    driver.step(Input::Link { peer: PEER, up: true });
    assert_eq!(driver.ask(raise()), outdated, "another program may have come");
}

// Guarantee (node): An impossible counter value from a peer never enters the log.
#[test]
fn numbers_that_no_peer_can_have_reached_do_no_lasting_harm() {
    let mut driver = Driver::leading();
    let lease = Change::Store(Operation::LeaseGrant { id: 7, ttl_seconds: i64::MAX });
    let nonsense = [
        changed(of_peer(), |it| it.boot = u64::MAX),
        changed(of_peer(), |it| it.sequence = u64::MAX),
        changed(of_peer(), |it| it.floor = 2),
        changed(of_peer(), |it| (it.origin, it.boot) = (ME, 9)),
        changed(of_peer(), |it| (it.origin, it.boot, it.sequence, it.floor) = (INTERNAL, 0, 0, 0)),
        changed(of_peer(), |it| it.change = lease),
    ];
    for envelope in nonsense {
        driver.receive(forward([envelope.encode()]));
        driver.run();
    }
    assert_eq!(driver.replica().revision(), 1, "none of it is in the log");
    driver.receive(forward([of_peer().encode()]));
    driver.run();
    assert_eq!(driver.replica().revision(), 2, "the peer's next change counts");
    assert!(matches!(
        driver.ask(Command::Propose(Change::Store(put("k", 0))))[..],
        [Reply::Applied { revision: 3, .. }]
    ));
}

// Guarantee (node): A linearizable read waits for all changes that were committed before it began.
#[test]
fn a_read_waits_for_what_was_committed_before_it() {
    let mut driver = Driver::leading();
    driver.command(Command::Propose(Change::Store(put("k", 0))));
    driver.sync();
    let read = driver.command(read("k"));
    assert!(!driver.jobs().any(|job| matches!(job, Job::Read { .. })), "the change is not applied yet");
    driver.run();
    assert_eq!(found(&driver.answers(read)), Some(&b"v"[..]));
}

// Guarantee (node): A serializable read never waits, except [after a
// crash](../operate/recovery.md#after-a-crash).
#[test]
fn a_serializable_read_waits_for_nothing() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let read = Command::Read { query: get("k"), consistency: Consistency::Serializable };
    assert_eq!(found(&driver.ask(read)), None);
}

// Guarantee (node): A lease expires through a single log entry.
#[test]
fn an_expired_lease_is_ended_by_one_entry_and_never_early() {
    let mut driver = Driver::leading();
    let grant = Operation::LeaseGrant { id: 7, ttl_seconds: 10 };
    driver.command(Command::Propose(Change::Store(grant)));
    driver.command(Command::Propose(Change::Store(put("leased", 7))));
    driver.run();
    driver.pass(Duration::from_secs(6));
    let renewed = driver.command(Command::LeaseRenew(7));
    driver.run();
    let full = Duration::from_secs(10);
    assert_eq!(driver.answers(renewed), [Reply::Lease(Some(LeaseTime { granted: full, remaining: full }))]);
    driver.pass(Duration::from_millis(9_999));
    assert_eq!(revokes(&driver, 7), 0);
    driver.pass(Duration::from_millis(1));
    assert_eq!(revokes(&driver, 7), 1);
    driver.pass(Duration::from_secs(60));
    assert_eq!(revokes(&driver, 7), 1);
    let (gone, read) = (driver.command(Command::LeaseTime(7)), driver.command(read("leased")));
    driver.run();
    assert_eq!(driver.answers(gone), [Reply::Lease(None)]);
    assert_eq!(found(&driver.answers(read)), None, "its key went with it");
    assert_eq!(driver.notes["lease expired"], 1);
}

// Guarantee (node): The expiry of a lease never ends a later lease with the same id.
#[test]
fn a_lease_that_the_log_has_replaced_does_not_expire() {
    let mut driver = Driver::leading();
    let propose = |operation| Command::Propose(Change::Store(operation));
    for id in [7, 8] {
        driver.ask(propose(Operation::LeaseGrant { id, ttl_seconds: 10 }));
    }
    let expiry = driver.now + Duration::from_secs(10);
    driver.pass(Duration::from_millis(9_999));
    driver.command(propose(Operation::LeaseRevoke { id: 7 }));
    // The second grant fails, and must not keep its lease alive.
    for id in [7, 8] {
        driver.command(propose(Operation::LeaseGrant { id, ttl_seconds: 20 }));
    }
    while driver.next_timer().is_some_and(|(at, ..)| at <= expiry) {
        driver.fire_next();
    }
    driver.run();
    for (seconds, expected) in [(0, vec![(7, 20)]), (19, vec![(7, 20)]), (1, Vec::new())] {
        driver.pass(Duration::from_secs(seconds));
        assert_eq!(driver.replica().view().leases(), Ok(expected));
    }
}

#[test]
fn a_lease_still_expires_if_its_logged_revocation_is_refused() {
    let mut driver = Driver::leading();
    let grant = Operation::LeaseGrant { id: 7, ttl_seconds: 10 };
    driver.ask(Command::Propose(Change::Store(grant.clone())));
    let expiry = driver.now + Duration::from_secs(10);
    for change in users() {
        driver.ask(Command::Propose(change));
    }
    driver.pass(Duration::from_millis(9_999));
    // Both are refused, because they have no user.
    for operation in [Operation::LeaseRevoke { id: 7 }, grant] {
        driver.command(Command::Propose(Change::Store(operation)));
    }
    while driver.next_timer().is_some_and(|(at, ..)| at <= expiry) {
        driver.fire_next();
    }
    driver.run();
    assert_eq!(driver.replica().view().leases(), Ok(vec![(7, 10)]));
    driver.pass(Duration::from_secs(2));
    assert_eq!(driver.replica().view().leases(), Ok(Vec::new()));
}

// Guarantee (node): When many leases expire together, at most 256 revocations are proposed and not
// yet applied.
#[test]
fn expired_leases_wait_until_earlier_revocations_are_applied() {
    let mut driver = Driver::leading();
    for id in 1..=600 {
        driver.ask(Command::Propose(Change::Store(Operation::LeaseGrant { id, ttl_seconds: 10 })));
    }
    let expiry = driver.now + Duration::from_secs(10);
    for expected in [256, 512, 600] {
        while driver.next_timer().is_some_and(|(at, ..)| at <= expiry) {
            driver.fire_next();
        }
        assert_eq!(driver.notes["lease expired"], expected);
        driver.run();
    }
    assert_eq!(driver.replica().view().leases(), Ok(Vec::new()));
}

#[test]
fn a_leader_pauses_after_many_revocations_so_that_followers_keep_up() {
    let mut driver = Driver::leading();
    for id in 1..=600 {
        driver.ask(Command::Propose(Change::Store(Operation::LeaseGrant { id, ttl_seconds: 10 })));
    }
    let expire = |driver: &mut Driver, leases| {
        while driver.notes.get("lease expired").is_none_or(|expired| *expired < leases) {
            driver.fire_next();
        }
        driver.now
    };
    expire(&mut driver, 256);
    for (leases, applying_ms, pause_ms) in [(257, 10, 20), (513, 70, 100)] {
        let applied = driver.now + Duration::from_millis(applying_ms);
        driver.now = applied;
        driver.run();
        assert_eq!(expire(&mut driver, leases).since(applied), Duration::from_millis(pause_ms));
    }
}

/// The remaining time of lease 7.
fn remaining(driver: &mut Driver, command: Command) -> Duration {
    let [Reply::Lease(Some(time))] = driver.ask(command)[..] else { panic!("it exists") };
    time.remaining
}

// Guarantee (node): Each leader change extends a long lease by at most five minutes.
#[test]
fn a_long_lease_ends_however_often_the_leader_changes() {
    let (minute, hour) = (Duration::from_secs(60), Duration::from_secs(3_600));
    let mut driver = Driver::leading();
    driver.command(Command::Propose(Change::Store(Operation::LeaseGrant { id: 7, ttl_seconds: 3_600 })));
    driver.run();
    driver.pass(30 * minute);
    assert_eq!(driver.notes.get("leases checkpointed"), None, "an older program could not read it");
    let alarm = Alarm { member: ME, kind: AlarmKind::NoSpace };
    driver.command(Command::Propose(Change::Cluster(None, MemberChange::Raise(alarm))));
    driver.run();
    let restart = |driver: &mut Driver| {
        driver.crash(&[ME]);
        driver.run();
        driver.fire_next();
        driver.run();
    };
    // Each time up to five minutes since the last checkpoint are lost.
    driver.pass(6 * minute);
    restart(&mut driver);
    let left = remaining(&mut driver, Command::LeaseTime(7));
    assert!(left <= 30 * minute && left >= 24 * minute, "found {left:?}");
    assert_eq!(remaining(&mut driver, Command::LeaseRenew(7)), hour);
    restart(&mut driver);
    assert_eq!(remaining(&mut driver, Command::LeaseTime(7)), hour, "the renewal was promised");
    for _ in 0..3 {
        assert_eq!(revokes(&driver, 7), 0);
        driver.pass(28 * minute);
        restart(&mut driver);
    }
    assert_eq!(driver.ask(Command::LeaseTime(7)), [Reply::Lease(None)]);
}

// Guarantee (node): Once a client learns that a lease has ended, it finds none of the lease's keys.
#[test]
fn who_is_told_that_a_lease_is_gone_finds_nothing_of_it() {
    let mut driver = Driver::leading();
    driver.command(Command::Propose(Change::Store(Operation::LeaseGrant { id: 7, ttl_seconds: 10 })));
    driver.command(Command::Propose(Change::Store(put("leased", 7))));
    driver.run();
    driver.replies.clear();
    driver.now = driver.now + Duration::from_secs(10);
    // It has expired. Its revocation is not in the log yet, and later not applied yet.
    let early = [driver.command(Command::LeaseTime(7)), driver.command(Command::LeaseRenew(7))];
    while !driver.is_unsynced() {
        driver.fire_next();
    }
    let late = driver.command(Command::LeaseTime(7));
    let there = driver.command(read("leased"));
    driver.work();
    assert_eq!(found(&driver.answers(there)), Some(&b"v"[..]));
    assert_eq!(driver.replies, [], "who heard now that it is gone could still find its key");
    driver.run();
    for id in early.into_iter().chain([late]) {
        assert_eq!(driver.answers(id), [Reply::Lease(None)]);
    }
}

// Guarantee (node): Acknowledged changes survive a crash.
#[test]
fn a_crash_keeps_what_was_acknowledged_and_begins_another_session() {
    let mut driver = Driver::leading();
    assert_eq!(driver.ask(Command::Propose(Change::Store(put("k", 0)))).len(), 1);
    driver.command(Command::Propose(Change::Store(put("lost", 0))));
    driver.crash(&[ME]);
    driver.run();
    assert!(driver.log().any(|write| matches!(write, Write::Boot { number: 2 })));
    driver.fire_next();
    driver.run();
    let (kept, lost) = (driver.command(read("k")), driver.command(read("lost")));
    driver.run();
    assert_eq!(found(&driver.answers(kept)), Some(&b"v"[..]));
    assert_eq!(found(&driver.answers(lost)), None);
    // Its request ids begin again, and are not taken for copies of earlier ones.
    assert!(matches!(
        driver.ask(Command::Propose(Change::Store(put("k", 0))))[..],
        [Reply::Applied { revision: 3, .. }]
    ));
}

// Guarantee (node): Every request ends with a result or a timeout.
#[test]
fn without_a_leader_requests_are_answered_when_their_time_is_up() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let ids = [
        driver.command(Command::Propose(Change::Store(put("k", 0)))),
        driver.command(read("k")),
        driver.command(Command::LeaseRenew(7)),
    ];
    driver.pass(Duration::from_millis(6_999));
    assert_eq!(driver.replies, []);
    driver.pass(Duration::from_millis(1));
    for id in ids {
        let refusal = Refusal::TimedOut { leader_known: false };
        assert_eq!(driver.answers(id), [Reply::Refused(refusal)], "{id:?}");
    }
}

// Guarantee (node): A response to a request from before a restart is never mistaken for a response
// to a new request.
#[test]
fn an_answer_to_an_earlier_life_is_not_taken_for_one_to_this() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    driver.crash(&[ME, PEER]);
    driver.run();
    let id = driver.command(Command::LeaseRenew(7));
    let full = Duration::from_secs(10);
    let time = Some(LeaseTime { granted: full, remaining: full });
    let answer = |boot| Message::LeaseAnswer { boot, id, lease: 7, time };
    driver.receive(answer(1));
    assert_eq!(driver.answers(id), [], "its renewal counts from before this life's question");
    driver.receive(answer(2));
    assert_eq!(driver.answers(id), [Reply::Lease(time)]);
}

#[test]
fn what_a_peer_forwards_gets_into_the_log_only_if_it_can_be_read_back() {
    let mut driver = Driver::leading();
    let written = driver.log().count();
    let good = of_peer().encode();
    driver.receive(forward([good.slice(..good.len() - 1)]));
    driver.run();
    assert_eq!((driver.log().count(), driver.notes["forwarded bytes that are no envelope"]), (written, 1));
    driver.receive(forward([good.slice(1..), good.clone(), good]));
    driver.run();
    assert_eq!(driver.replica().view().revision(), 2, "the good one, once");
}

#[test]
fn a_copy_of_what_is_under_way_takes_no_second_place_in_the_log() {
    let mut driver = Driver::leading();
    let forwarded = || forward([of_peer().encode()]);
    driver.receive(forwarded());
    driver.receive(forwarded());
    assert_eq!(logged(&driver).count(), 1, "the first copy waits for the disk");
    driver.run();
    driver.receive(forwarded());
    driver.run();
    assert_eq!(
        logged(&driver).count(),
        2,
        "once committed it is not remembered here: the session table stops it"
    );
}
