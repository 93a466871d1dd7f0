//! TLS between peers, with the meaning of etcd's peer flags.
//!
//! A node uses one certificate and key for dialing and accepting, unless [`TlsOptions`] has another
//! pair for dialing. The trusted CA must have signed the acceptor's certificate, which must be
//! valid for the dialed host. With [`TlsFiles::client_cert_auth`] it must have signed the dialer's,
//! too. In addition all peers can be required to have certain common names or host names.
//!
//! Unlike in etcd the trusted CA is required: the system's root certificates must not admit
//! members. In etcd a CA file implies `client_cert_auth`; here the caller decides.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::authorities::{Authorities, client_identity, server_identity};
use crate::cipher_suites::provider;
use crate::credentials::read_credentials;
use crate::dialer_host::passes_everywhere;
use crate::reloadable::Reloadable;
use crate::restrictions::{Restrictions, Revoked};
use crate::resumption::{disable_client_resumption, disable_server_resumption};
use crate::verifiers::{AnyServer, Restricted};

/// The configuration of peer TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// PEM: this node's certificate, then intermediate ones (`--peer-cert-file`).
    pub cert_file: PathBuf,
    /// PEM: its private key (`--peer-key-file`).
    pub key_file: PathBuf,
    /// PEM: the authorities that sign the peers' certificates (`--peer-trusted-ca-file`). Empty for
    /// peers with certificates of their own making ([`TlsFiles::self_signed`]).
    pub trusted_ca_file: PathBuf,
    /// Whether dialers need a certificate (`--peer-client-cert-auth`).
    pub client_cert_auth: bool,
    /// Unless empty, a peer's certificate must have one of these common names
    /// (`--peer-cert-allowed-cn`).
    pub allowed_common_names: Vec<String>,
    /// Unless empty, a peer's certificate must be valid for one of these hosts
    /// (`--peer-cert-allowed-hostname`).
    pub allowed_host_names: Vec<String>,
}

impl TlsFiles {
    /// Peers with self-signed certificates (`--peer-auto-tls`): their traffic is encrypted, but
    /// their identity is not verified.
    pub fn self_signed(cert_file: PathBuf, key_file: PathBuf) -> TlsFiles {
        TlsFiles {
            cert_file,
            key_file,
            trusted_ca_file: PathBuf::new(),
            client_cert_auth: false,
            allowed_common_names: Vec::new(),
            allowed_host_names: Vec::new(),
        }
    }

    fn is_self_signed(&self) -> bool {
        self.trusted_ca_file.as_os_str().is_empty()
    }
}

/// Further settings of peer TLS. Begin with the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsOptions {
    /// PEM: the certificate chain and the key for dialing, if they are separate ones
    /// (`--peer-client-cert-file`, `--peer-client-key-file`).
    pub client_pair: Option<(PathBuf, PathBuf)>,
    /// Lists of revoked certificates (`--peer-crl-file`).
    pub crl_file: Option<PathBuf>,
    /// The addresses of [`Config::listen`](crate::Config::listen) without TLS.
    pub plain_listeners: BTreeSet<SocketAddr>,
    /// Whether a dialer is refused if its certificate names hosts, but neither its own nor a peer's
    /// (the opposite of `--peer-skip-client-san-verification`). A node whose `client_pair` is for
    /// other hosts than its main certificate does not check: its peers are likely to have such
    /// certificates too.
    pub checks_dialer_host: bool,
}

/// An invalid TLS configuration, or a peer's certificate that is not allowed.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read, or its content is not as expected.
    #[error("{path}: expected {expected} in PEM format: {reason}")]
    File {
        /// The file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// The reason.
        reason: String,
    },
    /// The certificate and the key do not match, or the library cannot use them.
    #[error("certificate {cert_file} with key {key_file}: {reason}")]
    Pair {
        /// The certificate's file.
        cert_file: PathBuf,
        /// The key's file.
        key_file: PathBuf,
        /// The reason.
        reason: String,
    },
    /// Two settings contradict each other.
    #[error("peer TLS: {0}")]
    Contradiction(&'static str),
    /// The library refused a setting.
    #[error("peer TLS: {0}")]
    Library(String),
    /// A peer's certificate is valid, but does not have an allowed name. No function returns this:
    /// such a handshake fails with the library's error.
    #[error("the peer's certificate is not allowed: expected {expected}, found {found}")]
    NotAllowed {
        /// The names that are allowed.
        expected: String,
        /// The certificate's.
        found: String,
    },
}

pub(crate) struct Tls {
    pub(crate) acceptor: TlsAcceptor,
    pub(crate) connector: TlsConnector,
    pub(crate) checks_dialer_host: bool,
}

impl Tls {
    /// Reads the files now, and again whenever they change.
    pub(crate) fn read(files: &TlsFiles, options: &TlsOptions) -> Result<Reloadable<Tls>, TlsError> {
        let all = [&files.cert_file, &files.key_file, &files.trusted_ca_file];
        let others = options.client_pair.iter().flat_map(|(cert, key)| [cert, key]).chain(&options.crl_file);
        let all = all.into_iter().chain(others);
        let watched = all.filter(|path| !path.as_os_str().is_empty()).cloned().collect();
        let (files, options) = (files.clone(), options.clone());
        Reloadable::read(watched, move || {
            let tls = Tls::load(&files, &options)?;
            if options.checks_dialer_host && !tls.checks_dialer_host {
                tracing::warn!(
                    "the hosts in the certificates of incoming peers are not checked, because \
                     --peer-client-cert-file lacks hosts of --peer-cert-file. Add them, or set \
                     --peer-skip-client-san-verification"
                );
            }
            Ok(tls)
        })
    }

