//! The members of the cluster and their addresses, as saved in a data directory.
//!
//! The flags that name the members matter only when a cluster is created; from then on the cluster
//! decides on its members. So the directory saves them, and a member with data starts again without
//! flags. The file has a version, and the index of the log entry that set these members: 0 for the
//! first members, more once members were added, removed or moved. A member that is not among them
//! was removed.
//!
//! A member sends the same JSON to a node that asks about the cluster, with further fields about
//! its own data ([`PeerData`]). The functions about a *text* write and read that answer. Each flag
//! of `PeerData` is a field with the flag's name there, and a missing field counts as false.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use synod_database::Survivor;
use synod_database::guard::{Condition, Lineage, PeerData};
use synod_database::raft::{EntryId, Index, Term};
use synod_machine::NodeId;

use crate::config::{MemberConfig, StartError, directory_error};
use crate::{checked_file, condition, unlisted};

const FILE: &str = "membership";
/// The version of the file format.
const VERSION: u64 = 1;
const DAMAGED: &str =
    "it is damaged; start once with the flags that the cluster was founded with, and it is written anew";

/// The members of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership {
    /// The log entry that has set these members; 0 for the first members.
    pub index: u64,
    /// The id of the cluster that this directory belongs to.
    pub cluster_id: u64,
    /// The member that has this directory; one of the members, unless it was removed.
    pub member_id: u64,
    /// The members as of the entry at `index`, with or without a vote.
    pub members: Vec<KnownMember>,
    /// The ids of the first members, which voted before the log had any configuration.
    pub founders: Vec<u64>,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownMember {
    /// Never 0.
    pub id: u64,
    /// The name that the operator has given it, as far as this member knows it.
    pub name: String,
    /// Where other members reach it.
    pub peer_urls: Vec<String>,
    /// Whether it has ever published its name.
    pub has_started: bool,
}

impl KnownMember {
    #[doc(hidden)]
    pub fn new(id: u64, name: String, peer_urls: Vec<String>, has_started: bool) -> KnownMember {
        KnownMember { id, name, peer_urls, has_started }
    }
}

impl Membership {
    /// The members that a data directory names; `None` if it is new, or was only used by a version
    /// that did not save them.
    ///
    /// # Errors
    /// When the file cannot be read, is damaged, or is of a later version.
    pub fn read(data_dir: &Path) -> Result<Option<Membership>, StartError> {
        Membership::read_in(&data_dir.join("member"))
    }

    /// The members that a member's directory names; `None` if the file is missing or damaged.
    pub(crate) fn read_if_sound(directory: &Path) -> Result<Option<Membership>, StartError> {
        match Membership::read_in(directory) {
            Err(StartError::Directory { source, .. }) if source.kind() == io::ErrorKind::InvalidData => {
                Ok(None)
            }
            read => read,
        }
    }

    fn read_in(directory: &Path) -> Result<Option<Membership>, StartError> {
        let path = directory.join(FILE);
        let failed = directory_error(&path);
        let Some(text) = checked_file::read(&path).map_err(failed)? else { return Ok(None) };
        let document = checked_file::verify(&text).and_then(|document| serde_json::from_str(document).ok());
        let document: Value = document.unwrap_or_default();
        if let Some(later) = document["version"].as_u64().filter(|version| *version != VERSION) {
            let text = format!(
                "it is of version {later}, and this program knows version {VERSION}: use the one that wrote it"
            );
            return Err(failed(io::Error::new(io::ErrorKind::Unsupported, text)));
        }
        from_json(&document)
            .map(Some)
            .ok_or_else(|| failed(io::Error::new(io::ErrorKind::InvalidData, DAMAGED)))
    }

    /// Whether the member that has this directory was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.members.iter().all(|member| member.id != self.member_id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `to_text_with`")]
    pub fn to_text(&self, has_leader: bool, survivor: Option<&Survivor>) -> String {
        let mut data = PeerData::default();
        data.has_leader = has_leader;
        data.survivor = survivor.cloned();
        self.to_text_with(&data)
    }

    /// The text with which a member describes the cluster to a node that joins it, is forced, or is
    /// damaged.
    #[doc(hidden)]
    pub fn to_text_with(&self, data: &PeerData) -> String {
        with_data(to_json(self), data)
    }

    /// The text of a member that does not run yet. It lists no members, because its list may be
    /// outdated, and no node must join by it.
    #[doc(hidden)]
    pub fn text_before_start(config: &MemberConfig, data: &PeerData) -> String {
        with_data(json!({ "cluster_id": hex(config.cluster_id), "member_id": hex(config.member_id) }), data)
    }

    /// The member that gave one of these texts, if it belongs to this cluster.
    #[doc(hidden)]
    pub fn author(text: &[u8], cluster_id: u64) -> Option<NodeId> {
        let document: Value = serde_json::from_slice(text).ok()?;
        if id(&document["cluster_id"])? != cluster_id {
            return None;
        }
        id(&document["member_id"]).map(NodeId)
    }

