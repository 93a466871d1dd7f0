//! Mutual TLS: who is admitted, and the errors of those who are not.

use std::fs;
use std::path::PathBuf;

use crate::common::{self, Node, config, peer, runtime, until};
use bytes::Bytes;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};
use synod_transport::{
    Address, Config, Introduction, PeerAddresses, StartError, Timeouts, TlsFiles, TlsOptions, Transport,
    ask_introduction,
};
use tempfile::TempDir;

/// The number of a certificate that is revoked.
const REVOKED: u64 = 7;

/// A directory with authorities and certificates.
struct Pki(TempDir);

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    file: PathBuf,
}

impl Pki {
    fn new() -> Pki {
        Pki(TempDir::new().unwrap())
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    fn authority(&self, name: &str) -> Authority {
        let mut params = CertificateParams::new(vec![]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        Authority {
            file: self.write(&format!("{name}.pem"), &certificate.pem()),
            issuer: Issuer::new(params, key),
        }
    }

    /// A certificate for these hosts; every authority is `trusted`'s word against another's.
    fn issue(&self, signer: &Authority, trusted: &Authority, common_name: &str, hosts: &[&str]) -> TlsFiles {
        self.issue_numbered(signer, trusted, common_name, hosts, 1)
    }

    /// A list on which the authority revokes the certificate of this number.
    fn revoke(&self, authority: &Authority, number: u64) -> PathBuf {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(number),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2024, 1, 2),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("crl.pem", &list.signed_by(&authority.issuer).unwrap().pem().unwrap())
    }

    fn issue_numbered(
        &self,
        signer: &Authority,
        trusted: &Authority,
        common_name: &str,
        hosts: &[&str],
        number: u64,
    ) -> TlsFiles {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.serial_number = Some(SerialNumber::from(number));
        params.distinguished_name.push(DnType::CommonName, common_name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &signer.issuer).unwrap();
        TlsFiles {
            cert_file: self.write(&format!("{common_name}.pem"), &certificate.pem()),
            key_file: self.write(&format!("{common_name}.key"), &key.serialize_pem()),
            trusted_ca_file: trusted.file.clone(),
            client_cert_auth: true,
            allowed_common_names: vec![],
            allowed_host_names: vec![],
        }
    }
}

fn with(member: u64, tls: TlsFiles) -> Config {
    Config { tls: Some(tls), ..config(member) }
}

/// Node 2 dials node 1, and fails with this error.
#[track_caller]
fn failure_of_dialing(server: Config, client: Config) -> String {
    let runtime = runtime();
    let server = Node::start(&runtime, server);
    let client = Node::start(&runtime, client);
    server.transport.set_peers([PeerAddresses { id: 2, addresses: vec![] }]);
    client.transport.set_peers([peer(1, server.address)]);
    let error = until("a failure", || client.counts(1).last_error);
    assert_eq!(server.counts(2).accepts, 0, "expected nobody to be admitted");
    assert!(client.inbox.seen.lock().unwrap().links.is_empty());
    error
}

#[test]
fn members_of_one_authority_exchange_frames() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let nodes = common::cluster(
        &runtime,
        vec![
            with(1, pki.issue(&ca, &ca, "one", &["127.0.0.1"])),
            with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"])),
        ],
    );
    // A frame that is larger than a TLS record, and many small ones.
    let large = Bytes::from((0..300_000_u32).map(|i| i as u8).collect::<Vec<_>>());
    for from in [1, 2] {
        let node = &nodes[&from];
        node.transport.send(3 - from, large.clone()).unwrap();
        (0..1000_u32).for_each(|i| {
            node.transport.send(3 - from, Bytes::copy_from_slice(&i.to_le_bytes())).unwrap();
        });
    }
    for node in nodes.values() {
        node.until("all frames", |seen| (seen.frames.len() == 1001).then_some(()));
        let seen = node.inbox.seen.lock().unwrap();
        assert_eq!(seen.frames[0].1, large);
        let numbers =
            seen.frames[1..].iter().map(|(_, bytes)| u32::from_le_bytes(bytes[..].try_into().unwrap()));
        assert!(numbers.eq(0..1000));
    }
}

