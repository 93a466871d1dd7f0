//! A replica needs data that the others have compacted. It fetches a snapshot for its keys, and the
//! history that is held for a backup.

use std::collections::VecDeque;
use std::time::Duration;

use synod_database::backup::{Record, RecordChange};
use synod_database::raft::Entry;
use synod_machine::{NodeId, Output};
use synod_storage::kv::{MemoryKv, Space, Span};
use synod_storage::mvcc::Operation;

use crate::common::*;

const MEMBERS: [NodeId; 3] = [ME, PEER, NodeId(3)];
/// Far more than the work on such a small store needs.
const IDLE_STEPS_MAX: u32 = 1_000;
const TICK: Duration = Duration::from_millis(100);
/// A little longer than all waits of one transfer.
const ONE_TRANSFER: Duration = Duration::from_secs(40);

/// Three replicas. The first one has lost its keys, and the others are ahead of it.
struct Group {
    replicas: Vec<Replica<MemoryKv>>,
    now: Mono,
    /// Whether the first one has ever reported that nobody can supply its keys.
    was_unrepaired: bool,
    /// A replica that gets no messages.
    silent: Option<NodeId>,
}

/// Four puts of one key and a compaction of all but the last, and then the same again.
fn log() -> Vec<Entry> {
    let round = |revision| std::iter::repeat_n(put("k", 0), 4).chain([Operation::Compact { revision }]);
    let operations = round(5).chain(round(9));
    (1..).zip(operations).map(|(index, operation)| entry(index, INTERNAL, Change::Store(operation))).collect()
}

/// A replica whose snapshots have several chunks.
fn open_member(id: NodeId, engine: MemoryKv) -> Replica<MemoryKv> {
    let config = changed(config(id, &MEMBERS), |it| it.chunk_bytes = 16);
    Replica::open(config, engine).unwrap()
}

impl Group {
    /// The damaged replica waits at the second entry, and has no later one. The others have five.
    fn stalled() -> Group {
        let replicas = Vec::from(MEMBERS.map(|id| open_member(id, MemoryKv::new())));
        let mut group = Group { replicas, now: Mono::ZERO, was_unrepaired: false, silent: None };
        group.stall(0);
        group
    }

    /// Begins the first replica anew, and lets it wait at the second of the five entries that follow
    /// the first `skipped` ones.
    fn stall(&mut self, skipped: usize) {
        for sound in &mut self.replicas[1..] {
            apply(sound, &log()[skipped..skipped + 5]);
            while sound.idle(self.now, &mut Output::default()) {}
        }
        let mut replica = open_member(ME, MemoryKv::new());
        apply(&mut replica, &log()[..=skipped]);
        // A restart empties the cache, which has the key too.
        self.replicas[0] = open_member(ME, replica.into_engine());
        self.replicas[0].engine_mut().damage_block(Space::Current, Span::ALL);
        self.pass(&log()[skipped + 1..skipped + 2]);
    }

    /// Gives the damaged replica further entries.
    fn pass(&mut self, entries: &[Entry]) {
        self.work(Job::Apply { boot: 1, entries: entries.to_vec() });
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + TICK;
            self.work(Job::Repair);
        }
    }

    /// Gives the damaged replica a job, and delivers all messages that follow from it.
    fn work(&mut self, job: Job) {
        let mut jobs = VecDeque::from([(ME, job)]);
        while let Some((from, job)) = jobs.pop_front() {
            let replica = &mut self.replicas[from.0 as usize - 1];
            let mut out = Output::default();
            replica.work(self.now, job, &mut out);
            self.was_unrepaired |= replica.damage().is_unrepaired;
            let mut steps = 0;
            while replica.idle(self.now, &mut out) {
                steps += 1;
                assert!(steps < IDLE_STEPS_MAX, "{from} is busy without any progress");
                self.was_unrepaired |= replica.damage().is_unrepaired;
            }
            self.was_unrepaired |= replica.damage().is_unrepaired;
            for done in out.done {
                if let Done::RepairMessage { to, message } = done
                    && self.silent != Some(to)
                {
                    jobs.push_back((to, Job::RepairMessage { from, message }));
                }
            }
        }
    }

    fn damage(&self) -> DamageReport {
        self.replicas[0].damage()
    }
}

#[test]
fn damage_is_not_called_unrepaired_while_a_sound_member_can_replace_the_store() {
    let mut group = Group::stalled();
    group.wait(ONE_TRANSFER / 2);
    assert!(group.damage().is_being_replaced);
    // A question about the damaged store is then still open when the transfer ends.
    group.silent = Some(PEER);
    group.wait(TICK * 30);
    group.pass(&log()[2..7]);
    assert_eq!(group.damage().replaced, 1);
    assert_eq!(group.damage().stalled_at, None);
    assert!(!group.was_unrepaired);
}

#[test]
fn a_member_recovers_after_one_transfer_whose_snapshot_it_cannot_reach() {
    let mut group = Group::stalled();
    group.wait(ONE_TRANSFER / 2);
    assert!(group.damage().is_being_replaced, "{:?}", group.damage());
    assert!(!group.damage().must_recover);
    group.wait(ONE_TRANSFER / 2);
    assert!(group.damage().must_recover, "{:?}", group.damage());
}

