//! The Scrub service, which is Synod's own and serves `synod scrub`.

use std::sync::Arc;

use tonic::Status;

use super::edge::Edge;
use crate::member_api::{MemberApi, RequestError};
use crate::proto::scrub::{PassRequest, PassResponse};

pub struct ScrubService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> ScrubService<B> {
    pub async fn pass(&self, request: PassRequest) -> Result<PassResponse, Status> {
        let member = self.0.backend.diagnosis().ok_or(RequestError::Unsupported("a scrub"))?;
        Ok(member.scrub(request).await?)
    }
}
