//! Tokens are made and checked with keys of each kind that `rcgen` makes.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};
use tempfile::TempDir;

use super::*;

struct Keys(TempDir);

impl Keys {
    fn new() -> Keys {
        Keys(TempDir::new().unwrap())
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Options with this private key.
    fn private(&self, method: &str, key: &str) -> JwtFiles {
        JwtFiles { private_key: Some(self.write(method, key)), ..files(method) }
    }

    /// Options with the files of a new key.
    fn generate(&self, method: &str, algorithm: &'static rcgen::SignatureAlgorithm) -> JwtFiles {
        let key = KeyPair::generate_for(algorithm).unwrap();
        JwtFiles {
            private_key: Some(self.write(&format!("{method}.key"), &key.serialize_pem())),
            public_key: Some(self.write(&format!("{method}.pub"), &key.public_key_pem())),
            ..files(method)
        }
    }
}

fn files(method: &str) -> JwtFiles {
    JwtFiles { method: method.to_owned(), ttl: Duration::from_secs(60), ..JwtFiles::default() }
}

// Guarantee (users): Changing any bit of a signed token makes it invalid.
#[test]
fn a_token_is_genuine_until_a_bit_of_it_changes() {
    let keys = Keys::new();

    let cases = [
        keys.private("HS256", "a secret"),
        keys.generate("ES256", &PKCS_ECDSA_P256_SHA256),
        keys.generate("ES384", &PKCS_ECDSA_P384_SHA384),
        keys.generate("EdDSA", &PKCS_ED25519),
        // `openssl ecparam -name secp521r1 -genkey` made it.
        keys.private("ES512", include_str!("p521.pem")),
    ];
    let others: Vec<Jwt> = cases.iter().map(|files| Jwt::load(files).unwrap()).collect();
    for (number, jwt) in others.iter().enumerate() {
        let token = jwt.sign("ann", 7).unwrap();
        assert_eq!(jwt.verify(token.as_bytes()), Some(("ann".to_owned(), 7)), "{}", jwt.method);
        for (other, verifier) in others.iter().enumerate().filter(|(other, _)| *other != number) {
            assert_eq!(verifier.verify(token.as_bytes()), None, "{other} takes the token of {number}");
        }
        // That curve is slow.
        let step = if jwt.method == "ES512" { 29 } else { 1 };
        for changed in (0..token.len()).step_by(step) {
            let mut forged = token.clone().into_bytes();
            forged[changed] = if forged[changed] == b'A' { b'B' } else { b'A' };
            // The last letter of a part may have bits that stand for nothing.
            let same = decode(token.rsplit('.').next().unwrap())
                == std::str::from_utf8(&forged).unwrap().rsplit('.').next().and_then(decode);
            assert!(jwt.verify(&forged).is_none() || same, "{} at {changed}", jwt.method);
        }
    }
}

#[test]
fn a_member_with_the_public_key_checks_tokens_and_issues_none() {
    let keys = Keys::new();
    let both = keys.generate("ES256", &PKCS_ECDSA_P256_SHA256);
    let issuer = Jwt::load(&JwtFiles { public_key: None, ..both.clone() }).unwrap();
    let checker = Jwt::load(&JwtFiles { private_key: None, ..both.clone() }).unwrap();
    let token = issuer.sign("ann", 1).unwrap();
    assert!(checker.verify(token.as_bytes()).is_some());
    assert_eq!(
        checker.sign("ann", 1).unwrap_err().to_string(),
        "auth: token signing attempted with verify-only key"
    );
    let other = keys.generate("EdDSA", &PKCS_ED25519);
    let mixed = JwtFiles { public_key: other.public_key, ..both };
    assert!(matches!(Jwt::load(&mixed), Err(JwtError::Mismatch)));
}

#[test]
fn an_expired_token_is_worth_nothing() {
    let keys = Keys::new();
    let jwt = Jwt::load(&JwtFiles { ttl: Duration::ZERO, ..keys.private("HS512", "a secret") }).unwrap();
    assert_eq!(jwt.verify(jwt.sign("ann", 1).unwrap().as_bytes()), None);
}

// Guarantee (users): A signed token for a Kerberos ticket ends with the ticket.
#[test]
fn a_token_ends_with_its_ticket_or_its_own_lifetime() {
    let keys = Keys::new();
    let now = Duration::from_secs(now());
    for (ttl, end, is_valid) in [(now, now * 2, true), (now, now, false), (Duration::ZERO, now * 2, false)] {
        let jwt = Jwt::load(&JwtFiles { ttl, ..keys.private("HS512", "a secret") }).unwrap();
        assert_eq!(jwt.verify(jwt.sign_until("ann", 1, end).unwrap().as_bytes()).is_some(), is_valid);
    }
}

#[test]
fn wrong_keys_are_refused_with_the_reason() {
    let keys = Keys::new();
    let ed25519 = keys.generate("EdDSA", &PKCS_ED25519);
    let cases = [
        (files("none"), "sign-method \"none\" is not supported: expected one of HS256"),
        (files("RS256"), "there is no key"),
        (files("HS256"), "there is no key"),
        (JwtFiles { method: "RS256".into(), ..ed25519.clone() }, "is no key for RS256"),
        (JwtFiles { private_key: Some("/nothing".into()), ..ed25519 }, "/nothing cannot be read"),
    ];
    for (files, expected) in cases {
        let error = Jwt::load(&files).unwrap_err().to_string();
        assert!(error.contains(expected), "expected {expected:?}, found {error:?}");
    }
}

/// OpenSSL's own form, of the same key as the other.
#[test]
fn elliptic_curve_keys_may_have_openssls_form() {
    let keys = Keys::new();
    let files = keys.generate("ES384", &PKCS_ECDSA_P384_SHA384);
    let PrivateKeyDer::Pkcs8(wrapped) = PrivateKeyDer::from_pem_file(files.private_key.unwrap()).unwrap()
    else {
        panic!("rcgen writes PKCS #8");
    };
    // The wrapping ends where the key begins: behind the algorithm, a tag and a length.
    let wrapped = wrapped.secret_pkcs8_der();
    let at = wrapped.windows(P384.len()).position(|part| part == P384).unwrap() + P384.len() + 3;
    assert_eq!(pkcs8(P384, &wrapped[at..]), wrapped);
}

#[test]
fn a_shared_secret_needs_no_public_key_and_ignores_one() {
    let keys = Keys::new();
    let secret = Some(keys.write("secret", "a secret"));
    let jwt =
        Jwt::load(&JwtFiles { private_key: secret.clone(), public_key: secret, ..files("HS256") }).unwrap();
    assert_eq!(jwt.verify(jwt.sign("ann", 1).unwrap().as_bytes()), Some(("ann".to_owned(), 1)));
}

#[test]
fn the_times_in_tokens_of_other_issuers_count_as_in_etcd() {
    let keys = Keys::new();
    let jwt = Jwt::load(&keys.private("HS256", "a secret")).unwrap();
    let past = json!(now() - 1);
    let future = json!(now() + 3_600);
    let cases = [
        ("exp", &future, true),
        ("exp", &json!(0), true),
        ("exp", &past, false),
        ("exp", &json!(-1), false),
        ("exp", &json!("0"), false),
        ("iat", &past, true),
        ("iat", &future, false),
        ("iat", &json!("today"), false),
        ("nbf", &past, true),
        ("nbf", &future, false),
    ];
    for (name, time, counts) in cases {
        let claims = json!({ "username": "ann", "revision": 1, name: time });
        let signed = format!("{}.{}", encode(r#"{"alg":"HS256"}"#), encode(claims.to_string()));
        let signature = encode(jwt.signer.as_ref().unwrap().sign(signed.as_bytes()).unwrap());
        assert_eq!(jwt.verify(format!("{signed}.{signature}").as_bytes()).is_some(), counts, "{claims}");
    }
}

/// `openssl genrsa` made the keys. `ring` signs with the first, and verifies for both.
#[test]
fn rsa_keys_may_have_up_to_8192_bits() {
    let keys = Keys::new();
    let small = include_str!("rsa2048.pem");
    let large = include_str!("rsa8192.pem");
    for (method, key) in [("RS256", small), ("PS512", small), ("RS512", large), ("PS256", large)] {
        let jwt = Jwt::load(&keys.private(method, key)).unwrap();
        let token = jwt.sign("ann", 1).unwrap();
        assert_eq!(jwt.verify(token.as_bytes()), Some(("ann".to_owned(), 1)), "{method}");
    }
}
