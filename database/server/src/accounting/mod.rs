//! Records which clients cause the load, which are refused, and which have changed what.
//!
//! Each connection has an [`Account`], and each of its calls an [`Entry`]. When a call ends, it is
//! counted for `synod top` (`traffic`), logged if it was refused (`refusals`), and appended to the
//! audit log if it was a change (`audit`). A member knows only the calls of its own clients.
//!
//! An entry lives as long as the work for its call, and not as long as its stream. So a client
//! cannot hide a change by cancelling the call.

mod accesses;
mod audit;
mod client;
mod refusals;
mod sample;
mod throttle;
mod traffic;

use std::error::Error as _;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::Value;
use synod_api::RpcMethod;
use synod_api::etcdserverpb::AuthenticateRequest;
use synod_api::etcdserverpb::request_op::Request;
use tonic::{Code, Status};

use self::accesses::Response;
pub use self::accesses::prefix_of;
pub use self::audit::AuditLog;
use self::client::Client;
pub use self::refusals::Refusals;
pub use self::sample::{Amount, KEY_BYTES_MAX, Sample};
pub use self::throttle::Throttle;
pub use self::traffic::RESPONSE_ROWS_MAX;
use self::traffic::Traffic;
use crate::proto::load::{Kind, TrafficRequest, TrafficResponse};
use crate::text::shorten;

/// The most characters of a key, a name or a reason in a line of the log.
const CHARACTERS_MAX: usize = 256;
/// The default times above which a request, or the applying of a batch of entries, is logged as
/// slow. They are etcd's.
const SLOW_REQUEST: Duration = Duration::from_millis(300);
const SLOW_APPLY: Duration = Duration::from_millis(100);
/// The most accesses of one call that are counted by key. An *access* is one read, put or deletion.
/// They are added under a lock that all calls need.
const ACCESSES_MAX: usize = 256;

/// What the accounts of a member share.
pub struct Accounts {
    traffic: Mutex<Traffic>,
    refusals: Refusals,
    /// Limits the lines about slow requests in the log.
    slow_lines: Mutex<Throttle>,
    slow_request: Duration,
    pub slow_apply: Duration,
    audit: Option<Arc<dyn AuditLog>>,
}

impl Accounts {
    /// Requests and batches of entries that take longer than these times are logged.
    pub fn new(
        slow_request: Option<Duration>,
        slow_apply: Option<Duration>,
        audit: Option<Arc<dyn AuditLog>>,
    ) -> Accounts {
        Accounts {
            traffic: Mutex::new(Traffic::new(Instant::now())),
            refusals: Refusals::with_overflow(),
            slow_lines: Mutex::default(),
            slow_request: slow_request.unwrap_or(SLOW_REQUEST),
            slow_apply: slow_apply.unwrap_or(SLOW_APPLY),
            audit,
        }
    }

