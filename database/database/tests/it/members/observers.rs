//! Members beyond five are observers, and get the votes of members that are lost or removed.

use synod_database::auth::Caller;
use synod_database::codec::Codec;
use synod_database::move_state::MoveChange;
use synod_database::raft::Payload;

use super::MembershipAction::{Add, Promote, Remove};
use super::*;

const REPLACE_AFTER_MILLIS: u64 = 20_000;
const ACCEPTED: Reply = Reply::Membership(Ok(()));

fn ids(range: std::ops::RangeInclusive<u64>) -> BTreeSet<NodeId> {
    range.map(NodeId).collect()
}

impl World {
    /// A cluster of this many founders, which all vote and know each other's level.
    fn of(founders: u64) -> World {
        let mut votes = VoteConfig::default();
        votes.replace_after = Duration::from_millis(REPLACE_AFTER_MILLIS);
        let mut world =
            World::founded(founders, Flaws::default(), (1..=founders).map(NodeId).collect(), votes);
        for id in ids(1..=founders) {
            world.introduce(id, Level::NEWEST);
            world.publish(id);
        }
        world
    }

    /// Five voters, and observers up to this id.
    fn with_observers(members: u64) -> World {
        let mut world = World::of(5);
        (6..=members).for_each(|id| world.join(id));
        world
    }

    /// Tells all nodes that one of them reads this level.
    fn introduce(&mut self, from: NodeId, level: Level) {
        for node in self.up().into_iter().filter(|node| *node != from) {
            self.cluster.step(node, Input::Receive { from, message: reads(level) });
        }
    }

    fn join(&mut self, id: u64) {
        self.change_surely(Add(NodeId(id), member(id, false)));
        self.start(NodeId(id));
        self.publish(NodeId(id));
    }

    fn list(&mut self) -> MemberList {
        let leader = self.leader();
        self.replica(leader).member_list().cloned().expect("it has changed")
    }

    /// The voters of the leader's consensus.
    fn voters(&mut self) -> BTreeSet<NodeId> {
        let leader = self.leader();
        self.group(leader).raft().configuration().voters.clone()
    }

    /// A running voter that does not lead.
    fn follower(&mut self) -> NodeId {
        let (leader, up) = (self.leader(), self.up());
        self.voters().into_iter().find(|id| *id != leader && up.contains(id)).expect("a follower")
    }

    fn level(&mut self) -> Level {
        let leader = self.leader();
        self.replica(leader).cluster().level
    }

    fn change_votes(&mut self, change: VoteChange) -> Option<Reply> {
        let leader = self.leader();
        self.ask(leader, Command::Propose(Change::Votes(Caller::Member, change)))
    }
}

// Guarantee (observers): A cluster of up to five members never needs the format level of observers.
#[test]
fn five_members_write_nothing_new() {
    let mut world = World::of(3);
    for id in [4, 5] {
        world.join(id);
        world.introduce(NodeId(id), Level::NEWEST);
    }
    assert_eq!((world.voters(), world.level()), (ids(1..=5), Level::MEMBERS));
    let list = world.list();
    let before = ((list.version, list.members.clone()), (list.removed.clone(), list.lost.clone()));
    assert_eq!(list.to_bytes(), before.to_bytes());
}

#[test]
fn members_beyond_five_are_observers_and_answer_clients() {
    let mut world = World::with_observers(7);
    let list = world.list();
    assert_eq!((world.voters(), &list.observers, world.level()), (ids(1..=5), &ids(6..=7), Level::OBSERVERS));
    assert_eq!(MemberList::from_bytes(list.to_bytes()), Some(list));
    world.put(NodeId(6), "k".to_owned());
    let found = world.ask(NodeId(7), read("k"));
    assert!(matches!(found, Some(Reply::Read { answer: Ok(Answer::Range(found)), .. }) if found.count == 1));
    world.settle(&ids(1..=7));
}

// Guarantee (observers): Until every member runs a version with observers, each new member votes.
#[test]
fn a_sixth_member_votes_while_an_older_program_is_left() {
    let mut world = World::of(5);
    let old = world.follower();
    world.introduce(old, Level::CALLERS);
    world.join(6);
    assert_eq!((world.voters(), world.level()), (ids(1..=6), Level::MEMBERS));
    // After the upgrade the six keep their votes.
    [old, NodeId(6)].into_iter().for_each(|id| world.introduce(id, Level::NEWEST));
    world.join(7);
    world.run(2 * REPLACE_AFTER_MILLIS);
    assert_eq!((world.voters(), world.list().observers), (ids(1..=6), ids(7..=7)));
}

