//! The open calls of one HTTP/2 connection: the handling of its events, and flow control towards a
//! client that reads slowly.
//!
//! The connection's task (`http2.rs`) owns the socket and the protocol's state, which each method
//! here gets as `http`. It passes the client's events to [`Calls::handle_event`]. Whatever a call
//! waits for is a future in `pending`, whose result comes back to [`Calls::handle_completed`].
//!
//! A gRPC call goes through `start`, which checks its head, and `admit`, which gives it its first
//! state in `open`. Between the two it may wait as `Early`. Most calls then collect their only
//! request message as `Receiving`, until `respond` (`unary.rs`) takes it. A watch and a keep-alive
//! of leases take a stream of requests instead (`streaming.rs`). Requests without gRPC are *plain*,
//! and are kept apart (`plain.rs`).
//!
//! Received bytes count against the client's window until they are *released*. A member *sheds* its
//! clients while it is stalled and the others can serve without it: it ends their calls, and makes
//! them connect to another member.

mod deadlines;
mod pending;
mod pieces;
mod plain;
mod streaming;
mod unary;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use synod_api::{Kind, RpcMethod};
use synod_database::limits::CHANGE_BYTES_MAX;
use synod_grpc::{Connection, Encoding, Event, Request, StreamId};
use tokio::sync::oneshot;
use tonic::{Code, Status};

use self::deadlines::DeadlineTimer;
pub use self::pending::Completed;
use self::pending::Pending;
use self::plain::PlainRequest;
use self::streaming::Inbound;
use self::unary::PartialRequest;
use super::counters::ActiveRpc;
use super::dispatch::{AbortOnDrop, Dispatch};
use super::methods;
use super::plain::Responder;
use crate::api::range_pieces::RangeMessage;
use crate::api::watch::{Encoded, Session};
use crate::api::{Edge, HealthService, errors, requires_leader};
use crate::http::plain::without_scheme;
use crate::member_api::{Credentials, MemberApi, SnapshotFormat};

/// The time for the calls that are under way when the member begins to send its clients away.
const SHED_GRACE: Duration = Duration::from_millis(500);

/// The calls of a connection, without its socket.
pub(super) struct Calls<B: MemberApi> {
    pub dispatch: Arc<Dispatch<B>>,
    /// Whether this listener takes gRPC calls.
    pub serves_grpc: bool,
    /// Answers requests without gRPC.
    pub responder: Option<Responder>,
    /// The open gRPC calls.
    pub open: BTreeMap<StreamId, Call<B>>,
    /// Requests without gRPC.
    pub plain: BTreeMap<StreamId, PlainRequest>,
    pub pending: FuturesUnordered<Pending>,
    /// The streams on which too much waits for the client to read it. Each has the future of its
    /// next output, if there is one, which is not polled until [`Calls::resume`].
    pub blocked: BTreeMap<StreamId, Option<Pending>>,
    /// A cache of encoded events, which several watches of this connection may share.
    pub encoded: Encoded,
    /// Empty between uses; kept for its allocation.
    pub scratch: BytesMut,
    /// Whether `pending` has the timer for the progress notifications of watches.
    pub has_progress_timer: bool,
    pub deadline_timer: DeadlineTimer,
    /// Bytes of all requests in [`CallState::Receiving`].
    pub partial_bytes: usize,
    /// The credentials of calls that bring none of their own.
    pub credentials: Credentials,
    /// Whether the client has called a method that needs a sound member.
    needs_service: bool,
    /// Whether the client was asked to connect elsewhere.
    pub is_sent_away: bool,
}

pub(super) struct Call<B: MemberApi> {
    /// The call's method, deadline and measurements.
    pub rpc: ActiveRpc,
    pub state: CallState<B>,
}

