//! The language of the golden scripts, which steer a few machines by hand.
//!
//! A mechanism's description supplies its options and its clients' commands, and a [`Stage`] may
//! add others. These commands are common to all:
//!
//! - `nodes n1..n3 retry=50ms bug=reuse-ballot`: starts a group with these options.
//! - `deliver`, `drop`, `copy`: all messages in flight, or those that `from=n1`, `to=n2`,
//!   `kind=vote` and `count=1` name; with `order=last` the latest first.
//! - `cut n1 n2`, `isolate n1`, `heal`; `link n1 n2 down`: n1 learns that its connection is down.
//! - `crash n1`, with `keep=1` for a write that was not durable; `wipe n1`, `restart n1`, `sync
//!   n1`, `work n1`.
//! - `fire n1 TIMER`; `pass 5s`: time passes, and timers fire; `wait 5s`: none does; `wall n1 -5s`:
//!   its wall clock is off.
//! - `run 5s`: time passes, timers fire, and messages arrive at once.
//! - `choose 1`: the next choice of a machine.
//! - `status`, `sent`, `totals`.
//!
//! `sync=manual`, `work=manual` and `writes=shown` can be added to any line, and hold from there
//! on.
//!
//! An arrow is a message at its receipt: `n1 ─grant─▶ n2`; `✕` is one that was lost. Lines without
//! an arrow are the replies and events of a node.

mod echo;
mod recorder;
mod stage;

use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::{ArgumentConsumer, Command as Line};
use synod_machine::*;
use synod_sim::EPOCH;
use synod_sim::manual::InFlight;

pub use echo::run_script;
use stage::Staged;
pub use stage::{Stage, World, boot, configured, deliver_all, world};

pub type Outcome<T> = Result<T, Box<dyn Error>>;

/// The most messages or timers of one command. A command that needs more does not end.
const EVENTS_MAX: usize = 400;

/// The offset from the wall clock of a simulation to that of scripts, which begins at a round
/// number.
const WALL_START_NANOS: i64 = 1_000_000 * 1_000_000_000 - EPOCH.as_nanos() as i64;

/// Runs every script of a folder in this language.
pub fn run_scripts<M: Describe, S: Stage<M>>(folder: &str, at_least: usize) {
    run_all(folder, at_least, || {
        let mut world = world::<M, S>(M::default_config(&[1, 2, 3].map(NodeId)), &[]);
        world.environment.lines = Some(Vec::new());
        Script(world)
    });
}

/// Runs every script of a folder with a new runner.
pub fn run_all<R: goldenscript::Runner>(folder: &str, at_least: usize, runner: fn() -> R) {
    let folder = format!("{}/tests/it/{folder}", env!("CARGO_MANIFEST_DIR"));
    let files = std::fs::read_dir(folder).expect("the scripts are beside the tests");
    let mut paths: Vec<_> = files.map(|file| file.expect("a readable folder").path()).collect();
    paths.sort();
    assert!(paths.len() >= at_least, "expected {at_least} scripts, found {}", paths.len());
    for path in paths {
        run_script(runner(), &path);
    }
}

struct Script<M: Describe, S>(World<M, S>);

impl<M: Describe, S: Stage<M>> goldenscript::Runner for Script<M, S> {
    type Command = Line;

    fn run(&mut self, line: &Line, _: &goldenscript::Context) -> Outcome<String> {
        let (world, mut args) = (&mut self.0, line.consume_args());
        world.sync_at_once &= !switch(&mut args, "sync", "manual")?;
        world.work_at_once &= !switch(&mut args, "work", "manual")?;
        world.environment.shows_writes |= switch(&mut args, "writes", "shown")?;
        let out = command(world, &line.name, &mut args)?;
        args.reject_next()?;
        Ok(out + &take_lines(world))
    }
}

