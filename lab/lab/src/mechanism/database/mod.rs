//! The database under the simulator: several nodes of [`synod_database`], their clients, and all
//! their guarantees.
//!
//! Each node is the compiled node of the server with its worker, over an engine in memory that
//! loses what was not persisted, and with the product's own log framing on simulated disks. Clients
//! put, read, compare and swap, watch and hold leases, through any node, and give up when it takes
//! too long. One seed draws cluster, configuration, load and faults.
//!
//! # What must hold
//! - the properties of Raft, after every step (`synod_protocols::consensus::raft::invariants`);
//! - all answers together are linearizable; an acknowledged write is never lost; a refused request
//!   has no effect;
//! - revisions are dense and increasing; reads of old revisions do not change, whatever is
//!   compacted below them;
//! - watchers see every event once, in order, without a gap, across crashes of their node and
//!   installed snapshots;
//! - leases never end earlier than the drift of clocks explains, and their keys are deleted when
//!   they end;
//! - replicas have the same state at the same applied index, after restarts and installed snapshots
//!   too;
//! - a change is made, and a read answered, exactly if its user may do so at that index of the log;
//!   that includes changes of members and alarms, and no login survives a restore;
//! - a node never answers with older keys or users than it has shown and had in its own log;
//! - a member on an empty disk, an older copy or a damaged log recovers, and no other has to;
//! - a forced new cluster has all entries of its member, and a restored one all of its backup;
//! - writes to the log and messages on the wire read back unchanged, and fit the limits of the real
//!   log and transport;
//! - when the faults are over: every survivor answers a write and a read, all replicas become
//!   equal, all watches catch up, all leases that nobody renews end, within the bound of the plan.
//!
//! In half of the worlds of five or seven nodes an operator adds, promotes and removes members. In
//! a quarter of all worlds an administrator changes users, roles and permissions. Nearly half have
//! incidents: members lose data and are replaced in turn, a member is lost while removals arrive at
//! new leaders, or a new cluster is forced or restored beside the old members. With six nodes or
//! more, voters are lost one after the other, and observers have to take their votes.
//!
//! # Shards
//! Two worlds in five divide their keyspace, at the beginning or in the middle of the run, into up
//! to six shards with one to three copies. `--set shards=4` asks for such a world. An operator
//! splits, merges and moves the shards all the time. Clients add sorted and filtered lists, puts
//! that keep a value, and deletions over several shards. A member is lost or replaced only while
//! the copies allow it. The reference is still one store that applies the whole log:
//! - revisions may skip numbers, but they keep their order, and none is used twice;
//! - every answer is the one of that store, which evaluates conditions and permissions itself;
//! - each member has exactly that store's versions of the shards that it holds;
//! - the log forgets only entries that most replicas of each shard have on disk;
//! - a member is removed only while each of its shards has another replica that runs;
//! - when the faults are over, every shard has all its copies again, and every member can read and
//!   write every key.
//!
//! Some of these clusters are backed up and restored, or lose most voters and are forced. In others
//! the operator leaves the shards to the cluster's planner. Their members apply at different speeds
//! under a flood of puts, or have quotas and a bad link while the keys grow:
//! - most replicas of each shard are at most four seconds behind;
//! - no member is full while the cluster is below 60 % of its quotas;
//! - plans stop when the load is steady.
//!
//! # Sizes
//! A quarter of the worlds without incidents have the server's default times and limits, mostly
//! scaled down together. Clients send bursts of values up to the largest request. Links, disks and
//! workers take time for each byte, and some stay slow. Whenever no fault is active, every member
//! must answer within a bound that follows from these speeds.
//!
//! # Illness
//! In some worlds of three or five nodes, the disks, the links or one process are slow and stay so.
//! They have the server's default times. The sound members must answer within a bound, with no more
//! elections than the ailment calls for, and an ill leader must be relieved.
//!
//! # Bit rot
//! In about 8 % of the worlds, and with `--set rot=true`, the stores of running members lose values
//! and blocks. While every item has a sound copy, all of the above must hold, and in the end no
//! store has any damage. In some of them, all members but one lose the same keys at once. In
//! others, no member can read the same blocks for up to four seconds, and nothing may be lost by
//! that.
//!
//! # The last copy, the truth and advice
//! - After each crash, a copy of the member's disk loses a block, and applies the log without any
//!   peer. It may stop, but it has no revision and no readable key that clients have not seen.
//! - When most disks are lost, the operator obeys the advice or forces all members. One start goes
//!   ahead, the advised one if there is advice, and it has the committed entries of all that
//!   answer.
//! - Requests do not keep failing while every member says that it is healthy.
//!
//! # Quotas and comparisons
//! Some worlds have quotas that hold a few dozen versions, and a third compare their replicas. Each
//! member decides about these with the code of the server:
//! - a change is refused for lack of room only if etcd would need the quota for the keys and their
//!   history, and no member takes a put that it knows to have no room;
//! - when keys are deleted and compacted, the alarm is lowered and puts succeed again;
//! - a full store does not change the leader, and a sound replica never gets the alarm CORRUPT.
//!
//! # Times and backups
//! In some worlds the leaders record the times of revisions, by wall clocks that differ. Most of
//! these have a backup, whose writer saves, falls silent and returns until the faults are over:
//! - the marks of a store never go back, and all replicas have the same;
//! - while the backup's hold stands, each member of a whole keyspace has the changes that it lacks;
//! - the hold ends when the backup is too old and no sooner, and that history is then removed.
//!
//! # What is left out
//! Runs have no loss of data without a peer as a witness, since such a loss cannot be noticed. The
//! expiry of tokens and the permissions of watches are the work of the server alone. One hash
//! stands in for the checksums of the engine on disk. A divided cluster is forced only where that
//! loses no committed entry, and no shard is given up. A backup stores nothing, and no wall clock
//! is set while its member runs.

