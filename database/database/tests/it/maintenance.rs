//! A member's decisions about alarms, comparisons and votes.

use std::time::Duration;

use synod_database::maintenance::{
    Action, DiskSpace, Facts, Maintenance, MaintenanceConfig, Purpose, Usage, Verdict,
};
use synod_database::raft::Payload;
use synod_machine::{Mono, NodeId, Output};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{
    DeleteRequest, KeyRange, Operation, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::common::*;

const QUOTA_BYTES: u64 = 10_000;
const NO_SPACE: Alarm = Alarm { member: ME, kind: AlarmKind::NoSpace };
const RAISE: (Purpose, Command) =
    (Purpose::Raise, Command::Propose(Change::Cluster(None, MemberChange::Raise(NO_SPACE))));
const LOWER: (Purpose, Command) =
    (Purpose::Lower, Command::Propose(Change::Cluster(None, MemberChange::Lower(NO_SPACE))));
const COMPARE: (Purpose, Command) =
    (Purpose::Compare, Command::Propose(Change::Cluster(None, MemberChange::Compare)));

/// A replica with its maintenance. The test decides when a command is applied.
struct Member {
    replica: Replica<MemoryKv>,
    maintenance: Maintenance,
    now: Mono,
    leader: NodeId,
    disk: DiskSpace,
}

impl Member {
    /// The leader of so many members.
    fn new(members: u64, settings: MaintenanceConfig) -> Member {
        let voters = Vec::from_iter((1..=members).map(NodeId));
        let replica = open(changed(config(ME, &voters), |it| it.quota_bytes_max = QUOTA_BYTES));
        let maintenance = Maintenance::new(settings, Mono::ZERO, &Facts::of(&replica), replica.usage());
        let mut member =
            Member { replica, maintenance, now: Mono::ZERO, leader: ME, disk: DiskSpace::default() };
        member.maintenance.answered(Mono::ZERO, Purpose::CatchUp, true);
        member
    }

    fn restart(&mut self, settings: MaintenanceConfig) {
        self.maintenance =
            Maintenance::new(settings, self.now, &Facts::of(&self.replica), self.replica.usage());
    }

    fn apply(&mut self, change: Change) {
        let index = self.replica.point().index.0 + 1;
        apply(&mut self.replica, &[entry(index, ME, change)]);
        while self.replica.idle(Mono::ZERO, &mut Output::default()) {}
    }

    fn clear(&mut self) {
        self.apply(Change::Store(Operation::Delete(DeleteRequest {
            range: KeyRange::all(),
            prev_kv: false,
        })));
        self.apply(Change::Store(Operation::Compact { revision: self.replica.revision() }));
    }

    fn step_after(&mut self, seconds: u64) -> Vec<Action> {
        self.now = self.now + Duration::from_secs(seconds);
        self.maintenance.step(self.now, &Facts::of(&self.replica), self.usage(), Some(self.leader))
    }

    /// A later step, at which the store reports this size, and the disk has room.
    fn step_with(&mut self, bytes: u64, is_counting: bool) -> Vec<Action> {
        self.now = self.now + Duration::from_secs(5);
        let usage = changed(self.replica.usage(), |it| (it.bytes, it.is_counting) = (bytes, is_counting));
        self.maintenance.step(self.now, &Facts::of(&self.replica), usage, Some(self.leader))
    }

    #[track_caller]
    fn expect(&mut self, seconds: u64, (purpose, command): (Purpose, Command)) {
        assert_eq!(self.step_after(seconds), [Action::Request(purpose, command)]);
    }

    fn commit(&mut self, (purpose, command): (Purpose, Command)) {
        let Command::Propose(Change::Cluster(None, change)) = command else {
            panic!("expected a member's change, found {command:?}")
        };
        self.apply(Change::Cluster(None, change));
        self.maintenance.answered(self.now, purpose, true);
    }

    fn judge(&self, operation: &Operation) -> Verdict {
        Facts::of(&self.replica).judge_at(operation, self.usage())
    }

    fn usage(&self) -> Usage {
        changed(self.replica.usage(), |it| it.disk = self.disk)
    }
}

fn put_of(bytes: u64) -> Operation {
    Operation::Put(PutRequest {
        key: "k".into(),
        value: vec![0; bytes as usize].into(),
        ..PutRequest::default()
    })
}

// Guarantee (node): A member lowers its `NOSPACE` alarm when there is room, even if that was made
// before the alarm reached the log.
#[test]
fn an_alarm_that_arrives_after_the_room_is_lowered() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    member.apply(Change::Store(put_of(QUOTA_BYTES)));
    member.expect(0, RAISE);
    member.clear();
    assert_eq!(member.step_after(1), []);
    member.commit(RAISE);
    assert_eq!(member.judge(&put_of(1)), Verdict::NoSpace);
    member.expect(0, LOWER);
    member.commit(LOWER);
    assert_eq!((member.step_after(1), member.judge(&put_of(1))), (vec![], Verdict::Accept));
}