fn command<M: Describe, S: Stage<M>>(
    world: &mut World<M, S>,
    name: &str,
    args: &mut ArgumentConsumer<'_>,
) -> Outcome<String> {
    let mut out = String::new();
    match name {
        _ if S::COMMANDS.contains(&name) => out = with_rest(args, |args| S::run(world, name, args))?,
        "nodes" => found(world, args)?,
        "deliver" => out = deliver(world, Filter::of(args)?)?,
        "drop" => {
            let mut filter = Filter::of(args)?;
            while let Some(index) = filter.next(world) {
                let sent = world.network.remove(index);
                out += &arrow::<M, S>(&sent, true);
                recorder::record(|recorder| recorder.settled(recorder::key(&sent), Some(Loss::ByHand)));
            }
        }
        "copy" => {
            let filter = Filter::of(args)?;
            let taken = world.network.iter().filter(|sent| filter.takes::<M, S>(sent));
            let copies: Vec<_> = taken.take(filter.count).cloned().collect();
            world.network.extend(copies);
        }
        "cut" => _ = world.cut.insert((next(args)?, next(args)?)),
        "isolate" => world.isolate(next(args)?),
        "heal" => world.cut.clear(),
        "link" => {
            world.step(next(args)?, Input::Link { peer: next(args)?, up: args.next_pos() == Some("up") })
        }
        "crash" => world.crash(known(world, args)?, args.take_key("keep").map_or(Ok(0), parse)?),
        "wipe" => {
            let id = known(world, args)?;
            world.wipe(id);
            world.environment.group.reboot(id, true);
        }
        "restart" => boot(world, known(world, args)?),
        "sync" => _ = world.sync(next(args)?),
        "work" => _ = world.work(next(args)?),
        "choose" => world.choices.push_back(next(args)?),
        "fire" => {
            let id = next(args)?;
            let text = std::iter::from_fn(|| args.next_pos()).collect::<Vec<_>>().join(" ");
            let armed = world.node(id).timers.keys().find(|timer| format!("{timer:?}") == text).cloned();
            world.fire(id, armed.ok_or(format!("no timer {text} is armed"))?);
        }
        "pass" => pass(world, next(args)?)?,
        "run" => out = run_for(world, next(args)?),
        "wait" => world.now = world.now + next::<Duration>(args)?,
        "wall" => {
            let id = known(world, args)?;
            let seconds: i64 = parse(next::<String>(args)?.trim_end_matches('s'))?;
            world.node(id).wall_offset_nanos = WALL_START_NANOS + seconds * 1_000_000_000;
        }
        "sent" => writeln!(out, "messages sent: {}", std::mem::take(&mut world.sent))?,
        "totals" => {
            let Staged { written, forced, .. } = &world.environment;
            writeln!(out, "{} messages, {written} writes, {} of them forced", world.sent, forced.len())?;
        }
        "status" => {
            for (id, node) in &world.nodes {
                let status = node.machine.as_ref().map(|machine| world.environment.stage.status(machine));
                writeln!(out, "{id} {}", status.as_deref().unwrap_or("down"))?;
            }
        }
        _ => {
            let id = next(args)?;
            let command = with_rest(args, |args| M::parse_command(name, args));
            world.command(id, command.map_err(|error| format!("{name}: {error}"))?);
        }
    }
    Ok(out)
}

fn found<M: Describe, S: Stage<M>>(world: &mut World<M, S>, args: &mut ArgumentConsumer<'_>) -> Outcome<()> {
    let nodes: Vec<NodeId> = next(args)?;
    let mut config = configured::<M>(&nodes, S::OPTIONS);
    S::configure(&mut config);
    while let Some((option, value)) = args.next_key() {
        M::set_option(&mut config, option, value).map_err(|error| format!("{option}={value}: {error}"))?;
    }
    (world.environment.group, world.environment.stage) = (Group::new(config), S::default());
    // A group with the same names replaces the former one.
    if nodes.iter().any(|id| world.nodes.contains_key(id)) {
        world.nodes.clear();
        world.network.clear();
        world.cut.clear();
    }
    for id in nodes {
        let Staged { group, stage, .. } = &mut world.environment;
        let machine = stage.restore(M::boot(&group.config, id), &mut group.history);
        world.node(id).wall_offset_nanos = WALL_START_NANOS;
        world.start(id, machine);
    }
    S::founded(world)
}

fn deliver<M: Describe, S: Stage<M>>(world: &mut World<M, S>, mut filter: Filter) -> Outcome<String> {
    let mut out = String::new();
    for _ in 0..EVENTS_MAX {
        out += &take_lines(world);
        let Some(index) = filter.next(world) else { return Ok(out) };
        let sent = &world.network[index];
        out += &arrow::<M, S>(sent, !world.connects(sent.from, sent.to));
        world.deliver(index);
    }
    Err("the messages never end".into())
}

fn pass<M: Describe, S: Stage<M>>(world: &mut World<M, S>, time: Duration) -> Outcome<()> {
    let end = world.now + time;
    if (0..EVENTS_MAX).all(|_| fire_next(world, end)) { Err("the timers never end".into()) } else { Ok(()) }
}

