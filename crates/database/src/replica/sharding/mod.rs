//! The replica's work in a divided keyspace ([`shard_map`](crate::shard_map)).
//!
//! - [`apply`]: of each entry, the parts that concern the held shards;
//! - [`calls`]: requests to other replicas, which keep no state about them;
//! - [`page_sizes`]: how much a request asks for, by the speed of the link;
//! - [`reads`]: reads, and decisions about operations, from the keys of several members;
//! - [`results`]: the results of this node's changes, from the members that have applied them;
//! - [`watches`], [`history`]: the events of watches, from the members that hold their keys;
//! - [`reports`]: which members are in touch, and what they hold;
//! - [`backups`]: the pages of snapshots, from the members that hold the keys;
//! - [`holdings`]: the keys that this member holds;
//! - [`copies`] and [`copy_source`]: shards on their way from one member to another.
//!
//! The time is the sum of the node's ticks. None of this runs while the keyspace is whole.

mod apply;
mod backups;
mod calls;
mod config;
mod copies;
mod copy_source;
mod history;
mod holdings;
mod messages;
mod page_sizes;
mod reads;
mod reports;
mod results;
mod scan;
mod watches;

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{RangeRequest, StoreError};

use super::{Replica, expect_engine};
use crate::auth::AuthError;
use crate::codec::{Codec, decode_stored};
use crate::routing::{Status, ToNode, ToReplica};
use crate::shard_map::{META_SHARDS, ShardChange, ShardMap};
use crate::{MembershipChange, Node, Reply};

pub use config::{ShardFlaw, ShardingConfig};
pub use holdings::held_keys_of;
pub(super) use holdings::{META_HELD, META_UNHELD, is_local};
pub(crate) use messages::{are_quick, describe};

/// The state of a replica about shards.
#[derive(Default)]
pub(super) struct Sharding {
    config: ShardingConfig,
    map: ShardMap,
    now: Duration,
    /// The leader that the node knew at the last tick.
    leader: Option<NodeId>,
    /// The last status that the node was given.
    status: Option<Status>,
    holdings: holdings::Holdings,
    copies: copies::Copies,
    pins: copy_source::Pins,
    backups: backups::Backups,
    calls: calls::Calls,
    reads: reads::Reads,
    results: results::Results,
    reports: reports::Reports,
    watches: watches::Watches,
    sweep_delay: history::SweepDelay,
}

impl Sharding {
    pub(super) fn has(&self, flaw: ShardFlaw) -> bool {
        self.config.flaw == Some(flaw)
    }
}

impl<K: Kv> Replica<K> {
    /// The shard map.
    pub fn shard_map(&self) -> &ShardMap {
        &self.sharding.map
    }

    /// Whether some member may lack some shard.
    pub fn is_divided(&self) -> bool {
        self.sharding.map.is_divided()
    }

    /// Replaces the default configuration. Call this before the first job.
    pub fn set_sharding(&mut self, config: ShardingConfig) {
        self.sharding.config = config;
        if self.sharding.has(ShardFlaw::CopyTooNew) {
            self.store.import_later_pages();
        }
    }

    pub(super) fn load_shards(&mut self) -> Result<(), StoreError> {
        self.sharding.map = decode_stored(self.store.meta(META_SHARDS)?, "shards")?.unwrap_or_default();
        self.load_holdings()
    }

    pub(super) fn change_shards(&mut self, index: Index, change: ShardChange) -> Reply {
        let members: BTreeSet<NodeId> = match &self.list {
            Some(list) => list.members.keys().copied().collect(),
            None => self.point.configuration.members().collect(),
        };
        if let Err(error) = self.sharding.map.change(index, change, &members) {
            return Reply::Denied(AuthError::Shards(error));
        }
        self.store_map();
        Reply::Completed
    }

    /// Changes the members, and the shards with them. A removal that could lose keys is refused.
    pub(super) fn change_members(&mut self, index: Index, change: MembershipChange) -> Reply {
        if let Err(error) = self.sharding.map.check(&change.action) {
            return Reply::Denied(AuthError::Shards(error));
        }
        let changed = self.change_list(index, change);
        if let Some(list) = self.list.as_ref().filter(|_| changed.is_ok() && self.sharding.map.is_divided())
            && self.sharding.map.follow_members(index, list)
        {
            self.store_map();
        }
        Reply::Membership(changed)
    }

    fn store_map(&mut self) {
        self.store.set_meta(META_SHARDS, Some(self.sharding.map.to_bytes()));
        self.follow_map();
    }

    /// Continues after a snapshot of the shared state, which has applied these proposals of this
    /// node.
    pub(super) fn follow_snapshot(&mut self, sequences: &[u64]) {
        sequences.iter().for_each(|sequence| self.end_decision(*sequence));
        self.follow_map();
        expect_engine(self.store.flush());
        self.report_soon();
    }

    pub(super) fn routed(&mut self, input: ToReplica, out: &mut Output<Node>) {
        match input {
            ToReplica::Tick { leader, is_log_large } => {
                self.sharding.now += self.sharding.config.tick;
                self.sharding.leader = leader;
                self.persist_holdings(out);
                self.tick_copies();
                self.tick_pins();
                self.tick_reports(is_log_large, out);
                self.tick_calls(out);
                self.tick_reads(out);
                self.tick_results(out);
                self.tick_watches();
            }
            ToReplica::Receive { from, messages } => self.receive(from, messages, out),
            ToReplica::Copy { id, span, cursor, compacted, until } => {
                self.fetch_backup_page(id, (span, cursor), (compacted, until))
            }
            ToReplica::LastBoot => return out.done(ToNode::LastBoot(self.remembered().boot).into_done()),
            ToReplica::Link { peer, up } => self.link(peer, up, out),
            ToReplica::Page { id, span, revision, limit, keys_only, is_serializable } => {
                let request = RangeRequest { revision, limit, keys_only, ..RangeRequest::default() };
                self.gather_page(id, span, request, is_serializable, out);
            }
        }
        self.advance_copies(out);
    }

    /// Finishes a job: answers the calls that can be answered now, and sends what has piled up.
    pub(super) fn finish_routing(&mut self, out: &mut Output<Node>) {
        if self.is_divided() {
            self.report_status(out);
            self.begin_reads(out);
            self.delay_sweep();
            self.fetch_events(out);
            self.deliver(out);
        }
    }
}
