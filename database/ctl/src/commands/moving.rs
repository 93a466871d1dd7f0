//! The commands of `synod move` for a cluster that follows a running etcd, and for a standby.
//!
//! The commands only give *orders* and print the state; the leader of the cluster does the work. An
//! order names the phase that is wanted: `leading` for a switch, `following` for the way back, or
//! `finished`. The state is a JSON document (`docs/operate/live-move.md`).
//!
//! `fence` and `back --force` are given the endpoints of the other cluster, the source. etcd takes
//! no orders, so there they raise and clear the alarm that is its fence.

use std::time::{Duration, Instant};

use serde_json::Value;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use synod_api::moving::moving_client::MovingClient;
use synod_api::moving::{OrderRequest, StateRequest, StateResponse};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::format_time;
use synod_client::{Client, Repeat, call, words};
use synod_database::moving::orders::{FENCE, REHEARSAL};
use synod_database::moving::{FENCE_BY_HAND, is_fence};

use super::Context;
use super::shard::confirm;
use crate::format::Format;

/// What etcd answers to Synod's own service.
const UNKNOWN_SERVICE: &str = "unknown service";
/// What Synod 0.1.4 answers to an order that it does not know, without a move and with one.
const UNKNOWN_ORDER: [&str; 2] = ["this cluster follows no etcd", "expected the phase"];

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
    /// Let the new cluster or the standby lead. The other one stays up to date, for a way back
    #[command(before_help = "Example:\n  synod move switch\n")]
    Switch {
        /// Switch although other clients use etcd. Synod will not see their changes
        #[arg(long)]
        ignore_clients: bool,
        /// Switch without etcd or the primary, because it is lost. Its last changes may be missing
        #[arg(long)]
        force: bool,
        /// Only make the checks, with the comparison of hashes. The exit code is 1 for an obstacle
        #[arg(long)]
        dry_run: bool,
    },
    /// Let etcd or the primary lead again, with all changes since the switch
    #[command(
        before_help = "Examples:\n  synod move back\n  synod move back --force --endpoints 10.0.0.1:12379\n"
    )]
    Back {
        /// Only lift the fence at the --endpoints of etcd or of the primary. Stop the cluster that
        /// follows it for good first; a primary refuses while its standby feeds it
        #[arg(long)]
        force: bool,
    },
    /// End the move: etcd or the primary is fenced and can be stopped
    #[command(before_help = "Example:\n  synod move finish\n")]
    Finish {
        /// Finish although that cluster does not answer
        #[arg(long)]
        force: bool,
    },
    /// Stop all changes at an etcd or a primary that has come back after a forced switch
    #[command(
        before_help = "Example:\n  synod move fence --endpoints old-1:2379\n\n`synod move back --force` lifts the fence.\n"
    )]
    Fence {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Only show which cluster would be fenced
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs a command.
pub async fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    if context.printer().format != Format::Json {
        context.require_simple_format()?;
    }
    let client = context.client()?;
    let response = match *command {
        Command::Status { skip_clients } => state(&client, !skip_clients).await,
        Command::Switch { ignore_clients, force, dry_run } => {
            let phase = if dry_run { REHEARSAL } else { "leading" };
            give(&client, OrderRequest { phase: phase.to_owned(), force, ignore_clients }).await
        }
        Command::Back { force: false } => give(&client, order_for("following")).await,
        Command::Back { force: true } => return force_back(context, command, &client).await,
        Command::Finish { force } => give(&client, OrderRequest { force, ..order_for("finished") }).await,
        Command::Fence { yes, dry_run } => {
            name_cluster(&client).await?;
            if dry_run {
                return Ok(Exit::Fine);
            }
            if !yes {
                confirm()?;
            }
            return fence_by_hand(context, command, &client).await;
        }
    };
    report(context, command, response)
}