mod about;
mod administration;
mod bit_rot;
mod bursts;
mod clients;
mod disk;
mod draw;
mod driver;
mod guarded_reads;
mod illness;
mod incidents;
mod judges;
mod leases;
mod logins;
mod maintenance;
mod model;
mod nodes;
mod operator;
mod oracle;
mod permissions;
pub mod planted;
mod progress;
mod properties;
mod recovery;
mod released;
mod replicas;
mod rot_orders;
mod run_config;
mod scenario;
mod shards;
mod sizes;
mod strain;
mod subject;
mod users;
mod watchers;
mod workload;

use std::time::Duration;

use synod_database::node::Node;
use synod_machine::Machine;
use synod_sim::{Delay, Plan, Swarm, Tolerance};

use crate::client_history::ClientHistory;
use crate::entry::{About, Mechanism, Settings};
use illness::Illness;
use planted::Planted;
use scenario::Scenario;
use shards::Layout;
use sizes::Sizes;
use strain::Strain;

pub use disk::WalFormat;
#[allow(deprecated)]
pub use released::{Database, DatabaseEntry, Scene, Setting};
pub use run_config::{Load, Mix, RunConfig};
pub use subject::DatabaseSubject;
pub(super) use subject::{MESSAGE_KINDS, crash_engine, message_kind};

/// The default bound on clock drift, in parts per million.
pub const DRIFT_PPM_BOUND: u32 = 500;

/// The parameter for the length of a run's first phase.
const LENGTH: &str = "length";
/// The parameter for the most shards.
const SHARDS: &str = "shards";
/// The parameter for the least number of copies of a shard.
const COPIES: &str = "copies";
/// The parameter for bit rot in every run.
const ROT: &str = "rot";
/// The longest first phase that a hunt draws.
const USUAL_LENGTH_MAX: Duration = Duration::from_secs(20);

/// In a world without incidents, one disk may be lost for good.
const TOLERANCE: Tolerance = Tolerance { wipes_max: 0, lost_max: 1 };

/// The catalogue entry.
pub struct DatabaseMechanism;

/// The length that was set, if any.
fn length_of(settings: &Settings) -> Option<Duration> {
    settings.is_given(LENGTH).then(|| settings.duration(LENGTH))
}

/// The shards of a plan: those that were set, or else drawn ones if the world `is_free` to choose.
fn layout_of(plan: &Plan, settings: &Settings, is_free: bool) -> Option<Layout> {
    let given = |name| settings.is_given(name).then(|| settings.integer(name));
    let (shards, copies, drawn) = (given(SHARDS), given(COPIES), Layout::draw(plan));
    // A story has no second phase. It stays whole, unless shards are set.
    let is_drawn = is_free && !plan.heal.is_zero() && Layout::is_drawn(plan);
    let has_shards = shards.map_or(is_drawn || copies.is_some(), |shards| shards > 0);
    has_shards
        .then(|| Layout { shards: shards.unwrap_or(drawn.shards), copies: copies.unwrap_or(drawn.copies) })
}

