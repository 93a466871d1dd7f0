//! Tests of a single node, with one promise in each.

mod driver;

use std::time::Duration;

use synod_database::proposal::{Change, Envelope};
use synod_database::*;
use synod_machine::*;
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{KeyRange, Operation, Outcome, PutRequest, RangeRequest};

use self::driver::{Driver, ME, PEER};

fn put(key: &'static str, value: &'static str) -> Operation {
    Operation::Put(PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() })
}

fn get(key: &'static str) -> Query {
    let range = KeyRange { key: key.into(), ..KeyRange::default() };
    Query::Range(RangeRequest { range, ..RangeRequest::default() })
}

fn read(key: &'static str) -> Command {
    Command::Read { query: get(key), consistency: Consistency::Linearizable }
}

/// The value in an answer to a read.
fn found(replies: &[Reply]) -> Option<&[u8]> {
    let [Reply::Read { answer: Ok(Answer::Range(range)), .. }] = replies else { panic!("found {replies:?}") };
    range.kvs.first().map(|kv| &kv.value[..])
}

/// The number of entries in the log that revoke the lease.
fn revokes(driver: &Driver, id: i64) -> usize {
    let needle = Change::Store(Operation::LeaseRevoke { id });
    let entries = driver.log().filter_map(|write| match write {
        Write::Raft { write: raft::Write::Append(entries), .. } => Some(entries),
        _ => None,
    });
    let commands = entries.flatten().filter_map(|entry| match &entry.payload {
        raft::Payload::Command(bytes) => Envelope::decode(bytes.clone()),
        _ => None,
    });
    commands.filter(|envelope| envelope.change == needle).count()
}

#[test]
fn nothing_leaves_before_the_boot_number_is_durable() {
    let mut driver = Driver::new(&[ME, PEER]);
    let refused = Input::Receive {
        from: PEER,
        message: Message::Lease { group: GroupId(0), boot: 1, id: RequestId(1), lease: 7, renew: true },
    };
    driver.step(refused);
    driver.fire_next();
    assert_eq!(driver.network, [], "an election, and an answer to a peer, and no word of either");
    driver.sync();
    assert!(driver.network.len() >= 2, "found {:?}", driver.network);
    assert!(matches!(driver.log().next(), Some(Write::Boot { number: 1 })));
}

#[test]
fn a_change_is_answered_when_it_is_durable_and_applied() {
    let mut driver = Driver::leading();
    let id = driver.command(Command::Propose(put("k", "v")));
    assert!(
        driver.jobs().next().is_none() && driver.is_unsynced(),
        "one voter must not commit before its disk"
    );
    driver.sync();
    assert!(matches!(driver.jobs().next(), Some(Job::Apply { .. })));
    assert_eq!(driver.answers(id), []);
    driver.run();
    let [Reply::Applied { revision: 2, outcome: Ok(Outcome::Put(_)) }] = &driver.answers(id)[..] else {
        panic!("expected an answer")
    };
    let mut view = View::default();
    driver.machine(ME).unwrap().inspect(&mut view);
    assert!(view.entries.contains(&("g0.proposals waiting".to_owned(), "0".to_owned())), "found {view:?}");
}

#[test]
fn entries_are_applied_in_the_order_of_the_log_whatever_the_news_of_them_sets_off() {
    // With this flaw a proposal is committed in the same step.
    let flaws = raft::Flaws { reply_before_durable: true, ..Default::default() };
    let mut driver = Driver::configured(&[ME], raft::Config { flaws, ..Default::default() });
    driver.run();
    let id = driver.command(Command::Propose(put("k", "v")));
    // The node is elected, commits its first entry, and then proposes what was waiting for a
    // leader.
    driver.fire_next();
    let entries = driver.jobs().filter_map(|job| match job {
        Job::Apply { entries, .. } => Some(entries),
        _ => None,
    });
    assert_eq!(entries.flatten().map(|entry| entry.index.0).collect::<Vec<_>>(), [1, 2]);
    driver.run();
    assert!(matches!(driver.answers(id)[..], [Reply::Applied { revision: 2, .. }]));
}

