//! A kernel, a server and clients, with their workload and properties.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Effect, Group, NodeId, RequestId};
use synod_protocols::rpc::lightweight::{Binding, Command, Config, Domain, Event, Failure, Reply, SERVER};
use synod_sim::{Clients, Plan, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::Tally;

const FIRST_CLIENT: u64 = 3;
/// The most calls of a run.
const CALLS_MAX: u64 = 400;
/// The first calls of a run are undisturbed, so that a short run shows how a call works.
const CALM_CALLS: u64 = 4;
/// The value with which clients overwrite their arguments. No call has it.
const OVERWRITTEN: u64 = 9_999;

/// All domains of a run.
#[derive(Debug)]
pub struct Domains {
    nodes: u64,
    group: Group<Domain>,
    think: Duration,
    calls: u64,
    /// The argument of each call without an answer.
    open: BTreeMap<RequestId, u64>,
    /// By argument, the value that each execution used.
    executions: BTreeMap<u64, Vec<u64>>,
    /// After the heal, the clients for which no call has returned yet.
    owed: Option<BTreeSet<NodeId>>,
    counts: Tally,
}

impl Domains {
    /// The domains of a plan, whose clients pause for up to `think` between two commands.
    pub fn new(plan: &Plan, config: Config, think: Duration) -> Self {
        Domains {
            nodes: plan.nodes,
            group: Group::new(config),
            think,
            calls: 0,
            open: BTreeMap::new(),
            executions: BTreeMap::new(),
            owed: None,
            counts: Tally::default(),
        }
    }

    fn call(&mut self, node: NodeId, clients: &mut Clients<Domain>) {
        self.calls += 1;
        self.open.insert(clients.send(node.0, node, Command::Call(self.calls)), self.calls);
    }

    fn clients(&self) -> impl Iterator<Item = NodeId> + use<> {
        (FIRST_CLIENT..=self.nodes).map(NodeId)
    }

    /// Compares the answer to a call with the executions of its argument.
    fn judge(&self, argument: u64, reply: Reply) -> Result<(), String> {
        let used = self.executions.get(&argument).map_or(&[][..], Vec::as_slice);
        let expected = match reply {
            Reply::Returned { value, .. } if used != [value] => {
                format!("one execution with the result {value}")
            }
            Reply::Failed(failure) if failure != Failure::ServerEnded && !used.is_empty() => {
                "no execution".into()
            }
            _ => return Ok(()),
        };
        Err(format!("expected {expected} of call {argument}, found the results {used:?}"))
    }
}

impl Ensemble for Domains {
    type Machine = Domain;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Domain>) {
        for node in self.clients() {
            clients.after(ms(20), node.0);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Domain>) -> Result<(), Violation> {
        if self.owed.is_some() || self.calls >= CALLS_MAX {
            return Ok(());
        }
        let node = NodeId(token);
        let kind = if self.calls < CALM_CALLS { u64::MAX } else { clients.draw.below(20) };
        match kind {
            0 => _ = clients.send(SERVER.0, SERVER, Command::Terminate),
            1 => {
                let guess = Binding(1 + clients.draw.below(self.nodes));
                clients.send(token, node, Command::Forge(guess));
            }
            2..=5 => _ = clients.send(token, node, Command::Overwrite(OVERWRITTEN)),
            _ => self.call(node, clients),
        }
        let least = if self.calls < CALM_CALLS { self.think / 2 } else { Duration::ZERO };
        let pause = clients.draw.duration(least, self.think);
        clients.after(pause, token);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Domain>,
    ) -> Result<(), Violation> {
        let Some(argument) = self.open.remove(&id) else { return Ok(()) };
        let has_returned = matches!(reply, Reply::Returned { .. });
        self.counts.add(if has_returned { "client.returned" } else { "client.failed" });
        match &mut self.owed {
            Some(owed) if has_returned => _ = owed.remove(&from),
            Some(owed) if owed.contains(&from) => self.call(from, clients),
            _ => {}
        }
        self.judge(argument, reply).map_err(|sentence| Violation::new("exactly once", [from], sentence))
    }

    fn observe(&mut self, _: &Nodes<'_, Self>, step: &Step<'_, Domain>) -> Result<(), Violation> {
        for effect in step.effects {
            if let Effect::Emit(Event::Executed { checked, used }) = effect {
                self.executions.entry(*checked).or_default().push(*used);
            }
        }
        Ok(())
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        _: &[NodeId],
        clients: &mut Clients<Domain>,
    ) -> Result<(), Violation> {
        self.owed = Some(self.clients().collect());
        self.clients().for_each(|node| self.call(node, clients));
        Ok(())
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        self.open.is_empty() && self.owed.as_ref().is_some_and(BTreeSet::is_empty)
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.counts.and(&[])
    }
}
