//! Injects faults into a cluster while clients use it.

mod changes;
mod damaged_store;
mod lost_majority;
mod operator;
mod outage;
mod refusal;
mod restore;
mod stale_data;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::disks::Disks;
use super::fault::{Fault, FaultKind, Schedule};
use super::journal::Shared;
use super::network::{Cut, Cuts};
use super::rng::Rng;
use super::supervisor::Supervisor;
use crate::cluster::{Cluster, Resource, leader};
use changes::Changes;
pub use changes::list;
pub use restore::Restored;

/// The most free space on a disk that the member then fills by itself.
const LITTLE_ROOM_BYTES: u64 = 24 << 20;
/// The limit of file sizes: less than a segment of the log, or a table.
const FILE_BYTES_MAX: u64 = 3 << 20;
/// How many more files a member may open at most when descriptors run out.
const FILES_LEFT_MAX: u64 = 6;
/// Enough revisions to tell two states of a member apart.
const SOME_WRITES: u64 = 50;

/// How long faults last.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The longest time between two faults.
    pub dwell_max: Duration,
    /// The duration of faults that show their effect late.
    pub long: Duration,
    /// The longest time without a fault.
    pub calm_max: Duration,
}

/// The faults injected so far.
#[derive(Clone, Debug, Default)]
pub struct FaultCounts {
    /// For each fault how often it was injected, and how often the leader was hit.
    pub faults: BTreeMap<Fault, (u64, u64)>,
    /// Processes killed.
    pub kills: u64,
}

/// Injects the faults.
#[derive(Debug)]
pub struct Nemesis {
    shared: Shared,
    rng: Rng,
    schedule: Schedule,
    pace: Pace,
    cuts: Option<Cuts>,
    disks: Option<Disks>,
    /// Members whose machine fails at the moment.
    faulty: BTreeSet<usize>,
    /// Resource limits to restore: member, process, resource, and old value.
    old_limits: Vec<(usize, u32, Resource, Option<u64>)>,
    /// The newest revision in any answer, and since when it has been the newest, or since when
    /// there is a reason for that.
    progress: (u64, Instant),
    /// For each machine its member's endpoints for clients.
    endpoints: Vec<Vec<String>>,
    /// Whether the members are being changed, so that there may be one more than clients know.
    is_changing: bool,
    pub changes: Changes,
    /// Keeps the members running, and checks how they behave.
    pub supervisor: Supervisor,
    pub fault_counts: FaultCounts,
    /// The faults of this window, in a few words each.
    pub timeline: Vec<String>,
}

impl Nemesis {
    /// Creates a nemesis for the faults of these kinds that the machine allows.
    pub fn new(
        shared: Shared,
        rng: Rng,
        kinds: &[FaultKind],
        cuts: Option<Cuts>,
        disks: Option<Disks>,
        pace: Pace,
        endpoints: Vec<Vec<String>>,
    ) -> Self {
        let schedule = Schedule::new(kinds, |fault| {
            (disks.is_some() || !fault.needs_disk()) && (cuts.is_some() || !fault.is_cut())
        });
        let supervisor = Supervisor::new(shared.clone());
        let (fault_counts, timeline) = (FaultCounts::default(), Vec::new());
        Self {
            shared,
            rng,
            schedule,
            pace,
            cuts,
            disks,
            faulty: BTreeSet::new(),
            old_limits: Vec::new(),
            progress: (0, Instant::now()),
            endpoints,
            is_changing: false,
            changes: Changes::default(),
            supervisor,
            fault_counts,
            timeline,
        }
    }

    /// All possible faults, by kind.
    pub fn kinds(&self) -> BTreeMap<FaultKind, BTreeSet<Fault>> {
        self.schedule.kinds()
    }

    /// Whether a fault of each kind was injected.
    pub fn has_injected_all_kinds(&self) -> bool {
        self.kinds()
            .values()
            .all(|faults| faults.iter().any(|fault| self.fault_counts.faults.contains_key(fault)))
    }

