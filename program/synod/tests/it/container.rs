//! The program as the first process of a container, to which the kernel delivers only the signals
//! that have a handler.

use crate::machine::{Machine, Member, PEER, PLAIN, serve};

const APART: &str = "unshare --map-root-user --pid --fork --kill-child";

/// `None` where users may not make a namespace of process ids.
fn with_containers() -> Option<Machine> {
    let machine = Machine::new();
    let (code, _, errors) = machine.run(&format!("{APART} true"));
    if code != 0 {
        println!("skipped, because no namespace can be made: {errors}");
        return None;
    }
    Some(machine)
}

/// Starts a command with the process id 1, and waits for these words in its output.
fn start_as_init(machine: &Machine, command: &str, words: &str) -> Member {
    // `/proc` is still that of the host, so the shell finds its outer id there.
    let note_id = "read -r id _ </proc/self/stat; echo $id >init";
    let mut container =
        machine.start(&format!("exec {APART} sh -c \"{}; {command}\"", note_id.replace('$', "\\$")));
    container.wait_for_words(words);
    container
}

fn exit_code_after(machine: &Machine, signal: &str, mut container: Member) -> Option<i32> {
    machine.ok(&format!("kill -{signal} $(cat init)"));
    container.wait()
}

// Guarantee (configuration): As the first process of a container, a command ends at SIGTERM and
// SIGINT, and a member still stops gracefully.
#[test]
fn a_signal_ends_the_first_process_of_a_container() {
    let Some(machine) = with_containers() else { return };
    let member = start_as_init(&machine, &serve("a", PLAIN, PEER, ""), synod_test_cluster::READY_LINE);
    machine.ok("synod put greeting hello; mv init member");

    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        let watch = start_as_init(&machine, "exec synod watch greeting --rev 1", "hello");
        assert_eq!(exit_code_after(&machine, signal, watch), Some(code), "{signal}");
    }

    machine.ok("mv member init");
    assert_eq!(exit_code_after(&machine, "TERM", member), Some(0));
}

#[cfg(feature = "lab")]
#[test]
fn the_server_of_the_laboratory_stops_gracefully_in_a_container() {
    let Some(machine) = with_containers() else { return };
    let pages = start_as_init(&machine, "exec synod lab serve --listen 127.0.0.1:$EXTRA", "in a browser");
    assert_eq!(exit_code_after(&machine, "TERM", pages), Some(0));
}
