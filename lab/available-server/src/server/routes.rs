//! The HTTP routes of a node. `docs/teach/available-store.md` describes them.

mod data;

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{
    ALLOW, AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use percent_encoding::percent_decode_str;
use synod_available::{Command, Refusal, Reply, Store, VALUE_BYTES_MAX};
use synod_run::{Node, Warning};
use synod_storage::kv::FjallViews;
use synod_transport::host::Host;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::metrics::{self, Metrics};
use super::settings::Settings;
use crate::access::Token;
use crate::protocol::{CONTEXT, Kind, MULTIPART, Member, Stage, Status, join_parts, parse_node};
use crate::secret::{Signer, random};

/// The bodies of all requests that are being received or worked on.
const BODIES_BYTES_MAX: usize = 32 << 20;
/// The machine ends a request sooner, unless its disk hangs.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(6);
const ROUTES: &str = "/kv/KEY, /counters/KEY, /sets/KEY, /keys, /replica/KEY, /health, /status, /metrics, \
                      /members/ID/leave or /members/ID/remove";
const NO_ORDER: &str = "it has no order of writes; X-Context says what a write replaces";

type Response = http::Response<Full<Bytes>>;

pub struct Service {
    pub node: Node<Store>,
    engine: FjallViews,
    group: String,
    signer: Signer,
    is_loopback: bool,
    token: Option<Token>,
    bodies: Semaphore,
    metrics: Metrics,
    seed_warnings: Mutex<Vec<String>>,
}

/// A response that says what is wrong.
struct Problem {
    status: StatusCode,
    text: String,
    header: Option<(HeaderName, &'static str)>,
}

impl Service {
    pub fn new(
        node: Node<Store>,
        engine: FjallViews,
        group: String,
        signer: Signer,
        settings: Settings,
    ) -> Self {
        Service {
            node,
            engine,
            group,
            signer,
            is_loopback: settings.listen.ip().is_loopback(),
            token: settings.token,
            bodies: Semaphore::new(BODIES_BYTES_MAX),
            metrics: Metrics::new(),
            seed_warnings: Mutex::default(),
        }
    }

    /// The warnings that need no answer of the machine.
    pub fn warnings(&self) -> Vec<String> {
        let of_seeds = self.seed_warnings.lock().expect("nothing panics with the lock").clone();
        self.node.warnings().iter().map(ToString::to_string).chain(of_seeds).collect()
    }

    pub fn set_seed_warnings(&self, warnings: Vec<String>) {
        *self.seed_warnings.lock().expect("nothing panics with the lock") = warnings;
    }

    pub async fn call(&self, command: Command) -> Result<Reply, synod_run::Error> {
        let replies = self.node.send(command)?;
        let reply = tokio::time::timeout(ANSWER_WAIT_MAX, replies.next()).await;
        reply.unwrap_or(Err(synod_run::Error::TimedOut(ANSWER_WAIT_MAX)))
    }

    pub async fn status(&self) -> Result<Status, synod_run::Error> {
        let reply = self.call(Command::Status).await?;
        let Reply::Status(status) = reply else { unreachable!("expected a status, found {reply:?}") };
        let member = |member: &synod_available::MemberStatus| Member {
            node: member.node.0,
            stage: Stage::of(Some(member.stage)),
            is_up: member.is_up,
            partitions: member.partitions,
        };
        let mut status = Status {
            group: self.group.clone(),
            secret_check: self.signer.check(),
            node: status.node.0,
            peer_address: self.node.advertised_address(),
            stage: Stage::of(status.stage),
            replicas: status.replicas,
            members: status.members.iter().map(member).collect(),
            keys: status.keys,
            keys_to_hand_over: status.keys_to_hand_over,
            partitions_awaited: status.partitions_awaited,
            warnings: self.warnings(),
            counters: self
                .node
                .counters()
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
        };
        status.warnings.extend(status.shortage());
        Ok(status)
    }

    pub async fn respond(&self, request: http::Request<Incoming>) -> Response {
        let ((head, body), began) = (request.into_parts(), Instant::now());
        let response = self.route(&head, body).await.unwrap_or_else(|Problem { status, text, header }| {
            let mut response = line(status, &text);
            response
                .headers_mut()
                .extend(header.map(|(name, value)| (name, HeaderValue::from_static(value))));
            response
        });
        self.metrics.observe(name_of(&head), response.status().as_u16(), began.elapsed());
        response
    }

    async fn route(&self, head: &Parts, body: Incoming) -> Result<Response, Problem> {
        self.refuse_pages(head)?;
        let path = head.uri.path();
        // It needs the secret, whose proof takes the place of the token.
        if let Some((node, how)) = path.strip_prefix("/members/").and_then(|rest| rest.split_once('/')) {
            return self.dismiss(node, how, head).await;
        }
        let is_read = [Method::GET, Method::HEAD].contains(&head.method);
        if path != "/health" {
            self.check_token(head).and_then(|()| refuse_conditions(head, is_read))?;
        }
        match path.strip_prefix('/').and_then(|rest| rest.split_once('/')) {
            Some(("kv", key)) => {
                let (key, (r, w)) = (parse_key(Kind::Value, key)?, quorums(head)?);
                match head.method {
                    _ if is_read => self.answer(&key, Command::Get { key: key.clone(), r }).await,
                    Method::PUT => self.put(key, w, head, body).await,
                    Method::DELETE => self.delete(key, r, w, head).await,
                    _ => Err(Problem::method(head, "GET, HEAD, PUT, DELETE")),
                }
            }
            Some(("counters", name)) => self.merging(Kind::Counter, name, head, body).await,
            Some(("sets", name)) => self.merging(Kind::Set, name, head, body).await,
            Some(("replica", key)) if is_read => {
                let key = parse_key(Kind::Value, key)?;
                self.answer(&key, Command::Peek { key: key.clone() }).await
            }
            Some(("replica", _)) => Err(Problem::method(head, "GET, HEAD")),
            _ => match path {
                "/health" | "/status" | "/metrics" | "/keys" if !is_read => {
                    Err(Problem::method(head, "GET, HEAD"))
                }
                "/health" => match self.health().await {
                    Ok(()) => Ok(line(StatusCode::OK, "ok")),
                    Err(reason) => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, reason)),
                },
                "/status" => Ok(json(&self.status().await?)),
                "/metrics" => {
                    let (status, health) = tokio::join!(self.status(), self.health());
                    let text = self.metrics.encode(status.ok().as_ref(), health.is_ok());
                    Ok(content(StatusCode::OK, HeaderValue::from_static(metrics::MEDIA_TYPE), text.into()))
                }
                "/keys" => self.list(head).await,
                _ => Err(Problem::unknown_route()),
            },
        }
    }

    fn check_token(&self, head: &Parts) -> Result<(), Problem> {
        let header = || head.headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        if self.token.as_ref().is_none_or(|token| token.admits(header())) {
            return Ok(());
        }
        let text = "expected the token of this node, in the header `Authorization: Bearer TOKEN`".to_owned();
        Err(Problem { status: StatusCode::UNAUTHORIZED, text, header: Some((WWW_AUTHENTICATE, "Bearer")) })
    }

    /// A page in a browser can send requests to the loopback address, also under a name of its own.
    fn refuse_pages(&self, head: &Parts) -> Result<(), Problem> {
        if head.headers.contains_key(ORIGIN) {
            return Err(Problem::new(StatusCode::FORBIDDEN, "web pages may not use this store"));
        }
        let is_local = |host: &HeaderValue| host.to_str().is_ok_and(|host| Host::of(host).is_literal());
        if self.is_loopback && !head.headers.get(HOST).is_none_or(is_local) {
            let text =
                "expected `localhost` or an IP address as the host, since this node listens on loopback";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, text));
        }
        Ok(())
    }

    async fn put(
        &self,
        key: Bytes,
        w: Option<u8>,
        head: &Parts,
        body: Incoming,
    ) -> Result<Response, Problem> {
        let context = self.context(&key, head)?.unwrap_or_default();
        let (value, _room) = self.receive(body).await?;
        self.answer(&key, Command::Put { key: key.clone(), value, context, w }).await
    }

    /// A body, and the room that it takes.
    async fn receive(&self, mut body: Incoming) -> Result<(Bytes, SemaphorePermit<'_>), Problem> {
        if body.size_hint().lower() > VALUE_BYTES_MAX as u64 {
            return Err(Refusal::ValueTooLarge.into());
        }
        // Only bytes that have arrived take room, so that slow clients do not keep others out.
        let take = |bytes: usize| self.bodies.try_acquire_many(bytes as u32).map_err(|_| Refusal::Overloaded);
        let (mut value, mut room) = (Vec::new(), take(0)?);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| Problem::bad(format!("cannot read the value: {error}")))?;
            let data = frame.into_data().unwrap_or_default();
            if value.len() + data.len() > VALUE_BYTES_MAX {
                return Err(Refusal::ValueTooLarge.into());
            }
            room.merge(take(data.len())?);
            value.extend_from_slice(&data);
        }
        Ok((value.into(), room))
    }

    /// Without a context it deletes what a read finds, as Riak does.
    async fn delete(
        &self,
        key: Bytes,
        r: Option<u8>,
        w: Option<u8>,
        head: &Parts,
    ) -> Result<Response, Problem> {
        let context = match self.context(&key, head)? {
            Some(context) => context,
            None => match self.call(Command::Get { key: key.clone(), r }).await? {
                Reply::Values { values, context } if !values.is_empty() => context,
                other => return self.render(&key, other),
            },
        };
        self.answer(&key, Command::Delete { key: key.clone(), context, w }).await
    }

    fn context(&self, key: &[u8], head: &Parts) -> Result<Option<Bytes>, Problem> {
        let Some(header) = head.headers.get(CONTEXT).filter(|header| !header.is_empty()) else {
            return Ok(None);
        };
        Ok(Some(self.signer.open(key, header.as_bytes()).ok_or(Refusal::BadContext)?))
    }

    async fn dismiss(&self, node: &str, how: &str, head: &Parts) -> Result<Response, Problem> {
        let command = match (how, head.uri.query()) {
            ("leave", None) => Command::Leave,
            ("remove", None) => Command::Remove,
            ("remove", Some("force=true")) => Command::ForceRemove,
            ("leave" | "remove", Some(query)) => {
                return Err(Problem::bad(format!(
                    "expected no parameter, or force=true for remove, found `{query}`"
                )));
            }
            _ => return Err(Problem::unknown_route()),
        };
        if head.method != Method::POST {
            return Err(Problem::method(head, "POST"));
        }
        let proof = head.headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        if !self.signer.authorizes(head.uri.path(), proof) {
            let text = format!(
                "expected proof of the secret; run `synod available {how}` with the nodes' --secret-file"
            );
            return Err(Problem::new(StatusCode::FORBIDDEN, text));
        }
        self.answer(&[], command(parse_node(node).map_err(Problem::bad)?)).await
    }

    /// It judges this node, and no key: a balancer must not drop all nodes because a few are down.
    async fn health(&self) -> Result<(), String> {
        if let Some(trouble) = self.engine.trouble() {
            return Err(format!("the engine fails at {}: {}", trouble.doing, trouble.cause));
        }
        if self.node.warnings().contains(&Warning::SlowDisk) {
            return Err(Warning::SlowDisk.to_string());
        }
        let status = self.status().await.map_err(|error| error.to_string())?;
        if !status.ring().any(|member| member.node == status.node) {
            return Err(format!("this node is {}", status.stage.name()));
        }
        let needed = status.ring().count().min(status.replicas.into()) / 2 + 1;
        let found = status.ring().filter(|member| member.is_up).count();
        if found < needed {
            return Err(format!(
                "this node reaches {found} of the {needed} members that the default quorum needs"
            ));
        }
        let read = self.answer(&[], Command::Peek { key: Bytes::from_static(b"health") }).await;
        read.map(drop).map_err(|problem| format!("a read of this node's own records fails: {}", problem.text))
    }

    async fn answer(&self, key: &[u8], command: Command) -> Result<Response, Problem> {
        self.render(key, self.call(command).await?)
    }

    fn render(&self, key: &[u8], reply: Reply) -> Result<Response, Problem> {
        let (mut response, context) = match reply {
            Reply::Values { values, context } => (siblings(&values), context),
            Reply::Written { context, is_sloppy } => {
                let mut response = Response::default();
                *response.status_mut() = StatusCode::NO_CONTENT;
                if is_sloppy {
                    response.headers_mut().insert("x-sloppy", HeaderValue::from_static("true"));
                }
                (response, context.unwrap_or_default())
            }
            Reply::Accepted => return Ok(line(StatusCode::ACCEPTED, "accepted")),
            Reply::Refused(refusal) => return Err(refusal.into()),
            Reply::TimedOut => {
                let text = "too few replicas have answered in time; a write may still take effect";
                return Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, text));
            }
            other => unreachable!("expected the reply to a read, a write or a dismissal, found {other:?}"),
        };
        if !context.is_empty() {
            response.headers_mut().insert(CONTEXT, ascii(self.signer.seal(key, &context)));
        }
        Ok(response)
    }
}

