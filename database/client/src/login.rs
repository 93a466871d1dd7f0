//! The client's user: a password or a ticket is exchanged for a token, which all calls carry.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::LocalBoxFuture;
use synod_api::etcdserverpb::AuthenticateRequest;
use synod_api::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Status, transport};

use crate::{Endpoint, errors, kerberos};

/// A connection whose calls carry the user's token.
pub type Channel = InterceptedService<transport::Channel, Token>;

/// A function that sends a request on a connection. It keeps the response for its caller, and
/// returns only whether the call has succeeded.
pub type Attempt<'a> = dyn Fn(Channel) -> LocalBoxFuture<'a, Result<(), Status>> + 'a;

/// A user with a password, a token or Kerberos tickets.
#[derive(Clone)]
pub struct User {
    proof: Proof,
    /// The token of the last login. It is reused, because a server spends some 100 ms on checking a
    /// password.
    last_token: Arc<Mutex<Option<Token>>>,
}

#[derive(Clone)]
enum Proof {
    Password(AuthenticateRequest),
    Token(String),
    /// Kerberos tickets, with the members' principal if that does not follow from their host names.
    Tickets(Option<String>),
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut user = f.debug_struct("User");
        if let Proof::Password(login) = &self.proof {
            user.field("name", &login.name);
        }
        user.finish_non_exhaustive()
    }
}

impl User {
    /// A user who has not logged in yet.
    pub fn new(name: impl Into<String>, password: impl Into<String>) -> Self {
        let login = AuthenticateRequest { name: name.into(), password: password.into() };
        User { proof: Proof::Password(login), last_token: Arc::default() }
    }

    /// A user who has a token from elsewhere, and never logs in.
    pub fn with_token(token: impl Into<String>) -> Self {
        User { proof: Proof::Token(token.into()), last_token: Arc::default() }
    }

    /// The user of the tickets that `kinit` has saved. `service` is the members' principal, by
    /// default `HTTP/HOST`.
    pub fn with_tickets(service: Option<String>) -> Self {
        User { proof: Proof::Tickets(service), last_token: Arc::default() }
    }

    fn last_token(&self) -> MutexGuard<'_, Option<Token>> {
        self.last_token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs in and returns the token, or returns the one that the user has given. `None` if
    /// authentication is disabled.
    pub async fn token(
        &self,
        channel: transport::Channel,
        endpoint: &Endpoint,
    ) -> Result<Option<String>, Status> {
        let request = match &self.proof {
            Proof::Password(login) => login.clone(),
            Proof::Token(token) => return Ok(Some(token.clone())),
            Proof::Tickets(service) => {
                let host =
                    endpoint.authority().rsplit_once(':').map_or(endpoint.authority(), |(host, _)| host);
                let offer = kerberos::offer(service.as_deref(), host.trim_matches(['[', ']'])).await;
                AuthenticateRequest { name: String::new(), password: offer.map_err(Status::unauthenticated)? }
            }
        };
        match AuthClient::new(channel).authenticate(request).await {
            Ok(response) => Ok(Some(response.into_inner().token)),
            Err(status) if status.message() == errors::AUTH_NOT_ENABLED => Ok(None),
            // An older server, which has no authentication.
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(status),
        }
    }
}

/// Adds the token to each call, if there is one.
#[derive(Clone, Debug, Default)]
pub struct Token(Option<MetadataValue<Ascii>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// A connection whose calls carry a token from an earlier login.
pub fn with_token(channel: transport::Channel, token: MetadataValue<Ascii>) -> Channel {
    InterceptedService::new(channel, Token(Some(token)))
}

/// Logs in on a new connection.
pub async fn log_in(
    channel: transport::Channel,
    endpoint: &Endpoint,
    user: Option<&User>,
) -> Result<Channel, Status> {
    let Some(user) = user else { return Ok(InterceptedService::new(channel, Token(None))) };
    let token = user.token(channel.clone(), endpoint).await?;
    let token = token.map(|token| token.parse()).transpose();
    let token = Token(token.map_err(|_| Status::internal("the server's token is not valid text"))?);
    *user.last_token() = Some(token.clone());
    Ok(InterceptedService::new(channel, token))
}

/// Whether a server's error says that the token is missing or no longer valid.
pub fn is_cured_by_login(error: &str) -> bool {
    [errors::INVALID_AUTH_TOKEN, errors::AUTH_OLD_REVISION, errors::USER_EMPTY].contains(&error)
}

/// Sends a request with the last token, and logs in if there is none or the server refuses it.
pub async fn call(
    channel: transport::Channel,
    endpoint: &Endpoint,
    user: Option<&User>,
    send: &Attempt<'_>,
) -> Result<(), Status> {
    if let Some(token) = user.and_then(|user| user.last_token().clone()) {
        match send(InterceptedService::new(channel.clone(), token)).await {
            Err(status) if is_cured_by_login(status.message()) => {}
            answer => return answer,
        }
    }
    let channel = log_in(channel, endpoint, user).await?;
    send(channel).await
}
