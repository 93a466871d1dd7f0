//! Rounds, in which a node gives a peer everything that the peer owns and lacks.
//!
//! A round descends the hash tree with one question at a time: which partitions differ, which of
//! their leaves, which of their keys. Then it sends those records. The peer answers only when all
//! that it has is durable. A finished round therefore tells the sender that it may drop what it
//! held for the peer, and the peer that this sender has nothing more for it.
//!
//! A removed node goes on with its rounds until it holds nothing, so a removal by mistake loses no
//! record.
//!
//! A round is valid for one roster and one life of the peer. Rosters only advance, so two nodes
//! never both drop a record because each takes the other for its owner.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Mono, NodeId};
use synod_protocols::merkle::Digest;

use super::{Fx, Store};
use crate::api::Stage;
use crate::config::{Flaw, KEY_BYTES_MAX};
use crate::jobs::{Job, Summary};
use crate::messages::{Ask, Body, Entry};

/// The most batches that are dropped after one survey, so that requests do not wait long for them.
const DROPS_MAX: usize = 2;
/// A round begins with a batch that is halved this often. Requests wait behind its records, so it
/// grows only while the link is fast enough.
const HALVINGS_MAX: u32 = 4;

/// The rounds between this node and one life of a peer, under the present roster.
#[derive(Debug, Default)]
pub struct Exchange {
    round: Option<Round>,
    /// The start of the last finished round, and the versions of the partitions at that time.
    confirmed: Option<(Mono, Vec<u64>)>,
    /// The end of the last round, if it had to leave out a record.
    failed: Option<Mono>,
    /// The peer has finished a round with this node.
    has_delivered: bool,
}

#[derive(Debug)]
struct Round {
    began: Mono,
    versions: Vec<u64>,
    /// The number of the present step.
    number: u64,
    /// None while the replica prepares the step.
    question: Option<Question>,
    /// The partitions that differ and are still to do.
    partitions: Vec<usize>,
    /// The differing leaves of the present partition, and the last key that was offered of them.
    leaves: Vec<usize>,
    after: Option<Bytes>,
    offered: Vec<Entry>,
    halvings: u32,
    /// How long the peer took to answer the last offer of keys: its distance and its disk's sync.
    latency: Duration,
    /// It has left out a record that is too large, and so must confirm nothing.
    has_gap: bool,
}

#[derive(Debug)]
struct Question {
    ask: Ask,
    sent: Mono,
    repeats: u32,
}

impl Exchange {
    fn has_confirmed(&self, partition: usize, summary: &Summary) -> bool {
        self.confirmed.as_ref().is_some_and(|(_, versions)| versions[partition] == summary.version)
    }
}

impl Store {
    pub(super) fn survey(&mut self, fx: &mut Fx) {
        if !std::mem::replace(&mut self.is_surveying, true) {
            self.work(Job::Survey { view: self.view }, 0, fx);
        }
    }

    pub(super) fn on_surveyed(&mut self, view: Digest, partitions: Vec<Summary>, fx: &mut Fx) {
        (self.is_surveying, self.partitions) = (false, partitions);
        let is_mute = !self.roster.has(self.me) && self.config.has(Flaw::NoHandover);
        if view != self.view || self.roster.stage(self.me).is_none() || is_mute {
            return;
        }
        let is_held_for_others = |partition: &usize| {
            self.partitions[*partition].keys > 0 && !self.placement.owns(self.me, *partition)
        };
        let held: Vec<usize> = (0..self.partitions.len()).filter(is_held_for_others).collect();
        if held.is_empty() && !self.is_on_ring() {
            if self.roster.has(self.me) {
                fx.note("available.leaves", 1);
            }
            return self.advance(self.me, Stage::Removed, fx);
        }
        for peer in self.roster.ring().filter(|peer| self.is_round_due(*peer, &held)).collect::<Vec<_>>() {
            self.begin_round(peer, fx);
        }
        let droppable: Vec<usize> =
            held.into_iter().filter(|held| self.may_drop(*held)).take(DROPS_MAX).collect();
        for partition in &droppable {
            fx.note("available.drops", 1);
            self.work(
                Job::Drop { partition: *partition, version: self.partitions[*partition].version },
                0,
                fx,
            );
        }
        if !droppable.is_empty() {
            self.survey(fx);
        }
    }

