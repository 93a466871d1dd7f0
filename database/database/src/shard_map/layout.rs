//! The places of all replicas, and the one measure by which they improve. The planner, the commands
//! of `synod shard` and a restore all place shards with it, so none of them undoes the others.
//!
//! The measure has one figure for each [`Aim`], and an earlier aim outweighs all later ones. A
//! replica moves only if that lowers the measure, so the moves end. The search is greedy, and its
//! result depends on the arguments alone.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use self::Aim::{Balance, Copies, Evacuation, Room, RoomAtPeak, Zones};
use crate::ShardFlaw;

/// A member without a quota counts as one with at least this quota, in bytes.
pub(super) const QUOTA_ASSUMED: u64 = 8 << 30;
/// A *fill* is a share of a member's quota, of which these are one percent and all.
const PERCENT: i128 = 1 << 36;
const FULL: i128 = 100 * PERCENT;
/// No member gets a copy that fills it beyond this.
pub const FILL_PERCENT_MAX: i128 = 90;
const FILL_MAX: i128 = FILL_PERCENT_MAX * PERCENT;
/// A member is *tight* above this fill, if it also has less than this part of the mean free room.
const TIGHT: i128 = 70 * PERCENT;
const FREE_PERCENT_MIN: i128 = 60;
/// A preference leaves a member so far from being tight, or a little growth would undo the move.
const MARGIN: i128 = 3 * PERCENT;
/// While a zone is out, a member gives up spare copies above this fill.
const SHED: i128 = 80 * PERCENT;
/// Members whose fills differ by less are even. A shard gives up a zone only for twice this gap.
const GAP_MIN: i128 = 6 * PERCENT;
/// For each other member, the leader's work for the log equals the work of storing this part of the
/// keys: one in 15, as measured with values of 256 bytes.
const LOG_WORK_DIVISOR: i128 = 15;
/// A smaller shard counts as this large, so that empty shards are spread by their number.
const PEAK_BYTES_MIN: u64 = 64 << 10;
/// A larger shard counts as this large, so that no square overflows.
const BYTES_MAX: u64 = 1 << 44;
/// The search for room takes long, so a pass gives up after failing for so many shards.
const FAILED_SEARCHES_MAX: usize = 8;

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
    fn when(self) -> usize {
        if self == Room { NOW } else { PEAK }
    }
}

/// When a member takes further shards.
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
    pub lacks_source: bool,
    pub lacks_majority: bool,
    pub has_one_copy: bool,
    /// Whether an operator has chosen its places.
    pub is_pinned: bool,
}

/// A new copy of a shard, or a moved one. Members are named by their places in [`Layout::shares`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub rank: usize,
    pub from: Option<usize>,
    pub to: usize,
}

/// A placement in the making.
#[derive(Clone, Default)]
pub struct Layout {
    pub(super) shares: Vec<Share>,
    pub(super) pieces: Vec<Piece>,
    pub(super) targets: Vec<Vec<usize>>,
    pub(super) moves: Vec<Move>,
    pub(super) flaw: Option<ShardFlaw>,
    /// Whether a zone has no member that takes shards now. See [`Layout::is_spare_in_vain`].
    pub(super) is_zone_out: bool,
    sizes: Vec<Sizes>,
    copies: usize,
    /// The gap between two fills that is worth a copy.
    tolerance: i128,
    /// The size of the largest shard, if an operator wants the members as even as that allows.
    precision: Option<i128>,
}