pub(super) enum CallState<B: MemberApi> {
    /// The call requires a leader, and waits because the member has not caught up since its start.
    Early(Box<EarlyCall>),
    /// The only request message is arriving.
    Receiving(PartialRequest),
    /// The response is being made.
    Responding,
    /// A task of its own reads a large range.
    ReadingRange {
        _task: AbortOnDrop,
    },
    /// The response to a large range is being sent.
    SendingRange {
        /// The rest of the announced length.
        bytes_left: usize,
    },
    /// A task of its own reads a range, whose response is a stream of messages.
    StreamingRange {
        _task: AbortOnDrop,
    },
    SendingSnapshot,
    /// A recording of the member's steps is being sent.
    Recording,
    /// The user of the call is not known yet.
    Identifying(StreamingCall),
    /// Waits for a lock, for leadership or for a scrub. Dropping this ends the wait.
    InLine {
        _client: oneshot::Sender<()>,
    },
    /// A task of its own reports the leaders of an election of etcd's API.
    Observing {
        requires_leader: bool,
        _task: AbortOnDrop,
    },
    Watch {
        inbound: Inbound,
        requires_leader: bool,
        session: Box<Session<B>>,
    },
    LeaseKeepAlive {
        inbound: Inbound,
        requires_leader: bool,
        /// The call's credentials. They are kept even without authentication, which may be enabled
        /// later.
        credentials: Credentials,
        /// Whether a renewal is under way. Renewals are answered one by one.
        is_busy: bool,
    },
    HealthWatch {
        /// Whether the service that it names exists.
        is_known: bool,
    },
}

/// What has arrived of a call that waits for its admission. The data is not released, so the
/// client's window bounds it.
pub(super) struct EarlyCall {
    request: Request,
    encoding: Encoding,
    data: BytesMut,
    ended: bool,
}

/// A streaming call that starts once its user is known.
pub(super) enum StreamingCall {
    Watch {
        inbound: Inbound,
        requires_leader: bool,
        /// The client's token, which is checked again for each watch.
        token: Option<Bytes>,
    },
    /// A snapshot, with the value of the header `lost-shards` if there is one. That names the
    /// shards to leave out.
    Snapshot(SnapshotFormat, Option<Bytes>),
    Observe {
        request: Bytes,
        requires_leader: bool,
    },
    /// This and `Range` have the encoded request.
    Record(Bytes),
    Range(Bytes),
}

impl<B: MemberApi> Call<B> {
    /// Whether the call ends at once when the member stops or sheds its clients. All other calls
    /// get some time for their response.
    fn ends_at_shutdown(&self) -> bool {
        matches!(
            self.state,
            CallState::Early(_)
                | CallState::Identifying(_)
                | CallState::Watch { .. }
                | CallState::LeaseKeepAlive { .. }
                | CallState::SendingSnapshot
                | CallState::Recording
                | CallState::InLine { .. }
                | CallState::Observing { .. }
                | CallState::HealthWatch { .. }
        )
    }

    /// Whether it ends when there has been no leader for long.
    fn ends_without_leader(&self) -> bool {
        match self.state {
            CallState::Watch { requires_leader, .. }
            | CallState::LeaseKeepAlive { requires_leader, .. }
            | CallState::Observing { requires_leader, .. } => requires_leader,
            _ => false,
        }
    }
}

impl<B: MemberApi> Calls<B> {
    pub fn new(dispatch: Arc<Dispatch<B>>, credentials: Credentials) -> Self {
        let signals = &dispatch.edge.signals;
        let pending = FuturesUnordered::new();
        pending.push(Pending::other(signals.stopped().map(|()| Completed::Shutdown)));
        pending.push(Pending::leaderless(signals.leaderless.clone()));
        pending.push(Pending::other(
            dispatch.edge.metrics.health.shedding_changed().map(|()| Completed::Shedding),
        ));
        Calls {
            needs_service: false,
            is_sent_away: false,
            open: BTreeMap::new(),
            plain: BTreeMap::new(),
            pending,
            blocked: BTreeMap::new(),
            encoded: Encoded::default(),
            scratch: BytesMut::new(),
            has_progress_timer: false,
            deadline_timer: DeadlineTimer::default(),
            partial_bytes: 0,
            credentials,
            serves_grpc: true,
            responder: None,
            dispatch,
        }
    }

    fn count_sent(&self, bytes: usize) {
        self.dispatch.edge.metrics.sent_bytes.inc_by(bytes as u64);
    }

    pub fn handle_event(&mut self, http: &mut Connection, event: Event) {
        match event {
            Event::Request { stream, request, ended } => {
                self.start(http, stream, request);
                if ended {
                    self.receive(http, stream, Bytes::new(), ended);
                }
            }
            Event::Data { stream, data, ended } => {
                self.dispatch.edge.metrics.received_bytes.inc_by(data.len() as u64);
                self.receive(http, stream, data, ended);
            }
            Event::Reset { stream, .. } => {
                self.remove(stream);
                // This also ends the response of a request without gRPC.
                self.plain.remove(&stream);
                self.blocked.remove(&stream);
            }
            // Only a client gets the first two, and nothing here waits for the others.
            Event::Response { .. } | Event::End { .. } | Event::Pong(_) | Event::GoAway { .. } => {}
        }
    }

