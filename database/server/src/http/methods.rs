//! The table of methods: who may call each one, its paths in the JSON gateway, and its handler.
//!
//! A test demands a row for every [`RpcMethod`]. The callers matter while authentication is
//! enabled; permissions for keys are checked later, where the keys are read or changed. The rules
//! are those of etcd 3.7.1.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;
use synod_api::RpcMethod;
use synod_api::etcdserverpb::AlarmRequest;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::summary::SummaryRequest;
use tokio::time::Instant;
use tonic::Status;

use crate::api::{
    AuthService, BackupService, ClientGone, ClusterService, Edge, ElectionService, HealthService,
    InspectService, KvService, LeaseService, LoadService, LockService, MaintenanceService, MovingService,
    ScrubService, ShardsService, after_scrub,
};
use crate::member_api::{Caller, Credentials, MemberApi, Need, RequestError};

/// A bound that no real request for the status, the members or the alarms exceeds.
const STATUS_REQUEST_BYTES_MAX: usize = 64;

/// An encoded response message.
pub type ResponseFuture = BoxFuture<'static, Result<Bytes, Status>>;

/// How a method is served. The variants without a function have code of their own in
/// [`calls`](super::calls).
pub enum Handler<B> {
    /// The function takes the encoded request.
    Unary(fn(Arc<Edge<B>>, Bytes) -> ResponseFuture),
    /// The call waits in a queue or for a scrub, for as long as its client stays.
    InLine(fn(Arc<Edge<B>>, Bytes, WaitingClient) -> ResponseFuture),
    Range,
    RangeStream,
    Watch,
    LeaseKeepAlive,
    Snapshot,
    Observe,
    HealthWatch,
    Record,
}

/// The client of a call that may wait for long.
pub struct WaitingClient {
    /// A signal that resolves when the client has gone away.
    pub gone: ClientGone,
    /// When the client stops waiting; `None` if it has set no timeout.
    pub deadline: Option<Instant>,
}

/// The clients that may call a method.
enum Callers {
    Anybody,
    Users,
    /// Users, or anybody if authentication is disabled as far as this member knows. The member
    /// decides without catching up first, because an operator needs these calls when there is no
    /// leader.
    KnownUsers,
    /// Users, and clients without any credentials. As in etcd, a lock or an election refuses such a
    /// client when it first uses a key.
    UsersOrAnonymous,
    Root,
}

macro_rules! unary {
    ($service:ident . $method:ident) => {
        Handler::Unary(|edge, message| {
            Box::pin(async move { encode($service(edge).$method(decode(message)?).await) })
        })
    };
}

macro_rules! in_line {
    ($service:ident . $method:ident) => {
        Handler::InLine(|edge, message, client| {
            Box::pin(async move { encode($service(edge).$method(decode(message)?, client.gone).await) })
        })
    };
}

/// The handler of a change of the members that may wait for a scrub: a single voter checks its
/// store before a second voter is added. The change must not take effect long after its client has
/// given up: nobody would start the new voter, and the cluster would have no majority.
macro_rules! while_wanted {
    ($service:ident . $method:ident) => {
        Handler::InLine(|edge, message, client| {
            Box::pin(async move {
                let service = $service(edge);
                let change = || async { service.$method(decode(message.clone())?).await };
                tokio::select! {
                    biased;
                    _ = client.gone => Err(Status::cancelled("the client has gone away")),
                    response = after_scrub(client.deadline, change) => encode(response),
                }
            })
        })
    };
}

/// Defines the functions that look a method up. A row has the form
/// `method: callers, [gateway paths below /v3/], handler;`.
macro_rules! table {
    ($($method:ident: $callers:ident, [$($route:literal),*], $handler:expr;)*) => {
        #[test]
        fn every_method_has_a_row() {
            let rows = [$(RpcMethod::$method),*];
            assert_eq!(RpcMethod::ALL.iter().find(|method| !rows.contains(method)), None);
        }

        fn callers(method: RpcMethod) -> Callers {
            match method {
                $(RpcMethod::$method => Callers::$callers,)*
                _ => unreachable!("expected a row for {method:?}"),
            }
        }

        pub fn handler<B: MemberApi>(method: RpcMethod) -> Handler<B> {
            match method {
                $(RpcMethod::$method => $handler,)*
                _ => unreachable!("expected a row for {method:?}"),
            }
        }

        /// The method of a gateway path below `/v3/`.
        pub fn from_route(route: &str) -> Option<RpcMethod> {
            match route {
                $($($route => Some(RpcMethod::$method),)*)*
                _ => None,
            }
        }
    };
}

