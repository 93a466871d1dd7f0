//! The servers of a view service with their clients: what primary-backup and chain replication share.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_check::history::{Client, OperationId};
use synod_check::linearizability::{Limits, Online};
use synod_check::specification::{At, Keyed, Register, RegisterInput, RegisterOutput};
use synod_check::verdict::Verdict;
use synod_machine::{Effect, NodeId, RequestId};
use synod_protocols::BrokenInvariant;
use synod_protocols::replication::view_service::{
    Arrangement, Command, Config, Event, Key, Message, Node, Reads, Record, Reply, View, invariants,
};
use synod_sim::{ALL_STARTED, Boot, Clients, RoleNames, Step, Violation};

use crate::client_history::{Asked as Question, ClientHistory};
use crate::entry::*;

/// After this time, a client gives up on a request, which may still take effect.
const PATIENCE: Duration = ms(1_000);
/// By then the first view has begun, if nothing goes wrong.
const FIRST_VIEW: Duration = ms(12);
/// The longest pause of a client that was sent away.
const RETRY: Duration = ms(20);
/// After the heal, clients write so often, and then only read.
const LAST_WRITES: u64 = 10;

/// The workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    /// The number of clients, each with one request at a time.
    pub clients: u64,
    /// The number of registers.
    pub keys: u64,
    /// The longest pause of a client between two requests.
    pub think: Duration,
}

/// All nodes of a run with their clients.
#[derive(Debug)]
pub struct Servers {
    config: Config,
    workload: Workload,
    clients: Vec<Session>,
    asked: BTreeMap<RequestId, Asked>,
    register: Judge,
    client_history: ClientHistory,
    history: invariants::History,
    writes: u64,
    /// Updates and reads that were answered after the heal.
    since_heal: Option<(u64, u64)>,
    written: u64,
    read: u64,
    sent_away: u64,
    /// Messages by which servers pass updates on.
    messages: u64,
    /// The time that clients have waited for their updates.
    waited: Duration,
}

type Judge = Online<Keyed<Register<u64>, u64>>;

/// One client.
#[derive(Clone, Debug, Default)]
struct Session {
    waits_for: Option<RequestId>,
    /// Whom it asks to read and to write, if it knows.
    servers: [Option<NodeId>; 2],
    requests: u64,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    client: u64,
    is_write: bool,
    at: Duration,
    operation: Option<OperationId>,
}

impl Servers {
    pub(super) fn new(config: Config, workload: Workload) -> Self {
        // Clients know the first view.
        let first = View { number: 1, servers: config.servers.clone(), joining: None };
        let servers = [config.arrangement.answering(&first), first.servers.first().copied()];
        Servers {
            config,
            workload,
            clients: vec![Session { servers, ..Session::default() }; workload.clients as usize],
            asked: BTreeMap::new(),
            register: Judge::new(Keyed::new(Register { initial: 0 }), Limits::default()),
            client_history: ClientHistory::new(Object::Register, Some(Datum::Integer(0))),
            history: invariants::History::default(),
            writes: 0,
            since_heal: None,
            written: 0,
            read: 0,
            sent_away: 0,
            messages: 0,
            waited: Duration::ZERO,
        }
    }

