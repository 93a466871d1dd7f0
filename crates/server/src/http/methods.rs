//! The RPC methods that are served: their paths, their kinds, and the counters of each.

use std::sync::Arc;
use std::time::Instant;

use tonic::{Code, Status};

use crate::metrics::{Metrics, Rpc, RpcCounters};

/// An RPC method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table has the path of each")]
pub enum Method {
    Range,
    Put,
    Txn,
    DeleteRange,
    Compact,
    Watch,
    LeaseKeepAlive,
    LeaseGrant,
    LeaseRevoke,
    LeaseTimeToLive,
    LeaseLeases,
    Status,
    MemberList,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberPromote,
    Alarm,
    Defragment,
    Hash,
    HashKv,
    Snapshot,
    MoveLeader,
    Downgrade,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    UserAdd,
    UserGet,
    UserList,
    UserDelete,
    UserChangePassword,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Observe,
    Resign,
    HealthCheck,
    HealthWatch,
}

impl Method {
    /// As gRPC's metrics name it.
    fn kind(self) -> &'static str {
        match self {
            Method::Watch | Method::LeaseKeepAlive => "bidi_stream",
            Method::Snapshot | Method::Observe | Method::HealthWatch => "server_stream",
            _ => "unary",
        }
    }

    /// Whether it has a stream of requests or of responses.
    pub fn is_stream(self) -> bool {
        self.kind() != "unary"
    }

    /// Whether a learner refuses it before the service sees it.
    pub fn is_refused_by_learners(self) -> bool {
        !matches!(
            self,
            Method::Range | Method::Status | Method::Snapshot | Method::HealthCheck | Method::HealthWatch
        )
    }
}

