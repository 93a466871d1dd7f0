//! The Load service, which is Synod's own and shows who and what causes the load of one member.

use std::sync::Arc;

use tonic::Status;

use super::edge::Edge;
use crate::member_api::{MemberApi, RequestError};
use crate::proto::load::{SizesRequest, SizesResponse, TrafficRequest, TrafficResponse};

pub struct LoadService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> LoadService<B> {
    pub async fn traffic(&self, request: TrafficRequest) -> Result<TrafficResponse, Status> {
        let account = self.0.backend.account().ok_or(RequestError::Unsupported("a count of requests"))?;
        // Merging the samples of ten minutes takes too long for a thread that serves connections.
        let account = Arc::clone(account);
        let report = tokio::task::spawn_blocking(move || account.report(&request)).await;
        report.map_err(|error| RequestError::Internal(error.to_string()).into())
    }

    pub async fn sizes(&self, request: SizesRequest) -> Result<SizesResponse, Status> {
        Ok(self.0.backend.sizes(request.prefix).await?)
    }
}
