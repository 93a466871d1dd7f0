//! The impossibility of consensus with one faulty process, and the most that a deterministic
//! protocol can do.
//!
//! # The problem
//!
//! N processes each begin with 0 or 1 and must decide on one of these values. Messages arrive, but
//! take any time, so a crashed process cannot be distinguished from a slow one. Fischer, Lynch and
//! Paterson ("Impossibility of Distributed Consensus with One Faulty Process", JACM 1985, *the
//! paper*) show that no deterministic protocol always decides here if a single process may crash
//! (theorem 1). They also give a protocol that does decide if processes crash only before it begins
//! (theorem 2). That protocol is the machine of this module.
//!
//! # Why it is impossible
//!
//! A configuration is the state of all processes with the messages under way. It is *bivalent* if
//! either value can still be decided, depending on the order of events.
//!
//! 1. There is a bivalent first configuration (lemma 2). Otherwise two first configurations that
//!    differ in the input of one process lead to different decisions. But that process may crash at
//!    once, and then the others cannot tell the two apart.
//! 2. From a bivalent configuration, and for any event that is possible in it, there is an order of
//!    events that ends with this event and leads to a bivalent configuration (lemma 3).
//!
//! So an adversary that only orders events can let each process take steps, and each message
//! arrive, and no process ever decides. The laboratory has such an adversary. It keeps Paxos
//! undecided for any number of steps, and safety is never violated. It cannot hold up
//! [`ben_or`](super::ben_or) in this way, because it does not control the coins.
//!
//! # The rules of the protocol
//!
//! Section 4 of the paper, with L = ⌈(N + 1) / 2⌉, a majority.
//!
//! 1. Each process sends a *hello* to all, and waits for those of L - 1 others. This defines a
//!    graph with an edge from each process to those that took its hello.
//! 2. It sends its input and the senders of these hellos to all. Then it waits for the same message
//!    from each of these senders, from the senders that they name, and so on: from all its
//!    ancestors in the graph.
//! 3. Among its ancestors is exactly one *initial clique*: processes that are all ancestors of each
//!    other, and have no further ancestors. All processes find the same one. It decides the input
//!    of the clique's first member, by name.
//!
//! # What is guaranteed
//!
//! - *Agreement*: no two processes decide different values.
//! - *Validity*: the value that is decided was the input of a process.
//! - *Termination*, if a majority is alive at the beginning and no process crashes after it.
//!
//! # What is assumed
//!
//! Messages between live processes arrive, and no process crashes once the protocol has begun. If
//! one process crashes between its two messages, those that took its hello wait for ever: theorem 1
//! says that some such moment exists in every protocol.
//!
//! # What it costs
//!
//! 2 N (N - 1) messages and two message delays, if all are alive.
//!
//! # What is left out
//!
//! The paper leaves open how the clique's inputs determine the decision: "any agreed-upon rule". The
//! rule here takes one input, so that it is easy to see what the order of messages does.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::binary::{BinaryProcess, Bit, Command, REQUESTS_MAX, Reply};
use crate::pictures;
use crate::quorum::majority;

mod clique;
pub mod cost;
mod describe;
pub mod invariants;
mod message;

pub use clique::Clique;
use clique::{Said, Second};
pub use message::Message;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One of the processes that agree on a bit, if a majority starts alive and none crashes later.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    processes: BTreeSet<NodeId>,
    /// The value of the first client's command. The process sends nothing before it has one.
    input: Option<Bit>,
    /// The first L - 1 others whose hello arrived.
    heard: BTreeSet<NodeId>,
    /// The second messages (rule 2) that it has so far, by sender, its own included.
    said: Said,
    decision: Option<Bit>,
    /// The clients that wait for the decision.
    waiting: Vec<RequestId>,
}

