//! The four AES encryption types: those with SHA-1 (RFC 3961 and 3962), and with SHA-2 (RFC 8009).
//!
//! AES, ciphertext stealing, HMAC and PBKDF2 come from libraries. This file derives the keys for
//! each usage, and puts the parts together.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::num::NonZeroU32;

use aes::{Aes128, Aes256};
use cts::{CbcCs3, Decrypt as _, Encrypt as _, KeyIvInit as _};
use ring::{hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

use crate::{Random, Usage};

const BLOCK_BYTES: usize = 16;
/// The last byte of the label from which a key for checksums, encryption or integrity is derived.
const CHECKSUM: u8 = 0x99;
const ENCRYPTION: u8 = 0xaa;
const INTEGRITY: u8 = 0x55;

/// An encryption type, with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum EncryptionType {
    /// `aes128-cts-hmac-sha1-96`.
    Aes128Sha1 = 17,
    /// `aes256-cts-hmac-sha1-96`.
    Aes256Sha1 = 18,
    /// `aes128-cts-hmac-sha256-128`.
    Aes128Sha256 = 19,
    /// `aes256-cts-hmac-sha384-192`.
    Aes256Sha384 = 20,
}

use EncryptionType::{Aes128Sha1, Aes128Sha256, Aes256Sha1, Aes256Sha384};

impl EncryptionType {
    /// All types. The first is the one that the most programs know.
    pub const ALL: &[EncryptionType] = &[Aes256Sha1, Aes128Sha1, Aes256Sha384, Aes128Sha256];

    /// The type with this number.
    pub fn of(number: i64) -> Option<EncryptionType> {
        Self::ALL.iter().copied().find(|kind| *kind as i64 == number)
    }

    /// Its name in the RFCs.
    pub fn name(self) -> &'static str {
        match self {
            Aes128Sha1 => "aes128-cts-hmac-sha1-96",
            Aes256Sha1 => "aes256-cts-hmac-sha1-96",
            Aes128Sha256 => "aes128-cts-hmac-sha256-128",
            Aes256Sha384 => "aes256-cts-hmac-sha384-192",
        }
    }

    /// The number of its keyed checksum.
    pub(super) fn checksum_type(self) -> i64 {
        if self.has_sha1() { self as i64 - 2 } else { self as i64 }
    }

    fn has_sha1(self) -> bool {
        matches!(self, Aes128Sha1 | Aes256Sha1)
    }

    fn key_bytes(self) -> usize {
        if matches!(self, Aes128Sha1 | Aes128Sha256) { 16 } else { 32 }
    }

    /// The hash, and the bytes of it that are kept.
    fn hmac(self) -> (hmac::Algorithm, usize) {
        match self {
            Aes128Sha1 | Aes256Sha1 => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 12),
            Aes128Sha256 => (hmac::HMAC_SHA256, 16),
            Aes256Sha384 => (hmac::HMAC_SHA384, 24),
        }
    }
}

/// A secret key. Its text shows only its type, and keys are compared in constant time.
#[derive(Clone, Eq)]
pub struct Key {
    kind: EncryptionType,
    bytes: Vec<u8>,
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.kind == other.kind && self.bytes.ct_eq(&other.bytes).into()
    }
}

/// The hash of a step may be saved, so it leaves out the secret.
impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a key for {}", self.kind.name())
    }
}

impl Key {
    /// `None` if the type or the length is not that of an AES key.
    pub fn new(number: i64, bytes: &[u8]) -> Option<Key> {
        let kind = EncryptionType::of(number).filter(|kind| kind.key_bytes() == bytes.len())?;
        Some(Key { kind, bytes: bytes.to_vec() })
    }

    /// A new key.
    pub fn random(kind: EncryptionType, random: &mut Random<'_>) -> Key {
        Key { kind, bytes: random_bytes(kind.key_bytes(), random) }
    }

