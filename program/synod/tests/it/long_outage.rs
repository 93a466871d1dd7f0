//! A standby whose primary has compacted revisions that it lacks.

use crate::machine::{Machine, Member, wait_until};
use crate::standby::{THERE, start_standby, wait_for_output, wait_until_in_step};

/// The store of the tests that need a new copy is beyond three quarters of this.
const TIGHT: &str = "--quota-backend-bytes 40000000";
const FILL: &str =
    "head -c 1000000 /dev/urandom > large; for n in $(seq 32); do synod put large/$n < large; done";
const COUNT: &str = "get --prefix large/ --count-only -w fields --consistency s | grep Count";

fn overtake(machine: &Machine) {
    machine.ok("for n in $(seq 9); do synod put new $n; done; synod del old");
    machine.ok("synod compaction --physical $(synod get new -w fields | grep '\"Revision' | tr -dc 0-9)");
}

/// A primary that has gone on and compacted while its standby was down.
fn start_after_outage(machine: &Machine, flags: &str, script: &str) -> Member {
    let primary = machine.serve("", flags);
    machine.ok("synod lease grant 600 | cut -d' ' -f2 > lease; synod put old 1 --lease $(cat lease)");
    let standby = start_standby(machine);
    wait_until_in_step(machine);
    drop(standby);
    machine.ok(script);
    overtake(machine);
    primary
}

fn start_after_lapse(machine: &Machine) -> Member {
    let primary = start_after_outage(machine, TIGHT, FILL);
    wait_until(|| primary.log().contains("no longer kept for a standby"));
    primary
}

// Guarantee (cluster): A compaction during an outage does not cost a standby its copy.
#[test]
fn a_standby_catches_up_from_compacted_history() {
    let machine = Machine::new();
    let _primary = start_after_outage(&machine, "", "true");
    machine.fails("synod get old --rev 2", 1, "compacted");
    let standby = start_standby(&machine);
    wait_for_output(&machine, &format!("{THERE} get --prefix '' --consistency s"), "new\n9\n");
    wait_until_in_step(&machine);
    machine.ok(&format!("{THERE} move switch --dry-run"));
    assert!(!standby.log().contains("stale"), "{}", standby.log());
}

#[test]
fn a_standby_copies_again_when_the_primary_has_no_room_for_its_history() {
    let machine = Machine::new();
    let _primary = start_after_lapse(&machine);
    let standby = start_standby(&machine);
    wait_until(|| standby.log().contains("the stale copy is saved"));
    wait_until_in_step(&machine);
    assert_eq!(machine.ok(&format!("{THERE} get old --consistency s; {THERE} {COUNT}")), "\"Count\" : 32\n");
    wait_until(|| machine.ok("find . -name 'saved-copy-*'").is_empty());
}

// Guarantee (cluster): A standby can lead although it has crashed during a new copy, and its
// primary is lost.
#[test]
fn a_standby_leads_with_its_saved_copy() {
    let machine = Machine::new();
    let primary = start_after_lapse(&machine);
    let mut standby = start_standby(&machine);
    standby.wait_for_words("phase=copying");
    drop((standby, primary));

    let _standby = start_standby(&machine);
    let forced = machine.ask("127.0.0.1:$CLIENT2", "move switch --force");
    let found = machine.ok(&format!("{THERE} get old; {THERE} {COUNT}"));
    if forced.contains("changes after revision 2,") {
        assert_eq!(found, "old\n1\n\"Count\" : 0\n");
        assert!(machine.ok(&format!("{THERE} lease timetolive $(cat lease)")).contains("TTL(600s)"));
    } else {
        // On a busy machine the import may be over before the crash.
        assert_eq!(found, "\"Count\" : 32\n", "{forced}");
    }
}