    /// Injects faults until a time.
    pub async fn run(&mut self, cluster: &mut Cluster, until: Instant) -> anyhow::Result<()> {
        while Instant::now() < until {
            let Some(fault) = self.schedule.next(&mut self.rng) else {
                return self.wait(cluster, until.saturating_duration_since(Instant::now())).await;
            };
            if fault.is_long() || fault.needs_all_members() {
                // Alone, so that the other members have no reason to fail.
                self.heal(cluster).await?;
            }
            if fault.needs_all_members() {
                self.supervisor.wait_until_ready(cluster, &mut self.timeline).await?;
            }
            let hit = self.inject(cluster, fault).await?;
            if fault.is_long() {
                self.wait(cluster, self.pace.long).await?;
                for index in hit {
                    self.supervisor.check_responds(cluster, index, &mut self.timeline).await?;
                }
            } else {
                let dwell = self.up_to(self.pace.dwell_max);
                self.wait(cluster, dwell.min(until.saturating_duration_since(Instant::now()))).await?;
            }
            if fault.is_long() || self.rng.percent(75) {
                self.heal(cluster).await?;
                let calm = self.up_to(self.pace.calm_max);
                self.wait(cluster, calm.min(until.saturating_duration_since(Instant::now()))).await?;
            }
        }
        Ok(())
    }

