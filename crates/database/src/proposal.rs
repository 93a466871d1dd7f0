//! The envelope of a change, which lets it take effect exactly once.

use bytes::{Buf, BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{Entry, Payload};
use synod_storage::mvcc::{LeaseId, Operation};

use crate::auth::{AuthChange, Caller};
use crate::codec::{Codec, decode, record, urls};
use crate::{Attributes, Level, MemberChange, MembershipChange};

/// The header has the level, the kind and four numbers. It is the same at every level.
const HEADER_BYTES: usize = 2 + 4 * 8;

/// The kinds of changes that have an operation.
const STORE: u8 = 0;
const GUARDED: u8 = 30;

/// The most client URLs that a member may publish.
pub const CLIENT_URLS_MAX: usize = urls::MAX;

/// A change with its identity: `origin`, `boot` and `sequence`. The boots of a node are numbered on
/// its disk, and sequence numbers grow within a boot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The node where the client waits.
    pub origin: NodeId,
    /// The number of that node's boot.
    pub boot: u64,
    /// The number of the proposal within the boot.
    pub sequence: u64,
    /// The origin does not wait for proposals of this boot below this sequence number any more: the
    /// session table may forget them.
    pub floor: u64,
    /// The change.
    pub change: Change,
}

/// The identity of a change: origin, boot and sequence number.
pub type ChangeName = (NodeId, u64, u64);

/// A change of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// A change of keys or leases.
    Store(Operation),
    /// A change of a member's attributes.
    Publish(Attributes),
    /// A change of the cluster's state: alarms and comparisons.
    Member(MemberChange),
    /// A change of keys or leases by a caller who needs permission. While authentication is
    /// enabled, a node's changes without a caller count as [`Caller::Nobody`]'s.
    Guarded(Caller, Operation),
    /// A change of users and roles, or of something else that needs the role root.
    Auth(Caller, AuthChange),
    /// A change of the members.
    Membership(MembershipChange),
    /// Records for the next leader how many seconds remain of these leases; 0 after a renewal,
    /// which means the full time. See [`lessor`](crate::lessor).
    LeaseCheckpoint(Vec<(LeaseId, u64)>),
}

record!(Attributes { member, home, name as short_text, client_urls as urls });

impl Change {
    /// The format level that it needs.
    pub fn level(&self) -> Level {
        match self {
            Change::Store(_) | Change::Publish(_) => Level::FIRST,
            Change::Member(_) => Level::ALARMS,
            Change::Auth(_, AuthChange::Membership(_) | AuthChange::Alarm(_)) => Level::CALLERS,
            Change::Auth(_, AuthChange::Votes(_)) => Level::OBSERVERS,
            Change::Auth(_, AuthChange::Shards(_) | AuthChange::Decided(_) | AuthChange::Compared { .. }) => {
                Level::SHARDS
            }
            Change::Guarded(..) | Change::Auth(..) => Level::AUTH,
            Change::Membership(_) => Level::MEMBERS,
            Change::LeaseCheckpoint(_) => Level::LEASE_CHECKPOINTS,
        }
    }

    /// The operation on keys or leases, if it is one.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Change::Store(operation) | Change::Guarded(_, operation) => Some(operation),
            Change::Auth(_, AuthChange::Decided(decided)) => Some(&decided.operation),
            _ => None,
        }
    }

    /// The change of the members, if it is one.
    pub fn membership(&self) -> Option<&MembershipChange> {
        match self {
            Change::Membership(change) | Change::Auth(_, AuthChange::Membership(change)) => Some(change),
            _ => None,
        }
    }

    pub(crate) fn membership_mut(&mut self) -> Option<&mut MembershipChange> {
        match self {
            Change::Membership(change) | Change::Auth(_, AuthChange::Membership(change)) => Some(change),
            _ => None,
        }
    }

    /// The form of a change of members or alarms before [`Level::CALLERS`].
    pub(crate) fn without_caller(self) -> Change {
        match self {
            Change::Auth(_, AuthChange::Membership(change)) => Change::Membership(change),
            Change::Auth(_, AuthChange::Alarm(change)) => Change::Member(change),
            change => change,
        }
    }
}