/// The label of a request in the metrics, of which there are few.
fn name_of(head: &Parts) -> &'static str {
    match (head.uri.path().split('/').nth(1), &head.method) {
        (Some("kv" | "counters" | "sets"), &Method::GET | &Method::HEAD) => "read",
        (Some("kv" | "counters" | "sets"), &Method::DELETE) => "delete",
        (Some("kv" | "counters" | "sets"), _) => "write",
        (Some("keys"), _) => "list",
        _ => "other",
    }
}

/// A client that sends one of these headers relies on it, so it must not be ignored. The other
/// conditions of a read only ask for a shorter answer, and caches add them by themselves.
fn refuse_conditions(head: &Parts, is_read: bool) -> Result<(), Problem> {
    for name in head.headers.keys().map(HeaderName::as_str) {
        let reason = match name {
            "if-match" | "if-unmodified-since" => NO_ORDER,
            "if-none-match" if !is_read => NO_ORDER,
            "content-range" if !is_read => "a write replaces whole values",
            _ => continue,
        };
        return Err(Problem::bad(format!("this store does not support the header {name}: {reason}")));
    }
    Ok(())
}

fn parse_key(kind: Kind, text: &str) -> Result<Bytes, Refusal> {
    synod_available::Kind::from(kind).key(&Cow::from(percent_decode_str(text)))
}

