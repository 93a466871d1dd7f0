//! `synod history` and `synod diff`.

use std::fs;

use serde_json::{Value, json};
use synod_test_support::manual::assert_shown;

use crate::backup::{PRIVATE_KEY, PUBLIC_KEY, files, json_of, marked_time, start_backup, wait_for_backup};
use crate::machine::Machine;
use crate::shards::start_four;

const PAGE: &str = "docs/operate/backup.md";

/// The fields of each change in a list, in one text.
fn rows(list: &Value, fields: &[&str]) -> Vec<String> {
    let word = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
    let row = |change: &Value| {
        let words = fields.iter().map(|field| change.pointer(field).map_or("-".to_owned(), word));
        Vec::from_iter(words).join(" ")
    };
    list["changes"].as_array().expect("a list of changes").iter().map(row).collect()
}

fn history(machine: &Machine, flags: &str) -> Vec<String> {
    rows(&json_of(machine, &format!("history {flags}")), &["/revision", "/kind", "/key", "/after/value"])
}

fn diff(machine: &Machine, flags: &str) -> Vec<String> {
    rows(&json_of(machine, &format!("diff {flags}")), &["/kind", "/key", "/before/value", "/after/value"])
}

// Guarantee (recovery): `synod history` and `synod diff` give the same answers from a cluster and
// from its backup, for revisions and for times. The backup needs no cluster.
#[test]
fn the_cluster_and_its_backup_have_one_past() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    let writer = start_backup(&machine, &format!("b --encrypt-to {PUBLIC_KEY}"));
    marked_time(&machine);
    machine.ok("synod put p/a 1 && synod put p/b 1 && synod put p/c 1");
    let early = marked_time(&machine);
    machine.ok("synod put p/a 2 && synod del p/b p/d && synod put p/c 1 && synod put p/d 1");
    let late = marked_time(&machine);
    machine.ok(&format!("synod put other 1 && echo {PRIVATE_KEY} > key"));
    let all = [
        "2 created p/a 1",
        "3 created p/b 1",
        "4 created p/c 1",
        "5 changed p/a 2",
        "6 deleted p/b -",
        "6 deleted p/c -",
        "7 created p/c 1",
        "8 created p/d 1",
    ];
    let check = |source: &str| {
        let keys = format!("--prefix p/ {source}");
        assert_eq!(history(&machine, &keys), all);
        assert_eq!(history(&machine, &format!("{keys} --from 4 --to 6")), all[2..6]);
        assert_eq!(history(&machine, &format!("{keys} --from {early} --to {late}")), all[3..]);
        assert_eq!(
            history(&machine, &format!("p/a {source} --keys-only")),
            ["2 created p/a -", "5 changed p/a -"]
        );
        assert_eq!(history(&machine, &format!("none {source}")), [""; 0]);
        let times = rows(&json_of(&machine, &format!("history {keys}")), &["/time"]);
        assert!(times[2] <= early && early < times[3] && times[7] <= late, "{times:?}, {early} and {late}");

        let cut = json_of(&machine, &format!("history {keys} --limit 3"));
        assert_eq!(rows(&cut, &["/revision"]), ["2", "3", "4"]);
        assert!(cut["more"] == true && cut["next_revision"] == 5, "{cut}");
        assert_eq!(json_of(&machine, &format!("history {keys} --limit 8"))["more"], false);

        let differences = ["changed p/a 1 2", "deleted p/b 1 -", "created p/d - 1"];
        assert_eq!(diff(&machine, &format!("{keys} --from {early} --values")), differences);
        assert_eq!(diff(&machine, &format!("p/b {source} --from 5 --to 6")), ["deleted p/b - -"]);
        assert_eq!(machine.ok(&format!("synod diff {keys} --from 4 --limit 1")), "changed  p/a\n");
        for command in ["history", "diff"] {
            machine.fails(&format!("synod {command} {keys} --from 6 --to 5"), 64, "not before");
            machine.fails(&format!("synod {command} {keys} --from 0"), 64, "above 0");
            machine.fails(&format!("synod {command} {keys} --from 2 --to 99"), 1, "revision 9");
            machine.fails(&format!("synod {command} {keys} --from '1 day ago'"), 1, "backup");
        }
    };
    check("");
    machine.fails("synod history p/a --line 1", 64, "--from-backup");
    wait_for_backup(&machine, &writer);
    writer.stop();
    member.stop();
    check("--from-backup b --identity key");
    machine.fails("synod history p/a --from-backup b", 64, "--identity");
    assert_eq!(machine.run("ls -d synod-backup-* .tmp*/").1, "");
}

#[test]
fn the_sessions_of_the_manual() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    marked_time(&machine);
    machine.ok("synod put /app/limit 100 && synod put /app/mode safe");
    machine.ok("synod put /app/mode fast && synod del /app/limit");
    assert_shown(PAGE, "$ synod history", &machine.ok("synod history --prefix /app/ 2>&1"), &[]);
    assert_shown(PAGE, "$ synod diff", &machine.ok("synod diff --prefix /app/ --from 3 --values 2>&1"), &[]);
}