/// `certificates.rs` tests which other certificates are accepted.
#[test]
fn one_certificate_that_signs_itself_is_enough_for_all_members() {
    let (runtime, pki) = (runtime(), Pki::new());
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let file = pki.write("all.pem", &params.self_signed(&key).unwrap().pem());
    let tls = TlsFiles {
        cert_file: file.clone(),
        key_file: pki.write("all.key", &key.serialize_pem()),
        trusted_ca_file: file,
        client_cert_auth: true,
        allowed_common_names: vec![],
        allowed_host_names: vec![],
    };
    common::cluster(&runtime, vec![with(1, tls.clone()), with(2, tls)]);
}

/// `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521` made the files.
#[test]
fn keys_of_the_curve_p521_are_taken() {
    let runtime = runtime();
    let file = |name| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/p521").join(name);
    let tls = TlsFiles {
        trusted_ca_file: file("certificate.pem"),
        client_cert_auth: true,
        ..TlsFiles::self_signed(file("certificate.pem"), file("key.pem"))
    };
    common::cluster(&runtime, vec![with(1, tls.clone()), with(2, tls)]);
}

#[test]
fn members_may_make_their_own_certificates() {
    let (runtime, pki) = (runtime(), Pki::new());
    let own = |member: u64, name: &str| {
        let ca = pki.authority(name);
        let tls = pki.issue(&ca, &ca, &format!("{name}-own"), &["elsewhere.example"]);
        with(member, TlsFiles::self_signed(tls.cert_file, tls.key_file))
    };
    common::cluster(&runtime, vec![own(1, "one"), own(2, "two")]);
    let ca = pki.authority("ca");
    let error = failure_of_dialing(own(1, "three"), with(2, pki.issue(&ca, &ca, "four", &["127.0.0.1"])));
    assert!(error.contains("TLS handshake"), "{error}");
}

#[test]
fn a_certificate_of_another_authority_does_not_get_in() {
    let pki = Pki::new();
    let (ca, other) = (pki.authority("ca"), pki.authority("other"));
    let server = with(1, pki.issue(&ca, &ca, "one", &["127.0.0.1"]));
    // The client trusts the server, but not the other way round.
    let client = with(2, pki.issue(&other, &ca, "two", &["127.0.0.1"]));
    let error = failure_of_dialing(server, client);
    assert!(error.contains("UnknownCA") || error.contains("unknown"), "{error}");
}

#[test]
fn a_server_of_another_authority_is_not_believed() {
    let pki = Pki::new();
    let (ca, other) = (pki.authority("ca"), pki.authority("other"));
    let server = with(1, pki.issue(&other, &ca, "one", &["127.0.0.1"]));
    let client = with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"]));
    let error = failure_of_dialing(server, client);
    assert!(error.contains("TLS handshake") && error.contains("UnknownIssuer"), "{error}");
}

#[test]
fn a_server_certificate_must_be_for_the_host_that_was_dialed() {
    let pki = Pki::new();
    let ca = pki.authority("ca");
    let server = with(1, pki.issue(&ca, &ca, "one", &["node-1.example", "127.0.0.2"]));
    let client = with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"]));
    let error = failure_of_dialing(server, client);
    assert!(error.contains("not valid for") || error.contains("NotValidForName"), "{error}");
}

#[test]
fn a_host_name_is_verified_as_it_was_dialed() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let server = Node::start(&runtime, with(1, pki.issue(&ca, &ca, "one", &["localhost"])));
    let client = Node::start(&runtime, with(2, pki.issue(&ca, &ca, "two", &["localhost"])));
    server.transport.set_peers([PeerAddresses { id: 2, addresses: vec![] }]);
    let address = Address { host: "localhost".to_owned(), port: server.address.port() };
    client.transport.set_peers([PeerAddresses { id: 1, addresses: vec![address] }]);
    client.until_up(1);
}

