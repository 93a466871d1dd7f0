//! Carries out the notices of the node's [detector](synod_database::detector), and publishes its
//! measurements for metrics and pages.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::detector::{Cause, Link, Notice};
use synod_database::node::Node;
use synod_datadir::MemberConfig;
use synod_machine::{Mono, NodeId};
use synod_transport::Transport;

use super::shared::Shared;
use crate::proto::summary;

/// How old the published measurements may be while the core runs.
const PUBLISH_EVERY: Duration = Duration::from_millis(500);

/// The measurements of the detector.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    taken: Mono,
    links: BTreeMap<NodeId, Link>,
}

/// The link to each peer.
pub fn links(shared: &Shared, transport: &Transport) -> Vec<summary::Link> {
    let (states, published) = (transport.links(), shared.measurements().links.clone());
    let describe = |(peer, state): (u64, synod_transport::LinkState)| {
        let (mut link, measured) = (summary::Link::default(), published.get(&NodeId(peer)));
        (link.peer, link.via) = (peer, state.via.unwrap_or(0));
        // Members of earlier releases answer only the pings of the transport.
        let round_trip = measured.and_then(|it| it.round_trip).or(state.round_trip.filter(|_| state.up));
        link.round_trip_seconds = round_trip.map(|time| time.as_secs_f64());
        link.phi = measured.and_then(|it| it.phi).map(|phi| phi.value());
        link.sync_seconds = measured.and_then(|it| it.sync).map(|time| time.as_secs_f64());
        link.clock_offset_seconds = measured.and_then(|it| it.clock_offset).map(|offset| offset.seconds());
        link
    };
    states.into_iter().map(describe).collect()
}

/// Call this after each round of steps.
pub fn follow(node: &mut Node, now: Mono, config: &MemberConfig, shared: &Shared, transport: &Transport) {
    while let Some(notice) = node.take_notice() {
        let sentence = || {
            let members = shared.members.state();
            notice.describe(&|id| members.describe(config, id.0))
        };
        match notice {
            // The transport logs a detour that succeeds.
            Notice::Detour { peer, via } => transport.detour(peer.0, via.0),
            Notice::Election { cause: Cause::Asked { .. } | Cause::NoLeader, .. } => {
                tracing::info!("{}", sentence())
            }
            Notice::ShedsClients | Notice::TakesClients => {
                shared.metrics.health.set_shedding(notice == Notice::ShedsClients);
                tracing::warn!("{}", sentence());
            }
            _ => tracing::warn!("{}", sentence()),
        }
    }
    let mut published = shared.measurements();
    if now.since(published.taken) >= PUBLISH_EVERY {
        *published = Measurements { taken: now, links: node.links(now).collect() };
    }
}
