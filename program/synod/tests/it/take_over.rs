//! A start on the data of one member of an etcd cluster, while the others still run.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

use prost::encoding::{bytes, uint64};

use crate::machine::{Machine, PEER, PLAIN, serve, wait_until};

const CLUSTER: u64 = 0xc1;
/// The kinds of records in etcd's log.
const METADATA: u64 = 1;
const ENTRY: u64 = 2;
/// The kind of an entry that changes the members, and that of a change that adds one.
const CONFIGURATION: u64 = 1;
const ADD: u64 = 0;

/// A protocol buffer whose fields are these numbers, and then these bytes.
fn message(numbers: &[u64], data: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (tag, number) in (1..).zip(numbers) {
        uint64::encode(tag, number, &mut encoded);
    }
    bytes::encode(numbers.len() as u32 + 1, &data, &mut encoded);
    encoded
}

/// The log of etcd's member 1, in a cluster with these peer ports that has elected a leader.
fn etcd_log(ports: [u16; 2]) -> Vec<u8> {
    let mut records = vec![(METADATA, message(&[1, CLUSTER], Vec::new()))];
    for (id, port) in (1..).zip(ports) {
        let member = format!(r#"{{"name":"n{id}","peerURLs":["http://127.0.0.1:{port}"]}}"#);
        let change = message(&[0, ADD, id], member.into_bytes());
        records.push((ENTRY, message(&[CONFIGURATION, 1, id], change)));
    }
    // The empty entry of the leader of term 2.
    records.push((ENTRY, message(&[0, 2, 3], Vec::new())));
    let (mut file, mut checksum) = (Vec::new(), 0);
    for (kind, data) in records {
        checksum = crc32c::crc32c_append(checksum, &data);
        let record = message(&[kind, u64::from(checksum)], data);
        // The top byte of the prefix counts the zeros that fill the record up to a multiple of 8.
        let padding = record.len().next_multiple_of(8) - record.len();
        let top_byte = if padding > 0 { 0x80 | padding as u64 } else { 0 };
        file.extend((record.len() as u64 | (top_byte << 56)).to_le_bytes());
        file.extend(record);
        file.resize(file.len() + padding, 0);
    }
    file
}

/// Answers as the peer port of an etcd that has a leader.
fn answer_as_etcd(stream: TcpStream) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    // A member also asks in Synod's own protocol.
    if !stream.fill_buf()?.starts_with(b"G") {
        return Ok(());
    }
    while stream.read_line(&mut String::new())? > "\r\n".len() {}
    let members = r#"[{"id":1},{"id":2}]"#;
    let response = format!("HTTP/1.0 200 OK\r\nX-Etcd-Cluster-Id: {CLUSTER:x}\r\n\r\n{members}");
    stream.get_mut().write_all(response.as_bytes())
}

#[test]
fn a_forced_take_over_is_refused_while_another_etcd_has_a_leader() {
    let machine = Machine::new();
    let source = machine.serve("", "");
    machine.ok("mkdir -p old/member/snap old/member/wal");
    machine.ok("synod snapshot save --format=etcd old/member/snap/db");
    drop(source);
    let (log, other) = (machine.path("old/member/wal/0-0.wal"), machine.port("PEER2"));
    fs::write(&log, etcd_log([machine.port("PEER"), other])).expect("a file");
    let listener = TcpListener::bind(("127.0.0.1", other)).expect("a free port");
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || answer_as_etcd(stream));
        }
    });

    let mut member = machine.start(&serve("n1", PLAIN, PEER, "--data-dir old --force-new-cluster"));
    wait_until(|| member.has_ended() || member.log().contains("ready to serve"));
    let refusal = format!("the etcd at http://127.0.0.1:{other} still has a leader");
    assert!(member.log().contains(&refusal), "{}", member.log());
    assert_eq!(member.wait(), Some(64));
    let is_untouched = log.exists() && !machine.path("old/member.etcd").exists();
    assert!(is_untouched, "expected etcd's files in their place");
}
