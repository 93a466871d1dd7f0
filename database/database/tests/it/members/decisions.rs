//! A change of the members is judged by fresh answers, and by its caller's present rights.

use synod_database::auth::{AuthError, Caller, ROOT, UserChange};
use synod_database::raft;

use super::*;

fn removal(caller: Caller, id: NodeId) -> Command {
    let change = of_founders(MembershipAction::Remove(id));
    Command::Propose(Change::Membership(Some(caller), change))
}

/// Requests the removal of a live member while there is no leader, and the third member is lost.
fn remove_at_an_election(flaws: Flaws) -> (World, Option<Reply>) {
    let mut world = flawed(4, flaws);
    let [first, second, _] = FOUNDERS;
    FOUNDERS.iter().for_each(|id| world.crash(*id));
    world.start(first);
    world.start(second);
    let asked = [(first, second), (second, first)]
        .map(|(through, id)| (through, world.cluster.command(through, removal(Caller::Nobody, id))));
    world.run(8_000);
    let replies = world.cluster.replies.iter().filter(|(_, from, id, _)| asked.contains(&(*from, *id)));
    let accepted = replies
        .map(|(.., reply)| reply.clone())
        .find(|reply| *reply != refused(MembershipRefusal::Unhealthy));
    (world, accepted)
}

// Guarantee (recovery): A removal during an election waits until the members have responded.
#[test]
fn a_removal_at_an_election_waits_for_the_members_to_answer() {
    let (mut world, accepted) = remove_at_an_election(Flaws::default());
    assert_eq!(accepted, None);
    world.put(NodeId(1), "k".to_owned());
    assert_eq!(world.acknowledged, ["k"]);
    let (_, accepted) = remove_at_an_election(Flaws { silence_counts_as_absence: true, ..Flaws::default() });
    assert_eq!(accepted, Some(Reply::Membership(Ok(()))), "the test has no teeth");
}

// Guarantee (recovery): A member that has just failed does not count towards the majority that a
// removal must leave.
#[test]
fn a_member_that_has_just_failed_does_not_count_for_a_removal() {
    let mut world = published(5);
    let (leader, [alive, failed]) = world.roles();
    world.crash(failed);
    assert_eq!(world.change(leader, MembershipAction::Remove(alive)), refused(MembershipRefusal::Unhealthy));
}

// Guarantee (recovery): A removed member keeps its vote until the remaining members form a
// majority.
#[test]
fn a_removed_voter_stays_while_the_others_have_no_majority() {
    let mut world = published(6);
    let (leader, [removed, failed]) = world.roles();
    world.cluster.command(leader, removal(Caller::Nobody, removed));
    let logged = world.group(leader).raft().last_index();
    while world.group(leader).raft().last_index() == logged {
        assert!(world.cluster.advance());
    }
    world.crash(failed);
    world.cluster.step(leader, Input::Link { peer: failed, up: false });
    world.put(leader, "meanwhile".to_owned());
    world.put(leader, "later".to_owned());
    assert_eq!(world.acknowledged.len(), 2);
    world.start(failed);
    world.cluster.step(leader, Input::Link { peer: failed, up: true });
    world.settle(&[leader, failed].into());
}

#[test]
fn a_removed_voter_stays_while_another_receives_a_snapshot() {
    let mut world = published(6);
    let (leader, [removed, behind]) = world.roles();
    world.crash(behind);
    (0..30).for_each(|key| world.put(leader, key.to_string()));
    world.start(behind);
    // The transfer is slow: the member answers heartbeats, and no chunk arrives.
    let stall = |world: &mut World| {
        let until = world.cluster.now + Duration::from_secs(3);
        while world.cluster.now < until && world.cluster.advance() {
            let is_chunk = |it: &Message| matches!(it, Message::Raft(raft::Message::Snapshot { .. }));
            world.cluster.network.retain(|it| !is_chunk(&it.message));
        }
    };
    stall(&mut world);
    let request = world.cluster.command(leader, removal(Caller::Nobody, removed));
    stall(&mut world);
    assert_eq!(world.cluster.reply(request), Some(&Reply::Membership(Ok(()))));
    assert!(world.group(leader).raft().configuration().voters.contains(&removed));
    world.settle(&[leader, behind].into());
}

// Guarantee (recovery): A membership or alarm change takes effect only if its user is root at the
// time when it is applied.
#[test]
fn members_and_alarms_are_changed_only_by_a_caller_that_is_root_when_it_is_applied() {
    let mut world = published(7);
    let (leader, [through, other]) = world.roles();
    for node in FOUNDERS {
        world.hears_level(node, Level::NEWEST);
    }
    let root = || ROOT.to_owned();
    let enabling = [
        UserChange::AddUser { name: root(), password: None },
        UserChange::GrantRole { user: root(), role: root() },
        UserChange::Enable,
    ];
    for change in enabling {
        assert_eq!(
            world.ask(leader, Command::Propose(Change::Users(Caller::Nobody, change))),
            Some(Reply::Completed)
        );
    }
    let alarm = MemberChange::Raise(Alarm { member: other, kind: AlarmKind::Corrupt });
    for command in
        [removal(Caller::Nobody, other), Command::Propose(Change::Cluster(Some(Caller::Nobody), alarm))]
    {
        assert_eq!(world.ask(through, command), Some(Reply::Denied(AuthError::NoUser)));
    }
    assert!(
        world.replica(leader).member_list().is_none() && world.replica(leader).cluster().alarms.is_empty()
    );
    assert_eq!(world.ask(through, removal(Caller::certified(ROOT), other)), Some(Reply::Membership(Ok(()))));
}

