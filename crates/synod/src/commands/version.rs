//! `synod version`: prints the version, and that of the etcd whose behaviour Synod has.

use std::io::Write as _;

use crate::failure::{Exit, Failure};

/// The etcd version whose behaviour Synod has.
pub const ETCD_VERSION: &str = "3.5.16";

const EXAMPLES: &str = "\
Example:
  synod version
";

#[derive(Debug, clap::Args)]
#[command(help_template = crate::cli::TEMPLATE, before_help = EXAMPLES)]
pub struct Arguments {}

pub fn run(_: &Arguments) -> Result<Exit, Failure> {
    let version = env!("CARGO_PKG_VERSION");
    writeln!(
        std::io::stdout(),
        "synod version: {version}\netcd behaviour: {ETCD_VERSION}\nAPI version: 3.5"
    )?;
    Ok(Exit::Fine)
}

/// Prints the version as `etcd --version` does: scripts read the third word of the first line.
pub fn run_as_etcd() -> Result<Exit, Failure> {
    let version = env!("CARGO_PKG_VERSION");
    writeln!(std::io::stdout(), "etcd Version: {ETCD_VERSION}\nServed by: Synod {version}")?;
    Ok(Exit::Fine)
}