    /// The clients' history.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.client_history
    }

    /// The mean time that a client has waited for an update.
    pub(super) fn mean_wait(&self) -> Duration {
        self.waited / u32::try_from(self.written.max(1)).unwrap_or(u32::MAX)
    }

    fn reads_everywhere(&self) -> bool {
        matches!(self.config.arrangement, Arrangement::Chain { reads } if reads != Reads::Tail)
    }

    fn ask(&mut self, client: u64, clients: &mut Clients<Node>) {
        let key = clients.draw.below(self.workload.keys);
        let may_write = self.since_heal.is_none_or(|(written, _)| written < LAST_WRITES);
        let is_write = clients.draw.below(2) == 0 && may_write;
        let all: Vec<NodeId> = clients.nodes().collect();
        let somewhere = *clients.draw.pick(&all);
        let known = self.clients[client as usize].servers[usize::from(is_write)];
        let node = if !is_write && self.reads_everywhere() { somewhere } else { known.unwrap_or(somewhere) };
        let letter = Key(char::from(b'a' + ((23 + key) % 26) as u8));
        let (command, input) = if is_write {
            self.writes += 1;
            (Command::Write(letter, self.writes), RegisterInput::Write(self.writes))
        } else {
            (Command::Read(letter), RegisterInput::Read)
        };
        let at = clients.now().since_start();
        let id = clients.send(client, node, command);
        self.client_history.asks(at, client, id.0, || Question {
            function: if is_write { "write" } else { "read" },
            key: Some(Datum::Integer(key as i64)),
            value: if is_write { Datum::Integer(self.writes as i64) } else { Datum::Nil },
        });
        let operation = self.register.invoke(Client(client), at, At { key, input }).ok();
        self.asked.insert(id, Asked { client, is_write, at, operation });
        let session = &mut self.clients[client as usize];
        (session.waits_for, session.requests) = (Some(id), session.requests + 1);
        clients.after(PATIENCE, client + self.workload.clients * session.requests);
    }

    /// A client gives up on a request. Its server may have failed, so it asks another one next.
    fn give_up(&mut self, id: RequestId, at: Duration) -> Result<(), Violation> {
        self.client_history.gives_up(at, id.0);
        let Some(asked) = self.asked.remove(&id) else { return Ok(()) };
        self.clients[asked.client as usize].servers = [None; 2];
        let outcome = asked.operation.map_or(Ok(()), |operation| self.register.abandon(operation));
        outcome.map_err(|error| Violation::new("linearizability", [], error.to_string()))
    }

    fn judge(&mut self, from: NodeId, asked: Asked, reply: Reply, at: Duration) -> Result<(), Violation> {
        let Some(operation) = asked.operation else { return Ok(()) };
        let outcome = match reply {
            Reply::Written(_) => self.register.complete(operation, at, RegisterOutput::Written),
            Reply::Value(value) => self.register.complete(operation, at, RegisterOutput::Value(value)),
            Reply::NotHere(_) => self.register.refuse(operation),
        };
        outcome.map_err(|error| Violation::new("linearizability", [from], error.to_string()))?;
        verdict(self.register.verdict(), [from])
    }

    /// What the broken invariant is called where servers form a chain.
    fn violation(&self, broken: BrokenInvariant, node: NodeId, event: u64) -> Violation {
        let property = match (self.config.arrangement, broken.property) {
            (Arrangement::Chain { .. }, "one primary") => "one tail",
            (_, property) => property,
        };
        Violation::new(property, [node], format!("{} (e{event})", broken.sentence))
    }
}

fn verdict(verdict: Verdict, from: impl IntoIterator<Item = NodeId>) -> Result<(), Violation> {
    match verdict {
        Verdict::Violation(violation) => Err(Violation::new("linearizability", from, violation.to_string())),
        Verdict::Linearizable | Verdict::Unknown(_) => Ok(()),
    }
}

impl Ensemble for Servers {
    type Machine = Node;

    const ROLES: RoleNames = &[
        ('V', "view service"),
        ('P', "primary"),
        ('B', "backup"),
        ('H', "head"),
        ('M', "middle"),
        ('T', "tail"),
    ];