/// Searched from the front, so the most frequent methods come first.
pub const METHODS: &[(Method, &str)] = &[
    (Method::Range, "/etcdserverpb.KV/Range"),
    (Method::Put, "/etcdserverpb.KV/Put"),
    (Method::Txn, "/etcdserverpb.KV/Txn"),
    (Method::DeleteRange, "/etcdserverpb.KV/DeleteRange"),
    (Method::Compact, "/etcdserverpb.KV/Compact"),
    (Method::Watch, "/etcdserverpb.Watch/Watch"),
    (Method::LeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive"),
    (Method::LeaseGrant, "/etcdserverpb.Lease/LeaseGrant"),
    (Method::LeaseRevoke, "/etcdserverpb.Lease/LeaseRevoke"),
    (Method::LeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive"),
    (Method::LeaseLeases, "/etcdserverpb.Lease/LeaseLeases"),
    (Method::Status, "/etcdserverpb.Maintenance/Status"),
    (Method::MemberList, "/etcdserverpb.Cluster/MemberList"),
    (Method::MemberAdd, "/etcdserverpb.Cluster/MemberAdd"),
    (Method::MemberRemove, "/etcdserverpb.Cluster/MemberRemove"),
    (Method::MemberUpdate, "/etcdserverpb.Cluster/MemberUpdate"),
    (Method::MemberPromote, "/etcdserverpb.Cluster/MemberPromote"),
    (Method::Alarm, "/etcdserverpb.Maintenance/Alarm"),
    (Method::Defragment, "/etcdserverpb.Maintenance/Defragment"),
    (Method::Hash, "/etcdserverpb.Maintenance/Hash"),
    (Method::HashKv, "/etcdserverpb.Maintenance/HashKV"),
    (Method::Snapshot, "/etcdserverpb.Maintenance/Snapshot"),
    (Method::MoveLeader, "/etcdserverpb.Maintenance/MoveLeader"),
    (Method::Downgrade, "/etcdserverpb.Maintenance/Downgrade"),
    (Method::AuthEnable, "/etcdserverpb.Auth/AuthEnable"),
    (Method::AuthDisable, "/etcdserverpb.Auth/AuthDisable"),
    (Method::AuthStatus, "/etcdserverpb.Auth/AuthStatus"),
    (Method::Authenticate, "/etcdserverpb.Auth/Authenticate"),
    (Method::UserAdd, "/etcdserverpb.Auth/UserAdd"),
    (Method::UserGet, "/etcdserverpb.Auth/UserGet"),
    (Method::UserList, "/etcdserverpb.Auth/UserList"),
    (Method::UserDelete, "/etcdserverpb.Auth/UserDelete"),
    (Method::UserChangePassword, "/etcdserverpb.Auth/UserChangePassword"),
    (Method::UserGrantRole, "/etcdserverpb.Auth/UserGrantRole"),
    (Method::UserRevokeRole, "/etcdserverpb.Auth/UserRevokeRole"),
    (Method::RoleAdd, "/etcdserverpb.Auth/RoleAdd"),
    (Method::RoleGet, "/etcdserverpb.Auth/RoleGet"),
    (Method::RoleList, "/etcdserverpb.Auth/RoleList"),
    (Method::RoleDelete, "/etcdserverpb.Auth/RoleDelete"),
    (Method::RoleGrantPermission, "/etcdserverpb.Auth/RoleGrantPermission"),
    (Method::RoleRevokePermission, "/etcdserverpb.Auth/RoleRevokePermission"),
    (Method::Lock, "/v3lockpb.Lock/Lock"),
    (Method::Unlock, "/v3lockpb.Lock/Unlock"),
    (Method::Campaign, "/v3electionpb.Election/Campaign"),
    (Method::Proclaim, "/v3electionpb.Election/Proclaim"),
    (Method::Leader, "/v3electionpb.Election/Leader"),
    (Method::Observe, "/v3electionpb.Election/Observe"),
    (Method::Resign, "/v3electionpb.Election/Resign"),
    (Method::HealthCheck, "/grpc.health.v1.Health/Check"),
    (Method::HealthWatch, "/grpc.health.v1.Health/Watch"),
];

/// The index of the method with that path.
///
/// # Errors
/// What the client is told when there is none.
pub fn find(path: &[u8]) -> Result<usize, Status> {
    METHODS.iter().position(|(_, known)| known.as_bytes() == path).ok_or_else(|| {
        let path = String::from_utf8_lossy(path);
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or((&path, ""));
        let prefix = format!("/{service}/");
        Status::unimplemented(if METHODS.iter().any(|(_, known)| known.starts_with(&prefix)) {
            format!("unknown method {method} for service {service}")
        } else {
            format!("unknown service {service}")
        })
    })
}

/// The counters of every method, by its index.
pub struct MethodCounters(Vec<RpcCounters>);

impl MethodCounters {
    pub fn new(metrics: &Metrics) -> Self {
        let counters =
            |(method, path): &(Method, &'static str)| metrics.rpc.call(Rpc { path, kind: method.kind() });
        MethodCounters(METHODS.iter().map(counters).collect())
    }

    /// Counts the start of an RPC.
    pub fn start(self: &Arc<Self>, index: usize) -> ActiveRpc {
        self.0[index].begin();
        let began = self.0[index].measures_time().then(Instant::now);
        ActiveRpc { counters: Arc::clone(self), index, began, deadline: None, code: Code::Cancelled }
    }
}

/// A started RPC. Its end is counted when it is dropped: as cancelled, unless [`ActiveRpc::end`]
/// gives another code.
pub struct ActiveRpc {
    counters: Arc<MethodCounters>,
    index: usize,
    /// If the time is measured.
    began: Option<Instant>,
    /// When the client stops waiting.
    pub deadline: Option<tokio::time::Instant>,
    code: Code,
}

impl ActiveRpc {
    pub fn method(&self) -> Method {
        METHODS[self.index].0
    }

    pub fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for ActiveRpc {
    fn drop(&mut self) {
        let counters = &self.counters.0[self.index];
        counters.end(self.code);
        if let Some(began) = self.began {
            counters.took(began.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_has_one_row_and_one_path() {
        for (index, (method, path)) in METHODS.iter().enumerate() {
            assert_eq!(find(path.as_bytes()).unwrap(), index);
            assert_eq!(METHODS.iter().filter(|(other, _)| other == method).count(), 1);
        }
    }

    #[test]
    fn unknown_paths_are_named_in_the_error() {
        let told = |path: &str| find(path.as_bytes()).unwrap_err().message().to_owned();
        assert_eq!(told("/etcdserverpb.KV/Nothing"), "unknown method Nothing for service etcdserverpb.KV");
        assert_eq!(told("/v2lockpb.Lock/Lock"), "unknown service v2lockpb.Lock");
        assert_eq!(told("/"), "unknown service /");
    }
}
