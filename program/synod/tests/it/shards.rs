//! `synod shard` with real members.

use serde_json::Value;
use synod_test_support::free_ports;
use synod_test_support::manual::assert_shown;

use crate::machine::{Machine, Member, PLAIN, serve, wait_until};

/// The members n1 to n4, of which the last two share a zone. Commands connect to n1.
pub fn start_four(machine: &Machine) -> Vec<Member> {
    start_four_with(machine, |script| script)
}

/// The same, after a change of each member's script.
fn start_four_with(machine: &Machine, change: impl Fn(String) -> String) -> Vec<Member> {
    let urls = free_ports(8).expect("free ports").into_iter().map(|port| format!("http://127.0.0.1:{port}"));
    let mut urls: Vec<String> = urls.collect();
    urls[4] = PLAIN.to_owned();
    let cluster: Vec<String> = (1..=4).zip(&urls).map(|(number, url)| format!("n{number}={url}")).collect();
    let start = |(at, zone): (usize, &str)| {
        let (peer, cluster) = (&urls[at], cluster.join(","));
        let flags = format!("--zone {zone} --initial-advertise-peer-urls {peer} --initial-cluster {cluster}");
        machine.start(&change(serve(&format!("n{}", at + 1), &urls[4 + at], peer, &flags)))
    };
    let mut members: Vec<Member> = ["a", "b", "c", "c"].into_iter().enumerate().map(start).collect();
    members.iter_mut().for_each(Member::wait_until_ready);
    members
}

/// For each shard, the names of its replicas.
fn replicas(machine: &Machine) -> Vec<String> {
    let list: Value = serde_json::from_str(&machine.ok("synod shard list -w json")).expect("JSON");
    let shards = list["shards"].as_array().expect("shards");
    shards.iter().map(|shard| shard["replicas"].to_string().replace(['"', '[', ']'], "")).collect()
}

// Guarantee (shards): The commands of `synod shard` and `member remove` lose no key.
#[test]
fn keys_stay_while_an_operator_moves_their_shards() {
    let machine = Machine::new();
    let mut members = start_four(&machine);
    machine.ok("for key in a/1 a/2 b/1 b/2; do synod put $key $key; done; synod shard split b/ --yes");
    let keys = machine.ok("synod get --prefix ''");

    let (code, plan, error) = machine.run("synod shard rebalance --keep-boundaries");
    assert!(code == 64 && error.contains("add --yes") && plan.contains("cannot be undone"), "{plan}{error}");
    assert_shown("docs/operate/shards.md", "$ synod shard rebalance", &plan, &[]);
    machine.ok("synod shard rebalance --dry-run");
    assert_eq!(replicas(&machine), ["n1,n2,n3,n4"; 2]);

    machine.ok("synod shard rebalance --keep-boundaries --without n4 --yes");
    assert_eq!(replicas(&machine), ["n1,n2,n3"; 2]);
    assert_shown("docs/operate/shards.md", "$ synod shard list", &machine.ok("synod shard list"), &[]);
    wait_until(|| {
        let status = machine.run("synod status").1;
        status.contains("n4 is leaving.") && status.contains("One zone has 2 votes, so its loss would stop")
    });
    machine.ok("synod shard move 2 --from n3 --to n4 --yes; synod shard away --zone c --for 30m");
    let list = machine.ok("synod shard list");
    assert!(
        list.contains("  pinned") && list.matches("away for").count() == 2 && !list.contains("leaving"),
        "{list}"
    );
    let list = machine.ok("synod shard back n3 n4 >&2; synod shard unpin 2 >&2; synod shard list");
    assert!(!list.contains("pinned") && !list.contains("away"), "{list}");
    assert_eq!(replicas(&machine), ["n1,n2,n3", "n1,n2,n4"]);
    let status = machine.ok("synod status");
    assert!(status.contains("Each key has 3 copies; 1 may be lost."), "{status}");

    machine.ok("synod shard merge 1 --yes");
    let merged = replicas(&machine);
    let (leaver, heir) = if merged == ["n1,n2,n3"] { ("n3", "n4") } else { ("n4", "n3") };
    assert_eq!(merged, [format!("n1,n2,{leaver}")]);
    let id = machine.ok(&format!("synod member list | grep ', {leaver},' | cut -d, -f1"));
    machine.ok(&format!("synod member remove {id}"));
    assert_eq!(replicas(&machine), [format!("n1,n2,{heir}")]);
    assert_eq!(machine.ok("synod get --prefix ''"), keys);

    // The majority of the voters stays, and the only replica of the shard goes.
    machine.ok("synod shard copies 1 --yes");
    let holder = replicas(&machine).remove(0);
    if holder != "n2" {
        machine.ok(&format!("synod shard move 1 --from {holder} --to n2 --yes"));
    }
    drop(members.remove(1));
    wait_until(|| machine.run("synod status").1.contains("Shard 1 is unavailable"));
    let refusal = (1, "Error: synod: 0 of 1 replicas of this key's shard are in touch, and changes need 1\n");
    wait_until(|| matches!(machine.run("synod put a/1 x"), (code, _, error) if (code, &*error) == refusal));
}

