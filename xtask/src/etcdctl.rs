//! Runs `etcdctl`, or `synod` in its place, and installs Debian's etcd where it is missing.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use crate::cluster::POLL;

/// The result of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    /// Standard output.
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
    /// Never: it must exit by itself.
    Never,
    /// When its output contains this.
    AtOutput(&'a str),
    /// When the output of another command, with words separated by spaces, contains this.
    AtOutputOf(&'a str, &'a str),
    /// After this time.
    After(Duration),
}

/// A program and the Debian package that has it.
pub type Packaged = (&'static str, &'static str);
pub const CLIENT: Packaged = ("etcdctl", "etcd-client");
pub const SERVER: Packaged = ("etcd", "etcd-server");

/// Installs the programs that are missing.
pub fn install(programs: &[Packaged]) -> anyhow::Result<()> {
    for &(program, package) in programs {
        if is_installed(program) {
            continue;
        }
        println!("{program} is missing; installing Debian's {package}");
        let installed = Command::new("apt-get")
            .args(["install", "-y", "-q", "--no-install-recommends", package])
            .env("DEBIAN_FRONTEND", "noninteractive")
            .stdout(Stdio::null())
            .status();
        if !installed.is_ok_and(|status| status.success()) || !is_installed(program) {
            bail!("{program} is missing and `apt-get install {package}` failed; install it by hand");
        }
    }
    Ok(())
}

/// Whether the program is in one of the folders of `PATH`.
pub fn is_installed(program: &str) -> bool {
    find(program).is_some()
}

/// The program's path, by the folders of `PATH`.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|path| path.is_file())
}

/// The first line of `etcdctl version`.
pub fn version() -> String {
    let output = Command::new("etcdctl").arg("version").env("ETCDCTL_API", "3").output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    text.lines().next().unwrap_or("etcdctl of unknown version").to_owned()
}

/// Runs a command of `program` against a cluster.
///
/// # Errors
/// It neither exits nor is stopped within `time_max`.
pub fn run(
    program: &Path,
    endpoints: &str,
    words: &[String],
    stdin: &str,
    stop: Stop<'_>,
    time_max: Duration,
) -> anyhow::Result<Output> {
    let mut command = Command::new(program);
    command.args(words).env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", endpoints);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let name = program.display();
    let mut running = Killed(command.spawn().with_context(|| format!("{name} does not start"))?);
    let mut input = running.0.stdin.take().context("standard input is a pipe")?;
    // Fails if the command does not read its input, which is allowed.
    let _ = input.write_all(stdin.as_bytes());
    drop(input);
    let output = collect(running.0.stdout.take().context("standard output is a pipe")?);
    let errors = collect(running.0.stderr.take().context("standard error is a pipe")?);
    let began = Instant::now();
    let was_stopped = loop {
        if running.0.try_wait()?.is_some() {
            break false;
        }
        match stop {
            Stop::AtOutput(words) if text(&output).contains(words) => {
                // The rest of the same write, such as the end of the line, arrives at once.
                std::thread::sleep(POLL * 4);
                break true;
            }
            Stop::AtOutputOf(command, words) => {
                let command: Vec<String> = command.split(' ').map(str::to_owned).collect();
                let output = run(program, endpoints, &command, "", Stop::Never, time_max)?;
                if output.stdout.contains(words) {
                    break true;
                }
            }
            Stop::After(time) if began.elapsed() > time => break true,
            _ => {}
        }
        if began.elapsed() > time_max {
            bail!(
                "{name} {} did not end within {time_max:?}; so far it said:\n{}",
                words.join(" "),
                text(&output)
            );
        }
        std::thread::sleep(POLL / 4);
    };
    let code = if was_stopped { None } else { running.0.wait()?.code() };
    let succeeded = was_stopped || code == Some(0);
    drop(running);
    let error = finish(errors).trim_end().lines().last().unwrap_or_default().to_owned();
    Ok(Output { stdout: finish(output), error, succeeded, code })
}

/// The bytes read from a pipe so far, and the thread that reads.
type Pipe = (Arc<Mutex<Vec<u8>>>, std::thread::JoinHandle<()>);

fn collect(mut pipe: impl std::io::Read + Send + 'static) -> Pipe {
    let bytes = Arc::new(Mutex::new(Vec::new()));
    let collected = bytes.clone();
    let reading = std::thread::spawn(move || {
        let mut chunk = [0; 4096];
        while let Ok(length @ 1..) = pipe.by_ref().read(&mut chunk) {
            collected.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&chunk[..length]);
        }
    });
    (bytes, reading)
}

fn text(pipe: &Pipe) -> String {
    String::from_utf8_lossy(&pipe.0.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
}

/// The whole text of a pipe whose writer has exited.
fn finish(pipe: Pipe) -> String {
    let (bytes, reading) = pipe;
    // A reader that failed has read what there was.
    let _ = reading.join();
    let bytes = bytes.lock().unwrap_or_else(PoisonError::into_inner);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Kills the process when it is dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // Fails only if it has exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
