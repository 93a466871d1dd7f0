//! One thread of the search: expands states, adds their successors to the set of visited states,
//! and checks the properties of new ones.

use super::footprint::{EarlierActions, SleepSet};
use super::frontier::{Frontier, Item, Queues};
use super::model::Demand;
use super::seen::{self, Known, Link, Seen};
use super::sleep_sets::SleepSets;
use super::{End, Footprint, Model};

/// The data that all threads share.
pub(super) struct Shared<'s, M: Model> {
    pub(super) model: &'s M,
    pub(super) seen: &'s Seen,
    pub(super) sleep_sets: &'s SleepSets,
    /// The depth of the states that are being found.
    pub(super) depth: u32,
    /// Partial-order reduction is on.
    pub(super) reduces: bool,
    /// Symmetry reduction is on.
    pub(super) symmetric: bool,
}

impl<M: Model> Clone for Shared<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model> Copy for Shared<'_, M> {}

/// A violated property. The least one is reported.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Violation {
    pub(super) depth: u32,
    pub(super) fingerprint: u64,
    pub(super) property: usize,
    pub(super) sentence: String,
}

/// The results of one thread. Their sum does not depend on the number of threads.
#[derive(Debug, Default)]
pub(super) struct ThreadResults {
    pub(super) violation: Option<Violation>,
    /// For each `sometimes` property that was not reached before, the least state where it holds.
    pub(super) reached: Vec<Option<u64>>,
    pub(super) transitions: u64,
    pub(super) asleep: u64,
    pub(super) over: u64,
    pub(super) cut: u64,
    /// The number of states that the new ones represent.
    pub(super) represented: u64,
}

impl ThreadResults {
    fn violated(&mut self, violation: Violation) {
        if self.violation.as_ref().is_none_or(|known| violation < *known) {
            self.violation = Some(violation);
        }
    }

    pub(super) fn add(&mut self, other: ThreadResults) {
        other.violation.into_iter().for_each(|violation| self.violated(violation));
        self.reached.resize(self.reached.len().max(other.reached.len()), None);
        for (mine, theirs) in self.reached.iter_mut().zip(other.reached) {
            *mine = (*mine).into_iter().chain(theirs).min();
        }
        self.transitions += other.transitions;
        self.asleep += other.asleep;
        self.over += other.over;
        self.cut += other.cut;
        self.represented += other.represented;
    }
}

/// The number of successors that are looked up together, so that their cache misses overlap. With
/// more, the successors themselves would leave the cache.
const SUCCESSORS_MAX: usize = 4;

/// A state that an action leads to, which may be new.
#[derive(Debug)]
struct Successor<S> {
    state: S,
    fingerprint: u64,
    represents: u64,
    taken: Footprint,
    /// The number of [`EarlierActions`] when the action was taken.
    earlier: usize,
}

/// A state to be added to the set of visited states.
#[derive(Debug)]
struct Candidate<S> {
    item: Item<S>,
    represents: u64,
    link: Link,
}

/// A thread with its buffers.
pub(super) struct SearchThread<M: Model> {
    actions: Vec<M::Action>,
    /// The states that one action leads to.
    outcomes: Vec<M::State>,
    /// The successors of one state that are not looked up yet.
    successors: Vec<Successor<M::State>>,
    earlier: EarlierActions,
    /// States for which the set had no room.
    waiting: Vec<Candidate<M::State>>,
    /// New states, to be expanded in the next level.
    pub(super) found: Frontier<M::State>,
    pub(super) results: ThreadResults,
}

impl<M: Model> SearchThread<M> {
    pub(super) fn new() -> Self {
        SearchThread {
            actions: Vec::new(),
            outcomes: Vec::new(),
            successors: Vec::new(),
            earlier: EarlierActions::default(),
            waiting: Vec::new(),
            found: Frontier::default(),
            results: ThreadResults::default(),
        }
    }

    /// Whether there are states for which the set had no room.
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Adds an initial state.
    pub(super) fn begin(&mut self, shared: Shared<'_, M>, state: M::State) {
        self.results.transitions += 1;
        let (fingerprint, represents) = fingerprint(shared, &state);
        let item = Item { state, fingerprint, sleep_set: SleepSet::default() };
        let new = self.visit(shared, Candidate { item, represents, link: Link::ROOT });
        shared.seen.add(u64::from(new));
    }

    /// Adds the waiting states, then expands chunks while there are any and the set has room.
    pub(super) fn work(&mut self, shared: Shared<'_, M>, queues: &Queues<M::State>, thread: usize) {
        let waiting = std::mem::take(&mut self.waiting);
        let mut new = 0;
        for candidate in waiting {
            new += u64::from(self.visit(shared, candidate));
        }
        shared.seen.add(new);
        while !shared.seen.is_full()
            && let Some(chunk) = queues.take(thread)
        {
            let mut new = 0;
            for item in chunk {
                new += self.expand(shared, &item);
            }
            shared.seen.add(new);
        }
    }

    /// Expands a state. Returns the number of new states.
    fn expand(&mut self, shared: Shared<'_, M>, item: &Item<M::State>) -> u64 {
        let mut actions = std::mem::take(&mut self.actions);
        actions.clear();
        shared.model.actions(&item.state, &mut actions);
        self.check_end(shared, item, &actions);
        let new = match shared.reduces {
            true => self.expand_reduced(shared, item, &actions),
            false => {
                let mut new = 0;
                let everything = Footprint { identity: 0, touches: Footprint::EVERYTHING };
                for action in &actions {
                    shared.model.apply(&item.state, action, &mut self.outcomes);
                    new += self.add_outcomes(shared, item.fingerprint, everything);
                }
                new
            }
        };
        self.actions = actions;
        new + self.visit_successors(shared, item.fingerprint)
    }

