//! Reads and read repair.
//!
//! A read is answered as soon as R settled owners have answered. Failing that, it waits for every
//! node that may only be slow. Then other nodes count too, but only those that have a record: an
//! empty fallback or a new owner knows nothing about the key.
//!
//! While members join or leave, too few owners may be settled. The read then asks all other
//! members, among which are the former owners. If still too few have a record, it asks the owners
//! again: a record moves only to them, and is dropped only after they have it. So the answers of
//! all members under one roster, in this order, show every record, and show that a key has none.
//! If R nodes have a record, such a read waits for only one retry, so it may miss a newer one.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::requests::{Answer, Client, Phase, Request, Sweep, check_key, unavailable};
use super::{Fx, Store};
use crate::api::{Refusal, Reply, Update};
use crate::config::{Flaw, KEY_BYTES_MAX};
use crate::jobs::{Job, Reader, Task};
use crate::merging::Edit;
use crate::messages::Item;
use crate::record::{Actor, Record};

/// A read counts for at least this fraction of the backlog, since its record may be of any size.
const READS_QUEUED_MAX: usize = 2048;

/// What follows a read: its reply, or the write of the update that has waited for it, with its W.
enum Conclusion {
    Reply(Reply),
    Write(Edit, Option<u8>),
}

impl Store {
    pub(super) fn get(
        &mut self,
        id: RequestId,
        key: Bytes,
        r: Option<u8>,
        update: Option<(Update, Option<u8>)>,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        let (partition, quorum) = self.admit(&key, r, fx)?;
        let number = self.open(Client::Local(id), key.clone(), partition, quorum);
        // The answers of the other owners will need room, too.
        self.requests.weigh(number, self.read_bytes + update.as_ref().map_or(0, |(it, _)| it.bytes()));
        if let Some(request) = self.requests.get(number) {
            request.update = update;
        }
        self.read(self.me, number, key, fx);
        Ok(())
    }

    /// It also works on a node that is no member, whose records may be the only ones.
    pub(super) fn peek(&mut self, id: RequestId, key: Bytes, fx: &mut Fx) -> Result<(), Refusal> {
        check_key(&key).and_then(|()| self.check_room(fx))?;
        let number = self.open(Client::Local(id), key.clone(), 0, 0);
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
            return self.finish(number, values(&record, &BTreeSet::new()), fx);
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
        if matches!(request.phase, Phase::RollCall { .. }) {
            return self.on_present(node, number, fx);
        }
        if !matches!(request.phase, Phase::Reading) || !request.stop_awaiting(node) {
            return;
        }
        add_answer(request, node, record, is_settled);
        let bytes = request.entry.bytes() + request.update.as_ref().map_or(0, |(it, _)| it.bytes());
        if request.settled_answers() >= request.quorum
            && let Some(client) = request.client.take()
        {
            let result = conclude(request);
            self.answer_read(client, result, fx);
        }
        self.requests.weigh(number, bytes);
        self.continue_read(number, false, fx);
    }

    /// Begins the next sweep or ends the read, once no more answers are expected.
    pub(super) fn continue_read(&mut self, number: u64, is_retry: bool, fx: &mut Fx) {
        let Some(request) = self.requests.view(number) else { return };
        // Any member may be slow, and most have never had the key.
        let has_enough = is_retry && request.sweep != Sweep::Owners && found(request) >= request.quorum;
        if !has_enough && !self.is_stalled(request) {
            return;
        }
        if request.client.is_none() || self.config.has(Flaw::AskOnlyOwners) {
            return self.end_read(number, fx);
        }
        let is_owner = |answer: &Answer| self.placement.owns(answer.node, request.partition);
        let is_moving = request.answers.iter().any(|answer| is_owner(answer) && !answer.is_settled);
        match request.sweep {
            Sweep::Owners if is_moving => {
                fx.note("available.reads of moving keys", 1);
                let others = self.peers.keys().copied().filter(|peer| !request.has_asked(*peer)).collect();
                self.ask_nodes(number, others);
                if let Some(request) = self.requests.get(number) {
                    request.sweep = Sweep::Others;
                }
                self.continue_read(number, false, fx);
            }
            _ if found(request) >= request.quorum => self.end_read(number, fx),
            Sweep::Others if self.has_heard_all(request) => self.read_again(number, Sweep::Again, fx),
            _ if request.view == Some(self.view) => self.end_read(number, fx),
            // The rosters differ, and need a moment to spread.
            _ if is_retry => self.read_again(number, Sweep::Owners, fx),
            _ => {}
        }
    }

