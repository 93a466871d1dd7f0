//! The data of a majority is destroyed, and the member that is left goes on alone with
//! `--force-new-cluster`. Then others join it.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use super::Nemesis;
use super::changes::wipe;
use super::operator::members;
use crate::cluster::api::etcdserverpb::StatusRequest;
use crate::cluster::{Cluster, Connection, ServerKind};
use crate::torture::MEMBERS;
use crate::torture::convert::unsigned;
use crate::torture::supervisor::probe;

pub const FLAG: &str = "--force-new-cluster";
/// How long a member may take to notice that it has no majority, and to say so.
const NOTICE_MAX: Duration = Duration::from_secs(15);

impl Nemesis {
    /// Destroys all members but one, which may lag then. Returns that one.
    pub async fn lose_majority(&mut self, cluster: &mut Cluster) -> anyhow::Result<usize> {
        self.heal(cluster).await?;
        for index in cluster.present() {
            // The flag works again after a start without it.
            if !std::mem::take(&mut cluster.members[index].arguments).is_empty() {
                self.supervisor.stop(cluster, index).await?;
            }
        }
        self.supervisor.wait_until_ready(cluster, &mut self.timeline).await?;
        let load = self.up_to(self.pace.dwell_max);
        self.wait(cluster, load).await?;
        let survivor = self.rng.pick(&cluster.running());
        let lags = self.rng.percent(70);
        if lags {
            cluster.members[survivor].pause()?;
            let lag = self.rng.milliseconds(50, 1_000);
            self.wait(cluster, lag).await?;
        }
        let lost: Vec<usize> = cluster.present().into_iter().filter(|&index| index != survivor).collect();
        self.kill(cluster, &lost);
        for one in lost {
            self.leave(cluster, one);
            wipe(cluster, one)?;
        }
        cluster.members[survivor].resume()?;
        self.changes.count("majorities lost");
        self.timeline.push(format!(
            "the majority is lost, m{}{} is left",
            survivor + 1,
            if lags { ", which lagged," } else { "" }
        ));
        Ok(survivor)
    }

    /// Has the one that is left go on alone. Returns the last revision that it had applied before,
    /// up to which nothing may be lost. No client may write meanwhile.
    pub async fn force_new_cluster(&mut self, cluster: &mut Cluster, survivor: usize) -> anyhow::Result<u64> {
        let member = &cluster.members[survivor];
        let (endpoint, address, kind) = (member.endpoint(), member.place.client, member.program.kind());
        let until_noticed = async {
            while let Ok(200) = probe(address, "/health").await {
                tokio::time::sleep(crate::cluster::POLL).await;
            }
        };
        if tokio::time::timeout(NOTICE_MAX, until_noticed).await.is_err() {
            bail!(
                "{} says on /health that it is well {NOTICE_MAX:?} after the majority was lost",
                member.name
            );
        }
        // Without a majority nobody can log in.
        let status = Connection::open(&endpoint).await?.maintenance.status(StatusRequest {}).await?;
        let applied = status.into_inner().header.map_or(0, |header| unsigned(header.revision));

        if self.rng.percent(50) {
            cluster.members[survivor].kill();
        } else {
            self.supervisor.stop(cluster, survivor).await?;
        }
        cluster.members[survivor].arguments.push(FLAG.into());
        self.supervisor.restart(cluster)?;
        self.supervisor.wait_until_ready(cluster, &mut self.timeline).await?;
        let listed = members(&mut self.shared.connect_with_retries(&endpoint).await?).await?;
        ensure!(
            listed.len() == 1,
            "after {FLAG} the cluster has {} members, expected one: {listed:?}",
            listed.len()
        );
        // One that is left in a unit file does nothing at later starts; etcd would do it again.
        if kind == ServerKind::Etcd || self.rng.percent(50) {
            cluster.members[survivor].arguments.clear();
        }
        self.changes.count("members that went on alone");
        Ok(applied)
    }

    /// Others join until the cluster is whole again.
    pub async fn refill(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.is_changing = true;
        while cluster.present().len() < MEMBERS {
            let gone = cluster.members.iter().position(|member| !member.is_member);
            self.add(cluster, gone.context("a machine is free")?, false).await?;
        }
        self.is_changing = false;
        Ok(())
    }
}