#[test]
fn a_change_that_a_snapshot_decided_is_answered_at_once() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let term = raft::Term(1);
    let from_leader =
        |message| Input::Receive { from: PEER, message: Message::Raft { group: GroupId(0), message } };
    let commit = raft::Index(0);
    driver.step(from_leader(raft::Message::Heartbeat { term, commit, round: 1, quiesce: false }));
    let decided = driver.command(Command::Propose(put("k", "v")));
    let open = driver.command(Command::Propose(put("k", "w")));
    driver.run();
    let forwarded = driver.network.iter().filter_map(|sent| match &sent.message {
        Message::Forward { envelopes, .. } => Some(envelopes),
        _ => None,
    });
    let first = forwarded.flatten().next().expect("it goes to the leader").clone();
    // The leader commits the first one, and then has only its store and no entry that this node
    // needs.
    let chunks = snapshot_after(vec![raft::Payload::Noop, raft::Payload::Command(first)], term);
    for (point, chunk) in chunks {
        driver.step(from_leader(raft::Message::Snapshot { term, point, chunk }));
        driver.run();
    }
    assert_eq!(driver.replica().revision(), 2, "the snapshot is installed");
    let refusal = Refusal::TimedOut { leader_known: true };
    assert_eq!(driver.answers(decided), [Reply::Refused(refusal)], "what came of it is not known here");
    assert_eq!(driver.answers(open), [], "it may be committed yet");
    let mut view = View::default();
    driver.machine(ME).unwrap().inspect(&mut view);
    assert!(view.entries.contains(&("g0.proposals waiting".to_owned(), "1".to_owned())), "found {view:?}");
}

/// The chunks of the other node's snapshot after these entries.
fn snapshot_after(payloads: Vec<raft::Payload>, term: raft::Term) -> Vec<(raft::SnapshotMeta, raft::Chunk)> {
    let group = GroupId(0);
    let config = ReplicaConfig::new(PEER, group, raft::Configuration::of([ME, PEER]));
    let mut replica = Replica::open(config, MemoryKv::new()).unwrap();
    let indexed = payloads.into_iter().zip(1..);
    let entries =
        indexed.map(|(payload, index)| raft::Entry { term, index: raft::Index(index), payload }).collect();
    replica.work(Job::Apply { group, boot: 1, entries }, &mut Output::default());
    let (mut chunks, mut cursor, mut point) = (Vec::new(), Some(bytes::Bytes::new()), None);
    while let Some(at) = cursor {
        let mut out = Output::default();
        let job = raft::Job::Read { peer: ME, point: point.clone(), cursor: at };
        replica.work(Job::Snapshot { group, job }, &mut out);
        let Some(Done::Snapshot { done: raft::Done::Read { point: held, chunk, .. }, .. }) = out.done.pop()
        else {
            panic!("a piece cannot be read")
        };
        cursor = chunk.next.clone();
        point = Some(held.clone());
        chunks.push((held, chunk));
    }
    chunks
}

#[test]
fn a_change_of_a_new_format_waits_until_every_member_reads_it() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let heartbeat =
        raft::Message::Heartbeat { term: raft::Term(1), commit: raft::Index(0), round: 1, quiesce: false };
    driver.step(Input::Receive {
        from: PEER,
        message: Message::Raft { group: GroupId(0), message: heartbeat },
    });
    let raise = || {
        let alarm = Alarm { member: ME, kind: AlarmKind::NoSpace };
        Command::Member(MemberChange::Raise(alarm))
    };
    let forwards = |driver: &Driver| {
        driver.network.iter().filter(|sent| matches!(sent.message, Message::Forward { .. })).count()
    };
    let says = |level| Input::Receive {
        from: PEER,
        message: Message::Member(MemberMessage::Reads { level, asks: false }),
    };
    driver.step(Input::Link { peer: PEER, up: true });
    let question = Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks: true });
    driver.run();
    assert!(driver.network.iter().any(|sent| sent.message == question), "found {:?}", driver.network);
    let early = driver.command(raise());
    assert_eq!(driver.answers(early), [Reply::Refused(Refusal::BadTarget)], "a program that does not answer");
    driver.step(says(Level::FIRST));
    let early = driver.command(raise());
    assert_eq!(driver.answers(early), [Reply::Refused(Refusal::BadTarget)], "one that does not read it");
    assert_eq!(forwards(&driver), 0);
    driver.step(says(Level::NEWEST));
    driver.command(raise());
    assert_eq!(forwards(&driver), 1);
    driver.step(Input::Link { peer: PEER, up: true });
    let late = driver.command(raise());
    assert_eq!(driver.answers(late), [Reply::Refused(Refusal::BadTarget)], "another program may have come");
}

