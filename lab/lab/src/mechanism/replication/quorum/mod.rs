//! Quorum replication in the laboratory: linearizable registers, and version vectors with siblings.

use std::time::Duration;

use synod_machine::Machine;
use synod_protocols::replication::quorum::keyed::Quorum as Node;
use synod_protocols::replication::quorum::{SOURCE, cost};
use synod_sim::{Delay, DiskShape, Fault, FaultKind, NetworkShape, Plan, Standalone, Swarm, Tolerance};

use crate::client_history::ClientHistory;
use crate::entry::*;
use crate::mechanism::shorthand::*;

mod delays;
mod ensemble;
mod explore;
mod machine;
mod measure;
mod released;

use ensemble::Replicas;

/// The catalogue entry.
pub struct QuorumMechanism;

#[allow(deprecated)]
pub use released::Quorum;

impl Mechanism for QuorumMechanism {
    type Subject = EnsembleSubject<Replicas>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        EnsembleSubject::portable(Replicas::of(plan, settings, sizes(settings, plan.nodes)))
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        let [copies, read, write] = wanted_sizes(settings, nodes);
        if copies > nodes {
            return Err(format!(
                "expected at most one copy for each of the {nodes} nodes, found copies={copies}"
            ));
        }
        match [("read", read), ("write", write)].into_iter().find(|(_, size)| *size > copies) {
            Some((name, size)) => Err(format!(
                "expected a quorum of at most the {copies} copies, found {name}={size}; set copies too"
            )),
            None => Ok(()),
        }
    }

    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        subject.ensemble_mut().client_history()
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: <Node>::NEEDS,
            nodes: settings.sizes(&[3, 5]),
            safety: (secs(1), secs(8)),
            tolerance: Tolerance::default(),
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, settings: &Settings) {
        let [copies, read, write] = sizes(settings, plan.nodes);
        plan.leave_dead = plan.leave_dead.min(copies - read.max(write));
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = ms(60);
    }
}

/// N, R and W as they are set. The default N is limited by the nodes, and the default quorums are
/// majorities of N.
fn wanted_sizes(settings: &Settings, nodes: u64) -> [u64; 3] {
    let or = |name, usual| if settings.is_given(name) { settings.integer(name) } else { usual };
    let copies = or("copies", settings.integer("copies").min(nodes));
    [copies, or("read", copies / 2 + 1), or("write", copies / 2 + 1)]
}

/// N, R and W, limited to valid ones for callers that have not checked the settings.
fn sizes(settings: &Settings, nodes: u64) -> [u64; 3] {
    let wanted = wanted_sizes(settings, nodes);
    wanted.map(|size| size.min(wanted[0]).min(nodes))
}

/// A short run without faults, whose messages take very different times. So some copies get a write
/// much later than others.
fn uneven_delays(plan: &mut Plan) {
    plan.faults.faults.clear();
    plan.network = NetworkShape::default();
    plan.network.fifo = false;
    set_delay(plan, Delay::Pareto { least: micros(200), shape: 0.7, most: ms(15) });
    (plan.client, plan.disk) = (Delay::Constant(micros(50)), DiskShape::default());
    (plan.safety, plan.heal) = (ms(60), Duration::ZERO);
}

/// A short run in which the writes of n1 reach only its own copy. All messages take equally long,
/// so a command that is left out changes little else.
fn stalled_write(plan: &mut Plan) {
    uneven_delays(plan);
    set_delay(plan, Delay::Constant(ms(1)));
    set_faults(plan, "at 0s drop store n1 -> n2 x9\nat 0s drop store n1 -> n3 x9");
}

/// Three nodes lose their disks, one after the other, and return with the same ids.
fn forget(plan: &mut Plan) {
    plan.tolerance.wipes_max = plan.nodes;
    let wipe = |(at, node)| {
        let what = FaultKind::Wipe(synod_machine::NodeId(node));
        Fault { at: ms(at), what, lasts: Some(ms(5)) }
    };
    plan.faults.faults = [(40, 1), (50, 2), (60, 3)].map(wipe).into();
    plan.network = NetworkShape::default();
}

