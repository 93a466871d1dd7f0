//! The group, its clients and its properties. The log is never compacted here; snapshots,
//! membership changes and a store are part of the database's entry.

use bytes::Bytes;
use synod_machine::{Describe, Kinds, Mono, NodeId, Output, RequestId, Worker};
use synod_protocols::consensus::raft::{Config, Done, Job, Message, Raft, Reply, Write, wire};
use synod_protocols::consensus::replicated_log::GroupConfig;
use synod_sim::{
    Boot, Clients, ClusterView, Codec, Crash, RoleNames, Step, Stream, Subject, Violation, described,
};

use crate::client_history::ClientHistory;
use crate::mechanism::consensus::log_clients::{LogClients, PAUSE};

/// A worker without a state machine, which is not needed because only the log is checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoSnapshots;

impl Worker<Raft> for NoSnapshots {
    fn work(&mut self, _: Mono, job: Job, out: &mut Output<Raft>) {
        match job {
            Job::Read { peer, .. } => out.done(Done::Unreadable { peer }),
            Job::Install { point, .. } => out.done(Done::Uninstallable { point }),
            Job::Release { .. } => {}
        }
    }

    fn idle(&mut self, _: Mono, _: &mut Output<Raft>) -> bool {
        false
    }
}

/// All nodes of a run, with a client at each.
#[derive(Debug)]
pub struct Group {
    group: synod_machine::Group<Raft>,
    clients: LogClients,
    /// The properties whose violation does not end the run, each with the reason.
    pub(super) overlooked: Vec<(&'static str, &'static str)>,
}

impl Group {
    /// `nodes` nodes with this configuration.
    pub fn new(nodes: u64, config: Config) -> Self {
        let group = synod_machine::Group::new(GroupConfig::new(config, (1..=nodes).map(NodeId)));
        Group { group, clients: LogClients::new(PAUSE), overlooked: Vec::new() }
    }

    /// The clients' history: a register, to which each command of the log writes.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.clients.register.client_history
    }
}

impl Subject for Group {
    type Machine = Raft;
    type Worker = NoSnapshots;
    type Persisted = ();

    const ROLES: RoleNames = <Raft as Describe>::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = Message::KINDS;

    fn boot(&mut self, boot: Boot<()>) -> (Raft, NoSnapshots) {
        (described::boot(&mut self.group, &boot), NoSnapshots)
    }

    fn crash_worker(&mut self, _: NodeId, _: NoSnapshots, _: Crash, _: &mut Stream) {}

    fn encode(&self, write: &Write, out: &mut Vec<u8>) {
        wire::encode_write(write, out);
    }

    fn decode(&self, bytes: &[u8]) -> Result<Write, String> {
        wire::decode_write(Bytes::copy_from_slice(bytes)).map_err(|error| error.to_string())
    }

    fn codec(&self) -> Option<Codec<Raft, NoSnapshots>> {
        Some(Codec::derived())
    }

    fn begin(&mut self, clients: &mut Clients<Raft>) {
        self.clients.begin(clients);
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Raft>) -> Result<(), Violation> {
        self.clients.on_timer(token, clients);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Raft>,
    ) -> Result<(), Violation> {
        self.clients.on_reply(&self.group.history.log, (from, id), &reply, clients)
    }

    fn check(&mut self, view: &ClusterView<'_, Self>, step: &Step<'_, Raft>) -> Result<(), Violation> {
        self.clients.check_reads(&mut self.group.history.log, step)?;
        match described::check_step(&mut self.group, view, step) {
            Err(violation) if self.overlooked.iter().any(|(name, _)| *name == violation.property) => {
                // Otherwise every later step of this node would fail the same check, and no other.
                self.group.history.own.lost_data(step.node);
                described::check_step(&mut self.group, view, step)
            }
            checked => checked,
        }
    }

    fn heal(
        &mut self,
        _: &ClusterView<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<Raft>,
    ) -> Result<(), Violation> {
        self.clients.heal(&self.group.history.log);
        Ok(())
    }

    fn progressed(&mut self, view: &ClusterView<'_, Self>, survivors: &[NodeId]) -> bool {
        survivors.iter().all(|node| self.clients.has_progressed(view.machine(*node)))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.clients.exercised(&self.group.history.log, ["raft.reads served", "raft.committed"])
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        self.overlooked.clone()
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message.name()
    }

    fn role(&self, raft: &Raft) -> char {
        raft.role_letter()
    }
}
