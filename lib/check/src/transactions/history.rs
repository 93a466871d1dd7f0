//! Histories of transactions, stored so compactly that a million transactions fit into memory.
//!
//! A transaction belongs to a session, which runs its transactions one after another, and consists
//! of operations on keys. There are two kinds of histories. In a *list-append* history a key holds
//! a list, a write appends one element, and a read returns the whole list, which reveals the
//! versions before it. In a *register* history a key holds one value, and a read returns that value
//! alone, so the version order has to be inferred. In both, a value identifies its write: no two
//! writes to one key may write the same value.
//!
//! Storing each list that was read would fill the memory, since a list of fifty elements is read at
//! fifty lengths. But in nearly every history all lists of one key are prefixes of one another. So
//! the longest is stored once, and a read is a length; only a read that is no prefix (an anomaly)
//! is stored as it is. A history of a million transactions with four operations each takes about
//! 100 MB.
//!
//! A transaction's reads are evidence only if it committed. A transaction of unknown outcome may
//! have committed, and did if another committed transaction saw its writes. Its reads are not known
//! even then, since the answer never came.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::operation::{Header, Key, Kind, Operation, Session, Status, TransactionId, Value};

/// The greatest number of transactions, and of operations, in one history. Both are numbered with
/// 32 bits, and labels need some of these.
pub const OPERATIONS_MAX: usize = 1 << 28;

/// A history of transactions. Made by a [`Builder`].
#[derive(Clone, Debug, Default)]
pub struct History {
    kind: Option<Kind>,
    keys: Vec<Key>,
    names: BTreeMap<Key, String>,
    value_names: BTreeMap<Value, String>,
    are_times_only_an_order: bool,
    records: Vec<Record>,
    operations: Vec<Stored>,
    trunks: Vec<Vec<i64>>,
    strays: Vec<i64>,
    sessions: Vec<Session>,
}

/// One transaction: its operations begin where those of the one before end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    /// The session, numbered from 0 in the order of appearance.
    pub session: u32,
    pub status: Status,
    operations_end: u32,
    /// Nanoseconds since the beginning of the run.
    pub invoked: u64,
    pub completed: u64,
}

/// A time that is not known.
pub(super) const NEVER: u64 = u64::MAX;

/// An operation as it is kept; keys are numbered from 0 in the order of appearance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// Wrote a register or appended to a list.
    Write { key: u32, value: i64 },
    /// A read whose answer is not known.
    Unseen { key: u32 },
    /// Read a register; `None` is stored separately as [`Stored::Nil`].
    Value { key: u32, value: i64 },
    /// Read the initial value of a register.
    Nil { key: u32 },
    /// Read the first `length` elements of the key's longest list, followed by `own` appends of the
    /// same transaction.
    Prefix { key: u32, length: u32, own: u32 },
    /// Read a list that is not a prefix of the longest one. It is stored at this index among the
    /// strays.
    Stray { key: u32, start: u32, length: u32 },
}

impl Stored {
    pub fn key(self) -> u32 {
        match self {
            Self::Write { key, .. }
            | Self::Unseen { key }
            | Self::Value { key, .. }
            | Self::Nil { key }
            | Self::Prefix { key, .. }
            | Self::Stray { key, .. } => key,
        }
    }
}

/// The values that operations wrote or appended to a key.
pub(super) fn values_written(stored: &[Stored], key: u32) -> impl DoubleEndedIterator<Item = i64> {
    stored.iter().filter_map(move |operation| match *operation {
        Stored::Write { key: written, value } if written == key => Some(value),
        _ => None,
    })
}

impl History {
    /// The kind of history; `None` if no operation determines it.
    pub fn kind(&self) -> Option<Kind> {
        self.kind
    }

    /// How many transactions it has.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// How many operations all transactions have.
    pub fn operations_count(&self) -> usize {
        self.operations.len()
    }

    /// How many keys were used.
    pub fn keys_count(&self) -> usize {
        self.keys.len()
    }

    /// How many sessions there are.
    pub fn sessions_count(&self) -> usize {
        self.sessions.len()
    }

    /// A transaction's session, outcome and times.
    ///
    /// # Panics
    /// Panics if there is no such transaction.
    pub fn header(&self, transaction: TransactionId) -> Header {
        let record = self.records[transaction.index()];
        let time = |nanoseconds| (nanoseconds != NEVER).then(|| Duration::from_nanos(nanoseconds));
        Header {
            session: self.sessions[record.session as usize],
            status: record.status,
            invoked: time(record.invoked),
            completed: time(record.completed),
        }
    }

