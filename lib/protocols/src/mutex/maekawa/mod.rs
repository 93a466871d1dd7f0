//! Maekawa's algorithm: mutual exclusion with the permission of about √N processes instead of all.
//!
//! # The problem
//!
//! N processes that communicate only by messages want to enter a critical section one at a time. If
//! each asks all others, an entry takes a number of messages proportional to N (Ricart and Agrawala
//! 1981: 2(N-1)). With Maekawa's algorithm ("A √N Algorithm for Mutual Exclusion in Decentralized
//! Systems", ACM Transactions on Computer Systems 3(2), 1985) a process asks only its *request set*
//! of K processes. The sets are chosen so that any two have a member in common (`coterie.rs`). That
//! member gives its permission to one process at a time, so no two processes can have all
//! permissions of their sets. All processes are equal: each one makes requests, and is an arbiter
//! for those whose sets contain it.
//!
//! # The rules
//!
//! 1. To enter, a process sends REQUEST with its Lamport clock as stamp to its request set (section
//!    3.2, step 1). Lower stamps precede higher ones, and the process id decides between equal
//!    ones.
//! 2. A free arbiter answers GRANT (the paper: LOCKED) and is locked. A locked one queues the
//!    request. If the request that locked it or a waiting one precedes the new one, it answers
//!    FAILED. Otherwise it sends INQUIRE to the process that locked it, but only once (step 2).
//! 3. A process that receives INQUIRE returns the permission with YIELD (RELINQUISH) if it knows
//!    that it cannot enter yet: another arbiter has sent it FAILED or got its permission back by
//!    YIELD, and has not granted since. If the process is inside it ignores the INQUIRE, because
//!    RELEASE will follow. Otherwise it answers when it knows (step 3).
//! 4. After YIELD an arbiter queues the request of the yielding process again. After YIELD and
//!    RELEASE it grants the first request in its queue, or is free (steps 4 to 6).
//! 5. A process with all permissions enters. When it leaves it sends RELEASE to its request set
//!    (step 5).
//! 6. *Not in the published paper*: a new request may precede a queued one that was not sent
//!    FAILED, because the arbiter sent INQUIRE on its behalf. Then the queued one is sent FAILED
//!    now. Otherwise it could keep permissions and wait without knowing that it is not next, which
//!    allows a circular wait (Sanders, "The Information Structure of Distributed Mutual Exclusion
//!    Algorithms", 1987). [`DeadlockHandling::AsPublished`] omits this rule, to show the deadlock.
//!
//! Each message names the request that it refers to, and messages about earlier requests are
//! ignored.
//!
//! # What is guaranteed
//!
//! - *Mutual exclusion*: at most one process is inside.
//! - *No deadlock*: if processes wait, and none stays inside for ever, one of them enters.
//! - *Fairness*: once all arbiters of a request know it, every other process enters at most twice
//!   before it ([`BYPASSES_MAX`]; `invariants.rs` gives the reason).
//!
//! # What is assumed
//!
//! Channels are FIFO and neither lose nor repeat messages ([`Needs::fifo`], [`Needs::reliable`]).
//! Delays and clocks do not matter. Processes do not crash: if one is gone, all processes whose
//! sets contain it wait for ever, and if it restarts without its state it may grant its permission
//! twice. Violations have visible effects: an INQUIRE that overtakes its GRANT is ignored and
//! allows a deadlock, and a repeated GRANT admits two processes.
//!
//! # What it costs
//!
//! Without contention 3(K-1) messages per entry: REQUEST, GRANT and RELEASE for each other member
//! of the set. With contention each arbiter adds FAILED, or INQUIRE, YIELD and a second GRANT. The
//! published bound is 5(K-1), which counts the second GRANT for the other request. A single request
//! can cause up to 6(K-1) (`cost.rs`). If all processes always want to enter it is 4(K-1). The
//! synchronization delay, from one process leaving to the next one entering, is two message delays:
//! RELEASE to the common arbiter and GRANT from it. It is one if either process is that arbiter.
//! With a projective plane K is about √N.
//!
//! # What is left out
//!
//! Crashes and lost messages: there is no failure detector, no retransmission and no change of the
//! sets. Fencing of the protected resource: a process leaves when its client says so, or after
//! [`Config::hold`]. Withdrawal of requests, and priorities other than time.
//!
//! # Example
//!
//! Two of three processes are up: `n1` enters when `n2` agrees.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::mutex::{Command, Reply, maekawa::*};
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let coterie = Coterie::plane(1)?; // the request set of n1 is n1 and n2
//! let mut group = synod_sim::manual::Cluster::new();
//! nodes.into_iter().for_each(|me| group.start(me, Maekawa::new(me, Config::of(&coterie, me))));
//! let request = group.command(nodes[0], Command::Enter);
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!(group.reply(request), Some(&Reply::Entered));
//! # Ok::<(), CoterieError>(())
//! ```

