//! Configurations, and which of them dominate others.

use crate::specification::Effect;

use super::mask::Mask;

/// One way to explain everything that has returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Configuration<M> {
    /// The operations in flight that have taken effect.
    pub used: M,
    /// The overwrites in flight that have not taken effect, and were already in flight at the last
    /// overwrite: they could have taken effect just before it, unseen.
    pub hideable: M,
    /// The number of the state.
    pub state: u32,
}

/// The operations in flight by their effect.
#[derive(Clone, Debug, Default)]
pub(super) struct Kinds<M> {
    /// The operations that change nothing.
    pub read_only: M,
    /// The blind writes, whether they return or not.
    pub blind: M,
    /// All other operations, whether they return or not.
    pub general: M,
    /// The operations that never return.
    pub open: M,
}

impl<M: Mask> Kinds<M> {
    pub fn of_effect(&mut self, effect: Effect) -> &mut M {
        match effect {
            Effect::ReadOnly => &mut self.read_only,
            Effect::Overwrite => &mut self.blind,
            Effect::General => &mut self.general,
        }
    }

    /// The blind writes that return.
    pub fn overwrites(&self) -> M {
        self.blind.without(&self.open)
    }

    pub fn widened<N: Mask>(&self) -> Kinds<N> {
        let [read_only, blind, general, open] =
            [&self.read_only, &self.blind, &self.general, &self.open].map(M::widened);
        Kinds { read_only, blind, general, open }
    }
}

impl<M: Mask> Configuration<M> {
    /// Whether an overwrite in flight has neither taken effect nor could be hidden before the last
    /// overwrite.
    pub fn has_unhideable(&self, kinds: &Kinds<M>) -> bool {
        !kinds.overwrites().without(&self.used).without(&self.hideable).is_empty()
    }

    /// Whether the operation in `slot` may return: it has taken effect, or it was in flight at the
    /// last overwrite, which hid it (rule 2).
    pub fn explains(&self, slot: usize) -> bool {
        self.used.contains(slot) || self.hideable.contains(slot)
    }

    pub fn widened<N: Mask>(&self) -> Configuration<N> {
        Configuration { used: self.used.widened(), hideable: self.hideable.widened(), state: self.state }
    }

    /// The same without the operation in `slot`, which is over.
    pub fn closed(mut self, slot: usize) -> Self {
        self.used.remove(slot);
        self.hideable.remove(slot);
        self
    }

    /// Whether everything that can follow `other` can follow `self` too. The states must be equal.
    ///
    /// - A read that took effect only here is one obligation less, so the reverse does not hold.
    /// - A write that took effect only there can still be linearized here, or hidden if it is
    ///   hideable here. The reverse does not hold, since a write that has not taken effect can
    ///   still provide its value to a read.
    /// - A write that took effect in neither and is hideable there must be hideable here.
    /// - An open operation that took effect only there is one more option here.
    /// - Everything else must be equal.
    pub fn dominates(&self, other: &Self, kinds: &Kinds<M>) -> bool {
        let words = self.used.words(&other.used).max(self.hideable.words(&other.hideable));
        (0..words).all(|index| {
            let (used, other_used) = (self.used.word(index), other.used.word(index));
            let (hideable, other_hideable) = (self.hideable.word(index), other.hideable.word(index));
            let open = kinds.open.word(index);
            let overwrite = kinds.blind.word(index) & !open;
            let only_here = used & !other_used;
            let only_there = other_used & !used;
            let left_there = overwrite & !used & (other_used | other_hideable) & !hideable;
            let wrong_there = only_there & !(overwrite | open);
            (only_here & !kinds.read_only.word(index)) | wrong_there | left_there == 0
        })
    }

    /// The cost of a configuration: how little it leaves for later returns. The lower, the more
    /// promising. A used open overwrite counts as `overwrite_cost` other open operations, which are
    /// legal in fewer states.
    pub fn cost(&self, kinds: &Kinds<M>, overwrite_cost: u32) -> (u32, u32) {
        let (mut spent, mut settled) = (0, 0);
        for index in 0..self.used.words(&self.hideable) {
            let open = kinds.open.word(index);
            let used = self.used.word(index) & open;
            let overwrites = (used & kinds.blind.word(index)).count_ones();
            spent += used.count_ones() - overwrites + overwrites * overwrite_cost;
            settled += ((self.used.word(index) & !open) | self.hideable.word(index)).count_ones();
        }
        (spent, u32::MAX - settled)
    }
}

/// In a larger group of configurations with equal states, each is compared with at most this many
/// others, to bound the cost.
const COMPARED_MAX: usize = 64;
/// Up to this many configurations are compared pairwise, which is cheaper than sorting them.
const COMPARED_IN_PLACE_MAX: usize = 16;

/// Removes dominated configurations. The result and its order depend only on the input.
pub(super) fn reduce<M: Mask>(configurations: &mut Vec<Configuration<M>>, kinds: &Kinds<M>) {
    if configurations.len() <= COMPARED_IN_PLACE_MAX {
        reduce_few(configurations, kinds);
    } else {
        reduce_many(configurations, kinds);
    }
}

fn reduce_few<M: Mask>(configurations: &mut Vec<Configuration<M>>, kinds: &Kinds<M>) {
    let mut first = 0;
    while first < configurations.len() {
        let mut second = first + 1;
        while second < configurations.len() {
            let (one, two) = (&configurations[first], &configurations[second]);
            if one.state != two.state {
                second += 1;
            } else if one.dominates(two, kinds) {
                // If two configurations dominate each other, the first stays.
                configurations.remove(second);
            } else if two.dominates(one, kinds) {
                configurations.remove(first);
                second = first + 1;
            } else {
                second += 1;
            }
        }
        first += 1;
    }
}

fn reduce_many<M: Mask>(configurations: &mut Vec<Configuration<M>>, kinds: &Kinds<M>) {
    // Equal states are adjacent, and those with the fewest used operations come first.
    let rank = |(each, index): (&Configuration<M>, u32)| (each.state, each.used.count(), index);
    let mut order: Vec<(u32, u32, u32)> = configurations.iter().zip(0..).map(rank).collect();
    order.sort_unstable();
    let mut superfluous = vec![false; configurations.len()];
    for (position, &(state, _, index)) in order.iter().enumerate() {
        let index = index as usize;
        if superfluous[index] {
            continue;
        }
        let one = &configurations[index];
        let nearby = order[position + 1..].iter().take(COMPARED_MAX).take_while(|near| near.0 == state);
        for &(_, _, near) in nearby {
            let near = near as usize;
            if superfluous[near] {
                continue;
            }
            let two = &configurations[near];
            if one.dominates(two, kinds) {
                superfluous[near] = true;
            } else if two.dominates(one, kinds) {
                superfluous[index] = true;
                break;
            }
        }
    }
    let mut superfluous = superfluous.into_iter();
    configurations.retain(|_| superfluous.next() == Some(false));
}
