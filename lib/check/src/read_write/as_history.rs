//! Converts a trace back into a history, for the search for linearizations. Its keys and values are
//! numbers that print as their names.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use super::trace::{INITIAL_VALUE, NO_VALUE, Trace};
use crate::history::{Event, History, Operation, Outcome};
use crate::specification::{Access, At, Effect, Register, RegisterInput, RegisterOutput, Specification};

/// A key or a value: a number, and its name where it is shown.
#[derive(Clone, Copy)]
pub(super) struct Named<'t, 'h> {
    number: u32,
    is_key: bool,
    trace: &'t Trace<'h>,
}

impl fmt::Debug for Named<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text =
            if self.is_key { self.trace.key_text(self.number) } else { self.trace.value_text(self.number) };
        f.write_str(&text)
    }
}

impl PartialEq for Named<'_, '_> {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Named<'_, '_> {}

impl PartialOrd for Named<'_, '_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Named<'_, '_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.number.cmp(&other.number)
    }
}

impl Hash for Named<'_, '_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}

type Input<'t, 'h> = At<Named<'t, 'h>, RegisterInput<Named<'t, 'h>>>;
type Output<'t, 'h> = RegisterOutput<Named<'t, 'h>>;

/// The history of a trace, its events in the order given.
pub(super) fn history<'t, 'h>(
    trace: &'t Trace<'h>,
    events: Vec<Event>,
) -> History<Input<'t, 'h>, Output<'t, 'h>> {
    let mut operations: Vec<Option<Operation<_, _>>> = (0..trace.len()).map(|_| None).collect();
    for access in &trace.accesses {
        let value = Named { number: access.value, is_key: false, trace };
        let (input, output) = if access.is_write {
            (RegisterInput::Write(value), RegisterOutput::Written)
        } else {
            (RegisterInput::Read, RegisterOutput::Value(value))
        };
        let outcome = access.returned.map_or(Outcome::Open, |at| Outcome::Returned { at, output });
        assert!(access.is_write || access.returned.is_some() == (access.value != NO_VALUE));
        let key = Named { number: access.key, is_key: true, trace };
        let client = trace.sessions[access.session as usize];
        let operation = Operation { client, input: At { key, input }, invoked: access.invoked, outcome };
        operations[access.operation.0 as usize] = Some(operation);
    }
    let operations = operations.into_iter().map(|operation| operation.expect("a trace has all operations"));
    History::from_parts(operations.collect(), events)
}

/// A register whose reads may return one of the newest versions; with one version a plain register.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recent<V> {
    register: Register<V>,
    versions: usize,
}

impl<'t, 'h> Recent<Named<'t, 'h>> {
    /// Reads may return one of this many versions, from 1.
    pub(super) fn new(trace: &'t Trace<'h>, versions: u32) -> Self {
        let initial = Named { number: INITIAL_VALUE, is_key: false, trace };
        Self { register: Register { initial }, versions: versions.max(1) as usize }
    }
}

impl<V: Copy + fmt::Debug + Eq + Hash> Specification for Recent<V> {
    type Input = RegisterInput<V>;
    type Output = RegisterOutput<V>;
    /// The newest versions, oldest first.
    type State = Vec<V>;
    type Partition = std::convert::Infallible;

    fn initial(&self) -> Vec<V> {
        vec![self.register.initial]
    }

    fn step(&self, state: &Vec<V>, input: &Self::Input, output: Option<&Self::Output>) -> Option<Vec<V>> {
        match (input, output) {
            (RegisterInput::Read, None) => Some(state.clone()),
            (RegisterInput::Read, Some(RegisterOutput::Value(value))) => {
                state.contains(value).then(|| state.clone())
            }
            (RegisterInput::Write(value), None | Some(RegisterOutput::Written)) => {
                let kept = state.len().min(self.versions - 1);
                let mut after = state[state.len() - kept..].to_vec();
                after.push(*value);
                Some(after)
            }
            _ => None,
        }
    }

    fn effect(&self, input: &Self::Input, output: Option<&Self::Output>) -> Effect {
        match self.register.effect(input, output) {
            Effect::Overwrite if self.versions > 1 => Effect::General,
            effect => effect,
        }
    }

    fn access(&self, input: &Self::Input, output: Option<&Self::Output>) -> Option<Access<Vec<V>>> {
        Some(match self.register.access(input, output).filter(|_| self.versions == 1)? {
            Access::Read(value) => Access::Read(vec![value]),
            Access::Write(value) => Access::Write(vec![value]),
        })
    }

    fn objection(&self, state: &Vec<V>, _: &Self::Input, _: &Self::Output) -> String {
        match state[..] {
            [value] => format!("it would have read {value:?}"),
            _ => format!("it would have read one of {state:?}"),
        }
    }

    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        self.register.describe_operation(input, output)
    }

    fn describe_state(&self, state: &Vec<V>) -> String {
        match state[..] {
            [value] => format!("{value:?}"),
            _ => format!("{state:?}"),
        }
    }
}
