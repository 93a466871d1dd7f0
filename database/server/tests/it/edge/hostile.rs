//! Clients that flood, stall, or send incomplete requests: their cost is bounded, and other clients
//! do not notice them.

use synod_grpc::frame::PREFACE;

use super::probes::request;
use super::*;

/// An empty SETTINGS frame.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];

fn impatient() -> Limits {
    Limits {
        head_timeout: Duration::from_millis(100),
        keep_alive_interval: Duration::from_millis(100),
        keep_alive_timeout: Duration::from_millis(100),
        ..Limits::default()
    }
}

/// Sends `bytes` and waits until the server closes the connection.
async fn cut_off(server: &Server, bytes: &[u8]) {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    // The connection may be closed or reset.
    let _ = soon(stream.read_to_end(&mut answer)).await;
}

// Guarantee (hostile): A client that sends an incomplete request and stalls is disconnected.
#[tokio::test]
async fn who_says_half_of_something_is_cut_off() {
    let server = Server::with_limits(impatient()).await;
    let half_frame = [PREFACE, SETTINGS, &[0, 0, 40, 1, 4, 0, 0]].concat();
    let half_body = [PREFACE, SETTINGS, &[0, 0, 40, 0, 0, 0, 0, 0, 1, b'x']].concat();
    let half: [&[u8]; 6] = [b"", b"PRI * HT", b"GET /health HT", PREFACE, &half_frame, &half_body];
    for bytes in half {
        cut_off(&server, bytes).await;
    }
    assert_eq!(request(server.address, "GET /health").await.0, 200);
}

#[tokio::test]
async fn a_client_may_pause_between_two_requests() {
    let server = Server::with_limits(impatient()).await;
    let mut kept = TcpStream::connect(server.address).await.unwrap();
    for _ in 0..2 {
        kept.write_all(b"GET /version HTTP/1.1\r\nhost: here\r\n\r\n").await.unwrap();
        let mut answer = [0; 4_096];
        let read = soon(kept.read(&mut answer)).await.unwrap();
        assert!(answer[..read].starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&answer[..read]));
        // Takes as long as the first byte may.
        cut_off(&server, b"").await;
    }
}

#[tokio::test]
async fn nonsense_is_cut_off() {
    let server = Server::start().await;
    let random: Vec<u8> = (0..4_096_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let oversized = [PREFACE, SETTINGS, &[255, 255, 255, 1, 4, 0, 0, 0, 1]].concat();
    let endless_head = [&b"GET /"[..], &vec![b'a'; 1 << 20]].concat();
    for bytes in [&random[..], &oversized] {
        cut_off(&server, bytes).await;
    }
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let _ = stream.write_all(&endless_head).await;
    let mut answer = Vec::new();
    let _ = soon(stream.read_to_end(&mut answer)).await;
    assert!(answer.is_empty() || answer.starts_with(b"HTTP/1.1 4"), "{}", String::from_utf8_lossy(&answer));
    assert_eq!(request(server.address, "GET /health").await.0, 200);
}

// Guarantee (hostile): A client that cancels streams as fast as it opens them is disconnected.
#[tokio::test]
async fn who_resets_streams_as_fast_as_it_opens_them_is_cut_off() {
    let server = Server::start().await;
    let mut flood = [PREFACE, SETTINGS].concat();
    // `:method POST`, `:scheme http`, `:path /` from the static table.
    let head = [0x83, 0x86, 0x84];
    for stream in (1..20_001_u32).step_by(2) {
        flood.extend([0, 0, head.len() as u8, 1, 4]);
        flood.extend(stream.to_be_bytes());
        flood.extend(head);
        flood.extend([0, 0, 4, 3, 0]);
        flood.extend(stream.to_be_bytes());
        flood.extend([0, 0, 0, 8]);
    }
    let stream = TcpStream::connect(server.address).await.unwrap();
    let (mut read, mut write) = stream.into_split();
    let flooding = tokio::spawn(async move {
        let _ = write.write_all(&flood).await;
        write
    });
    let mut answer = Vec::new();
    let _ = soon(read.read_to_end(&mut answer)).await;
    let goes_away = answer.windows(2).any(|bytes| bytes == [7, 0]);
    assert!(goes_away, "the server says that it goes away");
    flooding.abort();
    assert_eq!(request(server.address, "GET /health").await.0, 200);
}

// Guarantee (hostile): Connections beyond the limit are closed at once.
#[tokio::test]
async fn connections_beyond_the_limit_are_closed_at_once() {
    let limits = Limits { connections_max: 2, ..Limits::default() };
    let server = Server::with_limits(limits).await;
    let mut kv = server.kv().await;
    let _idle = TcpStream::connect(server.address).await.unwrap();
    kv.put(put("a", "v")).await.unwrap();
    cut_off(&server, b"").await;
    assert_eq!(server.metrics.connections_refused.get(), 1);
    kv.put(put("a", "v")).await.unwrap();
}

// Guarantee (hostile): Requests that never end use a bounded amount of memory.
#[tokio::test]
async fn requests_that_never_end_hold_a_bounded_amount() {
    let limits = Limits { partial_request_bytes_max: 300_000, ..Limits::default() };
    let server = Server::with_limits(limits).await;
    let mut kv = server.kv().await;
    for _ in 0..5 {
        kv.put(put_bytes("a", 250_000)).await.unwrap();
    }
    assert_refused(kv.put(put_bytes("a", 350_000)).await, errors::TOO_MANY_REQUESTS);
    kv.put(put_bytes("a", 250_000)).await.expect("what was refused is given back");
}

#[tokio::test]
async fn a_client_that_goes_away_is_counted_and_leaves_nothing() {
    let mut server = Server::start().await;
    server.lose_leader().await;
    assert!(!succeeds_at_once(server.kv().await.put(put("a", "v"))).await);
    until(|| server.metrics.connections.get() == 0).await;
}