    /// The key for a password, with the default number of iterations.
    pub fn from_password(kind: EncryptionType, password: &[u8], salt: &[u8]) -> Key {
        let (hash, iterations) = match kind {
            Aes128Sha1 | Aes256Sha1 => (pbkdf2::PBKDF2_HMAC_SHA1, 4_096),
            Aes128Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32_768),
            Aes256Sha384 => (pbkdf2::PBKDF2_HMAC_SHA384, 32_768),
        };
        let salt =
            if kind.has_sha1() { salt.to_vec() } else { [kind.name().as_bytes(), &[0], salt].concat() };
        let mut bytes = alloc::vec![0; kind.key_bytes()];
        pbkdf2::derive(
            hash,
            NonZeroU32::new(iterations).expect("it is not zero"),
            &salt,
            password,
            &mut bytes,
        );
        Key { kind, bytes: Key { kind, bytes }.derive(b"kerberos", kind.key_bytes()) }
    }

    /// Its type.
    pub fn kind(&self) -> EncryptionType {
        self.kind
    }

    /// The secret.
    pub fn secret(&self) -> &[u8] {
        &self.bytes
    }

    /// Encrypts text, which must not be empty.
    pub(super) fn encrypt(&self, usage: Usage, text: &[u8], random: &mut Random<'_>) -> Vec<u8> {
        assert!(!text.is_empty(), "expected a text to encrypt, found none");
        let plain = [&random_bytes(BLOCK_BYTES, random), text].concat();
        let mut encrypted = plain.clone();
        cts(&self.usage_key(usage, ENCRYPTION), &mut encrypted, true);
        encrypted.extend(self.integrity(usage, &plain, &encrypted));
        encrypted
    }

    pub(super) fn decrypt(&self, usage: Usage, sealed: &[u8]) -> Option<Vec<u8>> {
        let length = sealed.len().checked_sub(self.kind.hmac().1).filter(|length| *length > BLOCK_BYTES)?;
        let (encrypted, code) = sealed.split_at(length);
        let mut plain = encrypted.to_vec();
        cts(&self.usage_key(usage, ENCRYPTION), &mut plain, false);
        bool::from(self.integrity(usage, &plain, encrypted).ct_eq(code)).then(|| plain.split_off(BLOCK_BYTES))
    }

    pub(super) fn checksum(&self, usage: Usage, data: &[u8]) -> Vec<u8> {
        self.code(usage, CHECKSUM, &[data])
    }

    /// The older types protect the plain text, and the newer ones the encrypted text.
    fn integrity(&self, usage: Usage, plain: &[u8], encrypted: &[u8]) -> Vec<u8> {
        let parts: [&[u8]; 2] =
            if self.kind.has_sha1() { [&[], plain] } else { [&[0; BLOCK_BYTES], encrypted] };
        self.code(usage, INTEGRITY, &parts)
    }

    fn code(&self, usage: Usage, purpose: u8, parts: &[&[u8]]) -> Vec<u8> {
        let (hash, bytes) = self.kind.hmac();
        hmac(hash, &self.usage_key(usage, purpose), parts, bytes)
    }

    fn usage_key(&self, usage: Usage, purpose: u8) -> Vec<u8> {
        let is_whole = self.kind.has_sha1() || purpose == ENCRYPTION;
        let bytes = if is_whole { self.kind.key_bytes() } else { self.kind.hmac().1 };
        self.derive(&[0, 0, 0, usage as u8, purpose], bytes)
    }

    fn derive(&self, label: &[u8], bytes: usize) -> Vec<u8> {
        if !self.kind.has_sha1() {
            let bits = (8 * bytes as u32).to_be_bytes();
            return hmac(self.kind.hmac().0, &self.bytes, &[&[0, 0, 0, 1], label, &[0], &bits], bytes);
        }
        // Each block is the encryption of the one before it. That is CBC over zeros, in which
        // ciphertext stealing swaps the last two blocks.
        let mut blocks = [fold(label), [0; BLOCK_BYTES]].concat();
        cts(&self.bytes, &mut blocks, true);
        blocks.rotate_left(BLOCK_BYTES);
        blocks.truncate(bytes);
        blocks
    }
}