const CARD: Card = Card {
    title: "Quorums",
    aliases: "quorum-replication quorum-based-replication sloppy-quorum read-repair abd dynamo",
    thumbnail: "ring 5 *0 *1 *2 0>1 0>2 2<3 4<3",
    standalone: Some(|entry| {
        Standalone::of::<Node>(entry.name())
            .preset(&[("again-after", "250ms"), ("give-up-after", "3s"), ("offer-every", "1s")])
            .examples(
                &["put colour blue", "get colour", "put colour red after=n1:1,n2:1"],
                &["copies=3", "read=2", "write=2", "versions=tags", "read-repair=true", "sloppy=true"],
            )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "quorum",
    family: Family::Replication,
    chapter: "7.3",
    question: "How many copies must a read reach to see the latest write?",
    source: SOURCE,
    survives: &[
        "messages lost, repeated, late and out of order; partitions of any kind",
        "crashes and power losses of any nodes at any time; progress needs max(R, W) of a key's nodes",
        "clocks of any rate",
    ],
    parameters: parameters![
        /// Nodes; a hunt draws 3 or 5 if it is not set, and never fewer than the copies.
        integer("nodes", 3, 1..=64),
        /// Copies of each key (N).
        integer("copies", 3, 1..=64),
        /// Copies that a read waits for (R); a majority if it is not set.
        integer("read", 2, 1..=64),
        /// Copies that a write waits for (W); a majority if it is not set.
        integer("write", 2, 1..=64),
        /// tags makes keys registers, vectors keeps siblings, and with any the seed decides.
        word("versions", &["any", "tags", "vectors"]),
        /// Whether a read of a register writes its value back before it answers (ABD).
        switch("write-back", true),
        /// Whether a read repairs the outdated copies that it finds.
        switch("read-repair", true),
        /// Keys that clients read and write.
        integer("keys", 3, 1..=1_000),
        /// How long a client pauses between requests, at most.
        duration("think", ms(30), ms(0)..=secs(10)),
        /// Whether other nodes stand in for silent ones and keep hints for them (Dynamo).
        switch("sloppy", false),
    ],
    properties: properties![
        /// With tags each key is a register: every operation takes effect at one instant between
        /// its invocation and its return.
        new("linearizability", "Attiya, Bar-Noy, Dolev 1995, section 4; Herlihy and Wing 1990"),
        /// With vectors a read includes every write that was complete when it began.
        new("no stale read", "Gifford 1979, section 2: R + W > N"),
        /// With vectors, reads return a complete write until a client that has seen it replaces it.
        new("no lost write", "Preguiça et al. 2010; DeCandia et al. 2007, section 4.4"),
        /// When faults pause, requests are answered, hints are handed over and copies converge.
        new("liveness", "DeCandia et al. 2007, sections 4.6 and 5"),
    ],
    costs: &[
        Cost::new("messages per read of a register", "2N", "messages", |settings| {
            cost::read_messages(settings.integer("copies")) as f64
        }),
        Cost::new("messages per write of a register", "4N", "messages", |settings| {
            cost::write_messages(settings.integer("copies")) as f64
        }),
        Cost::new("messages per write with vectors", "2 (N - 1)", "messages", |settings| {
            cost::put_messages(settings.integer("copies")) as f64
        }),
        Cost::new("chance that quorums drawn at random meet", "1 - C(N - W, R) / C(N, R)", "", |settings| {
            let [copies, read, write] = sizes(settings, u64::MAX);
            cost::within_versions(copies, read, write, 1)
        }),
    ],
    papers: &[
        "Gifford: Weighted Voting for Replicated Data. SOSP 1979",
        "Attiya, Bar-Noy, Dolev: Sharing Memory Robustly in Message-Passing Systems. JACM 42(1), 1995",
        "Lynch, Shvartsman: Robust Emulation of Shared Memory Using Dynamic Quorum-Acknowledged Broadcasts. FTCS 1997",
        "DeCandia et al.: Dynamo. SOSP 2007",
        "Bailis, Venkataraman, Franklin, Hellerstein, Stoica: Probabilistically Bounded Staleness. VLDB 2012",
    ],
    figures: &[figure!("7.3 Five copies, W = 3, R = 3", "quorum/scripts/figure_7_3")],
    weaknesses: explained![
        /// W + R = N: a read reaches exactly the copies that the last write did not reach.
        Weakness::known(
            "quorums-that-miss",
            "Gifford 1979, section 2",
            &["linearizability", "no stale read"]
        )
        .settings(&[("read", "1"), ("write", "2"), ("keys", "1"), ("think", "5ms")])
        .space(|space| space.nodes = vec![3])
        .plan(uneven_delays),
        /// A read sees a write that is under way, and a later read returns the older value.
        Weakness::known("no-write-back", "Attiya, Bar-Noy, Dolev 1995, section 4", &["linearizability"])
            .settings(&[
                ("write-back", "false"),
                ("versions", "tags"),
                ("read-repair", "false"),
                ("keys", "1"),
                ("think", "5ms"),
            ])
            .space(|space| space.nodes = vec![3])
            .plan(stalled_write),
        /// Nodes that stand in on one side of a partition take a write, and a read on the other
        /// side does not see it.
        Weakness::known(
            "sloppy-quorum",
            "DeCandia et al. 2007, section 4.6",
            &["linearizability", "no stale read"]
        )
        .settings(&[("sloppy", "true")])
        .space(|space| space.nodes = vec![5])
        .plan(|plan| {
            set_faults(
                plan,
                "at 0.4s partition n1 n2 | n3 n4 n5 for 0.5s\nat 1.1s partition n1 n4 | n2 n3 n5 for 0.6s",
            );
        }),
        /// A node loses its disk and comes back under its name. Its copies are missing from the
        /// quorums that counted them, and it uses its version numbers again.
        Weakness::need(
            "forgotten-copies",
            "stable_storage",
            &["linearizability", "no stale read", "no lost write"]
        )
        .plan(forget),
    ],
    experiments: &[measure::STALENESS, measure::WARS],
    explorations: explore::EXPLORATIONS,
    must_exercise: &[
        "client.written",
        "client.read",
        "note.quorum.written_back",
        "note.quorum.repaired",
        "quorum.siblings",
    ],
};