#[test]
fn a_member_that_still_gets_entries_keeps_its_directory_and_takes_the_snapshot() {
    let mut group = Group::stalled();
    group.wait(ONE_TRANSFER / 2);
    group.pass(&log()[2..3]);
    group.wait(ONE_TRANSFER / 2);
    assert!(!group.damage().must_recover, "{:?}", group.damage());
    assert_eq!(group.damage().replaced, 0);
    group.pass(&log()[3..5]);
    group.wait(TICK * 10);
    assert_eq!(group.damage().replaced, 1);
    assert!(!group.replicas[0].is_damaged());
    assert_eq!(group.replicas[0].view().hash().unwrap(), group.replicas[1].view().hash().unwrap());
}

#[test]
fn a_later_transfer_does_not_get_the_snapshot_of_an_abandoned_one() {
    let mut group = Group::stalled();
    group.wait(TICK * 10);
    assert!(group.damage().is_being_replaced);
    group.stall(5);
    group.pass(&log()[7..]);
    group.wait(TICK * 10);
    assert_eq!(group.damage().replaced, 1);
    assert!(!group.was_unrepaired, "the first attempt has failed");
}

#[test]
fn a_sweep_that_needs_the_lost_keys_rests_while_an_entry_waits() {
    let mut group = Group::stalled();
    group.stall(5);
    group.wait(TICK * 30);
    assert!(group.replicas[0].is_compacting());
    assert!(group.damage().stalled_at.is_some());
}

/// The revision after which the backup of [`with_lost_held_history`] lacks the changes.
const SAVED: i64 = 2;

/// Three replicas that have compacted up to revision 5, and of which the first has lost all its
/// changes. The first `holders` of them keep the history for a backup.
fn with_lost_held_history(holders: usize) -> Group {
    let mut replicas = Vec::from(MEMBERS.map(|id| open_member(id, MemoryKv::new())));
    for (rank, replica) in replicas.iter_mut().enumerate() {
        let holds_history = rank < holders;
        let record = Record { line: 1, writer: 1, saved: SAVED, holds_history, ..Record::default() };
        let mut entries = log()[..4].to_vec();
        entries.push(entry(5, INTERNAL, Change::Backup(Box::new(RecordChange::Begin(record)))));
        entries.push(entry(6, INTERNAL, Change::Store(Operation::Compact { revision: 5 })));
        apply(replica, &entries);
        while replica.idle(Mono::ZERO, &mut Output::default()) {}
    }
    replicas[0].engine_mut().damage_block(Space::Log, Span::ALL);
    replicas[0].engine_mut().scrub();
    Group { replicas, now: Mono::ZERO, was_unrepaired: false, silent: None }
}

#[test]
fn history_that_is_held_for_a_backup_is_repaired_although_it_is_compacted() {
    let mut group = with_lost_held_history(MEMBERS.len());
    group.wait(TICK * 10);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
    assert_eq!(group.replicas[0].view().oldest_revision(&Span::ALL), Ok(SAVED + 1));
}

#[test]
fn held_history_waits_for_members_whose_read_errors_pass() {
    let mut group = with_lost_held_history(MEMBERS.len());
    for peer in &mut group.replicas[1..] {
        peer.engine_mut().make_unreadable(Space::Log, Span::ALL);
    }
    // The peers find their errors only when they are asked.
    group.wait(TICK * 100);
    assert!(group.replicas[0].is_damaged());
    for peer in &mut group.replicas[1..] {
        peer.engine_mut().end_read_errors();
        // Each step ends the wait for an answer that this group never delivers.
        for step in 1..100 {
            peer.idle(Mono::ZERO + ONE_TRANSFER * step, &mut Output::default());
        }
        assert!(!peer.is_damaged(), "{:?}", peer.damage());
    }
    group.wait(ONE_TRANSFER);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
    assert_eq!(group.replicas[0].view().oldest_revision(&Span::ALL), Ok(SAVED + 1));
}

#[test]
fn held_history_is_given_up_only_when_every_member_has_said_that_it_lacks_it() {
    let mut group = with_lost_held_history(1);
    group.silent = Some(PEER);
    group.wait(TICK * 100);
    assert!(group.damage().is_unrepaired, "{:?}", group.damage());
    assert_eq!(group.replicas[0].view().oldest_revision(&Span::ALL), Ok(SAVED + 1));
    group.silent = None;
    group.wait(ONE_TRANSFER);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
    assert_eq!(group.replicas[0].view().oldest_revision(&Span::ALL), Ok(5));
    assert_eq!(group.damage().history_given_up_below, Some(5));
}

