//! Replicas, clients that read and write a few keys, and the properties of their answers.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Group, NodeId, RequestId};
use synod_protocols::clocks::{Dot, VersionVector};
use synod_protocols::replication::quorum::{VersionedValue, Versions};
use synod_sim::{ALL_STARTED, Clients, Plan, Violation};

use super::machine::{self, Command, Quorum, Record, Reply, invariants};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::replication::registers::{Operation, Outcome, Registers, number};
use crate::mechanism::shorthand::*;

/// The number of clients.
const CLIENTS: usize = 5;
/// After this time, a client gives up on a request.
const TIMEOUT: Duration = ms(1_500);

/// All replicas of a run with their clients.
#[derive(Debug)]
pub struct Replicas {
    group: Group<Quorum>,
    registers: Registers,
    /// The longest pause of a client between two requests.
    think: Duration,
    sessions: [Session; CLIENTS],
    /// The random choices of each client. They are apart, so that a command that the shrinker
    /// leaves out does not change those of other clients.
    draws: Vec<synod_sim::Stream>,
    keys: Vec<Versioned>,
    /// After the heal, the number of reads until then.
    healed: Option<u64>,
    tally: Tally,
}

/// One client.
#[derive(Clone, Debug, Default)]
struct Session {
    /// The versions that it has seen of each key.
    seen: BTreeMap<u64, VersionVector>,
    /// The node for its next request, if the last one was sent to a node that is no replica.
    redirected: Option<NodeId>,
    /// The number of complete writes of the key when its request began.
    complete: usize,
}

/// The history of a key with version vectors.
#[derive(Clone, Debug, Default)]
struct Versioned {
    complete: Vec<(Dot, u64)>,
    /// The versions that writers had seen, which alone may be replaced.
    replaced: VersionVector,
}

impl Replicas {
    /// The ensemble of a run, with these N, R and W.
    pub(super) fn of(plan: &Plan, settings: &Settings, sizes: [u64; 3]) -> Self {
        let (ring, mut config) = settings.config::<Quorum>(plan.nodes);
        if settings.word("versions") == "any" && !plan.workload.is_multiple_of(2) {
            config.versions = Versions::Vectors;
        }
        [config.copies, config.read, config.write] = sizes.map(|size| size as usize);
        // In a third of the runs, the log is so short that it is compacted.
        if plan.workload.is_multiple_of(3) {
            config.records_max = 20;
        }
        let (keys, think) = (settings.integer("keys") as usize, settings.duration("think"));
        Replicas::new(Group::new((ring, config)), keys, think)
    }

    /// Replicas whose clients use `keys` keys.
    pub fn new(group: Group<Quorum>, keys: usize, think: Duration) -> Self {
        let registers = Registers::new(CLIENTS as u64, TIMEOUT, group.config.1.versions == Versions::Tags);
        let (keys, (sessions, tally)) = (vec![Versioned::default(); keys], Default::default());
        Replicas { group, registers, think, sessions, keys, draws: Vec::new(), healed: None, tally }
    }

    fn has_tags(&self) -> bool {
        self.group.config.1.versions == Versions::Tags
    }

    /// The clients' history, if keys are registers.
    pub fn client_history(&mut self) -> Result<&mut ClientHistory, &'static str> {
        if self.has_tags() {
            return Ok(&mut self.registers.history);
        }
        Err("copies with vectors keep siblings, and no object of synod check has several values at once; \
             --set versions=tags makes registers")
    }

    /// Checks an answer with version vectors.
    fn check_vectors(&mut self, from: NodeId, operation: Operation, reply: &Reply) -> Result<(), Violation> {
        let (known, session) =
            (&mut self.keys[operation.key as usize], &mut self.sessions[operation.client as usize]);
        let key = operation.key;
        match reply {
            Reply::Written { dot: Some(dot) } => known.complete.push((*dot, operation.value.unwrap_or(0))),
            Reply::Values { values, context } => {
                if values.len() > 1 {
                    self.tally.add("quorum.siblings");
                }
                for (dot, value) in &known.complete[..session.complete] {
                    machine::not_stale(key, reply, dot)
                        .map_err(|sentence| Violation::new("no stale read", [from], sentence))?;
                    if !values.iter().any(|read| number(read) == *value) && !known.replaced.contains(dot) {
                        let sentence = format!(
                            "key {key}: a read lacks write {dot} of {value}, which no client has replaced"
                        );
                        return Err(Violation::new("no lost write", [from], sentence));
                    }
                }
                session.seen.insert(key, context.clone());
            }
            _ => {}
        }
        Ok(())
    }
}

