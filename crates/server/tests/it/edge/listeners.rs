//! Listeners that serve a part only, restrict whom they serve, or are sockets of the file system.

use std::sync::Arc;

use ::http::Method;
use hyper_util::rt::TokioIo;
use synod_server::http::{Access, Listener, Options, Scope};
use synod_server::metrics::Metrics;
use tokio::net::UnixStream;
use tonic::Code;
use tonic::transport::{Endpoint, Uri};

use super::gateway::{Version, send_with};
use super::support::{Running, soon};
use super::*;

fn listener(scope: Scope, access: &Arc<Access>) -> Listener {
    let bound = Listener::bind("127.0.0.1:0".parse().unwrap(), None).expect("a free port");
    bound.restricted(scope, Arc::clone(access))
}

fn set(names: &[&str]) -> Option<std::collections::BTreeSet<String>> {
    Some(names.iter().map(ToString::to_string).collect())
}

#[tokio::test]
async fn each_listener_serves_its_part() {
    let access = Arc::default();
    let scopes = [Scope::All, Scope::Grpc, Scope::Http, Scope::Metrics];
    let listeners: Vec<Listener> = scopes.iter().map(|scope| listener(*scope, &access)).collect();
    let addresses: Vec<_> = listeners.iter().map(|listener| listener.address().unwrap()).collect();
    let _running = Running::start_on(listeners, Options::default(), Metrics::new());
    for ((scope, address), served) in scopes.iter().zip(addresses).zip([
        [true, true, true, true],
        [true, false, false, false],
        [false, true, true, true],
        [false, false, false, true],
    ]) {
        let [grpc, gateway, version, metrics] = served;
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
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
async fn strangers_are_refused_where_that_is_wished() {
    let access = Access { hosts: set(&["n1"]), origins: set(&["https://ui"]), has_gateway: true };
    let running =
        Running::start_on(vec![listener(Scope::All, &Arc::new(access))], Options::default(), Metrics::new());
    let ask = async |host, origin| {
        let fields = [("host", host), ("origin", origin)];
        let body = r#"{"key":"YQ=="}"#;
        let response =
            send_with(running.address, Version::Http1, Method::POST, "/v3/kv/range", &fields, body).await;
        let allowed = response.headers().get("access-control-allow-origin").cloned();
        (response.status().as_u16(), allowed.map(|allowed| allowed.to_str().unwrap().to_owned()))
    };
    assert_eq!(ask("n1:2379", "https://ui").await, (200, Some("https://ui".to_owned())));
    assert_eq!(ask("n1", "https://evil").await, (200, None));
    assert_eq!(ask("evil", "https://evil").await.0, 421);
    Kv::new(running.channel().await).range(get("a")).await.expect("gRPC is no matter of web pages");
}

#[tokio::test]
async fn a_socket_of_the_file_system_is_served_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("synod.sock");
    // As a process that was killed leaves it.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let access = Arc::default();
    let listeners =
        vec![listener(Scope::All, &access), Listener::bind_file(&path, None).expect("nobody listens")];
    let error = Listener::bind_file(&path, None).err().expect("somebody listens");
    assert!(error.to_string().contains("synod.sock"), "{error}");
    let mut running = Running::start_on(listeners, Options::default(), Metrics::new());
    let socket = path.clone();
    let connect = tower::service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let channel = Endpoint::from_static("http://x").connect_with_connector(connect).await.unwrap();
    let put = soon(Kv::new(channel).put(put("a", "1"))).await.unwrap().into_inner();
    assert_eq!(put.header.unwrap().revision, 2);
    running.stop();
    soon(running.serving.take().unwrap()).await.unwrap();
    assert!(!path.exists());
}

#[tokio::test]
async fn the_time_of_calls_is_measured_on_demand() {
    let name = "grpc_server_handling_seconds_count{grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}";
    for (is_wished, expected) in [(true, Some("1")), (false, None)] {
        let metrics = Metrics::new();
        if is_wished {
            metrics.measure_rpcs();
        }
        let running =
            Running::start_on(vec![listener(Scope::All, &Arc::default())], Options::default(), metrics);
        Kv::new(running.channel().await).range(get("a")).await.unwrap();
        let text = running.metrics.expose();
        let found = text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        assert_eq!(found, expected, "{text}");
    }
}

#[tokio::test]
async fn over_http2_the_authority_is_the_name_of_the_server() {
    for (allowed, status) in [("127.0.0.1", 200), ("n1", 421)] {
        let access = Arc::new(Access { hosts: set(&[allowed]), ..Access::default() });
        let running =
            Running::start_on(vec![listener(Scope::All, &access)], Options::default(), Metrics::new());
        let response = send_with(running.address, Version::Http2, Method::GET, "/health", &[], "").await;
        assert_eq!(response.status(), status, "with {allowed}");
    }
}
