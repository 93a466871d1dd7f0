//! One node for a person: its options, and how it starts.

mod console;
mod first_members;
mod output;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_machine::{FromText, Machine, NodeId};
use synod_run::Config;
use synod_sim::live::warning;
use synod_sim::{Program, Standalone};

use first_members::FirstMembers;

/// Without addresses, the node `nK` of a group has this port plus K on the loopback address.
const BASE_PORT: u64 = 7100;
const SECRET_BYTES_MAX: u64 = 4096;
const NODES_MAX: usize = 1024;

/// Why a node has not started, or has stopped.
#[derive(Debug)]
#[non_exhaustive]
pub enum NodeError {
    /// An option or a command is wrong.
    Usage(String),
    /// The node has failed, or has not answered.
    Failed(String),
}

impl std::fmt::Display for NodeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (NodeError::Usage(text) | NodeError::Failed(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for NodeError {}

/// The options of one node, for a command line.
#[derive(Debug, clap::Args)]
pub struct NodeOptions {
    /// This node
    #[arg(long, value_name = "NODE", default_value = "n1", value_parser = parsed::<NodeId>)]
    id: NodeId,
    /// The addresses of nodes, such as n1=10.0.0.1:7101,n2=node2:7101; this node may be among them.
    /// Names are looked up again while the node runs [default: port 7100 + K on 127.0.0.1 for the
    /// node nK]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = peer)]
    peers: Vec<(NodeId, String)>,
    /// The nodes of the group, such as n1..n5 [default: this one and its peers, or else n1..n3]
    #[arg(long, value_name = "NODES", value_parser = parsed::<BTreeSet<NodeId>>)]
    nodes: Option<BTreeSet<NodeId>>,
    /// The address for UDP and TCP [default: that of this node in --peers]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<SocketAddr>,
    /// The address at which the others reach this node, if it differs, as behind a mapped port
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// A file with at least 16 random bytes that all nodes share; needed beyond 127.0.0.1
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// The directory for the log [default: MECHANISM-NODE.data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// On an empty directory, take part only after meeting all members, so that one intact member
    /// notices a lost disk. Only for the founders, with their first list
    #[arg(long)]
    found_unanimously: bool,
    /// Take over this node's id on an empty or old directory, if the mechanism can mend its data
    #[arg(long)]
    take_over: bool,
    /// Set an option of the mechanism
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Give a command to the node that runs on the data directory, and print its reply
    #[arg(long, value_name = "COMMAND")]
    send: Option<String>,
    /// How long --send waits for the reply
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parsed::<Duration>)]
    timeout: Duration,
    /// Print events and replies as JSON lines
    #[arg(long)]
    json: bool,
}

fn parsed<T: FromText>(text: &str) -> Result<T, String> {
    synod_machine::parse(text).map_err(|error| error.to_string())
}

fn address(text: &str) -> Result<SocketAddr, String> {
    let expected =
        |problem: &dyn std::fmt::Display| format!("expected an address such as 10.0.0.1:7101: {problem}");
    let addresses = text.to_socket_addrs().map_err(|error| expected(&error))?;
    // A node has one socket, so all addresses must be of one family.
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| expected(&"the name has no address"))
}

