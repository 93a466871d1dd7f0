//! The libraries for simulated time, with the nodes of `synod lab new`.

use synod_external::Language;

use crate::{Node, changed, hunt};

fn check(language: Language, (fix_before, fix): (&str, &str), [count, impure, global]: [&str; 3]) {
    let (file, text) = language.example();
    let text = &text.replace("\nrun(Ids);", "\nif (require.main === module) run(Ids);");
    let trial = |text: &str| {
        let node = Node::start(file, text, &[]).unwrap();
        (node.under("unique-ids"), node)
    };
    let (buggy, _node) = trial(text);
    let (seed, violation) = buggy.hunt(1, 20, &mut |_| {}).unwrap().failure.unwrap();
    let recording = buggy.explain(seed, &violation, &mut || {}).unwrap();
    assert_eq!(recording.violation.unwrap().property, "uniqueness");
    assert!(recording.plan.faults.faults.len() <= 2 && buggy.setup.plan(seed).faults.faults.len() > 4);
    assert!(recording.trace.contains(r#""set":{"count":"1"}"#), "{}", recording.trace);

    let fixed = changed(text, fix_before, &format!("{fix}{fix_before}"));
    assert_eq!(hunt(&trial(&fixed).0, 20), None);
    let differs = hunt(&trial(&changed(&fixed, count, impure)).0, 8).unwrap();
    assert!(differs.property == "determinism" && differs.sentence.starts_with("the step `e3 "), "{differs}");
    // A variable outside the node would make the second run differ, if it outlived its node.
    assert_eq!(hunt(&trial(&changed(&fixed, count, global)).0, 8), None);
}

// Guarantee (simulator): A node in Python or JavaScript gets torn writes and shrinking, loses all its
// memory in a crash, and is told in which step it is not deterministic.
#[test]
#[ignore = "slow"]
fn python() {
    let global =
        "Ids.all = getattr(Ids, 'all', 0) + 1; self.count += Ids.all + __import__('random').randrange(9)";
    let impure = "self.count += __import__('time').monotonic_ns()";
    check(Language::Python, ("self.reply(", "self.sync(); "), ["self.count += 1", impure, global]);
}

#[test]
#[ignore = "slow"]
fn javascript() {
    let global =
        "module.all = (module.all ?? 0) + 1; this.count += module.all + Math.floor(9 * Math.random())";
    let impure = "this.count += Number(process.hrtime.bigint() % 1000000n) + 1";
    check(Language::JavaScript, ("this.reply(", "this.sync(); "), ["this.count += 1", impure, global]);
}
