//! The costs of one transaction if nothing fails and all vote Yes. There are N participants and
//! `2F + 1` acceptors, and the leader is on the node of an acceptor.
//!
//! Gray and Lamport (figure 4) count a message less where acceptors and participants are on
//! different nodes, because a participant begins there and needs no request. Here a client asks the
//! leader.

/// The placement of the acceptors, and the variant of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Participants (N).
    pub participants: u64,
    /// Failures that it survives (F).
    pub failures: u64,
    /// Whether each acceptor is on the node of a participant, and the leader too.
    pub together: bool,
    /// Whether it is Faster Paxos Commit.
    pub faster: bool,
}

/// Messages until all participants know the outcome. A node's messages to itself are not counted.
pub fn messages(setting: Setting) -> u64 {
    let Setting { participants: n, failures: f, together, faster } = setting;
    match (together, faster) {
        (true, false) => n * (f + 3) - 3,
        (true, true) => (n - 1) * (2 * f + 3),
        (false, false) => (n + 1) * (f + 3) - 3,
        // The first acceptor is on the leader's node. The other acceptors send to the leader too.
        (false, true) => n * (2 * f + 3) + f,
    }
}

/// Message delays until all participants know the outcome: prepare, 2a, 2b, and the decision.
pub fn delays(faster: bool) -> u64 {
    if faster { 3 } else { 4 }
}

/// The writes that a message must wait for: each participant's promise, and the votes at F + 1
/// acceptors.
pub fn forced_writes(participants: u64, failures: u64) -> u64 {
    participants + failures + 1
}
