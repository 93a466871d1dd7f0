//! Large changes, and many of them at once.

use std::sync::LazyLock;

use bytes::BytesMut;
use synod_database::limits::{CHANGE_BYTES_MAX, MESSAGE_BYTES_MAX, WRITE_BYTES_MAX};
use synod_storage::mvcc::PutRequest;

use super::*;

const MIB: usize = 1 << 20;
const OVERLOADED: Reply = Reply::Refused(Refusal::Overloaded);

fn put_of(bytes: usize) -> Operation {
    static ZEROS: LazyLock<Bytes> = LazyLock::new(|| vec![0; 16 * MIB].into());
    Operation::Put(PutRequest { key: "k".into(), value: ZEROS.slice(..bytes), ..PutRequest::default() })
}

fn puts(count: usize, bytes: usize) -> Command {
    Command::Batch(vec![Command::Propose(Change::Store(put_of(bytes))); count])
}

fn envelope_of_peer(sequence: u64, bytes: usize) -> Bytes {
    changed(of_peer(), |it| (it.sequence, it.change) = (sequence, Change::Store(put_of(bytes)))).encode()
}

/// A configuration with a window of 50 kB at a leader, of 20 kB at a follower, and room for 400 kB.
fn small() -> raft::Config {
    raft::Config { uncommitted_bytes_max: 100_000, inflight_bytes_max: 20_000, ..raft::Config::default() }
}

fn leading_with(config: raft::Config) -> Driver {
    let mut driver = Driver::configured(&[ME], config);
    driver.run();
    driver.fire_next();
    driver.run();
    driver
}

fn following_with(config: raft::Config) -> Driver {
    let mut driver = Driver::configured(&[ME, PEER], config);
    driver.run();
    append(&mut driver, Vec::new());
    driver
}

/// The leader sends these changes after the node's last entry, and commits them.
fn append(driver: &mut Driver, envelopes: Vec<Bytes>) {
    let (term, previous) = (raft::Term(1), driver.group().raft().log().last());
    let indexed = (previous.index.0 + 1..).zip(envelopes);
    let entries: Vec<_> = indexed.map(|(index, it)| entry_with(index, raft::Payload::Command(it))).collect();
    let commit = entries.last().map_or(previous.index, |entry| entry.index);
    let message = raft::Message::Append { term, previous, entries, commit };
    driver.receive(Message::Raft(message));
}

/// Takes the messages out of the network, and returns the forwarded changes.
fn take_forwarded(driver: &mut Driver) -> Vec<Bytes> {
    let mut forwarded = Vec::new();
    for sent in std::mem::take(&mut driver.network) {
        let mut frame = BytesMut::new();
        sent.message.encode(&mut frame);
        assert!(frame.len() <= MESSAGE_BYTES_MAX, "found a message of {} bytes", frame.len());
        if let Message::Forward(envelopes) = sent.message {
            forwarded.extend(envelopes);
        }
    }
    forwarded
}

#[track_caller]
fn assert_writes_fit(driver: &Driver) {
    let largest = driver.log().map(|write| write.to_record().len()).max();
    assert!(largest <= Some(WRITE_BYTES_MAX), "found a write of {largest:?} bytes");
}

/// How many requests were applied, and how many were refused as overloaded.
fn outcomes(driver: &Driver) -> (usize, usize) {
    let count = |is: fn(&Reply) -> bool| driver.replies.iter().filter(|(.., reply)| is(reply)).count();
    (count(|reply| matches!(reply, Reply::Applied { .. })), count(|reply| *reply == OVERLOADED))
}

// Guarantee (node): No write is larger than a record of the log, however many changes wait.
#[test]
fn changes_that_waited_for_a_leader_are_written_in_pieces() {
    let mut driver = Driver::new(&[ME]);
    driver.run();
    driver.command(puts(20, MIB));
    driver.fire_next();
    driver.run();
    assert_eq!(outcomes(&driver), (20, 0));
    assert_writes_fit(&driver);
}

#[test]
fn a_full_frame_of_a_peer_is_written_in_pieces() {
    let envelopes = || (1..=16).map(|sequence| envelope_of_peer(sequence, MIB - 100)).collect::<Vec<_>>();
    let (mut leader, mut follower) = (Driver::leading(), following());
    leader.receive(forward(envelopes()));
    append(&mut follower, envelopes());
    for driver in [leader, follower] {
        assert_eq!(logged(&driver).count(), 16);
        assert_writes_fit(&driver);
    }
}

