//! The bytes of each step of a move. They are in users' logs, and other versions read them, so none
//! of them may ever change.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_storage::mvcc::{KeyChange, KeyValue, Operation};

use super::{MoveChange, Order, Phase, Step, Users};
use crate::auth::UserChange;
use crate::change::{Change, Envelope};

/// The bytes of hexadecimal numbers. `7:8` is the number 7 in eight bytes, little-endian.
fn hex(text: &str) -> Bytes {
    let field = |field: &str| {
        let (number, width) = field.split_once(':').unwrap_or((field, "1"));
        u64::from_str_radix(number, 16).unwrap().to_le_bytes().into_iter().take(width.parse().unwrap())
    };
    text.split_whitespace().flat_map(field).collect()
}

/// Checks a step of the epoch 6 against its level, and the bytes after the epoch.
#[track_caller]
fn assert_bytes(standby: Option<u32>, step: Step, level: &str, body: &str) {
    let change = Change::Move(Box::new(MoveChange { epoch: 6, standby, step }));
    let envelope = Envelope::new((NodeId(1), 2, 4), 3, change);
    let bytes = hex(&format!("{level} 7 1:8 2:8 4:8 3:8 6:4 {body}"));
    assert_eq!((envelope.encode(), Envelope::decode(bytes.clone())), (bytes, Some(envelope)));
}

#[test]
fn each_step_of_the_first_level_has_its_bytes() {
    let users = || Users { revision: 2, changes: vec![UserChange::Disable] };
    let kv = KeyValue {
        key: "a".into(),
        value: "b".into(),
        create_revision: 5,
        mod_revision: 7,
        version: 2,
        lease: 9,
    };
    let changes = vec![KeyChange { kv, sub_revision: 3, deleted: false }];
    let begin = Step::Begin { id: 5, cluster_id: 8, term: 9, compacted: 7, users: users(), is_standby: true };
    for (step, body) in [
        (begin, "0 5:4 8:8 9:8 7:8 2:8 1:4 1 1"),
        (Step::Base { page: 8, changes }, "1 8:4 1:4 1:4 61 1:4 62 5:8 7:8 2:8 9:8 3:4 0"),
        (Step::Mirror { revision: 9, operation: Operation::LeaseRevoke { id: 7 } }, "2 9:8 1 5 e"),
        (Step::Leases(vec![(7, Some(9)), (8, None)]), "3 2:4 7:8 1 9:8 8:8 0"),
        (Step::Users(users()), "4 2:8 1:4 1"),
        (Step::Identify { cluster_id: 8, term: 9 }, "5 8:8 9:8"),
        (Step::Equal { revision: 7, at: 9 }, "6 7:8 9:8"),
        (Step::Note { topic: "a".into(), text: "b".into() }, "7 1:4 61 1:4 62"),
        (Step::Order(Order { to: Phase::Leading, is_forced: true, ignores_clients: false }), "8 5 1 0"),
        (Step::Refuse("a".into()), "9 1:4 61"),
        (Step::Enter(Phase::Idle, String::new()), "a 0 0:4"),
        (Step::Enter(Phase::Copying, String::new()), "a 1 0:4"),
        (Step::Enter(Phase::Following, String::new()), "a 2 0:4"),
        (Step::Enter(Phase::Stale, "a".into()), "a 3 1:4 61"),
        (Step::Enter(Phase::Switching, String::new()), "a 4 0:4"),
        (Step::Enter(Phase::Leading, String::new()), "a 5 0:4"),
        (Step::Enter(Phase::Returning, String::new()), "a 6 0:4"),
        (Step::Enter(Phase::Finished, String::new()), "a 7 0:4"),
        (Step::Unequal, "b"),
        (Step::Overtaken { compacted: 7 }, "c 7:8"),
        (Step::Complete { at: 9, lag: Duration::from_nanos(8) }, "d 9:8 8:8"),
        (Step::Force { skipped: 9 }, "f 9:8"),
    ] {
        assert_bytes(None, step, "d", &format!("0 {body}"));
    }
}

#[test]
fn each_step_of_a_later_level_has_its_bytes() {
    for (step, body) in [
        (Step::ForceStale { skipped: 9 }, "10 9:8"),
        (Step::Replace { cluster_id: 8, term: 9 }, "12 8:8 9:8"),
        (Step::Lapse { standby: 5, revision: 7 }, "16 5:4 7:8"),
        (Step::Witnessed(Some(7)), "17 1 7:8"),
        (Step::Saved(7), "18 7:8"),
        (Step::Revert { page: 8, revision: 7, skipped: 9 }, "19 8:4 7:8 9:8"),
        (Step::FallBehind("a".into()), "1a 1:4 61"),
        (Step::HoldWayBack(7), "1c 7:8"),
        (Step::NamedGrant { id: 7, ttl_seconds: 9 }, "1d 7:8 9:8"),
        (Step::LeasesSince { grants: 5, leases: vec![(7, Some(9))] }, "1e 5:8 1:4 7:8 1 9:8"),
    ] {
        assert_bytes(None, step, "11", &format!("0 {body}"));
    }
}

/// The two questions never enter a log, but a primary of another version reads their steps.
#[test]
fn each_request_of_a_standby_has_its_bytes() {
    for (step, level, body) in [
        (Step::Fence { is_raised: true }, "f", "e 1"),
        (Step::Witness { revision: 7, least: Some(4), holds_history: false }, "11", "13 7:8 1 4:8 0"),
        (Step::AskWitness, "f", "14"),
        (Step::AskHistory(7), "f", "15 7:8"),
        (Step::TakeFence, "11", "1b"),
    ] {
        assert_bytes(Some(5), step, level, &format!("1 5:4 {body}"));
    }
}
