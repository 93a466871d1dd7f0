//! What a backup withstands when it is left alone: drills, lost and damaged files, new keys and
//! renewed certificates.

use std::fs;

use crate::backup::{
    PRIVATE_KEY, PUBLIC_KEY, files, json_of, restored, revision, start_backup, wait_for_backup, wait_for_hash,
};
use crate::machine::{Machine, PEER, serve, wait_until};

/// The public key of a pair whose private key is lost.
const LOST_KEY: &str = "age130m4ucfflccpxk75fkq2klxydld6sxg8wkxusz8nufghhmhjk95sgscuny";

fn flip_a_bit(machine: &Machine, file: &str) {
    let mut bytes = fs::read(machine.path(file)).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(machine.path(file), bytes).expect("a file");
}

fn wait_for_snapshots(machine: &Machine, count: usize) {
    wait_until(|| files(machine, "snapshot").len() >= count);
}

// Guarantee (recovery): The writer of a restored copy prunes nothing of the original's backup, and
// stops when it sees that grow. A restore then asks for the line.
#[test]
fn a_drill_does_not_take_over_the_backup() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    machine.ok("synod put k old && synod backup snapshot b");
    wait_for_snapshots(&machine, 2);
    // The line rests until the copy's writer has pruned, which would otherwise stop too early.
    writer.stop();
    let originals = files(&machine, "snapshot");

    let (drill, _copy) = restored(&machine, "b", "");
    let target = machine.path("b").display().to_string();
    let mut other = start_backup(&drill, &format!("{target} --keep 100ms --snapshot-every 100ms"));
    other.wait_for_words("that no restore since");
    assert!(originals.iter().all(|file| machine.path(file).exists()));
    let writer = start_backup(&machine, "b");
    wait_until(|| {
        machine.ok("synod put k new");
        other.has_ended()
    });
    assert!(other.wait() == Some(64) && other.log().contains("still writes line 1"), "{}", other.log());

    machine.ok("synod put k last");
    wait_for_backup(&machine, &writer);
    machine.fails("synod snapshot restore b --data-dir r", 64, "add --line");
    let (production, _member) = restored(&machine, "b", "--line 1");
    assert_eq!(production.ok("synod get k"), "k\nlast\n");
}

// Guarantee (recovery): A writer that is restarted without `--keep` keeps the period of its line.
#[test]
fn the_period_stays_with_the_line() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b --keep 90d").stop();
    let mut writer = machine.start("exec synod backup run b");
    writer.wait_for_words("which keeps 90 days");
    writer.stop();
    machine.fails("synod backup run b --keep 6m", 64, "means minutes");
    let mut writer = machine.start("exec synod backup run b --keep 30d");
    writer.wait_for_words("keeps 30 days instead of 90 days");
    wait_until(|| machine.ok("synod backup list b").contains("keeps 30 days"));
}

#[test]
fn an_ended_line_is_removed_on_request() {
    let machine = Machine::new();
    machine.ok("mkdir -p b/line-0001-0000000000000007 b/line-0002-0000000000000008");
    machine.ok("for line in b/*; do touch $line/size-1-1-1000-1 $line/changes-1-1-2-2-2000; done");
    machine.ok("for line in b/*; do echo > $line/snapshot-1-1-1000; done");
    machine.fails("synod backup remove b --line 3 --yes", 64, "expected a line");
    machine.ok("synod backup remove b --line 1 --dry-run");
    assert_eq!(files(&machine, "snapshot").len(), 2);
    machine.ok("synod backup remove b --line 1 --yes");
    assert_eq!(machine.ok("ls b"), "line-0002-0000000000000008\n");
    machine.fails("synod backup remove b --line 2 --yes", 1, "no other line");
}

// Guarantee (recovery): A writer takes a new snapshot when its target is emptied, and when a
// verification has found damage.
#[test]
fn a_lost_or_damaged_snapshot_is_replaced() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let mut writer = start_backup(&machine, "b --metrics-file metrics");
    machine.ok("mv b/line-* gone && synod put k 1");
    writer.wait_for_words("cannot be restored");
    wait_for_snapshots(&machine, 1);
    wait_for_backup(&machine, &writer);

    flip_a_bit(&machine, &files(&machine, "snapshot")[0]);
    assert_eq!(machine.run("synod backup verify b").0, 1);
    assert!(machine.ok("synod backup list b").contains("has found damage"));
    wait_for_snapshots(&machine, 2);
    wait_for_hash(&machine);
    wait_until(|| machine.run("synod backup verify b --newest --max-age 1h").0 == 0);
    wait_until(|| machine.ok("cat metrics").contains("synod_backup_writer_restorable 1"));
    writer.stop();
    let (code, text, _) = machine.run("synod backup verify b --newest --max-age 1ms");
    assert!(code == 1 && text.contains("--max-age"), "{text}");
}

