//! Members are added, promoted, removed and replaced, in clusters whose nodes crash meanwhile.

mod decisions;
mod losses;
mod observers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Input, NodeId};
use synod_sim::Stream;
use synod_storage::mvcc::{KeyRange, RangeRequest};

use crate::common::*;
use crate::simulated::{self, Nodes, Simulated};

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

struct World {
    cluster: Nodes,
    acknowledged: Vec<String>,
    flaws: Flaws,
    founders: Vec<NodeId>,
    votes: VoteConfig,
}

impl Simulated for World {
    type Id = NodeId;

    fn node_id(id: NodeId) -> NodeId {
        id
    }

    fn cluster(&self) -> &Nodes {
        &self.cluster
    }

    fn cluster_mut(&mut self) -> &mut Nodes {
        &mut self.cluster
    }
}

impl World {
    fn new(seed: u64, flaws: Flaws) -> World {
        World::founded(seed, flaws, FOUNDERS.into(), VoteConfig::default())
    }

    fn founded(seed: u64, flaws: Flaws, founders: Vec<NodeId>, votes: VoteConfig) -> World {
        let cluster = simulated::seeded(seed);
        let mut world = World { cluster, acknowledged: Vec::new(), flaws, founders, votes };
        world.founders.clone().into_iter().for_each(|id| world.start(id));
        world
    }

    /// Starts a node on what its disk has.
    fn start(&mut self, me: NodeId) {
        self.start_with(me, |_| {});
    }

    fn start_with(&mut self, me: NodeId, prepare: fn(&mut NodeConfig)) {
        let replica_config =
            changed(config(me, &self.founders), |it| (it.persist_entries, it.flaws) = (5, self.flaws));
        let raft = raft::Config { retained_entries_max: 5, ..raft::Config::default() };
        let group = GroupConfig { flaws: self.flaws, ..GroupConfig::new(raft) };
        let mut config = changed(NodeConfig::new(me, group), |it| it.votes = self.votes);
        prepare(&mut config);
        simulated::start(&mut self.cluster, me, replica_config, config);
    }

    fn run(&mut self, millis: u64) {
        self.cluster.run(Duration::from_millis(millis), |_| ());
        assert_eq!(self.cluster.violation, None);
    }

    fn leader(&mut self) -> NodeId {
        for _ in 0..100 {
            let leads = |id: &NodeId| self.group(*id).raft().is_established();
            if let Some(leader) = self.up().into_iter().find(leads) {
                return leader;
            }
            self.run(100);
        }
        panic!("expected a leader within ten seconds among {:?}", self.up())
    }

    /// The leader, and the two other founders.
    fn roles(&mut self) -> (NodeId, [NodeId; 2]) {
        let leader = self.leader();
        let mut others = FOUNDERS.into_iter().filter(|id| *id != leader);
        (leader, [others.next().unwrap(), others.next().unwrap()])
    }

    /// Notifies a node that the other founders read this level.
    fn hears_level(&mut self, node: NodeId, level: Level) {
        for from in FOUNDERS.into_iter().filter(|id| *id != node) {
            self.cluster.step(node, Input::Receive { from, message: reads(level) });
        }
    }

    /// Sends a command through a node, and waits for the answer.
    fn ask(&mut self, node: NodeId, command: Command) -> Option<Reply> {
        let id = self.cluster.command(node, command);
        for _ in 0..80 {
            let mut replies = self.cluster.replies.iter();
            if let Some((.., reply)) = replies.find(|(_, from, to, _)| (*from, *to) == (node, id)) {
                return Some(reply.clone());
            }
            self.run(100);
        }
        None
    }

    fn change(&mut self, node: NodeId, action: MembershipAction) -> Reply {
        let change = MembershipChange { founders: self.listed_founders(), ..of_founders(action) };
        self.ask(node, Command::Propose(Change::Membership(None, change))).expect("an answer")
    }

    fn listed_founders(&self) -> BTreeMap<NodeId, ListedMember> {
        self.founders.iter().map(|id| (*id, member(id.0, false))).collect()
    }

    /// Tries until the change is accepted.
    fn change_surely(&mut self, action: MembershipAction) {
        for _ in 0..60 {
            let leader = self.leader();
            if self.change(leader, action.clone()) == Reply::Membership(Ok(())) {
                return;
            }
            self.run(500);
        }
        panic!("expected {action:?} to be accepted")
    }

    /// Publishes a node's name. The answer is lost if a snapshot has the change.
    fn publish(&mut self, id: NodeId) {
        let attributes = Attributes { member: id, name: format!("n{}", id.0), ..Attributes::default() };
        while self.ask(id, Command::Propose(Change::Publish(attributes.clone()))) != Some(Reply::Completed) {}
    }

