//! `cargo xtask torture`: checks the database's guarantees on real processes, while faults are
//! injected.
//!
//! Three `serve` processes run on this machine. Many clients read, write, compare and swap, watch
//! and hold leases, while the faults of `fault.rs` are injected: processes are killed and paused,
//! disks are full, slow and broken, file descriptors run out, standard error is full or blocked,
//! large values come in bursts, other clients are idle or misbehave,
//! lost disks are replaced, members leave, join and move, or come back on older copies, empty disks
//! and damaged stores, now and then the majority is lost or the cluster is restored from a
//! snapshot, and with `--partitions` the network is cut.
//!
//! Everything that the clients saw is recorded and judged: answers are linearizable, no
//! acknowledged write is lost, revisions are dense, watchers see every event once and in order,
//! leases do not end early, reads of old revisions are stable, and the members hold the same data.
//! `supervisor.rs` checks that members never hang, and do only what they may when their machine
//! fails. `probes.rs` judges `/livez` and `/readyz` throughout, and `quota.rs` tries a cluster near
//! its quota. A run in which too little happened fails.
//!
//! With `--shards` there are six members, one of which is an observer, and three copies of each
//! key. Shards are split, merged and moved all the time (`reshaper.rs`), replicas and voters are
//! lost, and revisions may skip numbers. After each window every shard must have its copies again.
//!
//! With `--backup` a continuous backup runs too (`campaign/backups.rs`), and with `--standby` a
//! standby (`campaign/standby.rs`).
//!
//! # Requirements
//! As root, each member gets a network and a disk of its own, which are removed with the processes
//! that use them. Other users share this machine's, and the report says which faults were left out.
//!
//! Between the windows of a long run come incidents, in which a disk gets sick or an operator makes
//! a mistake. They have clusters and judges of their own (`incident/mod.rs`).
//!
//! `--corrupt` is a separate run: it damages the files of a stopped member, which must then serve
//! the right data. etcd may also refuse them. `--sweep` damages every kind of file, also at all
//! members and at a single one (`sweep.rs`), and then runs all incidents with sick disks.
//!
//! A third of the runs have authentication (`users.rs`): clients log in, one user is denied most
//! keys, and a client without a login is denied everything (`stranger.rs`).
//!
//! # Limits
//! Power loss is left out (files survive their process here; the storage crate's tests truncate
//! them), and so are wrong clocks (one machine has one clock).

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, ValueEnum as _};
use rustix::process::{Pid, Signal, kill_process};
use synod_load::Rng;
use synod_test_cluster::{Cluster, Place, Program, ServerKind};
use tokio::signal::unix::{SignalKind, signal};

use crate::campaign::backups::Backup;
use crate::campaign::incidents::Series;
use crate::campaign::standby::Standby;
use crate::campaign::{Campaign, Plan};
use crate::fault::FaultKind;
use crate::incident::{Incident, Incidents};
use crate::journal::Shared;
use crate::nemesis::Pace;
use crate::network::{Cuts, Network};
use crate::report::{check_coverage, report};
use crate::stop_flag::StopFlag;
use crate::testbed::{MEMBERS, MEMBERS_WITH_SHARDS, Size, Testbed, VOTERS_MAX};
use crate::{corrupt, sweep, users};

/// Authentication is enabled in one in this many runs.
const USERS_EVERY: u64 = 3;
/// The maximum number of violations shown for a window that was not judged.
const FINDINGS_MAX: usize = 10;
/// How long faults are injected in the short form, which takes less than 90 seconds in all.
const SHORT_TIME: Duration = Duration::from_secs(48);
const SHORT_WINDOW: Duration = Duration::from_secs(12);
const SHORT_PACE: Pace = Pace {
    dwell_max: Duration::from_millis(2_500),
    long: Duration::from_secs(3),
    calm_max: Duration::from_secs(1),
};
const WINDOW: Duration = Duration::from_secs(20);
pub const PACE: Pace = Pace {
    dwell_max: Duration::from_secs(4),
    long: Duration::from_secs(12),
    calm_max: Duration::from_millis(2_500),
};

