//! The requests of an incident's clients. Every acknowledged write goes into the ledger.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use futures_util::future::join_all;
use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::Span;
use synod_load::convert::range;
use tokio::time::{sleep, timeout};

use super::judges::last_copy::{Content, Write, judge_answer};
use super::keys::{Family, fresh_keys};
use super::site::{RETRY, STEP_MAX, Site};
use super::writers::Writers;
use crate::connection::{Access, Connection};

/// How long a request may take. It is longer than a member waits for a repair.
const REQUEST_MAX: Duration = Duration::from_secs(6);
const PUTS_PER_TRANSACTION: usize = 100;

impl Site {
    /// Sends requests to a member once.
    pub async fn request<T>(
        &self,
        one: usize,
        send: impl AsyncFnOnce(Connection) -> Result<T, tonic::Status>,
    ) -> anyhow::Result<T> {
        self.request_within(REQUEST_MAX, one, send).await
    }

    async fn request_within<T>(
        &self,
        limit: Duration,
        one: usize,
        send: impl AsyncFnOnce(Connection) -> Result<T, tonic::Status>,
    ) -> anyhow::Result<T> {
        let endpoint = self.cluster.members[one].endpoint();
        let access = Access { grace: limit, tls: None };
        let sending = async {
            let connection = Connection::open_with(&endpoint, self.login, &access).await?;
            send(connection).await.map_err(|status| anyhow!("{}", status.message()))
        };
        timeout(limit, sending).await.map_err(|_| anyhow!("no answer within {limit:?}"))?
    }

