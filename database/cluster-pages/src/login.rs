//! Who a visitor is, and which routes that visitor may use.
//!
//! The cookie stands for a token of the cluster (see `sessions.rs`). That token is checked with
//! every request, and a changed password or role takes effect at once. Members check the calls that
//! are made for a visitor once more. But no member sees a request for the data that the pages keep
//! for all visitors, so only this module guards it: recordings, and the members' last answers to
//! the Cluster page.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use synod_server::api::errors::AUTH_FAILED;
use synod_server::member_api::{Caller, Credentials, MemberApi as _, Need, Negotiated, RequestError};
use synod_web::{Admission, Answer, Error, Reply, Request, Routes};
use tokio::time::timeout;
use tonic::Status;

use super::connections::Token;
use super::errors::{login_required, of_status};
use super::members::Members;

/// The longest wait for a leader, which an unknown token and a login need.
const CHECK_TIME_MAX: Duration = Duration::from_secs(3);
/// The longest wait for a member that must catch up before it knows whether there are users.
const CATCH_UP_TIME_MAX: Duration = Duration::from_millis(150);

/// The sender of a request. The default is an unknown visitor, who has no token and is not root.
#[derive(Clone, Default)]
pub struct Visitor {
    /// The user's name. `None` in a cluster without users, and for an unknown visitor.
    pub name: Option<String>,
    pub token: Token,
    /// Whether the visitor has the role root, or the cluster has no users.
    pub is_root: bool,
}

impl Visitor {
    /// Identifies the sender of a request.
    pub async fn of(request: &Request, members: &Members) -> Result<Visitor, Error> {
        let anybody = Visitor { is_root: true, ..Visitor::default() };
        // An open cluster is one that is known to have no users.
        if members.local.is_open() {
            return Ok(anybody);
        }

        let backend = members.best_local()?;
        // `request.token` is the value of the cookie, which names a session.
        let token: Token = request.token.as_ref().and_then(|name| members.sessions.token(name)?.parse().ok());
        let text = token.as_ref().map(|token| token.as_bytes().to_vec().into());
        let credentials = Credentials { token: text, common_name: None };
        let patience = if backend.has_users() { CHECK_TIME_MAX } else { CATCH_UP_TIME_MAX };
        let name = match timeout(patience, backend.identify(credentials.clone(), Need::User)).await {
            Ok(Ok(Caller::User { name, .. })) => name,
            // A call that needs a user passes without one only while authentication is disabled.
            Ok(Ok(_)) => return Ok(anybody),
            Ok(Err(RequestError::Auth(_))) => return Err(login_required()),
            // The member knows no users, but its state may be old. Until it has caught up, the
            // visitor sees only the status, which a member tells everybody.
            _ if !backend.has_users() => return Ok(Visitor::default()),
            _ => return Err(no_leader()),
        };
        let is_root = matches!(timeout(patience, backend.identify(credentials, Need::Root)).await, Ok(Ok(_)));
        Ok(Visitor { name: Some(name), token, is_root })
    }

    /// Identifies the sender of a request for the status. Without a leader a login may be
    /// impossible to check. The sender is then an unknown visitor, and sees what `synod status`
    /// tells everybody.
    pub async fn for_status(request: &Request, members: &Members) -> Result<Visitor, Error> {
        if !has_outage(members) {
            return Visitor::of(request, members).await;
        }
        let known = timeout(CATCH_UP_TIME_MAX, Visitor::of(request, members)).await;
        Ok(known.ok().and_then(Result::ok).unwrap_or_default())
    }

    /// Fails unless the visitor may do everything.
    pub fn require_root(&self) -> Result<(), Error> {
        match &self.name {
            _ if self.is_root => Ok(()),
            Some(name) => {
                Err(Error::new(403, format!("this needs the role root, which {name} does not have")))
            }
            // The visitor is unknown, because the member cannot tell yet whether there are users.
            None => Err(Error::new(503, "this member has restarted, and waits for a leader")),
        }
    }
}

/// Whether members run in this process, and none of them knows a leader.
fn has_outage(members: &Members) -> bool {
    members.best_local().is_ok_and(|backend| backend.position().leader.is_none())
}

/// Whether a request only reads the status of the cluster or of a member.
pub fn is_for_status(request: &Request) -> bool {
    let (method, path) = request.route();
    method == "GET" && matches!(path[..], ["cluster"] | ["members", _])
}

