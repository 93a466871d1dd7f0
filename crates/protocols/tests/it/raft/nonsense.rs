//! Terms and places that no honest member could name: one message of them must not end a group, nor
//! keep anybody out of it.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_protocols::credible::{COUNT_MAX, LEAP_MAX, credible_max};

use crate::raft::cluster::{self, Cluster};
use crate::steered::boot;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
/// Longer than an election with all its questions takes.
const ELECTION: Duration = Duration::from_secs(10);

/// Three voters that have a leader.
fn group() -> Cluster {
    let mut group = cluster::new();
    for id in [N1, N2, N3] {
        cluster::add(&mut group, id, Config::default(), Configuration::of([N1, N2, N3]));
    }
    pass(&mut group, ELECTION);
    assert!(cluster::leader(&group).is_some(), "a group at peace elects a leader");
    group
}

/// Time passes: messages arrive at once, timers fire when they are due at the latest.
fn pass(group: &mut Cluster, time: Duration) {
    group.run(time, |_| ());
    assert_eq!(group.violation, None);
}

/// `liar` says that to `to`.
fn tell(group: &mut Cluster, liar: NodeId, to: NodeId, message: Message) {
    group.step(to, Input::Receive { from: liar, message });
}

/// Whether a command is committed at all who are up, under one leader.
fn commits(group: &mut Cluster) -> bool {
    pass(group, ELECTION);
    let Some(leader) = cluster::leader(group) else { return false };
    group.step(leader, Input::Command { id: RequestId(1), command: Command::Propose("x".into()) });
    let last = group.machine(leader).expect("it leads").last_index();
    pass(group, ELECTION);
    group.machines().all(|(_, raft)| raft.commit() >= last)
}

/// Every kind of message that can take a node into another term.
fn in_term(term: Term) -> Vec<Message> {
    let (last, previous, index) = (EntryId { term, index: Index(9) }, EntryId::default(), Index(0));
    vec![
        Message::Outdated { term },
        Message::Vote { term, last, pre: false, transfer: false },
        Message::Vote { term, last, pre: false, transfer: true },
        Message::Vote { term, last, pre: true, transfer: false },
        Message::Voted { term, ballot: term, pre: true, granted: true },
        Message::Voted { term, ballot: term, pre: false, granted: true },
        Message::Append { term, previous, entries: vec![], commit: index },
        Message::Heartbeat { term, commit: index, round: u64::MAX, quiesce: false },
        Message::Appended { term, matched: index },
        Message::TimeoutNow { term },
    ]
}

/// Whatever term one message names, and to whom, at whatever moment: the group goes on, and there
/// are terms left.
#[test]
fn no_message_uses_up_the_terms() {
    let edges = [COUNT_MAX - 1, COUNT_MAX, COUNT_MAX + 1, COUNT_MAX + LEAP_MAX];
    for term in [u64::MAX, u64::MAX - 1, 1 << 63, u64::MAX - LEAP_MAX].into_iter().chain(edges).map(Term) {
        for message in in_term(term) {
            for to in [N1, N2, N3] {
                let mut group = group();
                let liar = if to == N3 { N1 } else { N3 };
                tell(&mut group, liar, to, message.clone());
                assert!(commits(&mut group), "no progress after {message:?} to {to}");
                // Nor when there is no leader, and all listen.
                let leader = cluster::leader(&group).expect("it just committed");
                group.crash(leader, 0);
                for to in [N1, N2, N3] {
                    tell(&mut group, if to == N3 { N1 } else { N3 }, to, message.clone());
                }
                pass(&mut group, ELECTION);
                assert!(commits(&mut group), "no progress after {message:?} to all without a leader");
                boot(&mut group, leader);
                pass(&mut group, ELECTION);
                assert!(commits(&mut group), "{leader} is not back after {message:?}");
                let terms = group.machines().map(|(_, raft)| raft.term());
                let highest = terms.max().expect("all are up");
                assert!(highest.0 < COUNT_MAX + 9 * LEAP_MAX, "{highest} after {message:?}");
            }
        }
    }
}

/// A member that says the last term there is, again and again, does not disturb the others.
#[test]
fn who_is_lost_in_the_last_term_disturbs_nobody() {
    let mut group = group();
    let (leader, term) =
        (cluster::leader(&group).expect("it has one"), group.machine(N1).expect("it is up").term());
    let lost = if leader == N3 { N1 } else { N3 };
    group.crash(lost, 0);
    for _ in 0..100 {
        for to in [N1, N2, N3].into_iter().filter(|to| *to != lost) {
            tell(&mut group, lost, to, Message::Outdated { term: Term(u64::MAX) });
        }
        pass(&mut group, Duration::from_millis(50));
    }
    assert_eq!(
        (cluster::leader(&group), group.machine(leader).expect("it is up").term()),
        (Some(leader), term)
    );
    // Also while the others elect: its answers come first, each time.
    let others = [N1, N2, N3].into_iter().filter(|id| *id != lost).collect::<Vec<_>>();
    for id in &others {
        group.crash(*id, 0);
        boot(&mut group, *id);
    }
    let end = group.now + ELECTION;
    while group.now < end && cluster::leader(&group).is_none() {
        for to in &others {
            tell(&mut group, lost, *to, Message::Outdated { term: Term(u64::MAX) });
        }
        pass(&mut group, Duration::from_millis(1));
    }
    assert!(cluster::leader(&group).is_some(), "two of three elect a leader whatever the third says");
}

