//! A binder, a server and clients, with their workload and properties.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Effect, Group, NodeId, RequestId};
use synod_protocols::rpc::call::invariants::{Executions, exactly_once};
use synod_protocols::rpc::call::ledger::{COUNT, Ledger, POST};
use synod_protocols::rpc::call::{Command, Message, Party, Reply, Semantics, Setup, Value};
use synod_sim::{Clients, Odds, Plan, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::has_scene;

/// The first of the clients.
const FIRST_CLIENT: u64 = 3;

/// The most postings of a run, because the size of the ledger is limited.
const POSTINGS_MAX: i64 = 400;

/// How often clients without an answer call again after the heal, because commands to nodes that
/// are not up yet are lost.
const ASK_AGAIN: Duration = secs(1);
/// The token of that timer, which is not the number of a node.
const ALL: u64 = 0;

/// By then the server has exported its interface, even if it started before the binder.
pub(super) const SCENE_START: Duration = ms(150);

/// The workload.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The semantics of calls, of which one is drawn for each.
    pub semantics: Vec<Semantics>,
    /// The longest pause of a client between calls.
    pub think: Duration,
    /// For measurements: the number of calls, which change nothing and follow each other without a
    /// pause.
    pub measured: Option<u64>,
    /// Check that every call is executed at most once, whatever its semantics.
    pub at_most_once: bool,
}

/// All parties of a run.
#[derive(Debug)]
pub struct Parties {
    nodes: u64,
    group: Group<Party<Ledger>>,
    workload: Workload,
    /// When the clients begin.
    first_call: Duration,
    next: i64,
    /// The posting and the semantics of each command.
    asked: BTreeMap<RequestId, (i64, Semantics)>,
    /// The postings with exactly-once semantics, and whether they were answered.
    recorded: BTreeMap<i64, bool>,
    /// After the heal, the clients without an answer.
    owed: Option<BTreeSet<NodeId>>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    requests: u64,
    responses: u64,
    returned: u64,
    failed: u64,
}

impl Parties {
    /// The parties of a plan.
    pub fn new(plan: &Plan, config: Setup, workload: Workload) -> Self {
        let holds_maybe = plan.network.duplication == Odds::NEVER;
        Parties {
            nodes: plan.nodes,
            group: Group { config, history: Executions::new(holds_maybe, workload.at_most_once) },
            workload,
            first_call: if has_scene(plan) { SCENE_START } else { ms(50) },
            next: 0,
            asked: BTreeMap::new(),
            recorded: BTreeMap::new(),
            owed: None,
            counts: Counts::default(),
        }
    }

    fn call(&mut self, node: NodeId, semantics: Semantics, clients: &mut Clients<Party<Ledger>>) {
        let (procedure, arguments) = if self.workload.measured.is_some() {
            (COUNT, Vec::new())
        } else {
            self.next += 1;
            (POST, vec![Value::Integer(self.next)])
        };
        let id = clients.send(node.0, node, Command::Call { procedure, arguments, semantics });
        if self.workload.measured.is_none() {
            self.asked.insert(id, (self.next, semantics));
            if semantics == Semantics::ExactlyOnce {
                self.recorded.insert(self.next, false);
            }
        }
    }

    fn any_call(&mut self, node: NodeId, clients: &mut Clients<Party<Ledger>>) {
        let semantics = *clients.draw.pick(&self.workload.semantics);
        self.call(node, semantics, clients);
    }

    fn clients(&self) -> impl Iterator<Item = NodeId> + use<> {
        (FIRST_CLIENT..=self.nodes).map(NodeId)
    }
}

impl Ensemble for Parties {
    type Machine = Party<Ledger>;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Party<Ledger>>) {
        for node in self.clients() {
            clients.after(self.first_call, node.0);
        }
    }

    fn on_timer(&mut self, node: u64, clients: &mut Clients<Party<Ledger>>) -> Result<(), Violation> {
        if node == ALL {
            let owed: Vec<NodeId> = self.owed.iter().flatten().copied().collect();
            for node in owed {
                self.call(node, Semantics::ExactlyOnce, clients);
            }
            clients.after(ASK_AGAIN, ALL);
            return Ok(());
        }
        if self.owed.is_some() || self.next >= POSTINGS_MAX {
            return Ok(());
        }
        self.any_call(NodeId(node), clients);
        if self.workload.measured.is_none() {
            let pause = clients.draw.duration(Duration::ZERO, self.workload.think);
            clients.after(pause, node);
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Party<Ledger>>,
    ) -> Result<(), Violation> {
        match reply {
            Reply::Returned { .. } => {
                self.counts.returned += 1;
                if let Some((number, Semantics::ExactlyOnce)) = self.asked.get(&id) {
                    self.recorded.insert(*number, true);
                }
                if let Some(owed) = &mut self.owed {
                    owed.remove(&from);
                }
            }
            Reply::Failed { .. } => self.counts.failed += 1,
        }
        let made = self.counts.returned + self.counts.failed;
        if self.workload.measured.is_some_and(|calls| made < calls) {
            self.any_call(from, clients);
        }
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Party<Ledger>>) -> Result<(), Violation> {
        for effect in step.effects {
            match effect {
                Effect::Send { message: Message::Request(_), .. } => self.counts.requests += 1,
                Effect::Send { message: Message::Response { .. }, .. } => self.counts.responses += 1,
                _ => {}
            }
        }
        let Some(Party::Server(server)) = nodes.machine(step.node) else { return Ok(()) };
        let postings = self.recorded.iter().map(|(number, is_answered)| {
            (format!("posting {number}"), server.service().posted(*number), *is_answered)
        });
        exactly_once(postings).map_err(|sentence| Violation::new("exactly once", [step.node], sentence))
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        _: &[NodeId],
        clients: &mut Clients<Party<Ledger>>,
    ) -> Result<(), Violation> {
        self.owed = Some(self.clients().collect());
        clients.after(ASK_AGAIN, ALL);
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        let is_idle = |party: &Party<Ledger>| !matches!(party, Party::Client(client) if client.open_calls().count() > 0);
        let clients_idle = nodes.machines().all(|(_, party)| is_idle(party));
        clients_idle && self.owed.as_ref().is_some_and(BTreeSet::is_empty)
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("rpc.executions", self.group.history.total()),
            ("rpc.repeated", self.group.history.repeated()),
            ("rpc.requests", self.counts.requests),
            ("rpc.responses", self.counts.responses),
            ("client.returned", self.counts.returned),
            ("client.failed", self.counts.failed),
        ]
    }
}
