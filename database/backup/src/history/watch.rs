//! A watch of past revisions on one connection.
//!
//! A watch has no end. So this one keeps asking for its progress, which a server reports only when
//! it has sent all earlier events. etcd drops the requests that come before then.

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use synod_api::mvccpb::Event;
use synod_cli_support::Failure;
use synod_client::{self as client, Client};
use synod_storage::mvcc::{KeyRange, Revision};
use tonic::Streaming;
use tonic::metadata::MetadataValue;

/// The pause between two requests for the progress begins at this, and doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A server that searches its whole history for a rare key answers within this time.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub enum Answer {
    /// The last revision of a fragment may go on in the next answer.
    Events { events: Vec<Event>, is_fragment: bool },
    /// The events up to this revision have come.
    Progress(Revision),
    /// The watch has failed, because the history is compacted and begins with this revision.
    Compacted(Revision),
}

pub struct Watch {
    answers: Streaming<WatchResponse>,
    /// Whether the server has confirmed the watch.
    is_created: bool,
}

impl Watch {
    /// Connects to the first endpoint that works, beginning with the number `endpoint`.
    pub async fn open(
        client: &Client,
        endpoint: usize,
        range: &KeyRange,
        start_revision: Revision,
    ) -> Result<Watch, Failure> {
        let create = RequestUnion::CreateRequest(WatchCreateRequest {
            key: range.key.clone(),
            range_end: range.end.clone(),
            start_revision,
            // One revision may delete a million keys.
            fragment: true,
            ..WatchCreateRequest::default()
        });
        let progress = stream::unfold(PAUSE_MIN, |pause| async move {
            tokio::time::sleep(pause).await;
            Some((RequestUnion::ProgressRequest(WatchProgressRequest {}), PAUSE_MAX.min(pause * 2)))
        });
        let requests = stream::iter([create]).chain(progress);
        let mut request = tonic::Request::new(requests.map(|it| WatchRequest { request_union: Some(it) }));
        // With this header, a member without a leader ends the watch. One that is cut off might
        // never reach the last revision.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));

        let (_, channel) = client.connect(endpoint).await?;
        let mut stub = client::watch(channel).max_decoding_message_size(client.answer_bytes_max());
        let opened = client.within_command_timeout(stub.watch(request)).await?;
        let answers = opened.map_err(|status| client::failure_of(&status))?.into_inner();
        Ok(Watch { answers, is_created: false })
    }

    pub async fn next(&mut self) -> Result<Answer, Failure> {
        loop {
            let answer = tokio::time::timeout(SILENCE_MAX, self.answers.message()).await.map_err(|_| {
                Failure::refused(format!(
                    "the server has reported no progress for {SILENCE_MAX:?}, so the list may be incomplete. \
                     etcd's grpc-proxy passes no such reports on; give the --endpoints of the members"
                ))
            })?;
            let answer = answer.map_err(|status| client::failure_of(&status))?;
            let answer = answer.ok_or_else(|| Failure::unreachable("the server has ended the watch"))?;

            if answer.compact_revision > 0 {
                return Ok(Answer::Compacted(answer.compact_revision));
            }
            if answer.canceled {
                // A refusal comes in the form in which Go prints an error of gRPC.
                let reason = answer.cancel_reason.rsplit("desc = ").next().unwrap_or_default();
                return Err(Failure::refused(format!("the server has canceled the watch: {reason}")));
            }
            if !answer.events.is_empty() {
                return Ok(Answer::Events { events: answer.events, is_fragment: answer.fragment });
            }
            // A report from before the watch existed says nothing about its events.
            if self.is_created {
                return Ok(Answer::Progress(answer.header.unwrap_or_default().revision));
            }
            self.is_created = answer.created;
        }
    }
}
