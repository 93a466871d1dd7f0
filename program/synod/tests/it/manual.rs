//! The sessions that the manual shows. The tests of shards, NTP and the available store compare
//! theirs, and `cargo xtask new-cluster` runs a whole page.

use std::fs;

use synod_test_support::manual::{assert_shown, shown};

use crate::machine::{Machine, wait_until};

#[test]
fn the_session_of_the_readme() {
    let (machine, ports) = (Machine::new(), synod_test_support::free_ports(8).expect("free ports"));
    // The pages take the port before the first member's.
    let mut cluster = machine.start(&format!("exec synod dev --listen 127.0.0.1:{} --data d2", ports[1]));
    cluster.wait_for_words("Ctrl-C");
    let run = |command: &str, port: u16| machine.run(&format!("{command} --endpoints=127.0.0.1:{port}"));
    assert_shown(
        "README.md",
        "$ etcdctl",
        &run("unset ETCDCTL_ENDPOINTS; etcdctl put greeting hello", ports[1]).1,
        &[],
    );
    let status = || run("unset ETCDCTL_ENDPOINTS; synod status", ports[3]);
    wait_until(|| status().0 == 0);
    assert_shown("README.md", "$ synod status", &status().1, &[]);
}

#[test]
fn the_stale_read_of_the_readme() {
    let machine = Machine::new();
    let operation = |(process, f, given, result)| {
        let event = |kind, value| format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n");
        event("invoke", given) + &event("ok", result)
    };
    let history =
        [(0, "write", "1", "1"), (1, "write", "2", "2"), (1, "read", "nil", "2"), (0, "read", "nil", "1")];
    fs::write(machine.path("stale.edn"), history.map(operation).concat()).expect("a file");
    let (_, report, _) = machine.run("synod check stale.edn");
    let expected = shown("README.md", "$ synod check");
    assert!(report.starts_with(expected.trim_end_matches("[...]")), "{report}");
}

#[test]
fn the_salvage_of_a_damaged_value() {
    let (machine, marker) = (Machine::new(), "the-middle-of-the-value");
    let member = machine.serve("", "");
    // Random bytes are not compressed, so the marker can be found in the store's files.
    let random = "$(head -c 6000 /dev/urandom | base64)";
    machine.ok(&format!("synod put other 1; synod put config/17 \"{random}{marker}{random}\"; synod defrag"));
    member.stop();
    for path in machine.ok(&format!("grep -r -l {marker} a.etcd")).lines() {
        let mut bytes = fs::read(machine.path(path)).expect("a file of the member");
        let at =
            bytes.windows(marker.len()).position(|window| window == marker.as_bytes()).expect("the marker");
        bytes[at..at + marker.len()].fill(0);
        fs::write(machine.path(path), bytes).expect("a file of the member");
    }
    let report = machine.ok("synod salvage a.etcd --output rest.db");
    assert_shown("docs/operate/damage.md", "$ synod salvage", &report, &[]);
}
