//! The clients of a trial. As in the torture, they work in windows that are judged one by one.
//!
//! One more client holds a lock from the first window to the last, as an elected leader does.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::{LeaseId, Request, Span};
use synod_load::Rng;
use synod_load::convert::signed;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::campaign::wait_for_watchers;
use crate::journal::Shared;
use crate::judge::{KvOperation, Observations, Verdict, judge};
use crate::lease_holder::LeaseHolder;
use crate::replay::Replay;
use crate::stop_flag::StopFlag;
use crate::users::{self, Guest};
use crate::waiting::{WAIT_MAX, until};
use crate::watcher::{Watcher, history_of};
use crate::workload::{self, Outcome, Worker};

const WORKERS: usize = 4;
/// Six members that are not optimized may have to share two cores.
const SLOWDOWN: u32 = 6;
/// A lease that expires in etcd while Synod elects a leader ends the way back.
const LEASE_SECONDS: u64 = 20;
const LOCK: &str = "lock";
const LOCK_LEASE: LeaseId = 7;
const LOCK_SECONDS: i64 = 40;
const RENEWAL_PAUSE: Duration = Duration::from_millis(200);
const RENEWALS: &str = "renewals of the lock";
/// So many new revisions show that the clients are served.
const PROGRESS_REVISIONS: u64 = 20;

pub struct Clients {
    shared: Shared,
    rng: Rng,
    base: Replay,
    carried: Vec<KvOperation>,
    stop: StopFlag,
    workers: JoinSet<()>,
    watchers: Vec<Watcher>,
    watching: JoinSet<()>,
    lock: JoinSet<()>,
}

impl Clients {
    /// Takes the lock, and begins the first window.
    pub async fn start(shared: &Shared, seed: u64) -> anyhow::Result<Clients> {
        let mut clients = Clients {
            shared: shared.as_user(shared.login().and(Some(users::APPLICATION))),
            rng: Rng::new(seed, 0),
            base: Replay::default(),
            carried: Vec::new(),
            stop: StopFlag::default(),
            workers: JoinSet::new(),
            watchers: Vec::new(),
            watching: JoinSet::new(),
            lock: JoinSet::new(),
        };
        let grant = wire::LeaseGrantRequest { id: LOCK_LEASE, ttl: LOCK_SECONDS };
        shared.connect_to_any(&mut clients.rng).await?.lease.lease_grant(grant).await?;
        let (key, value) = (LOCK.as_bytes().into(), "held".as_bytes().into());
        perform(shared, Request::Put { key, value, lease: LOCK_LEASE, return_previous: false }).await?;
        clients.lock.spawn(keep_lock(clients.shared.clone(), Rng::new(seed, 1)));
        clients.resume();
        Ok(clients)
    }

    /// Begins the next window.
    pub fn resume(&mut self) {
        self.stop = StopFlag::default();
        let (shared, stop, mut rng) = (&self.shared, &self.stop, || Rng::new(self.rng.below(u64::MAX), 0));
        for _ in 0..WORKERS {
            self.workers.spawn(Worker::new(shared, rng()).run(SLOWDOWN, stop.clone()));
        }
        let holder = LeaseHolder::new(shared.clone(), rng()).with_seconds(LEASE_SECONDS);
        self.workers.spawn(holder.run(stop.clone()));
        if shared.login().is_some() {
            let guest = Guest::new(shared.clone(), shared.endpoints().to_vec(), rng());
            self.workers.spawn(guest.run(SLOWDOWN, stop.clone()));
        }
        for (name, span) in [("all", Span::everything()), ("half", workload::keys().span(2, 4))] {
            let watcher = Watcher::new(shared.clone(), name.to_owned(), span, self.base.revision + 1, false);
            self.watching.spawn(watcher.clone().run(rng()));
            self.watchers.push(watcher);
        }
    }

