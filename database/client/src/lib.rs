//! The etcd client of the program `synod`. This crate only serves that program, and offers no API.
//!
//! A [`Client`] fails over between endpoints and limits every wait. [`health`] and [`survey`] put
//! the answers of all members together, for the commands and the web pages.
//!
//! An endpoint that does not prove to speak HTTP/2 is skipped, whether it is down, refuses
//! connections or hangs: a request that was never sent can go elsewhere. A request that was sent
//! goes to a second endpoint only if it reads, and only when the first endpoint is unavailable or
//! slow. A write may have been executed, and repeating it is the user's decision, as with etcd's
//! own client. If a server refuses a request, its own message is reported.
//!
//! The generated stubs do the rest. The client keeps the user's token and no background
//! connections, since a process lives for one command only.

pub mod backups;
mod clock;
mod coalescing;
mod connection;
mod discovery;
pub mod dns;
mod endpoint;
pub mod errors;
pub mod escape;
mod happy_eyeballs;
pub mod health;
mod http1;
mod http2_check;
pub mod json;
mod kerberos;
mod login;
mod metrics;
pub mod moment;
mod precise_sleep;
mod prefix;
mod stream;
mod summary;
pub mod survey;
pub mod table;
#[cfg(test)]
mod tests;
mod tls;
pub mod top;
pub mod words;

use std::cell::Cell;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_api::backup::backup_client::BackupClient;
use synod_api::etcdserverpb::auth_client::AuthClient;
use synod_api::etcdserverpb::cluster_client::ClusterClient;
use synod_api::etcdserverpb::full_maintenance_client::FullMaintenanceClient;
use synod_api::etcdserverpb::kv_client::KvClient;
use synod_api::etcdserverpb::lease_client::LeaseClient;
use synod_api::etcdserverpb::watch_client::WatchClient;
use synod_api::load::load_client::LoadClient;
use synod_api::observers::ObserversClient;
use synod_api::scrub::scrub_client::ScrubClient;
use synod_api::shards::shards_client::ShardsClient;
use synod_cli_support::Failure;
use synod_cli_support::go_syntax::duration;
use tokio::time::Instant;
use tonic::{Code, Response, Status};

use happy_eyeballs::HappyEyeballs;

pub use connection::{ClientConnection, Dialer};
pub use discovery::Discovery;
pub use endpoint::Endpoint;
pub use http1::{Document, fetch, get};
pub use login::{Channel, User, is_cured_by_login, with_token};
pub use metrics::resident_bytes;
pub use precise_sleep::PreciseSleep;
pub use prefix::{OPEN, prefix_end};
pub use stream::{Stream, configure_socket};
pub use summary::Summary;

/// Sends a request with a [`Client`]: `call!(client, Allowed, kv.range(request)).await`. The second
/// argument is a [`Repeat`].
#[macro_export]
macro_rules! call {
    ($client:expr, $repeat:ident, $service:ident.$method:ident($request:expr)) => {
        async {
            let client = &$client;
            let request = &$request;
            client.check_size(request)?;
            let send = async |channel| {
                let mut stub = $crate::$service(channel).max_decoding_message_size(client.answer_bytes_max());
                stub.$method(Clone::clone(request)).await
            };
            client.call($crate::Repeat::$repeat, send).await
        }
    };
}

/// The largest accepted answer, in bytes. Go's client has the same limit.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// How to connect to the cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The endpoints as the user wrote them: `host:port` or a URL.
    pub endpoints: Vec<String>,
    /// Certificate authorities of the servers (PEM).
    pub authorities: Option<PathBuf>,
    /// Client certificate (PEM).
    pub certificate: Option<PathBuf>,
    /// Its private key (PEM).
    pub private_key: Option<PathBuf>,
    /// The name that the servers' certificates must have, instead of each endpoint's host.
    pub server_name: Option<String>,
    /// Whether endpoints without a scheme go without TLS. They still use it if certificates are
    /// given.
    pub insecure_transport: bool,
    /// Accept every certificate of a server.
    pub skip_verification: bool,
    /// Behave as etcdctl where no server answers: dial again until the timeout, so that a script
    /// may start a server and use it at once, and report the timeout in the words that scripts look
    /// for.
    pub waits_for_server: bool,
    /// Timeout for connecting.
    pub dial_timeout: Duration,
    /// Timeout for an answer. By default it is [`COMMAND_TIMEOUT`], and requests that may take long
    /// have none.
    pub command_timeout: Option<Duration>,
    /// Interval of pings while a request waits for its answer.
    pub keepalive_time: Duration,
    /// A server that does not answer a ping for this long is considered dead.
    pub keepalive_timeout: Duration,
    /// The user, for servers with authentication.
    pub user: Option<User>,
    /// The size of the largest request that is sent. By default the server decides.
    pub request_bytes_max: Option<usize>,
    /// The size of the largest answer that is accepted, in the place of 2 GiB.
    pub answer_bytes_max: Option<usize>,
}

