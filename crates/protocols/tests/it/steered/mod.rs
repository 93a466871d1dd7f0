//! A few machines steered by hand, in words: the language of the golden scripts.
//!
//! A test says by [`Stage`] how its machines are made, and how its commands, messages and answers
//! read. [`Script`] brings the commands for what every mechanism has:
//!
//! - `deliver`, `drop`, `copy`: all messages in flight, or those that `from=n1`, `to=n2`,
//!   `kind=vote` and `count=1` name; with `order=last` the latest first.
//! - `cut n1 n2`, `isolate n1`, `heal`; `link n1 n2 down`: n1 is told that its connection is down.
//! - `crash n1`, with `keep=1` for a write that was not durable; `wipe n1`, `restart n1`, `sync n1`,
//!   `work n1`.
//! - `fire n1 TIMER`; `pass 5s`: time passes, and timers fire; `wait 5s`: none does; `wall n1 -5s`:
//!   its wall clock is off.
//! - `run 5s`: time passes, timers fire, and messages arrive at once.
//! - `choose 1`: the next choice of a machine.
//! - `status`, `sent`, `totals`.
//!
//! `sync=manual`, `work=manual` and `writes=shown` can be added to any line, and hold from there on.
//!
//! An arrow is a message at its receipt: `n1 ─grant─▶ n2`; `✕` is one that was lost. Lines without
//! an arrow are what a node tells its client or its embedder.
#![allow(dead_code)] // Each test takes what it needs.

pub mod chance;
mod described;

pub use described::{Described, Extras, configured, run_for};

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::{ArgumentConsumer, Command as Line};
use synod_machine::*;
use synod_sim::EPOCH;
use synod_sim::manual::{Cluster, Environment, InFlight, Node};

pub type Outcome<T> = Result<T, Box<dyn Error>>;

/// Messages delivered by one command; what needs more does not end.
const DELIVERIES_MAX: usize = 400;

/// What the wall clocks of scripts show at the beginning: a round number of seconds after the epoch.
const WALL_START: Duration = Duration::from_secs(1_000_000);

/// How a mechanism is staged.
pub trait Stage: Default {
    type Machine: Machine;

    /// The notes that are worth a line. All, if there is no list.
    const NOTES: Option<&'static [&'static str]> = None;

    /// Makes the machines that a line asks for.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Self::Machine)>>>;
    /// The machine of a node that comes back with nothing but its disk.
    fn again(&mut self, node: NodeId) -> Self::Machine;
    /// Reads a client's command.
    fn command(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<<Self::Machine as Machine>::Command>;
    /// A node has lost its disk.
    fn wiped(&mut self, _: NodeId) {}
    /// Reads a timer's name, if it differs from the timer's `Debug` text.
    fn timer(&mut self, text: &str) -> Outcome<<Self::Machine as Machine>::Timer> {
        Err(format!("no timer {text} is armed").into())
    }
    /// A message: its kind, and what it says.
    fn message(&self, message: &<Self::Machine as Machine>::Message) -> (String, String) {
        short_words(message)
    }
    /// A reply, or nothing if it is not worth a line.
    fn reply(&self, reply: &<Self::Machine as Machine>::Reply) -> String {
        format!("{reply:?}")
    }
    /// An event, or nothing if it is not worth a line.
    fn event(&self, event: &<Self::Machine as Machine>::Event) -> String {
        format!("{event:?}")
    }
    fn status(&self, machine: &Self::Machine) -> String;
    /// What an event violates, if it does.
    fn seen(&mut self, node: NodeId, event: &<Self::Machine as Machine>::Event) -> Result<(), String> {
        let _ = (node, event);
        Ok(())
    }
    /// What an answer violates, if it does.
    fn replied(&mut self, node: NodeId, reply: &<Self::Machine as Machine>::Reply) -> Result<(), String> {
        let _ = (node, reply);
        Ok(())
    }
    /// Invariants over the machines that are up, after every step.
    fn check(&mut self, machines: &BTreeMap<NodeId, &Self::Machine>) -> Result<(), String> {
        let _ = machines;
        Ok(())
    }

    /// An event that reads differently with the state of its machine.
    fn event_of(&self, machine: &Self::Machine, event: &<Self::Machine as Machine>::Event) -> String {
        let _ = machine;
        self.event(event)
    }
    fn write(&self, write: &<Self::Machine as Machine>::Write) -> String {
        format!("{write:?}")
    }
    /// Does a job of a node's machine.
    fn work(
        &mut self,
        node: NodeId,
        job: <Self::Machine as Machine>::Job,
    ) -> Option<<Self::Machine as Machine>::Done> {
        let _ = (node, job);
        None
    }
    /// Called when all machines of a founding line have started.
    fn founded(world: &mut World<Self>) -> Outcome<()> {
        let _ = world;
        Ok(())
    }
    /// Carries out a command of this mechanism that is none of a client. Returns whether it was one.
    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        let _ = (world, name, args, out);
        Ok(false)
    }
}

