//! The guard against lost data: what a member does when the [`lives`](crate::lives) show that it,
//! or a peer, runs on an empty disk or on an older copy of its directory.
//!
//! A *sighting* is the furthest state in which a member has seen a peer. A member's *credentials*
//! have its own lives and its sighting of the receiver, so each side can check both directories.
//!
//! # Rules
//! 1. When a peer has seen more of a member than its directory has, the member saves the
//!    [`Condition`] *recovering*, and starts again. It then follows without a vote until it has
//!    caught up ([`NodeConfig::recovers`](crate::node::NodeConfig::recovers)). That needs a
//!    majority without it.
//! 2. Peers admit a recovering member, and keep their sightings of it. So its own directory is
//!    still welcome if it was only not mounted.
//! 3. A member that has recovered is a new *incarnation*, numbered by the index of its barrier.
//!    Sightings of its earlier incarnations no longer count against it, also at peers that were
//!    away.
//! 4. A member that has committed entries since its loss is *diverged*: its log may have other
//!    entries under the same index and term. It talks to nobody. When a peer that knows of the loss
//!    has a leader, it sets its directory aside and recovers in a new one.
//! 5. Two members that each find the other's data lost belong to different clusters with one id.
//!    Neither believes the other.
//! 6. A member whose own log is damaged, or shorter than it has noted, recovers in the same way,
//!    unless it no longer needs what is missing ([`LogEvidence::judge`]). Without a leader it
//!    fetches the missing entries from any peer, if it knows its last one ([`Remnant`]).
//! 7. A member whose store cannot be opened recovers in a new directory, once its peers can do
//!    without the old one ([`check_spare`]).
//!
//! Without a majority of sound members nothing can recover. Then [`advice`] tells the operator what
//! to do, and a forced start overrules the guard, if [`check_force`] permits it.
//!
//! The driver keeps one [`Guard`]. In the handshake of each connection it sends [`Guard::greet`],
//! and acts on the [`Verdict`] of [`Guard::meet`].

mod advice;
mod forcing;
mod lineage;
mod log_check;
mod spare;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{EntryId, Index};

use crate::codec::{Codec, decode, record, variants};
use crate::lives::{Credentials, Lives, Mismatch, Sighting};
use crate::peers::Roster;

pub use crate::repair::remnant::Remnant;
pub use advice::{Advice, advice};
#[doc(hidden)]
pub use advice::{advice_with, advised_member};
#[doc(hidden)]
pub use forcing::{Objection, as_known_to, check_force, incomparable, mark_diverged};
#[doc(hidden)]
pub use lineage::Lineage;
pub use log_check::{FoundLog, LogEvidence, LogNote, LogVerdict, NewLog};
#[doc(hidden)]
pub use spare::{PeerData, StillNeeded, check_spare};

/// Whether a member has all its data. The driver keeps it on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// No loss is known.
    #[default]
    Sound,
    /// It has lost data. It follows, and has no vote until it has caught up.
    Recovering,
    /// It has lost data, and has committed entries since that the cluster may lack.
    Diverged,
}

/// A member's present state, as its driver knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Situation {
    /// The durable records of its log, counted over all lives. Read it after the peer's greeting.
    pub records: u64,
    /// The last entry of its log.
    pub last: EntryId,
    /// The last entry that it knows to be committed.
    pub committed: Index,
    /// The last entry that it knew to be committed when it started.
    pub committed_at_start: Index,
    /// Whether it knows a leader.
    pub has_leader: bool,
    /// The voters, as it has applied them.
    pub voters: BTreeSet<NodeId>,
    /// Whether its directory was made from a snapshot.
    pub is_restored: bool,
}

/// What a member tells its peers about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// Whether it has all its data.
    pub condition: Condition,
    /// The barrier of its last recovery; 0 if there was none.
    pub incarnation: Index,
    /// See [`Situation::last`].
    pub last: EntryId,
    /// See [`Situation::has_leader`].
    pub has_leader: bool,
    /// See [`Situation::voters`].
    pub voters: BTreeSet<NodeId>,
}

/// What a member shows a peer before they exchange messages.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Greeting {
    credentials: Credentials,
    /// The members that the sender knows.
    pub roster: Roster,
    /// `None` from a version that cannot recover.
    pub standing: Option<Standing>,
    /// The receiver's incarnation when the sender last saw it.
    seen: Index,
}

/// The result of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The two may exchange messages, once the driver has saved the guard's new sighting.
    Admit,
    /// The peer has lost data, and will learn it from this handshake.
    PeerHasLost(Mismatch),
    /// The peer is left over from another cluster with the same id, or this member is.
    Foreign,
    /// One of the two is diverged, or this member has learned of its loss and has yet to restart.
    Wait,
    /// This member has lost data. Save its new condition, and start it again.
    Recover(Mismatch),
    /// This member has lost data, and its directory must be set aside. It recovers in a new one.
    SetAside(Mismatch),
}

