//! The trial itself: one mechanism, honest work, and messages in which one field is as wrong as it
//! can be.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;
use std::time::Duration;

use synod_machine::*;
use synod_sim::manual::{Cluster, Due, Environment, InFlight};
use synod_sim::{Delay, Stream};

use synod_protocols::fields::{Fields, Visitor};

/// No mechanism waits longer: a duration that a peer named is to be bounded before it is waited for.
const LONGEST: Duration = Duration::from_secs(366 * 24 * 3_600);

pub type World<M> = Cluster<M, TrialEnvironment<M>>;
type Sent<M> = InFlight<<M as Machine>::Message>;

/// What comes of a machine's jobs.
#[derive(Clone)]
pub struct TrialEnvironment<M: Machine>(fn(M::Job) -> Option<M::Done>);

impl<M: Machine> Environment<M> for TrialEnvironment<M> {
    fn effect(&mut self, _: &Context<'_>, _: &M, effect: &Effect<M>) -> Result<(), String> {
        if let Effect::Arm { most, .. } = effect {
            assert!(*most <= LONGEST, "a deadline in {most:?}: who set it?");
        }
        Ok(())
    }

    fn work(&mut self, _: NodeId, _: Mono, job: M::Job, out: &mut Output<M>) {
        out.done.extend((self.0)(job));
    }
}

/// What a mechanism says of itself to be tried.
pub trait Trial {
    /// The mechanism.
    type Machine: Machine<Message: Fields> + Clone;
    /// What invariants must remember; `()` if they need no past.
    type Past: Clone + Default;
    /// Nodes `n1` to this one.
    const NODES: u64 = 3;
    /// Time between two pieces of honest work.
    const PACE: Duration = Duration::from_millis(100);
    /// For so long messages of the honest world are looked at.
    const SHOWN: Duration = Duration::from_secs(3);
    /// Nodes know who belongs to them: who does not is not listened to.
    const KNOWS_MEMBERS: bool = true;
    /// Work goes on also after what could have been true, and was not.
    const SURVIVES_LIES: bool = true;
    /// Whether peers that lie again and again can make its nodes talk without end: a run ends then.
    const MAY_STORM: bool = false;
    /// By then honest work is done again.
    const PATIENCE: Duration = Duration::from_secs(60);

    fn boot(node: NodeId) -> Self::Machine;

    /// One piece of honest work, of that number.
    fn ask(world: &mut World<Self::Machine>, number: u64);

    /// Whether something that was asked for after `since` has been done.
    fn is_done(world: &World<Self::Machine>, since: Mono) -> bool;

    /// What must hold after every event, as long as nobody lies.
    fn look(past: &mut Self::Past, world: &World<Self::Machine>) -> Result<(), String> {
        let _ = (past, world);
        Ok(())
    }

    /// What comes of a job of a machine that has a worker.
    fn work(job: <Self::Machine as Machine>::Job) -> Option<<Self::Machine as Machine>::Done> {
        let _ = job;
        None
    }
}

/// A node that is no member of anything.
const STRANGER: NodeId = NodeId(77);
/// Messages of one run that are altered: each the first that looks so. More with [`THOROUGH`].
const SHAPES_MAX: usize = 10;
/// The variable that asks for all alterations of many more messages, and for many more runs.
const THOROUGH: &str = "SYNOD_EXTREMES";
/// With so many messages in flight, each begets more than one.
const STORM: usize = 2_000;
/// As long as a decoder lets through, or enough to be far more than anybody expects.
const LONG: usize = 1_000;

/// The world with what its invariants remember.
struct Run<T: Trial> {
    world: World<T::Machine>,
    past: T::Past,
    asked: u64,
    next: Mono,
    /// A peer said what can be true and is not: invariants that rest on its word need not hold.
    lied: bool,
}

impl<T: Trial> Clone for Run<T> {
    fn clone(&self) -> Self {
        let Run { world, past, asked, next, lied } = self;
        Run { world: world.clone(), past: past.clone(), asked: *asked, next: *next, lied: *lied }
    }
}

impl<T: Trial> Run<T> {
    fn new(seed: u64) -> Self {
        let mut world = Cluster::with(TrialEnvironment(T::work)).seeded(seed);
        world.delay = Delay::micros(500, 4_000);
        for node in (1..=T::NODES).map(NodeId) {
            world.start(node, T::boot(node));
        }
        Run { world, past: T::Past::default(), asked: 0, next: Mono::ZERO + T::PACE, lied: false }
    }

    /// The next event, or the next piece of work.
    fn go_on(&mut self) {
        if self.world.next_due().is_none_or(|(at, _)| at > self.next) {
            self.world.now = self.next;
            self.next = self.next + T::PACE;
            self.asked += 1;
            T::ask(&mut self.world, self.asked);
        } else {
            self.world.advance();
        }
        self.look();
    }

