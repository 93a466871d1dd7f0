//! `synod ntp serve`: follows other servers or the local clock, and answers clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, Signals, log};
use synod_machine::NodeId;
use synod_protocols::time_sync::ntp::Event as ClockEvent;
use tracing::{info, warn};

use crate::Common;
use crate::address::{self, Server};
use crate::machine::{Config, Event, server_index};
use crate::network::Network;
use crate::query::time;

const EXAMPLES: &str = "\
Examples:
  Serve this host's clock as stratum 1:
      synod ntp serve --local

  Follow three servers, and serve their time to the network:
      synod ntp serve time1.example.com time2.example.com time3.example.com \\
          --listen 0.0.0.0:123

It keeps the corrected time to itself, and never sets the system's clock.
";

/// The answers a second that an address gets without `--rate-limit`.
const RATE_DEFAULT: u32 = 8;
/// How often the state is logged, once it is synchronized and before.
const REPORT_EVERY: Duration = Duration::from_secs(60);
const QUIET_REPORTS: u32 = 15;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The servers to follow, as HOST[:PORT][/KEY]
    #[arg(value_name = "SERVER", required_unless_present = "local", conflicts_with = "local")]
    servers: Vec<String>,
    /// Take this host's clock as the true time, and serve it as stratum 1
    #[arg(long)]
    local: bool,
    /// How far this host's clock may be from the true time
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = error, conflicts_with = "servers")]
    local_error: Duration,
    /// Addresses to listen on; [::] includes IPv4. The standard port 123 needs privileges
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:1123", value_delimiter = ',')]
    #[arg(value_parser = address::listening)]
    listen: Vec<SocketAddr>,
    /// Time between two requests to a server, which grows fourfold while all is calm: a power of
    /// two from 250ms to 256s
    #[arg(long, value_name = "TIME", default_value = "64s", value_parser = poll)]
    poll: i8,
    /// Answers a second for each address, after a burst of 64; 0 means no limit [default: 8, but no
    /// limit for loopback addresses]
    #[arg(long, value_name = "N")]
    rate_limit: Option<u32>,
    /// Refuse clients that have no key
    #[arg(long, requires = "key_file")]
    require_key: bool,
    #[command(flatten)]
    common: Common,
}

fn error(text: &str) -> Result<Duration, String> {
    let error = Some(duration::parse(text)?).filter(|error| *error < Duration::from_secs(1));
    error.ok_or_else(|| "expected less than 1s, or no client would follow".to_owned())
}

/// Parses a poll interval into its exponent.
fn poll(text: &str) -> Result<i8, String> {
    let seconds = duration::parse(text)?.as_secs_f64();
    let exponent = (-2..=8).find(|exponent| 2_f64.powi(i32::from(*exponent)) == seconds);
    exponent.ok_or_else(|| "expected 250ms, 500ms, 1s, 2s, 4s and so on up to 256s".to_owned())
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let Arguments { servers, local_error, listen, poll, rate_limit, require_key, common, .. } = arguments;

    let (mut signals, keys) = (Signals::listen()?, common.keys()?);
    let mut servers = address::servers(&servers, common.key_id, &keys)?;
    address::resolve(&mut servers, false)?;
    let mut config =
        Config { poll, error_max: common.max_error, requires_key: require_key, ..Config::default() };
    let interval = Duration::from_secs(1).checked_div(rate_limit.unwrap_or(RATE_DEFAULT));
    config.rate_limit = interval.map(|interval| (interval, rate_limit.is_none()));
    let (sockets, addresses): (Vec<_>, Vec<_>) = address::listen(&listen)?.into_iter().unzip();
    let recording = common.recording("server", &servers)?;
    let network = Network::start(config, (&servers, keys), sockets, local_error, recording)?;
    log::print(&format!(
        "Serving the time on {}{}.\nTry it: synod ntp query {}\n",
        addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", "),
        if servers.is_empty() { ", from this host's clock" } else { ", as soon as the servers agree" },
        reachable(addresses[0])
    ))?;
    network.find(&servers)?;
    let mut reports = tokio::time::interval_at(tokio::time::Instant::now() + REPORT_EVERY, REPORT_EVERY);
    reports.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut quiet = 0;
    loop {
        tokio::select! {
            () = network.turn() => {}
            () = signals.next() => break,
            _ = reports.tick() => {
                quiet += 1;
                let is_lost = !servers.is_empty() && !network.state().stepper.machine().is_following();
                if is_lost {
                    warn!("too few servers answer and agree; `synod ntp query` shows what each of them says");
                }
                if quiet % QUIET_REPORTS == 1 {
                    report(&network);
                }
            }
        }
        let events = std::mem::take(&mut network.state().events);
        events.into_iter().for_each(|event| tell(event, &servers, &network));
    }
    report(&network);
    network.state().finish().map(|()| Exit::Fine)
}

fn reachable(address: SocketAddr) -> String {
    if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() }
}

fn tell(event: Event, servers: &[Server], network: &Network) {
    let name = |node: NodeId| server_index(node).map_or("", |index| &servers[index].name);
    match event {
        Event::Clock(ClockEvent::Follows(server)) => {
            info!(
                "following {}, at stratum {}",
                name(server),
                network.state().stepper.machine().reading().stratum
            );
        }
        Event::Clock(ClockEvent::Stepped(offset)) => {
            let direction = if offset.seconds() < 0.0 { "back" } else { "forward" };
            info!("stepped the served time {direction} by {}", time(offset.seconds()));
        }
        Event::Clock(ClockEvent::Holdover) => {
            warn!("too few servers answer and agree; the stated error grows meanwhile");
        }
        Event::Clock(ClockEvent::Panicked(offset)) => {
            warn!(
                "only one server has a vote, and it is {} away; steps of more than 1,000 s in all need a second one",
                time(offset.seconds())
            );
        }
        Event::Server(server, Some(problem)) => warn!("{} {problem}", name(server)),
        Event::Server(server, None) => info!("{} gives the time", name(server)),
        Event::Outvoted(server, true) => {
            warn!(
                "{} contradicts other servers or the served time, and has no vote until others agree with it; \
                 if they are gone for good, restart without them",
                name(server)
            );
        }
        Event::Outvoted(server, false) => info!("{} agrees with the others again", name(server)),
        Event::Leap => info!("synchronizing anew, because a leap second was announced"),
        Event::Jump => warn!("synchronizing anew, because the host was suspended or its clock was set"),
    }
}

fn report(network: &Network) {
    let reading = network.state().stepper.machine().reading();
    let state = match reading.error {
        Some(error) => format!("stratum {}, error at most {}", reading.stratum, time(error.as_secs_f64())),
        None => "not synchronized".to_owned(),
    };
    let counters: BTreeMap<_, _> = network.state().counters().collect();
    let counters: String = counters.iter().map(|(name, count)| format!("; {name}: {count}")).collect();
    info!("{state}{counters}");
}
