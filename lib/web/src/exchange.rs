//! Requests and replies of the API below `/api/`, and the trait of the code that answers them.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use tokio::sync::mpsc;

/// The future reply to a request.
pub type Answer = Pin<Box<dyn Future<Output = Result<Reply, Error>> + Send>>;
/// The future decision whether a request may proceed.
pub type Admission = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

/// A group of routes of the API.
pub trait Routes: Send + Sync + 'static {
    /// Answers a request whose path begins with one of the names that the routes are mounted at.
    fn answer(self: Arc<Self>, request: Request) -> Answer;

    /// Decides on every request of the site's API except `/api/site`, including requests for other
    /// routes. It runs before the body is read, so the request has none.
    fn admit(self: Arc<Self>, _request: &Request) -> Admission {
        Box::pin(async { Ok(()) })
    }

    /// Whether a request counts among the few that the server works on at a time. Routes whose
    /// answers take long say no, and bound that work themselves.
    fn needs_turn(&self, _request: &Request) -> bool {
        true
    }

    /// The largest body, in bytes.
    fn body_bytes_max(&self) -> usize {
        1 << 20
    }

    /// The longest time from the head of a request to the head of its reply.
    fn time_max(&self) -> Duration {
        Duration::from_secs(10)
    }
}

/// A request to the API. Its host and origin have been checked.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The method. Only `GET` may come from a link.
    pub method: Method,
    /// The decoded segments of the path after `/api/`.
    pub path: Vec<String>,
    /// The decoded pairs of the query.
    pub query: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
    /// The token that [`Reply::with_token`] put into the visitor's cookie. For the route
    /// `login/negotiate` it is the value of `Authorization`.
    pub token: Option<String>,
}

impl Request {
    /// A request without a body for a target such as `/api/keys?prefix=a`.
    pub fn new(method: Method, target: &str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |segment| percent_encoding::percent_decode_str(segment).decode_utf8_lossy().into_owned();
        let segments = path.strip_prefix("/api/").unwrap_or(path).split('/');
        Request {
            method,
            path: segments.filter(|segment| !segment.is_empty()).map(decode).collect(),
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            ..Request::default()
        }
    }

    /// The method and the path, for a `match` on `("GET", ["members", name])`.
    pub fn route(&self) -> (&str, Vec<&str>) {
        (self.method.as_str(), self.path.iter().map(String::as_str).collect())
    }

    /// A parameter of the query.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// A number in the query.
    ///
    /// # Errors
    /// 400 if the parameter is present and is no number of this type.
    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let wrong = |text| Error::bad(format!("expected a whole number for `{name}`, found `{text}`"));
        self.parameter(name).map(|text| text.parse().map_err(|_| wrong(text))).transpose()
    }

    /// The body as JSON.
    ///
    /// # Errors
    /// 400 if it is malformed.
    pub fn json(&self) -> Result<Value, Error> {
        serde_json::from_slice(&self.body).map_err(|error| Error::bad(format!("expected JSON: {error}")))
    }

    /// The error for a route that does not exist.
    pub fn unknown(&self) -> Error {
        Error::new(404, format!("this server has no route {} /api/{}", self.method, self.path.join("/")))
    }
}

/// A file that the browser saves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// The suggested name.
    pub name: String,
    /// The media type, such as `image/svg+xml`.
    pub media_type: &'static str,
    /// The content.
    pub content: Bytes,
}

impl File {
    /// The value of the header `Content-Disposition`.
    pub(crate) fn disposition(&self) -> String {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        format!("attachment; filename=\"{}\"", self.name.replace(|c| !is_plain(c), "-"))
    }
}

/// A successful reply.
#[derive(Debug)]
pub struct Reply {
    pub(crate) content: Content,
    /// The change of the cookie; `Some(None)` removes it.
    #[cfg_attr(target_family = "wasm", expect(dead_code, reason = "a worker has no cookies"))]
    pub(crate) token: Option<Option<String>>,
}

#[derive(Debug)]
pub(crate) enum Content {
    Json(Value),
    File(File),
    Events(mpsc::Receiver<Value>),
}

impl Reply {
    /// A JSON document.
    pub fn json(value: Value) -> Self {
        Reply { content: Content::Json(value), token: None }
    }

    /// A download.
    pub fn file(file: File) -> Self {
        Reply { content: Content::File(file), token: None }
    }

    /// Server-sent events, one for each value. The channel closes when the visitor leaves.
    pub fn events(values: mpsc::Receiver<Value>) -> Self {
        Reply { content: Content::Events(values), token: None }
    }

    /// Stores a token in a cookie that scripts cannot read, or removes the cookie.
    #[must_use]
    pub fn with_token(self, token: Option<String>) -> Self {
        Reply { token: Some(token), ..self }
    }

    /// The JSON document, if the reply is one.
    pub fn into_json(self) -> Option<Value> {
        match self.content {
            Content::Json(value) => Some(value),
            Content::File(_) | Content::Events(_) => None,
        }
    }
}

/// A refusal or failure. It is sent as `{"error": message}` with its further fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The HTTP status.
    pub status: u16,
    /// A sentence for the visitor.
    pub message: String,
    /// Further fields, such as the position of a mistake. One named `challenge` is also sent as
    /// `WWW-Authenticate`.
    pub fields: Vec<(&'static str, Value)>,
}

impl Error {
    /// An error with this HTTP status.
    pub fn new(status: u16, message: impl Into<String>) -> Self {
        Error { status, message: message.into(), fields: Vec::new() }
    }

    /// A mistake in the request (400).
    pub fn bad(message: impl Into<String>) -> Self {
        Error::new(400, message)
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.fields.push((name, value.into()));
        self
    }

    /// The body of the response.
    pub(crate) fn body(self) -> Value {
        let mut body = json!({ "error": self.message });
        for (name, value) in self.fields {
            body[name] = value;
        }
        body
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// The refusal of a body with more than `bytes_max` bytes.
pub(crate) fn too_large(bytes_max: usize) -> Error {
    Error::new(413, format!("expected at most {} MiB, found more", bytes_max >> 20))
}

/// A value as a server-sent event.
pub(crate) fn event(value: &Value) -> String {
    format!("data: {value}\n\n")
}