impl Envelope {
    /// The binary form, as it is in the log.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(HEADER_BYTES + 256);
        out.put_u8(self.change.level().0);
        out.put_u8(match self.change {
            Change::Store(_) => STORE,
            Change::Publish(_) => 1,
            Change::Member(_) => 2,
            Change::Membership(_) => 4,
            Change::LeaseCheckpoint(_) => 5,
            Change::Guarded(..) => GUARDED,
            Change::Auth(..) => 31,
        });
        for number in [self.origin.0, self.boot, self.sequence, self.floor] {
            out.put_u64_le(number);
        }
        match &self.change {
            Change::Store(operation) => operation.encode_into(&mut out),
            Change::Publish(attributes) => attributes.encode(&mut out),
            Change::Member(change) => change.encode(&mut out),
            Change::Membership(change) => change.encode(&mut out),
            Change::LeaseCheckpoint(leases) => leases.encode(&mut out),
            Change::Guarded(caller, operation) => {
                caller.encode(&mut out);
                operation.encode_into(&mut out);
            }
            Change::Auth(caller, change) => {
                caller.encode(&mut out);
                change.encode(&mut out);
            }
        }
        out.into()
    }

    /// The identity of the change.
    pub fn name(&self) -> ChangeName {
        (self.origin, self.boot, self.sequence)
    }

    /// The format level of an encoded envelope, which may be too new for this program.
    pub fn peek_level(bytes: &[u8]) -> Level {
        Level(bytes.first().copied().unwrap_or_default())
    }

    /// Whether an encoded envelope has an operation on keys or leases.
    pub(crate) fn is_operation(bytes: &[u8]) -> bool {
        matches!(bytes.get(1), Some(&(STORE | GUARDED)))
    }

    /// Whether an encoded envelope has a put without a caller.
    pub(crate) fn is_put(bytes: &[u8]) -> bool {
        bytes.get(1) == Some(&STORE) && bytes.get(HEADER_BYTES..).is_some_and(Operation::is_encoded_put)
    }

    /// The identity in an encoded envelope, without decoding the change.
    pub fn peek_name(mut bytes: &[u8]) -> Option<ChangeName> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }
        bytes.advance(2);
        Some((NodeId(bytes.get_u64_le()), bytes.get_u64_le(), bytes.get_u64_le()))
    }

    /// Decodes an envelope; keys and values are slices of `bytes`. `None` for anything that
    /// [`Envelope::encode`] did not write.
    pub fn decode(mut bytes: Bytes) -> Option<Envelope> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }
        let level = Level(bytes.get_u8());
        let kind = bytes.get_u8();
        let origin = NodeId(bytes.get_u64_le());
        let [boot, sequence, floor] = [bytes.get_u64_le(), bytes.get_u64_le(), bytes.get_u64_le()];
        let change = match kind {
            STORE => Change::Store(Operation::decode(bytes).ok()?),
            1 => Change::Publish(Codec::from_bytes(bytes)?),
            2 => Change::Member(Codec::from_bytes(bytes)?),
            4 => Change::Membership(Codec::from_bytes(bytes)?),
            5 => Change::LeaseCheckpoint(Codec::from_bytes(bytes)?),
            GUARDED => Change::Guarded(decode(&mut bytes)?, Operation::decode(bytes).ok()?),
            31 => Change::Auth(decode(&mut bytes)?, Codec::from_bytes(bytes)?),
            _ => return None,
        };
        (change.level() == level).then_some(Envelope { origin, boot, sequence, floor, change })
    }

    /// Decodes the envelope of an entry, if it has one.
    pub fn of(entry: &Entry) -> Option<Envelope> {
        Envelope::decode(command_of(entry)?.clone())
    }
}

/// The encoded envelope of an entry, if it has one.
pub fn command_of(entry: &Entry) -> Option<&Bytes> {
    match &entry.payload {
        Payload::Command(bytes) => Some(bytes),
        _ => None,
    }
}

impl Attributes {
    /// Appends the binary form. Lengths come before texts.
    pub fn encode(&self, out: &mut impl BufMut) {
        Codec::encode(self, out);
    }

    /// Decodes one from the front of `bytes`.
    pub fn decode(bytes: &mut Bytes) -> Option<Attributes> {
        decode(bytes)
    }
}
