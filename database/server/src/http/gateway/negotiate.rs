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
        // The result of the login; `None` if the request has no ticket.
        let login = match field.filter(|field| Negotiated::is_offer(field)) {
            Some(offer) => Some(self.log_in(offer, deadline).await),
            None => None,
        };
        // Many clients show their ticket only after the status 401 with the bare scheme.
        let challenge = if login.is_some() { Negotiated::REJECTION } else { Negotiated::SCHEME };
        let is_login = method == Some(RpcMethod::Authenticate);
        let (answer, reply) = match login {
            Some(Ok(login)) if is_login => (
                Answer::Whole(StatusCode::OK, json!({ "token": login.token }).to_string()),
                Some(login.reply),
            ),
            Some(Ok(login)) => {
                metadata.token = Some(login.token.into());
                (self.call(path, metadata, deadline, input).await, Some(login.reply))
            }
            Some(Err(status)) if status.code() == Code::Unauthenticated => {
                self.dispatch.reject(RpcMethod::Authenticate, &status);
                (Answer::refusal(&status, false), None)
            }
            // Any other failure refuses the request too, with one exception: while authentication
            // is disabled, a request for another method than Authenticate needs no login.
            Some(Err(status)) if is_login || status.message() != AUTH_NOT_ENABLED.text => {
                (Answer::refusal(&status, false), None)
            }
            // The call runs without a ticket. If it needs a user, the status 401 asks for one.
            Some(Err(_)) | None => match self.call(path, metadata, deadline, input).await {
                Answer::Whole(_, error) if lacks_user(&error) => {
                    (Answer::Whole(StatusCode::UNAUTHORIZED, error), None)
                }
                answer => (answer, None),
            },
        };

        let mut response = answer.into_response();
        let is_refused = response.status() == StatusCode::UNAUTHORIZED;
        let challenge = if is_refused { Some(challenge.to_owned()) } else { reply };
        if let Some(challenge) = challenge.and_then(|challenge| HeaderValue::try_from(challenge).ok()) {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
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

/// Whether a JSON object is the error of a call that needs a user and has none.
fn lacks_user(error: &str) -> bool {
    error == unary_error(&USER_EMPTY.status()) || error == super::stream_error(&USER_EMPTY.status())
}
