//! Measures the cost of a replicated log: in the steady state, and when its leader crashes. The
//! lean driver runs both mechanisms with the same timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Describe, Kinds, NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::{self, MultiPaxos};
use synod_protocols::consensus::raft::{self, Raft};
use synod_protocols::consensus::replicated_log::{GroupConfig, ReplicatedLog, Report, Value};
use synod_sim::{Delay, Odds};

use crate::entry::*;
use crate::lean_driver::{LeanDriver, Monitor};
use crate::mechanism::shorthand::row;

/// Longer than any election takes.
pub const ELECTION_MOST: Duration = secs(600);
/// A window that never fills.
const UNLIMITED: usize = 1 << 20;

parameters! {
    /// The mechanism that keeps the log.
    const MECHANISM = word("mechanism", &["multi-paxos", "raft"]);
    /// Servers (n).
    pub const SERVERS = integer("servers", 3, 2..=31);
    /// The number of commands.
    pub const COMMANDS = integer("commands", 1_000, 10..=1_000_000);
    /// Servers, including the leader that crashes.
    pub const SERVERS_WITH_LEADER = integer("servers", 5, 3..=31);
    /// The shortest election timeout.
    pub const TIMEOUT_LEAST = duration("timeout-least", ms(150), ms(2)..=secs(60));
    /// The longest election timeout.
    pub const TIMEOUT_MOST = duration("timeout-most", ms(300), ms(2)..=secs(60));
}

/// The timeouts of a group.
#[derive(Clone, Copy)]
pub struct Timeouts {
    pub least: Duration,
    pub most: Duration,
    pub heartbeat: Duration,
}

/// A mechanism as its paper describes it.
pub trait AsPublished: ReplicatedLog + Describe {
    /// The configuration of these members.
    fn published(members: impl Iterator<Item = NodeId>, timeouts: Timeouts) -> Self::Config;

    /// A group whose nodes have not started yet.
    fn group(seed: u64, servers: u64, delay: Delay, timeouts: Timeouts) -> LeanDriver<Self> {
        let nodes = (1..=servers).map(NodeId);
        let config = Self::published(nodes.clone(), timeouts);
        LeanDriver::new(seed, nodes.map(|node| Self::boot(&config, node)), delay, Odds::NEVER)
    }
}

impl AsPublished for MultiPaxos {
    fn published(members: impl Iterator<Item = NodeId>, timeouts: Timeouts) -> Self::Config {
        let Timeouts { least: election_least, most: election_most, heartbeat } = timeouts;
        let usual = multi_paxos::Config { window: UNLIMITED as u64, ..Default::default() };
        GroupConfig::new(multi_paxos::Config { election_least, election_most, heartbeat, ..usual }, members)
    }
}

impl AsPublished for Raft {
    fn published(members: impl Iterator<Item = NodeId>, timeouts: Timeouts) -> Self::Config {
        let Timeouts { least: election_least, most: election_most, heartbeat } = timeouts;
        let usual = raft::Config { inflight_messages_max: UNLIMITED, ..Default::default() };
        let plain = raft::Config { pre_vote: false, check_quorum: false, suspicion: None, ..usual };
        GroupConfig::new(raft::Config { election_least, election_most, heartbeat, ..plain }, members)
    }
}

/// A node that leads.
pub fn leader<L: AsPublished>(group: &LeanDriver<L>) -> Option<NodeId> {
    group.machines().find(|node| node.role_letter() == 'L').and_then(L::leader)
}

/// Runs until a node other than `former` leads.
fn elect<L: AsPublished>(group: &mut LeanDriver<L>, former: Option<NodeId>) -> Result<NodeId, String> {
    let elected = |group: &LeanDriver<L>| leader(group).filter(|leader| Some(*leader) != former);
    group.run_until(group.now() + ELECTION_MOST, &mut (), &|group| elected(group).is_some());
    elected(group).ok_or_else(|| "no leader was elected".to_owned())
}

