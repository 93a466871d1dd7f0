//! Cycles have the names that Adya (1999) and Elle define, whatever the order of versions was; a
//! slow check compares them with the definitions.
//!
//! The transactions of a witness are taken by themselves. For every order of versions that their
//! reads allow, all cycles of their dependencies are examined, and each is named by its edges. The
//! name of the witness is right if in every one of these orders some cycle has that name or a more
//! severe one, and needs no more of sessions and time than the name says.

use synod_check::generate::Random;
use synod_check::transactions::{
    Anomaly, Dependency, Effort, History, Key, Kind, Operation, Order, Status, TransactionId, Value, Witness,
    check_all,
};

use super::random::{random_history, reads_the_future, written};
use crate::support::cases;

/// The classes of cycles, the gravest first.
const CLASSES: [Anomaly; 5] =
    [Anomaly::G0, Anomaly::G1c, Anomaly::GSingle, Anomaly::GNonadjacent, Anomaly::G2Item];

/// The name of a cycle with these edges: its class, as an index into [`CLASSES`], and the order
/// that it needs.
fn name(edges: &[Dependency]) -> (usize, Order) {
    let count = |kind| edges.iter().filter(|edge| **edge == kind).count();
    let is_anti = |place: usize| edges[place % edges.len()] == Dependency::ReadWrite;
    let class = match (count(Dependency::ReadWrite), count(Dependency::WriteRead)) {
        (0, 0) => 0,
        (0, _) => 1,
        (1, _) => 2,
        _ if (0..edges.len()).any(|place| is_anti(place) && is_anti(place + 1)) => 4,
        _ => 3,
    };
    let order = match (count(Dependency::RealTime), count(Dependency::Process)) {
        (0, 0) => Order::Data,
        (0, _) => Order::Process,
        _ => Order::RealTime,
    };
    (class, order)
}

/// Some transactions of a history, by themselves.
struct Part<'a> {
    history: &'a History,
    members: Vec<TransactionId>,
}

impl Part<'_> {
    /// The value that a member last wrote to a key.
    fn wrote(&self, member: usize, key: Key) -> Option<Value> {
        let operations = self.history.operations(self.members[member]);
        operations.iter().rev().find_map(|operation| match operation {
            Operation::Append(written, value) | Operation::Write(written, value) if *written == key => {
                Some(*value)
            }
            _ => None,
        })
    }

    /// The writers of the versions that a member read from a key, in order: all for a list,
    /// including the member itself, and the last for a register. `None` if it read none, or read a
    /// version of a transaction that is not a member.
    fn found(&self, member: usize, key: Key) -> Option<Vec<usize>> {
        let operations = self.history.operations(self.members[member]);
        let writer =
            |value: &Value| (0..self.members.len()).find(|&other| self.wrote(other, key) == Some(*value));
        let is_own =
            |operation: &Operation| matches!(operation, Operation::Write(written, _) if *written == key);
        operations.iter().take_while(|operation| !is_own(operation)).find_map(|operation| match operation {
            Operation::ReadList(read, values) if *read == key => {
                Some(values.iter().filter_map(writer).collect())
            }
            Operation::Read(read, Some(value)) if *read == key => Some(vec![writer(value)?]),
            Operation::Read(read, None) if *read == key => Some(Vec::new()),
            _ => None,
        })
    }

    /// All orders of the versions of a key that the lists read allow.
    fn orders(&self, key: Key) -> Vec<Vec<usize>> {
        let writers: Vec<usize> =
            (0..self.members.len()).filter(|&member| self.wrote(member, key).is_some()).collect();
        let is_list = self.history.kind() == Some(Kind::ListAppend);
        let lists: Vec<Vec<usize>> =
            (0..self.members.len()).filter_map(|member| self.found(member, key)).collect();
        let mut orders = permutations(&writers);
        orders.retain(|order| !is_list || lists.iter().all(|list| order.starts_with(list)));
        orders
    }

    /// The dependencies among the members, where the versions of each key came in this order.
    fn edges(&self, versions: &[(Key, Vec<usize>)]) -> Vec<(usize, usize, Dependency)> {
        let mut edges = Vec::new();
        for (key, order) in versions {
            for (place, &writer) in order.iter().enumerate() {
                edges.extend(order[place + 1..].iter().map(|&later| (writer, later, Dependency::WriteWrite)));
            }
            for reader in 0..self.members.len() {
                let Some(found) = self.found(reader, *key) else { continue };
                let source = found.into_iter().rfind(|writer| *writer != reader);
                edges.extend(source.map(|source| (source, reader, Dependency::WriteRead)));
                let next = source.map_or(0, |source| {
                    1 + order.iter().position(|writer| *writer == source).expect("it wrote the key")
                });
                edges.extend(order[next..].iter().map(|&later| (reader, later, Dependency::ReadWrite)));
            }
        }
        for one in 0..self.members.len() {
            for other in 0..self.members.len() {
                let (first, second) =
                    (self.history.header(self.members[one]), self.history.header(self.members[other]));
                if one == other || first.status != Status::Committed {
                    continue;
                }
                if first.session == second.session && self.members[one] < self.members[other] {
                    edges.push((one, other, Dependency::Process));
                }
                if first.completed.zip(second.invoked).is_some_and(|(end, begin)| end < begin) {
                    edges.push((one, other, Dependency::RealTime));
                }
            }
        }
        edges.retain(|(from, to, _)| from != to);
        edges
    }
}

