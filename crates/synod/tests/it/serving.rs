//! `synod serve` as a process: its files, signals and service manager.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use synod_testing::free_ports;
use tempfile::TempDir;

/// Timeout of every wait. Only a machine that is stuck takes this long.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster of one.
struct Member {
    process: Child,
    directory: TempDir,
    address: String,
    manager: UnixDatagram,
}

impl Member {
    /// Starts the member from a shell that has run `before`, and waits until it notifies the
    /// service manager that it is ready.
    fn start(before: &str) -> Member {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let socket = directory.path().join("notify");
        let manager = UnixDatagram::bind(&socket).expect("a socket");
        manager.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let ports = free_ports(2).expect("ports for clients and members");
        let [client, peer] = [0, 1].map(|port| format!("127.0.0.1:{}", ports[port]));
        let process = Command::new("sh")
            .args(["-c", &format!("{before}\nexec \"$@\""), "sh", env!("CARGO_BIN_EXE_synod"), "serve"])
            .arg(format!("--data-dir={}", directory.path().join("data").display()))
            .args([
                format!("--listen-client-urls=http://{client},unix://{}/clients", directory.path().display()),
                format!("--advertise-client-urls=http://{client}"),
            ])
            .args([format!("--listen-peer-urls=http://{peer}")])
            .env("NOTIFY_SOCKET", &socket)
            .stdin(Stdio::null())
            .stderr(fs::File::create(directory.path().join("log")).expect("a file"))
            .spawn()
            .expect("it starts");
        let member = Member { process, directory, address: client, manager };
        member.wait_until_told("READY=1");
        member
    }

    fn wait_until_told(&self, state: &str) {
        let mut told = Vec::new();
        while told != state.as_bytes() {
            told = vec![0; 99];
            let bytes = self.manager.recv(&mut told);
            told.truncate(bytes.unwrap_or_else(|error| panic!("no {state}: {error}: {}", self.log())));
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).expect("its log")
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).expect("it runs");
    }

    fn wait(&mut self) -> ExitStatus {
        let mut status = None;
        wait_until(|| {
            status = self.process.try_wait().expect("it is ours");
            status.is_some()
        });
        status.expect("it was waited for")
    }

    /// Runs a command against it, as a user whose new files others can read.
    fn synod(&self, arguments: &[&str]) -> Output {
        self.synod_over(&self.address, arguments)
    }

    fn synod_over(&self, endpoint: &str, arguments: &[&str]) -> Output {
        let mut command = Command::new("sh");
        command.args(["-c", "umask 022\nexec \"$@\"", "sh", env!("CARGO_BIN_EXE_synod")]);
        command.args(arguments).args(["--endpoints", endpoint]).stdin(Stdio::null());
        command.output().expect("it starts")
    }

    /// The response to a plain HTTP request.
    fn get(&self, path: &str) -> String {
        let mut socket = TcpStream::connect(&self.address).expect("it listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        write!(socket, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("it reads");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("it answers");
        answer
    }
}

fn wait_until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "it never came");
        std::thread::sleep(Duration::from_millis(5));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // It still runs after a failed test.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_service_manager_is_told_when_it_is_ready_and_when_it_stops() {
    let mut member = Member::start("");
    assert!(member.get("/health").contains(r#""health":"true""#));
    member.signal(Signal::TERM);
    member.wait_until_told("STOPPING=1");
    // `timeout` sends each signal twice. It is one request.
    member.signal(Signal::TERM);
    assert_eq!(member.wait().code(), Some(0), "{}", member.log());
}

#[test]
fn a_service_manager_that_asks_for_it_is_told_that_the_member_is_alive() {
    Member::start("export WATCHDOG_USEC=20000").wait_until_told("WATCHDOG=1");
}

#[test]
fn what_it_writes_is_closed_to_other_users() {
    let member = Member::start("umask 022");
    let data = member.directory.path().join("data");
    let mut found = 0;
    each_file(&data, &mut |path, mode| {
        found += 1;
        assert_eq!(mode & 0o077, 0, "{} has the rights {mode:o}", path.display());
    });
    assert!(found > 5, "there are {found} files");
    let copy = member.directory.path().join("copy");
    let saved = member.synod(&["snapshot", "save", copy.to_str().expect("text")]);
    assert!(saved.status.success(), "{saved:?}");
    each_file(&copy, &mut |path, mode| assert_eq!(mode, 0o600, "{} has the rights {mode:o}", path.display()));
}

#[test]
fn clients_can_come_through_a_socket_of_the_file_system() {
    let member = Member::start("");
    let socket = format!("unix://{}/clients", member.directory.path().display());
    let output = member.synod_over(&socket, &["put", "greeting", "hello"]);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "OK\n", "{output:?}");
}

