//! The changes in the log, and the envelope that lets each take effect exactly once.
//!
//! An entry of the log that has a command holds one encoded [`Envelope`]: a header of a fixed size,
//! and then the [`Change`]. The header begins with the [format level](crate::level) that is needed
//! to read the rest. The *caller* of a change is the user, or the member, whose permissions are
//! checked when it is applied.

use bytes::{Buf, BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{Entry, Index, Payload};
use synod_storage::mvcc::{LeaseId, Operation};

use crate::auth::{Caller, TicketLogin, UserChange};
use crate::backup::RecordChange;
use crate::codec::{Codec, decode};
use crate::decided::Decided;
use crate::membership::LEARNERS_MAX;
use crate::move_state::MoveChange;
use crate::shard_map::ShardChange;
use crate::times::Mark;
use crate::{Attributes, Level, MemberChange, MembershipChange, VoteChange};

pub use crate::membership::attributes::CLIENT_URLS_MAX;

/// The header has a byte for the level, a byte for the kind, and four numbers: origin, boot,
/// sequence and floor. It is the same at every level.
const HEADER_BYTES: usize = NUMBERS_OFFSET + 4 * size_of::<u64>();
/// The places in the header of the kind and of the first number.
const KIND_OFFSET: usize = 1;
const NUMBERS_OFFSET: usize = 2;

/// The byte of the header that says how to read the change. These numbers are in users' logs.
mod kind {
    pub const STORE: u8 = 0;
    pub const PUBLISH: u8 = 1;
    /// `CLUSTER` and `MEMBERSHIP` are the forms of these changes that have no caller.
    pub const CLUSTER: u8 = 2;
    pub const MEMBERSHIP: u8 = 4;
    pub const LEASE_CHECKPOINT: u8 = 5;
    pub const TICKET_LOGIN: u8 = 6;
    pub const MOVE: u8 = 7;
    pub const TIME: u8 = 8;
    pub const BACKUP: u8 = 9;
    pub const GUARDED: u8 = 30;
    /// The other changes that have a caller. A tag after the caller tells them apart.
    pub const BY_CALLER: u8 = 31;
}

/// The byte after the caller, in a change of the kind [`kind::BY_CALLER`]. A [`UserChange`] has no
/// tag: its own first byte stands there, and is below all of these.
mod tag {
    pub const MEMBERSHIP: u8 = 13;
    pub const CLUSTER: u8 = 14;
    pub const SHARDS: u8 = 15;
    pub const DECIDED: u8 = 16;
    pub const VOTES: u8 = 17;
    pub const COMPARED: u8 = 20;
    pub const FURTHER_LEARNER: u8 = 21;
}

/// A change with its identity: `origin`, `boot` and `sequence`. The boots of a node are numbered on
/// its disk, and sequence numbers grow within a boot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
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
    /// What takes effect when the first copy of this envelope is applied.
    pub change: Change,
}

/// The identity of a change: origin, boot and sequence number.
pub type ChangeName = (NodeId, u64, u64);

