//! `synod lab run`: simulates one run of a mechanism or a scenario file, with optional faults, and
//! draws, checks and exports it.

use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure, note};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_sim::Fault;

use super::common;
use super::output::{self, RunFiles, Terminal};

const EXAMPLES: &str = "\
Examples:
  synod lab run lamport-mutex
  synod lab run lamport-mutex --nodes 5 --seed 3 --set think=0s
  synod lab run lamport-mutex --fault 'at 20ms slow n1 -> n2 x20 for 10ms'
  synod lab run lamport-mutex --print-scenario > scene.toml
  synod lab run scene.toml --export svg scene.svg
  synod lab run quorum --set versions=tags --history h.jsonl

Exit code: 0 if all properties hold, 1 if one is violated, 2 if one could not be
checked or a --fault never took effect.
";

/// The number of events that are kept for the diagram. A longer run shows its last events.
pub const EVENTS_MAX: usize = 20_000;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    run: RunOptions,
    /// Print the scenario as a file that you can edit, without running it
    #[arg(long)]
    print_scenario: bool,
    /// Save the scenario and its result
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
}

// The options of simulated and live runs. A doc comment would become the commands' description.
#[derive(Debug, clap::Args)]
pub struct RunOptions {
    /// A mechanism or a scenario file
    #[arg(value_name = "NAME|FILE")]
    name: String,
    #[command(flatten)]
    chosen: common::MechanismOptions,
    /// The seed for all random choices
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Use the random network and faults that a hunt would use for this seed
    #[arg(long)]
    pub drawn: bool,
    /// Add a fault, such as 'at 20ms crash n1 for 50ms'
    #[arg(long = "fault", value_name = "LINE", value_parser = parse_fault)]
    pub faults: Vec<Fault>,
    /// Print the diagram and the verdicts (this is the default)
    #[arg(long)]
    text: bool,
    #[command(flatten)]
    pub files: RunFiles,
    /// The maximum height of the diagram
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(5..))]
    pub lines: u16,
    /// Print JSON (schema synod-lab-run/1)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub out: Terminal,
}

fn parse_fault(line: &str) -> Result<Fault, String> {
    line.parse().map_err(|error: synod_sim::FaultError| {
        let problem = error.to_string().replacen("line 1: ", "", 1);
        // The error about the first word has an example already.
        match line.trim_start().starts_with("at ") {
            true => format!("{problem}; a valid line is `{}`", Fault::example_for(line)),
            false => problem,
        }
    })
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let scenario = arguments.run.scenario()?;
    if arguments.print_scenario {
        output::print(&scenario.to_string())?;
        return Ok(Exit::Fine);
    }
    let (scenario, replayed) = simulate(&arguments.run, scenario)?;
    arguments.run.files.write(&scenario, &replayed)?;
    if let Some(file) = &arguments.save {
        let saved = scenario.clone().with_result(&replayed.run, replayed.marks.clone());
        output::write("--save", file, &saved.to_string())?;
    }
    arguments.run.judge(&scenario, &replayed, ("run", ""), None)
}

/// Runs the scenario. A story ends before every request is served, so it cannot show liveness. A
/// longer run checks that, and replaces the story only if it violates a property.
fn simulate(arguments: &RunOptions, scenario: Scenario) -> Result<(Scenario, Replayed), Failure> {
    let replay = |scenario: &Scenario| {
        let diagram = arguments.out.diagram(arguments.lines);
        let options = ReplayOptions { moments_max: EVENTS_MAX, diagram, ..ReplayOptions::default() };
        arguments.files.replay(scenario, options)
    };
    let mut replayed = replay(&scenario)?;
    let Some(longer) = scenario.continued().filter(|_| replayed.run.found.is_none()) else {
        return Ok((scenario, replayed));
    };
    let run = longer.entry.run(longer.plan.clone(), &longer.settings).map_err(common::invalid_plan)?;
    if run.found.is_some() {
        let replayed = replay(&longer)?;
        return Ok((longer, replayed));
    }
    replayed.run.exercised.judged_by(&run.exercised);
    Ok((scenario, replayed))
}

impl RunOptions {
    /// The scenario that the options describe.
    pub fn scenario(&self) -> Result<Scenario, Failure> {
        self.scenario_of(None)
    }

