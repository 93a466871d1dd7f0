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
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Origin};

use super::changes::wipe;
use super::lost_majority::FLAG;
use super::operator::members;
use super::{Nemesis, RETRY, SOME_WRITES, STEP_MAX};
use crate::connection::ANSWER_TIMEOUT;
use crate::connection::leader;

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
    pub async fn save_snapshot(&mut self) -> anyhow::Result<()> {
        self.heal().await?;
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        self.wait_for_writes(SOME_WRITES).await?;
        let member = &self.cluster.members[self.rng.pick(&self.cluster.running())];
        let mut command = Command::new(&member.program.path);
        command.args(["snapshot", "save"]).arg(snapshot_path(&self.cluster));
        command.args(["--endpoints", &member.endpoint(), "--dial-timeout", "30s"]);
        command.args(self.shared.login().map(|login| format!("--user={}:{}", login.name, login.password)));
        self.supervisor.timeline.push(format!("a snapshot of {} is saved", member.name));
        self.meanwhile(tokio::spawn(output(command))).await??;
        // The next term begins in both histories, so their entries have the same indices and terms.
        if let Some((leader, _)) = leader(&self.cluster).await.filter(|_| self.rng.percent(70)) {
            self.kill(&[leader]);
        }
        self.wait_for_writes(SOME_WRITES).await
    }

    /// Restores all members but one, and waits until they serve. No client may run meanwhile.
    pub async fn restore(&mut self) -> anyhow::Result<Restored> {
        let present = self.cluster.present();
        let old = self.rng.pick(&present);
        let others: Vec<usize> = present.into_iter().filter(|&index| index != old).collect();
        self.kill(&others);
        if self.rng.percent(50) {
            self.stop_or_kill(old).await?;
        }
        let origin = Origin { initial_cluster: self.cluster.initial_cluster(), joined: false };
        self.leave(old);
        let mut revision = 0;
        for &one in &others {
            revision = self.restore_member(one, origin.clone()).await?;
        }
        if self.rng.percent(30) {
            // The flag has stayed in a unit file since an earlier disaster.
            self.cluster.members[self.rng.pick(&others)].arguments = vec![FLAG.into()];
        }
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        for one in others {
            let member = &self.cluster.members[one];
            let listed = self.count_members(&member.endpoint()).await?;
            ensure!(listed == self.size, "{} lists {listed} members, expected {}", member.name, self.size);
        }
        Ok(Restored { revision, old })
    }

    /// Lets the old member run beside the restored ones, and restores it, too.
    pub async fn meet_old_member(&mut self, restored: Restored) -> anyhow::Result<()> {
        let Restored { revision, old } = restored;
        self.is_changing = true;
        self.wait_for_writes(SOME_WRITES).await?;
        let runs = self.cluster.members[old].process.is_some();
        let how = if runs { "still runs" } else { "turns up" };
        self.supervisor.timeline.push(format!("restored at revision {revision}; the old m{} {how}", old + 1));
        if !runs {
            self.cluster.start(old)?;
        }
        self.wait(MEETING).await?;
        self.wait_for_writes(SOME_WRITES).await?;
        let member = &self.cluster.members[old];
        let (endpoint, all) = (member.endpoint(), Span::everything());
        let reading = async { anyhow::Ok(self.shared.connect(&endpoint).await?.count(&all).await?) };
        if let Ok(Ok(_)) = tokio::time::timeout(ANSWER_TIMEOUT, reading).await {
            return Err(member.error("answers linearizable reads, though it is of the old cluster".into()));
        }
        self.cluster.members[old].kill();
        let origin =
            self.cluster.members[self.cluster.present()[0]].origin.clone().context("it was restored")?;
        self.restore_member(old, origin).await?;
        std::fs::remove_file(snapshot_path(&self.cluster))?;
        self.cluster.start(old)?;
        self.starts(old, false).await?;
        self.supervise(old);
        self.shared.count("clusters restored");
        Ok(())
    }

    /// Replaces a member's data by the snapshot. Returns the snapshot's revision.
    async fn restore_member(&mut self, one: usize, origin: Origin) -> anyhow::Result<u64> {
        wipe(&self.cluster, one)?;
        let mut command = Command::new(&self.cluster.members[one].program.path);
        command.args(["snapshot", "restore"]).arg(snapshot_path(&self.cluster));
        command.args(self.cluster.members[one].flags(&origin));
        self.cluster.members[one].origin = Some(origin);
        let said = self.meanwhile(tokio::spawn(output(command))).await??;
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
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(COMMAND_MAX, command.kill_on_drop(true).output()).await;
    checked(command.as_std(), output.unwrap_or_else(|late| Err(late.into())))
}

fn revision_in(said: &str) -> Option<u64> {
    said.split_once(" is at revision ")?.1.split_whitespace().next()?.parse().ok()
}
