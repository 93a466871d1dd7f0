//! The journal records all requests and answers, with times from one clock.
//!
//! All clients run on one thread and record events at once, so the records are in the order of the
//! events. Each window's records are taken out at its end, which bounds the memory. Times count
//! from the beginning of the run.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_check::etcd::{LeaseEnd, LeaseRun, OldRead, Renewal};
use synod_check::history::{Client, Operation, OperationId, Recorder};
use synod_check::specification::key_value::{Answer, LeaseId, Request};
use synod_load::Rng;
use synod_test_cluster::{POLL, READY_WAIT_MAX};

use crate::connection::{ANSWER_TIMEOUT, Access, Connection, Login};

/// The state that all clients share, and the user of this client.
#[derive(Clone, Debug)]
pub struct Shared {
    endpoints: Arc<Mutex<Arc<[String]>>>,
    login: Option<Login>,
    pub access: Access,
    journal: Arc<Mutex<Journal>>,
}

impl Shared {
    /// Creates an empty journal.
    pub fn new(endpoints: Vec<String>) -> Self {
        let endpoints = Arc::new(Mutex::new(endpoints.into()));
        Self {
            endpoints,
            login: None,
            access: Access::default(),
            journal: Arc::new(Mutex::new(Journal::new())),
        }
    }

    /// The same journal for a client of one member.
    pub fn only(&self, endpoint: String) -> Self {
        Self { endpoints: Arc::new(Mutex::new([endpoint].into())), ..self.clone() }
    }

    /// The same journal for another user, or for a client without a login.
    pub fn as_user(&self, login: Option<Login>) -> Self {
        Self { login, ..self.clone() }
    }

    /// This client's user.
    pub fn login(&self) -> Option<Login> {
        self.login
    }

