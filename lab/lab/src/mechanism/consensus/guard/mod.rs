//! The runtime's guard in the laboratory, around single-decree Paxos.

use std::sync::Arc;
use std::time::Duration;

use synod_guard::{Flaws, SOURCE};
use synod_machine::{Describe, Machine, NodeId};
use synod_sim::{Fault, FaultKind, Plan, Standalone, Swarm, Tolerance};

use super::shared;
use crate::entry::*;
use crate::mechanism::shorthand::*;
use crate::planted;

mod describe;
mod disks;
mod group;
mod machine;
mod pictures;

use disks::Mount;
use group::Group;
use machine::{FAULTY, Guarded};

/// The unit of time in the scene of a story, and in that of a hunt with its slower networks.
const STORY_BEAT: Duration = ms(15);
const HUNT_BEAT: Duration = ms(60);

/// The catalogue entry.
pub struct GuardEntry;

impl Mechanism for GuardEntry {
    type Subject = EnsembleSubject<Group>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let mut config = Guarded::default_config(&Vec::from_iter((1..=plan.nodes).map(NodeId)));
        config.fault = fault(plan, settings);
        config.flaws.set(&settings.word("bug")).expect("the parameter has the names of the flaws");
        Arc::make_mut(&mut config.paxos).retry = beat(plan);
        EnsembleSubject::portable(Group::new(config, beat(plan)))
            .overlooking(overlooked(settings, &["known sender"]))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Guarded::NEEDS,
            nodes: settings.sizes(&[3, 3, 5]),
            safety: (HUNT_BEAT * 18, secs(4)),
            tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        // A founding needs all nodes, and a stopped one is a failure already.
        plan.leave_dead = 0;
        add_scene(plan, settings);
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, STORY_BEAT * 18);
        plan.faults.faults.clear();
        add_scene(plan, settings);
    }
}

fn beat(plan: &Plan) -> Duration {
    if has_scene(plan) { STORY_BEAT } else { HUNT_BEAT }
}

/// What the faulty node returns with. Five consecutive seeds have all faults.
fn fault(plan: &Plan, settings: &Settings) -> Mount {
    let given = Mount::OPTIONS.into_iter().find(|(name, _)| *name == settings.word("disk"));
    given.unwrap_or(Mount::OPTIONS[1 + ((plan.seed % 5 + 4) % 5) as usize]).1
}

/// Adds the faults under which a wrong disk does harm. A value is chosen while one node is cut off.
/// The faulty node restarts, and the first proposer is cut off while the others propose.
fn add_scene(plan: &mut Plan, settings: &Settings) {
    let (fault, beat, nodes) = (fault(plan, settings), beat(plan), plan.nodes);
    let without = |cut: NodeId| {
        FaultKind::Partition(vec![vec![cut], (1..=nodes).map(NodeId).filter(|node| *node != cut).collect()])
    };
    let ignorant = if fault == Mount::OtherList { FAULTY } else { NodeId(3) };
    let scene = [
        (3, FaultKind::Kill(FAULTY), 1),
        (6, without(ignorant), 3),
        (9, FaultKind::Kill(FAULTY), 1),
        (9, without(NodeId(1)), 6),
    ];
    let scene = scene.into_iter().skip(usize::from(fault.preparation().is_none()));
    let faults = &mut plan.faults.faults;
    faults.extend(scene.map(|(at, what, lasts)| Fault { at: beat * at, what, lasts: Some(beat * lasts) }));
    faults.sort_by_key(|fault| fault.at);
}

/// A planted bug whose run goes on until two values are learned.
macro_rules! harmful {
    ($name:literal) => {
        planted!(Flaws, $name, &["agreement"]).settings(&[("bug", $name), ("stop-at", "harm")])
    };
}

const CARD: Card = Card {
    aliases: "amnesia lost-disk",
    notation: &[super::BALLOT, "an objection is the answer to a greeting that does not fit"],
    thumbnail: "time 3 0>1@0 1<0@2.5 1#5 1>2@6.5 2<1@9",
    standalone: Some(|entry| {
        Standalone::of::<Guarded>(entry.name())
            .examples(&["propose 7", "learn"], &["disk=empty", "retry=200ms"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "guard",
    family: Family::Consensus,
    chapter: "4.2",
    question: "How does a group notice that one of its nodes has forgotten its votes?",
    source: SOURCE,
    survives: &[
        "one node that returns on an empty, old, foreign or replaced disk, or with another list of members",
        "that only after a unanimous founding, and once all peers have seen what the node lacks",
        "crashes of any node at any moment, also in the middle of a sync",
        shared::NETWORK,
    ],
    parameters: parameters![
        /// Nodes; a hunt draws 3 or 5 if it is not set.
        integer("nodes", 3, 3..=9),
        /// What n2 returns with at every other restart, once all peers know better; `any` goes by
        /// the seed.
        word("disk", &["any", "own", "empty", "old", "foreign", "replaced", "members"]),
        /// A known bug to switch on.
        word("bug", Flaws::NAMES),
        /// A run ends when a message from a wrong disk is taken, or goes on until two nodes
        /// disagree.
        word("stop-at", RULE_OR_HARM),
    ],
    properties: properties![
        /// No two nodes ever learn different values.
        new("agreement", "Lamport 2001, section 2.1"),
        /// No node takes a message from one that has a wrong disk or list.
        new("known sender", "Chandra, Griesemer and Redstone 2007, section 5.1"),
        /// No node stops on its own disk and list.
        new("no false alarm", "the guard's third guarantee"),
        /// Once the faults are over, a node with a wrong disk or list stops, and all others answer.
        new("liveness", "Lamport 2001, section 2.4"),
    ],
    papers: &[
        "Chandra, Griesemer, Redstone: Paxos Made Live: An Engineering Perspective. PODC 2007",
        "Lamport: Paxos Made Simple. ACM SIGACT News 32(4), 2001",
    ],
    weaknesses: &[
        shared::lost_disk("nobody-knows-better", &["agreement"])
            .sentence("All nodes lose their disks at once, so they found a new group and choose again.")
            .plan(|plan| {
                let wipe =
                    |node| Fault { at: HUNT_BEAT * 10, what: FaultKind::Wipe(node), lasts: Some(HUNT_BEAT) };
                plan.faults.faults = (1..=plan.nodes).map(NodeId).map(wipe).collect();
            }),
        harmful!("empty-disk-votes"),
        harmful!("old-copy-votes"),
        harmful!("foreign-disk-votes"),
        harmful!("replaced-node-returns"),
        harmful!("any-members"),
    ],
    must_exercise: &["note.guard.stopped", "note.paxos.attempt"],
    ..About::EMPTY
};
