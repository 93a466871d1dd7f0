//! The commands `node` and `live` of a user's program.

use std::error::Error;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use synod_sim::live::HOST_FAILED;
use synod_sim::{Diagram, Fault, Plan, Standalone, Subject, TextWriter, World};

use crate::guest::guest;
use crate::node::NodeOptions;
use crate::processes::Processes;

#[derive(Debug, Parser)]
#[command(about = "Runs the machine as real processes", long_about = None)]
enum Command {
    /// Run one node, and take its commands from standard input
    Node(NodeOptions),
    /// Run a group of processes with the clients, and judge it
    Live {
        /// Add a fault, such as 'at 200ms kill n1 for 100ms'
        #[arg(long = "fault", value_name = "LINE")]
        faults: Vec<Fault>,
        /// Write every step to a file, for the Run page of `synod lab serve`
        #[arg(long, value_name = "FILE")]
        trace: Option<PathBuf>,
    },
    #[command(hide = true)]
    Guest,
}

/// Parses the program's arguments, and runs its command `node` or `live`. A live run follows `plan`
/// in real time, with the subject that `make` returns. The exit code is 0 if all is well, 1 if a
/// property is violated, and 2 if the run proves nothing or has failed.
pub fn main<S: Subject>(mechanism: &Standalone, plan: Plan, make: impl Fn(&Plan) -> S) -> ExitCode {
    let done = match Command::parse() {
        Command::Node(options) => options.run(mechanism).map(|()| 0).map_err(Into::into),
        Command::Live { faults, trace } => live(mechanism.name, with_faults(plan, faults), make, trace),
        Command::Guest => guest(|launch, scenario| {
            let faults = scenario.lines().map(str::parse).collect::<Result<_, _>>();
            let plan = with_faults(plan, faults.map_err(|error| format!("{error}"))?);
            launch.program(make(&plan)).ok_or_else(|| synod_sim::live::Error::NoCodec.to_string())
        })
        .map(|()| 0),
    };
    ExitCode::from(done.unwrap_or_else(|error| {
        let _ = writeln!(std::io::stderr(), "Error: {error}");
        2
    }))
}

/// Adds the faults that the plan lacks. They are injected even if the machine forbids them.
fn with_faults(mut plan: Plan, mut faults: Vec<Fault>) -> Plan {
    faults.retain(|fault| !plan.faults.faults.contains(fault));
    plan.break_assumptions |= !faults.is_empty();
    plan.faults.faults.extend(faults);
    plan
}

fn live<S: Subject>(
    name: &str,
    plan: Plan,
    make: impl Fn(&Plan) -> S,
    trace: Option<PathBuf>,
) -> Result<u8, Box<dyn Error>> {
    let scenario: Vec<_> = plan.faults.faults.iter().map(ToString::to_string).collect();
    let host = Box::new(Processes::new(&["guest"], scenario.join("\n"))?);
    let mut world = World::live(plan.clone(), make(&plan), host, 1.0)?;
    world.keep(20_000);
    if let Some(file) = trace {
        let out =
            std::fs::File::create(&file).map_err(|error| format!("--trace {}: {error}", file.display()))?;
        world.trace_to(name, Box::new(TextWriter::new(BufWriter::new(out))))?;
    }
    let run = world.run();
    let idle =
        run.exercised.idle_faults().first().map(|index| format!("`{}` never took effect", scenario[*index]));
    let (verdict, code) = match (run.found, run.vacuous.or(idle)) {
        (Some(found), _) if found.violation.property == HOST_FAILED => {
            return Err(found.violation.sentence.into());
        }
        (Some(found), _) => (format!("✗ {}", found.violation), 1),
        (None, Some(reason)) => (format!("? inconclusive: {reason}"), 2),
        (None, None) => {
            (format!("✓ nothing found in {} steps of {} real processes", run.records, plan.nodes), 0)
        }
    };
    writeln!(
        std::io::stdout(),
        "{}\n{verdict}",
        world.draw(&Diagram { lines_max: 24, ..Diagram::default() })
    )?;
    Ok(code)
}
