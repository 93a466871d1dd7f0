//! An HTTP/1.1 client with one connection, which it opens again when needed.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use synod_cli_support::{Exit, Failure};
use synod_transport::explain_tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::access::{AccessArguments, Target};
use crate::protocol::{ADDRESS, CONTEXT, MULTIPART, Status, split_parts};

const RESPONSE_BYTES_MAX: usize = 16 << 20;
const TLS_FAILS: &str = "TLS fails";

/// The node that a command asks.
#[derive(Debug, clap::Args)]
pub struct At {
    /// HTTP address of the node to ask
    #[arg(long, value_name = "HOST:PORT", default_value = ADDRESS, value_parser = parse_address)]
    at: String,
    #[command(flatten)]
    access: AccessArguments,
}

pub struct Client {
    target: Target,
    /// One of the addresses of the target's name, if no other will do.
    pub resolved: Option<SocketAddr>,
    pub timeout: Duration,
    sender: Option<SendRequest<Full<Bytes>>>,
}

/// Why a request has not succeeded.
#[derive(Debug)]
pub enum Miss {
    /// It had no effect.
    Refused(String),
    /// It may have had one.
    Unknown(String),
}

/// The result of a read of the store. Its values are text.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Read {
    pub values: Vec<String>,
    pub context: Option<String>,
}

/// Accepts `HOST:PORT`, also as a URL.
pub fn parse_address(text: &str) -> Result<String, String> {
    let address = text.trim_end_matches('/');
    match address
        .strip_prefix("http://")
        .or(address.strip_prefix("https://"))
        .unwrap_or(address)
        .parse::<http::uri::Authority>()
    {
        Ok(authority) if authority.port_u16().is_some() => Ok(address.to_owned()),
        _ => Err("expected a host and a port, such as 127.0.0.1:8098".to_owned()),
    }
}

/// The values in the answer to a read of `/kv/KEY`, unless it is an error.
pub fn values_of(response: &Response<Bytes>) -> Option<Vec<Bytes>> {
    match response.status() {
        StatusCode::OK => Some(vec![response.body().clone()]),
        StatusCode::NOT_FOUND => Some(Vec::new()),
        StatusCode::MULTIPLE_CHOICES => split_parts(
            response.body(),
            response.headers().get(CONTENT_TYPE)?.to_str().ok()?.strip_prefix(MULTIPART)?,
        ),
        _ => None,
    }
}

/// Whether a node that runs has turned a client away, or was not trusted.
pub fn is_refusal(failure: &Failure) -> bool {
    failure.exit == Exit::Usage || failure.message.as_ref().is_some_and(|text| text.contains(TLS_FAILS))
}

impl At {
    pub fn target(&self) -> Result<Target, Failure> {
        self.access.target(&self.at, false)
    }
}

impl Client {
    pub fn new(address: impl ToString) -> Client {
        Client::to(Target::plain(address))
    }

    pub fn to(target: Target) -> Client {
        Client { target, resolved: None, timeout: Duration::from_secs(5), sender: None }
    }

    pub fn unreachable(&self, miss: &Miss) -> Failure {
        let advice = if miss.to_string().starts_with(TLS_FAILS) {
            "check --cacert, and that the node has a --cert-file for this name"
        } else {
            "give the HTTP address of a node that runs"
        };
        Failure::unreachable(format!("{}: {miss}; {advice}", self.target.address))
    }

    pub async fn status(&mut self) -> Result<Status, Failure> {
        let response = self.send(Method::GET, "/status", None, Bytes::new()).await;
        let (address, response) = (&self.target.address, response.map_err(|miss| self.unreachable(&miss))?);
        if [StatusCode::UNAUTHORIZED, StatusCode::UPGRADE_REQUIRED].contains(&response.status()) {
            let advice = "see --cacert and --token-file";
            return Err(Failure::usage(format!("{address}: {}; {advice}", Miss::of(&response))));
        }
        if response.status().is_server_error() {
            return Err(Failure::unreachable(format!("{address}: {}", Miss::of(&response))));
        }
        serde_json::from_slice(response.body()).map_err(|_| {
            let found = response.status();
            Failure::usage(format!(
                "{address}: expected the status of a node of the available store, found another answer ({found})"
            ))
        })
    }

