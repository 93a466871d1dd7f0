//! The description of a [`Stamped`] machine. It boots the wrapped machine by that one's own
//! description, and gives it a new clock.

use alloc::vec::Vec;

use synod_machine::{Describe, Kinds, NodeId, words};

use super::*;

/// A clock that the description of a [`Stamped`] machine can start.
pub trait FirstClock: LogicalClock + 'static {
    /// The clock of the process `me` of `processes`, before its first event.
    fn first(me: NodeId, processes: &[NodeId]) -> Self;
}

/// Implements `FirstClock` for each type, with the closure as the body of `first`.
macro_rules! first_clocks {
    ($($clock:ty: |$me:pat_param, $processes:pat_param| $first:expr;)+) => {$(
        impl FirstClock for $clock {
            fn first($me: NodeId, $processes: &[NodeId]) -> Self {
                $first
            }
        }
    )+};
}

first_clocks! {
    LamportClock: |_, _| Self::default();
    HybridClock: |_, _| Self::default();
    VectorClock: |me, _| Self::new(me);
    DifferentialClock: |me, _| Self::new(me);
    ReplicatedLog<()>: |me, processes| Self::new(me, processes.iter().copied());
}

impl<M: Describe, C: FirstClock> Describe for Stamped<M, C> {
    /// All processes, and the configuration of the machine.
    type Config = (Vec<NodeId>, M::Config);
    type History = ();

    const ROLES: &'static [(char, &'static str)] = M::ROLES;

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        (nodes.to_vec(), M::default_config(nodes))
    }

    fn boot((processes, config): &Self::Config, node: NodeId) -> Self {
        Stamped::new(M::boot(config, node), C::first(node, processes))
    }

    fn role_letter(&self) -> char {
        self.machine().role_letter()
    }
}

impl<S, T: Kinds> Kinds for StampedMessage<S, T> {
    const KINDS: &'static [&'static str] = T::KINDS;

    fn kind(&self) -> &'static str {
        self.message.kind()
    }
}

// The `Debug` text of a message.
words! {
    StampedMessage<S, T> { Self { stamp, message } => "{message:?} {stamp:?}"; }
}
