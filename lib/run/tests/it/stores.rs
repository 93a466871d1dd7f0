//! Mechanisms that store data, on real sockets and disks, and in processes that are killed.

use std::io::{BufRead, BufReader, Lines, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

use synod_machine::{Arguments, Describe, Never, NodeId};
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated::{Error, Replicated};
use synod_protocols::replication::{quorum, view_service};
use synod_protocols::{gossip, routing};
use synod_run::{Config, Node, Portable};
use synod_test_support::wait_for;
use synod_trial::Child;

#[expect(dead_code, reason = "the test calls `run` in place of `main`")]
#[path = "../../examples/counter.rs"]
mod counter;

const LIMIT: Duration = Duration::from_secs(60);
const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// Has the arguments of the example in a child process.
const CHILD: &str = "SYNOD_COUNTER";

/// Three addresses that stay free while their nodes are down. One port may be taken for UDP.
fn addresses() -> Vec<SocketAddr> {
    let ports = synod_test_support::free_ports(4).unwrap().into_iter();
    let addresses = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    addresses.filter(|address| UdpSocket::bind(address).is_ok()).take(3).collect()
}

fn config(folder: &Path, addresses: &[SocketAddr], index: usize) -> Config {
    drop(crate::SPAWNING.lock());
    let config =
        Config::new("test", MEMBERS[index]).listen(addresses[index]).data(folder.join(index.to_string()));
    MEMBERS.into_iter().zip(addresses).fold(config, |config, (id, address)| config.peer(id, *address))
}

fn survives_restarts<M>(machine: fn(NodeId) -> M)
where
    M: Portable<Job = Never, Command = u64, Reply = Result<u64, Error>>,
{
    let (folder, addresses) = (tempfile::tempdir().unwrap(), addresses());
    let start = |index| config(folder.path(), &addresses, index).start(machine(MEMBERS[index])).unwrap();
    let add = |node: &Node<M>, amount| node.call(amount, LIMIT).unwrap();
    let pair = [0, 1].map(start);
    for sum in 1..=100 {
        assert_eq!(add(&pair[sum as usize % 2], 1), Ok(sum));
    }
    // No message for the third node waits after a restart.
    drop(pair);
    let pair = [0, 1].map(start);
    // The log is gone by now. The first command of a node that is far behind may lose its output.
    let late = start(2);
    assert!(matches!(add(&late, 1), Ok(101) | Err(Error::OutputLost)));
    assert!(late.counters()["replicated.snapshots_installed"] > 0);
    drop((pair, late));
    let others = [1, 2].map(start);
    assert_eq!(add(&others[1], 1), Ok(102));
}

#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Sum(pub u64);

impl synod_protocols::consensus::replicated::StateMachine for Sum {
    type Command = u64;
    type Output = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

#[test]
fn a_state_on_raft_survives_restarts() {
    survives_restarts(|me| Replicated::<Raft, _>::new(me, MEMBERS, Sum(0)).snapshot_after(2_000));
}

#[test]
fn a_state_on_multi_paxos_survives_restarts() {
    survives_restarts(|me| Replicated::<MultiPaxos, _>::new(me, MEMBERS, Sum(0)).snapshot_after(2_000));
}

/// The example in a child process. Dropping it sends SIGKILL.
struct Process(Child, Lines<BufReader<ChildStdout>>);

impl Process {
    fn start(folder: &Path, addresses: &[SocketAddr], id: usize) -> Process {
        let own = [id.to_string(), folder.join(id.to_string()).display().to_string()];
        let arguments: Vec<String> =
            own.into_iter().chain(addresses.iter().map(ToString::to_string)).collect();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["killed_processes_lose_nothing", "--nocapture"]).env(CHILD, arguments.join("\n"));
        let _spawning = crate::SPAWNING.lock();
        let mut child = Child::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Process(child, lines)
    }

    fn add(&mut self, amounts: &str) {
        self.0.stdin.as_mut().unwrap().write_all(amounts.as_bytes()).unwrap();
    }

    /// The next sum, until the process ends.
    fn sum(&mut self) -> Option<u64> {
        self.1.find_map(|line| line.unwrap().rsplit_once("sum ")?.1.parse().ok())
    }
}

// Guarantee (raft): A replicated state machine on the runtime keeps every acknowledged command when
// all its processes are killed.
#[test]
fn killed_processes_lose_nothing() {
    if let Ok(arguments) = std::env::var(CHILD) {
        return counter::run(arguments.lines().map(String::from).collect()).unwrap();
    }
    let (folder, addresses) = (tempfile::tempdir().unwrap(), addresses());
    let mut acknowledged = 0;
    for founder in &mut [1, 2, 3].map(|id| Process::start(folder.path(), &addresses, id)) {
        founder.add("0\n");
        assert_eq!(founder.sum(), Some(0));
    }
    // In each round, two of the three run.
    for ids in [[1, 2], [3, 2], [1, 3]] {
        let [mut asked, other] = ids.map(|id| Process::start(folder.path(), &addresses, id));
        asked.add("0\n");
        let found = asked.sum().unwrap();
        // One command was under way at the kill.
        assert!((acknowledged..=acknowledged + 1).contains(&found), "expected {acknowledged}, found {found}");
        asked.add(&"1\n".repeat(1_000));
        (1..=30).for_each(|count| assert_eq!(asked.sum(), Some(found + count)));
        asked.0.kill().unwrap();
        drop(other);
        acknowledged = std::iter::from_fn(|| asked.sum()).last().unwrap_or(found + 30);
    }
}

#[test]
fn the_manual_shows_the_example() {
    let (_, program) = include_str!("../../examples/counter.rs").split_once("\n\n").unwrap();
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/build/replicated.md");
    assert!(std::fs::read_to_string(manual).unwrap().contains(program));
}

/// Repeats a put and a get until the group has formed and the value has spread.
fn stores_text<M: Describe + Portable<Job = Never>>(options: &[(&str, &str)], writer: usize, reader: usize) {
    let (folder, addresses, mut setup) =
        (tempfile::tempdir().unwrap(), addresses(), M::default_config(&MEMBERS));
    options.iter().for_each(|(name, value)| M::set_option(&mut setup, name, value).unwrap());
    let nodes = [0, 1, 2].map(|index| {
        config(folder.path(), &addresses, index).start(M::boot(&setup, MEMBERS[index])).unwrap()
    });
    let call = |index: usize, name, words: &[&'static str]| {
        let command =
            M::parse_command(name, &Arguments(words.iter().map(|word| (None, *word)).collect())).unwrap();
        format!("{:?}", nodes[index].call(command, Duration::from_secs(2)))
    };
    wait_for(|| {
        let written = call(writer, "put", &["colour", "blue"]);
        let read = call(reader, "get", &["colour"]);
        let has_spread = (written.contains("written") || written.contains("stored")) && read.contains("blue");
        has_spread.then_some(()).ok_or_else(|| format!("expected the value, found {written} and {read}"))
    });
}

#[test]
fn the_stores_take_typed_keys_and_values() {
    stores_text::<view_service::keyed::Node>(&[], 1, 1);
    stores_text::<view_service::keyed::Node>(&[("reads", "tail")], 1, 2);
    stores_text::<quorum::keyed::Quorum>(&[], 0, 1);
    stores_text::<gossip::epidemic::keyed::Site>(&[], 0, 1);
    stores_text::<routing::chord::keyed::Node>(&[("answer-timeout", "2s")], 0, 1);
}
