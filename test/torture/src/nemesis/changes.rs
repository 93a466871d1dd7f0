//! Changes of the members under load: lost disks are replaced, healthy members leave and others
//! join, some move, and all are replaced in turn.
//!
//! Each step is done as the manual says, and tried again as an operator would while the cluster
//! refuses it. Meanwhile other members are killed now and then. A step that does not succeed in
//! time fails the run, with the reasons for the refusals.
//!
//! A member that has lost its data must recover when it is started. One that was removed must
//! refuse to start, and must not report that it is healthy.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, bail};
use synod_api::etcdserverpb as wire;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Origin, POLL};
use tokio::task::JoinHandle;

use super::operator::{self, Change};
use super::refusal::{REFUSAL_MAX, WAS_REMOVED};
use super::{Nemesis, RETRY, STEP_MAX};
use crate::fault::Fault;
use crate::patience::Patience;

/// The changes so far.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// Why steps were refused, and how often.
    pub refusals: BTreeMap<String, u64>,
    /// Crashes that are still to come during this change.
    crashes: u64,
    /// When the next member is killed, or started again.
    next_crash: Option<Instant>,
    next_restart: Option<Instant>,
}

impl Nemesis {
    /// Changes the members, beginning with `one`, while others crash.
    pub(super) async fn change_members(&mut self, fault: Fault, one: usize) -> anyhow::Result<()> {
        self.is_changing = true;
        self.changes.crashes = if self.rng.percent(60) { 1 + self.rng.below(2) } else { 0 };
        self.changes.next_crash = Some(Instant::now() + self.rng.milliseconds(0, 4_000));
        match fault {
            Fault::ReplaceByVoter => self.replace_lost(one, false).await?,
            Fault::ReplaceByLearner => self.replace_lost(one, true).await?,
            Fault::Move => self.relocate(one).await?,
            Fault::ReplaceAll => self.replace_all(one).await?,
            _ => self.exchange(one).await?,
        }
        self.changes.crashes = 0;
        self.changes.next_restart = None;
        self.supervisor.restart(&mut self.cluster)?;
        self.is_changing = false;
        Ok(())
    }

    /// Kills other members and starts them again while the members are changed.
    pub(super) fn crash_others(&mut self) -> anyhow::Result<()> {
        let now = Instant::now();
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if is_due(self.changes.next_restart) {
            self.changes.next_restart = None;
            self.supervisor.restart(&mut self.cluster)?;
        }
        let running = self.cluster.running();
        if self.changes.crashes > 0 && is_due(self.changes.next_crash) && !running.is_empty() {
            let one = self.rng.pick(&running);
            self.kill(&[one]);
            self.changes.crashes -= 1;
            self.shared.count("others killed meanwhile");
            self.supervisor.timeline.push(format!("m{} crashes", one + 1));
            self.changes.next_restart = Some(now + self.rng.milliseconds(0, 1_500));
            self.changes.next_crash = Some(now + self.rng.milliseconds(1_500, 5_000));
        }
        Ok(())
    }

    /// A member's disk is lost, and another takes its place on the same machine.
    async fn replace_lost(&mut self, one: usize, is_learner: bool) -> anyhow::Result<()> {
        self.leave(one);
        self.kill(&[one]);
        wipe(&self.cluster, one)?;
        if self.shared.journal().total("lost disks replaced") == 0 || self.rng.percent(50) {
            // An operator starts it as if nothing had happened, and replaces it all the same.
            self.cluster.start(one)?;
            let has_recovered = self.recovers(one).await?;
            self.shared.count(if has_recovered { "lost disks recovered" } else { "lost disks refused" });
            self.kill(&[one]);
            wipe(&self.cluster, one)?;
        }
        self.replace(one, is_learner).await?;
        self.shared.count("lost disks replaced");
        Ok(())
    }

    /// Removes a member that is down, and adds another on the same machine.
    pub(super) async fn replace(&mut self, one: usize, is_learner: bool) -> anyhow::Result<()> {
        let url = self.cluster.members[one].place.peer_url();
        self.carry_out(Change::Remove { url }).await?;
        self.add(one, is_learner).await
    }

    /// Replaces every member in turn, so that the last one to join meets none of the original
    /// members.
    async fn replace_all(&mut self, first: usize) -> anyhow::Result<()> {
        let others = self.cluster.present().into_iter().filter(|&index| index != first);
        for one in [first].into_iter().chain(others) {
            self.remove(one).await?;
            let is_learner = self.rng.percent(30);
            self.add(one, is_learner).await?;
        }
        self.shared.count("rolling replacements");
        Ok(())
    }

    /// A member that is well leaves, and another joins on the spare machine.
    async fn exchange(&mut self, one: usize) -> anyhow::Result<()> {
        let spare = self.cluster.members.iter().position(|member| !member.is_member);
        let spare = spare.context("a machine is spare")?;
        let joined = self.shared.journal().total("members joined");
        self.cluster.members[spare].name = format!("m{}-{}", spare + 1, joined + 1);
        let (joins_first, is_learner) = (self.rng.percent(50), self.rng.percent(30));
        if joins_first {
            self.add(spare, is_learner).await?;
        }
        self.remove(one).await?;
        if !joins_first {
            self.add(spare, is_learner).await?;
        }
        Ok(())
    }

