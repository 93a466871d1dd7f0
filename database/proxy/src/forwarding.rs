//! The code that `gateway` and `grpc-proxy` share: listening, and connecting to the members in
//! turn.
//!
//! A *program* is a client of the proxy, and a variable of that name is its connection.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_cli_support::{Failure, note};
use synod_client::dns::Resolver;
use synod_client::{self as client, Discovery, Endpoint};
use synod_transport::{SocketOptions, bind_tcp, explain_tls};
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

/// How long to wait after a connection could not be accepted. Most often there are too many.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The endpoints of the members that SRV records list. Unless the records are trusted, each member
/// must show a certificate for the domain. If none does, the `given` endpoints stay, as in etcd.
pub async fn discover(
    discovery: Discovery<'_>,
    given: &client::Options,
    resolver: &Resolver,
) -> Result<Vec<String>, Failure> {
    let found = discovery.apply(given.clone(), resolver)?;
    if discovery.is_insecure || found.endpoints == given.endpoints {
        return Ok(found.endpoints);
    }
    let mut proven = Vec::new();
    for endpoint in Endpoint::all(&found)? {
        let opened = tokio::time::timeout(found.dial_timeout, endpoint.open()).await;
        match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(_) => proven.push(endpoint.name().to_owned()),
            Err(error) => note!("ignoring discovered endpoint {}: {error}", endpoint.name()),
        }
    }
    Ok(if proven.is_empty() { given.endpoints.clone() } else { proven })
}

/// Serves each connection in a task of its own. Never returns.
pub async fn accept_each<T, F>(listener: TcpListener, serve: impl Fn(TcpStream) -> F) -> T
where
    F: Future<Output = ()> + Send + 'static,
{
    // Whether the last attempt has failed. Only the first of a series of failures is logged.
    let mut is_refusing = false;
    loop {
        match listener.accept().await {
            Ok((program, _)) => {
                is_refusing = false;
                // Without these options a connection works as well, only not as quickly or as long.
                let _ = client::configure_socket(&program);
                tokio::spawn(serve(program));
            }
            Err(error) => {
                if !is_refusing {
                    is_refusing = true;
                    note!("Error: cannot accept a connection: {error}");
                }
                tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
            }
        }
    }
}

/// The protocol that a connection to a member will carry.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    /// Whatever a program sends. The proxy adds no TLS, because the program may use its own.
    Opaque,
    Http1,
    Http2,
}

/// The members to which connections are passed on.
pub struct Members {
    members: Mutex<Vec<Arc<Member>>>,
    /// The number of connections so far, which decides whose turn it is.
    connections: AtomicUsize,
    dial_timeout: Duration,
    retry_delay: Duration,
}

struct Member {
    endpoint: Endpoint,
    /// When a connection to it last failed; `None` if one has succeeded since, or none has failed.
    failed_at: Mutex<Option<Instant>>,
}

impl Members {
    /// The members at the endpoints of `options`. For `retry_delay` after a failed connection, a
    /// member is tried only after all others.
    pub fn new(options: &client::Options, retry_delay: Duration) -> Result<Self, Failure> {
        let members = Members {
            members: Mutex::default(),
            connections: AtomicUsize::new(0),
            dial_timeout: options.dial_timeout,
            retry_delay,
        };
        members.replace(options)?;
        Ok(members)
    }

    /// Uses these endpoints for further connections.
    pub fn replace(&self, options: &client::Options) -> Result<(), Failure> {
        let member = |endpoint| Arc::new(Member { endpoint, failed_at: Mutex::default() });
        *self.members() = Endpoint::all(options)?.into_iter().map(member).collect();
        Ok(())
    }

    pub fn names(&self) -> Vec<String> {
        self.members().iter().map(|member| member.endpoint.name().to_owned()).collect()
    }

