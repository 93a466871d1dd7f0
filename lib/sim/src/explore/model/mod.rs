//! [`Model`]: a transition system, with the [`Property`]s that its states are checked for.

mod path;

use std::fmt::Debug;
use std::hash::{Hash, Hasher};

pub(super) use path::PathStep;
pub use path::{Path, Walk};

use super::{FastHasher, Footprint};

/// A transition system: states, and the actions that lead from one to the next. It must be
/// deterministic: a state always has the same actions in the same order, and an action always leads
/// to the same states.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Model: Sync + Sized {
    /// Everything about the system that matters at one time.
    type State: Clone + Send + Sync;
    /// Something that can happen in a state.
    type Action: Clone + PartialEq + Debug + Send + Sync;

    /// The initial states.
    fn initial(&self) -> Vec<Self::State>;

    /// Appends the actions that are possible in `state`.
    fn actions(&self, state: &Self::State, actions: &mut Vec<Self::Action>);

    /// Appends the states that `action` can lead to: one for each nondeterministic outcome, or none
    /// if it changes nothing.
    fn apply(&self, state: &Self::State, action: &Self::Action, next: &mut Vec<Self::State>);

    /// The properties to check.
    fn properties(&self) -> &[Property<Self>];

    /// 64 bits that identify the state in the set of visited states. States with the same
    /// fingerprint are taken for one.
    fn fingerprint(&self, state: &Self::State) -> u64;

    /// Whether the run is over in `state`, given its `actions`. It can be over although some are
    /// possible, such as a crash.
    fn end(&self, state: &Self::State, actions: &[Self::Action]) -> End {
        if actions.is_empty() { End::Over } else { End::Open }
    }

    /// Whether actions have footprints, which [`Explore::reduce`](super::Explore) needs.
    fn has_footprints(&self) -> bool {
        false
    }

    /// The footprint of an action: the parts of `state` that it may read or change.
    fn footprint(&self, state: &Self::State, action: &Self::Action) -> Footprint {
        Footprint { identity: 0, touches: Footprint::EVERYTHING }
    }

    /// The parts that an action changed beyond its footprint, judged by the states before and after
    /// it.
    fn touched(&self, before: &Self::State, after: &Self::State) -> u32 {
        0
    }

    /// Whether [`Model::orbit`] is implemented, which [`Explore::symmetry`](super::Explore) needs.
    fn has_symmetry(&self) -> bool {
        false
    }

    /// The orbit of a state: all states that differ from it only in the names of interchangeable
    /// parts. Renaming must be an automorphism: it maps initial states to initial states, and the
    /// successors of a state to those of the renamed state. Every property holds in both states or
    /// in neither.
    fn orbit(&self, state: &Self::State) -> Orbit {
        Orbit { fingerprint: self.fingerprint(state), states: 1 }
    }

    /// A sentence that says which parts are interchangeable.
    fn symmetry(&self) -> Option<String> {
        None
    }

    /// Notes on the model for readers of a report.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// A path as text, one line for each action.
    fn tell(&self, path: &Path) -> Vec<String> {
        match path.walk(self) {
            Ok(walk) => walk.actions.iter().map(|action| format!("{action:?}")).collect(),
            Err(lost) => vec![lost],
        }
    }

    /// A path as a diagram, if the model draws one.
    fn draw(&self, path: &Path) -> Option<String> {
        None
    }
}

/// A fingerprint from the state's `Hash`, for most implementations of [`Model::fingerprint`].
pub fn fingerprint(state: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = FastHasher::default();
    state.hash(&mut hasher);
    hasher.finish()
}

/// A set of states that differ only in the names of interchangeable parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Orbit {
    /// 64 bits that identify the orbit.
    pub fingerprint: u64,
    /// The number of its states.
    pub states: u32,
}

/// Whether a run is over in a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Something more will happen.
    Open,
    /// Nothing more needs to happen: `eventually` properties must hold.
    Over,
    /// More would happen, but a bound of the model forbids it. `eventually` properties are not
    /// checked.
    Cut,
}

/// Returns an error that says what was expected and what was found.
type Check<M> = Box<dyn Fn(&M, &<M as Model>::State) -> Result<(), String> + Send + Sync>;
type Test<M> = Box<dyn Fn(&M, &<M as Model>::State) -> bool + Send + Sync>;

/// A property of a model.
pub struct Property<M: Model> {
    pub(super) name: String,
    pub(super) demand: Demand<M>,
}

pub(super) enum Demand<M: Model> {
    Always(Check<M>),
    Eventually(Check<M>),
    Sometimes(Test<M>),
}

impl<M: Model> Property<M> {
    /// A safety property: holds in every state. The error says what was expected and what was
    /// found.
    pub fn always(
        name: &str,
        judge: impl Fn(&M, &M::State) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Property { name: name.to_owned(), demand: Demand::Always(Box::new(judge)) }
    }

    /// A liveness property: holds in every state where a run is [`End::Over`]. Infinite runs are
    /// not checked. The error says what is missing.
    pub fn eventually(
        name: &str,
        judge: impl Fn(&M, &M::State) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Property { name: name.to_owned(), demand: Demand::Eventually(Box::new(judge)) }
    }

    /// A reachability property: holds in some state. It guards against a model in which the other
    /// properties hold because nothing happens.
    pub fn sometimes(name: &str, test: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static) -> Self {
        Property { name: name.to_owned(), demand: Demand::Sometimes(Box::new(test)) }
    }

    /// Whether it holds in a state.
    pub(super) fn holds_in(&self, model: &M, state: &M::State) -> bool {
        match &self.demand {
            Demand::Always(judge) | Demand::Eventually(judge) => judge(model, state).is_ok(),
            Demand::Sometimes(test) => test(model, state),
        }
    }

    /// The name, a term of the literature where there is one.
    pub fn name(&self) -> &str {
        &self.name
    }
}
