//! `synod dev`: runs a cluster in one process, for trying and for development. This crate only
//! serves the programs `synod` and `synod-dev`, and offers no API.
//!
//! The members are as separate as processes: each has its own store, and they communicate through
//! sockets. Member i (from 0) serves clients on port P + 2i and other members on port P + 2i + 1,
//! where P is the port of `--listen`. The web pages are on port P - 1.
//!
//! The cluster runs beside a browser, on known ports. So unlike `synod serve` it refuses by default
//! the requests of other sites' pages, and host names that such a site could point here.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_cli_support::{Exit, Failure, log, note};
use synod_cluster_pages::Port;
use synod_startup::config::serve::ServeConfig;
use synod_startup::config::settings::{ConfigError, Origin, Setting, Settings};
use synod_startup::config::urls;
use synod_startup::serving::local::{self, Crasher, LocalMembers};
use synod_startup::serving::{self, Stop};
use synod_web::Site;

const EXAMPLES: &str = "\
Examples:
  synod dev                              three members on ports 2379 to 2384,
                                         and web pages on port 2378
  synod dev --nodes 1
  synod dev --data ./data --listen 127.0.0.1:12379
";

/// Most members. More would show nothing new and cost much memory.
const NODES_MAX: i64 = 9;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[expect(missing_docs, reason = "clap would show the text in place of the command's own")]
pub struct Arguments {
    /// Number of members. Five of them vote, and the others are observers
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=NODES_MAX))]
    nodes: u16,
    /// Directory for the data [default: below ~/.local/share/synod]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Client address of the first member. Each member uses two consecutive ports, and the web
    /// pages use the port below
    #[arg(long, default_value = "127.0.0.1:2379", value_name = "ADDRESS")]
    listen: SocketAddr,
    /// Web origins whose pages may use the JSON gateway. * allows all [default: none]
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',')]
    cors: Vec<String>,
    /// Further host names that HTTP requests may use. * allows all
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    host_whitelist: Vec<String>,
}

/// The configuration of the cluster.
#[derive(Debug, PartialEq, Eq)]
struct DevConfig {
    /// The parent directory of the members' data.
    data: PathBuf,
    members: Vec<ServeConfig>,
}

/// Runs the cluster until the process receives a signal to stop. `mount_tools` adds the web pages
/// that need no cluster.
///
/// # Errors
/// When a port is taken, or a member fails.
pub fn run(arguments: Arguments, mount_tools: fn(Site) -> Site) -> Result<Exit, Failure> {
    let config = plan(&arguments, |name| std::env::var_os(name))?;
    check_ports(&config)?;
    if matches!(arguments.nodes, 2 | 4) {
        let tolerated = (arguments.nodes - 1) / 2;
        note!(
            "Note: a cluster of {} survives the loss of {tolerated}, just like a cluster with one \
             member fewer",
            arguments.nodes
        );
    }
    start(config, arguments.listen, mount_tools)
}

fn start(config: DevConfig, listen: SocketAddr, mount_tools: fn(Site) -> Site) -> Result<Exit, Failure> {
    // The members' log lines about starting are not useful here.
    log::start_simply(tracing::Level::ERROR);
    let began = Instant::now();
    let threads = serving::Threads::new(config.members.len(), config.members.len());
    serving::run(threads, async |shutdown| {
        let mut members = tokio::select! {
            started = serving::start_all(&config.members, threads) => started?,
            () = shutdown.requested() => return Ok(Exit::Fine),
        };
        let local = Arc::new(LocalMembers::default());
        let (crasher, orders) = Crasher::new();
        // Both lists are sorted by name.
        for (config, (_, running)) in config.members.iter().zip(&members) {
            local.add(config, running)?;
        }
        // Bound after the members' ports, so that a port of the system's choice is none of theirs.
        let port = Port::below(listen).inspect_err(|error| note!("Note: there are no pages: {error}")).ok();
        if let Some(port) = &port {
            let invitation = "Open it in a browser to watch the cluster and to stop its leader.";
            log::print(&format!("{}\n{invitation}\n\n", port.url))?;
        }
        let pages = port.map(|port| port.serve_development(Arc::clone(&local), crasher, mount_tools));
        // A member is ready when it answers a linearizable read, not when its ports are open.
        let stopped_early = tokio::select! {
            stop = serving::until_stopped(&members, shutdown) => Some(stop),
            () = serving::until_ready(&members) => None,
        };
        let stop = match stopped_early {
            Some(stop) => stop,
            None => {
                log::print(&welcome(&config, began.elapsed()))?;
                local::supervise(&config.members, threads, &mut members, &local, orders, shutdown).await
            }
        };
        drop(pages);
        local.clear();
        match members.len() {
            1 => note!("Stopping the member"),
            count => note!("Stopping {count} members"),
        }
        serving::stop(members).await;
        match stop {
            Stop::Signal => Ok(Exit::Fine),
            Stop::LostData if shutdown.is_requested() => Ok(Exit::Fine),
            Stop::LostData => Err(serving::recovery::restart()),
            Stop::Failed(name, reason) => {
                Err(Failure::internal(format!("member {name} has failed: {reason}")))
            }
        }
    })
}

