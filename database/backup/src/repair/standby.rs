//! Reads a standby's keys, with which `synod repair` mends a damaged member of the primary.
//!
//! They are read from a snapshot. So they do not change meanwhile, and come with the revision of
//! the witness, by which the damaged member checks that they are from its own history.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use synod_cli_support::Failure;
use synod_cli_support::progress::show_time;
use synod_client::Client;
use synod_ctl::block_on;
use synod_ctl::snapshot::{Form, download};
use synod_database::Repetition;
use synod_datadir::snapshot_file;
use synod_storage::kv::{FjallKv, Kv};
use synod_storage::mvcc::View;

use crate::scratch;

/// Passes a view of the standby's store to `work`. The store is unpacked below `parent`, and
/// removed afterwards.
pub fn read<T>(
    standby: &Client,
    parent: &Path,
    work: impl FnOnce(&View<<FjallKv as Kv>::Snapshot>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let scratch = scratch::create(parent, "synod-repair-")?;
    let path = scratch.path().join("snapshot");
    show_time("Fetching the standby's snapshot", || block_on(save(standby, &path)))?;
    let directory = tempfile::tempdir_in(scratch.path()).map_err(lacks_room)?;
    let founding = show_time("Unpacking the snapshot", || snapshot_file::unpack(&path, directory.path()));
    let unusable = |error: String| Failure::refused(format!("the standby's snapshot is of no use: {error}"));
    let mut founding = founding.map_err(|error| unusable(error.to_string()))?;
    // A `Repetition` replays a backup's frames on an unpacked snapshot. Here there are no frames,
    // and it only provides the view.
    let store = Repetition::begin(&mut founding).map_err(|error| unusable(error.to_string()))?;
    work(&store.view())
}

async fn save(standby: &Client, path: &Path) -> Result<(), Failure> {
    let (_, channel) = standby.connect(0).await?;
    let mut file = File::create_new(path).map_err(lacks_room)?;
    let write = async |piece: &[u8]| file.write_all(piece).map_err(lacks_room);
    let left_out = download(channel, Form::Synod, None, write).await?;
    if left_out.has_keys() {
        return Err(Failure::refused(format!("the standby has lost {} too", left_out.parts.join(", "))));
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn lacks_room(error: io::Error) -> Failure {
    Failure::usage(format!("{error}; expected room for twice the standby's store in --directory"))
}
