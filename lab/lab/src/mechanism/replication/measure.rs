//! Measures the cost of primary-backup and chain replication, and the writes that an asynchronous
//! primary loses.

use std::time::Duration;

use synod_machine::{Describe as _, Mono, NodeId};
use synod_protocols::replication::view_service::keyed::{Event, Node, Reply};
use synod_protocols::replication::view_service::*;
use synod_protocols::replication::{chain, primary_backup};
use synod_sim::manual::Cluster;
use synod_sim::{Delay, PlanError, Stream, World};

use super::machine::{command, setup};
use super::servers::Servers;
use crate::entry::*;
use crate::mechanism::shorthand::*;

parameters! {
    /// Servers (N).
    const SERVERS = integer("servers", 3, 2..=32);
}
const COST_PARAMETERS: &[Parameter] = parameters![
    SERVERS,
    /// The delay of a message (T).
    duration("delay", ms(1), micros(10)..=ms(10)),
    /// The approximate number of writes in a run.
    integer("writes", 200, 10..=100_000),
];
const CLOSE: Tolerance = Tolerance::Relative(0.01);

pub(super) const PRIMARY_BACKUP_COST: Experiment = Experiment {
    name: "primary-backup-cost",
    sentence: "The messages between servers per write and the client's wait, with one client, messages of constant delay, and disks that take no time.",
    parameters: COST_PARAMETERS,
    runs: 5,
    rows: &[row(
        &[ANY],
        &[
            Expected::of(
                MESSAGES,
                |s| primary_backup::cost::update_messages(s.integer("servers")) as f64,
                CLOSE,
                SECTION_4,
            ),
            Expected::of(
                WAIT,
                |s| primary_backup::cost::update_delays(s.integer("servers"), true) as f64,
                CLOSE,
                SECTION_4,
            ),
        ],
    )],
    run: |trial| measure_cost(trial, Arrangement::PrimaryBackup { synchronous: true }),
};

pub(super) const CHAIN_COST: Experiment = Experiment {
    name: "chain-cost",
    rows: &[row(
        &[ANY],
        &[
            Expected::of(
                MESSAGES,
                |s| chain::cost::update_messages(s.integer("servers")) as f64,
                CLOSE,
                SECTION_3,
            ),
            Expected::of(WAIT, |s| chain::cost::update_delays(s.integer("servers")) as f64, CLOSE, SECTION_3),
        ],
    )],
    run: |trial| measure_cost(trial, Arrangement::Chain { reads: Reads::Tail }),
    ..PRIMARY_BACKUP_COST
};

const MESSAGES: &str = "messages a write";
const WAIT: &str = "wait in delays";
const SECTION_3: &str = "van Renesse and Schneider 2004, section 3";
const SECTION_4: &str = "van Renesse and Schneider 2004, section 4";

/// The first view has begun by this time.
const WARM_UP: Duration = ms(100);

fn measure_cost(trial: &Trial<'_>, arrangement: Arrangement) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (servers, delay) = (settings.integer("servers"), settings.duration("delay"));
    let results = trial.collect(|run, _| {
        let mut plan = constant_delay(trial.seed_of(run), servers + 1, delay);
        plan.disk.sync = Delay::Constant(Duration::from_nanos(1));
        plan.safety = WARM_UP + delay * small(settings, "servers") * small(settings, "writes");
        let config = Config::new(arrangement, (2..servers + 2).map(NodeId));
        let mut world = World::new(plan.clone(), EnsembleSubject::new(Servers::new(config, 1, 1, delay)))?;
        world.run_until(plan.safety);
        let exercised = world.report().exercised;
        let waited = world.subject().ensemble().waited.div_duration_f64(delay);
        let written = exercised.count("client.written").max(1) as f64;
        Ok((exercised.count("replication.messages") as f64 / written, waited / written))
    });
    let results: Result<Vec<(f64, f64)>, PlanError> = results.into_iter().collect();
    let results = results.map_err(|error| error.to_string())?;
    Ok(vec![mean(MESSAGES, &results, |run| run.0), mean(WAIT, &results, |run| run.1)])
}

const MONGODB: &str = "Schultz, Avitabile and Cabral 2019: MongoDB with w:1";

