//! The places of all replicas, and the one measure by which they improve. The planner, the commands
//! of `synod shard` and a restore all place shards with it, so none of them undoes the others.
//!
//! The measure has one figure for each [`Aim`], and an earlier aim outweighs all later ones. A
//! replica moves only if that lowers the measure, so the moves end. The search is greedy, and its
//! result depends on the arguments alone. This file has the [`Layout`] and records its moves.
//! `measure.rs` says what a move is worth, `rules.rs` what forbids it, and `search.rs` finds moves.
//!
//! A shard is named by its *rank*, its place in the map, and a member by its place in
//! `Layout::shares`. A move takes a replica from a *giver* to a *taker*.
//!
//! A shard has two sizes: its bytes *now*, and its *peak* just before a compaction. A member's
//! *fill* is the size of its shards as a share of its quota, and the *gap* between two members is
//! the difference of their fills. A member is *tight* if it is much fuller than the mean. With a
//! mean fill of 60%, 40% are free, and a member with less than 24% free (60% of that) is tight.

mod measure;
mod rules;
mod search;

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use crate::ShardFlaw;

/// A member without a quota counts as one with at least this quota, in bytes.
pub(super) const QUOTA_ASSUMED: u64 = 8 << 30;
/// Fills are fixed-point numbers. This is one percent of a quota.
const PERCENT: i128 = 1 << 36;
const FULL: i128 = 100 * PERCENT;
/// No member gets a copy that fills it beyond this.
pub const FILL_PERCENT_MAX: i128 = 90;
const FILL_MAX: i128 = FILL_PERCENT_MAX * PERCENT;
/// A member is *tight* above this fill, if its free share is also below `FREE_PERCENT_MIN` percent
/// of the mean free share. Above `FILL_MAX` it is always tight.
const TIGHT: i128 = 70 * PERCENT;
const FREE_PERCENT_MIN: i128 = 60;
/// While a zone is out, a member gives up *spare* copies above this fill. Those are copies that a
/// shard does not need for its majority, and that share their zone with another copy.
const SPARE_FILL_MAX: i128 = 80 * PERCENT;
/// Members whose fills differ by less are even. A shard gives up a zone only for twice this gap.
const GAP_MIN: i128 = 6 * PERCENT;
/// For each other member, the leader's work for the log equals the work of storing this part of the
/// keys: one in 15, as measured with values of 256 bytes.
const LOG_WORK_DIVISOR: i128 = 15;
/// A smaller shard counts as this large, so that empty shards are spread by their number.
const PEAK_BYTES_MIN: u64 = 64 << 10;
/// A larger shard counts as this large, so that no square overflows.
const BYTES_MAX: u64 = 1 << 44;

/// The places in [`Sizes`] of the present bytes, and of those before the next compaction.
const NOW: usize = 0;
const PEAK: usize = 1;
type Sizes = [i128; 2];

/// What a move is for, from the most to the least important.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Aim {
    /// Each shard has all its copies.
    Copies,
    /// No shard is at a member that is leaving.
    Evacuation,
    /// No member is tight.
    Room,
    /// No member is tight when its history is at its peak.
    RoomAtPeak,
    /// Few copies of a shard share a zone.
    Zones,
    /// The members are equally full.
    Balance,
    /// No member has far more changes than the others. The measure has no figure for it.
    Load,
}

impl Aim {
    /// The place in [`Sizes`] of the bytes that this aim goes by.
    fn when(self) -> usize {
        if self == Aim::Room { NOW } else { PEAK }
    }
}

/// When a member takes further shards, from the most to the least willing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takes {
    #[default]
    Always,
    /// For a missing copy or a nearly full member, because it has failed lately.
    IfNeeded,
    /// For a shard without a majority or with a single copy, because it is about to go.
    ForMajority,
    Never,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Empty for a member that is a zone by itself.
    pub zone: String,
    /// 0 for none.
    pub quota_bytes: u64,
    /// The most bytes that its disk or its alarm allows, if they set a bound.
    pub room_bytes: Option<u64>,
    pub takes: Takes,
    pub is_leaving: bool,
    /// Whether it refuses copies, whatever its shards add up to.
    pub lacks_room: bool,
}

impl Member {
    /// The lower of its quota and its room, in bytes; 0 for no limit.
    pub fn limit_bytes(&self) -> u64 {
        match self.room_bytes.map(|bytes| bytes.max(1)) {
            Some(room) if self.quota_bytes == 0 || room < self.quota_bytes => room,
            _ => self.quota_bytes,
        }
    }
}

