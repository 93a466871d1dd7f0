//! Prints the responses of a watch, and runs a command for each event.

use synod_api::etcdserverpb::WatchResponse;
use synod_api::mvccpb::Event;
use synod_cli_support::go_syntax::string_literal::quote;
use synod_cli_support::{Failure, note};
use tokio::process::Command;

use crate::format::Printer;
use crate::format::keys::{event_type, is_progress};

/// Prints a response, and on standard error why the watch was canceled.
pub fn show(printer: &mut Printer<'_>, answer: &WatchResponse) -> Result<(), Failure> {
    if answer.canceled {
        let reason = match answer.compact_revision {
            0 => answer.cancel_reason.as_str(),
            _ => "etcdserver: mvcc: required revision has been compacted",
        };
        note!("watch was canceled ({reason})");
    }
    if is_progress(answer) {
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        printer.line(format_args!("progress notify: {revision}"))?;
    }
    printer.print(answer)
}

/// Runs a command for each event, one after the other.
pub async fn run_for_each(command: &[String], answer: &WatchResponse) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let revision = answer.header.as_ref().map_or(0, |header| header.revision);
    for event in &answer.events {
        let mut process = Command::new(program);
        process.args(arguments).envs(variables(revision, event));
        let problem = match process.status().await {
            Ok(status) if status.success() => continue,
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        return Err(Failure::refused(format!("command {command:?} error ({problem})")));
    }
    Ok(())
}

/// The environment for the command. All values but the revision are in quotes, with Go's escapes.
fn variables(revision: i64, event: &Event) -> [(&'static str, String); 4] {
    let kv = event.kv.clone().unwrap_or_default();
    [
        ("ETCD_WATCH_REVISION", revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", format!("\"{}\"", event_type(event))),
        ("ETCD_WATCH_KEY", quote(&kv.key)),
        ("ETCD_WATCH_VALUE", quote(&kv.value)),
    ]
}
