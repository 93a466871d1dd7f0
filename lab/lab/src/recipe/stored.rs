//! The runs behind the *Break it* links of the course.
//!
//! A search stops at the first broken rule and is shrunk to what a debugger needs, which may be one
//! node. These runs are written by hand, and end in the harm that the weakness's sentence names.

use crate::entry::Entry;
use crate::scenario::Scenario;

macro_rules! stored {
    ($($mechanism:literal: $($weakness:literal),+;)*) => {
        &[$($(
            ($mechanism, $weakness, include_str!(concat!("stored/", $mechanism, ".", $weakness, ".toml")))
        ),+),*]
    };
}

/// The mechanism, the weakness and the scenario of each run.
const STORED: &[(&str, &str, &str)] = stored! {
    "cap": "available-and-consistent", "consistent-and-available";
    "chandy-lamport": "no-fifo";
    "chord": "original-join", "serve-at-once";
    "clocks": "lamport-converse", "wall-clock-jump";
    "database": "read-of-deposed-leader";
    "flp": "one-crash";
    "heartbeat": "hasty";
    "kerberos": "no-replay-cache", "service-key-known";
    "lrpc": "mutable-arguments";
    "maekawa": "no-handling";
    "ntp": "asymmetric-path", "falsetickers-in-majority";
    "paxos": "ignore-accepted";
    "primary-backup": "no-lease";
    "quorum": "quorums-that-miss";
    "raft": "forget-vote";
    "rpc": "at-least-once-repeats";
    "rumor": "rumors-alone", "short-certificates";
    "swim": "no-incarnations";
    "three-phase-commit": "split-decision";
    "token-ring": "slow-holder";
    "two-generals": "late-messenger";
    "two-phase-commit": "blocking";
};

/// The run that is written by hand for a weakness, if it has one.
pub fn stored_run(entry: &dyn Entry, weakness: &str) -> Option<Scenario> {
    let (.., text) =
        STORED.iter().find(|(mechanism, name, _)| (*mechanism, *name) == (entry.name(), weakness))?;
    Some(text.parse().expect("a stored scenario is valid"))
}
