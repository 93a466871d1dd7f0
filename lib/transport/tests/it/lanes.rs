//! Express lanes and detours, between transports with greeters.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_transport::frame::{HEADER_BYTES, Kind, encode_header};
use synod_transport::{ANSWER_BYTES, Config, Greeter, Hello, Versions};
use tokio::runtime::Runtime;

use crate::common::{CLUSTER, Node, config, config_with_own_port, peer, runtime, until};

struct AdmitsAll;

impl Greeter for AdmitsAll {
    fn greet(&self, _: u64) -> Bytes {
        Bytes::from_static(b"hello")
    }

    fn judge(&self, _: u64, _: Bytes) -> Result<(), String> {
        Ok(())
    }
}

fn start(runtime: &Runtime, mut config: Config) -> Node {
    config.limits.peer_inbound_bytes_max = 1 << 20;
    config.timeouts.backoff_max = Duration::from_millis(100);
    Node::start_with(runtime, config, Some(Arc::new(AdmitsAll)))
}

fn introduce(node: &Node, nodes: &[Node]) {
    node.transport.set_peers(nodes.iter().zip(1..).map(|(node, id)| peer(id, node.address)));
}

#[track_caller]
fn send_urgent(from: &Node, (id, to): (u64, &Node), text: &'static str) {
    from.transport.queue_urgent(id, Bytes::from_static(text.as_bytes())).unwrap();
    from.transport.flush(id);
    to.until(text, |seen| seen.frames.iter().find(|(_, bytes)| bytes == text).map(drop));
}

// Guarantee (node): Heartbeats, votes and reads do not wait behind entries or snapshots that are
// making progress.
#[test]
fn an_urgent_frame_passes_large_ones_that_stand_still() {
    let runtime = runtime();
    let nodes = [1, 2].map(|id| {
        let mut config = config(id);
        // The main lane never counts as stuck.
        config.timeouts.silence = Duration::from_secs(3_600);
        start(&runtime, config)
    });
    nodes.iter().for_each(|node| introduce(node, &nodes));
    // Frames that are queued before the link's clock starts all have one time, and so one pong.
    until("the first pong", || nodes[0].transport.links()[&2].since_pong);
    nodes[1].seen().keep_permits = true;
    for _ in 0..8 {
        nodes[0].transport.send(2, Bytes::from(vec![0; 2 << 20])).unwrap();
    }
    nodes[1].until_frames(1);
    send_urgent(&nodes[0], (2, &nodes[1]), "heartbeat");
    assert_eq!(nodes[1].seen().frames.len(), 2, "the other large frames still wait");
    let transit = nodes[0].transport.transit(2);
    until("a time on the way that grows", || (nodes[0].transport.transit(2) > transit * 2).then_some(()));
}

#[test]
fn an_urgent_frame_reaches_a_peer_without_an_express_lane() {
    let runtime = runtime();
    let nodes = [start(&runtime, config(1)), Node::start(&runtime, config(2))];
    nodes.iter().for_each(|node| introduce(node, &nodes));
    nodes[0].until_up(2);
    send_urgent(&nodes[0], (2, &nodes[1]), "heartbeat");
}

// Guarantee (node): A link can pass through a third member, and returns to the direct path.
#[test]
fn a_detour_lasts_until_the_peer_can_be_reached_directly() {
    let runtime = runtime();
    let nodes = [1, 2, 3].map(|id| start(&runtime, config(id)));
    nodes[1..].iter().for_each(|node| introduce(node, &nodes));
    let closed = config_with_own_port(0).listen[0];
    nodes[0].transport.set_peers([peer(2, nodes[1].address), peer(3, closed)]);
    nodes[0].until_up(2);
    nodes[0].transport.detour(3, 2);
    nodes[0].until_up(3);
    let link = || nodes[0].transport.links()[&3].clone();
    assert_eq!(link().via, Some(2));
    nodes[0].transport.send(3, Bytes::from(vec![7; 1 << 20])).unwrap();
    assert_eq!(nodes[2].until_frames(1), [vec![7; 1 << 20]]);
    send_urgent(&nodes[0], (3, &nodes[2]), "through the helper");
    assert_eq!(nodes[1].seen().frames, [], "the helper only copies bytes");

    introduce(&nodes[0], &nodes);
    until("a direct link", || Some(link()).filter(|link| link.up && link.via.is_none()));
    send_urgent(&nodes[0], (3, &nodes[2]), "directly");
}

