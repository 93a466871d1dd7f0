//! Joins the simulator's nodes with the tasks of their drivers, of etcd, and of the clients.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_database::move_state::Phase;
use synod_database::moving::{Hold, MoveConfig, MoveFlaw, Progress};
use synod_database::node::{Job, Message, Node, NodeConfig, Reply, Write};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::{GroupConfig, raft};
use synod_machine::{Describe, Effect, NodeId, RequestId};
use synod_sim::{
    Boot, Clients, ClusterView, Crash, Fault, FaultKind, Intervention, LogSource, Odds, Plan, RoleNames,
    Step, Stream, Subject, Violation,
};
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::RANGE_TOMBSTONE_KEYS_MIN;

use super::clients::Client;
use super::etcd::Etcd;
use super::history::{IN_MEMORY, StoreView, hash};
use super::judge::{EQUAL_REPLICAS, Judge, LIVENESS, Verdict, require};
use super::member::Member;
use super::operator::Operator;
use super::shared::{Process, Shared, Slot, Trouble};
use super::tasks::Tasks;
use crate::entry::ms;
use crate::mechanism::database::{MESSAGE_KINDS, crash_engine, message_kind};

/// The election timeout.
const UNIT: Duration = ms(400);
/// How often etcd looks for overdue leases.
const EXPIRY_EVERY: Duration = ms(500);
/// Replicas are compared at the multiples of this index, and at the end.
const COMPARED_EVERY: u64 = 64;
/// What the quota counts for a lease.
const LEASE_BYTES: u64 = 24;
/// No change in a page of a snapshot has more bytes.
const CHANGE_BYTES_MAX: usize = 80;

/// A cluster of Synod that takes over from a cluster of etcd.
pub struct MoveSubject {
    plan: Plan,
    group: GroupConfig,
    replica: ReplicaConfig,
    shared: Rc<Shared>,
    operator: Rc<Operator>,
    tasks: Tasks,
    awaited: BTreeMap<RequestId, (Rc<Process>, Slot<Reply>)>,
    /// The hash of the first replica at each compared index.
    hashes: BTreeMap<u64, u64>,
}

impl MoveSubject {
    pub(super) fn new(
        plan: &Plan,
        flaw: Option<MoveFlaw>,
        is_standby: bool,
        skipped_revisions: u64,
    ) -> MoveSubject {
        let mut draw = Stream::named(plan.workload, "move");
        let delays = [&plan.network.delay, &plan.disk.sync, &plan.work];
        let has_no_faults = plan.faults.faults.is_empty()
            && plan.commands_lost.is_empty()
            && (plan.leave_dead, plan.network.loss) == (0, Odds::NEVER)
            && delays.iter().all(|delay| delay.most() < UNIT / 20);
        let retained_entries_max = *draw.pick(&[0, 10, 1_000]);
        let mut group = GroupConfig::new(raft::Config {
            election_least: UNIT,
            election_most: UNIT * 2,
            retry: UNIT / 4,
            read_retry: UNIT / 2,
            retained_entries_max,
            ..raft::Config::default()
        });
        (group.request_time, group.resend_after) = (UNIT * 7, UNIT / 2);
        group.lease_checkpoint_every = ms(*draw.pick(&[700, 300_000]));
        let mut replica =
            ReplicaConfig::new(NodeId(1), raft::Configuration::of((1..=plan.nodes).map(NodeId)));
        let judge = Judge::new(replica.clone());
        replica.persist_entries = *draw.pick(&[5, 20, 200]);
        replica.compact_step_changes = *draw.pick(&[20, 1_000]);
        replica.marked_keys_min = *draw.pick(&[4, RANGE_TOMBSTONE_KEYS_MIN]);
        replica.chunk_bytes = 8_000;
        let shared = Rc::new(Shared {
            config: MoveConfig {
                unit: UNIT,
                compare_every: ms(*draw.pick(&[0, 3_000])),
                is_standby,
                is_read_only: false,
                skipped_revisions,
                flaw,
            },
            latency: ms(*draw.pick(&[1, 5, 20])),
            page_time: ms(*draw.pick(&[1, 1, 400])),
            // The server's queues hold the largest entry. One that did not fit would stop the log.
            page_changes_max: plan.network.queue_bytes_max.map_or(usize::MAX, |it| it / 2 / CHANGE_BYTES_MAX),
            is_short_of_room: draw.below(3) > 0,
            schedule: Default::default(),
            draw: draw.into(),
            etcd: Etcd::new(is_standby).into(),
            etcd_changed: Default::default(),
            processes: Default::default(),
            saved_copies: Default::default(),
            weather: Default::default(),
            judge: judge.into(),
            violation: None.into(),
            tally: Default::default(),
        });
        // A member that gets its change in a snapshot cannot tell the result.
        let is_calm = has_no_faults && retained_entries_max == 1_000 && shared.latency < ms(20);
        let obstacle = Some("an order has no answer".to_owned()).into();
        let operator = Rc::new(Operator { shared: shared.clone(), is_calm, obstacle });
        let (tasks, awaited, hashes) = Default::default();
        MoveSubject { plan: plan.clone(), group, replica, shared, operator, tasks, awaited, hashes }
    }

