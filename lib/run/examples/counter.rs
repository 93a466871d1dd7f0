//! A replicated counter: `counter ID DATA ADDRESS...` adds each number that it reads.

use std::{error::Error, io::stdin, time::Duration};

use synod_machine::NodeId;
use synod_protocols::consensus::replicated::{Replicated, StateMachine};

#[derive(serde::Serialize, serde::Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Output = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 = self.0.saturating_add(amount);
        self.0
    }
}

pub(crate) fn run(arguments: Vec<String>) -> Result<(), Box<dyn Error>> {
    let [me, data, addresses @ ..] = &arguments[..] else { Err("usage: counter ID DATA ADDRESS...")? };
    let (me, members) = (NodeId(me.parse()?), (1..=addresses.len() as u64).map(NodeId));
    let mut config = synod_run::Config::new("counter", me).data(data);
    for (id, address) in members.clone().zip(addresses) {
        config = if id == me { config.listen(address.parse()?) } else { config.peer(id, address.parse()?) };
    }
    let node = config.start(Replicated::raft(me, members, Counter(0)))?;
    for line in stdin().lines() {
        println!("sum {}", node.call(line?.parse()?, Duration::from_secs(60))??);
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    run(std::env::args().skip(1).collect())
}