    /// What such a text says about the data of the member that gave it.
    #[doc(hidden)]
    pub fn peer_data(text: &[u8]) -> Option<PeerData> {
        let document: Value = serde_json::from_slice(text).ok()?;
        let mut data = PeerData::default();
        data.has_leader = document["has_leader"] == true;
        data.is_recovering = document["is_recovering"] == true;
        data.has_damage = document["has_damage"] == true;
        data.voters = match document["voters"].as_array() {
            Some(voters) => voters.iter().map(|voter| id(voter).map(NodeId)).collect::<Option<_>>()?,
            // Older versions name none.
            None => from_json(&document)?.members.iter().map(|member| NodeId(member.id)).collect(),
        };
        data.survivor = Membership::survivor(text);
        data.is_diverged = document["is_diverged"] == true;
        data.is_forcing = document["is_forcing"] == true;
        data.is_waiting = document["is_waiting"] == true;
        data.lineage =
            document["lineage"].as_str().and_then(|text| Lineage::decoded(BASE64.decode(text).ok()?));
        let listed = document["listed"].as_array().into_iter().flatten();
        data.listed = listed.filter_map(id).map(NodeId).collect();
        data.unlisted = unlisted::from_json(&document["unlisted"]).unwrap_or_default();
        if let (Some(term), Some(index)) = (id(&document["last_term"]), id(&document["last_index"])) {
            data.last = Some(EntryId { term: Term(term), index: Index(index) });
        }
        Some(data)
    }

    /// The state of the member that gave such a text, if its keyspace is divided.
    #[doc(hidden)]
    pub fn survivor(text: &[u8]) -> Option<Survivor> {
        let document: Value = serde_json::from_slice(text).ok()?;
        let encoded = document["survivor"].as_str()?;
        Survivor::decoded(BASE64.decode(encoded).ok()?)
    }

    /// Whether the member that gave such a text knows a leader.
    #[doc(hidden)]
    pub fn has_leader(text: &[u8]) -> bool {
        serde_json::from_slice::<Value>(text).is_ok_and(|document| document["has_leader"] == true)
    }

    /// Reads such a text; `None` if it is of another version.
    #[doc(hidden)]
    pub fn parse(text: &[u8]) -> Option<Membership> {
        from_json(&serde_json::from_slice(text).ok()?)
    }

    /// The first members, as the flags name them.
    #[doc(hidden)]
    pub fn of(config: &MemberConfig) -> Membership {
        let members = config.members.iter().map(|member| KnownMember {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.urls.clone(),
            has_started: false,
        });
        Membership {
            index: 0,
            cluster_id: config.cluster_id,
            member_id: config.member_id,
            members: members.collect(),
            founders: config.members.iter().map(|member| member.id).collect(),
        }
    }
}

/// Saves the members, durably, in place of those before.
pub fn replace(directory: &Path, membership: &Membership) -> Result<(), StartError> {
    checked_file::write(directory, FILE, &to_json(membership).to_string())
}

/// Creates a data directory that has only the file of the members.
pub fn found(data_dir: &Path, membership: &Membership) -> Result<(), StartError> {
    let directory = data_dir.join("member");
    create_directory(&directory)?;
    replace(&directory, membership)
}

/// Makes `directory` that of a member that has lost all its data.
pub fn found_recovering(directory: &Path, membership: &Membership) -> Result<(), StartError> {
    create_directory(directory)?;
    condition::write(directory, Condition::Recovering)?;
    replace(directory, membership)
}

/// Creates a directory that only its owner may use.
pub fn create_directory(directory: &Path) -> Result<(), StartError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(directory_error(directory))
}

