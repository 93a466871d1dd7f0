//! `cargo xtask torture`: checks the database's guarantees on real processes, while faults are
//! injected.
//!
//! Three `serve` processes run on this machine. Many clients read, write, compare and swap, watch
//! and hold leases, while the faults of `fault.rs` are injected: processes are killed and paused,
//! disks are full, slow and broken, file descriptors run out, other clients are idle or misbehave,
//! lost disks are replaced, members leave, join and move, or come back on older copies, empty disks
//! and damaged stores, now and then the majority is lost or the cluster is restored from a
//! snapshot, and with `--partitions` the network is cut.
//!
//! Everything that the clients saw is recorded and judged: answers are linearizable, no
//! acknowledged write is lost, revisions are dense, watchers see every event once and in order,
//! leases do not end early, reads of old revisions are stable, and the members hold the same data.
//! `supervisor.rs` checks that members never hang, and do only what they may when their machine
//! fails. A run in which too little happened fails.
//!
//! # Requirements
//! As root, each member gets a network and a disk of its own, which are removed with the processes
//! that use them. Other users share this machine's, and the report says which faults were left out.
//!
//! `--corrupt` is a separate run: it damages the files of a stopped member, which must then refuse
//! them with a clear message or serve the right data.
//!
//! In a third of the runs users count (`users.rs`): clients log in, one is denied most keys, and
//! one without a login everything (`stranger.rs`).
//!
//! # Limits
//! Power loss is left out (files survive their process here; the storage crate's tests truncate
//! them), and so are wrong clocks (one machine has one clock) and disks that change their data
//! (`--corrupt` does that to files).

mod background;
mod campaign;
mod clients;
mod convert;
mod corrupt;
mod damage;
mod disks;
mod fault;
mod journal;
mod judge;
mod large_value;
mod large_writer;
mod lease_holder;
mod nemesis;
mod network;
mod proxy;
mod replay;
mod report;
mod rng;
mod stop_flag;
mod store_damage;
mod stranger;
mod supervisor;
mod testbed;
mod upgrade;
mod users;
mod watcher;
mod workload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum as _};
use tokio::signal::unix::{SignalKind, signal};

use crate::cluster::{Cluster, Place, Program, ServerKind};
use campaign::{Campaign, Plan};
use fault::FaultKind;
use nemesis::Pace;
use network::{Cuts, Network};
use report::{check_coverage, report};
use stop_flag::StopFlag;
use testbed::{Testbed, machines};
pub use upgrade::Upgrade;

/// Number of members.
const MEMBERS: usize = 3;
/// Users count in one of so many runs.
const USERS_EVERY: u64 = 3;
/// So many violations of a window that was not judged are shown.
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
const PACE: Pace = Pace {
    dwell_max: Duration::from_secs(4),
    long: Duration::from_secs(12),
    calm_max: Duration::from_millis(2_500),
};

/// Trouble the members of a real cluster under load as real machines and clients do, and judge what
/// its clients saw.
#[derive(Args, Clone, Debug)]
pub struct Torture {
    /// How long trouble is made. Healing and judging take about half as long again, and the run
    /// goes on until each kind of trouble has had its turn
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// A run of less than 90 seconds
    #[arg(long)]
    short: bool,
    /// Which server
    #[arg(long, value_enum, default_value_t = ServerKind::Synod)]
    server: ServerKind,
    /// The server's program, if it is not the one that is built here or installed
    #[arg(long)]
    program: Option<PathBuf>,
    /// Cut the network between members too (needs root)
    #[arg(long)]
    partitions: bool,
    /// Only these kinds of trouble; all that this machine allows if none is named
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    only: Vec<FaultKind>,
    /// Damage the files of a stopped member instead
    #[arg(long, conflicts_with_all = ["partitions", "only"])]
    corrupt: bool,
    /// Where the choices come from
    #[arg(long)]
    seed: Option<u64>,
    /// The network that the process which started this one has made
    #[arg(long, hide = true)]
    inside: Option<u32>,
}

impl Torture {
    /// Runs the command.
    pub fn run(mut self) -> anyhow::Result<()> {
        self.seed = Some(self.seed());
        if self.server == ServerKind::Etcd
            && let Some(kind) = self.only.iter().find(|kind| kind.needs_synod())
        {
            bail!("--only {} works with --server synod only", kind.name());
        }
        let program = Program::find_checked(self.server, self.program.clone())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        if let Some(id) = self.inside {
            let network = Network::inside(id, machines(&self.kinds()));
            return runtime.block_on(self.run_here(program, Some(network)));
        }
        let is_root = rustix::process::geteuid().is_root();
        if self.corrupt || !(is_root || self.partitions) {
            return runtime.block_on(self.run_here(program, None));
        }
        match Network::make(machines(&self.kinds())) {
            Ok(network) => runtime.block_on(self.run_inside(network, &program)),
            Err(error) if self.partitions => Err(error),
            Err(error) => {
                println!("{error:#}");
                runtime.block_on(self.run_here(program, None))
            }
        }
    }