/// The order for a phase, without any option.
fn order_for(phase: &str) -> OrderRequest {
    OrderRequest { phase: phase.to_owned(), force: false, ignore_clients: false }
}

/// Runs `back --force`, which lifts the fence of an etcd or a primary.
async fn force_back(context: &Context, command: &Command, client: &Client) -> Result<Exit, Failure> {
    let with_clients = false;
    let present = match state(client, with_clients).await {
        Ok(response) => parse(&response.json)?,
        Err(failure) if is_etcd(&failure) => return lift_fences(context, client).await,
        Err(failure) => return Err(failure),
    };
    // Only a primary is in these phases: while it is fenced, and after it has been.
    if !matches!(present["phase"].as_str(), Some("fenced" | "primary")) {
        return Err(Failure::usage(
            "this cluster follows another one. Stop all its members, and give the --endpoints of that one",
        ));
    }
    let response = give(client, OrderRequest { force: true, ..order_for("following") }).await;
    report(context, command, response)
}

/// Fences a primary by an order, or etcd by its alarm.
async fn fence_by_hand(context: &Context, command: &Command, client: &Client) -> Result<Exit, Failure> {
    match give(client, order_for(FENCE)).await {
        Err(failure) if is_etcd(&failure) => fence_etcd(context, client).await,
        Err(failure) if UNKNOWN_ORDER.iter().any(|words| says(&failure, words)) => {
            Err(Failure::refused("a fence by hand needs Synod 0.1.5; stop that cluster instead"))
        }
        response => report(context, command, response),
    }
}

/// Prints the state in a response, or returns its failure.
fn report(
    context: &Context,
    command: &Command,
    response: Result<StateResponse, Failure>,
) -> Result<Exit, Failure> {
    match response {
        Ok(response) => print_state(context, command, &response.json),
        Err(failure) if is_etcd(&failure) => Err(Failure::usage(
            "this server is etcd or an older Synod; give the --endpoints of the new cluster",
        )),
        Err(failure) => Err(failure),
    }
}

/// Prints the state that a command has led to. Only `status` shows all rows.
fn print_state(context: &Context, command: &Command, json: &str) -> Result<Exit, Failure> {
    let state = parse(json)?;
    let (mut rows, is_in_step) = describe(&state);
    let mut printer = context.printer();
    let is_status = matches!(command, Command::Status { .. });
    let is_json = printer.format == Format::Json;
    if is_json {
        printer.line(json)?;
    }
    if matches!(command, Command::Switch { dry_run: true, .. }) {
        rows.push(("dry run", "all checks have passed, and nothing was switched".to_owned()));
    }
    if matches!(command, Command::Finish { force: true }) {
        rows.push(("fence", advice_on_fence(state["is_standby"] == true).to_owned()));
    }

    let is_shown =
        |topic: &str| !is_json && (is_status || matches!(topic, "phase" | "forced" | "fence" | "dry run"));
    for (topic, text) in rows.iter().filter(|(topic, _)| is_shown(topic)) {
        let indented = text.replace('\n', &format!("\n{:12}", ""));
        printer.line(format_args!("{topic:12}{indented}"))?;
    }
    Ok(if is_in_step || !is_status { Exit::Fine } else { Exit::Bad })
}

fn advice_on_fence(is_standby: bool) -> &'static str {
    if is_standby {
        "the primary may not be fenced, and would take changes if it came back\n\
         This cluster fences it then, unless it was restored, but only while its members have --follow\n\
         Otherwise run `synod move fence` with its --endpoints"
    } else {
        "etcd may not be fenced, and would take changes if it came back\n\
         Make sure that it stays down, or run `synod move fence` with its --endpoints"
    }
}

fn parse(json: &str) -> Result<Value, Failure> {
    serde_json::from_str(json).map_err(|error| Failure::internal(error.to_string()))
}

/// Whether the server lacks the service for moves, as etcd and older versions of Synod do.
fn is_etcd(failure: &Failure) -> bool {
    says(failure, UNKNOWN_SERVICE)
}

