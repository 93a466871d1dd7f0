//! What the handling of damage needs from the rest of the replica.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, Output};
use synod_raft::{Entry, Index, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{FirstOutcome, RepairStep, Store, StoreError};

use super::impairment::Impairment;
use super::outcomes::FirstOutcomes;
use crate::flaws::DamageFlaw;
use crate::node::Node;
use crate::repair::message::StoreChunk;
use crate::replica::ReplicaConfig;
use crate::shard_map::SpanSet;

/// The replica whose store is repaired.
pub(in crate::replica) trait Host: Holders {
    type Engine: Kv;

    fn config(&self) -> &ReplicaConfig;
    fn store(&self) -> &Store<Self::Engine>;
    fn store_mut(&mut self) -> &mut Store<Self::Engine>;
    fn impairment(&self) -> &Impairment;
    fn impairment_mut(&mut self) -> &mut Impairment;
    fn outcomes(&self) -> &FirstOutcomes;
    fn outcomes_mut(&mut self) -> &mut FirstOutcomes;

    /// The last applied entry.
    fn point(&self) -> &SnapshotMeta;
    /// The keys that this member holds.
    fn held_keys(&self) -> &SpanSet;
    /// Takes the store's next step in the repair of those keys.
    fn repair_step(&mut self) -> Result<RepairStep, StoreError>;

    /// Whether this member's keys differ from those of the others, so that they must not spread.
    fn is_corrupt(&self) -> bool;
    /// Whether the member recovers from a loss of data, and so has no vote.
    fn is_recovering(&self) -> bool;
    /// Whether the keys are a copy of another cluster's, so that clients cannot change them here.
    fn is_follower(&self) -> bool;

    /// Makes everything durable, and waits for that.
    fn persist(&mut self, out: &mut Output<Node>);
    /// Requests that the engine makes everything so far durable, without waiting.
    fn begin_persist(&mut self, out: &mut Output<Node>);
    fn is_persist_due(&self) -> bool;
    /// Counts the bytes that a repair has added to the store towards the next persist.
    fn count_unpersisted(&mut self, bytes: usize);

    /// Notes that the store has something to sweep.
    fn request_sweep(&mut self);
    /// Whether a sweep can take a step now.
    fn may_sweep(&self) -> bool;
    /// Whether watches that are behind can read history now.
    fn may_catch_up(&self) -> bool;

    fn applied(&self) -> Index {
        self.point().index
    }

    /// What an entry did when it was first applied.
    fn first_outcome(&self, index: Index) -> FirstOutcome {
        self.outcomes().of(index, self.store(), self.config())
    }

    fn has_flaw(&self, flaw: DamageFlaw) -> bool {
        self.config().damage_flaw == Some(flaw)
    }
}

/// Which other members have this one's keys.
pub(in crate::replica) trait Holders {
    /// Whether this member is the *last copy*: no other member has any of its keys, or will apply
    /// its entries to them.
    fn is_last_copy(&self) -> bool;
    /// The other members that may have applied an entry to their keys, or will.
    fn other_appliers(&self, entry: &Entry) -> Vec<NodeId>;
    /// Whether these members together hold all keys of this one.
    fn coverage(&self, members: &[NodeId]) -> Coverage;
    /// The present time of the clock that dates the members' reports about their shards.
    fn report_time(&self) -> Duration;
    /// Whether the last report of a member has arrived after such a time.
    fn has_reported_after(&self, member: NodeId, time: Duration) -> bool;
    /// Whether a snapshot brings keys, so that it can replace a damaged store.
    fn snapshot_has_keys(&self) -> bool;
    /// Whether the keyspace is divided. An operator's remedies differ with shards, and a divided
    /// store takes no keys from a backup.
    fn is_divided(&self) -> bool;
}

/// What is known about the keys that some members hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::replica) enum Coverage {
    /// Some key of this member may be at none of them.
    Incomplete,
    /// Their last reports name all keys of this member. A report may be outdated.
    Reported,
    /// Every member holds all keys.
    Certain,
}

/// Advances the state of a [`Host`].
pub(in crate::replica) trait Applier<H> {
    /// Applies committed entries. One that meets damage waits in the [`Impairment`], with the rest.
    fn apply(&mut self, host: &mut H, entries: Vec<Entry>, out: &mut Output<Node>);
    /// Installs the chunk at `cursor` of a snapshot that replaces the store.
    fn install(
        &mut self,
        host: &mut H,
        cursor: &Bytes,
        chunk: StoreChunk,
        out: &mut Output<Node>,
    ) -> Installation;
    /// Removes the part of such a snapshot that has been received.
    fn drop_incoming(&mut self);
    /// Gives up the unfinished copies of shards, if the store has gaps. The repair can ask only for
    /// keys that are complete up to the store's revision. `is_news` says that the damage is new.
    fn drop_incomplete_keys(&mut self, host: &mut H, is_news: bool);
}

/// What has become of a chunk that replaces a damaged store.
pub(in crate::replica) enum Installation {
    /// The chunk with this cursor is next.
    Continues(Bytes),
    Done,
    Failed,
}
