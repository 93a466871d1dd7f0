//! The greedy search for the moves that improve a layout.
//!
//! Each pass of `improved` first places the copies that are missing or have to leave their members.
//! It then moves apart the copies that share a zone, and last makes the moves *by size*, which are
//! those for room and balance. Passes follow each other until one makes no move. The planner calls
//! `improved`, and a command calls `spread`, which also tries it with different leaders.
//!
//! A parameter `last` is the least important aim that is pursued. Aims compare in their order, so
//! `last >= Zones` says that zones count. The [parent module](super) has the other terms.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use synod_machine::NodeId;

use super::Aim::{Balance, Copies, Evacuation, Room, RoomAtPeak, Zones};
use super::{Aim, GAP_MIN, Layout, Move, NOW, Need, PEAK, SPARE_FILL_MAX, Share};

/// `make_way_for` takes long, so a pass stops calling it after it has failed for so many shards.
const FAILED_SEARCHES_MAX: usize = 8;

/// A copy that is missing, or that has to leave its member.
struct WantedCopy {
    rank: usize,
    aim: Aim,
    from: Option<usize>,
    /// The number of copies that the shard has before this one; all of them for an evacuation.
    found: usize,
}

impl Layout {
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

    /// The improved layout, in which the leader gets fewer bytes if there is room for that.
    fn best_under(&self, leader: Option<NodeId>, last: Aim) -> Layout {
        let improved_under =
            |leader, moves_max| self.clone().with_log_work_of(leader).improved(last, moves_max);

        // The present layout may have been made under another leader, and which one is not known.
        // So it stays if it needs no move with some holder of shards as the leader, or with none. A
        // search that stops after one move by size is enough to tell.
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

    /// Makes the moves for the aims up to `last`, but none by size once there are `moves_max`.
    pub(in crate::shard_map) fn improved(mut self, last: Aim, moves_max: usize) -> Layout {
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
        // A replica *gives up a zone* if it moves to one with more of its shard's other copies. The
        // second argument is the most copies that it may join there. It has `copies - 1` others, so
        // if it joins at most `copies - 2`, one of them stays in a second zone.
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

            // No taker has room. While a zone is out, a shard that has its majority can wait for
            // that zone. To make way for its copy would only turn other copies into spare ones.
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
    pub(in crate::shard_map) fn move_by_size(&self, last: Aim, neighbours_max: i128) -> Option<Move> {
        let mut members = Vec::from_iter(self.shares.iter().enumerate());
        members.sort_by_cached_key(|(_, share)| share.fill(self.bytes_as_giver(share, Balance)));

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

    /// Takes spare copies away from the members that have filled up since, in the shards that
    /// `may_drop` accepts. Returns these members.
    pub(in crate::shard_map) fn drop_spare_copies(
        &mut self,
        may_drop: impl Fn(usize) -> bool,
    ) -> BTreeSet<NodeId> {
        let mut givers = BTreeSet::new();
        for at in 0..self.shares.len() {
            let mut ranks =
                Vec::from_iter(self.shares[at].ranks.iter().copied().filter(|rank| may_drop(*rank)));
            ranks.sort_by_key(|rank| Reverse(self.sizes[*rank][NOW]));
            for rank in ranks {
                let giver = &self.shares[at];
                let keeps_majority = self.targets[rank].len() - 1 > self.copies / 2;
                let is_spare = keeps_majority && self.neighbours(rank, at, Some(at)) > 0;
                if is_spare && giver.fill(giver.bytes[NOW]) > SPARE_FILL_MAX {
                    givers.insert(giver.id);
                    self.shift(rank, Some(at), None);
                }
            }
        }
        givers
    }

    /// The moves of a shard that leave fewer of its copies in one zone.
    fn moves_apart(&self, rank: usize) -> impl Iterator<Item = Move> {
        let crowded = self.targets[rank].iter().filter(move |at| self.neighbours(rank, **at, Some(**at)) > 0);
        let moves = crowded.flat_map(move |at| self.moves_of(rank, Some(*at)));
        moves.filter(|it| self.crowding(*it) < 0 && !self.shares[it.to].member.is_leaving)
    }

    /// The most important aim that a shard misses now, with the moves for it. Balance is no need.
    pub(in crate::shard_map) fn need(&self, rank: usize) -> Option<Need> {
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
}
