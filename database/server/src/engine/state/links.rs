//! The measurements of the links to the peers, as the core has published them.

use std::collections::BTreeMap;

use synod_database::detector::Link;
use synod_machine::{Mono, NodeId};
use synod_transport::Transport;

use crate::proto::summary;

/// The measurements of the detector.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    pub taken: Mono,
    pub links: BTreeMap<NodeId, Link>,
}

impl Measurements {
    /// The link to each peer.
    pub fn describe(&self, transport: &Transport) -> Vec<summary::Link> {
        let describe = |(peer, state): (u64, synod_transport::LinkState)| {
            let (mut link, measured) = (summary::Link::default(), self.links.get(&NodeId(peer)));
            (link.peer, link.via) = (peer, state.via.unwrap_or(0));
            // Members of earlier releases answer only the pings of the transport.
            let round_trip = measured.and_then(|it| it.round_trip).or(state.round_trip.filter(|_| state.up));
            link.round_trip_seconds = round_trip.map(|time| time.as_secs_f64());
            link.phi = measured.and_then(|it| it.phi).map(|phi| phi.value());
            link.sync_seconds = measured.and_then(|it| it.sync).map(|time| time.as_secs_f64());
            link.clock_offset_seconds =
                measured.and_then(|it| it.clock_offset).map(|offset| offset.seconds());
            link
        };
        transport.links().into_iter().map(describe).collect()
    }
}
