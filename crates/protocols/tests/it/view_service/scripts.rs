//! Golden scripts. n1 is the view service, and the servers are n2 and the following.
//!
//! Beside the common language:
//!
//! - `run 600ms`: time passes and messages arrive, but those on cut links. Messages by which servers
//!   say that they are up, and their answers, are left out.
//! - `fill n2 41`: a client makes so many updates, of which nothing is shown.

use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::NodeId;
use synod_protocols::replication::view_service::*;

use crate::steered::{Outcome, Script, Stage, World, node, run_all};

struct Group {
    config: Config,
    history: invariants::History,
}

impl Default for Group {
    fn default() -> Self {
        let arrangement = Arrangement::PrimaryBackup { synchronous: true };
        Group { config: Config::new(arrangement, []), history: invariants::History::default() }
    }
}

fn is_worth_a_line(message: &Message) -> bool {
    !matches!(message, Message::Alive { restarted: false, .. } | Message::View { at: Some(_), .. })
}

/// Delivers everything until nothing is in flight, and tells what happens.
fn settle(world: &mut World<Group>, out: &mut String) -> Outcome<()> {
    while !world.network.is_empty() {
        let message = world.network.remove(0);
        if is_worth_a_line(&message.message) {
            let (kind, text) = world.environment.stage.message(&message.message);
            let end = if world.connects(message.from, message.to) { "▶" } else { "✕" };
            let line = format!("{} ─{kind}─{end} {}  {text}", message.from, message.to);
            writeln!(out, "{}", line.trim_end())?;
        }
        world.receive(message);
        for line in world.environment.lines.iter_mut().flat_map(|lines| lines.drain(..)) {
            writeln!(out, "    {line}")?;
        }
    }
    Ok(())
}

impl Stage for Group {
    type Machine = Node;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `primary-backup servers=3`, or `chain servers=3`; with `acknowledge=at-once`,
    /// `reads=everywhere`, `lease=none`, `retained=10`.
    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, Node)>>> {
        let reads = match args.take_key("reads") {
            None => Reads::Tail,
            Some("everywhere") => Reads::Everywhere,
            Some("unchecked") => Reads::Unchecked,
            Some(other) => return Err(format!("no such reads: {other}").into()),
        };
        let arrangement = match name {
            "primary-backup" => {
                let synchronous = args.take_key("acknowledge") != Some("at-once");
                Arrangement::PrimaryBackup { synchronous }
            }
            "chain" => Arrangement::Chain { reads },
            _ => return Ok(None),
        };
        let servers: u64 = args.take_key("servers").map_or(Ok(3), str::parse)?;
        self.config = Config::new(arrangement, (2..servers + 2).map(NodeId));
        if args.take_key("lease") == Some("none") {
            self.config.lease = None;
        }
        if let Some(retained) = args.take_key("retained") {
            self.config.retained_max = retained.parse()?;
        }
        Ok(Some((1..servers + 2).map(NodeId).map(|node| (node, self.again(node))).collect()))
    }

    /// The first view has begun, and all servers are in step.
    fn founded(world: &mut World<Self>) -> Outcome<()> {
        settle(world, &mut String::new())?;
        world.sent = 0;
        Ok(())
    }

    fn again(&mut self, node: NodeId) -> Node {
        Node::new(node, self.config.clone())
    }

    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        match name {
            "run" => {
                let time = args.next_pos().and_then(|text| text.strip_suffix("ms")).ok_or("expected ms")?;
                let end = world.now + Duration::from_millis(time.parse()?);
                settle(world, out)?;
                while let Some((_, id, timer)) = world.next_timer().filter(|(at, ..)| *at <= end) {
                    world.fire(id, timer);
                    settle(world, out)?;
                }
                world.now = end;
            }
            "fill" => {
                let (id, count) = (node(args)?, args.next_pos().ok_or("expected a number")?.parse()?);
                for value in 1..=count {
                    world.command(id, Command::Write(Key('x'), value));
                    settle(world, &mut String::new())?;
                }
                world.environment.lines.iter_mut().for_each(Vec::clear);
                world.sent = 0;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// `write n2 x 10`, `read n2 x`.
    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        let key = Key(args.next_pos().and_then(|text| text.chars().next()).ok_or("expected a key")?);
        match name {
            "read" => Ok(Command::Read(key)),
            "write" => Ok(Command::Write(key, args.next_pos().ok_or("expected a value")?.parse()?)),
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn timer(&mut self, _: &str) -> Outcome<Tick> {
        Ok(Tick)
    }

    fn message(&self, message: &Message) -> (String, String) {
        let (kind, text) = (message.kind().to_owned(), format!("{message:?}"));
        let rest = text.strip_prefix(&kind).map_or(text.clone(), |rest| rest.trim().to_owned());
        (kind, rest)
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Event) -> String {
        format!("{event:?}")
    }

    fn status(&self, node: &Node) -> String {
        let Some(server) = node.server() else { return format!("view {:?}", node.view()) };
        let place = match server.place() {
            None => "has no part",
            Some(place) if place.upstream.is_none() => "first",
            Some(place) if place.answers => "last",
            Some(_) => "follows",
        };
        let log = server.log();
        let registers: Vec<String> =
            log.registers().iter().map(|(key, value)| format!("{key:?}={value}")).collect();
        let (number, last, committed) = (server.view().number, log.last(), log.committed());
        format!("in view {number} {place}, lsn {last:?}, committed {committed:?}: {}", registers.join(" "))
    }

    fn seen(&mut self, _: NodeId, event: &Event) -> Result<(), String> {
        let Event::Committed(update) = event;
        self.history.committed(update).map_err(|error| error.to_string())
    }

    fn check(&mut self, machines: &std::collections::BTreeMap<NodeId, &Node>) -> Result<(), String> {
        let nodes = machines.iter().map(|(id, node)| (*id, *node));
        invariants::update_propagation(nodes).map_err(|error| error.to_string())
    }
}

#[test]
fn primary_and_backups() {
    run_all::<Script<Group>>("view_service/primary_backup", 5);
}

#[test]
fn chains() {
    run_all::<Script<Group>>("view_service/chain", 5);
}