mod arbiter;
pub mod cost;
mod coterie;
mod describe;
pub mod invariants;
mod message;
mod projective_plane;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::{Command, Reply};
use crate::credible::credible_max;
use crate::pictures;
use arbiter::Arbiter;
pub use coterie::{Coterie, CoterieError};
pub use describe::Setup;
pub use invariants::BYPASSES_MAX;
pub use message::{Body, Message, Request};
pub use projective_plane::{ORDER_MAX, difference_set, points};

#[allow(deprecated)]
pub use crate::released::Handling;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// Options of a process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The processes whose permission it asks, itself included.
    pub request_set: BTreeSet<NodeId>,
    /// How circular waits are prevented.
    pub handling: DeadlockHandling,
    /// Leave after this time inside; `None`: at the client's command.
    pub hold: Option<Duration>,
    /// Whether messages to itself are sent over the network. The papers do not count them, but some
    /// assume that they take the time of a message. Otherwise a process's own permission takes no
    /// time.
    pub own_by_network: bool,
}

impl Config {
    /// The options of `node` with its set from `coterie`. It has full deadlock handling, leaves at
    /// its client's command, and asks itself without messages.
    pub fn of(coterie: &Coterie, node: NodeId) -> Self {
        Config {
            request_set: coterie.set(node),
            handling: DeadlockHandling::Full,
            hold: None,
            own_by_network: false,
        }
    }
}

/// How circular waits are prevented.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeadlockHandling {
    /// With FAILED, INQUIRE and YIELD, including rule 6.
    #[default]
    Full,
    /// With FAILED, INQUIRE and YIELD as published in 1985, without rule 6.
    AsPublished,
    /// They are not prevented: a locked arbiter only queues requests.
    None,
}

/// A report to the program that embeds the process.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// This process is inside.
    Entered(Request),
    /// This process is outside again.
    Left(Request),
}

/// The timers of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The configured time inside has passed.
    Leave,
}

/// A request in progress, and the answers of its arbiters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Attempt {
    /// Its stamp and process, by which arbiters decide between competing requests.
    pub request: Request,
    /// The client's command that waits for it.
    pub client: RequestId,
    /// The arbiters that gave their permission.
    pub grants: BTreeSet<NodeId>,
    /// The arbiters that sent FAILED or got their permission back, and have not granted since.
    pub failed: BTreeSet<NodeId>,
    /// The arbiters whose INQUIRE is not answered yet.
    pub inquiries: BTreeSet<NodeId>,
    /// Whether the process is inside.
    pub inside: bool,
}

/// A process, which makes requests and is an arbiter for others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Maekawa {
    me: NodeId,
    config: Config,
    clock: u64,
    attempt: Option<Attempt>,
    arbiter: Arbiter,
}

impl Maekawa {
    /// A process without a request.
    pub fn new(me: NodeId, config: Config) -> Self {
        let arbiter = Arbiter::new(config.handling);
        Maekawa { me, config, clock: 0, attempt: None, arbiter }
    }

