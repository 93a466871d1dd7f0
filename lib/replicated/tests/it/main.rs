//! Groups on real sockets and disks.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;
use synod_protocols::consensus::replicated as released;
use synod_replicated::{Config, Error, Problem, Replicated, StateMachine, Status};
use synod_test_support::wait_for;

const LIMIT: Duration = Duration::from_secs(60);

/// Counts how often it got each number. The output is the count of all.
#[derive(Default, Serialize, Deserialize)]
struct Tally {
    counts: HashMap<u64, u64>,
    /// Makes `apply` impure.
    #[serde(skip)]
    step: u64,
}

impl StateMachine for Tally {
    type Command = u64;
    type Output = u64;

    fn apply(&mut self, number: u64) -> u64 {
        *self.counts.entry(number).or_default() += 1 + self.step;
        self.counts.values().sum()
    }
}

type Node = Replicated<Tally>;

struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Site {
        Site(tempfile::tempdir().unwrap())
    }

    /// Each test has its own group, since its nodes may get a port that those of another still
    /// call.
    fn name(&self) -> &str {
        self.0.path().file_name().unwrap().to_str().unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Each start has a new port.
    fn config<'a>(&self, number: u32, disk: &str, seeds: impl IntoIterator<Item = &'a Node>) -> Config {
        let config = Config::new(self.name(), number, self.path(disk)).snapshot_after(2_000).timeout(LIMIT);
        config.seeds(seeds.into_iter().map(Node::address)).found(3)
    }

    fn start<'a>(&self, number: u32, disk: &str, seeds: impl IntoIterator<Item = &'a Node>) -> Node {
        self.config(number, disk, seeds).start(Tally::default()).unwrap()
    }

    /// Three members on the disks `PREFIX1` to `PREFIX3`, which have all served.
    fn group(&self, prefix: &str) -> [Node; 3] {
        let first = self.start(1, &format!("{prefix}1"), []);
        let [second, third] = [2, 3].map(|number| self.start(number, &format!("{prefix}{number}"), [&first]));
        let group = [first, second, third];
        group.iter().for_each(|node| node.read(|_| ()).unwrap());
        group
    }
}

/// Waits for a status. The crate has no event for that, so this asks again and again.
fn until<T>(node: &Node, found: impl Fn(Result<Status, Error>) -> Option<T>) -> T {
    wait_for(|| {
        let status = node.status();
        let problem = format!("expected another status, found {status:?}");
        found(status).ok_or(problem)
    })
}

fn stops(node: &Node) -> String {
    until(node, Result::err).to_string()
}

fn has(node: &Node, problem: Problem) {
    until(node, |status| status.unwrap().problems.contains(&problem).then_some(()));
}

fn total(node: &Node) -> u64 {
    node.read(|tally| tally.counts.values().sum()).unwrap()
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy(&from, &to) } else { _ = std::fs::copy(from, to).unwrap() }
    }
}

// Guarantee (runtime): Each member of a replicated state can be replaced in turn, and the replaced
// one stops if it returns.
#[test]
fn every_member_is_replaced_in_turn_and_an_old_one_stops() {
    let site = Site::new();
    let (mut group, mut count) = (Vec::from(site.group("old")), 0);
    for number in 1..=3 {
        drop(group.remove(0));
        (0..100).for_each(|index| count = group[0].call(index).unwrap());
        group.push(site.start(number, &format!("new{number}"), &group));
        assert_eq!(total(&group[2]), count);
    }
    assert!(group[2].counters()["raft.snapshot_installed"] > 0);
    assert_eq!((count, group[2].status().unwrap().learners), (300, BTreeSet::new()));
    assert!(stops(&site.start(2, "old2", &group)).contains("another node has replaced it"));
}

#[test]
fn members_are_added_removed_and_made_the_leader() {
    let site = Site::new();
    let [first, second, third] = site.group("");
    let fourth = site.start(4, "4", [&third]);
    assert_eq!(fourth.call(7), Ok(1));
    second.hand_over(4).unwrap();
    assert_eq!(second.status().unwrap().leader, Some(4));
    assert_eq!(second.remove(9), Err(Error::NoSuchMember(9)));
    fourth.remove(4).unwrap();
    third.remove(1).unwrap();
    [first, fourth].iter().for_each(|node| assert!(stops(node).contains("it was removed")));
    assert_eq!((third.call(7), third.status().unwrap().voters), (Ok(2), [2, 3].into()));
}

