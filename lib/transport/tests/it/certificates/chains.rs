//! Chains with an intermediate authority, judged as Go judges them, and the keys that `ring` lacks.

use rcgen::{CustomExtension, KeyUsagePurpose, SanType};
use rustls::SignatureScheme;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{PrivateSec1KeyDer, alg_id};
use synod_transport::{AnyServer, server_identity};

use super::*;

type Change = fn(&mut CertificateParams);

/// The verdicts on a server of this host and on a client.
fn judge(
    root: &Identity,
    middle: &Identity,
    leaf: &CertificateDer<'_>,
    host: &str,
) -> [Result<(), Error>; 2] {
    let (trusted, middle, now) = (trusting(&[root]), [middle.certificate.clone()], UnixTime::now());
    let host = host.try_into().unwrap();
    [
        trusted.server_verifier().unwrap().verify_server_cert(leaf, &middle, &host, &[], now).map(drop),
        trusted.client_verifier().unwrap().verify_client_cert(leaf, &middle, now).map(drop),
    ]
}

/// The verdicts on a chain of root, intermediate and leaf, of which one is changed.
fn judge_changed(changed: &str, change: &dyn Fn(&mut CertificateParams)) -> [Result<(), Error>; 2] {
    let change_of = |name| if name == changed { change } else { &unchanged };
    let root = authority("root", change_of("root"));
    let middle = issued("middle", &root.key, "root", change_of("middle"));
    judge(&root, &middle, &issued("leaf", &middle.key, "middle", change_of("leaf")).certificate, HOST)
}

#[test]
fn a_server_or_client_may_be_marked_as_an_authority() {
    let root = authority("root", unchanged);
    let (trusted, leaf) = (trusting(&[&root]), issued("leaf", &root.key, "root", unchanged));
    assert_eq!((meet_server(&trusted, &leaf), meet_client(&trusted, leaf.shown())), (Ok(()), Ok(())));
    let thief = leaf.stolen();
    assert_refused(meet_server(&trusted, &thief), "BadSignature");
    assert_refused(meet_client(&trusted, thief.shown()), "BadSignature");
    for (changed, length) in [("middle", 0), ("root", 1)] {
        let verdicts =
            judge_changed(changed, &|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(length)));
        assert_eq!(verdicts, [Ok(()), Ok(())], "{changed}");
    }
}

#[test]
fn the_purposes_of_every_certificate_in_a_chain_count() {
    for changed in ["root", "middle", "leaf"] {
        let with = |usage: ExtendedKeyUsagePurpose| {
            judge_changed(changed, &|params| params.extended_key_usages = vec![usage.clone()])
        };
        assert_eq!(with(ExtendedKeyUsagePurpose::Any), [Ok(()), Ok(())], "{changed}");
        let [server, wrong_client] = with(ExtendedKeyUsagePurpose::ServerAuth);
        let [wrong_server, client] = with(ExtendedKeyUsagePurpose::ClientAuth);
        assert_eq!((server, client), (Ok(()), Ok(())), "{changed}");
        assert_refused(wrong_client, "InvalidPurpose");
        assert_refused(wrong_server, "InvalidPurpose");
    }
}

// Guarantee (tls): Certificate chains are checked for dates, constraints, key usage and path
// length, as in Go.
#[test]
fn a_chain_with_a_fault_is_refused() {
    let no_authority: Change = |params| params.is_ca = IsCa::ExplicitNoCa;
    let no_signing: Change = |params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let other_addresses: Change = |params| {
        let permitted_subtrees = vec![GeneralSubtree::IpAddress("10.0.0.0/8".parse().unwrap())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
    };
    let unknown_extension: Change = |params| {
        params.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0])];
        params.custom_extensions[0].set_criticality(true);
    };
    let cases: [(&str, Change, &str); 12] = [
        ("leaf", expired, "Expired"),
        ("middle", expired, "Expired"),
        ("root", expired, "AuthorityNotValid"),
        ("middle", no_authority, "EndEntityUsedAsCa"),
        ("root", no_authority, "UnknownIssuer"),
        ("middle", no_signing, "UnknownIssuer"),
        ("root", no_signing, "UnknownIssuer"),
        ("middle", other_addresses, "NameConstraintViolation"),
        ("root", other_addresses, "NameConstraintViolation"),
        ("root", |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), "PathLen"),
        ("leaf", unknown_extension, "UnsupportedCriticalExtension"),
        ("middle", unknown_extension, "UnsupportedCriticalExtension"),
    ];
    for (changed, change, expected) in cases {
        for verdict in judge_changed(changed, &change) {
            let found = format!("{verdict:?}");
            assert!(found.contains(expected), "{changed}: expected {expected}, found {found}");
        }
    }
}

