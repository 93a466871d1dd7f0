//! The metrics that are copied from the node's state at each scrape.

use super::{Metrics, process, signed};
use crate::figures::{Identity, Position, Status};
use crate::proto::summary::Link;
use crate::version::{EtcdVersion, FEATURE_GATES, VERSION};

impl Metrics {
    /// Updates the metrics that mirror the node's state. If `status` is `None`, the metrics that
    /// come from it keep their last values.
    pub fn observe(&self, identity: Identity, position: Position, status: Option<&Status>) {
        self.observe_as(EtcdVersion::default(), identity, position, status);
    }

    /// As [`Metrics::observe`], for a member that reports this version.
    pub(crate) fn observe_as(
        &self,
        version: EtcdVersion,
        identity: Identity,
        position: Position,
        status: Option<&Status>,
    ) {
        self.has_leader.set(i64::from(position.leader.is_some()));
        self.is_leader.set(i64::from(position.leader == Some(identity.member_id)));
        self.is_learner.set(i64::from(position.is_learner));
        self.revision.set(position.revision);
        self.server_version.get_or_create(&[("server_version", version.as_str())]).set(1);
        self.cluster_version.get_or_create(&[("cluster_version", version.series())]).set(1);
        self.synod_version.get_or_create(&[("version", VERSION)]).set(1);
        for (name, stage, is_enabled) in FEATURE_GATES {
            self.features.get_or_create(&[("name", name), ("stage", stage)]).set(i64::from(is_enabled));
        }
        self.server_id.get_or_create(&[("server_id", format!("{:x}", identity.member_id))]).set(1);
        if let Some(status) = status {
            self.proposals_committed.set(signed(status.committed_index));
            self.proposals_applied.set(signed(status.applied_index));
            self.store_bytes.set(signed(status.store_bytes));
            self.store_bytes_in_use.set(signed(status.store_bytes_in_use));
            self.quota_bytes.set(signed(status.quota_bytes));
        }
        self.is_shedding.set(i64::from(self.health.is_shedding()));
        process::observe(self);
    }

    /// Updates the metrics of the links. A figure that is not known has no series.
    pub(crate) fn observe_links(&self, links: &[Link]) {
        let families = [
            &self.link_round_trip_seconds,
            &self.link_phi,
            &self.link_sync_seconds,
            &self.link_clock_offset_seconds,
            &self.link_detour,
        ];
        for family in families {
            family.clear();
        }
        for &Link { peer, round_trip_seconds, phi, sync_seconds, clock_offset_seconds, via, .. } in links {
            // The order is that of `families`. `via` is 0 for a link without a detour.
            let values =
                [round_trip_seconds, phi, sync_seconds, clock_offset_seconds, Some(f64::from(via != 0))];
            for (family, value) in families.iter().zip(values) {
                if let Some(value) = value {
                    family.get_or_create(&[("To", format!("{peer:x}"))]).set(value);
                }
            }
        }
    }
}
