//! When a follower with a failure detector stands for election.

use std::time::Duration;

use synod_machine::{Context, Credit, Effect, FirstChoice, Input, Mono, NodeId, Runner, Ticket};
use synod_raft::{Config, Configuration, Index, Message, Raft, SnapshotMeta, Term, Timer, Timing};

const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

/// The age of the last part of a large message from the leader.
struct Parts(Option<Duration>);

impl Credit for Parts {
    fn bytes(&self, _: NodeId) -> usize {
        usize::MAX
    }

    fn since_last_part(&self, peer: NodeId) -> Option<Duration> {
        self.0.filter(|_| peer == LEADER)
    }
}

/// The milliseconds from the last heartbeat to the pre-vote, if parts arrive for `parts_ms`.
fn suspects_after(parts_ms: Option<u64>) -> u128 {
    let (election_least, election_most) = (Duration::from_secs(1), Duration::from_secs(2));
    let config = Config { election_least, election_most, ..Config::default() };
    let mut timing = Timing::new(&config);
    timing.silence = Duration::from_millis(400);
    let configuration = Configuration::of([LEADER, FOLLOWER, NodeId(3)]);
    let mut raft = Raft::new(FOLLOWER, config, SnapshotMeta { configuration, ..SnapshotMeta::default() });
    raft.set_timing(timing);
    let mut runner = Runner::<Raft>::new(Ticket(0));
    let message = Message::Heartbeat { term: Term(1), commit: Index(0), round: 1, quiesce: false };
    let mut first =
        [Input::Start { saved: Vec::new() }, Input::Receive { from: LEADER, message }].into_iter();
    let mut due = Duration::ZERO;
    loop {
        let (at, input) = first.next().map_or((due, Input::Fire(Timer::Election)), |it| (Duration::ZERO, it));
        let credit = &Parts(parts_ms.map(|ms| at.saturating_sub(Duration::from_millis(ms))));
        let (cx, mut effects) = (Context { credit, ..Context::at(FOLLOWER, Mono::ZERO + at) }, Vec::new());
        runner.step(&mut raft, &cx, input, &mut FirstChoice, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { message: Message::Vote { .. }, .. } => return at.as_millis(),
                Effect::Arm { timer: Timer::Election, least, .. } => due = at + least,
                _ => {}
            }
        }
    }
}

// Guarantee (raft): A leader whose large message is still arriving is suspected only after the
// election timeout.
#[test]
fn parts_of_a_large_message_are_no_silence() {
    assert_eq!([None, Some(0), Some(250), Some(5_000)].map(suspects_after), [400, 400, 650, 1_000]);
}
