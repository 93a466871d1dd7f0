//! The ECDSA signatures that `ring` does not have: the curve P-521, and SHA-512 with other curves.
//!
//! They are rare, and slower here than others. But OpenSSL makes them, and etcd takes them.

use std::fmt;
use std::sync::LazyLock;

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::{Signature, SigningKey as EcdsaKey, VerifyingKey};
use p521::pkcs8::DecodePrivateKey as _;
use ring::digest;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};

use crate::ring_provider::ring_provider;

/// Verifies signatures over a hash.
#[derive(Debug)]
struct Verification {
    curve: Curve,
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

const fn with_sha512(curve: Curve) -> Verification {
    Verification { curve, hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 }
}

/// TLS 1.3 uses the first alone. In TLS 1.2 their signature scheme is for any curve.
static WITH_SHA512: &[&dyn SignatureVerificationAlgorithm] =
    &[&with_sha512(Curve::P521), &with_sha512(Curve::P384), &with_sha512(Curve::P256)];

/// Verifies signatures of authorities, and those of TLS 1.2.
static P521_SHA256: Verification =
    Verification { curve: Curve::P521, hash: &digest::SHA256, id: alg_id::ECDSA_SHA256 };
static P521_SHA384: Verification =
    Verification { curve: Curve::P521, hash: &digest::SHA384, id: alg_id::ECDSA_SHA384 };

impl SignatureVerificationAlgorithm for Verification {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key).and_then(|key| {
                    key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        match self.curve {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        }
        .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// The algorithms of `ring`, and those of this module.
pub fn verification_algorithms() -> WebPkiSupportedAlgorithms {
    static ALL: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let known = ring_provider().signature_verification_algorithms;
        let mapping = known.mapping.iter().map(|&(scheme, algorithms)| match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => {
                (scheme, &*[algorithms, &[&P521_SHA256]].concat().leak())
            }
            SignatureScheme::ECDSA_NISTP384_SHA384 => {
                (scheme, &*[algorithms, &[&P521_SHA384]].concat().leak())
            }
            _ => (scheme, algorithms),
        });
        WebPkiSupportedAlgorithms {
            all: [known.all, WITH_SHA512, &[&P521_SHA256, &P521_SHA384]].concat().leak(),
            mapping: mapping
                .chain([(SignatureScheme::ECDSA_NISTP521_SHA512, WITH_SHA512)])
                .collect::<Vec<_>>()
                .leak(),
        }
    });
    *ALL
}

#[derive(Clone)]
pub struct P521Key(EcdsaKey);

impl P521Key {
    pub fn read(key: &PrivateKeyDer<'_>) -> Option<P521Key> {
        let key = match key {
            PrivateKeyDer::Pkcs8(key) => SecretKey::from_pkcs8_der(key.secret_pkcs8_der()).ok()?,
            PrivateKeyDer::Sec1(key) => SecretKey::from_sec1_der(key.secret_sec1_der()).ok()?,
            _ => return None,
        };
        EcdsaKey::from_bytes(&key.to_bytes()).ok().map(P521Key)
    }
}

impl fmt::Debug for P521Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P521Key")
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = VerifyingKey::from(&self.0).to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
