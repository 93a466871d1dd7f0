//! Reads private keys: with `ring` where it can, and with other libraries the further keys that Go
//! takes.
//!
//! `ring` refuses RSA keys above 4096 bits, of sizes that are not a multiple of 1024, and with
//! small public exponents. The crate `rsa` signs with these, in constant time and with blinding.

use std::sync::Arc;

use rsa::pkcs1::{self, DecodeRsaPrivateKey as _};
use rsa::pkcs8::{EncodePrivateKey as _, EncodePublicKey as _, PrivateKeyInfoRef};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::traits::PublicKeyParts as _;
use rustls::crypto::KeyProvider;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, SubjectPublicKeyInfoDer};

use crate::ecdsa::P521Key;

/// Shorter keys are weak, and `ring` does not verify their signatures.
const RSA_BITS_MIN: u32 = 2_048;

type Sign = fn(&rsa::PrivateKey, &[u8]) -> rsa::Result<Vec<u8>>;

/// The preferred scheme comes first.
const RSA_SCHEMES: [(SignatureScheme, Sign); 6] = [
    (SignatureScheme::RSA_PSS_SHA512, rsa::PrivateKey::pss_sign::<Sha512>),
    (SignatureScheme::RSA_PSS_SHA384, rsa::PrivateKey::pss_sign::<Sha384>),
    (SignatureScheme::RSA_PSS_SHA256, rsa::PrivateKey::pss_sign::<Sha256>),
    (SignatureScheme::RSA_PKCS1_SHA512, rsa::PrivateKey::pkcs1v15_sign::<Sha512>),
    (SignatureScheme::RSA_PKCS1_SHA384, rsa::PrivateKey::pkcs1v15_sign::<Sha384>),
    (SignatureScheme::RSA_PKCS1_SHA256, rsa::PrivateKey::pkcs1v15_sign::<Sha256>),
];

/// Loads private keys for rustls.
#[derive(Debug)]
pub struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, labelled: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        // Go ignores the format that the PEM label names, so some programs write a wrong one.
        let detected = PrivateKeyDer::try_from(labelled.secret_der());
        let key = detected.as_ref().unwrap_or(&labelled);
        let expected = "expected an RSA key of 2048 to 8192 bits, an ECDSA key of the curve P-256, P-384 or \
                        P-521, or an Ed25519 key";
        any_supported_type(key)
            .ok()
            .or_else(|| any_supported_type(&with_public_key(key)?).ok())
            .or_else(|| Some(Arc::new(P521Key::read(key)?)))
            .or_else(|| Some(Arc::new(RsaKey::read(key)?)))
            .ok_or_else(|| Error::General(format!("failed to parse private key: {expected}")))
    }
}

/// Adds the public key to an ECDSA key. `ring` needs it, and Java leaves it out.
fn with_public_key(key: &PrivateKeyDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let complete = match p256::SecretKey::from_der(key.secret_der()) {
        Ok(key) => key.to_pkcs8_der(),
        Err(_) => p384::SecretKey::from_der(key.secret_der()).ok()?.to_pkcs8_der(),
    };
    Some(PrivatePkcs8KeyDer::from(complete.ok()?.as_bytes().to_vec()).into())
}

#[derive(Debug)]
struct RsaKey(Arc<rsa::PrivateKey>);

impl RsaKey {
    fn read(key: &PrivateKeyDer<'_>) -> Option<RsaKey> {
        let key = match key {
            PrivateKeyDer::Pkcs1(key) => rsa::PrivateKey::from_pkcs1_der(key.secret_pkcs1_der()).ok()?,
            PrivateKeyDer::Pkcs8(key) => {
                let key = PrivateKeyInfoRef::try_from(key.secret_pkcs8_der()).ok();
                // Keys of the type RSA-PSS need TLS schemes that neither rustls nor Go has.
                key.filter(|key| key.algorithm.oid == pkcs1::ALGORITHM_OID)?.try_into().ok()?
            }
            _ => return None,
        };
        (key.n().bit_width() >= RSA_BITS_MIN).then(|| RsaKey(Arc::new(key)))
    }
}

impl SigningKey for RsaKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, sign) = RSA_SCHEMES.into_iter().find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(RsaSigner { key: Arc::clone(&self.0), scheme, sign }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.0.as_public_key().to_public_key_der().ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct RsaSigner {
    key: Arc<rsa::PrivateKey>,
    scheme: SignatureScheme,
    sign: Sign,
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        (self.sign)(&self.key, message).map_err(|error| Error::General(error.to_string()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
