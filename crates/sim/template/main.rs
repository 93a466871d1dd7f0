//! A state machine in simulated worlds: `cargo run` hunts for bugs, and explains what it finds.

use std::process::ExitCode;
use std::time::Duration;

use synod_machine::*;
use synod_sim::{Clients, Ensemble, EnsembleSubject, Hunt, Swarm, Violation, hunt_and_explain};

/// A durable counter. Each command adds to it, and each reply is the sum.
#[derive(Debug, Default)]
struct Counter {
    sum: u64,
}

impl Machine for Counter {
    type Message = Never; // what nodes send each other; here there is only one node
    type Timer = Never;
    type Command = u64;
    type Reply = u64;
    type Event = Never;
    type Write = u64; // what survives a crash
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.sum = saved.iter().sum(),
            Input::Command { id, command } => {
                self.sum += command;
                // A bug: the reply can leave before the write is durable. Replace both lines by
                //     let ticket = fx.write(command);
                //     fx.hold(ticket, |fx| fx.reply(id, self.sum));
                fx.write(command);
                fx.reply(id, self.sum);
            }
            _ => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("sum", self.sum);
    }
}

/// The description, which the simulator, the explorer and scripts read.
impl Describe for Counter {
    type Config = ();
    type History = u64; // the largest sum that a client has received

    fn default_config(_: &[NodeId]) {}

    fn boot((): &(), _: NodeId) -> Counter {
        Counter::default()
    }

    fn observe(received: &mut u64, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Reply(&sum) => *received = sum.max(*received),
            Observed::Step(&Counter { sum }) if sum < *received => {
                let sentence = format!("{node} has the sum {sum}, but a client received {received}");
                return Err(BrokenInvariant::new("durability", sentence));
            }
            _ => {}
        }
        Ok(())
    }
}

/// A client that adds one every five milliseconds.
#[derive(Debug)]
struct Client {
    group: Group<Counter>,
}

impl Ensemble for Client {
    type Machine = Counter;
    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Counter>) {
        clients.after(Duration::from_millis(15), 0);
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Counter>) -> Result<(), Violation> {
        clients.send(0, NodeId(1), 1);
        clients.after(Duration::from_millis(5), token);
        Ok(())
    }
}

fn main() -> ExitCode {
    let worlds = Swarm {
        nodes: vec![1],
        safety: (Duration::from_secs(1), Duration::from_secs(4)),
        ..Swarm::default()
    };
    let result = hunt_and_explain(
        &Hunt::default(),
        |seed| worlds.plan(seed),
        |_| EnsembleSubject::new(Client { group: Group::new(()) }),
    );
    let result = result.expect("drawn worlds can be run");
    println!("{}", result.told);
    if result.is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