/// R and W. A parameter with a typing mistake must not silently leave the default in force.
fn quorums(head: &Parts) -> Result<(Option<u8>, Option<u8>), Problem> {
    let (mut r, mut w) = (None, None);
    for (name, value) in form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()) {
        let quorum = match &*name {
            "r" => &mut r,
            "w" => &mut w,
            _ => return Err(Problem::bad(format!("expected the parameter r or w, found `{name}`"))),
        };
        *quorum = parse_quorum(&name, &value)?;
    }
    Ok((r, w))
}

fn parse_quorum(name: &str, value: &str) -> Result<Option<u8>, Problem> {
    let bad = |_| Problem::bad(format!("expected a number of replicas for {name}, found `{value}`"));
    value.parse().map(Some).map_err(bad)
}

fn siblings(values: &[Bytes]) -> Response {
    match values {
        [] => line(StatusCode::NOT_FOUND, "not found"),
        [value] => {
            content(StatusCode::OK, HeaderValue::from_static("application/octet-stream"), value.clone())
        }
        _ => {
            let boundary = format!("{:016x}{:016x}", random(), random());
            let media_type = ascii(format!("{MULTIPART}{boundary}"));
            content(StatusCode::MULTIPLE_CHOICES, media_type, join_parts(values, &boundary))
        }
    }
}

