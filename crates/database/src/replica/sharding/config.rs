//! The configuration of a replica's work in a divided keyspace.

use std::time::Duration;

/// The times and sizes of the work in a divided keyspace.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShardingConfig {
    /// The unit of all times below.
    pub tick: Duration,
    /// The time between two reports of a member.
    pub report_every: Duration,
    /// A member that was silent for this time is out of touch.
    pub silence: Duration,
    /// After this time without an answer, a call goes to the next replica.
    pub call_timeout: Duration,
    /// A client's request fails after this time without any progress.
    pub patience: Duration,
    /// Compacted history is removed after this time, so that watches at other members can fetch
    /// the events from just before a compaction.
    pub sweep_delay: Duration,
    /// The approximate size of an answer to a call, in bytes. Answers over a slow link are smaller.
    pub page_bytes: usize,
    /// A larger answer travels in pieces of this size. A page ends after a whole key or event, and
    /// an event with its previous version can be larger than any frame.
    pub piece_bytes: usize,
    /// The most bytes of results that are kept for other members.
    pub results_bytes_max: usize,
    /// The most bytes of shards that a member copies from others in a second.
    pub copy_bytes_per_second: u64,
    /// The most bytes of entries that the log keeps in memory for replicas that are away or behind.
    /// At a quarter of it the leader replaces the replicas that it waits for, if it can. Beyond it
    /// clients' changes are refused as overloaded. It must be well above the bytes that Raft
    /// retains by itself, or the refusals never end.
    pub log_bytes_max: usize,
    /// A known bug, switched on by tests.
    #[doc(hidden)]
    pub flaw: Option<ShardFlaw>,
}

impl Default for ShardingConfig {
    fn default() -> Self {
        ShardingConfig {
            tick: Duration::from_millis(100),
            report_every: Duration::from_millis(500),
            silence: Duration::from_secs(2),
            call_timeout: Duration::from_millis(500),
            patience: Duration::from_secs(3),
            sweep_delay: Duration::from_secs(3),
            page_bytes: 1 << 20,
            piece_bytes: 4 << 20,
            results_bytes_max: 64 << 20,
            copy_bytes_per_second: 100_000_000,
            log_bytes_max: 2 << 30,
            flaw: None,
        }
    }
}

impl ShardingConfig {
    pub(super) fn copy_bytes_per_tick(&self) -> u64 {
        (self.copy_bytes_per_second.saturating_mul(self.tick.as_micros() as u64) / 1_000_000).max(1)
    }
}

/// A known bug of a divided keyspace. Tests switch one on and require the simulator to find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShardFlaw {
    /// The leader takes a decision without a look at the entries since its reads.
    DecisionUnchecked,
    /// A second decision about an operation counts like the first.
    LastDecisionCounts,
    /// A decision rests on the users as of the reads, and is not checked again when it is applied.
    DecisionKeepsPermission,
    /// A replica answers a read from the state that it has, without waiting for the caller's index.
    ReadSkipsReplica,
    /// The origin answers a change from the keys that it holds, before it has the other results.
    ResultTooEarly,
    /// The log lets committed entries go, whatever the replicas have.
    LogForgetsWhatVotersHave,
    /// The log lets entries go that one replica of each shard has.
    LogForgetsWhatOneReplicaHas,
    /// Members that have given a shard up still count for the entries that may leave the log.
    LogForgetsWhatFormerReplicaHad,
    /// A member that gets a snapshot keeps its shards, although it has skipped their changes.
    ReturnKeepsShards,
    /// A copy has the source's newest changes, which its receiver applies again.
    CopyTooNew,
    /// Replicas give a shard up without a look at those that remain.
    GivenUpUnchecked,
    /// A snapshot of the shared state leaves the receiver with its old sessions.
    SharedStateLacksSessions,
    /// A watch over several shards gets its events up to the revision of the fastest one.
    WatchFollowsFastestPart,
    /// A member is removed on the word of replicas that have been silent since.
    AbsentReplicasCount,
}
