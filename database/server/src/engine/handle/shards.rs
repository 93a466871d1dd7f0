//! The member's side of the service Shards: its figures for each shard, the reads that find keys
//! at which to cut a span, and plans.
//!
//! A shard's *rank* is its index in the map, and its *target* is the members that shall hold it.
//! There are two sources: a view of the store, which has a map and the keys that this member holds,
//! and the `ShardsState` that the replica publishes. Their maps may be of different times.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::{Value, json};
use synod_database::change::Change;
use synod_database::node::{Command, Refusal, Reply};
use synod_database::shard_map::{Abandonment, AutoMode, Shard, ShardChange, ShardError, ShardMap};
use synod_datadir::StoreView;
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{HistoryLimits, KeyRange, RangeRequest, Revision, StoreError};

use super::{MemberHandle, ReadCost, read_view};
use crate::engine::state::clients::ClientResponse;
use crate::engine::state::shards::{HeldView, LACKS_ROOM, ShardsState};
use crate::member_api::{Consistency, RequestError};
use crate::proto::shards as pb;
use crate::proto::summary::Outlook;
use crate::text::shorten;

/// A list waits this long for the replica to count the shards. Then it counts them itself.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);
/// The characters of a shard's first key that the pages get.
const KEY_CHARACTERS_MAX: usize = 96;
/// The rates of changes come from a sample of at most this many of the newest revisions.
const SAMPLE_REVISIONS_MAX: Revision = 5_000;
const SAMPLE_LIMITS: HistoryLimits =
    HistoryLimits { events_max: 10_000, bytes_max: 16 << 20, changes_max: 10_000 };

impl MemberHandle {
    /// The shard map, with the sizes and rates of the shards that this member holds.
    pub(crate) async fn describe_shards(
        &self,
        request: pb::ListRequest,
    ) -> Result<pb::ListResponse, RequestError> {
        let consistency =
            if request.serializable { Consistency::Serializable } else { Consistency::Linearizable };
        self.wait_for(consistency).await?;

        let held = self.shared.held_view()?;
        let map = ShardMap::of(&*held.view)?;
        let mut list = self.list_without_sizes(&held, &map);
        if request.without_sizes {
            return Ok(list);
        }

        let past = self.shared.shards.past_revisions.oldest();
        let view = held.view.clone();
        let bytes = self.counted_bytes(&map).await;
        // Measuring may read all keys, so it runs on another thread.
        let measured = read_view(view, ReadCost::Slow, move |_| {
            measure(&held, &map, bytes, past, &mut list.shards)?;
            Ok(list)
        });
        Ok(measured.await?.response)
    }

    /// The parts of the list that need no read of keys: who holds each shard, and who is in touch.
    fn list_without_sizes(&self, held: &HeldView, map: &ShardMap) -> pb::ListResponse {
        let shared = &self.shared;
        let me = NodeId(self.config.member_id);
        let state = shared.shards.state();
        let all: BTreeSet<NodeId> = self.names().into_iter().map(|(id, _)| NodeId(id)).collect();
        let links = self.transport.upgrade().map(|transport| transport.links()).unwrap_or_default();
        // The replica tracks which members are in touch only in a divided keyspace. Before that, a
        // working link counts.
        let is_in_touch = |id: &&NodeId| {
            let is_linked = || links.get(&id.0).is_some_and(|link| link.up);
            let is_heard = if state.map.is_divided() { state.in_touch.contains(id) } else { is_linked() };
            **id == me || is_heard
        };
        let shards = map.iter().enumerate().map(|(rank, (span, shard))| {
            let (replicas, target) =
                if map.is_divided() { (&shard.replicas, &shard.target) } else { (&all, &all) };
            let is_held = held.holds_span(&span);
            let is_copying = !is_held && shard.names(me);
            pb::Shard {
                replicas: replicas.iter().map(|id| id.0).collect(),
                target: target.iter().map(|id| id.0).collect(),
                in_touch: replicas.union(target).filter(is_in_touch).map(|id| id.0).collect(),
                held: is_held,
                copy: is_copying.then(|| describe_copy(&state, map, rank)),
                start: span.start,
                ..pb::Shard::default()
            }
        });

        let zones = map.zones.iter().map(|(id, name)| pb::Zone { member_id: id.0, name: name.clone() });
        let raft = shared.raft_status();
        pb::ListResponse {
            member_id: self.config.member_id,
            zone: shared.shards.zone.clone(),
            version: map.version.0,
            planned: map.planned.0,
            divided: map.is_divided(),
            copies: map.copies,
            zones: zones.collect(),
            shards: shards.collect(),
            log_entries: raft.kept_entries,
            log_bytes: raft.kept_bytes,
            quota_bytes: self.config.quota_bytes,
            store_bytes: shared.store.size_bytes(),
        }
    }

