//! Each rule and guarantee of the guard, on nodes that greet each other by hand.

use std::sync::atomic::{AtomicU64, Ordering};

use synod_guard::Meeting::{Accepted, Outdated, TookOver};
use synod_guard::{Conflict, Greeting, Guard, Ledger, Meeting, Options, Refusal, Start};
use synod_machine::NodeId;
use synod_sim::Stream;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

type Verdict = Result<Meeting, Refusal>;

const THEIR_DISK: Verdict = Ok(Meeting::Conflict(Conflict::TheirDisk));
const OWN_DISK: Verdict = Ok(Meeting::Conflict(Conflict::OwnDisk));

/// A running node. Its clone is a copy of its disk, which runs as another life after a restart.
#[derive(Clone, Debug)]
struct Node {
    id: NodeId,
    options: Options,
    seconds: u64,
    records: u64,
    life: u64,
    guard: Guard,
    disk: Option<Ledger>,
}

fn new_life() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Node {
    /// A node on a disk without a ledger.
    fn new(id: NodeId, options: &Options, records: u64, seconds: u64) -> Node {
        let life = new_life();
        let guard = Guard::new(id, options, None, Start::new(records, life, seconds)).unwrap();
        Node { id, options: options.clone(), seconds, records, life, guard, disk: None }.saved()
    }

    fn empty(id: NodeId, options: &Options) -> Node {
        Node::new(id, options, 0, 100)
    }

    fn save(&mut self) {
        if let Some(ledger) = self.guard.unsaved().cloned() {
            self.guard.saved(self.disk.insert(ledger));
        }
    }

    fn saved(mut self) -> Node {
        self.save();
        self
    }

    fn restart_with(&self, options: &Options) -> Result<Node, Refusal> {
        let life = new_life();
        let guard =
            Guard::new(self.id, options, self.disk.clone(), Start::new(self.records, life, self.seconds))?;
        Ok(Node { options: options.clone(), life, guard, ..self.clone() }.saved())
    }

    fn restart(&self) -> Node {
        self.restart_with(&self.options).unwrap()
    }

    fn restart_often(&self, lives: usize) -> Node {
        (0..lives).fold(self.clone(), |node, _| node.restart())
    }

    fn refusal_at_restart(&self) -> Option<Refusal> {
        self.restart_with(&self.options).err()
    }

    fn take(&mut self, peer: NodeId, greeting: &Greeting) -> Verdict {
        let verdict = self.guard.meet(peer, greeting);
        self.save();
        verdict
    }

    /// Both greet at once. Returns the verdict of this node, and that of the peer.
    fn meet(&mut self, peer: &mut Node) -> [Verdict; 2] {
        let (own, theirs) = (self.guard.greeting(peer.id), peer.guard.greeting(self.id));
        [self.take(peer.id, &theirs), peer.take(self.id, &own)]
    }

    #[track_caller]
    fn join(&mut self, peer: &mut Node) {
        assert_eq!(self.meet(peer), [Ok(Accepted), Ok(Accepted)]);
    }

    fn admits(&self, peer: &Node) -> bool {
        self.guard.admits(peer.id, peer.life)
    }

    /// Writes a record, and sends a message.
    #[track_caller]
    fn vote(&mut self, to: &mut Node) {
        assert!(to.admits(self));
        self.records += 1;
        to.guard.observe(self.id, self.records);
        to.save();
    }
}

fn listing(members: u64) -> Options {
    let mut options = Options::default();
    options.members = Some((1..=members).map(NodeId).collect());
    options
}

fn unanimous() -> Options {
    let mut options = listing(3);
    options.is_unanimous = true;
    options
}

fn taking_over() -> Options {
    let mut options = Options::default();
    options.takes_over = true;
    options
}

/// Three nodes that have met each other, and have a record each.
fn group_at(options: &Options, seconds: u64) -> [Node; 3] {
    let [mut one, mut two, mut three] = [N1, N2, N3].map(|id| Node::new(id, options, 0, seconds));
    one.join(&mut two);
    two.join(&mut three);
    three.join(&mut one);
    one.vote(&mut two);
    two.vote(&mut three);
    three.vote(&mut one);
    [one, two, three]
}

