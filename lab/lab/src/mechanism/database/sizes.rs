//! [`Sizes`]: worlds with the sizes and speeds of production, all divided by one number.
//!
//! Most worlds have tiny values, and limits that are drawn one by one. A world with sizes has the
//! server's default times, and its default limits divided by the world's *scale*. Its clients send
//! [bursts](super::bursts) of values up to the largest request. Its links, disks and workers take
//! time for each byte, and some stay slow. A scale of 512 keeps a run cheap, and a scale of 1
//! checks that nothing was lost by scaling.
//!
//! A plan states its scale by the size of its send queues, so that it alone repeats a run.

use std::time::Duration;

use bytes::BytesMut;
use synod_database::limits::{
    CHANGE_BYTES_MAX, MESSAGE_BYTES_MAX, SEND_QUEUE_BYTES_MAX, SEND_QUEUE_MESSAGES_MAX, WRITE_BYTES_MAX,
};
use synod_database::node::{Job, Message, Node, Write};
use synod_database::{GroupConfig, ShardingConfig, raft};
use synod_machine::{Effect, NodeId};
use synod_sim::{Delay, NetworkShape, Plan, Step, Stream, Violation};

use super::properties::LIMITS;
use super::run_config::RunConfig;
use super::scenario::Scenario;
use super::shards::Layout;

/// The scale of most worlds with sizes.
pub const SCALE: usize = 512;
/// One in this many worlds without incidents has sizes.
const WORLDS_BETWEEN: u64 = 4;
/// One in this many such worlds has the true sizes.
const TRUE_SIZES_BETWEEN: u64 = 40;
/// The default of `--max-request-bytes`.
const USUAL_REQUEST_BYTES: usize = 3 << 19;
/// The bytes of a change beside its values, and of a message beside its change. They do not shrink
/// with the scale.
const HEAD_BYTES: usize = 256;
const MB: u64 = 1_000_000;

/// The sizes and speeds of a world.
#[derive(Clone, Debug)]
pub struct Sizes {
    scale: usize,
    /// The most bytes of values in one request.
    pub request_bytes: usize,
    /// The bytes per second of each node's disk, and those of its worker.
    speeds: Vec<(u64, u64)>,
    link_bytes_per_second: u64,
}

impl Sizes {
    /// The sizes of a plan, if it has any.
    pub fn of(plan: &Plan) -> Option<Sizes> {
        let queue = plan.network.queue_bytes_max.filter(|_| plan.network.fifo)?;
        let scale = [1, SCALE].into_iter().find(|scale| SEND_QUEUE_BYTES_MAX / scale == queue)?;
        let mut draw = Stream::named(plan.workload, "speeds");
        let mut speed = || {
            let (least, most) = if draw.below(4) == 0 { (40, 100) } else { (200, 2_000) };
            draw.between(least * MB, most * MB) / scale as u64
        };
        Some(Sizes {
            scale,
            request_bytes: request_bytes(plan, scale),
            speeds: (0..plan.nodes).map(|_| (speed(), speed())).collect(),
            link_bytes_per_second: plan.network.bytes_per_second?,
        })
    }

    /// The scale that a hunt draws for a plan, if it gives it sizes.
    pub fn draw_scale(plan: &Plan) -> Option<usize> {
        let mut draw = Stream::named(plan.seed, "has sizes");
        let has_sizes = draw.below(WORLDS_BETWEEN) == 0 && Scenario::of(plan) == Scenario::Ordinary;
        has_sizes.then(|| if draw.below(TRUE_SIZES_BETWEEN) == 0 && plan.nodes <= 3 { 1 } else { SCALE })
    }

    /// Makes a plan one with sizes. Its links behave like TCP, and its faults may end early.
    pub fn impose(plan: &mut Plan, scale: usize) {
        let mut draw = Stream::named(plan.seed, "sizes");
        // Small changes wait behind entries and pages, which must leave well within the time of a
        // request.
        let ahead = match Layout::of(plan) {
            Some(_) => SEND_QUEUE_BYTES_MAX / scale / 2,
            None => raft::Config::default().inflight_bytes_max / scale + request_bytes(plan, scale),
        };
        plan.network = NetworkShape {
            delay: draw.pick(&[Delay::micros(100, 600), Delay::micros(500, 5_000)]).clone(),
            fifo: true,
            queue_bytes_max: Some(SEND_QUEUE_BYTES_MAX / scale),
            bytes_per_second: Some(ahead as u64 * draw.pick(&[4, 8, 40])),
            link_notice: Some(Delay::micros(200, 100_000)),
            ..NetworkShape::default()
        };
        plan.network.delay_bound = Some(plan.network.delay.most());
        let syncs = [Delay::micros(50, 300), Delay::micros(2_000, 15_000), Delay::micros(30_000, 60_000)];
        plan.disk.sync = draw.pick(&syncs).clone();
        plan.work = Delay::micros(10, 2_000);
        let calm_from = plan.safety * draw.below(3) as u32 / 2;
        plan.faults.faults.retain(|fault| fault.at < calm_from);
    }

    /// Whether these are the sizes of production.
    pub fn are_true(&self) -> bool {
        self.scale == 1
    }

    /// A size of production, in this world.
    pub fn scaled(&self, bytes: usize) -> usize {
        bytes / self.scale
    }

