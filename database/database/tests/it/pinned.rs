//! The bytes of each kind of message, write and change. They are in users' logs, and other versions
//! read them, so none of them may ever change. The steps of a move are private, so their bytes are
//! in the tests of the module `move_state`.

use std::time::Duration;

use bytes::Bytes;
use synod_database::MemberMessage;
use synod_database::auth::{Access, AuthVersion, Caller, UserChange};
use synod_database::backup::{Record, RecordChange};
use synod_database::detector::Probe;
use synod_database::moving::Hold;
use synod_database::shard_map::{Abandonment, AutoMode, IntentChange, Plan, Settlement, ShardChange};
use synod_database::times::Mark;
use synod_machine::RequestId;
use synod_storage::mvcc::{KeyRange, Operation};

use crate::bytes::{message_bytes, shard_messages};
use crate::common::*;

/// The bytes of hexadecimal numbers. `7:8` is the number 7 in eight bytes, little-endian.
fn hex(text: &str) -> Bytes {
    let field = |field: &str| {
        let (number, width) = field.split_once(':').unwrap_or((field, "1"));
        u64::from_str_radix(number, 16).unwrap().to_le_bytes().into_iter().take(width.parse().unwrap())
    };
    text.split_whitespace().flat_map(field).collect()
}

pub fn messages() -> [(Message, Bytes); 8] {
    let (boot, id, lease) = (2, RequestId(3), 7);
    let time = Some(LeaseTime { granted: Duration::from_nanos(9), remaining: Duration::from_nanos(8) });
    [
        (Message::Raft(raft::Message::TimeoutNow { term: raft::Term(5) }), "1 0 0:4 1 c 5"),
        (Message::Forward(vec!["a".into(), "bc".into()]), "1 1 0:4 2:4 1:4 61 2:4 62 63"),
        (Message::Expedite, "1 1 0:4 0:4"),
        (shard_messages(b"a"), "1 1 ffffffff:4 1:4 1:4 61"),
        (Message::Lease { boot, id, lease, renew: true }, "1 2 0:4 2:8 3:8 7:8 1"),
        (Message::LeaseAnswer { boot, id, lease, time }, "1 3 0:4 2:8 3:8 7:8 1 9:8 8:8"),
        (Message::LeaseRefused { boot, id }, "1 4 0:4 2:8 3:8"),
        (reads(Level::SHARDS), "1 5 0:4 8 0"),
    ]
    .map(|(message, text)| (message, hex(text)))
}

pub fn writes() -> [(Write, Bytes); 2] {
    [
        (Write::Raft(raft::Write::Vote { term: raft::Term(5), vote: None }), hex("1 0 0:4 1 0 5 0")),
        (Write::Boot { number: 2 }, hex("1 1 2:8")),
    ]
}

pub fn envelopes() -> [(Envelope, Bytes); 21] {
    let (caller, revoke) = (|| Caller::Nobody, || Operation::LeaseRevoke { id: 7 });
    let removal = || MembershipChange {
        founders: [].into(),
        observed: Observed::default(),
        action: MembershipAction::Remove(PEER),
    };
    let attributes = Attributes { member: PEER, home: 5, name: "a".into(), client_urls: Vec::new() };
    let compared = Change::Compared { caller: caller(), at: raft::Index(5), sums: vec![(6, 7)] };
    let learner = Change::FurtherLearner { caller: caller(), change: removal(), learners_max: 3 };
    let authenticator = ("a@R", std::time::Duration::from_nanos(6), [0; 16]);
    let login = synod_database::auth::TicketLogin::new(Some("t".into()), "a".into(), 5, authenticator);
    let backup = |change: RecordChange| Change::Backup(change.into());
    let record = || Record {
        line: 5,
        writer: 6,
        target: "b".into(),
        fetched: 8,
        saved: 7,
        users: AuthVersion { enabled: true, revision: 2 },
        saved_millis: 9,
        has_snapshot: false,
        holds_history: true,
    };
    // The level and the kind, and what follows the identity and the floor.
    [
        (Change::Store(revoke()), "1 0", "1 5 e"),
        (Change::Publish(attributes), "1 1", "2:8 5:8 1:2 61 0:2"),
        (Change::Cluster(None, MemberChange::Compare), "2 2", "2"),
        (Change::Membership(None, removal()), "4 4", "0:4 0:4 0:4 1 2:8"),
        (Change::LeaseCheckpoint(vec![(7, 9)]), "5 5", "1:4 7:8 9:8"),
        (Change::Guarded(caller(), revoke()), "3 1e", "1 1 5 e"),
        (Change::Users(caller(), UserChange::AddRole("a".into())), "3 1f", "1 9 1:4 61"),
        (Change::Membership(Some(caller()), removal()), "6 1f", "1 d 0:4 0:4 0:4 1 2:8"),
        (Change::Cluster(Some(caller()), MemberChange::Compare), "6 1f", "1 e 2"),
        (Change::Shards(caller(), ShardChange::Settle(Settlement::default())), "8 1f", "1 f 1 0:8 0:4 0:8"),
        (Change::Votes(caller(), VoteChange::Begin), "7 1f", "1 11 0"),
        (compared, "8 1f", "1 14 5:8 1:4 6:4 7:8"),
        (learner, "9 1f", "1 15 3:4 0:4 0:4 0:4 1 2:8"),
        (Change::TicketLogin(login.into()), "a 6", "1 1:4 74 1:4 61 5:8 5f 6:8 0:8 0:8"),
        (Hold { standby: 5, revision: 7 }.lapse(), "11 7", "0:4 0 16 5:4 7:8"),
        (Change::Time(Some(Mark { millis: 9, revision: 7 })), "e 8", "1 9:8 7:8"),
        (Change::Time(None), "e 8", "0"),
        (backup(RecordChange::Begin(record())), "e 9", "0 5:8 6:8 1:4 62 8:8 7:8 2:8 1 9:8 0 1"),
        (backup(RecordChange::Report(record(), 4)), "e 9", "1 5:8 6:8 1:4 62 8:8 7:8 2:8 1 9:8 0 1 4:8"),
        (backup(RecordChange::Lapse(5, 7)), "e 9", "2 5:8 7:8"),
        (backup(RecordChange::Forget(5)), "e 9", "3 5:8"),
    ]
    .map(|(change, kind, body)| {
        (Envelope::new((ME, 2, 4), 3, change), hex(&format!("{kind} 1:8 2:8 4:8 3:8 {body}")))
    })
}

