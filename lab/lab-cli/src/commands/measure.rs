//! `synod lab measure`: runs an experiment with given parameters, or all experiments with the
//! parameters whose results are published.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_cli_support::{Exit, Failure};
use synod_lab::entry::{Experiment, Settings};
use synod_lab::measure::{Measure, MeasureError, Measurement, rows};
use synod_lab::{catalogue, report};

use super::common;
use super::output::{self, Terminal};
use super::progress::{Interrupt, Progress};

const EXAMPLES: &str = "\
Examples:
  synod lab measure lamport-mutex-cost
  synod lab measure lamport-mutex-cost --set nodes=9 --runs 20 --seed 7 --json
  synod lab measure --all --markdown docs/reference/numbers.md
  synod lab measure lost-writes --markdown docs/reference/numbers.md
  synod lab measure                            list the experiments

Exit code: 0 if every result is as expected, 1 if not, 2 if the runs were cut
off or too few for a result, or after an interruption.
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
    /// Write the results and their expected values to a file, as Markdown tables. With an
    /// experiment, only its section of the file is replaced: by all its known sets of parameters,
    /// or by --set
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    #[command(flatten)]
    out: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let jobs: Vec<(&'static Experiment, Settings)> = match &arguments.experiment {
        Some(name) => {
            let (_, experiment) = catalogue::experiment(name).map_err(Failure::usage)?;
            if arguments.markdown.is_some() && arguments.set.is_empty() {
                rows(experiment).map(|settings| (experiment, settings)).collect()
            } else {
                vec![(experiment, common::assign(Settings::of(experiment.parameters), &arguments.set)?)]
            }
        }
        None if arguments.all => catalogue::experiments()
            .flat_map(|(_, experiment)| rows(experiment).map(move |settings| (experiment, settings)))
            .collect(),
        None => return list(arguments),
    };
    let old_page = arguments.markdown.as_deref().filter(|_| !arguments.all);
    // A wrong file is refused before the measurements, which may take minutes.
    old_page.map(|file| renewed(file, &[])).transpose()?;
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
        let page = if arguments.all { report::measure::markdown(&made) } else { renewed(file, &made)? };
        output::write("--markdown", file, &page)?;
    }
    let missed = made.iter().filter(|measurement| measurement.misses()).count();
    let open = made.iter().filter(|measurement| !measurement.ok()).count() - missed;
    if made.len() > 1 && !arguments.json {
        let text = match (missed, open, made.len()) {
            (0, 0, all) => format!("✓ all {all} measurements are as expected"),
            (0, _, all) => format!("? {open} of {all} measurements have a figure without a result"),
            (_, _, all) => format!("✗ {missed} of {all} measurements are not as expected"),
        };
        arguments.out.print(&format!("\n{text} (seed {seed})\n"))?;
    }
    // A known row is judged by its expected figures alone.
    let is_cut_off = made.iter().any(|Measurement { figures, .. }| {
        figures.iter().all(|figure| figure.expected.is_none())
            && figures.iter().any(|figure| figure.measured.is_cut_off())
    });
    Ok(match missed {
        0 if open > 0 || is_cut_off => Exit::Partial,
        0 => Exit::Fine,
        _ => Exit::Bad,
    })
}

/// The size of the largest page whose sections are replaced.
const PAGE_BYTES_MAX: u64 = 16 << 20;

/// The page in a file with the sections of these measurements replaced, or a new page.
fn renewed(file: &Path, made: &[Measurement]) -> Result<String, Failure> {
    let flag = format!("--markdown {}", file.display());
    // A device such as /dev/stdout has no page to read.
    let old = if file.is_file() {
        synod_cli_support::input::read_file(file, "a page", PAGE_BYTES_MAX)
    } else {
        Ok(Vec::new())
    };
    let old = String::from_utf8(old.map_err(common::invalid(&flag))?).map_err(common::invalid(&flag))?;
    if old.trim().is_empty() {
        return Ok(report::measure::markdown(made));
    }
    let problem = "expected a page that this command wrote, found other text; name a new file";
    report::measure::renewed(&old, made).ok_or_else(|| common::invalid(&flag)(problem))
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
