//! Users over real sockets: the permissions of each method, and tokens at several members.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::http::Request;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use prost_reflect::DescriptorPool;
use serde_json::{Value, json};
use synod_server::api::errors;
use synod_server::engine::{AuthOptions, Jwt, JwtFiles, restore};
use synod_server::member_api::{Credentials, MemberApi as _, Need};
use synod_server::proto::etcdserverpb as pb;
use synod_storage::mvcc::KeyRange;
use tokio::net::TcpStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

use super::support::*;

/// Posts to the JSON gateway, and returns the first line of the response.
pub async fn post(address: SocketAddr, token: Option<&str>, path: &str, body: &Value) -> Value {
    let mut request = Request::post(format!("/v3/{path}")).header("host", "x");
    if let Some(token) = token {
        request = request.header("authorization", token);
    }
    let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut client, connection) = http1::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let request = request.body(Full::new(Bytes::from(body.to_string()))).unwrap();
    let mut response = soon(client.send_request(request)).await.unwrap();
    let mut body = Vec::new();
    while !body.contains(&b'\n')
        && let Some(frame) = soon(response.frame()).await
    {
        body.extend_from_slice(&frame.unwrap().into_data().unwrap());
    }
    let line = body.split(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice(line)
        .unwrap_or_else(|error| panic!("{path}: {error} in {:?}", line.escape_ascii()))
}

/// The error in a response, "" for none.
fn error(response: &Value) -> &str {
    let stream_error = response["error"]["message"].as_str();
    let watch_error = response["result"]["cancel_reason"].as_str();
    response["error"].as_str().or(stream_error).or(watch_error).unwrap_or("")
}

pub async fn log_in(address: SocketAddr, name: &str, password: &str) -> String {
    let body = json!({ "name": name, "password": password });
    let response = post(address, None, "auth/authenticate", &body).await;
    response["token"].as_str().unwrap_or_else(|| panic!("no token for {name}: {response}")).to_owned()
}

/// `ann` may read and write `a`, `eve` may do nothing, and authentication is enabled.
async fn add_users(address: SocketAddr) {
    let requests = [
        ("auth/user/add", json!({ "name": "root", "password": "r" })),
        ("auth/user/add", json!({ "name": "ann", "password": "a" })),
        ("auth/user/add", json!({ "name": "eve", "password": "e" })),
        ("auth/user/grant", json!({ "user": "root", "role": "root" })),
        ("auth/role/add", json!({ "name": "r" })),
        ("auth/role/grant", json!({ "name": "r", "perm": { "key": "YQ==", "permType": "READWRITE" } })),
        ("auth/user/grant", json!({ "user": "ann", "role": "r" })),
        ("auth/enable", json!({})),
    ];
    for (path, body) in requests {
        let response = post(address, None, path, &body).await;
        assert_eq!(error(&response), "", "{path} {body}");
    }
}

/// Any answer but the two refusals below.
const ANYTHING: &str = "*";
const OK: &str = "";
const NO_USER: &str = errors::USER_EMPTY.text;
const DENIED: &str = errors::PERMISSION_DENIED.text;

