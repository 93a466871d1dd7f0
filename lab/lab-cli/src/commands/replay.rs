//! `synod lab replay`: repeats a saved run or a seed, with a diagram of its last events, or with
//! the nodes' states at one event.

use std::path::Path;

use synod_cli_support::{Exit, Failure, note};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::scenario::Scenario;
use synod_lab::{diff, report};

use super::common;
use super::output::{RunFiles, Terminal};

const EXAMPLES: &str = "\
Examples:
  synod lab replay sim-findings/raft/raft-428.toml
  synod lab replay 428 --mechanism database
  synod lab replay found.toml --at e42            show the states at event 42
  synod lab replay found.toml --trace out.jsonl   write every step as JSON
  synod lab replay found.toml --history h.jsonl && synod check h.jsonl

Exit code: 0 if no property is violated, 1 if one is, 70 if the run is not
deterministic.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The file of a saved run, or a seed
    #[arg(value_name = "SAVED|SEED")]
    run: String,
    /// The mechanism to run, if you give a seed
    #[arg(long, alias = "scenario", value_name = "NAME", default_value = "database")]
    mechanism: String,
    #[command(flatten)]
    chosen: common::MechanismOptions,
    /// Show the states of all nodes at this event
    #[arg(long, value_name = "EVENT", value_parser = parse_event)]
    at: Option<u64>,
    #[command(flatten)]
    files: RunFiles,
    /// The maximum height of the diagram
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = clap::value_parser!(u16).range(5..))]
    lines: u16,
    #[command(flatten)]
    out: Terminal,
    /// List the planned faults
    #[arg(long)]
    faults: bool,
}

fn parse_event(name: &str) -> Result<u64, String> {
    let number = name.strip_prefix('e').unwrap_or(name).parse();
    number.map_err(|_| format!("expected an event such as e42, found `{name}`"))
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let scenario = scenario(arguments)?;
    let states = arguments.at.is_some();
    let options = ReplayOptions {
        diagram: arguments.out.diagram(arguments.lines),
        moments_max: if states { usize::MAX } else { 10 * usize::from(arguments.lines) },
        states,
        marks: scenario.saved.as_ref().map(|saved| saved.marks.clone()).unwrap_or_default(),
        ..ReplayOptions::default()
    };
    let replayed = arguments.files.replay(&scenario, options)?;
    arguments.files.write(&scenario, &replayed)?;
    let text = match arguments.at {
        Some(event) => diff::moment(replayed.timeline(), event).ok_or_else(|| {
            Failure::usage(format!(
                "--at e{event}: the run has the events e0 to e{}",
                replayed.run.records.saturating_sub(1)
            ))
        })?,
        None => summary(arguments, &scenario, &replayed),
    };
    arguments.out.print(&text)?;
    compare(&scenario, &replayed);
    Ok(match (replayed.same, &replayed.run.found) {
        (false, _) => Exit::Internal,
        (true, Some(_)) => Exit::Bad,
        (true, None) => Exit::Fine,
    })
}

fn scenario(arguments: &Arguments) -> Result<Scenario, Failure> {
    match arguments.run.parse::<u64>() {
        Err(_) if common::is_file(&arguments.run) || Path::new(&arguments.run).exists() => {
            common::read(Path::new(&arguments.run))
        }
        Err(_) => {
            Err(Failure::usage(format!("{}: expected a seed or the file of a saved run", arguments.run)))
        }
        Ok(seed) => {
            let entry = common::entry_of(&arguments.mechanism)?;
            let settings = arguments.chosen.settings(entry)?;
            let plan = entry.plan(seed, &settings);
            Ok(Scenario::new(entry, settings, plan))
        }
    }
}

/// Notes differences between a saved run and this build's run.
fn compare(scenario: &Scenario, replayed: &Replayed) {
    let Some(saved) = &scenario.saved else { return };
    if let Some(parting) = replayed.parting {
        note!("Note: {}", report::run::parting(&saved.build, parting));
    }
    let found = replayed.run.found.as_ref().map(|found| &found.violation.property);
    match (&saved.property, found) {
        (Some(saved_property), Some(found)) if saved_property != found => {
            note!("Note: build {} found a violation of {saved_property}", saved.build);
        }
        (Some(saved_property), None) => {
            note!("Note: build {} found a violation of {saved_property}; this build finds none", saved.build)
        }
        _ => {}
    }
}

fn summary(arguments: &Arguments, scenario: &Scenario, replayed: &Replayed) -> String {
    let Replayed { run, again, same, picture, .. } = replayed;
    let mut text = report::run::head(scenario, run, "replay");
    text += &if *same {
        format!("fingerprint {:016x}, identical when repeated\n", run.fingerprint)
    } else {
        format!("✗ fingerprint {:016x}, but {again:016x} when repeated\n", run.fingerprint)
    };
    if arguments.faults {
        text += "\nplanned faults\n";
        for fault in &scenario.plan.faults.faults {
            text += &report::fold(&format!("  {fault}"), 6);
        }
    }
    text += &format!("\n{picture}{}\n", report::entry::notation(scenario.entry));
    text += &match &run.found {
        Some(found) => {
            let proof = replayed.timeline().proof(&found.violation);
            report::violation(run, found, scenario.plan.nodes)
                + &proof.iter().map(|event| report::fold(&format!("    {event}"), 8)).collect::<String>()
        }
        None => "✓ no property is violated\n".to_owned(),
    };
    text
}
