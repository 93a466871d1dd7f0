//! The envelope of a change, which lets it take effect exactly once.

use bytes::{Buf, BufMut, Bytes};
use synod_machine::NodeId;
use synod_storage::mvcc::{LeaseId, Operation};

use crate::auth::{AuthChange, Caller};
use crate::{Attributes, Level, MemberChange, MembershipChange};

/// Level, kind, and four numbers. Equal at every level.
const HEADER_BYTES: usize = 2 + 4 * 8;
/// Kinds of changes.
const GUARDED: u8 = 30;
const AUTH: u8 = 31;
const LEASE_CHECKPOINT: u8 = 5;
/// The most client URLs that a member may publish.
pub const CLIENT_URLS_MAX: usize = 64;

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
    /// Of keys or leases.
    Store(Operation),
    /// Of what a member publishes about itself.
    Publish(Attributes),
    /// Of the cluster's state: alarms and comparisons.
    Member(MemberChange),
    /// Of keys or leases, by somebody who must be permitted it. While users count, the others that
    /// come from a node are taken for [`Caller::Nobody`]'s.
    Guarded(Caller, Operation),
    /// Of users and roles, or of something else that needs the role root.
    Auth(Caller, AuthChange),
    /// Of who is a member.
    Membership(MembershipChange),
    /// Records for the next leader how many seconds remain of these leases; 0 after a renewal, for
    /// all of the time. See [`lessor`](crate::lessor).
    LeaseCheckpoint(Vec<(LeaseId, u64)>),
}

impl Change {
    /// The format level that it needs.
    pub fn level(&self) -> Level {
        match self {
            Change::Store(_) | Change::Publish(_) => Level::FIRST,
            Change::Member(_) => Level::ALARMS,
            Change::Auth(_, AuthChange::Membership(_) | AuthChange::Alarm(_)) => Level::CALLERS,
            Change::Guarded(..) | Change::Auth(..) => Level::AUTH,
            Change::Membership(_) => Level::MEMBERS,
            Change::LeaseCheckpoint(_) => Level::LEASE_CHECKPOINTS,
        }
    }

    /// The operation on keys or leases, if it is one.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Change::Store(operation) | Change::Guarded(_, operation) => Some(operation),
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
            Change::Store(_) => 0,
            Change::Publish(_) => 1,
            Change::Member(_) => 2,
            Change::Guarded(..) => GUARDED,
            Change::Auth(..) => AUTH,
            Change::Membership(_) => 4,
            Change::LeaseCheckpoint(_) => LEASE_CHECKPOINT,
        });
        for number in [self.origin.0, self.boot, self.sequence, self.floor] {
            out.put_u64_le(number);
        }
        match &self.change {
            Change::Store(operation) => operation.encode_into(&mut out),
            Change::Publish(attributes) => attributes.encode(&mut out),
            Change::Member(change) => change.encode(&mut out),
            Change::Guarded(caller, operation) => {
                caller.encode(&mut out);
                operation.encode_into(&mut out);
            }
            Change::Auth(caller, change) => {
                caller.encode(&mut out);
                change.encode(&mut out);
            }
            Change::Membership(change) => change.encode(&mut out),
            Change::LeaseCheckpoint(leases) => {
                out.put_u32_le(leases.len() as u32);
                for (id, seconds) in leases {
                    out.put_i64_le(*id);
                    out.put_u64_le(*seconds);
                }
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
        matches!(bytes.get(1), Some(&(0 | GUARDED)))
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
            0 => Change::Store(Operation::decode(bytes).ok()?),
            1 => {
                let attributes = Attributes::decode(&mut bytes)?;
                bytes.is_empty().then_some(Change::Publish(attributes))?
            }
            2 => Change::Member(MemberChange::decode(bytes)?),
            GUARDED => Change::Guarded(Caller::decode(&mut bytes)?, Operation::decode(bytes).ok()?),
            AUTH => Change::Auth(Caller::decode(&mut bytes)?, AuthChange::decode(bytes)?),
            4 => Change::Membership(MembershipChange::decode(bytes)?),
            LEASE_CHECKPOINT => {
                let count = bytes.try_get_u32_le().ok()?;
                let (leases, rest) = bytes.as_chunks::<16>();
                let lease = |mut bytes: &[u8]| (bytes.get_i64_le(), bytes.get_u64_le());
                let is_whole = rest.is_empty() && leases.len() == count as usize;
                is_whole
                    .then(|| Change::LeaseCheckpoint(leases.iter().map(|bytes| lease(bytes)).collect()))?
            }
            _ => return None,
        };
        (change.level() == level).then_some(Envelope { origin, boot, sequence, floor, change })
    }
}

impl Attributes {
    /// Appends the binary form. Lengths come before texts.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u64_le(self.member.0);
        out.put_u64_le(self.home);
        put_text(out, &self.name);
        out.put_u16_le(self.client_urls.len().min(CLIENT_URLS_MAX) as u16);
        for url in self.client_urls.iter().take(CLIENT_URLS_MAX) {
            put_text(out, url);
        }
    }

    /// Decodes one from the front of `bytes`.
    pub fn decode(bytes: &mut Bytes) -> Option<Attributes> {
        let member = NodeId(bytes.try_get_u64_le().ok()?);
        let home = bytes.try_get_u64_le().ok()?;
        let name = get_text(bytes)?;
        let urls = bytes.try_get_u16_le().ok()?;
        if usize::from(urls) > CLIENT_URLS_MAX {
            return None;
        }
        let client_urls = (0..urls).map(|_| get_text(bytes)).collect::<Option<Vec<String>>>()?;
        Some(Attributes { member, home, name, client_urls })
    }
}

pub(crate) fn put_text(out: &mut impl BufMut, text: &str) {
    let mut bytes = text.len().min(usize::from(u16::MAX));
    // Half a character could not be decoded, and an entry that cannot be decoded stops every
    // replica.
    while !text.is_char_boundary(bytes) {
        bytes -= 1;
    }
    out.put_u16_le(bytes as u16);
    out.put_slice(&text.as_bytes()[..bytes]);
}

pub(crate) fn get_text(bytes: &mut Bytes) -> Option<String> {
    let length = usize::from(bytes.try_get_u16_le().ok()?);
    if bytes.len() < length {
        return None;
    }
    String::from_utf8(bytes.split_to(length).to_vec()).ok()
}
