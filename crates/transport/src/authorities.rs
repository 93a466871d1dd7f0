//! Verification of certificates against trusted authorities.
//!
//! webpki does this, as in any program with rustls. But it refuses two kinds of certificates that
//! Go accepts, and with it etcd and its clients, and that `openssl` creates by default:
//!
//! - **A trusted certificate itself.** `openssl req -x509` creates a certificate that can sign
//!   others, which webpki does not accept for a server or client. Here it is accepted if it is one
//!   of the trusted certificates, byte for byte: whoever has its key could sign any other.
//! - **A client's certificate of version 1.** `openssl x509 -req` creates these without extensions.
//!   Here it is accepted if a trusted authority has signed it directly. Without extensions it names
//!   no host, so it can never be a server's.
//!
//! All other checks apply: dates, signatures, names and purposes, and that the other side has the
//! key. The dates of the authority count, too (`trust_anchors.rs`).

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey, public_key_to_spki};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, InconsistentKeys, PeerMisbehaved,
    RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::FromDer;
use x509_parser::x509::X509Version;

use crate::trust_anchors::{TrustAnchors, check_dates};

/// The trusted authorities.
#[derive(Clone, Debug)]
pub struct Authorities {
    certificates: Arc<Vec<CertificateDer<'static>>>,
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
        let anchors = Arc::new(TrustAnchors::new(&certificates)?);
        Ok(Authorities { certificates: Arc::new(certificates), anchors, provider })
    }

    /// Verifies servers' certificates.
    ///
    /// # Errors
    /// When there is no authority.
    pub fn server_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, VerifierBuilderError> {
        let webpki = self.webpki_for_servers(self.anchors.all())?;
        Ok(Arc::new(ServerVerifier { webpki, authorities: self.clone() }))
    }

    /// Verifies clients' certificates, and requires them.
    ///
    /// # Errors
    /// When there is no authority.
    pub fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
        let webpki = self.webpki_for_clients(self.anchors.all())?;
        Ok(Arc::new(ClientVerifier { webpki, authorities: self.clone() }))
    }

    fn webpki_for_servers(
        &self,
        roots: Arc<RootCertStore>,
    ) -> Result<Arc<WebPkiServerVerifier>, VerifierBuilderError> {
        WebPkiServerVerifier::builder_with_provider(roots, self.provider.clone()).build()
    }

    fn webpki_for_clients(
        &self,
        roots: Arc<RootCertStore>,
    ) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
        WebPkiClientVerifier::builder_with_provider(roots, self.provider.clone()).build()
    }

    /// Whether this is one of the trusted certificates.
    fn contain(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|trusted| trusted == certificate)
    }

    /// Verifies a client's certificate of version 1.
    fn check_version_1(&self, client: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        check_dates(client.validity(), now)?;
        // SHA-1 has collisions, and webpki does not accept it either.
        let algorithm = &client.signature_algorithm.algorithm;
        if [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm)
            || client.signature_algorithm != client.tbs_certificate.signature
        {
            return Err(CertificateError::BadSignature.into());
        }
        let mut refusal = CertificateError::UnknownIssuer.into();
        for authority in self.certificates.iter().filter_map(|authority| parse(authority).ok()) {
            if authority.subject().as_raw() != client.issuer().as_raw() || !may_sign_any(&authority) {
                continue;
            }
            refusal = match client.verify_signature(Some(authority.public_key())) {
                Ok(()) => match check_dates(authority.validity(), now) {
                    Ok(()) => return Ok(()),
                    Err(error) => error,
                },
                Err(_) => CertificateError::BadSignature.into(),
            };
        }
        Err(refusal)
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
    let of_version_1 = chain.first().and_then(version_1).map(|certificate| spki_of(&certificate));
    let identity = match of_version_1 {
        None => CertifiedKey::from_der(chain, key, provider)?,
        Some(public_key) => {
            let key = provider.key_provider.load_private_key(key)?;
            if key.public_key().is_some_and(|own| own != public_key) {
                return Err(InconsistentKeys::KeyMismatch.into());
            }
            CertifiedKey::new(chain, key)
        }
    };
    Ok(Arc::new(SingleCertAndKey::from(identity)))
}