/// The machines of a stage.
pub type World<S> = Cluster<<S as Stage>::Machine, Staged<S>>;
type MessageOf<S> = InFlight<<<S as Stage>::Machine as Machine>::Message>;

/// A stage as the environment of its machines.
#[derive(Default)]
pub struct Staged<S> {
    pub stage: S,
    /// What happened since it was last read, a line each. None in runs that nobody reads.
    pub lines: Option<Vec<String>>,
    shows_writes: bool,
    pub written: u64,
    /// Writes that a message or a reply waited for.
    pub forced: BTreeSet<(NodeId, Ticket)>,
    /// Violations that were told. An invariant may be broken at each step from then on.
    violations: BTreeSet<String>,
}

impl<S: Stage> Staged<S> {
    fn tell(&mut self, text: impl FnOnce(&S) -> String) {
        if let Some(lines) = &mut self.lines {
            lines.extend(Some(text(&self.stage)).filter(|text| !text.is_empty()));
        }
    }

    fn judge(&mut self, verdict: Result<(), String>) -> Result<(), String> {
        verdict.inspect_err(|sentence| {
            if self.violations.insert(sentence.clone()) {
                self.tell(|_| format!("VIOLATION: {sentence}"));
            }
        })
    }
}

impl<S: Stage> Environment<S::Machine> for Staged<S> {
    fn effect(
        &mut self,
        cx: &Context<'_>,
        machine: &S::Machine,
        effect: &Effect<S::Machine>,
    ) -> Result<(), String> {
        let of_node = |text: String| if text.is_empty() { text } else { format!("{} {text}", cx.me) };
        match effect {
            Effect::Emit(event) => {
                self.tell(|stage| of_node(stage.event_of(machine, event)));
                let verdict = self.stage.seen(cx.me, event);
                return self.judge(verdict);
            }
            Effect::Write { write, .. } => {
                self.written += 1;
                if self.shows_writes {
                    self.tell(|stage| of_node(format!("writes {}", stage.write(write))));
                }
            }
            Effect::Send { after: Some(ticket), .. } | Effect::Reply { after: Some(ticket), .. } => {
                self.forced.insert((cx.me, *ticket));
            }
            Effect::Note { name, value } if S::NOTES.is_none_or(|notes| notes.contains(name)) => {
                self.tell(|_| of_node(format!("notes {name} {value}")));
            }
            _ => {}
        }
        Ok(())
    }

