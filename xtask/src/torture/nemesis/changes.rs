//! Changes of the members under load: lost disks are replaced, members that are well leave and
//! others join, some move, and all are replaced in turn.
//!
//! Each step is done as the manual says, and tried again as an operator would while the cluster
//! refuses it. Meanwhile other members are killed now and then. A step that does not succeed in
//! time fails the run, with what stood in its way.
//!
//! A member that has lost its data, or was removed, must refuse to start, and must not say that it
//! is well.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::task::JoinHandle;

use super::Nemesis;
use super::operator::{self, Change};
use super::refusal::{LOST_ITS_DATA, REFUSAL_MAX, WAS_REMOVED};
use crate::cluster::api::etcdserverpb as wire;
use crate::cluster::{Cluster, Origin, POLL};
use crate::torture::fault::Fault;
use crate::torture::rng::Rng;

/// How long a step may take, on a busy machine and while others crash.
pub const STEP_MAX: Duration = Duration::from_secs(60);
/// The wait between two attempts.
pub const RETRY: Duration = Duration::from_millis(300);

/// The changes so far.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// How often each thing was done.
    pub done: BTreeMap<&'static str, u64>,
    /// Why steps were refused, and how often.
    pub refusals: BTreeMap<String, u64>,
    /// Crashes that are still to come during this change.
    crashes: u64,
    /// When the next member is killed, or started again.
    next_crash: Option<Instant>,
    next_restart: Option<Instant>,
}

impl Changes {
    pub(super) fn count(&mut self, what: &'static str) {
        *self.done.entry(what).or_default() += 1;
    }
}

impl Nemesis {
    /// Changes the members, beginning with `one`, while others crash.
    pub(super) async fn change_members(
        &mut self,
        cluster: &mut Cluster,
        fault: Fault,
        one: usize,
    ) -> anyhow::Result<()> {
        self.is_changing = true;
        self.changes.crashes = if self.rng.percent(60) { 1 + self.rng.below(2) } else { 0 };
        self.changes.next_crash = Some(Instant::now() + self.rng.milliseconds(0, 4_000));
        match fault {
            Fault::ReplaceByVoter => self.replace_lost(cluster, one, false).await?,
            Fault::ReplaceByLearner => self.replace_lost(cluster, one, true).await?,
            Fault::Move => self.relocate(cluster, one).await?,
            Fault::ReplaceAll => self.replace_all(cluster, one).await?,
            _ => self.exchange(cluster, one).await?,
        }
        self.changes.crashes = 0;
        self.changes.next_restart = None;
        self.supervisor.restart(cluster)?;
        self.is_changing = false;
        Ok(())
    }

    /// Kills other members and starts them again while the members are changed.
    pub(super) fn crash_others(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let now = Instant::now();
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if is_due(self.changes.next_restart) {
            self.changes.next_restart = None;
            self.supervisor.restart(cluster)?;
        }
        let running = cluster.running();
        if self.changes.crashes > 0 && is_due(self.changes.next_crash) && !running.is_empty() {
            let one = self.rng.pick(&running);
            cluster.members[one].kill();
            self.fault_counts.kills += 1;
            self.changes.crashes -= 1;
            self.changes.count("others killed meanwhile");
            self.timeline.push(format!("m{} crashes", one + 1));
            self.changes.next_restart = Some(now + self.rng.milliseconds(0, 1_500));
            self.changes.next_crash = Some(now + self.rng.milliseconds(1_500, 5_000));
        }
        Ok(())
    }

    /// A member's disk is lost, and another takes its place on the same machine.
    async fn replace_lost(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        is_learner: bool,
    ) -> anyhow::Result<()> {
        self.leave(cluster, one);
        cluster.members[one].kill();
        self.fault_counts.kills += 1;
        wipe(cluster, one)?;
        if self.changes.done.is_empty() || self.rng.percent(50) {
            // Somebody starts it as if nothing had happened.
            cluster.start(one)?;
            self.refuses(cluster, one, &LOST_ITS_DATA).await?;
            self.changes.count("starts without the data refused");
            wipe(cluster, one)?;
        }
        self.replace(cluster, one, is_learner).await?;
        self.changes.count("lost disks replaced");
        Ok(())
    }

