//! `cargo xtask move`: moves from a real etcd to Synod and back, as an operator does it.
//!
//! Each trial has clusters of its own. The clients of the torture use them meanwhile, and its judge
//! compares what they saw with the histories of both clusters. A trial waits for conditions, and
//! its time limits are only there to end a hang.

mod certificates;
mod clients;
mod failures;
pub mod figures;
mod kills;
mod kubeadm;
mod large;
mod manual;
pub mod pair;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::ensure;
use clap::ValueEnum;
use synod_test_cluster::{Program, ServerKind, debian};

use self::pair::Setting;
use crate::run::in_directory;

/// Move from a running etcd to Synod and back, under load and with failures
#[derive(clap::Args, Clone, Debug)]
pub struct Move {
    /// Synod's program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Programs of etcd, with their tools beside them. The trial kills uses each, and all others
    /// the last [default: the one in PATH, and without --short also Debian's 3.5]
    #[arg(long, value_name = "PROGRAM", value_delimiter = ',')]
    etcd: Vec<PathBuf>,
    /// Run only these trials
    #[arg(long, value_name = "TRIAL", value_delimiter = ',', conflicts_with = "figures")]
    only: Vec<Trial>,
    /// Run only the trial manual. With --figures, measure briefly and at a low rate
    #[arg(long)]
    short: bool,
    /// Measure pauses, lag, costs and a first copy instead. This needs an idle machine
    #[arg(long)]
    figures: bool,
    /// The size of that copy. The temporary directory needs about seven times as much room
    #[arg(long, default_value_t = 2_000, value_name = "MB", requires = "figures")]
    copy_mb: u64,
    /// Move an etcd with so many keys of 2 kB instead, return it and move it again, while it is
    /// written and compacted. A million need about 25 GB in the temporary directory
    #[arg(long, value_name = "KEYS", conflicts_with_all = ["only", "short", "figures"])]
    large: Option<u64>,
    /// The seed of the clients' random choices
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Trial {
    /// The commands of the manual. No request may fail once Synod has the clients' address
    Manual,
    /// Its commands for kubeadm, with a stand-in for the kubelet
    Kubeadm,
    /// Synod fails while etcd leads
    SynodLost,
    /// etcd compacts revisions that Synod lacks
    Compacted,
    /// The hashes differ
    Hashes,
    /// etcd takes a key that is too large for Synod
    TooLarge,
    /// The permissions of a user hold while the copy is stale
    StaleUsers,
    /// A switch and a return take too long
    Slow,
    /// Synod loses its majority during a switch
    MajorityLost,
    /// etcd is lost while it leads
    EtcdLost,
    /// A client writes to etcd while Synod leads
    StrayWrite,
    /// etcd is down during a compaction while Synod leads, and catches up
    EtcdBehind,
    /// Either leader is killed at each step, with certificates and users
    Kills,
    /// The same with a standby of Synod, while the clients use both clusters
    Standby,
}

impl Move {
    /// Runs the command.
    pub async fn run(self) -> anyhow::Result<()> {
        let find = if self.figures || self.large.is_some() { Program::find } else { Program::find_checked };
        let (synod, etcds) = (find(ServerKind::Synod, self.program.clone())?, self.etcds()?);
        let last = &etcds[etcds.len() - 1..];
        let trials = match &self.only[..] {
            [] if self.short => &[Trial::Manual],
            [] => Trial::value_variants(),
            named => named,
        };
        in_directory(async |directory, stop| {
            let setting = |etcd: &Program, folder: &str, seed| Setting {
                synod: synod.clone(),
                etcd: etcd.clone(),
                directory: directory.join(folder),
                seed,
            };
            if self.figures {
                return figures::run(&setting(&last[0], "figures", self.seed), self.short, self.copy_mb)
                    .await;
            }
            if let Some(keys) = self.large {
                return large::run(&setting(&last[0], "large", self.seed), keys).await;
            }
            let mut failed = Vec::new();
            for &trial in trials.iter().take_while(|_| !stop.is_set()) {
                let value = trial.to_possible_value().expect("each trial has a name");
                for (seed, etcd) in (self.seed..).zip(if trial == Trial::Kills { &etcds } else { last }) {
                    let (name, began) = (value.get_name(), Instant::now());
                    let flags = format!("--only {name} --seed {seed} --etcd {}", etcd.path.display());
                    let setting = setting(etcd, &format!("{name}-{seed}"), seed);
                    println!("{name}, with {}", etcd.path.display());
                    if let Err(error) = trial.run(&setting).await {
                        println!("  FAILED after {:.0?}: {error:#}", began.elapsed());
                        failed.push(flags);
                    } else {
                        println!("  passed in {:.0?}", began.elapsed());
                        std::fs::remove_dir_all(&setting.directory)?;
                    }
                }
            }
            ensure!(failed.is_empty(), "these trials have failed:\n  {}", failed.join("\n  "));
            Ok(())
        })
        .await
    }

    fn etcds(&self) -> anyhow::Result<Vec<Program>> {
        let paths = match &self.etcd[..] {
            [] if self.short => vec![None],
            [] => vec![None, Some(debian::folder()?.join("etcd"))],
            named => named.iter().cloned().map(Some).collect(),
        };
        paths.into_iter().map(|path| Program::find(ServerKind::Etcd, path)).collect()
    }
}

impl Trial {
    async fn run(self, setting: &Setting) -> anyhow::Result<()> {
        match self {
            Trial::Manual => manual::run(setting).await,
            Trial::Kubeadm => kubeadm::run(setting).await,
            Trial::SynodLost => failures::synod_lost(setting).await,
            Trial::Compacted => failures::compacted(setting).await,
            Trial::Hashes => failures::hashes(setting).await,
            Trial::TooLarge => failures::too_large(setting).await,
            Trial::StaleUsers => failures::stale_users(setting).await,
            Trial::Slow => failures::slow(setting).await,
            Trial::MajorityLost => failures::majority_lost(setting).await,
            Trial::EtcdLost => failures::etcd_lost(setting).await,
            Trial::StrayWrite => failures::stray_write(setting).await,
            Trial::EtcdBehind => failures::etcd_behind(setting).await,
            Trial::Kills => kills::run(setting, false).await,
            Trial::Standby => {
                kills::run(&Setting { etcd: setting.synod.clone(), ..setting.clone() }, true).await
            }
        }
    }
}
