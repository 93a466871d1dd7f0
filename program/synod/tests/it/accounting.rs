//! Who did it: `synod top`, the lines about slow and refused requests, and the audit log.

use std::fs;
use std::io::Read as _;

use serde_json::{Value, json};

use crate::log::full_pipe;
use crate::machine::{Machine, Member, PEER, PLAIN, wait_for, wait_until};

/// Besides root there is ann, who may read and write below `/app/`.
fn serve_with_users(machine: &Machine, flags: &str) -> Member {
    let member = machine.serve("", &format!("--bcrypt-cost 4 {flags}"));
    machine.ok("synod user add root:secret-r && synod user add ann:secret-a && synod role add app && \
         synod role grant-permission app readwrite /app/ --prefix && synod user grant-role ann app && \
         synod auth enable");
    member
}

const ANN: &str = "synod --user ann:secret-a";
const ROOT: &str = "synod --user root:secret-r";

fn lines(text: &str) -> Vec<Value> {
    let lines = text.lines().filter(|line| line.starts_with('{') && line.ends_with('}'));
    lines.map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Waits for a line that has all these fields.
fn wait_for_line(text: impl Fn() -> String, fields: &Value) {
    let has_all =
        |line: &Value| fields.as_object().expect("fields").iter().all(|(name, it)| line[name] == *it);
    wait_for(|| match text() {
        text if lines(&text).iter().any(has_all) => Ok(()),
        text => Err(format!("expected {fields}, found {text}")),
    });
}

// Guarantee (users): `synod top` names the prefix and the user of a deletion, and only root sees
// it.
#[test]
fn top_says_who_has_deleted_what() {
    let machine = Machine::new();
    let _member = serve_with_users(&machine, "");
    let _watch = machine.start(&format!("exec {ROOT} watch --prefix --rev 1 /app/shop/"));
    machine.ok(&format!("for key in a a b c; do {ROOT} put /app/shop/$key 0123456789; done"));
    machine.ok(&format!("{ROOT} put \"$(printf '/x\\033[2J')\" v && {ANN} del --prefix /app/shop/"));
    machine.fails(&format!("{ANN} top"), 1, "permission denied");
    let top = || serde_json::from_str::<Value>(&machine.ok(&format!("{ROOT} top -w json"))).expect("JSON");
    let find = |top: &Value, list: &str, field: &str, name: &str| {
        let mut rows = top[list].as_array().expect("rows").iter();
        rows.find(|row| row[field] == name).unwrap_or_else(|| panic!("no {name} in {top}")).clone()
    };
    wait_until(|| find(&top(), "prefixes", "prefix", "/app/shop/")["events_per_second"] != 0.0);
    let top = top();
    let shop = find(&top, "prefixes", "prefix", "/app/shop/");
    // Four versions and three deletions of keys with 11 bytes.
    let expected = json!([3.0, 0.0, 7.0 * 43.0 + 40.0]);
    assert_eq!(json!([shop["deleted_keys"], shop["present_bytes"], shop["history_bytes"]]), expected);
    let ann = find(&top, "clients", "user", "ann");
    assert_eq!(
        json!([ann["address"], ann["deleted_keys"], ann["puts_per_second"]]),
        json!(["127.0.0.1", 3.0, 0.0])
    );

    let text = machine.ok(&format!("{ROOT} top --prefix /x"));
    assert!(text.contains(r"/x\x1b[2J") && text.contains("root") && !text.contains("ann"), "{text}");
    machine.fails("synod top --last 1h", 64, "expected a time from 10s to 10m");
}

#[test]
fn top_shows_no_other_cluster() {
    let other = Machine::new();
    let _stranger = other.serve("", "");
    other.ok("synod put /foreign v");
    let machine = Machine::new();
    let urls = format!("--listen-client-urls {PLAIN} --advertise-client-urls http://{}", other.endpoint());
    let mut member = machine.start(&format!("exec synod serve {urls} --listen-peer-urls {PEER}"));
    member.wait_until_ready();
    machine.ok("synod put /own v");
    let text = machine.ok("synod top");
    assert!(text.contains("/own") && !text.contains("/foreign"), "{text}");
}

// Guarantee (users): The log names the user and the address of slow and of refused requests.
#[test]
fn slow_and_refused_requests_are_logged() {
    let machine = Machine::new();
    let flags = "--log-format json --warning-unary-request-duration 1ns --warning-apply-duration 1ns";
    let member = serve_with_users(&machine, flags);
    let logged = |fields: Value| wait_for_line(|| member.log(), &fields);
    machine.ok(&format!("{ANN} put \"$(printf '/app/a\\nb')\" v"));
    logged(json!({"request": "put", "key": r"/app/a\nb", "user": "ann", "address": "127.0.0.1"}));
    logged(json!({"msg": "a batch of entries was slow (apply request took too long)"}));

    for command in ["put /other v", "put /other v", "member remove 1", "watch /secret"] {
        assert_ne!(machine.run(&format!("{ANN} {command}")).0, 0, "{command}");
    }
    machine.fails("synod --user bob:hunter2 get a", 1, "authentication failed");
    let denied = "etcdserver: permission denied";
    logged(json!({"method": "Put", "key": "/other", "user": "ann", "address": "127.0.0.1", "why": denied}));
    logged(json!({"method": "MemberRemove", "user": "ann", "why": denied}));
    logged(json!({"method": "Watch", "key": "/secret", "user": "ann"}));
    logged(json!({"method": "Authenticate", "user": "bob", "address": "127.0.0.1"}));
    assert_eq!(lines(&member.log()).iter().filter(|line| line["method"] == "Put").count(), 1);
    assert!(!member.log().contains("hunter2"));
}

// Guarantee (users): The audit log has each change with its user, and no value or password.
#[test]
fn the_audit_log_has_the_changes_and_no_secrets() {
    let machine = Machine::new();
    let member = serve_with_users(&machine, "--audit-log audit");
    machine.ok(&format!(
        "{ANN} put /app/a secret-v && {ANN} get /app/a && {ANN} del /app/none && ! {ANN} put /other v && \
         printf 'version(\"/app/a\") = \"7\"\\n\\nput /app/no secret-v\\n\\ndel /app/a\\n\\n' | {ANN} txn && \
         {ROOT} put \"$(printf '\\377')\" secret-v && {ROOT} lease grant 60"
    ));
    assert!(
        machine.http("CLIENT", "POST /v3/lock/unlock", r#"{"key":"YQ=="}"#).contains("user name is empty")
    );
    member.stop();
    let text = fs::read_to_string(machine.path("audit")).expect("it is written");
    assert!(!text.contains("secret-"), "{text}");
    let lines = lines(&text);
    assert!(
        lines.iter().all(|it| it["result"] == "ok" && it["address"] == "127.0.0.1" && it["time"].is_string())
    );
    let brief = |line: &Value| json!([line["user"], line["method"], line["changes"], line["revision"]]);
    let changes = Vec::from_iter(lines.iter().filter(|line| line["changes"].is_array()).map(brief));
    let expected = [
        json!(["ann", "KV/Put", [{"operation": "put", "key": "/app/a"}], 2]),
        json!(["ann", "KV/Txn", [{"operation": "delete", "key": "/app/a", "deleted": 1}], 3]),
        json!(["root", "KV/Put", [{"operation": "put", "key_base64": "/w=="}], 4]),
    ];
    assert_eq!(changes, expected);
    let line = |method: &str| lines.iter().rfind(|line| line["method"] == method).expect(method);
    assert_eq!(line("Auth/UserAdd")["request"]["name"], "ann");
    let permission = json!({"permType": "READWRITE", "key": "/app/", "range_end": "/app0"});
    assert_eq!(line("Auth/RoleGrantPermission")["request"]["perm"], permission);
    assert!(line("Lease/LeaseGrant")["response"]["ID"].is_string(), "{text}");
}

// Guarantee (users): With `--audit-log-required` a member refuses changes while the audit log
// cannot be written, and loses no line of those that it has taken.
#[test]
fn a_required_audit_log_stops_changes_until_it_is_written_again() {
    let machine = Machine::new();
    let mut pipe = full_pipe(&machine, "audit");
    let _member = machine.serve("", "--audit-log audit --audit-log-required");
    let mut taken = 0;
    wait_until(|| {
        let (code, _, errors) = machine.run("synod put a v");
        taken += usize::from(code == 0);
        errors.contains("cannot write its audit log")
    });
    machine.ok("synod get a");
    let (code, status, _) = machine.run("synod status");
    assert!(code == 2 && status.contains("cannot write its audit log"), "{status}");
    assert!(machine.http("CLIENT", "GET /health", "").contains("503"));
    machine.ok("synod defrag");
    taken += 1;
    let mut text = String::new();
    wait_until(|| {
        let _ = pipe.read_to_string(&mut text);
        lines(&text).len() == taken
    });
    machine.ask(PLAIN, "put a v");
}

#[test]
fn an_audit_log_on_a_full_disk_stops_nothing_by_default() {
    let machine = Machine::new();
    machine.fails("synod serve --audit-log missing/audit", 64, "--audit-log missing/audit: No such file");
    machine.fails("synod serve --audit-log-required", 64, "expected a file");
    let mut member = machine.serve("", "--audit-log /dev/full");
    machine.ok("synod put a v");
    member.wait_for_words("cannot write the audit log");
    wait_until(|| machine.run("synod status").1.contains("cannot write its audit log"));
    machine.ok("synod put a v");
    member.terminate();
    assert_eq!(member.wait(), Some(0));
    assert!(member.log().contains("the last lines of the audit log are lost"), "{}", member.log());
}

// Guarantee (users): A change whose client has given up is in the audit log.
#[test]
fn a_change_without_an_answer_is_audited_as_unknown() {
    let machine = Machine::new();
    fs::write(machine.path("audit"), "{\"half").expect("it is written");
    let _member = machine.serve("", "--audit-log audit");
    let audit = || fs::read_to_string(machine.path("audit")).expect("it is written");
    // The nested transaction puts "b".
    let nested = r#"{"success":[{"request_txn":{"success":[{"request_put":{"key":"Yg=="}}]}}]}"#;
    assert!(machine.http("CLIENT", "POST /v3/kv/txn", nested).contains("succeeded"));
    wait_for_line(audit, &json!({"changes": [{"operation": "put", "key": "b"}], "result": "ok"}));
    // The second member never starts, so no change is committed any more.
    machine.ok("synod member add b --peer-urls http://127.0.0.1:$EXTRA");
    assert_ne!(machine.run("synod put a v --command-timeout 1s").0, 0);
    wait_for_line(audit, &json!({"changes": [{"operation": "put", "key": "a"}], "result": "unknown"}));
}
