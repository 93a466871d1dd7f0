//! A set of values.
//!
//! Unless an operation returns all elements, each element is an object of its own and is checked
//! separately.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::marker::PhantomData;

use super::{Effect, Growth, Specification};

/// A set that begins empty.
#[derive(Clone, Copy, Debug)]
pub struct Set<V>(PhantomData<V>);

impl<V> Default for Set<V> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

/// The input of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SetInput<V> {
    /// Add a value.
    Add(V),
    /// Remove a value.
    Remove(V),
    /// Whether the set contains a value.
    Contains(V),
    /// All values.
    Elements,
}

/// The output of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetOutput<V> {
    /// Whether adding or removing made a difference.
    Changed(bool),
    /// Whether the set contains the value.
    Contained(bool),
    /// All values.
    Elements(BTreeSet<V>),
}

impl<V: Clone + Debug + Ord + Hash> Specification for Set<V> {
    type Input = SetInput<V>;
    type Output = SetOutput<V>;
    type State = BTreeSet<V>;
    type Partition = V;

    fn initial(&self) -> BTreeSet<V> {
        BTreeSet::new()
    }

    fn step(
        &self,
        state: &BTreeSet<V>,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<BTreeSet<V>> {
        let mut after = state.clone();
        let right = match input {
            SetInput::Add(value) => SetOutput::Changed(after.insert(value.clone())),
            SetInput::Remove(value) => SetOutput::Changed(after.remove(value)),
            SetInput::Contains(value) => SetOutput::Contained(after.contains(value)),
            SetInput::Elements => {
                let is_right = match output {
                    None => true,
                    Some(SetOutput::Elements(seen)) => seen == state,
                    Some(_) => false,
                };
                return is_right.then_some(after);
            }
        };
        output.is_none_or(|output| *output == right).then_some(after)
    }

    fn effect(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        match (input, output) {
            (SetInput::Contains(_) | SetInput::Elements, _) | (_, Some(SetOutput::Changed(false))) => {
                Effect::ReadOnly
            }
            _ => Effect::General,
        }
    }

    fn effect_within_partition(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        match (input, output) {
            // Within the partition of one element, the state after it is known even without a
            // response.
            (SetInput::Add(_) | SetInput::Remove(_), None) => Effect::Overwrite,
            _ => self.effect(input, output),
        }
    }

    fn partition(&self, input: &Self::Input) -> Option<V> {
        match input {
            SetInput::Add(value) | SetInput::Remove(value) | SetInput::Contains(value) => Some(value.clone()),
            SetInput::Elements => None,
        }
    }

    fn growth(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Growth>> {
        let mut numbers: HashMap<&V, usize> = HashMap::new();
        let mut added = HashSet::new();
        let mut number = |value| {
            let next = numbers.len();
            *numbers.entry(value).or_insert(next)
        };
        let mut growth = Vec::with_capacity(operations.len());
        for &(input, output) in operations {
            growth.push(match (input, output) {
                (SetInput::Add(value), None | Some(SetOutput::Changed(true))) if added.insert(value) => {
                    Growth::Adds(number(value))
                }
                (SetInput::Elements, None) => Growth::Nothing,
                (SetInput::Elements, Some(SetOutput::Elements(shown))) => {
                    Growth::Shows(shown.iter().map(&mut number).collect())
                }
                _ => return None,
            });
        }
        Some(growth)
    }

    fn is_source(&self, other: &Self::Input, input: &Self::Input, output: &Self::Output) -> Option<bool> {
        let (value, proves_it) = match (input, output) {
            (SetInput::Contains(value), SetOutput::Contained(is_in)) => (value, *is_in),
            (SetInput::Remove(value), SetOutput::Changed(changed)) => (value, *changed),
            (SetInput::Add(value), SetOutput::Changed(changed)) => (value, !changed),
            _ => return None,
        };
        proves_it.then(|| matches!(other, SetInput::Add(added) if added == value))
    }

    fn objection(&self, state: &BTreeSet<V>, input: &Self::Input, output: &Self::Output) -> String {
        match (input, output) {
            (SetInput::Add(value), SetOutput::Changed(_)) if state.contains(value) => {
                "it was in already".to_owned()
            }
            (SetInput::Add(_), SetOutput::Changed(_)) => "it was not in yet".to_owned(),
            (
                SetInput::Remove(value) | SetInput::Contains(value),
                SetOutput::Changed(_) | SetOutput::Contained(_),
            ) => {
                let is_in = if state.contains(value) { "in" } else { "not in" };
                format!("it was {is_in}")
            }
            (SetInput::Elements, SetOutput::Elements(seen)) => {
                let missing: Vec<_> = state.difference(seen).collect();
                let extra: Vec<_> = seen.difference(state).collect();
                format!("it would also have shown {missing:?}, and not {extra:?}")
            }
            _ => format!("{output:?} is no answer to {input:?}"),
        }
    }

    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let request = match input {
            SetInput::Add(value) => format!("add {value:?}"),
            SetInput::Remove(value) => format!("remove {value:?}"),
            SetInput::Contains(value) => format!("contains {value:?}"),
            SetInput::Elements => "elements".to_owned(),
        };
        match output {
            None => format!("{request} → ?"),
            Some(SetOutput::Changed(true)) => format!("{request} → done"),
            Some(SetOutput::Changed(false)) => format!("{request} → no change"),
            Some(SetOutput::Contained(is_in)) => format!("{request} → {}", if *is_in { "yes" } else { "no" }),
            Some(SetOutput::Elements(elements)) => format!("{request} → {elements:?}"),
        }
    }
}