    fn may_drop(&self, partition: usize) -> bool {
        let owners = self.placement.owners(partition);
        let has_confirmed =
            |owner| self.exchanges[owner].has_confirmed(partition, &self.partitions[partition]);
        !owners.is_empty() && owners.iter().all(has_confirmed) || self.config.has(Flaw::DropUnconfirmed)
    }

    fn is_round_due(&self, peer: NodeId, held: &[usize]) -> bool {
        let Some(exchange) = self.exchanges.get(&peer) else { return false };
        let has_just_failed =
            exchange.failed.is_some_and(|at| self.now.since(at) < self.config.round_interval);
        if exchange.round.is_some() || has_just_failed || self.life_of(peer).is_none() {
            return false;
        }
        let Some((began, _)) = exchange.confirmed else { return true };
        // While an owner is down the hints stay anyway, so there is no hurry.
        let can_hand_over = |partition: &usize| {
            self.placement.owns(peer, *partition)
                && !exchange.has_confirmed(*partition, &self.partitions[*partition])
                && self.placement.owners(*partition).iter().all(|owner| self.is_up(*owner))
        };
        let age = self.now.since(began);
        age >= self.config.round_interval || age >= self.config.patience && held.iter().any(can_hand_over)
    }

    fn begin_round(&mut self, peer: NodeId, fx: &mut Fx) {
        let Some(exchange) = self.exchanges.get_mut(&peer) else { return };
        let digests = self.partitions.iter().enumerate().map(|(partition, summary)| {
            let is_due = if self.placement.owns(self.me, partition) {
                !self.config.has(Flaw::NoAntiEntropy)
            } else {
                !exchange.has_confirmed(partition, summary)
            };
            if is_due && self.placement.owns(peer, partition) { summary.digest } else { 0 }
        });
        let ask = Ask::Partitions(digests.collect());
        exchange.round = Some(Round {
            began: self.now,
            versions: self.partitions.iter().map(|summary| summary.version).collect(),
            number: 0,
            question: None,
            partitions: Vec::new(),
            leaves: Vec::new(),
            after: None,
            offered: Vec::new(),
            halvings: HALVINGS_MAX,
            latency: Duration::ZERO,
            has_gap: false,
        });
        self.ask(peer, ask, fx);
    }

    fn ask(&mut self, peer: NodeId, ask: Ask, fx: &mut Fx) {
        let (number, sent) = (self.next_number(), self.now);
        let (Some(life), Some(round)) = (self.life_of(peer), self.round(peer)) else { return };
        (round.number, round.question) = (number, Some(Question { ask: ask.clone(), sent, repeats: 0 }));
        // The roster must be durable before the round can lead to a drop.
        self.send_durably(peer, Body::Ask { number, life, ask }, fx);
    }

    pub(super) fn repeat_asks(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let mut due = Vec::new();
        for (peer, exchange) in &mut self.exchanges {
            let Some(Round { number, question: Some(question), .. }) = &mut exchange.round else { continue };
            let wait = (self.config.patience * (1 << question.repeats.min(2))).max(cx.credit.transit(*peer));
            if self.now.since(question.sent) >= wait {
                (question.sent, question.repeats) = (self.now, question.repeats.saturating_add(1));
                due.push((*peer, *number, question.ask.clone()));
            }
        }
        for (peer, number, ask) in due {
            // A removed node no longer learns who is up.
            if let Some(life) =
                self.life_of(peer).filter(|_| !self.is_gone(peer) || !self.roster.has(self.me))
            {
                self.send_durably(peer, Body::Ask { number, life, ask }, fx);
            }
        }
    }