    fn reply(
        &mut self,
        node: NodeId,
        id: RequestId,
        reply: &<S::Machine as Machine>::Reply,
    ) -> Result<(), String> {
        self.tell(|stage| match stage.reply(reply) {
            // Clients' requests count from 1: this one is the test's own.
            _ if id == RequestId(0) => String::new(),
            text if text.is_empty() => text,
            text => format!("{node} answers request {}: {text}", id.0),
        });
        let verdict = self.stage.replied(node, reply);
        self.judge(verdict)
    }

    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<S::Machine>>) -> Result<(), String> {
        let machines = nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        let verdict = self.stage.check(&machines.collect());
        self.judge(verdict)
    }

    fn work(
        &mut self,
        node: NodeId,
        _: Mono,
        job: <S::Machine as Machine>::Job,
        out: &mut Output<S::Machine>,
    ) {
        out.done.extend(self.stage.work(node, job));
    }
}

/// Nodes without a script: nothing is told, and a violation is kept.
pub fn world<S: Stage>(stage: S, nodes: impl IntoIterator<Item = NodeId>) -> World<S> {
    let mut world = Cluster::with(Staged { stage, ..Staged::default() });
    nodes.into_iter().for_each(|node| boot(&mut world, node));
    world
}

/// Starts a node with a new machine and its old disk.
pub fn boot<S: Stage>(world: &mut World<S>, node: NodeId) {
    let machine = world.environment.stage.again(node);
    world.start(node, machine);
}

/// The state of a script; a [`goldenscript::Runner`].
pub struct Script<S: Stage> {
    world: World<S>,
}

impl<S: Stage> Default for Script<S> {
    fn default() -> Self {
        Script { world: Cluster::with(Staged { lines: Some(Vec::new()), ..Staged::default() }) }
    }
}

impl<S: Stage> goldenscript::Runner for Script<S> {
    type Command = Line;

    fn run(&mut self, line: &Line, _: &goldenscript::Context) -> Outcome<String> {
        let mut out = String::new();
        let mut args = line.consume_args();
        for (key, value) in [("sync", "manual"), ("work", "manual"), ("writes", "shown")] {
            match args.take_key(key) {
                None => {}
                Some(found) if found != value => return Err(format!("expected {key}={value}").into()),
                Some(_) if key == "sync" => self.world.sync_at_once = false,
                Some(_) if key == "work" => self.world.work_at_once = false,
                Some(_) => self.world.environment.shows_writes = true,
            }
        }
        command(&mut self.world, &line.name, &mut args, &mut out)?;
        args.reject_next()?;
        tell(&mut self.world, &mut out);
        Ok(out)
    }
}