#[test]
fn a_member_opens_no_tunnel_for_a_process_that_it_has_not_admitted() {
    let runtime = runtime();
    let nodes = [1, 2, 3].map(|id| start(&runtime, config(id)));
    nodes.iter().for_each(|node| introduce(node, &nodes));
    nodes[0].until_up(2);
    let versions = Versions { min: 1, max: 3 };
    let hello = Hello { versions, cluster: CLUSTER, from: 1, to: 3, home: 0, instance: 7, attempt: 0 };
    let mut bytes = hello.encode();
    bytes[..8].copy_from_slice(b"synod-tu");
    let (checked, checksum) = bytes.split_last_chunk_mut::<4>().unwrap();
    *checksum = crc32fast::hash(checked).to_le_bytes();
    let mut stream = TcpStream::connect(nodes[1].address).unwrap();
    stream.write_all(&bytes).unwrap();
    let mut answer = [0; ANSWER_BYTES];
    stream.read_exact(&mut answer).unwrap();
    let verdict = synod_transport::Answer::decode(&answer).unwrap().verdict;
    assert_eq!(verdict, Err(synod_transport::Refusal::UnknownMember));
}

// Guarantee (node): A link that delivers a large frame slowly is not taken for a dead one.
#[test]
fn pongs_come_while_a_frame_arrives_slowly() {
    let (runtime, mut config) = (runtime(), config(1));
    (config.timeouts.ping_interval, config.timeouts.silence) =
        (Duration::from_millis(1), Duration::from_secs(1));
    let node = Node::start(&runtime, config);
    node.transport.set_peers([peer(2, config_with_own_port(0).listen[0])]);
    let hello = Hello {
        versions: Versions::SPOKEN,
        cluster: CLUSTER,
        from: 2,
        to: 1,
        home: 0,
        instance: 7,
        attempt: 0,
    };
    let mut stream = TcpStream::connect(node.address).unwrap();
    stream.write_all(&hello.encode()).unwrap();
    stream.read_exact(&mut [0; ANSWER_BYTES]).unwrap();
    stream.write_all(&encode_header(Kind::Data, [&[0; 1 << 20][..]].into_iter())).unwrap();
    stream.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
    let mut header = [0; HEADER_BYTES];
    until("a pong", || {
        stream.write_all(&[0]).unwrap();
        stream.read_exact(&mut header).ok()
    });
    assert_eq!(header[4], Kind::Pong as u8);
    assert!(node.transport.since_last_part(2).is_some(), "the parts show that the peer runs");
}

// Guarantee (node): Heartbeats do not hide a link on which entries stand still for good.
#[test]
fn urgent_frames_wait_too_when_no_other_frame_arrives() {
    let runtime = runtime();
    let nodes = [1, 2].map(|id| start(&runtime, config(id)));
    nodes.iter().for_each(|node| introduce(node, &nodes));
    nodes[0].until_up(2);
    nodes[1].seen().keep_permits = true;
    let transport = &nodes[0].transport;
    let main = transport.queue_with_id(2, Bytes::from(vec![0; 2 << 20])).unwrap().connection;
    transport.flush(2);
    nodes[1].until_frames(1);
    nodes[1].seen().keep_permits = false;
    transport.ping_soon();
    let mut sent = 1;
    until("an urgent frame in the main lane", || {
        // Each one has arrived before the next, so the express lane is never full.
        nodes[1].until("the last frame", |seen| (seen.frames.len() == sent).then_some(()));
        let id = transport.queue_urgent(2, Bytes::new()).unwrap();
        transport.flush(2);
        sent += 1;
        (id.connection == main).then_some(())
    });
    assert_eq!(transport.counts().peers[&2].ups, 1, "it has not waited for the link to end");
}
