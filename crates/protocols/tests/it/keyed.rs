//! The five mechanisms that store data, with long keys and values that are not text. Every message
//! and write is encoded and decoded, and must stay below the 8 MiB of the runtime.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{Arguments, Describe, NodeId};
use synod_protocols::clocks::VersionVector;
use synod_protocols::data::{Key, Value};
use synod_protocols::gossip::epidemic;
use synod_protocols::replication::quorum::keyed as quorum;
use synod_protocols::replication::view_service::keyed as servers;
use synod_protocols::routing::chord::keyed as chord;
use synod_sim::manual::Cluster;

use crate::steered::configured;

fn key(number: u16) -> Key {
    Key::new([&[0xff; Key::BYTES_MAX - 2][..], &number.to_be_bytes()].concat()).unwrap()
}

fn value(number: u16) -> Value {
    Value::new([0xfe, 0, number as u8, (number >> 8) as u8].repeat(Value::BYTES_MAX / 4)).unwrap()
}

fn encoded<T: Serialize + DeserializeOwned>(value: &T) -> T {
    let bytes = postcard::to_allocvec(value).unwrap();
    assert!(bytes.len() <= 8 << 20, "expected at most 8 MiB, found {} bytes", bytes.len());
    postcard::from_bytes(&bytes).unwrap()
}

struct Group<M: Describe> {
    cluster: Cluster<M>,
    config: M::Config,
}

impl<M> Group<M>
where
    M: Describe<Message: Serialize + DeserializeOwned, Write: Serialize + DeserializeOwned>,
{
    fn new(count: u64, options: &str) -> Self {
        let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let mut group = Group { cluster: Cluster::new(), config: configured::<M>(&nodes, options) };
        nodes.iter().for_each(|node| group.cluster.start(*node, M::boot(&group.config, *node)));
        group.run(100);
        group
    }

    fn run(&mut self, millis: u64) {
        self.cluster.run(Duration::from_millis(millis), |cluster| {
            cluster.network.iter().for_each(|sent| drop(encoded(&sent.message)));
        });
    }

    fn restart(&mut self, node: u64) {
        let node = NodeId(node);
        self.cluster.crash(node, 0);
        self.cluster.node(node).log.iter_mut().for_each(|(_, write)| *write = encoded(write));
        self.cluster.start(node, M::boot(&self.config, node));
    }

    /// The reply, which must come from the node that took the command.
    fn call(&mut self, node: u64, command: M::Command) -> M::Reply {
        let request = self.cluster.command(NodeId(node), command);
        self.run(0);
        let replies: Vec<_> = self.cluster.replies.drain(..).collect();
        let [(_, from, id, reply)] = &replies[..] else { panic!("expected one reply, found {replies:?}") };
        assert_eq!((*from, *id), (NodeId(node), request));
        reply.clone()
    }

    fn typed(&mut self, node: u64, line: &str) -> String {
        let mut words = line.split(' ');
        let (name, arguments) = (words.next().unwrap(), Arguments(words.map(|word| (None, word)).collect()));
        match M::parse_command(name, &arguments) {
            Ok(command) => format!("{:?}", self.call(node, command)),
            Err(error) => error.to_string(),
        }
    }

    fn takes_text(&mut self, writer: u64, reader: u64, expected: &str) {
        self.typed(writer, "put colour blue");
        self.run(500);
        assert_eq!(self.typed(reader, "get colour"), expected);
        let refused = self.typed(writer, &format!("put {} blue", "x".repeat(1025)));
        assert_eq!(refused, "argument 1: expected at most 1024 bytes, found 1025");
    }
}

/// n1 is the view service, and n2 takes the writes. n4 is down while the store fills up, and ends
/// as the only server.
fn servers_keep_a_full_store(options: &str, reader: u64) {
    use servers::{Command, Reply};
    let mut group = Group::<servers::Node>::new(4, options);
    group.takes_text(2, reader, "value blue");
    assert_eq!(group.call(reader, Command::Read(key(0))), Reply::Value(None));
    group.cluster.crash(NodeId(4), 0);
    group.run(1_000);
    let mut write = |number| group.call(2, Command::Write(key(number), value(number)));
    let stored = (0..).find(|number| !matches!(write(*number), Reply::Written(_))).unwrap();
    assert_eq!(usize::from(stored), servers::STORE_BYTES_MAX / (Key::BYTES_MAX + Value::BYTES_MAX + 32));
    assert_eq!(write(stored), Reply::Full);
    assert!(matches!(write(0), Reply::Written(_)), "a value that does not grow always has room");
    group.restart(4);
    group.run(1_000);
    [2, 3].into_iter().for_each(|node| group.cluster.crash(NodeId(node), 0));
    group.restart(4);
    group.run(2_000);
    for number in 0..stored {
        assert_eq!(group.call(4, Command::Read(key(number))), Reply::Value(Some(value(number))));
    }
}

