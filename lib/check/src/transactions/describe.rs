//! Transactions and dependencies in words.

use super::anomaly::{Anomaly, Dependency, Order, Witness};
use super::facts::{DirectAnomaly, NONE};
use super::history::{History, Stored, values_written};
use super::operation::{Kind, Operation, Status, TransactionId, Value};

use crate::model::Model;

/// The longest list that is shown in full. A longer list is shown by its end, where the versions
/// differ.
const ELEMENTS_SHOWN_MAX: usize = 6;
/// Most operations of a transaction that are written.
const OPERATIONS_SHOWN_MAX: usize = 12;

/// A transaction in words: its session, its operations and its outcome.
pub(super) fn transaction(history: &History, id: TransactionId) -> String {
    let header = history.header(id);
    let operations = history.operations(id);
    let mut shown: Vec<String> =
        operations.iter().take(OPERATIONS_SHOWN_MAX).map(|each| operation(history, each)).collect();
    if operations.len() > OPERATIONS_SHOWN_MAX {
        shown.push(format!("and {} more", operations.len() - OPERATIONS_SHOWN_MAX));
    }
    let outcome = match header.status {
        Status::Committed => "",
        Status::Aborted => ", aborted",
        Status::Unknown => ", outcome unknown",
    };
    let times = match (header.invoked, header.completed) {
        _ if history.are_times_only_an_order() => String::new(),
        (Some(invoked), Some(completed)) => format!(", {invoked:?} to {completed:?}"),
        (Some(invoked), None) => format!(", from {invoked:?}"),
        _ => String::new(),
    };
    format!("{id} (session {}{times}{outcome}): {}", header.session.0, shown.join(", "))
}

fn operation(history: &History, operation: &Operation) -> String {
    let key = history.key_name(operation.key());
    match operation {
        Operation::Append(_, value) => format!("append {} to {key}", history.value_name(*value)),
        Operation::ReadList(_, values) => {
            let values: Vec<i64> = values.iter().map(|value| value.0).collect();
            format!("read {key} = {}", list(history, &values))
        }
        Operation::Write(_, value) => format!("write {key} = {}", history.value_name(*value)),
        Operation::Read(_, Some(value)) => format!("read {key} = {}", history.value_name(*value)),
        Operation::Read(_, None) => format!("read {key} = nothing"),
        Operation::Unseen(_) => format!("read {key}, unseen"),
    }
}

fn list(history: &History, values: &[i64]) -> String {
    let hidden = values.len().saturating_sub(ELEMENTS_SHOWN_MAX);
    let mut shown: Vec<String> =
        values[hidden..].iter().map(|value| history.value_name(Value(*value))).collect();
    if hidden > 0 {
        shown.insert(0, format!("… {hidden} more"));
    }
    format!("[{}]", shown.join(", "))
}

/// Why one transaction is before another: the operations that prove it.
pub(super) fn justification(
    history: &History,
    (from, dependency, key): (u32, Dependency, u32),
    to: u32,
) -> String {
    let (from, to) = (TransactionId(from), TransactionId(to));
    let is_list = history.kind() != Some(Kind::Register);
    let verb = if is_list { "appended" } else { "wrote" };
    let name = || history.key_name(history.key(key));
    let wrote =
        |id: TransactionId| value_name(history, values_written(history.stored(id.0), key).next_back());
    let time = |time: Option<std::time::Duration>| {
        time.filter(|_| !history.are_times_only_an_order())
            .map_or_else(String::new, |at| format!(" at {at:?}"))
    };
    match dependency {
        Dependency::Process => format!("session {} ran {from} and then {to}", history.header(from).session.0),
        Dependency::RealTime => {
            let (completed, invoked) = (history.header(from).completed, history.header(to).invoked);
            format!("{from} completed{} before {to} was invoked{}", time(completed), time(invoked))
        }
        Dependency::WriteWrite if is_list => {
            format!("{from} appended {} to {}, and {to} appended {} after it", wrote(from), name(), wrote(to))
        }
        Dependency::WriteWrite => {
            format!("{from} wrote {0} = {1} before {to} wrote {0} = {2}", name(), wrote(from), wrote(to))
        }
        Dependency::WriteRead => format!("{}, and {from} {verb} {}", shown(history, to, key), wrote(from)),
        Dependency::ReadWrite if is_list => {
            format!("{}, which does not have {} yet that {to} appended", shown(history, from, key), wrote(to))
        }
        Dependency::ReadWrite => {
            format!("{}, which {to} replaced by {}", shown(history, from, key), wrote(to))
        }
    }
}

/// A transaction's read, as a clause.
pub(super) fn shown(history: &History, reader: TransactionId, key: u32) -> String {
    format!("{reader} read {} = {}", history.key_name(history.key(key)), read(history, reader, key))
}

fn value_name(history: &History, value: Option<i64>) -> String {
    value.map_or_else(|| "nothing".into(), |value| history.value_name(Value(value)))
}

/// A transaction's first read of a key.
fn read(history: &History, id: TransactionId, key: u32) -> String {
    let stored = history.stored(id.0);
    let index = stored.iter().position(|operation| {
        operation.key() == key && !matches!(operation, Stored::Write { .. } | Stored::Unseen { .. })
    });
    match index.map(|index| (index, stored[index])) {
        Some((_, Stored::Value { value, .. })) => history.value_name(Value(value)),
        Some((index, Stored::Prefix { .. } | Stored::Stray { .. })) => {
            list(history, &history.list(stored, index))
        }
        _ => "nothing".into(),
    }
}

/// The witness of an anomaly that is not a cycle.
pub(super) fn direct_anomaly(history: &History, found: &DirectAnomaly) -> Witness {
    let (reader, other) = (TransactionId(found.transaction), TransactionId(found.other));
    let (key, value) = (history.key_name(history.key(found.key)), value_name(history, found.value));
    let sentence = match found.anomaly {
        Anomaly::GarbageRead => format!("{reader} read {value} in {key}, which nobody wrote"),
        Anomaly::DuplicateElements => {
            format!("{reader} read {value} twice in {key}, where it was appended once")
        }
        Anomaly::IncompatibleOrder if found.value.is_some() => {
            format!("{value} was seen in {key} before or without what {reader} had appended there earlier")
        }
        Anomaly::IncompatibleOrder => {
            let longest = list(history, history.trunk(found.key));
            format!("{reader} read a list of {key} that contradicts the longest one, {longest}")
        }
        Anomaly::G1a => format!("{reader} read {value} in {key}, which {other} wrote and aborted"),
        Anomaly::DirtyUpdate => {
            format!("{reader} wrote to {key} on top of {value}, which {other} wrote and aborted")
        }
        Anomaly::G1b => {
            format!("{reader} read {value} in {key}, which {other} replaced itself before it committed")
        }
        Anomaly::G1c => {
            format!("{reader} read {value} in {key}, a value that only {reader} itself wrote, and only later")
        }
        _ => format!("{reader} contradicts in {key} what it had read or written itself"),
    };
    let transactions: Vec<TransactionId> = [reader, other].into_iter().filter(|id| id.0 != NONE).collect();
    Witness {
        anomaly: found.anomaly,
        order: Order::Data,
        breaks: if found.anomaly == Anomaly::Internal { Model::ReadAtomic } else { Model::ReadCommitted },
        descriptions: transactions.iter().map(|id| transaction(history, *id)).collect(),
        transactions,
        steps: Vec::new(),
        sentence,
    }
}
