//! CAP and PACELC: the trade-offs of a replicated store.
//!
//! # The problem
//!
//! A store has copies at several nodes, and the network between them fails now and then. Three
//! properties cannot hold together (Gilbert and Lynch, "Brewer's Conjecture and the Feasibility of
//! Consistent, Available, Partition-Tolerant Web Services", SIGACT News 2002):
//!
//! - *Consistency*: the copies behave as one. This is linearizability, and not the C of ACID.
//! - *Availability*: every request that a node receives is answered.
//! - *Partition tolerance*: both hold although messages between groups of nodes are lost.
//!
//! # The argument (theorem 1)
//!
//! Two nodes cannot reach each other. A client writes at one, which must answer although the other
//! never receives the write. Then a client reads at the other, which must answer, and has the old
//! value only. So one of the two answers has to be given up. The explorations `available` and
//! `consistent` are this argument, one for each choice.
//!
//! Partitions cannot be ruled out, so "CA" is not an option: a store on one node has no copies, and
//! one on several nodes gives up C or A during a partition.
//!
//! # Else: latency or consistency
//!
//! Partitions are rare, and the choice remains without them (Abadi, "Consistency Tradeoffs in
//! Modern Distributed Database System Design", IEEE Computer 2012): *if Partition then Availability
//! or Consistency, Else Latency or Consistency*. A node that answers without waiting for the others
//! is fast, but its copy may be stale. `synod lab measure pacelc` has the times.
//!
//! The two choices make four classes. The systems are Abadi's examples, with their defaults of
//! 2012:
//!
//! - PA/EL answers at once and always: Dynamo, Cassandra and Riak.
//! - PC/EC waits, and refuses if it must: VoltDB, Megastore and HBase. Spanner (Corbett et al.
//!   2012) also waits out the error of its clocks. etcd and Synod are in this class.
//! - PC/EL reads stale copies for speed, and refuses conflicting writes during a partition: PNUTS.
//!   PC means that a partition makes it no less consistent than it is otherwise.
//! - PA/EC is consistent until a partition, and then accepts conflicting writes: MongoDB.
//!
//! A class belongs to a configuration: Cassandra with majorities is PC/EC. `synod lab figure
//! pacelc` finds the classes of eight configurations from their answers.
//!
//! # What is run
//!
//! The stores of [`consistency`](super::consistency), with the same clients and under the same
//! partitions. The linearizable one gives up availability: on the side without its sequencer
//! clients are refused. The eventual one gives up consistency: all are answered, from copies that
//! differ.
//!
//! # Afterwards
//!
//! The linearizable store has nothing to repair, but refused writes may take effect late. The
//! eventual store makes its copies equal again, and loses one of two concurrent writes.
//! `synod lab measure cap-partition` counts them for each level. Other stores keep both for their
//! clients to merge: `synod lab run quorum --set versions=vectors`.
//!
//! # What is left out
//!
//! Stores that elect another sequencer on the larger side, as Raft does. They refuse on the smaller
//! side too.

use synod_check::model::Model;
use synod_protocols::replication::shared_memory::{Command, Config, Key, Level};
use synod_sim::{Plan, Standalone, Swarm};

use super::memory::{self, Demand, Memories, Scene};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod explore;
mod latency;
mod partition;

/// The catalogue entry.
pub struct Cap;

impl Mechanism for Cap {
    type Subject = EnsembleSubject<Memories>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let levels: &[Level] = match settings.word("gives-up").as_str() {
            "availability" => &[Level::Linearizable],
            "consistency" => &[Level::Eventual],
            _ => &[Level::Linearizable, Level::Eventual],
        };
        let availability = settings.switch("wants-both");
        let demand = Demand { model: availability.then_some(Model::Linearizable), availability };
        let config = |level| Config { level, ..Config::default() };
        EnsembleSubject::portable(memory::memories(plan, settings, &SCENE, config, levels, demand))
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Ok(subject.ensemble_mut().client_history())
    }

    fn space(&self, settings: &Settings) -> Swarm {
        memory::space(settings)
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        SCENE.stage(plan);
    }
}

const X: Key = Key(0);

