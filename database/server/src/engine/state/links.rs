//! The measurements of the links to the peers, as the core has published them.

use std::collections::BTreeMap;

use synod_database::detector::Link;
use synod_machine::{Mono, NodeId};
use synod_transport::{LinkState, Transport};

use crate::proto::summary;

/// The measurements of the failure detector.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// When they were taken, on the core's clock.
    pub taken: Mono,
    pub links: BTreeMap<NodeId, Link>,
}

impl Measurements {
    /// The link to each peer.
    pub fn describe(&self, transport: &Transport) -> Vec<summary::Link> {
        transport.links().into_iter().map(|(peer, state)| self.describe_link(peer, state)).collect()
    }

    fn describe_link(&self, peer: u64, state: LinkState) -> summary::Link {
        let mut link = summary::Link::default();
        link.peer = peer;
        // The member through which a detour passes; 0 for a direct link.
        link.via = state.via.unwrap_or(0);

        // Members of earlier releases answer only the pings of the transport.
        let mut round_trip = if state.up { state.round_trip } else { None };
        if let Some(measured) = self.links.get(&NodeId(peer)) {
            round_trip = measured.round_trip.or(round_trip);
            link.phi = measured.phi.map(|phi| phi.value());
            link.sync_seconds = measured.sync.map(|time| time.as_secs_f64());
            link.clock_offset_seconds = measured.clock_offset.map(|offset| offset.seconds());
        }
        link.round_trip_seconds = round_trip.map(|time| time.as_secs_f64());
        link
    }
}
