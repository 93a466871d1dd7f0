//! [`Clients`]: the subject of a run. It paces the workload's requests, and leads the run through
//! its stages.
//!
//! After the faults, each kind of request must succeed again (in real time: must have succeeded at
//! some time, as in Maelstrom). Then the nodes get time to converge, and the last reads follow.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use synod_machine::{Effect, NoWorker, NodeId, RequestId};
use synod_sim::{
    ALL_STARTED, Boot, CONNECTIONS_MAX, ClusterView, Crash, Plan, RoleNames, Step, Stream, Subject, Violation,
};

use crate::message::{Message, Text};
use crate::node::{Cluster, Node, Timer};
use crate::setup::Setup;
use crate::workload::{Call, Explained, Judge, Outcome, PROTOCOL, Parameters, Turn};

/// The tokens of the timers that send requests, during the faults and after them. Any other token
/// is the id of a request that times out.
const TICK: u64 = 0;
const LATE_TICK: u64 = 1;
/// The time between two requests once the faults have ended.
const LATE_GAP: Duration = Duration::from_millis(10);
/// The most requests that the clients send late, to keep their rate.
const OVERDUE_MAX: u64 = 100;
/// The errors which say that a request had no effect.
const DEFINITE: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];

type Sender = synod_sim::Clients<Node>;

pub struct Clients {
    setup: Setup,
    plan: Plan,
    cluster: Rc<Cluster>,
    pub judge: Box<dyn Judge>,
    /// The node of each client. The first clients have one node each, and send the last reads.
    homes: Vec<NodeId>,
    pending: BTreeMap<RequestId, Call>,
    /// Whether a request of each kind has succeeded. In simulated time, the count begins anew when
    /// the faults end.
    has_succeeded: BTreeMap<&'static str, bool>,
    /// A kind of request that had not succeeded by then.
    untried: Option<&'static str>,
    /// The nodes that run after the faults, and the time at which those ended.
    healed: Option<(Vec<NodeId>, Duration)>,
    quiet_since: Option<Duration>,
    /// The latest failure of a request, in words.
    last_failure: String,
    /// The latest reply that no client has understood, in brackets.
    ignored: String,
    /// In real time: the requests that were due while all clients were busy.
    overdue: u64,
    /// The number of ended requests at which the history is judged again.
    next_judgement: u64,
    /// More about the violation, and the requests that show it.
    pub details: String,
    pub witness: Vec<RequestId>,
    pub counts: Counts,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub succeeded: u64,
    pub failed: u64,
    pub unknown: u64,
    /// The messages among nodes and services.
    pub messages: u64,
}

impl Clients {
    pub fn new(setup: &Setup, plan: &Plan, cluster: Cluster) -> Clients {
        let mut setup = Setup { nodes: plan.nodes, ..setup.clone() };
        if setup.workload.is_total && plan.faults.faults.iter().all(|fault| fault.what.node().is_none()) {
            setup.availability = 1.0;
        }
        let homes = cluster.names.nodes().into_iter().cycle().take(setup.clients.max(plan.nodes) as usize);
        let Setup { nodes, length, keys, writes_per_key, transaction_length, .. } = setup;
        let given = Parameters {
            nodes,
            length,
            models: setup.models.clone(),
            keys,
            writes_per_key,
            transaction_length,
        };
        Clients {
            judge: (setup.workload.judge)(&given, &mut Stream::named(plan.workload, "judge")),
            homes: homes.collect(),
            setup,
            plan: plan.clone(),
            cluster: Rc::new(cluster),
            pending: BTreeMap::new(),
            has_succeeded: BTreeMap::new(),
            untried: None,
            healed: None,
            quiet_since: None,
            last_failure: String::new(),
            ignored: String::new(),
            overdue: 0,
            next_judgement: 0,
            details: String::new(),
            witness: Vec::new(),
            counts: Counts::default(),
        }
    }

