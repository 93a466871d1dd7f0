//! Whether a cluster can do without the data of a member whose directory cannot be opened.
//!
//! Such a member recovers in a new directory. Its old one is kept, but it may have the last sound
//! copy of something, and then a person must decide. So it waits until its peers have everything.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::EntryId;

use super::{Condition, Lineage, Standing};
use crate::Survivor;
use crate::shard_map::SpanSet;

/// What a peer reports about its own data. The check of a forced start (`forcing.rs`) uses it too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerData {
    /// Whether it knows a leader.
    pub has_leader: bool,
    /// Whether it has lost data, and has not caught up yet.
    pub is_recovering: bool,
    /// Whether it has found damage in its store.
    pub has_damage: bool,
    /// The voters, as it knows them.
    pub voters: BTreeSet<NodeId>,
    /// Its position in the log and the keys that it holds; `None` while the keyspace is undivided.
    pub survivor: Option<Survivor>,
    /// The last entry of its log. Versions before 0.1.5 do not tell it.
    pub last: Option<EntryId>,
    /// Whether it has committed entries since it lost data.
    pub is_diverged: bool,
    /// Whether it does not run yet, because it was started with `--force-new-cluster`.
    pub is_forcing: bool,
    /// Whether it does not run yet, because it cannot read its data directory, or still reads it.
    pub is_waiting: bool,
    /// Its lives and its sightings of the others. Versions before 0.1.5 do not tell them.
    pub lineage: Option<Lineage>,
    /// The peer URLs of the members that it has met, although its member list lacks them. Versions
    /// before 0.1.5 do not tell them.
    pub unlisted: BTreeMap<NodeId, Vec<String>>,
    /// The members in the newest list that it knows, with or without a vote. Versions before 0.1.5
    /// do not tell them.
    pub listed: BTreeSet<NodeId>,
}

impl PeerData {
    /// The standing of the member with this data, without its incarnation. `None` if it has not
    /// told where its log ends.
    #[doc(hidden)]
    pub fn standing(&self) -> Option<Standing> {
        let condition = if self.is_diverged {
            Condition::Diverged
        } else if self.is_recovering {
            Condition::Recovering
        } else {
            Condition::Sound
        };
        Some(Standing {
            condition,
            last: self.last?,
            has_leader: self.has_leader,
            voters: self.voters.clone(),
            ..Standing::default()
        })
    }
}

/// Why a member must keep its directory in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StillNeeded {
    /// The peers that have a leader and all their data are no majority of the voters.
    NoMajority,
    /// Some keys are held by no peer without damage, and the named peer has damage.
    Damaged(NodeId),
    /// Some keys are held by none of the peers that have a leader.
    LastHolder,
}

/// Checks that the `peers` that answer have a leader and all keys without this member.
///
/// # Errors
/// [`StillNeeded`].
pub fn check_spare(peers: &BTreeMap<NodeId, PeerData>) -> Result<(), StillNeeded> {
    let is_sound = |peer: &&PeerData| peer.has_leader && !peer.is_recovering;
    // That one peer knows a leader is not enough: it may mean this member, which led a moment ago.
    let has_majority = |peer: &PeerData| {
        let sound_voters = peer.voters.iter().filter_map(|voter| peers.get(voter)).filter(is_sound);
        sound_voters.count() > peer.voters.len() / 2
    };
    let sound = || peers.values().filter(is_sound);
    if !sound().any(has_majority) {
        return Err(StillNeeded::NoMajority);
    }

    let is_divided = sound().any(|peer| peer.survivor.is_some());
    // The keys of a damaged peer do not count. But if the other peers have all keys, this member
    // does not wait for that peer's repair: the repair may need an answer from this member, and the
    // two would wait for each other.
    let mut missing = SpanSet::all();
    for peer in sound().filter(|peer| !peer.has_damage) {
        match &peer.survivor {
            Some(survivor) => missing = missing.without(&survivor.held),
            // This peer has not told which keys it holds.
            None if is_divided => {}
            // In an undivided keyspace, one peer has all keys.
            None => return Ok(()),
        }
    }
    if missing.spans().is_empty() {
        return Ok(());
    }
    let damaged = peers.iter().find(|(_, peer)| peer.has_damage);
    Err(damaged.map_or(StillNeeded::LastHolder, |(id, _)| StillNeeded::Damaged(*id)))
}

#[cfg(test)]
mod tests {
    use synod_raft::{Index, Term};
    use synod_storage::kv::Span;

    use super::*;
    use crate::codec::Codec as _;

    fn holding(spans: &SpanSet) -> Option<Survivor> {
        Survivor::from_bytes((Term(1), (EntryId::default(), (Index(1), spans.clone()))).to_bytes())
    }

    // Guarantee (recovery): A damaged member keeps its directory in place while that may have a
    // last copy.
    #[test]
    fn a_directory_is_spare_only_if_a_sound_majority_has_all_keys() {
        let sound =
            PeerData { has_leader: true, voters: [1, 2, 3].map(NodeId).into(), ..PeerData::default() };
        let check =
            |two: &PeerData, three| check_spare(&[(NodeId(2), two.clone()), (NodeId(3), three)].into());
        assert_eq!(check(&sound, sound.clone()), Ok(()));
        assert_eq!(check_spare(&[(NodeId(2), sound.clone())].into()), Err(StillNeeded::NoMajority));
        assert_eq!(
            check(&sound, PeerData { is_recovering: true, ..sound.clone() }),
            Err(StillNeeded::NoMajority)
        );
        let damaged = PeerData { has_damage: true, ..sound.clone() };
        assert_eq!(check(&sound, damaged.clone()), Ok(()), "the two must not wait for each other");
        assert_eq!(check(&damaged, damaged.clone()), Err(StillNeeded::Damaged(NodeId(2))));
        let part = SpanSet::from_iter([Span::prefix(bytes::Bytes::from("a"))]);
        let all = SpanSet::all();
        let rest = all.without(&part);
        let holder = |spans| PeerData { survivor: holding(spans), ..sound.clone() };
        assert_eq!(check(&holder(&part), holder(&part)), Err(StillNeeded::LastHolder));
        assert_eq!(check(&holder(&part), holder(&rest)), Ok(()));
        let only_holder = PeerData { has_damage: true, ..holder(&all) };
        assert_eq!(check(&holder(&part), only_holder), Err(StillNeeded::Damaged(NodeId(3))));
    }
}
