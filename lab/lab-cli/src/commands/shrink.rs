//! `synod lab shrink`: makes a saved run as small as possible while it still violates the same
//! property.

use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure, note};
use synod_lab::replay::ReplayOptions;
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_lab::shrink::{Shrunk, TRIES_MAX, shrink};
use synod_sim::Diagram;

use super::common;
use super::output::{self, Terminal};
use super::progress::{Interrupt, Progress};

const EXAMPLES: &str = "\
Examples:
  synod lab shrink sim-findings/raft/raft-428.toml
  synod lab shrink found.toml --out small.toml

Exit code: 0 if the run was shrunk, 2 if it violates no property in this build.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The file of a saved run
    #[arg(value_name = "SAVED")]
    file: PathBuf,
    /// The file for the shrunk run [default: NAME-small.toml beside the original]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The maximum height of the diagram
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u16).range(5..))]
    lines: u16,
    #[command(flatten)]
    terminal: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let scenario = common::read(&arguments.file)?;
    let interrupt = Interrupt::listen();
    let Some((shrunk, small)) = shrunk(&scenario, &interrupt)? else {
        note!("Note: the run violates no property in this build");
        return Ok(Exit::Partial);
    };
    let (text, small) = explain(&small, &shrunk, arguments.terminal.diagram(arguments.lines))?;
    let out = arguments.out.clone().unwrap_or_else(|| beside(&arguments.file));
    output::write("--out", &out, &small.to_string())?;
    arguments
        .terminal
        .print(&format!("{text}\nsaved: {0}\nreplay: synod lab replay {0}\n", out.display()))?;
    Ok(Exit::Fine)
}

/// Shrinks a run with a progress line.
pub fn shrunk(scenario: &Scenario, interrupt: &Interrupt) -> Result<Option<(Shrunk, Scenario)>, Failure> {
    let mut progress = Progress::new(&format!("shrink {}", scenario.entry.name()), TRIES_MAX, None);
    let shrunk = shrink(scenario, &mut |tries, plan, run| {
        let faults = plan.faults.faults.len();
        progress.show(tries, &format!("{faults} faults, {} nodes, {} records", plan.nodes, run.records));
        !interrupt.came()
    });
    progress.clear();
    shrunk.map_err(common::invalid_plan)
}

/// Describes a shrunk run: the savings, the diagram and the proof. Also returns the scenario with
/// its result.
pub fn explain(small: &Scenario, shrunk: &Shrunk, diagram: Diagram) -> Result<(String, Scenario), Failure> {
    let (text, small) = describe(small, shrunk.after.faults, "remaining faults", diagram)?;
    Ok((report::run::shrunk(shrunk) + &text, small))
}

/// The faults of a short run under a heading, its diagram and its proof, and the scenario with its
/// result. The number of `faults` includes the messages that are lost at random.
pub fn describe(
    small: &Scenario,
    faults: usize,
    heading: &str,
    diagram: Diagram,
) -> Result<(String, Scenario), Failure> {
    let replayed = common::replay(small, &ReplayOptions { diagram, ..ReplayOptions::whole() })?;
    let mut text = String::new();
    if faults > 0 {
        text += &format!("\n{heading}\n");
        small.plan.faults.faults.iter().for_each(|fault| text += &report::fold(&format!("  {fault}"), 6));
    }
    match faults - small.plan.faults.faults.len() {
        0 => {}
        1 => text += "  1 message that is lost at random\n",
        lost => text += &format!("  {lost} messages that are lost at random\n"),
    }
    text += &format!("\n{}{}\n", replayed.picture, report::entry::notation(small.entry));
    if let Some(found) = &replayed.run.found {
        text += &report::run::proof(found, &replayed.timeline().proof(&found.violation));
    }
    Ok((text, small.clone().with_result(&replayed.run, replayed.marks)))
}

fn beside(file: &Path) -> PathBuf {
    let stem = file.file_stem().map_or_else(|| "run".into(), std::ffi::OsStr::to_string_lossy);
    file.with_file_name(format!("{stem}-small.toml"))
}
