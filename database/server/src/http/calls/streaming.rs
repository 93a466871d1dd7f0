//! Calls whose stream stays open: Watch, LeaseKeepAlive and Health/Watch. Calls with a response in
//! pieces start here too, once their user is known. Each connection has one [`Calls`], whose
//! `pending` has the futures that its open calls wait for, such as the user of a call, the
//! outputs of a watch stream, and the renewal of a lease. This file handles the results of those.
//!
//! Request messages are taken one by one, as the call has use for them. Bytes that are not taken
//! are not released, so the client's window closes. While a client reads too slowly, no more of its
//! requests are taken and no more responses are made ([`Calls::wait_for`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use prost::Message as _;
use synod_database::auth::Caller;
use synod_grpc::{Connection, Encoding, Messages, StreamId};
use tokio::sync::mpsc;
use tonic::{Code, Status};

use super::pending::{Completed, Pending};
use super::unary::message_status;
use super::{Call, CallState, Calls, StreamingCall, end, send_message};
use crate::api::watch::{Answer, Session};
use crate::api::{HealthService, InspectService, errors};
use crate::http::counters::ActiveRpc;
use crate::http::methods::decode;
use crate::member_api::{Credentials, MemberApi, Pieces, SnapshotFormat, WatchOutput, WatchStream};

/// The request messages of one call.
#[derive(Default)]
pub struct Inbound {
    messages: Messages,
    /// Bytes that were received and not released.
    pub held_bytes: usize,
    ended: bool,
}

impl Inbound {
    pub fn new(encoding: Encoding) -> Self {
        Self { messages: Messages::encoded(encoding), ..Self::default() }
    }

    pub fn push(&mut self, data: Bytes, ended: bool) {
        self.held_bytes += data.len();
        self.messages.push(data);
        self.ended |= ended;
    }

    /// The next message. When there is none, all bytes are released.
    fn next(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, Status> {
        let message = self.messages.next(bytes_max).map_err(message_status)?;
        if message.is_none() {
            http.release(stream, std::mem::take(&mut self.held_bytes));
        }
        Ok(message)
    }
}

impl<B: MemberApi> Calls<B> {
    /// Takes request messages of a stream, as far as its call has use for them now.
    pub(super) fn handle_requests(&mut self, http: &mut Connection, stream: StreamId) {
        match self.open.get(&stream).map(|call| &call.state) {
            Some(CallState::Watch { .. }) => self.handle_watch_requests(http, stream),
            Some(CallState::LeaseKeepAlive { .. }) => self.renew(http, stream),
            _ => {}
        }
    }

    /// Starts a call, once its user is known if there are credentials to check. Data that the
    /// client sends meanwhile is kept.
    pub(super) fn identify_and_start(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        call: StreamingCall,
        credentials: Option<Credentials>,
    ) {
        let Some(credentials) = credentials else {
            return self.start_stream(http, stream, rpc, call, Ok(None));
        };
        // The request stays in memory while the user is being identified, which may have to wait
        // for a leader. So a large one counts against the limit of waiting bytes until then.
        let permit = match &call {
            StreamingCall::Range(request)
            | StreamingCall::Record(request)
            | StreamingCall::Observe { request, .. } => self.dispatch.byte_permit(request),
            StreamingCall::Watch { .. } | StreamingCall::Snapshot(..) => Ok(None),
        };
        if let Err(status) = &permit {
            return end(http, stream, rpc, status);
        }
        let identified = self.dispatch.identify(rpc.method, credentials).map(move |caller| {
            drop(permit);
            Completed::Caller(stream, caller)
        });
        self.pending.push(Pending::other(identified));
        self.insert(stream, rpc, CallState::Identifying(call));
    }

    pub(super) fn handle_caller(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        caller: Result<Caller, Status>,
    ) {
        // The client may have reset the stream.
        if let Some(Call { rpc, state: CallState::Identifying(call) }) = self.remove(stream) {
            self.start_stream(http, stream, rpc, call, caller.map(Some));
        }
    }

