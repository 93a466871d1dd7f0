//! The five mechanisms that store data, with long keys and values that are not text. Every message
//! and write is encoded and decoded, and must stay below the 8 MiB of the runtime.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{Arguments, Describe, NodeId, Ticket};
use synod_protocols::clocks::{Siblings, VersionVector};
use synod_protocols::data::{Key, Value};
use synod_protocols::gossip::epidemic;
use synod_protocols::merkle::Range;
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
    let bytes = postcard::to_vec(value).unwrap();
    assert!(bytes.len() <= 8 << 20, "expected at most 8 MiB, found {} bytes", bytes.len());
    postcard::from_bytes(&bytes).unwrap()
}

fn check_writes<M: Describe<Write: Serialize + DeserializeOwned>>(
    cluster: &Cluster<M>,
    checked: &mut BTreeMap<NodeId, Ticket>,
) {
    for (id, node) in &cluster.nodes {
        let Some((last, _)) = node.log.last() else { continue };
        let before = checked.insert(*id, *last);
        let fresh = node.log.iter().rev().take_while(|(ticket, _)| Some(*ticket) > before);
        fresh.for_each(|(_, write)| drop(encoded(write)));
    }
}

struct Group<M: Describe> {
    cluster: Cluster<M>,
    config: M::Config,
    /// The last write of each node that was encoded.
    checked: BTreeMap<NodeId, Ticket>,
}

