//! `cargo xtask live`: runs `synod lab live` for every mechanism, and with faults for some.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Program, ServerKind, command};

/// The runs mostly wait for their timers.
const AT_ONCE: usize = 4;
/// The words of a report about a message or a timer that was late. That can violate the properties
/// of a timed mechanism, so such a run of it is repeated. No other run is.
const LATE: &str = "and the plan allows";
const TRIES_MAX: usize = 3;

/// Mechanisms, and faults that they claim to survive.
const WITH_FAULTS: &[(&str, &[&str])] = &[
    (
        "raft",
        &[
            "at 400ms kill n1 for 100ms",
            "at 600ms partition n1 | n2 n3 for 300ms",
            "at 1s pause n3 for 200ms",
        ],
    ),
    // Any node may lead, and followers send nothing to each other. So the block has both links.
    ("multi-paxos", &["at 300ms kill n2 for 100ms", "at 500ms block n1 -> n2 n3 for 300ms"]),
    ("two-phase-commit", &["at 30ms kill n1 for 50ms"]),
    ("two-phase-commit", &["at 0s lose 100% n1 -> n2 for 300ms"]),
    ("quorum", &["at 30ms kill n3 for 50ms", "at 20ms slow n1 -> n2 x20 for 100ms"]),
];

/// Run every mechanism as real processes, and judge the runs
#[derive(clap::Args)]
pub struct Live {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
}

impl Live {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let program = Program::find_or_build(ServerKind::Synod, self.program, "")?.path;
        let list = command::output(Command::new(&program).args(["lab", "list", "--json"]))?;
        let list: serde_json::Value = serde_json::from_str(&list)?;
        let entries = list["mechanisms"].as_array().context("expected a list of mechanisms")?;
        let names = entries
            .iter()
            .filter_map(|entry| entry["name"].as_str())
            .filter(|name| *name != "database" && *name != "move");
        let runs: Vec<_> = names.map(|name| (name, &[][..])).chain(WITH_FAULTS.iter().copied()).collect();
        let waiting = Mutex::new(runs.iter());
        let next = || waiting.lock().expect("no thread panics").next();
        let is_timed =
            |name: &str| entries.iter().any(|entry| entry["name"] == name && entry["is_timed"] == true);
        let fails = |(name, faults): &&(&str, &[&str])| !passes(&program, name, faults, is_timed(name));
        let work = || std::iter::from_fn(next).filter(fails).count();
        let failed: usize = std::thread::scope(|scope| {
            let workers = [(); AT_ONCE].map(|()| scope.spawn(work));
            workers.into_iter().map(|worker| worker.join().expect("no thread panics")).sum()
        });
        ensure!(failed == 0, "{failed} of {} live runs failed", runs.len());
        println!("All {} live runs keep their properties.", runs.len());
        Ok(())
    }
}

fn passes(program: &Path, name: &str, faults: &[&str], is_timed: bool) -> bool {
    let label = if faults.is_empty() { name.to_owned() } else { format!("{name} with faults") };
    let mut said = String::new();
    for _ in 0..TRIES_MAX {
        let begin = Instant::now();
        let flags = faults.iter().flat_map(|fault| ["--fault", fault]);
        let output = Command::new(program).args(["lab", "live", name]).args(flags).output();
        if output.as_ref().is_ok_and(|output| output.status.success()) {
            println!("ok      {label}, {:.1} s", begin.elapsed().as_secs_f64());
            return true;
        }
        said = output.map_or_else(
            |error| error.to_string(),
            |output| String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        );
        if !may_repeat(is_timed, &said) {
            break;
        }
        println!("late    {label}: this machine was too slow for it\n{said}");
    }
    println!("FAILED  {label}\n{said}");
    false
}

fn may_repeat(is_timed: bool, report: &str) -> bool {
    is_timed && report.split_whitespace().collect::<Vec<_>>().join(" ").contains(LATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_late_run_of_a_timed_mechanism_is_repeated() {
        let late = "a real timer was 3ms late, and the\n  plan allows 1ms";
        assert!(may_repeat(true, late));
        assert!(!may_repeat(false, late) && !may_repeat(true, "accuracy violated"));
    }
}
