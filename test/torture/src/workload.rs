//! Clients that read and write a few keys, and conflict with each other.

use synod_api::etcdserverpb as wire;
use synod_check::etcd::{OldRead, OldReadAnswer};
use synod_check::history::{Client, OperationId};
use synod_check::specification::key_value::{Answer, Request, Span};
use synod_load::convert::{self, pairs, range, signed, unsigned};
use synod_load::{Call, Generator, Keys, Rng};
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::connection::Connection;
use crate::journal::Shared;
use crate::stop_flag::StopFlag;

/// The share of reads among the requests, in percent.
const READS_PERCENT: u64 = 37;
/// The longest pause between two operations, in milliseconds.
const THINK_MAX_MS: u64 = 24;
/// The number of keys with large values.
const LARGE_KEYS: u64 = 64;
/// The sizes of large values, in bytes.
const LARGE_SIZES: [usize; 4] = [10_000, 100_000, 300_000, 900_000];
/// The settings in a value that resembles others. They take 1.4 kB.
const OBJECT_SETTINGS: usize = 100;
/// The longest pause between two large values. All clients together write some MB per second.
const LARGE_THINK_MAX_MS: u64 = 250;
/// An error with this text promises that the change has no effect.
pub const TOO_FEW_REPLICAS: &str = "replicas of this key's shard are in touch";
/// The refusals of a change while a disk is full, and at a cluster whose counterpart leads.
const REFUSALS: [&str; 3] =
    ["database space exceeded", "this cluster is a standby", "this cluster is fenced"];

/// The keys that the clients compete for.
pub fn keys() -> Keys {
    Keys { prefix: "reg/".to_owned(), count: 8, per_range: 8 }
}

/// One of the keys with large values.
pub fn large_key(rng: &mut Rng) -> String {
    format!("large/{:02}", rng.below(LARGE_KEYS))
}

/// The result of an operation.
#[derive(Clone, Debug)]
pub enum Outcome {
    Answered(Answer),
    /// The member answered with an error.
    Failed(String),
    /// There was no answer in time.
    Silent,
}

/// A client that records its operations. It stays with one member until a request fails.
#[derive(Debug)]
pub struct Worker {
    shared: Shared,
    connection: Option<Connection>,
    client: Client,
    pub generator: Generator,
}

impl Worker {
    pub fn new(shared: &Shared, rng: Rng) -> Self {
        let client = shared.journal().new_client();
        Self {
            shared: shared.clone(),
            connection: None,
            client,
            generator: Generator::new(client.0, rng, keys(), 0),
        }
    }

    /// Begins with a connection that other clients may share.
    pub fn through(self, connection: Connection) -> Self {
        Self { connection: Some(connection), ..self }
    }

    /// Runs random operations until `stop` is set, and completes the last one. The pauses between
    /// them are multiplied by `slowdown`.
    pub async fn run(mut self, slowdown: u32, stop: StopFlag) {
        for turn in (1..).take_while(|_| !stop.is_set()) {
            let number = self.generator.rng.below(self.generator.keys.count);
            if self.generator.rng.percent(8) {
                self.read_old(OperationId(turn), number).await;
            } else {
                let request = self.generator.request(number, READS_PERCENT);
                self.perform(request).await;
            }
            if self.generator.rng.percent(2) {
                self.disconnect();
            }
            sleep(self.generator.rng.milliseconds(0, THINK_MAX_MS) * slowdown).await;
        }
    }

    /// Writes large values until `stop` is set, so that disks fill and answers are large. Their
    /// sizes are divided by `slowdown`, and the pauses are multiplied by it.
    pub async fn write_large_values(mut self, slowdown: u32, stop: StopFlag) {
        while !stop.is_set() {
            let key = large_key(&mut self.generator.rng);
            self.generator.value_bytes = self.generator.rng.pick(&LARGE_SIZES) / slowdown as usize;
            if let Outcome::Answered(_) = self.put(&key).await {
                self.shared.count("large values written");
            }
            self.put_object().await;
            sleep(self.generator.rng.milliseconds(0, LARGE_THINK_MAX_MS) * slowdown).await;
        }
    }

    /// Writes a value that resembles others, as Kubernetes' objects do. The store compresses those
    /// together.
    async fn put_object(&mut self) {
        self.generator.value_bytes = 0;
        let settings: String = (0..OBJECT_SETTINGS).map(|number| format!(" setting-{number}=on")).collect();
        let key = format!("{}/object", large_key(&mut self.generator.rng));
        let value = self.generator.new_value() + &settings;
        self.perform(Request::put(&key, value)).await;
    }