// Guarantee (cluster): A grant with a chosen id is copied while a member runs 0.1.4.
#[test]
fn a_step_of_a_move_takes_its_older_form_beside_an_older_program() {
    const NAMED_GRANT: u8 = 29;
    let epoch_and_standby = (0_u32, None::<u32>);
    let step = (NAMED_GRANT, (7_i64, 60_i64));
    let change = MoveChange::from_bytes((epoch_and_standby, step).to_bytes()).unwrap();
    let mut world = World::of(3);
    let (leader, [follower, old]) = world.roles();
    for level in [Level::INTENTS, Level::NEWEST] {
        // The follower takes the old member for a new one.
        world.cluster.step(leader, Input::Receive { from: old, message: reads(level) });
        for node in [leader, follower] {
            let reply = world.ask(node, Command::Propose(Change::Move(change.clone().into())));
            // The replica has got the entry, and has no move.
            assert_eq!(reply, Some(Reply::Refused(Refusal::Moving)));
            let log = world.group(leader).raft().log();
            let entry = log.entry(log.last().index).unwrap();
            let Payload::Command(bytes) = &entry.payload else {
                panic!("expected a change, found {entry:?}")
            };
            let expected = if level == Level::NEWEST { level } else { Level::MOVE };
            assert_eq!(Level(bytes[0]), expected);
        }
    }
}

#[test]
fn a_learner_that_is_promoted_beside_five_voters_is_an_observer() {
    let mut world = World::of(5);
    world.change_surely(Add(NodeId(6), member(6, true)));
    world.start(NodeId(6));
    world.introduce(NodeId(6), Level::NEWEST);
    assert_eq!(world.level(), Level::MEMBERS);
    world.change_surely(Promote(NodeId(6)));
    let list = world.list();
    assert!(list.observers == ids(6..=6) && !list.members[&NodeId(6)].is_learner, "found {list:?}");
    assert_eq!(world.change(NodeId(1), Promote(NodeId(6))), refused(MembershipRefusal::NotLearner));
}

// Guarantee (observers): In a whole keyspace, a voter loses its vote only when a leader has not
// heard from it for all of `--replace-voter-after`. If it returns, it gets the next free vote.
#[test]
fn a_silent_voter_is_replaced_in_time_and_votes_again_later() {
    let mut world = World::with_observers(6);
    let lost = world.follower();
    world.crash(lost);
    world.run(REPLACE_AFTER_MILLIS - 1_000);
    assert_eq!(world.voters(), ids(1..=5));
    // The next leader cannot know of that silence.
    let leader = world.leader();
    world.crash(leader);
    world.start(leader);
    world.run(REPLACE_AFTER_MILLIS - 1_000);
    assert_eq!(world.voters(), ids(1..=5));
    world.run(8_000);
    assert_eq!(world.voters(), &ids(1..=6) - &[lost].into());

    // Three of the first five voters are gone.
    let others = [(); 2].map(|()| {
        let other = world.voters().into_iter().find(|id| world.up().contains(id)).unwrap();
        world.crash(other);
        other
    });
    world.leader();
    world.put(NodeId(6), "k".to_owned());
    assert_eq!(world.acknowledged, ["k"]);

    world.start(lost);
    world.run(REPLACE_AFTER_MILLIS + 5_000);
    assert!(world.voters().contains(&lost));
    others.into_iter().for_each(|id| world.start(id));
    world.settle(&ids(1..=6));
    assert_eq!(world.voters().len(), VOTERS_MAX);
}

// Guarantee (observers): An observer gets a vote only if it answers and has caught up with the log.
#[test]
fn a_free_vote_waits_for_an_observer_with_the_log() {
    let mut world = World::with_observers(6);
    world.crash(NodeId(6));
    let removed = world.follower();
    world.change_surely(Remove(removed));
    world.crash(removed);
    // A member that is down does not keep others from being added as observers.
    world.change_surely(Add(NodeId(7), member(7, false)));
    world.run(2 * REPLACE_AFTER_MILLIS);
    assert_eq!((world.voters().len(), world.list().observers), (4, ids(6..=7)));
    world.start(NodeId(7));
    world.run(3_000);
    assert_eq!((world.voters().len(), world.list().observers), (5, ids(6..=6)));
}

