//! The Watch service: a stream with many watches.
//!
//! A [`Session`] connects a client's stream with the backend's
//! [`WatchStream`](crate::member_api::WatchStream). It does no I/O: the connection passes in
//! requests and outputs, and takes the responses. While the client does not read these, the
//! connection passes in nothing more. So a slow client costs what is in its stream and in the
//! backend's bounded queue.
//!
//! A watch has two ids: its *client id*, and a *backend id* that the session never uses again. So a
//! client can reuse its own id as soon as it has canceled a watch. The backend's controls and
//! outputs have only backend ids.
//!
//! Clients match responses to creations by their order. So the refusal of a creation waits for the
//! responses to those before it.
//!
//! The events of a revision are the same for all watches of the same keys. They are encoded once
//! ([`Encoded`]); only the fields before them differ.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use prost::encoding::encoded_len_varint;
use synod_api::RpcMethod;
use synod_storage::mvcc::{Event, KeyRange, Revision};
use tonic::Status;

use super::edge::Edge;
use super::{convert, encode, errors};
use crate::accounting::{KEY_BYTES_MAX, prefix_of};
use crate::member_api::{
    MemberApi, WATCH_CREATIONS_MAX, WatchControl, WatchControls, WatchCreate, WatchEnd, WatchId, WatchOutput,
};
use crate::proto::etcdserverpb as pb;
use crate::proto::mvccpb;
use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;

/// The id in responses that are about no watch, or about all.
const NO_WATCH: WatchId = -1;

/// The most lists of events that [`Encoded`] keeps.
const ENCODED_MAX: usize = 4;

/// The watches of one client's stream.
pub struct Session<B: MemberApi> {
    edge: Arc<Edge<B>>,
    controls: Box<dyn WatchControls>,
    /// The watches by backend id.
    watches: BTreeMap<WatchId, Watch>,
    next_backend_id: WatchId,
    /// From client ids to backend ids, without canceled watches.
    backend_ids: BTreeMap<WatchId, WatchId>,
    /// The next client id for a watch whose client names none, unless it is taken.
    next_client_id: WatchId,
    /// Creations without a response, in order.
    creations: VecDeque<Creation>,
    /// Responses that the connection has not taken.
    answers: VecDeque<Answer>,
    /// The number of responses that were taken, and are not in the metrics yet. They are added
    /// together when no more wait.
    uncounted_answers: u64,
    has_stopped: bool,
    /// Why the client may watch nothing, if that is so. It is the reason for refusing each
    /// creation.
    refusal: Option<String>,
    /// The token that has identified the client.
    token: Option<Bytes>,
}

/// A response message.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The whole message.
    Own(pb::WatchResponse),
    /// The beginning of the message, and its encoded events, which other messages share.
    Shared(pb::WatchResponse, Bytes),
}

/// The client's options for a watch.
struct Watch {
    client_id: WatchId,
    /// The prefix of its keys, for which its events are counted.
    prefix: Box<[u8]>,
    prev_kv: bool,
    fragment: bool,
    progress_notify: bool,
    /// Whether no event was sent since the last [`Session::notify_progress`].
    is_idle: bool,
}

enum Creation {
    /// The backend has been asked for the watch with this backend id.
    Requested(WatchId),
    /// The session has refused it for this reason.
    Refused(Cow<'static, str>),
}

/// A cache of encoded lists of events. Watches of the same keys get the same list, so a list is
/// recognized by its address.
#[derive(Debug, Default)]
pub struct Encoded {
    /// The newest first.
    recent: VecDeque<EncodedList>,
}

#[derive(Debug)]
struct EncodedList {
    /// This reference keeps the address of the list from being reused.
    events: Arc<[Event]>,
    /// Whether previous values are encoded.
    prev_kv: bool,
    bytes: Bytes,
}

impl Encoded {
    /// The encoded events, from the cache if it has them.
    fn of(&mut self, events: &Arc<[Event]>, prev_kv: bool) -> Bytes {
        let is_wanted = |list: &&EncodedList| Arc::ptr_eq(&list.events, events) && list.prev_kv == prev_kv;
        if let Some(list) = self.recent.iter().find(is_wanted) {
            return list.bytes.clone();
        }
        let bytes = encode::events(events, prev_kv);
        self.recent.truncate(ENCODED_MAX - 1);
        self.recent.push_front(EncodedList { events: Arc::clone(events), prev_kv, bytes: bytes.clone() });
        bytes
    }

