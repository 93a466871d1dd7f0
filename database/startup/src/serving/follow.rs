//! Connects a member to the source that its cluster follows: an etcd, or a Synod cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_cli_support::Failure;
use synod_cli_support::input::read_file;
use synod_client::{self as client, Endpoint, Options};
use synod_server::engine::{Dial, DialError, FollowOptions, Login};
use tonic::transport::Channel;

use crate::config::serve::ServeConfig;

const PASSWORD_BYTES_MAX: u64 = 4_096;
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// A member of the source, as the client's options with its one URL. Each connection reads the
/// certificates again, because a move may outlast them.
#[derive(Debug)]
struct Member(Options);

impl Member {
    /// Whether the member answers a TLS handshake. If so it runs, and a certificate is the reason
    /// why a connection has failed. This sends nothing else, and needs no files, which may be what
    /// has failed.
    async fn answers_with_tls(&self) -> bool {
        let mut bare = Options::to([self.name()]);
        bare.skip_verification = true;
        let Ok(endpoints) = Endpoint::all(&bare) else { return false };
        endpoints[0].answers_with_tls().await
    }
}

impl Dial for Member {
    fn name(&self) -> &str {
        &self.0.endpoints[0]
    }

    fn connect(&self) -> BoxFuture<'_, Result<Channel, DialError>> {
        Box::pin(async {
            let connected = match Endpoint::all(&self.0) {
                Ok(endpoints) => endpoints[0].connect().await,
                Err(failure) => Err(failure.message.unwrap_or_default()),
            };
            match connected {
                Ok(channel) => Ok(channel),
                Err(text) => Err(DialError { text, has_answered: self.answers_with_tls().await }),
            }
        })
    }

    fn metrics(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(client::fetch(&self.0, self.name(), "/metrics", METRICS_TIMEOUT).await?.body) })
    }
}

/// A user of the source, with the file that has the password. Each login reads the file again,
/// because a move may outlast the password.
struct PasswordFile {
    user: String,
    path: PathBuf,
}

impl PasswordFile {
    fn read(&self) -> Result<String, String> {
        let read = read_file(&self.path, "a password", PASSWORD_BYTES_MAX);
        let text = read.and_then(|bytes| String::from_utf8(bytes).map_err(std::io::Error::other));
        let text =
            text.map_err(|error| format!("--follow-password-file {}: {error}", self.path.display()))?;
        Ok(text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default().to_owned())
    }
}

impl Login for PasswordFile {
    fn name(&self) -> &str {
        &self.user
    }

    fn password(&self) -> Option<String> {
        self.read().inspect_err(|error| tracing::warn!("{error}")).ok()
    }
}

/// The server's options for following. It reads the certificates and the password once, so that a
/// mistake in them stops the start.
pub fn options(serve: &ServeConfig) -> Result<FollowOptions, Failure> {
    let config = &serve.follow;
    let mut options = FollowOptions {
        compare_every: config.compare_every,
        is_standby: config.is_standby,
        is_read_only: config.is_read_only,
        ..FollowOptions::default()
    };
    for url in &config.urls {
        let mut member = Options::to([url.to_string()]);
        member.authorities.clone_from(&config.authorities);
        if let Some((certificate, private_key)) = &config.certificate {
            member.certificate = Some(certificate.clone());
            member.private_key = Some(private_key.clone());
        }
        Endpoint::all(&member).map_err(|failure| failure.within("the certificates for --follow"))?;
        options.members.push(Arc::new(Member(member)));
    }
    if !config.urls.is_empty()
        && let Some((user, path)) = &config.login
    {
        let login = PasswordFile { user: user.clone(), path: path.clone() };
        login.read().map_err(Failure::usage)?;
        options.login = Some(Arc::new(login));
    }
    if lends_certificate(serve) {
        tracing::warn!(
            "clients need no certificate here, but their requests reach etcd with that of --follow-cert-file. \
             Demand certificates with --client-cert-auth and https URLs, or give --follow-read-only for a trial"
        );
    }
    Ok(options)
}

/// Whether clients without a certificate can change a source that demands one.
fn lends_certificate(serve: &ServeConfig) -> bool {
    let follow = &serve.follow;
    let demands_certificates = serve.client_tls.as_ref().is_some_and(|tls| tls.require_certificate)
        && serve.client_listen_urls().all(|url| url.is_tls);
    let passes_changes_on = !follow.urls.is_empty() && !follow.is_standby && !follow.is_read_only;
    passes_changes_on && follow.certificate.is_some() && !demands_certificates
}
