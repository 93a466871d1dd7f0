//! The lives of members: how peers recognize one that comes back on an empty disk, or on an older
//! copy of its data directory.
//!
//! # Problem
//! Raft assumes that a member keeps its votes and the entries that it has acknowledged. One that
//! has lost some helps to elect a leader that lacks acknowledged writes. The member cannot notice
//! this by itself: a copy looks like the original.
//!
//! # How it works
//! A *life* lasts from a start of a member to its end. It has a number and a random tag, and a data
//! directory lists its last lives, each with the number of records that the log had at its end. A
//! member also keeps the last [`Sighting`] of each peer. Before two members exchange messages, each
//! shows the other its [`Credentials`]. Both then check, for each of the two, that its list of
//! lives includes the other's sighting of it. This reveals each kind of loss:
//!
//! - An empty disk has another directory id.
//! - A copy of a stopped member lacks the lives that the original had since. Its own next lives
//!   have their numbers and other tags, so restarts do not make up for them.
//! - A copy of a running member ends its life with fewer records than the peer has seen.
//! - A virtual machine that is reverted with its memory has fewer records in its present life.
//!
//! The [`guard`](crate::guard) decides what follows.
//!
//! # Assumptions
//! A peer can check only against its own sightings. So a member on an old copy is admitted by a
//! peer that has not seen it since the copy was made. It is also admitted by a peer that has missed
//! [`LIVES_MAX`] of its lives.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;

use crate::MEMBERS_MAX;
use crate::codec::{Codec, decode, record};

/// The most lives in the list of a directory.
pub const LIVES_MAX: usize = 256;

/// The advice for a member whose directory cannot be used.
pub const REPLACE: &str = "start the member on an empty directory, and it copies the data from the others; or replace \
    it with `synod member remove` and `synod member add`";

/// The time from one start of a member to its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Life {
    /// The number of the start, from 1. A copy of a directory goes on counting where its original
    /// was.
    pub number: u64,
    /// A random number that is drawn at the start.
    pub tag: u64,
}

/// The furthest state in which a member was seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sighting {
    /// The id of its data directory.
    pub directory: u64,
    /// Its life at that time.
    pub life: Life,
    /// The number of durable records written to its log, counted over all lives.
    pub records: u64,
}

/// How a data directory differs from the one that a peer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mismatch {
    /// It is another directory.
    OtherDirectory,
    /// It is an older copy, whose lives do not include this sighting.
    OlderCopy(Sighting),
}

/// Why two members must not exchange messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Estrangement {
    /// The peer knows that this member has lost data.
    Own(Mismatch),
    /// This member knows that the peer has lost data.
    Peer(Mismatch),
}

/// A member's own lives, and its last sightings of its peers. The driver keeps it on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lives {
    /// The id of this member's data directory.
    directory: u64,
    /// The lives, oldest first, each with the records at its end. The present one has `u64::MAX`.
    own: Vec<(Life, u64)>,
    /// The numbers of the lives in which a peer has seen more than this directory has. These lives
    /// stay in `own`, or a supervisor that restarts the member again and again would push the
    /// evidence out.
    disputed: BTreeSet<u64>,
    sightings: BTreeMap<NodeId, Sighting>,
}

/// The facts that a member shows to one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The member as it is now.
    present: Sighting,
    /// Its lives, as in [`Lives::own`].
    own: Vec<(Life, u64)>,
    /// The id that the peer's directory must have; `None` if the member knows none.
    peer_directory: Option<u64>,
    /// The member's last sighting of the peer.
    peer: Option<Sighting>,
}

record!(Lives { directory, own, disputed, sightings });
record!(Life { number, tag });
record!(Sighting { directory, life, records });

impl Lives {
    /// The lives of a directory in which no member has started yet.
    pub fn new(directory: u64) -> Lives {
        Lives { directory, ..Lives::default() }
    }

    /// Begins a life with a random `tag`, on a log that has been given this many `records`. It must
    /// be durable before any peer learns of it.
    pub fn begin(&mut self, tag: u64, records: u64) {
        let number = self.life().number + 1;
        if let Some((_, ended)) = self.own.last_mut() {
            *ended = records;
        }
        if self.own.len() >= LIVES_MAX
            && let Some(oldest) = self.own.iter().position(|(life, _)| !self.disputed.contains(&life.number))
        {
            self.own.remove(oldest);
        }
        self.own.push((Life { number, tag }, u64::MAX));
    }

    /// The present life; number 0 before the first.
    pub fn life(&self) -> Life {
        self.own.last().map(|(life, _)| *life).unwrap_or_default()
    }

    /// This member as its peers should see it, with this many durable `records`.
    pub fn present(&self, records: u64) -> Sighting {
        Sighting { directory: self.directory, life: self.life(), records }
    }

