//! `synod lab diff`: finds the first difference between two runs.

use std::path::Path;

use synod_cli_support::{Exit, Failure};
use synod_lab::diff::diff;
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::scenario::Scenario;

use super::common;
use super::output::Terminal;

const EXAMPLES: &str = "\
Examples:
  synod lab diff one.toml other.toml
  synod lab diff lamport-mutex:1 lamport-mutex:2     compare two seeds

Exit code: 0 if the runs are identical, 1 if they differ.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The first run: a scenario file, or NAME:SEED
    #[arg(value_name = "RUN")]
    one: String,
    /// The second run
    #[arg(value_name = "RUN")]
    other: String,
    #[command(flatten)]
    out: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let (one, other) = (replay(&arguments.one)?, replay(&arguments.other)?);
    let names = (arguments.one.as_str(), arguments.other.as_str());
    if let Some(text) = diff(one.timeline(), other.timeline(), names) {
        arguments.out.print(&text)?;
        return Ok(Exit::Bad);
    }
    let synod_sim::Run { records, fingerprint, .. } = one.run;
    arguments.out.print(&format!("all {records} records are identical, fingerprint {fingerprint:016x}\n"))?;
    Ok(Exit::Fine)
}

fn replay(run: &str) -> Result<Replayed, Failure> {
    let scenario = match run.rsplit_once(':').filter(|_| !common::is_file(run)) {
        Some((name, seed)) => {
            let entry = common::entry_of(name)?;
            let seed = seed
                .parse()
                .map_err(|_| Failure::usage(format!("{run}: expected NAME:SEED, found `{seed}`")))?;
            Scenario::new(entry, entry.settings(), entry.story(seed, &entry.settings()))
        }
        None => common::read(Path::new(run))?,
    };
    common::replay(&scenario, &ReplayOptions::whole())
}
