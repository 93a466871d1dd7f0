//! [`ClientPool`]: the clients of keys and leases. Each has one operation or one batch in progress,
//! at any node, and little patience.
//!
//! A client that has waited too long continues with another operation. The old one may still take
//! effect, and is recorded so. `answers.rs` checks the answers.

mod answers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_check::etcd::Windows;
use synod_check::format::objects::{etcd_answer, etcd_request};
use synod_check::format::{Datum, Object};
use synod_check::history::{Client, OperationId};
use synod_check::linearizability::Limits;
use synod_check::specification::key_value::Request;
use synod_database::auth::Caller;
use synod_database::change::Change;
use synod_database::node::{Command, Node, Reply};
use synod_database::{Consistency, ListedMember, Query};
use synod_machine::{NodeId, RequestId};
use synod_sim::{Clients, Violation};
use synod_storage::mvcc::Revision;

use self::answers::leaves_outcome_open;
use super::bursts::Bursts;
use super::leases::Leases;
use super::logins::{Logins, on_behalf_of};
use super::model;
use super::oracle::{Horizon, Oracle};
use super::run_config::Load;
use super::shards;
use super::workload::{Keys, Knowledge, LANE, draw_command};
use crate::client_history::{Asked, ClientHistory};

/// Ids from this one on belong to watch streams.
const STREAMS_FROM: u64 = 1 << 62;

/// The least pause of a client whose node has not admitted its commands.
const REFUSED_PAUSE: Duration = Duration::from_millis(30);

/// The least number of operations that are checked together.
const WINDOW_OPERATIONS: usize = 200;
/// The limits of the search for a linearization of a window. The oracle's history leaves little to
/// search.
const LIMITS: Limits = Limits { steps_max: 2_000_000, configurations_max: 20_000 };

/// All clients of a run.
pub struct ClientPool {
    pub(super) judges_at_once: bool,
    clients: Vec<ClientState>,
    /// The nodes to which clients send requests.
    pub members: Vec<NodeId>,
    /// The members with which the cluster began.
    pub founders: BTreeMap<NodeId, ListedMember>,
    /// Whether all answers are checked together, which ends with the first cluster.
    pub(super) keeps_history: bool,
    /// The last entry that each node has applied and had in its log, in all its lives. A node that
    /// has lost its data is missing.
    pub applied: BTreeMap<NodeId, u64>,
    owners: BTreeMap<RequestId, usize>,
    /// The least possible id of the next request.
    pub newest_request: RequestId,
    /// Checks all answers together.
    pub(super) windows: Windows,
    /// Undecided changes whose clients have given up.
    pub(super) abandoned_changes: BTreeMap<RequestId, AbandonedChange>,
    /// The knowledge that all clients share.
    pub known: Knowledge,
    pub(super) old_reads: u64,
    /// Hashes of all keys by revision and compaction, each with the node that first returned it.
    pub(super) hashes: BTreeMap<(Revision, Revision), (NodeId, u64)>,
    /// For each node, the number of its start, and the newest revision that it has shown since.
    pub(super) shown: BTreeMap<NodeId, (u64, Revision)>,
    /// How often each node's process has ended.
    pub(super) process_ends: BTreeMap<NodeId, u64>,
    up: BTreeSet<NodeId>,
    /// The number of the node's start in which it received each request.
    pub(super) received: BTreeMap<RequestId, u64>,
    /// The bursts, in a world with sizes.
    pub(super) bursts: Option<Bursts>,
    /// The users on whose behalf the clients send requests.
    pub logins: Logins,
    /// The number of checked answers.
    pub answers: u64,
    /// The number of operations that clients gave up on.
    pub abandoned: u64,
    /// The history of operations on keys.
    pub client_history: ClientHistory,
}

/// A change whose client has given up.
pub(super) struct AbandonedChange {
    pub operation: OperationId,
    /// The node that proposed it.
    pub node: NodeId,
}

/// One client.
#[derive(Default)]
struct ClientState {
    home: NodeId,
    waiting: BTreeMap<RequestId, Pending>,
    /// The number of its current round, so that timers of earlier rounds are ignored.
    round: u32,
    /// If set, the client only makes these operations, each until it succeeds.
    probes: Option<Vec<Command>>,
}

