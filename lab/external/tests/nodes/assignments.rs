//! Each solution gets full marks, no skeleton gets any, and each planted mistake costs its test.

use std::collections::BTreeSet;

use synod_external::{ASSIGNMENTS, Assignment, Test, Trial};
use synod_sim::Violation;

use crate::{Node, changed, hunt};

/// The test that must fail, the property, and the change of the solution.
type Mistake = (&'static str, &'static str, &'static str, &'static str);

fn failure(node: &Node, test: &Test) -> Option<Violation> {
    hunt(&Trial { program: node.program.clone(), setup: test.setup() }, test.runs)
}

fn check(name: &str, mistakes: &[Mistake]) {
    let Assignment { tests, skeleton, .. } = ASSIGNMENTS.iter().find(|it| it.name == name).unwrap();
    let solution = std::fs::read_to_string(format!("assignments/{name}/solution.py")).unwrap();
    let start = |text: &str| Node::start("node.py", text, &[]).unwrap();
    let (solved, unsolved, mut wrong) = (start(&solution), start(skeleton), Vec::new());
    for test in *tests {
        wrong.extend(
            failure(&solved, test).map(|violation| format!("the solution fails {}: {violation}", test.name)),
        );
        let property = failure(&unsolved, test).map(|violation| violation.property);
        wrong.extend(
            property
                .is_none_or(|it| it == "protocol")
                .then(|| format!("the skeleton does not fail {} properly", test.name)),
        );
    }
    for (test, property, from, to) in mistakes {
        let test = tests.iter().find(|known| known.name == *test).unwrap();
        let found = failure(&start(&changed(&solution, from, to)), test);
        let is_found = found.as_ref().is_some_and(|violation| violation.property == *property);
        wrong
            .extend((!is_found).then(|| format!("`{from}` as `{to}`: expected {property}, found {found:?}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_page_lists_the_tests_with_their_points() {
    for Assignment { name, page, tests, .. } in ASSIGNMENTS {
        let rows = page.split("## The tests").nth(1).unwrap().lines().filter(|line| line.starts_with("| `"));
        let listed: BTreeSet<String> = rows.map(|row| row.split(" | ").take(2).collect()).collect();
        assert_eq!(
            listed,
            tests.iter().map(|test| format!("| `{}`{}", test.name, test.points)).collect(),
            "{name}"
        );
        assert_eq!(tests.iter().map(|test| test.points).sum::<u64>(), 100, "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn clocks() {
    const CONDITION: &str = "clock condition";
    check(
        "clocks",
        &[
            ("lamport", CONDITION, "max(self.lamport, message[\"lamport\"])", "message[\"lamport\"]"),
            ("lamport-faults", CONDITION, "self.lamport += 1", "self.lamport = int(self.wall * 1000)"),
            ("vector-faults", CONDITION, "max(self.vector[node], count)", "self.vector[node] + count"),
            (
                "vector",
                CONDITION,
                "self.reply(request, lamport=self.lamport, vector=self.vector)",
                "self.reply(request, vector={'n1': self.lamport})",
            ),
            ("lamport", "telling", "self.send(request[\"to\"], \"news\",", "dict("),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn broadcast() {
    check(
        "broadcast",
        &[
            (
                "loss",
                "convergence",
                "numbers=sorted(owed))",
                "numbers=sorted(owed)); owed.clear(); self.learn = self.numbers.update",
            ),
            ("crashes", "convergence", "self.sync()", "pass"),
            ("crashes", "convergence", "{peer: set(saved) for", "{peer: set() for"),
            ("rest", "rest", "if owed:", "if True:"),
            ("calm", "integrity", "messages=sorted(self.numbers)", "messages=list(range(1000))"),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn primary_backup() {
    const READ: &str = "on_read = on_write = on_cas = on_request";
    const LOCAL_READ: &str = "on_write = on_cas = on_request
    def on_read(self, request):
        self.apply(request, True) if self.role == 'primary' else self.refuse(request)";
    check(
        "primary-backup",
        &[
            ("failover", "consistency", READ, LOCAL_READ),
            (
                "failover",
                "consistency",
                "self.append([request])\n        self.forward()",
                "self.append([request])\n        self.forward(); self.commit(len(self.log))",
            ),
            ("failover", "consistency", "if not self.is_alone:", "if True:"),
            ("crashes", "consistency", "self.write(\"alone\")", "pass"),
            ("crashes", "consistency", "self.write(request)", "pass"),
            (
                "calm",
                "one primary",
                "if self.role != \"primary\":\n            return self.refuse(request)",
                "if self.id == 'n2':\n            return self.apply(request, True)",
            ),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn raft_election() {
    check(
        "raft-election",
        &[
            ("partitions", "one vote", " and self.voted_for in (None, message[\"src\"])", ""),
            ("crashes", "one vote", "self.write([term, voted_for])", "self.write([term, None])"),
            (
                "loss",
                "majority",
                "2 * len(self.votes) > len(self.nodes)",
                "len(self.votes) >= len(self.nodes) // 2",
            ),
            (
                "partitions",
                "newer term",
                "if message[\"term\"] > self.term:",
                "if message[\"term\"] > self.term and self.role != 'leader':",
            ),
            (
                "calm",
                "liveness",
                "self.role = \"follower\"\n            self.wait()",
                "self.role = \"follower\"",
            ),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn raft_log() {
    const READ: &str = "on_read = on_write = on_cas = on_request";
    const LOCAL_READ: &str = "on_write = on_cas = on_request
    def on_read(self, request):
        self.apply(request, True) if self.role == 'leader' else self.refuse(request)";
    check(
        "raft-log",
        &[
            ("partitions", "consistency", READ, LOCAL_READ),
            (
                "partitions",
                "consistency",
                "entry=[self.term, request])",
                "entry=[self.term, request]); self.commit(len(self.entries) - 1)",
            ),
            ("crashes", "consistency", "self.write(record)", "'entry' in record or self.write(record)"),
            ("partitions", "consistency", " and message[\"last\"] >= self.last()", ""),
            ("calm", "liveness", "[(len(self.nodes) - 1) // 2]", "[0]"),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn two_phase_commit() {
    check(
        "two-phase-commit",
        &[
            (
                "loss",
                "validity",
                "self.decide(int(name), \"aborted\")",
                "self.decide(int(name), \"committed\")",
            ),
            ("loss", "liveness", "self.decide(txn, \"committed\")", "self.decide(txn, \"aborted\")"),
            ("calm", "validity", "self.decide(txn, \"committed\")", "self.decide(txn, \"aborted\")"),
            (
                "partitions",
                "agreement",
                "self.send(\"n1\", \"ask\", txn=txn)",
                "self.states[txn] = 'aborted'",
            ),
            ("loss", "liveness", "self.send(\"n1\", \"ask\", txn=txn)", "pass"),
            ("crashes", "agreement", "self.save(txn, \"prepared\")", "self.states[txn] = 'prepared'"),
            ("crashes", "agreement", "self.save(txn, outcome)", "self.states[txn] = outcome"),
        ],
    );
}
