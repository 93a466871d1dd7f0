//! The spectrum of consistency in the laboratory: the same clients, and a store for each level.

use synod_check::model::Model;
use synod_protocols::replication::shared_memory::{Command, Config, Key, Level, Replica, SOURCE, cost};
use synod_sim::{Plan, Standalone, Swarm};

use super::memory::{self, Demand, Memories, Scene};
use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;

pub(super) mod explore;

/// The catalogue entry.
pub struct Consistency;

impl Mechanism for Consistency {
    type Subject = EnsembleSubject<Memories>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let model = match settings.word("model").as_str() {
            "linearizable" => Some(Model::Linearizable),
            "sequential" => Some(Model::Sequential),
            "causal" => Some(Model::Causal),
            _ => None,
        };
        let demand = Demand { model, availability: false };
        let fast_writes = settings.switch("fast-writes");
        let config = |level| Config { level, fast_writes, ..Config::default() };
        let levels =
            if settings.word("level") == "all" { Level::ALL.to_vec() } else { vec![level(settings)] };
        EnsembleSubject::portable(memory::memories(plan, settings, &SCENE, config, &levels, demand))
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

/// The level that the settings name, or the strongest if there is one store of each.
fn level(settings: &Settings) -> Level {
    settings.config::<Replica>(0).1.level
}

const X: Key = Key(0);
const Y: Key = Key(1);
const Z: Key = Key(2);

/// Seven operations that every level answers in another way. The message of n1 about y overtakes
/// its message about x.
static SCENE: Scene = Scene {
    delay: ms(4),
    faults: "at 0.0195s slow n1 -> n2 x3 for 0.001s",
    steps: &[
        (ms(20), 1, Command::Write(X, 1)),
        (ms(21), 1, Command::Write(Y, 1)),
        // Not linearizable: x is written, and the old value is read.
        (ms(22), 2, Command::Read(X)),
        (ms(23), 2, Command::Write(Z, 1)),
        // Not sequential: n1 does not see z, and n2 will not see y, which n1 wrote before.
        (ms(24), 1, Command::Read(Z)),
        // Not causal: y is seen, and not x, which n1 wrote before.
        (ms(26), 2, Command::Read(Y)),
        (ms(27), 2, Command::Read(X)),
    ],
    length: ms(34),
    exchange_every: ms(60),
};

/// The link comes and goes: some messages are lost, and later ones arrive.
fn flapping(plan: &mut Plan) {
    memory::without_faults(plan);
    set_faults(plan, "at 0.02s flap 0.04s n1 | n2 for 1s");
}

const HERLIHY: &str = "Herlihy and Wing 1990";

const CARD: Card = Card {
    title: "Consistency models",
    aliases: "consistency-model consistency-models-spectrum linearizability strict-consistency \
             sequential-consistency causal-consistency eventual-consistency shared-memory",
    thumbnail: "time 3 0:1.2:x=1 0>1@3 0>2@3+8 1:7.2:1 2:7.2:0",
    script_sentences: memory::SCRIPT_SENTENCES,
    standalone: Some(|entry| {
        Standalone::of::<Replica>(entry.name())
            .preset(&[("exchange-every", "250ms")])
            .examples(&["write x=7", "read x"], &["level=causal", "fast-writes=true"])
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "consistency",
    family: Family::Replication,
    chapter: "7.1",
    question: "How much may copies differ, and what does it cost to keep them equal?",
    source: SOURCE,
    survives: &[
        "messages lost, repeated, late and out of order; partitions of any kind",
        "pauses of nodes, and clocks of any rate",
    ],
    parameters: parameters![
        /// Nodes; a hunt draws 2 to 4 if it is not set.
        integer("nodes", 2, 2..=9),
        /// The level of the store. With all, one store of each level runs side by side. A history
        /// for `synod check` is that of the first.
        word("level", &["all", "linearizable", "sequential", "causal", "eventual"]),
        /// A model that every history must satisfy, besides the one that its store promises.
        word("model", &["promised", "linearizable", "sequential", "causal"]),
        /// Whether the sequential store makes reads wait instead of writes.
        switch("fast-writes", false),
        memory::KEYS,
        memory::THINK,
    ],
    properties: properties![
        /// The linearizable store: one order of all operations, which respects real time.
        new("linearizability", HERLIHY),
        /// The sequential store: one order of all operations, which respects each client's own.
        new("sequential consistency", "Lamport 1979"),
        /// The causal store: each client sees writes after those that they depend on.
        new("causal consistency", "Ahamad et al. 1995"),
        /// The eventual store: when writes stop, copies become equal, and all reads agree.
        new("eventual consistency", "Vogels 2009"),
        /// When faults pause, every store answers its clients.
        new("liveness", HERLIHY),
    ],
    costs: &[
        Cost::new(
            "longest read",
            "linearizable 2d, others 0; sequential 2d with fast writes",
            "message delays",
            |settings| f64::from(cost::read_delays(level(settings), settings.switch("fast-writes"))),
        ),
        Cost::new(
            "longest write",
            "linearizable and sequential 2d, others 0",
            "message delays",
            |settings| f64::from(cost::write_delays(level(settings), settings.switch("fast-writes"))),
        ),
        Cost::new(
            "messages per write",
            "linearizable and sequential N, others N - 1",
            "messages",
            |settings| cost::write_messages(level(settings), settings.integer("nodes")) as f64,
        ),
    ],
    papers: &[
        "Lamport: How to Make a Multiprocessor Computer That Correctly Executes Multiprocess Programs. IEEE ToC C-28(9), 1979",
        "Herlihy, Wing: Linearizability: A Correctness Condition for Concurrent Objects. TOPLAS 12(3), 1990",
        "Attiya, Welch: Sequential Consistency versus Linearizability. TOCS 12(2), 1994",
        "Ahamad, Neiger, Burns, Kohli, Hutto: Causal Memory. Distributed Computing 9(1), 1995",
        "Vogels: Eventually Consistent. CACM 52(1), 2009",
    ],
    figures: &[
        figure!("7.1 Sequential, not linearizable", "shared_memory/scripts/stale_read"),
        figure!("7.1 Causal, not sequential", "shared_memory/scripts/two_orders"),
        figure!("7.1 Eventual, not causal", "shared_memory/scripts/effect_before_cause"),
        figure!("7.1 Causal, not eventual", "shared_memory/scripts/never_agree"),
    ],
    weaknesses: explained![
        /// Sequential is not linearizable: a write is complete, and a later read at another node
        /// returns the old value.
        Weakness::known("stale-read", "Attiya and Welch 1994", &["linearizability"])
            .settings(&[("level", "sequential"), ("model", "linearizable")])
            .space(memory::two_nodes)
            .plan(memory::without_faults),
        /// Causal is not sequential: two nodes see two writes in different orders.
        Weakness::known("two-orders", "Ahamad et al. 1995", &["sequential consistency"])
            .settings(&[("level", "causal"), ("model", "sequential"), ("keys", "1"), ("think", "10ms")])
            .space(memory::two_nodes)
            .plan(memory::without_faults),
        /// Eventual is not causal: a node sees a write, and not the earlier one that it depends on.
        Weakness::known("effect-before-cause", "Lloyd et al. 2011 (COPS)", &["causal consistency"])
            .settings(&[("level", "eventual"), ("model", "causal")])
            .space(memory::two_nodes)
            .plan(flapping),
    ],
    explorations: explore::EXPLORATIONS,
    must_exercise: &[
        "client.written",
        "client.read",
        "client.unavailable",
        "note.memory.delayed",
        "note.memory.resent",
        "store.sequential, not linearizable",
        "store.causal, not sequential",
    ],
    ..About::EMPTY
};
