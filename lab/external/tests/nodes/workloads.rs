//! Each of Maelstrom's workloads passes a sound node, and names what is wrong with a faulty one.

use std::time::Duration;

use synod_external::{MAELSTROM, Trial, transaction_models};

use crate::{Node, changed, hunt};

/// The violated property, if any, of `store.py` with these arguments.
fn verdict(arguments: [&str; 3], adjust: impl Fn(&mut Trial)) -> Option<String> {
    let node = Node::start("store.py", include_str!("store.py"), &arguments).unwrap();
    let mut trial = node.under(arguments[0]);
    trial.setup.gap = Duration::from_millis(40);
    adjust(&mut trial);
    hunt(&trial, 6).map(|violation| violation.property)
}

fn calm(trial: &mut Trial) {
    trial.setup.faults.clear();
}

// Guarantee (simulator): Each of Maelstrom's ten workloads passes a sound node, also under faults,
// and fails nodes that share nothing.
#[test]
#[ignore = "slow"]
fn a_sound_node_passes_and_nodes_that_share_nothing_fail() {
    for workload in MAELSTROM {
        assert_eq!(verdict([workload.name, "lin-kv", ""], |_| {}), None, "{}", workload.name);
        let found = verdict([workload.name, "none", "!"], calm);
        assert!(
            found.as_deref().is_some_and(|it| workload.properties.contains(&it)),
            "{}: {found:?}",
            workload.name
        );
    }
}

#[test]
#[ignore = "slow"]
fn each_mistake_violates_its_property() {
    for (arguments, property) in [
        (["lin-kv", "seq-kv", ""], "consistency"),
        (["txn-list-append", "lww-kv", ""], "consistency"),
        (["g-counter", "lin-kv", "twice"], "convergence"),
        (["kafka", "lin-kv", "skip"], "completeness"),
        (["kafka", "lin-kv", "repeat"], "order"),
        (["kafka", "lin-kv", "hide"], "liveness"),
    ] {
        assert_eq!(verdict(arguments, calm).as_deref(), Some(property), "{arguments:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_weaker_model_allows_stale_reads() {
    for (model, property) in
        [("strict-serializable", Some("consistency")), ("serializable", None), ("read-uncommitted", None)]
    {
        let adjust =
            |trial: &mut Trial| trial.setup.models = transaction_models(&[model.to_owned()]).unwrap();
        assert_eq!(verdict(["txn-list-append", "seq-kv", ""], adjust).as_deref(), property, "{model}");
    }
}

#[test]
#[ignore = "slow"]
fn shrinking_blames_the_request_that_fails() {
    let text = changed(
        include_str!("store.py"),
        "    if kind == \"echo\":",
        "    if kind == \"write\":\n        return 11\n    if kind == \"echo\":",
    );
    let node = Node::start("store.py", &text, &["lin-kv", "lin-kv", ""]).unwrap();
    let trial = node.under("lin-kv");
    let (seed, violation) = trial.hunt(1, 1, &mut |_| {}).unwrap().failure.unwrap();
    let shown = trial.explain(seed, &violation, &mut || {}).unwrap().violation.unwrap();
    assert!(shown.sentence.ends_with("no request `write` has succeeded"), "{shown}");
}

#[test]
#[ignore = "slow"]
fn a_node_that_sleeps_or_waits_for_the_end_of_the_faults_does_not_pass() {
    let hunted = |before: &str| {
        let text = changed(
            include_str!("store.py"),
            "        def answer(result):",
            &format!("        {before}\n        def answer(result):"),
        );
        let node = Node::start("store.py", &text, &["g-set", "lin-kv", ""]).unwrap();
        let mut trial = node.under("g-set");
        calm(&mut trial);
        trial.hunt(2, 1, &mut |_| {}).unwrap()
    };
    assert!(hunted("__import__('time').sleep(0.5)").failure.unwrap().1.sentence.contains("is too slow"));
    assert!(
        hunted("if self.now < 2000: return self.refuse(request)")
            .doubt()
            .unwrap()
            .contains("before the faults ended")
    );
}
