//! An HTTP/1.1 client with one connection, which it opens again when needed.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use synod_cli_support::Failure;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::protocol::{CONTEXT, MULTIPART, Status, split_parts};

const RESPONSE_BYTES_MAX: usize = 16 << 20;

pub struct Client {
    address: String,
    /// The address that the name last stood for.
    pub ip: IpAddr,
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
    let address = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    match address.parse::<http::uri::Authority>() {
        Ok(authority) if authority.port_u16().is_some() => Ok(address.to_owned()),
        _ => Err("expected a host and a port, such as 127.0.0.1:8098".to_owned()),
    }
}

impl Client {
    pub fn new(address: impl ToString) -> Client {
        let (ip, timeout) = (Ipv4Addr::UNSPECIFIED.into(), Duration::from_secs(5));
        Client { address: address.to_string(), ip, timeout, sender: None }
    }

    pub async fn status(&mut self) -> Result<Status, Failure> {
        let response = self.send(Method::GET, "/status", None, Bytes::new()).await;
        let address = &self.address;
        let response = response.map_err(|miss| {
            Failure::unreachable(format!("{address}: {miss}; give the HTTP address of a node that runs"))
        })?;
        serde_json::from_slice(response.body()).map_err(|_| {
            let found = response.status();
            Failure::usage(format!(
                "{address}: expected the status of a node of the available store, found another answer ({found})"
            ))
        })
    }

    pub async fn read(&mut self, path: &str) -> Result<Read, Miss> {
        let response = self.send(Method::GET, path, None, Bytes::new()).await?;
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let body = String::from_utf8_lossy(response.body());
        let values = match response.status() {
            StatusCode::OK => Some(vec![&*body]),
            StatusCode::NOT_FOUND => Some(Vec::new()),
            StatusCode::MULTIPLE_CHOICES => header(CONTENT_TYPE.as_str())
                .and_then(|media_type| split_parts(&body, media_type.strip_prefix(MULTIPART)?)),
            _ => None,
        };
        let values = values.ok_or_else(|| Miss::of(&response))?.into_iter().map(str::to_owned).collect();
        Ok(Read { values, context: header(CONTEXT).map(str::to_owned) })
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
        let request = Request::builder().method(method).uri(path).header(HOST, &self.address);
        let request = header.into_iter().fold(request, |request, (name, value)| request.header(name, value));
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
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        self.ip = stream.peer_addr()?.ip();
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // It ends with its sender, which also gets its errors.
        tokio::spawn(connection);
        Ok(sender)
    }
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
