//! What a transport hands to the layer above.

use bytes::Bytes;

use crate::window::Permit;

/// An event that the transport reports.
#[derive(Debug)]
pub enum Delivery {
    /// A frame arrived.
    Frame {
        /// The member that sent it.
        from: u64,
        /// Its payload: a slice of the receive buffer (see [`crate::frame`] before keeping it for
        /// long).
        bytes: Bytes,
        /// Drop it once the frame has been handled.
        permit: Permit,
    },
    /// Frames to this peer can be sent.
    Up {
        /// The member.
        peer: u64,
    },
    /// Frames can no longer be sent, and those in flight may be lost. The peer has closed the
    /// connection or fallen silent.
    Down {
        /// The member.
        peer: u64,
    },
    /// The peer knows this member with another data directory. So this directory is not the
    /// member's.
    Disowned {
        /// The peer.
        peer: u64,
    },
    /// The peer reports that this member was removed from the cluster.
    Removed {
        /// The peer.
        peer: u64,
    },
}
