//! `synod available serve`: runs one node.

use std::net::SocketAddr;
use std::path::PathBuf;

use synod_available::MEMBERS_MAX;
use synod_cli_support::{Exit, Failure, Signals, log, note};
use synod_machine::NodeId;

use super::member::Member;
use super::settings::Settings;
use crate::access::{AccessArguments, TlsArguments};
use crate::client::parse_address;
use crate::protocol::{ADDRESS, parse_node};
use crate::secret::SecretArgument;

const EXAMPLES: &str = "\
Examples:
  Found a group, and add a second node on the same machine:
      synod available serve --data a
      synod available serve --data b --listen 127.0.0.1:8100 \\
          --join 127.0.0.1:8098

  Add a node on another host:
      synod available serve --data data --listen 0.0.0.0:8098 \\
          --secret-file group.key --join host1:8098,host2:8098
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Directory for the node's data
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Address for HTTP. Without --token-file, whoever reaches it can read and write all keys
    #[arg(long, value_name = "ADDRESS", default_value = ADDRESS)]
    listen: SocketAddr,
    /// Address for the other nodes, UDP and TCP [default: the port after that of --listen]
    #[arg(long, value_name = "ADDRESS")]
    peer_listen: Option<SocketAddr>,
    /// Where the other nodes reach that port, as behind a mapped one [default: the source of its
    /// packets]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// HTTP addresses of members, separated by commas. They are asked again while members are
    /// missing. Without any, a node with an empty directory founds a group
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address, value_delimiter = ',')]
    join: Vec<String>,
    #[command(flatten)]
    secret: SecretArgument,
    /// Id of a new node, such as n1. That of a member whose disk is lost replaces it [default:
    /// random]
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    id: Option<NodeId>,
    /// Take this directory's id back from the node that has replaced it, as after a start on a
    /// volume that was not mounted
    #[arg(long)]
    reclaim: bool,
    /// Number of copies of each key in a new group, N [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=MEMBERS_MAX as i64))]
    replicas: Option<u8>,
    /// Where to reach a member's port for peers, instead of the address that was learned
    #[arg(long, value_name = "ID=ADDRESS", value_parser = parse_peer)]
    peer: Vec<(NodeId, SocketAddr)>,
    #[command(flatten)]
    tls: TlsArguments,
    #[command(flatten)]
    access: AccessArguments,
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let mut signals = Signals::listen()?;
    let tls = arguments.tls.read()?;
    // A node that protects its own port must not send the token to its seeds in the clear.
    let join = arguments.join.iter().map(|seed| arguments.access.target(seed, tls.is_some()));
    let settings = Settings {
        peer_listen: arguments.peer_listen.map_or_else(|| port_after(arguments.listen, 1), Ok)?,
        secret: arguments.secret.read()?,
        data: arguments.data,
        listen: arguments.listen,
        advertise: arguments.advertise,
        node: arguments.id,
        reclaims: arguments.reclaim,
        replicas: arguments.replicas,
        join: join.collect::<Result<_, _>>()?,
        tls,
        token: arguments.access.token()?,
        peers: arguments.peer,
    };
    // It says when a renewed certificate is in use, or cannot be used.
    log::start_for("synod_transport");
    if settings.token.is_some() && settings.tls.is_none() && !settings.listen.ip().is_loopback() {
        note!("Warning: the token travels unencrypted; add --cert-file and --key-file");
    }
    let member = tokio::select! {
        member = Member::start(settings) => member?,
        () = signals.next() => return Ok(Exit::Fine),
    };
    let serve = async {
        let (id, peers) = (member.id, member.service.node.address());
        log::print(&format!("{id} listens for clients on {} and for peers on {peers}\n", member.address))?;
        let state = if member.join().await? {
            "ready"
        } else {
            "no longer a member, and can be stopped once it has no keys to hand over"
        };
        log::print(&format!("{id} is {state}\n"))?;
        Err(member.watch(true).await)
    };
    let served = tokio::select! {
        failed = serve => failed,
        () = signals.next() => Ok(Exit::Fine),
    };
    member.stop().await.and(served)
}

/// Port 0 stays, so that the system chooses every port.
pub fn port_after(address: SocketAddr, count: u16) -> Result<SocketAddr, Failure> {
    let port = if address.port() == 0 { Some(0) } else { address.port().checked_add(count) };
    let too_high =
        || Failure::usage(format!("--listen {address}: no ports are left above it; choose a lower one"));
    Ok(SocketAddr::new(address.ip(), port.ok_or_else(too_high)?))
}

fn parse_peer(text: &str) -> Result<(NodeId, SocketAddr), String> {
    let parsed = text.split_once('=').and_then(|(node, at)| Some((parse_node(node).ok()?, at.parse().ok()?)));
    parsed
        .ok_or_else(|| "expected a node and an IP address with a port, such as n2=127.0.0.1:8101".to_owned())
}
