//! `synod grpc-proxy`: passes gRPC connections on to the members, and serves their metrics.
//!
//! Unlike the gateway it terminates the client's TLS, and shows the members a certificate of its
//! own. Each client has its own connection to a member: nothing is cached or merged.

mod arguments;
mod relay;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use synod_cli_support::{Exit, Failure, Signals, note};
use synod_client::{self as client, Client, dns};
use synod_ctl::{Context, block_on};
use synod_server::tls::{ClientRestrictions, ServerFiles};
use synod_startup::config::certificates::TlsFiles;
use synod_startup::config::urls::Url;
use synod_startup::serving::{exit_on_panic, notify, raise_file_limit, self_signed};
use synod_transport::{Reloadable, common_name};

use super::forwarding::{self, Members, accept_each};
use arguments::Arguments;
pub use arguments::Command;
use relay::Relay;

/// For this long after a failed connection, a member is tried only after all others.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Passes calls on until the process ends.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let Command::Start(arguments) = command;
    let mut options = context.global.client_options(context.program)?;
    arguments.check(&options)?;
    // This option implies TLS, also for endpoints without a scheme.
    if options.skip_verification {
        options.insecure_transport = false;
    }
    if let Some(path) = &options.certificate {
        refuse_common_name(path)?;
    }
    let tls = client_tls(arguments)?;
    let metrics_url = arguments.metrics_url()?;
    if metrics_url.as_ref().is_some_and(|url| url.is_tls) && tls.is_none() {
        return Err(Failure::usage("--metrics-addr: https needs --cert-file and --key-file, or --auto-tls"));
    }

    raise_file_limit();
    block_on(async {
        let is_insecure_by_default = false;
        if let Some(discovery) = context.global.discovery(is_insecure_by_default) {
            options.endpoints = forwarding::discover(discovery, &options, &dns::Resolver::system()).await?;
        }
        let members = Arc::new(Members::new(&options, RETRY_DELAY)?);
        let address = &arguments.listen_addr;
        let listener = members.listen("--listen-addr", address)?;
        if let Some(url) = metrics_url {
            // The listener needs the `HOST:PORT` without the scheme.
            let address = url.to_string();
            let address = address.rsplit('/').next().unwrap_or_default();
            let listener = members.listen("--metrics-addr", address)?;
            let tls = if url.is_tls { tls.clone() } else { None };
            let relay = Relay { members: Arc::clone(&members), tls, passes_grpc: false };
            let accepting = accept_each::<(), _>(listener, move |client| relay.clone().serve(client));
            tokio::spawn(exit_on_panic("serving the metrics", accepting));
        }

        let mut signals = Signals::listen()?;
        note!("started gRPC proxy at {address} to {}", members.names().join(", "));
        notify::tell(notify::READY);
        let relay = Relay { members: Arc::clone(&members), tls, passes_grpc: true };
        tokio::select! {
            never = accept_each(listener, move |client| relay.clone().serve(client)) => never,
            never = follow(&members, &options, arguments.endpoints_auto_sync_interval) => never,
            () = signals.next() => Ok(Exit::Fine),
        }
    })
}

/// Fails if the proxy's certificate for the members has a common name. Members take that for the
/// name of a user, so all clients would act as that user.
fn refuse_common_name(path: &Path) -> Result<(), Failure> {
    // A file that cannot be read is reported when the certificates are loaded.
    let file = synod_transport::read_credentials(path).unwrap_or_default();
    let name = CertificateDer::from_pem_slice(&file).ok().and_then(|certificate| common_name(&certificate));
    match name.filter(|name| !name.is_empty()) {
        None => Ok(()),
        Some(name) => Err(Failure::usage(format!(
            "cert has non empty Common Name ({name}): {}; all clients of the proxy would act as that \
             user, so pass a certificate without a common name to --cert",
            path.display()
        ))),
    }
}

/// The TLS configuration towards clients, if there is one.
fn client_tls(arguments: &Arguments) -> Result<Option<Arc<Reloadable<ServerConfig>>>, Failure> {
    arguments.cipher_suites()?.use_everywhere();
    let given = |path: &Option<String>| path.clone().filter(|path| !path.is_empty()).map(Into::into);
    let trusted_ca_file = given(&arguments.trusted_ca_file);
    let (cert_file, key_file) = match (given(&arguments.cert_file), given(&arguments.key_file)) {
        (Some(cert_file), Some(key_file)) => (cert_file, key_file),
        (None, None) if arguments.auto_tls => {
            let files = make_certificate(arguments)?;
            (files.certificate, files.private_key)
        }
        (None, None) if trusted_ca_file.is_none() => return Ok(None),
        _ => return Err(Failure::usage("TLS for clients needs both --cert-file and --key-file")),
    };
    let mut restrictions = ClientRestrictions::default();
    restrictions.crl_file = given(&arguments.client_crl_file);
    let files = ServerFiles { cert_file, key_file, trusted_ca_file, client_cert_auth: false };
    files.load_with(&restrictions).map(Some).map_err(|error| Failure::usage(error.to_string()))
}

/// Makes a self-signed certificate for the listen address, unless an earlier start has made one.
fn make_certificate(arguments: &Arguments) -> Result<TlsFiles, Failure> {
    let folder = arguments.data_dir.join("fixtures/proxy");
    let files = TlsFiles {
        certificate: folder.join("cert.pem"),
        private_key: folder.join("key.pem"),
        self_signed_years: Some(arguments.self_signed_cert_validity.get()),
        ..TlsFiles::default()
    };
    let url = Url::parse(&format!("https://{}", arguments.listen_addr));
    let url = url.map_err(|problem| Failure::usage(format!("--listen-addr: {problem}")))?;
    self_signed::create_one(&files, [&url].into_iter())?;
    Ok(files)
}

/// Replaces the endpoints by those of the member list at each interval, unless that is zero. Never
/// returns.
async fn follow<T>(members: &Members, options: &client::Options, interval: Duration) -> T {
    if interval.is_zero() {
        return std::future::pending().await;
    }
    // Only the first of a series of failures is logged.
    let mut is_failing = false;
    loop {
        tokio::time::sleep(interval).await;
        let synchronized = synchronize(members, options).await;
        if let Err(Failure { message: Some(message), .. }) = &synchronized
            && !is_failing
        {
            note!("cannot read the member list, so the endpoints stay the same: {message}");
        }
        is_failing = synchronized.is_err();
    }
}

/// Reads the member list, and replaces the endpoints by the client URLs of all but the learners.
async fn synchronize(members: &Members, options: &client::Options) -> Result<(), Failure> {
    let known = members.names();
    let linearizable = true;
    let listed = Client::with_endpoints(options, &known)?.members(linearizable).await?.members;
    // A learner refuses most requests.
    let voters = listed.into_iter().filter(|member| !member.is_learner);
    let endpoints: Vec<String> = voters.flat_map(|member| member.client_ur_ls).collect();
    if endpoints != known {
        members.replace(&client::Options { endpoints, ..options.clone() })?;
        note!("the endpoints are {}", members.names().join(", "));
    }
    Ok(())
}
