//! The program as a process: exit codes, output, and errors without a server.

use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::machine::{Machine, PEER, PLAIN, serve, wait_for};

#[test]
fn help_and_version_are_data() {
    let machine = Machine::new();
    for arguments in ["--help", "get --help", "serve --help", "check --help", "--version", "version"] {
        let (code, output, errors) = machine.run(&format!("synod {arguments}"));
        assert!(code == 0 && !output.is_empty() && errors.is_empty(), "{arguments}: {errors}");
    }
    assert!(machine.ok("synod --help").contains("synod dev"));
}

// Guarantee (runtime): A project of `synod lab new` has its libraries without a checkout or a
// registry.
#[cfg(feature = "lab")]
#[test]
fn a_new_project_brings_its_libraries() {
    let machine = Machine::new();
    machine.ok("synod lab new mine");
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--offline", "--features", "real"]).current_dir(machine.path("mine"));
    let output = tree.output().expect("cargo runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("mine/synod/lib/storage"), "{output:?}");
}

/// `src/allocator.rs` expects this default, which a new mimalloc may change.
#[test]
fn the_allocator_has_the_purge_delay_that_the_program_replaces() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_synod"));
    let output = program.arg("--version").env_clear().env("MIMALLOC_VERBOSE", "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(report.lines().any(|line| line.trim() == "option 'purge_delay': 1000"), "{report}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_command_under_a_lock_keeps_the_setting_for_huge_pages() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let setting = |script: &str| {
        let status = machine.ok(script);
        assert!(status.contains("Pid:"), "{status}");
        status.lines().find(|line| line.starts_with("THP_enabled:")).map(str::to_owned)
    };
    assert_eq!(setting("synod lock name -- cat /proc/self/status"), setting("cat /proc/self/status"));
}

#[test]
fn a_signal_ends_a_lock_or_an_election_that_still_connects() {
    let machine = Machine::new();
    for command in ["lock name", "elect name proposal"] {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let flags =
            format!("--endpoints {} --dial-timeout 1h --command-timeout 1h", silent.local_addr().unwrap());
        let mut client = machine.start(&format!("unset ETCDCTL_ENDPOINTS; exec synod {command} {flags}"));
        silent.set_nonblocking(true).unwrap();
        let _connection = wait_for(|| silent.accept().map_err(|error| format!("{error}: {}", client.log())));
        client.terminate();
        assert_eq!(client.wait(), None, "{command}");
    }
}

#[test]
fn the_flags_of_a_member_point_to_serve() {
    let machine = Machine::new();
    machine.fails("synod --name n1 --data-dir d", 64, "synod serve --name");
    // Other commands have such flags too, which may stand before them.
    assert!(machine.ok("synod --data-dir=d defrag --help").contains("synod defrag"));
}

#[test]
fn a_data_directory_without_permission_gets_a_remedy() {
    let machine = Machine::new();
    // In a new user namespace, not even root may ignore the permissions.
    let before = if machine.ok("id -u").trim() == "0" { "unshare --user" } else { "" };
    if machine.run(&format!("{before} true")).0 != 0 {
        println!("skipped, because root cannot give up its privileges");
        return;
    }
    let member = serve("a", PLAIN, PEER, "--data-dir closed/a").replacen("exec", before, 1);
    let remedy = format!("read and write access to everything in {}", machine.path("closed/a").display());
    machine.fails(&format!("mkdir -m 555 closed; {member}"), 70, &remedy);
}

// Guarantee (configuration): An invalid command line gives the exit code 64.
#[test]
fn a_wrong_command_line_is_64() {
    let machine = Machine::new();
    for arguments in [
        "frobnicate",
        "",
        "get",
        "get a --sort-by COLOUR",
        "get a --count-only",
        "get a -w yaml",
        "put a b --lease xyz",
        "get a --endpoints nowhere",
        "get a -w table",
        "txn",
        "check",
        "bench list --history h.jsonl",
        "bench put --round-robin --history h.jsonl",
        "bench watch --round-robin",
        "check - --time-limit soon",
        "dev --nodes 0",
        // Empty standard input is neither a value nor a command.
        "put a",
        "watch -i",
        "serve --discovery=http://x",
        "serve --listen-client-url=http://x",
    ] {
        machine.fails(&format!("synod {arguments}"), 64, "");
    }
}

// Guarantee (configuration): A command that reaches no endpoint gives the exit code 69.
#[test]
fn nobody_there_is_69() {
    let machine = Machine::new();
    for arguments in
        ["get a", "put a b", "watch a", "status", "member list", "endpoint status", "lease keep-alive 1f"]
    {
        machine.fails(&format!("synod {arguments}"), 69, "Connection refused");
    }
}

#[test]
fn variables_are_read() {
    let machine = Machine::new();
    machine.fails("ETCDCTL_ENDPOINTS=nowhere synod get a", 64, "nowhere");
    let error = "Error: ETCD_NAME \"a,b\": expected a name without commas, = and control characters\n";
    machine.fails("ETCD_NAME=a,b synod serve", 64, error);
}

#[test]
fn a_taken_port_is_named_before_anything_starts() {
    let machine = Machine::new();
    let address = machine.endpoint();
    let _listener = TcpListener::bind(&address).expect("a free port");
    let error = format!("cannot listen on {address}");
    machine.fails(&format!("synod dev --nodes=1 --data data --listen {address}"), 64, &error);
}

#[test]
fn a_reader_that_leaves_is_no_panic() {
    let machine = Machine::new();
    let process =
        machine.shell("synod completions zsh").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut process = process.expect("it starts");
    drop(process.stdout.take());
    let output = process.wait_with_output().expect("it ends");
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

// Guarantee (configuration): A member with data starts without the flags that created its cluster.
#[test]
fn a_member_with_data_starts_without_the_flags_that_founded_its_cluster() {
    let machine = Machine::new();
    machine.serve("", &format!("--initial-advertise-peer-urls {PEER} --initial-cluster a={PEER},")).stop();
    let member = machine.serve("", "");
    assert!(!member.log().contains("Note:"), "{}", member.log());
    member.stop();
    let member = machine.serve("", "--initial-cluster=a=http://127.0.0.1:1");
    assert!(member.log().contains("Note: ignored: --initial-cluster."), "{}", member.log());
    assert_eq!(machine.ok("stat -c %a a.etcd a.etcd/member/membership"), "700\n600\n");
}
