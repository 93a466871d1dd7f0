//! [`RunConfig`]: the configuration and workload of the database in one run.

use std::time::Duration;

use synod_database::{Flaws, GroupConfig};
use synod_sim::Plan;

/// The configuration of the database and its clients.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The configuration of each node's group.
    pub shard: GroupConfig,
    /// The number of applied entries after which a replica persists.
    pub persist_entries: u64,
    /// The number of compacted changes that are deleted in one step.
    pub compact_step_changes: usize,
    /// The size of a snapshot's chunks.
    pub chunk_bytes: usize,
    /// Known bugs of the database. The bugs of consensus are in `shard`.
    pub flaws: Flaws,
    /// The clients' workload.
    pub load: Load,
    /// Whether there are users, whose permissions change.
    pub has_users: bool,
    /// Whether stale reads are checked when they arrive. A test switches this off, to see that the
    /// checkers find them.
    pub judges_at_once: bool,
}

/// The workload of clients.
#[derive(Clone, Debug)]
pub struct Load {
    /// The number of clients of keys.
    pub clients: usize,
    /// The number of connections with watches.
    pub streams: usize,
    /// The most watches of a connection.
    pub watches_max: u64,
    /// The number of keys.
    pub keys: u64,
    /// The longest value, in bytes.
    pub value_bytes_max: u64,
    /// The mean pause between the operations of a client.
    pub think: Duration,
    /// How long a client waits for an answer.
    pub patience: Duration,
    /// The most operations in a batch.
    pub batch_max: u64,
    /// The most operations of a run, because many short runs show more than a few long ones.
    pub operations_max: u64,
    /// The mix of operations.
    pub mix: Mix,
}

/// The shares of the kinds of operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// Puts.
    pub put: u64,
    /// Deletions of keys or ranges.
    pub delete: u64,
    /// Transactions.
    pub txn: u64,
    /// Linearizable reads.
    pub read: u64,
    /// Reads of a node's local state, and of old revisions.
    pub local_read: u64,
    /// Operations on leases: grant, renew, query, revoke.
    pub lease: u64,
    /// Compactions.
    pub compact: u64,
    /// Maintenance: transfers of leadership, publications, and requests to persist.
    pub upkeep: u64,
}

impl Mix {
    /// The shares in order, for drawing.
    pub fn shares(&self) -> [u64; 8] {
        [self.put, self.delete, self.txn, self.read, self.local_read, self.lease, self.compact, self.upkeep]
    }
}

/// More entries than a short run has.
pub(super) const NEVER: u64 = 100_000;
/// From this length on, clients are active until the end of the run.
pub(super) const LONG: Duration = Duration::from_secs(60);

/// Limits the size of messages to the plan's queues, because the queues of the real transport hold
/// any frame.
pub(super) fn room_for(plan: &Plan, bytes: usize) -> usize {
    plan.network.queue_bytes_max.map_or(bytes, |queue| bytes.min(queue / 2))
}
