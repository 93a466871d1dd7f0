//! A recipe in the forms that leave the browser: a command line and a Rust test.

use std::fmt::Write as _;

use super::{Change, Recipe, Start};
use crate::scenario::Scenario;

impl Recipe {
    /// A shell command that makes the same run. If flags cannot describe the run, the command
    /// writes its scenario to a file first.
    pub fn command(&self, scenario: &Scenario) -> String {
        self.flags(scenario).unwrap_or_else(|| {
            let file = scenario.file_name();
            format!("cat > {file} <<'END'\n{scenario}END\nsynod lab run {file}")
        }) + "\n"
    }

    fn flags(&self, scenario: &Scenario) -> Option<String> {
        let base = &self.base;
        let removes = self.changes.iter().any(|change| matches!(change, Change::Remove(_)));
        if removes || self.length.is_some() || base.shrinks || base.fault_kinds.is_some() {
            return None;
        }
        let drawn = match base.start {
            Start::Story => "",
            Start::Hunt(_) => " --drawn",
            Start::Break(_) | Start::Scenario(_) => return None,
        };
        let mut command =
            format!("synod lab run {} --seed {}{drawn}", scenario.entry.name(), scenario.plan.seed);
        let nodes = base.nodes.iter().map(|nodes| ("nodes", nodes.to_string()));
        let assignments = base.assignments.iter().map(|assignment| ("set", assignment.clone()));
        let weakness = base.weakness.iter().map(|name| ("weakness", name.clone()));
        let faults = self.added().into_iter().map(|fault| ("fault", fault.to_string()));
        for (flag, value) in nodes.chain(assignments).chain(weakness).chain(faults) {
            let _ = write!(command, " --{flag} {}", shell_word(&value));
        }
        Some(command)
    }
}

impl Scenario {
    /// A Rust test that repeats the run. With a weakness it expects the `violated` property;
    /// otherwise it expects that all properties hold.
    pub fn rust_test(&self, violated: Option<&str>) -> String {
        let name = format!("{}_seed_{}", self.entry.name().replace('-', "_"), self.plan.seed);
        let scenario = Scenario { saved: None, ..self.clone() }.to_string();
        let (outcome, check) = match violated.filter(|_| self.settings.weakness().is_some()) {
            Some(property) => (
                "shows_its_weakness",
                format!(
                    "let violated = run.found.map(|found| found.violation.property);\n    \
                     assert_eq!(violated.as_deref(), Some({property:?}));"
                ),
            ),
            None => ("violates_no_property", "assert_eq!(run.found, None);".to_owned()),
        };
        format!(
            "use synod_lab::scenario::Scenario;\n\n\
             const SCENARIO: &str = r##\"\n{scenario}\"##;\n\n\
             #[test]\n\
             fn {name}_{outcome}() {{\n    \
             let Scenario {{ entry, settings, plan, .. }} = SCENARIO.parse().expect(\"a valid scenario\");\n    \
             let run = entry.run(plan, &settings).expect(\"the plan can be run\");\n    \
             {check}\n}}\n"
        )
    }
}

fn shell_word(word: &str) -> String {
    if word.chars().all(|c| c.is_ascii_alphanumeric() || "=-_.".contains(c)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}
