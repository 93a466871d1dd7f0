//! Takes over the data directory of an etcd that was stopped, in place.
//!
//! The keys of one member are the cluster's if it has no other members, or if all were restored
//! from one snapshot and never served. Otherwise another member may know more, and the operator has
//! to choose.
//!
//! The new member is made beside etcd's, which is renamed when it is complete and stays for the way
//! back. A crash between the two renames is made up for at the next start.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::import::{EtcdFile, RestoreOptions};
use super::log::EtcdLog;
use crate::engine::backup::{self, RestoreError, Source, file_error};
use crate::engine::{KnownMember, MemberConfig, PeerMember, identity, peer_url, placeholder};

/// Where the new member is made.
const FRESH: &str = "member.from-etcd";
/// Where etcd's files are afterwards.
const KEPT: &str = "member.etcd";

/// What was taken over.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TakenOver {
    /// The store's revision. `None` if an earlier start was interrupted when all was done but the
    /// last step.
    pub revision: Option<i64>,
    /// The directory with etcd's own files. The member does without them.
    pub kept: PathBuf,
    /// What the operator should know.
    pub notes: Vec<String>,
}

/// Why the data of an etcd is not taken over. The directory is as it was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TakeOverError {
    /// Other members may know more.
    #[error(
        "{} has the data of one of {members} members of an etcd cluster, and another one may know more. Choose one file for all: \
         stop every etcd, and run `synod snapshot restore` with the file of the highest revision, on each machine, for a new \
         --data-dir. `synod snapshot status {}` prints the revision",
        data_dir.display(),
        file.display()
    )]
    Several {
        /// Where they are.
        data_dir: PathBuf,
        /// The keys of this member.
        file: PathBuf,
        /// How many members the cluster has.
        members: usize,
    },
    /// etcd was killed.
    #[error(
        "{}: etcd did not stop in order, and the last changes are only in its log. Start etcd once more, stop it with SIGTERM, \
         and start Synod again",
        .0.display()
    )]
    Behind(PathBuf),
    /// etcd's files of an earlier time are in the way.
    #[error("{}: etcd's files were kept here before: remove or rename them", .0.display())]
    Kept(PathBuf),
    /// The files cannot be read, or the member cannot be made.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

/// Whether a directory has the data of an etcd. One that is started in a member's directory ends at
/// once, for it cannot read the log. The empty keys that it leaves there, without a log, are
/// nobody's data.
pub fn has_data_of_etcd(data_dir: &Path) -> bool {
    let member = data_dir.join("member");
    placeholder::path(&member).exists()
        && (!identity::exists(&member) || EtcdLog::exists(&member.join("wal")))
}

/// Makes a member of the data of an etcd in `data_dir`. `None` if there is none.
///
/// # Errors
/// [`TakeOverError`].
pub fn take_over_etcd(data_dir: &Path) -> Result<Option<TakenOver>, TakeOverError> {
    let [member, fresh, kept] = ["member", FRESH, KEPT].map(|name| data_dir.join(name));
    if !member.exists() && fresh.exists() && kept.exists() {
        fs::rename(&fresh, &member).map_err(file_error(&member))?;
        return Ok(Some(TakenOver { revision: None, kept, notes: Vec::new() }));
    }
    if !has_data_of_etcd(data_dir) {
        return Ok(None);
    }
    let file = placeholder::path(&member);
    if kept.exists() {
        return Err(TakeOverError::Kept(kept));
    }
    // Its hash is behind snapshots only.
    let options = RestoreOptions { skip_hash_check: true, ..RestoreOptions::default() };
    let mut notes = Vec::new();
    let Some(etcd) = EtcdFile::open(&file, options, &mut notes)? else {
        return Err(RestoreError::NoCopy { path: file, found: "it is something else".to_owned() }.into());
    };
    let log = EtcdLog::read(&member.join("wal"))?;
    let members = etcd.members()?;
    if members.iter().all(|member| member.id != log.member_id) {
        return Err(etcd.broken("it lacks the member whose log lies beside it").into());
    }
    if members.len() != 1 && log.has_served {
        let (data_dir, members) = (data_dir.to_owned(), members.len());
        return Err(TakeOverError::Several { data_dir, file, members });
    }
    if etcd.applied()? < log.last_change {
        return Err(TakeOverError::Behind(data_dir.to_owned()));
    }
    tracing::info!(path = %file.display(), "takes over the data of etcd");
    let config = config(data_dir, &log, &members);
    let restored = backup::create(&config, &fresh, &mut Source::Etcd(etcd), &mut notes)?;
    fs::rename(&member, &kept).map_err(file_error(&kept))?;
    fs::rename(&fresh, &member).map_err(file_error(&member))?;
    backup::sync_directory(data_dir)?;
    Ok(Some(TakenOver { revision: Some(restored.revision), kept, notes }))
}

/// The member that etcd was, with its ids.
fn config(data_dir: &Path, log: &EtcdLog, members: &[KnownMember]) -> MemberConfig {
    let member = |member: &KnownMember| PeerMember {
        id: member.id,
        name: member.name.clone(),
        urls: member.peer_urls.clone(),
        addresses: peer_url::addresses(&member.peer_urls),
    };
    MemberConfig {
        cluster_id: log.cluster_id,
        member_id: log.member_id,
        data_dir: data_dir.to_owned(),
        client_urls: Vec::new(),
        listen_peers: Vec::new(),
        peer_tls: None,
        members: members.iter().map(member).collect(),
        heartbeat: Duration::ZERO,
        election: Duration::ZERO,
        snapshot_entries: 0,
        quota_bytes: 0,
        cache_bytes: 0,
    }
}

impl EtcdFile {
    /// The members of the cluster.
    fn members(&self) -> Result<Vec<KnownMember>, RestoreError> {
        let reader = self.reader()?;
        let mut members = Vec::new();
        for entry in reader.bucket(b"members").map_err(|error| self.damaged(error))? {
            let (_, value) = entry.map_err(|error| self.damaged(error))?;
            let member = member_of(&value).ok_or_else(|| self.broken("one of its members is damaged"))?;
            members.push(member);
        }
        Ok(members)
    }
}

/// Reads etcd's JSON.
fn member_of(json: &[u8]) -> Option<KnownMember> {
    let member: Value = serde_json::from_slice(json).ok()?;
    let urls = member["peerURLs"].as_array()?.iter().map(|url| url.as_str().map(str::to_owned));
    Some(KnownMember {
        id: member["id"].as_u64()?,
        name: member["name"].as_str().unwrap_or_default().to_owned(),
        peer_urls: urls.collect::<Option<_>>()?,
        has_started: true,
    })
}
