//! Members that have lost their disks repair themselves, as processes without a supervisor.

use crate::machine::{Machine, Member, serve};

/// The name of each member, and the variables with its ports for clients and peers.
const MEMBERS: [(&str, &str, &str); 3] =
    [("a", "CLIENT", "PEER"), ("b", "CLIENT2", "PEER2"), ("c", "METRICS", "EXTRA")];
const CAUGHT_UP: &str = "has caught up, and votes and serves clients again";

fn url(port: &str) -> String {
    format!("http://127.0.0.1:${port}")
}

/// Starts a member with flags that name only those up to itself, as kubeadm leaves them.
fn start(machine: &Machine, rank: usize) -> Member {
    machine.start(&command(rank))
}

fn command(rank: usize) -> String {
    let (name, client, peer) = MEMBERS[rank];
    let cluster: Vec<String> =
        MEMBERS[..=rank].iter().map(|(name, _, peer)| format!("{name}={}", url(peer))).collect();
    let state = if rank == 0 { "new" } else { "existing" };
    let flags = format!(
        "--initial-advertise-peer-urls {} --initial-cluster {} --initial-cluster-state {state}",
        url(peer),
        cluster.join(",")
    );
    serve(name, &url(client), &url(peer), &flags)
}

// Guarantee (recovery): A first member on an empty disk stops serving as a cluster of its own, and
// gets the data of the real one without an operator.
#[test]
fn the_first_and_the_last_member_of_a_grown_cluster_recover_from_empty_disks() {
    let machine = Machine::new();
    let ask = |rank: usize, command: &str| machine.ask(&url(MEMBERS[rank].1), command);
    let mut members = vec![start(&machine, 0)];
    for (rank, (name, _, peer)) in MEMBERS.into_iter().enumerate().skip(1) {
        ask(0, &format!("member add {name} --peer-urls {}", url(peer)));
        members.push(start(&machine, rank));
        ask(rank, &format!("put {name} old"));
    }
    for (rank, sets_aside) in [(0, true), (2, false)] {
        let name = MEMBERS[rank].0;
        drop(members.remove(rank));
        machine.ok(&format!("rm -r {name}.etcd"));
        members.insert(rank, start(&machine, rank));
        members[rank].wait_for_words(CAUGHT_UP);
        assert_eq!(ask(rank, "get c --print-value-only"), "old\n");
        ask(rank, &format!("put {name}/new yes"));
        assert_eq!(ask(1, &format!("get {name}/new --print-value-only")), "yes\n");
        assert_eq!(machine.path(&format!("{name}.etcd/diverged-1/member/store")).exists(), sets_aside);
    }
    // Only the two that have recovered are left.
    drop(members.remove(1));
    ask(0, "put last yes");
}

// Guarantee (recovery): A member whose store cannot be opened waits until the others can do without
// it, keeps its directory and a forced start away, and recovers without an operator.
#[test]
fn a_member_with_a_missing_table_recovers_when_the_others_have_a_leader() {
    let machine = Machine::new();
    let ask = |rank: usize, command: &str| machine.ask(&url(MEMBERS[rank].1), command);
    let mut members = vec![start(&machine, 0)];
    for (rank, (name, _, peer)) in MEMBERS.into_iter().enumerate().skip(1) {
        ask(0, &format!("member add {name} --peer-urls {}", url(peer)));
        members.push(start(&machine, rank));
        ask(rank, &format!("put {name} old"));
    }
    members.remove(2).stop();
    members.remove(1).stop();
    machine.ok("rm c.etcd/member/store/generation-*/keyspaces/1/tables/*");
    let mut damaged = start(&machine, 2);
    damaged.wait_for_words("It waits until a majority of the voters has a leader");
    assert!(!machine.path("c.etcd/member.next").exists());
    members.remove(0).stop();
    let forced = format!("{} --force-new-cluster", command(1));
    machine.fails(&forced, 64, "c runs, but has not opened its data directory");
    members.extend([start(&machine, 0), start(&machine, 1)]);
    damaged.wait_for_words(CAUGHT_UP);
    assert_eq!(ask(2, "get c --print-value-only"), "old\n");
    assert!(machine.path("c.etcd/diverged-1/member/wal").exists());
}

// Guarantee (recovery): No member is forced beside one that has not finished opening its directory.
#[test]
fn a_member_whose_opening_hangs_keeps_a_forced_start_away() {
    let machine = Machine::new();
    let first = start(&machine, 0);
    machine.ask(&url(MEMBERS[0].1), &format!("member add b --peer-urls {}", url(MEMBERS[1].2)));
    let second = start(&machine, 1);
    machine.ask(&url(MEMBERS[1].1), "put key value");
    first.stop();
    second.stop();
    // A read of a pipe without a writer hangs, as on a disk that does not answer.
    machine.ok("rm a.etcd/member/store/CURRENT");
    machine.ok("mkfifo a.etcd/member/store/CURRENT");
    let _hanging = start(&machine, 0);
    machine.fails(&format!("{} --force-new-cluster", command(1)), 64, "a runs, but has not opened its data");
}
