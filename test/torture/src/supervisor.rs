//! Keeps the members running, and checks how they behave when their machine fails.
//!
//! A member with a fault may continue, refuse requests with an error, or exit with the reason in
//! its log; it is restarted when the machine is healthy again. It may also report on `/livez` that
//! it does not serve; then it is stopped and restarted. It must never hang, that is, neither serve
//! nor exit nor report a failure. It must exit when it receives SIGTERM.
//!
//! A member without a fault must not exit at all, and must pass `/livez` (`probes.rs`).

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_check::specification::key_value::Answer;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Member, POLL, READY_WAIT_MAX, Signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::fault::Fault;
use crate::journal::Shared;
use crate::patience::Patience;
use crate::workload::{Outcome, Worker};

/// How long a member may neither serve, nor exit, nor report that it does not serve.
const HANG_MAX: Duration = Duration::from_secs(15);
/// How long a member may take to exit after SIGTERM.
const END_MAX: Duration = Duration::from_secs(15);
/// Timeout of `/livez`. The member's own limit for the answer is shorter.
pub const PROBE_MAX: Duration = Duration::from_secs(8);
/// The key that is written to check whether a member serves.
pub const KEY: &str = "service";
/// An error with this text leaves the outcome open, so it is not a refusal.
const TIMED_OUT: &str = "timed out";

/// How Rust formats operating system errors, for display and for debugging.
const OS_ERRORS: [&str; 2] = ["(os error ", "Os { code: "];

/// The state of a member's current process.
#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// The fault that was injected.
    fault: Option<Fault>,
    /// When it was sent SIGTERM.
    terminated: Option<Instant>,
}

/// The supervisor.
#[derive(Debug)]
pub struct Supervisor {
    shared: Shared,
    records: Vec<Record>,
    /// The events of this window, in a few words each.
    pub timeline: Vec<String>,
}

impl Supervisor {
    pub fn new(shared: Shared) -> Self {
        Self { shared, records: Vec::new(), timeline: Vec::new() }
    }

    /// A member has another process, which has no fault.
    pub fn forget(&mut self, index: usize) {
        *self.record(index) = Record::default();
    }

    /// From now on the member's current process may exit, because of this fault.
    pub fn allow_exit(&mut self, index: usize, fault: Fault) {
        self.record(index).fault = Some(fault);
    }

    /// Whether the member's current process has met a fault, or is stopping.
    pub fn has_fault(&self, index: usize) -> bool {
        self.records.get(index).is_some_and(|record| record.fault.is_some() || record.terminated.is_some())
    }

    /// Sends SIGTERM to a member. [`Supervisor::reap`] checks that it exits.
    pub fn terminate(&mut self, cluster: &Cluster, index: usize) -> anyhow::Result<()> {
        let process = cluster.members[index].process.as_ref().context("only one that runs can end")?;
        process.signal(Signal::TERM)?;
        self.record(index).terminated = Some(Instant::now());
        Ok(())
    }

    /// Removes the processes that have exited. Fails if one must not have exited, or has not exited
    /// in time after SIGTERM.
    pub fn reap(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for (index, member) in cluster.members.iter_mut().enumerate().filter(|(_, member)| member.is_member) {
            let record = *self.record(index);
            if let Some(status) = member.exit_status() {
                match record {
                    // A clean exit, whatever fault there was before.
                    Record { terminated: Some(_), .. } if status.success() => {}
                    Record { fault: Some(fault), .. } => {
                        let reason = reason(member).with_context(|| format!("{fault}: {status}"))?;
                        self.timeline.push(format!("{} ends: {reason}", member.name));
                        self.shared.count("members that exited with a reason");
                    }
                    Record { fault: None, terminated } => {
                        let cause = if terminated.is_some() { "after SIGTERM" } else { "by itself" };
                        return Err(member.error(format!("ended {cause} with {status}")));
                    }
                }
                member.kill();
            } else if member.process.is_some()
                && record.terminated.is_some_and(|since| since.elapsed() > END_MAX)
            {
                return Err(member.error(format!("still runs {END_MAX:?} after SIGTERM")));
            }
        }
        Ok(())
    }

    /// Starts all members that do not run.
    pub fn restart(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for index in cluster.down() {
            self.start(cluster, index)?;
        }
        Ok(())
    }

    /// Starts one member again.
    pub fn start(&mut self, cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
        self.forget(index);
        self.shared.count("members started again");
        cluster.start(index)
    }

