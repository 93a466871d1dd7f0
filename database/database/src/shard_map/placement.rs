//! Where shards go, and where they are cut.
//!
//! The rules are greedy. Consistent hashing would even out the number of shards and not their
//! bytes, and it knows neither zones nor where the data is now. The results depend on the
//! arguments alone, so members that are restored from one snapshot agree on them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
pub use synod_machine::NodeId;
use synod_storage::kv::successor;

use super::layout::{Aim, Layout, Member, Piece};
use super::{KEY_BYTES_MAX, SHARDS_MAX};

/// The number of shards that a member should hold. Members differ by up to one shard, so more
/// shards give a more even spread, and fewer let more requests stay within one shard.
const SHARDS_PER_MEMBER: usize = 8;
/// The number of samples that [`cut`] should get for each piece.
pub const SAMPLES_PER_PIECE: usize = 64;
/// The number of pieces whose first keys [`halve`] should get.
pub(crate) const HALVING_PIECES: usize = 64;
/// The fewest keys from which [`halve_changes`] finds a cut.
const CHANGED_KEYS_MIN: usize = 32;

/// A shard that is to be placed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The size of one copy.
    pub bytes: u64,
    /// Changes in a second.
    pub changes: u64,
    /// The members that hold it, or are going to. It costs nothing to place it there.
    pub holders: BTreeSet<NodeId>,
}

impl Load {
    /// A shard with these figures. A shard that is yet to be made has no holders.
    pub fn new(bytes: u64, changes: u64, holders: BTreeSet<NodeId>) -> Load {
        Load { bytes, changes, holders }
    }
}

/// The members that shall hold each shard: `copies` of them, or all if there are fewer.
///
/// `members` maps each member to its zone. A member whose zone is empty is a zone by itself. The
/// aims are, in this order:
///
/// 1. The copies of a shard are spread over the zones as evenly as possible.
/// 2. Two members differ by no more than the largest shard, as far as the zones allow it.
/// 3. Few bytes are copied, and none if the first two aims are met and every member has a shard.
/// 4. The members get equal shares of the changes.
///
/// The work of a `leader` for the log counts as bytes, so it gets fewer. That alone is no reason to
/// move anything, since leaders change.
pub fn place(
    shards: &[Load],
    members: &BTreeMap<NodeId, String>,
    copies: usize,
    leader: Option<NodeId>,
) -> Vec<BTreeSet<NodeId>> {
    let pieces = shards.iter().map(|load| Piece {
        bytes: load.bytes,
        changes: load.changes,
        replicas: load.holders.clone(),
        target: load.holders.clone(),
        ..Piece::default()
    });
    let members = members.iter().map(|(id, zone)| (*id, Member { zone: zone.clone(), ..Member::default() }));
    Layout::new(pieces.collect(), members.collect(), copies).spread(leader, Aim::Balance)
}

/// The number of shards that an even spread needs.
pub(crate) fn shards_wanted(members: usize, copies: usize) -> usize {
    if members > copies { (members * SHARDS_PER_MEMBER).div_ceil(copies.max(1)) } else { 1 }
}

/// For shards of these sizes, the number of pieces into which each should be cut before [`place`].
pub fn pieces(sizes: &[u64], members: usize, copies: usize) -> Vec<usize> {
    let total: u128 = sizes.iter().map(|bytes| u128::from(*bytes)).sum();
    let wanted = shards_wanted(members, copies);
    // The number of further shards that the map can have.
    let mut room = SHARDS_MAX.saturating_sub(sizes.len());
    let mut pieces = Vec::with_capacity(sizes.len());
    for bytes in sizes {
        // The shard is as large as `scaled / total` shards of the wanted size.
        let scaled = u128::from(*bytes) * wanted as u128;
        // Cuts are not exact. A shard that is a little too large must not be cut again each time,
        // so it is cut only above 1.5 times the wanted size.
        let is_large = 2 * scaled > 3 * total;
        let more = if is_large { room.min(scaled.div_ceil(total) as usize - 1) } else { 0 };
        room -= more;
        pieces.push(more + 1);
    }
    pieces
}

