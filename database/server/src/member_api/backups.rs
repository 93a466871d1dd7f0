//! What a member does for continuous backups, and for commands that take a time.

use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_database::backup::{Frame, Record, RecordChange, Wanted};

use super::RequestError;
use crate::proto::backup::{TimeRequest, TimeResponse, Writer};

/// The requests of the service Backup. Their answers are linearizable.
#[doc(hidden)]
pub trait BackupApi: Send + Sync {
    /// The two marks around a time or a revision. A mark pairs a time with the revision at that
    /// time.
    fn time(&self, request: TimeRequest) -> BoxFuture<'_, Result<TimeResponse, RequestError>>;

    /// The changes that a backup lacks, or the first of them if they are too many for one frame.
    fn frame(&self, wanted: Wanted) -> BoxFuture<'_, Result<Frame, RequestError>>;

    /// Makes the change, if one is given. Returns the cluster's record of each backup's progress,
    /// with the age of that backup.
    fn records(
        &self,
        change: Option<RecordChange>,
    ) -> BoxFuture<'_, Result<Vec<(Record, Duration)>, RequestError>>;

    /// The age of the oldest backup, as far as this member knows; `None` if it knows of none.
    fn oldest_age(&self) -> Option<Duration>;

    /// The last reports of the writers, as far as this member knows.
    fn writers(&self) -> Vec<Writer> {
        Vec::new()
    }
}
