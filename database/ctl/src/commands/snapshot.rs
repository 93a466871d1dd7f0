//! `synod snapshot save`, which saves a member's store to a file, and the output of
//! `synod snapshot status` and `synod hashkv`.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use ring::digest;
use synod_api::etcdserverpb::SnapshotRequest;
use synod_api::incomplete::LeftOut;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure, Signals, note, size};
use synod_client::survey::{Freshness, Survey};
use synod_client::{self as client, Channel, Client, words};
use synod_grpc::status::percent_decode;
use tonic::metadata::{Ascii, MetadataValue};

use super::{Context, block_on};
pub use crate::format::cluster::{FileHash, SnapshotStatus};

/// The file to write, and its format.
#[derive(Debug, clap::Args)]
pub struct SaveArguments {
    /// The file to write. An existing file is replaced only when the snapshot is complete
    file: PathBuf,
    /// The file format. etcd's tools can read only "etcd" [default: synod, or etcd if the program
    /// is started as etcdctl]
    #[arg(long, value_enum)]
    format: Option<Form>,
    /// Leave out the shards that no running member holds, in place of failing
    #[arg(long)]
    without_lost_shards: bool,
    /// Leave out the keys that a damaged member has lost, in place of failing
    #[arg(long)]
    allow_incomplete: bool,
}

/// The format of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[allow(missing_docs, reason = "a comment would become a part of the help")]
pub enum Form {
    Synod,
    Etcd,
}

/// Prints the description of a file in the selected format.
pub fn print_status(context: &Context, status: &SnapshotStatus) -> Result<(), Failure> {
    context.printer().print(status)
}

/// Prints the hash of a file in the selected format.
pub fn print_hash(context: &Context, hash: &FileHash) -> Result<(), Failure> {
    context.printer().print(hash)
}

