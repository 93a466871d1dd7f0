//! Makes a cluster of one member that is left after the majority was lost for good.
//!
//! The member keeps its keys, its id and the cluster's. Two entries are added to its log while it
//! is down ([`Replica::force`](synod_database::replica::Replica::force)), and count as committed.
//! So it has given up the other members before it listens to any of them.
//!
//! In a divided keyspace the other members have the other keys. Those that run stay, as observers.

use std::collections::BTreeMap;

use synod_database::guard::{Condition, Lineage, LogEvidence, PeerData};
use synod_database::node::Write;
use synod_database::raft::Configuration;
use synod_database::replica::last_entry;
use synod_database::{ForceRefusal, Survivor};
use synod_machine::NodeId;
use synod_storage::kv::Space;
use synod_storage::mvcc::meta_key;
use synod_storage::wal::LogError;

use crate::check::{Checked, Start};
use crate::config::{MemberConfig, StartError};
use crate::force_mark::{can_be_forced, mark};
use crate::membership::{self, Membership};
use crate::open::{DataDir, open_checked};
use crate::{condition, peer_url, unlisted};

/// The other members of a divided keyspace that run, by their ids.
pub type Survivors = BTreeMap<NodeId, Survivor>;

/// How far the data of a stopped member reaches that a forced start would keep. Nothing is changed.
///
/// # Errors
/// When the member could not start either.
pub fn data_to_force(config: &MemberConfig) -> Result<PeerData, StartError> {
    let checked = Checked::of(config, Start::Forced)?;
    let writes = checked.new_log.as_ref().map_or(&checked.log.found.writes, |new_log| &new_log.writes);
    // A crash can leave the store ahead of the log.
    let unusable = |source| StartError::Engine { path: config.data_dir.join("member/store"), source };
    let meta = |name: &[u8]| checked.store.get(Space::Meta, &meta_key(name)).map_err(unusable);
    let applied = LogEvidence::of_store(meta, Configuration::default())?.applied.last_included();

    let mut data = PeerData::default();
    data.last = Some(last_entry(writes).max(applied));
    // `is_recovering` stands for any loss of data, and the next two flags are special cases of it.
    // `is_waiting` says that the log has a read error, which may pass. `is_diverged` says that the
    // member has committed entries since its loss.
    data.is_recovering = checked.lives.guard.condition != Condition::Sound;
    data.is_waiting = data.is_recovering && matches!(checked.log.damage, Some(LogError::Io { .. }));
    data.is_diverged = checked.lives.guard.condition == Condition::Diverged;
    data.lineage = Some(Lineage::of(&checked.lives.guard));
    data.listed = config.members.iter().map(|member| NodeId(member.id)).collect();
    data.unlisted = unlisted::read(&config.data_dir);
    // The member may have stopped just after its list had caught up.
    data.unlisted.retain(|id, _| !data.listed.contains(id));
    Ok(data)
}

/// Makes the member of this directory the only one of its cluster. Returns `false`, and does
/// nothing, unless [`can_be_forced`].
///
/// # Errors
/// When the member could not start either, or holds only a part of a divided keyspace.
pub fn force_new_cluster(config: &MemberConfig) -> Result<bool, StartError> {
    force_new_cluster_with(config, &Survivors::new())
}

/// As [`force_new_cluster`], but the `survivors` stay as observers.
///
/// # Errors
/// When the member could not start either, or when keys or changes of the survivors would be lost.
pub fn force_new_cluster_with(config: &MemberConfig, survivors: &Survivors) -> Result<bool, StartError> {
    if !can_be_forced(&config.data_dir) {
        return Ok(false);
    }
    let directory = config.data_dir.join("member");
    let checked = Checked::of(config, Start::Forced)?;
    let DataDir { mut log, saved, replica, mut lives, .. } = open_checked(config, checked, |_| ())?;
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

    // The new entries count as committed, so the next start applies them.
    lives.committed = last;
    lives.stopped_at = None;
    // The operator overrules every peer that knows of a loss.
    lives.guard.reinstate(last.index);
    lives.write(&directory)?;
    condition::write(&directory, lives.guard.condition)?;
    // After a power cut, the file of the members may be from a later entry than the log has. Its
    // index is lowered, so that it does not pass for newer than the forced list.
    if let Some(mut known) = Membership::read(&config.data_dir)?
        && known.index >= last.index.0
    {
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
            config.name_or_id(member.0)
        ),
        ForceRefusal::ShardMissing { shard, replicas } => {
            let mut names: Vec<String> = replicas.iter().map(|id| config.name_or_id(id.0)).collect();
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
