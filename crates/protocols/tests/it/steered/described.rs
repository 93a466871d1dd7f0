//! [`Described`]: the stage of a mechanism that has a description.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::marker::PhantomData;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::*;

use super::{Outcome, Stage, World, arrow, tell};

/// A group that a script founds with a line such as `nodes n1..n3 retry=50ms bug=reuse-ballot`.
pub struct Described<M: Describe, X = ()>(pub Group<M>, PhantomData<X>);

/// The additions of one mechanism to the language of scripts.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Extras<M: Describe>: Sized {
    /// The options that every `nodes` line begins with.
    const OPTIONS: &str = "";
    /// The notes that are printed; `None` prints all.
    const NOTES: Option<&[&str]> = Some(&[]);
    /// The commands that [`Extras::run`] carries out.
    const COMMANDS: &[&str] = &[];

    /// Carries out a command, and returns its output.
    fn run(world: &mut World<Described<M, Self>>, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        unreachable!("{name} is listed and not implemented")
    }

    /// Prepares the nodes of a `nodes` line after their start.
    fn founded(world: &mut World<Described<M, Self>>) -> Outcome<()> {
        Ok(())
    }

    /// The text of a message, which begins with its kind.
    fn message(message: &M::Message) -> String {
        format!("{message:?}")
    }

    /// The text of a reply. An empty one is not printed.
    fn reply(reply: &M::Reply) -> String {
        format!("{reply:?}")
    }

    /// The text of an event of this machine. An empty one is not printed.
    fn event(machine: &M, event: &M::Event) -> String {
        format!("{event:?}")
    }

    /// Whether the command `run` prints this message.
    fn is_shown(message: &M::Message) -> bool {
        false
    }
}

impl<M: Describe> Extras<M> for () {}

/// The default configuration with options such as `"retry=50ms bug=reuse-ballot"`.
pub fn configured<M: Describe>(nodes: &[NodeId], options: &str) -> M::Config {
    let mut config = M::default_config(nodes);
    for option in options.split_whitespace() {
        let (name, value) = option.split_once('=').expect("an option is name=value");
        M::set_option(&mut config, name, value).unwrap_or_else(|error| panic!("{option}: {error}"));
    }
    config
}

/// The command `run 3s`: time passes, timers fire, and messages arrive at once. Returns the output.
pub fn run_for<M: Describe, X: Extras<M>>(
    world: &mut World<Described<M, X>>,
    time: Duration,
) -> Outcome<String> {
    let (end, mut out) = (world.now + time, String::new());
    loop {
        tell(world, &mut out);
        if !world.network.is_empty() {
            let message = world.network.remove(0);
            if X::is_shown(&message.message) {
                writeln!(out, "{}", arrow(world, &message, !world.connects(message.from, message.to)))?;
            }
            world.receive(message);
        } else if let Some((_, node, timer)) = world.next_timer().filter(|(at, ..)| *at <= end) {
            world.fire(node, timer);
        } else {
            world.now = end;
            return Ok(out);
        }
    }
}

impl<M: Describe, X> Default for Described<M, X> {
    fn default() -> Self {
        Described(Group::new(M::default_config(&[NodeId(1), NodeId(2), NodeId(3)])), PhantomData)
    }
}

impl<M: Describe> Described<M> {
    /// Nodes that a test steps without a script.
    pub fn world(config: M::Config, nodes: impl IntoIterator<Item = NodeId>) -> World<Self> {
        super::world(Described(Group::new(config), PhantomData), nodes)
    }
}

impl<M: Describe, X> Described<M, X> {
    fn observe(&mut self, node: NodeId, observed: Observed<'_, M>) -> Result<(), String> {
        self.0.observe(node, observed).map_err(|broken| broken.to_string())
    }
}

/// Passes all remaining arguments to `take`.
fn with_rest<T>(args: &mut ArgumentConsumer<'_>, take: impl FnOnce(&Arguments<'_>) -> T) -> T {
    let mut rest: Vec<_> =
        std::iter::from_fn(|| args.next_pos()).map(|value| (None, value.to_owned())).collect();
    rest.extend(
        std::iter::from_fn(|| args.next_key()).map(|(key, value)| (Some(key.to_owned()), value.to_owned())),
    );
    take(&Arguments(rest.iter().map(|(key, value)| (key.as_deref(), value.as_str())).collect()))
}

impl<M: Describe, X: Extras<M>> Stage for Described<M, X> {
    type Machine = M;
    const NOTES: Option<&'static [&'static str]> = X::NOTES;

    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, M)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let nodes: Vec<NodeId> = parse(args.next_pos().ok_or("expected nodes such as n1..n3")?)?;
        let mut config = configured::<M>(&nodes, X::OPTIONS);
        while let Some((option, value)) = args.next_key() {
            M::set_option(&mut config, option, value)
                .map_err(|error| format!("{option}={value}: {error}"))?;
        }
        self.0 = Group::new(config);
        Ok(Some(nodes.into_iter().map(|node| (node, M::boot(&self.0.config, node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> M {
        self.0.reboot(node, false)
    }

    fn wiped(&mut self, node: NodeId) {
        self.0.reboot(node, true);
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<M::Command> {
        Ok(with_rest(args, |args| M::parse_command(name, args))
            .map_err(|error| format!("{name}: {error}"))?)
    }

    fn founded(world: &mut World<Self>) -> Outcome<()> {
        X::founded(world)
    }

    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        *out += &match name {
            _ if X::COMMANDS.contains(&name) => with_rest(args, |args| X::run(world, name, args))?,
            "run" => with_rest(args, |args| run_for(world, args.at(0)?))?,
            _ => return Ok(false),
        };
        Ok(true)
    }

    fn message(&self, message: &M::Message) -> (String, String) {
        super::short_words(&format_args!("{}", X::message(message)))
    }

    fn reply(&self, reply: &M::Reply) -> String {
        X::reply(reply)
    }

    fn event_of(&self, machine: &M, event: &M::Event) -> String {
        X::event(machine, event)
    }

    fn status(&self, machine: &M) -> String {
        machine.summary()
    }

    fn seen(&mut self, node: NodeId, event: &M::Event) -> Result<(), String> {
        self.observe(node, Observed::Event(event))
    }

    fn replied(&mut self, node: NodeId, reply: &M::Reply) -> Result<(), String> {
        self.observe(node, Observed::Reply(reply))
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &M>) -> Result<(), String> {
        machines.iter().try_for_each(|(node, machine)| self.observe(*node, Observed::Step(machine)))?;
        let machines = machines.iter().map(|(node, machine)| (*node, *machine));
        Group::check_state(machines).map_err(|broken| broken.to_string())
    }
}