    /// The account for a connection from this address, without a user.
    pub fn open(self: &Arc<Self>, address: IpAddr) -> Account {
        Account { accounts: Arc::clone(self), client: Client::at(address) }
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The record of one client's calls at a member.
pub struct Account {
    accounts: Arc<Accounts>,
    client: Client,
}

impl Account {
    /// The account of a user at the same address.
    pub(crate) fn of_user(&self, name: &str) -> Account {
        Account { accounts: Arc::clone(&self.accounts), client: self.client.with_user(name) }
    }

    /// The entry for a call that begins, with its encoded request.
    pub(crate) fn begin(self: Arc<Self>, method: RpcMethod, request: &Bytes) -> Entry {
        Entry {
            account: self,
            method,
            request: request.clone(),
            began: Instant::now(),
            is_timed: true,
            bytes_out: 0,
            outcome: Outcome::Unknown,
        }
    }

    /// Counts the events that were sent to a watch of keys with this prefix.
    pub(crate) fn count_events(&self, prefix: &[u8], events: usize, bytes: usize) {
        let amount = Amount::new(events as u64, 0, bytes);
        let now = Instant::now();
        self.accounts.traffic().step(now).add(Kind::Events, prefix, &self.client, amount);
    }

    /// Counts and logs a call that has failed before its service got it.
    pub(crate) fn reject(&self, method: RpcMethod, status: &Status) {
        let amount = Amount::new(1, 0, 0);
        self.accounts.traffic().step(Instant::now()).add(Kind::Requests, &[], &self.client, amount);
        if is_refusal(status.code()) {
            self.log_refusal(method, None, status.message());
        }
    }

    /// Logs a refused request, unless `Refusals` leaves it out as a repetition or as one too many.
    /// `key` is the first key that the request names.
    pub(crate) fn log_refusal(&self, method: RpcMethod, key: Option<&[u8]>, why: &str) {
        let (_, method) = method.names();
        let why = shorten(why.as_bytes(), CHARACTERS_MAX);
        let note = self.accounts.refusals.note(&self.client, &format!("{method} {why}"), Instant::now());
        if let Some(repeated) = note {
            let key = key.map(|key| shorten(key, CHARACTERS_MAX));
            let user = self.client.user.as_deref();
            let address = self.client.address;
            tracing::warn!(method, key, user, %address, why, repeated, "refused a request");
        }
    }

    /// Decides whether a request that took this long is logged as slow. If so, returns the number
    /// of slow requests that were left out before it.
    pub(crate) fn admit_slow(&self, took: Duration, now: Instant) -> Option<u64> {
        if took <= self.accounts.slow_request {
            return None;
        }
        self.accounts.slow_lines.lock().unwrap_or_else(PoisonError::into_inner).admit(now)
    }

    /// The client's user, if one is known, and its address.
    pub(crate) fn client(&self) -> (Option<&str>, IpAddr) {
        (self.client.user.as_deref(), self.client.address)
    }

    /// Fails if a request is a change that must not be made now, because it could not be logged.
    pub(crate) fn check_audit(&self, method: RpcMethod, request: &Bytes) -> Result<(), Status> {
        if let Some(refusal) = self.audit_refusal()
            && !audit::is_cure(method)
            && audit::is_change(method, request)
        {
            return Err(Status::unavailable(refusal));
        }
        Ok(())
    }

    /// Why the member takes no changes, if its audit log is the reason.
    pub(crate) fn audit_refusal(&self) -> Option<String> {
        let log = self.accounts.audit.as_ref()?;
        if !log.is_required() {
            return None;
        }
        self.audit_trouble().map(|trouble| format!("synod: this member {trouble}"))
    }

    /// Words that follow "this member", if the lines of its audit log are not being written.
    pub(crate) fn audit_trouble(&self) -> Option<&'static str> {
        let log = self.accounts.audit.as_ref()?;
        if !log.is_behind() {
            None
        } else if log.is_required() {
            Some("takes no changes, because it cannot write its audit log")
        } else {
            Some("cannot write its audit log")
        }
    }

    /// The traffic of all clients of the member.
    pub(crate) fn report(&self, request: &TrafficRequest) -> TrafficResponse {
        // Every request needs the lock, so the work is done on a copy.
        let traffic = self.accounts.traffic().clone();
        traffic.report(request, Instant::now())
    }
}

/// A call in progress. It is recorded when it is dropped.
pub struct Entry {
    account: Arc<Account>,
    method: RpcMethod,
    request: Bytes,
    began: Instant,
    /// Whether its duration says something about the member, and not about the client.
    is_timed: bool,
    /// The bytes that were sent so far, for a call that does not end with one encoded response.
    pub bytes_out: usize,
    outcome: Outcome,
}

enum Outcome {
    /// The client has left, or the member has stopped.
    Unknown,
    /// The call has succeeded. It has its encoded response, unless only the size is known.
    Answered(Option<Bytes>),
    /// The code and the text of its error.
    Failed(Code, String),
}

impl Outcome {
    fn failed(status: &Status) -> Outcome {
        // Locks and elections give their clients the code Unknown for most errors. The status with
        // the real code is then the source of that one.
        let original = status.source().and_then(|source| source.downcast_ref::<Status>()).unwrap_or(status);
        Outcome::Failed(original.code(), status.message().to_owned())
    }

    /// Whether the call has certainly had no effect.
    fn is_void(&self) -> bool {
        use Code::*;
        let uncertain = [Unavailable, DeadlineExceeded, Cancelled, Unknown, Internal];
        matches!(self, Outcome::Failed(code, _) if !uncertain.contains(code))
    }
}

impl Entry {
    /// Marks a call that takes as long as its client likes.
    pub fn untimed(mut self) -> Entry {
        self.is_timed = false;
        self
    }

    /// Ends a call with its encoded response or its error. That drops the entry, which records it.
    pub fn end(mut self, response: Result<&Bytes, &Status>) {
        self.outcome = match response {
            Ok(response) => Outcome::Answered(Some(response.clone())),
            Err(status) => Outcome::failed(status),
        };
    }

    /// Ends a read, of whose response only the size is at hand.
    pub fn end_sized(mut self, bytes: Result<usize, &Status>) {
        self.outcome = match bytes {
            Ok(bytes) => {
                self.bytes_out += bytes;
                Outcome::Answered(None)
            }
            Err(status) => Outcome::failed(status),
        };
    }

