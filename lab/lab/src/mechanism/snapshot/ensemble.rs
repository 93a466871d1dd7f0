//! Accounts with transfers between them, clients that take snapshots, and a check of each snapshot
//! against all messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Describe, Effect, Group, Never, NodeId, RequestId, SendId};
use synod_protocols::snapshot::chandy_lamport::invariants::History;
use synod_protocols::snapshot::chandy_lamport::{Command, GlobalState, Recordable as _, Reply, SnapshotId};
use synod_protocols::snapshot::transfers::{Account, Pay, Transfer, Transfers};
use synod_protocols::snapshot::{Setup, money};
use synod_sim::{ALL_STARTED, Clients, Plan, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::{has_scene, small};

/// A node with an account, and a mechanism that takes snapshots.
pub trait Branch:
    Describe<Config = Setup, Command = Command<Pay>, Reply = Reply<u64, Account, Transfer>, Job = Never>
{
    /// Whether a client can name a snapshot that others join, and whether n1 detects termination.
    /// Otherwise, initiators that start at the same time may share a snapshot.
    const JOINS_AND_DETECTS: bool;

    /// Its account.
    fn application(&self) -> &Transfers;

    /// Classifies a message.
    fn sent(message: &Self::Message) -> Sent<'_>;

    /// Classifies an event.
    fn seen(event: &Self::Event) -> Seen<'_>;
}

/// A message.
pub enum Sent<'a> {
    /// A message of the application.
    Money(&'a Transfer),
    /// The end of a snapshot's messages on a channel.
    Marker(SnapshotId),
    /// The announcement of a snapshot.
    Announcement,
    /// The state that a node has recorded.
    Part(SnapshotId),
}

/// An event.
pub enum Seen<'a> {
    /// The node has recorded its state.
    Recorded(SnapshotId),
    /// A snapshot is complete.
    Completed(&'a GlobalState<Account, Transfer>),
    /// The computation has terminated, as this snapshot shows.
    Detected(SnapshotId),
}

/// All nodes of a run.
#[derive(Debug)]
pub struct Branches<B: Branch> {
    group: Group<B>,
    /// The number of snapshots to request, each at a random node.
    snapshots: u64,
    /// Whether the first snapshot begins together with a transfer to its initiator.
    has_scene: bool,
    history: History<Transfer>,
    /// The application's messages in flight: their channel, and their index on it.
    in_flight: BTreeMap<SendId, (NodeId, NodeId, usize)>,
    next_send: u64,
    asked: u64,
    answered: u64,
    completed: u64,
    caught: u64,
    detected: Option<SnapshotId>,
    /// The numbers of markers and of parts of complete snapshots.
    markers: u64,
    parts: u64,
    parts_of: BTreeMap<SnapshotId, u64>,
    announcements: u64,
    /// The snapshots for which some node has recorded.
    begun: BTreeSet<SnapshotId>,
}

impl<B: Branch> Branches<B> {
    /// The nodes and the workload of these settings.
    pub fn new(nodes: u64, settings: &Settings) -> Self {
        let mut setup = settings.config::<B>(nodes);
        setup.period = B::JOINS_AND_DETECTS.then(|| settings.duration("period"));
        let transfers = &mut setup.transfers;
        transfers.balance = settings.integer("balance");
        transfers.tasks = vec![small(settings, "handed-on"); settings.integer("transfers") as usize];
        // No process sends before all are up.
        transfers.pace = ms(15)..=ms(15) + settings.duration("pace");
        transfers.logged_one_in = small(settings, "logged-one-in");
        Branches {
            group: Group::new(setup),
            snapshots: settings.integer("snapshots"),
            has_scene: false,
            history: if B::NEEDS.fifo { History::default() } else { History::default().unordered() },
            in_flight: BTreeMap::new(),
            next_send: 0,
            asked: 0,
            answered: 0,
            completed: 0,
            caught: 0,
            detected: None,
            markers: 0,
            parts: 0,
            parts_of: BTreeMap::new(),
            announcements: 0,
            begun: BTreeSet::new(),
        }
    }

    /// The nodes and the workload of a plan.
    pub fn of(plan: &Plan, settings: &Settings) -> Self {
        Branches { has_scene: has_scene(plan), ..Branches::new(plan.nodes, settings) }
    }

    /// n1 records while a transfer from the last node is on its way, so the snapshot must find that
    /// money in the channel. On a ring, too, the last node has a channel to n1.
    fn play_scene(&mut self, clients: &mut Clients<B>) {
        let (first, last) = (NodeId(1), NodeId(self.group.config.nodes.len() as u64));
        let amount = self.group.config.transfers.balance.div_ceil(10);
        clients.send(1, last, Command::Application(Pay { to: first, amount, logged: false }));
        clients.send(0, first, Command::Snapshot);
        self.asked += 1;
    }

    fn sent(&mut self, from: NodeId, to: NodeId, message: &B::Message) -> Result<(), String> {
        let id = SendId(self.next_send);
        self.next_send += 1;
        match B::sent(message) {
            Sent::Money(transfer) => {
                let index = self.history.sent(from, to, transfer.clone());
                self.in_flight.insert(id, (from, to, index));
            }
            Sent::Marker(snapshot) => self.history.marker(from, to, snapshot)?,
            Sent::Announcement => self.announcements += 1,
            Sent::Part(id) => *self.parts_of.entry(id).or_default() += 1,
        }
        Ok(())
    }

    fn completed(&mut self, state: &GlobalState<Account, Transfer>) -> Result<(), String> {
        self.completed += 1;
        self.markers += self.history.markers(state.id);
        self.parts += self.parts_of.remove(&state.id).unwrap_or(0);
        self.caught += state.in_transit().count() as u64;
        self.history.completed(state)?;
        let (accounts, in_flight) = money(state);
        let expected = self.group.config.transfers.balance * self.group.config.nodes.len() as u64;
        if accounts + in_flight == expected {
            return Ok(());
        }
        Err(format!(
            "conservation: snapshot {} shows {accounts} in accounts and {in_flight} in flight; expected {expected} together",
            state.id
        ))
    }

    /// Checks that the computation has terminated: no process is active, and no message is in
    /// flight.
    fn detected(&mut self, id: SnapshotId, nodes: &Nodes<'_, Self>) -> Result<(), String> {
        self.detected = Some(id);
        let tasks = |branch: &B| branch.application().record().tasks;
        let active = nodes.machines().find(|(_, branch)| tasks(branch) > 0);
        match (active, self.in_flight.len()) {
            (None, 0) => Ok(()),
            (Some((node, branch)), _) => Err(format!(
                "termination: snapshot {id} shows termination, but {node} has {} transfers to make",
                tasks(branch)
            )),
            (None, count) => Err(format!(
                "termination: snapshot {id} shows termination, but {count} transfers are in flight"
            )),
        }
    }

    fn judge(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, B>) -> Result<(), String> {
        // A node that records because of a message does so before it processes it.
        for effect in step.effects {
            if let Effect::Emit(event) = effect
                && let Seen::Recorded(id) = B::seen(event)
            {
                self.history.recorded(step.node, id);
                self.begun.insert(id);
            }
        }
        if let Some((from, to, index)) = step.cause.and_then(|cause| self.in_flight.remove(&cause)) {
            self.history.received(from, to, index);
        }
        for effect in step.effects {
            match effect {
                Effect::Send { to, message, .. } => self.sent(step.node, *to, message)?,
                Effect::Emit(event) => match B::seen(event) {
                    Seen::Completed(state) => self.completed(state)?,
                    Seen::Detected(id) => self.detected(id, nodes)?,
                    Seen::Recorded(_) => {}
                },
                _ => {}
            }
        }
        Ok(())
    }
}

impl<B: Branch> Ensemble for Branches<B> {
    type Machine = B;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<B>) {
        let has_scene = self.has_scene && self.snapshots > 0;
        if has_scene {
            clients.after(ALL_STARTED + ms(1), SCENE);
        }
        for _ in u64::from(has_scene)..self.snapshots {
            let after = clients.draw.duration(FIRST, FIRST + WITHIN);
            clients.after(after, 0);
        }
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<B>) -> Result<(), Violation> {
        if token == SCENE {
            self.play_scene(clients);
            return Ok(());
        }
        let nodes = self.group.config.nodes.len() as u64;
        let node = NodeId(1 + clients.draw.below(nodes));
        clients.send(0, node, Command::Snapshot);
        self.asked += 1;
        // Sometimes two nodes start the same snapshot, with an id that no other snapshot has.
        if B::JOINS_AND_DETECTS && clients.draw.below(JOIN_ONE_IN) == 0 {
            let id = SnapshotId { collector: node, sequence: JOINED_SEQUENCE * self.asked };
            for _ in 0..2 {
                let initiator = NodeId(1 + clients.draw.below(nodes));
                clients.send(0, initiator, Command::Join(id));
            }
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        _: RequestId,
        reply: Reply<u64, Account, Transfer>,
        _: &mut Clients<B>,
    ) -> Result<(), Violation> {
        // Without commands to join, this is the answer of a node that is not the collector.
        let has_begun = !B::JOINS_AND_DETECTS && matches!(reply, Reply::Joined);
        self.answered += u64::from(has_begun || matches!(reply, Reply::Snapshot(_) | Reply::Busy));
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, B>) -> Result<(), Violation> {
        self.judge(nodes, step).map_err(|sentence| {
            let (property, what) = sentence.split_once(": ").unwrap_or(("consistent cut", &sentence));
            Violation::new(property, [step.node], format!("{what} (e{})", step.number))
        })
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        let is_over = if B::JOINS_AND_DETECTS {
            self.detected.is_some()
        } else {
            self.completed == self.begun.len() as u64
        };
        self.answered == self.asked && is_over
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("snapshot.asked", self.asked),
            ("snapshot.completed", self.completed),
            ("snapshot.messages caught in channels", self.caught),
            ("snapshot.markers", self.markers),
            ("snapshot.parts", self.parts),
            ("snapshot.announcements", self.announcements),
            ("snapshot.transfers", self.history.messages()),
            ("termination.detected", u64::from(self.detected.is_some())),
        ]
    }
}

/// When clients start, after all nodes are up. All snapshots start soon after.
const FIRST: Duration = ms(20);
const WITHIN: Duration = ms(150);
/// The token of the timer that begins the scene.
const SCENE: u64 = 1;
/// One in this many snapshots has several initiators.
const JOIN_ONE_IN: u64 = 2;
/// Snapshots of several initiators have multiples of this number, which no node reaches by itself.
const JOINED_SEQUENCE: u64 = 1_000;
