//! Cristian's and the Berkeley algorithm: scripts with wrong clocks, and extreme messages.

use std::time::Duration;

use synod_machine::{Arguments, Describe, Mono, NodeId, parse};
use synod_protocols::time_sync::berkeley::{Berkeley, Event};
use synod_protocols::time_sync::cristian::{Cristian, estimate};
use synod_protocols::time_sync::ntp::{Offset, Reading, Timestamp};

use crate::extremes::{Trial, Wire, World};
use crate::steered::{self, Outcome, Stage, boot, run_scripts};

/// Nodes whose clocks the script sets.
#[derive(Default)]
struct Clocks;
type Nodes<M> = steered::World<M, Clocks>;

/// The time of day on the wall clocks when a script begins: 13:46:40.
const BEGIN: Duration = Duration::from_secs(49_600);

/// Parses a time of day such as `10:54:28.342` or `3:25`.
fn time_of_day(text: &str) -> Outcome<Duration> {
    let parts =
        text.split(':').zip(["h", "m", "s"]).map(|(part, unit)| parse::<Duration>(&format!("{part}{unit}")));
    Ok(parts.sum::<Result<_, _>>()?)
}

/// `clocks n1="3:00" n2="3:25"`: restarts the nodes with clocks that show these times after `lead`.
fn set_clocks<M: Describe>(nodes: &mut Nodes<M>, args: &Arguments<'_>, lead: Duration) -> Outcome<String>
where
    Clocks: Stage<M>,
{
    for (node, time) in &args.0 {
        let node = parse(node.ok_or("expected node=time")?)?;
        nodes.node(node).wall_offset_nanos +=
            time_of_day(time)?.as_nanos() as i64 - (BEGIN + lead).as_nanos() as i64;
        boot(nodes, node);
    }
    Ok(String::new())
}

impl Stage<Berkeley> for Clocks {
    const NOTES: Option<&[&str]> = Some(&["berkeley.late corrections"]);
    const COMMANDS: &[&str] = &["clocks"];

    /// The clocks show the given times in the first round, if the first election succeeds.
    fn run(nodes: &mut Nodes<Berkeley>, _: &str, args: &Arguments<'_>) -> Outcome<String> {
        let config = &nodes.environment.group.config;
        set_clocks(nodes, args, config.election_timeout * 2 + config.round_trip_max)
    }
}

impl Stage<Cristian> for Clocks {
    const NOTES: Option<&[&str]> = Some(&["cristian.discarded", "cristian.strange answer"]);
    const COMMANDS: &[&str] = &["clocks", "reading"];

    /// `reading 10:54:28.342 20ms min=8ms`: the estimate from an answer after that round trip.
    fn run(nodes: &mut Nodes<Cristian>, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        if name == "clocks" {
            return set_clocks(nodes, args, Duration::ZERO);
        }
        let answer = Timestamp::since_epoch(time_of_day(&args.at::<String>(0)?)?);
        let read = estimate(answer, args.at(1)?, args.get("min")?.unwrap_or_default(), 0);
        Ok(format!("{:?}\n", Reading { time: read.time, error: Some(read.error), stratum: 2 }))
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Berkeley, Clocks>("time_sync/berkeley_scripts", 4);
    run_scripts::<Cristian, Clocks>("time_sync/cristian_scripts", 3);
}

/// Three nodes that synchronize by themselves. n2 and n3 begin 1 s and 2 s behind.
fn trial<M: Describe<Message: Wire> + Clone>(
    options: &str,
    is_done: fn(&World<M>, Mono) -> bool,
) -> Trial<M> {
    Trial {
        pace: Duration::from_secs(60),
        shown: Duration::from_secs(600),
        patience: Duration::from_secs(3_000),
        prepare: |world| {
            (1..=2).for_each(|behind| {
                world.node(NodeId(1 + behind)).wall_offset_nanos = -1_000_000_000 * behind as i64
            })
        },
        ..Trial::new(3, options, |_, _| {}, is_done)
    }
}

/// Every client has had time for a reading, and is right.
fn are_right(world: &World<Cristian>, since: Mono) -> bool {
    let is_right = |Reading { time, error, .. }| {
        // The reading is that of the last step, so it may be behind the true time.
        let off = time - Timestamp::since_epoch(synod_sim::EPOCH + world.now.since_start());
        error.is_some_and(|error| error < Duration::from_millis(20)) && off < Offset::from_seconds(0.02)
    };
    world.now > since + Duration::from_secs(300) && world.machines().all(|(_, node)| is_right(node.reading()))
}

/// Every clock has had a correction of only a few milliseconds.
fn agree(world: &World<Berkeley>, since: Mono) -> bool {
    let is_small =
        |event: &Event| matches!(event, Event::Corrected(by) if by.magnitude() < Duration::from_millis(10));
    (1..=3)
        .all(|node| world.events.iter().any(|(at, id, event)| *at > since && id.0 == node && is_small(event)))
}

// The messages of a trial take up to 4 ms.
crate::trials! { "time_sync/cristian" => cristian: trial("error=4ms", are_right); }
crate::trials! { "time_sync/berkeley" => berkeley: trial("", agree); }
