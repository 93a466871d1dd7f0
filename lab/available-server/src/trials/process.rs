//! The directory of a trial, its child processes, and waits with a bound.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use synod_cli_support::Failure;
use synod_trial::{Child, Signal};

/// The bound of a wait. Only something that is stuck takes this long, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Debug, clap::Args)]
pub struct DirectoryArgument {
    /// New directory for the data, the logs and the results [default: in the current directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl DirectoryArgument {
    /// The default is not a temporary folder, which may be in memory and sync for free.
    pub fn create(&self, trial: &str) -> Result<PathBuf, Failure> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let path = self.dir.clone().unwrap_or_else(|| format!("{trial}-{now}").into());
        let created = fs::create_dir(&path).and_then(|()| fs::create_dir(path.join("data")));
        created.map_err(|error| {
            Failure::usage(format!(
                "cannot create {}: {error}; name a new directory with --dir",
                path.display()
            ))
        })?;
        Ok(path)
    }
}

/// Removes the nodes' data, and keeps the logs and the results.
pub fn remove_data(directory: &Path) -> Result<(), Failure> {
    fs::remove_dir_all(directory.join("data")).map_err(cannot("remove the data"))
}

pub fn cannot(what: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::internal(format!("cannot {what}: {error}"))
}

/// A process of this program, which is killed when this is dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
    /// Where its output begins in the log, which earlier processes have used too.
    log_start: usize,
}

impl Process {
    /// Runs it in `directory`, with its output in `NAME.log`.
    pub fn start(directory: &Path, name: &str, arguments: &str) -> Result<Process, Failure> {
        let log = directory.join(format!("{name}.log"));
        let start = || {
            let file = File::options().create(true).append(true).open(&log)?;
            let log_start = file.metadata()?.len() as usize;
            let mut command = Command::new(std::env::current_exe()?);
            // The user's variables for etcd must not point it at a real cluster.
            command.args(arguments.split_whitespace()).current_dir(directory).env_clear();
            Ok((
                Child::spawn(command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file))?,
                log_start,
            ))
        };
        let (child, log_start) = start().map_err(cannot("start a process"))?;
        Ok(Process { child, log, log_start })
    }

    /// The first whole line of its output that has these words.
    pub async fn wait_for_line(&mut self, words: &str, limit: Duration) -> Result<String, Failure> {
        let what = format!("`{words}` in {}", self.log.display());
        wait_for(&what, limit, async || {
            let alive = self.check_alive();
            let output = self.output();
            match output.split_inclusive('\n').find(|line| line.contains(words) && line.ends_with('\n')) {
                Some(line) => Ok(Some(line.to_owned())),
                None => alive.map(|()| None),
            }
        })
        .await
    }

    pub fn check_alive(&mut self) -> Result<(), Failure> {
        let Some(status) = self.child.try_wait().map_err(cannot("watch a process"))? else { return Ok(()) };
        let (output, log) = (self.output(), self.log.display());
        let last = output.lines().next_back().unwrap_or_default();
        Err(Failure::refused(format!("a process has ended by itself ({status}); {log} ends with: {last}")))
    }

    pub fn signal(&self, signal: Signal) -> Result<(), Failure> {
        self.child.signal(signal).map_err(cannot("send a signal"))
    }

    /// The most resident memory that it has had. Only Linux tells.
    pub fn peak_bytes(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        let kibibytes = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
        Some(kibibytes.parse::<u64>().ok()? << 10)
    }

    fn output(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).into_owned()
    }
}

/// Polls until `attempt` gives a value or an error.
pub async fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<Option<T>, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt().await? {
            return Ok(value);
        }
        if began.elapsed() > limit {
            return Err(Failure::refused(format!("waited {limit:?} in vain for {what}")));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