/// A member's knowledge of its own losses and of its peers'.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Guard {
    /// Its own lives, and its sightings of its peers.
    pub lives: Lives,
    /// Whether it has all its data.
    pub condition: Condition,
    /// Its own incarnation, and those in its sightings.
    pub incarnations: Incarnations,
    /// The peers that have said, in this life, that they know this member with another directory.
    /// Only a restored member collects them.
    accusers: BTreeSet<NodeId>,
    /// It has learned of its loss, or has restored its log, in its present life. So it admits no
    /// peer until it has started again.
    must_restart: bool,
}

/// The incarnations that a member knows. The driver keeps them on disk with the [`Lives`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incarnations {
    /// The barrier of this member's last recovery; 0 if there was none.
    own: Index,
    /// The newest incarnation in which each peer was seen.
    seen: BTreeMap<NodeId, Index>,
}

/// The losses of data that a handshake shows.
struct Losses {
    /// How this member's directory differs from the one that the peer has seen.
    own_loss: Option<Mismatch>,
    /// How the peer's directory differs from the one that this member has seen, unless the peer
    /// knows of its loss or has recovered since.
    peer_loss: Option<Mismatch>,
    /// Whether each knows the other with another directory, so that one is left over from another
    /// cluster (rule 5).
    are_strangers: bool,
}

variants!(Condition { 0 => Sound, 1 => Recovering, 2 => Diverged });
record!(Standing { condition, incarnation, last, has_leader, voters });
record!(Incarnations { own, seen });

impl Guard {
    /// The guard of a directory with these lives, that knows of no loss.
    pub fn new(lives: Lives) -> Guard {
        Guard { lives, ..Guard::default() }
    }

    /// Begins a life; see [`Lives::begin`].
    pub fn begin(&mut self, tag: u64, records: u64) {
        self.lives.begin(tag, records);
        self.accusers.clear();
        self.must_restart = false;
    }

    /// Makes this member sound as of an entry: the barrier of its recovery, or the last entry of a
    /// forced start.
    pub fn reinstate(&mut self, entry: Index) {
        self.condition = Condition::Sound;
        self.incarnations.own = self.incarnations.own.max(entry);
    }

    /// Makes this member sound in its former incarnation, because its log is whole again. It must
    /// start again: a peer may know of another loss, which a recovering member is not told.
    pub fn note_log_restored(&mut self) {
        self.condition = Condition::Sound;
        self.must_restart = true;
    }

    /// This member's standing.
    pub fn standing(&self, situation: &Situation) -> Standing {
        let Situation { last, has_leader, voters, .. } = situation.clone();
        Standing { condition: self.condition, incarnation: self.incarnations.own, last, has_leader, voters }
    }

    /// The greeting for a peer. `published` is the id of the directory that the peer has published
    /// through the log.
    pub fn greet(
        &self,
        peer: NodeId,
        published: Option<u64>,
        roster: Roster,
        situation: &Situation,
    ) -> Greeting {
        Greeting {
            credentials: self.lives.credentials(peer, published, situation.records),
            roster,
            standing: Some(self.standing(situation)),
            seen: self.seen_incarnation(peer),
        }
    }

    /// Judges from a peer's greeting whether either member has lost data, and records what it
    /// shows. `published` is as in [`Guard::greet`].
    pub fn meet(
        &mut self,
        (me, peer): (NodeId, NodeId),
        published: Option<u64>,
        theirs: &Greeting,
        situation: &Situation,
    ) -> Verdict {
        let standing = theirs.standing.clone().unwrap_or_default();
        let ours = self.lives.credentials(peer, published, situation.records);
        let Losses { own_loss, peer_loss, are_strangers } = self.find_losses(peer, &ours, theirs, &standing);

        if self.must_restart {
            // Until the restart, the node still acts on its former condition.
            return Verdict::Wait;
        }
        if standing.condition == Condition::Diverged {
            // The peer's sightings may be of members that have diverged with it.
            return Verdict::Wait;
        }

        let is_peer_sound = standing.condition == Condition::Sound;
        let peer_has_leader = is_peer_sound && standing.has_leader;
        match (self.condition, own_loss, peer_loss) {
            (Condition::Diverged, Some(loss), _) if peer_has_leader => {
                self.must_restart = true;
                Verdict::SetAside(loss)
            }
            (Condition::Diverged, ..) => Verdict::Wait,
            (Condition::Sound, Some(_), _) if peer_loss.is_some() || are_strangers => Verdict::Foreign,
            (Condition::Sound, Some(loss), _) => match self.accused((me, peer), loss, situation) {
                // `accused` has just found this member diverged, so rule 4 applies at once.
                Verdict::Recover(_) if self.condition == Condition::Diverged && peer_has_leader => {
                    Verdict::SetAside(loss)
                }
                verdict => verdict,
            },
            (_, _, Some(loss)) => Verdict::PeerHasLost(loss),
            _ => {
                self.accusers.remove(&peer);
                if is_peer_sound {
                    self.note_sighting(peer, theirs.credentials.present(), standing.incarnation);
                }
                Verdict::Admit
            }
        }
    }