    /// Frees the memory.
    pub fn clear(&mut self) {
        self.recent.clear();
    }
}

impl<B: MemberApi> Session<B> {
    /// A session without watches.
    pub fn new(edge: Arc<Edge<B>>, controls: Box<dyn WatchControls>) -> Self {
        edge.metrics.watch_streams.inc();
        Session {
            controls,
            watches: BTreeMap::new(),
            next_backend_id: 0,
            backend_ids: BTreeMap::new(),
            next_client_id: 0,
            creations: VecDeque::new(),
            answers: VecDeque::new(),
            uncounted_answers: 0,
            has_stopped: false,
            refusal: None,
            token: None,
            edge,
        }
    }

    /// A session of a client that may watch nothing.
    pub fn refused(edge: Arc<Edge<B>>, controls: Box<dyn WatchControls>, status: &Status) -> Self {
        let mut session = Session::new(edge, controls);
        session.refusal = Some(go_error(status));
        session
    }

    /// Makes the session create watches only while this token is valid.
    pub(crate) fn with_token(mut self, token: Option<Bytes>) -> Self {
        self.token = token;
        self
    }

    /// Whether the session takes another request now.
    pub fn may_ask(&self) -> bool {
        self.creations.len() < WATCH_CREATIONS_MAX
    }

    /// Whether the member has stopped, which ends the stream.
    pub fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Removes the next response.
    pub fn take_answer(&mut self) -> Option<Answer> {
        let answer = self.answers.pop_front();
        self.uncounted_answers += u64::from(answer.is_some());
        if self.answers.is_empty() && self.uncounted_answers > 0 {
            self.edge.metrics.rpc.streams().watch_responses.add(std::mem::take(&mut self.uncounted_answers));
        }
        answer
    }

    fn send(&mut self, control: WatchControl) {
        self.has_stopped |= !self.controls.ask(control);
    }

