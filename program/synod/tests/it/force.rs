//! `--force-new-cluster` beside other members, and the advice that leads to it.

use crate::machine::{Machine, Member, serve, wait_for};

/// The name of each member, and the variables with its ports for clients and peers.
const MEMBERS: [(&str, &str, &str); 3] =
    [("a", "CLIENT", "PEER"), ("b", "CLIENT2", "PEER2"), ("c", "METRICS", "EXTRA")];
const FORCE: &str = "--force-new-cluster";
/// The member with the data is the last, so that the first endpoint knows little.
const STATUS: &str = "unset ETCDCTL_ENDPOINTS; synod status --endpoints 127.0.0.1:$METRICS,127.0.0.1:$CLIENT2,127.0.0.1:$CLIENT";

fn url(port: &str) -> String {
    format!("http://127.0.0.1:${port}")
}

fn start(machine: &Machine, rank: usize, flags: &str) -> Member {
    let (name, client, peer) = MEMBERS[rank];
    let cluster = MEMBERS.map(|(name, _, peer)| format!("{name}={}", url(peer))).join(",");
    let flags = format!("--initial-advertise-peer-urls {} --initial-cluster {cluster} {flags}", url(peer));
    machine.start(&serve(name, &url(client), &url(peer), &flags))
}

fn ask(machine: &Machine, rank: usize, command: &str) -> String {
    machine.ask(&url(MEMBERS[rank].1), command)
}

/// Three members that all have the key `old`.
fn found(machine: &Machine) -> [Member; 3] {
    let mut members = [0, 1, 2].map(|rank| start(machine, rank, ""));
    for member in &mut members {
        member.wait_for_words("published local member");
    }
    ask(machine, 0, "put old yes");
    for rank in 0..MEMBERS.len() {
        assert_eq!(ask(machine, rank, "get old --print-value-only"), "yes\n");
    }
    members
}

fn wait_for_status(machine: &Machine, words: &str) -> String {
    wait_for(|| {
        let (_, text, _) = machine.run(STATUS);
        if text.contains(words) { Ok(text) } else { Err(text) }
    })
}

fn assert_refused(mut member: Member, words: &str) {
    member.wait_for_words(words);
    assert_eq!(member.wait(), Some(64), "{}", member.log());
}

// Guarantee (recovery): After two of three disks are lost, a forced start is refused on the empty
// members, and works on the one that `synod status` names.
#[test]
fn only_the_advised_member_is_forced_after_two_disks_are_lost() {
    let machine = Machine::new();
    let [a, b, c] = found(&machine);
    drop((b, c));
    // As a leader that has not stepped down yet, it would fill the empty members.
    a.stop();
    let a = start(&machine, 0, "");
    wait_for_status(&machine, "1 of 3 members answers");
    machine.ok("rm -r b.etcd c.etcd");
    let [_b, c] = [1, 2].map(|rank| start(&machine, rank, "--initial-cluster-state existing"));
    let status = wait_for_status(&machine, "lost at b, c: if a disk is only not mounted");
    assert_eq!(status.matches("restart a once with --force-new-cluster").count(), 1, "{status}");
    assert!(status.starts_with("Unhealthy: 3 of 3") && status.find('\n') < Some(300), "{status}");
    c.stop();
    assert_refused(start(&machine, 2, FORCE), "contains no data");
    a.stop();
    let mut a = start(&machine, 0, FORCE);
    a.wait_for_words("Nothing is known about the logs of c: any writes that only they have are given up");
    assert_eq!(ask(&machine, 0, "get old --print-value-only"), "yes\n");
}

// Guarantee (recovery): After two empty disks have founded a cluster, their members are not forced
// beside the one with the data, although their term is higher.
#[test]
fn a_cluster_from_empty_disks_does_not_displace_the_only_copy() {
    let machine = Machine::new();
    drop(found(&machine));
    machine.ok("rm -r b.etcd c.etcd");
    for _term in 0..3 {
        let _others = [1, 2].map(|rank| start(&machine, rank, ""));
        ask(&machine, 1, "put other history");
    }
    let a = start(&machine, 0, "");
    wait_for_status(&machine, "1 of 3 members answers");
    assert_refused(start(&machine, 1, FORCE), "their logs cannot be compared");
    a.stop();
    let _b = start(&machine, 1, "");
    wait_for_status(&machine, "1 of 3 members answers");
    let mut a = start(&machine, 0, FORCE);
    a.wait_for_words("The writes that b accepted after a loss of data are given up");
    assert_eq!(ask(&machine, 0, "get old --print-value-only"), "yes\n");
}

