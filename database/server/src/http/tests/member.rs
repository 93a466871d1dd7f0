//! A member that responds when the test says so, and records its requests.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use synod_database::auth::Caller;
use synod_storage::kv::{MemoryKv, MemorySnapshot};
use synod_storage::mvcc::{
    Event, EventKind, Events, KeyRange, KeyValue, LeaseId, Operation, Outcome, PutRequest, PutResponse,
    RangeRequest, RangeResponse, Revision, Store, TxnRequest, TxnResponse, View,
};
use tokio::sync::{mpsc, oneshot};

use crate::member_api::{
    Applied, Consistency, Credentials, HashKv, Identity, LeaseTimeToLive, Member, MemberApi,
    MembershipAction, Need, Pieces, Position, RangeView, Read, RequestError, STREAM_OUTPUTS_MAX,
    SnapshotFormat, Status, WatchControl, WatchControls, WatchId, WatchOutput, WatchStream,
};

#[derive(Default)]
pub struct Scripted {
    /// Requests without a response, in order.
    pub asked: Mutex<VecDeque<oneshot::Sender<()>>>,
    /// From now on it responds at once.
    pub is_prompt: AtomicBool,
    /// Whether calls wait for their user.
    pub is_guarded: AtomicBool,
    pub is_learner: AtomicBool,
    /// It has not joined its cluster yet.
    pub is_starting: AtomicBool,
    /// Watch streams in the order in which they were opened.
    pub watches: Mutex<Vec<Watches>>,
    /// Snapshots in the order of their requests.
    pub copies: Mutex<Vec<mpsc::Sender<Result<Bytes, RequestError>>>>,
    holders: AtomicI32,
}

/// A watch stream.
pub struct Watches {
    /// Unhandled controls, and the number of outputs that the connection has taken.
    asked: Arc<Mutex<(VecDeque<WatchControl>, u32)>>,
    outputs: mpsc::UnboundedSender<WatchOutput>,
    pub created: Vec<WatchId>,
    /// Events that were sent.
    pub told: u32,
}

impl Watches {
    /// Handles the controls.
    pub fn serve(&mut self) {
        let controls = std::mem::take(&mut self.asked.lock().unwrap().0);
        for control in controls {
            let output = match control {
                WatchControl::Create(create) => {
                    self.created.push(create.id);
                    WatchOutput::Created { id: create.id, revision: 1 }
                }
                WatchControl::Cancel(_) | WatchControl::Progress(_) => continue,
            };
            // The connection may have closed the stream.
            let _ = self.outputs.send(output);
        }
    }

    /// Sends an event to the first watch, if there is one and the stream has room.
    pub fn tell(&mut self, value_bytes: usize) {
        let has_room = self.told - self.taken() < STREAM_OUTPUTS_MAX && !self.is_closed();
        let Some(id) = self.created.first().filter(|_| has_room) else { return };
        self.told += 1;
        let kv = KeyValue { key: "k".into(), value: vec![7; value_bytes].into(), ..KeyValue::default() };
        let events = [Event { kind: EventKind::Put, kv, prev_kv: None }].into();
        let _ = self.outputs.send(WatchOutput::Events { id: *id, revision: self.told.into(), events });
    }

    /// Events that the connection has taken.
    pub fn taken(&self) -> u32 {
        self.asked.lock().unwrap().1
    }

    /// Whether the connection has closed the stream.
    pub fn is_closed(&self) -> bool {
        Arc::strong_count(&self.asked) == 1
    }
}

struct Controls(Arc<Mutex<(VecDeque<WatchControl>, u32)>>);

impl WatchControls for Controls {
    fn ask(&mut self, control: WatchControl) -> bool {
        self.0.lock().unwrap().0.push_back(control);
        true
    }

    fn taken(&mut self) {
        self.0.lock().unwrap().1 += 1;
    }
}

impl Scripted {
    /// Whether a connection has called `hold` without `release`.
    pub fn is_held(&self) -> bool {
        self.holders.load(Ordering::Relaxed) != 0
    }

    async fn answer(&self) -> Result<(), RequestError> {
        if self.is_prompt.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (answer, answered) = oneshot::channel();
        self.asked.lock().unwrap().push_back(answer);
        answered.await.map_err(|_| RequestError::Stopped)
    }
}

