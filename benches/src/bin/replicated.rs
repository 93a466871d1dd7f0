//! Puts into a map that three processes replicate: `replicated [raft|multi-paxos]`.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Write, stdin};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use synod_benches::{Outcome, cpu_time, free_addresses};
use synod_machine::NodeId;
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated::{Consensus, Replicated, StateMachine};
use synod_run::{Config, Node, Portable};

const KEYS: u64 = 20_000;
const VALUE_BYTES: usize = 256;
const LENGTH: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Map(BTreeMap<Bytes, Bytes>);

impl StateMachine for Map {
    type Command = (Bytes, Bytes);
    type Output = ();

    fn apply(&mut self, (key, value): (Bytes, Bytes)) {
        self.0.insert(key, value);
    }
}

fn main() -> Outcome<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => ["raft", "multi-paxos"].into_iter().try_for_each(measure),
        [log @ ("raft" | "multi-paxos")] => measure(log),
        ["raft", me, data, ref addresses @ ..] => serve::<Raft>(me, data, addresses),
        ["multi-paxos", me, data, ref addresses @ ..] => serve::<MultiPaxos>(me, data, addresses),
        _ => Err("usage: replicated [raft|multi-paxos]".into()),
    }
}

fn measure(log: &str) -> Outcome<()> {
    let (folder, addresses) = (tempfile::tempdir()?, free_addresses(3)?);
    let mut nodes = Vec::new();
    for id in ["1", "2", "3"] {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([log, id]).arg(folder.path().join(id)).args(addresses.iter().map(ToString::to_string));
        nodes.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
    }
    // The first load fills the map.
    let leader = load(&mut nodes[0], 64)?[0] as usize - 1;
    for (place, node) in [("leader", leader), ("follower", (leader + 1) % 3)] {
        for in_flight in [1, 64, 512] {
            let cpu =
                |nodes: &[Child]| nodes.iter().map(|node| cpu_time(node.id())).sum::<Outcome<Duration>>();
            let before = cpu(&nodes)?;
            let [_, puts, p50, p99] = load(&mut nodes[node], in_flight)?;
            let (rate, cpu) = (puts / LENGTH.as_secs(), (cpu(&nodes)? - before) / puts as u32);
            println!(
                "{log} at the {place}, {in_flight} in flight: {rate}/s, p50 {p50} µs, p99 {p99} µs, CPU {cpu:.0?}"
            );
        }
    }
    for mut node in nodes {
        node.wait()?;
    }
    Ok(())
}

/// Makes a node run a load. Returns the leader, the number of puts, and two percentiles.
fn load(node: &mut Child, in_flight: usize) -> Outcome<[u64; 4]> {
    writeln!(node.stdin.as_mut().ok_or("no input")?, "{in_flight}")?;
    let line = BufReader::new(node.stdout.as_mut().ok_or("no output")?)
        .lines()
        .next()
        .ok_or("a node has ended")??;
    let numbers: Vec<u64> = line.split(' ').map(str::parse).collect::<Result<_, _>>()?;
    Ok(numbers[..].try_into()?)
}

fn serve<L: Consensus>(me: &str, data: &str, addresses: &[&str]) -> Outcome<()>
where
    Replicated<L, Map>: Portable<Job = synod_machine::Never, Command = (Bytes, Bytes), Reply = Reply>,
{
    let (me, members) = (NodeId(me.parse()?), [1, 2, 3].map(NodeId));
    let mut config = Config::new("bench", me).data(data);
    for (id, address) in members.into_iter().zip(addresses) {
        config = if id == me { config.listen(address.parse()?) } else { config.peer(id, address.parse()?) };
    }
    let node = config.start(Replicated::<L, Map>::new(me, members, Map::default()))?;
    node.call((Bytes::new(), Bytes::new()), LIMIT)??;
    for line in stdin().lines() {
        let mut latencies = put(&node, line?.parse()?)?;
        latencies.sort();
        let percentile = |percent: usize| latencies[latencies.len() * percent / 100].as_micros();
        let leader = node.inspect(|node| node.leader())?.ok_or("there is no leader")?;
        println!("{} {} {} {}", leader.0, latencies.len(), percentile(50), percentile(99));
    }
    Ok(())
}

type Reply = Result<(), synod_protocols::consensus::replicated::Error>;

/// Keeps this many puts under way, and returns their latencies. Replies come in order.
fn put<M: Portable<Command = (Bytes, Bytes), Reply = Reply>>(
    node: &Node<M>,
    in_flight: usize,
) -> Outcome<Vec<Duration>> {
    let (mut random, value) = (Xoshiro256PlusPlus::seed_from_u64(1), Bytes::from(vec![b'v'; VALUE_BYTES]));
    let (start, mut open, mut latencies) = (Instant::now(), VecDeque::new(), Vec::new());
    loop {
        while open.len() < in_flight && start.elapsed() < LENGTH {
            let key = format!("/bench/{:010}", random.next_u64() % KEYS);
            open.push_back((Instant::now(), node.send((key.into(), value.clone()))?));
        }
        let Some((sent, reply)) = open.pop_front() else { return Ok(latencies) };
        reply.wait(LIMIT)??;
        latencies.push(sent.elapsed());
    }
}