/// The default timeout for an answer.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than any command runs.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 60 * 60);

impl Options {
    /// Default options for these endpoints.
    pub fn to<S: Into<String>>(endpoints: impl IntoIterator<Item = S>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            authorities: None,
            certificate: None,
            private_key: None,
            server_name: None,
            insecure_transport: true,
            skip_verification: false,
            waits_for_server: false,
            dial_timeout: Duration::from_secs(5),
            command_timeout: None,
            keepalive_time: Duration::from_secs(10),
            keepalive_timeout: Duration::from_secs(6),
            user: None,
            request_bytes_max: None,
            answer_bytes_max: None,
        }
    }
}

/// Whether a request may be repeated although it may have been executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// It only reads.
    Allowed,
    /// It writes, so a second attempt could take effect twice.
    Forbidden,
}

/// A client of the endpoints of one cluster.
#[derive(Clone, Debug)]
pub struct Client {
    endpoints: Vec<Endpoint>,
    command_timeout: Option<Duration>,
    user: Option<User>,
    waits_for_server: bool,
    request_bytes_max: usize,
    answer_bytes_max: usize,
}

impl Client {
    /// Reads the certificates, and does not connect yet.
    pub fn new(options: &Options) -> Result<Self, Failure> {
        Ok(Self {
            endpoints: Endpoint::all(options)?,
            command_timeout: options.command_timeout,
            user: options.user.clone(),
            waits_for_server: options.waits_for_server,
            request_bytes_max: options.request_bytes_max.unwrap_or(usize::MAX),
            answer_bytes_max: options.answer_bytes_max.unwrap_or(ANSWER_BYTES_MAX),
        })
    }

    /// A client with the same options for other endpoints.
    pub fn with_endpoints(options: &Options, names: &[String]) -> Result<Self, Failure> {
        Self::new(&Options { endpoints: names.to_vec(), ..options.clone() })
    }

    /// One client for each endpoint, with the endpoint as the user wrote it.
    pub fn each(&self) -> impl Iterator<Item = (String, Self)> {
        self.endpoints.iter().map(|endpoint| {
            let alone = Self { endpoints: vec![endpoint.clone()], user: self.user.clone(), ..*self };
            (endpoint.name().to_owned(), alone)
        })
    }

    /// Makes the second endpoint the first one to try.
    pub fn rotate(&mut self) {
        self.endpoints.rotate_left(1);
    }

    /// The number of endpoints, which is at least 1.
    pub fn endpoints(&self) -> usize {
        self.endpoints.len()
    }

    /// The size of the largest answer that is accepted.
    pub fn answer_bytes_max(&self) -> usize {
        self.answer_bytes_max
    }

