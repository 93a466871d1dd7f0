//! `synod lab test`: runs a node in any language under one of Maelstrom's workloads.

mod settings;

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use synod_cli_support::{Exit, Failure};
use synod_external::{MAELSTROM, Program, Recording, Trial};
use synod_lab::report::{self, fold, number};
use synod_lab::suggest;
use synod_web::Site;

use super::external::{Failed, Pages, Served, quoted, save};
use super::progress::Progress;
use super::{common, output, serve};

const EXAMPLES: &str = "\
Examples:
  synod lab test echo ./my-node
  synod lab test broadcast node.py --nodes 25 --rate 100 --latency 100
  synod lab test lin-kv ./raft --faults partition,pause --time-limit 60
  synod lab test g-set java -- -jar node.jar
  synod lab new my-node --language python    create a node for simulated time

The node reads and prints one JSON message per line, as Maelstrom's nodes do. It
runs in real time, unless its reply to `init` says that it takes its timers and
its disk from the simulator. Where defaults differ, the real one comes first.

Exit code: 0 if no property was violated, 1 if one was, 2 if the test is
inconclusive.
";

/// The usual number of seeds in simulated time.
const RUNS: u64 = 100;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// echo, unique-ids, broadcast, g-set, g-counter, pn-counter, lin-kv, kafka, txn-list-append or
    /// txn-rw-register
    #[arg(value_name = "WORKLOAD")]
    workload: String,
    /// The node: an executable file, a script in Python, JavaScript or Ruby, or a command
    #[arg(value_name = "PROGRAM")]
    program: PathBuf,
    /// The program's arguments; put `--` before them if one begins with a hyphen
    #[arg(value_name = "ARGUMENT")]
    arguments: Vec<OsString>,
    #[command(flatten)]
    settings: settings::Settings,
    /// The first seed. In real time it chooses only the requests and the faults
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// The number of seeds to try in simulated time [default: 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// The directory for the trace, the history and the logs [default: sim-findings/WORKLOAD]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print JSON (schema synod-lab-test/1)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pages: Pages,
}

/// The result of a test.
struct Tested {
    /// The failed run, or else the first.
    recording: Recording,
    /// The seed that has failed in simulated time.
    seed: Option<u64>,
    runs: u64,
    steps_per_second: Option<f64>,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let unknown = || {
        Failure::usage(suggest::unknown("workload", &arguments.workload, MAELSTROM.iter().map(|it| it.name)))
    };
    let workload =
        MAELSTROM.iter().find(|workload| workload.name == arguments.workload).ok_or_else(unknown)?;
    let words = Program::command(&arguments.program, &arguments.arguments)
        .map_err(common::invalid(arguments.program.display()))?;
    let (nodes, has_zero) = arguments.settings.nodes();
    let program = match Program::probe(words, nodes, has_zero) {
        Ok(program) => Arc::new(program),
        Err(trouble) => {
            let failed = Failed::at_start(trouble);
            let document = json!({ "schema": "synod-lab-test/1", "workload": workload.name, "verdict": "violated", "failure": failed });
            if arguments.json {
                output::print_json(&document)?
            } else {
                output::print(&failed.text())?
            }
            return Ok(Exit::Bad);
        }
    };
    let trial = Trial { setup: arguments.settings.setup(workload, program.is_simulated())?, program };
    let folder = arguments.out.clone().unwrap_or_else(|| Path::new(super::hunt::FOLDER).join(workload.name));
    let file = folder.join("trace.jsonl");
    // A directory that cannot be written is reported before the work.
    let opened =
        std::fs::create_dir_all(&folder).and_then(|()| File::options().create(true).append(true).open(&file));
    opened.map_err(common::invalid(format!("--out: cannot write {}", file.display())))?;
    let tested = if trial.setup.is_simulated {
        simulate(&trial, arguments)?
    } else {
        in_real_time(&trial, arguments, &folder)?
    };
    let recording = &tested.recording;
    save(&file, &recording.trace)?;
    recording.history.iter().try_for_each(|history| save(&folder.join("history.jsonl"), history))?;
    let failed = Failed::of(recording, tested.seed, &file, &arguments.pages);
    let (verdict, exit) = match (&failed, &recording.doubt) {
        (Some(_), _) => ("violated", Exit::Bad),
        (None, Some(_)) => ("inconclusive", Exit::Partial),
        (None, None) => ("clean", Exit::Fine),
    };
    if arguments.json {
        output::print_json(&json!({
            "schema": "synod-lab-test/1", "workload": workload.name, "simulated": trial.setup.is_simulated, "nodes": nodes,
            "seed": arguments.seed.to_string(), "runs": tested.runs, "steps_per_second": tested.steps_per_second,
            "verdict": verdict, "reason": recording.doubt.as_ref().filter(|_| failed.is_none()), "failure": failed,
            "figures": recording.figures.iter().copied().collect::<std::collections::BTreeMap<_, _>>(),
        }))?;
    } else {
        output::print(&text(&trial, &tested, failed.as_ref(), &folder))?;
    }
    if arguments.pages.serve && trial.setup.is_simulated {
        Served(vec![(String::new(), trial, tested.recording.plan)]).serve(&arguments.pages)?;
    } else if arguments.pages.serve {
        let site = Site::new();
        let id = site.runs().import(tested.recording.trace).map_err(common::invalid(file.display()))?;
        serve::host(arguments.pages.listen, site, &[(String::new(), format!("/lab/run#r={id}"))])?;
    }
    Ok(exit)
}

