//! Times of revisions, continuous backups, restores to any moment, and `synod undo`.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, thread};

use serde_json::{Value, json};
use synod_test_support::free_ports;
use synod_test_support::manual::assert_shown;

use crate::machine::{Machine, Member, serve, wait_for, wait_until};
use crate::shards::start_four;

const PAGE: &str = "docs/operate/backup.md";
/// A pair of keys of age that protects nothing.
pub const PUBLIC_KEY: &str = "age194x2pkxxnzk778eh3sd4leyye2ezddllu0v9e4lv59lh6h40kyusds26uw";
pub const PRIVATE_KEY: &str = "AGE-SECRET-KEY-10GECC4YQWA5ZTWEP4XCTEFDX3RQWCE87TR48YFUL9LVKWX77FYCQ48Q7YZ";

pub fn json_of(machine: &Machine, command: &str) -> Value {
    serde_json::from_str(&machine.ok(&format!("synod {command} -w json"))).expect(command)
}

pub fn revision(machine: &Machine) -> i64 {
    json_of(machine, "get x")["header"]["revision"].as_i64().expect("a revision")
}

pub fn start_backup(machine: &Machine, flags: &str) -> Member {
    let writer = machine.start(&format!("exec synod backup run --every 20ms --hash-every 50ms {flags}"));
    wait_for_backup(machine, &writer);
    writer
}

/// Waits until the backup has a snapshot and the cluster's revision, and returns that.
pub fn wait_for_backup(machine: &Machine, writer: &Member) -> i64 {
    let revision = revision(machine);
    wait_for(|| match machine.run("synod backup status") {
        (0, text, _) if text.contains(&format!("has revision {revision},")) => Ok(revision),
        other => Err(format!("expected revision {revision}, found {other:?} and {}", writer.log())),
    })
}

/// The paths of the files of one kind in the directory `b`.
pub fn files(machine: &Machine, kind: &str) -> Vec<String> {
    machine.run(&format!("ls b/*/{kind}-* | grep -v '#'")).1.lines().map(str::to_owned).collect()
}

pub fn wait_for_hash(machine: &Machine) {
    let hash = format!("hash-{:012}", revision(machine));
    wait_until(|| files(machine, "hash").iter().any(|file| file.contains(&hash)));
}

/// A time at which the cluster had the present revision, as far as its marks tell.
pub fn marked_time(machine: &Machine) -> String {
    let expected = revision(machine);
    wait_for(|| {
        let time = machine.ok("date -u +%Y-%m-%dT%H:%M:%S.%3NZ").trim().to_owned();
        let found = machine.run(&format!("synod undo --prefix x --dry-run --to {time}"));
        if found.1.starts_with(&format!("As of revision {expected} ")) {
            Ok(time)
        } else {
            Err(format!("{found:?}"))
        }
    })
}

/// Restores a member on another machine, and starts it.
pub fn restored(from: &Machine, target: &str, flags: &str) -> (Machine, Member) {
    let (other, source) = (Machine::new(), from.path("").display().to_string());
    other.ok(&format!(
        "cd {source} && synod snapshot restore {target} {flags} --name a --data-dir {}",
        other.path("a.etcd").display()
    ));
    let member = other.serve("", "");
    (other, member)
}

fn keys(machine: &Machine, flags: &str) -> Value {
    json_of(machine, &format!("get --prefix '' {flags}"))["kvs"].take()
}

// Guarantee (recovery): Commands take a time in the place of a revision, and never show a change
// from after that time.
#[test]
fn commands_take_times() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    machine.ok("synod put k before");
    let time = marked_time(&machine);
    machine.ok("synod put k after && synod put l later");
    assert_eq!(machine.ok(&format!("synod get k --rev {time}")), "k\nbefore\n");
    assert_eq!(machine.ok(&format!("synod get --prefix '' --keys-only --max-create-rev {time}")), "k\n\n");
    let mut watch = machine.start(&format!("exec synod watch k --rev {time}"));
    watch.wait_for_words("after");
    assert!(!watch.log().contains("before"), "{}", watch.log());
    machine.ok("synod snapshot save own --format synod && synod snapshot save etcds --format etcd");
    for hash in ["synod hashkv own", "synod hashkv own --etcd", "synod endpoint hashkv"] {
        assert_eq!(machine.ok(&format!("{hash} --rev {time}")), machine.ok(&format!("{hash} --rev 2")));
    }
    machine.fails("synod hashkv own --rev '1 day ago'", 64, "too early");
    machine.fails(&format!("synod hashkv etcds --rev {time}"), 64, "has no times");
    assert_eq!(machine.ok(&format!("synod compact {time}")), "compacted revision 2\n");
    machine.fails("synod get k --rev '1 day ago'", 1, "too early");
    machine.fails("synod get k --rev '2999-01-01 00:00'", 1, "in the future");
    machine.fails("synod get k --rev yesterday", 64, "expected a revision, or a time");

    member.stop();
    let _member = machine.serve("", "--revision-times off");
    wait_until(|| machine.run("synod get k --rev '0s ago'").2.contains("records no times"));
}

