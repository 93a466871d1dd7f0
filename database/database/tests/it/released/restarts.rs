//! Starts from a log: with several groups, with a store that is behind, and by force.

use synod_database::proposal::{Change, Envelope};
use synod_database::{Alarm, AlarmKind, Level, ListedMember, MemberChange, MemberMessage, Message, Write};
use synod_machine::Ticket;

use super::*;

const SECOND: GroupId = GroupId(1);

/// A power cut. Returns the replicas as they are on the disk.
fn crash(world: &mut World, me: NodeId, voters: &[NodeId]) -> Vec<(GroupId, Replica<MemoryKv>)> {
    world.crash(me, 0);
    let reopen = |(id, replica): (GroupId, Replica<MemoryKv>)| {
        let mut engine = replica.into_engine();
        engine.crash(0);
        (id, open(me, id, voters, engine))
    };
    world.environment.0.remove(&me).unwrap().into_inner().into_iter().map(reopen).collect()
}

fn saved(world: &World, me: NodeId) -> Vec<Write> {
    world.nodes[&me].log.iter().map(|(_, write)| write.clone()).collect()
}

fn last_boot(world: &World) -> Option<u64> {
    let number = |write| match write {
        Write::Boot { number } => Some(number),
        Write::Raft { .. } => None,
    };
    saved(world, ME).into_iter().filter_map(number).max()
}

#[test]
fn two_groups_share_a_log_that_is_truncated_when_neither_needs_it() {
    let mut world = founded(&[ME], &[FIRST, SECOND]);
    let has_first_entry = |world: &World, id: GroupId| {
        saved(world, ME).iter().any(|write| match write {
            Write::Raft { group, write: raft::Write::Append(entries) } => {
                *group == id && entries[0].index.0 == 1
            }
            _ => false,
        })
    };
    for _ in 0..20 {
        ask(&mut world, ME, Command::Propose(put("first", 0)));
    }
    assert!(has_first_entry(&world, SECOND), "the first group has compacted alone");
    // Clients reach only the first group.
    for sequence in 1..=12 {
        let change = Change::Store(put("second", 0));
        let envelopes = vec![Envelope { origin: PEER, boot: 1, sequence, floor: 0, change }.encode()];
        world.step(ME, Input::Receive { from: PEER, message: Message::Forward { group: SECOND, envelopes } });
    }
    pass(&mut world, 1_000);
    assert!(!has_first_entry(&world, FIRST) && !has_first_entry(&world, SECOND));
    assert_eq!(last_boot(&world), Some(1));

    let replicas = crash(&mut world, ME, &[ME]);
    start(&mut world, ME, replicas);
    pass(&mut world, 5_000);
    let revisions = [FIRST, SECOND].map(|id| world.environment.0[&ME].get(id).unwrap().revision());
    assert_eq!((revisions, last_boot(&world)), ([21, 13], Some(2)));
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(put("first", 0)))), "applied at 22");
}

#[test]
fn two_groups_elect_their_leaders_and_ask_once_for_the_formats_of_a_peer() {
    let mut world = founded(&THREE, &[FIRST, SECOND]);
    for group in [FIRST, SECOND] {
        let leads = |(_, node): &(NodeId, &Node)| node.group(group).unwrap().raft().is_established();
        assert_eq!(world.machines().filter(leads).count(), 1, "in {group:?}");
    }
    let is_question = |message: &Message| match message {
        Message::Member(message) => matches!(message, MemberMessage::Reads { .. }),
        Message::Raft { .. } | Message::Forward { .. } => false,
        Message::Lease { .. } | Message::LeaseAnswer { .. } | Message::LeaseRefused { .. } => false,
    };
    world.run(Duration::from_secs(30), |world| {
        assert!(!world.network.iter().any(|sent| is_question(&sent.message)), "at {:?}", world.now);
    });
}

#[test]
fn a_replica_replays_its_log_and_the_node_remembers_what_it_found() {
    let mut world = founded(&[ME], &[FIRST]);
    let alarm = Alarm { member: ME, kind: AlarmKind::NoSpace };
    ask(&mut world, ME, Command::Member(MemberChange::Raise(alarm)));
    ask(&mut world, ME, Command::Propose(put("k", 0)));
    let committed = world.machine(ME).unwrap().group(FIRST).unwrap().raft().log().last();
    let mut replicas = crash(&mut world, ME, &[ME]);
    let (_, replica) = &mut replicas[0];
    assert_eq!(replica.revision(), 1, "the store has lost the put");
    let replayed = replica.replay(&saved(&world, ME), committed);
    assert_eq!((replayed.entries, replayed.may_be_behind, replica.revision()), (1, false, 2));
    assert_eq!((replica.remembered().level, replica.remembered().boot), (Level::ALARMS, 1));

    // Now only the replica knows the last boot.
    world.node(ME).log.retain(|(_, write)| matches!(write, Write::Raft { .. }));
    start(&mut world, ME, replicas);
    assert_eq!(last_boot(&world), Some(2));
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(put("k", 0)))), "applied at 3");
}

#[test]
fn a_forced_member_goes_on_alone() {
    let mut world = founded(&THREE, &[FIRST]);
    ask(&mut world, ME, Command::Propose(put("k", 0)));
    let [mut replicas, ..] = THREE.map(|id| crash(&mut world, id, &THREE));
    let (_, replica) = &mut replicas[0];
    let members = BTreeMap::from(THREE.map(|id| (id, ListedMember::default())));
    let (writes, last) = replica.force(&saved(&world, ME), members.clone());
    assert_eq!(replica.force_with(&saved(&world, ME), members, &BTreeMap::new()), Ok((writes.clone(), last)));
    let node = world.node(ME);
    for write in writes {
        node.durable = Ticket(node.durable.0 + 1);
        node.log.push((node.durable, write));
    }
    assert!(!replica.replay(&saved(&world, ME), last).may_be_behind);
    start(&mut world, ME, replicas);
    assert_eq!(summary(ask(&mut world, ME, Command::Propose(put("k", 0)))), "applied at 3");
}
