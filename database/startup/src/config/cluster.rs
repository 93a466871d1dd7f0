//! The initial members of a cluster, and the ids that are derived from them.
//!
//! The members must agree on their ids before they have communicated. So a member's id is a hash of
//! its peer URLs and the cluster's token, and the cluster's id is a hash of its members' ids.
//! Members with the same `--initial-cluster` and token compute the same ids, and members of other
//! clusters compute others. etcd derives them in the same way with SHA-1; Synod uses XXH3 with a
//! domain prefix. The hash protects against mistakes, not against attackers. Certificates are for
//! that.
//!
//! The ids are stored and sent, so a change of the derivation would separate a new binary from its
//! old cluster. A test pins it. A member that founds a cluster alone needs no agreement, and takes
//! the ids that etcd would have (`etcds_ids`).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use synod_cli_support::go_syntax::{split_list, trim_quotes};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::urls::{self, Url};

/// One of the members with which a new cluster is founded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// Never zero.
    pub id: u64,
    /// The part before `=` in `--initial-cluster`.
    pub name: String,
    /// Sorted.
    pub peer_urls: Vec<Url>,
}

/// The value of `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// The initial members create the cluster.
    New,
    /// The cluster exists, and this member was added to it.
    Existing,
}

/// The largest number of initial members: as many as a cluster can have.
pub(crate) const MEMBERS_MAX: usize = 64;

/// Parses `name=URL,name=URL`. A name may occur once for each of its URLs. The error says what was
/// expected.
pub(crate) fn parse_members(text: &str, token: &str) -> Result<Vec<InitialMember>, String> {
    const EXPECTED: &str = "members as name=URL separated by commas, such as n1=http://10.0.0.1:2380";
    let mut by_name: BTreeMap<&str, Vec<Url>> = BTreeMap::new();
    // The name of each URL's member, to find a URL that two members share.
    let mut names = BTreeMap::new();
    for pair in split_list(text) {
        let (name, url) = pair.split_once('=').ok_or_else(|| format!("{EXPECTED}; {pair:?} has no ="))?;
        let name = trim_quotes(name);
        if name.is_empty() {
            return Err(format!("{EXPECTED}; {pair:?} has no name"));
        }
        let url = Url::parse(trim_quotes(url))?;
        if let Some(other) = names.insert(url.to_string(), name)
            && other != name
        {
            return Err(format!("different peer URLs for each member, but {other} and {name} share {url}"));
        }
        by_name.entry(name).or_default().push(url);
    }
    if by_name.is_empty() {
        return Err(format!("{EXPECTED}; there is none"));
    }
    if by_name.len() > MEMBERS_MAX {
        return Err(format!("at most {MEMBERS_MAX} members; there are {}", by_name.len()));
    }
    let member = |(name, mut peer_urls): (&str, Vec<Url>)| {
        peer_urls.sort();
        peer_urls.dedup();
        InitialMember { id: member_id(&peer_urls, token), name: name.to_owned(), peer_urls }
    };
    Ok(by_name.into_iter().map(member).collect())
}

/// The id of the member with these sorted peer URLs in the cluster with this token. Never zero.
pub fn member_id(peer_urls: &[Url], token: &str) -> u64 {
    derived("synod member 1", &[&urls::join(peer_urls), token])
}

/// The id of the cluster with these members, in any order. Never zero.
pub fn cluster_id(members: &[InitialMember], token: &str) -> u64 {
    let mut ids: Vec<String> = members.iter().map(|member| format!("{:016x}", member.id)).collect();
    ids.sort_unstable();
    derived("synod cluster 1", &[&ids.join(","), token])
}

/// The ids of the cluster and of the member, in this order, that etcd derives for a member that
/// founds a cluster alone.
pub(crate) fn etcds_ids(peer_urls: &[Url], token: &str) -> (u64, u64) {
    let hash = |bytes: &[u8]| {
        let digest = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, bytes);
        u64::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 20 bytes")).max(1)
    };
    let mut urls: Vec<String> = peer_urls.iter().map(Url::to_string).collect();
    urls.sort_unstable();
    let member = hash((urls.concat() + token).as_bytes());
    (hash(&member.to_be_bytes()), member)
}

