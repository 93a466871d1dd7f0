//! Which certificates are accepted, with TLS 1.2 and 1.3. The handshakes are in memory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer,
    KeyPair, NameConstraints, SigningKey as _, date_time_ymd,
};
use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::server::ResolvesServerCert;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, Error, ServerConfig, ServerConnection, version};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use synod_transport::{Authorities, client_identity, explain_tls, provider};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use crate::common::p256_key;

mod chains;
mod verdicts;

const HOST: &str = "127.0.0.1";

/// A certificate with its key.
struct Identity {
    certificate: CertificateDer<'static>,
    key: KeyPair,
}

impl Identity {
    fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.key.serialize_der()).into()
    }

    /// The same certificate with another key.
    fn stolen(&self) -> Identity {
        Identity { certificate: self.certificate.clone(), key: p256_key() }
    }

    /// The certificate for a handshake, without a check that the key matches.
    fn shown(&self) -> Arc<SingleCertAndKey> {
        let key = provider().key_provider.load_private_key(self.key_der()).unwrap();
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![self.certificate.clone()], key)))
    }
}

/// As `openssl req -x509` creates it: marked as an authority, whatever it is for.
fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec![HOST.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// A self-signed certificate.
fn authority(name: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
    let (mut params, key) = (params(name), p256_key());
    change(&mut params);
    Identity { certificate: params.self_signed(&key).unwrap().der().clone(), key }
}

/// A certificate that is signed with the key `signer`, in the name `signer_name`.
fn issued(
    name: &str,
    signer: &KeyPair,
    signer_name: &str,
    change: impl FnOnce(&mut CertificateParams),
) -> Identity {
    let (mut own, key) = (params(name), p256_key());
    change(&mut own);
    let certificate = own.signed_by(&key, &Issuer::new(params(signer_name), signer)).unwrap();
    Identity { certificate: certificate.der().clone(), key }
}

fn unchanged(_: &mut CertificateParams) {}

fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 1, 1);
}

/// As `openssl x509 -req` creates it: version 1, without extensions.
fn version_1(signer: &Identity, signer_name: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
    let Identity { certificate: version_3, key } = issued("client", &signer.key, signer_name, change);
    let (_, parsed) = X509Certificate::from_der(&version_3).unwrap();
    // The version is the first field, and the extensions follow the key.
    let (fields, public_key) = (parsed.tbs_certificate.as_ref(), parsed.public_key().raw);
    let begin = fields.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).unwrap() + 5;
    let end =
        fields.windows(public_key.len()).position(|bytes| bytes == public_key).unwrap() + public_key.len();
    let signed = element(0x30, &[&fields[begin..end]]);
    let signature = signer.key.sign(&signed).unwrap();
    let ecdsa_with_sha256 = element(0x30, &[&[6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]]);
    let signature = element(3, &[&[0], &signature]);
    let certificate = element(0x30, &[&signed, &ecdsa_with_sha256, &signature]);
    assert_eq!(X509Certificate::from_der(&certificate).unwrap().1.version().0, 0, "version 1 is written 0");
    Identity { certificate: certificate.into(), key }
}

/// DER: tag, length, content.
fn element(tag: u8, content: &[&[u8]]) -> Vec<u8> {
    let content = content.concat();
    let length = content.len() as u16;
    let mut element = match length {
        0..=0x7f => vec![tag, length as u8],
        _ => vec![tag, 0x82, (length >> 8) as u8, length as u8],
    };
    element.extend(content);
    element
}

fn trusting(identities: &[&Identity]) -> Authorities {
    let certificates = identities.iter().map(|identity| identity.certificate.clone()).collect();
    Authorities::new(certificates, provider()).unwrap()
}

/// Makes a handshake with TLS 1.2 and one with 1.3, which must end alike. `client` has the
/// verifier for the client's certificate, and that certificate.
fn meet(
    verifier: Arc<dyn ServerCertVerifier>,
    server: Arc<dyn ResolvesServerCert>,
    client: Option<(&Authorities, Arc<dyn ResolvesClientCert>)>,
) -> Result<(), Error> {
    let [old, new] = [&version::TLS12, &version::TLS13].map(|version| {
        let dialing = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version])?;
        let dialing = dialing.dangerous().with_custom_certificate_verifier(verifier.clone());
        let accepting = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[version])?;
        let (dialing, accepting) = match &client {
            Some((authorities, shown)) => (
                dialing.with_client_cert_resolver(shown.clone()),
                accepting.with_client_cert_verifier(authorities.client_verifier().unwrap()),
            ),
            None => (dialing.with_no_client_auth(), accepting.with_no_client_auth()),
        };
        shake_hands(dialing, accepting.with_cert_resolver(server.clone()))
    });
    assert_eq!(old.is_ok(), new.is_ok(), "{old:?}, {new:?}");
    new
}

/// A handshake of a client that trusts `authorities`.
fn meet_server(authorities: &Authorities, server: &Identity) -> Result<(), Error> {
    meet(authorities.server_verifier().unwrap(), server.shown(), None)
}

