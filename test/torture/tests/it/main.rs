//! The command line of the program. Because of this test `cargo test` builds the program, which
//! `cargo xtask ci` then runs.

use std::process::Command;

#[test]
fn faults_that_need_synod_are_refused_for_etcd() {
    let arguments = ["torture", "--server", "etcd", "--only", "kill,old-copy"];
    let output = Command::new(env!("CARGO_BIN_EXE_torture")).args(arguments).output().expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("--only old-copy works with"), "{errors}");
}
