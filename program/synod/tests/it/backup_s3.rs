//! Backups in buckets that differ from Amazon's default one.

use std::time::Duration;

use crate::backup::{PRIVATE_KEY, PUBLIC_KEY, wait_for_backup};
use crate::fake_s3::FakeS3;
use crate::machine::{Machine, Member, wait_until};

fn start_writer(machine: &Machine, s3: &FakeS3, flags: &str) -> Member {
    let writer =
        machine.start(&format!("{} exec synod backup run s3://bucket/b --every 20ms {flags}", s3.variables));
    wait_for_backup(machine, &writer);
    writer
}

// Guarantee (recovery): A backup works in a bucket with Object Lock, without bulk deletion, and
// with objects of others.
#[test]
fn a_strict_bucket_takes_a_backup() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    s3.bucket().needs_checksums = true;
    s3.bucket().objects.insert("b//stray".to_owned(), Vec::new());
    let mut writer = start_writer(&machine, &s3, "--keep 100ms --snapshot-every 100ms");
    let first = s3.bucket().objects.keys().find(|key| key.contains("snapshot")).expect("a snapshot").clone();
    writer.wait_for_words("that no restore since");
    wait_until(|| !s3.bucket().objects.contains_key(&first));
}

// Guarantee (recovery): A backup whose snapshots keep failing does not count as current.
#[test]
fn failing_snapshots_show_in_the_status() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    let writer = start_writer(&machine, &s3, "--snapshot-every 100ms");
    s3.bucket().forbidden = Some("snapshot");
    wait_until(|| machine.run("synod backup status").1.contains("waiting for a snapshot"));
    s3.bucket().forbidden = None;
    wait_for_backup(&machine, &writer);
}

// Guarantee (recovery): A restore gives the last moment although one listing has missed a piece, as
// happens during a merge.
#[test]
fn a_piece_that_one_listing_misses_is_found() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    let writer = start_writer(&machine, &s3, "");
    machine.ok("synod put k 1");
    wait_for_backup(&machine, &writer);
    writer.stop();
    let is_needed = |key: &&String| key.contains("changes-000000000001-") && key.contains("-000000000002-");
    let piece = s3.bucket().objects.keys().find(is_needed).cloned();
    s3.bucket().overlooked = Some(piece.expect("a piece"));
    let (code, _, notes) =
        machine.run(&format!("{} synod snapshot restore s3://bucket/b --data-dir r", s3.variables));
    assert!(code == 0 && notes.contains("revision 2 of line 1"), "{notes}");
}

#[test]
#[cfg(target_os = "linux")]
fn s3_needs_no_authorities_of_the_system() {
    let machine = Machine::new();
    let list = |s3: &FakeS3, more: &str| {
        let bare = "mkdir -p none; touch none.pem; export SSL_CERT_FILE=none.pem SSL_CERT_DIR=none;";
        format!("{bare} {} {more} synod backup list s3://bucket/b", s3.variables)
    };
    machine.fails(&list(&FakeS3::start(None), ""), 1, "has no snapshot");
    let private = FakeS3::start(Some(&machine));
    machine.fails(&list(&private, ""), 64, "ca-certificates");
    machine.fails(&list(&private, "AWS_CA_BUNDLE=none.pem"), 64, "the file has none");
    machine.fails(&list(&private, "AWS_CA_BUNDLE=ca.crt"), 1, "has no snapshot");
}

#[test]
fn a_listing_that_lags_brings_no_snapshot() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    // It is less than the time between two checks.
    s3.bucket().lag = Duration::from_millis(500);
    let writer = start_writer(&machine, &s3, "");
    let enough = s3.bucket().listings + 4;
    wait_until(|| {
        machine.ok("synod put k 1");
        s3.bucket().listings >= enough
    });
    assert!(!writer.log().contains("cannot be restored"), "{}", writer.log());
}

#[test]
fn a_bucket_that_is_gone_shows_although_no_piece_is_stored() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    let _writer = start_writer(&machine, &s3, "");
    s3.bucket().is_gone = true;
    machine.ok("synod put k 1");
    wait_until(|| machine.run("synod backup status").1.contains("waiting for a snapshot"));
}

#[test]
fn a_store_that_lists_only_folders_takes_a_backup() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    s3.bucket().needs_folders = true;
    start_writer(&machine, &s3, "").stop();
    machine.ok(&format!("{} synod backup list s3://bucket/b", s3.variables));
}

#[test]
fn a_restore_passes_over_an_archived_snapshot() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    let writer = start_writer(&machine, &s3, "");
    machine.ok(&format!("{} synod put k 1 && synod backup snapshot s3://bucket/b", s3.variables));
    let newest = || s3.bucket().objects.keys().find(|key| key.contains("snapshot-000000000002")).cloned();
    wait_until(|| newest().is_some());
    writer.stop();
    let key = newest();
    s3.bucket().archived = key;
    let (code, _, notes) =
        machine.run(&format!("{} synod snapshot restore s3://bucket/b --data-dir r", s3.variables));
    assert!(code == 0 && notes.contains("begun at an earlier snapshot"), "{notes}");
}

#[test]
fn a_failed_start_forgets_no_settings() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let s3 = FakeS3::start(None);
    start_writer(&machine, &s3, &format!("--encrypt-to {PUBLIC_KEY}")).stop();
    member.stop();
    let restore = "synod snapshot restore s3://bucket/b --identity key --name a --data-dir a.etcd";
    machine.ok(&format!("{} echo {PRIVATE_KEY} > key && rm -r a.etcd && {restore}", s3.variables));
    let _member = machine.serve("", "");
    let run = format!("{} synod backup run s3://bucket/b", s3.variables);
    s3.bucket().forbidden = Some("settings");
    machine.fails(&format!("{run} --encrypt-to {PUBLIC_KEY}"), 69, "403");
    machine.fails(&run, 64, "the backup is encrypted");
}
