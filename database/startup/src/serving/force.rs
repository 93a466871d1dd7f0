//! `--force-new-cluster`: when it acts, when it is refused, and when it has no effect.
//!
//! The flag acts only once. A start with it leaves a mark in the data directory, as a restore does,
//! and `can_be_forced` is false until a start without the flag removes that mark.
//!
//! Before it acts, the member asks the others in an *inquiry* ([`ForceInquiry`]), and refuses if
//! they object, for example because one has newer data. A directory without an *identity* has no
//! member's data yet, so there is nothing to force.

use synod_cli_support::Failure;
use synod_server::engine::{
    ForceInquiry, MemberConfig, Membership, PeerData, PeerMember, Survivors, can_be_forced, data_to_force,
    force_new_cluster_with, forget_forced, mark_forced, survivors,
};

use super::etcd_peers::{self, OtherEtcd};
use super::{member, peer_files, peer_options, refusal, runtime_to_ask, sockets};
use crate::config::cluster::ClusterState;
use crate::config::serve::ServeConfig;

// The notes that `force_new_cluster` returns for the user.
const EMPTY_NOTE: &str = "\
--force-new-cluster: the data directory is empty, so this member creates a cluster WITHOUT \
DATA, as etcd does. If you expected data, stop the member and check --data-dir and its \
disk";
const IGNORED_NOTE: &str = "\
--force-new-cluster is ignored, because an earlier start used it or the directory was just \
restored. It works again after one start without it";
const ONLY_MEMBER_NOTE: &str = "\
--force-new-cluster: this member is now the only member of its cluster. Remove the flag, and \
check its data with `synod scrub`. If it is damaged, the other members may have the only sound \
copy, so take the lost keys from there first. Then delete the data directories of the other \
members, and add them again";
const ONLY_VOTER_NOTE: &str = "\
--force-new-cluster: this member is now the only voter. The other members that run stay in the \
cluster, and get votes when they have caught up. Remove the flag, and check the data with \
`synod scrub --cluster`. If it is damaged, a member that was left out may have the only sound \
copy, so take the lost keys from there first. Then delete the data directories of the members that \
`synod member list` lacks, and add them again";

/// Makes a member the only one of its cluster if its flag is set. Returns a note for the user.
pub fn force_new_cluster(config: &ServeConfig) -> Result<Option<&'static str>, Failure> {
    if !config.force_new_cluster {
        return Ok(None);
    }
    if !config.has_identity() && can_be_forced(&config.data_dir) {
        return Ok(Some(EMPTY_NOTE));
    }
    if !can_be_forced(&config.data_dir) {
        return Ok(Some(IGNORED_NOTE));
    }
    let member = member(config)?;
    let read_own_data = || data_to_force(&member).map_err(|error| refusal(config, &error.into()));
    // A single member has nobody to ask. But `is_waiting` says that it cannot read a part of its
    // own log, and that error may pass.
    if !ForceInquiry::is_needed(&member) && read_own_data()?.is_waiting {
        return Err(Failure::usage(format!(
            "--force-new-cluster: {}",
            ForceInquiry::unreadable_log(&member)
        )));
    }
    let force = |proof| drop_other_members(config, &member, proof);
    let survivors = unless_refused(config, &member, read_own_data, force)?;
    Ok(Some(if survivors.is_empty() { ONLY_MEMBER_NOTE } else { ONLY_VOTER_NOTE }))
}

/// The proof that a forced start may go on. Only [`unless_refused`] makes one.
enum Unopposed {
    /// The member knows of no other.
    Alone,
    /// No member has objected in the inquiry. The text says what may be lost.
    AfterInquiry { stakes: String },
}

impl Unopposed {
    /// Says what may be lost, before the first step that cannot be undone.
    fn announce(self) {
        if let Unopposed::AfterInquiry { stakes } = self {
            tracing::warn!("--force-new-cluster: {stakes}");
        }
    }
}

/// Makes the member the only voter. Returns the other members that still run in a divided keyspace,
/// which stay in the cluster.
fn drop_other_members(
    config: &ServeConfig,
    member: &MemberConfig,
    proof: Unopposed,
) -> Result<Survivors, Failure> {
    proof.announce();
    let survivors = runtime_to_ask()?.block_on(survivors(member, &peer_options(config)?));
    force_new_cluster_with(member, &survivors).map_err(|error| refusal(config, &error.into()))?;
    Ok(survivors)
}

