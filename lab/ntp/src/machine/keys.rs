//! Symmetric keys in the format of chrony's key file, and their message authentication codes: a
//! hash of key and packet (RFC 5905, section 7.3), or AES-CMAC (RFC 8573).

use std::collections::BTreeMap;

use cmac::{Cmac, KeyInit as _, Mac as _};
use md5::{Digest as _, Md5};
use ring::digest;
use subtle::ConstantTimeEq as _;

/// Version 4 cuts a longer code to this length.
const CODE_BYTES_CUT: usize = 20;
const TYPES: &str = "MD5, SHA1, SHA256, SHA384, SHA512, AES128 or AES256";

/// Keys by their ids.
#[derive(Default)]
pub struct Keys(BTreeMap<u32, Key>);

/// A key's id, and the length of the code that a packet has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mac {
    /// The id.
    pub key: u32,
    bytes: usize,
}

enum Key {
    Md5(Vec<u8>),
    Sha(&'static digest::Algorithm, Vec<u8>),
    Aes128([u8; 16]),
    Aes256([u8; 32]),
}

impl Keys {
    /// Parses lines of the form `ID [TYPE] KEY`. An error names its line, and never quotes it.
    pub fn parse(file: &[u8]) -> Result<Keys, String> {
        let mut keys = BTreeMap::new();
        let file = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
        for (number, line) in (1..).zip(file.split(|byte| *byte == b'\n')) {
            let wrong = |expected: &str| format!("line {number}: expected {expected}");
            let words: Vec<_> = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
            let (id, kind, secret) = match words[..] {
                [] | [[b'#' | b'%' | b'!' | b';', ..], ..] => continue,
                [id, secret] => (id, &b"MD5"[..], secret),
                [id, kind, secret] => (id, kind, secret),
                _ => return Err(wrong("an id, a type and a key, such as 1 SHA256 HEX:4c0f…")),
            };
            let id = str::from_utf8(id).ok().and_then(|id| id.parse().ok()).filter(|id| *id > 0);
            let id: u32 = id.ok_or_else(|| wrong("an id from 1 to 4294967295"))?;
            if keys.insert(id, Key::parse(kind, secret).map_err(wrong)?).is_some() {
                return Err(wrong("an id that no earlier line has"));
            }
        }
        if keys.is_empty() { Err("expected at least one key, found none".to_owned()) } else { Ok(Keys(keys)) }
    }

    /// Whether there is a key with this id.
    pub fn contains(&self, key: u32) -> bool {
        self.0.contains_key(&key)
    }

    /// How a request of version 4 is signed with this key.
    pub fn mac(&self, key: u32) -> Option<Mac> {
        Some(Mac { key, bytes: self.0.get(&key)?.code(&[]).len().min(CODE_BYTES_CUT) })
    }

    pub(super) fn verify(&self, key: u32, signed: &[u8], found: &[u8]) -> Option<Mac> {
        let expected = self.0.get(&key)?.code(signed);
        let bytes = if found.len() == CODE_BYTES_CUT { CODE_BYTES_CUT } else { expected.len() };
        bool::from(expected.get(..bytes)?.ct_eq(found)).then_some(Mac { key, bytes })
    }

    /// Appends the id and the code. A [`Mac`] can only come from these keys.
    pub(super) fn sign(&self, Mac { key, bytes }: Mac, packet: &mut Vec<u8>) {
        let code = self.0[&key].code(packet);
        packet.extend(key.to_be_bytes());
        packet.extend(&code[..bytes]);
    }
}

impl Key {
    /// The error says what was expected.
    fn parse(kind: &[u8], secret: &[u8]) -> Result<Key, &'static str> {
        let secret = match secret.strip_prefix(b"HEX:") {
            Some(digits) => hexadecimal(digits).ok_or("pairs of hexadecimal digits after HEX:")?,
            None => secret.strip_prefix(b"ASCII:").unwrap_or(secret).to_vec(),
        };
        Ok(match &kind.to_ascii_uppercase()[..] {
            _ if secret.is_empty() => return Err("a key that is not empty"),
            b"MD5" => Key::Md5(secret),
            b"SHA1" => Key::Sha(&digest::SHA1_FOR_LEGACY_USE_ONLY, secret),
            b"SHA256" => Key::Sha(&digest::SHA256, secret),
            b"SHA384" => Key::Sha(&digest::SHA384, secret),
            b"SHA512" => Key::Sha(&digest::SHA512, secret),
            b"AES128" => Key::Aes128(secret.try_into().map_err(|_| "16 bytes for AES128")?),
            b"AES256" => Key::Aes256(secret.try_into().map_err(|_| "32 bytes for AES256")?),
            _ => return Err(TYPES),
        })
    }

    fn code(&self, packet: &[u8]) -> Vec<u8> {
        match self {
            Key::Md5(secret) => Md5::new().chain_update(secret).chain_update(packet).finalize().to_vec(),
            Key::Sha(hash, secret) => digest::digest(hash, &[secret, packet].concat()).as_ref().to_vec(),
            Key::Aes128(key) => {
                Cmac::<aes::Aes128>::new(key.into()).chain_update(packet).finalize().into_bytes().to_vec()
            }
            Key::Aes256(key) => {
                Cmac::<aes::Aes256>::new(key.into()).chain_update(packet).finalize().into_bytes().to_vec()
            }
        }
    }
}

fn hexadecimal(digits: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let digit = |digit: u8| char::from(digit).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_come_from_windows_and_have_comments() {
        let keys = Keys::parse(
            "\u{feff}# keys\r\n\r\n 1\tsecret\r\n2 sha1 ASCII:secret \r\n3 MD5 HEX:736563726574".as_bytes(),
        );
        let keys = keys.unwrap();
        assert_eq!(keys.0[&1].code(b"x"), keys.0[&3].code(b"x"));
        assert_eq!([1, 2].map(|key| keys.mac(key).unwrap().bytes), [16, 20]);
    }

    #[test]
    fn an_error_names_the_line_and_not_the_key() {
        for (line, expected) in [
            ("0 SHA1 s3cret", "an id from 1"),
            ("1 SHA1 s3cret", "no earlier line"),
            ("2 s3cret SHA1", TYPES),
            ("2 AES128 s3cret", "16 bytes"),
            ("2 SHA1 HEX:s3cret", "hexadecimal"),
            ("s3cret", "an id, a type and a key"),
        ] {
            let error = Keys::parse(format!("1 SHA1 a\n{line}").as_bytes()).err().unwrap();
            assert!(
                error.starts_with("line 2") && error.contains(expected) && !error.contains("s3cret"),
                "{error}"
            );
        }
    }
}