    /// Starts a streaming call. `caller` is the result of identifying its user, or `Ok(None)` while
    /// authentication is disabled. A watch opens its stream here. The other calls each get a
    /// channel with the pieces of their response.
    fn start_stream(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        mut rpc: ActiveRpc,
        call: StreamingCall,
        caller: Result<Option<Caller>, Status>,
    ) {
        if let Ok(caller) = &caller {
            self.begin_accounting(&mut rpc, &call, caller.as_ref());
        }

        let started = match call {
            StreamingCall::Watch { inbound, requires_leader, token } => {
                match self.watch_session(requires_leader, caller.transpose()) {
                    Ok((session, outputs)) => {
                        let session = Box::new(session.with_token(token));
                        let state = CallState::Watch { inbound, requires_leader, session };
                        self.start_watch(http, stream, rpc, state, outputs);
                    }
                    Err(status) => end(http, stream, rpc, &status),
                }
                return;
            }
            StreamingCall::Snapshot(format, lost_shards) => caller.and_then(|_| {
                let pieces = self.snapshot_pieces(format, lost_shards.as_deref())?;
                Ok((pieces, CallState::SendingSnapshot))
            }),
            StreamingCall::Observe { request, requires_leader } => caller.and_then(|caller| {
                let (leaders, task) = self.dispatch.observe(request, caller)?;
                Ok((leaders, CallState::Observing { requires_leader, _task: task }))
            }),
            StreamingCall::Range(request) => caller.and_then(|caller| {
                let (messages, task) = self.dispatch.range_stream(request, caller)?;
                Ok((messages, CallState::StreamingRange { _task: task }))
            }),
            StreamingCall::Record(request) => caller.and_then(|_| {
                let service = InspectService(Arc::clone(&self.dispatch.edge));
                let records = service.begin_recording(&decode(request)?)?;
                Ok((records, CallState::Recording))
            }),
        };
        match started {
            Ok((pieces, state)) => self.start_pieces(http, stream, rpc, pieces, state),
            Err(status) => end(http, stream, rpc, &status),
        }
    }

    /// Gives a streamed range or a snapshot an entry in the records of who calls the member.
    fn begin_accounting(&self, rpc: &mut ActiveRpc, call: &StreamingCall, caller: Option<&Caller>) {
        let no_request = Bytes::new();
        let request = match call {
            StreamingCall::Range(request) => request,
            StreamingCall::Snapshot(..) => &no_request,
            _ => return,
        };
        rpc.entry = self.dispatch.begin_stream(rpc.method, request, caller.cloned()).map(Box::new);
    }

    /// Begins a snapshot. `lost_shards` is the header that names the shards to leave out, if the
    /// client has sent one.
    fn snapshot_pieces(&self, format: SnapshotFormat, lost_shards: Option<&[u8]>) -> Result<Pieces, Status> {
        let backend = &self.dispatch.edge.backend;
        let Some(header) = lost_shards else { return Ok(backend.snapshot(format)?) };
        let (planned, ranks) = super::unary::lost_shards(header)?;
        Ok(backend.snapshot_without(format, planned, &ranks)?)
    }

    /// Opens the session of a watch stream. As in etcd, an unknown user may open the stream, and
    /// gets its error when it creates a watch.
    fn watch_session(
        &self,
        requires_leader: bool,
        caller: Option<Result<Caller, Status>>,
    ) -> Result<(Session<B>, mpsc::UnboundedReceiver<WatchOutput>), Status> {
        let edge = Arc::clone(&self.dispatch.edge);
        if *edge.signals.stopping.borrow() {
            return Err(errors::STOPPED.status());
        }
        if requires_leader && edge.is_leaderless() {
            return Err(errors::NO_LEADER.status());
        }
        // These codes mean that the member cannot identify anybody yet. Clients give up a watch
        // that is refused, but they open a stream again if it ends with `Unavailable`.
        if let Some(Err(status)) = &caller
            && matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
        {
            return Err(Status::unavailable(status.message()));
        }
        let WatchStream { controls, outputs } = edge.backend.watch_stream();
        // Authentication may be enabled before the stream ends, and a certificate names its user
        // then.
        let certified = self.credentials.common_name.as_deref().map(|name| Ok(Caller::certified(name)));
        let session = match caller.or(certified) {
            None => Session::new(edge, controls),
            Some(Ok(caller)) => Session::new(edge.for_caller(caller), controls),
            Some(Err(status)) => Session::refused(edge, controls, &status),
        };
        Ok((session, outputs))
    }

    fn start_watch(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        state: CallState<B>,
        outputs: mpsc::UnboundedReceiver<WatchOutput>,
    ) {
        http.begin_answer(stream);
        self.pending.push(Pending::WatchOutput(stream, Some(outputs)));
        self.insert(stream, rpc, state);
        if !self.has_progress_timer {
            self.start_progress_timer();
        }
        self.handle_watch_requests(http, stream);
    }

    fn handle_watch_requests(&mut self, http: &mut Connection, stream: StreamId) {
        let bytes_max = self.dispatch.edge.limits.message_bytes_max();
        // A refusal is answered at once, so requests alone can fill the send buffer.
        while self.has_room(http, stream) {
            let Some(CallState::Watch { inbound, session, .. }) = self.state(stream) else { return };
            if !session.may_ask() {
                // The next output of the session calls this again.
                return;
            }
            let next = inbound.next(http, stream, bytes_max);
            match next.and_then(|message| message.map(decode).transpose()) {
                Ok(Some(request)) => session.request(request),
                Ok(None) => return,
                Err(status) => return self.end(http, stream, &status),
            }
            self.send_watch_responses(http, stream);
        }
        self.wait_for(http, stream, None);
    }

