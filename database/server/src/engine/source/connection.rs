//! The connections to the source's members, and the meaning of their errors.
//!
//! Most calls use one *shared* connection, preferably to the source's leader. Three methods return
//! it. `shared_unchecked` opens it if necessary, `shared_checked` also checks that it leads to the
//! right cluster, and `shared_if_open` makes that check but never opens it. A call that seems to
//! have lost its member drops the shared connection, so that the next call opens another.

use std::error::Error;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::auth_client::AuthClient;
use synod_api::etcdserverpb::full_maintenance_client::FullMaintenanceClient;
use synod_database::moving::{FENCED, MoveError};
use synod_datadir::MemberConfig;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::api::errors;
use crate::member_api::MOVE_CLIENT;

/// The election timeouts after which a member that does not answer is given up.
const PATIENCE_UNITS: u32 = 3;
/// A leader of etcd that hands over, as before a restart, refuses changes with this text.
const PROPOSAL_DROPPED: &str = "raft proposal dropped";

/// Opens connections to one member of the source.
#[doc(hidden)]
pub trait Dial: fmt::Debug + Send + Sync {
    /// Its URL.
    fn name(&self) -> &str;
    /// A connection for gRPC, which is not replaced when it breaks.
    fn connect(&self) -> BoxFuture<'_, Result<Channel, DialError>>;
    /// The text of `/metrics`.
    fn metrics(&self) -> BoxFuture<'_, Result<String, String>>;
}

/// Why no connection was made.
#[doc(hidden)]
#[derive(Debug)]
pub struct DialError {
    /// The words for the operator.
    pub text: String,
    /// Whether the member has answered with TLS. Then it runs, and a certificate is at fault.
    pub has_answered: bool,
}

impl From<DialError> for MoveError {
    fn from(DialError { text, has_answered }: DialError) -> MoveError {
        if has_answered { MoveError::LoginRefused(text) } else { MoveError::NotSent(text) }
    }
}

/// A user of the source with the role root.
#[doc(hidden)]
pub trait Login: Send + Sync {
    /// The name with which this cluster logs in at the source.
    fn name(&self) -> &str;
    /// Its present password, unless that cannot be read.
    fn password(&self) -> Option<String>;
}

/// How to reach the source.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct FollowOptions {
    /// A way to connect to each member of the source that may be asked.
    pub members: Vec<Arc<dyn Dial>>,
    /// The user as whom this cluster logs in.
    pub login: Option<Arc<dyn Login>>,
    /// The time between two comparisons of hashes.
    pub compare_every: Duration,
    /// Whether a new cluster becomes a standby of the source.
    pub is_standby: bool,
    /// Whether this member refuses whatever would change the source.
    pub is_read_only: bool,
}

impl fmt::Debug for FollowOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FollowOptions").field("members", &self.members).finish_non_exhaustive()
    }
}

/// The header fields that are added to every call.
#[derive(Clone)]
pub struct Fields {
    version: MetadataValue<Ascii>,
    token: Option<MetadataValue<Ascii>>,
}

impl Interceptor for Fields {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let fields = request.metadata_mut();
        fields.insert("client-api-version", self.version.clone());
        // With this, a member without a leader refuses the call at once.
        fields.insert("hasleader", MetadataValue::from_static("true"));
        if let Some(token) = &self.token {
            fields.insert("token", token.clone());
        }
        Ok(request)
    }
}

pub type Transport = InterceptedService<Channel, Fields>;

/// A connection to a member that had a leader.
pub struct Connection {
    pub member: Arc<dyn Dial>,
    /// The member's status when the connection was opened.
    pub status: pb::FullStatusResponse,
    channel: Channel,
    fields: Fields,
}

