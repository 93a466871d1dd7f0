//! Makes real file operations fail without special permissions, by lowering limits of the process.

use std::{
    env, fs,
    process::{Command, Output},
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const OWN_PROCESS: &str = "ENGINE_OWN_PROCESS";

/// A limit of the process.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// Files cannot be longer than this, as on a full disk.
    FileBytes(u64),
    /// This many more files can be opened.
    MoreFiles(usize),
}

/// The limit ends when this is dropped.
pub struct Limited {
    resource: Resource,
    before: Rlimit,
}

impl Limit {
    pub fn set(self) -> Limited {
        let (resource, soft) = match self {
            Self::FileBytes(bytes) => (Resource::Fsize, bytes),
            Self::MoreFiles(files) => (Resource::Nofile, lowest_free(files)),
        };
        let before = getrlimit(resource);
        setrlimit(resource, Rlimit { current: Some(soft), ..before }).expect("a soft limit may be lowered");
        Limited { resource, before }
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        setrlimit(self.resource, self.before).expect("it may be raised again");
    }
}

/// The free file number after `skipped` others. As a limit, no file gets it or a higher one.
fn lowest_free(skipped: usize) -> u64 {
    let open = fs::read_dir("/proc/self/fd").expect("the process can look at its files");
    let open: Vec<u64> = open.filter_map(|file| file.ok()?.file_name().to_str()?.parse().ok()).collect();
    // One of them was the listed directory itself.
    let is_open =
        |number: &u64| open.contains(number) && fs::metadata(format!("/proc/self/fd/{number}")).is_ok();
    (0..).filter(|number| !is_open(number)).nth(skipped).expect("there are more numbers than files")
}

/// Limits hold for all threads, so the test needs its own process. Returns true in that process;
/// otherwise runs the test there, and fails if it fails.
pub fn is_own_process() -> bool {
    if env::var_os(OWN_PROCESS).is_some() {
        return true;
    }
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test has its name");
    let itself = env::current_exe().expect("the test knows its program");
    // A write beyond the limit sends a signal, which would end the process. An ignored signal stays
    // ignored.
    let run = Command::new("sh")
        .args(["-c", r#"trap "" XFSZ; exec "$0" "$@""#])
        .arg(itself)
        .args([test, "--exact", "--include-ignored", "--nocapture"])
        .env(OWN_PROCESS, "1")
        .output();
    let Output { status, stdout, stderr } = run.expect("there is a shell");
    let output = [stdout, stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(status.success() && output.contains("1 passed"), "{test} in a process of its own:\n{output}");
    false
}
