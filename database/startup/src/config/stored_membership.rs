//! Reconciles a member's flags with the membership that is stored in its data directory.
//!
//! The `--initial-` flags create a cluster. A directory with data knows its cluster, and etcd's
//! users may omit the flags then, or leave them outdated: flags that contradict the directory are
//! ignored with a note. What etcd and Synod do in each case:
//!
//! | directory | `--initial-cluster-state` | etcd | Synod |
//! |---|---|---|---|
//! | has data | either | serves, and ignores the flags | the same, and notes the ignored flags |
//! | empty | `new` | creates the cluster, unless the others know this member | the same |
//! | empty | `existing` | joins a cluster that expects it | the same |
//!
//! One contradiction is an error: flags of another member mean that the directory is the wrong one.
//!
//! A member that joins gets the list of members from the others (`serving::join`), which makes its
//! directory one with data.

use synod_client::dns;
use synod_server::engine::{KnownMember, Membership, cluster_id_of, has_data_of_etcd};

use super::cluster::{self, ClusterState, InitialMember};
use super::discovery;
use super::serve::{Loaded, ServeConfig};
use super::settings::{ConfigError, Setting, Settings};
use super::urls::{self, Url};

/// Flags that create a cluster, and are ignored later.
const FOUNDING: &[&str] = &[
    "initial-cluster",
    "initial-advertise-peer-urls",
    "initial-cluster-token",
    "initial-cluster-state",
    "discovery",
    "discovery-endpoints",
    "discovery-token",
];

/// The configuration for these settings and the data directory that they name.
pub fn reconcile(settings: &Settings) -> Result<Loaded, ConfigError> {
    // The configuration of any later start, in which the founding flags do not count. They may be
    // invalid, so they are used only if the directory gives no list of members.
    let later_start = ServeConfig::from_settings(&settings.without(FOUNDING))?;
    match Membership::read(&later_start.config.data_dir) {
        Ok(Some(membership)) => use_stored_members(settings, later_start, &membership),
        Ok(None) => use_founding_flags(settings, later_start, None),
        Err(error) => use_founding_flags(settings, later_start, Some(error.to_string())),
    }
}

/// The configuration for a directory that gives no list of members. `read_error` says why its list
/// cannot be read, and is `None` if it simply has none.
fn use_founding_flags(
    settings: &Settings,
    later_start: Loaded,
    read_error: Option<String>,
) -> Result<Loaded, ConfigError> {
    let data_dir = &later_start.config.data_dir;
    // Flags that list the members can stand in for the unreadable file.
    let lists_members =
        ["initial-cluster", "discovery-srv"].iter().any(|name| settings.given(name).is_some());
    if let Some(problem) = &read_error
        && !lists_members
    {
        return Err(ConfigError::general(problem));
    }

    let resolved = discovery::resolve(settings, &dns::Resolver::system());
    let mut loaded = match resolved.and_then(|settings| ServeConfig::from_settings(&settings)) {
        // The founding flags are unusable, but not needed: etcd's data knows its members too, and
        // they are read once it is taken over.
        Err(_) if has_data_of_etcd(data_dir) => return Ok(later_start),
        loaded => loaded?,
    };
    use_etcds_ids(&mut loaded.config);
    if read_error.is_some() {
        // The id of a restored cluster does not follow from the flags.
        loaded.config.cluster_id = cluster_id_of(data_dir).unwrap_or(loaded.config.cluster_id);
    }
    loaded.notes.extend(read_error);
    if loaded.config.has_identity() {
        // The directory belongs to a cluster already, so the member must not join. A version that
        // did not store the members has founded the cluster with these flags.
        loaded.config.initial_cluster_state = ClusterState::New;
    }
    Ok(loaded)
}

/// Gives etcd's ids to a member that founds a cluster alone, unless its directory has others.
fn use_etcds_ids(config: &mut ServeConfig) {
    let [own] = &config.initial_cluster[..] else { return };
    let (cluster, member) = cluster::etcds_ids(&own.peer_urls, &config.initial_cluster_token);
    if !config.has_identity() || cluster_id_of(&config.data_dir) == Some(cluster) {
        config.cluster_id = cluster;
        config.member_id = member;
        config.initial_cluster[0].id = member;
    }
}

