//! The exchanges of Kerberos in the laboratory.

use synod_machine::Machine;
use synod_protocols::kerberos::exchanges::{Party, SOURCE, cost};
use synod_sim::{Plan, Standalone, Swarm, Tolerance};

use crate::entry::*;
use crate::mechanism::shorthand::*;

mod ensemble;
mod explore;
mod measure;

use ensemble::{FIRST_CLIENT, Parties, Workload};

/// The catalogue entry.
pub struct Exchanges;

impl Mechanism for Exchanges {
    type Subject = EnsembleSubject<Parties>;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &CARD;

    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject {
        let parties = Parties::new(settings, plan.nodes, Workload::Drawn(settings.duration("think")));
        EnsembleSubject::portable(if has_scene(plan) { parties.with_scene() } else { parties })
            .overlooking(overlooked(settings, &["secrecy"]))
    }

    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: Party::NEEDS,
            nodes: settings.sizes(&[5, 6, 7]),
            // There is only one centre, so a node that is lost cannot be replaced.
            tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
            without: vec!["wipe", "rot"],
            ..Swarm::default()
        }
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plan.leave_dead = 0;
    }

    fn stage(&self, plan: &mut Plan, settings: &Settings) {
        // With attacks, it is long enough to repeat the packets that the adversary drops.
        plan.safety = secs(2);
        if settings.weakness().is_none() && !ensemble::has_attacks(settings) {
            (plan.workload, plan.safety) = (SCENE_WORKLOAD, ensemble::SCENE_LENGTH);
        }
    }
}

/// The values of the parameter `attack`. From the third on, they name single attacks.
const ATTACKS: &[&str] = &[
    "all",
    "none",
    "damage",
    "lose",
    "hold-back",
    "repeat",
    "splice",
    "redirect",
    "substitute",
    "reflect",
    "impersonate",
];

const CARD: Card = Card {
    aliases: "kerberos-authentication kerberos-authentication-flow authentication kdc security \
             security-in-distributed-systems",
    notation: &[
        "p5 is the fifth node, Alice, and krbtgt is the ticket-granting service",
        "{x}k is x encrypted with k; K(p5) is the long-term key of p5, and S with four digits a \
             session key",
        "T5 is a ticket for p5, A5 an authenticator of p5, and t a timestamp",
        "as, tgs and ap are the exchanges with the authentication server, the ticket-granting \
             service and the application; every packet passes the adversary",
    ],
    cast: &["KDC", "Files (p2)", "Mail (p3)", "Spy", "Alice (p5)", "Bob (p6)", "Carol (p7)"],
    thumbnail: "time 3 1>0@0+1.6 0<1@1.9+1.6 1>0@4+1.6 0<1@5.9+1.6 1>2@8+1.6 2<1@9.9+1.6",
    standalone: Some(|entry| {
        Standalone::of::<Party>(entry.name()).examples(
            &["access n2", "destroy"],
            &["lifetime=60s", "skew=5s", "cache=durable", "password=wrong"],
        )
    }),
    ..Card::EMPTY
};

static ABOUT: About = About {
    name: "kerberos",
    family: Family::Kerberos,
    chapter: "12",
    question: "How can a client prove its identity when an adversary can read, repeat and forge packets?",
    source: SOURCE,
    survives: &[
        "an adversary on the wire that loses, delays, repeats, damages, splices, redirects, substitutes, reflects and impersonates",
        "lost, repeated and reordered messages, partitions, crashes",
        "clocks that are apart by less than the skew",
    ],
    parameters: PARAMETERS,
    properties: PROPERTIES,
    costs: &[
        Cost::new("first access, mutual", "2 AS + 2 TGS + 2 AP", "messages", |_| {
            cost::first_access(true) as f64
        }),
        Cost::new("next access, mutual", "2 AP", "messages", |_| cost::access(true) as f64),
    ],
    papers: &[
        "Neuman, Yu, Hartman, Raeburn: The Kerberos Network Authentication Service (V5). RFC 4120, 2005",
        "Dolev, Yao: On the Security of Public Key Protocols. IEEE Transactions on Information Theory 29(2), 1983",
        "Lowe: A Hierarchy of Authentication Specifications. 10th Computer Security Foundations Workshop, 1997",
    ],
    figures: &[figure!("12.1 The authentication flow", "kerberos/scripts/figure")],
    weaknesses: WEAKNESSES,
    explorations: explore::EXPLORATIONS,
    experiments: &[measure::MESSAGES, measure::VERDICTS],
    must_exercise: &[
        "client.authenticated",
        "kerberos.accepted",
        "kerberos.replays_refused",
        "note.kerberos.attack.repeat",
        "note.kerberos.attack.splice",
        "note.kerberos.attack.reflect",
        "note.kerberos.attack.redirect",
        "note.kerberos.attack.damage",
    ],
};

