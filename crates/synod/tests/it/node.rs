//! `synod node`, as a person uses it.

use crate::machine::{Machine, Member, wait_for};

const PEERS: &str = "--peers n1=127.0.0.1:$CLIENT,n2=127.0.0.1:$PEER,n3=localhost:$EXTRA";

fn start(machine: &Machine, mechanism: &str, id: u64) -> Member {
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

#[test]
fn a_node_takes_typed_commands_and_reports_a_peer_that_is_killed() {
    let machine = Machine::new();
    let mut first = machine.start(&format!(
        "printf '\\357\\273\\277members\\r\\n\\nnonsense\\n' >typed
         exec synod node swim --json --set period=100ms {PEERS} <typed"
    ));
    first.wait_for_words(r#"{"command":"members","reply":"#);
    first.wait_for_words(r#"{"error":"there is no command `nonsense`; examples of its commands: members"#);
    let second = start(&machine, "swim", 2);
    machine.ok("synod node swim --id n2 --send 'say hello'");
    first.wait_for_words("hello");
    let before = first.log().len();
    drop(second);
    wait_for(|| {
        let log = first.log();
        log[before..]
            .lines()
            .any(|line| line.contains("n2") && line.contains("dead"))
            .then_some(())
            .ok_or(log)
    });
    assert!(machine.ok("synod node swim --send counters").contains("bytes sent in datagrams"));
    first.stop();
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
        ("kerberos --nodes n1", "cannot run with these nodes"),
    ] {
        machine.fails(&format!("synod node {arguments}"), 64, error);
    }
    machine.fails("synod node raft --send state", 1, "no node runs on raft-n1.data");
    start(&machine, "raft --data taken", 1).stop();
    machine.fails(&format!("synod node paxos --data taken {PEERS}"), 1, "found `format 1, node n1 of raft`");
}
