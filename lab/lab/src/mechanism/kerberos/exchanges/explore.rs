//! One access to a service, with every choice of an adversary, for the model checker.

use synod_machine::{Describe, NodeId};
use synod_protocols::kerberos::exchanges::{Command, Party, Principal, invariants};
use synod_sim::explore::{Budgets, Observation, SmallWorld};

use crate::entry::*;
use crate::mechanism::shorthand::*;

parameters! {
    /// The attack that the adversary may use.
    const ATTACK = word("attack", super::ATTACKS.split_at(2).1);
}

/// The worlds.
pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// One access, with an adversary that may apply one attack to every packet. Attacks that repeat
    /// packets have very many states: limit them with --states-max.
    Exploration::new("adversary", &[ATTACK], explorer!(|settings| world(settings, ""))),
    /// One access, and an adversary that has the service's key and impersonates it.
    Exploration::new(
        "known-key",
        &[],
        explorer!(|settings| world(settings, "attack=impersonate known-key=service"))
    )
    .violates("secrecy"),
    /// One access, and an adversary that may repeat every packet, while services have no replay
    /// cache.
    Exploration::new(
        "no-replay-cache",
        &[],
        explorer!(|settings| world(settings, "attack=repeat cache=none"))
    )
    .violates("no replay"),
];

const ADVERSARY: NodeId = NodeId(3);
const CLIENT: NodeId = NodeId(4);
/// The bound on the number of packets. An access without attacks takes six.
const PACKETS_MAX: usize = 8;

/// The authenticators made and accepted, and the first violation.
#[derive(Clone, Debug, Default, Hash)]
struct Seen {
    history: invariants::History,
    broken: Option<invariants::Broken>,
}

/// A world with one access. n1 is the centre, and n2 the service.
fn world(settings: &Settings, options: &str) -> SmallWorld<Party, Seen> {
    let options = format!("adversary={ADVERSARY} clients={CLIENT} attempts=2 {options}");
    let realm = config_in_full::<Party>(settings, CLIENT.0, &options);
    let observe = |seen: &mut Seen, observation: Observation<'_, Party>| {
        let broken = match observation {
            Observation::Event { event, .. } => seen.history.observe(event).err(),
            Observation::Reply { reply, .. } => seen.history.answered(CLIENT.into(), reply).err(),
            _ => None,
        };
        seen.broken = seen.broken.take().or(broken);
    };
    let boot = move |node| Party::boot(&realm, node);
    let world = SmallWorld::with_history(4, boot, Seen::default(), observe)
        .with_description()
        .command(CLIENT, Command::Access { service: Principal(2), mutual: true })
        .budgets(Budgets::NONE)
        .fifo()
        .synchronous_disk()
        .within(|view| match view.machine(ADVERSARY) {
            Some(Party::Adversary(adversary)) => adversary.recorded() < PACKETS_MAX,
            _ => true,
        })
        .sometimes("the client is accepted", |view| view.history().history.accepted() > 0);
    ["agreement", "no replay", "mutual agreement", "secrecy"].into_iter().fold(world, |world, property| {
        world.always(property, move |view| match &view.history().broken {
            Some((broken, sentence)) if *broken == property => Err(sentence.clone()),
            _ => Ok(()),
        })
    })
}