    fn put(&mut self, node: NodeId, key: String) {
        if let Some(Reply::Applied { .. }) =
            self.ask(node, Command::Propose(Change::Store(put(key.clone(), 0))))
        {
            self.acknowledged.push(key);
        }
    }

    /// All members have the same list, the configuration that it requires, and every acknowledged
    /// key.
    fn settle(&mut self, expected: &BTreeSet<NodeId>) {
        self.leader();
        self.run(5_000);
        for id in expected {
            let list = self.replica(*id).member_list().expect("it has changed");
            assert_eq!(list.members.keys().copied().collect::<BTreeSet<_>>(), *expected, "at {id}");
            assert_eq!(self.group(*id).raft().configuration(), &list.configuration(), "at {id}");
            for key in &self.acknowledged {
                let range = KeyRange { key: key.clone().into(), ..KeyRange::default() };
                let found = self.replica(*id).view().range(&RangeRequest { range, ..Default::default() });
                assert_eq!(found.unwrap().count, 1, "{key} was acknowledged and is missing at {id}");
            }
        }
    }
}

fn member(id: u64, is_learner: bool) -> ListedMember {
    ListedMember { peer_urls: vec![format!("http://n{id}:2380")], is_learner }
}

fn founders() -> BTreeMap<NodeId, ListedMember> {
    FOUNDERS.map(|id| (id, member(id.0, false))).into()
}

fn of_founders(action: MembershipAction) -> MembershipChange {
    MembershipChange { founders: founders(), observed: Observed::default(), action }
}

fn refused(refusal: MembershipRefusal) -> Reply {
    Reply::Membership(Err(refusal))
}

fn published(seed: u64) -> World {
    flawed(seed, Flaws::default())
}

fn flawed(seed: u64, flaws: Flaws) -> World {
    let mut world = World::new(seed, flaws);
    for id in FOUNDERS {
        world.publish(id);
    }
    world
}

#[test]
fn a_learner_joins_and_is_promoted_and_the_leader_is_removed() {
    let mut world = published(1);
    let (leader, [follower, _]) = world.roles();
    world.put(follower, "before".to_owned());
    let joins = NodeId(4);
    let add = MembershipAction::Add(joins, member(4, true));
    assert_eq!(world.change(follower, add), Reply::Membership(Ok(())));
    let early = world.change(follower, MembershipAction::Promote(joins));
    assert_eq!(early, refused(MembershipRefusal::LearnerNotReady), "it has not started");
    world.start(joins);
    world.publish(joins);
    assert!(world.group(joins).raft().configuration().learners.contains(&joins));
    assert_eq!(world.change(joins, MembershipAction::Promote(joins)), Reply::Membership(Ok(())));
    assert_eq!(world.change(follower, MembershipAction::Remove(leader)), Reply::Membership(Ok(())));
    world.run(2_000);
    assert!(!world.group(leader).raft().is_established(), "who is no member does not lead");
    world.crash(leader);
    world.put(joins, "after".to_owned());
    assert_eq!(world.acknowledged.len(), 2);
    let left = FOUNDERS.into_iter().filter(|id| *id != leader).chain([joins]).collect();
    world.settle(&left);
}

/// A leader that had applied a list and took the one before for the newest would bring back members
/// that were removed, and perhaps lost.
#[test]
fn the_list_is_known_before_its_entry_counts_as_applied() {
    let change = Change::Membership(None, of_founders(MembershipAction::Retain(ME)));
    let out = apply(&mut open(config(ME, &[ME])), &[entry(1, ME, change)]);
    let [Done::Listed(configuration), Done::Applied(_), ..] = &out.done[..] else {
        panic!("expected the list first, found {:?}", out.done)
    };
    assert_eq!(configuration, &raft::Configuration::of([ME]));
}

#[test]
fn the_next_leader_finishes_what_the_list_asks_for() {
    let mut world = published(2);
    let (leader, [lost, _]) = world.roles();
    world.crash(lost);
    world.run(2_000);
    // The leader dies as soon as the list has changed, before consensus has.
    let action = MembershipAction::Remove(lost);
    let change = of_founders(action);
    world.cluster.command(leader, Command::Propose(Change::Membership(None, change)));
    while world.replica(leader).member_list().is_none() {
        assert!(world.cluster.advance());
    }
    world.crash(leader);
    world.start(leader);
    world.settle(&FOUNDERS.into_iter().filter(|id| *id != lost).collect());
}

#[test]
fn a_request_for_a_level_that_is_lost_is_repeated() {
    let mut world = published(3);
    let (leader, [peer, other]) = world.roles();
    world.cluster.step(leader, Input::Link { peer, up: true });
    world.cluster.network.retain(|sent| !matches!(sent.message, Message::Member(_)));
    let remove = MembershipAction::Remove(other);
    assert_eq!(world.change(leader, remove.clone()), Reply::Refused(Refusal::Outdated(peer)));
    world.run(2_000);
    assert_eq!(world.change(leader, remove), Reply::Membership(Ok(())));
}

