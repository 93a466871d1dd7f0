//! A watch that reconnects, for `synod watch` and `synod make-mirror`. It keeps the first revision
//! that it has not shown, and resumes there at the next endpoint, so no event is lost or repeated.

use std::time::{Duration, Instant};

use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use synod_cli_support::{Exit, Failure, note};
use synod_client::{self as client, Client};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;

/// How long a broken watch tries to reconnect.
const RESUME_TIME_MAX: Duration = Duration::from_secs(60);
/// Pause between two attempts.
const RESUME_PAUSE: Duration = Duration::from_millis(200);
/// Most buffered progress requests.
const REQUESTS_MAX: usize = 16;

/// A watch and its position.
pub struct Session {
    request: WatchCreateRequest,
    /// All events before this revision were shown. At first it is the requested revision, where 0
    /// stands for future changes.
    next_revision: i64,
    /// Whether a server has confirmed the watch.
    has_begun: bool,
    /// The number of the endpoint in use, or of the first one to try.
    endpoint: usize,
    /// The two ends of the queue of requests for progress.
    progress_sender: mpsc::Sender<()>,
    progress_receiver: mpsc::Receiver<()>,
}

/// How a connection ended.
enum End {
    /// The server canceled the watch.
    Canceled,
    /// The connection broke, and another one may continue.
    Broken(String),
}

impl Session {
    pub fn new(request: WatchCreateRequest) -> Self {
        let next_revision = request.start_revision;
        let (progress_sender, progress_receiver) = mpsc::channel(REQUESTS_MAX);
        Self { request, next_revision, has_begun: false, endpoint: 0, progress_sender, progress_receiver }
    }

    /// Each message in this channel requests progress from the server.
    pub fn progress_requests(&self) -> mpsc::Sender<()> {
        self.progress_sender.clone()
    }

    /// Passes every response to `show` until the server cancels the watch.
    pub async fn run(
        &mut self,
        client: &Client,
        mut show: impl AsyncFnMut(WatchResponse) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        // The time of the first failure since the last response.
        let mut broken_since: Option<Instant> = None;
        let mut broken_connections = 0;
        loop {
            // A failure after which the watch may try again.
            let failure = match self.follow(client, &mut show, &mut broken_since).await {
                Ok(End::Canceled) => return Ok(()),
                Ok(End::Broken(reason)) => {
                    broken_connections += 1;
                    // Before a server has confirmed the watch, each endpoint is tried once.
                    if !self.has_begun && broken_connections >= client.endpoints() {
                        return Err(Failure::unreachable(reason));
                    }
                    Failure::unreachable(reason)
                }
                Err(failure) if self.has_begun && failure.exit == Exit::Unreachable => failure,
                Err(failure) => return Err(failure),
            };

            if self.has_begun && broken_since.is_none() {
                let revision = self.next_revision;
                let reason = failure.message.as_deref().unwrap_or_default();
                note!("the watch's connection broke ({reason}); resuming from revision {revision}");
            }
            let since = *broken_since.get_or_insert_with(Instant::now);
            if since.elapsed() > RESUME_TIME_MAX {
                return Err(failure);
            }
            self.endpoint += 1;
            tokio::time::sleep(RESUME_PAUSE).await;
        }
    }

    /// Runs the watch on one connection. Each response resets `broken_since`.
    async fn follow(
        &mut self,
        client: &Client,
        show: &mut impl AsyncFnMut(WatchResponse) -> Result<(), Failure>,
        broken_since: &mut Option<Instant>,
    ) -> Result<End, Failure> {
        let (endpoint, channel) = client.connect(self.endpoint).await?;
        self.endpoint = endpoint;
        let (requests, queue) = mpsc::channel(REQUESTS_MAX);
        let create = WatchCreateRequest { start_revision: self.next_revision, ..self.request.clone() };
        requests
            .try_send(message(RequestUnion::CreateRequest(create)))
            .expect("a new queue has room for one");
        let mut request = tonic::Request::new(ReceiverStream::new(queue));
        // With this header, a member without a leader ends the watch instead of staying silent.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut stub = client::watch(channel).max_decoding_message_size(client.answer_bytes_max());

        // A healthy server confirms the watch at once. After that it may be silent for days.
        let opening = async {
            let mut answers = stub.watch(request).await?.into_inner();
            let first = answers.message().await;
            Ok::<_, tonic::Status>((answers, first))
        };
        let (mut answers, first) = match client.within_command_timeout(opening).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(status)) => return broken_or_refused(&status),
            Err(late) => return Ok(End::Broken(late.message.unwrap_or_default())),
        };

        // The first response is read already, and is handled like all others.
        let mut first = Some(first);
        loop {
            tokio::select! {
                answer = async {
                    match first.take() {
                        Some(first) => first,
                        None => answers.message().await,
                    }
                } => match answer {
                    Ok(Some(answer)) => {
                        *broken_since = None;
                        let is_last = self.show_and_advance(answer, show).await?;
                        if is_last {
                            return Ok(End::Canceled);
                        }
                    }
                    Ok(None) => return Ok(End::Broken("the server ended the stream".into())),
                    Err(status) => return broken_or_refused(&status),
                },
                Some(()) = self.progress_receiver.recv() => {
                    let progress = message(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                    if requests.send(progress).await.is_err() {
                        return Ok(End::Broken("the stream was closed".into()));
                    }
                }
            }
        }
    }

    /// Shows a response, unless it only confirms the watch, and updates the position. Returns
    /// whether it was the last one.
    async fn show_and_advance(
        &mut self,
        answer: WatchResponse,
        show: &mut impl AsyncFnMut(WatchResponse) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        let is_last = answer.canceled;
        let last_event = answer.events.last().and_then(|event| event.kv.as_ref()).map(|kv| kv.mod_revision);
        let is_confirmation = answer.created && !is_last;
        self.has_begun = true;
        if is_confirmation {
            // A watch of future changes has begun after this revision, and must resume there.
            if self.next_revision <= 0 {
                self.next_revision = revision + 1;
            }
            return Ok(false);
        }

        show(answer).await?;
        let shown_up_to = match last_event {
            Some(revision) => revision,
            // A cancellation without events shows no revision.
            None if is_last => 0,
            // A response without events reports progress.
            None => revision,
        };
        self.next_revision = self.next_revision.max(shown_up_to + 1);
        Ok(is_last)
    }
}

fn message(request: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(request) }
}

fn broken_or_refused(status: &tonic::Status) -> Result<End, Failure> {
    if client::is_lost_connection(status) {
        Ok(End::Broken(client::failure_of(status).message.unwrap_or_default()))
    } else {
        Err(client::failure_of(status))
    }
}