#[test]
fn an_alarm_from_before_the_start_is_lowered_also_if_it_comes_with_the_catch_up() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    member.apply(Change::Cluster(None, MemberChange::Raise(NO_SPACE)));
    member.expect(0, LOWER);
}

#[test]
fn an_alarm_from_before_the_start_is_lowered_also_if_it_is_committed_after_the_catch_up() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    let commit = |member: &mut Member, boot, change| {
        let index = member.replica.point().index.0 + 1;
        let envelope = Envelope::new((ME, boot, index), 0, Change::Cluster(None, change));
        let entries = vec![entry_with(index, Payload::Command(envelope.encode()))];
        work(&mut member.replica, Job::Apply { boot: 2, entries });
    };
    commit(&mut member, 1, MemberChange::Lower(NO_SPACE));
    assert_eq!([member.step_after(0), member.step_after(1)], [[], []]);
    commit(&mut member, 1, MemberChange::Raise(NO_SPACE));
    member.expect(0, LOWER);
    commit(&mut member, 2, MemberChange::Lower(NO_SPACE));
    member.maintenance.answered(member.now, Purpose::Lower, true);
    assert_eq!(member.step_after(1), []);
    // Now an alarm can only be an operator's.
    commit(&mut member, 2, MemberChange::Raise(NO_SPACE));
    assert_eq!([member.step_after(1), member.step_after(1)], [[], []]);
}

#[test]
fn a_store_that_counts_anew_keeps_its_alarm() {
    for disk in [DiskSpace::default(), DiskSpace::new(0, 1 << 30)] {
        let mut member = Member { disk, ..Member::new(3, MaintenanceConfig::default()) };
        member.apply(Change::Store(put_of(QUOTA_BYTES)));
        member.expect(0, RAISE);
        member.commit(RAISE);
        assert_eq!(member.step_after(1), []);
        assert_eq!(member.step_with(0, true), []);
        assert_eq!(member.step_with(0, false), [Action::Request(LOWER.0, LOWER.1)]);
    }
}

#[test]
fn an_alarm_that_was_raised_during_a_count_ends_when_the_counted_store_shrinks() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    assert_eq!(member.step_after(0), []);
    member.commit(RAISE);
    assert_eq!([member.step_with(10, true), member.step_with(5_000, false)], [[], []]);
    assert_eq!(member.step_with(4_000, false), [Action::Request(LOWER.0, LOWER.1)]);
}

#[test]
fn an_alarm_ends_if_the_store_shrinks_before_its_count_ends() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    assert_eq!(member.step_with(QUOTA_BYTES, true), [Action::Request(RAISE.0, RAISE.1)]);
    member.commit(RAISE);
    assert_eq!(member.step_with(0, true), []);
    assert_eq!(member.step_with(800, false), [Action::Request(LOWER.0, LOWER.1)]);
}

