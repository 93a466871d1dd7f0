//! Epidemic protocols in the laboratory: rumor mongering with anti-entropy.

use synod_machine::Machine;
use synod_protocols::gossip::epidemic::SOURCE;
use synod_protocols::gossip::rumor::residue_of_push;
use synod_sim::{Plan, Standalone, Swarm};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod ensemble;
mod machine;
mod measure;
mod released;
pub mod rounds;

use ensemble::Sites;
use machine::Site;
use measure::{DIRECTION, INTEREST, REMOVAL};

/// The catalogue entry.
pub struct RumorMechanism;

#[allow(deprecated)]
pub use released::Rumor;

impl Mechanism for RumorMechanism {
    type Subject = EnsembleSubject<Sites>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> EnsembleSubject<Sites> {
        EnsembleSubject::portable(Sites::new(plan, settings))
    }

    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        at_most(settings, "retention-sites", nodes, "the number of sites")
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Site::NEEDS,
            nodes: settings.sizes(&[2, 3, 5, 8]),
            safety: (secs(1), secs(4)),
            heal: secs(60),
            // Death certificates expire by the wall clock, which can drift, but must not jump by
            // hours.
            without: vec!["jump", "wipe", "rot"],
            ..Swarm::default()
        }
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        (plan.workload, plan.safety) = (SCENE_WORKLOAD, ensemble::scene_length(plan.nodes));
    }
}

const HOURS: u64 = 3_600;

const CARD: Card = Card {
    title: "Rumors and anti-entropy",
    aliases: "gossip anti-entropy epidemic epidemic-information-dissemination rumour rumor-mongering \
             rumour-mongering push-gossip merkle-tree sir",
    notation: &["4=502 is the value 502 of the key 4; heard says whether the receiver needed or knew it"],
    thumbnail: "ring 8 *6 *0 *1 *4 *3 6>0 6>4 0>1 4>3",
    standalone: Some(|entry| {
        Standalone::of::<synod_protocols::gossip::epidemic::keyed::Site>(entry.name())
            .mending_data()
            .preset(&[("rumor-cycle", "200ms"), ("anti-entropy-cycle", "1s")])
            .examples(
                &["put colour blue", "get colour", "delete colour"],
                &["direction=push", "k=3", "rumor-cycle=100ms", "anti-entropy-cycle=1s", "comparison=merkle"],
            )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "rumor",
    family: Family::Gossip,
    chapter: "14",
    question: "How does an update reach every site, if no site knows which others have it?",
    source: SOURCE,
    survives: &[
        "lost, late, repeated and reordered messages",
        "partitions, and sites that were down",
        "crashes of any number of sites, and power loss",
    ],
    parameters: parameters![
        /// Sites; a hunt draws 2 to 8 if it is not set.
        integer("nodes", 5, 2..=1_024),
        /// Whether writes spread as rumors.
        switch("rumor", true),
        /// The counter's limit, or the coin's sides.
        integer("k", 2, 1..=1_000),
        DIRECTION,
        INTEREST,
        REMOVAL,
        /// Time between two contacts of a site with rumors.
        duration("rumor-cycle", ms(10), micros(100)..=secs(60)),
        /// The direction of an exchange; with `none`, there are only rumors.
        word("anti-entropy", &["push-pull", "push", "pull", "none"]),
        /// How an exchange finds the differences.
        word("comparison", &["merkle", "digest", "full"]),
        /// Time between two exchanges that a site starts.
        duration("anti-entropy-cycle", ms(100), ms(1)..=secs(3_600)),
        /// Whether an update that an exchange finds becomes a rumor again.
        switch("redistribute", true),
        /// How long a death certificate spreads.
        duration("active", secs(24 * HOURS), ms(10)..=secs(24 * HOURS * 365)),
        /// How long it then stays dormant at its retention sites.
        duration("dormant", secs(240 * HOURS), ms(0)..=secs(24 * HOURS * 3_650)),
        /// The number of sites at which it stays dormant.
        integer("retention-sites", 2, 0..=64),
        /// The longest time between two requests of clients.
        duration("think", ms(20), micros(10)..=secs(10)),
        /// One in this many requests is a deletion; 0 stands for none.
        integer("delete-one-in", 4, 0..=1_000),
    ],
    properties: properties![
        /// When writes stop, all sites eventually have the same data.
        new("liveness", "Demers et al. 1987, section 1.5"),
        /// A site keeps a version that it acknowledged, or a later one.
        new("durability", "Demers et al. 1987, section 1.1"),
        /// A site that has seen a version or a deletion of a key does not go back to an older one.
        new("no resurrection", "Demers et al. 1987, section 2"),
        /// No two updates have the same stamp.
        new("unique stamps", "Demers et al. 1987, section 1.1"),
    ],
    costs: &[Cost::new(
        "residue of push with feedback and coin",
        "s = e^(-(k+1)(1-s))",
        "of the sites",
        |settings| residue_of_push(small(settings, "k")),
    )],
    papers: &[
        "Demers et al.: Epidemic Algorithms for Replicated Database Maintenance. PODC 1987",
        "Pittel: On Spreading a Rumor. SIAM Journal on Applied Mathematics 47(1), 1987",
        "DeCandia et al.: Dynamo: Amazon's Highly Available Key-value Store. SOSP 2007, section 4.7",
    ],
    figures: &[
        figure!("14 Susceptible, infected, removed", "gossip/scripts/rumor"),
        figure!("14 A death certificate and a site that was away", "gossip/scripts/death"),
    ],
    weaknesses: explained![
        /// All sites lose interest before the rumor has reached every site. Without anti-entropy, a
        /// residue stays for ever.
        Weakness::known("rumors-alone", "Demers et al. 1987, section 1.4", &["liveness"])
            .settings(&[("anti-entropy", "none"), ("k", "1")]),
        /// A death certificate is dropped everywhere before the last site has learned of the
        /// deletion, and that site brings the key back.
        Weakness::known("short-certificates", "Demers et al. 1987, section 2", &["no resurrection"])
            .settings(&[("active", "0.05s"), ("dormant", "0s")]),
        /// A site acknowledges a write and loses its disk before it has sent the write to another
        /// site.
        Weakness::need("wiped-disk", "stable_storage", &["durability", "unique stamps"])
            // Sites are slow to spread updates, so that some updates are only at one site.
            .settings(&[("rumor-cycle", "2s"), ("anti-entropy-cycle", "5s")])
            .plan(|plan| {
                plan.tolerance.wipes_max = 1;
                set_faults(plan, "at 0.5s wipe n1 for 0.2s");
            }),
    ],
    experiments: &[measure::RUMOR, measure::ANTI_ENTROPY],
    must_exercise: &[
        "client.writes",
        "client.deletes",
        "gossip.news",
        "gossip.found by comparison",
        "note.gossip.rumors",
    ],
    ..About::EMPTY
};
