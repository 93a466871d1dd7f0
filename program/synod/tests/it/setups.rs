//! Members that are started as distributions and scripts start etcd.

use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, TcpListener, TcpStream};

use crate::machine::{Machine, Member, NOTIFY, PEER, PLAIN, serve};

const PLAIN2: &str = "http://127.0.0.1:$CLIENT2";
const PEER2: &str = "http://127.0.0.1:$PEER2";
const PEER_TLS: &str = "--peer-cert-file member.crt --peer-key-file member.key --peer-trusted-ca-file ca.crt";
const REMOVED: &str = "the member has been permanently removed from the cluster";

/// Starts the member twice, since a restart has the same settings but finds data.
fn serves(script: &str) {
    let endpoint = script.lines().find_map(|line| line.strip_prefix("# Endpoint: ")).expect("an endpoint");
    let machine = Machine::new();
    for (command, answer) in [("put k v", "OK\n"), ("get k", "k\nv\n")] {
        let mut member = machine.start(script);
        member.wait_until_ready();
        assert_eq!(machine.ask(endpoint, command), answer);
        assert_all_json(&member.log());
        member.stop();
    }
}

fn assert_all_json(log: &str) {
    assert!(!log.is_empty());
    for line in log.lines() {
        let object: serde_json::Value = serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"));
        assert!(["level", "ts", "caller", "msg"].iter().all(|key| object[key].is_string()), "{line}");
    }
}

macro_rules! setups {
    ($($test:ident: $file:literal,)*) => {$(
        #[test]
        fn $test() {
            serves(include_str!(concat!("../setups/", $file)));
        }
    )*};
}

setups! {
    bitnami_starts_a_member: "bitnami.sh",
    debian_starts_a_member: "debian.sh",
    hypershift_starts_a_member: "hypershift.sh",
    k0s_starts_a_member: "k0s.sh",
    k3s_starts_a_member: "k3s.sh",
    kops_starts_a_member: "kops.sh",
    kops_starts_a_member_for_a_restore: "kops-restore.sh",
    kubeadm_starts_a_member: "kubeadm.sh",
    kubeadm_starts_a_member_with_flags_of_3_6: "kubeadm-3.6.sh",
    kubermatic_starts_a_member: "kubermatic.sh",
    milvus_starts_a_member: "milvus.sh",
    openshift_starts_a_member: "openshift.sh",
    openshift_with_two_nodes_starts_a_member: "openshift-two-nodes.sh",
    patroni_starts_a_member: "patroni.sh",
    rke2_starts_a_member: "rke2.sh",
    talos_starts_a_member: "talos.sh",
}

/// Starts `a` or `b` of a cluster of two with these peer URLs.
fn one_of_two(machine: &Machine, name: &str, peers: [&str; 2], flags: &str) -> Member {
    let (client, peer) = if name == "a" { (PLAIN, peers[0]) } else { (PLAIN2, peers[1]) };
    let cluster =
        format!("--initial-advertise-peer-urls {peer} --initial-cluster a={},b={}", peers[0], peers[1]);
    machine.start(&serve(name, client, peer, &format!("{cluster} {flags}")))
}

fn id_of(machine: &Machine, peer_url_part: &str) -> String {
    let list = machine.ask(PLAIN, "member list");
    let line = list.lines().find(|line| line.contains(peer_url_part)).unwrap_or_else(|| panic!("{list}"));
    line.split(',').next().expect("an id").to_owned()
}

#[test]
fn peers_talk_through_unix_sockets_with_and_without_tls() {
    let machine = Machine::new();
    let peers = ["unix://$PKI/Peers", "unixs://localhost:2"];
    let mut members = ["a", "b"].map(|name| one_of_two(&machine, name, peers, PEER_TLS));
    members.iter_mut().for_each(Member::wait_until_ready);
    machine.ask(PLAIN, "put k v");
    assert_eq!(machine.ask(PLAIN2, "get k"), "k\nv\n");
    assert!(machine.path("localhost:2").exists());
    members.into_iter().for_each(Member::stop);
    assert!(!machine.path("localhost:2").exists());
}

