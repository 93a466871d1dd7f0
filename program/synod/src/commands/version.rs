//! `synod version`: prints the version of Synod, the etcd version that it is compatible with, and
//! the highest format level that it reads.

use std::io::Write as _;

use synod_cli_support::{Exit, Failure};
use synod_ctl::cli::{API_VERSION, ETCD_VERSION, Program, example};
use synod_database::Level;

#[derive(Debug, clap::Args)]
#[command(before_help = example("version"))]
pub struct Arguments {}

pub fn run(_: &Arguments) -> Result<Exit, Failure> {
    let (version, level) = (env!("CARGO_PKG_VERSION"), Level::NEWEST.0);
    writeln!(
        std::io::stdout(),
        "synod version: {version}\netcd behaviour: {ETCD_VERSION}\nAPI version: {API_VERSION}\n\
         format level: {level}"
    )?;
    Ok(Exit::Fine)
}

/// Prints the version as `etcd --version` does: scripts read the third word of the first line.
pub fn run_as_etcd() -> Result<Exit, Failure> {
    let version = env!("CARGO_PKG_VERSION");
    writeln!(std::io::stdout(), "etcd Version: {ETCD_VERSION}\nServed by: Synod {version}")?;
    Ok(Exit::Fine)
}

/// Prints the version as etcdctl and etcdutl do.
pub fn run_as_tool(program: Program) -> Result<Exit, Failure> {
    writeln!(std::io::stdout(), "{}", program.version())?;
    Ok(Exit::Fine)
}
