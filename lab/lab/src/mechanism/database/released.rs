//! The database of the releases up to 0.1.2, whose machine is the released [`Node`]: an adapter
//! over [`DatabaseSubject`], which makes the same runs.

#![allow(deprecated)]
#![allow(missing_docs, reason = "the items are documented at their successors")]

use std::time::Duration;

use synod_database::{GroupId, Job, Message, Node, Replicas, Reply, Write, node, replica};
use synod_machine::{Effect, Mono, NodeId, Output, RequestId, Worker};
use synod_sim::{
    Boot, Clients, ClusterView, Crash, Intervention, LogFormat, Plan, RoleNames, SavedLog, Step, Stream,
    Subject, Swarm, Violation,
};
use synod_storage::kv::MemoryKv;

use super::guarded_reads::{GuardedReplica, Readers};
use super::nodes::Nodes;
use super::planted::Planted;
use super::{DatabaseMechanism, DatabaseSubject, RunConfig};
use crate::client_history::ClientHistory;
use crate::entry::{About, Mechanism, Settings};

#[doc(hidden)]
pub use DatabaseEntry as Scene;

const GROUP: GroupId = GroupId(0);

#[deprecated(note = "renamed to RunConfig")]
#[doc(hidden)]
pub type Setting = RunConfig;

#[deprecated(note = "use `DatabaseMechanism`")]
pub struct DatabaseEntry;

#[deprecated(note = "use `DatabaseSubject`")]
pub struct Database(DatabaseSubject);

pub struct GuardedReplicas {
    pub replicas: Replicas<MemoryKv>,
    readers: Readers,
}

/// The nodes of a world, as their successors.
struct Successors<'v, 'a>(&'v ClusterView<'a, Database>);

impl DatabaseEntry {
    pub fn database(plan: &Plan, bug: Option<&Planted>) -> Database {
        Database(DatabaseMechanism::database(plan, bug).without_history())
    }
}

impl Mechanism for DatabaseEntry {
    type Subject = Database;

    const ABOUT: &'static About = DatabaseMechanism::ABOUT;
    const CARD: &'static crate::entry::Card = DatabaseMechanism::CARD;

    fn client_history(subject: &mut Database) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        DatabaseMechanism.space(settings)
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        DatabaseMechanism.shape(plan, settings)
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        DatabaseMechanism.stage(plan, settings)
    }

    fn subject(&self, plan: &Plan, settings: &Settings) -> Database {
        Database(DatabaseMechanism.subject(plan, settings).without_history())
    }
}

impl Database {
    pub fn new(plan: &Plan, config: RunConfig) -> Self {
        Database(DatabaseSubject::new(plan, config).without_history())
    }

    pub fn client_history(&mut self) -> &mut ClientHistory {
        self.0.client_history()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to client_history")]
    pub fn chronicle(&mut self) -> &mut ClientHistory {
        self.client_history()
    }
}

/// Defines methods of [`Subject`] by one expression each.
macro_rules! hooks {
    ($(fn $name:ident($($parameter:tt)*) $(-> $result:ty)? = $body:expr;)*) => {
        $(fn $name($($parameter)*) $(-> $result)? { $body })*
    };
}

type View<'a> = ClusterView<'a, Database>;
type Checked = Result<(), Violation>;

impl Subject for Database {
    type Machine = Node;
    type Worker = GuardedReplicas;
    type Persisted = MemoryKv;

    const ROLES: RoleNames = DatabaseSubject::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = DatabaseSubject::MESSAGE_KINDS;