fn group(options: &Options) -> [Node; 3] {
    group_at(options, 100)
}

#[test]
fn a_life_is_admitted_only_when_its_sighting_is_saved() {
    let [mut one, first, _] = group(&listing(3));
    let second = first.restart();
    assert!(one.admits(&first) && !one.admits(&second));
    assert_eq!(one.guard.meet(N2, &second.guard.greeting(N1)), Ok(Accepted));
    assert!(!one.admits(&first) && !one.admits(&second));
    one.save();
    assert!(!one.admits(&first) && one.admits(&second));
    assert!(!one.restart().admits(&second), "each life meets its peers itself");
}

// Guarantee (runtime): A node on an empty disk stops when it meets a peer that knows it.
#[test]
fn an_empty_disk_is_refused() {
    let [mut one, mut two, _] = group(&Options::default());
    let (mut empty, mut stranger) = (Node::empty(N2, &one.options), Node::empty(NodeId(4), &one.options));
    assert_eq!(empty.meet(&mut one), [Err(Refusal::EmptyDisk(N1)), THEIR_DISK]);
    assert_eq!(empty.meet(&mut stranger)[0], Err(Refusal::EmptyDisk(N1)), "no later greeting lets it in");
    assert!(!one.admits(&empty) && !empty.admits(&one) && !empty.admits(&stranger));
    assert_eq!(empty.restart().meet(&mut one)[0], Err(Refusal::EmptyDisk(N1)));
    two = two.restart();
    two.join(&mut one);
}

// Guarantee (runtime): Empty disks that were refused found no group while that peer is down.
#[test]
fn a_refused_empty_disk_waits_for_the_peer_that_knew_better() {
    let [mut one, ..] = group(&listing(3));
    let [mut two, mut three] = [N2, N3].map(|id| {
        let mut empty = Node::empty(id, &one.options);
        assert_eq!(empty.meet(&mut one)[0], Err(Refusal::EmptyDisk(N1)));
        assert!(empty.guard.awaited().eq([]), "no warning may ask for the start of a peer that runs");
        empty.restart().restart()
    });
    two.join(&mut three);
    assert!(!two.admits(&three) && two.guard.awaited().eq([N1]));
    two.join(&mut Node::empty(N1, &one.options));
    assert!(two.admits(&three), "the operator has emptied that disk too");
    assert_eq!(three.meet(&mut one)[0], Err(Refusal::EmptyDisk(N1)));
}

#[test]
fn of_two_replacements_in_the_same_second_one_stops() {
    let [mut one, mut two, _lost] = group(&taking_over());
    let [mut lower, mut higher] = [(); 2].map(|()| Node::new(N3, &taking_over(), 0, 200));
    lower.join(&mut one);
    higher.join(&mut two);
    assert_eq!(lower.meet(&mut two), [OWN_DISK, THEIR_DISK]);
    assert_eq!(higher.meet(&mut one), [Ok(TookOver), THEIR_DISK]);
    higher.join(&mut one);
    assert_eq!(lower.meet(&mut one), [Err(Refusal::Replaced(N1)), Ok(Outdated)]);
    assert!(one.admits(&higher) && two.admits(&higher));
}

// Guarantee (runtime): Of several replacements that start at once, exactly one remains.
#[test]
fn one_of_several_replacements_remains_in_any_order_of_greetings() {
    for seed in 0..2_000_u64 {
        let [one, two, _lost] = group(&taking_over());
        let (mut peers, count) = ([one, two], 2 + seed as usize % 3);
        let mut running: Vec<_> = (0..count).map(|_| Node::new(N3, &taking_over(), 0, 200)).collect();
        let mut random = Stream::named(seed, "greetings");
        for _ in 0..400 {
            let index = random.below(running.len() as u64) as usize;
            let peer = &mut peers[random.below(2) as usize];
            let node = &mut running[index];
            if random.below(2) == 0 {
                peer.take(N3, &node.guard.greeting(peer.id)).unwrap();
            } else if node.take(peer.id, &peer.guard.greeting(N3)).is_err() {
                running.remove(index);
            }
        }
        assert!(running.len() == 1 && peers.iter().all(|peer| peer.admits(&running[0])), "seed {seed}");
    }
}

