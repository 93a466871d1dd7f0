//! The API of the web pages of `synod serve` and `synod dev`: what it allows, and to whom.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Instant;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::{Value, json};
use synod_server::tls::ClientFiles;

use crate::machine::{Machine, serve, wait_until};

const WEB: &str = "--web-listen http://127.0.0.1:$EXTRA --bcrypt-cost 4";

/// A browser, with its cookie.
struct Visitor {
    port: u16,
    host: &'static str,
    cookie: String,
    tls: Option<Arc<ClientConfig>>,
}

impl Visitor {
    fn new(port: u16) -> Visitor {
        Visitor { port, host: "localhost", cookie: String::new(), tls: None }
    }

    /// The status and the JSON of the answer to a request such as `GET keys`.
    fn send(&mut self, request: &str, body: Value) -> (u16, Value) {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let (body, scheme) = (body.to_string(), if self.tls.is_some() { "https" } else { "http" });
        let Visitor { host, cookie, .. } = &*self;
        let request = format!(
            "{method} /api/{path} HTTP/1.0\r\nHost: {host}\r\nOrigin: {scheme}://{host}\r\n\
             Cookie: {cookie}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let stream = TcpStream::connect(("127.0.0.1", self.port)).expect("it listens");
        let response = match self.tls.clone() {
            None => exchange(stream, &request),
            Some(tls) => {
                let connection = ClientConnection::new(tls, "localhost".try_into().expect("a name"));
                exchange(StreamOwned::new(connection.expect("a client"), stream), &request)
            }
        };
        let Some((head, body)) = response.split_once("\r\n\r\n") else { return (0, Value::Null) };
        if let Some(cookie) = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")) {
            self.cookie = cookie.split(';').next().expect("a cookie").to_owned();
        }
        (head[9..12].parse().expect("a status"), serde_json::from_str(body).unwrap_or(Value::Null))
    }

    fn status(&mut self, request: &str) -> u16 {
        self.send(request, json!({"key": "/app/a", "value": "x", "if_revision": 0})).0
    }

    fn get(&mut self, path: &str) -> Value {
        let (status, answer) = self.send(&format!("GET {path}"), Value::Null);
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    fn log_in(&mut self, name: &str, password: &str) -> u16 {
        self.send("POST login", json!({"name": name, "password": password})).0
    }
}

/// The response is empty if the server refuses the connection.
fn exchange(mut stream: impl Read + Write, request: &str) -> String {
    let mut response = Vec::new();
    let _ = stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_end(&mut response));
    String::from_utf8_lossy(&response).into_owned()
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[name].clone()).collect()
}

// Guarantee (pages): The pages of `synod serve` change no key without `--web-write`, and never stop
// a member.
#[test]
fn pages_only_read_unless_they_are_allowed_to_write() {
    let machine = Machine::new();
    let _member = machine.serve("", &format!("{WEB} --web-hosts pages.example"));
    let mut visitor = Visitor::new(machine.port("EXTRA"));
    let refusals = ["PUT key", "DELETE key", "POST cluster/put", "POST cluster/stop-leader"];
    assert_eq!(refusals.map(|request| visitor.status(request)), [403, 403, 404, 404]);
    assert_eq!(visitor.get("keys")["count"], 0);
    let sentence = visitor.get("cluster")["sentence"].as_str().expect("a sentence").to_owned();
    assert!(machine.ok("synod status").starts_with(&sentence), "{sentence}");
    for (host, status) in [("pages.example", 200), ("other.example", 421)] {
        visitor.host = host;
        assert_eq!(visitor.status("GET cluster"), status);
    }
}