    /// Listens at `address`, the `HOST:PORT` that was given to `flag`. An empty host stands for all
    /// addresses. It refuses an address that is also a member's endpoint.
    pub fn listen(&self, flag: &str, address: &str) -> Result<TcpListener, Failure> {
        let refused = |reason: &str| Failure::usage(format!("{flag} {address:?}: {reason}"));
        let resolve = |address: &str| address.to_socket_addrs().into_iter().flatten();
        let host = if address.starts_with(':') { "0.0.0.0" } else { "" };
        // As in Go, a name with both kinds of addresses stands for its IPv4 address.
        let own = resolve(&format!("{host}{address}")).min_by_key(SocketAddr::is_ipv6);
        let own = own.ok_or_else(|| refused("expected HOST:PORT, such as 0.0.0.0:23790"))?;

        let is_own =
            |other: SocketAddr| other == own || (own.ip().is_unspecified() && other.ip().is_loopback());
        let port = format!(":{}", own.port());
        let leads_here = |authority: &str| authority.ends_with(&port) && resolve(authority).any(is_own);
        if self.members().iter().any(|member| leads_here(member.endpoint.authority())) {
            return Err(refused("this address is also an endpoint, so the proxy would connect to itself"));
        }
        bind_tcp(own, SocketOptions::default()).map_err(|error| refused(&format!("cannot listen: {error}")))
    }

    /// Copies bytes between a program and a member until one of them ends its connection. If no
    /// member can be reached, the program's connection is closed.
    pub async fn pass_on(self: Arc<Self>, mut program: TcpStream) {
        if let Some((mut member, _)) = self.connect(Protocol::Opaque).await {
            // Both sides learn of the end by themselves.
            let _ = copy_bidirectional(&mut program, &mut member).await;
        }
    }

