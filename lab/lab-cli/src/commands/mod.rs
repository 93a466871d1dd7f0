//! `synod lab`: runs the mechanisms of this program in simulated networks with faults, reproducibly
//! from a seed.
//!
//! The logic is in `synod_lab`. Reports go to standard output, progress to standard error.

mod assignment;
mod break_it;
mod common;
mod describe;
mod diff;
pub(crate) mod explore;
mod external;
mod figure;
mod grade;
mod hunt;
mod list;
mod live;
mod measure;
mod merge;
mod new;
mod output;
mod progress;
mod replay;
mod run;
mod serve;
mod share;
mod shrink;
mod test;

use clap::Subcommand;
use synod_cli_support::{Exit, Failure};

const EXAMPLES: &str = "\
Examples:
  synod lab serve                         open the laboratory in a browser
  synod lab list                          list the mechanisms
  synod lab describe lamport-mutex        explain one of them
  synod lab figure raft                   step through a worked example
  synod lab run lamport-mutex             draw a short run as a diagram
  synod lab live raft                     run it as real processes, and judge that
  synod lab hunt database --runs 1000     search 1,000 random runs for bugs
  synod lab break lamport-mutex           show how a mechanism can fail
  synod lab explore lamport-mutex         check every order of events
  synod lab measure --all                 reproduce the numbers in the papers
  synod lab test broadcast ./my-node      test your own node, in any language
  synod lab assignment clocks             begin the first assignment
";

/// One of the laboratory's commands.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve the laboratory as pages for a browser
    Serve(serve::Arguments),
    /// List the mechanisms, the faults they survive and their properties
    List(list::Arguments),
    /// Explain a mechanism
    Describe(describe::Arguments),
    /// Step through a worked example of a mechanism
    Figure(figure::Arguments),
    /// Simulate one run, draw it and check its properties
    Run(run::Arguments),
    /// Run a group of real processes with faults, and check its properties
    Live(live::Arguments),
    /// Run one process of `live`
    #[command(hide = true)]
    Guest,
    /// Search many random runs for a violated property
    Hunt(hunt::Arguments),
    /// Find and explain a failing run for each known weakness
    Break(break_it::Arguments),
    /// Check every order of events in a small system
    Explore(explore::Arguments),
    /// Repeat a run from its file or its seed
    Replay(replay::Arguments),
    /// Reduce a failing run to the smallest one that still fails
    Shrink(shrink::Arguments),
    /// Show the first difference between two runs
    Diff(diff::Arguments),
    /// Run experiments and compare the results with published numbers
    Measure(measure::Arguments),
    /// Create a project with a state machine, a client and a bug to find
    New(new::Arguments),
    /// Test a node in any language under one of Maelstrom's workloads
    Test(Box<test::Arguments>),
    /// List the assignments, or write the page and the skeleton of one
    Assignment(assignment::Arguments),
    /// Mark solutions of an assignment
    Grade(grade::Arguments),
    /// Join the reports of a hunt or a grading that ran on several machines
    Merge(merge::Arguments),
}

/// Runs the command. A report goes to standard output.
pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    match &arguments.command {
        Command::Serve(arguments) => serve::run(arguments),
        Command::List(arguments) => list::run(arguments),
        Command::Describe(arguments) => describe::run(arguments),
        Command::Figure(arguments) => figure::run(arguments),
        Command::Run(arguments) => run::run(arguments),
        Command::Live(arguments) => live::run(arguments),
        Command::Guest => live::guest(),
        Command::Hunt(arguments) => hunt::run(arguments),
        Command::Break(arguments) => break_it::run(arguments),
        Command::Explore(arguments) => explore::run(arguments),
        Command::Replay(arguments) => replay::run(arguments),
        Command::Shrink(arguments) => shrink::run(arguments),
        Command::Diff(arguments) => diff::run(arguments),
        Command::Measure(arguments) => measure::run(arguments),
        Command::New(arguments) => new::run(arguments),
        Command::Test(arguments) => test::run(arguments),
        Command::Assignment(arguments) => assignment::run(arguments),
        Command::Grade(arguments) => grade::run(arguments),
        Command::Merge(arguments) => merge::run(arguments),
    }
}
