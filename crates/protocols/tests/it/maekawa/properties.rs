//! Every order in which ordered channels may deliver: exclusion, no deadlock, fairness, and what an
//! entry costs. Without the handling of circular waits the same orders find the deadlock.

use std::collections::BTreeMap;

use proptest::prelude::*;
use synod_machine::*;
use synod_protocols::mutex::Command;
use synod_protocols::mutex::maekawa::*;
use synod_sim::Stream;
use synod_sim::manual::{Cluster, Environment, Node};

/// Things that happen a wish, at most: where all wait for each other there will be no more wishes.
const TRIES_A_WISH: u64 = 100;

#[derive(Default)]
struct Judge {
    fairness: invariants::Fairness,
    entries: u64,
    /// Whether to stop where somebody is left in the dark, before anything comes of it.
    demands_told: bool,
}

impl Environment<Maekawa> for Judge {
    fn effect(&mut self, cx: &Context<'_>, _: &Maekawa, effect: &Effect<Maekawa>) -> Result<(), String> {
        match effect {
            Effect::Send { to, .. } => assert_ne!(*to, cx.me, "what concerns only itself needs no message"),
            Effect::Emit(Event::Entered(_)) => self.entries += 1,
            _ => {}
        }
        Ok(())
    }

    fn check(&mut self, nodes: &BTreeMap<NodeId, Node<Maekawa>>) -> Result<(), String> {
        let up = nodes.iter().filter_map(|(id, node)| Some((*id, node.machine.as_ref()?)));
        let views: BTreeMap<NodeId, &Maekawa> = up.collect();
        invariants::exclusion(views.iter().map(|(id, process)| (*id, *process)))?;
        if self.demands_told {
            invariants::waiting_were_sent_failed(views.iter().map(|(id, process)| (*id, *process)))?;
        }
        self.fairness.observe(&views)
    }
}

/// Processes on ordered channels.
struct Bench {
    cluster: Cluster<Maekawa, Judge>,
    wishes: u64,
}

impl Bench {
    fn new(coterie: &Coterie, handling: DeadlockHandling, demands_told: bool) -> Self {
        let mut cluster = Cluster::with(Judge { demands_told, ..Judge::default() });
        for (node, _) in coterie.iter() {
            cluster.start(node, Maekawa::new(node, Config { handling, ..Config::of(coterie, node) }));
        }
        Bench { cluster, wishes: 0 }
    }

    /// One thing happens, a message, a leaving or a wish; false if nothing can.
    fn happen(&mut self, draw: &mut Stream, wish: Option<NodeId>) -> Result<bool, String> {
        let cluster = &mut self.cluster;
        let places = cluster.oldest_of_links();
        let inside = cluster.machines().filter(|(_, process)| process.is_inside()).map(|(id, _)| id);
        let inside: Vec<NodeId> = inside.collect();
        let options = places.len() + inside.len() + usize::from(wish.is_some());
        if options == 0 {
            return Ok(false);
        }
        let choice = draw.below(options as u64) as usize;
        if let Some(place) = places.get(choice) {
            cluster.deliver(*place);
        } else if let Some(node) = inside.get(choice - places.len()) {
            cluster.command(*node, Command::Leave);
        } else if let Some(node) = wish {
            self.wishes +=
                u64::from(cluster.machine(node).is_some_and(|process| process.attempt().is_none()));
            cluster.command(node, Command::Enter);
        }
        cluster.violation.take().map_or(Ok(true), Err)
    }

    /// `wishes` wishes, then until nothing moves. Whoever still waits then waits in vain.
    fn run(&mut self, seed: u64, wishes: u64) -> Result<(), String> {
        let mut draw = Stream::named(seed, "order");
        let count = self.cluster.nodes.len() as u64;
        for _ in 0..wishes * TRIES_A_WISH {
            if self.wishes == wishes {
                break;
            }
            let wish = NodeId(draw.below(count) + 1);
            self.happen(&mut draw, Some(wish))?;
        }
        while self.happen(&mut draw, None)? {}
        invariants::no_deadlock(&self.cluster.machines().collect())
    }
}

fn coteries() -> impl Strategy<Value = Coterie> {
    let plane = (1u32..=4).prop_map(|order| Coterie::plane(order).expect("a prime power"));
    let folded = (1u32..=24).prop_map(|count| Coterie::folded_plane(count).expect("some processes"));
    let grid = (1u32..=16).prop_map(|count| Coterie::grid(count).expect("some processes"));
    prop_oneof![plane, folded, grid]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn whoever_wishes_enters_alone_and_in_turn(coterie in coteries(), seed: u64, wishes in 1u64..80) {
        let mut bench = Bench::new(&coterie, DeadlockHandling::Full, true);
        bench.run(seed, wishes).map_err(TestCaseError::fail)?;
        prop_assert_eq!(bench.cluster.environment.entries, bench.wishes);
        let most = cost::messages_most(coterie.largest_set() as u64);
        let sent = bench.cluster.sent;
        prop_assert!(sent <= most * bench.wishes, "{sent} messages for {wishes} entries, at most {most} each");
    }

    #[test]
    fn alone_an_entry_costs_three_messages_a_member(order in 1u32..=5, node: prop::sample::Index) {
        let coterie = Coterie::plane(order).expect("a prime power");
        let mut bench = Bench::new(&coterie, DeadlockHandling::Full, true);
        let node = NodeId(node.index(coterie.processes()) as u64 + 1);
        bench.cluster.command(node, Command::Enter);
        bench.run(0, 0).expect("nothing wrong");
        let found = (bench.cluster.environment.entries, bench.cluster.sent);
        prop_assert_eq!(found, (1, cost::messages_uncontended(u64::from(order) + 1)));
    }
}

/// How many of the first seeds end in a violation of that kind.
fn found(handling: DeadlockHandling, demands_told: bool, words: &str) -> usize {
    let plane = Coterie::plane(2).expect("a prime power");
    let bench = || Bench::new(&plane, handling, demands_told);
    let outcomes = (0..2_000).map(|seed| bench().run(seed, 12));
    outcomes.filter(|outcome| outcome.as_ref().is_err_and(|sentence| sentence.contains(words))).count()
}

#[test]
fn without_handling_the_circular_wait_is_found() {
    assert!(found(DeadlockHandling::None, true, "a circular wait") > 100);
    assert_eq!(found(DeadlockHandling::Full, true, ""), 0);
}

#[test]
fn as_published_the_overtaken_are_left_in_the_dark_and_wait_for_ever() {
    assert!(found(DeadlockHandling::AsPublished, true, "expected n") > 20);
    assert!(found(DeadlockHandling::AsPublished, false, "a circular wait") > 0);
}
