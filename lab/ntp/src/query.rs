//! `synod ntp query`: asks servers for the time, and explains the verdict.

use std::io::{self, Write};
use std::time::Duration;

use serde_json::json;
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure};

use crate::Common;
use crate::address::{self, Server};
use crate::machine::Config;
use crate::machine::upstream::{Problem, Upstream};
use crate::machine::verdict::{Opinion, Status, Verdict};
use crate::network::Network;

const EXAMPLES: &str = "\
Examples:
  synod ntp query time1.example.com time2.example.com time3.example.com
  synod ntp query 127.0.0.1:1123 --key-file chrony.keys --key-id 1

The exit code is 0 if a majority of the servers agree, 1 if those that
answer do not, 2 if too few answer, and 69 if none gives the time.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The servers, as HOST[:PORT][/KEY]. Three or more can outvote a wrong one
    #[arg(required = true, value_name = "SERVER")]
    servers: Vec<String>,
    /// Number of requests to each server, of which the fastest counts
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=8))]
    samples: u32,
    /// Time between two requests to a server. Some public servers want 2s
    #[arg(long, value_name = "TIME", default_value = "250ms", value_parser = short_time)]
    interval: Duration,
    /// How long to wait for an answer
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = short_time)]
    timeout: Duration,
    /// Print the result as JSON, with times in seconds
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    common: Common,
}

fn short_time(text: &str) -> Result<Duration, String> {
    let is_short = |time: &Duration| (Duration::from_millis(1)..=Duration::from_secs(60)).contains(time);
    Some(duration::parse(text)?).filter(is_short).ok_or_else(|| "expected a time from 1ms to 1m".to_owned())
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let Arguments { servers, samples, interval, timeout, json, common } = arguments;
    let keys = common.keys()?;
    let mut servers = address::servers(&servers, common.key_id, &keys)?;
    address::resolve(&mut servers, true)?;
    let error_max = common.max_error;
    let config = Config { query: Some((samples, interval)), timeout, error_max, ..Config::default() };
    let recording = common.recording("query", &servers)?;
    let network = Network::start(config, (&servers, keys), Vec::new(), Duration::ZERO, recording)?;
    while network.state().stepper.machine().verdict().is_none() {
        network.turn().await;
        network.state().events.clear();
    }
    let mut state = network.state();
    state.finish()?;
    let node = state.stepper.machine();
    let report = Report {
        servers: &servers,
        upstreams: node.servers(),
        verdict: node.verdict().expect("it has ended"),
    };
    let out = &mut io::stdout().lock();
    if json { writeln!(out, "{:#}", report.json()) } else { report.write(out) }?;
    Ok(report.exit())
}

struct Report<'a> {
    servers: &'a [Server],
    upstreams: &'a [Upstream],
    verdict: &'a Verdict,
}