    /// Refuses a request that is too large. tonic would notice that only after it has begun to
    /// send, when the outcome of a write counts as unknown.
    pub fn check_size(&self, request: &impl prost::Message) -> Result<(), Failure> {
        let bytes = request.encoded_len();
        let max = self.request_bytes_max;
        if bytes <= max {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "the request has {bytes} bytes and the limit is {max}; raise --max-request-bytes"
        )))
    }

    /// Sends a request to the first healthy endpoint.
    pub async fn call<T>(
        &self,
        repeat: Repeat,
        send: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        self.call_within(self.command_timeout.unwrap_or(COMMAND_TIMEOUT), repeat, send).await
    }

    /// Sends a request that may take long: without `--command-timeout` it waits as long as the
    /// server lives.
    pub async fn call_patiently<T>(
        &self,
        repeat: Repeat,
        send: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        self.call_within(self.command_timeout.unwrap_or(FOREVER), repeat, send).await
    }

    /// Sends a request that waits for others, and so may take forever: `--command-timeout` does not
    /// apply.
    pub async fn call_endlessly<T>(
        &self,
        repeat: Repeat,
        send: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        self.call_within(FOREVER, repeat, send).await
    }

    async fn call_within<T>(
        &self,
        patience: Duration,
        repeat: Repeat,
        send: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        // The response leaves through this cell, so that `fail_over` need not know its type.
        let response = Cell::new(None);
        let send = |channel| -> LocalBoxFuture<'_, _> {
            Box::pin(async {
                let received = send(channel).await?;
                response.set(Some(received.into_inner()));
                Ok(())
            })
        };
        self.fail_over(patience, repeat, &send).await?;
        Ok(response.take().expect("a call that succeeded has stored its response"))
    }

    /// Sends a request to one endpoint after the other, until one succeeds. It is not generic, so
    /// it is compiled once for all requests.
    async fn fail_over(
        &self,
        patience: Duration,
        repeat: Repeat,
        send: &login::Attempt<'_>,
    ) -> Result<(), Failure> {
        let mut connecting = HappyEyeballs::new(&self.endpoints, 0);
        // The requests that wait for an answer, and the names of all endpoints that were asked.
        let mut sent = FuturesUnordered::new();
        let mut names = Vec::new();
        // The first timer limits the whole call, from the first request on. The second fires when
        // an endpoint has used its share of that time, such as 2 s of 6 s with three endpoints. A
        // request that may be repeated then goes to the next endpoint too, while the earlier ones
        // stay open.
        let call_timeout = tokio::time::sleep(patience);
        let share_timeout = tokio::time::sleep(patience);
        tokio::pin!(call_timeout, share_timeout);
        // Whether the request is to be sent to the next endpoint that connects.
        let mut wants_another = true;
        loop {
            tokio::select! {
                biased;
                Some((index, answer)) = sent.next() => {
                    let Err(status) = answer else { return Ok(()) };
                    if is_without_effect(&status) {
                        return Err(Failure::refused(reason(&status)));
                    }
                    if !is_lost_connection(&status) {
                        return Err(failure_of(&status));
                    }
                    connecting.fail(index, &reason(&status));
                    if repeat == Repeat::Forbidden {
                        return Err(unknown_outcome(connecting.failures()));
                    }
                    wants_another = true;
                }
                next = connecting.next(), if wants_another => match next {
                    Some((index, channel)) => {
                        let now = Instant::now();
                        if names.is_empty() {
                            call_timeout.as_mut().reset(now + patience);
                        }
                        names.push(self.endpoints[index].name());
                        share_timeout.as_mut().reset(now + patience / self.endpoints.len() as u32);
                        wants_another = false;
                        let answer = login::call(channel, &self.endpoints[index], self.user.as_ref(), send);
                        sent.push(async move { (index, answer.await) });
                    }
                    None if sent.is_empty() => return Err(self.no_endpoint_left(&connecting)),
                    None => wants_another = false,
                },
                () = &mut call_timeout, if !sent.is_empty() => {
                    let waited = duration::format(patience);
                    let names = names.join(", ");
                    let message = format!("{names} did not answer within {waited} (--command-timeout)");
                    return Err(self.timed_out(match repeat {
                        Repeat::Allowed => Failure::unreachable(message),
                        Repeat::Forbidden => unknown_outcome(message),
                    }));
                }
                () = &mut share_timeout, if !wants_another && repeat == Repeat::Allowed => {
                    share_timeout.as_mut().reset(Instant::now() + patience);
                    wants_another = true;
                }
            }
        }
    }

    /// Connects to the first healthy endpoint, beginning with number `first`. Returns its number
    /// and the connection.
    pub async fn connect(&self, first: usize) -> Result<(usize, Channel), Failure> {
        let mut connecting = HappyEyeballs::new(&self.endpoints, first);
        let Some((index, channel)) = connecting.next().await else {
            return Err(self.no_endpoint_left(&connecting));
        };
        let logging_in = login::log_in(channel, &self.endpoints[index], self.user.as_ref());
        let logged_in = self.within_command_timeout(logging_in).await?;
        let channel = logged_in.map_err(|status| failure_of(&status))?;
        Ok((index, channel))
    }

    /// Limits a wait by the timeout of commands.
    pub async fn within_command_timeout<T>(&self, waiting: impl Future<Output = T>) -> Result<T, Failure> {
        let patience = self.command_timeout.unwrap_or(COMMAND_TIMEOUT);
        tokio::time::timeout(patience, waiting).await.map_err(|_| {
            let waited = duration::format(patience);
            self.timed_out(Failure::unreachable(format!("no answer within {waited} (--command-timeout)")))
        })
    }

    /// The failure that lists why each endpoint could not be used.
    fn no_endpoint_left(&self, connecting: &HappyEyeballs<'_>) -> Failure {
        self.timed_out(Failure::unreachable(format!("no endpoint answers: {}", connecting.failures())))
    }

    /// Adds the words of etcdctl that scripts look for, if the client behaves like it.
    fn timed_out(&self, failure: Failure) -> Failure {
        if self.waits_for_server { failure.within("context deadline exceeded") } else { failure }
    }
}

