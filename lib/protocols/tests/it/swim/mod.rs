//! SWIM and Lifeguard: scripts and extreme messages.

use std::time::Duration;

use synod_machine::{Arguments, Mono, NodeId};
use synod_protocols::failure::swim::*;

use crate::extremes::{Trial, World};
use crate::steered::{self, Outcome, Stage, boot, deliver_all, run_scripts};

/// The most rounds of probes until the first announcements have spread.
const ROUNDS_MAX: usize = 400;

/// Members whose probes the script chooses.
#[derive(Default)]
struct Probes;
type Group = steered::World<Swim, Probes>;

impl Stage<Swim> for Probes {
    const OPTIONS: &str = "order=random sync=never gossip=never lifeguard=none";
    const COMMANDS: &[&str] = &["probe", "join"];

    /// `probe n1 n2`: n1 begins a period and probes n2. `join n3 n1`: n3 starts with the seed n1.
    fn run(group: &mut Group, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        let (node, other) = (args.at(0)?, args.at(1)?);
        if name == "probe" {
            probe(group, node, other);
        } else {
            group.environment.group.config.seeds = vec![other];
            boot(group, node);
        }
        Ok(String::new())
    }

    /// Spreads the first announcements, which would hide the rumours that a script is about.
    fn founded(group: &mut Group) -> Outcome<()> {
        let all: Vec<NodeId> = group.nodes.keys().copied().collect();
        for round in 0..ROUNDS_MAX {
            if group.machines().all(|(_, swim)| swim.rumours().is_empty()) {
                group.environment.lines = Some(Vec::new());
                group.now = Mono::from_start(Duration::from_secs(100));
                return Ok(());
            }
            for (index, node) in all.iter().enumerate() {
                probe(group, *node, all[(index + 1 + round % (all.len() - 1)) % all.len()]);
                deliver_all(group);
            }
        }
        Err("the first announcements never stop spreading".into())
    }
}

/// Begins a period of `node`, in which it probes `target`. The founders' slots are in their order.
fn probe(group: &mut Group, node: NodeId, target: NodeId) {
    group.choices.push_front(target.0 as u32 - 1);
    group.fire(node, Timer::Period);
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Swim, Probes>("swim/scripts", 12);
}

/// The members take turns to announce the time as their metadata.
fn announce(world: &mut World<Swim>, number: u64) {
    let now = world.now.since_start().as_millis().to_string();
    world.command(NodeId(1 + number % 3), Command::SetMetadata(now.into()));
}

/// Every member knows a new announcement of every member.
fn have_spread(world: &World<Swim>, since: Mono) -> bool {
    let is_new = |member: &Member| {
        let time = String::from_utf8_lossy(&member.metadata).parse::<u128>();
        member.state == State::Alive && time.is_ok_and(|time| time > since.since_start().as_millis())
    };
    world.machines().all(|(_, swim)| (1..=3).all(|node| swim.table().get(NodeId(node)).is_some_and(is_new)))
}

crate::trials! { "failure/swim" =>
    trial: Trial {
        pace: Duration::from_secs(5),
        shown: Duration::from_secs(60),
        patience: Duration::from_secs(1_200),
        ..Trial::new(3, "", announce, have_spread)
    };
}
