//! The counters of a transport. [`Counts`] is a reading of all of them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A reading of all counters. They start at zero with the transport, or when a peer is added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The counters of each peer, by member id.
    pub peers: BTreeMap<u64, PeerCounts>,
    /// The counters of accepted connections, until they belong to a peer.
    pub accept: AcceptCounts,
}

macro_rules! counters {
    ($(#[$about:meta])* $cells:ident => $counts:ident { $($(#[$doc:meta])* $name:ident,)* }
        $( extra { $($(#[$extra_doc:meta])* $extra:ident: $extra_type:ty,)* } )?) => {
        #[derive(Debug, Default)]
        pub(crate) struct $cells { $(pub(crate) $name: Counter,)* }

        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $counts {
            $($(#[$doc])* pub $name: u64,)*
            $($($(#[$extra_doc])* pub $extra: $extra_type,)*)?
        }

        impl $cells {
            pub(crate) fn read(&self) -> $counts {
                let mut counts = $counts::default();
                $(counts.$name = self.$name.get();)*
                counts
            }
        }
    };
}

counters! {
    /// The counters of one peer.
    PeerCounters => PeerCounts {
        /// Data frames written.
        frames_sent,
        /// Their payload.
        bytes_sent,
        /// Writes for them. Frames per write show how well they are batched.
        writes,
        /// Data frames delivered.
        frames_received,
        /// Their payload.
        bytes_received,
        /// Reads for them.
        reads,
        /// Frames dropped because the queue was full.
        frames_dropped_full,
        /// Frames dropped because the link was down.
        frames_dropped_down,
        /// Frames dropped because they were too large.
        frames_dropped_large,
        /// Queued frames that were lost with their connection.
        frames_dropped_lost,
        /// Attempts to dial the peer.
        dials,
        /// How often the link came up.
        ups,
        /// How often the peer refused this node.
        refusals_received,
        /// Admitted connections of the peer.
        accepts,
        /// Connections of the peer that were closed because of an invalid frame.
        bad_frames,
        /// Connections in either direction that were closed by a timeout.
        stalls,
    }
    extra {
        /// Whether the link is up.
        up: bool,
        /// Payload in the queue.
        queued_bytes: u64,
        /// The last round-trip time of a ping.
        round_trip: Option<Duration>,
        /// Why the link is down, or was the last time.
        last_error: Option<String>,
    }
}

counters! {
    /// The counters of accepted connections.
    AcceptCounters => AcceptCounts {
        /// Accepted connections.
        connections,
        /// Handshakes evicted because too many were pending.
        evicted,
        /// Handshakes that failed.
        handshakes_failed,
        /// Refusals sent.
        refusals_sent,
        /// Failed accepts.
        errors,
    }
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        // Relaxed, since readers need no order between counters.
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