table! {
    Range: Users, ["kv/range"], Handler::Range;
    RangeStream: Users, [], Handler::RangeStream;
    Put: Users, ["kv/put"], unary!(KvService.put);
    DeleteRange: Users, ["kv/deleterange"], unary!(KvService.delete_range);
    Txn: Users, ["kv/txn"], unary!(KvService.txn);
    Compact: Root, ["kv/compaction"], unary!(KvService.compact);
    Watch: Users, ["watch"], Handler::Watch;

    LeaseGrant: Users, ["lease/grant"], unary!(LeaseService.lease_grant);
    LeaseRevoke: Users, ["lease/revoke", "kv/lease/revoke"], unary!(LeaseService.lease_revoke);
    // The user is identified anew for each renewal.
    LeaseKeepAlive: Users, ["lease/keepalive"], Handler::LeaseKeepAlive;
    LeaseTimeToLive: Users, ["lease/timetolive", "kv/lease/timetolive"],
        unary!(LeaseService.lease_time_to_live);
    LeaseLeases: Users, ["lease/leases", "kv/lease/leases"], unary!(LeaseService.lease_leases);

    MemberAdd: Root, ["cluster/member/add"], while_wanted!(ClusterService.member_add);
    MemberRemove: Root, ["cluster/member/remove"], unary!(ClusterService.member_remove);
    MemberUpdate: Root, ["cluster/member/update"], unary!(ClusterService.member_update);
    MemberList: KnownUsers, ["cluster/member/list"], unary!(ClusterService.member_list_with_observers);
    MemberPromote: Root, ["cluster/member/promote"], while_wanted!(ClusterService.member_promote);

    // The service lets only root change alarms.
    Alarm: KnownUsers, ["maintenance/alarm"], unary!(MaintenanceService.alarm);
    // Anybody may ask for a summary; see `is_summary`.
    Status: KnownUsers, ["maintenance/status"], Handler::Unary(status);
    Defragment: Root, ["maintenance/defragment"], unary!(MaintenanceService.defragment);
    Hash: Root, ["maintenance/hash"], unary!(MaintenanceService.hash);
    HashKv: Root, ["maintenance/hashkv"], unary!(MaintenanceService.hash_kv);
    Snapshot: Root, ["maintenance/snapshot"], Handler::Snapshot;
    MoveLeader: Root, ["maintenance/transfer-leadership"], unary!(MaintenanceService.move_leader);
    Downgrade: Root, ["maintenance/downgrade"], unary!(MaintenanceService.downgrade);

    AuthEnable: Root, ["auth/enable"], unary!(AuthService.auth_enable);
    AuthDisable: Root, ["auth/disable"], unary!(AuthService.auth_disable);
    AuthStatus: Anybody, ["auth/status"], unary!(AuthService.auth_status);
    Authenticate: Anybody, ["auth/authenticate"], unary!(AuthService.authenticate);
    UserAdd: Root, ["auth/user/add"], unary!(AuthService.user_add);
    // The service lets users other than root read only their own entry.
    UserGet: Users, ["auth/user/get"], unary!(AuthService.user_get);
    UserList: Root, ["auth/user/list"], unary!(AuthService.user_list);
    UserDelete: Root, ["auth/user/delete"], unary!(AuthService.user_delete);
    UserChangePassword: Root, ["auth/user/changepw"], unary!(AuthService.user_change_password);
    UserGrantRole: Root, ["auth/user/grant"], unary!(AuthService.user_grant_role);
    UserRevokeRole: Root, ["auth/user/revoke"], unary!(AuthService.user_revoke_role);
    RoleAdd: Root, ["auth/role/add"], unary!(AuthService.role_add);
    // The service lets users other than root read only their own roles.
    RoleGet: Users, ["auth/role/get"], unary!(AuthService.role_get);
    RoleList: Root, ["auth/role/list"], unary!(AuthService.role_list);
    RoleDelete: Root, ["auth/role/delete"], unary!(AuthService.role_delete);
    RoleGrantPermission: Root, ["auth/role/grant"], unary!(AuthService.role_grant_permission);
    RoleRevokePermission: Root, ["auth/role/revoke"], unary!(AuthService.role_revoke_permission);

    // Locks and elections check their keys with the permissions of the client.
    Lock: UsersOrAnonymous, ["lock/lock"], in_line!(LockService.lock);
    Unlock: UsersOrAnonymous, ["lock/unlock"], unary!(LockService.unlock);

    Campaign: UsersOrAnonymous, ["election/campaign"], in_line!(ElectionService.campaign);
    Proclaim: UsersOrAnonymous, ["election/proclaim"], unary!(ElectionService.proclaim);
    Leader: UsersOrAnonymous, ["election/leader"], unary!(ElectionService.leader);
    Observe: Users, ["election/observe"], Handler::Observe;
    Resign: UsersOrAnonymous, ["election/resign"], unary!(ElectionService.resign);

    // Both show the keys of other users.
    InspectMember: Root, [], unary!(InspectService.member);
    InspectRecord: Root, [], Handler::Record;

    ShardsList: Root, [], unary!(ShardsService.list);
    // It shows no keys. Like a summary, it is for the status of the cluster.
    ShardsReplicas: Anybody, [], unary!(ShardsService.replicas);
    ShardsCut: Root, [], unary!(ShardsService.cut);
    ShardsPlan: Root, [], unary!(ShardsService.plan);
    ShardsSample: Root, [], unary!(ShardsService.sample);
    ShardsAuto: Root, [], unary!(ShardsService.auto);
    ShardsAbandon: Root, [], unary!(ShardsService.abandon);
    ShardsIntents: Root, [], unary!(ShardsService.intents);
    ShardsIntend: Root, [], unary!(ShardsService.intend);

    MovingState: Root, [], unary!(MovingService.state);
    MovingOrder: Root, [], unary!(MovingService.order);
    MovingExchange: Root, [], unary!(MovingService.exchange);

    // Both show the keys of other users.
    LoadTraffic: Root, [], unary!(LoadService.traffic);
    LoadSizes: Root, [], unary!(LoadService.sizes);

    BackupTime: Users, [], unary!(BackupService.time);
    BackupFrame: Root, [], unary!(BackupService.frame);
    BackupRecords: Root, [], unary!(BackupService.records);
    BackupWriters: Root, [], unary!(BackupService.writers);

    ScrubPass: Root, [], unary!(ScrubService.pass);
    ScrubRepair: Root, [], unary!(ScrubService.repair);

    HealthCheck: Anybody, [], Handler::Unary(check_health);
    HealthWatch: Anybody, [], Handler::HealthWatch;
}

