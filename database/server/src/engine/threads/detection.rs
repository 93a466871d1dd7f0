//! Carries out the notices of the node's [detector](synod_database::detector), and publishes its
//! measurements for metrics and pages.

use std::time::Duration;

use synod_database::detector::{Cause, Notice};
use synod_database::node::Node;
use synod_datadir::MemberConfig;
use synod_machine::Mono;
use synod_transport::Transport;

use crate::engine::state::{Measurements, Shared};

/// How old the published measurements may be while the core runs.
const PUBLISH_EVERY: Duration = Duration::from_millis(500);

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
