//! Verifies the chain from a certificate to a trusted authority by Go's rules, which are etcd's.
//!
//! Chains are found here, by the names of their issuers. webpki verifies each link: the encoding,
//! critical extensions and dates of a certificate, and its issuer's signature. It does not get the
//! whole chain, because Go differs from it in these points:
//!
//! - Of a trusted certificate webpki takes only name, key and name constraints. Go also checks its
//!   dates, its path length, its purposes, its critical extensions, and that it is an authority.
//! - An issuer with key usages must have `keyCertSign`.
//! - `anyExtendedKeyUsage` allows every purpose.
//! - A trusted certificate is accepted for a server or client without an issuer.
//! - A chain may have more than six intermediate authorities.
//! - Name constraints have [other rules](crate::name_constraints).

use std::sync::Arc;
use std::time::Duration;

use rustls::{CertificateError, Error, ExtendedKeyPurpose, OtherError, RootCertStore};
use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::certificate::{Validity, X509Certificate};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::name_constraints::{COMPARISONS_MAX, check_names};
use crate::stand_in::{OverOriginal, parse, stand_in};

/// The most signatures that are verified for one certificate, as in Go. It bounds a chain's length.
const SIGNATURES_MAX: usize = 100;
/// The most issuers that are tried. A few certificates of one name form very many chains.
const STEPS_MAX: usize = 1_000;
/// The extensions below 2.5.29 that Go knows, so that a trusted certificate may mark them critical.
const KNOWN_EXTENSIONS: [u8; 10] = [15, 17, 19, 30, 31, 32, 33, 36, 37, 54];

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
        EndEntityCert::try_from(&stand_in(certificate)).map_err(refusal)?;
        let own = Parsed::of(certificate)?;
        check_dates(own.fields.validity(), now)?;
        if self.certificates.iter().any(|trusted| trusted == certificate) {
            return check_purpose(&own.fields, purpose);
        }
        let intermediates: Vec<_> = intermediates.iter().filter_map(|der| Parsed::of(der).ok()).collect();
        let mut search = Search {
            anchors: self,
            intermediates: &intermediates,
            purpose,
            algorithms,
            now,
            steps_left: STEPS_MAX,
            signatures_left: SIGNATURES_MAX,
            comparisons_left: COMPARISONS_MAX,
            refusal: CertificateError::UnknownIssuer.into(),
        };
        if search.complete(&mut vec![&own]) { Ok(()) } else { Err(search.refusal) }
    }

    /// The trusted certificates with the name of a certificate's issuer.
    fn issuers_of(&self, certificate: &Parsed<'_>) -> Vec<Parsed<'_>> {
        let name = certificate.fields.issuer().as_raw();
        // An anchor has its name without the header. Only these few are parsed.
        let anchors = self.roots.roots.iter().zip(&self.certificates);
        let likely = anchors.filter(|(anchor, _)| name.ends_with(&anchor.subject));
        likely
            .filter_map(|(_, der)| Parsed::of(der).ok())
            .filter(|issuer| issuer.is_named_by(certificate))
            .collect()
    }
}

/// A certificate with its fields.
struct Parsed<'a> {
    der: &'a CertificateDer<'a>,
    fields: X509Certificate<'a>,
}

impl<'a> Parsed<'a> {
    fn of(der: &'a CertificateDer<'a>) -> Result<Parsed<'a>, Error> {
        Ok(Parsed { der, fields: parse(der)? })
    }

    fn is_named_by(&self, issued: &Parsed<'_>) -> bool {
        self.fields.subject().as_raw() == issued.fields.issuer().as_raw()
    }

    fn has_same_owner(&self, other: &Parsed<'_>) -> bool {
        self.fields.subject().as_raw() == other.fields.subject().as_raw()
            && self.fields.public_key().raw == other.fields.public_key().raw
    }
}

/// The search for a valid chain of one certificate.
struct Search<'a> {
    anchors: &'a TrustAnchors,
    intermediates: &'a [Parsed<'a>],
    purpose: &'a ExtendedKeyPurpose,
    algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    now: UnixTime,
    steps_left: usize,
    signatures_left: usize,
    comparisons_left: usize,
    /// The best explanation so far of why there is no chain.
    refusal: Error,
}