/// A write was sent, and its outcome is unknown.
fn unknown_outcome(reason: String) -> Failure {
    Failure::unreachable(format!("{reason}; whether the write has happened is not known"))
}

/// Converts the error of a request.
pub fn failure_of(status: &Status) -> Failure {
    if is_lost_connection(status) || status.code() == Code::DeadlineExceeded {
        Failure::unreachable(reason(status))
    } else if let Some(sizes) = status.message().strip_prefix("Error, decoded message length too large: ") {
        Failure::refused(format!(
            "the answer is too large ({sizes}); raise --max-recv-bytes, or ask for less"
        ))
    } else {
        Failure::refused(reason(status))
    }
}

/// Whether the connection or the server was lost, so that another endpoint may answer. A status
/// that this client created has a source, the connection's error; one that a server sent has none.
pub fn is_lost_connection(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Cancelled) || status.source().is_some()
}

/// Whether a change certainly has no effect, although the code is Unavailable: its shard has too
/// few replicas, or it has to wait for a scrub.
fn is_without_effect(status: &Status) -> bool {
    status.message().contains("replicas of this key's shard are in touch")
        || status.message().starts_with(synod_api::summary::SCRUBBING)
}

/// The server's message, or the innermost cause if no server answered.
pub fn reason(status: &Status) -> String {
    match status.source() {
        Some(source) => innermost(source).to_string(),
        None if status.message().is_empty() => status.code().to_string(),
        None => status.message().to_owned(),
    }
}

/// The innermost cause of an error, which is the specific one.
fn innermost<'e>(error: &'e (dyn Error + 'static)) -> &'e (dyn Error + 'static) {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost
}

/// The stub for reads, writes, transactions and compactions.
pub fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

/// The stub for streams of events.
pub fn watch(channel: Channel) -> WatchClient<Channel> {
    WatchClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

/// The stub for leases and their renewals.
pub fn lease(channel: Channel) -> LeaseClient<Channel> {
    LeaseClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

/// The stub for the list of members and its changes.
pub fn cluster(channel: Channel) -> ClusterClient<Channel> {
    ClusterClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

fn observers(channel: Channel) -> ObserversClient<Channel> {
    ObserversClient::new(channel)
}

/// The stub for users and roles.
pub fn auth(channel: Channel) -> AuthClient<Channel> {
    AuthClient::new(channel)
}

/// The stub for the status, alarms, hashes, snapshots and defragmentation.
pub fn maintenance(channel: Channel) -> FullMaintenanceClient<Channel> {
    FullMaintenanceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

/// The stub for the causes of the load, which only Synod has.
pub fn load(channel: Channel) -> LoadClient<Channel> {
    LoadClient::new(channel)
}

/// The stub for times and continuous backups, which only Synod has.
pub fn backup(channel: Channel) -> BackupClient<Channel> {
    BackupClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

/// The stub for checks of a member's files, which only Synod has.
pub fn scrub(channel: Channel) -> ScrubClient<Channel> {
    ScrubClient::new(channel)
}

/// The stub for the shard map, which only Synod has.
pub fn shards(channel: Channel) -> ShardsClient<Channel> {
    ShardsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}
