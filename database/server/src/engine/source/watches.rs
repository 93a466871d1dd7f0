//! Watches at the source. The *feed* is the watch of all keys by which this cluster's leader
//! follows the source. The watches of clients are passed on to the source while there is no copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_client::WatchClient;
use synod_api::etcdserverpb::watch_create_request::FilterType;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_database::moving::{Changes, MoveError};
use synod_storage::mvcc::{EventKind, KeyChange, Revision, StoreError};
use tokio::sync::{Semaphore, mpsc};
use tonic::{Status, Streaming};

use super::connection::{Connection, Transport, error_of};
use super::convert;
use super::counting::Counting;
use crate::member_api::{WatchControl, WatchControls, WatchEnd, WatchOutput, WatchStream};

/// The most responses with events that wait for a client. Each may have 1,000 revisions.
const UNTAKEN_MAX: usize = 2;
/// A client that has more requests waiting for the source loses its stream.
const CONTROLS_MAX: usize = 4_096;

/// The watch of all keys.
pub struct Feed {
    responses: Streaming<pb::WatchResponse>,
    /// The beginning of a revision whose end is in the next fragment.
    incomplete: Vec<KeyChange>,
    /// The bytes that have arrived, including those of a response that is not complete yet.
    received: Arc<AtomicU64>,
    /// The connection stays open for as long as the stream of requests does.
    _requests: mpsc::Sender<pb::WatchRequest>,
}

impl Feed {
    /// Starts the watch. `fragment` lets the source split large responses. Do not ask etcd for
    /// that: it measures a fragment again for each event that it adds, so that one large deletion
    /// takes it more than ten seconds.
    pub async fn open(
        transport: Transport,
        start_revision: Revision,
        fragment: bool,
    ) -> Result<Feed, Status> {
        let create = pb::WatchCreateRequest {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            start_revision,
            fragment,
            ..Default::default()
        };
        let (_requests, mut later) = mpsc::channel(1);
        let first = stream::iter([request(RequestUnion::CreateRequest(create))]);
        let received = Arc::default();
        let counting = Counting { transport, received: Arc::clone(&received) };
        let mut client = WatchClient::new(counting).max_decoding_message_size(usize::MAX);
        let responses = client.watch(first.chain(stream::poll_fn(move |cx| later.poll_recv(cx)))).await?;
        Ok(Feed { responses: responses.into_inner(), incomplete: Vec::new(), received, _requests })
    }
}

impl Changes for Feed {
    async fn next(&mut self) -> Result<Vec<KeyChange>, MoveError> {
        loop {
            let ended =
                |reason: &str| MoveError::Unavailable(format!("the source has ended the watch: {reason}"));
            let response =
                self.responses.message().await.map_err(error_of)?.ok_or_else(|| ended("it stops"))?;
            if response.compact_revision > 0 {
                return Err(
                    StoreError::Compacted { requested: 0, compacted: response.compact_revision }.into()
                );
            } else if response.canceled {
                return Err(ended(&response.cancel_reason));
            }

            let changes = &mut self.incomplete;
            changes.extend(response.events.into_iter().map(convert::event).map(|event| KeyChange {
                kv: event.kv,
                sub_revision: 0,
                deleted: event.kind == EventKind::Delete,
            }));
            // The last revision of a fragment may go on in the next one. After any other response,
            // all revisions are complete.
            let complete_below = match changes.last() {
                Some(last) if response.fragment => last.kv.mod_revision,
                _ => Revision::MAX,
            };
            let complete = changes.partition_point(|change| change.kv.mod_revision < complete_below);
            if complete > 0 {
                return Ok(changes.drain(..complete).collect());
            }
        }
    }

    fn received_bytes(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }
}

/// Passes a client's requests on to its stream at the source.
struct Controls {
    requests: mpsc::Sender<pb::WatchRequest>,
    /// A permit for each further response with events that may wait for the client.
    room: Arc<Semaphore>,
}

