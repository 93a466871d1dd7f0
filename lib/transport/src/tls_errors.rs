//! Explains why a TLS handshake failed, and how to fix it.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use crate::chain::AuthorityNotValid;
use crate::name_constraints::NameConstraintViolation;
use crate::restrictions::COMMON_NAME;

/// The library's error text, followed by advice, if there is any. Alerts have the names that etcd's
/// users find in its log.
pub fn explain_tls(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let text = match cause {
        Some(Error::AlertReceived(alert)) => match go_name(*alert) {
            Some(name) => format!("remote error: tls: {name}"),
            None => error.to_string(),
        },
        // The library would print the fields, not the sentence.
        Some(Error::InvalidCertificate(CertificateError::Other(other)))
            if other.0.is::<AuthorityNotValid>() || other.0.is::<NameConstraintViolation>() =>
        {
            format!("invalid peer certificate: {}", other.0)
        }
        _ => error.to_string(),
    };
    match cause.and_then(remedy) {
        Some(remedy) => format!("{text}: {remedy}"),
        None => text,
    }
}

/// How Go names an alert about certificates.
fn go_name(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::CertificateRequired => "certificate required",
        _ => return None,
    })
}

/// The advice for the side that got the error.
fn remedy(error: &Error) -> Option<&'static str> {
    Some(match error {
        Error::InvalidCertificate(problem) => for_certificate(problem)?,
        Error::AlertReceived(alert) => for_alert(*alert)?,
        Error::NoCertificatesPresented => {
            "the other side must show a certificate that one of this side's trusted authorities signed"
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not speak TLS here: is its URL http, or is this another port?"
        }
        _ => return None,
    })
}

/// The advice when this side refuses the other side's certificate.
fn for_certificate(problem: &CertificateError) -> Option<&'static str> {
    Some(match problem {
        CertificateError::UnknownIssuer => {
            "none of this side's trusted authorities signed it: add the one that did to the trusted CA file. \
             An authority needs CA:TRUE and, if it has key usages, keyCertSign"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "renew it, or set this machine's clock"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "set the clock of this machine, or of the one that made it"
        }
        CertificateError::NotValidForNameContext { presented, .. }
            if presented.iter().any(|name| name.starts_with(COMMON_NAME)) =>
        {
            "client certificate authentication failed: it has none of the allowed names"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "make it with the host that is dialed as a subjectAltName, or dial a host that it names"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "make it with the extended key usages serverAuth and clientAuth, or with none"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "sign it anew with SHA-256 or better"
        }
        CertificateError::BadSignature => {
            "the authority of that name in the trusted CA file has another key, or signed with SHA-1: sign it anew"
        }
        _ => return None,
    })
}

/// The advice when the other side refuses this side's certificate with an alert.
fn for_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::CertificateRequired => "the other side demands a certificate of this one",
        AlertDescription::UnknownCA => {
            "the other side's trusted CA file lacks the authority that signed this side's certificate"
        }
        AlertDescription::CertificateExpired => {
            "this side's certificate has expired, or the other machine's clock is wrong"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError => {
            "the other side does not accept this side's certificate, and its log says why"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_followed_by_what_mends_it() {
        let explained = |error: Error| explain_tls(&io::Error::new(io::ErrorKind::InvalidData, error));
        let expired = explained(CertificateError::Expired.into());
        assert_eq!(expired, "invalid peer certificate: Expired: renew it, or set this machine's clock");
        let alert = explained(Error::AlertReceived(AlertDescription::CertificateRequired));
        let expected =
            "remote error: tls: certificate required: the other side demands a certificate of this one";
        assert_eq!(alert, expected);
        assert_eq!(explained(Error::HandshakeNotComplete), "handshake not complete");
        assert_eq!(explain_tls(&io::ErrorKind::ConnectionReset.into()), "connection reset");
    }
}
