//! The flags of `synod lab test` that shape a run. They have Maelstrom's names and units.

use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::value_parser;
use synod_cli_support::Failure;
use synod_external::{FAULTS, NODES_MAX, Setup, TOPOLOGIES, Workload, transaction_models};
use synod_sim::{Delay, Fault, parse_duration};

use crate::commands::common::invalid;

/// The usual number of nodes.
const NODES: u64 = 5;
const CLIENTS_MAX: u64 = 1_000;
const RATE_MAX: f64 = 100_000.0;
/// The longest of the times.
const TIME_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, clap::Args)]
pub struct Settings {
    /// The number of nodes, named from n1 [default: 5]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=NODES_MAX))]
    nodes: Option<u64>,
    /// The same, but named from n0, as this flag of Maelstrom does
    #[arg(long, value_name = "N", conflicts_with = "nodes", value_parser = value_parser!(u64).range(1..=NODES_MAX))]
    node_count: Option<u64>,
    /// The seconds with requests and faults [default: 10; 2]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    time_limit: Option<Duration>,
    /// The requests of all clients in a second [default: 5; 50]
    #[arg(long, value_name = "N", value_parser = rate)]
    rate: Option<f64>,
    /// The number of clients; 2n means two for each node [default: 1n, for lin-kv 2n]
    #[arg(long, value_name = "N")]
    concurrency: Option<String>,
    /// The mean delay of a message between nodes, in milliseconds [default: 0; 1 to 10]
    #[arg(long, value_name = "MS", value_parser = value_parser!(u64).range(..=60_000))]
    latency: Option<u64>,
    /// The distribution of that delay
    #[arg(long, value_name = "SHAPE", default_value = "constant", value_parser = ["constant", "uniform", "exponential"])]
    latency_dist: String,
    /// The kinds of random faults, separated by commas [default: none; all]
    #[arg(long, visible_alias = "nemesis", value_name = "KINDS", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(FAULTS.into_iter().chain(["none"])))]
    faults: Vec<String>,
    /// The mean seconds between two faults of a kind, and their mean length [default: 10; 0.3]
    #[arg(long, visible_alias = "nemesis-interval", value_name = "TIME", value_parser = seconds)]
    fault_interval: Option<Duration>,
    /// Add a fault, such as "at 1s partition n1 | n2 n3 for 0.5s"
    #[arg(long, value_name = "LINE")]
    fault: Vec<String>,
    /// The seconds between the end of the faults and the last reads [default: 10; 2]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    recovery: Option<Duration>,
    /// The share of requests that must succeed: "total", or a number from 0 to 1
    #[arg(long, value_name = "SHARE", value_parser = share)]
    availability: Option<f64>,
    /// The neighbours that `broadcast` suggests
    #[arg(long, value_name = "SHAPE", default_value = TOPOLOGIES[0], value_parser = TOPOLOGIES)]
    topology: String,
    /// The models of transactions, as in `synod check`, or read-uncommitted
    #[arg(long, value_name = "MODELS", value_delimiter = ',', default_value = "strict-serializable")]
    consistency_models: Vec<String>,
    /// The keys that transactions and `kafka` use at a time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u64).range(1..=10_000))]
    key_count: u64,
    /// The writes after which such a key is replaced
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u64).range(1..))]
    max_writes_per_key: u64,
    /// The most operations of a transaction
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u64).range(1..=1_000))]
    max_txn_length: u64,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).or_else(|| parse_duration(&format!("{text}s")));
    let is_fit = |time: &Duration| (Duration::from_millis(10)..=TIME_MAX).contains(time);
    time.filter(is_fit).ok_or(format!("expected 0.01 to {} seconds, such as 20 or 500ms", TIME_MAX.as_secs()))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| *rate == 0.0 || (0.001..=RATE_MAX).contains(rate));
    rate.ok_or(format!("expected 0, or a number from 0.001 to {RATE_MAX}"))
}

fn share(text: &str) -> Result<f64, &'static str> {
    let share = if text == "total" { Some(1.0) } else { text.parse().ok() };
    share.filter(|share| (0.0..=1.0).contains(share)).ok_or("expected `total`, or a number from 0 to 1")
}

impl Settings {
    /// The number of nodes, and whether their names begin with `n0`.
    pub fn nodes(&self) -> (u64, bool) {
        (self.nodes.or(self.node_count).unwrap_or(NODES), self.node_count.is_some())
    }

    pub fn setup(&self, workload: &'static Workload, is_simulated: bool) -> Result<Setup, Failure> {
        let (nodes, has_zero) = self.nodes();
        let usual = Setup::new(workload, is_simulated, nodes);
        let parse_fault = |line: &String| {
            let line = if has_zero { line.replace("n0", &format!("n{nodes}")) } else { line.clone() };
            line.parse::<Fault>().map_err(invalid("--fault"))
        };
        let mut setup = Setup {
            has_zero,
            gap: self
                .rate
                .filter(|rate| *rate > 0.0)
                .map_or(usual.gap, |rate| Duration::from_secs_f64(1.0 / rate)),
            length: self.time_limit.unwrap_or(usual.length),
            script: self.fault.iter().map(parse_fault).collect::<Result<_, _>>()?,
            interval: self.fault_interval.unwrap_or(usual.interval),
            recovery: self.recovery.unwrap_or(usual.recovery),
            availability: self.availability.unwrap_or_default(),
            topology: self.topology.clone(),
            models: transaction_models(&self.consistency_models).map_err(invalid("--consistency-models"))?,
            keys: self.key_count,
            writes_per_key: self.max_writes_per_key,
            transaction_length: self.max_txn_length,
            ..usual
        };
        if !self.faults.is_empty() || !self.fault.is_empty() {
            setup.faults =
                FAULTS.into_iter().map(str::to_owned).filter(|kind| self.faults.contains(kind)).collect();
        }
        if let Some(text) = &self.concurrency {
            let count = |(digits, factor): (&str, u64)| digits.parse::<u64>().ok()?.checked_mul(factor);
            let clients = count(text.strip_suffix('n').map_or((text, 1), |digits| (digits, nodes)));
            let wrong = || {
                Failure::usage(format!(
                    "--concurrency: expected 1 to {CLIENTS_MAX} clients, such as 10 or 2n, found `{text}`"
                ))
            };
            setup.clients =
                clients.filter(|clients| (1..=CLIENTS_MAX).contains(clients)).ok_or_else(wrong)?;
        }
        if self.rate == Some(0.0) {
            setup.clients = 0;
        }
        if let Some(mean) = self.latency.map(Duration::from_millis) {
            setup.timeout = setup.timeout.max(10 * mean);
            setup.latency = match self.latency_dist.as_str() {
                "uniform" => Delay::Uniform { least: Duration::ZERO, most: 2 * mean },
                "exponential" => Delay::Exponential { least: Duration::ZERO, mean, most: 20 * mean },
                _ => Delay::Constant(mean),
            };
        }
        setup.check().map_err(Failure::usage)?;
        Ok(setup)
    }
}
