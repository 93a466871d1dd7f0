//! All errors that clients get, with the codes and texts of etcd 3.5, since clients compare texts.
//!
//! The table has all of etcd's client errors, also of services that are not implemented, so that it
//! can be compared with a client library's own table. Errors that etcd does not have begin with
//! `synod:`.

use synod_database::auth::AuthError;
use synod_database::shard_map::ShardError;
use synod_storage::mvcc::StoreError;
use tonic::{Code, Status};

use crate::member_api::{MembershipRefusal, RequestError};

#[allow(deprecated)]
pub use crate::released::api::auth_status;

/// An error that clients may match on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The gRPC code.
    pub code: Code,
    /// The text; a Go client prints it after `desc =`.
    pub text: &'static str,
}

impl ApiError {
    /// The gRPC status.
    pub fn status(self) -> Status {
        Status::new(self.code, self.text)
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Status {
        error.status()
    }
}

/// Whether a client's metadata `client-api-version` names 3.6 or a later version.
pub(crate) fn has_codes_of_3_6(version: &[u8]) -> bool {
    let numbers = std::str::from_utf8(version).unwrap_or_default().split('.');
    // The numbers are compared in order, like the letters of a word.
    numbers.map_while(|number| number.parse::<u32>().ok()).ge([3, 6])
}

/// The code that a status has for a client of 3.6 or later. etcd 3.6 changed the codes of three
/// errors. Its Go client tries the next endpoint after a learner's refusal only if the code is that
/// of its own version.
pub(crate) fn code_since_3_6(status: &Status) -> Code {
    let is_status = |error: &ApiError| error.code == status.code() && error.text == status.message();
    let has_changed = [LEARNER, NOT_CAPABLE, CLUSTER_VERSION_UNAVAILABLE].iter().any(is_status);
    if has_changed { Code::FailedPrecondition } else { status.code() }
}

macro_rules! table {
    ($($name:ident = $code:ident, $text:literal;)*) => {
        $(
            #[doc = concat!("`", $text, "`")]
            pub const $name: ApiError = ApiError { code: Code::$code, text: $text };
        )*
        /// The whole table.
        pub const ALL: &[ApiError] = &[$($name),*];
    };
}

table! {
    EMPTY_KEY = InvalidArgument, "etcdserver: key is not provided";
    KEY_NOT_FOUND = InvalidArgument, "etcdserver: key not found";
    VALUE_PROVIDED = InvalidArgument, "etcdserver: value is provided";
    LEASE_PROVIDED = InvalidArgument, "etcdserver: lease is provided";
    TOO_MANY_OPERATIONS = InvalidArgument, "etcdserver: too many operations in txn request";
    DUPLICATE_KEY = InvalidArgument, "etcdserver: duplicate key given in txn request";
    INVALID_CLIENT_API_VERSION = InvalidArgument, "etcdserver: invalid client api version";
    INVALID_SORT_OPTION = InvalidArgument, "etcdserver: invalid sort option";
    COMPACTED = OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FUTURE_REVISION = OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    NO_SPACE = ResourceExhausted, "etcdserver: mvcc: database space exceeded";

    LEASE_NOT_FOUND = NotFound, "etcdserver: requested lease not found";
    LEASE_EXISTS = FailedPrecondition, "etcdserver: lease already exists";
    LEASE_TTL_TOO_LARGE = OutOfRange, "etcdserver: too large lease TTL";

    WATCH_CANCELED = Cancelled, "etcdserver: watch canceled";

    MEMBER_EXISTS = FailedPrecondition, "etcdserver: member ID already exist";
    PEER_URL_EXISTS = FailedPrecondition, "etcdserver: Peer URLs already exists";
    TOO_FEW_STARTED_MEMBERS = FailedPrecondition,
        "etcdserver: re-configuration failed due to not enough started members";
    BAD_MEMBER_URLS = InvalidArgument, "etcdserver: given member URLs are invalid";
    MEMBER_NOT_FOUND = NotFound, "etcdserver: member not found";
    MEMBER_NOT_LEARNER = FailedPrecondition, "etcdserver: can only promote a learner member";
    LEARNER_NOT_READY = FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader";
    TOO_MANY_LEARNERS = FailedPrecondition, "etcdserver: too many learner members in cluster";
    CLUSTER_ID_MISMATCH = FailedPrecondition, "etcdserver: cluster ID mismatch";

    REQUEST_TOO_LARGE = InvalidArgument, "etcdserver: request is too large";
    TOO_MANY_REQUESTS = ResourceExhausted, "etcdserver: too many requests";

    ROOT_USER_NOT_FOUND = FailedPrecondition, "etcdserver: root user does not exist";
    ROOT_ROLE_NOT_FOUND = FailedPrecondition, "etcdserver: root user does not have root role";
    USER_EXISTS = FailedPrecondition, "etcdserver: user name already exists";
    USER_EMPTY = InvalidArgument, "etcdserver: user name is empty";
    USER_NOT_FOUND = FailedPrecondition, "etcdserver: user name not found";
    ROLE_EXISTS = FailedPrecondition, "etcdserver: role name already exists";
    ROLE_NOT_FOUND = FailedPrecondition, "etcdserver: role name not found";
    ROLE_EMPTY = InvalidArgument, "etcdserver: role name is empty";
    AUTH_FAILED = InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    PERMISSION_NOT_GIVEN = InvalidArgument, "etcdserver: permission not given";
    PERMISSION_DENIED = PermissionDenied, "etcdserver: permission denied";
    ROLE_NOT_GRANTED = FailedPrecondition, "etcdserver: role is not granted to the user";
    PERMISSION_NOT_GRANTED = FailedPrecondition, "etcdserver: permission is not granted to the role";
    AUTH_NOT_ENABLED = FailedPrecondition, "etcdserver: authentication is not enabled";
    INVALID_AUTH_TOKEN = Unauthenticated, "etcdserver: invalid auth token";
    INVALID_AUTH_MANAGEMENT = InvalidArgument, "etcdserver: invalid auth management";
    AUTH_OLD_REVISION = InvalidArgument, "etcdserver: revision of auth store is old";

    NO_LEADER = Unavailable, "etcdserver: no leader";
    NOT_LEADER = FailedPrecondition, "etcdserver: not leader";
    LEADER_CHANGED = Unavailable, "etcdserver: leader changed";
    NOT_CAPABLE = Unavailable, "etcdserver: not capable";
    STOPPED = Unavailable, "etcdserver: server stopped";
    TIMEOUT = Unavailable, "etcdserver: request timed out";
    TIMEOUT_LEADER_FAILED = Unavailable,
        "etcdserver: request timed out, possibly due to previous leader failure";
    TIMEOUT_CONNECTION_LOST = Unavailable, "etcdserver: request timed out, possibly due to connection lost";
    TIMEOUT_APPLIED_INDEX = Unavailable,
        "etcdserver: request timed out, waiting for the applied index took too long";
    UNHEALTHY = Unavailable, "etcdserver: unhealthy cluster";
    CORRUPT = DataLoss, "etcdserver: corrupt cluster";
    LEARNER = Unavailable, "etcdserver: rpc not supported for learner";
    BAD_LEADER_TRANSFEREE = FailedPrecondition, "etcdserver: bad leader transferee";

    CLUSTER_VERSION_UNAVAILABLE = Unavailable, "etcdserver: cluster version not found during downgrade";
    WRONG_DOWNGRADE_VERSION_FORMAT = InvalidArgument, "etcdserver: wrong downgrade target version format";
    INVALID_DOWNGRADE_TARGET_VERSION = InvalidArgument, "etcdserver: invalid downgrade target version";
    DOWNGRADE_IN_PROGRESS = FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";
    NO_DOWNGRADE_IN_PROGRESS = FailedPrecondition, "etcdserver: no inflight downgrade job";

    CANCELED = Cancelled, "etcdserver: request canceled";
    DEADLINE_EXCEEDED = DeadlineExceeded, "etcdserver: context deadline exceeded";

    NOT_JOINED = Unavailable,
        "synod: this member has not caught up with its cluster yet; try again, or use another member";
    TOO_MANY_MEMBERS = FailedPrecondition, "synod: a cluster has at most 64 members";
    OBSERVER_CANNOT_LEAD = FailedPrecondition,
        "synod: that member is an observer, and only a voter can lead; `synod status` shows the voters";
    UNKNOWN_COMPARE = InvalidArgument, "synod: unknown result or target in a comparison";
}

/// Why watches are refused. These texts are sent as `cancel_reason`, not in a status.
pub mod watch {
    /// The range ends before its key.
    pub const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
    /// The stream has a watch of that id.
    pub const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
    /// See [`Limits::watches_per_stream_max`](crate::api::Limits::watches_per_stream_max).
    pub const TOO_MANY: &str = "synod: too many watches on one stream";
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Status {
        let known = match error {
            RequestError::NoLeader => NO_LEADER,
            RequestError::NotJoined => NOT_JOINED,
            RequestError::NotLeader => NOT_LEADER,
            RequestError::LeaderChanged => LEADER_CHANGED,
            RequestError::Timeout => TIMEOUT,
            RequestError::TimeoutLeaderFailed => TIMEOUT_LEADER_FAILED,
            RequestError::TimeoutConnectionLost => TIMEOUT_CONNECTION_LOST,
            RequestError::TooManyRequests => TOO_MANY_REQUESTS,
            RequestError::Stopped => STOPPED,
            RequestError::RequestTooLarge => REQUEST_TOO_LARGE,
            RequestError::NoSpace => NO_SPACE,
            RequestError::Corrupt => CORRUPT,
            RequestError::Unhealthy => UNHEALTHY,
            RequestError::Learner => LEARNER,
            RequestError::BadLeaderTransferee => BAD_LEADER_TRANSFEREE,
            // etcd gives it no code.
            RequestError::Membership(MembershipRefusal::TooFewStarted) => {
                return Status::unknown(TOO_FEW_STARTED_MEMBERS.text);
            }
            RequestError::Membership(refusal) => membership_error(refusal),
            RequestError::Status(code, text) => return Status::new(code.into(), text),
            RequestError::Outdated(_) | RequestError::Moving => {
                return Status::failed_precondition(format!("synod: {error}"));
            }
            RequestError::Store(error) => return store_status(error),
            RequestError::Auth(error) => return auth_error_status(error),
            RequestError::Shards(error) => return shard_status(error),
            RequestError::Refused(text) if text.starts_with(crate::member_api::TICKET_REFUSED) => {
                return Status::unauthenticated(text);
            }
            RequestError::Refused(text) => return Status::unknown(text),
            RequestError::Unsupported(what) => return unsupported(what),
            // This follows the last piece of a damaged store's snapshot. If only history is
            // missing, the call succeeds, and its status names the missing parts.
            RequestError::LeftOut(parts) => {
                let left_out = synod_api::incomplete::LeftOut::of_lines(&parts);
                if left_out.has_keys() {
                    return Status::data_loss(left_out.error_message());
                }
                return Status::ok(parts);
            }
            RequestError::Internal(text) => return Status::unknown(format!("synod: {text}")),
        };
        known.status()
    }
}

pub(super) fn membership_error(refusal: MembershipRefusal) -> ApiError {
    match refusal {
        MembershipRefusal::UnknownMember => MEMBER_NOT_FOUND,
        MembershipRefusal::IdExists => MEMBER_EXISTS,
        MembershipRefusal::PeerUrlExists => PEER_URL_EXISTS,
        MembershipRefusal::TooFewStarted => TOO_FEW_STARTED_MEMBERS,
        MembershipRefusal::Unhealthy => UNHEALTHY,
        MembershipRefusal::NotLearner => MEMBER_NOT_LEARNER,
        MembershipRefusal::LearnerNotReady => LEARNER_NOT_READY,
        MembershipRefusal::TooManyLearners => TOO_MANY_LEARNERS,
        MembershipRefusal::TooManyMembers => TOO_MANY_MEMBERS,
    }
}

/// The status of a call whose deadline has passed.
pub(crate) fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// The status of an RPC that is not implemented.
pub fn unsupported(what: &str) -> Status {
    Status::unimplemented(format!("synod: {what} is not supported"))
}

/// Translates the codec's error for a message that is too large into that of Go's gRPC. `None` for
/// any other status.
pub fn message_too_large(status: &Status) -> Option<Status> {
    let sizes = status.message().strip_prefix("Error, decoded message length too large: found ")?;
    let mut numbers = sizes.split(|c: char| !c.is_ascii_digit()).filter(|number| !number.is_empty());
    let found = numbers.next()?;
    let limit = numbers.next()?;
    Some(Status::resource_exhausted(format!("grpc: received message larger than max ({found} vs. {limit})")))
}

/// The status of a store's error.
pub fn store_status(error: StoreError) -> Status {
    let known = match error {
        StoreError::Compacted { .. } => COMPACTED,
        StoreError::FutureRevision { .. } => FUTURE_REVISION,
        StoreError::KeyNotFound => KEY_NOT_FOUND,
        StoreError::LeaseNotFound(_) => LEASE_NOT_FOUND,
        StoreError::LeaseExists(_) => LEASE_EXISTS,
        StoreError::DuplicateKey => DUPLICATE_KEY,
        StoreError::TooManyOperations { .. } => TOO_MANY_OPERATIONS,
        StoreError::EmptyKey => EMPTY_KEY,
        StoreError::KeyTooLong { .. } => REQUEST_TOO_LARGE,
        // This is a bug, because the service passes only transactions without writes to a read.
        StoreError::WriteInReadOnlyTxn => return Status::internal(format!("synod: {error}")),
        StoreError::Snapshot(text) | StoreError::Engine(text) => {
            return Status::unknown(format!("synod: {text}"));
        }
    };
    known.status()
}

/// The status of a refusal by authentication.
pub(crate) fn auth_error_status(error: AuthError) -> Status {
    let known = match error {
        AuthError::NotEnabled => AUTH_NOT_ENABLED,
        AuthError::WrongPassword => AUTH_FAILED,
        AuthError::InvalidToken => INVALID_AUTH_TOKEN,
        AuthError::OldRevision => AUTH_OLD_REVISION,
        AuthError::NoUser => USER_EMPTY,
        AuthError::Denied => PERMISSION_DENIED,
        AuthError::NoRootUser => ROOT_USER_NOT_FOUND,
        AuthError::NoRootRole => ROOT_ROLE_NOT_FOUND,
        AuthError::UserExists => USER_EXISTS,
        AuthError::UserNotFound => USER_NOT_FOUND,
        AuthError::RoleExists => ROLE_EXISTS,
        AuthError::RoleNotFound => ROLE_NOT_FOUND,
        AuthError::EmptyRole => ROLE_EMPTY,
        AuthError::RoleNotGranted => ROLE_NOT_GRANTED,
        AuthError::PermissionNotGranted => PERMISSION_NOT_GRANTED,
        AuthError::InvalidManagement => INVALID_AUTH_MANAGEMENT,
        // etcd gives it no code.
        AuthError::NoPassword => {
            return Status::unknown("auth: authentication failed, password was given for no password user");
        }
        AuthError::TooLarge => return Status::resource_exhausted(format!("synod: {error}")),
        _ => return Status::unknown(format!("synod: {error}")),
    };
    known.status()
}

fn shard_status(error: ShardError) -> Status {
    let code = match error {
        ShardError::TooFewReplicas { .. } | ShardError::Unreachable | ShardError::Outrun => Code::Unavailable,
        ShardError::BadBoundaries | ShardError::UnknownMember(_) => Code::InvalidArgument,
        _ => Code::FailedPrecondition,
    };
    Status::new(code, format!("synod: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_unique_so_that_a_text_names_one_error() {
        for (index, error) in ALL.iter().enumerate() {
            assert!(
                ALL[index + 1..].iter().all(|other| other.text != error.text),
                "{:?} stands in the table twice",
                error.text
            );
        }
    }

    // Guarantee (api): Only errors that are worth retrying have the code Unavailable.
    #[test]
    fn retryable_refusals_are_unavailable() {
        // Clients retry on this code, so a final refusal must not have it.
        for error in [RequestError::NoLeader, RequestError::Stopped, RequestError::Timeout] {
            assert_eq!(Status::from(error).code(), Code::Unavailable);
        }
        for error in [StoreError::KeyNotFound, StoreError::DuplicateKey, StoreError::LeaseExists(7)] {
            assert_ne!(store_status(error).code(), Code::Unavailable);
        }
    }
}