/// A shard that is to be placed.
#[derive(Clone, Debug, Default)]
pub struct Piece {
    pub bytes: u64,
    pub peak_bytes: u64,
    /// Changes in a second.
    pub changes: u64,
    /// The members that would not have to copy it.
    pub replicas: BTreeSet<NodeId>,
    /// Its places so far. Those that are not among the members of the layout are lost.
    pub target: BTreeSet<NodeId>,
    /// Whether it has no sound replica from which to copy.
    pub lacks_source: bool,
    /// Whether half of its replicas or more are absent.
    pub lacks_majority: bool,
    pub has_one_copy: bool,
    /// Whether an operator has chosen its places.
    pub is_pinned: bool,
}

/// A new copy of a shard, or a moved one. Members are named by their places in [`Layout::shares`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub rank: usize,
    /// `None` for a further copy.
    pub from: Option<usize>,
    pub to: usize,
}

/// An aim that a shard misses, with the moves of which one would serve it.
pub(super) struct Need {
    pub aim: Aim,
    pub moves: Vec<Move>,
}

/// A placement in the making.
#[derive(Clone, Default)]
pub struct Layout {
    /// The members, by ascending id.
    pub(super) shares: Vec<Share>,
    /// The shards, by rank.
    pub(super) pieces: Vec<Piece>,
    /// For each shard, the places in `shares` of the members that hold it after the moves.
    pub(super) targets: Vec<Vec<usize>>,
    /// The moves so far, the oldest first.
    pub(super) moves: Vec<Move>,
    pub(super) flaw: Option<ShardFlaw>,
    /// Whether a zone is *out*: it has no member that takes shards now. See
    /// [`Layout::is_spare_in_vain`].
    pub(super) is_zone_out: bool,
    sizes: Vec<Sizes>,
    copies: usize,
    /// The gap between two fills that is worth a copy.
    tolerance: i128,
    /// For a command, the peak size of the largest shard: an operator wants the members as even as
    /// that allows. `None` for the planner.
    largest_peak: Option<i128>,
}

/// A member's part of a [`Layout`].
#[derive(Clone, Default)]
pub(super) struct Share {
    pub id: NodeId,
    pub member: Member,
    /// The shards whose targets have this member.
    pub ranks: BTreeSet<usize>,
    /// The changes of these shards in a second.
    pub changes: i128,
    /// The bytes at which it is full; never 0.
    quota: i128,
    bytes: Sizes,
    /// The bytes above which it is tight.
    bound: Sizes,
    /// A leader's work for the log, as bytes.
    log_work: i128,
    /// Whether it has to copy something anyway.
    is_receiving: bool,
}

impl Share {
    pub fn is_tight(&self) -> bool {
        self.bytes[NOW] > self.bound[NOW] || self.bytes[PEAK] > self.bound[PEAK]
    }

    pub fn is_nearly_full(&self) -> bool {
        self.fill(self.bytes[NOW]) > FILL_MAX
    }

    fn fill(&self, bytes: i128) -> i128 {
        bytes * FULL / self.quota
    }
}

impl Layout {
    pub fn new(pieces: Vec<Piece>, members: BTreeMap<NodeId, Member>, copies: usize) -> Layout {
        let sizes = sizes_of(&pieces, &members);
        let total = [NOW, PEAK].map(|when| sizes.iter().map(|sizes| sizes[when]).sum::<i128>());

        // A member without a quota is never more than half full.
        let unlimited = (2 * total[PEAK]).max(QUOTA_ASSUMED.into());
        let quota_of = |member: &Member| match member.limit_bytes() {
            0 => unlimited,
            limit if member.quota_bytes == 0 => unlimited.min(limit.into()),
            limit => limit.into(),
        };
        let room: i128 = members.values().filter(|member| !member.is_leaving).map(quota_of).sum();
        let mean_fill = total.map(|bytes| bytes * copies.min(members.len()) as i128 * FULL / room.max(1));
        let tight_fill =
            mean_fill.map(|mean| (FULL - (FULL - mean) * FREE_PERCENT_MIN / 100).clamp(TIGHT, FILL_MAX));

        let targets = vec![Vec::new(); pieces.len()];
        let tolerance = GAP_MIN.max(mean_fill[PEAK] / 5);
        let mut layout = Layout { pieces, targets, sizes, copies, tolerance, ..Layout::default() };
        for (id, member) in members {
            let quota = quota_of(&member);
            let bound = tight_fill.map(|fill| quota * fill / FULL);
            layout.shares.push(Share { id, member, quota, bound, ..Share::default() });
        }

        for rank in layout.ranks() {
            for id in layout.pieces[rank].target.clone() {
                if let Ok(at) = layout.shares.binary_search_by_key(&id, |share| share.id) {
                    layout.shift(rank, None, Some(at));
                }
            }
        }
        layout
    }

