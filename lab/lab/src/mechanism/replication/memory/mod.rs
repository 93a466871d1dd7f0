//! Shared memory of several levels side by side, with the same clients. The entries
//! `consistency` and `cap` both use it.

mod ensemble;
mod history;
pub(super) mod judge;
mod side_by_side;

use std::time::Duration;

use synod_machine::Sentence;
use synod_protocols::replication::shared_memory::{Command, Config, Level};
use synod_sim::{Delay, Odds, Plan, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

pub(super) use ensemble::{Demand, Memories, Workload};

parameters! {
    /// Keys that clients read and write.
    pub(super) const KEYS = integer("keys", 2, 1..=10);
    /// How long a client pauses between two operations, at most.
    pub(super) const THINK = duration("think", ms(50), ms(0)..=secs(1));
}

/// An operation of a written scene: its time, its node and its command.
pub(super) type Step = (Duration, u64, Command);

/// A short run that is written out, for people to read.
pub(super) struct Scene {
    pub delay: Duration,
    pub faults: &'static str,
    pub steps: &'static [Step],
    pub length: Duration,
    pub exchange_every: Duration,
}

/// The workload of plans that play a scene. A drawn workload is one of 2^64.
const WRITTEN: u64 = 0;

impl Scene {
    /// Makes the plan one of this scene.
    pub(super) fn stage(&self, plan: &mut Plan) {
        plan.workload = WRITTEN;
        plan.safety = self.length;
        set_delay(plan, Delay::Constant(self.delay));
        plan.network.link_notice = None;
        plan.client = Delay::Constant(Duration::ZERO);
        set_faults(plan, self.faults);
    }
}

/// The stores and clients of a run.
pub(super) fn memories(
    plan: &Plan,
    settings: &Settings,
    scene: &'static Scene,
    config: impl Fn(Level) -> Config,
    levels: &[Level],
    demand: Demand,
) -> Memories {
    let is_written = plan.workload == WRITTEN;
    let configs = levels.iter().map(|level| {
        // A lost message is sent again before clients lose their patience.
        let patience = (plan.network.delay.most() * 100).clamp(PATIENCE.0, PATIENCE.1);
        let times =
            if is_written { (PATIENCE_WRITTEN, scene.exchange_every) } else { (patience, patience / 4) };
        Config { patience: times.0, exchange_every: times.1, ..config(*level) }
    });
    let drawn = Workload::Drawn { keys: settings.integer("keys"), think: settings.duration("think") };
    let workload = if is_written { Workload::Written(scene.steps) } else { drawn };
    Memories::new(plan.nodes, configs.collect(), workload, demand)
}

/// The shortest and the longest patience of a drawn run.
const PATIENCE: (Duration, Duration) = (ms(100), secs(1));
const PATIENCE_WRITTEN: Duration = ms(20);

/// The plans of hunts. No node crashes, since copies are in memory only.
pub(super) fn space(settings: &Settings) -> Swarm {
    Swarm {
        nodes: settings.sizes(&[2, 3, 4]),
        safety: (ms(200), ms(1_200)),
        without: Swarm::CRASHES.to_vec(),
        ..Swarm::default()
    }
}

/// For weaknesses: two nodes are enough.
pub(super) fn two_nodes(space: &mut Swarm) {
    space.nodes = vec![2];
}

/// For weaknesses that need no other fault: no message is lost, and all take equally long. So a
/// command that is left out changes nothing else, and a violation shrinks to a few operations.
pub(super) fn without_faults(plan: &mut Plan) {
    plan.faults.faults.clear();
    plan.network.fifo = false;
    (plan.network.loss, plan.network.duplication) = (Odds::NEVER, Odds::NEVER);
    (plan.network.queue_bytes_max, plan.network.bytes_per_second) = (None, None);
    set_delay(plan, Delay::Constant(ms(5)));
}

pub(super) const SCRIPT_SENTENCES: &[Sentence] = &[
    Sentence::new("command classify", "{node} gets a write in the next configuration, to find its class."),
    Sentence::turning(
        "command read * {key} & answers {value}",
        "{node} reads {key} from its own copy: {value}.",
    ),
    Sentence::new("command read * {key}", "Before it reads {key}, {node} must wait for the sequencer."),
    Sentence::turning(
        "command write * {update} & answers written",
        "{node} writes {update}, and answers at once.",
    ),
    Sentence::new(
        "command write * {update}",
        "Before it writes {update}, {node} must wait for the sequencer.",
    ),
];