/// Replaces the configured members by the stored ones.
fn use_stored_members(
    settings: &Settings,
    mut loaded: Loaded,
    membership: &Membership,
) -> Result<Loaded, ConfigError> {
    let config = &mut loaded.config;
    if membership.is_removed() {
        // A removed member exits at once, and needs no members for that.
        return Ok(loaded);
    }
    let mut members = members(membership)
        .map_err(|problem| ConfigError::general(format!("{}: {problem}", config.data_dir.display())))?;
    let own = members.iter().position(|member| member.id == membership.member_id);
    let own = own.expect("a membership has the member whose it is");
    refuse_flags_of_another(settings, config, &members, own)?;

    let stored = Stored { membership, members: &members, own: &members[own] };
    let given = FOUNDING.iter().filter_map(|name| settings.given(name));
    let ignored = given.filter(|given| stored.contradicts(given)).map(|given| given.origin_name());
    let ignored: Vec<String> = ignored.collect();
    if !ignored.is_empty() {
        loaded.notes.push(format!(
            "ignored: {}. The directory {} already has the data of {}, a member of the cluster {}",
            ignored.join(", "),
            config.data_dir.display(),
            members[own].name,
            format_members(&members)
        ));
    }

    // Names may change: they are published again at each start. A member that joins has none yet.
    if settings.given("name").is_some() || members[own].name.is_empty() {
        members[own].name.clone_from(&config.name);
    } else {
        config.name.clone_from(&members[own].name);
    }
    config.member_id = membership.member_id;
    config.cluster_id = membership.cluster_id;
    config.initial_advertise_peer_urls.clone_from(&members[own].peer_urls);
    config.initial_cluster = members;
    Ok(loaded)
}

fn members(membership: &Membership) -> Result<Vec<InitialMember>, String> {
    let member = |member: &KnownMember| -> Result<InitialMember, String> {
        let peer_urls = member.peer_urls.iter().map(|url| Url::parse(url)).collect::<Result<_, _>>()?;
        Ok(InitialMember { id: member.id, name: member.name.clone(), peer_urls })
    };
    membership.members.iter().map(member).collect()
}

/// Fails if the name or address is another member's, since the directory is the wrong one then.
fn refuse_flags_of_another(
    settings: &Settings,
    config: &ServeConfig,
    members: &[InitialMember],
    own: usize,
) -> Result<(), ConfigError> {
    let others = || members.iter().enumerate().filter(|(index, _)| *index != own).map(|(_, member)| member);
    let is_own = |setting: &Setting| setting.value == members[own].name;
    let changed_name = settings.given("name").filter(|name| !is_own(name));
    let name_of_another = changed_name.filter(|name| others().any(|other| other.name == name.value));
    let urls = settings.given("initial-advertise-peer-urls");
    let urls_of_another = urls.filter(|urls| {
        urls::parse_list(&urls.value).is_ok_and(|urls| others().any(|other| other.peer_urls == urls))
    });
    match name_of_another.or(urls_of_another) {
        None => Ok(()),
        Some(setting) => Err(setting.refused(format_args!(
            "{:?} belongs to another member, but {} has the data of {}: give each member its own \
             --data-dir",
            setting.value,
            config.data_dir.display(),
            members[own].name
        ))),
    }
}

/// The stored membership, with which the flags are compared.
struct Stored<'a> {
    membership: &'a Membership,
    members: &'a [InitialMember],
    own: &'a InitialMember,
}

impl Stored<'_> {
    /// Whether a founding flag says something else than the directory, so that it deserves a note.
    fn contradicts(&self, given: &Setting) -> bool {
        match given.name() {
            "initial-cluster" => {
                let urls = |members: &[InitialMember]| {
                    let mut urls: Vec<_> = members.iter().map(|member| member.peer_urls.clone()).collect();
                    urls.sort();
                    urls
                };
                !cluster::parse_members(&given.value, "")
                    .is_ok_and(|members| urls(&members) == urls(self.members))
            }
            "initial-advertise-peer-urls" => {
                let may_equal = |url: &Url| self.own.peer_urls.iter().any(|own| own.may_equal(url));
                !urls::parse_list(&given.value).is_ok_and(|urls| urls.iter().all(may_equal))
            }
            // The token is not stored, but the ids of the initial members are derived from it. So
            // it can be checked until the members first change; `index` is 0 until then.
            "initial-cluster-token" => {
                let urls = &self.own.peer_urls;
                let (_, etcds_id) = cluster::etcds_ids(urls, &given.value);
                let ids = [cluster::member_id(urls, &given.value), etcds_id];
                self.membership.index == 0 && !ids.contains(&self.own.id)
            }
            _ => false,
        }
    }
}

fn format_members(members: &[InitialMember]) -> String {
    let member = |member: &InitialMember| format!("{}={}", member.name, urls::join(&member.peer_urls));
    members.iter().map(member).collect::<Vec<_>>().join(",")
}
