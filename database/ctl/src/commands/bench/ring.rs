//! `--round-robin`: after each answer a client moves on to the next connection.
//!
//! A client that stays with one connection sends more requests to a member that answers sooner,
//! such as the leader. etcd's Go client takes its endpoints in turn, which loads them evenly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// A connection's place in the ring. `T` is a batch of clients, so the number of clients bounds the
/// queues.
pub struct Place<T> {
    /// The position of this place in `all`.
    number: usize,
    all: Arc<[Inbox<T>]>,
    /// The clients that are passed on to this place.
    pub arrivals: UnboundedReceiver<T>,
}

/// A place as the others see it.
struct Inbox<T> {
    sender: UnboundedSender<T>,
    is_connected: AtomicBool,
}

/// The places of a ring of `count` connections.
pub fn places<T>(count: usize) -> Vec<Place<T>> {
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| unbounded_channel()).unzip();
    let all: Arc<[_]> =
        senders.into_iter().map(|sender| Inbox { sender, is_connected: AtomicBool::new(true) }).collect();
    let place = |(number, arrivals)| Place { number, all: Arc::clone(&all), arrivals };
    receivers.into_iter().enumerate().map(place).collect()
}

impl<T> Place<T> {
    /// The ring skips a place while its connection is down.
    pub fn set_connected(&self, is_connected: bool) {
        self.all[self.number].is_connected.store(is_connected, Ordering::Relaxed);
    }

    /// Hands clients to the next place with a connection, or else to this one.
    pub fn pass_on(&self, clients: T) {
        let mut following = (1..self.all.len()).map(|step| &self.all[(self.number + step) % self.all.len()]);
        let next = following.find(|inbox| inbox.is_connected.load(Ordering::Relaxed));
        // A place is gone only after the end of the run.
        let _ = next.unwrap_or(&self.all[self.number]).sender.send(clients);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_go_to_the_next_place_with_a_connection() {
        let mut places = places(3);
        places[2].pass_on("wraps");
        places[1].set_connected(false);
        places[0].pass_on("skips");
        places[2].set_connected(false);
        places[0].pass_on("stays");
        let mut arrived = |number: usize| places[number].arrivals.try_recv().ok();
        assert_eq!([0, 0, 1, 2].map(&mut arrived), [Some("wraps"), Some("stays"), None, Some("skips")]);
    }
}