impl Connection {
    async fn open(member: Arc<dyn Dial>, all: &Connections) -> Result<Connection, MoveError> {
        let channel = member.connect().await?;
        let fields = Fields { version: all.version.parse().expect("it is ASCII"), token: None };
        let mut connection = Connection { member, status: Default::default(), channel, fields };
        if let Some(login) = &all.options.login {
            connection.log_in(&**login, all).await?;
        }
        let status = FullMaintenanceClient::new(connection.transport()).status(pb::StatusRequest {}).await;
        connection.status = status.map_err(error_of)?.into_inner();
        if connection.status.is_learner {
            Err(MoveError::NotSent("it is a learner".to_owned()))
        } else {
            Ok(connection)
        }
    }

    /// Tries the password in the file, and then the last one that was accepted. So the operator can
    /// change the file and the user in either order.
    async fn log_in(&mut self, login: &dyn Login, all: &Connections) -> Result<(), MoveError> {
        let accepted = || all.accepted_password.lock().unwrap_or_else(PoisonError::into_inner);
        let mut passwords = Vec::from_iter(login.password().into_iter().chain(accepted().clone()));
        passwords.dedup();
        let mut refusal = MoveError::LoginRefused("--follow-password-file cannot be read".to_owned());
        for password in passwords {
            let request =
                pb::AuthenticateRequest { name: login.name().to_owned(), password: password.clone() };
            match AuthClient::new(self.transport()).authenticate(request).await {
                Err(status) if status.message() == errors::AUTH_NOT_ENABLED.text => {}
                Err(status) if status.message() == errors::AUTH_FAILED.text => {
                    refusal = error_of(status);
                    continue;
                }
                Err(status) => return Err(error_of(status)),
                Ok(response) => self.fields.token = response.into_inner().token.parse().ok(),
            }
            *accepted() = Some(password);
            return Ok(());
        }
        Err(refusal)
    }

    pub fn transport(&self) -> Transport {
        InterceptedService::new(self.channel.clone(), self.fields.clone())
    }

    /// Another connection to the member. A stream that is read slowly would block a shared one.
    pub async fn separate(&self) -> Result<Transport, MoveError> {
        Ok(InterceptedService::new(self.member.connect().await?, self.fields.clone()))
    }

    /// Whether the member's answer to a request for progress comes after the events that it vouches
    /// for. In etcd before 3.4.31 and 3.5.13, it may overtake them.
    pub fn orders_progress(&self) -> bool {
        let numbers: Vec<u32> = self.status.version.split('.').map_while(|part| part.parse().ok()).collect();
        !matches!(numbers[..], [3, 4, ..31] | [3, 5, ..13])
    }

    fn header(&self) -> pb::ResponseHeader {
        self.status.header.unwrap_or_default()
    }

    /// Whether the member was its cluster's leader when the connection was opened.
    fn was_leader(&self) -> bool {
        self.status.leader == self.header().member_id
    }
}

/// The role of the member to which a new connection should lead.
#[derive(Clone, Copy)]
pub enum Prefer {
    Leader,
    Follower,
}

/// The connection that most calls share, and the means to open others.
pub struct Connections {
    pub options: FollowOptions,
    /// The usual timeout of a call.
    pub patience: Duration,
    /// The API version that this cluster states, by which the source counts calls.
    pub version: String,
    /// The id that the source must have; 0 before the first copy.
    pub cluster_id: AtomicU64,
    /// The password of the last successful login.
    accepted_password: Mutex<Option<String>>,
    shared: Mutex<Option<Arc<Connection>>>,
    /// When and why the last attempt to open the shared connection has failed. It is locked during
    /// an attempt, so that concurrent callers share one.
    opening: tokio::sync::Mutex<Option<(Instant, MoveError)>>,
}

impl Connections {
    pub fn new(options: FollowOptions, config: &MemberConfig) -> Connections {
        let version = format!("{MOVE_CLIENT}-{:x}", config.cluster_id);
        Connections {
            options,
            patience: config.election * PATIENCE_UNITS,
            version,
            cluster_id: AtomicU64::new(0),
            accepted_password: Mutex::default(),
            shared: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
        }
    }

