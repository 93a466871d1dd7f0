//! Symmetry reduction (Ip and Dill 1996): states that differ only in the names of interchangeable
//! nodes are explored once.
//!
//! Examples of interchangeable nodes are acceptors without clients of their own, or participants
//! with the same work. Renaming them in machines, messages, timers, writes and the history is an
//! automorphism of the world. All states that it maps to each other form an orbit, of which one is
//! explored. That is the one which was found, so that paths are real runs. In the set of visited
//! states, the least fingerprint of all renamed states stands for the orbit. Its size is counted
//! too, so that a report can say how many states there are without the reduction.
//!
//! This is sound if nothing distinguishes the nodes:
//! - they get no client commands, and the commands of other nodes name either all of them or none
//!   (checked);
//! - the initial states are the same under other names (checked);
//! - they draw no entropy, which differs between nodes (checked);
//! - a machine compares names only for equality, and their order shows only in the order of sends
//!   on different links, of events, and of the options of a choice; and every property holds in a
//!   state and in its renamed states alike (not checked while exploring, but by
//!   [`SmallWorld::check_symmetry`]).
//!
//! The cost is that nodes, messages and the history are hashed under all permutations when they
//! change. The saving is at most the number of permutations.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use synod_machine::{Machine, NodeId, Rename, SendId};

use super::super::{FastHasher, Model, Orbit, fingerprint};
use super::state::{Envelope, HistoryValue, Node, State};
use super::{Explorable, History, SmallWorld};
use crate::stream::mix;

/// With more permutations than this, hashing would cost more than it saves.
const PERMUTATIONS_MAX: usize = 120;

/// A renaming of all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Permutation {
    /// For the index of each node, that of the node whose name it gets.
    to: Vec<usize>,
}

impl Permutation {
    fn name(&self, node: NodeId) -> NodeId {
        let index = usize::try_from(node.0.wrapping_sub(1)).ok().and_then(|index| self.to.get(index));
        index.map_or(node, |index| NodeId(*index as u64 + 1))
    }
}

type Renamed<T> = fn(&T, &dyn Fn(NodeId) -> NodeId) -> T;

/// The interchangeable nodes of a world, and how to rename them.
pub(super) struct Symmetry<M: Machine, H> {
    groups: Vec<Vec<NodeId>>,
    /// The identity first.
    pub(super) permutations: Vec<Permutation>,
    node: Renamed<Node<M>>,
    message: Renamed<M::Message>,
    command: Renamed<M::Command>,
    history: Renamed<H>,
}

impl<M: Explorable, H: History> SmallWorld<M, H> {
    /// Declares a group of interchangeable nodes. `lib/sim/src/explore/small_world/symmetry.rs`
    /// says what this requires of the machine and of the properties. The initial states are checked
    /// when the world is explored.
    ///
    /// # Panics
    /// When one of them is not in the world or is in another group, or when there are more than 120
    /// permutations.
    pub fn interchangeable(mut self, nodes: impl IntoIterator<Item = NodeId>) -> Self
    where
        M: Rename,
        H: Rename,
        M::Message: Rename,
        M::Timer: Rename,
        M::Command: Rename,
        M::Reply: Rename,
        M::Write: Rename,
    {
        let group: Vec<NodeId> = nodes.into_iter().collect();
        let mut symmetry = self.symmetry.take().unwrap_or_else(|| Symmetry {
            groups: Vec::new(),
            permutations: vec![Permutation { to: (0..self.nodes.len()).collect() }],
            node: Node::renamed,
            message: renamed,
            command: renamed,
            history: renamed,
        });
        let indices: Vec<usize> = group.iter().filter_map(|node| self.index(*node)).collect();
        assert_eq!(indices.len(), group.len(), "expected nodes of the world, found {group:?}");
        assert!(
            symmetry.groups.iter().flatten().all(|node| !group.contains(node)),
            "expected groups without a common node, found {group:?} beside {:?}",
            symmetry.groups
        );
        symmetry.permute(&indices);
        symmetry.groups.push(group);
        self.symmetry = Some(symmetry);
        self
    }

    /// Checks up to `states_max` states, explored without the reduction, under all permutations:
    /// the successors of a renamed state must be the renamed successors, and every property must
    /// hold in both or in neither. The error says what differs.
    ///
    /// # Errors
    /// When the nodes are not interchangeable.
    pub fn check_symmetry(&self, states_max: usize) -> Result<(), String> {
        let Some(symmetry) = &self.symmetry else { return Ok(()) };
        self.check_start(symmetry)?;
        let mut known = BTreeSet::new();
        let mut waiting: VecDeque<State<M, H>> = Model::initial(self).into();
        while let Some(state) = waiting.pop_front() {
            if !known.insert(state.fingerprint()) {
                continue;
            }
            let next = self.successors(&state);
            for number in 1..symmetry.permutations.len() {
                self.check_state(symmetry, number, &state, &next)?;
            }
            if known.len() >= states_max {
                return Ok(());
            }
            waiting.extend(next);
        }
        Ok(())
    }

