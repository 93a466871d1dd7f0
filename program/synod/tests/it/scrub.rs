//! `synod scrub`, and the scrub before a second voter.

use std::fs;
use std::os::unix::fs::FileExt as _;

use crate::machine::{Machine, Member, wait_until};

const MARKER: &str = "the-middle-of-the-value";
const ADD: &str = "synod member add b --peer-urls http://127.0.0.1:$PEER2";

/// A member that scrubs only on request, with the key `large` in a value file.
fn with_large_value(machine: &Machine) -> Member {
    let member = machine.serve("", "--scrub-bytes-per-second 0 --bcrypt-cost 4");
    put_large_value(machine);
    member.stop();
    machine.serve("", "--scrub-bytes-per-second 0 --bcrypt-cost 4")
}

/// Puts the key `large`, whose value is in a value file after the next stop.
pub fn put_large_value(machine: &Machine) {
    // Random bytes are not compressed, so the marker can be found in the store's files.
    let random = "$(head -c 6000 /dev/urandom | base64)";
    machine.ok(&format!("synod put large \"{random}{MARKER}{random}\"; synod defrag"));
}

pub fn flip_bit_of_value(machine: &Machine) {
    for path in machine.ok(&format!("grep -r -l {MARKER} a.etcd/member/store")).lines() {
        let bytes = fs::read(machine.path(path)).expect("a file of the member");
        let at = bytes.windows(MARKER.len()).position(|it| it == MARKER.as_bytes()).expect("the marker");
        let file = fs::File::options().write(true).open(machine.path(path)).expect("a file of the member");
        file.write_all_at(&[bytes[at] ^ 1], at as u64).expect("it is written");
    }
}

// Guarantee (damage): `synod scrub` finds a bit that no read has met, says so in its exit code, and
// needs root.
#[test]
fn a_scrub_on_request_finds_damage() {
    let machine = Machine::new();
    let _member = with_large_value(&machine);
    assert!(machine.ok("synod scrub --cluster").ends_with(", and found no damage.\n"));
    flip_bit_of_value(&machine);
    let (code, output, _) = machine.run("synod scrub");
    assert!(code == 1 && output.contains("1 finding") && output.contains("\"large\""), "{output}");
    machine.ok(
        "synod user add root:x; synod user grant-role root root; synod user add ann:x; synod auth enable",
    );
    machine.fails("synod scrub --user ann:x", 1, "permission denied");
    assert!(machine.run("synod scrub --user root:x -w json").1.contains(r#""findings":1,"problems":["#));
}

// Guarantee (damage): A single member with a bad bit that no read has met takes no second voter,
// and goes on with its writes. After the advised cure it takes one.
#[test]
fn a_second_voter_waits_for_a_sound_store() {
    let machine = Machine::new();
    let _member = with_large_value(&machine);
    machine.ok("synod scrub");
    flip_bit_of_value(&machine);
    machine.fails(ADD, 1, "has damaged data");
    let answer = machine.ok("synod put large new; synod put other 1 -w json");
    let revision =
        answer.split("\"revision\":").nth(1).and_then(|it| it.split(',').next()).expect("a revision");
    machine.ok(&format!("synod compact --physical {revision}"));
    wait_until(|| machine.run("synod scrub").0 == 0);
    machine.ok(ADD);
}

// Guarantee (damage): A client that polls until a learner is in sync causes only one scrub.
#[test]
fn refused_promotions_share_one_scrub() {
    let machine = Machine::new();
    let _member = with_large_value(&machine);
    machine.ok(&format!("{ADD} --learner"));
    let read_after_attempt = || {
        machine.fails(
            "synod member promote $(synod member list | grep unstarted | cut -d, -f1)",
            1,
            "in sync",
        );
        let metrics = machine.http("CLIENT", "GET /metrics", "");
        let bytes = metrics.lines().find_map(|line| line.strip_prefix("synod_scrub_read_bytes_total "));
        bytes.expect("the metric").parse::<u64>().expect("a number")
    };
    let first = read_after_attempt();
    assert!(first > 0);
    assert_eq!(read_after_attempt(), first);
}