    pub fn handle_completed(&mut self, http: &mut Connection, completed: Completed) {
        match completed {
            Completed::Response(stream, response) => match self.open.get(&stream).map(|call| &call.state) {
                Some(CallState::LeaseKeepAlive { .. }) => self.send_renewal(http, stream, response),
                _ => self.send_response(http, stream, response.map(RangeMessage::Whole)),
            },
            Completed::Range(stream, response) => self.send_response(http, stream, response),
            Completed::PlainHead(stream, response, closed) => {
                self.send_plain_head(http, stream, *response, closed)
            }
            Completed::PlainData(stream, data, body, closed) => {
                self.count_sent(data.len());
                http.message_part(stream, data);
                self.wait_for_plain_data(http, stream, body, closed);
            }
            Completed::PlainEnd(stream) => {
                http.end_data(stream);
                self.plain.remove(&stream);
            }
            Completed::JoinWait(stream) => self.admit_early(http, stream),
            Completed::Caller(stream, caller) => self.handle_caller(http, stream, caller),
            Completed::WatchOutput(stream, output, outputs) => {
                self.handle_watch_output(http, stream, output, outputs);
            }
            Completed::Piece(stream, piece, pieces) => self.send_piece(http, stream, piece, pieces),
            Completed::Shutdown => {
                for (stream, call) in &self.open {
                    if let CallState::HealthWatch { .. } = call.state {
                        send_message(http, *stream, &HealthService::stopped());
                    }
                }
                self.end_all(http, &errors::STOPPED.status(), Call::ends_at_shutdown);
            }
            Completed::Leaderless(leaderless) => {
                if self.dispatch.edge.is_leaderless() {
                    self.end_all(http, &errors::NO_LEADER.status(), Call::ends_without_leader);
                }
                self.pending.push(Pending::leaderless(leaderless));
            }
            Completed::Shedding => self.follow_shedding(http),
            Completed::Shed => self.end_all(http, &errors::TIMEOUT.status(), |_| true),
            Completed::ProgressTimer => self.notify_progress(),
        }
    }

    /// Handles the beginning or the end of shedding. It tells the watchers of health, and sends the
    /// client away if that has made calls that need a sound member. Tools that only look at the
    /// member stay.
    fn follow_shedding(&mut self, http: &mut Connection) {
        let Edge { metrics, signals, .. } = &*self.dispatch.edge;
        self.pending.push(Pending::other(metrics.health.shedding_changed().map(|()| Completed::Shedding)));
        let usual = HealthService(signals.clone()).watch(&Default::default());
        let response = HealthService::unless_shedding(usual, &metrics.health);
        for (stream, call) in &self.open {
            if let CallState::HealthWatch { is_known: true } = call.state {
                send_message(http, *stream, &response);
            }
        }
        if self.needs_service && metrics.health.is_shedding() {
            self.shed(http);
        }
    }

    /// Ends the streams of a client, and makes it connect elsewhere.
    fn shed(&mut self, http: &mut Connection) {
        let status = self.stalled();
        if !self.is_sent_away {
            self.is_sent_away = true;
            http.go_away();
            self.pending.push(Pending::other(tokio::time::sleep(SHED_GRACE).map(|()| Completed::Shed)));
        }
        self.end_all(http, &status, Call::ends_at_shutdown);
    }

    fn stalled(&self) -> Status {
        Status::unavailable(format!("synod: {}", self.dispatch.edge.metrics.health.shedding_reason()))
    }

    /// Handles the head of a new request.
    fn start(&mut self, http: &mut Connection, stream: StreamId, request: Request) {
        if !request.is_grpc {
            return self.start_plain(http, stream, request);
        }
        if !self.serves_grpc {
            return send_status(http, stream, &Status::unimplemented("synod: gRPC is served elsewhere"));
        }
        if request.method != "POST" {
            let method = String::from_utf8_lossy(&request.method);
            let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
            return send_status(http, stream, &Status::internal(text));
        }
        let method = match methods::find(&request.path) {
            Ok(method) => method,
            Err(status) => return send_status(http, stream, &status),
        };

        let mut rpc = self.dispatch.counters.start(method);
        if !methods::is_diagnostic(method) {
            self.needs_service = true;
            if self.dispatch.edge.metrics.health.is_shedding() {
                end(http, stream, rpc, &self.stalled());
                return self.shed(http);
            }
        }
        let encoding = match self.read_head(&mut rpc, &request) {
            Ok(encoding) => encoding,
            Err(status) => return end(http, stream, rpc, &status),
        };
        if !requires_leader(&request) || self.dispatch.edge.backend.has_joined() {
            return self.admit(http, stream, rpc, &request, encoding);
        }

        let backend = Arc::clone(&self.dispatch.edge.backend);
        self.pending.push(Pending::other(async move {
            backend.wait_to_join().await;
            Completed::JoinWait(stream)
        }));
        let call = EarlyCall { request, encoding, data: BytesMut::new(), ended: false };
        self.insert(stream, rpc, CallState::Early(Box::new(call)));
    }

