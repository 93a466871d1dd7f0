//! The actions that are possible in a state of a small world.

use super::super::{End, Footprint, fingerprint};
use super::{Budgets, Explorable, History, SmallWorld, State};

/// An action. Indices refer to the state for which it was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Action {
    /// The index of the node.
    pub node: usize,
    /// The event.
    pub what: ActionKind,
}

/// The kind of an [`Action`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ActionKind {
    /// The message of this index arrives, or is lost if the node is down.
    Deliver(usize),
    /// The message of this index is lost.
    Drop(usize),
    /// The message of this index arrives, and a copy stays in flight.
    Duplicate(usize),
    /// The armed timer of this index fires.
    Fire(usize),
    /// This many of the oldest writes become durable.
    Sync(usize),
    /// The node crashes. This many of the oldest unsynced writes survive.
    Crash(usize),
    /// The node crashes and loses its disk.
    Wipe,
    /// The node restarts.
    Restart,
    /// The next client command arrives.
    Command,
}

// The bits of a footprint. The lower ones are for nodes.
const LOSSES: u32 = 16;
const DUPLICATES: u32 = 17;
const TIMEOUTS: u32 = 18;
const CRASHES: u32 = 19;
const WIPES: u32 = 20;
/// The history, which may depend on the order of observations.
pub(super) const HISTORY: u32 = 21;

impl<M: Explorable, H: History> SmallWorld<M, H> {
    pub(super) fn list(&self, state: &State<M, H>, actions: &mut Vec<Action>) {
        if state.panic.is_some() || !self.inside(state) {
            return;
        }
        self.list_messages(state, actions);
        for node in 0..self.nodes.len() {
            self.list_node(state, node, actions);
        }
        if state.left.timeouts > 0 && (!self.timers_wait || self.quiet(state)) {
            for (node, of) in state.nodes.iter().enumerate() {
                actions.extend(
                    (0..of.runner.timers().len()).map(|index| Action { node, what: ActionKind::Fire(index) }),
                );
            }
        }
    }

    /// Whether the run is over. It can be over although crashes, losses and duplicates are
    /// possible.
    pub(super) fn ended(&self, state: &State<M, H>, actions: &[Action]) -> End {
        let needed = |action: &Action| match action.what {
            ActionKind::Deliver(_) => state.nodes[action.node].up(),
            ActionKind::Fire(_) | ActionKind::Sync(_) | ActionKind::Restart | ActionKind::Command => true,
            ActionKind::Drop(_) | ActionKind::Duplicate(_) | ActionKind::Crash(_) | ActionKind::Wipe => false,
        };
        if !self.inside(state) {
            return End::Cut;
        }
        if actions.iter().any(needed) {
            return End::Open;
        }
        // If only the budget for timeouts is used up, an armed timer would still fire in a longer
        // run.
        let armed = state.nodes.iter().any(|node| !node.runner.timers().is_empty());
        if armed && self.budgets.timeouts > 0 && state.left.timeouts == 0 { End::Cut } else { End::Over }
    }

    fn inside(&self, state: &State<M, H>) -> bool {
        self.within.as_ref().is_none_or(|within| within(&self.view(state)))
    }

    fn list_messages(&self, state: &State<M, H>, actions: &mut Vec<Action>) {
        for (index, envelope) in state.network.iter().enumerate() {
            if let Some(before) = index.checked_sub(1).map(|before| &state.network[before]) {
                let same_link = (before.from, before.to) == (envelope.from, envelope.to);
                // On a FIFO link only the first message can arrive. Equal messages lead to equal
                // states, so one is enough.
                if same_link && (self.fifo || before.hash == envelope.hash) {
                    continue;
                }
            }
            let node = self.index(envelope.to).expect("a message to an unknown node is never sent");
            actions.push(Action { node, what: ActionKind::Deliver(index) });
            let up = state.nodes[node].up();
            if up && state.left.duplicates > 0 {
                actions.push(Action { node, what: ActionKind::Duplicate(index) });
            }
            if up && state.left.losses > 0 {
                actions.push(Action { node, what: ActionKind::Drop(index) });
            }
        }
    }

    fn list_node(&self, state: &State<M, H>, node: usize, actions: &mut Vec<Action>) {
        let (of, left) = (&state.nodes[node], &state.left);
        let mut add = |what| actions.push(Action { node, what });
        if !of.up() {
            if left.restarts > 0 {
                add(ActionKind::Restart);
            }
            return;
        }
        if self.commands[node].get(of.asked).is_some_and(|next| of.answered || !next.waits) {
            add(ActionKind::Command);
        }
        (1..=of.unsynced.len()).for_each(|count| add(ActionKind::Sync(count)));
        if left.crashes > 0 {
            // Without restarts it does not matter which writes survive.
            let most = if left.restarts > 0 { of.unsynced.len() } else { 0 };
            (0..=most).for_each(|kept| add(ActionKind::Crash(kept)));
        }
        if left.wipes > 0 {
            add(ActionKind::Wipe);
        }
    }

    /// An action touches its node and the budget that it uses. Nodes interact only through
    /// messages, and the network's state does not depend on the order of sends.
    pub(super) fn footprint_of(&self, state: &State<M, H>, action: Action) -> Footprint {
        let Action { node, what } = action;
        let left = &state.left;
        let budget = |left: u32, bit: u32| if left == Budgets::UNLIMITED { 0 } else { 1 << bit };
        let message = |index: usize| state.network[index].hash;
        let timer = |index: usize| fingerprint(&state.nodes[node].runner.timers()[index].0);
        let (kind, key, uses) = match what {
            ActionKind::Deliver(index) => (0u8, message(index), 0),
            ActionKind::Drop(index) => (1, message(index), budget(left.losses, LOSSES)),
            ActionKind::Duplicate(index) => (2, message(index), budget(left.duplicates, DUPLICATES)),
            // Whether a waiting timer can fire depends on all nodes.
            ActionKind::Fire(index) if self.timers_wait => (3, timer(index), Footprint::EVERYTHING),
            ActionKind::Fire(index) => (3, timer(index), budget(left.timeouts, TIMEOUTS)),
            ActionKind::Sync(count) => (4, count as u64, 0),
            ActionKind::Crash(kept) => (5, kept as u64, budget(left.crashes, CRASHES)),
            ActionKind::Wipe => (6, 0, budget(left.wipes, WIPES)),
            // The last restart affects all nodes: after it, messages to nodes that are down are
            // dropped.
            ActionKind::Restart => (7, 0, Footprint::EVERYTHING),
            ActionKind::Command => (8, 0, 0),
        };
        Footprint { identity: fingerprint(&(node, kind, key)), touches: uses | 1 << node }
    }

    /// Whether no message or write is in progress, for timers that wait.
    fn quiet(&self, state: &State<M, H>) -> bool {
        let arrives = state
            .network
            .iter()
            .any(|envelope| self.index(envelope.to).is_some_and(|index| state.nodes[index].up()));
        !arrives && state.nodes.iter().all(|node| node.unsynced.is_empty())
    }
}
