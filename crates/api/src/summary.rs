//! Synod's extension of `Maintenance/Status`, which gives the health of a member to any client.
//!
//! With authentication, etcd's status and member list need a user, and a login needs a leader. The
//! health of a cluster is needed most when there is none. A summary shows no keys, leases, users or
//! peer URLs.
//!
//! A server without the extension skips the request's field, and its response lacks both fields.

use crate::etcdserverpb::StatusResponse;
use crate::observers::ListResponse;

/// A [`StatusRequest`](crate::etcdserverpb::StatusRequest) that can ask for a summary.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SummaryRequest {
    /// Whether the response shall be a [`SummaryResponse`].
    #[prost(bool, tag = "1000")]
    pub summary: bool,
}

impl SummaryRequest {
    /// The request that asks for a summary.
    pub const WANTED: SummaryRequest = SummaryRequest { summary: true };
}

/// What one member knows of itself and of its cluster.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct SummaryResponse {
    /// The member's status.
    #[prost(message, optional, tag = "1000")]
    pub status: Option<StatusResponse>,
    /// Its list of members and observers, without their peer URLs.
    #[prost(message, optional, tag = "1001")]
    pub list: Option<ListResponse>,
}

crate::client::client!(
    /// The client of the extension.
    SummaryClient {
        /// Asks for a member's summary.
        Status Unary summary(SummaryRequest) -> SummaryResponse;
    }
);
