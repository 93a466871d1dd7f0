//! A source that comes back with another history, or refuses its follower's login. Where a test
//! needs an etcd that leads, a Synod stands in for it.

use crate::machine::{Machine, Member};
use crate::standby::{THERE, start_follower, start_standby, wait_for_output, wait_until_in_step};

const LAST_COPY: &str = "which may be the last one";
const LOGIN: &str = "--follow-user root --follow-password-file password";

fn wait_for_status(machine: &Machine, words: &str) -> i32 {
    wait_for_output(machine, &format!("{THERE} move status --skip-clients"), words)
}

/// Takes the source beyond the copy's revision, and compacts it there.
fn overtake(machine: &Machine) {
    machine.ok("for n in $(seq 9); do synod put new $n; done; synod compaction --physical 10");
}

fn assert_is_kept(machine: &Machine) {
    assert_eq!(machine.ok(&format!("{THERE} get --prefix '' --consistency s")), "a\n2\nheld\n1\n");
}

/// A source at revision 4, and a follower in step with it.
fn start_pair(machine: &Machine, flags: &str) -> [Member; 2] {
    let source = machine.serve("", "");
    machine.ok("synod put a 1; synod put a 2");
    machine.ok("synod lease grant 600 | cut -d' ' -f2 > lease; synod put held 1 --lease $(cat lease)");
    let follower = start_follower(machine, flags);
    wait_until_in_step(machine);
    [source, follower]
}

// Guarantee (cluster): A primary that comes back empty costs its standby nothing. The standby
// serves its keys, can lead with them, and follows again when the primary has its disk back.
#[test]
fn a_standby_outlives_an_empty_primary() {
    let machine = Machine::new();
    let [primary, _standby] = start_pair(&machine, "--standby");
    drop(primary);
    let empty = machine.serve("", "--data-dir empty");
    assert_eq!(wait_for_status(&machine, LAST_COPY), 1);
    assert_ne!(wait_for_output(&machine, &format!("{THERE} status"), LAST_COPY), 0);
    machine.fails(&format!("{THERE} get a"), 1, LAST_COPY);
    assert_is_kept(&machine);

    drop(empty);
    let primary = machine.serve("", "");
    wait_until_in_step(&machine);
    assert_eq!(machine.ok(&format!("{THERE} get a")), "a\n2\n");

    drop(primary);
    let empty = machine.serve("", "--data-dir empty");
    wait_for_status(&machine, LAST_COPY);
    overtake(&machine);
    machine.fails(&format!("{THERE} move switch"), 1, LAST_COPY);
    machine.fails(&format!("{THERE} move switch --force"), 1, "Stop it first");
    machine.ok(&format!("{THERE} snapshot save kept"));
    drop(empty);
    machine.ok(&format!("{THERE} move switch --force"));
    assert_is_kept(&machine);
    assert!(machine.ok(&format!("{THERE} lease timetolive $(cat lease)")).contains("TTL(600s)"));
}

// Guarantee (cluster): A standby that a compaction has overtaken goes on only with a primary that
// has its history.
#[test]
fn only_the_same_history_replaces_a_copy() {
    let machine = Machine::new();
    let [primary, standby] = start_pair(&machine, "--standby");
    drop(standby);
    overtake(&machine);
    let standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} get new --consistency s"), "new\n9\n");
    wait_until_in_step(&machine);

    drop((standby, primary));
    let _empty = machine.serve("", "--data-dir empty");
    machine.ok("for n in $(seq 20); do synod put other $n; done; synod compaction --physical 21");
    let _standby = start_standby(&machine);
    wait_for_status(&machine, "lacks the witness of this standby");
    assert_eq!(machine.ok(&format!("{THERE} get new --consistency s")), "new\n9\n");
}