#[test]
fn only_a_disk_of_the_same_group_reclaims_its_id() {
    let mut reclaiming = taking_over();
    reclaiming.reclaims = true;
    let [mut one, replaced, _] = group_at(&taking_over(), 100);
    Node::new(N2, &one.options, 0, 200).join(&mut one);
    let [mut foreign, mut neighbour] = [N2, N3].map(|id| Node::new(id, &one.options, 0, 50));
    foreign.join(&mut neighbour);
    assert_eq!(foreign.restart_with(&reclaiming).unwrap().meet(&mut one)[0], OWN_DISK);
    assert_eq!(replaced.restart_with(&reclaiming).unwrap().meet(&mut one)[0], Ok(TookOver));
}

// Guarantee (runtime): A copy of a disk is refused by every peer that has seen what it lacks.
#[test]
fn a_copy_from_an_earlier_life_is_refused() {
    let [mut one, backup, mut three] = group(&listing(3));
    backup.restart().join(&mut one);
    let mut restored = backup.restart();
    restored.join(&mut three);
    assert_eq!(restored.meet(&mut one), [Err(Refusal::OldCopy(N1)), Ok(Outdated)]);
    assert!(!one.admits(&restored) && !restored.admits(&three));
    assert_eq!(restored.refusal_at_restart(), Some(Refusal::OldCopy(N1)));
}

#[test]
fn a_copy_from_the_same_life_is_refused_even_if_its_log_has_grown_since() {
    let [mut one, mut two, _] = group(&listing(3));
    let backup = two.clone();
    two.vote(&mut one);
    let mut restored = Node { records: 50, ..backup.restart() }.restart();
    assert_eq!(restored.meet(&mut one), [Err(Refusal::OldCopy(N1)), Ok(Outdated)]);
    two.restart().join(&mut one);
}

#[test]
fn a_log_that_has_shrunk_in_a_life_that_nobody_saw_is_refused() {
    let [_, two, mut three] = group(&listing(3));
    for options in [listing(3), taking_over()] {
        let noted = Node { records: 0, options, ..two.restart() }.refusal_at_restart();
        assert_eq!(noted, Some(Refusal::ShortLog { noted: 1, found: 0 }));
    }
    let mut shrunk = Node { records: 1, ..Node { records: 0, ..two }.restart() }.restart();
    assert_eq!(shrunk.meet(&mut three), [Err(Refusal::OldCopy(N3)), Ok(Outdated)]);
}

#[test]
fn a_sighting_before_the_remembered_lives_is_judged_by_the_log() {
    for lives in [1, 15, 16, 17, 40] {
        let [one, mut two, _] = group(&listing(3));
        let (backup, mut one) = (two.clone(), one);
        two.vote(&mut one);
        assert_eq!(backup.restart_often(lives).meet(&mut one)[0], Err(Refusal::OldCopy(N1)), "{lives}");
        two.restart_often(lives).join(&mut one);
        assert_eq!(two.restart().meet(&mut one)[0], Err(Refusal::OldCopy(N1)), "{lives}");
    }
}

#[test]
fn of_two_clones_only_one_is_admitted() {
    let [mut one, mut two, _] = group(&listing(3));
    let mut clone = two.restart();
    clone.join(&mut one);
    assert!(one.admits(&clone) && !one.admits(&two));
    assert_eq!(two.meet(&mut one), [Err(Refusal::OldCopy(N1)), Ok(Outdated)]);
}

#[test]
fn a_foreign_disk_stops_when_most_of_the_group_contradicts_it() {
    for options in [Options::default(), listing(3), taking_over()] {
        let ([mut one, _, mut three], [_, mut foreign, _]) = (group(&options), group(&options));
        assert_eq!(foreign.meet(&mut one), [OWN_DISK, OWN_DISK]);
        assert_eq!(foreign.meet(&mut one), [OWN_DISK, OWN_DISK], "a peer counts once");
        assert!(!one.admits(&foreign));
        assert_eq!(foreign.meet(&mut three), [Err(Refusal::Conflict(N3, Conflict::OwnDisk)), OWN_DISK]);
    }
}

