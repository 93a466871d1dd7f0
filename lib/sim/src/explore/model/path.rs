//! [`Path`]: a path through a model's states, as a sequence of numbers that can be replayed.

use std::fmt;
use std::str::FromStr;

use super::Model;

/// A path through a model: the index of the initial state, then for each step the index of the
/// action among those possible, and the index of its outcome. It is valid for as long as the model
/// does not change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path(Vec<usize>);

/// A step of a path: the indices of the action and of its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::explore) struct PathStep {
    pub(in crate::explore) action: usize,
    pub(in crate::explore) outcome: usize,
}

const OUTCOME_BITS: u32 = 12;

impl PathStep {
    pub(in crate::explore) fn ordinal(self) -> usize {
        let PathStep { action, outcome } = self;
        let fits = action.max(outcome) < 1 << OUTCOME_BITS;
        assert!(
            fits,
            "expected fewer than 4096 actions and outcomes of a state, found {action} and {outcome}"
        );
        (action << OUTCOME_BITS) | outcome
    }

    fn from_ordinal(ordinal: usize) -> Self {
        PathStep { action: ordinal >> OUTCOME_BITS, outcome: ordinal & ((1 << OUTCOME_BITS) - 1) }
    }
}

/// The states and actions along a path.
#[derive(Clone, Debug)]
pub struct Walk<M: Model> {
    /// The states, starting with the initial one; one more than actions.
    pub states: Vec<M::State>,
    /// The actions between them.
    pub actions: Vec<M::Action>,
}

/// The states of one depth that a path may go through.
struct Layer<'a, S> {
    wanted: &'a [u64],
    found: Vec<u64>,
    states: Vec<S>,
    /// For each state, the index of its predecessor, and the step from there.
    steps: Vec<(usize, usize)>,
}

impl<'a, S> Layer<'a, S> {
    fn new(wanted: &'a [u64]) -> Self {
        Layer { wanted, found: Vec::new(), states: Vec::new(), steps: Vec::new() }
    }

    fn is_complete(&self) -> bool {
        self.found.len() == self.wanted.len()
    }

    fn add(&mut self, fingerprint: impl Fn(&S) -> u64, state: S, from: usize, ordinal: usize) {
        let fingerprint = fingerprint(&state);
        if self.wanted.contains(&fingerprint) && !self.found.contains(&fingerprint) {
            self.found.push(fingerprint);
            self.states.push(state);
            self.steps.push((from, ordinal));
        }
    }
}

/// The longest path that is parsed.
const STEPS_MAX: usize = 100_000;

impl Path {
    /// The path that begins in an initial state of the first layer and goes through one state of
    /// each. Layers are given by fingerprints.
    ///
    /// # Panics
    /// When there is no such path.
    pub(in crate::explore) fn through<M: Model>(
        model: &M,
        layers: &[Vec<u64>],
        fingerprint: impl Fn(&M::State) -> u64,
    ) -> Path {
        let mut reached = Layer::new(layers.first().expect("a path has an initial state"));
        for (ordinal, state) in model.initial().into_iter().enumerate() {
            reached.add(&fingerprint, state, 0, ordinal);
        }
        let mut steps = vec![reached.steps];
        let (mut actions, mut next) = (Vec::new(), Vec::new());
        for layer in &layers[1..] {
            let mut beyond = Layer::new(layer);
            for (from, state) in reached.states.iter().enumerate() {
                actions.clear();
                model.actions(state, &mut actions);
                for (action, of) in actions.iter().enumerate() {
                    if beyond.is_complete() {
                        break;
                    }
                    model.apply(state, of, &mut next);
                    for (outcome, state) in next.drain(..).enumerate() {
                        beyond.add(&fingerprint, state, from, PathStep { action, outcome }.ordinal());
                    }
                }
            }
            reached = beyond;
            steps.push(std::mem::take(&mut reached.steps));
        }
        let mut index = 0;
        let mut ordinals = Vec::with_capacity(steps.len());
        for layer in steps.iter().rev() {
            let (from, ordinal) = layer[index];
            ordinals.push(ordinal);
            index = from;
        }
        ordinals.reverse();
        Path(ordinals)
    }

    /// The number of actions.
    pub fn steps(&self) -> usize {
        self.0.len().saturating_sub(1)
    }

    /// The index of the initial state.
    pub(in crate::explore) fn first(&self) -> usize {
        self.0[0]
    }

    pub(in crate::explore) fn path_steps(&self) -> impl Iterator<Item = PathStep> {
        self.0.iter().skip(1).map(|ordinal| PathStep::from_ordinal(*ordinal))
    }

    /// Replays the path. The error says at which step the model has no such path.
    pub fn walk<M: Model>(&self, model: &M) -> Result<Walk<M>, String> {
        let lost = |step: usize, what: &str, number: usize, of: usize| {
            format!("the path is invalid at step {step}: it takes {what} {number} of {of}")
        };
        let initial = model.initial();
        let state = initial.get(self.first()).cloned();
        let state = state.ok_or_else(|| lost(0, "initial state", self.first(), initial.len()))?;
        let mut walk: Walk<M> = Walk { states: vec![state], actions: Vec::new() };
        for (step, PathStep { action: number, outcome }) in (1..).zip(self.path_steps()) {
            let state = walk.states.last().expect("a walk has an initial state");
            let (mut actions, mut next) = (Vec::new(), Vec::new());
            model.actions(state, &mut actions);
            let action = actions.get(number).ok_or_else(|| lost(step, "action", number, actions.len()))?;
            model.apply(state, action, &mut next);
            if outcome >= next.len() {
                return Err(lost(step, "outcome", outcome, next.len()));
            }
            walk.actions.push(action.clone());
            walk.states.push(next.swap_remove(outcome));
        }
        Ok(walk)
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first())?;
        self.path_steps().try_for_each(|PathStep { action, outcome }| match outcome {
            0 => write!(f, ".{action}"),
            _ => write!(f, ".{action}:{outcome}"),
        })
    }
}

impl FromStr for Path {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |part: &str| format!("expected a path like `0.3.1:2`, found `{part}` in it");
        let number = |part: &str| {
            let number = part.parse::<usize>().ok().filter(|number| *number < 1 << OUTCOME_BITS);
            number.ok_or_else(|| wrong(part))
        };
        let way = |part: &str| -> Result<usize, String> {
            let (action, outcome) = part.split_once(':').unwrap_or((part, "0"));
            Ok(PathStep { action: number(action)?, outcome: number(outcome)? }.ordinal())
        };
        let mut parts = text.split('.');
        let mut ordinals = vec![number(parts.next().unwrap_or_default())?];
        for part in parts {
            ordinals.push(way(part)?);
            if ordinals.len() > STEPS_MAX {
                return Err(format!("a path has at most {STEPS_MAX} steps"));
            }
        }
        Ok(Path(ordinals))
    }
}
