//! The project that `synod lab new` writes, between real processes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use synod_trial::Child;

const PROGRAM: &str = env!("CARGO_BIN_EXE_template");

// Guarantee (runtime): The project that `synod lab new` writes runs as a group of real processes.
#[test]
fn it_runs_live() {
    let output = Command::new(PROGRAM).arg("live").output().unwrap();
    let told = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && told.contains("steps of 3 real processes"), "{output:?}");
}

// Guarantee (runtime): A node takes commands while nobody reads its output, and prints every reply
// once somebody does.
#[test]
fn a_node_goes_on_while_its_output_is_blocked() {
    /// Their replies are more than a pipe holds.
    const COMMANDS: usize = 10_000;
    let folder = tempfile::tempdir().unwrap();
    let node = || {
        let mut command = Command::new(PROGRAM);
        command.args(["node", "--peers", "n1=127.0.0.1:0", "--timeout", "60s"]).current_dir(&folder);
        command
    };
    let started = Child::spawn(node().stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut running = started.unwrap();
    let greeting = BufReader::new(running.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    assert!(greeting.contains("listens on"), "{greeting}");
    running.stdin.as_mut().unwrap().write_all("add 1\n".repeat(COMMANDS).as_bytes()).unwrap();
    let has_all = |_| {
        let output = node().args(["--send", "add 0"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout == format!("{COMMANDS}\n").as_bytes()
    };
    assert!((0..=COMMANDS).any(has_all));
    let lines = BufReader::new(running.stdout.as_mut().unwrap()).lines();
    let sums = lines.filter_map(|line| line.unwrap().strip_prefix("add 1 -> ")?.parse().ok());
    let mut sums: Vec<usize> = sums.take(COMMANDS).collect();
    sums.sort_unstable();
    assert!(sums.into_iter().eq(1..=COMMANDS));
}
