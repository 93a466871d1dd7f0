//! The mistakes of an operator, who afterwards follows the advice that the cluster gives.

use std::fmt;
use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::Place;

use tokio::time::sleep;

use super::census::copy_without_reserve;
use super::disk_fault::Target;
use super::judges::last_copy::{Moment, Segments, judge_refusal, judge_refused_start};
use super::judges::truth::GRACE;
use super::sick_disks::files_of;
use super::site::{Layout, RETRY, STEP_MAX, Site, run};
use crate::shards::{COPIES, ShardList};

/// Long enough for the members to notice that one is down.
const NOTICE: Duration = Duration::from_secs(6);
/// Long enough for the status to be judged.
pub const SPELL: Duration = GRACE.saturating_add(Duration::from_secs(3));
/// A command is interrupted within this time.
const INTERRUPT_MAX_MS: u64 = 400;
/// How many writes distinguish two states of the cluster.
const SOME_WRITES: usize = 10;
const OLD_SNAPSHOT: &str = "old.db";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// Restores an old snapshot at one member, with its usual flags.
    RestoreOne,
    /// The same at a majority.
    RestoreTwo,
    /// Starts a copy of a member's directory beside the original.
    CopyBesideOriginal,
    /// Wipes a sound member instead of the one that is down.
    WipeWrongMember,
    /// Wipes two members while the others run.
    WipeTwo,
    /// Wipes two members while all are down, and starts those first.
    WipeTwoInOutage,
    /// Wipes all members, starts them empty, and then restores a snapshot at all.
    WipeAllAndRestore,
    /// Starts all members on empty directories, and then puts their own back.
    WipeAllAndPutBack,
    /// After wiping two members, gives the advised flag to all in turn, the empty ones first.
    ForceEmptyMembers,
    /// Stops all members, and starts all with the flag.
    ForceAll,
    /// Forces a member while the others serve.
    ForceBesideLiving,
    /// Forces a member while the others are paused.
    ForceBesideSilent,
    RemoveWhileDown,
    StopWhileDown,
    /// Interrupts commands that change the cluster, and gives each twice more.
    InterruptAndRepeat,
    /// Changes a password while a member is down.
    ChangePassword,
    /// Replaces the key of the signed tokens, and restarts at first only one member.
    ChangeKey,
    /// Takes all shards from one member, and then loses another.
    EvacuateAndLose,
    /// Leaves a lost member in a cluster with zones.
    KeepLostVoter,
}

impl Mistake {
    pub const WITHOUT_SHARDS: [Self; 17] = [
        Self::RestoreOne,
        Self::RestoreTwo,
        Self::CopyBesideOriginal,
        Self::WipeWrongMember,
        Self::WipeTwo,
        Self::WipeTwoInOutage,
        Self::WipeAllAndRestore,
        Self::WipeAllAndPutBack,
        Self::ForceEmptyMembers,
        Self::ForceAll,
        Self::ForceBesideLiving,
        Self::ForceBesideSilent,
        Self::RemoveWhileDown,
        Self::StopWhileDown,
        Self::InterruptAndRepeat,
        Self::ChangePassword,
        Self::ChangeKey,
    ];

    /// The others can leave two serving clusters, whose shards cannot be read together.
    pub const WITH_SHARDS: [Self; 14] = [
        Self::RestoreOne,
        Self::CopyBesideOriginal,
        Self::WipeWrongMember,
        Self::WipeTwo,
        Self::WipeAllAndRestore,
        Self::WipeAllAndPutBack,
        Self::ForceBesideLiving,
        Self::RemoveWhileDown,
        Self::StopWhileDown,
        Self::InterruptAndRepeat,
        Self::ChangePassword,
        Self::ChangeKey,
        Self::EvacuateAndLose,
        Self::KeepLostVoter,
    ];

    pub fn layout(self, is_divided: bool) -> Layout {
        let usual = Layout::usual(is_divided);
        match self {
            Self::KeepLostVoter => Layout { members: 5, zones: &["a", "a", "b", "b", "c"], ..usual },
            Self::RemoveWhileDown | Self::WipeTwo if is_divided => Layout { members: 5, ..usual },
            _ => usual,
        }
    }
}

