//! Processes that serve while their output is full, blocked or closed.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};

use rustix::fs::{Mode, OFlags};

use crate::machine::{Machine, NOTIFY, PEER, PLAIN, serve, wait_until};

/// Creates a named pipe that is full, and returns its only other end.
pub fn full_pipe(machine: &Machine, name: &str) -> File {
    machine.ok(&format!("mkfifo {name}"));
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut pipe = File::from(rustix::fs::open(machine.path(name), flags, Mode::empty()).expect("a pipe"));
    while pipe.write(&[b'\n'; 4096]).is_ok() {}
    pipe
}

/// Starts a member after the commands `before`, writes a key, and stops it.
fn serves_and_stops(machine: &Machine, before: &str, flags: &str) {
    let member = machine.start(&format!("{before}\n{}", serve("a", PLAIN, PEER, flags)));
    machine.ask(PLAIN, "put greeting hello");
    member.stop();
}

// Guarantee (node): A member starts, serves and stops while its log is on a full disk, or is a full
// or closed pipe.
#[test]
fn a_member_needs_no_standard_error() {
    let machine = Machine::new();
    let _pipe = full_pipe(&machine, "full");
    let closed = "mkfifo closed; exec 3<>closed >closed 2>&1 3<&-";
    // A file that has reached `ulimit -f`, which counts in blocks of 512 or 1,024 bytes.
    let too_large = "truncate -s 1G large; ulimit -f 1000000; exec >>large 2>&1";
    for before in ["exec >/dev/full 2>&1", "exec >full 2>&1", closed, too_large] {
        // The ignored flag causes a note.
        serves_and_stops(&machine, before, "--log-outputs stderr,stdout --enable-pprof");
    }
}

#[test]
fn a_start_that_fails_ends_with_its_code_whatever_the_output_does() {
    let machine = Machine::new();
    let _pipe = full_pipe(&machine, "full");
    for output in ["/dev/full", "full"] {
        for format in ["console", "json"] {
            let script = format!("exec synod serve --log-format={format} --frobnicate 2>{output}");
            assert_eq!(machine.start(&script).wait(), Some(64), "{script}");
        }
    }
    machine.fails("synod serve --log-outputs missing/log", 64, "--log-outputs missing/log: No such file");
}

// Guarantee (node): An output of the log that hangs does not hold up another, and the last lines of
// a process are written before it ends.
#[test]
fn outputs_that_hang_do_not_hold_up_the_others() {
    let machine = Machine::new();
    let _pipe = full_pipe(&machine, "full");
    // Nobody reads the second pipe, so it does not even open.
    serves_and_stops(&machine, "mkfifo unread", "--log-outputs full,unread,sound");
    let log = fs::read_to_string(machine.path("sound")).expect("it is written");
    assert!(log.contains("stopping"), "{log}");
}

#[test]
fn dropped_lines_are_counted_and_reported_when_the_output_works_again() {
    let machine = Machine::new();
    let closed = "mkfifo log; exec 3<>log 2>log 3<&-";
    let _member = machine.start(&format!("{closed}\n{}", serve("a", PLAIN, PEER, "--log-format json")));
    machine.ask(PLAIN, "put greeting hello");
    wait_until(|| {
        let metrics = machine.http("CLIENT", "GET /metrics", "");
        let count = metrics.lines().find_map(|line| line.strip_prefix("synod_log_dropped_lines_total "));
        count.expect("the metric") != "0"
    });
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut pipe = File::from(rustix::fs::open(machine.path("log"), flags, Mode::empty()).expect("a pipe"));
    let mut log = Vec::new();
    wait_until(|| pipe.read_to_end(&mut log).is_err() && log.ends_with(b"\n"));
    let lines = String::from_utf8(log).expect("text");
    let mut lines = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    let notice = lines.find(|line| line["lines"].as_u64() > Some(0)).expect("a notice");
    assert!(notice["msg"].as_str().is_some_and(|text| text.starts_with("dropped lines")), "{notice}");
}

#[test]
fn the_proxies_and_a_development_cluster_need_no_output() {
    let machine = Machine::new();
    let _pipe = full_pipe(&machine, "full");
    let manager = machine.service_manager();
    for output in ["/dev/full", "full"] {
        let start = |command| machine.start(&format!("{NOTIFY}\nexec synod {command} >{output} 2>&1"));
        // The pages take the port below the member's.
        let cluster = start("dev --nodes 1 --data data --listen 127.0.0.1:$METRICS".to_owned());
        for proxy in ["gateway", "grpc-proxy"] {
            // The first endpoint is down, which the proxy logs.
            let endpoints = "--endpoints 127.0.0.1:$PEER2,127.0.0.1:$METRICS";
            let _proxy = start(format!("{proxy} start --listen-addr 127.0.0.1:$CLIENT {endpoints}"));
            manager.wait_for("READY=1");
            machine.ask(PLAIN, "put greeting hello");
        }
        cluster.stop();
    }
}
