//! The commands of `synod move` for a cluster that follows a running etcd.

use std::time::{Duration, Instant};

use serde_json::Value;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::{AlarmMember, AlarmRequest};
use synod_api::moving::moving_client::MovingClient;
use synod_api::moving::{OrderRequest, StateRequest, StateResponse};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::{Client, Repeat, call, words};
use synod_database::moving::is_fence;

use super::Context;
use crate::format::Format;

/// What etcd answers to Synod's own service.
const UNKNOWN_SERVICE: &str = "unknown service";

/// The steps after `check`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the phase, the lag, the last comparison and etcd's other clients
    #[command(
        before_help = "Example:\n  synod move status\n\nThe exit code is 1 until the copy has been compared, and if there is a problem.\n"
    )]
    Status {
        /// Do not look for other clients of etcd, which takes two seconds
        #[arg(long)]
        skip_clients: bool,
    },
    /// Let Synod lead. etcd stays up to date, so that there is a way back
    #[command(before_help = "Example:\n  synod move switch\n")]
    Switch {
        /// Switch although other clients use etcd. Synod will not see their changes
        #[arg(long)]
        ignore_clients: bool,
        /// Switch without etcd, because it is lost. Changes that bypassed Synod may be missing
        #[arg(long)]
        force: bool,
    },
    /// Let etcd lead again, with all changes since the switch
    #[command(
        before_help = "Examples:\n  synod move back\n  synod move back --force --endpoints 10.0.0.1:12379\n"
    )]
    Back {
        /// Only lift the fence at the --endpoints of etcd. Stop Synod for good first
        #[arg(long)]
        force: bool,
    },
    /// End the move: etcd is fenced and can be stopped
    #[command(before_help = "Example:\n  synod move finish\n")]
    Finish {
        /// Finish although etcd does not answer
        #[arg(long)]
        force: bool,
    },
}

/// Runs a command.
pub async fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let is_json = context.printer().format == Format::Json;
    if !is_json {
        context.require_simple_format()?;
    }
    let client = context.client()?;
    let order = |phase: &str, force, ignore_clients| {
        give(&client, OrderRequest { phase: phase.to_owned(), force, ignore_clients })
    };
    let response = match *command {
        Command::Status { skip_clients } => state(&client, !skip_clients).await,
        Command::Switch { ignore_clients, force } => order("leading", force, ignore_clients).await,
        Command::Back { force: false } => order("following", false, false).await,
        Command::Back { force: true } => return lift_fences(context, &client).await,
        Command::Finish { force } => order("finished", force, false).await,
    };
    let not_synod =
        || Failure::usage("this server is etcd or an older Synod; give the --endpoints of the new cluster");
    let json = response.map_err(|failure| if is_etcd(&failure) { not_synod() } else { failure })?.json;
    let state: Value = serde_json::from_str(&json).map_err(|error| Failure::internal(error.to_string()))?;
    let (rows, is_in_step) = describe(&state);
    let (mut printer, is_status) = (context.printer(), matches!(command, Command::Status { .. }));
    if is_json {
        printer.line(&json)?;
    }
    for (topic, text) in rows.iter().take(if is_status { usize::MAX } else { 1 }).filter(|_| !is_json) {
        printer.line(format_args!("{topic:12}{}", text.replace('\n', &format!("\n{:12}", ""))))?;
    }
    Ok(if is_in_step || !is_status { Exit::Fine } else { Exit::Bad })
}

fn is_etcd(failure: &Failure) -> bool {
    failure.message.as_ref().is_some_and(|message| message.contains(UNKNOWN_SERVICE))
}

async fn state(client: &Client, with_clients: bool) -> Result<StateResponse, Failure> {
    let ask = async |channel| MovingClient::new(channel).state(StateRequest { with_clients }).await;
    client.call_patiently(Repeat::Allowed, ask).await
}

async fn give(client: &Client, order: OrderRequest) -> Result<StateResponse, Failure> {
    let (began, ask) =
        (Instant::now(), async |channel| MovingClient::new(channel).order(order.clone()).await);
    let line = || format!("Waiting for the leader's checks, {} s", began.elapsed().as_secs());
    // An order names the phase that it wants, so it can be repeated.
    show_while(line, client.call_patiently(Repeat::Allowed, ask)).await.map_err(|mut failure| {
        if let Some(message) = failure.message.as_mut().filter(|_| failure.exit == Exit::Unreachable) {
            *message += "\nThe order may still be carried out; `synod move status` shows it";
        }
        failure
    })
}

async fn lift_fences(context: &Context, client: &Client) -> Result<Exit, Failure> {
    context.require_simple_format()?;
    match state(client, false).await {
        Err(failure) if is_etcd(&failure) => {}
        Err(failure) => return Err(failure),
        Ok(_) => {
            return Err(Failure::usage(
                "this server is Synod. Stop all its members, and give the --endpoints of etcd",
            ));
        }
    }
    let mut fences = call!(client, Allowed, maintenance.alarm(AlarmRequest::default())).await?.alarms;
    fences.retain(|alarm| is_fence(alarm.member_id));
    for &AlarmMember { member_id, alarm } in &fences {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        call!(client, Allowed, maintenance.alarm(request)).await?;
    }
    let lifted = words::counted(fences.len(), "fence");
    context
        .printer()
        .line(format_args!("Lifted {lifted}. Do not start Synod with its present data again"))?;
    Ok(Exit::Fine)
}

/// The rows of the status, and whether all is well.
fn describe(state: &Value) -> (Vec<(&str, String)>, bool) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let phase = text(&state["phase"]);
    let (meaning, follower) = match phase.as_str() {
        "idle" => ("no client is served until the copy begins, which needs etcd and all members", "Synod"),
        "copying" | "stale" => ("etcd leads, and Synod passes all requests on", "Synod"),
        "following" | "switching" => ("etcd leads", "Synod"),
        "finished" => {
            return (vec![("phase", "finished: Synod leads, and etcd can be stopped".to_owned())], true);
        }
        _ => ("Synod leads", "etcd"),
    };
    let mut rows = vec![("phase", format!("{phase}: {meaning}"))];
    rows.push((
        "lag",
        match state["behind"].as_u64() {
            Some(behind) => format!("{follower} is {} behind", words::counted(behind as usize, "revision")),
            None => format!("unknown: {}", text(&state["source_error"])),
        },
    ));
    rows.push((
        "hashes",
        match state["equal_seconds_ago"].as_u64().map(Duration::from_secs) {
            Some(age) => {
                format!("equal at revision {}, {} ago", state["equal_revision"], duration::format(age))
            }
            None => "not known to be equal".to_owned(),
        },
    ));
    if let Some(clients) = state["other_clients"].as_array() {
        let lines = clients.iter().map(text).collect::<Vec<_>>().join("\n");
        rows.push((
            "clients",
            if lines.is_empty() { "no other client of etcd was seen".to_owned() } else { lines },
        ));
    }
    rows.extend(
        state["order"].as_str().map(|phase| ("order", format!("the leader is preparing the phase {phase}"))),
    );
    let before_problems = rows.len();
    rows.extend(
        state["notes"].as_object().into_iter().flatten().map(|(topic, note)| (topic.as_str(), text(note))),
    );
    if state["is_current"] == false {
        rows.push(("member", "it has no leader, so all this may be out of date".to_owned()));
    }
    let is_in_step =
        rows.len() == before_problems && state["behind"].is_u64() && state["equal_revision"].is_u64();
    (rows, is_in_step)
}
