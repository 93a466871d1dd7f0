//! What the guard concludes from the greetings of peers, and what it keeps across restarts.

use proptest::prelude::*;
use synod_raft::Term;

use super::*;

/// A member of three.
#[derive(Clone)]
struct Member {
    id: NodeId,
    guard: Guard,
    situation: Situation,
}

impl Member {
    fn on_new_directory(id: u64, directory: u64) -> Member {
        let situation = Situation { voters: [1, 2, 3].map(NodeId).into(), ..Situation::default() };
        let mut member = Member { id: NodeId(id), guard: Guard::new(Lives::new(directory)), situation };
        member.start(directory);
        member
    }

    fn start(&mut self, tag: u64) {
        self.guard.begin(tag, self.situation.records);
        self.situation.committed_at_start = self.situation.committed;
    }

    fn commit(&mut self, index: u64) {
        let last = EntryId { term: Term(1), index: Index(index) };
        (self.situation.records, self.situation.last, self.situation.committed) = (index, last, last.index);
    }

    fn greet(&self, peer: &Member) -> Greeting {
        let greeting = self.guard.greet(peer.id, None, Roster::default(), &self.situation);
        Greeting::from_bytes(greeting.to_bytes()).unwrap()
    }

    fn standing(&self) -> (NodeId, Standing) {
        (self.id, self.guard.standing(&self.situation))
    }

    /// A handshake. Returns this member's verdict and the peer's.
    fn meet(&mut self, peer: &mut Member) -> [Verdict; 2] {
        let (ours, theirs) = (self.greet(peer), peer.greet(self));
        [
            self.guard.meet((self.id, peer.id), None, &theirs, &self.situation),
            peer.guard.meet((peer.id, self.id), None, &ours, &peer.situation),
        ]
    }
}

const ADMITTED: [Verdict; 2] = [Verdict::Admit; 2];
const OTHER: Mismatch = Mismatch::OtherDirectory;

/// Three members that have met.
fn acquainted() -> [Member; 3] {
    let [mut n1, mut n2, mut n3] = [1, 2, 3].map(|id| Member::on_new_directory(id, id));
    assert_eq!([n1.meet(&mut n2), n1.meet(&mut n3), n2.meet(&mut n3)], [ADMITTED; 3]);
    [n1, n2, n3]
}

// Guarantee (recovery): A member that has recovered is admitted by peers that were away, and its
// former directory is then an older copy.
#[test]
fn a_wiped_member_recovers_and_is_a_new_incarnation() {
    let [mut n1, mut n2, mut original] = acquainted();
    let mut wiped = Member::on_new_directory(3, 33);
    assert_eq!(wiped.meet(&mut n1), [Verdict::Recover(OTHER), Verdict::PeerHasLost(OTHER)]);
    assert_eq!(wiped.guard.condition, Condition::Recovering);
    assert_eq!(wiped.meet(&mut n1)[0], Verdict::Wait, "its node does not know it yet");
    wiped.start(34);
    assert_eq!(wiped.meet(&mut n1), ADMITTED);
    assert_eq!(original.clone().meet(&mut n1.clone()), ADMITTED, "its disk was only not mounted");

    wiped.guard.reinstate(Index(9));
    assert!(n1.guard.advance(wiped.id, wiped.guard.lives.present(0), Some(&wiped.standing().1)));
    assert_eq!(wiped.meet(&mut n2), ADMITTED);
    for witness in [&mut n1, &mut n2] {
        assert_eq!(original.clone().meet(witness)[0], Verdict::Recover(OTHER));
    }
    original.guard.reinstate(Index(20));
    assert_eq!(original.meet(&mut n1), ADMITTED);
    assert_eq!(wiped.meet(&mut n1)[0], Verdict::Recover(OTHER));
}

// Guarantee (recovery): A member that was reverted together with its memory notices the loss.
#[test]
fn a_member_whose_present_life_has_gone_back_is_diverged() {
    let [mut n1, _, mut n3] = acquainted();
    n3.commit(10);
    let mut reverted = n3.clone();
    n3.commit(11);
    let seen = n3.guard.lives.present(11);
    assert!(!n1.guard.advance(n3.id, seen, Some(&n3.standing().1)));
    assert_eq!(n3.meet(&mut n1), ADMITTED);
    assert_eq!(reverted.meet(&mut n1)[0], Verdict::Recover(Mismatch::OlderCopy(seen)));
    assert_eq!(reverted.guard.condition, Condition::Diverged);
}

#[test]
fn a_member_that_was_a_cluster_alone_waits_for_a_leader_and_then_sets_its_directory_aside() {
    let [_, mut n2, _] = acquainted();
    let mut alone = Member::on_new_directory(1, 11);
    alone.situation.voters = [alone.id].into();
    assert_eq!(alone.meet(&mut n2)[0], Verdict::Recover(OTHER));
    alone.start(12);
    assert_eq!(alone.meet(&mut n2), [Verdict::Wait; 2]);
    n2.situation.has_leader = true;
    assert_eq!(alone.meet(&mut n2), [Verdict::SetAside(OTHER), Verdict::Wait]);
}

