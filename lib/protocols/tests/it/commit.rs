//! Atomic commitment: the scripts, cost formulas, options and extreme messages of all protocols.
//!
//! In a script, a dropped message stands for one that a crash or a partition has stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Describe, NodeId};
use synod_protocols::commit::paxos_commit::{self, PaxosCommit};
use synod_protocols::commit::three_phase::ThreePhase;
use synod_protocols::commit::two_phase::{Config, Presumption, TwoPhase, cost};
use synod_protocols::commit::{Accounts, Command, Operation, Outcome, Reply};

use crate::extremes::{Trial, Wire, World};
use crate::steered::{Stage, run_scripts};

#[derive(Default)]
struct Uncooperative;

impl Stage<TwoPhase<Accounts>> for Uncooperative {
    const OPTIONS: &str = "cooperative=no";
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<TwoPhase<Accounts>, Uncooperative>("two_phase/scripts", 9);
    run_scripts::<ThreePhase<Accounts>, ()>("three_phase/scripts", 8);
    run_scripts::<PaxosCommit<Accounts>, ()>("paxos_commit/scripts", 6);
}

/// The laboratory's experiments compare the formulas with counted messages and writes.
#[test]
fn the_formulas_give_the_tables_of_the_literature() {
    for n in 1..=10 {
        let load = cost::Load { updating: n, reading: 0 };
        let [nothing, commit] =
            [Presumption::Nothing, Presumption::Commit].map(|one| cost::commit(one, load));
        assert_eq!((nothing.messages, nothing.all_messages(), nothing.forced()), (3 * n, 4 * n, 1 + 2 * n));
        assert_eq!(
            (commit.coordinator_forced, commit.participants_forced, commit.all_messages()),
            (2, n, 3 * n)
        );
        let abort = cost::abort(Presumption::Abort, load);
        assert_eq!((abort.coordinator_forced, abort.acknowledgements), (0, 0));
        let readers = cost::commit(Presumption::Commit, cost::Load { updating: 0, reading: n });
        assert_eq!((readers.all_messages(), readers.forced()), (2 * n, 0));
    }
    // Gray and Lamport 2006, section 5: five participants on the nodes of the acceptors.
    let messages = [(0, false), (1, false), (1, true)].map(|(failures, faster)| {
        paxos_commit::cost::messages(paxos_commit::cost::Setting {
            participants: 5,
            failures,
            together: true,
            faster,
        })
    });
    assert_eq!(messages, [12, 17, 20]);
}

#[test]
fn configurations_are_checked() {
    let bad: [fn(&mut Config); 5] = [
        |config| config.votes_within = Duration::ZERO,
        |config| config.retry = Duration::ZERO,
        |config| config.transactions_max = 0,
        |config| config.outcomes_max = 0,
        |config| config.records_max = 0,
    ];
    assert_eq!(Config::default().validate(), Ok(()));
    for (number, spoil) in bad.iter().enumerate() {
        let mut config = Config::default();
        spoil(&mut config);
        assert!(config.validate().is_err(), "rule {number} is not checked");
    }
}

/// Transactions of three nodes. Every fourth one would overdraw an account, and is refused.
fn transactions<N>() -> Trial<N>
where
    N: Describe<Command = Command<Vec<Operation>>, Reply = Reply, Message: Wire> + Clone,
{
    let transact = |world: &mut World<N>, number: u64| {
        let third =
            if number.is_multiple_of(4) { Operation::Add('a', -1_000_000) } else { Operation::Read('a') };
        let parts = [Operation::Add('a', 1), Operation::Add('b', 1), third];
        let work: BTreeMap<_, _> = (1..).map(NodeId).zip(parts.map(|part| vec![part])).collect();
        world.command(NodeId(1 + number % 3), Command::Commit { number, work });
    };
    Trial::new(3, "", transact, |world, since| {
        world.replies.iter().any(|(at, _, _, reply)| *at > since && *reply == Reply::Decided(Outcome::Commit))
    })
}

crate::trials! { "commit/two_phase" => in_two_phases: transactions::<TwoPhase<Accounts>>(); }
crate::trials! { "commit/three_phase" => in_three_phases: transactions::<ThreePhase<Accounts>>(); }
crate::trials! { "commit/paxos_commit" => by_consensus: transactions::<PaxosCommit<Accounts>>(); }
