//! Fetches the entries that this member's damaged log has lost while there is no leader, and
//! supplies those of others.
//!
//! The member knows the last entry that its log had, and any log with that entry has the same ones
//! before it. So it asks all peers for them, and collects them backwards until they join its own
//! log. See [`Remnant`] for the method.

use synod_machine::{Context, NodeId};
use synod_raft::{self as raft, Raft, wire};

use super::Group;
use crate::Level;
use crate::node::effects::Fx;
use crate::node::{Job, Message, RepairMessage, Timer};
use crate::repair::message::Repair;
use crate::repair::remnant::{MissingEntries, Remnant};

pub(in crate::node) struct LogRepair {
    /// What is left of this member's damaged log. `None` if it is sound, or Raft has recovered.
    remnant: Option<Remnant>,
}

impl LogRepair {
    pub fn new(remnant: Option<Remnant>) -> Self {
        LogRepair { remnant }
    }

    /// Whether the log is whole and durable again, without the help of a leader.
    pub fn is_done(&self, raft: &Raft) -> bool {
        let Some(remnant) = &self.remnant else { return false };
        let is_whole = |last| raft.log().matches(last) && raft.durable_index() >= last.index;
        raft.is_recovering() && raft.leader().is_none() && is_whole(remnant.last)
    }

    /// Schedules the next attempt after an election timeout, in which a leader would make itself
    /// known.
    pub fn arm(&self, fx: &mut Fx<'_, '_>) {
        if self.remnant.is_some() {
            let time = fx.config.raft.election_least;
            fx.arm(Timer::RepairLog, time..=time);
        }
    }

    fn answer(&self, missing: MissingEntries, raft: &Raft) -> Vec<raft::Entry> {
        missing.answer(raft.log(), self.remnant.as_ref(), raft.config().append_bytes_max)
    }
}

impl Group {
    /// Restores the log as far as that is possible, and asks all peers for the rest.
    pub(super) fn repair_log(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let Group { consensus, log_repair, .. } = self;
        let raft = &consensus.raft;
        if !raft.is_recovering() {
            log_repair.remnant = None;
        }
        log_repair.arm(fx);
        if raft.leader().is_some() {
            return;
        }
        let Some(mut remnant) = log_repair.remnant.take() else { return };

        // The member's own log and its intact records may have some of the missing entries. `take`
        // returns false once they add no more.
        let missing = loop {
            let missing = remnant.missing(raft.commit());
            let own = missing.answer(raft.log(), Some(&remnant), usize::MAX);
            if !remnant.take(missing, own) {
                break missing;
            }
        };
        self.with_raft(fx, |raft, fx| raft.restore_entries(cx, &remnant.tail, fx));

        let raft = &self.consensus.raft;
        if !raft.log().matches(remnant.last) {
            for peer in raft.configuration().members().filter(|peer| *peer != raft.id()) {
                if fx.peers.is_connected(peer) && fx.peers.reads(peer, Level::REPAIR) {
                    fx.send(peer, Message::Repair(RepairMessage(Repair::EntriesWanted(missing))));
                }
            }
        }
        self.log_repair.remnant = Some(remnant);
    }

    /// Handles a message about the log, and gives one about the store to the replica.
    pub(super) fn receive_repair(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: RepairMessage,
        fx: &mut Fx<'_, '_>,
    ) {
        match message.0 {
            Repair::EntriesWanted(missing) => {
                let entries = self.log_repair.answer(missing, &self.consensus.raft);
                if !entries.is_empty() {
                    let mut bytes = Vec::new();
                    wire::encode_write(&raft::Write::Append(entries), &mut bytes);
                    fx.send(from, Message::Repair(RepairMessage(Repair::Entries(missing, bytes.into()))));
                }
            }
            Repair::Entries(missing, bytes) => {
                if let Ok(raft::Write::Append(entries)) = wire::decode_write(bytes)
                    && let Some(remnant) = &mut self.log_repair.remnant
                    && remnant.take(missing, entries)
                {
                    self.repair_log(cx, fx);
                }
            }
            // Only a replica's own node may tell it the members.
            Repair::Members(_) => {}
            message => fx.work(Job::RepairMessage { from, message: RepairMessage(message) }),
        }
    }
}