pub(super) const LOST_WRITES: Experiment = Experiment {
    name: "lost-writes",
    sentence: "How many acknowledged writes are lost when the primary is killed again and again, at intervals of a Weibull distribution. The machines are \
               driven without clients' delays, and disks take no time. A primary sends its next updates when the \
               last ones are acknowledged, so it loses those of half a round trip on average. MongoDB lost less \
               with 100 ms between servers, 0.117 % (Schultz, Avitabile and Cabral 2019); the model does not \
               reproduce that figure.",
    parameters: parameters![
        /// When a write is acknowledged.
        word("acknowledge", &["at-once", "when-all-have-it"]),
        SERVERS,
        /// How long a message takes from server to server.
        duration("delay", ms(100), ms(0)..=ms(400)),
        /// Shape of the intervals between kills.
        number("shape", 1.5, 0.1..=10.0),
        /// Scale of the intervals between kills.
        duration("scale", secs(60), secs(1)..=secs(1_000_000)),
        /// How long a killed server stays away.
        duration("away", secs(10), secs(1)..=secs(1_000)),
        /// Writes per second.
        number("rate", 30.0, 1.0..=100_000.0),
        /// Simulated time of a run.
        duration("length", secs(300), secs(1)..=secs(1_000_000)),
    ],
    runs: 200,
    rows: &[
        Row {
            settings: &[],
            expected: &[Expected::is(
                "lost, %",
                0.185,
                // The formula is for one backup. The better of two lacks about a tenth less.
                Tolerance::Relative(0.2),
                "the writes of half a round trip, once in 54.2 s",
            )],
        },
        row(&[("delay", "0s")], &[Expected::is("lost, %", 0.032, Tolerance::AtMost, MONGODB)]),
        Row {
            settings: &[("acknowledge", "when-all-have-it")],
            expected: &[Expected::is("lost, %", 0.0, Tolerance::Exact, "Alsberg and Day 1976")],
        },
    ],
    run: lost_writes,
};

fn lost_writes(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let runs = trial.collect(|run, draw| {
        let mut group = Group::new(trial.settings, trial.seed_of(run));
        group.run(trial.settings, draw);
        group.settle(trial.settings)?;
        Ok([group.history.lost() as f64, group.history.acknowledgements() as f64, group.kills as f64])
    });
    let runs: Vec<[f64; 3]> = runs.into_iter().collect::<Result<_, String>>()?;
    let [acknowledged, kills] = [1, 2].map(|place| runs.iter().map(|run| run[place]).sum::<f64>());
    // Runs with more kills acknowledge fewer writes, so a mean of their shares would be too high.
    let usual = acknowledged / runs.len() as f64;
    Ok(vec![
        mean("lost, %", &runs, |run| 100.0 * run[0] / usual),
        Measured::exact("acknowledged writes", acknowledged),
        Measured::exact("kills", kills),
    ])
}

/// The kills begin this long before a run, in units of the scale of their intervals.
const INTERVALS_BEFORE: u32 = 50;
/// The most seconds that the servers get after a run to commit all that they have.
const SETTLING_MAX: u32 = 600;

/// How long a message takes between a server and the view service.
const TO_SERVICE: Duration = ms(1);
const SERVICE: NodeId = NodeId(1);

/// A group of servers whose primary is killed now and then.
struct Group {
    cluster: Cluster<Node>,
    config: Config,
    history: invariants::History,
    /// The killed servers, and when they return.
    away: Vec<(Mono, NodeId)>,
    kills: u64,
}

impl Group {
    fn new(settings: &Settings, seed: u64) -> Self {
        let mut config = config_in_full::<Node>(settings, settings.integer("servers") + 1, "").config;
        config.repeat_after += settings.duration("delay") * 4;
        let mut cluster = Cluster::new().seeded(seed);
        cluster.delay = Delay::Constant(TO_SERVICE);
        let delay = Delay::Constant(settings.duration("delay"));
        for from in &config.servers {
            cluster.delays.extend(config.servers.iter().map(|to| ((*from, *to), delay.clone())));
        }
        for node in std::iter::once(SERVICE).chain(config.servers.clone()) {
            cluster.start(node, Node::boot(&setup(config.clone()), node));
        }
        Group { cluster, config, history: invariants::History::default(), away: Vec::new(), kills: 0 }
    }

