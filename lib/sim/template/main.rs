//! A state machine in simulated worlds: `cargo run` hunts for bugs, and explains what it finds.
//!
//! The same machine also runs between real processes:
//! `cargo run --features real -- live` runs and judges a group of three, and
//! `cargo run --features real -- node --id n1` runs one node, which takes the command `add 5`.

use std::process::ExitCode;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::*;
use synod_sim::{Clients, Ensemble, EnsembleSubject, Hunt, Plan, Swarm, Violation, hunt_and_explain};

/// A durable counter. Each command adds to it, and each reply is the sum. It tells its peers.
#[derive(Debug)]
struct Counter {
    sum: u64,
    peers: Vec<NodeId>,
}

/// A message. With serde's derives it can leave its process.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
struct Sum(u64);

impl Kinds for Sum {
    const KINDS: &'static [&'static str] = &["sum"];

    fn kind(&self) -> &'static str {
        "sum"
    }
}

impl Machine for Counter {
    type Message = Sum; // what nodes send each other
    type Timer = Never;
    type Command = u64;
    type Reply = u64;
    type Event = (NodeId, Sum); // what a peer has told this node
    type Write = u64; // what survives a crash
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    // What the Run page draws and says. Both read the entries of `inspect`.
    const PICTURES: &'static [Picture] = &[Picture::curve("The sums").value("sum")];
    const SENTENCES: &'static [Sentence] =
        &[Sentence::new("command {amount}", "{node} adds {amount}, and has {sum}.")];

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
            Input::Durable(_) => self.peers.iter().for_each(|peer| fx.send(*peer, Sum(self.sum))),
            Input::Receive { from, message } => fx.emit((from, message)),
            _ => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("sum", self.sum);
    }
}

/// The description, which the simulator, the explorer and scripts read.
impl Describe for Counter {
    type Config = Vec<NodeId>;
    type History = u64; // the largest sum that a client has received

    fn default_config(nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.to_vec()
    }

    fn boot(nodes: &Vec<NodeId>, me: NodeId) -> Counter {
        Counter { sum: 0, peers: nodes.iter().copied().filter(|node| *node != me).collect() }
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<u64, TextError> {
        if name == "add" { arguments.at::<u32>(0).map(u64::from) } else { Err(TextError::Unknown) }
    }

    fn observe(received: &mut u64, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Reply(&sum) => *received = sum.max(*received),
            Observed::Step(&Counter { sum, .. }) if node == NodeId(1) && sum < *received => {
                let sentence = format!("{node} has the sum {sum}, but a client received {received}");
                return Err(BrokenInvariant::new("durability", sentence));
            }
            _ => {}
        }
        Ok(())
    }
}

/// A client that adds one at n1 every five milliseconds.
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

fn subject(plan: &Plan) -> EnsembleSubject<Client> {
    EnsembleSubject::portable(Client { group: Group::new((1..=plan.nodes).map(NodeId).collect()) })
}

fn main() -> ExitCode {
    #[cfg(feature = "real")]
    if std::env::args_os().len() > 1 {
        let counter = synod_sim::Standalone::of::<Counter>("counter").examples(&["add 5"], &[]);
        let plan = Plan { safety: Duration::from_secs(2), ..Plan::calm(1, 3) };
        return synod_live::main(&counter, plan, subject);
    }
    let worlds = Swarm {
        nodes: vec![1],
        safety: (Duration::from_secs(1), Duration::from_secs(4)),
        ..Swarm::default()
    };
    let result = hunt_and_explain(&Hunt::default(), |seed| worlds.plan(seed), subject);
    let result = result.expect("drawn worlds can be run");
    println!("{}", result.told);
    if let Some(shrunk) = result.shrunk {
        let trace = synod_sim::trace("counter", shrunk.plan, subject).expect("it has run before");
        std::fs::write("failure.jsonl", trace).expect("the directory can be written");
        println!("in a browser: synod lab serve failure.jsonl");
    }
    if result.is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