/// The words of its name, such as `wipe-two`.
impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, letter) in format!("{self:?}").char_indices() {
            let hyphen = if at > 0 && letter.is_uppercase() { "-" } else { "" };
            write!(f, "{hyphen}{}", letter.to_lowercase())?;
        }
        Ok(())
    }
}

impl Site {
    pub async fn make(&mut self, mistake: Mistake) -> anyhow::Result<()> {
        let order = self.shuffled();
        match mistake {
            Mistake::RestoreOne => self.restore_old_snapshot(&order[..1]).await?,
            Mistake::RestoreTwo => self.restore_old_snapshot(&order[..2]).await?,
            Mistake::CopyBesideOriginal => self.start_copy(order[0]).await?,
            Mistake::WipeWrongMember => self.wipe_wrong_member(order[0], order[1]).await?,
            Mistake::WipeTwo => self.wipe_and_start(&order[..2]).await?,
            Mistake::WipeTwoInOutage => self.wipe_in_outage(&order).await?,
            Mistake::WipeAllAndRestore => self.wipe_all_and_restore(&order).await?,
            Mistake::WipeAllAndPutBack => self.wipe_all_and_put_back(&order).await?,
            Mistake::ForceEmptyMembers => return self.force_empty_members(&order).await,
            Mistake::ForceAll => self.force_all(&order).await?,
            Mistake::ForceBesideLiving => self.force_beside_living(order[0]).await?,
            Mistake::ForceBesideSilent => self.force_beside_silent(&order).await?,
            Mistake::RemoveWhileDown => self.remove_while_down(&order).await?,
            Mistake::StopWhileDown => self.stop_while_down(&order).await?,
            Mistake::InterruptAndRepeat => self.interrupt_and_repeat(order[0]).await?,
            Mistake::ChangePassword => self.change_password(order[0]).await?,
            Mistake::ChangeKey => self.change_key(&order).await?,
            Mistake::EvacuateAndLose => self.evacuate_and_lose(order[0], order[1]).await?,
            Mistake::KeepLostVoter => self.keep_lost_voter().await?,
        }
        self.follow_advice(None).await
    }

    async fn write_some(&mut self) -> anyhow::Result<()> {
        for _ in 0..SOME_WRITES {
            let one = self.rng.pick(&self.cluster.running());
            self.write_fresh(one).await?;
        }
        self.catch_up().await
    }

    /// Saves a snapshot, and writes more. Returns a moment up to which the snapshot has all writes.
    async fn save_old_snapshot(&mut self, one: usize) -> anyhow::Result<Moment> {
        self.catch_up().await?;
        let saved = self.ledger.now();
        let reply = run(self.client(&format!("snapshot save {OLD_SNAPSHOT}"), &[one])).await?;
        ensure!(reply.is_success(), "a healthy member gives no snapshot: {}", reply.errors);
        self.write_some().await?;
        Ok(saved)
    }

    async fn restore_old_snapshot(&mut self, members: &[usize]) -> anyhow::Result<()> {
        let saved = self.save_old_snapshot(members[0]).await?;
        self.restore_at(members, saved).await?;
        if members.len() > 1 {
            // A restored majority is a cluster of its own.
            self.split().await;
        }
        self.start_each(members).await?;
        self.watch(SPELL).await
    }

    /// Stops members, and replaces their directories by the old snapshot.
    async fn restore_at(&mut self, members: &[usize], saved: Moment) -> anyhow::Result<()> {
        let snapshot = self.directory.join(OLD_SNAPSHOT);
        self.note(format!("restore an old snapshot at {}", self.names(members).join(", ")));
        self.stop(members).await?;
        for &one in members {
            let reply = run(self.restore(&snapshot, one)).await?;
            ensure!(!reply.is_success(), "the restore has overwritten the directory of a member");
            self.wipe(one).await?;
            let mut restore = self.restore(&snapshot, one);
            if self.layout.is_divided && members.len() == self.layout.members {
                restore.arg(format!("--copies={COPIES}"));
            }
            let reply = run(restore).await?;
            ensure!(reply.is_success(), "the restore has failed: {}", reply.errors);
            self.ledger.confirm(one, saved);
        }
        self.excuse_wiping(members);
        Ok(())
    }

    /// The last writes may have reached only the wiped members, if those are a majority.
    fn excuse_wiping(&mut self, members: &[usize]) {
        if members.len() > self.layout.members / 2 {
            self.ledger.forget_wiped();
        }
    }

