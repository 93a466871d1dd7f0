//! The group's secret, and what is signed with it.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use synod_cli_support::Failure;

const SECRET_BYTES: std::ops::RangeInclusive<usize> = 16..=4096;
const TAG_BYTES: usize = 32;
pub const ADVICE: &str = "create one with `head -c 32 /dev/urandom > group.key`, and copy it to every node";

#[derive(Debug, clap::Args)]
pub struct SecretArgument {
    /// File with the secret that all nodes of the group share. Any address other than loopback
    /// needs one
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl SecretArgument {
    pub fn read(&self) -> Result<Option<Vec<u8>>, Failure> {
        self.secret_file.as_deref().map(read).transpose()
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let (mut secret, (least, most)) = (Vec::new(), SECRET_BYTES.into_inner());
    let read = std::fs::File::open(path).and_then(|file| file.take(most as u64 + 1).read_to_end(&mut secret));
    let problem = match read {
        Ok(bytes) if SECRET_BYTES.contains(&bytes) => return Ok(secret),
        Ok(bytes) if bytes > most => format!("expected a secret of at most {most} bytes, found more"),
        Ok(bytes) => format!("expected a secret of at least {least} bytes, found {bytes}"),
        Err(error) => error.to_string(),
    };
    Err(Failure::usage(format!("--secret-file {}: {problem}; {ADVICE}", path.display())))
}

/// Signs for one group. Without a secret, a signature still exposes mistakes, but not forgery.
pub struct Signer(hmac::Key);

impl Signer {
    pub fn new(group: &str, secret: Option<&[u8]>) -> Signer {
        let key =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.unwrap_or_default()), group.as_bytes());
        Signer(hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()))
    }

    /// The header for a context of this key.
    pub fn seal(&self, key: &[u8], context: &[u8]) -> String {
        self.sign("context", key, context)
    }

    /// The context in a header, if it was sealed for this key.
    pub fn open(&self, key: &[u8], header: &[u8]) -> Option<Bytes> {
        self.verify("context", key, header)
    }

    /// Proves the secret for a request of this path, without revealing it.
    pub fn authorization(&self, path: &str) -> String {
        format!("Bearer {}", self.sign("authorization", path.as_bytes(), &[]))
    }

    pub fn authorizes(&self, path: &str, header: &[u8]) -> bool {
        let token = header.strip_prefix(b"Bearer ").unwrap_or_default();
        self.verify("authorization", path.as_bytes(), token).is_some()
    }

    /// Tells a wrong secret from a network that fails.
    pub fn check(&self) -> String {
        self.sign("check", &[], &[])
    }

    fn sign(&self, purpose: &str, subject: &[u8], content: &[u8]) -> String {
        let tag = hmac::sign(&self.0, &signed(purpose, subject, content));
        URL_SAFE_NO_PAD.encode([content, tag.as_ref()].concat())
    }

    fn verify(&self, purpose: &str, subject: &[u8], text: &[u8]) -> Option<Bytes> {
        let bytes = Bytes::from(URL_SAFE_NO_PAD.decode(text).ok()?);
        let (content, tag) = bytes.split_last_chunk::<TAG_BYTES>()?;
        hmac::verify(&self.0, &signed(purpose, subject, content), tag).ok()?;
        Some(bytes.slice(..content.len()))
    }
}

/// The length keeps bytes from moving between the subject and the content.
fn signed(purpose: &str, subject: &[u8], content: &[u8]) -> Vec<u8> {
    [purpose.as_bytes(), &[0], &(subject.len() as u64).to_be_bytes(), subject, content].concat()
}

pub fn random() -> u64 {
    let mut bytes = [0; 8];
    SystemRandom::new().fill(&mut bytes).expect("expected random bytes from the operating system");
    u64::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (available store): A context is accepted only unchanged, for its key, and in its
    // group.
    #[test]
    fn only_a_context_of_this_key_and_group_opens() {
        let signer = Signer::new("a", Some(b"secret"));
        let header = signer.seal(b"key", b"context").into_bytes();
        assert_eq!(signer.open(b"key", &header), Some("context".into()));
        assert_eq!(signer.open(b"other", &header), None);
        assert_eq!(Signer::new("b", Some(b"secret")).open(b"key", &header), None);
        assert_eq!(Signer::new("a", None).open(b"key", &header), None);
        for index in 0..header.len() {
            let mut changed = header.clone();
            changed[index] ^= 1;
            assert_eq!((signer.open(b"key", &changed), signer.open(b"key", &header[..index])), (None, None));
        }
    }

    #[test]
    fn only_an_authorization_of_this_path_authorizes() {
        let signer = Signer::new("a", Some(b"secret"));
        assert!(signer.authorizes("/a", signer.authorization("/a").as_bytes()));
        for header in [signer.authorization("/b"), format!("Bearer {}", signer.seal(b"/a", b""))] {
            assert!(!signer.authorizes("/a", header.as_bytes()));
        }
    }
}
