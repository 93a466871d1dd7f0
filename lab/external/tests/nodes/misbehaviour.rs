//! Nodes in real time, written for `sh`: a sound one, and those that break the protocol.

use std::time::Duration;

use rustix::process::{Pid, test_kill_process};
use synod_external::Recording;
use synod_test_support::wait_for;

use crate::Node;

/// Defines `answer`, which returns a request's body to its sender, and answers `init` with it.
const START: &str = r#"
answer() {
    read -r line || exit
    echo "$line" | sed 's/"src"/"to"/; s/"dest"/"src"/; s/"to"/"dest"/; s/msg_id/in_reply_to/; s/"type":"[a-z]*/&_ok/'
}
answer
"#;

fn run(rest: &str, faults: &str) -> (Recording, Node) {
    let node = Node::start("node.sh", &format!("{START}{rest}"), &[]).unwrap();
    let mut trial = node.under("echo");
    (trial.setup.length, trial.setup.gap) = (Duration::from_millis(300), Duration::from_millis(10));
    trial.setup.script = faults.lines().map(|line| line.parse().unwrap()).collect();
    (trial.setup.has_zero, trial.setup.timeout) =
        (true, Duration::from_secs(if faults.is_empty() { 60 } else { 1 }));
    let recording = trial.in_real_time(&trial.setup.plan(1), node.folder.path(), &mut |_| {}).unwrap();
    (recording, node)
}

#[test]
fn a_sound_node_passes_and_starts_again_after_a_crash() {
    let (recording, node) = run(
        "echo started >&2; while :; do answer; done",
        "at 0.1s kill n3 for 0.05s\nat 0.1s pause n1 for 0.1s",
    );
    assert_eq!((recording.violation, recording.doubt), (None, None));
    assert!(
        recording
            .trace
            .starts_with(r#"{"synod_trace":1,"machine":"echo","names":{"3":"n0"},"nodes":[1,2,3]"#)
    );
    assert_eq!(recording.trace.matches(r#"{"w":"start""#).count(), 4);
    assert_eq!(std::fs::read_to_string(node.folder.path().join("n2.log")).unwrap(), "started\n");
}

#[test]
fn a_node_can_wait_for_a_service_before_it_answers_init() {
    let ask = r#"echo '{"src":"n1","dest":"lin-tso","body":{"type":"ts"}}'; read -r reply; echo "$reply" | grep -q ts_ok"#;
    let ok = r#"echo '{"src":"n1","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'"#;
    Node::start("node.sh", &format!("read -r _; {ask} && {ok}; cat"), &[]).unwrap();
}

// Guarantee (simulator): A node that prints nonsense, floods or dies is named with its last lines.
#[test]
fn each_misbehaviour_is_named_with_the_last_lines() {
    let message = |dest: &str| format!(r#"'{{"src":"n1","dest":"{dest}","body":{{"type":"x"}}}}'"#);
    for (rest, clause, last_lines) in [
        ("echo hello; cat >/dev/null".to_owned(), "is no JSON object", "  hello\n"),
        ("echo '{}'; cat >/dev/null".to_owned(), "is no message", "  {}\n"),
        (
            "echo out of luck >&2; exit 3".to_owned(),
            "ended by itself, with exit status 3",
            "error:\n  out of luck\n",
        ),
        ("exec cat >/dev/null".to_owned(), "closed its standard output", ""),
        ("tr '\\0' x </dev/zero".to_owned(), "since its last input", "without a line break:\n  xxx"),
        (
            format!("echo {}; cat >/dev/null", message("n7")),
            "a message to `n7`; expected a client, one of",
            "n7",
        ),
        (format!("echo {}; cat >/dev/null", message("synod")), "a message to `synod`", "synod"),
    ] {
        let (recording, _) = run(&format!("read -r _; {rest}"), "");
        let violation = recording.violation.unwrap();
        assert!(
            violation.property == "protocol" && violation.sentence.contains(clause),
            "{rest}: {violation}"
        );
        assert!(recording.details.contains(last_lines), "{rest}: {}", recording.details);
    }
}

// Guarantee (simulator): The children of a node end with its run.
#[test]
fn no_process_is_left_behind() {
    let (_, node) = run(r#"tail -f /dev/null & echo $! >>"$1/children"; while :; do answer; done"#, "");
    let children = std::fs::read_to_string(node.folder.path().join("children")).unwrap();
    assert!(children.lines().count() >= 3, "{children}");
    children.lines().for_each(wait_for_the_end_of);
}

fn wait_for_the_end_of(pid: &str) {
    // In a container, nobody may wait for an orphan.
    let is_zombie =
        || std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| stat.contains(") Z "));
    wait_for(|| {
        let exists = test_kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap()).is_ok();
        if exists && !is_zombie() { Err(format!("{pid} still runs")) } else { Ok(()) }
    });
}

#[test]
#[ignore = "slow"]
fn a_node_that_hangs_is_named() {
    let trouble = Node::start("node.sh", "echo thinking >&2; tail -f /dev/null", &[]).err().unwrap();
    assert!(trouble.clause.starts_with("has not answered `init` within 10 s"), "{trouble:?}");
    assert_eq!(trouble.last_lines, "Its last lines on standard error:\n  thinking\n");
    let (recording, _) =
        run("echo thinking >&2; tail -f /dev/null", "at 0.1s pause n1 for 0.01s\nat 0.11s kill n1 for 0.01s");
    assert_eq!(recording.violation.unwrap().sentence, "no request `echo` has succeeded");
    assert!(
        recording.details.contains("n2 has printed nothing") && recording.details.contains("thinking"),
        "{}",
        recording.details
    );
}
