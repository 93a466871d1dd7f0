//! The short texts of what nodes say and write, for diagrams and scripts. A message begins with its
//! kind.

use alloc::collections::BTreeSet;
use core::fmt;

use synod_machine::NodeId;

use super::{Message, Record, Resource, Timer};

/// Nodes with spaces between them.
struct Nodes<'a>(&'a BTreeSet<NodeId>);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .enumerate()
            .try_for_each(|(index, node)| write!(f, "{}{node}", if index == 0 { "" } else { " " }))
    }
}

impl<W: fmt::Debug> fmt::Debug for Message<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name(), self.transaction())?;
        match self {
            Message::Prepare { work, .. } => write!(f, " {work:?}"),
            _ => Ok(()),
        }
    }
}

impl<R: Resource> fmt::Debug for Record<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Collecting { transaction, participants } => {
                write!(f, "collecting {transaction} from {}", Nodes(participants))
            }
            Record::Decided { transaction, outcome, told } => {
                write!(f, "{} {transaction}, tell {}", outcome.name(), Nodes(told))
            }
            Record::Ended { transaction } => write!(f, "end {transaction}"),
            Record::Prepared { transaction, work, .. } => write!(f, "prepared {transaction} {work:?}"),
            Record::Resolved { transaction, outcome } => write!(f, "{} {transaction}", outcome.name()),
            Record::Checkpoint(_) => f.write_str("checkpoint"),
        }
    }
}

impl fmt::Debug for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Timer::Votes(transaction) => write!(f, "votes {transaction}"),
            Timer::Acks(transaction) => write!(f, "acks {transaction}"),
            Timer::InDoubt(transaction) => write!(f, "in doubt {transaction}"),
        }
    }
}
