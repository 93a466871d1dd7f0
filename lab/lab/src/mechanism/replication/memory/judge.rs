//! The checkers' verdict on a history of registers.

use synod_check::history::History;
use synod_check::linearizability::{Effort, Limits};
use synod_check::model::{Breach, Finding, Model};
use synod_check::read_write::{self, Trace};
use synod_check::specification::{At, RegisterInput, RegisterOutput};
use synod_protocols::replication::shared_memory::{Command, INITIAL, Key, Level, Reply, Value};

pub type Asked = At<Key, RegisterInput<Value>>;
pub type Told = RegisterOutput<Value>;

/// An operation in the terms of the checkers.
pub fn asked(command: Command) -> Asked {
    match command {
        Command::Read(key) => At { key, input: RegisterInput::Read },
        Command::Write(key, value) => At { key, input: RegisterInput::Write(value) },
    }
}

/// The answer in the terms of the checkers; none if the client does not know what happened.
pub fn told(reply: Reply) -> Option<Told> {
    match reply {
        Reply::Value(value) => Some(RegisterOutput::Value(value)),
        Reply::Written => Some(RegisterOutput::Written),
        Reply::Unavailable => None,
    }
}

/// Why a history breaks a model, if it does. Where the checker finds no answer within its limits,
/// nothing is claimed.
pub fn breach(model: Model, history: &History<Asked, Told>) -> Option<Breach> {
    let trace = Trace::of_keyed(history, &INITIAL).expect("reads return values, and writes do not");
    let limits = Limits { steps_max: 500_000, configurations_max: 20_000 };
    match read_write::check(model, &trace, Effort { limits, ..Effort::default() }).finding {
        Finding::Broken(breach) => Some(*breach),
        Finding::Kept | Finding::Unknown { .. } => None,
    }
}

/// The model that a level keeps. The eventual one has none that could be judged before writes stop.
pub fn kept(level: Level) -> Option<Model> {
    match level {
        Level::Linearizable => Some(Model::Linearizable),
        Level::Sequential => Some(Model::Sequential),
        Level::Causal => Some(Model::CausalMemory),
        Level::Eventual => None,
    }
}

/// The model of the next stronger level, which a level does not keep, and the name of the count of
/// runs that show this.
pub fn not_kept(level: Level) -> Option<(Model, &'static str)> {
    match level {
        Level::Linearizable => None,
        Level::Sequential => Some((Model::Linearizable, "store.sequential, not linearizable")),
        Level::Causal => Some((Model::Sequential, "store.causal, not sequential")),
        // This is the weakest of the causal models, which the others imply.
        Level::Eventual => Some((Model::Causal, "store.eventual, not causal")),
    }
}

/// The property of an entry that a model is.
pub fn property(model: Model) -> &'static str {
    match model {
        Model::Linearizable => "linearizability",
        Model::Sequential => "sequential consistency",
        Model::Causal | Model::CausalMemory => "causal consistency",
        _ => "eventual consistency",
    }
}

/// All writes, and the reads from the operation `first` on. When writes have stopped and the copies
/// have become equal, these reads must agree.
pub fn end_of(history: &History<Asked, Told>, first: usize) -> History<Asked, Told> {
    let operations = history.operations().iter().enumerate();
    let end = operations.filter(|(index, operation)| {
        *index >= first || matches!(operation.input.input, RegisterInput::Write(_))
    });
    let end = end.map(|(_, operation)| operation.clone()).collect();
    History::from_operations(end).expect("a part of a history is a history")
}
