//! `synod endpoint`: the status, health or hash of each endpoint.
//!
//! Endpoints that do not answer are reported on standard error, the answers of the others are
//! printed, and the exit code is 2.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Subcommand;
use futures_util::future::join_all;
use synod_server::api::errors;
use synod_server::proto::etcdserverpb::{
    AlarmRequest, HashKvRequest, HashKvResponse, MemberListRequest, RangeRequest, StatusRequest,
};

use super::{Context, block_on};
use crate::client::{self, Client, Repeat};
use crate::failure::{Exit, Failure};
use crate::format::Format;
use crate::format::cluster::{EndpointHashes, EndpointHealth, EndpointHealths, EndpointStatuses};
use crate::note;

const STATUS_EXAMPLES: &str = "\
Examples:
  synod endpoint status -w table
  synod endpoint status --cluster -w table
";
const HEALTH_EXAMPLES: &str = "\
Example:
  synod endpoint health --cluster
";
const HASH_EXAMPLES: &str = "\
Example:
  synod endpoint hashkv --cluster --rev 100
";

#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
    /// All members' endpoints, as the first endpoint lists them
    #[arg(long, global = true)]
    cluster: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Version, size, leadership and log position
    #[command(help_template = crate::cli::TEMPLATE, before_help = STATUS_EXAMPLES)]
    Status,
    /// Whether the endpoint serves a linearizable read and has no alarm
    #[command(help_template = crate::cli::TEMPLATE, before_help = HEALTH_EXAMPLES)]
    Health,
    /// The hash of all keys up to a revision
    #[command(help_template = crate::cli::TEMPLATE, before_help = HASH_EXAMPLES)]
    Hashkv {
        /// The revision; 0 for the newest
        #[arg(long, default_value_t = 0, value_name = "REVISION", hide_default_value = true)]
        rev: i64,
    },
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    block_on(async {
        let client = context.client()?;
        let client = if arguments.cluster { all_members(context, &client).await? } else { client };
        match arguments.action {
            Action::Status => status(context, &client).await,
            Action::Health => health(context, &client).await,
            Action::Hashkv { rev } => hash(context, &client, rev).await,
        }
    })
}

/// A client of the endpoints of all members.
pub async fn all_members(context: &Context, client: &Client) -> Result<Client, Failure> {
    let request = MemberListRequest { linearizable: false };
    let send = async |channel| client::cluster(channel).member_list(request).await;
    let answer = client.call(Repeat::Allowed, send).await?;
    let urls: Vec<String> = answer.members.into_iter().flat_map(|member| member.client_ur_ls).collect();
    Client::with_endpoints(&context.client_options()?, &urls)
}

async fn status(context: &Context, client: &Client) -> Result<Exit, Failure> {
    let mut answers = Vec::new();
    let mut missing = Missing::default();
    let ask = async |alone: Client| {
        let send = async |channel| client::maintenance(channel).status(StatusRequest {}).await;
        alone.call(Repeat::Allowed, send).await
    };
    for (endpoint, answer) in ask_all(client, ask).await {
        match answer {
            Ok(status) => answers.push((endpoint, status)),
            Err(failure) => missing.note("get the status of endpoint", &endpoint, failure),
        }
    }
    context.printer().print(&EndpointStatuses(answers))?;
    Ok(missing.exit(client))
}

async fn hash(context: &Context, client: &Client, revision: i64) -> Result<Exit, Failure> {
    let mut answers = Vec::new();
    let mut missing = Missing::default();
    let ask = async |alone: Client| {
        let send = async |channel| client::maintenance(channel).hash_kv(HashKvRequest { revision }).await;
        alone.call(Repeat::Allowed, send).await
    };
    for (endpoint, answer) in ask_all(client, ask).await {
        match answer {
            // etcdctl 3.5 does not know this field.
            Ok(hash) if context.is_etcds_tool() => {
                answers.push((endpoint, HashKvResponse { hash_revision: 0, ..hash }));
            }
            Ok(hash) => answers.push((endpoint, hash)),
            Err(failure) => missing.note("get the hash of endpoint", &endpoint, failure),
        }
    }
    context.printer().print(&EndpointHashes(answers))?;
    Ok(missing.exit(client))
}

async fn health(context: &Context, client: &Client) -> Result<Exit, Failure> {
    let answers = ask_all(client, async |alone| check_health(&alone).await).await;
    let answers =
        answers.into_iter().map(|(endpoint, (took, error))| EndpointHealth { endpoint, took, error });
    let answers = EndpointHealths(answers.collect());
    let mut printer = context.printer();
    printer.print(&answers)?;
    let mut result = Ok(Exit::Fine);
    for EndpointHealth { endpoint, error, .. } in answers.0.iter().filter(|answer| !answer.error.is_empty()) {
        if printer.format == Format::Simple {
            note(format_args!("{endpoint} is unhealthy: failed to commit proposal: {error}"));
        }
        result = Err(Failure::refused("unhealthy cluster"));
    }
    result
}

/// How long a linearizable read took, and why the endpoint is unhealthy (empty if it is healthy).
async fn check_health(endpoint: &Client) -> (Duration, String) {
    let begun = Instant::now();
    let request = RangeRequest { key: Bytes::from_static(b"health"), ..RangeRequest::default() };
    let send = async |channel| client::kv(channel).range(request.clone()).await;
    let read = endpoint.call(Repeat::Allowed, send).await;
    let took = begun.elapsed();
    // A server checks the user's rights after it has reached a quorum.
    if let Err(Failure { message, .. }) = read
        && message.as_deref() != Some(errors::PERMISSION_DENIED.text)
    {
        return (took, message.unwrap_or_default());
    }
    let send = async |channel| client::maintenance(channel).alarm(AlarmRequest::default()).await;
    let error = match endpoint.call(Repeat::Allowed, send).await {
        Ok(answer) if answer.alarms.is_empty() => String::new(),
        Ok(answer) => {
            let names = answer.alarms.iter().flat_map(|alarm| [alarm.alarm().as_str_name(), " "]);
            ["Active Alarm(s): "].into_iter().chain(names).collect()
        }
        Err(failure) => failure.within("Unable to fetch the alarm list").message.unwrap_or_default(),
    };
    (took, error)
}

/// Sends a request to all endpoints concurrently, so that each has the whole timeout. Returns the
/// answers in the order of the endpoints.
async fn ask_all<T>(client: &Client, ask: impl AsyncFn(Client) -> T) -> Vec<(String, T)> {
    let ask = &ask;
    join_all(client.each().map(|(endpoint, alone)| async move { (endpoint, ask(alone).await) })).await
}

/// Counts the endpoints that failed.
#[derive(Default)]
pub struct Missing(usize);

impl Missing {
    /// Reports a failure.
    pub fn note(&mut self, action: &str, endpoint: &str, failure: Failure) {
        self.0 += 1;
        note(format_args!("Failed to {action} {endpoint} ({})", failure.message.unwrap_or_default()));
    }

    /// The exit code of the command.
    pub fn exit(&self, client: &Client) -> Exit {
        match self.0 {
            0 => Exit::Fine,
            missing if missing == client.each().count() => Exit::Unreachable,
            _ => Exit::Partial,
        }
    }
}
