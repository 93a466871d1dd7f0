//! The program in the place of etcdctl and of etcd's proxy: under its own name and through links,
//! against members of its own.

use crate::machine::{Machine, Member, PEER, PLAIN, serve};

/// Starts a member. Its first request waits for it, as scripts expect of etcdctl.
fn start(site: &Machine) -> Member {
    let member = site.start(&serve("a", PLAIN, PEER, "--bcrypt-cost=4"));
    site.ok("etcdctl get a --command-timeout=60s");
    member
}

const ENABLE_USERS: &str = "synod user add root:r; synod user add ann:a; synod auth enable";

#[test]
fn a_link_has_the_version_and_the_help_of_its_namesake() {
    let site = Machine::new();
    assert_eq!(site.ok("etcdctl version"), "etcdctl version: 3.7.1\nAPI version: 3.7\n");
    assert_eq!(site.ok("etcdutl version"), "etcdutl version: 3.7.1\nAPI version: 3.7\n");
    assert!(site.ok("etcdctl").contains("make-mirror"));
    assert!(!site.ok("etcdutl help").contains("make-mirror"));
    assert!(site.ok("synod help make-mirror").contains("--dest-user"));
    assert!(site.ok("etcdctl completion bash").contains("_etcdctl"));
}

// Guarantee (configuration): Under the names `etcdctl` and `etcdutl`, the program uses the exit
// codes of those tools.
#[test]
fn exit_codes_depend_on_the_name() {
    let site = Machine::new();
    let compare = |table: &[(&str, i32, i32)]| {
        for (line, own, of_etcdctl) in table {
            let code = |program: &str| site.run(&format!("{program} {line}")).0;
            assert_eq!((code("synod"), code("etcdctl")), (*own, *of_etcdctl), "{line}");
        }
    };
    compare(&[
        ("get", 64, 128),
        ("get a --frobnicate", 64, 1),
        ("get a -w yaml", 64, 4),
        ("get a -w table", 64, 4),
        ("get a b --prefix", 64, 128),
        ("member remove xyz", 64, 128),
        ("txn", 64, 3),
        ("watch -i", 64, 3),
        ("get a --command-timeout=10ms", 69, 1),
        ("get a --user=a:b --dial-timeout=10ms", 69, 2),
        ("endpoint status --command-timeout=10ms", 69, 1),
    ]);
    assert!(site.run("etcdctl get a --command-timeout=10ms").2.contains("context deadline exceeded"));
    let _member = start(&site);
    compare(&[("lease keep-alive --once 1f", 1, 2), ("lease revoke 1f", 1, 1), ("lock l false", 1, 1)]);
}

#[test]
fn an_endless_line_for_an_interactive_watch_is_refused() {
    Machine::new().fails("synod watch -i </dev/zero", 64, "expected lines of at most 4 MiB");
}

#[test]
fn an_endpoint_is_healthy_without_rights_and_unhealthy_with_an_alarm() {
    let site = Machine::new();
    let _member = start(&site);
    let body = r#"{"action":"ACTIVATE","memberID":"7","alarm":"NOSPACE"}"#;
    let answer = site.http("CLIENT", "POST /v3/maintenance/alarm", body);
    assert!(answer.contains("200 OK"), "{answer}");
    let complaint =
        "is unhealthy: failed to commit proposal: Active Alarm(s): NOSPACE \nError: unhealthy cluster\n";
    assert_eq!(
        site.run("synod endpoint health"),
        (1, String::new(), format!("{} {complaint}", site.endpoint()))
    );
    site.ok("synod alarm disarm");
    site.ok(ENABLE_USERS);
    assert!(site.ok("synod endpoint health --user ann:a").contains(" is healthy: "));
    site.ok("echo a | synod endpoint health --user ann");
}

