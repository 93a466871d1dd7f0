//! `synod lab live`: runs a mechanism as real processes, with the laboratory's clients and faults,
//! and judges the run as `synod lab run` does.

use std::time::Duration;

use synod_cli_support::{Exit, Failure, note};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_live::Processes;
use synod_sim::Shown;
use synod_sim::live::{self, HOST_FAILED};

use super::common::{self, invalid_plan};
use super::external::quoted;
use super::progress::Progress;
use super::run::{EVENTS_MAX, RunOptions};

const EXAMPLES: &str = "\
Examples:
  synod lab live raft
  synod lab live raft --fault 'at 300ms kill n1 for 200ms' --trace live.jsonl
  synod lab serve live.jsonl              step through that run in a browser
  synod lab live quorum --fault 'at 100ms partition n1 | n2 n3 for 200ms'
  synod lab live paxos --drawn --seed 7   use the random faults of a seed
  synod lab live guard --weakness old-copy-votes --runs 5

Each node is a process with sockets and a log of its own. Each of its steps is
repeated in a fresh machine, which must give the same effects and keep the
properties. Times are those of the nodes' clocks; see --slowdown.

Exit code: 0 if all properties hold, 1 if one is violated, 2 if one could not be
checked or a --fault never took effect.
";

/// Each node takes a process, five threads and up to 48 MiB of disk.
const NODES_MAX: u64 = 64;
/// The real time that a run takes, if its clocks can run slower for that.
const REAL_LENGTH: Duration = Duration::from_secs(5);
/// Clocks run faster than real ones only if a run would last longer than this.
const REAL_LENGTH_MAX: Duration = Duration::from_secs(14);
const SLOWDOWN_MAX: f64 = 50.0;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    run: RunOptions,
    /// The real seconds that a second of the nodes' clocks takes. The laboratory's timeouts assume
    /// that a message takes 1 ms at most [default: whatever makes the run last 5 to 14 s]
    #[arg(long, value_name = "FACTOR", value_parser = parse_slowdown)]
    slowdown: Option<f64>,
    /// Try this many consecutive seeds, and stop at the first violation. The output and the files
    /// are those of the last run
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
}

fn parse_slowdown(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|factor| (0.001..=10_000.0).contains(factor))
        .ok_or("expected a number from 0.001 to 10000")
}

pub fn run(Arguments { run: options, slowdown, runs }: &Arguments) -> Result<Exit, Failure> {
    let slowdown =
        |scenario: &Scenario| slowdown.unwrap_or_else(|| usual_slowdown(expected_length(scenario)));
    let mut scenario = scenario_of(options, None)?;
    announce(&scenario, slowdown(&scenario));
    let mut progress = Progress::new(&format!("live {}", scenario.entry.name()), runs.unwrap_or(1), None);
    let (mut done, mut inconclusive) = (0, Vec::new());
    let replayed = loop {
        let (replayed, seed) = (live_run(options, &scenario, slowdown(&scenario))?, scenario.plan.seed);
        let exit = options.exit(&scenario, &replayed);
        inconclusive.extend((exit == Exit::Partial).then(|| seed.to_string()));
        done += 1;
        if done == runs.unwrap_or(1) || !matches!(exit, Exit::Fine | Exit::Partial) {
            break replayed;
        }
        progress.show(done, &format!("seed {seed}"));
        scenario = scenario_of(options, Some(seed.wrapping_add(1)))?;
    };
    progress.clear();
    options.files.write(&scenario, &replayed)?;
    let repeated = report::number(replayed.run.exercised.count("node.real steps repeated"));
    let remark = format!(
        "{} real processes; {repeated} of their steps were repeated with the same effects\n",
        scenario.plan.nodes
    );
    let is_violated = options.exit(&scenario, &replayed) == Exit::Bad;
    let series = runs.map(|_| series(scenario.plan.seed, done, &inconclusive, is_violated));
    let exit = options.judge(&scenario, &replayed, ("live", &remark), series)?;
    Ok(if exit == Exit::Fine && !inconclusive.is_empty() { Exit::Partial } else { exit })
}

/// The summary of `runs` runs that end with the seed `last`, as text and as JSON.
fn series(last: u64, runs: u64, inconclusive: &[String], is_violated: bool) -> (String, serde_json::Value) {
    let (first, repeat) = (last.wrapping_sub(runs - 1), repeating(std::env::args_os(), last));
    let verdict = if is_violated { "the last one violates a property" } else { "no violation" };
    let mut text = match runs {
        1 => format!("\n1 run, seed {last}: {}\n", if is_violated { "a violation" } else { verdict }),
        _ => format!("\n{} runs, seeds {first} to {last}: {verdict}\n", report::number(runs)),
    };
    if !inconclusive.is_empty() {
        text += &report::fold(&format!("? inconclusive seeds: {}", inconclusive.join(", ")), 2);
    }
    if is_violated {
        text += &format!("Repeat it with the same plan; the real timing may differ:\n  {repeat}\n");
    }
    let json = serde_json::json!({
        "runs": runs, "first_seed": first.to_string(), "inconclusive_seeds": inconclusive, "repeat": repeat,
    });
    (text, json)
}

