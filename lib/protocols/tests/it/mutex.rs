//! Mutual exclusion: the scripts and the extreme messages of all algorithms.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::mutex::{
    Command, Reply, central, is_inside, lamport, maekawa, ricart_agrawala, token_ring,
};

use crate::extremes::{Trial, Wire, World};
use crate::steered::{self, Outcome, Stage, run_scripts};

#[derive(Default)]
struct Suspicions;

impl Stage<ricart_agrawala::Process> for Suspicions {
    const NOTES: Option<&[&str]> = Some(&["mutex.suspected"]);
}

#[derive(Default)]
struct Ring;

impl Stage<token_ring::Process> for Ring {
    const OPTIONS: &str = "attempts=2";
    const NOTES: Option<&[&str]> = Some(&["token_ring.refused", "token_ring.regenerated", "mutex.entered"]);
    const COMMANDS: &[&str] = &["first-token"];

    /// `first-token`: the silence ends, and n1 makes the first token, which is then on its way to
    /// n2.
    fn run(
        world: &mut steered::World<token_ring::Process, Ring>,
        _: &str,
        _: &Arguments<'_>,
    ) -> Outcome<String> {
        for node in world.nodes.keys().copied().collect::<Vec<_>>() {
            world.fire(node, token_ring::Timer::Join);
        }
        world.fire(NodeId(1), token_ring::Timer::Missing);
        while !world.network.iter().any(|sent| sent.message.kind() == "token") {
            world.deliver(0);
        }
        (world.environment.lines, world.sent) = (Some(Vec::new()), 0);
        Ok(String::new())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<maekawa::Maekawa, ()>("maekawa/scripts", 7);
    run_scripts::<ricart_agrawala::Process, Suspicions>("ricart_agrawala/scripts", 7);
    run_scripts::<token_ring::Process, Ring>("token_ring/scripts", 10);
}

/// The paper's network may reorder messages, but neither loses nor repeats them.
#[test]
fn ricart_and_agrawala_need_only_reliable_channels() {
    let needs = ricart_agrawala::Process::NEEDS;
    assert!(needs.reliable && !needs.fifo && !needs.bounded_delay, "found {needs:?}");
}

/// Three processes take turns: the one that is inside leaves, and the next one requests to enter.
pub fn turns<P>(options: &str) -> Trial<P>
where
    P: Describe<Command = Command, Reply = Reply, Message: Wire> + Clone,
{
    let take_turn = |world: &mut World<P>, number: u64| {
        let inside = world.machines().find(|(_, process)| is_inside(*process)).map(|(node, _)| node);
        if let Some(node) = inside {
            world.command(node, Command::Leave);
        }
        world.command(NodeId(1 + number % 3), Command::Enter);
    };
    Trial::new(3, options, take_turn, |world, since| {
        let entries =
            world.replies.iter().filter(|(at, _, _, reply)| *at > since && *reply == Reply::Entered);
        entries.map(|(_, node, ..)| *node).collect::<BTreeSet<_>>().len() == 3
    })
}

fn ring() -> Trial<token_ring::Process> {
    let mut trial = turns::<token_ring::Process>("rest=5ms");
    (trial.config.delay_max, trial.config.round_max) = (Duration::from_millis(4), 3 * trial.pace);
    trial
}

crate::trials! { "mutex/central" => with_coordinator: Trial { knows_members: false, ..turns::<central::Process>("") }; }
crate::trials! { "mutex/lamport" => with_queues: turns::<lamport::Process>(""); }
crate::trials! { "mutex/maekawa" => with_request_sets: turns::<maekawa::Maekawa>(""); }
crate::trials! { "mutex/token_ring" => with_token: ring(); }
crate::trials! {
    "mutex/ricart_agrawala" =>
    with_returned_permissions: turns::<ricart_agrawala::Process>("");
    with_kept_permissions: turns::<ricart_agrawala::Process>("permissions=kept");
}