/// Saves the snapshot of the first endpoint that answers. A failure leaves no file behind.
pub fn save(context: &Context, arguments: &SaveArguments) -> Result<Exit, Failure> {
    let usual = if context.is_etcds_tool() { Form::Etcd } else { Form::Synod };
    let path = &arguments.file;
    let form = arguments.format.unwrap_or(usual);
    let client = context.client()?;
    let part = part_of(path)?;
    let lost = if arguments.without_lost_shards { block_on(lost_shards(context))? } else { None };

    let failed = |error: io::Error| Failure::usage(format!("{}: {error}", part.display()));
    // A file that an earlier attempt left is not reused, because it may be readable by others.
    let _ = fs::remove_file(&part);
    let file = File::create_new(&part).map_err(failed)?;
    let copied = block_on(async {
        let mut signals = Signals::listen()?;
        tokio::select! {
            copied = copy(&client, &file, form, lost, failed) => copied,
            () = signals.next() => Err(Failure::refused("interrupted: no snapshot was saved")),
        }
    });
    let saved = copied.and_then(|left_out| {
        if left_out.has_keys() && !arguments.allow_incomplete {
            return Err(Failure::refused(left_out.error_message()));
        }
        for missing in &left_out.parts {
            note!("Left out: {missing}");
        }
        file.sync_all().map_err(failed)?;
        fs::rename(&part, path).map_err(failed)
    });
    if saved.is_err() {
        // An incomplete copy is useless.
        let _ = fs::remove_file(&part);
    }
    saved?;
    sync_name(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
    context.printer().line(format_args!("Snapshot saved at {}", path.display()))?;
    Ok(Exit::Fine)
}

/// Makes the name of a file durable, by a sync of its directory.
fn sync_name(file: &Path) -> io::Result<()> {
    match File::open(file.with_file_name(".")).and_then(|directory| directory.sync_all()) {
        // A user may be allowed to write to a directory without reading it, and some network file
        // systems cannot sync one.
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => Ok(()),
        result => result,
    }
}

/// Names the lost shards to the user, and returns the header that names them to the member; `None`
/// if no shard is lost. The header has the log index of the map's last plan and then the positions
/// of the shards, separated by commas.
async fn lost_shards(context: &Context) -> Result<Option<MetadataValue<Ascii>>, Failure> {
    let survey = Survey::take(&context.client_options()?, Freshness::Any).await?;
    let mut header = survey.map.planned.to_string();
    for rank in (0..survey.map.shards.len()).filter(|rank| survey.is_lost(*rank)) {
        note!("The snapshot leaves out shard {}, {}.", rank + 1, words::range(&survey.range(rank)));
        header += &format!(",{rank}");
    }
    Ok(header.contains(',').then(|| header.parse().expect("numbers and commas are a valid header")))
}

/// Writes a member's snapshot to the file, and returns what a damaged member has left out of it.
/// `lost` is the header from [`lost_shards`], and `failed` describes an error of the file.
pub(super) async fn copy(
    client: &Client,
    mut file: &File,
    form: Form,
    lost: Option<MetadataValue<Ascii>>,
    failed: impl Fn(io::Error) -> Failure,
) -> Result<LeftOut, Failure> {
    let (_, channel) = client.connect(0).await?;
    let saved = Cell::new(0);
    let copying = async {
        let write = async |piece: &[u8]| {
            // An older member ignores the requested format, and sends its own.
            if saved.get() == 0 && form == Form::Etcd && piece.starts_with(b"synod snapshot") {
                return Err(Failure::refused(
                    "this member's version cannot write snapshots in etcd's format: upgrade the member",
                ));
            }
            saved.set(saved.get() + piece.len() as u64);
            file.write_all(piece).map_err(&failed)
        };
        download(channel, form, lost, write).await
    };
    show_while(|| format!("{} saved", size(saved.get() as i64)), copying).await
}

/// Passes a member's snapshot to `write`, and returns what a damaged member has left out of it.
/// `lost` is the header that names the shards to leave out. The snapshot's last bytes must be the
/// SHA-256 of the others, as in etcd's snapshots.
pub async fn download(
    channel: Channel,
    form: Form,
    lost: Option<MetadataValue<Ascii>>,
    mut write: impl AsyncFnMut(&[u8]) -> Result<(), Failure>,
) -> Result<LeftOut, Failure> {
    let mut request = tonic::Request::new(SnapshotRequest {});
    let name = if form == Form::Etcd { "etcd" } else { "synod" };
    request.metadata_mut().insert("snapshot-format", MetadataValue::from_static(name));
    if let Some(lost) = lost {
        request.metadata_mut().insert("lost-shards", lost);
    }
    let pieces = client::maintenance(channel).snapshot(request).await;
    let mut pieces = pieces.map_err(|error| client::failure_of(&error))?.into_inner();

    let mut digest = Sha256Behind::default();
    // A damaged member sends all pieces, and then lists what is missing in its final status. That
    // status is OK if only history is missing, and an error if keys are.
    let left_out = loop {
        match pieces.message().await {
            Ok(Some(piece)) => {
                write(&piece.blob).await?;
                digest.update(&piece.blob);
            }
            Ok(None) => {
                let trailers = pieces.trailers().await.ok().flatten().unwrap_or_default();
                let message =
                    trailers.get("grpc-message").map(|text| percent_decode(text.as_encoded_bytes()));
                break LeftOut::of_lines(&message.unwrap_or_default());
            }
            Err(error) => {
                break LeftOut::of_error(error.message()).ok_or_else(|| client::failure_of(&error))?;
            }
        }
    };
    if !digest.fits() {
        return Err(Failure::unreachable(
            "the snapshot is damaged (its SHA-256 does not match); save it again",
        ));
    }
    Ok(left_out)
}

/// The SHA-256 of a stream without its last bytes, which should be that hash.
struct Sha256Behind {
    /// The hash of all bytes before `end`.
    before: digest::Context,
    /// The last bytes so far, at most as many as a hash has.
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
