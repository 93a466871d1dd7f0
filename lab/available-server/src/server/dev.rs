//! `synod available dev`: runs a group in one process.
//!
//! The nodes are as separate as processes. Node i (from 0) serves HTTP on port P + 2i and its peers
//! on the next one, where P is the port of `--listen`.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::{Duration, Instant};

use synod_cli_support::{Exit, Failure, Signals, log, note};
use synod_machine::NodeId;

use super::directory::Directory;
use super::member::Member;
use super::origin;
use super::serve::port_after;
use super::settings::Settings;
use crate::access::Target;
use crate::protocol::ADDRESS;

const EXAMPLES: &str = "\
Examples:
  synod available dev                    three nodes on ports 8098 to 8103
  synod available dev --nodes 5 --data ./data --listen 127.0.0.1:18098
";

const NODES_MAX: i64 = 9;
/// The group may have members outside this process, which need not be up.
const REST_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=NODES_MAX))]
    nodes: u16,
    /// Directory for the data [default: ~/.local/share/synod/available]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// HTTP address of the first node, on loopback. Each node uses two consecutive ports
    #[arg(long, value_name = "ADDRESS", default_value = ADDRESS)]
    listen: SocketAddr,
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let data = arguments.data.clone().map_or_else(default_directory, Ok)?;
    if !arguments.listen.ip().is_loopback() {
        let advice = "use `synod available serve` for a group that other hosts reach";
        return Err(Failure::usage(format!(
            "expected a loopback address, found {}; {advice}",
            arguments.listen
        )));
    }
    let (mut signals, mut members) = (Signals::listen()?, Vec::new());
    let mut ended = tokio::select! {
        failed = serve(&arguments, &data, &mut members) => failed,
        () = signals.next() => Ok(Exit::Fine),
    };
    for member in members {
        ended = member.stop().await.and(ended);
    }
    ended
}

async fn serve(arguments: &Arguments, data: &Path, members: &mut Vec<Member>) -> Result<Exit, Failure> {
    let directory = |index: u16| data.join(format!("n{}", index + 1));
    let (mut order, mut empty) = (Vec::new(), Vec::new());
    for index in 0..arguments.nodes {
        let has_data = Directory::open(&directory(index))?.identity()?.is_some();
        if has_data { order.push(index) } else { empty.push(index) }
    }
    if order.is_empty() {
        Directory::open(&directory(0))?.save(&origin::founder(Some(NodeId(1)), None))?;
    }
    // Nodes with data start first, so that one which has lost its directory joins them.
    for index in order.into_iter().chain(empty) {
        let (node, first) = (NodeId(u64::from(index) + 1), members.first().map(|first| first.address));
        let settings = Settings {
            data: directory(index),
            listen: port_after(arguments.listen, 2 * index)?,
            peer_listen: port_after(arguments.listen, 2 * index + 1)?,
            advertise: None,
            node: Some(node),
            reclaims: false,
            replicas: None,
            join: first.into_iter().map(Target::plain).collect(),
            peers: members.iter().map(|member| (member.id, member.service.node.address())).collect(),
            secret: None,
            tls: None,
            token: None,
        };
        members.push(Member::start(settings).await?);
        if !members[members.len() - 1].join().await? {
            note!("Note: {node} has left the group, and is not started");
            members.remove(members.len() - 1).stop().await?;
        }
    }
    if members.is_empty() {
        return Err(Failure::usage(format!(
            "all nodes in {} have left; name another --data",
            data.display()
        )));
    }
    members.sort_by_key(|member| member.id);
    wait_for_rest(members).await?;
    log::print(&invitation(members, data, port_after(arguments.listen, 2 * arguments.nodes)?))?;
    let mut watches: Vec<_> = members.iter().map(|member| Box::pin(member.watch(false))).collect();
    poll_fn(|cx| {
        let failed = watches.iter_mut().map(|watch| watch.as_mut().poll(cx)).find(Poll::is_ready);
        failed.unwrap_or(Poll::Pending).map(Err)
    })
    .await
}

async fn wait_for_rest(members: &[Member]) -> Result<(), Failure> {
    let began = Instant::now();
    for member in members {
        loop {
            let status = member.status().await?;
            if status.is_at_rest(status.members.len().max(members.len())) {
                break;
            }
            if began.elapsed() > REST_WAIT_MAX {
                note!("Note: a member is down, or keys are still moving; see `synod available status`");
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

fn invitation(members: &[Member], data: &Path, free: SocketAddr) -> String {
    let (first, last) = (members[0].address, members[members.len() - 1].address);
    let list: String =
        members.iter().map(|member| format!("  {}  http://{}\n", member.id, member.address)).collect();
    format!(
        "The available store is ready, with its data in {}.\n\n{list}
Write a key at one node, and read it at another:
  curl -X PUT -d milk http://{first}/kv/cart
  curl -i http://{last}/kv/cart

A write that has not seen the first one is kept beside it, as a sibling:
  curl -X PUT -d eggs http://{last}/kv/cart
  curl -i http://{first}/kv/cart

Replace both, with the X-Context of that answer:
  curl -X PUT -d 'milk, eggs' -H 'X-Context: ...' http://{first}/kv/cart

Add a node, and watch it take its share:
  synod available serve --data another --listen {free} --join {first}
  synod available status --at {first}

Ctrl-C stops the group.\n",
        data.display()
    )
}

fn default_directory() -> Result<PathBuf, Failure> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")));
    let base = base.ok_or_else(|| Failure::usage("HOME is not set; name a directory with --data"))?;
    Ok(base.join("synod/available"))
}