fn says(failure: &Failure, words: &str) -> bool {
    failure.message.as_ref().is_some_and(|message| message.contains(words))
}

/// Reads the state of the move. With `with_clients`, the member also looks for other clients of
/// etcd.
async fn state(client: &Client, with_clients: bool) -> Result<StateResponse, Failure> {
    let ask = async |channel| MovingClient::new(channel).state(StateRequest { with_clients }).await;
    client.call_patiently(Repeat::Allowed, ask).await
}

/// Gives an order, and waits until it has succeeded or is refused.
async fn give(client: &Client, order: OrderRequest) -> Result<StateResponse, Failure> {
    let began = Instant::now();
    let ask = async |channel| MovingClient::new(channel).order(order.clone()).await;
    let line = || format!("Waiting for the leader's checks, {} s", began.elapsed().as_secs());
    // An order names the phase that it wants, so it can be repeated.
    show_while(line, client.call_patiently(Repeat::Allowed, ask)).await.map_err(|mut failure| {
        if failure.exit == Exit::Unreachable
            && let Some(message) = &mut failure.message
        {
            *message += "\nThe order may still be carried out; `synod move status` shows it";
        }
        failure
    })
}

/// Tells the user which cluster the endpoints lead to, because a fence at the wrong `--endpoints`
/// would stop the cluster that leads.
async fn name_cluster(client: &Client) -> Result<(), Failure> {
    let header = client.status().await?.header.unwrap_or_default();
    note!(
        "The fence stops all changes of cluster {:x}, which is at revision {}.",
        header.cluster_id,
        header.revision
    );
    Ok(())
}

/// Fences etcd with the alarm `CORRUPT`, for a made-up member id that marks an operator's fence.
async fn fence_etcd(context: &Context, client: &Client) -> Result<Exit, Failure> {
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: FENCE_BY_HAND,
        alarm: AlarmType::Corrupt.into(),
    };
    call!(client, Allowed, maintenance.alarm(request)).await?;
    let mut printer = context.printer();
    printer.line(match printer.format {
        Format::Json => r#"{"phase":"fenced"}"#,
        _ => "phase       fenced: etcd has the alarm CORRUPT, and refuses all changes",
    })?;
    Ok(Exit::Fine)
}

