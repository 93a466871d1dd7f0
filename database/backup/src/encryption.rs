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
pub const NO_KEY: &str = "it is encrypted: give --identity with a file that has its private key";

pub type Recipient = Box<dyn age::Recipient>;

/// Reads the value of `--encrypt-to`. The error does not repeat it, since it may be a private key.
#[expect(deprecated, reason = "most keys that users have are classic ones")]
pub fn recipients(texts: &[String]) -> Result<Vec<Recipient>, Failure> {
    let expected = "--encrypt-to: expected a public key that begins with age1, as `age-keygen` prints it";
    let parse =
        |text: &str| match (text.parse::<age::pq::Recipient>(), text.parse::<age::x25519::Recipient>()) {
            (Ok(key), _) => Ok(Box::new(key) as Recipient),
            (_, Ok(key)) => Ok(Box::new(key) as Recipient),
            _ => Err(Failure::usage(expected)),
        };
    let all = texts.iter().map(|text| parse(text.trim())).collect::<Result<Vec<_>, _>>()?;
    if !all.is_empty() && age::Encryptor::with_recipients(all.iter().map(AsRef::as_ref)).is_err() {
        return Err(Failure::usage(
            "--encrypt-to: expected only post-quantum keys (age1pq), or none of them",
        ));
    }
    Ok(all)
}

/// A number for a set of public keys that fits into the name of a file; 0 for none.
pub fn fingerprint(texts: &[String]) -> u64 {
    if texts.is_empty() {
        return 0;
    }
    let keys = BTreeSet::from_iter(texts.iter().map(|text| text.trim().to_lowercase()));
    (xxh3_64(String::from_iter(keys).as_bytes()) >> 2).max(1)
}

#[derive(Clone, Default)]
struct Buffer(Rc<RefCell<Vec<u8>>>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts one file, part by part. Without recipients it changes nothing.
pub struct Sealer(Option<StreamWriter<Buffer>>, Buffer);

const IN_MEMORY: &str = "the keys are of one kind, and the output is in memory";

impl Sealer {
    pub fn new(recipients: &[Recipient]) -> Sealer {
        let begin = |out| {
            let all = recipients.iter().map(AsRef::as_ref);
            age::Encryptor::with_recipients(all).expect(IN_MEMORY).wrap_output(out).expect(IN_MEMORY)
        };
        let out = Buffer::default();
        Sealer((!recipients.is_empty()).then(|| begin(out.clone())), out)
    }

    /// The next bytes of the file.
    pub fn add(&mut self, bytes: &[u8]) -> Vec<u8> {
        let Some(writer) = &mut self.0 else { return bytes.to_vec() };
        writer.write_all(bytes).expect(IN_MEMORY);
        self.1.0.take()
    }

    /// Its last bytes.
    pub fn finish(self) -> Vec<u8> {
        self.0.map(|writer| writer.finish().expect(IN_MEMORY));
        self.1.0.take()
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
            let bytes = input::read_file(path, "a private key", IDENTITY_BYTES_MAX).map_err(|it| bad(&it))?;
            let text = String::from_utf8_lossy(&bytes);
            let lines = Vec::from_iter(text.trim_start_matches('\u{feff}').lines().map(str::trim)).join("\n");
            let file = age::IdentityFile::from_buffer(lines.as_bytes()).map_err(|it| bad(&it))?;
            match file.into_identities().map_err(|it| bad(&it))? {
                keys if keys.is_empty() => return Err(bad(&"it has no key")),
                keys => all.extend(keys),
            }
        }
        Ok(Identities(all))
    }

    /// Fails with `PermissionDenied` if no key fits.
    pub fn open<R: Read>(&self, file: R) -> io::Result<impl Read + use<R>> {
        let keys = self.0.iter().map(|key| &**key as &dyn age::Identity);
        age::Decryptor::new(file).and_then(|file| file.decrypt(keys)).map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => io::Error::new(io::ErrorKind::PermissionDenied, NO_KEY),
            age::DecryptError::Io(error) => error,
            error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        })
    }
}
