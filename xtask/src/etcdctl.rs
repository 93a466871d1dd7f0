//! Runs `etcdctl`, or `synod` in its place.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::ensure;
use synod_test_cluster::{POLL, Process};

/// The timeout of an ordinary command.
pub const COMMAND_MAX: Duration = Duration::from_secs(20);

/// The result of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub stdout: String,
    /// The last line of standard error.
    pub error: String,
    /// Whether it exited with 0, or was stopped on purpose.
    pub succeeded: bool,
    /// The exit code, unless it was stopped.
    pub code: Option<i32>,
}

/// When a command is stopped.
#[derive(Clone, Copy, Debug)]
pub enum Stop<'a> {
    /// The command must exit by itself.
    Never,
    /// When its output contains this text.
    AtOutput(&'a str),
    /// When the output of another command contains this text.
    AtOutputOf(&'a str, &'a str),
    After(Duration),
}

/// A client program with the endpoints of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Etcdctl<'a> {
    pub program: &'a Path,
    pub endpoints: &'a str,
    /// A command fails if it has neither exited nor been stopped after this time.
    pub time_max: Duration,
}

impl<'a> Etcdctl<'a> {
    /// The `etcdctl` in `PATH`.
    pub fn stock(endpoints: &'a str) -> Self {
        Self { program: Path::new("etcdctl"), endpoints, time_max: COMMAND_MAX }
    }

    /// Runs a command without input, whose arguments are separated by spaces.
    pub fn line(self, line: &str, stop: Stop<'_>) -> anyhow::Result<Output> {
        self.run(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), "", stop)
    }

    pub fn run(self, words: &[String], input: &str, stop: Stop<'_>) -> anyhow::Result<Output> {
        let folder = tempfile::tempdir()?;
        let [stdin, stdout, stderr] = ["in", "out", "error"].map(|name| folder.path().join(name));
        let text = |path| anyhow::Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned());
        fs::write(&stdin, input)?;
        let mut command = Command::new(self.program);
        command.args(words).env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", self.endpoints);
        command.stdin(File::open(stdin)?).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        let (mut process, began) = (Process::spawn(&mut command)?, Instant::now());
        let status = loop {
            if let Some(status) = process.exit_status() {
                break Some(status);
            }
            match stop {
                Stop::AtOutput(wanted) if text(&stdout)?.contains(wanted) => {
                    // The rest of the same answer, such as the end of the line, follows at once.
                    std::thread::sleep(POLL * 4);
                    break None;
                }
                Stop::AtOutputOf(line, wanted) if self.line(line, Stop::Never)?.stdout.contains(wanted) => {
                    break None;
                }
                Stop::After(time) if began.elapsed() > time => break None,
                _ => std::thread::sleep(POLL / 4),
            }
            ensure!(began.elapsed() < self.time_max, "{command:?} timed out after:\n{}", text(&stdout)?);
        };
        drop(process);
        let error = text(&stderr)?.trim_end().lines().last().unwrap_or_default().to_owned();
        let succeeded = status.is_none_or(|status| status.success());
        Ok(Output { stdout: text(&stdout)?, error, succeeded, code: status.and_then(|status| status.code()) })
    }
}
