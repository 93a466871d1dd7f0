//! SWIM and Lifeguard in the laboratory.

use synod_machine::{Machine, NodeId};
use synod_protocols::failure::swim::cost::*;
use synod_protocols::failure::swim::{Lifeguard, SOURCE, Swim};
use synod_sim::{ALL_STARTED, Delay, Fault, FaultKind, Odds, Plan, Script, Standalone, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod detection;
mod ensemble;
mod large_group;
mod lifeguard;
mod loss;

use ensemble::Members;

/// The catalogue entry.
pub struct SwimEntry;

#[doc(hidden)]
pub use SwimEntry as Entry;

impl Mechanism for SwimEntry {
    type Subject = EnsembleSubject<Members>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let mut setup = config_in_full::<Swim>(settings, plan.nodes, "");
        let (config, is_on) = (&mut setup.config, |bit: u64| plan.workload >> (8 + bit) & 1 == 1);
        if settings.word("lifeguard") == "drawn" {
            config.lifeguard = Lifeguard { probe: is_on(0), suspicion: is_on(1), buddy: is_on(2) };
        }
        config.gossip = config.gossip.filter(|_| is_on(3));
        config.sync_interval.take_if(|_| ensemble::is_crowd(plan) && !settings.is_given("sync"));
        // The reservation is small, so that reserved incarnations run out.
        config.reservation = 4;
        setup.seeds = setup.members.iter().copied().take(3).collect();
        EnsembleSubject::portable(Members::new(plan, setup))
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        let limit = "the members besides the prober and its target";
        at_most(settings, "helpers", nodes.saturating_sub(2), limit)
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Swim::NEEDS,
            nodes: settings.sizes(&[2, 3, 5, 8]),
            safety: (secs(2), secs(20)),
            heal: secs(90),
            ..Swarm::default()
        }
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        // The last member crashes when all know each other. A probe finds it within three periods,
        // and a suspicion lasts five.
        let period = settings.duration("period");
        let helpers = if settings.is_given("helpers") { settings.integer("helpers") } else { 1 };
        (plan.workload, plan.nodes) = (SCENE_WORKLOAD, settings.sizes(&[helpers + 2])[0]);
        let what = FaultKind::Crash(NodeId(plan.nodes));
        plan.faults.faults = vec![Fault { at: ALL_STARTED + period * 3, what, lasts: None }];
        plan.safety = period * ensemble::scene_periods(plan.nodes);
    }
}

static PARAMETERS: &[Parameter] = parameters![
    /// Members (n); a hunt draws 2 to 8 if it is not set.
    integer("nodes", 5, 2..=1_024),
    /// Length of a protocol period (T'); a direct answer may take two fifths of it.
    duration("period", ms(500), ms(10)..=secs(60)),
    /// The number of members that ping a silent member on request (k).
    integer("helpers", 3, 0..=16),
    /// The order in which members are probed.
    word("order", &["round-robin", "random"]),
    /// Whether a silent member is suspected before it counts as failed.
    switch("suspicion", true),
    /// A suspect has alpha log10(n) periods to refute.
    integer("alpha", 5, 1..=100),
    /// With LHA-Suspicion, the timeout begins at beta times its minimum.
    integer("beta", 6, 1..=100),
    /// Independent confirmations that end the longer wait (K).
    integer("confirmations", 3, 0..=64),
    /// Largest value of the local health counter (S).
    integer("health", 8, 0..=64),
    /// A rumour is passed on lambda ceil(log10(n + 1)) times.
    integer("lambda", 4, 1..=100),
    /// Which parts of Lifeguard are on; drawn from the seed if it is not set.
    word("lifeguard", &["drawn", "all", "none", "probe", "suspicion", "buddy"]),
    /// How often a member compares its table with another's.
    duration("sync", secs(5), ms(100)..=secs(3_600)),
    /// Whether a refutation raises the incarnation.
    switch("incarnations", true),
    /// Whether a member reuses its incarnations after a restart.
    switch("forgetful", false),
    /// Loss rate of a message, for the cost formulas (1 - p).
    number("loss", 0.01, 0.0..=1.0),
];

