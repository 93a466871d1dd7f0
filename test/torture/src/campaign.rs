//! A run: windows with faults under load. After each window the cluster is healed, and everything
//! that the clients saw is judged.

pub mod backups;
mod epochs;
pub mod incidents;
mod replicas;
pub mod resources;
pub mod standby;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures_util::future::OptionFuture;
use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::Span;
use synod_load::Rng;
use synod_load::convert::signed;
use synod_test_cluster::{Place, Program, ServerKind};
use tokio::task::JoinSet;

use self::backups::Backup;
use self::incidents::Series;
use self::standby::Standby;
use crate::connection::ANSWER_TIMEOUT;
use crate::fault::FaultKind;
use crate::journal::Shared;
use crate::judge::{KvOperation, Observations, Verdict, judge};
use crate::lease_holder::{self, LeaseHolder};
use crate::nemesis::{Nemesis, Pace, Restored};
use crate::quota;
use crate::replay::Replay;
use crate::reshaper::Reshaper;
use crate::shards::Shards;
use crate::stop_flag::StopFlag;
use crate::stranger;
use crate::testbed::{MEMBERS, Testbed};
use crate::users::{self, Guest, login};
use crate::watcher::Watcher;
use crate::workload::{self, Worker};

/// Clients that read and write.
const WORKERS: u64 = 12;
/// Clients that hold leases.
const HOLDERS: u64 = 3;
/// Clients that write large values.
const BULK_WRITERS: u64 = 2;
/// How long a member may take to send the history of a window, and a watcher to reach its end.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// How long after the last renewal all leases must have expired: their time to live, the same again
/// for an election, and slack.
const LEASES_END_MAX: Duration = Duration::from_secs(20);
/// Within this many windows the majority is lost once, the cluster is restored once, and the quota
/// is tried once.
const DISASTERS_EVERY: u128 = 8;
/// An incident takes the place of one in this many windows.
const INCIDENTS_EVERY: u128 = 3;

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How long the run takes, with healing, judging and incidents. It goes on until each kind of
    /// fault has occurred.
    pub time: Duration,
    /// How long one window is.
    pub window: Duration,
    /// How long faults last.
    pub pace: Pace,
    /// The kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// The factor by which the clients are slower than usual.
    pub slowdown: u32,
    pub seed: u64,
    /// The server. Known bugs of etcd are not reported.
    pub kind: ServerKind,
}

/// The activity of a window.
#[derive(Clone, Debug)]
pub enum Action {
    /// Faults are injected.
    InjectFaults,
    /// The faults for a young cluster are injected, and no large values are written.
    InjectEarlyFaults,
    /// Members are replaced one by one.
    Replace {
        /// The members and their new programs.
        programs: Vec<(usize, Program)>,
        /// How long clients use the cluster before, between and after the replacements.
        between: Duration,
    },
    /// The majority is lost for good, and the members that are left go on by force.
    LoseMajority,
    /// New members join until the cluster has its size.
    Refill,
    /// A snapshot is saved.
    SaveSnapshot,
    /// A restored cluster meets a member of the old one.
    MeetOldMember(Restored),
}

/// A run in progress.
#[derive(Debug)]
pub struct Campaign {
    plan: Plan,
    pub shared: Shared,
    pub nemesis: Nemesis,
    pub backup: Option<Backup>,
    pub standby: Option<Standby>,
    pub incidents: Option<Series>,
    base: Replay,
    carried: Vec<KvOperation>,
    /// How many windows have begun.
    pub windows: u64,
}

impl Campaign {
    /// Begins a run on a new cluster.
    pub fn new(plan: Plan, mut testbed: Testbed) -> Self {
        testbed.shared = testbed.shared.as_user(login(&plan.kinds, users::ROOT));
        let shared = testbed.shared.clone();
        let nemesis = Nemesis::new(testbed, Rng::new(plan.seed, 1), &plan.kinds, plan.pace);
        Self {
            plan,
            shared,
            nemesis,
            backup: None,
            standby: None,
            incidents: None,
            base: Replay::default(),
            carried: Vec::new(),
            windows: 0,
        }
    }

    /// Divides the keyspace in the next window, and changes its shards from then on.
    pub fn begin_shards(&mut self, has_planner: bool) {
        let shards = Shards::new(&self.nemesis.cluster.members[0].program, self.shared.clone());
        self.nemesis.reshaper = Some(Reshaper::new(shards, self.shared.clone(), has_planner));
    }