#[test]
fn a_primary_and_its_backups_store_bytes() {
    servers_keep_a_full_store("", 2);
}

#[test]
fn a_chain_stores_bytes() {
    servers_keep_a_full_store("reads=tail", 4);
}

#[test]
fn quorums_store_more_bytes_than_one_record_holds() {
    use quorum::{Command, Reply};
    let mut group = Group::<quorum::Quorum>::new(3, "");
    group.config.1.records_max = 550;
    group.restart(3);
    group.takes_text(1, 2, "value blue");
    for number in 0..600 {
        let write = Command::Write { key: key(number), value: value(number), seen: VersionVector::new() };
        assert_eq!(group.call(1, write), Reply::Written { dot: None });
    }
    group.restart(3);
    let restarted = group.cluster.machine(NodeId(3)).unwrap();
    assert!((0..600).all(|number| restarted.copy(&key(number)).unwrap().values() == [&value(number)[..]]));
}

#[test]
fn siblings_are_limited_until_a_write_replaces_them() {
    use quorum::{Command, Reply};
    let mut group = Group::<quorum::Quorum>::new(3, "versions=vectors");
    let write = |seen| Command::Write { key: key(0), value: value(0), seen };
    let written = (0..200).position(|_| group.call(1, write(VersionVector::new())) == Reply::Full).unwrap();
    let Reply::Values { values, context } = group.call(2, Command::Read { key: key(0) }) else { panic!() };
    assert_eq!((written, values.len()), (127, 127));
    assert!(matches!(group.call(2, write(context)), Reply::Written { .. }));
}

#[test]
fn gossip_spreads_bytes() {
    use epidemic::{Command, Reply};
    let mut group = Group::<epidemic::keyed::Site>::new(2, "");
    group.takes_text(1, 2, "blue");
    // More than fit into one message.
    for number in 0..300 {
        group.call(1, Command::Write(key(number), value(number)));
    }
    group.run(200);
    group.restart(2);
    for number in 0..300 {
        assert_eq!(group.call(2, Command::Read(key(number))), Reply::Value(Some(value(number))));
    }
}

#[test]
fn chord_keeps_names_apart_that_share_a_position_and_moves_only_what_fits() {
    use chord::{Command, Key::Name, Reply};
    let mut group = Group::<chord::Chord>::new(3, "bits=2 ids=numbers successors=2");
    group.takes_text(1, 2, "blue");
    let mut put = |number| group.call(1, Command::Put { key: Name(key(number)), value: value(number) });
    // n1 owns two of the four positions, so it is the first to be full.
    let stored = (0..).find(|number| put(*number) != Reply::Stored).unwrap();
    assert_eq!(put(stored), Reply::Full);
    assert_eq!(group.call(3, Command::Leave), Reply::Full);
    let mut group_of_few = Group::<chord::Chord>::new(3, "bits=2 ids=numbers successors=2");
    for number in 0..20 {
        group_of_few.call(1, Command::Put { key: Name(key(number)), value: value(number) });
    }
    assert_eq!(group_of_few.call(3, Command::Leave), Reply::Left);
    group_of_few.run(5_000);
    for (mut group, stored) in [(group, stored), (group_of_few, 20)] {
        for number in 0..stored {
            let read = group.call(2, Command::Get { key: Name(key(number)) });
            assert_eq!(read, Reply::Value(Some(value(number).into())));
        }
    }
}

#[test]
fn a_key_that_is_too_long_is_not_decoded() {
    let bytes = postcard::to_allocvec(&value(0)).unwrap();
    assert!(postcard::from_bytes::<Value>(&bytes).is_ok() && postcard::from_bytes::<Key>(&bytes).is_err());
}
