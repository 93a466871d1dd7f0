//! `Authorization: Negotiate` (RFC 4559): a request with a Kerberos ticket logs in, and then runs
//! with the token of that login.
//!
//! The *offer* is the client's `Authorization` field with the ticket. The server answers in
//! `WWW-Authenticate`: with a *challenge* if the status is 401, and otherwise with the *reply* of a
//! successful login, which proves the member to the client.

use ::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use serde_json::json;
use synod_api::RpcMethod;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use super::metadata::Metadata;
use super::{Answer, Gateway, find, unary_error};
use crate::api::errors::{AUTH_NOT_ENABLED, USER_EMPTY, deadline_exceeded};
use crate::http::plain::{Body, Input};
use crate::member_api::{MemberApi, Negotiated};

impl<B: MemberApi> Gateway<B> {
    /// Answers a request at a member that takes tickets.
    pub(super) async fn negotiate(
        &self,
        path: &str,
        headers: &HeaderMap,
        deadline: Option<Instant>,
        input: Input,
    ) -> Response<Body> {
        let mut metadata = Metadata::read(headers);
        let method = find(path);
        // A browser shows its user's ticket for the pages of any site. So the ticket is ignored in
        // a request from a page, which has an `Origin`.
        if method.is_none() || headers.contains_key(header::ORIGIN) {
            return self.call(path, metadata, deadline, input).await.into_response();
        }

        let field = headers.get(header::AUTHORIZATION).and_then(|field| field.to_str().ok());
        let Some(offer) = field.filter(|field| Negotiated::is_offer(field)) else {
            let answer = self.call(path, metadata, deadline, input).await;
            // Many clients show their ticket only after the status 401 with the bare scheme.
            return respond(ask_for_missing_user(answer), Negotiated::SCHEME, None);
        };

        let is_login = method == Some(RpcMethod::Authenticate);
        let (answer, reply) = match self.log_in(offer, deadline).await {
            Ok(login) if is_login => {
                let body = json!({ "token": login.token }).to_string();
                (Answer::Whole(StatusCode::OK, body), Some(login.reply))
            }
            Ok(login) => {
                metadata.token = Some(login.token.into());
                (self.call(path, metadata, deadline, input).await, Some(login.reply))
            }
            Err(status) if status.code() == Code::Unauthenticated => {
                self.dispatch.reject(RpcMethod::Authenticate, &status);
                (Answer::refusal(&status), None)
            }
            // While authentication is disabled, other methods than Authenticate need no login.
            Err(status) if !is_login && status.message() == AUTH_NOT_ENABLED.text => {
                let answer = self.call(path, metadata, deadline, input).await;
                (ask_for_missing_user(answer), None)
            }
            Err(status) => (Answer::refusal(&status), None),
        };
        respond(answer, Negotiated::REJECTION, reply)
    }

    async fn log_in(&self, offer: &str, deadline: Option<Instant>) -> Result<Negotiated, Status> {
        let login = self.dispatch.edge.backend.negotiate(offer);
        let login = match deadline {
            Some(deadline) => timeout_at(deadline, login).await.map_err(|_| deadline_exceeded())?,
            None => login.await,
        };
        Ok(login?)
    }
}

/// The response for an answer. Its `WWW-Authenticate` is the `challenge` if the status is 401, and
/// otherwise the `reply`, if there is one.
fn respond(answer: Answer, challenge: &str, reply: Option<String>) -> Response<Body> {
    let mut response = answer.into_response();
    let is_refused = response.status() == StatusCode::UNAUTHORIZED;
    let field = if is_refused { Some(challenge.to_owned()) } else { reply };
    if let Some(field) = field.and_then(|field| HeaderValue::try_from(field).ok()) {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, field);
    }
    response
}

/// Gives the status 401, which asks for a ticket, to a call that has failed for lack of a user.
fn ask_for_missing_user(answer: Answer) -> Answer {
    match answer {
        Answer::Whole(_, error) if lacks_user(&error) => Answer::Whole(StatusCode::UNAUTHORIZED, error),
        answer => answer,
    }
}

/// Whether a JSON object is the error of a call that needs a user and has none.
fn lacks_user(error: &str) -> bool {
    error == unary_error(&USER_EMPTY.status()) || error == super::stream_error(&USER_EMPTY.status())
}