fn random_bytes(bytes: usize, random: &mut Random<'_>) -> Vec<u8> {
    (0..bytes / 8).flat_map(|_| random().to_le_bytes()).collect()
}

fn hmac(hash: hmac::Algorithm, key: &[u8], parts: &[&[u8]], bytes: usize) -> Vec<u8> {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hash, key));
    parts.iter().for_each(|part| context.update(part));
    context.sign().as_ref()[..bytes].to_vec()
}

/// AES with ciphertext stealing, for more than one block.
fn cts(key: &[u8], data: &mut [u8], encrypts: bool) {
    macro_rules! with {
        ($cipher:ty) => {{
            let mode =
                CbcCs3::<$cipher>::new_from_slices(key, &[0; BLOCK_BYTES]).expect("the length of a key");
            if encrypts { mode.encrypt(data) } else { mode.decrypt(data) }
        }};
    }
    let done = if key.len() == 16 { with!(Aes128) } else { with!(Aes256) };
    done.expect("expected more than one block");
}

/// Stretches a label to one block: the n-fold of RFC 3961, section 5.1. Copies of the label, each
/// rotated by 13 bits more, are added up as numbers in ones' complement.
fn fold(label: &[u8]) -> [u8; BLOCK_BYTES] {
    let bits = 8 * label.len();
    let number = label.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte));
    let byte = |index: usize| {
        let turn = 13 * (index / label.len()) % bits;
        let rotated = number >> turn | number << (bits - turn);
        (rotated >> (bits - 8 - 8 * (index % label.len()))) as u8
    };
    let blocks = (1..).find(|blocks| (blocks * BLOCK_BYTES).is_multiple_of(label.len())).unwrap_or(1);
    let block = |block: usize| u128::from_be_bytes(core::array::from_fn(|at| byte(block * BLOCK_BYTES + at)));
    let add = |sum: u128, next| {
        let (sum, carry) = sum.overflowing_add(next);
        sum + u128::from(carry)
    };
    (0..blocks).map(block).fold(0, add).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// MIT's `ktutil` makes these keys for `ann@EXAMPLE.COM`.
    #[test]
    fn a_password_gives_the_keys_that_other_programs_derive() {
        let expected = [
            "6a87cd88730d4fdc3b39127f54e0100d391761de413d1fae29d7c241f030a6b8",
            "8c6ccb55ea169d56b1c51e4e8bff69da",
            "5b32d758317f992d148acd500c5c86cf017e544faaf5220a953da1aba3832959",
            "a0f2db0775b95de47221fd575beb709b",
        ];
        for (kind, expected) in EncryptionType::ALL.iter().zip(expected) {
            assert_eq!(hex(Key::from_password(*kind, b"secret", b"EXAMPLE.COMann").secret()), expected);
        }
    }

    // Guarantee (kerberos): Encrypted data opens only whole, with its key and for its usage.
    #[test]
    fn no_other_key_usage_or_text_is_decrypted() {
        let mut count = 0_u64;
        let mut random = || {
            count += 1;
            count.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        for (kind, length) in
            EncryptionType::ALL.iter().flat_map(|kind| [1, 15, 16, 17, 32].map(|it| (*kind, it)))
        {
            let (key, text) = (Key::random(kind, &mut random), vec![7; length]);
            let sealed = key.encrypt(Usage::Ticket, &text, &mut random);
            assert_eq!(key.decrypt(Usage::Ticket, &sealed), Some(text));
            assert_eq!(key.decrypt(Usage::Proof, &sealed), None);
            assert_eq!(Key::random(kind, &mut random).decrypt(Usage::Ticket, &sealed), None);
            for at in 0..sealed.len() {
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert_eq!([&changed, &sealed[..at]].map(|it| key.decrypt(Usage::Ticket, it)), [None, None]);
            }
            assert_eq!(format!("{key:?}"), format!("a key for {}", kind.name()));
        }
    }
}
