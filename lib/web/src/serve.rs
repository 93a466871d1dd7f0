//! The HTTP/1.1 server: accepts connections, enforces the bounds, and passes each request to a
//! file or to the API.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use serde_json::Value;
use synod_transport::Reloadable;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::exchange::{Content, event, too_large};
use crate::guard::{self, Guard};
use crate::{Error, Reply, Request, Site, assets};

/// The route that gets the field `Authorization` in the place of the cookie.
const NEGOTIATE: [&str; 2] = ["login", "negotiate"];
/// The field of an error that is also sent as `WWW-Authenticate`.
const CHALLENGE: &str = "challenge";

/// The most open connections. Further ones wait in the listener's queue.
const CONNECTIONS_MAX: usize = 64;
/// The most API requests that are worked on at a time. Further ones wait.
const REQUESTS_MAX: usize = 8;
/// The most streams of events.
const STREAMS_MAX: usize = 16;
/// The longest wait for a TLS handshake or for the head of a request, also between requests.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The pause after a failed `accept`, which usually means that the process has too many files open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Response = http::Response<UnsyncBoxBody<Bytes, Infallible>>;

/// The settings of a listener.
#[derive(Clone, Default)]
pub struct Options {
    /// The server's names, in addition to `localhost` and IP addresses. `*.example.org` stands for
    /// one more label.
    pub hosts: Vec<String>,
    /// The certificates, if the listener speaks TLS.
    pub tls: Option<Arc<Reloadable<ServerConfig>>>,
}

struct Server {
    site: Site,
    guard: Guard,
    tls: Option<Arc<Reloadable<ServerConfig>>>,
    requests: Semaphore,
    streams: Arc<Semaphore>,
}