    hooks! {
        fn boot(&mut self, boot: Boot<MemoryKv>) -> (Node, GuardedReplicas) = wrap(self.0.boot(boot));
        fn open(&mut self, boot: Boot<MemoryKv>, log: &mut SavedLog<Write>)
            -> Result<(Node, GuardedReplicas), String> = log.translated(|log| self.0.open(boot, log)).map(wrap);
        fn connects(&mut self, view: &View<'_>, from: NodeId, to: NodeId, is_reachable: bool) -> bool =
            self.0.driver.connects(&Successors(view), from, to, is_reachable);
        fn accepts(&self, from: NodeId, to: NodeId) -> bool = self.0.accepts(from, to);
        fn holds(&self, node: NodeId, id: RequestId) -> bool = self.0.holds(node, id);
        fn intervene(&mut self, view: &View<'_>, clients: &mut Clients<Node>)
            -> Result<Option<Intervention>, Violation> =
            clients.translated(|clients| self.0.act_between_steps(&Successors(view), clients));
        fn encode(&self, write: &Write, out: &mut Vec<u8>) = self.0.encode(&write.clone().into(), out);
        fn decode(&self, bytes: &[u8]) -> Result<Write, String> = self.0.decode(bytes).map(Write::from);
        fn format(&self) -> Box<dyn LogFormat> = self.0.format();
        fn begin(&mut self, clients: &mut Clients<Node>) = clients.translated(|clients| self.0.begin(clients));
        fn on_reply(&mut self, from: NodeId, id: RequestId, reply: Reply, clients: &mut Clients<Node>) -> Checked =
            clients.translated(|clients| self.0.on_reply(from, id, reply.into(), clients));
        fn on_timer(&mut self, token: u64, clients: &mut Clients<Node>) -> Checked =
            clients.translated(|clients| self.0.on_timer(token, clients));
        fn heal(&mut self, _: &View<'_>, survivors: &[NodeId], clients: &mut Clients<Node>) -> Checked =
            clients.translated(|clients| self.0.begin_recovery(survivors, clients));
        fn progressed(&mut self, view: &View<'_>, _: &[NodeId]) -> bool = self.0.has_recovered(&Successors(view));
        fn check_end(&mut self, view: &View<'_>) -> Checked = self.0.check_at_end(&Successors(view));
        fn exercised(&self) -> Vec<(&'static str, u64)> = self.0.exercised();
        fn message_bytes(&self, message: &Message) -> usize = self.0.message_bytes(&message.clone().into());
        fn is_urgent(&self, message: &Message) -> bool = self.0.is_urgent(&message.clone().into());
        fn message_kind(&self, message: &Message) -> &'static str = self.0.message_kind(&message.clone().into());
        fn disk_bytes_per_second(&self, node: NodeId) -> Option<u64> = self.0.disk_bytes_per_second(node);
        fn job_time(&self, node: NodeId, job: &Job) -> Duration = self.0.job_time(node, &job.clone().into());
        fn role(&self, machine: &Node) -> char = machine.group(GROUP).map_or('·', |it| self.0.role(it.as_ref()));
    }

    fn crash_worker(
        &mut self,
        node: NodeId,
        worker: GuardedReplicas,
        crash: Crash,
        draw: &mut Stream,
    ) -> MemoryKv {
        let replica = worker.replicas.into_inner().remove(&GROUP).expect("every node has the group").into();
        self.0.crash_worker(node, GuardedReplica { replica, readers: worker.readers, rot: None }, crash, draw)
    }

    fn check(&mut self, view: &View<'_>, step: &Step<'_, Node>) -> Checked {
        let Step { number, node, time, cause, given, effects } = *step;
        let effects: Vec<_> = effects.iter().map(successor_of).collect();
        self.0.check_after_step(
            &Successors(view),
            &Step { number, node, time, cause, given, effects: &effects },
        )
    }
}

impl Worker<Node> for GuardedReplicas {
    fn work(&mut self, now: Mono, job: Job, out: &mut Output<Node>) {
        if let (Job::Read { id, query, .. }, Some(replica)) = (&job, self.replicas.get(GROUP))
            && let Err(error) = self.readers.permit(replica.as_ref(), *id, query)
        {
            return out.reply(*id, Reply::Denied(error));
        }
        self.replicas.work(now, job, out)
    }

    fn idle(&mut self, now: Mono, out: &mut Output<Node>) -> bool {
        self.replicas.idle(now, out)
    }
}

impl Nodes for Successors<'_, '_> {
    fn time(&self) -> Duration {
        self.0.now().since_start()
    }

    fn ids(&self) -> Vec<NodeId> {
        self.0.nodes().collect()
    }

    fn node(&self, node: NodeId) -> Option<&node::Node> {
        Some(self.0.machine(node)?.group(GROUP)?.as_ref())
    }

    fn replica(&self, node: NodeId) -> Option<&replica::Replica<MemoryKv>> {
        Some(self.0.worker(node)?.replicas.get(GROUP)?.as_ref())
    }

    fn records(&self, node: NodeId) -> u64 {
        self.0.durable(node).map_or(0, |ticket| ticket.0)
    }
}

fn wrap(
    (node, GuardedReplica { replica, readers, .. }): (node::Node, GuardedReplica),
) -> (Node, GuardedReplicas) {
    (node.into(), GuardedReplicas { replicas: Replicas::new([(GROUP, replica.into())]), readers })
}

fn successor_of(effect: &Effect<Node>) -> Effect<node::Node> {
    match *effect {
        Effect::Send { to, ref message, after } => {
            Effect::Send { to, message: message.clone().into(), after }
        }
        Effect::Reply { id, ref reply, after } => Effect::Reply { id, reply: reply.clone().into(), after },
        Effect::Emit(ref event) => Effect::Emit(event.clone().into()),
        Effect::Arm { timer, least, most } => Effect::Arm { timer: timer.into(), least, most },
        Effect::Disarm(timer) => Effect::Disarm(timer.into()),
        Effect::Write { ticket, ref write } => Effect::Write { ticket, write: write.clone().into() },
        Effect::Forget { before } => Effect::Forget { before },
        Effect::Work(ref job) => Effect::Work(job.clone().into()),
        Effect::Note { name, value } => Effect::Note { name, value },
    }
}
