//! The facts of register histories: the writer of each value that was read. The version order has
//! to be inferred later.

use super::anomaly::Anomaly;
use super::facts::{Facts, NONE, Read, Source, Writes};
use super::history::{History, Stored};
use super::operation::Status;
use crate::groups::Groups;

/// The facts of a register history.
pub(super) fn facts(history: &History) -> Facts {
    let mut writes = Writes::new(history);
    for (transaction, operation) in history.all_stored() {
        if let Stored::Value { key, value } = operation
            && let Some(write) = writes.find(key, value)
            && writes.transaction[write] != transaction
        {
            writes.position[write] = 0;
        }
    }
    let no_chains = Groups::new(history.keys_count(), std::iter::empty());
    let mut facts = Facts::of_writes(history, &writes, &no_chains, |_| true);
    let mut views = vec![View { transaction: NONE, own: None, outer: None }; history.keys_count()];
    let (mut reads, mut writes_done) = (Vec::new(), 0);
    for transaction in 0..history.len() as u32 {
        for &operation in history.stored(transaction) {
            let key = operation.key();
            let view = &mut views[key as usize];
            if view.transaction != transaction {
                *view = View { transaction, own: None, outer: None };
            }
            let source = view.apply(operation, history, &writes, writes_done, &mut facts);
            writes_done += usize::from(matches!(operation, Stored::Write { .. }));
            reads.extend(source.map(|source| Read { transaction, key, source }));
        }
        facts.reads.push(reads.drain(..));
    }
    facts
}

/// A transaction's reads and writes of one register so far.
#[derive(Clone, Copy)]
struct View {
    transaction: u32,
    /// The value that it wrote last.
    own: Option<i64>,
    /// Its last read of another transaction's write: no read yet, a value, or the absence of a
    /// value.
    outer: Option<Option<i64>>,
}

impl View {
    /// Takes the next operation on the register, and reports its anomalies. Returns the version of
    /// another transaction that it is the first to read. `writes_done` is the number of writes
    /// that stand before the operation in the history.
    fn apply(
        &mut self,
        operation: Stored,
        history: &History,
        writes: &Writes,
        writes_done: usize,
        facts: &mut Facts,
    ) -> Option<Source> {
        let (key, found) = match operation {
            Stored::Write { value, .. } => {
                self.own = Some(value);
                return None;
            }
            Stored::Value { value, .. } if self.own == Some(value) => return None,
            Stored::Value { key, value } => (key, Some(value)),
            Stored::Nil { key } => (key, None),
            _ => return None,
        };
        let mut report = |anomaly, other| facts.report(anomaly, self.transaction, key, found, other);
        if self.own.is_some() || self.outer.is_some_and(|before| before != found) {
            report(Anomaly::Internal, NONE);
        }
        if self.outer.replace(found) == Some(found) {
            return None;
        }
        let Some(value) = found else { return Some(Source::Initial) };
        let write = writes.find(key, value);
        let is_future = write.is_some_and(|write| write >= writes_done);
        match write.map(|write| (writes.transaction[write], writes.is_last[write])) {
            None => report(Anomaly::GarbageRead, NONE),
            Some((writer, _)) if writer == self.transaction && is_future => report(Anomaly::G1c, NONE),
            // The transaction read its own value after it wrote another.
            Some((writer, _)) if writer == self.transaction => report(Anomaly::Internal, NONE),
            Some((writer, _)) if history.status(writer) == Status::Aborted => report(Anomaly::G1a, writer),
            Some((writer, is_last)) => {
                if !is_last {
                    report(Anomaly::G1b, writer);
                }
                assert!(facts.counts[writer as usize], "expected T{writer} to take part, since it was read");
                return Some(Source::Unordered(writer));
            }
        }
        None
    }
}
