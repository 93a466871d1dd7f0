//! `synod lab break`: searches for each weakness of a mechanism, shrinks the run that shows it, and
//! explains it with the events that prove it. A weakness of the course has a stored run instead.

use std::path::PathBuf;

use synod_cli_support::{Exit, Failure};
use synod_lab::entry::{Entry, Origin, Weakness};
use synod_lab::recipe::{BREAK_RUNS, find_weakness, stored_run};
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_sim::{Hunt, Run};

use super::output::{self, Terminal};
use super::progress::{Interrupt, Progress};
use super::{common, serve, shrink};

const EXAMPLES: &str = "\
Examples:
  synod lab break lamport-mutex
  synod lab break lamport-mutex no-fifo --save broken
  synod lab break database forget-vote --no-shrink

Exit code: 0 if every weakness was found, 1 if not.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The mechanism; `synod lab list` lists them
    #[arg(value_name = "NAME")]
    name: String,
    /// The weakness to search for [default: all]
    weakness: Option<String>,
    /// The number of seeds to try for each weakness
    #[arg(long, value_name = "N", default_value_t = BREAK_RUNS, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// The first seed [default: 1]. Without it, a weakness of the course is explained by a run that
    /// is written by hand
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Do not shrink or explain the runs. A planted bug is shrunk only if you name it
    #[arg(long)]
    no_shrink: bool,
    /// Save the shrunk runs in this directory
    #[arg(long, value_name = "DIR")]
    save: Option<PathBuf>,
    /// The maximum height of each diagram
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u16).range(5..))]
    lines: u16,
    /// Print one line of JSON for each weakness (schema synod-lab-break/2)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    out: Terminal,
}

impl Arguments {
    /// The run that the pages open for a weakness. A seed asks for the search's own.
    fn stored(&self, entry: &dyn Entry, weakness: &Weakness) -> Option<Scenario> {
        stored_run(entry, weakness.name).filter(|_| self.seed.is_none())
    }
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let entry = common::entry_of(&arguments.name)?;
    let chosen: Vec<&'static Weakness> = match &arguments.weakness {
        Some(name) => vec![common::weakness_of(entry, name)?],
        None => entry.about().weaknesses.iter().collect(),
    };
    let interrupt = Interrupt::listen();
    let (mut missed, mut seed) = (0, None);
    for weakness in &chosen {
        let found = Search::run(arguments, entry, weakness, &interrupt)?;
        missed += u64::from(found.run.is_none());
        seed = found.run.as_ref().map(|run| run.seed);
        if interrupt.came() {
            return Ok(Exit::Partial);
        }
        found.print(arguments, &interrupt)?;
    }
    if !arguments.json {
        let text = match missed {
            0 => "✓ every weakness was found\n".to_owned(),
            missed => format!("✗ {missed} not found in {} runs\n", arguments.runs),
        };
        let open = match (&chosen[..], seed) {
            ([weakness], _) if arguments.stored(entry, weakness).is_some() => {
                serve::hint(&format!("'m={}&break={}'", entry.name(), weakness.name))
            }
            ([weakness], Some(seed)) => {
                serve::hint_for_finding(entry, &entry.settings().showing(weakness), seed, &[])
            }
            _ => serve::hint(entry.name()),
        };
        arguments.out.print(&(text + &open))?;
    }
    Ok(if missed == 0 { Exit::Fine } else { Exit::Bad })
}

/// The result of the search for one weakness.
struct Search {
    entry: &'static dyn Entry,
    weakness: &'static Weakness,
    runs: u64,
    run: Option<Run>,
}

impl Search {
    fn run(
        arguments: &Arguments,
        entry: &'static dyn Entry,
        weakness: &'static Weakness,
        interrupt: &Interrupt,
    ) -> Result<Self, Failure> {
        let hunt = Hunt { seed: arguments.seed.unwrap_or(1), runs: arguments.runs, ..Hunt::default() };
        let mut progress = Progress::new(weakness.name, arguments.runs, None);
        let searched = find_weakness(entry, weakness, hunt, &mut |report| {
            progress.show(report.runs, "");
            !interrupt.came()
        });
        progress.clear();
        let (runs, found) = searched.map_err(|error| Failure::internal(error.to_string()))?;
        Ok(Search { entry, weakness, runs, run: found })
    }

