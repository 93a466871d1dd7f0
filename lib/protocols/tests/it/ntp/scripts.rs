//! Scripts with drifting clocks and paths of known delay. Offsets are in milliseconds.

use std::fmt::Write as _;
use std::time::Duration;

use synod_machine::{Arguments, Input, NodeId};
use synod_protocols::time_sync::ntp::invariants::within_its_bound;
use synod_protocols::time_sync::ntp::selection::marzullo;
use synod_protocols::time_sync::ntp::*;
use synod_sim::Delay;
use synod_sim::manual::Deadline;

use super::true_time;
use crate::steered::{Outcome, Stage, World, run_scripts};

/// Nodes that the script adds one by one, each with its own servers.
#[derive(Default)]
struct Hierarchy;
type Nodes = World<Ntp, Hierarchy>;

impl Stage<Ntp> for Hierarchy {
    const COMMANDS: &[&str] = &["primary", "secondary", "path", "pass", "status", "exchange", "marzullo"];

    fn run(nodes: &mut Nodes, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        match name {
            "primary" | "secondary" => add(nodes, args, name == "primary")?,
            "path" => _ = nodes.delays.insert((args.at(0)?, args.at(1)?), Delay::Constant(args.at(2)?)),
            "pass" => return pass(nodes, args.at(0)?),
            "status" => return status(nodes),
            "exchange" => return exchange(args),
            _ => return intersection(args),
        }
        Ok(String::new())
    }
}

/// An argument such as `ahead=-90ms` in milliseconds; 0 if it is missing.
fn milliseconds(args: &Arguments<'_>, key: &str) -> Outcome<f64> {
    Ok(args.get::<String>(key)?.map_or(Ok(0.0), |text| text.trim_end_matches("ms").parse())?)
}

/// `secondary n3 n1 n2 ahead=40ms ppm=9`: starts a node with these servers and this clock.
fn add(nodes: &mut Nodes, args: &Arguments<'_>, is_primary: bool) -> Outcome<()> {
    let (id, mut config): (NodeId, _) = (args.at(0)?, Config::default());
    config.flaws.trust_anybody = args.get("selection")? == Some(false);
    let servers = (1..).map_while(|index| args.at::<NodeId>(index).ok());
    let ntp = if is_primary { Ntp::primary(id, config) } else { Ntp::secondary(id, config, servers) };
    nodes.delay = Delay::Constant(Duration::from_millis(1));
    let node = nodes.node(id);
    node.drift_ppm = args.get("ppm")?.unwrap_or(0);
    node.wall_offset_nanos = (milliseconds(args, "ahead")? * 1e6) as i64;
    node.wall_error = Duration::from_micros(10);
    nodes.start(id, ntp);
    Ok(())
}

/// Lets time pass, with polls in the middle of their range. Returns the events with their times.
fn pass(nodes: &mut Nodes, lasts: Duration) -> Outcome<String> {
    let (end, mut out) = (nodes.now + lasts, String::new());
    loop {
        for node in nodes.nodes.values_mut() {
            for (timer, Deadline { least, most, .. }) in node.timers.clone() {
                node.set_due(&timer, least + (most - least) / 2);
            }
        }
        if nodes.next_due().is_none_or(|(at, _)| at > end) {
            break;
        }
        nodes.advance();
    }
    nodes.now = end;
    // This step has no effect but that the node reads its clock.
    for id in nodes.nodes.keys().copied().collect::<Vec<_>>() {
        nodes.step(id, Input::Link { peer: id, up: true });
    }
    nodes.environment.lines = Some(Vec::new());
    for (at, id, event) in nodes.events.drain(..) {
        writeln!(out, "    {:.0} s: {id} {event:?}", at.since_start().as_secs_f64())?;
    }
    nodes.violation.take().map_or(Ok(out), |sentence| Err(sentence.into()))
}

fn status(nodes: &Nodes) -> Outcome<String> {
    let mut out = String::new();
    for (id, ntp) in nodes.machines() {
        let (reading, true_time) = (ntp.reading(), true_time(nodes.now));
        let off = reading.time - true_time;
        let follows = ntp.follows().map_or(String::new(), |server| format!(" follows {server},"));
        let verdict = match (reading.error, within_its_bound(id, &reading, true_time)) {
            (None, _) => "says that it does not know".to_owned(),
            (Some(error), Ok(())) => format!("says ±{:.3} ms", error.as_secs_f64() * 1e3),
            (Some(error), Err(_)) => format!("WRONGLY says ±{:.3} ms", error.as_secs_f64() * 1e3),
        };
        writeln!(out, "{id} stratum {},{follows} is off by {off}, {verdict}", reading.stratum)?;
    }
    Ok(out)
}

/// `exchange ahead=50ms there=10ms server=5ms back=10ms`: the calculation of one exchange.
fn exchange(args: &Arguments<'_>) -> Outcome<String> {
    let ms = |key| milliseconds(args, key);
    let (ahead, there, server, back) = (ms("ahead")?, ms("there")?, ms("server")?, ms("back")?);
    let times @ [t1, t2, t3, t4] = [0.0, there + ahead, there + server + ahead, there + server + back];
    let [origin, receive, transmit, destination] =
        times.map(|ms| Timestamp::default() + Offset::from_seconds(ms / 1e3));
    let exchange = Exchange { origin, receive, transmit, destination };
    let (offset, delay) = (exchange.offset(), exchange.delay());
    let mut out = format!("client ─T1 {t1:.3}─▶ server T2 {t2:.3}\nserver ─T3 {t3:.3}─▶ client T4 {t4:.3}\n");
    writeln!(out, "θ {offset}, δ {delay}; off by {:+.3} ms", offset.seconds() * 1e3 - ahead)?;
    Ok(out)
}

/// `marzullo 8-12 11-13`: the interval that most of these have in common.
fn intersection(args: &Arguments<'_>) -> Outcome<String> {
    let interval =
        |text: &str| Some((text.split_once('-')?.0.parse().ok()?, text.split_once('-')?.1.parse().ok()?));
    let all: Option<Vec<(f64, f64)>> = args.0.iter().map(|(_, text)| interval(text)).collect();
    let (low, high, count) = all.and_then(|all| marzullo(&all)).ok_or("expected intervals such as 8-12")?;
    Ok(format!("[{low}, {high}], {count} of {}\n", args.0.len()))
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Ntp, Hierarchy>("ntp/scripts", 5);
}