impl Process {
    /// The process `me` of `processes`. The list may contain `me` or not.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>) -> Self {
        Process {
            me,
            processes: processes.into_iter().chain([me]).collect(),
            input: None,
            heard: BTreeSet::new(),
            said: BTreeMap::new(),
            decision: None,
            waiting: Vec::new(),
        }
    }

    /// The initial clique, once it knows all its ancestors.
    pub fn clique(&self) -> Option<Clique> {
        Clique::find(self.me, &self.said)
    }

    /// The processes for whose second message it waits.
    pub fn awaits(&self) -> BTreeSet<NodeId> {
        clique::unknown_ancestors(self.me, &self.said)
    }

    /// The processes whose hello or second message would let it go on.
    fn awaited_in_this_stage(&self) -> BTreeSet<NodeId> {
        if self.decision.is_some() {
            return BTreeSet::new();
        }
        let waits_for_hellos = self.input.is_some() && !self.said.contains_key(&self.me);
        if !waits_for_hellos {
            return self.awaits();
        }
        let is_silent = |node: &NodeId| *node != self.me && !self.heard.contains(node);
        self.processes.iter().copied().filter(is_silent).collect()
    }

    /// The input of a process, if this one knows it.
    fn known_input(&self, node: NodeId) -> Option<Bit> {
        match self.said.get(&node) {
            Some(second) => Some(second.input),
            None if node == self.me => self.input,
            None => None,
        }
    }

    /// The number of hellos that each process takes: L - 1.
    fn hellos_needed(&self) -> usize {
        majority(self.processes.len()) - 1
    }

    fn broadcast(&self, message: &Message, fx: &mut Effects<'_, Self>) {
        for other in self.processes.iter().filter(|other| **other != self.me) {
            fx.send(*other, message.clone());
        }
    }

    fn command(&mut self, id: RequestId, Command::Propose(value): Command, fx: &mut Effects<'_, Self>) {
        if let Some(decided) = self.decision {
            fx.reply(id, Reply::Decided(decided));
            return;
        }
        if self.waiting.len() >= REQUESTS_MAX {
            fx.reply(id, Reply::Refused);
            return;
        }
        self.waiting.push(id);
        if self.input.is_none() {
            self.input = Some(value);
            self.broadcast(&Message::Hello, fx);
            self.go_on(fx);
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Effects<'_, Self>) {
        if !self.is_valid(from, &message) {
            fx.note("flp.nonsense", 1);
            return;
        }
        match message {
            Message::Hello if self.heard.len() < self.hellos_needed() => {
                self.heard.insert(from);
            }
            Message::Hello => {}
            Message::Heard { input, others } => {
                self.said.entry(from).or_insert(Second { input, heard: others });
            }
        }
        self.go_on(fx);
    }

    /// Whether the sender is a member, and names the right number of other members.
    fn is_valid(&self, from: NodeId, message: &Message) -> bool {
        // A second message must name exactly L - 1 other members.
        let is_well_formed = match message {
            Message::Hello => true,
            Message::Heard { others, .. } => {
                others.len() == self.hellos_needed()
                    && !others.contains(&from)
                    && others.is_subset(&self.processes)
            }
        };
        is_well_formed && from != self.me && self.processes.contains(&from)
    }

    /// Sends the second message once it has enough hellos (rule 2), and decides once it knows the
    /// initial clique (rule 3).
    fn go_on(&mut self, fx: &mut Effects<'_, Self>) {
        let Some(input) = self.input else { return };
        if !self.said.contains_key(&self.me) && self.heard.len() == self.hellos_needed() {
            self.said.insert(self.me, Second { input, heard: self.heard.clone() });
            self.broadcast(&Message::Heard { input, others: self.heard.clone() }, fx);
        }

        if self.decision.is_some() {
            return;
        }
        if let Some(clique) = self.clique() {
            fx.note("flp.decided", 1);
            self.decision = Some(clique.decision);
            for id in core::mem::take(&mut self.waiting) {
                fx.reply(id, Reply::Decided(clique.decision));
            }
        }
    }
}

impl BinaryProcess for Process {
    fn id(&self) -> NodeId {
        self.me
    }

    fn input(&self) -> Option<Bit> {
        self.input
    }

    fn decision(&self) -> Option<Bit> {
        self.decision
    }
}

impl Machine for Process {
    type Message = Message;
    type Timer = Never;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::consensus::FLP;
    const SENTENCES: &'static [Sentence] = pictures::consensus::FLP_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Start { .. } | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.list("decided", self.decision);
        view.list("input", self.input);
        view.list("heard", &self.heard);
        view.pairs("said", self.said.iter().map(|(node, second)| (node, second.input)));

        // `_knows` is only for the picture: the inputs that this process knows, and `?` for each
        // process that it waits for.
        let awaited = self.awaited_in_this_stage();
        let mut inputs = Vec::new();
        for node in &self.processes {
            let label = alloc::format!("the input of/{node}");
            if let Some(input) = self.known_input(*node) {
                inputs.push((label, alloc::format!("{input}")));
            } else if awaited.contains(node) {
                inputs.push((label, "?".into()));
            }
        }
        view.pairs("_knows", inputs);
        view.waits_for(awaited);
    }
}
