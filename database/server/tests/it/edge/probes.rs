//! `/health`, `/livez`, `/readyz`, `/version` and `/metrics` over HTTP/1.1, on the client port.

use std::net::SocketAddr;

use synod_server::member_api::{Alarm, AlarmKind};

use super::*;
use crate::cluster::support::figure_in;

/// Sends a request on a new connection, and returns the status, the header and the body.
pub async fn request(address: SocketAddr, line: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream
        .write_all(format!("{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut answer = String::new();
    soon(stream.read_to_string(&mut answer)).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    (code, head.to_lowercase(), body.to_owned())
}

#[tokio::test]
async fn health_says_why_it_is_bad() {
    let mut server = Server::start().await;
    let address = server.address;
    let ask = |path: &'static str| request(address, path);
    let (code, _, body) = ask("GET /health").await;
    assert_eq!((code, body.as_str()), (200, r#"{"health":"true","reason":""}"#));
    assert_eq!(ask("GET /readyz").await.2, "ok\n");
    let (_, _, verbose) = ask("GET /readyz?verbose").await;
    assert!(verbose.contains("[+]linearizable_read ok\n") && verbose.ends_with("ok\n"), "{verbose}");
    server.handle().set_alarm(Alarm { member_id: 3, kind: AlarmKind::NoSpace }, true).await.unwrap();
    let (code, _, body) = ask("GET /health").await;
    assert_eq!((code, body.trim()), (503, r#"{"health":"false","reason":"ALARM NOSPACE"}"#));
    let alarm = r#"etcd_debugging_server_alarms{alarm_type="NOSPACE",server_id="3"}"#;
    assert_eq!(figure_in(&ask("GET /metrics").await.2, alarm), 1.0);
    server.lose_leader().await;
    let (code, _, body) = ask("GET /health?exclude=NOSPACE").await;
    assert_eq!((code, body.trim()), (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#));
    assert_eq!(ask("GET /health?exclude=NOSPACE&serializable=true").await.0, 200);
    let (code, head, _) = ask("POST /health").await;
    assert_eq!(code, 405);
    assert!(head.contains("allow: get"));
}

// Guarantee (api): A member that cannot serve linearizable reads fails the readiness probe.
#[tokio::test]
async fn a_member_that_cannot_read_through_consensus_lives_but_is_not_ready() {
    let limits = Limits { probe_timeout: Duration::from_millis(10), ..Limits::default() };
    let mut server = Server::with_limits(limits).await;
    let address = server.address;
    let ask = |path: &'static str| request(address, path);
    server.lose_leader().await;
    let (code, _, body) = ask("GET /readyz").await;
    assert_eq!(code, 503);
    assert!(body.contains("[-]linearizable_read failed: etcdserver: request timed out"), "{body}");
    assert_eq!(ask("GET /readyz?exclude=linearizable_read").await.0, 200);
    assert_eq!(ask("GET /readyz/serializable_read").await.0, 200);
    assert_eq!(ask("GET /readyz/linearizable_read").await.0, 503);
    assert_eq!(ask("GET /readyz/nothing").await.0, 404);
    assert_eq!(ask("GET /livez").await.0, 200);
    assert_eq!(ask("GET /health").await.0, 503);
}

#[tokio::test]
async fn versions_are_etcds_beside_our_own() {
    let server = Server::start().await;
    let (code, head, body) = request(server.address, "GET /version").await;
    assert_eq!(code, 200);
    assert!(head.contains("content-type: application/json"));
    let expected = json!({
        "etcdserver": "3.7.1",
        "etcdcluster": "3.7.0",
    "storage": "3.7.0",
        "synod": env!("CARGO_PKG_VERSION"),
    });
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), expected);
    assert_eq!(request(server.address, "GET /nothing").await.0, 404);
}

#[tokio::test]
async fn metrics_have_etcds_names_and_count_calls_by_code() {
    let server = Server::start().await;
    let mut kv = server.kv().await;
    kv.put(put("a", "v")).await.unwrap();
    kv.put(put("", "v")).await.unwrap_err();
    kv.range(get("a")).await.unwrap();
    kv.range(pb::RangeRequest { revision: 9, ..get("a") }).await.unwrap_err();
    let (code, head, body) = request(server.address, "GET /metrics").await;
    assert_eq!(code, 200);
    assert!(head.contains("content-type: text/plain; version=0.0.4"));
    let has = |line: &str| assert!(body.lines().any(|found| found == line), "{line} is missing in\n{body}");
    has("etcd_server_has_leader 1");
    has("etcd_server_is_leader 1");
    has("# TYPE etcd_server_leader_changes_seen_total counter");
    has("etcd_server_leader_changes_seen_total 1");
    has("etcd_server_quota_backend_bytes 2147483648");
    has("etcd_debugging_mvcc_current_revision 2");
    has("etcd_debugging_mvcc_keys_total 1");
    has(r#"etcd_server_version{server_version="3.7.1"} 1"#);
    has(r#"etcd_cluster_version{cluster_version="3.7"} 1"#);
    has(r#"etcd_server_feature_enabled{name="LeaseCheckpoint",stage="ALPHA"} 1"#);
    has(r#"etcd_network_known_peers{Local="1",Remote="1"} 1"#);
    has(r#"etcd_server_request_duration_seconds_bucket{success="true",type="Put",le="+Inf"} 1"#);
    has(r#"etcd_server_request_duration_seconds_count{success="false",type="Range"} 1"#);
    has(r#"etcd_server_range_duration_seconds_count{success="true"} 1"#);
    let rpc = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
    has(&format!("grpc_server_started_total{{{rpc} 2"));
    has(&format!(r#"grpc_server_handled_total{{grpc_code="OK",{rpc} 1"#));
    has(&format!(r#"grpc_server_handled_total{{grpc_code="InvalidArgument",{rpc} 1"#));
    has(&format!(r#"grpc_server_handled_total{{grpc_code="Unavailable",{rpc} 0"#));
    has(&format!("grpc_server_msg_received_total{{{rpc} 2"));
    has(&format!("grpc_server_msg_sent_total{{{rpc} 1"));
    has("# TYPE etcd_server_health_failures counter");
    assert_eq!(body.lines().filter(|line| line.contains("grpc_code=") && line.contains(rpc)).count(), 17);
    for line in body.lines().filter(|line| !line.starts_with('#')) {
        let labels = line.split_once('{').map_or("", |(_, labels)| labels).split("\",");
        let names = labels.filter_map(|label| Some(label.split_once('=')?.0));
        // The bound of a bucket comes last.
        assert!(
            names.filter(|name| *name != "le").is_sorted(),
            "scripts look for labels in the order of Go's client, sorted: {line}"
        );
    }
    let series = |part| body.lines().filter(|line| line.contains(part)).count();
    let sums = series("_sum ") + series("_sum{");
    assert_eq!(series(r#"le="+Inf""#), sums, "a quantile needs the last bucket of its histogram");
    let value = |name| figure_in(&body, name);
    assert!(value("etcd_mvcc_db_total_size_in_bytes") > 0.0);
    assert!(value("etcd_disk_wal_fsync_duration_seconds_count") > 0.0);
    assert!(value("process_resident_memory_bytes") > 1_000_000.0);
    assert!(value("etcd_network_client_grpc_received_bytes_total") > 0.0);
    assert!(value("process_start_time_seconds") > 1.6e9);
}

#[tokio::test]
async fn metrics_are_compressed_for_a_client_that_accepts_gzip() {
    let server = Server::start().await;
    for (accepted, is_compressed) in [("br, GZIP;q=0.5", true), ("gzip; q=0.0", false), ("identity", false)] {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let request = format!("GET /metrics HTTP/1.0\r\nHost: x\r\nAccept-Encoding: {accepted}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        soon(stream.read_to_end(&mut answer)).await.unwrap();
        let (head, body) = answer.split_at(answer.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4);
        let head = String::from_utf8_lossy(head).to_lowercase();
        assert_eq!(head.contains("content-encoding: gzip"), is_compressed, "{accepted}: {head}");
        let text = if is_compressed {
            std::io::read_to_string(flate2::read::GzDecoder::new(body))
        } else {
            std::io::read_to_string(body)
        };
        assert_eq!(figure_in(&text.unwrap(), "etcd_server_has_leader"), 1.0);
    }
}
