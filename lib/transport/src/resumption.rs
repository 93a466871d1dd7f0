//! Turns off the resumption of TLS sessions.
//!
//! rustls verifies no certificate when it resumes a session, and each resumption yields a new
//! ticket. So a certificate would be accepted long after it, or its authority, has expired. A
//! side that verifies certificates therefore makes a full handshake for each connection. That
//! costs little here, because connections live long.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig};

/// Makes a server verify the client's certificate for each connection. The configuration must have
/// no ticketer, which is the default.
pub fn disable_server_resumption(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

/// Makes a client verify the server's certificate for each connection.
pub fn disable_client_resumption(config: &mut ClientConfig) {
    config.resumption = Resumption::disabled();
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
    use rustls::time_provider::TimeProvider;
    use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConnection, version};
    use rustls_pki_types::UnixTime;

    use super::*;
    use crate::tls::{Tls, TlsFiles, TlsOptions};
    use crate::{AnyServer, provider};

    /// Seconds after the last moment of the certificate. Sessions last longer than that.
    #[derive(Debug)]
    struct AfterExpiry(i64);

    impl TimeProvider for AfterExpiry {
        fn current_time(&self) -> Option<UnixTime> {
            let seconds = date_time_ymd(2030, 1, 1).unix_timestamp() + self.0;
            Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs())))
        }
    }

    /// The configurations of a peer, both before its certificate expires.
    fn peer() -> (ClientConfig, ServerConfig) {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path
        };
        let (authority_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let mut authority = CertificateParams::new(vec![]).unwrap();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.distinguished_name.push(DnType::CommonName, "ca");
        let trusted_ca_file = write("ca.pem", authority.self_signed(&authority_key).unwrap().pem());
        let mut own = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        own.not_after = date_time_ymd(2030, 1, 1);
        let own = own.signed_by(&key, &Issuer::new(authority, authority_key)).unwrap();
        let pair = TlsFiles::self_signed(write("own.pem", own.pem()), write("own.key", key.serialize_pem()));
        let files = TlsFiles { trusted_ca_file, client_cert_auth: true, ..pair };
        let tls = Tls::load(&files, &TlsOptions::default()).unwrap();
        let mut client = ClientConfig::clone(tls.connector.config());
        let mut server = ServerConfig::clone(tls.acceptor.config());
        client.time_provider = Arc::new(AfterExpiry(-1));
        server.time_provider = Arc::new(AfterExpiry(-1));
        (client, server)
    }

    /// A handshake in memory, including the tickets that follow it.
    fn connect(client: &ClientConfig, server: &ServerConfig) -> Result<(), Error> {
        let client = ClientConnection::new(Arc::new(client.clone()), "localhost".try_into().unwrap())?;
        let mut sides: [Connection; 2] =
            [client.into(), ServerConnection::new(Arc::new(server.clone()))?.into()];
        while sides.iter().any(|side| side.wants_write()) {
            let mut bytes = Vec::new();
            sides[0].write_tls(&mut bytes).unwrap();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                sides[1].read_tls(&mut rest).unwrap();
                sides[1].process_new_packets()?;
            }
            sides.swap(0, 1);
        }
        assert!(sides.iter().all(|side| !side.is_handshaking()), "the handshake is stuck");
        Ok(())
    }

    #[track_caller]
    fn assert_expired(outcome: Result<(), Error>) {
        let is_expired =
            matches!(outcome, Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })));
        assert!(is_expired, "expected an expired certificate, found {outcome:?}");
    }

    // Guarantee (recovery): An expired certificate cannot be used to resume a TLS session.
    #[test]
    fn an_acceptor_resumes_no_session_of_an_expired_certificate() {
        for version in [&version::TLS12, &version::TLS13] {
            let (own, mut server) = peer();
            // Another program, which resumes if it can.
            let client = ClientConfig::builder_with_details(provider(), own.time_provider)
                .with_protocol_versions(&[version])
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyServer(provider())))
                .with_client_cert_resolver(own.client_auth_cert_resolver);
            assert_eq!(connect(&client, &server), Ok(()));
            server.time_provider = Arc::new(AfterExpiry(1));
            assert_expired(connect(&client, &server));
        }
    }

    #[test]
    fn a_dialer_resumes_no_session_of_an_expired_certificate() {
        for version in [&version::TLS12, &version::TLS13] {
            let (mut client, own) = peer();
            // Another program, which resumes if it can.
            let server = ServerConfig::builder_with_details(provider(), own.time_provider)
                .with_protocol_versions(&[version])
                .unwrap()
                .with_no_client_auth()
                .with_cert_resolver(own.cert_resolver);
            assert_eq!(connect(&client, &server), Ok(()));
            client.time_provider = Arc::new(AfterExpiry(1));
            assert_expired(connect(&client, &server));
        }
    }
}
