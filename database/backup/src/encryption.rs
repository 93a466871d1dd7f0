//! Encrypts files in the format of [age](https://age-encryption.org), so that its tools open them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::path::Path;
use std::rc::Rc;

use age::stream::StreamWriter;
use synod_cli_support::{Failure, input};
use xxhash_rust::xxh3::xxh3_64;

const IDENTITY_BYTES_MAX: u64 = 1 << 20;
/// The error if no private key fits. `verify.rs` recognizes that case by this text.
pub const NO_KEY: &str = "it is encrypted: give --identity with a file that has its private key";

/// A public key for which files are encrypted.
pub type Recipient = Box<dyn age::Recipient>;

/// Reads the value of `--encrypt-to`. The error does not repeat it, since it may be a private key.
pub fn recipients(texts: &[String]) -> Result<Vec<Recipient>, Failure> {
    let all = texts.iter().map(|text| recipient(text.trim())).collect::<Result<Vec<_>, _>>()?;
    if !all.is_empty() && age::Encryptor::with_recipients(all.iter().map(AsRef::as_ref)).is_err() {
        return Err(Failure::usage(
            "--encrypt-to: expected only post-quantum keys (age1pq), or none of them",
        ));
    }
    Ok(all)
}

#[expect(deprecated, reason = "most keys that users have are classic ones")]
fn recipient(text: &str) -> Result<Recipient, Failure> {
    if let Ok(key) = text.parse::<age::pq::Recipient>() {
        return Ok(Box::new(key));
    }
    if let Ok(key) = text.parse::<age::x25519::Recipient>() {
        return Ok(Box::new(key));
    }
    Err(Failure::usage(
        "--encrypt-to: expected a public key that begins with age1, as `age-keygen` prints it",
    ))
}

/// A number for a set of public keys that fits into the name of a file; 0 for none.
pub fn fingerprint(texts: &[String]) -> u64 {
    if texts.is_empty() {
        return 0;
    }
    let keys = BTreeSet::from_iter(texts.iter().map(|text| text.trim().to_lowercase()));
    let hash = xxh3_64(String::from_iter(keys).as_bytes());
    // The numbers in the names of files have 62 bits, and 0 is taken.
    (hash >> 2).max(1)
}

/// The output of age's writer. The writer owns one clone, and the `Sealer` drains another.
#[derive(Clone, Default)]
struct Buffer(Rc<RefCell<Vec<u8>>>);

impl Buffer {
    /// What was written since the last call.
    fn take(&self) -> Vec<u8> {
        self.0.take()
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts one file, part by part. Without recipients it changes nothing.
pub struct Sealer {
    /// `None` without recipients.
    writer: Option<StreamWriter<Buffer>>,
    /// The writer's output, which it shares with this field.
    out: Buffer,
}

/// Why encryption cannot fail. `recipients` has refused a mix of post-quantum and classic keys.
const IN_MEMORY: &str = "the keys are of one kind, and the output is in memory";

impl Sealer {
    pub fn new(recipients: &[Recipient]) -> Sealer {
        let out = Buffer::default();
        if recipients.is_empty() {
            return Sealer { writer: None, out };
        }
        let encryptor =
            age::Encryptor::with_recipients(recipients.iter().map(AsRef::as_ref)).expect(IN_MEMORY);
        let writer = encryptor.wrap_output(out.clone()).expect(IN_MEMORY);
        Sealer { writer: Some(writer), out }
    }

    /// Takes more plain bytes, and returns the next bytes of the file, which may be none yet.
    pub fn add(&mut self, bytes: &[u8]) -> Vec<u8> {
        let Some(writer) = &mut self.writer else { return bytes.to_vec() };
        writer.write_all(bytes).expect(IN_MEMORY);
        self.out.take()
    }

    /// Returns the last bytes of the file.
    pub fn finish(self) -> Vec<u8> {
        if let Some(writer) = self.writer {
            writer.finish().expect(IN_MEMORY);
        }
        self.out.take()
    }
}

/// The private keys of `--identity`.
#[derive(Default)]
pub struct Identities(Vec<Box<dyn age::Identity + Send + Sync>>);

impl Identities {
    pub fn read(paths: &[impl AsRef<Path>]) -> Result<Identities, Failure> {
        let mut all = Vec::new();
        for path in paths.iter().map(AsRef::as_ref) {
            let bad = |error: &dyn std::fmt::Display| {
                Failure::usage(format!(
                    "{}: {error}; expected a file that `age-keygen` wrote",
                    path.display()
                ))
            };
            let bytes =
                input::read_file(path, "a private key", IDENTITY_BYTES_MAX).map_err(|error| bad(&error))?;
            let text = String::from_utf8_lossy(&bytes);
            let lines = Vec::from_iter(text.trim_start_matches('\u{feff}').lines().map(str::trim)).join("\n");
            let file = age::IdentityFile::from_buffer(lines.as_bytes()).map_err(|error| bad(&error))?;
            let keys = file.into_identities().map_err(|error| bad(&error))?;
            if keys.is_empty() {
                return Err(bad(&"it has no key"));
            }
            all.extend(keys);
        }
        Ok(Identities(all))
    }

    /// A reader that decrypts `file`. Fails with `PermissionDenied` if no key fits.
    pub fn open<R: Read>(&self, file: R) -> io::Result<impl Read + use<R>> {
        let keys = self.0.iter().map(|key| &**key as &dyn age::Identity);
        age::Decryptor::new(file).and_then(|file| file.decrypt(keys)).map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => io::Error::new(io::ErrorKind::PermissionDenied, NO_KEY),
            age::DecryptError::Io(error) => error,
            error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        })
    }
}