impl Ensemble for Replicas {
    type Machine = Quorum;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Quorum>) {
        for client in 0..self.registers.clients {
            let pause = ALL_STARTED + clients.draw.duration(Duration::ZERO, ms(20));
            clients.after(pause, client);
            self.draws.push(synod_sim::Stream::numbered(clients.draw.bits(), "client", client));
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Quorum>) -> Result<(), Violation> {
        let now = clients.now().since_start();
        let Some(client) = self.registers.due(token, now)? else { return Ok(()) };
        let nodes: Vec<NodeId> = clients.nodes().collect();
        let draw = &mut self.draws[client as usize];
        let somewhere = *draw.pick(&nodes);
        let key = draw.below(self.keys.len() as u64);
        let operation = self.registers.next(client, key, draw.below(2) == 0 && self.healed.is_none(), now);
        let (known, session) = (&mut self.keys[key as usize], &mut self.sessions[client as usize]);
        session.complete = known.complete.len();
        let command = operation.value.map_or(Command::Read { key: machine::key(key) }, |value| {
            let seen = session.seen.get(&key).cloned().unwrap_or_default();
            known.replaced.merge(&seen);
            Command::Write { key: machine::key(key), value: machine::value(value), seen }
        });
        self.registers.send(operation, session.redirected.take().unwrap_or(somewhere), command, clients);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Quorum>,
    ) -> Result<(), Violation> {
        let outcome = match &reply {
            Reply::Written { .. } => Outcome::Written,
            Reply::Values { values, .. } => Outcome::Read(values.first().map_or(0, |value| number(value))),
            Reply::Unavailable => Outcome::Unknown,
            _ => Outcome::Refused,
        };
        let now = clients.now().since_start();
        let Some(operation) = self.registers.end(id, outcome, now, Some(from))? else { return Ok(()) };
        match &reply {
            Reply::Unavailable => self.tally.add("client.unavailable"),
            Reply::NotAReplica { preference } => {
                let draw = &mut self.draws[operation.client as usize];
                self.sessions[operation.client as usize].redirected = Some(*draw.pick(preference));
            }
            _ if !self.has_tags() => self.check_vectors(from, operation, &reply)?,
            _ => {}
        }
        let pause = self.draws[operation.client as usize].duration(Duration::ZERO, self.think);
        clients.after(pause, operation.client);
        Ok(())
    }

    fn heal(&mut self, _: &Nodes<'_, Self>, _: &[NodeId], _: &mut Clients<Quorum>) -> Result<(), Violation> {
        self.healed = Some(self.registers.read);
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let (machines, keys) =
            (survivors.iter().filter_map(|node| nodes.machine(*node)), self.keys.len() as u64);
        self.healed.is_some_and(|before| self.registers.read > before + keys * 2)
            && machines.clone().count() == survivors.len()
            && invariants::converged(machines, (0..keys).map(machine::key)).is_ok()
    }

    fn check_end(&mut self, _: &Nodes<'_, Self>) -> Result<(), Violation> {
        self.registers.finish()
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.tally.and(&self.registers.exercised())
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let (registers, siblings) = (&["linearizability"][..], &["no stale read", "no lost write"][..]);
        let (claimed, unclaimed, reason) = match self.has_tags() {
            true => (registers, siblings, "it is claimed only with versions=vectors"),
            false => (siblings, registers, "it is claimed only with versions=tags"),
        };
        let unread =
            claimed.iter().filter(|_| self.registers.read == 0).map(|name| (*name, "nothing was read"));
        unread.chain(unclaimed.iter().map(|name| (*name, reason))).collect()
    }

    fn write_bytes(&self, record: &Record) -> usize {
        match record {
            Record::Copy { copy, .. } | Record::Hint { copy, .. } => 64 + copy_bytes(copy),
            Record::All { copies, hints } => {
                let copies = copies.iter().map(|(_, copy)| copy).chain(hints.iter().map(|(_, copy)| copy));
                64 + copies.map(|copy| 16 + copy_bytes(copy)).sum::<usize>()
            }
            _ => 32,
        }
    }
}

fn copy_bytes(copy: &VersionedValue) -> usize {
    copy.values().iter().map(|value| 24 + value.len()).sum::<usize>() + 16 * copy.context().len()
}
