//! Nodes with accounts, clients that transfer money between them, and the properties.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Describe, Effect, Group, Never, NodeId, RequestId, Ticket};
use synod_protocols::commit::invariants::{CommitNode, agreement, as_told, undecided};
use synod_protocols::commit::{Command, Event, Operation, Outcome, Reply, TransactionId, Vote};
use synod_sim::{ALL_STARTED, Clients, Plan, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::has_scene;

/// A node of a protocol.
pub trait Node:
    Describe<Command = Command<Vec<Operation>>, Reply = Reply, Event = Event, Job = Never> + CommitNode
{
    /// Whether no client and no decision waits for the message.
    fn is_acknowledgement(_: &Self::Message) -> bool {
        false
    }

    /// Whether the node itself waits until the record is durable. Records for which a message or a
    /// reply waits are counted anyway.
    fn is_forced(_: &Self::Write) -> bool {
        false
    }

    /// The size of a record.
    fn record_bytes(record: &Self::Write) -> usize;
}

/// The length of the run that `synod lab run` shows: a commit, and an abort.
pub(super) const STORY: Duration = ms(32);
/// The token of the timer of that run, which is not the number of a node.
const SCENE: u64 = 0;

/// The name of the count of live participants that wait for one dead coordinator.
pub(super) const BLOCKED: &str = "commit.blocked participants, at most";

/// The accounts of each node: few, so that transactions conflict.
const ACCOUNTS: [char; 3] = ['a', 'b', 'c'];

/// The operations of a transaction at each participant.
pub type Work = BTreeMap<NodeId, Vec<Operation>>;

/// All nodes of a run, with a client at each.
#[derive(Debug)]
pub struct Bank<N: Node> {
    group: Group<N>,
    /// The longest pause of a client.
    think: Duration,
    /// If set, only this transaction is made, through `n1`.
    single: Option<Work>,
    /// Whether every transaction is a deposit at all nodes.
    pub(super) only_deposits: bool,
    /// The number of transactions that are left of the scene: a commit, and an abort.
    scene: u64,
    asked: u64,
    names: BTreeMap<RequestId, TransactionId>,
    /// The outcomes that clients received.
    told: BTreeMap<TransactionId, Outcome>,
    in_doubt: u64,
    /// For each transaction of a coordinator that is up, the participants that have not voted Yes,
    /// and all participants besides the coordinator.
    voting: BTreeMap<TransactionId, (BTreeSet<NodeId>, BTreeSet<NodeId>)>,
    /// The transactions whose coordinator crashed after all had voted Yes, with the participants.
    orphans: Vec<(TransactionId, BTreeSet<NodeId>)>,
    blocked: usize,
    healed: bool,
    forced: BTreeSet<(NodeId, Ticket)>,
    acknowledgements: u64,
    messages: u64,
    /// When each participant's decision was durable.
    decided_at: BTreeMap<NodeId, Duration>,
    answered: Option<Duration>,
}

impl<N: Node> Bank<N> {
    /// Clients at every node that pause for at most `think` between transactions.
    pub fn new(config: impl Into<N::Config>, think: Duration) -> Self {
        Bank {
            group: Group::new(config.into()),
            think,
            single: None,
            only_deposits: false,
            scene: 0,
            asked: 0,
            names: BTreeMap::new(),
            told: BTreeMap::new(),
            in_doubt: 0,
            voting: BTreeMap::new(),
            orphans: Vec::new(),
            blocked: 0,
            healed: false,
            forced: BTreeSet::new(),
            acknowledgements: 0,
            messages: 0,
            decided_at: BTreeMap::new(),
            answered: None,
        }
    }

    /// A single transaction.
    pub fn single(config: impl Into<N::Config>, work: Work) -> Self {
        Bank { single: Some(work), ..Bank::new(config, Duration::ZERO) }
    }

    /// A transfer from one account to others, or a deposit. Some participants only read.
    fn draw_work(&self, clients: &mut Clients<N>) -> Work {
        let nodes: Vec<NodeId> = clients.nodes().collect();
        let mut work = Work::new();
        for node in nodes {
            if clients.draw.below(3) == 0 && !self.only_deposits {
                continue;
            }
            let account = *clients.draw.pick(&ACCOUNTS);
            let operation = match clients.draw.below(6) {
                _ if self.only_deposits => Operation::Add(account, 5),
                0 | 1 => Operation::Read(account),
                2 => Operation::Add(account, -3),
                _ => Operation::Add(account, 5),
            };
            work.insert(node, vec![operation]);
        }
        work
    }

    fn ask(&mut self, node: NodeId, clients: &mut Clients<N>) {
        let work = self.single.clone().unwrap_or_else(|| self.draw_work(clients));
        self.commit(node, work, clients);
    }

    /// Begins with the scene if the plan has one.
    pub(super) fn staged(self, plan: &Plan) -> Self {
        Bank { scene: if has_scene(plan) { 2 } else { 0 }, ..self }
    }

    /// n1 pays into an account at each other node. The second time, the last node has to overdraw
    /// its account, and votes No.
    fn play_scene(&mut self, clients: &mut Clients<N>) {
        self.scene -= 1;
        let last = clients.nodes().last();
        let operation = |node| match Some(node) == last && self.scene == 0 {
            true => Operation::Add('c', -3),
            false => Operation::Add('a', 5),
        };
        let others = clients.nodes().filter(|node| *node != NodeId(1) || Some(*node) == last);
        let work = others.map(|node| (node, vec![operation(node)])).collect();
        self.commit(NodeId(1), work, clients);
        if self.scene > 0 {
            clients.after(ms(10), SCENE);
        }
    }

    fn commit(&mut self, node: NodeId, work: Work, clients: &mut Clients<N>) {
        if work.is_empty() {
            return;
        }
        self.asked += 1;
        let name = TransactionId { coordinator: node, number: self.asked };
        let others = work.keys().copied().filter(|other| *other != node).collect();
        self.voting.insert(name, (work.keys().copied().collect(), others));
        let request = clients.send(node.0, node, Command::Commit { number: self.asked, work });
        self.names.insert(request, name);
    }

    /// The number of transactions that ended with this outcome, as far as clients know.
    fn count(&self, outcome: Outcome) -> u64 {
        self.told.values().filter(|told| **told == outcome).count() as u64
    }
}

impl<N: Node> Ensemble for Bank<N> {
    type Machine = N;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<N>) {
        if self.single.is_some() {
            clients.after(ALL_STARTED, 1);
            return;
        }
        if self.scene > 0 {
            clients.after(ALL_STARTED, SCENE);
        }
        let first = if self.scene > 0 { STORY } else { ALL_STARTED };
        for node in clients.nodes().collect::<Vec<_>>() {
            let pause = clients.draw.duration(Duration::ZERO, self.think);
            clients.after(first + pause, node.0);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<N>) -> Result<(), Violation> {
        if token == SCENE {
            self.play_scene(clients);
            return Ok(());
        }
        self.ask(NodeId(token), clients);
        if self.single.is_none() && !self.healed {
            let pause = clients.draw.duration(Duration::ZERO, self.think);
            clients.after(pause, token);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        request: RequestId,
        reply: Reply,
        clients: &mut Clients<N>,
    ) -> Result<(), Violation> {
        if let (Reply::Decided(outcome), Some(name)) = (reply, self.names.remove(&request)) {
            self.told.insert(name, outcome);
            self.voting.remove(&name);
        }
        self.answered.get_or_insert(clients.now().since_start());
        Ok(())
    }

    fn observe(&mut self, _: &Nodes<'_, Self>, step: &Step<'_, N>) -> Result<(), Violation> {
        for effect in step.effects {
            match effect {
                Effect::Emit(Event::Decided(..)) => {
                    self.decided_at.entry(step.node).or_insert(step.time.since_start());
                }
                Effect::Emit(Event::Voted(name, Vote::Yes)) => {
                    if let Some((missing, _)) = self.voting.get_mut(name) {
                        missing.remove(&step.node);
                    }
                }
                Effect::Emit(Event::InDoubt(_)) => self.in_doubt += 1,
                Effect::Send { after, message, .. } => {
                    self.forced.extend(after.map(|ticket| (step.node, ticket)));
                    self.acknowledgements += u64::from(N::is_acknowledgement(message));
                    self.messages += u64::from(!N::is_acknowledgement(message));
                }
                Effect::Reply { after, .. } => {
                    self.forced.extend(after.map(|ticket| (step.node, ticket)));
                }
                Effect::Write { ticket, write } if N::is_forced(write) => {
                    self.forced.insert((step.node, *ticket));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn crashed(&mut self, node: NodeId) {
        let ended = self.voting.extract_if(.., |name, _| name.coordinator == node);
        let voted = ended.filter(|(_, (missing, _))| missing.is_empty());
        self.orphans.extend(voted.map(|(name, (_, others))| (name, others)));
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        survivors: &[NodeId],
        clients: &mut Clients<N>,
    ) -> Result<(), Violation> {
        self.healed = true;
        // Start a new transaction at every node, after the locks of the old ones are released.
        for (number, node) in (1..).zip(survivors) {
            clients.after(secs(5) * number, node.0);
        }
        Ok(())
    }

    /// AC5: no participant is in doubt or has work left, and new transactions were decided.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let waits = |node: &NodeId, name: &TransactionId| {
            nodes.machine(*node).is_some_and(|machine| machine.undecided().any(|open| open == *name))
        };
        let blocked = self.orphans.iter().filter(|(name, others)| {
            nodes.machine(name.coordinator).is_none() && others.iter().all(|node| waits(node, name))
        });
        self.blocked = blocked.map(|(_, others)| others.len()).max().unwrap_or(0);
        let machines = nodes.machines().filter(|(node, _)| survivors.contains(node));
        undecided(machines.map(|(_, machine)| machine)).is_empty()
    }

    fn check_end(&mut self, nodes: &Nodes<'_, Self>) -> Result<(), Violation> {
        let machines = || nodes.machines().map(|(_, machine)| machine);
        agreement(machines())
            .and_then(|()| as_told(machines(), &self.told))
            .map_err(|broken| Violation::new(broken.property, [], broken.sentence))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let coordinator = self.forced.iter().filter(|(node, _)| *node == NodeId(1)).count() as u64;
        let since = |time: Option<Duration>| time.map_or(0, |time| (time - ALL_STARTED).as_micros() as u64);
        let participants =
            || self.decided_at.iter().filter(|(node, _)| **node != NodeId(1)).map(|(_, time)| *time);
        vec![
            ("client.asked", self.asked),
            ("client.committed", self.count(Outcome::Commit)),
            ("client.aborted", self.count(Outcome::Abort)),
            ("commit.was in doubt", self.in_doubt),
            (BLOCKED, self.blocked as u64),
            ("commit.messages", self.messages),
            ("commit.acknowledgements", self.acknowledgements),
            ("commit.forced at n1", coordinator),
            ("commit.forced at others", self.forced.len() as u64 - coordinator),
            ("commit.answered after us", since(self.answered)),
            ("commit.first participant decided after us", since(participants().min())),
            ("commit.last participant decided after us", since(participants().max())),
            ("commit.participants decided", participants().count() as u64),
        ]
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if self.told.is_empty() {
            unjudged.extend(["AC1", "AC2"].map(|name| (name, "no transaction was decided")));
        }
        if self.count(Outcome::Commit) == 0 {
            unjudged.push(("AC3", "no transaction was committed"));
        }
        unjudged
    }

    fn write_bytes(&self, record: &N::Write) -> usize {
        N::record_bytes(record)
    }
}
