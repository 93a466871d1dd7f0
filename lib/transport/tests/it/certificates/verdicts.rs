//! A table of unusual chains, each with the verdict of etcd 3.5.16, which was built with Go 1.24.0.
//!
//! To ask an etcd again, name its program: `ETCD=etcd cargo test -p synod-transport verdicts`.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::CustomExtension;
use rustls::StreamOwned;
use synod_transport::AnyServer;

use self::Verdict::{Accepted, OnlyByEtcd, OnlyBySynod, Refused};
use super::*;
use synod_trial::Child;

/// docs/operate/tls.md gives the reason for each row in which the two programs differ.
#[derive(Clone, Copy, Debug)]
enum Verdict {
    Accepted,
    Refused,
    OnlyByEtcd,
    OnlyBySynod,
}

/// Each row has a chain from the trusted certificate down to a client's, separated by `>`.
///
/// A certificate is a list of words. `KIND:NAME` is an alternative name. With `+` before it, it is
/// a permitted subtree, and with `-` an excluded one. `?` marks the constraints as not critical.
/// [`extension`] has the other words.
const TABLE: &[(&str, Verdict)] = &[
    // Host names.
    ("+dns:example.com > dns:example.com dns:a.b.EXAMPLE.com", Accepted),
    ("+dns:example.com > dns:badexample.com", Refused),
    ("+dns:example.com > dns:com", Refused),
    ("+dns:example.com > dns:a.example.com dns:example.org", Refused),
    ("+dns:example.com +dns:example.org > dns:a.example.com dns:example.org", Accepted),
    ("+dns:.example.com > dns:a.example.com", Accepted),
    ("+dns:.example.com > dns:example.com", Refused),
    ("+dns:example.com -dns:a.example.com > dns:b.a.example.com", Refused),
    ("+dns: > dns:example.com", Accepted),
    ("-dns: > dns:example.com", Refused),
    ("-dns:example.com > dns:example.com.", Refused),
    ("-dns:example.com > dns:a..example.org", Refused),
    ("+dns:example.com > ip:10.0.0.1 uri:urn:a mail:a@example.org", Accepted),
    ("+dns:example.com >", Accepted),
    // Wildcards.
    ("+dns:etcd > dns:*.etcd", Accepted),
    ("+dns:.etcd > dns:*.etcd", Accepted),
    ("+dns:a.etcd > dns:*.etcd", Refused),
    ("-dns:other > dns:*.etcd", Accepted),
    ("-dns:etcd > dns:*.etcd", Refused),
    ("-dns:a.b.etcd > dns:*.etcd", Accepted),
    ("-dns:a.etcd > dns:*.etcd", OnlyByEtcd),
    // Addresses.
    ("+ip:10.0.0.0,255.0.0.0 > ip:10.1.2.3", Accepted),
    ("+ip:10.0.0.0,255.254.0.0 > ip:10.2.0.1", Refused),
    ("+ip:0.0.0.0,0.0.0.0 > ip:::1", Refused),
    ("+ip:fd00::,ff00:: > ip:fd01::1", Accepted),
    ("-ip:10.0.0.0,255.0.0.0 > ip:10.1.2.3", Refused),
    ("-ip:10.0.0.0,255.0.0.0 > ip:11.1.2.3 ip:::1", Accepted),
    // URIs.
    ("+uri:example.com > uri:spiffe://example.com/app", Accepted),
    ("+uri:example.com > uri:https://ann@a.EXAMPLE.com:8/a%20b?c#d", Accepted),
    ("+uri:.example.com > uri:spiffe://example.com/app", Refused),
    ("+uri:example.com > uri:spiffe://example.org/example.com", Refused),
    ("+uri:example.com > uri:spiffe://example.com@example.org/", Refused),
    ("+uri:example.com > uri:spiffe://example.org#@example.com", Refused),
    ("+uri:example.com > uri:spiffe://example.org\\@example.com", Refused),
    ("+uri:example.com > uri:spiffe://example.com:x/", Refused),
    ("+uri:example.com > uri:spiffe://example.com/%zz", Refused),
    ("+uri:example.com > uri:spiffe://a!b.example.com/", OnlyByEtcd),
    ("-uri:example.com > uri:spiffe://example.org/app", Accepted),
    ("-uri:example.com > uri:spiffe://a.example.com/app", Refused),
    ("-uri:example.com > uri:spiffe://example.com./app", Refused),
    ("-uri:example.com > uri:spiffe://%65xample.com/app", Refused),
    ("-uri:example.com > uri:https://10.0.0.1/", Refused),
    ("-uri:example.com > uri:https://[::1]/", Refused),
    ("-uri:example.com > uri:urn:a", Refused),
    // E-mail addresses.
    ("+mail:example.com > mail:app@example.com mail:a.b+c@a.EXAMPLE.com", Accepted),
    ("+mail:example.com > mail:app@example.org", Refused),
    ("+mail:example.com > mail:example.com", Refused),
    ("+mail:example.com > mail:a..b@example.com", Refused),
    ("+mail:.example.com > mail:app@example.com", Refused),
    ("+mail:app@example.com > mail:app@EXAMPLE.com", Accepted),
    ("+mail:app@example.com > mail:App@example.com", Refused),
    ("-mail:example.com > mail:app@example.org", Accepted),
    ("-mail:app@example.com > mail:\"app\"@example.com", Refused),
    ("+mail:example.com > mail:\"app\"@example.com", OnlyByEtcd),
    // Kinds that Go does not compare.
    ("+dir:other ? >", Accepted),
    ("+dir:other >", Refused),
    ("> -dir:other ? >", Accepted),
    ("> -dir:other >", Refused),
    ("+dir:other +dns:example.com ? > dns:example.org", Refused),
    ("+id: >", Refused),
    ("+id: ? > id:", Accepted),
    // Malformed constraints.
    ("> +dns:a..b >", Refused),
    ("> +ip:10.0.0.0,255.0.255.0 >", Refused),
    ("> +ip:10.0.0.0 >", Refused),
    ("> +uri:10.0.0.1 >", Refused),
    ("> +mail:@example.com >", Refused),
    ("> empty-constraints >", Refused),
    ("> cut-constraints >", Refused),
    // Constraints hold for everything below their authority.
    ("> +uri:example.com > uri:spiffe://example.com/app", Accepted),
    ("> +uri:example.com > uri:spiffe://example.org/app", Refused),
    ("+dns:example.com > +dns:example.org > dns:example.org", Refused),
    ("+dns:example.com > dns:example.org > dns:example.com", Refused),
    ("> +dns:example.com dns:example.org > dns:example.com", Accepted),
    // Long chains.
    ("> > > > > > > >", Accepted),
    ("> > > > > > > > > > > > > > > > > > > > >", Accepted),
    ("length-7 > > > > > > > >", Accepted),
    ("length-7 > > > > > > > > >", Refused),
    ("> length-7 > > > > > > > > >", Refused),
    ("> > > > no-authority > > > >", Refused),
    ("> > > > expired > > > >", Refused),
    ("> > > > forged > > > >", Refused),
    ("+dns:example.com > > > > > > > > dns:example.org", Refused),
    // Critical extensions and policies.
    ("unknown >", Refused),
    ("> unknown >", Refused),
    ("> unknown", Refused),
    ("policy >", Accepted),
    ("> policy", OnlyByEtcd),
    ("> needs-policy >", OnlyBySynod),
];