    pub(super) fn on_answer(&mut self, peer: NodeId, number: u64, differing: &[u16], fx: &mut Fx) {
        let (count, now, patience) = (self.partitions.len(), self.now, self.config.patience);
        let Some(round) = self.round(peer).filter(|round| round.number == number) else { return };
        let Some(Question { ask, sent, repeats }) = round.question.take() else { return };
        let below =
            |end: usize| differing.iter().map(|index| usize::from(*index)).filter(move |index| *index < end);
        match ask {
            Ask::Partitions(_) => round.partitions = below(count).collect(),
            Ask::Leaves { partition, .. } => {
                round.leaves = below(count).map(|leaf| usize::from(partition) * count + leaf).collect();
            }
            Ask::Keys(_) => {
                round.latency = now.since(sent);
                let offered = std::mem::take(&mut round.offered);
                let wanted = below(offered.len()).map(|index| offered[index].clone());
                let (wanted, too_large): (Vec<_>, Vec<_>) =
                    wanted.partition(|entry| self.fits(&entry.record, fx));
                if let Some(round) = self.round(peer) {
                    round.has_gap |= !too_large.is_empty();
                }
                if !wanted.is_empty() {
                    fx.note("available.records sent in rounds", wanted.len() as u64);
                    return self.ask(peer, Ask::Records(wanted), fx);
                }
            }
            Ask::Records(_) if repeats > 0 => round.halvings = HALVINGS_MAX.min(round.halvings + 1),
            Ask::Records(_) if now.since(sent) < round.latency + patience / 2 => {
                round.halvings = round.halvings.saturating_sub(1)
            }
            Ask::Records(_) => {}
            Ask::Finished => {
                let confirmed = Some((round.began, std::mem::take(&mut round.versions)));
                let exchange = self.exchanges.entry(peer).or_default();
                (exchange.round, exchange.confirmed) = (None, confirmed);
                return;
            }
        }
        self.continue_round(peer, fx);
    }

    fn continue_round(&mut self, peer: NodeId, fx: &mut Fx) {
        let batch_bytes = self.config.batch_bytes;
        let Some(round) = self.round(peer) else { return };
        let number = round.number;
        let job = if !round.leaves.is_empty() {
            let bytes = batch_bytes >> round.halvings;
            Job::Page { peer, number, leaves: round.leaves.clone(), after: round.after.take(), bytes }
        } else if !round.partitions.is_empty() {
            // Several nodes fill a new owner at once. In any fixed order, one would catch up with
            // another, and both would send the same from then on.
            let next = fx.choose("available next partition", round.partitions.len() as u32);
            Job::Leaves { peer, number, partition: round.partitions.swap_remove(next as usize) }
        } else if round.has_gap {
            let exchange = self.exchanges.entry(peer).or_default();
            (exchange.round, exchange.failed) = (None, Some(self.now));
            return;
        } else {
            return self.ask(peer, Ask::Finished, fx);
        };
        self.work(job, 0, fx);
    }

    pub(super) fn on_leaves(
        &mut self,
        peer: NodeId,
        number: u64,
        partition: usize,
        digests: Vec<Digest>,
        fx: &mut Fx,
    ) {
        if self.round(peer).is_some_and(|round| round.number == number) {
            self.ask(peer, Ask::Leaves { partition: partition as u16, digests }, fx);
        }
    }

    pub(super) fn on_page(
        &mut self,
        peer: NodeId,
        number: u64,
        records: Vec<(Entry, Digest)>,
        last: Option<Bytes>,
        fx: &mut Fx,
    ) {
        let Some(round) = self.round(peer).filter(|round| round.number == number) else { return };
        if last.is_none() {
            round.leaves.clear();
        }
        let keys = records.iter().map(|(entry, digest)| (entry.key.clone(), *digest)).collect();
        (round.after, round.offered) = (last, records.into_iter().map(|(entry, _)| entry).collect());
        self.ask(peer, Ask::Keys(keys), fx);
    }

    fn round(&mut self, peer: NodeId) -> Option<&mut Round> {
        self.exchanges.get_mut(&peer)?.round.as_mut()
    }

    pub(super) fn on_ask(&mut self, peer: NodeId, number: u64, ask: Ask, fx: &mut Fx) {
        if !self.is_on_ring() || !self.admits_peers(fx) {
            return;
        }
        match &ask {
            Ask::Keys(keys) if keys.iter().any(|(key, _)| key.len() > KEY_BYTES_MAX) => return,
            Ask::Records(entries) => entries.iter().for_each(|entry| self.log.append(entry.clone())),
            Ask::Finished => {
                self.exchanges.entry(peer).or_default().has_delivered = true;
                self.settle(fx);
            }
            _ => {}
        }
        let bytes = ask.bytes();
        self.work(Job::Compare { peer, number, view: self.view, ask }, bytes, fx);
    }

    /// Any member may hold the only reachable copy of a record, so all must have delivered.
    pub(super) fn settle(&mut self, fx: &mut Fx) {
        if self.exchanges.values().all(|exchange| exchange.has_delivered) {
            let owned: Vec<bool> =
                (0..self.settled.len()).map(|partition| self.placement.owns(self.me, partition)).collect();
            if owned != self.settled {
                self.settled = owned;
                self.save_state(fx);
            }
        }
    }
}