    /// Checks the credentials of both sides against each other. `standing` is the peer's.
    fn find_losses(
        &self,
        peer: NodeId,
        ours: &Credentials,
        theirs: &Greeting,
        standing: &Standing,
    ) -> Losses {
        // The peer's sighting does not count if this member has recovered since.
        let has_recovered = self.incarnations.own > theirs.seen;
        let own_loss = if has_recovered { None } else { ours.check_own(&theirs.credentials).err() };

        let peer_mismatch = theirs.credentials.check(ours).err();
        let is_peer_excused =
            standing.condition != Condition::Sound || standing.incarnation > self.seen_incarnation(peer);
        let peer_loss = if is_peer_excused { None } else { peer_mismatch };
        // A stranger's condition and incarnation are of another cluster, and excuse nothing here.
        let are_strangers =
            own_loss == Some(Mismatch::OtherDirectory) && peer_mismatch == Some(Mismatch::OtherDirectory);
        Losses { own_loss, peer_loss, are_strangers }
    }

    /// Handles a peer's claim that this sound member has lost data.
    pub fn accused(
        &mut self,
        (me, peer): (NodeId, NodeId),
        loss: Mismatch,
        situation: &Situation,
    ) -> Verdict {
        let Situation { voters, committed, committed_at_start, .. } = situation;
        let is_other_directory = loss == Mismatch::OtherDirectory;
        if is_other_directory && situation.is_restored {
            // The operator has made this directory on purpose, and may have missed an old member.
            // So the accusers count as leftovers while the other voters are a majority.
            self.accusers.insert(peer);
            if voters.difference(&self.accusers).count() > voters.len() / 2 {
                return Verdict::Foreign;
            }
        }

        // The member has diverged if it has committed entries since its loss. A single voter
        // commits at once in each life. In another directory, every committed entry has come after
        // the loss.
        let is_only_voter = voters.iter().eq([&me]);
        let has_diverged =
            is_only_voter || committed > committed_at_start || (is_other_directory && *committed > Index(0));
        self.condition = if has_diverged { Condition::Diverged } else { Condition::Recovering };
        self.must_restart = true;
        Verdict::Recover(loss)
    }

    /// Records the progress of an admitted peer. Returns whether it has recovered, which should be
    /// made durable.
    pub fn advance(&mut self, peer: NodeId, sighting: Sighting, standing: Option<&Standing>) -> bool {
        let is_new = |standing: &&Standing| {
            standing.condition == Condition::Sound && standing.incarnation > self.seen_incarnation(peer)
        };
        let recovered = standing.filter(is_new);
        match recovered {
            Some(standing) => self.note_sighting(peer, sighting, standing.incarnation),
            None => self.lives.advance(peer, sighting),
        }
        recovered.is_some()
    }

    /// Forgets former members.
    pub fn forget(&mut self, is_former: impl Fn(NodeId) -> bool) {
        self.incarnations.seen.retain(|peer, _| !is_former(*peer));
        self.lives.forget(is_former);
    }

    fn note_sighting(&mut self, peer: NodeId, sighting: Sighting, incarnation: Index) {
        if incarnation > self.seen_incarnation(peer) {
            self.incarnations.seen.insert(peer, incarnation);
        }
        self.lives.note_sighting(peer, sighting);
    }

    fn seen_incarnation(&self, peer: NodeId) -> Index {
        self.incarnations.seen.get(&peer).copied().unwrap_or_default()
    }
}

/// Versions that cannot recover send and read only the credentials and the roster. Later versions
/// may append more.
impl Codec for Greeting {
    fn encode(&self, out: &mut impl BufMut) {
        self.credentials.encode(out);
        self.roster.encode(out);
        if let Some(standing) = &self.standing {
            standing.encode(out);
            self.seen.encode(out);
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Greeting> {
        let (credentials, roster) = decode(bytes)?;
        if bytes.is_empty() {
            return Some(Greeting { credentials, roster, standing: None, seen: Index(0) });
        }
        let (standing, seen) = decode(bytes)?;
        Some(Greeting { credentials, roster, standing: Some(standing), seen })
    }
}

#[cfg(test)]
mod tests;