    /// Whether this process is inside.
    pub fn is_inside(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.inside)
    }

    /// Its request in progress.
    pub fn attempt(&self) -> Option<&Attempt> {
        self.attempt.as_ref()
    }

    /// The processes whose permission it asks.
    pub fn request_set(&self) -> &BTreeSet<NodeId> {
        &self.config.request_set
    }

    /// The request that has this arbiter's permission.
    pub fn granted(&self) -> Option<Request> {
        self.arbiter.granted()
    }

    /// The requests that wait for this arbiter's permission, in the order of precedence.
    pub fn queue(&self) -> impl Iterator<Item = Request> + '_ {
        self.arbiter.queue()
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Effects<'_, Self>) {
        match command {
            Command::Enter if self.attempt.is_none() => self.make_request(id, fx),
            Command::Leave if self.is_inside() => self.leave(fx),
            Command::Enter | Command::Leave => fx.reply(id, Reply::Refused),
        }
    }

    /// Makes a request (rule 1).
    fn make_request(&mut self, client: RequestId, fx: &mut Effects<'_, Self>) {
        self.clock += 1;
        let request = Request { stamp: self.clock, node: self.me };
        self.attempt = Some(Attempt {
            request,
            client,
            grants: BTreeSet::new(),
            failed: BTreeSet::new(),
            inquiries: BTreeSet::new(),
            inside: false,
        });
        self.send_to_request_set(Body::Request(request), fx);
    }

    /// Leaves the critical section (rule 5).
    fn leave(&mut self, fx: &mut Effects<'_, Self>) {
        let Some(attempt) = self.attempt.take() else { return };
        fx.disarm(Timer::Leave);
        fx.emit(Event::Left(attempt.request));
        self.send_to_request_set(Body::Release(attempt.request), fx);
    }

    fn send_to_request_set(&mut self, body: Body, fx: &mut Effects<'_, Self>) {
        // The process sends to itself last, so that its own arbiter answers after all have been
        // asked.
        let me = self.me;
        let set = self.config.request_set.clone();
        for member in set.iter().filter(|member| **member != me) {
            self.send(*member, body, fx);
        }
        if set.contains(&me) {
            self.send(me, body, fx);
        }
    }

    /// Sends a message. One to this process itself is handled at once, within this call, unless
    /// `own_by_network` is set.
    fn send(&mut self, to: NodeId, body: Body, fx: &mut Effects<'_, Self>) {
        if to == self.me && !self.config.own_by_network {
            self.receive(self.me, body, fx);
            return;
        }
        fx.send(to, Message { clock: self.clock, body });
    }

    fn receive(&mut self, from: NodeId, body: Body, fx: &mut Effects<'_, Self>) {
        match body {
            Body::Request(request) if request.node == from => {
                self.arbitrate(fx, |arbiter| arbiter.request(request))
            }
            Body::Yield(request) if request.node == from => {
                self.arbitrate(fx, |arbiter| arbiter.yielded(request))
            }
            Body::Release(request) if request.node == from => {
                self.arbitrate(fx, |arbiter| arbiter.release(request))
            }
            Body::Grant(request) if self.is_current(request, from) => self.on_grant(from, fx),
            Body::Failed(request) if self.is_current(request, from) => self.on_failed(from, fx),
            Body::Inquire(request) if self.is_current(request, from) => self.on_inquire(from, fx),
            // The grant is for no current request of this process. If the request was its own, it
            // returns the permission, or the arbiter would stay locked.
            Body::Grant(request) => {
                fx.note("maekawa.stale", 1);
                if request.node == self.me {
                    self.send(from, Body::Release(request), fx);
                }
            }
            _ => fx.note("maekawa.stale", 1),
        }
    }

    /// Applies one of the rules of this process's arbiter, and sends the messages that it returns.
    fn arbitrate(
        &mut self,
        fx: &mut Effects<'_, Self>,
        rule: impl FnOnce(&mut Arbiter) -> Vec<(NodeId, Body)>,
    ) {
        for (to, body) in rule(&mut self.arbiter) {
            self.send(to, body, fx);
        }
    }

    /// Whether this is the current request, and the arbiter is in the request set.
    fn is_current(&self, request: Request, arbiter: NodeId) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.request == request)
            && self.config.request_set.contains(&arbiter)
    }

    /// Notes a permission, and enters if it was the last one (rule 5).
    fn on_grant(&mut self, arbiter: NodeId, fx: &mut Effects<'_, Self>) {
        let Some(attempt) = &mut self.attempt else { return };
        attempt.grants.insert(arbiter);
        attempt.failed.remove(&arbiter);
        if attempt.inside || attempt.grants != self.config.request_set {
            return;
        }

        attempt.inside = true;
        attempt.inquiries.clear();
        fx.note("mutex.entered", 1);
        fx.reply(attempt.client, Reply::Entered);
        fx.emit(Event::Entered(attempt.request));
        if let Some(hold) = self.config.hold {
            fx.arm(Timer::Leave, hold..=hold);
        }
    }

    /// Processes a FAILED. The process cannot enter yet, so it answers the INQUIREs that it had put
    /// off (rule 3).
    fn on_failed(&mut self, arbiter: NodeId, fx: &mut Effects<'_, Self>) {
        let Some(attempt) = &mut self.attempt else { return };
        attempt.failed.insert(arbiter);
        let inquiries = core::mem::take(&mut attempt.inquiries);
        for arbiter in inquiries {
            self.yield_grant(arbiter, fx);
        }
    }

    /// Answers an INQUIRE (rule 3).
    fn on_inquire(&mut self, arbiter: NodeId, fx: &mut Effects<'_, Self>) {
        let Some(attempt) = &mut self.attempt else { return };
        if attempt.inside {
            return;
        }
        if !attempt.grants.contains(&arbiter) {
            // On FIFO channels an INQUIRE comes after its GRANT.
            fx.note("maekawa.inquired_before_grant", 1);
            return;
        }
        if attempt.failed.is_empty() {
            // It may still get all permissions, so it answers later.
            attempt.inquiries.insert(arbiter);
        } else {
            attempt.inquiries.remove(&arbiter);
            self.yield_grant(arbiter, fx);
        }
    }

    /// Returns an arbiter's permission with YIELD, if this process has it (rule 3).
    fn yield_grant(&mut self, arbiter: NodeId, fx: &mut Effects<'_, Self>) {
        let Some(attempt) = &mut self.attempt else { return };
        if attempt.grants.remove(&arbiter) {
            attempt.failed.insert(arbiter);
            let request = attempt.request;
            self.send(arbiter, Body::Yield(request), fx);
        }
    }
}

