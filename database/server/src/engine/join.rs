//! How a process becomes a member of a running cluster.
//!
//! `member add` gives the cluster a member that has an id and addresses, but no process yet. The
//! new process knows only these addresses. So it queries the other members, finds itself by its
//! peer URLs, and saves the answer in its data directory. From then on it starts like any member
//! that has been there before. A member that has lost its directory gets the list in the same way,
//! and then [recovers](super::state::recovery).
//!
//! A *founder* is one of the first members of a new cluster. A process with an empty directory
//! looks like one even if it has only lost its disk, so it asks the other members too.

use std::cmp::Reverse;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_datadir::membership::{self, KnownMember, Membership};
use synod_datadir::{MemberConfig, StartError, Survivors, peer_url, set_aside};
use synod_machine::NodeId;
use synod_transport::{Timeouts, TlsFiles, TlsOptions, ask_introduction};
use tokio::time::Instant;

use super::handle::MemberHandle;
use super::state::recovery;

/// How long the other members are queried while none answers.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long the queries go on after the first answer, while no answer lists the new member. The
/// members that answer may not have applied its addition yet.
const LAG_MAX: Duration = Duration::from_secs(3);
/// How long a question about an existing cluster waits for a member's answer. It is also the pause
/// between the rounds of `watch_founder`.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(1);
pub(super) const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Why a process cannot become a member.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No member answered.
    #[error("none of the other members in --initial-cluster answers: {0}")]
    Unreachable(String),
    /// The cluster does not expect it.
    #[error(
        "the cluster has no member at this member's peer URLs: add it first, with `synod member add`. Its members are {0}"
    )]
    NotExpected(String),
    /// The member had another data directory.
    #[error(
        "member {id:x} has already been bootstrapped: the cluster knows this member, {name}, with another data directory, whose votes are lost with it: remove it with `synod member remove {id:x}`, add it again with `synod member add`, and start it with what that prints"
    )]
    StartedBefore {
        /// The id that the operator must remove before adding the member again.
        id: u64,
        /// The name under which the cluster knows this member.
        name: String,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] StartError),
}