// Guarantee (recovery): An encrypted backup restores any revision and any time with its keys,
// leases and users, also after a kill of its writer and a compaction meanwhile.
#[test]
fn any_moment_is_restored() {
    let machine = Machine::new();
    let _member = machine.serve("", "--bcrypt-cost 4");
    machine.ok(&format!(
        "synod put old secret-value && printf '\\357\\273\\277# key\\r\\n{PRIVATE_KEY}\\r\\n' > key"
    ));
    let flags = format!("b --encrypt-to {PUBLIC_KEY}");
    let writer = start_backup(&machine, &flags);
    let grant = "synod lease grant 900 | cut -d' ' -f2";
    let (lease, idle) = (machine.ok(grant), machine.ok(grant));
    machine.ok(&format!("synod put a 1 && synod user add ann:x && synod put held 1 --lease {lease}"));
    wait_for_backup(&machine, &writer);
    let (time, early, early_keys) = (marked_time(&machine), revision(&machine), keys(&machine, ""));

    drop(writer);
    machine.ok(&format!("synod put a 2 && synod del old && synod lease revoke {lease}"));
    let (middle, middle_keys) = (revision(&machine), keys(&machine, ""));
    machine.ok(&format!("synod put b 1 && synod user delete ann && synod compact {} --physical", middle + 1));
    let writer = start_backup(&machine, &flags);
    wait_for_hash(&machine);
    assert!(machine.ok("synod status").contains("The backup is 0.0 s old."));
    assert!(machine.http("CLIENT", "GET /metrics", "").contains("synod_backup_age_seconds 0"));
    writer.stop();
    assert!(files(&machine, "snapshot").len() == 1 && machine.run("grep -r secret-value b").0 == 1);

    for goal in [time, early.to_string()] {
        let (other, _member) = restored(&machine, "b", &format!("--identity key --to {goal}"));
        assert_eq!((keys(&other, ""), revision(&other)), (early_keys.clone(), early + 1_000_000_000));
        assert_eq!(other.ok("synod user list"), "ann\n");
        for id in [&lease, &idle] {
            assert!(other.ok(&format!("synod lease timetolive {id}")).contains("TTL(900s)"));
        }
        other.fails(&format!("synod get a --rev {early}"), 1, "compacted");
    }
    let (other, _member) = restored(&machine, "b", &format!("--identity key --to {middle} --keep-revision"));
    assert_eq!((keys(&other, ""), keys(&other, &format!("--rev {early}"))), (middle_keys, early_keys));
    let (other, _member) = restored(&machine, "b", "--identity key --keep-revision");
    let hash = "synod endpoint hashkv | cut -d, -f2-; synod lease list; synod user list";
    assert_eq!(other.ok(hash), machine.ok(hash));

    assert!(machine.ok("synod backup verify b --identity key").contains("gives the cluster's hashes"));
    let list = machine.ok("synod backup list b");
    assert!(list.contains(&format!("(revisions 2 to {})", middle + 1)), "{list}");
    assert_shown(PAGE, "$ synod backup list", &list, &["snapshot", "snapshots"]);
    machine.fails("synod snapshot restore b --data-dir r", 64, "give --identity");
    machine.fails("synod snapshot restore b --data-dir r --to 1", 1, "begins with revision 2");
    machine.fails("synod snapshot restore b --data-dir r --to 99", 1, "ends with revision");
    machine.fails(&format!("synod backup run b --encrypt-to {PRIVATE_KEY}"), 64, "expected a public key");
    machine.ok("synod backup forget \"$(uname -n):$(realpath b)\"");
    assert!(!machine.ok("synod status").contains("backup"));
}