    /// Sends `output`, and further ones that are ready in `outputs` while the client has room for
    /// them. `None` means that the member has ended the stream.
    pub(super) fn handle_watch_output(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        output: Option<WatchOutput>,
        mut outputs: mpsc::UnboundedReceiver<WatchOutput>,
    ) {
        let mut next = output;
        loop {
            let Some(call) = self.open.get_mut(&stream) else { return };
            let CallState::Watch { session, .. } = &mut call.state else { return };
            let Some(output) = next else {
                return self.end(http, stream, &errors::STOPPED.status());
            };
            session.output(output, &mut self.encoded);
            self.send_watch_responses(http, stream);
            if !self.has_room(http, stream) {
                break;
            }
            next = match outputs.try_recv() {
                Ok(output) => Some(output),
                Err(mpsc::error::TryRecvError::Disconnected) => None,
                Err(mpsc::error::TryRecvError::Empty) => break,
            };
        }
        self.wait_for(http, stream, Some(Pending::WatchOutput(stream, Some(outputs))));
        // The session may take requests again.
        self.handle_watch_requests(http, stream);
    }

    fn send_watch_responses(&mut self, http: &mut Connection, stream: StreamId) {
        let Some(call) = self.open.get_mut(&stream) else { return };
        let CallState::Watch { session, .. } = &mut call.state else { return };
        let mut sent_bytes = 0;
        while let Some(response) = session.take_answer() {
            sent_bytes += match response {
                Answer::Own(message) => send_message(http, stream, &message),
                // The events are already encoded. Only the fields before them are this watch's own.
                Answer::Shared(begin, events) => {
                    self.scratch.clear();
                    begin.encode(&mut self.scratch).expect("the buffer grows");
                    http.shared_message(stream, &self.scratch, &events)
                }
            };
        }
        let has_stopped = session.has_stopped();
        self.count_sent(sent_bytes);
        if has_stopped {
            self.end(http, stream, &errors::STOPPED.status());
        }
    }

    /// Requests the progress of idle watches whose clients want it.
    pub(super) fn notify_progress(&mut self) {
        self.has_progress_timer = false;
        let mut has_watches = false;
        for call in self.open.values_mut() {
            if let CallState::Watch { session, .. } = &mut call.state {
                session.notify_progress();
                has_watches = true;
            }
        }
        if has_watches {
            self.start_progress_timer();
        }
    }

    /// A jitter of up to a tenth spreads the timers of connections that began together.
    fn start_progress_timer(&mut self) {
        let interval = self.dispatch.edge.watch_progress_interval;
        let jitter = (interval / 10).mul_f64(synod_transport::random_fraction());
        let timer = tokio::time::sleep((interval + jitter).max(Duration::from_millis(1)));
        self.pending.push(Pending::other(timer.map(|()| Completed::ProgressTimer)));
        self.has_progress_timer = true;
    }

    /// Renews the next lease of a stream, unless a renewal is in progress.
    fn renew(&mut self, http: &mut Connection, stream: StreamId) {
        let bytes_max = self.dispatch.edge.limits.message_bytes_max();
        let Some(call) = self.open.get_mut(&stream) else { return };
        let CallState::LeaseKeepAlive { inbound, credentials, is_busy, .. } = &mut call.state else { return };
        if *is_busy {
            return;
        }
        match inbound.next(http, stream, bytes_max) {
            Ok(Some(message)) => {
                *is_busy = true;
                let response = self.dispatch.renew(message, credentials);
                self.wait_for(http, stream, Some(Pending::Response(stream, response)));
            }
            Ok(None) if inbound.ended => self.end(http, stream, &Status::ok("")),
            Ok(None) => {}
            Err(status) => self.end(http, stream, &status),
        }
    }

    pub(super) fn send_renewal(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        response: Result<Bytes, Status>,
    ) {
        let message = match response {
            Ok(message) => message,
            Err(status) => return self.end(http, stream, &status),
        };
        let bytes = http.shared_message(stream, &[], &message);
        self.count_sent(bytes);
        if let Some(CallState::LeaseKeepAlive { is_busy, .. }) = self.state(stream) {
            *is_busy = false;
        }
        self.renew(http, stream);
    }

    /// Sends the present health. Further messages follow when the member begins or ceases to send
    /// its clients away, and when it shuts down.
    pub(super) fn start_health_watch(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        rpc: ActiveRpc,
        message: Bytes,
    ) {
        let request = match decode(message) {
            Ok(request) => request,
            Err(status) => return end(http, stream, rpc, &status),
        };
        let response = HealthService(self.dispatch.edge.signals.clone()).watch(&request);
        let response = HealthService::unless_shedding(response, &self.dispatch.edge.metrics.health);
        http.begin_answer(stream);
        send_message(http, stream, &response);
        self.insert(stream, rpc, CallState::HealthWatch { is_known: request.service.is_empty() });
    }

    fn state(&mut self, stream: StreamId) -> Option<&mut CallState<B>> {
        self.open.get_mut(&stream).map(|call| &mut call.state)
    }
}
