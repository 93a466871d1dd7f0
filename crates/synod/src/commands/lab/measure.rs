//! `synod lab measure`: runs an experiment with given parameters, or all experiments with the
//! parameters whose results are published.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_lab::catalogue;
use synod_lab::entry::{Experiment, Settings};
use synod_lab::measure::{Measure, MeasureError, Measurement, rows};
use synod_lab::report;

use super::common;
use super::output::{self, Terminal};
use super::progress::{Interrupt, Progress};
use crate::failure::{Exit, Failure};

const EXAMPLES: &str = "\
Examples:
  synod lab measure lamport-mutex-cost
  synod lab measure lamport-mutex-cost --set nodes=9 --runs 20 --seed 7 --json
  synod lab measure --all --markdown docs/numbers.md
  synod lab measure                            list the experiments

Exit code: 0 if every result is as expected, 1 if not, 2 after an interruption.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The experiment to run [default: list the experiments]
    experiment: Option<String>,
    /// Run every experiment with each set of parameters that has an expected result
    #[arg(long, conflicts_with_all = ["experiment", "set"])]
    all: bool,
    /// Set a parameter
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// The number of runs [default: depends on the experiment]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// The seed for all random choices [default: a new one each time]
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// The number of threads, which does not affect the result [default: one per core]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    threads: Option<u32>,
    /// Print one line of JSON for each measurement
    #[arg(long)]
    json: bool,
    /// Write the results and their expected values to a file, as Markdown tables
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    #[command(flatten)]
    out: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let jobs: Vec<(&'static Experiment, Settings)> = match &arguments.experiment {
        Some(name) => {
            let (_, experiment) = catalogue::experiment(name).map_err(Failure::usage)?;
            vec![(experiment, common::assign(Settings::of(experiment.parameters), &arguments.set)?)]
        }
        None if arguments.all => catalogue::experiments()
            .flat_map(|(_, experiment)| rows(experiment).map(move |settings| (experiment, settings)))
            .collect(),
        None => return list(arguments),
    };
    let seed = arguments.seed.unwrap_or_else(seed_from_clock);
    let interrupt = Interrupt::listen();
    let mut made = Vec::new();
    for (experiment, settings) in &jobs {
        let Some(measurement) = measure(arguments, experiment, settings, seed, &interrupt)? else {
            return Ok(Exit::Partial);
        };
        if arguments.json {
            output::print_json(&report::measure::json(&measurement))?;
        } else {
            arguments.out.print(&report::measure::measurement(&measurement))?;
        }
        made.push(measurement);
    }
    if let Some(file) = &arguments.markdown {
        output::write("--markdown", file, &report::measure::markdown(&made))?;
    }
    let missed = made.iter().filter(|measurement| !measurement.ok()).count();
    if arguments.all && !arguments.json {
        let text = match missed {
            0 => format!("\n✓ all {} measurements are as expected (seed {seed})\n", made.len()),
            missed => {
                format!("\n✗ {missed} of {} measurements are not as expected (seed {seed})\n", made.len())
            }
        };
        arguments.out.print(&text)?;
    }
    Ok(if missed == 0 { Exit::Fine } else { Exit::Bad })
}

/// Measures with a progress line. `None` if it was interrupted.
fn measure(
    arguments: &Arguments,
    experiment: &'static Experiment,
    settings: &Settings,
    seed: u64,
    interrupt: &Interrupt,
) -> Result<Option<Measurement>, Failure> {
    let progress = Mutex::new(Progress::new(&format!("measure {}", experiment.name), 1, None));
    let shown = |done: u64, of: u64| {
        let mut progress = progress.lock().expect("drawing the bar does not panic");
        progress.set_total(of);
        progress.show(done, "");
        !interrupt.came()
    };
    let threads = arguments.threads.unwrap_or(0) as usize;
    let measured = Measure { runs: arguments.runs, seed, threads, progress: &shown }.go(experiment, settings);
    progress.lock().expect("drawing the bar does not panic").clear();
    match measured {
        Ok(measurement) => Ok(Some(measurement)),
        Err(MeasureError::Ended) => Ok(None),
        Err(error @ MeasureError::Settings(_)) => Err(common::invalid(experiment.name)(error)),
        Err(error) => Err(Failure::internal(error.to_string())),
    }
}

/// A seed from the clock. It is printed, so that the measurement can be repeated.
fn seed_from_clock() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // 32 bits, which every JSON parser keeps exactly.
    (now.as_nanos() as u64 ^ u64::from(std::process::id()) << 20) & 0xffff_ffff
}

fn list(arguments: &Arguments) -> Result<Exit, Failure> {
    let mut text = String::new();
    for (entry, experiment) in catalogue::experiments() {
        text += &format!("{}  ({})\n", experiment.name, entry.name());
        text += &report::fold(&format!("  {}", experiment.sentence), 2);
    }
    arguments.out.print(&text)?;
    Ok(Exit::Fine)
}
