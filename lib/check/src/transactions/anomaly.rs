//! Anomalies by their names in the literature, and the witnesses that show them: a few
//! transactions, with a justification for each step.
//!
//! The *class* of a dependency cycle follows from the number and position of its anti-dependencies:
//! G0, G1c, G-single, G-nonadjacent, G2-item. Some cycles of a class also have a well-known name of
//! their own; a long fork, for example, is a G-nonadjacent. A report gives both, and the special
//! name only where its definition fits exactly:
//!
//! - *fractured read* (Bailis and others, 2014, RAMP): a reader saw one of two versions that one
//!   transaction wrote, and an older version of the other key;
//! - *lost update* (Berenson and others, 1995, P4): a transaction read a key and wrote it, and
//!   another transaction wrote it in between;
//! - *long fork* (Sovran and others, 2011): two writers and two read-only transactions, each of
//!   which saw the write that the other one missed;
//! - *write skew* (Berenson and others, 1995, A5B): two transactions each wrote a key that the
//!   other one had read, and not the same key;
//! - *future read* (Kingsbury, Elle): a transaction read a value that it wrote only later, which is
//!   a G1c of one transaction.

use std::fmt;

use super::operation::TransactionId;
use crate::model::{AnomalyName, Model};
use crate::named::named_enum;

named_enum! {
    /// An anomaly, by its name in the literature.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Anomaly {
        /// A read returned a value that was never written.
        GarbageRead = "garbage read",
        /// A list that was read has one element twice.
        DuplicateElements = "duplicate elements",
        /// Two reads of one list are not prefixes of one another, so there is no version order.
        IncompatibleOrder = "incompatible order",
        /// A committed transaction read what an aborted one wrote (Adya: G1a, aborted read).
        G1a = "G1a",
        /// A committed write built on what an aborted one wrote.
        DirtyUpdate = "dirty update",
        /// A transaction read a value that its writer overwrote before it committed (Adya: G1b,
        /// intermediate read).
        G1b = "G1b",
        /// The versions of one key, each written by a transaction that had read the previous one,
        /// form a cycle.
        CyclicVersions = "cyclic versions",
        /// Transactions overwrote one another's writes in a cycle (Adya: G0, dirty write).
        G0 = "G0",
        /// Information flowed in a cycle (Adya: G1c).
        G1c = "G1c",
        /// A transaction disagrees with itself: with its own earlier writes or reads (Cerone: INT).
        Internal = "internal",
        /// A G-single in which a transaction saw a part of what another wrote (Bailis: fractured
        /// read).
        FracturedRead = "fractured read",
        /// Any other cycle with exactly one anti-dependency (Adya: G-single, read skew).
        GSingle = "G-single",
        /// A G-single of two transactions that wrote one key, one of which had read it before the
        /// other wrote (Berenson: P4).
        LostUpdate = "lost update",
        /// Any other cycle with several anti-dependencies, no two of them in a row.
        GNonadjacent = "G-nonadjacent",
        /// A G-nonadjacent in which two read-only transactions disagree about which of two writes
        /// came first (Sovran: long fork).
        LongFork = "long fork",
        /// A G2-item of two transactions that each wrote a key which the other one had read
        /// (Berenson: A5B).
        WriteSkew = "write skew",
        /// Any other cycle with two anti-dependencies in a row (Adya: G2-item).
        G2Item = "G2-item",
        /// No version order explains the reads, and no single cycle shows why: every order leads to
        /// some cycle.
        NoVersionOrder = "no version order",
    }
}

impl Anomaly {
    /// The class of its cycle; an anomaly that is not a special case is its own class.
    pub fn class(self) -> Self {
        match self {
            Self::FracturedRead | Self::LostUpdate => Self::GSingle,
            Self::LongFork => Self::GNonadjacent,
            Self::WriteSkew => Self::G2Item,
            other => other,
        }
    }

