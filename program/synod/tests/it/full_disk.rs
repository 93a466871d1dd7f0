//! A member on a small file system, and the space that it gives back.

use crate::machine::{Machine, Member, PEER, PLAIN, serve, wait_for, wait_until};

/// Runs the rest of a command where `disk` is mounted.
const INSIDE: &str = "nsenter --user --mount --preserve-credentials --wd --target $(cat holder)";
const REFUSED: &str = "database space exceeded";

/// A machine with a disk of 160 MiB and 2,000 inodes, which lasts as long as the process. `None`
/// where users may not mount one.
fn with_small_disk() -> Option<(Machine, Member)> {
    let (machine, apart) = (Machine::new(), "unshare --map-root-user --mount");
    let mount = "mount -t tmpfs -o size=160m,nr_inodes=2000 tmpfs disk";
    let (code, _, errors) = machine.run(&format!("mkdir disk; {apart} {mount}"));
    if code != 0 {
        println!("skipped, because no file system can be mounted: {errors}");
        return None;
    }
    let hold = format!("{mount} && echo $$ >holder && echo mounted && exec tail -f /dev/null");
    let mut holder = machine.start(&format!("exec {apart} sh -c '{hold}'"));
    holder.wait_for_words("mounted");
    Some((machine, holder))
}

fn launch(machine: &Machine, flags: &str) -> Member {
    let command = serve("a", PLAIN, PEER, &format!("--data-dir disk/a {flags}"));
    machine.start(&command.replacen("exec", &format!("exec {INSIDE}"), 1))
}

fn start(machine: &Machine) -> Member {
    let mut member = launch(machine, "");
    member.wait_until_ready();
    member
}

/// The script for puts of 1 MB, which do not compress, to `k0/1`, `k1/2`, `k0/3` and so on.
fn puts(count: u32) -> String {
    format!("for n in $(seq {count}); do head -c 1000000 /dev/urandom | synod put k$((n % 2))/$n >out; done")
}

fn delete_and_compact(machine: &Machine, prefix: &str) {
    let answer = machine.ok(&format!("synod del --prefix {prefix} --command-timeout 60s -w json"));
    let revision = &serde_json::from_str::<serde_json::Value>(&answer).expect("JSON")["header"]["revision"];
    machine.ok(&format!("synod compaction --physical --command-timeout 60s {revision}"));
}

fn defragment_and_put(machine: &Machine) {
    machine.ok("synod defrag");
    // The old files go in the background, once no view of the store has them.
    wait_until(|| !has_alarm(machine));
    machine.ok("synod put after 1");
}

fn has_alarm(machine: &Machine) -> bool {
    machine.ok("synod alarm list").contains("NOSPACE")
}

// Guarantee (store): Puts raise `NOSPACE` before they fill the disk. Deleting, compacting and
// defragmenting ends the alarm, even if every file has live values.
#[test]
fn puts_are_refused_before_the_disk_is_full() {
    let Some((machine, _disk)) = with_small_disk() else { return };
    let member = start(&machine);
    machine.fails(&puts(160), 1, REFUSED);
    assert!(has_alarm(&machine) && !member.log().contains("No space left"), "{}", member.log());
    drop(member);
    let _member = start(&machine);
    delete_and_compact(&machine, "k0");
    defragment_and_put(&machine);
}