/// A store with more data than fits into one piece of a response.
fn store() -> Arc<View<MemorySnapshot>> {
    static STORE: OnceLock<Arc<View<MemorySnapshot>>> = OnceLock::new();
    let filled = || {
        let mut store = Store::open(MemoryKv::new()).expect("an empty engine opens");
        for index in 1..=10_u64 {
            let key = format!("k{index}").into();
            let put = PutRequest { key, value: vec![7; 100_000].into(), ..PutRequest::default() };
            store.apply(index, &Operation::Put(put), Events::Skip).expect("a put");
        }
        store.flush().expect("it is in memory");
        Arc::new(store.view())
    };
    Arc::clone(STORE.get_or_init(filled))
}

impl MemberApi for Scripted {
    fn identity(&self) -> Identity {
        Identity { cluster_id: 1, member_id: 1 }
    }

    fn position(&self) -> Position {
        Position {
            revision: 1,
            term: 1,
            leader: Some(1),
            is_learner: self.is_learner.load(Ordering::Relaxed),
        }
    }

    fn has_joined(&self) -> bool {
        !self.is_starting.load(Ordering::Relaxed)
    }

    async fn wait_to_join(&self) {
        let _ = self.answer().await;
    }

    fn is_guarded(&self) -> bool {
        self.is_guarded.load(Ordering::Relaxed)
    }

    async fn identify(&self, _credentials: Credentials, _need: Need) -> Result<Caller, RequestError> {
        self.answer().await.map(|()| Caller::Nobody)
    }

    fn hold(&self) {
        self.holders.fetch_add(1, Ordering::Relaxed);
    }

    fn release(&self) {
        self.holders.fetch_sub(1, Ordering::Relaxed);
    }

    async fn propose(&self, _operation: Operation) -> Result<Applied, RequestError> {
        self.answer().await?;
        Ok(Applied { revision: 1, outcome: Outcome::Put(PutResponse::default()) })
    }

    async fn range(
        &self,
        request: RangeRequest,
        _consistency: Consistency,
    ) -> Result<Read<RangeResponse>, RequestError> {
        Ok(Read { revision: 1, response: store().range(&request)? })
    }

    async fn range_view(
        &self,
        _range: &KeyRange,
        _consistency: Consistency,
    ) -> Result<Box<dyn RangeView>, RequestError> {
        Ok(Box::new(store()))
    }

    async fn read_txn(
        &self,
        _request: TxnRequest,
        _consistency: Consistency,
    ) -> Result<Read<TxnResponse>, RequestError> {
        Err(RequestError::Unsupported("a transaction"))
    }

    async fn compaction_finished(&self, _revision: Revision) -> Result<(), RequestError> {
        Ok(())
    }

    fn watch_stream(&self) -> WatchStream {
        let (sender, outputs) = mpsc::unbounded_channel();
        let asked = Arc::default();
        let controls = Box::new(Controls(Arc::clone(&asked)));
        let watches = Watches { asked, outputs: sender, created: Vec::new(), told: 0 };
        self.watches.lock().unwrap().push(watches);
        WatchStream { controls, outputs }
    }

    async fn lease_keep_alive(&self, _id: LeaseId) -> Result<Option<i64>, RequestError> {
        self.answer().await?;
        Ok(Some(5))
    }

    async fn lease_time_to_live(
        &self,
        _id: LeaseId,
        _keys: bool,
    ) -> Result<Option<LeaseTimeToLive>, RequestError> {
        Ok(None)
    }

    async fn leases(&self) -> Result<Vec<LeaseId>, RequestError> {
        Ok(Vec::new())
    }

    async fn members(&self, _consistency: Consistency) -> Result<Vec<Member>, RequestError> {
        Ok(Vec::new())
    }

    async fn change_members(&self, _action: MembershipAction) -> Result<Vec<Member>, RequestError> {
        self.answer().await?;
        Ok(Vec::new())
    }

    async fn status(&self) -> Result<Status, RequestError> {
        Ok(Status::default())
    }

    async fn hash(&self) -> Result<Read<u32>, RequestError> {
        Ok(Read { revision: 1, response: 0 })
    }

    async fn hash_kv(&self, _revision: Revision) -> Result<HashKv, RequestError> {
        Ok(HashKv::default())
    }

    fn snapshot(&self, _format: SnapshotFormat) -> Result<Pieces, RequestError> {
        let (sender, pieces) = mpsc::channel(1);
        self.copies.lock().unwrap().push(sender);
        Ok(pieces)
    }
}
