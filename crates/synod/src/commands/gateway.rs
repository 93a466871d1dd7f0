//! `synod gateway`: passes connections on to the members, as `etcd gateway` does.
//!
//! For programs that know one address. What a connection carries is not looked at, so TLS is
//! between the program and the member.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Subcommand;
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use tokio::io::{AsyncRead, AsyncWrite, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::{Context, block_on};
use crate::client::{self, Discovery, Endpoint};
use crate::config::dns;
use crate::failure::{Exit, Failure};
use crate::go_syntax::duration;
use crate::note;
use crate::serving::{notify, raise_file_limit};

const EXAMPLES: &str = "\
Example:
  synod gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  etcdctl --endpoints 127.0.0.1:23790 get greeting
";

/// How long to wait after a connection could not be accepted. Most often there are too many.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How often a silent program is asked whether it lives, as by etcd. Otherwise the connection of a
/// machine that lost its power would stay for ever.
const KEEPALIVE: Duration = Duration::from_secs(15);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Pass connections on to the members, for programs that know one address
    #[command(help_template = crate::cli::TEMPLATE, before_help = EXAMPLES)]
    Start(Arguments),
}

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Where programs connect
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// How long a member that could not be reached is tried after all others
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "1m")]
    retry_delay: Duration,
    /// Authorities of the certificates of members that --discovery-srv finds (PEM)
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<String>,
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let Command::Start(arguments) = command;
    let mut options = context.global.client_options(context.program)?;
    raise_file_limit();
    block_on(async {
        if let Some(discovery) = context.global.discovery(false) {
            let authorities = arguments.trusted_ca_file.as_ref().filter(|path| !path.is_empty());
            options.authorities = authorities.map(PathBuf::from).or(options.authorities.take());
            options.endpoints = discover(discovery, &options, &dns::name_servers()).await?;
        }
        let gateway = Gateway::new(&options, arguments.retry_delay)?;
        let address = &arguments.listen_addr;
        let refused = |error: io::Error| {
            let reason = match error.kind() {
                io::ErrorKind::InvalidInput => "expected HOST:PORT, such as 0.0.0.0:23790".into(),
                _ => format!("cannot listen: {error}"),
            };
            Failure::usage(format!("--listen-addr {address:?}: {reason}"))
        };
        let listener = TcpListener::bind(address).await.map_err(refused)?;
        note(format_args!("ready to proxy client requests at {address} to {}", gateway.names()));
        notify::tell(notify::READY);
        Arc::new(gateway).serve(&listener).await
    })
}

/// The members that SRV records list. Unless the records are trusted, each member must show a
/// certificate for the domain. If none does, the given endpoints stay, as in etcd.
async fn discover(
    discovery: Discovery<'_>,
    given: &client::Options,
    servers: &[SocketAddr],
) -> Result<Vec<String>, Failure> {
    let found = discovery.apply(given.clone(), servers)?;
    if discovery.is_insecure || found.endpoints == given.endpoints {
        return Ok(found.endpoints);
    }
    let mut proven = Vec::new();
    for endpoint in Endpoint::all(&found)? {
        let opened = tokio::time::timeout(found.dial_timeout, endpoint.open()).await;
        match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(_) => proven.push(endpoint.name().to_owned()),
            Err(error) => note(format_args!("ignoring discovered endpoint {}: {error}", endpoint.name())),
        }
    }
    Ok(if proven.is_empty() { given.endpoints.clone() } else { proven })
}

struct Gateway {
    members: Vec<Member>,
    /// The number of connections so far. Members take turns.
    connections: AtomicUsize,
    dial_timeout: Duration,
    retry_delay: Duration,
}

struct Member {
    endpoint: Endpoint,
    /// When it could not be reached, unless it was reached since.
    failed_at: Mutex<Option<Instant>>,
}

impl Gateway {
    fn new(options: &client::Options, retry_delay: Duration) -> Result<Self, Failure> {
        let member = |endpoint| Member { endpoint, failed_at: Mutex::default() };
        Ok(Gateway {
            members: Endpoint::all(options)?.into_iter().map(member).collect(),
            connections: AtomicUsize::new(0),
            dial_timeout: options.dial_timeout,
            retry_delay,
        })
    }

    fn names(&self) -> String {
        self.members.iter().map(|member| member.endpoint.name()).collect::<Vec<_>>().join(", ")
    }

