//! TLS and the token of the HTTP port, for the server and for its clients.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use synod_cli_support::Failure;
use synod_transport::{Authorities, Reloadable, provider, read_credentials, server_identity};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 16..=1024;

/// What a client needs to reach a node. A node needs the same for its seeds.
#[derive(Debug, Default, clap::Args)]
pub struct AccessArguments {
    /// File with the authorities that sign the nodes' certificates. It turns on TLS for addresses
    /// without a scheme [default for https://: those of the system]
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// File with the token that clients send as `Authorization: Bearer TOKEN`
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct TlsArguments {
    /// Serve HTTPS with this certificate chain. It is read again when it changes
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// The private key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
}

/// The HTTP port of a node, and how to get in.
#[derive(Clone)]
pub struct Target {
    /// `HOST:PORT`.
    pub address: String,
    pub tls: Option<TlsConnector>,
    pub token: Option<Token>,
}

/// The whole value of the header `Authorization`.
#[derive(Clone)]
pub struct Token(pub String);

impl AccessArguments {
    /// `prefers_tls` turns on TLS for an address without a scheme, as `--cacert` does.
    pub fn target(&self, address: &str, prefers_tls: bool) -> Result<Target, Failure> {
        let (is_tls, address) = match address.split_once("://") {
            Some((scheme, rest)) => (scheme == "https", rest),
            None => (prefers_tls || self.cacert.is_some(), address),
        };
        let tls = is_tls.then(|| self.connector()).transpose()?;
        Ok(Target { address: address.to_owned(), tls, token: self.token()? })
    }

    pub fn token(&self) -> Result<Option<Token>, Failure> {
        let Some(path) = &self.token_file else { return Ok(None) };
        let file = read_text("--token-file", path)?;
        let token = file.trim_ascii();
        if !TOKEN_BYTES.contains(&token.len()) || !token.iter().all(u8::is_ascii_graphic) {
            let (least, most) = TOKEN_BYTES.into_inner();
            let problem = format!(
                "expected one word of {least} to {most} printable characters; \
                 create it with `head -c 24 /dev/urandom | base64 > token`"
            );
            return Err(unusable("--token-file", path, problem));
        }
        Ok(Some(Token(format!("Bearer {}", String::from_utf8_lossy(token)))))
    }

    fn connector(&self) -> Result<TlsConnector, Failure> {
        let trusted = match &self.cacert {
            Some(path) => certificates("--cacert", path)?,
            None => {
                let mut known = rustls_native_certs::load_native_certs().certs;
                known.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
                known
            }
        };
        let bad = |error: &dyn Display| Failure::usage(format!("--cacert: expected authorities: {error}"));
        let authorities = Authorities::new(trusted, provider()).map_err(|error| bad(&error))?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(authorities.server_verifier().map_err(|error| bad(&error))?);
        Ok(Arc::new(config.with_no_client_auth()).into())
    }
}

impl TlsArguments {
    pub fn read(self) -> Result<Option<Reloadable<TlsAcceptor>>, Failure> {
        let Some((chain, key)) = self.cert_file.zip(self.key_file) else { return Ok(None) };
        let files = vec![chain.clone(), key.clone()];
        let load = move || acceptor(&chain, &key).map_err(|failure| failure.message.unwrap_or_default());
        Reloadable::read(files, load).map(Some).map_err(Failure::usage)
    }
}

impl Target {
    /// A port without TLS and without a token.
    pub fn plain(address: impl ToString) -> Target {
        Target { address: address.to_string(), tls: None, token: None }
    }
}

impl Token {
    /// It compares hashes, so that its time says nothing about the token.
    pub fn admits(&self, header: &[u8]) -> bool {
        let (scheme, token) = self.0.as_bytes().split_at("Bearer ".len());
        header.split_at_checked(scheme.len()).is_some_and(|(their_scheme, theirs)| {
            their_scheme.eq_ignore_ascii_case(scheme)
                && digest(&SHA256, theirs).as_ref() == digest(&SHA256, token).as_ref()
        })
    }
}

fn acceptor(cert_file: &Path, key_file: &Path) -> Result<TlsAcceptor, Failure> {
    let chain = certificates("--cert-file", cert_file)?;
    let key = PrivateKeyDer::from_pem_slice(&read_text("--key-file", key_file)?)
        .map_err(|_| unusable("--key-file", key_file, "expected a private key in PEM format"))?;
    let identity = server_identity(chain, key, &provider()).map_err(|error| {
        unusable("--key-file", key_file, format!("expected the key of --cert-file: {error}"))
    })?;
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions");
    Ok(Arc::new(config.with_no_client_auth().with_cert_resolver(identity)).into())
}

fn certificates(flag: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let file = read_text(flag, path)?;
    let found = CertificateDer::pem_slice_iter(&file).collect::<Result<Vec<_>, _>>().ok();
    found
        .filter(|found| !found.is_empty())
        .ok_or_else(|| unusable(flag, path, "expected certificates in PEM format"))
}

/// A byte order mark would hide the first certificate of a file, or spoil a token.
fn read_text(flag: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    let file = read_credentials(path).map_err(|error| unusable(flag, path, error))?;
    Ok(file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&file).to_vec())
}

fn unusable(flag: &str, path: &Path, problem: impl Display) -> Failure {
    Failure::usage(format!("{flag} {}: {problem}", path.display()))
}