const CARD: Card = Card {
    title: "SWIM",
    aliases: "lifeguard membership group-membership ping-req",
    notation: &["n3:suspect:i1 is a rumour about n3 in its incarnation 1, and n3:i1 says that it is \
             alive; ping-req n3 asks a helper to ping n3"],
    thumbnail: "ring 4 *3 3x1 3>0 3>2 0<1 2<1",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<Swim>(entry.name()).mending_data().examples(
            &["members", "say hello", "leave"],
            &["period=1s", "helpers=3", "lifeguard=all", "sync=30s"],
        )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "swim",
    family: Family::Failure,
    chapter: "9.2",
    question: "How can a group of any size find its failed members with two messages per member and period?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages, at any rate",
        "crashes and restarts; pauses; slow, full and failing disks",
        "partitions, one-way cuts, links that come and go: the halves find each other again",
        "clocks of any rate and wall clocks that jump",
    ],
    parameters: PARAMETERS,
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages per member and period", "2 sent, 2 received", "messages", |_| {
            MESSAGES_PER_PERIOD
        }),
        Cost::new("first detection", "1 / (1 - (1 - 1/(n-1))^(n-1)) -> e/(e-1)", "periods", |settings| {
            first_detection_periods(settings.integer("nodes"), 1)
        }),
        Cost::new("detection by each", "2n - 1", "periods", |settings| {
            detection_periods_max(settings.integer("nodes")) as f64
        }),
        Cost::new("false probe", "(1 - p^2) (1 - p^4)^k", "probability", |settings| {
            false_probe_probability(settings.number("loss"), small(settings, "helpers"))
        }),
    ],
    papers: &[
        "Das, Gupta, Motivala: SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol. DSN 2002",
        "Dadgar, Phillips, Currey: Lifeguard: Local Health Awareness for More Accurate Failure Detection. DSN-W 2018",
    ],
    figures: &[figure!("9.2 SWIM", "swim/scripts/figure_9_2")],
    weaknesses: WEAKNESSES,
    explorations: &[],
    experiments: &[
        detection::FIRST_DETECTION,
        detection::ROUND_ROBIN,
        detection::DISSEMINATION,
        loss::FALSE_POSITIVES,
        lifeguard::LIFEGUARD,
    ],
    must_exercise: &[
        "swim.suspected",
        "swim.said",
        "swim.refuted",
        "swim.failed",
        "swim.joined",
        "swim.left",
    ],
};

static PROPERTIES: &[Property] = properties![
    /// An incarnation stands for one announcement, even across restarts.
    new("one metadata an incarnation", "SWIM 2002, 4.2"),
    /// Every incarnation in a table was announced by its owner.
    new("incarnations are their owners'", "SWIM 2002, 4.2"),
    /// An entry of a table is replaced only by a claim that overrides it.
    new("knowledge never goes back", "SWIM 2002, 4.2"),
    /// A suspicion always ends: the suspect refutes, leaves or fails.
    new("suspects have a deadline", "SWIM 2002, 4.2"),
    /// The local health counter stays between 0 and S.
    new("local health within bounds", "Lifeguard 2018, IV-A"),
    /// No live member counts as failed if the only fault is the loss of a tenth of the messages.
    new("accuracy", "SWIM 2002, 4.2"),
    /// Once the faults are over, every live member knows exactly the live members and their
    /// metadata.
    new("liveness", "SWIM 2002, 3: strong completeness; Chandra and Toueg 1996: eventual accuracy"),
];

/// Makes lost messages the only fault, so that every reported failure is false.
fn only_loss(plan: &mut Plan, percent: u32) {
    plan.faults = Script::default();
    plan.network.delay = Delay::micros(200, 1_000);
    plan.network.loss = Odds::percent(percent);
    plan.safety = secs(30);
    plan.workload |= 1;
}

static WEAKNESSES: &[Weakness] = explained![
    /// A member whose disk was wiped reuses an old incarnation for different metadata.
    Weakness::need(
        "wiped-disk",
        "stable_storage",
        &["one metadata an incarnation", "incarnations are their owners'"]
    )
    .plan(|plan| {
        set_faults(plan, "at 2s wipe n2 for 0.5s");
        plan.tolerance.wipes_max = 1;
        plan.safety = secs(6);
    }),
    /// A refutation with the same incarnation has no effect, so a member that was suspected once is
    /// lost for ever.
    Weakness::known("no-incarnations", "SWIM 2002, 4.2", &["liveness", "accuracy"])
        .settings(&[("incarnations", "false")]),
    /// Without suspicion, a few lost messages in one period make a live member count as failed.
    Weakness::known("no-suspicion", "SWIM 2002, 4.2", &["accuracy"])
        .settings(&[("suspicion", "false"), ("helpers", "1")])
        .plan(|plan| only_loss(plan, 10)),
    /// If most messages are lost, a live member counts as failed despite helpers and refutations.
    Weakness::known(
        "unreachable-by-loss",
        "SWIM 2002, 3.1: the probability of a false detection grows with loss",
        &["accuracy"]
    )
    .plan(|plan| only_loss(plan, 70)),
    /// Incarnations are not written to disk, so a member reuses them after each restart.
    Weakness::planted(
        "forgetful-incarnation",
        &["one metadata an incarnation", "incarnations are their owners'"]
    )
    .settings(&[("forgetful", "true")]),
];
