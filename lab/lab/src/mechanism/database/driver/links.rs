//! Connections between drivers: which members are peers, and the handshake of two lives.
//!
//! A handshake takes no time. It is tried whenever a message or a link notice needs a connection.

use std::time::Duration;

use synod_database::guard::{Greeting, Verdict};
use synod_database::node::Node;
use synod_machine::{Effect, NodeId};
use synod_sim::{Intervention, Step};

use super::{Driver, DriverFlaw, NOTE_EVERY, Process};
use crate::mechanism::database::nodes::Nodes;

impl Driver {
    /// Whether `to` has admitted `from` in its present life.
    pub fn accepts(&self, from: NodeId, to: NodeId) -> bool {
        self.processes.get(&to).is_some_and(|process| process.admitted.contains_key(&from))
    }

    /// Whether two nodes have a connection, or can make one now.
    pub fn connects(&mut self, view: &dyn Nodes, from: NodeId, to: NodeId, is_reachable: bool) -> bool {
        if !self.accepts(from, to) || !self.accepts(to, from) {
            return is_reachable && self.shake_hands(view, from, to);
        }
        let now = view.time();
        if is_reachable && self.processes[&to].admitted[&from] <= now {
            self.process(to).admitted.insert(from, now + NOTE_EVERY);
            let (guard, situation) = (&self.directories[&from].guard, self.situation(view, from));
            let (sighting, standing) = (guard.lives.present(situation.records), guard.standing(&situation));
            self.directory(to).guard.advance(from, sighting, Some(&standing));
        }
        true
    }

    fn shake_hands(&mut self, view: &dyn Nodes, one: NodeId, other: NodeId) -> bool {
        let directions = [(one, other), (other, one)];
        let has_ended = self.retired.contains(&one) || self.retired.contains(&other);
        if has_ended || !directions.iter().any(|(node, peer)| self.is_peer(*node, *peer)) {
            return false;
        }
        directions.iter().for_each(|(node, peer)| self.introduce(*node, *peer));
        if self.directories[&one].cluster != self.directories[&other].cluster {
            return false;
        }
        for (node, peer) in directions {
            let roster = self.processes[&peer].peers.roster();
            if self.process(node).peers.learn(roster) {
                self.count("peers.rosters learned");
                self.laggard = Some(node);
                self.update_links(node);
            }
        }
        for (node, peer) in directions {
            if self.ends_when_removed && self.processes[&peer].peers.removed().any(|id| id == node) {
                self.count("peers.removed members ended");
                self.retire(node);
                return false;
            }
        }
        if !directions.iter().all(|(node, peer)| self.is_peer(*node, *peer)) || !self.meet(view, one, other) {
            return false;
        }
        for (node, peer) in directions {
            self.process(node).admitted.insert(peer, Duration::ZERO);
        }
        true
    }

    /// A node that is not a member yet joins the cluster of a member that expects it.
    fn introduce(&mut self, node: NodeId, member: NodeId) {
        if !self.has_joined(node) && self.is_current(member) && self.is_peer(member, node) {
            let (cluster, epoch) = (self.directories[&member].cluster, self.epoch);
            let directory = self.directory(node);
            (directory.cluster, directory.epoch) = (cluster, epoch);
        }
    }

    /// Both nodes judge each other's greetings. One that learns of its loss starts again.
    fn meet(&mut self, view: &dyn Nodes, one: NodeId, other: NodeId) -> bool {
        if self.flaw == Some(DriverFlaw::AdmitsAnyDirectory)
            && [one, other].iter().any(|it| self.has_lost_data(*it))
        {
            return true;
        }
        let shown = [self.greeting(view, other, one), self.greeting(view, one, other)];
        let mut is_admitted = true;
        for ((node, peer), theirs) in [(one, other), (other, one)].into_iter().zip(&shown) {
            let (published, situation) =
                (self.processes[&node].peers.directory(peer), self.situation(view, node));
            let verdict = self.directory(node).guard.meet((node, peer), published, theirs, &situation);
            is_admitted &= verdict == Verdict::Admit;
            self.follow(node, peer, verdict);
        }
        is_admitted
    }

    fn greeting(&self, view: &dyn Nodes, node: NodeId, peer: NodeId) -> Greeting {
        let peers = &self.processes[&node].peers;
        self.directories[&node].guard.greet(
            peer,
            peers.directory(peer),
            peers.roster(),
            &self.situation(view, node),
        )
    }

    /// Passes the detours that a step has requested on to the network.
    pub fn follow_detours(&mut self, view: &dyn Nodes, step: &Step<'_, Node>) {
        let is_request = |effect: &Effect<Node>| matches!(effect, Effect::Note { name: "detour", .. });
        let Some(group) = view.node(step.node).filter(|_| step.effects.iter().any(is_request)) else {
            return;
        };
        let detours = group.links(step.time).filter_map(|(peer, link)| Some((peer, link.detour?)));
        self.interventions.extend(detours.map(|(peer, via)| Intervention::Detour(step.node, peer, via)));
    }

    /// Saves a node's roster, and closes its connections to nodes outside it.
    pub(super) fn update_links(&mut self, node: NodeId) {
        let goes_by_list = self.flaw == Some(DriverFlaw::PeersFromReplayedLists);
        let Process { peers, members, listed, admitted, .. } =
            self.processes.get_mut(&node).expect("the node is up");
        let directory = self.directories.get_mut(&node).expect("every node has a directory");
        directory.roster = peers.roster();
        directory.guard.forget(|peer| peers.is_former(peer));
        let listed = listed.clone().filter(|listed| goes_by_list && !listed.contains(&node));
        let now = listed.unwrap_or_else(|| peers.members().into_keys().collect());
        if now != *members {
            admitted.retain(|peer, _| now.contains(peer));
            *members = now;
            self.interventions.push_back(Intervention::Reconnect);
        }
    }

    fn is_peer(&self, node: NodeId, peer: NodeId) -> bool {
        self.processes[&node].members.contains(&peer)
    }

    fn process(&mut self, node: NodeId) -> &mut Process {
        self.processes.get_mut(&node).expect("the node is up")
    }
}
