//! Makes the syncs of a running member slow. strace does that for any program, also one in Go.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{output, words};
use synod_test_cluster::{Member, Process};

const ATTACH_WAIT_MAX: Duration = Duration::from_secs(5);

pub fn check_installed() -> anyhow::Result<()> {
    output(&mut words("strace -V")).map(drop).context("slow disks need strace: install that package")
}

/// Delays each `fsync` and `fdatasync` of the member until the returned process is dropped.
pub fn attach(member: &Member, time: Duration) -> anyhow::Result<Process> {
    let process = member.process.as_ref().context("the member does not run")?;
    let id = process.id();
    let mut command = Command::new("strace");
    command.args(["-f", "-qq", "-o/dev/null", "--trace=fsync,fdatasync", &format!("--attach={id}")]);
    command.arg(format!("--inject=fsync,fdatasync:delay_enter={}", time.as_micros()));
    let tracer = Process::spawn(command.stdin(Stdio::null()).stderr(Stdio::null()))?;
    let began = Instant::now();
    while !process.is_traced() {
        ensure!(began.elapsed() < ATTACH_WAIT_MAX, "strace did not attach to {}", member.name);
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(tracer)
}
