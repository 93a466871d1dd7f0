//! A replicated state machine on both logs: hunts with all faults, large states, refused commands
//! and extreme messages.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{Group, Mono, Needs, NodeId, RequestId};
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated::*;
use synod_protocols::fields;
use synod_sim::manual::Cluster;
use synod_sim::{Clients, Ensemble, EnsembleSubject, Hunt, Nodes, Report, Sabotage, Swarm, Violation};

use crate::extremes::{Trial, World};
use crate::steered::configured;

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Keeps its commands, and answers each with its position.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct List<T>(Vec<T>);

impl<T: synod_machine::Data + Serialize + serde::de::DeserializeOwned> StateMachine for List<T> {
    type Command = T;
    type Output = usize;

    fn apply(&mut self, command: T) -> usize {
        self.0.push(command);
        self.0.len() - 1
    }
}

type Numbers<L> = Replicated<L, List<u64>>;

/// Clients that send the numbers 0, 1, 2 and so on to any node, in bursts.
struct Appenders<L: Consensus> {
    group: Group<Numbers<L>>,
    /// The number of each request, and the length that the list is known to have had before it.
    asked: BTreeMap<RequestId, (u64, usize)>,
    /// The acknowledged number at each position.
    acknowledged: BTreeMap<usize, u64>,
    /// The number of requests until the heal, and the nodes that have answered a later one.
    healed: Option<(u64, Vec<NodeId>)>,
}

impl<L: Consensus> Appenders<L> {
    fn known_length(&self) -> usize {
        self.acknowledged.last_key_value().map_or(0, |(position, _)| position + 1)
    }
}

impl<L: Consensus> Ensemble for Appenders<L> {
    type Machine = Numbers<L>;
    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Numbers<L>>) {
        clients.after(Duration::from_millis(20), 0);
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<Numbers<L>>) -> Result<(), Violation> {
        let nodes: Vec<NodeId> = clients.nodes().collect();
        let node = *clients.draw.pick(&nodes);
        for _ in 0..=clients.draw.below(4) {
            let number = self.asked.len() as u64;
            self.asked.insert(clients.send(0, node, number), (number, self.known_length()));
        }
        let pause = clients.draw.duration(Duration::ZERO, Duration::from_millis(100));
        clients.after(pause, 0);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Result<usize, Error>,
        _: &mut Clients<Numbers<L>>,
    ) -> Result<(), Violation> {
        let (Ok(position), (number, least)) = (reply, self.asked[&id]) else { return Ok(()) };
        if position < least || self.acknowledged.insert(position, number).is_some() {
            let sentence = format!("expected a new position from {least} on for {number}, found {position}");
            return Err(Violation::new("linearizability", [from], sentence));
        }
        self.healed
            .iter_mut()
            .filter(|(before, _)| number >= *before)
            .for_each(|(_, nodes)| nodes.push(from));
        Ok(())
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<Numbers<L>>,
    ) -> Result<(), Violation> {
        self.healed = Some((self.asked.len() as u64, Vec::new()));
        Ok(())
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        self.healed.as_ref().is_some_and(|(_, answered)| survivors.iter().all(|node| answered.contains(node)))
    }

    fn check_end(&mut self, nodes: &Nodes<'_, Self>) -> Result<(), Violation> {
        for (node, machine) in nodes.machines() {
            let list = &machine.state().0;
            let mut sorted = list.clone();
            sorted.sort_unstable();
            if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(Violation::new("at most once", [node], format!("{} was applied twice", pair[0])));
            }
            if let Some((at, number)) =
                self.acknowledged.range(..list.len()).find(|(at, number)| list[**at] != **number)
            {
                return Err(Violation::new(
                    "durability",
                    [node],
                    format!("expected {number} at {at}, found {}", list[*at]),
                ));
            }
        }
        Ok(())
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![("client.operations", self.acknowledged.len() as u64)]
    }
}

fn hunt<L: Consensus>(sabotage: Sabotage) -> Report {
    let needs = Needs { stable_storage: true, ..Needs::NONE };
    let swarm = Swarm {
        needs,
        safety: (Duration::from_secs(5), Duration::from_secs(15)),
        sabotage,
        ..Swarm::default()
    };
    let clients = |plan: &synod_sim::Plan| {
        let nodes: Vec<NodeId> = (1..=plan.nodes).map(NodeId).collect();
        let group = Group::new(configured::<Numbers<L>>(&nodes, "snapshot-after=500"));
        EnsembleSubject::new(Appenders::<L> {
            group,
            asked: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            healed: None,
        })
    };
    let runs = std::env::var("SYNOD_RUNS").map_or(25, |runs| runs.parse().expect("a number of runs"));
    Hunt { runs, twice: false, ..Hunt::default() }
        .go(|seed| swarm.plan(seed), clients, &mut |_, _| true)
        .unwrap()
}

