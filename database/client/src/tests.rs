//! Failover, errors and timeouts, against fake servers.

use std::time::Duration;

use synod_api::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest};
use synod_cli_support::Exit;
use synod_test_servers::{self as fake, Behaviour};
use tonic::Code;

use super::*;

fn client(endpoints: &[&str], command_timeout: Duration) -> Client {
    let options = Options::to(endpoints.iter().copied());
    Client::new(&Options { command_timeout: Some(command_timeout), ..options }).expect("valid endpoints")
}

/// A port that nobody listens on.
fn dead_endpoint() -> String {
    format!("127.0.0.1:{}", synod_test_support::free_ports(1).expect("a free port")[0])
}

async fn read(client: &Client) -> Result<(), Failure> {
    let send = async |channel| kv(channel).range(RangeRequest::default()).await;
    client.call(Repeat::Allowed, send).await.map(drop)
}

async fn write(client: &Client) -> Result<(), Failure> {
    let send = async |channel| kv(channel).put(PutRequest::default()).await;
    client.call(Repeat::Forbidden, send).await.map(drop)
}

const LONG: Duration = Duration::from_secs(30);
/// Longer than any test.
const NEVER: Duration = Duration::from_secs(60 * 60);

/// Fails if a future takes the longest timeout instead of answering.
async fn in_time<T>(waiting: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, waiting).await.expect("an answer long before the longest wait")
}

#[tokio::test]
async fn a_dead_endpoint_is_skipped_for_reads_and_writes() {
    let server = fake::start(Behaviour::Serve, vec![]).await;
    let client = client(&[&dead_endpoint(), &server.endpoint], LONG);
    assert_eq!(read(&client).await, Ok(()));
    assert_eq!(write(&client).await, Ok(()));
    assert_eq!(server.requests(), 2);
}

// Guarantee (api): A command skips an endpoint that hangs.
/// The dial timeout is longer than the test, so only a second endpoint can answer.
#[tokio::test]
async fn an_endpoint_that_hangs_is_passed_over_for_reads_writes_and_streams() {
    let (hanging, _listener) = fake::hanging().await;
    let server = fake::start(Behaviour::Serve, vec![]).await;
    let options = Options { dial_timeout: NEVER, ..Options::to([&hanging, &server.endpoint]) };
    let client = Client::new(&options).expect("valid");
    assert_eq!(in_time(read(&client)).await, Ok(()));
    assert_eq!(in_time(write(&client)).await, Ok(()));
    assert_eq!(in_time(client.connect(0)).await.expect("one lives").0, 1);
    assert_eq!(server.requests(), 2);
}

#[tokio::test]
async fn an_endpoint_that_hangs_alone_is_told_of() {
    let (hanging, _listener) = fake::hanging().await;
    let options = Options { dial_timeout: Duration::from_millis(50), ..Options::to([&hanging]) };
    let failure = write(&Client::new(&options).expect("valid")).await.expect_err("it hangs");
    assert_eq!(failure.exit, Exit::Unreachable);
    let message = failure.message.expect("said");
    assert!(message.ends_with("it accepted the connection, and said nothing within 50ms (--dial-timeout)"));
}

/// A measurement names the member that hangs.
#[tokio::test]
async fn a_connection_is_open_when_the_server_has_answered() {
    let (hanging, _listener) = fake::hanging().await;
    let server = fake::start(Behaviour::Serve, vec![]).await;
    let options =
        Options { dial_timeout: Duration::from_secs(1), ..Options::to([&server.endpoint, &hanging]) };
    let dialer = Dialer::new(&options).expect("valid");
    assert!(dialer.dial(0).await.is_ok());
    let failure = dialer.dial(1).await.expect_err("it hangs");
    assert_eq!(failure.message.expect("said"), format!("{hanging}: no connection within 1s"));
}

// Guarantee (api): A command skips an endpoint that uses another protocol, and reports it.
#[tokio::test]
async fn a_port_of_something_else_is_passed_over_and_told_of() {
    let table: [(&[u8], &str); 4] = [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "it speaks HTTP/1 and not gRPC"),
        (&[21, 3, 3, 0, 2, 2, 10], "it speaks TLS: write https://"),
        (b"", "it closed the connection without a word"),
        (b"SSH-2.0-OpenSSH_9.2p1\r\n", "it does not speak gRPC"),
    ];
    let server = fake::start(Behaviour::Serve, vec![]).await;
    for (answer, reason) in table {
        let other = fake::answering(answer).await;
        let failure = write(&client(&[&other], LONG)).await.expect_err(reason);
        let message = failure.message.expect("said");
        assert!(message.contains(reason), "{message}");
        assert_eq!(write(&client(&[&other, &server.endpoint], LONG)).await, Ok(()), "{reason}");
    }
}

// Guarantee (api): A command retries an unanswered read on another endpoint, but never a write.
/// The first server reads the request and does not answer: a read is repeated on the second one, a
/// write is not.
#[tokio::test]
async fn a_read_that_is_not_answered_is_asked_for_elsewhere_and_a_write_is_not() {
    let first = fake::start(Behaviour::Hang, vec![]).await;
    let second = fake::start(Behaviour::Serve, vec![]).await;
    let client = client(&[&first.endpoint, &second.endpoint], Duration::from_millis(500));
    assert_eq!(read(&client).await, Ok(()));
    assert_eq!((first.requests(), second.requests()), (1, 1));
    let failure = write(&client).await.expect_err("not repeated");
    let message = failure.message.expect("said");
    assert!(message.ends_with("(--command-timeout); whether the write has happened is not known"));
    assert_eq!((first.requests(), second.requests()), (2, 1));
}

