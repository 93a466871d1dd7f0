//! `synod available hunt`: judges the store's promises in simulated runs with random faults.

use std::cell::RefCell;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use synod_available::{Flaw, sim};
use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Exit, Failure};
use synod_sim::Hunt;

const EXAMPLES: &str = "\
Examples:
  synod available hunt                   try the seeds 1 to 1000
  synod available hunt --weakness erase-tombstones    enable a planted bug
  synod available hunt --seed 16 --runs 1 --trace run.jsonl
                                         save a run for `synod lab serve`

Exit code: 0 if no promise was broken, 1 if one was, 2 if the runs exercised
too little to be conclusive.
";

type Weakness = (&'static str, Flaw, &'static str);

const WEAKNESSES: &[Weakness] = &[
    ("ack-before-sync", Flaw::AckBeforeSync, "A node confirms a write before it is on disk"),
    ("early-log-cut", Flaw::EarlyLogCut, "The log is cut before the engine has synced"),
    ("drop-unconfirmed", Flaw::DropUnconfirmed, "A node drops hints that no owner has"),
    ("reuse-actor", Flaw::ReuseActor, "A restarted node uses its old dots again"),
    ("last-write-wins", Flaw::LastWriteWins, "A write replaces values that it has not seen"),
    ("no-fallbacks", Flaw::NoFallbacks, "No node stands in for an owner that is down"),
    ("no-anti-entropy", Flaw::NoAntiEntropy, "Owners never compare their records"),
    ("erase-tombstones", Flaw::EraseTombstones, "A deletion leaves no tombstone"),
    ("trust-empty", Flaw::TrustEmptyReplicas, "A read believes any node that has no record"),
    ("ask-only-owners", Flaw::AskOnlyOwners, "A read ignores the former owners of its key"),
    ("dismiss-alone", Flaw::DismissAlone, "A node that is cut off dismisses members"),
    ("no-handover", Flaw::NoHandover, "A removed node keeps its records"),
    ("fold-shares", Flaw::FoldShares, "A counter keeps one sum for all its nodes"),
];

/// The counters that show what the runs have reached.
const EXERCISED: &[(&str, &str)] = &[
    ("client.writes", "acknowledged writes"),
    ("client.deletions", "deletions among them"),
    ("client.writes demanded", "writes that had to succeed in a partition"),
    ("client.additions to counters", "additions to counters"),
    ("client.removals from sets", "removals from sets"),
    ("client.listings", "listings"),
    ("fault.partition", "partitions"),
    ("node.restart", "restarts"),
    ("node.start on a wiped disk", "lost disks"),
    ("operator.restores", "restored backups"),
    ("operator.joins", "joins"),
    ("note.available.leaves", "leaves"),
];

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Number of seeds to try
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// The first seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Enable a planted bug
    #[arg(long, value_name = "NAME", value_parser = weakness())]
    weakness: Option<Weakness>,
    /// Save the trace of the run that breaks a promise, or else of the first
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
}

/// A text that outlives the simulator, which takes its writer.
#[derive(Clone, Default)]
struct Text(Rc<RefCell<String>>);

impl std::fmt::Write for Text {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.0.borrow_mut().write_str(text)
    }
}

fn save_trace(seed: u64, flaw: Option<Flaw>, path: &Path) -> Result<(), Failure> {
    let text = Text::default();
    sim::trace(seed, flaw, Box::new(text.clone())).expect("memory takes every write");
    std::fs::write(path, text.0.take()).map_err(unwritable(path))
}

fn unwritable(path: &Path) -> impl FnOnce(std::io::Error) -> Failure {
    move |error| Failure::usage(format!("cannot write the trace to {}: {error}", path.display()))
}

fn weakness() -> impl TypedValueParser<Value = Weakness> {
    PossibleValuesParser::new(WEAKNESSES.iter().map(|(name, _, help)| PossibleValue::new(name).help(help)))
        .map(|typed| *WEAKNESSES.iter().find(|(name, ..)| *name == typed).expect("the name was checked"))
}

pub fn run(Arguments { runs, seed, weakness, trace }: Arguments) -> Result<Exit, Failure> {
    let flaw = weakness.map(|(_, flaw, _)| flaw);
    // A wrong path is refused before the hunt, whose finding would be lost with the error.
    if let Some(path) = &trace {
        std::fs::File::options().create(true).append(true).open(path).map_err(unwritable(path))?;
    }
    let hunt = Hunt { runs: runs.into(), seed, twice: false, ..Hunt::default() };
    let mut progress = ProgressLine::new();
    let report = sim::hunt(&hunt, flaw, &mut |report, _| {
        if progress.is_due() {
            progress.show(&format!("hunt: {} of {runs} runs", report.runs));
        }
        true
    });
    progress.clear();
    let mut out = std::io::stdout().lock();
    writeln!(out, "{:>9}  runs, from seed {seed}", report.runs)?;
    for (counter, what) in EXERCISED {
        writeln!(out, "{:>9}  {what}", report.exercised.count(counter))?;
    }
    if let Some(path) = trace {
        let seed = report.violations.first().map_or(seed, |run| run.seed);
        save_trace(seed, flaw, &path)?;
        writeln!(
            out,
            "\nThe trace of seed {seed} is saved. Open it with `synod lab serve {}`.",
            path.display()
        )?;
    }
    if let Some((seed, Some(found))) = report.violations.first().map(|run| (run.seed, &run.found)) {
        let plan = sim::plan(seed);
        writeln!(out, "\nSeed {seed} has {} nodes. Its faults:", plan.nodes)?;
        plan.faults.faults.iter().try_for_each(|fault| writeln!(out, "  {fault}"))?;
        let flag = weakness.map(|(name, ..)| format!(" --weakness {name}")).unwrap_or_default();
        writeln!(
            out,
            "\n✗ {}\n  replay: synod available hunt --seed {seed} --runs 1{flag}",
            found.violation
        )?;
        return Ok(Exit::Bad);
    }
    if let Some(reason) = report.proves_nothing() {
        writeln!(out, "\n? inconclusive: {reason}")?;
        return Ok(Exit::Partial);
    }
    writeln!(out, "\n✓ no promise was broken (not a proof)")?;
    Ok(Exit::Fine)
}
