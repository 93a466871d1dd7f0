//! Synod's extension of `Cluster/MemberList`, which names the observers.
//!
//! These messages are etcd's with one more field each. A server that does not know the field skips
//! it, and a client that does not ask gets etcd's response.

use crate::etcdserverpb::{Member, ResponseHeader};

/// A [`MemberListRequest`](crate::etcdserverpb::MemberListRequest) that can ask for the observers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ListRequest {
    /// Whether the list must have all changes that were made before the request.
    #[prost(bool, tag = "1")]
    pub linearizable: bool,
    /// Whether the response shall name the observers.
    #[prost(bool, tag = "1000")]
    pub observers: bool,
}

/// A [`MemberListResponse`](crate::etcdserverpb::MemberListResponse) with the observers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListResponse {
    /// The header, without a revision.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Voters, learners and observers alike.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
    /// The ids of the members that have no vote and are no learners.
    #[prost(uint64, repeated, tag = "1000")]
    pub observers: Vec<u64>,
}

crate::rpcs::client::client!(
    /// The client of the extension.
    ObserversClient {
        /// Lists the members, and says which of them are observers.
        MemberList Unary member_list(ListRequest) -> ListResponse;
    }
);
