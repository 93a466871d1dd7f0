//! The flags that all commands take. Each also has a variable: `ETCDCTL_DIAL_TIMEOUT` for
//! `--dial-timeout`.

use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::Failure;
use synod_cli_support::go_syntax::{duration, parse_bool};
use synod_client::{self as client, Discovery};

use super::go_flags::parse_switch;
use super::password;
use super::program::Program;
use crate::format::{Columns, Format, Style};

const ENDPOINT: &str = "127.0.0.1:2379";
/// The shortest interval between pings. etcd's servers disconnect clients that ping more often, and
/// Go's clients raise shorter intervals to this one too.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);
/// The default of gRPC, which Go's clients take for a timeout of zero.
const KEEPALIVE_TIMEOUT_OF_ZERO: Duration = Duration::from_secs(20);

/// The commands that connect to no cluster, and whether they have a use for the output flags.
const LOCAL_COMMANDS: [(&str, bool); 13] = [
    ("ntp", false),
    ("available", false),
    ("lab", false),
    ("node", false),
    ("dev", false),
    ("completions", false),
    ("man", false),
    ("version", false),
    ("check", false),
    ("salvage", false),
    ("hashkv", true),
    ("snapshot restore", true),
    ("snapshot status", true),
];

/// Hides the global flags that have no effect on the command `name`, such as `lab run`, from its
/// help. They are still accepted.
pub fn hide_unused(command: clap::Command, name: &str) -> clap::Command {
    // Whether `name` is the command `local`, or one of its subcommands. The subcommands of `check`
    // are an exception, because they test a running cluster.
    let is_named =
        |local: &str| name == local || (local != "check" && name.starts_with(&format!("{local} ")));
    let local = LOCAL_COMMANDS.iter().find(|(local, _)| is_named(local));
    let is_proxy = is_named("gateway") || is_named("grpc-proxy");
    // A proxy connects to a cluster, but has no use for the output flags.
    let has_output = local.map_or(!is_proxy, |(_, has_output)| *has_output);
    command.mut_args(|argument| {
        let is_used =
            if argument.get_help_heading() == Some("Output") { has_output } else { local.is_none() };
        if argument.is_global_set() && !is_used { argument.hide(true) } else { argument }
    })
}

/// Options of every command that connects to a cluster. In clap they share one namespace with the
/// options of the commands, so `key`, which is also the name of an argument, has a prefix here.
/// Flags that `serve` has too have the same ids as there, so that its manual replaces them.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub struct GlobalOptions {
    /// Addresses of the members, which are tried in turn [default: 127.0.0.1:2379]
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Look up the endpoints in the DNS SRV records of this domain
    #[arg(id = "discovery-srv", short = 'd', long, global = true, value_name = "DOMAIN")]
    #[arg(hide_short_help = true)]
    discovery_srv: Option<String>,
    /// Suffix of the service name in the SRV records
    #[arg(id = "discovery-srv-name", long, global = true, value_name = "NAME", hide_short_help = true)]
    discovery_srv_name: Option<String>,
    /// If false, a discovered endpoint must have a certificate for the domain [default: true, but
    /// false for the proxies]
    #[arg(long, global = true, value_parser = parse_switch, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_name = "BOOL", hide_short_help = true)]
    insecure_discovery: Option<bool>,
    /// CA certificates for verifying the servers (PEM)
    #[arg(id = "client-cacert", long = "cacert", global = true, value_name = "FILE", hide_short_help = true)]
    cacert: Option<PathBuf>,
    /// Client certificate that is sent to the servers (PEM)
    #[arg(id = "client-cert", long = "cert", global = true, value_name = "FILE", hide_short_help = true)]
    cert: Option<PathBuf>,
    /// Private key of --cert (PEM)
    #[arg(id = "client-key", long = "key", global = true, value_name = "FILE", hide_short_help = true)]
    key: Option<PathBuf>,
    /// Log in as this user. If no password is given, the command prompts for it
    #[arg(long, global = true, value_name = "NAME[:PASSWORD]", hide_short_help = true)]
    user: Option<String>,
    /// Password of the user. With this flag, all of --user is the name
    #[arg(long, global = true, value_name = "PASSWORD", hide_short_help = true)]
    password: Option<String>,
    /// Log in with the Kerberos tickets of kinit. The members are HTTP/HOST, unless this names
    /// their principal
    #[arg(long, global = true, value_name = "SERVICE", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_short_help = true)]
    kerberos: Option<String>,
    /// Send this token instead of logging in
    #[arg(long, global = true, value_name = "TOKEN", hide_short_help = true)]
    auth_jwt_token: Option<String>,
    /// Refuse to send a request that is larger. 0 leaves the limit to the server
    #[arg(id = "max-request-bytes", long, global = true, value_name = "BYTES", hide_short_help = true)]
    max_request_bytes: Option<usize>,
    /// Refuse a response that is larger. 0 means 2 GiB
    #[arg(long, global = true, value_name = "BYTES", hide_short_help = true)]
    max_recv_bytes: Option<usize>,
    /// Do not verify the servers' certificates. Use this only for tests
    #[arg(long, global = true, hide_short_help = true)]
    insecure_skip_tls_verify: bool,
    /// If false, use TLS even when no certificate is given
    #[arg(long, global = true, value_parser = parse_switch)]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_short_help = true)]
    insecure_transport: bool,
    /// Timeout for connecting. 0 means the same as --command-timeout
    #[arg(long, global = true, value_parser = duration::parse, default_value = "2s")]
    #[arg(value_name = "TIME", hide_short_help = true)]
    dial_timeout: Duration,
    /// Timeout for a response [default: 5s]
    #[arg(long, global = true, value_parser = duration::parse)]
    #[arg(value_name = "TIME", hide_short_help = true)]
    command_timeout: Option<Duration>,
    /// Interval between pings that check whether the server is alive; at least 10s
    #[arg(long, global = true, value_parser = duration::parse, default_value = "10s")]
    #[arg(value_name = "TIME", hide_short_help = true)]
    keepalive_time: Duration,
    /// Timeout for the response to a ping
    #[arg(long, global = true, value_parser = duration::parse, default_value = "6s")]
    #[arg(value_name = "TIME", hide_short_help = true)]
    keepalive_timeout: Duration,
    /// Log details of the connection to standard error
    #[arg(long, global = true, help_heading = "Output", hide_short_help = true)]
    pub debug: bool,
    /// Output format: simple, json, fields, table or protobuf
    #[arg(short = 'w', long, global = true, value_name = "FORM")]
    #[arg(value_enum, default_value = "simple", hide_possible_values = true)]
    #[arg(help_heading = "Output")]
    pub(crate) write_out: Format,
    /// Print keys and values in hexadecimal, such as \x6b\x65\x79
    #[arg(long, global = true, help_heading = "Output", hide_short_help = true)]
    hex: bool,
    /// Print the columns of this version of etcd's tools: 3.5 or 3.7
    #[arg(long, global = true, value_name = "VERSION", help_heading = "Output", hide_short_help = true)]
    #[arg(value_enum, default_value = "3.5", hide_possible_values = true)]
    columns: Columns,
}

