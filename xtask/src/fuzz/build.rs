//! Builds the targets with instrumentation.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, output, run, words};
use synod_test_cluster::repository;

/// Flags of the stable compiler: edge counters, a table of their places, and traced comparisons.
const INSTRUMENTATION: &[&str] = &[
    "--cfg=fuzzing",
    // Warnings are clippy's job.
    "--cap-lints=allow",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
];

/// The names of all targets, sorted.
pub fn targets() -> anyhow::Result<Vec<String>> {
    let folder = repository::root().join("test/fuzz/targets");
    let mut names = Vec::new();
    for entry in fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            names.extend(path.file_stem().map(|name| name.to_string_lossy().into_owned()));
        }
    }
    names.sort();
    Ok(names)
}

/// Builds `targets` with the locked dependencies of the workspace.
pub fn build(targets: &[String]) -> anyhow::Result<()> {
    let package = repository::root().join("test/fuzz");
    fs::copy(repository::root().join("Cargo.lock"), package.join("Cargo.lock"))
        .context("cannot copy Cargo.lock to the fuzz targets")?;
    let mut build = cargo(&format!("build --quiet --release --target {}", host()?));
    build.args(targets.iter().flat_map(|target| ["--bin", target])).current_dir(package);
    // Cargo separates encoded flags by this byte.
    build.env("CARGO_ENCODED_RUSTFLAGS", INSTRUMENTATION.join("\x1f")).env_remove("RUSTFLAGS");
    run(build.env("CARGO_TARGET_DIR", folder()))
}

/// The path of a target's program.
pub fn program(target: &str) -> anyhow::Result<PathBuf> {
    Ok(folder().join(host()?).join("release").join(target))
}

/// Where builds, corpora and findings are.
pub fn folder() -> PathBuf {
    repository::target().join("fuzz")
}

/// The host's target triple. With an explicit `--target`, cargo does not use the flags for build
/// scripts.
fn host() -> anyhow::Result<String> {
    Ok(output(&mut words("rustc --print host-tuple"))?.trim().to_owned())
}
