//! The Backup service, which is Synod's own and feeds continuous backups.
//!
//! Its client is the writer of a backup (`synod backup run`). Several fields of its messages are
//! bytes in the database's own encoding.

use std::sync::Arc;

use bytes::Bytes;
use synod_database::backup::RecordChange;
use synod_database::codec::Codec;
use tonic::Status;

use super::edge::Edge;
use crate::member_api::{BackupApi, MemberApi, RequestError};
use crate::proto::backup::{
    FrameRequest, FrameResponse, RecordsRequest, RecordsResponse, TimeRequest, TimeResponse, WritersRequest,
    WritersResponse,
};

/// The most bytes of an encoded field in a request. The largest is a change of the records, nearly
/// all of which is the name of its target.
const CHANGE_BYTES_MAX: usize = 4 << 10;

pub struct BackupService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> BackupService<B> {
    /// The marks around a time or a revision, by which a client converts one into the other.
    pub async fn time(&self, request: TimeRequest) -> Result<TimeResponse, Status> {
        Ok(self.member()?.time(request).await?)
    }

    /// The next changes that a writer lacks.
    pub async fn frame(&self, request: FrameRequest) -> Result<FrameResponse, Status> {
        self.0.check_root().await?;
        let frame = self.member()?.frame(decoded(request.wanted)?).await?;
        Ok(FrameResponse { frame: frame.to_bytes() })
    }

    /// Applies a change to the records of the backups' progress, unless it is empty. Returns all
    /// records, each with the age of its backup.
    pub async fn records(
        &self,
        RecordsRequest { change }: RecordsRequest,
    ) -> Result<RecordsResponse, Status> {
        // The log entry names no caller, so the replicas cannot check it. This check therefore
        // waits for the newest roles.
        self.0.check_root().await?;
        let change: Option<RecordChange> = if change.is_empty() { None } else { Some(decoded(change)?) };
        let found = self.member()?.records(change).await?.into_iter();
        let (records, age_seconds): (Vec<_>, _) =
            found.map(|(record, age)| (record, age.as_secs_f64())).unzip();
        Ok(RecordsResponse { records: records.to_bytes(), age_seconds })
    }

    /// The last reports of the writers.
    pub async fn writers(&self, _: WritersRequest) -> Result<WritersResponse, Status> {
        self.0.check_root().await?;
        Ok(WritersResponse { writers: self.member()?.writers() })
    }

    fn member(&self) -> Result<&dyn BackupApi, RequestError> {
        self.0.backend.backups().ok_or(RequestError::Unsupported("a continuous backup"))
    }
}

fn decoded<T: Codec>(bytes: Bytes) -> Result<T, Status> {
    let found = if bytes.len() <= CHANGE_BYTES_MAX { T::from_bytes(bytes) } else { None };
    found.ok_or_else(|| Status::invalid_argument("expected a request of this version of `synod backup`"))
}