fn peer(text: &str) -> Result<(NodeId, String), String> {
    let has_port = |(_, place): &(&str, &str)| {
        place
            .trim()
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    let expected = "expected NODE=HOST:PORT, such as n2=10.0.0.2:7101";
    let (node, place) = text.split_once('=').filter(has_port).ok_or(expected)?;
    Ok((parsed(node.trim())?, place.trim().to_owned()))
}

/// A device such as `/dev/urandom` has no end.
fn read_secret(file: &Path) -> io::Result<Vec<u8>> {
    let mut secret = Vec::new();
    if File::open(file)?.take(SECRET_BYTES_MAX + 1).read_to_end(&mut secret)? as u64 > SECRET_BYTES_MAX {
        return Err(io::Error::other(format!("expected at most {SECRET_BYTES_MAX} bytes, found more")));
    }
    Ok(secret)
}

impl NodeOptions {
    /// Whether [`NodeOptions::run`] runs a node, and so installs handlers for SIGINT and SIGTERM.
    pub fn runs_node(&self) -> bool {
        self.send.is_none()
    }

    /// Runs the node until it gets SIGINT or SIGTERM, or gives a command to the one that runs.
    ///
    /// # Errors
    /// When an option is wrong, the node fails, or a command gets no reply.
    pub fn run(&self, mechanism: &Standalone) -> Result<(), NodeError> {
        let data = self.data.clone().unwrap_or_else(|| format!("{}-{}.data", mechanism.name, self.id).into());
        if let Some(line) = &self.send {
            return console::send(&data, line, self.timeout, self.json)
                .inspect(|()| output::flush(Duration::MAX));
        }
        let (nodes, addresses) = self.group(mechanism).map_err(NodeError::Usage)?;
        let first = mechanism.has_first_members.then(|| FirstMembers::read(&data, &nodes, &self.set));
        let first = first.transpose().map_err(NodeError::Failed)?;
        let options =
            Vec::from_iter(self.set.iter().cloned().chain(first.as_ref().and_then(FirstMembers::option)));
        let program = mechanism.boot(self.id, &nodes, &options).map_err(NodeError::Usage)?;
        let needs = program.needs();
        let founders = first.as_ref().map_or(&nodes, |first| &first.nodes).clone();
        let mut config = (self.place(Config::new(mechanism.name, self.id).data(&data), addresses))
            .and_then(|config| self.guard(config, (mechanism, &program), founders))
            .map_err(NodeError::Usage)?;
        if let Some(file) = &self.secret_file {
            let unreadable = |error| NodeError::Usage(format!("--secret-file {}: {error}", file.display()));
            config = config.secret(read_secret(file).map_err(unreadable)?);
        }
        if needs.reliable || needs.fifo {
            config = config.reliable_links();
        }
        let node = config.start(program).map_err(|error| match error {
            synod_run::Error::Config(problem) if problem.contains("secret") => {
                NodeError::Usage(format!("{problem} (--secret-file)"))
            }
            synod_run::Error::Config(problem) => NodeError::Usage(problem),
            error => NodeError::Failed(error.to_string()),
        })?;
        first.iter().try_for_each(|first| first.save(&data)).map_err(NodeError::Failed)?;
        let names: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let (name, me, address, folder) = (mechanism.name, self.id, node.address(), data.display());
        let mut greeting =
            format!("{name} {me} of {} listens on {address}, with its data in {folder}\n", names.join(" "));
        let warnings = [warning(needs).map(str::to_owned), first.and_then(|first| first.warning())];
        greeting.extend(warnings.into_iter().flatten().map(|warning| format!("Warning: {warning}\n")));
        let served = console::serve(node, mechanism, &data, (&greeting, self.json));
        output::flush(Duration::from_secs(1));
        served
    }

    /// Gives the node its own address, and those of its peers.
    fn place(&self, mut config: Config, mut addresses: BTreeMap<NodeId, String>) -> Result<Config, String> {
        let listen = match (self.listen, addresses.remove(&self.id)) {
            (Some(listen), _) => listen,
            (None, Some(own)) => {
                address(&own).map_err(|error| format!("--peers {}={own}: {error}", self.id))?
            }
            (None, None) => {
                return Err(format!("--peers has no address for {}; add it, or use --listen", self.id));
            }
        };
        for (peer, place) in addresses {
            config = match place.parse() {
                Ok(address) => config.peer(peer, address),
                Err(_) => config.peer_host(peer, place),
            };
        }
        Ok(self.advertise.iter().fold(config.listen(listen), Config::advertise))
    }

    /// Gives the node a guard if it needs stable storage. The runtime cannot see that in a program.
    fn guard(
        &self,
        mut config: Config,
        (mechanism, program): (&Standalone, &Program),
        founders: impl IntoIterator<Item = NodeId>,
    ) -> Result<Config, String> {
        let name = mechanism.name;
        if !program.needs().stable_storage {
            let flag = [(self.found_unanimously, "--found-unanimously"), (self.take_over, "--take-over")];
            let given = flag.into_iter().find(|(is_given, _)| *is_given);
            return given
                .map_or(Ok(config), |(_, flag)| Err(format!("{flag}: {name} does not rely on its disk")));
        }
        if self.take_over && !mechanism.mends_data {
            return Err(format!(
                "--take-over: {name} is not safe if a node forgets its data; start the node on its own directory"
            ));
        }
        if self.found_unanimously {
            let members = program.fixed_members().unwrap_or_else(|| founders.into_iter().collect());
            config = config.members(members).found_unanimously();
        }
        Ok(if self.take_over { config.takes_over() } else { config.guarded() })
    }

    /// The nodes of the group, and the addresses that are known.
    fn group(&self, mechanism: &Standalone) -> Result<(Vec<NodeId>, BTreeMap<NodeId, String>), String> {
        let mut addresses = BTreeMap::from_iter(self.peers.iter().cloned());
        if addresses.len() < self.peers.len() {
            return Err("--peers names a node twice".to_owned());
        }
        let nodes: Vec<NodeId> = match &self.nodes {
            Some(nodes) => nodes.iter().copied().collect(),
            None if addresses.is_empty() => (1..=mechanism.nodes).map(NodeId).collect(),
            None => BTreeSet::from_iter(addresses.keys().copied().chain([self.id])).into_iter().collect(),
        };
        if nodes.len() > NODES_MAX {
            return Err(format!("expected at most {NODES_MAX} nodes, found {}", nodes.len()));
        }
        if !nodes.contains(&self.id) {
            return Err(format!(
                "{} is not a node of the group; name all nodes with --nodes, such as n1..n5",
                self.id
            ));
        }
        for node in nodes.iter().filter(|_| self.peers.is_empty()) {
            let port = u16::try_from(BASE_PORT.saturating_add(node.0));
            let port =
                port.map_err(|_| format!("{node} has no default port; give the addresses with --peers"))?;
            addresses.insert(*node, SocketAddr::from((Ipv4Addr::LOCALHOST, port)).to_string());
        }
        Ok((nodes, addresses))
    }
}