#[test]
fn plain_and_tls_do_not_mix() {
    let pki = Pki::new();
    let ca = pki.authority("ca");
    let tls = pki.issue(&ca, &ca, "one", &["127.0.0.1"]);
    failure_of_dialing(with(1, tls.clone()), config(2));
    let error = failure_of_dialing(config(1), with(2, tls));
    assert!(error.contains("TLS handshake"), "{error}");
}

#[test]
fn only_allowed_common_names_get_in() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let allowed = |member: u64, name: &str, allowed: &str| {
        let mut tls = pki.issue(&ca, &ca, name, &["127.0.0.1"]);
        tls.allowed_common_names = vec![allowed.to_owned()];
        with(member, tls)
    };
    common::cluster(&runtime, vec![allowed(1, "etcd", "etcd"), allowed(2, "etcd", "etcd")]);
    // First the acceptor requires a name, then the dialer.
    failure_of_dialing(allowed(1, "one", "etcd"), with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"])));
    let error =
        failure_of_dialing(with(1, pki.issue(&ca, &ca, "one", &["127.0.0.1"])), allowed(2, "two", "etcd"));
    assert!(error.contains("\"etcd\"") && error.contains(r#"the common name "one""#), "{error}");
}

#[test]
fn a_revoked_certificate_does_not_get_in() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let mut revoking = TlsOptions::default();
    revoking.crl_file = Some(pki.revoke(&ca, REVOKED));
    let issue = |name, serial| pki.issue_numbered(&ca, &ca, name, &["127.0.0.1"], serial);
    let careful =
        |member, name, serial| Config { tls_options: revoking.clone(), ..with(member, issue(name, serial)) };
    common::cluster(&runtime, vec![careful(1, "one", 1), careful(2, "two", 2)]);
    let error = failure_of_dialing(careful(1, "one", 1), with(2, issue("two", REVOKED)));
    assert!(error.contains("tls: revoked certificate"), "{error}");
    let error = failure_of_dialing(with(1, issue("one", REVOKED)), careful(2, "two", 2));
    assert!(error.contains("Revoked"), "{error}");
}

#[test]
fn a_node_may_dial_with_another_certificate() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let choosy = || {
        let mut tls = pki.issue(&ca, &ca, "one", &["127.0.0.1"]);
        tls.allowed_common_names = vec!["dialer".to_owned()];
        with(1, tls)
    };
    let own = with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"]));
    let error = failure_of_dialing(choosy(), own.clone());
    assert!(error.contains("remote error: tls: bad certificate"), "{error}");
    let dialer = pki.issue(&ca, &ca, "dialer", &[]);
    let mut other = own;
    other.tls_options.client_pair = Some((dialer.cert_file, dialer.key_file));
    let (server, client) = (Node::start(&runtime, choosy()), Node::start(&runtime, other));
    server.transport.set_peers([PeerAddresses { id: 2, addresses: vec![] }]);
    client.transport.set_peers([peer(1, server.address)]);
    client.until_up(1);
}

/// So a cluster gets TLS member by member.
#[test]
fn members_with_and_without_tls_reach_each_other() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let secure = with(1, pki.issue(&ca, &ca, "one", &["127.0.0.1"]));
    let both = with(2, pki.issue(&ca, &ca, "two", &["127.0.0.1"]));
    let mut plain = both.clone();
    plain.tls_options.plain_listeners = plain.listen.iter().copied().collect();
    let (one, two) = (Node::start(&runtime, secure), Node::start(&runtime, plain));
    one.transport.set_plain_peers([two.address.into()].into());
    one.transport.set_peers([peer(2, two.address)]);
    two.transport.set_peers([peer(1, one.address)]);
    one.until_up(2);
    two.until_up(1);
}

#[test]
fn only_allowed_host_names_get_in() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let allowed = |member: u64, name: &str, host: &str| {
        let mut tls = pki.issue(&ca, &ca, name, &["127.0.0.1", host]);
        tls.allowed_host_names = vec!["peer.example".to_owned()];
        with(member, tls)
    };
    common::cluster(&runtime, vec![allowed(1, "one", "peer.example"), allowed(2, "two", "peer.example")]);
    failure_of_dialing(allowed(1, "one", "peer.example"), allowed(2, "two", "client.example"));
}