    /// The same, with another seed if one is given.
    pub fn scenario_of(&self, seed: Option<u64>) -> Result<Scenario, Failure> {
        let (is_first, seed) = (seed.is_none(), seed.or(self.seed));
        let is_story = !self.drawn && !common::is_file(&self.name);
        let mut scenario = if common::is_file(&self.name) {
            let mut scenario = common::read(Path::new(&self.name))?;
            if let Some(seed) = seed {
                scenario.plan.seed = seed;
            }
            scenario
        } else {
            let entry = common::entry_of(&self.name)?;
            let settings = self.chosen.settings(entry)?;
            let seed = seed.unwrap_or(1);
            let plan = if self.drawn { entry.plan(seed, &settings) } else { entry.story(seed, &settings) };
            Scenario::new(entry, settings, plan)
        };
        if let Some(nodes) = self.chosen.nodes {
            scenario.plan.nodes = nodes;
            scenario.entry.check_size(&scenario.settings, nodes).map_err(common::invalid("--nodes"))?;
        }
        for fault in &self.faults {
            scenario.entry.check_fault(fault).map_err(common::invalid(format!("--fault '{fault}'")))?;
        }
        if !self.faults.is_empty() {
            scenario.add_faults(&self.faults, is_story);
            if let Some(late) = scenario.late_fault().filter(|_| is_first) {
                note!("Note: {late}");
            }
        }
        Ok(scenario)
    }

    /// Prints the diagram and the verdicts, under a head with the command's name and a remark.
    /// If the run ends a series, its summary comes last, as text or as the JSON field `series`.
    pub fn judge(
        &self,
        scenario: &Scenario,
        replayed: &Replayed,
        (verb, remark): (&str, &str),
        series: Option<(String, serde_json::Value)>,
    ) -> Result<Exit, Failure> {
        let run = &replayed.run;
        // Many drawn faults have no effect, which matters only if the user has asked for them.
        let is_written = |fault: &&Fault| common::is_file(&self.name) || self.faults.contains(fault);
        let idle: Vec<&Fault> = scenario.idle_faults(run).filter(is_written).collect();
        if self.json {
            let mut document = document(scenario, replayed);
            if let Some((_, series)) = series {
                document["series"] = series;
            }
            output::print_json(&document)?;
        } else {
            let mut text = report::run::head(scenario, run, verb) + remark;
            text += &format!("\n{}{}", replayed.picture, report::entry::notation(scenario.entry));
            text += &format!("\n{}", report::run::verdicts(scenario, run));
            for fault in &idle {
                text += &report::fold(&format!("? the fault `{fault}` never took effect"), 2);
            }
            if !replayed.same {
                text += "\n✗ the repeated run differs: the mechanism is not deterministic\n";
            }
            text.extend(series.map(|(told, _)| told));
            self.out.print(&text)?;
        }
        Ok(self.exit(scenario, replayed))
    }

    pub fn exit(&self, scenario: &Scenario, replayed: &Replayed) -> Exit {
        let run = &replayed.run;
        match &run.found {
            _ if !replayed.same => Exit::Internal,
            Some(found) if scenario.judges(&found.violation.property) => Exit::Bad,
            // The run ended early, at a violation of a property that was not selected.
            Some(_) => Exit::Partial,
            None if !scenario.is_judged(run) => Exit::Partial,
            None if scenario.idle_faults(run).any(|fault| self.faults.contains(fault)) => Exit::Partial,
            None => Exit::Fine,
        }
    }
}

fn document(scenario: &Scenario, replayed: &Replayed) -> serde_json::Value {
    let run = &replayed.run;
    serde_json::json!({
        "schema": "synod-lab-run/1",
        "mechanism": scenario.entry.name(),
        "seed": scenario.plan.seed.to_string(),
        "nodes": scenario.plan.nodes,
        "settings": scenario.settings.iter().collect::<std::collections::BTreeMap<_, _>>(),
        "weakness": scenario.settings.weakness().map(|weakness| weakness.name),
        "records": run.records,
        "simulated_seconds": run.simulated.as_secs_f64(),
        "fingerprint": format!("{:016x}", run.fingerprint),
        "same_twice": replayed.same,
        "broken_needs": run.broken_needs,
        "vacuous": run.vacuous,
    "blocked": run.exercised.blocked(),
        "later": scenario.properties.iter().filter(|name| run.exercised.is_judged_later(name)).collect::<Vec<_>>(),
        "idle_faults": scenario.idle_faults(run).map(ToString::to_string).collect::<Vec<_>>(),
        "unjudged": scenario.unjudged(run).collect::<std::collections::BTreeMap<_, _>>(),
        "exercised": run.exercised.iter().collect::<std::collections::BTreeMap<_, _>>(),
        "violation": run.found.as_ref().map(output::violation),
    })
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn the_default_run_of_every_mechanism_exits_with_0() {
        let is_fine = |name: &&str| {
            let matches = Arguments::augment_args(clap::Command::new("run")).get_matches_from(["run", name]);
            let options = Arguments::from_arg_matches(&matches).expect(name).run;
            let simulated = options.scenario().and_then(|scenario| simulate(&options, scenario));
            simulated.is_ok_and(|(scenario, replayed)| options.exit(&scenario, &replayed) == Exit::Fine)
        };
        let names = synod_lab::catalogue::ENTRIES.iter().map(|entry| entry.name());
        assert_eq!(Vec::from_iter(names.filter(|name| !is_fine(name))), [""; 0]);
    }
}
