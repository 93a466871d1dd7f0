//! The commands. Each public module has the arguments of one command, and runs it in a [`Context`].

pub mod alarm;
pub mod auth;
pub mod bench;
pub mod check;
pub mod compact;
pub mod defrag;
pub mod del;
pub mod downgrade;
pub mod elect;
pub mod endpoint;
pub mod get;
pub mod lease;
pub mod lock;
pub mod make_mirror;
pub mod member;
pub mod move_check;
pub mod move_leader;
pub mod moving;
pub mod put;
pub mod role;
pub mod scrub;
mod session;
pub mod shard;
pub mod snapshot;
pub mod status;
mod stopping;
pub mod top;
pub mod txn;
pub mod user;
pub mod watch;

use std::cell::OnceCell;
use std::pin::{Pin, pin};

use synod_cli_support::Failure;
use synod_client::{self as client, Client, dns};

use crate::cli::{GlobalOptions, Program};
use crate::format::{Format, Printer};

/// The global options, with a client and a printer made from them.
#[derive(Debug)]
pub struct Context {
    /// The flags and variables that all commands take.
    pub global: GlobalOptions,
    /// The name under which the program was started.
    pub program: Program,
    /// Cached, so that the user is prompted for a password only once.
    options: OnceCell<client::Options>,
}

impl Context {
    /// Nothing is read or looked up before a command needs it.
    pub fn new(global: GlobalOptions, program: Program) -> Self {
        Self { global, program, options: OnceCell::new() }
    }

    /// Whether the program was started under the name `etcdctl` or `etcdutl`.
    pub fn is_etcds_tool(&self) -> bool {
        self.program.is_etcds_tool()
    }

    /// A client for [`Self::client_options`]. It does not connect yet.
    pub fn client(&self) -> Result<Client, Failure> {
        Client::new(&self.client_options()?)
    }

    /// The options of the connection. The first call may prompt for a password, and query DNS.
    pub fn client_options(&self) -> Result<client::Options, Failure> {
        if let Some(options) = self.options.get() {
            return Ok(options.clone());
        }
        let mut options = self.global.client_options(self.program)?;
        // For these commands, `--insecure-discovery` is true by default.
        let is_insecure_by_default = true;
        if let Some(discovery) = self.global.discovery(is_insecure_by_default) {
            options = discovery.apply(options, &dns::Resolver::system())?;
        }
        Ok(self.options.get_or_init(|| options).clone())
    }

    /// A printer to standard output in the selected format.
    pub(crate) fn printer(&self) -> Printer<'static> {
        Printer::new(std::io::BufWriter::new(std::io::stdout()), self.global.write_out, self.global.style())
    }

    /// Refuses `-w` for a command that only prints text.
    pub fn require_simple_format(&self) -> Result<(), Failure> {
        match self.global.write_out {
            Format::Simple => Ok(()),
            other => Err(Failure::unsupported_format(&format!("{other:?}").to_lowercase())),
        }
    }

    /// Whether `-w json` is given, for a command that has no other formats.
    pub fn wants_json(&self) -> Result<bool, Failure> {
        if self.global.write_out == Format::Json {
            return Ok(true);
        }
        self.require_simple_format()?;
        Ok(false)
    }

    /// A printer for an answer that has no table. It refuses `-w table` before the request is sent.
    pub(crate) fn printer_without_table(&self) -> Result<Printer<'static>, Failure> {
        match self.global.write_out {
            Format::Table => Err(Failure::unsupported_format("table")),
            _ => Ok(self.printer()),
        }
    }
}

/// Runs the requests of a command on this thread. Background tasks, such as an unfinished read of
/// standard input, do not delay the exit.
pub fn block_on<T>(conversation: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let mut result = None;
    run_to_end(pin!(async { result = Some(conversation.await) }))?;
    result.expect("the future has ended")
}

/// This is not generic, so that the scheduler is compiled once instead of once for each command.
fn run_to_end(future: Pin<&mut dyn Future<Output = ()>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::internal(format!("the runtime cannot be started: {error}")))?;
    runtime.block_on(future);
    runtime.shutdown_background();
    Ok(())
}