#[test]
fn a_change_needs_the_present_revision_and_keeps_the_lease() {
    let machine = Machine::new();
    let _member = machine.serve("", &format!("{WEB} --web-write"));
    machine.ok("synod put k old --lease $(synod lease grant 600 | cut -d' ' -f2)");
    let mut visitor = Visitor::new(machine.port("EXTRA"));
    let change = |revision: i64, confirm| json!({"key": "k", "value": "new", "if_revision": revision, "confirm": confirm});
    assert_eq!(visitor.send("PUT key", change(0, "")).0, 409);
    assert_eq!(visitor.send("PUT key", change(2, "")), (200, json!({"revision": 3})));
    assert_eq!(visitor.send("PUT key", change(2, "")).1["revision"], 3, "the conflict names the revision");
    let key = visitor.get("key?key=k");
    assert_eq!(
        (column(&key["revisions"], "text"), &key["lease"]["granted"]),
        (json!(["new", "old"]), &json!(600))
    );
    machine.ok("synod compaction 3");
    assert_eq!(visitor.get("key?key=k")["end"], "compacted");
    let deletions = [change(3, "K"), change(2, "k"), change(3, "k")];
    assert_eq!(deletions.map(|body| visitor.send("DELETE key", body).0), [400, 409, 200]);
    assert_eq!(machine.ok("synod get k"), "");
}

#[test]
fn binary_keys_are_paged_and_large_values_are_cut() {
    let machine = Machine::new();
    let _member = machine.serve("", &format!("{WEB} --web-write"));
    let mut visitor = Visitor::new(machine.port("EXTRA"));
    for (key, value) in
        [("a", "€".repeat(30_000)), (r"a\x00", r"\xff\x0d".into()), (r"a\xff", "".into()), ("b", "".into())]
    {
        let body = json!({"key": key, "value": value, "escaped": true, "if_revision": 0});
        assert_eq!(visitor.send("PUT key", body).0, 200);
    }
    let mut page =
        |after: &str| column(&visitor.get(&format!("keys?prefix=a&limit=1&after={after}"))["keys"], "key");
    assert_eq!(
        ["", "a", "a%5Cx00", "a%5Cxff"].map(&mut page),
        [json!(["a"]), json!([r"a\x00"]), json!([r"a\xff"]), json!([])]
    );
    assert_eq!(visitor.get("keys?prefix=c")["in_all"], 4);
    assert_eq!(visitor.get("key?key=a%5Cx00")["revisions"][0]["text"], r"\xff\x0d");
    let large = &visitor.get("key?key=a")["revisions"][0];
    assert_eq!((&large["bytes"], large["text"].as_str().map(str::len)), (&json!(90_000), Some(65_535)));
}

// Guarantee (pages): The pages act with the permissions of their visitor, and show recordings and
// slow requests only to root.
#[test]
fn each_visitor_has_only_the_permissions_of_their_user() {
    let machine = Machine::new();
    let _member = machine.serve("", &format!("{WEB} --web-write"));
    let [mut nobody, mut alice, mut root] = [(); 3].map(|()| Visitor::new(machine.port("EXTRA")));
    assert_eq!(nobody.status("GET cluster"), 200);
    machine.ok(
        "synod put /secret s; synod user add root:r; synod user grant-role root root; synod user add alice:a
         synod role add app; synod role grant-permission app readwrite /app/ --prefix
         synod user grant-role alice app; synod auth enable",
    );
    assert_eq!(
        [alice.log_in("alice", "r"), alice.log_in("alice", "a"), root.log_in("root", "r")],
        [401, 200, 200]
    );
    for (request, statuses) in [
        ("GET cluster", [401, 200, 200]),
        ("GET members/a", [401, 200, 200]),
        ("GET keys?prefix=/app/", [401, 200, 200]),
        ("GET keys", [401, 403, 200]),
        ("GET load", [401, 403, 200]),
        ("GET key?key=/secret", [401, 403, 200]),
        ("GET key/value?key=/secret", [401, 403, 200]),
        ("PUT key", [401, 200, 409]),
        ("POST recordings", [401, 403, 200]),
    ] {
        assert_eq!(
            [&mut nobody, &mut alice, &mut root].map(|visitor| visitor.status(request)),
            statuses,
            "{request}"
        );
    }
    let run = format!("GET runs/{}", root.get("cluster")["recording"].as_str().expect("a recording"));
    assert_eq!([&mut nobody, &mut alice, &mut root].map(|visitor| visitor.status(&run)), [401, 403, 200]);
    // Alice gets the round that root has just caused, without its details.
    assert!(root.get("members/a")["details"]["slow"].is_array());
    assert!(alice.get("members/a")["details"].is_null() && alice.get("cluster")["slow"].is_null());
    assert_eq!(alice.get("keys?prefix=/app/none")["in_all"], Value::Null);
    assert_eq!(alice.get("keys/readable"), json!([{"key": "/app/", "prefix": true}]));
    assert_eq!(alice.status("GET keys/groups"), 403);
    let mut thief = Visitor { cookie: root.cookie.clone(), ..Visitor::new(root.port) };
    assert_eq!(
        [thief.status("GET keys"), root.status("DELETE login"), thief.status("GET keys")],
        [200, 200, 401]
    );
    machine.ok("synod --user root:r user delete alice");
    assert_eq!(alice.status("GET cluster"), 401);
}