/// Serves a site. Dropping the future closes the listener and all connections.
pub async fn serve(listener: TcpListener, site: Site, options: Options) -> Infallible {
    let cookie = format!("synod-{}", listener.local_addr().map_or(0, |address| address.port()));
    let server = Arc::new(Server {
        site,
        guard: Guard { hosts: options.hosts, is_tls: options.tls.is_some(), cookie },
        tls: options.tls,
        requests: Semaphore::new(REQUESTS_MAX),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
    });
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => drop(connections.spawn(server.clone().connection(stream))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection for the web pages");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Server {
    async fn connection(self: Arc<Self>, stream: TcpStream) {
        drop(stream.set_nodelay(true));
        let socket: Box<dyn Socket> = match &self.tls {
            None => Box::new(stream),
            Some(tls) => {
                // The member's own configuration offers HTTP/2, which browsers would choose.
                let mut config = ServerConfig::clone(&tls.current());
                config.alpn_protocols = vec![b"http/1.1".to_vec()];
                let handshake = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(stream);
                let Ok(Ok(stream)) = tokio::time::timeout(IDLE_MAX, handshake).await else { return };
                Box::new(stream)
            }
        };
        let service = hyper::service::service_fn(|request| async {
            let mut response = self.respond(request).await.unwrap_or_else(failure);
            guard::protect(response.headers_mut());
            Ok::<_, Infallible>(response)
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX);
        // A browser that leaves in the middle of a request is no fault of the server.
        drop(http.serve_connection(TokioIo::new(socket), service).await);
    }

    async fn respond(&self, request: http::Request<Incoming>) -> Result<Response, Error> {
        let (head, body) = request.into_parts();
        self.guard.check(&head)?;
        let path = head.uri.path();
        if path == "/api/site" {
            return Ok(json(&self.site.describe()));
        }
        if path.starts_with("/api/") {
            let reply = self.call(&head, body).await?;
            return self.encode(reply);
        }
        if ![Method::GET, Method::HEAD].contains(&head.method) {
            return Err(Error::new(405, format!("expected GET for {path}, found {}", head.method)));
        }
        if path == "/" {
            let mut response = whole(StatusCode::SEE_OTHER, "text/plain", Bytes::new());
            response.headers_mut().insert(header::LOCATION, ascii(&self.site.home()));
            return Ok(response);
        }
        if let Some(name) = path.strip_prefix("/static/") {
            return file(&head, name).ok_or_else(|| Error::new(404, format!("there is no file {path}")));
        }
        let page = self.site.page(path).and_then(|name| file(&head, &name));
        Ok(page.unwrap_or_else(|| {
            let page = assets::find("missing/index.html").expect("the page is embedded");
            whole(StatusCode::NOT_FOUND, page.media_type, page.plain)
        }))
    }

    async fn call(&self, head: &Parts, body: Incoming) -> Result<Reply, Error> {
        let target = head.uri.path_and_query().map_or("", |target| target.as_str());
        let mut request = Request::new(head.method.clone(), target);
        request.token = match request.path == NEGOTIATE {
            true => {
                head.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok()).map(str::to_owned)
            }
            false => self.guard.token(&head.headers),
        };
        let routes = self.site.routes_for(&request)?;
        let (bytes_max, time_max) = (routes.body_bytes_max(), routes.time_max());
        let answer = async {
            let turn = self.requests.acquire().await;
            for other in self.site.all_routes() {
                other.admit(&request).await?;
            }
            let read = Limited::new(body, bytes_max).collect().await.map_err(|error| {
                if error.is::<LengthLimitError>() {
                    too_large(bytes_max)
                } else {
                    Error::bad(format!("cannot read the request: {error}"))
                }
            });
            request.body = read?.to_bytes();
            let _turn = routes.needs_turn(&request).then_some(turn);
            routes.answer(request).await
        };
        let late = |_| Err(Error::new(504, format!("there was no answer within {} s", time_max.as_secs())));
        tokio::time::timeout(time_max, answer).await.unwrap_or_else(late)
    }

    fn encode(&self, reply: Reply) -> Result<Response, Error> {
        let mut response = match reply.content {
            Content::Json(value) => json(&value),
            Content::Events(values) => self.stream(values)?,
            Content::File(file) => {
                let disposition = ascii(&file.disposition());
                let mut response = whole(StatusCode::OK, file.media_type, file.content);
                response.headers_mut().insert(header::CONTENT_DISPOSITION, disposition);
                response
            }
        };
        if let Some(token) = reply.token {
            response.headers_mut().insert(header::SET_COOKIE, self.guard.set_cookie(token.as_deref()));
        }
        Ok(response)
    }

    fn stream(&self, mut values: mpsc::Receiver<Value>) -> Result<Response, Error> {
        let full = |_| Error::new(503, format!("{STREAMS_MAX} pages are open already: close one"));
        let permit = self.streams.clone().try_acquire_owned().map_err(full)?;
        let frames = futures_util::stream::poll_fn(move |context| {
            let _held_until_the_end = &permit;
            let frame = |value| Ok(Frame::data(Bytes::from(event(&value))));
            values.poll_recv(context).map(|value| value.map(frame))
        });
        let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        Ok(response)
    }
}

fn file(head: &Parts, name: &str) -> Option<Response> {
    let asset = assets::find(name)?;
    let has = |name, word: &str| {
        head.headers.get(name).and_then(|value| value.to_str().ok()).is_some_and(|value| value.contains(word))
    };
    let mut response = if has(header::IF_NONE_MATCH, &asset.etag) {
        whole(StatusCode::NOT_MODIFIED, asset.media_type, Bytes::new())
    } else if has(header::ACCEPT_ENCODING, "gzip") {
        let mut response = whole(StatusCode::OK, asset.media_type, asset.gzip);
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        response
    } else {
        whole(StatusCode::OK, asset.media_type, asset.plain)
    };
    let headers = response.headers_mut();
    headers.insert(header::ETAG, ascii(&asset.etag));
    // The browser revalidates each time, so that an upgrade never mixes old and new modules.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    Some(response)
}

fn failure(error: Error) -> Response {
    let status = StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let challenge = error.fields.iter().find(|(name, _)| *name == CHALLENGE);
    let challenge = challenge.and_then(|(_, value)| HeaderValue::from_str(value.as_str()?).ok());
    // This status must name a way to log in. Browsers show no dialog for an unknown scheme.
    let challenge =
        challenge.or((status == StatusCode::UNAUTHORIZED).then(|| HeaderValue::from_static("Cookie")));
    let mut response = json(&error.body());
    response.headers_mut().extend(challenge.map(|challenge| (header::WWW_AUTHENTICATE, challenge)));
    *response.status_mut() = status;
    response
}

fn json(value: &Value) -> Response {
    whole(StatusCode::OK, "application/json", serde_json::to_vec(value).expect("a value is JSON").into())
}

fn whole(status: StatusCode, media_type: &'static str, content: Bytes) -> Response {
    let mut response = Response::new(Full::new(content).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

fn ascii(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("the server made this text from printable ASCII")
}