/// A change of the replicated state.
///
/// Changes of users, members, alarms, votes and shards need the role root. Those of members and
/// alarms have an older form without a caller, which needs no permission.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Change {
    /// A change of keys or leases without a caller. While authentication is enabled, it is checked
    /// as a change by [`Caller::Nobody`].
    Store(Operation),
    /// A change of keys or leases by a caller who needs permission.
    Guarded(Caller, Operation),
    /// A change of keys in several shards, whose conditions have been evaluated. A node makes it
    /// from a `Store` or a `Guarded`. See [`decided`](crate::decided).
    Decided(Caller, Box<Decided>),
    /// Records for the next leader how many seconds remain of these leases; 0 after a renewal,
    /// which means the full time. See [`lessor`](crate::lessor).
    LeaseCheckpoint(Vec<(LeaseId, u64)>),
    /// A change of users and roles.
    Users(Caller, UserChange),
    /// A change of a member's attributes.
    Publish(Attributes),
    /// A change of the members.
    Membership(Option<Caller>, MembershipChange),
    /// The addition of a learner, with its own limit instead of `LEARNERS_MAX`. The limit is in the
    /// log because members may be configured differently, and must all decide alike.
    FurtherLearner {
        /// The caller, who needs the role root.
        caller: Caller,
        /// The addition.
        change: MembershipChange,
        /// The most learners that the cluster may have afterwards.
        learners_max: u32,
    },
    /// A change of which members vote.
    Votes(Caller, VoteChange),
    /// A change of the cluster's own state: alarms and comparisons.
    Cluster(Option<Caller>, MemberChange),
    /// A change of the shard map.
    Shards(Caller, ShardChange),
    /// A member's part in a [`ShardComparison`](crate::shard_map::ShardComparison).
    Compared {
        /// Always [`Caller::Member`].
        caller: Caller,
        /// The entry that requested the comparison.
        at: Index,
        /// For each shard that the member has hashed, its rank (its index in the shard map) and its
        /// [`View::span_sum`](synod_storage::mvcc::View::span_sum).
        sums: Vec<(u32, u64)>,
    },
    /// A login with a Kerberos ticket.
    TicketLogin(Box<TicketLogin>),
    /// A step of a move from another cluster.
    #[doc(hidden)]
    Move(Box<MoveChange>),
    /// A mark with the leader's time and its revision at that time; `None` if the leader stops
    /// recording times.
    #[doc(hidden)]
    Time(Option<Mark>),
    /// A change of the records of continuous backups.
    #[doc(hidden)]
    Backup(Box<RecordChange>),
}

impl Change {
    /// The format level that it needs.
    pub fn level(&self) -> Level {
        match self {
            Change::Store(_) | Change::Publish(_) => Level::FIRST,
            Change::Cluster(None, _) => Level::ALARMS,
            Change::Guarded(..) | Change::Users(..) => Level::AUTH,
            Change::Membership(None, _) => Level::MEMBERS,
            Change::LeaseCheckpoint(_) => Level::LEASE_CHECKPOINTS,
            Change::Membership(Some(_), _) | Change::Cluster(Some(_), _) => Level::CALLERS,
            Change::Votes(..) => Level::OBSERVERS,
            Change::Shards(_, ShardChange::Auto(_) | ShardChange::Abandon(_)) => Level::PLANNER,
            Change::Shards(_, ShardChange::Intend(_) | ShardChange::Elapse(..)) => Level::INTENTS,
            Change::Shards(..) | Change::Decided(..) | Change::Compared { .. } => Level::SHARDS,
            Change::FurtherLearner { .. } => Level::LEARNERS,
            Change::TicketLogin(_) => Level::TICKETS,
            Change::Move(change) => change.level(),
            Change::Time(_) | Change::Backup(_) => Level::TIMES,
        }
    }