    /// Never returns.
    async fn serve<T>(self: Arc<Self>, listener: &TcpListener) -> T {
        let mut is_refusing = false;
        loop {
            match listener.accept().await {
                Ok((program, _)) => {
                    is_refusing = false;
                    let gateway = Arc::clone(&self);
                    tokio::spawn(async move { gateway.pass_on(program).await });
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_refusing, true) {
                        note(format_args!("Error: a connection cannot be accepted: {error}"));
                    }
                    tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
                }
            }
        }
    }

    /// Connects a program with a member until one of them ends it. Without a member the program's
    /// connection is closed.
    async fn pass_on(&self, mut program: TcpStream) {
        if let Some(mut member) = self.connect().await {
            // Without these options a connection works as well, only not as quickly or as long.
            let _ = program.set_nodelay(true);
            let _ = set_tcp_keepidle(&program, KEEPALIVE)
                .and_then(|()| set_tcp_keepintvl(&program, KEEPALIVE))
                .and_then(|()| set_socket_keepalive(&program, true));
            // Both sides learn of the end by themselves.
            let _ = copy_bidirectional(&mut program, &mut member).await;
        }
    }

    /// Connects to the member whose turn it is, or else to the next that can be reached.
    async fn connect(&self) -> Option<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let first = self.connections.fetch_add(1, Ordering::Relaxed);
        let count = self.members.len();
        let mut members: Vec<&Member> =
            (0..count).map(|offset| &self.members[first.wrapping_add(offset) % count]).collect();
        members.sort_by_key(|member| member.has_failed_within(self.retry_delay));
        for member in members {
            let opened = tokio::time::timeout(self.dial_timeout, member.endpoint.open_plain()).await;
            match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => {
                    member.reached();
                    return Some(stream);
                }
                Err(error) => member.failed(&error),
            }
        }
        None
    }
}

impl Member {
    fn has_failed_within(&self, time: Duration) -> bool {
        self.failed_at().is_some_and(|at| at.elapsed() < time)
    }

    fn reached(&self) {
        if self.failed_at().take().is_some() {
            note(format_args!("{} is reached again", self.endpoint.name()));
        }
    }

    fn failed(&self, error: &io::Error) {
        if self.failed_at().replace(Instant::now()).is_none() {
            note(format_args!("{} cannot be reached: {error}", self.endpoint.name()));
        }
    }

    fn failed_at(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.failed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use synod_testing::free_ports;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tonic::transport::{Identity, Server, ServerTlsConfig};

    use super::*;
    use crate::client::fake::{self, Behaviour};

    /// A member that says its name and then what it hears.
    async fn member(name: u8, port: u16) {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("a free port");
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                tokio::spawn(async move {
                    stream.write_all(&[name]).await.expect("it is there");
                    let (mut heard, mut said) = stream.split();
                    tokio::io::copy(&mut heard, &mut said).await.expect("it is there");
                });
            }
        });
    }

    /// Connects, says `hi`, and returns what comes back until the end.
    async fn talk(gateway: SocketAddr) -> String {
        let mut stream = TcpStream::connect(gateway).await.expect("it listens");
        stream.write_all(b"hi").await.expect("it is there");
        stream.shutdown().await.expect("it is there");
        let mut heard = String::new();
        // A gateway that has nobody to talk to may reset the connection.
        let _ = stream.read_to_string(&mut heard).await;
        heard
    }

    async fn gateway(members: &[u16]) -> (Arc<Gateway>, SocketAddr) {
        let options = client::Options::to(members.iter().map(|port| format!("127.0.0.1:{port}")));
        let gateway = Arc::new(Gateway::new(&options, Duration::from_secs(60)).expect("endpoints"));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let serving = Arc::clone(&gateway);
        tokio::spawn(async move { serving.serve::<()>(&listener).await });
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
        assert_eq!(heard, ["ahi", "chi", "chi", "ahi"], "the second was the turn of who is down");
        let is_avoided = |member: &Member| member.has_failed_within(gateway.retry_delay);
        assert_eq!(gateway.members.iter().map(is_avoided).collect::<Vec<_>>(), [false, true, false]);
    }

    #[tokio::test]
    async fn a_discovered_member_must_have_a_certificate_for_the_domain() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (mut authorities, mut records, mut urls) = (String::new(), Vec::new(), Vec::new());
        for name in ["example.com", "localhost"] {
            let signed = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
            authorities += &signed.cert.pem();
            let identity = Identity::from_pem(signed.cert.pem(), signed.signing_key.serialize_pem());
            let builder = Server::builder().tls_config(ServerTlsConfig::new().identity(identity));
            let server = fake::start_on(builder.expect("valid"), Behaviour::Serve, vec![]).await;
            let port = server.endpoint.parse::<SocketAddr>().expect("an address").port();
            records.push(("_etcd-client-ssl._tcp.example.com", "localhost", port));
            urls.push(format!("https://localhost:{port}"));
        }
        let path = directory.path().join("authorities.pem");
        std::fs::write(&path, authorities).expect("written");
        let given = client::Options { authorities: Some(path), ..client::Options::to(["given:1"]) };
        let found = async |is_insecure| {
            let discovery = Discovery { domain: "example.com", name: "", is_insecure };
            discover(discovery, &given, &[fake::name_server(records.clone())]).await.expect("records")
        };
        assert_eq!(found(false).await, urls[..1]);
        assert_eq!(found(true).await.len(), 2);
    }

    #[tokio::test]
    async fn who_was_down_is_tried_when_nobody_else_is_left() {
        let ports = free_ports(1).expect("a port");
        let (gateway, address) = gateway(&ports).await;
        assert_eq!(talk(address).await, "", "nobody is there");
        member(b'a', ports[0]).await;
        assert_eq!(talk(address).await, "ahi");
        assert!(gateway.members[0].failed_at().is_none(), "it was reached");
    }
}