    /// The message that arrives next, if nothing else happens before.
    fn upcoming(&self) -> Option<Sent<T::Machine>> {
        match self.world.next_due()? {
            (_, Due::Message(place)) => Some(self.world.network[place].clone()),
            (_, Due::Timer(..)) => None,
        }
    }

    fn say(&mut self, message: Sent<T::Machine>, lies: bool) {
        self.lied |= lies;
        self.world.receive(message);
        self.look();
    }

    fn look(&mut self) {
        if let Some(last) = self.world.network.get(STORM)
            && !self.is_over()
        {
            panic!("{STORM} messages are in flight, among them {}", excerpt(&last.message));
        }
        if !self.lied
            && let Err(sentence) = T::look(&mut self.past, &self.world)
        {
            panic!("{sentence}");
        }
    }

    /// Whether lies have made nodes talk without end, and there is nothing more to see.
    fn is_over(&self) -> bool {
        T::MAY_STORM && self.lied && self.world.network.len() > STORM
    }

    /// Honest work is done again, within the mechanism's patience.
    fn recover(&mut self) {
        if self.lied && !T::SURVIVES_LIES {
            let end = self.world.now + T::SHOWN;
            while self.world.now < end && !self.is_over() {
                self.go_on();
            }
            return;
        }
        let since = self.world.now;
        while !T::is_done(&self.world, since) && !self.is_over() {
            assert!(self.world.now < since + T::PATIENCE, "no progress within {:?}", T::PATIENCE);
            self.go_on();
        }
    }
}

/// One field of a message, and what becomes of it.
#[derive(Clone, Copy, Debug)]
struct Alteration {
    /// In the order of the visit.
    field: usize,
    to: Extreme,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Extreme {
    Zero,
    One,
    Less,
    More,
    /// Far, but within what is believed of a peer.
    Far,
    Half,
    AlmostMost,
    Most,
}

const EXTREMES: [Extreme; 8] = [
    Extreme::Zero,
    Extreme::One,
    Extreme::Less,
    Extreme::More,
    Extreme::Far,
    Extreme::Half,
    Extreme::AlmostMost,
    Extreme::Most,
];

impl Extreme {
    fn number(self, number: u64, most: u64) -> u64 {
        match self {
            Extreme::Zero => 0,
            Extreme::One => 1,
            Extreme::Less => number.saturating_sub(1),
            Extreme::More => number.saturating_add(1).min(most),
            Extreme::Far => number.saturating_add(1 << 40).min(most),
            Extreme::Half => most / 2 + 1,
            Extreme::AlmostMost => most - 1,
            Extreme::Most => most,
        }
    }

    fn length(self, length: usize) -> usize {
        match self {
            Extreme::Zero => 0,
            Extreme::Less => length.saturating_sub(1),
            Extreme::More => length + 1,
            Extreme::Most => LONG,
            _ => length,
        }
    }
}

/// Carries an alteration out, and counts fields.
#[derive(Default)]
struct Altering {
    wanted: Option<Alteration>,
    seen: usize,
    changed: bool,
    /// What it says now could be true: only its sender could know better.
    lies: bool,
}

impl Altering {
    fn change<T: PartialEq>(&mut self, old: T, new: impl Fn(Extreme, &T) -> T, is_absurd: bool) -> T {
        let place = self.seen;
        self.seen += 1;
        let Some(Alteration { to, .. }) = self.wanted.filter(|wanted| wanted.field == place) else {
            return old;
        };
        let new = new(to, &old);
        self.changed = new != old;
        let is_extreme = matches!(to, Extreme::Half | Extreme::AlmostMost | Extreme::Most);
        self.lies = !(is_absurd && is_extreme);
        new
    }
}

impl Visitor for Altering {
    fn number(&mut self, number: u64, most: u64) -> u64 {
        self.change(number, |extreme, number| extreme.number(*number, most), true)
    }

    fn name(&mut self, name: NodeId) -> NodeId {
        self.change(name, |extreme, name| NodeId(extreme.number(name.0, u64::MAX)), false)
    }