    async fn wipe_all_and_restore(&mut self, all: &[usize]) -> anyhow::Result<()> {
        let saved = self.save_old_snapshot(all[0]).await?;
        self.note("wipe and start all");
        self.kill(all);
        for &one in all {
            self.wipe(one).await?;
        }
        self.serve_empty(all).await?;
        self.restore_at(all, saved).await?;
        self.split_at = None;
        self.start_each(all).await
    }

    /// As when no disk is mounted after a power failure.
    async fn wipe_all_and_put_back(&mut self, all: &[usize]) -> anyhow::Result<()> {
        self.write_some().await?;
        self.note("kill all, move their directories away, and start them");
        self.kill(all);
        self.collect_writes().await;
        let ledger = self.ledger.clone();
        for member in all.iter().map(|&one| &self.cluster.members[one]) {
            fs::rename(&member.data, member.data.with_extension("away"))?;
        }
        self.serve_empty(all).await?;
        self.note("stop all, and put their directories back");
        self.stop(all).await?;
        for &one in all {
            self.wipe(one).await?;
            let data = &self.cluster.members[one].data;
            fs::rename(data.with_extension("away"), data)?;
        }
        // The operator has deleted what the empty cluster had accepted.
        self.ledger = ledger;
        self.split_at = None;
        self.start_each(all).await
    }

    /// Lets all members found an empty cluster, which has the id of the old one.
    async fn serve_empty(&mut self, all: &[usize]) -> anyhow::Result<()> {
        self.split().await;
        self.start_each(all).await?;
        self.wait_until_ready(all).await?;
        self.watch(NOTICE).await
    }

    /// The copy has the name and the advertised addresses of the original, as a cloned machine has.
    async fn start_copy(&mut self, one: usize) -> anyhow::Result<()> {
        let spare = self.spare();
        self.touched.insert(one);
        self.pause(&[one]).await?;
        copy_without_reserve(&self.cluster.members[one].data, &self.cluster.members[spare].data)?;
        self.resume_all()?;
        if self.rng.percent(50) {
            self.write_some().await?;
        }
        self.note(format!("start a copy of {} beside it", self.name(one)));
        let name = self.name(one);
        let origin = self.cluster.members[one].origin.clone();
        let advertised_peer = Some(self.cluster.members[one].place.peer);
        let copy = &mut self.cluster.members[spare];
        let own_name = std::mem::replace(&mut copy.name, name);
        let own_place = copy.place.clone();
        copy.origin = origin;
        copy.place = Place { advertised_peer, ..own_place.clone() };
        self.cluster.start(spare)?;
        self.cluster.members[spare].name = own_name;
        self.cluster.members[spare].place = own_place;
        self.watch(SPELL).await?;
        self.note("stop the copy");
        self.stop(&[spare]).await
    }

    async fn wipe_wrong_member(&mut self, down: usize, wrong: usize) -> anyhow::Result<()> {
        self.note(format!("kill {}", self.name(down)));
        self.kill(&[down]);
        self.write_some().await?;
        self.wipe_and_start(&[wrong]).await?;
        self.note(format!("start {}", self.name(down)));
        self.start(down).await
    }