impl Machine for Maekawa {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { fifo: true, reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::mutex::MAEKAWA;
    const SENTENCES: &'static [Sentence] = pictures::mutex::MAEKAWA_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Receive { from, message } => {
                // An implausibly high clock is not adopted, because the own clock could overflow.
                if message.clock <= credible_max(self.clock) {
                    self.clock = self.clock.max(message.clock);
                }
                self.receive(from, message.body, fx);
            }
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Fire(Timer::Leave) if self.is_inside() => self.leave(fx),
            Input::Start { .. } | Input::Fire(_) | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.flag("inside", self.is_inside());
        if let Some(attempt) = &self.attempt {
            view.show("request", attempt.request);
            view.list("grants", &attempt.grants);
            view.list("failed", &attempt.failed);
            view.list("inquiries", &attempt.inquiries);
        }
        view.list("granted to", self.granted());
        view.list("queue", self.queue());
        view.show("clock", self.clock);

        // `_set` is only for `pictures/mutex.rs`. It marks each arbiter as not asked (•), as having
        // granted (✓), or as awaited (?).
        let mark = |arbiter: &NodeId| match &self.attempt {
            None => "•",
            Some(attempt) if attempt.grants.contains(arbiter) => "✓",
            Some(_) => "?",
        };
        let arbiters = self.request_set().iter();
        view.pairs("_set", arbiters.map(|node| (alloc::format!("The arbiters/{node}"), mark(node))));

        let is_awaited =
            |arbiter: &NodeId| self.attempt.as_ref().is_some_and(|attempt| !attempt.grants.contains(arbiter));
        view.waits_for(self.request_set().iter().copied().filter(is_awaited));
    }
}
