//! NTP in the laboratory.

use synod_machine::Machine;
use synod_protocols::time_sync::ntp::{Ntp, SOURCE};
use synod_sim::{FaultKind, Plan, Standalone, Swarm};

use super::ensemble::Clocks;
use super::{INITIAL, calm};
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod measure;

/// The largest drift of a free-running clock (PHI), in parts per million.
const DRIFT_PPM: u32 = 15;

/// The catalogue entry.
pub struct NtpEntry;

#[doc(hidden)]
pub use NtpEntry as Entry;

impl Mechanism for NtpEntry {
    type Subject = EnsembleSubject<Clocks<Ntp>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        // A link that is slow from the start is an asymmetric path, not a fault.
        let is_path = |what: &FaultKind| matches!(what, FaultKind::Slow { .. });
        let has_only_paths =
            plan.faults.faults.iter().all(|f| f.at.is_zero() && f.lasts.is_none() && is_path(&f.what));
        let is_local = plan.network.delay.most() <= ms(1);
        let mut setup = config_in_full::<Ntp>(settings, plan.nodes, "");
        // The default leaves at least one client.
        setup.primaries = setup.primaries.min(setup.nodes.len() - 1);
        let mut clocks = Clocks::new(setup, settings.duration("initial"), plan.workload);
        clocks.judges_accuracy = has_only_paths && is_local;
        EnsembleSubject::portable(clocks)
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        let (least, most) = (settings.integer("min-poll"), settings.integer("max-poll"));
        if least > most {
            return Err(format!("expected max-poll to be at least min-poll ({least}), found {most}"));
        }
        at_most(settings, "primaries", nodes.saturating_sub(1), "one of the nodes is a client")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        super::space(Ntp::NEEDS, settings.sizes(&[3, 4, 6]), DRIFT_PPM)
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        super::limit_drift(plan, DRIFT_PPM);
        // A majority must also contain the midpoints of the intervals. Reference clocks at the edge
        // of their stated error could be right and still have no majority.
        plan.clock.wall_offset_max = plan.clock.wall_offset_max.min(plan.clock.wall_error / 5);
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        // Clients first ask each server eight times. A minute later they must be accurate.
        // The workload draws the errors of their clocks.
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, secs(90));
    }
}

static PARAMETERS: &[Parameter] = parameters![
    /// Nodes; a hunt draws 3 to 6 if it is not set.
    integer("nodes", 4, 2..=64),
    /// The number of nodes with a reference clock (stratum 1).
    integer("primaries", 2, 1..=63),
    /// The shortest poll interval is 2^min-poll s (MINPOLL).
    integer("min-poll", 0, 0..=17),
    /// The longest poll interval is 2^max-poll s (MAXPOLL).
    integer("max-poll", 4, 0..=17),
    /// Larger offsets are stepped (STEPT).
    duration("step-threshold", ms(128), ms(1)..=secs(900)),
    /// How long an offset above the step threshold must last (WATCH; the RFC has 900 s).
    duration("stepout", secs(15), secs(1)..=secs(3_600)),
    INITIAL,
    /// Whether a majority of the servers must agree.
    switch("selection", true),
    /// Whether a node ignores the servers that follow it.
    switch("loop-test", true),
];

