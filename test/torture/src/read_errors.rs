//! Makes some files of one process unreadable, while their bytes stay as they are.
//!
//! strace fails the system calls, so this works with any program and any file system. The error
//! belongs to a path, and does not follow a file that is renamed.

use std::fmt;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{output, words};
use synod_test_cluster::{POLL, Process, Signal};

/// How long strace may take to attach, and to detach.
const WAIT_MAX: Duration = Duration::from_secs(20);
const READS: &str = "read,pread64,readv,preadv,preadv2";
/// The word with which strace marks a call that it has failed.
const INJECTED: &str = "(INJECTED)";

/// An error of a sick file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// A bad sector, or a network disk that is away. The file can still be opened.
    Io,
    /// A wrong checksum in an inode of ext4.
    BadMessage,
    /// A corrupt structure of XFS or ext4.
    Unclean,
    /// A wrong owner, or a file server that has forgotten its client.
    Access,
}

impl ReadError {
    pub const ALL: [Self; 4] = [Self::Io, Self::BadMessage, Self::Unclean, Self::Access];
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Io => "EIO",
            Self::BadMessage => "EBADMSG",
            Self::Unclean => "EUCLEAN",
            Self::Access => "EACCES",
        })
    }
}

/// Files with their error.
#[derive(Clone, Debug)]
pub struct Unreadable {
    pub files: Vec<PathBuf>,
    pub error: ReadError,
}

/// The errors last until this is ended or dropped, or the process exits.
#[derive(Debug)]
pub struct Tracer {
    strace: Process,
    trace: PathBuf,
}

/// Fails unless strace is installed, and may attach to the members.
pub fn check_possible() -> anyhow::Result<()> {
    output(&mut words("strace -V")).context("read errors need strace: install that package")?;
    let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").unwrap_or_default();
    let is_allowed = match scope.trim() {
        "" | "0" => true,
        "1" | "2" => rustix::process::geteuid().is_root(),
        _ => false,
    };
    ensure!(is_allowed, "read errors need strace, which kernel.yama.ptrace_scope keeps from attaching");
    Ok(())
}

impl Unreadable {
    /// Begins the errors. The failed calls are listed in the file `trace`.
    pub async fn attach(&self, process: &mut Process, trace: &Path) -> anyhow::Result<Tracer> {
        // Without a path, strace would fail the reads of sockets too.
        ensure!(!self.files.is_empty(), "expected files to make unreadable, found none");
        let calls = match self.error {
            ReadError::Io => READS.to_owned(),
            _ => format!("{READS},openat"),
        };
        let mut command = Command::new("strace");
        command.args(["-f", "-qq", "--signal=none", "-o"]).arg(trace);
        command.arg(format!("--trace={calls}"));
        command.arg(format!("--inject={calls}:error={}", self.error));
        command.arg(format!("--attach={}", process.id()));
        for file in &self.files {
            command.arg("-P").arg(file);
        }
        // Ctrl-C must not end the errors early. Strace ends with the process that it traces.
        command.process_group(0);
        let strace = Process::spawn(command.stdin(Stdio::null()).stderr(Stdio::null()))?;
        let began = Instant::now();
        while process.exit_status().is_none() && !process.is_traced() {
            ensure!(began.elapsed() < WAIT_MAX, "strace did not attach within {WAIT_MAX:?}");
            tokio::time::sleep(POLL).await;
        }
        Ok(Tracer { strace, trace: trace.to_owned() })
    }
}

impl Tracer {
    /// Ends the errors. Returns how many calls have failed.
    pub async fn end(mut self) -> anyhow::Result<u64> {
        if self.strace.exit_status().is_none() {
            self.strace.signal(Signal::TERM)?;
        }
        let began = Instant::now();
        while self.strace.exit_status().is_none() {
            ensure!(began.elapsed() < WAIT_MAX, "strace did not detach within {WAIT_MAX:?}");
            tokio::time::sleep(POLL).await;
        }
        Ok(self.failed_calls())
    }

    /// How many calls have failed so far.
    pub fn failed_calls(&self) -> u64 {
        let trace = fs::read(&self.trace).unwrap_or_default();
        String::from_utf8_lossy(&trace).matches(INJECTED).count() as u64
    }
}