/// Starts the member `d` on its data, or with the flags with which it joins.
fn start_added(machine: &Machine, flags: &str) -> Member {
    let peer = url("PEER3");
    machine.start(&serve(
        "d",
        &url("CLIENT3"),
        &peer,
        &format!("--initial-advertise-peer-urls {peer} {flags}"),
    ))
}

/// Adds the member `d` to the cluster of the first `founders`, and waits until it has the key `old`.
fn add_member(machine: &Machine, founders: usize) -> Member {
    ask(machine, 0, &format!("member add d --peer-urls {}", url("PEER3")));
    let others = MEMBERS[..founders].iter().map(|(name, _, peer)| format!("{name}={},", url(peer)));
    let cluster = format!("{}d={}", String::from_iter(others), url("PEER3"));
    let d = start_added(machine, &format!("--initial-cluster-state existing --initial-cluster {cluster}"));
    assert_eq!(machine.ask(&url("CLIENT3"), "get old --print-value-only"), "yes\n");
    d
}

// Guarantee (recovery): If all founders run on empty disks, the advice and a forced start find an
// added member that has the data, even at a founder that the cluster has removed.
#[test]
fn a_member_that_the_list_lacks_is_advised_and_asked() {
    let machine = Machine::new();
    let [a, b, mut c] = found(&machine);
    let d = add_member(&machine, 3);
    let list = ask(&machine, 0, "member list");
    let line = list.lines().find(|line| line.contains(", c,")).expect("the member c");
    ask(&machine, 0, &format!("member remove {}", line.split(',').next().expect("its id")));
    c.wait();
    machine.ask(&url("CLIENT3"), "put last entry");
    d.stop();
    drop((a, b));

    machine.ok("rm -r a.etcd b.etcd c.etcd");
    let [a, b, c] = [0, 1, 2].map(|rank| start(&machine, rank, ""));
    // The new history gets the longer log.
    for number in 0..30 {
        ask(&machine, number % 3, &format!("put other {number}"));
    }
    let d = start_added(&machine, "");
    let status = wait_for_status(&machine, "accepted after the loss, at a, b, c:");
    assert!(status.contains("restart d once with --force-new-cluster"), "{status}");
    assert!(
        status.contains(&format!("lacks d, whose peer URL is http://127.0.0.1:{}", machine.port("PEER3")))
    );
    // The client recognizes that sentence, and so knows that the advice has not overlooked `d`.
    let with_added = machine.run(&format!("{STATUS},127.0.0.1:$CLIENT3")).1;
    assert!(with_added.contains("restart d once") && !with_added.contains("leaves out"), "{with_added}");
    c.stop();
    assert_refused(start(&machine, 2, FORCE), "d has the cluster's data");

    // Without `a` and `b`, nothing shows which history was the first.
    let c = start(&machine, 2, "");
    wait_for_status(&machine, "accepted after the loss, at a, b, c:");
    a.stop();
    b.stop();
    wait_for_status(&machine, "choose one of c, d. They may have different histories");
    c.stop();
    assert_refused(start(&machine, 2, FORCE), "their logs cannot be compared");

    // The founders remember `d` while it is down.
    d.stop();
    let _founders = [0, 1, 2].map(|rank| start(&machine, rank, ""));
    wait_for_status(&machine, "start what is down first");

    let mut d = start_added(&machine, FORCE);
    d.wait_for_words("The writes that a, b, c accepted after a loss of data are given up");
    assert_eq!(machine.ask(&url("CLIENT3"), "get old --print-value-only"), "yes\n");
}

