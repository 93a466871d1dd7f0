//! The example in `docs/build/trace.md` is the trace of a real run.

use std::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, View};
use synod_sim::*;

use crate::pictures::Shared;

/// Adds to a total, and passes a client's amount on to n2 once it is durable.
#[derive(Default)]
struct Counter {
    total: u64,
}

#[derive(Clone, Hash)]
enum Message {
    Add(u64),
    Added,
}

synod_machine::messages! {
    Message {
        Self::Add(amount) => "add {amount}";
        Self::Added => "added";
    }
}

impl Machine for Counter {
    type Message = Message;
    type Timer = Never;
    type Command = u64;
    type Reply = Never;
    type Event = Never;
    type Write = u64;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let (amount, to, message) = match input {
            Input::Command { command, .. } => (command, NodeId(2), Message::Add(command)),
            Input::Receive { from, message: Message::Add(amount) } => (amount, from, Message::Added),
            _ => return,
        };
        self.total += amount;
        let ticket = fx.write(amount);
        fx.hold(ticket, |fx| fx.send(to, message));
    }

    fn inspect(&self, view: &mut View) {
        view.show("total", self.total);
    }
}

struct Counters;

impl Ensemble for Counters {
    type Machine = Counter;

    fn boot(&mut self, _: &Boot<()>) -> Counter {
        Counter::default()
    }

    fn begin(&mut self, clients: &mut Clients<Counter>) {
        clients.send(0, NodeId(1), 5);
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        synod_machine::Kinds::kind(message)
    }
}

#[test]
fn the_example_in_the_manual_is_what_the_simulator_writes() {
    let millis = |count| Delay::Constant(Duration::from_millis(count));
    let mut plan =
        Plan { client: millis(20), faults: "at 25ms crash n2".parse().unwrap(), ..Plan::calm(7, 2) };
    (plan.network.delay, plan.network.link_notice, plan.disk.sync) = (millis(2), None, millis(2));
    let mut world = World::new(plan, EnsembleSubject::new(Counters)).expect("a plan");
    let sink = Shared::default();
    world.trace_to("counter", Box::new(sink.clone())).expect("a string takes all");
    world.run();
    let trace = sink.0.lock().expect("one thread");
    let manual = include_str!("../../../../docs/build/trace.md");
    assert!(manual.contains(&format!("```json\n{trace}```")), "the example should be:\n{trace}");
}