    /// Removes a member that is down, and adds another on the same machine.
    pub(super) async fn replace(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        is_learner: bool,
    ) -> anyhow::Result<()> {
        let url = cluster.members[one].place.peer_url();
        self.carry_out(cluster, Change::Remove { url }).await?;
        self.add(cluster, one, is_learner).await
    }

    /// Replaces every member in turn, so that the last one to join meets nobody of the old ones.
    async fn replace_all(&mut self, cluster: &mut Cluster, first: usize) -> anyhow::Result<()> {
        let others = cluster.present().into_iter().filter(|&index| index != first);
        for one in [first].into_iter().chain(others) {
            self.remove(cluster, one).await?;
            let is_learner = self.rng.percent(30);
            self.add(cluster, one, is_learner).await?;
        }
        self.changes.count("rolling replacements");
        Ok(())
    }

    /// A member that is well leaves, and another joins on the spare machine.
    async fn exchange(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        let spare = cluster.members.iter().position(|member| !member.is_member);
        let spare = spare.context("a machine is spare")?;
        let joined = self.changes.done.get("members joined").copied().unwrap_or_default();
        cluster.members[spare].name = format!("m{}-{}", spare + 1, joined + 1);
        let (joins_first, is_learner) = (self.rng.percent(50), self.rng.percent(30));
        if joins_first {
            self.add(cluster, spare, is_learner).await?;
        }
        self.remove(cluster, one).await?;
        if !joins_first {
            self.add(cluster, spare, is_learner).await?;
        }
        Ok(())
    }

    /// Removes a member. It must end by itself, and refuse to start again.
    async fn remove(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        self.leave(cluster, one);
        let is_down = self.rng.percent(25);
        if is_down {
            // It learns of its end when it is back.
            cluster.members[one].kill();
        }
        let url = cluster.members[one].place.peer_url();
        self.carry_out(cluster, Change::Remove { url }).await?;
        if is_down {
            cluster.start(one)?;
        }
        let began = Instant::now();
        while cluster.members[one].process.as_mut().is_some_and(|process| process.exit_status().is_none()) {
            let member = &cluster.members[one];
            ensure!(
                began.elapsed() < REFUSAL_MAX,
                "{} was removed, and still runs after {REFUSAL_MAX:?}; {}",
                member.name,
                member.log_tail()
            );
            self.wait(cluster, RETRY).await?;
        }
        let status = cluster.members[one].process.as_mut().and_then(|process| process.exit_status());
        ensure!(
            status.is_some_and(|status| status.success()),
            "{} was removed, and ended with {status:?}; {}",
            cluster.members[one].name,
            cluster.members[one].log_tail()
        );
        cluster.members[one].kill();
        cluster.start(one)?;
        self.refuses(cluster, one, &WAS_REMOVED).await?;
        self.changes.count("members removed");
        self.changes.count("starts after a removal refused");
        wipe(cluster, one)
    }

    /// A member moves to other peer addresses.
    async fn relocate(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        self.supervisor.stop(cluster, one).await?;
        self.leave(cluster, one);
        let place = &mut cluster.members[one].place;
        let from = place.peer_url();
        place.move_peer();
        let to = place.peer_url();
        self.carry_out(cluster, Change::Update { from, to }).await?;
        cluster.start(one)?;
        self.starts(cluster, one, false).await?;
        self.enter(cluster, one);
        self.changes.count("members moved");
        Ok(())
    }

    /// Adds a member and starts it on an empty directory.
    pub(super) async fn add(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        is_learner: bool,
    ) -> anyhow::Result<()> {
        wipe(cluster, one)?;
        let url = cluster.members[one].place.peer_url();
        let members = self.carry_out(cluster, Change::Add { url: url.clone(), is_learner }).await?;
        let member = &mut cluster.members[one];
        member.origin =
            Some(Origin { initial_cluster: initial_cluster(&members, &member.name, &url), joined: true });
        cluster.start(one)?;
        if self.rng.percent(25) {
            let soon = self.rng.milliseconds(0, 1_500);
            self.wait(cluster, soon).await?;
            self.timeline.push(format!("m{} crashes as it joins", one + 1));
            cluster.members[one].kill();
            cluster.start(one)?;
        }
        self.starts(cluster, one, true).await?;
        if is_learner {
            self.carry_out(cluster, Change::Promote { url }).await?;
            self.changes.count("learners promoted");
        }
        self.enter(cluster, one);
        self.changes.count("members joined");
        Ok(())
    }

