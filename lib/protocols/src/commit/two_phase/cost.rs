//! The costs of one transaction if nothing fails: messages and forced writes for each presumption.
//! The coordinator is not one of the participants.
//!
//! A write is *forced* if a message or an answer waits until it is durable.
//!
//! The *presumption* is the outcome that a coordinator answers if it does not know a transaction.
//! That outcome needs no acknowledgements; if nothing is presumed, both outcomes need them. If
//! commit is presumed and some participant changes something, the coordinator forces a *collecting*
//! record before its first message, or a crash before the decision would look like a commit.
//!
//! Each participant costs two messages, prepare and vote. Only one that has voted Yes gets the
//! decision as a third.

use super::Presumption;

/// The numbers of participants in a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Participants that change something.
    pub updating: u64,
    /// Participants that only read.
    pub reading: u64,
}

/// A count of messages and of forced writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Messages except acknowledgements: prepare, vote, decision.
    pub messages: u64,
    /// Acknowledgements, which no client waits for.
    pub acknowledgements: u64,
    /// Forced writes of the coordinator.
    pub coordinator_forced: u64,
    /// Forced writes of all participants together.
    pub participants_forced: u64,
}

impl Cost {
    /// All messages. The literature differs in whether acknowledgements count.
    pub fn all_messages(self) -> u64 {
        self.messages + self.acknowledgements
    }

    /// All forced writes.
    pub fn forced(self) -> u64 {
        self.coordinator_forced + self.participants_forced
    }
}

/// Message delays until the client knows the outcome: prepare, vote. The participants know it one
/// delay later.
pub const DELAYS_UNTIL_DECIDED: u64 = 2;

/// The cost if all vote Yes or read-only.
pub fn commit(presumption: Presumption, load: Load) -> Cost {
    let Load { updating, reading } = load;
    // If all participants only read, the coordinator writes nothing.
    let decision_records = u64::from(updating > 0);
    let collecting_records = if presumption == Presumption::Commit { decision_records } else { 0 };
    // A participant forces its prepared record, and also the commit if it acknowledges that.
    let per_participant = match presumption {
        Presumption::Nothing | Presumption::Abort => 2,
        Presumption::Commit => 1,
    };
    Cost {
        messages: 2 * (updating + reading) + updating,
        acknowledgements: if presumption == Presumption::Commit { 0 } else { updating },
        coordinator_forced: collecting_records + decision_records,
        participants_forced: per_participant * updating,
    }
}

/// The cost if one updating participant votes No, and its vote is the last to arrive. The others
/// have voted Yes or read-only.
pub fn abort(presumption: Presumption, load: Load) -> Cost {
    let Load { updating, reading } = load;
    // The participants that voted Yes. Only they are sent the decision.
    let promised = updating.saturating_sub(1);
    let acknowledged = presumption != Presumption::Abort;
    // The coordinator forces the collecting record if commit is presumed. If nothing is presumed it
    // forces the abort, unless no participant needs it.
    let recorded =
        presumption == Presumption::Commit || (presumption == Presumption::Nothing && promised > 0);
    Cost {
        messages: 2 * (updating + reading) + promised,
        acknowledgements: if acknowledged { promised } else { 0 },
        coordinator_forced: u64::from(recorded),
        // Those that voted Yes force their prepared record. Unless abort is presumed, they also
        // force the abort, and so does the one that voted No.
        participants_forced: if acknowledged { 2 * promised + 1 } else { promised },
    }
}