impl GlobalOptions {
    /// The options for the client, before [`Self::discovery`] is applied. Prompts for the user's
    /// password if it is missing.
    pub fn client_options(&self, program: Program) -> Result<client::Options, Failure> {
        let user = self.user()?;
        let is_etcdctl = program.is_etcds_tool();
        // etcdctl connects in the background, so that only the command's timeout applies, unless it
        // has to log in first.
        let has_dial_timeout = !self.dial_timeout.is_zero() && (user.is_some() || !is_etcdctl);
        let command_timeout = self.command_timeout.unwrap_or(client::COMMAND_TIMEOUT);
        Ok(client::Options {
            user,
            request_bytes_max: self.max_request_bytes.filter(|bytes| *bytes > 0),
            answer_bytes_max: self.max_recv_bytes.filter(|bytes| *bytes > 0),
            endpoints: if self.has_endpoints() { self.endpoints.clone() } else { vec![ENDPOINT.to_owned()] },
            authorities: self.cacert.clone(),
            certificate: self.cert.clone(),
            private_key: self.key.clone(),
            server_name: None,
            insecure_transport: self.insecure_transport,
            skip_verification: self.insecure_skip_tls_verify,
            waits_for_server: is_etcdctl,
            dial_timeout: if has_dial_timeout { self.dial_timeout } else { command_timeout },
            command_timeout: self.command_timeout,
            keepalive_time: self.keepalive_time.max(KEEPALIVE_TIME_MIN),
            keepalive_timeout: match self.keepalive_timeout {
                Duration::ZERO => KEEPALIVE_TIMEOUT_OF_ZERO,
                timeout => timeout,
            },
        })
    }

    /// The login that `--kerberos`, `--auth-jwt-token` or `--user` asks for; `None` without them.
    fn user(&self) -> Result<Option<client::User>, Failure> {
        // The value of `--kerberos` is a principal, or a word such as `true` or `false`, so that
        // its variable can be used as a switch.
        if let Some(service) = self.kerberos.as_deref()
            && !service.is_empty()
            && parse_bool(service) != Some(false)
        {
            if self.has_user() || self.auth_jwt_token.is_some() {
                return Err(Failure::usage(
                    "--kerberos cannot be set with --user or --auth-jwt-token, choose one",
                ));
            }
            let is_switch = parse_bool(service).is_some();
            let principal = if is_switch { None } else { Some(service.to_owned()) };
            return Ok(Some(client::User::with_tickets(principal)));
        }
        match self.auth_jwt_token.as_deref().map(str::trim).filter(|token| !token.is_empty()) {
            None => password::user(self.user.as_deref(), self.password.as_deref(), "Password: "),
            Some(_) if self.has_user() => {
                Err(Failure::usage("--auth-jwt-token and --user cannot be set at the same time, choose one"))
            }
            Some(token) if token.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') => {
                Ok(Some(client::User::with_token(token)))
            }
            Some(_) => {
                Err(Failure::usage("--auth-jwt-token: expected a token of printable ASCII characters"))
            }
        }
    }

    /// Where to look for the endpoints, if a domain is given. The default of `--insecure-discovery`
    /// depends on the command.
    pub fn discovery(&self, is_insecure_by_default: bool) -> Option<Discovery<'_>> {
        let domain = self.discovery_srv.as_deref().filter(|domain| !domain.is_empty())?;
        Some(Discovery {
            domain,
            name: self.discovery_srv_name.as_deref().unwrap_or_default(),
            is_insecure: self.insecure_discovery.unwrap_or(is_insecure_by_default),
        })
    }

    /// Whether `--endpoints` or its variable is given.
    pub fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty()
    }

    /// Whether `--user` is given and not empty.
    pub fn has_user(&self) -> bool {
        self.user.as_ref().is_some_and(|user| !user.is_empty())
    }

    pub(crate) fn style(&self) -> Style {
        Style { is_hexadecimal: self.hex, values_only: false, columns: self.columns }
    }
}