    /// Opens a connection. It tries all members at once, and takes one with the preferred role if
    /// it can. As a last resort it returns a member of another cluster, which
    /// [`Connections::check`] reveals.
    pub async fn open(&self, preferred: Prefer) -> Result<Arc<Connection>, MoveError> {
        let wants_leader = matches!(preferred, Prefer::Leader);
        let mut attempts = FuturesUnordered::new();
        for member in self.options.members.iter().cloned() {
            let name = member.name().to_owned();
            let attempt = Connection::open(member, self);
            attempts.push(async move { attempt.await.map_err(|error| (name, error)) });
        }
        if attempts.is_empty() {
            return Err(MoveError::Obstacle(
                "the cluster follows another one, and this member lacks --follow".to_owned(),
            ));
        }

        let mut deadline = Instant::now() + self.patience;
        // The connection to use if no member with the preferred role answers.
        let mut fallback = None;
        let mut failures = Vec::new();
        let mut is_login_refused = false;
        while let Ok(Some(attempt)) = timeout_at(deadline, attempts.next()).await {
            match attempt {
                Err((name, error)) => {
                    is_login_refused |= matches!(error, MoveError::LoginRefused(_));
                    failures.push(format!("{name}: {error}"));
                }
                // A member of another cluster never replaces an earlier fallback.
                Ok(found) if self.check(&found).is_err() => fallback = fallback.or(Some(found)),
                Ok(found) if found.was_leader() == wants_leader => return Ok(found.into()),
                Ok(found) => {
                    // It will do, so a member with the preferred role gets only a little more time.
                    fallback = Some(found);
                    deadline = deadline.min(Instant::now() + self.patience / 10);
                }
            }
        }
        if let Some(connection) = fallback {
            return Ok(Arc::new(connection));
        }

        failures.sort();
        if !attempts.is_empty() {
            failures.push(format!("no answer within {:?}", self.patience));
        }
        let text = format!("no member of the source serves: {}", failures.join("; "));
        Err(if is_login_refused { MoveError::LoginRefused(text) } else { MoveError::NotSent(text) })
    }

    /// Fails if a connection leads to another cluster than the source.
    pub fn check(&self, connection: &Connection) -> Result<(), MoveError> {
        let expected = self.cluster_id.load(Ordering::Relaxed);
        let found = connection.header().cluster_id;
        if expected == 0 || expected == found {
            return Ok(());
        }
        let name = connection.member.name();
        Err(MoveError::OtherCluster(format!(
            "expected the cluster {expected:x} at {name}, found {found:x}. Either --follow is wrong, or the \
             source was restored or started anew, and this cluster may have the last copy of its data"
        )))
    }

    /// The shared connection, whatever its cluster. It is opened if necessary.
    pub async fn shared_unchecked(&self) -> Result<Arc<Connection>, MoveError> {
        if let Some(connection) = self.current() {
            return Ok(connection);
        }
        let mut failure = self.opening.lock().await;
        // For this long, callers get the last error again. A wrong password waits longer, because
        // each login costs every member of the source a hash of the password.
        let pause = |error: &MoveError| {
            let is_wrong_password = error.to_string().contains(errors::AUTH_FAILED.text);
            if is_wrong_password { self.patience } else { self.patience / 30 }
        };
        // Another caller may have made an attempt while this one waited for the lock.
        match (self.current(), &*failure) {
            (Some(connection), _) => return Ok(connection),
            (None, Some((at, error))) if at.elapsed() < pause(error) => return Err(error.clone()),
            _ => {}
        }

        let opened = self.open(Prefer::Leader).await;
        *self.lock() = opened.clone().ok();
        *failure = opened.clone().err().map(|error| (Instant::now(), error));
        opened
    }

    /// The shared connection to the source.
    pub async fn shared_checked(&self) -> Result<Arc<Connection>, MoveError> {
        let connection = self.shared_unchecked().await?;
        if let Err(error) = self.check(&connection) {
            self.forget(&connection);
            return Err(error);
        }
        Ok(connection)
    }