/// The messages of a stream of commands, and the times at which the leader reports them as chosen.
#[derive(Default)]
struct Traffic {
    leader: NodeId,
    sent: BTreeMap<&'static str, u64>,
    chosen: Vec<Duration>,
}

impl<L: AsPublished> Monitor<L> for Traffic {
    fn sent(&mut self, _: Duration, _: NodeId, _: NodeId, message: &L::Message) {
        *self.sent.entry(message.kind()).or_default() += 1;
    }

    fn told(&mut self, now: Duration, node: NodeId, event: &L::Event) {
        let Some(Report::Chosen(entries)) = L::report(event).filter(|_| node == self.leader) else { return };
        for entry in entries {
            if let Value::Commands(commands) = entry.value {
                self.chosen.extend(commands.iter().map(|_| now));
            }
        }
    }
}

/// The cost of commands at a stable leader.
pub struct SteadyState {
    /// The number of messages for each command, by kind.
    messages: BTreeMap<&'static str, f64>,
    /// The message delays until the leader knows that a command is chosen.
    pub delays: Sample,
}

impl SteadyState {
    /// Measures with the parameters `servers`, `commands` and `spacing`.
    pub fn measure<L: AsPublished>(trial: &Trial<'_>) -> Result<Self, String> {
        let (settings, delay) = (trial.settings, ms(10));
        let (servers, commands) = (settings.integer("servers"), settings.integer("commands") as u32);
        let timeouts = Timeouts { least: secs(1), most: secs(2), heartbeat: ms(500) };
        let mut group = L::group(trial.seed_of(0), servers, Delay::Constant(delay), timeouts);
        group.start(&mut ());
        let mut traffic = Traffic { leader: elect(&mut group, None)?, ..Traffic::default() };
        // By then, a new leader has done its first work.
        let (begin, spacing) = (group.now() + delay * 10, delay.mul_f64(settings.number("spacing")));
        group.run(begin, &mut ());
        for number in 0..commands {
            let command = L::propose(number.to_string().into());
            group.request(traffic.leader, begin + spacing * number, RequestId(number.into()), command);
            group.run(begin + spacing * (number + 1), &mut traffic);
        }
        group.run(group.now() + delay * 5, &mut traffic);
        let took = (0..).zip(&traffic.chosen).map(|(number, at)| *at - (begin + spacing * number));
        let for_each = |(kind, count)| (kind, count as f64 / f64::from(commands));
        Ok(SteadyState {
            delays: took.map(|took| took.div_duration_f64(delay)).collect(),
            messages: traffic.sent.into_iter().map(for_each).collect(),
        })
    }

    /// The number of messages of some kinds for each command.
    pub fn messages(&self, name: &str, is_counted: fn(&str) -> bool) -> Measured {
        let counted = self.messages.iter().filter(|(kind, _)| is_counted(kind));
        Measured::exact(name, counted.fold(0.0, |sum, (_, count)| sum + count))
    }
}

/// The request and the answer for each other server.
pub fn round_trip(settings: &Settings) -> f64 {
    2.0 * (settings.integer("servers") - 1) as f64
}

const SIMPLE: &str = "Lamport 2001, section 3; Ongaro and Ousterhout 2014, section 5.3";

pub(super) const STEADY: Experiment = Experiment {
    name: "replicated-log-steady-state",
    sentence: "The messages and delays of a stream of commands at a stable leader, with Multi-Paxos or Raft. \
               The lean driver runs it.",
    parameters: parameters![
        MECHANISM,
        SERVERS,
        COMMANDS,
        /// The time between commands, in message delays.
        number("spacing", 0.5, 0.001..=100.0),
    ],
    runs: 1,
    rows: &[row(
        &[("mechanism", "*"), ("servers", "*"), ("commands", "*")],
        &[
            Expected::of("requests and answers a command", round_trip, Tolerance::Relative(0.01), SIMPLE),
            Expected::is("delays until the leader knows", 2.0, Tolerance::Relative(0.01), SIMPLE),
        ],
    )],
    run: |trial| {
        let cost = match trial.settings.word("mechanism").as_str() {
            "raft" => SteadyState::measure::<Raft>(trial)?,
            _ => SteadyState::measure::<MultiPaxos>(trial)?,
        };
        Ok(vec![
            cost.messages("requests and answers a command", carries_command),
            cost.messages("other messages a command", |kind| !carries_command(kind)),
            cost.delays.mean_as("delays until the leader knows"),
            Measured::exact("commands chosen", cost.delays.len() as f64),
        ])
    },
};