    /// The operation on keys or leases, if it is one.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Change::Store(operation) | Change::Guarded(_, operation) => Some(operation),
            Change::Decided(_, decided) => Some(&decided.operation),
            _ => None,
        }
    }

    /// As [`Change::operation`], or the operation that repeats a change of another cluster.
    #[doc(hidden)]
    pub fn own_or_mirrored_operation(&self) -> Option<&Operation> {
        if let Change::Move(change) = self { change.operation() } else { self.operation() }
    }

    /// The change of the members, if it is one.
    pub fn membership(&self) -> Option<&MembershipChange> {
        match self {
            Change::Membership(_, change) | Change::FurtherLearner { change, .. } => Some(change),
            _ => None,
        }
    }

    /// The most learners that the cluster may have after this change of the members.
    pub(crate) fn learners_max(&self) -> usize {
        match self {
            Change::FurtherLearner { learners_max, .. } => *learners_max as usize,
            _ => LEARNERS_MAX,
        }
    }

    /// The form of a change of members or alarms before [`Level::CALLERS`].
    pub(crate) fn without_caller(self) -> Change {
        match self {
            Change::Membership(_, change) => Change::Membership(None, change),
            Change::Cluster(_, change) => Change::Cluster(None, change),
            change => change,
        }
    }

    /// Whether this change may make `caller`'s earlier decision wrong. A change of the users may
    /// alter the permissions that the decision rests on, and an abandoned shard loses its keys.
    pub(crate) fn conflicts_with(&self, caller: &Caller, decided: &Decided) -> bool {
        match self {
            Change::Store(operation) => decided.is_outdated_by(caller, &Caller::Nobody, operation, None),
            Change::Guarded(writer, operation) => decided.is_outdated_by(caller, writer, operation, None),
            Change::Decided(writer, later) => {
                !later.is_outdated
                    && decided.is_outdated_by(caller, writer, &later.operation, Some(&later.decision))
            }
            Change::Users(_, change) => !matches!(change, UserChange::Login { .. }),
            Change::Shards(_, change) => matches!(change, ShardChange::Abandon(_)),
            _ => false,
        }
    }

    /// Appends the binary form without the header, and returns the kind for the header.
    fn encode(&self, out: &mut Vec<u8>) -> u8 {
        fn plain(kind: u8, body: &impl Codec, out: &mut Vec<u8>) -> u8 {
            body.encode(out);
            kind
        }
        fn tagged(caller: &Caller, tag: u8, body: &impl Codec, out: &mut Vec<u8>) -> u8 {
            caller.encode(out);
            out.put_u8(tag);
            plain(kind::BY_CALLER, body, out)
        }

        match self {
            Change::Store(operation) => {
                operation.encode_into(out);
                kind::STORE
            }
            Change::Publish(attributes) => plain(kind::PUBLISH, attributes, out),
            Change::Cluster(None, change) => plain(kind::CLUSTER, change, out),
            Change::Membership(None, change) => plain(kind::MEMBERSHIP, change, out),
            Change::LeaseCheckpoint(leases) => plain(kind::LEASE_CHECKPOINT, leases, out),
            Change::TicketLogin(login) => plain(kind::TICKET_LOGIN, login, out),
            Change::Move(change) => plain(kind::MOVE, change, out),
            Change::Time(mark) => plain(kind::TIME, mark, out),
            Change::Backup(change) => plain(kind::BACKUP, change, out),
            Change::Guarded(caller, operation) => {
                caller.encode(out);
                operation.encode_into(out);
                kind::GUARDED
            }
            Change::Users(caller, change) => {
                caller.encode(out);
                plain(kind::BY_CALLER, change, out)
            }
            Change::Membership(Some(caller), change) => tagged(caller, tag::MEMBERSHIP, change, out),
            Change::Cluster(Some(caller), change) => tagged(caller, tag::CLUSTER, change, out),
            Change::Shards(caller, change) => tagged(caller, tag::SHARDS, change, out),
            Change::Decided(caller, decided) => tagged(caller, tag::DECIDED, decided, out),
            Change::Votes(caller, change) => tagged(caller, tag::VOTES, change, out),
            Change::Compared { caller, at, sums } => tagged(caller, tag::COMPARED, &(*at, sums.clone()), out),
            Change::FurtherLearner { caller, change, learners_max } => {
                tagged(caller, tag::FURTHER_LEARNER, &(*learners_max, change.clone()), out)
            }
        }
    }

    fn decode(kind: u8, mut bytes: Bytes) -> Option<Change> {
        Some(match kind {
            kind::STORE => Change::Store(Operation::decode(bytes).ok()?),
            kind::PUBLISH => Change::Publish(Codec::from_bytes(bytes)?),
            kind::CLUSTER => Change::Cluster(None, Codec::from_bytes(bytes)?),
            kind::MEMBERSHIP => Change::Membership(None, Codec::from_bytes(bytes)?),
            kind::LEASE_CHECKPOINT => Change::LeaseCheckpoint(Codec::from_bytes(bytes)?),
            kind::TICKET_LOGIN => Change::TicketLogin(Codec::from_bytes(bytes)?),
            kind::MOVE => Change::Move(Codec::from_bytes(bytes)?),
            kind::TIME => Change::Time(Codec::from_bytes(bytes)?),
            kind::BACKUP => Change::Backup(Codec::from_bytes(bytes)?),
            kind::GUARDED => {
                let caller = decode(&mut bytes)?;
                Change::Guarded(caller, Operation::decode(bytes).ok()?)
            }
            kind::BY_CALLER => {
                let caller = decode(&mut bytes)?;
                Change::decode_tagged(caller, bytes)?
            }
            _ => return None,
        })
    }

    /// Decodes the bytes after the caller, in a change of the kind [`kind::BY_CALLER`].
    fn decode_tagged(caller: Caller, bytes: Bytes) -> Option<Change> {
        let tag = *bytes.first()?;
        let body = bytes.slice(1..);
        Some(match tag {
            tag::MEMBERSHIP => Change::Membership(Some(caller), Codec::from_bytes(body)?),
            tag::CLUSTER => Change::Cluster(Some(caller), Codec::from_bytes(body)?),
            tag::SHARDS => Change::Shards(caller, Codec::from_bytes(body)?),
            tag::DECIDED => Change::Decided(caller, Codec::from_bytes(body)?),
            tag::VOTES => Change::Votes(caller, Codec::from_bytes(body)?),
            tag::COMPARED => {
                let (at, sums) = Codec::from_bytes(body)?;
                Change::Compared { caller, at, sums }
            }
            tag::FURTHER_LEARNER => {
                let (learners_max, change) = Codec::from_bytes(body)?;
                Change::FurtherLearner { caller, change, learners_max }
            }
            // A `UserChange` has no tag, so it is decoded from `bytes` and not from `body`.
            _ => Change::Users(caller, Codec::from_bytes(bytes)?),
        })
    }
}