    fn read_again(&mut self, number: u64, sweep: Sweep, fx: &mut Fx) {
        let Some(request) = self.requests.get(number) else { return };
        let (key, owners) = (request.entry.key.clone(), self.placement.owners(request.partition));
        let stays = |node| sweep == Sweep::Again && node != self.me && !owners.contains(&node);
        request.answers.retain(|answer| stays(answer.node));
        request.phase = Phase::Local;
        if let Some((number, _)) = self.renumber(number, sweep) {
            self.read(self.me, number, key, fx);
        }
    }

    fn answer_read(&mut self, client: Client, result: Conclusion, fx: &mut Fx) {
        match (result, client) {
            (Conclusion::Reply(reply), _) => self.reply(client, reply, fx),
            (Conclusion::Write(edit, w), Client::Local(id)) => {
                if let Err(refusal) = self.change(id, Task::Edit(edit), w, fx) {
                    fx.reply(id, Reply::Refused(refusal));
                }
            }
            (Conclusion::Write(..), Client::Peer(..)) => unreachable!("peers forward no reads"),
        }
    }

    /// No more answers are expected.
    pub(super) fn end_read(&mut self, number: u64, fx: &mut Fx) {
        let Some(mut request) = self.requests.remove(number) else { return };
        if let Some(client) = request.client {
            let found = found(&request);
            if found >= request.quorum || request.sweep == Sweep::Again && self.has_heard_all(&request) {
                self.answer_read(client, conclude(&mut request), fx);
            } else if self.is_stalled(&request) {
                self.reply(client, Reply::Refused(unavailable(request.quorum, found)), fx);
            } else {
                self.reply(client, Reply::TimedOut, fx);
            }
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

/// The answers that count towards R.
fn found(request: &Request) -> usize {
    request.answers.iter().filter(|answer| answer.is_settled || answer.has_record).count()
}

fn add_answer(request: &mut Request, node: NodeId, record: Bytes, is_settled: bool) {
    let merged = &mut request.entry.record;
    if record != *merged {
        let (Some(mut ours), Some(theirs)) = (Record::decode(merged), Record::decode(&record)) else {
            return;
        };
        if !ours.is_unwritten() {
            request.actors.extend(ours.actors().chain(theirs.actors()));
        }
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

fn conclude(request: &mut Request) -> Conclusion {
    let Some((update, w)) = request.update.take() else {
        return Conclusion::Reply(values(&request.entry.record, &request.actors));
    };
    match update.after(request.entry.key.clone(), &decoded(&request.entry.record)) {
        Ok(edit) => Conclusion::Write(edit, w),
        Err(refusal) => Conclusion::Reply(Reply::Refused(refusal)),
    }
}

fn decoded(record: &[u8]) -> Record {
    Record::decode(record).expect("only records that could be decoded are merged")
}

fn values(record: &[u8], actors: &BTreeSet<Actor>) -> Reply {
    let record = decoded(record);
    Reply::Values {
        values: record.values().map(|(_, value)| value.clone()).collect(),
        context: record.context_with(actors),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;
    use crate::record::decode_context;

    // Guarantee (available store): A deletion removes the older values that its read has met,
    // even if the write that had replaced them is lost.
    #[test]
    fn a_short_context_covers_the_values_of_all_answers() {
        let rewritten = |record: Record, actor: u8| {
            let seen = record.vector().clone();
            record.written([actor; 8], &seen, Some("v".into())).unwrap()
        };
        let old = (0..10).fold(Record::default(), rewritten);
        let lost = rewritten(old.clone(), 10);
        for answers in [[&old, &lost], [&lost, &old]] {
            let mut store = Store::new(NodeId(1), Config::default(), &[]);
            let number = store.open(Client::Peer(NodeId(1), 0), "k".into(), 0, 2);
            let request = store.requests.get(number).unwrap();
            answers.iter().for_each(|record| add_answer(request, NodeId(1), record.encode(), true));
            let Conclusion::Reply(Reply::Values { context, .. }) = conclude(request) else {
                panic!("expected values");
            };
            let seen = decode_context(&context).unwrap();
            assert_eq!(seen.len(), 2);
            assert_eq!(old.clone().written([11; 8], &seen, None).unwrap().values().count(), 0);
        }
    }
}
