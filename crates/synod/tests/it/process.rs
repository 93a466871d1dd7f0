//! The program as a process: exit codes, output, and errors without a server.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};

use synod_testing::free_ports;

fn synod(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if name.starts_with("ETCD") {
            command.env_remove(name);
        }
    }
    command.args(arguments).stdin(Stdio::null());
    command
}

fn run(arguments: &[&str]) -> Output {
    synod(arguments).output().expect("the program starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn help_and_version_are_data() {
    for arguments in [
        &["--help"][..],
        &["get", "--help"],
        &["serve", "--help"],
        &["check", "--help"],
        &["--version"],
        &["version"],
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(0), "{arguments:?}");
        assert!(!output.stdout.is_empty() && output.stderr.is_empty(), "{arguments:?}");
    }
    assert!(text(&run(&["--help"]).stdout).contains("synod dev"));
}

#[test]
fn a_wrong_command_line_is_64() {
    for arguments in [
        &["frobnicate"][..],
        &[],
        &["get"],
        &["get", "a", "--sort-by", "COLOUR"],
        &["get", "a", "--count-only"],
        &["get", "a", "-w", "yaml"],
        &["put", "a", "b", "--lease", "xyz"],
        &["get", "a", "--endpoints", "nowhere"],
        &["get", "a", "-w", "table"],
        &["txn"],
        &["check"],
        &["bench", "list", "--history", "h.jsonl"],
        &["check", "-", "--time-limit", "soon"],
        &["dev", "--nodes", "0"],
        // Empty standard input is no value, and no command.
        &["put", "a"],
        &["watch", "-i"],
        &["serve", "--discovery=http://x"],
        &["serve", "--listen-client-url=http://x"],
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(64), "{arguments:?}: {}", text(&output.stderr));
        assert!(output.stdout.is_empty() && !output.stderr.is_empty(), "{arguments:?}");
    }
}

#[test]
fn nobody_there_is_69() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint = format!("--endpoints={}", listener.local_addr().expect("an address"));
    drop(listener);
    for arguments in [
        &["get", "a"][..],
        &["put", "a", "b"],
        &["watch", "a"],
        &["status"],
        &["member", "list"],
        &["endpoint", "status"],
        &["lease", "keep-alive", "1f"],
    ] {
        let output = run(&[&[endpoint.as_str()], arguments].concat());
        assert_eq!(output.status.code(), Some(69), "{arguments:?}: {}", text(&output.stderr));
        assert!(
            text(&output.stderr).contains("Connection refused"),
            "{arguments:?}: {}",
            text(&output.stderr)
        );
    }
}

#[test]
fn variables_are_read() {
    let output =
        synod(&["get", "a"]).env("ETCDCTL_ENDPOINTS", "nowhere").output().expect("the program starts");
    assert_eq!(output.status.code(), Some(64));
    let output = synod(&["serve"]).env("ETCD_NAME", "a,b").output().expect("the program starts");
    assert_eq!(
        text(&output.stderr),
        "Error: ETCD_NAME \"a,b\": expected a name without commas, = and control characters\n"
    );
}

#[test]
fn a_taken_port_is_named_before_anything_starts() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let data = tempfile::tempdir().expect("a temporary directory");
    let directory = data.path().to_str().expect("text");
    let output = run(&["dev", "--nodes=1", "--data", directory, "--listen", &address]);
    assert_eq!(output.status.code(), Some(64));
    assert!(
        text(&output.stderr).contains(&format!("cannot listen on {address}")),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn a_reader_that_leaves_is_no_panic() {
    let mut process = synod(&["completions", "zsh"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    drop(process.stdout.take());
    let mut errors = String::new();
    process.stderr.take().expect("a pipe").read_to_string(&mut errors).expect("text");
    assert_eq!((process.wait().expect("it ends").code(), errors.as_str()), (Some(0), ""));
}

/// Serves until the member is ready, then stops it. Returns its output.
fn serve_until_ready(arguments: &[&str]) -> String {
    let mut process = synod(&[&["serve"][..], arguments].concat())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    let mut said = String::new();
    let mut lines = BufReader::new(process.stderr.take().expect("a pipe"));
    while !said.contains("ready to serve client requests") {
        assert_ne!(lines.read_line(&mut said).expect("text"), 0, "it is not ready: {said}");
    }
    let stopped = Command::new("kill").arg(process.id().to_string()).status().expect("there is kill");
    assert!(stopped.success());
    lines.read_to_string(&mut said).expect("text");
    assert_eq!(process.wait().expect("it ends").code(), Some(0), "{said}");
    said
}

#[test]
fn a_member_with_data_starts_without_the_flags_that_founded_its_cluster() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let directory = data.path().join("n1");
    let directory = directory.to_str().expect("text");
    let ports = free_ports(2).expect("ports for clients and members");
    let [client, peer] = [0, 1].map(|port| format!("http://127.0.0.1:{}", ports[port]));
    let members = format!("n1={peer},");
    let always = [
        "--name=n1",
        "--data-dir",
        directory,
        "--listen-client-urls",
        &client,
        "--advertise-client-urls",
        &client,
        "--listen-peer-urls",
        &peer,
    ];
    let founding = ["--initial-advertise-peer-urls", &peer, "--initial-cluster", &members];
    serve_until_ready(&[&always[..], &founding].concat());
    let said = serve_until_ready(&always);
    assert!(!said.contains("Note:"), "{said}");
    let said = serve_until_ready(&[&always[..], &["--initial-cluster=n1=http://127.0.0.1:1"]].concat());
    assert!(said.contains("Note: ignored: --initial-cluster."), "{said}");
    let mode = |path: &str| std::fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
    assert_eq!(mode(directory), 0o700);
    assert_eq!(mode(&format!("{directory}/member/membership")), 0o600);
}
