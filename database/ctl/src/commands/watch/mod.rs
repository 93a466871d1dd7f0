//! `synod watch`: prints changes of keys, from now or from a revision on.
//!
//! If the connection breaks, the next endpoint continues after the last printed event, so that no
//! change is lost or repeated.

mod interactive;
mod session;
mod sink;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use synod_api::etcdserverpb::WatchCreateRequest;
use synod_cli_support::{Exit, Failure};
use synod_client::Client;
use synod_client::moment::Moment;

use super::{Context, block_on};
use crate::key_range::KeyRange;
pub(crate) use session::Session;

const EXAMPLES: &str = "\
Examples:
  synod watch greeting
  synod watch --prefix app/ --prev-kv
  synod watch --prefix app/ --rev 7      all changes since revision 7
  synod watch greeting -- sh -c 'echo $ETCD_WATCH_VALUE'
  synod watch -i                         read commands from standard input
";

/// The keys to watch, and what to do with their events.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Read the commands `watch KEY` and `progress` from standard input, one per line
    #[arg(short, long)]
    interactive: bool,
}

/// The watched keys, also of a line of an interactive session.
#[derive(Debug, clap::Args)]
struct Target {
    /// The key to watch [env: ETCDCTL_WATCH_KEY]
    key: Option<OsString>,
    /// The end of a range of keys. The end itself is not included [env: ETCDCTL_WATCH_RANGE_END]
    range_end: Option<OsString>,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Start at this revision or time. 0 shows only future changes
    #[arg(long, default_value = "0", allow_negative_numbers = true, value_name = "REVISION")]
    rev: Moment,
    /// Also print the previous value of each key
    #[arg(long)]
    prev_kv: bool,
    /// Print the current revision periodically while nothing changes
    #[arg(long)]
    progress_notify: bool,
    /// A command to run for each change. It gets the change in ETCD_WATCH_* variables
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Watches until the process ends or the server cancels the watch.
pub fn run(context: &Context, arguments: Arguments) -> Result<Exit, Failure> {
    let mut printer = context.printer_without_table()?;
    let client = context.client()?;
    if arguments.interactive {
        let exit = block_on(interactive::run(client, printer))?;
        // etcdctl treats the end of its input as an error.
        let end = Failure::usage("error reading watch request line: EOF");
        return if context.is_etcds_tool() { Err(end) } else { Ok(exit) };
    }
    let request = block_on(arguments.target.request(&client))?;
    let mut session = Session::new(request);
    block_on(session.run(&client, async |answer| {
        sink::show(&mut printer, &answer)?;
        sink::run_for_each(&arguments.target.command, &answer).await
    }))?;
    Err(Failure::refused("watch is canceled by the server"))
}

impl Arguments {
    /// Whether standard input says what to watch.
    pub fn is_interactive(&self) -> bool {
        self.interactive
    }
}

impl Target {
    async fn request(&self, client: &Client) -> Result<WatchCreateRequest, Failure> {
        let or_variable = |given: &Option<OsString>, name: &str| {
            given.clone().or_else(|| std::env::var_os(name).filter(|value| !value.is_empty()))
        };
        let range_end = or_variable(&self.range_end, "ETCDCTL_WATCH_RANGE_END");
        let Some(key) = or_variable(&self.key, "ETCDCTL_WATCH_KEY") else {
            return Err(Failure::usage("bad number of arguments: expected a key"));
        };
        let from_key = false;
        let range = KeyRange::from_arguments(key, range_end.as_deref(), self.prefix, from_key)
            .map_err(|_| Failure::usage("`range_end` and `--prefix` are mutually exclusive"))?;
        Ok(WatchCreateRequest {
            key: range.start,
            range_end: range.end,
            start_revision: self.rev.first_revision(client).await?,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..WatchCreateRequest::default()
        })
    }
}
