//! `cargo xtask compare-checkers`: our consistency checkers beside others.
//!
//! The measurements are in the example `compare` of the crate `synod-check`. It is built in release
//! mode and without the dependencies of this program, so that nothing else is measured.

use synod_test_cluster::command::{cargo, run};

/// Measure our consistency checkers beside others
#[derive(clap::Args)]
pub struct CompareCheckers {
    /// Another checker: a command that gets a file, and exits with 0 if the history in it is
    /// linearizable and with 1 if it is not. This flag may be repeated
    #[arg(long = "peer", value_name = "NAME=COMMAND {file}")]
    peers: Vec<String>,
    /// Use at most 10,000 operations and two seconds for each history
    #[arg(long)]
    quick: bool,
    /// The time limit for each history, in seconds [default: 20]
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// Print a table in Markdown
    #[arg(long)]
    markdown: bool,
    /// Measure only the rows whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
}

impl CompareCheckers {
    pub fn run(self) -> anyhow::Result<()> {
        let mut command = cargo("run --quiet --release --package synod-check --example compare --");
        command.args(self.quick.then_some("--quick")).args(self.markdown.then_some("--markdown"));
        command.args(self.peers.iter().flat_map(|peer| ["--peer", peer]));
        command.args(self.only.iter().flat_map(|only| ["--only", only]));
        run(command.args(self.seconds.iter().flat_map(|seconds| ["--seconds".into(), seconds.to_string()])))
    }
}
