//! Clients that watch keys. Their streams break again and again, and are resumed from the last
//! revision.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use synod_api::etcdserverpb as wire;
use synod_api::mvccpb;
use synod_check::etcd::{Change, WatchResponse, WatchRun};
use synod_check::specification::key_value::{Blob, Pair, Span};
use synod_load::Rng;
use synod_load::convert::{pair, unsigned};

use crate::connection::Connection;
use crate::journal::Shared;
use crate::lease_holder::lease_of;
use wire::watch_request::RequestUnion;

/// After this silence the watcher requests a progress notification.
const SILENCE_MAX: Duration = Duration::from_millis(800);

/// The events that a watcher saw.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The responses, for the checker.
    pub run: WatchRun,
    /// The previous value in each event, with the event's revision and key.
    pub previous: Vec<(u64, Blob, Option<Pair>)>,
}

/// A watcher. Clones share what it has seen.
#[derive(Clone, Debug)]
pub struct Watcher {
    shared: Shared,
    seen: Arc<Mutex<Seen>>,
    /// Whether progress notifications are recorded. Those of etcd before 3.4.25 can be wrong.
    trusts_progress: bool,
}

impl Watcher {
    /// Creates a watcher of a span from a revision on.
    pub fn new(shared: Shared, name: String, span: Span, start_revision: u64, trusts_progress: bool) -> Self {
        let (responses, fragmented) = (Vec::new(), false);
        let run = WatchRun { name, span, start_revision, fragmented, responses, complete_until: 0 };
        Self { shared, seen: Arc::new(Mutex::new(Seen { run, previous: Vec::new() })), trusts_progress }
    }

    pub fn seen(&self) -> Seen {
        self.lock().clone()
    }

    /// The revision of the last event it has seen, or the one before its first.
    pub fn position(&self) -> u64 {
        let seen = self.lock();
        let last = seen.run.responses.iter().rev().find_map(|response| response.events.last());
        last.map_or(seen.run.start_revision - 1, |event| event.revision)
    }

    /// Watches until the task is aborted, on one member after the other.
    pub async fn run(self, mut rng: Rng) {
        loop {
            if let Ok(connection) = self.shared.connect_to_any(&mut rng).await {
                let patience = rng.milliseconds(2_000, 20_000);
                // Some streams are closed without a reason, since a client may disconnect at any
                // time.
                let _ = tokio::time::timeout(patience, self.follow(connection)).await;
            }
            tokio::time::sleep(rng.milliseconds(10, 60)).await;
        }
    }

    /// Follows one stream until it breaks.
    async fn follow(&self, mut connection: Connection) -> Option<()> {
        let span = self.lock().run.span.clone();
        let opening = connection.watch(&span, self.position() + 1);
        let (requests, mut answers) =
            tokio::time::timeout(self.shared.answer_timeout(), opening).await.ok()?.ok()?;
        self.shared.count("watch streams");
        let mut asked = false;
        loop {
            match tokio::time::timeout(SILENCE_MAX, answers.message()).await {
                Ok(message) => {
                    if !matches!(message, Ok(Some(wire::WatchResponse { canceled: false, .. }))) {
                        self.shared.journal().failure("a watch", &message);
                    }
                    self.take(message.ok()??)?;
                    asked = false;
                }
                Err(_) if asked => return None,
                Err(_) => {
                    let ask = RequestUnion::ProgressRequest(wire::WatchProgressRequest {});
                    requests.send(wire::WatchRequest { request_union: Some(ask) }).await.ok()?;
                    asked = true;
                }
            }
        }
    }

    /// Records a response. `None` if the stream has ended.
    fn take(&self, response: wire::WatchResponse) -> Option<()> {
        let revision = response.header.as_ref().map_or(0, |header| unsigned(header.revision));
        let mut journal = self.shared.journal();
        if response.canceled {
            // Only revisions before this window are ever compacted.
            if response.compact_revision != 0 {
                let Seen { run, .. } = &*self.lock();
                journal.finding(format!(
                    "Watch {} from revision {} was canceled as compacted up to {}, but no client \
                     requested that.",
                    run.name, run.start_revision, response.compact_revision
                ));
            }
            return None;
        }
        if response.created || (response.events.is_empty() && !self.trusts_progress) {
            return Some(());
        }
        let mut seen = self.lock();
        let mut events = Vec::with_capacity(response.events.len());
        for event in response.events {
            let (change, previous) = change(event)?;
            if let Some(lease) = lease_of(&change.key).filter(|_| change.value.is_none()) {
                journal.lease_gone(lease, change.revision);
            }
            seen.previous.push((change.revision, change.key.clone(), previous));
            events.push(change);
        }
        journal.add("watch events", events.len() as u64);
        seen.run.responses.push(WatchResponse { revision, events });
        Some(())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The changes after revision `base` up to `until`, as one member reports them.
pub async fn history_of(
    connecting: impl Future<Output = anyhow::Result<Connection>>,
    base: u64,
    until: u64,
    patience: Duration,
) -> anyhow::Result<Vec<Change>> {
    let collecting = async {
        let mut connection = connecting.await?;
        let (_requests, mut answers) = connection.watch(&Span::everything(), base + 1).await?;
        let mut changes: Vec<Change> = Vec::new();
        while changes.last().is_none_or(|change| change.revision < until) {
            let answer = answers.message().await?.ok_or_else(|| anyhow::anyhow!("the watch ended"))?;
            anyhow::ensure!(!answer.canceled, "the watch was canceled: {}", answer.cancel_reason);
            for event in answer.events {
                let (change, _) = change(event).ok_or_else(|| anyhow::anyhow!("an event has no key"))?;
                changes.push(change);
            }
        }
        changes.retain(|change| change.revision <= until);
        anyhow::Ok(changes)
    };
    match tokio::time::timeout(patience, collecting).await {
        Ok(changes) => changes,
        Err(_) => anyhow::bail!("the history up to revision {until} did not arrive within {patience:?}"),
    }
}

fn change(event: mvccpb::Event) -> Option<(Change, Option<Pair>)> {
    let deleted = event.r#type() == mvccpb::event::EventType::Delete;
    let kv = event.kv?;
    let change = Change {
        revision: unsigned(kv.mod_revision),
        key: kv.key[..].into(),
        value: (!deleted).then(|| synod_load::value::from_wire(&kv.value)),
        lease: kv.lease,
    };
    Some((change, event.prev_kv.map(pair)))
}