#[test]
fn bench_measures_with_both_kinds_of_clients_and_their_histories_are_linearizable() {
    let member = Member::start("");
    for client in ["lean", "plain"] {
        let file = member.directory.path().join(client).display().to_string();
        let load = ["--keys", "5", "--in-flight", "8", "--seconds", "300ms", "--history", &file];
        let measured = member.synod(&[&["bench", "requests", "--client", client], &load[..]].concat());
        assert!(measured.status.success(), "{client}: {measured:?}");
        let verdict = Command::new(env!("CARGO_BIN_EXE_synod")).args(["check", &file]).output();
        let verdict = verdict.expect("it starts");
        assert!(verdict.status.success(), "{client}: {verdict:?}");
    }
}

#[test]
fn a_snapshot_in_etcds_format_makes_a_member() {
    let member = Member::start("");
    assert!(member.synod(&["put", "k", "v"]).status.success());
    // As a stopped etcd has it.
    let old = member.directory.path().join("etcd");
    let file = old.join("member/snap/db");
    fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
    let saved = member.synod(&["snapshot", "save", "--format=etcd", file.to_str().expect("text")]);
    assert!(saved.status.success(), "{saved:?}");
    let run = |words: &[&Path]| {
        let mut synod = Command::new(env!("CARGO_BIN_EXE_synod"));
        let output = synod.arg("snapshot").args(words).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let status = run(&[Path::new("status"), &file, Path::new("-w"), Path::new("json")]);
    assert!(status.contains(r#""revision":2,"totalKey":"#), "{status}");
    let data = member.directory.path().join("new");
    let (skip, data_dir) = (Path::new("--skip-hash-check"), Path::new("--data-dir"));
    let restored = run(&[Path::new("restore"), &old, skip, data_dir, &data]);
    assert!(restored.contains("is at revision 2 as a member of a new cluster: default."), "{restored}");
}

fn each_file(path: &Path, look: &mut impl FnMut(&Path, u32)) {
    look(path, fs::metadata(path).expect("it is there").permissions().mode() & 0o777);
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a directory") {
            each_file(&entry.expect("a file").path(), look);
        }
    }
}

#[test]
fn it_takes_as_many_files_as_it_may() {
    let member = Member::start("ulimit -Sn 700");
    let metrics = member.get("/metrics");
    let files = |name: &str| -> u64 {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)).expect(name);
        line.trim().parse().expect("a number")
    };
    assert!(files("process_max_fds") > 700, "{}", files("process_max_fds"));
}

/// A connection is an open file. Without room for another one nobody else is served, and the store
/// cannot open its own.
#[test]
fn more_idle_clients_than_the_soft_limit_of_files_hold_nobody_up() {
    let member = Member::start("ulimit -Sn 256");
    let idle: Vec<TcpStream> =
        (0..300).map(|_| TcpStream::connect(&member.address).expect("it listens")).collect();
    let put = member.synod(&["put", "k", "v"]);
    assert!(put.status.success(), "beside {} idle clients: {put:?}", idle.len());
}

#[test]
fn it_ends_though_its_disk_hangs() {
    let mut member = Member::start("");
    // The segment after the next one of its log is a pipe that nobody reads.
    let log = member.directory.path().join("data/member/wal");
    wait_until(|| log.join("0000000000000002.wal").exists());
    let pipe = log.join("preparing.tmp");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe in its log's directory");
    let value = member.directory.path().join("value");
    fs::write(&value, vec![b'v'; 1 << 20]).expect("a file");
    let is_told = || member.log().contains("the disk has not taken");
    for _ in 0..100 {
        let mut put = Command::new(env!("CARGO_BIN_EXE_synod"));
        put.args(["put", "k", "--endpoints", &member.address])
            .stdin(fs::File::open(&value).expect("a value"));
        let mut put = put.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
        wait_until(|| is_told() || put.try_wait().expect("it is ours").is_some());
        if is_told() {
            put.kill().and_then(|()| put.wait()).expect("it ends");
            break;
        }
    }
    assert!(member.get("/livez").contains("503 "));
    member.signal(Signal::TERM);
    member.wait_until_told("STOPPING=1");
    // What comes at once after the first signal is the same request.
    let is_ended = |member: &mut Member| member.process.try_wait().expect("it is ours").is_some();
    wait_until(|| {
        member.signal(Signal::TERM);
        is_ended(&mut member)
    });
    assert_eq!(member.wait().code(), Some(70), "{}", member.log());
    assert!(member.log().contains("as the second signal said"), "{}", member.log());
}
