//! A history of reads and writes with numbered keys and values, which the checkers of this module
//! process.
//!
//! Accesses are in the order of their invocation, and each knows its session. Names are kept for
//! verdicts.

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use crate::history::{Client, Event, History, OperationId};
use crate::model::Step;
use crate::numbering::Numbering;
use crate::specification::{At, RegisterInput, RegisterOutput};
use crate::verdict::OperationSummary;

/// The number of the value that a key has before the first write.
pub(crate) const INITIAL_VALUE: u32 = 0;
/// The value of a read that was never answered.
pub(crate) const NO_VALUE: u32 = u32::MAX;

/// A history of reads and writes of keys that begin with one initial value. A single register is a
/// history of one key without a name.
///
/// A session is what one client did, in the order in which it did it. A write that was never
/// answered follows what its client did before and precedes nothing: it may have taken effect late.
pub struct Trace<'h> {
    pub(crate) accesses: Vec<Access>,
    pub(crate) sessions: Vec<Client>,
    pub(crate) keys_count: usize,
    pub(crate) values_count: usize,
    pub(crate) events: &'h [Event],
    /// The name of a key, or `None` if there is but one register.
    key_text: Box<dyn Fn(u32) -> Option<String> + Sync + 'h>,
    value_text: Box<dyn Fn(u32) -> String + Sync + 'h>,
}

/// A read or a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    pub(crate) operation: OperationId,
    pub(crate) session: u32,
    pub(crate) is_write: bool,
    pub(crate) key: u32,
    /// The value written or returned; [`NO_VALUE`] for a read that was never answered.
    pub(crate) value: u32,
    pub(crate) invoked: Duration,
    /// `None` if it was never answered.
    pub(crate) returned: Option<Duration>,
    /// Its position in the order of all events.
    pub(crate) invoked_rank: u32,
    /// The same for its return; the largest number if it was never answered.
    pub(crate) returned_rank: u32,
}

/// Why a history is not one of reads and writes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TraceError {
    /// A read has the output of a write, or a write that of a read.
    #[error("operation {operation} has an answer of the wrong kind: a read returns a value, a write none")]
    WrongAnswer {
        /// The operation in the history.
        operation: OperationId,
    },
    /// There are more operations than the checkers can number.
    #[error("the history has {found} operations; at most {OPERATIONS_MAX} can be checked at once")]
    TooLong {
        /// How many there are.
        found: usize,
    },
}

/// How many operations a trace may have.
pub const OPERATIONS_MAX: usize = 1 << 30;

impl<'h> Trace<'h> {
    /// The trace of one register.
    ///
    /// # Errors
    /// An answer is of the wrong kind, or there are too many operations.
    pub fn of_register<V: Eq + Hash + Debug + Sync>(
        history: &'h History<RegisterInput<V>, RegisterOutput<V>>,
        initial: &'h V,
    ) -> Result<Self, TraceError> {
        Self::build(history, initial, |input| ((), input), |()| None)
    }

    /// The trace of a register for each key.
    ///
    /// # Errors
    /// An answer is of the wrong kind, or there are too many operations.
    pub fn of_keyed<K: Eq + Hash + Debug + Sync, V: Eq + Hash + Debug + Sync>(
        history: &'h History<At<K, RegisterInput<V>>, RegisterOutput<V>>,
        initial: &'h V,
    ) -> Result<Self, TraceError> {
        Self::build(history, initial, |at| (&at.key, &at.input), |key| Some(format!("{key:?}")))
    }

    fn build<I, K: Copy + Eq + Hash + Sync + 'h, V: Eq + Hash + Debug + Sync>(
        history: &'h History<I, RegisterOutput<V>>,
        initial: &'h V,
        split: impl Fn(&'h I) -> (K, &'h RegisterInput<V>),
        key_text: impl Fn(K) -> Option<String> + Sync + 'h,
    ) -> Result<Self, TraceError> {
        if history.len() > OPERATIONS_MAX {
            return Err(TraceError::TooLong { found: history.len() });
        }
        let mut keys = Numbering::default();
        let mut values = Numbering::default();
        let mut sessions = Numbering::default();
        values.number(initial);
        let mut accesses: Vec<Access> = Vec::with_capacity(history.len());
        let mut access_of = vec![0_u32; history.len()];
        for (rank, event) in history.events().iter().enumerate() {
            let index = match *event {
                Event::Invoked(index) => index,
                Event::Returned(index) => {
                    accesses[access_of[index] as usize].returned_rank = rank as u32;
                    continue;
                }
            };
            let operation = &history.operations()[index];
            let id = OperationId(index as u64);
            let (key, input) = split(&operation.input);
            let value = match (input, operation.output()) {
                (RegisterInput::Write(value), None | Some(RegisterOutput::Written)) => values.number(value),
                (RegisterInput::Read, Some(RegisterOutput::Value(value))) => values.number(value),
                (RegisterInput::Read, None) => NO_VALUE,
                _ => return Err(TraceError::WrongAnswer { operation: id }),
            };
            access_of[index] = accesses.len() as u32;
            accesses.push(Access {
                operation: id,
                session: sessions.number(operation.client),
                is_write: matches!(input, RegisterInput::Write(_)),
                key: keys.number(key),
                value,
                invoked: operation.invoked,
                returned: operation.returned_at(),
                invoked_rank: rank as u32,
                returned_rank: u32::MAX,
            });
        }
        let (keys, values) = (keys.values().to_vec(), values.values().to_vec());
        Ok(Self {
            accesses,
            sessions: sessions.values().to_vec(),
            keys_count: keys.len(),
            values_count: values.len(),
            events: history.events(),
            key_text: Box::new(move |key| key_text(keys[key as usize])),
            value_text: Box::new(move |value| format!("{:?}", values[value as usize])),
        })
    }

    /// Number of operations.
    pub fn len(&self) -> usize {
        self.accesses.len()
    }

    /// Whether nothing was done.
    pub fn is_empty(&self) -> bool {
        self.accesses.is_empty()
    }

    pub(crate) fn access(&self, index: u32) -> &Access {
        &self.accesses[index as usize]
    }

    pub(crate) fn id(&self, index: u32) -> OperationId {
        self.access(index).operation
    }

    pub(crate) fn value_text(&self, value: u32) -> String {
        if value == NO_VALUE { "?".to_owned() } else { (self.value_text)(value) }
    }

    /// The key as a phrase that follows a noun: " of \"x\"", or nothing.
    pub(crate) fn of_key(&self, key: u32) -> String {
        (self.key_text)(key).map_or_else(String::new, |name| format!(" of {name}"))
    }

    pub(crate) fn key_text(&self, key: u32) -> String {
        (self.key_text)(key).unwrap_or_else(|| "the register".to_owned())
    }

    /// The operation in words, as in the verdicts of the linearizability checker.
    pub(crate) fn summary(&self, index: u32) -> OperationSummary {
        let access = self.access(index);
        let value = self.value_text(access.value);
        let what = if access.is_write { format!("write {value}") } else { format!("read → {value}") };
        let key = (self.key_text)(access.key).map_or_else(String::new, |key| format!("{key}: "));
        let client = self.sessions[access.session as usize];
        OperationSummary::new(access.operation, &(key + &what), client, access.invoked, access.returned)
    }

    /// A step of an argument that these operations prove.
    pub(crate) fn step(&self, text: String, operations: &[u32]) -> Step {
        Step { text, operations: operations.iter().map(|&index| self.id(index)).collect() }
    }
}