/// Both sides of a partition write x and read it, and read it again when the copies are repaired.
static SCENE: Scene = Scene {
    delay: ms(1),
    faults: "at 0.02s partition n1 | n2 for 0.06s",
    steps: &[
        (ms(30), 1, Command::Write(X, 1)),
        (ms(32), 2, Command::Write(X, 2)),
        (ms(40), 1, Command::Read(X)),
        (ms(42), 2, Command::Read(X)),
        (ms(230), 1, Command::Read(X)),
        (ms(230), 2, Command::Read(X)),
    ],
    length: ms(240),
    exchange_every: ms(100),
};

const GILBERT: &str = "Gilbert and Lynch 2002";

/// The two nodes are partitioned for most of the run.
fn parted(plan: &mut Plan) {
    memory::without_faults(plan);
    set_faults(plan, "at 0.05s partition n1 | n2 for 1s");
    plan.safety = plan.safety.max(ms(1_000));
}

const CARD: Card = Card {
    title: "CAP and PACELC",
    aliases: "pacelc brewer cap-triangle partition-tolerance",
    thumbnail: "time 2 0>1@0 1<0@2.3 0x1@5+3 1x0@7+3 0:11:1 1:11:0",
    script_sentences: memory::SCRIPT_SENTENCES,
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::replication::shared_memory::Replica>(entry.name())
            .preset(&[("exchange-every", "250ms")])
            .examples(&["write x=7", "read x"], &["level=causal", "fast-writes=true"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "cap",
    family: Family::Replication,
    chapter: "13",
    question: "What does a store give up during a partition, and what does it give up without one?",
    source: include_str!("mod.rs"),
    survives: &["partitions of any kind: each store gives up one property, and keeps the other"],
    parameters: parameters![
        /// Nodes; a hunt draws 2 to 4 if it is not set.
        integer("nodes", 2, 2..=9),
        /// The property that the store gives up. With either, one store of each kind runs side by
        /// side.
        word("gives-up", &["either", "availability", "consistency"]),
        /// Whether every store must be both consistent and available.
        switch("wants-both", false),
        memory::KEYS,
        memory::THINK,
    ],
    properties: properties![
        /// C: the store that gives up availability behaves as if there were one copy.
        new("linearizability", GILBERT),
        /// A: the store that gives up consistency answers every request that a node receives.
        new("availability", GILBERT),
        /// After a partition, the copies of an available store become equal.
        new("eventual consistency", "Vogels 2009"),
        /// When faults pause, both stores answer their clients.
        new("liveness", GILBERT),
    ],
    papers: &[
        "Gilbert, Lynch: Brewer's Conjecture and the Feasibility of Consistent, Available, Partition-Tolerant Web Services. SIGACT News 33(2), 2002",
        "Abadi: Consistency Tradeoffs in Modern Distributed Database System Design. IEEE Computer 45(2), 2012",
        "Corbett et al.: Spanner: Google's Globally-Distributed Database. OSDI 2012",
        "Lipton, Sandberg: PRAM: A Scalable Shared Memory. Princeton CS-TR-180-88, 1988",
        "Attiya, Welch: Sequential Consistency versus Linearizability. TOCS 12(2), 1994",
    ],
    weaknesses: explained![
        /// A store that answers on both sides of a partition is not linearizable: one side reads a
        /// value that the other has overwritten.
        Weakness::known(
            "available-and-consistent",
            "Gilbert and Lynch 2002, theorem 1",
            &["linearizability"]
        )
        .settings(&[("gives-up", "consistency"), ("wants-both", "true")])
        .space(memory::two_nodes)
        .plan(parted),
        /// A store that keeps one order is not available: it refuses requests on the side without
        /// the sequencer.
        Weakness::known("consistent-and-available", "Gilbert and Lynch 2002, theorem 1", &["availability"])
            .settings(&[("gives-up", "availability"), ("wants-both", "true")])
            .space(memory::two_nodes)
            .plan(parted),
    ],
    figures: &[
        figure!("13 CAP: a partition refuses clients", "shared_memory/scripts/partition_refused"),
        figure!("13 CAP: a partition splits the copies", "shared_memory/scripts/partition_stale"),
        figure!("13 PACELC: the four classes", "pacelc/quorum/figure"),
        figure!("13 PACELC: the classes of the consistency levels", "pacelc/levels/figure"),
    ],
    explorations: explore::EXPLORATIONS,
    experiments: &[partition::PARTITION, latency::PACELC],
    must_exercise: &["client.written", "client.read", "client.unavailable", "fault.partition"],
    ..About::EMPTY
};
