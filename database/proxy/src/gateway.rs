//! `synod gateway`: passes connections on to the members, as `etcd gateway` does.
//!
//! It gives clients one address for all members. It does not read the traffic, so TLS is between
//! the client and the member.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Subcommand;
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, Signals, note};
use synod_client::dns;
use synod_ctl::{Context, block_on};
use synod_startup::serving::{notify, raise_file_limit};

use super::forwarding::{Members, accept_each, discover};

const EXAMPLES: &str = "\
Example:
  synod gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  etcdctl --endpoints 127.0.0.1:23790 get greeting
";

/// As in etcd, the only command is `start`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Forward TCP connections to the members, so that clients need only one address
    #[command(before_help = EXAMPLES)]
    Start(Arguments),
}

/// The gateway's own flags. Those for the members are global flags.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// How long to prefer other members after one was unreachable
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "1m")]
    retry_delay: Duration,
    /// CA certificates for verifying the members that --discovery-srv finds (PEM)
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<String>,
}

/// Passes connections on until the process ends.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let Command::Start(arguments) = command;
    let mut options = context.global.client_options(context.program)?;
    raise_file_limit();
    block_on(async {
        let is_insecure_by_default = false;
        if let Some(discovery) = context.global.discovery(is_insecure_by_default) {
            if let Some(path) = &arguments.trusted_ca_file
                && !path.is_empty()
            {
                options.authorities = Some(PathBuf::from(path));
            }
            options.endpoints = discover(discovery, &options, &dns::Resolver::system()).await?;
        }
        let members = Arc::new(Members::new(&options, arguments.retry_delay)?);
        let address = &arguments.listen_addr;
        let listener = members.listen("--listen-addr", address)?;

        let mut signals = Signals::listen()?;
        note!("ready to proxy client requests at {address} to {}", members.names().join(", "));
        notify::tell(notify::READY);
        tokio::select! {
            never = accept_each(listener, |program| Arc::clone(&members).pass_on(program)) => never,
            () = signals.next() => Ok(Exit::Fine),
        }
    })
}