    /// Ends all faults.
    pub async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for index in cluster.paused() {
            cluster.members[index].resume()?;
        }
        if let Some(cuts) = self.cuts.as_mut().filter(|cuts| cuts.any()) {
            cuts.heal()?;
        }
        if let Some(disks) = &mut self.disks {
            for index in 0..cluster.members.len() {
                disks.thaw(index).await?;
                if disks.has_failed(index) {
                    // As an operator would: stop the member, repair the disk, start the member.
                    self.supervisor.stop(cluster, index).await?;
                    disks.repair(index).await?;
                }
                disks.unfill(index)?;
            }
        }
        for (index, id, resource, bound) in self.old_limits.drain(..) {
            // A process that was started since has limits of its own.
            if let Some(process) = cluster.members[index].process.as_ref().filter(|now| now.id() == id) {
                process.limit(resource, bound)?;
            }
        }
        self.faulty.clear();
        self.supervisor.reap(cluster, &mut self.timeline)?;
        self.supervisor.restart(cluster)
    }

    /// Clients use the members that the cluster has from now on.
    fn tell_clients(&self, cluster: &Cluster) {
        let present = cluster.present().into_iter().flat_map(|index| self.endpoints[index].clone());
        self.shared.set_endpoints(present.collect());
    }

    /// Injects one fault. Returns the members that it hit.
    async fn inject(&mut self, cluster: &mut Cluster, fault: Fault) -> anyhow::Result<Vec<usize>> {
        let running = cluster.running();
        if running.is_empty() {
            return Ok(Vec::new());
        }
        let leader = leader(cluster).await.map(|(leader, term)| {
            self.shared.journal().saw_term(term);
            leader
        });
        let random = self.rng.pick(&running);
        let led = leader.filter(|leader| running.contains(leader)).unwrap_or(random);
        let one = match fault {
            Fault::KillOne | Fault::PauseOne => random,
            Fault::KillLeader | Fault::PauseLeader | Fault::RemoveLeader => led,
            Fault::RemoveFollower => {
                running.iter().copied().find(|index| Some(*index) != leader).unwrap_or(random)
            }
            _ if self.rng.percent(60) => led,
            _ => random,
        };
        let hit = match fault {
            Fault::KillAll => running,
            Fault::KillTwo => {
                let other = running.into_iter().find(|&index| index != one);
                [one].into_iter().chain(other).collect()
            }
            _ => vec![one],
        };
        let at_leader = leader.is_some_and(|leader| hit.contains(&leader));
        let count = self.fault_counts.faults.entry(fault).or_default();
        *count = (count.0 + 1, count.1 + u64::from(at_leader));
        self.timeline.push(format!("{}: {}", fault.name(), names(&hit, leader)));
        match fault {
            Fault::KillOne | Fault::KillLeader | Fault::KillTwo | Fault::KillAll => {
                for &index in &hit {
                    if let Some(disks) = &mut self.disks {
                        // A process that waits for a frozen disk cannot be killed.
                        disks.thaw(index).await?;
                    }
                    cluster.members[index].kill();
                    self.fault_counts.kills += 1;
                }
            }
            Fault::Terminate => self.supervisor.terminate(cluster, one)?,
            Fault::PauseOne | Fault::PauseLeader => cluster.members[one].pause()?,
            Fault::StartAlone => self.start_alone(cluster, one).await?,
            Fault::WipeAfterOutage => self.wipe_after_outage(cluster, one).await?,
            _ if fault.is_copy() => self.put_copy_back(cluster, fault, one).await?,
            _ if fault.is_damage() => self.damage_store(cluster, fault, one).await?,
            _ if fault.is_cut() => self.cut(&cluster.present(), one, fault)?,
            _ if fault.is_change() => self.change_members(cluster, fault, one).await?,
            _ => {
                self.supervisor.allow_exit(one, fault.name());
                self.faulty.insert(one);
                self.break_machine(cluster, one, fault).await?;
            }
        }
        Ok(hit)
    }

    /// Kills members whose disks work.
    fn kill(&mut self, cluster: &mut Cluster, members: &[usize]) {
        for &index in members {
            cluster.members[index].kill();
            self.fault_counts.kills += 1;
        }
    }

    /// Ends a member either way: only after a stop has its store everything that was applied.
    async fn stop_or_kill(&mut self, cluster: &mut Cluster, one: usize) -> anyhow::Result<()> {
        if self.rng.percent(50) {
            return self.supervisor.stop(cluster, one).await;
        }
        self.kill(cluster, &[one]);
        Ok(())
    }

    /// Lets a part of a member's machine fail.
    async fn break_machine(&mut self, cluster: &mut Cluster, one: usize, fault: Fault) -> anyhow::Result<()> {
        let process = cluster.members[one].process.as_ref().context("it runs")?;
        let limit = match fault {
            Fault::FewFiles => {
                let files = std::fs::read_dir(format!("/proc/{}/fd", process.id()))?.count() as u64;
                Some((Resource::Nofile, files + self.rng.below(FILES_LEFT_MAX)))
            }
            Fault::RefusedWrites => Some((Resource::Fsize, FILE_BYTES_MAX)),
            _ => None,
        };
        if let Some((resource, limit)) = limit {
            let old = process.limit(resource, Some(limit))?;
            self.old_limits.push((one, process.id(), resource, old));
            return Ok(());
        }
        let disks = self.disks.as_mut().context("only a disk of a member's own is harmed")?;
        match fault {
            Fault::FullForLong => disks.fill(one, 0)?,
            Fault::FillsByItself => disks.fill(one, self.rng.below(LITTLE_ROOM_BYTES))?,
            Fault::ReadOnly => disks.fail(one)?,
            Fault::StandsStill => disks.freeze(one).await?,
            Fault::FullForMoments => {
                for _ in 0..3 + self.rng.below(4) {
                    disks.fill(one, 0)?;
                    tokio::time::sleep(self.rng.milliseconds(50, 400)).await;
                    disks.unfill(one)?;
                    tokio::time::sleep(self.rng.milliseconds(50, 400)).await;
                }
            }
            _ => {
                for _ in 0..5 + self.rng.below(15) {
                    disks.freeze(one).await?;
                    tokio::time::sleep(self.rng.milliseconds(20, 200)).await;
                    disks.thaw(one).await?;
                }
            }
        }
        Ok(())
    }

    /// Cuts the network around a member.
    fn cut(&mut self, members: &[usize], one: usize, fault: Fault) -> anyhow::Result<()> {
        let others = || members.iter().copied().filter(move |&index| index != one);
        let other = self.rng.pick(&others().collect::<Vec<_>>());
        let both = |other| [Cut::OneWay(one, other), Cut::OneWay(other, one)];
        let made: Vec<Cut> = match fault {
            Fault::Isolate => vec![Cut::Alone(one)],
            Fault::IsolateFromMembers => others().flat_map(both).collect(),
            Fault::Mute => others().map(|other| Cut::OneWay(one, other)).collect(),
            Fault::Deafen => others().map(|other| Cut::OneWay(other, one)).collect(),
            _ => both(other).to_vec(),
        };
        let cuts = self.cuts.as_mut().context("only a network of the members' own is cut")?;
        made.into_iter().try_for_each(|cut| cuts.make(cut))
    }

    /// A random duration from a tenth of `most` up to it.
    fn up_to(&mut self, most: Duration) -> Duration {
        let most = u64::try_from(most.as_millis()).unwrap_or(u64::MAX);
        self.rng.milliseconds(most / 10, most.max(1))
    }
}

fn names(indices: &[usize], leader: Option<usize>) -> String {
    let name =
        |&index: &usize| format!("m{}{}", index + 1, if leader == Some(index) { " (leader)" } else { "" });
    indices.iter().map(name).collect::<Vec<_>>().join(", ")
}
