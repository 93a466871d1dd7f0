//! Messages, writes and envelopes: decoding returns what was encoded, and refuses everything else.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use synod_database::auth::{Access, Caller, UserChange};
use synod_database::change::{CLIENT_URLS_MAX, Change, Envelope};
use synod_database::node::{Message, WIRE_VERSION, Write};
use synod_database::shard_map::{ShardChange, ShardMap};
use synod_database::{
    Alarm, AlarmKind, Attributes, LeaseTime, Level, ListedMember, MemberChange, MemberMessage,
    MembershipAction, MembershipChange, Observed, VoteChange, raft,
};
use synod_machine::{NodeId, RequestId};
use synod_storage::mvcc::{KeyRange, Operation, PutRequest};

pub fn payload() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from)
}

/// A message with these bytes of a replica. Only replicas and the decoder make one.
pub fn shard_messages(bytes: &[u8]) -> Message {
    let header = [WIRE_VERSION, 1, 255, 255, 255, 255, 1, 0, 0, 0, bytes.len() as u8, 0, 0, 0];
    Message::decode([&header[..], bytes].concat().into()).unwrap()
}

pub fn messages() -> impl Strategy<Value = Message> {
    let time = (any::<u64>(), any::<u64>()).prop_map(|(granted, remaining)| LeaseTime {
        granted: Duration::from_nanos(granted),
        remaining: Duration::from_nanos(remaining),
    });
    let forward = prop::collection::vec(payload(), 1..5);
    let lease = (any::<u64>(), any::<u64>(), any::<i64>(), any::<bool>(), prop::option::of(time));
    (forward, lease, 0..7u8).prop_map(|(envelopes, lease, kind)| {
        let (boot, id, lease, renew, time) = lease;
        let id = RequestId(id);
        match kind {
            0 => Message::Forward(envelopes),
            1 => Message::Lease { boot, id, lease, renew },
            2 => Message::LeaseAnswer { boot, id, lease, time },
            3 => Message::LeaseRefused { boot, id },
            4 => Message::Expedite,
            5 => shard_messages(&envelopes[0]),
            _ => Message::Member(MemberMessage::Reads { level: Level(boot as u8), asks: renew }),
        }
    })
}

pub fn changes() -> impl Strategy<Value = Change> {
    let put = (payload(), payload(), any::<i64>(), any::<bool>()).prop_map(|(key, value, lease, prev_kv)| {
        let key = if key.is_empty() { Bytes::from_static(b"k") } else { key };
        Change::Store(Operation::Put(PutRequest { key, value, lease, prev_kv, ..PutRequest::default() }))
    });
    let revoke = any::<i64>().prop_map(|id| Change::Store(Operation::LeaseRevoke { id }));
    let publish = (any::<[u64; 2]>(), ".{0,9}", prop::collection::vec(".{0,9}", 0..4)).prop_map(
        |([member, home], name, client_urls)| {
            Change::Publish(Attributes { member: NodeId(member), home, name, client_urls })
        },
    );
    let alarm = any::<u64>().prop_map(|member| Alarm { member: NodeId(member), kind: AlarmKind::Corrupt });
    let member = prop_oneof![
        alarm.clone().prop_map(MemberChange::Raise),
        alarm.prop_map(MemberChange::Lower),
        Just(MemberChange::Compare),
        any::<[u64; 2]>().prop_map(|[at, hash]| MemberChange::Compared { at: raft::Index(at), hash }),
    ];
    let callers = prop_oneof![
        Just(Caller::Member),
        Just(Caller::Nobody),
        (".{0,9}", any::<u64>()).prop_map(|(name, revision)| Caller::User { name, revision }),
    ];
    let guarded = (callers.clone(), any::<i64>())
        .prop_map(|(caller, id)| Change::Guarded(caller, Operation::LeaseRevoke { id }));
    let range = || (payload(), payload()).prop_map(|(key, end)| KeyRange { key, end });
    let auth = prop_oneof![
        Just(UserChange::Enable),
        (payload(), ".{0,9}", any::<u64>()).prop_map(|(token, user, checked)| UserChange::Login {
            token,
            user,
            checked
        }),
        (".{0,9}", prop::option::of(payload()))
            .prop_map(|(name, password)| UserChange::AddUser { name, password }),
        (".{0,9}", ".{0,9}").prop_map(|(user, role)| UserChange::GrantRole { user, role }),
        (".{0,9}", range()).prop_map(|(role, range)| UserChange::GrantPermission {
            role,
            range,
            access: Access::Write
        }),
        (".{0,9}", range()).prop_map(|(role, range)| UserChange::RevokePermission { role, range }),
    ];
    let auth = (callers.clone(), auth).prop_map(|(caller, change)| Change::Users(caller, change));
    prop_oneof![
        put,
        revoke,
        publish,
        (prop::option::of(callers.clone()), member)
            .prop_map(|(caller, change)| Change::Cluster(caller, change)),
        guarded,
        auth,
        (prop::option::of(callers.clone()), membership())
            .prop_map(|(caller, change)| Change::Membership(caller, change)),
        callers.clone().prop_map(|caller| Change::Votes(caller, VoteChange::Begin)),
        callers
            .clone()
            .prop_map(|caller| Change::Shards(caller, ShardChange::Plan(ShardMap::default().unchanged()))),
        (callers, any::<u64>(), prop::collection::vec(any::<(u32, u64)>(), 0..3))
            .prop_map(|(caller, at, sums)| Change::Compared { caller, at: raft::Index(at), sums }),
        prop::collection::vec(any::<(i64, u64)>(), 0..4).prop_map(Change::LeaseCheckpoint),
    ]
}

