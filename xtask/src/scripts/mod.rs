//! `cargo xtask scripts`: runs ruff and mypy on the Python files, and oxlint on the JavaScript.
//!
//! Tests need no types. `older.txt` exempts files from before these checks, and never grows.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;
use synod_test_cluster::command::{output, run, words};
use synod_test_cluster::repository;

use crate::browser::install_packages;
use crate::needs::{self, NODE, PYTHON};

const PYTHON_PACKAGES: &str = "ruff==0.17.9 mypy==2.5.0";
/// Each line has a tool, and a file that it leaves alone.
const OLDER: &str = include_str!("older.txt");

/// Check the Python and JavaScript files with linters and a type checker
#[derive(clap::Args)]
pub struct Scripts {}

impl Scripts {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        needs::provide(&[NODE, PYTHON])?;
        std::env::set_current_dir(repository::root())?;
        let python_tools = install_python_tools()?;
        let mut commands = Vec::new();

        let mut ruff = Command::new(python_tools.join("ruff"));
        ruff.args(["check", "--no-cache", "--quiet"]).args(files("ruff", "*.py")?);
        commands.push(ruff);

        // Programs in different folders have the same names, which one run of mypy refuses.
        for file in files("mypy", "*.py")?.iter().filter(|file| !is_test(file)) {
            let mut mypy = Command::new(python_tools.join("mypy"));
            mypy.args(["--strict", "--no-error-summary", "--follow-imports=silent", file]);
            mypy.env("MYPY_CACHE_DIR", repository::target().join("scripts/mypy"));
            commands.push(mypy);
        }

        let mut oxlint = Command::new(install_packages()?.join("node_modules/.bin/oxlint"));
        oxlint.arg("--deny-warnings").args(files("oxlint", "*js")?);
        commands.push(oxlint);

        let failures = commands.iter_mut().map(run).filter(Result::is_err).count();
        ensure!(failures == 0, "{failures} of the checks above have found something");
        println!("The scripts pass their linters and type checks.");
        Ok(())
    }
}

/// Installs ruff and mypy below `target`, and returns their folder.
fn install_python_tools() -> anyhow::Result<PathBuf> {
    let folder = repository::target().join("scripts/venv");
    let stamp = folder.join("installed");
    if fs::read_to_string(&stamp).ok().as_deref() != Some(PYTHON_PACKAGES) {
        run(words("python3 -m venv --clear").arg(&folder))?;
        let mut pip = Command::new(folder.join("bin/pip"));
        run(pip.args(["install", "--quiet"]).args(PYTHON_PACKAGES.split(' ')))?;
        fs::write(stamp, PYTHON_PACKAGES)?;
    }
    Ok(folder.join("bin"))
}

/// The files of a pattern that a tool checks, also those that are not committed yet.
fn files(tool: &str, pattern: &str) -> anyhow::Result<Vec<String>> {
    let listed = output(words("git ls-files --cached --others --exclude-standard").arg(pattern))?;
    let is_older = |file: &str| OLDER.lines().any(|line| line.split_once(' ') == Some((tool, file)));
    Ok(listed.lines().filter(|file| !is_older(file)).map(str::to_owned).collect())
}

fn is_test(file: &str) -> bool {
    file.split('/').any(|part| part == "tests" || part.starts_with("test_"))
}

#[test]
fn each_exempt_file_exists() {
    for line in OLDER.lines() {
        let (_, file) = line.split_once(' ').expect("a tool and a file");
        assert!(repository::root().join(file).exists(), "remove the line {line:?} from older.txt");
    }
}