// Guarantee (runtime): One node from another group cannot stop a node that has kept its disk.
#[test]
fn a_node_of_a_younger_group_replaces_nobody() {
    let ([mut one, ..], [_, mut foreign, _]) = (group_at(&taking_over(), 100), group_at(&taking_over(), 200));
    assert_eq!(one.meet(&mut foreign), [OWN_DISK, Ok(Outdated)]);
    assert!(!one.admits(&foreign) && one.refusal_at_restart().is_none());
}

#[test]
fn a_node_of_a_cloned_group_stops_nobody() {
    let nodes = group(&listing(3));
    let [[mut one, ..], [_, mut cloned, _]] = [(); 2].map(|()| {
        let [mut one, mut two, three] = nodes.each_ref().map(Node::restart);
        one.join(&mut two);
        [one, two, three]
    });
    assert_eq!(one.meet(&mut cloned), [OWN_DISK, OWN_DISK]);
    assert!(!one.admits(&cloned) && one.refusal_at_restart().is_none());
}

#[test]
fn a_contradiction_ends_when_the_right_peer_is_heard() {
    let ([mut one, mut two, _], [_, mut second, mut third]) = (group(&listing(3)), group(&listing(3)));
    assert_eq!(one.meet(&mut second)[0], OWN_DISK);
    two.vote(&mut one);
    assert_eq!(one.meet(&mut third)[0], OWN_DISK);
    assert_eq!(one.meet(&mut second)[0], Err(Refusal::Conflict(N2, Conflict::OwnDisk)));
}

// Guarantee (runtime): A node that was replaced stops for good, whatever the clock of its
// replacement shows.
#[test]
fn a_replaced_node_stops() {
    for seconds in [0, 100, 200] {
        let [mut one, old, mut three] = group(&taking_over());
        let mut new = Node::new(N2, &old.options, 0, seconds);
        if seconds <= 100 {
            assert_eq!(new.meet(&mut one)[0], Ok(TookOver));
        }
        new.join(&mut one);
        new.join(&mut three);
        assert!(one.admits(&new) && !one.admits(&old));
        let mut returned = old.restart();
        assert_eq!(returned.meet(&mut three), [Err(Refusal::Replaced(N3)), Ok(Outdated)]);
        assert_eq!(returned.refusal_at_restart(), Some(Refusal::Replaced(N3)));
    }
}

#[test]
fn an_old_copy_takes_over_and_the_two_do_not_take_turns() {
    let [mut one, mut two, _] = group(&taking_over());
    let mut restored = two.restart();
    two.vote(&mut one);
    two.vote(&mut one);
    assert_eq!(restored.meet(&mut one), [Ok(TookOver), Ok(Outdated)]);
    restored.join(&mut one);
    assert_eq!(two.meet(&mut one)[0], Err(Refusal::Replaced(N1)));
    restored.restart().join(&mut one);
    assert_eq!(restored.meet(&mut one)[0], Err(Refusal::Replaced(N1)), "a clone has displaced it");
    assert_eq!(restored.refusal_at_restart(), Some(Refusal::Replaced(N1)));
}

#[test]
fn a_generation_is_not_shown_before_it_is_saved() {
    let [one, ..] = group(&taking_over());
    let mut new = Node::new(N2, &one.options, 0, 0);
    let before = new.guard.greeting(N3);
    assert_eq!(new.guard.meet(N1, &one.guard.greeting(N2)), Ok(TookOver));
    assert_eq!(new.guard.greeting(N3), before);
    assert_ne!(new.saved().guard.greeting(N3), before);
}

#[test]
fn a_refused_disk_may_take_over_at_its_next_start() {
    let [mut one, ..] = group(&Options::default());
    let mut empty = Node::empty(N2, &one.options);
    assert_eq!(empty.meet(&mut one)[0], Err(Refusal::EmptyDisk(N1)));
    let mut new = empty.restart_with(&taking_over()).unwrap();
    assert_eq!(new.meet(&mut one)[0], Ok(TookOver));
    new.restart_with(&Options::default()).unwrap().join(&mut one);
    assert_eq!(Node::empty(N2, &one.options).meet(&mut one)[0], Err(Refusal::EmptyDisk(N1)));
}

