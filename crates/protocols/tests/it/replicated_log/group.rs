//! A group of nodes that keep a replicated log, whichever mechanism does it.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use goldenscript::ArgumentConsumer;
use synod_machine::{Never, NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::{self, MultiPaxos};
use synod_protocols::consensus::raft::{self, Raft};
use synod_protocols::consensus::replicated_log::invariants::History;
use synod_protocols::consensus::replicated_log::{Answer, ReplicatedLog, Slot, Value};

use crate::steered::{Outcome, Stage, World, node, nodes};

/// What a test needs of a mechanism beyond its interface.
pub trait Mechanism: ReplicatedLog + 'static {
    /// What lies beside a node and survives its crashes.
    type Beside: Default;

    fn boot(node: NodeId, members: BTreeSet<NodeId>, beside: &mut Self::Beside) -> Self;

    /// The last slot that the state machine includes when the node starts.
    fn first(_: &Self::Beside) -> Slot {
        Slot(0)
    }

    fn seen(_: &mut Self::Beside, _: &Self::Event) {}

    /// Makes the state machine durable as it stands, so that the log up to there may go.
    fn persist(_: &mut Self::Beside) {}

    fn work(beside: &mut Self::Beside, job: Self::Job) -> Option<Self::Done>;
}

/// Timeouts, the same for all.
const ELECTION_LEAST: Duration = Duration::from_millis(1_000);
const ELECTION_MOST: Duration = Duration::from_millis(2_000);
const HEARTBEAT: Duration = Duration::from_millis(100);

impl Mechanism for MultiPaxos {
    type Beside = ();

    fn boot(node: NodeId, members: BTreeSet<NodeId>, (): &mut ()) -> Self {
        let config = multi_paxos::Config {
            election_least: ELECTION_LEAST,
            election_most: ELECTION_MOST,
            heartbeat: HEARTBEAT,
            window: 4,
            catch_up_max: 3,
            ..multi_paxos::Config::default()
        };
        MultiPaxos::new(node, config, members)
    }

    fn work((): &mut (), job: Never) -> Option<Never> {
        match job {}
    }
}

/// Raft's snapshots are the worker's: here each is one empty chunk.
#[derive(Default)]
pub struct Snapshots {
    applied: raft::SnapshotMeta,
    durable: raft::SnapshotMeta,
}

impl Mechanism for Raft {
    type Beside = Snapshots;

    fn boot(node: NodeId, members: BTreeSet<NodeId>, beside: &mut Snapshots) -> Self {
        let config = raft::Config {
            election_least: ELECTION_LEAST,
            election_most: ELECTION_MOST,
            heartbeat: HEARTBEAT,
            suspicion: None,
            retained_entries_max: 0,
            ..raft::Config::default()
        };
        if beside.durable.index == raft::Index(0) {
            beside.durable.configuration = raft::Configuration::of(members);
        }
        beside.applied = beside.durable.clone();
        Raft::new(node, config, beside.durable.clone())
    }

    fn first(beside: &Snapshots) -> Slot {
        Slot(beside.durable.index.0)
    }

    fn seen(beside: &mut Snapshots, event: &raft::Event) {
        let raft::Event::Committed(entries) = event else { return };
        for entry in entries {
            (beside.applied.index, beside.applied.term) = (entry.index, entry.term);
            if let raft::Payload::Configuration(configuration) = &entry.payload {
                beside.applied.configuration = configuration.clone();
            }
        }
    }

    fn persist(beside: &mut Snapshots) {
        beside.durable = beside.applied.clone();
    }

    fn work(beside: &mut Snapshots, job: raft::Job) -> Option<raft::Done> {
        match job {
            raft::Job::Read { peer, .. } => {
                let chunk = raft::Chunk { cursor: Bytes::new(), next: None, data: Bytes::new() };
                Some(raft::Done::Read { peer, point: beside.applied.clone(), chunk })
            }
            raft::Job::Install { point, .. } => {
                (beside.applied, beside.durable) = (point.clone(), point.clone());
                Some(raft::Done::Installed { point, next: None })
            }
            raft::Job::Release { .. } => None,
        }
    }
}

/// The group and its past.
pub struct Group<L: Mechanism> {
    members: BTreeSet<NodeId>,
    beside: BTreeMap<NodeId, L::Beside>,
    pub history: History,
    _of: PhantomData<L>,
}

impl<L: Mechanism> Default for Group<L> {
    fn default() -> Self {
        Group {
            members: BTreeSet::new(),
            beside: BTreeMap::new(),
            history: History::default(),
            _of: PhantomData,
        }
    }
}

impl<L: Mechanism> Group<L> {
    pub fn new(members: BTreeSet<NodeId>) -> Self {
        Group { members, ..Group::default() }
    }

    /// The commands that a node has applied, up to a slot.
    fn commands(&self, to: Slot) -> String {
        let mut commands = Vec::new();
        for (_, value) in self.history.log().range(..=to).map(|(_, entry)| entry) {
            if let Value::Commands(batch) = value {
                commands.extend(batch.iter().map(|command| String::from_utf8_lossy(command)));
            }
        }
        if commands.is_empty() { "nothing".to_owned() } else { commands.join(" ") }
    }
}

