//! Measures lookups while nodes join and fail all the time (Stoica et al. 2001, section 6.5).

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{NodeId, RequestId};
use synod_protocols::routing::chord::keyed::{Chord, Command, Key, Reply};
use synod_protocols::routing::chord::*;
use synod_sim::{Delay, Odds, Stream};

use crate::entry::*;
use crate::lean_driver::{LeanDriver, Monitor};

const PAPER: &str = "Stoica et al. 2001, section 6.5: about 3 %, or slightly worse";

/// The delay between nodes in a wide area.
const DELAY: Delay = Delay::micros(10_000, 90_000);
const ANSWER_TIMEOUT: Duration = ms(500);
/// The number of members that a joining node knows.
const CONTACTS: usize = 8;

pub(super) const CHURN: Experiment = Experiment {
    name: "chord-churn",
    sentence: "Lookups while nodes join and fail all the time. In the paper a lookup fails as soon as it meets a failed node; here it goes on. Uses the lean driver instead of the simulator.",
    parameters: parameters![
        /// Nodes at the beginning (N).
        integer("nodes", 500, 10..=2_000),
        /// Nodes that join per second; as many fail (R).
        number("rate", 0.1, 0.0..=10.0),
        /// Successors that a node knows (r).
        integer("successors", 20, 1..=64),
        /// Time between two rounds of stabilization, in which each finger is looked up once.
        duration("stabilize", secs(30), secs(1)..=secs(3_600)),
        /// Rounds of stabilization in a run.
        integer("rounds", 40, 1..=10_000),
        /// Lookups in a run.
        integer("lookups", 10_000, 1..=10_000_000),
    ],
    runs: 2,
    rows: &[Row {
        settings: &[("rounds", "*"), ("lookups", "*")],
        expected: &[Expected::is("lookups that meet a failure", 0.03, Tolerance::AtLeast, PAPER)],
    }],
    run: measure,
};

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let runs = trial.collect(|run, draw| Churn::draw(trial.settings, draw).run(trial.seed_of(run)));
    let all = |count: fn(&Lookups) -> u64| runs.iter().map(count).sum::<u64>();
    let mean = |value: fn(&Lookups) -> u64| -> Sample {
        runs.iter().map(|run| value(run) as f64 / run.found.max(1) as f64).collect()
    };
    let lookups = all(|run| run.found + run.lost);
    Ok(vec![
        Measured::share("lookups that meet a failure", all(|run| run.disturbed + run.lost), lookups),
        Measured::share("lookups that fail", all(|run| run.wrong + run.lost), lookups),
        mean(|run| run.hops).mean_as("mean path"),
        mean(|run| run.timeouts).mean_as("timeouts a lookup"),
        Measured::exact("lookups", lookups as f64),
    ])
}

/// A ring, and all that will happen to it.
struct Churn {
    nodes: Vec<Chord>,
    joins: Vec<(NodeId, Duration)>,
    failures: BTreeMap<NodeId, Duration>,
    lookups: Vec<(NodeId, Duration, Identifier)>,
    end: Duration,
}

