//! The data of a majority is destroyed, and the member that is left continues alone with
//! `--force-new-cluster`. Then others join it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_api::etcdserverpb::StatusRequest;
use synod_harness::ServerKind;
use synod_load::convert::unsigned;

use super::Nemesis;
use super::changes::wipe;
use super::operator::members;
use crate::connection::Connection;
use crate::supervisor::probe;

pub const FLAG: &str = "--force-new-cluster";
/// How long a member may take to notice that it has no majority, and to report that.
const NOTICE_MAX: Duration = Duration::from_secs(15);

impl Nemesis {
    /// Destroys all members but one, which may lag then. Returns that one.
    pub async fn lose_majority(&mut self) -> anyhow::Result<usize> {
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
        let survivor = self.rng.pick(&self.cluster.running());
        let lags = self.rng.percent(70);
        if lags {
            self.cluster.members[survivor].pause()?;
            let lag = self.rng.milliseconds(50, 1_000);
            self.wait(lag).await?;
        }
        let lost: Vec<usize> =
            self.cluster.present().into_iter().filter(|&index| index != survivor).collect();
        self.kill(&lost);
        for one in lost {
            self.leave(one);
            wipe(&self.cluster, one)?;
        }
        self.cluster.members[survivor].resume()?;
        self.shared.count("majorities lost");
        let lagging = if lags { ", which lagged," } else { "" };
        self.supervisor.timeline.push(format!("the majority is lost, m{}{lagging} is left", survivor + 1));
        Ok(survivor)
    }

    /// Forces a new cluster at the survivor. Returns the last revision that it had applied before,
    /// up to which nothing may be lost. No client may write meanwhile.
    pub async fn force_new_cluster(&mut self, survivor: usize) -> anyhow::Result<u64> {
        let member = &self.cluster.members[survivor];
        let (endpoint, address, kind) = (member.endpoint(), member.place.client, member.program.kind);
        let until_noticed = async {
            while let Ok(200) = probe(address, "/health").await {
                tokio::time::sleep(synod_harness::POLL).await;
            }
        };
        let noticed = tokio::time::timeout(NOTICE_MAX, until_noticed).await;
        noticed.with_context(|| format!("{} still passes /health without a majority", member.name))?;
        // This needs no login, which would be impossible without a majority.
        let status = Connection::open(&endpoint).await?.maintenance.status(StatusRequest {}).await?;
        let applied = status.into_inner().header.map_or(0, |header| unsigned(header.revision));

        if self.rng.percent(50) {
            self.cluster.members[survivor].kill();
        } else {
            self.supervisor.stop(&mut self.cluster, survivor).await?;
        }
        self.cluster.members[survivor].arguments.push(FLAG.into());
        self.supervisor.restart(&mut self.cluster)?;
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        let listed = members(&mut self.shared.connect_with_retries(&endpoint).await?).await?;
        ensure!(listed.len() == 1, "expected one member after {FLAG}, found {listed:?}");
        // A flag that stays in a unit file does nothing at later starts, but etcd would apply it
        // again.
        if kind == ServerKind::Etcd || self.rng.percent(50) {
            self.cluster.members[survivor].arguments.clear();
        }
        self.shared.count("members that went on alone");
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