/// Runs every script of a folder.
pub fn run_all<R: goldenscript::Runner + Default>(folder: &str, at_least: usize) {
    let folder = format!("{}/tests/it/{folder}", env!("CARGO_MANIFEST_DIR"));
    let files = std::fs::read_dir(folder).expect("the scripts are beside the tests");
    let mut paths: Vec<_> = files.map(|file| file.expect("a readable folder").path()).collect();
    paths.sort();
    assert!(paths.len() >= at_least, "expected {at_least} scripts, found {}", paths.len());
    for path in paths {
        goldenscript::run(&mut R::default(), &path)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}

fn command<S: Stage>(
    world: &mut World<S>,
    name: &str,
    args: &mut ArgumentConsumer<'_>,
    out: &mut String,
) -> Outcome<()> {
    match name {
        _ if S::steer(world, name, args, out)? => {}
        "deliver" => deliver(world, args, out)?,
        "drop" => {
            let mut filter = Filter::of(args)?;
            while let Some(place) = filter.next(world) {
                let message = world.network.remove(place);
                writeln!(out, "{}", arrow(world, &message, true))?;
            }
        }
        "copy" => {
            let mut filter = Filter::of(args)?;
            for place in 0..world.network.len() {
                if filter.takes(world, &world.network[place]) && filter.count() {
                    world.network.push(world.network[place].clone());
                }
            }
        }
        "cut" => drop(world.cut.insert((node(args)?, node(args)?))),
        "isolate" => world.isolate(node(args)?),
        "heal" => world.cut.clear(),
        "link" => {
            let (id, peer) = (node(args)?, node(args)?);
            world.step(id, Input::Link { peer, up: args.next_pos() == Some("up") });
        }
        "crash" => {
            let keep = args.take_key("keep").map_or(Ok(0), str::parse)?;
            world.crash(known(world, args)?, keep);
        }
        "wipe" => {
            let id = known(world, args)?;
            world.wipe(id);
            world.environment.stage.wiped(id);
        }
        "restart" => boot(world, known(world, args)?),
        "sync" => drop(world.sync(node(args)?)),
        "sync-by-hand" => world.sync_at_once = false,
        "work" => drop(world.work(node(args)?)),
        "choose" => world.choices.push_back(args.next_pos().ok_or("expected a choice")?.parse()?),
        "fire" => {
            let id = node(args)?;
            let words: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
            let text = words.join(" ");
            let armed = world.node(id).timers.keys().find(|timer| format!("{timer:?}") == text).cloned();
            let timer = armed.map_or_else(|| world.environment.stage.timer(&text), Ok)?;
            if !world.fire(id, timer) {
                return Err(format!("{id} has not armed {text}").into());
            }
        }
        "pass" => {
            let end = world.now + time(args)?;
            for _ in 0..DELIVERIES_MAX {
                let Some((_, id, timer)) = world.next_timer().filter(|(at, ..)| *at <= end) else {
                    world.now = end;
                    return Ok(());
                };
                world.fire(id, timer);
            }
            return Err("timers beget timers without end".into());
        }
        "wait" => world.now = world.now + time(args)?,
        "wall" => {
            let id = known(world, args)?;
            let offset = args.next_pos().ok_or("expected an offset such as -301s")?;
            world.node(id).wall_offset_nanos =
                wall_start() + offset.trim_end_matches('s').parse::<i64>()? * 1_000_000_000;
        }
        "sent" => writeln!(out, "messages sent: {}", std::mem::take(&mut world.sent))?,
        "totals" => {
            let Staged { written, forced, .. } = &world.environment;
            writeln!(out, "{} messages, {written} writes, {} of them forced", world.sent, forced.len())?;
        }
        "status" => {
            for (id, node) in &world.nodes {
                let status = node.machine.as_ref().map(|machine| world.environment.stage.status(machine));
                writeln!(out, "{id} {}", status.unwrap_or_else(|| "down".to_owned()))?;
            }
        }
        _ => match world.environment.stage.found(name, args)? {
            Some(machines) => found(world, machines)?,
            None => {
                let id = node(args)?;
                let command = world.environment.stage.command(name, args)?;
                world.command(id, command);
            }
        },
    }
    Ok(())
}

fn found<S: Stage>(world: &mut World<S>, machines: Vec<(NodeId, S::Machine)>) -> Outcome<()> {
    if machines.iter().any(|(id, _)| world.nodes.contains_key(id)) {
        // Others of the same names: nothing of the former is left.
        world.nodes.clear();
        world.network.clear();
        world.cut.clear();
    }
    for (id, machine) in machines {
        world.node(id).wall_offset_nanos = wall_start();
        world.start(id, machine);
    }
    S::founded(world)
}

/// From the wall clock of a simulation to that of scripts.
fn wall_start() -> i64 {
    WALL_START.as_nanos() as i64 - EPOCH.as_nanos() as i64
}

/// Delivers what is in flight until nothing is.
fn deliver<S: Stage>(world: &mut World<S>, args: &mut ArgumentConsumer<'_>, out: &mut String) -> Outcome<()> {
    let mut filter = Filter::of(args)?;
    tell(world, out);
    for _ in 0..DELIVERIES_MAX {
        let Some(place) = filter.next(world) else { return Ok(()) };
        let message = world.network.remove(place);
        let arrives = world.connects(message.from, message.to);
        writeln!(out, "{}", arrow(world, &message, !arrives))?;
        world.receive(message);
        tell(world, out);
    }
    Err("messages beget messages without end".into())
}

fn arrow<S: Stage>(world: &World<S>, message: &MessageOf<S>, lost: bool) -> String {
    let end = if lost { "✕" } else { "▶" };
    let (kind, text) = world.environment.stage.message(&message.message);
    format!("{} ─{kind}─{end} {}  {text}", message.from, message.to).trim_end().to_owned()
}

fn tell<S: Stage>(world: &mut World<S>, out: &mut String) {
    for line in world.environment.lines.iter_mut().flat_map(|lines| lines.drain(..)) {
        out.push_str("    ");
        out.push_str(&line);
        out.push('\n');
    }
}

struct Filter {
    from: Option<NodeId>,
    to: Option<NodeId>,
    kind: Option<String>,
    count: usize,
    last_first: bool,
}

impl Filter {
    fn of(args: &mut ArgumentConsumer<'_>) -> Outcome<Self> {
        Ok(Filter {
            from: args.take_key("from").map(parse).transpose()?,
            to: args.take_key("to").map(parse).transpose()?,
            kind: args.take_key("kind").map(str::to_owned),
            count: args.take_key("count").map_or(Ok(usize::MAX), str::parse)?,
            last_first: args.take_key("order") == Some("last"),
        })
    }

    /// The place of the next message, which counts.
    fn next<S: Stage>(&mut self, world: &World<S>) -> Option<usize> {
        let mut messages = world.network.iter();
        let takes = |message| self.takes(world, message);
        let place = if self.last_first { messages.rposition(takes) } else { messages.position(takes) };
        place.filter(|_| self.count())
    }

    fn takes<S: Stage>(&self, world: &World<S>, message: &MessageOf<S>) -> bool {
        let kind = |message| world.environment.stage.message(message).0;
        self.from.is_none_or(|node| message.from == node)
            && self.to.is_none_or(|node| message.to == node)
            && self.kind.as_ref().is_none_or(|wanted| kind(&message.message) == *wanted)
    }

    fn count(&mut self) -> bool {
        let some = self.count > 0;
        self.count = self.count.saturating_sub(1);
        some
    }
}

/// A message that is told by its debug form: its kind, with which that begins, and the rest.
pub fn short_words(message: &impl std::fmt::Debug) -> (String, String) {
    let text = format!("{message:?}");
    let (kind, rest) = text.split_once(' ').unwrap_or((&text, ""));
    (kind.to_owned(), rest.to_owned())
}

pub fn parse(text: &str) -> Outcome<NodeId> {
    let number = text.trim_start_matches('n').parse();
    Ok(NodeId(number.map_err(|_| format!("expected a node such as n1, found {text}"))?))
}

pub fn node(args: &mut ArgumentConsumer<'_>) -> Outcome<NodeId> {
    parse(args.next_pos().ok_or("expected a node")?)
}

/// Nodes in words: `n1..n3`, or `n1,n4` in quotes.
pub fn nodes(text: &str) -> Outcome<Vec<NodeId>> {
    if let Some((first, last)) = text.split_once("..") {
        return Ok((parse(first)?.0..=parse(last)?.0).map(NodeId).collect());
    }
    text.split(',').filter(|part| !part.is_empty()).map(parse).collect()
}

/// A node that there is.
fn known<S: Stage>(world: &World<S>, args: &mut ArgumentConsumer<'_>) -> Outcome<NodeId> {
    let id = node(args)?;
    if world.nodes.contains_key(&id) { Ok(id) } else { Err(format!("no such node: {id}").into()) }
}

fn time(args: &mut ArgumentConsumer<'_>) -> Outcome<Duration> {
    let text = args.next_pos().ok_or("expected a time such as 5s or 200ms")?;
    match text.strip_suffix("ms") {
        Some(number) => Ok(Duration::from_millis(number.parse()?)),
        None => Ok(Duration::from_secs(text.trim_end_matches('s').parse()?)),
    }
}
