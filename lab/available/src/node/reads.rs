//! Reads and read repair.
//!
//! A read is answered as soon as R settled owners have answered. Failing that, it waits for every
//! node that may only be slow. Then other nodes count too, but only those that have a record: an
//! empty fallback or a new owner knows nothing about the key.

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::requests::{Answer, Client, Phase, Request, unavailable};
use super::{Fx, Store};
use crate::api::{Refusal, Reply};
use crate::config::{Flaw, KEY_BYTES_MAX};
use crate::jobs::{Job, Reader};
use crate::messages::Item;
use crate::record::Record;

/// A read counts for at least this fraction of the backlog, since its record may be of any size.
const READS_QUEUED_MAX: usize = 2048;

impl Store {
    pub(super) fn get(
        &mut self,
        id: RequestId,
        key: Bytes,
        r: Option<u8>,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        let (partition, quorum) = self.admit(&key, r, fx)?;
        let number = self.open(Client::Local(id), key.clone(), partition, quorum);
        // The answers of the other owners will need room, too.
        self.requests.weigh(number, self.read_bytes);
        self.read(self.me, number, key, fx);
        Ok(())
    }

    pub(super) fn peek(&mut self, id: RequestId, key: Bytes, fx: &mut Fx) -> Result<(), Refusal> {
        let (partition, _) = self.admit(&key, Some(1), fx)?;
        let number = self.open(Client::Local(id), key.clone(), partition, 0);
        self.read(self.me, number, key, fx);
        Ok(())
    }

    pub(super) fn on_fetch(&mut self, from: NodeId, request: u64, key: Bytes, fx: &mut Fx) {
        if key.len() <= KEY_BYTES_MAX && self.admits_peers(fx) {
            self.read(from, request, key, fx);
        }
    }

    fn read(&mut self, node: NodeId, request: u64, key: Bytes, fx: &mut Fx) {
        let is_settled =
            self.settled[self.placement.partition(&key)] || self.config.has(Flaw::TrustEmptyReplicas);
        let bytes = key.len() + self.read_bytes.max(self.config.backlog_bytes_max / READS_QUEUED_MAX);
        self.work(Job::Read { reader: Reader { node, request, is_settled }, key }, bytes, fx);
    }

    pub(super) fn on_read(&mut self, reader: Reader, record: Bytes, fx: &mut Fx) {
        let Reader { node, request: number, is_settled } = reader;
        if node != self.me {
            self.observe_size(&record);
            if self.fits(&record, fx) {
                self.post(node, Item::Fetched { request: number, record, is_settled });
            }
            return;
        }
        let Some(request) = self.requests.get(number) else { return };
        if request.quorum == 0 {
            return self.finish(number, values(&record), fx);
        }
        request.phase = Phase::Reading;
        // The other owners are asked only now, so that the reads of a batch share messages.
        self.ask_owners(number, fx);
        self.on_fetched(node, number, record, is_settled, fx);
    }

    pub(super) fn on_fetched(
        &mut self,
        node: NodeId,
        number: u64,
        record: Bytes,
        is_settled: bool,
        fx: &mut Fx,
    ) {
        self.set_silent(node, false);
        self.observe_size(&record);
        let Some(request) = self.requests.get(number) else { return };
        if !matches!(request.phase, Phase::Reading) || !request.stop_awaiting(node) {
            return;
        }
        add_answer(request, node, record, is_settled);
        let bytes = request.entry.bytes();
        if request.settled_answers() >= request.quorum
            && let Some(client) = request.client.take()
        {
            let reply = values(&request.entry.record);
            self.reply(client, reply, fx);
        }
        self.requests.weigh(number, bytes);
        let is_gone = |node: &NodeId| self.is_gone(*node);
        if self.requests.view(number).is_some_and(|request| request.awaited.iter().all(is_gone)) {
            self.end_read(number, fx);
        }
    }

    /// No more answers are expected.
    pub(super) fn end_read(&mut self, number: u64, fx: &mut Fx) {
        let Some(request) = self.requests.remove(number) else { return };
        if let Some(client) = request.client {
            let found =
                request.answers.iter().filter(|answer| answer.is_settled || answer.has_record).count();
            let reply = if found >= request.quorum {
                values(&request.entry.record)
            } else if request.awaited.iter().all(|node| self.is_gone(*node)) {
                Reply::Refused(unavailable(request.quorum, found))
            } else {
                Reply::TimedOut
            };
            self.reply(client, reply, fx);
        }
        if !self.fits(&request.entry.record, fx) {
            return;
        }
        for Answer { node, is_current, .. } in request.answers {
            if is_current || !self.placement.owns(node, request.partition) {
                continue;
            }
            fx.note("available.read repairs", 1);
            if node == self.me {
                self.on_stores(node, vec![(None, request.entry.clone())], fx);
            } else {
                self.post(node, Item::Store { request: None, entry: request.entry.clone() });
            }
        }
    }

    /// The estimate rises at once, and falls slowly.
    fn observe_size(&mut self, record: &[u8]) {
        self.read_bytes = record.len().max(self.read_bytes - self.read_bytes / 8);
    }
}

fn add_answer(request: &mut Request, node: NodeId, record: Bytes, is_settled: bool) {
    let merged = &mut request.entry.record;
    if record != *merged {
        let (Some(mut ours), Some(theirs)) = (Record::decode(merged), Record::decode(&record)) else {
            return;
        };
        if ours.merge(theirs) {
            *merged = if merged.is_empty() { record.clone() } else { ours.encode() };
            request.answers.iter_mut().for_each(|answer| answer.is_current = false);
        }
    }
    request.answers.push(Answer {
        node,
        is_settled,
        has_record: !record.is_empty(),
        is_current: record == *merged,
    });
}

fn values(record: &[u8]) -> Reply {
    let record = Record::decode(record).expect("only records that could be decoded are merged");
    Reply::Values {
        values: record.values().map(|(_, value)| value.clone()).collect(),
        context: record.context(),
    }
}
