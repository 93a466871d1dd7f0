//! The rounds of a keeper, for surveys that the tests make up.

use synod_machine::NodeId;

use super::survey::{Backups, StandbyHold};
use super::*;
use crate::auth::AuthVersion;
use crate::moving::Hold;
use crate::{Alarm, AlarmKind};

const START_MILLIS: u64 = 1_800_000_000_000;
const REVISION: Revision = 9;
const UPGRADED: Recording = Recording::Automatic { is_founding: false, way_back: Duration::from_secs(100) };

/// A member whose store stays as the test sets it.
struct Member {
    keeper: HistoryKeeper,
    ages: BackupAges,
    facts: Facts,
    leads: bool,
    has_older_peer: bool,
    /// The wall clock at the start.
    start_millis: u64,
    records: Vec<Record>,
    holds: Vec<StandbyHold>,
    last: Option<Mark>,
}

impl Member {
    fn new(recording: Recording) -> Member {
        Member {
            keeper: HistoryKeeper::new(recording, Duration::from_secs(1), Mono::ZERO),
            ages: BackupAges::new(Duration::from_secs(60)),
            facts: Facts::default(),
            leads: true,
            has_older_peer: false,
            start_millis: START_MILLIS,
            records: Vec::new(),
            holds: Vec::new(),
            last: None,
        }
    }

    /// The round at this second after the start. All its proposals are refused.
    fn round(&mut self, second: u64) -> Round {
        let survey = Survey {
            leads: self.leads,
            revision: REVISION,
            backups: Some(Backups { records: self.records.clone(), users: AuthVersion::default() }),
            holds: self.holds.clone(),
            marks: Some(Marks { last: self.last }),
        };
        let now = Mono::from_start(Duration::from_secs(second));
        let situation = Situation {
            now,
            wall_millis: self.start_millis + second * 1_000,
            facts: &self.facts,
            usage: Usage::default(),
            moving: &MoveState::default(),
            has_older_peer: self.has_older_peer,
        };
        let round = self.keeper.review(survey, situation, &mut self.ages);
        for _ in &round.proposals {
            assert_eq!(self.keeper.deadline(), None);
            self.keeper.answered();
        }
        assert_eq!(self.keeper.deadline(), Some(now + Duration::from_secs(1)));
        round
    }

    fn changes(&mut self, second: u64) -> Vec<Change> {
        self.round(second).proposals.into_iter().map(|proposal| proposal.change).collect()
    }
}

fn mark_at(second: u64) -> Change {
    Change::Time(Some(Mark { millis: START_MILLIS + second * 1_000, revision: REVISION }))
}

/// A backup that was last saved at the start.
fn backup(saved: Revision) -> Record {
    Record {
        line: 1,
        writer: 1,
        saved,
        saved_millis: START_MILLIS,
        has_snapshot: true,
        holds_history: true,
        ..Record::default()
    }
}

fn lapse(saved: Revision) -> Change {
    Change::Backup(RecordChange::Lapse(1, saved).into())
}

#[test]
fn only_a_leader_with_a_clock_marks_a_new_revision() {
    let mut member = Member::new(Recording::On);
    assert_eq!(member.changes(0), [mark_at(0)]);
    member.last = Some(Mark { millis: START_MILLIS, revision: REVISION });
    assert_eq!(member.changes(1), []);

    member.last = Some(Mark { millis: START_MILLIS, revision: REVISION - 1 });
    assert_eq!(member.changes(2), [mark_at(2)]);
    member.leads = false;
    assert_eq!(member.changes(3), []);
    member.leads = true;
    member.start_millis = 0;
    assert_eq!(member.changes(4), []);
}

#[test]
fn an_upgraded_cluster_keeps_its_way_back_unless_it_has_a_backup() {
    let mut member = Member::new(UPGRADED);
    member.has_older_peer = true;
    assert_eq!(member.changes(50), []);
    member.has_older_peer = false;
    assert_eq!(member.changes(150), []);
    assert_eq!(member.changes(151), [mark_at(151)]);

    let mut member = Member::new(UPGRADED);
    member.records = vec![Record::default()];
    assert_eq!(member.changes(0), []);
    member.records = vec![backup(REVISION)];
    assert_eq!(member.changes(1), [mark_at(1)]);
}

#[test]
fn a_leader_that_records_no_times_removes_the_marks() {
    let mut member = Member::new(Recording::Off);
    assert_eq!(member.changes(0), []);
    member.last = Some(Mark { millis: START_MILLIS, revision: 2 });
    assert_eq!(member.changes(1), [Change::Time(None)]);
}

#[test]
fn a_backup_that_lacks_a_revision_loses_its_hold_and_sooner_with_an_alarm() {
    let mut member = Member::new(Recording::Off);
    member.records = vec![backup(REVISION)];
    assert_eq!(member.changes(500), []);
    member.records = vec![backup(5)];
    assert_eq!(member.changes(560), []);
    assert_eq!(member.changes(561), [lapse(5)]);

    let mut member = Member::new(Recording::Off);
    member.records = vec![backup(5)];
    member.facts.cluster.alarms.insert(Alarm { member: NodeId(2), kind: AlarmKind::NoSpace });
    assert_eq!(member.changes(5), []);
    assert_eq!(member.changes(6), [lapse(5)]);
}

#[test]
fn a_stuck_backup_is_logged_every_ten_minutes() {
    let mut member = Member::new(Recording::Off);
    member.records = vec![backup(5)];
    assert_eq!([60, 61, 661, 662].map(|second| member.round(second).notices.len()), [0, 1, 0, 1]);
    member.records = vec![backup(REVISION)];
    assert_eq!(member.round(663).notices, [Notice::BackupIsCurrent(String::new())]);
    assert_eq!(member.round(664).notices, []);
}

#[test]
fn the_hold_of_a_standby_ends_an_hour_after_it_has_last_advanced() {
    let hold = |revision| Hold { standby: 7, revision };
    let kept = Kept { revision: 4, purpose: "a standby" };
    let mut member = Member::new(Recording::Off);
    member.holds = vec![StandbyHold { hold: hold(3), is_gone: false }];
    assert_eq!(member.round(0), Round::default());

    member.holds[0].hold = hold(4);
    assert_eq!(member.round(100), Round::default());
    assert_eq!(member.round(110).notices, [Notice::HistoryIsKept(kept)]);
    member.holds[0].is_gone = true;
    assert_eq!(member.round(111).notices, [Notice::HistoryIsGone(kept)]);
    assert_eq!(member.round(3_700), Round::default());
    assert_eq!(member.changes(3_701), [hold(4).lapse()]);
}
