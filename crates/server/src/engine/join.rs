//! How a process becomes a member of a running cluster.
//!
//! `member add` gives the cluster a member that has an id and addresses, but no process yet. The
//! new process knows only these addresses. So it queries the other members, finds itself by its
//! peer URLs, and saves the answer in its data directory. From then on it starts like any member
//! that has been there before.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_machine::NodeId;
use synod_transport::{Timeouts, TlsFiles, TlsOptions, ask_introduction};
use tokio::time::Instant;

use super::config::{MemberConfig, StartError};
use super::force::Survivors;
use super::membership::{self, KnownMember, Membership};
use super::peer_url;
use super::requests::MemberBackend;

/// How long the other members are queried while none answers.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a member may not know the new member yet: it may be behind.
const LAG_MAX: Duration = Duration::from_secs(3);
/// How long a member may take to answer a founder, which is seldom late.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(1);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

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
        /// The member.
        id: u64,
        /// Its name.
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
    check_unknown(config, tls, |_| true).await
}

/// Ends a founder that turns out to be the empty disk of a member of a restored cluster, whose
/// other members were down at its start. Their cluster has another id, so they never greet it.
pub(super) async fn watch_founder(backend: MemberBackend, tls: TlsOptions) {
    let (config, shared) = (&backend.config, &backend.shared);
    // Members of the cluster that it was restored from may still run.
    if shared.lives.record().is_restored {
        return;
    }
    tokio::time::sleep(FOUNDING_PATIENCE).await;
    while shared.members.is_new() && !shared.freshness.was_confirmed() {
        if let Err(error) = check_unknown(config, &tls, |answer| answer.cluster_id != config.cluster_id).await
        {
            return shared.fail(error.to_string());
        }
        tokio::time::sleep(FOUNDING_PATIENCE).await;
    }
}

/// Checks that no other member whose answer `counts` has seen this one start. A restore changes
/// the cluster's id, and keeps those of the members.
async fn check_unknown(
    config: &MemberConfig,
    tls: &TlsOptions,
    counts: impl Fn(&Membership) -> bool,
) -> Result<(), JoinError> {
    for url in config.other_urls() {
        let asking = ask(url, config.peer_tls.as_ref().map(|files| (files, tls)));
        let Ok(Ok(answer)) = tokio::time::timeout(FOUNDING_PATIENCE, asking).await else { continue };
        let is_own = |known: &&KnownMember| known.id == config.member_id && known.has_started;
        if counts(&answer)
            && let Some(KnownMember { id, name, .. }) = answer.members.iter().find(is_own)
        {
            return Err(JoinError::StartedBefore { id: *id, name: name.clone() });
        }
    }
    Ok(())
}

/// The peer URL of another member of this cluster that knows a leader. While there is one, forcing
/// a new cluster would make two. Members that do not answer within a second are skipped.
pub async fn serving_member(config: &MemberConfig, tls: &TlsOptions) -> Option<String> {
    for url in config.other_urls() {
        let asking = ask_text(url, config.peer_tls.as_ref().map(|files| (files, tls)));
        let Ok(Ok(text)) = tokio::time::timeout(FOUNDING_PATIENCE, asking).await else { continue };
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
        let asking = ask_text(url, config.peer_tls.as_ref().map(|files| (files, tls)));
        let text = tokio::time::timeout(FOUNDING_PATIENCE, asking).await.ok()?.ok()?;
        let Membership { cluster_id, member_id, .. } = Membership::parse(&text)?;
        let is_peer = cluster_id == config.cluster_id
            && member_id != config.member_id
            && config.members.iter().any(|member| member.id == member_id);
        Some((NodeId(member_id), Membership::survivor(&text).filter(|_| is_peer)?))
    };
    join_all(config.other_urls().map(ask)).await.into_iter().flatten().collect()
}

async fn ask(url: &str, tls: Option<(&TlsFiles, &TlsOptions)>) -> Result<Membership, String> {
    let text = ask_text(url, tls).await?;
    Membership::parse(&text).ok_or_else(|| "its answer is of another version of the program".to_owned())
}

async fn ask_text(url: &str, tls: Option<(&TlsFiles, &TlsOptions)>) -> Result<Bytes, String> {
    let address = peer_url::address(url).ok_or("expected a peer URL such as http://10.0.0.1:2380")?;
    let tls = tls.filter(|_| !peer_url::is_plain(url));
    ask_introduction(&address, tls, &Timeouts::default()).await.map_err(|error| error.to_string())
}

fn format_members(members: &[KnownMember]) -> String {
    let member = |member: &KnownMember| format!("{}={}", member.name, member.peer_urls.join(","));
    members.iter().map(member).collect::<Vec<_>>().join(", ")
}
