//! Draws a [`RunConfig`] from the workload bits of a plan.
//!
//! Limits are small on purpose: a store persists after twenty entries, a log keeps ten, a snapshot
//! has chunks of a kilobyte. So an event that is daily in production happens several times a second
//! here. In some runs a store hardly ever persists, so that a crash sets it far back.

use std::time::Duration;

use synod_database::{Flaws, GroupConfig, raft};
use synod_sim::{Plan, Stream};

use super::illness::Illness;
use super::run_config::{LONG, Load, Mix, NEVER, RunConfig, room_for};
use super::scenario;
use super::shards::Layout;
use super::sizes::Sizes;
use super::strain::Strain;

/// In one of this many short runs, stores persist only on request.
const LAZY_WORLDS_BETWEEN: u64 = 4;
/// The mean number of operations per second of all clients in a long run. It is low enough that no
/// client still waits for an operation that the run has already forgotten.
const LONG_RUN_RATE: u64 = 200;

impl Load {
    /// Makes clients active for this time, with some compactions, because a store that is never
    /// compacted grows without bound.
    fn extend_to(&mut self, time: Duration) {
        let together = self.clients as u64 * (1 + self.batch_max) / 2;
        self.think = self.think.max(Duration::from_millis(together * 1_000 / LONG_RUN_RATE));
        self.operations_max = self.operations_max.max(time.as_secs() * LONG_RUN_RATE);
        self.mix.compact = self.mix.compact.max(1);
    }
}

impl RunConfig {
    /// Draws the configuration of a plan.
    pub fn draw(plan: &Plan) -> RunConfig {
        let mut draw = Stream::named(plan.workload, "setting");
        let mut shard = draw_group(plan, &mut draw);
        let persist_entries = *draw.pick(&[5, 20, 60, 200]);
        let is_lazy = Stream::named(plan.workload, "lazy store").below(LAZY_WORLDS_BETWEEN) == 0;
        let persist_entries = if is_lazy && plan.safety < LONG { NEVER } else { persist_entries };
        let compact_step_changes = *draw.pick(&[3, 20, 1_000]);
        let load = draw_load(&mut draw);
        // One chunk is sent at a time, which can take a slow worker a tenth of a second. So a
        // snapshot must have dozens of chunks, not thousands.
        let piece = (load.value_bytes_max as usize * draw.between(20, 200) as usize).max(2_000);
        let chunk_bytes = room_for(plan, piece);
        // Over slow links, a snapshot's transfer takes longer than a short log lasts, so no
        // transfer would ever be useful.
        shard.raft.catch_up_bytes_max = 1 << 26;
        let mut config = RunConfig {
            shard,
            persist_entries,
            compact_step_changes,
            chunk_bytes,
            flaws: Flaws::default(),
            load,
            has_users: scenario::has_users(plan),
            judges_at_once: true,
        };
        if Layout::of(plan).is_some() {
            // A decision takes several round trips, and so costs more than other operations.
            config.shard.request_time = config.shard.request_time.max(Duration::from_secs(3));
            config.load.operations_max /= 2;
        }
        if let Some(sizes) = Sizes::of(plan) {
            sizes.configure(&mut config);
        }
        if Illness::of(plan).is_some() {
            Illness::configure(&mut config);
        } else if Strain::of(plan).is_some() {
            Strain::configure(&mut config);
        } else if plan.safety >= LONG {
            config.load.extend_to(plan.safety);
        }
        config
    }
}

fn draw_raft(plan: &Plan, draw: &mut Stream) -> raft::Config {
    let ms = Duration::from_millis;
    let election_least = ms(draw.between(150, 1_000));
    let check_quorum = draw.below(4) > 0;
    let leases = check_quorum && draw.below(3) == 0;
    let pre_vote = draw.below(4) > 0;
    raft::Config {
        election_least,
        election_most: election_least * 2,
        heartbeat: election_least / draw.between(4, 10) as u32,
        suspicion: (draw.below(3) > 0).then(|| election_least / 5),
        pre_vote,
        check_quorum,
        lease_drift_ppm: leases.then_some(plan.clock.drift_ppm_bound),
        quiesce: pre_vote && draw.below(3) == 0,
        retry: ms(draw.between(20, 400)),
        read_retry: ms(draw.between(50, 500)),
        read_tries_max: draw.between(1, 10) as u32,
        append_bytes_max: room_for(plan, *draw.pick(&[500, 10_000, 1 << 20])),
        inflight_messages_max: draw.between(1, 16) as usize,
        inflight_bytes_max: *draw.pick(&[2_000, 1 << 20]),
        uncommitted_bytes_max: *draw.pick(&[3_000, 100_000, 1 << 26]),
        retained_entries_max: *draw.pick(&[0, 10, 50, 1_000]),
        retained_bytes_max: *draw.pick(&[1_000, 1 << 20]),
        catch_up_bytes_max: *draw.pick(&[0, 5_000, 1 << 20]),
        heartbeat_at_rest: election_least.as_millis().is_multiple_of(2).then_some(election_least / 4),
        ..raft::Config::default()
    }
}

fn draw_group(plan: &Plan, draw: &mut Stream) -> GroupConfig {
    let ms = Duration::from_millis;
    let mut shard = GroupConfig::new(draw_raft(plan, draw));
    shard.request_time = ms(draw.between(500, 7_000));
    shard.resend_after = ms(draw.between(30, 600));
    shard.proposals_max = *draw.pick(&[6, 100, 5_000]);
    shard.reads_max = *draw.pick(&[6, 100, 5_000]);
    shard.forward_bytes_max = room_for(plan, *draw.pick(&[300, 1 << 20]));
    shard.lease_ends_max = *draw.pick(&[1, 500]);
    let mut draw = Stream::named(plan.workload, "lease checkpoints");
    shard.lease_checkpoint_every = ms(*draw.pick(&[100, 700, 300_000]));
    shard.first_lease_checkpoint_after = ms(draw.between(0, 2_000));
    shard
}

fn draw_load(draw: &mut Stream) -> Load {
    let share = |draw: &mut Stream, most: u64| if draw.below(5) == 0 { 0 } else { draw.between(1, most) };
    let mix = Mix {
        put: draw.between(5, 40),
        delete: share(draw, 10),
        txn: share(draw, 20),
        read: share(draw, 30),
        local_read: share(draw, 10),
        lease: share(draw, 25),
        compact: share(draw, 4),
        upkeep: share(draw, 3),
    };
    Load {
        clients: draw.between(2, 8) as usize,
        streams: draw.below(5) as usize,
        watches_max: draw.between(1, 8),
        keys: draw.between(2, 25),
        value_bytes_max: *draw.pick(&[16, 100, 1_000]),
        think: Duration::from_millis(draw.between(1, 60)),
        patience: Duration::from_millis(*draw.pick(&[300, 1_000, 2_500, 9_000])),
        batch_max: *draw.pick(&[1, 1, 4, 12]),
        operations_max: 4_000,
        mix,
    }
}
