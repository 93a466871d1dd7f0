//! A standby beside the faults. Its members are killed too. After each window it must have the
//! same history as the cluster, and the same hash.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;
use synod_check::etcd::Change;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Place};

use crate::journal::Shared;
use crate::testbed::MEMBERS;
use crate::waiting::{WAIT_MAX, until};
use crate::watcher::history_of;

#[derive(Debug)]
pub struct Standby {
    cluster: Cluster,
    directory: PathBuf,
    shared: Shared,
    rng: Rng,
}

impl Standby {
    pub fn start(primary: &Cluster, directory: &Path, shared: Shared, rng: Rng) -> anyhow::Result<Standby> {
        fs::create_dir(directory)?;
        let mut cluster = Cluster::new(&primary.members[0].program, directory, Place::on_loopback(MEMBERS)?);
        cluster.flags = "--standby --follow-compare-interval=5s --bcrypt-cost=4";
        let urls = Vec::from_iter(primary.members.iter().map(|it| format!("http://{}", it.place.client)));
        let mut flags = vec![format!("--follow={}", urls.join(","))];
        if let Some(login) = shared.login() {
            let file = directory.join("password");
            fs::write(&file, login.password)?;
            flags.extend([
                format!("--follow-user={}", login.name),
                format!("--follow-password-file={}", file.display()),
            ]);
        }
        cluster.members.iter_mut().for_each(|member| member.arguments.extend(flags.iter().map(Into::into)));
        let mut standby = Standby { cluster, directory: directory.to_owned(), shared, rng };
        standby.heal().map(|()| standby)
    }

    /// Begins with empty directories, as the manual demands when the primary has lost revisions.
    pub fn renew(self, primary: &Cluster) -> anyhow::Result<Standby> {
        drop(self.cluster);
        fs::remove_dir_all(&self.directory)?;
        self.shared.count("new copies of the standby");
        Standby::start(primary, &self.directory, self.shared, self.rng)
    }

    fn heal(&mut self) -> anyhow::Result<()> {
        self.cluster.check_alive()?;
        self.cluster.down().into_iter().try_for_each(|index| self.cluster.start(index))
    }

    /// Kills one member or all, until it is dropped.
    pub async fn harass(&mut self) -> anyhow::Result<()> {
        loop {
            self.heal()?;
            tokio::time::sleep(self.rng.milliseconds(3_000, 15_000)).await;
            let victim = self.rng.index(MEMBERS + 1);
            let victims = if victim == MEMBERS { 0..MEMBERS } else { victim..victim + 1 };
            self.cluster.members[victims].iter_mut().for_each(|member| member.kill());
            self.shared.count("kills in the standby");
            tokio::time::sleep(self.rng.milliseconds(0, 3_000)).await;
        }
    }

    /// The changes after `base` and up to `last`, once the standby has them and has no problem.
    pub async fn history(&mut self, base: u64, last: u64) -> anyhow::Result<Vec<Change>> {
        self.heal()?;
        let member = &self.cluster.members[self.rng.index(MEMBERS)];
        let (shared, endpoint) = (&self.shared, member.endpoint());
        let history = until("a standby in step", async || {
            let state =
                tokio::time::timeout(Duration::from_secs(10), shared.connect(&endpoint).await?.move_state())
                    .await??;
            let is_equal = state["equal_revision"].as_u64() >= Some(last);
            ensure!(state["phase"] == "following" && is_equal, "found {state}");
            history_of(shared.connect(&endpoint), base, last, WAIT_MAX / 3).await
        });
        let history = history.await?;
        ensure!(
            !fs::read_to_string(&member.log)?.contains("phase=stale"),
            "The standby gave up its copy:\n{}",
            member.log_tail()
        );
        shared.count("histories of the standby");
        Ok(history)
    }
}
