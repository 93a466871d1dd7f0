//! The command `synod check`, which checks whether a history is consistent, and explains why not.
//! This crate only serves the program `synod`, and offers no API.
//!
//! `synod_check` parses, checks and draws. This crate adds files, the clock, threads and the
//! terminal.

mod files;
mod models;

use std::io::{self, IsTerminal as _, Write as _};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use synod_check::format::{Log, Object};
use synod_check::judge::{Answer, Models, Question, Worst, judge, report};
use synod_check::linearizability::{Effort, Limits, TimeLimit};
use synod_check::page::{self, Picture};
use synod_check_pages::{document, initial_value, summary};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure, note, printable};

use models::{ModelArgument, ModelParser};
pub use synod_check_pages::mount;

/// Width of a report.
const COLUMNS: usize = 80;
/// Most configurations of the search at one time. Each takes some hundred bytes, per thread.
const CONFIGURATIONS_MAX: usize = 2_000_000;

/// A history, the models to check it against, and the forms of the result.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The history, in a format that is detected, or "-" for standard input. For etcd's robustness
    /// tests: the folder of a report, or the operations.json of each client
    #[arg(required = true)]
    file: Vec<PathBuf>,
    /// The consistency models to check, or "all" [default: linearizable; for transactions,
    /// strict-serializable]
    #[arg(long = "model", value_name = "MODEL", value_delimiter = ',', value_parser = ModelParser)]
    #[arg(hide_possible_values = true)]
    models: Vec<ModelArgument>,
    /// The kind of object that the operations act on [default: inferred from the operations]
    #[arg(long, value_name = "OBJECT", value_parser = PossibleValuesParser::new(Object::ALL.map(Object::name)))]
    spec: Option<String>,
    /// The value of the object before the first operation: a number, a string or nil
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    initial: Option<String>,
    /// Give up after this time, and report the result as unknown
    #[arg(long, default_value = "1m", value_parser = duration::parse, value_name = "TIME")]
    time_limit: Duration,
    /// Number of threads. More threads help if the history has many keys [default: one per CPU]
    #[arg(long, value_name = "N")]
    threads: Option<NonZeroUsize>,
    /// Print the result as one JSON document (schema synod-check/1)
    #[arg(long)]
    json: bool,
    /// Write a self-contained web page that shows the history
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Write a picture of the history. For a long history it shows only the part with the problem
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
}

/// Checks the history. The exit code says whether it satisfies the models.
pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let paths = &arguments.file;
    if paths.is_empty() {
        return Err(Failure::usage("expected a history file, `perf` or `datascale`"));
    }
    let (mut log, name) = (files::read(paths)?, files::name(paths));
    log.header.initial = arguments.initial.as_deref().map(initial_value).or(log.header.initial);
    let began = Instant::now();
    let elapsed = || began.elapsed();
    let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let effort = Effort {
        limits: Limits { steps_max: u64::MAX, configurations_max: CONFIGURATIONS_MAX },
        time: Some(TimeLimit { time_max: arguments.time_limit, elapsed: &elapsed }),
        threads: arguments.threads.unwrap_or(cores),
    };
    let question = Question {
        models: models(&arguments.models),
        object: arguments.spec.as_deref().and_then(|name| name.parse().ok()),
        effort,
        wants_order: arguments.html.is_some() || arguments.svg.is_some(),
    };
    let what = format!("Checking {} operations", log.operations.len());
    let answer = show_time(&what, || judge(&log, &question));
    let answer = answer.map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    let took = began.elapsed();
    let text = report(&log, &answer, COLUMNS);
    draw(arguments, &name, &log, &answer, &text)?;
    if arguments.json {
        let mut out = io::stdout().lock();
        writeln!(out, "{}", printable(&document(&name, &log, &answer, took).to_string()))?;
    } else {
        print(&log, &answer, &text, took)?;
    }
    Ok(match answer.worst() {
        Worst::Kept => Exit::Fine,
        Worst::Broken => Exit::Bad,
        Worst::Unknown => Exit::Partial,
    })
}

fn models(asked: &[ModelArgument]) -> Models {
    if asked.is_empty() {
        return Models::Usual;
    }
    let mut models = Vec::new();
    for asked in asked {
        match asked {
            ModelArgument::All => return Models::All,
            ModelArgument::One(model) if models.contains(model) => {}
            ModelArgument::One(model) => models.push(*model),
        }
    }
    Models::These(models)
}

/// Writes the requested page and picture.
fn draw(arguments: &Arguments, name: &str, log: &Log, answer: &Answer, text: &str) -> Result<(), Failure> {
    if arguments.html.is_none() && arguments.svg.is_none() {
        return Ok(());
    }
    let title = format!("{name}: {}", summary(log, answer));
    let picture = Picture::new(log, answer, &title, text);
    for (target, content) in [
        (&arguments.html, page::html as fn(&Picture) -> String),
        (&arguments.svg, page::svg as fn(&Picture) -> String),
    ] {
        let Some(target) = target else { continue };
        std::fs::write(target, content(&picture))
            .map_err(|error| Failure::internal(format!("cannot write {}: {error}", target.display())))?;
        note!("Wrote {}", target.display());
    }
    Ok(())
}

fn print(log: &Log, answer: &Answer, text: &str, took: Duration) -> Result<(), Failure> {
    let is_coloured = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let mut out = io::stdout().lock();
    for line in text.lines() {
        match line.split_once(':').filter(|_| is_coloured) {
            Some((head @ "Kept", rest)) => writeln!(out, "\x1b[1;32m{head}\x1b[0m:{rest}")?,
            Some((head @ "Broken", rest)) => writeln!(out, "\x1b[1;31m{head}\x1b[0m:{rest}")?,
            Some((head @ "Unknown", rest)) => writeln!(out, "\x1b[1;33m{head}\x1b[0m:{rest}")?,
            _ => writeln!(out, "{line}")?,
        }
    }
    note!("({}, {}; {:.1?})", summary(log, answer), log.notation(), took);
    Ok(())
}