/// The subject's common name. If there are several it is the last, as in Go and so in etcd.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = parse(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    std::str::from_utf8(name.as_slice()).ok().map(ToOwned::to_owned)
}

#[derive(Debug)]
struct ServerVerifier {
    /// Not for certificates: it has all authorities, whatever their dates.
    webpki: Arc<WebPkiServerVerifier>,
    authorities: Authorities,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.authorities.anchors.verify_at(now, |roots| {
            let webpki = self.authorities.webpki_for_servers(roots).map_err(no_authority)?;
            webpki.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
        });
        if verdict.is_ok() || !self.authorities.contain(end_entity) {
            return verdict;
        }
        check_trusted_itself(end_entity, now, |purposes| purposes.server_auth)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    /// Not for certificates: it has all authorities, whatever their dates.
    webpki: Arc<dyn ClientCertVerifier>,
    authorities: Authorities,
}

impl ClientVerifier {
    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.authorities.provider.signature_verification_algorithms
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verdict = self.authorities.anchors.verify_at(now, |roots| {
            let webpki = self.authorities.webpki_for_clients(roots).map_err(no_authority)?;
            webpki.verify_client_cert(end_entity, intermediates, now)
        });
        if verdict.is_ok() {
            return verdict;
        }
        if let Some(certificate) = version_1(end_entity) {
            self.authorities.check_version_1(&certificate, now)?;
        } else if self.authorities.contain(end_entity) {
            check_trusted_itself(end_entity, now, |purposes| purposes.client_auth)?;
        } else {
            return verdict;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match version_1(certificate) {
            None => self.webpki.verify_tls12_signature(message, certificate, signed),
            Some(certificate) => verify_tls12_signature(message, &certificate, signed, self.algorithms()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match version_1(certificate) {
            None => self.webpki.verify_tls13_signature(message, certificate, signed),
            Some(certificate) => {
                let key = spki_of(&certificate);
                verify_tls13_signature_with_raw_key(message, &key, signed, self.algorithms())
            }
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

/// Without revocation lists, building a verifier fails only if it has no authority.
fn no_authority(_: VerifierBuilderError) -> Error {
    CertificateError::UnknownIssuer.into()
}

/// In TLS 1.2 a signature scheme can be for several kinds of keys.
fn verify_tls12_signature(
    message: &[u8],
    certificate: &X509Certificate<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let offered = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let (_, candidates) = offered.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let key = &certificate.public_key().subject_public_key.data;
    let is_of_key = |algorithm: &&&dyn rustls_pki_types::SignatureVerificationAlgorithm| {
        public_key_to_spki(&algorithm.public_key_alg_id(), key) == spki_of(certificate)
    };
    let verified = candidates
        .iter()
        .find(is_of_key)
        .is_some_and(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok());
    match verified {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Checks the dates and purposes of a trusted certificate, and that it has no unknown critical
/// extensions.
fn check_trusted_itself(
    certificate: &CertificateDer<'_>,
    now: UnixTime,
    is_for_this: impl Fn(&x509_parser::extensions::ExtendedKeyUsage<'_>) -> bool,
) -> Result<(), Error> {
    ParsedCertificate::try_from(certificate)?;
    let certificate = parse(certificate)?;
    check_dates(certificate.validity(), now)?;
    let purposes = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    match purposes.is_none_or(|purposes| purposes.value.any || is_for_this(purposes.value)) {
        true => Ok(()),
        false => Err(CertificateError::InvalidPurpose.into()),
    }
}

/// Whether an authority may sign certificates for any name. One that is limited to some names is
/// not used: certificates of version 1 have no names to check.
fn may_sign_any(authority: &X509Certificate<'_>) -> bool {
    let is_authority = authority.version() == X509Version::V1 || authority.is_ca();
    let signs =
        authority.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    is_authority && signs && matches!(authority.name_constraints(), Ok(None))
}

/// A certificate of version 1, which webpki does not read.
fn version_1<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    parse(certificate)
        .ok()
        .filter(|parsed| parsed.version() == X509Version::V1 && parsed.extensions().is_empty())
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

fn spki_of(certificate: &X509Certificate<'_>) -> SubjectPublicKeyInfoDer<'static> {
    SubjectPublicKeyInfoDer::from(certificate.public_key().raw.to_vec())
}
