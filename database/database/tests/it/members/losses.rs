//! Members that have lost data are noticed, and a store is brought up to its log.

use super::*;

/// Checks that a node stops soon, with this in its message.
#[track_caller]
fn stops_with(world: &mut World, expected: &str) {
    assert_stops(&[expected], || world.cluster.run(Duration::from_secs(5), |_| ()));
}

// Guarantee (recovery): A member stops if a leader contradicts its committed entries.
#[test]
fn a_member_ends_when_a_leader_contradicts_its_committed_entries() {
    let mut world = World::new(0, Flaws::default());
    let (leader, [wiped, behind]) = world.roles();
    world.put(leader, "at all".to_owned());
    world.crash(behind);
    (0..3).for_each(|number| world.put(leader, format!("k{number}")));
    world.cluster.isolate(leader);
    world.wipe(wiped);
    world.start(behind);
    world.start(wiped);
    world.run(5_000);
    world.cluster.cut.clear();
    stops_with(&mut world, "expected the leader's log to have all entries that are committed");
    assert!(!world.group(leader).has_lost_data(), "its data must be kept");
}

// Guarantee (recovery): A member stops if its leader relies on entries that the member has lost.
#[test]
fn a_member_ends_when_its_leader_counts_on_entries_that_it_has_lost() {
    let mut world = published(1);
    let (leader, [wiped, _]) = world.roles();
    world.put(leader, "k".to_owned());
    world.wipe(wiped);
    world.start(wiped);
    stops_with(&mut world, "which this member had acknowledged");
    assert!(world.group(wiped).has_lost_data());
}

// Guarantee (recovery): A member on an outdated copy stops before it can give a client the result
// of another request.
#[test]
fn a_member_ends_before_it_takes_the_changes_of_another_life_for_its_own() {
    let mut world = World::new(2, Flaws::default());
    let (leader, [wiped, other]) = world.roles();
    world.put(wiped, "of the former life".to_owned());
    world.wipe(wiped);
    // The next leader has heard nothing of it.
    for node in [leader, other] {
        world.crash(node);
        world.start(node);
    }
    world.start(wiped);
    stops_with(&mut world, "found one of another start with the number 1");
    assert!(world.group(wiped).has_lost_data());
}

// Guarantee (recovery): A member that has lost data catches up, and then its changes take effect
// and its vote counts.
#[test]
fn a_recovering_member_catches_up_and_continues_after_its_forgotten_boots() {
    // Few puts are replayed from the log, and many come in a snapshot.
    for puts in [1, 30] {
        let mut world = World::new(3, Flaws::default());
        let (leader, [wiped, other]) = world.roles();
        for _ in 0..3 {
            world.crash(wiped);
            world.start(wiped);
        }
        (0..puts).for_each(|number| world.put(wiped, format!("k{number}")));
        world.wipe(wiped);
        world.start_with(wiped, |config| config.recovers = true);
        let refused = world.ask(wiped, Command::Propose(Change::Store(put("early", 0))));
        assert_eq!(refused, Some(Reply::Refused(Refusal::Overloaded)));
        world.run(2_000);
        assert!(world.cluster.machine(wiped).unwrap().recovered_at().is_some());
        world.crash(leader);
        world.put(wiped, "of the new life".to_owned());
        assert_eq!(world.replica(wiped).revision(), puts + 2);
        assert!(world.replica(other).sessions().boot(wiped) > 4);
    }
}

/// Starts a member on an empty disk, and waits until it has recovered.
fn recover(world: &mut World, node: NodeId) {
    world.wipe(node);
    world.start_with(node, |config| config.recovers = true);
    world.run(2_000);
    assert!(world.group(node).recovered_at().is_some());
}

// Guarantee (recovery): A change that a member sent between two losses of its data, and that arrives
// late, neither stops the member nor gives a client its result.
#[test]
fn a_late_change_from_between_two_recoveries_is_not_taken_for_a_new_one() {
    let mut world = published(5);
    let (leader, [wiped, _]) = world.roles();
    recover(&mut world, wiped);
    world.cluster.command(wiped, Command::Propose(Change::Store(put("late", 0))));
    let late = world.intercept_changes();
    assert_eq!(late.len(), 1);

    recover(&mut world, wiped);
    let replies = world.cluster.replies.len();
    for sent in late {
        assert!(world.cluster.receive(sent));
    }
    world.run(2_000);
    assert_eq!(world.replica(leader).revision(), 2, "its outcome was unknown, so it may take effect");
    assert_eq!(world.cluster.replies.len(), replies);
    world.put(wiped, "of the new life".to_owned());
    assert_eq!(world.acknowledged.len(), 1);
}

#[test]
fn a_claim_is_repeated_until_it_arrives_and_a_late_one_does_no_harm() {
    // The claim has another form in a log that has lease checkpoints.
    for has_checkpoints in [false, true] {
        let mut world = published(6);
        let (leader, [wiped, _]) = world.roles();
        if has_checkpoints {
            world.hears_level(leader, Level::NEWEST);
            let checkpoint = Command::Propose(Change::LeaseCheckpoint(Vec::new()));
            assert_eq!(world.ask(leader, checkpoint), Some(Reply::Completed));
        }
        let level = world.replica(leader).cluster().level;

        world.wipe(wiped);
        world.start_with(wiped, |config| config.recovers = true);
        let late = [world.intercept_next_change(), world.intercept_next_change()];
        assert!(world.group(wiped).is_recovering());

        recover(&mut world, wiped);
        for sent in late {
            assert!(world.cluster.receive(sent));
        }
        world.put(wiped, "of the new life".to_owned());
        assert_eq!(world.replica(wiped).revision(), 2);
        assert_eq!(world.replica(leader).cluster().level, level);
    }
}