/// Whether a member's directory has the file.
pub fn exists_in(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// Saves the first members, durably, unless the directory knows its members already.
pub fn save(directory: &Path, config: &MemberConfig) -> Result<(), StartError> {
    match Membership::read_if_sound(directory)? {
        Some(_) => Ok(()),
        // The flags can be trusted, because they name this directory's owner.
        None => replace(directory, &Membership::of(config)),
    }
}

fn to_json(membership: &Membership) -> Value {
    let member = |member: &KnownMember| {
        let KnownMember { id, name, peer_urls, has_started } = member;
        json!({ "id": hex(*id), "name": name, "peer_urls": peer_urls, "has_started": has_started })
    };
    json!({
        "version": VERSION,
        "index": membership.index,
        "cluster_id": hex(membership.cluster_id),
        "member_id": hex(membership.member_id),
        "members": membership.members.iter().map(member).collect::<Vec<_>>(),
        "founders": membership.founders.iter().copied().map(hex).collect::<Vec<_>>(),
    })
}

/// The text of a document, with what a member says about its data.
fn with_data(mut document: Value, data: &PeerData) -> String {
    document["has_leader"] = data.has_leader.into();
    document["is_recovering"] = data.is_recovering.into();
    document["is_diverged"] = data.is_diverged.into();
    document["is_forcing"] = data.is_forcing.into();
    document["is_waiting"] = data.is_waiting.into();
    document["has_damage"] = data.has_damage.into();
    document["voters"] = data.voters.iter().map(|voter| hex(voter.0)).collect();
    document["survivor"] = data.survivor.as_ref().map(|survivor| BASE64.encode(survivor.encoded())).into();
    document["listed"] = data.listed.iter().map(|member| hex(member.0)).collect();
    document["unlisted"] = unlisted::to_json(&data.unlisted);
    if let Some(lineage) = &data.lineage {
        document["lineage"] = BASE64.encode(lineage.encoded()).into();
    }
    if let Some(last) = data.last {
        document["last_term"] = hex(last.term.0).into();
        document["last_index"] = hex(last.index.0).into();
    }
    document.to_string()
}

fn from_json(document: &Value) -> Option<Membership> {
    if document["version"].as_u64() != Some(VERSION) {
        return None;
    }
    let member = |member: &Value| {
        let urls = member["peer_urls"].as_array()?.iter().map(|url| url.as_str().map(str::to_owned));
        Some(KnownMember {
            id: id(&member["id"])?,
            name: member["name"].as_str()?.to_owned(),
            peer_urls: urls.collect::<Option<_>>()?,
            has_started: member["has_started"].as_bool().unwrap_or_default(),
        })
    };
    let members: Vec<KnownMember> =
        document["members"].as_array()?.iter().map(member).collect::<Option<_>>()?;
    let membership = Membership {
        index: document["index"].as_u64()?,
        cluster_id: id(&document["cluster_id"])?,
        member_id: id(&document["member_id"])?,
        founders: match document["founders"].as_array() {
            Some(founders) => founders.iter().map(id).collect::<Option<_>>()?,
            // Older versions knew no other members than the founders.
            None => members.iter().map(|member| member.id).collect(),
        },
        members,
    };
    // A list of the first members that lacks this member is invalid.
    let may_be_removed = membership.index > 0;
    (may_be_removed || !membership.is_removed()).then_some(membership)
}

/// A number as a text, because some readers of JSON lose digits of numbers above 2^53.
fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn id(value: &Value) -> Option<u64> {
    u64::from_str_radix(value.as_str()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership() -> Membership {
        let member = |id: u64| KnownMember {
            id,
            name: format!("n{id} \"é\""),
            peer_urls: vec![format!("http://10.0.0.{id}:2380"), format!("https://n{id}:2380")],
            has_started: id == 1,
        };
        let (members, founders) = (vec![member(1), member(2)], vec![1, 7]);
        Membership { index: 7, cluster_id: u64::MAX, member_id: 2, members, founders }
    }

    fn written(text: &str) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        let directory = data.path().join("member");
        fs::create_dir(&directory).unwrap();
        checked_file::write(&directory, FILE, text).unwrap();
        data
    }

    #[test]
    fn what_was_written_is_read() {
        let data = written(&to_json(&membership()).to_string());
        assert_eq!(Membership::read(data.path()).unwrap(), Some(membership()));
        assert_eq!(Membership::read(&data.path().join("elsewhere")).unwrap(), None);
    }

    #[test]
    fn the_file_of_an_older_version_has_the_founders() {
        let mut document = to_json(&Membership { index: 0, ..membership() });
        document.as_object_mut().unwrap().remove("founders");
        let read = Membership::read(written(&document.to_string()).path()).unwrap().unwrap();
        assert_eq!((read.founders.as_slice(), read.is_removed()), (&[1, 2][..], false));
    }

    #[test]
    fn a_member_that_is_not_among_them_was_removed() {
        let removed = Membership { member_id: 9, ..membership() };
        let data = written(&to_json(&removed).to_string());
        assert!(Membership::read(data.path()).unwrap().unwrap().is_removed());
        assert_eq!(Membership::parse(removed.to_text_with(&PeerData::default()).as_bytes()), Some(removed));
    }

    #[test]
    fn damage_and_later_versions_are_told_of() {
        let data = written(&to_json(&membership()).to_string());
        let file = data.path().join("member").join(FILE);
        let whole = fs::read(&file).unwrap();
        for at in 0..whole.len() - 1 {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            fs::write(&file, flipped).unwrap();
            let error = Membership::read(data.path()).unwrap_err().to_string();
            assert!(error.contains("it is damaged; start once with the flags"), "byte {at}: {error}");
        }
        let later = written(r#"{"version": 2}"#);
        let error = Membership::read(later.path()).unwrap_err().to_string();
        assert!(error.contains("it is of version 2"), "{error}");
    }
}
