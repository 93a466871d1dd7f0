//! Steady writers: one client for each machine, which puts new keys whatever the operator does.
//!
//! No key is written twice, so a put with an unknown outcome cannot hide an acknowledged one.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use synod_api::etcdserverpb::PutRequest;
use synod_load::Rng;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::judges::last_copy::Write;
use super::keys::{Family, fresh_keys};
use crate::connection::{Access, Connection, Login};

const PUT_MAX: Duration = Duration::from_secs(6);
const THINK_MAX_MS: u64 = 40;
/// The wait after a failure.
const BACKOFF: Duration = Duration::from_millis(100);

/// The writers end when this is dropped.
#[derive(Debug)]
pub struct Writers {
    /// It holds no more than the writes of one step of an incident.
    acknowledged: mpsc::UnboundedReceiver<Write>,
    login: watch::Sender<Option<Login>>,
    /// Each writer holds its lock from a put until it has reported the outcome.
    busy: Vec<Arc<Mutex<()>>>,
    _tasks: JoinSet<()>,
}

struct Writer {
    machine: usize,
    endpoint: String,
    connection: Option<Connection>,
    login: watch::Receiver<Option<Login>>,
    acknowledged: mpsc::UnboundedSender<Write>,
    busy: Arc<Mutex<()>>,
    rng: Rng,
}

impl Writers {
    /// Starts a writer for the endpoint of each machine.
    pub fn start(endpoints: Vec<String>, rng: &mut Rng) -> Self {
        let (sender, acknowledged) = mpsc::unbounded_channel();
        let login = watch::Sender::new(None);
        let mut busy = Vec::new();
        let mut tasks = JoinSet::new();
        for (machine, endpoint) in endpoints.into_iter().enumerate() {
            let writer = Writer {
                machine,
                endpoint,
                connection: None,
                login: login.subscribe(),
                acknowledged: sender.clone(),
                busy: Arc::default(),
                rng: Rng::new(rng.below(u64::MAX), 0),
            };
            busy.push(Arc::clone(&writer.busy));
            tasks.spawn(writer.run());
        }
        Self { acknowledged, login, busy, _tasks: tasks }
    }

    /// The writers use this login from their next failure on.
    pub fn log_in_as(&self, login: Login) {
        self.login.send_replace(Some(login));
    }

    /// Waits for the outcome of the put that is under way at a machine.
    pub async fn wait_for(&self, machine: usize) {
        drop(self.busy[machine].lock().await);
    }

    /// The next write that was acknowledged.
    pub fn take(&mut self) -> Option<Write> {
        self.acknowledged.try_recv().ok()
    }
}

impl Writer {
    async fn run(mut self) {
        for number in 0..=u64::MAX {
            let in_each_shard = fresh_keys(number);
            let key = format!("{}/{}", in_each_shard[self.rng.index(in_each_shard.len())], self.machine);
            if !matches!(timeout(PUT_MAX, self.put(key)).await, Ok(Ok(()))) {
                self.connection = None;
                sleep(BACKOFF).await;
            }
            sleep(self.rng.milliseconds(0, THINK_MAX_MS)).await;
        }
    }

    async fn put(&mut self, key: String) -> anyhow::Result<()> {
        if self.connection.is_none() {
            let login = *self.login.borrow();
            let access = Access { grace: PUT_MAX, tls: None };
            self.connection = Some(Connection::open_with(&self.endpoint, login, &access).await?);
        }
        let connection = self.connection.as_mut().context("it was opened")?;
        let value = Family::Small.new_value(&key, &mut self.rng);
        let request = PutRequest { key: key.clone().into(), value: value.clone(), ..Default::default() };
        let _busy = self.busy.lock().await;
        let header = connection.kv.put(request).await?.into_inner().header;
        let revision = header.context("an answer has a header")?.revision;
        Ok(self.acknowledged.send(Write { key, value, revision, through: self.machine })?)
    }
}
