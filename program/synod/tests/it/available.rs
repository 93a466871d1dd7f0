//! `synod available`: the available store over HTTP, its commands, and its trials.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::machine::{Machine, Member, wait_until};

/// The variables with the HTTP ports of three nodes. Each uses the next port for its peers.
const PORTS: [&str; 3] = ["CLIENT", "METRICS", "CLIENT2"];
const AT: &str = "--at 127.0.0.1:$CLIENT";
const JOIN: &str = "--join 127.0.0.1:$CLIENT";

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    context: String,
    pub body: String,
}

/// Sends `request`, such as `GET /health`, with further header lines, to node 1, 2 or 3.
fn ask(machine: &Machine, node: usize, request: &str, headers: &str, body: &str) -> Answer {
    let length = if headers.contains("Content-Length") || headers.contains("chunked") {
        String::new()
    } else {
        format!("Content-Length: {}\r\n", body.len())
    };
    let mut stream = TcpStream::connect(("127.0.0.1", machine.port(PORTS[node - 1]))).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    let request = format!("{request} HTTP/1.1\r\nConnection: close\r\n{length}{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    let context = head.lines().find(|line| line.starts_with("X-Context: "));
    let context = context.map(|line| format!("{line}\r\n")).unwrap_or_default();
    Answer { status: head[9..12].parse().expect("a status"), context, body: body.to_owned() }
}

pub fn get(machine: &Machine, node: usize, path: &str) -> Answer {
    ask(machine, node, &format!("GET {path}"), "", "")
}

pub fn put(machine: &Machine, node: usize, path: &str, value: &str) -> u16 {
    ask(machine, node, &format!("PUT {path}"), "", value).status
}

fn serve_command(node: usize, flags: &str) -> String {
    format!("exec synod available serve --data n{node} --listen 127.0.0.1:${} {flags}", PORTS[node - 1])
}

pub fn serve(machine: &Machine, node: usize, flags: &str) -> Member {
    let mut member = machine.start(&serve_command(node, flags));
    member.wait_for_words("is ready");
    member
}

fn dev(machine: &Machine, nodes: usize) -> Member {
    let mut group = machine
        .start(&format!("exec synod available dev --nodes {nodes} --data data --listen 127.0.0.1:$CLIENT"));
    group.wait_for_words("Ctrl-C stops the group");
    group
}

// Guarantee (available store): Writes that have not seen each other are returned as siblings, until
// a write with their context replaces them. A restart keeps values, deletions and contexts.
#[test]
fn a_local_group_keeps_siblings_and_survives_a_restart() {
    let machine = Machine::new();
    let group = dev(&machine, 3);
    assert_eq!(get(&machine, 1, "/kv/cart").status, 404);
    assert_eq!(put(&machine, 1, "/kv/cart?w=3", "milk"), 204);
    assert_eq!(get(&machine, 3, "/kv/c%61rt").body, "milk");
    assert_eq!(put(&machine, 2, "/kv/cart?w=3", "eggs"), 204);
    let both = get(&machine, 3, "/kv/cart?r=1");
    assert!(
        both.status == 300 && both.body.contains("\nmilk\r") && both.body.contains("\neggs\r"),
        "{both:?}"
    );
    assert_eq!(put(&machine, 1, "/kv/a/b", "gone"), 204);
    assert_eq!(ask(&machine, 2, "DELETE /kv/a/b", "", "").status, 204);
    assert_eq!(ask(&machine, 2, "DELETE /kv/a/b", "", "").status, 404);
    group.stop();

    let group = dev(&machine, 3);
    assert_eq!(ask(&machine, 1, "PUT /kv/cart", &both.context, "milk, eggs").status, 204);
    // This deletion has not seen the new value.
    assert_eq!(ask(&machine, 3, "DELETE /kv/cart", &both.context, "").status, 204);
    let one = get(&machine, 2, "/kv/cart");
    assert_eq!((one.status, one.body.as_str()), (200, "milk, eggs"));
    assert_eq!((get(&machine, 3, "/kv/a/b").status, get(&machine, 3, "/health").status), (404, 200));
    assert_eq!(machine.ok(&format!("synod available status {AT} | grep -c 'active  *up'")), "3\n");
    group.stop();
}

// Guarantee (available store): A bad request is refused with its reason and has no effect. A value
// that is announced as too large is refused before it is sent.
#[test]
fn bad_requests_are_refused() {
    let machine = Machine::new();
    let _group = dev(&machine, 1);
    assert_eq!(put(&machine, 1, "/kv/other", &"v".repeat(1 << 20)), 204);
    let foreign = get(&machine, 1, "/kv/other").context;
    let long = format!("PUT /kv/{}", "k".repeat(1025));
    let chunked = format!("100001\r\n{}", "v".repeat(0x100001));
    for (request, headers, body, status, reason) in [
        ("PUT /kv/", "", "", 400, "1 to 1024 bytes"),
        (&long, "", "", 400, "1 to 1024 bytes"),
        ("PUT /kv/k", "Content-Length: 1048577\r\n", "", 413, "at most 1048576 bytes"),
        ("PUT /kv/k", "Transfer-Encoding: chunked\r\n", &chunked, 413, "at most 1048576 bytes"),
        ("PUT /kv/k", &foreign, "", 400, "does not come from a read of this key"),
        ("DELETE /kv/k", "X-Context: AQEBAQEBAQEBBQ\r\n", "", 400, "does not come from a read of this key"),
        ("PUT /kv/k?w=4", "", "", 400, "from 1 to 3"),
        ("PUT /kv/k?w=2", "", "", 503, "needs 2 replicas, and found 1"),
        ("PUT /kv/k?w=all", "", "", 400, "found `all`"),
        ("PUT /kv/k?dw=1", "", "", 400, "r or w, found `dw`"),
        ("PUT /kv/k", "If-None-Match: *\r\n", "", 400, "header if-none-match"),
        ("DELETE /kv/k", "If-Match: \"a\"\r\n", "", 400, "header if-match"),
        ("PUT /kv/k", "Content-Range: bytes 0-1/4\r\n", "", 400, "header content-range"),
        ("POST /counters/k", "If-Unmodified-Since: 0\r\n", "1", 400, "header if-unmodified-since"),
        ("POST /counters/k", "", "one", 400, "a whole number"),
        ("PUT /counters/k", "", "1", 405, "GET, HEAD, POST, DELETE"),
        ("POST /sets/k", "", r#"{"put": ["a"]}"#, 400, "unknown field `put`"),
        ("POST /sets/k", "", r#"{"add": [""]}"#, 400, "1 to 1000 bytes"),
        ("POST /sets/k", "", r#"{"add": ["a"], "remove": ["b"]}"#, 404, "does not find"),
        ("PUT /kv/%FF%00counter%00k", "", "", 400, "reserved"),
        ("GET /keys?limit=0", "", "", 400, "from 1 to 10000"),
        ("GET /keys?kind=map", "", "", 400, "value, counter or set"),
        ("POST /kv/k", "", "", 405, "GET, HEAD, PUT, DELETE"),
        ("PUT /replica/k", "", "", 405, "GET, HEAD"),
        ("GET /buckets/b/keys/k", "", "", 400, "/kv/KEY"),
        ("POST /members/n1/remove", "", "", 403, "proof of the secret"),
        ("PUT /kv/k", "Origin: http://localhost\r\n", "", 403, "web pages"),
        ("PUT /kv/k", "Host: other.test\r\n", "", 421, "`localhost` or an IP address"),
    ] {
        let answer = ask(&machine, 1, request, headers, body);
        assert!(answer.status == status && answer.body.contains(reason), "{request} {headers}: {answer:?}");
    }
    assert_eq!(get(&machine, 1, "/kv/k").status, 404);
    let of_cache = "If-None-Match: \"a\"\r\nIf-Modified-Since: Sat, 01 Jan 2000 00:00:00 GMT\r\n";
    assert_eq!(ask(&machine, 1, "GET /kv/other", of_cache, "").status, 200);
    assert_eq!(ask(&machine, 1, "PUT /kv/packed", "Content-Encoding: gzip\r\n", "v").status, 204);
    let statuses: Vec<u16> = (0..33).map(|_| put(&machine, 1, "/kv/k", "v")).collect();
    assert_eq!(statuses, [[204; 32].as_slice(), &[409]].concat());
}

// Guarantee (available store): Nodes join through any member, find each other again after kill -9,
// and hand over their keys when they leave. Only a holder of the secret can dismiss a member.
#[test]
fn nodes_join_return_and_leave() {
    let machine = Machine::new();
    machine.ok("head -c 32 /dev/urandom > key; head -c 32 /dev/urandom > other");
    let first = serve(&machine, 1, "--id n1 --replicas 1 --secret-file key");
    let paths: Vec<String> = (0..30).map(|key| format!("/kv/{key}")).collect();
    paths.iter().for_each(|path| assert_eq!(put(&machine, 1, path, path), 204));
    machine.fails(&serve_command(2, &format!("{JOIN} --secret-file other")), 64, "has another secret");
    machine.fails(&serve_command(2, &format!("{JOIN} --secret-file key --id n1")), 64, "member already");
    let second = serve(&machine, 2, &format!("{JOIN} --secret-file key --id n2"));
    let third = serve(&machine, 3, "--join 127.0.0.1:$METRICS --secret-file key");
    let has_all = |node| paths.iter().all(|path| get(&machine, node, path).body == *path);
    wait_until(|| has_all(3));
    drop((first, second, third));

    let [_third, _second, mut first] = [3, 2, 1].map(|node| serve(&machine, node, "--secret-file key"));
    wait_until(|| has_all(2));
    machine.fails(&format!("synod available leave n1 {AT}"), 1, "proof of the secret");
    machine.fails(&format!("synod available leave n9 {AT} --secret-file key"), 1, "n9 is not a member");
    machine.fails(&format!("synod available remove n1 {AT} --secret-file key"), 1, "use `leave`");
    // If n1 stalls at the end of its handover, the command cannot tell that from a removal.
    wait_until(|| machine.run("synod available leave n1 --at 127.0.0.1:$METRICS --secret-file key").0 == 0);
    first.wait_for_words("n1 is no longer a member");
    assert_eq!(get(&machine, 1, "/health").body, "this node is removed\n");
    first.stop();
    wait_until(|| has_all(2) && has_all(3));
    let again =
        "rm -r n1; ".to_owned() + &serve_command(1, "--id n1 --join 127.0.0.1:$METRICS --secret-file key");
    let (code, _, errors) = machine.run(&again);
    assert!(code == 64 && errors.contains("n1 was removed from its group"), "{errors}");
}

// Guarantee (available store): A node that cannot reach a quorum says so in `/health`, and still
// takes writes with `w=1`. It removes no member without `--force`. A node that has lost its disk is
// filled again without reads.
#[test]
fn a_lone_node_reports_it_and_a_lost_disk_is_replaced() {
    let machine = Machine::new();
    let _first = serve(&machine, 1, "--id n1");
    let second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    assert_eq!(put(&machine, 2, "/kv/before", "1"), 204);
    drop(second);
    wait_until(|| machine.run(&format!("synod available status {AT}")).0 == 1);
    assert_eq!(get(&machine, 1, "/health").status, 503);
    assert_eq!(put(&machine, 1, "/kv/alone?w=1", "2"), 204);

    machine.ok("rm -r n2");
    let second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    wait_until(|| {
        get(&machine, 2, "/replica/before").body + &get(&machine, 2, "/replica/alone").body == "12"
    });
    wait_until(|| get(&machine, 1, "/health").status == 200);
    drop(second);
    wait_until(|| machine.run(&format!("synod available remove n2 {AT}")).2.contains("may be cut off"));
    let (code, _, errors) = machine.run(&format!("synod available remove n2 {AT} --force"));
    assert!(code == 0 && errors.contains("only 1 of 3 copies"), "{errors}");
    assert_eq!((get(&machine, 1, "/health").status, put(&machine, 1, "/kv/after", "3")), (200, 204));
}

// Guarantee (available store): A member can be replaced at another address, also the one through
// which the others have joined.
#[test]
fn the_first_node_is_replaced_at_another_address() {
    let machine = Machine::new();
    let first = serve(&machine, 1, "--id n1");
    let _second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    assert_eq!(put(&machine, 2, "/kv/before", "1"), 204);
    drop(first);
    wait_until(|| machine.run("synod available status --at 127.0.0.1:$METRICS").0 == 1);
    let _replacement = serve(&machine, 3, "--id n1 --join 127.0.0.1:$METRICS");
    wait_until(|| get(&machine, 3, "/replica/before").body == "1");
}

// Guarantee (available store): A replaced node that returns stops, and one on an older copy of its
// disk catches up.
#[test]
fn a_replaced_node_stops_and_an_old_copy_catches_up() {
    let machine = Machine::new();
    let _first = serve(&machine, 1, "--id n1");
    drop(serve(&machine, 2, &format!("--id n2 {JOIN}")));
    machine.ok("mv n2 replaced");
    drop(serve(&machine, 2, &format!("--id n2 {JOIN}")));
    machine.ok("cp -R n2 copy");
    let second = serve(&machine, 2, JOIN);
    assert_eq!(put(&machine, 2, "/kv/later?w=2", "1"), 204);
    drop(second);
    machine.ok("rm -r n2; mv copy n2; mv replaced n3");
    let mut second = serve(&machine, 2, JOIN);
    second.wait_for_words("an old copy");
    wait_until(|| get(&machine, 2, "/status").body.contains("old copies"));
    assert_eq!(machine.start(&serve_command(3, JOIN)).wait(), Some(64));
    machine.fails(&serve_command(3, ""), 64, "another node has replaced it");
    wait_until(|| get(&machine, 2, "/replica/later").body == "1");
    drop(second);
    let _reclaimed = serve(&machine, 3, &format!("--reclaim {JOIN}"));
    wait_until(|| get(&machine, 3, "/replica/later").body == "1");
}

// Guarantee (available store): A founder that has lost its disk founds no second group while its
// peers run. If they start after it, they keep their data, and it stops for good.
#[test]
fn a_founder_on_an_empty_disk_stops() {
    let machine = Machine::new();
    let first = serve(&machine, 1, "--id n1");
    let second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    assert_eq!(put(&machine, 2, "/kv/before", "1"), 204);
    drop(first);
    // If n2 is too slow to call at once, the founder is stopped later, as it is below.
    wait_until(|| {
        let (code, _, errors) = machine.run(&format!("rm -r n1; {}", serve_command(1, "--id n1")));
        code == 64 && errors.contains("member of an existing group")
    });

    drop(second);
    drop(serve(&machine, 1, "--id n1"));
    let mut first = serve(&machine, 1, "--id n1");
    let mut second = serve(&machine, 2, JOIN);
    second.wait_for_words("is in another group");
    assert_eq!(first.wait(), Some(64));
    machine.fails(&serve_command(1, "--id n1"), 64, "members of an older one call it");
    machine.ok("mv n1 stray; synod available init --data stray");
    let _first = serve(&machine, 1, "--id n1 --join 127.0.0.1:$METRICS");
    wait_until(|| get(&machine, 1, "/replica/before").body == "1");
}

// Guarantee (available store): Nodes that all return on new ports find each other through the names
// of their seeds, in whichever order they start.
#[test]
fn nodes_meet_again_on_new_ports() {
    let machine = Machine::new();
    machine.ok("synod available init --data n1 --id n1");
    let flags = "--peer-listen 127.0.0.1:0 --join localhost:$CLIENT2,localhost:$CLIENT";
    drop([1, 2].map(|node| serve(&machine, node, flags)));
    let _second = serve(&machine, 2, flags);
    let _first = serve(&machine, 1, "--peer-listen 127.0.0.1:0");
    wait_until(|| put(&machine, 2, "/kv/k?w=2", "v") == 204);
}

// Guarantee (available store): A member that was removed while it was down hands over the writes
// that only it has, when it runs again.
#[test]
fn a_removed_node_hands_over_what_it_has() {
    let machine = Machine::new();
    let first = serve(&machine, 1, "--id n1");
    let second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    assert!(get(&machine, 1, "/status").body.contains(r#""node":2"#), "the seed knows a node that is ready");
    // Once n1 has confirmed a write, its list of members is on its disk too.
    wait_until(|| put(&machine, 2, "/kv/both?w=2", "v") == 204);
    drop(first);
    assert_eq!(put(&machine, 2, "/kv/only?w=1", "v"), 204);
    drop(second);
    let _first = serve(&machine, 1, "");
    machine.ok(&format!("synod available remove n2 {AT} --force"));
    let mut second = machine.start(&serve_command(2, ""));
    second.wait_for_words("can be stopped");
    wait_until(|| get(&machine, 1, "/kv/only").body == "v");
}

// Guarantee (available store): An export has all values, siblings, counters and sets, and no
// deleted key. An import restores them, can be repeated, and notices a file that was cut short.
#[test]
fn keys_are_listed_exported_and_imported() {
    let machine = Machine::new();
    let group = dev(&machine, 3);
    let post = |node, path: &str, body| ask(&machine, node, &format!("POST {path}"), "", body).status;
    for path in ["/kv/a/1", "/kv/a/2", "/kv/a/3", "/kv/a/%FF%20", "/kv/a/gone", "/kv/b"] {
        assert_eq!(put(&machine, 1, path, path), 204);
    }
    assert_eq!(put(&machine, 2, "/kv/b", "sibling"), 204);
    assert_eq!(
        [post(1, "/counters/b", "5"), post(2, "/counters/b", "-2"), post(3, "/counters/c", "1")],
        [204; 3]
    );
    assert_eq!(post(1, "/sets/b", r#"{"add": ["milk", "eggs"]}"#), 204);
    assert_eq!(post(2, "/sets/b", r#"{"add": ["tea"], "remove": ["milk"]}"#), 204);
    for path in ["/kv/a/gone", "/counters/c"] {
        assert_eq!(ask(&machine, 2, &format!("DELETE {path}"), "", "").status, 204);
    }
    let keys = machine.ok(&format!("synod available keys --prefix a/ {AT} | LC_ALL=C sort"));
    assert_eq!(keys, "a/%FF%20\na/1\na/2\na/3\n");
    let page = |query: &str| -> serde_json::Value {
        serde_json::from_str(&get(&machine, 3, &format!("/keys?limit=3&{query}")).body).expect("JSON")
    };
    let (first, count) = (page(""), |page: &serde_json::Value| page["keys"].as_array().map(Vec::len));
    let second = page(&format!("after={}", first["next"].as_str().expect("more keys")));
    assert_eq!((count(&first), count(&second), second["next"].as_str()), (Some(3), Some(2), None));
    machine.ok(&format!("synod available export all {AT}"));
    machine.fails(&format!("synod available export all {AT}"), 64, "File exists");
    group.stop();

    machine.ok("rm -r data");
    let _group = dev(&machine, 1);
    machine.fails(&format!("head -2 all | synod available import {AT}"), 1, "found the end of the file");
    machine.ok(r"(printf '\357\273\277'; sed 's/$/\r/' all; echo) > edited");
    for (file, changed) in [("edited", "Keys imported: 5."), ("all", "Keys imported: 0.")] {
        let (code, _, notes) = machine.run(&format!("synod available import {file} {AT}"));
        assert!(code == 0 && notes.contains(changed), "{notes}");
    }
    machine.fails(&format!("cat all all | synod available import {AT}"), 1, "one export at a time");
    let twice = r#"sed '/counter/{p;s/"b"/"%62"/;}' all"#;
    machine.fails(&format!("{twice} | synod available import {AT}"), 1, "found a second");
    machine.fails(&format!("synod available import data {AT}"), 1, "line 1: cannot read it");
    assert_eq!(get(&machine, 1, "/kv/a/%FF%20").body, "/kv/a/%FF%20");
    assert_eq!([get(&machine, 1, "/kv/b").status, get(&machine, 1, "/counters/c").status], [300, 404]);
    assert_eq!(
        get(&machine, 1, "/counters/b").body + &get(&machine, 1, "/sets/b").body,
        "3\n[\"eggs\",\"tea\"]\n"
    );
    wait_until(|| get(&machine, 1, "/metrics").body.contains("\nsynod_available_keys 7\n"));
    let metrics = get(&machine, 1, "/metrics").body;
    for line in [
        "healthy 1",
        "member_up{member=\"n1\"} 1",
        "request_duration_seconds_count{request=\"write\",status=\"204\"} 8",
    ] {
        assert!(metrics.contains(&format!("\nsynod_available_{line}\n")), "expected {line} in {metrics}");
    }
    let long = "%FF".repeat(1_000);
    (0..600).for_each(|number| wait_until(|| put(&machine, 1, &format!("/kv/{long}{number}"), "") == 204));
    assert!(get(&machine, 1, "/keys").body.len() < 1 << 20);
    assert_eq!(machine.ok(&format!("synod available keys {AT}")).lines().count(), 605);
}

#[test]
fn an_import_goes_on_after_a_key_that_does_not_fit() {
    let machine = Machine::new();
    let _group = dev(&machine, 1);
    let siblings: Vec<_> = (1_000..1_034).map(|value| value.to_string()).collect();
    let mut lines = vec![serde_json::json!({ "kind": "value", "key": "merged", "values": siblings })];
    let counter = |key: u32| serde_json::json!({ "kind": "counter", "key": key.to_string(), "value": 1 });
    lines.extend((0..200).map(counter).chain([serde_json::json!({ "kind": "end", "keys": 201 })]));
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    std::fs::write(machine.path("all"), text).expect("written");
    let (code, _, notes) = machine.run(&format!("synod available import all {AT}"));
    let is_told = notes.contains("/kv/merged is incomplete") && notes.contains("Keys imported: 200.");
    assert!(code == 1 && is_told, "{notes}");
}

#[test]
fn a_leave_that_a_removal_ends_does_not_give_up_the_data() {
    let machine = Machine::new();
    let _first = serve(&machine, 1, "--id n1");
    let _second = serve(&machine, 2, &format!("--id n2 {JOIN}"));
    drop(serve(&machine, 3, &format!("--id n3 {JOIN}")));
    wait_until(|| machine.run(&format!("synod available status {AT} | grep '^n3 .* down'")).0 == 0);
    let mut leave = machine.start(&format!("exec synod available leave n3 {AT}"));
    leave.wait_for_words("is handing over");
    machine.ok(&format!("synod available remove n3 {AT} --force"));
    assert!(leave.wait() != Some(0) && leave.log().contains("may have been removed"), "{}", leave.log());
}

// Guarantee (available store): With a certificate and a token, a node answers only over TLS, and
// shows neither keys nor its status without the token.
#[test]
fn tls_and_the_token_keep_strangers_out() {
    let machine = Machine::new();
    machine.ok(r"printf '\357\273\2770123456789abcdef\r\n' > token; echo 0123456789abcdeg > wrong");
    let (access, tls) =
        ("--cacert ca.crt --token-file token", "--cert-file member.crt --key-file member.key");
    let _first = serve(&machine, 1, &format!("--id n1 {tls} {access}"));
    let flags = format!("--id n2 {tls} --token-file token --join localhost:$CLIENT");
    let mut second = machine.start(&format!("export SSL_CERT_FILE=ca.crt; {}", serve_command(2, &flags)));
    second.wait_for_words("is ready");
    let third = serve(&machine, 3, &format!("{access} {JOIN}"));
    assert_eq!(put(&machine, 1, "/kv/k", "v"), 426);
    for path in ["/kv/k", "/replica/k", "/counters/k", "/sets/k", "/keys", "/status", "/metrics"] {
        assert_eq!(get(&machine, 3, path).status, 401, "{path}");
    }
    wait_until(|| get(&machine, 3, "/health").status == 200);
    wait_until(|| {
        ask(&machine, 3, "PUT /kv/k", "Authorization: Bearer 0123456789abcdef\r\n", "v").status == 204
    });
    assert_eq!(machine.ok(&format!("synod available keys {AT} {access}")), "k\n");
    machine.fails(&format!("synod available status {AT}"), 64, "expected TLS");
    machine.fails(
        &format!("synod available status {AT} --cacert ca.crt --token-file wrong"),
        64,
        "expected the token",
    );
    machine.fails(&format!("synod available status {AT} --cacert member.key"), 64, "in PEM format");
    machine.ok(&format!("synod available leave n2 {AT} {access}"));
    drop(third);
    let mut third = serve(&machine, 3, &format!("--cacert ca.crt --token-file wrong {JOIN}"));
    third.wait_for_words("cannot ask a seed");
    drop(third);
    // Its seed is its own port, which has no TLS.
    serve(&machine, 3, &format!("{access} --join 127.0.0.1:$CLIENT2")).wait_for_words("TLS fails");
}

// Guarantee (available store): `/health` does not fail on a node that serves, whichever keys have
// lost their owners.
#[test]
fn a_probe_judges_its_own_node() {
    let machine = Machine::new();
    machine.ok("synod available init --data n1 --replicas 1");
    let mut nodes = [1, 2].map(|node| Some(serve(&machine, node, JOIN)));
    for (down, up) in [(1, 2), (2, 1)] {
        wait_until(|| get(&machine, up, "/status").body.matches("\"is_up\":true").count() == 2);
        nodes[down - 1] = None;
        wait_until(|| get(&machine, up, "/status").body.contains("\"is_up\":false"));
        assert_eq!(get(&machine, up, "/health").body, "ok\n");
        nodes[down - 1] = Some(serve(&machine, down, JOIN));
    }
}

// Guarantee (available store): A node whose disk hangs says so in its log, its status and
// `/health`, and recovers with the disk.
#[test]
fn a_disk_that_hangs_is_reported() {
    let machine = Machine::new();
    let mut first = serve(&machine, 1, "--id n1");
    // The log's thread opens this file when the node learns an address, and a pipe blocks it.
    machine.ok("mkfifo n1/node/addresses.new");
    let _second = machine.start(&serve_command(2, JOIN));
    let warning = "the disk has not finished a write";
    first.wait_for_words(warning);
    let health = get(&machine, 1, "/health");
    assert!(health.status == 503 && health.body.contains(warning), "{health:?}");
    assert!(machine.run(&format!("synod available status {AT}")).1.contains(warning));
    machine.ok("cat n1/node/addresses.new");
    wait_until(|| get(&machine, 1, "/health").status == 200);
}

#[test]
fn values_that_are_only_announced_keep_no_other_put_out() {
    let machine = Machine::new();
    let _group = dev(&machine, 1);
    let announce = |_| {
        let mut stream = TcpStream::connect(("127.0.0.1", machine.port("CLIENT"))).expect("it listens");
        let head = "PUT /kv/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n";
        let mut answer = [0; 12];
        stream.write_all(head.as_bytes()).and_then(|()| stream.read_exact(&mut answer)).expect("an answer");
        assert_eq!(&answer, b"HTTP/1.1 100");
        stream
    };
    let _waiting: Vec<_> = (0..40).map(announce).collect();
    assert_eq!(put(&machine, 1, "/kv/other", "v"), 204);
}

#[test]
fn a_hunt_finds_a_planted_bug_and_says_how_to_replay_it() {
    let machine = Machine::new();
    assert!(machine.ok("synod available hunt --runs 3 --trace run.jsonl").contains("no promise was broken"));
    let trace = machine.ok("cat run.jsonl");
    assert!(trace.contains("\"b\":\"store k") && trace.contains("The requests"), "{trace:.600}");
    assert!(!trace.contains(" { ") && !trace.contains("Some("), "a text is in Rust's notation");
    let (code, output, _) = machine.run("synod available hunt --weakness last-write-wins");
    assert!(code == 1 && output.contains("✗ causality violated"), "{output}");
    assert_eq!(machine.run(output.split_once("replay: ").expect("a command").1).0, 1);
}

#[test]
fn wrong_flags_and_directories_are_refused() {
    let machine = Machine::new();
    let first = serve(&machine, 1, "--id n1");
    let other = serve(&machine, 2, "");
    machine.ok("echo short > key");
    for (flags, error) in [
        ("--data n3 --listen 0.0.0.0:0", "needs a --secret-file"),
        ("--data n3 --secret-file key", "at least 16 bytes, found 6"),
        ("--data n3 --listen 127.0.0.1:$CLIENT", "cannot listen on"),
        ("--data n3 --listen 127.0.0.1:65535", "choose a lower one"),
        ("--data n3 --join localhost", "expected a host and a port"),
        ("--data n1 --listen 127.0.0.1:0", "another process uses it"),
        ("--data bin --listen 127.0.0.1:0", "expected an empty directory"),
    ] {
        machine.fails(&format!("synod available serve {flags}"), 64, error);
    }
    first.stop();
    machine.fails(&serve_command(1, "--id n2"), 64, "found that of n1");
    machine.fails(&serve_command(1, "--replicas 5"), 64, "the group has 3");
    machine.fails(&serve_command(3, "--token-file key"), 64, "16 to 1024 printable");
    machine.fails(&serve_command(3, "--cert-file key --key-file key"), 64, "certificates in PEM format");
    machine.fails("synod available init --data n1", 64, "n1, which has a group");
    machine.fails(&format!("rm -r n1/node/*; {}", serve_command(1, "")), 64, "`node` is missing");
    machine.fails(&format!("rm -r n1/records; {}", serve_command(1, "")), 64, "`records` is missing");
    machine.fails(&format!("synod available status {AT}"), 69, "Connection refused");
    machine.fails("synod available torture --dir bin", 64, "name a new directory");
    other.stop();
}

// Guarantee (available store): Its promises hold for real processes under kill -9, pauses,
// partitions, a join and a leave.
#[test]
#[ignore = "slow"]
fn the_promises_hold_for_real_processes() {
    let (code, output, errors) = Machine::new().run("synod available torture --seconds 0");
    assert_eq!((code, output.matches("Kept: ").count()), (0, 7), "{output}{errors}");
}

// Guarantee (available store): In the same partition, the database stays linearizable and refuses
// writes at the cut-off node. With R = W = 1 the store takes them, and is not linearizable.
#[test]
#[ignore = "slow"]
fn the_comparison_shows_what_each_gave_up() {
    let machine = Machine::new();
    let output = machine.ok("synod available compare --seconds 3 --dir out");
    let page = "docs/teach/available-store.md";
    synod_test_support::manual::assert_shown(page, "Answered during", &output, &["kept", "broken"]);
    // Only the verdict for R = W = 2 varies.
    let verdicts = synod_test_support::manual::shown(page, "  linearizable ");
    let verdicts: Vec<_> = verdicts.split_whitespace().collect();
    assert_eq!([verdicts[1], verdicts[3]], ["kept", "broken"]);
    let lines = ["database       writes at the cut-off node\n", "store, R=W=1   linearizability"];
    assert!(lines.iter().all(|line| output.contains(line)), "{output}");
    let code = |name| machine.run(&format!("synod check out/{name}.jsonl")).0;
    assert_eq!((code("database"), code("store-1")), (0, 1));
}

#[test]
#[ignore = "slow"]
fn the_benchmark_counts_the_copies_that_move() {
    let output = Machine::new().ok("synod available bench --keys 1000 --seconds 1 --in-flight 8");
    let share = output.split_once("takes ").and_then(|(_, rest)| rest.split_once('%')?.0.parse::<f64>().ok());
    assert!(share.is_some_and(|share| (20.0..30.0).contains(&share)), "{output}");
}
