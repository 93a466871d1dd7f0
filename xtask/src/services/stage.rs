//! [`Stage`]: the directory and the processes of one check.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Process, ShellDirectory};
use synod_test_support::Wait;

const PATIENCE: Duration = Duration::from_secs(30);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// A temporary directory in which lines of the shell run, with `synod` in their `PATH`.
pub struct Stage(ShellDirectory);

/// A free port of the loopback address.
pub fn port() -> anyhow::Result<u16> {
    // An even port may be in use for UDP, as the claim of its block.
    Ok(synod_test_support::free_ports(2)?[1])
}

impl Stage {
    pub fn new(program: &Path) -> anyhow::Result<Stage> {
        ShellDirectory::new(program, &["synod"]).map(Stage)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }

    /// Writes a private file.
    pub fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        fs::write(self.path(name), text)?;
        Ok(fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o600))?)
    }

    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    /// Kerberos finds its files here, and not where the machine has its own.
    fn shell(&self, line: &str) -> Command {
        let mut shell = self.0.shell("-c", line);
        let files =
            [("KRB5_CONFIG", "krb5.conf"), ("KRB5_KDC_PROFILE", "kdc.conf"), ("KRB5CCNAME", "tickets")];
        shell.envs(
            files
                .into_iter()
                .chain([("KRB5RCACHEDIR", ""), ("HOME", "")])
                .map(|(name, file)| (name, self.path(file))),
        );
        shell
    }

    /// Runs a line, and returns its exit code and both its outputs.
    pub fn try_run(&self, line: &str) -> anyhow::Result<(i32, String)> {
        let mut shell = self.shell("exec timeout 60 sh -c \"$0\" 2>&1");
        let output = shell.arg(line).output().with_context(|| format!("cannot run `{line}`"))?;
        Ok((output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Runs a line that must succeed, and must print `expected`.
    pub fn run(&self, line: &str, expected: &str) -> anyhow::Result<String> {
        let (code, output) = self.try_run(line)?;
        ensure!(
            code == 0 && output.contains(expected),
            "`{line}`: expected {expected:?}, found code {code} and {output}"
        );
        Ok(output)
    }

    /// Runs a line that must fail, and must print `expected`.
    pub fn fails(&self, line: &str, expected: &str) -> anyhow::Result<()> {
        let (code, output) = self.try_run(line)?;
        ensure!(
            code != 0 && output.contains(expected),
            "`{line}`: expected the error {expected:?}, found code {code} and {output}"
        );
        Ok(())
    }

    /// Starts a server whose output goes to `NAME.log`, and waits until that has `ready`.
    pub fn start(&self, name: &str, line: &str, ready: &str) -> anyhow::Result<Process> {
        let log = self.path(&format!("{name}.log"));
        let mut process = Process::spawn_with_log(&mut self.shell(&format!("exec {line}")), &log)?;
        process.wait_for_words(&log, ready, PATIENCE).with_context(|| format!("`{line}`"))?;
        ensure!(process.exit_status().is_none(), "`{line}` has ended");
        Ok(process)
    }

    /// Repeats a line until it prints `expected`.
    pub fn eventually(&self, line: &str, expected: &str) -> anyhow::Result<()> {
        self.eventually_after(Duration::ZERO, line, expected)
    }

    /// As [`Stage::eventually`], for something that takes `delay` even on an idle machine.
    pub fn eventually_after(&self, delay: Duration, line: &str, expected: &str) -> anyhow::Result<()> {
        let mut last = String::new();
        let result = until_within(delay + PATIENCE, &format!("{expected:?} from `{line}`"), || {
            last = self.try_run(line)?.1;
            Ok(last.contains(expected))
        });
        result.context(last)
    }

    pub fn log_tails(&self) -> String {
        let names = fs::read_dir(self.0.root())
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|it| it.file_name().into_string().ok());
        let tail = |name: String| {
            let log = self.read(&name);
            let lines: Vec<_> = log.lines().collect();
            format!("--- {name}\n{}\n", lines[lines.len().saturating_sub(8)..].join("\n"))
        };
        names.filter(|name| name.ends_with(".log")).map(tail).collect()
    }
}

pub fn until(what: &str, holds: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    until_within(PATIENCE, what, holds)
}

fn until_within(
    patience: Duration,
    what: &str,
    holds: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let has_held = Wait::up_to(patience).pausing(LOOK_AGAIN).until(holds)?;
    ensure!(has_held, "waited in vain for {what}");
    Ok(())
}

/// Stops a server with SIGTERM, which must end it well.
pub fn stop(mut process: Process) -> anyhow::Result<()> {
    process.stop(PATIENCE)
}
