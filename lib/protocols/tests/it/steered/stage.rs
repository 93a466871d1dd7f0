//! [`Stage`]: the additions of one mechanism to scripts, and the environment that checks its nodes.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::*;
use synod_sim::manual::{Cluster, Environment, InFlight, Node};

use super::Outcome;
use super::recorder::{key, record};

/// The nodes of a mechanism.
pub type World<M, S = ()> = Cluster<M, Staged<M, S>>;

/// The additions of one mechanism to its description. `()` adds nothing.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Stage<M: Describe>: Default {
    /// The options that every `nodes` line begins with.
    const OPTIONS: &str = "";
    /// The notes that are printed; `None` prints all.
    const NOTES: Option<&[&str]> = Some(&[]);
    /// The commands that [`Stage::run`] carries out.
    const COMMANDS: &[&str] = &[];

    /// Carries out a command, and returns its output.
    fn run(world: &mut World<M, Self>, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        unreachable!("{name} is listed and not implemented")
    }

    /// Sets what has no option, before the options of a `nodes` line.
    fn configure(config: &mut M::Config) {}

    /// Prepares the nodes of a `nodes` line after their start.
    fn founded(world: &mut World<M, Self>) -> Outcome<()> {
        Ok(())
    }

    /// The text of a message, which begins with its kind.
    fn message(message: &M::Message) -> String {
        format!("{message:?}")
    }

    /// Whether the command `run` prints this message.
    fn is_shown(message: &M::Message) -> bool {
        false
    }

    /// The text of a reply. An empty one is not printed.
    fn reply(reply: &M::Reply) -> String {
        format!("{reply:?}")
    }

    /// The text of an event of this machine. An empty one is not printed.
    fn event(machine: &M, event: &M::Event) -> String {
        format!("{event:?}")
    }

    /// The line that the command `status` prints for this machine.
    fn status(&self, machine: &M) -> String {
        machine.summary()
    }

    /// Gives a machine that is about to start the state that its node keeps outside the log.
    fn restore(&mut self, machine: M, history: &mut M::History) -> M {
        machine
    }

    /// Applies an event to the state that a node keeps outside its machine.
    fn apply(&mut self, node: NodeId, event: &M::Event) {}

    /// Does a job of a node's machine.
    fn work(&mut self, node: NodeId, job: M::Job) -> Option<M::Done> {
        None
    }
}

impl<M: Describe> Stage<M> for () {}

/// The environment of the nodes: it checks the description's invariants, and records lines of
/// output.
pub struct Staged<M: Describe, S> {
    pub group: Group<M>,
    pub stage: S,
    /// The output that is not printed yet. `None` in runs without a script.
    pub lines: Option<Vec<String>>,
    pub shows_writes: bool,
    pub written: u64,
    /// The writes that a message or a reply waited for.
    pub forced: BTreeSet<(NodeId, Ticket)>,
    /// The violations so far. Each is printed once, although every later step may repeat it.
    violations: BTreeSet<String>,
}

impl<M: Describe, S: Stage<M>> Staged<M, S> {
    pub fn new(config: M::Config) -> Self {
        Staged {
            group: Group::new(config),
            stage: S::default(),
            lines: None,
            shows_writes: false,
            written: 0,
            forced: BTreeSet::new(),
            violations: BTreeSet::new(),
        }
    }

    /// Records a line that begins with `subject`, unless its text is empty.
    fn print(&mut self, subject: impl std::fmt::Display, text: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines
                .extend(Some(text()).filter(|text| !text.is_empty()).map(|text| format!("{subject} {text}")));
        }
    }

    fn judge(&mut self, verdict: Result<(), BrokenInvariant>) -> Result<(), String> {
        verdict.map_err(|broken| broken.to_string()).inspect_err(|sentence| {
            if self.violations.insert(sentence.clone()) {
                self.print("VIOLATION:", || sentence.clone());
            }
        })
    }
}

impl<M: Describe, S: Stage<M>> Environment<M> for Staged<M, S> {
    fn input(&mut self, node: NodeId, input: &Input<M>) {
        record(|recorder| match input {
            Input::Start { .. } => recorder.input(node, "start", ""),
            Input::Receive { .. } => recorder.input(node, "receive", ""),
            Input::Fire(timer) => recorder.input(node, "fire", &format!("{timer:?}")),
            Input::Durable(_) => recorder.input(node, "durable", ""),
            Input::Done(_) => recorder.input(node, "done", ""),
            Input::Command { .. } | Input::Link { .. } => recorder.input(node, "command", ""),
        });
    }