    /// Its special name, if it is a special case of its class.
    pub fn special(self) -> Option<&'static str> {
        (self.class() != self).then(|| self.name())
    }

    /// Its meaning, as a clause.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::GarbageRead => "a read returned what nobody wrote",
            Self::DuplicateElements => "a list has an element twice that was appended once",
            Self::IncompatibleOrder => {
                "two reads of one list contradict each other about the order of its elements"
            }
            Self::G1a => "a committed transaction read what an aborted one wrote",
            Self::DirtyUpdate => "a committed write was built on what an aborted transaction wrote",
            Self::G1b => "a transaction read what its writer itself had not finished writing",
            Self::CyclicVersions => "each version of the key was made from the one before, in a cycle",
            Self::G0 => "transactions overwrote one another in a cycle",
            Self::G1c => "information flowed in a cycle",
            Self::Internal => "a transaction disagrees with what it did itself before",
            Self::FracturedRead => "a transaction saw a part of what another wrote, but not all",
            Self::GSingle => "a transaction missed an update that came before something that it saw",
            Self::LostUpdate => {
                "a transaction replaced a key as it had read it, though another one had replaced it, too: one update \
                 was lost"
            }
            Self::GNonadjacent => {
                "several transactions missed updates in a cycle in which snapshots exclude one another"
            }
            Self::LongFork => "two readers saw two independent writes in opposite orders",
            Self::WriteSkew => "two transactions each missed what the other wrote",
            Self::G2Item => "transactions missed one another's updates in a cycle",
            Self::NoVersionOrder => "every possible order of the versions ends in a cycle",
        }
    }
}

/// The order between transactions that a cycle needs, beyond their reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Order {
    /// No further order.
    Data,
    /// The order of a session.
    Process,
    /// The order of time: one completed before the other was invoked.
    RealTime,
}

named_enum! {
    /// How one transaction comes before another.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Dependency {
        /// The second replaced what the first wrote (ww).
        WriteWrite = "ww",
        /// The second read what the first wrote (wr).
        WriteRead = "wr",
        /// The second replaced what the first read (rw, an anti-dependency).
        ReadWrite = "rw",
        /// The second followed the first in their session.
        Process = "process",
        /// The first completed before the second was invoked.
        RealTime = "realtime",
    }
}

/// One step of a witness: why `from` comes before `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The transaction that comes first.
    pub from: TransactionId,
    /// The one that comes after.
    pub to: TransactionId,
    /// The kind of dependency.
    pub dependency: Dependency,
    /// The operations that prove it, in words.
    pub justification: String,
}

impl Step {
    pub(super) fn sentence(&self) -> String {
        let Self { from, to, dependency, justification } = self;
        format!("{from} is before {to} ({}): {justification}.", dependency.name())
    }
}

/// Transactions that show an anomaly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The anomaly that they show.
    pub anomaly: Anomaly,
    /// The order that the anomaly depends on.
    pub order: Order,
    /// The weakest model that it breaks, among those that need no more than this order.
    pub breaks: Model,
    /// The transactions, in the order of the cycle where there is one, and after them others that
    /// prove its steps.
    pub transactions: Vec<TransactionId>,
    /// Each of them in words.
    pub descriptions: Vec<String>,
    /// The cycle, if it is one: it starts with the first transaction and comes back to it.
    pub steps: Vec<Step>,
    /// The anomaly, in a sentence.
    pub sentence: String,
}

impl Witness {
    /// The class of the anomaly with the order that it needs, as in `G-single-realtime`, and the
    /// special name of the case.
    pub fn name(&self) -> AnomalyName {
        let suffix = match self.order {
            Order::Data => "",
            Order::Process => "-process",
            Order::RealTime => "-realtime",
        };
        let is_future_read = self.anomaly == Anomaly::G1c && self.transactions.len() == 1;
        AnomalyName {
            class: format!("{}{suffix}", self.anomaly.class().name()),
            special: if is_future_read { Some("future read") } else { self.anomaly.special() },
        }
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}.", self.name(), self.sentence)?;
        for description in &self.descriptions {
            write!(f, "\n  {description}")?;
        }
        for step in &self.steps {
            write!(f, "\n- {}", step.sentence())?;
        }
        if let (Some(first), false) = (self.transactions.first(), self.steps.is_empty()) {
            write!(f, "\nSo {first} would be before itself.")?;
        }
        Ok(())
    }
}
