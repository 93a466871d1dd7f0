//! Carries out actions: the transitions between states of a small world.

use std::sync::Arc;

use synod_machine::{
    self as machine, Context, Fate, Input, Loss, Machine, NodeId, Record, RequestId, SendId,
};

use super::budgets::spend;
use super::choices::{ChoiceSequence, Entropy};
use super::state::{Envelope, Node, State};
use super::{Action, ActionKind, ClientCommand, Explorable, History, Observation, SmallWorld};
use crate::panics::catch_panic;

/// Records what happens during an action, for diagrams. Searches use [`NoRecorder`].
pub(super) trait Recorder<M: Machine> {
    /// Whether anything is recorded.
    fn records(&self) -> bool;
    /// A machine, given as it is after the step, took a step.
    fn record(&mut self, record: Record<M>, machine: &M);
    /// A message was delivered or lost.
    fn fate(&mut self, id: SendId, from: NodeId, to: NodeId, fate: Fate);
    /// The world did something.
    fn world(&mut self, node: NodeId, kind: &'static str, what: String);
    /// The number of the next record.
    fn next_record(&self) -> u64;
    /// The next action of a path begins.
    fn action(&mut self, number: u64);
}

/// Records nothing.
pub(super) struct NoRecorder;

impl<M: Machine> Recorder<M> for NoRecorder {
    fn records(&self) -> bool {
        false
    }
    fn record(&mut self, _: Record<M>, _: &M) {}
    fn fate(&mut self, _: SendId, _: NodeId, _: NodeId, _: Fate) {}
    fn world(&mut self, _: NodeId, _: &'static str, _: String) {}
    fn next_record(&self) -> u64 {
        0
    }
    fn action(&mut self, _: u64) {}
}

/// A transition in progress, with the state that it is changing.
struct Transition<'a, M: Explorable, H: History> {
    world: &'a SmallWorld<M, H>,
    state: State<M, H>,
    /// The new history, if it has changed.
    history: Option<H>,
    choices: &'a mut ChoiceSequence,
    recorder: &'a mut dyn Recorder<M>,
}

impl<M: Explorable, H: History> SmallWorld<M, H> {
    /// The state in which every node has started.
    pub(super) fn start(&self, choices: &mut ChoiceSequence, recorder: &mut dyn Recorder<M>) -> State<M, H> {
        let state = State {
            nodes: self.nodes.iter().map(|_| Arc::new(Node::new())).collect(),
            network: Vec::new(),
            left: self.budgets,
            history: self.history_value(self.history.clone()),
            panic: None,
            sends: 0,
        };
        let mut transition = Transition { world: self, state, history: None, choices, recorder };
        for index in 0..self.nodes.len() {
            let mut node = Node::new();
            transition.boot(index, &mut node);
            transition.put_back(index, node);
        }
        transition.end()
    }