/// Inject faults into a real cluster under load, and check what its clients saw
#[derive(Args, Clone, Debug)]
pub struct Torture {
    /// How long the run takes, with healing and checking. It continues until each kind of fault has
    /// occurred
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Finish in less than 90 seconds
    #[arg(long)]
    short: bool,
    /// The server to test
    #[arg(long, value_enum, default_value_t = ServerKind::Synod)]
    server: ServerKind,
    /// The server's program, if it is not the one that is built here or installed
    #[arg(long)]
    program: Option<PathBuf>,
    /// Cut the network between members too (needs root)
    #[arg(long)]
    partitions: bool,
    /// Divide the keyspace into shards with three copies, which split, merge and move all the time
    #[arg(long)]
    shards: bool,
    /// Leave the shards to the cluster's planner for most of the time, with small quotas
    #[arg(long, requires = "shards")]
    planner: bool,
    /// Run a continuous backup too, inject faults into it, and judge restores from it
    #[arg(long, conflicts_with_all = ["server", "corrupt", "sweep"])]
    backup: bool,
    /// Run a standby too, kill its members, and judge its history
    #[arg(long, conflicts_with_all = ["server", "corrupt", "sweep", "shards"])]
    standby: bool,
    /// The number of members, of which at most five vote [default: 3, or 6 with --shards]
    #[arg(long, value_parser = clap::value_parser!(u8).range(3..=9))]
    members: Option<u8>,
    /// Inject only these kinds of faults; by default all that this machine allows
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    only: Vec<FaultKind>,
    /// Damage the files of a stopped member instead
    #[arg(long, conflicts_with_all = ["partitions", "only", "shards", "members"])]
    corrupt: bool,
    /// Damage every kind of file in every way instead: at one of three members, at all three, and
    /// at a single one. Then run all incidents with sick disks. With --short, only some of the
    /// damage
    #[arg(long, conflicts_with_all = ["corrupt", "server", "partitions", "only", "shards", "members"])]
    sweep: bool,
    /// Run only the incidents whose names contain one of these words, such as `operator`,
    /// `disk/hiccup` or `/single`
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    #[arg(conflicts_with_all = ["corrupt", "sweep", "server", "short", "partitions", "only", "members"])]
    #[arg(conflicts_with_all = ["planner", "backup", "standby"])]
    incident: Vec<String>,
    /// Make the clients this many times slower, for a program that is not optimized or a busy
    /// machine
    #[arg(long, default_value_t = 1, value_name = "FACTOR", value_parser = clap::value_parser!(u32).range(1..=30))]
    slowdown: u32,
    /// The seed of the random choices
    #[arg(long)]
    seed: Option<u64>,
    /// The id of the network that the parent process has created
    #[arg(long, hide = true)]
    inside: Option<u32>,
}

impl Torture {
    /// Runs the command.
    pub async fn run(mut self) -> anyhow::Result<()> {
        self.seed = Some(self.seed());
        if self.server == ServerKind::Etcd
            && let Some(kind) = self.only.iter().find(|kind| kind.needs_synod())
        {
            bail!("--only {} works with --server synod only", kind);
        }
        let is_large = self.members() > VOTERS_MAX;
        ensure!(
            self.server == ServerKind::Synod || !(self.shards || is_large),
            "etcd has no shards or observers"
        );
        ensure!(!self.shards || is_large, "--shards needs more than {VOTERS_MAX} members");
        // A wrong name is refused before the program is built.
        Incident::named(&self.incident, self.shards)?;
        let program = Program::find_checked(self.server, self.program.clone())?;
        if let Some(id) = self.inside {
            let network = Network::inside(id, self.size().machines);
            return self.run_here(&program, Some(network)).await;
        }
        let is_root = rustix::process::geteuid().is_root();
        if self.corrupt || (self.sweep && self.short) || !(is_root || self.partitions) {
            return self.run_here(&program, None).await;
        }
        match Network::make(self.size().machines) {
            Ok(network) => self.run_inside(network, &program).await,
            Err(error) if self.partitions => Err(error),
            Err(error) => {
                println!("{error:#}");
                self.run_here(&program, None).await
            }
        }
    }