fn membership() -> impl Strategy<Value = MembershipChange> {
    let urls = || prop::collection::vec(".{0,9}", 0..3);
    let member =
        || (urls(), any::<bool>()).prop_map(|(peer_urls, is_learner)| ListedMember { peer_urls, is_learner });
    let ids = || prop::collection::btree_set(any::<u64>().prop_map(NodeId), 0..3);
    let founders = prop::collection::btree_map(any::<u64>().prop_map(NodeId), member(), 0..3);
    let observed = (ids(), ids()).prop_map(|(in_touch, in_sync)| Observed { in_touch, in_sync });
    let id = || any::<u64>().prop_map(NodeId);
    let action = prop_oneof![
        (id(), member()).prop_map(|(id, member)| MembershipAction::Add(id, member)),
        id().prop_map(MembershipAction::Remove),
        (id(), urls()).prop_map(|(id, urls)| MembershipAction::Update(id, urls)),
        id().prop_map(MembershipAction::Promote),
        id().prop_map(MembershipAction::Retain),
    ];
    (founders, observed, action).prop_map(|(founders, observed, action)| MembershipChange {
        founders,
        observed,
        action,
    })
}

pub fn envelopes() -> impl Strategy<Value = Envelope> {
    (any::<[u64; 4]>(), changes()).prop_map(|([origin, boot, sequence, floor], change)| {
        Envelope::new((NodeId(origin), boot, sequence), floor, change)
    })
}

pub fn message_bytes(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.freeze()
}

proptest! {
    #[test]
    fn messages_come_back(message in messages()) {
        let bytes = message_bytes(&message);
        prop_assert_eq!(Message::decode(bytes.clone()), Some(message));
        for length in 0..bytes.len() {
            prop_assert_eq!(Message::decode(bytes.slice(..length)), None, "cut at {}", length);
        }
        let longer = [&bytes[..], b"x"].concat();
        prop_assert_eq!(Message::decode(longer.into()), None);
    }

    #[test]
    fn envelopes_come_back(envelope in envelopes()) {
        let bytes = envelope.encode();
        prop_assert_eq!(Envelope::decode(bytes.clone()), Some(envelope));
        for length in 0..bytes.len() {
            prop_assert_eq!(Envelope::decode(bytes.slice(..length)), None, "cut at {}", length);
        }
        prop_assert_eq!(Envelope::decode([&bytes[..], b"x"].concat().into()), None);
    }

    #[test]
    fn boots_come_back(number: u64) {
        let write = Write::Boot { number };
        prop_assert_eq!(Write::decode(write.to_record()), Some(write));
    }

    // Guarantee (hostile): Arbitrary bytes in a message between nodes never cause a panic.
    /// Some of the bytes begin like ours, so that they reach more of the decoders.
    #[test]
    fn arbitrary_bytes_do_no_harm(mut bytes: Vec<u8>, begins: bool, kind in 0..6u8) {
        if begins {
            bytes.splice(0..0, [WIRE_VERSION, kind]);
        }
        if let Some(message) = Message::decode(bytes.clone().into()) {
            prop_assert_eq!(Message::decode(message_bytes(&message)), Some(message));
        }
        if let Some(write) = Write::decode(bytes.clone().into()) {
            prop_assert_eq!(Write::decode(write.to_record()), Some(write));
        }
        if let Some(envelope) = Envelope::decode(bytes.into()) {
            prop_assert_eq!(Envelope::decode(envelope.encode()), Some(envelope));
        }
    }
}

#[test]
fn a_write_of_raft_comes_back() {
    let point = raft::SnapshotMeta::default();
    let write = Write::Raft(raft::Write::Base(point));
    assert_eq!(Write::decode(write.to_record()), Some(write));
}

// Guarantee (hostile): A message cannot cause a large allocation by claiming to contain many
// changes.
#[test]
fn a_claim_of_many_envelopes_allocates_nothing() {
    let mut bytes = message_bytes(&Message::Forward(Vec::new())).to_vec();
    let count = bytes.len() - 4;
    bytes[count..].copy_from_slice(&u32::MAX.to_le_bytes());
    assert_eq!(Message::decode(bytes.into()), None);
}

#[test]
fn what_is_too_long_for_a_member_is_cut_between_characters() {
    let long = format!("x{}", "ü".repeat(40_000));
    let attributes = Attributes {
        member: NodeId(1),
        home: 2,
        name: long.clone(),
        client_urls: vec!["u".to_owned(); CLIENT_URLS_MAX + 1],
    };
    let change = Change::Publish(attributes);
    let envelope = Envelope::new((NodeId(1), 1, 1), 1, change);
    let Some(Envelope { change: Change::Publish(read), .. }) = Envelope::decode(envelope.encode()) else {
        panic!("an entry that cannot be read back stops every replica")
    };
    assert_eq!((read.name.len(), read.client_urls.len()), (65_535, CLIENT_URLS_MAX));
    assert!(long.starts_with(&read.name));
}
