//! A counter. Additions commute, so only reads between them reveal their order.
//!
//! With `k` additions in flight there can be as many sums as subsets of them, so histories with
//! many additions without a response are the hardest ones for this object.

use std::convert::Infallible;

use super::{Effect, Specification};

/// A counter that wraps around at the ends of its range.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    /// Its value before the first operation.
    pub initial: i64,
}

/// The input of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CounterInput {
    /// Return the value.
    Read,
    /// Add to the value.
    Add(i64),
    /// Add to the value, and return the new value.
    AddAndGet(i64),
}

/// The output of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CounterOutput {
    /// The value; for an addition, the value afterwards.
    Value(i64),
    /// It was added.
    Added,
}

impl Specification for Counter {
    type Input = CounterInput;
    type Output = CounterOutput;
    type State = i64;
    type Partition = Infallible;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, input: &CounterInput, output: Option<&CounterOutput>) -> Option<i64> {
        let (after, right) = match *input {
            CounterInput::Read => (*state, CounterOutput::Value(*state)),
            CounterInput::Add(amount) => (state.wrapping_add(amount), CounterOutput::Added),
            CounterInput::AddAndGet(amount) => {
                let after = state.wrapping_add(amount);
                (after, CounterOutput::Value(after))
            }
        };
        output.is_none_or(|output| *output == right).then_some(after)
    }

    fn effect(&self, input: &CounterInput, _: Option<&CounterOutput>) -> Effect {
        match input {
            CounterInput::Read | CounterInput::Add(0) | CounterInput::AddAndGet(0) => Effect::ReadOnly,
            CounterInput::Add(_) | CounterInput::AddAndGet(_) => Effect::General,
        }
    }

    fn objection(&self, state: &i64, input: &CounterInput, output: &CounterOutput) -> String {
        match (*input, output) {
            (CounterInput::Read, CounterOutput::Value(_)) => format!("it would have read {state}"),
            (CounterInput::AddAndGet(amount), CounterOutput::Value(_)) => {
                format!("it would have returned {}", state.wrapping_add(amount))
            }
            _ => format!("{output:?} is no answer to {input:?}"),
        }
    }

    fn describe_operation(&self, input: &CounterInput, output: Option<&CounterOutput>) -> String {
        let request = match input {
            CounterInput::Read => "read".to_owned(),
            CounterInput::Add(amount) => format!("add {amount}"),
            CounterInput::AddAndGet(amount) => format!("add {amount} and get"),
        };
        match output {
            None => format!("{request} → ?"),
            Some(CounterOutput::Added) => request,
            Some(CounterOutput::Value(value)) => format!("{request} → {value}"),
        }
    }
}
