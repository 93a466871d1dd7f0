//! Single-decree Paxos: nodes that may crash and restart agree on one value, for good.
//!
//! # The problem
//!
//! Several nodes propose values. One value is to be *chosen*, and every node that learns the
//! outcome must learn the same. Messages may be lost, delayed, repeated and reordered, and nodes
//! may crash and restart at any moment. A single node could decide, but not while it is down. So a
//! majority chooses. The difficulty: at the moment when a value has its majority, perhaps no single
//! node knows it. The algorithm is Lamport's ("The Part-Time Parliament", 1998). The rules here
//! follow "Paxos Made Simple", 2001: *the paper*.
//!
//! # The rules, and where they are
//!
//! - **A ballot is never used twice.** It consists of a round and the proposer's id, and is written
//!   to disk before any message names it (paper, sections 2.2 and 2.5): `proposer.rs`.
//! - **Phase 1**: a proposer sends its ballot to the acceptors. An acceptor promises unless it has
//!   promised a higher one, and reports the highest-numbered proposal that it has accepted (section
//!   2.2). A promise that reports no proposal binds as well: `acceptor.rs`.
//! - **Phase 2**: with promises from a quorum, the proposer proposes *the value of the
//!   highest-numbered proposal reported*, or its own value if there was none. An acceptor accepts
//!   unless it has promised a higher ballot (P1a): `proposer.rs`, `acceptor.rs`.
//! - **A value is chosen** when a quorum of acceptors has accepted it under one ballot. The
//!   proposer that sees this notifies the learners, or each acceptor sends them its vote (section
//!   2.3): `learner.rs`.
//! - **Promises and acceptances are on disk before they are sent** (section 2.5): an answer is held
//!   back until its write is durable.
//!
//! Every node has the code of all three roles and plays those that the [`Config`] gives it.
//! Proposers, acceptors and learners may be the same nodes or not. A node calls its own acceptor
//! without a message, and that answer also counts only when it is durable.
//!
//! Why this is safe: any two quorums have an acceptor in common. If a value is chosen under ballot
//! n, then phase 1 of each higher ballot gets a promise from an acceptor that accepted it. Any
//! higher-numbered proposal that is reported was made by the same rule. So by induction all higher
//! ballots propose this value. `invariants.rs` states these properties as functions.
//!
//! # What is guaranteed
//!
//! - *Agreement*: no two nodes ever learn different values, even after restarts.
//! - *Validity*: a value that is learned was proposed by a client.
//! - *P2c*: a value is proposed under a ballot only if some quorum has not accepted a different one
//!   below it, and never will.
//! - *Termination* with probability 1, but without a time limit: if a proposer keeps trying, a
//!   quorum of acceptors is up and messages arrive from time to time. Competing proposers back off
//!   for random, growing times. No protocol can guarantee more if delays are unbounded (Fischer,
//!   Lynch and Paterson, 1985).
//!
//! # What is assumed
//!
//! Stable storage: a write that an acceptor's disk has confirmed survives a crash. If an acceptor
//! forgets, two values can be chosen, so a node whose disk was wiped must not return under its old
//! id. Nodes are not malicious; invalid messages are dropped and counted as `paxos.nonsense`. All
//! nodes have the same configuration, which never changes.
//!
//! # What it costs
//!
//! With one proposer and n acceptors on other nodes: 4n messages and 4 message delays until the
//! proposer knows the outcome (prepare, promise, accept, accepted), then one more delay and one
//! message per learner. The nodes force 2n + 1 writes, of which 3 follow one another. If the
//! proposer is one of the n acceptors, it takes 4(n-1) messages and 2n forced writes. `cost.rs` has
//! the formulas, also for acceptors that notify the learners themselves. In memory, a proposer
//! keeps one value and one vote per acceptor, and an acceptor one proposal and one ballot. On disk,
//! each write replaces the ones before it.
//!
//! # Where this differs from the paper, and why
//!
//! - *A refused proposer gets an answer* ([`Message::Rejected`]) and backs off before its next
//!   ballot. The paper leaves both open.
//! - *A node that knows the outcome answers every request with it*, which ends late ballots early.
//! - *Phase 1 and phase 2 may have quorums of different sizes* ([`Config::prepare_quorum`]): only
//!   quorums of different phases must intersect (Howard, Malkhi and Spiegelman, "Flexible Paxos",
//!   2016).
//!
//! # What is left out
//!
//! A sequence of decisions with a stable leader ([`multi_paxos`](super::multi_paxos)), changes of
//! the membership, fast and generalized variants, and Byzantine faults. The outcome itself is not
//! written to disk: a restarted node requests it again. [`Command::Learn`] only collects the votes
//! of acceptors: if no quorum has accepted under one ballot, only a proposer can bring about a
//! decision.
//!
//! # Example
//!
//! Three nodes that play every role, driven by the simulator's manual driver. `n1` proposes.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//! use synod_machine::NodeId;
//! use synod_protocols::consensus::paxos::*;
//!
//! let names = [NodeId(1), NodeId(2), NodeId(3)];
//! let config = Arc::new(Config::colocated(names));
//! let mut cluster = synod_sim::manual::Cluster::new();
//! for me in names {
//!     cluster.start(me, Paxos::new(me, config.clone()));
//! }
//! let request = cluster.command(NodeId(1), Command::Propose('X'));
//! cluster.run(Duration::from_secs(1), |_| ());
//! assert_eq!(cluster.reply(request), Some(&Reply::Chosen('X')));
//! assert!(cluster.machines().all(|(_, paxos)| paxos.learned() == Some(&'X')));
//! ```