    /// Takes the actions that are not in the state's sleep set.
    fn expand_reduced(&mut self, shared: Shared<'_, M>, item: &Item<M::State>, actions: &[M::Action]) -> u64 {
        let mut new = 0;
        let (model, others) = (shared.model, shared.sleep_sets.of_other_paths(item.fingerprint));
        let is_asleep = |identity: u64| {
            item.sleep_set.contains(identity) && others.is_none_or(|others| others.contains(identity))
        };
        self.earlier.begin(&item.sleep_set, others);
        for action in actions {
            let footprint = model.footprint(&item.state, action);
            if is_asleep(footprint.identity) {
                self.results.asleep += 1;
                continue;
            }
            model.apply(&item.state, action, &mut self.outcomes);
            let footprint = complete_footprint(model, footprint, &item.state, &self.outcomes);
            new += self.add_outcomes(shared, item.fingerprint, footprint);
            self.earlier.push(footprint);
        }
        new
    }

    /// Adds an action's outcomes to the successors, and looks those up if there are enough. Returns
    /// the number of new states.
    fn add_outcomes(&mut self, shared: Shared<'_, M>, from: u64, taken: Footprint) -> u64 {
        let earlier = self.earlier.len();
        for state in self.outcomes.drain(..) {
            let (fingerprint, represents) = fingerprint(shared, &state);
            self.successors.push(Successor { state, fingerprint, represents, taken, earlier });
        }
        if self.successors.len() < SUCCESSORS_MAX { 0 } else { self.visit_successors(shared, from) }
    }

    /// Looks up the collected successors. Returns the number of new states.
    fn visit_successors(&mut self, shared: Shared<'_, M>, from: u64) -> u64 {
        let link = Link::new(shared.depth, from);
        shared.seen.touch(self.successors.iter().map(|successor| successor.fingerprint));
        let mut successors = std::mem::take(&mut self.successors);
        self.results.transitions += successors.len() as u64;
        let mut new = 0;
        for Successor { state, fingerprint, represents, taken, earlier } in successors.drain(..) {
            match shared.seen.insert(fingerprint, link) {
                Known::Old => {}
                Known::Now if !shared.reduces => {}
                known => {
                    let item = Item { state, fingerprint, sleep_set: self.earlier.after(earlier, taken) };
                    new += u64::from(self.settle(shared, Candidate { item, represents, link }, known));
                }
            }
        }
        self.successors = successors;
        new
    }

    fn visit(&mut self, shared: Shared<'_, M>, candidate: Candidate<M::State>) -> bool {
        let known = shared.seen.insert(candidate.item.fingerprint, candidate.link);
        self.settle(shared, candidate, known)
    }

    /// Handles a visited state, depending on what was known of it. Returns whether it is new.
    fn settle(&mut self, shared: Shared<'_, M>, candidate: Candidate<M::State>, known: Known) -> bool {
        let Candidate { item, represents, .. } = &candidate;
        match known {
            Known::New => {
                self.results.represented += represents;
                self.check(shared, item.fingerprint, &item.state);
                self.found.push(candidate.item);
                return true;
            }
            Known::Now if shared.reduces => shared.sleep_sets.add(item.fingerprint, candidate.item.sleep_set),
            Known::Now | Known::Old => {}
            Known::Full => self.waiting.push(candidate),
        }
        false
    }

    /// Checks the properties of a new state.
    fn check(&mut self, shared: Shared<'_, M>, fingerprint: u64, state: &M::State) {
        let Shared { model, depth, .. } = shared;
        for (property, of) in model.properties().iter().enumerate() {
            match &of.demand {
                Demand::Always(judge) => {
                    if let Err(sentence) = judge(model, state) {
                        self.results.violated(Violation { depth, fingerprint, property, sentence });
                    }
                }
                Demand::Sometimes(test) => {
                    let known = self.results.reached.get_mut(property);
                    if let Some(known) = known.filter(|known| known.is_none_or(|known| fingerprint < known))
                        && test(model, state)
                    {
                        *known = Some(fingerprint);
                    }
                }
                Demand::Eventually(_) => {}
            }
        }
    }

    /// Checks the `eventually` properties if the run is over in this state.
    fn check_end(&mut self, shared: Shared<'_, M>, item: &Item<M::State>, actions: &[M::Action]) {
        let model = shared.model;
        match model.end(&item.state, actions) {
            End::Open => return,
            End::Cut => {
                self.results.cut += 1;
                return;
            }
            End::Over => self.results.over += 1,
        }
        for (property, of) in model.properties().iter().enumerate() {
            if let Demand::Eventually(judge) = &of.demand
                && let Err(sentence) = judge(model, &item.state)
            {
                let (depth, fingerprint) = (shared.depth - 1, item.fingerprint);
                self.results.violated(Violation { depth, fingerprint, property, sentence });
            }
        }
    }
}

/// A state's fingerprint as it is stored in the set.
pub(super) fn stored_fingerprint<M: Model>(shared: Shared<'_, M>, state: &M::State) -> u64 {
    seen::stored(fingerprint(shared, state).0)
}

/// A state's fingerprint, and the number of states that it represents.
#[inline]
fn fingerprint<M: Model>(shared: Shared<'_, M>, state: &M::State) -> (u64, u64) {
    match shared.symmetric {
        true => {
            let orbit = shared.model.orbit(state);
            (orbit.fingerprint, u64::from(orbit.states))
        }
        false => (shared.model.fingerprint(state), 1),
    }
}

/// Adds the parts that an action really changed to its footprint.
fn complete_footprint<M: Model>(
    model: &M,
    mut footprint: Footprint,
    before: &M::State,
    after: &[M::State],
) -> Footprint {
    after.iter().for_each(|after| footprint.touches |= model.touched(before, after));
    footprint
}
