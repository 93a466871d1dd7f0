//! Reads the client's certificates from the files in the options.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use synod_cli_support::Failure;
use synod_transport::{AnyServer, Authorities, client_identity, disable_client_resumption, read_credentials};

use super::Options;

/// Whether the options name any certificate, or demand TLS. Then endpoints without a scheme use it.
pub fn is_wanted(options: &Options) -> bool {
    options.authorities.is_some()
        || options.certificate.is_some()
        || options.private_key.is_some()
        || !options.insecure_transport
}

/// The settings for new connections. They follow the files, because some commands run for longer
/// than a certificate is valid.
#[derive(Debug)]
pub struct Credentials {
    options: Options,
    loaded: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    /// The versions of the files from which `config` was made.
    versions: Vec<FileVersion>,
    config: Arc<ClientConfig>,
}

/// The metadata by which a change of a file is noticed.
#[derive(Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    bytes: u64,
    modified: Option<SystemTime>,
}

impl Credentials {
    pub fn read(options: &Options) -> Result<Credentials, Failure> {
        let versions = versions(options).unwrap_or_default();
        let loaded = Loaded { versions, config: read(options)? };
        Ok(Credentials { options: options.clone(), loaded: Mutex::new(loaded) })
    }

    /// The settings, read again if the files have changed. The old ones stay while the files are
    /// invalid, as they are halfway through a renewal.
    pub fn current(&self) -> Arc<ClientConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(versions) = versions(&self.options)
            && versions != loaded.versions
            && let Ok(config) = read(&self.options)
        {
            *loaded = Loaded { versions, config };
        }
        Arc::clone(&loaded.config)
    }
}

/// The versions of the files in the options. `None` if one is missing, or is a pipe, which can be
/// read only once.
fn versions(options: &Options) -> Option<Vec<FileVersion>> {
    let version = |path| {
        let found = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(FileVersion { inode: found.ino(), bytes: found.len(), modified: found.modified().ok() })
    };
    let paths = [&options.authorities, &options.certificate, &options.private_key];
    paths.into_iter().flatten().map(version).collect()
}

/// Reads the files. Without `--cacert` the system's certificate authorities are trusted.
fn read(options: &Options) -> Result<Arc<ClientConfig>, Failure> {
    let provider = synod_transport::provider();
    let verifier: Arc<dyn ServerCertVerifier> = if options.skip_verification {
        Arc::new(AnyServer(Arc::clone(&provider)))
    } else {
        known_servers(options, &provider)?
    };
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity(options, &provider)? {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    };
    disable_client_resumption(&mut config);
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Accepts servers whose certificates the authorities signed.
fn known_servers(
    options: &Options,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Failure> {
    let (flag, certificates) = match &options.authorities {
        Some(path) => (format!("--cacert {}", path.display()), certificates("--cacert", path)?),
        None => ("--cacert".to_owned(), known_to_this_machine()),
    };
    let unusable = |error: &dyn Display| {
        Failure::usage(format!("{flag}: expected the authorities of the servers' certificates: {error}"))
    };
    let authorities =
        Authorities::new(certificates, Arc::clone(provider)).map_err(|error| unusable(&error))?;
    authorities.server_verifier().map_err(|error| unusable(&error))
}

/// The client certificate, if there is one.
fn identity(
    options: &Options,
    provider: &rustls::crypto::CryptoProvider,
) -> Result<Option<Arc<dyn ResolvesClientCert>>, Failure> {
    let (certificate, private_key) = match (&options.certificate, &options.private_key) {
        (None, None) => return Ok(None),
        (Some(_), None) => return Err(Failure::usage("--cert needs --key too")),
        (None, Some(_)) => return Err(Failure::usage("--key needs --cert too")),
        (Some(certificate), Some(private_key)) => (certificate, private_key),
    };
    let chain = certificates("--cert", certificate)?;
    let key = PrivateKeyDer::from_pem_slice(&read_file("--key", private_key)?)
        .map_err(|error| not_pem("--key", private_key, "a private key", &error))?;
    let identity = client_identity(chain, key, provider).map_err(|error| {
        let certificate = certificate.display();
        let private_key = private_key.display();
        Failure::usage(format!("--cert {certificate} and --key {private_key} cannot be used: {error}"))
    })?;
    Ok(Some(identity))
}

fn certificates(flag: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read_file(flag, path)?).collect();
    match certificates {
        Ok(certificates) if certificates.is_empty() => {
            Err(not_pem(flag, path, "a certificate", &"there is none in it"))
        }
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(not_pem(flag, path, "a certificate", &error)),
    }
}

fn known_to_this_machine() -> Vec<CertificateDer<'static>> {
    let mut certificates = rustls_native_certs::load_native_certs().certs;
    // Some systems have old certificates that rustls cannot parse.
    certificates.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    certificates
}

fn not_pem(flag: &str, path: &Path, expected: &str, problem: &dyn Display) -> Failure {
    Failure::usage(format!("{flag} {}: expected {expected} in PEM format: {problem}", path.display()))
}

fn read_file(flag: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    read_credentials(path).map_err(|error| Failure::usage(format!("{flag} {}: {error}", path.display())))
}
