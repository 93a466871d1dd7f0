//! Output that the commands share: text, JSON, and the files that describe a run.

use std::fmt::Display;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use synod_cli_support::{Failure, note, printable};
use synod_lab::entry::Entry;
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::scenario::{Scenario, build};
use synod_lab::{catalogue, export, report};
use synod_sim::{Diagram, Found, TextWriter};

use super::common::{invalid, invalid_plan};

/// How text is printed.
#[derive(Debug, Default, clap::Args)]
pub struct Terminal {
    /// Print only ASCII characters
    #[arg(long)]
    ascii: bool,
}

impl Terminal {
    pub fn print(&self, text: &str) -> Result<(), Failure> {
        let text = if self.ascii { &report::ascii(text) } else { text };
        Ok(std::io::stdout().lock().write_all(printable(text).as_bytes())?)
    }

    /// The layout of a diagram of at most `lines` lines.
    pub fn diagram(&self, lines: u16) -> Diagram {
        let (columns_max, lines_max) = (report::COLUMNS_MAX, lines.into());
        Diagram { columns_max, lines_max, ascii: self.ascii, ..Diagram::default() }
    }
}

/// Prints text as it is, apart from control characters.
pub fn print(text: &str) -> Result<(), Failure> {
    Terminal::default().print(text)
}

/// Prints a JSON document on one line.
pub fn print_json(document: &Value) -> Result<(), Failure> {
    print(&format!("{document}\n"))
}

/// A violation in JSON.
pub fn violation(found: &Found) -> Value {
    json!({
        "property": found.violation.property,
        "sentence": found.violation.sentence,
        "nodes": found.violation.nodes.iter().map(|node| node.0).collect::<Vec<_>>(),
        "time_seconds": found.time.since_start().as_secs_f64(),
        "record": found.record,
    })
}

/// Writes the file that `flag` names.
pub fn write(flag: &str, file: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(file, text).map_err(unwritable(flag, file))
}

fn unwritable(flag: &str, file: &Path) -> impl FnOnce(std::io::Error) -> Failure {
    invalid(format!("{flag} {}", file.display()))
}

type Trace = Box<dyn std::fmt::Write>;

/// The files that a run can be written to.
#[derive(Debug, clap::Args)]
pub struct RunFiles {
    /// Write every step, message and fault to a file, as JSON lines
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Write the run in another format: svg, mermaid, shiviz or perfetto
    #[arg(long, num_args = 2, value_names = ["FORMAT", "FILE"])]
    export: Vec<String>,
    /// Write the clients' requests and responses to a file for `synod check`
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

impl RunFiles {
    /// Runs the scenario and writes its trace. Keeps at least what `options` and the other files
    /// need.
    pub fn replay(&self, scenario: &Scenario, options: ReplayOptions) -> Result<Replayed, Failure> {
        let (options, trace) = self.prepare(options)?;
        let Scenario { entry, settings, plan, .. } = scenario;
        entry.replay(plan.clone(), settings, &options, trace).map_err(invalid_plan)
    }

    /// Adds what the files need to the options, and creates the file of the trace.
    pub fn prepare(&self, mut options: ReplayOptions) -> Result<(ReplayOptions, Option<Trace>), Failure> {
        options.history = self.history.is_some();
        if !self.export.is_empty() {
            (options.moments_max, options.states) = (usize::MAX, true);
        }
        let mut trace: Option<Trace> = None;
        if let Some(file) = &self.trace {
            let out = File::create(file).map_err(unwritable("--trace", file))?;
            trace = Some(Box::new(TextWriter::new(BufWriter::new(out))));
        }
        Ok((options, trace))
    }

    /// Writes the export and the history.
    pub fn write(&self, scenario: &Scenario, replayed: &Replayed) -> Result<(), Failure> {
        if let [format, file] = &self.export[..] {
            let title = format!("{}, seed {}, synod {}", scenario.entry.name(), scenario.plan.seed, build());
            let format = export::Form::named(format).map_err(invalid("--export"))?;
            let text = export::export(format, replayed.timeline(), &title).map_err(invalid("--export"))?;
            write("--export", file.as_ref(), &text)?;
            note!("{} written to {file}", format.name());
        }
        self.history.as_ref().map_or(Ok(()), |file| write_history(file, scenario, replayed))
    }
}

/// The error of `--history` for a mechanism that cannot record one.
pub fn no_history(entry: &'static dyn Entry, reason: impl Display) -> Failure {
    let others = catalogue::ENTRIES.iter().filter(|other| other.has_history());
    let others: Vec<&str> = others.map(|other| other.name()).collect();
    Failure::usage(format!(
        "--history: {} records no history, because {reason}. These mechanisms record one: {}",
        entry.name(),
        others.join(", ")
    ))
}

/// Writes the clients' requests and responses to a file.
pub fn write_history(file: &Path, scenario: &Scenario, replayed: &Replayed) -> Result<(), Failure> {
    let Scenario { entry, settings, plan, .. } = scenario;
    let Some(history) = &replayed.history else { return Ok(()) };
    let history = history.as_ref().map_err(|reason| no_history(*entry, reason))?;
    let weakness = settings.weakness().map_or(String::new(), |shown| format!(", weakness {}", shown.name));
    let source = format!("synod lab {}, mechanism {}, seed {}{weakness}", build(), entry.name(), plan.seed);
    File::create(file)
        .and_then(|out| history.write(BufWriter::new(out), plan, &source))
        .map_err(unwritable("--history", file))?;
    let (count, object, seed) = (history.len(), history.object(), plan.seed);
    note!("history of {count} operations ({object}, seed {seed}) written to {}", file.display());
    Ok(())
}
