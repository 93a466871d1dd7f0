//! Creates a member's data directory from a snapshot.

use std::path::Path;

use synod_cli_support::Failure;
use synod_server::engine::{
    Continuation, MemberConfig, PeerMember, RestorePlan, Restored, check_restorable, restore_and_continue,
};

use crate::config::cluster::InitialMember;
use crate::config::{ServeConfig, restored_cluster_id};

/// Creates a member's data directory from a snapshot and `later` changes. Also returns notes for
/// the user.
pub fn restore(
    config: &ServeConfig,
    file: &Path,
    plan: &RestorePlan,
    later: &mut Continuation<'_>,
) -> Result<(Restored, Vec<String>), Failure> {
    // This quick check comes first. The id of the cluster needs a hash of the whole file, which
    // takes hours if the file is a disk image, and not a snapshot.
    check_restorable(file).map_err(|error| Failure::usage(error.to_string()))?;
    let unreadable = |error| Failure::usage(format!("{}: {error}", file.display()));
    let founded = id_with_plan(config.cluster_id, plan);
    let peer = |member: &InitialMember| PeerMember {
        id: member.id,
        name: member.name.clone(),
        urls: member.peer_urls.iter().map(ToString::to_string).collect(),
        addresses: Vec::new(),
    };
    // A restore opens no connection, so it needs neither addresses nor certificates.
    let member = MemberConfig {
        cluster_id: restored_cluster_id(founded, file).map_err(unreadable)?,
        member_id: config.member_id,
        data_dir: config.data_dir.clone(),
        client_urls: Vec::new(),
        listen_peers: Vec::new(),
        peer_tls: None,
        members: config.initial_cluster.iter().map(peer).collect(),
        heartbeat: config.heartbeat_interval,
        election: config.election_timeout,
        snapshot_entries: config.snapshot_entries,
        quota_bytes: config.quota_bytes.unwrap_or(0),
        cache_bytes: 0,
    };
    restore_and_continue(&member, file, plan, later).map_err(|error| Failure::usage(error.to_string()))
}

/// Mixes the plan into a cluster's id, since members with different revisions or shards must not
/// form one cluster.
fn id_with_plan(cluster_id: u64, plan: &RestorePlan) -> u64 {
    /// A bit that keeps members of earlier releases out. After a bump of the revision they choose
    /// other shards, because they count the history that the bump compacts.
    const DIVIDED_AFTER_BUMP: u64 = 1 << 48;
    // Reversed, the number of copies is in the highest bits, away from those of the bump.
    let id = cluster_id.wrapping_add(plan.bump_revision) ^ u64::from(plan.copies).reverse_bits();
    if plan.copies > 0 && plan.bump_revision > 0 { id ^ DIVIDED_AFTER_BUMP } else { id }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused_by_its_beginning() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let flags = [format!("--data-dir={}", directory.path().display())];
        let config = crate::config::load_flags(&flags, []).expect("valid flags").config;
        let failure = restore(&config, Path::new("/dev/zero"), &RestorePlan::default(), &mut |_| Ok(0)).err();
        let message = failure.and_then(|failure| failure.message).expect("a refusal");
        assert!(message.starts_with("/dev/zero: "), "{message}");
    }
}
