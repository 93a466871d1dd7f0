//! Signed tokens (`--auth-token jwt`): JSON Web Tokens, RFC 7519, with the same claims as in etcd.
//!
//! Any holder of the key can make them, so a token needs no entry in the log, and outlives
//! restarts. It is valid until it expires or its user's password changes.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use p521::ecdsa::signature::{Signer as _, Verifier as _};
use p521::pkcs8::DecodePrivateKey as _;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey,
    VerificationAlgorithm,
};
use rustls::SignatureScheme;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};

/// The options of `--auth-token jwt`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtFiles {
    /// `sign-method`, such as `RS256`.
    pub method: String,
    /// `priv-key`. Without it this member checks tokens, and issues none.
    pub private_key: Option<PathBuf>,
    /// `pub-key`; the private key has it too.
    pub public_key: Option<PathBuf>,
    /// `ttl`: how long a token is valid.
    pub ttl: Duration,
}

/// Why tokens cannot be signed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's text says it")]
pub enum JwtError {
    #[error("sign-method {found:?} is not supported: expected one of {expected}")]
    Method { found: String, expected: String },
    #[error("{} cannot be read: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{} is no key for {method}: {problem}", path.display())]
    Key { path: PathBuf, method: String, problem: String },
    #[error("there is no key: expected priv-key=FILE, or pub-key=FILE to check tokens only")]
    NoKey,
    #[error("pub-key and priv-key do not belong together")]
    Mismatch,
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    #[error("the token cannot be signed")]
    Signing,
}

/// A value of `sign-method`, with the algorithms that sign and that verify.
#[derive(Clone, Copy)]
enum Method {
    Hmac(hmac::Algorithm),
    Rsa(SignatureScheme, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm, Curve),
    /// `ring` does not have this curve.
    P521,
    Ed25519,
}

/// The DER of an algorithm identifier: elliptic curve keys, with the curve.
type Curve = &'static [u8];
const P256: Curve = b"\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: Curve = b"\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";

const OCTET_STRING_TAG: u8 = 0x04;
const SEQUENCE_TAG: u8 = 0x30;
/// The integer 0 in DER.
const PKCS8_VERSION: &[u8] = b"\x02\x01\x00";

const METHODS: [(&str, Method); 13] = [
    ("HS256", Method::Hmac(hmac::HMAC_SHA256)),
    ("HS384", Method::Hmac(hmac::HMAC_SHA384)),
    ("HS512", Method::Hmac(hmac::HMAC_SHA512)),
    ("RS256", Method::Rsa(SignatureScheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256)),
    ("RS384", Method::Rsa(SignatureScheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384)),
    ("RS512", Method::Rsa(SignatureScheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512)),
    ("PS256", Method::Rsa(SignatureScheme::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256)),
    ("PS384", Method::Rsa(SignatureScheme::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384)),
    ("PS512", Method::Rsa(SignatureScheme::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512)),
    (
        "ES256",
        Method::Ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, &signature::ECDSA_P256_SHA256_FIXED, P256),
    ),
    (
        "ES384",
        Method::Ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, &signature::ECDSA_P384_SHA384_FIXED, P384),
    ),
    ("ES512", Method::P521),
    ("EdDSA", Method::Ed25519),
];

enum Signer {
    Hmac(hmac::Key),
    /// The second field is the public key. The signer is that of TLS, which takes larger keys than
    /// `ring`.
    Rsa(Box<dyn rustls::sign::Signer>, Vec<u8>),
    Ecdsa(EcdsaKeyPair),
    P521(p521::ecdsa::SigningKey),
    Ed25519(Ed25519KeyPair),
}

enum Verifier {
    Hmac(hmac::Key),
    Public(UnparsedPublicKey<Vec<u8>>),
    P521(p521::ecdsa::VerifyingKey),
}

