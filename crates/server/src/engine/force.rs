//! Makes a cluster of one member that is left after the majority was lost for good.
//!
//! The member keeps its keys, its id and the cluster's. Two entries are added to its log while it
//! is down ([`Replica::force`](synod_database::Replica::force)), and count as committed. So it has
//! given up the other members before it listens to any of them.
//!
//! In a divided keyspace the other members have the other keys. Those that run stay, as observers
//! ([`Replica::force_with`](synod_database::Replica::force_with)).
//!
//! An operator may forget to remove the flag. It must not throw out the members that were added
//! since, or those of a cluster that was restored since. So a file in the directory says that there
//! is nothing to do, as long as the flag is given.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use synod_database::node::Write;
use synod_database::{ForceRefusal, Survivor};
use synod_machine::NodeId;

use super::config::{MemberConfig, StartError, directory_error};
use super::data_dir::{self, DataDir};
use super::membership::{self, Membership};
use super::{checked_file, condition, peer_url};
use crate::metrics::Metrics;

const MARK: &str = "forced";

/// The other members of a divided keyspace that run, by their ids.
pub type Survivors = BTreeMap<NodeId, Survivor>;

/// Makes the member of this directory the only one of its cluster. Returns `false`, and does
/// nothing, unless [`can_be_forced`].
///
/// # Errors
/// When the member could not start either, or holds only a part of a divided keyspace.
pub fn force_new_cluster(config: &MemberConfig) -> Result<bool, StartError> {
    force_new_cluster_with(config, &Survivors::new())
}

/// The same, but the [`survivors`](super::survivors) stay as observers.
///
/// # Errors
/// When the member could not start either, or when keys or changes of the survivors would be lost.
pub fn force_new_cluster_with(config: &MemberConfig, survivors: &Survivors) -> Result<bool, StartError> {
    if !can_be_forced(&config.data_dir) {
        return Ok(false);
    }
    let directory = config.data_dir.join("member");
    let DataDir { mut log, saved, replica, mut lives, .. } = data_dir::open(config, &Metrics::new())?;
    let mut members = config.listed();
    for url in members.values_mut().flat_map(|member| &mut member.peer_urls) {
        *url = peer_url::normalize(url).unwrap_or_else(|| url.clone());
    }
    let forced = replica.force(&saved, members, survivors);
    drop(replica);
    let (writes, last) = match forced {
        Ok(forced) => forced,
        Err(refusal) => {
            log.close()?;
            return Err(StartError::Config(format!("--force-new-cluster: {}", explain(&refusal, config))));
        }
    };
    log.append(&writes.iter().map(Write::to_record).collect::<Vec<_>>())?;
    log.sync()?;
    lives.committed = last;
    // The operator overrules every peer that knows of a loss.
    lives.guard.reinstate(last.index);
    lives.write(&directory)?;
    condition::write(&directory, lives.guard.condition)?;
    // After a power cut the directory may know of a later list than the log has.
    if let Some(mut known) = Membership::read(&config.data_dir)?.filter(|known| known.index >= last.index.0) {
        known.index = last.index.0;
        membership::replace(&directory, &known)?;
    }
    mark(&directory)?;
    log.close()?;
    Ok(true)
}

fn explain(refusal: &ForceRefusal, config: &MemberConfig) -> String {
    match refusal {
        ForceRefusal::Behind(member) => format!(
            "{} has changes that this member lacks. Start this member without the flag, and restart that one with it",
            config.name_of(member.0)
        ),
        ForceRefusal::ShardMissing { shard, replicas } => {
            let mut names: Vec<String> = replicas.iter().map(|id| config.name_of(id.0)).collect();
            names.sort();
            format!(
                "the keys of shard {shard} would be lost, because no member that runs has all of them. Its \
                 replicas are {}. Start all other members that are left, without the flag, and try again. \
                 If no replica is left, restore a snapshot",
                names.join(", ")
            )
        }
        _ => "most voters run, so they will elect a leader. Remove the flag".to_owned(),
    }
}

/// Whether a member has started in this directory without the flag since it was last forced, or
/// since it was restored.
pub fn can_be_forced(data_dir: &Path) -> bool {
    !data_dir.join("member").join(MARK).exists()
}

/// Makes the flag do nothing in this directory, durably.
pub(super) fn mark(directory: &Path) -> Result<(), StartError> {
    checked_file::create(&directory.join(MARK), io::empty()).map_err(directory_error(directory))
}

/// Makes [`force_new_cluster`] do nothing, for a member that has started with the flag. Call it
/// while the member runs, so that the directory is locked.
///
/// # Errors
/// When the directory cannot be written.
pub fn mark_forced(data_dir: &Path) -> Result<(), StartError> {
    if can_be_forced(data_dir) { mark(&data_dir.join("member")) } else { Ok(()) }
}

/// Allows [`force_new_cluster`] again. Call it while the member runs, so that the directory is
/// locked: a process that is then refused must not arm the flag of the one that runs.
///
/// # Errors
/// When the directory cannot be written.
pub fn forget_forced(data_dir: &Path) -> Result<(), StartError> {
    let directory = data_dir.join("member");
    match fs::remove_file(directory.join(MARK)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.and_then(|()| fs::File::open(&directory)?.sync_all()).map_err(directory_error(&directory))
        }
    }
}
