//! The configuration of a member, and the errors of its start.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_database::ListedMember;
use synod_machine::NodeId;
use synod_storage::kv::KvError;
use synod_storage::mvcc::StoreError;
use synod_storage::wal::LogError;
use synod_transport::{Address, TlsFiles};

use crate::peer_url;

/// The configuration of a member.
#[derive(Clone, Debug)]
pub struct MemberConfig {
    /// Never 0.
    pub cluster_id: u64,
    /// This member's id; never 0, and one of `members`.
    pub member_id: u64,
    /// The data directory, which is created if missing. No two members share one.
    pub data_dir: PathBuf,
    /// The URLs for clients, which are published to the cluster.
    pub client_urls: Vec<String>,
    /// The addresses on which it listens for its peers.
    pub listen_peers: Vec<SocketAddr>,
    /// TLS between peers.
    pub peer_tls: Option<TlsFiles>,
    /// All members, this one too, as the flags or the data directory know them. Once members were
    /// added, removed or moved, the store's list counts instead.
    pub members: Vec<PeerMember>,
    /// The interval between a leader's heartbeats; one at rest sends fewer.
    pub heartbeat: Duration,
    /// The shortest election timeout; the longest is twice that.
    pub election: Duration,
    /// Entries after which the store is made durable and the log is truncated.
    pub snapshot_entries: u64,
    /// Bytes that the store may take; 0 for no limit.
    pub quota_bytes: u64,
    /// Bytes of memory for the store's caches.
    pub cache_bytes: u64,
}

impl MemberConfig {
    /// The configuration of a member whose data directory is being made. The member does not run
    /// with it, so all other settings are empty or zero.
    #[doc(hidden)]
    pub fn of_directory(
        data_dir: PathBuf,
        cluster_id: u64,
        member_id: u64,
        members: Vec<PeerMember>,
    ) -> MemberConfig {
        MemberConfig {
            cluster_id,
            member_id,
            data_dir,
            client_urls: Vec::new(),
            listen_peers: Vec::new(),
            peer_tls: None,
            members,
            heartbeat: Duration::ZERO,
            election: Duration::ZERO,
            snapshot_entries: 0,
            quota_bytes: 0,
            cache_bytes: 0,
        }
    }

    /// The name that the flags or the data directory have for a member; empty if they have none.
    #[doc(hidden)]
    pub fn name_of(&self, id: u64) -> String {
        self.members
            .iter()
            .find(|member| member.id == id)
            .map(|member| member.name.clone())
            .unwrap_or_default()
    }

    /// The words for a member in a message. One that has never started has only its id.
    #[doc(hidden)]
    pub fn name_or_id(&self, id: u64) -> String {
        let name = self.name_of(id);
        if name.is_empty() { format!("{id:x}") } else { name }
    }

    /// The members as the node lists them.
    #[doc(hidden)]
    pub fn listed(&self) -> BTreeMap<NodeId, ListedMember> {
        let listed = |urls: &[String]| ListedMember { peer_urls: urls.to_vec(), is_learner: false };
        self.members.iter().map(|member| (NodeId(member.id), listed(&member.urls))).collect()
    }