/// An operation in progress.
pub(super) struct Pending {
    pub command: Command,
    pub caller: Caller,
    pub recorded: Option<OperationId>,
    pub node: NodeId,
    pub sent: Duration,
    /// The newest revision that any client knew when it was sent.
    pub floor: Revision,
    /// The last entry that was known to be committed when it was sent.
    pub committed: u64,
    /// The node's value in [`ClientPool::applied`] when it was sent.
    pub applied: u64,
    /// The number of the node's start when it was sent, and the newest revision that the node had
    /// shown since.
    pub shown: Option<(u64, Revision)>,
    /// How often the node's process had ended when it was sent.
    pub process_ends: u64,
    /// The id of its batch, under which the node received it.
    pub envelope: RequestId,
}

/// The next timer of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextTimer {
    /// Start the next operation after this pause, in this round.
    Think(Duration, u32),
    /// Check soon, in this round, whether to keep waiting.
    Wait(u32),
    /// No timer.
    Nothing,
}

impl ClientPool {
    pub fn new(load: &Load, judges_at_once: bool, members: Vec<NodeId>) -> Self {
        ClientPool {
            judges_at_once,
            clients: (0..load.clients).map(|_| ClientState::default()).collect(),
            members,
            founders: BTreeMap::new(),
            keeps_history: true,
            applied: BTreeMap::new(),
            owners: BTreeMap::new(),
            newest_request: RequestId::default(),
            windows: Windows::new(WINDOW_OPERATIONS, LIMITS),
            abandoned_changes: BTreeMap::new(),
            known: Knowledge { revision: 1, ..Knowledge::default() },
            old_reads: 0,
            hashes: BTreeMap::new(),
            shown: BTreeMap::new(),
            process_ends: BTreeMap::new(),
            up: BTreeSet::new(),
            received: BTreeMap::new(),
            bursts: None,
            logins: Logins::default(),
            answers: 0,
            abandoned: 0,
            client_history: ClientHistory::new(Object::Etcd, None),
        }
    }

    /// The number of clients.
    pub fn len(&self) -> usize {
        self.clients.len()
    }

    /// Adds a client that only makes these operations, at one node. Returns its index.
    pub fn add_probes(&mut self, home: NodeId, probes: Vec<Command>) -> usize {
        self.clients.push(ClientState { home, probes: Some(probes), ..ClientState::default() });
        self.clients.len() - 1
    }

    /// Whether all operations of added clients at these nodes have succeeded.
    pub fn probes_done(&self, nodes: &[NodeId]) -> bool {
        let mut clients = self.clients.iter().filter(|client| nodes.contains(&client.home));
        clients.all(|client| client.probes.as_ref().is_none_or(Vec::is_empty))
    }

    /// Whether an added client has operations that have not succeeded.
    pub fn is_probing(&self, index: usize) -> bool {
        self.clients[index].probes.as_ref().is_some_and(|probes| !probes.is_empty())
    }

    /// Lets an added client stop after its present attempt.
    pub fn cancel_probes(&mut self, index: usize) {
        self.clients[index].probes = Some(Vec::new());
    }

    /// A node has started.
    pub fn node_started(&mut self, node: NodeId, life: u64) {
        self.shown.insert(node, (life, 0));
        self.up.insert(node);
    }

    /// A node's process has ended, and with it the connections of its clients.
    pub fn node_gone(&mut self, node: NodeId) {
        *self.process_ends.entry(node).or_default() += 1;
        self.up.remove(&node);
    }

    /// A node has lost entries, so its answers may lack them, also those to earlier requests.
    pub fn node_lost_data(&mut self, node: NodeId) {
        if self.applied.remove(&node).is_some() {
            let waiting = self.clients.iter_mut().flat_map(|client| client.waiting.values_mut());
            waiting.filter(|pending| pending.node == node).for_each(|pending| pending.applied = 0);
        }
    }

    /// A node received a request.
    pub fn request_received(&mut self, node: NodeId, id: RequestId) {
        if let Some((life, _)) = self.shown.get(&node)
            && id.0 < STREAMS_FROM
        {
            self.received.insert(id, *life);
        }
    }

