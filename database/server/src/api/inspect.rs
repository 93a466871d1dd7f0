//! The Inspect service, which is Synod's own and shows what one member does.

use std::sync::Arc;

use tonic::Status;

use super::edge::Edge;
use super::errors;
use crate::member_api::{MemberApi, Pieces, RequestError};
use crate::proto::inspect as pb;

/// Answers the calls that show an operator what a member is doing.
pub struct InspectService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> InspectService<B> {
    /// The member's state.
    ///
    /// # Errors
    /// The backend's.
    pub async fn member(&self, _request: pb::MemberRequest) -> Result<pb::MemberResponse, Status> {
        Ok(pb::MemberResponse { json: self.0.backend.inspect().await? })
    }

    /// Begins a recording of the member's steps, and returns its encoded responses.
    ///
    /// # Errors
    /// Already exists, during another recording; unavailable, while the server stops.
    pub fn begin_recording(&self, request: &pb::RecordRequest) -> Result<Pieces, Status> {
        // A shutdown ends only the calls that are open when it begins, so no later one may start.
        if *self.0.signals.stopping.borrow() {
            return Err(errors::STOPPED.status());
        }
        self.0.backend.record(request).map_err(|error| match error {
            RequestError::TooManyRequests => {
                Status::already_exists("synod: this member is being recorded; wait until that recording ends")
            }
            error => error.into(),
        })
    }
}