fn survives_faults<L: Consensus>() {
    let report = hunt::<L>(Sabotage::default());
    assert_eq!((&report.violations[..], report.proves_nothing()), (&[][..], None));
    for name in
        ["fault.crash", "fault.partition", "note.replicated.skipped", "note.replicated.snapshots_installed"]
    {
        assert!(report.exercised.count(name) > 0, "{name} was not exercised: {:?}", report.exercised);
    }
}

// Guarantee (raft): A replicated state machine applies each command at most once, and keeps every
// acknowledged one, through crashes, partitions and snapshots.
#[test]
fn commands_are_linearizable_under_faults() {
    survives_faults::<Raft>();
    survives_faults::<MultiPaxos>();
}

#[test]
fn the_hunt_notices_a_driver_that_does_not_wait_for_the_disk() {
    let report = hunt::<MultiPaxos>(Sabotage { leak_held_effects: true, ..Sabotage::default() });
    assert!(!report.violations.is_empty());
}

fn started<L: Consensus, S: StateMachine + Default>() -> Cluster<Replicated<L, S>> {
    let mut cluster = Cluster::new();
    MEMBERS.into_iter().for_each(|me| cluster.start(me, Replicated::new(me, MEMBERS, S::default())));
    cluster.run(Duration::from_secs(5), |_| ());
    cluster
}

fn follower<L: Consensus, S: StateMachine>(cluster: &Cluster<Replicated<L, S>>) -> NodeId {
    cluster.machines().find(|(id, node)| node.leader() != Some(*id)).unwrap().0
}

fn transfers_a_large_state<L: Consensus>() {
    let mut cluster = started::<L, List<Bytes>>();
    let absent = follower(&cluster);
    cluster.crash(absent, 0);
    let (command, present) = (Bytes::from(vec![0xff; COMMAND_BYTES_MAX - 3]), follower(&cluster));
    let requests: Vec<_> = (0..70).map(|_| cluster.command(present, command.clone())).collect();
    // No time passes, so no heartbeat tells the follower what is chosen.
    cluster.run(Duration::ZERO, |_| ());
    assert!(requests.into_iter().enumerate().all(|(at, request)| cluster.reply(request) == Some(&Ok(at))));
    for _ in 0..2 {
        cluster.crash(absent, 0);
        cluster.start(absent, Replicated::new(absent, MEMBERS, List::default()));
        cluster.run(Duration::from_secs(10), |cluster| {
            cluster.network.iter().for_each(|sent| fits(&sent.message))
        });
        assert!(cluster.machine(absent).unwrap().state().0 == vec![command.clone(); 70]);
    }
    MEMBERS.into_iter().for_each(|node| cluster.node(node).log.iter().for_each(|(_, write)| fits(write)));
}

fn fits(value: &impl Serialize) {
    assert!(postcard::to_vec(value).unwrap().len() <= 8 << 20);
}

#[test]
fn a_node_that_was_down_fetches_a_state_larger_than_any_message() {
    transfers_a_large_state::<Raft>();
    transfers_a_large_state::<MultiPaxos>();
}

#[test]
fn a_single_member_applies_its_commands() {
    fn alone<L: Consensus>() {
        let mut cluster = Cluster::new();
        for expected in 0..3 {
            cluster.start(
                NodeId(1),
                Numbers::<L>::new(NodeId(1), [NodeId(1)], List::default()).snapshot_after(0),
            );
            let request = cluster.command(NodeId(1), 7);
            cluster.run(Duration::ZERO, |_| ());
            assert_eq!(cluster.reply(request), Some(&Ok(expected)));
            cluster.crash(NodeId(1), 0);
        }
    }
    alone::<Raft>();
    alone::<MultiPaxos>();
}

#[test]
fn commands_that_cannot_be_taken_are_refused() {
    let mut alone = Cluster::new();
    alone.start(NodeId(1), Replicated::raft(NodeId(1), MEMBERS, List::<Bytes>::default()));
    let mut reply = |bytes| {
        let request = alone.command(NodeId(1), Bytes::from(vec![0; bytes]));
        alone.reply(request).copied()
    };
    assert_eq!(reply(COMMAND_BYTES_MAX), Some(Err(Error::TooLarge(COMMAND_BYTES_MAX + 3))));
    assert_eq!(
        (0..200).find_map(|count| Some((count, reply(250_000)?))),
        Some((134, Err(Error::Overloaded)))
    );

    #[derive(Clone, Debug, Hash, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u64),
    }
    let mut alone = Cluster::new();
    alone.start(NodeId(1), Replicated::raft(NodeId(1), MEMBERS, List(Vec::new())));
    let request = alone.command(NodeId(1), Untagged::Number(1));
    assert_eq!(alone.reply(request), Some(&Err(Error::NotEncodable)));
}

