//! `synod snapshot`: saves a member's store to a file, describes such a file, and restores it as a
//! new cluster.

mod restore;

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use ring::digest;
use synod_server::engine::snapshot_status;
use synod_server::proto::etcdserverpb::SnapshotRequest;
use tonic::metadata::MetadataValue;

use super::progress::show_while;
use super::{Context, block_on};
use crate::cli::example;
use crate::client::{self, Client};
use crate::failure::{Exit, Failure};
use crate::format::cluster::size;

const SAVE_EXAMPLES: &str = "\
Examples:
  synod snapshot save /backup/monday
  synod snapshot save --endpoints 10.0.0.2:2379 /backup/monday
  synod snapshot save --format etcd /backup/monday.db
";

const RESTORE_EXAMPLES: &str = "\
Examples:
  Restore a cluster with one member:
      synod snapshot restore /backup/monday --data-dir /var/lib/synod
      synod serve --data-dir /var/lib/synod

  Restore for Kubernetes, whose controllers have seen newer revisions:
      synod snapshot restore /backup/monday --data-dir /var/lib/etcd \\
        --bump-revision 1000000000 --mark-compacted

  Restore one of six members, so that three of them hold each key:
      synod snapshot restore /backup/monday --copies 3 --name n1 \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster \"$SIX_MEMBERS\"

  Restore the first of three members; use the same file for the other two:
      synod snapshot restore /backup/monday --name n1 \\
        --data-dir /var/lib/synod \\
        --initial-advertise-peer-urls http://10.0.0.1:2380 \\
        --initial-cluster-token after-monday \\
        --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,\\
n3=http://10.0.0.3:2380
";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Save the data of a running member to a file
    #[command(before_help = SAVE_EXAMPLES)]
    Save(SaveArguments),
    /// Show the hash, revision, number of entries and size of a snapshot
    #[command(before_help = example("snapshot status /backup/monday -w table"))]
    Status(StatusArguments),
    /// Create the data directory of one member of a new cluster from a snapshot
    ///
    /// The new cluster has the keys, revisions and leases of the snapshot. Restore every member
    /// from the same file, with the flags that you will start it with. The new cluster gets a new
    /// ID, so members of the old cluster cannot join it.
    ///
    /// The file may also be a snapshot of etcd, or the data directory of a stopped etcd.
    #[command(before_help = RESTORE_EXAMPLES)]
    Restore(Box<restore::Arguments>),
}

#[derive(Debug, clap::Args)]
pub struct SaveArguments {
    /// The file to write. An existing file is replaced only when the snapshot is complete
    file: PathBuf,
    /// The file format. etcd's tools can read only "etcd" [default: synod, or etcd if the program
    /// is started as etcdctl]
    #[arg(long, value_enum)]
    format: Option<Form>,
}

/// The format of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Form {
    Synod,
    Etcd,
}

#[derive(Debug, clap::Args)]
pub struct StatusArguments {
    /// The file that `synod snapshot save` or `etcdctl snapshot save` wrote
    file: PathBuf,
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    match command {
        Command::Save(arguments) => {
            let usual = if context.is_etcds_tool() { Form::Etcd } else { Form::Synod };
            save(context, &arguments.file, arguments.format.unwrap_or(usual))
        }
        Command::Status(arguments) => {
            let status = snapshot_status(&database_file(&arguments.file));
            let status = status.map_err(|error| Failure::usage(error.to_string()))?;
            context.printer().print(&status)?;
            Ok(Exit::Fine)
        }
        Command::Restore(arguments) => restore::run(arguments, context.is_etcds_tool()),
    }
}

fn save(context: &Context, path: &Path, form: Form) -> Result<Exit, Failure> {
    let client = context.client()?;
    let part = part_of(path)?;
    let failed = |error: io::Error| Failure::usage(format!("{}: {error}", part.display()));
    // A file that an earlier attempt left may be readable by others.
    let _ = fs::remove_file(&part);
    let file = File::create_new(&part).map_err(failed)?;
    let copied = block_on(async {
        tokio::select! {
            copied = copy(&client, &file, form, failed) => copied,
            _ = tokio::signal::ctrl_c() => Err(Failure::refused("interrupted: no snapshot was saved")),
        }
    });
    let saved = copied.and_then(|()| file.sync_all().and_then(|()| fs::rename(&part, path)).map_err(failed));
    if saved.is_err() {
        // An incomplete copy is useless.
        let _ = fs::remove_file(&part);
    }
    saved?;
    context.printer().line(format_args!("Snapshot saved at {}", path.display()))?;
    Ok(Exit::Fine)
}

/// Writes a member's snapshot to the file. Its last bytes must be the SHA-256 of the others, as in
/// etcd's snapshots.
async fn copy(
    client: &Client,
    mut file: &File,
    form: Form,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<(), Failure> {
    let (_, channel) = client.connect(0).await?;
    let saved = Cell::new(0);
    let copying = async {
        let mut stub = client::maintenance(channel);
        let mut request = tonic::Request::new(SnapshotRequest {});
        let name = if form == Form::Etcd { "etcd" } else { "synod" };
        request.metadata_mut().insert("snapshot-format", MetadataValue::from_static(name));
        let pieces = stub.snapshot(request).await;
        let mut pieces = pieces.map_err(|error| client::failure_of(&error))?.into_inner();
        let mut digest = Sha256Behind::default();
        while let Some(piece) = pieces.message().await.map_err(|error| client::failure_of(&error))? {
            if saved.get() == 0 && form == Form::Etcd && piece.blob.starts_with(b"synod snapshot") {
                return Err(Failure::refused(
                    "this member's version cannot write snapshots in etcd's format: upgrade the member",
                ));
            }
            file.write_all(&piece.blob).map_err(&failed)?;
            digest.update(&piece.blob);
            saved.set(saved.get() + piece.blob.len() as u64);
        }
        let damaged = "the snapshot is damaged (its SHA-256 does not match); save it again";
        if digest.fits() { Ok(()) } else { Err(Failure::unreachable(damaged)) }
    };
    show_while(|| format!("{} saved", size(saved.get() as i64)), copying).await
}

/// The SHA-256 of a stream without its last bytes, which should be that hash.
struct Sha256Behind {
    before: digest::Context,
    end: Vec<u8>,
}

impl Default for Sha256Behind {
    fn default() -> Self {
        Self { before: digest::Context::new(&digest::SHA256), end: Vec::new() }
    }
}

impl Sha256Behind {
    fn update(&mut self, bytes: &[u8]) {
        self.end.extend_from_slice(bytes);
        let before = self.end.len().saturating_sub(digest::SHA256_OUTPUT_LEN);
        self.before.update(&self.end[..before]);
        self.end.drain(..before);
    }

    fn fits(self) -> bool {
        self.before.finish().as_ref() == self.end
    }
}

/// A temporary file beside the target, so that it can be renamed.
fn part_of(path: &Path) -> Result<PathBuf, Failure> {
    let Some(name) = path.file_name() else {
        return Err(Failure::usage(format!("{}: expected the name of a file", path.display())));
    };
    let mut name = name.to_owned();
    name.push(".part");
    Ok(path.with_file_name(name))
}

/// The file itself, or the database file of a data directory.
fn database_file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join("member/snap/db") } else { path.to_owned() }
}