    /// The bytes of each shard in this store, if they are known without reading all keys.
    async fn counted_bytes(&self, map: &ShardMap) -> Option<Vec<u64>> {
        if !map.is_divided() {
            return (map.shards.len() == 1).then(|| vec![self.shared.store.size_bytes()]);
        }
        let mut states = self.shared.shards.state.subscribe();
        let counted = states.wait_for(|state| state.map.planned >= map.planned && state.bytes.is_some());
        let Ok(Ok(state)) = tokio::time::timeout(COUNTED_WITHIN, counted).await else { return None };
        // The replica may have a later map by now. Its counts fit only if the boundaries are equal.
        let is_alike = state.map.iter().map(|(span, _)| span).eq(map.iter().map(|(span, _)| span));
        if is_alike { state.bytes.clone() } else { None }
    }

    /// Reads a span that this member must hold, on another thread.
    pub(crate) async fn read_span(
        &self,
        span: Span,
        read: impl FnOnce(&StoreView, &Span) -> Result<Vec<Bytes>, StoreError> + Send + 'static,
    ) -> Result<Vec<Bytes>, RequestError> {
        self.shared.alarms.check_read()?;
        let held = self.shared.held_view()?;
        if !held.holds_span(&span) {
            return Err(ShardError::NotHeld.into());
        }
        Ok(read_view(held.view, ReadCost::Slow, move |view| read(view, &span)).await?.response)
    }

    /// Sets the mode of the planner if one is given, and returns the mode.
    pub(crate) async fn use_auto_mode(&self, new: Option<AutoMode>) -> Result<AutoMode, RequestError> {
        if let Some(mode) = new {
            return self.propose_shards(ShardChange::Auto(mode)).await.map(|()| mode);
        }
        self.wait_for(Consistency::Linearizable).await?;
        Ok(self.shared.shards.state().auto)
    }

    /// Gives up a shard, if the order refers to the present plan and no member in touch holds the
    /// shard.
    pub(crate) async fn propose_abandonment(&self, order: Abandonment) -> Result<(), RequestError> {
        self.wait_for(Consistency::Linearizable).await?;
        let state = self.shared.shards.state();
        if state.map.planned != order.after {
            return Err(ShardError::MapChanged.into());
        } else if !state.outlook.lost.contains(&(order.rank as usize)) {
            return Err(ShardError::NotLost.into());
        }
        self.propose_shards(ShardChange::Abandon(order)).await
    }

    /// This member's view of the replicas and of the planner, for its summary; `None` while the
    /// keyspace is whole.
    pub(crate) fn describe_outlook(&self) -> Option<Outlook> {
        let state = self.shared.shards.state();
        if !state.map.is_divided() {
            return None;
        }
        let mut outlook = state.outlook.summary.clone();
        if let Some((reason, wait)) = &state.outlook.next_step {
            outlook.next_step = reason.text(&self.namer());
            outlook.next_step_seconds = wait.as_secs();
        }
        outlook.auto = state.auto.to_string();
        // Any client gets this answer. So with authentication, it names no keys and no absent
        // zones.
        if self.shared.auth.state().version().enabled {
            for obstacle in &mut outlook.obstacles {
                obstacle.key.clear();
            }
            if let Some(assessment) = &mut outlook.assessment {
                assessment.absent_zones.clear();
            }
        }
        Some(outlook)
    }

    /// The shards with their figures, for the Cluster page; `None` while the keyspace is whole.
    pub(super) fn describe_keyspace(&self) -> Option<Value> {
        let state = self.shared.shards.state();
        if !state.map.is_divided() {
            return None;
        }
        let name = self.namer();
        let names = |members: &BTreeSet<NodeId>| members.iter().copied().map(&name).collect::<Value>();
        let shards = state.map.shards.iter().enumerate().map(|(rank, shard)| {
            let load = state.outlook.loads.get(rank).and_then(Option::as_ref);
            json!({
                "start": shorten(&shard.start, KEY_CHARACTERS_MAX),
                "bytes": load.map(|load| load.bytes),
                "changes": load.map(|load| load.changes),
                "replicas": names(&shard.replicas),
                "target": names(&shard.target),
            })
        });
        Some(json!({ "auto": state.auto.to_string(), "shards": shards.collect::<Value>() }))
    }