    /// Replaces the drawn times and limits by the defaults.
    pub fn configure(&self, config: &mut RunConfig) {
        let usual = raft::Config::default();
        let raft = raft::Config {
            append_bytes_max: self.scaled(usual.append_bytes_max),
            inflight_bytes_max: self.scaled(usual.inflight_bytes_max),
            command_bytes_max: self.scaled(CHANGE_BYTES_MAX) - HEAD_BYTES,
            uncommitted_bytes_max: self.scaled(usual.uncommitted_bytes_max),
            retained_bytes_max: self.scaled(usual.retained_bytes_max),
            catch_up_bytes_max: self.scaled(usual.catch_up_bytes_max),
            ..usual
        };
        config.shard = GroupConfig::new(raft);
        config.shard.forward_bytes_max = self.scaled(config.shard.forward_bytes_max);
        config.chunk_bytes = self.scaled(1 << 20);
        let load = &mut config.load;
        // Every byte of an ordinary operation counts many times, and a transfer is a fault.
        (load.value_bytes_max, load.batch_max, load.operations_max, load.mix.upkeep) = (16, 1, 1_500, 0);
        load.think = load.think.max(Duration::from_millis(if self.are_true() { 300 } else { 40 }));
        load.patience = config.shard.request_time + Duration::from_secs(2);
        load.mix.compact = load.mix.compact.max(1);
    }

    /// The defaults for a divided keyspace.
    pub fn sharding(&self) -> ShardingConfig {
        let mut config = ShardingConfig::default();
        config.page_bytes = self.scaled(config.page_bytes);
        config.piece_bytes = self.scaled(config.piece_bytes);
        config.results_bytes_max = self.scaled(config.results_bytes_max);
        config.log_bytes_max = self.scaled(config.log_bytes_max);
        config.copy_bytes_per_second /= self.scale as u64;
        config
    }

    pub fn disk_bytes_per_second(&self, node: NodeId) -> u64 {
        self.speeds[node.0 as usize - 1].0
    }

    /// How long a node's worker takes for the bytes that a job writes.
    pub fn job_time(&self, node: NodeId, job: &Job) -> Duration {
        let bytes = match job {
            Job::Apply { entries, .. } => entries.iter().map(raft::Entry::bytes).sum(),
            Job::Snapshot(raft::Job::Install { chunk, .. }) => chunk.data.len(),
            _ => 0,
        };
        time_for(bytes, self.speeds[node.0 as usize - 1].1)
    }

    /// How long bytes take over a link, to the slowest disk and through the slowest worker.
    pub fn time_through_all(&self, bytes: usize) -> Duration {
        let disk = self.speeds.iter().map(|(disk, _)| *disk).min();
        let worker = self.speeds.iter().map(|(_, worker)| *worker).min();
        let speeds = [Some(self.link_bytes_per_second), disk, worker].into_iter().flatten();
        speeds.map(|speed| time_for(bytes, speed)).sum()
    }
}

/// Half of the worlds permit the largest request that any configuration does.
fn request_bytes(plan: &Plan, scale: usize) -> usize {
    let is_largest = Stream::named(plan.workload, "largest request").below(2) == 0;
    if is_largest { CHANGE_BYTES_MAX / scale - 3 * HEAD_BYTES } else { USUAL_REQUEST_BYTES / scale }
}

fn time_for(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_nanos(bytes as u64 * 1_000_000_000 / bytes_per_second.max(1))
}

/// About the size of a message on the wire.
pub fn message_bytes(message: &Message) -> usize {
    const HEADER_BYTES: usize = 64;
    HEADER_BYTES
        + match message {
            Message::Raft(raft::Message::Append { entries, .. }) => {
                entries.iter().map(raft::Entry::bytes).sum()
            }
            Message::Raft(raft::Message::Snapshot { chunk, .. }) => chunk.data.len(),
            Message::Forward(envelopes) => envelopes.iter().map(|envelope| envelope.len()).sum(),
            Message::Shards(messages) => messages.bytes(),
            _ => 0,
        }
}

/// Checks that the real log and transport would take the effects of a step. Worlds without sizes
/// have the true limits.
pub fn check_limits(sizes: Option<&Sizes>, step: &Step<'_, Node>) -> Result<(), Violation> {
    let limit = |bytes| sizes.map_or(bytes, |sizes| sizes.scaled(bytes));
    let check = |what: &str, found: usize, most: usize| {
        if found <= most {
            return Ok(());
        }
        let sentence = format!("expected at most {most} {what}, found {found} at {}", step.node);
        Err(Violation::new(LIMITS, [step.node], sentence))
    };
    let mut sent: Vec<(NodeId, usize)> = Vec::new();
    for effect in step.effects {
        // Only what comes near a limit is worth encoding.
        match effect {
            Effect::Write { write: write @ Write::Raft(raft::Write::Append(entries)), .. }
                if entries.iter().map(raft::Entry::bytes).sum::<usize>() > limit(WRITE_BYTES_MAX) / 2 =>
            {
                check("bytes in a record of the log", write.to_record().len(), limit(WRITE_BYTES_MAX))?;
            }
            Effect::Send { to, message, .. } => {
                let bytes = message_bytes(message);
                sent.push((*to, bytes));
                if bytes > limit(MESSAGE_BYTES_MAX) / 2 {
                    let mut frame = BytesMut::new();
                    message.encode(&mut frame);
                    check("bytes in a frame", frame.len(), limit(MESSAGE_BYTES_MAX))?;
                }
            }
            _ => {}
        }
    }
    // A full queue drops messages. What not even an empty one holds is dropped at every attempt.
    sent.sort_unstable();
    for burst in sent.chunk_by(|one, other| one.0 == other.0) {
        check("messages to one peer at once", burst.len(), SEND_QUEUE_MESSAGES_MAX)?;
        let bytes = burst.iter().map(|(_, bytes)| bytes).sum();
        check("bytes to one peer at once", bytes, limit(SEND_QUEUE_BYTES_MAX))?;
    }
    Ok(())
}