#[test]
fn numbers_that_no_peer_can_have_reached_do_no_lasting_harm() {
    let mut driver = Driver::leading();
    let change = || Change::Store(put("k", "v"));
    let lease = Change::Store(Operation::LeaseGrant { id: 7, ttl_seconds: i64::MAX });
    let nonsense = [
        Envelope { origin: PEER, boot: u64::MAX, sequence: 1, floor: 1, change: change() },
        Envelope { origin: PEER, boot: 1, sequence: u64::MAX, floor: 1, change: change() },
        Envelope { origin: PEER, boot: 1, sequence: 1, floor: 2, change: change() },
        Envelope { origin: ME, boot: 9, sequence: 1, floor: 1, change: change() },
        Envelope { origin: NodeId(0), boot: 0, sequence: 0, floor: 0, change: change() },
        Envelope { origin: PEER, boot: 1, sequence: 1, floor: 1, change: lease },
    ];
    let forward = |envelopes: Vec<Envelope>| {
        let envelopes = envelopes.iter().map(Envelope::encode).collect();
        Input::Receive { from: PEER, message: Message::Forward { group: GroupId(0), envelopes } }
    };
    for envelope in nonsense {
        driver.step(forward(vec![envelope]));
        driver.run();
    }
    assert_eq!(driver.replica().revision(), 1, "none of it is in the log");
    driver.step(forward(vec![Envelope { origin: PEER, boot: 1, sequence: 1, floor: 1, change: change() }]));
    driver.run();
    assert_eq!(driver.replica().revision(), 2, "the peer's next change counts");
    let own = driver.command(Command::Propose(put("k", "w")));
    driver.run();
    assert!(matches!(driver.answers(own)[..], [Reply::Applied { revision: 3, .. }]));
}

#[test]
fn a_read_waits_for_what_was_committed_before_it() {
    let mut driver = Driver::leading();
    driver.command(Command::Propose(put("k", "v")));
    driver.sync();
    let read = driver.command(read("k"));
    assert!(!driver.jobs().any(|job| matches!(job, Job::Read { .. })), "the change is not applied yet");
    driver.run();
    assert_eq!(found(&driver.answers(read)), Some(&b"v"[..]));
}

#[test]
fn a_serializable_read_waits_for_nothing() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let read = Command::Read { query: get("k"), consistency: Consistency::Serializable };
    let read = driver.command(read);
    driver.run();
    assert_eq!(found(&driver.answers(read)), None);
}

#[test]
fn an_expired_lease_is_ended_by_one_entry_and_never_early() {
    let mut driver = Driver::leading();
    let grant = Operation::LeaseGrant { id: 7, ttl_seconds: 10 };
    driver.command(Command::Propose(grant));
    driver.command(Command::Propose(Operation::Put(PutRequest {
        key: "leased".into(),
        lease: 7,
        ..PutRequest::default()
    })));
    driver.run();
    driver.pass(Duration::from_secs(6));
    let renewed = driver.command(Command::LeaseRenew(7));
    driver.run();
    let full = Duration::from_secs(10);
    assert_eq!(driver.answers(renewed), [Reply::Lease(Some(LeaseTime { granted: full, remaining: full }))]);
    driver.pass(Duration::from_millis(9_999));
    assert_eq!(revokes(&driver, 7), 0);
    driver.pass(Duration::from_millis(1));
    assert_eq!(revokes(&driver, 7), 1);
    driver.pass(Duration::from_secs(60));
    assert_eq!(revokes(&driver, 7), 1);
    let (gone, read) = (driver.command(Command::LeaseTime(7)), driver.command(read("leased")));
    driver.run();
    assert_eq!(driver.answers(gone), [Reply::Lease(None)]);
    assert_eq!(found(&driver.answers(read)), None, "its key went with it");
    assert_eq!(driver.notes["lease expired"], 1);
}

