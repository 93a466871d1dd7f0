//! The HTTP server on a real socket: its guards, its bounds and its files.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use serde_json::json;
use synod_web::{
    Admission, Answer, Error, File, Options, Recipe, Reply, Request, Routes, Section, Simulator, Site,
    Source, serve,
};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

/// Routes that keep a token, stream, and turn away the token `banned`.
struct Probe;

impl Routes for Probe {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            Ok(match request.route() {
                ("POST", _) => Reply::json(json!({})).with_token(Some("a; b".to_owned())),
                (_, path) if path == ["probe", "stream"] => {
                    let (sender, receiver) = mpsc::channel(1);
                    tokio::spawn(async move { sender.closed().await });
                    Reply::events(receiver)
                }
                _ => Reply::json(json!({ "token": request.token })),
            })
        })
    }

    fn admit(self: Arc<Self>, request: &Request) -> Admission {
        let is_banned = request.token.as_deref() == Some("banned");
        Box::pin(async move { if is_banned { Err(Error::new(401, "log in")) } else { Ok(()) } })
    }
}

struct Server {
    address: SocketAddr,
    _runtime: Runtime,
}

impl Server {
    fn start() -> Server {
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("an address");
        let site = Site::new().section(Section::Check).routes(&["probe"], Arc::new(Probe));
        runtime.spawn(serve(listener, site, Options { hosts: vec!["*.example.org".into()], tls: None }));
        Server { address, _runtime: runtime }
    }

    fn open(&self, line: &str, headers: &[&str], body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).expect("the server listens");
        let host =
            if headers.iter().any(|header| header.starts_with("host")) { "" } else { "host: localhost\r\n" };
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let length = body.len();
        let request = format!(
            "{line} HTTP/1.1\r\n{host}{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).expect("the request is sent");
        stream
    }

    fn ask(&self, line: &str, headers: &[&str]) -> String {
        let mut response = Vec::new();
        self.open(line, headers, "").read_to_end(&mut response).expect("a response");
        String::from_utf8_lossy(&response).into_owned()
    }

    fn status(&self, line: &str, headers: &[&str]) -> u16 {
        status(&self.open(line, headers, ""))
    }
}

fn status(stream: &TcpStream) -> u16 {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).expect("a response");
    line["HTTP/1.1 ".len()..][..3].parse().expect("a status")
}

// Guarantee (pages): Another web site can neither read nor change anything through a visitor's
// browser.
#[test]
fn requests_of_other_sites_are_refused() {
    let server = Server::start();
    for (line, headers, expected) in [
        ("GET /api/probe", &["host: [::1]:80"][..], 200),
        ("GET /api/probe", &["host: db.Example.org:443"], 200),
        ("GET /api/probe", &["host: a.db.example.org"], 421),
        ("GET /lab/run", &["host: localhost.example.com"], 421),
        ("POST /api/probe", &["origin: http://localhost"], 200),
        ("POST /api/probe", &[], 403),
        ("POST /api/probe", &["origin: http://localhost:81"], 403),
        ("POST /api/probe", &["origin: null"], 403),
        ("GET /api/probe", &["origin: http://example.com"], 403),
        ("GET /api/probe", &["sec-fetch-site: same-site"], 403),
        ("GET /", &["sec-fetch-site: cross-site"], 303),
    ] {
        assert_eq!(server.status(line, headers), expected, "{line} {headers:?}");
    }
    for line in ["GET /static/base.css", "GET /api/nothing", "GET /nothing"] {
        assert!(server.ask(line, &[]).contains("content-security-policy: default-src 'none'"), "{line}");
    }
}

