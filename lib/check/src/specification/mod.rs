//! Sequential specifications: what an object does with one client and no failures.
//!
//! A specification is a state and a step. It is deterministic: in each state an input has one
//! effect and one correct output. If a response never arrived, it is unknown *whether and when* the
//! step was made, not what it did.
//!
//! The checkers know nothing else about an object. Optional methods speed them up or improve their
//! explanations. [`Specification::effect`] marks operations that change nothing, which are
//! linearized as soon as they are legal, and those that overwrite everything, which hide the
//! operations just before them. [`Specification::access`] marks plain reads and writes, which are
//! judged by their values. [`Specification::partition`] divides the object into independent parts,
//! which are checked one by one, since linearizability is local. [`Specification::objection`]
//! explains why an output is wrong. A wrong result of `effect`, `access` or `partition` makes
//! verdicts wrong; the defaults are always right.

mod counter;
mod entry;
pub(crate) mod erased;
pub mod key_value;
mod keyed;
mod lock;
mod multi_register;
mod queue;
mod register;
mod set;
mod texts;

use std::fmt::Debug;
use std::hash::Hash;

use crate::history::History;

pub use counter::{Counter, CounterInput, CounterOutput};
pub use entry::{Entry, EntryInput, EntryOutput};
pub use key_value::KeyValue;
pub use keyed::{At, Keyed};
pub use lock::{ANYBODY, Lock, LockInput, LockOutput, LockState};
pub use multi_register::{MultiRegister, RegisterPart};
pub use queue::{Queue, QueueInput, QueueOutput};
pub use register::{CasInput, CasOutput, CasRegister, Register, RegisterInput, RegisterOutput};
pub use set::{Set, SetInput, SetOutput};
pub use texts::Texts;

/// The effect of an operation, given its output, on any state in which it is legal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Leaves the state as it is, in every state in which it is legal: a read, a compare-and-swap
    /// that failed.
    ReadOnly,
    /// Is legal in every state, and the state after it does not depend on the state before: a blind
    /// write of a register.
    Overwrite,
    /// Anything else. Always a correct answer.
    General,
}

/// An operation that is a plain read or write of the whole state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<T> {
    /// Is legal exactly where the state is this one, and leaves it so.
    Read(T),
    /// Is legal everywhere, and leads to this state.
    Write(T),
}

/// The effect of an operation on a grow-only set. Elements are numbers from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It adds an element that no other operation adds.
    Adds(usize),
    /// Its answer is correct exactly when the set has these elements and no others.
    Shows(Vec<usize>),
    /// It changes nothing and was not answered.
    Nothing,
}

/// The effect of an operation on a first-in-first-out queue. Elements are numbers from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Queueing {
    /// It enqueues an element that no other operation enqueues.
    Enqueues(usize),
    /// It dequeued this element.
    Dequeues(usize),
    /// It found the queue empty.
    FindsEmpty,
    /// It is a dequeue without a response.
    MayDequeue,
}

/// Operations that contradict each other for a reason that needs no search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// The operations; the reason needs each of them.
    pub operations: Vec<usize>,
    /// Whether the contradiction rests on the responses of all other operations as well. Otherwise
    /// it holds whatever the others did.
    pub needs_answers: bool,
}

/// A history of the object of a specification.
pub type HistoryOf<S> = History<<S as Specification>::Input, <S as Specification>::Output>;

