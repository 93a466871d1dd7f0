//! Many independent objects of one kind, one for each key.
//!
//! Linearizability is local: a history of many objects is linearizable if and only if its
//! restriction to each object is. So the keys are checked one by one, and the cost is the sum over
//! the keys instead of their product.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use super::{Access, Effect, Growth, Queueing, Specification};

/// An object for every key, each with the inner specification.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keyed<S, K> {
    /// The specification of each key's object.
    pub inner: S,
    key: std::marker::PhantomData<K>,
}

impl<S, K> Keyed<S, K> {
    /// An object as `inner` says at every key.
    pub fn new(inner: S) -> Self {
        Self { inner, key: std::marker::PhantomData }
    }
}

/// An input for the object at a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct At<K, I> {
    /// The key of the object.
    pub key: K,
    /// Its input.
    pub input: I,
}

impl<S, K> Specification for Keyed<S, K>
where
    S: Specification,
    K: Clone + Debug + Ord + Hash,
{
    type Input = At<K, S::Input>;
    type Output = S::Output;
    /// Untouched objects are not in the map.
    type State = BTreeMap<K, S::State>;
    type Partition = K;

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        let after = match state.get(&input.key) {
            Some(before) => self.inner.step(before, &input.input, output),
            None => self.inner.step(&self.inner.initial(), &input.input, output),
        }?;
        let mut state = state.clone();
        // An object that is back in its initial state is equal to an untouched one, so equal states
        // must be equal maps.
        if after == self.inner.initial() {
            state.remove(&input.key);
        } else {
            state.insert(input.key.clone(), after);
        }
        Some(state)
    }

    /// This avoids copying the map of all objects.
    fn is_legal(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<bool> {
        let is_legal = |before: &S::State| {
            let known = self.inner.is_legal(before, &input.input, output);
            known.unwrap_or_else(|| self.inner.step(before, &input.input, output).is_some())
        };
        Some(state.get(&input.key).map_or_else(|| is_legal(&self.inner.initial()), is_legal))
    }

    fn effect(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        match self.inner.effect(&input.input, output) {
            Effect::ReadOnly => Effect::ReadOnly,
            // The other objects stay as they are.
            Effect::Overwrite | Effect::General => Effect::General,
        }
    }

    fn effect_within_partition(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        self.inner.effect(&input.input, output)
    }

    fn access(&self, input: &Self::Input, output: Option<&Self::Output>) -> Option<Access<Self::State>> {
        let whole = |inner: S::State| {
            let is_untouched = inner == self.inner.initial();
            (!is_untouched).then(|| (input.key.clone(), inner)).into_iter().collect()
        };
        Some(match self.inner.access(&input.input, output)? {
            Access::Read(inner) => Access::Read(whole(inner)),
            Access::Write(inner) => Access::Write(whole(inner)),
        })
    }

    fn growth(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Growth>> {
        let inner: Vec<_> = operations.iter().map(|(input, output)| (&input.input, *output)).collect();
        self.inner.growth(&inner)
    }

    fn queueing(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Queueing>> {
        let inner: Vec<_> = operations.iter().map(|(input, output)| (&input.input, *output)).collect();
        self.inner.queueing(&inner)
    }

    fn partition(&self, input: &Self::Input) -> Option<K> {
        Some(input.key.clone())
    }

    fn is_source(&self, other: &Self::Input, input: &Self::Input, output: &Self::Output) -> Option<bool> {
        let is_source = self.inner.is_source(&other.input, &input.input, output)?;
        Some(is_source && other.key == input.key)
    }

    fn objection(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> String {
        match state.get(&input.key) {
            Some(inner) => self.inner.objection(inner, &input.input, output),
            None => self.inner.objection(&self.inner.initial(), &input.input, output),
        }
    }

    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        format!("{:?}: {}", input.key, self.inner.describe_operation(&input.input, output))
    }

    fn describe_state(&self, state: &Self::State) -> String {
        let objects: Vec<_> = state
            .iter()
            .map(|(key, inner)| format!("{key:?}: {}", self.inner.describe_state(inner)))
            .collect();
        format!("{{{}}}", objects.join(", "))
    }
}
