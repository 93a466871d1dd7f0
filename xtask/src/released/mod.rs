//! `cargo xtask released`: checks that everything that was released still works.
//!
//! The program's commands, flags and named values, and the public items of the library crates, are
//! compared with those of every released version. Whatever is missing is listed, unless
//! `accepted.txt` beside this file accepts it: a line there is a finding, ` # ` and the reason.
//! Public types that are not released yet must be able to grow.
//!
//! `database/server/tests/it/released.rs` tests that released data opens, and `cargo xtask upgrade`
//! that a released cluster can be upgraded.

mod commands;
mod crates;
mod new_types;
mod rustdoc;
mod workspace;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Program, ServerKind};

/// Every line that `--list` has printed for any release.
const COMMANDS: &str = include_str!("commands.txt");
const ACCEPTED: &str = include_str!("accepted.txt");

/// Compare commands, flags and public functions with those of the released versions
#[derive(clap::Args)]
pub struct Released {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Leave out the crates, which take minutes and need cargo-semver-checks
    #[arg(long)]
    commands_only: bool,
    /// Compare only these crates, and no commands
    ///
    /// With a crate that has taken over released types, also name the one that had them.
    #[arg(long, value_name = "PACKAGE,...", value_delimiter = ',', conflicts_with_all = ["program", "commands_only", "list"])]
    crates: Vec<String>,
    /// Only list the program's commands, flags and values, as they are recorded for a release
    #[arg(long)]
    list: bool,
}

impl Released {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let mut found = Vec::new();
        if self.crates.is_empty() {
            let program = Program::find(ServerKind::Synod, self.program)?;
            let offered = commands::offered(&program.path)?;
            if self.list {
                offered.iter().for_each(|what| println!("{what}"));
                return Ok(());
            }
            println!("{} commands, flags and values were released", COMMANDS.lines().count());
            for what in COMMANDS.lines().filter(|what| !offered.contains(*what)) {
                if !commands::accepts(&program.path, what)? {
                    found.push(what.to_owned());
                }
            }
        }
        let mut exhaustive = Vec::new();
        if !self.commands_only {
            let comparison = crates::compare(&self.crates)?;
            found.extend(comparison.broken);
            exhaustive = comparison.exhaustive;
        }
        found.sort();
        found.dedup();
        let accepted = accepted(ACCEPTED)?;
        for (what, reason) in accepted.iter().filter(|(what, _)| found.contains(what)) {
            println!("accepted: {what} ({reason})");
        }
        found.retain(|what| !accepted.contains_key(what));
        ensure!(
            found.is_empty(),
            "these released items are missing or incompatible; restore them, or list them with a reason \
             in xtask/src/released/accepted.txt:\n{}",
            found.join("\n")
        );
        ensure!(
            exhaustive.is_empty(),
            "these new types could not grow after a release; make them private or #[non_exhaustive]:\n{}",
            exhaustive.join("\n")
        );
        println!("Everything that was released is there.");
        Ok(())
    }
}

/// Parses `accepted.txt`: findings and the reasons why they are accepted.
fn accepted(text: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let (what, reason) = line
                .split_once(" # ")
                .with_context(|| format!("accepted.txt gives no reason for {line:?}"))?;
            Ok((what.trim().to_owned(), reason.trim().to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_is_accepted_has_a_reason() {
        accepted(ACCEPTED).expect("the list can be read");
        let one = accepted("# Comments\n\nsynod x --y # It never worked.\n").unwrap();
        assert_eq!(one["synod x --y"], "It never worked.");
        assert!(accepted("synod x --y\n").is_err());
    }
}