    /// The client URLs of the members at present.
    pub fn endpoints(&self) -> Arc<[String]> {
        Arc::clone(&self.endpoints.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Clients use these members from their next connection on.
    pub fn set_endpoints(&self, endpoints: Vec<String>) {
        *self.endpoints.lock().unwrap_or_else(PoisonError::into_inner) = endpoints.into();
    }

    /// Connects to any member.
    pub async fn connect_to_any(&self, rng: &mut Rng) -> anyhow::Result<Connection> {
        let endpoints = self.endpoints();
        self.connect(&endpoints[rng.index(endpoints.len())]).await
    }

    /// Connects to a member as this client's user.
    pub async fn connect(&self, endpoint: &str) -> anyhow::Result<Connection> {
        Connection::open_with(endpoint, self.login, &self.access).await
    }

    /// The same for a member that must serve. On a busy machine one attempt can time out.
    pub async fn connect_with_retries(&self, endpoint: &str) -> anyhow::Result<Connection> {
        let began = Instant::now();
        loop {
            match self.connect(endpoint).await {
                Err(_) if began.elapsed() < READY_WAIT_MAX => tokio::time::sleep(POLL).await,
                connected => return connected,
            }
        }
    }

    /// How long this client waits for an answer.
    pub fn answer_timeout(&self) -> Duration {
        ANSWER_TIMEOUT + self.access.grace
    }

    /// Counts an event for the report.
    pub fn count(&self, what: &'static str) {
        self.journal().add(what, 1);
    }

    /// Locks the journal. Must not be held across an `await`.
    pub fn journal(&self) -> MutexGuard<'_, Journal> {
        // A client that panicked ends the run elsewhere. The records are still consistent.
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The records of one window.
#[derive(Debug, Default)]
pub struct Window {
    /// Linearizable operations on keys.
    pub operations: Vec<Operation<Request, Answer>>,
    /// Reads at a known revision.
    pub old_reads: Vec<OldRead>,
    /// Violations that need no history to be seen.
    pub findings: Vec<String>,
}

#[derive(Debug)]
pub struct Journal {
    epoch: Instant,
    recorder: Recorder<Request, Answer>,
    window: Window,
    leases: BTreeMap<LeaseId, LeaseRun>,
    clients: u64,
    /// How often each thing has happened in the run.
    pub counts: BTreeMap<&'static str, u64>,
    /// The highest revision for which a compaction was requested.
    pub compaction_requested: u64,
    /// The first revision of the window.
    pub base_revision: u64,
    /// The highest revision in any answer.
    pub latest_revision: u64,
    /// Whether a failed request is a violation at present.
    pub forbids_failures: bool,
    /// When the last write succeeded, and the longest pause before it.
    standstill: (Instant, Duration),
    first_term: Option<u64>,
}

impl Journal {
    fn new() -> Self {
        Self {
            epoch: Instant::now(),
            recorder: Recorder::new(),
            window: Window::default(),
            leases: BTreeMap::new(),
            clients: 0,
            counts: BTreeMap::new(),
            compaction_requested: 0,
            base_revision: 1,
            latest_revision: 1,
            forbids_failures: false,
            standstill: (Instant::now(), Duration::ZERO),
            first_term: None,
        }
    }

    pub fn add(&mut self, what: &'static str, count: u64) {
        *self.counts.entry(what).or_default() += count;
    }

    /// Raises a count that is a maximum.
    pub fn raise(&mut self, what: &'static str, count: u64) {
        self.counts.insert(what, count.max(self.total(what)));
    }

    pub fn total(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or_default()
    }

    /// Time since the beginning of the run.
    pub fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    /// A unique id for a client.
    pub fn new_client(&mut self) -> Client {
        self.clients += 1;
        Client(self.clients)
    }

    /// Records that a client sends a request.
    pub fn invoke(&mut self, client: Client, request: Request) -> OperationId {
        let now = self.now();
        self.recorder.invoke(client, now, request).expect("a client has one request at a time")
    }

    /// Records an answer.
    pub fn complete(&mut self, id: OperationId, answer: Answer) {
        let now = self.now();
        if answer.revision > self.latest_revision {
            self.latest_revision = answer.revision;
            self.standstill = (Instant::now(), self.longest_gap());
        }
        self.add("operations answered", 1);
        self.recorder.complete(id, now, answer).expect("an operation ends once");
    }

    /// Starts the measurement of pauses in writes.
    pub fn writes_begin(&mut self) {
        self.standstill = (Instant::now(), Duration::ZERO);
    }

    /// The longest time without a successful write since [`Self::writes_begin`].
    pub fn longest_gap(&self) -> Duration {
        let (since, longest) = self.standstill;
        since.elapsed().max(longest)
    }

    /// Records that an operation was refused and has no effect.
    pub fn refuse(&mut self, id: OperationId) {
        self.add("operations refused", 1);
        self.recorder.refuse(id).expect("an operation ends once");
    }

    /// Records that the outcome of an operation is unknown.
    pub fn abandon(&mut self, id: OperationId) {
        self.add("operations with an unknown outcome", 1);
        self.recorder.abandon(id).expect("an operation ends once");
    }

    /// Records a read at a known revision.
    pub fn old_read(&mut self, read: OldRead) {
        self.add("reads of old revisions", 1);
        self.window.old_reads.push(read);
    }

    /// Records a violation.
    pub fn finding(&mut self, message: String) {
        self.window.findings.push(message);
    }

    /// Records a failure as a violation, if none is allowed at present.
    pub fn failure(&mut self, what: impl Display, how: impl Debug) {
        if self.forbids_failures {
            self.finding(format!(
                "Expected no failure at {:.1?}, but {what} ended with {how:?}.",
                self.now()
            ));
        }
    }

    /// Removes and returns the violations that were recorded.
    pub fn take_findings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.window.findings)
    }

    /// Records that a lease is about to be requested. From then on it may expire at any time.
    pub fn lease_begins(&mut self, lease: LeaseId) {
        let client = self.new_client();
        let expiry = self.invoke(client, Request::Revoke { lease });
        // The expiry is an operation without an answer, and does not count as unknown.
        self.recorder.abandon(expiry).expect("an operation ends once");
        self.leases.insert(lease, LeaseRun { lease, renewals: Vec::new(), end: None });
    }

    /// Records an acknowledged grant or keep-alive that was sent at `sent`.
    pub fn lease_renewed(&mut self, lease: LeaseId, sent: Duration, time_to_live: Duration) {
        if let Some(run) = self.leases.get_mut(&lease) {
            run.renewals.push(Renewal { sent, time_to_live });
        }
    }

    /// Records that a client is about to revoke a lease, so that its end need not be an expiry.
    pub fn lease_revoked(&mut self, lease: LeaseId) {
        let at = self.now();
        if let Some(run) = self.leases.get_mut(&lease).filter(|run| run.end.is_none()) {
            run.end = Some(LeaseEnd { at, revision: None, revoked: true });
        }
    }

    /// Records that a key of a lease was deleted at a revision.
    pub fn lease_gone(&mut self, lease: LeaseId, revision: u64) {
        let now = self.now();
        if let Some(run) = self.leases.get_mut(&lease) {
            let end = run.end.get_or_insert(LeaseEnd { at: now, revision: None, revoked: false });
            if end.revision.is_none() {
                end.revision = Some(revision);
                end.at = now;
            }
        }
    }

    /// Removes and returns the leases whose keys were deleted up to a revision.
    pub fn take_ended_leases(&mut self, until: u64) -> Vec<LeaseRun> {
        let gone = |run: &LeaseRun| run.end.and_then(|end| end.revision).is_some_and(|at| at <= until);
        let (ended, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.leases).into_values().partition(gone);
        self.leases = rest.into_iter().map(|run| (run.lease, run)).collect();
        ended
    }

    /// Goes back to a revision, since later ones were lost with the majority or by a restore.
    /// Earlier leases are not judged from then on.
    pub fn rewind(&mut self, revision: u64) {
        self.latest_revision = revision;
        self.leases.clear();
    }

    /// Records the term of an answer, which shows how many elections there were.
    pub fn saw_term(&mut self, term: u64) {
        let first = *self.first_term.get_or_insert(term);
        self.raise("terms passed", term.saturating_sub(first));
    }

    /// Removes and returns the window's records. No operation may be in flight.
    pub fn take_window(&mut self) -> Window {
        let history = std::mem::take(&mut self.recorder).finish();
        let mut window = std::mem::take(&mut self.window);
        window.operations = history.operations().to_vec();
        window
    }
}
