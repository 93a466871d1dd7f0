//! `synod kdc keytab`: gives a service its keys, in MIT's format.

use std::fs::{File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use synod_cli_support::{Exit, Failure, log};
use synod_ctl::Context;
use synod_kerberos::wire::keytab::{self, Entry};

use crate::location::{Location, Purpose};
use crate::principals::spare_granting;

const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, clap::Args)]
#[command(before_help = synod_ctl::cli::example("kdc keytab HTTP/db.example.com db.keytab"))]
pub struct Arguments {
    /// The principal. Its keys do not change
    name: String,
    /// The key table. An existing one keeps its keys, so that older tickets stay valid
    file: PathBuf,
    #[command(flatten)]
    location: Location,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    arguments.location.run(context, Purpose::Administer, async |store| {
        let (name, file) = (store.name(&arguments.name)?, arguments.file.display());
        spare_granting(store, &name, "be written to a file")?;
        let (principal, _) = store.principal(&name).await?;
        let entries = principal.keys().map(|(version, key)| Entry::new(name.clone(), version, key));
        add(&arguments.file, entries)
            .map_err(|error| Failure::usage(format!("cannot write {file}: {error}")))?;
        log::print(&format!("{file} has version {} of the keys of {name}\n", principal.version()))
    })
}

/// Appends those entries of one principal, the newest first, that the file lacks. It keeps its
/// owner, who may be a running service.
fn add(path: &Path, entries: impl Iterator<Item = Entry>) -> io::Result<()> {
    let file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
    if !file.metadata()?.is_file() || file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("expected a regular file of at most 16 MiB"));
    }
    file.lock()?;
    let mut bytes = Vec::new();
    let old_bytes = (&file).read_to_end(&mut bytes)?;
    if old_bytes == 0 {
        bytes.extend(keytab::MAGIC);
    }
    let foreign = || io::Error::other("expected a key table, found another file; choose another name");
    let (present, used) = keytab::decode(&bytes).ok_or_else(foreign)?;
    let entries: Vec<_> = entries.collect();
    // Clients would take such a key for the present one.
    let is_in_the_way = |old: &Entry| {
        let is_rival =
            |new: &Entry| (new.version, new.key.kind()) == (old.version, old.key.kind()) && new != old;
        old.name == entries[0].name && (old.version > entries[0].version || entries.iter().any(is_rival))
    };
    if present.iter().any(is_in_the_way) {
        return Err(io::Error::other("it has keys of an earlier principal of this name; choose a new file"));
    }
    bytes.truncate(used);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    entries.iter().filter(|entry| !present.contains(entry)).for_each(|entry| entry.encode(now, &mut bytes));
    let mode = file.metadata()?.mode();
    if mode & 0o007 != 0 {
        file.set_permissions(Permissions::from_mode(mode & 0o700))?;
    }
    let from = used.min(old_bytes);
    let written = file.write_all_at(&bytes[from..], from as u64);
    // A cut entry would make the whole file unreadable.
    file.set_len(if written.is_ok() { bytes.len() } else { from } as u64)?;
    written.and_then(|()| file.sync_all())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use synod_kerberos::wire::{Key, Name};

    use super::*;

    #[test]
    fn a_key_table_keeps_its_keys_and_becomes_private_and_no_other_file_is_changed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keytab");
        let entry =
            |version| Entry::new(Name::parse("a/b", "R").unwrap(), version, Key::new(17, &[7; 16]).unwrap());
        add(&path, [300, 1].map(entry).into_iter()).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        add(&path, [301, 300].map(entry).into_iter()).unwrap();
        assert!(add(&path, [entry(1)].into_iter()).is_err(), "the principal was added anew");
        assert_eq!(keytab::decode(&fs::read(&path).unwrap()).unwrap().0, [300, 1, 301].map(entry));
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        fs::write(&path, "notes").unwrap();
        assert!(add(&path, [entry(1)].into_iter()).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"notes");
    }
}