/// Clears those alarms of etcd whose member ids mark them as fences.
async fn lift_fences(context: &Context, client: &Client) -> Result<Exit, Failure> {
    context.require_simple_format()?;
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

/// The rows of the status, each as a topic and a text, and whether all is well.
fn describe(state: &Value) -> (Vec<(&str, String)>, bool) {
    let phase = text_of(&state["phase"]);
    let clusters = Clusters::of(state);
    let mut rows = vec![("phase", format!("{phase}: {}", clusters.meaning_of(&phase)))];
    if let Some(revision) = state["forced_after_revision"].as_u64() {
        let since =
            complete_time(state).map(|time| format!(", which were made since {time},")).unwrap_or_default();
        let text = format!(
            "changes after revision {revision}{since} may be missing\n\
             All earlier revisions are compacted, so clients fill their caches again"
        );
        rows.push(("forced", text));
    }
    let notes =
        state["notes"].as_object().into_iter().flatten().map(|(topic, note)| (topic.as_str(), text_of(note)));
    let Some(follower) = clusters.follower_in(&phase) else {
        rows.extend(notes);
        return (rows, true);
    };
    add_progress(&mut rows, state, &clusters, follower);

    // Every row from here on reports a problem.
    let before_problems = rows.len();
    rows.extend(notes);
    if state["is_current"] == false {
        rows.push(("member", "it has no leader, so all this may be out of date".to_owned()));
    }
    let has_problems = rows.len() > before_problems;
    // Synod 0.1.4 does not send `is_in_step`. There it is enough that the hashes were found equal.
    let is_sound = state["is_in_step"].as_bool().unwrap_or(state["equal_revision"].is_u64());
    let is_lag_known = state["behind"].is_u64();
    (rows, is_sound && !has_problems && is_lag_known)
}

/// The two clusters of a move, as the texts call them.
struct Clusters {
    is_standby: bool,
    own: &'static str,
    source: &'static str,
}

impl Clusters {
    fn of(state: &Value) -> Clusters {
        let is_standby = state["is_standby"] == true;
        let (own, source) = if is_standby { ("the standby", "the primary") } else { ("Synod", "etcd") };
        Clusters { is_standby, own, source }
    }

    /// A phase in words.
    fn meaning_of(&self, phase: &str) -> String {
        let Clusters { is_standby, own, source } = *self;
        match phase {
            "idle" => {
                format!("no client is served until the copy begins, which needs {source} and all members")
            }
            "copying" | "stale" if is_standby => format!("{source} leads, and answers all reads"),
            "copying" | "stale" => "etcd leads, and Synod passes all requests on".to_owned(),
            "following" | "switching" if is_standby => {
                format!("{source} leads, and changes are refused here")
            }
            "following" | "switching" => "etcd leads".to_owned(),
            "finished" => format!("{own} leads, and {source} can be stopped"),
            "fenced" => {
                "another cluster leads, and this one serves only serializable reads and watches".to_owned()
            }
            "primary" => "this cluster leads".to_owned(),
            _ => format!("{own} leads"),
        }
    }

    /// The cluster that repeats the other's changes in a phase; `None` if neither does.
    fn follower_in(&self, phase: &str) -> Option<&'static str> {
        match phase {
            "idle" | "copying" | "stale" | "following" | "switching" => Some(self.own),
            "finished" | "fenced" | "primary" => None,
            _ => Some(self.source),
        }
    }
}

/// Adds the rows that show how far the `follower` is, and what concerns the next switch.
fn add_progress(rows: &mut Vec<(&str, String)>, state: &Value, clusters: &Clusters, follower: &str) {
    let lag = match state["behind"].as_u64() {
        Some(behind) => format!("{follower} is {} behind", words::counted(behind as usize, "revision")),
        None => format!("unknown: {}", text_of(&state["source_error"])),
    };
    rows.push(("lag", lag));
    if follower == clusters.own
        && let Some(time) = complete_time(state)
        && let Some(lag) = state["lag_seconds"].as_f64()
    {
        rows.push(("complete", format!("it had all changes up to {time} at most {lag:.2} s later")));
    }
    rows.push(("hashes", describe_hashes(state)));
    if let Some(clients) = state["other_clients"].as_array() {
        let lines = clients.iter().map(text_of).collect::<Vec<_>>().join("\n");
        let clients = if lines.is_empty() { "no other client of etcd was seen".to_owned() } else { lines };
        rows.push(("clients", clients));
    }
    if let Some(phase) = state["order"].as_str() {
        rows.push(("order", format!("the leader is preparing the phase {phase}")));
    }
    if let Some(revision) = state["last_copy_revision"].as_u64() {
        let source = clusters.source;
        let text = format!(
            "the whole copy of revision {revision} is kept\n\
             If {source} is lost for good, `synod move switch --force` leads with it"
        );
        rows.push(("last copy", text));
    }
}

/// The last time up to which a standby is known to have had all changes of its primary.
fn complete_time(state: &Value) -> Option<String> {
    state["complete_timestamp_seconds"].as_u64().map(|at| format_time(at * 1_000))
}

/// The string in a field of the state; empty if there is none.
fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn describe_hashes(state: &Value) -> String {
    let Some(seconds) = state["equal_seconds_ago"].as_u64() else {
        return "not known to be equal".to_owned();
    };
    let age = duration::format(Duration::from_secs(seconds));
    format!("equal at revision {}, {age} ago", state["equal_revision"])
}