#[test]
fn no_key_or_value_reaches_the_terminal_as_it_is() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    machine.ok(r#"printf 'a\033[2J\377\nb' | synod put "$(printf 'k\033\377 x')""#);
    for command in ["history k --prefix", "diff k --prefix --from 1 --values"] {
        let text = machine.ok(&format!("synod {command}"));
        assert!(text.contains(r#""k\x1b\xff x""#) && text.contains(r"a\x1b[2J\xff\x0ab"), "{text}");
    }
    assert_eq!(history(&machine, r"--escaped 'k\x1b\xff x'"), [r"2 created k\x1b\xff x a\x1b[2J\xff\x0ab"]);
}

#[test]
fn a_compaction_is_named_with_the_way_around_it() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    machine.ok("for value in 2 3 4 5 6; do synod put k $value; done; synod compact 5");
    for command in ["history k --from 4", "history k --to 4", "diff k --from 4"] {
        machine.fails(&format!("synod {command}"), 1, "its history begins with revision 5");
        machine.fails(&format!("synod {command} -w json"), 1, "--from-backup");
    }
    assert_eq!(history(&machine, "k"), ["5 changed k 5", "6 changed k 6"]);
    assert!(machine.run("synod history k").2.contains("Earlier revisions are compacted"));
    assert_eq!(diff(&machine, "k --from 5 --values"), ["changed k 5 6"]);
}

// Guarantee (recovery): A history from a backup names each revision that the backup lacks, and
// exits with 2.
#[test]
fn a_gap_is_never_silent() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let writer = start_backup(&machine, "b");
    for value in 2..=5 {
        machine.ok(&format!("synod put k {value}"));
        wait_for_backup(&machine, &writer);
    }
    writer.stop();
    let piece = |revision: i64| {
        let from = format!("changes-{:012}-", revision - 1);
        let to = format!("-{revision:012}-");
        let found = files(&machine, "changes").into_iter().find(|it| it.contains(&from) && it.contains(&to));
        machine.path(&found.expect("a piece"))
    };
    fs::remove_file(piece(3)).expect("a piece");
    fs::write(piece(5), "damaged").expect("a piece");
    let (code, text, warnings) = machine.run("synod history k --from-backup b -w json");
    assert!(
        code == 2 && warnings.contains("lacks revision 3") && warnings.contains("cannot be used"),
        "{warnings}"
    );
    let list: Value = serde_json::from_str(&text).expect(&text);
    assert_eq!(rows(&list, &["/revision"]), ["2", "4"]);
    assert_eq!(
        rows(&json!({ "changes": list["gaps"] }), &["/first_revision", "/last_revision"]),
        ["3 3", "5 5"]
    );
    assert_eq!(history(&machine, "k --from-backup b --from 4 --to 4"), ["4 changed k 4"]);
    machine.fails("synod diff k --from-backup b --from 2 --to 4", 1, "revision 3 is missing");
}

// Guarantee (users): `synod history` and `synod diff` need only the permission to read their keys.
#[test]
fn a_reader_sees_the_past_of_its_own_keys() {
    let machine = Machine::new();
    let _member = machine.serve("", "--bcrypt-cost 4");
    marked_time(&machine);
    machine.ok("synod put own/a 1 && synod put secret 1 && synod user add root:x && synod user add ann:x
        synod role add reader && synod role grant-permission reader read own/ --prefix
        synod user grant-role ann reader && synod auth enable");
    assert_eq!(history(&machine, "--user ann:x --prefix own/"), ["2 created own/a 1"]);
    assert!(json_of(&machine, "history --user ann:x own/a")["changes"][0]["time"].is_string());
    assert_eq!(diff(&machine, "--user ann:x --prefix own/ --from 1"), ["created own/a - -"]);
    for command in ["history secret", "history own/ --from-key", "diff own/ --from-key --from 1"] {
        machine.fails(&format!("synod {command} --user ann:x"), 1, "permission denied");
    }
}

#[test]
fn the_past_of_several_shards_is_in_order() {
    let machine = Machine::new();
    let _members = start_four(&machine);
    let writer = start_backup(&machine, "b");
    machine.ok("for key in b/1 a/1 b/2; do synod put $key 1; done");
    machine.ok("synod shard split b/ --yes && synod shard rebalance --keep-boundaries --without n1 --yes");
    // With shards, the last deletion takes a revision that has no change.
    machine.ok("synod put a/2 1 && synod del a/2 b/2 && synod del none");
    wait_for_backup(&machine, &writer);
    for source in ["", "--from-backup b"] {
        let list = json_of(&machine, &format!("history --prefix '' {source}"));
        assert_eq!(
            rows(&list, &["/kind", "/key"]),
            ["created b/1", "created a/1", "created b/2", "created a/2", "deleted a/2", "deleted b/1"]
        );
        let found = diff(&machine, &format!("--prefix '' --from 3 {source}"));
        assert_eq!(found, ["deleted b/1 - -", "created b/2 - -"]);
    }
}

#[test]
fn long_lists_are_whole() {
    let machine = Machine::new();
    let _member = machine.serve("", "--max-txn-ops 1000 --max-request-bytes 20000");
    let writer = start_backup(&machine, "b");
    machine.ok("for part in 1 2 3 4 5 6; do
        { echo; seq -f \"put k/$part/%04g 1\" 500; echo; echo; } | synod txn
    done; synod del --prefix k/");
    wait_for_backup(&machine, &writer);
    for source in ["", "--from-backup b"] {
        let count = |command: &str| {
            machine.ok(&format!("synod {command} --prefix k/ {source} | sort | uniq -u | wc -l"))
        };
        assert_eq!(count("history").trim(), "6000");
        assert_eq!(count("diff --from 7").trim(), "3000");
    }
}
