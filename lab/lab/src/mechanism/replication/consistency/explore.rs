//! Small worlds of one store with a few operations. Each shows the shortest history that keeps a
//! model and breaks the next stronger one, or that a level keeps its own whatever happens.

use synod_check::history::{Client, OperationId, Recorder};
use synod_check::model::Model;
use synod_machine::{NodeId, RequestId};
use synod_protocols::replication::shared_memory::{Command, Config, Key, Level, Replica, Reply, invariants};
use synod_sim::explore::{Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::replication::memory::judge;
use crate::mechanism::shorthand::*;

const X: Key = Key(0);
const Y: Key = Key(1);

/// Each client's operations, in order.
pub type Operations = &'static [(u64, Command)];

/// One writes, the other reads.
const WRITE_AND_READ: Operations = &[(1, Command::Write(X, 1)), (2, Command::Read(X))];
/// Each writes one key and reads the other.
const CROSSED: Operations =
    &[(1, Command::Write(X, 1)), (1, Command::Read(Y)), (2, Command::Write(Y, 1)), (2, Command::Read(X))];
/// One writes both keys, the other reads them the other way round.
const IN_ORDER: Operations =
    &[(1, Command::Write(X, 1)), (1, Command::Write(Y, 1)), (2, Command::Read(Y)), (2, Command::Read(X))];
/// Both write the same key.
const CONFLICT: Operations = &[(1, Command::Write(X, 1)), (2, Command::Write(X, 2))];
/// Enough to break every model but that which the level keeps.
const MIXED: Operations = &[
    (1, Command::Write(X, 1)),
    (1, Command::Write(Y, 1)),
    (1, Command::Read(X)),
    (2, Command::Write(X, 2)),
    (2, Command::Read(Y)),
    (2, Command::Read(X)),
];

parameters! {
    /// The consistency level of the store.
    const LEVEL = word("level", &["linearizable", "sequential", "causal", "eventual"]);
    /// Whether the sequential store makes reads wait instead of writes.
    const FAST_WRITES = switch("fast-writes", false);
}

pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// Two nodes with three operations each, in any order of messages: the history satisfies the
    /// model of the level.
    Exploration::new("promised", &[LEVEL, FAST_WRITES], explorer!(|settings| promised(settings))),
    /// Sequential is not linearizable: one node writes, then the other reads the old value.
    Exploration::new(
        "stale-read",
        &[],
        explorer!(|_| world(at(Level::Sequential), WRITE_AND_READ, Model::Linearizable))
    )
    .violates("linearizability"),
    /// Causal is not sequential: each node writes one key, then reads the old value of the other.
    Exploration::new("two-orders", &[], explorer!(|_| world(at(Level::Causal), CROSSED, Model::Sequential)))
        .violates("sequential consistency"),
    /// Eventual is not causal: a node sees the second write of another, and not its first.
    Exploration::new(
        "effect-before-cause",
        &[],
        explorer!(|_| world(at(Level::Eventual), IN_ORDER, Model::Causal))
    )
    .violates("causal consistency"),
    /// Causal does not imply eventual: two nodes write the same key, all messages arrive, and the
    /// copies differ for good.
    Exploration::new("never-agree", &[], explorer!(|_| converging(at(Level::Causal), CONFLICT)))
        .violates("eventual consistency"),
];

fn promised(settings: &Settings) -> SmallWorld<Replica, Seen> {
    let (_, config) = settings.config::<Replica>(2);
    match judge::kept(config.level) {
        Some(model) => world(config, MIXED, model),
        None => converging(config, MIXED),
    }
}

/// The default configuration of a level.
pub fn at(level: Level) -> Config {
    Config { level, ..Config::default() }
}

/// The commands and replies in order, and the checker's verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    events: Vec<Event>,
    broken: Option<String>,
    /// The number of operations that were answered with a result.
    pub answers: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Event {
    Asked(NodeId, RequestId, Command),
    Told(RequestId, Reply),
}

impl Seen {
    fn observe(&mut self, observation: &Observation<'_, Replica>, model: Model) {
        match observation {
            Observation::Command { node, id, command } => {
                self.events.push(Event::Asked(*node, *id, **command));
            }
            Observation::Reply { id, reply, .. } => {
                self.events.push(Event::Told(*id, **reply));
                self.broken = self.judge(model);
            }
            _ => {}
        }
    }

    fn judge(&self, model: Model) -> Option<String> {
        let mut recorder = Recorder::new();
        let mut operations: Vec<(RequestId, OperationId)> = Vec::new();
        for (event, index) in self.events.iter().zip(0..) {
            let now = ms(index);
            match event {
                Event::Asked(node, id, command) => {
                    let operation = recorder.invoke(Client(node.0), now, judge::asked(*command)).ok()?;
                    operations.push((*id, operation));
                }
                Event::Told(id, reply) => {
                    let (_, operation) = operations.iter().find(|(asked, _)| asked == id)?;
                    recorder.complete(*operation, now, judge::told(*reply)?).ok()?;
                }
            }
        }
        judge::breach(model, &recorder.finish()).map(|breach| breach.to_string())
    }
}

/// Two nodes with these operations, whose history keeps a model.
pub fn world(config: Config, operations: Operations, model: Model) -> SmallWorld<Replica, Seen> {
    unchecked(config, operations, Some(model))
        .always(judge::property(model), |view| view.history().broken.clone().map_or(Ok(()), Err))
}

/// Two nodes with these operations, whose copies are equal when all messages have arrived.
fn converging(config: Config, operations: Operations) -> SmallWorld<Replica, Seen> {
    unchecked(config, operations, None).eventually("eventual consistency", |view| {
        invariants::converged(view.machines().map(|(_, replica)| replica))
    })
}

/// Two nodes whose clients wait for each answer before their next operation. Only a world with a
/// `model` records their history.
pub fn unchecked(config: Config, operations: Operations, model: Option<Model>) -> SmallWorld<Replica, Seen> {
    let boot = move |node| Replica::new(node, [1, 2].map(NodeId), config.clone());
    let observe = move |seen: &mut Seen, observation: Observation<'_, Replica>| {
        seen.answers += usize::from(
            matches!(observation, Observation::Reply { reply, .. } if *reply != Reply::Unavailable),
        );
        model.into_iter().for_each(|model| seen.observe(&observation, model));
    };
    let mut world = SmallWorld::with_history(2, boot, Seen::default(), observe);
    for (index, &(node, command)) in operations.iter().enumerate() {
        let waits = operations[..index].iter().any(|(other, _)| *other == node);
        world = if waits { world.then(NodeId(node), command) } else { world.command(NodeId(node), command) };
    }
    world
}
