//! Stand-ins for the certificates of servers and clients that Go accepts and webpki does not.
//!
//! OpenSSL makes two such kinds by default:
//!
//! - `openssl req -x509` marks every certificate as an authority, also with `-CA`.
//! - `openssl x509 -req` makes certificates of version 1.
//!
//! A stand-in is a copy that differs in this one field. webpki does all its checks on the copy,
//! except that the issuer's signature is verified over the original ([`OverOriginal`]). It sees
//! intermediate authorities in the same way, as it gets one link of a chain at a time.

use rustls::{CertificateError, Error};
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::asn1_rs::Any;
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::OID_X509_EXT_BASIC_CONSTRAINTS;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Version;

/// The field that says "version 3", in DER.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
const SEQUENCE: u8 = 0x30;

/// The stand-in for the certificate of a server or client; the certificate itself if it needs none.
pub(crate) fn stand_in<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let copy = parse(certificate).ok().and_then(|parsed| match parsed.version() {
        X509Version::V1 => as_version_3(certificate, &parsed),
        _ => as_no_authority(certificate, &parsed),
    });
    copy.map_or_else(|| certificate.as_ref().into(), CertificateDer::from)
}

fn as_version_3(certificate: &[u8], parsed: &X509Certificate<'_>) -> Option<Vec<u8>> {
    // Version 1 has no extensions. Go would ignore them, and the copy would make them count.
    if !parsed.extensions().is_empty() {
        return None;
    }
    let signed = parsed.tbs_certificate.as_ref();
    let signature = content(certificate)?.strip_prefix(signed)?;
    Some(sequence(&sequence(VERSION_3, content(signed)?), signature))
}

fn as_no_authority(certificate: &[u8], parsed: &X509Certificate<'_>) -> Option<Vec<u8>> {
    let constraints = parsed.get_extension_unique(&OID_X509_EXT_BASIC_CONSTRAINTS).ok()??;
    // A sequence that begins with the Boolean `cA`, which is true.
    let [SEQUENCE, _, 1, 1, is_authority @ 0xff, ..] = constraints.value else { return None };
    let mut copy = certificate.to_vec();
    copy[certificate.element_offset(is_authority)?] = 0;
    Some(copy)
}

/// The content of a DER element.
fn content(element: &[u8]) -> Option<&[u8]> {
    Any::from_der(element).ok().map(|(_, element)| element.data)
}

/// A DER sequence of two parts.
fn sequence(first: &[u8], rest: &[u8]) -> Vec<u8> {
    let length = first.len() + rest.len();
    let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
    match length {
        ..0x80 => [&[SEQUENCE, length as u8], first, rest].concat(),
        _ => [&[SEQUENCE, 0x80 | digits.len() as u8], digits, first, rest].concat(),
    }
}

/// Verifies a signature over the original where webpki requests one over the stand-in.
#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    pub(crate) algorithm: &'a dyn SignatureVerificationAlgorithm,
    /// The signed part of the stand-in.
    pub(crate) stand_in: &'a [u8],
    /// The signed part of the original.
    pub(crate) original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.stand_in { self.original } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

pub(crate) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}
