//! `cargo xtask fuzz`: coverage-guided fuzzing of every decoder of external input.
//!
//! The targets are small programs in `test/fuzz/targets`, a package of its own, linked with
//! libFuzzer. The stable toolchain builds them: LLVM's instrumentation pass is enabled by code
//! generation flags. Assertions and overflow checks are on. The address space of a target is
//! limited, so that an allocation by a claimed length fails at once.
//!
//! # Inputs
//! The corpus of a target is in the build folder and comes from three sources: seeds that the
//! target creates with the real encoders, inputs that once found a bug
//! (`test/fuzz/corpus/<target>.txt`, one line of text each), and what earlier runs on this machine
//! discovered. It is minimized when it grows. Only the text files are in the repository.
//!
//! # Result
//! A run fails if a target crashed, hung or exceeded its memory; the output names the input and the
//! command that reproduces it. It also fails if no code was covered, since a fuzzer without
//! coverage looks like a success.

mod build;
mod campaign;
mod corpus;
mod report;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::Args;

/// Fuzz the decoders of all input from outside
#[derive(Args)]
pub struct Fuzz {
    /// The targets; all of them if none is named.
    targets: Vec<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// List the targets without running them
    #[arg(long)]
    list: bool,
    /// Runs one target once, with this input.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["list", "keep"])]
    reproduce: Option<PathBuf>,
    /// Add this input of one target to the repository, so that every later run begins with it
    #[arg(long, value_name = "FILE", requires = "because")]
    keep: Option<PathBuf>,
    /// The reason for keeping the input, in a few words
    #[arg(long, value_name = "TEXT", requires = "keep")]
    because: Option<String>,
}

impl Fuzz {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let known = build::targets()?;
        if self.list {
            known.iter().for_each(|target| println!("{target}"));
            return Ok(());
        }
        for name in &self.targets {
            ensure!(known.contains(name), "there is no target {name:?}; there are: {}", known.join(", "));
        }
        if let (Some(file), Some(because)) = (&self.keep, &self.because) {
            return corpus::keep(self.the_target("--keep")?, file, because);
        }
        let targets = if self.targets.is_empty() { known } else { self.targets.clone() };
        build::build(&targets)?;
        if let Some(file) = &self.reproduce {
            return campaign::reproduce(self.the_target("--reproduce")?, file);
        }
        campaign::run(&targets, Duration::from_secs(self.seconds))
    }

    fn the_target(&self, option: &str) -> anyhow::Result<&str> {
        match &self.targets[..] {
            [target] => Ok(target),
            _ => bail!("{option} takes one target: cargo xtask fuzz <TARGET> {option} …"),
        }
    }
}
