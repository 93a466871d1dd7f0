//! The released versions, whose data, commands and API must keep working.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;

use crate::command::{cargo, output, run, words};
use crate::repository;

/// Their commits, oldest first. `xtask/src/released` lists their commands, and the server's
/// tests have data that each has written.
pub const COMMITS: &[&str] = &[
    "209711f9da66a8c55061f95be6d6349a57413cd9",
    "4f7e8570e4e24af29d83372bc12e378d16557686",
    "059ca76817572d14089c0a9f48d7df2b9c86c905",
    "08adf669d35e2b4f7845cb16a12ec15f5ad8f0dd",
    "9368bcb61ac0e6cce25f24659495082eb1d8d64d",
];

/// Unpacks the source of a released version into the build folder, and returns its path.
pub fn source(commit: &str) -> anyhow::Result<PathBuf> {
    let folder = repository::target().join("released").join(commit);
    if folder.join("Cargo.toml").exists() {
        return Ok(folder);
    }
    let (part, archive) = (folder.with_extension("part"), folder.with_extension("tar"));
    fs::create_dir_all(&part)?;
    output(words("git archive -o").arg(&archive).arg(commit).current_dir(repository::root())).context(
        "the released version is not in this clone; if it is a shallow one, run `git fetch --unshallow`",
    )?;
    output(words("tar -xf").arg(&archive).current_dir(&part))?;
    fs::remove_file(archive)?;
    fs::rename(&part, &folder)?;
    Ok(folder)
}

/// Builds the program of a released version, unless it exists, and returns its path. Most of it is
/// not optimized, so it is not for benchmarks.
pub fn program(commit: &str) -> anyhow::Result<PathBuf> {
    let source = source(commit)?;
    let target = source.with_extension("target");
    let program = target.join("release/synod");
    if !program.exists() {
        println!("building the released program in {}", source.display());
        let mut build = cargo("build --release --locked --no-default-features --package synod");
        for setting in ["opt-level=0", "lto='off'", "codegen-units=16", "package.blowfish.opt-level=1"] {
            build.args(["--config", &format!("profile.release.{setting}")]);
        }
        run(build.current_dir(&source).env("CARGO_TARGET_DIR", &target))?;
    }
    Ok(program)
}
