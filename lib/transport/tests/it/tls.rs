//! Mutual TLS: the peers that are admitted, and the errors of those that are not.

use std::fs;
use std::path::PathBuf;

use crate::common::{self, Node, config, p256_key, peer, runtime, until};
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
use tokio::runtime::Runtime;

/// The number of a certificate that is revoked.
const REVOKED: u64 = 7;
const LOOPBACK: &str = "127.0.0.1";

/// A directory with authorities and certificates.
struct Pki {
    directory: TempDir,
    /// Signs and is trusted, unless a test names another authority.
    ca: Authority,
}

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    file: PathBuf,
}

fn write(directory: &TempDir, name: &str, text: &str) -> PathBuf {
    let path = directory.path().join(name);
    fs::write(&path, text).unwrap();
    path
}

impl Authority {
    fn new(directory: &TempDir, name: &str) -> Authority {
        let mut params = CertificateParams::new(vec![]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name.push(DnType::CommonName, name);
        let key = p256_key();
        let file = write(directory, &format!("{name}.pem"), &params.self_signed(&key).unwrap().pem());
        Authority { file, issuer: Issuer::new(params, key) }
    }
}

impl Pki {
    fn new() -> Pki {
        let directory = TempDir::new().unwrap();
        Pki { ca: Authority::new(&directory, "ca"), directory }
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        write(&self.directory, name, text)
    }

    fn authority(&self, name: &str) -> Authority {
        Authority::new(&self.directory, name)
    }

    /// A certificate of the usual authority for the loopback address.
    fn files(&self, common_name: &str) -> TlsFiles {
        self.issue(&self.ca, common_name, &[LOOPBACK], 1)
    }

    /// A list that revokes the certificate of this number, and spells its issuer in another way.
    fn revoke(&self, number: u64) -> PathBuf {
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
        self.write("crl.pem", &list.signed_by(&self.authority("CA").issuer).unwrap().pem().unwrap())
    }

