//! The header of a history: the kind of object, and its initial state.

use std::fmt;
use std::str::FromStr;

use super::datum::Datum;
use crate::named::named_enum;

/// The content of the first line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The kind of object.
    pub object: Option<Object>,
    /// The object's state before the first operation.
    pub initial: Option<Datum>,
    /// The origin of the history, in words.
    pub source: Option<String>,
}

named_enum! {
    /// A kind of object.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Object {
        /// Read and write.
        Register = "register",
        /// Read, write, compare-and-swap.
        CasRegister = "cas-register",
        /// Get, put, append, delete, compare-and-swap of texts at keys.
        KeyValue = "kv",
        /// Requests and answers of an etcd, with revisions.
        Etcd = "etcd",
        /// Enqueue and dequeue.
        Queue = "queue",
        /// Add, remove, contains, and all elements.
        Set = "set",
        /// Add, and read.
        Counter = "counter",
        /// Acquire and release, and use with a fencing token; owners count.
        Lock = "lock",
        /// Acquire and release, by any client.
        Mutex = "mutex",
        /// Transactions that append to lists and read them.
        ListAppend = "list-append",
        /// Transactions that write registers and read them.
        ReadWrite = "rw-register",
    }
}

impl Object {
    /// Whether its operations are transactions.
    pub fn is_transactional(self) -> bool {
        matches!(self, Self::ListAppend | Self::ReadWrite)
    }

    /// All names, for a sentence.
    pub fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Object {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|object| object.name() == name);
        known.ok_or_else(|| format!("one of {}", Self::names()))
    }
}
