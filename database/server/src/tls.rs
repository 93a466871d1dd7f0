//! TLS for the client port, configured by flags with the same meaning as in etcd.
//!
//! With a `trusted_ca_file`, or with `client_cert_auth`, clients need a certificate that this
//! authority has signed. With `client_cert_auth` alone etcd trusts the system's authorities, which
//! admits anyone who has bought a certificate. Here that is an error.
//!
//! All files are PEM. Errors name the file and what was expected in it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use synod_transport::{
    Authorities, Reloadable, Restricted, Restrictions, Revoked, client_identity, disable_client_resumption,
    disable_server_resumption, provider, read_credentials, server_identity,
};

/// The TLS files of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerFiles {
    /// `--cert-file`: the certificate, then its intermediate certificates.
    pub cert_file: PathBuf,
    /// `--key-file`: its private key.
    pub key_file: PathBuf,
    /// `--trusted-ca-file`: the authorities for clients' certificates.
    pub trusted_ca_file: Option<PathBuf>,
    /// `--client-cert-auth`: every client needs a certificate.
    pub client_cert_auth: bool,
}

/// Restrictions on clients with certificates that the authorities have signed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientRestrictions {
    /// `--client-crl-file`: certificates that were revoked (PEM or DER).
    pub crl_file: Option<PathBuf>,
    /// `--client-cert-allowed-hostname`: unless empty, a certificate must be valid for one of
    /// these.
    pub allowed_host_names: Vec<ServerName<'static>>,
    /// `allowed-cn`: unless empty, a certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
}

impl ClientRestrictions {
    fn revoked(&self) -> Result<Revoked, TlsError> {
        let Some(path) = &self.crl_file else { return Ok(Revoked::default()) };
        let read = read_credentials(path).map_err(|error| error.to_string());
        let revoked = read.and_then(|file| Revoked::read(&file));
        revoked
            .map_err(|error| problem(Role::Authority, path, format!("expected its revocation list: {error}")))
    }
}

/// The TLS files of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFiles {
    /// `--cacert`, or `--peer-trusted-ca-file`: the authorities for servers' certificates.
    pub trusted_ca_file: PathBuf,
    /// The client's own certificate and private key, for servers that require one.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read, or its content is not as expected.
    #[error("{role} {}: {problem}", path.display())]
    File {
        /// The purpose of the file.
        role: Role,
        /// The file that could not be used.
        path: PathBuf,
        /// What is wrong with the file, in words for the operator.
        problem: String,
    },
    /// Clients need certificates, but there is no authority for them.
    #[error(
        "client certificates are demanded (client-cert-auth), but no trusted-ca-file says who signs them"
    )]
    NoAuthority,
    /// The certificate and the key do not match.
    #[error("the certificate in {} and the key in {} cannot be used: {problem}", cert_file.display(), key_file.display())]
    Identity {
        /// The file that has the certificate.
        cert_file: PathBuf,
        /// The file that has the private key.
        key_file: PathBuf,
        /// Why the two cannot be used together, in words for the operator.
        problem: String,
    },
}

/// The purpose of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Its own certificate.
    Certificate,
    /// The private key of that certificate.
    Key,
    /// The authorities for the other side's certificates.
    Authority,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Certificate => "certificate file",
            Role::Key => "key file",
            Role::Authority => "trusted CA file",
        })
    }
}

impl ServerFiles {
    /// Reads the files now, and again whenever they change.
    ///
    /// # Errors
    /// [`TlsError`], only from this first reading of the files.
    pub fn load(&self) -> Result<Arc<Reloadable<ServerConfig>>, TlsError> {
        self.load_with(&ClientRestrictions::default())
    }