/// Scales a bound for a run of the usual length to this length.
fn scaled(bound: u64, length: Duration) -> u64 {
    bound * (length.as_secs() / USUAL_LENGTH_MAX.as_secs()).max(1)
}

impl DatabaseMechanism {
    /// The subject of a plan, optionally with a known bug.
    pub fn database(plan: &Plan, bug: Option<&Planted>) -> DatabaseSubject {
        let mut config = RunConfig::draw(plan);
        if let Some(bug) = bug {
            (bug.setting)(&mut config);
        }
        let mut database = DatabaseSubject::new(plan, config);
        database.driver.flaw = bug.and_then(Planted::driver_flaw);
        database.maintainers.flaw = bug.and_then(Planted::maintenance_flaw);
        database.detector_flaw = bug.and_then(Planted::detector_flaw);
        database.damage_flaw = bug.and_then(Planted::damage_flaw);
        database.sharding.flaw = bug.and_then(Planted::shard_flaw);
        if let Some(bug) = bug {
            database.keep_judges_of(bug.breaks);
        }
        database
    }
}

impl Mechanism for DatabaseMechanism {
    type Subject = DatabaseSubject;

    const ABOUT: &'static About = &about::ABOUT;
    const CARD: &'static crate::entry::Card = &about::CARD;

    fn client_history(subject: &mut DatabaseSubject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        let usual = Swarm::default();
        let (safety, faults_max) = match length_of(settings) {
            Some(length) => ((length, length), scaled(usual.faults_max as u64, length) as usize),
            None => ((Duration::from_secs(2), USUAL_LENGTH_MAX), usual.faults_max),
        };
        Swarm {
            needs: Node::NEEDS,
            nodes: settings.sizes(&[1, 1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 6, 6, 7, 8, 9]),
            safety,
            faults_max,
            heal: Duration::from_secs(60),
            tolerance: TOLERANCE,
            drift_ppm_bound: DRIFT_PPM_BOUND,
            ..usual
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        if let Some(length) = length_of(settings) {
            plan.records_max = scaled(plan.records_max, length);
        }
        // Known bugs choose their own scenario, and incidents are a kind of wipe to `--faults`.
        let is_free = length_of(settings).is_none() && settings.weakness().is_none();
        let has_incidents = is_free && settings.keeps("wipe");
        match layout_of(plan, settings, is_free) {
            layout if settings.switch(ROT) => {
                // A shard with one copy has no sound one left.
                layout
                    .into_iter()
                    .for_each(|it| Layout { copies: it.copies.max(2), ..it }.impose(plan, false));
                Scenario::BitRot.impose(plan);
            }
            Some(layout) => layout.impose(plan, has_incidents),
            None if has_incidents => Scenario::drawn(plan).impose(plan),
            None => {}
        }
        if operator::changes_members(plan) {
            // A group of three does not survive two dead nodes.
            plan.leave_dead = 0;
        }
        if scenario::has_users(plan) || matches!(Scenario::of(plan), Scenario::Takeover | Scenario::BitRot) {
            // Without notices, members never learn that the others can read changes of users.
            plan.network.link_notice.get_or_insert(Delay::micros(200, 100_000));
        }
        let chooses_all =
            settings.keeps("partition") && !settings.is_given(SHARDS) && !settings.is_given(COPIES);
        if is_free && Illness::FAULTS.iter().all(|kind| settings.keeps(kind)) && Illness::is_drawn(plan) {
            Illness::impose(plan, None);
        } else if let Some(burden) = Strain::drawn(plan).filter(|_| is_free && chooses_all) {
            Strain::impose(plan, burden);
        } else if let Some(scale) = Sizes::draw_scale(plan).filter(|_| is_free && !plan.heal.is_zero()) {
            Sizes::impose(plan, scale);
        }
        // Segments of the product's log start with a header of two blocks.
        plan.disk.segment_bytes += synod_storage::wal::format::DATA_OFFSET;
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        plan.safety = settings.duration(LENGTH);
        // A story has no incidents.
        plan.tolerance = TOLERANCE;
    }

    fn subject(&self, plan: &Plan, settings: &Settings) -> DatabaseSubject {
        DatabaseMechanism::database(
            plan,
            settings.weakness().and_then(|weakness| planted::named(weakness.name)),
        )
    }
}
