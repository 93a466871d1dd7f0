//! The parts that the entries of all protocols share.

use synod_sim::{Swarm, Tolerance};

use super::bank::Node;
use crate::entry::*;

/// The source of the conditions.
pub(super) const BOOK: &str = "Bernstein, Hadzilacos and Goodman 1987, section 7.3";

/// The conditions of the atomic commitment problem.
pub(super) const PROPERTIES: &[Property] = properties![
    /// All nodes that reach a decision reach the same one.
    new("AC1", BOOK),
    /// No node reverses its decision.
    new("AC2", BOOK),
    /// Commit is decided only if all participants voted Yes.
    new("AC3", BOOK),
    /// A participant that voted Yes does not vote No.
    new("promises kept", "Bernstein, Hadzilacos and Goodman 1987, section 7.3, AC2"),
    /// AC5: once all failures are repaired, every node reaches a decision.
    new("liveness", BOOK),
];

/// The properties of which a broken rule violates one.
pub(super) const ATOMICITY: &[&str] = &["AC1", "AC2", "AC3", "promises kept"];

/// The plans of hunts.
pub(super) fn space<N: Node>(settings: &Settings) -> Swarm {
    Swarm {
        needs: N::NEEDS,
        nodes: settings.sizes(&[2, 3, 4, 5]),
        safety: (secs(1), secs(10)),
        tolerance: Tolerance { wipes_max: 0, lost_max: 0 },
        ..Swarm::default()
    }
}

/// The weakness of every protocol: a lost disk.
pub(super) const FORGETFUL: Weakness = Weakness::need("forgetful-node", "stable_storage", ATOMICITY)
    .sentence("A disk is lost, and with it a vote, a promise or a decision on which other nodes rely.")
    .space(|space| {
        space.needs.stable_storage = false;
        space.tolerance.wipes_max = 1_000;
    });

parameters! {
    /// How long a coordinator waits for the votes.
    pub(super) const VOTES_WITHIN = duration("votes-within", ms(300), ms(1)..=secs(60));
    /// The longest pause of a client.
    pub(super) const THINK = duration("think", ms(200), ms(1)..=secs(60));
}