#[test]
fn a_token_travels_in_a_cookie_and_guards_all_routes() {
    let server = Server::start();
    let name = format!("synod-{}", server.address.port());
    let response = server.ask("POST /api/probe", &["origin: http://localhost"]);
    assert!(
        response.contains(&format!("{name}=a%3B%20b; Path=/api; HttpOnly; SameSite=Strict")),
        "{response}"
    );
    let response = server.ask("GET /api/probe", &[&format!("cookie: synod-1=x; {name}=a%3B%20b")]);
    assert!(response.ends_with(r#"{"token":"a; b"}"#), "{response}");
    let banned = format!("cookie: {name}=banned");
    assert_eq!(["GET /api/runs/1", "GET /api/site"].map(|line| server.status(line, &[&banned])), [401, 200]);
    assert!(server.ask("GET /api/runs/1", &[&banned]).contains("www-authenticate: Cookie"));
}

#[test]
fn bodies_and_streams_are_bounded() {
    let server = Server::start();
    let post =
        |bytes| status(&server.open("POST /api/probe", &["origin: http://localhost"], &" ".repeat(bytes)));
    assert_eq!([post(1 << 20), post((1 << 20) + 1)], [200, 413]);
    let streams: Vec<_> = (0..16).map(|_| server.open("GET /api/probe/stream", &[], "")).collect();
    assert!(streams.iter().all(|stream| status(stream) == 200));
    assert_eq!(server.status("GET /api/probe/stream", &[]), 503);
}

#[test]
fn only_the_sites_own_pages_are_served() {
    let server = Server::start();
    assert!(server.ask("GET /", &[]).contains("location: /check"));
    for path in ["/keys", "/static/../Cargo.toml", "/static/"] {
        assert_eq!(server.status(&format!("GET {path}"), &[]), 404, "{path}");
    }
    let response = server.ask("GET /static/base.css", &["accept-encoding: gzip"]);
    assert!(response.contains("content-encoding: gzip"));
    let etag = response.lines().find_map(|line| line.strip_prefix("etag: ")).expect("an ETag");
    assert_eq!(server.status("GET /static/base.css", &[&format!("if-none-match: {etag}")]), 304);
}

/// Simulates until nobody waits any more, and reports its beginning and its end.
struct Endless(std::sync::mpsc::Sender<&'static str>);

impl Simulator for Endless {
    fn simulate(&self, _: &Recipe) -> Result<String, Error> {
        Err(Error::bad("expected a call of simulate_while"))
    }

    fn simulate_while(
        &self,
        _: &Recipe,
        _: &dyn Fn(&str),
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Result<String, Error> {
        self.0.send("begun").expect("the test waits");
        while is_wanted() {
            std::thread::yield_now();
        }
        let _ = self.0.send("ended");
        Ok(crate::traces::ELECTION.to_owned())
    }

    fn forms(&self, _: Option<&Recipe>) -> Vec<&'static str> {
        Vec::new()
    }

    fn export(&self, form: &str, _: Option<&Recipe>, _: &str, _: &str) -> Result<File, Error> {
        Err(Error::bad(format!("there is no form {form}")))
    }
}

// Guarantee (pages): Visitors who wait for a simulation delay no other page.
#[test]
fn waiting_for_a_simulation_takes_no_turn_and_leaving_ends_it() {
    let (runtime, (sender, news)) = (Runtime::new().expect("a runtime"), std::sync::mpsc::channel());
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port");
    let address = listener.local_addr().expect("an address");
    let site = Site::new().simulator(Arc::new(Endless(sender)));
    site.runs().publish("r", Source::Trace, crate::traces::ELECTION.to_owned(), false).expect("a trace");
    runtime.spawn(serve(listener, site, Options::default()));
    let send = |start: &str, body: &str| {
        let (mut stream, length) = (TcpStream::connect(address).expect("it listens"), body.len());
        let head = format!("Host: localhost\r\nOrigin: http://localhost\r\nContent-Length: {length}");
        write!(stream, "{start} HTTP/1.1\r\n{head}\r\n\r\n{body}").expect("it reads");
        stream
    };
    let visitors: Vec<_> = (0..12).map(|_| send("POST /api/runs", r#"{"recipe":"m=slow"}"#)).collect();
    let next = || news.recv_timeout(std::time::Duration::from_secs(60));
    assert_eq!(next(), Ok("begun"));
    let (mut status, other) = (String::new(), send("GET /api/runs/r/state?at=1", ""));
    other.set_read_timeout(Some(std::time::Duration::from_secs(60))).expect("a timeout");
    BufReader::new(other).read_line(&mut status).expect("an answer");
    assert!(status.contains("200"), "{status}");
    drop(visitors);
    assert_eq!(next(), Ok("ended"));
}
