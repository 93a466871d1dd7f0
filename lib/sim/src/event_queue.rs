//! The queue of the world's events: by time, and at one time in the order in which they were added.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

use synod_machine::Mono;

use crate::stream::nanos;

/// Simulated true time, in nanoseconds since the world's beginning. Nodes only see their own
/// clocks.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub(crate) struct SimTime(pub u64);

impl SimTime {
    pub(crate) fn of(since_start: Duration) -> Self {
        SimTime(nanos(since_start))
    }

    pub(crate) fn plus(self, delay_nanos: u64) -> Self {
        SimTime(self.0.saturating_add(delay_nanos))
    }

    pub(crate) fn since(self, earlier: SimTime) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// The same time as records state it.
    pub(crate) fn mono(self) -> Mono {
        Mono::from_start(self.duration())
    }
}

#[derive(Debug)]
pub(crate) struct EventQueue<E> {
    heap: BinaryHeap<Entry<E>>,
    added: u64,
}

#[derive(Debug)]
struct Entry<E> {
    at: SimTime,
    order: u64,
    event: E,
}

impl<E> EventQueue<E> {
    pub(crate) fn new() -> Self {
        EventQueue { heap: BinaryHeap::new(), added: 0 }
    }

    pub(crate) fn push(&mut self, at: SimTime, event: E) {
        let order = self.added;
        self.added += 1;
        self.heap.push(Entry { at, order, event });
    }

    pub(crate) fn pop(&mut self) -> Option<(SimTime, E)> {
        self.heap.pop().map(|entry| (entry.at, entry.event))
    }

    pub(crate) fn next_time(&self) -> Option<SimTime> {
        self.heap.peek().map(|entry| entry.at)
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Entry<E> {}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        // Reversed, because the heap pops its greatest.
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

/// Reusable slots for messages, so that an event holds a slot's number and stays small.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    slots: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Slab<T> {
    pub(crate) fn new() -> Self {
        Slab { slots: Vec::new(), free: Vec::new() }
    }

    pub(crate) fn insert(&mut self, item: T) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 messages are in flight")
        });
        self.slots[slot as usize] = Some(item);
        slot
    }

    pub(crate) fn get(&self, slot: u32) -> Option<&T> {
        self.slots.get(slot as usize).and_then(Option::as_ref)
    }

    pub(crate) fn take(&mut self, slot: u32) -> T {
        let item = self.slots[slot as usize].take().expect("each event has a slot of its own");
        self.free.push(slot);
        item
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_then_in_the_order_added() {
        let mut queue = EventQueue::new();
        for (at, name) in [(5, 'c'), (1, 'a'), (5, 'd'), (3, 'b'), (5, 'e')] {
            queue.push(SimTime(at), name);
        }
        let order: String = std::iter::from_fn(|| queue.pop()).map(|(_, name)| name).collect();
        assert_eq!(order, "abcde");
    }

    #[test]
    fn slots_are_reused() {
        let mut slab = Slab::new();
        let first = slab.insert('a');
        slab.insert('b');
        assert_eq!(slab.take(first), 'a');
        assert_eq!(slab.insert('c'), first);
        assert_eq!(slab.iter().collect::<String>(), "cb");
    }
}
