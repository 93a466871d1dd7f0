//! Giving up a shard whose replicas are all lost. Its range begins again without keys.
//!
//! No event tells of the lost keys. So the entry also compacts all history, at a revision that no
//! client has seen: every client that has cached the keys must read them anew. A former replica may
//! still return, and skip the entry by a snapshot. It finds the range among [`Abandoned`], and drops
//! its keys.

use std::collections::BTreeSet;

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Span;
use synod_storage::mvcc::Revision;

use super::{ShardError, ShardMap};
use crate::codec::record;

/// The name of [`Abandoned`] among the store's metadata; missing until a shard is given up.
pub(crate) const META_ABANDONED: &[u8] = b"abandoned";

/// The ranges that were given up, each with the revision of its new beginning.
pub(crate) type Abandoned = Vec<(Span, Revision)>;

/// The order to give up a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Abandonment {
    /// [`ShardMap::planned`] of the map on which it rests.
    pub after: Index,
    /// The shard's place in that map.
    pub rank: u32,
    /// The members that shall hold the shard, which is empty then.
    pub replicas: BTreeSet<NodeId>,
}

record!(Abandonment { after, rank, replicas });

impl ShardMap {
    /// Applies the order of the entry at `index`. The new replicas have nothing to copy, so they
    /// are replicas at once.
    pub(super) fn abandon(
        &mut self,
        index: Index,
        Abandonment { after, rank, replicas }: Abandonment,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), ShardError> {
        if after != self.planned {
            return Err(ShardError::MapChanged);
        }
        if let Some(stranger) = replicas.difference(members).next() {
            return Err(ShardError::UnknownMember(*stranger));
        }
        if !self.is_divided() || replicas.is_empty() {
            return Err(ShardError::NotLost);
        }
        let shard = self.shards.get_mut(rank as usize).ok_or(ShardError::NotLost)?;

        shard.replicas = replicas.clone();
        shard.target = replicas;
        shard.complete = BTreeSet::new();
        self.planned = index;
        Ok(())
    }
}