/// Signs and checks tokens.
pub struct Jwt {
    method: &'static str,
    /// `None` if this member only checks tokens.
    signer: Option<Signer>,
    verifier: Verifier,
    ttl: Duration,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jwt").field("method", &self.method).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

impl Jwt {
    /// Reads the keys.
    ///
    /// # Errors
    /// [`JwtError`].
    pub fn load(files: &JwtFiles) -> Result<Jwt, JwtError> {
        let known = METHODS.into_iter().find(|(name, _)| *name == files.method);
        let (name, method) = known.ok_or_else(|| JwtError::Method {
            found: files.method.clone(),
            expected: METHODS.map(|(name, _)| name).join(", "),
        })?;
        let explain = |path: &Path, problem: String| JwtError::Key {
            path: path.to_owned(),
            method: name.to_owned(),
            problem,
        };

        let signer = match &files.private_key {
            Some(path) => Some(Signer::new(method, &read(path)?).map_err(|why| explain(path, why))?),
            None => None,
        };
        // As in etcd, a method with a shared secret ignores `pub-key`.
        let has_shared_secret = matches!(method, Method::Hmac(_));
        let public = match &files.public_key {
            Some(path) if !has_shared_secret => {
                Some(public_key(&read(path)?).map_err(|why| explain(path, why))?)
            }
            _ => None,
        };

        let verifier = if let Some(Signer::Hmac(secret)) = &signer {
            Verifier::Hmac(secret.clone())
        } else {
            let key = choose_public_key(public, signer.as_ref())?;
            if let Method::P521 = method {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&key);
                let path = files.public_key.as_ref().or(files.private_key.as_ref()).ok_or(JwtError::NoKey)?;
                Verifier::P521(key.map_err(|_| explain(path, "it is of another curve".to_owned()))?)
            } else {
                Verifier::Public(UnparsedPublicKey::new(method.verification(), key))
            }
        };
        Ok(Jwt { method: name, signer, verifier, ttl: files.ttl })
    }

    /// A token for a user whose password was right at that revision of the users and roles.
    ///
    /// # Errors
    /// [`JwtError::VerifyOnly`] without a private key.
    pub fn sign(&self, user: &str, revision: u64) -> Result<String, JwtError> {
        self.sign_until(user, revision, Duration::MAX)
    }

    /// As [`Jwt::sign`], for a token that expires at `end`, a time since 1970, at the latest.
    pub(crate) fn sign_until(&self, user: &str, revision: u64, end: Duration) -> Result<String, JwtError> {
        let signer = self.signer.as_ref().ok_or(JwtError::VerifyOnly)?;
        let head = json!({ "alg": self.method, "typ": "JWT" });
        let end = end.as_secs().min(now() + self.ttl.as_secs());
        let claims = json!({ "username": user, "revision": revision, "exp": end });
        let mut token = format!("{}.{}", encode(head.to_string()), encode(claims.to_string()));
        let signature = signer.sign(token.as_bytes()).ok_or(JwtError::Signing)?;
        token.push('.');
        token.push_str(&encode(signature));
        Ok(token)
    }

    /// The user and the revision of a token, if it is genuine and has not expired.
    pub fn verify(&self, token: &[u8]) -> Option<(String, u64)> {
        let (signed, signature) = std::str::from_utf8(token).ok()?.rsplit_once('.')?;
        let (head, claims) = signed.split_once('.')?;
        let head = parse(head)?;
        let claims = parse(claims)?;
        let signature = decode(signature)?;

        // The key is for one method. A token that names another one is forged.
        if head.get("alg")? != self.method {
            return None;
        }
        match &self.verifier {
            Verifier::Hmac(key) => hmac::verify(key, signed.as_bytes(), &signature).ok()?,
            Verifier::Public(key) => key.verify(signed.as_bytes(), &signature).ok()?,
            Verifier::P521(key) => {
                let signature = p521::ecdsa::Signature::from_slice(&signature).ok()?;
                key.verify(signed.as_bytes(), &signature).ok()?;
            }
        }

        let is_valid = is_valid_at(&claims, now() as f64);
        let user = claims.get("username")?.as_str()?.to_owned();
        let revision = claims.get("revision")?;
        let revision = revision.as_u64().or_else(|| revision.as_f64().map(|revision| revision as u64))?;
        is_valid.then_some((user, revision))
    }
}

