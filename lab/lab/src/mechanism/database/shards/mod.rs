//! Worlds whose keyspace is divided into shards.
//!
//! - [`Layout`]: the shards and copies of a world, and the losses that they allow;
//! - [`planner`]: divides the keyspace, and splits, merges and moves shards while clients work;
//! - [`workload`]: operations that are hard over several shards;
//! - [`reads`]: compares every read with the oracle's store;
//! - [`copies`]: compares the keys that a member holds with that store, and checks that the log
//!   forgets nothing which too few replicas have;
//! - [`removals`]: checks that a removed member leaves each shard a replica that runs;
//! - [`disasters`]: backups, and the loss of most voters.

pub mod copies;
pub mod disasters;
pub mod planner;
pub mod reads;
pub mod removals;
pub mod workload;

use std::time::Duration;

use synod_database::ShardingConfig;
use synod_sim::{Delay, FaultKind, Plan, Stream};

use super::operator::changes_members;
use super::run_config::{RunConfig, room_for};
use super::scenario::{SHARDS_MARK, Scenario, has_shards};

/// The most shards of a world.
pub const SHARDS_MAX: u64 = 6;
/// The most copies of a shard.
pub const COPIES_MAX: u64 = 3;
/// The longest job. A slower worker would be busy with ticks and reports alone.
const WORK_MAX: Duration = Duration::from_millis(5);

/// The shards of a world. They are part of a plan's workload, so that a plan alone repeats a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The most shards at a time.
    pub shards: u64,
    /// The least number of copies of a shard, if there are so many members.
    pub copies: u64,
}

impl Layout {
    /// The layout of a plan; `None` if its keyspace stays whole.
    pub fn of(plan: &Plan) -> Option<Layout> {
        let field = |shift: u32| plan.workload >> shift & 0xf;
        has_shards(plan).then(|| Layout { shards: field(36), copies: field(32) })
    }

    /// Whether a hunt divides the keyspace of a plan.
    pub fn is_drawn(plan: &Plan) -> bool {
        Stream::named(plan.seed, "has shards").below(5) < 2
    }

    /// Draws a layout that leaves some member without some shard, unless there is only one.
    pub fn draw(plan: &Plan) -> Layout {
        let mut draw = Stream::named(plan.seed, "layout");
        let copies = *draw.pick(&[1, 2, 2, 3, 3]);
        Layout { shards: draw.between(1, SHARDS_MAX), copies: copies.min(plan.nodes - 1).max(1) }
    }

    /// Makes a plan one of this layout. It loses at most one member at a time, and none if a shard
    /// has only one copy.
    pub fn impose(self, plan: &mut Plan, has_incidents: bool) {
        plan.workload =
            SHARDS_MARK << 40 | self.shards << 36 | self.copies << 32 | plan.workload & 0x7fff_ffff;
        let scenario = Scenario::drawn(plan);
        let is_possible = match scenario {
            Scenario::Replacement | Scenario::Takeover | Scenario::ForcedNewCluster | Scenario::BitRot => {
                self.copies > 1
            }
            other => other == Scenario::Restore,
        };
        if has_incidents && is_possible {
            scenario.impose(plan);
        }
        let is_loss = |what: &FaultKind| matches!(what, FaultKind::Wipe(_) | FaultKind::Rot(_));
        if self.copies == 1 || changes_members(plan) {
            plan.faults.faults.retain(|fault| !is_loss(&fault.what));
        }
        let loses_disk = plan.faults.faults.iter().any(|fault| is_loss(&fault.what));
        plan.leave_dead = plan.leave_dead.min(u64::from(self.copies > 1 && !loses_disk));
        // Without notices, members never learn that the others can read plans.
        plan.network.link_notice.get_or_insert(Delay::micros(200, 100_000));
        if plan.work.most() > WORK_MAX {
            plan.work = Delay::micros(10, WORK_MAX.as_micros() as u64);
        }
    }
}

/// Draws the times and sizes of the replicas' work. A page may have room for one key only.
pub fn draw_config(plan: &Plan, run: &mut RunConfig) -> ShardingConfig {
    let load = &run.load;
    let mut draw = Stream::named(plan.workload, "sharding");
    let ms = Duration::from_millis;
    let mut config = ShardingConfig::default();
    config.tick = ms(*draw.pick(&[50, 100, 100, 200]));
    config.report_every = ms(draw.between(200, 600));
    config.silence = config.report_every * draw.between(3, 6) as u32;
    config.call_timeout = ms(draw.between(100, 600));
    config.patience = ms(draw.between(1_000, 4_000));
    let value_bytes = (load.value_bytes_max as usize).max(64);
    // A history that is never compacted would take thousands of round trips in tiny pages.
    let values = if load.mix.compact == 0 { 50 } else { *draw.pick(&[1, 5, 1_000]) };
    config.page_bytes = room_for(plan, 2 * values * value_bytes) / 2;
    config.copy_bytes_per_second = *draw.pick(&[500 * value_bytes as u64, 100_000_000]);
    // The bound of the log must be above all that consensus keeps for its own reasons.
    let raft = &mut run.shard.raft;
    if raft.retained_bytes_max <= 1_000 && Layout::of(plan).is_some() {
        config.log_bytes_max = 400 * value_bytes;
        raft.catch_up_bytes_max = raft.catch_up_bytes_max.min(config.log_bytes_max / 2);
    }
    config.sweep_delay = ms(*draw.pick(&[0, 300, 3_000]));
    config.results_bytes_max = *draw.pick(&[20_000, 1 << 26, 1 << 26]);
    config.lag_entries_min = *draw.pick(&[16, 4_096]);
    // The planner of the product acts between the operator's changes, and among the faults.
    if draw.below(2) == 0 {
        let planner = &mut config.planner;
        (planner.replace_after, planner.replace_majority_after) = (ms(draw.between(500, 4_000)), ms(500));
        (planner.rest, planner.load_lasts, planner.peak_period) = (ms(300), ms(1_000), ms(5_000));
    }
    config
}