    fn run(&mut self, settings: &Settings, draw: &mut Stream) {
        let (shape, scale) = (settings.number("shape"), settings.duration("scale"));
        let (away, rate) = (settings.duration("away"), settings.number("rate"));
        let interval = |draw: &mut Stream| scale.mul_f64(exponential(draw).powf(shape.recip()).min(1e3));
        // The first view begins. The kills have gone on for long, or the first one of every run
        // would come late, and short runs would have too few.
        self.pass(secs(2));
        let (mut first_kill, before) = (Duration::ZERO, scale * INTERVALS_BEFORE);
        while first_kill < before {
            first_kill += interval(draw);
        }
        let end = self.cluster.now + settings.duration("length");
        let pause = |draw: &mut Stream| Duration::from_secs_f64(exponential(draw) / rate);
        let mut next_kill = self.cluster.now + (first_kill - before);
        let mut next_write = self.cluster.now + pause(draw);
        let mut value = 0;
        while self.cluster.now < end {
            let is_kill = next_kill < next_write;
            self.pass(next_kill.min(next_write).since(self.cluster.now));
            self.return_servers();
            if is_kill {
                next_kill = self.cluster.now + interval(draw);
                self.kill_primary(away);
            } else {
                next_write = self.cluster.now + pause(draw);
                if let Some(primary) = self.primary() {
                    value += 1;
                    self.cluster.command(primary, command(b'x', Some(value)));
                }
            }
        }
    }

    /// Lets all servers return and commit a last write, so that every acknowledged write is
    /// committed or lost.
    fn settle(&mut self, settings: &Settings) -> Result<(), String> {
        self.pass(settings.duration("away"));
        self.return_servers();
        let mut is_written = false;
        for _ in 0..SETTLING_MAX {
            self.pass(secs(1));
            let primary = self.primary().and_then(|node| Some((node, self.cluster.machine(node)?.server()?)));
            let Some((node, server)) = primary else { continue };
            if server.place().is_none() || server.view().servers.len() < self.config.servers.len() {
                continue;
            }
            if is_written && server.log().committed() == server.log().last() {
                return Ok(());
            }
            if !std::mem::replace(&mut is_written, true) {
                self.cluster.command(node, command(b'x', Some(0)));
            }
        }
        Err(format!("expected all servers back in the view within {SETTLING_MAX} s after a run, found fewer"))
    }

    /// Kills the primary, unless it is the last server.
    fn kill_primary(&mut self, away: Duration) {
        if let Some(primary) = self.primary()
            && self.cluster.machine(primary).is_some()
            && self.away.len() + 1 < self.config.servers.len()
        {
            self.cluster.crash(primary, 0);
            self.away.push((self.cluster.now + away, primary));
            self.kills += 1;
        }
    }

    fn primary(&self) -> Option<NodeId> {
        self.cluster.machine(SERVICE)?.view().servers.first().copied()
    }

    fn return_servers(&mut self) {
        let now = self.cluster.now;
        let back = self.away.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>();
        for (_, node) in back {
            self.cluster.start(node, Node::boot(&setup(self.config.clone()), node));
        }
    }

    /// Lets time pass, and records the acknowledged and committed writes.
    fn pass(&mut self, time: Duration) {
        self.cluster.run(time, |_| {});
        for (_, _, request, reply) in self.cluster.replies.drain(..) {
            if let Reply::Written(lsn) = reply {
                // Lost writes are counted at the end.
                let _ = self.history.acknowledged(lsn, request);
            }
        }
        for (_, _, event) in self.cluster.events.drain(..) {
            if let Event::Committed(update) = event {
                let _ = self.history.committed_at(update.lsn, update.request);
            }
        }
    }
}

/// Exponentially distributed with mean 1.
fn exponential(draw: &mut Stream) -> f64 {
    let share = (draw.bits() >> 11) as f64 / (1_u64 << 53) as f64;
    -(1.0 - share).ln()
}
