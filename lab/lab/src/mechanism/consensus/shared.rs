//! The parameters, plans and budgets that the entries of Paxos, Multi-Paxos and Raft share.

use std::time::Duration;

use synod_sim::explore::Budgets;
use synod_sim::{Plan, Swarm, Tolerance};

use crate::entry::*;
use crate::mechanism::shorthand::small;

parameters! {
    /// Nodes; a hunt draws 3 or 5 if it is not set.
    pub const NODES = integer("nodes", 3, 1..=9);
    /// The shortest election timeout.
    pub const TIMEOUT_LEAST = duration("timeout-least", ms(150), ms(10)..=secs(60));
    /// The longest election timeout.
    pub const TIMEOUT_MOST = duration("timeout-most", ms(300), ms(10)..=secs(60));
}

properties! {
    /// No two nodes report different values for a slot of the log.
    pub const AGREEMENT = new("agreement", "Lamport 2001, section 2.1, for each slot");
    /// Each node reports the log from its beginning, in order and without a gap.
    pub const PREFIX = new("prefix", "Lamport 2001, section 3");
    /// An acceptor never withdraws a promise that its disk has confirmed.
    pub const P1A = new("P1a", "Lamport 2001, sections 2.2 and 2.5");
}

/// The crashes that a replicated log survives.
pub const CRASHES: &str = "crashes of any node at any moment, also in the middle of a sync; a minority of disks that are lost for good";
/// The faults of the network that all three survive.
pub const NETWORK: &str = "loss, repetition, reordering and any delay of messages; partitions";

/// The length of the first phase of a replicated log's runs.
pub const LOG_RUN: (Duration, Duration) = (secs(1), secs(10));

/// The words of an option that a run draws if it is not set.
pub const ANY_YES_NO: &[&str] = &["any", "yes", "no"];

/// Whether a run has such an option: as it is set, or by a bit of the workload.
pub fn has_option(name: &str, bit: u32, plan: &Plan, settings: &Settings) -> bool {
    match settings.word(name).as_str() {
        "any" => plan.workload >> bit & 1 == 1,
        word => word == "yes",
    }
}

/// The weakness in which nodes lose their disks and take part again.
pub const fn lost_disk(name: &'static str, violates: &'static [&'static str]) -> Weakness {
    Weakness::need(name, "stable_storage", violates)
        .sentence("A node loses its disk and takes part again without its votes and entries, so two majorities can decide differently.")
        .space(|space: &mut Swarm| {
            space.needs.stable_storage = false;
            space.tolerance = Tolerance { wipes_max: 1_000, lost_max: 0 };
        })
}

/// The budgets of a small world, from its parameters `timeouts` and `crashes`.
pub fn budgets(settings: &Settings) -> Budgets {
    let crashes = small(settings, "crashes");
    Budgets { timeouts: small(settings, "timeouts"), crashes, restarts: crashes, ..Budgets::NONE }
}

/// Checks that the election timeouts are a range.
pub fn check_timeouts(settings: &Settings) -> Result<(), String> {
    let [least, most] = ["timeout-least", "timeout-most"];
    if settings.duration(least) <= settings.duration(most) {
        return Ok(());
    }
    let [least, most] = [least, most].map(|name| settings.text(name));
    Err(format!("expected timeout-least up to timeout-most, found {least} and {most}; set both"))
}