#[test]
fn a_member_joins_without_its_own_url_and_ends_well_after_its_removal() {
    let machine = Machine::new();
    let mut first = machine.start(&serve("a", PLAIN, PEER, &format!("--initial-advertise-peer-urls {PEER}")));
    first.wait_for_words("became leader");
    machine.ask(PLAIN, "member add b --learner --peer-urls unix://b:1");
    let flags = format!("--initial-cluster a={PEER},b=unix://b:1 --initial-cluster-state existing");
    let script = serve("b", PLAIN2, "unix://b:1", &flags);
    let mut second = machine.start(&script);
    second.wait_for_words("established TCP streaming connection with remote peer");
    second.wait_for_words("published local member to cluster");
    assert!(!second.log().contains(REMOVED));
    machine.ask(PLAIN, &format!("member remove {}", id_of(&machine, "unix://b:1")));
    second.wait_for_words(REMOVED);
    assert_eq!(second.wait(), Some(0));

    let manager = machine.service_manager();
    let mut again = machine.start(&format!("{NOTIFY}\n{script}"));
    again.wait_for_words(REMOVED);
    assert_eq!(again.wait(), Some(0), "{}", again.log());
    // systemd restarts a service that ends before this notification.
    manager.wait_for("READY=1");
}

#[test]
fn a_member_that_lags_by_more_than_the_kept_entries_gets_a_snapshot() {
    let machine = Machine::new();
    let flags =
        format!("--initial-advertise-peer-urls {PEER} --snapshot-count 2 --snapshot-catchup-entries 1");
    let mut first = machine.start(&serve("a", PLAIN, PEER, &flags));
    for value in 0..10 {
        machine.ask(PLAIN, &format!("put k {value}"));
    }
    machine.ask(PLAIN, &format!("member add b --peer-urls {PEER2}"));
    let flags = format!("--initial-cluster a={PEER},b={PEER2} --initial-cluster-state existing");
    let mut second = machine.start(&serve("b", PLAIN2, PEER2, &flags));
    first.wait_for_words("sent database snapshot");
    second.wait_for_words("receiving database snapshot");
    second.wait_for_words("received and saved database snapshot");
    assert_eq!(machine.ask(PLAIN2, "get k"), "k\n9\n");
}

// Guarantee (configuration): Members can switch to TLS one at a time without downtime.
#[test]
fn peers_change_to_tls_one_by_one() {
    let machine = Machine::new();
    let start = |name| one_of_two(&machine, name, [PEER, PEER2], "");
    let [mut a, mut b] = ["a", "b"].map(start);
    a.wait_until_ready();
    let id = id_of(&machine, &format!(":{}", machine.port("PEER2")));
    let secure = "https://127.0.0.1:$EXTRA";
    machine.fails(&format!("synod member update {id} --peer-urls {secure}"), 1, "--peer-cert-file");
    machine.ask(PLAIN, &format!("member update {id} --peer-urls {PEER2},{secure}"));
    machine.ask(PLAIN2, "put k 1");

    // The first has no certificate yet, and starts though it knows an https URL.
    a.stop();
    a = start("a");
    b.wait_until_ready();
    b.stop();
    b = machine.start(&serve("b", PLAIN2, &format!("{PEER2},{secure}"), PEER_TLS));
    machine.ask(PLAIN2, "put k 2");
    a.stop();
    a = one_of_two(&machine, "a", [PEER, PEER2], PEER_TLS);
    machine.ask(PLAIN, &format!("member update {id} --peer-urls {secure}"));
    machine.ask(PLAIN2, "put k 3");
    b.stop();
    let _b = machine.start(&serve("b", PLAIN2, secure, PEER_TLS));
    machine.ask(PLAIN2, "put k 4");
    assert_eq!(machine.ask(PLAIN, "get k"), "k\n4\n", "{}", a.log());
}

#[test]
fn a_member_serves_between_the_update_of_its_url_and_its_restart() {
    let machine = Machine::new();
    let [mut a, b] = ["a", "b"].map(|name| one_of_two(&machine, name, [PEER, PEER2], ""));
    a.wait_until_ready();
    let id = id_of(&machine, &format!(":{}", machine.port("PEER2")));
    let moved = "http://127.0.0.1:$EXTRA";
    machine.ask(PLAIN2, &format!("member update {id} --peer-urls {moved}"));
    machine.ask(PLAIN2, "put k 1");
    b.stop();
    let _b = machine.start(&serve("b", PLAIN2, moved, ""));
    assert_eq!(machine.ask(PLAIN2, "get k"), "k\n1\n");
}

#[test]
fn one_port_serves_http_and_https() {
    let machine = Machine::new();
    let secure = "https://127.0.0.1:$CLIENT";
    let tls = "--cert-file member.crt --key-file member.key";
    let mut member = machine.start(&serve("a", &format!("{PLAIN},{secure}"), PEER, tls));
    member.wait_until_ready();
    machine.ask(PLAIN, "put k v");
    assert_eq!(machine.ask(secure, "get k"), "k\nv\n");
}