    pub async fn read(&mut self, path: &str) -> Result<Read, Miss> {
        let response = self.send(Method::GET, path, None, Bytes::new()).await?;
        let values = values_of(&response).ok_or_else(|| Miss::of(&response))?;
        let context =
            response.headers().get(CONTEXT).and_then(|value| value.to_str().ok()).map(str::to_owned);
        Ok(Read {
            values: values.iter().map(|value| String::from_utf8_lossy(value).into()).collect(),
            context,
        })
    }

    /// Puts a value, or deletes without one.
    pub async fn write(
        &mut self,
        path: &str,
        value: Option<Bytes>,
        context: Option<&str>,
    ) -> Result<(), Miss> {
        let method = if value.is_some() { Method::PUT } else { Method::DELETE };
        let header = context.map(|context| (CONTEXT, context));
        let response = self.send(method, path, header, value.unwrap_or_default()).await?;
        if response.status().is_success() { Ok(()) } else { Err(Miss::of(&response)) }
    }

    pub async fn send(
        &mut self,
        method: Method,
        path: &str,
        header: Option<(&str, &str)>,
        body: Bytes,
    ) -> Result<Response<Bytes>, Miss> {
        // A node on loopback refuses names, since a web page could have chosen them.
        let local = self.resolved.filter(|at| at.ip().is_loopback()).map(|at| at.to_string());
        let host = local.as_ref().unwrap_or(&self.target.address);
        let request = Request::builder().method(method).uri(path).header(HOST, host);
        let token = self.target.token.as_ref().map(|token| (AUTHORIZATION.as_str(), token.0.as_str()));
        let token = token.filter(|(name, _)| header.is_none_or(|(other, _)| other != *name));
        let request = header
            .into_iter()
            .chain(token)
            .fold(request, |request, (name, value)| request.header(name, value));
        let request = request.body(Full::new(body)).map_err(|error| Miss::Refused(error.to_string()))?;
        let (limit, deadline) = (self.timeout, Instant::now() + self.timeout);
        let late = |_| Err(format!("no answer within {limit:?}").into());
        let connected = timeout_at(deadline, self.connect()).await.unwrap_or_else(late);
        let mut sender = connected.map_err(|error| Miss::Refused(error.to_string()))?;
        let exchange = async {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
            Ok::<_, AnyError>(Response::from_parts(head, body.to_bytes()))
        };
        let response = match timeout_at(deadline, exchange).await {
            Ok(response) => response.map_err(|error| Miss::Unknown(error.to_string()))?,
            Err(_) => return Err(Miss::Unknown(format!("no answer within {limit:?}"))),
        };
        self.sender = Some(sender);
        Ok(response)
    }

    async fn connect(&mut self) -> Result<SendRequest<Full<Bytes>>, AnyError> {
        if let Some(mut sender) = self.sender.take()
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        let address = &self.target.address;
        let stream = match self.resolved {
            Some(resolved) => TcpStream::connect(resolved).await?,
            None => TcpStream::connect(address).await?,
        };
        stream.set_nodelay(true)?;
        let Some(tls) = &self.target.tls else { return converse(stream).await };
        let host =
            address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host).trim_matches(['[', ']']);
        let secured = tls.connect(ServerName::try_from(host.to_owned())?, stream).await;
        converse(secured.map_err(|error| format!("{TLS_FAILS}: {}", explain_tls(&error)))?).await
    }
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Full<Bytes>>, AnyError> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    // It ends with its sender, which also gets its errors.
    tokio::spawn(connection);
    Ok(sender)
}

type AnyError = Box<dyn std::error::Error + Send + Sync>;

impl Miss {
    /// What an error of the store says about the request.
    pub fn of(response: &Response<Bytes>) -> Miss {
        let (status, text) = (response.status(), String::from_utf8_lossy(response.body()).trim().to_owned());
        let is_refused = status.is_client_error() || status == StatusCode::SERVICE_UNAVAILABLE;
        if is_refused { Miss::Refused(text) } else { Miss::Unknown(text) }
    }
}

impl fmt::Display for Miss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Miss::Refused(text) | Miss::Unknown(text)) = self;
        f.write_str(text)
    }
}