#[test]
fn an_unlisted_peer_is_noted_until_the_member_list_has_it() {
    let machine = Machine::new();
    let founders = found(&machine);
    let d = add_member(&machine, 3);
    drop((founders, d));
    let wait_until_noted = |is_expected: bool| {
        wait_for(|| {
            let text = std::fs::read_to_string(machine.path("c.etcd/member/unlisted")).unwrap_or_default();
            let is_noted = text.contains(&format!(":{}", machine.port("PEER3")));
            if is_noted == is_expected { Ok(()) } else { Err(text) }
        })
    };

    machine.ok("rm -r c.etcd");
    let _c = start(&machine, 2, "");
    let _d = start_added(&machine, "");
    wait_until_noted(true);
    let _others = [0, 1].map(|rank| start(&machine, rank, ""));
    wait_until_noted(false);
    assert_eq!(ask(&machine, 2, "get old --print-value-only"), "yes\n");
}

// Guarantee (recovery): A member that lists only itself is not forced beside a member that has told
// it of its loss.
#[test]
fn a_single_founder_on_an_empty_disk_asks_the_member_that_knows_it() {
    let machine = Machine::new();
    let start_alone = |flags: &str| {
        let peer = url("PEER");
        let flags = format!("--initial-advertise-peer-urls {peer} --initial-cluster a={peer} {flags}");
        machine.start(&serve("a", &url("CLIENT"), &peer, &flags))
    };
    let a = start_alone("");
    ask(&machine, 0, "put old yes");
    add_member(&machine, 1).stop();
    drop(a);

    machine.ok("rm -r a.etcd");
    let a = start_alone("");
    ask(&machine, 0, "put other history");
    let _d = start_added(&machine, "");
    wait_for_status(&machine, "restart d once with --force-new-cluster");
    a.stop();
    assert_refused(start_alone(FORCE), "d has the cluster's data");
}

/// Stopped members, of which `c` lacks the key `new`.
fn with_one_behind() -> Machine {
    let machine = Machine::new();
    let [a, b, c] = found(&machine);
    c.stop();
    ask(&machine, 0, "put new yes");
    drop((a, b));
    machine
}

// Guarantee (recovery): A member that lacks writes is forced only after the operator has stopped
// the member that has them.
#[test]
fn stopping_the_newer_member_is_the_way_to_insist() {
    let machine = with_one_behind();
    let mut a = start(&machine, 0, "");
    wait_for_status(&machine, "restart a once with --force-new-cluster");
    assert_refused(start(&machine, 2, FORCE), "a has newer data");
    assert!(!a.has_ended());
    a.stop();
    let _c = start(&machine, 2, FORCE);
    assert_eq!(ask(&machine, 2, "get --prefix '' --keys-only"), "old\n\n");
}

// Guarantee (recovery): A forced start that a port or a file refuses has not dropped the other
// members.
#[test]
fn a_forced_start_that_cannot_serve_changes_nothing() {
    let machine = Machine::new();
    drop(found(&machine));
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken = holder.local_addr().expect("its address");
    for (flags, words) in [
        (format!("--listen-metrics-urls http://{taken}"), "change --listen-metrics-urls"),
        (format!("--web-listen http://{taken}"), "change --web-listen"),
        ("--audit-log a.etcd/member".to_owned(), "--audit-log"),
        ("--wal-dir elsewhere".to_owned(), "this member's log is in"),
    ] {
        let mut refused = start(&machine, 0, &format!("{FORCE} {flags}"));
        refused.wait_for_words(words);
        assert_ne!(refused.wait(), Some(0), "{}", refused.log());
    }
    let _members = [0, 1, 2].map(|rank| start(&machine, rank, ""));
    ask(&machine, 0, "put new yes");
    assert_eq!(ask(&machine, 0, "member list").lines().count(), MEMBERS.len());
}

// Guarantee (recovery): If all members are started with `--force-new-cluster` at once, one goes
// ahead, and it has all acknowledged writes.
#[test]
fn one_of_three_members_with_the_flag_goes_ahead() {
    let machine = with_one_behind();
    let mut members = [2, 1, 0].map(|rank| (rank, start(&machine, rank, FORCE)));
    let rank = wait_for(|| {
        let running = members.iter_mut().filter_map(|(rank, member)| (!member.has_ended()).then_some(*rank));
        match Vec::from_iter(running)[..] {
            [rank] => Ok(rank),
            ref ranks => Err(format!("expected one member that runs, found {ranks:?}")),
        }
    });
    assert_eq!(ask(&machine, rank, "get new --print-value-only"), "yes\n");
}
