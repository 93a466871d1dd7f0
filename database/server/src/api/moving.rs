//! The Moving service, which is Synod's own and steers a move from a running etcd.

use std::sync::Arc;

use tonic::Status;

use super::edge::Edge;
use crate::member_api::MemberApi;
use crate::proto::moving::{OrderRequest, StateRequest, StateResponse};

pub struct MovingService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> MovingService<B> {
    pub async fn state(&self, request: StateRequest) -> Result<StateResponse, Status> {
        Ok(StateResponse { json: self.0.backend.manage_move(None, request.with_clients).await? })
    }

    pub async fn order(&self, request: OrderRequest) -> Result<StateResponse, Status> {
        // The entry has no caller, so this is the last check, and it waits for the newest roles.
        self.0.check_root().await?;
        Ok(StateResponse { json: self.0.backend.manage_move(Some(request), false).await? })
    }
}
