//! Machines on real sockets and disks.

mod guard;
mod stores;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, View};
use synod_run::{Config, Error, Node, Warning};

const LIMIT: Duration = Duration::from_secs(60);

/// Held while a child is started, since that has copies of all sockets until then. A test passes
/// this lock before it takes the port of a node that it has dropped.
static SPAWNING: Mutex<()> = Mutex::new(());

/// Passes bytes to other nodes, and saves them.
#[derive(Default)]
struct Courier<const RELIABLE: bool> {
    saved: Vec<Vec<u8>>,
}

#[derive(Clone, Debug, Hash)]
enum Command {
    Send(u64, Vec<u8>),
    Save(Vec<u8>),
    Panic,
}

impl<const RELIABLE: bool> Machine for Courier<RELIABLE> {
    type Message = Vec<u8>;
    type Timer = Never;
    type Command = Command;
    type Reply = ();
    type Event = (NodeId, Vec<u8>);
    type Write = Vec<u8>;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs { reliable: RELIABLE, ..Needs::NONE };

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { saved } => self.saved = saved,
            Input::Receive { from, message } => fx.emit((from, message)),
            Input::Command { command: Command::Send(to, bytes), .. } => fx.send(NodeId(to), bytes),
            Input::Command { id, command: Command::Save(bytes) } => {
                let ticket = fx.write(bytes);
                fx.hold(ticket, |fx| fx.reply(id, ()));
            }
            Input::Command { command: Command::Panic, .. } => panic!("as requested"),
            _ => {}
        }
    }

    fn inspect(&self, _: &mut View) {}
}

fn start<const RELIABLE: bool>(id: u64, peers: &[(u64, SocketAddr)]) -> Node<Courier<RELIABLE>> {
    let config = Config::new("test", NodeId(id));
    let config = peers.iter().fold(config, |config, (peer, address)| config.peer(NodeId(*peer), *address));
    config.start(Courier::default()).unwrap()
}

fn open(folder: &Path, id: u64) -> Result<Node<Courier<false>>, Error> {
    Config::new("test", NodeId(id)).data(folder).start(Courier::default())
}

#[test]
fn small_and_large_messages_reach_a_node_whose_address_was_learned() {
    let first = start::<false>(1, &[]);
    let [second, third] = [2, 3].map(|id| start::<false>(id, &[(1, first.address())]));
    second.send(Command::Send(1, vec![7])).unwrap();
    assert_eq!(first.events().wait(LIMIT).unwrap(), (NodeId(2), vec![7]));
    for bytes in [0, 1198, 1199, 300_000] {
        third.send(Command::Send(2, vec![3; bytes])).unwrap();
        assert_eq!(second.events().wait(LIMIT).unwrap(), (NodeId(3), vec![3; bytes]));
    }
}

#[test]
fn a_reliable_link_delivers_in_order_and_once_over_connections_that_break() {
    let receiver = start::<true>(2, &[]);
    let (relay, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), receiver.address());
    let sender = start::<true>(1, &[(2, relay.local_addr().unwrap())]);
    std::thread::spawn(move || {
        for mut near in relay.incoming().flatten() {
            let Ok(mut far) = TcpStream::connect(target) else { return };
            let (mut back, mut answers) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            // Only the first acknowledgement gets through, and the connection ends within a frame.
            let acknowledge = std::thread::spawn(move || {
                let mut length = [0; 4];
                answers.read_exact(&mut length)?;
                back.write_all(&length)?;
                std::io::copy(&mut (&answers).take(u32::from_be_bytes(length).into()), &mut back)
            });
            let _ = std::io::copy(&mut (&mut near).take(5_001), &mut far);
            let _ = acknowledge.join();
        }
    });
    for number in 0..1000_u32 {
        sender.send(Command::Send(2, number.to_le_bytes().to_vec())).unwrap();
    }
    for number in 0..1000_u32 {
        assert_eq!(receiver.events().wait(LIMIT).unwrap(), (NodeId(1), number.to_le_bytes().to_vec()));
    }
}

#[test]
fn a_foreign_or_oversized_packet_is_counted_and_does_no_harm() {
    let node = start::<false>(1, &[]);
    for frame in [&b"GET / HTTP/1.1"[..], &[0, 0, 0, 2, 1, 1]] {
        let mut stream = TcpStream::connect(node.address()).unwrap();
        stream.write_all(frame).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
    }
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for bytes in [0, 40, 9_000] {
        socket.send_to(&vec![2; bytes], node.address()).unwrap();
    }
    let peer = start::<false>(2, &[(1, node.address())]);
    peer.send(Command::Send(1, vec![1])).unwrap();
    assert_eq!(node.events().wait(LIMIT).unwrap(), (NodeId(2), vec![1]));
    assert_eq!(node.counters()["packets refused"], 5);
    assert_eq!(node.warnings(), [Warning::Refused(node.address().ip())].into());
}

