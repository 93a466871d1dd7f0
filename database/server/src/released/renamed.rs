//! The former names of items that were renamed after a release.

use synod_api::etcdserverpb::{StatusRequest, StatusResponse};

use crate::api::watch::Session;
use crate::member_api::MemberApi;
use crate::metrics::RpcCounters;

/// The former name of [`RpcCounters`].
#[deprecated(note = "renamed to RpcCounters")]
pub type Call = RpcCounters;

impl<B: MemberApi> Session<B> {
    /// The former name of [`Session::notify_progress`].
    #[deprecated(note = "renamed to notify_progress")]
    pub fn look_for_quiet(&mut self) {
        self.notify_progress();
    }
}

impl<B: MemberApi> crate::api::MaintenanceService<B> {
    /// The member's status.
    ///
    /// # Errors
    /// The backend's.
    #[deprecated(note = "use full_status")]
    pub async fn status(&self, _request: StatusRequest) -> Result<StatusResponse, tonic::Status> {
        self.local_status().await.map(StatusResponse::from)
    }
}
