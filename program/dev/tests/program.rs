//! The program of the README's first command.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use synod_test_support::free_ports;

/// The shell that wraps the compiler drops variables with a hyphen, so `env!` would not find it.
fn program() -> Command {
    Command::new(std::env::var_os("CARGO_BIN_EXE_synod-dev").expect("cargo runs this test"))
}

#[test]
fn it_starts_a_cluster_with_its_pages() {
    let data = tempfile::tempdir().unwrap();
    // The pages, the clients and the peers have one port each.
    let ports = free_ports(3).unwrap();
    let mut child = program()
        .args(["--nodes=1", &format!("--listen=127.0.0.1:{}", ports[1]), "--data"])
        .arg(data.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next();
    let is_ready = lines.any(|line| line.starts_with("A member is ready"));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(is_ready);
    assert!(first.is_some_and(|line| line.contains(&format!(":{}", ports[0]))));
}

#[test]
fn a_command_that_it_lacks_is_named() {
    let output = program().args(["backup", "run", "--keep=7d"]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(error.contains("cargo run --profile quick -- backup"), "{error}");
}

#[test]
fn its_examples_name_this_program() {
    let help = String::from_utf8(program().arg("--help").output().unwrap().stdout).unwrap();
    assert!(help.contains("synod-dev --nodes 1") && !help.contains("synod dev"), "{help}");
}