#[test]
fn bad_files_are_named_with_what_was_expected() {
    let (runtime, pki) = (runtime(), Pki::new());
    let ca = pki.authority("ca");
    let good = pki.issue(&ca, &ca, "one", &["127.0.0.1"]);
    let error_of = |tls: TlsFiles| match Transport::start(with(1, tls), drop, runtime.handle()) {
        Err(StartError::Tls(error)) => error.to_string(),
        other => panic!("expected a TLS error, found {:?}", other.err()),
    };
    let empty = pki.write("empty.pem", "nothing here");
    let absent = pki.0.path().join("absent.pem");
    let cases = [
        (
            TlsFiles { cert_file: absent, ..good.clone() },
            "absent.pem: expected a certificate chain in PEM format",
        ),
        (
            TlsFiles { key_file: empty.clone(), ..good.clone() },
            "empty.pem: expected a private key in PEM format",
        ),
        (
            TlsFiles { trusted_ca_file: empty, ..good.clone() },
            "empty.pem: expected one or more CA certificates",
        ),
        (
            TlsFiles { client_cert_auth: false, allowed_common_names: vec!["x".into()], ..good.clone() },
            "client_cert_auth",
        ),
    ];
    for (tls, expected) in cases {
        let error = error_of(tls);
        assert!(error.contains(expected), "{error}");
    }
    let other = pki.issue(&ca, &ca, "two", &["127.0.0.1"]);
    let error = error_of(TlsFiles { key_file: other.key_file, ..good });
    assert!(error.contains("one.pem with key") && error.contains("two.key"), "{error}");
}

#[test]
fn renewed_files_are_used_for_new_connections_and_bad_ones_are_not() {
    let (runtime, pki) = (runtime(), Pki::new());
    let (ca, next_ca) = (pki.authority("ca"), pki.authority("next"));
    let files = pki.issue(&ca, &ca, "one", &["127.0.0.1"]);
    let server = Node::start(&runtime, with(1, files.clone()));
    let client = Node::start(&runtime, with(2, pki.issue(&next_ca, &next_ca, "two", &["127.0.0.1"])));
    server.transport.set_peers([PeerAddresses { id: 2, addresses: vec![] }]);
    client.transport.set_peers([peer(1, server.address)]);
    until("a failure", || client.counts(1).last_error);
    // While the files do not match during a renewal, the old ones stay in use.
    let renewed = pki.issue(&next_ca, &next_ca, "renewed", &["127.0.0.1"]);
    fs::copy(&renewed.trusted_ca_file, &files.trusted_ca_file).unwrap();
    fs::copy(&renewed.cert_file, &files.cert_file).unwrap();
    let before = client.counts(1).dials;
    until("another failure", || (client.counts(1).dials > before + 1).then_some(()));
    fs::copy(&renewed.key_file, &files.key_file).unwrap();
    client.until_up(1);
}

#[test]
fn only_who_has_a_certificate_of_the_authority_is_introduced() {
    let pki = Pki::new();
    let (ours, other) = (pki.authority("ours"), pki.authority("other"));
    let runtime = runtime();
    let mut told = with(1, pki.issue(&ours, &ours, "n1", &["127.0.0.1"]));
    told.introduction = Introduction::new(|| Bytes::from_static(b"we are one"));
    let node = Node::start(&runtime, told);
    let address = node.address.to_string().parse().unwrap();
    let ask = |tls: &TlsFiles| {
        runtime.block_on(async {
            ask_introduction(&address, Some((tls, &TlsOptions::default())), &Timeouts::default()).await
        })
    };
    assert_eq!(ask(&pki.issue(&ours, &ours, "joins", &["127.0.0.1"])).unwrap(), "we are one");
    ask(&pki.issue(&other, &ours, "stranger", &["127.0.0.1"])).expect_err("another authority signed it");
}