fn permutations(items: &[usize]) -> Vec<Vec<usize>> {
    if items.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (place, &first) in items.iter().enumerate() {
        let rest = [&items[..place], &items[place + 1..]].concat();
        all.extend(permutations(&rest).into_iter().map(|rest| [vec![first], rest].concat()));
    }
    all
}

/// Whether some cycle has this name or a more severe one.
fn has_cycle(edges: &[(usize, usize, Dependency)], class: usize, order: Order) -> bool {
    fn walk(
        edges: &[(usize, usize, Dependency)],
        path: &mut Vec<usize>,
        taken: &mut Vec<Dependency>,
        is_named: &dyn Fn(&[Dependency]) -> bool,
    ) -> bool {
        let last = path[path.len() - 1];
        edges.iter().filter(|(from, ..)| *from == last).any(|&(_, to, dependency)| {
            // Each cycle is examined from its least member on.
            if to < path[0] || path[1..].contains(&to) {
                return false;
            }
            taken.push(dependency);
            let is_found = if to == path[0] {
                is_named(taken)
            } else {
                path.push(to);
                let is_found = walk(edges, path, taken, is_named);
                path.pop();
                is_found
            };
            taken.pop();
            is_found
        })
    }
    let is_named = |taken: &[Dependency]| {
        let (found, needed) = name(taken);
        found <= class && needed <= order
    };
    let members = edges.iter().map(|(from, ..)| from + 1).max().unwrap_or_default();
    (0..members).any(|first| walk(edges, &mut vec![first], &mut Vec::new(), &is_named))
}

/// Whether the transactions of a witness show the anomaly that it names, whatever the order of
/// versions was.
fn is_right(history: &History, witness: &Witness) -> bool {
    let class = CLASSES.iter().position(|class| *class == witness.anomaly.class());
    // Versions in a cycle are a cycle of information.
    let class = class.unwrap_or(1);
    let part = Part { history, members: witness.transactions.clone() };
    let mut keys: Vec<Key> = Vec::new();
    for member in &part.members {
        keys.extend(history.operations(*member).iter().map(Operation::key));
    }
    keys.sort_unstable();
    keys.dedup();
    let mut all: Vec<Vec<(Key, Vec<usize>)>> = vec![Vec::new()];
    for key in keys {
        let orders = part.orders(key);
        all = all
            .iter()
            .flat_map(|versions| {
                orders.iter().map(|order| [versions.clone(), vec![(key, order.clone())]].concat())
            })
            .collect();
    }
    all.iter().all(|versions| has_cycle(&part.edges(versions), class, witness.order))
}

/// Whether a transaction appended twice to one list: its versions may have come apart, and here
/// each has one.
fn appends_twice(history: &History) -> bool {
    (0..history.len() as u32).any(|number| {
        let operations = history.operations(TransactionId(number));
        let mut keys = std::collections::BTreeSet::new();
        operations
            .iter()
            .any(|operation| matches!(operation, Operation::Append(key, _) if !keys.insert(*key)))
    })
}

fn names_are_right(is_list: bool) {
    let mut random = Random::new(11 + u64::from(is_list));
    let mut seen = std::collections::BTreeMap::new();
    for number in 0..cases(5_000) {
        let history = random_history(&mut random, is_list);
        if reads_the_future(&history) || (is_list && appends_twice(&history)) {
            continue;
        }
        let witnesses = check_all(&history, Effort::default()).witnesses;
        // Where reads are of versions that never were, dependencies are not defined.
        if witnesses.iter().any(|witness| witness.steps.is_empty()) {
            continue;
        }
        for witness in witnesses {
            let edges: Vec<Dependency> = witness.steps.iter().map(|step| step.dependency).collect();
            let (class, order) = name(&edges);
            let named = witness.anomaly.class();
            let context = || format!("{number}: {witness}\n{}", written(&history));
            if is_list && !matches!(witness.anomaly, Anomaly::CyclicVersions | Anomaly::LostUpdate) {
                // Nothing is inferred, so the edges say it all.
                assert_eq!((named, witness.order), (CLASSES[class], order), "{}", context());
            }
            assert!(is_right(&history, &witness), "{}", context());
            *seen.entry(witness.name().class).or_insert(0) += 1;
        }
    }
    let expected = if is_list { 8 } else { 5 };
    assert!(seen.len() >= expected, "expected most names, found {seen:?}");
}

#[test]
fn names_of_cycles_of_lists_are_those_of_the_definitions() {
    names_are_right(true);
}

// Guarantee (checkers): The name of a transaction anomaly is correct for every possible order of
// versions.
#[test]
fn names_of_cycles_of_registers_hold_for_every_order_of_versions() {
    names_are_right(false);
}