// Guarantee (node): A change that no entry holds is refused, and holds no other change up.
#[test]
fn a_change_that_is_too_large_is_refused_alone() {
    let mut driver = Driver::leading();
    let largest = CHANGE_BYTES_MAX - (envelope_of_peer(1, 4 * MIB).len() - 4 * MIB);
    let batch = [largest + 1, largest].map(|bytes| Command::Propose(Change::Store(put_of(bytes))));
    assert_eq!(driver.ask(Command::Batch(batch.into())), [Reply::Refused(Refusal::TooLarge)]);
    assert_eq!(outcomes(&driver), (1, 0));
    driver.receive(forward([envelope_of_peer(1, largest + 1), envelope_of_peer(2, 10)]));
    assert_eq!(logged(&driver).count(), 2);
    assert_writes_fit(&driver);
}

// Guarantee (node): The bytes of pending changes are bounded. A burst within the bound succeeds,
// although it is larger than the leader's log takes at once.
#[test]
fn a_burst_is_proposed_window_by_window_and_its_excess_is_refused() {
    let mut driver = leading_with(small());
    driver.command(puts(50, 10_000));
    assert_eq!((logged(&driver).count(), outcomes(&driver)), (5, (0, 10)));
    driver.run();
    assert_eq!(outcomes(&driver), (40, 10));
}

#[test]
fn a_follower_forwards_a_window_and_the_rest_as_it_is_applied() {
    let mut driver = following_with(small());
    driver.command(puts(7, 10_000));
    for expected in [2, 2, 2, 1, 0] {
        let forwarded = take_forwarded(&mut driver);
        assert_eq!(forwarded.len(), expected);
        append(&mut driver, forwarded);
        driver.run();
    }
    assert_eq!(outcomes(&driver), (7, 0));
}

#[test]
fn large_changes_are_sent_again_later_than_small_ones_unless_the_link_was_down() {
    let mut driver = following();
    driver.command(puts(20, MIB));
    assert_eq!(take_forwarded(&mut driver).len(), 8);
    driver.pass(Duration::from_millis(900));
    assert_eq!(take_forwarded(&mut driver).len(), 0);
    driver.step(Input::Link { peer: PEER, up: true });
    assert_eq!(take_forwarded(&mut driver).len(), 8);
}

// Guarantee (node): Under lasting overload, waiting changes are refused before they time out.
#[test]
fn a_change_that_was_held_back_for_half_its_time_is_refused() {
    let mut driver = following_with(small());
    driver.command(puts(7, 10_000));
    for expected in [0, 0, 0, 0, 0, 0, 0, 0, 5] {
        driver.pass(Duration::from_millis(if expected == 0 { 425 } else { 900 }));
        append(&mut driver, Vec::new());
        assert_eq!(outcomes(&driver), (0, expected));
    }
}

// Guarantee (node): A member whose disk or store is far behind takes no more entries.
#[test]
fn a_follower_takes_no_entries_while_it_is_backlogged() {
    let stages: [fn(&mut Driver); 2] = [|driver| _ = driver.sync(), Driver::work];
    for keeps_up in stages {
        let mut driver = following_with(small());
        for sequence in 1..=50 {
            append(&mut driver, vec![envelope_of_peer(sequence, 10_000)]);
            keeps_up(&mut driver);
        }
        assert_eq!(driver.group().raft().last_index().0, 40);
        driver.run();
        append(&mut driver, vec![envelope_of_peer(51, 10_000)]);
        assert_eq!(driver.group().raft().last_index().0, 41);
    }
}

#[test]
fn a_leader_takes_no_proposals_while_its_replica_is_backlogged() {
    let mut driver = leading_with(small());
    for sequence in 1..=50 {
        driver.receive(forward([envelope_of_peer(sequence, 10_000)]));
        driver.sync();
    }
    assert_eq!(logged(&driver).count(), 40);
    assert_eq!(driver.ask(puts(1, 10)), [OVERLOADED]);
    assert!(matches!(driver.ask(puts(1, 10))[..], [Reply::Applied { .. }]));
}
