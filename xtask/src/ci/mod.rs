//! `cargo xtask ci`: everything that must pass before a change is merged, as named steps.
//!
//! All steps run even if one fails, so that one run reports every problem. A step that exceeds its
//! time limit is killed and counts as failed. The limits are for hangs only: on an idle machine
//! with two cores a whole run takes less than 40 minutes. On a much slower machine the last steps,
//! which search for rare failures, are skipped with a message. Fuzzing is not among them, since it
//! builds nearly everything once more, with instrumentation: `cargo xtask fuzz` is for changes of
//! decoders.
//!
//! Steps that need `synod` use the debug build of the tests: an optimized build would take as long
//! as all that is done with it. The summary at the end lists the steps, the test runner's result
//! lines, and either the slowest test programs or the tests that did not end.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, process};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use synod_test_cluster::repository;

/// Runs everything that must hold before a change is merged.
#[derive(Args)]
pub struct Ci {
    /// Only these steps.
    #[arg(long, value_delimiter = ',', value_name = "STEP")]
    only: Vec<String>,
    /// All steps but these.
    #[arg(long, value_delimiter = ',', value_name = "STEP")]
    skip: Vec<String>,
    /// List the steps without running them
    #[arg(long)]
    list: bool,
}

/// One check.
struct Step {
    name: &'static str,
    /// Shown in the log.
    what: &'static str,
    /// The command line. The programs `xtask`, `torture` and `synod` are those that the step `test`
    /// has built, and [`PROGRAM`] stands for the path of `synod`.
    command: &'static str,
    minutes_max: u64,
    /// Skipped once the run has taken longer than [`EXTRA_UNTIL`].
    is_extra: bool,
}

const fn step(name: &'static str, minutes_max: u64, command: &'static str, what: &'static str) -> Step {
    Step { name, what, command, minutes_max, is_extra: false }
}

const fn extra(name: &'static str, minutes_max: u64, command: &'static str, what: &'static str) -> Step {
    Step { is_extra: true, ..step(name, minutes_max, command, what) }
}

/// After this time no extra step is started.
const EXTRA_UNTIL: Duration = Duration::from_secs(60 * 60);

/// How many of the slowest test programs the summary lists.
const LONGEST: usize = 15;

/// Placeholder for the path of `synod` in a step's command.
const PROGRAM: &str = "<synod>";

const STEPS: &[Step] = &[
    step("format", 1, "cargo fmt --all --check", "the code is formatted"),
    step("test", 41, "cargo test --workspace", "all tests pass, including the tidy rules"),
    step("lint", 9, "cargo clippy --workspace --all-targets -- -D warnings", "clippy has no warnings"),
    step("small", 4, "cargo clippy -p synod --no-default-features -- -D warnings", "the lab is optional"),
    step("simulate", 4, "synod lab hunt database --runs 200", "simulated faults reveal no bug"),
    step("live", 4, "xtask live --program <synod>", "every mechanism runs as real processes"),
    step("services", 4, "xtask services --program <synod>", "chrony and MIT Kerberos agree with ours"),
    step("released", 1, "xtask released --commands-only --program <synod>", "all released flags exist"),
    step("interop", 8, "xtask interop --short --program <synod>", "public etcd clients work"),
    step("shards", 4, "xtask interop --short --shards --suites none --program <synod>", "also on ten shards"),
    extra("manual", 1, "xtask new-cluster --program <synod>", "the manual's first cluster starts"),
    extra("etcdctl", 8, "xtask compare-cli <synod>", "flags and output match etcd's programs"),
    extra(
        "sweep",
        2,
        "torture torture --sweep --short --seed 1 --program <synod>",
        "damaged files cost nothing",
    ),
    extra("torture", 5, "torture torture --short --program <synod>", "real faults lose no write"),
    extra("browser", 8, "xtask browser --program <synod>", "the web pages work in a browser"),
    extra("generate", 5, "xtask generate --check", "the API's code matches its protocol files"),
];

/// The result of a step.
struct Outcome {
    step: &'static Step,
    took: Duration,
    failure: Option<String>,
}

