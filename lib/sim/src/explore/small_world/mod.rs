//! [`SmallWorld`]: a few machines with everything that can happen to them, as a [`Model`].

mod actions;
mod budgets;
mod choices;
mod describe;
mod state;
mod symmetry;
mod transition;
mod view;

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use synod_machine::{Describe, Machine, NodeId, RequestId, StateInvariant};

use super::{End, Explore, Footprint, Model, Orbit, Path, Property, Report};
use crate::RoleNames;
pub use actions::{Action, ActionKind};
pub use budgets::Budgets;
use choices::ChoiceSequence;
pub use state::State;
use symmetry::Symmetry;
use transition::NoRecorder;
pub use view::StateView;

/// A machine that can be explored, because it can be copied and hashed. Its worker never finishes a
/// job, which a worker is allowed to do.
pub trait Explorable:
    Machine<
        Message: Send + Sync,
        Timer: Send + Sync,
        Command: Send + Sync,
        Reply: Send + Sync,
        Event: Send + Sync,
        Write: Send + Sync,
    > + Clone
    + Hash
    + Send
    + Sync
    + 'static
{
}

impl<M> Explorable for M where
    M: Machine<
            Message: Send + Sync,
            Timer: Send + Sync,
            Command: Send + Sync,
            Reply: Send + Sync,
            Event: Send + Sync,
            Write: Send + Sync,
        > + Clone
        + Hash
        + Send
        + Sync
        + 'static
{
}

/// The type of a world's history, which properties can use. It is part of the state, so it should
/// be small, and hold nothing that no property needs.
pub trait History: Clone + Hash + Send + Sync + 'static {}
impl<H: Clone + Hash + Send + Sync + 'static> History for H {}

/// An event that is visible from outside a node.
#[derive(Debug)]
pub enum Observation<'a, M: Machine> {
    /// A node received a client's command.
    Command {
        /// The node.
        node: NodeId,
        /// The number of the command in the order in which the world lists them, from 1.
        id: RequestId,
        /// The command.
        command: &'a M::Command,
    },
    /// A node sent a reply.
    Reply {
        /// The node.
        node: NodeId,
        /// The id of the command.
        id: RequestId,
        /// The reply.
        reply: &'a M::Reply,
    },
    /// A machine emitted an event.
    Event {
        /// The node.
        node: NodeId,
        /// The event.
        event: &'a M::Event,
    },
    /// A node crashed.
    Crash {
        /// The node.
        node: NodeId,
    },
    /// A node restarted.
    Restart {
        /// The node.
        node: NodeId,
    },
}

/// A command that a client sends.
struct ClientCommand<M: Machine> {
    id: RequestId,
    command: M::Command,
    /// The client sends it only after the reply to the command before.
    waits: bool,
}

