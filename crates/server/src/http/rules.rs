//! What each method needs while users count, beside permissions for keys: these are checked where
//! keys are read or changed.
//!
//! The rules are etcd's, with those that later versions of etcd 3.5 added: a client that has not
//! said who it is may not grant leases, compact history or end an alarm, and only root may move the
//! leader.

use super::methods::Method;
use crate::backend::{Credentials, Need};

impl Method {
    /// What a client must be to call it. A method without a rule is root's.
    pub fn need(self) -> Need {
        self.rule().unwrap_or(Need::Root)
    }

    /// The same for a client that shows these credentials. Some services answer a client without
    /// any themselves: it may list alarms, and locks and elections refuse it with etcd's code when
    /// they reach a key.
    pub fn need_of(self, credentials: &Credentials) -> Need {
        match self {
            Method::Alarm
            | Method::Lock
            | Method::Unlock
            | Method::Campaign
            | Method::Proclaim
            | Method::Leader
            | Method::Resign
                if *credentials == Credentials::default() =>
            {
                Need::Nothing
            }
            _ => self.need(),
        }
    }

    fn rule(self) -> Option<Need> {
        Some(match self {
            // Who renews a lease may have lost its token, and must not lose its keys for that.
            Method::LeaseKeepAlive
            | Method::MemberList
            | Method::Status
            | Method::HealthCheck
            | Method::HealthWatch
            | Method::Authenticate => Need::Nothing,
            Method::Range
            | Method::Put
            | Method::Txn
            | Method::DeleteRange
            | Method::Compact
            | Method::Watch
            | Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            // Their reads and changes of keys are checked like the client's own.
            | Method::Lock
            | Method::Unlock
            | Method::Campaign
            | Method::Proclaim
            | Method::Leader
            | Method::Observe
            | Method::Resign
            // The service tells root from others.
            | Method::Alarm
            | Method::UserGet
            | Method::RoleGet => Need::User,
            Method::MemberAdd
            | Method::MemberRemove
            | Method::MemberUpdate
            | Method::MemberPromote
            | Method::Defragment
            | Method::Hash
            | Method::HashKv
            | Method::Snapshot
            | Method::MoveLeader
            | Method::Downgrade
            | Method::AuthEnable
            | Method::AuthDisable
            | Method::AuthStatus
            | Method::UserAdd
            | Method::UserList
            | Method::UserDelete
            | Method::UserChangePassword
            | Method::UserGrantRole
            | Method::UserRevokeRole
            | Method::RoleAdd
            | Method::RoleList
            | Method::RoleDelete
            | Method::RoleGrantPermission
            | Method::RoleRevokePermission => Need::Root,
            #[allow(unreachable_patterns, reason = "until a method is added")]
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::methods::METHODS;

    #[test]
    fn each_method_has_a_rule() {
        for (method, path) in METHODS {
            assert!(method.rule().is_some(), "{path}: say in {} who may call it", file!());
        }
    }
}
