//! Counts what a replica applies, for a driver's metrics. The counts are not part of the replicated
//! state.
//!
//! The rules are those of etcd's store, so that dashboards show the same numbers. Each comparison
//! reads a range, and so does a write that needs the previous value. A *transaction* is any use of
//! the store with more than one read or write. The comparisons of a transaction that writes are a
//! use of their own.

use synod_storage::mvcc::{
    DeleteRequest, Operation, Outcome, Part, PutRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};

/// Counts of applied operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// Ranges that were read.
    pub ranges: u64,
    /// Keys that were written.
    pub puts: u64,
    /// The bytes of these keys and their values.
    pub put_bytes: u64,
    /// Deletions of a range, and keys that were deleted with their lease.
    pub deletes: u64,
    /// Uses of the store with more than one read or write.
    pub txns: u64,
    /// Compactions that the store accepted.
    pub compactions: u64,
    /// Learners that became voters.
    pub promotions: u64,
    /// Requests of this member's clients that needed other members' keys or results.
    pub passed_on: u64,
    /// Decisions about operations over several shards that this member has proposed.
    pub decisions: u64,
    /// The bytes of shards that this member has copied from others.
    pub copied_bytes: u64,
    /// For each kind in [`Tally::OPERATIONS`], the operations that failed and those that succeeded.
    pub operations: [[u64; 2]; Tally::OPERATIONS.len()],
}

impl Tally {
    /// The kinds of operations, as etcd's metrics name them.
    pub const OPERATIONS: [&str; 6] =
        ["Put", "DeleteRange", "Txn", "Compaction", "LeaseGrant", "LeaseRevoke"];

    /// The counts of a transaction that only reads, and so is not in the log.
    pub fn of_read(request: &TxnRequest, response: &TxnResponse) -> Tally {
        let mut tally = Tally::default();
        let comparisons = tally.txn(request, response);
        tally.ranges += comparisons;
        tally.txns = u64::from(tally.ranges > 1);
        tally
    }

    /// Counts an operation on a divided keyspace. `parts` are those that this member has applied;
    /// `None` if the operation was refused.
    pub(super) fn count_parts(&mut self, operation: &Operation, parts: Option<&[Part]>) {
        // The counts depend only on the branches that were taken, so the outcome needs no keys.
        let outcome = parts.map(|parts| {
            let path = parts.first().map_or(&[][..], |part| &part.path);
            operation.outcome(0, path, Vec::new())
        });
        self.count(operation, outcome.as_ref(), 0);
    }

    /// Counts an operation; `outcome` is `None` if it was refused. `lease_keys` is the number of
    /// keys of the lease that it revokes.
    pub(super) fn count(&mut self, operation: &Operation, outcome: Option<&Outcome>, lease_keys: u64) {
        // The place of its name in `OPERATIONS`.
        let kind = match operation {
            Operation::Put(_) => 0,
            Operation::Delete(_) => 1,
            Operation::Txn(_) => 2,
            Operation::Compact { .. } => 3,
            Operation::LeaseGrant { .. } => 4,
            Operation::LeaseRevoke { .. } => 5,
        };
        // Failures are counted at index 0, and successes at index 1.
        self.operations[kind][usize::from(outcome.is_some())] += 1;
        let Some(outcome) = outcome else { return };

        let before = self.accesses();
        let mut comparisons = 0;
        match (operation, outcome) {
            (Operation::Put(put), _) => self.put(put),
            (Operation::Delete(delete), _) => self.delete(delete),
            (Operation::Txn(request), Outcome::Txn(response)) => comparisons = self.txn(request, response),
            (Operation::LeaseRevoke { .. }, _) => self.deletes += lease_keys,
            (Operation::Compact { .. }, _) => {
                self.compactions += 1;
                // etcd reads a key to learn the revision for its answer.
                self.ranges += 1;
            }
            _ => {}
        }

        // The branch and the comparisons are two uses of the store.
        self.txns += u64::from(self.accesses() - before > 1);
        self.txns += u64::from(comparisons > 1);
        self.ranges += comparisons;
    }

    /// The number of reads and writes so far.
    fn accesses(&self) -> u64 {
        self.ranges + self.puts + self.deletes
    }

    fn put(&mut self, put: &PutRequest) {
        self.ranges += u64::from(!put.is_blind());
        self.puts += 1;
        self.put_bytes += (put.key.len() + put.value.len()) as u64;
    }

    fn delete(&mut self, delete: &DeleteRequest) {
        self.ranges += u64::from(delete.prev_kv);
        self.deletes += 1;
    }

    /// Counts the operations of the branches that were taken. Returns the number of comparisons,
    /// including those of nested transactions, which the caller has to count.
    fn txn(&mut self, request: &TxnRequest, response: &TxnResponse) -> u64 {
        let branch = if response.succeeded { &request.success } else { &request.failure };
        let mut comparisons = request.compare.len() as u64;
        for operation in branch.iter().zip(&response.responses) {
            match operation {
                (RequestOp::Range(_), _) => self.ranges += 1,
                (RequestOp::Put(put), _) => self.put(put),
                (RequestOp::Delete(delete), _) => self.delete(delete),
                (RequestOp::Txn(request), ResponseOp::Txn { response, .. }) => {
                    comparisons += self.txn(request, response);
                }
                (RequestOp::Txn(_), _) => {}
            }
        }
        comparisons
    }
}
