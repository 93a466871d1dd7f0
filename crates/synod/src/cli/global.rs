//! The flags that all commands take. Each also has a variable: `ETCDCTL_DIAL_TIMEOUT` for
//! `--dial-timeout`.

use std::path::PathBuf;
use std::time::Duration;

use super::{Program, parse_switch};
use crate::client::{self, Discovery};
use crate::commands::password;
use crate::failure::Failure;
use crate::format::{Format, Style};
use crate::go_syntax::duration;

/// etcd's servers disconnect clients that ping more often. Go's clients raise shorter times to it
/// too.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);
/// The default of gRPC, which Go's clients take for a timeout of zero.
const KEEPALIVE_TIMEOUT_OF_ZERO: Duration = Duration::from_secs(20);

/// Options of every command that connects to a cluster. In clap they share one namespace with the
/// options of the commands, so `key`, which is also the name of an argument, has a prefix here.
/// The ids of discovery are those of the same flags of `serve`, which replace them in its manual.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct GlobalOptions {
    /// Endpoints, tried in turn [127.0.0.1:2379]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    #[arg(value_delimiter = ',', default_value = "127.0.0.1:2379", hide_default_value = true)]
    endpoints: Vec<String>,
    /// Take the endpoints from the SRV records of this domain
    #[arg(
        id = "discovery-srv",
        short = 'd',
        long,
        global = true,
        value_name = "DOMAIN",
        hide_short_help = true
    )]
    discovery_srv: Option<String>,
    /// Suffix of the service in these records
    #[arg(id = "discovery-srv-name", long, global = true, value_name = "NAME", hide_short_help = true)]
    discovery_srv_name: Option<String>,
    /// =false: accept only endpoints with a certificate for that domain [true;
    /// false for the gateway]
    #[arg(long, global = true, value_parser = parse_switch, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_name = "BOOL", hide_short_help = true)]
    insecure_discovery: Option<bool>,
    /// Authorities of the servers' certificates (PEM)
    #[arg(id = "client-cacert", long = "cacert", global = true)]
    #[arg(value_name = "FILE", hide_short_help = true)]
    cacert: Option<PathBuf>,
    /// Certificate to show to servers (PEM)
    #[arg(id = "client-cert", long = "cert", global = true)]
    #[arg(value_name = "FILE", hide_short_help = true)]
    cert: Option<PathBuf>,
    /// Private key of --cert (PEM)
    #[arg(id = "client-key", long = "key", global = true)]
    #[arg(value_name = "FILE", hide_short_help = true)]
    key: Option<PathBuf>,
    /// User, as NAME or NAME:PASSWORD; without a password it is asked for
    #[arg(long, global = true, value_name = "NAME[:PASSWORD]")]
    #[arg(hide_short_help = true)]
    user: Option<String>,
    /// Password of --user, which is then the name alone
    #[arg(long, global = true, value_name = "PASSWORD")]
    #[arg(hide_short_help = true)]
    password: Option<String>,
    /// Accept every certificate of a server: for tests only
    #[arg(long, global = true, hide_short_help = true)]
    insecure_skip_tls_verify: bool,
    /// =false: use TLS also without certificates [true]
    #[arg(long, global = true, value_parser = parse_switch)]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true", hide_default_value = true)]
    #[arg(value_name = "BOOL", hide_short_help = true)]
    insecure_transport: bool,
    /// Longest wait for a connection; 0 for as long as --command-timeout [2s]
    #[arg(long, global = true, value_parser = duration::parse)]
    #[arg(default_value = "2s", hide_default_value = true)]
    #[arg(value_name = "TIME", hide_short_help = true)]
    dial_timeout: Duration,
    /// Longest wait for an answer [5s]
    #[arg(long, global = true, value_parser = duration::parse)]
    #[arg(value_name = "TIME", hide_short_help = true)]
    command_timeout: Option<Duration>,
    /// Time between two questions whether the server lives, at least 10s [10s]
    #[arg(long, global = true, value_parser = duration::parse)]
    #[arg(default_value = "10s", hide_default_value = true)]
    #[arg(value_name = "TIME", hide_short_help = true)]
    keepalive_time: Duration,
    /// Longest wait for the answer to that [6s]
    #[arg(long, global = true, value_parser = duration::parse)]
    #[arg(default_value = "6s", hide_default_value = true)]
    #[arg(value_name = "TIME", hide_short_help = true)]
    keepalive_timeout: Duration,
    /// Say on standard error what the connection does
    #[arg(long, global = true, help_heading = "Output", hide_short_help = true)]
    debug: bool,
    /// Form of the answer: simple, json, fields, table or protobuf [simple]
    #[arg(short = 'w', long, global = true, value_name = "FORM")]
    #[arg(value_enum, default_value = "simple", hide_default_value = true, hide_possible_values = true)]
    #[arg(help_heading = "Output")]
    write_out: Format,
    /// Show keys and values byte by byte, as \x6b\x65\x79
    #[arg(long, global = true)]
    #[arg(help_heading = "Output", hide_short_help = true)]
    hex: bool,
}

impl GlobalOptions {
    /// The options, with the user's password if it has to be asked for, and before
    /// [`Self::discovery`].
    pub fn client_options(&self, program: Program) -> Result<client::Options, Failure> {
        let user = password::user(self.user.as_deref(), self.password.as_deref(), "Password: ")?;
        let is_etcdctl = program.is_etcds_tool();
        // etcdctl connects in the background, unless it has to log in first.
        let has_dial_timeout = !self.dial_timeout.is_zero() && (user.is_some() || !is_etcdctl);
        Ok(client::Options {
            user,
            endpoints: self.endpoints.clone(),
            authorities: self.cacert.clone(),
            certificate: self.cert.clone(),
            private_key: self.key.clone(),
            server_name: None,
            insecure_transport: self.insecure_transport,
            skip_verification: self.insecure_skip_tls_verify,
            waits_for_server: is_etcdctl,
            dial_timeout: match has_dial_timeout {
                true => self.dial_timeout,
                false => self.command_timeout.unwrap_or(client::COMMAND_TIMEOUT),
            },
            command_timeout: self.command_timeout,
            keepalive_time: self.keepalive_time.max(KEEPALIVE_TIME_MIN),
            keepalive_timeout: match self.keepalive_timeout {
                Duration::ZERO => KEEPALIVE_TIMEOUT_OF_ZERO,
                timeout => timeout,
            },
        })
    }

    /// Where to look for the endpoints, if a domain is given. The default of `--insecure-discovery`
    /// depends on the command.
    pub fn discovery(&self, is_insecure_by_default: bool) -> Option<Discovery<'_>> {
        Some(Discovery {
            domain: self.discovery_srv.as_deref().filter(|domain| !domain.is_empty())?,
            name: self.discovery_srv_name.as_deref().unwrap_or_default(),
            is_insecure: self.insecure_discovery.unwrap_or(is_insecure_by_default),
        })
    }

    pub fn has_user(&self) -> bool {
        self.user.as_ref().is_some_and(|user| !user.is_empty())
    }

    pub fn debug(&self) -> bool {
        self.debug
    }

    pub fn format(&self) -> Format {
        self.write_out
    }

    pub fn style(&self) -> Style {
        Style { is_hexadecimal: self.hex, values_only: false }
    }
}
