//! The comparison of the replicas.
//!
//! The leader puts a *mark* into the log, which is an empty command. Each replica takes a digest of
//! its state there, and the members send each other their latest one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId};
use synod_protocols::consensus::raft::{Configuration, Index};

use super::{Body, Fx, Member, number};
use crate::{Problem, StateMachine};

/// The least time between two marks. A digest reads the whole state, so the pause grows with the
/// size of the last snapshot.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_PER_BYTE: Duration = Duration::from_micros(1);
const SEND_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Comparison {
    /// Whether entries follow the last mark.
    pub is_due: bool,
    /// When this node last proposed a mark.
    marked: Mono,
    /// When this node last sent its digest.
    sent: Mono,
    /// This node's latest digest.
    own: Option<DigestAt>,
    /// The digest that each peer has sent last.
    peers: BTreeMap<NodeId, DigestAt>,
    /// The peers whose state differed at the last mark that both have reached.
    differing: BTreeSet<NodeId>,
}

/// The digest of a replica's state at the mark with this index.
#[derive(Clone, Copy)]
struct DigestAt {
    index: Index,
    digest: u64,
}

impl Comparison {
    /// Notes the digest of a peer, or that of this node if `peer` is `None`.
    pub(super) fn note(&mut self, peer: Option<NodeId>, index: Index, digest: u64) {
        let latest = DigestAt { index, digest };
        if let Some(peer) = peer {
            self.peers.insert(peer, latest);
        } else {
            self.own = Some(latest);
        }

        let Some(own) = self.own else { return };
        for (peer, theirs) in self.peers.iter().filter(|(_, theirs)| theirs.index == own.index) {
            if theirs.digest == own.digest {
                self.differing.remove(peer);
            } else {
                self.differing.insert(*peer);
            }
        }
    }
}

impl<S: StateMachine> Member<S> {
    pub(super) fn divergence(&self) -> Option<Problem> {
        let differing: BTreeSet<u32> = self.comparison.differing.iter().copied().map(number).collect();
        (!differing.is_empty()).then_some(Problem::Diverged(differing))
    }

    /// Proposes a mark if this node leads and one is due, and sends the latest digest to the
    /// others.
    pub(super) fn tick_comparison(&mut self, now: Mono, fx: &mut Fx<'_, S>) {
        let members: BTreeSet<NodeId> = self.members().into_iter().flat_map(Configuration::members).collect();
        let comparison = &mut self.comparison;
        comparison.peers.retain(|peer, _| members.contains(peer));
        comparison.differing.retain(|peer| members.contains(peer));

        let pause = PAUSE_MIN.max(PAUSE_PER_BYTE.mul_f64(self.backlog.snapshot_bytes as f64));
        if self.leader == Some(self.me) && comparison.is_due && now.since(comparison.marked) >= pause {
            comparison.marked = now;
            self.propose(Bytes::new());
        }

        if let Some(DigestAt { index, digest }) = self.comparison.own
            && now.since(self.comparison.sent) >= SEND_EVERY
        {
            self.comparison.sent = now;
            for member in members.into_iter().filter(|member| *member != self.me) {
                self.send(member, Body::Digest(index, digest), fx);
            }
        }
    }
}
