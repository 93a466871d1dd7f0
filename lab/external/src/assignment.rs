//! The assignments: their files, and the tests that give their marks.

use crate::setup::Setup;
use crate::workload::{
    BROADCAST_TO_ALL, COMMIT, COMMIT_WITHOUT_FAULTS, ELECTION, FAILOVER, LAMPORT, LIN_KV, REPLICATION,
    VECTOR, Workload,
};

/// An assignment.
#[derive(Debug)]
pub struct Assignment {
    /// Its name.
    pub name: &'static str,
    /// Its page, in Markdown. The first line is its title.
    pub page: &'static str,
    /// The Python program that a student completes.
    pub skeleton: &'static str,
    /// Its tests, whose points add up to 100.
    pub tests: &'static [Test],
}

/// A test of an assignment. It gives its points if all its seeds pass.
#[derive(Debug)]
pub struct Test {
    /// Its name.
    pub name: &'static str,
    /// Its points.
    pub points: u64,
    /// The number of its seeds.
    pub runs: u64,
    workload: &'static Workload,
    nodes: u64,
    /// The kinds of faults, separated by spaces.
    faults: &'static str,
    adjust: fn(&mut Setup),
}

const fn test(
    name: &'static str,
    points: u64,
    runs: u64,
    workload: &'static Workload,
    nodes: u64,
    faults: &'static str,
) -> Test {
    Test { name, points, runs, workload, nodes, faults, adjust: |_| {} }
}

impl Test {
    const fn with(self, adjust: fn(&mut Setup)) -> Test {
        Test { adjust, ..self }
    }

    /// Its settings.
    pub fn setup(&self) -> Setup {
        let faults = self.faults.split_whitespace().map(str::to_owned).collect();
        let mut setup = Setup { faults, has_services: false, ..Setup::new(self.workload, true, self.nodes) };
        (self.adjust)(&mut setup);
        setup
    }
}

macro_rules! assignment {
    ($name:literal: $($test:expr,)+) => {
        Assignment {
            name: $name,
            page: include_str!(concat!("../assignments/", $name, "/README.md")),
            skeleton: include_str!(concat!("../assignments/", $name, "/node.py")),
            tests: &[$($test),+],
        }
    };
}

fn leave_dead(setup: &mut Setup) {
    setup.leaves_dead = true;
}

/// The assignments, from the easiest to the hardest.
pub const ASSIGNMENTS: &[Assignment] = &[
    assignment! { "clocks":
        test("lamport", 25, 8, &LAMPORT, 3, ""),
        test("lamport-faults", 25, 8, &LAMPORT, 4, "slow duplicate lose jump"),
        test("vector", 25, 8, &VECTOR, 3, ""),
        test("vector-faults", 25, 8, &VECTOR, 4, "slow duplicate lose jump"),
    },
    assignment! { "broadcast":
        test("calm", 20, 4, &BROADCAST_TO_ALL, 5, ""),
        test("loss", 20, 8, &BROADCAST_TO_ALL, 5, "lose duplicate"),
        test("partitions", 20, 8, &BROADCAST_TO_ALL, 5, "partition"),
        test("crashes", 25, 16, &BROADCAST_TO_ALL, 3, "crash partition"),
        test("rest", 15, 4, &BROADCAST_TO_ALL, 5, "lose").with(|setup| setup.must_rest = true),
    },
    assignment! { "primary-backup":
        test("calm", 20, 4, &REPLICATION, 2, ""),
        test("loss", 20, 16, &FAILOVER, 2, "lose duplicate slow"),
        test("failover", 30, 32, &FAILOVER, 2, "partition lose slow pause"),
        test("crashes", 30, 32, &FAILOVER, 2, "crash duplicate"),
    },
    assignment! { "raft-election":
        test("calm", 20, 8, &ELECTION, 3, ""),
        test("loss", 20, 16, &ELECTION, 5, "lose duplicate slow"),
        test("partitions", 30, 16, &ELECTION, 5, "partition pause duplicate").with(leave_dead),
        test("crashes", 30, 48, &ELECTION, 3, "crash partition slow").with(leave_dead),
    },
    assignment! { "raft-log":
        test("calm", 20, 4, &LIN_KV, 3, "").with(leave_dead),
        test("loss", 20, 8, &LIN_KV, 3, "lose duplicate slow").with(leave_dead),
        test("partitions", 30, 24, &LIN_KV, 3, "partition pause").with(leave_dead),
        test("crashes", 30, 24, &LIN_KV, 3, "crash partition").with(leave_dead),
    },
    assignment! { "two-phase-commit":
        test("calm", 25, 4, &COMMIT_WITHOUT_FAULTS, 4, ""),
        test("loss", 25, 8, &COMMIT, 4, "lose duplicate slow"),
        test("partitions", 20, 8, &COMMIT, 4, "partition pause"),
        test("crashes", 30, 48, &COMMIT, 3, "crash lose"),
    },
];

/// A language that has a library for simulated time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// Python 3.8 or later.
    Python,
    /// JavaScript under Node.js 26 or later.
    JavaScript,
}

impl Language {
    /// The name and the text of its library.
    pub fn library(self) -> (&'static str, &'static str) {
        match self {
            Language::Python => ("synod.py", include_str!("../libraries/synod.py")),
            Language::JavaScript => ("synod.js", include_str!("../libraries/synod.js")),
        }
    }

    /// The name and the text of a node for the workload `unique-ids`, with a deliberate bug.
    pub fn example(self) -> (&'static str, &'static str) {
        match self {
            Language::Python => ("node.py", include_str!("../libraries/node.py")),
            Language::JavaScript => ("node.js", include_str!("../libraries/node.js")),
        }
    }
}
