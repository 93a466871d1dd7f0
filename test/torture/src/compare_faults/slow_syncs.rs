//! Makes the syncs of a running member slow. strace does that for any program, also one in Go.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{output, words};
use synod_test_cluster::{Member, Process};
use synod_test_support::Wait;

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
    let wait = Wait::up_to(ATTACH_WAIT_MAX).pausing(Duration::from_millis(1));
    let is_traced = wait.until(|| anyhow::Ok(process.is_traced()))?;
    ensure!(is_traced, "strace did not attach to {}", member.name);
    Ok(tracer)
}
