//! The arbiter in each process, which grants its permission to one request at a time.
//!
//! Of two requests the smaller one *precedes* the other. A request that must wait behind a
//! preceding one is sent FAILED. If it precedes all others, the arbiter asks the holder of the
//! permission by INQUIRE to YIELD it. The rules are numbered as in `mod.rs`.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::{Body, DeadlockHandling, Request};

/// The messages to send, and their receivers.
type Messages = Vec<(NodeId, Body)>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Arbiter {
    handling: DeadlockHandling,
    /// The request that has the permission; `None` while the arbiter is free.
    lock: Option<Lock>,
    /// The requests that wait, in the order of precedence.
    queue: BTreeSet<Request>,
    /// The requests in the queue whose process knows that it must wait: it was sent FAILED, or has
    /// yielded.
    sent_failed: BTreeSet<Request>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lock {
    request: Request,
    /// Whether its process was sent INQUIRE. That is done only once for each grant.
    inquired: bool,
}

impl Arbiter {
    pub(super) fn new(handling: DeadlockHandling) -> Self {
        Arbiter { handling, lock: None, queue: BTreeSet::new(), sent_failed: BTreeSet::new() }
    }

    pub(super) fn granted(&self) -> Option<Request> {
        self.lock.map(|lock| lock.request)
    }

    pub(super) fn queue(&self) -> impl Iterator<Item = Request> + '_ {
        self.queue.iter().copied()
    }

    pub(super) fn waits(&self, request: Request) -> bool {
        self.queue.contains(&request)
    }

    pub(super) fn was_sent_failed(&self, request: Request) -> bool {
        self.sent_failed.contains(&request)
    }

    /// Processes a request (rules 2 and 6).
    pub(super) fn request(&mut self, request: Request) -> Messages {
        let Some(lock) = &mut self.lock else {
            self.lock = Some(Lock { request, inquired: false });
            return Vec::from([(request.node, Body::Grant(request))]);
        };

        let former_first = self.queue.first().copied();
        let preceded = lock.request <= request || former_first.is_some_and(|first| first <= request);
        self.queue.insert(request);

        let mut answers = Vec::new();
        match self.handling {
            DeadlockHandling::None => {}
            DeadlockHandling::Full | DeadlockHandling::AsPublished if preceded => {
                self.sent_failed.insert(request);
                answers.push((request.node, Body::Failed(request)));
            }
            DeadlockHandling::Full | DeadlockHandling::AsPublished => {
                if !lock.inquired {
                    lock.inquired = true;
                    answers.push((lock.request.node, Body::Inquire(lock.request)));
                }
                // Rule 6: the request that was first must learn that it is not next any more.
                if self.handling == DeadlockHandling::Full
                    && let Some(former) = former_first
                    && !self.sent_failed.contains(&former)
                {
                    self.sent_failed.insert(former);
                    answers.push((former.node, Body::Failed(former)));
                }
            }
        }
        answers
    }

    /// Processes a YIELD (rule 4).
    pub(super) fn yielded(&mut self, request: Request) -> Messages {
        if self.granted() != Some(request) {
            return Vec::new();
        }
        // A process that yields knows that it is not the next one.
        self.queue.insert(request);
        self.sent_failed.insert(request);
        self.grant_first()
    }

    /// Processes a RELEASE (rule 4).
    pub(super) fn release(&mut self, request: Request) -> Messages {
        if self.granted() == Some(request) { self.grant_first() } else { Vec::new() }
    }

    fn grant_first(&mut self) -> Messages {
        let first = self.queue.pop_first();
        self.lock = first.map(|request| Lock { request, inquired: false });
        let Some(request) = first else { return Vec::new() };
        self.sent_failed.remove(&request);
        Vec::from([(request.node, Body::Grant(request))])
    }
}
