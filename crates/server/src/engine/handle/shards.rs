//! The member's side of the service Shards: its figures for each shard, cuts, and plans.

use std::collections::BTreeSet;
use std::time::Instant;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::{Command, Refusal, Reply};
use synod_database::shard_map::{Plan, Shard, ShardChange, ShardError, ShardMap};
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{HistoryLimits, KeyRange, Revision, StoreError};

use super::{MemberHandle, read_view};
use crate::engine::state::clients::ClientResponse;
use crate::engine::state::shards::{HeldView, LACKS_ROOM, ShardsState};
use crate::member_api::{Consistency, RequestError};
use crate::proto::shards as pb;

/// The rates come from a sample of the newest revisions.
const SAMPLE_REVISIONS_MAX: Revision = 5_000;
const SAMPLE_LIMITS: HistoryLimits =
    HistoryLimits { events_max: 10_000, bytes_max: 16 << 20, changes_max: 10_000 };

impl MemberHandle {
    pub(crate) async fn describe_shards(
        &self,
        request: pb::ListRequest,
    ) -> Result<pb::ListResponse, RequestError> {
        let consistency =
            if request.serializable { Consistency::Serializable } else { Consistency::Linearizable };
        self.wait_for(consistency).await?;
        let (shared, held) = (&self.shared, self.shared.held_view()?);
        let me = NodeId(self.config.member_id);
        let (map, state) = (ShardMap::of(&*held.view)?, shared.shards.state());
        let all: BTreeSet<NodeId> = self.names().into_iter().map(|(id, _)| NodeId(id)).collect();
        let links = self.transport.upgrade().map(|transport| transport.links()).unwrap_or_default();
        let is_in_touch = |id: &&NodeId| {
            let is_linked = || links.get(&id.0).is_some_and(|link| link.up);
            let is_heard = if state.map.is_divided() { state.in_touch.contains(id) } else { is_linked() };
            **id == me || is_heard
        };
        let shards = map.iter().map(|(span, shard)| {
            let (replicas, target) =
                if map.is_divided() { (&shard.replicas, &shard.target) } else { (&all, &all) };
            pb::Shard {
                replicas: replicas.iter().map(|id| id.0).collect(),
                target: target.iter().map(|id| id.0).collect(),
                in_touch: replicas.union(target).filter(is_in_touch).map(|id| id.0).collect(),
                held: held.holds_span(&span),
                copy: (!held.holds_span(&span) && shard.names(me)).then(|| describe_copy(&state, shard)),
                start: span.start,
                ..pb::Shard::default()
            }
        });
        let zones = map.zones.iter().map(|(id, name)| pb::Zone { member_id: id.0, name: name.clone() });
        let raft = shared.raft_status();
        let mut list = pb::ListResponse {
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
        };
        if request.without_sizes {
            return Ok(list);
        }
        let past = shared.shards.past_revisions.oldest();
        let view = held.view.clone();
        let measured =
            read_view(view, true, move |_| measure(&held, &map, past, &mut list.shards).map(|()| list));
        Ok(measured.await?.response)
    }

    pub(crate) async fn find_cuts(&self, span: Span, pieces: usize) -> Result<Vec<Bytes>, RequestError> {
        self.shared.alarms.check_read()?;
        let held = self.shared.held_view()?;
        if !held.holds_span(&span) {
            return Err(ShardError::NotHeld.into());
        }
        Ok(read_view(held.view, true, move |view| view.cut_keys(&span, pieces)).await?.response)
    }

    pub(crate) async fn propose_plan(&self, plan: Plan) -> Result<(), RequestError> {
        let change = Change::Shards(self.caller.clone(), ShardChange::Plan(plan));
        match self.ask(Command::Propose(change)).await {
            Some(ClientResponse::Reply(Reply::Refused(Refusal::Outdated(member)))) => {
                Err(ShardError::OutdatedMember(member).into())
            }
            response => self.reply_of(response).map(drop),
        }
    }
}

/// The progress of a shard that this member shall hold, and lacks.
fn describe_copy(state: &ShardsState, shard: &Shard) -> pb::Copy {
    let progress = state.copies.iter().find(|copy| copy.start == shard.start);
    let obstacle = if state.lacks_room {
        LACKS_ROOM
    } else if state.map.is_divided() && shard.replicas.is_disjoint(&state.in_touch) {
        "no replica is in touch; start one"
    } else {
        ""
    };
    pb::Copy { copied_bytes: progress.map_or(0, |copy| copy.bytes), obstacle: obstacle.to_owned() }
}

/// Adds the figures of the held shards. `past` is a recent time with its revision.
fn measure(
    held: &HeldView,
    map: &ShardMap,
    past: Option<(Instant, Revision)>,
    shards: &mut [pb::Shard],
) -> Result<(), StoreError> {
    for ((span, _), shard) in map.iter().zip(&mut *shards).filter(|(_, shard)| shard.held) {
        let size = held.view.span_size(&span)?;
        (shard.keys, shard.bytes) = (size.keys, size.bytes);
    }
    // The history shows the changes, so applying them has to count nothing.
    let (view, Some((since, revision))) = (&held.view, past) else { return Ok(()) };
    let from = (revision + 1).max(view.revision() - SAMPLE_REVISIONS_MAX).max(view.compacted());
    let sample = view.history(&KeyRange::all(), from, false, SAMPLE_LIMITS)?;
    let revisions_per_second = (view.revision() - revision) as f64 / since.elapsed().as_secs_f64().max(1.0);
    let weight = revisions_per_second / (sample.next_revision - from).max(1) as f64;
    for event in &sample.events {
        let shard = &mut shards[map.rank(&event.kv.key)];
        shard.changes_per_second += if shard.held { weight } else { 0.0 };
    }
    Ok(())
}