    fn check_state(
        &self,
        symmetry: &Symmetry<M, H>,
        number: usize,
        state: &State<M, H>,
        next: &[State<M, H>],
    ) -> Result<(), String> {
        let names = &symmetry.permutations[number].to;
        let renamed = symmetry.state(self, state, number);
        let mut after: Vec<u64> = next.iter().map(|next| symmetry.hash(self, next, number)).collect();
        let mut before: Vec<u64> =
            self.successors(&renamed).iter().map(|next| symmetry.hash(self, next, 0)).collect();
        after.sort_unstable();
        before.sort_unstable();
        if after != before {
            let (after, before) = (after.len(), before.len());
            return Err(format!(
                "renamed by {names:?}, the {after} successors of a state are not the {before} of the renamed one"
            ));
        }
        for property in &self.properties {
            if property.holds_in(self, state) != property.holds_in(self, &renamed) {
                let name = property.name();
                return Err(format!(
                    "{name} holds of a state and not of the same renamed by {names:?}, or the reverse"
                ));
            }
        }
        Ok(())
    }

    fn successors(&self, state: &State<M, H>) -> Vec<State<M, H>> {
        let (mut actions, mut next) = (Vec::new(), Vec::new());
        Model::actions(self, state, &mut actions);
        actions.iter().for_each(|action| Model::apply(self, state, action, &mut next));
        next
    }

    /// Commands and initial states must be the same under all permutations.
    fn check_start(&self, symmetry: &Symmetry<M, H>) -> Result<(), String> {
        for (node, commands) in self.nodes.iter().zip(&self.commands) {
            if symmetry.renames(*node) && !commands.is_empty() {
                return Err(format!("{node} gets a command, so it is not interchangeable"));
            }
            for asked in commands {
                let plain = fingerprint(&asked.command);
                let changed = symmetry.permutations.iter().any(|names| {
                    fingerprint(&(symmetry.command)(&asked.command, &|node| names.name(node))) != plain
                });
                if changed {
                    let command = &asked.command;
                    return Err(format!(
                        "{node} gets the command {command:?}, which distinguishes interchangeable nodes"
                    ));
                }
            }
        }
        let initial = Model::initial(self);
        let plain: Vec<u64> = initial.iter().map(|state| symmetry.hash(self, state, 0)).collect();
        for number in 0..symmetry.permutations.len() {
            let names = &symmetry.permutations[number].to;
            if initial.iter().any(|state| !plain.contains(&symmetry.hash(self, state, number))) {
                return Err(format!("the world does not begin the same with its nodes renamed by {names:?}"));
            }
        }
        Ok(())
    }

    /// # Panics
    /// When client commands or initial states distinguish interchangeable nodes.
    pub(super) fn assert_symmetric_start(&self) {
        if let Some(symmetry) = &self.symmetry
            && let Err(why) = self.check_start(symmetry)
        {
            panic!("expected a world in which {} are interchangeable, found: {why}", symmetry.group_names());
        }
    }

    /// A message under way, hashed under all names.
    pub(super) fn envelope(&self, id: SendId, from: NodeId, to: NodeId, message: M::Message) -> Envelope<M> {
        let mut envelope = Envelope::new(id, from, to, message);
        if let Some(symmetry) = &self.symmetry {
            envelope.renamed = symmetry.message_hashes(&envelope);
        }
        envelope
    }

    /// A value of the history, hashed under all names.
    pub(super) fn history_value(&self, value: H) -> Arc<HistoryValue<H>> {
        let mut value = HistoryValue::new(value);
        if let Some(symmetry) = &self.symmetry {
            value.renamed = symmetry.each(|names| fingerprint(&(symmetry.history)(&value.value, names)));
        }
        value.into()
    }

    pub(super) fn orbit_of(&self, state: &State<M, H>) -> Orbit {
        let Some(symmetry) = &self.symmetry else {
            return Orbit { fingerprint: state.fingerprint(), states: 1 };
        };
        let all = symmetry.permutations.len();
        let (mut least, mut same) = (u64::MAX, 0);
        for number in 0..all {
            let hash = symmetry.hash(self, state, number);
            match hash.cmp(&least) {
                Ordering::Less => (least, same) = (hash, 1),
                Ordering::Equal => same += 1,
                Ordering::Greater => {}
            }
        }
        // By the orbit-stabilizer theorem: `same` permutations leave the state unchanged.
        Orbit { fingerprint: least, states: (all / same) as u32 }
    }
}