/// The command line with `--seed` in place of `--runs`.
fn repeating(arguments: impl Iterator<Item = std::ffi::OsString>, seed: u64) -> String {
    let mut words = arguments.skip(1).map(|word| word.to_string_lossy().into_owned());
    let mut kept = vec!["synod".to_owned()];
    while let Some(word) = words.next() {
        match word.split_once('=') {
            None if word == "--runs" || word == "--seed" => drop(words.next()),
            Some(("--runs" | "--seed", _)) => {}
            _ => kept.push(quoted(&word)),
        }
    }
    format!("{} --seed {seed}", kept.join(" "))
}

fn announce(Scenario { entry, plan, .. }: &Scenario, slowdown: f64) {
    if let Some(warning) = live::warning(entry.needs()) {
        note!("Warning: {warning}");
    }
    let seconds = (plan.safety.as_secs_f64() * slowdown).ceil();
    let heal = plan.heal.as_secs_f64() * slowdown;
    let then = if heal > 0.0 {
        format!(", and then until they make progress (at most {heal:.0} s)")
    } else {
        String::new()
    };
    note!("With --slowdown {slowdown}, {} processes run for {seconds:.0} s{then}", plan.nodes);
}

/// Makes one run, and writes its trace.
fn live_run(options: &RunOptions, scenario: &Scenario, slowdown: f64) -> Result<Replayed, Failure> {
    let Scenario { entry, settings, plan, .. } = scenario;
    let host = Processes::new(&["lab", "guest"], scenario.to_string())
        .map_err(|error| Failure::internal(format!("cannot prepare the processes: {error}")))?;
    let diagram = options.out.diagram(options.lines);
    let (wanted, trace) = options.files.prepare(ReplayOptions {
        moments_max: EVENTS_MAX,
        diagram,
        ..ReplayOptions::default()
    })?;
    let replayed =
        entry.live(plan.clone(), settings, &wanted, trace, (Box::new(host), slowdown)).map_err(|error| {
            match error {
                live::Error::Plan(error) => invalid_plan(error),
                live::Error::Fault(_) => Failure::usage(error.to_string()),
                error => Failure::internal(error.to_string()),
            }
        })?;
    if let Some(found) = replayed.run.found.as_ref().filter(|found| found.violation.property == HOST_FAILED) {
        return Err(Failure::internal(found.violation.sentence.clone()));
    }
    Ok(replayed)
}

fn scenario_of(options: &RunOptions, seed: Option<u64>) -> Result<Scenario, Failure> {
    let mut scenario = options.scenario_of(seed)?;
    if synod_lab::standalone::of(scenario.entry).is_none() {
        return Err(Failure::usage(
            "the database has a server of its own: `synod dev` runs a real cluster, and `synod check` judges its histories",
        ));
    }
    if scenario.plan.nodes > NODES_MAX {
        return Err(Failure::usage(format!(
            "a live run has at most {NODES_MAX} nodes, found {}",
            scenario.plan.nodes
        )));
    }
    if options.drawn {
        scenario
            .plan
            .faults
            .faults
            .retain(|fault| live::supports(&fault.what) || options.faults.contains(fault));
    }
    // Clocks that are read over a network may assume a shortest delay, and loopback has none.
    if scenario.settings.iter().any(|(name, _)| name == "min") && !scenario.settings.is_given("min") {
        scenario.settings.put("min", "0s").expect("no delay is the least that can be assumed");
    }
    // This run is not extended, so it must be long enough to show liveness.
    Ok(scenario.continued().unwrap_or(scenario))
}

/// The time of the last step of a simulated run, which includes the wait for progress.
fn expected_length(scenario: &Scenario) -> Duration {
    // The live run reports what is wrong with the plan.
    let Ok(replayed) = common::replay(scenario, &ReplayOptions::default()) else {
        return scenario.plan.safety;
    };
    let last_step =
        replayed.timeline().events().iter().rfind(|event| matches!(event.shown, Shown::Step { .. }));
    let length = match (&replayed.run.found, last_step) {
        (None, Some(step)) => step.time.since_start(),
        _ => replayed.run.simulated,
    };
    length.max(scenario.plan.safety)
}

/// With two significant digits, so that it can be read and typed.
fn usual_slowdown(length: Duration) -> f64 {
    let least = REAL_LENGTH_MAX.div_duration_f64(length).min(1.0);
    let exact = REAL_LENGTH.div_duration_f64(length).max(least).clamp(0.001, SLOWDOWN_MAX);
    format!("{exact:.1e}").parse().expect("a printed number can be parsed")
}

/// Runs one process of a live run.
pub fn guest() -> Result<Exit, Failure> {
    let ran = synod_live::guest(|launch, scenario| {
        let Scenario { entry, settings, plan, .. } = scenario.parse().map_err(|error| format!("{error}"))?;
        entry.program(&plan, &settings, launch).ok_or_else(|| live::Error::NoCodec.to_string())
    });
    ran.map(|()| Exit::Fine).map_err(|error| Failure::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_that_repeats_a_run_has_its_seed_and_no_series() {
        let words =
            ["/bin/synod", "lab", "live", "--runs", "9", "raft", "--seed=3", "--fault", "at 1s kill n1"];
        let repeat = super::repeating(words.into_iter().map(Into::into), 7);
        assert_eq!(repeat, "synod lab live raft --fault 'at 1s kill n1' --seed 7");
    }
}
