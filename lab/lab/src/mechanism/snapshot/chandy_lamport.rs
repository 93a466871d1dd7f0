//! Chandy and Lamport's snapshots in the laboratory, with termination detection.

use synod_machine::Machine as _;
use synod_protocols::snapshot::WithMarkers;
use synod_protocols::snapshot::chandy_lamport::{Event, Message, Messages, SOURCE, messages};
use synod_protocols::snapshot::stable_property::Event as Detection;
use synod_protocols::snapshot::transfers::{Account, Transfer, Transfers};
use synod_sim::{Delay, Plan, Standalone};

use super::ensemble::{Branch, Branches, Seen, Sent};
use super::explore::{CIRCLE, circle, two_snapshots};
use super::measure::runs;
use super::*;
use crate::mechanism::shorthand::*;

/// The catalogue entry.
pub struct ChandyLamport;

impl Branch for WithMarkers {
    const JOINS_AND_DETECTS: bool = true;

    fn application(&self) -> &Transfers {
        self.snapshots().application()
    }

    fn sent(message: &Message<Transfer, Account>) -> Sent<'_> {
        match message {
            Message::Application(transfer) => Sent::Money(transfer),
            Message::Marker(id) => Sent::Marker(*id),
            Message::Part { id, .. } => Sent::Part(*id),
        }
    }

    fn seen(event: &Self::Event) -> Seen<'_> {
        match event {
            Detection::Detected(id) => Seen::Detected(*id),
            Detection::Snapshot(Event::Recorded(id)) => Seen::Recorded(*id),
            Detection::Snapshot(Event::Completed(state)) => Seen::Completed(state),
            Detection::Snapshot(Event::Application(never)) => match *never {},
        }
    }
}

impl Mechanism for ChandyLamport {
    type Subject = EnsembleSubject<Branches<WithMarkers>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> EnsembleSubject<Branches<WithMarkers>> {
        EnsembleSubject::portable(Branches::of(plan, settings))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space(WithMarkers::NEEDS, settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        super::stage(plan);
    }
}

const RULES: &str = "Chandy and Lamport 1985, section 3.2";

parameters! {
    /// The interval at which n1 takes a snapshot to check for termination.
    const PERIOD = duration("period", ms(50), ms(1)..=secs(3_600));
    /// Whether all processes are connected, or the channels form a directed ring.
    const CHANNELS = word("channels", &["complete", "ring"]);
}

const PARAMETERS: &[Parameter] =
    &[NODES, BALANCE, TRANSFERS, HANDED_ON, PACE, LOGGED, SNAPSHOTS, PERIOD, CHANNELS];

const CARD: Card = Card {
    title: "Chandy–Lamport",
    aliases: "snapshot distributed-snapshot global-snapshot chandy-lamport-snapshot global-state \
             consistent-cut global-state-and-consistent-cuts",
    notation: &["n1/2 is the second snapshot of n1", super::MONEY],
    thumbnail: "time 3 0:.5:S 0>1@1.3 1:4:S 1>2@4.8 2:7.6:S 2<1@.5+8.5 2>1@8.4+2.6",
    standalone: Some(|entry| {
        Standalone::of::<WithMarkers>(entry.name())
            .examples(&["pay n2 10", "snapshot"], &["channels=ring", "period=5s"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "chandy-lamport",
    family: Family::Snapshot,
    chapter: "3",
    question: "What is the global state, if no process can see all of it at once?",
    source: SOURCE,
    survives: &[
        "any delay and any pause",
        "several snapshots and several initiators at once",
        "messages that wait for their sender's disk",
    ],
    parameters: PARAMETERS,
    properties: &[
        consistent_cut("Chandy and Lamport 1985, theorem 1"),
        channel_state(RULES),
        CONSERVATION,
        Property::new(
            "one marker a channel",
            "A snapshot sends one marker over each directed channel.",
            RULES,
        ),
        Property::new(
            "termination",
            "If termination is detected, no process is active and no message is in flight.",
            "Chandy and Lamport 1985, section 5",
        ),
        Property::new(
            "liveness",
            "Every snapshot is completed, and termination is eventually detected.",
            "Chandy and Lamport 1985, sections 3.3 and 5",
        ),
    ],
    costs: &[
        Cost::new("markers a snapshot", "N (N - 1), one a directed channel", "messages", |settings| {
            cost(settings).markers as f64
        }),
        Cost::new("parts to the collector", "N - 1", "messages", |settings| cost(settings).parts as f64),
    ],
    papers: &[
        "Chandy, Lamport: Distributed Snapshots: Determining Global States of Distributed Systems. ACM TOCS 3(1), 1985",
    ],
    figures: &[figure!("3.1 The snapshot algorithm", "snapshot/scripts/figure")],
    weaknesses: explained![
        /// A marker is overtaken by money that was sent after it, or overtakes money that was sent
        /// before.
        Weakness::need("no-fifo", "fifo", &["consistent cut", "channel state", "conservation"]).plan(
            |plan| {
                plan.network.fifo = false;
                set_delay(plan, Delay::micros(100, 30_000));
            }
        ),
        /// Money is lost, or a marker is lost and its receiver waits for ever.
        Weakness::need("lost-message", "reliable", &["channel state", "conservation", "liveness"])
            .plan(|plan| set_faults(plan, "at 0.04s drop * n1 -> n2 x2")),
        /// A process crashes. It forgets its part of the snapshot or its money, and the transfers
        /// to it are lost.
        Weakness::known(
            "crash",
            "Chandy and Lamport 1985, section 2: processes do not fail",
            &["liveness", "conservation", "channel state", "consistent cut", "termination"]
        )
        .plan(|plan| set_faults(plan, "at 0.06s kill n2 for 0.1s")),
    ],
    explorations: explained![
        /// Processes pay each other in a circle while n1 takes a snapshot.
        Exploration::new("circle", CIRCLE, explorer!(|s| circle::<WithMarkers>(s.integer("nodes")))),
        /// Two processes each take a snapshot, and one of the payments waits for its sender's disk.
        Exploration::new("two-snapshots", &[], explorer!(|_| two_snapshots::<WithMarkers>())),
        /// The same, but messages overtake each other. Money is counted twice, or not at all.
        Exploration::new("no-fifo", &[], explorer!(|_| two_snapshots::<WithMarkers>().unordered()))
            .violates("conservation"),
    ],
    experiments: &[Experiment {
        name: "chandy-lamport",
        sentence: "Markers and parts per snapshot, and runs in which a snapshot is not consistent or loses money.",
        parameters: PARAMETERS,
        runs: 1_000,
        rows: &[row(
            &[ANY],
            &[
                exact("markers a snapshot", RULES, |settings| cost(settings).markers as f64),
                exact("parts a snapshot", RULES, |settings| cost(settings).parts as f64),
                exact("runs with a violation", "Chandy and Lamport 1985, theorem 1", |_| 0.0),
            ],
        )],
        run: measure,
    }],
    must_exercise: &["snapshot.completed", "snapshot.messages caught in channels", "termination.detected"],
};

fn cost(settings: &Settings) -> Messages {
    let nodes = settings.integer("nodes");
    messages(nodes, if settings.word("channels") == "ring" { nodes } else { nodes * (nodes - 1) })
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let runs = runs::<WithMarkers>(trial)?;
    Ok(vec![
        runs.ratio("markers a snapshot", "snapshot.markers", "snapshot.completed"),
        runs.ratio("parts a snapshot", "snapshot.parts", "snapshot.completed"),
        Measured::exact("snapshots", runs.count("snapshot.completed") as f64),
        Measured::exact("runs with a violation", runs.violations as f64),
    ])
}