impl Method {
    /// The algorithm by which `ring` checks a signature with a public key. It is never asked of
    /// `Hmac` and `P521`, which have verifiers of their own.
    fn verification(self) -> &'static dyn VerificationAlgorithm {
        match self {
            Method::Rsa(_, algorithm) | Method::Ecdsa(_, algorithm, _) => algorithm,
            Method::Ed25519 | Method::Hmac(_) | Method::P521 => &signature::ED25519,
        }
    }
}

impl Signer {
    /// Reads the content of a key file: a shared secret as it is, or a private key in PEM. The
    /// error is a clause about the file.
    fn new(method: Method, key: &[u8]) -> Result<Signer, String> {
        if let Method::Hmac(algorithm) = method {
            return Ok(Signer::Hmac(hmac::Key::new(algorithm, key)));
        }
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| format!("{error}"))?;
        let rejected = |error: ring::error::KeyRejected| error.to_string();
        let signer = match (method, &key) {
            (Method::Rsa(scheme, _), key) => {
                let key = synod_transport::provider().key_provider.load_private_key(key.clone_key());
                let key = key.map_err(|error| error.to_string())?;
                let (Some(signer), Some(public)) = (key.choose_scheme(&[scheme]), key.public_key()) else {
                    return Err("it is of another kind".to_owned());
                };
                return Ok(Signer::Rsa(signer, key_bits(&public)?));
            }
            (Method::Ecdsa(algorithm, ..), PrivateKeyDer::Pkcs8(key)) => {
                EcdsaKeyPair::from_pkcs8(algorithm, key.secret_pkcs8_der(), &SystemRandom::new())
                    .map(Signer::Ecdsa)
            }
            (Method::Ecdsa(algorithm, _, curve), PrivateKeyDer::Sec1(key)) => {
                let key = pkcs8(curve, key.secret_sec1_der());
                EcdsaKeyPair::from_pkcs8(algorithm, &key, &SystemRandom::new()).map(Signer::Ecdsa)
            }
            (Method::P521, key) => {
                let key = match key {
                    PrivateKeyDer::Pkcs8(key) => p521::SecretKey::from_pkcs8_der(key.secret_pkcs8_der()).ok(),
                    PrivateKeyDer::Sec1(key) => p521::SecretKey::from_sec1_der(key.secret_sec1_der()).ok(),
                    _ => None,
                };
                let key = key.and_then(|key| p521::ecdsa::SigningKey::from_bytes(&key.to_bytes()).ok());
                return key.map(Signer::P521).ok_or_else(|| "it is of another curve".to_owned());
            }
            (Method::Ed25519, PrivateKeyDer::Pkcs8(key)) => {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.secret_pkcs8_der()).map(Signer::Ed25519)
            }
            _ => return Err("it is of another kind".to_owned()),
        };
        signer.map_err(rejected)
    }

    /// The public key in the form of [`key_bits`]; `None` for a shared secret.
    fn public_key(&self) -> Option<Vec<u8>> {
        match self {
            Signer::Hmac(_) => None,
            Signer::Rsa(_, public) => Some(public.clone()),
            Signer::Ecdsa(key) => Some(key.public_key().as_ref().to_vec()),
            Signer::P521(key) => {
                let key = p521::ecdsa::VerifyingKey::from(key);
                let is_compressed = false;
                Some(key.to_sec1_point(is_compressed).as_bytes().to_vec())
            }
            Signer::Ed25519(key) => Some(key.public_key().as_ref().to_vec()),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        Some(match self {
            Signer::Hmac(key) => hmac::sign(key, message).as_ref().to_vec(),
            Signer::Rsa(key, _) => key.sign(message).ok()?,
            Signer::Ecdsa(key) => key.sign(&random, message).ok()?.as_ref().to_vec(),
            Signer::P521(key) => {
                let signature: p521::ecdsa::Signature = key.try_sign(message).ok()?;
                signature.to_bytes().to_vec()
            }
            Signer::Ed25519(key) => key.sign(message).as_ref().to_vec(),
        })
    }
}

