//! `synod kdc test-realm`: a realm for a test suite, whose principals are only in memory.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::time::SystemTime;

use synod_cli_support::{Exit, Failure, Signals, log};
use synod_kerberos::Update;
use synod_kerberos::wire::keytab::{self, Entry};
use synod_kerberos::wire::{EncryptionType, Name};

use crate::listeners::{Listeners, address};
use crate::principal::{Principal, Secret, name_in};
use crate::principals::lifetime;
use crate::serve::{REALM_DEFAULT, realm};
use crate::server::Server;

const EXAMPLES: &str = "\
Examples:
  A user with a password, and a service with a random key:
      synod kdc test-realm ann=secret HTTP/localhost &

  When it has printed that it is ready:
      export KRB5_CONFIG=$PWD/test-realm/krb5.conf
      kinit -k -t test-realm/ann.keytab ann

The realm ends at SIGINT or SIGTERM, and removes its files. The other commands of `synod kdc`
cannot change it. Every user can see the passwords with `ps`, so use throwaway ones.
";

const CONFIGURATION: &str = "krb5.conf";
/// It lists the files that a test realm has written, and is locked while one runs.
const LOCK: &str = "test-realm.lock";
const DRAFT: &str = "test-realm.draft";
/// MIT's default types. The other two take several times as long to derive from a password.
const PASSWORD_TYPES: &[EncryptionType] = &[EncryptionType::Aes256Sha1, EncryptionType::Aes128Sha1];

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The users and services. Each gets a key table, such as HTTP_localhost.keytab
    #[arg(required = true, value_name = "NAME[=PASSWORD]")]
    principals: Vec<String>,
    /// Directory for the key tables and krb5.conf, which appears when the realm is ready
    #[arg(long, value_name = "DIR", default_value = "test-realm")]
    dir: PathBuf,
    /// The realm
    #[arg(long, value_name = "REALM", default_value = REALM_DEFAULT, value_parser = realm)]
    realm: String,
    /// Addresses for UDP and TCP. The port 0 stands for a free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", value_delimiter = ',')]
    #[arg(value_parser = address)]
    listen: Vec<SocketAddr>,
    /// Longest lifetime of tickets
    #[arg(long, value_name = "TIME", default_value = "10h", value_parser = lifetime)]
    lifetime: u64,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    log::use_queues()?;
    log::start_for("synod_kdc");
    let granting = Name::granting(&arguments.realm).expect("the realm's length was checked");
    let mut principals = arguments.principals(&granting)?;
    let tables = key_tables(&principals);
    principals.insert(granting.clone(), arguments.principal(&granting, None));
    let server = Server::new(granting, None);
    let accounts = principals.into_iter().map(|(name, principal)| (name, principal.account()));
    server.update(Update::All(accounts.collect()));

    let listeners = Listeners::bind(&arguments.listen)?;
    let configuration = listeners.configuration(&arguments.realm);
    let failed = |error| Failure::usage(format!("--dir {}: {error}", arguments.dir.display()));
    let directory = std::path::absolute(&arguments.dir).map_err(failed)?;
    let path = directory.join(CONFIGURATION);
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (mut signals, serving) = (Signals::listen()?, listeners.serve(&server)?);
        let names: Vec<_> = tables.keys().map(String::as_str).chain([CONFIGURATION, DRAFT]).collect();
        let directory = Directory::claim(directory, &names).map_err(failed)?;
        let served = async {
            tables.iter().try_for_each(|(name, table)| directory.write(name, table)).map_err(failed)?;
            directory.write(CONFIGURATION, configuration.as_bytes()).map_err(failed)?;
            log::print(&format!("The realm {} is ready: KRB5_CONFIG={}\n", arguments.realm, path.display()))?;
            tokio::select! {
                never = serving => match never {},
                () = signals.next() => Ok::<_, Failure>(()),
            }
        };
        let served = served.await;
        // If krb5.conf stayed, whoever waits for the next realm could mistake this file for a sign
        // that it is ready.
        served.and(directory.clear().map_err(failed))
    })?;
    server.finish().map(|()| Exit::Fine)
}