    /// The current connection, or a new one to any member. `None` if that member does not answer.
    pub async fn connection(&mut self) -> Option<Connection> {
        if self.connection.is_none() {
            let connected = self.shared.connect_to_any(&mut self.generator.rng).await;
            self.connection =
                connected.map_err(|error| self.shared.journal().failure("connecting", error)).ok();
        }
        if self.connection.is_none() {
            self.shared.count("attempts that reached no member");
        }
        self.connection.clone()
    }

    pub fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Writes a value that was never written before.
    pub async fn put(&mut self, key: &str) -> Outcome {
        let request = self.generator.put(key);
        self.perform(request).await
    }

    /// Runs one operation and records it.
    pub async fn perform(&mut self, request: Request) -> Outcome {
        let Some(connection) = self.connection().await else {
            sleep(self.generator.rng.milliseconds(20, 80)).await;
            return Outcome::Silent;
        };
        let id = self.shared.journal().invoke(self.client, request.clone());
        let response =
            timeout(self.shared.answer_timeout(), Call::of(&request).send(connection.service)).await;
        let mut journal = self.shared.journal();
        if !matches!(response, Ok(Ok(_))) {
            journal.failure(&request, &response);
        }
        let (outcome, malformed) = match response
            .map(|sent| sent.map(|bytes| convert::answer(&request, bytes)))
        {
            Ok(Ok(Ok((answer, term)))) => {
                journal.saw_term(term);
                journal.complete(id, answer.clone());
                self.generator.learn(&request, &answer);
                return Outcome::Answered(answer);
            }
            Ok(Ok(Err(problem))) => (Outcome::Failed(problem.clone()), Some(problem)),
            Ok(Err(status)) if status.message().contains(TOO_FEW_REPLICAS) => {
                journal.refuse(id);
                journal.add("changes refused for too few replicas", 1);
                return Outcome::Failed(status.message().to_owned());
            }
            Ok(Err(status))
                if is_refusal(status.code()) || REFUSALS.iter().any(|it| status.message().contains(it)) =>
            {
                journal.refuse(id);
                self.connection = None;
                return Outcome::Failed(status.message().to_owned());
            }
            Ok(Err(status)) => {
                let unknown = (status.code() == Code::Unimplemented).then(|| status.to_string());
                (Outcome::Failed(status.message().to_owned()), unknown)
            }
            Err(_) => (Outcome::Silent, None),
        };
        if let Some(problem) = malformed {
            journal.finding(format!("The answer to {request} violates the protocol: {problem}."));
        }
        journal.abandon(id);
        self.connection = None;
        outcome
    }

    /// Reads at an old revision, or serializably at whatever revision the member has.
    async fn read_old(&mut self, id: OperationId, number: u64) {
        let base = self.shared.journal().base_revision;
        let latest = self.shared.journal().latest_revision.max(base);
        let Generator { rng, keys, .. } = &mut self.generator;
        let at = rng.percent(50).then(|| base + rng.below(latest - base + 1));
        let span = if rng.percent(50) { Span::prefix(&keys.prefix) } else { Span::key(keys.key(number)) };
        let (revision, serializable) = (signed(at.unwrap_or(0)), at.is_none() || rng.percent(50));
        let request = wire::RangeRequest { revision, serializable, ..range(&span) };
        let Some(mut connection) = self.connection().await else { return };
        let response = timeout(self.shared.answer_timeout(), connection.kv.range(request)).await;
        let (at_revision, answer) = match (response.map(|sent| sent.map(tonic::Response::into_inner)), at) {
            (Ok(Ok(wire::RangeResponse { header: Some(header), kvs, .. })), _) => {
                self.shared.journal().saw_term(header.raft_term);
                (at.unwrap_or(unsigned(header.revision)), OldReadAnswer::Pairs(pairs(kvs)))
            }
            (Ok(Err(status)), Some(at)) if status.message().contains("has been compacted") => {
                (at, OldReadAnswer::Compacted)
            }
            // A member that lags does not have the revision yet.
            _ => return self.disconnect(),
        };
        let mut journal = self.shared.journal();
        let compaction_requested = journal.compaction_requested;
        // Reads from before this window cannot be checked any more.
        if at_revision >= base {
            journal.old_read(OldRead { id, span, at_revision, compaction_requested, answer });
        }
    }
}

/// Whether this is one of etcd's codes for a request that has no effect. Other codes, such as
/// "unavailable", leave the outcome open.
pub fn is_refusal(code: Code) -> bool {
    use Code::{InvalidArgument, NotFound, OutOfRange, PermissionDenied, Unauthenticated};
    matches!(code, InvalidArgument | NotFound | OutOfRange | PermissionDenied | Unauthenticated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_at_fault_is_known_not_to_have_taken_effect() {
        assert!([Code::NotFound, Code::InvalidArgument, Code::OutOfRange].into_iter().all(is_refusal));
        for open in
            [Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled, Code::Unknown, Code::Internal]
        {
            assert!(!is_refusal(open), "{open:?} leaves the outcome open");
        }
    }
}