/// A method with a request, and the answers to an anonymous client, eve, ann and root.
type Row = (&'static str, &'static str, Value, [&'static str; 4]);

const OPEN: [&str; 4] = [OK, OK, OK, OK];
const USERS: [&str; 4] = [NO_USER, OK, OK, OK];
const ANN: [&str; 4] = [NO_USER, DENIED, OK, OK];
const ROOT: [&str; 4] = [NO_USER, DENIED, DENIED, OK];

/// Only root is admitted, and gets this answer.
fn root(text: &'static str) -> [&'static str; 4] {
    [NO_USER, DENIED, DENIED, text]
}

/// The key `a` is ann's, and lease 2 is attached to `z`.
fn about_keys() -> Vec<Row> {
    let put_z = json!({ "request_put": { "key": "eg==" } });
    let from_a = json!({ "key": "YQ==", "range_end": "AA==" });
    let future = errors::FUTURE_REVISION.text;
    let no_user = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    vec![
        ("Lease/LeaseKeepAlive", "lease/keepalive", json!({ "ID": 1 }), ANN),
        ("KV/Range", "kv/range", json!({ "key": "YQ==" }), ANN),
        ("KV/Range", "kv/range", json!({ "key": "YQ==", "serializable": true }), ANN),
        ("KV/Range", "kv/range", json!({ "key": "YQ==", "range_end": "AA==" }), ROOT),
        ("KV/Range", "kv/range", json!({ "key": "eg==", "serializable": true }), ROOT),
        ("KV/Put", "kv/put", json!({ "key": "YQ==", "prev_kv": true }), ANN),
        ("KV/Put", "kv/put", json!({ "key": "Yg==" }), ROOT),
        ("KV/Put", "kv/put", json!({ "key": "YQ==", "lease": 2 }), ROOT),
        ("KV/DeleteRange", "kv/deleterange", json!({ "key": "YQ==", "prev_kv": true }), ANN),
        ("KV/DeleteRange", "kv/deleterange", json!({ "key": "YQ==", "range_end": "Yw==" }), ROOT),
        ("KV/Txn", "kv/txn", json!({ "compare": [{ "key": "YQ==" }] }), ANN),
        ("KV/Txn", "kv/txn", json!({ "compare": [{ "key": "eg==" }] }), ROOT),
        ("KV/Txn", "kv/txn", json!({ "failure": [{ "request_range": { "key": "eg==" } }] }), ROOT),
        ("KV/Txn", "kv/txn", json!({ "failure": [put_z] }), ROOT),
        ("KV/Txn", "kv/txn", json!({ "failure": [{ "request_txn": { "failure": [put_z] } }] }), ROOT),
        ("KV/Txn", "kv/txn", json!({ "failure": [{ "request_put": { "key": "YQ==", "lease": 2 } }] }), ROOT),
        ("KV/Compact", "kv/compaction", json!({ "revision": 99 }), root(future)),
        ("Watch/Watch", "watch", json!({ "create_request": { "key": "YQ==" } }), [no_user, denied, OK, OK]),
        ("Lease/LeaseGrant", "lease/grant", json!({ "TTL": 60 }), USERS),
        ("Watch/Watch", "watch", json!({ "create_request": from_a }), [no_user, denied, denied, OK]),
        ("Lease/LeaseKeepAlive", "lease/keepalive", json!({ "ID": 2 }), ROOT),
        ("Lease/LeaseKeepAlive", "lease/keepalive", json!({ "ID": 99 }), USERS),
        ("Lease/LeaseTimeToLive", "lease/timetolive", json!({ "ID": 2 }), USERS),
        ("Lease/LeaseTimeToLive", "lease/timetolive", json!({ "ID": 2, "keys": true }), ROOT),
        ("Lease/LeaseLeases", "lease/leases", json!({}), ROOT),
        ("Lease/LeaseRevoke", "lease/revoke", json!({ "ID": 2 }), ROOT),
        // These read and write keys for their clients.
        ("Lock/Lock", "lock/lock", json!({ "name": "eA==" }), ROOT),
        ("Lock/Unlock", "lock/unlock", json!({ "key": "eg==" }), ROOT),
        ("Election/Campaign", "election/campaign", json!({ "name": "eQ==" }), ROOT),
        ("Election/Leader", "election/leader", json!({ "name": "eQ==" }), ROOT),
        ("Election/Resign", "election/resign", json!({ "leader": { "key": "eg==" } }), ROOT),
        ("Election/Proclaim", "election/proclaim", json!({ "leader": { "key": "eg==" } }), ROOT),
    ]
}

fn about_members() -> Vec<Row> {
    let alarm = json!({ "action": "ACTIVATE", "memberID": 9, "alarm": "NOSPACE" });
    let move_leader = "maintenance/transfer-leadership";
    vec![
        ("Cluster/MemberList", "cluster/member/list", json!({}), USERS),
        ("Cluster/MemberAdd", "cluster/member/add", json!({}), root(ANYTHING)),
        ("Cluster/MemberRemove", "cluster/member/remove", json!({}), root(ANYTHING)),
        ("Cluster/MemberUpdate", "cluster/member/update", json!({}), root(ANYTHING)),
        ("Cluster/MemberPromote", "cluster/member/promote", json!({}), root(ANYTHING)),
        ("Maintenance/Status", "maintenance/status", json!({}), USERS),
        ("Maintenance/Alarm", "maintenance/alarm", json!({}), USERS),
        ("Maintenance/Alarm", "maintenance/alarm", alarm, ROOT),
        ("Maintenance/Defragment", "maintenance/defragment", json!({}), ROOT),
        ("Maintenance/Hash", "maintenance/hash", json!({}), ROOT),
        ("Maintenance/HashKV", "maintenance/hashkv", json!({}), ROOT),
        ("Maintenance/Snapshot", "maintenance/snapshot", json!({}), ROOT),
        ("Maintenance/MoveLeader", move_leader, json!({ "targetID": 9 }), root(ANYTHING)),
        ("Maintenance/Downgrade", "maintenance/downgrade", json!({}), root(ANYTHING)),
    ]
}

fn about_users() -> Vec<Row> {
    let no_role = json!({ "user": "eve", "name": "eve", "role": "?" });
    let (unknown_role, no_permission) =
        (root(errors::ROLE_NOT_FOUND.text), root(errors::PERMISSION_NOT_GIVEN.text));
    vec![
        ("Auth/AuthEnable", "auth/enable", json!({}), ROOT),
        ("Auth/AuthStatus", "auth/status", json!({}), OPEN),
        ("Auth/Authenticate", "auth/authenticate", json!({ "name": "eve", "password": "e" }), OPEN),
        ("Auth/UserAdd", "auth/user/add", json!({ "name": "new" }), ROOT),
        ("Auth/UserGet", "auth/user/get", json!({ "name": "ann" }), ANN),
        ("Auth/UserList", "auth/user/list", json!({}), ROOT),
        ("Auth/UserChangePassword", "auth/user/changepw", json!({ "name": "new" }), ROOT),
        ("Auth/UserDelete", "auth/user/delete", json!({ "name": "new" }), ROOT),
        ("Auth/UserGrantRole", "auth/user/grant", no_role.clone(), unknown_role),
        ("Auth/UserRevokeRole", "auth/user/revoke", no_role, root(errors::ROLE_NOT_GRANTED.text)),
        ("Auth/RoleAdd", "auth/role/add", json!({ "name": "new" }), ROOT),
        ("Auth/RoleGet", "auth/role/get", json!({ "role": "r" }), ANN),
        ("Auth/RoleList", "auth/role/list", json!({}), ROOT),
        ("Auth/RoleDelete", "auth/role/delete", json!({ "role": "new" }), ROOT),
        ("Auth/RoleGrantPermission", "auth/role/grant", json!({ "name": "r" }), no_permission),
        ("Auth/RoleRevokePermission", "auth/role/revoke", json!({ "role": "?" }), unknown_role),
        ("Auth/AuthDisable", "auth/disable", json!({}), ROOT),
    ]
}

// Guarantee (users): Each API method is available only to the users who are allowed to call it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_method_is_for_whom_it_is() {
    let cluster = Cluster::start(1).await;
    let address = cluster.address(0);
    for (path, body) in [
        ("lease/grant", json!({ "ID": 1, "TTL": 600 })),
        ("lease/grant", json!({ "ID": 2, "TTL": 600 })),
        ("kv/put", json!({ "key": "YQ==", "lease": 1 })),
        ("kv/put", json!({ "key": "eg==", "lease": 2 })),
    ] {
        assert_eq!(error(&post(address, None, path, &body).await), OK, "{path} {body}");
    }
    add_users(address).await;
    let eve = log_in(address, "eve", "e").await;
    let ann = log_in(address, "ann", "a").await;
    let root = log_in(address, "root", "r").await;
    // RangeStream has no route in the gateway.
    let mut kv = cluster.kv(0).await;
    for (caller, expected) in [None, Some(&eve), Some(&ann), Some(&root)].into_iter().zip(ANN) {
        let request = caller.map_or(tonic::Request::new(get("a")), |token| with_token(get("a"), token));
        let found = super::support::merged(kv.range_stream(request).await).await;
        assert_eq!(found.as_ref().map_or_else(|status| status.message(), |_| OK), expected);
    }
    let rows = [about_keys(), about_members(), about_users()].concat();
    for (method, path, body, expected) in &rows {
        for (caller, expected) in [None, Some(&eve), Some(&ann), Some(&root)].into_iter().zip(expected) {
            let response = post(address, caller.map(String::as_str), path, body).await;
            let found = error(&response);
            let is_let_in = found != NO_USER && found != DENIED;
            let is_expected = found == *expected || *expected == ANYTHING && is_let_in;
            assert!(is_expected, "{method} {body} by {caller:?}: expected {expected:?}, found {response}");
        }
    }
    let pool = DescriptorPool::decode(synod_api::DESCRIPTORS).unwrap();
    let services = pool.services().filter(|service| service.package_name() == "etcdserverpb");
    let methods = services.flat_map(|service| {
        service.methods().map(|method| format!("{}/{}", service.name(), method.name())).collect::<Vec<_>>()
    });
    let tested: BTreeSet<&str> = rows.iter().map(|(method, ..)| *method).chain(["KV/RangeStream"]).collect();
    let untested: Vec<String> = methods.filter(|method| !tested.contains(&method[..])).collect();
    assert_eq!(untested, [""; 0], "these methods need a row with their permissions");
}

// Guarantee (users): The `synod status` of an earlier release works without a login, and learns no
// more than a summary has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_version_of_the_client_reads_the_status_without_a_user() {
    let cluster = Cluster::start(1).await;
    add_users(cluster.address(0)).await;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.address(0))).unwrap();
    let channel = soon(endpoint.user_agent("synod/0.1.0").unwrap().connect()).await.unwrap();
    let mut maintenance = pb::full_maintenance_client::FullMaintenanceClient::new(channel.clone());
    assert_eq!(ok(maintenance.status(pb::StatusRequest {})).await.leader, 1);
    assert_eq!(ok(maintenance.alarm(pb::AlarmRequest::default())).await.alarms, []);
    let raise = pb::AlarmRequest { action: 1, member_id: 1, alarm: 1 };
    assert_refused(soon(maintenance.alarm(raise)).await, errors::USER_EMPTY);
    let mut members = pb::cluster_client::ClusterClient::new(channel);
    let listed = ok(members.member_list(pb::MemberListRequest::default())).await.members;
    assert_eq!((listed.len(), listed[0].peer_ur_ls.len()), (1, 0));
}

