//! The flags of `grpc-proxy start`, which are etcd's. Those for the members are global flags.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::go_syntax::{duration, split_list};
use synod_cli_support::{Failure, note};
use synod_startup::config::urls::Url;
use synod_transport::CipherSuites;

const EXAMPLES: &str = "\
Examples:
  synod grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379

  Serve a member's metrics to a monitoring system that has a different CA:
      synod grpc-proxy start --endpoints https://10.0.0.1:2379 \\
        --cacert ca.pem --cert proxy.pem --key proxy.key \\
        --metrics-addr https://0.0.0.0:9979 --trusted-ca-file monitors.pem \\
        --cert-file metrics.pem --key-file metrics.key
";

const TLS_VERSIONS: [&str; 2] = ["TLS1.2", "TLS1.3"];

/// As in etcd, the only command is `start`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Forward gRPC connections to the members, with separate TLS settings for each side
    #[command(before_help = EXAMPLES)]
    Start(Box<Arguments>),
}

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub(crate) listen_addr: String,
    /// A second address, which serves only a member's /metrics and /health
    #[arg(long, value_name = "URL")]
    metrics_addr: Option<String>,
    /// How often to refresh the endpoints from the member list. 0 means never
    #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "0")]
    pub(crate) endpoints_auto_sync_interval: Duration,
    /// Server certificate that is sent to clients (PEM)
    #[arg(long, value_name = "FILE")]
    pub(crate) cert_file: Option<String>,
    /// Private key of --cert-file (PEM)
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<String>,
    /// CA certificates for verifying clients, which must then send a certificate (PEM)
    #[arg(long, value_name = "FILE")]
    pub(crate) trusted_ca_file: Option<String>,
    /// List of revoked client certificates
    #[arg(long, value_name = "FILE")]
    pub(crate) client_crl_file: Option<String>,
    /// The allowed TLS 1.2 cipher suites, separated by commas
    #[arg(long, value_name = "NAMES")]
    listen_cipher_suites: Vec<String>,
    /// The oldest TLS version to accept: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", value_parser = TLS_VERSIONS, hide_possible_values = true)]
    tls_min_version: Option<String>,
    /// The newest TLS version to accept: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", value_parser = TLS_VERSIONS, hide_possible_values = true)]
    tls_max_version: Option<String>,
    /// Create a self-signed server certificate
    #[arg(long)]
    pub(crate) auto_tls: bool,
    /// Directory for the self-signed certificate
    #[arg(long, value_name = "DIR", default_value = "default.proxy")]
    pub data_dir: PathBuf,
    /// Number of years for which the self-signed certificate is valid
    #[arg(long, value_name = "YEARS", default_value = "1")]
    pub(crate) self_signed_cert_validity: NonZeroU32,
    #[command(flatten)]
    unsupported: Unsupported,
}

/// Flags of etcd's proxy that need a proxy which reads the requests.
#[derive(Debug, clap::Args)]
struct Unsupported {
    #[arg(long, hide = true)]
    namespace: Option<String>,
    #[arg(long, hide = true)]
    experimental_leasing_prefix: Option<String>,
    #[arg(long, hide = true)]
    experimental_serializable_ordering: bool,
    #[arg(long, hide = true)]
    resolver_prefix: Option<String>,
    /// This flag and the next have no effect in etcd either, unless there is a resolver prefix.
    #[arg(long = "resolver-ttl", hide = true)]
    _resolver_ttl: Option<u64>,
    #[arg(long = "advertise-client-url", hide = true)]
    _advertise_client_url: Option<String>,
    #[arg(long, hide = true)]
    dial_keepalive_time: Option<String>,
    #[arg(long, hide = true)]
    dial_keepalive_timeout: Option<String>,
    #[arg(long, hide = true)]
    grpc_keepalive_interval: Option<String>,
    #[arg(long, hide = true)]
    grpc_keepalive_min_time: Option<String>,
    #[arg(long, hide = true)]
    grpc_keepalive_timeout: Option<String>,
    #[arg(long, hide = true)]
    max_concurrent_streams: Option<String>,
    #[arg(long, hide = true)]
    max_send_bytes: Option<String>,
    #[arg(long, hide = true)]
    permit_without_stream: bool,
    #[arg(long, hide = true)]
    enable_pprof: bool,
    #[arg(long, hide = true)]
    experimental_enable_grpc_logging: bool,
}

impl Arguments {
    /// Refuses the flags that would change answers, and notes those that have no effect.
    pub fn check(&self, options: &synod_client::Options) -> Result<(), Failure> {
        let flags = &self.unsupported;
        let is_set = |value: &Option<String>| value.as_ref().is_some_and(|value| !value.is_empty());
        let refused = [
            ("--namespace", is_set(&flags.namespace)),
            ("--experimental-leasing-prefix", is_set(&flags.experimental_leasing_prefix)),
            ("--experimental-serializable-ordering", flags.experimental_serializable_ordering),
            ("--resolver-prefix", is_set(&flags.resolver_prefix)),
        ];
        if let Some((flag, _)) = refused.iter().find(|(_, is_given)| *is_given) {
            return Err(Failure::usage(format!(
                "{flag} is not supported, because this proxy forwards requests unchanged; etcd's own \
                 grpc-proxy supports it, and works in front of Synod"
            )));
        }

        let ignored = [
            ("--dial-keepalive-time", is_set(&flags.dial_keepalive_time)),
            ("--dial-keepalive-timeout", is_set(&flags.dial_keepalive_timeout)),
            ("--grpc-keepalive-interval", is_set(&flags.grpc_keepalive_interval)),
            ("--grpc-keepalive-min-time", is_set(&flags.grpc_keepalive_min_time)),
            ("--grpc-keepalive-timeout", is_set(&flags.grpc_keepalive_timeout)),
            ("--max-concurrent-streams", is_set(&flags.max_concurrent_streams)),
            ("--max-recv-bytes", options.answer_bytes_max.is_some()),
            ("--max-send-bytes", is_set(&flags.max_send_bytes)),
            ("--permit-without-stream", flags.permit_without_stream),
            ("--enable-pprof", flags.enable_pprof),
            ("--experimental-enable-grpc-logging", flags.experimental_enable_grpc_logging),
        ];
        for (flag, _) in ignored.iter().filter(|(_, is_given)| *is_given) {
            note!("Note: {flag} is ignored; the settings of the members apply");
        }
        Ok(())
    }

    pub(crate) fn metrics_url(&self) -> Result<Option<Url>, Failure> {
        let url = self.metrics_addr.as_deref().filter(|url| !url.is_empty()).map(Url::parse);
        url.transpose().map_err(|problem| Failure::usage(format!("--metrics-addr: {problem}")))
    }

    pub fn cipher_suites(&self) -> Result<CipherSuites, Failure> {
        let has_tls12 = self.tls_min_version.as_deref() != Some("TLS1.3");
        let has_tls13 = self.tls_max_version.as_deref() != Some("TLS1.2");
        if !has_tls12 && !has_tls13 {
            return Err(Failure::usage("--tls-max-version: expected at least --tls-min-version"));
        }
        let names = self.listen_cipher_suites.iter().flat_map(|names| split_list(names)).map(str::to_owned);
        CipherSuites::choose(&names.collect::<Vec<_>>(), has_tls12, has_tls13)
            .map_err(|problem| Failure::usage(format!("--listen-cipher-suites: {problem}")))
    }
}
