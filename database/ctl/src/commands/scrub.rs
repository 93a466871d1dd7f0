//! `synod scrub`: makes members read all their files from the disk, and shows the damage.
//!
//! One scrub of a member is a *pass*. Its *findings* count all damage that it has met, and its
//! *problems* describe the damage that is not repaired, or why it could not read everything.

use synod_api::scrub::{PassRequest, PassResponse};
use synod_api::summary::SCRUBBING;
use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Exit, Failure};
use synod_client::json::{self, Object};
use synod_client::survey::unless_missing;
use synod_client::words::{counted, percent, size};
use synod_client::{self as client, Client, Repeat};

use super::endpoint::Missing;
use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod scrub
  synod scrub --cluster

The members read one after the other, as fast as their disks permit, and repair
what they can. The exit code is 0 if there was no damage, 1 if some is left or
the request is refused, 2 if all was repaired or some members were not
scrubbed, and 69 if no member responds.
";

/// The members to scrub.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Scrub all members of the cluster, instead of the endpoints
    #[arg(long)]
    cluster: bool,
}

/// Scrubs one member after the other. It continues after a failure.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let wants_json = context.wants_json()?;
    let mut members = Vec::from_iter(context.client()?.each());
    if arguments.cluster {
        members = block_on(all_members(context))?;
    }

    let mut printer = context.printer();
    let mut missing = Missing::default();
    let mut passes = Vec::new();
    // The exit code of the last failure, which is used if no member was scrubbed.
    let mut failed = Exit::Unreachable;
    for (name, member) in &members {
        match block_on(scrub(name, member)) {
            Ok(pass) => {
                let line = if wants_json { to_json(name, &pass) } else { describe(name, &pass) };
                printer.line(format_args!("{line}"))?;
                passes.push(pass);
            }
            Err(failure) => {
                failed = failure.exit;
                missing.note("scrub", name, failure);
            }
        }
    }
    Ok(if passes.is_empty() { failed } else { exit(&passes, members.len()) })
}

/// Makes a change of the members for `synod member`. The only voter of a cluster may refuse it
/// until its scrub has ended, so the change is repeated until then. The loop needs no pause,
/// because each attempt waits at that member for some seconds.
pub(super) async fn after_scrub<T>(change: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let mut progress = ProgressLine::new();
    loop {
        let result = change().await;
        let refusal = result.as_ref().err().and_then(|failure| failure.message.as_deref());
        if !refusal.is_some_and(|text| text.starts_with(SCRUBBING)) {
            progress.clear();
            return result;
        }
        if progress.is_due() {
            progress.show(&format!("Waiting for the scrub of the only voter: {:.0?}", progress.elapsed()));
        }
    }
}

/// One client for each member that has started, with the member's name.
async fn all_members(context: &Context) -> Result<Vec<(String, Client)>, Failure> {
    let options = context.client_options()?;
    let client = context.client()?;
    let linearizable = false;
    let mut members = client.members(linearizable).await?.members;
    members.retain(|member| !member.client_ur_ls.is_empty());
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let mut named = Vec::new();
    for member in members {
        let client = Client::with_endpoints(&options, &member.client_ur_ls)?;
        named.push((member.name, client));
    }
    Ok(named)
}

/// Begins a pass, and shows its progress until it ends.
pub async fn scrub(name: &str, member: &Client) -> Result<PassResponse, Failure> {
    let mut progress = ProgressLine::new();
    // 0 begins a new pass. Later requests have the number that the member gave it.
    let mut number = 0;
    let ended = loop {
        // The member holds each request for a second, unless the pass ends.
        let send = async |channel| unless_missing(client::scrub(channel).pass(PassRequest { number }).await);
        let pass = match member.call(Repeat::Allowed, send).await {
            Ok(Some(pass)) if pass.is_finished => break Ok(pass),
            Ok(Some(pass)) => pass,
            // The server has no such method.
            Ok(None) => break Err(Failure::refused("expected a member of Synod 0.1.5 or later")),
            Err(failure) => break Err(failure),
        };
        number = pass.number;
        if progress.is_due() {
            let share = percent(pass.read_bytes, pass.expected_bytes);
            progress
                .show(&format!("Scrubbing {name}: {share}%, {}", counted(pass.findings as usize, "finding")));
        }
    };
    progress.clear();
    ended
}

fn describe(name: &str, pass: &PassResponse) -> String {
    let read = format!("{name}: read {}", size(pass.read_bytes));
    let findings = counted(pass.findings as usize, "finding");
    match (pass.findings, &pass.problems[..]) {
        (0, []) => format!("{read}, and found no damage."),
        (_, []) => format!("{read}; {findings}, all repaired. Check the disk."),
        (_, problems) => format!("{read}; {findings}. Not repaired:\n  {}", problems.join("\n  ")),
    }
}

fn to_json(name: &str, pass: &PassResponse) -> String {
    Object::new()
        .text("member", name)
        .number_always("read_bytes", pass.read_bytes)
        .number_always("findings", pass.findings)
        .raw("problems", &json::list(pass.problems.iter().map(|problem| json::string(problem))))
        .finish()
}

/// The exit code after these `passes`, of which there should have been `wanted`.
fn exit(passes: &[PassResponse], wanted: usize) -> Exit {
    if passes.iter().any(|pass| !pass.problems.is_empty()) {
        Exit::Bad
    } else if passes.len() < wanted || passes.iter().any(|pass| pass.findings > 0) {
        Exit::Partial
    } else {
        Exit::Fine
    }
}
