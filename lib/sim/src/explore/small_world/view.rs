//! [`StateView`]: a state as properties see it.

use synod_machine::{Machine, NodeId};

use super::{Budgets, Explorable, History, State};

/// A global view of a state, which no node has.
pub struct StateView<'a, M: Machine, H> {
    pub(super) nodes: &'a [NodeId],
    pub(super) state: &'a State<M, H>,
}

impl<'a, M: Explorable, H: History> StateView<'a, M, H> {
    /// The machine of a node that is up.
    pub fn machine(&self, node: NodeId) -> Option<&'a M> {
        let index = self.nodes.iter().position(|known| *known == node)?;
        self.state.nodes[index].machine.as_ref()
    }

    /// The nodes that are up, with their machines.
    pub fn machines(&self) -> impl Iterator<Item = (NodeId, &'a M)> + use<'a, M, H> {
        let nodes = self.nodes.iter().zip(&self.state.nodes);
        nodes.filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)))
    }

    /// The nodes that are down.
    pub fn down(&self) -> impl Iterator<Item = NodeId> + use<'a, M, H> {
        let nodes = self.nodes.iter().zip(&self.state.nodes);
        nodes.filter(|(_, node)| !node.up()).map(|(id, _)| *id)
    }

    /// The writes of a node that survive any crash, oldest first.
    pub fn durable(&self, node: NodeId) -> impl Iterator<Item = &'a M::Write> + use<'a, M, H> {
        let index = self.nodes.iter().position(|known| *known == node);
        let nodes = &self.state.nodes;
        index.into_iter().flat_map(move |index| nodes[index].durable.iter().map(|(_, write)| write))
    }

    /// The messages in flight: sender, receiver, message.
    pub fn under_way(&self) -> impl Iterator<Item = (NodeId, NodeId, &'a M::Message)> + use<'a, M, H> {
        self.state.network.iter().map(|envelope| (envelope.from, envelope.to, &envelope.message))
    }

    /// The history; see [`SmallWorld::with_history`](super::SmallWorld::with_history).
    pub fn history(&self) -> &'a H {
        &self.state.history.value
    }

    /// The faults that can still happen.
    pub fn left(&self) -> Budgets {
        self.state.left
    }

    /// The message of a machine that panicked.
    pub fn panic(&self) -> Option<&'a str> {
        self.state.panic.as_deref()
    }
}
