//! `cargo xtask ci`: the checks for a change or a release, as named steps.
//!
//! All steps run even if one fails, so that one run reports every problem. A step that exceeds its
//! time limit is killed and counts as failed. Steps that need `synod` use the debug build of the
//! tests: an optimized build would take as long as all that is done with it.

mod steps;
mod test_log;

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::panic::{catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::process::{self, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_test_cluster::command::{output, words};
use synod_test_cluster::repository;

use self::steps::{Lane, PROGRAM, STEPS, Step};
use crate::needs::{self, Need};

/// Run the checks that a change needs, or with --all those of a release
#[derive(clap::Args, Default)]
pub struct Ci {
    /// Also run the steps whose files have not changed
    #[arg(long)]
    all: bool,
    /// The commit from which changes count [default: the upstream branch, or else HEAD]
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// Run only these steps
    #[arg(long, value_delimiter = ',', value_name = "STEP")]
    only: Vec<String>,
    /// Leave out these steps
    #[arg(long, value_delimiter = ',', value_name = "STEP")]
    skip: Vec<String>,
    /// List the steps without running them
    #[arg(long)]
    list: bool,
}

/// The result of a step.
struct Outcome {
    step: &'static Step,
    took: Duration,
    failure: Option<String>,
}

impl Ci {
    /// Runs the selected steps, and exits with 1 if one failed.
    pub fn run(self) -> anyhow::Result<()> {
        let steps = self.steps(&self.changed_paths()?)?;
        let is_chosen = |step: &Step| steps.iter().any(|chosen| chosen.name == step.name);
        if self.list {
            for step in STEPS {
                println!(
                    "{:<11} {:<9} {}",
                    step.name,
                    if is_chosen(step) { "runs" } else { "left out" },
                    step.what
                );
                if !step.needs.is_empty() {
                    println!(
                        "{:<21} needs {}",
                        "",
                        Vec::from_iter(step.needs.iter().map(Need::name)).join(", ")
                    );
                }
            }
            return Ok(());
        }
        let begin = Instant::now();
        let needed = Vec::from_iter(steps.iter().flat_map(|step| step.needs).copied());
        if let Err(error) = needs::provide(&needed) {
            println!(
                "{error:#}\nThe steps that need these will fail. `.ci/run --install` installs most of them."
            );
        }
        let outcomes = perform_all(&steps);
        println!("\n=== summary, {:.1} minutes", begin.elapsed().as_secs_f64() / 60.0);
        if let Some(Outcome { step, took, .. }) = outcomes.iter().find(|outcome| outcome.step.name == "test")
        {
            test_log::summarize(&fs::read_to_string(log_path(step)?).unwrap_or_default(), took.as_secs_f64());
        }
        for Outcome { step, took, failure } in &outcomes {
            println!(
                "{:<11} {:>5.0} s  {}",
                step.name,
                took.as_secs_f64(),
                failure.as_deref().unwrap_or("ok")
            );
        }
        let left_out: Vec<_> = STEPS.iter().filter(|step| !is_chosen(step)).map(|step| step.name).collect();
        if !left_out.is_empty() {
            println!("These steps did not run: {}", left_out.join(", "));
        }
        if outcomes.iter().any(|outcome| outcome.failure.is_some()) {
            process::exit(1);
        }
        Ok(())
    }

    /// The changed and new files, one on each line. Outside a git repository there are none.
    fn changed_paths(&self) -> anyhow::Result<String> {
        let git = |line: &str| output(words(&format!("git {line}")).current_dir(repository::root()));
        let base = match &self.since {
            Some(commit) => git(&format!("merge-base HEAD {commit}")).context("--since expects a commit")?,
            None => git("merge-base HEAD @{upstream}").unwrap_or_else(|_| "HEAD".to_owned()),
        };
        let lists = [git(&format!("diff --name-only {base}")), git("ls-files --others --exclude-standard")];
        if git("rev-parse HEAD").is_err() { Ok(String::new()) } else { lists.into_iter().collect() }
    }

    fn steps(&self, changed_paths: &str) -> anyhow::Result<Vec<&'static Step>> {
        for name in self.only.iter().chain(&self.skip) {
            let known = STEPS.iter().any(|step| step.name == name);
            ensure!(known, "there is no step {name:?}: `cargo xtask ci --list` names them");
        }
        let is_named = |names: &[String], step: &Step| names.iter().any(|name| name == step.name);
        let is_due = |step: &Step| {
            self.all || step.paths.is_empty() || step.paths.iter().any(|path| changed_paths.contains(path))
        };
        let is_wanted = |step: &&Step| {
            !is_named(&self.skip, step)
                && if self.only.is_empty() { is_due(step) } else { is_named(&self.only, step) }
        };
        Ok(STEPS.iter().filter(is_wanted).collect())
    }
}

fn perform_all(steps: &[&'static Step]) -> Vec<Outcome> {
    let built = OnceLock::new();
    let run_lane = |lane: Lane| {
        if lane != Lane::Tests {
            built.wait();
        }
        let steps = steps.iter().filter(|step| step.lane == lane);
        let outcomes = catch_unwind(|| steps.map(|step| perform(step, &built)).collect::<Vec<_>>());
        // The other lanes also begin if the build has failed or was left out.
        built.get_or_init(|| ());
        outcomes.unwrap_or_else(|panic| resume_unwind(panic))
    };
    let mut outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let lanes =
            [Lane::Tests, Lane::Processes, Lane::Computing].map(|lane| scope.spawn(move || run_lane(lane)));
        lanes.into_iter().flat_map(|lane| lane.join().expect("no lane panics")).collect()
    });
    outcomes.extend(run_lane(Lane::Last));
    outcomes
}