impl Envelope {
    /// The envelope of the change with this identity and [floor](Envelope::floor).
    pub fn new((origin, boot, sequence): ChangeName, floor: u64, change: Change) -> Envelope {
        Envelope { origin, boot, sequence, floor, change }
    }

    /// The binary form, as it is in the log.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(HEADER_BYTES + 256);
        out.put_u8(self.change.level().0);
        // The kind is known only when the change is encoded.
        out.put_u8(0);
        for number in [self.origin.0, self.boot, self.sequence, self.floor] {
            out.put_u64_le(number);
        }
        let kind = self.change.encode(&mut out);
        out[KIND_OFFSET] = kind;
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
        matches!(bytes.get(KIND_OFFSET), Some(&(kind::STORE | kind::GUARDED)))
    }

    /// Whether an encoded envelope has a put without a caller.
    pub(crate) fn is_put(bytes: &[u8]) -> bool {
        bytes.get(KIND_OFFSET) == Some(&kind::STORE)
            && bytes.get(HEADER_BYTES..).is_some_and(Operation::is_encoded_put)
    }

    /// The identity in an encoded envelope, without decoding the change.
    pub fn peek_name(mut bytes: &[u8]) -> Option<ChangeName> {
        if bytes.len() < HEADER_BYTES {
            return None;
        }
        bytes.advance(NUMBERS_OFFSET);
        let origin = NodeId(bytes.get_u64_le());
        let boot = bytes.get_u64_le();
        let sequence = bytes.get_u64_le();
        Some((origin, boot, sequence))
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
        let boot = bytes.get_u64_le();
        let sequence = bytes.get_u64_le();
        let floor = bytes.get_u64_le();

        let change = Change::decode(kind, bytes)?;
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
