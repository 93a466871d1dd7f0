//! Members that must not serve: they end with a sentence, and never say that they are well.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use super::Nemesis;
use super::changes::RETRY;
use crate::cluster::{Cluster, Member};
use crate::torture::supervisor::probe;

/// How long a member that must not serve may take to end.
pub const REFUSAL_MAX: Duration = Duration::from_secs(40);

/// Why a member refuses to start, in the words of Synod and of etcd.
pub const LOST_ITS_DATA: [&str; 4] = [
    "another data directory",
    "has already been bootstrapped",
    // Its first flags do not fit any more, since it has moved.
    "make them equal",
    // The others have moved, too, so that its flags lead to nobody.
    "none of the other members in --initial-cluster answers",
];
pub const WAS_REMOVED: [&str; 2] = ["was removed from the cluster", "removed from the cluster"];
pub const OLDER_COPY: [&str; 1] = ["older copy"];
/// The exit code of a member that its peers refuse.
pub const REFUSED_CODE: i32 = 70;

impl Nemesis {
    /// Starts a member that may have to end, so the supervisor leaves it alone. Clients still use
    /// it, since they cannot know what became of its data.
    pub(super) fn start_unsupervised(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        cluster.members[one].is_member = false;
        self.is_changing = true;
        cluster.start(one)
    }

    /// The member has turned out to serve, and must go on.
    pub(super) fn supervise(&mut self, cluster: &mut Cluster, one: usize) {
        self.enter(cluster, one);
        self.is_changing = false;
    }

    /// Replaces a member that was refused.
    pub(super) async fn replace_refused(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        self.leave(cluster, one);
        self.replace(cluster, one, false).await?;
        self.is_changing = false;
        Ok(())
    }

    /// Waits until a member that must not serve has ended with one of these reasons.
    pub(super) async fn refuses(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        reasons: &[&str],
    ) -> anyhow::Result<ExitStatus> {
        let status = self.stays_out(cluster, one, reasons[0], REFUSAL_MAX).await?;
        let member = &mut cluster.members[one];
        let Some(status) = status else {
            bail!(
                "{} must refuse with {:?}, and still runs after {REFUSAL_MAX:?}; {}",
                member.name,
                reasons[0],
                member.log_tail()
            );
        };
        check(member, status, reasons)?;
        member.kill();
        Ok(status)
    }

    /// Fails if a member serves within a time. Returns its exit status as soon as it has ended.
    pub(super) async fn stays_out(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        reason: &str,
        time: Duration,
    ) -> anyhow::Result<Option<ExitStatus>> {
        let began = Instant::now();
        loop {
            let member = &mut cluster.members[one];
            let status = member.process.as_mut().context("it was started")?.exit_status();
            let health = tokio::time::timeout(RETRY, probe(member.place.client, "/health")).await;
            ensure!(
                !member.is_ready() && !matches!(health, Ok(Ok(200))),
                "{} must refuse with {reason:?}, and serves after {:.1?}; {}",
                member.name,
                began.elapsed(),
                member.log_tail()
            );
            if status.is_some() || began.elapsed() > time {
                return Ok(status);
            }
            self.wait(cluster, RETRY).await?;
        }
    }
}

/// Fails unless a member has ended with an error, by itself, and with one of these reasons.
pub fn check(member: &Member, status: ExitStatus, reasons: &[&str]) -> anyhow::Result<()> {
    let output = member.output();
    ensure!(
        status.code().is_some_and(|code| code != 0)
            && reasons.iter().any(|reason| output.contains(reason))
            && !output.contains("panicked at"),
        "{} ended with {status}, expected it to refuse with {:?}; {}",
        member.name,
        reasons[0],
        member.log_tail()
    );
    Ok(())
}