    fn sent(&mut self, sent: &InFlight<M::Message>) {
        record(|recorder| recorder.sent(key(sent), sent.message.kind(), S::message(&sent.message)));
    }

    fn delivery(&mut self, message: &InFlight<M::Message>, loss: Option<Loss>) {
        record(|recorder| recorder.settled(key(message), loss));
    }

    fn crash(&mut self, node: NodeId) {
        record(|recorder| recorder.crash(node));
    }

    fn effect(&mut self, cx: &Context<'_>, machine: &M, effect: &Effect<M>) -> Result<(), String> {
        record(|recorder| recorder.effect(cx.me, cx.now));
        match effect {
            Effect::Emit(event) => {
                record(|recorder| recorder.output(cx.me, "event", &S::event(machine, event)));
                self.print(cx.me, || S::event(machine, event));
                self.stage.apply(cx.me, event);
                let verdict = self.group.observe(cx.me, Observed::Event(event));
                return self.judge(verdict);
            }
            Effect::Write { write, .. } => {
                self.written += 1;
                if self.shows_writes {
                    self.print(cx.me, || format!("writes {write:?}"));
                }
            }
            Effect::Send { after: Some(ticket), .. } | Effect::Reply { after: Some(ticket), .. } => {
                self.forced.insert((cx.me, *ticket));
            }
            Effect::Note { name, value } if S::NOTES.is_none_or(|notes| notes.contains(name)) => {
                self.print(cx.me, || format!("notes {name} {value}"));
            }
            _ => {}
        }
        Ok(())
    }

    fn reply(&mut self, node: NodeId, id: RequestId, reply: &M::Reply) -> Result<(), String> {
        // Clients' requests count from 1, and request 0 is the test's own.
        if id != RequestId(0) {
            record(|recorder| recorder.output(node, "reply", &S::reply(reply)));
            self.print(format_args!("{node} answers request {}:", id.0), || S::reply(reply));
        }
        let verdict = self.group.observe(node, Observed::Reply(reply));
        self.judge(verdict)
    }

    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<M>>) -> Result<(), String> {
        let shown = |machine: &M| {
            let mut view = synod_machine::View::default();
            machine.inspect(&mut view);
            (machine.role_letter(), view)
        };
        record(|recorder| {
            recorder.stepped(M::ROLES, |node| shown(nodes[&node].machine.as_ref().expect("it is up")))
        });
        let machines = || nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        let steps = machines().try_for_each(|(id, machine)| self.group.observe(id, Observed::Step(machine)));
        self.judge(steps.and_then(|()| Group::check_state(machines())))
    }

    fn work(&mut self, node: NodeId, _: Mono, job: M::Job, out: &mut Output<M>) {
        out.done.extend(self.stage.work(node, job));
    }
}

/// The default configuration with options such as `"retry=50ms bug=reuse-ballot"`.
pub fn configured<M: Describe>(nodes: &[NodeId], options: &str) -> M::Config {
    let mut config = M::default_config(nodes);
    for option in options.split_whitespace() {
        let (name, value) = option.split_once('=').expect("an option is name=value");
        M::set_option(&mut config, name, value).unwrap_or_else(|error| panic!("{option}: {error}"));
    }
    config
}

/// Nodes that a test steps without a script. The world keeps the first violation.
pub fn world<M: Describe, S: Stage<M>>(config: M::Config, nodes: &[NodeId]) -> World<M, S> {
    let mut world = Cluster::with(Staged::new(config));
    nodes.iter().for_each(|node| boot(&mut world, *node));
    world
}

/// Starts a node with a new machine and its old disk.
pub fn boot<M: Describe, S: Stage<M>>(world: &mut World<M, S>, node: NodeId) {
    let Staged { group, stage, .. } = &mut world.environment;
    let machine = stage.restore(group.reboot(node, false), &mut group.history);
    world.start(node, machine);
}

/// Delivers messages in order until none is in flight. No time passes.
pub fn deliver_all<M: Describe, S: Stage<M>>(world: &mut World<M, S>) {
    while !world.network.is_empty() {
        world.deliver(0);
    }
}
