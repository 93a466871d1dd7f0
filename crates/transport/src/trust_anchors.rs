//! The trusted authorities that are valid at a given time.
//!
//! webpki takes only the name and the key of a trusted certificate, and ignores its dates. Go, and
//! with it etcd, checks them. So each verification gets the authorities that are valid at its time.

use std::sync::Arc;
use std::time::Duration;

use rustls::{CertificateError, Error, OtherError, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::certificate::{Validity, X509Certificate};
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;

/// The authorities, with their dates.
#[derive(Debug)]
pub(crate) struct TrustAnchors {
    all: Arc<RootCertStore>,
    /// For each of `all`. An authority with unreadable dates is never valid.
    details: Vec<Option<Details>>,
}

#[derive(Debug)]
struct Details {
    subject: String,
    validity: Validity,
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
    pub(crate) fn new(certificates: &[CertificateDer<'static>]) -> Result<TrustAnchors, Error> {
        let mut all = RootCertStore::empty();
        certificates.iter().try_for_each(|certificate| all.add(certificate.clone()))?;
        let details = certificates.iter().map(|certificate| {
            let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
            Some(Details { subject: parsed.subject().to_string(), validity: parsed.validity().clone() })
        });
        Ok(TrustAnchors { all: Arc::new(all), details: details.collect() })
    }

    /// All of them, whatever their dates.
    pub(crate) fn all(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.all)
    }

    /// Runs `verify` with the authorities that are valid at `now`. It may run it again with others,
    /// to find the reason for a refusal.
    pub(crate) fn verify_at<T>(
        &self,
        now: UnixTime,
        verify: impl Fn(Arc<RootCertStore>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let is_valid = |details: &Option<Details>| {
            details.as_ref().is_some_and(|details| check_dates(&details.validity, now).is_ok())
        };
        if self.details.iter().all(is_valid) {
            return verify(self.all());
        }
        let (valid, others): (Vec<_>, Vec<_>) =
            self.all.roots.iter().zip(&self.details).partition(|(_, details)| is_valid(details));
        let roots = valid.into_iter().map(|(anchor, _)| anchor.clone()).collect();
        verify(Arc::new(RootCertStore { roots })).map_err(|refusal| {
            let mut others = others.into_iter();
            match others
                .find(|&(anchor, _)| verify(Arc::new(RootCertStore { roots: vec![anchor.clone()] })).is_ok())
            {
                Some((_, Some(details))) => details.refusal(),
                _ => refusal,
            }
        })
    }
}

impl Details {
    fn refusal(&self) -> Error {
        let refusal = AuthorityNotValid {
            subject: self.subject.clone(),
            not_before: self.validity.not_before.to_string(),
            not_after: self.validity.not_after.to_string(),
        };
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Checks that `now` is within the dates of a certificate.
pub(crate) fn check_dates(validity: &Validity, now: UnixTime) -> Result<(), Error> {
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