// Guarantee (users): A stream that renews a lease ends when its user may no longer write the keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_renewal_of_a_stream_is_checked() {
    let cluster = Cluster::start(1).await;
    let address = cluster.address(0);
    post(address, None, "lease/grant", &json!({ "ID": 1, "TTL": 600 })).await;
    post(address, None, "kv/put", &json!({ "key": "YQ==", "lease": 1 })).await;
    let mut client = pb::lease_client::LeaseClient::new(cluster.channel(0).await);
    let mut open = async |token: Option<&str>| {
        let (requests, queue) = tokio::sync::mpsc::channel(1);
        let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
        let request = match token {
            Some(token) => with_token(queue, token),
            None => tonic::Request::new(queue),
        };
        let mut responses = soon(client.lease_keep_alive(request)).await.unwrap().into_inner();
        async move || {
            requests.send(pb::LeaseKeepAliveRequest { id: 1 }).await.unwrap();
            soon(responses.message()).await.map(|response| response.unwrap().ttl)
        }
    };
    let mut early = open(None).await;
    assert_eq!(early().await.unwrap(), 600);
    add_users(address).await;
    assert_refused(early().await, errors::USER_EMPTY);

    let (ann, root) = (log_in(address, "ann", "a").await, log_in(address, "root", "r").await);
    let mut own = open(Some(&ann)).await;
    assert_eq!(own().await.unwrap(), 600);
    assert_eq!(post(address, Some(&ann), "lease/leases", &json!({})).await["leases"][0]["ID"], "1");
    post(address, Some(&root), "auth/user/revoke", &json!({ "name": "ann", "role": "r" })).await;
    assert_refused(own().await, errors::PERMISSION_DENIED);
}

