//! The pages' connections to the members. They are opened at the first call, and again after a
//! loss.
//!
//! # No identity is lent
//! Every call acts as its visitor, never as the member that serves the pages:
//! - That member is reached within the process, without any certificate.
//! - Another member may require a client certificate, and gets this member's. A token takes
//!   precedence over the name in a certificate, so every call carries one. A visitor without a
//!   token has [`NO_USER`], which a cluster without users ignores and a cluster with users refuses.
//! - Connections are shared, but a token belongs to one [`Channel`], which one request owns.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use synod_api::etcdserverpb::Member;
use synod_client::{self as client, Channel, Endpoint, Options, Stream};
use synod_server::http::InProcess;
use synod_startup::config::ServeConfig;
use synod_transport::explain_tls;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{self, Uri};

/// A token that no login returns.
const NO_USER: &str = "no user";
/// How long one URL of a member may take to connect.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// A visitor's token, if there is one.
pub type Token = Option<MetadataValue<Ascii>>;

/// The connections of all visitors.
pub struct Connections {
    /// The id of the member that serves the pages, and the way to it within the process. `None` for
    /// a development cluster.
    own: Option<(u64, InProcess)>,
    /// The certificates for other members.
    options: Options,
    /// The open channels, by the member's id and by whether its certificate is verified.
    channels: Mutex<BTreeMap<(u64, bool), Opened>>,
}

/// A channel that is used for as long as its member has these URLs.
struct Opened {
    urls: Vec<String>,
    channel: transport::Channel,
}

impl Connections {
    /// For a development cluster, whose members have no TLS.
    pub fn plain() -> Connections {
        Connections { own: None, options: Options::to::<String>([]), channels: Mutex::default() }
    }

    /// For the pages of one member.
    pub fn of_member(config: &ServeConfig, own: InProcess) -> Connections {
        let mut options = Options::to::<String>([]);
        let files = config.served_client_tls().into_iter().chain(&config.peer_tls);
        options.authorities = files.into_iter().find_map(|files| files.trusted_authorities.clone());
        if let Some(files) = config.served_client_tls().filter(|files| files.require_certificate) {
            options.certificate = Some(files.certificate.clone());
            options.private_key = Some(files.private_key.clone());
        }
        Connections { own: Some((config.member_id, own)), options, channels: Mutex::default() }
    }

    /// A channel to a member, for the visitor with this token.
    pub fn to(&self, member: &Member, token: &Token) -> Channel {
        // Without a trusted authority, as with `--auto-tls`, no member passes verification, so the
        // other members could never be asked for their status. Verification is then skipped, unless
        // the visitor has a token: a token is a secret, and goes only to a verified member.
        let is_verified = self.options.authorities.is_some() || token.is_some();
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (member.id, is_verified);
        if channels.get(&key).is_none_or(|opened| opened.urls != member.client_ur_ls) {
            let opened =
                Opened { urls: member.client_ur_ls.clone(), channel: self.open(member, is_verified) };
            channels.insert(key, opened);
        }
        let token = token.clone().unwrap_or(MetadataValue::from_static(NO_USER));
        client::with_token(channels[&key].channel.clone(), token)
    }

    /// Closes the connections to members that were removed.
    pub fn retain(&self, members: &[Member]) {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.retain(|(id, _), _| members.iter().any(|member| member.id == *id));
    }

    /// A channel that connects at its first call.
    fn open(&self, member: &Member, is_verified: bool) -> transport::Channel {
        let own = self.own.clone().filter(|(id, _)| *id == member.id);
        let endpoints = member.client_ur_ls.clone();
        let options =
            Arc::new(Options { endpoints, skip_verification: !is_verified, ..self.options.clone() });
        // The URL is a placeholder, because `connect` chooses the address.
        let endpoint = transport::Endpoint::from_static("http://localhost")
            .http2_keep_alive_interval(options.keepalive_time)
            .keep_alive_timeout(options.keepalive_timeout);
        let connect = move |_: Uri| -> BoxFuture<'static, io::Result<TokioIo<Stream>>> {
            let own = own.clone();
            let options = Arc::clone(&options);
            Box::pin(async move {
                Ok(TokioIo::new(match own {
                    Some((_, own)) => Box::new(own.connect()?),
                    None => dial(&options).await.map_err(io::Error::other)?,
                }))
            })
        };
        endpoint.connect_with_connector_lazy(tower::service_fn(connect))
    }
}

/// Connects to the first URL that accepts. The certificates are read each time, so they may change.
async fn dial(options: &Options) -> Result<Stream, String> {
    let mut problem = "not started yet".to_owned();
    if options.endpoints.is_empty() {
        return Err(problem);
    }
    for endpoint in Endpoint::all(options).map_err(|failure| failure.message.unwrap_or_default())? {
        problem = match tokio::time::timeout(DIAL_TIMEOUT, endpoint.open()).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                format!("{} refuses connections", endpoint.authority())
            }
            Ok(Err(error)) => format!("{}: {}", endpoint.name(), explain_tls(&error)),
            Err(_) => format!("{}: no connection within {DIAL_TIMEOUT:?}", endpoint.name()),
        };
    }
    Err(problem)
}