#[test]
fn writes_survive_a_restart_and_a_wrong_or_damaged_log_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let writes = [b"the first write".to_vec(), vec![], vec![9; 5000]];
    for (count, write) in writes.iter().enumerate() {
        let node = open(folder.path(), 1).unwrap();
        assert_eq!(node.inspect(|courier| courier.saved.clone()).unwrap(), writes[..count]);
        node.call(Command::Save(write.clone()), LIMIT).unwrap();
        node.stop().unwrap();
    }
    assert!(open(folder.path(), 2).unwrap_err().to_string().contains("found `format 1, node n1 of test`"));
    let files = std::fs::read_dir(folder.path().join("log")).unwrap().map(|file| file.unwrap().path());
    let damaged = files.filter(|path| path.is_file()).find(|path| {
        let mut bytes = std::fs::read(path).unwrap();
        let found = bytes.windows(writes[0].len()).take(1 << 16).position(|window| window == writes[0]);
        found.inspect(|at| bytes[*at..*at + 4].fill(0)).is_some() && std::fs::write(path, bytes).is_ok()
    });
    let error = open(folder.path(), 1).unwrap_err().to_string();
    assert!(error.contains(damaged.unwrap().file_name().unwrap().to_str().unwrap()), "{error}");
}

#[test]
fn a_panic_stops_the_node_and_its_clients_learn_why() {
    let node = start::<false>(1, &[]);
    let error = node.call(Command::Panic, LIMIT).unwrap_err();
    assert_eq!(error.to_string(), "the node has stopped: it panicked: as requested");
    assert!(matches!(node.stop(), Err(Error::Stopped(_))));
}

#[test]
fn a_public_address_needs_a_secret_that_is_long_enough() {
    let config = Config::new("test", NodeId(1)).listen("0.0.0.0:0".parse().unwrap());
    for config in [config.clone(), config.secret("short")] {
        assert!(matches!(config.start(Courier::<false>::default()), Err(Error::Config(_))));
    }
}

#[test]
fn a_restarted_node_still_has_the_addresses_that_it_learned() {
    let folder = tempfile::tempdir().unwrap();
    let node = open(folder.path(), 1).unwrap();
    let peer = start::<false>(2, &[]);
    peer.set_peer(NodeId(1), node.address());
    peer.send(Command::Send(1, vec![1])).unwrap();
    node.events().wait(LIMIT).unwrap();
    node.stop().unwrap();
    assert_eq!(open(folder.path(), 1).unwrap().peers(), [(NodeId(2), peer.address())].into());
}

#[test]
fn a_learned_address_is_replaced_when_its_node_has_moved() {
    let seed = start::<false>(1, &[]);
    let (sender, mut gone) = (start::<false>(2, &[(1, seed.address())]), Vec::new());
    for _ in 0..2 {
        let receiver = start::<false>(3, &[(1, seed.address())]);
        receiver.send(Command::Send(1, vec![])).unwrap();
        seed.events().wait(LIMIT).unwrap();
        let arrives = |_| {
            sender.send(Command::Send(3, vec![7])).unwrap();
            receiver.events().wait(LIMIT / 600).is_ok()
        };
        assert!((0..600).any(arrives), "expected {}, found {:?}", receiver.address(), sender.peers());
        // It keeps its port, so that the next process has another one.
        gone.push(receiver);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_stream_teaches_the_address_on_which_its_sender_listens() {
    let receiver = start::<true>(1, &[]);
    let config = Config::new("test", NodeId(2)).listen("127.0.0.2:0".parse().unwrap());
    let sender = config.peer(NodeId(1), receiver.address()).start(Courier::<true>::default()).unwrap();
    sender.send(Command::Send(1, vec![])).unwrap();
    receiver.events().wait(LIMIT).unwrap();
    assert_eq!(receiver.peers(), [(NodeId(2), sender.address())].into());
}

/// Waits until the node has this warning. It must have no events meanwhile.
fn expect_warning<const RELIABLE: bool>(node: &Node<Courier<RELIABLE>>, warning: Warning) {
    let is_raised = |_| node.events().wait(LIMIT / 3000).is_err() && node.warnings().contains(&warning);
    assert!((0..3000).any(is_raised), "expected {warning:?}, found {:?}", node.warnings());
}

// Guarantee (runtime): A node warns of a peer with another secret, and of a message that it drops
// for its size or at a full link.
#[test]
fn messages_that_cannot_arrive_raise_warnings() {
    let receiver = Config::new("test", NodeId(2)).secret([7; 16]).start(Courier::<true>::default()).unwrap();
    let sender = start::<true>(1, &[(2, receiver.address())]);
    // The length of the bytes takes four more. The simulator has the same limit.
    (0..4).for_each(|_| drop(sender.send(Command::Send(2, vec![0; (8 << 20) - 4])).unwrap()));
    expect_warning(&sender, Warning::FullLink(NodeId(2)));
    sender.send(Command::Send(2, vec![0; (8 << 20) - 3])).unwrap();
    expect_warning(&sender, Warning::TooLarge(NodeId(2)));
    expect_warning(&sender, Warning::Unreachable(NodeId(2)));
    expect_warning(&receiver, Warning::Refused(sender.address().ip()));
}

#[test]
fn a_steady_stream_is_acknowledged_before_its_queue_is_full() {
    let receiver = start::<true>(2, &[]);
    let sender = start::<true>(1, &[(2, receiver.address())]);
    for number in 0..5_000 {
        sender.send(Command::Send(2, vec![0; 10_000])).unwrap();
        if number >= 1_000 {
            receiver.events().wait(LIMIT).unwrap();
        }
    }
    assert_eq!(sender.warnings(), [].into());
}

#[test]
fn a_node_that_cannot_save_addresses_warns_and_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("addresses.new")).unwrap();
    let seed = start::<false>(2, &[]);
    let config = Config::new("test", NodeId(1)).seed(NodeId(2), seed.address()).data(folder.path());
    let node = config.start(Courier::<false>::default()).unwrap();
    expect_warning(&node, Warning::AddressesNotSaved);
    node.call(Command::Save(vec![1]), LIMIT).unwrap();
}
