//! `cargo xtask generate`: runs the package `generate/`, which is built for it alone.

use synod_test_cluster::command::{cargo, run};
use synod_test_cluster::repository;

/// Write the API's Rust code after a change of its protocol files
#[derive(clap::Args)]
pub struct Generate {
    /// Only check that the code in the repository is up to date.
    #[arg(long)]
    check: bool,
}

impl Generate {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let mut command = cargo("run --quiet --manifest-path generate/Cargo.toml --");
        command
            .current_dir(repository::root())
            .env("CARGO_TARGET_DIR", repository::target().join("generate"));
        run(command.args(self.check.then_some("--check")))
    }
}
