//! The bytes of each kind of message, write and change. They are in users' logs, and other versions
//! read them, so none of them may ever change.

use std::time::Duration;

use bytes::Bytes;
use synod_database::MemberMessage;
use synod_database::auth::{AuthVersion, Caller, UserChange};
use synod_database::backup::{Record, RecordChange};
use synod_database::detector::Probe;
use synod_database::moving::Hold;
use synod_database::shard_map::{Settlement, ShardChange};
use synod_database::times::Mark;
use synod_machine::RequestId;
use synod_storage::mvcc::Operation;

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