    const INVARIANTS: &'static [Invariant<Self>] = &[Invariant {
        property: "update propagation",
        holds: |_, nodes| {
            let machines: Vec<(NodeId, &Node)> = nodes.machines().collect();
            invariants::update_propagation(machines.iter().copied())
                .map_err(|broken| Violation::new(broken.property, [], broken.sentence))
        },
    }];

    fn boot(&mut self, boot: &Boot<()>) -> Node {
        Node::new(boot.node, self.config.clone())
    }

    fn begin(&mut self, clients: &mut Clients<Node>) {
        for client in 0..self.workload.clients {
            let pause = ALL_STARTED + FIRST_VIEW + clients.draw.duration(Duration::ZERO, RETRY);
            clients.after(pause, client);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Node>) -> Result<(), Violation> {
        let (client, request) = (token % self.workload.clients, token / self.workload.clients);
        let session = &mut self.clients[client as usize];
        if request == 0 {
            self.ask(client, clients);
        } else if request == session.requests
            && let Some(id) = session.waits_for.take()
        {
            self.give_up(id, clients.now().since_start())?;
            self.ask(client, clients);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        let Some(asked) = self.asked.remove(&id) else { return Ok(()) };
        let now = clients.now().since_start();
        let session = &mut self.clients[asked.client as usize];
        session.waits_for = None;
        let mut pause = clients.draw.duration(Duration::ZERO, self.workload.think);
        match reply {
            Reply::Written(_) => {
                self.written += 1;
                self.waited += now - asked.at;
                self.client_history.answers(now, id.0, || Datum::Nil);
            }
            Reply::Value(value) => {
                self.read += 1;
                self.client_history.answers(now, id.0, || Datum::Integer(value as i64));
            }
            Reply::NotHere(server) => {
                self.sent_away += 1;
                session.servers[usize::from(asked.is_write)] = server;
                self.client_history.fails(now, id.0);
                // Two servers of different views may name each other, so nobody asks at once.
                let longest = if server.is_some() { RETRY / 20 } else { RETRY };
                pause = clients.draw.duration(Duration::ZERO, longest);
            }
        }
        if let Some((written, read)) = &mut self.since_heal {
            *written += u64::from(matches!(reply, Reply::Written(_)));
            *read += u64::from(matches!(reply, Reply::Value(_)));
        }
        clients.after(pause, asked.client);
        self.judge(from, asked, reply, now)
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Node>) -> Result<(), Violation> {
        let view = nodes.machine(step.node).map_or(0, |node| node.view().number);
        let only_one_answers = !self.reads_everywhere();
        for effect in step.effects {
            let checked = match effect {
                Effect::Emit(Event::Committed(update)) => self.history.committed(update),
                Effect::Reply { reply: Reply::NotHere(_), .. } => Ok(()),
                Effect::Reply { id, reply, .. } => {
                    let written = match reply {
                        Reply::Written(lsn) => self.history.acknowledged(*lsn, *id),
                        _ => Ok(()),
                    };
                    match written {
                        Ok(()) if only_one_answers => self.history.answered(step.node, view),
                        other => other,
                    }
                }
                Effect::Send { message: Message::Replicate { .. } | Message::Ack { .. }, .. } => {
                    self.messages += 1;
                    Ok(())
                }
                _ => Ok(()),
            };
            checked.map_err(|broken| self.violation(broken, step.node, step.number))?;
        }
        Ok(())
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Node>) -> Result<(), Violation> {
        self.since_heal = Some((0, 0));
        Ok(())
    }

    /// Clients are answered, and all servers are back in the view with the same log.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        let servers: Vec<_> = nodes.machines().filter_map(|(_, node)| node.server()).collect();
        let logs = || servers.iter().map(|server| server.log().last());
        self.since_heal.is_some_and(|(written, read)| written >= LAST_WRITES && read > 0)
            && servers.len() == self.config.servers.len()
            && servers.iter().all(|server| {
                server.place().is_some() && server.view().servers.len() == self.config.servers.len()
            })
            && logs().min() == logs().max()
    }

    fn check_end(&mut self, _: &Nodes<'_, Self>) -> Result<(), Violation> {
        let empty = Judge::new(Keyed::new(Register { initial: 0 }), Limits::default());
        verdict(std::mem::replace(&mut self.register, empty).finish(), [])
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("client.operations", self.written + self.read),
            ("client.written", self.written),
            ("client.read", self.read),
            ("client.sent away", self.sent_away),
            ("replication.messages", self.messages),
        ]
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message.kind()
    }

    fn message_bytes(&self, message: &Message) -> usize {
        match message {
            Message::Replicate { updates, .. } => 64 + 32 * updates.len(),
            Message::Transfer { updates, registers, .. } => {
                64 + 32 * updates.len() + 16 * registers.as_ref().map_or(0, BTreeMap::len)
            }
            _ => 64,
        }
    }

    fn write_bytes(&self, record: &Record) -> usize {
        match record {
            Record::View(_) => 64,
            Record::Updates { updates, .. } => 48 + 32 * updates.len(),
            Record::Checkpoint(_, log) => 128 + 16 * log.registers().len() + 32 * log.len(),
        }
    }

    /// `V` for the view service; `P` and `B`, or `H`, `M` and `T`.
    fn role(&self, node: &Node) -> char {
        let Some(server) = node.server() else { return 'V' };
        let Some(place) = server.place() else { return '·' };
        match (self.config.arrangement, &place.upstream) {
            (Arrangement::PrimaryBackup { .. }, None) => 'P',
            (Arrangement::PrimaryBackup { .. }, Some(_)) => 'B',
            (Arrangement::Chain { .. }, None) => 'H',
            (Arrangement::Chain { .. }, Some(_)) if place.answers => 'T',
            (Arrangement::Chain { .. }, Some(_)) => 'M',
        }
    }
}