    /// As [`ServerFiles::load`], with restrictions on clients that need a certificate.
    ///
    /// # Errors
    /// As [`ServerFiles::load`].
    pub fn load_with(
        &self,
        restrictions: &ClientRestrictions,
    ) -> Result<Arc<Reloadable<ServerConfig>>, TlsError> {
        let pair = [self.cert_file.clone(), self.key_file.clone()];
        let others = self.trusted_ca_file.iter().chain(&restrictions.crl_file).cloned();
        let files = pair.into_iter().chain(others).collect();
        let this = self.clone();
        let restrictions = restrictions.clone();
        Ok(Arc::new(Reloadable::read(files, move || this.config(&restrictions))?))
    }

    /// Reads the files. The configuration offers HTTP/2 and HTTP/1.1.
    fn config(&self, restrictions: &ClientRestrictions) -> Result<ServerConfig, TlsError> {
        let (chain, key) = identity(&self.cert_file, &self.key_file)?;
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions");
        let builder = match &self.trusted_ca_file {
            Some(file) => {
                let verifier = authorities(file)?.client_verifier();
                let verifier = verifier.map_err(|error| problem(Role::Authority, file, error))?;
                builder.with_client_cert_verifier(Arc::new(Restricted {
                    verifier,
                    restrictions: Restrictions {
                        revoked: restrictions.revoked()?,
                        host_names: restrictions.allowed_host_names.clone(),
                        common_names: restrictions.allowed_common_names.clone(),
                    },
                }))
            }
            None if self.client_cert_auth => return Err(TlsError::NoAuthority),
            None => builder.with_no_client_auth(),
        };
        let identity = server_identity(chain, key, &provider())
            .map_err(|error| identity_error(&self.cert_file, &self.key_file, &error))?;
        let mut config = builder.with_cert_resolver(identity);
        // A resumed session would skip the check of the client's certificate, which may have
        // expired.
        if self.trusted_ca_file.is_some() {
            disable_server_resumption(&mut config);
        }
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(config)
    }
}

impl ClientFiles {
    /// Reads the files. The configuration offers HTTP/2.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let verifier = authorities(&self.trusted_ca_file)?
            .server_verifier()
            .map_err(|error| problem(Role::Authority, &self.trusted_ca_file, error))?;
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((cert_file, key_file)) => {
                let (chain, key) = identity(cert_file, key_file)?;
                builder.with_client_cert_resolver(
                    client_identity(chain, key, &provider())
                        .map_err(|error| identity_error(cert_file, key_file, &error))?,
                )
            }
        };
        disable_client_resumption(&mut config);
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Arc::new(config))
    }
}

fn identity(
    cert_file: &Path,
    key_file: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let chain = certificates(Role::Certificate, cert_file)?;
    let key = PrivateKeyDer::from_pem_slice(&read(Role::Key, key_file)?).map_err(|error| match error {
        pem::Error::NoItemsFound => problem(Role::Key, key_file, "there is no private key in it"),
        error => pem_problem(Role::Key, key_file, error),
    })?;
    Ok((chain, key))
}

fn authorities(file: &Path) -> Result<Authorities, TlsError> {
    let certificates = certificates(Role::Authority, file)?;
    Authorities::new(certificates, provider()).map_err(|error| problem(Role::Authority, file, error))
}

fn certificates(role: Role, file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(role, file)?).collect();
    let found = found.map_err(|error| pem_problem(role, file, error))?;
    if found.is_empty() { Err(problem(role, file, "there is no certificate in it")) } else { Ok(found) }
}

fn read(role: Role, file: &Path) -> Result<Vec<u8>, TlsError> {
    read_credentials(file).map_err(|error| problem(role, file, error))
}

fn pem_problem(role: Role, file: &Path, error: pem::Error) -> TlsError {
    problem(role, file, format!("it is not PEM: {error}"))
}

fn problem(role: Role, file: &Path, problem: impl ToString) -> TlsError {
    TlsError::File { role, path: file.to_owned(), problem: problem.to_string() }
}

fn identity_error(cert_file: &Path, key_file: &Path, error: &rustls::Error) -> TlsError {
    let problem = error.to_string();
    TlsError::Identity { cert_file: cert_file.to_owned(), key_file: key_file.to_owned(), problem }
}
