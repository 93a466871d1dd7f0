//! Chord in the laboratory: nodes join, leave and crash while clients store and look up.

use std::time::Duration;

use synod_machine::{Machine, NodeId};
use synod_protocols::routing::chord::keyed::Chord as Node;
use synod_protocols::routing::chord::{Ring, SOURCE, cost};
use synod_sim::{Delay, Fault, FaultKind, Plan, Standalone, Swarm};

use super::hash_ring;
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod churn;
mod ensemble;

mod machine;
mod measure;
mod released;
mod tables;

use ensemble::{BITS, ChordNodes, FOUNDERS, QUIET};

/// The catalogue entry.
pub struct ChordMechanism;

#[allow(deprecated)]
pub use released::Chord;

/// The time by which all founders are up and know each other.
const FOUNDED: Duration = ms(200);

impl Mechanism for ChordMechanism {
    type Subject = EnsembleSubject<ChordNodes>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(ChordNodes::of(plan, settings))
            .overlooking(overlooked(settings, &["one owner"]))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: <Node>::NEEDS,
            nodes: settings.sizes(&[6, 8, 12]),
            safety: (secs(2), secs(8)),
            // Nodes store nothing on disk, so faults of disks are left out.
            without: vec!["crash-at-sync", "upgrade", "wipe", "fail-sync", "fill", "stall", "rot"],
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = plan.leave_dead.min(1);
        space_out(plan);
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        // One node joins the others.
        plan.nodes = settings.sizes(&[FOUNDERS + 1])[0];
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, ensemble::SCENE_LENGTH);
    }
}

/// Keeps only crashes that leave enough members and the others time to notice.
fn space_out(plan: &mut Plan) {
    let spare = (plan.nodes - FOUNDERS.min(plan.nodes)) as usize;
    let mut kept: Vec<(Duration, Duration)> = Vec::new();
    plan.faults.faults.retain_mut(|fault: &mut Fault| {
        if !matches!(fault.what, FaultKind::Crash(_) | FaultKind::Kill(_)) {
            return true;
        }
        let back = fault.at + fault.lasts.unwrap_or(plan.safety);
        let down = kept.iter().filter(|(_, back)| *back > fault.at).count();
        let soon = kept.last().is_some_and(|(at, _)| fault.at < *at + QUIET);
        let keep = !soon && down < spare && fault.at > FOUNDED;
        if keep {
            kept.push((fault.at, back));
        }
        keep
    });
}

/// Crashes as many neighbours on the ring at once as a successor list has entries.
fn crash_successor_list(plan: &mut Plan) {
    let ring = Ring::of_bits(BITS);
    let mut order: Vec<NodeId> = (1..=plan.nodes).map(NodeId).collect();
    order.sort_by_key(|node| ring.of_node(*node));
    for node in order.into_iter().take(SUCCESSORS as usize) {
        let crash = Fault { at: ms(1_500), what: FaultKind::Crash(node), lasts: Some(secs(1)) };
        plan.faults.faults.push(crash);
    }
    plan.faults.faults.sort_by_key(|fault| fault.at);
}

const SUCCESSORS: u64 = 3;

/// The properties of which a false report of death violates one.
const ANY_PROPERTY: &[&str] =
    &["one live successor", "one ordered ring", "ordered lists", "one owner", "latest value", "liveness"];

