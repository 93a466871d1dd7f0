//! Tests that compare an implementation with a model on random input, with more cases than
//! `cargo test` runs.

use synod_test_cluster::command::{cargo, run};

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
        let tests = "test --package synod-check --test it -- --include-ignored cross_check:: objects:: transactions:: views::";
        run(cargo(tests).env("CROSS_CHECK_CASES", self.cases.to_string()))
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
        let tests = "test --package synod-storage --test it -- engine::";
        run(cargo(tests).env("ENGINE_CASES", self.cases.to_string()))
    }
}