    /// The peer URLs of the other members.
    #[doc(hidden)]
    pub fn other_urls(&self) -> impl Iterator<Item = &String> {
        self.members.iter().filter(|member| member.id != self.member_id).flat_map(|member| &member.urls)
    }
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct PeerMember {
    /// Never 0.
    pub id: u64,
    /// The name that the operator has given it.
    pub name: String,
    /// Its advertised peer URLs.
    pub urls: Vec<String>,
    /// The addresses in these URLs.
    pub addresses: Vec<Address>,
}

impl PeerMember {
    #[doc(hidden)]
    pub fn at(id: u64, name: String, urls: Vec<String>) -> PeerMember {
        PeerMember { id, name, addresses: peer_url::addresses(&urls), urls }
    }
}

/// A function for `map_err` that adds the path to an error of the system.
pub(crate) fn directory_error(path: &Path) -> impl Fn(io::Error) -> StartError + Copy {
    move |source| StartError::Directory { path: path.to_owned(), source }
}

/// Why a member does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directory cannot be used.
    #[error("data directory {}: {source}", path.display())]
    Directory {
        /// The data directory that was to be opened.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The directory belongs to another member.
    #[error("data directory {} belongs to {found}, this member is {expected}; use another directory, or the flags it was created with", path.display())]
    Foreign {
        /// The data directory that names another owner.
        path: PathBuf,
        /// The directory's owner.
        found: String,
        /// The member that tried to open it.
        expected: String,
    },
    /// The directory belongs to a member that was removed.
    #[error(
        "this member was removed from the cluster. Keep {} until `synod status` shows that the cluster is healthy without it. If another member was forced, it may have writes that the cluster lacks, which `synod salvage` saves unless the cluster has shards. To use the machine again, delete it, add a member with `synod member add`, and start it with what that prints",
        path.display()
    )]
    Removed {
        /// The data directory of the removed member.
        path: PathBuf,
    },
    /// The directory's identity file is damaged.
    #[error("{} {}, and no other file names the directory's owner. Check the disk", path.display(), describe_identity(found))]
    IdentityDamaged {
        /// The file.
        path: PathBuf,
        /// Its text.
        found: String,
    },
    /// The directory has data but no log.
    #[error("the log in {} is gone. Mount its disk, or put it back. If it is lost, a member of a cluster recovers in an empty data directory. To go on with the only voter's store alone, without the writes that only the log had, start once with --force-new-cluster", path.display())]
    LogLost {
        /// Where the log should be.
        path: PathBuf,
    },
    /// The store has lost entries that were durable.
    #[error(
        "the store has entries up to {applied} but the log begins after {base}: the store is damaged, missing or older than the log. Put the current one back if you have it"
    )]
    StoreLost {
        /// The last entry in the store.
        applied: u64,
        /// The last entry that was truncated from the log.
        base: u64,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A record of the log was written by another version.
    #[error(
        "record {record} of the log is not of this version of the program; use the version that wrote it"
    )]
    Record {
        /// Its number.
        record: u64,
    },
    /// The store's engine cannot be opened.
    #[error("the store in {} cannot be opened: {}", path.display(), with_advice(source))]
    Engine {
        /// Its directory.
        path: PathBuf,
        /// The cause.
        source: KvError,
    },
    /// The store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The consensus settings are invalid.
    #[error("{0}")]
    Config(String),
    /// The transport does not start.
    #[error(transparent)]
    Transport(#[from] synod_transport::StartError),
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
}

fn describe_identity(found: &str) -> String {
    match found {
        "" => "is empty or cannot be read".to_owned(),
        _ => format!("is damaged, it says {found:?}"),
    }
}

/// The text of an error, with the advice to check the disk unless it has that already.
fn with_advice(error: &KvError) -> String {
    let text = error.to_string();
    if text.ends_with("check the disk") { text } else { text + ". Check the disk" }
}

impl StartError {
    /// Whether the directory has damage that may end by itself: a file is unreadable or missing.
    #[doc(hidden)]
    pub fn may_pass(&self) -> bool {
        match self {
            StartError::Engine { source, .. } => source.may_pass(),
            StartError::Log(error @ LogError::Io { .. }) => error.is_damage(),
            // A small file that cannot be read counts as empty.
            StartError::IdentityDamaged { found, .. } => found.is_empty(),
            _ => false,
        }
    }

    /// Whether the system has given an error for a file of the store.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, StartError::Engine { source, .. } if source.is_unreadable())
    }

    /// Whether the directory has damage that only the data of other members makes up for.
    #[doc(hidden)]
    pub fn is_damage(&self) -> bool {
        match self {
            StartError::IdentityDamaged { .. }
            | StartError::StoreLost { .. }
            | StartError::Engine { source: KvError::Damaged { .. }, .. } => true,
            // A start deals with wrong bytes in the log by itself (`check.rs`), but does not give
            // the log up for a read error. So only that error counts, which `may_pass` tests for.
            StartError::Log(_) => self.may_pass(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_that_gave_no_bytes_is_read_again() {
        let damage =
            |found: &str| StartError::IdentityDamaged { path: "identity".into(), found: found.into() };
        assert!(damage("").may_pass());
        assert!(!damage("clustex").may_pass());
    }

    #[test]
    fn a_member_without_a_name_is_called_by_its_id() {
        let member = |id, name: &str| PeerMember {
            id,
            name: name.to_owned(),
            urls: Vec::new(),
            addresses: Vec::new(),
        };
        let config =
            MemberConfig::of_directory(PathBuf::new(), 1, 1, vec![member(1, "n1"), member(0xab, "")]);
        assert_eq!([1, 0xab, 0xcd].map(|id| config.name_or_id(id)), ["n1", "ab", "cd"]);
    }
}
