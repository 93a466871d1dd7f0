//! Consistent hashing with bounded loads: no node has many more keys than the others.
//!
//! Every node has a capacity, slightly more than its fair share. A key is stored at the first node
//! that is not full, in the order of the ring from the key's position ([`HashRing::preference`]).
//! It has *passed* the nodes before that one. All operations keep one invariant: *a key has passed
//! only full nodes*. When a node is not full any more, keys that passed it return, one for each
//! free place, and the places that this frees are filled in the same way. When capacities shrink,
//! surplus keys move on.
//!
//! As in Mirrokni et al. 2018, `m` is the number of keys, `w` a node's weight and `W` the total
//! weight. Capacities depend on `m`, so adding or removing one key can move others.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::HashRing;

/// How much more than its fair share a node may have: the papers' epsilon, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Slack {
    /// 250 allows a quarter more.
    pub per_thousand: u32,
}

/// A key's position, and the node that holds the key. That need not be the next node on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct KeyLocation {
    position: u64,
    at: NodeId,
}

/// A key that moved.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Relocation<K> {
    /// The key whose data the caller has to move.
    pub key: K,
    /// The node where it was; `None` if it is new.
    pub from: Option<NodeId>,
    /// The node where it is; `None` if it was removed.
    pub to: Option<NodeId>,
}

/// Keys on the nodes of a ring, none of which is overloaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundedLoads<K> {
    ring: HashRing,
    slack: Slack,
    /// The sum of the weights of all nodes.
    weight_sum: u64,
    /// The number of nodes of each weight above zero.
    weights: BTreeMap<u32, u64>,
    keys: BTreeMap<K, KeyLocation>,
    /// For each node, the keys that it stores.
    held: BTreeMap<NodeId, BTreeSet<K>>,
    /// For each node, the keys that passed it because it was full.
    passed: BTreeMap<NodeId, BTreeSet<K>>,
}

/// The former nodes of the keys that an operation has moved; `None` for a new key.
type Origins<K> = BTreeMap<K, Option<NodeId>>;

impl<K: Ord + Clone> BoundedLoads<K> {
    /// A ring without keys.
    ///
    /// # Panics
    /// If no node has a weight above zero.
    pub fn new(ring: HashRing, slack: Slack) -> Self {
        let mut loads = BoundedLoads {
            ring,
            slack,
            weight_sum: 0,
            weights: BTreeMap::new(),
            keys: BTreeMap::new(),
            held: BTreeMap::new(),
            passed: BTreeMap::new(),
        };
        loads.sum_weights();
        loads
    }

    /// Adds a key at its position on the ring. Returns all keys that moved, this one included; none
    /// if the key exists.
    pub fn assign(&mut self, key: K, position: u64) -> Vec<Relocation<K>> {
        let mut origins = Origins::new();
        if self.keys.contains_key(&key) {
            return Vec::new();
        }
        let m = self.keys.len() as u64 + 1;
        let grown = self.capacities_differ(m - 1, m);
        self.place_key(key, position, m, &mut origins);
        if grown {
            self.take_back(&mut origins);
        }
        self.relocations(origins)
    }

    /// Removes a key. Returns all keys that moved, this one included; none if the key does not
    /// exist.
    pub fn release(&mut self, key: &K) -> Vec<Relocation<K>> {
        let mut origins = Origins::new();
        let Some(location) = self.remove_key(key, &mut origins) else { return Vec::new() };
        let m = self.keys.len() as u64;
        if self.capacities_differ(m, m + 1) {
            self.move_surplus(&mut origins);
            self.take_back(&mut origins);
        } else {
            self.take_back_from(location.at, &mut origins);
        }
        self.relocations(origins)
    }

    /// Replaces the ring after nodes joined, left or changed their weights. Returns all keys that
    /// moved.
    ///
    /// # Panics
    /// If no node of the new ring has a weight above zero.
    pub fn update(&mut self, ring: HashRing) -> Vec<Relocation<K>> {
        let mut origins = Origins::new();
        self.ring = ring;
        self.sum_weights();
        self.passed.clear();

        // Keys stay where they are, unless their node has left or has no weight any more.
        let mut displaced = Vec::new();
        for (key, location) in &self.keys {
            if self.has_weight(location.at) {
                for node in self.ring.preference(location.position).take_while(|node| *node != location.at) {
                    self.passed.entry(node).or_default().insert(key.clone());
                }
            } else {
                displaced.push((key.clone(), location.position));
            }
        }

        let m = self.keys.len() as u64;
        for (key, position) in displaced {
            let location = self.keys.remove(&key).expect("the key was just seen");
            self.held.entry(location.at).or_default().remove(&key);
            origins.insert(key.clone(), Some(location.at));
            self.place_key(key, position, m, &mut origins);
        }

        self.held.retain(|_, keys| !keys.is_empty());
        self.move_surplus(&mut origins);
        self.take_back(&mut origins);
        self.relocations(origins)
    }

