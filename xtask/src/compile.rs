//! `cargo xtask compile`: checks the builds that the tests of the workspace do not make.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use synod_test_cluster::command::{cargo, find, output, run, words};
use synod_test_cluster::repository;

const TARGETS: [&str; 2] = ["aarch64-unknown-linux-gnu", "aarch64-apple-darwin"];
/// A version of Rust for which conda-forge has the standard libraries of both targets.
const CONDA_RUST: &str = "1.94.0";
/// What has become stable after that version, and is used here or in a dependency.
const STABLE_SINCE: &str = "atomic_try_update,cfg_select,if_let_guard,ptr_as_ref_unchecked";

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
                TARGETS.into_iter().try_for_each(|target| check_target(target, &libraries))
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
    let mut check =
        cargo(&format!("check --quiet --keep-going --package synod --ignore-rust-version --target {target}"));
    for library in libraries {
        check.args(["--config", &format!("target.{target}.{library}.rustc-link-lib=[]")]);
    }
    use_toolchain(&mut check, target, &folder, (CONDA_RUST, &TARGETS))?;
    if check.get_envs().any(|(name, _)| name == "RUSTC") {
        check.env("RUSTC_BOOTSTRAP", "1").env("RUSTFLAGS", format!("-Zcrate-attr=feature({STABLE_SINCE})"));
    }
    run(&mut check)?;
    println!("The program compiles for {target}.");
    Ok(())
}

/// Lets a command of cargo compile for `target`, and keep its files in `folder`. If the usual
/// toolchain lacks the target, this version of Rust with these targets is installed there.
pub fn use_toolchain(
    cargo: &mut Command,
    target: &str,
    folder: &Path,
    (version, targets): (&str, &[&str]),
) -> anyhow::Result<()> {
    cargo.env("CARGO_TARGET_DIR", folder);
    let own = output(&mut words(&format!("rustc --print target-libdir --target {target}")))?;
    if Path::new(own.trim()).exists() {
        return Ok(());
    }
    let toolchain = folder.join("toolchain");
    if !toolchain.join("lib/rustlib").join(target).exists() {
        find("micromamba")
            .with_context(|| format!("run `rustup target add {target}`, or install micromamba"))?;
        let mut install = words("micromamba create --yes --quiet --channel conda-forge --prefix");
        run(install
            .arg(&toolchain)
            .arg(format!("rust={version}"))
            .args(targets.iter().map(|target| format!("rust-std-{target}={version}"))))?;
    }
    cargo.env("RUSTC", toolchain.join("bin/rustc"));
    Ok(())
}