    /// The selected kinds of faults.
    fn kinds(&self) -> Vec<FaultKind> {
        let is_selected =
            |kind: &FaultKind| self.only.is_empty() || self.only.contains(kind) || *kind == FaultKind::Shards;
        let is_possible = |kind: &FaultKind| match kind {
            FaultKind::Cut => self.partitions,
            FaultKind::Shards | FaultKind::LostReplicas => self.shards,
            FaultKind::LostMajority if self.shards && self.members() < MEMBERS_WITH_SHARDS => false,
            FaultKind::LostVoters if self.members() <= VOTERS_MAX => false,
            FaultKind::Users => !self.only.is_empty() || self.seed().is_multiple_of(USERS_EVERY),
            _ if kind.needs_synod() && self.server == ServerKind::Etcd => false,
            _ if kind.is_slow() => !self.short || !self.only.is_empty(),
            _ => true,
        };
        FaultKind::value_variants().iter().copied().filter(is_selected).filter(is_possible).collect()
    }

    fn members(&self) -> usize {
        self.members.map_or(if self.shards { MEMBERS_WITH_SHARDS } else { MEMBERS }, usize::from)
    }

    /// A run needs a spare machine if members leave for good.
    fn size(&self) -> Size {
        let members = self.members();
        Size { members, machines: members + usize::from(self.kinds().contains(&FaultKind::Members)) }
    }

    /// Starts this program again inside the members' network namespace.
    async fn run_inside(&self, network: Network, program: &Program) -> anyhow::Result<()> {
        let mut command = tokio::process::Command::new("ip");
        command.args(["netns", "exec", &network.hub()]).arg(std::env::current_exe()?);
        command.args(std::env::args_os().skip(1)).arg("--program").arg(&program.path);
        command.args([format!("--inside={}", network.id()), format!("--seed={}", self.seed())]);
        // It gets each Ctrl-C from this process, and so only once.
        let mut child = command.process_group(0).kill_on_drop(true).spawn()?;
        let pid =
            child.id().and_then(|id| Pid::from_raw(id.cast_signed())).context("the run has no process")?;
        let (mut interrupt, mut terminate) = interruptions()?;
        let status = loop {
            tokio::select! {
                status = child.wait() => break status?,
                _ = interrupt.recv() => kill_process(pid, Signal::INT)?,
                _ = terminate.recv() => kill_process(pid, Signal::TERM)?,
            }
        };
        drop(network);
        ensure!(status.success(), "the run inside the network ended with {status}");
        Ok(())
    }

    async fn run_here(&self, program: &Program, network: Option<Cuts>) -> anyhow::Result<()> {
        in_directory(async |directory, stop| self.perform(program, directory, network, stop).await).await
    }

    async fn perform(
        &self,
        program: &Program,
        directory: &Path,
        network: Option<Cuts>,
        stop: &StopFlag,
    ) -> anyhow::Result<()> {
        let seed = self.seed();
        // Only a process in the members' network has a mount namespace of its own.
        let can_mount = network.is_some();
        let incidents =
            || Incidents::new(program, directory, &Shared::new(Vec::new()), self.shards, can_mount);
        if self.sweep {
            sweep::run(program, directory, seed, self.short).await?;
            if self.short {
                return Ok(());
            }
            return incidents()?.run_each(Incident::disk_faults(false), seed, stop).await;
        }
        if !self.incident.is_empty() {
            let chosen = Incident::named(&self.incident, self.shards)?;
            return incidents()?.run_each(chosen, seed, stop).await;
        }
        if self.corrupt {
            let mut cluster = Cluster::new(program, directory, Place::on_loopback(MEMBERS)?);
            self.say_ready(cluster.start_all()?);
            return corrupt::run(cluster, seed, self.server).await;
        }
        self.run_campaign(program, directory, network, stop).await
    }

