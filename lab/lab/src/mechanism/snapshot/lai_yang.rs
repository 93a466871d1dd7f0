//! Lai and Yang's snapshots in the laboratory.

use synod_machine::{Machine as _, NodeId};
use synod_protocols::snapshot::WithColours;
use synod_protocols::snapshot::chandy_lamport::{Event, SnapshotId};
use synod_protocols::snapshot::lai_yang::{Body, LaiYang, Message, SOURCE, messages};
use synod_protocols::snapshot::transfers::{Account, Transfer, Transfers};
use synod_sim::{Plan, Standalone};

use super::ensemble::{Branch, Branches, Seen, Sent};
use super::explore::{CIRCLE, circle, two_snapshots};
use super::measure::runs;
use super::*;
use crate::mechanism::shorthand::*;

/// The catalogue entry.
pub struct LaiYangEntry;

/// The process that receives all reports.
const COLLECTOR: NodeId = NodeId(1);

impl Branch for WithColours {
    const JOINS_AND_DETECTS: bool = false;

    fn application(&self) -> &Transfers {
        LaiYang::application(self)
    }

    fn sent(message: &Message<Transfer, Account>) -> Sent<'_> {
        match &message.body {
            Body::Application { message, .. } => Sent::Money(message),
            Body::Announcement => Sent::Announcement,
            Body::Report(_) => Sent::Part(SnapshotId { collector: COLLECTOR, sequence: message.colour }),
        }
    }

    fn seen(event: &Self::Event) -> Seen<'_> {
        match event {
            Event::Recorded(id) => Seen::Recorded(*id),
            Event::Completed(state) => Seen::Completed(state),
            Event::Application(never) => match *never {},
        }
    }
}

impl Mechanism for LaiYangEntry {
    type Subject = EnsembleSubject<Branches<WithColours>>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Branches::of(plan, settings))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        space(WithColours::NEEDS, settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        super::stage(plan);
    }
}

const LY: &str = "Lai and Yang 1987";

static PARAMETERS: &[Parameter] = &[NODES, BALANCE, TRANSFERS, HANDED_ON, PACE, LOGGED, SNAPSHOTS];

const CARD: Card = Card {
    title: "Lai–Yang",
    notation: &["the colour counts the snapshots that the sender has recorded", super::MONEY],
    thumbnail: "time 3 0:2:S 0=3-12 0>1@3 1=5-12 1>2@7 2=9-12 2<1@1+9.5",
    standalone: Some(|entry| {
        Standalone::of::<WithColours>(entry.name()).examples(&["pay n2 10", "snapshot"], &[])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "lai-yang",
    family: Family::Snapshot,
    chapter: "3",
    question: "What is the global state, if messages overtake each other?",
    source: SOURCE,
    survives: &[
        "any order of messages, any delay and any pause",
        "several snapshots and several initiators at once",
        "messages that wait for their sender's disk",
    ],
    parameters: PARAMETERS,
    properties: &[
        consistent_cut(LY),
        channel_state(LY),
        CONSERVATION,
        Property::new("liveness", "Every snapshot is completed.", LY),
    ],
    costs: &[Cost::new("announcements and reports a snapshot", "2 (N - 1)", "messages", |settings| {
        messages(settings.integer("nodes")) as f64
    })],
    papers: &["Lai, Yang: On Distributed Snapshots. Information Processing Letters 25(3), 1987"],
    figures: &[figure!("3.1 The same snapshot without markers", "snapshot/lai_yang_scripts/figure")],
    weaknesses: explained![
        /// A report is lost, and the snapshot is never complete.
        Weakness::need("lost-message", "reliable", &["liveness"])
            .plan(|plan| set_faults(plan, "at 0s drop part n2 -> n1 x1")),
        /// A process crashes. It forgets its histories, its colour and its money, and the messages
        /// to it are lost.
        Weakness::known(
            "crash",
            "Lai and Yang 1987: processes do not fail",
            &["liveness", "conservation", "channel state", "consistent cut"]
        )
        .plan(|plan| set_faults(plan, "at 0.06s kill n2 for 0.1s")),
    ],
    explorations: explained![
        /// Processes pay each other in a circle while n1 takes a snapshot; messages overtake each
        /// other.
        Exploration::new("circle", CIRCLE, explorer!(|s| circle::<WithColours>(s.integer("nodes")))),
        /// Two snapshots and a payment that waits for the disk, where markers need FIFO channels.
        Exploration::new("two-snapshots", &[], explorer!(|_| two_snapshots::<WithColours>())),
    ],
    experiments: &[COST],
    must_exercise: &["snapshot.completed", "snapshot.messages caught in channels"],
};

/// The cost of the histories.
const COST: Experiment = Experiment {
    name: "lai-yang",
    sentence: "Messages per snapshot, and messages that are kept in histories for it, over channels that reorder.",
    parameters: PARAMETERS,
    runs: 1_000,
    rows: &[Row {
        settings: &[ANY],
        expected: &[
            exact("announcements a request", "the initiator writes to each of the others", others),
            // A process that learns of two snapshots at once reports once.
            Expected::of("reports a snapshot", others, Tolerance::AtMost, LY),
            Expected::is(
                "history entries a message",
                2.0,
                Tolerance::AtMost,
                "one at the sender, one at the receiver",
            ),
            Expected::is("runs with a violation", 0.0, Tolerance::Exact, LY),
        ],
    }],
    run: measure,
};

fn others(settings: &Settings) -> f64 {
    (settings.integer("nodes") - 1) as f64
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let runs = runs::<WithColours>(trial)?;
    let (entries, caught) = ("note.snapshot.history entries", "snapshot.messages caught in channels");
    Ok(vec![
        runs.ratio("announcements a request", "snapshot.announcements", "snapshot.asked"),
        runs.ratio("reports a snapshot", "snapshot.parts", "snapshot.completed"),
        runs.ratio("history entries a message", entries, "snapshot.transfers"),
        runs.ratio("history entries a snapshot", entries, "snapshot.completed"),
        runs.ratio("messages in channels a snapshot", caught, "snapshot.completed"),
        Measured::exact("runs with a violation", runs.violations as f64),
    ])
}
