//! What a primary keeps for its standby.

use synod_storage::kv::{Space, Span};

use super::super::host::Asked;
use super::*;
use crate::codec::Codec as _;
use crate::move_state::Fence;

const STANDBY: u32 = 7;

impl Member {
    fn with_revisions(last: Revision) -> Member {
        let primary = Member::new();
        for revision in 2..=last {
            let put =
                PutRequest { key: "k".into(), value: revision.to_string().into(), ..PutRequest::default() };
            primary.apply(Change::Store(Operation::Put(put)));
        }
        primary
    }

    fn ask(&self, steps: &[Step]) -> Asked {
        let steps = steps.iter().map(Step::to_bytes).collect();
        let request = Exchange { id: STANDBY, steps, ..Exchange::default() };
        request
            .receive(&*self.view().unwrap(), |changes| self.propose(changes))
            .now_or_never()
            .unwrap()
            .unwrap();
        request.answer(&*self.view().unwrap()).unwrap().asked
    }

    fn offer(&self, revision: Revision, least: Option<Revision>) -> Option<Revision> {
        self.ask(&[Step::Witness { revision, least, holds_history: true }]).witness
    }

    /// The revisions from `from` on, after the sweep has done what it may.
    fn kept_from(&self, from: Revision) -> Option<Vec<Revision>> {
        while self.replica.borrow_mut().idle(Mono::ZERO, &mut Output::default()) {}
        let changes = self.ask(&[Step::AskHistory(from)]).history?;
        Some(changes.iter().map(|change| change.kv.mod_revision).collect())
    }
}

// Guarantee (cluster): A standby leaves no witness in a primary that has lost the last one.
#[test]
fn a_witness_grows_only_in_its_own_history() {
    let primary = Member::with_revisions(9);
    assert_eq!(primary.offer(5, Some(3)), None);
    assert_eq!(primary.offer(3, None), Some(3));
    assert_eq!(primary.offer(6, Some(4)), Some(3));
    assert_eq!(primary.offer(10, Some(3)), Some(3));
    assert_eq!(primary.offer(6, Some(3)), Some(6));
    assert_eq!(primary.offer(5, Some(3)), Some(6));
}

#[test]
fn an_idle_standby_adds_no_entry_and_gets_an_answer_that_older_programs_read() {
    let primary = Member::with_revisions(3);
    primary.offer(3, None);
    let index = primary.replica.borrow().point().index;
    assert_eq!(primary.offer(3, Some(3)), Some(3));
    assert_eq!(primary.ask(&[Step::AskWitness]).witness, Some(3));
    assert_eq!(primary.ask(&[]), Asked::default());
    assert_eq!(primary.replica.borrow().point().index, index);
}

// Guarantee (cluster): A primary keeps the compacted history that its standby lacks, until the hold
// lapses.
#[test]
fn compacted_history_waits_for_a_standby() {
    let primary = Member::with_revisions(9);
    primary.offer(5, None);
    primary.apply(Change::Store(Operation::Compact { revision: 9 }));
    assert_eq!(primary.kept_from(4), None);
    assert_eq!(primary.kept_from(5), Some(vec![5, 6, 7, 8, 9]));

    let holds = Hold::all(&*primary.view().unwrap()).unwrap();
    assert_eq!(holds, [Hold { standby: STANDBY, revision: 5 }]);
    primary.apply(holds[0].lapse());
    assert_eq!(primary.kept_from(5), None);
    assert_eq!(primary.ask(&[Step::AskWitness]).witness, Some(5));
}

#[test]
fn a_hold_lapses_before_the_store_is_full() {
    let lapses = |size_bytes, quota_bytes, hours: u64| {
        let room = Room { size_bytes, quota_bytes, is_short: false };
        Hold::reason_to_lapse(&Default::default(), room, Duration::from_secs(hours * 3_600)).is_some()
    };
    assert!(!lapses(750, 1_000, 1) && !lapses(9_000, 0, 0));
    assert!(lapses(751, 1_000, 0) && lapses(0, 1_000, 2));
}

#[test]
fn a_fence_by_hand_stops_changes_until_a_forced_return() {
    let primary = Member::with_revisions(2);
    assert_eq!(primary.run(pin!(orders::fence(&primary))), Some(Ok(())));
    assert!(!primary.progress().state.takes_changes());

    let back = Order { to: Phase::Following, is_forced: true, ignores_clients: false };
    assert_eq!(primary.run(pin!(orders::order(&primary, back))), Some(Ok(())));
    assert!(primary.progress().state.takes_changes());
}

