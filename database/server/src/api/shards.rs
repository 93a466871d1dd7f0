//! The Shards service, which is Synod's own. It shows and changes which members hold which keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_machine::NodeId;
use synod_storage::kv::Span;
use tonic::Status;

use super::edge::Edge;
use crate::member_api::MemberApi;
use crate::member_api::shard_map::{Abandonment, AutoMode, Plan, SHARDS_MAX};
use crate::proto::shards as pb;

/// The Shards service.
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

    /// The keys at the places that divide the bytes of a range evenly.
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
        (order.after.0, order.rank) = (request.after, request.rank);
        order.replicas = request.replicas.into_iter().map(NodeId).collect();
        self.0.backend.abandon_shard(order).await?;
        Ok(pb::AbandonResponse {})
    }

    /// Sets the boundaries and the targets of the shards.
    pub async fn plan(&self, request: pb::PlanRequest) -> Result<pb::PlanResponse, Status> {
        super::check::size(&request, &self.0.limits)?;
        let members = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect::<BTreeSet<_>>();
        let mut plan = Plan::default();
        (plan.after.0, plan.copies) = (request.after, request.copies);
        plan.zones = request.zones.into_iter().map(|zone| (NodeId(zone.member_id), zone.name)).collect();
        plan.shards = request.shards.into_iter().map(|shard| (shard.start, members(shard.target))).collect();
        self.0.backend.plan_shards(plan).await?;
        Ok(pb::PlanResponse {})
    }
}

fn span_and_pieces(pb::CutRequest { start, end, pieces }: pb::CutRequest) -> Result<(Span, usize), Status> {
    if !(1..=SHARDS_MAX).contains(&(pieces as usize)) {
        return Err(Status::invalid_argument(format!(
            "synod: expected 1 to {SHARDS_MAX} pieces, found {pieces}"
        )));
    }
    Ok((Span { start, end: Some(end).filter(|end| !end.is_empty()) }, pieces as usize))
}
