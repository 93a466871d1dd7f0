//! Snapshots of money that moves, in random schedules, against the oracle that sees everything.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use synod_machine::*;
use synod_protocols::snapshot::chandy_lamport::invariants::History;
use synod_protocols::snapshot::chandy_lamport::*;
use synod_protocols::snapshot::stable_property::{Detector, Event as Detection, Termination};
use synod_protocols::snapshot::transfers::{Account, Config, Transfer, Transfers};
use synod_sim::Stream;
use synod_sim::manual::{Cluster, Environment, Node};

type Watched = Detector<Transfers, Termination>;
type Run = Cluster<Watched, Oracle>;

const BALANCE: u64 = 1_000;

#[derive(Default)]
struct Oracle {
    history: History<Transfer>,
    /// Messages of the application that have not arrived, with their places on their channels.
    under_way: BTreeMap<SendId, usize>,
    sent: u64,
    nodes: u64,
    completed: Vec<GlobalState<Account, Transfer>>,
    detected: Vec<SnapshotId>,
}

impl Environment<Watched> for Oracle {
    fn effect(&mut self, cx: &Context<'_>, _: &Watched, effect: &Effect<Watched>) -> Result<(), String> {
        match effect {
            Effect::Send { to, message, .. } => {
                let id = SendId(self.sent);
                self.sent += 1;
                match message {
                    Message::Application(transfer) => {
                        let place = self.history.sent(cx.me, *to, transfer.clone());
                        self.under_way.insert(id, place);
                    }
                    Message::Marker(id) => self.history.marker(cx.me, *to, *id)?,
                    Message::Part { .. } => {}
                }
            }
            Effect::Emit(Detection::Snapshot(Event::Recorded(id))) => self.history.recorded(cx.me, *id),
            Effect::Emit(Detection::Snapshot(Event::Completed(state))) => {
                self.history.completed(state)?;
                self.conserved(state)?;
                self.completed.push(state.clone());
            }
            Effect::Emit(Detection::Detected(id)) => self.detected.push(*id),
            _ => {}
        }
        Ok(())
    }

    /// Once nobody has a task, and none is under way, it stays so.
    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<Watched>>) -> Result<(), String> {
        let mut machines = nodes.values().filter_map(|node| node.machine.as_ref());
        let has_task = |machine: &Watched| machine.snapshots().application().record().tasks > 0;
        if !self.detected.is_empty() && (!self.under_way.is_empty() || machines.any(has_task)) {
            return Err("detected although the computation goes on".to_owned());
        }
        Ok(())
    }
}

impl Oracle {
    fn conserved(&self, state: &GlobalState<Account, Transfer>) -> Result<(), String> {
        let balances: u64 = state.states().map(|(_, account)| account.balance).sum();
        let under_way: u64 = state.in_transit().map(|(_, _, transfer)| transfer.amount).sum();
        let (expected, found) = (BALANCE * self.nodes, balances + under_way);
        if found == expected {
            Ok(())
        } else {
            Err(format!("conservation: expected {expected}, found {found}"))
        }
    }
}

fn topology(me: u64, nodes: u64, ring: bool) -> Topology {
    let mut all = Topology::complete(NodeId(me), (1..=nodes).map(NodeId));
    if ring {
        all.outgoing = BTreeSet::from([NodeId(me % nodes + 1)]);
        all.incoming = BTreeSet::from([NodeId((me + nodes - 2) % nodes + 1)]);
    }
    all
}

fn begin(seed: u64, nodes: u64, ring: bool, period: Option<Duration>) -> Run {
    let mut draw = Stream::named(seed, "tasks");
    let mut run = Cluster::with(Oracle { nodes, ..Oracle::default() }).seeded(seed);
    run.sync_at_once = false;
    for me in 1..=nodes {
        let topology = topology(me, nodes, ring);
        let config = Config {
            peers: topology.outgoing.iter().copied().collect(),
            balance: BALANCE,
            tasks: (0..draw.below(5)).map(|task| task as u32).collect(),
            pace: Duration::from_millis(1)..=Duration::from_millis(50),
            logged_one_in: 3,
        };
        let detector = Detector::new(NodeId(me), topology, Transfers::new(config), Termination);
        let detector = match period.filter(|_| me == 1) {
            Some(period) => detector.watching(period),
            None => detector,
        };
        run.start(NodeId(me), detector);
    }
    run
}

