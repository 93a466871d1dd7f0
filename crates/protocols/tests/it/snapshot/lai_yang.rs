//! Lai and Yang's snapshots over channels that reorder, in random schedules, against the oracle
//! that sees everything.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::snapshot::chandy_lamport::invariants::History;
use synod_protocols::snapshot::chandy_lamport::{Command, Event, GlobalState, Topology};
use synod_protocols::snapshot::lai_yang::{Body, LaiYang, messages};
use synod_protocols::snapshot::transfers::{Account, Config, Transfer, Transfers};
use synod_sim::Stream;
use synod_sim::manual::{Cluster, Environment};

type Branch = LaiYang<Transfers>;

const BALANCE: u64 = 1_000;
const SNAPSHOTS: u64 = 4;

struct Oracle {
    history: History<Transfer>,
    /// Messages of the application that have not arrived, with their places on their channels.
    under_way: BTreeMap<SendId, usize>,
    sent: u64,
    /// Announcements and reports.
    control: u64,
    completed: Vec<GlobalState<Account, Transfer>>,
}

impl Environment<Branch> for Oracle {
    fn effect(&mut self, cx: &Context<'_>, _: &Branch, effect: &Effect<Branch>) -> Result<(), String> {
        match effect {
            Effect::Send { to, message, .. } => {
                let id = SendId(self.sent);
                self.sent += 1;
                if let Body::Application { message, .. } = &message.body {
                    self.under_way.insert(id, self.history.sent(cx.me, *to, message.clone()));
                } else {
                    self.control += 1;
                }
            }
            Effect::Emit(Event::Recorded(id)) => self.history.recorded(cx.me, *id),
            Effect::Emit(Event::Completed(state)) => {
                self.history.completed(state)?;
                self.completed.push(state.clone());
            }
            _ => {}
        }
        Ok(())
    }
}

fn run(seed: u64, nodes: u64) -> Result<Oracle, String> {
    let (history, under_way) = (History::default().unordered(), BTreeMap::new());
    let oracle = Oracle { history, under_way, sent: 0, control: 0, completed: Vec::new() };
    let (mut run, mut draw) = (Cluster::with(oracle).seeded(seed), Stream::named(seed, "schedule"));
    run.sync_at_once = false;
    for me in (1..=nodes).map(NodeId) {
        let topology = Topology::complete(me, (1..=nodes).map(NodeId));
        let config = Config {
            peers: topology.outgoing.iter().copied().collect(),
            balance: BALANCE,
            tasks: vec![3; 3],
            pace: Duration::from_millis(1)..=Duration::from_millis(50),
            logged_one_in: 3,
        };
        run.start(me, LaiYang::new(me, topology, NodeId(1), Transfers::new(config)));
    }
    let mut begun = 0;
    while begun < SNAPSHOTS || !run.network.is_empty() || run.next_timer().is_some() {
        if begun < SNAPSHOTS && draw.below(8) == 0 {
            begun += 1;
            run.command(NodeId(1 + draw.below(nodes)), Command::Snapshot);
        } else if !run.network.is_empty() && draw.below(4) > 0 {
            let place = draw.below(run.network.len() as u64) as usize;
            let (id, from, to) = (run.network[place].id, run.network[place].from, run.network[place].to);
            run.deliver(place);
            // Who turns red by a message records before receiving it.
            if let Some(index) = run.environment.under_way.remove(&id) {
                run.environment.history.received(from, to, index);
            }
        } else if let Some((_, id, timer)) = run.next_timer() {
            run.fire(id, timer);
        }
        run.sync(NodeId(1 + draw.below(nodes)));
        run.violation.take().map_or(Ok(()), Err)?;
        if run.network.is_empty() && run.next_timer().is_none() {
            for node in (1..=nodes).map(NodeId) {
                run.sync(node);
            }
        }
    }
    Ok(run.environment)
}

#[test]
fn snapshots_are_consistent_whatever_overtakes_what() {
    let mut in_transit = 0;
    for seed in 0..1_000 {
        let nodes = 2 + seed % 4;
        let found = run(seed, nodes).unwrap_or_else(|sentence| panic!("seed {seed}: {sentence}"));
        // Two that begin at the same time begin the same snapshot.
        let complete = found.completed.len() as u64;
        assert!((1..=SNAPSHOTS).contains(&complete), "seed {seed}: {complete} are complete");
        assert!(found.control <= SNAPSHOTS * messages(nodes), "seed {seed}: {} messages", found.control);
        for state in &found.completed {
            let balances: u64 = state.states().map(|(_, account)| account.balance).sum();
            let under_way: u64 = state.in_transit().map(|(_, _, transfer)| transfer.amount).sum();
            assert_eq!(balances + under_way, BALANCE * nodes, "seed {seed}: {state:?}");
            in_transit += state.in_transit().count();
        }
    }
    assert!(in_transit > 1_000, "the runs show nothing if nothing is under way, found {in_transit}");
}