// Guarantee (cluster): A restore is noticed although it has all of the standby's revisions.
#[test]
fn a_standby_does_not_follow_a_restored_primary() {
    let machine = Machine::new();
    let [primary, _standby] = start_pair(&machine, "--standby");
    machine.ok("synod snapshot save all");
    drop(primary);
    machine
        .ok("synod snapshot restore all --name a --data-dir new --initial-cluster a=http://localhost:2380");
    let _restored = machine.serve("", "--data-dir new");
    assert_eq!(wait_for_status(&machine, "expected the cluster"), 1);
    assert_is_kept(&machine);
}

// Guarantee (cluster): When etcd has used a revision again, no read mixes its two histories, and the
// copy of the former one can still lead.
#[test]
fn a_shadow_shows_one_history_and_keeps_the_other() {
    let machine = Machine::new();
    let [source, shadow] = start_pair(&machine, "");
    drop((shadow, source));
    let empty = machine.serve("", "--data-dir empty");
    machine.ok("for n in $(seq 5); do synod put new $n; done");
    let _shadow = start_follower(&machine, "");
    wait_for_status(&machine, "has made revision 4 a second time");
    assert_eq!(machine.ok(&format!("{THERE} get --prefix ''")), "new\n5\n");
    overtake(&machine);
    machine.ok(&format!("{THERE} put new 10; {THERE} snapshot save kept"));
    drop(empty);
    assert!(machine.ok(&format!("{THERE} move switch --force")).contains("changes after revision 4"));
    assert_is_kept(&machine);
}

#[test]
fn a_shadow_that_is_read_only_changes_nothing() {
    let machine = Machine::new();
    let _pair = start_pair(&machine, "--follow-read-only");
    for refused in ["put a 3", "compaction 3", "lease keep-alive --once $(cat lease)", "move switch"] {
        machine.fails(&format!("{THERE} {refused}"), 1, "--follow-read-only");
    }
    assert!(machine.http("CLIENT2", "GET /writez", "").contains(" 503 "));
    assert_eq!(machine.ok(&format!("{THERE} get a")), "a\n2\n");
}

fn start_guarded_source(machine: &Machine) -> Member {
    let source = machine.serve("", "--bcrypt-cost 4");
    machine.ok("synod user add root:old; synod user grant-role root root; synod user add app:app");
    machine
        .ok("synod role add app; synod role grant-permission app readwrite a; synod user grant-role app app");
    machine.ok("synod put a 1; synod auth enable; echo old > password");
    source
}

// Guarantee (cluster): A refused login is a sign of life, and a new password needs no restart.
#[test]
fn a_standby_reads_its_password_again() {
    let machine = Machine::new();
    let primary = start_guarded_source(&machine);
    let _standby = start_follower(&machine, &format!("--standby {LOGIN}"));
    let status = |password: &str| format!("{THERE} --user root:{password} move status");
    wait_for_output(&machine, &status("old"), "equal at");
    machine.ok("echo new | synod --user root:old user passwd root --interactive=false");
    drop(primary);
    let _primary = machine.serve("", "");
    // The standby may have copied the new password before it was locked out.
    let as_root = |command: &str| {
        format!("{THERE} --user root:old {command} 2>&1; {THERE} --user root:new {command} 2>&1")
    };
    wait_for_output(&machine, &as_root("move status"), "must name a user with the role root");
    wait_for_output(
        &machine,
        &as_root("move switch --force"),
        "the primary runs, and may still take changes",
    );
    machine.ok("echo new > password; synod --user root:new put a 2");
    wait_for_output(&machine, &format!("{THERE} --user root:new get a --consistency s"), "a\n2\n");
}

// Guarantee (cluster): A user who was deleted at etcd changes nothing through Synod.
#[test]
fn a_deleted_user_is_refused_at_once() {
    let machine = Machine::new();
    let _source = start_guarded_source(&machine);
    let _shadow = start_follower(&machine, LOGIN);
    wait_for_output(&machine, &format!("{THERE} --user app:app put a 2"), "OK");
    let (code, ..) =
        machine.run(&format!("synod --user root:old user delete app; {THERE} --user app:app put a 3"));
    assert_ne!(code, 0);
    assert_eq!(machine.ok("synod --user root:old get a"), "a\n2\n");
}
