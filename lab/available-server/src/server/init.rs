//! `synod available init`: founds a group.

use std::path::PathBuf;

use synod_available::MEMBERS_MAX;
use synod_cli_support::{Exit, Failure, log};
use synod_machine::NodeId;

use super::directory::Directory;
use super::origin;
use crate::protocol::parse_node;

const EXAMPLES: &str = "\
Example:
  synod available init --data data --id n1

Run it once, on one host. Then start every node with --join, also this one, so
that none founds a second group after it has lost its disk.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Empty directory for the data of the first node
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Id of that node, such as n1 [default: random]
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    id: Option<NodeId>,
    /// Number of copies of each key, N [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=MEMBERS_MAX as i64))]
    replicas: Option<u8>,
}

pub fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let directory = Directory::open(&arguments.data)?;
    let identity = match directory.identity()? {
        None => origin::founder(arguments.id, arguments.replicas),
        Some(mut identity) if identity.is_disputed => {
            (identity.doubted_until, identity.is_disputed) = (None, false);
            identity
        }
        Some(identity) => {
            let advice = "start it with `synod available serve`";
            return Err(
                directory.unusable(format!("it is that of n{}, which has a group; {advice}", identity.node))
            );
        }
    };
    directory.save(&identity)?;
    let (node, replicas) = (identity.node, identity.replicas);
    log::print(&format!(
        "n{node} has founded a group with N = {replicas}. Start it with `synod available serve`.\n"
    ))?;
    Ok(Exit::Fine)
}