#[test]
fn the_signature_covers_every_byte_of_a_certificate_that_is_marked_as_an_authority() {
    let root = authority("root", unchanged);
    let middle = issued("middle", &root.key, "root", unchanged);
    let leaf = issued("leaf", &middle.key, "middle", unchanged).certificate;
    let signed_bytes = X509Certificate::from_der(&leaf).unwrap().1.tbs_certificate.as_ref().len();
    for at in 4..4 + signed_bytes {
        let mut damaged = leaf.to_vec();
        // This also turns the mark from true to false.
        damaged[at] ^= 0xff;
        assert!(judge(&root, &middle, &damaged.into(), HOST).iter().all(Result::is_err), "byte {at}");
    }
}

#[test]
fn a_wildcard_stands_for_one_label_also_before_a_single_one() {
    let root = authority("root", unchanged);
    let middle = issued("middle", &root.key, "root", unchanged);
    let leaf = issued("leaf", &middle.key, "middle", |params| {
        params.subject_alt_names = vec![SanType::DnsName("*.etcd".try_into().unwrap())];
    });
    let hosts =
        [("etcd-0.etcd", true), ("A.ETCD.", true), ("etcd", false), ("a.b.etcd", false), (HOST, false)];
    for (host, is_valid) in hosts {
        let [server, _] = judge(&root, &middle, &leaf.certificate, host);
        assert_eq!(server.is_ok(), is_valid, "{host}: {server:?}");
    }
}

#[test]
fn a_certificate_of_version_1_may_have_an_intermediate_issuer_and_names_no_host() {
    let root = authority("root", unchanged);
    let middle = issued("middle", &root.key, "root", unchanged);
    let leaf = version_1(&middle, "middle", unchanged);
    let [server, client] = judge(&root, &middle, &leaf.certificate, HOST);
    assert_eq!(client, Ok(()));
    assert_refused(server, "NotValidForName");
    // It serves clients that do not verify it.
    let identity = server_identity(vec![leaf.certificate.clone()], leaf.key_der(), &provider()).unwrap();
    assert_eq!(meet(Arc::new(AnyServer(provider())), identity, None), Ok(()));
}

/// `openssl` made the files. Authorities of the curves P-384 and P-256 have signed with SHA-512.
#[test]
fn an_rsa_key_of_8192_bits_and_ecdsa_with_sha512_are_accepted() {
    let file = include_bytes!("../../openssl/rsa8192.pem");
    let root = CertificateDer::from_pem_slice(include_bytes!("../../openssl/authority.pem")).unwrap();
    let chain = CertificateDer::pem_slice_iter(file).map(Result::unwrap).collect();
    let identity = client_identity(chain, PrivateKeyDer::from_pem_slice(file).unwrap(), &provider()).unwrap();
    assert_eq!(meet_client(&Authorities::new(vec![root], provider()).unwrap(), identity), Ok(()));
}

#[test]
fn keys_are_read_with_a_wrong_label_or_no_public_key_and_weak_ones_are_refused() {
    let keys = provider().key_provider;
    let mislabelled = PrivateSec1KeyDer::from(p256_key().serialize_der());
    assert!(keys.load_private_key(mislabelled.into()).is_ok());
    let bare = PrivateKeyDer::from_pem_slice(include_bytes!("../../openssl/no_public_key.pem")).unwrap();
    let bare = keys.load_private_key(bare).unwrap();
    assert!(bare.choose_scheme(&[SignatureScheme::ECDSA_NISTP256_SHA256]).is_some());
    let weak = PrivateKeyDer::from_pem_slice(include_bytes!("../../openssl/rsa1024.pem")).unwrap();
    let refusal = keys.load_private_key(weak).unwrap_err().to_string();
    assert!(refusal.contains("expected an RSA key of 2048 to 8192 bits"), "{refusal}");
}

/// OpenSSL signs with the hash that the other side names first, whatever the curve of its key.
#[test]
fn in_tls_1_2_an_ecdsa_scheme_is_for_every_curve() {
    let mapping = provider().signature_verification_algorithms.mapping;
    let schemes = [
        (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_P256),
        (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_P384),
        (SignatureScheme::ECDSA_NISTP521_SHA512, alg_id::ECDSA_P521),
    ];
    for (scheme, own_curve) in schemes {
        let (_, algorithms) = mapping.iter().find(|(offered, _)| *offered == scheme).unwrap();
        let curves: Vec<_> = algorithms.iter().map(|algorithm| algorithm.public_key_alg_id()).collect();
        assert!(schemes.iter().all(|(_, curve)| curves.contains(curve)), "{scheme:?}");
        assert_eq!(curves[0], own_curve, "TLS 1.3 takes the first alone");
    }
}