    /// Runs all windows, or those that begin before `stop` is set. The error lists every violation.
    pub async fn run(&mut self, stop: &StopFlag) -> anyhow::Result<()> {
        let windows = self.plan.time.as_millis().div_ceil(self.plan.window.as_millis()).max(1);
        let began = Instant::now();
        // Late if there is time, so that most faults meet a cluster that was founded.
        let restore_after = if windows < DISASTERS_EVERY { 1 } else { 6 };
        if !self.nemesis.early_faults().is_empty() {
            self.window(&Action::InjectEarlyFaults).await?;
        }
        let quota_places = Place::on_loopback(MEMBERS)?;
        for number in 1.. {
            let has_only_incidents = number > 1 && self.nemesis.kinds().is_empty();
            match &mut self.incidents {
                Some(series) if number % INCIDENTS_EVERY == 0 || has_only_incidents => {
                    series.run_next().await?
                }
                _ => {
                    self.window(&Action::InjectFaults).await?;
                }
            }
            if self.plan.kinds.contains(&FaultKind::LostMajority) && number % DISASTERS_EVERY == 3 {
                self.window(&Action::LoseMajority).await?;
                self.window(&Action::Refill).await?;
            }
            if self.plan.kinds.contains(&FaultKind::Restore) && number % DISASTERS_EVERY == restore_after {
                self.restore().await?;
            }
            if self.plan.kinds.contains(&FaultKind::Quota) && number % DISASTERS_EVERY == 1 {
                self.near_quota(&quota_places).await?;
            }
            // On a slow machine a few faults can use up the time.
            let has_had_all_kinds = self.nemesis.has_injected_all_kinds()
                && self.incidents.as_ref().is_none_or(Series::has_had_all_kinds);
            // Incidents and disasters take several times as long as the windows between them.
            let has_had_disasters = number >= windows.min(DISASTERS_EVERY);
            let is_time_over = number >= windows || began.elapsed() >= self.plan.time;
            if stop.is_set() || (is_time_over && has_had_disasters && has_had_all_kinds) {
                break;
            }
        }
        self.end().await
    }

    /// Tries another cluster near its quota, while this one rests.
    async fn near_quota(&self, places: &[Place]) -> anyhow::Result<()> {
        let (member, began) = (&self.nemesis.cluster.members[0], Instant::now());
        let (shared, rng) = (self.shared.as_user(None), Rng::new(self.plan.seed, self.windows * 1_000 + 400));
        quota::run(&member.program, &member.log.with_file_name("quota"), places, shared, rng).await?;
        println!("quota:     churn near it, a full store, and its compaction; {:.1?}", began.elapsed());
        Ok(())
    }

    /// Waits until all leases have expired, and stops the members.
    pub async fn end(&mut self) -> anyhow::Result<()> {
        self.leases_end().await?;
        if let Some(backup) = &mut self.backup {
            backup.end().await?;
        }
        let Nemesis { supervisor, cluster, .. } = &mut self.nemesis;
        for index in cluster.present() {
            supervisor.stop(cluster, index).await?;
        }
        Ok(())
    }

