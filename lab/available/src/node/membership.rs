//! Joining and leaving, and how the roster spreads.
//!
//! Every message carries the digest of its sender's roster, and a node that sees another digest
//! answers with its roster. SWIM's probes thus repair lost announcements.

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_protocols::merkle::digest_of;

use super::requests::{Answer, Client, Phase};
use super::{Fx, Store};
use crate::api::{MemberStatus, Refusal, Reply, Stage, Status};
use crate::config::{Flaw, MEMBERS_MAX};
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

    pub(super) fn catch_up(&mut self, id: RequestId, fx: &mut Fx) {
        fx.note("available.old copies", 1);
        self.settled.fill(false);
        self.save_state(fx);
        self.settle(fx);
        fx.hold(self.log.last, |fx| fx.reply(id, Reply::Accepted));
    }

    /// Begins to dismiss a member. What this node believes about the others may be old, so more
    /// than half of them must answer now. Every version answers a read of the empty key.
    pub(super) fn call_roll(
        &mut self,
        id: RequestId,
        node: NodeId,
        stage: Stage,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        self.check_dismissal(node)?;
        if self.roster.stage(node) >= Some(stage) || self.config.has(Flaw::DismissAlone) {
            return self.dismiss(id, node, stage, fx);
        }
        let number = self.open(Client::Local(id), Bytes::new(), 0, 0);
        if let Some(request) = self.requests.get(number) {
            request.phase = Phase::RollCall { node, stage };
        }
        self.ask_nodes(number, self.peers.keys().copied().collect());
        self.on_present(self.me, number, fx);
        Ok(())
    }

    pub(super) fn on_present(&mut self, member: NodeId, number: u64, fx: &mut Fx) {
        let Some(request) = self.requests.get(number) else { return };
        let (&Phase::RollCall { node, stage }, Some(Client::Local(id))) = (&request.phase, request.client)
        else {
            return;
        };
        if request.stop_awaiting(member) {
            request.answers.push(Answer::of(member));
        }
        if self.lack_of_majority(number).is_none() {
            self.requests.remove(number);
            self.dismiss(id, node, stage, fx).unwrap_or_else(|refusal| fx.reply(id, Reply::Refused(refusal)));
        }
    }

    pub(super) fn lack_of_majority(&self, number: u64) -> Option<Refusal> {
        let answers = self.requests.view(number)?.answers.iter();
        let found = answers.filter(|answer| self.roster.has(answer.node)).count();
        let members = self.roster.members().count();
        (2 * found <= members).then_some(Refusal::NoMajority { found: found as u8, members: members as u8 })
    }

    pub(super) fn dismiss(
        &mut self,
        id: RequestId,
        node: NodeId,
        stage: Stage,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        self.check_dismissal(node)?;
        self.advance(node, stage, fx);
        fx.hold(self.log.last, |fx| fx.reply(id, Reply::Accepted));
        Ok(())
    }

    fn check_dismissal(&self, node: NodeId) -> Result<(), Refusal> {
        if !self.roster.has(self.me) {
            return Err(Refusal::NotMember);
        }
        self.roster.stage(node).ok_or(Refusal::UnknownMember(node))?;
        if self.roster.ring().eq([node]) { Err(Refusal::LastMember) } else { Ok(()) }
    }

    pub(super) fn advance(&mut self, node: NodeId, stage: Stage, fx: &mut Fx) {
        if self.roster.stage(node) < Some(stage) {
            self.roster.advance(node, stage);
            self.enter_view(fx);
        }
    }

    /// Returns false for the roster of another group. Two parts of a group that have removed each
    /// other by force count as two groups, since their rosters together would have no member.
    pub(super) fn merge_roster(&mut self, theirs: &Roster, fx: &mut Fx) -> bool {
        let mut merged = self.roster.clone();
        merged.merge(theirs);
        if self.roster.is_foreign_to(theirs) || !merged.is_empty() && merged.members().next().is_none() {
            return false;
        }
        self.roster = merged;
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
        if self.is_on_ring() && self.roster.stage(self.me) == Some(Stage::Leaving) {
            fx.note("available.leaves of all members", 1);
        }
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

    /// Calls the members that seem down, so that one which has lost its disk soon hears that it has
    /// a group. A removed node that has records calls all, since nobody else speaks to it.
    pub(super) fn call_missing(&mut self) {
        if self.now.since(self.called) < self.config.patience {
            return;
        }
        self.called = self.now;
        let (is_member, has_keys) = (self.roster.has(self.me), self.partitions.iter().any(|it| it.keys > 0));
        let missing = self.peers.keys().filter(|peer| if is_member { !self.is_up(**peer) } else { has_keys });
        missing.copied().collect::<Vec<_>>().into_iter().for_each(|peer| self.inform(peer));
    }

    pub(super) fn spread_roster(&mut self, fx: &mut Fx) {
        self.uninformed.extend(self.seed.filter(|seed| self.roster.is_empty() && *seed != self.me));
        for node in std::mem::take(&mut self.uninformed) {
            // A node that told others of its leave must not return as active after a crash.
            self.send_durably(node, Body::Roster(self.roster.clone()), fx);
        }
    }
}
