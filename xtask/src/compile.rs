//! `cargo xtask compile`: checks the builds that the tests of the workspace do not make.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, output, run};
use synod_test_cluster::repository;

use crate::needs::{self, LINUX_ARM64, MACOS_ARM64, Need};

const TARGETS: [Need; 2] = [LINUX_ARM64, MACOS_ARM64];

/// Check the builds that the tests do not make
#[derive(clap::Args)]
pub struct Compile {
    /// Which ones
    what: What,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum What {
    /// The fuzz targets and the benchmarks, which are outside the workspace
    Outside,
    /// The program's Rust code for arm64, with Linux and macOS
    Targets,
    /// Each crate from the package that a registry would get
    Packages,
}

impl Compile {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        std::env::set_current_dir(repository::root())?;
        let metadata =
            serde_json::from_str::<serde_json::Value>(&output(&mut cargo("metadata --format-version 1"))?)?;
        let packages = metadata["packages"].as_array().context("cargo lists no packages")?;
        match self.what {
            What::Outside => ["test/fuzz", "test/benches"].into_iter().try_for_each(check_outside),
            What::Targets => {
                let libraries: Vec<_> =
                    packages.iter().filter_map(|package| package["links"].as_str()).collect();
                needs::provide(&TARGETS)?;
                TARGETS.iter().try_for_each(|target| check_target(target.name(), &libraries))
            }
            What::Packages => {
                let private =
                    packages.iter().filter(|it| it["publish"].as_array().is_some_and(Vec::is_empty));
                let excluded =
                    private.filter_map(|it| it["name"].as_str()).flat_map(|name| ["--exclude", name]);
                // Cargo keeps the packages that it has unpacked for a folder, even if they have
                // changed since. So each run has a new one.
                let folder = tempfile::tempdir_in(repository::target())?;
                run(cargo("package --workspace --allow-dirty")
                    .env("CARGO_TARGET_DIR", folder.path())
                    .args(excluded)
                    // A package has none of the workspace's profiles.
                    .env("CARGO_PROFILE_DEV_DEBUG", "false")
                    .env("CARGO_INCREMENTAL", "0"))
            }
        }
    }
}

fn check_outside(package: &str) -> anyhow::Result<()> {
    fs::copy("Cargo.lock", Path::new(package).join("Cargo.lock"))?;
    let mut check = cargo("check --quiet --bins");
    run(check.current_dir(package).env("CARGO_TARGET_DIR", repository::target().join("outside")))
}

/// `libraries` are those of dependencies with C code. A check links nothing, so their build scripts
/// are switched off, and no C compiler for the target is needed.
fn check_target(target: &str, libraries: &[&str]) -> anyhow::Result<()> {
    let folder = repository::target().join("targets");
    let mut check = cargo(&format!("check --quiet --keep-going --package synod --target {target}"));
    for library in libraries {
        check.args(["--config", &format!("target.{target}.{library}.rustc-link-lib=[]")]);
    }
    run(check.env("CARGO_TARGET_DIR", folder))?;
    println!("The program compiles for {target}.");
    Ok(())
}