#[test]
fn a_follower_asks_another_for_its_level_again_although_it_never_hears_from_it() {
    let mut world = published(3);
    let (_, [one, other]) = world.roles();
    world.cluster.step(one, Input::Link { peer: other, up: true });
    world.cluster.network.retain(|sent| !matches!(sent.message, Message::Member(_)));
    assert!(world.cluster.machine(one).unwrap().has_older_peer());
    world.run(2_000);
    assert!(!world.cluster.machine(one).unwrap().has_older_peer());
}

#[test]
fn a_lost_member_is_removed_though_nobody_knows_its_version_and_an_old_one_is_named() {
    let mut world = published(3);
    let (leader, [old, lost]) = world.roles();
    world.crash(lost);
    world.run(2_000);
    world.cluster.step(leader, Input::Link { peer: lost, up: false });
    world.cluster.step(leader, Input::Link { peer: old, up: true });

    world.cluster.step(leader, Input::Receive { from: old, message: reads(Level::ALARMS) });
    let remove = MembershipAction::Remove(lost);
    assert_eq!(world.change(leader, remove.clone()), Reply::Refused(Refusal::Outdated(old)));
    world.cluster.step(leader, Input::Receive { from: old, message: reads(Level::MEMBERS) });
    assert_eq!(world.change(leader, remove), Reply::Membership(Ok(())));
}

#[test]
fn every_member_is_replaced_while_nodes_crash_and_nothing_acknowledged_is_lost() {
    (0..30).for_each(|seed| replace_all(seed, Flaws::default()));
}

#[test]
fn a_removed_voter_that_still_counts_is_found() {
    let flaws = Flaws { removed_voter_counts: true, ..Flaws::default() };
    // The dead outnumber the living.
    assert_stops(&["expected a leader"], || replace_all(0, flaws));
}

/// This shows why members know each other's data directories by number, and refuse one that comes
/// back with another: its votes and its acknowledgements count for majorities.
#[test]
fn a_wiped_disk_that_returns_as_itself_loses_what_was_acknowledged() {
    let loses = |seed| {
        let mut world = World::new(seed, Flaws::default());
        let (leader, [wiped, behind]) = world.roles();
        world.crash(behind);
        world.put(leader, "k".to_owned());
        world.crash(leader);
        world.wipe(wiped);
        world.start(behind);
        world.start(wiped);
        let serves = world.leader();
        match world.ask(serves, read("k")) {
            Some(Reply::Read { answer: Ok(Answer::Range(found)), .. }) => found.count == 0,
            other => panic!("expected a read to be answered, found {other:?}"),
        }
    };
    assert!((0..5).any(loses), "expected the two without the key to elect one of them");
}

/// The disks of members are lost one after the other, and nodes crash all the time.
fn replace_all(seed: u64, flaws: Flaws) {
    let mut world = flawed(seed, flaws);
    let mut members: BTreeSet<NodeId> = FOUNDERS.into();
    let mut stream = Stream::named(seed, "replacements");
    let mut draw = |below: usize| stream.below(below as u64) as usize;
    for round in 0..4 {
        let lost = *members.iter().nth(draw(members.len())).unwrap();
        world.crash(lost);
        members.remove(&lost);
        let asked = *members.iter().nth(draw(members.len())).unwrap();
        world.put(asked, format!("{round} without one"));
        world.run(draw(3_000) as u64);
        world.change_surely(MembershipAction::Remove(lost));
        let fresh = NodeId(10 + round);
        world.change_surely(MembershipAction::Add(fresh, member(10 + round, draw(2) == 0)));
        members.insert(fresh);
        world.run(draw(500) as u64);
        world.start(fresh);
        world.run(draw(1_000) as u64);
        // Another one crashes before the new one has caught up.
        let victim = *members.iter().nth(draw(members.len())).unwrap();
        world.crash(victim);
        world.run(draw(3_000) as u64);
        world.start(victim);
        let cut_off = *members.iter().nth(draw(members.len())).unwrap();
        world.cluster.isolate(cut_off);
        world.run(draw(3_000) as u64);
        world.cluster.cut.clear();
        world.publish(fresh);
        if world.replica(fresh).member_list().unwrap().members[&fresh].is_learner {
            world.change_surely(MembershipAction::Promote(fresh));
        }
        world.put(fresh, format!("{round} with the new one"));
    }
    assert!(world.acknowledged.len() >= 4, "seed {seed}: {:?}", world.acknowledged);
    world.settle(&members);
}