/// Requests the list of members from these peer URLs, and saves it in a data directory. `is_own`
/// recognizes the member that is to start there.
///
/// # Errors
/// [`JoinError`]; then the directory is as it was.
pub async fn join(
    data_dir: &Path,
    members: &[String],
    tls: Option<(&TlsFiles, &TlsOptions)>,
    is_own: impl Fn(&KnownMember) -> bool,
) -> Result<(), JoinError> {
    let began = Instant::now();
    // The error to return if the time runs out. A member's answer says more than a failure to reach
    // another one, so such a failure does not replace it.
    let mut refusal = JoinError::Unreachable("there are none".to_owned());
    let mut answered_at = None;
    loop {
        for url in members {
            let mut answer = match ask(url, tls).await {
                Ok(answer) => answer,
                Err(error) => {
                    if answered_at.is_none() {
                        refusal = JoinError::Unreachable(format!("{url}: {error}"));
                    }
                    continue;
                }
            };
            answered_at.get_or_insert_with(Instant::now);
            match answer.members.iter().find(|member| is_own(member)) {
                Some(KnownMember { id, name, has_started: true, .. }) => {
                    return Err(JoinError::StartedBefore { id: *id, name: name.clone() });
                }
                Some(own) => {
                    answer.member_id = own.id;
                    return Ok(membership::found(data_dir, &answer)?);
                }
                None => refusal = JoinError::NotExpected(format_members(&answer.members)),
            }
        }
        let gives_up = match answered_at {
            Some(at) => at.elapsed() > LAG_MAX,
            None => began.elapsed() > PATIENCE || members.is_empty(),
        };
        if gives_up {
            return Err(refusal);
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
}

/// Checks that a member may found its cluster. If a running cluster knows it already, its data
/// directory is lost. Members that do not answer within a second are skipped.
///
/// # Errors
/// [`JoinError::StartedBefore`].
pub async fn check_founder(config: &MemberConfig, tls: &TlsOptions) -> Result<(), JoinError> {
    // The cluster's id is not compared, because a restore changes it and keeps the ids of the
    // members.
    match find_cluster(config, tls, |_, known| known.id == config.member_id).await {
        Some(membership) => Err(started_before(&membership)),
        None => Ok(()),
    }
}

/// Prepares the empty data directory of a member that has run before, so that it repairs itself
/// when it starts. `is_own` recognizes it in the members of a cluster. Returns `false`, and does
/// nothing, if no other member that answers within a second has seen it start.
///
/// # Errors
/// [`JoinError::StartedBefore`] if the member still runs with its own directory.
pub async fn rejoin(
    config: &MemberConfig,
    tls: &TlsOptions,
    is_own: impl Fn(&Membership, &KnownMember) -> bool,
) -> Result<bool, JoinError> {
    let Some(membership) = find_cluster(config, tls, is_own).await else { return Ok(false) };
    // If the member answers at its own peer URLs, it still runs in another process.
    let own = membership.members.iter().filter(|member| member.id == membership.member_id);
    let answers = ask_all(own.flat_map(|member| &member.peer_urls), config, tls).await;
    if answers.iter().any(|(answer, _)| answer.member_id == membership.member_id) {
        return Err(started_before(&membership));
    }
    membership::found_recovering(&config.data_dir.join("member"), &membership)?;
    Ok(true)
}

/// Restarts a founder that turns out to have lost its disk, and to belong to a restored cluster.
/// The check at its start misses this if the other members are down. Their cluster has another id,
/// so no handshake between peers reveals the loss either, and this task has to keep asking.
pub(super) async fn watch_founder(handle: MemberHandle, tls: TlsOptions) {
    let config = &handle.config;
    let shared = &handle.shared;
    // A restored member must not mistake members that still run from before the restore for its own
    // cluster.
    if shared.lives.record().is_restored || shared.recovery.is_recovering() {
        return;
    }
    let is_own = |answer: &Membership, known: &KnownMember| {
        answer.cluster_id != config.cluster_id && known.id == config.member_id
    };
    tokio::time::sleep(FOUNDING_PATIENCE).await;
    // The questions end once the member's own cluster has proved to work.
    while shared.members.is_new() && !shared.freshness.was_confirmed() {
        if let Some(membership) = find_cluster(config, &tls, is_own).await {
            let reason = format!(
                "the cluster {:x} knows this member with another data directory (is its disk mounted?)",
                membership.cluster_id
            );
            recovery::end_for_restart(shared, &reason, || set_aside::prepare(&config.data_dir, &membership));
            return;
        }
        tokio::time::sleep(FOUNDING_PATIENCE).await;
    }
}

/// The members of a cluster that has seen this member start, with `member_id` set to the one that
/// `is_own` recognizes. An answer of a member with a leader is preferred, because another may be
/// left over from before a restore. Among equals, the newest list wins.
async fn find_cluster(
    config: &MemberConfig,
    tls: &TlsOptions,
    is_own: impl Fn(&Membership, &KnownMember) -> bool,
) -> Option<Membership> {
    let mut answers = ask_all(config.other_urls(), config, tls).await;
    answers.sort_by_key(|(answer, has_leader)| Reverse((*has_leader, answer.index)));
    answers.into_iter().find_map(|(answer, _)| {
        let own = answer.members.iter().find(|known| known.has_started && is_own(&answer, known))?;
        let mut membership = answer.clone();
        membership.member_id = own.id;
        Some(membership)
    })
}

/// The answers that come within a second, each with whether its member knows a leader.
async fn ask_all(
    urls: impl Iterator<Item = &String>,
    config: &MemberConfig,
    tls: &TlsOptions,
) -> Vec<(Membership, bool)> {
    let ask = async |url: String| {
        let text = ask_briefly(&url, config, tls).await?;
        Some((Membership::parse(&text)?, Membership::has_leader(&text)))
    };
    let urls: Vec<String> = urls.cloned().collect();
    join_all(urls.into_iter().map(ask)).await.into_iter().flatten().collect()
}

fn started_before(membership: &Membership) -> JoinError {
    let own = membership.members.iter().find(|member| member.id == membership.member_id);
    let name = own.map(|member| member.name.clone()).unwrap_or_default();
    JoinError::StartedBefore { id: membership.member_id, name }
}

/// The peer URL of another member of this cluster that knows a leader. While there is one, forcing
/// a new cluster would make two. Members that do not answer within a second are skipped.
pub async fn serving_member(config: &MemberConfig, tls: &TlsOptions) -> Option<String> {
    for url in config.other_urls() {
        let Some(text) = ask_briefly(url, config, tls).await else { continue };
        let is_same = Membership::parse(&text).is_some_and(|answer| answer.cluster_id == config.cluster_id);
        if is_same && Membership::has_leader(&text) {
            return Some(url.clone());
        }
    }
    None
}

/// The other members of this cluster that answer within a second, if their keyspace is divided.
pub async fn survivors(config: &MemberConfig, tls: &TlsOptions) -> Survivors {
    let ask = async |url: &String| {
        let text = ask_briefly(url, config, tls).await?;
        let Membership { cluster_id, member_id, .. } = Membership::parse(&text)?;
        let is_peer = cluster_id == config.cluster_id
            && member_id != config.member_id
            && config.members.iter().any(|member| member.id == member_id);
        if !is_peer {
            return None;
        }
        Some((NodeId(member_id), Membership::survivor(&text)?))
    };
    join_all(config.other_urls().map(ask)).await.into_iter().flatten().collect()
}

/// The text with which the member at a peer URL describes itself, if that comes within a second.
pub(super) async fn ask_briefly(url: &str, config: &MemberConfig, tls: &TlsOptions) -> Option<Bytes> {
    let asking = ask_text(url, config.peer_tls.as_ref().map(|files| (files, tls)));
    tokio::time::timeout(FOUNDING_PATIENCE, asking).await.ok()?.ok()
}

/// The members as the one at a peer URL knows them. The error is a text for the operator.
async fn ask(url: &str, tls: Option<(&TlsFiles, &TlsOptions)>) -> Result<Membership, String> {
    let text = ask_text(url, tls).await?;
    if Membership::peer_data(&text).is_some_and(|data| data.is_waiting || data.is_forcing) {
        return Err("it will answer once it has opened its data directory".to_owned());
    }
    Membership::parse(&text).ok_or_else(|| "its answer is of another version of the program".to_owned())
}

async fn ask_text(url: &str, tls: Option<(&TlsFiles, &TlsOptions)>) -> Result<Bytes, String> {
    let address = peer_url::address(url).ok_or("expected a peer URL such as http://10.0.0.1:2380")?;
    let tls = if peer_url::is_plain(url) { None } else { tls };
    ask_introduction(&address, tls, &Timeouts::default()).await.map_err(|error| error.to_string())
}

fn format_members(members: &[KnownMember]) -> String {
    let member = |member: &KnownMember| format!("{}={}", member.name, member.peer_urls.join(","));
    members.iter().map(member).collect::<Vec<_>>().join(", ")
}