type Boot<M> = Box<dyn Fn(NodeId) -> M + Send + Sync>;
type Observe<M, H> = Box<dyn Fn(&mut H, Observation<'_, M>) + Send + Sync>;
type Within<M, H> = Box<dyn Fn(&StateView<'_, M, H>) -> bool + Send + Sync>;

/// Two to four nodes of one mechanism, with client commands, budgets for faults, and properties.
///
/// ```
/// # use synod_machine::*;
/// use synod_sim::explore::{Budgets, Explore, SmallWorld};
/// # #[derive(Clone, Hash)] struct Register(u8);
/// # impl Machine for Register {
/// #     type Message = u8; type Timer = Never; type Command = u8; type Reply = Never; type Event = Never;
/// #     type Write = Never; type Job = Never; type Done = Never;
/// #     const NEEDS: Needs = Needs::NONE;
/// #     fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
/// #         match input {
/// #             Input::Command { command, .. } => { self.0 = command; fx.send(NodeId(3 - cx.me.0), command); }
/// #             Input::Receive { message, .. } => self.0 = message,
/// #             _ => {}
/// #         }
/// #     }
/// #     fn inspect(&self, _: &mut View) {}
/// # }
///
/// // Two nodes, each of which sends its own write to the other. Do they agree in the end?
/// let world = SmallWorld::new(2, |_| Register(0))
///     .command(NodeId(1), 7)
///     .command(NodeId(2), 8)
///     .budgets(Budgets { losses: 1, ..Budgets::NONE })
///     .eventually("agreement", |view| {
///         let values: Vec<u8> = view.machines().map(|(_, register)| register.0).collect();
///         if values[0] == values[1] { Ok(()) } else { Err(format!("the nodes are left with {values:?}")) }
///     });
/// let report = Explore::default().run(&world);
/// assert_eq!(report.assert_violates("agreement").path.steps(), 4); // The messages cross.
/// ```
pub struct SmallWorld<M: Explorable, H: History = ()> {
    nodes: Vec<NodeId>,
    boot: Boot<M>,
    /// The commands of each node.
    commands: Vec<Vec<ClientCommand<M>>>,
    budgets: Budgets,
    fifo: bool,
    timers_wait: bool,
    synchronous_disk: bool,
    clock_step: Duration,
    history: H,
    observe: Option<Observe<M, H>>,
    within: Option<Within<M, H>>,
    symmetry: Option<Symmetry<M, H>>,
    role: Box<dyn Fn(&M) -> char + Send + Sync>,
    role_names: RoleNames,
    properties: Vec<Property<Self>>,
}

/// Worlds with more nodes are too large to explore.
const NODES_MAX: usize = 16;

impl<M: Explorable> SmallWorld<M> {
    /// A world of the nodes `1..=count`. `boot` returns a machine as it is before `Input::Start`,
    /// at the first start and at each restart. There are no faults unless [`SmallWorld::budgets`]
    /// allows them.
    ///
    /// # Panics
    /// When `count` is not in 1 to 16.
    pub fn new(count: usize, boot: impl Fn(NodeId) -> M + Send + Sync + 'static) -> Self {
        SmallWorld::with_history(count, boot, (), |(), _| {})
    }
}

impl<M: Explorable + Describe> SmallWorld<M> {
    /// A world of the nodes `1..=count` of a described mechanism, with its roles and invariants.
    ///
    /// # Panics
    /// Panics like [`SmallWorld::new`].
    pub fn described(count: usize, config: M::Config) -> Self {
        SmallWorld::new(count, move |node| M::boot(&config, node)).with_description()
    }
}

impl<M: Explorable + Describe, H: History> SmallWorld<M, H> {
    /// Adds the roles and the invariants of the machine's description.
    pub fn with_description(self) -> Self {
        let world = self.role(M::role_letter).role_names(M::ROLES);
        M::INVARIANTS.iter().fold(world, |world, &StateInvariant { property, holds }| {
            world.always(property, move |view| holds(&view.machines().collect::<Vec<_>>()))
        })
    }
}

impl<M: Explorable, H: History> SmallWorld<M, H> {
    /// A world with a history variable, which `observe` updates at every [`Observation`]. It lets
    /// properties refer to what the nodes themselves may have forgotten, such as the value that was
    /// decided first.
    ///
    /// # Panics
    /// Panics like [`SmallWorld::new`].
    pub fn with_history(
        count: usize,
        boot: impl Fn(NodeId) -> M + Send + Sync + 'static,
        history: H,
        observe: impl Fn(&mut H, Observation<'_, M>) + Send + Sync + 'static,
    ) -> Self {
        assert!((1..=NODES_MAX).contains(&count), "a small world has 1 to {NODES_MAX} nodes, not {count}");
        let world = SmallWorld {
            nodes: (1..=count as u64).map(NodeId).collect(),
            boot: Box::new(boot),
            commands: (0..count).map(|_| Vec::new()).collect(),
            budgets: Budgets::NONE,
            fifo: M::NEEDS.fifo,
            timers_wait: M::NEEDS.bounded_delay,
            synchronous_disk: false,
            clock_step: Duration::ZERO,
            history,
            observe: (size_of::<H>() > 0).then(|| Box::new(observe) as Observe<M, H>),
            within: None,
            symmetry: None,
            role: Box::new(|_| '·'),
            role_names: &[],
            properties: Vec::new(),
        };
        world.always(NO_PANIC, |view| view.panic().map_or(Ok(()), |message| Err(message.to_owned())))
    }

    /// A client sends this command to `node` at any time while it is up. The commands of one node
    /// arrive in the order listed.
    ///
    /// # Panics
    /// When the world has no such node.
    pub fn command(self, node: NodeId, command: M::Command) -> Self {
        self.add_command(node, command, false)
    }

    /// Like [`SmallWorld::command`], but only after the reply to the command listed before it for
    /// that node.
    ///
    /// # Panics
    /// When the world has no such node.
    pub fn then(self, node: NodeId, command: M::Command) -> Self {
        self.add_command(node, command, true)
    }

    fn add_command(mut self, node: NodeId, command: M::Command, waits: bool) -> Self {
        let id = RequestId(1 + self.commands.iter().map(|listed| listed.len() as u64).sum::<u64>());
        let index = self.index(node).unwrap_or_else(|| panic!("the world has no {node}"));
        self.commands[index].push(ClientCommand { id, command, waits });
        self
    }

    /// How many faults of each kind can happen in one run.
    pub fn budgets(mut self, budgets: Budgets) -> Self {
        self.budgets = budgets;
        self
    }

    /// Lets messages of one link overtake each other, although the machine needs FIFO links.
    pub fn unordered(mut self) -> Self {
        self.fifo = false;
        self
    }

    /// Keeps messages of one link in order, although the machine does not need it. This gives fewer
    /// states.
    pub fn fifo(mut self) -> Self {
        self.fifo = true;
        self
    }

    /// Whether timers fire only when no message or write is in progress, because every timeout is
    /// longer than those take. Otherwise an armed timer can fire at any time. The default is what
    /// the machine needs (`bounded_delay`).
    pub fn timers_wait(mut self, wait: bool) -> Self {
        self.timers_wait = wait;
        self
    }

    /// Makes writes durable at once: no crash happens between a step and the sync of its writes.
    /// This saves many states, and hides little if all sends of the machine wait for its writes.
    pub fn synchronous_disk(mut self) -> Self {
        self.synchronous_disk = true;
        self
    }

    /// Advances a node's clock by `step` whenever one of its timers fires; otherwise clocks stand
    /// still. This is for machines that check the time when a timer fires. The clocks of different
    /// nodes are independent.
    pub fn clock_step(mut self, step: Duration) -> Self {
        self.clock_step = step;
        self
    }

    /// Bounds an infinite world: states for which `within` is false are checked, but not expanded.
    pub fn within(mut self, within: impl Fn(&StateView<'_, M, H>) -> bool + Send + Sync + 'static) -> Self {
        self.within = Some(Box::new(within));
        self
    }

    /// A machine's current role as a letter, for diagrams.
    pub fn role(mut self, role: impl Fn(&M) -> char + Send + Sync + 'static) -> Self {
        self.role = Box::new(role);
        self
    }

    /// The names of these letters.
    pub fn role_names(mut self, names: RoleNames) -> Self {
        self.role_names = names;
        self
    }

    /// A safety property; see [`Property::always`].
    pub fn always(
        mut self,
        name: &str,
        judge: impl Fn(&StateView<'_, M, H>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.properties.push(Property::always(name, move |world: &Self, state| judge(&world.view(state))));
        self
    }

    /// A liveness property; see [`Property::eventually`].
    pub fn eventually(
        mut self,
        name: &str,
        judge: impl Fn(&StateView<'_, M, H>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.properties
            .push(Property::eventually(name, move |world: &Self, state| judge(&world.view(state))));
        self
    }

    /// A reachability property; see [`Property::sometimes`].
    pub fn sometimes(
        mut self,
        name: &str,
        test: impl Fn(&StateView<'_, M, H>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.properties.push(Property::sometimes(name, move |world: &Self, state| test(&world.view(state))));
        self
    }

    /// The needs of the machine that this world breaks. A violation in such a world is no fault of
    /// the machine.
    pub fn broken_needs(&self) -> Vec<String> {
        let (needs, budgets) = (M::NEEDS, &self.budgets);
        let mut broken = Vec::new();
        let mut note = |breaks: bool, what: &str| {
            if breaks {
                broken.push(what.to_owned());
            }
        };
        note(needs.fifo && !self.fifo, "fifo: messages of one link overtake each other");
        note(needs.reliable && budgets.losses > 0, "reliable: messages are lost");
        note(needs.reliable && budgets.duplicates > 0, "reliable: messages are duplicated");
        note(
            needs.bounded_delay && !self.timers_wait && budgets.timeouts > 0,
            "bounded delay: timers fire before messages arrive",
        );
        note(needs.stable_storage && budgets.wipes > 0, "stable storage: disks are wiped");
        broken
    }

    /// Explores the world with the default options.
    pub fn explore(&self) -> Report {
        Explore::default().run(self)
    }

    fn view<'a>(&'a self, state: &'a State<M, H>) -> StateView<'a, M, H> {
        StateView { nodes: &self.nodes, state }
    }

    fn index(&self, node: NodeId) -> Option<usize> {
        let index = usize::try_from(node.0.checked_sub(1)?).ok()?;
        (index < self.nodes.len()).then_some(index)
    }
}

/// A property of every world: no machine panics.
const NO_PANIC: &str = "no panic";

impl<M: Explorable, H: History> Model for SmallWorld<M, H> {
    type State = State<M, H>;
    type Action = Action;

    fn initial(&self) -> Vec<State<M, H>> {
        let (mut choices, mut states) = (ChoiceSequence::default(), Vec::new());
        loop {
            states.push(self.start(&mut choices, &mut NoRecorder));
            if !choices.advance() {
                return states;
            }
        }
    }

    fn actions(&self, state: &State<M, H>, actions: &mut Vec<Action>) {
        self.list(state, actions);
    }

    fn apply(&self, state: &State<M, H>, action: &Action, next: &mut Vec<State<M, H>>) {
        let mut choices = ChoiceSequence::default();
        loop {
            next.push(self.next_state(state, *action, &mut choices, &mut NoRecorder));
            if !choices.advance() {
                return;
            }
        }
    }

    fn properties(&self) -> &[Property<Self>] {
        &self.properties
    }

    fn fingerprint(&self, state: &State<M, H>) -> u64 {
        state.fingerprint()
    }

    fn end(&self, state: &State<M, H>, actions: &[Action]) -> End {
        self.ended(state, actions)
    }

    fn has_footprints(&self) -> bool {
        // States beyond a bound are not expanded, so a path must not be left out in favour of one
        // that leads through them.
        self.within.is_none()
    }

    fn footprint(&self, state: &State<M, H>, action: &Action) -> Footprint {
        self.footprint_of(state, *action)
    }

    fn touched(&self, before: &State<M, H>, after: &State<M, H>) -> u32 {
        if Arc::ptr_eq(&before.history, &after.history) { 0 } else { 1 << actions::HISTORY }
    }

    fn has_symmetry(&self) -> bool {
        self.assert_symmetric_start();
        self.symmetry.as_ref().is_some_and(|symmetry| symmetry.permutations.len() > 1)
    }

    fn orbit(&self, state: &State<M, H>) -> Orbit {
        self.orbit_of(state)
    }

    fn symmetry(&self) -> Option<String> {
        let symmetry = self.symmetry.as_ref()?;
        let (nodes, ways) = (symmetry.group_names(), symmetry.permutations.len());
        Some(format!("{nodes} are interchangeable ({ways} ways to name them)"))
    }

    fn remarks(&self) -> Vec<String> {
        self.broken_needs()
            .into_iter()
            .map(|need| format!("this world breaks what the machine needs, {need}"))
            .collect()
    }

    fn tell(&self, path: &Path) -> Vec<String> {
        self.path_lines(path).unwrap_or_else(|error| vec![error])
    }

    fn draw(&self, path: &Path) -> Option<String> {
        let steps = crate::Diagram { steps: true, ..crate::Diagram::default() };
        self.drawn(path, &steps).ok()
    }
}