    fn tick(&mut self, clients: &mut Sender) -> Result<(), Violation> {
        let now = clients.now().since_start();
        let gap = clients.draw.duration(Duration::ZERO, 2 * self.setup.gap);
        if self.healed.is_some() {
            clients.after(LATE_GAP, LATE_TICK)
        } else {
            clients.after(gap, TICK)
        }
        if let Some((survivors, since)) = &self.healed
            && now + 2 * LATE_GAP >= *since + self.plan.heal
            && let Some(clause) = self.missing(now)
        {
            let sentence =
                format!("{} s after all faults have ended, {clause}", self.plan.heal.as_secs_f64());
            return Err(self.with_last_failure(Violation::new("liveness", survivors.clone(), sentence)));
        }
        let busy: BTreeSet<usize> = self.pending.values().map(|call| call.client).collect();
        let is_up = |node| self.healed.as_ref().is_none_or(|(survivors, _)| survivors.contains(node));
        let mut free: Vec<usize> =
            (0..self.homes.len()).filter(|it| !busy.contains(it) && is_up(&self.homes[*it])).collect();
        let is_last = self.has_recovered(now);
        if is_last {
            free.retain(|client| *client < self.plan.nodes as usize);
        } else if self.healed.is_none() || (self.setup.is_simulated && self.unproven().is_some()) {
            free.retain(|client| *client < self.setup.clients as usize);
            clients.draw.shuffle(&mut free);
            free.truncate(1);
            self.overdue =
                OVERDUE_MAX.min(self.overdue + u64::from(free.is_empty() && !self.setup.is_simulated));
        } else {
            self.quiet_since = self.quiet_since.or(busy.is_empty().then_some(now));
            return Ok(());
        }
        free.into_iter().try_for_each(|client| self.send(client, is_last, clients))
    }

