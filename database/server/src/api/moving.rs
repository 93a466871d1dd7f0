//! The Moving service, which is Synod's own. It steers a move from a running etcd, and a standby.

use std::sync::Arc;

use synod_database::codec::Codec;
use synod_database::moving::Exchange;
use tonic::Status;

use super::edge::Edge;
use crate::member_api::{MemberApi, MoveApi, RequestError};
use crate::proto::etcdserverpb::ResponseHeader;
use crate::proto::moving::{ExchangeRequest, ExchangeResponse, OrderRequest, StateRequest, StateResponse};

pub struct MovingService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> MovingService<B> {
    /// Describes the move in JSON.
    pub async fn state(&self, request: StateRequest) -> Result<StateResponse, Status> {
        Ok(StateResponse { json: self.member()?.steer(None, request.with_clients).await? })
    }

    /// Carries out an operator's order, such as a switch, and then describes the move.
    pub async fn order(&self, request: OrderRequest) -> Result<StateResponse, Status> {
        // The log entry names no caller, so the replicas cannot check it. This check therefore
        // waits for the newest roles.
        self.0.check_root().await?;
        let with_clients = false;
        Ok(StateResponse { json: self.member()?.steer(Some(request), with_clients).await? })
    }

    /// Answers a standby of this cluster.
    pub async fn exchange(&self, request: ExchangeRequest) -> Result<ExchangeResponse, Status> {
        let unknown =
            || Status::failed_precondition("synod: the standby has a newer version than the primary");
        let request = Exchange::from_bytes(request.exchange).ok_or_else(unknown)?;
        // An exchange with steps may change this cluster.
        if request.has_steps() {
            self.0.check_root().await?;
        }
        let primary = self.member()?.exchange(request).await?;
        let ResponseHeader { cluster_id, raft_term, .. } = self.0.header_now().unwrap_or_default();
        Ok(ExchangeResponse { primary: primary.to_bytes(), cluster_id, raft_term })
    }

    fn member(&self) -> Result<&dyn MoveApi, RequestError> {
        self.0.backend.moves().ok_or(RequestError::Unsupported("a move"))
    }
}
