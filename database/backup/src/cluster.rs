//! The calls of the cluster's gRPC service `Backup`, which gives out frames and times, and keeps a
//! record of each backup's progress.

use std::time::Duration;

use bytes::Bytes;
use synod_api::backup::{FrameRequest, RecordsRequest, TimeRequest, Writer, WritersRequest};
use synod_cli_support::Failure;
use synod_client::moment::is_unknown_service;
use synod_client::{self as client, Channel, Client, Repeat, call};
use synod_database::backup::{Frame, Record, RecordChange, Wanted};
use synod_database::codec::Codec;
use synod_database::times::Mark;

/// A member may have to write out a large deletion before it can send it.
const FRAME_TIMEOUT: Duration = Duration::from_secs(330);

/// Decodes the bytes in an answer. Bytes that cannot be decoded are taken for a newer format.
pub fn decoded<T: Codec>(bytes: Bytes) -> Result<T, Failure> {
    T::from_bytes(bytes)
        .ok_or_else(|| Failure::usage("the cluster runs a later version: upgrade this program"))
}

/// Replaces the error of a server that lacks the service by one that names the version needed.
fn explained(failure: Failure) -> Failure {
    let text = "a continuous backup needs Synod 0.1.4 or later on all members";
    if is_unknown_service(&failure) { Failure::refused(text) } else { failure }
}

/// A connection to one endpoint. After a restore or a forced start, the endpoints may belong to two
/// clusters. So the record that proves a history must come from the same endpoint as the data.
pub struct Member {
    /// As the user wrote it.
    pub endpoint: String,
    /// A client that calls only this endpoint.
    pub client: Client,
    pub channel: Channel,
}

impl Member {
    /// Connects to the first healthy endpoint, beginning with number `first`.
    pub async fn connect(all: &Client, first: usize) -> Result<Member, Failure> {
        let (number, channel) = all.connect(first).await?;
        let (endpoint, client) = all.each().nth(number).expect("a client connects to its own endpoints");
        Ok(Member { endpoint, client, channel })
    }
}

/// The request for a frame without changes or marks, which tells only the member's present
/// revision, index and time.
pub const PRESENT: Wanted = Wanted { after: None, marked: i64::MAX, users: None, lists_leases: false };

pub async fn frame(client: &Client, wanted: &Wanted) -> Result<Frame, Failure> {
    let request = FrameRequest { wanted: wanted.to_bytes() };
    let send = async |channel| client::backup(channel).frame(request.clone()).await;
    let late = |_| Failure::unreachable("the cluster has sent no changes for five minutes");
    let answer = tokio::time::timeout(FRAME_TIMEOUT, client.call_patiently(Repeat::Allowed, send));
    let answer = answer.await.map_err(late)?;
    let response = answer.map_err(explained)?;
    decoded(response.frame)
}

/// The answer to [`PRESENT`] from the member at this connection.
pub async fn present(channel: Channel) -> Result<Frame, Failure> {
    let answer = client::backup(channel).frame(FrameRequest { wanted: PRESENT.to_bytes() }).await;
    let response = answer.map_err(|status| client::failure_of(&status))?;
    decoded(response.into_inner().frame)
}

/// Makes the `change`, if there is one. Returns the records, each with the age of its backup in
/// seconds.
pub async fn records(client: &Client, change: Option<RecordChange>) -> Result<Vec<(Record, f64)>, Failure> {
    let request = RecordsRequest { change: change.map(|it| it.to_bytes()).unwrap_or_default() };
    let answer = call!(client, Allowed, backup.records(request)).await.map_err(explained)?;
    let records: Vec<Record> = decoded(answer.records)?;
    Ok(records.into_iter().zip(answer.age_seconds).collect())
}

/// The last reports of the writers. A member of an earlier version has none.
pub async fn writers(client: &Client) -> Result<Vec<Writer>, Failure> {
    let ask = async |channel| match client::backup(channel).writers(WritersRequest {}).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            Ok(tonic::Response::new(Default::default()))
        }
        answer => answer,
    };
    Ok(client.call(Repeat::Allowed, ask).await?.writers)
}

pub struct Times {
    pub last_mark: Option<Mark>,
    /// The time of the member that has answered.
    pub member_millis: u64,
}

/// Asks for the cluster's newest mark, and for a member's present time.
pub async fn times(client: &Client) -> Result<Times, Failure> {
    // Every mark is before these limits, so the answer's `early` mark is the newest one.
    let request = TimeRequest { millis: u64::MAX, revision: i64::MAX };
    let answer = call!(client, Allowed, backup.time(request)).await.map_err(explained)?;
    Ok(Times {
        last_mark: answer.early.map(|mark| Mark { millis: mark.millis, revision: mark.revision }),
        member_millis: answer.now.unwrap_or_default().millis,
    })
}
