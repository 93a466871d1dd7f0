//! The costs of one transaction if nothing fails. The coordinator is not one of the n participants.

/// Messages of a commit: prepare, vote, pre-commit, acknowledgement, commit.
pub fn messages(participants: u64) -> u64 {
    5 * participants
}

/// Messages if one participant votes No, and its vote is the last to arrive: it needs no decision.
pub fn messages_of_abort(participants: u64) -> u64 {
    (3 * participants).saturating_sub(1)
}

/// Message delays until the participants commit.
pub const ROUNDS: u64 = 5;

/// Message delays until the participants abort.
pub const ROUNDS_OF_ABORT: u64 = 3;

/// The writes of a commit that a message must wait for: each participant's promise, and PRE-COMMIT
/// and commit at the coordinator.
pub fn forced_writes(participants: u64) -> u64 {
    participants + 2
}
