//! Multi-Paxos as a `ReplicatedLog`, the interface that it shares with Raft. The methods translate
//! between that interface and the commands, replies and events of this machine.

use alloc::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::NodeId;

use super::{Command, Event, MultiPaxos, Refusal, Reply};
use crate::consensus::replicated_log::{Answer, Entry, ReplicatedLog, Report, Slot};

impl ReplicatedLog for MultiPaxos {
    fn propose(command: Bytes) -> Command {
        Command::Propose(command)
    }

    fn read() -> Command {
        Command::Read
    }

    fn change_members(members: BTreeSet<NodeId>) -> Command {
        Command::ChangeMembers(members)
    }

    fn compact(&self, slot: Slot, state: &Bytes) -> Option<Command> {
        Some(Command::Snapshot { slot, state: state.clone() })
    }

    fn answer(reply: &Reply) -> Answer {
        match reply {
            Reply::Chosen(slot) => Answer::Chosen(*slot),
            Reply::ReadAt(slot) => Answer::ReadAt(*slot),
            Reply::Completed => Answer::Done,
            Reply::Refused(Refusal::NotLeader(leader)) => Answer::NotLeader(*leader),
            Reply::Refused(Refusal::Unknown) => Answer::Unknown,
            Reply::Refused(Refusal::Overloaded | Refusal::Invalid) => Answer::Refused,
        }
    }

    fn report(event: &Event) -> Option<Report> {
        match event {
            Event::Chosen { first, values } => {
                // The ballot is 0 because `Answer::Chosen` names none that it could be compared
                // with.
                let entry = |(slot, value)| Entry { slot: Slot(slot), ballot: 0, value };
                let numbered = (first.0..).zip(values.iter().cloned());
                Some(Report::Chosen(numbered.map(entry).collect()))
            }
            Event::Restored(snapshot) => Some(Report::Restored(snapshot.slot)),
            Event::Leader(_) => None,
        }
    }

    fn leader(&self) -> Option<NodeId> {
        MultiPaxos::leader(self)
    }

    fn chosen(&self) -> Slot {
        self.log().chosen()
    }

    fn members(&self) -> BTreeSet<NodeId> {
        self.log().members().at(self.log().chosen().next()).clone()
    }
}
