//! Describes a member as a JSON document, for `Inspect/Member`.
//!
//! The description is most useful when the member is in trouble, so no part of it waits for long.
//! The core and the store are asked, and if they do not answer soon, their last answers are used.
//! Everything else comes from counters. The core publishes nothing for this while nobody asks.

use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};

use super::MemberHandle;
use crate::engine::background;
use crate::engine::inspect::{KeyCount, hex, millis, role_name};
use crate::engine::state::inputs::CoreInput;
use crate::member_api::MemberApi as _;
use crate::version::VERSION;

impl MemberHandle {
    pub(crate) async fn describe_member(&self) -> String {
        let shared = &self.shared;
        let inspection = &shared.inspection;
        // The input is only queued: this thread must not run a step, which may hang.
        let log = inspection.log.ask(|| {
            shared.core.enqueue([CoreInput::Inspect]);
        });
        let (log, keys) = tokio::join!(log, self.keys_or_last_count());

        let raft = shared.raft_status();
        let metrics = &shared.metrics;
        let now = Instant::now();
        let names = self.names();
        let name = |id: u64| {
            let known = names.iter().find(|(known, _)| *known == id);
            known.map_or_else(|| format!("{id:x}"), |(_, name)| name.clone())
        };
        let alarms = self.alarms().into_iter();
        let alarms =
            alarms.map(|alarm| json!({ "member": hex(alarm.member_id), "kind": alarm.kind.to_string() }));
        // The number of watches that still read from the history.
        let behind = metrics.slow_watchers.get();
        let document = json!({
            "id": hex(self.config.member_id),
            "name": name(self.config.member_id),
            "version": VERSION,
            "uptime_ms": millis(now - inspection.began),
            "role": role_name(raft.role, raft.lacks_vote, shared.members.is_learner()),
            "term": raft.term,
            "leader": raft.leader.map(|leader| hex(leader.0)),
            "stalled": metrics.health.complaints().iter().map(ToString::to_string).collect::<Value>(),
            "log": log.as_ref().map(|log| log.to_json(now, &name)),
            "links": self.describe_links(&name),
            "disk": inspection.syncs.to_json(now),
            "store": {
                "revision": shared.store.revision(),
                "compacted": shared.store.compacted(),
                "keys": keys,
                "bytes": shared.store.size_bytes(),
                "bytes_in_use": shared.store.size_bytes(),
                "bytes_on_disk": shared.store.views.size_bytes(),
                "quota_bytes": self.config.quota_bytes,
                "alarms": alarms.collect::<Value>(),
            },
            "shards": self.count_shards(),
            "move": self.describe_move(),
            "keyspace": self.describe_keyspace(),
            "leases": log.map(|log| log.leases),
            "watches": {
                "streams": metrics.watch_streams.get(),
                "synced": (metrics.watchers.get() - behind).max(0),
                "behind": behind,
            },
            "clients": { "connections": metrics.connections.get(), "waiting": shared.clients.waiting() },
            "answered": metrics.rpc.answered(),
            "slow": inspection.slow.to_json(now),
        });
        document.to_string()
    }

    /// The id and the name of each member.
    pub(crate) fn names(&self) -> Vec<(u64, String)> {
        let members = self.shared.members.state().all(&self.config).into_iter();
        let name = |id, name: String| if name.is_empty() { self.config.name_of(id) } else { name };
        members.map(|member| (member.id, name(member.id, member.name))).collect()
    }

    /// The numbers of all shards, and of those that this member holds or is copying; `None` while
    /// the keyspace is whole.
    fn count_shards(&self) -> Option<Value> {
        let map = &self.shared.shards.state().map;
        let replicas = |state| self.shared.metrics.shard_replicas.get_or_create(&[("state", state)]).get();
        let held = replicas("held");
        let copying = replicas("copying");
        map.is_divided().then(|| json!({ "all": map.shards.len(), "held": held, "copying": copying }))
    }

    fn describe_links(&self, name: &dyn Fn(u64) -> String) -> Value {
        let links = self.transport.upgrade().map(|transport| transport.links()).unwrap_or_default();
        let measured = self.links();
        let links = links.into_iter().map(|(id, link)| {
            let measured = measured.iter().find(|measured| measured.peer == id);
            let sync_seconds = measured.and_then(|measured| measured.sync_seconds);
            let offset_seconds = measured.and_then(|measured| measured.clock_offset_seconds);
            let round_trip = if link.up { link.round_trip } else { None };
            let error = if link.up { None } else { link.last_error };
            json!({
                "id": hex(id),
                "name": name(id),
                "up": link.up,
                "round_trip_ms": round_trip.map(millis),
                "heard_ms": link.since_pong.map(millis),
                "phi": measured.and_then(|measured| measured.phi),
                "sync_ms": sync_seconds.map(|seconds| seconds * 1e3),
                "clock_offset_ms": offset_seconds.map(|seconds| seconds * 1e3),
                "via": link.via.map(name),
                "error": error,
            })
        });
        links.collect()
    }

    /// The number of keys that this member holds, or the last count if a new one takes too long.
    ///
    /// Counting may read the disk, so another thread does it, and only if the revision has changed.
    /// In a divided keyspace it always counts, because shards come and go without a new revision.
    async fn keys_or_last_count(&self) -> Option<i64> {
        let question = &self.shared.inspection.keys;
        if let Some(KeyCount { keys, revision }) = question.last().flatten()
            && revision == self.shared.store.revision()
            && !self.shared.shards.state().map.is_divided()
        {
            return Some(keys);
        }
        let shared = Arc::clone(&self.shared);
        let count = move || {
            let count = || {
                let held = shared.held_view().ok()?;
                let keys = held.count_keys().ok()?;
                Some(KeyCount { keys, revision: held.view.revision() })
            };
            // Even a panic must give an answer, or no further count would ever begin.
            shared.inspection.keys.answer(background::catch_panic(count).ok().flatten());
        };
        let begin_count = || {
            tokio::task::spawn_blocking(count);
        };
        let counted = question.ask(begin_count).await;
        counted.flatten().map(|count| count.keys)
    }
}
