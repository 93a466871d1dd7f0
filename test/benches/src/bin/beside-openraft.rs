//! Puts over HTTP into a map that three processes replicate, in turn with openraft's example
//! `raft-kv-rocksdb`, which syncs its log: `beside-openraft PATH-OF-THAT-EXAMPLE`.
//!
//! Both get the same requests from the same clients, at the leader.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use synod_benches::{Outcome, cpu_time, free_addresses};
use synod_replicated::{Config, StateMachine};
use synod_test_support::Wait;
use synod_trial::Child;
use synod_trial::load::Plan;

const KEYS: usize = 20_000;
const VALUE_BYTES: usize = 256;
const LENGTH: Duration = Duration::from_secs(3);
const ROUNDS: usize = 5;
const CLIENTS: [usize; 3] = [1, 16, 64];

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Map(BTreeMap<String, String>);

#[derive(Clone, Debug, Hash, serde::Serialize, serde::Deserialize)]
enum Request {
    Set { key: String, value: String },
}

impl StateMachine for Map {
    type Command = Request;
    type Output = String;

    fn apply(&mut self, Request::Set { key, value }: Request) -> String {
        self.0.insert(key, value.clone());
        value
    }
}

fn main() -> Outcome<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [openraft] => compare(openraft),
        [number, data, api, peers @ ..] => serve(number.parse()?, data, api, peers),
        _ => Err("usage: beside-openraft PATH-OF-THE-EXAMPLE-raft-kv-rocksdb".into()),
    }
}

/// Reads an HTTP request or response, and returns its body.
fn read_body(stream: &mut BufReader<TcpStream>) -> Outcome<String> {
    let (mut line, mut length) = (String::new(), 0);
    while line != "\r\n" {
        line.clear();
        if stream.read_line(&mut line)? == 0 {
            return Err("the connection has ended".into());
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
    }
    Ok(std::io::read_to_string(stream.take(length))?)
}

fn write_body(stream: &mut BufReader<TcpStream>, start: &str, body: &str) -> Outcome<()> {
    let message = format!("{start}\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    Ok(stream.get_mut().write_all(message.as_bytes())?)
}

fn serve(number: u32, data: &str, api: &str, peers: &[String]) -> Outcome<()> {
    let config = Config::new("bench", number, data).listen(peers[number as usize - 1].parse()?);
    let node = config.seeds(peers).found(3).start(Map::default())?;
    node.hand_over(1)?;
    let converse = |stream: TcpStream| -> Outcome<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        loop {
            let result = node.call(serde_json::from_str(&read_body(&mut stream)?)?);
            let result = result.map_err(|error| error.to_string());
            write_body(&mut stream, "HTTP/1.1 200 OK", &serde_json::to_string(&result)?)?;
        }
    };
    let listener = TcpListener::bind(api)?;
    std::thread::scope(|scope| {
        listener.incoming().flatten().for_each(|it| drop(scope.spawn(|| converse(it))))
    });
    Ok(())
}

fn connect(address: SocketAddr) -> Outcome<BufReader<TcpStream>> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    Ok(BufReader::new(stream))
}

fn post(stream: &mut BufReader<TcpStream>, path: &str, body: &str) -> Outcome<()> {
    write_body(stream, &format!("POST {path} HTTP/1.1"), body)?;
    let answer = read_body(stream)?;
    if answer.starts_with(r#"{"Ok""#) { Ok(()) } else { Err(format!("{path}: {answer}").into()) }
}

fn put(key: usize) -> String {
    format!(r#"{{"Set":{{"key":"/bench/{key:010}","value":"{}"}}}}"#, "v".repeat(VALUE_BYTES))
}

/// Repeats a request until the group takes it.
fn insist(address: SocketAddr, path: &str, body: &str) -> Outcome<()> {
    let wait = Wait::up_to(Duration::from_secs(30)).pausing(Duration::from_millis(100));
    wait.retry(|| connect(address).and_then(|mut stream| post(&mut stream, path, body)))
}

/// Returns the number of puts.
fn load(address: SocketAddr, clients: usize) -> Outcome<u64> {
    let plan = Plan::new(LENGTH, None);
    let client = |first: usize| -> Outcome<()> {
        let mut stream = connect(address)?;
        for (key, _) in (first..).step_by(clients).zip(plan.turns()) {
            post(&mut stream, "/write", &put(key % KEYS))?;
            plan.count(1);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..clients).map(|first| scope.spawn(move || client(first))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a client does not panic"))
    })?;
    Ok(plan.answers())
}

/// The puts per second and the µs of the nodes' CPU time for a put, for each number of clients.
fn measure(openraft: Option<&str>) -> Outcome<Vec<[u64; 2]>> {
    let (folder, addresses, mut nodes) = (tempfile::tempdir()?, free_addresses(6)?, Vec::<Child>::new());
    let (apis, peers) = addresses.split_at(3);
    for (id, (api, peer)) in (1..).zip(apis.iter().zip(peers)) {
        let data = folder.path().join(format!("{id}")).display().to_string();
        let (program, arguments) = match openraft {
            Some(path) => {
                (path.into(), format!("--id {id} --api-addr {api} --raft-addr {peer} --data-dir {data}"))
            }
            None => (
                std::env::current_exe()?,
                format!("{id} {data} {api} {} {} {}", peers[0], peers[1], peers[2]),
            ),
        };
        nodes.push(Command::new(program).args(arguments.split(' ')).stdout(Stdio::null()).spawn()?.into());
    }
    if openraft.is_some() {
        insist(apis[0], "/init", "[]")?;
        for (id, api, peer) in [(2, apis[1], peers[1]), (3, apis[2], peers[2])] {
            insist(
                apis[0],
                "/add-learner",
                &format!(r#"{{"node_id":{id},"api_addr":"{api}","raft_addr":"{peer}"}}"#),
            )?;
        }
        insist(apis[0], "/change-membership", "[1,2,3]")?;
    }
    insist(apis[0], "/write", &put(0))?;
    // The first load fills the map.
    load(apis[0], 64)?;
    let cpu = || nodes.iter().map(|node| cpu_time(node.id())).sum::<Result<Duration, _>>();
    let cell = |clients| {
        let (before, puts) = (cpu()?, load(apis[0], clients)?);
        Ok([puts / LENGTH.as_secs(), (cpu()? - before).as_micros() as u64 / puts.max(1)])
    };
    CLIENTS.into_iter().map(cell).collect()
}

fn compare(openraft: &str) -> Outcome<()> {
    let mut systems = [("openraft", Some(openraft), Vec::new()), ("Synod", None, Vec::new())];
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        for (_, program, rounds) in &mut systems {
            rounds.push(measure(*program)?);
        }
    }
    println!("Puts per second (µs of CPU time for each), with {CLIENTS:?} clients");
    for (name, _, mut rounds) in systems {
        let cells = (0..CLIENTS.len()).map(|column| {
            rounds.sort_unstable_by_key(|round| round[column]);
            let [rate, cpu] = rounds[ROUNDS / 2][column];
            format!("{rate:>9} ({cpu:>4})")
        });
        println!("{name:<10}{}", cells.collect::<String>());
    }
    Ok(())
}