/// Cuts a shard that begins at `start` into at most `pieces` pieces of about equal size. Returns
/// the first key and the estimated bytes of each, beginning with `start`.
///
/// `samples` are keys that divide the shard's `bytes` evenly, in ascending order. A key with many
/// bytes may be among them several times. A cut is moved by up to a fifth of a piece if fewer
/// prefixes that end in `/` are then torn apart.
pub fn cut(start: &Bytes, bytes: u64, samples: &[Bytes], pieces: usize) -> Vec<(Bytes, u64)> {
    // Each of these keys begins an equal share of the bytes. Samples that are out of order are left
    // out.
    let mut keys = vec![start];
    for sample in samples {
        if keys.last().is_none_or(|last| *last <= sample) {
            keys.push(sample);
        }
    }
    let pieces = pieces.clamp(1, keys.len());
    // The number of samples by which a cut may be moved. With 100 keys and 4 pieces, the ideal cuts
    // are before the keys 25, 50 and 75, and each may be moved by 5.
    let reach = keys.len() / pieces / 5;
    // A first sample that is repeated is a large key, and the shard may have no key before it. A
    // cut there could leave the first piece empty.
    let first = if keys.get(1) == keys.get(2) { 2 } else { 1 };
    // The indexes in `keys` before which a cut is possible, because the key changes there.
    let places: Vec<usize> = (first..keys.len()).filter(|at| keys[at - 1] < keys[*at]).collect();

    let mut cuts = vec![Cut { key: start.clone(), at: 0, torn: 0 }];
    for piece in 1..pieces {
        let ideal = piece * keys.len() / pieces;
        if let Some(best) = best_cut(&keys, &places, ideal, reach)
            && cuts.last().is_none_or(|last| last.at < best.at)
        {
            cuts.push(best);
        }
    }

    let bytes_before = |at: usize| (u128::from(bytes) * at as u128 / keys.len() as u128) as u64;
    let ends = cuts.iter().skip(1).map(|next| next.at).chain([keys.len()]);
    cuts.iter()
        .zip(ends)
        .map(|(cut, end)| (cut.key.clone(), bytes_before(end) - bytes_before(cut.at)))
        .collect()
}

/// The cut at the place that tears the fewest prefixes, among those within `reach` of `ideal`. Of
/// equal ones it takes the nearest. `places` and `ideal` are indexes in `keys`.
fn best_cut(keys: &[&Bytes], places: &[usize], ideal: usize, reach: usize) -> Option<Cut> {
    let from = places.partition_point(|at| *at < ideal - reach);
    let to = places.partition_point(|at| *at <= ideal + reach);
    let cut_at = |at: &usize| Cut::between(keys[at - 1], keys[*at], *at);
    if from < to {
        return places[from..to].iter().map(cut_at).min_by_key(|cut| (cut.torn, cut.at.abs_diff(ideal)));
    }
    // Within a large key there is no place, so the cut goes to its nearer end.
    let ends = &places[from.saturating_sub(1)..places.len().min(to + 1)];
    ends.iter().map(cut_at).min_by_key(|cut| cut.at.abs_diff(ideal))
}

/// The key at which to split a shard in two, from keys that divide its bytes evenly. It tears as
/// few prefixes that end in `/` as it can, such as the kinds of Kubernetes, and leaves at least an
/// eighth on each side. If one key has too many of the bytes, the cut is just before that key, or
/// else just after it, so that its neighbours can move to other members. `None` if there are no
/// samples, or the key of the cut would be too long.
pub(crate) fn halve(start: &[u8], samples: &[Bytes]) -> Option<Bytes> {
    let margin = samples.len().div_ceil(8).max(1);
    let last = samples.len().checked_sub(margin)?;
    let middle = samples.len() / 2;
    let places = (margin..=last).filter(|at| samples[at - 1] < samples[*at]);
    let cuts = places.map(|at| Cut::between(&samples[at - 1], &samples[at], at));
    if let Some(best) = cuts.min_by_key(|cut| (cut.torn, cut.at.abs_diff(middle))) {
        return Some(best.key);
    }

    // All samples between the margins are the same key.
    let large = &samples[middle];
    let beside = if large[..] > *start { large.clone() } else { successor(large) };
    (beside.len() <= KEY_BYTES_MAX).then_some(beside)
}

/// The key at which to split a busy shard, from the keys of some of its changes, the oldest first.
/// There is none if one key has nearly all changes. Nor is there one for ascending keys, as in a
/// queue, whose future changes would all be in one part.
pub(crate) fn halve_changes(changed: &[Bytes]) -> Option<Bytes> {
    if changed.len() < CHANGED_KEYS_MIN {
        return None;
    }
    let mut sorted = changed.to_vec();
    sorted.sort();
    let cut = halve(b"", &sorted)?;
    // Whether each side of the cut has at least a sixteenth of these keys.
    let is_divided = |keys: &[Bytes]| {
        let below = keys.iter().filter(|key| **key < cut).count();
        below.min(keys.len() - below) >= keys.len().div_ceil(16)
    };
    let (older, newer) = changed.split_at(changed.len() / 2);
    (is_divided(older) && is_divided(newer)).then_some(cut)
}