// Guarantee (runtime): A list of members that never changes is the same at every start and peer.
#[test]
fn another_list_is_refused_at_a_start_and_at_a_peer() {
    let [mut one, two, _] = group(&listing(3));
    let [saved, given] = [3, 2].map(|members| listing(members).members.unwrap());
    let refusal = Refusal::OtherMembers { saved: saved.clone(), given: given.clone() };
    assert_eq!(two.restart_with(&listing(2)).err(), Some(refusal.clone()));
    assert_eq!(two.restart_with(&Options::default()).unwrap().restart_with(&listing(2)).err(), Some(refusal));
    let [own, theirs] = Node::empty(N2, &listing(2)).meet(&mut one);
    assert_eq!(own, Err(Refusal::Conflict(N1, Conflict::Members(saved))));
    assert_eq!(theirs, Ok(Meeting::Conflict(Conflict::Members(given))));
}

#[test]
fn a_new_node_may_correct_its_list_and_strangers_have_no_say() {
    let mut one = Node::empty(N1, &listing(2)).restart_with(&listing(3)).unwrap();
    for stranger in 4..=9 {
        let [own, theirs] = one.meet(&mut Node::empty(NodeId(stranger), &listing(9)));
        assert!(matches!((own, theirs), (Ok(Meeting::Conflict(_)), Err(_))));
    }
    let alone = Node::empty(N1, &listing(1));
    assert!(alone.restart_with(&listing(3)).is_err(), "a group of one may have decided at once");
}

// Guarantee (runtime): After a unanimous founding, no member admits an empty disk.
#[test]
fn a_unanimous_founding_waits_for_all() {
    let [mut one, mut two, mut three] = [N1, N2, N3].map(|id| Node::empty(id, &unanimous()));
    one.join(&mut two);
    one = Node { records: 1, ..one }.restart();
    one.join(&mut two);
    assert!(!one.admits(&two) && one.guard.awaited().eq([N3]));
    assert_eq!(one.guard.meet(N3, &three.guard.greeting(N1)), Ok(Accepted));
    assert!(!one.admits(&two), "the end of the founding is not saved yet");
    one.join(&mut three);
    assert!(one.admits(&two) && one.admits(&three) && one.guard.awaited().eq([]));
    let [mut second, mut third] = [N2, N3].map(|id| Node::empty(id, &unanimous()));
    second.join(&mut third);
    assert!(!second.admits(&third), "two empty disks are no group");
    assert_eq!(second.meet(&mut one), [Err(Refusal::EmptyDisk(N1)), THEIR_DISK]);
}

#[test]
fn a_log_without_a_ledger_is_trusted() {
    let [mut one, mut two] = [N1, N2].map(|id| Node::new(id, &unanimous(), 7, 100));
    one.join(&mut two);
    assert!(one.admits(&two) && two.admits(&one));
}

#[test]
fn late_and_repeated_greetings_change_nothing() {
    let [mut one, first, _] = group(&listing(3));
    let late = first.guard.greeting(N1);
    let mut second = first.restart();
    second.join(&mut one);
    second.vote(&mut one);
    for (greeting, meeting) in [(late, Outdated), (second.guard.greeting(N1), Accepted)] {
        assert_eq!(one.guard.meet(N2, &greeting), Ok(meeting));
        assert!(one.admits(&second) && one.guard.unsaved().is_none());
    }
}

#[test]
fn damaged_greetings_never_panic() {
    let huge = postcard::to_vec(&u64::MAX).unwrap();
    let mut tried = 0;
    for options in [unanimous(), taking_over()] {
        let [one, two, _] = group(&options);
        let bytes = postcard::to_vec(&two.restart_often(2).guard.greeting(N1)).unwrap();
        let parts = (0..=255).map(|byte| vec![byte]).chain([Vec::new(), huge.clone()]);
        for (part, at) in parts.flat_map(|part| (0..bytes.len()).map(move |at| (part.clone(), at))) {
            let Ok(greeting) = postcard::from_bytes(&[&bytes[..at], &part, &bytes[at + 1..]].concat()) else {
                continue;
            };
            for mut node in [one.clone(), Node::empty(N1, &options)] {
                let _ = (node.take(N2, &greeting), node.take(N2, &greeting), node.refusal_at_restart());
                tried += 1;
            }
        }
    }
    assert!(tried > 1_000, "{tried}");
}
