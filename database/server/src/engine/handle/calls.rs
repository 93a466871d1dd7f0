//! Follows a client's request to its end, for the metrics, the log, the list of slow requests, and
//! a *recording* of the member's steps if one is under way.
//!
//! A request that is neither slow nor recorded costs two or three readings of the clock, a
//! reference to its key and a few atomic additions. A serializable read of one key costs not even
//! that, and is not measured.

use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use synod_datadir::StoreView;
use synod_machine::RequestId;
use synod_storage::mvcc::{
    KeyRange, Operation, Outcome, RangeCursor, RangePage, RangeRequest, RangeTotal, RequestOp, Revision,
    StoreError, TxnRequest,
};

use futures_util::future::BoxFuture;

use super::repair_wait::RepairWait;
use crate::accounting::Account;
use crate::engine::inspect::{SlowRequest, Stage, Words, counted};
use crate::engine::state::Shared;
use crate::member_api::{Applied, Consistency, RangeView, RequestError};
use crate::metrics::RequestType;
use crate::text::shorten;

/// The characters of a key that the list of slow requests shows.
const KEY_CHARACTERS_MAX: usize = 128;
/// The outcome of a request that has succeeded.
const ANSWERED: &str = "answered";

/// A request in progress. If it is dropped before its end, its client has abandoned it. `S` is a
/// reference to the member's state, or an `Arc` for a range that is read in pieces.
pub struct Call<S: Deref<Target = Shared>> {
    shared: S,
    request: RequestType,
    /// The first key of the request; empty if it has none.
    key: Bytes,
    /// `None` if the request is not measured, or has ended.
    began: Option<Instant>,
    progress: Progress,
    /// Its id in the recording; `None` if it is not recorded, or has ended.
    recorded: Option<u64>,
    account: Option<Arc<Account>>,
}

/// How far a request has come. If it is slow, this decides which stages its time is divided into.
#[derive(Clone, Copy)]
enum Progress {
    /// The request is a change. Its id is known once the core has answered.
    Change(Option<RequestId>),
    /// A linearizable read waits for its read index.
    Confirming,
    /// The store is being read, since this time.
    Reading { since: Instant },
}

impl<S: Deref<Target = Shared>> Call<S> {
    /// A call that notes nothing, for a request of the member itself. Reads begin with it too.
    pub fn ignored(shared: S) -> Self {
        Call {
            shared,
            request: RequestType::Range,
            key: Bytes::new(),
            began: None,
            progress: Progress::Change(None),
            recorded: None,
            account: None,
        }
    }

    /// Names the client, for the log.
    pub fn of(mut self, account: Option<Arc<Account>>) -> Self {
        self.account = account;
        self
    }

    pub fn change(shared: S, operation: &Operation) -> Self {
        let (request, key) = match operation {
            Operation::Put(put) => (RequestType::Put, put.key.clone()),
            Operation::Delete(delete) => (RequestType::DeleteRange, delete.range.key.clone()),
            Operation::Txn(txn) => (RequestType::Txn, first_key(txn)),
            Operation::Compact { .. } => (RequestType::Compaction, Bytes::new()),
            Operation::LeaseGrant { .. } => (RequestType::LeaseGrant, Bytes::new()),
            Operation::LeaseRevoke { .. } => (RequestType::LeaseRevoke, Bytes::new()),
        };
        let recorded = shared.recorder.request(kind(request), &|words| words.operation(operation));
        let began = Some(Instant::now());
        let progress = Progress::Change(None);
        Call { shared, request, key, began, progress, recorded, account: None }
    }

    pub fn range(shared: S, range: &KeyRange, consistency: Consistency) -> Self {
        let mut call = Call::ignored(shared);
        call.recorded = call.shared.recorder.request("range", &|_| Words::range(range));
        if consistency == Consistency::Linearizable || !range.is_single() {
            call.begin_read(RequestType::Range, range.key.clone(), consistency);
        }
        call
    }

    pub fn read_txn(shared: S, txn: &TxnRequest, consistency: Consistency) -> Self {
        let mut call = Call::ignored(shared);
        call.recorded = call.shared.recorder.request("txn", &|words| words.txn(txn));
        call.begin_read(RequestType::ReadonlyTxn, first_key(txn), consistency);
        call
    }

