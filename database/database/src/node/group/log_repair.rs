//! Fetches the entries that this member's log has lost, and supplies those of others. See
//! [`Remnant`] for the method.

use synod_machine::{Context, NodeId};
use synod_raft::{self as raft, Raft, wire};

use super::Group;
use crate::Level;
use crate::node::effects::Fx;
use crate::node::{Job, Message, RepairMessage, Timer};
use crate::remnant::{MissingEntries, Remnant};
use crate::repair_message::Repair;

pub(in crate::node) struct LogRepair(pub Option<Remnant>);

impl LogRepair {
    pub fn is_done(&self, raft: &Raft) -> bool {
        let is_whole = |last| raft.log().matches(last) && raft.durable_index() >= last.index;
        self.0.as_ref().is_some_and(|it| raft.is_recovering() && raft.leader().is_none() && is_whole(it.last))
    }

    /// Waits for an election timeout, in which a leader would make itself known.
    pub fn arm(&self, fx: &mut Fx<'_, '_>) {
        if self.0.is_some() {
            let time = fx.config.raft.election_least;
            fx.arm(Timer::RepairLog, time..=time);
        }
    }

    fn answer(&self, missing: MissingEntries, raft: &Raft) -> Vec<raft::Entry> {
        missing.answer(raft.log(), self.0.as_ref(), raft.config().append_bytes_max)
    }
}

impl Group {
    /// Restores the log as far as that is possible, and asks all peers for the rest.
    pub(super) fn repair_log(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let Group { consensus, log_repair, .. } = self;
        let raft = &consensus.raft;
        log_repair.0.take_if(|_| !raft.is_recovering());
        log_repair.arm(fx);
        let Some(mut remnant) = log_repair.0.take_if(|_| raft.leader().is_none()) else { return };
        let missing = loop {
            let missing = remnant.missing(raft.commit());
            let own = missing.answer(raft.log(), Some(&remnant), usize::MAX);
            if !remnant.take(missing, own) {
                break missing;
            }
        };
        self.with_raft(fx, |raft, fx| raft.restore_entries(cx, &remnant.tail, fx));
        let raft = &self.consensus.raft;
        let peers = raft.configuration().members().filter(|_| !raft.log().matches(remnant.last));
        for peer in peers.filter(|peer| *peer != raft.id()) {
            if fx.peers.is_connected(peer) && fx.peers.reads(peer, Level::REPAIR) {
                fx.send(peer, Message::Repair(RepairMessage(Repair::EntriesWanted(missing))));
            }
        }
        self.log_repair.0 = Some(remnant);
    }

    /// Handles a message about the log, and gives one about the store to the replica.
    pub(super) fn receive_repair(
        &mut self,
        cx: &Context<'_>,
        (from, message): (NodeId, RepairMessage),
        fx: &mut Fx<'_, '_>,
    ) {
        match message.0 {
            Repair::EntriesWanted(missing) => {
                let (entries, mut bytes) =
                    (self.log_repair.answer(missing, &self.consensus.raft), Vec::new());
                if !entries.is_empty() {
                    wire::encode_write(&raft::Write::Append(entries), &mut bytes);
                    fx.send(from, Message::Repair(RepairMessage(Repair::Entries(missing, bytes.into()))));
                }
            }
            Repair::Entries(missing, bytes) => {
                if let Ok(raft::Write::Append(entries)) = wire::decode_write(bytes)
                    && self.log_repair.0.as_mut().is_some_and(|remnant| remnant.take(missing, entries))
                {
                    self.repair_log(cx, fx);
                }
            }
            Repair::Members(_) => {}
            message => fx.work(Job::RepairMessage { from, message: RepairMessage(message) }),
        }
    }
}