    fn send(&mut self, client: usize, is_last: bool, clients: &mut Sender) -> Result<(), Violation> {
        let (now, names) = (clients.now().since_start(), self.cluster.names);
        let turn = Turn { client, node: self.homes[client], now, draw: &mut clients.draw };
        let Some((node, request)) = (if is_last { self.judge.last(turn) } else { self.judge.next(turn) })
        else {
            return Ok(());
        };
        let message = Message::new(&format!("c{}", client + 1), &names.of(node), &request);
        let (kind, id) = (message.kind(), clients.send(client as u64, node, message));
        if !self.setup.is_simulated || self.healed.is_none() {
            self.has_succeeded.entry(kind).or_default();
        }
        let call = Call { id, client, node, name: names.of(node), kind, request, sent: now, is_last };
        self.judge.begin(&call);
        // The shrinker has left this request out, so no client needs to wait for it.
        if self.plan.commands_lost.contains(&(id.0 / CONNECTIONS_MAX)) {
            return self.judge.end(&call, &Outcome::Refused(1), now);
        }
        clients.after(self.setup.timeout, id.0);
        self.pending.insert(id, call);
        Ok(())
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation> {
        let is_answer = match outcome {
            Outcome::Refused(code) => self.setup.workload.answers.contains(code),
            outcome => matches!(outcome, Outcome::Ok(_)),
        };
        *match outcome {
            _ if is_answer => &mut self.counts.succeeded,
            Outcome::Refused(_) => &mut self.counts.failed,
            _ => &mut self.counts.unknown,
        } += 1;
        if !is_answer && self.setup.availability >= 1.0 {
            return Err(call.violation("availability", &self.last_failure));
        }
        let counts =
            !self.setup.is_simulated || self.healed.as_ref().is_none_or(|(_, since)| call.sent >= *since);
        self.has_succeeded.entry(call.kind).and_modify(|has_succeeded| *has_succeeded |= is_answer && counts);
        self.judge.end(call, outcome, now)?;
        // A run that ends soon after its violation is easier to shrink. Real nodes would not wait.
        if self.setup.is_simulated && self.counts.requests() >= self.next_judgement {
            self.next_judgement = self.counts.requests() * 9 / 8 + 1;
            self.judge_history()?;
        }
        Ok(())
    }

    fn judge_history(&mut self) -> Result<(), Violation> {
        self.judge.judge().map_err(|explained| {
            let Explained { violation, details, witness } = *explained;
            (self.details, self.witness) = (details, witness);
            violation
        })
    }

    /// A clause about a kind of request that has not succeeded.
    fn unproven(&self) -> Option<String> {
        let kind = self.has_succeeded.iter().find(|(_, has_succeeded)| !**has_succeeded);
        kind.map(|(kind, _)| format!("no request `{kind}` has succeeded")).or_else(|| self.judge.unproven())
    }

    /// Why the run proves nothing, if so.
    pub fn doubt(&self) -> Option<String> {
        let untried =
            self.untried.map(|kind| format!("no request `{kind}` has succeeded before the faults ended"));
        untried.or_else(|| self.judge.doubt())
    }

    fn has_recovered(&self, now: Duration) -> bool {
        let recovery = if self.setup.workload.converges { self.setup.recovery } else { Duration::ZERO };
        self.quiet_since.is_some_and(|since| now >= since + recovery)
    }

    /// What the run still waits for after the faults, as a clause.
    fn missing(&self, now: Duration) -> Option<String> {
        let unproven = self.unproven().filter(|_| self.setup.is_simulated);
        let is_busy = !self.has_recovered(now) || !self.pending.is_empty();
        let survivors = self.healed.as_ref().map_or(&[][..], |(survivors, _)| survivors);
        let busy = || is_busy.then(|| "the last requests have not ended".to_owned());
        unproven.or_else(|| self.judge.missing(survivors, self.cluster.names)).or_else(busy)
    }

    fn with_last_failure(&mut self, violation: Violation) -> Violation {
        if !self.last_failure.is_empty() {
            self.details = format!("The last request that failed {}.\n", self.last_failure);
        }
        violation
    }
}

impl Counts {
    pub fn requests(&self) -> u64 {
        self.succeeded + self.failed + self.unknown
    }
}

impl Subject for Clients {
    type Machine = Node;
    type Worker = NoWorker;
    type Persisted = ();

    const ROLES: RoleNames =
        &[('L', "leader"), ('C', "candidate"), ('F', "follower"), ('P', "primary"), ('B', "backup")];

    fn boot(&mut self, boot: Boot<()>) -> (Node, NoWorker) {
        (Node::new(self.cluster.clone(), boot.node), NoWorker)
    }

    fn crash_worker(&mut self, _: NodeId, _: NoWorker, _: Crash, _: &mut Stream) {}

    fn encode(&self, write: &Text, out: &mut Vec<u8>) {
        out.extend(write.0.as_bytes());
    }

    fn decode(&self, bytes: &[u8]) -> Result<Text, String> {
        String::from_utf8(bytes.to_vec()).map(Text).map_err(|error| error.to_string())
    }

    fn accepts(&self, _: NodeId, _: NodeId) -> bool {
        !self.judge.cuts_links()
    }

    fn begin(&mut self, clients: &mut Sender) {
        clients.after(ALL_STARTED, TICK);
    }

    fn on_reply(
        &mut self,
        _: NodeId,
        id: RequestId,
        reply: Message,
        clients: &mut Sender,
    ) -> Result<(), Violation> {
        let is_awaited =
            self.pending.get(&id).is_some_and(|call| reply.dest() == format!("c{}", call.client + 1));
        let Some(call) = is_awaited.then(|| self.pending.remove(&id)).flatten() else { return Ok(()) };
        let outcome = if reply.kind() == "error" {
            self.last_failure = format!("got `{reply:?}`");
            reply
                .get("code")
                .filter(|code| DEFINITE.contains(code))
                .map_or(Outcome::Unknown, Outcome::Refused)
        } else if reply.kind().strip_suffix("_ok") == Some(call.kind) {
            Outcome::Ok(reply)
        } else {
            return Err(
                call.violation(PROTOCOL, &format!("got `{reply:?}`; expected `{}_ok` or `error`", call.kind))
            );
        };
        self.end(&call, &outcome, clients.now().since_start())?;
        if self.overdue == 0 || self.healed.is_some() {
            return Ok(());
        }
        self.overdue -= 1;
        self.send(call.client, false, clients)
    }