    /// Admits a call that has waited for the member to catch up, and hands it the data that has
    /// arrived. It does nothing if the call has ended meanwhile.
    fn admit_early(&mut self, http: &mut Connection, stream: StreamId) {
        let Some(Call { rpc, state: CallState::Early(call) }) = self.remove(stream) else { return };
        self.admit(http, stream, rpc, &call.request, call.encoding);
        self.receive(http, stream, call.data.freeze(), call.ended);
    }

    /// Checks whether the member takes a call, and gives the call its first state.
    fn admit(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        request: &Request,
        encoding: Encoding,
    ) {
        let method = rpc.method;
        // As in etcd, a call with a single request message is refused only after that has arrived.
        // An earlier response has to reset the stream, and some clients then lose the response.
        let refusal = match self.dispatch.admit(method, request) {
            Err(status) if method.kind() == Kind::BidiStream => {
                return self.reject(http, stream, rpc, &status);
            }
            admitted => admitted.err(),
        };

        // This is all that authentication costs while it is disabled.
        let credentials = self.dispatch.edge.backend.is_guarded().then(|| self.credentials(request));
        let requires_leader = requires_leader(request);
        match method {
            RpcMethod::Watch => {
                let token = credentials.as_ref().and_then(|credentials| credentials.token.clone());
                let call = StreamingCall::Watch { inbound: Inbound::new(encoding), requires_leader, token };
                self.identify_and_start(http, stream, rpc, call, credentials);
            }
            RpcMethod::LeaseKeepAlive => {
                http.begin_answer(stream);
                let inbound = Inbound::new(encoding);
                let credentials = self.credentials(request);
                self.insert(
                    stream,
                    rpc,
                    CallState::LeaseKeepAlive { inbound, requires_leader, credentials, is_busy: false },
                );
            }
            _ => {
                let mut request = PartialRequest::new(request, encoding, credentials, requires_leader);
                request.refusal = refusal;
                self.insert(stream, rpc, CallState::Receiving(request));
            }
        }
    }

    /// Checks the head of a call and sets its deadline. Returns the encoding of its messages.
    fn read_head(&mut self, rpc: &mut ActiveRpc, request: &Request) -> Result<Encoding, Status> {
        rpc.has_codes_of_3_6 = request.field("client-api-version").is_some_and(errors::has_codes_of_3_6);
        rpc.deadline = deadlines::deadline(request)?;
        if let Some(deadline) = rpc.deadline {
            self.deadline_timer.cover(deadline);
        }
        unary::encoding(request)
    }

    /// The credentials of this call, or else those of its connection. etcd's gateway sends a token
    /// under another name than gRPC clients do.
    fn credentials(&self, request: &Request) -> Credentials {
        let token = request.field("token").or_else(|| request.field("authorization"));
        match token.map(without_scheme) {
            Some(token) => Credentials { token: Some(Bytes::copy_from_slice(token)), common_name: None },
            None => self.credentials.clone(),
        }
    }

    /// Takes data of a request. Bytes that a streaming call cannot use yet are not released, so
    /// that the client's window closes.
    fn receive(&mut self, http: &mut Connection, stream: StreamId, data: Bytes, ended: bool) {
        let call = self.open.get_mut(&stream);
        let is_from_standby = call.as_ref().is_some_and(|call| call.rpc.method == RpcMethod::MovingExchange);
        match call.map(|call| &mut call.state) {
            Some(CallState::Early(call)) => {
                call.data.extend_from_slice(&data);
                call.ended |= ended;
            }
            Some(CallState::Receiving(request)) => {
                http.release(stream, data.len());
                let limits = &self.dispatch.edge.limits;
                // A standby's request may carry all changes of a revision. If that revision ends a
                // lease with many keys, it needs more room than any client's request.
                let bytes_max = if is_from_standby { CHANGE_BYTES_MAX } else { limits.message_bytes_max() };
                let bytes_before = request.bytes;
                let pushed = request.push(data, bytes_max);
                self.partial_bytes += request.bytes - bytes_before;
                let is_connection_full = self.partial_bytes > limits.partial_request_bytes_max;

                match pushed {
                    Err(status) => self.reject_open(http, stream, &status),
                    Ok(()) if ended => self.respond(http, stream),
                    Ok(()) if is_connection_full => {
                        self.reject_open(http, stream, &errors::TOO_MANY_REQUESTS.status());
                    }
                    Ok(()) => {}
                }
            }
            Some(CallState::Identifying(StreamingCall::Watch { inbound, .. })) => inbound.push(data, ended),
            Some(CallState::Watch { inbound, .. } | CallState::LeaseKeepAlive { inbound, .. }) => {
                inbound.push(data, ended);
                self.handle_requests(http, stream);
            }
            _ => self.receive_plain(http, stream, data, ended),
        }
    }