impl<M> Group<M>
where
    M: Describe<Message: Serialize + DeserializeOwned, Write: Serialize + DeserializeOwned>,
{
    fn new(count: u64, options: &str) -> Self {
        let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let mut group = Group {
            cluster: Cluster::new(),
            config: configured::<M>(&nodes, options),
            checked: BTreeMap::new(),
        };
        nodes.iter().for_each(|node| group.cluster.start(*node, M::boot(&group.config, *node)));
        group.run(100);
        group
    }

    fn run(&mut self, millis: u64) {
        check_writes(&self.cluster, &mut self.checked);
        self.cluster.run(Duration::from_millis(millis), |cluster| {
            cluster.network.iter().for_each(|sent| drop(encoded(&sent.message)));
            check_writes(cluster, &mut self.checked);
        });
    }

    fn restart(&mut self, node: u64) {
        let node = NodeId(node);
        self.cluster.crash(node, 0);
        self.checked.remove(&node);
        self.cluster.node(node).log.iter_mut().for_each(|(_, write)| *write = encoded(write));
        self.cluster.start(node, M::boot(&self.config, node));
    }

    /// The reply, which must come from the node that took the command.
    fn call(&mut self, node: u64, command: M::Command) -> M::Reply {
        let request = self.cluster.command(NodeId(node), command);
        self.run(0);
        let replies: Vec<_> = std::mem::take(&mut self.cluster.replies);
        let [(_, from, id, reply)] = &replies[..] else { panic!("expected one reply, found {replies:?}") };
        assert_eq!((*from, *id), (NodeId(node), request));
        reply.clone()
    }

    fn typed(&mut self, node: u64, line: &str) -> String {
        let mut words = line.split(' ');
        let (name, arguments) = (
            words.next().unwrap(),
            Arguments(
                words
                    .map(|word| {
                        word.split_once('=').map_or((None, word), |(name, value)| (Some(name), value))
                    })
                    .collect(),
            ),
        );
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
fn writes_wait_when_the_log_keeps_too_much_for_a_joining_server() {
    use servers::{Command, Reply};
    let mut group = Group::<servers::Node>::new(4, "reads=tail");
    group.cluster.crash(NodeId(4), 0);
    group.run(1_000);
    group.cluster.cut.insert((NodeId(3), NodeId(4)));
    group.restart(4);
    group.run(100);
    let cluster = &mut group.cluster;
    let write = |number| {
        let request = cluster.command(NodeId(2), Command::Write(key(0), value(number)));
        cluster.run(Duration::ZERO, |_| ());
        (cluster.reply(request) != Some(&Reply::NotHere(None))).then_some(request)
    };
    let taken: Vec<_> = (0..1_000).map_while(write).collect();
    assert!(taken.len() * Value::BYTES_MAX < 2 << 20, "{} writes were taken", taken.len());
    group.cluster.cut.clear();
    group.run(1_000);
    assert!(taken.into_iter().all(|request| matches!(group.cluster.reply(request), Some(Reply::Written(_)))));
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
    let bytes = postcard::to_vec(&value(0)).unwrap();
    assert!(postcard::from_bytes::<Value>(&bytes).is_ok() && postcard::from_bytes::<Key>(&bytes).is_err());
}

#[test]
fn decoding_keeps_the_invariants_of_ranges_and_versions() {
    let range = |bytes: [u8; 2]| postcard::from_bytes::<Range>(&bytes).ok();
    assert_eq!([[16, 5], [17, 0], [1, 16]].map(range), [Some(Range::around(5, 16)), None, None]);
    assert_eq!(postcard::from_bytes::<VersionVector>(&[1, 7, 0]), Ok(VersionVector::new()));
    // The context is n7:1, and the only value has the dot n7:`counter`.
    let decodes = |counter| postcard::from_bytes::<Siblings<()>>(&[1, 7, 1, 1, 7, counter]).is_ok();
    assert_eq!([1, 2].map(decodes), [true, false]);
}

#[test]
fn a_large_store_is_not_sent_for_every_request_to_follow() {
    let mut group = Group::<servers::Node>::new(3, "retained=1");
    group.cluster.crash(NodeId(3), 0);
    group.run(1_000);
    for number in 0..10 {
        group.call(2, servers::Command::Write(key(number), value(number)));
    }
    group.cluster.cut.insert((NodeId(2), NodeId(3)));
    group.restart(3);
    group.run(1_000);
    assert_eq!(group.cluster.notes["view_service.states"], 2);
    group.cluster.cut.clear();
    group.run(1_000);
    assert!(group.cluster.machine(NodeId(1)).unwrap().view().servers.contains(&NodeId(3)));
}

#[test]
fn a_repeated_copy_is_logged_once_and_acknowledged_when_durable() {
    let mut cluster = Group::<quorum::Quorum>::new(3, "versions=vectors").cluster;
    cluster.command(
        NodeId(1),
        quorum::Command::Write { key: key(0), value: value(0), seen: VersionVector::new() },
    );
    let store = std::mem::take(&mut cluster.network).remove(0);
    cluster.sync_at_once = false;
    (0..2).for_each(|_| assert!(cluster.receive(store.clone())));
    assert!(cluster.network.is_empty());
    cluster.sync(store.to);
    cluster.receive(store.clone());
    assert_eq!((cluster.node(store.to).log.len(), cluster.network.len()), (1, 3));
}

#[test]
fn a_typed_put_replaces_the_siblings_that_it_names() {
    let mut group = Group::<quorum::Quorum>::new(3, "versions=vectors");
    assert_eq!(group.typed(1, "put colour red"), "written n1:1");
    assert_eq!(group.typed(2, "put colour green"), "written n2:1");
    group.typed(3, "put colour blue after=n1:1,n2:1");
    assert_eq!(group.typed(1, "get colour"), "value blue");
    assert_eq!(group.typed(1, &format!("put colour grey after=n1:{}", u64::MAX)), "written n1:2");
}

const REAL_CHORD: &str = "answer-timeout=2s stabilize-every=1s fix-finger-every=1s retry-after=250ms";

#[test]
fn chord_with_longer_times_bears_a_slow_network() {
    let mut group = Group::<chord::Node>::new(3, REAL_CHORD);
    group.cluster.delay = synod_sim::Delay::micros(25_000, 100_000);
    group.run(10_000);
    assert_eq!(group.cluster.notes.get("chord.timeouts"), None);
}

#[test]
fn a_restarted_founder_joins_and_receives_the_keys_of_its_range() {
    let mut group = Group::<chord::Node>::new(3, REAL_CHORD);
    group.cluster.crash(NodeId(2), 0);
    group.run(10_000);
    (0..20).for_each(|key| assert_eq!(group.typed(1, &format!("put {key} blue")), "stored"));
    let [first, second] = [(); 2].map(|()| {
        group.restart(2);
        group.cluster.network.pop().unwrap().message
    });
    assert_ne!(first, second, "each run numbers its calls differently");
    assert_eq!(group.typed(2, "get 0"), "no member");
    group.run(10_000);
    (0..20).for_each(|key| assert_eq!(group.typed(2, &format!("get {key}")), "blue"));
}

#[test]
fn a_ring_whose_nodes_all_restarted_is_founded_by_a_command() {
    let mut group = Group::<chord::Node>::new(3, REAL_CHORD);
    assert_eq!(group.typed(2, "found"), "unavailable");
    (1..=3).for_each(|node| group.restart(node));
    group.run(10_000);
    assert_eq!(group.typed(2, "found"), "founded");
    group.run(10_000);
    assert!(group.cluster.machines().all(|(_, node)| node.owned_after().is_some()));
    group.takes_text(1, 3, "blue");
}
