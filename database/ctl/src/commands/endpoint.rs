//! `synod endpoint`: the status, health or hash of each endpoint.
//!
//! Endpoints that do not answer are reported on standard error, and the answers of the others are
//! printed. `status` and `hashkv` then exit with 2, or with 69 if none answers. `health` exits with
//! 1 if any endpoint is unhealthy.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Subcommand;
use futures_util::future::join_all;
use synod_api::etcdserverpb::{AlarmRequest, HashKvRequest, RangeRequest};
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::Moment;
use synod_client::{Client, call, errors};

use super::{Context, block_on};
use crate::cli::example;
use crate::format::Format;
use crate::format::cluster::{EndpointHashes, EndpointHealth, EndpointHealths, EndpointStatuses};

const STATUS_EXAMPLES: &str = "\
Examples:
  synod endpoint status -w table
  synod endpoint status --cluster -w table
";

/// What to ask, and whether to ask all members or only the given endpoints.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
    /// Use all members of the cluster, and not only the given endpoints
    #[arg(long, global = true)]
    cluster: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the version, database size, role and log position of each endpoint
    #[command(before_help = STATUS_EXAMPLES)]
    Status,
    /// Check that each endpoint answers a linearizable read and has no alarm
    #[command(before_help = example("endpoint health --cluster"))]
    Health,
    /// Show each endpoint's hash of all keys up to a revision
    #[command(before_help = example("endpoint hashkv --cluster --rev 100"))]
    Hashkv {
        /// The revision or time to hash. 0 means the newest
        #[arg(long, default_value = "0", value_name = "REVISION", hide_default_value = true)]
        rev: Moment,
    },
}

/// Asks each endpoint, and prints the answers that it gets.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    block_on(async {
        let client = context.client()?;
        let client = if arguments.cluster { all_members(context, &client).await? } else { client };
        match arguments.action {
            Action::Status => status(context, &client).await,
            Action::Health => health(context, &client).await,
            Action::Hashkv { rev } => {
                let revision = rev.revision(&client).await?;
                hash(context, &client, revision).await
            }
        }
    })
}

/// A client of the endpoints of all members.
pub(crate) async fn all_members(context: &Context, client: &Client) -> Result<Client, Failure> {
    let linearizable = false;
    let answer = client.members(linearizable).await?;
    let urls: Vec<String> = answer.members.into_iter().flat_map(|member| member.client_ur_ls).collect();
    Client::with_endpoints(&context.client_options()?, &urls)
}

async fn status(context: &Context, client: &Client) -> Result<Exit, Failure> {
    let answers = ask_all(client, async |one| one.status().await);
    let mut missing = Missing::default();
    let answers = missing.keep_answers("get the status of endpoint", answers.await);
    context.printer().print(&EndpointStatuses(answers))?;
    Ok(missing.exit(client))
}

async fn hash(context: &Context, client: &Client, revision: i64) -> Result<Exit, Failure> {
    let request = HashKvRequest { revision };
    let answers = ask_all(client, async |one| call!(one, Allowed, maintenance.hash_kv(request)).await);
    let mut missing = Missing::default();
    let answers = missing.keep_answers("get the hash of endpoint", answers.await);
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
    for EndpointHealth { endpoint, error, .. } in answers.0.iter().filter(|answer| !answer.is_healthy()) {
        if printer.format == Format::Simple {
            note!("{endpoint} is unhealthy: failed to commit proposal: {error}");
        }
        result = Err(Failure::refused("unhealthy cluster"));
    }
    result
}

/// How long a linearizable read took, and why the endpoint is unhealthy (empty if it is healthy).
async fn check_health(endpoint: &Client) -> (Duration, String) {
    let begun = Instant::now();
    let request = RangeRequest { key: Bytes::from_static(b"health"), ..RangeRequest::default() };
    let read = call!(endpoint, Allowed, kv.range(request)).await;
    let took = begun.elapsed();
    // A server checks the user's rights after it has reached a quorum, so a denied read shows that
    // the endpoint works.
    if let Err(Failure { message, .. }) = read
        && message.as_deref() != Some(errors::PERMISSION_DENIED)
    {
        return (took, message.unwrap_or_default());
    }
    let error = match call!(endpoint, Allowed, maintenance.alarm(AlarmRequest::default())).await {
        Ok(answer) if answer.alarms.is_empty() => String::new(),
        Ok(answer) => {
            let names = answer.alarms.iter().flat_map(|alarm| [alarm.alarm().as_str_name(), " "]);
            ["Active Alarm(s): "].into_iter().chain(names).collect()
        }
        Err(failure) => failure.within("Unable to fetch the alarm list").message.unwrap_or_default(),
    };
    (took, error)
}

/// Sends a request to all endpoints concurrently, so that each has the whole timeout. Returns each
/// endpoint's name and answer, in the order of the endpoints.
pub(super) async fn ask_all<T>(client: &Client, ask: impl AsyncFn(Client) -> T) -> Vec<(String, T)> {
    let ask = &ask;
    join_all(client.each().map(|(endpoint, alone)| async move { (endpoint, ask(alone).await) })).await
}

/// Counts the endpoints that failed.
#[derive(Default)]
pub(crate) struct Missing(usize);

impl Missing {
    /// Counts a failure, and reports it on standard error. `action` follows the words "Failed to".
    pub(crate) fn note(&mut self, action: &str, endpoint: &str, failure: Failure) {
        self.0 += 1;
        note!("Failed to {action} {endpoint} ({})", failure.message.unwrap_or_default());
    }

    /// Reports the failures among the results, and returns the rest.
    fn keep_answers<T>(&mut self, action: &str, all: Vec<(String, Result<T, Failure>)>) -> Vec<(String, T)> {
        let mut answers = Vec::new();
        for (endpoint, result) in all {
            match result {
                Ok(answer) => answers.push((endpoint, answer)),
                Err(failure) => self.note(action, &endpoint, failure),
            }
        }
        answers
    }

    /// The exit code: whether all, some or none of the client's endpoints have answered.
    pub fn exit(&self, client: &Client) -> Exit {
        match self.0 {
            0 => Exit::Fine,
            missing if missing == client.each().count() => Exit::Unreachable,
            _ => Exit::Partial,
        }
    }
}
