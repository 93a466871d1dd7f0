//! Commands for the developers of Synod: `cargo xtask --help` lists them.
//!
//! Each command has a file or folder. The commands that need a gRPC client are in `test/torture`,
//! which is built only when one of them runs. The rules for every line of the repository are an
//! ordinary test, `tests/tidy`.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;

use clap::Parser;
use synod_test_cluster::command::cargo;

mod browser;
mod ci;
mod compare_checkers;
mod compare_cli;
mod compile;
mod dist;
mod etcdctl;
mod fuzz;
mod generate;
mod interop;
mod live;
mod manual;
mod model_tests;
mod needs;
mod new_cluster;
mod notices;
mod released;
mod scripts;
mod services;
mod site;

/// Commands for the developers of Synod
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Command {
    /// Measure the cost and the age of a continuous backup, and the time of a restore
    BackupCost(Forwarded),
    Browser(browser::Arguments),
    Ci(ci::Ci),
    CompareCheckers(compare_checkers::CompareCheckers),
    CompareCli(compare_cli::CompareCli),
    /// Measure Synod and etcd side by side
    CompareEtcd(Forwarded),
    /// Measure Synod and etcd while a member is slow, silent or gone
    CompareFaults(Forwarded),
    Compile(compile::Compile),
    CrossCheck(model_tests::CrossCheck),
    Dist(dist::Dist),
    Engine(model_tests::Engine),
    Fuzz(fuzz::Fuzz),
    Generate(generate::Generate),
    Interop(interop::Interop),
    Live(live::Live),
    /// Move from a running etcd to Synod and back, under load and with failures
    Move(Forwarded),
    NewCluster(new_cluster::NewCluster),
    Picture(browser::Picture),
    Released(released::Released),
    /// Measure how many more puts and gets six and nine members can take than three
    Scale(Forwarded),
    Scripts(scripts::Scripts),
    Services(services::Services),
    Site(site::Site),
    /// Inject faults into a real cluster under load, and check what its clients saw
    Torture(Forwarded),
    /// Upgrade a released cluster under load, one member at a time
    Upgrade(Forwarded),
}

/// The arguments of a command of `test/torture`, which parses them itself.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    /// The flags that --help lists
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<OsString>,
}

fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::Browser(command) => command.run(),
        Command::Ci(command) => command.run(),
        Command::CompareCheckers(command) => command.run(),
        Command::CompareCli(command) => command.run(),
        Command::Compile(command) => command.run(),
        Command::CrossCheck(command) => command.run(),
        Command::Dist(command) => command.run(),
        Command::Engine(command) => command.run(),
        Command::Fuzz(command) => command.run(),
        Command::Generate(command) => command.run(),
        Command::Interop(command) => command.run(),
        Command::Live(command) => command.run(),
        Command::NewCluster(command) => command.run(),
        Command::Picture(command) => command.run(),
        Command::Released(command) => command.run(),
        Command::Scripts(command) => command.run(),
        Command::Services(command) => command.run(),
        Command::Site(command) => command.run(),
        // A client that is not optimized would limit the rate, and take the cores from the servers.
        Command::BackupCost(_) | Command::CompareEtcd(_) | Command::Scale(_) => forward("--release"),
        Command::CompareFaults(_) | Command::Move(_) | Command::Torture(_) | Command::Upgrade(_) => {
            forward("--profile dev")
        }
    }
}

/// Replaces this process by the program of `test/torture`, built with these flags of Cargo.
fn forward(profile: &str) -> anyhow::Result<()> {
    let mut command = cargo(&format!("run --quiet {profile} --package synod-torture --"));
    Err(command.args(std::env::args_os().skip(1)).exec().into())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_consistent() {
        super::Command::command().debug_assert();
    }
}