/// Finds the user of a call, and fails if that user may not call the method.
pub async fn identify<B: MemberApi>(
    backend: &B,
    method: RpcMethod,
    credentials: Credentials,
) -> Result<Caller, RequestError> {
    let need = match callers(method) {
        Callers::KnownUsers => return backend.identify_now(credentials).await,
        Callers::Anybody => Need::Nothing,
        Callers::UsersOrAnonymous if credentials == Credentials::default() => Need::Nothing,
        Callers::Users | Callers::UsersOrAnonymous => Need::User,
        Callers::Root => Need::Root,
    };
    backend.identify(credentials, need).await
}

/// Whether a request asks for a [summary](synod_api::summary), which needs no user.
pub fn is_summary(method: RpcMethod, message: &[u8]) -> bool {
    method == RpcMethod::Status && SummaryRequest::decode(message).is_ok_and(|request| request.summary)
}

/// Whether a call only reads facts that a summary shows to anybody. Earlier versions of Synod's
/// commands and pages make these calls without a login, so they are not refused.
pub fn is_for_status(method: RpcMethod, message: &[u8]) -> bool {
    let lists = |request: AlarmRequest| request.action == AlarmAction::Get as i32;
    if message.len() > STATUS_REQUEST_BYTES_MAX {
        return false;
    }
    match method {
        RpcMethod::Status | RpcMethod::MemberList => true,
        RpcMethod::Alarm => AlarmRequest::decode(message).is_ok_and(lists),
        _ => false,
    }
}