    /// Waits until more changes are made and watched, and the lock is renewed.
    pub async fn progress(&self) -> anyhow::Result<()> {
        let revision = self.shared.journal().latest_revision + PROGRESS_REVISIONS;
        let renewals = self.shared.journal().total(RENEWALS);
        until("progress of the clients", async || {
            ensure!(self.shared.journal().latest_revision >= revision, "too few changes are answered");
            ensure!(self.watchers[0].position() >= revision, "the watch does not reach revision {revision}");
            ensure!(self.shared.journal().total(RENEWALS) > renewals, "the lock is not renewed");
            Ok(())
        })
        .await
    }

    /// Ends the window with a write, and judges it by the histories of these members. Returns its
    /// last revision.
    pub async fn judge(&mut self, members: &[String]) -> anyhow::Result<u64> {
        self.progress().await?;
        self.stop.set();
        let ending = std::mem::take(&mut self.workers).join_all();
        timeout(WAIT_MAX, ending).await.context("the clients do not end")?;
        let mut writer = Worker::new(&self.shared, self.rng.clone());
        let last = until("a last write", async || revision_of(writer.put("last").await)).await?;
        let mut histories = Vec::new();
        for member in members {
            let read = async || {
                history_of(self.shared.connect(member), self.base.revision, last, WAIT_MAX / 3).await
            };
            histories.push((member.clone(), until(&format!("the history of {member}"), read).await?));
        }
        wait_for_watchers(&self.watchers, last, &histories[0].1).await;
        self.watching.shutdown().await;
        let mut journal = self.shared.journal();
        let unknown = journal.counts.remove("operations with an unknown outcome").unwrap_or(0);
        let Verdict { violations, state, carried, checked } = judge(Observations {
            base: self.base.clone(),
            until: last,
            is_cut_short: false,
            may_skip: false,
            window: journal.take_window(),
            carried: std::mem::take(&mut self.carried),
            ended: journal.now(),
            histories,
            watchers: self.watchers.drain(..).map(|watcher| watcher.seen()).collect(),
            leases: journal.take_ended_leases(last),
        });
        println!("  judged {checked} operations up to revision {last}; {unknown} had no answer");
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        ensure!(state.get(LOCK.as_bytes()).is_some(), "the lock is lost");
        (self.base, self.carried, journal.base_revision) = (state, carried, last);
        Ok(last)
    }

    /// Compacts at a revision that is judged already.
    pub async fn compact(&self, endpoint: &str, revision: u64) -> anyhow::Result<()> {
        self.shared.journal().compaction_requested = revision;
        let request = wire::CompactionRequest { revision: signed(revision), physical: true };
        timeout(WAIT_MAX, self.shared.connect(endpoint).await?.kv.compact(request)).await??;
        Ok(())
    }
}

/// Sends a request that the judge knows of, and returns its revision.
pub async fn perform(shared: &Shared, request: Request) -> anyhow::Result<u64> {
    revision_of(Worker::new(shared, Rng::new(0, 0)).perform(request).await)
}

fn revision_of(outcome: Outcome) -> anyhow::Result<u64> {
    let Outcome::Answered(answer) = outcome else { bail!("expected an answer, found {outcome:?}") };
    Ok(answer.revision)
}

async fn keep_lock(shared: Shared, mut rng: Rng) {
    while let Err(error) = renew_lock(&shared, &mut rng).await {
        shared.journal().failure("the stream that renews the lock", error);
        sleep(RENEWAL_PAUSE).await;
    }
    println!("  a member says that the lease of the lock has ended");
    shared.journal().finding("The lease of the lock has ended.".to_owned());
}

/// Renews the lock over one stream until it is lost.
async fn renew_lock(shared: &Shared, rng: &mut Rng) -> anyhow::Result<()> {
    let (mut client, limit) = (shared.connect_to_any(rng).await?.lease, shared.answer_timeout());
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    let request = wire::LeaseKeepAliveRequest { id: LOCK_LEASE };
    requests.send(request).await?;
    let mut answers =
        timeout(limit, client.lease_keep_alive(ReceiverStream::new(receiver))).await??.into_inner();
    while timeout(limit, answers.message()).await??.context("the stream has ended")?.ttl > 0 {
        shared.count(RENEWALS);
        sleep(RENEWAL_PAUSE).await;
        requests.send(request).await?;
    }
    Ok(())
}
