//! PACELC without a partition: how long reads and writes take at each level, by distance.

use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_protocols::replication::shared_memory::{Command, Config, Key, Level, Replica, cost};
use synod_sim::manual::Cluster;
use synod_sim::{Delay, Stream};

use crate::entry::*;
use crate::mechanism::shorthand::*;

/// One-way delays between the three nodes, in microseconds: n1 and n2, n1 and n3, n2 and n3. n1 is
/// the sequencer. The continents are America, Europe and Asia, about as public clouds measure them.
const DISTANCES: [(&str, [u64; 3]); 3] =
    [("rack", [50; 3]), ("region", [500; 3]), ("continents", [35_000, 75_000, 105_000])];
const LINKS: [(u64, u64); 3] = [(1, 2), (1, 3), (2, 3)];

/// The stores, by name.
const STORES: [(&str, Level, bool); 5] = [
    ("linearizable", Level::Linearizable, false),
    ("sequential", Level::Sequential, false),
    ("fast-writes", Level::Sequential, true),
    ("causal", Level::Causal, false),
    ("eventual", Level::Eventual, false),
];

const ATTIYA: &str = "Attiya and Welch 1994";

macro_rules! exactly {
    ($figure:literal, $level:expr, $fast_writes:literal, $delays:path) => {
        Expected::of(
            $figure,
            |settings| milliseconds(to_sequencer(settings) * $delays($level, $fast_writes)),
            Tolerance::Relative(0.001),
            "the algorithm's message delays",
        )
    };
}

/// Either the read or the write has to wait for a message.
const SUM: Expected = Expected::of(
    "sequential read + write [ms]",
    |settings| milliseconds(cost::sequential_bound(longest(settings))),
    Tolerance::AtLeast,
    "Lipton and Sandberg 1988: d",
);
const SUM_FAST_WRITES: Expected = Expected { figure: "fast-writes read + write [ms]", ..SUM };

const EXACT: &[Expected] = &[
    exactly!("linearizable read [ms]", Level::Linearizable, false, cost::read_delays),
    exactly!("linearizable write [ms]", Level::Linearizable, false, cost::write_delays),
    exactly!("sequential read [ms]", Level::Sequential, false, cost::read_delays),
    exactly!("sequential write [ms]", Level::Sequential, false, cost::write_delays),
    exactly!("fast-writes read [ms]", Level::Sequential, true, cost::read_delays),
    exactly!("fast-writes write [ms]", Level::Sequential, true, cost::write_delays),
    exactly!("causal read [ms]", Level::Causal, false, cost::read_delays),
    exactly!("causal write [ms]", Level::Causal, false, cost::write_delays),
    exactly!("eventual read [ms]", Level::Eventual, false, cost::read_delays),
    exactly!("eventual write [ms]", Level::Eventual, false, cost::write_delays),
    SUM,
    SUM_FAST_WRITES,
];

const BOUNDS: &[Expected] = &[
    Expected::of(
        "linearizable read [ms]",
        |settings| milliseconds(cost::linearizable_read_bound(uncertainty(settings))),
        Tolerance::AtLeast,
        ATTIYA,
    ),
    Expected::of(
        "linearizable write [ms]",
        |settings| milliseconds(cost::linearizable_write_bound(uncertainty(settings))),
        Tolerance::AtLeast,
        ATTIYA,
    ),
    SUM,
    SUM_FAST_WRITES,
];

pub(super) const PACELC: Experiment = Experiment {
    name: "pacelc",
    sentence: "The longest read and the longest write at each level, without a partition. Each of three nodes writes, reads at once, and pauses. Only machines and messages run, without the simulator.",
    parameters: parameters![
        /// Where the three nodes are.
        word("distance", &["rack", "region", "continents"]),
        /// The variation of a link's delays, as a share of its longest delay (u).
        number("uncertainty", 0.0, 0.0..=0.5),
        /// Writes of each node, and as many reads.
        integer("operations", 30, 1..=10_000),
    ],
    runs: 10,
    rows: &[
        row(&[("distance", "rack")], EXACT),
        row(&[("distance", "region")], EXACT),
        row(&[("distance", "continents")], EXACT),
        row(&[("distance", "region"), ("uncertainty", "0.5")], BOUNDS),
        row(&[("distance", "continents"), ("uncertainty", "0.5")], BOUNDS),
        row(&[ANY], BOUNDS),
    ],
    run: measure,
};

fn delays(settings: &Settings) -> [Duration; 3] {
    let distance = settings.word("distance");
    let found = DISTANCES.iter().find(|(name, _)| *name == distance);
    found.map_or([Duration::ZERO; 3], |(_, delays)| delays.map(Duration::from_micros))
}

/// The longest delay of a message (d).
fn longest(settings: &Settings) -> Duration {
    delays(settings).into_iter().max().unwrap_or_default()
}

/// The longest delay of a message to the sequencer.
fn to_sequencer(settings: &Settings) -> Duration {
    let [one, other, _] = delays(settings);
    one.max(other)
}

/// The uncertainty of delays (u).
fn uncertainty(settings: &Settings) -> Duration {
    longest(settings).mul_f64(settings.number("uncertainty"))
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let mut figures = Vec::new();
    for (name, level, fast_writes) in STORES {
        // No request times out, and no message has to be sent again.
        let never = secs(1_000_000);
        let config = Config { level, fast_writes, patience: never, exchange_every: never };
        let (mut reads, mut writes) = (Sample::default(), Sample::default());
        trial.each(
            |run, draw| operate(trial.settings, &config, trial.seed_of(run), draw),
            |_, (write, read)| {
                writes.add(milliseconds(write));
                reads.add(milliseconds(read));
            },
        );
        figures.push(Measured::exact(format!("{name} read [ms]"), reads.most()));
        figures.push(Measured::exact(format!("{name} write [ms]"), writes.most()));
        if level == Level::Sequential {
            let sum = reads.most() + writes.most();
            figures.push(Measured::exact(format!("{name} read + write [ms]"), sum));
        }
    }
    Ok(figures)
}

/// The longest write and the longest read of one run.
fn operate(settings: &Settings, config: &Config, seed: u64, draw: &mut Stream) -> (Duration, Duration) {
    let mut cluster = Cluster::new().seeded(seed);
    for ((one, other), most) in LINKS.into_iter().zip(delays(settings)) {
        let least = most.mul_f64(1.0 - settings.number("uncertainty"));
        for link in [(one, other), (other, one)] {
            cluster.delays.insert((NodeId(link.0), NodeId(link.1)), Delay::Uniform { least, most });
        }
    }
    let nodes = [1, 2, 3].map(NodeId);
    nodes.iter().for_each(|node| cluster.start(*node, Replica::new(*node, nodes, config.clone())));
    let mut longest = (Duration::ZERO, Duration::ZERO);
    for value in 1..=settings.integer("operations") {
        for node in nodes {
            longest.0 = longest.0.max(time(&mut cluster, node, Command::Write(Key(0), value)));
            longest.1 = longest.1.max(time(&mut cluster, node, Command::Read(Key(0))));
            cluster.run(draw.duration(Duration::ZERO, self::longest(settings)), |_| ());
        }
    }
    longest
}

/// How long a client waits for an answer.
fn time(cluster: &mut Cluster<Replica>, node: NodeId, command: Command) -> Duration {
    let asked: Mono = cluster.now;
    let answers = cluster.replies.len();
    cluster.command(node, command);
    while cluster.replies.len() == answers && cluster.advance() {}
    cluster.now - asked
}