/// A row of the table as certificates.
struct Chain {
    trusted: Identity,
    /// The client's certificate, then the intermediate ones.
    shown: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

impl Chain {
    /// `number` makes the names of its certificates unique.
    fn of(number: usize, row: &str) -> Chain {
        let mut certificates = row.split('>').enumerate();
        let name = |depth: usize| format!("{number}.{depth}");
        let trusted = authority(&name(0), |params| describe(params, certificates.next().unwrap().1));
        let (mut shown, mut key) = (Vec::new(), KeyPair::try_from(trusted.key.serialized_der()).unwrap());
        for (depth, words) in certificates {
            let signer = if words.contains("forged") { p256_key() } else { key };
            let next = issued(&name(depth), &signer, &name(depth - 1), |params| describe(params, words));
            shown.insert(0, next.certificate);
            key = next.key;
        }
        Chain { trusted, shown, key }
    }
}

fn describe(params: &mut CertificateParams, words: &str) {
    params.subject_alt_names.clear();
    let (mut names, mut subtrees) = (Vec::new(), [Vec::new(), Vec::new()]);
    for word in words.split_whitespace() {
        match word {
            "?" | "forged" => {}
            "expired" => expired(params),
            "no-authority" => params.is_ca = IsCa::ExplicitNoCa,
            "length-7" => params.is_ca = IsCa::Ca(BasicConstraints::Constrained(7)),
            _ if word.starts_with(['+', '-']) => {
                subtrees[usize::from(word.starts_with('-'))]
                    .extend(element(0x30, &[&general_name(&word[1..])]));
            }
            _ if word.contains(':') => names.extend(general_name(word)),
            _ => params.custom_extensions.push(extension(word)),
        }
    }
    let lists = [0xa0, 0xa1].into_iter().zip(subtrees).filter(|(_, list)| !list.is_empty());
    let constraints: Vec<u8> = lists.flat_map(|(tag, list)| element(tag, &[&list])).collect();
    for (number, content, is_critical) in [(17, names, false), (30, constraints, !words.contains(" ? "))] {
        params
            .custom_extensions
            .extend((!content.is_empty()).then(|| sequence(number, &content, is_critical)));
    }
}

fn extension(word: &str) -> CustomExtension {
    match word {
        "unknown" => sequence(99, &[], true),
        "empty-constraints" => sequence(30, &[], true),
        "cut-constraints" => sequence(30, &[0xa0, 4, 0x30, 2, 0x82, 9], true),
        "policy" => sequence(32, &[0x30, 4, 6, 2, 0x2a, 3], true),
        "needs-policy" => sequence(36, &[0x80, 1, 0], false),
        _ => panic!("expected a known word, found {word:?}"),
    }
}

/// The extension 2.5.29.`number`, whose value is a sequence.
fn sequence(number: u64, content: &[u8], is_critical: bool) -> CustomExtension {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, number], element(0x30, &[content]));
    extension.set_criticality(is_critical);
    extension
}

