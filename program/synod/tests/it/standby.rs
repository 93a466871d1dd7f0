//! A standby and its primary, each of one member. `cargo xtask move --only standby` has larger
//! clusters, clients and failures.

use synod_test_support::manual::assert_shown;

use crate::machine::{Machine, Member, PLAIN, serve, wait_for};

const PAGE: &str = "docs/operate/standby.md";
const THERE: &str = "synod --endpoints 127.0.0.1:$CLIENT2 --command-timeout 60s";
const FENCED: &str = "this cluster is fenced";

fn start_standby(machine: &Machine) -> Member {
    let peer = "http://127.0.0.1:$PEER2";
    let flags = format!("--initial-advertise-peer-urls {peer} --follow {PLAIN} --standby");
    machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", peer, &flags))
}

/// Waits until the output of a command has these words, and returns its exit code.
fn wait_for_output(machine: &Machine, command: &str, words: &str) -> i32 {
    wait_for(|| match machine.run(command) {
        (code, output, _) if output.contains(words) => Ok(code),
        found => Err(format!("expected {words:?} from {command}, found {found:?}")),
    })
}

fn wait_until_in_step(machine: &Machine) {
    wait_for(|| match machine.run(&format!("{THERE} move status")) {
        (0, output, _) if output.contains(" is 0 revisions behind") => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

// Guarantee (cluster): Of a primary and its standby, only one takes changes. A switch and a return
// keep all keys, revisions and leases.
#[test]
fn a_switch_and_a_return_lose_nothing() {
    let machine = Machine::new();
    machine.fails("synod serve --standby", 64, "--follow too");
    let primary = machine.serve("", "");
    // The places of changes in these transactions are not those that a watch suggests.
    let txn = |by: &str| format!("printf '\\nget a\\ndel none\\nput x 1\\nput w 2\\n\\n\\n' | {by} txn");
    machine.ok(&format!(
        "synod put a 1; synod put gone 1; synod del gone; {}; synod compaction 4",
        txn("synod")
    ));
    machine.ok("synod lease grant 600 | cut -d' ' -f2 > lease; synod put held 1 --lease $(cat lease)");
    let _standby = start_standby(&machine);
    wait_until_in_step(&machine);
    let status = machine.run(&format!("{THERE} move status")).1;
    assert_shown(PAGE, "$ synod move status", &status, &[]);
    machine.fails(&format!("{THERE} put a 2"), 1, "this cluster is a standby");
    machine.fails(&format!("{THERE} move switch --force"), 1, "the primary answers");
    machine.ok(&format!("{}; synod put a 2", txn("synod")));
    assert_eq!(machine.ok(&format!("{THERE} get a")), "a\n2\n");

    assert!(machine.ok(&format!("{THERE} move switch")).contains("the standby leads"));
    primary.stop();
    let _primary = machine.serve("", "");
    for refused in [
        "put a 3",
        "get a",
        "lease keep-alive --once $(cat lease)",
        "lease grant 5",
        "lease list",
        "user add u:p",
    ] {
        machine.fails(&format!("synod {refused}"), 1, FENCED);
    }
    assert!(machine.http("CLIENT", "GET /readyz", "").contains(" 503 "));
    assert_eq!(wait_for_output(&machine, "synod status", "a fence"), 1);
    machine.ok(&format!("{}; {THERE} lease revoke $(cat lease); {THERE} put a 3", txn(THERE)));
    machine.ok(&format!("{THERE} lease grant 700 | cut -d' ' -f2 > lease; {THERE} compaction 7"));
    wait_for_output(&machine, "synod get a --consistency s", "3");

    machine.ok(&format!("{THERE} move back"));
    machine.ok("synod put a 4");
    assert!(machine.ok("synod lease timetolive $(cat lease)").contains("TTL(700s)"));
    assert!(machine.ok("synod lease list").contains("found 1 leases"));
    let all = "get --prefix '' -w fields | grep -v -e MemberID -e RaftTerm";
    assert_eq!(machine.ok(&format!("{THERE} {all}")), machine.ok(&format!("synod {all}")));
    machine.fails(&format!("{THERE} put a 5"), 1, "this cluster is a standby");
}

// Guarantee (cluster): A forced switch says what may be missing, ends all watches, and fences the
// primary when that comes back.
#[test]
fn a_forced_switch_leaves_no_client_with_revisions_that_are_gone() {
    let machine = Machine::new();
    let primary = machine.serve("", "");
    machine.ok("synod put a 1");
    let standby = start_standby(&machine);
    wait_until_in_step(&machine);
    drop(standby);
    machine.ok("synod put a 2; synod put a 3");
    drop(primary);
    let _standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} get a --consistency s"), "1");
    let mut watch = machine.start(&format!("exec {THERE} watch a --rev 2"));
    watch.wait_for_words("PUT");
    let said = machine.ok(&format!("{THERE} move switch --force"));
    assert!(said.contains("changes after revision 2, which were made since 20"), "{said}");
    assert_shown(PAGE, "$ synod move switch --force", &said, &[]);
    watch.wait_for_words("compacted");
    machine.fails(&format!("{THERE} get a --rev 4"), 1, "compacted");
    machine.ok(&format!("{THERE} put b 1"));

    let primary = machine.serve("", "");
    assert_eq!(wait_for_output(&machine, &format!("{THERE} move status"), "It has 2 revisions after 2"), 1);
    machine.fails("synod put a 4", 1, FENCED);
    assert_eq!(machine.ok("synod get a --consistency s"), "a\n3\n");
    machine.fails(&format!("{THERE} move back"), 1, "missing here");

    drop(primary);
    let peer =
        "--initial-advertise-peer-urls http://127.0.0.1:$PEER --initial-cluster a=http://127.0.0.1:$PEER";
    machine.ok(&format!(
        "{THERE} snapshot save file; synod snapshot restore file --name a --data-dir new {peer}"
    ));
    let _primary = machine.serve("", "--data-dir new");
    machine.ok(&format!("{THERE} put b 2"));
    wait_until_in_step(&machine);
    machine.ok(&format!("{THERE} move back"));
    wait_for_output(&machine, "synod get b", "2");
}

#[test]
fn a_primary_that_leads_by_force_stops_its_standby() {
    let machine = Machine::new();
    let _primary = machine.serve("", "");
    machine.ok("synod put a 1");
    let standby = start_standby(&machine);
    wait_until_in_step(&machine);
    machine.ok(&format!("{THERE} move switch"));
    machine.fails(&format!("{THERE} move back --force"), 64, "give the --endpoints of that one");
    drop(standby);
    assert!(machine.ok("synod move back --force").contains("changes after revision 2 may be missing"));
    machine.fails("synod get a --rev 2", 1, "compacted");
    machine.ok("synod put a 2");
    let _standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} move status"), "fenced: another cluster leads");
    machine.fails(&format!("{THERE} put a 3"), 1, FENCED);
    assert_eq!(machine.ok("synod get a"), "a\n2\n");
}
