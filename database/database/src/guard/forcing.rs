//! Whether a member may be forced to become the only voter of its cluster.
//!
//! A forced start gives up every write that the member lacks. So it overrules the silence of other
//! members, but never an answer. To give up the data of a member that runs, the operator stops it.
//!
//! # Rules
//! 1. No member that answers knows a leader, and those that run cannot elect one.
//! 2. The member has entries.
//! 3. No member that answers has a newer log. Logs are compared as in an election (Raft, §5.4.1),
//!    since an entry may be acknowledged although its holder does not know that it is committed.
//!    A diverged member has committed entries since it lost data. Its entries are of another
//!    history, and count as older than any others.
//! 4. No member that answers knows of a loss of this member's data that this one has yet to learn
//!    of. Its log may then be of another history, however new it looks. That is also so if one of
//!    the two may have gone on together with a third member that had lost data.
//! 5. The member can read its log, and no member that answers waits for a file that it cannot read.
//!    The error may pass, and until then nobody knows where that log ends.
//! 6. Of several members with equal logs that are all being forced, one fixed member goes ahead.
//!
//! Rule 4 rests on each member's *lineage*: the list of its own lives, and its last *sighting* of
//! each peer (`lives.rs`). If a member's lives do not fit a peer's sighting of it, the member runs
//! on another directory, or on an older copy of its own.
//!
//! [`check_force`] decides about a start, and also about the member that the
//! [advice](super::advice) names, so the two agree.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::EntryId;

use super::{Lineage, PeerData};
use crate::lives::Mismatch;

/// Why a member is not forced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Objection {
    /// This peer knows a leader, or has been forced itself.
    Leader(NodeId),
    /// The peers that run with all their data are most of the voters.
    MajorityRuns,
    /// The member has no entries.
    Empty,
    /// The member or this peer has lost data, and only the other knows it. So their logs cannot be
    /// compared.
    UnnoticedLoss(NodeId),
    /// This peer has the newest log of all that answer.
    Newer(NodeId),
    /// This peer has an equal log, is being forced too, and goes ahead.
    Preferred(NodeId),
    /// This peer does not say how far its log reaches.
    Untold(NodeId),
    /// This peer cannot open its data directory, which may have a newer log.
    Waiting(NodeId),
    /// The member cannot read a part of its own log.
    UnreadableLog,
    /// The member or this peer may have gone on together with a third member that had lost data. So
    /// their logs cannot be compared.
    OtherHistory(NodeId),
}

/// The order of logs, from the oldest to the newest. The fields are compared from top to bottom.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LogRank {
    has_entries: bool,
    /// False for a diverged member, whose entries are of another history.
    is_of_cluster: bool,
    last: EntryId,
}

impl LogRank {
    /// Returns `None` if the member has not told where its log ends. That is less than any rank.
    fn of(member: &PeerData) -> Option<LogRank> {
        let last = member.last?;
        Some(LogRank { has_entries: last.index.0 > 0, is_of_cluster: !member.is_diverged, last })
    }
}

