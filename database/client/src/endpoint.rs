//! An endpoint of the cluster, and how to connect to it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use synod_cli_support::Failure;
use synod_cli_support::go_syntax::{duration, split_list};
use synod_transport::explain_tls;
use tokio::time::Instant;
use tonic::transport::{Channel, Uri};

use super::coalescing::Coalescing;
use super::stream::{self, Stream};
use super::tls::Credentials;
use super::{Options, http2_check, innermost, tls};

/// Pause before a server that is not there yet is dialed again.
const REDIAL_PAUSE: Duration = Duration::from_millis(100);

/// An endpoint of the cluster.
#[derive(Clone, Debug)]
pub struct Endpoint {
    name: String,
    authority: String,
    /// The path, if it is a socket of the file system.
    path: Option<PathBuf>,
    /// `None` for an endpoint without TLS.
    tls: Option<Arc<Credentials>>,
    /// The name that the server's certificate must have, if it is not the host.
    server_name: Option<String>,
    connector: tonic::transport::Endpoint,
    waits_for_server: bool,
    dial_timeout: Duration,
}

impl Endpoint {
    /// Parses the endpoints, of which there must be at least one. Reads the certificates if an
    /// endpoint needs them.
    pub fn all(options: &Options) -> Result<Vec<Self>, Failure> {
        let names = options.endpoints.iter().flat_map(|names| split_list(names));
        let is_tls_wanted = tls::is_wanted(options);
        let mut addresses = Vec::new();
        for name in names {
            addresses.push((name, Address::parse(name, is_tls_wanted)?));
        }
        if addresses.is_empty() {
            return Err(Failure::usage("--endpoints: expected at least one, such as 127.0.0.1:2379"));
        }

        let has_tls = addresses.iter().any(|(_, address)| address.is_tls);
        let tls = if has_tls { Some(Arc::new(Credentials::read(options)?)) } else { None };
        let endpoint = |(name, address): (&str, Address)| {
            let tls = if address.is_tls { tls.clone() } else { None };
            Self::new(name, address, tls, options)
        };
        addresses.into_iter().map(endpoint).collect()
    }

    fn new(
        name: &str,
        address: Address,
        tls: Option<Arc<Credentials>>,
        options: &Options,
    ) -> Result<Self, Failure> {
        let Address { authority, path, .. } = address;
        let uri = |scheme: &str| format!("{scheme}://{authority}").parse::<Uri>();
        let refused = |error: &dyn std::fmt::Display| expected(name, &error.to_string());
        // tonic sees a plain connection, because TLS is inside the stream.
        let plain = uri("http").map_err(|error| refused(&error))?;
        let origin = uri(if tls.is_some() { "https" } else { "http" }).map_err(|error| refused(&error))?;
        let connector = tonic::transport::Endpoint::from(plain)
            .origin(origin)
            .user_agent(concat!("synod/", env!("CARGO_PKG_VERSION")))
            .map_err(|error| refused(&error))?
            .http2_keep_alive_interval(options.keepalive_time)
            .keep_alive_timeout(options.keepalive_timeout);
        Ok(Self {
            name: name.to_owned(),
            authority,
            path,
            tls,
            server_name: options.server_name.clone(),
            connector,
            waits_for_server: options.waits_for_server,
            dial_timeout: options.dial_timeout,
        })
    }

    /// The endpoint as the user wrote it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value of `:authority` in requests, as `host:port`.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Whether connections begin with a TLS handshake.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Opens a connection, with TLS if the endpoint has it. It does not check that the server
    /// speaks HTTP/2.
    pub async fn open(&self) -> io::Result<Stream> {
        let tls = self.tls.as_ref().map(|tls| tls.current());
        self.open_with(tls.as_ref()).await
    }

    /// Opens a connection without TLS, for a caller that only relays another program's bytes.
    pub async fn open_plain(&self) -> io::Result<Stream> {
        self.open_with(None).await
    }

    /// Opens a connection for requests without gRPC.
    pub async fn open_for_http1(&self) -> io::Result<Stream> {
        let tls = self.tls.as_ref().map(|tls| {
            let mut config = ClientConfig::clone(&tls.current());
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
            Arc::new(config)
        });
        self.open_with(tls.as_ref()).await
    }

    async fn open_with(&self, tls: Option<&Arc<ClientConfig>>) -> io::Result<Stream> {
        stream::open(&self.authority, self.path.as_deref(), tls, self.server_name.as_deref()).await
    }

    /// Connects to a server that speaks HTTP/2. The error has only the reason, and not the
    /// endpoint's name.
    pub async fn connect(&self) -> Result<Channel, String> {
        let deadline = Instant::now() + self.dial_timeout;
        loop {
            match self.connect_once(deadline).await {
                Err(_) if self.waits_for_server && Instant::now() + 2 * REDIAL_PAUSE < deadline => {
                    tokio::time::sleep(REDIAL_PAUSE).await;
                }
                connected => return connected,
            }
        }
    }