#[test]
fn the_alarm_of_a_large_request_or_an_operator_stays_until_a_compaction() {
    for is_by_hand in [false, true] {
        let mut member = Member::new(3, MaintenanceConfig::default());
        member.apply(Change::Store(put_of(QUOTA_BYTES / 2)));
        assert_eq!(member.step_after(0), []);
        if !is_by_hand {
            assert_eq!(member.judge(&put_of(QUOTA_BYTES / 2)), Verdict::Full);
            member.maintenance.refused(member.replica.usage());
            member.expect(0, RAISE);
            assert!(member.maintenance.is_raising());
        }
        member.commit(RAISE);
        assert_eq!([member.step_after(1), member.step_after(1)], [[], []]);
        member.apply(Change::Store(Operation::Compact { revision: 2 }));
        member.expect(1, LOWER);
    }
}

// Guarantee (node): A member raises `NOSPACE` before its disk is full, and lowers it when the disk
// has room again, whoever has made that.
#[test]
fn the_alarm_follows_the_free_space_of_the_disk() {
    for (size_bytes, least_bytes) in [(1 << 40, 128 << 20), (80 << 20, 10 << 20)] {
        let disk = |free_bytes| DiskSpace::new(free_bytes, size_bytes);
        let mut member = Member { disk: disk(least_bytes), ..Member::new(3, MaintenanceConfig::default()) };
        assert_eq!((member.step_after(0), member.judge(&put_of(1))), (vec![], Verdict::Accept));
        member.disk = disk(least_bytes - 1);
        assert_eq!(member.judge(&put_of(1)), Verdict::Full);
        assert_eq!(member.judge(&Operation::Compact { revision: 1 }), Verdict::Accept);
        member.expect(0, RAISE);
        member.commit(RAISE);
        member.disk = disk(least_bytes);
        assert_eq!(member.step_after(1), []);
        member.disk = disk(least_bytes / 2 * 3);
        member.expect(0, LOWER);
    }
}

#[test]
fn a_full_disk_keeps_the_alarm_after_a_restart() {
    let mut member =
        Member { disk: DiskSpace::new(0, 1 << 30), ..Member::new(3, MaintenanceConfig::default()) };
    member.commit(RAISE);
    member.restart(MaintenanceConfig::default());
    member.maintenance.answered(member.now, Purpose::CatchUp, true);
    assert_eq!(member.step_after(1), []);
}

#[test]
fn kubernetes_can_announce_a_compaction_up_to_a_limit() {
    let put = PutRequest { key: "compact_rev_key".into(), value: "17".into(), ..PutRequest::default() };
    let (success, failure) = (vec![RequestOp::Put(put)], vec![RequestOp::Range(RangeRequest::default())]);
    let announcement = Operation::Txn(TxnRequest { success, failure, ..TxnRequest::default() });
    let mut member = Member::new(3, MaintenanceConfig::default());
    member.commit(RAISE);
    for verdict in [Verdict::Accept, Verdict::Accept, Verdict::NoSpace] {
        member.apply(Change::Store(put_of(QUOTA_BYTES)));
        assert_eq!(member.judge(&announcement), verdict);
    }
}

// Guarantee (node): A member that starts on an old, full store raises no alarm before it has caught
// up.
#[test]
fn an_old_store_is_no_reason_for_the_alarm() {
    let mut member = Member::new(1, MaintenanceConfig::default());
    member.apply(Change::Store(put_of(QUOTA_BYTES)));
    member.restart(MaintenanceConfig::default());
    member.maintenance.refused(member.replica.usage());
    assert!(matches!(member.step_after(1)[..], [Action::Request(Purpose::CatchUp, _)]));
    member.clear();
    member.maintenance.answered(member.now, Purpose::CatchUp, true);
    assert_eq!(member.step_after(1), []);
}

#[test]
fn a_member_that_was_without_a_leader_catches_up_before_it_raises_the_alarm() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    let (facts, usage) = (Facts::of(&member.replica), member.replica.usage());
    assert_eq!(member.maintenance.step(member.now, &facts, usage, None), []);
    member.apply(Change::Store(put_of(QUOTA_BYTES)));
    assert!(matches!(member.step_after(10)[..], [Action::Request(Purpose::CatchUp, _)]));
    member.maintenance.answered(member.now, Purpose::CatchUp, true);
    assert!(matches!(member.step_after(1)[..], [Action::Request(Purpose::Raise, _)]));
}

