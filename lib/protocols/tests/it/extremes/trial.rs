//! [`Trial`]: one mechanism does honest work while it receives messages with extreme fields.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::*;
use synod_protocols::fields;
use synod_sim::manual::{Cluster, Due, Environment, InFlight, Node};
use synod_sim::{Delay, Stream};

use super::alteration::{Alteration, EXTREMES, Extreme, Visit, altered, fields_of};

/// The longest timer. A mechanism must bound a duration from a peer before it waits for it.
const TIMER_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);
/// A node that is a member of no group.
const STRANGER: NodeId = NodeId(77);
/// The number of messages that are altered in a run: the first of each shape.
const SHAPES_MAX: usize = 10;
/// The environment variable that turns on all alterations, more messages and more runs.
const THOROUGH: &str = "SYNOD_EXTREMES";
/// With this many messages in flight, each message causes more than one other.
const STORM: usize = 2_000;

/// The nodes of a trial.
pub type World<M> = Cluster<M, Checks<M>>;
type Sent<M> = InFlight<<M as Machine>::Message>;

/// What can travel between processes.
pub trait Wire: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Wire for T {}

/// A mechanism's configuration and honest work.
pub struct Trial<M: Describe> {
    /// The nodes are `n1` to this one.
    pub nodes: u64,
    pub config: M::Config,
    /// Begins the piece of honest work with this number.
    pub ask: fn(&mut World<M>, u64),
    /// Whether work that began after this time is done.
    pub is_done: fn(&World<M>, Mono) -> bool,
    /// The time between two pieces of work.
    pub pace: Duration,
    /// Messages are altered until this time.
    pub shown: Duration,
    /// After an altered message, work must be done again within this time.
    pub patience: Duration,
    /// Whether nodes know their peers, and must ignore strangers.
    pub knows_members: bool,
    /// Whether work goes on after a lie: a false message that could have been true.
    pub survives_lies: bool,
    /// Whether lies can make the nodes send messages without end. A run then ends early.
    pub may_storm: bool,
    /// An invariant that is not checked, because an absurd value can break it unnoticed.
    pub excused: Option<&'static str>,
    /// A check after every event, in addition to the invariants of the description.
    pub look: fn(&World<M>) -> Result<(), String>,
    /// Changes the world before the nodes start.
    pub prepare: fn(&mut World<M>),
    /// Finds the fields that a peer could alter.
    pub visit: Visit<M::Message>,
    /// The worker of a machine that has jobs.
    pub work: fn(M::Job) -> Option<M::Done>,
}

/// The environment of a trial's nodes: it checks the description's invariants until a peer lies.
#[derive(Clone)]
pub struct Checks<M: Describe> {
    pub group: Group<M>,
    lied: bool,
    excused: Option<&'static str>,
    work: fn(M::Job) -> Option<M::Done>,
}

impl<M: Describe> Checks<M> {
    fn observe(&mut self, node: NodeId, observed: Observed<'_, M>) -> Result<(), String> {
        if self.lied {
            return Ok(());
        }
        match self.group.observe(node, observed) {
            Err(broken) if Some(broken.property) != self.excused => Err(broken.to_string()),
            _ => Ok(()),
        }
    }
}

impl<M: Describe> Environment<M> for Checks<M> {
    fn effect(&mut self, cx: &Context<'_>, _: &M, effect: &Effect<M>) -> Result<(), String> {
        match effect {
            Effect::Arm { most, .. } if *most > TIMER_MAX => Err(format!("{} waits for {most:?}", cx.me)),
            Effect::Emit(event) => self.observe(cx.me, Observed::Event(event)),
            _ => Ok(()),
        }
    }

    fn reply(&mut self, node: NodeId, _: RequestId, reply: &M::Reply) -> Result<(), String> {
        self.observe(node, Observed::Reply(reply))
    }

    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<M>>) -> Result<(), String> {
        let machines = || nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        machines().try_for_each(|(id, machine)| self.observe(id, Observed::Step(machine)))?;
        if self.lied { Ok(()) } else { Group::check_state(machines()).map_err(|broken| broken.to_string()) }
    }

    fn work(&mut self, _: NodeId, _: Mono, job: M::Job, out: &mut Output<M>) {
        out.done.extend((self.work)(job));
    }
}