    /// Runs one window. Returns the longest time without a successful write. The error lists every
    /// violation.
    pub async fn window(&mut self, action: &Action) -> anyhow::Result<Duration> {
        self.windows += 1;
        self.nemesis.supervisor.timeline.clear();
        let began = Instant::now();
        let before = self.operations();
        let stop = StopFlag::default();
        let mut clients = self.start_clients(action, &stop);
        let (watchers, mut watcher) = self.start_watchers();

        self.shared.journal().writes_begin();
        self.nemesis.writes_begin();
        let is_cut_short = matches!(action, Action::LoseMajority);
        let (mut backup, mut standby) = (self.backup.take(), self.standby.take());
        let acted = tokio::select! {
            acted = self.act(action, began) => acted,
            Some(failed) = OptionFuture::from(backup.as_mut().map(Backup::harass)) => failed,
            Some(failed) = OptionFuture::from(standby.as_mut().map(Standby::harass)) => failed,
        };
        (self.backup, self.standby) = (backup, standby);
        acted?;
        let gap = self.shared.journal().longest_gap();
        if !is_cut_short {
            self.nemesis.heal().await?;
        }
        stop.set();
        let ending = async { while clients.join_next().await.is_some() {} };
        tokio::time::timeout(CATCH_UP_MAX, ending).await.context("the clients do not end")?;

        let until = if is_cut_short {
            let until = self.nemesis.force_new_cluster().await?;
            self.shared.journal().rewind(until);
            if let Some(standby) = self.standby.as_mut().filter(|_| self.base.revision > 1) {
                standby.check_last_copy(&self.base).await?;
            }
            self.renew_standby()?;
            until
        } else {
            let Nemesis { supervisor, cluster, .. } = &mut self.nemesis;
            supervisor.wait_until_ready(cluster).await?;
            self.nemesis.settle_shards().await?;
            let Nemesis { supervisor, cluster, .. } = &mut self.nemesis;
            let last = supervisor.check_writes(cluster).await?;
            supervisor.check_health(cluster).await?;
            last.revision
        };
        let mut histories = self.histories(until).await?;
        if let Some(standby) = self.standby.as_mut().filter(|_| !is_cut_short) {
            histories.push(("the standby".to_owned(), standby.history(self.base.revision, until).await?));
        }
        wait_for_watchers(&watchers, until, &histories[0].1).await;
        watcher.abort_all();
        let (window, leases, ended) = {
            let mut journal = self.shared.journal();
            (journal.take_window(), journal.take_ended_leases(until), journal.now())
        };
        let observations = Observations {
            base: self.base.clone(),
            until,
            is_cut_short,
            may_skip: self.nemesis.reshaper.is_some(),
            window,
            carried: std::mem::take(&mut self.carried),
            ended,
            histories,
            watchers: watchers.iter().map(Watcher::seen).collect(),
            leases,
        };
        let events = observations.histories[0].1.len();
        if let Some(backup) = &mut self.backup {
            backup.check(&self.base, &observations.histories[0].1, until).await?;
        }
        let Verdict { mut violations, state, carried, checked } = judge(observations);
        violations.extend(self.compare_members(&state).await?);
        // Members of released versions may pause, and no change here can fix them.
        if !matches!(action, Action::Replace { .. }) {
            violations.extend(self.large_answers().await.err().map(|error| format!("{error:#}")));
        }
        violations.extend(self.check_resources());
        violations.extend(self.shared.journal().take_findings());
        self.shared.journal().add("operations judged", checked as u64);
        self.base = state;
        self.carried = carried;
        self.shared.journal().base_revision = until;
        self.say(before, began.elapsed(), checked, events);
        ensure!(violations.is_empty(), "{}", violations.join("\n\n"));
        Ok(gap)
    }

    fn renew_standby(&mut self) -> anyhow::Result<()> {
        self.standby = self.standby.take().map(|standby| standby.renew(&self.nemesis.cluster)).transpose()?;
        Ok(())
    }

    async fn act(&mut self, action: &Action, began: Instant) -> anyhow::Result<()> {
        match action {
            Action::InjectFaults => self.nemesis.run(began + self.plan.window).await,
            Action::Replace { programs, between } => self.replace(programs, *between).await,
            Action::LoseMajority => self.nemesis.lose_majority().await,
            Action::Refill => self.nemesis.refill().await,
            Action::InjectEarlyFaults => self.nemesis.inject_early_faults().await,
            Action::SaveSnapshot => self.nemesis.save_snapshot().await,
            Action::MeetOldMember(old) => self.nemesis.meet_old_member(*old).await,
        }
    }

    /// Replaces the programs of members, each once the one before is ready again.
    async fn replace(&mut self, programs: &[(usize, Program)], between: Duration) -> anyhow::Result<()> {
        let Nemesis { supervisor, cluster, .. } = &mut self.nemesis;
        tokio::time::sleep(between).await;
        for (index, program) in programs {
            supervisor.stop(cluster, *index).await?;
            cluster.members[*index].program = program.clone();
            supervisor.wait_until_ready(cluster).await?;
            supervisor.timeline.push(format!("m{} runs {}", index + 1, program.path.display()));
            tokio::time::sleep(between).await;
        }
        Ok(())
    }

    /// The numbers of answered operations and of those with an unknown outcome.
    fn operations(&self) -> [u64; 2] {
        ["operations answered", "operations with an unknown outcome"]
            .map(|what| self.shared.journal().total(what))
    }

    fn say(&self, before: [u64; 2], took: Duration, checked: usize, events: usize) {
        let now = self.operations();
        println!(
            "window {:>2}: {:>5} operations answered, {:>4} unknown; {checked} judged, {events} changes, {} carried on; \
             {:.1} s, {}\n           {}",
            self.windows,
            now[0] - before[0],
            now[1] - before[1],
            self.carried.len(),
            took.as_secs_f32(),
            resources::resident(std::process::id())
                .map_or_else(String::new, |bytes| format!("{} MiB resident", bytes >> 20)),
            self.nemesis.supervisor.timeline.join("; "),
        );
    }