    /// Starts a client's next operations. With `probes_only`, only added clients continue. A
    /// node gets only the commands that it `admits`.
    pub fn act(
        &mut self,
        index: usize,
        load: &Load,
        probes_only: bool,
        oracle: &Oracle,
        mut admits: impl FnMut(NodeId, &Command) -> bool,
        clients: &mut Clients<Node>,
    ) -> NextTimer {
        let permissions = oracle.permissions().newest();
        let over = self.known.operations >= load.operations_max;
        let client = &mut self.clients[index];
        let nodes = clients.nodes().count() as u64;
        client.round += 1;
        let mut commands: Vec<Command> = match &client.probes {
            Some(probes) => {
                self.logins.be_root(index, permissions);
                probes.first().cloned().into_iter().collect()
            }
            None if probes_only || over => Vec::new(),
            None => {
                if client.home == NodeId::default() || clients.draw.below(8) == 0 {
                    client.home = *clients.draw.pick(&self.members);
                }
                let login = self.logins.choose(index, permissions, &mut clients.draw);
                let (now, keys) = (clients.now().since_start(), Keys { count: load.keys });
                let special = login
                    .or_else(|| self.logins.administer(index, &self.founders, client.home, &mut clients.draw))
                    .map(|command| vec![command])
                    .or_else(|| self.bursts.as_mut()?.draw(now, keys, &mut self.known));
                match special {
                    Some(commands) => commands,
                    None => {
                        let count = clients.draw.between(1, load.batch_max);
                        let draw = |_| {
                            let mut command = draw_command(load, &mut self.known, nodes, &mut clients.draw);
                            if oracle.shard_map().is_some() {
                                shards::workload::vary(&mut command, keys, &self.known, &mut clients.draw);
                            }
                            command
                        };
                        (0..count).map(draw).collect()
                    }
                }
            }
        };
        if commands.is_empty() {
            return NextTimer::Nothing;
        }
        commands.retain(|command| admits(client.home, command));
        if commands.is_empty() {
            return NextTimer::Think(load.think.max(REFUSED_PAUSE), client.round);
        }
        self.send(index, commands, oracle.applied(), clients);
        NextTimer::Wait(self.clients[index].round)
    }

    /// A client that is still waiting in that round checks whether its patience is over or its
    /// connection broken.
    pub fn check_timeout(
        &mut self,
        index: usize,
        round: u32,
        patience: Duration,
        oracle: &Oracle,
        clients: &mut Clients<Node>,
    ) -> Result<NextTimer, Violation> {
        let now = clients.now().since_start();
        let client = &mut self.clients[index];
        let Some(pending) = client.waiting.values().next().filter(|_| client.round == round) else {
            return Ok(NextTimer::Nothing);
        };
        let process_ends = self.process_ends.get(&pending.node).copied().unwrap_or_default();
        let broken = process_ends != pending.process_ends || !self.up.contains(&pending.node);
        if !broken && now < pending.sent + patience {
            return Ok(NextTimer::Wait(round));
        }
        if client.probes.is_none() {
            // Try another node.
            client.home = *clients.draw.pick(&self.members);
        }
        for (id, pending) in std::mem::take(&mut client.waiting) {
            self.owners.remove(&id);
            self.give_up(id, &pending, now, oracle)?;
        }
        Ok(NextTimer::Think(Duration::from_millis(1), round))
    }

    fn send(&mut self, index: usize, commands: Vec<Command>, committed: u64, clients: &mut Clients<Node>) {
        let now = clients.now().since_start();
        let node = self.clients[index].home;
        let caller = self.logins.caller(index);
        let mut batch: Vec<Command> =
            commands.iter().map(|command| on_behalf_of(&caller, command.clone())).collect();
        let command = if batch.len() == 1 { batch.remove(0) } else { Command::Batch(batch) };
        let envelope = clients.send(LANE, node, command);
        self.newest_request = envelope;
        for (slot, command) in (0..).zip(commands) {
            let id = RequestId(envelope.0 + slot);
            let recorded = model_of(&command).filter(|_| self.keeps_history).map(|request| {
                self.client_history.asks(now, index as u64, id.0, || asked(&request));
                // Each operation has a client of its own in the history, because the operations of
                // a batch are concurrent, and also concurrent with abandoned ones.
                let client = Client(id.0);
                self.windows.invoke(client, now, request)
            });
            self.logins.note_request(id, &command, &caller);
            let pending = Pending {
                command,
                caller: caller.clone(),
                recorded,
                node,
                sent: now,
                floor: self.known.revision,
                committed,
                applied: self.applied.get(&node).copied().unwrap_or_default(),
                shown: self.shown.get(&node).copied(),
                process_ends: self.process_ends.get(&node).copied().unwrap_or_default(),
                envelope,
            };
            self.owners.insert(id, index);
            self.clients[index].waiting.insert(id, pending);
        }
    }