#[test]
fn keys_are_grouped_by_slashes_with_their_counts_and_sizes() {
    let machine = Machine::new();
    let _member = machine.serve("", WEB);
    machine.ok("synod put /a/b/1 12345; synod put /a/b/2 1; synod put /a/c 1; synod put /a/d/1 1; synod put e 1; synod put f/g 1");
    let mut visitor = Visitor::new(machine.port("EXTRA"));
    let groups = |pairs: [(&str, u64); 2]| json!({"groups": pairs.map(|(prefix, count)| json!({"prefix": prefix, "count": count})), "more": false});
    assert_eq!(visitor.get("keys/groups"), groups([("/a/", 4), ("f/", 1)]));
    assert_eq!(visitor.get("keys/groups?prefix=/a/"), groups([("/a/b/", 2), ("/a/d/", 1)]));
    assert_eq!(visitor.get("keys/size?prefix=/a/b/"), json!({"bytes": 18, "after": null}));
    assert_eq!(visitor.get("keys/size")["bytes"], 36);
}

// Guarantee (pages): The pages never act as the user that the member's certificate names.
#[test]
fn certificates_admit_a_browser_but_name_no_user() {
    let machine = Machine::new();
    let flags = "--cert-file member.crt --key-file member.key --trusted-ca-file ca.crt --client-cert-auth \
                 --bcrypt-cost 4 --initial-cluster a=http://127.0.0.1:$PEER,b=http://127.0.0.1:$PEER2";
    let start = |name, client: &str, peer: &str, web: &str| {
        let (client, peer) = (format!("https://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
        machine.start(&serve(
            name,
            &client,
            &peer,
            &format!("{flags} --initial-advertise-peer-urls {peer} {web}"),
        ))
    };
    let mut members = [
        start("a", "$CLIENT", "$PEER", "--web-listen https://127.0.0.1:$EXTRA"),
        start("b", "$CLIENT2", "$PEER2", ""),
    ];
    members.iter_mut().for_each(|member| member.wait_until_ready());
    let users = ["user add root:r", "user grant-role root root", "user add member --no-password"];
    for command in users.into_iter().chain(["user grant-role member root", "auth enable"]) {
        machine.ask(&format!("https://{}", machine.endpoint()), command);
    }
    let browser = |identity| {
        let files = ClientFiles { trusted_ca_file: machine.path("ca.crt"), identity };
        let mut tls = ClientConfig::clone(&files.load().expect("certificates"));
        tls.alpn_protocols.clear();
        Visitor { tls: Some(Arc::new(tls)), ..Visitor::new(machine.port("EXTRA")) }
    };
    assert_eq!(browser(None).log_in("root", "r"), 0, "expected a failed handshake without a certificate");
    let mut visitor = browser(Some((machine.path("member.crt"), machine.path("member.key"))));
    assert_eq!(
        ["GET keys", "GET members/b", "POST recordings"].map(|request| visitor.status(request)),
        [401; 3]
    );
    assert_eq!(visitor.log_in("root", "r"), 200);
    wait_until(|| visitor.get("members/b")["details"]["name"] == "b");
}

#[test]
fn a_development_cluster_takes_another_port_and_ends_while_its_member_is_stopped() {
    let machine = Machine::new();
    let _taken = TcpListener::bind(machine.endpoint()).expect("a free port");
    let mut cluster = machine.start("exec synod dev --nodes 1 --data data --listen 127.0.0.1:$PEER");
    cluster.wait_until_ready();
    // The note goes to standard error, whose thread may write it later.
    cluster.wait_for_words("the pages use another port");
    let log = cluster.log();
    let port = log.lines().find_map(|line| line.strip_prefix("http://127.0.0.1:")).expect("an address");
    let port = port.parse().expect("a port");
    let mut visitor = Visitor::new(port);
    std::thread::scope(|scope| {
        scope.spawn(|| Visitor::new(port).status("POST cluster/stop-leader"));
        wait_until(|| visitor.get("cluster")["members"][0]["silence"].is_object());
        assert_eq!(visitor.status("POST cluster/stop-leader"), 409);
        cluster.stop();
    });
}

// Guarantee (pages): Open pages share one round of questions a second.
#[test]
fn members_are_asked_only_for_open_pages_and_once_a_second() {
    let machine = Machine::new();
    let _member = machine.serve("", WEB);
    let questions = || -> u64 {
        let metrics = machine.http("CLIENT", "GET /metrics", "");
        let is_counted = |line: &&str| line.starts_with("grpc_server_started") && line.contains("Inspect");
        metrics
            .lines()
            .filter(is_counted)
            .filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok())
            .sum()
    };
    assert_eq!(questions(), 0);
    let began = Instant::now();
    for path in ["cluster", "members/a"].repeat(10) {
        Visitor::new(machine.port("EXTRA")).get(path);
    }
    let (asked, seconds) = (questions(), began.elapsed().as_secs());
    assert!((1..=seconds + 1).contains(&asked), "{asked} questions in {seconds} s");
}

// Guarantee (pages): No page of another site can call the client ports of `synod dev`, and no
// foreign host name reaches them.
#[test]
fn a_development_cluster_refuses_other_sites() {
    let machine = Machine::new();
    let flags = "--listen 127.0.0.1:$PEER --cors http://own.example --host-whitelist db.example";
    let mut cluster = machine.start(&format!("exec synod dev --nodes 1 --data data {flags}"));
    cluster.wait_until_ready();
    let status = |line: &str, fields: &str| {
        let stream = TcpStream::connect(("127.0.0.1", machine.port("PEER"))).expect("it listens");
        let body = r#"{"key":"YQ=="}"#;
        let head = format!("{line} HTTP/1.0\r\n{fields}\r\nContent-Length: {}", body.len());
        exchange(stream, &format!("{head}\r\n\r\n{body}"))[9..12].to_owned()
    };
    for line in ["POST /v3/kv/put", "GET /v3/watch", "GET /metrics"] {
        assert_eq!(status(line, "Host: localhost\r\nOrigin: http://other.example"), "403", "{line}");
        assert_eq!(status(line, "Host: localhost\r\nOrigin: null"), "403", "{line}");
        assert_eq!(status(line, "Host: other.example\r\nOrigin: http://other.example"), "421", "{line}");
    }
    assert_eq!(machine.ok("synod get a --endpoints 127.0.0.1:$PEER"), "");
    for fields in ["Host: 127.0.0.1", "Host: db.example", "Host: localhost\r\nOrigin: http://own.example"] {
        assert_eq!(status("POST /v3/kv/put", fields), "200", "{fields}");
    }
}