    fn start_clients(&self, action: &Action, stop: &StopFlag) -> JoinSet<()> {
        let mut clients = JoinSet::new();
        let rng = |number| Rng::new(self.plan.seed, self.windows * 1_000 + number);
        let shared = self.shared.as_user(login(&self.plan.kinds, users::APPLICATION));
        for number in 0..WORKERS {
            clients.spawn(Worker::new(&shared, rng(number)).run(self.plan.slowdown, stop.clone()));
        }
        for number in 0..HOLDERS {
            clients.spawn(LeaseHolder::new(shared.clone(), rng(100 + number)).run(stop.clone()));
        }
        let bulk_writers = if matches!(action, Action::InjectEarlyFaults) { 0 } else { BULK_WRITERS };
        for number in 0..bulk_writers {
            clients.spawn(
                Worker::new(&shared, rng(150 + number)).write_large_values(self.plan.slowdown, stop.clone()),
            );
        }
        if self.plan.kinds.contains(&FaultKind::Users) {
            let machines = self.nemesis.cluster.endpoints();
            clients.spawn(Guest::new(self.shared.clone(), machines, rng(160)).run(1, stop.clone()));
            for (number, member) in (170..).zip(&self.nemesis.cluster.members) {
                let address = member.place.client;
                clients.spawn(stranger::run(self.shared.clone(), address, rng(number), stop.clone()));
            }
        }
        if let Some(reshaper) = self.nemesis.reshaper.clone() {
            clients.spawn(reshaper.run(rng(190), stop.clone()));
        }
        let root = self.shared.as_user(login(&self.plan.kinds, users::ROOT));
        clients.spawn(compact(root, self.base.revision, rng(200), stop.clone()));
        clients
    }

    fn start_watchers(&self) -> (Vec<Watcher>, JoinSet<()>) {
        let keys = workload::keys();
        let spans = [
            ("all", Span::everything()),
            ("registers", Span::prefix(&keys.prefix)),
            ("one", Span::key(keys.key(0))),
            ("half", keys.span(2, 4)),
            ("leases", Span::prefix(lease_holder::PREFIX)),
        ];
        let trusts_progress = self.plan.kind == ServerKind::Synod;
        let shared = self.shared.as_user(login(&self.plan.kinds, users::APPLICATION));
        let mut tasks = JoinSet::new();
        let watchers = spans.map(|(name, span)| {
            let name = format!("{name}/{}", self.windows);
            Watcher::new(shared.clone(), name, span, self.base.revision + 1, trusts_progress)
        });
        for (number, watcher) in (300..).zip(&watchers) {
            let rng = Rng::new(self.plan.seed, self.windows * 1_000 + number);
            tasks.spawn(watcher.clone().run(rng));
        }
        (watchers.to_vec(), tasks)
    }

    /// Waits until the leases have expired, which no client renews any more.
    async fn leases_end(&self) -> anyhow::Result<()> {
        let count = async || {
            let mut connection = self.shared.connect(&self.shared.endpoints()[0]).await?;
            let span = Span::prefix(lease_holder::PREFIX);
            anyhow::Ok(tokio::time::timeout(ANSWER_TIMEOUT, connection.count(&span)).await??)
        };
        let began = Instant::now();
        while let left = count().await
            && !matches!(left, Ok(0))
        {
            anyhow::ensure!(
                began.elapsed() < LEASES_END_MAX,
                "Expected no leased key {LEASES_END_MAX:?} after the last renewal, found {left:?}."
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }
}

/// Waits until the watchers have seen their last event. The judge reports events that are still
/// missing after the timeout.
pub async fn wait_for_watchers(watchers: &[Watcher], until: u64, changes: &[synod_check::etcd::Change]) {
    let end = Instant::now() + CATCH_UP_MAX;
    for watcher in watchers {
        let span = watcher.seen().run.span;
        let due = changes.iter().rev().find(|change| span.contains(&change.key) && change.revision <= until);
        while due.is_some_and(|due| watcher.position() < due.revision) && Instant::now() < end {
            tokio::time::sleep(synod_test_cluster::POLL).await;
        }
    }
}

/// Compacts the history before this window, at a random time.
async fn compact(shared: Shared, revision: u64, mut rng: Rng, stop: StopFlag) {
    tokio::time::sleep(rng.milliseconds(500, 8_000)).await;
    while !stop.is_set() && revision > 1 {
        if let Ok(mut connection) = shared.connect_to_any(&mut rng).await {
            shared.journal().compaction_requested = revision;
            let request = wire::CompactionRequest { revision: signed(revision), physical: rng.percent(50) };
            let compacting = connection.kv.compact(request);
            match tokio::time::timeout(ANSWER_TIMEOUT, compacting).await {
                Ok(Ok(_)) => return shared.count("compactions"),
                Ok(Err(status)) if status.message().starts_with("etcdserver: permission denied") => {
                    return shared.journal().finding("root was not allowed to compact".to_owned());
                }
                _ => {}
            }
        }
        tokio::time::sleep(rng.milliseconds(100, 1_000)).await;
    }
}
