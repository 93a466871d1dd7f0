//! The errors of a member's calls.

use synod_database::auth::AuthError;
use synod_database::{MembershipRefusal, shard_map};
use synod_storage::mvcc::StoreError;

/// Why a call failed. [`errors`](crate::api::errors) has etcd's code and text for each.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's text says it")]
#[non_exhaustive]
pub enum RequestError {
    #[error("the member knows of no leader")]
    NoLeader,
    #[error("the member is not the leader")]
    NotLeader,
    #[error("the leader changed while the request was under way")]
    LeaderChanged,
    #[error("the request timed out")]
    Timeout,
    #[error("the request timed out, perhaps because the leader failed before")]
    TimeoutLeaderFailed,
    #[error("the request timed out, perhaps because a connection was lost")]
    TimeoutConnectionLost,
    #[error("the member is too far behind or too busy")]
    TooManyRequests,
    #[error("the member is stopping")]
    Stopped,
    #[error("the request is too large for the log")]
    RequestTooLarge,
    #[error("the space quota is used up")]
    NoSpace,
    #[error("replicas differ")]
    Corrupt,
    #[error("too few members are healthy")]
    Unhealthy,
    #[error("a learner does not serve this request")]
    Learner,
    #[error("leadership cannot go to that member")]
    BadLeaderTransferee,
    #[error("the change of the members is refused: {0:?}")]
    Membership(MembershipRefusal),
    #[error(
        "member {0} runs an older version of the program, which does not know changes of the members: upgrade it first"
    )]
    Outdated(String),
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error(transparent)]
    Shards(#[from] shard_map::ShardError),
    /// A refusal with etcd's own text, which has no code of its own.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Internal(String),
    #[error("the member has not joined its cluster yet")]
    NotJoined,
    /// The snapshot is valid, but the store is damaged. This error follows the snapshot's last
    /// piece, and its text has a line for each part that is left out.
    #[error("the snapshot lacks {0}")]
    LeftOut(String),
    #[error("users, roles and shards cannot be changed here until the move is finished")]
    Moving,
    /// A refusal with this gRPC code and text.
    #[error("{1}")]
    Status(i32, String),
}

impl From<MembershipRefusal> for RequestError {
    fn from(refusal: MembershipRefusal) -> RequestError {
        RequestError::Membership(refusal)
    }
}
