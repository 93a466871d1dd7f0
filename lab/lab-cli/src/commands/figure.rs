//! `synod lab figure`: prints worked examples of the mechanisms, step by step.

use synod_cli_support::{Exit, Failure};
use synod_lab::{catalogue, report};

use super::output::Terminal;

const EXAMPLES: &str = "\
Examples:
  synod lab figure                list the figures
  synod lab figure ntp            show the figures of a mechanism
  synod lab figure consensus      show the figures of a family
  synod lab figure 4.3            show a figure by its number in the list
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// A mechanism, a family or the number of a figure [default: list the figures]
    which: Option<String>,
    #[command(flatten)]
    out: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let text = match &arguments.which {
        None => report::figure::list(&catalogue::figures()),
        Some(which) => {
            let figures = catalogue::figures_of(which).map_err(Failure::usage)?;
            let played: Vec<String> =
                figures.into_iter().map(|(entry, figure)| report::figure::play(entry, figure)).collect();
            played.join("\n")
        }
    };
    arguments.out.print(&text)?;
    Ok(Exit::Fine)
}