impl Arguments {
    fn principals(&self, granting: &Name) -> Result<BTreeMap<Name, Principal>, Failure> {
        let mut principals = BTreeMap::new();
        for text in &self.principals {
            let (name, password) = text.split_once('=').map_or((&**text, None), |it| (it.0, Some(it.1)));
            let name = name_in(&self.realm, name)?;
            if password == Some("") {
                return Err(Failure::usage(format!("expected a password for {name}, or no `=`")));
            }
            if name == *granting || principals.contains_key(&name) {
                return Err(Failure::usage(format!("the realm has {name} already; leave it out")));
            }
            principals.insert(name.clone(), self.principal(&name, password));
        }
        Ok(principals)
    }

    fn principal(&self, name: &Name, password: Option<&str>) -> Principal {
        let mut principal = Principal::default();
        principal.lifetime_seconds = self.lifetime;
        match password {
            Some(password) => {
                principal.set_keys(name, &Secret::Password(password.into()), PASSWORD_TYPES, false)
            }
            None => principal.set_keys(name, &Secret::Random, EncryptionType::ALL, false),
        }
        principal
    }
}

/// The files by their names. Principals whose names give the same one share it.
fn key_tables(principals: &BTreeMap<Name, Principal>) -> BTreeMap<String, Vec<u8>> {
    let (mut tables, now) = (BTreeMap::new(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    for (name, principal) in principals {
        let file = format!("{}.keytab", name.components().join("_").replace('/', "_"));
        let table = tables.entry(file).or_insert_with(|| keytab::MAGIC.to_vec());
        principal.keys().for_each(|(version, key)| Entry::new(name.clone(), version, key).encode(now, table));
    }
    tables
}

/// A locked directory. Only the files that its lock lists are ever replaced or removed.
struct Directory {
    path: PathBuf,
    lock: File,
}

impl Directory {
    /// Locks the directory, removes what a killed realm has left, and lists these names.
    fn claim(path: PathBuf, names: &[&str]) -> io::Result<Directory> {
        let refusal = |problem: &str| io::Error::other(format!("{problem}; choose another directory"));
        let exists = |name: &str| path.join(name).symlink_metadata().is_ok();
        let check = |list: &str| match names.iter().find(|name| exists(name) && !is_listed(list, name)) {
            Some(name) => Err(refusal(&format!("it has a file {name} that no test realm has written"))),
            None => Ok(()),
        };
        fs::create_dir_all(&path)?;
        // A directory that is refused should not get a lock.
        if !exists(LOCK) {
            check("")?;
        }
        let lock = File::options().create(true).read(true).append(true).open(path.join(LOCK))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Err(refusal("another test realm is running there")),
            locked => locked?,
        }
        let mut directory = Directory { path: path.clone(), lock };
        check(&directory.list()?)?;
        directory.clear()?;
        let list: String = names.iter().map(|name| format!("{}\n", name.escape_default())).collect();
        directory.lock.write_all(list.as_bytes()).map(|()| directory)
    }

    /// A file gets its name only when it is whole.
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let draft = self.path.join(DRAFT);
        File::options().write(true).create_new(true).mode(0o600).open(&draft)?.write_all(bytes)?;
        fs::rename(&draft, self.path.join(name))
    }

    /// Removes the listed files, and empties the list. The lock itself stays, because another realm
    /// may have opened it already.
    fn clear(&self) -> io::Result<()> {
        // If the directory was removed, another realm may have its path by now.
        let own = self.lock.metadata()?;
        if !fs::metadata(self.path.join(LOCK)).is_ok_and(|it| (it.dev(), it.ino()) == (own.dev(), own.ino()))
        {
            return Ok(());
        }
        let list = self.list()?;
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(|name| is_listed(&list, name)) {
                fs::remove_file(entry.path())?;
            }
        }
        self.lock.set_len(0)
    }

    fn list(&self) -> io::Result<String> {
        let (mut lock, mut list) = (&self.lock, String::new());
        lock.rewind()?;
        lock.read_to_string(&mut list).map(|_| list)
    }
}

fn is_listed(list: &str, name: &str) -> bool {
    let name = name.escape_default().to_string();
    list.lines().any(|line| line == name)
}