#[test]
fn the_log_is_not_cut_behind_a_snapshot_that_cannot_be_read() {
    #[derive(Serialize, Deserialize)]
    struct Cell {
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<u8>,
    }
    impl StateMachine for Cell {
        type Command = Option<u8>;
        type Output = ();

        fn apply(&mut self, value: Option<u8>) {
            self.value = value;
        }
    }
    let (me, mut cluster) = (NodeId(1), Cluster::new());
    for value in [Some(1), None, Some(2)] {
        cluster.start(me, Replicated::raft(me, [me], Cell { value: None }).snapshot_after(0));
        cluster.command(me, value);
        cluster.run(Duration::ZERO, |_| ());
        assert_eq!(cluster.machine(me).unwrap().state().value, value);
        cluster.crash(me, 0);
    }
    assert!(cluster.notes["replicated.snapshots_failed"] > 0);
    assert!(cluster.events.iter().any(|(.., event)| *event == Event::SnapshotFailed));
}

#[test]
fn a_follower_learns_many_small_slots_in_one_round_trip() {
    let mut cluster = started::<MultiPaxos, List<u64>>();
    let absent = follower(&cluster);
    let leader = cluster.machine(absent).unwrap().leader().unwrap();
    cluster.isolate(absent);
    for number in 0..300 {
        cluster.command(leader, number);
        cluster.run(Duration::ZERO, |_| ());
    }
    cluster.cut.clear();
    cluster.delay = synod_sim::Delay::micros(25_000, 25_000);
    cluster.run(Duration::from_millis(200), |_| ());
    assert_eq!(cluster.machine(absent).unwrap().state().0.len(), 300);
}

#[test]
fn a_batch_that_waits_for_slow_disks_is_repeated_ever_more_rarely() {
    let mut cluster = started::<MultiPaxos, List<u64>>();
    cluster.sync_at_once = false;
    let request = cluster.command(follower(&cluster), 7);
    cluster.run(Duration::from_secs(4), |_| ());
    cluster.sync_at_once = true;
    MEMBERS.into_iter().for_each(|node| _ = cluster.sync(node));
    cluster.run(Duration::from_secs(1), |_| ());
    assert_eq!(cluster.reply(request), Some(&Ok(0)));
    assert_eq!(cluster.notes["replicated.skipped"], 4 * MEMBERS.len() as u64);
}

#[test]
fn a_command_that_returns_in_a_snapshot_has_lost_its_output() {
    let mut cluster = Cluster::new();
    for me in MEMBERS {
        cluster.start(me, Replicated::multi_paxos(me, MEMBERS, List::<u64>::default()).snapshot_after(0));
    }
    cluster.run(Duration::from_secs(5), |_| ());
    let deaf = follower(&cluster);
    cluster.cut.extend(MEMBERS.map(|from| (from, deaf)));
    let request = cluster.command(deaf, 7);
    cluster.run(Duration::ZERO, |_| ());
    cluster.cut.clear();
    cluster.run(Duration::from_secs(1), |_| ());
    assert_eq!(cluster.reply(request), Some(&Err(Error::OutputLost)));
    assert_eq!(cluster.machine(deaf).unwrap().state().0, [7]);
}

/// n3 is cut off for a while, so that it needs a snapshot.
fn append(world: &mut World<Numbers<Raft>>, number: u64) {
    match number {
        5 => world.isolate(NodeId(3)),
        25 => world.cut.clear(),
        _ => {}
    }
    world.command(NodeId(1 + number % 3), number);
}

fn is_applied(world: &World<Numbers<Raft>>, since: Mono) -> bool {
    world.replies.iter().any(|(at, .., reply)| *at > since && reply.is_ok())
}

crate::trials! { "consensus/replicated" =>
    trial: Trial {
        shown: Duration::from_secs(6),
        // Each log has a trial of its own. A false command in it stops a node on purpose.
        visit: |message, to| if !matches!(message, Message::Log(_)) { fields::visit(message, to) },
        ..Trial::<Numbers<Raft>>::new(3, "snapshot-after=100", append, is_applied)
    };
}
