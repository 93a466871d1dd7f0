//! A standby beside the faults. Its members are killed too. After each window it must have the
//! same history as the cluster, and the same hash.
//!
//! An operator forces a switch while the primary runs, which must be refused. When the primary is
//! restored or forced to a new cluster, the standby must keep its keys. After a restore its status
//! must fail too, and the forced switch that the manual advises must lead with these keys.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_check::etcd::Change;
use synod_check::specification::key_value::Pair;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Place};
use tokio::process::Command;

use crate::journal::Shared;
use crate::replay::Replay;
use crate::testbed::MEMBERS;
use crate::waiting::{WAIT_MAX, output, until};
use crate::watcher::history_of;

/// The command that the status advises for a last copy.
const FORCE: &str = "move switch --force";

#[derive(Debug)]
pub struct Standby {
    cluster: Cluster,
    directory: PathBuf,
    shared: Shared,
    rng: Rng,
    /// An address at which nothing listens.
    nowhere: Place,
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
        let nowhere = Place::on_loopback(1)?.remove(0);
        let mut standby = Standby { cluster, directory: directory.to_owned(), shared, rng, nowhere };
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
        self.try_orders().await?;
        Ok(history)
    }

    /// While the status shows no problem, a switch would work, and a forced one is refused.
    async fn try_orders(&self) -> anyhow::Result<()> {
        // The primary may be compacting, or electing a leader.
        until("a switch that would work", async || self.run("move switch --dry-run").await).await?;
        let forced = self.run("move switch --force --dry-run").await.map_err(|error| error.to_string());
        let is_refused = forced.as_ref().is_err_and(|text| text.contains("so switch without --force"));
        ensure!(is_refused, "Expected that a standby is not forced beside its primary, found {forced:?}.");
        self.shared.count("refused forced switches of the standby");
        Ok(())
    }

    /// Demands the model's keys, after the primary has gone on with another history.
    pub async fn check_last_copy(&mut self, model: &Replay) -> anyhow::Result<()> {
        self.heal()?;
        let endpoint = self.cluster.members[self.rng.index(MEMBERS)].endpoint();
        let read = async || Ok(self.shared.connect(&endpoint).await?.all_keys(model.revision).await?.1);
        let found = until("the standby's last copy", read).await?;
        ensure!(found.iter().eq(model.pairs()), "The standby has other keys at revision {}.", model.revision);
        self.shared.count("last copies of the standby");
        Ok(())
    }

    /// Judges the status after a restore of the primary, and does what the manual advises.
    pub async fn outlive_restore(&mut self, model: &Replay) -> anyhow::Result<()> {
        let status = until("a standby that reports the restore", async || {
            let status =
                self.run("move status").await.err().context("the status shows no problem")?.to_string();
            // A restore gives the cluster another id.
            ensure!(status.contains(FORCE) || status.contains("expected the cluster"), "{status}");
            Ok(status)
        });
        let status = status.await?;
        self.check_last_copy(model).await?;
        // For this standby, that is as good as a primary that was stopped.
        for member in &mut self.cluster.members {
            member.kill();
            let follow = member.arguments.iter_mut().find(|it| it.to_string_lossy().starts_with("--follow="));
            *follow.context("a standby has --follow")? =
                format!("--follow=http://{}", self.nowhere.client).into();
        }
        self.heal()?;
        let endpoint = self.cluster.members[0].endpoint();
        let mut connection = until("a standby that serves", async || {
            let connection = self.shared.connect(&endpoint).await?;
            ensure!(connection.move_state().await?["is_current"] == true, "it has no leader");
            Ok(connection)
        })
        .await?;
        let lasting =
            |(_, keys): (u64, Vec<Pair>)| Vec::from_iter(keys.into_iter().filter(|it| it.lease == 0));
        let before = lasting(connection.all_keys(0).await?);
        self.run(FORCE).await.with_context(|| format!("The advice does not work: {status}"))?;
        ensure!(lasting(connection.all_keys(0).await?) == before, "The forced switch has changed keys.");
        self.run("put forced yes").await?;
        self.shared.count("forced switches of the standby");
        Ok(())
    }

    async fn run(&self, words: &str) -> anyhow::Result<String> {
        let mut command = Command::new(&self.cluster.members[0].program.path);
        command.args(words.split(' ')).arg(format!("--endpoints={}", self.cluster.endpoints().join(",")));
        command.args(self.shared.login().map(|login| format!("--user={}:{}", login.name, login.password)));
        output(command.arg("--command-timeout=60s")).await
    }
}
