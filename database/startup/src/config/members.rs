//! Reads `--initial-cluster`, and finds this member in it.

use synod_cli_support::go_syntax::{split_list, trim_quotes};

use super::catalogue;
use super::cluster::{self, ClusterState, InitialMember};
use super::reader::Reader;
use super::settings::ConfigError;
use super::urls::{self, Url};

const ADVERTISE: &str = "initial-advertise-peer-urls";
/// etcd treats this value of `--initial-cluster` as unset, since unit files spell it out.
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";

impl Reader<'_> {
    /// The initial members, and this one among them. `listen` are its URLs for peers.
    pub(super) fn initial_cluster(
        &self,
        name: &str,
        token: &str,
        listen: &[Url],
    ) -> Result<(Vec<InitialMember>, InitialMember), ConfigError> {
        let advertised = self.advertise_urls(ADVERTISE)?;
        let is_joining = self.cluster_state()? == ClusterState::Existing;
        let mut setting = self.setting("initial-cluster");
        if self.settings.given("initial-cluster").is_none() || setting.value == DEFAULT_CLUSTER {
            setting.value =
                advertised.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",");
        }
        let pairs = if is_joining { with_names(&setting.value) } else { setting.value.clone() };
        let members = cluster::parse_members(&pairs, token).map_err(|expected| setting.expected(expected))?;

        // Names in the list are without surrounding quotes and spaces.
        let Some(own) = members.iter().find(|member| member.name == trim_quotes(name)).cloned() else {
            let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
            return Err(setting.expected(format_args!(
                "this member's name {name:?} (--name) among the members; there are {}",
                names.join(", ")
            )));
        };
        // The member's URLs in the list must agree with those that it advertises. Like etcd, this
        // does not compare them for a member that joins, because `member add` has announced its
        // URLs.
        let agrees = is_joining
            || self.advertises_the_machine(listen, &own.peer_urls)
            || (covers(&own.peer_urls, &advertised) && covers(&advertised, &own.peer_urls));
        if !agrees {
            return Err(setting.refused(format_args!(
                "says that {name} is at {}, but --{ADVERTISE} says {}: make them equal",
                urls::join(&own.peer_urls),
                urls::join(&advertised)
            )));
        }
        Ok((members, own))
    }

    pub(super) fn cluster_state(&self) -> Result<ClusterState, ConfigError> {
        let setting = self.setting("initial-cluster-state");
        match setting.value.to_ascii_lowercase().as_str() {
            "new" => Ok(ClusterState::New),
            "existing" => Ok(ClusterState::Existing),
            _ => Err(setting.expected("new or existing")),
        }
    }

    /// Whether etcd would advertise the machine's own address, in which case the `listed` URLs may
    /// have any host. It does that if the advertised URLs have their default, and the member
    /// listens on all addresses at each listed port.
    fn advertises_the_machine(&self, listen: &[Url], listed: &[Url]) -> bool {
        let is_all = |url: &&Url| url.address().is_some_and(|address| address.is_unspecified());
        self.setting(ADVERTISE).value == catalogue::default_of(ADVERTISE)
            && listed.iter().all(|url| listen.iter().filter(is_all).any(|all| all.port == url.port))
    }
}

/// Whether each of `some` may lead to the same server as one of `all`. Names are resolved only if
/// the comparison of the texts fails.
fn covers(some: &[Url], all: &[Url]) -> bool {
    some.iter().all(|url| {
        all.iter().any(|other| url.may_equal(other)) || all.iter().any(|other| url.resolves_like(other))
    })
}

/// Uses the URL as the name of each unnamed member. `member add` prints members without a name if
/// they have not started yet.
fn with_names(pairs: &str) -> String {
    let named =
        |pair: &str| pair.strip_prefix('=').map_or_else(|| pair.to_owned(), |url| format!("{url}={url}"));
    split_list(pairs).map(named).collect::<Vec<_>>().join(",")
}
