//! [`MapKeeper`]: the shard map after the last committed entry.
//!
//! Whether a plan counts depends on the members, so the map is kept by a replica of the product. It
//! is no member, never crashes, and gets no changes of keys. The map is not judged by a model of
//! its own, but by its effects: on the keys that members hold, and on the entries that logs forget.

use synod_database::node::Job;
use synod_database::raft::{Configuration, Entry, Payload};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::shard_map::ShardMap;
use synod_machine::{Mono, NodeId, Output, Worker};
use synod_storage::kv::MemoryKv;

use super::{IN_MEMORY, OUTSIDER};

/// The most entries without an effect on the map that wait to be applied together.
const PENDING_MAX: usize = 256;

/// Follows the shard map.
pub struct MapKeeper {
    replica: Replica<MemoryKv>,
    pending: Vec<Entry>,
}

impl MapKeeper {
    /// The map of a cluster that begins with these members, or else with the state in `engine`.
    pub fn new(founders: Configuration, engine: MemoryKv) -> Self {
        let config = ReplicaConfig::new(OUTSIDER, founders);
        MapKeeper { replica: Replica::open(config, engine).expect(IN_MEMORY), pending: Vec::new() }
    }

    /// The present map.
    pub fn map(&self) -> &ShardMap {
        self.replica.shard_map()
    }

    /// Whether a member has been removed.
    pub fn is_former(&self, member: NodeId) -> bool {
        self.replica.member_list().is_some_and(|list| list.is_former(member))
    }

    /// Takes the next entry. Only its place counts unless it `is_relevant`.
    pub fn feed(&mut self, entry: &Entry, is_relevant: bool) {
        let payload = if is_relevant { entry.payload.clone() } else { Payload::Noop };
        self.pending.push(Entry { payload, ..*entry });
        if is_relevant || self.pending.len() >= PENDING_MAX {
            let entries = std::mem::take(&mut self.pending);
            self.replica.work(Mono::ZERO, Job::Apply { boot: 0, entries }, &mut Output::default());
        }
    }
}
