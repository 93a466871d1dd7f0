//! Listeners that serve a part only, restrict whom they serve, or are sockets of the file system.

use std::sync::Arc;

use ::http::Method;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::transport::Uri;

use super::gateway::{Version, send_with};
use super::*;

fn restricted(scope: Scope, access: Access) -> Listener {
    listener(None).restricted(scope, Arc::new(access))
}

async fn start(access: Access) -> Server {
    Server::on(vec![restricted(Scope::All, access)], Options::default(), Metrics::new()).await
}

#[tokio::test]
async fn each_listener_serves_its_part() {
    let scopes = [Scope::All, Scope::Grpc, Scope::Http, Scope::Metrics];
    let listeners: Vec<Listener> = scopes.iter().map(|scope| restricted(*scope, Access::default())).collect();
    let addresses: Vec<_> = listeners.iter().map(|listener| listener.address().unwrap()).collect();
    let _server = Server::on(listeners, Options::default(), Metrics::new()).await;
    for ((scope, address), served) in scopes.iter().zip(addresses).zip([
        [true, true, true, true],
        [true, false, false, false],
        [false, true, true, true],
        [false, false, false, true],
    ]) {
        let [grpc, gateway, version, metrics] = served;
        let channel = support::channel(address).await;
        let code = Kv::new(channel).range(get("a")).await.map_or_else(|status| status.code(), |_| Code::Ok);
        assert_eq!(code, if grpc { Code::Ok } else { Code::Unimplemented }, "gRPC of {scope:?}");
        let paths =
            [("/v3/kv/range", gateway), ("/version", version), ("/metrics", metrics), ("/health", metrics)];
        for (path, is_served) in paths {
            for http in [Version::Http1, Version::Http2] {
                let method = if path.starts_with("/v3") { Method::POST } else { Method::GET };
                let body = r#"{"key":"YQ=="}"#;
                let found = send_with(address, http, method, path, &[("host", "x")], body).await.status();
                assert_eq!(found, if is_served { 200 } else { 404 }, "{path} of {scope:?} over {http:?}");
            }
        }
    }
}

#[tokio::test]
async fn foreign_hosts_and_origins_are_refused_where_that_is_configured() {
    let access = Access { hosts: names(&["n1"]), origins: names(&["https://ui"]), has_gateway: true };
    let server = start(access).await;
    let ask = async |host, origin| {
        let fields = [("host", host), ("origin", origin)];
        let body = r#"{"key":"YQ=="}"#;
        let response =
            send_with(server.address, Version::Http1, Method::POST, "/v3/kv/range", &fields, body).await;
        let allowed = response.headers().get("access-control-allow-origin").cloned();
        (response.status().as_u16(), allowed.map(|allowed| allowed.to_str().unwrap().to_owned()))
    };
    assert_eq!(ask("n1:2379", "https://ui").await, (200, Some("https://ui".to_owned())));
    assert_eq!(ask("n1", "https://evil").await, (403, None));
    assert_eq!(ask("evil", "https://evil").await.0, 421);
    server.kv().await.range(get("a")).await.expect("the restrictions do not apply to gRPC");
}

#[tokio::test]
async fn a_socket_of_the_file_system_is_served_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("synod.sock");
    // A killed process leaves such a file.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let listeners = vec![listener(None), Listener::bind_file(&path, None).expect("nobody listens")];
    let error = Listener::bind_file(&path, None).err().expect("somebody listens");
    assert!(error.to_string().contains("synod.sock"), "{error}");
    let mut server = Server::on(listeners, Options::default(), Metrics::new()).await;
    let socket = path.clone();
    let connect = tower::service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let channel = Endpoint::from_static("http://x").connect_with_connector(connect).await.unwrap();
    let put = ok(Kv::new(channel).put(put("a", "1"))).await;
    assert_eq!(put.header.unwrap().revision, 2);
    soon(server.stop()).await.unwrap();
    assert!(!path.exists());
}

#[tokio::test]
async fn the_time_of_calls_is_measured_on_demand() {
    let name = "grpc_server_handling_seconds_count{grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}";
    for (is_enabled, expected) in [(true, Some("1")), (false, None)] {
        let metrics = Metrics::new();
        if is_enabled {
            metrics.measure_rpcs();
        }
        let server = Server::on(vec![listener(None)], Options::default(), metrics).await;
        server.kv().await.range(get("a")).await.unwrap();
        let text = server.metrics.expose();
        let found = text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        assert_eq!(found, expected, "{text}");
    }
}

#[tokio::test]
async fn over_http2_the_authority_is_the_name_of_the_server() {
    for (allowed, status) in [("127.0.0.1", 200), ("n1", 421)] {
        let access = Access { hosts: names(&[allowed]), ..Access::default() };
        let server = start(access).await;
        let response = send_with(server.address, Version::Http2, Method::GET, "/health", &[], "").await;
        assert_eq!(response.status(), status, "with {allowed}");
    }
}