    /// The state after `action`.
    pub(super) fn next_state(
        &self,
        state: &State<M, H>,
        action: Action,
        choices: &mut ChoiceSequence,
        recorder: &mut dyn Recorder<M>,
    ) -> State<M, H> {
        let mut transition =
            Transition { world: self, state: state.clone(), history: None, choices, recorder };
        transition.carry_out(action);
        transition.end()
    }
}

impl<M: Explorable, H: History> Transition<'_, M, H> {
    fn carry_out(&mut self, Action { node: index, what }: Action) {
        let id = self.world.nodes[index];
        let mut node = Node::clone(&self.state.nodes[index]);
        match what {
            ActionKind::Deliver(message) => {
                let envelope = self.state.network.remove(message);
                if node.up() {
                    self.deliver(index, &mut node, &envelope, Fate::Delivered(self.recorder.next_record()));
                } else {
                    self.lost(&envelope, Loss::ReceiverDown);
                }
            }
            ActionKind::Duplicate(message) => {
                spend(&mut self.state.left.duplicates);
                let envelope = Arc::clone(&self.state.network[message]);
                let fate = Fate::Duplicated(vec![self.recorder.next_record()]);
                self.deliver(index, &mut node, &envelope, fate);
            }
            ActionKind::Drop(message) => {
                spend(&mut self.state.left.losses);
                let envelope = self.state.network.remove(message);
                self.lost(&envelope, Loss::Lossy);
            }
            ActionKind::Fire(timer) => {
                spend(&mut self.state.left.timeouts);
                let (timer, ()) = node.runner.timers()[timer].clone();
                node.runner.disarm(&timer);
                node.now = node.now + self.world.clock_step;
                self.step(index, &mut node, Input::Fire(timer), None);
            }
            ActionKind::Sync(count) => self.sync(index, &mut node, count),
            ActionKind::Command => {
                let ClientCommand { id: request, command, .. } = &self.world.commands[index][node.asked];
                node.asked += 1;
                node.answered = false;
                self.observe(Observation::Command { node: id, id: *request, command });
                let input = Input::Command { id: *request, command: command.clone() };
                self.step(index, &mut node, input, None);
            }
            ActionKind::Crash(_) | ActionKind::Wipe => self.crash(index, &mut node, what),
            ActionKind::Restart => {
                spend(&mut self.state.left.restarts);
                self.observe(Observation::Restart { node: id });
                self.boot(index, &mut node);
            }
        }
        self.put_back(index, node);
    }

    fn put_back(&mut self, index: usize, mut node: Node<M>) {
        node.update_hash();
        if let Some(symmetry) = &self.world.symmetry {
            let id = self.world.nodes[index];
            assert!(
                node.drawn == 0 || !symmetry.renames(id),
                "expected that {id} draws no entropy, since it was said to be interchangeable"
            );
            node.renamed = symmetry.node_hashes(&node);
        }
        self.state.nodes[index] = Arc::new(node);
    }

    fn end(mut self) -> State<M, H> {
        if let Some(history) = self.history.take() {
            self.state.history = self.world.history_value(history);
        }
        if self.state.left.restarts == 0 {
            self.drop_undeliverable();
        }
        self.state
    }

    /// Drops messages to nodes that never restart, so that they do not make states differ.
    fn drop_undeliverable(&mut self) {
        let (world, nodes) = (self.world, &self.state.nodes);
        if nodes.iter().all(|node| node.up()) {
            return;
        }
        let deliverable =
            |envelope: &Envelope<M>| world.index(envelope.to).is_some_and(|index| nodes[index].up());
        let network = std::mem::take(&mut self.state.network);
        let (kept, gone): (Vec<_>, Vec<_>) = network.into_iter().partition(|envelope| deliverable(envelope));
        self.state.network = kept;
        gone.iter().for_each(|envelope| self.lost(envelope, Loss::ReceiverDown));
    }

    fn lost(&mut self, envelope: &Envelope<M>, loss: Loss) {
        self.recorder.fate(envelope.id, envelope.from, envelope.to, Fate::Dropped(loss));
    }

    fn deliver(&mut self, index: usize, node: &mut Node<M>, envelope: &Envelope<M>, fate: Fate) {
        self.recorder.fate(envelope.id, envelope.from, envelope.to, fate);
        let input = Input::Receive { from: envelope.from, message: envelope.message.clone() };
        self.step(index, node, input, Some(envelope.id));
    }

    fn boot(&mut self, index: usize, node: &mut Node<M>) {
        let id = self.world.nodes[index];
        if self.recorder.records() {
            self.recorder.world(id, "start", "starts".to_owned());
        }
        node.machine = Some((self.world.boot)(id));
        let saved = node.durable.iter().map(|(_, write)| write.clone()).collect();
        self.step(index, node, Input::Start { saved }, None);
    }

