//! `synod lab hunt`: simulates many seeds of a mechanism. Seeds of earlier findings run first, and
//! new findings are saved.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_cli_support::{Exit, Failure};
use synod_lab::entry::{Entry, Settings};
use synod_lab::hunt::{Campaign, Outcome, Speed, Verdict};
use synod_lab::replay::ReplayOptions;
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_sim::{Coverage, Hunt, Report, Run};

use super::progress::{Interrupt, Progress};
use super::share::{Share, Shares};
use super::{common, output, serve};

const EXAMPLES: &str = "\
Examples:
  synod lab hunt database                       try the seeds 1 to 1000
  synod lab hunt database --seed 5000 --runs 200
  synod lab hunt database --minutes 60          search for an hour
  synod lab hunt database --faults crash,partition
  synod lab hunt quorum --weakness no-write-back --history bad.jsonl
  synod lab hunt database --weakness forget-vote   enable a planted bug

Exit code: 0 if no property was violated, 1 if one was, 2 if the runs exercised
too little to be conclusive.
";

/// The default folder for findings.
pub const FOLDER: &str = "sim-findings";

#[derive(Debug, clap::Args, Serialize, Deserialize)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The mechanism; `synod lab list` lists them
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    chosen: common::MechanismOptions,
    /// The kinds of faults, separated by commas [default: all that the mechanism survives]
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    faults: Vec<String>,
    /// The number of seeds to try [default: 1000, or unlimited with --minutes]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    runs: Option<u64>,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Stop after this many minutes
    #[arg(long, value_name = "M", conflicts_with = "shares", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    minutes: Option<u64>,
    /// The number of threads, which does not affect the result [default: one per core]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    #[serde(skip)]
    threads: Option<u32>,
    /// Stop after this many violations
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    violations: u32,
    /// Do not repeat each run to check that it is deterministic
    #[arg(long)]
    once: bool,
    /// The directory of failing runs, which are tried first [default: sim-findings/NAME]
    #[arg(long, value_name = "DIR")]
    findings: Option<PathBuf>,
    /// Write the clients' history of the first failing run, or of the first run if none fails
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Print JSON (schema synod-lab-hunt/2)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    #[serde(skip)]
    shares: Shares,
}

/// The result of a share. One machine would have stopped at some violation, so the runs between two
/// violations are counted apart.
#[derive(Default, Serialize, Deserialize)]
pub struct Part {
    stretches: Vec<Stretch>,
    took: Duration,
}

/// Consecutive seeds without a violation, and the seed with one that has ended them.
#[derive(Default, Serialize, Deserialize)]
struct Stretch {
    runs: u64,
    records: u64,
    simulated: Duration,
    vacuous: u64,
    exercised: BTreeMap<String, u64>,
    violating_seed: Option<String>,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let campaign = campaign(arguments)?;
    if let Some(share) = arguments.shares.chosen()? {
        return run_share(arguments, campaign, share);
    }
    let deadline = arguments.minutes.map(|minutes| Duration::from_secs(60 * minutes));
    let interrupt = Interrupt::listen();
    let (outcome, took) = go(&campaign, deadline, &mut |_| !interrupt.came())?;
    conclude(arguments, &campaign, &outcome, took)
}

/// Ctrl-C ends a share without a report, because a part of it would look like the whole.
fn run_share(arguments: &Arguments, mut campaign: Campaign, share: Share) -> Result<Exit, Failure> {
    let seeds = share.of(campaign.hunt.runs);
    (campaign.hunt.seed, campaign.hunt.runs) =
        (arguments.seed.wrapping_add(seeds.start), seeds.end - seeds.start);
    // The machine that merges tries the saved findings, and saves the new ones.
    campaign.findings = None;
    let (mut stretches, mut open, mut exercised) = (Vec::new(), Stretch::default(), Coverage::default());
    let counts =
        |exercised: Coverage| exercised.iter().map(|(name, count)| (name.to_owned(), count)).collect();
    let (outcome, took) = go(&campaign, None, &mut |run| {
        if run.found.is_some() {
            let (exercised, violating_seed) =
                (counts(std::mem::take(&mut exercised)), Some(run.seed.to_string()));
            stretches.push(Stretch { exercised, violating_seed, ..std::mem::take(&mut open) });
        } else {
            (open.runs, open.records, open.simulated) =
                (open.runs + 1, open.records + run.records, open.simulated + run.simulated);
            open.vacuous += u64::from(run.vacuous.is_some());
            exercised.merge(&run.exercised);
        }
        true
    })?;
    // The run that ends a hunt is not passed on.
    let violating_seed = outcome.report.violations.get(stretches.len()).map(|run| run.seed.to_string());
    stretches.push(Stretch { exercised: counts(exercised), violating_seed, ..open });
    share.print("hunt", json!(arguments), json!(Part { stretches, took }))
}

