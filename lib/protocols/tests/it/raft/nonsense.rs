//! Messages with terms and indices that no honest member could send. One such message must neither
//! stop a group nor keep a member out of it.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_protocols::credible::{COUNT_MAX, LEAP_MAX, credible_max};

use super::cluster::{self, Cluster};
use crate::steered::boot;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
/// Longer than an election with all its pre-votes takes.
const ELECTION: Duration = Duration::from_secs(10);

/// Three voters that have a leader. Few heartbeats keep the tests quick.
fn group() -> Cluster {
    let mut group = cluster::world(&[N1, N2, N3], "heartbeat=500ms");
    pass(&mut group, ELECTION);
    group
}

/// The leader of a group, and one of its followers.
fn roles(group: &Cluster) -> (NodeId, NodeId) {
    let leader = cluster::leader(group).expect("a group without faults elects a leader");
    (leader, if leader == N3 { N1 } else { N3 })
}

/// Time passes: messages arrive at once, timers fire when they are due at the latest.
fn pass(group: &mut Cluster, time: Duration) {
    group.run(time, |_| ());
    assert_eq!(group.violation, None);
}

/// Delivers a message to `to`, as if `liar` had sent it.
fn inject(group: &mut Cluster, liar: NodeId, to: NodeId, message: Message) {
    group.step(to, Input::Receive { from: liar, message });
}