const CARD: Card = Card {
    aliases: "dht distributed-hash-table distributed-hash-tables-and-consistent-hashing",
    parts: &[("8.1", "chord-dht finger-table"), ("8.2", "consistent-hashing hash-ring virtual-node vnode")],
    notation: &["keys and nodes are numbers on a ring; #2 pairs a question with its answer; succ lists \
             the successors, pred is the predecessor, and nearer names a node closer to the key"],
    thumbnail: "ring 8 *6 6>7 6>0 6>2 2<3",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::routing::chord::keyed::Node>(entry.name())
            .preset(&[
                ("answer-timeout", "2s"),
                ("stabilize-every", "1s"),
                ("fix-finger-every", "1s"),
                ("retry-after", "250ms"),
            ])
            .examples(
                &["put colour blue", "get colour", "lookup colour", "leave", "join", "found"],
                &["founders=n1,n2", "successors=3", "answer-timeout=2s", "stabilize-every=1s"],
            )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "chord",
    family: Family::Routing,
    chapter: "8.1",
    question: "How is a key found if no node knows all nodes?",
    source: SOURCE,
    survives: &[
        "nodes that join and leave at any time, also many at once",
        "crashes of fewer neighbours than a list has entries between two rounds of stabilization",
        "nodes that return to their old position without any state",
        "any order of messages within the bound on their delay",
    ],
    parameters: parameters![
        /// Nodes; the first five found the ring. A hunt draws 6 to 12 if it is not set.
        integer("nodes", 8, 6..=64),
        /// Successors that a node keeps (r).
        integer("successors", SUCCESSORS, 1..=4),
        /// Whether nodes join, stabilize and notify as published in 2001.
        switch("original-join", false),
        /// Whether a joining node serves its keys before it has received them.
        switch("serve-at-once", false),
        /// A run ends when a key has two owners, or goes on until a read misses a value.
        word("stop-at", RULE_OR_HARM),
    ],
    properties: properties![
        /// Every member has a live successor in its list.
        new("one live successor", "Zave 2017, section 5: OneLiveSuccessor"),
        /// The first live successors lead from every member to one ring, which is ordered by
        /// identifiers.
        new(
            "one ordered ring",
            "Zave 2012, section 3: AtLeastOneRing, AtMostOneRing, OrderedRing, ConnectedAppendages"
        ),
        /// A member's list goes round the ring at most once and has no node twice.
        new("ordered lists", "Zave 2017, section 5: NoDuplicates, OrderedSuccessorLists"),
        /// A lookup returns two nodes with the key between them. In an ideal ring they are the
        /// key's owner and its predecessor.
        new("right owner", "Stoica et al. 2003, theorem 2, whose assumption is the ideal ring"),
        /// Without crashes, at most one member serves each key.
        new("one owner", "follows from granting ranges; Stoica et al. 2003, section 4.2"),
        /// Without crashes, a read sees the last write that was complete when it began, or a later
        /// one.
        new("latest value", "follows from one owner"),
        /// When joins and failures pause, all live nodes are members of an ideal ring and serve
        /// their ranges.
        new("liveness", "Zave 2017, theorem 1"),
    ],
    costs: &[
        Cost::new("mean path of a lookup", "log2(N) / 2", "nodes", |settings| {
            cost::mean_path((settings.integer("nodes") as f64).log2())
        }),
        Cost::new("messages of an iterative lookup", "log2(N)", "messages", |settings| {
            2.0 * cost::mean_path((settings.integer("nodes") as f64).log2())
        }),
        Cost::new("messages of per round of stabilization", "3", "messages", |_| {
            cost::STABILIZE_MESSAGES as f64
        }),
        Cost::new("share of the keys that move to a joining node", "1 / (N + 1)", "of all", |settings| {
            cost::keys_moved(1.0, settings.integer("nodes"))
        }),
    ],
    papers: &[
        "Stoica, Morris, Liben-Nowell, Karger, Kaashoek, Dabek, Balakrishnan: Chord. Transactions on Networking 11(1), 2003",
        "Zave: Reasoning About Identifier Spaces: How to Make Chord Correct. Transactions on Software Engineering 43(12), 2017",
        "Zave: Using Lightweight Modeling to Understand Chord. Computer Communication Review 42(2), 2012",
        "Karger, Lehman, Leighton, Panigrahy, Levine, Lewin: Consistent Hashing and Random Trees. STOC 1997",
        "Mirrokni, Thorup, Zadimoghaddam: Consistent Hashing with Bounded Loads. SODA 2018",
    ],
    figures: &[
        figure!("8.1 The ring 8, 14, 21, 42, 56 and key 50", "chord/scripts/figure_8_1"),
        figure!("8.2 Virtual nodes", "hash_ring/scripts/figure_8_2"),
    ],
    weaknesses: explained![
        /// A node that has just joined knows only its successor. If that one fails, its list has no
        /// live node.
        Weakness::known(
            "original-join",
            "Zave 2012, section 4",
            &["one live successor", "one ordered ring", "ordered lists", "liveness"]
        )
        .settings(&[("original-join", "true")])
        .space(|space| space.nodes = vec![6])
        // n1 is the successor of n6. It leaves after n6 has joined, but before n6 has got n1's
        // successor list.
        .plan(|plan| {
            set_delay(plan, Delay::Constant(ms(10)));
            set_faults(plan, "at 0.06s crash n1 for 0.3s");
        }),
        /// Answers are lost, so live nodes are considered dead and removed from successor lists.
        Weakness::need("lost-messages", "reliable", ANY_PROPERTY)
            .plan(|plan| plan.network.loss = synod_sim::Odds::percent(30)),
        /// Messages take longer than the stated bound, so live nodes are considered dead.
        Weakness::need("late-answers", "bounded_delay", ANY_PROPERTY).plan(|plan| {
            plan.network.delay = Delay::micros(1_000, 30_000);
            plan.network.delay_bound = Some(ms(2));
        }),
        /// All nodes of one successor list crash at once, so the list's owner knows no live node.
        Weakness::known(
            "whole-list-crashes",
            "Zave 2017, section 4: the assumption on failures",
            &["one live successor", "one ordered ring"]
        )
        .plan(crash_successor_list),
        /// A node serves its range before the keys are handed over, so reads miss stored values.
        Weakness::planted("serve-at-once", &["one owner", "latest value"])
            .settings(&[("serve-at-once", "true")])
            .space(|space| space.without.extend(["crash", "kill"])),
    ],
    explorations: &[],
    experiments: &[
        measure::LOOKUP,
        measure::FAILURES,
        churn::CHURN,
        measure::KEYS,
        hash_ring::BALANCE,
        hash_ring::JOIN,
        hash_ring::BOUNDED,
    ],
    must_exercise: &[
        "client.stored",
        "client.read",
        "client.found_ideal",
        "client.left",
        "chord.joined",
        "fault.crash",
    ],
};