    fn is_for_command(&self) -> bool {
        self.largest_peak.is_some()
    }

    /// Counts the leader's work for the log as bytes, unless room matters more than speed.
    pub(super) fn with_log_work_of(mut self, leader: Option<NodeId>) -> Layout {
        let total: i128 = self.sizes.iter().map(|sizes| sizes[PEAK]).sum();
        let others = self.shares.len() as i128 - 1;
        let work = if self.is_roomy() { total * others / LOG_WORK_DIVISOR } else { 0 };
        if let Some(share) = self.shares.iter_mut().find(|share| Some(share.id) == leader) {
            share.log_work = work;
        }
        self
    }

    pub(super) fn make(&mut self, the_move: Move) {
        self.shares[the_move.to].is_receiving |= !self.holds(the_move.to, the_move.rank);
        self.shift(the_move.rank, the_move.from, Some(the_move.to));
        self.moves.push(the_move);
    }

    /// Takes back all moves but the first ones.
    pub(super) fn keep_moves(&mut self, count: usize) {
        for Move { rank, from, to } in self.moves.split_off(count).into_iter().rev() {
            self.shift(rank, Some(to), from);
        }
    }

    /// Takes a shard from one member and gives it to another, without recording a move.
    fn shift(&mut self, rank: usize, from: Option<usize>, to: Option<usize>) {
        self.targets[rank].retain(|at| Some(*at) != from);
        self.targets[rank].extend(to);
        for (at, sign) in [(from, -1), (to, 1)] {
            let Some(at) = at else { continue };
            let share = &mut self.shares[at];
            share.bytes = [NOW, PEAK].map(|when| share.bytes[when] + sign * self.sizes[rank][when]);
            share.changes += sign * i128::from(self.pieces[rank].changes);
            let has_changed = if sign > 0 { share.ranks.insert(rank) } else { share.ranks.remove(&rank) };
            assert!(has_changed, "expected a move from a holder to another member, found {from:?} to {to:?}");
        }
    }

    pub(super) fn ranks(&self) -> std::ops::Range<usize> {
        0..self.pieces.len()
    }

    pub(super) fn target(&self, rank: usize) -> BTreeSet<NodeId> {
        self.targets[rank].iter().map(|at| self.shares[*at].id).collect()
    }

    /// The moves of a shard to all members that are not in its target.
    pub(super) fn moves_of(&self, rank: usize, from: Option<usize>) -> impl Iterator<Item = Move> {
        let others = (0..self.shares.len()).filter(move |at| !self.targets[rank].contains(at));
        others.map(move |to| Move { rank, from, to })
    }

    /// The number of copies of a shard in a member's zone, apart from the one at `ignored`.
    fn neighbours(&self, rank: usize, member: usize, ignored: Option<usize>) -> i128 {
        let zone = &self.shares[member].member.zone;
        if zone.is_empty() {
            return 0;
        }
        let others = self.targets[rank].iter().filter(|at| Some(**at) != ignored);
        others.filter(|at| self.shares[**at].member.zone == *zone).count() as i128
    }

    /// Whether a member is a replica of a shard already, so that it would not have to copy it.
    fn holds(&self, member: usize, rank: usize) -> bool {
        self.pieces[rank].replicas.contains(&self.shares[member].id)
    }

    /// The leader gets a smaller share only while no member is more than half full.
    fn is_roomy(&self) -> bool {
        self.shares.iter().all(|share| share.bytes[PEAK] <= share.quota / 2)
    }
}

/// The sizes with which the pieces count.
fn sizes_of(pieces: &[Piece], members: &BTreeMap<NodeId, Member>) -> Vec<Sizes> {
    // The least peak, taken for every shard, adds up to at most a 64th of any quota.
    let quotas = members.values().map(|member| member.quota_bytes).filter(|quota| *quota > 0);
    let peak_min = quotas.map(|quota| quota / 64 / (pieces.len() as u64 + 1)).fold(PEAK_BYTES_MIN, u64::min);

    let sizes = pieces.iter().map(|piece| {
        let peak = piece.peak_bytes.max(piece.bytes).max(peak_min);
        [piece.bytes, peak].map(|bytes| i128::from(bytes.clamp(1, BYTES_MAX)))
    });
    sizes.collect()
}

/// Whether a zone has members, and none that serves. Each item has a member's zone, and whether it
/// serves.
pub(super) fn lacks_a_zone<'z>(members: impl Iterator<Item = (&'z String, bool)>) -> bool {
    let mut zones = BTreeMap::<&String, bool>::new();
    for (zone, serves) in members.filter(|(zone, _)| !zone.is_empty()) {
        *zones.entry(zone).or_default() |= serves;
    }
    zones.values().any(|serves| !serves)
}