    /// A transaction's operations. A read of a transaction that did not commit is
    /// [`Operation::Unseen`].
    ///
    /// # Panics
    /// Panics if there is no such transaction.
    pub fn operations(&self, transaction: TransactionId) -> Vec<Operation> {
        let stored = self.stored(transaction.0);
        (0..stored.len()).map(|index| self.operation(stored, index)).collect()
    }

    /// A key as people write it.
    pub fn key_name(&self, key: Key) -> String {
        self.names.get(&key).cloned().unwrap_or_else(|| key.0.to_string())
    }

    /// A value as people write it.
    pub fn value_name(&self, value: Value) -> String {
        self.value_names.get(&value).cloned().unwrap_or_else(|| value.0.to_string())
    }

    /// Whether the times give only an order.
    pub(super) fn are_times_only_an_order(&self) -> bool {
        self.are_times_only_an_order
    }

    pub(super) fn status(&self, transaction: u32) -> Status {
        self.records[transaction as usize].status
    }

    pub(super) fn records(&self) -> &[Record] {
        &self.records
    }

    pub(super) fn key(&self, key: u32) -> Key {
        self.keys[key as usize]
    }

    pub(super) fn trunk(&self, key: u32) -> &[i64] {
        &self.trunks[key as usize]
    }

    pub(super) fn stray(&self, start: u32, length: u32) -> &[i64] {
        &self.strays[start as usize..start as usize + length as usize]
    }

    pub(super) fn stored(&self, transaction: u32) -> &[Stored] {
        let transaction = transaction as usize;
        let start = if transaction == 0 { 0 } else { self.records[transaction - 1].operations_end };
        &self.operations[start as usize..self.records[transaction].operations_end as usize]
    }

    /// The elements that a stored read of a list returned.
    pub(super) fn list(&self, stored: &[Stored], index: usize) -> Vec<i64> {
        match stored[index] {
            Stored::Prefix { key, length, own } => {
                let appended = values_written(&stored[..index], key).take(own as usize);
                self.trunk(key)[..length as usize].iter().copied().chain(appended).collect()
            }
            Stored::Stray { start, length, .. } => self.stray(start, length).to_vec(),
            _ => Vec::new(),
        }
    }

    /// All operations, each with the number of its transaction.
    pub(super) fn all_stored(&self) -> impl Iterator<Item = (u32, Stored)> + Clone {
        (0..self.len() as u32)
            .flat_map(|number| self.stored(number).iter().map(move |stored| (number, *stored)))
    }

    fn operation(&self, stored: &[Stored], index: usize) -> Operation {
        let name = |key: u32| self.keys[key as usize];
        match stored[index] {
            Stored::Write { key, value } if self.kind == Some(Kind::Register) => {
                Operation::Write(name(key), Value(value))
            }
            Stored::Write { key, value } => Operation::Append(name(key), Value(value)),
            Stored::Unseen { key } => Operation::Unseen(name(key)),
            Stored::Value { key, value } => Operation::Read(name(key), Some(Value(value))),
            Stored::Nil { key } => Operation::Read(name(key), None),
            Stored::Prefix { key, .. } | Stored::Stray { key, .. } => {
                Operation::ReadList(name(key), self.list(stored, index).into_iter().map(Value).collect())
            }
        }
    }
}

/// Why a transaction was not taken into a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// Lists and registers in one history.
    #[error(
        "transaction {transaction} has an operation on a {found}, expected one on a {expected}: a history is of lists or of registers"
    )]
    Mixed {
        /// The transaction's number.
        transaction: usize,
        /// The kind of the earlier operations.
        expected: Kind,
        /// The kind of this operation.
        found: Kind,
    },
    /// The transaction ended before it began.
    #[error("transaction {transaction} completed at {completed:?}, before it was invoked at {invoked:?}")]
    Backwards {
        /// The transaction's number.
        transaction: usize,
        /// When it was invoked.
        invoked: Duration,
        /// The claimed time of its completion.
        completed: Duration,
    },
    /// Too many operations.
    #[error("more than {operations_max} operations or elements read: divide the history")]
    TooLong {
        /// The limit.
        operations_max: usize,
    },
}

/// Takes transactions one by one, those of one session in their order.
#[derive(Clone, Debug, Default)]
pub struct Builder {
    history: History,
    key_numbers: BTreeMap<Key, u32>,
    session_numbers: BTreeMap<Session, u32>,
}

impl Builder {
    /// An empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the display name of a key that is not a number.
    pub fn name_key(&mut self, key: Key, name: impl Into<String>) {
        self.history.names.insert(key, name.into());
    }