    /// The shared connection to the source, if it is open. This is for changes. Their sender has
    /// just checked that the phase of the move allows them, and that check would grow old while a
    /// connection was being opened.
    pub fn shared_if_open(&self) -> Result<Arc<Connection>, MoveError> {
        let Some(connection) = self.current() else {
            return Err(MoveError::NotSent("the connection to the source is lost".to_owned()));
        };
        self.check(&connection)?;
        Ok(connection)
    }

    /// Waits for an answer. If the member seems to be lost, the next call opens a new connection.
    pub async fn answer<T>(
        &self,
        connection: &Arc<Connection>,
        limit: Duration,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, MoveError> {
        let mut result = match timeout(limit, answer).await {
            Ok(answer) => answer.map_err(error_of),
            Err(_) => Err(MoveError::Unavailable(format!("no answer within {limit:?}"))),
        };
        if let Err(MoveError::NotSent(text) | MoveError::LoginRefused(text) | MoveError::Unavailable(text)) =
            &mut result
        {
            *text = format!("{}: {text}", connection.member.name());
            self.forget(connection);
        }
        result
    }

    fn current(&self) -> Option<Arc<Connection>> {
        self.lock().clone()
    }

    /// Makes the next call open a new shared connection, if that is still this one.
    pub fn forget(&self, connection: &Arc<Connection>) {
        self.lock().take_if(|shared| Arc::ptr_eq(shared, connection));
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Connection>>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Classifies the error of a call. The distinction that matters most is between `NotSent`, after
/// which a change may be sent again, and `Unavailable`, after which it may still take effect.
pub fn error_of(status: Status) -> MoveError {
    // An error of the connection has causes, while one that the server has sent has only a message.
    let causes: Vec<_> = std::iter::successors(status.source(), |error| (*error).source()).collect();
    let text = causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string);
    let is_any = |known: &[errors::ApiError]| known.iter().any(|error| error.text == text);

    let is_login_refused = is_any(&[errors::USER_EMPTY, errors::PERMISSION_DENIED, errors::AUTH_FAILED]);
    let is_token_outdated = is_any(&[errors::INVALID_AUTH_TOKEN, errors::AUTH_OLD_REVISION]);
    let cannot_serve =
        is_any(&[errors::NO_LEADER, errors::NOT_CAPABLE, errors::LEARNER]) || text == PROPOSAL_DROPPED;
    let has_not_arrived = causes.iter().any(|cause| is_before_sending(*cause));
    let is_fenced = is_any(&[errors::CORRUPT]) || text.ends_with(FENCED);
    let leaves_outcome_open = !causes.is_empty()
        || matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Unknown | Code::Internal
        );

    if is_login_refused {
        MoveError::LoginRefused(format!(
            "{text}; --follow-user or --follow-cert-file must name a user with the role root"
        ))
    } else if is_token_outdated || cannot_serve || has_not_arrived {
        MoveError::NotSent(text)
    } else if is_fenced {
        MoveError::Fenced
    } else if leaves_outcome_open {
        MoveError::Unavailable(text)
    } else {
        MoveError::Rejected(status.code().into(), text)
    }
}

/// Whether an error proves that the server has not seen the request (RFC 9113, section 8.7).
fn is_before_sending(cause: &(dyn Error + 'static)) -> bool {
    let is_unread = |error: &h2::Error| {
        error.is_remote() && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
    };
    cause.is::<tonic::ConnectError>() || cause.downcast_ref().is_some_and(is_unread)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_etcd_has_not_proposed_may_be_repeated() {
        let dropped = error_of(Status::unknown("raft proposal dropped"));
        assert!(matches!(dropped, MoveError::NotSent(_)), "{dropped:?}");
        for text in ["etcdserver: request timed out", "etcdserver: leader changed"] {
            assert_eq!(error_of(Status::unavailable(text)), MoveError::Unavailable(text.to_owned()));
        }
    }
}
