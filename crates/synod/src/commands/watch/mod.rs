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

use synod_server::proto::etcdserverpb::WatchCreateRequest;

use super::key_range::KeyRange;
use super::{Context, block_on};
use crate::failure::{Exit, Failure};
pub use session::Session;
use sink::Sink;

const EXAMPLES: &str = "\
Examples:
  synod watch greeting
  synod watch --prefix app/ --prev-kv
  synod watch --prefix app/ --rev 7      everything since revision 7
  synod watch greeting -- sh -c 'echo $ETCD_WATCH_VALUE'
  synod watch -i                         then lines: watch KEY, progress
";

#[derive(Debug, clap::Args)]
#[command(help_template = crate::cli::TEMPLATE, before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Read `watch KEY` and `progress` line by line from standard input
    #[arg(short, long)]
    interactive: bool,
}

/// The watched keys, also of a line of an interactive session.
#[derive(Debug, clap::Args)]
struct Target {
    /// The key [ETCDCTL_WATCH_KEY]
    key: Option<OsString>,
    /// The key after the last one of a range [ETCDCTL_WATCH_RANGE_END]
    range_end: Option<OsString>,
    /// All keys that begin with the key
    #[arg(long)]
    prefix: bool,
    /// The first revision to show; 0 for what comes after now
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    #[arg(allow_negative_numbers = true, value_name = "REVISION")]
    rev: i64,
    /// Show each key as it was before, too
    #[arg(long)]
    prev_kv: bool,
    /// Have the server say now and then how far the watch has come
    #[arg(long)]
    progress_notify: bool,
    /// Command to run for each event, which it finds in ETCD_WATCH_ variables
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub fn run(context: &Context, arguments: Arguments) -> Result<Exit, Failure> {
    let printer = context.printer();
    printer.require_no_table()?;
    let client = context.client()?;
    if arguments.interactive {
        let exit = block_on(interactive::run(client, printer))?;
        return match context.is_etcds_tool() {
            true => Err(Failure::usage("error reading watch request line: EOF")),
            false => Ok(exit),
        };
    }
    let mut session = Session::new(arguments.target.request()?);
    let mut sink = Sink::new(printer, arguments.target.command);
    block_on(session.run(&client, async |answer| sink.show(&answer).await))?;
    Err(Failure::refused("watch is canceled by the server"))
}

impl Arguments {
    pub fn is_interactive(&self) -> bool {
        self.interactive
    }
}

impl Target {
    fn request(&self) -> Result<WatchCreateRequest, Failure> {
        let or_variable = |given: &Option<OsString>, name: &str| {
            given.clone().or_else(|| std::env::var_os(name).filter(|value| !value.is_empty()))
        };
        let range_end = or_variable(&self.range_end, "ETCDCTL_WATCH_RANGE_END");
        let Some(key) = or_variable(&self.key, "ETCDCTL_WATCH_KEY") else {
            return Err(Failure::usage("bad number of arguments: expected a key"));
        };
        let range = KeyRange::from_arguments(key, range_end.as_deref(), self.prefix, false)
            .map_err(|_| Failure::usage("`range_end` and `--prefix` are mutually exclusive"))?;
        Ok(WatchCreateRequest {
            key: range.start,
            range_end: range.end,
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..WatchCreateRequest::default()
        })
    }
}