/// Answers a call that [`is_for_status`]. Only a user learns the peer URLs.
pub async fn answer_for_status<B: MemberApi>(
    edge: Arc<Edge<B>>,
    method: RpcMethod,
    message: Bytes,
    is_user: bool,
) -> Result<Bytes, Status> {
    match method {
        RpcMethod::MemberList if is_user => {
            encode(ClusterService(edge).member_list_with_observers(decode(message)?).await)
        }
        RpcMethod::MemberList => encode(ClusterService(edge).public_member_list(decode(message)?).await),
        RpcMethod::Alarm => encode(MaintenanceService(edge).alarm(decode(message)?).await),
        _ => status(edge, message).await,
    }
}

/// Whether a method only shows the member's state or repairs it, so that a stalled member answers
/// it too.
pub fn is_diagnostic(method: RpcMethod) -> bool {
    matches!(
        method,
        RpcMethod::Status
            | RpcMethod::MemberList
            | RpcMethod::Alarm
            | RpcMethod::HealthCheck
            | RpcMethod::HealthWatch
            | RpcMethod::InspectMember
            | RpcMethod::InspectRecord
            | RpcMethod::LoadTraffic
            | RpcMethod::ScrubPass
            | RpcMethod::ScrubRepair
    )
}

/// Whether a learner passes a call on to its service.
pub fn is_served_by_learners(method: RpcMethod) -> bool {
    matches!(
        method,
        RpcMethod::Range
            | RpcMethod::Status
            | RpcMethod::Snapshot
            | RpcMethod::HealthCheck
            | RpcMethod::HealthWatch
            | RpcMethod::InspectMember
            | RpcMethod::InspectRecord
            | RpcMethod::LoadTraffic
            | RpcMethod::LoadSizes
            | RpcMethod::ScrubPass
            | RpcMethod::ShardsList
            | RpcMethod::ShardsReplicas
            | RpcMethod::ShardsCut
            | RpcMethod::ShardsSample
    )
}

/// The method of a gRPC path.
///
/// # Errors
/// Unimplemented, with the text of Go's gRPC.
pub fn find(path: &[u8]) -> Result<RpcMethod, Status> {
    RpcMethod::from_path(path).ok_or_else(|| {
        let path = String::from_utf8_lossy(path);
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or((&path, ""));
        Status::unimplemented(if RpcMethod::ALL.iter().any(|known| known.names().0 == service) {
            format!("unknown method {method} for service {service}")
        } else {
            format!("unknown service {service}")
        })
    })
}

/// Decodes a request.
///
/// # Errors
/// Internal, as in Go's gRPC.
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

pub fn encode(response: Result<impl Message, Status>) -> Result<Bytes, Status> {
    Ok(response?.encode_to_vec().into())
}

/// Answers the method Status: with a summary if the request has Synod's field for that.
fn status<B: MemberApi>(edge: Arc<Edge<B>>, message: Bytes) -> ResponseFuture {
    Box::pin(async move {
        if decode::<SummaryRequest>(message)?.summary {
            encode(ClusterService(edge).summary().await)
        } else {
            encode(MaintenanceService(edge).full_status().await)
        }
    })
}

/// Answers gRPC's health check. A member that sends its clients away counts as not serving.
fn check_health<B: MemberApi>(edge: Arc<Edge<B>>, message: Bytes) -> ResponseFuture {
    Box::pin(async move {
        let response = HealthService(edge.signals.clone()).check(decode(message)?).await;
        encode(response.map(|response| HealthService::unless_shedding(response, &edge.metrics.health)))
    })
}
