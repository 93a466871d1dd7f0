//! The guard, host names, seeds and versions, on real sockets and disks.

use std::path::Path;
use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::consensus::replicated::Replicated;
use synod_protocols::failure::swim::Swim;
use synod_run::{Config, Error, Node, Warning};

use crate::stores::Sum;
use crate::{Command, Courier, LIMIT, SPAWNING, expect_warning};

type Guarded = Node<Courier<false>>;

/// The group is named after the folder, since a node may get a port that another test still calls.
fn by_default(folder: &Path, id: u64, disk: &str) -> Config {
    Config::new(folder.file_name().unwrap().to_str().unwrap(), NodeId(id)).data(folder.join(disk))
}

fn config(folder: &Path, id: u64, disk: &str) -> Config {
    by_default(folder, id, disk).guarded()
}

fn start(config: Config, seed: &Guarded) -> Guarded {
    config.seed(NodeId(1), seed.address()).start(Courier::default()).unwrap()
}

/// Saves a record, and then sends `byte` until n1 receives it. Earlier bytes may still be on the
/// way.
fn speaks(node: &Guarded, first: &Guarded, byte: u8) {
    node.call(Command::Save(vec![1]), LIMIT).unwrap();
    let arrives = |_| {
        node.send(Command::Send(1, vec![byte])).unwrap();
        std::iter::from_fn(|| first.events().wait(LIMIT / 600).ok()).any(|(_, found)| found == [byte])
    };
    assert!((0..600).any(arrives), "expected a message, found {:?}", node.warnings());
}

/// The reason why a node stops, though it keeps sending to n1.
fn stops(node: &Guarded) -> String {
    let ended = (0..600).find_map(|_| {
        let _ = node.send(Command::Send(1, vec![0]));
        node.events().wait(LIMIT / 600).err().filter(|error| matches!(error, Error::Stopped(_)))
    });
    ended.expect("expected that the node stops").to_string()
}

/// Copies the directory of a node that runs. A file that it renames meanwhile makes a try fail.
fn copy(from: &Path, to: &Path) {
    let is_copied = |_| {
        let _ = std::fs::remove_dir_all(to);
        let _spawning = SPAWNING.lock();
        std::process::Command::new("cp").arg("-R").args([from, to]).status().unwrap().success()
    };
    assert!((0..100).any(is_copied));
}

// Guarantee (runtime): A node on an empty disk or an old copy stops and says why, and none of its
// messages reaches a peer that knows better.
#[test]
fn an_empty_disk_and_an_old_copy_are_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let first = config(folder, 1, "1").start(Courier::default()).unwrap();
    let second = start(config(folder, 2, "2"), &first);
    speaks(&second, &first, 1);
    copy(&folder.join("2"), &folder.join("same life"));
    speaks(&second, &first, 2);
    drop((first, second));
    // The sightings survive a restart.
    let first = config(folder, 1, "1").start(Courier::default()).unwrap();
    assert!(stops(&start(config(folder, 2, "empty"), &first)).contains("is empty, but n1 has met"));
    assert!(stops(&start(config(folder, 2, "same life"), &first)).contains("an old copy"));
    assert!(first.events().wait(Duration::ZERO).is_err());
    let again = config(folder, 2, "same life").start(Courier::<false>::default()).unwrap_err();
    assert!(again.to_string().contains("an old copy"), "{again}");
    speaks(&start(config(folder, 2, "2"), &first), &first, 3);
}

// Guarantee (runtime): A node refuses a log that is shorter than it has noted, without any peer.
#[test]
fn a_log_that_has_lost_its_end_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let (log, old) = (temporary.path().join("1/log"), temporary.path().join("old"));
    let start = || config(temporary.path(), 1, "1").start(Courier::<false>::default());
    start().unwrap().call(Command::Save(vec![1]), LIMIT).unwrap();
    copy(&log, &old);
    start().unwrap().call(Command::Save(vec![2]), LIMIT).unwrap();
    copy(&old, &log);
    let error = start().unwrap_err().to_string();
    assert!(error.contains("expected at least 2 records in its log, found 1"), "{error}");
}

#[test]
fn a_node_that_still_runs_stops_when_another_takes_over() {
    let temporary = tempfile::tempdir().unwrap();
    let config = |id, disk| config(temporary.path(), id, disk).takes_over();
    let first = config(1, "1").start(Courier::default()).unwrap();
    let old = start(config(2, "old"), &first);
    speaks(&old, &first, 1);
    let new = start(config(2, "new"), &first);
    speaks(&new, &first, 2);
    assert!(stops(&old).contains("another node has replaced it"));
    assert_eq!(first.peers()[&NodeId(2)], new.address());
}

