//! Makes a cluster of one member that is left after the majority was lost for good.
//!
//! The member keeps its keys, its id and the cluster's. Two entries are added to its log while it
//! is down ([`Replica::force`](synod_database::Replica::force)), and count as committed. So it has
//! given up the other members before it listens to any of them.
//!
//! An operator may forget to remove the flag. It must not throw out the members that were added
//! since, or those of a cluster that was restored since. So a file in the directory says that there
//! is nothing to do, as long as the flag is given.

use std::fs;
use std::io;
use std::path::Path;

use synod_database::wire;

use super::config::{MemberConfig, StartError, directory_error};
use super::data_dir::{self, DataDir};
use super::membership::{self, Membership};
use super::peer_url;
use crate::metrics::Metrics;

const MARK: &str = "forced";

/// Makes the member of this directory the only one of its cluster. Returns `false`, and does
/// nothing, unless [`can_be_forced`].
///
/// # Errors
/// When the member could not start either.
pub fn force_new_cluster(config: &MemberConfig) -> Result<bool, StartError> {
    if !can_be_forced(&config.data_dir) {
        return Ok(false);
    }
    let directory = config.data_dir.join("member");
    let DataDir { mut log, saved, replica, mut lives, .. } = data_dir::open(config, &Metrics::new())?;
    let mut members = config.listed();
    for url in members.values_mut().flat_map(|member| &mut member.peer_urls) {
        *url = peer_url::normalize(url).unwrap_or_else(|| url.clone());
    }
    let (writes, last) = replica.force(&saved, members);
    drop(replica);
    log.append(&writes.iter().map(wire::record_of).collect::<Vec<_>>())?;
    log.sync()?;
    lives.committed = last;
    lives.write(&directory)?;
    // After a power cut the directory may know of a later list than the log has.
    if let Some(mut known) = Membership::read(&config.data_dir)?.filter(|known| known.index >= last.index.0) {
        known.index = last.index.0;
        membership::replace(&directory, &known)?;
    }
    mark(&directory)?;
    log.close()?;
    Ok(true)
}

/// Whether a member has started in this directory without the flag since it was last forced, or
/// since it was restored.
pub fn can_be_forced(data_dir: &Path) -> bool {
    !data_dir.join("member").join(MARK).exists()
}

/// Makes the flag do nothing in this directory, durably.
pub(super) fn mark(directory: &Path) -> Result<(), StartError> {
    let path = directory.join(MARK);
    let marked = fs::write(&path, "").and_then(|()| fs::File::open(directory)?.sync_all());
    marked.map_err(directory_error(&path))
}

/// Allows [`force_new_cluster`] again.
///
/// # Errors
/// When the directory cannot be written.
pub fn forget_forced(data_dir: &Path) -> Result<(), StartError> {
    let path = data_dir.join("member").join(MARK);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(directory_error(&path)(error)),
        _ => Ok(()),
    }
}