/// A handshake of a server that trusts `authorities`.
fn meet_client(authorities: &Authorities, client: Arc<dyn ResolvesClientCert>) -> Result<(), Error> {
    let server = authority("server", unchanged);
    meet(trusting(&[&server]).server_verifier().unwrap(), server.shown(), Some((authorities, client)))
}

/// Exchanges bytes until the handshake is complete or fails.
fn shake_hands(client: ClientConfig, server: ServerConfig) -> Result<(), Error> {
    let client = ClientConnection::new(Arc::new(client), HOST.try_into().unwrap())?;
    let mut sides: [Connection; 2] = [client.into(), ServerConnection::new(Arc::new(server))?.into()];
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
fn assert_refused(outcome: Result<(), Error>, expected: &str) {
    let Err(Error::InvalidCertificate(error)) = outcome else {
        panic!("expected {expected}, found {outcome:?}");
    };
    assert!(format!("{error:?}").starts_with(expected), "expected {expected}, found {error:?}");
}

#[test]
fn a_server_may_show_the_trusted_certificate_itself() {
    let own = authority("all", unchanged);
    assert_eq!(meet_server(&trusting(&[&own]), &own), Ok(()));
}

// Guarantee (tls): A server's certificate is fully checked even if it is itself in the trusted
// file.
#[test]
fn a_trusted_certificate_of_a_server_is_checked_as_any() {
    // The same name with another key.
    let (own, other) = (authority("all", unchanged), authority("all", unchanged));
    assert!(meet_server(&trusting(&[&own]), &other).is_err(), "not the one that is trusted");
    assert_refused(meet_server(&trusting(&[&own]), &own.stolen()), "BadSignature");
    let old = authority("old", expired);
    assert_refused(meet_server(&trusting(&[&old]), &old), "ExpiredContext");
    let early = authority("early", |params| params.not_before = date_time_ymd(4000, 1, 1));
    assert_refused(meet_server(&trusting(&[&early]), &early), "NotValidYetContext");
    let elsewhere = authority("elsewhere", |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("another.example".try_into().unwrap())];
    });
    assert_refused(meet_server(&trusting(&[&elsewhere]), &elsewhere), "NotValidForName");
    let client = authority("client", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    assert_refused(meet_server(&trusting(&[&client]), &client), "InvalidPurpose");
}

#[test]
fn a_client_may_show_the_trusted_certificate_itself() {
    let own = authority("all", unchanged);
    let identity = client_identity(vec![own.certificate.clone()], own.key_der(), &provider()).unwrap();
    assert_eq!(meet_client(&trusting(&[&own]), identity), Ok(()));
}