    /// Whether a server answers a TLS handshake here, even if a certificate is then refused.
    #[doc(hidden)]
    pub async fn answers_with_tls(&self) -> bool {
        if !self.is_tls() {
            return false;
        }
        match tokio::time::timeout(self.dial_timeout, self.open()).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()),
            Err(_) => false,
        }
    }

    async fn connect_once(&self, deadline: Instant) -> Result<Channel, String> {
        let late = |what: &str| {
            let waited = duration::format(self.dial_timeout);
            format!("{what} within {waited} (--dial-timeout)")
        };
        let opened = tokio::time::timeout_at(deadline, self.open()).await;
        let opened = opened.map_err(|_| late("no connection"))?;
        let stream = opened.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof if self.is_tls() => {
                format!("{error}: it does not speak TLS: write http:// before the endpoint")
            }
            _ => explain_tls(&error),
        })?;

        let (stream, checked) = http2_check::watch(stream);
        let mut stream = Some(TokioIo::new(Coalescing::new(stream)));
        // tonic gets this one stream, and an error if it dials again. So a broken connection is not
        // replaced, and the caller decides whether to connect again.
        let connector = tower::service_fn(move |_: Uri| {
            std::future::ready(stream.take().ok_or_else(|| io::Error::other("the connection is lost")))
        });
        let connected = async {
            let channel = self.connector.connect_with_connector(connector).await;
            let channel = channel.map_err(|error| innermost(&error).to_string())?;
            checked.await.unwrap_or_else(|_| Err("it closed the connection".to_owned()))?;
            Ok::<_, String>(channel)
        };
        let silent = |_| late("it accepted the connection, and said nothing");
        tokio::time::timeout_at(deadline, connected).await.map_err(silent)?
    }
}

/// The address of an endpoint.
#[derive(Debug, PartialEq, Eq)]
struct Address {
    /// Host and port. For a socket of the file system, the host that servers and their certificates
    /// know.
    authority: String,
    path: Option<PathBuf>,
    is_tls: bool,
}

impl Address {
    /// Parses `host:port`, `http://host:port`, `https://host:port`, `unix://path` or
    /// `unixs://path`. Without a scheme, TLS is used if there are certificates. As in Go, a socket
    /// needs no `//`, an empty host is this machine, and the path of a URL is ignored.
    fn parse(name: &str, is_tls_wanted: bool) -> Result<Self, Failure> {
        let socket = name.split_once(':').filter(|(scheme, _)| ["unix", "unixs"].contains(scheme));
        let (scheme, address) = match name.split_once("://").or(socket) {
            None => (None, name),
            Some((scheme, address)) => (Some(scheme.to_ascii_lowercase()), address),
        };
        let is_tls = match scheme.as_deref() {
            None => is_tls_wanted,
            Some("http") => false,
            Some("https") => true,
            Some("unix" | "unixs") if address.is_empty() => return Err(expected(name, "there is no path")),
            Some(scheme @ ("unix" | "unixs")) => {
                let authority = "localhost".to_owned();
                let path = Some(address.into());
                return Ok(Self { authority, path, is_tls: scheme == "unixs" });
            }
            Some(other) => return Err(expected(name, &format!("the scheme {other:?} is not known"))),
        };

        let address = address.split('/').next().unwrap_or_default();
        let authority = match address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
            None => return Err(expected(name, "there is no host and port")),
            Some(("", port)) => format!("localhost:{port}"),
            Some((host, port)) if !host.contains(':') => format!("{}:{port}", host.trim_matches(['[', ']'])),
            Some(_) => address.to_owned(),
        };
        Ok(Self { authority, path: None, is_tls })
    }
}

fn expected(name: &str, problem: &str) -> Failure {
    Failure::usage(format!(
        "--endpoints {name:?}: {problem}; expected host:port, http://host:port, https://host:port or unix://path"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(names: &[&str]) -> Result<Vec<Endpoint>, Failure> {
        Endpoint::all(&Options::to(names.iter().copied()))
    }

    #[test]
    fn reads_the_forms_that_etcdctl_reads() {
        for name in ["127.0.0.1:2379", "localhost:1", "[::1]:2379", "http://a:1", "http://a:1/", "HTTP://a:1"]
        {
            assert_eq!(endpoints(&[name]).expect(name)[0].name(), name);
        }
        assert!(Address::parse("https://a:1", false).expect("valid").is_tls);
        assert!(Address::parse("a:1", true).expect("valid").is_tls);
        assert!(!Address::parse("http://a:1", true).expect("valid").is_tls);
        let socket = Address::parse("unix:///run/synod.sock", true).expect("valid");
        assert_eq!((socket.path, socket.is_tls), (Some("/run/synod.sock".into()), false));
        assert!(Address::parse("unixs://relative.sock", false).expect("valid").is_tls);
        assert_eq!(Address::parse("unix:a.sock", false).expect("valid").path, Some("a.sock".into()));
        for name in [":1", "http://:1", "http://localhost:1/v3", "[localhost]:1"] {
            assert_eq!(Address::parse(name, false).expect(name).authority, "localhost:1");
        }
    }

    #[test]
    fn a_list_may_have_spaces_quotes_and_gaps() {
        let names = endpoints(&[" a:1", "", "\"b:2\"", "c:3\r", ""]).expect("valid");
        assert_eq!(names.iter().map(Endpoint::name).collect::<Vec<_>>(), ["a:1", "b:2", "c:3"]);
        assert!(endpoints(&["", " "]).is_err());
    }

    #[test]
    fn refuses_others_with_what_was_expected() {
        for name in ["a", ":", "a:b", "unix://", "ftp://a:1", "http://", "a b:1"] {
            let failure = endpoints(&[name]).expect_err(name);
            assert_eq!(failure.exit, synod_cli_support::Exit::Usage);
            assert!(failure.message.expect("said").contains("expected host:port"), "{name}");
        }
    }
}