    /// Adds the call to the member's traffic: one row for the request, and rows for its keys.
    fn count(&self) {
        let Account { accounts, client } = &*self.account;
        let now = Instant::now();
        let (response, bytes_out) = match &self.outcome {
            Outcome::Answered(Some(response)) => (Response::Encoded(response), response.len()),
            _ => (Response::Sized(self.bytes_out), self.bytes_out),
        };
        // Only a call that has certainly had no effect is counted without its keys. One that times
        // out is load too, and most likely the cause of the load.
        let request =
            if self.outcome.is_void() { None } else { accesses::decode(self.method, &self.request) };
        let rows = request.as_ref().map(|request| rows_of(request, response)).unwrap_or_default();
        let mut whole = Amount::new(1, self.request.len(), bytes_out);
        whole.slowest_seconds = if self.is_timed { (now - self.began).as_secs_f32() } else { 0.0 };

        let mut traffic = accounts.traffic();
        let step = traffic.step(now);
        step.add(Kind::Requests, &[], client, whole);
        for KeyRow { kind, key, amount } in rows {
            step.add(kind, key, client, amount);
        }
    }

    /// Logs the call as refused, with the first key of its request.
    fn log_refusal(&self, why: &str) {
        let request = accesses::decode(self.method, &self.request);
        let mut key = None;
        if let Some(request) = &request {
            accesses::visit(request, Response::Unknown, &mut |access| key = key.or(Some(&access.key[..])));
        }

        // A refused login is logged under the name that it has tried.
        let user = if self.method == RpcMethod::Authenticate
            && let Some(login) = accesses::decoded::<AuthenticateRequest>(Some(&self.request))
            && !login.name.is_empty()
        {
            Some(self.account.of_user(&login.name))
        } else {
            None
        };
        user.as_ref().unwrap_or(&self.account).log_refusal(self.method, key, why);
    }

    /// Appends a line to the audit log, if the call has or may have changed something.
    fn audit(&self, log: &dyn AuditLog) {
        let (result, response) = match &self.outcome {
            Outcome::Answered(response) => ("ok", response.as_ref()),
            outcome if outcome.is_void() => return,
            _ => ("unknown", None),
        };
        let Some(details) = audit::describe(self.method, &self.request, response) else { return };
        let (user, address) = self.account.client();
        let user = Value::from(user);
        let (service, method) = self.method.names();
        // The line names the service without its package.
        let service = service.rsplit('.').next().unwrap_or(service);
        log.append(&format!(
            r#""user":{user},"address":"{address}","method":"{service}/{method}","result":"{result}",{details}"#
        ));
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        // The calls that ask for the load are not counted, or `synod top` would show mostly itself.
        if !matches!(self.method, RpcMethod::LoadTraffic | RpcMethod::LoadSizes) {
            self.count();
        }
        // Some refused logins have the code Unknown, as in etcd.
        if let Outcome::Failed(code, why) = &self.outcome
            && (is_refusal(*code) || (self.method == RpcMethod::Authenticate && *code == Code::Unknown))
        {
            self.log_refusal(why);
        }
        if let Some(log) = &self.account.accounts.audit {
            self.audit(log.as_ref());
        }
    }
}

/// What a call adds to the traffic of one prefix.
struct KeyRow<'r> {
    kind: Kind,
    key: &'r [u8],
    amount: Amount,
}

/// A row for each of the first [`ACCESSES_MAX`] accesses. The further ones share one row for each
/// kind, with the empty prefix.
fn rows_of<'r>(request: &'r Request, response: Response<'_>) -> Vec<KeyRow<'r>> {
    let mut rows: Vec<KeyRow<'r>> = Vec::new();
    accesses::visit(request, response, &mut |access| {
        let count = if access.kind == Kind::Deletions { access.deleted.unwrap_or(0) } else { 1 };
        let amount = Amount::new(count.unsigned_abs(), access.bytes_in, access.bytes_out);
        let key = if rows.len() < ACCESSES_MAX { prefix_of(access.key, access.end) } else { &[] };
        // The rows after the first `ACCESSES_MAX` are the shared ones.
        match rows.iter_mut().skip(ACCESSES_MAX).find(|row| row.kind == access.kind) {
            Some(rest) => rest.amount.add(&amount),
            None => rows.push(KeyRow { kind: access.kind, key, amount }),
        }
    });
    rows
}

/// Whether a client or its operator has to do something about an error. Compacted revisions and
/// ended leases are part of normal work, and a member logs its own troubles.
fn is_refusal(code: Code) -> bool {
    use Code::*;
    let refusals =
        [InvalidArgument, Unauthenticated, PermissionDenied, ResourceExhausted, FailedPrecondition];
    refusals.contains(&code)
}