/// At the source the id of each watch is one higher, because the id 0 asks etcd to choose one.
impl WatchControls for Controls {
    fn ask(&mut self, control: WatchControl) -> bool {
        let union = match control {
            WatchControl::Create(create) => {
                let mut filters = Vec::new();
                if create.no_put {
                    filters.push(FilterType::Noput.into());
                }
                if create.no_delete {
                    filters.push(FilterType::Nodelete.into());
                }
                RequestUnion::CreateRequest(pb::WatchCreateRequest {
                    key: create.range.key,
                    range_end: create.range.end,
                    start_revision: create.start_revision,
                    filters,
                    prev_kv: create.prev_kv,
                    watch_id: create.id + 1,
                    ..Default::default()
                })
            }
            WatchControl::Cancel(id) => {
                RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: id + 1 })
            }
            WatchControl::Progress(None) => RequestUnion::ProgressRequest(pb::WatchProgressRequest {}),
            // The API cannot ask for the progress of one watch.
            WatchControl::Progress(Some(_)) => return true,
        };
        self.requests.try_send(request(union)).is_ok()
    }

    fn taken(&mut self) {
        self.room.add_permits(1);
    }
}

/// Opens a stream at the source for a client's watches. The caller must run the future, which
/// relays the responses, and whose result means nothing. The stream ends with the future, and the
/// client then resumes its watches.
pub fn pass_on(
    connection: impl Future<Output = Result<Arc<Connection>, MoveError>>,
) -> (WatchStream, impl Future<Output = Option<()>>) {
    let (requests, mut received) = mpsc::channel(CONTROLS_MAX);
    let (sender, outputs) = mpsc::unbounded_channel();
    let room = Arc::new(Semaphore::new(UNTAKEN_MAX));
    let controls = Box::new(Controls { requests, room: Arc::clone(&room) });
    let task = async move {
        // The relay returns an `Option` only so that `?` can end it at any failure.
        let relay = async {
            let requests = stream::poll_fn(move |cx| received.poll_recv(cx));
            let connection = connection.await.ok()?;
            let transport = connection.separate().await.ok()?;
            let mut responses = client(transport).watch(requests).await.ok()?.into_inner();
            loop {
                let Ok(Some(response)) = responses.message().await else { return None };
                let output = output_of(response)?;
                match output {
                    // The permit comes back when the client has taken the output (`taken`).
                    WatchOutput::Events { .. } => room.acquire().await.ok()?.forget(),
                    // An older etcd's progress may overtake the events that it vouches for.
                    WatchOutput::Progress { .. } if !connection.orders_progress() => continue,
                    _ => {}
                }
                sender.send(output).ok()?;
            }
        };
        tokio::select! {
            ended = relay => ended,
            () = sender.closed() => None,
        }
    };
    (WatchStream { controls, outputs }, task)
}

/// Converts a response of the source. `None` if the source has refused a watch, which ends the
/// stream. This member has already checked the client's watch, so a refusal means that its own
/// login at the source has ended.
fn output_of(response: pb::WatchResponse) -> Option<WatchOutput> {
    let id = response.watch_id - 1;
    let revision = convert::revision(response.header);
    if response.created && response.canceled {
        return None;
    }
    if response.created {
        return Some(WatchOutput::Created { id, revision });
    }
    if response.canceled {
        let reason = match response.compact_revision {
            0 => WatchEnd::Asked,
            compacted => WatchEnd::Compacted(compacted),
        };
        return Some(WatchOutput::Canceled { id, revision, reason });
    }
    if response.events.is_empty() {
        // The progress of the whole stream comes with a negative id.
        return Some(WatchOutput::Progress { id: (id >= 0).then_some(id), revision });
    }
    let events = response.events.into_iter().map(convert::event).collect();
    Some(WatchOutput::Events { id, revision, events })
}

fn request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(union) }
}

fn client(transport: Transport) -> WatchClient<Transport> {
    WatchClient::new(transport).max_decoding_message_size(usize::MAX)
}
