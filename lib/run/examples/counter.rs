//! A replicated counter: `counter ID DATA ADDRESS...` adds each number that it reads.

use std::{error::Error, io::stdin};

use synod_replicated::{Config, StateMachine};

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
    let me: u32 = me.parse()?;
    let own = (1..).zip(addresses).find(|(id, _)| *id == me).ok_or("expected an address for each ID")?.1;
    let config = Config::new("counter", me, data).listen(own.parse()?).seeds(addresses);
    let node = config.found(addresses.len() as u32).start(Counter(0))?;
    for line in stdin().lines() {
        println!("sum {}", node.call(line?.parse()?)?);
    }
    Ok(())
}

fn main() -> Result<(), String> {
    run(std::env::args().skip(1).collect()).map_err(|error| error.to_string())
}
