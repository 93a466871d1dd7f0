//! Downloads a snapshot of the source, and reads it on a thread of its own.
//!
//! The task that downloads sends the *pieces* of the file to that thread. The thread writes them to
//! disk, opens the file, and hands a `Snapshot` back. It then sends the changes in the file in
//! *pages*, which the caller takes from the snapshot's `History`.

use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt as _;
use synod_api::etcdserverpb::SnapshotRequest;
use synod_api::etcdserverpb::full_maintenance_client::FullMaintenanceClient;
use synod_api::incomplete::LeftOut;
use synod_database::moving::{Changes, MoveError, Snapshot};
use synod_datadir::RestoreError;
use synod_datadir::etcd_files::Download;
use synod_datadir::free_space::space_of;
use synod_grpc::status::percent_decode;
use synod_storage::mvcc::KeyChange;
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::MetadataMap;

use super::connection::{Connection, Connections};
use crate::engine::background;

/// The most pieces of a download that wait for the disk. A piece from etcd has 32 KiB.
const PIECES_MAX: usize = 16;
/// The disk must have this much room beside the snapshot, for the member's own writes.
pub(super) const SPARE_BYTES: u64 = 256 << 20;

/// The changes in a snapshot, in pages, as the reading thread delivers them.
pub struct History(mpsc::Receiver<Result<Vec<KeyChange>, RestoreError>>);

impl Changes for History {
    async fn next(&mut self) -> Result<Vec<KeyChange>, MoveError> {
        self.0.recv().await.ok_or_else(thread_failed)?.map_err(error_of)
    }
}

/// Downloads a snapshot into `directory`, and opens it. The bytes go through a channel to the
/// thread that `read` starts, which writes them.
pub async fn download(
    connections: &Connections,
    connection: Arc<Connection>,
    directory: PathBuf,
) -> Result<Snapshot<History>, MoveError> {
    let needed = connection.status.db_size.unsigned_abs() + SPARE_BYTES;
    if space_of(&directory).is_ok_and(|space| space.free_bytes < needed) {
        let path = directory.display();
        let needed = needed / 1_000_000;
        return Err(MoveError::Obstacle(format!(
            "the leader needs {needed} MB in {path} for the source's snapshot"
        )));
    }

    let mut client = FullMaintenanceClient::new(connection.transport());
    let patience = connections.patience * 20;
    let mut request = tonic::Request::new(SnapshotRequest {});
    // Another Synod would send its own format.
    request.metadata_mut().insert("snapshot-format", tonic::metadata::MetadataValue::from_static("etcd"));
    let mut stream = connections.answer(&connection, patience, client.snapshot(request)).await?.into_inner();

    let (pieces, mut received) = mpsc::channel(PIECES_MAX);
    let opened = read(move || Download::of(std::iter::from_fn(|| received.blocking_recv()), &directory))?;
    let mut bytes = 0;
    while let Some(piece) =
        connections.answer(&connection, patience, stream.message()).await.map_err(explain)?
    {
        bytes += piece.blob.len() as u64;
        if pieces.send(piece.blob).await.is_err() {
            // The thread has failed, and `opened` has its error.
            break;
        }
    }
    // This tells the thread that no further piece will come.
    drop(pieces);

    let trailers = stream.trailers().now_or_never().and_then(Result::ok).flatten();
    let left_out = left_out_of(trailers);
    if left_out.has_keys() {
        return Err(lacks_keys(&left_out));
    }
    Ok(Snapshot { bytes, ..opened.await? })
}

/// Starts a thread that opens a snapshot, and then reads its pages. The outer error says that the
/// thread could not start. The future resolves when the snapshot is open.
pub(super) fn read(
    open: impl FnOnce() -> Result<Download, RestoreError> + Send + 'static,
) -> Result<impl Future<Output = Result<Snapshot<History>, MoveError>>, MoveError> {
    let (pages, history) = mpsc::channel(1);
    let (report_opening, opening) = oneshot::channel();
    let open_and_read = move || match open() {
        Err(error) => {
            let _ = report_opening.send(Err(error));
        }
        Ok(mut download) => {
            let _ = report_opening.send(Ok(Snapshot {
                compacted: download.compacted,
                bytes: 0,
                users: download.users.clone(),
                leases: std::mem::take(&mut download.leases),
                history: History(history),
            }));
            let send =
                |page| pages.blocking_send(Ok(page)).map_or(ControlFlow::Break(()), ControlFlow::Continue);
            if let Err(error) = download.read(send) {
                let _ = pages.blocking_send(Err(error));
            }
        }
    };
    background::spawn("synod-copy", open_and_read).map_err(|_| thread_failed())?;
    Ok(async { opening.await.map_err(|_| thread_failed())?.map_err(error_of) })
}

/// The data that a damaged source has left out of its snapshot. A member of 0.1.4 ends such a
/// stream with the status OK, and names the data in that status's message.
fn left_out_of(trailers: Option<MetadataMap>) -> LeftOut {
    let message = trailers.as_ref().and_then(|trailers| trailers.get("grpc-message"));
    message.map(|text| LeftOut::of_lines(&percent_decode(text.as_encoded_bytes()))).unwrap_or_default()
}

/// Rewords an error by which the source says that its snapshot is incomplete.
fn explain(error: MoveError) -> MoveError {
    LeftOut::of_error(&error.to_string()).map_or(error, |left_out| lacks_keys(&left_out))
}

/// The refusal of an incomplete snapshot. A copy without these keys would say that they do not
/// exist.
fn lacks_keys(left_out: &LeftOut) -> MoveError {
    MoveError::Obstacle(format!(
        "the source is damaged, and its snapshot lacks {}. A copy can begin when they are repaired or given up there",
        left_out.parts.join(", ")
    ))
}

fn thread_failed() -> MoveError {
    MoveError::Unavailable("the thread that reads the source's snapshot has failed".to_owned())
}

fn error_of(error: RestoreError) -> MoveError {
    match error {
        RestoreError::File { source, .. } if source.kind() == io::ErrorKind::Unsupported => {
            MoveError::Diverged(source.to_string())
        }
        error => MoveError::Unavailable(error.to_string()),
    }
}