// Guarantee (node): A corrupt leader offers its leadership to each sound voter in turn.
#[test]
fn a_corrupt_leader_hands_over() {
    let mut member = Member::new(4, MaintenanceConfig::default());
    member.leader = PEER;
    for id in [ME, PEER] {
        member.apply(Change::Cluster(
            None,
            MemberChange::Raise(Alarm { member: id, kind: AlarmKind::Corrupt }),
        ));
    }
    assert_eq!(
        (member.step_after(0), member.judge(&put_of(1))),
        (vec![Action::EndWatches], Verdict::Corrupt)
    );
    member.leader = ME;
    for heir in [3, 4, 3] {
        member.expect(1, (Purpose::HandOver, Command::Transfer(NodeId(heir))));
        member.maintenance.answered(member.now, Purpose::HandOver, false);
    }
}

#[test]
fn a_start_with_keys_is_compared_unless_that_closes_the_way_back() {
    for is_upgraded in [false, true] {
        let mut member = Member::new(3, MaintenanceConfig::default());
        member.apply(Change::Store(put_of(1)));
        let mut settings = MaintenanceConfig::default();
        settings.is_upgraded = is_upgraded;
        member.restart(settings);
        member.maintenance.answered(member.now, Purpose::CatchUp, true);
        assert_eq!(member.step_after(0), []);
        if is_upgraded {
            assert_eq!(member.step_after(3_600), []);
        }
        member.expect(if is_upgraded { 23 * 3_600 } else { 2 }, COMPARE);
    }
}

#[test]
fn hashes_are_sent_until_they_are_in_the_log() {
    let mut member = Member::new(3, MaintenanceConfig::default());
    member.commit(COMPARE);
    let [Action::Hash(job)] = member.step_after(0)[..] else { panic!("expected a job") };
    member.maintenance.hashed(member.now, job.run(&member.replica.view()));
    let [Action::Request(purpose, command)] = &member.step_after(0)[..] else { panic!("expected hashes") };
    member.maintenance.answered(member.now, *purpose, false);
    member.expect(1, (*purpose, command.clone()));
    member.commit((*purpose, command.clone()));
    assert_eq!(member.step_after(1), []);
    member.expect(600, COMPARE);
}

#[test]
fn the_leader_of_many_founders_keeps_its_own_vote() {
    let mut settings = MaintenanceConfig::default();
    settings.founders = (1..=7).rev().map(|id| (NodeId(id), ListedMember::default())).collect();
    assert_eq!(
        Member::new(7, MaintenanceConfig::default()).step_after(1),
        [],
        "an older program has founded it"
    );
    let actions = Member::new(7, settings).step_after(0);
    let [Action::Request(_, Command::Propose(Change::Votes(_, VoteChange::Limit { voters, .. })))] =
        &actions[..]
    else {
        panic!("expected a limit, found {actions:?}")
    };
    assert_eq!(*voters, [1, 4, 5, 6, 7].map(NodeId).into());
}

// Guarantee (node): A member converts its store only after a wait without peers of older versions.
#[test]
fn the_store_is_converted_once_no_older_peer_has_been_seen_for_a_while() {
    let waiting = |seconds| {
        changed(MaintenanceConfig::default(), |it| {
            (it.convert_after, it.compare_every) = (Some(Duration::from_secs(seconds)), Some(Duration::ZERO));
        })
    };
    let mut member = Member::new(3, waiting(100));
    member.maintenance.set_has_older_peer(true);
    assert_eq!(member.step_after(500), []);
    member.maintenance.set_has_older_peer(false);
    assert_eq!(member.step_after(99), []);
    assert_eq!(member.step_after(1), [Action::ConvertStore]);
    assert_eq!(member.step_after(1_000), []);
    member.maintenance.conversion_failed(member.now);
    assert_eq!(member.step_after(599), []);
    assert_eq!(member.step_after(1), [Action::ConvertStore]);

    let mut ordered = Member::new(3, waiting(0));
    ordered.maintenance.set_has_older_peer(true);
    assert_eq!(ordered.step_after(0), [Action::ConvertStore]);
}