// Guarantee (store): After puts of small values have raised `NOSPACE`, all of them can be deleted
// at once.
#[test]
#[ignore = "slow"]
fn the_alarm_leaves_room_for_the_deletion_of_small_values() {
    let Some((machine, _disk)) = with_small_disk() else { return };
    let _member = start(&machine);
    let values = "head -c 115200 /dev/urandom | base64 -w 900 | head -n 128";
    let txn =
        format!(r#"(echo; {values} | awk "{{print \"put k$n/\" NR, \$0}}"; echo; echo) | synod txn >out"#);
    machine.fails(&format!("for n in $(seq 2000); do {txn}; done"), 1, REFUSED);
    delete_and_compact(&machine, "k");
    defragment_and_put(&machine);
}

// Guarantee (store): On a disk that another program has filled, a member starts, deletes and
// compacts, and so frees space.
#[test]
fn the_reserve_lets_a_member_work_on_a_full_disk() {
    for restarts in [true, false] {
        let Some((machine, _disk)) = with_small_disk() else { return };
        let mut member = start(&machine);
        let has_reserve = || machine.run(&format!("{INSIDE} test -s disk/a/member/reserve")).0 == 0;
        machine.ok(&puts(20));
        wait_until(has_reserve);
        machine.fails(&format!("{INSIDE} sh -c 'cat /dev/zero >disk/foreign'"), 1, "No space left");
        wait_until(|| has_alarm(&machine));
        if restarts {
            drop(member);
            member = start(&machine);
        }
        machine.fails("synod put k 1", 1, REFUSED);
        delete_and_compact(&machine, "k");
        machine.ok("synod defrag");
        // The old files go in the background, once no view of the store has them.
        wait_for(|| match store_mib(&machine, INSIDE, "disk/a") {
            ..3 => Ok(()),
            mib => Err(format!("the store still takes {mib} MiB: {}", member.log())),
        });
        machine.ok(&format!("{INSIDE} rm disk/foreign"));
        wait_until(|| has_reserve() && !has_alarm(&machine));
        machine.ok("synod put after 1");
    }
}

// Guarantee (store): When another program has taken all inodes, a member raises `NOSPACE`, says
// why, starts again, and takes puts once files are removed.
#[test]
fn a_member_without_inodes_refuses_puts_and_starts() {
    let Some((machine, _disk)) = with_small_disk() else { return };
    let member = start(&machine);
    machine.ok(&format!("{}; {INSIDE} mkdir disk/foreign", puts(4)));
    wait_until(|| machine.run(&format!("{INSIDE} test -d disk/a/member/reserve.inodes/95")).0 == 0);
    let take_all = |prefix: &str| {
        let touch = format!("seq -f disk/foreign/{prefix}%g 2000 | xargs touch");
        machine.fails(&format!("{INSIDE} sh -c '{touch}'"), 123, "No space left");
    };
    take_all("first");
    wait_until(|| has_alarm(&machine));
    machine.fails("synod put k 1", 1, REFUSED);
    let (code, status, _) = machine.run("synod status");
    assert!(code == 1 && status.contains("free inodes"), "{status}");
    drop(member);
    take_all("second");
    let _member = start(&machine);
    delete_and_compact(&machine, "k0");
    machine.ok(&format!("{INSIDE} rm -r disk/foreign"));
    wait_until(|| !has_alarm(&machine));
    machine.ok("synod put after 1");
}

// Guarantee (store): A full disk fails `/health`, even without a leader that could raise `NOSPACE`.
#[test]
fn a_full_disk_is_unhealthy_without_the_alarm() {
    let Some((machine, _disk)) = with_small_disk() else { return };
    let cluster = format!("a={PEER},b=http://127.0.0.1:$PEER2");
    let flags = format!("--initial-advertise-peer-urls {PEER} --initial-cluster {cluster}");
    let mut member = launch(&machine, &flags);
    member.wait_for_words("no leader");
    let health = || machine.http("CLIENT", "GET /health", "");
    assert!(health().contains("RAFT NO LEADER"), "{}", health());
    machine.fails(&format!("{INSIDE} sh -c 'cat /dev/zero >disk/foreign'"), 1, "No space left");
    wait_until(|| health().contains("ALARM NOSPACE"));
}

// Guarantee (store): An idle member whose file system has become read-only fails its probes, and is
// not healthy.
#[test]
fn a_read_only_mount_is_noticed_before_the_next_write() {
    let Some((machine, _disk)) = with_small_disk() else { return };
    let _member = start(&machine);
    // A file system with open files cannot be made read-only, but it can be covered.
    machine.ok(&format!("{INSIDE} mount --bind -o ro disk/a/member/wal disk/a/member/wal"));
    wait_until(|| machine.http("CLIENT", "GET /readyz", "").contains("is read-only"));
    let (code, status, _) = machine.run("synod status");
    assert!(code != 0 && status.contains("is read-only"), "{status}");
    machine.ok(&format!("{INSIDE} umount --lazy disk/a/member/wal"));
    wait_until(|| machine.run("synod status").0 == 0);
}

// Guarantee (store): A read does not keep dead files on the disk.
#[test]
#[ignore = "slow"]
fn dead_files_are_freed_after_a_read() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    machine.ok(&(puts(24) + "; synod defrag"));
    delete_and_compact(&machine, "k");
    wait_until(|| machine.ok("synod get a").is_empty() && store_mib(&machine, "", "a.etcd") < 10);
}

fn store_mib(machine: &Machine, inside: &str, data_dir: &str) -> u64 {
    // Files may vanish while they are counted.
    let (_, output, _) = machine.run(&format!("{inside} du -sm {data_dir}/member/store"));
    output.split_whitespace().next().and_then(|size| size.parse().ok()).expect("a size")
}
