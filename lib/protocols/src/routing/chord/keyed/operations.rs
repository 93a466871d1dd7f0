//! Clients' operations: lookups, puts and gets, each repeated until it succeeds or has failed too
//! often.
//!
//! An attempt searches for the owner of the key, and then sends it the put or get. `call` is the
//! number of an operation, which also identifies its retry timer.

use bytes::Bytes;
use synod_machine::RequestId;

use super::recursive::Hop;
use super::{
    Answer, Call, Chord, Command, Found, Fx, Identifier, LookupMode, Membership, Next, Peer, Purpose,
    Question, Reply, RingKey, Search, Timer, advise,
};

/// A recursive lookup is begun again if it has no result after this many times `answer_timeout`.
const RECURSIVE_TIMEOUTS: u32 = 16;

/// A client's request in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Operation<K> {
    id: RequestId,
    /// The key as the client gave it.
    name: K,
    /// The position of `name`.
    key: Identifier,
    what: OperationKind,
    attempts: u32,
    /// The iterative search of the current attempt; `None` for a recursive lookup.
    search: Option<Search>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum OperationKind {
    Lookup(LookupMode),
    Put(Bytes),
    Get,
}

impl<K: RingKey> Chord<K> {
    pub(super) fn command(&mut self, id: RequestId, command: Command<K, K::Value>, fx: &mut Fx<'_, K>) {
        match command {
            Command::Lookup { key, manner } => {
                self.begin_operation(id, key, OperationKind::Lookup(manner), fx)
            }
            Command::Put { key, value } => {
                self.begin_operation(id, key, OperationKind::Put(value.into()), fx)
            }
            Command::Get { key } => self.begin_operation(id, key, OperationKind::Get, fx),
            Command::Leave => self.leave(id, fx),
            Command::FoundRing if self.is_member() => fx.reply(id, Reply::Unavailable),
            Command::FoundRing => {
                self.found_alone(fx);
                fx.reply(id, Reply::Founded);
            }
            Command::Join => {
                let answer = if self.is_member() { Reply::Unavailable } else { Reply::Joining };
                fx.reply(id, answer);
                if matches!(self.membership, Membership::Outside { .. }) {
                    self.join(fx);
                }
            }
        }
    }

    fn begin_operation(&mut self, id: RequestId, name: K, what: OperationKind, fx: &mut Fx<'_, K>) {
        if !self.is_member() {
            fx.reply(id, Reply::NotAMember);
            return;
        }
        let operation = self.next_call;
        self.next_call = Call(operation.0 + 1);
        let key = name.position(self.config.ring);
        self.operations.insert(operation, Operation { id, name, key, what, attempts: 0, search: None });
        self.try_operation(operation, fx);
    }

    /// Begins an attempt.
    pub(super) fn try_operation(&mut self, call: Call, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get_mut(&call) else { return };
        operation.attempts += 1;
        if operation.attempts > self.config.attempts_max || self.table.successors.is_empty() {
            self.finish(call, Reply::Unavailable, fx);
            return;
        }

        let key = operation.key;
        if let OperationKind::Lookup(LookupMode::Recursive) = operation.what {
            // Try again if there is no result: a node on the path may have died with the request.
            let patience = self.config.answer_timeout * RECURSIVE_TIMEOUTS;
            fx.arm(Timer::Retry(call), patience..=patience);
            let origin = self.table.me.node;
            self.forward(Hop { origin, lookup: call, key, hops: 0, timeouts: 0 }, fx);
            return;
        }

        operation.search = Some(Search::new(self.config.ring, key, advise(&self.table, key)));
        let is_lookup = matches!(operation.what, OperationKind::Lookup(_));
        if is_lookup && let Some(found) = self.found_here(key) {
            self.finish(call, Reply::Found(found), fx);
        } else if !is_lookup && self.owns(key) {
            self.finish_here(call, fx);
        } else {
            self.advance(call, fx);
        }
    }

