//! The work on this member's own disk: it makes held keys durable, and clears dropped ones.
//!
//! A *persist* makes the applied entries durable in the store. *Dropped* keys are those that the
//! member has given up, but not yet removed. They are not cleared while the store has *holes*,
//! that is, while damage may have cost it keys or versions.

use synod_machine::Output;
use synod_storage::kv::Kv;
use synod_storage::mvcc::Sweep;

use crate::node::Node;
use crate::replica::base::Base;
use crate::replica::state::State;
use crate::shard_map::Shard;

/// In a divided keyspace, a persist is due at the latest when the bytes that are not durable exceed
/// `log_bytes_max` divided by this.
const LOG_BYTES_DIVISOR: usize = 16;

/// Begins to make the store durable if the leader of a divided keyspace waits for that: after a
/// plan, after a copy, and before the log is full. The leader goes only by what members have on
/// disk.
pub(super) fn persist_holdings<K: Kv>(base: &mut Base<K>, out: &mut Output<Node>) {
    base.note_persisted(out);
    let State { config, map, holdings, .. } = &base.state;
    let persisted = &holdings.persisted;
    let lacks_plan = persisted.index < map.planned;

    // The leader counts a new copy only if it is durable up to the point where the log is
    // truncated. That point may move on before the leader has counted the copy, which must then
    // persist again.
    let is_awaited = |shard: &Shard| shard.replicas != shard.target && shard.target.contains(&config.me);
    let delays_copy = persisted.index < map.truncation && map.shards.iter().any(is_awaited);
    let holds_other_keys = persisted.held != *holdings.held();

    let bytes_max = config.persist_bytes.min(config.sharding.log_bytes_max / LOG_BYTES_DIVISOR);
    let has_large_backlog =
        base.persistence.entries >= config.persist_entries || base.persistence.bytes > bytes_max;

    let is_due = lacks_plan || delays_copy || holds_other_keys || has_large_backlog;
    if is_due && !base.persistence.is_under_way() {
        base.begin_persist(out);
    }
}

/// Whether the census, which counts the bytes of the shards, can take a step now.
pub(super) fn may_take_census<K: Kv>(base: &Base<K>) -> bool {
    base.state.store.has_census() && base.impairment.allows_upkeep()
}

/// Whether [`clear`] has something to do now. A removed member leaves its keys on the disk:
/// whether they are needed any more is the operator's decision.
pub(super) fn may_clear<K: Kv>(base: &Base<K>) -> bool {
    let State { holdings, cluster, config, .. } = &base.state;
    let is_impaired = base.impairment.has_holes() || !base.impairment.allows_upkeep();
    holdings.is_clearing()
        && !is_impaired
        && !base.persistence.is_under_way()
        && !cluster.is_former(config.me)
}

/// Removes some keys of dropped shards. Like the sweep, it waits for the engine now and then.
pub(super) fn clear<K: Kv>(base: &mut Base<K>, out: &mut Output<Node>) -> Sweep {
    assert!(!base.impairment.has_holes(), "expected to clear a store without holes, found some");

    let State { store, config, holdings, .. } = &mut base.state;
    let revision = store.revision();
    let sweep = base.impairment.upkeep(holdings.clear_step(store, config.compact_step_changes));
    let found = store.revision();
    assert!(found == revision, "expected clearing to keep the revision {revision}, found {found}");
    base.persistence.add_sweep_step(config.compact_step_changes);
    if base.persistence.is_due_after_sweep(config) {
        base.begin_persist(out);
    }
    // `None` means that the step has met damage.
    sweep.unwrap_or(Sweep::Unfinished)
}
