//! `synod status`: the health of the cluster in one sentence, and its members.
//!
//! Every endpoint and every member that one of them lists gets a status request. Members that do
//! not respond in time stay in the table.

use std::io::Write as _;

use synod_api::shards::ReplicasRequest;
use synod_cli_support::{Exit, Failure};
use synod_client::health::{Health, Report};
use synod_client::{Client, Options, call};

use super::{Context, block_on};
use crate::format::Format;

const EXAMPLES: &str = "\
Examples:
  synod status
  synod status --endpoints 10.0.0.1:2379,10.0.0.2:2379
  synod status --json

The exit code is 0 if the cluster is healthy, 1 if it is unhealthy, 2 if it
works but some members are down, stalled or recovering, and 69 if no member
responds.
";

/// The form of the report.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Print the status as one JSON document (schema synod.status/1)
    #[arg(long)]
    json: bool,
}

/// Prints the report. The exit code is its verdict.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    // The status needs no login, and a login would need a leader.
    let options = Options { user: None, ..context.client_options()? };
    let report = block_on(async {
        let mut report = Report::gather(&options).await?;
        // The member that has applied the most entries is also asked for the shard map.
        if let Some(informant) = report.informant() {
            let client = Client::with_endpoints(&options, &informant.client_ur_ls)?;
            // etcd and earlier versions have no such method.
            let map = call!(client, Allowed, shards.replicas(ReplicasRequest {})).await;
            report.shards = map.ok().and_then(|map| Health::new(map, &report.members));
        }
        Ok(report)
    })?;
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    match context.printer().format {
        Format::Json => writeln!(out, "{}", report.to_json())?,
        _ if arguments.json => writeln!(out, "{}", report.to_json())?,
        format @ (Format::Table | Format::Simple | Format::Fields | Format::Protobuf) => {
            let with_borders = format == Format::Table;
            report.write(&mut out, with_borders)?;
        }
    }
    out.flush()?;
    Ok(report.verdict().exit())
}
