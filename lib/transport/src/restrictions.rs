//! Restrictions on verified certificates: revocation lists and names.
//!
//! As in etcd, a list is trusted because only an operator can write its file. Its signature, its
//! dates and its issuer are not checked. An issuer's name has many encodings (RFC 5280, 7.1), and
//! programs in Go write another one into a list than the certificates have.

use std::collections::BTreeSet;

use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, ServerName};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::stand_in::{parse, stand_in};

/// Certificates that their authorities have revoked, by serial number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revoked(BTreeSet<Vec<u8>>);

impl Revoked {
    /// Reads revocation lists: several in PEM, or one in DER.
    ///
    /// # Errors
    /// When the file has no valid list.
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
            revoked.extend(list.iter_revoked_certificates().map(|entry| entry.serial().to_bytes_be()));
        }
        Ok(Revoked(revoked))
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        // A certificate that cannot be read was not verified either.
        parse(certificate).is_ok_and(|certificate| self.0.contains(&certificate.serial.to_bytes_be()))
    }
}

/// The beginning of the description of a valid certificate that has no allowed name.
pub(crate) const COMMON_NAME: &str = "the common name ";

/// The conditions that a valid certificate must meet in addition.
#[derive(Clone, Debug, Default)]
pub struct Restrictions {
    /// These certificates are refused wherever they are in the chain.
    pub revoked: Revoked,
    /// Unless empty, the certificate must be valid for one of these hosts.
    pub host_names: Vec<ServerName<'static>>,
    /// Unless empty, the certificate must have one of these common names.
    pub common_names: Vec<String>,
}

impl Restrictions {
    /// The other side gets an alert, and this side's log says which name there is.
    pub(crate) fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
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
    let mut names = names.value.general_names.iter();
    names.any(|name| matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(&wildcard)))
}