/// The text that is printed when the cluster is ready.
fn welcome(config: &DevConfig, took: Duration) -> String {
    let count = config.members.len();
    let members = if count == 1 { "A member is".to_owned() } else { format!("{count} members are") };
    let mut text = format!("{members} ready to serve client requests, after {} ms.\n\n", took.as_millis());
    let mut hosts = Vec::new();
    for member in &config.members {
        let name = &member.name;
        let data = member.data_dir.display();
        let clients = urls::join(&member.advertise_client_urls);
        let peers = urls::join(&member.initial_advertise_peer_urls);
        text += &format!("  {name:<4} clients {clients}   peers {peers}   data {data}\n");
        hosts.push(clients.replace("http://", ""));
    }
    text + &format!(
        "\nTry it:\n\n  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={}\n  etcdctl put greeting hello\n  \
         etcdctl get greeting\n\nCtrl-C stops the cluster and keeps its data.\n",
        hosts.join(",")
    )
}

/// The configuration for these arguments.
fn plan(arguments: &Arguments, variable: impl Fn(&str) -> Option<OsString>) -> Result<DevConfig, Failure> {
    let port_max = arguments.listen.port().checked_add(2 * arguments.nodes - 1);
    if arguments.listen.port() == 0 || port_max.is_none() {
        return Err(Failure::usage(format!(
            "--listen {}: expected the first of {} consecutive ports",
            arguments.listen,
            2 * arguments.nodes
        )));
    }
    let data = match &arguments.data {
        Some(directory) => directory.clone(),
        None => default_data(arguments, variable)?,
    };
    let members = (0..arguments.nodes).map(|index| member(arguments, &data, index));
    let members = members.collect::<Result<_, _>>().map_err(|error| Failure::internal(error.to_string()))?;
    Ok(DevConfig { data, members })
}

/// A directory in the user's home. Clusters of other sizes or on other ports have other
/// directories, because they cannot share one.
fn default_data(
    arguments: &Arguments,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<PathBuf, Failure> {
    let absolute = |name: &str| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = absolute("XDG_DATA_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/share")));
    let base =
        base.ok_or_else(|| Failure::usage("there is no home directory: choose a directory with --data"))?;
    Ok(base.join("synod").join(format!("dev-{}-{}", arguments.nodes, arguments.listen.port())))
}

fn member(arguments: &Arguments, data: &Path, index: u16) -> Result<ServeConfig, ConfigError> {
    let listen_ip = arguments.listen.ip();
    let reached_ip = if listen_ip.is_unspecified() { IpAddr::V4(Ipv4Addr::LOCALHOST) } else { listen_ip };
    let url =
        |ip: IpAddr, offset: u16| format!("http://{}", SocketAddr::new(ip, arguments.listen.port() + offset));
    let peers =
        (0..arguments.nodes).map(|other| format!("n{}={}", other + 1, url(reached_ip, 2 * other + 1)));
    let name = format!("n{}", index + 1);
    let mut settings = Settings::default();
    for (setting, value) in [
        ("data-dir", data.join(&name).to_string_lossy().into_owned()),
        ("listen-client-urls", url(listen_ip, 2 * index)),
        ("advertise-client-urls", url(reached_ip, 2 * index)),
        ("listen-peer-urls", url(reached_ip, 2 * index + 1)),
        ("initial-advertise-peer-urls", url(reached_ip, 2 * index + 1)),
        ("initial-cluster", peers.collect::<Vec<_>>().join(",")),
        ("initial-cluster-token", "synod-dev".into()),
        ("name", name),
    ] {
        settings.set(Setting::new(setting, value, Origin::Default));
    }
    let mut config = ServeConfig::from_settings(&settings)?.config;
    let own_names = ["localhost", "127.0.0.1", "::1", &listen_ip.to_string()].map(str::to_owned);
    config.cors = unless_all(arguments.cors.iter());
    config.host_whitelist = unless_all(arguments.host_whitelist.iter().chain(&own_names));
    // Other machines and containers call it by names that it cannot know.
    config.accepts_local_names = !listen_ip.is_loopback();
    Ok(config)
}