#[test]
fn each_kind_has_its_bytes() {
    for (message, bytes) in messages() {
        assert_eq!((message_bytes(&message), Message::decode(bytes.clone())), (bytes, Some(message)));
    }
    for (write, bytes) in writes() {
        assert_eq!((write.to_record(), Write::decode(bytes.clone())), (bytes, Some(write)));
    }
    for (envelope, bytes) in envelopes() {
        assert_eq!((envelope.encode(), Envelope::decode(bytes.clone())), (bytes, Some(envelope)));
    }
}

/// Checks a change against its level and kind, and the bytes after the identity and the floor.
#[track_caller]
fn assert_bytes(change: Change, kind: &str, body: &str) {
    let envelope = Envelope::new((ME, 2, 4), 3, change);
    let bytes = hex(&format!("{kind} 1:8 2:8 4:8 3:8 {body}"));
    assert_eq!((envelope.encode(), Envelope::decode(bytes.clone())), (bytes, Some(envelope)));
}

#[test]
fn each_caller_and_each_change_of_users_has_its_bytes() {
    let user = Caller::User { name: "a".into(), revision: 5 };
    assert_bytes(Change::Users(Caller::Member, UserChange::Enable), "3 1f", "0 0");
    assert_bytes(Change::Users(user, UserChange::Enable), "3 1f", "2 1:4 61 5:8 0");

    let range = || KeyRange { key: "b".into(), end: "c".into() };
    let grant = |access| UserChange::GrantPermission { role: "a".into(), range: range(), access };
    for (change, body) in [
        (UserChange::Disable, "1"),
        (UserChange::Login { token: "t".into(), user: "a".into(), checked: 5 }, "2 1:4 74 1:4 61 5:8"),
        (UserChange::AddUser { name: "a".into(), password: Some("b".into()) }, "3 1:4 61 1:4 62"),
        (UserChange::AddUser { name: "a".into(), password: None }, "4 1:4 61"),
        (UserChange::DeleteUser("a".into()), "5 1:4 61"),
        (UserChange::ChangePassword { name: "a".into(), password: "b".into() }, "6 1:4 61 1:4 62"),
        (UserChange::GrantRole { user: "a".into(), role: "b".into() }, "7 1:4 61 1:4 62"),
        (UserChange::RevokeRole { user: "a".into(), role: "b".into() }, "8 1:4 61 1:4 62"),
        (UserChange::DeleteRole("a".into()), "a 1:4 61"),
        (grant(Access::Read), "b 1:4 61 1:4 62 1:4 63 0"),
        (grant(Access::Write), "b 1:4 61 1:4 62 1:4 63 1"),
        (grant(Access::ReadWrite), "b 1:4 61 1:4 62 1:4 63 2"),
        (UserChange::RevokePermission { role: "a".into(), range: range() }, "c 1:4 61 1:4 62 1:4 63"),
    ] {
        assert_bytes(Change::Users(Caller::Nobody, change), "3 1f", &format!("1 {body}"));
    }
}

