//! Type erasure for specifications.
//!
//! # The problem
//! The code that judges and explains a history is generic over specifications. A dozen kinds of
//! objects would compile it a dozen times, which took most of the build time of the whole program.
//!
//! # How it works
//! [`erase`] puts a specification behind a pointer, and its inputs, outputs and states into an
//! [`Erased`] each. The linearizability search computes each step once and then refers to states
//! and operations by number, so it seldom follows these pointers.
//!
//! # What it costs
//! An allocation for each input, output and new state. Long histories of a single kind of object
//! are better judged with the specification itself.

use std::any::Any;
use std::cmp::Ordering;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::{Access, Contradiction, Effect, Growth, Queueing, Specification};
use crate::hashing::hash_of;
use crate::history::History;

/// A value whose type only its specification knows. `T` is the trait with its other operations.
pub(crate) struct Erased<T: ?Sized>(Arc<T>);

/// Values that can be compared for equality.
pub(crate) trait Plain: Any + Debug + Send + Sync {
    fn as_any(&self) -> &dyn Any;
    fn equals(&self, other: &dyn Any) -> bool;
}

/// Values that can be hashed as well.
pub(crate) trait Hashed: Plain {
    fn hashed(&self) -> u64;
}

/// Values that can be ordered as well.
pub(crate) trait Ordered: Plain {
    fn compare(&self, other: &dyn Any) -> Ordering;
}

impl<T: Any + Debug + Send + Sync + Eq> Plain for T {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl<T: Plain + Eq + Hash> Hashed for T {
    fn hashed(&self) -> u64 {
        hash_of(self)
    }
}

impl<T: Plain + Ord> Ordered for T {
    fn compare(&self, other: &dyn Any) -> Ordering {
        self.cmp(seen(other))
    }
}

/// A specification with all types erased.
pub(crate) type AnySpecification = Box<
    dyn Specification<
            Input = Erased<dyn Hashed>,
            Output = Erased<dyn Plain>,
            State = Erased<dyn Hashed>,
            Partition = Erased<dyn Ordered>,
        > + Send
        + Sync,
>;

/// A history of an erased specification.
pub(crate) type AnyHistory = History<Erased<dyn Hashed>, Erased<dyn Plain>>;

/// A specification that can be erased.
pub(crate) trait Erasable:
    Specification<Input: Send + Sync, Output: Send + Sync, State: Send + Sync, Partition: Send + Sync>
    + Send
    + Sync
    + 'static
{
}

impl<S> Erasable for S where
    S: Specification<Input: Send + Sync, Output: Send + Sync, State: Send + Sync, Partition: Send + Sync>
        + Send
        + Sync
        + 'static
{
}

/// Erases the types of a specification.
pub(crate) fn erase<S: Erasable>(spec: S) -> AnySpecification {
    Box::new(Eraser(spec))
}

/// Erases the types of a history.
pub(crate) fn erase_history<I, O>(history: &History<I, O>) -> AnyHistory
where
    I: Any + Clone + Debug + Eq + Hash + Send + Sync,
    O: Any + Clone + Debug + Eq + Send + Sync,
{
    history.map(|input| Erased(Arc::new(input.clone()) as _), |output| Erased(Arc::new(output.clone()) as _))
}

/// The original history.
pub(crate) fn restore_history<I: Any + Clone, O: Any + Clone>(history: &AnyHistory) -> History<I, O> {
    history.map(|input| input.seen::<I>().clone(), |output| output.seen::<O>().clone())
}

struct Eraser<S>(S);

impl<S: Erasable> Specification for Eraser<S> {
    type Input = Erased<dyn Hashed>;
    type Output = Erased<dyn Plain>;
    type State = Erased<dyn Hashed>;
    type Partition = Erased<dyn Ordered>;

    fn initial(&self) -> Self::State {
        Erased(Arc::new(self.0.initial()))
    }

    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        let after = self.0.step(state.seen(), input.seen(), output.map(Erased::seen))?;
        Some(Erased(Arc::new(after)))
    }

