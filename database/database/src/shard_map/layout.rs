//! The places of all replicas, and the one measure by which they improve. The planner, the commands
//! of `synod shard` and a restore all place shards with it, so none of them undoes the others.
//!
//! The measure has one figure for each [`Aim`], and an earlier aim outweighs all later ones. A
//! replica moves only if that lowers the measure, so the moves end. The search is greedy, and its
//! result depends on the arguments alone.
//!
//! A shard is named by its *rank*, its place in the map, and a member by its place in
//! `Layout::shares`. A move takes a replica from a *giver* to a *taker*. The planner calls
//! `improved`, and a command calls `spread`. A parameter `last` is the least important aim that
//! they pursue; aims compare in their order, so `aim <= last` holds for those that count.
//!
//! A shard has two sizes: its bytes *now*, and its *peak* just before a compaction. A member's
//! *fill* is the size of its shards as a share of its quota, and the *gap* between two members is
//! the difference of their fills. A member is *tight* if it is much fuller than the mean. With a
//! mean fill of 60%, 40% are free, and a member with less than 24% free (60% of that) is tight.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use self::Aim::{Balance, Copies, Evacuation, Room, RoomAtPeak, Zones};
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
/// A move that is only a preference (for zones, load or a merge) must leave its taker this far from
/// being tight, or a little growth would undo the move.
const MARGIN: i128 = 3 * PERCENT;
/// While a zone is out, a member gives up *spare* copies above this fill. Those are copies that a
/// shard does not need for its majority, and that share their zone with another copy.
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
/// `make_way_for` takes long, so a pass stops calling it after it has failed for so many shards.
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
    /// The place in [`Sizes`] of the bytes that this aim goes by.
    fn when(self) -> usize {
        if self == Room { NOW } else { PEAK }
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

/// A copy that is missing, or that has to leave its member.
struct WantedCopy {
    rank: usize,
    aim: Aim,
    from: Option<usize>,
    /// The number of copies that the shard has before this one; all of them for an evacuation.
    found: usize,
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

    /// The targets of all shards for a command, for the aims up to `last`. A shard has too few
    /// members if there is no room for more. The `leader` gets fewer bytes, but nothing moves only
    /// because the leader has changed.
    pub fn spread(mut self, leader: Option<NodeId>, last: Aim) -> Vec<BTreeSet<NodeId>> {
        self.largest_peak = self.sizes.iter().map(|sizes| sizes[PEAK]).max();
        // A shard with too many copies is placed anew.
        for rank in self.ranks() {
            if self.targets[rank].len() > self.copies {
                for at in self.targets[rank].clone() {
                    self.shift(rank, Some(at), None);
                }
            }
        }
        let best = self.best_under(leader, last);
        best.ranks().map(|rank| best.target(rank)).collect()
    }

    fn is_for_command(&self) -> bool {
        self.largest_peak.is_some()
    }

    /// The improved layout, in which the leader gets fewer bytes if there is room for that.
    fn best_under(&self, leader: Option<NodeId>, last: Aim) -> Layout {
        let improved_under = |leader, moves_max| self.clone().sparing(leader).improved(last, moves_max);

        // The layout stays if it needs no move with some holder of shards as the leader, or with
        // none. A search that stops after one move by size is enough to tell.
        let mut former_leaders = Vec::new();
        if leader.is_some() {
            let holders = self.shares.iter().filter(|share| !share.ranks.is_empty());
            former_leaders.extend(holders.map(|share| Some(share.id)));
        }
        former_leaders.push(None);
        for former in former_leaders {
            let layout = improved_under(former, 1);
            if layout.moves.is_empty() {
                return layout;
            }
        }

        let layout = improved_under(leader, usize::MAX);
        if layout.is_roomy() { layout } else { improved_under(None, usize::MAX) }
    }

    /// Counts the leader's work for the log as bytes, unless room matters more than speed.
    pub(super) fn sparing(mut self, leader: Option<NodeId>) -> Layout {
        let total: i128 = self.sizes.iter().map(|sizes| sizes[PEAK]).sum();
        let others = self.shares.len() as i128 - 1;
        let work = if self.is_roomy() { total * others / LOG_WORK_DIVISOR } else { 0 };
        if let Some(share) = self.shares.iter_mut().find(|share| Some(share.id) == leader) {
            share.log_work = work;
        }
        self
    }

    /// Makes the moves for the aims up to `last`, but none by size once there are `moves_max`.
    pub(super) fn improved(mut self, last: Aim, moves_max: usize) -> Layout {
        loop {
            let made = self.moves.len();
            self.complete();
            if last >= Zones {
                for rank in self.ranks() {
                    let moves = self.moves_apart(rank).filter(|it| self.is_worthwhile(*it, last));
                    if let Some(best) = self.best(moves) {
                        self.make(best);
                    }
                }
            }
            while self.moves.len() < moves_max
                && let Some(next) = self.next_move_by_size(last)
            {
                self.make(next);
            }
            if self.moves.len() == made {
                return self;
            }
        }
    }

    /// The next move for room or balance. It tries moves that cost no zone, then those that leave
    /// two zones, and last those that leave one. Only the present bytes (`Room`) justify the loss
    /// of a zone, and a peak does not.
    fn next_move_by_size(&self, last: Aim) -> Option<Move> {
        // The second argument limits the copies that a replica may join if it gives up a zone.
        self.move_by_size(last, 0)
            .or_else(|| self.move_by_size(Room, self.copies as i128 - 2))
            .or_else(|| self.move_by_size(Room, i128::MAX))
    }

    /// Makes the missing copies, first where there are fewest. Then it empties the leaving members.
    fn complete(&mut self) {
        let mut failed_searches = 0;
        for WantedCopy { rank, aim, from, .. } in self.wanted_copies() {
            let moves = Vec::from_iter(self.moves_of(rank, from).filter(|it| self.is_welcome(*it, aim)));
            if let Some(best) = self.best(moves.iter().copied().filter(|it| self.has_room(*it))) {
                self.make(best);
                continue;
            }

            // To make way for a copy that can wait would only turn other copies into spare ones.
            if failed_searches < FAILED_SEARCHES_MAX && !moves.is_empty() && !self.can_wait(rank) {
                let is_made = moves.into_iter().any(|wanted| self.make_way_for(wanted, aim));
                if !is_made {
                    failed_searches += 1;
                }
            }
        }
    }

    /// The copies for the first two aims, in the order in which they are placed.
    fn wanted_copies(&self) -> Vec<WantedCopy> {
        let mut ranks = Vec::from_iter(self.ranks().filter(|rank| !self.pieces[*rank].lacks_source));
        // The light shards come last, to even out the differences that the heavy ones leave.
        ranks.sort_by_key(|rank| Reverse((self.shared_changes(*rank), self.sizes[*rank][PEAK])));

        let copies = self.copies.min(self.shares.len());
        let mut wanted = Vec::new();
        for rank in ranks {
            for found in self.targets[rank].len()..copies {
                wanted.push(WantedCopy { rank, aim: Copies, from: None, found });
            }
            for &at in &self.targets[rank] {
                if self.shares[at].member.is_leaving {
                    wanted.push(WantedCopy { rank, aim: Evacuation, from: Some(at), found: copies });
                }
            }
        }

        // The planner serves the shards with the fewest copies first. A command needs all copies
        // anyway.
        if !self.is_for_command() {
            wanted.sort_by_key(|copy| copy.found);
        }
        wanted
    }

    /// Moves other shards away from the taker until `wanted` fits, and then makes that move. This
    /// helps if the members with room have the wanted shard already. If it fails, it takes all back
    /// and returns false.
    fn make_way_for(&mut self, wanted: Move, aim: Aim) -> bool {
        let taker = &self.shares[wanted.to];
        if taker.member.is_leaving {
            return false;
        }
        let mut others = Vec::from_iter(taker.ranks.iter().copied().filter(|rank| !self.is_stuck(*rank)));
        others.sort_by_key(|rank| (self.pieces[*rank].is_pinned, Reverse(self.sizes[*rank][NOW])));

        let made = self.moves.len();
        for rank in others {
            let moves = self.moves_of(rank, Some(wanted.to));
            if let Some(best) = self.best(moves.filter(|it| self.is_welcome(*it, aim) && self.has_room(*it)))
            {
                self.make(best);
            }
            if self.has_room(wanted) {
                self.make(wanted);
                return true;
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
        for &(from, giver) in givers {
            for &(to, taker) in &members {
                let gap = self.gap(giver, taker, Room).max(self.gap(giver, taker, RoomAtPeak));
                // The planner skips a pair that is even, unless it has a planted bug. A command
                // tries all pairs.
                let is_uneven = gap > GAP_MIN || self.is_for_command() || self.flaw.is_some();
                if !is_uneven {
                    continue;
                }
                let ranks = giver.ranks.difference(&taker.ranks);
                let moves = ranks.map(|&rank| Move { rank, from: Some(from), to });
                let may_crowd = |it: &Move| self.neighbours(it.rank, to, it.from) <= neighbours_max;
                let moves = moves.filter(|it| may_crowd(it) || self.crowding(*it) <= 0);
                if let Some(best) = self.best(moves.filter(|it| self.is_worthwhile(*it, last))) {
                    return Some(best);
                }
            }
        }
        None
    }

    /// The measure: the change that a move makes to the figure of each aim after the first two. A
    /// negative change is an improvement.
    fn effect(&self, the_move: Move) -> [(Aim, i128); 4] {
        let change = |aim: Aim, at: usize, is_taker| {
            let share = &self.shares[at];
            let bound = if aim == Balance { 0 } else { share.bound[aim.when()] };
            // A sum of such squares is least when the fills are equal. The shift keeps precision.
            let square = |bytes: i128| ((bytes - bound).max(0).pow(2) << 12) / share.quota;
            let bytes = self.level(share, aim, is_taker);
            let size = self.sizes[the_move.rank][aim.when()];
            square(if is_taker { bytes + size } else { bytes - size }) - square(bytes)
        };
        [Room, RoomAtPeak, Zones, Balance].map(|aim| match aim {
            Zones => (aim, self.crowding(the_move)),
            Room | RoomAtPeak if self.flaw == Some(ShardFlaw::PlannerPrefersZones) => (aim, 0),
            _ => (aim, change(aim, the_move.to, true) + the_move.from.map_or(0, |at| change(aim, at, false))),
        })
    }

    /// Among the moves to the most willing takers, the one that lowers the measure most, and copies
    /// least. It leaves all copies in one zone only if there is no other.
    fn best(&self, moves: impl Iterator<Item = Move>) -> Option<Move> {
        // In this key, an earlier part outweighs all later ones.
        moves.min_by_key(|&Move { rank, from, to }| {
            let taker = &self.shares[to];
            let is_one_zone = self.neighbours(rank, to, from) + 1 >= self.copies as i128;
            let [effect_on_needs @ .., effect_on_balance] = self.effect(Move { rank, from, to });

            let held = |at| i8::from(self.holds(at, rank));
            // -1 if the move saves a copy over the network, and 1 if it costs a further one.
            let further_copies = from.map_or(0, held) - held(to);

            let changes = self.shared_changes(rank);
            let load_gap = taker.changes - from.map_or(0, |at| self.shares[at].changes - changes);
            let effect_on_load = load_gap.saturating_mul(changes);

            (
                taker.member.takes,
                is_one_zone,
                effect_on_needs,
                further_copies,
                effect_on_load,
                effect_on_balance,
            )
        })
    }

    /// Whether a replica may move, and lowers the measure by enough to be copied for that.
    fn is_worthwhile(&self, the_move: Move, last: Aim) -> bool {
        let Some(from) = the_move.from else { return false };
        // The most important aim that it touches decides.
        let Some((aim, change)) = self.effect(the_move).into_iter().find(|(_, change)| *change != 0) else {
            return false;
        };

        let giver = &self.shares[from];
        let taker = &self.shares[the_move.to];
        let size = self.sizes[the_move.rank][aim.when()];
        let gap = self.gap(giver, taker, aim);
        // The gap shrinks by this much, and may then open on the other side.
        let shrinks = giver.fill(size) + taker.fill(size);
        // The taker stays below the giver's former fill, and at most half of the gap opens again.
        // With equal quotas and fills of 50% and 30%, a shard of up to 15% passes: 35% and 45%.
        let narrows = taker.fill(size) < gap && shrinks <= gap + gap / 2;
        let is_cheap = taker.is_receiving || taker.ranks.is_empty() || self.holds(the_move.to, the_move.rank);
        let is_enough = match (aim, self.largest_peak) {
            (Zones, _) => self.leaves_margin(the_move),
            // The planner does not copy a shard that would hardly change the gap.
            (Balance, None) => narrows && gap > self.tolerance && shrinks >= gap / 256,
            // A command makes a cheap move for any gap. Otherwise the gap must exceed the tolerance
            // or the largest shard.
            (Balance, Some(largest)) => is_cheap || gap > self.tolerance.min(taker.fill(largest) + 1),
            // A move for room needs twice the gap if it costs a zone.
            _ => narrows && gap > GAP_MIN * (1 + self.crowding(the_move).clamp(0, 1)),
        };

        let is_planted_overshoot =
            aim == Balance && gap > 0 && self.flaw == Some(ShardFlaw::PlannerOvershoots);
        aim <= last && ((change < 0 && is_enough) || is_planted_overshoot) && self.may_make(the_move, aim)
    }

    /// Whether a replica may move for a reason that the measure does not know, zones aside.
    pub(super) fn is_harmless(&self, the_move: Move) -> bool {
        if !self.may_make(the_move, Balance) || !self.leaves_margin(the_move) {
            return false;
        }
        let [(_, effect_on_room), ..] = self.effect(the_move);
        effect_on_room <= 0
    }

    /// Whether nothing forbids a move for an aim, whatever it does to the measure.
    fn may_make(&self, the_move: Move, aim: Aim) -> bool {
        let is_down = the_move.from.is_some_and(|at| self.shares[at].member.takes == Takes::Never);
        !self.is_stuck(the_move.rank)
            && !is_down
            && !self.is_pinned(the_move, aim)
            && self.is_welcome(the_move, aim)
            && self.has_room(the_move)
    }

    /// Whether a shard is in no state to be moved for anything but its own repair.
    fn is_stuck(&self, rank: usize) -> bool {
        self.pieces[rank].lacks_source || self.pieces[rank].lacks_majority
    }

    /// Whether a pin forbids a move. It yields to the first two aims, and to a nearly full member.
    pub(super) fn is_pinned(&self, Move { rank, from, .. }: Move, aim: Aim) -> bool {
        self.pieces[rank].is_pinned && aim >= Room && !from.is_some_and(|at| self.shares[at].is_nearly_full())
    }

    /// Whether the taker accepts the shard for this aim, and the copy is of use. Room is not
    /// checked.
    pub(super) fn is_welcome(&self, the_move: Move, aim: Aim) -> bool {
        self.is_taken(the_move, aim) && !self.is_spare_in_vain(the_move)
    }

    /// Whether the taker is willing to take a shard for an aim, whatever its size.
    pub(super) fn is_taken(&self, the_move: Move, aim: Aim) -> bool {
        let piece = &self.pieces[the_move.rank];
        let found = self.targets[the_move.rank].len();
        // The members of this kind have to take the shard, and so do those of earlier kinds.
        let least_willing = match aim {
            Copies if piece.lacks_majority && found <= self.copies / 2 => Takes::ForMajority,
            Copies if piece.has_one_copy && found <= 1 => Takes::ForMajority,
            Copies => Takes::IfNeeded,
            Room if the_move.from.is_some_and(|at| self.shares[at].is_nearly_full()) => Takes::IfNeeded,
            _ => Takes::Always,
        };
        self.shares[the_move.to].member.takes <= least_willing
    }

    /// Whether a copy costs more than it is worth. While a zone is out, the others may lack the
    /// room for its copies, and full members take no puts. So a shard that has its majority gets a
    /// further copy in one of its zones only at a member that stays far from full.
    pub(super) fn is_spare_in_vain(&self, the_move: Move) -> bool {
        let taker = &self.shares[the_move.to];
        self.can_wait(the_move.rank)
            && self.neighbours(the_move.rank, the_move.to, the_move.from) > 0
            && taker.fill(taker.bytes[PEAK] + self.sizes[the_move.rank][PEAK]) > TIGHT - MARGIN
    }

    /// Whether a shard can do with its majority until a zone that is out returns.
    fn can_wait(&self, rank: usize) -> bool {
        self.is_zone_out && self.targets[rank].len() > self.copies / 2 && !self.pieces[rank].lacks_majority
    }

    /// Takes spare copies away from the members that have filled up since, in the shards that
    /// `may_shed` accepts. Returns these members.
    pub(super) fn shed(&mut self, may_shed: impl Fn(usize) -> bool) -> BTreeSet<NodeId> {
        let mut givers = BTreeSet::new();
        for at in 0..self.shares.len() {
            let mut ranks =
                Vec::from_iter(self.shares[at].ranks.iter().copied().filter(|rank| may_shed(*rank)));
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

    /// Whether the taker has room for the shard. One that is a replica already needs none, unless
    /// an earlier move has taken this shard from it to make room for another.
    fn has_room(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        let fits =
            !taker.member.lacks_room && taker.fill(taker.bytes[NOW] + self.sizes[rank][NOW]) <= FILL_MAX;
        let has_made_way = || self.moves.iter().any(|made| made.rank == rank && made.from == Some(to));
        fits || (self.holds(to, rank) && !has_made_way())
    }

    /// Whether the taker stays [`MARGIN`] below being tight, even at the peak.
    fn leaves_margin(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        let bytes = taker.bytes[PEAK] + self.sizes[rank][PEAK];
        // A preference must not cost the taker its spare copies either.
        let would_shed = self.is_zone_out && taker.fill(bytes) > SHED - MARGIN;
        taker.fill(taker.bound[PEAK] - bytes) >= MARGIN && !would_shed
    }

    /// The number of first moves whose takers have room before any old replica is dropped.
    pub(super) fn first_stage(&self) -> usize {
        let mut stored = BTreeMap::<usize, i128>::new();
        for (count, &Move { rank, to, .. }) in self.moves.iter().enumerate() {
            let taker = &self.shares[to];
            let size = |rank: usize| self.sizes[rank][NOW];
            let has = |rank: &usize| self.holds(to, *rank) || self.pieces[*rank].target.contains(&taker.id);
            if has(&rank) {
                continue;
            }
            let bytes = stored.entry(to).or_insert_with(|| self.ranks().filter(has).map(size).sum());
            *bytes += size(rank);
            if taker.fill(*bytes) > FILL_MAX {
                return count;
            }
        }
        self.moves.len()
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

    /// The moves of a shard that leave fewer of its copies in one zone.
    fn moves_apart(&self, rank: usize) -> impl Iterator<Item = Move> {
        let crowded = self.targets[rank].iter().filter(move |at| self.neighbours(rank, **at, Some(**at)) > 0);
        let moves = crowded.flat_map(move |at| self.moves_of(rank, Some(*at)));
        moves.filter(|it| self.crowding(*it) < 0 && !self.shares[it.to].member.is_leaving)
    }

    /// The most important aim that a shard misses now, with the moves for it. Balance is no need.
    pub(super) fn need(&self, rank: usize) -> Option<Need> {
        let target = &self.targets[rank];
        let find = |is: fn(&Share) -> bool| target.iter().copied().find(|at| is(&self.shares[*at]));
        let need = |aim, from| Some(Need { aim, moves: self.moves_of(rank, from).collect() });
        if target.len() < self.copies {
            return need(Copies, None);
        }
        if let Some(leaver) = find(|share| share.member.is_leaving) {
            return need(Evacuation, Some(leaver));
        }
        if let Some(tight) = find(|share| share.bytes[NOW] > share.bound[NOW]) {
            return need(Room, Some(tight));
        }
        let moves = Vec::from_iter(self.moves_apart(rank));
        (!moves.is_empty()).then_some(Need { aim: Zones, moves })
    }

    /// The change that a move makes to the number of pairs of copies that share a zone.
    pub(super) fn crowding(&self, Move { rank, from, to }: Move) -> i128 {
        self.neighbours(rank, to, from) - from.map_or(0, |at| self.neighbours(rank, at, from))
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

    /// The changes of a shard that count for its place. A command spreads them over the members.
    /// For the planner they are 0, because it moves shards by load only when a load has lasted.
    fn shared_changes(&self, rank: usize) -> i128 {
        if self.is_for_command() { self.pieces[rank].changes.into() } else { 0 }
    }

    /// The bytes of a member for an aim. For the balance they include the leader's work for the
    /// log. The planner counts that only against a taker, so that it neither fills the leader nor
    /// empties each new leader.
    fn level(&self, share: &Share, aim: Aim, is_taker: bool) -> i128 {
        let with_log = aim == Balance && (is_taker || self.is_for_command());
        share.bytes[aim.when()] + if with_log { share.log_work } else { 0 }
    }

    /// By how much the giver's fill is above the taker's.
    fn gap(&self, giver: &Share, taker: &Share, aim: Aim) -> i128 {
        giver.fill(self.level(giver, aim, false)) - taker.fill(self.level(taker, aim, true))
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