/// Checks whether the member `me`, with the data `own`, may be forced beside the `peers` that
/// answer.
///
/// # Errors
/// The first [`Objection`] that applies.
pub fn check_force(me: NodeId, own: &PeerData, peers: &BTreeMap<NodeId, PeerData>) -> Result<(), Objection> {
    assert!(!peers.contains_key(&me), "expected only the peers of {me}, found itself among them");
    // Rule 1.
    if let Some((id, _)) = peers.iter().find(|(_, peer)| peer.has_leader) {
        return Err(Objection::Leader(*id));
    }
    if can_elect(peers) {
        return Err(Objection::MajorityRuns);
    }

    // Rules 2 and 5. A member `is_waiting` until it has been able to read its data directory.
    if own.is_waiting {
        return Err(Objection::UnreadableLog);
    }
    let rank = LogRank::of(own).ok_or(Objection::Untold(me))?;
    if !rank.has_entries {
        return Err(Objection::Empty);
    }
    if let Some((id, _)) = peers.iter().find(|(_, peer)| peer.is_waiting) {
        return Err(Objection::Waiting(*id));
    }

    // Rule 4.
    if let Some((id, _)) = peers.iter().find(|(_, peer)| unnoticed_loss(me, own, peer).is_some()) {
        return Err(Objection::UnnoticedLoss(*id));
    }
    let peers = &as_known_to(own, peers);
    if let Some(id) = peer_with_other_history(me, own, peers) {
        return Err(Objection::OtherHistory(id));
    }

    // Rule 3.
    if let Some(newest) = newest_of(peers)
        && LogRank::of(&peers[&newest]) > Some(rank)
    {
        // That peer may run on an older copy of its directory, without knowing it. Its log may then
        // be of another history, or may really be ahead in this one.
        if unnoticed_loss(newest, &peers[&newest], own).is_some() {
            return Err(Objection::UnnoticedLoss(newest));
        }
        return Err(Objection::Newer(newest));
    }

    // Rule 6.
    for (id, peer) in peers {
        if peer.is_forcing && precedence(*id, peer) > precedence(me, own) {
            return Err(Objection::Preferred(*id));
        }
    }

    // Rule 3 could not be checked for a peer that has not told where its log ends.
    match peers.iter().find(|(_, peer)| may_hide_newer_log(peer)) {
        Some((id, _)) => Err(Objection::Untold(*id)),
        None => Ok(()),
    }
}

/// A copy of the `peers`, corrected by what the member with the data `own` has seen of them. A peer
/// counts as diverged if it has entries, and runs on another directory than it was seen with.
pub fn as_known_to(own: &PeerData, peers: &BTreeMap<NodeId, PeerData>) -> BTreeMap<NodeId, PeerData> {
    let mut peers = peers.clone();
    for (id, peer) in &mut peers {
        let has_entries = LogRank::of(peer).is_some_and(|rank| rank.has_entries);
        if has_entries && unnoticed_loss(*id, peer, own) == Some(Mismatch::OtherDirectory) {
            peer.is_diverged = true;
        }
    }
    peers
}

/// Marks those of the `members` as diverged that have gone on together with a diverged one.
///
/// If all founders start on empty disks while a member that was added later is away, they form a
/// cluster again. When that member returns, it tells those of their loss that it still lists. A
/// founder that was removed learns nothing, although it has the same entries as they have.
pub fn mark_diverged(members: &mut BTreeMap<NodeId, PeerData>) {
    let mut companions = Vec::new();
    for (emptied_id, emptied) in members.iter().filter(|(_, member)| member.is_diverged) {
        let Some(lineage) = &emptied.lineage else { continue };
        let knows_former_directory = |witness: &PeerData| {
            let loss = witness.lineage.as_ref().and_then(|theirs| lineage.loss_known_to(*emptied_id, theirs));
            !witness.is_diverged && loss == Some(Mismatch::OtherDirectory)
        };
        // A member may also have diverged alone, on its own directory. Its peers are sound then.
        if !members.values().any(knows_former_directory) {
            continue;
        }
        for (id, member) in members.iter() {
            if member.lineage.as_ref().is_some_and(|theirs| theirs.has_admitted(*emptied_id, lineage)) {
                companions.push(*id);
            }
        }
    }
    for (id, member) in members {
        member.is_diverged |= companions.contains(id);
    }
}

/// Those of the `members` whose forced start meets [`Objection::OtherHistory`], unless another
/// objection comes first. Their standings do not show that.
pub fn incomparable(members: &BTreeMap<NodeId, PeerData>) -> BTreeSet<NodeId> {
    let mut found = BTreeSet::new();
    for (id, own) in members {
        let mut peers = members.clone();
        peers.remove(id);
        if peer_with_other_history(*id, own, &as_known_to(own, &peers)).is_some() {
            found.insert(*id);
        }
    }
    found
}

