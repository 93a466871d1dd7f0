//! Most replicas of a shard are killed, or all of them. Its changes must be refused with the
//! reason, no request may wait for ever, and the other shards must go on.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_check::specification::key_value::{Request, Span};
use synod_load::Rng;

use super::{Nemesis, RETRY};
use crate::connection::leader;
use crate::fault::Fault;
use crate::reshaper::REBALANCE;
use crate::shards::{COPIES, ShardList};
use crate::workload::{self, Outcome, TOO_FEW_REPLICAS, Worker};

/// How long the copies of all shards may take when there is no fault.
const SETTLE_MAX: Duration = Duration::from_secs(120);
/// How long a member may take to notice that replicas are gone, and to end a request for them.
const NOTICE_MAX: Duration = Duration::from_secs(20);
/// After this time a leader without a majority has stepped down, or a new one is elected.
const ELECTION: Duration = Duration::from_secs(4);

impl Nemesis {
    /// Waits until every shard has its copies, if the run has shards. As an operator would, it
    /// rebalances them if they lack members. All members must run, and no shard may be changed.
    pub async fn settle_shards(&mut self) -> anyhow::Result<Option<ShardList>> {
        let Some(shards) = self.reshaper.as_ref().map(|reshaper| reshaper.shards.clone()) else {
            return Ok(None);
        };
        let began = Instant::now();
        loop {
            let shards = shards.clone();
            let attempt = tokio::spawn(async move {
                let list = shards.list().await?;
                if !list.is_planned() {
                    shards.change(REBALANCE).await?;
                }
                anyhow::Ok(list)
            });
            // No client may be left that could write.
            self.progress.1 = Instant::now();
            match self.meanwhile(attempt).await? {
                Ok(list) if list.is_settled() => return Ok(Some(list)),
                found if began.elapsed() > SETTLE_MAX => {
                    bail!(
                        "Expected {COPIES} copies of each shard after {SETTLE_MAX:?} without a fault, found {found:?}."
                    )
                }
                _ => tokio::time::sleep(RETRY).await,
            }
        }
    }

    /// Keeps the shards as they are until the result is dropped.
    pub(super) async fn pause_reshaper(&mut self) -> anyhow::Result<Option<impl Sized + use<>>> {
        let Some(reshaper) = self.reshaper.clone() else { return Ok(None) };
        self.meanwhile(tokio::spawn(reshaper.pause())).await.map(Some)
    }

    pub(super) async fn lose_replicas(&mut self, fault: Fault) -> anyhow::Result<()> {
        let _paused = self.pause_reshaper().await?;
        let list = self.settle_shards().await?.context("only a run with shards loses replicas")?;
        let keys = workload::keys();
        let key = keys.key(self.rng.below(keys.count));
        let mut lost = list.shard_of(&key).replicas.clone();
        if fault == Fault::KillMostReplicas {
            lost.remove(self.rng.index(lost.len()));
        }
        let mut members = self.cluster.present();
        members.retain(|&index| lost.contains(&self.cluster.members[index].name));
        self.kill(&members);
        self.supervisor.timeline.push(format!("{} of the shard of {key}", lost.join(", ")));

        self.wait(ELECTION).await?;
        // Three lost members can be a majority of the voters.
        if fault == Fault::KillMostReplicas || leader(&self.cluster).await.is_some() {
            let is_refused =
                |outcome: &Outcome| matches!(outcome, Outcome::Failed(why) if why.contains(TOO_FEW_REPLICAS));
            self.expect(&key, true, "to be refused for too few replicas", is_refused).await?;
            let is_answered = |outcome: &Outcome| matches!(outcome, Outcome::Answered(_));
            if fault == Fault::KillMostReplicas {
                self.expect(&key, false, "to succeed at the last replica", is_answered).await?;
            } else {
                self.expect_failed_read(&key).await?;
            }
            let has_majority = |key: &String| {
                list.shard_of(key).replicas.iter().filter(|name| !lost.contains(name)).count() > COPIES / 2
            };
            if let Some(other) = (0..keys.count).map(|number| keys.key(number)).find(has_majority) {
                self.expect(&other, true, "to succeed, as its shard has most replicas", is_answered).await?;
                self.shared.count("writes to other shards beside lost replicas");
            }
        }
        self.supervisor.restart(&mut self.cluster)
    }

    /// Repeats a put or a get at a running member until it has the expected outcome.
    pub(super) async fn expect(
        &mut self,
        key: &str,
        is_put: bool,
        expected: &str,
        is_expected: impl Fn(&Outcome) -> bool,
    ) -> anyhow::Result<()> {
        let member = &self.cluster.members[self.rng.pick(&self.cluster.running())];
        let (name, began) = (member.name.clone(), Instant::now());
        let mut client = Worker::new(&self.shared.only(member.endpoint()), Rng::new(0, 0));
        loop {
            let request = if is_put { client.generator.put(key) } else { Request::get(key) };
            let outcome = client.perform(request.clone()).await;
            if is_expected(&outcome) {
                return Ok(());
            }
            ensure!(
                began.elapsed() < NOTICE_MAX,
                "Expected {request} at {name} {expected}, found {outcome:?}."
            );
            self.wait(RETRY).await?;
        }
    }

    async fn expect_failed_read(&mut self, key: &str) -> anyhow::Result<()> {
        let member = &self.cluster.members[self.rng.pick(&self.cluster.running())];
        let mut connection = self.shared.connect_with_retries(&member.endpoint()).await?;
        match tokio::time::timeout(NOTICE_MAX, connection.count(&Span::key(key))).await {
            Ok(Err(_)) => Ok(()),
            found => Err(member.error(format!("must fail to read {key} without a replica, found {found:?}"))),
        }
    }
}
