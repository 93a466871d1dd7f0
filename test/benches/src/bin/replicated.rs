//! Puts into a map that three processes replicate, in turn with the database: `replicated SYNOD`.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Write, stdin};
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use synod_benches::{Outcome, cpu_time, free_addresses};
use synod_machine::NodeId;
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated::{Consensus, Replicated, StateMachine};
use synod_run::{Config, Node, Portable};
use synod_trial::Child;
use synod_trial::load::Plan;

const KEYS: u64 = 20_000;
const VALUE_BYTES: usize = 256;
const LENGTH: Duration = Duration::from_secs(3);
const ROUNDS: usize = 5;
const IN_FLIGHT: [usize; 3] = [1, 64, 512];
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
        [synod] => compare(synod),
        ["raft", me, data, ref addresses @ ..] => serve::<Raft>(me, data, addresses),
        ["multi-paxos", me, data, ref addresses @ ..] => serve::<MultiPaxos>(me, data, addresses),
        _ => Err("usage: replicated PATH-OF-SYNOD".into()),
    }
}

/// For each system and each number in flight, the puts per second and the µs of CPU time for a put
/// in each round.
type Results = BTreeMap<String, [Vec<[u64; 2]>; 3]>;

/// Processes that are killed when this is dropped.
struct Nodes(Vec<Child>);

impl Nodes {
    /// `run` makes a load with this many puts in flight, and returns the number of puts.
    fn measure(
        &mut self,
        row: &mut [Vec<[u64; 2]>; 3],
        mut run: impl FnMut(&mut [Child], usize) -> Outcome<u64>,
    ) -> Outcome<()> {
        let cpu = |nodes: &[Child]| nodes.iter().map(|node| cpu_time(node.id())).sum::<Result<Duration, _>>();
        for (in_flight, rounds) in IN_FLIGHT.into_iter().zip(row) {
            let (before, puts) = (cpu(&self.0)?, run(&mut self.0, in_flight)?);
            rounds.push([puts / LENGTH.as_secs(), (cpu(&self.0)? - before).as_micros() as u64 / puts]);
        }
        Ok(())
    }
}

fn compare(synod: &str) -> Outcome<()> {
    let mut results = Results::new();
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        measure_database(synod, &mut results)?;
        ["raft", "multi-paxos"].into_iter().try_for_each(|log| measure_map(log, &mut results))?;
    }
    println!("Puts per second (µs of CPU time for each), with {IN_FLIGHT:?} in flight");
    for (system, row) in results {
        let cells = row.map(|mut rounds| {
            rounds.sort_unstable();
            let [rate, cpu] = rounds[ROUNDS / 2];
            format!("{rate:>9} ({cpu:>3})")
        });
        println!("{system:<28}{}", cells.concat());
    }
    Ok(())
}

fn measure_database(synod: &str, results: &mut Results) -> Outcome<()> {
    let (folder, addresses, mut nodes) = (tempfile::tempdir()?, free_addresses(6)?, Nodes(Vec::new()));
    let urls: Vec<_> = addresses.iter().map(|address| format!("http://{address}")).collect();
    let (clients, peers) = urls.split_at(3);
    let command = |arguments: String| {
        let mut command = Command::new(std::fs::canonicalize(synod)?);
        // The user's variables for etcd must not point it at a real cluster.
        command.args(arguments.split(' ')).current_dir(&folder).env_clear();
        std::io::Result::Ok(command)
    };
    for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let arguments = format!(
            "serve --name m{index} --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster m0={},m1={},m2={}",
            peers[0], peers[1], peers[2]
        );
        nodes.0.push(command(arguments)?.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?.into());
    }
    let bench = |in_flight| -> Outcome<u64> {
        let (endpoints, seconds) = (clients.join(","), LENGTH.as_secs());
        let output = command(format!(
            "bench put --endpoints {endpoints} --in-flight {in_flight} --keys {KEYS} --seconds {seconds} \
             --value-bytes {VALUE_BYTES} --no-fill --keep-keys --json"
        ))?
        .output()?;
        let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let rate = result["per_second"].as_f64().filter(|_| result["errors"] == 0);
        Ok(rate.ok_or_else(|| format!("expected a rate, found {output:?}"))? as u64 * seconds)
    };
    let began = std::time::Instant::now();
    while !command(format!("endpoint health --endpoints {}", clients.join(",")))?.output()?.status.success() {
        if began.elapsed().as_secs() > 60 {
            return Err("expected a healthy cluster within a minute, found none".into());
        }
    }
    // The first load fills the store.
    bench(64)?;
    nodes.measure(results.entry("database".to_owned()).or_default(), |_, in_flight| bench(in_flight))
}

fn measure_map(log: &str, results: &mut Results) -> Outcome<()> {
    let (folder, addresses, mut nodes) = (tempfile::tempdir()?, free_addresses(3)?, Nodes(Vec::new()));
    for id in ["1", "2", "3"] {
        let mut command = Command::new(std::env::current_exe()?);
        command.args([log, id]).arg(folder.path().join(id)).args(addresses.iter().map(ToString::to_string));
        nodes.0.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?.into());
    }
    // The first load fills the map.
    let leader = load(&mut nodes.0[0], 64)?[0] as usize - 1;
    for (place, node) in [("the leader", leader), ("a follower", (leader + 1) % 3)] {
        let row = results.entry(format!("{log} at {place}")).or_default();
        nodes.measure(row, |nodes, in_flight| Ok(load(&mut nodes[node], in_flight)?[1]))?;
    }
    Ok(())
}

/// Makes a node run a load. Returns the leader, and the number of puts.
fn load(node: &mut Child, in_flight: usize) -> Outcome<[u64; 2]> {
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
        let puts = put(&node, line?.parse()?)?;
        let leader = node.inspect(|node| node.leader())?.ok_or("there is no leader")?;
        println!("{} {puts}", leader.0);
    }
    Ok(())
}

type Reply = Result<(), synod_protocols::consensus::replicated::Error>;

/// Keeps this many puts under way, and returns how many were done. Replies come in order.
fn put<M: Portable<Command = (Bytes, Bytes), Reply = Reply>>(
    node: &Node<M>,
    in_flight: usize,
) -> Outcome<u64> {
    let (mut random, value) = (Xoshiro256PlusPlus::seed_from_u64(1), Bytes::from(vec![b'v'; VALUE_BYTES]));
    let (plan, mut open) = (Plan::new(LENGTH, None), VecDeque::new());
    loop {
        for _ in plan.turns().take(in_flight - open.len()) {
            let key = format!("/bench/{:010}", random.next_u64() % KEYS);
            open.push_back(node.send((key.into(), value.clone()))?);
        }
        let Some(reply) = open.pop_front() else { return Ok(plan.answers()) };
        reply.wait(LIMIT)??;
        plan.count(1);
    }
}