/// One of the `peers` whose log may be of another history than that of the member `me`, with the
/// data `own`, although neither counts as diverged.
fn peer_with_other_history(me: NodeId, own: &PeerData, peers: &BTreeMap<NodeId, PeerData>) -> Option<NodeId> {
    let is_of_cluster =
        |member: &PeerData| LogRank::of(member).is_some_and(|rank| rank.has_entries && rank.is_of_cluster);
    if !is_of_cluster(own) {
        return None;
    }
    let ours = own.lineage.as_ref()?;

    for (id, peer) in peers.iter().filter(|(_, peer)| is_of_cluster(peer)) {
        let Some(theirs) = &peer.lineage else { continue };
        // The member with the older log loses nothing that the advice does not name: if it has gone
        // on with a diverged member, its writes are those of that member.
        let is_newer_in_doubt = match LogRank::of(own).cmp(&LogRank::of(peer)) {
            Ordering::Greater => {
                is_left_out(me, own, *id, peer) || may_have_followed_copy(ours, theirs, peers)
            }
            Ordering::Less => is_left_out(*id, peer, me, own) || may_have_followed_copy(theirs, ours, peers),
            Ordering::Equal => false,
        };
        if is_newer_in_doubt || ours.contradicts(theirs) {
            return Some(*id);
        }
    }
    None
}

/// Whether a member has missed the addition of a peer, and that peer's list lacks the member. The
/// cluster has then removed the member, whose log would hardly be the newer one in one history.
fn is_left_out(id: NodeId, member: &PeerData, peer_id: NodeId, peer: &PeerData) -> bool {
    member.unlisted.contains_key(&peer_id) && !peer.listed.contains(&id)
}

/// Whether a member may have gone on together with one of the `peers` that has diverged on an older
/// copy of its directory. That is so if the member has admitted that peer and knows nothing of its
/// loss, while the `witness` does. It is not certain, because the member may have seen that peer
/// only before the copy was made.
fn may_have_followed_copy(member: &Lineage, witness: &Lineage, peers: &BTreeMap<NodeId, PeerData>) -> bool {
    peers.iter().filter(|(_, peer)| peer.is_diverged).any(|(id, diverged)| {
        let Some(copy) = &diverged.lineage else { return false };
        let is_unaware = member.has_admitted(*id, copy) && copy.loss_known_to(*id, member).is_none();
        is_unaware && matches!(copy.loss_known_to(*id, witness), Some(Mismatch::OlderCopy(_)))
    })
}

/// The loss that `member`, whose id is `id`, would learn of in a handshake with another member, the
/// `witness`. `None` if there is none, or if one of the two has not told its lives.
fn unnoticed_loss(id: NodeId, member: &PeerData, witness: &PeerData) -> Option<Mismatch> {
    // The sightings of a diverged member may be of members that have diverged with it.
    if member.is_recovering || witness.is_diverged {
        return None;
    }
    member.lineage.as_ref()?.loss_known_to(id, witness.lineage.as_ref()?)
}

/// The one of the `members` that [`check_force`] accepts while all others run. `None` if it accepts
/// none, or if the newest log is not known.
pub fn member_to_force(members: &BTreeMap<NodeId, PeerData>) -> Option<NodeId> {
    if members.values().any(|member| member.last.is_none()) {
        return None;
    }
    let newest = newest_of(members)?;
    let mut peers = members.clone();
    let own = peers.remove(&newest)?;
    check_force(newest, &own, &peers).is_ok().then_some(newest)
}

fn newest_of(members: &BTreeMap<NodeId, PeerData>) -> Option<NodeId> {
    members.iter().max_by_key(|(id, member)| precedence(**id, member)).map(|(id, _)| *id)
}

/// A key by which the best member to force is the greatest: the newest log wins, then a sound
/// member over a recovering one, and then the lowest id.
fn precedence(id: NodeId, member: &PeerData) -> impl Ord + use<> {
    (LogRank::of(member), !member.is_recovering, Reverse(id))
}

/// Whether the peers that vote are a majority, as the newest of them knows the voters.
fn can_elect(peers: &BTreeMap<NodeId, PeerData>) -> bool {
    let mut voting = peers.clone();
    voting.retain(|_, peer| !peer.is_recovering && !peer.is_forcing && !peer.is_waiting);
    let Some(newest) = newest_of(&voting) else { return false };
    let voters = &voting[&newest].voters;
    voters.iter().filter(|voter| voting.contains_key(voter)).count() > voters.len() / 2
}