    /// An answer arrived. Returns the client's index if it was the last one that it waited for.
    pub fn reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: &Reply,
        now: Duration,
        oracle: &mut Oracle,
        leases: &mut Leases,
    ) -> Result<Option<usize>, Violation> {
        self.answers += 1;
        self.note_answer(id, reply, now);
        // The client gave up long ago on operations that the oracle has already forgotten.
        let is_of_change = match reply {
            Reply::Applied { .. } => true,
            Reply::Denied(_) => !self.logins.readers.contains(id),
            _ => false,
        };
        if is_of_change && id >= oracle.horizon().request {
            oracle.check_answer(from, id, reply)?;
        }
        let Some(index) = self.owners.remove(&id) else { return Ok(None) };
        let Some(pending) = self.clients[index].waiting.remove(&id) else { return Ok(None) };
        let succeeded = self.judge(from, id, &pending, reply, now, oracle, leases)?;
        self.received.remove(&id);
        self.logins.answered(index, &pending.command, reply, oracle.login(id));
        let client = &mut self.clients[index];
        if succeeded && let Some(probes) = client.probes.as_mut().filter(|probes| !probes.is_empty()) {
            probes.remove(0);
        }
        Ok(client.waiting.is_empty().then_some(index))
    }

    /// Records the answer to an operation on keys, before it is checked.
    fn note_answer(&mut self, id: RequestId, reply: &Reply, now: Duration) {
        if !self.client_history.is_open(id.0) {
            return;
        }
        let answer = match reply {
            Reply::Applied { revision, outcome: Ok(outcome) } => model::outcome(*revision, outcome),
            Reply::Read { revision, answer: Ok(answer) } => model::read_answer(*revision, answer),
            // The operation ends when the change is decided.
            _ if leaves_outcome_open(reply) => return,
            _ => None,
        };
        match answer {
            Some(answer) => self.client_history.answers(now, id.0, || etcd_answer(&answer)),
            None => self.client_history.fails(now, id.0),
        }
    }

    /// Forgets everything before the horizon, and changes that will never be decided.
    pub fn forget(&mut self, horizon: Horizon, now: Duration, oracle: &Oracle) {
        self.received = self.received.split_off(&horizon.request);
        self.logins.readers.forget(horizon.request);
        self.hashes.retain(|(revision, _), _| *revision > horizon.revision);
        let (client_history, windows) = (&mut self.client_history, &mut self.windows);
        self.abandoned_changes.retain(|id, change| {
            let is_over = oracle.is_over(change.node, *id);
            if is_over {
                client_history.fails(now, id.0);
                windows.refuse(change.operation);
            }
            !is_over
        });
    }

    /// The keyspace was divided at this revision, so later ones may be skipped.
    pub fn divided(&mut self, revision: Revision) {
        self.windows.allow_skips_after(model::number(revision));
        let initial = [("revision", Datum::Integer(1)), ("skips_after", Datum::Integer(revision))];
        self.client_history.set_initial(Datum::map(initial));
    }

    /// Makes all clients start afresh with a new cluster. They keep their tokens.
    pub fn begin_epoch(&mut self) {
        self.keeps_history = false;
        for client in &mut self.clients {
            *client = ClientState { round: client.round + 1, ..ClientState::default() };
        }
        self.owners.clear();
        self.hashes.clear();
        self.applied.clear();
        self.known = Knowledge { revision: 1, leases: Vec::new(), compaction: 0, ..self.known };
    }

    /// A client's current round.
    pub fn round(&self, index: usize) -> u32 {
        self.clients[index].round
    }
}

/// A request in the form of history files.
pub(super) fn asked(request: &Request) -> Asked {
    let (function, value) = etcd_request(request);
    Asked::new(function, value)
}

/// A command as a request to the checkers' model, if it concerns the current state of keys.
fn model_of(command: &Command) -> Option<Request> {
    match command {
        Command::Propose(Change::Store(operation)) => model::operation(operation),
        Command::Read { query, consistency: Consistency::Linearizable } => match query {
            Query::Range(request) if request.revision == 0 && model::has_range(request) => {
                Some(model::range(request))
            }
            Query::Txn(request) if model::has_txn(request) => Some(model::txn(request)),
            _ => None,
        },
        _ => None,
    }
}