/// The remaining time of lease 7.
fn remaining(driver: &mut Driver, command: Command) -> Duration {
    let asked = driver.command(command);
    driver.run();
    let [Reply::Lease(Some(time))] = driver.answers(asked)[..] else { panic!("it exists") };
    time.remaining
}

#[test]
fn a_long_lease_ends_however_often_the_leader_changes() {
    let (minute, hour) = (Duration::from_secs(60), Duration::from_secs(3_600));
    let mut driver = Driver::leading();
    driver.command(Command::Propose(Operation::LeaseGrant { id: 7, ttl_seconds: 3_600 }));
    driver.run();
    driver.pass(30 * minute);
    assert_eq!(driver.notes.get("leases checkpointed"), None, "an older program could not read it");
    let alarm = Alarm { member: ME, kind: AlarmKind::NoSpace };
    driver.command(Command::Member(MemberChange::Raise(alarm)));
    driver.run();
    let restart = |driver: &mut Driver| {
        driver.crash(&[ME]);
        driver.run();
        driver.fire_next();
        driver.run();
    };
    // Each time up to five minutes since the last checkpoint are lost.
    driver.pass(6 * minute);
    restart(&mut driver);
    let left = remaining(&mut driver, Command::LeaseTime(7));
    assert!(left <= 30 * minute && left >= 24 * minute, "found {left:?}");
    assert_eq!(remaining(&mut driver, Command::LeaseRenew(7)), hour);
    restart(&mut driver);
    assert_eq!(remaining(&mut driver, Command::LeaseTime(7)), hour, "the renewal was promised");
    for _ in 0..3 {
        assert_eq!(revokes(&driver, 7), 0);
        driver.pass(28 * minute);
        restart(&mut driver);
    }
    let gone = driver.command(Command::LeaseTime(7));
    driver.run();
    assert_eq!(driver.answers(gone), [Reply::Lease(None)]);
}

#[test]
fn who_is_told_that_a_lease_is_gone_finds_nothing_of_it() {
    let mut driver = Driver::leading();
    driver.command(Command::Propose(Operation::LeaseGrant { id: 7, ttl_seconds: 10 }));
    let put = PutRequest { key: "leased".into(), lease: 7, ..PutRequest::default() };
    driver.command(Command::Propose(Operation::Put(put)));
    driver.run();
    driver.replies.clear();
    driver.now = driver.now + Duration::from_secs(10);
    // It has expired. Its revocation is not in the log yet, and later not applied yet.
    let early = [driver.command(Command::LeaseTime(7)), driver.command(Command::LeaseRenew(7))];
    while !driver.is_unsynced() {
        driver.fire_next();
    }
    let late = driver.command(Command::LeaseTime(7));
    let there = driver.command(read("leased"));
    driver.work();
    assert_eq!(found(&driver.answers(there)), Some(&b""[..]));
    assert_eq!(driver.replies, [], "who heard now that it is gone could still find its key");
    driver.run();
    for id in early.into_iter().chain([late]) {
        assert_eq!(driver.answers(id), [Reply::Lease(None)]);
    }
}

