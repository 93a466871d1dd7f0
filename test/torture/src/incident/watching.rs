//! Compares the status with what works, round by round, and tries the losses that it allows.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use tokio::time::sleep;

use super::judges::truth::{GRACE, Round, Tolerance, judge_loss, judge_rounds, judge_tolerance};
use super::site::{RETRY, STEP_MAX, Site, run};
use super::status::Status;

/// The words of the status for damage that outlasts the error of a disk.
const BROKEN_HISTORY: &str = "keys were changed while they could not be read";
/// The exit code of a command that reaches no member.
const UNAVAILABLE: i32 = 69;
/// How long a claim about losses must stand before it is tried.
const CLAIM_MIN: Duration = Duration::from_secs(2);

/// The result of one round.
#[derive(Clone, Debug)]
pub struct Sight {
    pub status: Status,
    /// The first request that has failed.
    pub failure: Option<String>,
}

impl Sight {
    pub fn is_well(&self) -> bool {
        self.status.is_healthy && self.failure.is_none()
    }
}

impl Site {
    /// Makes and judges one round.
    pub async fn look(&mut self) -> anyhow::Result<Sight> {
        sleep(RETRY).await;
        self.restart_exited().await?;
        let at = self.calm_since.elapsed();
        let status = self.status().await?;
        let failure = self.try_requests().await?;
        let overlooked = self.overlooked(&status).await;
        self.rounds.push(Round { at, is_healthy: status.is_healthy, failure: failure.clone(), overlooked });
        self.shared.count(match (status.is_healthy, &failure) {
            (true, None) => "truth: rounds that were healthy, and worked",
            (true, Some(_)) => "truth: rounds that were healthy, and failed",
            (false, None) => "truth: rounds that were not healthy, and worked",
            (false, Some(_)) => "truth: rounds that were not healthy, and failed",
        });
        judge_rounds(&self.rounds).with_context(|| format!("the status says {:?}", status.sentence))?;
        Ok(Sight { status, failure })
    }

    /// Makes rounds until one has begun after `time`. So they span it even if requests hang.
    pub async fn watch(&mut self, time: Duration) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            let is_last = began.elapsed() >= time;
            self.look().await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Waits until the cluster is healthy without any help. Only a single member may need some: it
    /// takes puts of keys that it cannot read, which breaks their history.
    pub async fn wait_until_well(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            let sight = self.look().await?;
            if sight.is_well() {
                return Ok(());
            }
            if self.layout.members == 1 && sight.status.sentence.contains(BROKEN_HISTORY) {
                return self.follow_advice(None).await;
            }
            if began.elapsed() > STEP_MAX {
                // A loss is the worse news, and often the cause.
                self.judge_last_copy().await?;
                let failure = sight.failure.unwrap_or_else(|| "requests work".to_owned());
                bail!("the cluster does not heal within {STEP_MAX:?}: {failure}; {}", sight.status.sentence);
            }
        }
    }

    /// Kills as many members as the status allows, or a zone, and starts them again. The members
    /// that run must be sound.
    pub async fn try_allowed_loss(&mut self) -> anyhow::Result<()> {
        let first = self.wait_for_promised_tolerance().await?;
        self.watch(CLAIM_MIN).await?;
        let second = self.look().await?.status;
        let mut victims = self.shuffled();
        victims.retain(|one| self.cluster.running().contains(one));
        // The members that have had trouble shall show that they can serve.
        victims.sort_by_key(|one| self.touched.contains(one));
        if first.tolerance().zone && second.tolerance().zone {
            let zone_of = |one: usize| self.layout.zones.get(one);
            let size_of_zone =
                |one: usize| victims.iter().filter(|&&other| zone_of(other) == zone_of(one)).count();
            let largest = victims.iter().copied().max_by_key(|&one| size_of_zone(one)).and_then(zone_of);
            victims.retain(|&one| zone_of(one) == largest);
        } else {
            victims.truncate(first.losses_allowed.min(second.losses_allowed));
        }
        if victims.is_empty() {
            return Ok(());
        }
        self.note(format!("the status allows a loss, so kill {}", self.names(&victims).join(", ")));
        self.kill(&victims);
        self.judge_survival(&format!("the status said {:?}", second.sentence), &victims).await?;
        self.start_each(&victims).await
    }

    /// Returns a status that allows all the losses that the votes and the copies promise.
    async fn wait_for_promised_tolerance(&mut self) -> anyhow::Result<Status> {
        let began = Instant::now();
        loop {
            let is_late = began.elapsed() > GRACE * 2;
            let promised = self.promised_tolerance().await?;
            let status = self.look().await?.status;
            let verdict = judge_tolerance(status.tolerance(), promised);
            if verdict.is_ok() || is_late {
                verdict.with_context(|| format!("the status says {:?}", status.sentence))?;
                self.shared.count("truth: allowed losses compared with the promised ones");
                return Ok(status);
            }
        }
    }

    /// It follows from the lists of members and shards. Observers count as voters, since at most
    /// one member is an observer, and six voters survive no more losses than five.
    async fn promised_tolerance(&self) -> anyhow::Result<Tolerance> {
        let mut groups = vec![self.cluster.present()];
        if self.layout.is_divided {
            for shard in self.shard_list().await?.shards {
                groups.push(shard.replicas.iter().map(|name| self.index_of(name)).collect::<Result<_, _>>()?);
            }
        }
        Ok(Tolerance::promised(&groups, &self.cluster.running(), self.layout.zones))
    }

    /// Fails unless requests work without some members that are down, as was claimed.
    pub async fn judge_survival(&mut self, claim: &str, down: &[usize]) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut failure = self.look().await?.failure;
        while failure.is_some() && began.elapsed() < STEP_MAX {
            failure = self.look().await?.failure;
        }
        self.shared.count("truth: allowed losses tried");
        Ok(judge_loss(claim, &self.names(down), failure.as_deref())?)
    }

    /// The status as an operator asks for it: with the endpoints of all members.
    async fn status(&self) -> anyhow::Result<Status> {
        let reply = run(self.client("status --json", &self.cluster.present())).await?;
        match Status::parse(&reply.output) {
            Some(status) => {
                let agrees = status.losses_in_words().is_none_or(|losses| losses == status.losses_allowed);
                ensure!(agrees, "the status has other losses in its words than in its numbers: {status:?}");
                Ok(status)
            }
            None if reply.code == UNAVAILABLE || reply.output.is_empty() => {
                Ok(Status { sentence: reply.errors, ..Status::default() })
            }
            None => bail!("expected the document of `synod status`, found {reply:?}"),
        }
    }

    /// A member that the status shows without an answer, and that answers.
    async fn overlooked(&self, status: &Status) -> Option<String> {
        if status.silent.is_empty() {
            return None;
        }
        for one in self.cluster.running() {
            let Ok((own, _)) = self.request(one, async |it| it.summary().await).await else { continue };
            if own.header.is_some_and(|header| status.silent.contains(&header.member_id)) {
                return Some(self.name(one));
            }
        }
        None
    }
}