impl Churn {
    fn draw(settings: &Settings, draw: &mut Stream) -> Self {
        let (count, successors) = (settings.integer("nodes"), settings.integer("successors") as usize);
        let round = settings.duration("stabilize");
        // The number of fingers beyond the first successor.
        let fingers = (count as f64).log2().ceil() as u32;
        let config = Config {
            ring: Ring::of_bits(64),
            successors,
            stabilize_every: round,
            fix_finger_every: round / fingers.max(1),
            answer_timeout: ANSWER_TIMEOUT,
            retry_after: ANSWER_TIMEOUT,
            ..Config::default()
        };
        let mut peer = |node| Peer { id: Identifier(draw.bits()), node: NodeId(node) };
        let founders: Vec<Peer> = (1..=count).map(&mut peer).collect();
        let founder = |peer: &Peer| {
            Chord::new(peer.node, Config { id: peer.id, founders: founders.clone(), ..config.clone() })
        };
        let mut nodes: Vec<Chord> = founders.iter().map(founder).collect();

        // Nodes come and go from the first round on. Lookups begin in the steady state.
        let rounds = settings.integer("rounds") as u32;
        let (begin, settled) = (round, round * 4);
        let end = settled + round * rounds;
        let changes = settings.number("rate") * 2.0;
        let pause = if changes > 0.0 { Duration::from_secs_f64(1.0 / changes) } else { end };
        let pause = Delay::Exponential { least: Duration::ZERO, mean: pause, most: end };
        let spacing = (end - settled) / settings.integer("lookups") as u32;
        let mut alive = founders;
        let (mut joins, mut failures, mut lookups) = (Vec::new(), BTreeMap::new(), Vec::new());
        let (mut change, mut lookup) = (begin + pause.draw(draw.bits()), settled);
        while change.min(lookup) < end {
            if lookup <= change {
                lookups.push((draw.pick(&alive).node, lookup, Identifier(draw.bits())));
                lookup += spacing;
                continue;
            }
            if draw.below(2) == 0 {
                let joining = Peer { id: Identifier(draw.bits()), node: NodeId(nodes.len() as u64 + 1) };
                let contacts = (0..CONTACTS).map(|_| *draw.pick(&alive)).collect();
                nodes.push(Chord::new(joining.node, Config { id: joining.id, contacts, ..config.clone() }));
                joins.push((joining.node, change));
                alive.push(joining);
            } else if alive.len() > 2 {
                let failing = alive.swap_remove(draw.below(alive.len() as u64) as usize);
                failures.insert(failing.node, change);
            }
            change += pause.draw(draw.bits());
        }
        Churn { nodes, joins, failures, lookups, end }
    }

    fn run(self, seed: u64) -> Lookups {
        let mut found = Lookups { failures: self.failures, ..Lookups::default() };
        found.ids = self.nodes.iter().map(|node| node.me().id).collect();
        let mut ring = LeanDriver::new(seed, self.nodes, DELAY, Odds::NEVER);
        for (node, at) in self.joins {
            ring.start_later(node, at);
        }
        for (node, at) in &found.failures {
            ring.crash(*node, *at);
        }
        for (number, (node, at, key)) in self.lookups.into_iter().enumerate() {
            let command = Command::Lookup { key: Key::At(key), manner: LookupMode::Iterative };
            ring.request(node, at, RequestId(number as u64), command);
        }
        ring.start(&mut found);
        ring.run(self.end, &mut found);
        found
    }
}

/// The results of lookups.
#[derive(Debug, Default)]
struct Lookups {
    /// The identifiers of all nodes, in order of their numbers.
    ids: Vec<Identifier>,
    /// When nodes fail.
    failures: BTreeMap<NodeId, Duration>,
    /// The nodes that have joined, also if they have failed since.
    members: BTreeMap<Identifier, NodeId>,
    found: u64,
    /// Lookups without a result.
    lost: u64,
    /// Lookups that named another node than the owner.
    wrong: u64,
    /// Lookups that contacted a failed node, or named another node than the owner.
    disturbed: u64,
    hops: u64,
    timeouts: u64,
}

impl Lookups {
    /// The first living member at or after a key.
    fn owner(&self, now: Duration, key: Identifier) -> Option<NodeId> {
        let lives = |node: &NodeId| self.failures.get(node).is_none_or(|fails| now < *fails);
        let round = self.members.range(key..).chain(self.members.range(..key));
        round.map(|(_, node)| *node).find(lives)
    }

    fn judge(&mut self, now: Duration, found: &Found) {
        let is_wrong = self.owner(now, found.key) != Some(found.owner.node);
        self.found += 1;
        self.wrong += u64::from(is_wrong);
        self.disturbed += u64::from(is_wrong || found.timeouts > 0);
        self.hops += u64::from(found.hops);
        self.timeouts += u64::from(found.timeouts);
    }
}

impl Monitor<Chord> for Lookups {
    fn told(&mut self, _: Duration, node: NodeId, event: &Event) {
        if *event == Event::Joined {
            self.members.insert(self.ids[node.0 as usize - 1], node);
        }
    }

    fn replied(&mut self, now: Duration, _: NodeId, _: RequestId, reply: &Reply) {
        match reply {
            Reply::Found(found) => self.judge(now, found),
            // A node that has not joined yet cannot look up anything.
            Reply::NotAMember => {}
            _ => self.lost += 1,
        }
    }
}