/// Whether this kind of message proposes a command, or acknowledges it.
pub fn carries_command(kind: &str) -> bool {
    matches!(kind, "accept" | "accepted" | "append" | "appended")
}

/// The first of the survivors' timeouts, less the time between the last heartbeat and the crash,
/// and three delays: of that heartbeat, of the request for votes, and of the answers.
fn expected_gap(settings: &Settings) -> f64 {
    let of = |name: &str| settings.duration(name).as_secs_f64() * 1e3;
    let (least, most) = (of("timeout-least"), of("timeout-most"));
    least + (most - least) / settings.integer("servers") as f64 - of("heartbeat") / 2.0 + 3.0 * of("delay")
}

const FIRST_TIMEOUT: &str = "the mean of the least of n - 1 uniform timeouts";

pub(super) const FAILOVER: Experiment = Experiment {
    name: "replicated-log-failover",
    sentence: "The time from a leader's crash until another node leads, with Multi-Paxos or Raft at the same \
               timeouts. The crash is uniform within a heartbeat interval. The lean driver runs it.",
    parameters: parameters![
        MECHANISM,
        SERVERS_WITH_LEADER,
        /// The delay of a message.
        duration("delay", ms(1), ms(0)..=secs(10)),
        /// The interval between heartbeats.
        duration("heartbeat", ms(30), ms(1)..=secs(10)),
        TIMEOUT_LEAST,
        TIMEOUT_MOST,
    ],
    runs: 2_000,
    rows: &[row(
        &[("mechanism", "*"), ("servers", "*")],
        &[Expected::of("mean, ms", expected_gap, Tolerance::Relative(0.05), FIRST_TIMEOUT)],
    )],
    run: |trial| match trial.settings.word("mechanism").as_str() {
        "raft" => measure_failover::<Raft>(trial),
        _ => measure_failover::<MultiPaxos>(trial),
    },
};

fn measure_failover<L: AsPublished>(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let [least, most, heartbeat, delay] =
        ["timeout-least", "timeout-most", "heartbeat", "delay"].map(|name| trial.settings.duration(name));
    if least > most || heartbeat >= least {
        return Err("expected a range of timeouts, and a heartbeat shorter than all of them".to_owned());
    }
    let (servers, timeouts) = (trial.settings.integer("servers"), Timeouts { least, most, heartbeat });
    let gaps = trial.collect(|run, stream| {
        let mut group = L::group(trial.seed_of(run), servers, Delay::Constant(delay), timeouts);
        group.start(&mut ());
        elect(&mut group, None)?;
        // By then all nodes follow one leader, even if the first one was deposed.
        let crash = group.now() + most * 5 + stream.duration(Duration::ZERO, heartbeat);
        group.run(crash, &mut ());
        let former = leader(&group).ok_or("no node leads")?;
        group.crash(former, crash);
        elect(&mut group, Some(former))?;
        Ok((group.now() - crash).as_secs_f64() * 1e3)
    });
    let mut sample = gaps.into_iter().collect::<Result<Sample, String>>()?;
    Ok(vec![
        sample.mean_as("mean, ms"),
        sample.quantile_as("p50, ms", 0.5),
        sample.quantile_as("p99, ms", 0.99),
        Measured::exact("longest, ms", sample.most()),
    ])
}
