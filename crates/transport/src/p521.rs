//! Signatures with the curve P-521, which `ring` does not have.
//!
//! Such keys are rare, and slower here than others. But OpenSSL makes them, and Go and so etcd takes
//! them.

use std::fmt;
use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::{Signature, SigningKey as EcdsaKey, VerifyingKey};
use p521::pkcs8::DecodePrivateKey as _;
use ring::digest;
use rustls::crypto::{KeyProvider, WebPkiSupportedAlgorithms, ring as ring_provider};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};

/// The bytes of the longest hash.
const HASH_BYTES: usize = 64;

/// Verifies signatures over a hash.
#[derive(Debug)]
struct Verification {
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
}

static SHA256: Verification = Verification { hash: &digest::SHA256, id: alg_id::ECDSA_SHA256 };
static SHA384: Verification = Verification { hash: &digest::SHA384, id: alg_id::ECDSA_SHA384 };
static SHA512: Verification = Verification { hash: &digest::SHA512, id: alg_id::ECDSA_SHA512 };

/// TLS has one hash for the curve.
static FOR_TLS: &[&dyn SignatureVerificationAlgorithm] = &[&SHA512];

impl SignatureVerificationAlgorithm for Verification {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::from_der(signature).map_err(|_| InvalidSignature)?;
        // The hash is a number, and the library refuses short ones.
        let hash = digest::digest(self.hash, message);
        let mut number = [0; HASH_BYTES];
        number[HASH_BYTES - hash.as_ref().len()..].copy_from_slice(hash.as_ref());
        key.verify_prehash(&number, &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// What `ring` verifies, and this curve.
pub fn verification_algorithms() -> WebPkiSupportedAlgorithms {
    static ALL: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let known = ring_provider::default_provider().signature_verification_algorithms;
        let own: [&'static dyn SignatureVerificationAlgorithm; 3] = [&SHA256, &SHA384, &SHA512];
        let mapping = (SignatureScheme::ECDSA_NISTP521_SHA512, FOR_TLS);
        WebPkiSupportedAlgorithms {
            all: known.all.iter().copied().chain(own).collect::<Vec<_>>().leak(),
            mapping: known.mapping.iter().copied().chain([mapping]).collect::<Vec<_>>().leak(),
        }
    });
    *ALL
}

/// Reads the private keys that `ring` reads, and those of this curve.
#[derive(Debug)]
pub struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        match P521Key::read(&key) {
            Some(key) => Ok(Arc::new(key)),
            None => ring_provider::default_provider().key_provider.load_private_key(key),
        }
    }
}

#[derive(Clone)]
struct P521Key(EcdsaKey);

impl P521Key {
    fn read(key: &PrivateKeyDer<'_>) -> Option<P521Key> {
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
