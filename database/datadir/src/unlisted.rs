//! The file with the *unlisted peers*: members that have connected to this one, although its member
//! list lacks them.
//!
//! A member that was down, or has lost data, does not know the members that were added since. One
//! of them may have the only copy of the newest writes, so a forced start must ask it. That start
//! makes no handshakes, and learns of such a peer only from this file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;
use synod_database::MEMBERS_MAX;
use synod_machine::NodeId;

use crate::checked_file;
use crate::config::StartError;

const FILE: &str = "unlisted";

/// The peer URLs of members, by their ids.
pub type PeerUrls = BTreeMap<NodeId, Vec<String>>;

/// The unlisted peers of a running member.
pub struct UnlistedFile {
    directory: PathBuf,
    /// At most [`MEMBERS_MAX`]. It is never locked during a write, so a slow disk delays no answer.
    peers: Mutex<PeerUrls>,
    /// Locked during a change, so that the last write has the last state.
    changing: Mutex<()>,
}

impl UnlistedFile {
    /// Reads the file of a data directory; see [`read`].
    pub fn open(data_dir: &Path) -> UnlistedFile {
        UnlistedFile {
            directory: data_dir.join("member"),
            peers: Mutex::new(read(data_dir)),
            changing: Mutex::default(),
        }
    }

    /// The peers that are noted now.
    pub fn peers(&self) -> PeerUrls {
        lock(&self.peers).clone()
    }

    /// Notes a peer, durably. Beyond [`MEMBERS_MAX`] peers it does nothing.
    ///
    /// # Errors
    /// When the file cannot be written. The peer is still known until the member stops.
    pub fn note(&self, peer: NodeId, urls: Vec<String>) -> Result<(), StartError> {
        self.change(|peers| {
            if peers.len() < MEMBERS_MAX || peers.contains_key(&peer) {
                peers.insert(peer, urls);
            }
        })
    }

    /// Forgets those of the noted peers that are among `settled`, durably.
    ///
    /// # Errors
    /// When the file cannot be written. The next start then knows these peers again.
    pub fn forget(&self, settled: &PeerUrls) -> Result<(), StartError> {
        self.change(|peers| peers.retain(|peer, _| !settled.contains_key(peer)))
    }

    fn change(&self, change: impl FnOnce(&mut PeerUrls)) -> Result<(), StartError> {
        let _changing = lock(&self.changing);
        let before = self.peers();
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        let text = to_json(&after).to_string();
        *lock(&self.peers) = after;
        checked_file::write(&self.directory, FILE, &text)
    }
}

/// The unlisted peers in a data directory. A file that cannot be used gives a warning and no peers:
/// those that run connect again.
pub fn read(data_dir: &Path) -> PeerUrls {
    let path = data_dir.join("member").join(FILE);
    let peers = match checked_file::read(&path) {
        Ok(None) => return PeerUrls::new(),
        Ok(Some(content)) => parse(&content),
        Err(_) => None,
    };
    if peers.is_none() {
        tracing::warn!(
            path = %path.display(),
            "a file is damaged or cannot be read, so a forced start may overlook a member that was added lately"
        );
    }
    peers.unwrap_or_default()
}

/// Forgets all peers in a member's directory that is set aside. Their cluster goes on without it,
/// and a copy of it must be able to start alone, so that its keys can be read.
pub(crate) fn forget_all(directory: &Path) {
    if !directory.join(FILE).exists() {
        return;
    }
    // The directory may be set aside because its disk fails, so an error must not stop that.
    if let Err(error) = checked_file::write(directory, FILE, &to_json(&PeerUrls::new()).to_string()) {
        tracing::warn!(%error, "cannot empty the file `{FILE}`: delete it in a copy before you force that copy");
    }
}

fn parse(content: &str) -> Option<PeerUrls> {
    let text = checked_file::verify(content)?;
    from_json(&serde_json::from_str(text).ok()?)
}

/// An object with a list of URLs for each id in hexadecimal digits.
pub(crate) fn to_json(peers: &PeerUrls) -> Value {
    peers.iter().map(|(id, urls)| (format!("{:x}", id.0), urls.clone())).collect()
}

pub(crate) fn from_json(document: &Value) -> Option<PeerUrls> {
    let mut peers = PeerUrls::new();
    for (id, urls) in document.as_object()? {
        let id = u64::from_str_radix(id, 16).ok()?;
        let urls = serde_json::from_value(urls.clone()).ok()?;
        peers.insert(NodeId(id), urls);
    }
    Some(peers)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn peers(ids: &[u64]) -> PeerUrls {
        ids.iter().map(|id| (NodeId(*id), vec![format!("http://n{id}:2380")])).collect()
    }

    #[test]
    fn peers_outlast_a_restart_until_they_are_forgotten_or_the_file_is_damaged() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("member")).unwrap();
        let file = UnlistedFile::open(data.path());
        for (id, urls) in peers(&[4, u64::MAX]) {
            file.note(id, urls).unwrap();
        }
        assert_eq!(read(data.path()), peers(&[4, u64::MAX]));

        UnlistedFile::open(data.path()).forget(&peers(&[4, 5])).unwrap();
        assert_eq!(read(data.path()), peers(&[u64::MAX]));

        let path = data.path().join("member").join(FILE);
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("2380", "2381")).unwrap();
        assert_eq!(read(data.path()), peers(&[]));
    }
}