    fn is_legal(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<bool> {
        self.0.is_legal(state.seen(), input.seen(), output.map(Erased::seen))
    }

    fn effect(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        self.0.effect(input.seen(), output.map(Erased::seen))
    }

    fn partition(&self, input: &Self::Input) -> Option<Self::Partition> {
        Some(Erased(Arc::new(self.0.partition(input.seen())?)))
    }

    fn effect_within_partition(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        self.0.effect_within_partition(input.seen(), output.map(Erased::seen))
    }

    fn access(&self, input: &Self::Input, output: Option<&Self::Output>) -> Option<Access<Self::State>> {
        Some(match self.0.access(input.seen(), output.map(Erased::seen))? {
            Access::Read(state) => Access::Read(Erased(Arc::new(state))),
            Access::Write(state) => Access::Write(Erased(Arc::new(state))),
        })
    }

    fn growth(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Growth>> {
        let seen: Vec<_> =
            operations.iter().map(|(input, output)| (input.seen(), output.map(Erased::seen))).collect();
        self.0.growth(&seen)
    }

    fn queueing(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Queueing>> {
        let seen: Vec<_> =
            operations.iter().map(|(input, output)| (input.seen(), output.map(Erased::seen))).collect();
        self.0.queueing(&seen)
    }

    fn is_past(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> bool {
        self.0.is_past(state.seen(), input.seen(), output.seen())
    }

    fn contradiction(&self, history: &AnyHistory, last: usize) -> Option<Contradiction> {
        self.0.contradiction(&restore_history(history), last)
    }

    fn is_source(&self, other: &Self::Input, input: &Self::Input, output: &Self::Output) -> Option<bool> {
        self.0.is_source(other.seen(), input.seen(), output.seen())
    }

    fn objection(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> String {
        self.0.objection(state.seen(), input.seen(), output.seen())
    }

    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        self.0.describe_operation(input.seen(), output.map(Erased::seen))
    }

    fn describe_state(&self, state: &Self::State) -> String {
        self.0.describe_state(state.seen())
    }
}

impl<T: Plain + ?Sized> Erased<T> {
    /// The value. A search never mixes values of two specifications.
    fn seen<V: Any>(&self) -> &V {
        seen(self.0.as_any())
    }
}

fn seen<V: Any>(value: &dyn Any) -> &V {
    value.downcast_ref().expect("a value of the specification that it is given to")
}

impl<T: ?Sized> Clone for Erased<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Plain + ?Sized> Debug for Erased<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T: Plain + ?Sized> PartialEq for Erased<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.equals(other.0.as_any())
    }
}

impl<T: Plain + ?Sized> Eq for Erased<T> {}

impl Hash for Erased<dyn Hashed> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.hashed());
    }
}

impl PartialOrd for Erased<dyn Ordered> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Erased<dyn Ordered> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.compare(other.0.as_any())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::{self, Shape};
    use crate::linearizability::check;
    use crate::specification::{CasRegister, Counter, Entry, HistoryOf, Keyed, Queue};

    /// Correct histories, and ones in which two operations have each other's answers.
    fn verdicts_are_the_same<S: Erasable + Clone>(
        spec: &S,
        generate: impl Fn(Shape) -> HistoryOf<S>,
    ) -> usize {
        let mut broken = 0;
        for seed in 0..30 {
            let history = generate(Shape { seed, clients: 4, operations: 12, lost_per_mille: 80 });
            let output = history.operations()[seed as usize % 12].output().cloned();
            let changed = output.map(|output| generate::with_output(&history, 10, output));
            for history in [Some(history), changed].into_iter().flatten() {
                let expected = check(spec, &history);
                let found = check(&erase(spec.clone()), &erase_history(&history));
                // The explanations must be the same too.
                assert_eq!(format!("{found:?}"), format!("{expected:?}"), "seed {seed}");
                assert_eq!(found.to_string(), expected.to_string(), "seed {seed}");
                broken += usize::from(expected.is_violation());
            }
        }
        broken
    }

    #[test]
    fn an_erased_specification_gives_the_same_verdicts() {
        let broken = [
            verdicts_are_the_same(&CasRegister { initial: 0 }, |shape| generate::cas_register(shape, 3)),
            verdicts_are_the_same(&Queue::default(), generate::queue),
            verdicts_are_the_same(&Counter { initial: 0 }, generate::counter),
            verdicts_are_the_same(&Keyed::new(Entry::default()), |shape| generate::entries(shape, 2)),
        ];
        assert!(broken.iter().all(|broken| *broken > 0), "both verdicts must be exercised: {broken:?}");
    }
}
