//! The cost of one decision with a single proposer, if no message is lost and no node is down.

use synod_machine::NodeId;

use super::{Announce, Config};

/// Messages until every learner knows the outcome. A node sends no messages to itself.
///
/// With n acceptors on other nodes than the proposer, 4n messages until the proposer knows: n each
/// for prepare, promise, accept and accepted.
pub fn messages(config: &Config) -> u64 {
    let Some(proposer) = config.proposers.first() else { return 0 };
    let acceptors = config.acceptors.iter().filter(|node| *node != proposer).count() as u64;
    // The learners that must be told, and the number of votes that each gets from other nodes.
    let others = config.learners.iter().filter(|node| *node != proposer);
    let votes_to =
        |learner: &NodeId| config.acceptors.iter().filter(|acceptor| *acceptor != learner).count() as u64;
    let telling = match config.announce {
        Announce::ByProposer => others.count() as u64,
        Announce::ByAcceptors => others.map(votes_to).sum(),
    };
    4 * acceptors + telling
}

/// Message delays until the proposer knows the outcome: prepare, promise, accept, accepted.
pub const DELAYS: u64 = 4;

/// Message delays until every learner knows the outcome.
pub fn delays_until_learned(config: &Config) -> u64 {
    match config.announce {
        Announce::ByProposer => DELAYS + 1,
        Announce::ByAcceptors => DELAYS,
    }
}

/// The writes that a message must wait for: a promise and an acceptance at each acceptor, and the
/// ballot at a proposer that is not an acceptor itself.
pub fn forced_writes(config: &Config) -> u64 {
    let apart = config.proposers.first().is_some_and(|proposer| !config.acceptors.contains(proposer));
    2 * config.acceptors.len() as u64 + u64::from(apart)
}