/// Refuses `--force-new-cluster` without data if the flags name other members: their data is the
/// cluster's, and this member's disk is probably not mounted.
pub fn check_forced(config: &ServeConfig) -> Result<(), Failure> {
    let names_only_itself =
        config.initial_cluster.len() == 1 && config.initial_cluster_state == ClusterState::New;
    // A member that has set its directory aside has no data either, but its flag was used before.
    if !config.force_new_cluster
        || names_only_itself
        || config.has_identity()
        || !can_be_forced(&config.data_dir)
    {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "--force-new-cluster: {} contains no data. Is its disk mounted? To start without data, remove \
         the flag",
        config.data_dir.display()
    )))
}

/// Calls `take_over` unless the other members in etcd's data object to a forced start. `read`
/// returns how far that data reaches.
pub(super) fn take_over_unless_refused<T>(
    config: &ServeConfig,
    etcd: &Membership,
    read: impl FnOnce() -> Result<PeerData, Failure>,
    take_over: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let members = etcd.members.iter().map(|known| PeerMember {
        id: known.id,
        name: known.name.clone(),
        urls: known.peer_urls.clone(),
        addresses: Vec::new(),
    });
    let Membership { cluster_id, member_id, .. } = *etcd;
    let mut member = MemberConfig { cluster_id, member_id, members: members.collect(), ..member(config)? };
    if member.peer_tls.is_none() {
        // The flags need not name the members that have TLS.
        let is_alone = false;
        member.peer_tls = config.peer_tls.as_ref().and_then(|files| peer_files(files, is_alone).ok());
    }
    unless_refused(config, &member, read, |proof| {
        proof.announce();
        take_over()
    })
}

/// Asks the other members, and calls `force` with the proof that none objects. `read` returns how
/// far this member's data reaches.
fn unless_refused<T>(
    config: &ServeConfig,
    member: &MemberConfig,
    read: impl FnOnce() -> Result<PeerData, Failure>,
    force: impl FnOnce(Unopposed) -> Result<T, Failure>,
) -> Result<T, Failure> {
    if !ForceInquiry::is_needed(member) {
        return force(Unopposed::Alone);
    }
    // The runtime's thread answers the other members while this thread works on the disk.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(format!("cannot start a thread: {error}")))?;
    let inquiry = ForceInquiry::open(
        member.clone(),
        peer_options(config)?,
        &sockets::for_peers(config),
        runtime.handle(),
    )
    .map_err(|error| refusal(config, &error.into()))?;

    // Errors are passed along instead of returned, because the inquiry must be closed in any case.
    let own = read();
    let has_read_all = own.as_ref().is_ok_and(|own| !own.is_waiting);
    // If no member objects, this is a text that says what may be lost.
    let stakes = own.and_then(|own| {
        let verdict = runtime.block_on(async {
            refuse_beside_etcd(config, member).await?;
            inquiry.decide(own).await
        });
        verdict.map_err(|reason| Failure::usage(format!("--force-new-cluster: {reason}")))
    });
    let forced = stakes.and_then(|stakes| force(Unopposed::AfterInquiry { stakes }));

    // Other members that are being forced must learn that this one may have data that it cannot
    // read. They would otherwise take it for lost when it has exited.
    if forced.is_err() && !has_read_all {
        runtime.block_on(inquiry.warn_rivals());
    }
    runtime.block_on(inquiry.close());
    // A look-up of a lost member's name may still hang.
    runtime.shutdown_background();
    forced
}

/// Fails if another member runs etcd. etcd does not tell the end of its log on its peer port, so
/// the inquiry cannot compare its data.
async fn refuse_beside_etcd(config: &ServeConfig, member: &MemberConfig) -> Result<(), String> {
    match etcd_peers::other_member(config, member).await {
        Some(OtherEtcd { url, serves: true }) => Err(format!(
            "the etcd at {url} still has a leader or a majority, so this would create a second cluster. Remove \
             the flag, or stop all other members first if you want to keep only this member's data"
        )),
        Some(OtherEtcd { url, serves: false }) => Err(format!(
            "the etcd at {url} still runs, and may have newer data. Give the flag to the member with the highest \
             revision, and stop all others first"
        )),
        None => Ok(()),
    }
}

/// Records whether a member has started with the flag, so that a flag that is left in place does
/// nothing. The member must run, because only then is its directory locked.
pub(super) fn note_start(config: &ServeConfig) {
    let note = if config.force_new_cluster { mark_forced } else { forget_forced };
    if let Err(error) = note(&config.data_dir) {
        tracing::warn!(%error, "cannot record whether --force-new-cluster was given: do not leave the flag in place");
    }
}