    /// Handles a request.
    pub fn request(&mut self, request: pb::WatchRequest) {
        self.edge.metrics.rpc.streams().watch_requests.add(1);
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request),
            Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => self.send(WatchControl::Progress(None)),
            // A request of a later protocol version does not end the stream.
            None => {}
        }
    }

    fn create(&mut self, request: pb::WatchCreateRequest) {
        match self.admit(&request) {
            Err(reason) => {
                self.creations.push_back(Creation::Refused(reason));
                self.answer_refusals();
            }
            Ok(client_id) => self.add_watch(client_id, request),
        }
    }

    /// Enters an admitted watch under a new backend id, and asks the backend for it.
    fn add_watch(&mut self, client_id: WatchId, request: pb::WatchCreateRequest) {
        let backend_id = self.next_backend_id;
        self.next_backend_id += 1;
        self.backend_ids.insert(client_id, backend_id);
        let prefix = prefix_of(&request.key, &request.range_end);
        let watch = Watch {
            client_id,
            prefix: prefix[..prefix.len().min(KEY_BYTES_MAX)].into(),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            is_idle: true,
        };
        self.watches.insert(backend_id, watch);
        self.edge.metrics.watchers.inc();
        self.creations.push_back(Creation::Requested(backend_id));
        self.send(WatchControl::Create(WatchCreate {
            id: backend_id,
            no_put: request.filters().any(|filter| filter == FilterType::Noput),
            no_delete: request.filters().any(|filter| filter == FilterType::Nodelete),
            prev_kv: request.prev_kv,
            start_revision: request.start_revision,
            range: watch_range(request.key, request.range_end),
        }));
    }

    /// The client id of a new watch, or why it is refused.
    fn admit(&mut self, request: &pb::WatchCreateRequest) -> Result<WatchId, Cow<'static, str>> {
        let key = &request.key;
        let end = &request.range_end;
        // A client with a negative revision has lost its position, and must read the keys again.
        if request.start_revision < 0 {
            return Err(errors::COMPACTED.text.into());
        }
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone().into());
        }

        let backend = &self.edge.backend;
        let is_valid = self.token.as_ref().map_or(Ok(()), |token| backend.check_token(token));
        let permitted = is_valid.and_then(|()| backend.check_watch(&watch_range(key.clone(), end.clone())));
        if let Err(status) = permitted.map_err(Status::from) {
            if let Some(account) = backend.account() {
                account.log_refusal(RpcMethod::Watch, Some(key), status.message());
            }
            return Err(go_error(&status).into());
        }

        // An end of one zero byte stands for all keys from `key` on.
        if !end.is_empty() && end.as_ref() != b"\0" && end <= key {
            return Err(errors::watch::EMPTY_RANGE.into());
        }
        if self.watches.len() >= self.edge.limits.watches_per_stream_max {
            return Err(errors::watch::TOO_MANY.into());
        }

        // The id 0 leaves the choice to the server.
        if request.watch_id != 0 {
            let taken = self.backend_ids.contains_key(&request.watch_id);
            return if taken { Err(errors::watch::DUPLICATE_ID.into()) } else { Ok(request.watch_id) };
        }
        while self.backend_ids.contains_key(&self.next_client_id) {
            self.next_client_id += 1;
        }
        let client_id = self.next_client_id;
        self.next_client_id += 1;
        Ok(client_id)
    }

    fn cancel(&mut self, client_id: WatchId) {
        // An unknown or canceled watch gets no further response.
        if let Some(backend_id) = self.backend_ids.remove(&client_id) {
            self.send(WatchControl::Cancel(backend_id));
        }
    }

    /// Requests the progress of watches that were sent nothing since the last call, if their client
    /// requested that.
    pub fn notify_progress(&mut self) {
        let mut idle = Vec::new();
        for backend_id in self.backend_ids.values() {
            let Some(watch) = self.watches.get_mut(backend_id) else { continue };
            if watch.is_idle && watch.progress_notify {
                idle.push(*backend_id);
            }
            watch.is_idle = true;
        }
        for backend_id in idle {
            self.send(WatchControl::Progress(Some(backend_id)));
        }
    }

    /// Handles an output of the backend.
    pub fn output(&mut self, output: WatchOutput, encoded: &mut Encoded) {
        match output {
            WatchOutput::Created { id, revision } => self.created(id, revision),
            WatchOutput::Events { id, revision, events } => self.events(id, revision, &events, encoded),
            WatchOutput::Canceled { id, revision, reason } => self.canceled(id, revision, reason),
            WatchOutput::Progress { id, revision } => {
                let client_id = match id {
                    None => NO_WATCH,
                    Some(backend_id) => match self.watches.get(&backend_id) {
                        Some(watch) => watch.client_id,
                        None => return,
                    },
                };
                self.answers.push_back(Answer::Own(self.answer(client_id, revision)));
            }
        }
    }

    fn created(&mut self, backend_id: WatchId, revision: Revision) {
        let client_id = match (self.creations.pop_front(), self.watches.get(&backend_id)) {
            (Some(Creation::Requested(first)), Some(watch)) if first == backend_id => watch.client_id,
            _ => panic!("the backend must answer creations in their order, but answered watch {backend_id}"),
        };
        let answer = pb::WatchResponse { created: true, ..self.answer(client_id, revision) };
        self.answers.push_back(Answer::Own(answer));
        self.answer_refusals();
    }

    /// Answers the refused creations that no longer wait for an earlier one.
    fn answer_refusals(&mut self) {
        while let Some(Creation::Refused(reason)) = self.creations.front_mut() {
            let reason = std::mem::take(reason).into_owned();
            self.creations.pop_front();
            let answer = self.answer(NO_WATCH, self.edge.backend.position().revision);
            self.answers.push_back(Answer::Own(pb::WatchResponse {
                created: true,
                canceled: true,
                cancel_reason: reason,
                ..answer
            }));
        }
    }

    fn events(
        &mut self,
        backend_id: WatchId,
        revision: Revision,
        events: &Arc<[Event]>,
        encoded: &mut Encoded,
    ) {
        self.controls.taken_events(events.len());
        let Some(watch) = self.watches.get_mut(&backend_id) else { return };
        watch.is_idle = false;
        let Watch { client_id, prev_kv, fragment, .. } = *watch;
        let shared = encoded.of(events, prev_kv);
        if let Some(account) = self.edge.backend.account() {
            account.count_events(&watch.prefix, events.len(), shared.len());
        }

        let answer = self.answer(client_id, revision);
        if fragment && answer.encoded_len() + shared.len() > self.edge.limits.watch_response_bytes_max {
            let events = events.iter().map(|event| convert::event(event, prev_kv)).collect();
            let mut parts = VecDeque::new();
            split(
                pb::WatchResponse { events, ..answer },
                self.edge.limits.watch_response_bytes_max,
                &mut parts,
            );
            self.answers.extend(parts.into_iter().map(Answer::Own));
        } else {
            self.answers.push_back(Answer::Shared(answer, shared));
        }
    }

    fn canceled(&mut self, backend_id: WatchId, revision: Revision, reason: WatchEnd) {
        let Some(Watch { client_id, .. }) = self.watches.remove(&backend_id) else { return };
        // A newer watch may have the client id already.
        if self.backend_ids.get(&client_id) == Some(&backend_id) {
            self.backend_ids.remove(&client_id);
        }
        self.edge.metrics.watchers.dec();
        let answer = match reason {
            WatchEnd::Asked => self.answer(client_id, revision),
            // As in etcd, without a revision in the header and without a reason.
            WatchEnd::Compacted(compact_revision) => {
                pb::WatchResponse { compact_revision, ..self.answer(client_id, 0) }
            }
            WatchEnd::Refused(cancel_reason) => {
                pb::WatchResponse { cancel_reason, ..self.answer(client_id, revision) }
            }
        };
        self.answers.push_back(Answer::Own(pb::WatchResponse { canceled: true, ..answer }));
    }

    /// A response with only the header and the client id.
    fn answer(&self, watch_id: WatchId, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse { header: self.edge.header(revision), watch_id, ..Default::default() }
    }
}

