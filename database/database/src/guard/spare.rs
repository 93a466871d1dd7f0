//! Whether a cluster can do without the data of a member whose directory cannot be opened.
//!
//! Such a member recovers in a new directory. Its old one is kept, but it may have the last sound
//! copy of something, and then a person must decide. So it waits until its peers have everything.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use crate::Survivor;
use crate::shard_map::SpanSet;

/// What a peer reports about its own data.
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
    /// Its state, if the keyspace is divided.
    pub survivor: Option<Survivor>,
}

/// Why a member must keep its directory in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StillNeeded {
    /// The peers that have a leader and all their data are no majority of the voters.
    NoMajority,
    /// This peer has damage too.
    Damaged(NodeId),
    /// None of the peers that have a leader holds some of the keys.
    LastHolder,
}

/// Checks the reports of the `peers` that answer.
///
/// # Errors
/// [`StillNeeded`].
pub fn check_spare(peers: &BTreeMap<NodeId, PeerData>) -> Result<(), StillNeeded> {
    let is_sound = |peer: &&PeerData| peer.has_leader && !peer.is_recovering;
    // One peer is not enough: its leader may be this member, a moment ago.
    let has_majority = |peer: &PeerData| {
        peer.voters.iter().filter_map(|voter| peers.get(voter)).filter(is_sound).count()
            > peer.voters.len() / 2
    };
    let sound = || peers.values().filter(is_sound);
    if !sound().any(has_majority) {
        return Err(StillNeeded::NoMajority);
    }
    if let Some((id, _)) = peers.iter().find(|(_, peer)| peer.has_damage) {
        return Err(StillNeeded::Damaged(*id));
    }
    let held = sound().filter_map(|peer| peer.survivor.as_ref().map(|survivor| &survivor.held));
    match held.fold(None, |all: Option<SpanSet>, held| Some(all.unwrap_or_default().with(held))) {
        Some(held) if !SpanSet::all().without(&held).spans().is_empty() => Err(StillNeeded::LastHolder),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use synod_raft::{EntryId, Index, Term};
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
        assert_eq!(check(&sound, damaged), Err(StillNeeded::Damaged(NodeId(3))));
        let part = SpanSet::from_iter([Span::prefix(bytes::Bytes::from("a"))]);
        let holder = |spans| PeerData { survivor: holding(spans), ..sound.clone() };
        assert_eq!(check(&holder(&part), holder(&part)), Err(StillNeeded::LastHolder));
        assert_eq!(check(&holder(&part), holder(&SpanSet::all().without(&part))), Ok(()));
    }
}
