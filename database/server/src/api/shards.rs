//! The Shards service, which is Synod's own. It shows and changes which members hold which keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_machine::NodeId;
use synod_storage::kv::Span;
use tonic::Status;

use super::edge::Edge;
use crate::member_api::shard_map::{
    AWAY_SECONDS_MAX, Abandonment, AutoMode, IntentChange, Intents, Plan, SHARDS_MAX,
};
use crate::member_api::{Consistency, MemberApi};
use crate::proto::shards as pb;

/// Answers the calls that show and change which members hold which keys.
pub struct ShardsService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> ShardsService<B> {
    /// The shard map, with this member's figures.
    ///
    /// # Errors
    /// The backend's.
    pub async fn list(&self, request: pb::ListRequest) -> Result<pb::ListResponse, Status> {
        Ok(self.0.backend.list_shards(request).await?)
    }

    /// The members of each shard, without anything that only root may know.
    pub async fn replicas(&self, _request: pb::ReplicasRequest) -> Result<pb::ListResponse, Status> {
        let list = self.list(pb::ListRequest { serializable: true, without_sizes: true }).await?;
        let pb::ListResponse { member_id, version, planned, divided, copies, shards, .. } = list;
        let members = |pb::Shard { replicas, target, in_touch, held, .. }| pb::Shard {
            replicas,
            target,
            in_touch,
            held,
            ..pb::Shard::default()
        };
        let shards = shards.into_iter().map(members).collect();
        Ok(pb::ListResponse { member_id, version, planned, divided, copies, shards, ..Default::default() })
    }

    /// The keys that cut a range into pieces of about equal size.
    pub async fn cut(&self, request: pb::CutRequest) -> Result<pb::CutResponse, Status> {
        let (span, pieces) = span_and_pieces(request)?;
        Ok(pb::CutResponse { keys: self.0.backend.cut_keys(span, pieces).await? })
    }

    /// The keys at the places that divide the bytes of a range evenly. Unlike the keys of a cut,
    /// they may repeat.
    pub async fn sample(&self, request: pb::CutRequest) -> Result<pb::CutResponse, Status> {
        let (span, pieces) = span_and_pieces(request)?;
        Ok(pb::CutResponse { keys: self.0.backend.sample_keys(span, pieces).await? })
    }

    /// Reads or sets the mode of the planner.
    pub async fn auto(&self, request: pb::AutoRequest) -> Result<pb::AutoResponse, Status> {
        let mode = AutoMode::named(&request.mode);
        if mode.is_none() && !request.mode.is_empty() {
            return Err(Status::invalid_argument("synod: expected the mode off, repair or on"));
        }
        Ok(pb::AutoResponse { mode: self.0.backend.auto_mode(mode).await?.to_string() })
    }

    /// Gives up a lost shard.
    pub async fn abandon(&self, request: pb::AbandonRequest) -> Result<pb::AbandonResponse, Status> {
        super::check::size(&request, &self.0.limits)?;
        let mut order = Abandonment::default();
        // `after` names the last plan that the client has seen, to which `rank` refers.
        order.after.0 = request.after;
        order.rank = request.rank;
        order.replicas = request.replicas.into_iter().map(NodeId).collect();
        self.0.backend.abandon_shard(order).await?;
        Ok(pb::AbandonResponse {})
    }

    /// Sets the boundaries and the targets of the shards.
    pub async fn plan(&self, request: pb::PlanRequest) -> Result<pb::PlanResponse, Status> {
        super::check::size(&request, &self.0.limits)?;
        self.0.backend.plan_shards(plan_of(request)).await?;
        Ok(pb::PlanResponse {})
    }

    /// The intents: what operators have decided about members and shards.
    pub async fn intents(&self, request: pb::IntentsRequest) -> Result<pb::IntentList, Status> {
        let consistency =
            if request.serializable { Consistency::Serializable } else { Consistency::Linearizable };
        let Intents { leaving, away, boundaries, pinned, .. } = self.0.backend.intents(consistency).await?;
        Ok(pb::IntentList {
            leaving: leaving.iter().map(|id| id.0).collect(),
            away: away.into_iter().map(|(id, seconds)| pb::Absence { member_id: id.0, seconds }).collect(),
            boundaries: boundaries.into_iter().collect(),
            pinned: pinned.into_iter().collect(),
        })
    }

    /// Adds and removes intents, together with a plan if the request has one.
    pub async fn intend(&self, request: pb::IntendRequest) -> Result<pb::PlanResponse, Status> {
        super::check::size(&request, &self.0.limits)?;
        let mut change = IntentChange::default();
        change.plan = request.plan.map(plan_of);
        change.removed = intents_of(request.removed.unwrap_or_default());
        change.added = intents_of(request.added.unwrap_or_default());
        if let Some(seconds) = change.added.away.values().find(|seconds| **seconds > AWAY_SECONDS_MAX) {
            return Err(Status::invalid_argument(format!(
                "synod: expected an absence of at most {AWAY_SECONDS_MAX} seconds, found {seconds}"
            )));
        }
        self.0.backend.change_intents(change).await?;
        Ok(pb::PlanResponse {})
    }
}

fn plan_of(request: pb::PlanRequest) -> Plan {
    let members = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect::<BTreeSet<_>>();
    let mut plan = Plan::default();
    plan.after.0 = request.after;
    plan.copies = request.copies;
    plan.zones = request.zones.into_iter().map(|zone| (NodeId(zone.member_id), zone.name)).collect();
    plan.shards = request.shards.into_iter().map(|shard| (shard.start, members(shard.target))).collect();
    plan
}

fn intents_of(list: pb::IntentList) -> Intents {
    let mut intents = Intents::default();
    intents.leaving.extend(list.leaving.into_iter().map(NodeId));
    intents.away.extend(list.away.iter().map(|absence| (NodeId(absence.member_id), absence.seconds)));
    intents.boundaries.extend(list.boundaries);
    intents.pinned.extend(list.pinned);
    intents
}

/// Validates a request for a cut or a sample. An empty `end` stands for no end.
fn span_and_pieces(pb::CutRequest { start, end, pieces }: pb::CutRequest) -> Result<(Span, usize), Status> {
    if !(1..=SHARDS_MAX).contains(&(pieces as usize)) {
        return Err(Status::invalid_argument(format!(
            "synod: expected 1 to {SHARDS_MAX} pieces, found {pieces}"
        )));
    }
    let end = if end.is_empty() { None } else { Some(end) };
    Ok((Span { start, end }, pieces as usize))
}
