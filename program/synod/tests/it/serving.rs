//! `synod serve` as a process: its files, signals and service manager.

use std::fs;
use std::net::TcpStream;

use crate::machine::{Machine, NOTIFY, PEER, PLAIN, serve, wait_until};

// Guarantee (api): A member notifies systemd when it is ready and when it stops.
#[test]
fn a_service_manager_is_told_when_it_is_ready_and_when_it_stops() {
    let machine = Machine::new();
    let manager = machine.service_manager();
    let member = machine.start(&format!("{NOTIFY}\n{}", serve("a", PLAIN, PEER, "")));
    manager.wait_for("READY=1");
    assert!(machine.http("CLIENT", "GET /health", "").contains(r#""health":"true""#));
    member.terminate();
    manager.wait_for("STOPPING=1");
    // `timeout` sends each signal twice. It is one request.
    member.stop();
}

#[test]
fn a_service_manager_that_asks_for_it_is_told_that_the_member_is_alive() {
    let machine = Machine::new();
    let manager = machine.service_manager();
    let _member = machine.serve(&format!("{NOTIFY} WATCHDOG_USEC=20000"), "");
    manager.wait_for("WATCHDOG=1");
}

// Guarantee (node): Other users of the machine cannot read a member's files.
#[test]
fn what_it_writes_is_closed_to_other_users() {
    let machine = Machine::new();
    let _member = machine.serve("umask 022", "");
    assert!(machine.ok("find a.etcd").lines().count() > 5);
    assert_eq!(machine.ok("find a.etcd -perm /077"), "");
    assert_eq!(machine.ok("umask 022; synod snapshot save copy >&2; stat -c %a copy"), "600\n");
}

#[test]
fn clients_can_come_through_a_socket_of_the_file_system() {
    let machine = Machine::new();
    let _member = machine.serve("", &format!("--listen-client-urls {PLAIN},unix://$PKI/clients"));
    assert_eq!(machine.ok("synod put greeting hello --endpoints unix://$PKI/clients"), "OK\n");
}

#[test]
fn bench_measures_with_both_kinds_of_clients_and_their_histories_are_linearizable() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    for load in ["requests --reads 50", "requests --client plain", "mixed"] {
        machine.ok(&format!("synod bench {load} --keys 5 --in-flight 8 --seconds 300ms --history h"));
        machine.ok("synod check h");
    }
}

#[test]
fn bench_gives_all_endpoints_equal_shares_in_round_robin() {
    let machine = Machine::new();
    let _first = machine.serve("", "");
    let second = serve("b", "http://127.0.0.1:$CLIENT2", "http://127.0.0.1:$PEER2", "");
    let mut second = machine.start(&second);
    second.wait_until_ready();
    let endpoints = "--endpoints 127.0.0.1:$CLIENT,127.0.0.1:$CLIENT2";
    machine.ok(&format!("synod bench put {endpoints} --round-robin --in-flight 2 --keep-keys --seconds 1"));
    let puts = ["CLIENT", "CLIENT2"].map(|port| {
        let metrics = machine.http(port, "GET /metrics", "");
        let count = metrics.lines().find_map(|line| line.strip_prefix("etcd_mvcc_put_total "));
        count.expect("the metric").parse::<u64>().expect("a number")
    });
    assert!(puts[0] > 0 && puts[0].abs_diff(puts[1]) <= 2, "{puts:?}");
}

#[test]
fn a_member_reports_the_version_that_it_is_told_to() {
    let machine = Machine::new();
    let _member = machine.serve("", "--reported-etcd-version 3.5.33");
    let version = machine.http("CLIENT", "GET /version", "");
    let parts = [r#""etcdserver":"3.5.33""#, r#""etcdcluster":"3.5.0""#, "storage"];
    assert_eq!(parts.map(|part| version.contains(part)), [true, true, false], "{version}");
    let status = machine.ok("synod endpoint status -w json");
    assert!(status.contains(r#""version":"3.5.33""#) && !status.contains("storageVersion"), "{status}");
    assert!(machine.http("CLIENT", "GET /metrics", "").contains(r#"{server_version="3.5.33"} 1"#));
    assert_eq!(
        machine.ok("synod downgrade validate 3.4"),
        "Downgrade validate success, cluster version 3.5\n"
    );
}

#[test]
fn a_snapshot_in_etcds_format_makes_a_member() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    // The file is where a stopped etcd has it.
    machine
        .ok("synod put k v; mkdir -p old/member/snap; synod snapshot save --format=etcd old/member/snap/db");
    let status = machine.ok("synod snapshot status old/member/snap/db -w json");
    assert!(status.contains(r#""revision":2,"totalKey":1,"#), "{status}");
    let restored = machine.ok("synod snapshot restore old --skip-hash-check --data-dir new");
    assert!(restored.contains("is at revision 2 as a member of a new cluster: default."), "{restored}");
}

#[test]
fn it_takes_as_many_files_as_it_may() {
    let machine = Machine::new();
    let _member = machine.serve("ulimit -Sn 700", "");
    let metrics = machine.http("CLIENT", "GET /metrics", "");
    let files = metrics.lines().find_map(|line| line.strip_prefix("process_max_fds ")).expect("the metric");
    assert!(files.trim().parse::<u64>().expect("a number") > 700, "{files}");
}

/// A connection is an open file. Without room for another one no other client is served, and the
/// store cannot open its own files.
#[test]
fn more_idle_clients_than_the_soft_limit_of_files_hold_nobody_up() {
    let machine = Machine::new();
    let _member = machine.serve("ulimit -Sn 256", "");
    let _idle: Vec<_> =
        (0..300).map(|_| TcpStream::connect(machine.endpoint()).expect("it listens")).collect();
    machine.ok("synod put k v");
}

// Guarantee (node): A member exits on a signal even if its disk hangs.
#[test]
fn it_ends_though_its_disk_hangs() {
    let machine = Machine::new();
    let manager = machine.service_manager();
    let mut member = machine.serve(NOTIFY, "");
    // The segment after the next one of its log is a pipe that is never read.
    wait_until(|| machine.path("a.etcd/member/wal/0000000000000002.wal").exists());
    machine.ok("mkfifo a.etcd/member/wal/preparing.tmp");
    // The log would compress equal bytes, and take longer to fill.
    machine.ok("head -c 1000000 /dev/urandom >value");
    let is_stalled = || member.log().contains("a write to the log has not completed");
    for _ in (0..100).take_while(|_| !is_stalled()) {
        let mut put = machine.start("exec synod put k <value");
        wait_until(|| is_stalled() || put.has_ended());
    }
    assert!(is_stalled(), "{}", member.log());
    assert!(machine.http("CLIENT", "GET /livez", "").contains("503 "));
    member.terminate();
    manager.wait_for("STOPPING=1");
    // Signals that come at once after the first are the same request.
    wait_until(|| {
        member.terminate();
        member.has_ended()
    });
    assert_eq!(member.wait(), Some(70), "{}", member.log());
    assert!(member.log().contains("after a second signal"), "{}", member.log());
}

// Guarantee (configuration): An import extends systemd's start timeout while it makes progress.
#[test]
fn a_take_over_asks_for_more_time_and_a_signal_ends_it_in_order() {
    let machine = Machine::new();
    let source = machine.serve("", "");
    machine
        .ok("mkdir -p old/member/snap old/member/wal; synod snapshot save --format=etcd old/member/snap/db");
    drop(source);
    // The first file of the log is a pipe, which holds the take-over up until it is written.
    machine.ok("mkfifo old/member/wal/0-0.wal; touch old/member/wal/1-0.wal");
    let (manager, pipe) = (machine.service_manager(), machine.path("old/member/wal/0-0.wal"));
    let mut member = machine.start(&format!("{NOTIFY}\n{}", serve("a", PLAIN, PEER, "--data-dir old")));
    manager.wait_for("EXTEND_TIMEOUT_USEC=");
    manager.wait_for("STATUS=taking over the data of etcd");
    // This returns when the member has opened the pipe too.
    let writer = fs::OpenOptions::new().write(true).open(&pipe).expect("it is opened");
    member.terminate();
    manager.wait_for("STOPPING=1");
    drop(writer);
    assert_eq!(member.wait(), Some(0));
    assert!(
        pipe.exists() && !machine.path("old/member.etcd").exists(),
        "expected etcd's files in their place"
    );
}

// Guarantee (recovery): `--force-new-cluster` that is left in place has no effect, also after a
// first start without data and after a refused start without the flag.
#[test]
fn a_forgotten_force_flag_does_nothing() {
    let machine = Machine::new();
    let member = machine.serve("", "--force-new-cluster");
    machine.ok("synod member add b --learner --peer-urls http://127.0.0.1:$PEER2");
    let second = serve("a", "http://127.0.0.1:$CLIENT2", "http://127.0.0.1:$EXTRA", "");
    assert_ne!(machine.run(&second).0, 0, "the directory is locked");
    member.stop();
    let member = machine.serve("", "--force-new-cluster");
    assert!(member.log().contains("--force-new-cluster is ignored"), "{}", member.log());
    assert_eq!(machine.ok("synod member list").lines().count(), 2);
    member.stop();
    machine.serve("", "").stop();
    let _member = machine.serve("", "--force-new-cluster");
    assert_eq!(machine.ok("synod member list").lines().count(), 1);
}

// Guarantee (recovery): A data directory that is copied over an older or a newer copy serves what
// it had.
#[test]
fn a_directory_may_be_copied_over_another_copy() {
    let machine = Machine::new();
    for (value, copy) in [("old", "first"), ("new", "second")] {
        let member = machine.serve("", "");
        machine.ok(&format!("synod put k {value}; synod defrag"));
        member.stop();
        machine.ok(&format!("cp -a a.etcd {copy}"));
    }
    for (bottom, top, value) in [("first", "second", "new\n"), ("second", "first", "old\n")] {
        machine.ok(&format!("rm -r a.etcd; cp -a {bottom} a.etcd; cp -a {top}/. a.etcd"));
        let _member = machine.serve("", "");
        assert_eq!(machine.ok("synod get k --print-value-only"), value, "{top} over {bottom}");
    }
}

// Guarantee (users): `synod status` needs no user, and a lease is renewed beyond its token's life.
#[test]
fn the_status_and_renewals_work_with_users() {
    let machine = Machine::new();
    let _member = machine.serve("", "--bcrypt-cost 4");
    machine.ok("synod user add root:r; synod auth enable");
    assert!(machine.ok("synod status").starts_with("Healthy: 1 of 1"));
    machine.ok("synod endpoint status --cluster");
    let urls = |flags| machine.ok(&format!("synod member list {flags}")).matches("http://").count();
    assert_eq!([urls(""), urls("--user root:r")], [1, 2], "only a user sees the peer URL");
    let granted = machine.ok("synod --user root:r lease grant 3");
    let id = granted.split(' ').nth(1).expect("an id");
    let mut renewing = machine.start(&format!("exec synod --user root:r lease keep-alive {id}"));
    renewing.wait_for_words("keepalived");
    // This ends all tokens of the user.
    machine.ok("echo r | synod --user root:r user passwd root --interactive=false");
    let renewals = renewing.log().lines().count();
    wait_until(|| renewing.has_ended() || renewing.log().lines().count() > renewals + 1);
    assert!(!renewing.log().contains("token"), "{}", renewing.log());
}

#[test]
fn the_program_and_its_member_name_the_same_release() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let (version, level) = (env!("CARGO_PKG_VERSION"), synod_database::Level::NEWEST.0);
    assert_eq!(
        machine.ok("synod version"),
        format!("synod version: {version}\netcd behaviour: 3.7.1\nAPI version: 3.7\nformat level: {level}\n")
    );
    let row = synod_test_support::manual::shown("docs/operate/upgrading.md", &format!("| {version} |"));
    assert!(row.starts_with(&format!("| {version} | {level} |")), "the manual has another level: {row}");
    let status = machine.ok("synod status --json");
    assert!(status.contains(&format!(r#""synod_version":"{version}","format_level":{level}"#)), "{status}");
    // The member has this host's clock, so the true offset is zero.
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let clock = |name: &str| status["members"][0][name].as_f64().unwrap();
    assert!(clock("clock_offset_seconds").abs() <= clock("clock_error_seconds"), "{status}");
}