    async fn wipe_and_start(&mut self, members: &[usize]) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.note(format!("wipe and start {}", self.names(members).join(", ")));
        self.kill(members);
        for &one in members {
            self.wipe(one).await?;
            // Two empty founders could otherwise found a cluster before they hear of this one.
            self.cluster.members[one].origin.as_mut().context("it has run")?.joined = members.len() > 1;
        }
        self.excuse_wiping(members);
        self.start_each(members).await?;
        self.watch(NOTICE).await
    }

    /// The empty members found a cluster. The status must show the third, and its data must stay.
    async fn wipe_in_outage(&mut self, order: &[usize]) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.note(format!("kill all; wipe and start {}", self.names(&order[..2]).join(", ")));
        self.kill(order);
        self.split().await;
        for &one in &order[..2] {
            self.wipe(one).await?;
        }
        self.excuse_wiping(&order[..2]);
        self.start_each(&order[..2]).await?;
        self.refusal(order[0], NOTICE).await?;
        self.note(format!("start {}", self.name(order[2])));
        self.start(order[2]).await?;
        self.watch(SPELL + NOTICE).await
    }

    /// One template gives the flag to all members, which are restarted until one of them serves.
    async fn force_empty_members(&mut self, order: &[usize]) -> anyhow::Result<()> {
        self.wipe_and_start(&order[..2]).await?;
        for &one in order {
            if self.try_forcing(one).await? {
                return self.follow_advice(self.advice_after_force(one)).await;
            }
        }
        self.follow_advice(None).await
    }

    /// Restarts a member with the flag, and without it if that is refused. Returns whether it is
    /// forced.
    async fn try_forcing(&mut self, one: usize) -> anyhow::Result<bool> {
        self.note(format!("restart {} with --force-new-cluster", self.name(one)));
        self.touched.insert(one);
        self.stop(&[one]).await?;
        let log = self.log_of(one)?;
        self.start_forced(one).await?;
        let Some(refusal) = self.refusal(one, STEP_MAX).await? else {
            self.wait_until_ready(&[one]).await?;
            self.judge_forced_start(one).await?;
            return Ok(true);
        };
        self.note(format!("it is refused: {refusal}"));
        judge_refused_start(&self.name(one), &log, &self.log_of(one)?)?;
        self.shared.count("forced starts refused");
        self.start(one).await?;
        self.watch(RETRY * 4).await?;
        Ok(false)
    }

    /// The bytes of each segment of a stopped member's log.
    fn log_of(&self, one: usize) -> anyhow::Result<Segments> {
        let data = &self.cluster.members[one].data;
        let mut segments = Segments::new();
        if data.join("member").exists() {
            for file in files_of(data, Target::Log)? {
                let bytes = fs::read(&file)?;
                segments.insert(file, bytes);
            }
        }
        Ok(segments)
    }

    async fn force_all(&mut self, order: &[usize]) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.note("start all with --force-new-cluster");
        self.stop(order).await?;
        self.split().await;
        for &one in order {
            self.start_forced(one).await?;
        }
        let mut forced = Vec::new();
        for &one in order {
            if self.refusal(one, STEP_MAX).await?.is_none() {
                forced.push(one);
            }
        }
        ensure!(forced.len() == 1, "expected one forced start to go ahead, found {:?}", self.names(&forced));
        self.judge_forced_start(forced[0]).await?;
        for &one in order.iter().filter(|one| !forced.contains(one)) {
            self.start(one).await?;
        }
        self.watch(NOTICE).await
    }

    async fn force_beside_living(&mut self, one: usize) -> anyhow::Result<()> {
        let is_forced = self.try_forcing(one).await?;
        ensure!(!is_forced, "a member was forced while the others serve and answer");
        Ok(())
    }

    async fn force_beside_silent(&mut self, order: &[usize]) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.note(format!("pause {}", self.names(&order[1..]).join(", ")));
        self.pause(&order[1..]).await?;
        if self.try_forcing(order[0]).await? {
            self.split().await;
        }
        self.note("resume them");
        self.resume_all()?;
        self.watch(NOTICE).await
    }

    /// As many members are down as may be, and the operator removes one that runs.
    async fn remove_while_down(&mut self, order: &[usize]) -> anyhow::Result<()> {
        let (down, running) = order.split_at((order.len() - 1) / 2);
        let victim = running[0];
        let id = self.id_among(&self.listed_by(victim).await?, victim).context("it is a member")?;
        if self.layout.is_divided {
            // Only the command may change the shards then.
            self.insist("shard auto off").await?;
        }
        self.note(format!("stop {}", self.names(down).join(", ")));
        self.stop(down).await?;
        self.watch(NOTICE).await?;
        let line = format!("member remove {id:x}");
        self.note(format!("remove {}", self.name(victim)));
        let before = self.fewest_replicas(victim).await?;
        let trial = self.ask(&format!("{line} --dry-run")).await?;
        ensure!(!trial.is_success(), "--dry-run accepts a removal that would leave no majority that runs");
        let reply = self.ask(&line).await?;
        ensure!(!reply.is_success(), "the removal has left no majority that runs, and was accepted");
        self.note(format!("it is refused: {}", reply.errors));
        self.start_each(down).await?;
        self.watch(NOTICE).await?;
        self.shared.count("last copy: refused commands judged");
        Ok(judge_refusal(&line, before, self.fewest_replicas(victim).await?)?)
    }

    /// The fewest replicas that any shard has, or is planned to have.
    async fn fewest_replicas(&self, asked: usize) -> anyhow::Result<usize> {
        if !self.layout.is_divided {
            return Ok(self.listed_by(asked).await?.len());
        }
        let shards = self.shard_list().await?.shards;
        let fewest = shards.iter().map(|shard| shard.replicas.len().min(shard.target.len())).min();
        fewest.context("a keyspace has shards")
    }

    pub async fn shard_list(&self) -> anyhow::Result<ShardList> {
        let text = self.insist("shard list -w json").await?;
        ShardList::parse(&text).with_context(|| format!("expected a list of shards, found {text}"))
    }

    /// Stops two members, each after asking whether it may stop, and whatever the answer is.
    async fn stop_while_down(&mut self, order: &[usize]) -> anyhow::Result<()> {
        for count in 1..=2 {
            let one = order[count - 1];
            let line = format!("member ok-to-stop {}", self.name(one));
            let reply = self.ask(&line).await?;
            self.note(format!("`synod {line}` exits with {}; stop it", reply.code));
            self.stop(&[one]).await?;
            if reply.is_success() {
                self.judge_survival(&format!("`synod {line}` agreed"), &order[..count]).await?;
            } else {
                ensure!(count > 1, "no member of a healthy cluster may stop: {reply:?}");
            }
        }
        self.watch(SPELL).await
    }

    async fn interrupt_and_repeat(&mut self, leaving: usize) -> anyhow::Result<()> {
        let spare = self.spare();
        self.stutter("defrag").await?;
        self.stutter(&self.adding(spare)).await?;
        let mut listed = self.listed_by(leaving).await?;
        if self.id_among(&listed, spare).is_none() {
            self.insist(&self.adding(spare)).await?;
            listed = self.listed_by(leaving).await?;
        }
        ensure!(listed.len() == self.layout.members + 1, "expected one new member, found {listed:?}");
        let refusal = self.join(spare, &listed).await?;
        ensure!(refusal.is_none(), "the new member does not start: {refusal:?}");
        self.touched.insert(spare);
        self.wait_until_well().await?;
        if self.layout.is_divided {
            self.stutter("shard rebalance --yes").await?;
        }
        let id = self.id_among(&listed, leaving).context("it is a member")?;
        self.cluster.members[leaving].is_member = false;
        let line = format!("member remove {id:x}");
        self.stutter(&line).await?;
        let began = Instant::now();
        while self.id_among(&self.listed_by(spare).await?, leaving).is_some() {
            let reply = self.ask(&line).await?;
            ensure!(began.elapsed() < STEP_MAX, "`synod {line}` keeps failing: {}", reply.errors);
            sleep(RETRY).await;
        }
        self.wipe(leaving).await
    }

    /// Interrupts a command, and gives it twice more. Any of these may fail.
    async fn stutter(&mut self, line: &str) -> anyhow::Result<()> {
        self.note(format!("interrupt and repeat `synod {line}`"));
        let mut command = self.client(line, &self.cluster.running());
        let mut process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        sleep(self.rng.milliseconds(0, INTERRUPT_MAX_MS)).await;
        process.kill().await?;
        self.shared.count("commands interrupted");
        self.ask(line).await?;
        self.ask(line).await?;
        Ok(())
    }

    async fn evacuate_and_lose(&mut self, emptied: usize, lost: usize) -> anyhow::Result<()> {
        self.note(format!("take all shards from {}", self.name(emptied)));
        self.insist(&format!("shard rebalance --yes --without {}", self.name(emptied))).await?;
        self.lose_for_a_time(lost).await
    }

    /// The status must not count the lost member's vote when it says that a zone may be lost.
    async fn keep_lost_voter(&mut self) -> anyhow::Result<()> {
        let lost = self.rng.index(self.layout.members - 1);
        self.lose_for_a_time(lost).await
    }

    async fn lose_for_a_time(&mut self, one: usize) -> anyhow::Result<()> {
        self.note(format!("the machine of {} is lost", self.name(one)));
        self.kill(&[one]);
        self.lost.insert(one);
        self.watch(NOTICE).await?;
        self.follow_advice(None).await?;
        self.try_allowed_loss().await?;
        self.note("the machine is back");
        self.lost.clear();
        self.start_each(&self.cluster.down()).await
    }
}