    /// The last sighting of each peer.
    pub fn sightings(&self) -> &BTreeMap<NodeId, Sighting> {
        &self.sightings
    }

    /// The credentials that this member, with this many durable `records`, shows to a peer.
    /// `published` is the id of the directory that the peer has published through the log. It
    /// counts only if there is no sighting.
    pub fn credentials(&self, peer: NodeId, published: Option<u64>, records: u64) -> Credentials {
        let peer = self.sightings.get(&peer).copied();
        let peer_directory = peer.map(|peer| peer.directory).or(published);
        Credentials { present: self.present(records), own: self.own.clone(), peer_directory, peer }
    }

    /// Checks a peer's credentials in both directions, and records the sighting. If
    /// [`Lives::sightings`] has a new life afterwards, that must be durable before the peer is
    /// admitted.
    ///
    /// # Errors
    /// When one of the two has lost data that the other has seen.
    pub fn meet(
        &mut self,
        peer: NodeId,
        published: Option<u64>,
        theirs: &Credentials,
    ) -> Result<(), Estrangement> {
        // `check` does not look at the records of the present life, so their number does not
        // matter.
        let ours = self.credentials(peer, published, 0);
        if let Err(mismatch) = ours.check(theirs) {
            if let Mismatch::OlderCopy(sighting) = mismatch
                && self.disputed.len() < MEMBERS_MAX
            {
                self.disputed.insert(sighting.life.number);
            }
            return Err(Estrangement::Own(mismatch));
        }
        theirs.check(&ours).map_err(Estrangement::Peer)?;
        self.note_sighting(peer, theirs.present);
        Ok(())
    }

    /// Records the sighting of an admitted peer, which may be in a new life.
    pub(crate) fn note_sighting(&mut self, peer: NodeId, sighting: Sighting) {
        let known = self.sightings.entry(peer).or_insert(sighting);
        if known.life != sighting.life {
            *known = sighting;
        }
        self.advance(peer, sighting);
    }

    /// Records that an admitted peer has progressed in its life.
    pub fn advance(&mut self, peer: NodeId, sighting: Sighting) {
        if let Some(known) = self.sightings.get_mut(&peer).filter(|known| known.life == sighting.life) {
            known.records = known.records.max(sighting.records);
        }
    }

    /// Forgets the sightings of former members.
    pub fn forget(&mut self, is_former: impl Fn(NodeId) -> bool) {
        self.sightings.retain(|peer, _| !is_former(*peer));
    }
}

impl Credentials {
    pub(crate) fn present(&self) -> Sighting {
        self.present
    }

    /// As [`Credentials::check`], and the present life must not have fewer records than the
    /// `witness` has seen. Only the member itself can check that: at the witness, news of its
    /// progress may overtake its credentials.
    pub(crate) fn check_own(&self, witness: &Credentials) -> Result<(), Mismatch> {
        self.check(witness)?;
        match witness.peer {
            Some(seen) if seen.life == self.present.life && seen.records > self.present.records => {
                Err(Mismatch::OlderCopy(seen))
            }
            _ => Ok(()),
        }
    }

    /// Checks that this member has all that a peer has seen of it. `witness` is that peer's
    /// credentials.
    pub(crate) fn check(&self, witness: &Credentials) -> Result<(), Mismatch> {
        if witness.peer_directory.is_some_and(|directory| directory != self.present.directory) {
            return Err(Mismatch::OtherDirectory);
        }
        let Some(seen) = witness.peer else { return Ok(()) };
        let is_included = match self.own.iter().find(|(life, _)| life.number == seen.life.number) {
            Some((life, ended)) => *life == seen.life && seen.records <= *ended,
            // An earlier life has dropped out of the list, and cannot be checked. A later one is
            // lost.
            None => seen.life.number < self.present.life.number,
        };
        if is_included { Ok(()) } else { Err(Mismatch::OlderCopy(seen)) }
    }
}

/// The flags for the options of [`Credentials`].
const HAS_PEER_DIRECTORY: u8 = 1;
const HAS_PEER: u8 = 2;

