//! Makes a cluster of one member that is left after the majority was lost for good.
//!
//! The member keeps its keys, its id and the cluster's. Two entries are added to its log while it
//! is down ([`Replica::force`](synod_database::Replica::force)), and count as committed. So it has
//! given up the other members before it listens to any of them.
//!
//! A member that lacks some keys is refused: the members that it would give up have them. The way
//! out is a snapshot from the members that are left, which needs no leader.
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
const DIVIDED: &str = "--force-new-cluster would lose keys: the keyspace is divided, and this member does \
    not keep all shards. Start all members that are left without the flag, and run `synod snapshot \
    save` against this one, which needs no leader. Then make a new cluster with `synod snapshot \
    restore --copies N`";

/// Makes the member of this directory the only one of its cluster. Returns `false`, and does
/// nothing, unless [`can_be_forced`].
///
/// # Errors
/// When the member could not start either, or holds only a part of a divided keyspace.
pub fn force_new_cluster(config: &MemberConfig) -> Result<bool, StartError> {
    if !can_be_forced(&config.data_dir) {
        return Ok(false);
    }
    let directory = config.data_dir.join("member");
    let DataDir { mut log, saved, replica, mut lives, .. } = data_dir::open(config, &Metrics::new())?;
    if !replica.keeps_all_keys(&saved) {
        // The operator has said that no leader will come. So the member must not wait for one, as
        // it would after a crash, before it gives a snapshot.
        lives.stopped_in_order = true;
        lives.write(&directory)?;
        drop(replica);
        log.close()?;
        return Err(StartError::Config(DIVIDED.to_owned()));
    }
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