    fn on_timer(&mut self, token: u64, clients: &mut Sender) -> Result<(), Violation> {
        if token == if self.healed.is_some() { LATE_TICK } else { TICK } {
            return self.tick(clients);
        }
        let Some(call) = self.pending.remove(&RequestId(token)) else { return Ok(()) };
        self.last_failure =
            format!("got no reply within {} s{}", self.setup.timeout.as_secs_f64(), self.ignored);
        self.end(&call, &Outcome::Unknown, clients.now().since_start())
    }

    fn check(&mut self, view: &ClusterView<'_, Self>, step: &Step<'_, Node>) -> Result<(), Violation> {
        let node = view.machine(step.node).expect("a node that steps is up");
        let violation = |property, clause: &str| {
            let sentence = format!("{} {clause} (e{})", self.cluster.names.of(step.node), step.number);
            Violation::new(property, [step.node], sentence)
        };
        if let Some(trouble) = &node.trouble {
            self.details.clone_from(&trouble.last_lines);
            return Err(violation(PROTOCOL, &trouble.clause));
        }
        let (rests_from, now) =
            (self.quiet_since.map(|since| since + self.setup.recovery / 2), step.time.since_start());
        for effect in step.effects {
            match effect {
                Effect::Send { message, .. }
                    if self.setup.must_rest && rests_from.is_some_and(|from| now > from) =>
                {
                    return Err(violation(
                        "rest",
                        &format!("still sends `{message:?}`, long after the last request"),
                    ));
                }
                Effect::Send { .. } => self.counts.messages += 1,
                Effect::Arm { timer: Timer::Answer(..), .. } => self.counts.messages += 2,
                Effect::Emit(Text(ignored)) => self.ignored = format!(" ({ignored})"),
                _ => {}
            }
        }
        self.judge.observe(step, node.input.as_ref())
    }

    fn heal(
        &mut self,
        _: &ClusterView<'_, Self>,
        survivors: &[NodeId],
        clients: &mut Sender,
    ) -> Result<(), Violation> {
        self.healed = Some((survivors.to_vec(), clients.now().since_start()));
        if self.setup.is_simulated {
            let kinds = self.setup.workload.requests.iter().copied();
            self.untried = kinds.clone().find(|kind| self.has_succeeded.get(kind) != Some(&true));
            self.has_succeeded = kinds.map(|kind| (kind, false)).collect();
        }
        self.judge.heal();
        self.tick(clients)
    }

    fn progressed(&mut self, view: &ClusterView<'_, Self>, _: &[NodeId]) -> bool {
        self.missing(view.now().since_start()).is_none()
    }

    fn check_end(&mut self, _: &ClusterView<'_, Self>) -> Result<(), Violation> {
        self.judge_history()?;
        if let Some(clause) = self.unproven().filter(|_| !self.setup.is_simulated) {
            return Err(self.with_last_failure(Violation::new("availability", [], clause)));
        }
        let (succeeded, all, share) =
            (self.counts.succeeded, self.counts.requests(), self.setup.availability);
        if (succeeded as f64) < share * all as f64 {
            let sentence =
                format!("{succeeded} of {all} requests have succeeded; expected a share of {share}");
            return Err(self.with_last_failure(Violation::new("availability", [], sentence)));
        }
        Ok(())
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message.kind()
    }

    fn role(&self, node: &Node) -> char {
        node.role()
    }
}
