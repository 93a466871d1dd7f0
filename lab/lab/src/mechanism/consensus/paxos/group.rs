//! The group, its clients and its properties.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_check::format::{Datum, Object};
use synod_machine::{Effect, NodeId, RequestId};
use synod_protocols::consensus::paxos::{Command, Config, Event, Paxos, Reply, Write};
use synod_sim::{ALL_STARTED, Clients, Step, Violation};

use crate::client_history::{Asked, ClientHistory};
use crate::entry::{Ensemble, Nodes};

/// A proposed value: the number of the request, so that no two clients propose the same.
pub type Value = u64;
/// The machine of a node.
pub type Node = Paxos<Value>;

/// The longest time after which a client sends another request.
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// All nodes of a run, with a client at each.
#[derive(Debug)]
pub struct Group {
    group: synod_machine::Group<Node>,
    /// Clients send their first request within this time.
    within: Duration,
    /// Whether clients keep sending requests, so that the decision is read after crashes too.
    goes_on: bool,
    sent: u64,
    answered: u64,
    /// The nodes that answered since the faults ended.
    recovered: BTreeSet<NodeId>,
    healed: bool,
    /// When the first client was answered.
    pub decided: Option<Duration>,
    /// When the last learner learned the value.
    pub all_learned: Option<Duration>,
    /// The number of writes. Paxos waits for each of them.
    writes: u64,
    /// See [`Group::client_history`].
    client_history: ClientHistory,
    /// The value proposed in each request; none if the client only wants to learn.
    requests: BTreeMap<RequestId, (NodeId, Option<Value>)>,
}

impl Group {
    /// A group whose clients send their first requests within this time.
    pub fn new(config: Config, within: Duration) -> Self {
        Group {
            group: synod_machine::Group::new(Arc::new(config)),
            within,
            goes_on: true,
            sent: 0,
            answered: 0,
            recovered: BTreeSet::new(),
            healed: false,
            decided: None,
            all_learned: None,
            writes: 0,
            client_history: ClientHistory::new(Object::CasRegister, None),
            requests: BTreeMap::new(),
        }
    }

    /// The clients' history, as operations on a register that is empty at first. A proposal is a
    /// compare-and-swap of the empty register. If another value was chosen, the swap fails, and a
    /// read returns that value.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.client_history
    }

    fn note_answer(&mut self, id: RequestId, reply: &Reply<Value>, at: Duration) {
        let Some((node, proposed)) = self.requests.remove(&id) else { return };
        match (reply, proposed) {
            (Reply::Refused(_), _) => self.client_history.fails(at, id.0),
            (Reply::Chosen(value), None) => {
                self.client_history.answers(at, id.0, || Datum::Integer(*value as i64));
            }
            (Reply::Chosen(value), Some(proposed)) => {
                self.client_history.answers(at, id.0, || Datum::Bool(*value == proposed));
                if *value != proposed {
                    self.client_history.asks(at, node.0, id.0, || Asked::new("read", Datum::Nil));
                    self.client_history.answers(at, id.0, || Datum::Integer(*value as i64));
                }
            }
        }
    }

    /// A group in which only the client of the first proposer sends a single request.
    pub fn once(config: Config) -> Self {
        Group { goes_on: false, ..Group::new(config, Duration::ZERO) }
    }

    fn send(&mut self, node: NodeId, clients: &mut Clients<Node>) {
        self.sent += 1;
        let proposed = self.group.config.proposers.contains(&node).then_some(self.sent);
        let command = proposed.map_or(Command::Learn, Command::Propose);
        let id = clients.send(node.0, node, command);
        if self.client_history.is_kept() {
            self.requests.insert(id, (node, proposed));
        }
        self.client_history.asks(clients.now().since_start(), node.0, id.0, || match proposed {
            Some(value) => Asked::new("cas", Datum::list([Datum::Nil, Datum::Integer(value as i64)])),
            None => Asked::new("read", Datum::Nil),
        });
    }
}

impl Ensemble for Group {
    type Machine = Node;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Node>) {
        if !self.goes_on {
            clients.after(ALL_STARTED, self.group.config.proposers.first().map_or(1, |proposer| proposer.0));
            return;
        }
        for node in clients.nodes().collect::<Vec<_>>() {
            let pause = clients.draw.duration(Duration::ZERO, self.within);
            clients.after(ALL_STARTED + pause, node.0);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Node>) -> Result<(), Violation> {
        self.send(NodeId(token), clients);
        if self.goes_on {
            let pause = clients.draw.duration(PAUSE_MAX / 10, PAUSE_MAX);
            clients.after(pause, token);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        _: RequestId,
        reply: Reply<Value>,
        _: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        if let Reply::Chosen(_) = reply {
            self.answered += 1;
            if self.healed {
                self.recovered.insert(from);
            }
        }
        Ok(())
    }

    fn observe(&mut self, _: &Nodes<'_, Self>, step: &Step<'_, Node>) -> Result<(), Violation> {
        let now = step.time.since_start();
        for effect in step.effects {
            match effect {
                Effect::Emit(Event::Chosen(_)) => {
                    self.decided.get_or_insert(now);
                    self.all_learned = Some(now);
                }
                Effect::Write { .. } => self.writes += 1,
                // The clients' history must have the answer even if this step ends the run.
                Effect::Reply { id, reply, .. } => self.note_answer(*id, reply, now),
                _ => {}
            }
        }
        Ok(())
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Node>) -> Result<(), Violation> {
        self.healed = true;
        Ok(())
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        survivors.iter().all(|node| self.recovered.contains(node))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let micros = |time: Option<Duration>| time.map_or(0, |time| (time - ALL_STARTED).as_micros() as u64);
        vec![
            ("client.asked", self.sent),
            ("client.answered", self.answered),
            ("paxos.chosen", u64::from(self.group.history.chosen().is_some())),
            ("paxos.decided after us", micros(self.decided)),
            ("paxos.learned after us", micros(self.all_learned)),
            ("paxos.forced writes", self.writes),
        ]
    }

    fn write_bytes(&self, write: &Write<Value>) -> usize {
        match write {
            Write::Attempted(_) => 40,
            Write::Pledged(_) => 700,
        }
    }
}
