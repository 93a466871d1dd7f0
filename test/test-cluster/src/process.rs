//! A child process that is killed when it is dropped.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
#[cfg(target_os = "linux")]
use rustix::process::{Pid, Rlimit, getrlimit, prlimit};
pub use rustix::process::{Resource, Signal};
use synod_test_support::Wait;
use synod_trial::Child;

use crate::command;

/// A running child process.
#[derive(Debug)]
pub struct Process {
    child: Child,
}

impl Process {
    /// Starts a program, whose path is the first of `words`, and appends its output to `log`. The
    /// kernel kills it when this thread ends, if the machine has `setpriv`.
    pub fn start(words: &[OsString], log: &Path) -> anyhow::Result<Self> {
        Self::start_with_stderr(words, log, log)
    }

    /// As [`Process::start`], with another file for standard error.
    pub fn start_with_stderr(words: &[OsString], log: &Path, stderr: &Path) -> anyhow::Result<Self> {
        static HAS_SETPRIV: LazyLock<bool> =
            LazyLock::new(|| command::output(&mut command::words("setpriv --pdeathsig keep true")).is_ok());
        let mut command = command::words(if *HAS_SETPRIV { "setpriv --pdeathsig KILL" } else { "env" });
        if *HAS_SETPRIV {
            // Ctrl-C then reaches only the tool, which can finish its checks first.
            command.process_group(0);
        }
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        let errors = OpenOptions::new().append(true).open(stderr)?;
        Self::spawn(command.args(words).stdin(Stdio::null()).stdout(output).stderr(errors))
    }

    /// Starts a command unchanged.
    pub fn spawn(command: &mut Command) -> anyhow::Result<Self> {
        Ok(Self { child: Child::spawn(command).with_context(|| format!("cannot start {command:?}"))? })
    }

    /// Starts a command whose standard output and standard error replace the content of `log`.
    pub fn spawn_with_log(command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let output = File::create(log)?;
        let errors = output.try_clone()?;
        Self::spawn(command.stdout(output).stderr(errors))
    }

    /// Waits until its `log` has `words`. Fails with the log if it exits without them, or after
    /// `patience`.
    pub fn wait_for_words(&mut self, log: &Path, words: &str, patience: Duration) -> anyhow::Result<()> {
        let mut text = String::new();
        let has_words = Wait::up_to(patience).until(|| {
            // The log is read afterwards, so that the last words before an exit count.
            let has_ended = self.exit_status().is_some();
            text = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
            ensure!(text.contains(words) || !has_ended, "it has ended without {words:?}: {text}");
            anyhow::Ok(text.contains(words))
        })?;
        ensure!(has_words, "no {words:?} within {patience:?}: {text}");
        Ok(())
    }

    /// Stops it with SIGTERM, which must end it successfully within `patience`.
    pub fn stop(&mut self, patience: Duration) -> anyhow::Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait_for_exit(patience);
        let status = status.with_context(|| format!("a server still runs {patience:?} after SIGTERM"))?;
        ensure!(status.success(), "a server has stopped with {status}");
        Ok(())
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Its exit status, if it has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Its exit status, if it exits within `patience`.
    pub fn wait_for_exit(&mut self, patience: Duration) -> Option<ExitStatus> {
        Wait::up_to(patience).retry(|| self.exit_status().ok_or(())).ok()
    }

    /// Whether all its threads have stopped. After SIGSTOP each finishes its system call first.
    pub fn is_stopped(&self) -> bool {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{}/task", self.id())) else { return false };
        threads.flatten().all(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|status| status.contains("State:\tT"))
        })
    }

    /// Whether a tracer has attached to all its threads.
    pub fn is_traced(&self) -> bool {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{}/task", self.id())) else { return false };
        // A thread that has ended meanwhile has no status.
        let mut states =
            threads.flatten().filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
        states.all(|status| !status.contains("TracerPid:\t0\n"))
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.child.signal(signal).context("cannot send a signal to a process")
    }

    /// Sets a resource limit of the process, and returns the old one. Only Linux can do that.
    #[cfg(target_os = "linux")]
    pub fn limit(&self, resource: Resource, bound: Option<u64>) -> anyhow::Result<Option<u64>> {
        // The hard limit stays, so that the soft limit can be raised again without privileges.
        let limit = Rlimit { current: bound, maximum: getrlimit(resource).maximum };
        let before = prlimit(Some(Pid::from_child(&self.child)), resource, limit);
        Ok(before.context("cannot limit a process")?.current)
    }
}