#[test]
fn a_member_that_restarts_alone_knows_its_vote_and_the_voters() {
    let site = Site::new();
    let first = site.config(1, "1", []).found(1).start(Tally::default()).unwrap();
    assert_eq!(first.remove(1), Err(Error::LastMember));
    assert_eq!(site.config(2, "2", [&first]).found(0).start(Tally::default()).unwrap().call(1), Ok(1));
    drop(first);
    let second = site.start(2, "2", []);
    has(&second, Problem::NoLeader);
    assert_eq!(second.status().unwrap().voters, [1, 2].into());
}

#[test]
fn a_removal_that_would_leave_no_majority_is_refused() {
    let site = Site::new();
    let first = site.config(1, "1", []).timeout(Duration::from_secs(3)).start(Tally::default()).unwrap();
    let [second, third] = [2, 3].map(|number| site.start(number, &number.to_string(), [&first]));
    [&first, &second].iter().for_each(|node| until(node, |status| status.unwrap().is_ready.then_some(())));
    second.hand_over(2).unwrap();
    drop(third);
    // The new leader has not missed the third member yet.
    second.hand_over(1).unwrap();
    let answer = (0..20).map(|_| first.remove(2)).find(|it| !matches!(it, Err(Error::TimedOut(..))));
    assert_eq!(answer, Some(Err(Error::NotChanged)));
    assert_eq!(second.call(1), Ok(1));
}

#[test]
fn a_node_does_not_replace_a_member_that_runs() {
    let site = Site::new();
    // A member that stalls for an election timeout would rightly be replaced.
    let mut group = Vec::new();
    for number in 1..=3 {
        let config = site.config(number, &number.to_string(), &group);
        group.push(config.election_timeout(Duration::from_secs(4)).start(Tally::default()).unwrap());
    }
    group.iter().for_each(|node| assert_eq!(total(node), 0));
    let twin =
        site.config(3, "twin", &group).timeout(Duration::from_secs(2)).start(Tally::default()).unwrap();
    assert!(matches!(twin.call(1), Err(Error::TimedOut(..))));
    has(&twin, Problem::Joining);
    assert_eq!(group[2].call(1), Ok(1));
}

// Guarantee (runtime): A founder on an empty disk founds no second group.
#[test]
fn a_founder_on_an_empty_disk_waits_for_its_group() {
    let site = Site::new();
    let [first, second, third] = site.group("");
    assert_eq!(first.call(5), Ok(1));
    drop((first, second, third));
    let first = site.start(1, "empty", []);
    has(&first, Problem::Founding([2, 3].into()));
    let second = site.start(2, "2", [&first]);
    has(&first, Problem::Joining);
    let _third = site.start(3, "3", [&second]);
    assert_eq!(total(&first), 1);
}

#[test]
fn an_old_copy_and_a_foreign_disk_are_refused() {
    let site = Site::new();
    drop(site.group("other"));
    let [first, second, third] = site.group("");
    drop(third);
    copy(&site.path("3"), &site.path("copy"));
    assert_eq!(site.start(3, "3", [&first, &second]).call(1), Ok(1));
    // The refusal may come before the start has returned.
    let started = site.config(3, "copy", [&first, &second]).start(Tally::default());
    assert!(started.map_or_else(|error| error.to_string(), |node| stops(&node)).contains("an old copy"));
    assert!(stops(&site.start(3, "other3", [&first, &second])).contains("belongs to another group"));
    assert_eq!(first.call(1), Ok(2));
    let error = site.config(2, "3", []).start(Tally::default()).unwrap_err();
    assert!(error.to_string().contains("expected the data of member 2"), "{error}");
}

