//! Servers and clients in child processes, which are copies of this test program.
//!
//! A child runs one test, whose first step, [`Place::new`], turns it into its role. It reports on
//! its standard error, and a line on its standard input lets a waiting procedure return.

use std::io::{BufRead, BufReader, Read, Write, stdin};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, Command, Stdio};
use std::time::Duration;

use synod_lrpc::{Client, Interface};
pub use synod_test_support::PATIENCE;
use synod_test_support::wait_for;
use synod_trial::Child;

pub const ECHO: u32 = 1;
pub const FAIL: u32 = 2;
pub const PANIC: u32 = 3;
/// Returns its arguments twice.
pub const DOUBLE: u32 = 4;
/// Reports `entered`, waits for [`Process::release`], and returns its arguments.
pub const WAIT: u32 = 5;
/// Returns how often it has been called, in one byte.
pub const COUNT: u32 = 6;

pub const CLIENTS: usize = 3;
/// Not a whole number of words.
pub const STACK_BYTES: usize = 70_001;

const HOST_TEST: &str = "calls::bytes_of_every_size_come_back";

/// The path of a socket in a directory of its own.
pub struct Place {
    pub path: PathBuf,
    _directory: tempfile::TempDir,
}

impl Place {
    pub fn new() -> Place {
        if let (Ok(role), Some(path)) = (std::env::var("LRPC_ROLE"), std::env::var_os("LRPC_PATH")) {
            play(&role, Path::new(&path));
        }
        let directory = tempfile::tempdir().unwrap();
        Place { path: directory.path().join("s"), _directory: directory }
    }

    /// Starts a `server`, a `sleepy server` that never spins, or a `client` that calls [`WAIT`].
    pub fn start(&self, role: &str) -> Process {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", HOST_TEST, "--nocapture"])
            .env("LRPC_ROLE", role)
            .env("LRPC_PATH", &self.path)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map(Child::from)
            .unwrap();
        let mut process = Process { reports: BufReader::new(child.stderr.take().unwrap()), child };
        process.wait_for("ready");
        process
    }

    pub fn bind(&self) -> Client {
        let mut client = Client::bind(&self.path).unwrap();
        client.set_timeout(Some(PATIENCE));
        client
    }
}

/// A child, which is killed when this is dropped.
pub struct Process {
    child: Child,
    reports: BufReader<ChildStderr>,
}

impl Process {
    pub fn wait_for(&mut self, report: &str) {
        let mut others = Vec::new();
        for line in self.reports.by_ref().lines().map(Result::unwrap) {
            if line == report {
                return;
            }
            others.push(line);
        }
        panic!("expected `{report}`, found {others:#?}");
    }

    pub fn release(&mut self) {
        self.child.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
    }

    /// A file of `/proc` for each thread that serves a client.
    pub fn serving_threads(&self, file: &str) -> Vec<String> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let read = |thread: &Path, file| std::fs::read_to_string(thread.join(file)).ok();
        threads
            .filter_map(|thread| Some(thread.ok()?.path()))
            .filter(|thread| read(thread, "comm").as_deref() == Some("lrpc-serve\n"))
            .filter_map(|thread| read(&thread, file))
            .collect()
    }
}

pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(|| condition().then_some(()).ok_or_else(|| format!("expected that {what}")));
}

fn play(role: &str, path: &Path) -> ! {
    let (release, released) = std::sync::mpsc::channel();
    // Standard input closes even if the parent is killed, so no child outlives it.
    std::thread::spawn(move || {
        stdin().lines().for_each(|_| release.send(()).unwrap());
        std::process::exit(0);
    });
    if role == "client" {
        let mut client = Client::bind(path).unwrap();
        eprintln!("ready");
        panic!("expected to be killed, found {:?}", client.call(WAIT, b"orphan"));
    }
    let (released, count) = (std::sync::Mutex::new(released), std::sync::atomic::AtomicU8::new(1));
    let mut interface = Interface::new()
        .clients_max(CLIENTS)
        .stack_bytes(STACK_BYTES)
        .procedure(ECHO, |arguments, results| Ok(results.write_all(arguments)?))
        .procedure(FAIL, |arguments, _| Err(format!("no {}", str::from_utf8(arguments)?).into()))
        .procedure(PANIC, |_, results| {
            results.push(1);
            panic!("as the test asks")
        })
        .procedure(DOUBLE, |arguments, results| Ok(results.write_all(&arguments.repeat(2))?))
        .procedure(WAIT, move |arguments, results| {
            eprintln!("entered");
            released.lock().unwrap().recv()?;
            Ok(results.write_all(arguments)?)
        })
        .procedure(COUNT, move |_, results| {
            results.push(count.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
            Ok(())
        });
    if role == "sleepy server" {
        interface = interface.spin(Duration::ZERO);
    }
    let server = interface.export(path).unwrap();
    eprintln!("ready");
    server.serve_forever()
}