    /// Clients use a member from now on, and it must not end.
    pub(super) fn enter(&mut self, cluster: &mut Cluster, one: usize) {
        cluster.members[one].is_member = true;
        self.supervisor.forget(one);
        self.tell_clients(cluster);
    }

    /// Clients and the supervisor do without a member.
    pub(super) fn leave(&mut self, cluster: &mut Cluster, one: usize) {
        cluster.members[one].is_member = false;
        // Whoever comes next has a unit file of its own.
        cluster.members[one].arguments.clear();
        self.tell_clients(cluster);
    }

    /// Waits until a member is ready. One that joins may end because nobody answers it, and is
    /// started again then.
    pub(super) async fn starts(
        &mut self,
        cluster: &mut Cluster,
        one: usize,
        joins: bool,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut failed_starts = 0;
        while !cluster.members[one].is_ready() {
            let member = &mut cluster.members[one];
            let status = member.process.as_mut().and_then(|process| process.exit_status());
            ensure!(
                began.elapsed() < STEP_MAX && (joins || status.is_none()),
                "{} does not serve clients after {:.1?} and {failed_starts} failed starts; {}",
                member.name,
                began.elapsed(),
                member.log_tail()
            );
            if status.is_some() {
                let output = member.output();
                let reason = output.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
                *self.changes.refusals.entry(reason.chars().take(90).collect()).or_default() += 1;
                failed_starts += 1;
                member.kill();
                cluster.start(one)?;
            }
            self.wait(cluster, RETRY).await?;
        }
        Ok(())
    }

    /// Makes a change as soon as the cluster accepts it. Returns the members then.
    async fn carry_out(
        &mut self,
        cluster: &mut Cluster,
        change: Change,
    ) -> anyhow::Result<Vec<wire::Member>> {
        let began = Instant::now();
        let mut refusals: BTreeMap<String, u64> = BTreeMap::new();
        loop {
            let rng = Rng::new(self.rng.below(u64::MAX), 1);
            let attempt = tokio::spawn(operator::attempt(self.shared.clone(), rng, change.clone()));
            match self.meanwhile(cluster, attempt).await? {
                Ok(members) => return Ok(members),
                Err(refusal) => {
                    *self.changes.refusals.entry(refusal.clone()).or_default() += 1;
                    *refusals.entry(refusal).or_default() += 1;
                }
            }
            ensure!(
                began.elapsed() < STEP_MAX,
                "{change} did not succeed within {STEP_MAX:?}: {}",
                list(&refusals)
            );
            self.wait(cluster, RETRY).await?;
        }
    }

    /// Watches the members until a task has ended.
    pub(super) async fn meanwhile<T>(
        &mut self,
        cluster: &mut Cluster,
        task: JoinHandle<T>,
    ) -> anyhow::Result<T> {
        while !task.is_finished() {
            self.wait(cluster, POLL).await?;
        }
        Ok(task.await?)
    }
}

/// Destroys a member's data.
pub fn wipe(cluster: &Cluster, one: usize) -> anyhow::Result<()> {
    let data = &cluster.members[one].data;
    match std::fs::remove_dir_all(data) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("{} cannot be removed", data.display()))
        }
        _ => Ok(()),
    }
}

/// What `member add` prints for a new member with this name and URL.
fn initial_cluster(members: &[wire::Member], name: &str, url: &String) -> String {
    let entry = |member: &wire::Member| {
        let name = if member.peer_ur_ls.contains(url) { name } else { &member.name };
        member.peer_ur_ls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
    };
    members.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// Reasons with their numbers, for messages.
pub fn list(reasons: &BTreeMap<String, u64>) -> String {
    let reasons: Vec<String> = reasons.iter().map(|(reason, times)| format!("{times} × {reason}")).collect();
    reasons.join(", ")
}