    fn crash(&mut self, index: usize, node: &mut Node<M>, what: ActionKind) {
        let id = self.world.nodes[index];
        let unsynced = node.unsynced.len();
        for (send, to) in node.runner.held_sends() {
            self.recorder.fate(send, id, to, Fate::Dropped(Loss::NeverLeft));
        }
        let text = match what {
            ActionKind::Crash(kept) => {
                spend(&mut self.state.left.crashes);
                node.crash(kept);
                match unsynced {
                    0 => "crashes".to_owned(),
                    _ => format!("crashes, {} of {unsynced} unsynced writes lost", unsynced - kept),
                }
            }
            _ => {
                spend(&mut self.state.left.wipes);
                node.wipe();
                "crashes, its disk is lost".to_owned()
            }
        };
        if self.recorder.records() {
            self.recorder.world(id, "crash", text);
        }
        self.observe(Observation::Crash { node: id });
    }

    /// Makes the oldest `count` writes durable.
    fn sync(&mut self, index: usize, node: &mut Node<M>, count: usize) {
        let durable = node.unsynced[count - 1].0;
        node.durable.extend(node.unsynced.drain(..count));
        for action in node.runner.synced(durable) {
            self.act(index, node, action);
        }
        self.step(index, node, Input::Durable(durable), None);
    }

    fn step(&mut self, index: usize, node: &mut Node<M>, input: Input<M>, cause: Option<SendId>) {
        let id = self.world.nodes[index];
        let Some(machine) = &mut node.machine else { return };
        let kept = self.recorder.records().then(|| input.clone());
        self.choices.entropy = Entropy { node: id.0, drawn: node.drawn };
        let (cx, first_send) = (Context::at(id, node.now), SendId(self.state.sends));
        node.runner.number_sends_from(first_send);
        let mut effects = Vec::new();
        let outcome = catch_panic(|| node.runner.step(machine, &cx, input, &mut self.choices, &mut effects));
        node.drawn = self.choices.entropy.drawn;
        if let Some(input) = kept {
            let (number, effects) = (self.recorder.next_record(), effects.clone());
            let record = Record { number, node: id, time: node.now, cause, input, effects, first_send };
            self.recorder.record(record, machine);
        }
        if let Err(message) = outcome {
            self.state.panic = Some(format!("{id} panicked: {message}").into());
            return;
        }
        for effect in effects {
            if let Some(action) = node.runner.admit(effect) {
                self.act(index, node, action);
            }
        }
        self.state.sends = node.runner.next_send().0;
        if self.world.synchronous_disk && !node.unsynced.is_empty() {
            self.sync(index, node, node.unsynced.len());
        }
    }

    fn act(&mut self, index: usize, node: &mut Node<M>, action: machine::Action<M>) {
        match action {
            machine::Action::Send { id, to, message } => self.depart(index, id, to, message),
            machine::Action::Reply(id, reply) => self.answer(index, node, id, &reply),
            machine::Action::Emit(event) => {
                self.observe(Observation::Event { node: self.world.nodes[index], event: &event });
            }
            machine::Action::Arm(timer, ..) => node.runner.arm(timer, ()),
            machine::Action::Write(ticket, write) => node.unsynced.push((ticket, write)),
            machine::Action::Forget(before) => node.durable.retain(|(ticket, _)| *ticket >= before),
            // A worker need not finish a job.
            machine::Action::Work(_) | machine::Action::Note(..) | machine::Action::Disarmed(_) => {}
        }
    }

    fn depart(&mut self, index: usize, id: SendId, to: NodeId, message: M::Message) {
        let envelope = self.world.envelope(id, self.world.nodes[index], to, message);
        match self.world.index(to) {
            Some(_) => self.state.send(envelope, self.world.fifo),
            None => self.lost(&envelope, Loss::ReceiverDown),
        }
    }

    fn answer(&mut self, index: usize, node: &mut Node<M>, id: RequestId, reply: &M::Reply) {
        let last = node.asked.checked_sub(1).map(|last| self.world.commands[index][last].id);
        node.answered |= last == Some(id);
        self.observe(Observation::Reply { node: self.world.nodes[index], id, reply });
    }

    fn observe(&mut self, observation: Observation<'_, M>) {
        if let Some(observe) = &self.world.observe {
            let history = self.history.get_or_insert_with(|| self.state.history.value.clone());
            observe(history, observation);
        }
    }
}