#[test]
fn a_restored_cluster_misses_its_writer() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    let (other, _member) = restored(&machine, "b", "");
    assert!(other.run("synod backup status").1.contains("has none of its own"));
    assert!(json_of(&other, "status")["backup_age_seconds"].is_number());
    other.ok(&format!("synod backup forget \"$(uname -n):$(realpath {})\"", machine.path("b").display()));
    assert!(!other.ok("synod status").contains("backup"));
}

// Guarantee (recovery): A restore begins at an earlier snapshot if the newest one is damaged. It
// names the time and the age of its moment.
#[test]
fn a_restore_falls_back_to_an_earlier_snapshot() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    machine.ok("synod put a 1 && synod backup snapshot b");
    wait_for_snapshots(&machine, 2);
    machine.ok("synod put b 2");
    let last = wait_for_backup(&machine, &writer);
    writer.stop();
    let snapshots = files(&machine, "snapshot");
    flip_a_bit(&machine, &snapshots[1]);

    let (other, _member) = restored(&machine, "b", "2> log");
    assert_eq!(other.ok("synod get --prefix ''"), "a\n1\nb\n2\n");
    let log = machine.ok("cat log");
    for words in ["begun at an earlier snapshot", &format!("revision {last} of line 1, as of 20"), " ago)"] {
        assert!(log.contains(words), "expected {words}, found {log}");
    }
    machine.ok(&format!("synod undo --prefix a --to {last} --from-backup b --dry-run"));
    flip_a_bit(&machine, &snapshots[0]);
    machine.fails("synod snapshot restore b --data-dir r", 1, "No earlier snapshot");
}

// Guarantee (recovery): A backup counts as current only when the writer's present keys restore it.
// A forgotten `--encrypt-to` is refused.
#[test]
fn a_new_key_gets_a_new_snapshot() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    machine.ok(&format!("synod put k 1 && echo {PRIVATE_KEY} > key"));
    start_backup(&machine, &format!("b --encrypt-to {LOST_KEY}")).stop();
    machine.fails("synod backup run b", 64, "the backup is encrypted");

    let mut writer =
        machine.start(&format!("exec synod backup run b --every 20ms --encrypt-to {PUBLIC_KEY}"));
    writer.wait_for_words("continuing");
    machine.ok("synod put k 2");
    wait_for_backup(&machine, &writer);
    writer.stop();
    let (other, _member) = restored(&machine, "b", "--identity key");
    assert_eq!(other.ok("synod get k"), "k\n2\n");
    let (code, text, _) = machine.run("synod backup verify b --identity key");
    assert!(code == 1 && text.contains("it is encrypted") && text.contains("restored revisions"), "{text}");

    machine.ok("synod put k 3");
    start_backup(&machine, "b --no-encryption").stop();
    machine.ok("synod snapshot restore b --data-dir r");
}

// Guarantee (recovery): A writer uses its renewed certificate and authority without a restart.
#[test]
fn a_writer_reads_renewed_certificates() {
    let machine = Machine::new();
    let start = || {
        let flags =
            "--cert-file member.crt --key-file member.key --trusted-ca-file ca.crt --client-cert-auth";
        let mut member = machine.start(&serve("a", "https://127.0.0.1:$CLIENT", PEER, flags));
        member.wait_until_ready();
        member
    };
    let synod = "synod --cacert ca.crt --cert member.crt --key member.key";
    let has_revision = |revision: i64| {
        machine.run(&format!("{synod} backup status")).1.contains(&format!("has revision {revision},"))
    };
    let member = start();
    let _writer = machine.start(&format!("exec {synod} backup run b --every 20ms"));
    wait_until(|| has_revision(1));
    member.stop();

    let renewed = Machine::new();
    machine.ok(&format!("(cd {} && cp ca.crt member.crt member.key $PKI)", renewed.path("").display()));
    let _member = start();
    machine.ok(&format!("{synod} put k 1"));
    wait_until(|| has_revision(2));
}

// Guarantee (recovery): An undo reads `--until` from the backup too, so later changes stay after a
// compaction.
#[test]
fn the_end_of_a_mistake_is_read_from_the_backup() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    machine.ok("synod put p/lost 1 && synod put p/other old && synod del p/lost");
    let end = revision(&machine);
    machine.ok("synod put p/other new");
    machine.ok(&format!("synod compact {}", wait_for_backup(&machine, &writer)));
    machine.ok(&format!("synod undo --prefix p/ --to {} --until {end} --from-backup b --yes", end - 1));
    assert_eq!(machine.ok("synod get --prefix p/ --print-value-only"), "1\nnew\n");
}