    async fn run_campaign(
        &self,
        program: &Program,
        directory: &Path,
        network: Option<Cuts>,
        stop: &StopFlag,
    ) -> anyhow::Result<()> {
        let seed = self.seed();
        let can_mount = network.is_some();
        let mut kinds = self.kinds();
        let mut testbed = Testbed::new(program, directory, self.size(), &kinds, network, seed)?;
        // Clients log in often, so passwords get the cheapest hashes.
        testbed.cluster.flags = if self.planner {
            // The planner sizes shards by the quota, so a small one gives it work.
            "--bcrypt-cost=4 --replace-voter-after=3s --quota-backend-bytes=268435456"
        } else if self.members() > VOTERS_MAX {
            "--bcrypt-cost=4 --replace-voter-after=3s"
        } else {
            "--bcrypt-cost=4"
        };
        if self.shards && self.members() < MEMBERS_WITH_SHARDS {
            testbed.left_out.push("lost-majority: too few members would be left for three copies".to_owned());
        }
        self.say_ready(testbed.cluster.start_all()?);
        if kinds.contains(&FaultKind::Users) {
            users::enable(&testbed.shared).await?;
        }
        testbed.start_background_clients(&mut kinds, users::APPLICATION, seed)?;
        let mut left_out = std::mem::take(&mut testbed.left_out);
        let (time, window, pace) = if self.short {
            (SHORT_TIME, SHORT_WINDOW, SHORT_PACE)
        } else {
            (Duration::from_mins(self.minutes), WINDOW, PACE)
        };
        let plan = Plan {
            time,
            window,
            pace,
            kinds: kinds.clone(),
            slowdown: self.slowdown,
            seed,
            kind: self.server,
        };
        let has_disks = testbed.disks.is_some();
        let mut campaign = Campaign::new(plan, testbed);
        if self.backup {
            let (cluster, shared) = (&campaign.nemesis.cluster, campaign.shared.clone());
            campaign.backup = Some(Backup::new(cluster, directory, shared, has_disks, seed)?);
        }
        if self.standby {
            let (cluster, shared) = (&campaign.nemesis.cluster, campaign.shared.clone());
            campaign.standby =
                Some(Standby::start(cluster, &directory.join("standby"), shared, Rng::new(seed, 3))?);
        }
        if kinds.iter().any(|kind| kind.has_incidents()) {
            let incidents = Incidents::new(program, directory, &campaign.shared, self.shards, can_mount)?;
            left_out.extend(incidents.left_out.iter().cloned());
            campaign.incidents = Some(Series::new(incidents, &kinds, self.shards, Rng::new(seed, 4)));
        }
        if self.shards {
            campaign.begin_shards(self.planner);
        }
        let outcome = campaign.run(stop).await;
        report(&campaign, &left_out);
        if outcome.is_err() {
            eprintln!("{}", campaign.nemesis.cluster.log_tails());
            // They may be the cause of an error that ended the window before it was judged.
            let findings = campaign.shared.journal().take_findings();
            findings.iter().take(FINDINGS_MAX).for_each(|found| eprintln!("{found}"));
            eprintln!("The last window: {}", campaign.nemesis.supervisor.timeline.join("; "));
        }
        outcome?;
        check_coverage(&campaign, &kinds)
    }

    fn say_ready(&self, after: Duration) {
        let seconds = after.as_secs_f32();
        println!("{} members serve clients after {seconds:.2} s; seed {}", self.members(), self.seed());
    }

    fn seed(&self) -> u64 {
        let of_now = || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(1, |time| time.as_secs());
        self.seed.unwrap_or_else(of_now)
    }
}

/// Runs a test in a temporary directory, which is kept if the test fails. The first Ctrl-C sets the
/// flag, and the second ends the test.
pub async fn in_directory(
    test: impl AsyncFnOnce(&Path, &StopFlag) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let directory = tempfile::Builder::new().prefix("synod-torture-").tempdir()?;
    let (mut interrupt, mut terminate) = interruptions()?;
    let stop = StopFlag::default();
    let interrupted_twice = async {
        interrupt.recv().await;
        eprintln!("The run ends after this window. Press Ctrl-C again to end it now.");
        stop.set();
        interrupt.recv().await;
    };
    let outcome = tokio::select! {
        outcome = test(directory.path(), &stop) => outcome,
        () = interrupted_twice => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    };
    if outcome.is_err() {
        let kept = directory.keep();
        eprintln!(
            "The members' data and logs are in {} (open disk images with mount -o loop,ro).",
            kept.display()
        );
    }
    outcome
}

/// Receivers of SIGINT and SIGTERM.
fn interruptions() -> anyhow::Result<(tokio::signal::unix::Signal, tokio::signal::unix::Signal)> {
    let on = |kind| signal(kind).context("cannot listen for signals");
    Ok((on(SignalKind::interrupt())?, on(SignalKind::terminate())?))
}