impl Ci {
    /// Runs the selected steps, and exits with 1 if one failed.
    pub fn run(self) -> anyhow::Result<()> {
        let steps = self.steps()?;
        if self.list {
            steps.iter().for_each(|step| println!("{:<9} {}", step.name, step.what));
            return Ok(());
        }
        let begin = Instant::now();
        let has_time = |step: &&Step| {
            let has_time = !step.is_extra || begin.elapsed() < EXTRA_UNTIL;
            if !has_time {
                println!("\n=== {}: left out, this machine is too slow for it", step.name);
            }
            has_time
        };
        let outcomes: Vec<Outcome> = steps.into_iter().filter(has_time).map(perform).collect();
        summarize(&outcomes, begin.elapsed());
        if outcomes.iter().any(|outcome| outcome.failure.is_some()) {
            process::exit(1);
        }
        Ok(())
    }

    fn steps(&self) -> anyhow::Result<Vec<&'static Step>> {
        for name in self.only.iter().chain(&self.skip) {
            let known = STEPS.iter().any(|step| step.name == name);
            ensure!(known, "there is no step {name:?}: `cargo xtask ci --list` names them");
        }
        let is_named = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
        let wanted = |step: &&Step| {
            (self.only.is_empty() || is_named(&self.only, step)) && !is_named(&self.skip, step)
        };
        Ok(STEPS.iter().filter(wanted).collect())
    }
}

fn perform(step: &'static Step) -> Outcome {
    println!("\n=== {}: {}", step.name, step.what);
    println!("    {}", step.command);
    let begin = Instant::now();
    let failure = run_step(step).err().map(|error| format!("{error:#}"));
    let took = begin.elapsed();
    let verdict = failure.as_deref().unwrap_or("ok");
    println!("=== {}: {verdict}, {:.0} s", step.name, took.as_secs_f64());
    Outcome { step, took, failure }
}

/// Runs the command under its time limit; prints its output and writes it to the step's log.
fn run_step(step: &Step) -> anyhow::Result<()> {
    let built = |name: &str| {
        let path = repository::target().join("debug").join(name);
        ensure!(path.exists(), "FAILED: {} is missing; the step `test` builds it", path.display());
        Ok(path)
    };
    // Cargo would build these programs again, with the features of their own packages alone.
    let word = |(index, word)| match word {
        "xtask" | "torture" | "synod" if index == 0 => built(word),
        PROGRAM => built("synod"),
        _ => Ok(word.into()),
    };
    let words: Vec<PathBuf> = step.command.split(' ').enumerate().map(word).collect::<anyhow::Result<_>>()?;
    // Both streams in one, so that messages stay in order.
    let mut child = Command::new("sh")
        .args(["-c", "exec timeout \"$@\" 2>&1", "sh"])
        .arg("--kill-after=10")
        .arg(format!("{}m", step.minutes_max))
        .args(words)
        .current_dir(repository::root())
        .env("CARGO_TERM_COLOR", "never")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run sh")?;
    let output = child.stdout.take().expect("its output is piped");
    let mut copy = File::create(log_path(step)?)?;
    for line in BufReader::new(output).split(b'\n') {
        let line = line?;
        let text = String::from_utf8_lossy(&line);
        println!("{text}");
        writeln!(copy, "{text}")?;
    }
    let status = child.wait()?;
    match status.code() {
        Some(0) => Ok(()),
        Some(124 | 137) => bail!("FAILED: not done within {} minutes", step.minutes_max),
        _ => bail!("FAILED: {status}"),
    }
}

fn log_path(step: &Step) -> anyhow::Result<PathBuf> {
    let folder = repository::target().join("ci");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder.join(format!("{}.log", step.name)))
}