    /// Sets the display name of a value that is not a number.
    pub fn name_value(&mut self, value: Value, name: impl Into<String>) {
        self.history.value_names.insert(value, name.into());
    }

    /// Declares that the times give only an order. They count, but are not shown.
    pub fn times_are_only_an_order(&mut self) {
        self.history.are_times_only_an_order = true;
    }

    /// Adds a transaction.
    ///
    /// # Errors
    /// Fails if the transaction cannot belong to the history, which then stays unchanged.
    pub fn push(&mut self, header: Header, operations: &[Operation]) -> Result<TransactionId, HistoryError> {
        let transaction = self.history.records.len();
        self.admit(transaction, header, operations)?;
        let sessions = &mut self.history.sessions;
        let session = *self.session_numbers.entry(header.session).or_insert_with(|| {
            sessions.push(header.session);
            sessions.len() as u32 - 1
        });
        let begin = self.history.operations.len();
        for operation in operations {
            let key = self.key_number(operation.key());
            let stored = match operation {
                Operation::Append(_, value) | Operation::Write(_, value) => {
                    Stored::Write { key, value: value.0 }
                }
                _ if header.status != Status::Committed => Stored::Unseen { key },
                Operation::Unseen(_) => Stored::Unseen { key },
                Operation::Read(_, Some(value)) => Stored::Value { key, value: value.0 },
                Operation::Read(_, None) => Stored::Nil { key },
                Operation::ReadList(_, list) => self.history.store_list(begin, key, list),
            };
            self.history.operations.push(stored);
        }
        let nanoseconds = |time: Option<Duration>| {
            time.map_or(NEVER, |at| u64::try_from(at.as_nanos()).unwrap_or(NEVER - 1))
        };
        self.history.records.push(Record {
            session,
            status: header.status,
            operations_end: self.history.operations.len() as u32,
            invoked: nanoseconds(header.invoked),
            completed: nanoseconds(header.completed),
        });
        Ok(TransactionId(transaction as u32))
    }

    /// The history.
    pub fn finish(self) -> History {
        self.history
    }

    fn admit(
        &mut self,
        transaction: usize,
        header: Header,
        operations: &[Operation],
    ) -> Result<(), HistoryError> {
        if let (Some(invoked), Some(completed)) = (header.invoked, header.completed)
            && completed < invoked
        {
            return Err(HistoryError::Backwards { transaction, invoked, completed });
        }
        let mut kind = self.history.kind;
        let mut elements = 0;
        for operation in operations {
            if let Operation::ReadList(_, list) = operation {
                elements += list.len();
            }
            if let Some(found) = operation.kind()
                && let expected = *kind.get_or_insert(found)
                && expected != found
            {
                return Err(HistoryError::Mixed { transaction, expected, found });
            }
        }
        let more = |have: usize, new: usize| have.saturating_add(new) > OPERATIONS_MAX;
        if more(self.history.operations.len(), operations.len())
            || more(self.history.strays.len(), elements)
            || more(transaction, 1)
        {
            return Err(HistoryError::TooLong { operations_max: OPERATIONS_MAX });
        }
        self.history.kind = kind;
        Ok(())
    }

    fn key_number(&mut self, key: Key) -> u32 {
        let history = &mut self.history;
        *self.key_numbers.entry(key).or_insert_with(|| {
            history.keys.push(key);
            history.trunks.push(Vec::new());
            history.keys.len() as u32 - 1
        })
    }
}

impl History {
    /// Keeps a list that was read by the transaction whose operations start at `begin`.
    fn store_list(&mut self, begin: usize, key: u32, list: &[Value]) -> Stored {
        let appended = || values_written(&self.operations[begin..], key).rev();
        let own = appended().count();
        let has_own = appended().eq(list.iter().rev().take(own).map(|value| value.0));
        let own = if has_own { own } else { 0 };
        // Other transactions see only the elements before the transaction's own appends. If these
        // are missing, the transaction contradicts itself, and the list is stored as it was read.
        let outer = &list[..list.len() - own];
        let trunk = &mut self.trunks[key as usize];
        let shared = trunk.len().min(outer.len());
        if trunk[..shared].iter().zip(outer).any(|(kept, read)| *kept != read.0) {
            let start = self.strays.len() as u32;
            self.strays.extend(list.iter().map(|value| value.0));
            return Stored::Stray { key, start, length: list.len() as u32 };
        }
        trunk.extend(outer[shared..].iter().map(|value| value.0));
        Stored::Prefix { key, length: outer.len() as u32, own: own as u32 }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ListAppend => "list",
            Self::Register => "register",
        })
    }
}