#[test]
fn a_leader_names_a_member_whose_commands_it_cannot_decode() {
    #[derive(Serialize, Deserialize)]
    struct Silent;

    impl StateMachine for Silent {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): ()) {}
    }

    let site = Site::new();
    let leader = site.config(1, "1", []).found(1).start(Tally::default()).unwrap();
    let patient = site.config(2, "2", [&leader]).election_timeout(LIMIT);
    let other = patient.version(2, 0).start(Silent).unwrap();
    let _waiting = other.call_async(());
    has(&leader, Problem::UnknownCommand(2));
    assert_eq!(leader.status().unwrap().versions, [(2, 2)].into());
}

// Guarantee (runtime): The replicas are compared, and the one whose `apply` is impure is named.
#[test]
fn an_impure_apply_is_named() {
    let site = Site::new();
    let first = site.start(1, "1", []);
    let _second = site.start(2, "2", [&first]);
    let third = site.config(3, "3", [&first]).start(Tally { step: 1, ..Tally::default() }).unwrap();
    (0..5).for_each(|number| _ = first.call(number).unwrap());
    has(&first, Problem::Diverged([3].into()));
    has(&third, Problem::Diverged([1, 2].into()));
}

#[derive(Default, Serialize, Deserialize)]
struct Labelled<L> {
    #[serde(default)]
    label: L,
    counts: HashMap<u64, u64>,
}

impl<L: Default + Serialize + serde::de::DeserializeOwned> StateMachine for Labelled<L> {
    type Command = u64;
    type Output = ();

    fn apply(&mut self, number: u64) {
        *self.counts.entry(number).or_default() += 1;
    }
}

#[test]
fn a_state_gains_a_field_and_a_damaged_snapshot_is_refused() {
    let site = Site::new();
    let config = site.config(1, "1", []).found(1);
    let node = config.clone().start(Tally::default()).unwrap();
    (0..100).for_each(|number| _ = node.call(number).unwrap());
    drop(node);
    let node = config.clone().start(Labelled::<String>::default()).unwrap();
    assert_eq!(node.read(|state| state.counts.len()), Ok(100));
    drop(node);
    let (file, refusal) = (site.path("1/snapshot"), || config.clone().start(Tally::default()).unwrap_err());
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert!(refusal().to_string().contains("it is damaged"), "{}", refusal());
    std::fs::remove_file(file).unwrap();
    assert!(refusal().to_string().contains("it is missing"), "{}", refusal());
}

#[test]
fn the_data_of_the_released_machine_opens() {
    let (site, members) = (Site::new(), [1, 2, 3].map(NodeId));
    let old = members.map(|me| {
        let machine = released::Replicated::raft(me, members, Tally::default()).snapshot_after(2_000);
        synod_run::Config::new(site.name(), me).data(site.path(&me.0.to_string())).start(machine).unwrap()
    });
    for node in &old {
        members.iter().zip(&old).for_each(|(id, peer)| node.set_peer(*id, peer.address()));
    }
    (0..100).for_each(|number| _ = old[0].call(number, LIMIT).unwrap().unwrap());
    drop(old);
    for expected in [100, 140] {
        let group = site.group("");
        assert_eq!(group.each_ref().map(total), [expected; 3]);
        (0..40).for_each(|number| _ = group[1].call(number).unwrap());
    }
}

/// Each has three killed members of the example `counter`, with the sum 5050.
const ARCHIVES: [&str; 1] = ["9368bcb-counter"];

/// The state of the example `counter`.
#[derive(Serialize, Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Output = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

// Guarantee (runtime): The members of a replicated state that a released version has stored go on
// with that state.
#[test]
fn the_members_of_released_versions_go_on() {
    for name in ARCHIVES {
        let site = Site::new();
        let archive = format!("{}/tests/released/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let status = std::process::Command::new("tar").args(["-xzf", &archive]).current_dir(&site.0).status();
        assert!(status.unwrap().success(), "{name} cannot be unpacked");
        let mut group: Vec<Replicated<Counter>> = Vec::new();
        for number in 1..=3 {
            let config =
                Config::new("counter", number, site.path(&format!("counter{number}"))).timeout(LIMIT);
            let config = config.seeds(group.iter().map(Replicated::address)).found(3);
            group.push(config.start(Counter(0)).unwrap());
        }
        for member in &group {
            assert_eq!(member.read(|counter| counter.0).unwrap(), 5_050);
        }
        assert_eq!(group[2].call(7).unwrap(), 5_057);
    }
}
