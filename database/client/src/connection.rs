//! Connections for `synod bench`, which shares the machine with the servers it measures and so must
//! use little CPU time.
//!
//! A [`ClientConnection`] is one HTTP/2 connection on [`synod_grpc`]. Calls are buffered, and
//! [`ClientConnection::turn`] writes them all at once and waits for events. There are no background
//! tasks and no retries.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use synod_cli_support::Failure;
use synod_cli_support::go_syntax::duration;
use synod_grpc::{CallHead, Connection, Event, Limits, Wire};
use tokio::sync::OnceCell;

use super::endpoint::Endpoint;
use super::precise_sleep::PreciseSleep;
use super::stream::Stream;
use super::{Options, User, failure_of};

const USER_AGENT: &str = concat!("synod/", env!("CARGO_PKG_VERSION"));

/// Opens connections to the endpoints of a cluster.
#[derive(Clone, Debug)]
pub struct Dialer {
    endpoints: Vec<Endpoint>,
    dial_timeout: Duration,
    user: Option<User>,
    /// The token that all connections share, from the first login. It is `None` if the cluster has
    /// no authentication.
    token: Arc<OnceCell<Option<String>>>,
}

impl Dialer {
    /// Reads the certificates, and does not connect yet.
    pub fn new(options: &Options) -> Result<Self, Failure> {
        Ok(Dialer {
            endpoints: Endpoint::all(options)?,
            dial_timeout: options.dial_timeout,
            user: options.user.clone(),
            token: Arc::default(),
        })
    }

    /// Opens the connection with this number. Successive numbers go to the endpoints in turn.
    pub async fn dial(&self, number: usize) -> Result<ClientConnection, Failure> {
        let endpoint = &self.endpoints[number % self.endpoints.len()];
        let failed = |reason: String| Failure::unreachable(format!("{}: {reason}", endpoint.name()));
        if let Some(user) = &self.user {
            let log_in = async || {
                let channel = endpoint.connect().await.map_err(failed)?;
                user.token(channel, endpoint).await.map_err(|status| failure_of(&status))
            };
            self.token.get_or_try_init(log_in).await?;
        }
        match tokio::time::timeout(self.dial_timeout, self.connect(endpoint)).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => Err(failed(error.to_string())),
            Err(_) => Err(failed(format!("no connection within {}", duration::format(self.dial_timeout)))),
        }
    }

    async fn connect(&self, endpoint: &Endpoint) -> io::Result<ClientConnection> {
        let http = Connection::client(Limits::default());
        let mut connection = ClientConnection {
            wire: Wire::new(endpoint.open().await?, http, BytesMut::new()),
            events: VecDeque::new(),
            timer: None,
            authority: endpoint.authority().to_owned(),
            is_tls: endpoint.is_tls(),
            token: self.token.get().cloned().flatten(),
        };
        connection.wait_for_server().await?;
        Ok(connection)
    }
}

/// One HTTP/2 connection to a member, which its owner drives without a task.
#[derive(Debug)]
pub struct ClientConnection {
    wire: Wire<Stream>,
    events: VecDeque<Event>,
    /// The timer for the last deadline. It is kept from turn to turn, since most turns end before
    /// the deadline.
    timer: Option<PreciseSleep>,
    authority: String,
    is_tls: bool,
    token: Option<String>,
}

impl ClientConnection {
    /// The header of calls to a method.
    pub fn head(&self, path: &'static str) -> CallHead {
        CallHead::new(path, self.is_tls, &self.authority, USER_AGENT).with_token(self.token.clone())
    }

    /// The HTTP/2 connection, into which calls are written.
    pub fn http(&mut self) -> &mut Connection {
        &mut self.wire.http
    }

    /// The oldest event that was read and not yet taken. It never waits.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Waits for the server's first bytes: a process that hangs accepts connections too.
    async fn wait_for_server(&mut self) -> io::Result<()> {
        std::future::poll_fn(|cx| self.poll_exchange(cx)).await
    }

    /// Writes as much as the socket takes, and reads once.
    fn poll_exchange(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A full socket must not keep responses from being read.
        let _ = self.wire.poll_write(cx)?;
        let bytes = ready!(self.wire.poll_read(cx, &mut self.events))?;
        if bytes == 0 {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        Poll::Ready(Ok(()))
    }

    /// Writes buffered calls, and waits for an event or the deadline.
    ///
    /// # Errors
    /// The connection has ended.
    pub async fn turn(&mut self, deadline: Option<Instant>) -> io::Result<()> {
        if self.timer.as_ref().map(PreciseSleep::deadline) != deadline {
            self.timer = deadline.map(PreciseSleep::until);
        }
        std::future::poll_fn(|cx| {
            // Bytes without an event are a window update or a ping, so there may be more to write.
            while self.poll_exchange(cx)?.is_ready() {
                if !self.events.is_empty() {
                    return Poll::Ready(Ok(()));
                }
            }
            match &mut self.timer {
                Some(timer) => Pin::new(timer).poll(cx).map(Ok),
                None => Poll::Pending,
            }
        })
        .await
    }
}
