//! [`RunConfig`]: the configuration and workload of the database in one run, drawn from the plan's
//! workload bits.
//!
//! Limits are small on purpose: a store persists after twenty entries, a log keeps ten, a snapshot
//! has chunks of a kilobyte. So an event that is daily in production happens several times a second
//! here. In some runs a store hardly ever persists, so that a crash sets it far back.

use std::time::Duration;

use synod_database::{Flaws, GroupConfig, raft};
use synod_sim::{Plan, Stream};

use super::illness::Illness;
use super::scenario;
use super::shards::Layout;
use super::sizes::Sizes;

/// The configuration of the database and its clients.
#[derive(Clone, Debug)]
pub struct RunConfig {
    /// The configuration of each node's group.
    pub shard: GroupConfig,
    /// The number of applied entries after which a replica persists.
    pub persist_entries: u64,
    /// The number of compacted changes that are deleted in one step.
    pub compact_step_changes: usize,
    /// The size of a snapshot's chunks.
    pub chunk_bytes: usize,
    /// Known bugs of the database. The bugs of consensus are in `shard`.
    pub flaws: Flaws,
    /// The clients' workload.
    pub load: Load,
    /// Whether there are users, whose permissions change.
    pub has_users: bool,
    /// Whether stale reads are checked when they arrive. A test switches this off, to see that the
    /// checkers find them.
    pub judges_at_once: bool,
}

/// The workload of clients.
#[derive(Clone, Debug)]
pub struct Load {
    /// The number of clients of keys.
    pub clients: usize,
    /// The number of connections with watches.
    pub streams: usize,
    /// The most watches of a connection.
    pub watches_max: u64,
    /// The number of keys.
    pub keys: u64,
    /// The longest value, in bytes.
    pub value_bytes_max: u64,
    /// The mean pause between the operations of a client.
    pub think: Duration,
    /// How long a client waits for an answer.
    pub patience: Duration,
    /// The most operations in a batch.
    pub batch_max: u64,
    /// The most operations of a run, because many short runs show more than a few long ones.
    pub operations_max: u64,
    /// The mix of operations.
    pub mix: Mix,
}

/// The shares of the kinds of operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    /// Puts.
    pub put: u64,
    /// Deletions of keys or ranges.
    pub delete: u64,
    /// Transactions.
    pub txn: u64,
    /// Linearizable reads.
    pub read: u64,
    /// Reads of a node's local state, and of old revisions.
    pub local_read: u64,
    /// Operations on leases: grant, renew, query, revoke.
    pub lease: u64,
    /// Compactions.
    pub compact: u64,
    /// Maintenance: transfers of leadership, publications, and requests to persist.
    pub upkeep: u64,
}

impl Mix {
    /// The shares in order, for drawing.
    pub fn shares(&self) -> [u64; 8] {
        [self.put, self.delete, self.txn, self.read, self.local_read, self.lease, self.compact, self.upkeep]
    }
}

/// In one of this many short runs, stores persist only on request.
const LAZY_WORLDS_BETWEEN: u64 = 4;
/// More entries than a short run has.
pub(super) const NEVER: u64 = 100_000;
/// From this length on, clients are active until the end of the run.
pub(super) const LONG: Duration = Duration::from_secs(60);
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
        } else if plan.safety >= LONG {
            config.load.extend_to(plan.safety);
        }
        config
    }
}

/// Limits the size of messages to the plan's queues, because the queues of the real transport hold
/// any frame.
pub(super) fn room_for(plan: &Plan, bytes: usize) -> usize {
    plan.network.queue_bytes_max.map_or(bytes, |queue| bytes.min(queue / 2))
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