    /// Stops a member with SIGTERM, and waits until it has exited.
    pub async fn stop(&mut self, cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
        if cluster.members[index].process.is_none() {
            return Ok(());
        }
        if self.record(index).terminated.is_none() {
            self.terminate(cluster, index)?;
        }
        while cluster.members[index].process.is_some() {
            self.reap(cluster)?;
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until all members run and are ready. A member that has received SIGTERM serves for a
    /// few more seconds, and counts only after its restart.
    pub async fn wait_until_ready(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut patience = Patience::new(READY_WAIT_MAX, &cluster.members);
        loop {
            self.reap(cluster)?;
            self.restart(cluster)?;
            let mut is_ready =
                |index| self.record(index).terminated.is_none() && cluster.members[index].is_ready();
            let Some(late) = cluster.present().into_iter().find(|&index| !is_ready(index)) else {
                return Ok(());
            };
            if let Some(waited) = patience.exhausted() {
                return Err(cluster.members[late].error(format!("is not ready after {waited:.0?}")));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Writes through each member, of which none has a fault now. Returns the answer to the last
    /// write. Fails if a member hangs.
    pub async fn check_writes(&mut self, cluster: &mut Cluster) -> anyhow::Result<Answer> {
        let mut last = None;
        for index in cluster.present() {
            let mut writer = self.writer(cluster, index);
            let mut patience = Patience::new(HANG_MAX, [&cluster.members[index]]);
            last = loop {
                if let Outcome::Answered(answer) = writer.put(KEY).await {
                    break Some(answer);
                }
                self.reap(cluster)?;
                if cluster.members[index].process.is_some() {
                    if patience.exhausted().is_none() {
                        continue;
                    }
                    self.check_livez(cluster, index).await?;
                }
                if cluster.members[index].process.is_some() {
                    let problem =
                        format!("has no fault, but takes no write for {HANG_MAX:?} and fails /livez");
                    ensure!(self.has_fault(index), cluster.members[index].error(problem));
                    self.timeline.push(format!("m{} fails /livez and is restarted", index + 1));
                    self.shared.count("members restarted after /livez failed");
                    self.stop(cluster, index).await?;
                }
                self.wait_until_ready(cluster).await?;
                patience = Patience::new(HANG_MAX, [&cluster.members[index]]);
            };
        }
        last.context("a cluster has members")
    }

    /// Fails if a member that takes writes reports that it is unhealthy.
    pub async fn check_health(&self, cluster: &Cluster) -> anyhow::Result<()> {
        for index in cluster.present() {
            let member = &cluster.members[index];
            let began = Instant::now();
            loop {
                let said = tokio::time::timeout(PROBE_MAX, probe(member.place.client, "/health")).await;
                match said {
                    Ok(Ok(200)) => break,
                    // Alarms are lowered a while after their cause is gone.
                    _ if began.elapsed() < HANG_MAX => tokio::time::sleep(POLL).await,
                    said => bail!("{} accepts writes, but fails /health: {said:?}", member.name),
                }
            }
        }
        Ok(())
    }

    /// Fails if a member with a fault hangs: it must answer, exit, or report that it does not
    /// serve.
    pub async fn check_responds(&mut self, cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
        let mut writer = self.writer(cluster, index);
        let began = Instant::now();
        while began.elapsed() < HANG_MAX {
            self.reap(cluster)?;
            if cluster.members[index].process.is_none() {
                return Ok(());
            }
            match writer.put(KEY).await {
                Outcome::Answered(_) => return Ok(()),
                Outcome::Failed(message) if !message.contains(TIMED_OUT) => return Ok(()),
                _ => {}
            }
        }
        self.check_livez(cluster, index).await
    }

    /// Fails unless a member reports on `/livez` that it does not serve, or exits.
    async fn check_livez(&mut self, cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
        let began = Instant::now();
        let said =
            tokio::time::timeout(PROBE_MAX, probe(cluster.members[index].place.client, "/livez")).await;
        if matches!(said, Ok(Ok(status)) if status != 200) {
            return Ok(());
        }
        // It may have failed during the last write or the probe, and it closes its port before it
        // exits.
        loop {
            self.reap(cluster)?;
            let member = &cluster.members[index];
            if member.process.is_none() {
                return Ok(());
            }
            if !matches!(said, Ok(Err(_))) || began.elapsed() > PROBE_MAX {
                return Err(member.error(format!(
                    "HANGS: for {HANG_MAX:?} it accepted no write and did not exit, and /livez gave {said:?}"
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn writer(&self, cluster: &Cluster, index: usize) -> Worker {
        Worker::new(&self.shared.only(cluster.members[index].endpoint()), Rng::new(0, 0))
    }

    fn record(&mut self, index: usize) -> &mut Record {
        if self.records.len() <= index {
            self.records.resize(index + 1, Record::default());
        }
        &mut self.records[index]
    }
}

/// The error with which a member ended. It must name the operating system's error. Other threads
/// may have written lines after it.
fn reason(member: &Member) -> anyhow::Result<String> {
    let output = member.output();
    let message = output.lines().rev().find(|line| line.starts_with("Error: ")).unwrap_or_default();
    if !OS_ERRORS.iter().any(|refusal| message.contains(refusal)) {
        return Err(member.error("ended without naming the operating system's error".to_owned()));
    }
    Ok(message.to_owned())
}

/// The status code of a plain HTTP request.
pub async fn probe(address: SocketAddr, path: &str) -> anyhow::Result<u16> {
    let mut socket = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await?;
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    status.with_context(|| format!("{path} was answered by {answer:?}"))
}

#[cfg(test)]
mod tests {
    use synod_test_cluster::{Program, ServerKind};

    use super::*;

    /// Judges a member with a full disk. A script stands in for it, so its port is closed.
    async fn verdict_on(script: &str) -> anyhow::Result<()> {
        let program = Program { kind: ServerKind::Synod, path: "member".into() };
        let mut cluster = Cluster::temporary(&program, 1)?;
        cluster.wrapper = ["sh", "-c", script].map(Into::into).into();
        cluster.start(0)?;
        let mut supervisor = Supervisor::new(Shared::new(cluster.endpoints()));
        supervisor.allow_exit(0, Fault::FullForLong);
        supervisor.check_livez(&mut cluster, 0).await
    }

    #[tokio::test]
    async fn a_member_that_exits_just_before_the_probe_is_judged_by_its_reason() {
        verdict_on("echo 'Error: No space left on device (os error 28)'; exit 1").await.unwrap();
        let error = format!("{:#}", verdict_on("exit 1").await.unwrap_err());
        assert!(error.contains("ended without naming the operating system's error"), "{error}");
    }
}
