//! The data of a majority is destroyed, and the member that is left continues alone with
//! `--force-new-cluster`. Then others join it. In a divided keyspace three of five voters are
//! destroyed, and the other members must stay in the forced cluster.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_load::convert::unsigned;
use synod_test_cluster::ServerKind;

use super::Nemesis;
use super::changes::wipe;
use super::operator::members;
use crate::connection::Connection;
use crate::shards::Shard;
use crate::supervisor::probe;

pub const FLAG: &str = "--force-new-cluster";
/// How long a member may take to notice that it has no majority, and to report that.
const NOTICE_MAX: Duration = Duration::from_secs(15);

impl Nemesis {
    /// Destroys most voters. Without shards one member is left, which may lag then.
    pub async fn lose_majority(&mut self) -> anyhow::Result<()> {
        self.heal().await?;
        for index in self.cluster.present() {
            // The flag works again after a start without it.
            if !std::mem::take(&mut self.cluster.members[index].arguments).is_empty() {
                self.supervisor.stop(&mut self.cluster, index).await?;
            }
        }
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        let load = self.up_to(self.pace.dwell_max);
        self.wait(load).await?;
        self.shared.count("majorities lost");
        if self.reshaper.is_some() {
            return self.lose_most_voters().await;
        }
        let survivor = self.rng.pick(&self.cluster.running());
        let lags = self.rng.percent(70);
        if lags {
            self.cluster.members[survivor].pause()?;
            let lag = self.rng.milliseconds(50, 1_000);
            self.wait(lag).await?;
        }
        let lost: Vec<usize> =
            self.cluster.present().into_iter().filter(|&index| index != survivor).collect();
        self.destroy(&lost)?;
        self.cluster.members[survivor].resume()?;
        let lagging = if lags { ", which lagged," } else { "" };
        self.supervisor.timeline.push(format!("the majority is lost, m{}{lagging} is left", survivor + 1));
        Ok(())
    }

    /// Destroys three voters, after moving one copy of each shard that only they hold.
    async fn lose_most_voters(&mut self) -> anyhow::Result<()> {
        let _paused = self.pause_reshaper().await?;
        let mut voters = self.wait_for_voters("five voters", |_| true).await?;
        let lost = [(); 3].map(|()| voters.swap_remove(self.rng.index(voters.len())));
        let names = lost.map(|one| self.cluster.members[one].name.clone());
        let is_doomed = |shard: &Shard| shard.replicas.iter().all(|name| names.contains(name));
        while let Some(list) = self.settle_shards().await?
            && let Some(rank) = list.shards.iter().position(is_doomed)
            && let Some(reshaper) = &self.reshaper
        {
            let to = &self.cluster.members[voters[0]].name;
            reshaper.shards.change(&format!("move {} --from {} --to {to}", rank + 1, names[0])).await?;
        }
        self.destroy(&lost)?;
        self.supervisor.timeline.push(format!("the voters {} are lost", names.join(", ")));
        Ok(())
    }

    fn destroy(&mut self, lost: &[usize]) -> anyhow::Result<()> {
        self.kill(lost);
        lost.iter().try_for_each(|&one| {
            self.leave(one);
            wipe(&self.cluster, one)
        })
    }

    /// A member's commit index and revision, once it has noticed that the majority is lost.
    async fn last_progress(&self, one: usize) -> anyhow::Result<(u64, u64)> {
        let member = &self.cluster.members[one];
        let until_noticed = async {
            while let Ok(200) = probe(member.place.client, "/health").await {
                tokio::time::sleep(synod_test_cluster::POLL).await;
            }
        };
        let noticed = tokio::time::timeout(NOTICE_MAX, until_noticed).await;
        noticed.with_context(|| format!("{} still passes /health without a majority", member.name))?;
        // This needs no login, which would be impossible without a majority.
        let (status, _) = Connection::open(&member.endpoint()).await?.summary().await?;
        Ok((status.raft_index, status.header.map_or(0, |header| unsigned(header.revision))))
    }

    /// Forces a new cluster at the survivor that is furthest. Returns the last revision that it had
    /// applied before, up to which nothing may be lost. No client may write meanwhile.
    pub async fn force_new_cluster(&mut self) -> anyhow::Result<u64> {
        let mut survivors = Vec::new();
        for one in self.cluster.present() {
            let progress = self.last_progress(one).await?;
            // The flag is refused beside a longer log, even if its end is not known to be
            // committed.
            let log_end = Connection::open(&self.cluster.members[one].endpoint()).await?.log_end().await?;
            survivors.push((log_end, progress, one));
        }
        let &(_, (_, applied), survivor) =
            survivors.iter().max().context("expected a member that is left")?;
        let member = &self.cluster.members[survivor];
        let (endpoint, kind) = (member.endpoint(), member.program.kind);
        if self.rng.percent(50) {
            self.cluster.members[survivor].kill();
        } else {
            self.supervisor.stop(&mut self.cluster, survivor).await?;
        }
        self.cluster.members[survivor].arguments.push(FLAG.into());
        self.supervisor.restart(&mut self.cluster)?;
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        let listed = members(&mut self.shared.connect_with_retries(&endpoint).await?).await?;
        let left = survivors.len();
        ensure!(listed.len() == left, "expected {left} members after {FLAG}, found {listed:?}");
        // A flag that stays in a unit file does nothing at later starts, but etcd would apply it
        // again.
        if kind == ServerKind::Etcd || self.rng.percent(50) {
            self.cluster.members[survivor].arguments.clear();
        }
        self.shared.count("clusters forced");
        Ok(applied)
    }

    /// Others join until the cluster has its size.
    pub async fn refill(&mut self) -> anyhow::Result<()> {
        self.is_changing = true;
        while self.cluster.present().len() < self.size {
            let gone = self.cluster.members.iter().position(|member| !member.is_member);
            self.add(gone.context("a machine is free")?, false).await?;
        }
        self.is_changing = false;
        Ok(())
    }
}