/// A place at which a shard can be cut.
struct Cut {
    /// The first key of the piece after it.
    key: Bytes,
    /// The number of samples before it.
    at: usize,
    /// The number of prefixes ending in `/` that have keys on both sides.
    torn: usize,
}

impl Cut {
    /// The cut at a short prefix of `key` that is above `before`. The prefix ends at the first `/`
    /// beyond their common bytes, or else at the first byte that differs. `before` must be below
    /// `key`. Between `/r/nodes/7` and `/r/pods/1`, the cut is at `/r/pods/` and tears two
    /// prefixes, `/` and `/r/`.
    fn between(before: &[u8], key: &Bytes, at: usize) -> Cut {
        let common = before.iter().zip(key).take_while(|(one, other)| one == other).count();
        let slash = key[common..].iter().position(|byte| *byte == b'/');
        let torn = key[..common].iter().filter(|byte| **byte == b'/').count();
        Cut { key: key.slice(..=common + slash.unwrap_or(0)), at, torn }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MB: u64 = 1 << 20;

    /// Members 0, 1, ... in these zones; zone 0 stands for none.
    fn members(zones: &[u8]) -> BTreeMap<NodeId, String> {
        let name = |zone: &u8| if *zone == 0 { String::new() } else { zone.to_string() };
        (0..).map(NodeId).zip(zones.iter().map(name)).collect()
    }

    fn loads() -> impl Strategy<Value = Vec<Load>> {
        let holders = prop::collection::btree_set((0..10_u64).prop_map(NodeId), 0..5);
        let load =
            (1..40_u64, 0..3_u64, holders).prop_map(|(size, rate, at)| Load::new(size * MB, rate * 100, at));
        prop::collection::vec(load, 1..24)
    }

    fn moved_to(shards: &[Load], targets: &[BTreeSet<NodeId>]) -> Vec<Load> {
        shards.iter().zip(targets).map(|(shard, at)| Load { holders: at.clone(), ..shard.clone() }).collect()
    }

    fn sum(shards: &[Load], member: NodeId, figure: fn(&Load) -> u64) -> u64 {
        shards.iter().filter(|shard| shard.holders.contains(&member)).map(figure).sum()
    }

    proptest! {
        // Guarantee (shards): The replicas of a shard are in as many zones as possible.
        #[test]
        fn copies_are_spread_over_zones_and_bytes_over_members(
            shards in loads(), zones in prop::collection::vec(0..4_u8, 1..10), copies in 1..5_usize,
        ) {
            let members = members(&zones);
            let placed = moved_to(&shards, &place(&shards, &members, copies, None));
            let zone = |id: &NodeId| (&members[id], members[id].is_empty().then_some(*id));
            let all_zones = members.keys().map(zone).collect::<BTreeSet<_>>().len();
            for Load { holders, .. } in &placed {
                prop_assert_eq!(holders.len(), copies.min(members.len()));
                let used: BTreeSet<_> = holders.iter().map(zone).collect();
                prop_assert_eq!(used.len(), copies.min(all_zones));
            }
            let largest = shards.iter().map(|shard| shard.bytes).max().unwrap_or(0);
            let bytes = |member: &NodeId| sum(&placed, *member, |shard| shard.bytes);
            for (one, its_zone) in &members {
                for (other, _) in members.iter().filter(|(_, zone)| *zone == its_zone) {
                    prop_assert!(bytes(one) <= bytes(other) + largest);
                }
            }
        }

        // Guarantee (shards): Rebalancing a balanced cluster moves nothing.
        #[test]
        fn a_placement_is_stable_under_any_leader(
            shards in loads(), zones in prop::collection::vec(0..4_u8, 1..10), copies in 1..5_usize,
        ) {
            let targets = place(&shards, &members(&zones), copies, Some(NodeId(0)));
            let leader = NodeId(targets.iter().any(|target| target.contains(&NodeId(0))).into());
            let again = place(&moved_to(&shards, &targets), &members(&zones), copies, Some(leader));
            prop_assert_eq!(again, targets);
            let targets = place(&shards, &members(&zones), copies, None);
            for leader in [None, Some(NodeId(1))] {
                prop_assert_eq!(&place(&moved_to(&shards, &targets), &members(&zones), copies, leader), &targets);
            }
        }

        #[test]
        fn only_a_new_member_receives(shards in loads(), count in 3..9_usize, copies in 1..4_usize) {
            let before = place(&shards, &members(&vec![0; count]), copies, None);
            let after = place(&moved_to(&shards, &before), &members(&vec![0; count + 1]), copies, None);
            for (before, after) in before.iter().zip(&after) {
                prop_assert!(after.difference(before).all(|member| *member == NodeId(count as u64)));
            }
        }

        #[test]
        fn cuts_ascend_and_keep_all_bytes(
            samples in prop::collection::vec("[ab/]{0,5}", 0..60), start in "[ab/]{0,2}", pieces in 0..20_usize,
        ) {
            let (start, samples) = (Bytes::from(start), Vec::from_iter(samples.into_iter().map(Bytes::from)));
            let cuts = cut(&start, 1_000, &samples, pieces);
            prop_assert!(cuts[0].0 == start && cuts.len() <= pieces.max(1));
            prop_assert!(cuts.is_sorted_by(|one, next| one.0 < next.0));
            prop_assert_eq!(cuts.iter().map(|(_, bytes)| bytes).sum::<u64>(), 1_000);
        }
    }

    #[test]
    fn empty_shards_are_spread_by_number_and_the_leader_gets_the_fewest() {
        let members = members(&[0; 9]);
        let shards = vec![Load::new(0, 0, members.keys().copied().collect()); 24];
        let placed = moved_to(&shards, &place(&shards, &members, 3, Some(NodeId(0))));
        let counts: Vec<u64> = members.keys().map(|member| sum(&placed, *member, |_| 1)).collect();
        assert!(counts[0] <= 3 && counts[1..].iter().all(|count| (8..=9).contains(count)), "{counts:?}");
    }

    #[test]
    fn busy_shards_go_to_different_members() {
        let shards: Vec<Load> = [900, 0, 900, 0].map(|rate| Load::new(MB, rate, BTreeSet::new())).into();
        let placed = moved_to(&shards, &place(&shards, &members(&[0; 2]), 1, None));
        assert_eq!(sum(&placed, NodeId(0), |shard| shard.changes), 900);
    }

    #[test]
    fn only_large_shards_are_cut() {
        assert_eq!(pieces(&[900], 9, 3), [24]);
        assert_eq!(pieces(&[900], 3, 3), [1]);
        assert_eq!(pieces(&[0], 9, 3), [1]);
        assert_eq!(pieces(&[14, 1, 145], 6, 3), [1, 1, 15]);
        let mut sizes = vec![0; SHARDS_MAX - 2];
        sizes[0] = 900;
        assert_eq!(pieces(&sizes, 9, 3).iter().sum::<usize>(), SHARDS_MAX);
    }

    // Guarantee (shards): One large value does not spoil the cuts or the sizes of the other shards.
    #[test]
    fn a_large_key_gets_a_piece_of_its_own() {
        let small = |prefix: &'static str| (0..20).map(move |n| Bytes::from(format!("{prefix}{n:02}")));
        let samples: Vec<Bytes> =
            small("a").skip(1).chain(vec!["big".into(); 60]).chain(small("c")).collect();
        let cuts = cut(&Bytes::new(), 100, &samples, 10);
        assert_eq!(Vec::from_iter(cuts.iter().map(|(_, bytes)| *bytes)), [10, 10, 60, 10, 10]);
        let halved = ["a", "big"].map(|start| halve(start.as_bytes(), &vec!["big".into(); 63]));
        assert_eq!(halved, ["big", "big\0"].map(|key| Some(key.into())));
    }

    #[test]
    fn a_shard_is_halved_between_kinds_if_it_can_be() {
        let keys =
            |kind: &'static str, count| (0..count).map(move |n| Bytes::from(format!("/r/{kind}/{n:02}")));
        let halved =
            |events, pods| halve(b"", &Vec::from_iter(keys("events", events).chain(keys("pods", pods))));
        assert_eq!([halved(50, 13), halved(60, 3)], ["/r/pods/", "/r/events/31"].map(|key| Some(key.into())));
    }

    #[test]
    fn changes_are_halved_only_if_both_parts_will_have_some() {
        let keys =
            |number: fn(u32) -> u32| Vec::from_iter((0..64).map(|n| format!("k{:02}", number(n)).into()));
        assert_eq!(halve_changes(&keys(|n| n % 16)), Some("k08".into()));
        assert_eq!(halve_changes(&keys(|n| n)), None, "a queue");
        assert_eq!(halve_changes(&keys(|_| 7)), None, "a single key");
        assert_eq!(halve_changes(&keys(|n| n % 16)[..16]), None, "too few samples");
    }

    #[test]
    fn a_cut_prefers_the_start_of_a_resource() {
        let keys =
            |prefix: &'static str, count| (0..count).map(move |n| format!("/r/{prefix}/{n:02}x").into());
        let samples: Vec<Bytes> = keys("nodes", 17).chain(keys("pods", 30)).collect();
        let cuts = cut(&Bytes::new(), 48, &samples, 3);
        assert_eq!(cuts, [("".into(), 18), ("/r/pods/".into(), 14), ("/r/pods/14".into(), 16)]);
    }
}