    /// Makes this a read that is measured from now on.
    fn begin_read(&mut self, request: RequestType, key: Bytes, consistency: Consistency) {
        let began = Instant::now();
        self.request = request;
        self.key = key;
        self.began = Some(began);
        self.progress = match consistency {
            Consistency::Linearizable => Progress::Confirming,
            Consistency::Serializable => Progress::Reading { since: began },
        };
    }

    /// Notes the id under which the core has answered a change.
    pub fn answered_as(&mut self, id: RequestId) {
        self.progress = Progress::Change(Some(id));
    }

    /// Notes that a read has its view of the store.
    pub fn has_view(&mut self) {
        if let Progress::Confirming = self.progress {
            self.progress = Progress::Reading { since: Instant::now() };
        }
    }

    pub fn end_change(&mut self, result: &Result<Applied, RequestError>) {
        match result {
            Ok(Applied { revision, outcome }) => {
                let keys =
                    if let Outcome::Delete(delete) = outcome { Some(delete.deleted as u64) } else { None };
                self.end(ANSWERED, keys, &|| match outcome {
                    Outcome::Txn(txn) if !txn.succeeded => {
                        format!("a comparison failed, revision {revision}")
                    }
                    _ => format!("ok, revision {revision}"),
                });
            }
            Err(error) => self.end("failed", None, &|| error.to_string()),
        }
    }

    /// Ends a read. `result` has the revision, and the number of keys if it is known.
    pub fn end_read(&mut self, result: Result<(Revision, Option<u64>), &RequestError>) {
        match result {
            Ok((revision, keys)) => self.end(ANSWERED, keys, &|| {
                format!("{}, revision {revision}", keys.map_or("ok".to_owned(), |keys| counted(keys, "key")))
            }),
            Err(error) => self.end("failed", None, &|| error.to_string()),
        }
    }

    /// Ends the request; further calls do nothing. `keys` is the number of keys that it has read or
    /// deleted, if known. `text` describes the result, and is called only for a recording or the
    /// log.
    fn end(&mut self, outcome: &'static str, keys: Option<u64>, text: &dyn Fn() -> String) {
        if let Some(id) = self.recorded.take() {
            self.shared.recorder.answer(id, outcome, text());
        }
        let Some(began) = self.began.take() else { return };
        let ended = Instant::now();
        let durations = &self.shared.metrics.request_durations;
        durations.observe(self.request, outcome == ANSWERED, ended - began);
        if let (RequestType::Range, Progress::Reading { since }) = (self.request, self.progress) {
            durations.observe_range(outcome == ANSWERED, ended - since);
        }
        if let Some(account) = &self.account
            && let Some(skipped) = account.admit_slow(ended - began, ended)
        {
            let (user, address) = account.client();
            self.as_slow(began, ended, outcome, keys).log(user, address, &text(), skipped);
        }
        if self.shared.inspection.slow.admits(ended - began, ended) {
            self.shared.inspection.slow.add(self.as_slow(began, ended, outcome, keys));
        }
    }

    #[cold]
    fn as_slow(
        &self,
        began: Instant,
        ended: Instant,
        outcome: &'static str,
        keys: Option<u64>,
    ) -> SlowRequest {
        let inspection = &self.shared.inspection;
        let stages = match self.progress {
            Progress::Change(id) => inspection.timeline.of_change(began, ended, id.map(|id| id.0)),
            Progress::Confirming => inspection.timeline.of_read(began, ended),
            Progress::Reading { since } => {
                let mut stages = inspection.timeline.of_read(began, since);
                if ended > since {
                    stages.push((Stage::Read, ended - since));
                }
                stages
            }
        };
        let kind = kind(self.request);
        let key = shorten(&self.key, KEY_CHARACTERS_MAX);
        SlowRequest { kind, key, ended, took: ended - began, outcome, keys, stages }
    }
}

impl<S: Deref<Target = Shared>> Drop for Call<S> {
    fn drop(&mut self) {
        if self.began.is_some() || self.recorded.is_some() {
            self.end("abandoned", None, &String::new);
        }
    }
}

/// The request for a range that is read in pages.
pub struct PagedCall {
    call: Call<Arc<Shared>>,
    /// The number of keys in the pages so far.
    keys: u64,
}