    /// A certificate with this serial number for these hosts.
    fn issue(&self, signer: &Authority, common_name: &str, hosts: &[&str], number: u64) -> TlsFiles {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.serial_number = Some(SerialNumber::from(number));
        params.distinguished_name.push(DnType::CommonName, common_name);
        let key = p256_key();
        let certificate = params.signed_by(&key, &signer.issuer).unwrap();
        let cert_file = self.write(&format!("{common_name}.pem"), &certificate.pem());
        let key_file = self.write(&format!("{common_name}.key"), &key.serialize_pem());
        mutual(cert_file, key_file, self.ca.file.clone())
    }
}

fn mutual(cert_file: PathBuf, key_file: PathBuf, trusted_ca_file: PathBuf) -> TlsFiles {
    TlsFiles { trusted_ca_file, client_cert_auth: true, ..TlsFiles::self_signed(cert_file, key_file) }
}

fn with(member: u64, tls: TlsFiles) -> Config {
    Config { tls: Some(tls), ..config(member) }
}

/// Starts node 1, and node 2, which dials it.
fn dial(runtime: &Runtime, server: Config, client: Config) -> (Node, Node) {
    let (server, client) = (Node::start(runtime, server), Node::start(runtime, client));
    server.transport.set_peers([PeerAddresses { id: 2, addresses: vec![] }]);
    client.transport.set_peers([peer(1, server.address)]);
    (server, client)
}

/// Checks that node 2 is not admitted, and that its error has this text.
#[track_caller]
fn assert_refused(server: Config, client: Config, expected: &str) {
    let runtime = runtime();
    let (server, client) = dial(&runtime, server, client);
    let error = until("a failure", || client.counts(1).last_error);
    assert_eq!(server.counts(2).accepts, 0, "expected nobody to be admitted");
    assert!(client.seen().links.is_empty());
    assert!(error.contains(expected), "expected {expected:?} in: {error}");
}

/// Checks that two nodes with these files get links in both directions.
fn assert_linked(one: TlsFiles, two: TlsFiles) {
    common::cluster(&runtime(), vec![with(1, one), with(2, two)]);
}

#[test]
fn members_of_one_authority_exchange_frames() {
    let (runtime, pki) = (runtime(), Pki::new());
    let nodes = common::cluster(&runtime, vec![with(1, pki.files("one")), with(2, pki.files("two"))]);
    // A frame that is larger than a TLS record, and many small ones.
    let large = Bytes::from_iter((0..300_000_u32).map(|i| i as u8));
    let small = (0..1000_u32).map(|i| Bytes::copy_from_slice(&i.to_le_bytes()));
    let frames: Vec<Bytes> = [large].into_iter().chain(small).collect();
    for (from, to) in [(1, 2), (2, 1)] {
        frames.iter().for_each(|frame| nodes[&from].transport.send(to, frame.clone()).unwrap());
        assert!(nodes[&to].until_frames(frames.len()) == frames, "from {from} to {to}");
    }
}

// Guarantee (tls): One self-signed certificate can serve as the CA and as the certificate of all
// members.
/// `certificates.rs` tests which other certificates are accepted.
#[test]
fn one_certificate_that_signs_itself_is_enough_for_all_members() {
    let pki = Pki::new();
    let mut params = CertificateParams::new(vec![LOOPBACK.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = p256_key();
    let file = pki.write("all.pem", &params.self_signed(&key).unwrap().pem());
    let tls = mutual(file.clone(), pki.write("all.key", &key.serialize_pem()), file);
    assert_linked(tls.clone(), tls);
}

/// `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521` made the files.
#[test]
fn keys_of_the_curve_p521_are_taken() {
    let file = |name| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/p521").join(name);
    let tls = mutual(file("certificate.pem"), file("key.pem"), file("certificate.pem"));
    assert_linked(tls.clone(), tls);
}

#[test]
fn members_may_make_their_own_certificates() {
    let pki = Pki::new();
    let own = |name: &str| {
        let tls = pki.issue(&pki.authority(name), &format!("{name}-own"), &["elsewhere.example"], 1);
        TlsFiles::self_signed(tls.cert_file, tls.key_file)
    };
    assert_linked(own("one"), own("two"));
    assert_refused(with(1, own("three")), with(2, pki.files("four")), "TLS handshake");
}

// Guarantee (tls): A member rejects an incoming peer whose certificate is from another CA.
// Guarantee (tls): A member does not connect to a peer whose certificate is from another CA.
#[test]
fn a_certificate_of_another_authority_does_not_get_in() {
    let pki = Pki::new();
    let (ours, foreign) = (pki.files("one"), pki.issue(&pki.authority("other"), "two", &[LOOPBACK], 1));
    assert_refused(with(1, ours.clone()), with(2, foreign.clone()), "unknown certificate authority");
    assert_refused(with(1, foreign), with(2, ours), "TLS handshake: invalid peer certificate: UnknownIssuer");
}

// Guarantee (tls): A peer's certificate must be valid for the host that was dialed.
#[test]
fn a_server_certificate_must_be_for_the_host_that_was_dialed() {
    let pki = Pki::new();
    let server = with(1, pki.issue(&pki.ca, "one", &["node-1.example", "127.0.0.2"], 1));
    assert_refused(server, with(2, pki.files("two")), "not valid for");
}

#[test]
fn a_host_name_is_verified_as_it_was_dialed() {
    let (runtime, pki) = (runtime(), Pki::new());
    let named = |member, name| with(member, pki.issue(&pki.ca, name, &["localhost"], 1));
    let (server, client) = dial(&runtime, named(1, "one"), named(2, "two"));
    let address = Address { host: "localhost".to_owned(), port: server.address.port() };
    client.transport.set_peers([PeerAddresses { id: 1, addresses: vec![address] }]);
    client.until_up(1);
}

// Guarantee (tls): A peer without TLS cannot connect to a peer with TLS.
#[test]
fn plain_and_tls_do_not_mix() {
    let pki = Pki::new();
    assert_refused(with(1, pki.files("one")), config(2), "");
    assert_refused(config(1), with(2, pki.files("two")), "TLS handshake");
}

#[test]
fn only_allowed_common_names_get_in() {
    let pki = Pki::new();
    let choosy = |name| TlsFiles { allowed_common_names: vec!["etcd".to_owned()], ..pki.files(name) };
    assert_linked(choosy("etcd"), choosy("etcd"));
    // First the acceptor requires a name, then the dialer.
    assert_refused(with(1, choosy("one")), with(2, pki.files("two")), "");
    let expected = r#""etcd"; certificate is only valid for the common name "one""#;
    assert_refused(with(1, pki.files("one")), with(2, choosy("two")), expected);
}

#[test]
fn a_revoked_certificate_does_not_get_in() {
    let pki = Pki::new();
    let mut revoking = TlsOptions::default();
    revoking.crl_file = Some(pki.revoke(REVOKED));
    let careful = |member, name| Config { tls_options: revoking.clone(), ..with(member, pki.files(name)) };
    let revoked = |member| with(member, pki.issue(&pki.ca, "revoked", &[LOOPBACK], REVOKED));
    common::cluster(&runtime(), vec![careful(1, "one"), careful(2, "two")]);
    assert_refused(careful(1, "one"), revoked(2), "tls: revoked certificate");
    assert_refused(revoked(1), careful(2, "two"), "Revoked");
}

#[test]
fn a_node_may_dial_with_another_certificate() {
    let (runtime, pki) = (runtime(), Pki::new());
    let choosy = with(1, TlsFiles { allowed_common_names: vec!["dialer".to_owned()], ..pki.files("one") });
    let mut client = with(2, pki.files("two"));
    assert_refused(choosy.clone(), client.clone(), "remote error: tls: bad certificate");

    let dialer = pki.issue(&pki.ca, "dialer", &[], 1);
    client.tls_options.client_pair = Some((dialer.cert_file, dialer.key_file));
    let (_server, client) = dial(&runtime, choosy, client);
    client.until_up(1);
}

/// Node 1, which checks the hosts in the certificates of dialers.
fn checking(pki: &Pki) -> Config {
    let mut config = with(1, pki.files("one"));
    config.tls_options.checks_dialer_host = true;
    config.introduction = synod_transport::Introduction::new(|| "one".into());
    config
}

/// Whether node 1 answers a dialer from 127.0.0.1 with a certificate for these hosts.
fn is_answered(runtime: &Runtime, node: &Node, pki: &Pki, hosts: &[&str]) -> bool {
    let (tls, options) = (pki.issue(&pki.ca, "dialer", hosts, 1), TlsOptions::default());
    runtime
        .block_on(ask_introduction(&node.address.into(), Some((&tls, &options)), &Timeouts::default()))
        .is_ok()
}

// Guarantee (tls): A member rejects an incoming peer whose certificate is only for other hosts.
#[test]
fn a_dialers_certificate_must_be_for_its_address_or_for_a_peer() {
    let (runtime, pki) = (runtime(), Pki::new());
    let elsewhere = with(2, pki.issue(&pki.ca, "two", &["127.0.0.9"], 1));
    assert_refused(checking(&pki), elsewhere.clone(), "");
    let (_server, client) = dial(&runtime, with(1, pki.files("one")), elsewhere);
    client.until_up(1);

    let node = Node::start(&runtime, checking(&pki));
    for (hosts, is_admitted) in [
        (&[][..], true),
        (&["127.0.0.9", LOOPBACK], true),
        (&["localhost"], true),
        (&["127.0.0.9"], false),
        (&["*.localhost"], false),
    ] {
        assert_eq!(is_answered(&runtime, &node, &pki, hosts), is_admitted, "{hosts:?}");
    }
    // A peer's connections may come from another address, as they do through a detour.
    let port = node.address.port();
    node.transport.set_peers([peer(2, ([127, 0, 0, 9], port).into())]);
    assert!(is_answered(&runtime, &node, &pki, &["127.0.0.9"]));
    assert!(!is_answered(&runtime, &node, &pki, &["127.0.0.8"]));
}

#[test]
fn a_node_that_dials_with_a_certificate_for_other_hosts_allows_that_to_its_peers() {
    let (runtime, pki) = (runtime(), Pki::new());
    for (own, is_admitted) in [(&["127.0.0.8"][..], true), (&["127.0.0.8", LOOPBACK], false), (&[], false)] {
        let (mut config, own) = (checking(&pki), pki.issue(&pki.ca, "own", own, 1));
        config.tls_options.client_pair = Some((own.cert_file, own.key_file));
        assert_eq!(is_answered(&runtime, &Node::start(&runtime, config), &pki, &["127.0.0.9"]), is_admitted);
    }
}

#[test]
fn a_removed_member_learns_of_its_removal_whatever_its_host() {
    let (runtime, pki) = (runtime(), Pki::new());
    let server = Node::start(&runtime, checking(&pki));
    server.transport.set_removed([2]);
    let client = Node::start(&runtime, with(2, pki.issue(&pki.ca, "two", &["127.0.0.9"], 1)));
    client.transport.set_peers([peer(1, server.address)]);
    let error = until("a failure", || client.counts(1).last_error);
    assert!(error.contains("removed"), "{error}");
}

/// This lets a cluster switch to TLS member by member.
#[test]
fn members_with_and_without_tls_reach_each_other() {
    let (runtime, pki) = (runtime(), Pki::new());
    let mut plain = with(2, pki.files("two"));
    plain.tls_options.plain_listeners = plain.listen.iter().copied().collect();
    let (one, two) = dial(&runtime, with(1, pki.files("one")), plain);
    one.transport.set_plain_peers([two.address.into()].into());
    one.transport.set_peers([peer(2, two.address)]);
    one.until_up(2);
    two.until_up(1);
}

#[test]
fn only_allowed_host_names_get_in() {
    let pki = Pki::new();
    let choosy = |name, host| TlsFiles {
        allowed_host_names: vec!["peer.example".to_owned()],
        ..pki.issue(&pki.ca, name, &[LOOPBACK, host], 1)
    };
    assert_linked(choosy("one", "peer.example"), choosy("two", "peer.example"));
    assert_refused(with(1, choosy("one", "peer.example")), with(2, choosy("two", "client.example")), "");
}

#[test]
fn bad_files_are_named_with_what_was_expected() {
    let (runtime, pki) = (runtime(), Pki::new());
    let (empty, absent) = (pki.write("empty.pem", "nothing here"), pki.directory.path().join("absent.pem"));
    let good = || pki.files("one");
    let names = vec!["x".to_owned()];
    let other_key = pki.files("two").key_file;
    let mismatch = format!("one.pem with key {}", other_key.display());
    let cases = [
        (TlsFiles { cert_file: absent, ..good() }, "absent.pem: expected a certificate chain in PEM format"),
        (TlsFiles { key_file: empty.clone(), ..good() }, "empty.pem: expected a private key in PEM format"),
        (TlsFiles { trusted_ca_file: empty, ..good() }, "empty.pem: expected one or more CA certificates"),
        (TlsFiles { client_cert_auth: false, allowed_common_names: names, ..good() }, "client_cert_auth"),
        (TlsFiles { key_file: other_key, ..good() }, &mismatch),
    ];
    for (tls, expected) in cases {
        match Transport::start(with(1, tls), drop, runtime.handle()) {
            Err(StartError::Tls(error)) => assert!(error.to_string().contains(expected), "{error}"),
            other => panic!("expected a TLS error, found {:?}", other.err()),
        }
    }
}

// Guarantee (tls): Peer connections use renewed certificate files, unless the new files are
// invalid.
#[test]
fn renewed_files_are_used_for_new_connections_and_bad_ones_are_not() {
    let (runtime, pki, next) = (runtime(), Pki::new(), Pki::new());
    let files = pki.files("one");
    let (_server, client) = dial(&runtime, with(1, files.clone()), with(2, next.files("two")));
    until("a failure", || client.counts(1).last_error);

    // While the files do not match during a renewal, the old ones stay in use.
    let renewed = next.files("renewed");
    fs::copy(&renewed.trusted_ca_file, &files.trusted_ca_file).unwrap();
    fs::copy(&renewed.cert_file, &files.cert_file).unwrap();
    let before = client.counts(1).dials;
    until("another failure", || (client.counts(1).dials > before + 1).then_some(()));

    fs::copy(&renewed.key_file, &files.key_file).unwrap();
    client.until_up(1);
}

#[test]
fn only_who_has_a_certificate_of_the_authority_is_introduced() {
    let (runtime, pki) = (runtime(), Pki::new());
    let introduction = Introduction::new(|| Bytes::from_static(b"we are one"));
    let node = Node::start(&runtime, Config { introduction, ..with(1, pki.files("one")) });
    let (address, options, timeouts) = (node.address.into(), TlsOptions::default(), Timeouts::default());
    let ask = |tls| runtime.block_on(ask_introduction(&address, Some((&tls, &options)), &timeouts));
    assert_eq!(ask(pki.files("joins")).unwrap(), "we are one");
    ask(pki.issue(&pki.authority("other"), "stranger", &[LOOPBACK], 1))
        .expect_err("another authority signed it");
}