/// Prints the output of a step as one piece when it has ended, since lanes run side by side.
fn perform(step: &'static Step, built: &OnceLock<()>) -> Outcome {
    let log = log_path(step).unwrap_or_default();
    println!("=== {} begins, and writes to {}", step.name, log.display());
    let begin = Instant::now();
    let failure = run_step(step, built).err().map(|error| format!("FAILED: {error:#}"));
    let (took, said) = (begin.elapsed(), fs::read(log).unwrap_or_default());
    let Step { name, what, command, .. } = step;
    let (said, verdict) = (String::from_utf8_lossy(&said), failure.as_deref().unwrap_or("ok"));
    println!(
        "\n=== {name}: {what}\n    {command}\n{said}=== {name}: {verdict}, {:.0} s\n",
        took.as_secs_f64()
    );
    Outcome { step, took, failure }
}

/// Runs the command under its time limit, and writes its output to the step's log.
fn run_step(step: &Step, built: &OnceLock<()>) -> anyhow::Result<()> {
    let mut log = File::create(log_path(step)?)?;
    needs::check(step.needs)?;
    let stand_ins = tempfile::tempdir()?;
    let program = |name: &str| {
        let path = repository::target().join("debug").join(name);
        ensure!(path.exists(), "{} is missing; the step `test` builds it", path.display());
        Ok(path)
    };
    // Cargo would build these programs again, with the features of their own packages alone.
    let word = |(index, word)| match word {
        "xtask" | "torture" | "synod" if index == 0 => program(word),
        PROGRAM => program("synod"),
        _ => Ok(word.into()),
    };
    let line: Vec<PathBuf> = step.command.split(' ').enumerate().map(word).collect::<anyhow::Result<_>>()?;
    let niceness = if step.lane == Lane::Computing { 19 } else { 0 };
    // Both streams go into one pipe, so that messages stay in order.
    let (reader, writer) = std::io::pipe()?;
    let mut child = words(&format!("nice -n {niceness} timeout --kill-after=10 {}m", step.minutes_max))
        .args(line)
        .current_dir(repository::root())
        .env("CARGO_TERM_COLOR", "never")
        .env("PATH", needs::path_with_only(step.needs, stand_ins.path())?)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()
        .context("cannot run nice")?;
    for line in BufReader::new(reader).split(b'\n') {
        let line = line?;
        log.write_all(&[&line, &b"\n"[..]].concat())?;
        if step.lane == Lane::Tests && line.trim_ascii_start().starts_with(b"Running ") {
            built.get_or_init(|| ());
        }
    }
    let status = child.wait()?;
    match status.code() {
        Some(0) => Ok(()),
        Some(124 | 137) => bail!("not done within {} minutes", step.minutes_max),
        _ => bail!("{status}"),
    }
}

fn log_path(step: &Step) -> anyhow::Result<PathBuf> {
    let folder = repository::target().join("ci");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder.join(format!("{}.log", step.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(ci: Ci, changed_paths: &str) -> Vec<&'static str> {
        ci.steps(changed_paths).expect("known steps").iter().map(|step| step.name).collect()
    }

    #[test]
    fn steps_are_chosen_by_name_and_by_changes() {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(
            names(Ci { only: owned(&["browser", "format"]), ..Ci::default() }, ""),
            ["format", "browser"]
        );
        assert_eq!(
            names(Ci { all: true, skip: owned(&["test"]), ..Ci::default() }, "").len(),
            STEPS.len() - 1
        );
        assert!(Ci { only: owned(&["nonsense"]), ..Ci::default() }.steps("").is_err());
        let short = names(Ci::default(), "README.md\n");
        assert!(["test", "lint", "types", "interop"].iter().all(|name| short.contains(name)), "{short:?}");
        assert_eq!(names(Ci::default(), "xtask/browser/a.js\n"), [&short[..], &["browser"]].concat());
    }

    /// Otherwise a file that has moved would take its step out of the short form in silence.
    #[test]
    fn each_path_of_a_step_is_part_of_a_file() {
        let Ok(files) = output(words("git ls-files -co --exclude-standard").current_dir(repository::root()))
        else {
            return;
        };
        for path in STEPS.iter().flat_map(|step| step.paths) {
            assert!(files.contains(path), "no file has {path} in its path");
        }
    }
}