impl<'a> Search<'a> {
    /// Whether a chain can be continued to a valid one. It begins with the server or client.
    fn complete(&mut self, chain: &mut Vec<&'a Parsed<'a>>) -> bool {
        let last = chain[chain.len() - 1];
        for anchor in self.anchors.issuers_of(last) {
            match self.check(&[chain.as_slice(), &[&anchor]].concat()) {
                Ok(()) => return true,
                Err(error) if rank(&error) > rank(&self.refusal) => self.refusal = error,
                Err(_) => {}
            }
        }
        for issuer in self.intermediates.iter().filter(|issuer| issuer.is_named_by(last)) {
            if self.steps_left == 0 || self.signatures_left <= chain.len() {
                break;
            }
            self.steps_left -= 1;
            if chain.iter().any(|earlier| earlier.has_same_owner(issuer)) {
                continue;
            }
            chain.push(issuer);
            if self.complete(chain) {
                return true;
            }
            chain.pop();
        }
        false
    }

    /// Checks a chain that ends with a trusted certificate.
    fn check(&mut self, chain: &[&Parsed<'_>]) -> Result<(), Error> {
        // From the top, so that no key is used before a trusted authority has vouched for it.
        for link in chain.windows(2).rev() {
            self.check_link(link[0], link[1])?;
        }
        let chain: Vec<&X509Certificate<'_>> = chain.iter().map(|certificate| &certificate.fields).collect();
        let is_version_1 = chain[0].version() == X509Version::V1;
        check_purpose(chain[0], self.purpose)?;
        for (at, issuer) in chain.iter().enumerate().skip(1) {
            if at + 1 < chain.len() && (!issuer.is_ca() || issuer.version() != X509Version::V3) {
                return Err(refusal(webpki::Error::EndEntityUsedAsCa));
            }
            // Version 1 has no names that an authority's constraints could be checked against.
            let evades_constraints = is_version_1 && !matches!(issuer.name_constraints(), Ok(None));
            if !may_sign(issuer) || evades_constraints {
                return Err(CertificateError::UnknownIssuer.into());
            }
            let constraints = issuer.basic_constraints().ok().flatten();
            let length_max = constraints.and_then(|constraints| constraints.value.path_len_constraint);
            if length_max.is_some_and(|length_max| at - 1 > length_max as usize) {
                return Err(refusal(webpki::Error::PathLenConstraintViolated));
            }
            // For version 1 callers expect the plain error about dates.
            check_dates(issuer.validity(), self.now)
                .map_err(|error| if is_version_1 { error } else { authority_not_valid(issuer).into() })?;
            check_purpose(issuer, self.purpose)?;
            check_critical_extensions(issuer)?;
            check_names(issuer, &chain[..at], &mut self.comparisons_left)?;
        }
        Ok(())
    }

    /// Lets webpki verify a certificate as that of a server, whose only authority is `issuer`.
    fn check_link(&mut self, certificate: &Parsed<'_>, issuer: &Parsed<'_>) -> Result<(), Error> {
        let exceeded = || refusal(webpki::Error::MaximumSignatureChecksExceeded);
        self.signatures_left = self.signatures_left.checked_sub(1).ok_or_else(exceeded)?;
        let anchor = webpki::anchor_from_trusted_cert(issuer.der).map_err(refusal)?;
        let anchors = [TrustAnchor { name_constraints: None, ..anchor }];
        let copy = stand_in(certificate.der);
        let parsed_copy = parse(&copy)?;
        let (stand_in, original) =
            (parsed_copy.tbs_certificate.as_ref(), certificate.fields.tbs_certificate.as_ref());
        let algorithms: Vec<_> =
            self.algorithms.iter().map(|&algorithm| OverOriginal { algorithm, stand_in, original }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|algorithm| algorithm as _).collect();
        let end_entity = EndEntityCert::try_from(&copy).map_err(refusal)?;
        let verified =
            end_entity.verify_for_usage(&algorithms, &anchors, &[], self.now, AnyPurpose, None, None);
        verified.map(drop).map_err(refusal)
    }
}

/// How much a refusal says. A wrong signature may only mean that two authorities have one name.
fn rank(refusal: &Error) -> u8 {
    match refusal {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => 0,
        Error::InvalidCertificate(CertificateError::BadSignature) => 1,
        _ => 2,
    }
}

fn check_critical_extensions(issuer: &X509Certificate<'_>) -> Result<(), Error> {
    let is_known = |oid: &[u8]| matches!(oid, [0x55, 29, number] if KNOWN_EXTENSIONS.contains(number));
    if issuer.extensions().iter().any(|extension| extension.critical && !is_known(extension.oid.as_bytes())) {
        return Err(refusal(webpki::Error::UnsupportedCriticalExtension));
    }
    Ok(())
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