#[test]
fn each_change_of_members_votes_and_alarms_has_its_bytes() {
    let learner = || ListedMember { peer_urls: vec!["a".into()], is_learner: true };
    for (action, body) in [
        (MembershipAction::Add(PEER, learner()), "0 2:8 1:2 1:2 61 1"),
        (MembershipAction::Update(PEER, vec!["a".into()]), "2 2:8 1:2 1:2 61"),
        (MembershipAction::Promote(PEER), "3 2:8"),
        (MembershipAction::Retain(PEER), "4 2:8"),
    ] {
        let change = MembershipChange { founders: [].into(), observed: Observed::default(), action };
        assert_bytes(Change::Membership(None, change), "4 4", &format!("0:4 0:4 0:4 {body}"));
    }

    let limit = VoteChange::Limit { founders: [(PEER, learner())].into(), voters: [ME].into() };
    assert_bytes(Change::Votes(Caller::Nobody, limit), "7 1f", "1 11 1 1:4 2:8 1:2 1:2 61 1 1:4 1:8");
    let moved = VoteChange::Move { version: raft::Index(5), from: Some(PEER), to: None };
    assert_bytes(Change::Votes(Caller::Nobody, moved), "7 1f", "1 11 2 5:8 1 2:8 0");

    for (change, body) in [
        (MemberChange::Raise(Alarm { member: PEER, kind: AlarmKind::NoSpace }), "0 2:8 1"),
        (MemberChange::Lower(Alarm { member: PEER, kind: AlarmKind::Corrupt }), "1 2:8 2"),
        (MemberChange::Compared { at: raft::Index(5), hash: 7 }, "3 5:8 7:8"),
    ] {
        assert_bytes(Change::Cluster(None, change), "2 2", body);
    }
}

#[test]
fn each_change_of_shards_has_its_bytes() {
    let plan = changed(Plan::default(), |plan| {
        plan.after = raft::Index(5);
        plan.copies = 3;
        plan.zones.insert(PEER, "a".into());
        plan.shards.push(("b".into(), [ME].into()));
    });
    let abandonment = changed(Abandonment::default(), |abandonment| {
        abandonment.after = raft::Index(5);
        abandonment.rank = 6;
        abandonment.replicas.insert(PEER);
    });
    let intents = changed(IntentChange::default(), |change| {
        change.removed.leaving.insert(PEER);
        change.removed.boundaries.insert("a".into());
        change.added.away.insert(ME, 9);
        change.added.pinned.insert("b".into());
    });
    for (change, kind, body) in [
        (ShardChange::Plan(plan), "8 1f", "0 5:8 3:4 1:4 2:8 1:4 61 1:4 1:4 62 1:4 1:8"),
        (ShardChange::Auto(AutoMode::Off), "b 1f", "2 0"),
        (ShardChange::Auto(AutoMode::Repair), "b 1f", "2 1"),
        (ShardChange::Auto(AutoMode::On), "b 1f", "2 2"),
        (ShardChange::Abandon(abandonment), "b 1f", "3 5:8 6:4 1:4 2:8"),
        (
            ShardChange::Intend(Box::new(intents)),
            "10 1f",
            "4 0 1:4 2:8 0:4 1:4 1:4 61 0:4 0:8 0:4 1:4 1:8 9:8 0:4 1:4 1:4 62 0:8",
        ),
        (ShardChange::Elapse(raft::Index(5), 9), "10 1f", "5 5:8 9:8"),
    ] {
        assert_bytes(Change::Shards(Caller::Nobody, change), kind, &format!("1 f {body}"));
    }
}

/// Only the database can make these values, so they are decoded and encoded again.
#[test]
fn decisions_and_probes_have_their_bytes() {
    let bytes = hex("8 1f 1:8 2:8 4:8 3:8 1 10 5:8 0:4 1:4 7:8 0 1 1:4 1 0:4 1 5 e");
    let envelope = Envelope::decode(bytes.clone()).unwrap();
    let Change::Decided(Caller::Nobody, decided) = &envelope.change else { panic!("found {envelope:?}") };
    assert_eq!((decided.read_at, &decided.leases), (raft::Index(5), &[7].into()));
    assert_eq!((decided.is_outdated, &decided.decision.path[..]), (true, &[true][..]));
    assert_eq!(decided.operation, Operation::LeaseRevoke { id: 7 });
    assert_eq!(envelope.encode(), bytes);

    let bytes = hex("1 5 2:4 5 2:8");
    let message = Message::decode(bytes.clone()).unwrap();
    assert_eq!(message, Message::Member(MemberMessage::Probe(Probe::Reached(PEER))));
    assert_eq!(message_bytes(&message), bytes);
}