mod acceptor;
mod config;
pub mod cost;
mod describe;
pub mod invariants;
mod learner;
mod proposer;
mod symmetry;
mod types;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

#[doc(hidden)]
pub use config::Flaws;
pub use config::{Announce, Config};
pub use types::*;

pub use crate::config_error::ConfigError;
use crate::credible::credible_max;
use crate::pictures;
use acceptor::{Acceptor, LocalAnswer};
use learner::Learner;
pub use proposer::Phase;
use proposer::Proposer;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One node of a group that agrees on one value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Paxos<V> {
    me: NodeId,
    config: Arc<Config>,
    proposer: Proposer<V>,
    acceptor: Acceptor<V>,
    learner: Learner<V>,
    /// Answers of the node's own acceptor to its other roles, oldest first.
    local: VecDeque<LocalAnswer<V>>,
}

type Fx<'a, V> = Effects<'a, Paxos<V>>;

impl<V: Value> Paxos<V> {
    /// The node `me` of the group that `config` describes. Its writes before a restart come with
    /// `Input::Start`.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Arc<Config>) -> Self {
        if let Err(error) = config.validate() {
            panic!("expected a valid configuration, found: {error}");
        }
        Paxos::new_unchecked(me, config)
    }

    /// As [`Paxos::new`], but allows quorums that do not intersect, to show what goes wrong.
    #[doc(hidden)]
    pub fn new_unchecked(me: NodeId, config: Arc<Config>) -> Self {
        Paxos {
            me,
            config,
            proposer: Proposer::default(),
            acceptor: Acceptor::default(),
            learner: Learner::default(),
            local: VecDeque::new(),
        }
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.me
    }

    /// The configuration of the group.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The chosen value, if this node knows it.
    pub fn learned(&self) -> Option<&V> {
        self.learner.learned.as_ref()
    }

    /// The state of its acceptor.
    pub fn pledge(&self) -> &Pledge<V> {
        &self.acceptor.pledge
    }

    /// The state of its acceptor that is durable.
    pub fn durable_pledge(&self) -> &Pledge<V> {
        &self.acceptor.durable
    }

    /// The phase of its proposer.
    pub fn phase(&self) -> &Phase<V> {
        &self.proposer.phase
    }

    /// The value that its proposer got from a client.
    pub fn wanted(&self) -> Option<&V> {
        self.proposer.wanted.as_ref()
    }

    fn is_acceptor(&self) -> bool {
        self.config.acceptors.contains(&self.me)
    }

    fn start(&mut self, saved: alloc::vec::Vec<Write<V>>) {
        for write in saved {
            match write {
                Write::Attempted(ballot) => self.proposer.seen = self.proposer.seen.max(ballot),
                Write::Pledged(pledge) => self.acceptor = Acceptor::restored(pledge),
            }
        }
        // The acceptor's promise includes the ballots of this node's own proposer.
        self.proposer.seen = self.proposer.seen.max(self.acceptor.pledge.promised);
    }

    fn receive(&mut self, from: NodeId, message: Message<V>, fx: &mut Fx<V>) {
        if !self.is_valid(from, &message) {
            fx.note("paxos.nonsense", 1);
            return;
        }
        if let Some(bound) = self.exceeded_bound(&message) {
            // This node raises its own next ballot to the bound. So if the others have accepted an
            // invalid ballot that this node has missed, it catches up after some requests.
            self.proposer.seen = bound;
            fx.note("paxos.nonsense", 1);
            return;
        }
        match message {
            Message::Chosen(value) => {
                let is_own = false;
                self.learn(value, is_own, fx);
            }
            Message::Prepare { .. } | Message::Accept(_) | Message::Inquire
                if self.learner.learned.is_some() =>
            {
                self.send_chosen(from, fx);
            }
            Message::Prepare { ballot } => self.on_prepare(from, ballot, fx),
            Message::Accept(proposal) => self.on_accept(proposal, fx),
            Message::Inquire => self.on_inquire(from, fx),
            Message::Promise { ballot, accepted } => self.on_promise(from, ballot, accepted, fx),
            Message::Accepted(proposal) => self.on_accepted(from, proposal, fx),
            Message::Rejected { ballot, promised } => self.on_rejected(ballot, promised, fx),
        }
    }

    /// Whether that node may send such a message, and this one plays the role that it is for.
    fn is_valid(&self, from: NodeId, message: &Message<V>) -> bool {
        let config = &self.config;
        match message {
            Message::Prepare { ballot } | Message::Accept(Proposal { ballot, .. }) => {
                from == ballot.proposer && config.proposers.contains(&from) && self.is_acceptor()
            }
            Message::Promise { ballot, accepted } => {
                // Nothing was accepted above the ballot that is promised.
                let is_earlier = accepted.as_ref().is_none_or(|proposal| proposal.ballot <= *ballot);
                ballot.proposer == self.me && config.acceptors.contains(&from) && is_earlier
            }
            Message::Rejected { ballot, .. } => {
                ballot.proposer == self.me && config.acceptors.contains(&from)
            }
            Message::Accepted(_) => config.acceptors.contains(&from),
            Message::Chosen(_) | Message::Inquire => true,
        }
    }

    /// A ballot of the highest round that can be valid (`credible_max`), if the message names a
    /// still higher round. `None` if it does not.
    fn exceeded_bound(&self, message: &Message<V>) -> Option<Ballot> {
        let named = match message {
            Message::Prepare { ballot } => *ballot,
            Message::Accept(proposal) | Message::Accepted(proposal) => proposal.ballot,
            Message::Rejected { promised, .. } => *promised,
            Message::Promise { .. } | Message::Chosen(_) | Message::Inquire => return None,
        };
        let seen = self.proposer.seen.max(self.acceptor.pledge.promised);
        let most = credible_max(seen.round);
        (named.round > most).then_some(Ballot { round: most, ..seen })
    }

    /// Sends an answer once the acceptor's state is durable, or keeps it for this node's own roles.
    fn send_when_durable(&mut self, to: NodeId, message: Message<V>, fx: &mut Fx<V>) {
        let after =
            if self.config.flaws.answer_before_durable { None } else { self.acceptor.newest_unsynced() };
        if to == self.me {
            self.local.push_back(LocalAnswer { after, message });
            return;
        }
        match after {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// Delivers the answers of this node's own acceptor that no longer wait for the disk. `durable`
    /// is the ticket of this step's `Input::Durable`, and `None` in any other step.
    fn deliver_local(&mut self, durable: Option<Ticket>, fx: &mut Fx<V>) {
        // `None` is less than any ticket, so an answer that waits for no write is ready.
        while let Some(answer) = self.local.pop_front_if(|answer| answer.after <= durable) {
            self.receive(self.me, answer.message, fx);
        }
    }

    fn command(&mut self, id: RequestId, command: Command<V>, fx: &mut Fx<V>) {
        if let Some(value) = &self.learner.learned {
            fx.reply(id, Reply::Chosen(value.clone()));
            return;
        }
        if self.learner.waiting.len() >= self.config.requests_max {
            fx.reply(id, Reply::Refused(Refusal::Overloaded));
            return;
        }
        match command {
            Command::Propose(_) if !self.config.proposers.contains(&self.me) => {
                fx.reply(id, Reply::Refused(Refusal::NotProposer));
            }
            Command::Propose(value) => {
                self.learner.waiting.push(id);
                self.propose(value, fx);
            }
            Command::Learn => {
                self.learner.waiting.push(id);
                self.inquire(fx);
            }
        }
    }
}

impl<V: Value> Machine for Paxos<V> {
    type Message = Message<V>;
    type Timer = Timer;
    type Command = Command<V>;
    type Reply = Reply<V>;
    type Event = Event<V>;
    type Write = Write<V>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::consensus::PAXOS;
    const SENTENCES: &'static [Sentence] = pictures::consensus::PAXOS_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let mut durable = None;
        match input {
            Input::Start { saved } => self.start(saved),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Fire(Timer::Attempt) => self.attempt(fx),
            Input::Fire(Timer::Retry) => self.send_requests(fx),
            Input::Fire(Timer::Learn) => self.inquire(fx),
            Input::Durable(ticket) => {
                self.acceptor.confirm(ticket);
                durable = Some(ticket);
            }
            Input::Link { .. } => {}
        }
        self.deliver_local(durable, fx);
    }

    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        Some(self.config.acceptors.clone())
    }

    fn inspect(&self, view: &mut View) {
        let Pledge { promised, accepted } = &self.acceptor.pledge;
        view.list("chosen", &self.learner.learned);
        view.show("promised", promised);
        view.list("accepted", accepted);
        match &self.proposer.phase {
            Phase::Idle => view.text("phase", "idle"),
            Phase::BackingOff => view.text("phase", "backs off"),
            Phase::Preparing { ballot, .. } => view.text("phase", format_args!("prepares {ballot}")),
            Phase::Accepting(proposal) => view.text("phase", format_args!("proposes {proposal:?}")),
        }
        view.list("wanted", &self.proposer.wanted);
        view.show("seen", self.proposer.seen);
        view.show("waiting", self.learner.waiting.len());

        // The entries that begin with `_` are only for the laboratory's pictures and sentences.
        let mut ballots = alloc::vec::Vec::new();
        if promised.round > 0 {
            ballots.push((alloc::format!("Ballot {promised}/promised"), "✓".into()));
        }
        if let Some(Proposal { ballot, value }) = accepted {
            ballots.push((alloc::format!("Ballot {ballot}/accepted"), alloc::format!("{value:?}")));
        }
        view.pairs("_ballots", ballots);
        view.show("_promises needed", self.config.prepare_quorum);
        view.show("_votes needed", self.config.accept_quorum);
        if self.config.flaws.ignore_accepted {
            view.text("_bug", "ignore-accepted");
        }
        view.waits_for(self.unanswered());
    }
}