#[test]
fn a_crash_keeps_what_was_acknowledged_and_begins_another_session() {
    let mut driver = Driver::leading();
    let id = driver.command(Command::Propose(put("k", "v")));
    driver.run();
    assert_eq!(driver.answers(id).len(), 1);
    driver.command(Command::Propose(put("lost", "v")));
    driver.crash(&[ME]);
    driver.run();
    assert!(driver.log().any(|write| matches!(write, Write::Boot { number: 2 })));
    driver.fire_next();
    driver.run();
    let (kept, lost) = (driver.command(read("k")), driver.command(read("lost")));
    driver.run();
    assert_eq!(found(&driver.answers(kept)), Some(&b"v"[..]));
    assert_eq!(found(&driver.answers(lost)), None);
    // Its request ids begin again, and are not taken for copies of earlier ones.
    let id = driver.command(Command::Propose(put("k", "w")));
    driver.run();
    assert!(matches!(driver.answers(id)[..], [Reply::Applied { revision: 3, .. }]));
}

#[test]
fn without_a_leader_requests_are_answered_when_their_time_is_up() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    let ids = [
        driver.command(Command::Propose(put("k", "v"))),
        driver.command(read("k")),
        driver.command(Command::LeaseRenew(7)),
    ];
    driver.pass(Duration::from_millis(6_999));
    assert_eq!(driver.replies, []);
    driver.pass(Duration::from_millis(1));
    for id in ids {
        let refusal = Refusal::TimedOut { leader_known: false };
        assert_eq!(driver.answers(id), [Reply::Refused(refusal)], "{id:?}");
    }
}

#[test]
fn an_answer_to_an_earlier_life_is_not_taken_for_one_to_this() {
    let mut driver = Driver::new(&[ME, PEER]);
    driver.run();
    driver.crash(&[ME, PEER]);
    driver.run();
    let id = driver.command(Command::LeaseRenew(7));
    let full = Duration::from_secs(10);
    let time = Some(LeaseTime { granted: full, remaining: full });
    let answer = |boot| Input::Receive {
        from: PEER,
        message: Message::LeaseAnswer { group: GroupId(0), boot, id, lease: 7, time },
    };
    driver.step(answer(1));
    assert_eq!(driver.answers(id), [], "its renewal counts from before this life's question");
    driver.step(answer(2));
    assert_eq!(driver.answers(id), [Reply::Lease(time)]);
}

#[test]
fn what_a_peer_forwards_gets_into_the_log_only_if_it_can_be_read_back() {
    let mut driver = Driver::leading();
    let written = driver.log().count();
    let change = Change::Store(put("k", "v"));
    let good = Envelope { origin: PEER, boot: 1, sequence: 1, floor: 1, change }.encode();
    let forward =
        |envelopes| Input::Receive { from: PEER, message: Message::Forward { group: GroupId(0), envelopes } };
    driver.step(forward(vec![good.slice(..good.len() - 1)]));
    driver.run();
    assert_eq!((driver.log().count(), driver.notes["forwarded bytes that are no envelope"]), (written, 1));
    driver.step(forward(vec![good.slice(1..), good.clone(), good]));
    driver.run();
    assert_eq!(driver.replica().view().revision(), 2, "the good one, once");
}

#[test]
fn a_copy_of_what_is_under_way_takes_no_second_place_in_the_log() {
    let mut driver = Driver::leading();
    let forwarded = || {
        let change = Change::Store(put("k", "v"));
        let envelope = Envelope { origin: PEER, boot: 1, sequence: 64, floor: 64, change };
        let message = Message::Forward { group: GroupId(0), envelopes: vec![envelope.encode()] };
        Input::Receive { from: PEER, message }
    };
    let entries = |driver: &Driver| {
        let appends = driver.log().filter_map(|write| match write {
            Write::Raft { write: raft::Write::Append(entries), .. } => Some(entries),
            _ => None,
        });
        appends.flatten().filter(|entry| matches!(entry.payload, raft::Payload::Command(_))).count()
    };
    driver.step(forwarded());
    driver.step(forwarded());
    assert_eq!(entries(&driver), 1, "the first copy waits for the disk");
    driver.run();
    driver.step(forwarded());
    driver.run();
    assert_eq!(entries(&driver), 2, "once committed it is not remembered here: the session table stops it");
}