impl PagedCall {
    pub fn new(call: Call<Arc<Shared>>) -> PagedCall {
        PagedCall { call, keys: 0 }
    }

    /// Counts the keys of a page. An error or the last page ends the request.
    pub fn count_page(
        &mut self,
        revision: Revision,
        request: &RangeRequest,
        page: Result<&RangePage, &RequestError>,
    ) {
        match page {
            Ok(page) => {
                self.keys += page.kvs.len() as u64;
                if page.next.is_none() {
                    let keys = if request.count_only { None } else { Some(self.keys) };
                    self.call.end_read(Ok((revision, keys)));
                }
            }
            Err(error) => self.call.end_read(Err(error)),
        }
    }
}

/// The name of a request in the list of slow requests and in a recording.
fn kind(request: RequestType) -> &'static str {
    match request {
        RequestType::Put => "put",
        RequestType::DeleteRange => "delete",
        RequestType::Txn | RequestType::ReadonlyTxn => "txn",
        RequestType::Range => "range",
        RequestType::Compaction => "compact",
        RequestType::LeaseGrant => "lease grant",
        RequestType::LeaseRevoke => "lease revoke",
    }
}

/// The key of a transaction's first comparison or, without any, of its first operation.
fn first_key(txn: &TxnRequest) -> Bytes {
    if let Some(compare) = txn.compare.first() {
        return compare.range.key.clone();
    }
    match txn.success.iter().chain(&txn.failure).next() {
        Some(RequestOp::Range(range)) => range.range.key.clone(),
        Some(RequestOp::Put(put)) => put.key.clone(),
        Some(RequestOp::Delete(delete)) => delete.range.key.clone(),
        Some(RequestOp::Txn(txn)) => first_key(txn),
        None => Bytes::new(),
    }
}

/// A view for a range that is read in pieces. The request ends when all keys were read once, so a
/// client that is slow to receive them does not make it slow.
pub struct MeasuredRange {
    view: Arc<StoreView>,
    shared: Arc<Shared>,
    call: Mutex<PagedCall>,
}

impl MeasuredRange {
    pub fn new(view: Arc<StoreView>, call: Call<Arc<Shared>>, shared: Arc<Shared>) -> MeasuredRange {
        MeasuredRange { view, shared, call: Mutex::new(PagedCall::new(call)) }
    }

    /// Reads the view. If that meets damage, it waits for the repair, and reads the same revision
    /// in a newer view, as long as that has the keys and the revision.
    async fn read<T>(
        &self,
        request: &RangeRequest,
        read: impl Fn(&StoreView, &RangeRequest) -> Result<T, StoreError>,
    ) -> Result<T, RequestError> {
        let mut result = read(&self.view, request).map_err(Into::into);
        let mut wait = RepairWait::default();
        while wait.repeats(&self.shared, result.as_ref().err()).await {
            let revision = if request.revision > 0 { request.revision } else { self.view.revision() };
            let held = self.shared.held_view()?;
            if !held.holds(&request.range) || held.view.compacted() > revision {
                break;
            }
            result = read(&held.view, &RangeRequest { revision, ..request.clone() }).map_err(Into::into);
        }
        result
    }
}

impl RangeView for MeasuredRange {
    fn revision(&self) -> Revision {
        RangeView::revision(&self.view)
    }

    fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError> {
        RangeView::range_total(&self.view, request)
    }

    fn range_piece(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError> {
        RangeView::range_piece(&self.view, request, cursor, bytes_max)
    }

    fn fetch_total<'f>(
        &'f self,
        request: &'f RangeRequest,
    ) -> BoxFuture<'f, Result<RangeTotal, RequestError>> {
        Box::pin(self.read(request, StoreView::range_total))
    }

    fn fetch_piece<'f>(
        &'f self,
        request: &'f RangeRequest,
        cursor: &'f RangeCursor,
        bytes_max: usize,
    ) -> BoxFuture<'f, Result<RangePage, RequestError>> {
        Box::pin(async move {
            let page = self.read(request, |view, request| view.range_page(request, cursor, bytes_max)).await;
            let mut call = self.call.lock().unwrap_or_else(PoisonError::into_inner);
            call.count_page(self.revision(), request, page.as_ref());
            page
        })
    }
}