fn json(value: &impl serde::Serialize) -> Response {
    let text = serde_json::to_string(value).expect("the server's answers are JSON") + "\n";
    content(StatusCode::OK, HeaderValue::from_static("application/json"), text.into())
}

fn line(status: StatusCode, text: &str) -> Response {
    content(status, HeaderValue::from_static("text/plain; charset=utf-8"), format!("{text}\n").into())
}

fn content(status: StatusCode, media_type: HeaderValue, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, media_type);
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn ascii(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("the server made this text from printable ASCII")
}

impl Problem {
    fn new(status: StatusCode, text: impl Display) -> Problem {
        Problem { status, text: text.to_string(), header: None }
    }

    fn bad(text: String) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, text)
    }

    fn method(head: &Parts, allow: &'static str) -> Problem {
        let text = format!("expected one of the methods {allow}, found {}", head.method);
        Problem { status: StatusCode::METHOD_NOT_ALLOWED, text, header: Some((ALLOW, allow)) }
    }

    /// Not 404, which a client with a wrong prefix would take for a key that does not exist.
    fn unknown_route() -> Problem {
        Problem::bad(format!("expected the path {ROUTES}"))
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        let status = match refusal {
            Refusal::ValueTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Refusal::NotFound => StatusCode::NOT_FOUND,
            Refusal::TooManySiblings
            | Refusal::VectorFull
            | Refusal::LastMember
            | Refusal::SetFull
            | Refusal::Overflow => StatusCode::CONFLICT,
            Refusal::NoMajority { .. } => {
                let advice = "this node may be cut off while the others serve. Ask another node, or start them. \
                              If they are gone for good, use `remove --force`";
                return Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("{refusal}; {advice}"));
            }
            Refusal::Unavailable { .. } | Refusal::Overloaded | Refusal::NotMember | Refusal::Outdated(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::BAD_REQUEST,
        };
        Problem::new(status, refusal)
    }
}

/// 503 promises that the request had no effect.
impl From<synod_run::Error> for Problem {
    fn from(error: synod_run::Error) -> Problem {
        let status = match error {
            synod_run::Error::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
            synod_run::Error::TimedOut(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Problem::new(status, error)
    }
}
