//! The released versions, whose data, commands and API must go on working.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};

use crate::repository;

/// A released version.
#[derive(Debug)]
pub struct Version {
    pub commit: &'static str,
    /// The program's commands, flags and named values, one per line, as `cargo xtask released
    /// --list` prints them.
    pub offered: &'static str,
}

/// All of them, oldest first. No other place names them, but `crates/server/tests/released` has the
/// data of each.
pub const RELEASED: &[Version] = &[
    Version { commit: "209711f9da66a8c55061f95be6d6349a57413cd9", offered: include_str!("209711f.txt") },
    Version { commit: "4f7e8570e4e24af29d83372bc12e378d16557686", offered: include_str!("4f7e857.txt") },
];

pub fn newest() -> &'static Version {
    RELEASED.last().expect("something was released")
}

/// Unpacks the source of a commit into the build folder, and returns its path.
pub fn source(commit: &str) -> anyhow::Result<PathBuf> {
    let folder = repository::target().join("released").join(commit);
    if folder.join("Cargo.toml").exists() {
        return Ok(folder);
    }
    require_commit(commit)?;
    let part = folder.with_extension("part");
    if part.exists() {
        fs::remove_dir_all(&part)?;
    }
    fs::create_dir_all(&part)?;
    let mut archive = Command::new("git")
        .args(["archive", commit])
        .current_dir(repository::root())
        .stdout(Stdio::piped())
        .spawn()
        .context("git does not run")?;
    let files = archive.stdout.take().expect("its output is piped");
    let unpacked = Command::new("tar").arg("-x").arg("-C").arg(&part).stdin(files).status();
    ensure!(unpacked.context("tar does not run")?.success(), "the files of {commit} cannot be unpacked");
    ensure!(archive.wait()?.success(), "git cannot give the files of {commit}");
    fs::rename(&part, &folder)?;
    Ok(folder)
}

/// Fails if this clone does not have the commit.
pub fn require_commit(commit: &str) -> anyhow::Result<()> {
    let name = format!("{commit}^{{commit}}");
    let has = Command::new("git")
        .args(["cat-file", "-e", &name])
        .current_dir(repository::root())
        .stderr(Stdio::null())
        .status()
        .context("git does not run")?;
    if !has.success() {
        bail!(
            "the released version {commit} is not in this clone, which may be a shallow one: `git fetch --unshallow` \
             brings it, or name its program"
        );
    }
    Ok(())
}

/// Builds the program of a released version, unless it was built before, and returns its path.
pub fn program(commit: &str) -> anyhow::Result<PathBuf> {
    let source = source(commit)?;
    let target = source.with_extension("target");
    let program = target.join("release/synod");
    if !program.exists() {
        println!("building the released program of {commit}");
        let status = Command::new("cargo")
            .args(["build", "--release", "--locked", "--no-default-features", "--package", "synod"])
            .current_dir(&source)
            .env("CARGO_TARGET_DIR", &target)
            .status()
            .context("cargo does not run")?;
        ensure!(status.success(), "the released program of {commit} does not build");
    }
    Ok(program)
}
