//! Transactions, replicas and exclusion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_machine::*;
use synod_protocols::commit::invariants::{CommitNode, History};
use synod_protocols::commit::{self, paxos_commit, three_phase, two_phase};
use synod_protocols::mutex::{Command, Reply, central, lamport, maekawa, ricart_agrawala, token_ring};

use crate::extremes::trial::{Trial, World};

/// Transactions of three nodes. Now and then one is refused.
fn transact<M>(world: &mut World<M>, number: u64)
where
    M: Machine<Command = commit::Command<Vec<commit::Operation>>>,
{
    let add = |account| vec![commit::Operation::Add(account, 1)];
    let look = vec![commit::Operation::Read('a')];
    let mut work = BTreeMap::from([(NodeId(1), add('a')), (NodeId(2), add('b')), (NodeId(3), look)]);
    if number.is_multiple_of(4) {
        // Refused: there is not as much.
        work.insert(NodeId(3), vec![commit::Operation::Add('a', -1_000_000)]);
    }
    world.command(NodeId(1 + number % 3), commit::Command::Commit { number, work });
}

fn committed<M: Machine<Reply = commit::Reply>>(world: &World<M>, since: Mono) -> bool {
    let commit = commit::Reply::Decided(commit::Outcome::Commit);
    world.replies.iter().any(|(at, _, _, reply)| *at > since && *reply == commit)
}

/// What was seen, and how many events of it.
type Transactions = (History, usize);

fn conditions<M: Machine<Event = commit::Event> + CommitNode>(
    (history, seen): &mut Transactions,
    world: &World<M>,
) -> Result<(), String> {
    let events = &world.events[std::mem::replace(seen, world.events.len())..];
    let mut nodes = world.machines();
    let outcome = nodes.try_for_each(|(id, node)| {
        history.observe(node, events.iter().filter(|(_, node, _)| *node == id).map(|(.., event)| event))
    });
    outcome.map_err(|broken| broken.to_string())
}

macro_rules! commit_trials {
    ($($name:ident: $machine:ty = $boot:expr;)*) => {
        $(pub struct $name;

        impl Trial for $name {
            type Machine = $machine;
            type Past = Transactions;

            fn boot(node: NodeId) -> $machine {
                $boot(node)
            }

            fn ask(world: &mut World<$machine>, number: u64) {
                transact(world, number);
            }

            fn is_done(world: &World<$machine>, since: Mono) -> bool {
                committed(world, since)
            }

            fn look(past: &mut Transactions, world: &World<$machine>) -> Result<(), String> {
                conditions(past, world)
            }
        })*
    };
}

commit_trials! {
    TwoPhase: two_phase::TwoPhase<commit::Accounts> =
        |node| two_phase::TwoPhase::new(node, Arc::new(two_phase::Config::default()));
    ThreePhase: three_phase::ThreePhase<commit::Accounts> =
        |node| three_phase::ThreePhase::new(node, Arc::new(three_phase::Config::default()));
    PaxosCommit: paxos_commit::PaxosCommit<commit::Accounts> =
        |node| paxos_commit::PaxosCommit::new(node, Arc::new(paxos_commit::Config::new([1, 2, 3].map(NodeId))));
}

/// Who is inside leaves, the next asks.
pub fn take_turns<M: Machine<Command = Command>>(
    world: &mut World<M>,
    number: u64,
    is_inside: impl Fn(&M) -> bool,
) {
    let inside = world.machines().find(|(_, process)| is_inside(process)).map(|(id, _)| id);
    if let Some(id) = inside {
        world.command(id, Command::Leave);
    }
    world.command(NodeId(1 + number % 3), Command::Enter);
}

fn entered<M: Machine<Reply = Reply>>(world: &World<M>, since: Mono) -> bool {
    // One after the other: whoever asks gets in.
    let entered = world.replies.iter().filter(|(at, _, _, reply)| *at > since && *reply == Reply::Entered);
    let nodes: std::collections::BTreeSet<NodeId> = entered.map(|(_, node, ..)| *node).collect();
    nodes.len() == 3
}