// Guarantee (shards): A removal that is refused changes nothing, and `member ok-to-stop` and
// `member remove --dry-run` say so beforehand.
#[test]
fn a_refused_removal_changes_nothing() {
    let machine = Machine::new();
    let mut members = start_four(&machine);
    wait_until(|| machine.run("synod member ok-to-stop n4").0 == 0);
    let (code, answer, _) = machine.run("synod member ok-to-stop --zone c");
    assert!(code == 1 && answer.contains("2 of 4 voters would be left"), "{answer}");
    machine.ok("synod put a 1; synod shard rebalance --keep-boundaries --without n4 --yes");
    let remove = |name| format!("synod member remove $(synod member list | grep ', {name},' | cut -d, -f1)");
    wait_until(|| machine.run(&(remove("n4") + " --dry-run")).1 == "n4 can be removed.\n");
    machine.ok(&remove("n4"));

    drop(members.remove(2));
    wait_until(|| machine.run("synod member ok-to-stop n3").0 == 0);
    let (code, answer, _) = machine.run("synod member ok-to-stop n2 -w json");
    assert!(
        code == 1 && answer.contains(r#""ok":false"#) && answer.contains("n3 does not answer"),
        "{answer}"
    );
    let (_, answer, _) = machine.run("synod member ok-to-stop n2");
    assert_shown("docs/operate/commands.md", "$ synod member ok-to-stop", &answer, &[]);
    for flag in [" --dry-run", ""] {
        let (code, _, error) = machine.run(&(remove("n2") + flag));
        assert!(code == 1 && error.ends_with("Error: etcdserver: unhealthy cluster\n"), "{error}");
    }
    assert_eq!(replicas(&machine), ["n1,n2,n3"]);
    assert!(!machine.ok("synod shard list").contains("leaving"));
}

#[test]
fn an_announced_absence_counts_at_once() {
    let machine = Machine::new();
    let _members = start_four(&machine);
    machine.ok("synod put a 1; synod shard rebalance --keep-boundaries --without n4 --yes");
    for _ in 0..3 {
        let answer = machine.run("synod shard away n2 --for 1h >&2 && synod member ok-to-stop n3");
        assert!(answer.0 == 1 && answer.1.contains("n2 is announced as away"), "{answer:?}");
        let answer = machine.run("synod shard back n2 >&2 && synod member ok-to-stop n3");
        assert!(answer.1.contains("n3 m") && !answer.1.contains("away"), "{answer:?}");
    }
}

#[test]
fn the_endpoint_counts_if_no_client_url_is_within_reach() {
    let machine = Machine::new();
    let closed = free_ports(1).expect("a free port")[0];
    let _members = start_four_with(&machine, |script| {
        let (before, rest) = script.split_once("--advertise-client-urls ").expect("the flag");
        let (_, after) = rest.split_once(' ').expect("further flags");
        format!("{before}--advertise-client-urls http://127.0.0.1:{closed} {after}")
    });
    let expected = "No, n4 must not stop now: 1 of 4 voters would be left, and the cluster needs 3. \
                    n2 does not answer. n3 does not answer.\n";
    wait_until(|| machine.run("synod member ok-to-stop n4").1 == expected);
    machine.ok("synod member remove $(synod member list | grep ', n4,' | cut -d, -f1)");
}

// Guarantee (shards): With one shard lost, the others can be saved, and its range can be given up.
#[test]
fn a_lost_shard_costs_only_its_own_keys() {
    let machine = Machine::new();
    let mut members = start_four(&machine);
    machine.ok("synod put a 1; synod put b 2; synod shard split b --yes");
    assert!(machine.ok("synod shard auto").starts_with("The mode is repair"));
    machine.ok("synod shard auto off; synod shard copies 1 --yes");
    for (shard, (holder, wanted)) in (1..).zip(replicas(&machine).into_iter().zip(["n1", "n2"])) {
        if holder != wanted {
            machine.ok(&format!("synod shard move {shard} --from {holder} --to {wanted} --yes"));
        }
    }
    let (code, _, error) = machine.run("synod shard abandon 2 --yes");
    assert!(code == 1 && error.contains("shard 2 is not lost"), "{error}");

    drop(members.remove(1));
    wait_until(|| machine.run("synod shard abandon 2 --dry-run").0 == 0);
    for format in ["etcd", "synod"] {
        let (code, _, notes) =
            machine.run(&format!("synod snapshot save --without-lost-shards --format {format} rest"));
        assert!(code == 0 && notes.contains("leaves out shard 2, from b to the last key"), "{notes}");
        machine.ok(&format!("synod snapshot restore rest --data-dir restored-{format}"));
    }
    wait_until(|| machine.run("synod shard abandon 2 --yes").0 == 0);
    machine.ok("synod put c 3");
    assert_eq!(machine.ok("synod get --prefix '' --print-value-only"), "1\n3\n");
    assert!(machine.ok("synod shard auto -w json").contains(r#""mode":"off""#));
}
