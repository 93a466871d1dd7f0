//! The key under which a realm's records are stored.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use synod_cli_support::Failure;

const KEY_BYTES: usize = 32;
/// The first byte of a record.
const FORMAT: u8 = 1;

/// Encrypts records as `format · nonce · AES-256-GCM`. A record's name is authenticated with it, so
/// that nobody can give one principal the keys of another.
pub struct MasterKey(LessSafeKey);

/// Random bytes from the operating system.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("expected random bytes from the operating system");
    bytes
}

impl MasterKey {
    /// Reads the file. If it is missing and `may_create` is set, it gets a new key.
    pub fn open(path: &Path, may_create: bool) -> Result<MasterKey, Failure> {
        let name = path.display();
        let failed = |error| Failure::usage(format!("cannot use the master key {name}: {error}"));
        if may_create {
            create(path).map_err(failed)?;
        }
        let file = File::open(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Failure::usage(format!(
                "the master key {name} is missing; copy it from the server that created the realm"
            )),
            _ => failed(error),
        })?;
        if file.metadata().map_err(failed)?.mode() & 0o007 != 0 {
            return Err(Failure::usage(format!(
                "every user has access to the master key; run chmod 600 {name}"
            )));
        }
        let mut bytes = Vec::new();
        file.take(KEY_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
        let key = UnboundKey::new(&AES_256_GCM, &bytes);
        let wrong = |_| Failure::usage(format!("{name}: expected a master key of exactly {KEY_BYTES} bytes"));
        Ok(MasterKey(LessSafeKey::new(key.map_err(wrong)?)))
    }

    pub fn seal(&self, name: &str, mut record: Vec<u8>) -> Vec<u8> {
        let nonce = random::<NONCE_LEN>();
        let sealed = self.0.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(name),
            &mut record,
        );
        sealed.expect("no record is too long");
        [&[FORMAT][..], &nonce, &record].concat()
    }

    /// `None` if the record has another key, name or format, or was changed.
    pub fn unseal(&self, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, record) = sealed.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let mut record = record.to_vec();
        Some(
            self.0
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(name), &mut record)
                .ok()?
                .to_vec(),
        )
    }
}

/// Creates the file unless it exists. It appears whole, and is durable before anything depends on it.
fn create(path: &Path) -> io::Result<()> {
    if path.try_exists()? {
        return Ok(());
    }
    let new = path.with_added_extension(format!("{:x}.new", u64::from_le_bytes(random())));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    let written = file.write_all(&random::<KEY_BYTES>()).and_then(|()| file.sync_all());
    // Unlike a rename, a link does not replace the key of a server that starts at the same time.
    let linked = written.and_then(|()| std::fs::hard_link(&new, path));
    std::fs::remove_file(new)?;
    linked.or_else(|error| if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })?;
    File::open(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(".".as_ref()))?
        .sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    // Guarantee (kerberos): A stored principal opens only with its own name and master key.
    #[test]
    fn a_record_opens_only_under_its_name_and_key() {
        let folder = tempfile::tempdir().unwrap();
        let open = |name, may_create| MasterKey::open(&folder.path().join(name), may_create);
        let sealed = open("one", true).unwrap().seal("ann", b"keys".to_vec());
        let key = open("one", true).unwrap();
        assert_eq!(key.unseal("ann", &sealed).as_deref(), Some(&b"keys"[..]));
        assert_eq!(key.unseal("root", &sealed), None);
        assert_eq!(open("other", true).unwrap().unseal("ann", &sealed), None);
        let error = |name| open(name, false).err().and_then(|failure| failure.message).unwrap();
        assert!(error("third").contains("is missing"));
        fs::set_permissions(folder.path().join("one"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(error("one").contains("chmod 600"));
    }
}