// Guarantee (recovery): A missing or damaged piece of a backup is named, and every revision before
// it can be restored. `backup verify` also notices a hash that is not the cluster's.
#[test]
fn a_bad_piece_is_named() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    for value in 2..=4 {
        machine.ok(&format!("synod put k {value}"));
        wait_for_backup(&machine, &writer);
    }
    wait_for_hash(&machine);
    writer.stop();
    let is_third = |file: &&String| file.contains("changes-000000000002-") && file.contains("-000000000003-");
    let (all, hash) = (files(&machine, "changes"), files(&machine, "hash").pop().expect("a hash"));
    let piece = all.iter().find(is_third).expect("a piece");
    let verify = |expected: &str| {
        let (code, text, _) = machine.run("synod backup verify b");
        assert!(code == 1 && text.contains(expected), "expected {expected}, found {text}");
        machine.fails("synod snapshot restore b --data-dir r", 1, expected);
        let (other, _member) = restored(&machine, "b", "--to 2");
        assert_eq!(other.ok("synod get k"), "k\n2\n");
    };
    let sound = fs::read(machine.path(piece)).expect("a piece");
    fs::write(machine.path(piece), &sound[1..]).expect("a piece");
    verify(&format!("{} cannot be used", &piece[2..]));
    fs::remove_file(machine.path(piece)).expect("a piece");
    verify("revision 3 is missing");

    fs::write(machine.path(piece), sound).expect("a piece");
    machine.ok(&format!("synod backup verify b && mv {hash} {}-7", hash.rsplit_once('-').expect("a hash").0));
    assert!(machine.run("synod backup verify b").1.contains("and the cluster had 7"));
}

// Guarantee (recovery): A backup notices a second writer, another cluster, and a cluster that has
// lost revisions and made others. It never joins two histories.
#[test]
fn histories_are_kept_apart() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let mut first = start_backup(&machine, "b");
    let mut second = machine.start("exec synod backup run b --every 20ms");
    second.wait_for_words("continuing");
    machine.ok("synod put k 2");
    assert!(first.wait() == Some(1) && first.log().contains("has taken over"), "{}", first.log());
    wait_for_backup(&machine, &second);
    member.stop();
    let member = machine.serve("cp -a a.etcd copy", "");
    machine.ok("synod put k lost");
    wait_for_backup(&machine, &second);
    second.stop();
    member.stop();

    let member = machine.serve("rm -r a.etcd && mv copy a.etcd", "--force-new-cluster");
    machine.ok("synod put k 3 && synod put k 4");
    let mut writer = start_backup(&machine, "b");
    writer.wait_for_words("line 2 of its history begins");
    let (other, _member) = restored(&machine, "b", "--to 3");
    assert_eq!(other.ok("synod get k"), "k\nlost\n");

    // The writer outlives this cluster, and meets one with the same id.
    drop(member);
    let _member = machine.serve("rm -r a.etcd", "");
    assert!(writer.wait() == Some(64) && writer.log().contains("--new-line"), "{}", writer.log());
    let mut writer = other.start(&format!("exec synod backup run {}", machine.path("b").display()));
    writer.wait_for_words("line 3 of its history begins");
}

// Guarantee (recovery): A backup also begins a new line if the cluster has lost only changes that
// made no revision.
#[test]
fn lost_roles_end_a_line() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let mut writer = start_backup(&machine, "b");
    member.stop();
    let member = machine.serve("cp -a a.etcd copy", "");
    // These are more entries than the forced start makes.
    machine.ok("for role in $(seq 20); do synod role add $role; done");
    wait_until(|| json_of(&machine, "backup status")["backups"][0]["age_seconds"] == 0.0);
    member.stop();
    let _member = machine.serve("rm -r a.etcd && mv copy a.etcd", "--force-new-cluster");
    writer.wait_for_words("line 2 of its history begins");
}

// Guarantee (recovery): A backup takes no snapshot and no hash from a cluster that has lost its
// record, because they may be of another history.
#[test]
fn no_file_is_stored_without_the_record() {
    for kind in ["snapshot", "hash"] {
        let machine = Machine::new();
        let _member = machine.serve("", "");
        // The next look for changes, which would notice the loss too, is far off.
        let mut writer = machine.start(&format!("exec synod backup run b --every 30s --{kind}-every 10ms"));
        wait_until(|| !files(&machine, kind).is_empty());
        machine.ok("synod backup forget \"$(uname -n):$(realpath b)\"");
        writer.wait_for_words("lacks the backup's record");
    }
}

