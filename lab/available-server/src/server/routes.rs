//! The HTTP routes of a node. `docs/teach/available-store.md` describes them.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use percent_encoding::percent_decode_str;
use synod_available::{Command, KEY_BYTES_MAX, Refusal, Reply, Store, VALUE_BYTES_MAX};
use synod_run::{Node, Warning};
use synod_storage::kv::FjallViews;
use synod_transport::host::Host;
use tokio::sync::Semaphore;

use crate::protocol::{CONTEXT, MULTIPART, Member, Stage, Status, join_parts, parse_node};
use crate::secret::{Signer, random};

/// The bodies of all requests that are being received or worked on.
const BODIES_BYTES_MAX: usize = 32 << 20;
/// The machine ends a request sooner, unless its disk hangs.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(6);
const ROUTES: &str = "/kv/KEY, /replica/KEY, /health, /status, /members/ID/leave or /members/ID/remove";

type Response = http::Response<Full<Bytes>>;

pub struct Service {
    pub node: Node<Store>,
    engine: FjallViews,
    group: String,
    signer: Signer,
    is_loopback: bool,
    bodies: Semaphore,
}

/// A response that says what is wrong.
struct Problem {
    status: StatusCode,
    text: String,
    allow: Option<&'static str>,
}

impl Service {
    pub fn new(
        node: Node<Store>,
        engine: FjallViews,
        group: String,
        signer: Signer,
        is_loopback: bool,
    ) -> Self {
        Service { node, engine, group, signer, is_loopback, bodies: Semaphore::new(BODIES_BYTES_MAX) }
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
        Ok(Status {
            group: self.group.clone(),
            secret_check: self.signer.check(),
            node: status.node.0,
            peer_address: self.node.address(),
            stage: Stage::of(status.stage),
            replicas: status.replicas,
            members: status.members.iter().map(member).collect(),
            keys: status.keys,
            keys_to_hand_over: status.keys_to_hand_over,
            partitions_awaited: status.partitions_awaited,
            warnings: self.node.warnings().iter().map(ToString::to_string).collect(),
            counters: self
                .node
                .counters()
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
        })
    }

    pub async fn respond(&self, request: http::Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        self.route(&head, body).await.unwrap_or_else(|Problem { status, text, allow }| {
            let mut response = line(status, &text);
            response.headers_mut().extend(allow.map(|allow| (ALLOW, HeaderValue::from_static(allow))));
            response
        })
    }

    async fn route(&self, head: &Parts, body: Incoming) -> Result<Response, Problem> {
        self.refuse_pages(head)?;
        let path = head.uri.path();
        let is_read = [Method::GET, Method::HEAD].contains(&head.method);
        if let Some(key) = path.strip_prefix("/kv/") {
            let (key, (r, w)) = (parse_key(key)?, quorums(head)?);
            return match head.method {
                _ if is_read => self.answer(&key, Command::Get { key: key.clone(), r }).await,
                Method::PUT => self.put(key, w, head, body).await,
                Method::DELETE => self.delete(key, r, w, head).await,
                _ => Err(Problem::method(head, "GET, HEAD, PUT, DELETE")),
            };
        }
        if let Some((node, how)) = path.strip_prefix("/members/").and_then(|rest| rest.split_once('/')) {
            return self.dismiss(node, how, head).await;
        }
        match (path, path.strip_prefix("/replica/")) {
            ("/health" | "/status", _) | (_, Some(_)) if !is_read => Err(Problem::method(head, "GET, HEAD")),
            ("/health", _) => self.health().await,
            ("/status", _) => {
                let json = serde_json::to_string(&self.status().await?).expect("a status is JSON");
                Ok(content(
                    StatusCode::OK,
                    HeaderValue::from_static("application/json"),
                    (json + "\n").into(),
                ))
            }
            (_, Some(key)) => {
                let key = parse_key(key)?;
                self.answer(&key, Command::Peek { key: key.clone() }).await
            }
            _ => Err(Problem::unknown_route()),
        }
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
        mut body: Incoming,
    ) -> Result<Response, Problem> {
        let context = self.context(&key, head)?.unwrap_or_default();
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
        self.answer(&key, Command::Put { key: key.clone(), value: value.into(), context, w }).await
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
        let command = match how {
            "leave" => Command::Leave,
            "remove" => Command::Remove,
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

    /// A real read passes through the engine and the links, so it fails if they do.
    async fn health(&self) -> Result<Response, Problem> {
        let ill = |text| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text);
        if let Some(trouble) = self.engine.trouble() {
            return Err(ill(format!("the engine fails at {}: {}", trouble.doing, trouble.cause)));
        }
        if self.node.warnings().contains(&Warning::SlowDisk) {
            return Err(ill(Warning::SlowDisk.to_string()));
        }
        let stage = self.status().await.map_err(|error| ill(error.to_string()))?.stage;
        if stage != Stage::Active {
            return Err(ill(format!("this node is {}", stage.name())));
        }
        let key = Bytes::from_static(b"health");
        match self.answer(&key, Command::Get { key: key.clone(), r: None }).await {
            Ok(_) => Ok(line(StatusCode::OK, "ok")),
            Err(problem) => Err(ill(format!("a read with the default quorum fails: {}", problem.text))),
        }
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

fn parse_key(text: &str) -> Result<Bytes, Refusal> {
    let key: Bytes = percent_decode_str(text).collect();
    if (1..=KEY_BYTES_MAX).contains(&key.len()) { Ok(key) } else { Err(Refusal::BadKey) }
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
        let bad = |_| Problem::bad(format!("expected a number of replicas for {name}, found `{value}`"));
        *quorum = Some(value.parse().map_err(bad)?);
    }
    Ok((r, w))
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
        Problem { status, text: text.to_string(), allow: None }
    }

    fn bad(text: String) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, text)
    }

    fn method(head: &Parts, allow: &'static str) -> Problem {
        let text = format!("expected one of the methods {allow}, found {}", head.method);
        Problem { status: StatusCode::METHOD_NOT_ALLOWED, text, allow: Some(allow) }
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
            Refusal::TooManySiblings | Refusal::VectorFull | Refusal::LastMember => StatusCode::CONFLICT,
            Refusal::Unavailable { .. } | Refusal::Overloaded | Refusal::NotMember => {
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
