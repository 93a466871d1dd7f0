//! `synod repair`: a single member takes its lost keys from its backup or its standby.

use synod_test_support::manual::assert_shown;

use crate::backup::{files, revision, start_backup, wait_for_backup};
use crate::machine::{Machine, Member, wait_until};
use crate::scrub::{flip_bit_of_value, put_large_value};
use crate::standby::{start_standby, wait_until_in_step};

const PAGE: &str = "docs/operate/damage.md";
const FROM_STANDBY: &str = "synod repair --from-standby http://127.0.0.1:$CLIENT2";

/// Restarts the member, so that the value is in a file, and flips a bit of it. No read has met it.
fn damage(machine: &Machine, member: Member) -> Member {
    member.stop();
    flip_bit_of_value(machine);
    machine.serve("", "--scrub-bytes-per-second 0")
}

// Guarantee (damage): A single member gets a lost value back from its backup, without a revision,
// and keeps it across a crash.
#[test]
fn a_backup_repairs_a_single_member() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    put_large_value(&machine);
    let before = machine.ok("synod get large");
    let saved = wait_for_backup(&machine, &writer);
    writer.stop();
    let (_, status, _) = machine.run("synod status");
    assert!(!status.contains("no usable snapshot"), "{status}");
    assert_eq!(machine.ok("synod repair --from-backup b"), "The member has all its keys.\n");

    let member = damage(&machine, member);
    let output = machine.ok("synod repair --from-backup b");
    assert!(output.starts_with(&format!("Restored 1 key from the copy of revision {saved}.")), "{output}");
    assert_shown(PAGE, "$ synod repair --from-backup s3://backups/prod", &output, &[]);
    drop(member);
    let _member = machine.serve("", "");
    assert_eq!(machine.ok("synod get large"), before);
    assert_eq!(revision(&machine), saved);
    machine.ok("synod scrub && ! ls -d synod-backup-*");
}

// Guarantee (damage): A repair passes over a snapshot that lacks keys, and the backup then takes a
// complete one by itself.
#[test]
fn the_backup_is_complete_again_after_a_repair() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    put_large_value(&machine);
    start_backup(&machine, "b").stop();
    let _member = damage(&machine, member);
    machine.ok("synod put other 1");
    let mut writer = machine.start("exec synod backup run b --every 20ms --snapshot-every 10ms");
    writer.wait_for_words("its snapshot lacks");
    writer.wait_for_words("saved a snapshot");
    writer.stop();
    let _writer = start_backup(&machine, "b");
    let snapshots = files(&machine, "snapshot").len();
    assert!(machine.ok("synod repair --from-backup b").starts_with("Restored 1 key"));
    wait_until(|| files(&machine, "snapshot").len() > snapshots);
    let (_, verified, _) = machine.run("synod backup verify b");
    assert!(!verified.contains("has the hash"), "{verified}");
    machine.ok("synod snapshot restore b --data-dir restored");
}

// Guarantee (damage): A damaged piece of the backup does not keep a repair from the earlier ones.
#[test]
fn a_repair_can_stop_before_a_damaged_piece() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    put_large_value(&machine);
    let writer = start_backup(&machine, "b");
    let sound = revision(&machine);
    machine.ok("synod put other 1");
    wait_for_backup(&machine, &writer);
    writer.stop();
    let _member = damage(&machine, member);
    machine.ok("for piece in b/*/changes-*; do printf XXXX | dd of=$piece bs=1 seek=8 conv=notrunc; done");
    machine.fails("synod repair --from-backup b", 1, "with --to");
    let output = machine.ok(&format!("synod repair --from-backup b --to {sound}"));
    assert!(output.starts_with(&format!("Restored 1 key from the copy of revision {sound}.")), "{output}");
}

// Guarantee (damage): A repair reports the damage that it does not mend.
#[test]
fn a_repair_does_not_hide_a_damaged_file() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    put_large_value(&machine);
    start_backup(&machine, "b").stop();
    let _member = damage(&machine, member);
    machine.ok("printf XXXX | dd of=a.etcd/member/identity bs=1 seek=2 conv=notrunc");
    let (code, output, _) = machine.run("synod repair --from-backup b");
    assert!(code == 2 && output.starts_with("Restored 1 key"), "{output}");
    assert!(output.contains("identity is damaged"), "{output}");
}

// Guarantee (damage): A repair never takes an older value, or one of another history.
#[test]
fn only_the_lost_version_comes_back() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    machine.ok("synod put large older");
    start_backup(&machine, "b").stop();
    put_large_value(&machine);
    let member = damage(&machine, member);
    let (code, output, _) = machine.run("synod repair --from-backup b");
    assert!(code == 1 && output.contains("Still lost:\n  large\nThe copy lacks"), "{output}");

    drop(member);
    let _member = machine.serve("rm -r a.etcd", "");
    machine.fails("synod repair --from-backup b", 1, "no record of that line");
}

// Guarantee (damage): A single member gets a lost value back from its standby, but not the other
// way round.
#[test]
fn a_standby_repairs_its_primary() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let _standby = start_standby(&machine);
    put_large_value(&machine);
    let before = machine.ok("synod get large");
    wait_until_in_step(&machine);
    let _member = damage(&machine, member);
    let reversed = "synod --endpoints 127.0.0.1:$CLIENT2 repair --from-standby 127.0.0.1:$CLIENT";
    machine.fails(reversed, 1, "follows another cluster");
    assert!(machine.ok(FROM_STANDBY).starts_with("Restored 1 key"));
    assert_eq!(machine.ok("synod get large"), before);
}