    /// Shows a process what its node and its replica have done.
    fn publish(&mut self, process: &Rc<Process>, node: &Node, replica: &Replica<MemoryKv>) -> Verdict {
        let term = (node.raft().role() == raft::Role::Leader).then_some(node.raft().term().0);
        if process.leads_in.replace(term) != term {
            process.changed.raise();
            if let Some(term) = term {
                self.shared.schedule.spawn(Member::new(&self.shared, process.clone()).lead(term));
            }
        }
        let index = replica.point().index.0;
        if process.applied.borrow().1.applied_index() != index {
            process.applied.replace(applied_by(replica));
            process.changed.raise();
            if index.is_multiple_of(COMPARED_EVERY) {
                self.compare(replica)?;
            }
        }
        Ok(())
    }

    fn compare(&mut self, replica: &Replica<MemoryKv>) -> Verdict {
        let (node, view) = (replica.node(), Arc::new(replica.view()));
        let (index, whole) = (view.applied_index(), view.hash().expect(IN_MEMORY));
        let summary = |it: &StoreView| (hash(it, it.revision()), it.leases());
        let truth = &self.shared.judge.borrow().view;
        let is_equal = *self.hashes.entry(index).or_insert(whole) == whole
            && (truth.applied_index() != index || summary(truth) == summary(&view));
        require!(is_equal, EQUAL_REPLICAS, "{node} differs from the others after entry {index}");
        if !replica.has_idle_work() {
            let leases = view.leases().expect(IN_MEMORY).len() as u64 * LEASE_BYTES;
            let (own, counted) =
                (replica.quota_bytes(), view.span_size(&Span::ALL).expect(IN_MEMORY).bytes + leases);
            // New data takes the place of compacted history that is held for the way back.
            let is_held = !Hold::all(&*view).expect(IN_MEMORY).is_empty();
            let is_right = own == counted || is_held && (counted / 2..counted).contains(&own);
            require!(is_right, EQUAL_REPLICAS, "the quota of {node} counts {own} of {counted} bytes");
            self.shared.count("store.sizes counted again");
        }
        Ok(())
    }

    fn commit(&self, entry: &raft::Entry, leader: NodeId) -> Verdict {
        let (shared, mut judge) = (&self.shared, self.shared.judge.borrow_mut());
        let before = judge.state();
        judge.commit(entry, &shared.etcd.borrow())?;
        let state = judge.state();
        if (state.epoch, state.order) != (before.epoch, before.order) {
            shared.count(match (before.phase, state.phase) {
                (Phase::Following, Phase::Copying) => "move.copies fallen behind",
                (_, Phase::Copying) => "move.copies begun",
                (_, Phase::Stale) => "move.copies overtaken",
                (_, Phase::Finished) => "move.finished",
                (Phase::Switching, Phase::Leading) => "move.switches",
                (Phase::Switching, _) => "move.switches abandoned",
                (Phase::Returning, Phase::Following) => "move.returns",
                (Phase::Returning, _) => "move.returns abandoned",
                _ => "move.other steps",
            });
            if shared.is_rough() && shared.one_in(4) {
                shared.schedule.spawn(shared.clone().ambush(leader));
            }
        }
        judge.observe(&shared.etcd.borrow(), shared.now())
    }
}