/// The set of these names; `None` if `*` is among them.
fn unless_all<'n>(names: impl Iterator<Item = &'n String>) -> Option<BTreeSet<String>> {
    Some(names.cloned().collect::<BTreeSet<_>>()).filter(|names| !names.contains("*"))
}

/// Fails if a port is taken, before any member starts.
fn check_ports(config: &DevConfig) -> Result<(), Failure> {
    for member in &config.members {
        let client = member.listen_client_urls.iter().map(|url| (url, "clients"));
        let peer = member.listen_peer_urls.iter().map(|url| (url, "other members"));
        for (url, whom) in client.chain(peer) {
            let address = url.bind_address().expect("the configuration was checked to listen on addresses");
            TcpListener::bind(address).map_err(|error| {
                Failure::usage(format!(
                    "{} cannot listen on {address} for {whom}: {error}; choose other ports with --listen",
                    member.name
                ))
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(nodes: u16, data: Option<&str>, listen: &str) -> Arguments {
        let (data, listen) = (data.map(PathBuf::from), listen.parse().expect("an address"));
        Arguments { nodes, data, listen, cors: Vec::new(), host_whitelist: Vec::new() }
    }

    fn home(name: &str) -> Option<OsString> {
        (name == "HOME").then(|| "/home/u".into())
    }

    #[test]
    fn ports_and_directories_follow_from_the_base() {
        let config = plan(&arguments(3, Some("/d"), "127.0.0.1:2379"), home).expect("valid");
        assert_eq!(config.members.len(), 3);
        let third = &config.members[2];
        assert_eq!((third.name.as_str(), third.data_dir.as_path()), ("n3", Path::new("/d/n3")));
        assert_eq!(urls::join(&third.listen_client_urls), "http://127.0.0.1:2383");
        assert_eq!(urls::join(&third.listen_peer_urls), "http://127.0.0.1:2384");
        assert_eq!(third.initial_cluster.len(), 3);
        assert_eq!(third.cluster_id, config.members[0].cluster_id);
        assert_ne!(third.member_id, config.members[0].member_id);
    }

    #[test]
    fn the_default_directory_is_the_users_own() {
        let config = plan(&arguments(1, None, "127.0.0.1:2379"), home).expect("valid");
        assert_eq!(config.data, Path::new("/home/u/.local/share/synod/dev-1-2379"));
        let config = plan(&arguments(1, None, "127.0.0.1:2379"), |_| Some("/x".into())).expect("valid");
        assert_eq!(config.data, Path::new("/x/synod/dev-1-2379"));
        let failure = plan(&arguments(1, None, "127.0.0.1:2379"), |_| None).expect_err("no home");
        assert!(failure.message.expect("said").contains("--data"));
    }

    #[test]
    fn a_wide_listener_is_reached_on_this_machine() {
        let config = plan(&arguments(1, Some("/d"), "0.0.0.0:2379"), home).expect("valid");
        assert_eq!(urls::join(&config.members[0].listen_client_urls), "http://0.0.0.0:2379");
        assert_eq!(urls::join(&config.members[0].advertise_client_urls), "http://127.0.0.1:2379");
    }

    #[test]
    fn ports_past_the_last_are_refused() {
        for listen in ["127.0.0.1:65533", "127.0.0.1:0"] {
            assert_eq!(plan(&arguments(3, Some("/d"), listen), home).expect_err(listen).exit, Exit::Usage);
        }
        assert!(plan(&arguments(3, Some("/d"), "127.0.0.1:65530"), home).is_ok());
    }

    #[test]
    fn a_port_that_is_taken_is_named() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address");
        let config = plan(&arguments(1, Some("/d"), &address.to_string()), home);
        let failure = config.and_then(|config| check_ports(&config)).expect_err("taken");
        assert!(failure.message.expect("said").contains(&format!("n1 cannot listen on {address}")));
    }
}
