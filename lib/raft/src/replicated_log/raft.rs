//! Raft as a replicated log.

use alloc::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::NodeId;

use super::{Answer, Entry, ReplicatedLog, Report, Slot, Value};
use crate::{Command, Event, Index, Payload, Raft, Refusal, Reply, SnapshotMeta};

impl ReplicatedLog for Raft {
    fn propose(command: Bytes) -> Command {
        Command::Propose(command)
    }

    fn read() -> Command {
        Command::ReadIndex
    }

    fn change_members(members: BTreeSet<NodeId>) -> Command {
        Command::Configure { voters: members, learners: BTreeSet::new() }
    }

    /// The state is not needed: the node's worker reads snapshots from the state machine itself.
    fn compact(&self, slot: Slot, _: &Bytes) -> Option<Command> {
        let index = Index(slot.0);
        let term = self.log().term(index)?;
        let configuration = self.log().configuration_at(index).clone();
        Some(Command::Compact(SnapshotMeta { index, term, configuration }))
    }

    fn answer(reply: &Reply) -> Answer {
        match reply {
            Reply::Proposed { term, index } | Reply::ProposedBatch { term, first: index, .. } => {
                Answer::Proposed { slot: Slot(index.0), ballot: term.0 }
            }
            Reply::ReadAt(index) => Answer::ReadAt(Slot(index.0)),
            Reply::Completed => Answer::Done,
            Reply::Refused(Refusal::NotLeader(leader)) => Answer::NotLeader(*leader),
            Reply::Refused(Refusal::Unknown) => Answer::Unknown,
            Reply::Refused(Refusal::Overloaded | Refusal::Busy | Refusal::Invalid) => Answer::Refused,
        }
    }

    fn report(event: &Event) -> Option<Report> {
        match event {
            Event::Committed(entries) => Some(Report::Chosen(entries.iter().map(entry).collect())),
            Event::Restored(point) => Some(Report::Restored(Slot(point.index.0))),
            Event::Role { .. } | Event::Established { .. } | Event::Configured(_) => None,
        }
    }

    fn leader(&self) -> Option<NodeId> {
        Raft::leader(self)
    }

    fn chosen(&self) -> Slot {
        Slot(self.commit().0)
    }

    fn members(&self) -> BTreeSet<NodeId> {
        self.configuration().voters.clone()
    }
}

fn entry(entry: &crate::Entry) -> Entry {
    let value = match &entry.payload {
        Payload::Noop => Value::Noop,
        Payload::Command(command) => Value::Commands(alloc::vec![command.clone()]),
        // During a joint phase, these are the new voters.
        Payload::Configuration(configuration) => Value::Members(configuration.voters.clone()),
    };
    Entry { slot: Slot(entry.index.0), ballot: entry.term.0, value }
}