#[test]
fn a_line_without_pieces_goes_on_from_its_snapshot() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    machine.ok("rm b/*/changes-* && synod put k 1 && synod put k 2");
    start_backup(&machine, "b").stop();
    let (other, _member) = restored(&machine, "b", "--to 2");
    assert_eq!(other.ok("synod get k"), "k\n1\n");
}

// Guarantee (recovery): A restored copy at one of the writer's endpoints does not take the backup
// from a cluster that is only restarting.
#[test]
fn the_writer_stays_with_the_cluster_of_its_line() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    let (copy, _copy) = restored(&machine, "b", "");
    let mut writer =
        start_backup(&machine, &format!("b --endpoints {},{}", machine.endpoint(), copy.endpoint()));
    writer.wait_for_words("continuing");
    member.stop();
    writer.wait_for_words("lacks the backup's history");
    let _member = machine.serve("", "");
    machine.ok("synod put k 1");
    wait_for_backup(&machine, &writer);
    machine.ok("! ls -d b/line-0002-*");
}

// Guarantee (recovery): A restored cluster does not take over another cluster's backup in the place
// of the one that it came from.
#[test]
fn a_restored_cluster_keeps_out_of_another_backup() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    start_backup(&machine, "b").stop();
    let (other, _member) = restored(&machine, "b", "");
    machine.ok("mv b/line-* b/line-0001-0000000000000007");
    let mut writer = other.start(&format!("exec synod backup run {}", machine.path("b").display()));
    assert!(writer.wait() == Some(64) && writer.log().contains("--new-line"), "{}", writer.log());
}

// Guarantee (recovery): A backup of a divided keyspace gives the cluster's hash. Members that
// restore their own parts of it form a cluster with all keys.
#[test]
fn shards_are_backed_up() {
    let machine = Machine::new();
    let members = start_four(&machine);
    machine.ok("for key in a/1 a/2 b/1 b/2; do synod put $key 1; done");
    let writer = start_backup(&machine, "b");
    machine.ok("synod shard split b/ --yes && synod shard rebalance --keep-boundaries --without n1 --yes");
    writer.stop();
    let writer = start_backup(&machine, "b --snapshot-every 1s");
    wait_until(|| files(&machine, "snapshot").len() > 1);
    writer.stop();
    machine.ok("synod del none && synod put b/3 1 && synod del a/2 b/2 && synod del none");
    let writer = start_backup(&machine, "b");
    wait_for_hash(&machine);
    let (expected, last) = (keys(&machine, ""), revision(&machine));
    drop((writer, members));
    assert_eq!(
        json_of(&machine, "backup verify b")["parts"]
            .as_array()
            .and_then(|it| it.last()?["equal_hashes"].as_array()?.last()),
        Some(&json!(last))
    );

    let urls = Vec::from_iter(
        free_ports(4).expect("ports").into_iter().map(|port| format!("http://127.0.0.1:{port}")),
    );
    let start = |at: usize| {
        let (name, peer) = (format!("r{at}"), &urls[at]);
        let flags =
            format!("--initial-advertise-peer-urls {peer} --initial-cluster r0={},r1={}", urls[0], urls[1]);
        machine.ok(&format!("synod snapshot restore b --copies 1 --name {name} {flags}"));
        machine.start(&serve(&name, &urls[2 + at], peer, &flags))
    };
    let _members = [start(0), start(1)];
    let found: Value = serde_json::from_str(&machine.ask(&urls[2], "get --prefix '' -w json")).expect("JSON");
    assert_eq!(found["kvs"], expected);
}

/// The second restore expects so many changes that it would keep no history, unlike the first.
#[test]
fn members_divide_the_keys_alike_while_the_backup_grows() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let rewrite = "for i in $(seq 12); do head -c 20000 /dev/zero | tr '\\0' x | synod put a; done";
    machine.ok(&format!("{rewrite}; for key in a b c d e f g h; do synod put $key 1; done"));
    let writer = start_backup(&machine, "b");
    let (time, expected) = (marked_time(&machine), keys(&machine, ""));
    let urls = Vec::from_iter(
        free_ports(4).expect("ports").into_iter().map(|port| format!("http://127.0.0.1:{port}")),
    );
    let _members = [(0, "synod put later 1"), (1, rewrite)].map(|(at, later)| {
        machine.ok(later);
        wait_for_backup(&machine, &writer);
        let (name, peer) = (format!("r{at}"), &urls[at]);
        let flags =
            format!("--initial-advertise-peer-urls {peer} --initial-cluster r0={},r1={}", urls[0], urls[1]);
        machine.ok(&format!("synod snapshot restore b --to {time} --copies 1 --name {name} {flags}"));
        machine.start(&serve(&name, &urls[2 + at], peer, &flags))
    });
    for url in &urls[2..] {
        let found: Value = serde_json::from_str(&machine.ask(url, "get --prefix '' -w json")).expect("JSON");
        assert_eq!(found["kvs"], expected);
    }
}