#[test]
fn a_value_that_is_too_large_stops_no_other_key() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    machine.ok("head -c 9000 /dev/zero | tr '\\0' x | synod put p/large && synod put p/small 1");
    machine.ok("synod del --prefix p/");
    member.stop();
    let _member = machine.serve("", "--max-request-bytes 8000");
    let (code, text, _) = machine.run("synod undo --prefix p/ --to 3 --yes");
    assert!(code == 2 && text.contains("too large"), "{text}");
    assert_eq!(machine.ok("synod get --prefix p/"), "p/small\n1\n");
}

// Guarantee (recovery): A writer notices a snapshot that was cut off while it was stopped, and
// takes a new one.
#[test]
fn a_restarted_writer_replaces_a_snapshot_that_is_cut_off() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    machine.ok("truncate -s 9 b/*/snapshot-*");
    let _writer = start_backup(&machine, "b");
    wait_for_snapshots(&machine, 2);
}

// Guarantee (recovery): A verification that finds damaged pieces spoils no restore that has worked
// before.
#[test]
fn a_damaged_piece_leaves_its_snapshot_in_use() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    // Each of the later snapshots is followed by a sound piece, and then by a damaged one.
    for count in [2, 3] {
        machine.ok("synod backup snapshot b");
        wait_for_snapshots(&machine, count);
        for _ in 0..3 {
            machine.ok("synod put k 1");
            wait_for_backup(&machine, &writer);
        }
    }
    writer.stop();
    for revision in [2, 6] {
        let from = format!("changes-{revision:012}-");
        let to = format!("-{:012}-", revision + 1);
        let pieces = files(&machine, "changes");
        flip_a_bit(
            &machine,
            pieces.iter().find(|file| file.contains(&from) && file.contains(&to)).expect("a piece"),
        );
    }
    assert_eq!(machine.run("synod backup verify b").0, 1);
    assert_eq!(files(&machine, "broken").len(), 2);
    machine.ok("synod snapshot restore b --data-dir r --to 5");
}

#[test]
fn a_start_without_the_disk_is_refused() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    machine.ok("mv b disk");
    let mut writer = machine.start("exec synod backup run b");
    assert!(writer.wait() == Some(64) && writer.log().contains("Mount its disk"), "{}", writer.log());
    machine.ok("rmdir b && mv disk b");
    machine.start("exec synod backup run b").wait_for_words("continuing");
}

#[test]
fn a_shared_target_stays_shared() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let _writer = start_backup(&machine, "b");
    let (other, _copy) = restored(&machine, "b", "");
    let target = machine.path("b").display().to_string();
    start_backup(&other, &format!("{target} --new-line")).stop();
    let mut writer = other.start(&format!("exec synod backup run {target} --every 20ms"));
    wait_until(|| {
        machine.ok("synod put k 1");
        writer.log().contains("still writes line 1")
    });
    assert!(writer.log().contains("will need --line") && !writer.has_ended(), "{}", writer.log());
}

// Guarantee (recovery): The cluster shows the newest snapshot, the last verification and the last
// error of a writer. An idle writer without news adds nothing to the log for a minute.
#[test]
fn the_cluster_knows_the_state_of_its_writer() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let mut writer = start_backup(&machine, "b");
    let state = || json_of(&machine, "backup status")["backups"][0]["writer"].take();
    wait_until(|| state()["snapshot_time"].is_string());
    assert!(state()["verified_time"].is_null() && state()["error"].is_null(), "{}", state());
    assert!(machine.ok("synod status").contains("was never verified"));

    wait_for_hash(&machine);
    machine.ok("synod backup verify b");
    wait_until(|| state()["verified_time"].is_string());
    // A report would end the silence, and the writer looks for news several times in it.
    wait_until(|| state()["silence_seconds"].as_u64() >= Some(3));
    assert!(!machine.http("CLIENT", "GET /metrics", "").contains("synod_backup_silence_seconds -1"));

    machine.ok("rm b/*/snapshot-*");
    writer.wait_for_words("cannot be restored");
    wait_until(|| machine.run("synod backup status").1.contains("its newest snapshot is missing"));
    wait_for_backup(&machine, &writer);
    let status = json_of(&machine, "status");
    assert!(status["backup_writer"]["error_time"].is_string());

    drop(writer);
    machine.ok("synod backup forget \"$(uname -n):$(realpath b)\"");
    assert!(json_of(&machine, "status")["backup_writer"].is_null());
}
