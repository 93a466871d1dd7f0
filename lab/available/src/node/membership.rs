//! Joining and leaving, and how the roster spreads.
//!
//! Every message carries the digest of its sender's roster, and a node that sees another digest
//! answers with its roster. SWIM's probes thus repair lost announcements.

use synod_machine::{NodeId, RequestId};
use synod_protocols::merkle::digest_of;

use super::{Fx, Store};
use crate::api::{MemberStatus, Refusal, Reply, Stage, Status};
use crate::config::MEMBERS_MAX;
use crate::messages::Body;
use crate::placement::Placement;
use crate::roster::Roster;

/// The most nodes that are sent the roster in one tick.
const UNINFORMED_MAX: usize = 4 * MEMBERS_MAX;

impl Store {
    /// This node's view of itself and its group. The numbers of keys are a moment old.
    pub fn status(&self) -> Status {
        let member = |(node, stage)| MemberStatus {
            node,
            stage,
            is_up: self.is_up(node),
            partitions: self.placement.owned_by(node).count(),
        };
        let all_keys: u64 = self.partitions.iter().map(|summary| summary.keys).sum();
        let keys = self.placement.owned_by(self.me).map(|partition| self.partitions[partition].keys).sum();
        Status {
            node: self.me,
            stage: self.roster.stage(self.me),
            replicas: self.roster.replicas,
            members: self.roster.members().map(member).collect(),
            keys,
            keys_to_hand_over: all_keys - keys,
            partitions_awaited: self
                .placement
                .owned_by(self.me)
                .filter(|owned| !self.settled[*owned])
                .count(),
        }
    }

    pub(super) fn join(&mut self, id: RequestId, seed: NodeId, fx: &mut Fx) -> Result<(), Refusal> {
        if !self.roster.is_empty() && self.roster.stage(self.me).is_none() {
            return Err(Refusal::GroupFull);
        }
        if self.roster.stage(self.me) == Some(Stage::Removed) {
            return Err(Refusal::NotMember);
        }
        self.seed = Some(seed);
        self.spread_roster(fx);
        fx.reply(id, Reply::Accepted);
        Ok(())
    }

    pub(super) fn dismiss(
        &mut self,
        id: RequestId,
        node: NodeId,
        stage: Stage,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        if !self.roster.has(self.me) {
            return Err(Refusal::NotMember);
        }
        self.roster.stage(node).ok_or(Refusal::UnknownMember(node))?;
        if self.roster.active().eq([node]) {
            return Err(Refusal::LastMember);
        }
        self.advance(node, stage, fx);
        fx.hold(self.log.last, |fx| fx.reply(id, Reply::Accepted));
        Ok(())
    }

    pub(super) fn advance(&mut self, node: NodeId, stage: Stage, fx: &mut Fx) {
        if self.roster.stage(node) < Some(stage) {
            self.roster.advance(node, stage);
            self.enter_view(fx);
        }
    }

    /// Returns false for the roster of another group.
    pub(super) fn merge_roster(&mut self, theirs: &Roster, fx: &mut Fx) -> bool {
        if self.roster.is_foreign_to(theirs) {
            return false;
        }
        self.roster.merge(theirs);
        let has_room = !self.roster.is_empty() && self.roster.members().count() < MEMBERS_MAX;
        if has_room && self.roster.stage(self.me).is_none() {
            self.roster.advance(self.me, Stage::Active);
        }
        if digest_of(&self.roster) != self.view {
            self.enter_view(fx);
        }
        true
    }

    /// Acts on a new roster. What peers have confirmed or delivered held only for the old one.
    pub(super) fn enter_view(&mut self, fx: &mut Fx) {
        self.view = digest_of(&self.roster);
        self.placement = Placement::new(&self.roster, self.config.partition_bits);
        for (partition, is_settled) in self.settled.iter_mut().enumerate() {
            *is_settled &= self.placement.owns(self.me, partition);
        }
        self.uninformed.extend(self.peers.keys());
        self.peers.retain(|node, _| self.roster.has(*node));
        self.exchanges.clear();
        for (node, _) in self.roster.members().filter(|(node, _)| *node != self.me) {
            self.peers.entry(node).or_default();
            self.exchanges.entry(node).or_default();
            self.uninformed.insert(node);
        }
        self.save_state(fx);
        self.settle(fx);
        self.spread_roster(fx);
    }

    pub(super) fn inform(&mut self, node: NodeId) {
        if self.uninformed.len() < UNINFORMED_MAX {
            self.uninformed.insert(node);
        }
    }

    pub(super) fn spread_roster(&mut self, fx: &mut Fx) {
        self.uninformed.extend(self.seed.filter(|seed| self.roster.is_empty() && *seed != self.me));
        for node in std::mem::take(&mut self.uninformed) {
            // A node that told others of its leave must not return as active after a crash.
            self.send_durably(node, Body::Roster(self.roster.clone()), fx);
        }
    }
}