fn no_leader() -> Error {
    Error::new(
        503,
        "a login cannot be checked without a leader; the Cluster page shows the status without one",
    )
}

/// The route `/api/login`, and the guard of all other routes.
pub struct Login(pub Arc<Members>);

impl Login {
    /// Who the visitor is, and which ways to log in there are at the moment.
    async fn describe(&self, request: &Request) -> Reply {
        let user = Visitor::for_status(request, &self.0).await.ok().and_then(|visitor| visitor.name);
        let mut answer = json!({ "user": user, "open": self.0.local.is_open() });
        if has_outage(&self.0) {
            answer["outage"] = true.into();
        }
        if self.0.local.backends().iter().any(|backend| backend.takes_tickets()) {
            answer["kerberos"] = true.into();
        }
        Reply::json(answer)
    }

    fn begin_session(&self, user: &str, token: String) -> Result<Reply, Error> {
        let session = self.0.sessions.begin(token)?;
        Ok(Reply::json(json!({ "user": user })).with_token(Some(session)))
    }

    async fn log_in(&self, request: &Request) -> Result<Reply, Error> {
        let body = request.json()?;
        let (Some(name), Some(password)) = (body["name"].as_str(), body["password"].as_str()) else {
            return Err(Error::bad("expected a name and a password"));
        };
        let backend = self.0.best_local()?;
        if backend.position().leader.is_none() {
            return Err(no_leader());
        }
        match backend.log_in(name.to_owned(), password.to_owned()).await.map_err(Status::from) {
            Ok(token) => self.begin_session(name, token),
            Err(status) if status.message() == AUTH_FAILED.text => {
                Err(Error::new(401, "the name or the password is wrong"))
            }
            Err(status) => Err(of_status(status)),
        }
    }

    /// Logs in with the Kerberos ticket that a browser sends after the status 401.
    async fn negotiate(&self, request: &Request) -> Result<Reply, Error> {
        let backend = self.0.best_local()?;
        if !backend.takes_tickets() {
            return Err(Error::new(404, "this member has no --kerberos-keytab"));
        }
        // For this route, `request.token` is the value of the header `Authorization`.
        let Some(offer) = request.token.as_ref().filter(|field| Negotiated::is_offer(field)) else {
            let advice = "the browser has sent no ticket; run kinit, and allow Kerberos for this site. \
                          Chromium with a new profile may also need a restart";
            return Err(Error::new(401, advice).with("challenge", Negotiated::SCHEME));
        };
        if backend.position().leader.is_none() {
            return Err(no_leader());
        }
        match backend.negotiate(offer).await.map_err(Status::from) {
            Ok(login) => self.begin_session(&login.user, login.token),
            Err(status) if status.code() == tonic::Code::Unauthenticated => {
                Err(Error::new(401, status.message().trim_start_matches("synod: "))
                    .with("challenge", Negotiated::REJECTION))
            }
            Err(status) => Err(of_status(status)),
        }
    }
}

impl Routes for Login {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            match request.route() {
                ("GET", path) if path.len() == 1 => Ok(self.describe(&request).await),
                ("POST", path) if path.len() == 1 => self.log_in(&request).await,
                ("POST", path) if path[1..] == ["negotiate"] => self.negotiate(&request).await,
                ("DELETE", path) if path.len() == 1 => {
                    if let Some(name) = &request.token {
                        self.0.sessions.end(name);
                    }
                    Ok(Reply::json(json!({})).with_token(None))
                }
                _ => Err(request.unknown()),
            }
        })
    }

    fn admit(self: Arc<Self>, request: &Request) -> Admission {
        let request = request.clone();
        Box::pin(async move {
            let (_, path) = request.route();
            match path[..] {
                ["login"] | ["login", "negotiate"] => Ok(()),
                _ if is_for_status(&request) => Visitor::for_status(&request, &self.0).await.map(drop),
                // These routes heed the permissions of each user. All others need root, because the
                // runs that the site shows include recordings, which name the keys of every client.
                ["cluster" | "members" | "keys" | "key", ..] => {
                    Visitor::of(&request, &self.0).await.map(drop)
                }
                _ => Visitor::of(&request, &self.0).await?.require_root(),
            }
        })
    }
}