pub fn with_token<T>(message: T, token: &str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let token: MetadataValue<Ascii> = token.parse().unwrap();
    request.metadata_mut().insert("token", token);
    request
}

// Guarantee (users): A token is valid on every member until the password changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_of_one_member_is_good_at_all_until_the_password_changes() {
    let mut cluster = Cluster::start(3).await;
    let addresses = cluster.members().map(|member| cluster.address(member));
    let addresses: Vec<SocketAddr> = addresses.collect();
    add_users_to_all(&cluster).await;
    for member in cluster.members() {
        // The others may not have applied the login yet.
        let token = log_in(addresses[member], "ann", "a").await;
        for other in cluster.members() {
            let mut kv = cluster.kv(other).await;
            soon(kv.put(with_token(put("a", "v"), &token))).await.unwrap();
            soon(kv.range(with_token(get("a"), &token))).await.unwrap();
            assert_refused(soon(kv.range(with_token(get("b"), &token))).await, errors::PERMISSION_DENIED);
            assert_refused(soon(kv.range(with_token(get("a"), "guessed"))).await, errors::INVALID_AUTH_TOKEN);
        }
    }
    let token = log_in(addresses[0], "ann", "a").await;
    let root = log_in(addresses[0], "root", "r").await;
    let change = json!({ "name": "ann", "password": "new" });
    assert_eq!(error(&post(addresses[1], Some(&root), "auth/user/changepw", &change).await), OK);
    for member in cluster.members() {
        let mut kv = cluster.kv(member).await;
        // The error depends on whether the member applied the change before the request or before
        // its read.
        let status = soon(kv.range(with_token(get("a"), &token))).await.unwrap_err();
        let expected = [errors::INVALID_AUTH_TOKEN.text, errors::AUTH_OLD_REVISION.text];
        assert!(expected.contains(&status.message()), "{status}");
    }
    let old = json!({ "name": "ann", "password": "a" });
    assert_eq!(error(&post(addresses[2], None, "auth/authenticate", &old).await), errors::AUTH_FAILED.text);

    // Users are stored, and tokens are not: a client logs in again.
    let follower = cluster.follower().await;
    cluster.stop(follower).await;
    cluster.restart(follower).await;
    let mut kv = cluster.kv(follower).await;
    let status = soon(kv.put(put("a", "v"))).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::InvalidArgument, NO_USER));
    let token = log_in(cluster.address(follower), "ann", "new").await;
    soon(kv.put(with_token(put("a", "v"), &token))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_and_clients_with_passwords_work_whether_or_not_users_count() {
    let cluster = Cluster::start(1).await;
    let address = cluster.address(0);
    let login = json!({ "name": "ann", "password": "a" });
    let response = post(address, None, "auth/authenticate", &login).await;
    assert_eq!(error(&response), errors::AUTH_NOT_ENABLED.text);
    let mut kv = cluster.kv(0).await;
    soon(kv.put(with_token(put("a", "v"), "whatever"))).await.unwrap();
    add_users(address).await;
    for path in ["/health", "/readyz", "/livez", "/metrics"] {
        assert!(cluster.fetch(0, path).await.starts_with("HTTP/1.1 200"), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_names_and_outdated_streams_get_etcds_refusals() {
    let cluster = Cluster::start(1).await;
    let (address, backend) = (cluster.address(0), cluster.running(0).handle());
    add_users(address).await;
    for path in ["lock/lock", "election/leader"] {
        let response = post(address, None, path, &json!({ "name": "eA==" })).await;
        assert_eq!((error(&response), &response["code"]), (NO_USER, &json!(Code::Unknown as i32)), "{path}");
    }
    for (name, need, expected) in [
        ("stranger", Need::Root, errors::USER_NOT_FOUND),
        ("", Need::Root, errors::USER_EMPTY),
        ("stranger", Need::User, errors::PERMISSION_DENIED),
    ] {
        let certificate = Credentials { token: None, common_name: Some(name.into()) };
        assert_refused(backend.identify(certificate, need).await.map_err(Status::from), expected);
    }
    let token = Credentials { token: Some(log_in(address, "ann", "a").await.into()), common_name: None };
    let stream = backend.for_caller(backend.identify(token, Need::User).await.unwrap()).unwrap();
    stream.check_watch(&KeyRange::key("a")).unwrap();
    let (root, change) = (log_in(address, "root", "r").await, json!({ "name": "ann", "password": "new" }));
    assert_eq!(error(&post(address, Some(&root), "auth/user/changepw", &change).await), OK);
    assert_refused(stream.check_watch(&KeyRange::key("a")).map_err(Status::from), errors::INVALID_AUTH_TOKEN);
}

// Guarantee (users): A token that has expired creates no more watches on a stream that it has
// opened.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_creates_watches_only_while_its_token_is_valid() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(key.path(), "a secret").unwrap();
    let (method, private_key) = ("HS256".to_owned(), Some(key.path().to_owned()));
    let jwt = JwtFiles { method, private_key, public_key: None, ttl: Duration::from_secs(3) };
    for jwt in [None, Some(Arc::new(Jwt::load(&jwt).unwrap()))] {
        let mut cluster = Cluster::down(1);
        cluster.auth.jwt = jwt;
        cluster.restart(0).await;
        add_users(cluster.address(0)).await;
        let token = log_in(cluster.address(0), "ann", "a").await;
        let (requests, queue) = tokio::sync::mpsc::channel(1);
        let queue = with_token(tokio_stream::wrappers::ReceiverStream::new(queue), &token);
        let mut responses =
            ok(pb::watch_client::WatchClient::new(cluster.channel(0).await).watch(queue)).await;
        let mut refusal = async || {
            let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
            let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
            requests.send(pb::WatchRequest { request_union }).await.unwrap();
            soon(responses.message()).await.unwrap().unwrap().cancel_reason
        };
        assert_eq!(refusal().await, "");
        // Random tokens expire at once from here on, and the signed one by itself.
        let expiring = AuthOptions { token_ttl: Duration::ZERO, ..cluster.auth.clone() };
        drop(cluster.running(0).handle().for_clients(expiring));
        let mut kv = cluster.kv(0).await;
        wait_until("the end of the token", async || kv.range(with_token(get("a"), &token)).await.is_err())
            .await;
        assert!(refusal().await.ends_with(errors::INVALID_AUTH_TOKEN.text));
    }
}

/// Adds the users once all members are known to read such changes.
pub async fn add_users_to_all(cluster: &Cluster) {
    let address = cluster.address(0);
    wait_for("members that know each other's version", async || {
        let add = json!({ "name": "first", "options": { "no_password": true } });
        (!error(&post(address, None, "auth/user/add", &add).await).starts_with("synod:")).then_some(())
    })
    .await;
    // A member drops the logins that it applies before its first linearizable read.
    for member in cluster.members() {
        wait_for("a member that serves", async || cluster.kv(member).await.range(get("a")).await.ok()).await;
    }
    add_users(address).await;
}

// Guarantee (recovery): After a crash, a member still requires authentication and accepts no old
// token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_crashed_lets_no_stranger_in_and_knows_no_old_token() {
    let mut cluster = Cluster::start(3).await;
    cluster.put(0, "a", "secret").await;
    // The store is durable from here on, with the key and without users.
    cluster.stop(0).await;
    cluster.restart(0).await;
    add_users_to_all(&cluster).await;
    let token = log_in(cluster.address(0), "ann", "a").await;
    cluster.members().for_each(|member| cluster.kill(member));
    // A power cut may lose this file.
    let _ = fs::remove_file(cluster.directory(0).join("member/lives.recent"));
    cluster.restart(0).await;
    let address = cluster.address(0);
    let calls = [
        ("kv/range", json!({ "key": "YQ==", "serializable": true })),
        ("watch", json!({ "create_request": { "key": "YQ==" } })),
        ("cluster/member/remove", json!({ "ID": 2 })),
        ("maintenance/snapshot", json!({})),
    ];
    let calls =
        calls.map(|(path, body)| tokio::spawn(async move { (path, post(address, None, path, &body).await) }));
    cluster.restart(1).await;
    for call in calls {
        let (path, response) = call.await.unwrap();
        assert!(error(&response).contains(NO_USER), "{path}: {response}");
    }
    assert_refused(
        soon(cluster.kv(0).await.range(with_token(get("a"), &token))).await,
        errors::INVALID_AUTH_TOKEN,
    );
}

// Guarantee (recovery): A watch ends when its member learns late that authentication was enabled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_ends_when_its_member_learns_that_users_had_begun_to_count() {
    let mut cluster = Cluster::start(3).await;
    add_users_to_all(&cluster).await;
    let address = cluster.address(0);
    let root = log_in(address, "root", "r").await;
    assert_eq!(error(&post(address, Some(&root), "auth/disable", &json!({})).await), OK);
    wait_for("a member without users", async || cluster.kv(2).await.range(get("a")).await.ok()).await;
    cluster.stop(2).await;
    assert_eq!(error(&post(address, None, "auth/enable", &json!({})).await), OK);
    let root = log_in(address, "root", "r").await;
    soon(cluster.kv(0).await.put(with_token(put("a", "secret"), &root))).await.unwrap();
    cluster.stop(0).await;
    cluster.stop(1).await;
    cluster.restart(2).await;
    // The member cannot know better yet.
    let mut stream = cluster.watch(2, pb::WatchCreateRequest { key: "a".into(), ..Default::default() }).await;
    cluster.restart(0).await;
    let next = soon(stream.message()).await;
    assert!(!matches!(next, Ok(Some(_))), "expected the end of the stream, found {next:?}");
}

// Guarantee (recovery): Signed tokens are invalid after a restore.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_tokens_of_the_original_or_of_another_cluster_do_not_count_after_a_restore() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(key.path(), "a secret of both clusters").unwrap();
    let (method, private_key) = ("HS256".to_owned(), Some(key.path().to_owned()));
    let jwt = JwtFiles { method, private_key, public_key: None, ttl: Duration::from_secs(600) };
    let jwt = Arc::new(Jwt::load(&jwt).unwrap());
    let [mut original, mut restored] = [Cluster::down(1), Cluster::down(1)];
    original.auth = AuthOptions { jwt: Some(Arc::clone(&jwt)), ..original.auth.clone() };
    restored.auth = original.auth.clone();
    original.restart(0).await;
    original.put(0, "a", "v").await;
    let file = original.save(0).await;
    add_users(original.address(0)).await;
    let old = log_in(original.address(0), "ann", "a").await;
    restore(&restored.config(0), file.path()).unwrap();
    restored.restart(0).await;
    add_users(restored.address(0)).await;
    let mut kv = restored.kv(0).await;
    for token in [old, jwt.sign("ann", u64::MAX).unwrap()] {
        assert_refused(soon(kv.range(with_token(get("a"), &token))).await, errors::AUTH_OLD_REVISION);
    }
    let new = log_in(restored.address(0), "ann", "a").await;
    soon(kv.range(with_token(get("a"), &new))).await.unwrap();
}
