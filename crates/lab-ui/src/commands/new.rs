//! `synod lab new`: creates a project that runs the user's own machine in the simulator.

use std::path::PathBuf;

use synod_lab::template::{Crates, create};
use synod_process::{Exit, Failure};

use super::output;

const EXAMPLES: &str = "\
Example:
  synod lab new my-machine && cd my-machine && cargo run
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The directory to create; the package gets its name
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The `crates` directory of a checkout of Synod to depend on
    /// [default: the checkout you are in, or else the registry]
    #[arg(long, value_name = "DIR")]
    crates: Option<PathBuf>,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let crates = arguments.crates.clone().map_or_else(Crates::found, Crates::Checkout);
    let files = create(&arguments.folder, &crates).map_err(|error| Failure::usage(error.to_string()))?;
    let names: Vec<String> = files.iter().map(|file| format!("  {}\n", file.display())).collect();
    let mut text = format!(
        "{}\nThe project has a counter, a client, a property and a deliberate bug. Find it:\n  cd {} && cargo run\n\n\
         Then run the same machine as three real processes:\n  cargo run --features real -- live\n",
        names.concat(),
        arguments.folder.display()
    );
    if crates == Crates::Registry {
        text += "\nThe project takes the simulator from the registry. To use a checkout of Synod:\n  \
                 synod lab new DIR --crates CHECKOUT/crates\n";
    }
    output::print(&text)?;
    Ok(Exit::Fine)
}
