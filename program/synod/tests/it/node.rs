//! `synod node`, as a person uses it.

use crate::machine::{Machine, Member, wait_until};

/// Only the odd ports of a machine are certain to be free for UDP.
const PEERS: &str = "--peers n1=127.0.0.1:$PEER,n2=127.0.0.1:$PEER2,n3=localhost:$EXTRA";

pub fn start(machine: &Machine, mechanism: &str, id: u64) -> Member {
    let mut node = machine.start(&format!("exec synod node {mechanism} --id n{id} {PEERS}"));
    node.wait_for_words("listens on");
    node
}

// Guarantee (runtime): A value that real processes of Paxos have chosen survives a kill of all of
// them.
#[test]
fn a_chosen_value_survives_a_kill_of_all_nodes() {
    let machine = Machine::new();
    for (id, value) in [(1, "'\"a = é\"'"), (3, "other")] {
        let _killed_at_the_end = [1, 2, 3].map(|id| start(&machine, "paxos", id));
        let reply =
            machine.ok(&format!("synod node paxos --id n{id} --timeout 60s --send 'propose '{value}"));
        assert!(reply.contains("a = é"), "{reply}");
    }
}

// Guarantee (runtime): A node of `synod node` that has lost its disk, or has another list of
// members, does not vote.
#[test]
fn an_empty_disk_and_another_list_are_refused() {
    let machine = Machine::new();
    let [_first, second] = [1, 2].map(|id| start(&machine, "paxos", id));
    machine.ok("synod node paxos --timeout 60s --send 'propose blue'");
    second.stop();
    // On a slow machine, the node warns of n3 before it is refused.
    let again = format!("synod node paxos >/dev/null --id n2 {PEERS}");
    machine.fails(&format!("{again} --nodes n2"), 1, "expected the members {n1, n2, n3}, found {n2}");
    machine.fails(&format!("{again} --data empty"), 1, "its data directory is empty, but n1 has met");
}

#[test]
fn a_log_whose_members_can_change_keeps_its_first_list() {
    for mechanism in ["raft", "multi-paxos"] {
        let machine = Machine::new();
        start(&machine, mechanism, 1).stop();
        let mut alone = start(&machine, &format!("{mechanism} --nodes n1"), 1);
        alone.wait_for_words("the data began with the members n1,n2,n3");
        assert!(machine.ok(&format!("synod node {mechanism} --send state")).contains("n3"), "{mechanism}");
    }
}

#[test]
fn a_node_takes_typed_commands_and_reports_a_peer_that_is_down() {
    let machine = Machine::new();
    let mut first = machine.start(&format!(
        "printf '\\357\\273\\277members\\r\\n\\nnonsense\\n' >typed
         exec synod node swim --json --set period=100ms {PEERS} <typed"
    ));
    first.wait_for_words(r#"{"command":"members","reply":"#);
    first.wait_for_words(r#"{"error":"there is no command `nonsense`; examples of its commands: members"#);
    first.wait_for_words(r#"{"event":"considers n2 failed"}"#);
    let _second = start(&machine, "swim --set period=100ms", 2);
    wait_until(|| !machine.ok("synod node swim --send members").contains("n2:failed"));
    wait_until(|| machine.ok("synod node swim --send counters").contains("bytes sent in datagrams"));
    first.stop();
}

#[test]
fn a_node_warns_of_a_peer_with_another_secret() {
    let machine = Machine::new();
    machine.ok("head -c 32 /dev/urandom > key");
    let _other = start(&machine, "raft --secret-file key", 2);
    start(&machine, "raft", 1).wait_for_words("warning: packets from 127.0.0.1 are refused");
}

#[test]
fn a_lock_is_released_without_a_wait_and_a_late_reply_is_printed() {
    let machine = Machine::new();
    let [_first, mut second] = [1, 2].map(|id| start(&machine, "central", id));
    assert_eq!(machine.ok("synod node central --send leave"), "refused\n");
    assert_eq!(machine.ok("synod node central --send enter"), "entered\n");
    machine.fails("synod node central --id n2 --send enter --timeout 10ms", 1, "no reply within 10ms");
    assert_eq!(machine.ok("synod node central --send leave"), "ok\n");
    second.wait_for_words("enter -> entered");
}

#[test]
fn mistakes_are_explained() {
    let machine = Machine::new();
    for (arguments, error) in [
        ("database", "start one with `synod serve`"),
        ("raft --id n7", "n7 is not a node of the group"),
        ("raft --set heartbeat=soon", "expected a duration such as 5s or 200ms, found `soon`"),
        ("raft --peers n2=127.0.0.1:$PEER", "--peers has no address for n1"),
        ("raft --listen 0.0.0.0:0", "give all nodes of the group the same secret"),
        ("raft --secret-file /dev/zero", "expected at most 4096 bytes"),
        ("raft --peers n2=somewhere", "expected NODE=HOST:PORT"),
        ("raft --advertise nowhere", "expected HOST:PORT"),
        ("raft --take-over", "raft is not safe if a node forgets its data"),
        ("central --found-unanimously", "central does not rely on its disk"),
        ("kerberos --nodes n1", "cannot run with these nodes"),
    ] {
        machine.fails(&format!("synod node {arguments}"), 64, error);
    }
    machine.fails("synod node raft --send state", 1, "no node runs on raft-n1.data");
    start(&machine, "raft --data taken", 1).stop();
    machine.fails(&format!("synod node paxos --data taken {PEERS}"), 1, "found `format 1, node n1 of raft`");
}
