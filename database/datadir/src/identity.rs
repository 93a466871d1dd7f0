//! The owner of a data directory. Its identity file names the cluster, the member and the
//! directory.
//!
//! The directory's id is drawn when the directory is created, published to the cluster with the
//! member's name, and sent to every peer. A member that comes back on an empty disk has lost its
//! votes, though its name is right. Its new directory id gives it away, and it must recover.
//!
//! Two other files repeat these facts, so that a lost identity file can be rebuilt: `membership`
//! names the cluster and the member, and `lives` has the directory's id.

use std::fs;
use std::path::Path;

use synod_transport::random;

use crate::checked_file;
use crate::config::{MemberConfig, StartError, directory_error};
use crate::lives::LivesRecord;
use crate::membership::{self, Membership};

const FILE: &str = "identity";
/// Stands between the member and the directory's id.
const DIRECTORY: &str = " directory ";

/// The identity of a directory that belongs to this member.
#[derive(Debug, PartialEq, Eq)]
pub struct Identity {
    /// The directory's id.
    pub id: u64,
    /// Whether the file is damaged or missing, so that the identity comes from the other files.
    is_lost: bool,
}

impl Identity {
    /// Writes the identity and the members again where they are lost. Returns the id.
    pub fn complete(self, directory: &Path, config: &MemberConfig) -> Result<u64, StartError> {
        membership::save(directory, config)?;
        if self.is_lost {
            tracing::warn!(file = %directory.join(FILE).display(), "rebuilding a damaged or missing file from the others");
            write(directory, config, self.id)?;
        }
        Ok(self.id)
    }
}

/// Whether a member has begun in this directory.
pub fn exists(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// As [`exists`], but also true if the identity file is lost and the file `lives` is left.
pub fn has_existed(directory: &Path) -> bool {
    exists(directory) || LivesRecord::directory_id(directory).is_some()
}

/// The identity of a directory; `None` for a new directory. `known` is the content of its file of
/// the members, which names the owner too if the identity file is lost.
///
/// # Errors
/// When it belongs to another member, or the file is damaged and nothing else names the owner.
pub fn read(
    directory: &Path,
    config: &MemberConfig,
    known: Option<&Membership>,
) -> Result<Option<Identity>, StartError> {
    let path = directory.join(FILE);
    let text = checked_file::read(&path).map_err(directory_error(directory))?;
    let written = text.as_deref().and_then(parse);
    let is_lost = written.is_none();
    let Some(content) = written.or_else(|| reconstruct(directory, known)) else {
        if let Some(text) = text {
            return Err(StartError::IdentityDamaged { path, found: text.trim_end().to_owned() });
        }
        // Operators who expected data learn here that the disk is not mounted.
        let path = config.data_dir.display();
        tracing::info!(%path, "the data directory is empty: this member begins without data");
        return Ok(None);
    };

    let expected = owner(config.cluster_id, config.member_id);
    if content.owner != expected {
        return Err(StartError::Foreign { path: config.data_dir.clone(), found: content.owner, expected });
    }
    Ok(Some(Identity { id: content.directory_id, is_lost }))
}

/// What the identity file says, as in `cluster c1 member 2 directory 9f3a`.
struct Content {
    /// The words that name the cluster and the member.
    owner: String,
    directory_id: u64,
}

/// Parses the text of the file; `None` if it is damaged.
fn parse(text: &str) -> Option<Content> {
    let (owner, id) = checked_file::verify(text)?.split_once(DIRECTORY)?;
    let directory_id = u64::from_str_radix(id, 16).ok()?;
    Some(Content { owner: owner.to_owned(), directory_id })
}

/// What a lost identity file said, according to the other files.
fn reconstruct(directory: &Path, known: Option<&Membership>) -> Option<Content> {
    let known = known?;
    let directory_id = LivesRecord::directory_id(directory)?;
    Some(Content { owner: owner(known.cluster_id, known.member_id), directory_id })
}

/// The id of the cluster that a data directory belongs to, if it has one that can be read.
pub fn cluster_id_of(data_dir: &Path) -> Option<u64> {
    let content = fs::read_to_string(data_dir.join("member").join(FILE)).ok()?;
    let (id, _) = checked_file::verify(&content)?.strip_prefix("cluster ")?.split_once(' ')?;
    u64::from_str_radix(id, 16).ok()
}

/// Makes the directory this member's, durably. Returns its new id.
pub fn create(directory: &Path, config: &MemberConfig) -> Result<u64, StartError> {
    membership::save(directory, config)?;
    let directory_id = random().max(1);
    LivesRecord::new(directory_id).write(directory)?;
    write(directory, config, directory_id)?;
    Ok(directory_id)
}

fn write(directory: &Path, config: &MemberConfig, directory_id: u64) -> Result<(), StartError> {
    let owner = owner(config.cluster_id, config.member_id);
    checked_file::write(directory, FILE, &format!("{owner}{DIRECTORY}{directory_id:x}"))
}

fn owner(cluster_id: u64, member_id: u64) -> String {
    format!("cluster {cluster_id:x} member {member_id:x}")
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::config::PeerMember;

    fn config(data_dir: PathBuf) -> MemberConfig {
        let member = |id| PeerMember::at(id, format!("n{id}"), vec![format!("http://10.0.0.{id}:2380")]);
        MemberConfig::of_directory(data_dir, 0xc1, 2, vec![member(1), member(2)])
    }

    #[test]
    fn a_directory_that_was_created_knows_its_cluster() {
        let data = tempfile::tempdir().unwrap();
        let config = config(data.path().to_owned());
        let directory = data.path().join("member");
        fs::create_dir(&directory).unwrap();
        let read = |directory: &Path, config: &MemberConfig| {
            read(directory, config, None)?.map(|identity| identity.complete(directory, config)).transpose()
        };
        assert_eq!(read(&directory, &config).unwrap(), None);
        assert_eq!(Membership::read(data.path()).unwrap(), None, "it is new");
        let directory_id = create(&directory, &config).unwrap();
        let known = Membership::read(data.path()).unwrap().unwrap();
        assert_eq!((known.index, known.cluster_id, known.member_id), (0, 0xc1, 2));
        let urls: Vec<_> =
            known.members.iter().map(|member| (&*member.name, &*member.peer_urls[0])).collect();
        assert_eq!(urls, [("n1", "http://10.0.0.1:2380"), ("n2", "http://10.0.0.2:2380")]);
        // Older versions wrote no such file, and it may be damaged.
        for lost in [None, Some("nonsense")] {
            fs::remove_file(directory.join("membership")).unwrap();
            if let Some(text) = lost {
                fs::write(directory.join("membership"), text).unwrap();
            }
            assert_eq!(read(&directory, &config).unwrap(), Some(directory_id));
            assert_eq!(Membership::read(data.path()).unwrap().as_ref(), Some(&known));
        }
        // The flags no longer matter.
        let later = MemberConfig { members: config.members[1..].to_vec(), ..config };
        assert_eq!(read(&directory, &later).unwrap(), Some(directory_id));
        assert_eq!(Membership::read(data.path()).unwrap(), Some(known));
    }
}