/// Compacts the log of a node as far as it has reported it.
pub fn compact<L: Mechanism>(world: &mut World<Group<L>>, id: NodeId) -> Option<RequestId> {
    L::persist(world.environment.stage.beside.entry(id).or_default());
    let slot = world.environment.stage.history.reported(id);
    let command = world.machine(id)?.compact(slot, &Bytes::from(format!("the state after {slot}")))?;
    Some(world.command(id, command))
}

impl<L: Mechanism> Stage for Group<L> {
    type Machine = L;

    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `nodes n1..n3`, with `joining=n4..n5`.
    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, L)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        *self = Group::new(nodes(args.next_pos().ok_or("expected nodes")?)?.into_iter().collect());
        let all = self.members.iter().copied().chain(nodes(args.take_key("joining").unwrap_or(""))?);
        Ok(Some(all.collect::<Vec<_>>().into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> L {
        let beside = self.beside.entry(node).or_default();
        self.history.started(node, L::first(beside));
        let members = if self.members.contains(&node) { self.members.clone() } else { BTreeSet::new() };
        L::boot(node, members, beside)
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<L::Command> {
        Err(format!("no such command: {name}").into())
    }

    fn timer(&mut self, text: &str) -> Outcome<L::Timer> {
        Err(format!("timers differ, let time pass: {text}").into())
    }

    // Messages, events and answers differ: scripts ask for what came of them.
    fn message(&self, _: &L::Message) -> (String, String) {
        Default::default()
    }

    fn reply(&self, _: &L::Reply) -> String {
        String::new()
    }

    fn event(&self, _: &L::Event) -> String {
        String::new()
    }

    fn status(&self, _: &L) -> String {
        String::new()
    }

    fn seen(&mut self, node: NodeId, event: &L::Event) -> Result<(), String> {
        L::seen(self.beside.entry(node).or_default(), event);
        match L::report(event) {
            Some(report) => self.history.report(node, &report).map_err(|broken| broken.to_string()),
            None => Ok(()),
        }
    }

    fn work(&mut self, node: NodeId, job: L::Job) -> Option<L::Done> {
        L::work(self.beside.entry(node).or_default(), job)
    }

    /// - `run 5s`: messages arrive, and timers fire.
    /// - `propose n1 X`, `read n1`, `members n1 n2..n4`, `compact n1`: asks a node, and says what
    ///   came of it after two seconds.
    /// - `logs`: what each node has applied; `leader`: who leads.
    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        const PATIENCE: Duration = Duration::from_secs(2);
        match name {
            "run" => {
                let seconds = args.next_pos().ok_or("expected a time such as 5s")?;
                world.run(Duration::from_secs(seconds.trim_end_matches('s').parse()?), |_| ());
            }
            "logs" => {
                let all = world.machines().map(|(id, _)| {
                    let slot = world.environment.stage.history.reported(id);
                    format!("{id}: {}\n", world.environment.stage.commands(slot))
                });
                out.push_str(&all.collect::<String>());
            }
            "leader" => {
                let leaders = world.machines().filter(|(id, node)| node.leader() == Some(*id));
                let names: Vec<String> = leaders.map(|(id, _)| id.to_string()).collect();
                out.push_str(&format!("{} leads\n", names.join(" and ")));
            }
            "compact" => {
                compact(world, node(args)?).ok_or("that node has no such slot")?;
            }
            "propose" | "read" | "members" => {
                let id = node(args)?;
                let word = args.next_pos().unwrap_or_default();
                let command = match name {
                    "propose" => L::propose(Bytes::from(word.to_owned())),
                    "read" => L::read(),
                    _ => L::change_members(nodes(word)?.into_iter().collect()),
                };
                let request = world.command(id, command);
                world.run(PATIENCE, |_| ());
                let answer = world.reply(request).map(L::answer);
                out.push_str(&format!("{id}: {}\n", world.environment.stage.outcome(answer, word)));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl<L: Mechanism> Group<L> {
    /// What came of a request. Whether a proposal is chosen, the log says and not every answer.
    fn outcome(&self, answer: Option<Answer>, proposed: &str) -> String {
        match answer {
            Some(Answer::Proposed { slot, .. }) => match self.history.log().get(&slot) {
                Some((_, Value::Commands(batch))) if batch.iter().any(|command| command == proposed) => {
                    "chosen".to_owned()
                }
                _ => "not chosen".to_owned(),
            },
            Some(Answer::Chosen(_)) => "chosen".to_owned(),
            Some(Answer::ReadAt(slot)) => format!("reads {}", self.commands(slot)),
            Some(Answer::Done) => "chosen".to_owned(),
            Some(Answer::NotLeader(Some(leader))) => format!("ask {leader}"),
            Some(Answer::NotLeader(None)) => "no leader".to_owned(),
            Some(Answer::Refused) => "refused".to_owned(),
            Some(Answer::Unknown) | None => "not chosen".to_owned(),
        }
    }
}