impl<B: MemberApi> Drop for Session<B> {
    fn drop(&mut self) {
        self.edge.metrics.watch_streams.dec();
        self.edge.metrics.watchers.dec_by(i64::try_from(self.watches.len()).unwrap_or(i64::MAX));
    }
}

/// Splits a response into parts of at most `bytes_max`, but never an event. All parts but the last
/// are marked as fragments.
fn split(mut answer: pb::WatchResponse, bytes_max: usize, parts: &mut VecDeque<pb::WatchResponse>) {
    let events = std::mem::take(&mut answer.events);
    let bare = answer;
    // The field `fragment` takes two bytes.
    let bare_bytes = bare.encoded_len() + 2;
    let mut part = pb::WatchResponse { fragment: true, ..bare.clone() };
    let mut part_bytes = bare_bytes;
    for event in events {
        let event_bytes = field_bytes(&event);
        if part_bytes + event_bytes > bytes_max && !part.events.is_empty() {
            let full = std::mem::replace(&mut part, pb::WatchResponse { fragment: true, ..bare.clone() });
            parts.push_back(full);
            part_bytes = bare_bytes;
        }
        part_bytes += event_bytes;
        part.events.push(event);
    }
    part.fragment = false;
    parts.push_back(part);
}

/// The length of an event within a response, with its tag and length prefix.
fn field_bytes(event: &mvccpb::Event) -> usize {
    let length = event.encoded_len();
    1 + encoded_len_varint(length as u64) + length
}

/// A status as Go prints it, which clients compare.
fn go_error(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// The range of a watch. An empty key stands for the smallest key.
fn watch_range(key: Bytes, end: Bytes) -> KeyRange {
    KeyRange { key: if key.is_empty() { Bytes::from_static(b"\0") } else { key }, end }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn answer(sizes: &[usize]) -> pb::WatchResponse {
        let event = |(index, size): (usize, &usize)| mvccpb::Event {
            kv: Some(mvccpb::KeyValue {
                mod_revision: index as i64 + 1,
                value: vec![7; *size].into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let header = Some(pb::ResponseHeader { revision: 9, ..Default::default() });
        let events = sizes.iter().enumerate().map(event).collect();
        pb::WatchResponse { header, watch_id: 3, events, ..Default::default() }
    }

    proptest! {
        #[test]
        fn parts_fit_and_together_are_the_whole(sizes in prop::collection::vec(0..400_usize, 1..40), max in 50..900_usize) {
            let whole = answer(&sizes);
            let mut parts = VecDeque::new();
            split(whole.clone(), max, &mut parts);
            for (index, part) in parts.iter().enumerate() {
                prop_assert_eq!(part.fragment, index + 1 < parts.len());
                prop_assert!(part.encoded_len() <= max || part.events.len() == 1, "{} > {}", part.encoded_len(), max);
                prop_assert_eq!((&part.header, part.watch_id), (&whole.header, 3));
                prop_assert!(!part.events.is_empty());
            }
            let events: Vec<_> = parts.into_iter().flat_map(|part| part.events).collect();
            prop_assert_eq!(events, whole.events);
        }
    }
}