impl<M: Describe<Message: Wire> + Clone> Trial<M> {
    /// A trial of `nodes` nodes with options such as `"retry=50ms bug=none"`.
    pub fn new(
        nodes: u64,
        options: &str,
        ask: fn(&mut World<M>, u64),
        is_done: fn(&World<M>, Mono) -> bool,
    ) -> Self {
        Trial {
            nodes,
            config: crate::steered::configured::<M>(&(1..=nodes).map(NodeId).collect::<Vec<_>>(), options),
            ask,
            is_done,
            pace: Duration::from_millis(100),
            shown: Duration::from_secs(3),
            patience: Duration::from_secs(60),
            knows_members: true,
            survives_lies: true,
            may_storm: false,
            excused: None,
            look: |_| Ok(()),
            prepare: |_| {},
            visit: fields::visit,
            work: |_| None,
        }
    }

    /// Alters each field of each kind of message, one at a time, before or after the honest
    /// message.
    pub fn withstands_each_field(&self) {
        let mut run = Run::new(self, 1);
        let (mut shapes, mut tried, mut harms) = (BTreeSet::new(), 0, Vec::new());
        let shapes_max = if is_thorough() { SHAPES_MAX * 5 } else { SHAPES_MAX };
        while run.world.now < Mono::ZERO + self.shown {
            if let Some(sent) = run.upcoming()
                && shapes.len() < shapes_max
                && shapes.insert(shape(&sent.message))
            {
                let of_field = |field| extremes_of(field).into_iter().map(move |to| Alteration { field, to });
                let alterations = (0..fields_of(self.visit, &sent.message)).flat_map(of_field);
                for (index, (message, lies)) in
                    alterations.filter_map(|one| altered(self.visit, &sent.message, one)).enumerate()
                {
                    harms.extend(run.harm_of(InFlight { message, ..sent.clone() }, lies, index % 2 == 0));
                    tried += 1;
                }
                if self.knows_members {
                    harms.extend(run.harm_of(InFlight { from: STRANGER, ..sent }, true, true));
                    tried += 1;
                }
            }
            run.advance();
        }
        run.recover();
        assert_harmless(&harms, tried);
        assert!(shapes.len() > 1, "expected several shapes of messages, found {shapes:?}");
    }

    /// Alters a tenth of the messages of each run.
    pub fn withstands_many_fields(&self) {
        let seeds = if is_thorough() { 100 } else { 2 };
        let mut harms = Vec::new();
        for seed in 1..=seeds {
            let (mut run, mut draw) = (Run::new(self, seed), Stream::named(seed, "alterations"));
            let mut injected = String::new();
            let harm = panicked(&mut || {
                while run.world.now < Mono::ZERO + self.shown && !run.is_over() {
                    if let Some(sent) = run.upcoming()
                        && draw.below(10) == 0
                    {
                        let field = draw.below(fields_of(self.visit, &sent.message).max(1) as u64) as usize;
                        let alteration = Alteration { field, to: *draw.pick(&EXTREMES) };
                        if let Some((message, lies)) = altered(self.visit, &sent.message, alteration) {
                            injected += &format!("\n{} to {}: {}", sent.from, sent.to, excerpt(&message));
                            run.inject(InFlight { message, ..sent }, lies);
                        }
                    }
                    run.advance();
                }
                run.recover();
            });
            harms.extend(harm.map(|harm| format!("{harm}: seed {seed}, with these messages:{injected}")));
        }
        assert_harmless(&harms, seeds);
    }
}

/// One run of a trial.
#[derive(Clone)]
struct Run<'a, M: Describe> {
    trial: &'a Trial<M>,
    world: World<M>,
    /// The number of pieces of work so far.
    asked: u32,
}

impl<'a, M: Describe + Clone> Run<'a, M> {
    fn new(trial: &'a Trial<M>, seed: u64) -> Self {
        let checks = Checks {
            group: Group::new(trial.config.clone()),
            lied: false,
            excused: trial.excused,
            work: trial.work,
        };
        let mut world = Cluster::with(checks).seeded(seed);
        world.delay = Delay::micros(500, 4_000);
        (trial.prepare)(&mut world);
        for node in (1..=trial.nodes).map(NodeId) {
            world.start(node, M::boot(&trial.config, node));
        }
        Run { trial, world, asked: 0 }
    }