/// Whether a peer that does not tell where its log ends is an obstacle.
///
/// A peer does not tell that while it reads its log for a forced start, or if it runs a version
/// before 0.1.5. Such a version is no obstacle if it has lost its data. Nor is it one in a divided
/// keyspace (`survivor`), where it must run, and where the forced member checks its committed
/// entries.
fn may_hide_newer_log(peer: &PeerData) -> bool {
    let is_checked_otherwise = peer.is_recovering || peer.survivor.is_some();
    peer.last.is_none() && (peer.is_forcing || !is_checked_otherwise)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_raft::{Index, Term};

    use super::*;
    use crate::guard::Guard;
    use crate::lives::Lives;

    /// One of five voters, whose log ends with this entry.
    fn member(term: u64, index: u64) -> PeerData {
        let last = Some(EntryId { term: Term(term), index: Index(index) });
        PeerData { last, voters: (1..=5).map(NodeId).collect(), ..PeerData::default() }
    }

    /// Forces member 2.
    fn check(own: &PeerData, peers: &[(u64, &PeerData)]) -> Result<(), Objection> {
        check_force(NodeId(2), own, &peers.iter().map(|(id, peer)| (NodeId(*id), (*peer).clone())).collect())
    }

    // Guarantee (recovery): `--force-new-cluster` is refused on a member without entries, and
    // beside a member that answers and has a newer log.
    #[test]
    fn a_forced_start_overrules_silence_but_no_answer() {
        let own = member(2, 10);
        assert_eq!(check(&own, &[]), Ok(()));
        assert_eq!(check(&member(0, 0), &[]), Err(Objection::Empty));
        assert_eq!(check(&own, &[(1, &own), (3, &member(1, 99))]), Ok(()));
        assert_eq!(check(&own, &[(1, &member(2, 11)), (3, &member(3, 9))]), Err(Objection::Newer(NodeId(3))));
        let recovering = PeerData { is_recovering: true, ..member(2, 11) };
        assert_eq!(check(&own, &[(1, &recovering)]), Err(Objection::Newer(NodeId(1))));
        let led = PeerData { has_leader: true, ..member(1, 1) };
        assert_eq!(check(&own, &[(1, &led)]), Err(Objection::Leader(NodeId(1))));
        assert_eq!(check(&own, &[(1, &own), (3, &own), (4, &own)]), Err(Objection::MajorityRuns));
    }

    #[test]
    fn a_diverged_log_is_older_than_any_other_with_entries() {
        let diverged = PeerData { is_recovering: true, is_diverged: true, ..member(9, 99) };
        assert_eq!(check(&member(1, 1), &[(1, &diverged)]), Ok(()));
        assert_eq!(check(&diverged, &[(1, &member(1, 1))]), Err(Objection::Newer(NodeId(1))));
        assert_eq!(check(&diverged, &[(1, &member(0, 0))]), Ok(()));
    }

    #[test]
    fn a_peer_that_does_not_tell_its_log_counts_unless_it_has_lost_its_data() {
        let silent = PeerData { last: None, ..member(0, 0) };
        let recovering = PeerData { is_recovering: true, ..silent.clone() };
        let reading = PeerData { is_forcing: true, ..recovering.clone() };
        assert_eq!(check(&member(1, 1), &[(1, &silent)]), Err(Objection::Untold(NodeId(1))));
        assert_eq!(check(&member(1, 1), &[(1, &recovering)]), Ok(()));
        assert_eq!(check(&member(1, 1), &[(1, &reading)]), Err(Objection::Untold(NodeId(1))));
    }

    #[test]
    fn peers_that_cannot_open_their_data_object_but_are_no_majority() {
        let waiting = PeerData { is_waiting: true, last: None, ..member(0, 0) };
        let own = member(1, 1);
        assert_eq!(
            check(&own, &[(1, &own), (3, &waiting), (4, &waiting)]),
            Err(Objection::Waiting(NodeId(3)))
        );
    }

    #[test]
    fn a_log_that_cannot_be_read_is_compared_with_no_other() {
        let sound = member(2, 10);
        for readable in [member(0, 0), member(2, 9), member(2, 11)] {
            let partly_read = PeerData { is_waiting: true, is_forcing: true, ..readable };
            assert_eq!(check(&partly_read, &[]), Err(Objection::UnreadableLog));
            assert_eq!(check(&partly_read, &[(1, &sound)]), Err(Objection::UnreadableLog));
            assert_eq!(check(&sound, &[(1, &partly_read)]), Err(Objection::Waiting(NodeId(1))));
        }
    }

    /// The guard of a directory in which a member has started once.
    fn started(directory: u64) -> Guard {
        let mut guard = Guard::new(Lives::new(directory));
        guard.begin(1, 0);
        guard
    }

    /// The guard of a member that has seen member `id` with this guard.
    fn witness_of(id: u64, seen: &Guard) -> Guard {
        let mut guard = started(100);
        guard.note_sighting(NodeId(id), seen.lives.present(0), Index(0));
        guard
    }

    fn with(guard: &Guard, data: PeerData) -> PeerData {
        PeerData { lineage: Lineage::decoded(Lineage::of(guard).encoded()), ..data }
    }

    // Guarantee (recovery): A member that has gone on from an empty disk is not forced beside one
    // that knows its former disk, even if its term is higher, and does not keep that one from being
    // forced.
    #[test]
    fn a_log_from_an_empty_disk_is_not_newer() {
        let mut guard = started(8);
        let emptied = with(&guard, member(3, 8));
        let knows_me = with(&witness_of(2, &started(7)), member(1, 50));
        assert_eq!(check(&emptied, &[(1, &knows_me)]), Err(Objection::UnnoticedLoss(NodeId(1))));
        let knows_peer = with(&witness_of(1, &started(7)), member(1, 50));
        assert_eq!(check(&knows_peer, &[(1, &emptied)]), Ok(()));

        let diverged = PeerData { is_recovering: true, is_diverged: true, ..knows_me.clone() };
        assert_eq!(check(&emptied, &[(1, &diverged)]), Ok(()));
        guard.reinstate(Index(60));
        let recovered = with(&guard, member(3, 70));
        assert_eq!(check(&recovered, &[(1, &knows_me)]), Ok(()));
        assert_eq!(check(&knows_peer, &[(1, &recovered)]), Err(Objection::Newer(NodeId(1))));
    }

    #[test]
    fn the_log_of_an_older_copy_is_not_given_up_or_preferred_on_a_guess() {
        let mut original = started(7);
        let copy = with(&original, member(3, 8));
        original.begin(2, 0);
        let undecided = Err(Objection::UnnoticedLoss(NodeId(1)));
        assert_eq!(check(&copy, &[(1, &with(&witness_of(2, &original), member(2, 50)))]), undecided);
        let witness = witness_of(1, &original);
        assert_eq!(check(&with(&witness, member(2, 50)), &[(1, &copy)]), undecided);
        assert_eq!(check(&with(&witness, member(3, 50)), &[(1, &copy)]), Ok(()));
    }

    // Guarantee (recovery): A member that has gone on together with one on an empty disk is not
    // forced beside a member that knows the former disk, even if its log is longer.
    #[test]
    fn the_companion_of_a_diverged_member_has_diverged_too() {
        let new_disk = started(8);
        let diverged = with(&new_disk, PeerData { is_recovering: true, is_diverged: true, ..member(3, 90) });
        let companion = with(&witness_of(1, &new_disk), member(3, 90));
        let witness = with(&witness_of(1, &started(7)), member(2, 50));
        // Without the diverged member, nothing says which of its two disks was the first.
        assert_eq!(check(&companion, &[(4, &witness)]), Err(Objection::OtherHistory(NodeId(4))));
        assert_eq!(check(&witness, &[(4, &companion)]), Err(Objection::OtherHistory(NodeId(4))));
        let both = BTreeMap::from([(NodeId(2), companion.clone()), (NodeId(4), witness.clone())]);
        assert_eq!(incomparable(&both), [NodeId(2), NodeId(4)].into());

        let mut members = BTreeMap::from([(NodeId(1), diverged), (NodeId(2), companion)]);
        mark_diverged(&mut members);
        assert_eq!(member_to_force(&members), Some(NodeId(2)), "nobody knows another disk of member 1");

        members.insert(NodeId(4), witness);
        mark_diverged(&mut members);
        assert_eq!(member_to_force(&members), Some(NodeId(4)));
        assert_eq!(incomparable(&members), BTreeSet::new());
        let own = members.remove(&NodeId(2)).unwrap();
        assert_eq!(check_force(NodeId(2), &own, &members), Err(Objection::Newer(NodeId(4))));
    }

    // Guarantee (recovery): While a member that has diverged on an older copy answers, its possible
    // companion is not forced beside a member that knows of that loss, only for its longer log.
    #[test]
    fn the_companion_of_an_older_copy_is_not_preferred_on_a_guess() {
        let mut original = started(7);
        let mut copy = original.clone();
        original.begin(2, 0);
        copy.begin(3, 0);
        let diverged = with(&copy, PeerData { is_recovering: true, is_diverged: true, ..member(3, 90) });
        let companion = with(&witness_of(1, &copy), member(3, 90));
        let witness = |term| with(&witness_of(1, &original), member(term, 50));

        let undecided = Err(Objection::OtherHistory(NodeId(4)));
        assert_eq!(check(&companion, &[(1, &diverged), (4, &witness(2))]), undecided);
        assert_eq!(check(&witness(2), &[(1, &diverged), (4, &companion)]), undecided);
        assert_eq!(check(&witness(4), &[(1, &diverged), (4, &companion)]), Ok(()));
        assert_eq!(check(&witness(4), &[(1, &diverged), (4, &witness(2))]), Ok(()));
    }

    #[test]
    fn a_longer_log_is_in_doubt_beside_an_unlisted_peer_that_does_not_list_the_member() {
        let unlisted = BTreeMap::from([(NodeId(4), Vec::new())]);
        let own = with(&started(7), PeerData { unlisted, ..member(3, 90) });
        let listed = [1, 2, 4].map(NodeId).into();
        // A member that is being forced tells no voters.
        let rival = PeerData { listed, voters: BTreeSet::new(), is_forcing: true, ..member(2, 50) };
        let mut added = with(&started(8), rival);
        assert_eq!(check(&own, &[(4, &added)]), Ok(()), "the addition is in the log, but not applied");
        added.listed.remove(&NodeId(2));
        assert_eq!(check(&own, &[(4, &added)]), Err(Objection::OtherHistory(NodeId(4))));
    }

    #[test]
    fn a_member_that_has_missed_the_recovery_of_a_third_has_the_same_history() {
        let behind = with(&witness_of(1, &started(7)), member(2, 50));
        let mut guard = started(100);
        guard.note_sighting(NodeId(1), started(8).lives.present(0), Index(60));
        assert_eq!(check(&with(&guard, member(3, 90)), &[(4, &behind)]), Ok(()));
    }

    fn members() -> impl Strategy<Value = BTreeMap<NodeId, PeerData>> {
        let one = (0..3_u64, 0..3_u64, 0..3_u8).prop_map(|(term, index, loss)| PeerData {
            is_recovering: loss > 0,
            is_diverged: loss > 1,
            ..member(term, index)
        });
        prop::collection::btree_map((1..=5_u64).prop_map(NodeId), one, 1..=5)
    }

    proptest! {
        // Guarantee (recovery): If all members get `--force-new-cluster` at once, at most one goes
        // ahead, and it is the one that the advice names.
        #[test]
        fn of_members_that_are_all_forced_only_the_advised_one_goes_ahead(mut members in members()) {
            let advised = member_to_force(&members);
            let has_entries = members.values().any(|member| member.last.is_some_and(|last| last.index.0 > 0));
            members.values_mut().for_each(|member| member.is_forcing = true);
            let mut accepted = Vec::new();
            for (id, own) in &members {
                let mut peers = members.clone();
                peers.remove(id);
                if check_force(*id, own, &peers).is_ok() {
                    accepted.push(*id);
                }
            }
            prop_assert_eq!(accepted.len(), usize::from(has_entries));
            prop_assert!(advised.is_none_or(|advised| accepted == [advised]));
        }
    }
}
