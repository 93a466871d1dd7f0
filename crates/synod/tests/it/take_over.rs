//! The take-over of etcd's directory, as a service manager sees it.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::process::{Pid, Signal, kill_process};
use synod_testing::free_ports;

/// Timeout of every wait. Only a machine that is stuck takes this long.
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn it_asks_for_more_time_and_a_signal_ends_it_in_order() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let manager = UnixDatagram::bind(path("notify")).expect("a socket");
    manager.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let wait_until_told = |beginning: &str| {
        let mut told = [0; 200];
        while !told.starts_with(beginning.as_bytes()) {
            manager.recv(&mut told).unwrap_or_else(|error| panic!("no {beginning}: {error}"));
        }
    };
    let ports = free_ports(2).expect("ports for clients and members");
    let [client, peer] = [0, 1].map(|port| format!("http://127.0.0.1:{}", ports[port]));
    let synod = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
        command.current_dir(directory.path()).env("NOTIFY_SOCKET", path("notify"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    let serve = |data_dir: &str| {
        let urls = [
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
            "--listen-peer-urls",
            &peer,
        ];
        synod().args(["serve", "--data-dir", data_dir]).args(urls).spawn().expect("it starts")
    };
    for folder in ["etcd/member/snap", "etcd/member/wal"] {
        fs::create_dir_all(path(folder)).expect("a folder");
    }
    let mut source = serve("source");
    wait_until_told("READY=1");
    let save = ["snapshot", "save", "--format=etcd", "etcd/member/snap/db", "--endpoints", &client];
    let saved = synod().args(save).status();
    source.kill().and_then(|()| source.wait()).expect("it ends");
    assert!(saved.expect("it runs").success());
    // The first file of the log is a pipe, which holds the take-over up until it is written.
    let pipe = path("etcd/member/wal/0-0.wal");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe");
    fs::write(path("etcd/member/wal/1-0.wal"), "").expect("a second file");

    let mut member = serve("etcd");
    wait_until_told("EXTEND_TIMEOUT_USEC=");
    wait_until_told("STATUS=taking over the data of etcd");
    // This returns when the member has opened the pipe too.
    let writer = fs::OpenOptions::new().write(true).open(&pipe).expect("it is opened");
    kill_process(Pid::from_child(&member), Signal::TERM).expect("it runs");
    wait_until_told("STOPPING=1");
    drop(writer);
    assert_eq!(member.wait().expect("it ends").code(), Some(0));
    assert!(pipe.exists() && !path("etcd/member.etcd").exists(), "expected etcd's files in their place");
}
