//! Verifies the chain from a certificate to a trusted authority by Go's rules, which are etcd's.
//!
//! webpki finds the chains, and checks signatures, dates, name constraints and the path lengths of
//! intermediate authorities. Go differs in these points, which are checked here:
//!
//! - Of a trusted certificate webpki takes only name, key and name constraints. Go also checks its
//!   dates, its path length, its purposes, and that it is an authority.
//! - An issuer with key usages must have `keyCertSign`.
//! - `anyExtendedKeyUsage` allows every purpose.
//! - A trusted certificate is accepted for a server or client without an issuer.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use rustls::{CertificateError, Error, ExtendedKeyPurpose, OtherError, RootCertStore};
use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};
use x509_parser::certificate::{Validity, X509Certificate};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::stand_in::{OverOriginal, parse, stand_in};

/// The trusted certificates.
#[derive(Debug)]
pub(crate) struct TrustAnchors {
    pub(crate) roots: RootCertStore,
    /// One for each of `roots`.
    certificates: Vec<CertificateDer<'static>>,
}

/// A certificate is refused only because of the dates of its authority.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected an authority that is valid now, found {subject:?}, valid from {not_before} to {not_after}: \
     put a renewed one into the trusted CA file, or set this machine's clock"
)]
pub(crate) struct AuthorityNotValid {
    subject: String,
    not_before: String,
    not_after: String,
}

impl TrustAnchors {
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<TrustAnchors, Error> {
        let mut roots = RootCertStore::empty();
        certificates.iter().try_for_each(|certificate| roots.add(certificate.clone()))?;
        Ok(TrustAnchors { roots, certificates })
    }

    /// Verifies the certificate of a server or client, but not its host names.
    pub(crate) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: &ExtendedKeyPurpose,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        now: UnixTime,
    ) -> Result<(), Error> {
        let copy = stand_in(certificate);
        let end_entity = EndEntityCert::try_from(&copy).map_err(refusal)?;
        let (original, parsed_copy) = (parse(certificate)?, parse(&copy)?);
        if self.certificates.iter().any(|trusted| trusted == certificate) {
            check_dates(original.validity(), now)?;
            return check_purpose(&original, purpose);
        }
        let signed = (parsed_copy.tbs_certificate.as_ref(), original.tbs_certificate.as_ref());
        let over_original = |&algorithm| OverOriginal { algorithm, stand_in: signed.0, original: signed.1 };
        let algorithms: Vec<_> = algorithms.iter().map(over_original).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|algorithm| algorithm as _).collect();
        // The refusal of a complete chain says more than webpki's errors about other attempts.
        let own_refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_path(&original, path, purpose, now).map_err(|error| {
                own_refusal.set(Some(error));
                webpki::Error::UnknownIssuer
            })
        };
        let roots = &self.roots.roots;
        let verified = end_entity.verify_for_usage(
            &algorithms,
            roots,
            intermediates,
            now,
            AnyPurpose,
            None,
            Some(&check),
        );
        verified.map(drop).map_err(|error| own_refusal.take().unwrap_or_else(|| refusal(error)))
    }

    /// Does Go's further checks on a chain that webpki accepts.
    fn check_path(
        &self,
        end_entity: &X509Certificate<'_>,
        path: &VerifiedPath<'_>,
        purpose: &ExtendedKeyPurpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        // A renewed authority may equal the old one in name and key, so this compares addresses.
        let index = self.roots.roots.iter().position(|root| std::ptr::eq(root, path.anchor()));
        let anchor = &self.certificates[index.ok_or(CertificateError::UnknownIssuer)?];
        let issuers =
            path.intermediate_certificates().map(|issuer| issuer.der()).chain([anchor.as_ref().into()]);
        check_purpose(end_entity, purpose)?;
        for (intermediates_below, issuer) in issuers.enumerate() {
            let issuer = parse(&issuer)?;
            // Version 1 has no names that an authority's constraints could be checked against.
            let evades_constraints =
                end_entity.version() == X509Version::V1 && !matches!(issuer.name_constraints(), Ok(None));
            if !may_sign(&issuer) || evades_constraints {
                return Err(CertificateError::UnknownIssuer.into());
            }
            let constraints = issuer.basic_constraints().ok().flatten();
            let length_max = constraints.and_then(|constraints| constraints.value.path_len_constraint);
            if length_max.is_some_and(|length_max| intermediates_below > length_max as usize) {
                return Err(refusal(webpki::Error::PathLenConstraintViolated));
            }
            // For version 1 callers expect the plain error about dates.
            check_dates(issuer.validity(), now).map_err(|error| match end_entity.version() {
                X509Version::V1 => error,
                _ => authority_not_valid(&issuer).into(),
            })?;
            check_purpose(&issuer, purpose)?;
        }
        Ok(())
    }
}

/// Leaves the purposes to [`check_purpose`].
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, _purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// A certificate without extended key usages has every purpose.
fn check_purpose(certificate: &X509Certificate<'_>, required: &ExtendedKeyPurpose) -> Result<(), Error> {
    let usages = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let Some(usages) = usages.map(|usages| usages.value) else { return Ok(()) };
    let known = [
        usages.server_auth.then_some(ExtendedKeyPurpose::ServerAuth),
        usages.client_auth.then_some(ExtendedKeyPurpose::ClientAuth),
    ];
    let presented: Vec<_> = known.into_iter().flatten().collect();
    if usages.any || presented.contains(required) {
        return Ok(());
    }
    Err(CertificateError::InvalidPurposeContext { required: required.clone(), presented }.into())
}

fn may_sign(issuer: &X509Certificate<'_>) -> bool {
    let is_authority = issuer.version() == X509Version::V1 || issuer.is_ca();
    is_authority
        && issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

fn authority_not_valid(authority: &X509Certificate<'_>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(AuthorityNotValid {
        subject: authority.subject().to_string(),
        not_before: authority.validity().not_before.to_string(),
        not_after: authority.validity().not_after.to_string(),
    })))
}

/// webpki's error in the terms of rustls, which choose the alert for the other side.
fn refusal(error: webpki::Error) -> Error {
    use webpki::Error as Found;
    Error::InvalidCertificate(match error {
        Found::BadDer | Found::BadDerTime | Found::TrailingData(_) => CertificateError::BadEncoding,
        Found::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Found::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Found::InvalidCertValidity => CertificateError::Expired,
        Found::UnknownIssuer => CertificateError::UnknownIssuer,
        Found::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Found::UnsupportedSignatureAlgorithmContext(found) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: found.signature_algorithm_id,
                supported_algorithms: found.supported_algorithms,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Checks that `now` is within the dates of a certificate.
fn check_dates(validity: &Validity, now: UnixTime) -> Result<(), Error> {
    let seconds = |time: ASN1Time| {
        UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().max(0).unsigned_abs()))
    };
    let (not_before, not_after) = (seconds(validity.not_before), seconds(validity.not_after));
    if now < not_before {
        Err(CertificateError::NotValidYetContext { time: now, not_before }.into())
    } else if now > not_after {
        Err(CertificateError::ExpiredContext { time: now, not_after }.into())
    } else {
        Ok(())
    }
}