/// Only the server can end a request that may take long.
#[tokio::test]
async fn a_server_that_falls_silent_is_noticed() {
    let server = fake::start(Behaviour::Hang, vec![]).await;
    let proxy = fake::CuttableProxy::to(&server).await;
    let options = Options {
        keepalive_time: Duration::from_millis(20),
        keepalive_timeout: Duration::from_millis(20),
        ..Options::to([&proxy.endpoint])
    };
    let client = Client::new(&options).expect("valid");
    let send = async |channel| {
        proxy.cut();
        kv(channel).compact(CompactionRequest::default()).await
    };
    let failure = in_time(client.call_patiently(Repeat::Forbidden, send)).await.expect_err("silent");
    assert_eq!(failure.exit, Exit::Unreachable);
}

#[tokio::test]
async fn a_read_goes_on_to_the_next_endpoint_and_a_write_does_not() {
    let first = fake::start(Behaviour::Refuse(Code::Unavailable), vec![]).await;
    let second = fake::start(Behaviour::Serve, vec![]).await;
    let client = client(&[&first.endpoint, &second.endpoint], LONG);
    assert_eq!(read(&client).await, Ok(()));
    assert_eq!((first.requests(), second.requests()), (1, 1));
    let failure = write(&client).await.expect_err("not repeated");
    assert_eq!(failure.exit, Exit::Unreachable);
    assert!(failure.message.expect("said").ends_with("; whether the write has happened is not known"));
    assert_eq!((first.requests(), second.requests()), (2, 1));
}

#[tokio::test]
async fn a_refusal_is_final_and_told_in_the_servers_words() {
    let first = fake::start(Behaviour::Refuse(Code::OutOfRange), vec![]).await;
    let second = fake::start(Behaviour::Serve, vec![]).await;
    let client = client(&[&first.endpoint, &second.endpoint], LONG);
    assert_eq!(read(&client).await, Err(Failure::refused("etcdserver: refused")));
    assert_eq!(second.requests(), 0);
}

#[tokio::test]
async fn nobody_answers() {
    let (one, two) = (dead_endpoint(), dead_endpoint());
    let failure = read(&client(&[&one, &two], LONG)).await.expect_err("dead");
    let message = failure.message.expect("said");
    assert_eq!(failure.exit, Exit::Unreachable);
    assert!(message.contains(&one) && message.contains(&two) && message.contains("refused"), "{message}");
}

#[tokio::test]
async fn waiting_for_an_answer_ends() {
    let server = fake::start(Behaviour::Hang, vec![]).await;
    let failure = read(&client(&[&server.endpoint], Duration::from_millis(50))).await.expect_err("late");
    assert_eq!(failure.exit, Exit::Unreachable);
    assert!(failure.message.expect("said").ends_with("did not answer within 50ms (--command-timeout)"));
}

#[tokio::test]
async fn a_stream_finds_the_first_endpoint_that_lives() {
    let server = fake::start(Behaviour::Serve, vec![]).await;
    let dead = dead_endpoint();
    let client = client(&[&server.endpoint, &dead], LONG);
    for first in [0, 1, 2] {
        assert_eq!(client.connect(first).await.expect("one lives").0, 0);
    }
}

/// The server requires a client certificate. The endpoints have no scheme: certificates alone make
/// the client use TLS.
#[tokio::test]
async fn certificates_are_shown_and_checked() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [mut files, own] =
        ["server", "client"].map(|name| fake::certificate(directory.path(), name, "127.0.0.1"));
    files.trusted_ca_file = Some(own.cert_file.clone());
    let server = fake::start_with_tls(&files).await;
    let options = |authorities: Option<&PathBuf>, endpoint: String| Options {
        authorities: authorities.cloned(),
        certificate: Some(own.cert_file.clone()),
        private_key: Some(own.key_file.clone()),
        ..Options::to([endpoint])
    };
    let trusting = Client::new(&options(Some(&files.cert_file), server.endpoint.clone())).expect("valid");
    assert_eq!(read(&trusting).await, Ok(()));
    let distrustful = Client::new(&options(Some(&own.cert_file), server.endpoint.clone())).expect("valid");
    assert_eq!(read(&distrustful).await.expect_err("another authority").exit, Exit::Unreachable);
    let plain = Client::new(&options(Some(&files.cert_file), format!("http://{}", server.endpoint)));
    assert_eq!(read(&plain.expect("valid")).await.expect_err("no TLS").exit, Exit::Unreachable);
    assert_eq!(server.requests(), 1);
}

#[test]
fn certificates_need_their_keys() {
    let options = |certificate: Option<&str>, private_key: Option<&str>| Options {
        certificate: certificate.map(PathBuf::from),
        private_key: private_key.map(PathBuf::from),
        ..Options::to(["a:1"])
    };
    for (certificate, private_key, part) in
        [(Some("c"), None, "--cert needs --key"), (None, Some("k"), "--key needs --cert")]
    {
        let failure = Client::new(&options(certificate, private_key)).expect_err(part);
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.expect("said").contains(part));
    }
    let failure = Client::new(&options(Some("/nonexistent/c"), Some("k"))).expect_err("missing");
    assert!(failure.message.expect("said").starts_with("--cert /nonexistent/c: "));
}
