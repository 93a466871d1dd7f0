//! Random requests of a client that competes with others for the same keys.
//!
//! Every value is written only once, so a value in the store identifies the operation that wrote
//! it.

use std::collections::HashMap;

use synod_check::specification::key_value::{Answer, Blob, Compare, Operand, Relation, Reply, Request, Span};

use crate::rng::Rng;
use crate::value;

/// Numbered keys with a common prefix.
#[derive(Clone, Debug)]
pub struct Keys {
    /// Each key is this text, followed by its number in ten digits.
    pub prefix: String,
    /// Random requests choose among the numbers below this.
    pub count: u64,
    /// The number of consecutive keys in a range.
    pub per_range: u64,
}

impl Keys {
    /// The key with this number.
    pub fn key(&self, number: u64) -> String {
        format!("{}{number:010}", self.prefix)
    }

    /// The span of `count` keys from the one with the number `first` on.
    pub fn span(&self, first: u64, count: u64) -> Span {
        Span::between(self.key(first), self.key(first + count))
    }
}

/// Chooses the requests of one client.
#[derive(Debug)]
pub struct Generator {
    /// The source of its choices.
    pub rng: Rng,
    /// The keys that it reads and writes.
    pub keys: Keys,
    /// The size of its values. A value is longer if it would not be unique otherwise.
    pub value_bytes: usize,
    /// The client's number, with which each of its values begins.
    client: u64,
    /// The number of values that it has made so far.
    written: u64,
    /// For each key, the revision of its last change that this client knows of.
    seen: HashMap<Blob, u64>,
}

impl Generator {
    /// Creates the generator of a client, whose number must be unique.
    pub fn new(client: u64, rng: Rng, keys: Keys, value_bytes: usize) -> Self {
        Self { rng, keys, value_bytes, client, written: 0, seen: HashMap::new() }
    }

    /// A value that was never written before.
    pub fn new_value(&mut self) -> String {
        self.written += 1;
        value::sized(&format!("{}-{}", self.client, self.written), self.value_bytes)
    }

    /// A put of a new value.
    pub fn put(&mut self, key: &str) -> Request {
        Request::put(key, self.new_value())
    }

    /// A put that succeeds only if the key still has the revision that this client saw last. If it
    /// has seen none, the key must not exist.
    pub fn swap(&self, key: &str, value: impl AsRef<[u8]>) -> Request {
        Request::put_if_unchanged(key, self.seen.get(key.as_bytes()).copied().unwrap_or(0), value)
    }

    /// A request of any kind for the key with this number, or for it and its neighbours.
    pub fn request(&mut self, number: u64, reads_percent: u64) -> Request {
        let key = self.keys.key(number);
        let per_range = self.keys.per_range;
        // The keys form groups of `per_range`, and a range is the group of this key.
        let span = self.keys.span(number - number % per_range, per_range);
        if self.rng.percent(reads_percent) {
            return match self.rng.below(100) {
                0..70 => Request::get(key),
                70..87 => Request::range(span),
                87..95 => Request::Range { span, limit: 1 + self.rng.below(per_range), count_only: false },
                _ => Request::Range { span, limit: 0, count_only: true },
            };
        }

        let value = self.new_value();
        let return_previous = self.rng.percent(40);
        match self.rng.below(100) {
            0..37 => Request::Put {
                key: key.as_bytes().into(),
                value: value.as_bytes().into(),
                lease: 0,
                return_previous,
            },
            37..72 => self.swap(&key, value),
            72..81 => Request::Delete { span: Span::key(key), return_previous },
            81..84 => Request::Delete { span: self.keys.span(number, 2), return_previous },
            84..88 => {
                // One key decides whether another one is written.
                let other = self.keys.key(self.rng.below(self.keys.count));
                let operand = Operand::Version(self.rng.below(6));
                let compares =
                    vec![Compare { span: Span::key(&other), operand, relation: Relation::Greater }];
                Request::Txn {
                    compares,
                    success: vec![Request::put(key, value)],
                    failure: vec![Request::range(span)],
                }
            }
            88..94 => {
                // Two keys change in one transaction, which also reads the result.
                let count = self.keys.count.max(2);
                let other = self.keys.key((number + 1 + self.rng.below(count - 1)) % count);
                let second = if self.rng.percent(25) { Request::delete(other) } else { self.put(&other) };
                let success = vec![Request::put(key, value), second, Request::range(span)];
                Request::Txn { compares: Vec::new(), success, failure: Vec::new() }
            }
            _ => {
                // Both branches of this transaction write.
                let operand = Operand::Version(self.rng.below(3));
                let compares = vec![Compare { span: Span::key(&key), operand, relation: Relation::Greater }];
                let success = vec![Request::get(&key), Request::put(&key, value)];
                Request::Txn { compares, success, failure: vec![self.put(&key)] }
            }
        }
    }

    /// Remembers the revisions in an answer for later swaps.
    pub fn learn(&mut self, request: &Request, answer: &Answer) {
        self.learn_part(request, &answer.reply, answer.revision);
    }

    fn learn_part(&mut self, request: &Request, reply: &Reply, revision: u64) {
        match (request, reply) {
            (Request::Put { key, .. }, _) => {
                self.seen.insert(key.clone(), revision);
            }
            (Request::Range { span, count_only: false, .. }, Reply::Range { pairs, .. }) => {
                // If the key does not exist any more, no pair below replaces its old revision.
                self.seen.remove(&span.from);
                self.seen.extend(pairs.iter().map(|pair| (pair.key.clone(), pair.mod_revision)));
            }
            (Request::Txn { success, failure, .. }, Reply::Txn { succeeded, replies }) => {
                let executed = if *succeeded { success } else { failure };
                for (request, reply) in executed.iter().zip(replies) {
                    self.learn_part(request, reply, revision);
                }
            }
            _ => {}
        }
    }
}