pub struct Central;

impl Trial for Central {
    type Machine = central::Process;
    type Past = ();
    const KNOWS_MEMBERS: bool = false;

    fn boot(node: NodeId) -> central::Process {
        central::Process::new(node, NodeId(1))
    }

    fn ask(world: &mut World<central::Process>, number: u64) {
        take_turns(world, number, central::Process::is_inside);
    }

    fn is_done(world: &World<central::Process>, since: Mono) -> bool {
        entered(world, since)
    }
}

pub struct Lamport;

impl Trial for Lamport {
    type Machine = lamport::Process;
    type Past = ();

    fn boot(node: NodeId) -> lamport::Process {
        lamport::Process::new(node, [1, 2, 3].map(NodeId))
    }

    fn ask(world: &mut World<lamport::Process>, number: u64) {
        take_turns(world, number, |process| process.inside().is_some());
    }

    fn is_done(world: &World<lamport::Process>, since: Mono) -> bool {
        entered(world, since)
    }

    fn look((): &mut (), world: &World<lamport::Process>) -> Result<(), String> {
        lamport::exclusion(world.machines())
    }
}

pub struct Maekawa;

impl Trial for Maekawa {
    type Machine = maekawa::Maekawa;
    type Past = ();

    fn boot(node: NodeId) -> maekawa::Maekawa {
        let coterie = maekawa::Coterie::plane(1).expect("a plane of three");
        maekawa::Maekawa::new(node, maekawa::Config::of(&coterie, node))
    }

    fn ask(world: &mut World<maekawa::Maekawa>, number: u64) {
        take_turns(world, number, maekawa::Maekawa::is_inside);
    }

    fn is_done(world: &World<maekawa::Maekawa>, since: Mono) -> bool {
        entered(world, since)
    }

    fn look((): &mut (), world: &World<maekawa::Maekawa>) -> Result<(), String> {
        maekawa::invariants::exclusion(world.machines())
    }
}

/// With permissions that are returned, or kept.
pub struct RicartAgrawala<const KEPT: bool>;

impl<const KEPT: bool> Trial for RicartAgrawala<KEPT> {
    type Machine = ricart_agrawala::Process;
    type Past = ();

    fn boot(node: NodeId) -> ricart_agrawala::Process {
        let options = ricart_agrawala::Options { keeps_permissions: KEPT, ..Default::default() };
        ricart_agrawala::Process::new(node, [1, 2, 3].map(NodeId), options)
    }

    fn ask(world: &mut World<ricart_agrawala::Process>, number: u64) {
        take_turns(world, number, |process| process.inside().is_some());
    }

    fn is_done(world: &World<ricart_agrawala::Process>, since: Mono) -> bool {
        entered(world, since)
    }

    fn look((): &mut (), world: &World<ricart_agrawala::Process>) -> Result<(), String> {
        ricart_agrawala::exclusion(world.machines())
    }
}

pub struct TokenRing;

impl Trial for TokenRing {
    type Machine = token_ring::Process;
    type Past = ();

    fn boot(node: NodeId) -> token_ring::Process {
        let config = token_ring::Config {
            delay_max: Duration::from_millis(4),
            round_max: 3 * Self::PACE,
            rest: Duration::from_millis(5),
            ..token_ring::Config::of([1, 2, 3].map(NodeId))
        };
        token_ring::Process::new(node, config)
    }

    fn ask(world: &mut World<token_ring::Process>, number: u64) {
        take_turns(world, number, token_ring::Process::is_inside);
    }

    fn is_done(world: &World<token_ring::Process>, since: Mono) -> bool {
        entered(world, since)
    }

    fn look((): &mut (), world: &World<token_ring::Process>) -> Result<(), String> {
        token_ring::exclusion(world.machines())
    }
}