#[test]
fn all_addresses_are_those_of_both_families_on_every_port() {
    let machine = Machine::new();
    let metrics = "--listen-metrics-urls http://0.0.0.0:$METRICS";
    let mut member = machine.start(&serve("a", "http://0.0.0.0:$CLIENT", "http://0.0.0.0:$PEER", metrics));
    member.wait_until_ready();
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    for port in ["CLIENT", "PEER", "METRICS"].map(|name| machine.port(name)) {
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6);
    }
}

#[test]
fn members_share_ports_on_request() {
    let machine = Machine::new();
    let mut members = ["a", "b"].map(|name| machine.start(&serve(name, PLAIN, PEER, "--socket-reuse-port")));
    members.iter_mut().for_each(Member::wait_until_ready);
    machine.fails(&serve("c", PLAIN, PEER, ""), 70, "cannot listen on");
}

#[test]
fn an_invalid_number_of_threads_is_ignored_and_certificates_are_watched() {
    let machine = Machine::new();
    let member = machine.serve("export TOKIO_WORKER_THREADS=0", PEER_TLS);
    assert!(member.log().contains("TOKIO_WORKER_THREADS=0 is ignored"), "{}", member.log());
    let metrics = machine.http("CLIENT", "GET /metrics", "");
    assert!(metrics.contains(r#"synod_certificate_expiry_timestamp_seconds{flag="peer-cert-file"}"#));
}

#[test]
fn a_peer_that_is_an_etcd_is_named_in_the_log() {
    let machine = Machine::new();
    let mut member = machine.serve("", "");
    let mut etcd = TcpStream::connect(("127.0.0.1", machine.port("PEER"))).expect("it listens");
    etcd.write_all(b"GET /raft/probing HTTP/1.1\r\n\r\n").expect("it reads");
    member.wait_for_words("the peer is an etcd");
}

#[test]
fn clients_are_told_the_limit_of_streams() {
    let machine = Machine::new();
    let _member = machine.serve("", "--max-concurrent-streams 3");
    let mut socket = TcpStream::connect(("127.0.0.1", machine.port("CLIENT"))).expect("it listens");
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").expect("it reads");
    let mut head = [0; 9];
    socket.read_exact(&mut head).expect("the head of its SETTINGS");
    let mut settings = vec![0; usize::from(head[2])];
    socket.read_exact(&mut settings).expect("its SETTINGS");
    assert!(settings.chunks(6).any(|setting| setting == [0, 3, 0, 0, 0, 3]), "{settings:?}");
}

#[test]
fn a_request_that_the_log_cannot_take_is_refused_at_once() {
    let machine = Machine::new();
    let _member = machine.serve("", "--max-request-bytes 16777216");
    std::fs::write(machine.path("value"), vec![b'v'; (16 << 20) - 100]).expect("a file");
    machine.fails("synod --command-timeout 60s put k <value", 1, "request is too large");
}

#[test]
fn an_empty_directory_is_forced_only_without_other_members() {
    let machine = Machine::new();
    let mut refused = one_of_two(&machine, "a", [PEER, PEER2], "--force-new-cluster");
    refused.wait_for_words("Is its disk mounted?");
    assert_eq!(refused.wait(), Some(64));
    // A member that has set its directory aside has this mark, and no data.
    machine.ok("mkdir -p b.etcd/member; touch b.etcd/member/forced");
    one_of_two(&machine, "b", [PEER, PEER2], "--force-new-cluster").wait_for_words("is ignored");
    let alone = machine.serve("", "--force-new-cluster");
    assert!(alone.log().contains("creates a cluster WITHOUT DATA"), "{}", alone.log());
}

#[test]
fn the_last_error_is_json_too() {
    let machine = Machine::new();
    for flags in [
        "--log-format=json --snapshot-count=x",
        "--log-format json --nonsense",
        "--logger=zap --wal-dir=ca.crt",
    ] {
        let (code, _, errors) = machine.run(&serve("a", PLAIN, PEER, flags));
        assert!(code != 0 && errors.contains(r#""level":"error""#), "{flags}: {errors}");
        assert_all_json(&errors);
    }
}

#[test]
fn a_link_named_etcd_has_etcds_version() {
    let version = Machine::new().ok("etcd --version");
    assert!(version.starts_with("etcd Version: 3.7.1\n") && version.contains("Synod"), "{version}");
}
