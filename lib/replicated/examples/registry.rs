//! A replicated map with everything that its operator needs. It reads one request from each line:
//! `put KEY VALUE`, `get KEY`, `dump`, `status`, `remove MEMBER` or `hand-over MEMBER`.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::exit;
use std::time::Duration;

use clap::Parser;
use synod_replicated::{Config, Replicated, StateMachine};

type Failure = Box<dyn std::error::Error>;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Registry {
    entries: HashMap<String, String>,
}

impl StateMachine for Registry {
    type Command = (String, String);
    type Output = ();

    fn apply(&mut self, (key, value): (String, String)) {
        self.entries.insert(key, value);
    }
}

/// A replicated map. Type `put KEY VALUE`, `get KEY`, `dump`, `status`, `remove MEMBER` or
/// `hand-over MEMBER`.
#[derive(Parser)]
struct Options {
    /// The number of this member, from 1 on
    number: u32,
    /// The data directory
    data: PathBuf,
    /// The address for UDP and TCP
    #[arg(long)]
    listen: SocketAddr,
    /// The HOST:PORT of other nodes, separated by commas
    #[arg(long, value_delimiter = ',')]
    seeds: Vec<String>,
    /// Let the members 1 to N found the group, if none of them has data
    #[arg(long, value_name = "N", default_value_t = 0)]
    found: u32,
    /// A file with at least 16 random bytes that all nodes share
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

fn answer(node: &Replicated<Registry>, line: &str) -> Result<String, Failure> {
    match line.trim().splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["put", key, value] => node.call((key.to_owned(), value.to_owned()))?,
        ["remove", member] => node.remove(member.parse()?)?,
        ["hand-over", member] => node.hand_over(member.parse()?)?,
        ["get", key] => return Ok(format!("{:?}", node.read(|it| it.entries.get(key).cloned())?)),
        ["dump"] => {
            node.read_local(|it| it.entries.iter().for_each(|(key, value)| println!("put {key} {value}")))?
        }
        ["status"] => return Ok(format!("{:?}", node.status()?)),
        _ => Err(
            "expected `put KEY VALUE`, `get KEY`, `dump`, `status`, `remove MEMBER` or `hand-over MEMBER`",
        )?,
    }
    Ok("ok".to_owned())
}

/// Logs each new problem, until the node stops.
fn watch(node: &Replicated<Registry>) -> Result<(), Failure> {
    let (mut problems, mut was_ready) = (Vec::new(), false);
    loop {
        std::thread::sleep(Duration::from_millis(500));
        let status = node.status()?;
        status.problems.iter().filter(|it| !problems.contains(*it)).for_each(|it| eprintln!("warning: {it}"));
        if status.is_ready && !was_ready {
            eprintln!("ready, among the voters {:?}", status.voters);
        }
        (problems, was_ready) = (status.problems, status.is_ready);
    }
}

fn run(options: Options) -> Result<(), Failure> {
    let Options { number, data, listen, seeds, found, secret_file } = options;
    let mut config = Config::new("registry", number, data).listen(listen).seeds(seeds).found(found);
    if let Some(file) = secret_file {
        config = config.secret(std::fs::read(&file).map_err(|error| format!("{}: {error}", file.display()))?);
    }
    let node = &*Box::leak(Box::new(config.start(Registry::default())?));
    std::thread::spawn(|| {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            println!("{}", answer(node, &line).unwrap_or_else(|error| format!("error: {error}")));
        }
    });
    watch(node)
}

fn main() {
    if let Err(error) = run(Options::parse()) {
        eprintln!("error: {error}");
        exit(1);
    }
}
