//! Injects faults into a cluster while clients use it.

mod broken_log;
mod bursts;
mod changes;
mod damaged_store;
mod lost_majority;
mod lost_replicas;
mod lost_voters;
mod operator;
mod outage;
mod refusal;
mod restore;
mod sick_disk;
mod stale_data;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use synod_load::Rng;
use synod_test_cluster::{Cluster, Resource, Signal};

use crate::connection::leader;
use crate::disks::Disks;
use crate::fault::{Fault, FaultKind, Schedule};
use crate::journal::Shared;
use crate::network::{Cut, Cuts};
use crate::patience::Patience;
use crate::probes::Probes;
use crate::read_errors;
use crate::reshaper::Reshaper;
use crate::supervisor::Supervisor;
use crate::testbed::Testbed;
use changes::Changes;
pub use changes::list;
pub use restore::Restored;

/// How long a step may take, on a busy machine and while others crash.
const STEP_MAX: Duration = Duration::from_secs(60);
/// The wait between two attempts.
const RETRY: Duration = Duration::from_millis(300);
/// The most free space on a disk that the member then fills by itself.
const LITTLE_ROOM_BYTES: u64 = 24 << 20;
/// The limit of file sizes: less than a segment of the log, or a table.
const FILE_BYTES_MAX: u64 = 3 << 20;
/// How many more files a member may open at most when descriptors run out.
const FILES_LEFT_MAX: u64 = 6;
/// Enough revisions to distinguish two states of a member.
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

/// Injects the faults.
#[derive(Debug)]
pub struct Nemesis {
    shared: Shared,
    rng: Rng,
    schedule: Schedule,
    pace: Pace,
    cuts: Option<Cuts>,
    disks: Option<Disks>,
    probes: Probes,
    /// Members whose machine fails at the moment, or that no client can reach.
    faulty: BTreeSet<usize>,
    /// Resource limits to restore: member, process, resource, and old value.
    old_limits: Vec<(usize, u32, Resource, Option<u64>)>,
    /// The newest revision in any answer, and since when it has been the newest, or since when
    /// there is a reason for that.
    progress: (u64, Instant),
    /// The limit for the present pause of the writes, with the time at which that pause began.
    standstill: Option<(Instant, Patience)>,
    /// The client endpoints of each machine's member.
    endpoints: Vec<Vec<String>>,
    /// Whether the members are being changed, so that there may be one more than clients know.
    is_changing: bool,
    /// The number of members that the cluster shall have.
    pub size: usize,
    /// The operator of the shards, if the run has any.
    pub reshaper: Option<Reshaper>,
    pub cluster: Cluster,
    pub changes: Changes,
    /// Keeps the members running, and checks how they behave.
    pub supervisor: Supervisor,
    /// For each fault how often it was injected, and how often it hit the leader.
    pub injected: BTreeMap<Fault, (u64, u64)>,
}

impl Nemesis {
    /// Creates a nemesis for the faults of these kinds that the machine allows.
    pub fn new(testbed: Testbed, rng: Rng, kinds: &[FaultKind], pace: Pace) -> Self {
        let Testbed { shared, cluster, endpoints, cuts, disks, .. } = testbed;
        let schedule = Schedule::new(kinds, |fault| match fault {
            Fault::ReadErrors => read_errors::check_possible().is_ok(),
            _ if fault.needs_disk() => disks.is_some(),
            _ => cuts.is_some() || fault.kind() != FaultKind::Cut,
        });
        let supervisor = Supervisor::new(shared.clone());
        Self {
            probes: Probes::start(&shared, &cluster),
            shared,
            rng,
            schedule,
            pace,
            cuts,
            disks,
            faulty: BTreeSet::new(),
            old_limits: Vec::new(),
            progress: (0, Instant::now()),
            standstill: None,
            endpoints,
            is_changing: false,
            size: cluster.present().len(),
            reshaper: None,
            changes: Changes::default(),
            supervisor,
            cluster,
            injected: BTreeMap::new(),
        }
    }

    /// All possible faults, by kind.
    pub fn kinds(&self) -> BTreeMap<FaultKind, BTreeSet<Fault>> {
        self.schedule.kinds()
    }

    /// Whether a fault of each kind was injected.
    pub fn has_injected_all_kinds(&self) -> bool {
        self.kinds().values().all(|faults| faults.iter().any(|fault| self.injected.contains_key(fault)))
    }

    /// Injects faults until a time.
    pub async fn run(&mut self, until: Instant) -> anyhow::Result<()> {
        while Instant::now() < until {
            let Some(fault) = self.schedule.next(&mut self.rng) else {
                return self.wait(until.saturating_duration_since(Instant::now())).await;
            };
            if fault.is_long() || fault.needs_all_members() {
                // Such a fault is the only one, so that the other members have no reason to fail.
                self.heal().await?;
            }
            if fault.needs_all_members() {
                self.supervisor.wait_until_ready(&mut self.cluster).await?;
            }
            let hit = self.inject(fault).await?;
            if fault.is_long() {
                self.wait(self.pace.long).await?;
                for index in hit {
                    self.supervisor.check_responds(&mut self.cluster, index).await?;
                }
            } else {
                let dwell = self.up_to(self.pace.dwell_max);
                self.wait(dwell.min(until.saturating_duration_since(Instant::now()))).await?;
            }
            if fault.is_long() || self.rng.percent(75) {
                self.heal().await?;
                let calm = self.up_to(self.pace.calm_max);
                self.wait(calm.min(until.saturating_duration_since(Instant::now()))).await?;
            }
        }
        Ok(())
    }