#[test]
fn a_burst_of_findings_does_not_delay_the_repair_after_a_passing_error() {
    let mut group = with_lost_held_history(MEMBERS.len());
    group.wait(TICK * 10);
    for replica in &mut group.replicas {
        replica.engine_mut().make_unreadable(Space::Current, Span::ALL);
    }
    // Each finding begins another round at once.
    for _ in 0..10 {
        group.replicas[0].engine_mut().make_unreadable(Space::Milestone, Span::ALL);
        group.replicas[0].engine_mut().scrub();
        group.work(Job::Repair);
    }
    assert!(group.damage().is_unrepaired, "{:?}", group.damage());
    group.replicas[0].engine_mut().end_read_errors();
    group.wait(TICK * 10);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
}

/// Three replicas that hold twenty compacted revisions for a backup.
fn with_long_held_history() -> Group {
    let record = Record { line: 1, writer: 1, saved: SAVED, holds_history: true, ..Record::default() };
    let mut changes = vec![Change::Backup(Box::new(RecordChange::Begin(record)))];
    changes.extend(std::iter::repeat_n(Change::Store(put("k", 0)), 24));
    changes.push(Change::Store(Operation::Compact { revision: 24 }));
    let entries = Vec::from_iter((1..).zip(changes).map(|(index, change)| entry(index, INTERNAL, change)));
    let mut replicas = Vec::from(MEMBERS.map(|id| open_member(id, MemoryKv::new())));
    for replica in &mut replicas {
        apply(replica, &entries);
        while replica.idle(Mono::ZERO, &mut Output::default()) {}
    }
    Group { replicas, now: Mono::ZERO, was_unrepaired: false, silent: None }
}

/// The block of the log of changes that has one revision.
fn changes_of(revision: i64) -> Span {
    Span::prefix(revision.to_be_bytes().to_vec().into())
}

#[test]
fn each_hole_in_held_history_has_its_own_time_for_answers() {
    let mut group = with_long_held_history();
    for replica in &mut group.replicas {
        replica.engine_mut().damage_block(Space::Log, changes_of(6));
        replica.engine_mut().damage_block(Space::Log, changes_of(16));
        replica.engine_mut().scrub();
    }
    while group.damage().history_given_up_below.is_none() {
        assert!(group.now < Mono::ZERO + ONE_TRANSFER * 2, "{:?}", group.damage());
        group.wait(TICK);
    }
    group.wait(TICK * 10);
    assert!(group.damage().history_given_up_below < Some(16), "{:?}", group.damage());
    group.wait(ONE_TRANSFER * 2);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
}

#[test]
fn a_hole_does_not_inherit_the_time_of_one_that_an_original_has_filled() {
    let mut group = with_long_held_history();
    for replica in &mut group.replicas {
        replica.engine_mut().make_unreadable(Space::Log, changes_of(6));
        replica.engine_mut().damage_block(Space::Log, changes_of(16));
        replica.engine_mut().scrub();
    }
    group.wait(ONE_TRANSFER);
    group.replicas[0].engine_mut().end_read_errors();
    // The next retry is due within this time, and the second hole needs as long again.
    group.wait(Duration::from_secs(30));
    assert_eq!(group.damage().history_given_up_below, None);
    group.wait(ONE_TRANSFER * 3);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
}

#[test]
fn the_rest_of_a_hole_does_not_inherit_the_time_of_its_beginning() {
    let mut group = with_long_held_history();
    for replica in &mut group.replicas {
        replica.engine_mut().make_unreadable(Space::Log, changes_of(6));
        replica.engine_mut().damage_block(Space::Log, changes_of(7));
        replica.engine_mut().scrub();
    }
    group.wait(ONE_TRANSFER);
    group.replicas[0].engine_mut().end_read_errors();
    group.wait(Duration::from_secs(30));
    assert_eq!(group.damage().history_given_up_below, None);
}

// Guarantee (damage): A peer that has only the beginning of a hole does not keep the repair from
// ending.
#[test]
fn a_hole_whose_beginning_alone_can_be_fetched_is_given_up() {
    let mut group = with_long_held_history();
    let from_six = Span { start: changes_of(6).start, end: changes_of(16).end };
    group.replicas[0].engine_mut().damage_block(Space::Log, from_six);
    for peer in &mut group.replicas[1..] {
        peer.engine_mut().damage_block(Space::Log, changes_of(16));
    }
    for replica in &mut group.replicas {
        replica.engine_mut().scrub();
    }
    group.wait(TICK * 10);
    let fetched_bytes = group.damage().fetched_bytes;
    assert!(fetched_bytes > 0);
    group.wait(ONE_TRANSFER / 2);
    assert_eq!(group.damage().fetched_bytes, fetched_bytes);
    group.wait(ONE_TRANSFER * 2);
    assert!(!group.replicas[0].is_damaged(), "{:?}", group.damage());
}

#[test]
fn held_history_stays_unrepaired_while_a_silent_member_is_asked_again() {
    let mut group = with_long_held_history();
    group.silent = Some(PEER);
    for rank in [0, 2] {
        group.replicas[rank].engine_mut().damage_block(Space::Log, changes_of(6));
        group.replicas[rank].engine_mut().scrub();
    }
    group.wait(TICK * 30);
    for _ in 0..200 {
        assert!(group.damage().is_unrepaired, "{:?}", group.damage());
        group.wait(TICK);
    }
}