/// A sequential specification.
pub trait Specification {
    /// A client's request.
    type Input: Clone + Debug + Eq + Hash;
    /// The response that a client receives.
    type Output: Clone + Debug + Eq;
    /// The state of the object.
    type State: Clone + Debug + Eq + Hash;
    /// The name of an independent part of the object.
    type Partition: Clone + Debug + Ord;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The state after `input` was answered with `output`, or `None` if that answer is not the
    /// right one in `state`. With no output (the answer is not known) every input is legal unless
    /// the specification knows better.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Whether `output` is correct for `input` in `state`, if that is cheaper to find out than by a
    /// [`step`](Self::step). A search calls this for more operations than it then linearizes.
    /// Returning nothing is always correct.
    fn is_legal(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<bool> {
        let _ = (state, input, output);
        None
    }

    /// What kind of effect the operation has; see [`Effect`]. Without an output, it is the effect
    /// that the operation has whenever it happens.
    fn effect(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        let _ = (input, output);
        Effect::General
    }

    /// The independent part that the operation concerns. Parts are checked separately only if every
    /// operation of the history names one, and an operation must neither see nor change anything
    /// outside its part.
    fn partition(&self, input: &Self::Input) -> Option<Self::Partition> {
        let _ = input;
        None
    }

    /// Like [`effect`](Self::effect), for a history whose operations all concern one partition: an
    /// operation that overwrites that part then overwrites everything.
    fn effect_within_partition(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        self.effect(input, output)
    }

    /// The operation as a plain read or write, if it is no more than that. Like
    /// [`effect_within_partition`](Self::effect_within_partition), this is called if all operations
    /// concern one partition. A history of such operations in which no state is written twice is
    /// judged in linear time, apart from sorting.
    fn access(&self, input: &Self::Input, output: Option<&Self::Output>) -> Option<Access<Self::State>> {
        let _ = (input, output);
        None
    }

    /// What each of these operations, all of one partition, does with a grow-only set: each adds
    /// another element, or shows all elements. Such a history is judged in time linear in the
    /// number of elements shown. Returning nothing is always correct.
    fn growth(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Growth>> {
        let _ = operations;
        None
    }

    /// What each of these operations, all of one partition, does with a first-in-first-out queue
    /// that begins empty and gets no element twice. Such a history is judged in linear time, apart
    /// from sorting. Returning nothing is always correct.
    fn queueing(&self, operations: &[(&Self::Input, Option<&Self::Output>)]) -> Option<Vec<Queueing>> {
        let _ = operations;
        None
    }

    /// Whether `output` is correct neither in `state` nor in any later state, so that the search
    /// can prune. Returning `false` is always correct.
    fn is_past(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> bool {
        let _ = (state, input, output);
        false
    }

    /// For an impossible history that ends with the return of `last`: a few operations, including
    /// `last`, that already contradict each other, if the object finds them without a search.
    /// Returning nothing is always correct.
    fn contradiction(
        &self,
        history: &History<Self::Input, Self::Output>,
        last: usize,
    ) -> Option<Contradiction> {
        let _ = (history, last);
        None
    }

    /// Whether `other` belongs to the operations of which at least one must precede `input` for
    /// `output` to be correct, whatever else came before. `None` if the output proves no such
    /// thing, which is always a correct result.
    fn is_source(&self, other: &Self::Input, input: &Self::Input, output: &Self::Output) -> Option<bool> {
        let _ = (other, input, output);
        None
    }

    /// Why `output` is not the right answer in `state`, as a clause ("it would have read 3").
    fn objection(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> String {
        let _ = (state, input, output);
        "it does not fit".to_owned()
    }

    /// The operation in a few words ("write 3", "read → 3"); no output means that none is known.
    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        match output {
            Some(output) => format!("{input:?} → {output:?}"),
            None => format!("{input:?} → ?"),
        }
    }

    /// The state in a few words.
    fn describe_state(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }
}

/// Implements the specification for a pointer to one.
macro_rules! behind {
    ($($pointer:ty),*) => {
        $(
        impl<S: Specification + ?Sized> Specification for $pointer {
            type Input = S::Input;
            type Output = S::Output;
            type State = S::State;
            type Partition = S::Partition;

            fn initial(&self) -> Self::State {
                (**self).initial()
            }

            fn step(&self, state: &S::State, input: &S::Input, output: Option<&S::Output>) -> Option<S::State> {
                (**self).step(state, input, output)
            }

            fn is_legal(&self, state: &S::State, input: &S::Input, output: Option<&S::Output>) -> Option<bool> {
                (**self).is_legal(state, input, output)
            }

            fn effect(&self, input: &S::Input, output: Option<&S::Output>) -> Effect {
                (**self).effect(input, output)
            }

            fn partition(&self, input: &S::Input) -> Option<S::Partition> {
                (**self).partition(input)
            }

            fn effect_within_partition(&self, input: &S::Input, output: Option<&S::Output>) -> Effect {
                (**self).effect_within_partition(input, output)
            }

            fn access(&self, input: &S::Input, output: Option<&S::Output>) -> Option<Access<S::State>> {
                (**self).access(input, output)
            }

            fn growth(&self, operations: &[(&S::Input, Option<&S::Output>)]) -> Option<Vec<Growth>> {
                (**self).growth(operations)
            }

            fn queueing(&self, operations: &[(&S::Input, Option<&S::Output>)]) -> Option<Vec<Queueing>> {
                (**self).queueing(operations)
            }

            fn is_past(&self, state: &S::State, input: &S::Input, output: &S::Output) -> bool {
                (**self).is_past(state, input, output)
            }

            fn contradiction(&self, history: &History<S::Input, S::Output>, last: usize) -> Option<Contradiction> {
                (**self).contradiction(history, last)
            }

            fn is_source(&self, other: &S::Input, input: &S::Input, output: &S::Output) -> Option<bool> {
                (**self).is_source(other, input, output)
            }

            fn objection(&self, state: &S::State, input: &S::Input, output: &S::Output) -> String {
                (**self).objection(state, input, output)
            }

            fn describe_operation(&self, input: &S::Input, output: Option<&S::Output>) -> String {
                (**self).describe_operation(input, output)
            }

            fn describe_state(&self, state: &S::State) -> String {
                (**self).describe_state(state)
            }
        }
        )*
    };
}

behind!(&S, Box<S>);
