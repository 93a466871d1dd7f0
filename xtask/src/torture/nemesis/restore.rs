//! The cluster is restored from a snapshot, with the same flags and token, while one old member
//! still runs or turns up again.
//!
//! The old member has writes that the restored cluster never had. It must stay out, and must not
//! keep the restored members from serving. In the end it is restored from the same file.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_check::specification::key_value::Span;

use super::changes::{RETRY, STEP_MAX, wipe};
use super::lost_majority::FLAG;
use super::operator::members;
use super::{Nemesis, SOME_WRITES};
use crate::cluster::api::etcdserverpb as wire;
use crate::cluster::{Cluster, Origin, leader};
use crate::torture::MEMBERS;
use crate::torture::clients::ANSWER_TIMEOUT;
use crate::torture::convert::ends;

/// How long saving or restoring may take.
const COMMAND_MAX: Duration = Duration::from_secs(180);
/// How long the old member runs beside the restored ones.
const MEETING: Duration = Duration::from_secs(6);

/// A cluster of which all members but one are restored.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    /// The snapshot's revision.
    pub revision: u64,
    /// The member that still has its old data.
    pub old: usize,
}

impl Nemesis {
    /// Saves a snapshot under load, and lets the cluster move on from it.
    pub async fn save_snapshot(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.heal(cluster).await?;
        self.supervisor.wait_until_ready(cluster, &mut self.timeline).await?;
        self.wait_for_writes(cluster, SOME_WRITES).await?;
        let member = &cluster.members[self.rng.pick(&cluster.running())];
        let mut command = Command::new(member.program.path());
        command.args(["snapshot", "save"]).arg(snapshot_path(cluster));
        command.args(["--endpoints", &member.endpoint(), "--dial-timeout", "30s"]);
        command.args(self.shared.login().map(|login| format!("--user={}:{}", login.name, login.password)));
        self.timeline.push(format!("a snapshot of {} is saved", member.name));
        self.meanwhile(cluster, tokio::spawn(output(command))).await??;
        // The next term begins in both histories, so their entries have the same indices and terms.
        if let Some((leader, _)) = leader(cluster).await.filter(|_| self.rng.percent(70)) {
            self.kill(cluster, &[leader]);
        }
        self.wait_for_writes(cluster, SOME_WRITES).await
    }

    /// Restores all members but one, and waits until they serve. No client may run meanwhile.
    pub async fn restore(&mut self, cluster: &mut Cluster) -> anyhow::Result<Restored> {
        let present = cluster.present();
        let old = self.rng.pick(&present);
        let others: Vec<usize> = present.into_iter().filter(|&index| index != old).collect();
        self.kill(cluster, &others);
        if self.rng.percent(50) {
            self.stop_or_kill(cluster, old).await?;
        }
        let origin = Origin { initial_cluster: cluster.initial_cluster(), joined: false };
        self.leave(cluster, old);
        let mut revision = 0;
        for &one in &others {
            revision = self.restore_member(cluster, one, origin.clone()).await?;
        }
        if self.rng.percent(30) {
            // Left in a unit file since an earlier disaster.
            cluster.members[self.rng.pick(&others)].arguments = vec![FLAG.into()];
        }
        self.supervisor.wait_until_ready(cluster, &mut self.timeline).await?;
        for one in others {
            let member = &cluster.members[one];
            let listed = self.count_members(&member.endpoint()).await?;
            ensure!(
                listed == MEMBERS,
                "{} was restored as one of {MEMBERS}, and lists {listed}",
                member.name
            );
        }
        Ok(Restored { revision, old })
    }

    /// Lets the old member run beside the restored ones, and restores it, too.
    pub async fn meet_old_member(&mut self, cluster: &mut Cluster, restored: Restored) -> anyhow::Result<()> {
        let Restored { revision, old } = restored;
        self.is_changing = true;
        self.wait_for_writes(cluster, SOME_WRITES).await?;
        let runs = cluster.members[old].process.is_some();
        let how = if runs { "still runs" } else { "turns up" };
        self.timeline.push(format!("restored at revision {revision}; the old m{} {how}", old + 1));
        if !runs {
            cluster.start(old)?;
        }
        self.wait(cluster, MEETING).await?;
        self.wait_for_writes(cluster, SOME_WRITES).await?;
        let member = &cluster.members[old];
        let reading = async {
            let (key, range_end) = ends(&Span::everything());
            let request = wire::RangeRequest { key, range_end, count_only: true, ..Default::default() };
            anyhow::Ok(self.shared.connect(&member.endpoint()).await?.kv.range(request).await?)
        };
        ensure!(
            !matches!(tokio::time::timeout(ANSWER_TIMEOUT, reading).await, Ok(Ok(_))),
            "{} is of the cluster before the restore, and answers linearizable reads; {}",
            member.name,
            member.log_tail()
        );
        cluster.members[old].kill();
        let origin = cluster.members[cluster.present()[0]].origin.clone().context("it was restored")?;
        self.restore_member(cluster, old, origin).await?;
        std::fs::remove_file(snapshot_path(cluster))?;
        cluster.start(old)?;
        self.starts(cluster, old, false).await?;
        self.supervise(cluster, old);
        self.changes.count("clusters restored");
        Ok(())
    }

    /// Replaces a member's data by the snapshot. Returns the snapshot's revision.
    async fn restore_member(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        origin: Origin,
    ) -> anyhow::Result<u64> {
        wipe(cluster, one)?;
        let mut command = Command::new(cluster.members[one].program.path());
        command.args(["snapshot", "restore"]).arg(snapshot_path(cluster));
        command.args(cluster.flags(one, &origin));
        cluster.members[one].origin = Some(origin);
        let said = self.meanwhile(cluster, tokio::spawn(output(command))).await??;
        revision_in(&said).with_context(|| format!("the restore does not name its revision: {said}"))
    }

    /// The number of members that one of them lists.
    async fn count_members(&self, endpoint: &str) -> anyhow::Result<usize> {
        let began = Instant::now();
        loop {
            let listing = async { anyhow::Ok(members(&mut self.shared.connect(endpoint).await?).await?) };
            match tokio::time::timeout(STEP_MAX, listing).await.context("no list of members")? {
                Ok(listed) => return Ok(listed.len()),
                Err(error) if began.elapsed() > STEP_MAX => return Err(error),
                Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
    }
}

fn snapshot_path(cluster: &Cluster) -> PathBuf {
    cluster.members[0].log.with_file_name("snapshot")
}

/// Runs a command that must succeed, and returns its output.
async fn output(command: Command) -> anyhow::Result<String> {
    let line = format!("{command:?}");
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(COMMAND_MAX, command.kill_on_drop(true).output()).await;
    let output = output.with_context(|| format!("{line} did not end within {COMMAND_MAX:?}"))??;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{line} ended with {}: {}", output.status, errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn revision_in(said: &str) -> Option<u64> {
    said.split_once(" is at revision ")?.1.split_whitespace().next()?.parse().ok()
}