// Guarantee (recovery): Membership changes omit the requesting user while an older member cannot
// read that format.
#[test]
fn a_change_of_members_goes_without_its_caller_while_an_older_member_is_left() {
    let mut world = published(8);
    let (leader, [through, other]) = world.roles();
    world.hears_level(leader, Level::LEASE_CHECKPOINTS);
    assert_eq!(world.ask(through, removal(Caller::Nobody, other)), Some(Reply::Membership(Ok(()))));
    assert_eq!(world.replica(leader).cluster().level, Level::MEMBERS);
}

// Guarantee (recovery): A removed member cannot raise an alarm.
#[test]
fn a_removed_member_raises_no_alarm() {
    let mut world = published(9);
    let (leader, [full, _]) = world.roles();
    assert_eq!(world.ask(leader, removal(Caller::Nobody, full)), Some(Reply::Membership(Ok(()))));
    let raise = MemberChange::Raise(Alarm { member: full, kind: AlarmKind::NoSpace });
    assert_eq!(world.ask(leader, Command::Propose(Change::Cluster(None, raise))), Some(Reply::Completed));
    assert!(world.replica(leader).cluster().alarms.is_empty());
}

fn further_learner(id: u64, learners_max: u32) -> Command {
    let change = of_founders(MembershipAction::Add(NodeId(id), member(id, true)));
    Command::Propose(Change::FurtherLearner { caller: Caller::Nobody, change, learners_max })
}

// Guarantee (recovery): All members apply the limit of learners that an addition names.
#[test]
fn further_learners_are_added_up_to_their_limit_and_leave_the_level_alone() {
    let mut world = published(10);
    let (leader, [through, _]) = world.roles();
    FOUNDERS.into_iter().for_each(|node| world.hears_level(node, Level::NEWEST));
    world.change_surely(MembershipAction::Add(NodeId(4), member(4, true)));
    assert_eq!(world.ask(through, further_learner(5, 2)), Some(Reply::Membership(Ok(()))));
    assert_eq!(world.ask(leader, further_learner(6, 2)), Some(refused(MembershipRefusal::TooManyLearners)));
    world.run(1_000);
    for node in FOUNDERS {
        assert_eq!(world.group(node).raft().configuration().learners, [NodeId(4), NodeId(5)].into());
        assert_eq!(world.replica(node).member_list().unwrap().members.len(), 5);
        assert_eq!(world.replica(node).cluster().level, Level::MEMBERS);
    }
    // An older member would refuse the learner where the others add it.
    world.cluster.step(through, Input::Link { peer: leader, up: true });
    world.hears_level(through, Level::SHARDS);
    let answer = world.ask(through, further_learner(6, 3));
    assert!(matches!(answer, Some(Reply::Refused(Refusal::Outdated(_)))), "{answer:?}");
}

// Guarantee (users): No login with a ticket enters the log while a member is known to be older.
#[test]
fn a_login_with_a_ticket_waits_for_an_older_member_that_is_away() {
    let mut world = published(10);
    let (leader, [older, other]) = world.roles();
    let authenticator = ("ann@R", std::time::Duration::from_secs(1), [0; 16]);
    let login = synod_database::auth::TicketLogin::new(None, "ann".to_owned(), 1, authenticator);
    for (level, is_refused) in [(Level::PROBES, true), (Level::TICKETS, false)] {
        for (from, level) in [(older, level), (other, Level::NEWEST)] {
            world.cluster.step(leader, Input::Receive { from, message: reads(level) });
        }
        world.cluster.step(leader, Input::Link { peer: older, up: false });
        let answer = world.ask(leader, Command::Propose(Change::TicketLogin(login.clone().into())));
        assert_eq!(matches!(answer, Some(Reply::Refused(Refusal::Outdated(_)))), is_refused, "{answer:?}");
    }
}

// Guarantee (recovery): A member can be added while voters are down, if a majority would remain
// even with its vote.
#[test]
fn an_addition_needs_a_majority_of_the_larger_cluster_in_touch() {
    for (voters, down, is_learner, is_accepted) in
        [(5, 1, true, true), (4, 1, false, true), (5, 2, true, false), (3, 1, false, false)]
    {
        let founders: Vec<NodeId> = (1..=voters).map(NodeId).collect();
        let mut world = World::founded(11, Flaws::default(), founders.clone(), VoteConfig::default());
        founders.iter().for_each(|id| world.publish(*id));
        let leader = world.leader();
        founders.iter().filter(|id| **id != leader).take(down).for_each(|id| world.crash(*id));
        let reply = world.change(leader, MembershipAction::Add(NodeId(9), member(9, is_learner)));
        let expected = if is_accepted { Ok(()) } else { Err(MembershipRefusal::Unhealthy) };
        assert_eq!(reply, Reply::Membership(expected), "{down} of {voters} are down");
    }
}
