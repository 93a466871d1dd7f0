//! `synod elect`: takes part in an election, or shows its leader.

use std::time::Duration;

use bytes::Bytes;
use synod_api::etcdserverpb::{RangeRequest, RangeResponse};
use synod_api::v3electionpb::election_client::ElectionClient;
use synod_api::v3electionpb::{CampaignRequest, LeaderRequest, LeaderResponse};
use synod_cli_support::{Exit, Failure, Signals};
use synod_client::{Channel, Client, Repeat, call, failure_of, is_lost_connection};

use super::session::{DEFAULT_TTL_SECONDS, Session, interrupted};
use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod elect primary 10.0.0.1:5432      wait to become the leader
  synod elect primary --listen           print each new leader
";

/// Pause before a broken observation resumes at another endpoint.
const PAUSE: Duration = Duration::from_millis(200);

/// An election, and either a proposal or the wish to listen.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The name of the election
    name: String,
    /// The value that this candidate publishes when it is the leader
    proposal: Option<String>,
    /// Print each new leader, without being a candidate
    #[arg(short, long)]
    listen: bool,
}

/// Campaigns or listens until a signal arrives.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    // This only refuses `-w table`, before anything is sent.
    context.printer_without_table()?;
    let client = context.client()?;
    match &arguments.proposal {
        Some(_) if arguments.listen => Err(Failure::usage("proposal given but -l is set")),
        Some(proposal) => block_on(campaign(context, &client, &arguments.name, proposal)),
        None if arguments.listen => block_on(async {
            let mut signals = Signals::listen()?;
            tokio::select! {
                result = observe(context, &client, &arguments.name) => result,
                () = signals.next() => Ok(Exit::Fine),
            }
        }),
        None => Err(Failure::usage("no proposal argument but -l not set")),
    }
}

/// Waits to become the leader, and stays it until a signal arrives or the session's lease is lost.
/// Closing the session revokes the lease, which ends the candidacy.
async fn campaign(context: &Context, client: &Client, name: &str, proposal: &str) -> Result<Exit, Failure> {
    let mut session = Session::open(client, DEFAULT_TTL_SECONDS).await?;
    // Without a session there is nothing to release, so the handlers come after it.
    let mut signals = Signals::listen()?;
    let lease = session.lease;
    // The lease is renewed only while `session.lost()` is polled.
    let result = tokio::select! {
        result = lead(context, client, name, proposal, lease) => result,
        () = session.lost() => Err(Failure::refused("elect: session expired")),
        () = signals.next() => Err(interrupted()),
    };
    let result = match result {
        Ok(()) => tokio::select! {
            () = signals.next() => Ok(Exit::Fine),
            () = session.lost() => Err(Failure::refused("elect: session expired")),
        },
        Err(failure) => Err(failure),
    };
    session.close().await;
    result
}

/// Waits until this candidate leads, and shows its key.
async fn lead(
    context: &Context,
    client: &Client,
    name: &str,
    proposal: &str,
    lease: i64,
) -> Result<(), Failure> {
    let value = Bytes::from(proposal.to_owned());
    let request = CampaignRequest { name: name.to_owned().into(), lease, value };
    let send = async |channel| ElectionClient::new(channel).campaign(request.clone()).await;
    let won = client.call_endlessly(Repeat::Allowed, send).await?;
    let key = won.leader.map(|leader| leader.key).unwrap_or_default();
    let request = RangeRequest { key, ..RangeRequest::default() };
    let answer = call!(client, Allowed, kv.range(request)).await?;
    context.printer().print(&answer)
}

/// Prints each leader, and each change of its value.
async fn observe(context: &Context, client: &Client, name: &str) -> Result<Exit, Failure> {
    let request = LeaderRequest { name: name.to_owned().into() };
    let mut endpoint = 0;
    // The revision of the last leader that was printed.
    let mut shown_revision = 0;
    loop {
        let (connected, channel) = client.connect(endpoint).await?;
        match show_leaders(context, channel, request.clone(), &mut shown_revision).await {
            Ok(()) => return Err(Failure::refused("elect: observer lost")),
            Err(Interruption::LostConnection) => endpoint = connected + 1,
            Err(Interruption::Failed(failure)) => return Err(failure),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Why the leaders of one connection are not printed any more.
enum Interruption {
    /// The observation resumes at the next endpoint.
    LostConnection,
    /// The command ends with this failure.
    Failed(Failure),
}

impl From<tonic::Status> for Interruption {
    fn from(status: tonic::Status) -> Self {
        if is_lost_connection(&status) {
            Interruption::LostConnection
        } else {
            Interruption::Failed(failure_of(&status))
        }
    }
}

/// Prints the leaders of one connection that are newer than `shown_revision`, until the server ends
/// the stream or sends a message without a leader.
async fn show_leaders(
    context: &Context,
    channel: Channel,
    request: LeaderRequest,
    shown_revision: &mut i64,
) -> Result<(), Interruption> {
    let mut stub = ElectionClient::new(channel);
    let mut leaders = stub.observe(request).await?.into_inner();
    while let Some(LeaderResponse { header, kv: Some(kv) }) = leaders.message().await? {
        // Another endpoint begins with the present leader again.
        if kv.mod_revision > *shown_revision {
            *shown_revision = kv.mod_revision;
            let leader = RangeResponse { header, kvs: vec![kv], ..RangeResponse::default() };
            context.printer().print(&leader).map_err(Interruption::Failed)?;
        }
    }
    Ok(())
}