fn general_name(word: &str) -> Vec<u8> {
    let (kind, name) = word.split_once(':').unwrap();
    let octets = |address: &str| match address.parse().unwrap() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    match kind {
        "mail" => element(0x81, &[name.as_bytes()]),
        "dns" => element(0x82, &[name.as_bytes()]),
        "uri" => element(0x86, &[name.as_bytes()]),
        "ip" => element(0x87, &[&name.split(',').flat_map(octets).collect::<Vec<_>>()]),
        "id" => element(0x88, &[&[0x2a, 3]]),
        "dir" => {
            let common_name = element(0x30, &[&[6, 3, 0x55, 4, 3], &element(12, &[name.as_bytes()])]);
            element(0xa4, &[&element(0x30, &[&element(0x31, &[&common_name])])])
        }
        _ => panic!("expected a kind of name, found {word:?}"),
    }
}

fn judge(chain: &Chain) -> Result<(), Error> {
    let verifier = trusting(&[&chain.trusted]).client_verifier().unwrap();
    verifier.verify_client_cert(&chain.shown[0], &chain.shown[1..], UnixTime::now()).map(drop)
}

// Guarantee (tls): Name constraints and long chains get the verdicts that etcd gives them.
#[test]
fn chains_are_judged_as_by_etcd() {
    let chains: Vec<_> = TABLE.iter().enumerate().map(|(number, (row, _))| Chain::of(number, row)).collect();
    let etcd = std::env::var_os("ETCD").map(|program| Etcd::start(program.as_ref(), &chains));
    let mut wrong = Vec::new();
    for ((row, verdict), chain) in TABLE.iter().zip(&chains) {
        let found = judge(chain);
        if found.is_ok() != matches!(verdict, Accepted | OnlyBySynod) {
            wrong.push(format!("{row}: expected {verdict:?}, found {found:?}"));
        }
        if etcd.as_ref().is_some_and(|etcd| etcd.accepts(chain) != matches!(verdict, Accepted | OnlyByEtcd)) {
            wrong.push(format!("{row}: expected {verdict:?}, but etcd disagrees"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_violated_constraint_is_named_with_its_authority() {
    let refusal = judge(&Chain::of(7, "+uri:example.com > uri:spiffe://example.org/app")).unwrap_err();
    let said = explain_tls(&io::Error::other(refusal));
    assert!(said.contains("\"CN=7.0\" allow, found URI(spiffe://example.org/app): make"), "{said}");
}

#[test]
fn the_work_for_a_chain_is_bounded() {
    assert_eq!(judge(&Chain::of(0, &">".repeat(100))), Ok(()));
    assert_refused(judge(&Chain::of(0, &">".repeat(101))), "UnknownIssuer");
    let many = format!("{} > {}", "+dns:a ".repeat(501), "dns:a ".repeat(500));
    assert!(format!("{:?}", judge(&Chain::of(0, &many))).contains("too many names"));
    // Certificates of one name can be put in any order.
    let shown = (0..30).map(|_| authority("same", unchanged).certificate).collect();
    let chain = Chain { trusted: authority("other", unchanged), shown, key: p256_key() };
    assert_refused(judge(&chain), "UnknownIssuer");
}

/// An etcd that trusts the first certificate of every chain.
struct Etcd {
    _process: Child,
    port: u16,
    _directory: tempfile::TempDir,
}

impl Etcd {
    fn start(program: &Path, chains: &[Chain]) -> Etcd {
        let (directory, own) = (tempfile::tempdir().unwrap(), authority("etcd", unchanged));
        let pem = |identity: &Identity| {
            format!(
                "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
                STANDARD.encode(&identity.certificate)
            )
        };
        let trusted = chains.iter().map(|chain| pem(&chain.trusted)).collect();
        for (name, text) in [("ca", trusted), ("cert", pem(&own)), ("key", own.key.serialize_pem())] {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let port = TcpListener::bind((HOST, 0)).unwrap().local_addr().unwrap().port();
        let process = Command::new(program)
            .args(["--trusted-ca-file=ca", "--cert-file=cert", "--key-file=key"])
            .args(["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=https://{HOST}:{port}")))
            .arg(format!("--listen-peer-urls=http://{HOST}:0"))
            .current_dir(&directory)
            .stderr(Stdio::null())
            .spawn()
            .map(Child::from);
        let etcd = Etcd { _process: process.unwrap(), port, _directory: directory };
        crate::common::until("etcd's port", || TcpStream::connect((HOST, port)).ok());
        etcd
    }

    fn accepts(&self, chain: &Chain) -> bool {
        let key = PrivatePkcs8KeyDer::from(chain.key.serialize_der()).into();
        let key = provider().key_provider.load_private_key(key).unwrap();
        let shown = SingleCertAndKey::from(CertifiedKey::new(chain.shown.clone(), key));
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyServer(provider())))
            .with_client_cert_resolver(Arc::new(shown));
        let connection = ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(connection, TcpStream::connect((HOST, self.port)).unwrap());
        stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").and_then(|()| stream.read_exact(&mut [0])).is_ok()
    }
}
