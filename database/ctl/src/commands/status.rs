//! `synod status`: the health of the cluster in one sentence, and its members.
//!
//! Every listed member gets a status request, all concurrently. Members that do not respond in time
//! stay in the table. Every endpoint is asked too, because a member that was forced to be a new
//! cluster does not list the others.

use std::io::Write as _;

use futures_util::future::join_all;
use synod_api::etcdserverpb::Member;
use synod_api::observers::ListResponse;
use synod_api::shards::ReplicasRequest;
use synod_cli_support::{Exit, Failure};
use synod_client::health::{Health, Report};
use synod_client::{Client, Options, Repeat, Summary, call};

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
        let client = Client::new(&options)?;
        let ListResponse { mut members, observers, .. } =
            client.call(Repeat::Allowed, Summary::ask_list).await?;
        members.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
        let of_endpoint = async |(_, one): (_, Client)| one.call(Repeat::Allowed, Summary::ask).await.ok();
        let (answers, others) = tokio::join!(
            join_all(members.iter().map(|member| ask(&options, member))),
            join_all(client.each().map(of_endpoint))
        );
        let mut report = Report::of_summaries(members.into_iter().zip(answers), observers);
        others.iter().flatten().for_each(|summary| report.views.add(summary));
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
        Format::Table => report.write(&mut out, true)?,
        Format::Simple | Format::Fields | Format::Protobuf => report.write(&mut out, false)?,
    }
    out.flush()?;
    Ok(report.verdict().exit())
}

/// The member's own summary, or why it has none.
async fn ask(options: &Options, member: &Member) -> Result<Summary, String> {
    if member.client_ur_ls.is_empty() {
        return Err("not started yet".into());
    }
    let asking = async {
        Client::with_endpoints(options, &member.client_ur_ls)?.call(Repeat::Allowed, Summary::ask).await
    };
    asking.await.map_err(|failure| failure.message.unwrap_or_default())
}