    /// Connects to the member whose turn it is, or else to the next that can be reached. Returns
    /// the connection and the member's `HOST:PORT`, or `None` if no member can be reached.
    pub async fn connect(
        &self,
        protocol: Protocol,
    ) -> Option<(impl AsyncRead + AsyncWrite + Unpin + use<>, String)> {
        let mut members = self.members().clone();
        let first = self.connections.fetch_add(1, Ordering::Relaxed) % members.len();
        members.rotate_left(first);
        // The sort is stable, so it only moves the members that have failed lately to the end.
        members.sort_by_key(|member| member.has_failed_within(self.retry_delay));

        for member in members {
            let opening = async {
                match protocol {
                    Protocol::Opaque => member.endpoint.open_plain().await,
                    Protocol::Http1 => member.endpoint.open_for_http1().await,
                    Protocol::Http2 => member.endpoint.open().await,
                }
            };
            let opened = tokio::time::timeout(self.dial_timeout, opening).await;
            match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => {
                    member.reached();
                    return Some((stream, member.endpoint.authority().to_owned()));
                }
                Err(error) => member.failed(&error),
            }
        }
        None
    }

    fn members(&self) -> MutexGuard<'_, Vec<Arc<Member>>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Member {
    fn has_failed_within(&self, time: Duration) -> bool {
        self.failed_at().is_some_and(|at| at.elapsed() < time)
    }

    /// Notes a successful connection, and logs it if the one before had failed.
    fn reached(&self) {
        let had_failed = self.failed_at().take().is_some();
        if had_failed {
            note!("{} is reachable again", self.endpoint.name());
        }
    }

    /// Notes a failed connection, and logs it unless the one before had failed too.
    fn failed(&self, error: &io::Error) {
        let had_failed = self.failed_at().replace(Instant::now()).is_some();
        if !had_failed {
            note!("{} is unreachable: {}", self.endpoint.name(), explain_tls(error));
        }
    }

    fn failed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.failed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use synod_test_servers as fake;
    use synod_test_support::free_ports;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A member that sends its name and then echoes its input.
    async fn member(name: u8, port: u16) {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("a free port");
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                tokio::spawn(async move {
                    stream.write_all(&[name]).await.expect("an open connection");
                    let (mut heard, mut said) = stream.split();
                    tokio::io::copy(&mut heard, &mut said).await.expect("an open connection");
                });
            }
        });
    }

    /// Connects, sends `hi`, and returns everything that it receives.
    async fn talk(gateway: SocketAddr) -> String {
        let mut stream = TcpStream::connect(gateway).await.expect("it listens");
        stream.write_all(b"hi").await.expect("an open connection");
        stream.shutdown().await.expect("an open connection");
        let mut heard = String::new();
        // A gateway without a reachable member may reset the connection.
        let _ = stream.read_to_string(&mut heard).await;
        heard
    }

    async fn gateway(members: &[u16]) -> (Arc<Members>, SocketAddr) {
        let options = client::Options::to(members.iter().map(|port| format!("127.0.0.1:{port}")));
        let gateway = Arc::new(Members::new(&options, Duration::from_secs(60)).expect("endpoints"));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let serving = Arc::clone(&gateway);
        tokio::spawn(accept_each::<(), _>(listener, move |program| Arc::clone(&serving).pass_on(program)));
        (gateway, address)
    }

    #[tokio::test]
    async fn members_take_turns_and_one_that_is_down_is_passed_over() {
        let ports = free_ports(3).expect("ports");
        member(b'a', ports[0]).await;
        member(b'c', ports[2]).await;
        let (gateway, address) = gateway(&ports).await;
        let mut heard = Vec::new();
        for _ in 0..4 {
            heard.push(talk(address).await);
        }
        assert_eq!(heard, ["ahi", "chi", "chi", "ahi"], "the second member is down");
        let is_avoided = |member: &Arc<Member>| member.has_failed_within(gateway.retry_delay);
        assert_eq!(gateway.members().iter().map(is_avoided).collect::<Vec<_>>(), [false, true, false]);
    }

    #[tokio::test]
    async fn a_listener_that_would_connect_to_itself_is_refused() {
        let ports = free_ports(2).expect("ports");
        let [member, other] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
        let members = Members::new(&client::Options::to([&member]), Duration::ZERO).expect("endpoints");
        let failure = members.listen("--listen-addr", &member).expect_err("a loop");
        assert!(failure.message.expect("a reason").contains("is also an endpoint"));
        members.listen("--listen-addr", &other).expect("another port");
    }

    #[tokio::test]
    async fn a_discovered_member_must_have_a_certificate_for_the_domain() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (mut authorities, mut records, mut urls) = (String::new(), Vec::new(), Vec::new());
        for name in ["example.com", "localhost"] {
            let files = fake::certificate(directory.path(), name, name);
            authorities += &std::fs::read_to_string(&files.cert_file).expect("readable");
            let server = fake::start_with_tls(&files).await;
            let port = server.endpoint.parse::<SocketAddr>().expect("an address").port();
            records.push(("_etcd-client-ssl._tcp.example.com", "localhost", port));
            urls.push(format!("https://localhost:{port}"));
        }
        let path = directory.path().join("authorities.pem");
        std::fs::write(&path, authorities).expect("written");
        let given = client::Options { authorities: Some(path), ..client::Options::to(["given:1"]) };
        let found = async |is_insecure| {
            let discovery = Discovery { domain: "example.com", name: "", is_insecure };
            discover(discovery, &given, &Resolver::at(fake::name_server(records.clone())))
                .await
                .expect("records")
        };
        assert_eq!(found(false).await, urls[..1]);
        assert_eq!(found(true).await.len(), 2);
    }

    #[tokio::test]
    async fn a_member_that_was_down_is_tried_if_there_is_no_other() {
        let ports = free_ports(1).expect("a port");
        let (gateway, address) = gateway(&ports).await;
        assert_eq!(talk(address).await, "", "nobody is there");
        member(b'a', ports[0]).await;
        assert_eq!(talk(address).await, "ahi");
        assert!(gateway.members()[0].failed_at().is_none(), "it was reached");
    }
}