fn applied_by(replica: &Replica<MemoryKv>) -> (Progress, StoreView) {
    let (state, view) = (replica.move_state().clone(), replica.view());
    (Progress { state, revision: view.revision(), compacted: view.compacted() }, Arc::new(view))
}

/// Lets a fault of the plan reach the tasks too, or brings a trouble of etcd after it.
async fn accompany(shared: Rc<Shared>, Fault { at, what, lasts }: Fault) {
    let Some(&node) = what.nodes().first() else { return };
    shared.schedule.sleep(at).await;
    shared.weather.borrow_mut().has_begun = true;
    if let (FaultKind::Pause(_), Some(time)) = (what, lasts) {
        shared.suffer(Trouble::Paused(node), time).await;
    } else if shared.one_in(3) {
        shared.rest(UNIT * 4).await;
        shared.suffer(shared.any_trouble(node), shared.up_to(UNIT * 5)).await;
    }
}

async fn expire_leases(shared: Rc<Shared>) {
    loop {
        shared.schedule.sleep(EXPIRY_EVERY).await;
        if shared.etcd_has_leader() {
            shared.at_etcd(Etcd::expire);
            shared.at_etcd(|etcd, now| etcd.review_holds(shared.is_short_of_room, now));
        }
    }
}

impl Subject for MoveSubject {
    type Machine = Node;
    type Worker = Replica<MemoryKv>;
    type Persisted = MemoryKv;

    const ROLES: RoleNames = <raft::Raft as Describe>::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = &MESSAGE_KINDS;

    fn boot(&mut self, Boot { node, persisted, .. }: Boot<MemoryKv>) -> (Node, Self::Worker) {
        self.replica.me = node;
        let replica = Replica::open(self.replica.clone(), persisted.unwrap_or_default()).expect(IN_MEMORY);
        let (leads_in, current_at, commands, has_ended, changed) = Default::default();
        let applied = applied_by(&replica).into();
        let process = Process { node, applied, leads_in, current_at, commands, has_ended, changed };
        let process = Rc::new(process);
        if self.shared.config.is_standby {
            self.shared.schedule.spawn(Member::new(&self.shared, process.clone()).tend_saved_copy());
        }
        self.shared.processes.borrow_mut().insert(node, process);
        let state = replica.start_state().expect(IN_MEMORY);
        (Node::new(NodeConfig::new(node, self.group.clone()), state), replica)
    }

    fn crash_worker(
        &mut self,
        node: NodeId,
        replica: Self::Worker,
        crash: Crash,
        draw: &mut Stream,
    ) -> MemoryKv {
        if let Some(process) = self.shared.processes.borrow_mut().remove(&node) {
            process.has_ended.set(true);
            process.changed.raise();
        }
        self.awaited.retain(|_, (process, _)| process.node != node);
        crash_engine(replica.into_engine(), crash, draw)
    }

    fn accepts(&self, from: NodeId, to: NodeId) -> bool {
        !self.shared.has(Trouble::Isolated(from)) && !self.shared.has(Trouble::Isolated(to))
    }

    /// The commands of a process end with it.
    fn holds(&self, _: NodeId, id: RequestId) -> bool {
        !self.awaited.contains_key(&id)
    }

    fn begin(&mut self, clients: &mut Clients<Node>) {
        let (shared, schedule) = (&self.shared, &self.shared.schedule);
        shared.at_etcd(|_, _| ());
        schedule.spawn(expire_leases(shared.clone()));
        schedule.spawn(Client::new(shared, 1).use_etcd());
        for number in 2..5 + shared.below(4) {
            schedule.spawn(Client::new(shared, number).use_synod(self.operator.is_calm));
        }
        schedule.spawn(self.operator.clone().run());
        self.plan.faults.faults.iter().for_each(|it| schedule.spawn(accompany(shared.clone(), it.clone())));
        self.tasks.run(schedule).into_iter().for_each(|delay| clients.after(delay, 0));
    }

