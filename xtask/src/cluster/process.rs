//! A child process that is killed when it is dropped.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;

use anyhow::Context as _;
use rustix::process::{Pid, Rlimit, getrlimit, kill_process, prlimit};

pub use rustix::process::{Resource, Signal};

#[derive(Debug)]
pub struct Process {
    child: Child,
}

impl Process {
    /// Starts a program with the command prefix `wrapper`, in a network namespace or in this one,
    /// and appends its output to `log`.
    pub fn start(
        program: &Path,
        arguments: &[OsString],
        namespace: Option<&str>,
        wrapper: &[OsString],
        log: &Path,
    ) -> anyhow::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        let errors = output.try_clone()?;
        let mut command = command_that_dies_with_us(program, namespace, wrapper);
        command.args(arguments).stdin(Stdio::null()).stdout(output).stderr(errors);
        let child = command.spawn().with_context(|| format!("{} does not start", program.display()))?;
        Ok(Self { child })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Its exit status, if it has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Whether all its threads have stopped. After SIGSTOP each finishes its system call first.
    pub fn is_stopped(&self) -> bool {
        let Ok(threads) = std::fs::read_dir(format!("/proc/{}/task", self.id())) else { return false };
        threads.flatten().all(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|status| status.contains("State:\tT"))
        })
    }

    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        kill_process(self.pid()?, signal).context("a process could not be signalled")
    }

    /// Sets a resource limit of the process, and returns the old one.
    pub fn limit(&self, resource: Resource, bound: Option<u64>) -> anyhow::Result<Option<u64>> {
        // The hard limit stays, so that the soft limit can be raised again without privileges.
        let limit = Rlimit { current: bound, maximum: getrlimit(resource).maximum };
        let before = prlimit(Some(self.pid()?), resource, limit);
        Ok(before.context("a process could not be limited")?.current)
    }

    fn pid(&self) -> anyhow::Result<Pid> {
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        id.context("a process has a positive id")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if it has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A command whose process the kernel kills when this thread ends, if the machine has `setpriv`.
fn command_that_dies_with_us(program: &Path, namespace: Option<&str>, wrapper: &[OsString]) -> Command {
    static HAS_SETPRIV: OnceLock<bool> = OnceLock::new();
    let has_setpriv = *HAS_SETPRIV.get_or_init(|| {
        let probe = Command::new("setpriv").args(["--pdeathsig", "keep", "true"]).status();
        probe.is_ok_and(|status| status.success())
    });
    let mut words: Vec<OsString> = Vec::new();
    if has_setpriv {
        words.extend(["setpriv", "--pdeathsig", "KILL"].map(OsString::from));
    }
    if let Some(namespace) = namespace {
        // Only the network is separate: disks that are mounted or removed later must be visible.
        words.extend(["nsenter".into(), format!("--net=/run/netns/{namespace}").into()]);
    }
    words.extend(wrapper.iter().cloned());
    words.push(program.into());
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    command
}
