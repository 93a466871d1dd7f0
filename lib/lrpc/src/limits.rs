//! The limits of a server and its bindings, and their defaults.

use std::time::Duration;

/// The number of clients that a server admits at a time, unless it is told otherwise.
pub const CLIENTS_DEFAULT: usize = 64;

/// The size of an argument stack, unless the server is told otherwise.
pub const STACK_BYTES_DEFAULT: usize = 1 << 20;

/// The largest size of an argument stack.
pub const STACK_BYTES_MAX: usize = 64 << 20;

/// How long a thread spins before it sleeps, unless the server is told otherwise.
///
/// It should exceed the time that a sleeping core takes to wake. Otherwise each side falls asleep
/// while it waits for the other to wake, call after call.
pub const SPIN_DEFAULT: Duration = Duration::from_micros(50);

/// The longest time for which a server may ask its threads and clients to spin.
pub const SPIN_MAX: Duration = Duration::from_millis(1);

/// How long a client waits for the server to take its connection, and then for its stack.
pub const BIND_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a thread sleeps on the futex, where it does not notice the death of its peer.
pub(crate) const NAP: Duration = Duration::from_millis(20);
