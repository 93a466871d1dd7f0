//! The errors that a client reacts to. Their texts are part of etcd's API, since its codes do not
//! tell them apart.

/// A login is refused because none is needed.
pub(crate) const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
/// Users or roles have changed since the token was issued.
pub(crate) const AUTH_OLD_REVISION: &str = "etcdserver: revision of auth store is old";
/// The token has expired, or the member does not know it.
pub(crate) const INVALID_AUTH_TOKEN: &str = "etcdserver: invalid auth token";
/// The member knows no leader. A status lists this among its errors, but it is no alarm.
pub(crate) const NO_LEADER: &str = "etcdserver: no leader";
/// A member that has just started does not vouch for its revision yet.
pub(crate) const NOT_JOINED: &str =
    "synod: this member has not caught up with its cluster yet; try again, or use another member";
/// The user has no role that allows the request.
pub const PERMISSION_DENIED: &str = "etcdserver: permission denied";
/// A role is added a second time.
pub const ROLE_EXISTS: &str = "etcdserver: role name already exists";
/// Authentication cannot be enabled before the user `root` has the role `root`.
pub const ROOT_ROLE_NOT_FOUND: &str = "etcdserver: root user does not have root role";
/// The history that a request needs is gone.
pub const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
/// The cluster has not reached a revision.
pub const FUTURE_REVISION: &str = "etcdserver: mvcc: required revision is a future revision";
/// A change of the members is refused while some of them are not connected.
pub const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
/// The request has neither a token nor the certificate of a user.
pub(crate) const USER_EMPTY: &str = "etcdserver: user name is empty";

#[cfg(test)]
mod tests {
    use synod_server::api::errors as server;

    use super::*;

    #[test]
    fn the_texts_are_those_of_the_server() {
        assert_eq!(AUTH_NOT_ENABLED, server::AUTH_NOT_ENABLED.text);
        assert_eq!(AUTH_OLD_REVISION, server::AUTH_OLD_REVISION.text);
        assert_eq!(INVALID_AUTH_TOKEN, server::INVALID_AUTH_TOKEN.text);
        assert_eq!(COMPACTED, server::COMPACTED.text);
        assert_eq!(FUTURE_REVISION, server::FUTURE_REVISION.text);
        assert_eq!(NO_LEADER, server::NO_LEADER.text);
        assert_eq!(NOT_JOINED, server::NOT_JOINED.text);
        assert_eq!(PERMISSION_DENIED, server::PERMISSION_DENIED.text);
        assert_eq!(ROLE_EXISTS, server::ROLE_EXISTS.text);
        assert_eq!(ROOT_ROLE_NOT_FOUND, server::ROOT_ROLE_NOT_FOUND.text);
        assert_eq!(UNHEALTHY, server::UNHEALTHY.text);
        assert_eq!(USER_EMPTY, server::USER_EMPTY.text);
    }
}
