//! The definitions of this module's models, evaluated for every set and order.
//!
//! It shares nothing with the search, which the tests compare with it. The cost is exponential
//! several times over: use it for histories of about seven operations.

use crate::history::Event;
use crate::model::Model;
use crate::specification::{Effect, HistoryOf, Specification};

/// Whether the history keeps the model, or `None` where there is no definition here.
///
/// # Panics
/// The history has more than 32 operations.
pub fn keeps<S: Specification>(model: Model, spec: &S, history: &HistoryOf<S>) -> Option<bool> {
    let small = Small::new(spec, history);
    Some(match model {
        Model::Sequential => small.has_order(small.answered),
        Model::Pram => {
            members(small.answered).all(|index| small.has_order(small.session(index) & small.answered))
        }
        Model::CausalMemory | Model::CausalConvergence | Model::Causal => small.is_causal(model, None),
        Model::ReadYourWrites => small.read_your_writes(),
        Model::MonotonicReads | Model::MonotonicWrites => members(small.answered).all(|index| {
            let mut session: Vec<usize> = members(small.session(index) & small.answered).collect();
            session.sort_by_key(|&each| small.before[each].count_ones());
            small.guarantee(model, &session, &mut vec![0; history.len()])
        }),
        Model::WritesFollowReads => {
            let is_answered = |index: &usize| small.answered >> index & 1 == 1;
            let order: Vec<usize> = small.order.iter().copied().filter(is_answered).collect();
            small.guarantee(model, &order, &mut vec![0; history.len()])
        }
        _ => return None,
    })
}

/// Operations, as a mask.
pub(crate) type Mask = u32;

fn members(mask: Mask) -> impl Iterator<Item = usize> {
    (0..Mask::BITS as usize).filter(move |index| mask >> index & 1 == 1)
}

/// All masks within another.
fn subsets(mask: Mask) -> impl Iterator<Item = Mask> {
    (0..=mask).filter(move |subset| subset & !mask == 0)
}

/// A small history.
pub(crate) struct Small<'a, S: Specification> {
    spec: &'a S,
    history: &'a HistoryOf<S>,
    /// By operation: the answered ones of its session before it.
    pub before: Vec<Mask>,
    answered: Mask,
    updates: Mask,
    /// Operations in the order of their invocation.
    order: Vec<usize>,
}

impl<'a, S: Specification> Small<'a, S> {
    pub(crate) fn new(spec: &'a S, history: &'a HistoryOf<S>) -> Self {
        assert!(history.len() <= Mask::BITS as usize, "too long for trying out all orders");
        let operations = history.operations();
        let (before, order) = (vec![0; history.len()], Vec::new());
        let mut small = Self { spec, history, before, answered: 0, updates: 0, order };
        for event in history.events() {
            let Event::Invoked(index) = *event else { continue };
            let own = |&&other: &&usize| operations[other].client == operations[index].client;
            let own: Vec<usize> = small.order.iter().filter(own).copied().collect();
            small.before[index] = own.iter().fold(0, |mask, &other| mask | (small.answered & (1 << other)));
            small.order.push(index);
            small.answered |= Mask::from(operations[index].output().is_some()) << index;
            let is_update = spec.effect(&operations[index].input, None) != Effect::ReadOnly;
            small.updates |= Mask::from(is_update) << index;
        }
        small
    }

    /// Whether `set` has an order, in which each operation comes after those of its `before` that
    /// are in the set, the answers of `visible` are right, and so is that of `last` after all of
    /// them.
    fn explains(&self, set: Mask, before: &[Mask], visible: Mask, last: usize) -> bool {
        self.continues(&self.spec.initial(), 0, set, before, visible, Some(last))
    }

    fn continues(
        &self,
        state: &S::State,
        placed: Mask,
        set: Mask,
        before: &[Mask],
        visible: Mask,
        last: Option<usize>,
    ) -> bool {
        let step = |index: usize, is_visible: bool| {
            let operation = &self.history.operations()[index];
            self.spec.step(state, &operation.input, operation.output().filter(|_| is_visible))
        };
        if placed == set {
            return last.is_none_or(|last| step(last, true).is_some());
        }
        members(set & !placed).any(|next| {
            before[next] & set & !placed == 0
                && step(next, visible >> next & 1 == 1).is_some_and(|after| {
                    self.continues(&after, placed | 1 << next, set, before, visible, last)
                })
        })
    }

    fn session(&self, index: usize) -> Mask {
        let operations = self.history.operations();
        let is_own = |other: &usize| operations[*other].client == operations[index].client;
        (0..operations.len()).filter(is_own).fold(0, |mask, other| mask | 1 << other)
    }

    /// Whether an order of these operations, with correct outputs, and all other updates respects
    /// each session. What was never answered may not have happened.
    fn has_order(&self, own: Mask) -> bool {
        let certain = own | (self.updates & self.answered);
        subsets(self.updates & !self.answered).any(|happened| {
            self.continues(&self.spec.initial(), 0, certain | happened, &self.before, own, None)
        })
    }