    /// Repeats requests to a member until they succeed.
    pub async fn demand<T>(
        &self,
        one: usize,
        send: impl AsyncFn(Connection) -> Result<T, tonic::Status>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        loop {
            match self.request_within(STEP_MAX, one, &send).await {
                Ok(answer) => return Ok(answer),
                Err(error) if began.elapsed() > STEP_MAX => {
                    return Err(self.cluster.members[one].error(format!("keeps failing: {error:#}")));
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    /// Writes keys in one transaction through a member. Returns the revision.
    async fn write(&mut self, one: usize, family: Family, keys: &[String]) -> anyhow::Result<i64> {
        let pairs = self.with_new_values(family, keys);
        let request = puts(&pairs);
        let answer = self.demand(one, async |mut member| member.kv.txn(request.clone()).await).await?;
        self.acknowledge(one, pairs, answer.get_ref())
    }

    /// Writes a new key in each shard through a member. Returns the revision.
    pub async fn write_fresh(&mut self, one: usize) -> anyhow::Result<i64> {
        self.fresh_writes += 1;
        self.write(one, Family::Small, &fresh_keys(self.fresh_writes)).await
    }

    /// Writes the key that sorts last, which moves no other key in a table. Returns the revision.
    pub async fn write_last_key(&mut self) -> anyhow::Result<i64> {
        self.write(self.cluster.running()[0], Family::Small, &["z".to_owned()]).await
    }

    /// Gives all keys of the families new values.
    pub async fn fill(&mut self) -> anyhow::Result<()> {
        for family in Family::ALL {
            let keys: Vec<String> = (0..family.count()).map(|number| family.key(number)).collect();
            for part in keys.chunks(PUTS_PER_TRANSACTION) {
                self.write(0, family, part).await?;
            }
        }
        Ok(())
    }

    /// Changes a key if it is as it was read, as Kubernetes does. A large value is compared itself.
    pub async fn compare_and_put(&mut self, family: Family, key: &str) -> anyhow::Result<()> {
        let pairs = self.with_new_values(family, &[key.to_owned()]);
        let update = async |mut member: Connection| {
            let found = member.kv.range(range(&Span::key(key))).await?.into_inner();
            let old = found.kvs.into_iter().next().unwrap_or_default();
            let mut compare = wire::Compare { key: old.key, ..Default::default() };
            if family == Family::Small {
                compare.set_target(wire::compare::CompareTarget::Mod);
                compare.target_union = Some(wire::compare::TargetUnion::ModRevision(old.mod_revision));
            } else {
                compare.set_target(wire::compare::CompareTarget::Value);
                compare.target_union = Some(wire::compare::TargetUnion::Value(old.value));
            }
            member.kv.txn(wire::TxnRequest { compare: vec![compare], ..puts(&pairs) }).await
        };
        let answer = self.demand(0, update).await?.into_inner();
        ensure!(answer.succeeded, "the comparison of {key} has failed, although no other client writes it");
        self.acknowledge(0, pairs, &answer)?;
        Ok(())
    }

    /// Compacts the whole history.
    pub async fn compact(&mut self) -> anyhow::Result<()> {
        let revision = self.write_last_key().await?;
        let compact = async |mut member: Connection| {
            match member.kv.compact(wire::CompactionRequest { revision, physical: true }).await {
                // An earlier attempt has done it.
                Err(status) if status.message().contains("has been compacted") => Ok(()),
                answer => answer.map(|_| ()),
            }
        };
        self.demand(self.cluster.running()[0], compact).await
    }

    /// Waits until each running member has applied all acknowledged writes.
    pub async fn catch_up(&mut self) -> anyhow::Result<()> {
        self.collect_writes().await;
        for one in self.cluster.running() {
            self.demand(one, async |mut member| member.count(&Span::key("a")).await).await?;
            if self.split_at.is_none() {
                self.ledger.confirm(one, self.ledger.now());
            }
        }
        Ok(())
    }

    pub fn start_writers(&mut self) {
        self.writers = Some(Writers::start(self.cluster.endpoints(), &mut self.rng));
    }

    /// Enters the writes of the steady writers into the ledger, among them all that were
    /// acknowledged by members that are down. The ledger never grows by itself, so a read that
    /// begins after this must have all of it.
    pub async fn collect_writes(&mut self) {
        let Some(writers) = &mut self.writers else { return };
        for (one, machine) in self.cluster.members.iter().enumerate() {
            if machine.process.is_none() {
                writers.wait_for(one).await;
            }
        }
        while let Some(write) = writers.take() {
            self.ledger.acknowledge(write);
            self.steady_writes += 1;
        }
    }

    /// All keys of a member that must serve.
    pub async fn demand_list(&self, one: usize) -> anyhow::Result<Content> {
        let list = async |mut member: Connection| member.kv.range(range(&Span::everything())).await;
        self.demand(one, list).await.map(content)
    }

    /// The keys of a member by a linearizable read.
    pub async fn read(&self, one: usize, span: &Span) -> anyhow::Result<Content> {
        self.request(one, async |mut member| member.kv.range(range(span)).await).await.map(content)
    }

    /// Tries a put, a linearizable read and a list at each running member, and judges the answers.
    /// Returns the first failure.
    pub async fn try_requests(&mut self) -> anyhow::Result<Option<String>> {
        self.collect_writes().await;
        let members = self.cluster.running();
        let family = self.request_rng.pick(&Family::ALL);
        let key = family.key(self.request_rng.index(family.count()));
        let mut batches = Vec::new();
        for _ in &members {
            self.fresh_writes += 1;
            batches.push(self.with_new_values(Family::Small, &fresh_keys(self.fresh_writes)));
        }
        let site = &*self;
        let attempt = async |(&one, batch): (&usize, &Content)| {
            let put = site.request(one, async |mut member| member.kv.txn(puts(batch)).await);
            let single = Span::key(key.as_str());
            let all = Span::everything();
            tokio::join!(put, site.read(one, &single), site.read(one, &all))
        };
        let answers = join_all(members.iter().zip(&batches).map(attempt)).await;
        let mut failures = Vec::new();
        let mut acknowledged = Vec::new();
        for ((&one, batch), (put, read, list)) in members.iter().zip(batches).zip(answers) {
            let name = self.name(one);
            match put {
                Ok(answer) => acknowledged.push((one, batch, answer)),
                Err(error) => failures.push(format!("a put at {name} fails: {error:#}")),
            }
            match read {
                Ok(_) if self.split_at.is_some() => {}
                Ok(answer) => judge_answer(&self.ledger, &name, |asked| asked == key, &answer)?,
                Err(error) => failures.push(format!("a read at {name} fails: {error:#}")),
            }
            match list {
                Ok(_) if self.split_at.is_some() => {}
                Ok(answer) => {
                    judge_answer(&self.ledger, &name, |_| true, &answer)?;
                    self.ledger.confirm(one, self.ledger.now());
                    self.shared.count("last copy: lists compared with the acknowledged writes");
                }
                Err(error) => failures.push(format!("a list at {name} fails: {error:#}")),
            }
        }
        // The reads of this round were concurrent with these writes, and need not show them.
        for (one, batch, answer) in acknowledged {
            self.acknowledge(one, batch, answer.get_ref())?;
        }
        if members.is_empty() {
            failures.push("no member runs".to_owned());
        }
        Ok(failures.into_iter().next())
    }

    /// Tries to put a key's value again, which needs its old version. The outcome does not matter.
    pub async fn try_rewrite(&self, one: usize, key: &str) {
        let Some(value) = self.ledger.value(key) else { return };
        let request =
            wire::PutRequest { key: key.to_owned().into(), value, prev_kv: true, ..Default::default() };
        let _ = self.request(one, async |mut member| member.kv.put(request).await).await;
    }

    fn with_new_values(&mut self, family: Family, keys: &[String]) -> Content {
        keys.iter().map(|key| (key.clone(), family.new_value(key, &mut self.request_rng))).collect()
    }

    /// Enters the writes of a transaction into the ledger. Returns their revision.
    fn acknowledge(
        &mut self,
        through: usize,
        pairs: Content,
        answer: &wire::TxnResponse,
    ) -> anyhow::Result<i64> {
        let revision = answer.header.as_ref().context("an answer has a header")?.revision;
        for (key, value) in pairs {
            self.ledger.acknowledge(Write { key, value, revision, through });
        }
        Ok(revision)
    }
}

/// The keys and values of an answer.
pub fn content(answer: tonic::Response<wire::RangeResponse>) -> Content {
    let pairs = answer.into_inner().kvs.into_iter();
    pairs.map(|pair| (String::from_utf8_lossy(&pair.key).into_owned(), pair.value)).collect()
}

fn puts(pairs: &Content) -> wire::TxnRequest {
    let put = |(key, value): (&String, &Bytes)| {
        let put = wire::PutRequest { key: key.clone().into(), value: value.clone(), ..Default::default() };
        wire::RequestOp { request: Some(wire::request_op::Request::RequestPut(put)) }
    };
    wire::TxnRequest { success: pairs.iter().map(put).collect(), ..Default::default() }
}
