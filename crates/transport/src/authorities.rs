//! The verifiers of servers and clients, and a side's own certificate, for rustls.
//!
//! They accept the certificates that Go accepts, and with it etcd and its clients: `chain.rs` and
//! `stand_in.rs` say how that differs from other programs with rustls.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, ResolvesServerCert, VerifierBuilderError};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, ExtendedKeyPurpose, InconsistentKeys, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use x509_parser::extensions::GeneralName;

use crate::chain::TrustAnchors;
use crate::stand_in::{parse, stand_in};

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

    fn verifier(&self) -> Result<Verifier, VerifierBuilderError> {
        if self.anchors.roots.is_empty() {
            return Err(VerifierBuilderError::NoRootAnchors);
        }
        Ok(Verifier {
            anchors: Arc::clone(&self.anchors),
            subjects: self.anchors.roots.subjects(),
            algorithms: self.provider.signature_verification_algorithms,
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

/// The subject's common name. If there are several it is the last, as in Go and so in etcd.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = parse(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    std::str::from_utf8(name.as_slice()).ok().map(ToOwned::to_owned)
}

/// Checks that a certificate is valid for a host.
pub(crate) fn check_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let verdict = verify_server_name(&ParsedCertificate::try_from(&stand_in(certificate))?, host);
    verdict.or_else(|refusal| if has_wildcard_for(certificate, host) { Ok(()) } else { Err(refusal) })
}

/// Unlike webpki, Go takes a wildcard before a single label, as `*.etcd` for the pods of a service.
fn has_wildcard_for(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    let (Ok(certificate), ServerName::DnsName(host)) = (parse(certificate), host) else { return false };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return false };
    let Some((_, domain)) = host.as_ref().trim_end_matches('.').split_once('.') else { return false };
    let wildcard = format!("*.{domain}");
    let is_wildcard = |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(&wildcard));
    names.value.general_names.iter().any(is_wildcard)
}

#[derive(Debug)]
struct Verifier {
    anchors: Arc<TrustAnchors>,
    /// Of the anchors. They tell a client which of its certificates to show.
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.anchors.verify(
            end_entity,
            intermediates,
            &ExtendedKeyPurpose::ServerAuth,
            self.algorithms.all,
            now,
        )?;
        check_host(end_entity, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &stand_in(certificate), signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &stand_in(certificate), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.anchors.verify(
            end_entity,
            intermediates,
            &ExtendedKeyPurpose::ClientAuth,
            self.algorithms.all,
            now,
        )?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
