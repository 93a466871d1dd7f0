//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::consensus::binary::{BinaryProcess, Bit, Command, Reply};
use crate::consensus::{ben_or, binary, flp, multi_paxos, paxos, raft, two_generals};
use synod_machine::*;

crate::fields!(raft::Term: (number));
crate::fields!(raft::Index: (number));
crate::fields!(raft::EntryId: { term, index });
crate::fields!(raft::Entry: { term, index, payload });
crate::fields!(raft::Payload { Noop {} Command(bytes) Configuration(configuration) });
crate::fields!(raft::Configuration: { voters, outgoing, learners });
crate::fields!(raft::SnapshotMeta: { index, term, configuration });
crate::fields!(raft::Chunk: { cursor, next, data });
crate::fields!(raft::Message {
    Vote { term, last, pre, transfer }
    Voted { term, ballot, pre, granted }
    Append { term, previous, entries, commit }
    Appended { term, matched }
    Rejected { term, previous, hint }
    Heartbeat { term, commit, round, quiesce }
    Alive { term, round }
    Committed { term, commit }
    ReadRequest { term, token }
    ReadAnswer { term, token, index }
    Snapshot { term, point, chunk }
    SnapshotProgress { term, index, next }
    TimeoutNow { term }
    Outdated { term }
});
crate::fields!(Bit { Zero {} One {} });
crate::fields!(ben_or::Step { Report {} Proposal {} });
crate::fields!(ben_or::Message: { round, step, value });
crate::fields!(flp::Message { Hello {} Heard { input, others } });
crate::fields!(two_generals::Message: { number });
crate::fields!(multi_paxos::Slot: (number));
crate::fields!(multi_paxos::Value { Noop {} Commands(batch) Members(members) });
crate::fields!(multi_paxos::Vote: { ballot, value });
crate::fields!(multi_paxos::Memberships: { window, sets });
crate::fields!(multi_paxos::Snapshot: { slot, members, state });
crate::fields!(multi_paxos::Message {
    Prepare { ballot, after }
    Promise { ballot, chosen, votes }
    Accept { ballot, first, values, chosen }
    Accepted { ballot, first, last }
    Refused { ballot, promised }
    Heartbeat { ballot, round, chosen }
    Alive { ballot, round }
    Ask { after }
    Chosen { first, values, chosen }
    Snapshot(snapshot)
});