const CARD: Card = Card {
    title: "NTP",
    aliases: "network-time-protocol ntp-internals marzullo",
    parts: &[("10.1", "offset-and-delay offset-and-delay-estimation"), ("10.2", "ntp-hierarchy stratum")],
    notation: &["T2-T1 is the server's clock at the receipt minus the client's at the request: the \
             client's offset plus the delay of the way there"],
    thumbnail: "time 2 1:.3:T1 1>0@1.6+2.2 0:5:T2 0:7.2:T3 0<1@8.3+2.2 1:11.8:T4",
    is_timed: true,
    standalone: Some(|entry| {
        Standalone::of::<Ntp>(entry.name()).examples(&["read"], &["primaries=1", "min-poll=4", "max-poll=6"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "ntp",
    family: Family::TimeSync,
    chapter: "10",
    question: "What time is it, and how wrong may that be?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered packets; paths that change",
        "crashes, restarts and pauses of servers and clients",
        "partitions: clocks run on with a bound that grows",
        "oscillators that drift by up to phi (15 ppm), and change their rate",
    ],
    parameters: PARAMETERS,
    properties: PROPERTIES,
    costs: &[
        Cost::new("messages per server and poll", "2", "messages", |_| 2.0),
        Cost::new("shortest poll interval", "2^min-poll", "s", |settings| {
            (1_u64 << settings.integer("min-poll")) as f64
        }),
    ],
    papers: &[
        "Mills, Martin, Burbank, Kasch: Network Time Protocol Version 4. RFC 5905, 2010",
        "Marzullo: Maintaining the Time in a Distributed System. PhD thesis, Stanford, 1984",
    ],
    figures: &[
        figure!("10.1 Offset and delay", "ntp/scripts/figure_10_1"),
        figure!("10.2 Hierarchy", "ntp/scripts/figure_10_2"),
    ],
    weaknesses: WEAKNESSES,
    explorations: &[],
    experiments: &[measure::EXCHANGE, measure::MARZULLO, measure::ACCURACY],
    must_exercise: &["time.followed", "time.stepped", "time.ran on", "note.ntp slews", "note.ntp samples"],
};

static PROPERTIES: &[Property] = properties![
    /// The true time lies within the error that a synchronized clock states.
    new("within its bound", "RFC 5905, 11.2; Marzullo 1984"),
    /// Between steps a clock does not go back.
    new("forward", "RFC 5905, 11.3"),
    /// A reference clock's server is stratum 1, others are 2 to 15, or 16 and unsynchronized.
    new("stratum", "RFC 5905, 7.3"),
    /// A node never follows a server that reports following this node.
    new("no loop", "RFC 5905, 11.1"),
    /// In a local network with symmetric delays, a clock is within 3 ms of true time one minute
    /// after it synchronized.
    new("accuracy", "RFC 5905, 4 and 8: errors are half the asymmetry of paths"),
    /// Once the faults are over, every clock follows a server if a reference clock is up.
    new("liveness", "RFC 5905, 9"),
];

static WEAKNESSES: &[Weakness] = explained![
    /// The way to the client takes longer than the way back; the clock is off by half the
    /// difference and cannot detect that.
    Weakness::known("asymmetric-path", "RFC 5905, 8", &["accuracy"])
        .settings(&[("nodes", "2"), ("primaries", "1")])
        .plan(|plan| calm(plan, "at 0s slow n1 -> n2 x50")),
    /// Two of three reference clocks are wrong by the same amount: a majority agrees on a wrong
    /// time.
    Weakness::need("falsetickers-in-majority", "wall_clock", &["within its bound"])
        .settings(&[("nodes", "4"), ("primaries", "3")])
        .plan(|plan| calm(plan, "at 5s jump n1 +3s\nat 5s jump n2 +3s")),
    /// Oscillators drift by more than phi; while servers are out of reach the stated error grows
    /// more slowly than the true one.
    Weakness::need("drifting-oscillator", "bounded_drift", &["within its bound"])
        .settings(&[("nodes", "4"), ("primaries", "2"), ("initial", "0s")])
        .plan(|plan| {
            calm(plan, "at 60s partition n1 n2 | n3 | n4 for 60s");
            plan.clock.drift_ppm_max = 2_000;
        }),
    /// One of three reference clocks is wrong, and it happens to be the nearest; without a
    /// selection the client follows it.
    Weakness::planted("one-falseticker-without-selection", &["within its bound"])
        .settings(&[("nodes", "4"), ("primaries", "3"), ("selection", "false")])
        .plan(|plan| {
            calm(plan, "at 5s jump n1 +3s");
            plan.break_assumptions = true;
        }),
    /// The reference clock is gone, and two clocks follow each other.
    Weakness::planted("followers-of-followers", &["no loop"])
        .settings(&[("nodes", "4"), ("primaries", "1"), ("loop-test", "false")])
        .plan(|plan| calm(plan, "at 40s crash n1")),
];
