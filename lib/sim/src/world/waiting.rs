//! Says who waits for whom at the end of a run, from [`View::waits_for`].

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::{Machine, NodeId, View};

use super::World;
use crate::Subject;

/// The most nodes that a clause names, and the most clauses of a sentence.
const NAMED_MAX: usize = 4;

/// The nodes for which each node waits.
type Waits = BTreeMap<NodeId, Vec<NodeId>>;

impl<S: Subject> World<S> {
    fn waits(&self) -> Waits {
        let awaited = |(node, machine): (NodeId, &S::Machine)| {
            let mut view = View::default();
            machine.inspect(&mut view);
            (node, view.awaited().into_iter().filter(|other| *other != node).collect::<Vec<_>>())
        };
        self.view().machines().map(awaited).filter(|(_, awaited)| !awaited.is_empty()).collect()
    }

    /// A clause such as "n2 waits for n1", if any node waits.
    pub(super) fn who_waits(&self) -> Option<String> {
        clauses(&self.waits(), |_| "")
    }

    /// A clause such as "n2 and n3 wait for n1, which is down", if a fault blocks any node. A node
    /// is blocked if all for which it waits are down, cut off from it or blocked themselves.
    pub(super) fn who_is_blocked(&self) -> Option<String> {
        if self.core.plan.faults.faults.is_empty() {
            return None;
        }
        let places: BTreeMap<NodeId, usize> = self.core.nodes.iter().map(|node| node.id).zip(0..).collect();
        let is_down = |node: &NodeId| places.get(node).is_some_and(|place| !self.core.nodes[*place].up);
        let is_apart = |node: &NodeId, other: &NodeId| {
            places.get(other).is_some_and(|place| !self.core.is_reachable(places[node], *place))
        };
        let (mut waits, mut blocked) = (self.waits(), BTreeSet::new());
        loop {
            let is_blocked = |(node, awaited): &(&NodeId, &Vec<NodeId>)| {
                awaited.iter().all(|other| is_apart(node, other) || blocked.contains(other))
            };
            let now: BTreeSet<NodeId> = waits.iter().filter(is_blocked).map(|(node, _)| *node).collect();
            if now == blocked {
                break;
            }
            blocked = now;
        }
        waits.retain(|node, _| blocked.contains(node));
        clauses(&waits, |awaited| match awaited {
            [one] if is_down(one) => ", which is down",
            all if all.iter().all(is_down) => ", which are down",
            all if all.iter().any(|other| blocked.contains(other)) => "",
            _ => " beyond a broken link",
        })
    }
}

/// One clause for all nodes that wait for the same others. `why` gives its end.
fn clauses(waits: &Waits, why: impl Fn(&[NodeId]) -> &'static str) -> Option<String> {
    let mut by_awaited: BTreeMap<&[NodeId], Vec<NodeId>> = BTreeMap::new();
    waits.iter().for_each(|(node, awaited)| by_awaited.entry(awaited).or_default().push(*node));
    let clause = |(awaited, nodes): (&&[NodeId], &Vec<NodeId>)| {
        let verb = if nodes.len() == 1 { "waits" } else { "wait" };
        format!("{} {verb} for {}{}", names(nodes), names(awaited), why(awaited))
    };
    let mut all: Vec<String> = by_awaited.iter().take(NAMED_MAX).map(clause).collect();
    all.extend((by_awaited.len() > NAMED_MAX).then(|| "other nodes wait too".to_owned()));
    (!all.is_empty()).then(|| all.join("; "))
}

fn names(nodes: &[NodeId]) -> String {
    let mut names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.len() > NAMED_MAX + 1 {
        names.truncate(NAMED_MAX);
        names.push(format!("{} more", nodes.len() - NAMED_MAX));
    }
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => names.concat(),
    }
}