/// Repeats the runs with violations, and adds the counts of those that would have come before.
pub fn merge(mut arguments: Arguments, parts: Vec<Part>, is_json: bool) -> Result<Exit, Failure> {
    arguments.json |= is_json;
    let mut campaign = campaign(&arguments)?;
    let stretches = || parts.iter().flat_map(|part| &part.stretches);
    let seeds = stretches().filter_map(|stretch| stretch.violating_seed.as_ref()?.parse().ok());
    (campaign.hunt.first, campaign.hunt.runs) = (seeds.collect(), 0);
    let (mut outcome, _) = go(&campaign, None, &mut |_| true)?;
    let Outcome { report, saved, .. } = &mut outcome;
    let (mut repeated, mut left) =
        (campaign.hunt.first.iter(), report.runs.saturating_sub(saved.len() as u64));
    let is_cut_short = report.violations.len() >= campaign.hunt.violations_max;
    for stretch in stretches() {
        if is_cut_short && left == 0 {
            break;
        }
        add(report, stretch);
        let Some(seed) = stretch.violating_seed.as_ref().and_then(|_| repeated.next()) else { continue };
        left = left.saturating_sub(1);
        if report.violations.iter().all(|run| run.seed != *seed) {
            return Err(Failure::refused(format!(
                "a share has found a violation with seed {seed}, but it does not repeat here"
            )));
        }
    }
    conclude(&arguments, &campaign, &outcome, parts.iter().map(|part| part.took).sum())
}

fn add(report: &mut Report, stretch: &Stretch) {
    (report.runs, report.records) = (report.runs + stretch.runs, report.records + stretch.records);
    (report.simulated, report.vacuous) =
        (report.simulated + stretch.simulated, report.vacuous + stretch.vacuous);
    let mut exercised = Coverage::default();
    stretch.exercised.iter().for_each(|(name, count)| exercised.add(name, *count));
    report.exercised.merge(&exercised);
}

fn campaign(arguments: &Arguments) -> Result<Campaign, Failure> {
    let entry = common::entry_of(&arguments.name)?;
    let mut settings = arguments.chosen.settings(entry)?;
    if !arguments.faults.is_empty() {
        let kinds = arguments.faults.iter().map(String::as_str);
        settings = settings.only_faults(kinds).map_err(common::invalid("--faults"))?;
    }
    if arguments.history.is_some() && !entry.has_history() {
        return Err(output::no_history(entry, "its clients use no object that `synod check` knows"));
    }
    let hunt = Hunt {
        seed: arguments.seed,
        runs: arguments.runs.unwrap_or(if arguments.minutes.is_some() { u64::MAX } else { 1_000 }),
        violations_max: arguments.violations as usize,
        threads: arguments.threads.unwrap_or(0) as usize,
        twice: !arguments.once,
        ..Hunt::default()
    };
    let folder = arguments.findings.clone().unwrap_or_else(|| PathBuf::from(FOLDER).join(entry.name()));
    Ok(Campaign { entry, settings, hunt, findings: Some(folder) })
}

/// Runs a campaign while `goes_on` agrees after each run. Returns its outcome and its time.
fn go(
    campaign: &Campaign,
    deadline: Option<Duration>,
    goes_on: &mut (dyn FnMut(&Run) -> bool + Send),
) -> Result<(Outcome, Duration), Failure> {
    let runs = campaign.hunt.runs.saturating_add(campaign.hunt.first.len() as u64);
    let mut progress = Progress::new(&format!("hunt {}", campaign.entry.name()), runs, deadline);
    let outcome = campaign.go(&mut |report, run| {
        progress.show(report.runs, &format!("violations {}", report.violations.len()));
        goes_on(run) && deadline.is_none_or(|deadline| progress.took() < deadline)
    });
    progress.clear();
    Ok((outcome.map_err(|error| Failure::internal(error.to_string()))?, progress.took()))
}

fn conclude(
    arguments: &Arguments,
    campaign: &Campaign,
    outcome: &Outcome,
    took: Duration,
) -> Result<Exit, Failure> {
    let (entry, settings) = (campaign.entry, &campaign.settings);
    if let Some(file) = &arguments.history {
        let bad = outcome.report.violations.first();
        let plan = entry.plan(bad.map_or(arguments.seed, |run| run.seed), settings);
        let scenario = Scenario::new(entry, settings.clone(), plan);
        let options = ReplayOptions { history: true, moments_max: 0, ..ReplayOptions::default() };
        output::write_history(file, &scenario, &common::replay(&scenario, &options)?)?;
    }
    let summary = Summary { arguments, entry, settings, outcome, took };
    if arguments.json {
        output::print_json(&summary.document())?;
    } else {
        output::print(&summary.text())?;
    }
    Ok(match outcome.verdict(entry.about()) {
        Verdict::Clean => Exit::Fine,
        Verdict::Violated => Exit::Bad,
        Verdict::Inconclusive(_) => Exit::Partial,
    })
}

struct Summary<'a> {
    arguments: &'a Arguments,
    entry: &'static dyn Entry,
    settings: &'a Settings,
    outcome: &'a Outcome,
    took: Duration,
}

