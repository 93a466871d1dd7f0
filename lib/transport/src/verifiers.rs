//! The verifiers of certificates that rustls calls during a handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, CryptoProvider};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ExtendedKeyPurpose, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::chain::TrustAnchors;
use crate::restrictions::{Restrictions, check_host};
use crate::stand_in::stand_in;

/// The three methods with which every verifier checks the signatures of a handshake. They are
/// passed on to a verifier that has the same methods.
macro_rules! signatures_by {
    ($this:ident => $checker:expr) => {
        signatures_by!($this => $checker, verify_tls12_signature);
        signatures_by!($this => $checker, verify_tls13_signature);

        fn supported_verify_schemes(&$this) -> Vec<SignatureScheme> {
            $checker.supported_verify_schemes()
        }
    };
    ($this:ident => $checker:expr, $method:ident) => {
        fn $method(
            &$this,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $checker.$method(message, certificate, signed)
        }
    };
}

/// A verifier that accepts every certificate whose key the server has. The connection is encrypted,
/// but the server's identity is unknown.
#[derive(Debug)]
pub struct AnyServer(pub Arc<CryptoProvider>);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        crypto::verify_tls12_signature(message, &stand_in(certificate), signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, &stand_in(certificate), signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// Accepts the other side if a trusted authority has signed its certificate.
#[derive(Debug)]
pub(crate) struct Trusted {
    pub(crate) anchors: Arc<TrustAnchors>,
    /// The subjects of the anchors, by which a client chooses its certificate.
    pub(crate) subjects: Vec<DistinguishedName>,
    /// Checks only that the other side has the key of its certificate.
    pub(crate) keys: AnyServer,
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let algorithms = self.keys.0.signature_verification_algorithms.all;
        self.anchors.verify(end_entity, intermediates, &ExtendedKeyPurpose::ServerAuth, algorithms, now)?;
        check_host(end_entity, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    signatures_by!(self => self.keys);
}

impl ClientCertVerifier for Trusted {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let algorithms = self.keys.0.signature_verification_algorithms.all;
        self.anchors.verify(end_entity, intermediates, &ExtendedKeyPurpose::ClientAuth, algorithms, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signatures_by!(self => self.keys);
}

/// Accepts the other side if another verifier does, and it meets the restrictions.
#[derive(Debug)]
pub struct Restricted<V> {
    /// Verifies the certificate itself.
    pub verifier: V,
    /// The further conditions for the certificate.
    pub restrictions: Restrictions,
}

impl ClientCertVerifier for Restricted<Arc<dyn ClientCertVerifier>> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(end_entity, intermediates, now)?;
        self.restrictions.check(end_entity, intermediates)?;
        Ok(verified)
    }

    signatures_by!(self => self.verifier);
}

impl ServerCertVerifier for Restricted<Arc<dyn ServerCertVerifier>> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            self.verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)?;
        self.restrictions.check(end_entity, intermediates)?;
        Ok(verified)
    }

    signatures_by!(self => self.verifier);
}
