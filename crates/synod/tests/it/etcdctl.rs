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
    assert_eq!(site.ok("etcdctl version"), "etcdctl version: 3.5.16\nAPI version: 3.5\n");
    assert_eq!(site.ok("etcdutl version"), "etcdutl version: 3.5.16\nAPI version: 3.5\n");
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
    let has_revision =
        |program| site.ok(&format!("{program} endpoint hashkv -w json")).contains("hash_revision");
    assert_eq!(["synod", "etcdctl"].map(has_revision), [true, false]);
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
        ("--namespace a/", "--namespace is not supported"),
        ("--trusted-ca-file ca.crt", "needs both --cert-file and --key-file"),
    ] {
        site.fails(&format!("etcd grpc-proxy start --endpoints=127.0.0.1:$CLIENT {flags}"), 64, reason);
    }
}