// Guarantee (recovery): An undo brings a prefix back from the history or from a backup, with new
// revisions that watchers see. It prints the command that undoes it.
#[test]
fn a_deletion_is_undone() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    machine.ok("for key in 'p q/a' 'p q/b' 'p q/c' other; do synod put \"$key\" 1; done");
    let values = || machine.ok("synod get --prefix '' --print-value-only").replace('\n', "");
    machine.ok("synod del 'p q/a' && synod put 'p q/b' 2 && synod put 'p q/d' 3 && synod put other 4");
    let undo = "synod undo --prefix 'p q/' --to 5";
    let (code, preview, error) = machine.run(undo);
    assert!(code == 64 && error.contains("--yes") && values() == "4213", "{error}");
    for words in
        ["1 key comes back:\n    \"p q/a\"", "deleted by revision 6", "1 key gets its", "created later"]
    {
        assert!(preview.contains(words), "expected {words}, found {preview}");
    }
    let mut watch = machine.start("exec synod watch 'p q/a' --rev 10");
    let done = machine.ok(&format!("{undo} --yes"));
    assert_eq!(values(), "41113");
    watch.wait_for_words("PUT");
    let reverse = done.lines().find_map(|line| line.strip_prefix("To undo this: ")).expect(&done);
    fs::write(machine.path("reverse"), format!("{reverse} --yes")).expect("a script");
    machine.ok("bash reverse");
    assert_eq!(values(), "4213");

    machine.ok(&format!("synod compact {}", wait_for_backup(&machine, &writer)));
    machine.fails(&format!("{undo} --yes"), 1, "--from-backup");
    let done = json_of(&machine, "undo --prefix 'p q/' --to 5 --from-backup b --delete-new --yes");
    assert_eq!((&done["keys"]["deleted"], &*values()), (&json!(["p q/d"]), "4111"));
}

// Guarantee (recovery): An undo never overwrites a change that came after its preview.
#[test]
fn an_undo_leaves_a_later_change_alone() {
    let (machine, shop) = (Machine::new(), "/registry/configmaps/shop/");
    let _member = machine.serve("", "");
    machine.ok("synod lease grant 900 | cut -d' ' -f2 > lease && mkfifo answer");
    machine.ok(&format!("synod put {shop}cart 1 --lease $(cat lease) && synod put {shop}prices 1"));
    let time = marked_time(&machine);
    let undo = |meanwhile: &str| {
        // `script` gives the command the terminal at which it asks.
        let command = format!("synod undo --prefix {shop} --to {time}");
        let mut undo = machine.start(&format!("exec script -qec '{command}' /dev/null 0<> answer"));
        undo.wait_for_words("Go on?");
        machine.ok(&format!("{meanwhile} && echo y > answer"));
        (undo.wait(), undo.log())
    };
    machine.ok(&format!("synod del --prefix {shop} && synod put {shop}flags 1"));
    assert_shown(PAGE, "$ synod undo", &undo("true").1, &[]);

    machine.ok(&format!("synod del --prefix {shop}"));
    let (code, text) = undo(&format!("synod put {shop}prices 2"));
    assert!(code == Some(2) && text.contains("changed after the preview"), "{text}");
    assert_eq!(machine.ok("synod get --prefix '' --print-value-only"), "1\n2\n");

    // A lease that ends meanwhile keeps no other key from coming back.
    machine.ok(&format!("synod del --prefix {shop}"));
    assert_eq!(undo("synod lease revoke $(cat lease)").0, Some(2));
    assert_eq!(machine.ok("synod get --prefix ''"), format!("{shop}prices\n1\n"));
}