/// One random thing: a delivery, a timer, a sync. Whether there was anything to do.
fn advance(run: &mut Run, fifo: bool, draw: &mut Stream) -> Result<bool, String> {
    let places = if fifo { run.oldest_of_links() } else { (0..run.network.len()).collect() };
    let ids: Vec<NodeId> = run.nodes.keys().copied().collect();
    let mut acted = true;
    if !places.is_empty() && draw.below(4) > 0 {
        let place = *draw.pick(&places);
        let (id, from, to) = (run.network[place].id, run.network[place].from, run.network[place].to);
        if let Some(index) = run.environment.under_way.remove(&id) {
            run.environment.history.received(from, to, index);
        }
        run.deliver(place);
    } else if let Some((_, id, timer)) = run.next_timer() {
        run.fire(id, timer);
    } else if places.is_empty() {
        for id in &ids {
            run.sync(*id);
        }
        acted = !run.network.is_empty();
    }
    if draw.below(3) == 0 {
        run.sync(*draw.pick(&ids));
    }
    run.violation.take().map_or(Ok(acted), Err)
}

/// A run with several snapshots: some overlap, some have several initiators.
fn snapshots(seed: u64, fifo: bool) -> Result<Run, String> {
    let mut draw = Stream::named(seed, "schedule");
    let nodes = 2 + draw.below(4);
    let ring = draw.below(3) == 0;
    let mut run = begin(seed, nodes, ring, None);
    let mut begun = 0;
    for _ in 0..2_000 {
        if begun < 4 && draw.below(8) == 0 {
            let node = NodeId(1 + draw.below(nodes));
            begun += 1;
            run.command(node, Command::Snapshot);
            let snapshots = run.machine(node).expect("nobody crashes").snapshots();
            let sequence = snapshots.recordings().map(|(id, _)| id).max();
            if let Some(id) = sequence.filter(|id| id.collector == node && draw.below(2) == 0) {
                run.command(NodeId(1 + draw.below(nodes)), Command::Join(id));
            }
        }
        if !advance(&mut run, fifo, &mut draw)? && begun == 4 {
            break;
        }
    }
    let channels = if ring { nodes } else { nodes * (nodes - 1) };
    if fifo && run.environment.completed.len() != 4 {
        return Err(format!("expected 4 complete snapshots, found {}", run.environment.completed.len()));
    }
    for state in &run.environment.completed {
        let found = run.environment.history.markers(state.id);
        if found != messages(nodes, channels).markers {
            return Err(format!("expected {channels} markers, found {found}"));
        }
    }
    Ok(run)
}

#[test]
fn snapshots_are_consistent_and_money_is_conserved() {
    let mut under_way = 0;
    for seed in 0..1_000 {
        let run = snapshots(seed, true).unwrap_or_else(|sentence| panic!("seed {seed}: {sentence}"));
        under_way += run.environment.completed.iter().map(|state| state.in_transit().count()).sum::<usize>();
    }
    assert!(under_way > 1_000, "the runs show nothing if nothing is under way, found {under_way}");
}

#[test]
fn without_fifo_a_violation_is_found() {
    let found = (0..1_000).find_map(|seed| snapshots(seed, false).err());
    let sentence = found.expect("some marker is overtaken");
    assert!(
        ["consistent cut", "channel state", "conservation"].iter().any(|name| sentence.starts_with(name)),
        "{sentence}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn termination_is_detected_once_it_is_there_and_not_before(seed in any::<u64>(), nodes in 2..6_u64) {
        let mut run = begin(seed, nodes, seed % 3 == 0, Some(Duration::from_millis(40)));
        let mut draw = Stream::named(seed, "schedule");
        let mut steps = 0;
        while run.environment.detected.is_empty() {
            advance(&mut run, true, &mut draw).map_err(TestCaseError::fail)?;
            steps += 1;
            prop_assert!(steps < 20_000, "never detected");
        }
        prop_assert_eq!(run.environment.detected.len(), 1);
    }
}