    /// The node that has a key.
    pub fn at(&self, key: &K) -> Option<NodeId> {
        self.keys.get(key).map(|location| location.at)
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Number of keys at a node.
    pub fn load(&self, node: NodeId) -> u64 {
        self.held.get(&node).map_or(0, |keys| keys.len() as u64)
    }

    /// The current capacity of a node: `ceil((1 + epsilon) m w / W)`.
    pub fn capacity(&self, node: NodeId) -> u64 {
        let weight = self.ring.member(node).map_or(0, |member| member.weight);
        self.capacity_of(weight, self.keys.len() as u64)
    }

    /// The nodes and their positions, which give each key its first choice of a node.
    pub fn ring(&self) -> &HashRing {
        &self.ring
    }

    /// The keys with their positions and nodes.
    pub(super) fn locations(&self) -> impl Iterator<Item = (&K, u64, NodeId)> {
        self.keys.iter().map(|(key, location)| (key, location.position, location.at))
    }

    /// The capacity of a node of this weight if there are `keys` keys in total.
    fn capacity_of(&self, weight: u32, keys: u64) -> u64 {
        let allowed_per_thousand = 1_000 + u128::from(self.slack.per_thousand);
        let share = u128::from(keys) * u128::from(weight) * allowed_per_thousand;
        share.div_ceil(1_000 * u128::from(self.weight_sum)) as u64
    }

    /// Whether the capacity of any node differs between a total of `keys` and a total of `others`.
    fn capacities_differ(&self, keys: u64, others: u64) -> bool {
        self.weights.keys().any(|weight| self.capacity_of(*weight, keys) != self.capacity_of(*weight, others))
    }

    fn sum_weights(&mut self) {
        self.weights.clear();
        for (_, member) in self.ring.members().filter(|(_, member)| member.weight > 0) {
            *self.weights.entry(member.weight).or_default() += 1;
        }
        self.weight_sum = self.weights.iter().map(|(weight, nodes)| u64::from(*weight) * nodes).sum();
        assert!(self.weight_sum > 0, "expected a node to put keys on, found a ring without any");
    }

    fn has_weight(&self, node: NodeId) -> bool {
        self.ring.member(node).is_some_and(|member| member.weight > 0)
    }

    fn has_room(&self, node: NodeId, keys: u64) -> bool {
        let weight = self.ring.member(node).map_or(0, |member| member.weight);
        self.load(node) < self.capacity_of(weight, keys)
    }

    /// Stores a key at the first node in its preference order that is not full. `m` is the number
    /// of keys that determines the capacities.
    fn place_key(&mut self, key: K, position: u64, m: u64, origins: &mut Origins<K>) {
        // A key that the operation has not removed from a node is new.
        origins.entry(key.clone()).or_insert(None);
        let mut full = Vec::new();
        let mut room = None;
        for node in self.ring.preference(position) {
            if self.has_room(node, m) {
                room = Some(node);
                break;
            }
            full.push(node);
        }
        let at = room.expect("the capacities add up to more than the keys that are placed");

        for node in full {
            self.passed.entry(node).or_default().insert(key.clone());
        }
        self.held.entry(at).or_default().insert(key.clone());
        self.keys.insert(key, KeyLocation { position, at });
    }

    fn remove_key(&mut self, key: &K, origins: &mut Origins<K>) -> Option<KeyLocation> {
        let location = self.keys.remove(key)?;
        origins.entry(key.clone()).or_insert(Some(location.at));
        self.forget_passed(key, location, None);
        self.held.entry(location.at).or_default().remove(key);
        Some(location)
    }

    /// Removes the key from the `passed` sets of the nodes that it passed on its way to `location`.
    /// With `first`, the key moves back only to that node, so it stays in the sets of earlier ones.
    fn forget_passed(&mut self, key: &K, location: KeyLocation, first: Option<NodeId>) {
        let walk = self.ring.preference(location.position).take_while(|node| *node != location.at);
        let is_before_first = |node: &NodeId| first.is_some_and(|first| *node != first);
        for node in walk.skip_while(is_before_first) {
            if let Some(keys) = self.passed.get_mut(&node) {
                keys.remove(key);
            }
        }
    }

    /// Moves surplus keys on, after capacities have shrunk.
    fn move_surplus(&mut self, origins: &mut Origins<K>) {
        let m = self.keys.len() as u64;
        let nodes: Vec<NodeId> = self.held.keys().copied().collect();
        for node in nodes {
            while self.load(node) > self.capacity(node) {
                let key = self.held[&node].last().expect("an overloaded node has keys").clone();
                let location = self.remove_key(&key, origins).expect("a held key is placed");
                self.place_key(key, location.position, m, origins);
            }
        }
    }

    /// Moves keys back to nodes that they have passed and that now have room.
    fn take_back(&mut self, origins: &mut Origins<K>) {
        let nodes: Vec<NodeId> = self.passed.keys().copied().collect();
        for node in nodes {
            self.take_back_from(node, origins);
        }
    }

    /// Fills the room at `node` with keys that have passed it, and then the room that those leave.
    fn take_back_from(&mut self, node: NodeId, origins: &mut Origins<K>) {
        let m = self.keys.len() as u64;
        // Each step moves a key closer to its first choice, so this ends. The node that loses the
        // key gets room in its turn.
        let mut with_room = Vec::from([node]);
        while let Some(node) = with_room.pop() {
            if !self.has_room(node, m) {
                continue;
            }
            let Some(key) = self.passed.get(&node).and_then(|keys| keys.first()).cloned() else { continue };

            let location = self.keys[&key];
            origins.entry(key.clone()).or_insert(Some(location.at));
            self.forget_passed(&key, location, Some(node));
            self.held.entry(location.at).or_default().remove(&key);
            self.held.entry(node).or_default().insert(key.clone());
            self.keys.insert(key, KeyLocation { at: node, ..location });
            with_room.extend([node, location.at]);
        }
    }

    /// The keys of `origins` that have ended at another node than they began at.
    fn relocations(&self, origins: Origins<K>) -> Vec<Relocation<K>> {
        let relocated = origins.into_iter().map(|(key, from)| Relocation { to: self.at(&key), key, from });
        relocated.filter(|moved| moved.from != moved.to).collect()
    }
}
