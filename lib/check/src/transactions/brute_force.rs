//! The definitions of the models, evaluated over all orders of small histories. The tests compare
//! the checker with it.
//!
//! Nothing here uses dependencies or cycles. Serializability runs the transactions one by one in
//! every order and compares what they read. Snapshot isolation runs every interleaving of snapshots
//! and commits on a store that rejects the second of two concurrent writers. The weaker models are
//! the axioms of Biswas and Enea (OOPSLA 2019), evaluated for every commit order; read committed is
//! PL-2 of Adya (1999) in the same form. A transaction of unknown outcome is tried both as
//! committed and as aborted.

use std::collections::{BTreeMap, BTreeSet};

use super::history::History;
use super::operation::{Header, Key, Operation, Status, TransactionId, Value};
use crate::model::Model;

/// Whether a history keeps a model of transactions. The time grows with the factorial of the number
/// of transactions.
///
/// # Panics
/// The model is not one of transactions.
pub fn keeps(history: &History, model: Model) -> bool {
    let all: Vec<Transaction> = (0..history.len() as u32)
        .map(|number| {
            let id = TransactionId(number);
            Transaction { header: history.header(id), operations: history.operations(id) }
        })
        .collect();
    let unknown: Vec<usize> =
        (0..all.len()).filter(|&index| all[index].header.status == Status::Unknown).collect();
    (0..1u32 << unknown.len()).any(|subset| {
        let is_in = |&index: &usize| match unknown.binary_search(&index) {
            Ok(bit) => subset >> bit & 1 == 1,
            Err(_) => all[index].header.status == Status::Committed,
        };
        let members: Vec<&Transaction> = (0..all.len()).filter(is_in).map(|index| &all[index]).collect();
        match model {
            Model::Serializable | Model::StrongSessionSerializable | Model::StrictSerializable => {
                serial(&members, model, &mut Vec::new(), &State::new())
            }
            Model::SnapshotIsolation | Model::StrongSessionSnapshotIsolation => {
                let mut phases = vec![Phase::Waiting; members.len()];
                Snapshots { members: &members, model }.run(&mut phases, &State::new(), 0)
            }
            Model::ReadCommitted | Model::ReadAtomic | Model::TransactionalCausal => {
                axioms(&members, model, &mut Vec::new())
            }
            other => panic!("expected a model of transactions, found {other}"),
        }
    })
}

struct Transaction {
    header: Header,
    operations: Vec<Operation>,
}

/// The value of each key: a list, or a register as a list of at most one value.
type State = BTreeMap<Key, Vec<Value>>;

/// Whether `earlier` must come first, by what the model says of sessions and time.
fn must_precede(members: &[&Transaction], earlier: usize, later: usize, model: Model) -> bool {
    let (first, second) = (members[earlier].header, members[later].header);
    // A transaction of unknown outcome may take effect late, so it precedes nothing.
    if earlier == later || first.status == Status::Unknown {
        return false;
    }
    let in_session = first.session == second.session && earlier < later;
    let in_time = matches!((first.completed, second.invoked), (Some(end), Some(begin)) if end < begin);
    match model {
        Model::StrictSerializable => in_session || in_time,
        Model::StrongSessionSerializable
        | Model::StrongSessionSnapshotIsolation
        | Model::TransactionalCausal => in_session,
        _ => false,
    }
}

/// Applies an operation to the value of a key.
fn apply(operation: &Operation, held: &mut Vec<Value>) {
    match operation {
        Operation::Append(_, value) => held.push(*value),
        Operation::Write(_, value) => *held = vec![*value],
        _ => {}
    }
}

/// Runs a transaction on a state; `None` if it would have read something else.
fn run(transaction: &Transaction, state: &State) -> Option<State> {
    let mut state = state.clone();
    for operation in &transaction.operations {
        let held = state.entry(operation.key()).or_default();
        match operation {
            Operation::ReadList(_, list) if held != list => return None,
            Operation::Read(_, value) if held.first() != value.as_ref() => return None,
            _ => apply(operation, held),
        }
    }
    Some(state)
}

fn serial(members: &[&Transaction], model: Model, order: &mut Vec<usize>, state: &State) -> bool {
    if order.len() == members.len() {
        return true;
    }
    (0..members.len()).any(|next| {
        let is_ready = !order.contains(&next)
            && (0..members.len())
                .all(|other| order.contains(&other) || !must_precede(members, other, next, model));
        if !is_ready {
            return false;
        }
        let Some(after) = run(members[next], state) else { return false };
        order.push(next);
        let found = serial(members, model, order, &after);
        order.pop();
        found
    })
}

#[derive(Clone, PartialEq)]
enum Phase {
    Waiting,
    /// The time of its start, and the values that it will leave.
    Running(usize, State),
    /// When it committed.
    Done(usize),
}

struct Snapshots<'a> {
    members: &'a [&'a Transaction],
    model: Model,
}