/// The key that checks signatures: the `given` one from `pub-key`, or else the one that belongs to
/// the private key. If there are both, they must be equal.
fn choose_public_key(given: Option<Vec<u8>>, signer: Option<&Signer>) -> Result<Vec<u8>, JwtError> {
    match (given, signer.and_then(Signer::public_key)) {
        (Some(given), Some(derived)) if given != derived => Err(JwtError::Mismatch),
        (given, derived) => given.or(derived).ok_or(JwtError::NoKey),
    }
}

/// Whether `now` is before a token's expiry (`exp`), and not before the start of its validity
/// (`nbf`) or its issue (`iat`). All are seconds since 1970, and a missing claim sets no limit.
fn is_valid_at(claims: &Value, now: f64) -> bool {
    // A time that is no number becomes NaN, which fails every comparison below.
    let seconds = |name: &str| claims.get(name).map(|time| time.as_f64().unwrap_or(f64::NAN));
    let has_passed = |name: &str| seconds(name).is_none_or(|time| now >= time.floor());
    // As in etcd, an `exp` of 0 is like none. Only the owner of the key can write either.
    let is_unexpired = seconds("exp").is_none_or(|end| end == 0.0 || now < end);
    is_unexpired && has_passed("nbf") && has_passed("iat")
}

/// The public key in a PEM file, which may be that of a certificate.
fn public_key(pem: &[u8]) -> Result<Vec<u8>, String> {
    if let Ok(key) = SubjectPublicKeyInfoDer::from_pem_slice(pem) {
        return key_bits(&key);
    }
    let certificate = CertificateDer::from_pem_slice(pem)
        .map_err(|_| "there is no public key and no certificate in it".to_owned())?;
    let (_, certificate) = X509Certificate::from_der(&certificate).map_err(invalid)?;
    key_bits(certificate.public_key().raw)
}

/// A public key in DER without the name of its algorithm, as `ring` takes it.
fn key_bits(key: &[u8]) -> Result<Vec<u8>, String> {
    let (_, key) = SubjectPublicKeyInfo::from_der(key).map_err(invalid)?;
    Ok(key.subject_public_key.data.to_vec())
}

fn invalid(error: impl fmt::Display) -> String {
    format!("it is not valid: {error}")
}

/// Wraps an elliptic curve key in the form SEC 1, as OpenSSL writes it, into PKCS #8, which `ring`
/// reads.
fn pkcs8(curve: Curve, key: &[u8]) -> Vec<u8> {
    let key = der_element(OCTET_STRING_TAG, &[key]);
    der_element(SEQUENCE_TAG, &[PKCS8_VERSION, curve, &key])
}

/// Encodes a DER element: the tag, the length and the joined parts. A length of 128 or more follows
/// a byte with the high bit and the number of the length's bytes.
fn der_element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut element = match content.len() {
        length @ ..0x80 => vec![tag, length as u8],
        length @ ..0x100 => vec![tag, 0x81, length as u8],
        length => vec![tag, 0x82, (length >> 8) as u8, length as u8],
    };
    element.extend_from_slice(&content);
    element
}

fn read(path: &Path) -> Result<Vec<u8>, JwtError> {
    synod_transport::read_credentials(path).map_err(|source| JwtError::Read { path: path.to_owned(), source })
}

fn encode(text: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(text)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

fn parse(text: &str) -> Option<Value> {
    serde_json::from_slice(&decode(text)?).ok()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests;