// Guarantee (cluster): A fence by hand refuses all standbys, and stays while one that leads calls.
#[test]
fn a_fence_by_hand_stays_while_a_standby_leads() {
    let back = Order { to: Phase::Following, is_forced: true, ignores_clients: false };
    let raise = Exchange {
        epoch: 3,
        steps: vec![Step::Fence { is_raised: true }.to_bytes()],
        ..Exchange::of(STANDBY)
    };
    let calls = [(Exchange::of(STANDBY), true), (Exchange::sign_of_life(STANDBY), false), (raise, false)];
    for (call, is_lifted) in calls {
        let primary = Member::with_revisions(2);
        primary.run(pin!(orders::fence(&primary)));
        let mut order = pin!(orders::order(&primary, back));
        assert_eq!(order.as_mut().now_or_never(), None);
        let answer = call.receive(&*primary.view().unwrap(), |it| primary.propose(it)).now_or_never();
        assert!(matches!(answer, Some(Err(MoveError::Obstacle(_)))), "{answer:?}");
        assert_eq!(primary.run(order).unwrap().is_ok(), is_lifted);
        assert_eq!(primary.progress().state.is_fenced(), !is_lifted);
    }
}

// Guarantee (cluster): After a fence by hand, only one standby takes over, and a forced return
// overrules it.
#[test]
fn a_standby_that_leads_takes_the_place_of_a_fence_by_hand() {
    let primary = Member::with_revisions(2);
    primary.run(pin!(orders::fence(&primary)));
    let take = |id| {
        let call = Exchange { epoch: 3, steps: vec![Step::TakeFence.to_bytes()], ..Exchange::of(id) };
        call.receive(&*primary.view().unwrap(), |it| primary.propose(it)).now_or_never().unwrap()
    };
    assert_eq!(take(STANDBY), Ok(()));
    assert_eq!(primary.progress().state.fenced_by(), Some(STANDBY));
    assert!(take(STANDBY + 1).unwrap_err().to_string().contains("another standby"));

    let back = Order { to: Phase::Following, is_forced: true, ignores_clients: false };
    assert_eq!(primary.run(pin!(orders::order(&primary, back))), Some(Ok(())));
    assert_eq!(primary.progress().state.fences.get(&STANDBY), Some(&Fence::OVERRULED));
    assert_eq!(take(STANDBY), Ok(()));
    assert!(primary.progress().state.takes_changes());
}

// Guarantee (cluster): Standbys whose first copies fail do not cost a sound one its witness.
#[test]
fn failed_copies_make_room_for_each_other() {
    let primary = Member::with_revisions(3);
    primary.offer(2, None);
    primary.offer(3, Some(2));
    for standby in 100..200 {
        let step = Step::Witness { revision: 3, least: None, holds_history: false };
        primary.apply(Change::Move(MoveChange { epoch: 0, standby: Some(standby), step }.into()));
    }
    assert_eq!(primary.ask(&[Step::AskWitness]).witness, Some(3));
}

#[test]
fn kept_history_ends_before_skipped_revisions() {
    let primary = Member::with_revisions(3);
    primary.offer(2, None);
    primary.run(pin!(orders::fence(&primary)));
    primary.step(Step::Force { skipped: 100 });
    assert_eq!(primary.kept_from(4), None);
    primary.apply(Change::Store(Operation::Put(PutRequest { key: "k".into(), ..PutRequest::default() })));
    assert_eq!([2, 4].map(|from| primary.kept_from(from)), [Some(vec![2, 3]), None]);
}

// Guarantee (cluster): A member ends a hold that fills its store, also without the leader's entry.
#[test]
fn a_compaction_passes_a_hold_if_the_store_needs_the_room() {
    let primary = Member::new();
    let mut config = ReplicaConfig::new(ME, Configuration::of([ME]));
    config.quota_bytes_max = 10_000;
    primary.replica.replace(Replica::open(config, MemoryKv::new()).unwrap());
    let put = PutRequest { key: "k".into(), value: vec![0; 2_000].into(), ..PutRequest::default() };
    (0..4).for_each(|_| drop(primary.apply(Change::Store(Operation::Put(put.clone())))));
    primary.offer(2, None);
    primary.apply(Change::Store(Operation::Compact { revision: 5 }));
    assert_eq!(primary.kept_from(2), None);
}

#[test]
fn damaged_history_can_be_told_from_history_that_is_gone() {
    let primary = Member::with_revisions(9);
    primary.offer(5, None);
    primary.apply(Change::Store(Operation::Compact { revision: 9 }));
    assert_eq!(primary.kept_from(4), None);
    primary.replica.borrow_mut().engine_mut().damage_block(Space::Log, Span::ALL);
    let ask = |from| Exchange {
        id: STANDBY,
        steps: vec![Step::AskHistory(from).to_bytes()],
        ..Exchange::default()
    };
    let view = primary.view().unwrap();
    assert!(ask(5).answer_unless_damaged(&*view).is_err_and(|error| error.is_damage()));
    assert_eq!(ask(5).answer(&*view).unwrap().asked.history, None);
    assert_eq!(ask(4).answer_unless_damaged(&*view).unwrap().asked.history, None);
}
