//! A single member has lost data. Nothing else is given up, and everybody learns of the loss.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::machine::{Machine, Member, PEER, PLAIN, serve, wait_for, wait_until};

const KEYS: usize = 1_200;
/// Its block has neither the first nor the last key.
const LOST: usize = 600;
const OTHER: &str = "synod --endpoints 127.0.0.1:$CLIENT2";
const OTHER_PEER: &str = "http://127.0.0.1:$PEER2";

fn small_value(number: usize) -> String {
    format!("value-{number:05}{}", ".".repeat(50))
}

/// It is long enough for a value file, and cannot be compressed.
fn large_value() -> String {
    String::from_iter(
        (1..200u64).map(|number| format!("{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40)),
    )
}

/// Runs a transaction with these lines of comparisons and changes.
fn txn(machine: &Machine, compare: &str, changes: &str) -> String {
    fs::write(machine.path("txn"), format!("{compare}\n{changes}\n\n")).expect("a file");
    machine.ok("synod txn < txn")
}

/// Starts the member with a peer URL that another member can reach.
fn start(machine: &Machine) -> Member {
    machine.start(&serve("a", PLAIN, PEER, &format!("--initial-advertise-peer-urls {PEER}")))
}

fn start_and_wait(machine: &Machine) -> Member {
    let mut member = start(machine);
    member.wait_until_ready();
    member
}

/// Stores the keys in tables, and stops the member.
fn fill(machine: &Machine) {
    let member = start_and_wait(machine);
    for first in (0..KEYS).step_by(100) {
        let puts = (first..first + 100).map(|number| format!("put k{number:05} {}\n", small_value(number)));
        txn(machine, "", &String::from_iter(puts));
    }
    machine.ok(&format!("synod put large {}; synod put mark 1", large_value()));
    machine.ok(&format!("synod compaction --physical {}; synod defrag", revision(machine, "synod")));
    member.stop();
}

fn revision(machine: &Machine, synod: &str) -> i64 {
    let answer: Value = serde_json::from_str(&machine.ok(&format!("{synod} get ! -w json"))).expect("JSON");
    answer["header"]["revision"].as_i64().expect("a revision")
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    entries.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// Zeroes some bytes of each copy of a value in the store.
fn lose(machine: &Machine, value: &str) {
    let mut copies = 0;
    for path in files_below(&machine.path("a.etcd/member/store")) {
        let bytes = fs::read(&path).expect("a file");
        let places = bytes.windows(11).enumerate().filter(|(_, found)| *found == &value.as_bytes()[..11]);
        for (at, _) in places {
            let file = fs::File::options().write(true).open(&path).expect("a file");
            file.write_all_at(&[0; 8], at as u64).expect("a write");
            copies += 1;
        }
    }
    assert!(copies > 0, "expected {value} in the store");
}

/// Updates a key as Kubernetes does.
fn update(machine: &Machine, key: &str, value: &str) {
    let found: Value = serde_json::from_str(&machine.ok(&format!("synod get {key} -w json"))).expect("JSON");
    let compare = format!("mod(\"{key}\") = \"{}\"\n", found["kvs"][0]["mod_revision"]);
    assert!(txn(machine, &compare, &format!("put {key} {value}\n")).starts_with("SUCCESS"));
}

/// Updates a key of the block and then another one twice, kills the member, and loses the block.
/// Returns the revision.
fn crash_and_lose_a_block(machine: &Machine) -> i64 {
    fill(machine);
    let member = start_and_wait(machine);
    update(machine, &format!("k{LOST:05}"), "new");
    update(machine, "k00001", "first");
    update(machine, "k00001", "second");
    let last = revision(machine, "synod");
    // A change of another outcome shows when the record has reached this point.
    let length = || fs::metadata(machine.path("a.etcd/member/outcomes.0")).map_or(0, |file| file.len());
    let before = wait_for(|| Some(length()).filter(|length| *length > 0).ok_or_else(String::new));
    wait_until(|| {
        machine.ok("synod del none; synod put mark 2");
        length() > before + 40
    });
    drop(member);
    lose(machine, &small_value(LOST));
    last
}

fn start_restored(machine: &Machine, source: &str) -> Member {
    let place = format!("--initial-advertise-peer-urls {OTHER_PEER} --initial-cluster b={OTHER_PEER}");
    machine.ok(&format!("synod snapshot restore {source} --name b --data-dir b.etcd {place} 2> restore.log"));
    let mut member = machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", OTHER_PEER, &place));
    member.wait_until_ready();
    member
}

fn start_standby(machine: &Machine) -> Member {
    let flags = format!("--initial-advertise-peer-urls {OTHER_PEER} --follow {PLAIN} --standby");
    machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", OTHER_PEER, &flags))
}

fn wait_for_words(machine: &Machine, command: &str, words: &str) {
    wait_for(|| match machine.run(command) {
        (_, output, errors) if output.contains(words) || errors.contains(words) => Ok(()),
        found => Err(format!("expected {words:?} from {command}, found {found:?}")),
    });
}

// Guarantee (damage): A block that is lost after a crash undoes no acknowledged change of another
// key, neither in the member nor in what `synod salvage` saves.
#[test]
fn a_replay_has_its_first_outcomes() {
    let machine = Machine::new();
    let last = crash_and_lose_a_block(&machine);
    machine.ok("synod salvage a.etcd --output rest");
    let _restored = start_restored(&machine, "rest");
    let _member = start(&machine);
    for synod in ["synod", OTHER] {
        wait_for_words(
            &machine,
            &format!("{synod} get k00001 -w fields"),
            &format!("\"ModRevision\" : {last}\n"),
        );
        assert_eq!(machine.ok(&format!("{synod} get k{LOST:05} --print-value-only")), "new\n");
    }
}

// Guarantee (damage): If the first outcome of an entry is not known, a single member stops there
// and says so, and `synod salvage` names what it leaves out.
#[test]
fn an_unknown_outcome_is_not_guessed() {
    let machine = Machine::new();
    let last = crash_and_lose_a_block(&machine);
    machine.ok("rm a.etcd/member/outcomes.*");
    let said = machine.ok("synod salvage a.etcd --output rest");
    assert!(said.contains(&format!("Left out: all changes after revision {} ", last - 3)), "{said}");
    let mut member = start(&machine);
    member.wait_for_words("its outcome is not known");
    let read = machine.run("synod get k00001 --consistency s --command-timeout 300ms");
    assert!(read.0 != 0, "an old value is served: {read:?}");
}

// Guarantee (damage): A single member that has run without some keys is not stopped by a crash
// while clients try to change them.
#[test]
fn a_loss_from_before_the_crash_leaves_no_doubt() {
    let machine = Machine::new();
    fill(&machine);
    lose(&machine, &small_value(LOST));
    let mut member = start_and_wait(&machine);
    let changes = format!("mod(\"k{LOST:05}\") = \"0\"\n\nput k{LOST:05} new\n\n\n");
    fs::write(machine.path("create"), changes).expect("a file");
    machine.fails("synod txn < create", 1, "may be missing");
    // Two further writes of the record show that it names the loss.
    for slot in ["outcomes.0", "outcomes.1"] {
        let path = machine.path("a.etcd/member").join(slot);
        let before = fs::read(&path).ok();
        wait_until(|| {
            machine.ok("synod put mark 2");
            fs::read(&path).ok() != before
        });
    }
    let _clients = [(); 2].map(|()| machine.start("while :; do synod txn < create || :; done"));
    for round in 0..3 {
        machine.ask(PLAIN, &format!("put round {round}"));
        drop(member);
        member = start(&machine);
        assert_eq!(machine.ask(PLAIN, "get round --print-value-only"), format!("{round}\n"));
    }
}

// Guarantee (damage): When lost keys are deleted, their watches end, and a standby and a backup
// begin anew. A member that is added later gets the same keys.
#[test]
fn giving_up_keys_is_never_silent() {
    let machine = Machine::new();
    fill(&machine);
    let member = start_and_wait(&machine);
    let standby = start_standby(&machine);
    let _writer = machine.start("exec synod backup run --every 20ms backup");
    let lost_key = format!("get k{LOST:05} --consistency s");
    wait_for_words(&machine, &format!("{OTHER} move status"), "following: ");
    wait_for_words(&machine, "synod backup status", "has revision");
    member.stop();
    lose(&machine, &small_value(LOST));
    let _member = start_and_wait(&machine);
    wait_for_words(&machine, &format!("synod {lost_key}"), "may be missing");
    let since = revision(&machine, "synod") + 1;
    let mut watch = machine.start(&format!("exec synod watch --prefix k --rev {since}"));
    machine.ok("synod put k00001 seen");
    watch.wait_for_words("seen");

    // While the primary lacks keys, the standby keeps their last copy.
    machine.ok(&format!("synod put k{:05} again", LOST + 1));
    watch.wait_for_words("compacted");
    wait_for_words(&machine, &format!("{OTHER} move status"), "may have the last copy");
    assert!(machine.ok(&format!("{OTHER} {lost_key}")).contains(&small_value(LOST)));
    machine.ok(&format!("{OTHER} snapshot save kept"));

    machine.ok("synod del k00100 k01100");
    wait_for_words(&machine, &format!("synod watch --prefix k --rev {since}"), "compacted");
    wait_until(|| machine.run(&format!("{OTHER} {lost_key}")) == (0, String::new(), String::new()));
    wait_for_words(&machine, &format!("{OTHER} move status"), "following: ");
    machine.ok("synod put after 1");
    wait_for_words(&machine, &format!("{OTHER} get after --consistency s"), "after\n1\n");
    let all = "get --prefix '' -w fields | grep -v -e ID -e Term -e '\"Revision'";
    assert_eq!(machine.ok(&format!("{OTHER} {all}")), machine.ok(&format!("synod {all}")));

    drop(standby);
    wait_for_words(
        &machine,
        "synod backup status",
        &format!("has revision {},", revision(&machine, "synod")),
    );
    machine.ok("rm -r b.etcd");
    let restored = start_restored(&machine, "backup");
    assert_eq!(machine.ok(&format!("{OTHER} {all}")), machine.ok(&format!("synod {all}")));

    drop(restored);
    machine.ok(&format!("rm -r b.etcd; synod compaction --physical {}", revision(&machine, "synod")));
    machine.ask(PLAIN, &format!("member add b --learner --peer-urls {OTHER_PEER}"));
    let flags = format!(
        "--initial-advertise-peer-urls {OTHER_PEER} --initial-cluster-state existing \
         --initial-cluster a={PEER},b={OTHER_PEER}"
    );
    let _added = machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", OTHER_PEER, &flags));
    wait_for_words(&machine, &format!("{OTHER} get after --consistency s"), "after\n1\n");
    // The whole log would give it the keys that were given up, with other revisions.
    wait_until(|| machine.http("CLIENT2", "GET /metrics", "").contains("snapshot_receive_success"));
}

// Guarantee (damage): A snapshot that lacks keys is an error unless it was asked for, and no
// standby follows from it. A backup stores it, and lists what it lacks.
#[test]
fn a_snapshot_that_lacks_keys_is_no_success() {
    let machine = Machine::new();
    fill(&machine);
    lose(&machine, &large_value());
    let _member = start_and_wait(&machine);
    let lacks = "the value of \"large\"";
    machine.fails("etcdctl snapshot save file", 5, lacks);
    assert!(!machine.path("file").exists());
    assert!(machine.run("synod snapshot save --allow-incomplete file").2.contains(lacks));
    assert!(machine.path("file").exists());
    let standby = start_standby(&machine);
    wait_for_words(&machine, &format!("{OTHER} move status"), lacks);
    drop(standby);

    let _writer = machine.start("exec synod backup run --every 20ms backup");
    wait_for_words(&machine, "synod backup list backup", "lacks the damaged keys");
    wait_for_words(&machine, "synod backup verify backup", lacks);
    machine.ok("synod put large new");
    let now = revision(&machine, "synod");
    wait_for_words(&machine, "synod backup status", &format!("has revision {now},"));
    machine.fails(&format!("synod undo --prefix '' --from-backup backup --to {now} --dry-run"), 1, lacks);
    machine.ok("rm -r b.etcd");
    let _restored = start_restored(&machine, "backup --keep-revision");
    assert!(machine.ok("cat restore.log").contains(lacks));
    assert_eq!(machine.ok(&format!("{OTHER} get large --print-value-only")), "new\n");

    // Now only history is missing.
    machine.ok("etcdctl snapshot save file");
}