/// Passes every other connection on to a port, and answers the others as an overloaded S3 does.
fn start_flaky_relay(port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let own = listener.local_addr().expect("an address").port();
    let pipe = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
    };
    thread::spawn(move || {
        for (number, mut client) in listener.incoming().flatten().enumerate() {
            if number % 2 == 0 {
                let busy = "HTTP/1.1 503 Slow Down\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
                let _ = (client.read(&mut [0; 4_096]), client.write_all(busy.as_bytes()));
            } else if let Ok(server) = TcpStream::connect(("127.0.0.1", port)) {
                pipe(client.try_clone().expect("a socket"), server.try_clone().expect("a socket"));
                pipe(server, client);
            }
        }
    });
    own
}

// Guarantee (recovery): A backup in a real S3 server survives errors and a restart of that server,
// and is found behind the first page of a listing.
#[test]
#[ignore = "slow"]
fn s3_takes_a_backup() {
    let (machine, ports) = (Machine::new(), free_ports(8).expect("ports"));
    let prefix = concat!(env!("CARGO_TARGET_TMPDIR"), "/seaweedfs");
    let install = format!("micromamba create -qy -c conda-forge -p {prefix} seaweedfs");
    machine.ok(&format!("PATH=$PATH:{prefix}/bin; command -v weed || {install}"));
    let user =
        json!({ "name": "u", "credentials": [{ "accessKey": "a", "secretKey": "s" }], "actions": ["Admin"] });
    fs::write(machine.path("s3.json"), json!({ "identities": [user] }).to_string()).expect("a file");
    let parts = ["s3", "filer", "master", "volume"].iter().zip(ports.chunks(2));
    let flags =
        Vec::from_iter(parts.map(|(part, at)| format!("-{part}.port={} -{part}.port.grpc={}", at[0], at[1])));
    let weed = format!(
        "PATH=$PATH:{prefix}/bin; mkdir -p weed; exec weed server -dir=weed -ip=127.0.0.1 -s3 -s3.config=s3.json \
         -s3.port.iceberg=0 -master.telemetry=false -master.volumeSizeLimitMB=100 -volume.max=50 {}",
        flags.join(" ")
    );
    let server = machine.start(&weed);
    let ask = |flags: &str, path: &str| {
        let signed = "curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 -u a:s";
        machine.run(&format!("{signed} {flags} 'http://127.0.0.1:{}/bucket{path}'", ports[0]))
    };
    let put = |path: &str| ask("-X PUT -d ''", path);
    wait_until(|| put("").0 == 0);
    let variables = format!(
        "export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=s AWS_ENDPOINT_URL=http://127.0.0.1:{};",
        start_flaky_relay(ports[0])
    );
    let _member = machine.serve("", "");
    machine.fails(&format!("{variables} AWS_SECRET_ACCESS_KEY=x synod backup run s3://bucket/b"), 69, "403");
    machine.fails(&format!("{variables} synod backup list s3://other/b"), 69, "NoSuchBucket");

    // The snapshot has two parts.
    machine.ok("for key in $(seq 26); do head -c 1000000 /dev/urandom | base64 | synod put $key; done");
    let run =
        format!("synod backup run s3://bucket/b --every 50ms --hash-every 1s --encrypt-to {PUBLIC_KEY}");
    let mut writer = machine.start(&format!("{variables} exec {run}"));
    wait_for_backup(&machine, &writer);
    drop(server);
    machine.ok("synod put k late");
    writer.wait_for_words("trying again");
    let _server = machine.start(&weed);
    // Without a hash, the verification would be inconclusive.
    let hash = format!("hash-{:012}", wait_for_backup(&machine, &writer));
    wait_until(|| ask("", "").1.contains(&hash));
    writer.stop();

    let verify = format!(
        "{variables} echo {PRIVATE_KEY} > key; synod backup verify s3://bucket/b --identity key -w json"
    );
    let verified: Value = serde_json::from_str(&machine.ok(&verify)).expect("JSON");
    let (line, _) =
        verified["parts"][0]["snapshot"].as_str().and_then(|it| it.split_once('/')).expect("a line");
    assert_eq!(put(&format!("/b/{line}/a[1-1100]")).0, 0);
    machine.ok(&format!(
        "{variables} synod snapshot restore s3://bucket/b --identity key --name a --data-dir r"
    ));
    let other = Machine::new();
    let _member = other.serve(&format!("mv {} a.etcd", machine.path("r").display()), "");
    assert!(keys(&other, "") == keys(&machine, ""), "the restored keys differ");
}