fn summarize(outcomes: &[Outcome], took: Duration) {
    println!("\n=== summary, {:.1} minutes", took.as_secs_f64() / 60.0);
    for Outcome { step, took, failure } in outcomes {
        println!("{:<9} {:>5.0} s  {}", step.name, took.as_secs_f64(), failure.as_deref().unwrap_or("ok"));
    }
    let tested = outcomes.iter().find(|outcome| outcome.step.name == "test");
    let lines = tested.and_then(|outcome| fs::read_to_string(log_path(outcome.step).ok()?).ok());
    for line in lines.iter().flat_map(|text| text.lines()).filter(|line| line.starts_with("test result:")) {
        println!("{line}");
    }
    let Some(took) = tested.map(|outcome| outcome.took.as_secs_f64()) else { return };
    let log = lines.as_deref().unwrap_or_default();
    if let Some((program, tests)) = unfinished(log) {
        println!("\nThis test program did not end: {program}");
        tests.iter().for_each(|test| println!("  {test} was still running"));
        return;
    }
    let mut programs = times(log);
    programs.sort_by(|one, other| other.1.total_cmp(&one.1));
    let ran: f64 = programs.iter().map(|(_, seconds)| seconds).sum();
    println!(
        "\n{ran:.0} s in {} test programs, {:.0} s to build them; the longest:",
        programs.len(),
        took - ran
    );
    programs.iter().take(LONGEST).for_each(|(name, seconds)| println!("{seconds:>7.1} s  {name}"));
}

/// The test program that began and has no result, with its tests that the runner reported as slow
/// and that have no result either.
fn unfinished(log: &str) -> Option<(&str, Vec<&str>)> {
    let (_, last) = log.rsplit_once("  Running ")?;
    let (program, output) = last.split_once('\n')?;
    let slow = output.lines().filter_map(|line| {
        line.strip_prefix("test ")?.split_once(" has been running for over").map(|(test, _)| test)
    });
    let running = slow.filter(|test| !output.contains(&format!("test {test} ... "))).collect();
    (!output.contains("test result:")).then_some((program, running))
}

/// How long each test program ran, in seconds, from the test runner's output.
fn times(log: &str) -> Vec<(&str, f64)> {
    let mut name = "";
    let mut times = Vec::new();
    for line in log.lines() {
        if let Some(begun) = line.trim_start().strip_prefix("Running ") {
            name = begun;
        } else if let Some(begun) = line.trim_start().strip_prefix("Doc-tests ") {
            name = begun;
        } else if let Some((_, time)) =
            line.strip_prefix("test result:").and_then(|rest| rest.split_once("finished in "))
        {
            times.extend(time.trim_end_matches('s').parse().ok().map(|seconds| (name, seconds)));
        }
    }
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Twice the usual time: the limits must hold on a busy machine too.
    const RUN_MINUTES_MAX: u64 = 80;

    #[test]
    fn a_whole_run_stays_below_its_bound() {
        let minutes = |is_extra| {
            STEPS.iter().filter(move |step| step.is_extra == is_extra).map(|step| step.minutes_max)
        };
        assert!(minutes(false).sum::<u64>() <= RUN_MINUTES_MAX);
        let last_begins = EXTRA_UNTIL.as_secs() / 60;
        assert!(minutes(true).all(|extra| last_begins + extra <= RUN_MINUTES_MAX));
    }

    #[test]
    fn the_time_of_each_test_program_is_found() {
        let log = "   Compiling a\n     Running unittests src/lib.rs (target/debug/deps/a-1)\n\ntest result: ok. 2 passed; 0 \
                   failed; finished in 1.50s\n   Doc-tests b\ntest result: ok. 0 passed; finished in 0.00s\n";
        assert_eq!(times(log), [("unittests src/lib.rs (target/debug/deps/a-1)", 1.5), ("b", 0.0)]);
    }

    #[test]
    fn a_test_that_hangs_is_named() {
        let done = "     Running a\ntest x has been running for over 60 seconds\ntest result: ok.\n";
        assert_eq!(unfinished(done), None);
        let hung = format!(
            "{done}     Running b\ntest y has been running for over 60 seconds\n\
             test z has been running for over 60 seconds\ntest y ... ok\n"
        );
        assert_eq!(unfinished(&hung), Some(("b", vec!["z"])));
    }

    #[test]
    fn steps_are_chosen_by_name() {
        let named = |only: &[&str], skip: &[&str]| {
            let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let steps = Ci { only: owned(only), skip: owned(skip), list: false }.steps()?;
            anyhow::Ok(steps.iter().map(|step| step.name).collect::<Vec<_>>())
        };
        assert_eq!(named(&["browser", "format"], &[]).expect("known steps"), ["format", "browser"]);
        assert_eq!(named(&[], &["test"]).expect("known steps").len(), STEPS.len() - 1);
        assert!(named(&["nonsense"], &[]).is_err());
    }
}