impl<M: Explorable, H: History> Symmetry<M, H> {
    /// Combines the permutations so far with all permutations of these nodes.
    fn permute(&mut self, indices: &[usize]) {
        let mut all = self.permutations.clone();
        for (index, here) in indices.iter().enumerate() {
            // Swap this node with each of the later ones.
            for other in &indices[index + 1..] {
                self.permutations.extend(all.iter().cloned().map(|mut names| {
                    names.to.swap(*here, *other);
                    names
                }));
            }
            all.clone_from(&self.permutations);
        }
        assert!(
            self.permutations.len() <= PERMUTATIONS_MAX,
            "{} ways to rename nodes are more than {PERMUTATIONS_MAX}",
            self.permutations.len()
        );
    }

    /// The groups as text.
    pub(super) fn group_names(&self) -> String {
        let group = |group: &Vec<NodeId>| {
            let names: Vec<String> = group.iter().map(NodeId::to_string).collect();
            names.join(" ")
        };
        let groups: Vec<String> = self.groups.iter().map(group).collect();
        groups.join("; ")
    }

    /// Whether that node is interchangeable with others.
    pub(super) fn renames(&self, node: NodeId) -> bool {
        self.groups.iter().flatten().any(|other| *other == node)
    }

    /// The hashes of a node under all permutations.
    pub(super) fn node_hashes(&self, node: &Node<M>) -> Box<[u64]> {
        self.each(|names| (self.node)(node, names).hash)
    }

    pub(super) fn message_hashes(&self, envelope: &Envelope<M>) -> Box<[u64]> {
        let Envelope { from, to, message, .. } = envelope;
        self.each(|names| fingerprint(&(names(*from), names(*to), (self.message)(message, names))))
    }

    fn each(&self, hash: impl Fn(&dyn Fn(NodeId) -> NodeId) -> u64) -> Box<[u64]> {
        self.permutations.iter().map(|permutation| hash(&|node| permutation.name(node))).collect()
    }

    /// The hash of a state under one permutation, from the hashes of its parts.
    fn hash(&self, world: &SmallWorld<M, H>, state: &State<M, H>, number: usize) -> u64 {
        let permutation = &self.permutations[number];
        let mut nodes = [0; super::NODES_MAX];
        for (node, to) in state.nodes.iter().zip(&permutation.to) {
            nodes[*to] = node.renamed[number];
        }
        let mut hasher = FastHasher::default();
        nodes[..state.nodes.len()].iter().for_each(|node| hasher.write_u64(*node));
        // The sum does not depend on the order of links, which renaming changes. Within a FIFO
        // link, the order of messages matters.
        let mut network = 0u64;
        for link in state.network.chunk_by(|a, b| (a.from, a.to) == (b.from, b.to)) {
            let hashes = link.iter().map(|envelope| envelope.renamed[number]);
            network = network.wrapping_add(match world.fifo {
                true => mix(hashes.fold(0, |chain, hash| mix(chain ^ hash))),
                false => hashes.fold(0, |sum, hash| sum.wrapping_add(mix(hash))),
            });
        }
        hasher.write_u64(state.network.len() as u64);
        hasher.write_u64(network);
        state.left.hash(&mut hasher);
        hasher.write_u64(state.history.renamed[number]);
        hasher.write_u8(u8::from(state.panic.is_some()));
        hasher.finish()
    }

    /// The state under one permutation.
    fn state(&self, world: &SmallWorld<M, H>, state: &State<M, H>, number: usize) -> State<M, H> {
        let permutation = &self.permutations[number];
        let names = |node: NodeId| permutation.name(node);
        let mut renamed = state.clone();
        for (node, to) in state.nodes.iter().zip(&permutation.to) {
            let mut node = (self.node)(node, &names);
            node.renamed = self.node_hashes(&node);
            renamed.nodes[*to] = node.into();
        }
        renamed.network.clear();
        for envelope in &state.network {
            let message = (self.message)(&envelope.message, &names);
            let (from, to) = (names(envelope.from), names(envelope.to));
            renamed.send(world.envelope(envelope.id, from, to, message), world.fifo);
        }
        renamed.history = world.history_value((self.history)(&state.history.value, &names));
        renamed
    }
}

fn renamed<T: Clone + Rename>(value: &T, names: &dyn Fn(NodeId) -> NodeId) -> T {
    let mut value = value.clone();
    value.rename(names);
    value
}

impl<M: Explorable + Rename> Node<M>
where
    M::Message: Rename,
    M::Timer: Rename,
    M::Reply: Rename,
    M::Write: Rename,
{
    /// The renamed node, without its hashes under all permutations.
    fn renamed(&self, names: &dyn Fn(NodeId) -> NodeId) -> Self {
        let mut node = self.clone();
        node.machine.rename(names);
        node.runner.rename(names);
        node.durable.rename(names);
        node.unsynced.rename(names);
        node.update_hash();
        node
    }
}
