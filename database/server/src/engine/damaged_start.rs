//! A member of a cluster whose directory cannot be opened: it waits until the error has passed, or
//! until the others can do without its data.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use synod_database::guard::{StillNeeded, check_spare};
use synod_datadir::membership::Membership;
use synod_datadir::{COPY_READABLE_SECTORS, MemberConfig, StartError, check_directory, set_aside};
use synod_machine::NodeId;
use synod_transport::{ListenOptions, TlsOptions};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::early_port;
use super::join::{ASK_AGAIN_AFTER, ask_briefly};

/// How long a member that cannot read a file waits for the others, before it reads the file again.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Waits until the other members can do without the data of this one, which cannot start because of
/// `damage`. Then prepares a new directory, in which its next start recovers. That start keeps the
/// old one as `diverged-N`. If the error passes first, this function returns without preparing
/// anything.
///
/// Meanwhile the member answers on its peer port, so that no other member takes it for lost and is
/// forced (`--force-new-cluster`) without its data.
///
/// # Errors
/// When the member cannot listen for peers, or the new directory cannot be written.
pub async fn replace_damaged(
    config: &MemberConfig,
    tls: &TlsOptions,
    sockets: &ListenOptions,
    damage: &StartError,
) -> Result<(), StartError> {
    let port = early_port::listen(config, tls, sockets, &Handle::current(), early_port::waiting)?;
    let waited = wait(config, tls, damage).await;
    port.shutdown().await;
    waited
}

async fn wait(config: &MemberConfig, tls: &TlsOptions, damage: &StartError) -> Result<(), StartError> {
    // The reason for waiting that was logged last.
    let mut logged = None;
    let mut read_at = Instant::now();
    loop {
        if damage.may_pass() && read_at.elapsed() >= READ_AGAIN_AFTER {
            if !is_still_unreadable(config).await {
                return Ok(());
            }
            read_at = Instant::now();
        }
        match ask_whether_spare(config, tls).await {
            Ok(membership) if membership.is_removed() => {
                tracing::warn!(%damage, "the cluster has gone on without this member, whose data is set aside");
                return set_aside::prepare(&config.data_dir, &membership);
            }
            Ok(membership) => {
                tracing::warn!(%damage, "the other members have all data, so this one recovers in a new directory");
                return set_aside::prepare(&config.data_dir, &membership);
            }
            Err(needed) if logged != Some(needed) => {
                log_wait(config, damage, needed);
                logged = Some(needed);
            }
            Err(_) => {}
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
}

/// Checks the directory again, and returns whether it still has an error that may pass.
async fn is_still_unreadable(config: &MemberConfig) -> bool {
    let config = config.clone();
    let checked = tokio::task::spawn_blocking(move || check_directory(&config)).await;
    matches!(checked, Ok(Err(error)) if error.may_pass())
}

/// Asks the other members whether they can do without this one's directory. If so, returns the
/// newest of their lists of members, for the new directory.
async fn ask_whether_spare(config: &MemberConfig, tls: &TlsOptions) -> Result<Membership, StillNeeded> {
    let ask = async |url: &String| {
        let text = ask_briefly(url, config, tls).await?;
        let answer = Membership::parse(&text).filter(|answer| answer.cluster_id == config.cluster_id)?;
        Some((answer, Membership::peer_data(&text)?))
    };
    let answers = Vec::from_iter(join_all(config.other_urls().map(ask)).await.into_iter().flatten());
    let peers = answers.iter().map(|(answer, data)| (NodeId(answer.member_id), data.clone()));
    check_spare(&peers.filter(|(id, _)| id.0 != config.member_id).collect())?;
    let newest = answers.into_iter().map(|(answer, _)| answer).max_by_key(|answer| answer.index);
    let mut membership = newest.ok_or(StillNeeded::NoMajority)?;
    membership.member_id = config.member_id;
    Ok(membership)
}

fn log_wait(config: &MemberConfig, damage: &StartError, needed: StillNeeded) {
    let until = match needed {
        StillNeeded::Damaged(peer) => format!("{} has repaired its own damage", config.name_or_id(peer.0)),
        StillNeeded::LastHolder => "each shard has another holder that runs".to_owned(),
        _ => "a majority of the voters has a leader and all its data".to_owned(),
    };
    let last_resort = last_resort(&config.data_dir, needed);
    let remedy = match damage {
        StartError::Log(_) => format!(". Or {COPY_READABLE_SECTORS}. Then start the member again"),
        _ => String::new(),
    };
    tracing::error!(
        %damage,
        "this member cannot start, and its directory may have the last copy of some data. It waits until \
         {until}, and then recovers in a new directory. If that cannot happen, {last_resort}{remedy}"
    );
}

/// What the operator can do if the wait does not end. A salvage refuses a member with shards, and
/// only [`StillNeeded::LastHolder`] shows that this member has some.
fn last_resort(data_dir: &Path, needed: StillNeeded) -> String {
    if needed == StillNeeded::LastHolder {
        return "restore a backup, or stop it and run `synod shard abandon SHARD` for each shard that only it holds"
            .to_owned();
    }
    format!(
        "stop it, and restore a backup. If the cluster has no shards, `synod salvage {}` saves what is sound",
        data_dir.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_holder_of_a_shard_is_not_advised_to_salvage() {
        let advice = |needed| last_resort(Path::new("data"), needed);
        assert!(!advice(StillNeeded::LastHolder).contains("salvage"));
        assert!(advice(StillNeeded::NoMajority).contains("no shards, `synod salvage data`"));
    }
}