/// Nonsense has taken the group beyond what is believed at once. Who was away meanwhile, and who
/// joins, still finds it.
#[test]
fn members_meet_again_however_far_their_terms_are_apart() {
    const JUMPS: u64 = 3;
    let mut group = group();
    group.crash(N3, 0);
    for _ in 0..JUMPS {
        let term = group.machine(N1).expect("it is up").term();
        tell(&mut group, N3, N1, Message::Outdated { term: Term(credible_max(term.0)) });
        pass(&mut group, ELECTION);
        assert!(commits(&mut group));
    }
    let far = group.machine(N1).expect("it is up").term().0;
    assert!(far > credible_max(0) + (JUMPS - 1) * LEAP_MAX, "{far} is far");
    boot(&mut group, N3);
    pass(&mut group, ELECTION);
    assert!(commits(&mut group), "who was away is back");

    let joining = NodeId(4);
    cluster::add(&mut group, joining, Config::default(), Configuration::default());
    let leader = cluster::leader(&group).expect("it just committed");
    let (voters, learners) = ([N1, N2, N3, joining].into(), [].into());
    let configure = Command::Configure { voters, learners };
    group.step(leader, Input::Command { id: RequestId(2), command: configure });
    pass(&mut group, ELECTION);
    assert!(commits(&mut group), "a new member joins");
    assert_eq!(group.reply(RequestId(2)), Some(&Reply::Completed));
}

/// A leader that names more than a node has is not believed: what the node has may be about to give
/// way.
#[test]
fn what_is_not_there_is_not_committed() {
    let mut group = group();
    let leader = cluster::leader(&group).expect("it has one");
    let follower = if leader == N3 { N1 } else { N3 };
    // An entry that only the follower has, of a leader that is gone.
    let raft = group.machine(follower).expect("it is up");
    let (term, last, commit) = (raft.term(), raft.log().last(), raft.commit());
    let entry = Entry { term, index: last.index.next(), payload: Payload::Command("lost".into()) };
    tell(
        &mut group,
        leader,
        follower,
        Message::Append { term, previous: last, entries: vec![entry], commit },
    );
    for message in [
        Message::Heartbeat { term, commit: Index(u64::MAX), round: 0, quiesce: false },
        Message::Committed { term, commit: Index(u64::MAX) },
    ] {
        tell(&mut group, leader, follower, message);
        assert_eq!(group.machine(follower).expect("it is up").commit(), commit);
    }
}

/// Snapshots of places that no log could go on from are not taken.
#[test]
fn a_snapshot_of_nowhere_is_not_taken() {
    let mut group = group();
    let leader = cluster::leader(&group).expect("it has one");
    let follower = if leader == N3 { N1 } else { N3 };
    let term = group.machine(follower).expect("it is up").term();
    let configuration = Configuration::of([N1, N2, N3]);
    let chunk = Chunk { cursor: "".into(), next: None, data: "".into() };
    for point in [
        SnapshotMeta { index: Index(u64::MAX), term, configuration: configuration.clone() },
        SnapshotMeta { index: Index(u64::MAX - 1), term, configuration: configuration.clone() },
        SnapshotMeta { index: Index(100), term: Term(term.0 + 1), configuration },
    ] {
        tell(&mut group, leader, follower, Message::Snapshot { term, point, chunk: chunk.clone() });
    }
    assert!(commits(&mut group));
    assert_eq!(group.notes.get("raft.snapshot_installed"), None);
}

/// A place that a read would wait for without end is asked for again.
#[test]
fn a_read_at_no_place_is_asked_again() {
    let mut group = group();
    let leader = cluster::leader(&group).expect("it has one");
    let follower = if leader == N3 { N1 } else { N3 };
    group.step(follower, Input::Command { id: RequestId(5), command: Command::ReadIndex });
    let token = group.network.iter().find_map(|flight| match flight.message {
        Message::ReadRequest { token, .. } => Some(token),
        _ => None,
    });
    let (term, index) = (group.machine(follower).expect("it is up").term(), Index(u64::MAX));
    let token = token.expect("it asks its leader");
    tell(&mut group, leader, follower, Message::ReadAnswer { term, token, index });
    pass(&mut group, ELECTION);
    let answers = group.replies.iter().filter(|(_, _, id, _)| *id == RequestId(5));
    let answers: Vec<&Reply> = answers.map(|(.., reply)| reply).collect();
    assert!(matches!(answers[..], [Reply::ReadAt(Index(1..=9))]), "{answers:?}");
}

/// Who finds the last term on its disk, where an older version could put it, goes on as a follower.
#[test]
fn a_disk_with_the_last_term_is_no_panic() {
    let mut group = group();
    cluster::remember(&mut group, N3, &[1], u64::MAX);
    pass(&mut group, ELECTION);
    assert!(group.notes.contains_key("raft.terms_used_up"));
    let others = [N1, N2].into_iter().filter_map(|id| group.machine(id));
    assert!(others.map(Raft::role).any(|role| role == Role::Leader));
}
