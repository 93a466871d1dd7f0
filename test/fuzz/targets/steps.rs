//! Members of a Raft group that receive arbitrary valid messages.
//!
//! The input is a sequence of pieces. The first byte of each selects sender and receiver, and
//! whether time passes first; the rest is a message. The members answer each other meanwhile. There
//! must be no panic and no overflow, and terms must not be exhausted.

#![no_main]

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use synod_database::raft::wire::{decode_message, encode_message};
use synod_database::raft::{
    Command, Config, Configuration, Done, EntryId, Index, Job, Message, Raft, SnapshotMeta, Term, Timer,
};
use synod_machine::{Action, Context, First, Input, Mono, NodeId, RequestId, Runner, Ticket};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// Most steps after one message: invalid messages may cause endless answers.
const STEPS_MAX: usize = 2_000;
/// Most messages of one input.
const PIECES_MAX: usize = 64;

fuzz_target!(
    init: synod_fuzz::plant(seeds()),
    |input: &[u8]| exercise(input)
);

struct Group {
    members: Vec<(Raft, Runner<Raft>)>,
    now: Mono,
    steps: usize,
}

impl Group {
    fn new() -> Self {
        let configuration = Configuration::of(MEMBERS);
        let point = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        let member = |id| (Raft::new(id, Config::default(), point.clone()), Runner::new(Ticket(0)));
        let mut group = Group { members: MEMBERS.map(member).into(), now: Mono::ZERO, steps: 0 };
        for id in MEMBERS {
            group.drive(id, Input::Start { saved: Vec::new() });
        }
        group.elect();
        group
    }

    /// Lets the election timeout of each member expire, one after the other.
    fn elect(&mut self) {
        for id in MEMBERS {
            self.now = self.now + Duration::from_secs(10);
            self.drive(id, Input::Fire(Timer::Election));
        }
    }

    /// Steps a member with an input, and all members with the resulting messages.
    fn drive(&mut self, to: NodeId, input: Input<Raft>) {
        let mut inputs = VecDeque::from([(to, input)]);
        while let Some((me, input)) = inputs.pop_front()
            && self.steps < STEPS_MAX
        {
            self.steps += 1;
            let (raft, runner) = &mut self.members[me.0 as usize - 1];
            let mut actions = match input {
                Input::Durable(ticket) => runner.synced(ticket),
                _ => Vec::new(),
            };
            let mut effects = Vec::new();
            runner.step(raft, &Context::at(me, self.now), input, &mut First, &mut effects);
            actions.extend(effects.into_iter().filter_map(|effect| runner.admit(effect)));
            if actions.iter().any(|action| matches!(action, Action::Write(..))) {
                inputs.push_front((me, Input::Durable(runner.written())));
            }
            inputs.extend(actions.into_iter().filter_map(|action| match action {
                Action::Send { to, message, .. } if MEMBERS.contains(&to) => {
                    Some((to, Input::Receive { from: me, message }))
                }
                Action::Work(Job::Install { point, .. }) => {
                    Some((me, Input::Done(Done::Uninstallable { point })))
                }
                Action::Work(Job::Read { peer, .. }) => Some((me, Input::Done(Done::Unreadable { peer }))),
                _ => None,
            }));
        }
    }
}

fn exercise(input: &[u8]) {
    let mut group = Group::new();
    for piece in synod_fuzz::pieces(input).take(PIECES_MAX) {
        let Some((how, message)) = piece.split_first() else { continue };
        let Ok(message) = decode_message(Bytes::copy_from_slice(message)) else { continue };
        group.steps = 0;
        let to = usize::from(how % 3);
        let from = (to + 1 + usize::from(how / 3 % 2)) % 3;
        if how & 0x40 != 0 {
            group.elect();
        }
        if how & 0x80 != 0 {
            let command = Command::Propose("x".into());
            group.drive(MEMBERS[to], Input::Command { id: RequestId(1), command });
        }
        group.drive(MEMBERS[to], Input::Receive { from: MEMBERS[from], message });
    }
    let highest = group.members.iter().map(|(raft, _)| raft.term()).max();
    assert!(highest < Some(Term(1 << 50)), "few messages cannot use up the terms, found {highest:?}");
}

fn seeds() -> Vec<Vec<u8>> {
    let (index, term) = (Index(9), Term(u64::MAX));
    let previous = EntryId { term: Term(1), index: Index(1) };
    let messages = [
        Message::Outdated { term },
        Message::Vote { term: Term(3), last: EntryId { term, index }, pre: false, transfer: true },
        Message::Append { term: Term(1), previous, entries: Vec::new(), commit: index },
        Message::Heartbeat { term: Term(1), commit: index, round: u64::MAX, quiesce: true },
        Message::Appended { term: Term(1), matched: index },
        Message::TimeoutNow { term: Term(1) },
    ];
    let piece = |how: u8, message: &Message| {
        let mut out = BytesMut::from(&[how][..]);
        encode_message(message, &mut out);
        out
    };
    let all = (0..).step_by(37).zip(&messages).map(|(how, message)| piece(how, message));
    let mut seeds = vec![synod_fuzz::join(all)];
    seeds.extend(messages.iter().map(|message| synod_fuzz::join([piece(0xc1, message)])));
    seeds
}
