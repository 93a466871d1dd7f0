//! [`Orders`]: the damage that `bit_rot.rs` has chosen, on its way to the engines of the workers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use synod_database::replica::Replica;
use synod_machine::NodeId;
use synod_sim::Stream;
use synod_storage::kv::{Direction, MemoryKv, Reader, Space, Span};

/// The spaces that are read from the engine. The store has the others in memory too.
const SPACES: [Space; 7] =
    [Space::Current, Space::Current, Space::Log, Space::Log, Space::Past, Space::Milestone, Space::LeaseKey];

/// The most values that one [`Order::ValueHiccup`] hits.
const HICCUP_VALUES: usize = 12;

/// What happens to an engine before the next job of its replica.
#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// A value is damaged, of those whose last byte has this remainder and divisor.
    Value(u64, u64),
    Block,
    /// A block of the newest versions is lost.
    Keys,
    /// A block cannot be read until [`Order::EndOfHiccup`].
    Hiccup,
    /// The values of the newest versions cannot be read until then, as if their file were away.
    ValueHiccup,
    EndOfHiccup,
    Scrub,
}

/// The orders of each node, which the workers share with the subject. Each has a seed.
#[derive(Clone, Default)]
pub struct Orders(Rc<RefCell<BTreeMap<NodeId, SeededOrders>>>);

type SeededOrders = Vec<(Order, u64)>;

impl Orders {
    /// Adds one for a node.
    pub fn add(&self, node: NodeId, order: Order, seed: u64) {
        self.0.borrow_mut().entry(node).or_default().push((order, seed));
    }

    /// Whether a node has some.
    pub fn waits_for(&self, node: NodeId) -> bool {
        self.0.borrow().contains_key(&node)
    }

    /// Carries out those of a replica.
    pub fn carry_out(&self, replica: &mut Replica<MemoryKv>) {
        let orders = self.0.borrow_mut().remove(&replica.node());
        for (order, seed) in orders.into_iter().flatten() {
            let (engine, mut draw) = (replica.engine_mut(), Stream::named(seed, "place"));
            let drawn = *draw.pick(&SPACES);
            let space =
                if matches!(order, Order::Keys | Order::ValueHiccup) { Space::Current } else { drawn };
            // A scan of the engine itself would find the damage that is there already.
            let mut entries =
                Vec::from_iter(engine.without_faults().scan(space, Span::ALL, Direction::Forward).flatten());
            if let Order::Value(remainder, divisor) = order {
                entries.retain(|(_, entry)| {
                    entry.last().is_some_and(|it| u64::from(*it) % divisor == remainder)
                });
            }
            let at = draw.below(entries.len() as u64 + 1) as usize;
            let key = |at: usize| entries.get(at).map(|(key, _)| key.clone());
            let block = |draw: &mut Stream| Span {
                start: key(at).unwrap_or_default(),
                end: key(at + 1 + draw.below(12) as usize),
            };
            match order {
                Order::Value(..) => _ = key(at).map(|key| engine.damage_value(space, &key)),
                // An engine that has not written anything has no blocks.
                Order::Block | Order::Keys | Order::Hiccup
                    if engine.scan(Space::Count, Span::ALL, Direction::Forward).next().is_none() => {}
                Order::Block | Order::Keys => engine.damage_block(space, block(&mut draw)),
                Order::Hiccup => engine.make_unreadable(space, block(&mut draw)),
                Order::ValueHiccup => {
                    for (key, _) in entries.iter().skip(at).take(HICCUP_VALUES) {
                        engine.make_value_unreadable(space, key);
                    }
                }
                Order::EndOfHiccup => engine.end_read_errors(),
                Order::Scrub => _ = engine.scrub(),
            }
        }
    }
}

/// Whether a replica has no damage, known or not.
pub fn is_sound(replica: &Replica<MemoryKv>) -> bool {
    !replica.engine().has_faults() && !replica.is_damaged()
}