    /// Ends all faults.
    pub async fn heal(&mut self) -> anyhow::Result<()> {
        self.check_probes()?;
        for index in self.cluster.paused() {
            self.cluster.members[index].resume()?;
        }
        if let Some(cuts) = self.cuts.as_mut().filter(|cuts| cuts.any()) {
            cuts.heal()?;
        }
        if let Some(disks) = &mut self.disks {
            for index in 0..self.cluster.members.len() {
                disks.thaw(index).await?;
                if disks.has_failed(index) {
                    // As an operator would: stop the member, repair the disk, start the member.
                    self.supervisor.stop(&mut self.cluster, index).await?;
                    disks.repair(index).await?;
                }
                disks.unfill(index)?;
            }
        }
        for (index, id, resource, bound) in self.old_limits.drain(..) {
            // A process that was started since has limits of its own.
            if let Some(process) = self.cluster.members[index].process.as_ref().filter(|now| now.id() == id) {
                process.limit(resource, bound)?;
            }
        }
        self.faulty.clear();
        self.supervisor.reap(&mut self.cluster)?;
        self.supervisor.restart(&mut self.cluster)
    }

    /// Gives the clients the endpoints of the current members.
    fn tell_clients(&self) {
        let present = self.cluster.present().into_iter().flat_map(|index| self.endpoints[index].clone());
        self.shared.set_endpoints(present.collect());
    }

    /// Injects one fault. Returns the members that it hit.
    async fn inject(&mut self, fault: Fault) -> anyhow::Result<Vec<usize>> {
        let running = self.cluster.running();
        if running.is_empty() {
            return Ok(Vec::new());
        }
        let leader = leader(&self.cluster).await.map(|(leader, term)| {
            self.shared.journal().saw_term(term);
            leader
        });
        let random = self.rng.pick(&running);
        let led = leader.filter(|leader| running.contains(leader)).unwrap_or(random);
        let one = match fault {
            Fault::KillOne | Fault::PauseOne => random,
            Fault::KillLeader | Fault::PauseLeader | Fault::RemoveLeader | Fault::BurstAtHungLeader => led,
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
        // The faults of shards and voters choose their members themselves.
        let chooses = matches!(fault.kind(), FaultKind::LostReplicas | FaultKind::LostVoters);
        let at_leader = !chooses && leader.is_some_and(|leader| hit.contains(&leader));
        let count = self.injected.entry(fault).or_default();
        *count = (count.0 + 1, count.1 + u64::from(at_leader));
        let event = if chooses { fault.to_string() } else { format!("{fault}: {}", names(&hit, leader)) };
        self.supervisor.timeline.push(event);
        match fault {
            Fault::KillOne | Fault::KillLeader | Fault::KillTwo | Fault::KillAll => {
                for &index in &hit {
                    if let Some(disks) = &mut self.disks {
                        // A process that waits for a frozen disk cannot be killed.
                        disks.thaw(index).await?;
                    }
                }
                self.kill(&hit);
            }
            Fault::Terminate => self.supervisor.terminate(&self.cluster, one)?,
            Fault::PauseOne | Fault::PauseLeader => self.cluster.members[one].pause()?,
            Fault::FullLog | Fault::BlockedLog => self.break_log(fault, one).await?,
            Fault::Burst | Fault::BurstAtHungLeader => self.burst(fault, one).await?,
            Fault::StartAlone => self.start_alone(one).await?,
            Fault::WipeAfterOutage => self.wipe_after_outage(one).await?,
            Fault::KillMostReplicas | Fault::KillAllReplicas => self.lose_replicas(fault).await?,
            Fault::KillVotersInTurn => self.lose_voters().await?,
            _ if fault.kind() == FaultKind::OldCopy => self.put_copy_back(fault, one).await?,
            Fault::Rot => self.rot(one).await?,
            Fault::ReadErrors => self.fail_reads(one).await?,
            _ if fault.kind() == FaultKind::DamagedStore => self.damage_store(fault, one).await?,
            _ if fault.kind() == FaultKind::Cut => self.cut(&self.cluster.present(), one, fault)?,
            _ if fault.needs_all_members() && fault != Fault::NoInodes => {
                self.change_members(fault, one).await?
            }
            _ => {
                self.supervisor.allow_exit(one, fault);
                self.faulty.insert(one);
                self.break_machine(one, fault).await?;
            }
        }
        Ok(hit)
    }

    /// Kills members whose disks work.
    /// Kills members at the same moment. It can take seconds to reap one, in which the cluster
    /// would hand its vote to another, so all of them get the signal first.
    fn kill(&mut self, members: &[usize]) {
        for process in members.iter().filter_map(|&index| self.cluster.members[index].process.as_ref()) {
            // A process that has ended needs no signal.
            let _ = process.signal(Signal::KILL);
        }
        for &index in members {
            self.cluster.members[index].kill();
            self.shared.count("members killed");
        }
    }

    /// Ends a member either way: only after a stop does its store have everything that was applied.
    async fn stop_or_kill(&mut self, one: usize) -> anyhow::Result<()> {
        if self.rng.percent(50) {
            return self.supervisor.stop(&mut self.cluster, one).await;
        }
        self.kill(&[one]);
        Ok(())
    }

    /// Lets a part of a member's machine fail.
    async fn break_machine(&mut self, one: usize, fault: Fault) -> anyhow::Result<()> {
        let process = self.cluster.members[one].process.as_ref().context("it runs")?;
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
            Fault::NoInodes => disks.take_inodes(one)?,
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
        self.faulty.extend((fault == Fault::Isolate).then_some(one));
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