impl Summary<'_> {
    fn speed(&self) -> Speed {
        Speed::of(&self.outcome.report, self.took, !self.arguments.once)
    }

    fn replay_command(&self, run: &Run) -> String {
        // A seed alone would be replayed with all kinds of faults.
        let mut saved = self.outcome.report.violations.iter().zip(&self.outcome.files);
        if let Some((_, file)) =
            saved.find(|(other, _)| other.seed == run.seed && !self.arguments.faults.is_empty())
        {
            return format!("synod lab replay {}", file.display());
        }
        let set: String =
            self.settings.given().map(|(name, value)| format!(" --set {name}={value}")).collect();
        let weakness = self.settings.weakness();
        let weakness = weakness.map_or(String::new(), |weakness| format!(" --weakness {}", weakness.name));
        format!("synod lab replay {} --mechanism {}{set}{weakness}", run.seed, self.entry.name())
    }

    fn text(&self) -> String {
        let Outcome { report, saved, files } = self.outcome;
        let runs = report::number(report.runs);
        let twice = if self.arguments.once { "each run once" } else { "each repeated and compared" };
        let head = format!(
            "hunt {}: {runs} runs from seed {}, {twice}, in {}",
            self.entry.name(),
            self.arguments.seed,
            report::time(self.took)
        );
        let mut text = report::fold(&head, 2);
        if !saved.is_empty() {
            let word = if saved.len() == 1 { "seed" } else { "seeds" };
            let seeds: Vec<String> = saved.iter().map(ToString::to_string).collect();
            text += &report::fold(&format!("the saved {word} ran first: {}", seeds.join(", ")), 2);
        }
        text += "\n";
        text += &report::exercised(&report.exercised);
        text += &report::speed(&self.speed(), report.simulated);
        for (index, run) in report.violations.iter().enumerate() {
            let Some(found) = &run.found else { continue };
            let nodes = self.entry.plan(run.seed, self.settings).nodes;
            text += "\n";
            text += &report::violation(run, found, nodes);
            text += &report::fold(&format!("  replay: {}", self.replay_command(run)), 10);
            if let Some(file) = files.get(index) {
                text += &format!("  saved:  {0}\n  shrink: synod lab shrink {0}\n", file.display());
            }
        }
        text += "\n";
        text += &self.last_line();
        if let Some(run) = report.violations.first() {
            text += &serve::hint_for_finding(self.entry, self.settings, run.seed, &self.arguments.faults);
        }
        text
    }

    fn last_line(&self) -> String {
        let report = &self.outcome.report;
        let runs = report::number(report.runs);
        match self.outcome.verdict(self.entry.about()) {
            Verdict::Clean => format!("✓ 0 violations in {runs} runs (not a proof)\n"),
            Verdict::Violated => format!("✗ {} in {runs} runs\n", violations(report.violations.len())),
            Verdict::Inconclusive(reason) => report::fold(&format!("? inconclusive: {reason}"), 2),
        }
    }

    fn document(&self) -> serde_json::Value {
        let report = &self.outcome.report;
        let speed = self.speed();
        let (verdict, reason) = match self.outcome.verdict(self.entry.about()) {
            Verdict::Clean => ("clean", None),
            Verdict::Violated => ("violated", None),
            Verdict::Inconclusive(reason) => ("inconclusive", Some(reason)),
        };
        let violations = report.violations.iter().enumerate().filter_map(|(index, run)| {
            let found = run.found.as_ref()?;
            let mut violation = output::violation(found);
            // The seed is a string, because it has 64 bits and JSON numbers are exact to only 53.
            violation["seed"] = json!(run.seed.to_string());
            violation["phase"] = json!(format!("{:?}", found.phase).to_lowercase());
            violation["fingerprint"] = json!(format!("{:016x}", run.fingerprint));
            violation["replay"] = json!(self.replay_command(run));
            violation["file"] = json!(self.outcome.files.get(index).map(|file| file.display().to_string()));
            Some(violation)
        });
        json!({
            "schema": "synod-lab-hunt/2",
            "mechanism": self.entry.name(),
            "weakness": self.settings.weakness().map(|weakness| weakness.name),
            "seed": self.arguments.seed.to_string(),
            "verdict": verdict,
            "reason": reason,
            "runs": report.runs,
            "runs_vacuous": report.vacuous,
            "twice": !self.arguments.once,
            "saved_seeds": self.outcome.saved.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "took_seconds": self.took.as_secs_f64(),
            "simulated_seconds": report.simulated.as_secs_f64(),
            "records": report.records,
            "runs_per_second": speed.runs,
            "records_per_second": speed.records,
            "client_operations_per_second": speed.operations,
            "exercised": report.exercised.iter().collect::<BTreeMap<_, _>>(),
            "violations": violations.collect::<Vec<_>>(),
        })
    }
}

fn violations(count: usize) -> String {
    if count == 1 { "1 violation".to_owned() } else { format!("{count} violations") }
}
