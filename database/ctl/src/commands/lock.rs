//! `synod lock`: holds a lock until it is interrupted, or while a command runs.
//!
//! The lock is a key that is attached to the lease of a `Session`. That lease is renewed only
//! while `session.lost()` is polled, so each long wait here polls it too.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use synod_api::etcdserverpb::RangeRequest;
use synod_api::v3lockpb::lock_client::LockClient;
use synod_api::v3lockpb::{LockRequest, LockResponse};
use synod_cli_support::{Exit, Failure, Signals, note};
use synod_client::{Client, Repeat, call};
use tokio::process::Command;

use super::session::{Session, interrupted};
use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod lock backup                      hold the lock until Ctrl-C
  synod lock backup ./backup.sh --full   hold it while the command runs
";

/// The server's error when the key of a waiting request is gone.
const LOST_PLACE: &str = "mutex: session is expired";
/// Pause before another attempt to join the queue.
const PAUSE: Duration = Duration::from_millis(200);

/// A lock, the time to live of its lease, and the command that it protects.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The name of the lock
    name: String,
    /// A command to run under the lock. It gets the lock's key and revision in ETCD_LOCK_KEY and
    /// ETCD_LOCK_REV. Synod exits with the exit code of the command
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
    /// If this process dies, the lock is released after this many seconds. 0 means 60
    #[arg(long, default_value_t = 10, value_name = "SECONDS")]
    ttl: i64,
}

/// Waits for the lock, holds it, and revokes its lease at the end.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    // Without a command the lock's key is printed, for which `-w table` is refused.
    if arguments.command.is_empty() {
        context.printer_without_table()?;
    }
    let client = context.client()?;
    block_on(async {
        let mut session = Session::open(&client, arguments.ttl).await?;
        // Without a session there is nothing to release, so the handlers come after it.
        let mut signals = Signals::listen()?;
        let result = hold(context, &client, arguments, &mut session, &mut signals).await;
        session.close().await;
        result
    })
}

/// Takes the lock, and holds it until the command ends, or without a command until a signal.
async fn hold(
    context: &Context,
    client: &Client,
    arguments: &Arguments,
    session: &mut Session<'_>,
    signals: &mut Signals,
) -> Result<Exit, Failure> {
    let locked = tokio::select! {
        locked = lock(client, &arguments.name, session.lease) => locked?,
        () = session.lost() => return Err(Failure::refused("session expired")),
        () = signals.next() => return Err(interrupted()),
    };
    if let Some((program, words)) = arguments.command.split_first() {
        return run_command(program, words, &locked, session).await;
    }
    let request = RangeRequest { key: locked.key, ..RangeRequest::default() };
    let found = call!(client, Allowed, kv.range(request)).await?;
    if found.kvs.is_empty() {
        return Err(Failure::refused("lock lost on init"));
    }
    context.printer().print(&found)?;
    tokio::select! {
        () = signals.next() => Ok(Exit::Fine),
        () = session.lost() => Err(Failure::refused("session expired")),
    }
}

/// Waits for the lock. If the connection breaks, the request goes to another member. The first
/// member may then delete the key that both requests share, so a third request is needed.
async fn lock(client: &Client, name: &str, lease: i64) -> Result<LockResponse, Failure> {
    let request = LockRequest { name: name.to_owned().into(), lease };
    let send = async |channel| LockClient::new(channel).lock(request.clone()).await;
    loop {
        match client.call_endlessly(Repeat::Allowed, &send).await {
            Err(Failure { message: Some(message), .. }) if message == LOST_PLACE => {
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// Runs the command to its end, even if the lock is lost: only its author knows what to do then.
async fn run_command(
    program: &str,
    words: &[String],
    locked: &LockResponse,
    session: &mut Session<'_>,
) -> Result<Exit, Failure> {
    let revision = locked.header.map_or(0, |header| header.revision);
    let mut command = Command::new(program);
    command.args(words).stdin(Stdio::null());
    command.env("ETCD_LOCK_KEY", OsStr::from_bytes(&locked.key));
    command.env("ETCD_LOCK_REV", revision.to_string());
    let failed = |error: std::io::Error| Failure::refused(format!("exec: {program:?}: {error}"));
    let mut running = command.spawn().map_err(failed)?;
    let status = tokio::select! {
        status = running.wait() => status,
        () = session.lost() => {
            note!("The session has expired, so the lock is lost, but the command is still running");
            running.wait().await
        }
    };
    exit(status.map_err(failed)?)
}

/// Like etcdctl, this uses 255 for a command that a signal has ended.
fn exit(status: ExitStatus) -> Result<Exit, Failure> {
    let (code, message) = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(Exit::Fine),
        (Some(code), _) => (u8::try_from(code).unwrap_or(u8::MAX), format!("exit status {code}")),
        (None, signal) => (u8::MAX, format!("signal: {}", signal.unwrap_or_default())),
    };
    Err(Failure { exit: Exit::OfCommand(code), message: Some(message) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_is_the_commands() {
        let code = |raw| match exit(ExitStatus::from_raw(raw)) {
            Ok(exit) => exit.code(),
            Err(failure) => failure.exit.code(),
        };
        assert_eq!([0, 3 << 8, 255 << 8, 9].map(code), [0, 3, 255, 255]);
    }
}