// Guarantee (recovery): A member that is left over from an earlier cluster with the same id does
// not stop the present one.
#[test]
fn members_that_each_know_the_other_with_another_directory_believe_nothing() {
    let [_, _, mut leftover] = acquainted();
    let (mut n1, mut n3) = (Member::on_new_directory(1, 11), Member::on_new_directory(3, 33));
    n1.meet(&mut n3);
    assert_eq!(n1.meet(&mut leftover), [Verdict::Foreign; 2]);
    leftover.guard.condition = Condition::Recovering;
    assert_eq!(n1.meet(&mut leftover)[0], Verdict::Foreign, "it was recovering when its cluster ended");
    leftover.guard.reinstate(Index(9));
    assert_eq!(n1.meet(&mut leftover)[0], Verdict::Foreign, "it has once recovered");
    assert_eq!(n1.guard.condition, Condition::Sound);
}

// Guarantee (recovery): Restarting an outdated copy repeatedly does not get it a vote.
// Guarantee (recovery): A copy of a running member loses its vote if a peer saw the original make
// further progress.
#[test]
fn a_copy_of_a_running_member_stays_without_a_vote_however_often_it_starts() {
    let [mut n1, _, mut n3] = acquainted();
    n3.commit(10);
    let mut copy = n3.clone();
    copy.start(7);
    assert_eq!(copy.clone().meet(&mut n1.clone()), ADMITTED, "the original has not gone on");
    let seen = n3.guard.lives.present(11);
    n1.guard.advance(n3.id, seen, None);
    assert_eq!(copy.meet(&mut n1)[0], Verdict::Recover(Mismatch::OlderCopy(seen)));
    for tag in 100..100 + 2 * crate::lives::LIVES_MAX as u64 {
        copy.start(tag);
        copy.meet(&mut n1);
        assert_eq!(copy.guard.condition, Condition::Recovering);
    }
}

#[test]
fn a_restored_member_gives_way_only_to_a_majority() {
    let [_, mut n2, mut n3] = acquainted();
    let mut restored = Member::on_new_directory(1, 11);
    restored.situation.is_restored = true;
    restored.commit(5);
    assert_eq!(restored.meet(&mut n2)[0], Verdict::Foreign);
    assert_eq!(restored.meet(&mut n3)[0], Verdict::Recover(OTHER));
    assert_eq!(restored.guard.condition, Condition::Diverged);
}

#[test]
fn versions_that_cannot_recover_read_a_greeting_and_are_read() {
    let [n1, n2, _] = acquainted();
    let older: (Credentials, Roster) = decode(&mut n1.greet(&n2).to_bytes()).unwrap();
    let read = Greeting::from_bytes(older.to_bytes()).unwrap();
    assert_eq!(read, Greeting { standing: None, ..n1.greet(&n2) });
}

// Guarantee (recovery): Without a majority of sound members, the advice names the newest copy.
#[test]
fn the_advice_is_given_when_no_majority_is_sound() {
    let [mut n1, mut n2, mut n3] = acquainted();
    n1.commit(37);
    n2.commit(113);
    n3.commit(75);
    let told = |member: &Member| (member.id, Some(member.standing().1));
    let advised = |members: &[&Member]| advice(&members.iter().copied().map(told).collect());
    assert_eq!(advised(&[&n1]), None, "no loss is known");
    n1.guard.condition = Condition::Recovering;
    assert_eq!(advised(&[&n1, &n2, &n3]), None, "the others are a majority");
    let alone = advised(&[&n1, &n3]).unwrap();
    assert_eq!((alone.newest, &alone.unheard), (Some(n3.id), &[n2.id].into()));
    let mixed = advice(&[told(&n1), (n2.id, None)].into()).unwrap();
    assert_eq!((mixed.newest, mixed.unheard), (None, [n3.id].into()), "n2 runs an earlier version");
    let mut wiped = Member::on_new_directory(1, 11);
    wiped.guard.condition = Condition::Recovering;
    assert_eq!(advised(&[&wiped]).unwrap().newest, None);
    assert!(alone.sentences(|id| id.to_string()).contains("no answer from n2: start"));

    n3.guard.condition = Condition::Diverged;
    n3.commit(500);
    let text = advised(&[&n1, &n2, &n3]).unwrap().sentences(|id| id.to_string());
    for part in ["lost at n1, n3", "restart n2 once with --force-new-cluster", "after the loss, at n3"] {
        assert!(text.contains(part), "{text}");
    }
}

proptest! {
    #[test]
    fn arbitrary_greetings_are_refused_or_judged(bytes: Vec<u8>) {
        let [mut n1, n2, _] = acquainted();
        let mut changed = n2.greet(&n1).to_bytes().to_vec();
        changed.iter_mut().rev().zip(bytes).for_each(|(byte, other)| *byte ^= other);
        if let Some(greeting) = Greeting::decode(&mut changed.into()) {
            let verdict = n1.guard.meet((n1.id, n2.id), None, &greeting, &n1.situation);
            let is_accused = matches!(verdict, Verdict::Recover(_) | Verdict::SetAside(_));
            prop_assert_eq!(n1.guard.condition != Condition::Sound, is_accused);
        }
    }
}