    /// The selected kinds of faults.
    fn kinds(&self) -> Vec<FaultKind> {
        let all = if self.only.is_empty() { FaultKind::value_variants() } else { &self.only };
        let is_possible = |kind: &FaultKind| match kind {
            FaultKind::Cut => self.partitions,
            FaultKind::Users => !self.only.is_empty() || self.seed().is_multiple_of(USERS_EVERY),
            _ if kind.needs_synod() && self.server == ServerKind::Etcd => false,
            _ if kind.is_slow() => !self.short || !self.only.is_empty(),
            _ => true,
        };
        all.iter().copied().filter(is_possible).collect()
    }

    /// Starts this program again inside the members' network namespace.
    async fn run_inside(&self, network: Network, program: &Program) -> anyhow::Result<()> {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &network.hub()]).arg(std::env::current_exe()?);
        command.args(["torture", "--inside", &network.id().to_string()]);
        command.args(["--minutes", &self.minutes.to_string()]).arg("--program").arg(program.path());
        command.args(["--server", if self.server == ServerKind::Etcd { "etcd" } else { "synod" }]);
        command.args(["--seed", &self.seed().to_string()]);
        command.args(self.short.then_some("--short")).args(self.partitions.then_some("--partitions"));
        command.args(self.only.iter().flat_map(|kind| ["--only", kind.name()]));
        let mut child = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let (mut interrupt, mut terminate) = interruptions()?;
        let status = tokio::select! {
            status = child.wait() => status?,
            _ = interrupt.recv() => child.wait().await?,
            _ = terminate.recv() => bail!("terminated"),
        };
        drop(network);
        if !status.success() {
            bail!("the run inside the network ended with {status}");
        }
        Ok(())
    }

    async fn run_here(&self, program: Program, network: Option<Cuts>) -> anyhow::Result<()> {
        let directory = tempfile::Builder::new().prefix("synod-torture-").tempdir()?;
        let (mut interrupt, mut terminate) = interruptions()?;
        let stop = StopFlag::default();
        let interrupted_twice = async {
            interrupt.recv().await;
            eprintln!("The run ends with this window. Ctrl-C once more ends it now.");
            stop.set();
            interrupt.recv().await;
        };
        let outcome = tokio::select! {
            outcome = self.perform(program, directory.path(), network, &stop) => outcome,
            () = interrupted_twice => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
        };
        if outcome.is_err() {
            eprintln!(
                "The members' data and logs are kept in {} (disks of their own as images: mount -o loop,ro).",
                directory.keep().display()
            );
        }
        outcome
    }

    async fn perform(
        &self,
        program: Program,
        directory: &Path,
        network: Option<Cuts>,
        stop: &StopFlag,
    ) -> anyhow::Result<()> {
        let seed = self.seed();
        let say = |ready: Duration| {
            println!("{MEMBERS} members serve clients after {:.2} s; seed {seed}", ready.as_secs_f32())
        };
        if self.corrupt {
            let mut cluster = Cluster::new(program, directory, Place::on_loopback(MEMBERS)?)?;
            say(cluster.start_all()?);
            return corrupt::run(cluster, seed, self.server).await;
        }
        let mut kinds = self.kinds();
        let mut testbed = Testbed::new(program, directory, &kinds, network, seed)?;
        if kinds.contains(&FaultKind::Users) {
            // The cheapest hashes: passwords are given often.
            testbed.cluster.add_arguments(&["--bcrypt-cost", "4"]);
            say(testbed.cluster.start_all()?);
            users::enable(&testbed.shared).await?;
            testbed.background.login = Some(users::APPLICATION);
        } else {
            say(testbed.cluster.start_all()?);
        }
        testbed.start_background_clients(&mut kinds, seed)?;
        let left_out = std::mem::take(&mut testbed.left_out);
        let (time, window, pace) = if self.short {
            (SHORT_TIME, SHORT_WINDOW, SHORT_PACE)
        } else {
            (Duration::from_mins(self.minutes), WINDOW, PACE)
        };
        let plan = Plan { time, window, pace, kinds: kinds.clone(), seed, kind: self.server };
        let mut campaign = Campaign::new(plan, testbed);
        let outcome = campaign.run(stop).await;
        report(&campaign, &left_out);
        if outcome.is_err() {
            eprintln!("{}", campaign.log_tails());
            // They may be the cause of an error that ended the window before it was judged.
            campaign
                .shared
                .journal()
                .findings()
                .iter()
                .take(FINDINGS_MAX)
                .for_each(|found| eprintln!("{found}"));
            eprintln!("The last window: {}", campaign.nemesis.timeline.join("; "));
        }
        outcome?;
        check_coverage(&campaign, &kinds)
    }

    fn seed(&self) -> u64 {
        let of_now = || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(1, |time| time.as_secs());
        self.seed.unwrap_or_else(of_now)
    }
}

/// Receivers of SIGINT and SIGTERM.
fn interruptions() -> anyhow::Result<(tokio::signal::unix::Signal, tokio::signal::unix::Signal)> {
    let on = |kind| signal(kind).context("signals cannot be received");
    Ok((on(SignalKind::interrupt())?, on(SignalKind::terminate())?))
}