/// A member's part of a [`Layout`].
#[derive(Clone, Default)]
pub(super) struct Share {
    pub id: NodeId,
    pub member: Member,
    pub ranks: BTreeSet<usize>,
    pub changes: i128,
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
        let quotas = members.values().map(|member| member.quota_bytes).filter(|quota| *quota > 0);
        let least = quotas.map(|quota| quota / 64 / (pieces.len() as u64 + 1)).fold(PEAK_BYTES_MIN, u64::min);
        let sizes = pieces.iter().map(|piece| [piece.bytes, piece.peak_bytes.max(piece.bytes).max(least)]);
        let sizes = Vec::from_iter(sizes.map(|both| both.map(|bytes| i128::from(bytes.clamp(1, BYTES_MAX)))));
        let total = [NOW, PEAK].map(|when| sizes.iter().map(|sizes| sizes[when]).sum::<i128>());
        // A member without a quota is never more than half full.
        let unlimited = (2 * total[PEAK]).max(QUOTA_ASSUMED.into());
        let quota = |it: &Member| match it.limit_bytes() {
            0 => unlimited,
            limit if it.quota_bytes == 0 => unlimited.min(limit.into()),
            limit => limit.into(),
        };
        let room: i128 = members.values().filter(|member| !member.is_leaving).map(quota).sum();
        let mean = total.map(|bytes| bytes * copies.min(members.len()) as i128 * FULL / room.max(1));
        let tight = mean.map(|mean| (FULL - (FULL - mean) * FREE_PERCENT_MIN / 100).clamp(TIGHT, FILL_MAX));
        let (targets, tolerance) = (vec![Vec::new(); pieces.len()], GAP_MIN.max(mean[PEAK] / 5));
        let mut layout = Layout { pieces, targets, sizes, copies, tolerance, ..Layout::default() };
        for (id, member) in members {
            let (quota, bound) = (quota(&member), tight.map(|fill| quota(&member) * fill / FULL));
            layout.shares.push(Share { id, member, quota, bound, ..Share::default() });
        }
        for rank in layout.ranks() {
            for id in layout.pieces[rank].target.clone() {
                layout.shift(rank, None, layout.shares.binary_search_by_key(&id, |share| share.id).ok());
            }
        }
        layout
    }

    /// The targets of a command, for the aims up to `last`. A shard has too few members if there is
    /// no room for more. A `leader` gets less, but nothing moves only because it has changed.
    pub fn spread(mut self, leader: Option<NodeId>, last: Aim) -> Vec<BTreeSet<NodeId>> {
        self.precision = self.sizes.iter().map(|sizes| sizes[PEAK]).max();
        for rank in Vec::from_iter(self.ranks().filter(|rank| self.targets[*rank].len() > self.copies)) {
            self.targets[rank].clone().into_iter().for_each(|at| self.shift(rank, Some(at), None));
        }
        let under = |leader, moves_max| self.clone().sparing(leader).improved(last, moves_max);
        let holders = self.shares.iter().filter(|share| leader.is_some() && !share.ranks.is_empty());
        let mut formers = holders.map(|share| Some(share.id)).chain([None]).map(|former| under(former, 1));
        let best = formers.find(|layout| layout.moves.is_empty());
        let best = best.or_else(|| Some(under(leader, usize::MAX)).filter(Layout::is_roomy));
        let best = best.unwrap_or_else(|| under(None, usize::MAX));
        best.ranks().map(|rank| best.target(rank)).collect()
    }

    /// Counts the leader's work for the log as bytes, unless room matters more than speed.
    pub(super) fn sparing(mut self, leader: Option<NodeId>) -> Layout {
        let total: i128 = self.sizes.iter().map(|sizes| sizes[PEAK]).sum();
        let work = total * (self.shares.len() as i128 - 1) / LOG_WORK_DIVISOR * i128::from(self.is_roomy());
        self.shares.iter_mut().filter(|share| Some(share.id) == leader).for_each(|it| it.log_work = work);
        self
    }

    /// Makes the moves for the aims up to `last`, but none by size once there are `moves_max`.
    pub(super) fn improved(mut self, last: Aim, moves_max: usize) -> Layout {
        // A zone is given up only for bytes that are there, and the last but one as a last resort.
        let tries = [(last, 0), (Room, self.copies as i128 - 2), (Room, i128::MAX)];
        let by_size = |it: &Self| tries.into_iter().find_map(|(last, most)| it.move_by_size(last, most));
        let mut made = None;
        while made.replace(self.moves.len()) != made {
            self.complete();
            for rank in self.ranks().filter(|_| last >= Zones) {
                self.make(self.best(self.moves_apart(rank).filter(|it| self.is_worthwhile(*it, last))));
            }
            while self.moves.len() < moves_max && self.make(by_size(&self)) {}
        }
        self
    }

    /// Makes the missing copies, first where there are fewest. Then it empties the leaving members.
    fn complete(&mut self) {
        let mut ranks = Vec::from_iter(self.ranks().filter(|rank| !self.pieces[*rank].lacks_source));
        // The light shards come last, to even out the differences that the heavy ones leave.
        ranks.sort_by_key(|rank| Reverse((self.shared_changes(*rank), self.sizes[*rank][PEAK])));
        let (mut wanted, mut failures, copies) = (Vec::new(), 0, self.copies.min(self.shares.len()));
        for rank in ranks {
            wanted.extend((self.targets[rank].len()..copies).map(|found| (found, Copies, rank, None)));
            let leavers = self.targets[rank].iter().filter(|at| self.shares[**at].member.is_leaving);
            wanted.extend(leavers.map(|at| (copies, Evacuation, rank, Some(*at))));
        }
        // A command needs all copies, so their order is free.
        wanted.sort_by_key(|(found, ..)| self.precision.map_or(*found, |_| 0));
        for (_, aim, rank, from) in wanted {
            let moves = Vec::from_iter(self.moves_of(rank, from).filter(|it| self.is_welcome(*it, aim)));
            let is_made = self.make(self.best(moves.iter().copied().filter(|it| self.has_room(*it))));
            // To make way for a copy that can wait would only turn other copies into spare ones.
            if !is_made && failures < FAILED_SEARCHES_MAX && !moves.is_empty() && !self.can_wait(rank) {
                failures += usize::from(!moves.into_iter().any(|it| self.make_way_for(it, aim)));
            }
        }
    }

    /// Makes a move if other shards can leave its receiver. Those with room may have this shard.
    fn make_way_for(&mut self, wanted: Move, aim: Aim) -> bool {
        let (made, taker) = (self.moves.len(), &self.shares[wanted.to]);
        let mut others = Vec::from_iter(taker.ranks.iter().copied().filter(|_| !taker.member.is_leaving));
        others.retain(|rank| !self.pieces[*rank].lacks_source && !self.pieces[*rank].lacks_majority);
        others.sort_by_key(|rank| (self.pieces[*rank].is_pinned, Reverse(self.sizes[*rank][NOW])));
        for rank in others {
            let moves = self.moves_of(rank, Some(wanted.to));
            self.make(self.best(moves.filter(|it| self.is_welcome(*it, aim) && self.has_room(*it))));
            if self.has_room(wanted) {
                return self.make(Some(wanted));
            }
        }
        self.keep_moves(made);
        false
    }

    /// A replica to move, from as full a member as possible to as empty a one as possible. If it
    /// gives up a zone, it joins at most `neighbours_max` copies in its new one.
    pub(super) fn move_by_size(&self, last: Aim, neighbours_max: i128) -> Option<Move> {
        let mut members = Vec::from_iter(self.shares.iter().enumerate());
        members.sort_by_cached_key(|(_, share)| share.fill(self.level(share, Balance, false)));
        let givers = members.iter().rev().filter(|(_, share)| last == Balance || share.is_tight());
        let mut pairs = givers.flat_map(|giver| members.iter().map(move |taker| (*giver, *taker)));
        pairs.find_map(|((from, giver), (to, taker))| {
            let gap = self.gap(giver, taker, Room).max(self.gap(giver, taker, RoomAtPeak));
            let is_uneven = gap > GAP_MIN || self.precision.is_some() || self.flaw.is_some();
            let ranks = is_uneven.then(|| giver.ranks.difference(&taker.ranks))?;
            let moves = ranks.map(|&rank| Move { rank, from: Some(from), to });
            let may_crowd = |it: &Move| self.neighbours(it.rank, to, it.from) <= neighbours_max;
            let moves = moves.filter(|it| may_crowd(it) || self.crowding(*it) <= 0);
            self.best(moves.filter(|it| self.is_worthwhile(*it, last)))
        })
    }

    /// The measure: the change that a move makes to the figure of each aim after the first two.
    fn effect(&self, it: Move) -> [(Aim, i128); 4] {
        let change = |aim: Aim, at: usize, is_taker| {
            let share = &self.shares[at];
            let bound = if aim == Balance { 0 } else { share.bound[aim.when()] };
            // A sum of such squares is least when the fills are equal.
            let square = |bytes: i128| ((bytes - bound).max(0).pow(2) << 12) / share.quota;
            let (bytes, size) = (self.level(share, aim, is_taker), self.sizes[it.rank][aim.when()]);
            square(if is_taker { bytes + size } else { bytes - size }) - square(bytes)
        };
        [Room, RoomAtPeak, Zones, Balance].map(|aim| match aim {
            Zones => (aim, self.crowding(it)),
            Room | RoomAtPeak if self.flaw == Some(ShardFlaw::PlannerPrefersZones) => (aim, 0),
            _ => (aim, change(aim, it.to, true) + it.from.map_or(0, |at| change(aim, at, false))),
        })
    }

    /// The move to a most reliable member that lowers the measure most, and copies least. It leaves
    /// all copies in one zone only if there is no other.
    fn best(&self, moves: impl Iterator<Item = Move>) -> Option<Move> {
        moves.min_by_key(|it| {
            let ([needs @ .., balance], taker) = (self.effect(*it), &self.shares[it.to]);
            let (held, changes) = (|at| i8::from(self.holds(at, it.rank)), self.shared_changes(it.rank));
            let gap = taker.changes - it.from.map_or(0, |at| self.shares[at].changes - changes);
            let copies = it.from.map_or(0, held) - held(it.to);
            let is_one_zone = self.neighbours(it.rank, it.to, it.from) + 1 >= self.copies as i128;
            (taker.member.takes, is_one_zone, needs, copies, gap.saturating_mul(changes), balance)
        })
    }

    /// Whether a replica may move, and lowers the measure by enough to be copied for that.
    fn is_worthwhile(&self, it: Move, last: Aim) -> bool {
        let first = self.effect(it).into_iter().find(|(_, change)| *change != 0);
        let (Some((aim, change)), Some(from)) = (first, it.from) else { return false };
        let (giver, taker) = (&self.shares[from], &self.shares[it.to]);
        let (size, gap) = (self.sizes[it.rank][aim.when()], self.gap(giver, taker, aim));
        // The gap shrinks by this much, and may then open on the other side.
        let shrinks = giver.fill(size) + taker.fill(size);
        let narrows = taker.fill(size) < gap && shrinks <= gap + gap / 2;
        let is_cheap = taker.is_receiving || taker.ranks.is_empty() || self.holds(it.to, it.rank);
        let is_enough = match (aim, self.precision) {
            (Zones, _) => self.leaves_margin(it),
            (Balance, None) => narrows && gap > self.tolerance && shrinks >= gap / 256,
            (Balance, Some(largest)) => is_cheap || gap > self.tolerance.min(taker.fill(largest) + 1),
            _ => narrows && gap > GAP_MIN * (1 + self.crowding(it).clamp(0, 1)),
        };
        let is_restless = aim == Balance && gap > 0 && self.flaw == Some(ShardFlaw::PlannerOvershoots);
        aim <= last && ((change < 0 && is_enough) || is_restless) && self.may_make(it, aim)
    }

    /// Whether a replica may move for a reason that the measure does not know, zones aside.
    pub(super) fn is_harmless(&self, it: Move) -> bool {
        self.may_make(it, Balance) && self.leaves_margin(it) && self.effect(it)[0] <= (Room, 0)
    }

    fn may_make(&self, it: Move, aim: Aim) -> bool {
        let is_stuck = self.pieces[it.rank].lacks_source || self.pieces[it.rank].lacks_majority;
        let is_down = it.from.is_some_and(|at| self.shares[at].member.takes == Takes::Never);
        !is_stuck && !is_down && !self.is_pinned(it, aim) && self.is_welcome(it, aim) && self.has_room(it)
    }

    pub(super) fn is_pinned(&self, Move { rank, from, .. }: Move, aim: Aim) -> bool {
        self.pieces[rank].is_pinned && aim >= Room && !from.is_some_and(|at| self.shares[at].is_nearly_full())
    }

    pub(super) fn is_welcome(&self, it: Move, aim: Aim) -> bool {
        self.is_taken(it, aim) && !self.is_spare_in_vain(it)
    }

    /// Whether the receiver takes a shard for an aim, whatever its size.
    pub(super) fn is_taken(&self, it: Move, aim: Aim) -> bool {
        let piece = &self.pieces[it.rank];
        let found = self.targets[it.rank].len();
        let last_resort = match aim {
            Copies if piece.lacks_majority && found <= self.copies / 2 => Takes::ForMajority,
            Copies if piece.has_one_copy && found <= 1 => Takes::ForMajority,
            Copies => Takes::IfNeeded,
            Room if it.from.is_some_and(|at| self.shares[at].is_nearly_full()) => Takes::IfNeeded,
            _ => Takes::Always,
        };
        self.shares[it.to].member.takes <= last_resort
    }

    /// Whether a copy costs more than it is worth. While a zone is out, the others may lack the
    /// room for its copies, and full members take no puts. So a shard that has its majority gets a
    /// further copy in one of its zones only at a member that stays far from full.
    pub(super) fn is_spare_in_vain(&self, it: Move) -> bool {
        let taker = &self.shares[it.to];
        self.can_wait(it.rank)
            && self.neighbours(it.rank, it.to, it.from) > 0
            && taker.fill(taker.bytes[PEAK] + self.sizes[it.rank][PEAK]) > TIGHT - MARGIN
    }

    /// Whether a shard can do with its majority until a zone that is out returns.
    fn can_wait(&self, rank: usize) -> bool {
        self.is_zone_out && self.targets[rank].len() > self.copies / 2 && !self.pieces[rank].lacks_majority
    }

    /// Takes such copies away from the members that have filled up since, in the shards that
    /// `may_shed` accepts. Returns these members.
    pub(super) fn shed(&mut self, may_shed: impl Fn(usize) -> bool) -> BTreeSet<NodeId> {
        let mut givers = BTreeSet::new();
        for at in 0..self.shares.len() {
            let mut ranks = Vec::from_iter(self.shares[at].ranks.iter().copied().filter(|it| may_shed(*it)));
            ranks.sort_by_key(|rank| Reverse(self.sizes[*rank][NOW]));
            for rank in ranks {
                let giver = &self.shares[at];
                let keeps_majority = self.targets[rank].len() - 1 > self.copies / 2;
                let is_spare = keeps_majority && self.neighbours(rank, at, Some(at)) > 0;
                if is_spare && giver.fill(giver.bytes[NOW]) > SHED {
                    givers.insert(giver.id);
                    self.shift(rank, Some(at), None);
                }
            }
        }
        givers
    }

    /// A replica needs no further room, unless it has just made way for another.
    fn has_room(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        (!taker.member.lacks_room && taker.fill(taker.bytes[NOW] + self.sizes[rank][NOW]) <= FILL_MAX)
            || (self.holds(to, rank) && !self.moves.iter().any(|it| (it.rank, it.from) == (rank, Some(to))))
    }

    fn leaves_margin(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        let bytes = taker.bytes[PEAK] + self.sizes[rank][PEAK];
        // A preference must not cost the receiver its spare copies either.
        let would_shed = self.is_zone_out && taker.fill(bytes) > SHED - MARGIN;
        taker.fill(taker.bound[PEAK] - bytes) >= MARGIN && !would_shed
    }

    /// The number of first moves whose receivers have room before any old replica is dropped.
    pub(super) fn first_stage(&self) -> usize {
        let mut stored = BTreeMap::<usize, i128>::new();
        let fits = |&&Move { rank, to, .. }: &&Move| {
            let (taker, size) = (&self.shares[to], |rank: usize| self.sizes[rank][NOW]);
            let has = |rank: &usize| self.holds(to, *rank) || self.pieces[*rank].target.contains(&taker.id);
            let bytes = stored.entry(to).or_insert_with(|| self.ranks().filter(has).map(size).sum());
            *bytes += if has(&rank) { 0 } else { size(rank) };
            has(&rank) || taker.fill(*bytes) <= FILL_MAX
        };
        self.moves.iter().take_while(fits).count()
    }

    /// Returns whether there is a move.
    pub(super) fn make(&mut self, it: Option<Move>) -> bool {
        let Some(it) = it else { return false };
        self.shares[it.to].is_receiving |= !self.holds(it.to, it.rank);
        self.shift(it.rank, it.from, Some(it.to));
        self.moves.push(it);
        true
    }

    /// Takes back all moves but the first ones.
    pub(super) fn keep_moves(&mut self, count: usize) {
        self.moves.split_off(count).iter().rev().for_each(|it| self.shift(it.rank, Some(it.to), it.from));
    }

    fn shift(&mut self, rank: usize, from: Option<usize>, to: Option<usize>) {
        self.targets[rank].retain(|at| Some(*at) != from);
        self.targets[rank].extend(to);
        for (at, sign) in from.map(|at| (at, -1)).into_iter().chain(to.map(|at| (at, 1))) {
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

    /// Those that leave fewer of its copies in one zone.
    fn moves_apart(&self, rank: usize) -> impl Iterator<Item = Move> {
        let crowded = self.targets[rank].iter().filter(move |at| self.neighbours(rank, **at, Some(**at)) > 0);
        let moves = crowded.flat_map(move |at| self.moves_of(rank, Some(*at)));
        moves.filter(|it| self.crowding(*it) < 0 && !self.shares[it.to].member.is_leaving)
    }

    /// The most important aim that a shard misses now, with the moves for it. The balance is none.
    pub(super) fn need(&self, rank: usize) -> Option<(Aim, Vec<Move>)> {
        let target = &self.targets[rank];
        let find = |is: fn(&Share) -> bool| target.iter().copied().find(|at| is(&self.shares[*at]));
        let (aim, from) = match (find(|it| it.member.is_leaving), find(|it| it.bytes[NOW] > it.bound[NOW])) {
            _ if target.len() < self.copies => (Copies, None),
            (from @ Some(_), _) => (Evacuation, from),
            (_, from @ Some(_)) => (Room, from),
            _ => return Some((Zones, Vec::from_iter(self.moves_apart(rank)))).filter(|it| !it.1.is_empty()),
        };
        Some((aim, self.moves_of(rank, from).collect()))
    }

    /// The change that a move makes to the number of pairs of copies that share a zone.
    pub(super) fn crowding(&self, Move { rank, from, to }: Move) -> i128 {
        self.neighbours(rank, to, from) - from.map_or(0, |at| self.neighbours(rank, at, from))
    }

    /// The number of copies of a shard in a member's zone, apart from the one at `ignored`.
    fn neighbours(&self, rank: usize, member: usize, ignored: Option<usize>) -> i128 {
        let zone = &self.shares[member].member.zone;
        let others = self.targets[rank].iter().filter(|at| Some(**at) != ignored && !zone.is_empty());
        others.filter(|at| self.shares[**at].member.zone == *zone).count() as i128
    }

    fn holds(&self, member: usize, rank: usize) -> bool {
        self.pieces[rank].replicas.contains(&self.shares[member].id)
    }

    /// A command shares the changes out. The planner waits until a load has lasted.
    fn shared_changes(&self, rank: usize) -> i128 {
        self.precision.map_or(0, |_| self.pieces[rank].changes.into())
    }

    /// The bytes of a member for an aim. The planner counts the log only against a receiver, so
    /// that it neither fills the leader nor empties each new one.
    fn level(&self, share: &Share, aim: Aim, is_taker: bool) -> i128 {
        let with_log = aim == Balance && (is_taker || self.precision.is_some());
        share.bytes[aim.when()] + if with_log { share.log_work } else { 0 }
    }

    fn gap(&self, giver: &Share, taker: &Share, aim: Aim) -> i128 {
        giver.fill(self.level(giver, aim, false)) - taker.fill(self.level(taker, aim, true))
    }

    /// The leader gets a smaller share only while no member is more than half full.
    fn is_roomy(&self) -> bool {
        self.shares.iter().all(|share| share.bytes[PEAK] <= share.quota / 2)
    }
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