#[test]
fn messages_are_those_of_etcdctl() {
    let site = Machine::new();
    let _member = start(&site);
    let prompts = "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n";
    assert_eq!(site.ok(r"printf '\nput a 1\n\n\n' | synod txn -i"), format!("{prompts}SUCCESS\n\nOK\n"));
    assert_eq!(site.ok("synod del a b --range --dial-timeout=0"), "1\n");
    site.ok("synod role add r");
    site.ok("synod role grant r read '' --from-key");
    let revoked = site.ok("synod role revoke r '' --from-key");
    assert_eq!(revoked, "Permission of range [, <open ended> is revoked from role r\n");
    assert!(site.ok("etcdctl endpoint hashkv -w json").contains("hash_revision"));
}

#[test]
fn the_flags_and_commands_of_etcdctl_3_7_work() {
    let site = Machine::new();
    let _member = start(&site);
    site.ok("for key in a b c; do head -c 700000 /dev/zero | etcdctl put $key; done");
    site.fails("etcdctl put d 123456789 --max-request-bytes 9", 1, "raise --max-request-bytes");
    site.fails("etcdctl get a z --max-recv-bytes 1500000", 1, "Error: the answer is too large (found 2");
    site.fails("etcdctl watch a --rev 2 --max-recv-bytes 1000 >/dev/null", 5, "raise --max-recv-bytes");
    let streamed = site.ok("etcdctl get a z --stream --max-recv-bytes 1500000 -w protobuf | cksum");
    assert_eq!(streamed, site.ok("etcdctl get a z -w protobuf | cksum"));
    let status = site.ok("etcdctl endpoint status -w json");
    assert!(status.contains(r#""storageVersion":"3.7.0","dbSizeQuota":2147483648"#), "{status}");
    assert!(site.ok("ETCDCTL_COLUMNS=3.7 etcdctl endpoint status").contains(", 0%, 2.1 GB, true, "));
    site.fails("etcdctl downgrade enable 3.6", 1, "no downgrade is needed");

    site.ok("synod role add root");
    let all = "\t[, <open ended>\n";
    assert_eq!(site.ok("etcdctl role get root"), format!("Role root\nKV Read:\n{all}KV Write:\n{all}"));
    site.ok(ENABLE_USERS);
    let login = site.http("CLIENT", "POST /v3/auth/authenticate", r#"{"name":"root","password":"r"}"#);
    let token = login.split(r#""token":""#).nth(1).and_then(|rest| rest.split('"').next()).expect("a token");
    let as_root = format!("etcdctl --auth-jwt-token {token}");
    site.fails("etcdctl get a --auth-jwt-token wrong", 1, "invalid auth token");
    site.fails(&format!("{as_root} get a --user ann:a"), 128, "choose one");
    // The second member never starts, so there is no majority.
    site.ok(&format!("{as_root} member add b --peer-urls http://127.0.0.1:$PEER2"));
    assert_eq!(site.ok(&format!("{as_root} member list --consistency s")).lines().count(), 2);
}

#[test]
fn etcdutl_hashes_a_snapshot_as_its_member_does_and_waits_for_a_lock() {
    let site = Machine::new();
    let _member = start(&site);
    site.ok("synod put a 1; synod put a 2; synod put b 1; synod del b; synod put c 1; synod compact 3");
    site.ok("etcdctl snapshot save theirs; synod snapshot save ours");
    for (flag, revision) in [("", 6), ("--rev 4", 4)] {
        let of_member = site.ok(&format!("synod endpoint hashkv {flag}"));
        let hash = of_member.trim().rsplit(' ').next().expect("a hash");
        for file in ["theirs", "ours"] {
            assert_eq!(site.ok(&format!("etcdutl hashkv {file} {flag}")), format!("{hash}, {revision}, 3\n"));
        }
    }
    site.fails("etcdutl hashkv ours --rev 9", 1, "revision");
    site.fails("etcdutl hashkv ca.crt", 1, "expected a snapshot");
    site.fails("etcdutl --timeout 1ms defrag --data-dir a.etcd", 1, "is still locked after 1ms");
    let file = std::fs::File::open(site.path("theirs")).expect("it was saved");
    file.lock().expect("a lock");
    for command in ["hashkv", "snapshot status", "snapshot restore"] {
        site.fails(&format!("etcdutl {command} theirs --timeout 1ms"), 1, "is still locked after 1ms");
    }
    file.unlock().expect("it is locked");
    site.ok("etcdutl snapshot status theirs --timeout 0");
}

#[test]
fn a_mirror_begins_at_a_revision_and_limits_its_transactions() {
    let (source, destination) = (Machine::new(), Machine::new());
    let _members = [start(&source), destination.serve("", "--max-txn-ops 1")];
    source.ok(r"synod put early 1; printf '\nput a 1\nput b 1\n\n\n' | synod txn");
    let mut watch = destination.start("exec synod watch --prefix '' --rev 1");
    let _mirror =
        source.start(&format!("exec synod make-mirror --rev 3 --max-txn-ops 1 {}", destination.endpoint()));
    watch.wait_for_words("PUT\na\n1\nPUT\nb\n1\n");
    assert_eq!(destination.ok("synod get early"), "");
}

#[test]
fn a_mirror_logs_in_at_its_destination_and_again_when_its_token_is_refused() {
    let (source, destination) = (Machine::new(), Machine::new());
    let _members = [start(&source), start(&destination)];
    source.ok("synod put m/1 one");
    destination.ok(ENABLE_USERS);
    let mut watch = destination.start("exec synod watch --prefix m/ --rev 1 --user root:r");
    destination.ok("synod user grant-role ann root --user root:r");
    let endpoint = destination.endpoint();
    let _mirror =
        source.start(&format!("exec synod make-mirror --dest-user ann --dest-password a {endpoint}"));
    watch.wait_for_words("PUT\nm/1\none\n");
    destination.ok("echo a | synod user passwd ann --interactive=false --user root:r");
    source.ok("synod put m/2 two");
    watch.wait_for_words("PUT\nm/1\none\nPUT\nm/2\ntwo\n");
}

#[test]
fn a_proxy_ends_tls_follows_the_member_list_and_serves_metrics_without_keys() {
    let site = Machine::new();
    let _member = start(&site);
    let mut proxy = site.start(
        "exec etcd grpc-proxy start --endpoints=127.0.0.1:$CLIENT --listen-addr=127.0.0.1:$EXTRA \
         --metrics-addr=http://127.0.0.1:$METRICS --auto-tls --endpoints-auto-sync-interval=10ms \
         --advertise-client-url=",
    );
    proxy.wait_for_words(&format!("the endpoints are http://{}\n", site.endpoint()));
    site.ok("synod put a 1 --endpoints=127.0.0.1:$EXTRA --cacert=default.proxy/fixtures/proxy/cert.pem");
    assert_eq!(site.ok("synod get a"), "a\n1\n");
    assert!(site.http("METRICS", "GET /metrics", "").contains("etcd_server_has_leader 1"));
    assert!(site.http("METRICS", "POST /v3/kv/range", "").contains("404 Not Found"));
    site.fails("synod get a --endpoints=127.0.0.1:$METRICS", 69, "");
}

#[test]
fn the_proxies_handle_sigterm() {
    let site = Machine::new();
    for (name, words) in [("gateway", "ready to proxy"), ("grpc-proxy", "started gRPC proxy")] {
        let mut proxy = site.start(&format!(
            "exec etcd {name} start --endpoints=127.0.0.1:$CLIENT --listen-addr=127.0.0.1:$EXTRA"
        ));
        proxy.wait_for_words(words);
        proxy.stop();
    }
}

#[test]
fn a_proxy_refuses_a_common_name_and_flags_that_would_change_answers() {
    let site = Machine::new();
    for (flags, reason) in [
        ("--cert member.crt", "cert has non empty Common Name"),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2", "expected at least --tls-min-version"),
        ("--namespace a/", "--namespace is not supported"),
        ("--trusted-ca-file ca.crt", "needs both --cert-file and --key-file"),
    ] {
        site.fails(&format!("etcd grpc-proxy start --endpoints=127.0.0.1:$CLIENT {flags}"), 64, reason);
    }
}
