//! Tests that compare an implementation with a model on random input, with more cases than
//! `cargo test` runs.

use std::process::Command;

use anyhow::{Context as _, ensure};

/// Compare the checkers with brute force, on more random histories than the plain tests do
#[derive(clap::Args)]
pub struct CrossCheck {
    /// Histories of each object, and for each group of models
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    cases: u32,
}

impl CrossCheck {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let tests = ["cross_check", "objects", "read_write_cross_check", "transactions", "views"];
        run_tests("synod-check", &tests, "CROSS_CHECK_CASES", self.cases)
    }
}

/// Compare the store's engine with a model of it, on more random runs than the plain tests do
#[derive(clap::Args)]
pub struct Engine {
    /// Runs of each test
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    cases: u32,
}

impl Engine {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        run_tests("synod-storage", &["engine"], "ENGINE_CASES", self.cases)
    }
}

/// Runs tests of a package, which read the number of cases from an environment variable.
fn run_tests(package: &str, tests: &[&str], variable: &str, cases: u32) -> anyhow::Result<()> {
    let status = Command::new("cargo")
        .args(["test", "--package", package])
        .args(["--test", "it", "--"])
        .args(tests)
        .env(variable, cases.to_string())
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "the comparison ended with {status}");
    Ok(())
}