/// The id of a cluster that is restored from `file`. `founded` is the id that its flags would give
/// a new cluster. Its log continues with other entries than the original's did, so it needs another
/// id, which keeps their members apart.
pub(crate) fn restored_cluster_id(founded: u64, file: &Path) -> io::Result<u64> {
    let mut file = File::open(file)?;
    let mut digest = Xxh3::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            read => digest.update(&buffer[..read]),
        }
    }
    Ok(derived(
        "synod restored cluster 1",
        &[&format!("{founded:016x}"), &format!("{:032x}", digest.digest128())],
    ))
}

/// Hashes the parts. Zero means "none" to clients and to Raft, so it is replaced by 1.
fn derived(domain: &str, parts: &[&str]) -> u64 {
    let mut text = domain.to_owned();
    for part in parts {
        text.push('\0');
        text.push_str(part);
    }
    xxh3_64(text.as_bytes()).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380";

    // Guarantee (tls): Member ids and cluster ids depend only on the peer URLs and the cluster
    // token.
    #[test]
    fn identities_depend_on_urls_and_token_alone() {
        let members = parse_members(THREE, "t").expect("valid");
        let turned =
            parse_members("c=http://10.0.0.3:2380,a=http://10.0.0.1:2380,b=http://10.0.0.2:2380", "t")
                .expect("valid");
        let ids = |members: &[InitialMember]| members.iter().map(|member| member.id).collect::<Vec<_>>();
        assert_eq!(ids(&members), ids(&turned));
        assert_eq!(cluster_id(&members, "t"), cluster_id(&turned, "t"));
        let other = parse_members(THREE, "u").expect("valid");
        assert_ne!(ids(&members), ids(&other));
        assert_ne!(cluster_id(&members, "t"), cluster_id(&other, "u"));
    }

    // Guarantee (tls): Every version derives the same member ids and cluster ids.
    #[test]
    fn the_derivation_is_pinned() {
        let members = parse_members(THREE, "etcd-cluster").expect("valid");
        let ids = members.iter().map(|member| format!("{:016x}", member.id)).collect::<Vec<_>>();
        assert_eq!(ids, ["8745a5834ba53da5", "44b7978cf0565ccb", "2f189111e6d7fa08"]);
        assert_eq!(format!("{:016x}", cluster_id(&members, "etcd-cluster")), "65b405513d72bc76");
    }

    // Guarantee (recovery): A restored cluster gets its own cluster id.
    #[test]
    fn a_restored_cluster_has_an_id_of_its_own_for_each_file() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let id = |name: &str, content: &str| {
            std::fs::write(directory.path().join(name), content).expect("written");
            restored_cluster_id(7, &directory.path().join(name)).expect("read")
        };
        assert_eq!(id("monday", "keys"), id("copy", "keys"));
        assert!(![7, id("tuesday", "more keys")].contains(&id("monday", "keys")));
    }

    #[test]
    fn a_name_may_have_several_urls_but_no_url_two_names() {
        let members = parse_members("a=http://b:2,a=http://a:1", "t").expect("valid");
        assert_eq!(urls::join(&members[0].peer_urls), "http://a:1,http://b:2");
        assert!(parse_members("a=http://a:1,b=http://a:1", "t").expect_err("shared").contains("share"));
        assert!(parse_members("http://a:1", "t").expect_err("no name").contains("has no ="));
        assert!(parse_members("=http://a:1", "t").expect_err("empty").contains("no name"));
        assert!(parse_members("", "t").is_err());
    }

    // Guarantee (configuration): Extra commas and spaces in `--initial-cluster` are ignored.
    #[test]
    fn a_list_that_a_script_made_means_the_same() {
        let members = parse_members(THREE, "t").expect("valid");
        for text in [
            format!("{THREE},"),
            format!("\"{THREE}\"\r"),
            THREE.replace(',', "/ ,\n "),
            THREE.replace('=', " = "),
            THREE.replace("http", "HTTP"),
        ] {
            assert_eq!(parse_members(&text, "t"), Ok(members.clone()), "{text:?}");
        }
    }
}
