//! A cluster of released nodes and their successors, which exchange only bytes.

use bytes::{Bytes, BytesMut};
use synod_database::shard_map::ShardMap;
use synod_database::{node, replica, wire};
use synod_machine::{Machine, Mono, Output, Worker};
use synod_sim::manual::InFlight;
use synod_storage::mvcc::Operation;

use super::shards::{division, transaction};
use super::*;
use crate::common;

const NEW: NodeId = NodeId(3);

/// The workers of the members of one kind, and the frames that these members have sent.
struct Half<M: Machine, W> {
    workers: BTreeMap<NodeId, W>,
    encode: fn(&M::Message, &mut BytesMut),
    frames: Vec<(NodeId, NodeId, Bytes)>,
}

impl<M: Machine, W: Worker<M>> Environment<M> for Half<M, W> {
    fn sent(&mut self, sent: &InFlight<M::Message>) {
        if !self.workers.contains_key(&sent.to) {
            let mut frame = BytesMut::new();
            (self.encode)(&sent.message, &mut frame);
            self.frames.push((sent.from, sent.to, frame.freeze()));
        }
    }

    fn work(&mut self, node: NodeId, now: Mono, job: M::Job, out: &mut Output<M>) {
        self.workers.get_mut(&node).unwrap().work(now, job, out);
    }
}

/// Members 1 and 2 are released nodes, and member 3 is a successor.
struct Mixed {
    old: Cluster<Node, Half<Node, Replicas<MemoryKv>>>,
    new: Cluster<node::Node, Half<node::Node, replica::Replica<MemoryKv>>>,
}

impl Mixed {
    fn start() -> Mixed {
        fn half<M: Machine, W: Worker<M>>(encode: fn(&M::Message, &mut BytesMut)) -> Cluster<M, Half<M, W>> {
            Cluster::with(Half { workers: BTreeMap::new(), encode, frames: Vec::new() })
        }
        let (mut old, mut new) =
            (half(wire::encode_message).seeded(1), half(node::Message::encode).seeded(2));
        let replica = common::open(common::config(NEW, &THREE));
        let node = common::node_of(&replica, raft::Config::default());
        new.environment.workers.insert(NEW, replica);
        new.start(NEW, node);
        for (me, other) in [(ME, PEER), (PEER, ME)] {
            let replicas = [(FIRST, open(me, FIRST, &THREE, MemoryKv::new()))];
            let node = node_of(me, &replicas);
            old.environment.workers.insert(me, Replicas::new(replicas));
            old.start(me, node);
            [other, NEW].into_iter().for_each(|peer| old.step(me, Input::Link { peer, up: true }));
            new.step(NEW, Input::Link { peer: me, up: true });
        }
        let mut mixed = Mixed { old, new };
        mixed.pass(5_000);
        mixed
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis {
            self.old.run(Duration::from_millis(1), |_| ());
            self.new.run(Duration::from_millis(1), |_| ());
            for (from, to, frame) in std::mem::take(&mut self.old.environment.frames) {
                self.new.step(to, Input::Receive { from, message: node::Message::decode(frame).unwrap() });
            }
            for (from, to, frame) in std::mem::take(&mut self.new.environment.frames) {
                self.old.step(to, Input::Receive { from, message: wire::decode_message(frame).unwrap() });
            }
        }
    }

    #[track_caller]
    fn ask(&mut self, member: NodeId, command: Command) -> String {
        let id = if member == NEW {
            self.new.command(NEW, command.into())
        } else {
            self.old.command(member, command)
        };
        self.pass(200);
        let reply = if member == NEW {
            self.new.reply(id).cloned().map(Reply::from)
        } else {
            self.old.reply(id).cloned()
        };
        summary(reply.expect("a reply"))
    }

    fn leader(&self) -> NodeId {
        self.new.machine(NEW).unwrap().leader().expect("a leader")
    }
}

#[test]
fn released_nodes_and_their_successors_form_one_cluster_whichever_leads() {
    for (leader, follower) in [(ME, NEW), (NEW, ME)] {
        let mut mixed = Mixed::start();
        if mixed.leader() != leader {
            assert_eq!(mixed.ask(mixed.leader(), Command::Transfer(leader)), "completed");
        }
        assert_eq!(mixed.ask(follower, division(&ShardMap::default(), leader, follower)), "completed");
        mixed.pass(3_000);
        let commands = [
            (follower, Command::Propose(Operation::LeaseGrant { id: 7, ttl_seconds: 60 }), "applied at 1"),
            (follower, Command::LeaseRenew(7), "Some(60s)"),
            (follower, Command::Propose(put("a", 7)), "applied at 2"),
            (follower, Command::Propose(transaction()), "applied at 3"),
            (follower, read("a", Consistency::Linearizable), "1 found at 3"),
            (leader, read("z", Consistency::Serializable), "1 found at 3"),
        ];
        for (member, command, expected) in commands {
            assert_eq!(mixed.ask(member, command), expected, "led by {leader}");
        }
        assert_eq!(mixed.leader(), leader);
    }
}