    fn length(&mut self, length: usize) -> usize {
        self.change(length, |extreme, length| extreme.length(*length), false)
    }
}

fn fields_of<T: Fields + Clone>(message: &T) -> usize {
    let mut altering = Altering::default();
    message.clone().visit(&mut altering);
    altering.seen
}

/// The message with one field altered, and whether it lies now; none if nothing changed.
fn altered<T: Fields + Clone>(message: &T, alteration: Alteration) -> Option<(T, bool)> {
    let mut message = message.clone();
    let mut altering = Altering { wanted: Some(alteration), ..Altering::default() };
    message.visit(&mut altering);
    altering.changed.then_some((message, altering.lies))
}

/// What a message looks like, whatever its numbers are.
fn shape(message: &impl Debug) -> String {
    format!("{message:?}").replace(|c: char| c.is_ascii_digit(), "")
}

fn excerpt(message: &impl Debug) -> String {
    format!("{message:?}").chars().take(400).collect()
}

/// Every field of every kind of message, once with each extreme value, before or after the honest
/// message: no panic, invariants hold unless what was said could be true, and work goes on.
pub fn withstands_each_field<T: Trial>() {
    let mut run = Run::<T>::new(1);
    let (mut shapes, mut tried, mut found) = (BTreeSet::new(), 0, Vec::new());
    let shapes_max = if is_thorough() { SHAPES_MAX * 5 } else { SHAPES_MAX };
    while run.world.now < Mono::ZERO + T::SHOWN {
        if let Some(sent) = run.upcoming()
            && shapes.len() < shapes_max
            && shapes.insert(shape(&sent.message))
        {
            tried += try_all(&run, &sent, &mut found);
        }
        run.go_on();
    }
    run.recover();
    assert!(found.is_empty(), "{} of {tried} alterations did harm:\n{}", found.len(), first_of(&found));
    assert!(shapes.len() > 1, "the work of this trial makes nodes talk: {shapes:?}");
    println!("{} kinds of messages, {tried} alterations", shapes.len());
}

fn is_thorough() -> bool {
    std::env::var_os(THOROUGH).is_some()
}

/// What a field becomes: the highest value in any case, and one of the others in turn.
fn extremes_of(field: usize) -> Vec<Extreme> {
    let turn = EXTREMES[field % (EXTREMES.len() - 1)];
    if is_thorough() { EXTREMES.into() } else { vec![turn, Extreme::Most] }
}

/// Some of what was found, for the person who reads a failure.
fn first_of(found: &[String]) -> String {
    found.iter().take(40).cloned().collect::<Vec<_>>().join("\n")
}

/// What was panicked with, if something was.
fn panicked(act: impl FnOnce()) -> Option<String> {
    static HOOK: Once = Once::new();
    thread_local!(static QUIET: Cell<bool> = const { Cell::new(false) });
    // What is caught here is told by who catches it, once.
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

fn try_all<T: Trial>(run: &Run<T>, sent: &Sent<T::Machine>, found: &mut Vec<String>) -> usize {
    let fields = 0..fields_of(&sent.message);
    let all = |field| extremes_of(field).into_iter().map(move |to| Alteration { field, to });
    let alterations = fields.flat_map(all);
    let messages = alterations.filter_map(|alteration| altered(&sent.message, alteration));
    let mut tried = 0;
    for (message, lies) in messages {
        found.extend(try_one(run, InFlight { message, ..sent.clone() }, lies, tried % 2 == 0));
        tried += 1;
    }
    // The right words of one who has no say.
    if T::KNOWS_MEMBERS {
        found.extend(try_one(run, InFlight { from: STRANGER, ..sent.clone() }, true, true));
    }
    tried + 1
}

/// The harm that one message does, in words.
fn try_one<T: Trial>(run: &Run<T>, sent: Sent<T::Machine>, lies: bool, honest_first: bool) -> Option<String> {
    let mut run = run.clone();
    let said = excerpt(&sent.message);
    let (from, to, at) = (sent.from, sent.to, run.world.now);
    let harm = panicked(|| {
        if honest_first {
            run.go_on();
        }
        run.say(sent, lies);
        run.recover();
    });
    harm.map(|harm| format!("{harm}: at {at} {from} had said to {to}: {said}"))
}

/// Several wrong messages in each run, at any moment.
pub fn withstands_many_fields<T: Trial>() {
    let seeds = if is_thorough() { 100 } else { 2 };
    let mut found = Vec::new();
    for seed in 1..=seeds {
        let (mut run, mut draw) = (Run::<T>::new(seed), Stream::named(seed, "alterations"));
        let mut said = Vec::new();
        let harm = panicked(|| {
            while run.world.now < Mono::ZERO + T::SHOWN && !run.is_over() {
                if let Some(sent) = run.upcoming()
                    && draw.below(10) == 0
                {
                    let fields = fields_of(&sent.message).max(1) as u64;
                    let alteration =
                        Alteration { field: draw.below(fields) as usize, to: *draw.pick(&EXTREMES) };
                    if let Some((message, lies)) = altered(&sent.message, alteration) {
                        said.push(format!("{} to {}: {}", sent.from, sent.to, excerpt(&message)));
                        run.say(InFlight { message, ..sent }, lies);
                    }
                }
                run.go_on();
            }
            run.recover();
        });
        found
            .extend(harm.map(|harm| format!("{harm}: seed {seed}, in which was said:\n{}", said.join("\n"))));
    }
    assert!(found.is_empty(), "{} of {seeds} runs did not end well:\n{}", found.len(), first_of(&found));
}