    fn intervene(
        &mut self,
        view: &ClusterView<'_, Self>,
        clients: &mut Clients<Node>,
    ) -> Result<Option<Intervention>, Violation> {
        let shared = self.shared.clone();
        shared.schedule.set_time(view.now().since_start());
        for (id, process) in shared.processes.borrow().iter() {
            if let Some((node, replica)) = view.machine(*id).zip(view.worker(*id)) {
                shared.report(self.publish(process, node, replica));
            }
        }
        self.tasks.run(&shared.schedule).into_iter().for_each(|delay| clients.after(delay, 0));
        for (id, process) in shared.processes.borrow().iter() {
            for (command, reply) in process.commands.take() {
                self.awaited.insert(clients.send(0, *id, command), (process.clone(), reply));
            }
        }
        shared.violation.take().map_or(Ok(()), Err)?;
        // Just before the simulator's own verdict, which could not name the obstacle.
        if shared.is_healed() && shared.now() + EXPIRY_EVERY * 2 > self.plan.safety + self.plan.heal {
            let (state, obstacle) = (shared.judge.borrow().state(), self.operator.obstacle.borrow());
            let (phase, notes, text) = (state.phase, &state.notes, obstacle.as_deref().unwrap_or_default());
            require!(obstacle.is_none(), LIVENESS, "the move stays in the phase {phase}: {text} {notes:?}");
        }
        let restart = shared.weather.borrow_mut().restarts.pop().filter(|it| view.machine(*it).is_some());
        Ok(restart.map(|node| Intervention::Restart(node, LogSource::Own)))
    }

    fn on_reply(&mut self, _: NodeId, id: RequestId, reply: Reply, _: &mut Clients<Node>) -> Verdict {
        if let Some((process, slot)) = self.awaited.remove(&id) {
            slot.set(Some(reply));
            process.changed.raise();
        }
        Ok(())
    }

    fn check(&mut self, _: &ClusterView<'_, Self>, step: &Step<'_, Node>) -> Verdict {
        self.shared.schedule.set_time(step.time.since_start());
        for effect in step.effects {
            if let Effect::Work(Job::Apply { entries, .. }) = effect {
                let known = self.shared.judge.borrow().view.applied_index();
                for entry in entries.iter().filter(|entry| entry.index.0 > known) {
                    self.shared.report(self.commit(entry, step.node));
                }
            }
        }
        Ok(())
    }

    fn heal(&mut self, _: &ClusterView<'_, Self>, _: &[NodeId], _: &mut Clients<Node>) -> Verdict {
        self.shared.weather.borrow_mut().is_healed = true;
        Ok(())
    }

    fn progressed(&mut self, view: &ClusterView<'_, Self>, survivors: &[NodeId]) -> bool {
        let judge = self.shared.judge.borrow();
        if judge.state().phase == Phase::Idle {
            // A move begins only when all members have said that they can read its entries.
            return survivors.len() < view.nodes().count();
        }
        let is_current = |it: &Self::Worker| it.point().index.0 == judge.view.applied_index();
        self.operator.obstacle.borrow().is_none()
            && !(judge.etcd_leads()
                && self.shared.etcd.borrow().is_fenced()
                && !self.shared.has_two_histories())
            && survivors.iter().all(|node| view.worker(*node).is_some_and(is_current))
    }

    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Verdict {
        view.nodes().filter_map(|node| view.worker(node)).try_for_each(|replica| self.compare(replica))
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.shared.tally.borrow().and(&[("move.calm runs", self.operator.is_calm.into())])
    }

    fn encode(&self, write: &Write, out: &mut Vec<u8>) {
        write.encode(out);
    }

    fn decode(&self, bytes: &[u8]) -> Result<Write, String> {
        Write::decode(Bytes::copy_from_slice(bytes)).ok_or_else(|| "expected a write of a node".to_owned())
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message_kind(message)
    }

    fn role(&self, node: &Node) -> char {
        node.raft().role_letter()
    }
}