impl Report<'_> {
    fn rows(&self) -> impl Iterator<Item = (&Server, Result<&Opinion, Problem>)> {
        let opinions = self.verdict.servers.iter().zip(self.upstreams);
        let results = opinions
            .map(|(opinion, server)| opinion.as_ref().ok_or(server.problem.unwrap_or(Problem::Silent)));
        self.servers.iter().zip(results)
    }

    fn count(&self, statuses: &[Status]) -> usize {
        self.verdict.servers.iter().flatten().filter(|opinion| statuses.contains(&opinion.status)).count()
    }

    fn agreeing(&self) -> usize {
        self.count(&[Status::Survivor, Status::Outlier])
    }

    fn exit(&self) -> Exit {
        match self.verdict.time {
            Some(_) if 2 * self.agreeing() > self.servers.len() => Exit::Fine,
            Some(_) => Exit::Partial,
            None if self.count(&[Status::Undecided]) > 0 => Exit::Bad,
            None => Exit::Unreachable,
        }
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let width = self.servers.iter().map(|server| server.name.chars().count()).max().unwrap_or(0).max(6);
        let mut line = |[name, stratum, offset, error, delay, verdict]: [&str; 6]| {
            writeln!(out, "{name:width$}  {stratum:>7}  {offset:>12}  {error:>11}  {delay:>10}  {verdict}")
        };
        line(["SERVER", "STRATUM", "OFFSET", "ERROR", "ROUND TRIP", "VERDICT"])?;
        for (server, result) in self.rows() {
            match result {
                Ok(opinion @ Opinion { candidate, delay, .. }) => {
                    let sign = if candidate.offset < 0.0 { '-' } else { '+' };
                    let offset = format!("{sign}{}", time(candidate.offset));
                    let (stratum, error) =
                        (candidate.stratum.to_string(), format!("±{}", time(candidate.distance)));
                    line([&server.name, &stratum, &offset, &error, &time(*delay), &self.explain(opinion)])?;
                }
                Err(problem) => line([&server.name, "-", "-", "-", "-", &problem.to_string()])?,
            }
        }
        writeln!(out, "\n{}", self.conclusion())
    }

    fn explain(&self, Opinion { candidate, status, .. }: &Opinion) -> String {
        match status {
            Status::Survivor if self.agreeing() == 1 => "is used".to_owned(),
            Status::Survivor => "agrees".to_owned(),
            Status::Outlier => "agrees, but others are closer together".to_owned(),
            Status::Falseticker => {
                let apart = candidate.offset - self.verdict.time.unwrap_or_default().0;
                let side = if apart > 0.0 { "ahead of" } else { "behind" };
                format!("is a falseticker: {} {side} the majority", time(apart))
            }
            Status::Undecided => "has no majority".to_owned(),
            Status::TooFar => "has no vote, because its error is above --max-error".to_owned(),
        }
    }

    fn conclusion(&self) -> String {
        let (agreeing, all) = (self.agreeing(), self.servers.len());
        let Some((offset, error)) = self.verdict.time else {
            return match self.exit() {
                Exit::Bad => "No majority of the servers agrees, so the time is unknown. Add more servers.",
                _ => "No server has given a usable time.",
            }
            .to_owned();
        };
        let side = if offset > 0.0 { "behind" } else { "ahead" };
        let (support, condition) = match agreeing {
            1 => ("Only one server has a vote.".to_owned(), "that server is right"),
            _ => (format!("{agreeing} of {all} servers agree."), "most of the servers with a vote are right"),
        };
        format!(
            "{support} This host's clock is {} {side}.\nThe error is at most {}, if {condition}.",
            time(offset),
            time(error)
        )
    }

    fn json(&self) -> serde_json::Value {
        let row = |(server, result): (&Server, Result<&Opinion, Problem>)| match result {
            Ok(Opinion { candidate, delay, status }) => json!({
                "server": server.name,
                "address": server.address.map(|address| address.to_string()),
                "status": match status {
                    Status::Survivor => "survivor",
                    Status::Outlier => "outlier",
                    Status::Falseticker => "falseticker",
                    Status::Undecided => "undecided",
                    Status::TooFar => "too far",
                },
                "stratum": candidate.stratum,
                "offset": candidate.offset,
                "error": candidate.distance,
                "delay": delay,
            }),
            Err(problem) => json!({
                "server": server.name,
                "address": server.address.map(|address| address.to_string()),
                "status": "no time",
                "problem": problem.to_string(),
            }),
        };
        let mut rows: Vec<_> = self.rows().map(row).collect();
        for (row, last) in rows.iter_mut().zip(self.upstreams).filter_map(|(row, it)| Some((row, it.last?))) {
            row["root_delay"] = last.root_delay.as_secs_f64().into();
            row["root_dispersion"] = last.root_dispersion.as_secs_f64().into();
            row["leap"] = last.leap.into();
        }
        let (offset, error) = self.verdict.time.unzip();
        json!({ "offset": offset, "error": error, "servers": rows })
    }
}

/// The magnitude of so many seconds, to the microsecond.
pub fn time(seconds: f64) -> String {
    match seconds.abs() {
        seconds if seconds < 1.0 => format!("{:.3} ms", seconds * 1e3),
        seconds => format!("{seconds:.3} s"),
    }
}