#[test]
fn a_unanimous_founding_waits_for_every_member() {
    let temporary = tempfile::tempdir().unwrap();
    let members = [1, 2, 3].map(NodeId);
    let config =
        |id, disk| config(temporary.path(), id, disk).members(members).found_unanimously().reliable_links();
    let first = config(1, "1").start(Courier::default()).unwrap();
    let second = start(config(2, "2"), &first);
    second.send(Command::Send(1, vec![2])).unwrap();
    assert!(first.events().wait(Duration::from_millis(300)).is_err());
    expect_warning(&first, Warning::Awaited(NodeId(3)));
    let _third = start(config(3, "3"), &first);
    assert_eq!(first.events().wait(LIMIT).unwrap(), (NodeId(2), vec![2]));
}

// Guarantee (runtime): A replicated state machine refuses another list of members, in its own data
// and at a peer.
#[test]
fn another_list_of_members_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let start = |id: u64, last: u64, seed: Option<std::net::SocketAddr>| {
        let config = by_default(temporary.path(), id, &id.to_string());
        let config = seed.into_iter().fold(config, |config, address| config.seed(NodeId(1), address));
        config.start(Replicated::multi_paxos(NodeId(id), (1..=last).map(NodeId), Sum(0)))
    };
    let first = start(1, 2, None).unwrap();
    let second = start(2, 2, Some(first.address())).unwrap();
    assert_eq!(second.call(5, LIMIT).unwrap(), Ok(5));
    let stranger = start(3, 3, Some(first.address())).unwrap().call(1, LIMIT).unwrap_err();
    assert!(stranger.to_string().contains("n1 has the members {n1, n2}"), "{stranger}");
    assert_eq!(first.call(1, LIMIT).unwrap(), Ok(6));
    drop(first);
    let alone = start(1, 1, None).unwrap_err().to_string();
    assert!(alone.contains("expected the members {n1, n2}, found {n1}"), "{alone}");
}

#[test]
fn a_name_is_resolved_and_an_advertised_address_is_learned() {
    let first = Config::new("test", NodeId(1)).start(Courier::<false>::default()).unwrap();
    let name = format!("localhost:{}", first.address().port());
    let second = Config::new("test", NodeId(2)).peer_host(NodeId(1), name).advertise("127.0.0.9:77");
    let second = second.start(Courier::<false>::default()).unwrap();
    second.send(Command::Send(1, vec![2])).unwrap();
    assert_eq!(first.events().wait(LIMIT).unwrap(), (NodeId(2), vec![2]));
    assert_eq!(first.peers()[&NodeId(2)].to_string(), "127.0.0.9:77");
    let error = Config::anonymous("test", ["no-port"]).start(Courier::<false>::default()).unwrap_err();
    assert!(error.to_string().contains("expected HOST:PORT"), "{error}");
}

#[test]
fn a_message_of_a_version_that_is_too_old_is_dropped() {
    let start = |id, version, oldest| {
        Config::new("test", NodeId(id)).version(version, oldest).start(Courier::<false>::default()).unwrap()
    };
    let (first, old, recent) = (start(1, 3, 2), start(2, 1, 0), start(3, 2, 1));
    [&old, &recent].iter().for_each(|node| node.set_peer(NodeId(1), first.address()));
    old.send(Command::Send(1, vec![])).unwrap();
    expect_warning(&first, Warning::OldVersion(NodeId(2), 1));
    recent.send(Command::Send(1, vec![])).unwrap();
    assert_eq!(first.events().wait(LIMIT).unwrap().0, NodeId(3));
    assert_eq!(first.versions(), [(NodeId(2), 1), (NodeId(3), 2)].into());
}

// Guarantee (runtime): A member of SWIM needs no data directory and no id, and one that restarts
// without a seed is found by the others.
#[test]
fn anonymous_members_find_each_other_also_after_a_restart() {
    let start = |config: Config| {
        let swim = Swim::unacquainted(config.id());
        (config.id(), config.start(swim).unwrap())
    };
    let knows = |node: &Node<Swim>, id| {
        while node.inspect(move |swim| swim.table().get(id).is_none()).unwrap() {
            node.events().wait(LIMIT).unwrap();
        }
    };
    let lone = || Config::anonymous("test", [""; 0]);
    let (_, first) = start(lone());
    let address = first.address();
    let [(_, second), (id, _third)] = [(); 2].map(|()| start(Config::anonymous("test", [address])));
    knows(&second, id);
    drop(first);
    drop(SPAWNING.lock());
    knows(&start(lone().listen(address)).1, id);
}