// Guarantee (tls): A client's certificate is fully checked even if it is itself in the trusted
// file.
#[test]
fn a_trusted_certificate_of_a_client_is_checked_as_any() {
    let (own, other) = (authority("all", unchanged), authority("all", unchanged));
    assert!(meet_client(&trusting(&[&own]), other.shown()).is_err(), "not the one that is trusted");
    assert_refused(meet_client(&trusting(&[&own]), own.stolen().shown()), "BadSignature");
    let old = authority("old", expired);
    assert_refused(meet_client(&trusting(&[&old]), old.shown()), "ExpiredContext");
    let server = authority("server", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    assert_refused(meet_client(&trusting(&[&server]), server.shown()), "InvalidPurpose");
}

// Guarantee (tls): A version 1 client certificate is accepted if a trusted CA has signed it.
#[test]
fn a_clients_certificate_of_version_1_is_believed_if_an_authority_signed_it() {
    let (ca, another) = (authority("ca", unchanged), authority("another", unchanged));
    let client = version_1(&ca, "ca", unchanged);
    let identity = client_identity(vec![client.certificate.clone()], client.key_der(), &provider()).unwrap();
    assert_eq!(meet_client(&trusting(&[&another, &ca]), identity), Ok(()));
    let wrong_key = client_identity(vec![client.certificate.clone()], ca.key_der(), &provider());
    assert!(matches!(wrong_key, Err(Error::InconsistentKeys(_))), "{wrong_key:?}");
}

// Guarantee (tls): A version 1 client certificate gets the same checks as any other.
#[test]
fn a_clients_certificate_of_version_1_is_checked_as_any() {
    let ca = authority("ca", unchanged);
    let refused = |authorities: &[&Identity], client: &Identity, expected: &str| {
        assert_refused(meet_client(&trusting(authorities), client.shown()), expected);
    };
    let client = version_1(&ca, "ca", unchanged);
    refused(&[&authority("another", unchanged)], &client, "UnknownIssuer");
    // An authority of the same name that has not signed it.
    refused(&[&authority("ca", unchanged)], &client, "BadSignature");
    refused(&[&ca], &client.stolen(), "BadSignature");
    refused(&[&ca], &version_1(&ca, "ca", expired), "ExpiredContext");
    let old = authority("old", expired);
    refused(&[&old], &version_1(&old, "old", unchanged), "ExpiredContext");
    // Trusted, but not allowed to sign others.
    let no_authority = authority("client", |params| params.is_ca = IsCa::ExplicitNoCa);
    refused(&[&no_authority], &version_1(&no_authority, "client", unchanged), "UnknownIssuer");
    let limited = authority("limited", |params| {
        let permitted_subtrees = vec![GeneralSubtree::DnsName("example".to_owned())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
    });
    refused(&[&limited], &version_1(&limited, "limited", unchanged), "UnknownIssuer");
}

/// The signed part, and the signature. The algorithm between them is a repetition.
#[test]
fn a_damaged_certificate_of_version_1_is_refused() {
    let ca = authority("ca", unchanged);
    let client = version_1(&ca, "ca", unchanged);
    let (_, parsed) = X509Certificate::from_der(&client.certificate).unwrap();
    let (signed, signature) = (parsed.tbs_certificate.as_ref().len(), parsed.signature_value.data.len());
    let length = client.certificate.len();
    for at in (4..4 + signed).chain(length - signature..length).step_by(7) {
        let mut damaged = client.certificate.to_vec();
        damaged[at] ^= 0x10;
        let key = KeyPair::try_from(client.key.serialized_der()).unwrap();
        let damaged = Identity { certificate: damaged.into(), key };
        assert!(meet_client(&trusting(&[&ca]), damaged.shown()).is_err(), "byte {at}");
    }
}

/// The certificate of the authority "ca" with this key, from the beginning of one year to that of
/// another.
fn authority_between(key: &KeyPair, from: i32, to: i32) -> Identity {
    let mut params = params("ca");
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
    let certificate = params.self_signed(key).unwrap().der().clone();
    Identity { certificate, key: KeyPair::try_from(key.serialized_der()).unwrap() }
}

/// A certificate for a server or a client that outlasts "ca", which signs it with this key.
fn signed_with(signer: &KeyPair) -> Identity {
    issued("leaf", signer, "ca", |params| params.is_ca = IsCa::NoCa)
}

/// Returns the verdicts on a server and on a client, some seconds after the beginning of a year.
/// The verifiers stay the same, as in a process that runs for years.
fn verdicts(authorities: &[&Identity]) -> impl Fn(&Identity, i32, i64) -> [Result<(), Error>; 2] + use<> {
    let authorities = trusting(authorities);
    let (servers, clients) = (authorities.server_verifier().unwrap(), authorities.client_verifier().unwrap());
    move |shown, year, seconds| {
        let seconds = date_time_ymd(year, 1, 1).unix_timestamp() + seconds;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs()));
        let server = servers.verify_server_cert(&shown.certificate, &[], &HOST.try_into().unwrap(), &[], now);
        [server.map(drop), clients.verify_client_cert(&shown.certificate, &[], now).map(drop)]
    }
}

#[track_caller]
fn assert_authority_not_valid(outcomes: [Result<(), Error>; 2]) {
    for outcome in outcomes {
        let said = explain_tls(&io::Error::other(outcome.expect_err("its authority is not valid")));
        for part in ["expected an authority that is valid now", "CN=ca", "put a renewed one"] {
            assert!(said.contains(part), "expected {part:?} in: {said}");
        }
    }
}

// Guarantee (recovery): A certificate authority is trusted only during its validity period.
#[test]
fn an_authority_admits_servers_and_clients_only_between_its_dates() {
    let key = p256_key();
    let (ca, another, shown) =
        (authority_between(&key, 2020, 2030), authority("another", unchanged), signed_with(&key));
    for at in [verdicts(&[&ca]), verdicts(&[&another, &ca])] {
        assert_authority_not_valid(at(&shown, 2020, -1));
        assert_eq!(at(&shown, 2020, 0), [Ok(()), Ok(())]);
        assert_eq!(at(&shown, 2030, 0), [Ok(()), Ok(())]);
        assert_authority_not_valid(at(&shown, 2030, 1));
    }
}

#[test]
fn a_handshake_fails_if_the_authority_has_expired() {
    let key = p256_key();
    let (authorities, shown) = (trusting(&[&authority_between(&key, 2000, 2001)]), signed_with(&key));
    assert_authority_not_valid([meet_server(&authorities, &shown), meet_client(&authorities, shown.shown())]);
}

#[test]
fn a_renewed_authority_admits_beside_the_expired_one_of_the_same_name() {
    let (key, new_key) = (p256_key(), p256_key());
    let old = authority_between(&key, 2020, 2030);
    for renewed_key in [&key, &new_key] {
        let renewed = authority_between(renewed_key, 2029, 2040);
        for at in [verdicts(&[&old, &renewed]), verdicts(&[&renewed, &old])] {
            assert_eq!(at(&signed_with(&key), 2025, 0), [Ok(()), Ok(())]);
            assert_eq!(at(&signed_with(renewed_key), 2035, 0), [Ok(()), Ok(())]);
            assert_authority_not_valid(at(&signed_with(renewed_key), 2045, 0));
        }
    }
    // The dates of the new key do not prolong the old one.
    let at = verdicts(&[&old, &authority_between(&new_key, 2029, 2040)]);
    assert_authority_not_valid(at(&signed_with(&key), 2035, 0));
}
