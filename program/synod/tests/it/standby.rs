//! A standby and its primary, each of one member. `cargo xtask move --only standby` has larger
//! clusters, clients and failures.

use synod_test_support::manual::assert_shown;

use crate::machine::{Machine, Member, PLAIN, serve, wait_for};

const PAGE: &str = "docs/operate/standby.md";
pub const THERE: &str = "synod --endpoints 127.0.0.1:$CLIENT2 --command-timeout 60s";
const FENCED: &str = "this cluster is fenced";

pub fn start_follower(machine: &Machine, flags: &str) -> Member {
    let peer = "http://127.0.0.1:$PEER2";
    let flags = format!("--initial-advertise-peer-urls {peer} --follow {PLAIN} {flags}");
    machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", peer, &flags))
}

pub fn start_standby(machine: &Machine) -> Member {
    start_follower(machine, "--standby")
}

/// Restores the primary from a snapshot into the directory `new`, with its usual flags.
fn restore_primary(machine: &Machine, file: &str, flags: &str) -> Member {
    let peer =
        "--initial-advertise-peer-urls http://127.0.0.1:$PEER --initial-cluster a=http://127.0.0.1:$PEER";
    machine.ok(&format!("synod snapshot restore {file} --name a --data-dir new {peer} {flags}"));
    machine.serve("", "--data-dir new")
}

fn takes_changes(machine: &Machine, port: &str) -> bool {
    machine.http(port, "GET /writez", "").contains(" 200 ")
}

/// Waits until the output of a command has these words, and returns its exit code.
pub fn wait_for_output(machine: &Machine, command: &str, words: &str) -> i32 {
    wait_for(|| match machine.run(command) {
        (code, output, _) if output.contains(words) => Ok(code),
        found => Err(format!("expected {words:?} from {command}, found {found:?}")),
    })
}

pub fn wait_until_in_step(machine: &Machine) {
    wait_for(|| match machine.run(&format!("{THERE} move status --skip-clients")) {
        (0, output, _) if output.contains(" is 0 revisions behind") => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

// Guarantee (cluster): After a forced switch, the status names a restored primary that the standby
// cannot fence. A fence by hand there stays while the standby leads.
#[test]
fn a_restored_primary_beside_its_forced_standby_is_a_complaint() {
    let machine = Machine::new();
    let primary = machine.serve("", "");
    let _standby = start_standby(&machine);
    machine.ok("synod put k 1 && synod snapshot save old.db");
    wait_until_in_step(&machine);
    drop(primary);
    machine.ok(&format!("{THERE} move switch --force"));
    let _primary = restore_primary(&machine, "old.db", "--initial-cluster-token other --keep-revision");
    assert_ne!(wait_for_output(&machine, &format!("{THERE} status"), "may take changes too"), 0);
    machine.ok("synod move fence --yes");
    wait_for_output(&machine, &format!("{THERE} status"), "Healthy");
    assert_ne!(machine.run("synod move back --force --command-timeout 60s").0, 0);
    assert!(!takes_changes(&machine, "CLIENT"));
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
    machine.fails(&format!("{THERE} move switch --force --dry-run"), 1, "the primary answers");
    assert!(machine.ok(&format!("{THERE} move switch --dry-run")).contains("nothing was switched"));
    assert!(takes_changes(&machine, "CLIENT") && !takes_changes(&machine, "CLIENT2"));

    assert!(machine.ok(&format!("{THERE} move switch")).contains("the standby leads"));
    assert!(!takes_changes(&machine, "CLIENT") && takes_changes(&machine, "CLIENT2"));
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
    machine.ok(&format!("{THERE} snapshot save file"));
    let _primary = restore_primary(&machine, "file", "");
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
    machine.fails("synod move back --force", 1, "the standby still runs");
    machine.ok(&format!("{THERE} get a"));
    drop(standby);
    assert!(machine.ok("synod move back --force").contains("changes after revision 2 may be missing"));
    machine.fails("synod get a --rev 2", 1, "compacted");
    machine.ok("synod put a 2");
    let _standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} move status"), "fenced: another cluster leads");
    machine.fails(&format!("{THERE} put a 3"), 1, FENCED);
    assert_eq!(machine.ok("synod get a"), "a\n2\n");
}

// Guarantee (cluster): After a forced switch and a forced finish, the primary is still fenced when it
// comes back.
#[test]
fn a_finished_move_fences_the_lost_primary() {
    let machine = Machine::new();
    let primary = machine.serve("", "");
    machine.ok("synod put a 1");
    let standby = start_standby(&machine);
    wait_until_in_step(&machine);
    drop(primary);
    machine.ok(&format!("{THERE} move switch --force"));
    assert!(machine.ok(&format!("{THERE} move finish --force")).contains("may not be fenced"));
    drop(standby);
    let _standby = start_standby(&machine);
    let _primary = machine.serve("", "");
    wait_for_output(&machine, "synod status", "a fence");
    machine.fails("synod put a 2", 1, FENCED);
    assert!(machine.ok(&format!("{THERE} status")).contains("Healthy"));
    machine.fails("synod move back --force", 1, "the standby still runs");
}

#[test]
fn an_operator_fences_a_cluster_by_hand() {
    let machine = Machine::new();
    let _primary = machine.serve("", "");
    machine.fails("synod move fence < /dev/null", 64, "add --yes");
    machine.ok("synod move fence --dry-run 2>&1; synod put a 1");
    assert!(machine.ok("synod move fence --yes 2>&1").contains("fenced:"));
    machine.fails("synod put a 2", 1, FENCED);
    machine.ok("synod move back --force; synod put a 3");
}

// Guarantee (cluster): A standby that leads by force feeds only a primary that has its history.
#[test]
fn a_primary_from_its_own_snapshot_is_fenced_but_not_fed() {
    let machine = Machine::new();
    let primary = machine.serve("", "");
    machine.ok("synod put a 1");
    let standby = start_standby(&machine);
    wait_until_in_step(&machine);
    drop(standby);
    machine.ok("synod put a 2; synod snapshot save own");
    drop(primary);
    let _standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} get a --consistency s"), "1");
    machine.ok(&format!("{THERE} move switch --force; for n in 1 2 3; do {THERE} put b $n; done"));
    // It gets the revision at which the standby has begun to lead.
    let _primary = restore_primary(&machine, "own", "--bump-revision 999999999 --mark-compacted");
    wait_for_output(&machine, &format!("{THERE} move status"), "the primary is fenced now");
    assert_eq!(machine.ok("synod get --prefix '' --consistency s"), "a\n2\n");
}

// Guarantee (cluster): A client never sees the term fall under one cluster id.
#[test]
fn the_term_of_a_restored_primary_comes_with_its_id() {
    let machine = Machine::new();
    (0..4).for_each(|_| machine.serve("", "").stop());
    let primary = machine.serve("", "");
    machine.ok("synod put a 1");
    let _standby = start_standby(&machine);
    wait_until_in_step(&machine);
    drop(primary);
    machine.ok(&format!("{THERE} move switch --force; {THERE} snapshot save file"));
    let _primary = restore_primary(&machine, "file", "");
    wait_until_in_step(&machine);
    let header = "put b 1 -w fields | grep -e ClusterID -e RaftTerm";
    let before = machine.ok(&format!("{THERE} {header}"));
    machine.ok(&format!("{THERE} move back"));
    assert_eq!(machine.ok(&format!("synod {header}")), before);
}
