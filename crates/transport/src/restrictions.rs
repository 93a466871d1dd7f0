//! Restrictions on verified certificates: revocation lists and names.
//!
//! As in etcd a list is believed because of who can write its file: its signature and its dates are
//! not checked, and authorities without a list revoke nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::authorities::{check_host, common_name};

/// Certificates that their authorities have revoked, by issuer and serial number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revoked(BTreeSet<(Vec<u8>, Vec<u8>)>);

impl Revoked {
    /// Reads revocation lists: several in PEM, or one in DER.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn read(file: &[u8]) -> Result<Revoked, String> {
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(file).collect();
        let mut lists = lists.map_err(|error| format!("it is not PEM: {error}"))?;
        if lists.is_empty() {
            lists.push(CertificateRevocationListDer::from(file));
        }
        let mut revoked = BTreeSet::new();
        for list in &lists {
            let (_, list) = CertificateRevocationList::from_der(list)
                .map_err(|_| "there is no revocation list in it".to_owned())?;
            let issuer = list.issuer().as_raw().to_vec();
            revoked.extend(
                list.iter_revoked_certificates().map(|entry| (issuer.clone(), entry.raw_serial().to_vec())),
            );
        }
        Ok(Revoked(revoked))
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        // A certificate that cannot be read was not verified either.
        X509Certificate::from_der(certificate).is_ok_and(|(_, certificate)| {
            self.0.contains(&(certificate.issuer().as_raw().to_vec(), certificate.raw_serial().to_vec()))
        })
    }
}

/// Begins what is said of a valid certificate that has no allowed name.
pub(crate) const COMMON_NAME: &str = "the common name ";

/// Whom a valid certificate does not admit.
#[derive(Clone, Debug, Default)]
pub struct Restrictions {
    /// Refused wherever they are in the chain.
    pub revoked: Revoked,
    /// Unless empty, the certificate must be valid for one of these hosts.
    pub host_names: Vec<ServerName<'static>>,
    /// Unless empty, the certificate must have one of these common names.
    pub common_names: Vec<String>,
}

impl Restrictions {
    /// The other side gets an alert, and this side's log says which name there is.
    fn check(&self, end_entity: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Result<(), Error> {
        if std::iter::once(end_entity).chain(others).any(|certificate| self.revoked.contains(certificate)) {
            return Err(CertificateError::Revoked.into());
        }
        let is_valid_for = |name| check_host(end_entity, name).is_ok();
        let found = common_name(end_entity);
        let has_name = found.as_ref().is_some_and(|name| self.common_names.contains(name));
        let expected = if !self.host_names.is_empty() && !self.host_names.iter().any(is_valid_for) {
            self.host_names.first().cloned()
        } else if !self.common_names.is_empty() && !has_name {
            self.common_names.first().and_then(|name| ServerName::try_from(name.clone()).ok())
        } else {
            return Ok(());
        };
        let presented = vec![match found {
            Some(name) => format!("{COMMON_NAME}{name:?}"),
            None => format!("{COMMON_NAME}none"),
        }];
        Err(match expected {
            Some(expected) => CertificateError::NotValidForNameContext { expected, presented }.into(),
            None => CertificateError::NotValidForName.into(),
        })
    }
}

/// Accepts the other side if another verifier does, and it meets the restrictions.
#[derive(Debug)]
pub struct Restricted<V> {
    /// Verifies the certificate itself.
    pub verifier: V,
    /// What it must meet besides.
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

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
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

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
