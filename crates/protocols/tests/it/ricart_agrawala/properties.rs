//! Every order in which messages may arrive, also such that overtake others: exclusion, one
//! permission a pair, the order of stamps, and what an entry costs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use synod_machine::{Machine, NodeId};
use synod_protocols::mutex::ricart_agrawala::*;
use synod_protocols::mutex::{Command, Reply};
use synod_sim::manual::{Cluster, Environment, Node};
use synod_sim::{Delay, Odds, Stream};

/// Things that happen a wish, at most: where nobody gets in there will be no more wishes.
const TRIES_A_WISH: u64 = 100;

#[derive(Default)]
struct Judge {
    /// The last entry, if entries must be in the order of stamps.
    last: Option<(u64, NodeId)>,
    inside: Option<NodeId>,
}

impl Environment<Process> for Judge {
    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<Process>>) -> Result<(), String> {
        let up = || nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        exclusion(up())?;
        one_permission_a_pair(up())?;
        let inside = up().find_map(|(id, process)| Some((process.inside()?, id)));
        if let (Some(entered), Some(last)) = (inside, &mut self.last)
            && self.inside != Some(entered.1)
        {
            if *last >= entered {
                return Err(format!("expected an entry after {last:?}, found {entered:?}"));
            }
            *last = entered;
        }
        self.inside = inside.map(|(_, id)| id);
        Ok(())
    }
}

/// Runs processes that wish to enter, in a random order of everything, until nothing moves. Returns
/// the number of entries and of messages.
fn run(seed: u64, processes: u64, wishes: u64, options: Options) -> Result<(u64, u64), String> {
    let is_ordered = options == Options::default();
    let last = is_ordered.then_some((0, NodeId(0)));
    let mut cluster = Cluster::with(Judge { last, inside: None });
    let all = || (1..=processes).map(NodeId);
    all().for_each(|node| cluster.start(node, Process::new(node, all(), options)));
    let (mut draw, mut wished) = (Stream::named(seed, "order"), 0);
    for _ in 0..(wishes + processes) * TRIES_A_WISH {
        let inside = cluster.machines().find(|(_, process)| process.inside().is_some()).map(|(id, _)| id);
        let idle: Vec<NodeId> = cluster
            .machines()
            .filter(|(_, process)| process.inside().is_none() && process.waiting().is_none())
            .map(|(id, _)| id)
            .collect();
        let (messages, leaves) = (cluster.network.len(), usize::from(inside.is_some()));
        let asks = if wished < wishes { idle.len() } else { 0 };
        if messages + leaves + asks == 0 {
            break;
        }
        let choice = draw.below((messages + leaves + asks) as u64) as usize;
        if choice < messages {
            cluster.deliver(choice);
        } else if let Some(inside) = inside.filter(|_| choice == messages) {
            cluster.command(inside, Command::Leave);
        } else {
            wished += 1;
            cluster.command(idle[choice - messages - leaves], Command::Enter);
        }
        cluster.violation.take().map_or(Ok(()), Err)?;
    }
    let entered = cluster.replies.iter().filter(|(.., reply)| *reply == Reply::Entered).count() as u64;
    match entered == wished {
        true => Ok((entered, cluster.sent)),
        false => Err(format!("expected {wished} entries, found {entered}")),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn whoever_wishes_enters_alone_and_in_turn(seed: u64, processes in 1u64..8, wishes in 1u64..60) {
        let (entered, sent) = run(seed, processes, wishes, Options::default()).map_err(TestCaseError::fail)?;
        prop_assert_eq!(sent, entered * messages_per_entry(processes));
    }

    #[test]
    fn kept_permissions_never_cost_more(seed: u64, processes in 1u64..8, wishes in 1u64..60) {
        let options = Options { keeps_permissions: true, ..Options::default() };
        let (entered, sent) = run(seed, processes, wishes, options).map_err(TestCaseError::fail)?;
        prop_assert!(sent <= entered * messages_per_entry(processes), "{sent} for {entered} entries");
    }
}

#[test]
fn if_the_later_request_defers_two_enter() {
    let options = Options { later_defers: true, ..Options::default() };
    let found = (0..100).filter(|seed| run(*seed, 3, 12, options).is_err()).count();
    assert!(found > 50, "expected most orders to let two in, found {found} of 100");
}

/// The paper's network may reorder messages, but neither loses nor repeats them.
#[test]
fn it_needs_what_the_paper_says() {
    let needs = Process::NEEDS;
    assert!(needs.reliable && !needs.fifo && !needs.bounded_delay, "found {needs:?}");
}

/// With a failure detector processes start one after the other, crash and come back, and whoever is
/// left enters, alone.
#[test]
fn with_a_detector_crashes_stop_nobody() {
    for seed in 1..=25 {
        let mut draw = Stream::named(seed, "crashes");
        let processes = draw.between(2, 5);
        let detector = Some(Detector::for_delay(Duration::from_millis(1)));
        let options = Options { detector, keeps_permissions: seed % 2 == 0, ..Options::default() };
        let boot = |node| Process::new(node, (1..=processes).map(NodeId), options);
        let mut world = Cluster::with(Judge::default()).seeded(seed);
        world.delay = Delay::micros(100, 1_000);
        for phase in [true, false] {
            let since = world.now;
            while world.now < since + Duration::from_millis(500) {
                let node = NodeId(draw.between(1, processes));
                match world.machine(node).map(|process| process.inside().is_some()) {
                    None => world.start(node, boot(node)),
                    Some(_) if phase && draw.happens(Odds::percent(2)) => world.crash(node, 0),
                    Some(is_inside) => {
                        world.command(node, if is_inside { Command::Leave } else { Command::Enter });
                    }
                }
                world.run(draw.duration(Duration::ZERO, Duration::from_millis(3)), |_| {});
                assert_eq!(world.violation, None, "seed {seed} at {}", world.now);
            }
            let entered =
                world.replies.iter().filter(|(at, _, _, reply)| *at > since && *reply == Reply::Entered);
            let entered: BTreeSet<NodeId> = entered.map(|(_, node, ..)| *node).collect();
            assert!(phase || entered.len() as u64 == processes, "seed {seed}: only {entered:?} have entered");
        }
    }
}