    pub(crate) fn load(files: &TlsFiles, options: &TlsOptions) -> Result<Tls, TlsError> {
        if !files.allowed_common_names.is_empty() && !files.allowed_host_names.is_empty() {
            return Err(TlsError::Contradiction(
                "allowed common names and allowed host names exclude each other",
            ));
        }
        let demands_names = !files.allowed_common_names.is_empty() || !files.allowed_host_names.is_empty();
        if demands_names && !files.client_cert_auth {
            return Err(TlsError::Contradiction("allowed names need client certificates (client_cert_auth)"));
        }
        let restrictions = Restrictions {
            revoked: options.crl_file.as_deref().map(read_revoked).transpose()?.unwrap_or_default(),
            host_names: files
                .allowed_host_names
                .iter()
                .map(|name| server_name(name))
                .collect::<Result<_, _>>()?,
            common_names: files.allowed_common_names.clone(),
        };
        if files.is_self_signed() && files.client_cert_auth {
            return Err(TlsError::Contradiction("client certificates need an authority that signs them"));
        }
        let authorities =
            (!files.is_self_signed()).then(|| read_authorities(&files.trusted_ca_file)).transpose()?;
        let mut dialing = files.clone();
        if let Some(pair) = &options.client_pair {
            (dialing.cert_file, dialing.key_file) = pair.clone();
        }
        let authorities = authorities.as_ref();
        let acceptor = server_config(files, authorities, restrictions.clone())?;
        let connector = client_config(&dialing, authorities, restrictions)?;
        let chain = |files: &TlsFiles| read_certificates(&files.cert_file, "a certificate chain");
        let checks_dialer_host =
            options.checks_dialer_host && passes_everywhere(&chain(&dialing)?[0], &chain(files)?[0]);
        Ok(Tls {
            acceptor: Arc::new(acceptor).into(),
            connector: Arc::new(connector).into(),
            checks_dialer_host,
        })
    }
}

/// The name that a certificate must be valid for.
pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.to_owned())
        .map_err(|_| TlsError::Library(format!("expected a DNS name or an IP address, found {host:?}")))
}

fn server_config(
    files: &TlsFiles,
    authorities: Option<&Authorities>,
    restrictions: Restrictions,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(library)?;
    let builder = match authorities.filter(|_| files.client_cert_auth) {
        Some(authorities) => {
            let verifier = authorities.client_verifier().map_err(library)?;
            builder.with_client_cert_verifier(Arc::new(Restricted { verifier, restrictions }))
        }
        None => builder.with_no_client_auth(),
    };
    let (chain, key) = read_pair(files)?;
    let identity = server_identity(chain, key, &provider()).map_err(|error| pair_error(files, &error))?;
    let mut config = builder.with_cert_resolver(identity);
    disable_server_resumption(&mut config);
    Ok(config)
}

fn client_config(
    files: &TlsFiles,
    authorities: Option<&Authorities>,
    restrictions: Restrictions,
) -> Result<ClientConfig, TlsError> {
    let (chain, key) = read_pair(files)?;
    let identity = client_identity(chain, key, &provider()).map_err(|error| pair_error(files, &error))?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(library)?;
    let verifier: Arc<dyn ServerCertVerifier> = match authorities {
        Some(authorities) => {
            let verifier = authorities.server_verifier().map_err(library)?;
            Arc::new(Restricted { verifier, restrictions })
        }
        None => Arc::new(AnyServer(provider())),
    };
    let mut config =
        builder.dangerous().with_custom_certificate_verifier(verifier).with_client_cert_resolver(identity);
    disable_client_resumption(&mut config);
    Ok(config)
}

fn read_authorities(path: &Path) -> Result<Authorities, TlsError> {
    let expected = "one or more CA certificates";
    let certificates = read_certificates(path, expected)?;
    Authorities::new(certificates, provider()).map_err(|error| file_error(path, expected, &error))
}

fn read_revoked(path: &Path) -> Result<Revoked, TlsError> {
    let expected = "lists of revoked certificates";
    Revoked::read(&read(path, expected)?).map_err(|reason| file_error(path, expected, &reason))
}

fn read_pair(files: &TlsFiles) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let chain = read_certificates(&files.cert_file, "a certificate chain")?;
    let key = PrivateKeyDer::from_pem_slice(&read(&files.key_file, "a private key")?)
        .map_err(|error| file_error(&files.key_file, "a private key", &error))?;
    Ok((chain, key))
}

fn read_certificates(path: &Path, expected: &'static str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = CertificateDer::pem_slice_iter(&read(path, expected)?)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| file_error(path, expected, &error))?;
    if certificates.is_empty() {
        Err(file_error(path, expected, &"no certificate found"))
    } else {
        Ok(certificates)
    }
}

fn read(path: &Path, expected: &'static str) -> Result<Vec<u8>, TlsError> {
    read_credentials(path).map_err(|error| file_error(path, expected, &error))
}

fn library(error: impl std::fmt::Display) -> TlsError {
    TlsError::Library(error.to_string())
}

fn file_error(path: &Path, expected: &'static str, reason: &dyn std::fmt::Display) -> TlsError {
    TlsError::File { path: path.to_owned(), expected, reason: reason.to_string() }
}

fn pair_error(files: &TlsFiles, reason: &dyn std::fmt::Display) -> TlsError {
    let (cert_file, key_file) = (files.cert_file.clone(), files.key_file.clone());
    TlsError::Pair { cert_file, key_file, reason: reason.to_string() }
}