const PARAMETERS: &[Parameter] = parameters![
    /// A centre, two services, an adversary and clients; a hunt draws 1 to 3 clients if it is not
    /// set.
    integer("nodes", FIRST_CLIENT, FIRST_CLIENT..=32),
    /// How far clocks may be apart.
    duration("skew", secs(300), ms(100)..=secs(86_400)),
    /// How servers remember authenticators.
    word("cache", &["durable", "memory", "none"]),
    /// The attacks that the adversary uses.
    word("attack", ATTACKS),
    /// The percentage of packets that the adversary attacks.
    integer("attacks-percent", 20, 0..=100),
    /// The long-term key that the adversary knows from the start.
    word("known-key", &["none", "service", "password"]),
    /// How long the adversary holds a packet back.
    duration("hold-back", secs(2), ms(1)..=secs(86_400)),
    /// How long a client pauses between accesses, at most.
    duration("think", ms(500), ms(0)..=secs(60)),
    /// A run ends when the adversary learns a key, or goes on until it deceives somebody.
    word("stop-at", RULE_OR_HARM),
];

const PROPERTIES: &[Property] = properties![
    /// A service accepts a client only by an authenticator that this client made for it.
    new("agreement", "Lowe 1997, non-injective agreement; RFC 4120, section 1"),
    /// A service accepts an authenticator at most once.
    new("no replay", "Lowe 1997, injective agreement; RFC 4120, section 3.2.3"),
    /// A client accepts a service only if the service has accepted it.
    new("mutual agreement", "RFC 4120, section 3.2.4"),
    /// The adversary learns no key.
    new("secrecy", "RFC 4120, section 1; Dolev and Yao 1983"),
    /// An accepted authenticator is no older than the skew plus the error of the clocks.
    new("freshness", "RFC 4120, section 3.2.3"),
    /// When all nodes are up and connected, a client that keeps trying is accepted.
    new("liveness", "RFC 4120, section 1.6"),
];

const WEAKNESSES: &[Weakness] = explained![
    /// Services do not remember authenticators, so a recorded one is accepted a second time.
    Weakness::known("no-replay-cache", "RFC 4120, section 3.2.3", &["no replay"])
        .settings(&[("cache", "none"), ("attack", "repeat")]),
    /// With a service's key, the adversary decrypts tickets, learns session keys and impersonates
    /// any client.
    Weakness::known(
        "service-key-known",
        "RFC 4120, section 10",
        &["secrecy", "agreement", "mutual agreement"]
    )
    .settings(&[("known-key", "service")]),
    /// With a user's key, the adversary reads the session keys that are sent to the user.
    Weakness::known("password-known", "RFC 4120, section 10", &["secrecy", "agreement", "mutual agreement"])
        .settings(&[("known-key", "password")]),
    /// A service's clock goes back by more than the skew, so an authenticator that has left the
    /// replay cache is fresh again.
    Weakness::need("clock-set-back", "wall_clock", &["no replay", "freshness"])
        .settings(&[("attack", "repeat"), ("attacks-percent", "60"), ("skew", "1s"), ("think", "1s")])
        .plan(|plan| {
            plan.safety = secs(15);
            set_faults(plan, "at 8s jump n2 -4s\nat 8s jump n3 -4s");
        }),
    /// A user's clock is off by more than the skew, so every access fails with error 37.
    Weakness::need("clock-beyond-skew", "wall_clock", &["liveness"])
        .plan(|plan| set_faults(plan, "at 0.02s jump n5 +400s")),
    /// A service loses its disk, restarts as a new server, and accepts an authenticator again.
    Weakness::need("lost-replay-cache", "stable_storage", &["no replay"])
        .settings(&[("attack", "repeat"), ("attacks-percent", "60")])
        .space(|space| space.tolerance.wipes_max = 2)
        .plan(|plan| {
            plan.safety = secs(8);
            plan.tolerance.wipes_max = 2;
            set_faults(plan, "at 3s wipe n2 for 0.1s");
        }),
];
