//! `cargo xtask upgrade`: upgrades a cluster from each released program to the new one, while
//! clients use it.
//!
//! The members are upgraded one by one, as operators do it: each is stopped, and started on its
//! data with the new program. Then one is downgraded and upgraded again. At last the cluster grows
//! to six members, one of which becomes an observer, and its keyspace is divided into shards. The
//! clients' history is judged as by `cargo xtask torture`, and writes must not pause for longer
//! than [`GAP_MAX`].

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_test_cluster::released;
use synod_test_cluster::{Program, ServerKind};

use crate::campaign::{Action, Campaign, Plan};
use crate::run::{PACE, in_directory};
use crate::stop_flag::StopFlag;
use crate::testbed::{MEMBERS, MEMBERS_WITH_SHARDS, Size, Testbed};

/// The longest allowed time without a successful write.
const GAP_MAX: Duration = Duration::from_secs(5);
/// How long clients use the cluster between two replacements.
const BETWEEN: Duration = Duration::from_secs(2);
/// Length of a window in which shards change.
const CALM: Duration = Duration::from_secs(8);

/// Upgrade a released cluster under load, one member at a time; downgrade and upgrade one
/// member again; then add members and shards
#[derive(clap::Args, Clone, Debug)]
pub struct Upgrade {
    /// Upgrade only from this program, instead of building every release from git
    #[arg(long, value_name = "PROGRAM")]
    released: Option<PathBuf>,
    /// The new program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Make the clients this many times slower, for programs that are not optimized or a busy
    /// machine
    #[arg(long, default_value_t = 1, value_name = "FACTOR", value_parser = clap::value_parser!(u32).range(1..=30))]
    slowdown: u32,
    /// The seed of the clients' random choices
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Upgrade {
    /// Runs the command.
    pub async fn run(self) -> anyhow::Result<()> {
        let releases = match self.released {
            Some(program) => vec![program],
            None => {
                released::COMMITS.iter().copied().map(released::program).collect::<anyhow::Result<_>>()?
            }
        };
        let new = Program::find_checked(ServerKind::Synod, self.program)?;
        for release in releases {
            println!("Upgrading from {}", release.display());
            let old = Program::find(ServerKind::Synod, Some(release))?;
            in_directory(async |directory, stop| {
                upgrade(directory, [&old, &new], self.slowdown, self.seed, stop).await
            })
            .await?;
        }
        Ok(())
    }
}

async fn upgrade(
    directory: &Path,
    [old, new]: [&Program; 2],
    slowdown: u32,
    seed: u64,
    stop: &StopFlag,
) -> anyhow::Result<()> {
    let size = Size { members: MEMBERS, machines: MEMBERS_WITH_SHARDS };
    let mut testbed = Testbed::new(old, directory, size, &[], None, seed)?;
    testbed.cluster.members.iter_mut().skip(MEMBERS).for_each(|spare| spare.program = new.clone());
    testbed.cluster.start_all()?;
    let plan = Plan {
        time: CALM,
        window: CALM,
        pace: PACE,
        kinds: Vec::new(),
        slowdown,
        seed,
        kind: ServerKind::Synod,
    };
    let mut campaign = Campaign::new(plan, testbed);
    let forward = |index| (index, new.clone());
    let steps = [
        ("the released program serves", Vec::new()),
        ("one after the other is replaced by the new program", vec![forward(0), forward(1), forward(2)]),
        ("the last one goes back to the released program", vec![(2, old.clone())]),
        ("and forward again", vec![forward(2)]),
    ];
    for (what, programs) in steps {
        step(&mut campaign, what, &Action::Replace { programs, between: BETWEEN }, stop).await?;
    }
    campaign.nemesis.size = size.machines;
    step(&mut campaign, "three members join", &Action::Refill, stop).await?;
    campaign.nemesis.wait_for_voters("five voters and an observer", |_| true).await?;
    campaign.begin_shards(false);
    // The plan has no faults, so these windows only let time pass.
    for what in ["the keyspace is divided into shards", "the shards move"] {
        step(&mut campaign, what, &Action::InjectFaults, stop).await?;
    }
    campaign.end().await?;
    println!("\nEvery promise was kept.");
    Ok(())
}

async fn step(
    campaign: &mut Campaign,
    what: &'static str,
    action: &Action,
    stop: &StopFlag,
) -> anyhow::Result<()> {
    ensure!(!stop.is_set(), "interrupted");
    println!("{what}");
    let gap = campaign.window(action).await;
    let gap = gap.inspect_err(|_| eprintln!("{}", campaign.nemesis.cluster.log_tails())).context(what)?;
    println!("           the longest pause in writes was {gap:.2?}");
    ensure!(gap <= GAP_MAX, "{what}: writes paused for {gap:.2?}, expected at most {GAP_MAX:?}");
    Ok(())
}