#[test]
fn observers_come_and_go_while_a_voter_is_down() {
    let mut world = World::with_observers(6);
    let (leader, down) = (world.leader(), world.follower());
    world.crash(down);
    assert_eq!(world.change(leader, Add(NodeId(7), member(7, false))), ACCEPTED);
    assert_eq!(world.change(leader, Remove(NodeId(6))), ACCEPTED);
    assert_eq!(world.list().observers, ids(7..=7));
}

/// Consensus refuses to give it the vote, and would refuse all later changes with it.
#[test]
fn an_observer_that_fails_right_after_it_was_chosen_gives_the_vote_back() {
    let mut world = World::with_observers(7);
    let (leader, chosen, from) = (world.leader(), NodeId(6), world.follower());
    world.crash(chosen);
    for number in 0..=raft::Config::default().promotion_lag_entries_max {
        world.cluster.command(leader, Command::Propose(Change::Store(put(number.to_string(), 0))));
    }
    world.run(1_000);
    let version = world.list().version;
    world.change_votes(VoteChange::Move { version, from: Some(from), to: Some(chosen) });
    world.run(5_000);
    assert_eq!(world.voters(), &ids(1..=7) - &world.list().observers);
    assert!(world.list().observers.contains(&chosen) && world.voters().len() == VOTERS_MAX);
}

#[test]
fn a_move_that_was_decided_on_an_older_list_has_no_effect() {
    let mut world = World::with_observers(6);
    let (version, from) = (world.list().version, Some(world.follower()));
    world.change_surely(Add(NodeId(7), member(7, false)));
    let list = world.list();
    world.change_votes(VoteChange::Move { version, from, to: Some(NodeId(6)) });
    world.change_votes(VoteChange::Move { version: list.version, from: None, to: Some(NodeId(6)) });
    world.change_votes(VoteChange::Move { version: list.version, from, to: Some(NodeId(9)) });
    assert_eq!(world.list(), list);
}

#[test]
fn seven_founders_limit_their_votes_once_all_of_them_can() {
    let mut world = World::of(7);
    let (founders, old) = (world.listed_founders(), world.follower());
    let limit = |voters| VoteChange::Limit { founders: founders.clone(), voters };
    world.introduce(old, Level::CALLERS);
    assert_eq!(world.change_votes(limit(ids(1..=5))), Some(Reply::Refused(Refusal::Outdated(old))));
    world.introduce(old, Level::NEWEST);
    for voters in [ids(1..=4), ids(3..=7), ids(1..=5)] {
        assert_eq!(world.change_votes(limit(voters)), Some(Reply::Completed));
        world.run(3_000);
    }
    assert_eq!(world.voters(), ids(3..=7), "only the first that fits counts");
    world.settle(&ids(1..=7));
}

// Guarantee (observers): A cluster takes 64 members and no more.
#[test]
fn a_cluster_grows_to_the_limit() {
    let mut world = World::with_observers(6);
    let (leader, most) = (world.leader(), MEMBERS_MAX as u64);
    for id in 7..=most {
        assert_eq!(world.change(leader, Add(NodeId(id), member(id, false))), ACCEPTED);
    }
    let further = Add(NodeId(most + 1), member(most + 1, false));
    assert_eq!(world.change(leader, further), refused(MembershipRefusal::TooManyMembers));
    assert_eq!(world.group(leader).raft().configuration().learners, ids(6..=most));
}

// Guarantee (observers): An observer whose keys differ from those of the voters gets the alarm
// `CORRUPT`.
#[test]
fn observers_are_compared_with_the_voters() {
    let mut world = World::with_observers(6);
    let leader = world.leader();
    world.ask(leader, Command::Propose(Change::Cluster(None, MemberChange::Compare)));
    let at = world.replica(leader).cluster().comparison.as_ref().expect("it has begun").at;
    for (id, hash) in [(6, 66), (1, 11), (2, 11), (3, 11)] {
        world.ask(NodeId(id), Command::Propose(Change::Cluster(None, MemberChange::Compared { at, hash })));
    }
    let alarm = Alarm { member: NodeId(6), kind: AlarmKind::Corrupt };
    assert_eq!(world.replica(leader).cluster().alarms, [alarm].into());
}
