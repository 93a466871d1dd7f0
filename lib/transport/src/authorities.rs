//! The verifiers of servers and clients, and a side's own certificate, for rustls.
//!
//! They accept the certificates that Go accepts, and with it etcd and its clients: `chain.rs` and
//! `stand_in.rs` say how that differs from other programs with rustls.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ResolvesServerCert, VerifierBuilderError};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{Error, InconsistentKeys};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::chain::TrustAnchors;
use crate::stand_in::parse;
use crate::verifiers::{AnyServer, Trusted};

/// The trusted authorities.
#[derive(Clone, Debug)]
pub struct Authorities {
    anchors: Arc<TrustAnchors>,
    provider: Arc<CryptoProvider>,
}

impl Authorities {
    /// Trusts the owners of these certificates, each while its certificate is valid.
    ///
    /// # Errors
    /// When one of them cannot be read.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Authorities, Error> {
        Ok(Authorities { anchors: Arc::new(TrustAnchors::new(certificates)?), provider })
    }

    /// Verifies servers' certificates.
    ///
    /// # Errors
    /// When there is no authority.
    pub fn server_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, VerifierBuilderError> {
        Ok(Arc::new(self.verifier()?))
    }

    /// Verifies clients' certificates, and requires them.
    ///
    /// # Errors
    /// When there is no authority.
    pub fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
        Ok(Arc::new(self.verifier()?))
    }

    fn verifier(&self) -> Result<Trusted, VerifierBuilderError> {
        if self.anchors.roots.is_empty() {
            return Err(VerifierBuilderError::NoRootAnchors);
        }
        Ok(Trusted {
            anchors: Arc::clone(&self.anchors),
            subjects: self.anchors.roots.subjects(),
            keys: AnyServer(Arc::clone(&self.provider)),
        })
    }
}

/// A client's certificate chain and key.
///
/// # Errors
/// When one of them cannot be read, or they do not match.
pub fn client_identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<dyn ResolvesClientCert>, Error> {
    Ok(Arc::new(identity(chain, key, provider)?))
}

/// A server's certificate chain and key.
///
/// # Errors
/// When one of them cannot be read, or they do not match.
pub fn server_identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<Arc<dyn ResolvesServerCert>, Error> {
    Ok(Arc::new(identity(chain, key, provider)?))
}

fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, Error> {
    let key = provider.key_provider.load_private_key(key)?;
    let certificate = parse(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    if key.public_key().is_some_and(|own| own.as_ref() != certificate.public_key().raw) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(CertifiedKey::new(chain, key).into())
}