    pub fn insert(&mut self, stream: StreamId, rpc: ActiveRpc, state: CallState<B>) {
        self.open.insert(stream, Call { rpc, state });
    }

    /// Removes a call without sending anything. Every call leaves through here.
    pub fn remove(&mut self, stream: StreamId) -> Option<Call<B>> {
        let call = self.open.remove(&stream)?;
        self.blocked.remove(&stream);
        if let CallState::Receiving(request) = &call.state {
            self.partial_bytes -= request.bytes;
        }
        Some(call)
    }

    pub fn end(&mut self, http: &mut Connection, stream: StreamId, status: &Status) {
        if let Some(call) = self.remove(stream) {
            end(http, stream, call.rpc, status);
        }
    }

    /// Ends a call that has not reached its service, and so has to be accounted for here.
    fn reject(&self, http: &mut Connection, stream: StreamId, rpc: ActiveRpc, status: &Status) {
        self.dispatch.reject(rpc.method, status);
        end(http, stream, rpc, status);
    }

    /// As `reject`, for a call that is in `open`.
    fn reject_open(&mut self, http: &mut Connection, stream: StreamId, status: &Status) {
        if let Some(call) = self.remove(stream) {
            self.reject(http, stream, call.rpc, status);
        }
    }

    fn end_all(&mut self, http: &mut Connection, status: &Status, ends: impl Fn(&Call<B>) -> bool) {
        let ended = self.open.iter().filter(|(_, call)| ends(call)).map(|(stream, _)| *stream);
        for stream in ended.collect::<Vec<_>>() {
            self.end(http, stream, status);
        }
    }

    /// Whether the client has read enough of a stream for more to be made.
    pub fn has_room(&self, http: &Connection, stream: StreamId) -> bool {
        http.queued_bytes(stream) < self.dispatch.edge.limits.send_buffer_bytes_max
    }

    /// Waits for the next output of a stream, from `source` if there is one. While the client has
    /// too much to read, the source is put aside for [`Calls::resume`].
    pub fn wait_for(&mut self, http: &mut Connection, stream: StreamId, source: Option<Pending>) {
        if !self.has_room(http, stream) {
            http.want_room(stream, self.dispatch.edge.limits.send_buffer_bytes_max);
            let blocked = self.blocked.entry(stream).or_default();
            if source.is_some() {
                *blocked = source;
            }
        } else if let Some(source) = source {
            self.pending.push(source);
        }
    }

    /// Continues with a stream of which the client has read enough.
    pub fn resume(&mut self, http: &mut Connection, stream: StreamId) {
        let Some(source) = self.blocked.remove(&stream) else { return };
        self.pending.extend(source);
        self.handle_requests(http, stream);
    }
}

/// Returns the bytes that were sent.
fn send_message(http: &mut Connection, stream: StreamId, message: &impl Message) -> usize {
    http.message(stream, |out| message.encode(out).expect("the buffer grows"))
}

/// Ends a call that is counted in the metrics, but is not in `open`.
fn end(http: &mut Connection, stream: StreamId, mut rpc: ActiveRpc, status: &Status) {
    if let Some(entry) = rpc.entry.take() {
        entry.end_sized(if status.code() == Code::Ok { Ok(0) } else { Err(status) });
    }
    let code = if rpc.has_codes_of_3_6 { errors::code_since_3_6(status) } else { status.code() };
    http.finish(stream, i32::from(code) as u32, status.message());
    rpc.end(code);
}

/// Refuses a request before it is counted as a call.
fn send_status(http: &mut Connection, stream: StreamId, status: &Status) {
    http.finish(stream, i32::from(status.code()) as u32, status.message());
}
