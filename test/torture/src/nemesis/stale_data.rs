//! A member comes back with less than it had: on an older copy of its directory, or an empty one.
//!
//! It has forgotten votes and acknowledged writes, so it must neither vote nor serve until it has
//! recovered. That matters most after an outage: the only other member with the last writes is
//! still down, and the one that lacks them would win an election with the stale member's vote.
//!
//! A copy that is put back before the member has run again has forgotten nothing, and must work.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Cluster, POLL, Process};

use super::changes::wipe;
use super::{Nemesis, SOME_WRITES, STEP_MAX};
use crate::damage::{copy_directory, sync_below};
use crate::fault::Fault;

/// Members note each other's progress several times a second. They get this many rounds of writes
/// for it, with this time after each.
const CONTACT_ROUNDS: usize = 3;
const CONTACT_TIME: Duration = Duration::from_millis(1_200);
/// How long the member with the last writes stays down after an outage: enough for elections.
const ABSENCE: Duration = Duration::from_secs(8);

impl Nemesis {
    /// Copies a member's directory, and puts the copy back.
    pub(super) async fn put_copy_back(&mut self, fault: Fault, one: usize) -> anyhow::Result<()> {
        if fault == Fault::FrozenCopy {
            self.freeze(one).await?;
        } else {
            self.stop_or_kill(one).await?;
        }
        let (data, copy) = (self.cluster.members[one].data.clone(), copy_path(&self.cluster, one));
        self.meanwhile(tokio::task::spawn_blocking(move || copy_directory(&data, &copy))).await??;
        self.cluster.members[one].resume()?;
        if fault == Fault::LatestCopy {
            self.move_copy_back(one).await?;
            self.supervisor.wait_until_ready(&mut self.cluster).await?;
            self.shared.count("latest copies served");
            return Ok(());
        }
        self.keep_in_contact().await?;
        let lagging = if self.rng.percent(50) {
            Some(self.kill_all_with_one_behind(one).await?)
        } else {
            self.stop_or_kill(one).await?;
            None
        };
        self.move_copy_back(one).await?;
        let has_recovered = self.comes_back_stale(one, lagging).await?;
        let problem = "did not recover from an older copy".to_owned();
        ensure!(has_recovered, self.cluster.members[one].error(problem));
        self.shared.count("older copies recovered");
        Ok(())
    }

    /// All members are killed, and one comes back empty, with its name and flags.
    pub(super) async fn wipe_after_outage(&mut self, one: usize) -> anyhow::Result<()> {
        self.keep_in_contact().await?;
        let lagging = self.kill_all_with_one_behind(one).await?;
        wipe(&self.cluster, one)?;
        // With a leftover `--force-new-cluster` the operator would request another cluster.
        self.cluster.members[one].arguments.clear();
        if !self.comes_back_stale(one, Some(lagging)).await? {
            self.replace_refused(one).await?;
        }
        self.shared.count("wiped disks repaired");
        Ok(())
    }

    /// Starts a stale member, at first beside the lagging one alone if there is one. It must stay
    /// out while the last writes are missing. Returns whether it has recovered afterwards.
    async fn comes_back_stale(&mut self, one: usize, lagging: Option<usize>) -> anyhow::Result<bool> {
        self.start_unsupervised(one)?;
        if let Some(lagging) = lagging {
            self.supervisor.start(&mut self.cluster, lagging)?;
            let kept_out = self.stays_out(one, "has lost data", ABSENCE).await;
            kept_out.context("the only member with all acknowledged writes is down")?;
            self.supervisor.restart(&mut self.cluster)?;
        }
        if !self.recovers(one).await? {
            return Ok(false);
        }
        self.supervise(one);
        // No further disk may be lost before its replicas of shards are complete again.
        let _paused = self.pause_reshaper().await?;
        self.settle_shards().await?;
        Ok(true)
    }

    /// Kills one of the others, and later the rest. Returns the first, which lacks the last writes.
    async fn kill_all_with_one_behind(&mut self, one: usize) -> anyhow::Result<usize> {
        let others: Vec<usize> = self.cluster.present().into_iter().filter(|&index| index != one).collect();
        let lagging = self.rng.pick(&others);
        self.kill(&[lagging]);
        self.wait_for_writes(SOME_WRITES).await?;
        self.kill(&self.cluster.running());
        self.supervisor.timeline.push(format!("m{} crashes, then all", lagging + 1));
        Ok(lagging)
    }

    /// Lets all members run together for so long that each knows how far the others have come.
    async fn keep_in_contact(&mut self) -> anyhow::Result<()> {
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        for _ in 0..CONTACT_ROUNDS {
            self.supervisor.check_writes(&mut self.cluster).await?;
            self.wait(CONTACT_TIME).await?;
        }
        Ok(())
    }

    /// Pauses a member and waits until its files stop changing, as in a snapshot of a virtual disk.
    async fn freeze(&mut self, one: usize) -> anyhow::Result<()> {
        self.cluster.members[one].pause()?;
        let began = Instant::now();
        while !self.cluster.members[one].process.as_ref().is_some_and(Process::is_stopped) {
            ensure!(began.elapsed() < STEP_MAX, "m{} does not stand still after SIGSTOP", one + 1);
            self.wait(POLL).await?;
        }
        Ok(())
    }

    async fn move_copy_back(&mut self, one: usize) -> anyhow::Result<()> {
        let (data, copy) = (self.cluster.members[one].data.clone(), copy_path(&self.cluster, one));
        let moving = tokio::task::spawn_blocking(move || {
            copy_directory(&copy, &data)?;
            // The member takes its files for durable, and its disk may fail later.
            sync_below(&data)?;
            anyhow::Ok(std::fs::remove_dir_all(&copy)?)
        });
        self.meanwhile(moving).await?
    }
}

/// Beside the member's log, since its own disk may be too small for two directories.
fn copy_path(cluster: &Cluster, one: usize) -> PathBuf {
    cluster.members[one].log.with_extension("copy")
}