/// The command `run 3s`: time passes, timers fire, and messages arrive at once. Returns the output.
pub fn run_for<M: Describe, S: Stage<M>>(world: &mut World<M, S>, time: Duration) -> String {
    let (end, mut out) = (world.now + time, String::new());
    loop {
        out += &take_lines(world);
        if let Some(sent) = world.network.first() {
            if S::is_shown(&sent.message) {
                out += &arrow::<M, S>(sent, !world.connects(sent.from, sent.to));
            }
            world.deliver(0);
        } else if !fire_next(world, end) {
            return out;
        }
    }
}

/// Fires the next timer that is due by `end`. If there is none, time passes until `end`.
fn fire_next<M: Describe, S: Stage<M>>(world: &mut World<M, S>, end: Mono) -> bool {
    let Some((_, id, timer)) = world.next_timer().filter(|(at, ..)| *at <= end) else {
        world.now = end;
        return false;
    };
    world.fire(id, timer)
}

fn take_lines<M: Describe, S>(world: &mut World<M, S>) -> String {
    let lines = world.environment.lines.iter_mut().flat_map(|lines| lines.drain(..));
    lines.fold(String::new(), |out, line| out + "    " + &line + "\n")
}

/// The kind of a message, which may have several words, and the rest of its text.
fn words<M: Describe, S: Stage<M>>(message: &M::Message) -> (String, String) {
    let text = S::message(message);
    let mut words = text.split(' ');
    let kind: Vec<_> = words.by_ref().take(message.kind().split(' ').count()).collect();
    (kind.join(" "), words.collect::<Vec<_>>().join(" "))
}

fn arrow<M: Describe, S: Stage<M>>(sent: &InFlight<M::Message>, lost: bool) -> String {
    recorder::record(|recorder| recorder.printed(recorder::key(sent)));
    let ((kind, text), end) = (words::<M, S>(&sent.message), if lost { "✕" } else { "▶" });
    format!("{} ─{kind}─{end} {}  {text}", sent.from, sent.to).trim_end().to_owned() + "\n"
}

/// The messages that a command names.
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
            count: args.take_key("count").map_or(Ok(usize::MAX), parse)?,
            last_first: switch(args, "order", "last")?,
        })
    }

    /// The index of the next message, until `count` are taken.
    fn next<M: Describe, S: Stage<M>>(&mut self, world: &World<M, S>) -> Option<usize> {
        self.count = self.count.checked_sub(1)?;
        let (mut messages, takes) = (world.network.iter(), |sent| self.takes::<M, S>(sent));
        if self.last_first { messages.rposition(takes) } else { messages.position(takes) }
    }

    fn takes<M: Describe, S: Stage<M>>(&self, sent: &InFlight<M::Message>) -> bool {
        self.from.is_none_or(|node| sent.from == node)
            && self.to.is_none_or(|node| sent.to == node)
            && self.kind.as_ref().is_none_or(|kind| words::<M, S>(&sent.message).0 == *kind)
    }
}

/// The next argument without a key.
fn next<T: FromText>(args: &mut ArgumentConsumer<'_>) -> Outcome<T> {
    Ok(parse(args.next_pos().ok_or(format!("expected {}", T::EXPECTED))?)?)
}

/// The next argument, which must be a node of the world.
fn known<M: Describe, S>(world: &World<M, S>, args: &mut ArgumentConsumer<'_>) -> Outcome<NodeId> {
    let id = next(args)?;
    if world.nodes.contains_key(&id) { Ok(id) } else { Err(format!("no such node: {id}").into()) }
}

/// Whether the line has the argument `key=value`. Another value is an error.
fn switch(args: &mut ArgumentConsumer<'_>, key: &str, value: &str) -> Outcome<bool> {
    match args.take_key(key) {
        Some(found) if found != value => Err(format!("expected {key}={value}").into()),
        found => Ok(found.is_some()),
    }
}

/// Passes all remaining arguments to `take`.
fn with_rest<T>(args: &mut ArgumentConsumer<'_>, take: impl FnOnce(&Arguments<'_>) -> T) -> T {
    let mut rest: Vec<_> = std::iter::from_fn(|| args.next_pos()).map(|value| (None, value)).collect();
    rest.extend(std::iter::from_fn(|| args.next_key()).map(|(key, value)| (Some(key), value)));
    take(&Arguments(rest))
}
