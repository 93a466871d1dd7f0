//! Where a realm is stored: in a cluster, or in a single member that runs inside this process.
//!
//! That member listens only on sockets in the realm's private directory. A command uses the member
//! of a running server, and otherwise starts one for itself.

use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure};
use synod_client::{Client, Options};
use synod_ctl::Context;
use synod_startup::config::serve::ServeConfig;
use synod_startup::config::settings::{Origin, Setting, Settings};
use synod_startup::serving::{self, Stop, Threads};

use crate::store::Store;

const DATA: &str = "kdc.data";
/// The path of a socket has at most 104 bytes on some systems.
const DATA_BYTES_MAX: usize = 90;

/// The options that say where the realm is.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Store")]
pub struct Location {
    /// Directory of a realm that is in no cluster [default: kdc.data]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["master_key", "prefix"])]
    data: Option<PathBuf>,
    /// Key of a realm in the cluster at --endpoints. Its first server creates the file
    #[arg(long, value_name = "FILE")]
    master_key: Option<PathBuf>,
    /// Prefix of the realm's keys in the cluster
    #[arg(long, value_name = "PREFIX", default_value = "/kdc/", value_parser = prefix)]
    prefix: String,
}

fn prefix(text: &str) -> Result<String, &'static str> {
    Some(text.to_owned()).filter(|text| text.ends_with('/')).ok_or("expected a prefix that ends with /")
}

/// What a command does with a realm.
pub enum Purpose<'a> {
    /// It serves until a signal comes, and creates this realm if there is none.
    Serve(&'a str),
    Administer,
}

impl Location {
    /// The realm's directory, unless it is in a cluster.
    pub fn directory(&self) -> Option<&Path> {
        self.master_key.is_none().then(|| self.data.as_deref().unwrap_or(DATA.as_ref()))
    }

    /// Opens the realm, and runs `work` until it ends, a signal comes or the store fails.
    pub fn run(
        &self,
        context: &Context,
        purpose: Purpose<'_>,
        work: impl AsyncFnOnce(&Store) -> Result<(), Failure>,
    ) -> Result<Exit, Failure> {
        let new = if let Purpose::Serve(realm) = purpose { Some(realm) } else { None };
        let (client, master_key, member, mut lock) = match (&self.master_key, self.directory()) {
            (Some(master_key), _) => (context.client()?, master_key.clone(), None, None),
            (None, Some(directory))
                if !context.global.has_endpoints() && context.global.discovery(true).is_none() =>
            {
                let lock = lock(directory, new.is_some())?;
                let socket = directory.join("store.sock");
                let member = UnixStream::connect(&socket).is_err().then(|| member(directory)).transpose()?;
                if member.is_none() && new.is_some() {
                    return Err(Failure::usage(format!(
                        "another server uses {}; several servers need a cluster, see --endpoints",
                        directory.display()
                    )));
                }
                let client = Client::new(&Options::to([format!("unix://{}", socket.display())]))?;
                (client, directory.join("master.key"), member, Some(lock))
            }
            (None, _) => {
                return Err(Failure::usage(
                    "a realm in the cluster at --endpoints needs --master-key FILE; for one in a directory, leave \
                     out --endpoints and unset ETCDCTL_ENDPOINTS",
                ));
            }
        };
        let threads = Threads::new(1, 1);
        serving::run(threads, async |shutdown| {
            let members = serving::start_all(member.as_slice(), threads).await?;
            let working = async {
                serving::until_ready(&members).await;
                let store = Store::open(client, &self.prefix, &master_key, new).await?;
                lock.take_if(|_| new.is_some());
                work(&store).await.map(|()| Exit::Fine)
            };
            let ended = tokio::select! {
                ended = working => ended,
                stop = serving::until_stopped(&members, shutdown) => match stop {
                    Stop::Signal if new.is_some() => Ok(Exit::Fine),
                    Stop::Signal => Err(Failure::internal("the command was interrupted")),
                    Stop::LostData => Err(Failure::internal("the realm's store has lost data")),
                    Stop::Failed(_, reason) => Err(Failure::internal(format!("the realm's store has failed: {reason}"))),
                },
            };
            serving::stop(members).await;
            ended
        })
    }
}

/// Waits until no other command is using or starting a member in the directory.
fn lock(directory: &Path, may_create: bool) -> Result<File, Failure> {
    let (name, path) = (directory.display(), directory.join("kdc.lock"));
    let failed = |error| Failure::usage(format!("cannot use {name}: {error}"));
    let text = directory.to_str().filter(|text| text.len() <= DATA_BYTES_MAX && !text.contains(','));
    text.filter(|text| !text.is_empty()).ok_or_else(|| {
        Failure::usage(format!(
            "--data {name}: expected a path of at most {DATA_BYTES_MAX} bytes without commas, because it \
             holds sockets; a relative path may be shorter"
        ))
    })?;
    if !path.exists() {
        if !may_create {
            return Err(Failure::usage(format!(
                "there is no realm in {name}; name its directory with --data, or create it with `synod kdc serve`"
            )));
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
        if fs::read_dir(directory).map_err(failed)?.flatten().any(|entry| entry.file_name() != "lost+found") {
            return Err(Failure::usage(format!("--data {name}: expected a realm or an empty directory")));
        }
    }
    // Whoever reaches the store's socket can delete the realm.
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700)).map_err(failed)?;
    let file = File::options().create(true).append(true).open(path).map_err(failed)?;
    file.lock().map_err(failed)?;
    Ok(file)
}

fn member(directory: &Path) -> Result<ServeConfig, Failure> {
    let socket = |name| format!("unix://{}", directory.join(name).display());
    // The identity of a member follows from this address, so it must not depend on the directory.
    let advertised = "unix://kdc";
    let mut settings = Settings::default();
    for (setting, value) in [
        ("name", "kdc".to_owned()),
        ("data-dir", directory.join("store").display().to_string()),
        ("listen-client-urls", socket("store.sock")),
        ("advertise-client-urls", advertised.to_owned()),
        ("listen-peer-urls", socket("peer.sock")),
        ("initial-advertise-peer-urls", advertised.to_owned()),
        ("initial-cluster", format!("kdc={advertised}")),
        ("auto-compaction-mode", "revision".to_owned()),
        ("auto-compaction-retention", "1000".to_owned()),
    ] {
        settings.set(Setting::new(setting, value, Origin::Default));
    }
    let loaded = ServeConfig::from_settings(&settings).map_err(|error| Failure::usage(error.to_string()))?;
    Ok(loaded.config)
}