    /// A function that gives a member's name, or its id in hexadecimal if it is unknown.
    fn namer(&self) -> impl Fn(NodeId) -> String {
        let names = self.names();
        move |id| match names.iter().find(|(known, _)| *known == id.0) {
            Some((_, name)) => name.clone(),
            None => format!("{:x}", id.0),
        }
    }

    pub(crate) async fn propose_shards(&self, change: ShardChange) -> Result<(), RequestError> {
        let is_intent = matches!(change, ShardChange::Intend(_));
        match self.ask(Command::Propose(Change::Shards(self.caller.clone(), change))).await {
            Some(ClientResponse::Reply(Reply::Refused(Refusal::Outdated(_)))) if is_intent => {
                Err(RequestError::Unsupported("an intent for shards beside a member of an older version"))
            }
            Some(ClientResponse::Reply(Reply::Refused(Refusal::Outdated(member)))) => {
                Err(ShardError::OutdatedMember(member).into())
            }
            response => self.reply_of(response).map(drop),
        }
    }
}

/// The progress of a shard that this member shall hold, and lacks.
fn describe_copy(state: &ShardsState, map: &ShardMap, rank: usize) -> pb::Copy {
    let shard: &Shard = &map.shards[rank];
    // The store's count is preferred to the copy's own, because it is in the unit of the shard's
    // size, and survives a restart.
    let counted = match &state.bytes {
        Some(bytes) if state.map.planned == map.planned => Some(bytes[rank]),
        _ => None,
    };
    let progress = state.copies.iter().find(|copy| copy.start == shard.start);
    let obstacle = if state.lacks_room {
        LACKS_ROOM
    } else if state.map.is_divided() && shard.replicas.is_disjoint(&state.in_touch) {
        "no replica is in touch; start one"
    } else {
        ""
    };
    pb::Copy {
        copied_bytes: progress.map_or(0, |copy| counted.unwrap_or(copy.bytes)),
        obstacle: obstacle.to_owned(),
    }
}

/// Adds the number of keys, the bytes and the rate of changes to each held shard. `bytes` has the
/// size of each shard; with `None` they are counted here. `past` is a recent time with the revision
/// at that time; without it there are no rates.
fn measure(
    held: &HeldView,
    map: &ShardMap,
    bytes: Option<Vec<u64>>,
    past: Option<(Instant, Revision)>,
    shards: &mut [pb::Shard],
) -> Result<(), StoreError> {
    let bytes = match bytes {
        Some(bytes) => bytes,
        None => {
            let starts = map.shards.iter().map(|shard| shard.start.clone()).collect();
            held.view.census(&Span::ALL, starts)?.bytes()
        }
    };
    for (rank, shard) in shards.iter_mut().enumerate().filter(|(_, shard)| shard.held) {
        let count =
            RangeRequest { range: map.span(rank).into(), count_only: true, ..RangeRequest::default() };
        shard.keys = held.view.range(&count)?.count.unsigned_abs();
        shard.bytes = bytes[rank];
    }

    // The rates are taken from the history, so that applying changes need not count anything.
    let Some((since, revision)) = past else { return Ok(()) };
    let view = &held.view;
    let from = (revision + 1).max(view.revision() - SAMPLE_REVISIONS_MAX).max(view.compacted());
    let with_prev_kv = false;
    let sample = view.history(&KeyRange::all(), from, with_prev_kv, SAMPLE_LIMITS)?;
    let revisions_per_second = (view.revision() - revision) as f64 / since.elapsed().as_secs_f64().max(1.0);
    // Each event of the sample stands for this many changes per second. At 100 revisions a second,
    // a sample of 500 revisions covers 5 s, so each event counts as 0.2.
    let weight = revisions_per_second / (sample.next_revision - from).max(1) as f64;
    for event in &sample.events {
        let shard = &mut shards[map.rank(&event.kv.key)];
        if shard.held {
            shard.changes_per_second += weight;
        }
    }
    Ok(())
}