    /// Whether there are pasts of all operations that keep a causal model; `pasts`, if they are
    /// given.
    pub(crate) fn is_causal(&self, model: Model, pasts: Option<&[Mask]>) -> bool {
        self.continues_causally(model, pasts, 0, &mut vec![(0, 0); self.history.len()])
    }

    /// Whether the operations that are not in `done` can follow one another so that each answer is
    /// right after its past: in causal memory together with its session's before it, in causal
    /// convergence in the order in which all follow one another. `chosen` has the pasts of those
    /// that are done, and what was done before each.
    fn continues_causally(
        &self,
        model: Model,
        given: Option<&[Mask]>,
        done: Mask,
        chosen: &mut Vec<(Mask, Mask)>,
    ) -> bool {
        if done & self.answered == self.answered {
            return true;
        }
        let all = (1 << self.history.len()) - 1;
        let is_due = |&index: &usize| {
            let before = self.before[index] | given.map_or(0, |pasts| pasts[index]);
            before & !done == 0
        };
        let mut due: Vec<usize> = members(all & !done).filter(is_due).collect();
        // With given pasts only the order of updates matters, and only to causal convergence.
        let makes_no_difference =
            |&index: &usize| model != Model::CausalConvergence || self.updates >> index & 1 == 0;
        if let Some(next) = due.iter().copied().find(makes_no_difference).filter(|_| given.is_some()) {
            due = vec![next];
        }
        due.into_iter().any(|next| {
            let least =
                members(self.before[next]).fold(self.before[next], |mask, other| mask | chosen[other].0);
            let is_closed =
                |set: &Mask| set & least == least && members(*set).all(|other| chosen[other].0 & !set == 0);
            let pasts: Vec<Mask> = match given {
                Some(pasts) => vec![pasts[next]],
                None => subsets(done).filter(is_closed).collect(),
            };
            pasts.into_iter().any(|set| {
                let own = if model == Model::CausalMemory { self.before[next] } else { 0 };
                let seen = set & (self.updates | own);
                let is_answered = self.answered >> next & 1 == 1;
                let before: Vec<Mask> = chosen
                    .iter()
                    .map(|&(past, all)| if model == Model::CausalConvergence { all } else { past })
                    .collect();
                if is_answered && !self.explains(seen, &before, own, next) {
                    return false;
                }
                chosen[next] = (set, done);
                self.continues_causally(model, given, done | 1 << next, chosen)
            })
        })
    }

    fn read_your_writes(&self) -> bool {
        members(self.answered).all(|index| {
            let others = self.updates & !(1 << index);
            let own = self.before[index] & others;
            subsets(others).any(|set| set & own == own && self.explains(set, &self.before, 0, index))
        })
    }

    /// Whether the answers of `left`, in this order, have sets of updates that they can be given
    /// after, and that together with those before, in `sets`, keep the guarantee.
    fn guarantee(&self, model: Model, left: &[usize], sets: &mut Vec<Mask>) -> bool {
        let Some((&index, left)) = left.split_first() else { return true };
        subsets(self.updates & !(1 << index)).any(|set| {
            sets[index] = set;
            let is_kept = self.holds(model, index, sets) && self.guarantee(model, left, sets);
            sets[index] = 0;
            is_kept
        })
    }

    /// Whether the set of an answer, and what is chosen of the others, keep the guarantee. Sets
    /// that are not chosen yet are empty; once they are, the guarantees that depend on them are
    /// checked again.
    fn holds(&self, model: Model, index: usize, sets: &[Mask]) -> bool {
        let union =
            |of: Mask, each: &dyn Fn(usize) -> Mask| members(of).fold(0, |mask, one| mask | each(one));
        let seen_by = |update: usize| union(self.before[update], &|read| sets[read]);
        let until = |index: usize| self.before[index] | 1 << index;
        let is_right = |index: usize| {
            let sources = |update: usize| match model {
                Model::MonotonicWrites => self.before[update] & self.updates,
                _ => seen_by(update),
            };
            let wanted = match model {
                Model::MonotonicReads => union(self.before[index], &|read| sets[read]),
                _ => union(until(index), &|read| union(sets[read], &sources)),
            };
            let before: Vec<Mask> = (0..sets.len())
                .map(|update| match model {
                    Model::WritesFollowReads => self.before[update] | seen_by(update),
                    _ => self.before[update],
                })
                .collect();
            wanted & !(1 << index) & !sets[index] == 0 && self.explains(sets[index], &before, 0, index)
        };
        match model {
            // The later updates of this answer's session follow everything that the answer has
            // seen.
            Model::WritesFollowReads => {
                let place = self.order.iter().position(|&other| other == index).expect("all are in order");
                self.order[..=place].iter().all(|&other| self.answered >> other & 1 == 0 || is_right(other))
            }
            _ => is_right(index),
        }
    }
}