    fn print(&self, arguments: &Arguments, interrupt: &Interrupt) -> Result<(), Failure> {
        let Search { weakness, runs, .. } = self;
        let small = match &self.run {
            Some(run) if self.shrinks(arguments) => self.shrink(arguments, run, interrupt)?,
            _ => None,
        };
        if arguments.json {
            return self.print_json(small.as_ref().map(|(_, scenario)| scenario));
        }
        let Some(run) = &self.run else {
            let text = format!("✗ {:<28} not found in {} runs\n", weakness.name, report::number(*runs));
            return arguments.out.print(&text);
        };
        let count = if *runs == 1 { "1 run".to_owned() } else { format!("{runs} runs") };
        let property = run.found.as_ref().map_or("", |found| found.violation.property.as_str());
        let mut text = format!("✓ {:<28} in {count}, violates {property}\n", weakness.name);
        text += &report::fold(&format!("  {}", weakness.sentence), 2);
        for reason in self.entry.reasons_of(weakness.name) {
            text += &report::fold(&format!("  checked: {}", reason.clause), 11);
        }
        let again = format!(
            "synod lab replay {} --mechanism {} --weakness {}",
            run.seed,
            self.entry.name(),
            weakness.name
        );
        text += &report::fold(&format!("  replay: {again}"), 10);
        if let Some((explanation, scenario)) = &small {
            text += &format!("\n{explanation}");
            if let Some(folder) = &arguments.save {
                let file = folder.join(format!("{}-{}.toml", self.entry.name(), weakness.name));
                std::fs::create_dir_all(folder)?;
                std::fs::write(&file, scenario.to_string())?;
                text += &format!("  saved: {}\n", file.display());
            }
            text += "\n";
        }
        arguments.out.print(&text)
    }

    /// There are many planted bugs, so each is shrunk only if it is selected by name.
    fn shrinks(&self, arguments: &Arguments) -> bool {
        !arguments.no_shrink && (self.weakness.origin != Origin::Planted || arguments.weakness.is_some())
    }

    fn shrink(
        &self,
        arguments: &Arguments,
        run: &Run,
        interrupt: &Interrupt,
    ) -> Result<Option<(String, Scenario)>, Failure> {
        let diagram = arguments.out.diagram(arguments.lines);
        if let Some(stored) = arguments.stored(self.entry, self.weakness) {
            let (text, stored) =
                shrink::describe(&stored, stored.plan.faults.faults.len(), "faults", diagram)?;
            return Ok(Some((format!("a run that is written by hand shows the harm\n{text}"), stored)));
        }
        let settings = self.entry.settings().showing(self.weakness);
        let plan = self.entry.plan(run.seed, &settings);
        let scenario = Scenario::new(self.entry, settings, plan);
        let Some((shrunk, small)) = shrink::shrunk(&scenario, interrupt)? else { return Ok(None) };
        shrink::explain(&small, &shrunk, diagram).map(Some)
    }

    fn print_json(&self, small: Option<&Scenario>) -> Result<(), Failure> {
        let violation = self.run.as_ref().and_then(|run| run.found.as_ref()).map(|found| &found.violation);
        let shrunk = small.and_then(|small| {
            let saved = small.saved.as_ref()?;
            let faults: Vec<String> = small.plan.faults.faults.iter().map(ToString::to_string).collect();
            Some(serde_json::json!({
                "records": saved.records, "nodes": small.plan.nodes, "faults": faults, "sentence": saved.sentence,
                "scenario": small.to_string(),
            }))
        });
        output::print_json(&serde_json::json!({
            "schema": "synod-lab-break/2",
            "mechanism": self.entry.name(),
            "weakness": self.weakness.name,
            "found": violation.is_some(),
            "runs": self.runs,
            "seed": self.run.as_ref().map(|run| run.seed.to_string()),
            "property": violation.map(|violation| &violation.property),
            "sentence": violation.map(|violation| &violation.sentence),
            "shrunk": shrunk,
        }))
    }
}