    /// Removes a member. It must end by itself, and refuse to start again.
    async fn remove(&mut self, one: usize) -> anyhow::Result<()> {
        self.leave(one);
        // The fault before may have killed it, and nobody starts a member that has left.
        let is_down = self.rng.percent(25) || self.cluster.members[one].process.is_none();
        if is_down {
            // It learns of its removal when it is back.
            self.cluster.members[one].kill();
        }
        let url = self.cluster.members[one].place.peer_url();
        self.carry_out(Change::Remove { url }).await?;
        if is_down {
            self.cluster.start(one)?;
        }
        let began = Instant::now();
        while self.cluster.members[one].exit_status().is_none() && began.elapsed() < REFUSAL_MAX {
            self.wait(RETRY).await?;
        }
        let member = &mut self.cluster.members[one];
        if let status = member.exit_status()
            && !status.is_some_and(|status| status.success())
        {
            return Err(member.error(format!("was removed and must exit with 0, found {status:?}")));
        }
        member.kill();
        self.cluster.start(one)?;
        self.refuses(one, &WAS_REMOVED).await?;
        self.shared.count("members removed or moved");
        self.shared.count("starts after a removal refused");
        wipe(&self.cluster, one)
    }

    /// A member moves to other peer addresses.
    async fn relocate(&mut self, one: usize) -> anyhow::Result<()> {
        self.supervisor.stop(&mut self.cluster, one).await?;
        self.leave(one);
        let place = &mut self.cluster.members[one].place;
        let from = place.peer_url();
        place.move_peer();
        let to = place.peer_url();
        self.carry_out(Change::Update { from, to }).await?;
        self.cluster.start(one)?;
        self.starts(one, false).await?;
        self.enter(one);
        self.shared.count("members removed or moved");
        Ok(())
    }

    /// Adds a member and starts it on an empty directory.
    pub(super) async fn add(&mut self, one: usize, is_learner: bool) -> anyhow::Result<()> {
        wipe(&self.cluster, one)?;
        let url = self.cluster.members[one].place.peer_url();
        let members = self.carry_out(Change::Add { url: url.clone(), is_learner }).await?;
        let member = &mut self.cluster.members[one];
        member.origin =
            Some(Origin { initial_cluster: initial_cluster(&members, &member.name, &url), joined: true });
        self.cluster.start(one)?;
        if self.rng.percent(25) {
            let soon = self.rng.milliseconds(0, 1_500);
            self.wait(soon).await?;
            self.supervisor.timeline.push(format!("m{} crashes as it joins", one + 1));
            self.cluster.members[one].kill();
            self.cluster.start(one)?;
        }
        self.starts(one, true).await?;
        if is_learner {
            self.carry_out(Change::Promote { url }).await?;
            self.shared.count("learners promoted");
        }
        self.enter(one);
        self.shared.count("members joined");
        // The member may replace one whose copies are lost. No further disk may be lost before they
        // are made again.
        let _paused = self.pause_reshaper().await?;
        self.settle_shards().await.map(drop)
    }

    /// Clients use a member from now on, and it must not end.
    pub(super) fn enter(&mut self, one: usize) {
        self.cluster.members[one].is_member = true;
        self.supervisor.forget(one);
        self.tell_clients();
    }

    /// Clients stop using a member, and the supervisor stops watching it.
    pub(super) fn leave(&mut self, one: usize) {
        self.cluster.members[one].is_member = false;
        // The next member on this machine has a unit file of its own.
        self.cluster.members[one].arguments.clear();
        self.tell_clients();
    }

    /// Waits until a member is ready. One that joins may end because it gets no answer, and is
    /// started again then.
    pub(super) async fn starts(&mut self, one: usize, joins: bool) -> anyhow::Result<()> {
        let (began, mut patience) = (Instant::now(), Patience::new(STEP_MAX, [&self.cluster.members[one]]));
        let mut failed_starts = 0;
        while !self.cluster.members[one].is_ready() {
            let is_late = patience.exhausted().is_some();
            let member = &mut self.cluster.members[one];
            let status = member.exit_status();
            if is_late || (status.is_some() && !joins) {
                let waited = began.elapsed();
                return Err(member
                    .error(format!("is not ready after {waited:.1?} and {failed_starts} failed starts")));
            }
            if status.is_some() {
                *self.changes.refusals.entry(member.last_line().chars().take(90).collect()).or_default() += 1;
                failed_starts += 1;
                member.kill();
                self.cluster.start(one)?;
            }
            self.wait(RETRY).await?;
        }
        Ok(())
    }

    /// Makes a change as soon as the cluster accepts it. Returns the members then.
    async fn carry_out(&mut self, change: Change) -> anyhow::Result<Vec<wire::Member>> {
        let mut patience = Patience::new(STEP_MAX, &self.cluster.members);
        let mut refusals: BTreeMap<String, u64> = BTreeMap::new();
        loop {
            let rng = Rng::new(self.rng.below(u64::MAX), 1);
            let attempt = tokio::spawn(operator::attempt(self.shared.clone(), rng, change.clone()));
            match self.meanwhile(attempt).await? {
                Ok(members) => return Ok(members),
                Err(refusal) => {
                    *self.changes.refusals.entry(refusal.clone()).or_default() += 1;
                    *refusals.entry(refusal).or_default() += 1;
                }
            }
            if let Some(waited) = patience.exhausted() {
                bail!("{change} did not succeed within {waited:.0?}: {}", list(&refusals));
            }
            self.wait(RETRY).await?;
        }
    }

    /// Watches the members until a task has ended.
    pub(super) async fn meanwhile<T>(&mut self, task: JoinHandle<T>) -> anyhow::Result<T> {
        while !task.is_finished() {
            self.wait(POLL).await?;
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

/// The settings that `member add` prints for a new member with this name and URL.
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