/// One byte has the flags of both options, and their values are always there.
impl Codec for Credentials {
    fn encode(&self, out: &mut impl BufMut) {
        self.present.encode(out);
        self.own.encode(out);

        let mut flags = 0;
        if self.peer_directory.is_some() {
            flags |= HAS_PEER_DIRECTORY;
        }
        if self.peer.is_some() {
            flags |= HAS_PEER;
        }
        out.put_u8(flags);
        self.peer_directory.unwrap_or_default().encode(out);
        self.peer.unwrap_or_default().encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<Credentials> {
        let present = decode(bytes)?;
        let own = decode(bytes)?;
        let flags: u8 = decode(bytes)?;

        // An absent field takes its room too.
        let peer_directory = decode(bytes)?;
        let peer = decode(bytes)?;
        let peer_directory = (flags & HAS_PEER_DIRECTORY != 0).then_some(peer_directory);
        let peer = (flags & HAS_PEER != 0).then_some(peer);
        Some(Credentials { present, own, peer_directory, peer })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MEMBER: NodeId = NodeId(1);
    const WITNESS: NodeId = NodeId(2);

    fn started(directory: u64) -> Lives {
        let mut lives = Lives::new(directory);
        lives.begin(directory * 1_000, 0);
        lives
    }

    /// A handshake of a member with this many `records`. Both sides must reach the same verdict.
    fn meet(member: &mut Lives, records: u64, witness: &mut Lives) -> Result<(), Mismatch> {
        let shown = Credentials::from_bytes(member.credentials(WITNESS, None, records).to_bytes()).unwrap();
        let answer = witness.credentials(MEMBER, None, 0);
        match (member.meet(WITNESS, None, &answer), witness.meet(MEMBER, None, &shown)) {
            (Ok(()), Ok(())) => Ok(()),
            (Err(Estrangement::Own(own)), Err(Estrangement::Peer(seen))) if own == seen => Err(own),
            verdicts => panic!("expected one verdict, found {verdicts:?}"),
        }
    }

    #[test]
    fn a_member_is_admitted_however_often_it_has_started_since_it_was_seen() {
        let (mut member, mut witness) = (started(1), started(2));
        for starts in [0, 1, 5, LIVES_MAX as u64 + 1] {
            (0..starts).for_each(|tag| member.begin(tag, 10));
            assert_eq!(meet(&mut member, 10, &mut witness), Ok(()));
            assert_eq!(witness.sightings()[&MEMBER], member.present(10));
        }
        assert_eq!(member.own.len(), LIVES_MAX);
    }

    #[test]
    fn an_empty_disk_is_refused_by_a_sighting_or_by_the_log() {
        let mut witness = started(2);
        let wiped = started(3).credentials(WITNESS, None, 0);
        let refused = Err(Estrangement::Peer(Mismatch::OtherDirectory));
        assert_eq!(witness.meet(MEMBER, Some(1), &wiped), refused);
        meet(&mut started(1), 0, &mut witness).unwrap();
        assert_eq!(meet(&mut started(3), 0, &mut witness), Err(Mismatch::OtherDirectory));
    }

    #[test]
    fn a_copy_of_a_stopped_member_is_refused_however_often_it_is_restarted() {
        let (mut member, mut witness) = (started(1), started(2));
        let mut copy = member.clone();
        member.begin(7, 10);
        member.begin(8, 20);
        meet(&mut member, 30, &mut witness).unwrap();
        for start in 0..2 * LIVES_MAX as u64 {
            copy.begin(100 + start, 10 + start);
            let refused = Err(Mismatch::OlderCopy(member.present(30)));
            assert_eq!(meet(&mut copy, 10 + start, &mut witness), refused, "start {start}");
        }
        member.begin(9, 30);
        assert_eq!(meet(&mut member, 30, &mut witness), Ok(()), "the original is still welcome");
    }

    #[test]
    fn a_copy_of_a_running_member_is_refused_if_the_member_was_seen_to_go_on() {
        let (mut member, mut witness) = (started(1), started(2));
        meet(&mut member, 10, &mut witness).unwrap();
        let mut copy = member.clone();
        copy.begin(7, 20);
        assert_eq!(meet(&mut copy.clone(), 20, &mut witness.clone()), Ok(()));
        witness.advance(MEMBER, member.present(21));
        assert_eq!(meet(&mut copy, 20, &mut witness), Err(Mismatch::OlderCopy(member.present(21))));
    }

    proptest! {
        #[test]
        fn lives_survive_their_binary_form(tags: Vec<u64>, records: u64) {
            let (mut member, mut witness) = (started(1), started(2));
            tags.iter().for_each(|tag| member.begin(*tag, records));
            meet(&mut member, records, &mut witness).unwrap();
            prop_assert_eq!(Lives::from_bytes(member.to_bytes()), Some(member));
        }

        #[test]
        fn arbitrary_bytes_are_refused_or_judged(bytes: Vec<u8>) {
            if let Some(credentials) = Credentials::decode(&mut bytes.into()) {
                let mut witness = started(2);
                let is_admitted = witness.meet(MEMBER, None, &credentials).is_ok();
                prop_assert_eq!(witness.sightings().contains_key(&MEMBER), is_admitted);
            }
        }
    }
}