fn simulate(trial: &Trial, arguments: &Arguments) -> Result<Tested, Failure> {
    let runs = arguments.runs.unwrap_or(RUNS);
    let mut progress = Progress::new(&format!("test {}", arguments.workload), runs, None);
    let hunted = trial
        .hunt(arguments.seed, runs, &mut |hunted| progress.show(hunted.runs, ""))
        .map_err(common::invalid_plan)?;
    let steps_per_second =
        hunted.failure.is_none().then(|| hunted.steps as f64 / progress.took().as_secs_f64());
    let recording = match &hunted.failure {
        Some((seed, violation)) => {
            trial.explain(*seed, violation, &mut || progress.show_stage("shrinking a failed run"))
        }
        None => trial.record(&trial.setup.plan(arguments.seed)),
    };
    progress.clear();
    let recording = Recording { doubt: hunted.doubt(), ..recording.map_err(common::invalid_plan)? };
    Ok(Tested { recording, seed: hunted.failure.map(|(seed, _)| seed), runs: hunted.runs, steps_per_second })
}

fn in_real_time(trial: &Trial, arguments: &Arguments, folder: &Path) -> Result<Tested, Failure> {
    if arguments.runs.is_some_and(|runs| runs > 1) {
        return Err(Failure::usage(
            "--runs: this node runs in real time, and so only once; give it a longer --time-limit",
        ));
    }
    // The nodes append to their logs, also after a restart.
    (0..=synod_external::NODES_MAX)
        .for_each(|node| drop(std::fs::remove_file(folder.join(format!("n{node}.log")))));
    let mut progress = Progress::new(&format!("test {}", arguments.workload), 1, None);
    let mut show = |now: Duration| match trial.setup.length.checked_sub(now) {
        Some(_) if now.is_zero() => progress.show_stage("the nodes start"),
        Some(left) => progress.show_stage(&format!("{} s of requests left", left.as_secs())),
        None => progress.show_stage("the nodes recover"),
    };
    let recording = trial.in_real_time(&trial.setup.plan(arguments.seed), folder, &mut show);
    progress.clear();
    Ok(Tested {
        recording: recording.map_err(common::invalid_plan)?,
        seed: None,
        runs: 1,
        steps_per_second: None,
    })
}

fn text(trial: &Trial, tested: &Tested, failed: Option<&Failed>, folder: &Path) -> String {
    let (setup, recording) = (&trial.setup, &tested.recording);
    let how = match tested.steps_per_second {
        Some(speed) => format!("in simulated time, {} steps a second", report::rate(speed)),
        None if setup.is_simulated => "in simulated time".to_owned(),
        None => format!("for {} in real time", report::time(setup.length)),
    };
    let faults = if setup.faults.is_empty() {
        "no random faults".to_owned()
    } else {
        format!("faults: {}", setup.faults.join(", "))
    };
    let nodes = if setup.nodes == 1 { "1 node".to_owned() } else { format!("{} nodes", setup.nodes) };
    let mut text = fold(&format!("test {}: {nodes} {how}; {faults}", setup.workload.name), 2);
    if setup.has_zero && !recording.plan.faults.faults.is_empty() {
        text += &format!("In faults and diagrams, n0 is called n{}.\n", recording.plan.nodes);
    }
    if failed.is_none() || !setup.is_simulated {
        let figure = |(name, value): &(&str, f64)| {
            format!("{} {}", name.replace('_', " "), (value * 100.0).round() / 100.0)
        };
        let figures: Vec<String> = recording.figures.iter().map(figure).collect();
        text += &fold(
            &format!("{}{}", if setup.is_simulated { "first run: " } else { "" }, figures.join(", ")),
            2,
        );
    }
    let runs = if setup.is_simulated { format!(" in {} runs", number(tested.runs)) } else { String::new() };
    text += "\n";
    text += &match (failed, &recording.doubt) {
        (Some(failed), _) => failed.text(),
        (None, Some(reason)) => recording.details.clone() + &fold(&format!("? inconclusive: {reason}"), 2),
        (None, None) => format!(
            "{}✓ no violation of {}{runs} (not a proof)\n",
            recording.details,
            setup.workload.properties.join(", ")
        ),
    };
    let file = |name: &str| quoted(&folder.join(name).display().to_string());
    text.extend(recording.history.as_ref().map(|_| format!("the history: {}\n", file("history.jsonl"))));
    text.extend((!setup.is_simulated).then(|| format!("the nodes' logs: {}\n", file(""))));
    text + &serve::hint(&file("trace.jsonl"))
}