#[test]
fn a_committed_claim_is_not_repeated_for_a_slow_replica() {
    let mut world = published(7);
    let (leader, [wiped, _]) = world.roles();
    world.wipe(wiped);
    world.start_with(wiped, |config| config.recovers = true);
    let claim = world.intercept_next_change();
    let before = world.group(leader).raft().last_index();

    world.cluster.work_at_once = false;
    assert!(world.cluster.receive(claim));
    world.run(5_000);
    assert!(world.group(wiped).is_recovering());
    assert_eq!(world.group(leader).raft().last_index(), before.next());
}

#[test]
fn a_member_that_becomes_the_leader_before_its_claim_is_applied_proposes_it_itself() {
    let mut world = published(7);
    let (leader, [wiped, _]) = world.roles();
    world.wipe(wiped);
    world.start_with(wiped, |config| config.recovers = true);
    // By the second copy, the leader knows that the member has caught up.
    world.intercept_next_change();
    world.intercept_next_change();

    world.cluster.command(leader, Command::Transfer(wiped));
    for _step in 0..500 {
        assert!(world.cluster.advance());
        world.intercept_changes();
    }
    assert_eq!(world.leader(), wiped);
    assert!(world.group(wiped).recovered_at().is_some());
}

// Guarantee (recovery): A recovering member completes no majority: not for an election, a commit or
// a read.
#[test]
fn a_recovering_member_and_one_other_do_nothing() {
    for leader_stays in [true, false] {
        let mut world = World::new(4, Flaws::default());
        let (leader, [wiped, other]) = world.roles();
        world.put(leader, "k".to_owned());
        let (away, left) = if leader_stays { (other, leader) } else { (leader, other) };
        world.crash(away);
        world.wipe(wiped);
        world.start_with(wiped, |config| config.recovers = true);
        let read = Command::Read { query: Query::Revision, consistency: Consistency::Linearizable };
        let timed_out = Some(Reply::Refused(Refusal::TimedOut { leader_known: false }));
        world.cluster.command(left, Command::Propose(Change::Store(put("lonely", 0))));
        assert_eq!(world.ask(left, read), timed_out);
        assert!(world.replica(left).revision() <= 2 && world.group(wiped).is_recovering());
        world.start(away);
        world.run(5_000);
        assert!(!world.group(wiped).is_recovering());
    }
}

fn put_in(term: u64, index: u64) -> raft::Entry {
    raft::Entry { term: raft::Term(term), ..entry(index, PEER, Change::Store(put("k", 0))) }
}

fn append(entries: Vec<raft::Entry>) -> Write {
    Write::Raft(raft::Write::Append(entries))
}

// Guarantee (recovery): A restart applies only entries that are known to be committed.
#[test]
fn a_replay_applies_only_entries_that_are_known_to_be_committed() {
    let publish =
        raft::Entry { term: raft::Term(2), ..entry(4, PEER, Change::Publish(Attributes::default())) };
    let log = [append(vec![put_in(1, 1), put_in(1, 2), put_in(1, 3)]), append(vec![put_in(2, 3), publish])];
    // The noted entry; then the applied index, and whether clients have to wait.
    let cases = [
        ((0, 0), (0, true)),
        ((1, 2), (2, true)),
        ((2, 3), (3, false)),
        ((2, 4), (4, false)),
        // Entries were applied before this member's disk had them.
        ((2, 9), (4, true)),
        ((3, 3), (0, true)),
    ];
    for ((term, index), expected) in cases {
        let mut replica = open(config(ME, &FOUNDERS));
        let replayed =
            replica.replay(&log, raft::EntryId { term: raft::Term(term), index: raft::Index(index) });
        assert_eq!((replica.point().index.0, replayed.may_be_behind), expected, "noted {term}.{index}");
    }
}

// Guarantee (recovery): After `--force-new-cluster`, the member is the only one in its cluster,
// whatever its log contains.
#[test]
fn a_forced_member_is_the_only_one_though_its_log_has_its_own_removal() {
    let publish = |member: NodeId| {
        entry(member.0, PEER, Change::Publish(Attributes { member, ..Attributes::default() }))
    };
    let observed = Observed { in_touch: FOUNDERS.into(), in_sync: BTreeSet::new() };
    let removal =
        Change::Membership(None, MembershipChange { observed, ..of_founders(MembershipAction::Remove(ME)) });
    let mut log = vec![append(FOUNDERS.map(publish).into()), append(vec![entry(4, PEER, removal)])];
    let mut replica = open(config(ME, &FOUNDERS));
    let (writes, last) = replica.force(&log, founders(), &BTreeMap::new()).unwrap();
    log.extend(writes);
    assert!(!replica.replay(&log, last).may_be_behind);
    let list = replica.member_list().unwrap();
    assert_eq!((list.configuration(), list.is_former(ME)), (raft::Configuration::of([ME]), false));
    assert_eq!(replica.point().configuration, list.configuration());
}

// Guarantee (damage): The leader refuses to remove the last sound member, whichever client asks.
#[test]
fn the_last_sound_member_is_not_removed() {
    let mut world = World::new(1, Flaws::default());
    FOUNDERS.into_iter().for_each(|id| world.publish(id));
    FOUNDERS.into_iter().for_each(|id| world.hears_level(id, Level::NEWEST));
    let (leader, [one, other]) = world.roles();
    for id in [one, other] {
        world.cluster.step(id, Input::Done(Done::Damage { is_damaged: true, tick_in: None }));
    }
    world.run(3_000);
    assert_eq!(world.change(leader, MembershipAction::Remove(leader)), refused(MembershipRefusal::Unhealthy));
    assert_eq!(world.change(leader, MembershipAction::Remove(one)), Reply::Membership(Ok(())));
}