impl Snapshots<'_> {
    fn run(&self, phases: &mut Vec<Phase>, state: &State, now: usize) -> bool {
        if phases.iter().all(|phase| matches!(phase, Phase::Done(_))) {
            return true;
        }
        (0..phases.len()).any(|index| {
            let (phase, state) = match &phases[index] {
                Phase::Done(_) => return false,
                Phase::Waiting => {
                    let waits = (0..phases.len()).any(|other| {
                        !matches!(phases[other], Phase::Done(_))
                            && must_precede(self.members, other, index, self.model)
                    });
                    match run(self.members[index], state) {
                        Some(after) if !waits => (Phase::Running(now, after), state.clone()),
                        _ => return false,
                    }
                }
                Phase::Running(begun, after) => {
                    let written = written(self.members[index]);
                    let conflicts = (0..phases.len()).any(|other| {
                        matches!(phases[other], Phase::Done(at) if at > *begun)
                            && self::written(self.members[other]).iter().any(|key| written.contains(key))
                    });
                    if conflicts {
                        return false;
                    }
                    let mut state = state.clone();
                    state.extend(written.iter().map(|key| (*key, after[key].clone())));
                    (Phase::Done(now), state)
                }
            };
            let before = std::mem::replace(&mut phases[index], phase);
            let found = self.run(phases, &state, now + 1);
            phases[index] = before;
            found
        })
    }
}

fn written(transaction: &Transaction) -> BTreeSet<Key> {
    let writes = transaction.operations.iter();
    writes
        .filter(|operation| matches!(operation, Operation::Append(..) | Operation::Write(..)))
        .map(Operation::key)
        .collect()
}

/// Tries every order of commits.
fn axioms(members: &[&Transaction], model: Model, order: &mut Vec<usize>) -> bool {
    if order.len() == members.len() {
        return hold(members, model, order);
    }
    (0..members.len()).any(|next| {
        if order.contains(&next) {
            return false;
        }
        order.push(next);
        let found = axioms(members, model, order);
        order.pop();
        found
    })
}

/// The reads from others, each with its key and what was there before the transaction's own writes;
/// and whether the transaction agrees with itself.
fn outer_reads(transaction: &Transaction) -> (Vec<(Key, Vec<Value>)>, bool) {
    let (mut reads, mut own, mut agrees) = (Vec::new(), State::new(), true);
    for operation in &transaction.operations {
        let key = operation.key();
        let written = own.entry(key).or_default();
        let (outer, is_consistent) = match operation {
            Operation::ReadList(_, list) => {
                (list.strip_suffix(&written[..]).unwrap_or(list).to_vec(), list.ends_with(written))
            }
            Operation::Read(_, Some(value)) if written.first() == Some(value) => continue,
            Operation::Read(_, value) => (Vec::from_iter(*value), written.is_empty()),
            other => {
                apply(other, written);
                continue;
            }
        };
        agrees &= is_consistent && reads.iter().all(|(other, before)| *other != key || *before == outer);
        reads.push((key, outer));
    }
    (reads, agrees)
}

/// Whether a transaction reads a value that it writes afterwards.
fn reads_its_future(transaction: &Transaction) -> bool {
    let operations = &transaction.operations;
    (0..operations.len()).any(|index| {
        operations[index + 1..].iter().any(|later| match (&operations[index], later) {
            (Operation::ReadList(key, list), Operation::Append(same, value)) => {
                key == same && list.contains(value)
            }
            (Operation::Read(key, read), Operation::Write(same, value)) => {
                key == same && *read == Some(*value)
            }
            _ => false,
        })
    })
}

fn hold(members: &[&Transaction], model: Model, order: &[usize]) -> bool {
    let position =
        |index: usize| order.iter().position(|&other| other == index).expect("all are in the order");
    if (0..members.len())
        .any(|a| (0..members.len()).any(|b| must_precede(members, a, b, model) && position(a) > position(b)))
    {
        return false;
    }
    // The reads-from relation: reader, writer if there is one, and key.
    let mut reads: Vec<(usize, Option<usize>, Key)> = Vec::new();
    for (reader, transaction) in members.iter().enumerate() {
        let (outer, agrees) = outer_reads(transaction);
        if !agrees && model != Model::ReadCommitted || reads_its_future(transaction) {
            return false;
        }
        for (key, values) in outer {
            match source(members, order, key, &values) {
                Some(Some(writer)) if writer == reader => return model == Model::ReadCommitted,
                Some(writer) => reads.push((reader, writer, key)),
                None => return false,
            }
        }
    }
    let in_order = |&(reader, writer, _): &(usize, Option<usize>, Key)| {
        writer.is_none_or(|writer| position(writer) < position(reader))
    };
    if !reads.iter().all(in_order) {
        return false;
    }
    if model == Model::ReadCommitted {
        return true;
    }
    let mut seen = vec![BTreeSet::new(); members.len()];
    reads.iter().for_each(|(reader, writer, _)| seen[*reader].extend(*writer));
    for &index in order.iter().filter(|_| model == Model::TransactionalCausal) {
        seen[index]
            .extend((0..members.len()).filter(|&earlier| must_precede(members, earlier, index, model)));
        let more: Vec<usize> = seen[index].iter().flat_map(|other| seen[*other].clone()).collect();
        seen[index].extend(more);
    }
    reads.iter().all(|&(reader, writer, key)| {
        seen[reader].iter().all(|&other| {
            !written(members[other]).contains(&key)
                || writer.is_some_and(|writer| position(other) <= position(writer))
        })
    })
}

/// The writer of the version that was read: `None` if there is none, `Some(None)` for the initial
/// version.
fn source(members: &[&Transaction], order: &[usize], key: Key, values: &[Value]) -> Option<Option<usize>> {
    let mut held: Vec<Value> = Vec::new();
    let mut version = values.is_empty().then_some(None);
    for &index in order {
        let before = held.clone();
        let on_key = members[index].operations.iter().filter(|operation| operation.key() == key);
        on_key.for_each(|operation| apply(operation, &mut held));
        if held != before && held == values {
            version = Some(Some(index));
        }
    }
    version
}