    /// Takes the next step of an operation: asks a node on the path, or the owner once it is found.
    fn advance(&mut self, call: Call, fx: &mut Fx<'_, K>) {
        let me = self.table.me;
        let Some(Operation { name, key, what, search: Some(search), .. }) = self.operations.get_mut(&call)
        else {
            return;
        };
        let key = *key;

        let purpose = Purpose::Operation(call);
        match search.step() {
            Next::Ask(peer) => self.call(peer, Question::Route { key, joining: None }, purpose, fx),
            Next::Lost => self.retry_later(call, fx),
            Next::Found { owner, predecessor } => match what {
                OperationKind::Lookup(_) => {
                    let found =
                        Found { key, owner, predecessor, hops: search.hops(), timeouts: search.timeouts() };
                    self.finish(call, Reply::Found(found), fx);
                }
                OperationKind::Put(_) | OperationKind::Get if owner == me => self.finish_here(call, fx),
                OperationKind::Put(value) => {
                    let question = Question::Put { key: name.clone(), value: value.clone() };
                    self.call(owner, question, purpose, fx);
                }
                OperationKind::Get => {
                    let question = Question::Get { key: name.clone() };
                    self.call(owner, question, purpose, fx);
                }
            },
        }
    }

    /// The result of a lookup that needs no messages, because the key lies between the predecessor
    /// and this node. `owns` would be the wrong test: the owned range may begin before a new
    /// predecessor, or after one that is gone.
    fn found_here(&self, key: Identifier) -> Option<Found> {
        let owner = self.table.me;
        let predecessor = self.table.predecessor?;
        let is_here = self.config.ring.up_to(predecessor.id, key, owner.id);
        is_here.then_some(Found { key, owner, predecessor, hops: 0, timeouts: 0 })
    }

    /// Completes a put or get for a key that this node owns or should own.
    fn finish_here(&mut self, call: Call, fx: &mut Fx<'_, K>) {
        let Operation { name, what, .. } = &self.operations[&call];
        let key = name.clone();
        let what = what.clone();
        let answer = match what {
            OperationKind::Lookup(_) => {
                self.retry_later(call, fx);
                return;
            }
            OperationKind::Put(value) => self.put(key, value),
            OperationKind::Get => self.get(&key),
        };
        match answer {
            Answer::Stored => self.finish(call, Reply::Stored, fx),
            Answer::Full => self.finish(call, Reply::Full, fx),
            Answer::Value(value) => self.finish(call, Reply::Value(value), fx),
            _ => self.retry_later(call, fx),
        }
    }

    pub(super) fn on_operation_answer(&mut self, call: Call, from: Peer, answer: Answer, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get_mut(&call) else { return };
        match (answer, &mut operation.search) {
            (Answer::Advice(advice), Some(search)) => {
                search.advised(advice);
                self.advance(call, fx);
            }
            (Answer::Stored, _) => self.finish(call, Reply::Stored, fx),
            (Answer::Full, _) => self.finish(call, Reply::Full, fx),
            (Answer::Value(value), _) => self.finish(call, Reply::Value(value), fx),
            (Answer::NotMine(Some(nearer)), _) if nearer != from => self.ask_nearer(call, nearer, fx),
            _ => self.retry_later(call, fx),
        }
    }

    /// Asks another node that the supposed owner has named as nearer to the key.
    fn ask_nearer(&mut self, call: Call, nearer: Peer, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get_mut(&call) else { return };
        operation.attempts += 1;
        if operation.attempts > self.config.attempts_max || nearer == self.table.me {
            self.retry_later(call, fx);
            return;
        }
        let name = &operation.name;
        let question = match &operation.what {
            OperationKind::Put(value) => Question::Put { key: name.clone(), value: value.clone() },
            OperationKind::Get | OperationKind::Lookup(_) => Question::Get { key: name.clone() },
        };
        self.call(nearer, question, Purpose::Operation(call), fx);
    }

    /// Goes on with an operation without `peer`, which is dead or no member.
    pub(super) fn on_operation_failed(&mut self, call: Call, peer: Peer, fx: &mut Fx<'_, K>) {
        if let Some(Operation { search: Some(search), .. }) = self.operations.get_mut(&call) {
            search.failed(peer.node);
            self.advance(call, fx);
        }
    }

    /// Processes the result of a recursive lookup.
    pub(super) fn on_arrived(&mut self, call: Call, found: Found, fx: &mut Fx<'_, K>) {
        if self.operations.get(&call).is_some_and(|operation| operation.key == found.key) {
            self.finish(call, Reply::Found(found), fx);
        }
    }

    fn retry_later(&mut self, call: Call, fx: &mut Fx<'_, K>) {
        fx.note("chord.retries", 1);
        fx.arm(Timer::Retry(call), self.config.retry_after..=self.config.retry_after);
    }

    fn finish(&mut self, call: Call, reply: Reply, fx: &mut Fx<'_, K>) {
        if let Some(operation) = self.operations.remove(&call) {
            fx.disarm(Timer::Retry(call));
            fx.reply(operation.id, reply);
        }
    }
}