    /// Does the next event, or begins the next piece of work.
    fn advance(&mut self) {
        let next = Mono::ZERO + self.trial.pace * (self.asked + 1);
        if self.world.next_due().is_none_or(|(at, _)| at > next) {
            self.world.now = next;
            self.asked += 1;
            (self.trial.ask)(&mut self.world, self.asked.into());
        } else {
            self.world.advance();
        }
        self.check();
    }

    /// The message that arrives next, unless a timer fires first.
    fn upcoming(&self) -> Option<Sent<M>> {
        let (_, Due::Message(index)) = self.world.next_due()? else { return None };
        Some(self.world.network[index].clone())
    }

    fn inject(&mut self, message: Sent<M>, lies: bool) {
        self.world.environment.lied |= lies;
        self.world.receive(message);
        self.check();
    }

    fn check(&self) {
        if let Some(last) = self.world.network.get(STORM).filter(|_| !self.is_over()) {
            panic!("{STORM} messages are in flight, among them {}", excerpt(&last.message));
        }
        let looked = if self.world.environment.lied { Ok(()) } else { (self.trial.look)(&self.world) };
        if let Some(sentence) = self.world.violation.clone().or(looked.err()) {
            panic!("{sentence}");
        }
    }

    /// Whether lies have begun a storm of messages that the trial allows. The run ends early,
    /// because each event takes time in proportion to the messages in flight.
    fn is_over(&self) -> bool {
        self.trial.may_storm && self.world.environment.lied && self.world.network.len() > STORM / 10
    }

    /// Runs until honest work is done again. After a fatal lie it only checks that nothing panics.
    fn recover(&mut self) {
        let Trial { is_done, shown, patience, survives_lies, .. } = *self.trial;
        let since = self.world.now;
        if self.world.environment.lied && !survives_lies {
            while self.world.now < since + shown && !self.is_over() {
                self.advance();
            }
            return;
        }
        while !is_done(&self.world, since) && !self.is_over() {
            assert!(self.world.now < since + patience, "no progress within {patience:?}");
            self.advance();
        }
    }

    /// The harm that one message does to a copy of this run, if any.
    fn harm_of(&self, sent: Sent<M>, lies: bool, honest_first: bool) -> Option<String> {
        let mut run = self.clone();
        let harm = panicked(&mut || {
            if honest_first {
                run.advance();
            }
            run.inject(sent.clone(), lies);
            run.recover();
        })?;
        Some(format!(
            "{harm}: at {}, {} sent to {}: {}",
            self.world.now,
            sent.from,
            sent.to,
            excerpt(&sent.message)
        ))
    }
}

/// The text of a message without its numbers.
fn shape(message: &dyn Debug) -> String {
    format!("{message:?}").replace(|c: char| c.is_ascii_digit(), "")
}

fn excerpt(message: &dyn Debug) -> String {
    format!("{message:?}").chars().take(400).collect()
}

fn is_thorough() -> bool {
    std::env::var_os(THOROUGH).is_some()
}

/// The values that a field gets: the highest one, and one of the others in turn.
fn extremes_of(field: usize) -> Vec<Extreme> {
    let turn = EXTREMES[field % (EXTREMES.len() - 1)];
    if is_thorough() { EXTREMES.into() } else { vec![turn, Extreme::Most] }
}

fn assert_harmless(harms: &[String], tried: u64) {
    let shown = harms[..harms.len().min(40)].join("\n");
    assert!(harms.is_empty(), "{} of {tried} attempts did harm:\n{shown}", harms.len());
}

/// The message of the panic, if `act` panics.
fn panicked(act: &mut dyn FnMut()) -> Option<String> {
    static HOOK: Once = Once::new();
    thread_local!(static QUIET: Cell<bool> = const { Cell::new(false) });
    // The caller reports the panic, so the hook must not print it as well.
    HOOK.call_once(|| {
        let loud = take_hook();
        set_hook(Box::new(move |panic| {
            if !QUIET.get() {
                loud(panic)
            }
        }));
    });
    QUIET.set(true);
    let outcome = catch_unwind(AssertUnwindSafe(act));
    QUIET.set(false);
    let payload = outcome.err()?;
    let text = payload.downcast_ref::<String>().cloned();
    Some(text.or_else(|| payload.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default())
}