/// Whether a command is committed at all nodes that are up, under one leader.
fn commits(group: &mut Cluster) -> bool {
    pass(group, ELECTION);
    let Some(leader) = cluster::leader(group) else { return false };
    group.command(leader, Command::Propose("x".into()));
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

// Guarantee (raft): No message can exhaust the range of terms.
/// One message with any term, to any node at any moment, neither stops the group nor uses up its
/// terms.
#[test]
fn no_message_uses_up_the_terms() {
    let edges = [COUNT_MAX - 1, COUNT_MAX, COUNT_MAX + 1, COUNT_MAX + LEAP_MAX];
    for term in [u64::MAX, u64::MAX - 1, 1 << 63, u64::MAX - LEAP_MAX].into_iter().chain(edges).map(Term) {
        for message in in_term(term) {
            for to in [N1, N2, N3] {
                let mut group = group();
                let liar = if to == N3 { N1 } else { N3 };
                inject(&mut group, liar, to, message.clone());
                assert!(commits(&mut group), "no progress after {message:?} to {to}");
                // Nor may the message stop a leaderless group, whose nodes all accept a new term.
                let leader = cluster::leader(&group).expect("it just committed");
                group.crash(leader, 0);
                for to in [N1, N2, N3] {
                    inject(&mut group, if to == N3 { N1 } else { N3 }, to, message.clone());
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

// Guarantee (raft): A member that is stuck in the highest possible term does not disturb the
// others.
/// A member that sends the highest possible term, again and again, does not disturb the others.
#[test]
fn a_member_in_the_last_term_does_not_disturb_the_others() {
    let mut group = group();
    let ((leader, lost), term) = (roles(&group), group.machine(N1).expect("it is up").term());
    group.crash(lost, 0);
    for _ in 0..100 {
        for to in [N1, N2, N3].into_iter().filter(|to| *to != lost) {
            inject(&mut group, lost, to, Message::Outdated { term: Term(u64::MAX) });
        }
        pass(&mut group, Duration::from_millis(50));
    }
    assert_eq!((roles(&group).0, group.machine(leader).map(Raft::term)), (leader, Some(term)));
    // This also holds during an election, even if its answers always come first.
    let others = [N1, N2, N3].into_iter().filter(|id| *id != lost).collect::<Vec<_>>();
    for id in &others {
        group.crash(*id, 0);
        boot(&mut group, *id);
    }
    let end = group.now + ELECTION;
    while group.now < end && cluster::leader(&group).is_none() {
        for to in &others {
            inject(&mut group, lost, *to, Message::Outdated { term: Term(u64::MAX) });
        }
        pass(&mut group, Duration::from_millis(1));
    }
    assert!(cluster::leader(&group).is_some(), "two of three elect a leader whatever the third sends");
}

// Guarantee (raft): Members reunite even after invalid messages have driven their terms far apart.
/// Invalid messages have raised the group's term by more than one message may. A member that was
/// down meanwhile, and one that joins, still catch up.
#[test]
fn members_meet_again_however_far_their_terms_are_apart() {
    const JUMPS: u64 = 3;
    let mut group = group();
    group.crash(N3, 0);
    for _ in 0..JUMPS {
        let term = group.machine(N1).expect("it is up").term();
        inject(&mut group, N3, N1, Message::Outdated { term: Term(credible_max(term.0)) });
        pass(&mut group, ELECTION);
        assert!(commits(&mut group));
    }
    let far = group.machine(N1).expect("it is up").term().0;
    assert!(far > credible_max(0) + (JUMPS - 1) * LEAP_MAX, "{far} is far");
    boot(&mut group, N3);
    pass(&mut group, ELECTION);
    assert!(commits(&mut group), "the member that was down is back");

    let joining = NodeId(4);
    boot(&mut group, joining);
    let leader = cluster::leader(&group).expect("it just committed");
    let (voters, learners) = ([N1, N2, N3, joining].into(), [].into());
    let request = group.command(leader, Command::Configure { voters, learners });
    pass(&mut group, ELECTION);
    assert!(commits(&mut group), "a new member joins");
    assert_eq!(group.reply(request), Some(&Reply::Completed));
}

// Guarantee (raft): A node never commits an entry that it does not have.
/// A node ignores a commit index beyond its log, because its last entries may yet be replaced.
#[test]
fn a_commit_index_beyond_the_log_is_ignored() {
    let mut group = group();
    let (leader, follower) = roles(&group);
    // An entry that only the follower has, of a leader that is gone.
    let raft = group.machine(follower).expect("it is up");
    let (term, last, commit) = (raft.term(), raft.log().last(), raft.commit());
    let entry = Entry { term, index: last.index.next(), payload: Payload::Command("lost".into()) };
    let append = Message::Append { term, previous: last, entries: vec![entry], commit };
    inject(&mut group, leader, follower, append);
    for message in [
        Message::Heartbeat { term, commit: Index(u64::MAX), round: 0, quiesce: false },
        Message::Committed { term, commit: Index(u64::MAX) },
    ] {
        inject(&mut group, leader, follower, message);
        assert_eq!(group.machine(follower).expect("it is up").commit(), commit);
    }
}

// Guarantee (raft): A node rejects a snapshot at an impossible position.
/// No log could continue after these snapshots.
#[test]
fn a_snapshot_at_an_impossible_entry_is_refused() {
    let mut group = group();
    let (leader, follower) = roles(&group);
    let term = group.machine(follower).expect("it is up").term();
    let configuration = Configuration::of([N1, N2, N3]);
    let chunk = Chunk { cursor: "".into(), next: None, data: "".into() };
    for point in [
        SnapshotMeta { index: Index(u64::MAX), term, configuration: configuration.clone() },
        SnapshotMeta { index: Index(u64::MAX - 1), term, configuration: configuration.clone() },
        SnapshotMeta { index: Index(100), term: Term(term.0 + 1), configuration },
    ] {
        inject(&mut group, leader, follower, Message::Snapshot { term, point, chunk: chunk.clone() });
    }
    assert!(commits(&mut group));
    assert_eq!(group.notes.get("raft.snapshot_installed"), None);
}

/// The read would wait for that index for ever.
#[test]
fn a_read_that_gets_an_impossible_index_is_sent_again() {
    let mut group = group();
    let (leader, follower) = roles(&group);
    let read = group.command(follower, Command::ReadIndex);
    let token = group.network.iter().find_map(|flight| match flight.message {
        Message::ReadRequest { token, .. } => Some(token),
        _ => None,
    });
    let (term, index) = (group.machine(follower).expect("it is up").term(), Index(u64::MAX));
    let token = token.expect("it sends a request to its leader");
    inject(&mut group, leader, follower, Message::ReadAnswer { term, token, index });
    pass(&mut group, ELECTION);
    let answers = group.replies.iter().filter(|(_, _, id, _)| *id == read);
    let answers: Vec<&Reply> = answers.map(|(.., reply)| reply).collect();
    assert!(matches!(answers[..], [Reply::ReadAt(Index(1..=9))]), "{answers:?}");
}

/// A node that finds the highest term on its disk, where an older version could put it, goes on as
/// a follower.
#[test]
fn a_disk_with_the_last_term_is_no_panic() {
    let mut group = group();
    cluster::remember(&mut group, N3, &[1], u64::MAX);
    pass(&mut group, ELECTION);
    assert!(group.notes.contains_key("raft.terms_used_up"));
    let others = [N1, N2].into_iter().filter_map(|id| group.machine(id));
    assert!(others.map(Raft::role).any(|role| role == Role::Leader));
}
