//! Known bugs that can be put back one at a time, to check that hunts find them.
//!
//! Each is a mistake that real databases have made. It is behind a switch beside the correct code,
//! or in the driver. Each bug has the faults, limits and workload that a tester of that part of the
//! system would choose for a hunt. They do not give the exact run.

use synod_database::detector::DetectorFlaw;
use synod_database::maintenance::MaintenanceFlaw;
use synod_database::{DamageFlaw, ShardFlaw};
use synod_sim::{Plan, Run, Swarm};

use super::RunConfig;
use super::driver::DriverFlaw;
use crate::entry::{Origin, Weakness};

mod catalogue;
mod damage;
mod detector;
mod focus;
mod maintenance;
mod shards;

/// Every known bug.
pub const BUGS: &[Planted] = &{
    const WHOLE: usize = catalogue::BUGS.len();
    const SHARDED: usize = WHOLE + shards::BUGS.len();
    const MAINTAINED: usize = SHARDED + maintenance::BUGS.len();
    const DETECTED: usize = MAINTAINED + detector::BUGS.len();
    let mut all = [catalogue::BUGS[0]; DETECTED + damage::BUGS.len()];
    let mut next = 0;
    while next < all.len() {
        all[next] = match next {
            ..WHOLE => catalogue::BUGS[next],
            WHOLE..SHARDED => shards::BUGS[next - WHOLE].1,
            SHARDED..MAINTAINED => maintenance::BUGS[next - SHARDED].1,
            MAINTAINED..DETECTED => detector::BUGS[next - MAINTAINED].1,
            _ => damage::BUGS[next - DETECTED].1,
        };
        next += 1;
    }
    all
};

/// A known bug.
#[derive(Clone, Copy, Debug)]
pub struct Planted {
    /// The name, in lower case with hyphens.
    pub name: &'static str,
    /// The mistake, in a sentence.
    pub sentence: &'static str,
    /// The properties of which one must be violated for the bug to count as found.
    pub breaks: &'static [&'static str],
    /// Adapts the distribution of plans.
    pub space: fn(&mut Swarm),
    /// Adapts a drawn plan. Bugs of the driver are set here.
    pub plan: fn(&mut Plan),
    /// Puts the bug in, and adapts the configuration and workload.
    pub setting: fn(&mut RunConfig),
}

impl Planted {
    /// Whether a run violates one of the properties that the bug breaks.
    pub fn explains(&self, run: &Run) -> bool {
        run.found.as_ref().is_some_and(|found| self.breaks.contains(&found.violation.property.as_str()))
    }

    /// The switch in the driver, if the bug is there.
    pub(super) fn driver_flaw(&self) -> Option<DriverFlaw> {
        catalogue::DRIVER_FLAWS.iter().find(|(name, _)| *name == self.name).map(|(_, flaw)| *flaw)
    }

    /// The switch in the replicas, if it is a bug of a divided keyspace.
    pub(super) fn shard_flaw(&self) -> Option<ShardFlaw> {
        shards::BUGS.iter().find(|(_, bug)| bug.name == self.name).map(|(flaw, _)| *flaw)
    }

    /// The switch in the maintenance, if the bug is there.
    pub(super) fn maintenance_flaw(&self) -> Option<MaintenanceFlaw> {
        maintenance::BUGS.iter().find(|(_, bug)| bug.name == self.name).map(|(flaw, _)| *flaw)
    }

    /// The switch in the failure detector, if the bug is there.
    pub(super) fn detector_flaw(&self) -> Option<DetectorFlaw> {
        detector::BUGS.iter().find(|(_, bug)| bug.name == self.name).map(|(flaw, _)| *flaw)
    }

    /// The switch in the repair of a damaged store, if the bug is there.
    pub(super) fn damage_flaw(&self) -> Option<DamageFlaw> {
        damage::BUGS.iter().find(|(_, bug)| bug.name == self.name).map(|(flaw, _)| *flaw)
    }

    /// The bug as a weakness of the catalogue. Its `setting` is looked up by name.
    const fn weakness(&self) -> Weakness {
        Weakness {
            name: self.name,
            sentence: self.sentence,
            origin: Origin::Planted,
            violates: self.breaks,
            settings: &[],
            space: self.space,
            plan: self.plan,
        }
    }
}

/// All known bugs, as weaknesses.
pub const WEAKNESSES: &[Weakness] = &weaknesses();

const fn weaknesses() -> [Weakness; BUGS.len()] {
    let mut all = [Weakness::EMPTY; BUGS.len()];
    let mut next = 0;
    while next < BUGS.len() {
        all[next] = BUGS[next].weakness();
        next += 1;
    }
    all
}

/// The bug of that name.
pub fn named(name: &str) -> Option<&'static Planted> {
    BUGS.iter().find(|bug| bug.name == name)
}
