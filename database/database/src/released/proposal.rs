//! The released forms of [`change::Envelope`] and [`change::Change`].

#![allow(missing_docs, reason = "the items are documented at their successors in `change`")]

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Entry;
use synod_storage::mvcc::{LeaseId, Operation};

use super::auth::AuthChange;
use crate::auth::Caller;
use crate::session::Sessions;
use crate::{Attributes, Level, MemberChange, MembershipChange, change};

pub use crate::change::{CLIENT_URLS_MAX, ChangeName, command_of};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[deprecated(note = "use `change::Envelope`")]
pub struct Envelope {
    pub origin: NodeId,
    pub boot: u64,
    pub sequence: u64,
    pub floor: u64,
    pub change: Change,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[deprecated(note = "use `change::Change`")]
pub enum Change {
    Store(Operation),
    Publish(Attributes),
    Member(MemberChange),
    Guarded(Caller, Operation),
    Auth(Caller, AuthChange),
    Membership(MembershipChange),
    LeaseCheckpoint(Vec<(LeaseId, u64)>),
}

impl Change {
    pub fn level(&self) -> Level {
        change::Change::from(self.clone()).level()
    }

    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Change::Store(operation) | Change::Guarded(_, operation) => Some(operation),
            Change::Auth(_, AuthChange::Decided(decided)) => Some(&decided.operation),
            _ => None,
        }
    }

    pub fn membership(&self) -> Option<&MembershipChange> {
        match self {
            Change::Membership(change) | Change::Auth(_, AuthChange::Membership(change)) => Some(change),
            _ => None,
        }
    }
}

impl Envelope {
    pub fn encode(&self) -> Bytes {
        self.successor().encode()
    }

    pub fn name(&self) -> ChangeName {
        (self.origin, self.boot, self.sequence)
    }

    pub fn peek_level(bytes: &[u8]) -> Level {
        change::Envelope::peek_level(bytes)
    }

    pub fn peek_name(bytes: &[u8]) -> Option<ChangeName> {
        change::Envelope::peek_name(bytes)
    }

    pub fn decode(bytes: Bytes) -> Option<Envelope> {
        let change::Envelope { origin, boot, sequence, floor, change } = change::Envelope::decode(bytes)?;
        Some(Envelope { origin, boot, sequence, floor, change: change.into() })
    }

    pub fn of(entry: &Entry) -> Option<Envelope> {
        Envelope::decode(command_of(entry)?.clone())
    }

    fn successor(&self) -> change::Envelope {
        change::Envelope::new(self.name(), self.floor, self.change.clone().into())
    }
}

impl Sessions {
    /// Returns whether a change may take effect, and records it.
    #[deprecated(note = "only a replica records changes")]
    pub fn admit(&mut self, envelope: &Envelope) -> bool {
        self.record(&envelope.successor())
    }
}

impl From<Change> for change::Change {
    fn from(released: Change) -> Self {
        match released {
            Change::Store(operation) => Self::Store(operation),
            Change::Publish(attributes) => Self::Publish(attributes),
            Change::Member(change) => Self::Cluster(None, change),
            Change::Guarded(caller, operation) => Self::Guarded(caller, operation),
            Change::Auth(caller, change) => change.by(caller),
            Change::Membership(change) => Self::Membership(None, change),
            Change::LeaseCheckpoint(leases) => Self::LeaseCheckpoint(leases),
        }
    }
}

impl From<change::Change> for Change {
    fn from(change: change::Change) -> Self {
        use change::Change as New;
        match change {
            New::Store(operation) => Self::Store(operation),
            New::Publish(attributes) => Self::Publish(attributes),
            New::Guarded(caller, operation) => Self::Guarded(caller, operation),
            New::LeaseCheckpoint(leases) => Self::LeaseCheckpoint(leases),
            New::Cluster(None, change) => Self::Member(change),
            New::Membership(None, change) => Self::Membership(change),
            New::Cluster(Some(caller), change) => Self::Auth(caller, AuthChange::Alarm(change)),
            // The released form has no place for the limit on learners in `FurtherLearner`.
            New::Membership(Some(caller), change) | New::FurtherLearner { caller, change, .. } => {
                Self::Auth(caller, AuthChange::Membership(change))
            }
            New::Users(caller, change) => Self::Auth(caller, change.into()),
            // The released form has no place for the authenticator.
            New::TicketLogin(login) => {
                let crate::auth::TicketLogin { token, user, checked, .. } = *login;
                let login = AuthChange::Login { token: token.unwrap_or_default(), user, checked };
                Self::Auth(Caller::Member, login)
            }
            // The released form has none of these, so they become a change that does nothing.
            New::Move(_) | New::Time(_) | New::Backup(_) => Self::LeaseCheckpoint(Vec::new()),
            New::Decided(caller, decided) => Self::Auth(caller, AuthChange::Decided(decided)),
            New::Votes(caller, change) => Self::Auth(caller, AuthChange::Votes(change)),
            New::Shards(caller, change) => Self::Auth(caller, AuthChange::Shards(change)),
            New::Compared { caller, at, sums } => Self::Auth(caller, AuthChange::Compared { at, sums }),
        }
    }
}
