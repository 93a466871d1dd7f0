//! Runs, finds and installs other programs.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

/// A command for a program with arguments that are separated by spaces.
pub fn words(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().expect("a command line begins with a program"));
    command.args(words);
    command
}

/// A command of cargo.
pub fn cargo(arguments: &str) -> Command {
    let mut cargo = words(&format!("cargo {arguments}"));
    // `cargo run` sets these for this program. Build scripts that watch them would run again.
    let is_own = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_own(&name.to_string_lossy())) {
        cargo.env_remove(name);
    }
    cargo
}

/// Runs a command that must succeed. It prints to this program's output.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("cannot run {}", shown(command)))?;
    ensure!(status.success(), "{} ended with {status}", shown(command));
    Ok(())
}

/// Runs a command that must succeed, and returns its standard output.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output();
    checked(command, output)
}

/// The standard output of a command that has run. Fails with its standard error unless it
/// succeeded.
pub fn checked(command: &Command, output: std::io::Result<std::process::Output>) -> anyhow::Result<String> {
    let output = output.with_context(|| format!("cannot run {}", shown(command)))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{} ended with {}: {}", shown(command), output.status, errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn shown(command: &Command) -> String {
    let words: Vec<_> = [command.get_program()].into_iter().chain(command.get_args()).collect();
    format!("`{}`", words.join(" ".as_ref()).display())
}

/// The path of a program in `PATH`.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|path| path.is_file())
}

/// The path of a program. If it is missing, Debian's package is installed, but only with `CI=true`.
pub fn install(program: &str, package: &str) -> anyhow::Result<PathBuf> {
    if find(program).is_none() {
        anyhow::ensure!(
            std::env::var_os("CI").is_some_and(|value| value == "true"),
            "{program} is missing: install Debian's package {package}, or set CI=true to have it installed"
        );
        println!("{program} is missing; installing Debian's package {package}");
        for line in ["apt-get update", &format!("apt-get install -y --no-install-recommends {package}")] {
            let installed = run(words(line).env("DEBIAN_FRONTEND", "noninteractive").stdout(Stdio::null()));
            installed.with_context(|| format!("install {program} by hand"))?;
        }
    }
    find(program).with_context(|| format!("{package} is installed, but {program} is not in PATH"))
}
