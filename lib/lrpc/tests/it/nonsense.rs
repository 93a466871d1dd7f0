//! Clients and servers that break the protocol. They write to the stack through its file.

use std::fs::File;
use std::io::{IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::fs::{FallocateFlags, MemfdFlags, SealFlags};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};
use synod_lrpc::{Client, Error};

use crate::processes::*;

// The offsets in a stack: those of the lanes and the data, and those of the words in a lane.
const CALL: u64 = 0;
const ANSWER: u64 = 20;
const DATA: u64 = 64;
const SEQUENCE: u64 = 0;
const CODE: u64 = 4;
const LENGTH: u64 = 8;
const SLEEP: u64 = 16;
const ASLEEP: u32 = 2;

struct Raw {
    socket: UnixStream,
    stack: File,
}

impl Raw {
    fn bind(place: &Place) -> Raw {
        let socket = UnixStream::connect(&place.path).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut greeting = [0; 20];
        let buffers = &mut [IoSliceMut::new(&mut greeting)];
        rustix::net::recvmsg(&socket, buffers, &mut control, RecvFlags::CMSG_CLOEXEC).unwrap();
        let Some(RecvAncillaryMessage::ScmRights(mut files)) = control.drain().next() else {
            panic!("expected a stack");
        };
        Raw { stack: files.next().unwrap().into(), socket }
    }

    fn set(&self, at: u64, word: u32) {
        self.stack.write_all_at(&word.to_ne_bytes(), at).unwrap();
    }

    fn get(&self, at: u64) -> u32 {
        let mut word = [0; 4];
        self.stack.read_exact_at(&mut word, at).unwrap();
        u32::from_ne_bytes(word)
    }

    fn send(&self, lane: u64, sequence: u32, code: u32, length: u32) {
        self.set(lane + CODE, code);
        self.set(lane + LENGTH, length);
        self.set(lane + SEQUENCE, sequence);
        // The peer may have hung up already.
        let _ = (&self.socket).write(&[0]);
    }

    fn wait_for_answer(&self, sequence: u32) {
        wait_until("the server answers", || self.get(ANSWER + SEQUENCE) == sequence);
    }
}

// Guarantee (calls): A client that writes nonsense into its stack loses at most its own binding.
#[test]
fn nonsense_from_a_client_harms_nobody_else() {
    let place = Place::new();
    let server = place.start("server");
    let mut other = place.bind();
    let mut check = |raw: Raw| {
        drop(raw);
        wait_until("the thread ends", || server.serving_threads("comm").len() == 1);
        assert_eq!(other.call(ECHO, b"fine").unwrap(), b"fine");
    };
    for (sequence, length) in [(1, STACK_BYTES as u32 + 1), (1, u32::MAX), (2, 0), (u32::MAX, 0)] {
        let raw = Raw::bind(&place);
        raw.send(CALL, sequence, COUNT, length);
        // A socket that is closed with unread bytes is reset.
        let end = (&raw.socket).read(&mut [0]).map_err(|error| error.kind());
        assert!(matches!(end, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{end:?}");
        check(raw);
    }
    // Every word of the header gets every one of these values, while a call is under way.
    for at in (0..DATA).step_by(4) {
        for word in [0, 1, 2, 3, 1 << 31, u32::MAX] {
            let raw = Raw::bind(&place);
            raw.send(CALL, 1, ECHO, STACK_BYTES as u32);
            raw.set(at, if at == CALL + CODE { word | 1 << 8 } else { word });
            check(raw);
        }
    }
    assert_eq!(other.call(COUNT, b"").unwrap(), [1], "no malformed call has run");
}

// Guarantee (calls): A client cannot resize its stack, and cannot change the arguments of a
// procedure that has begun.
#[test]
fn the_server_does_not_depend_on_the_stack() {
    let place = Place::new();
    let mut server = place.start("server");
    let raw = Raw::bind(&place);
    assert!(raw.stack.set_len(0).is_err() && raw.stack.set_len(1 << 30).is_err());
    assert!(rustix::fs::fcntl_add_seals(&raw.stack, SealFlags::FUTURE_WRITE).is_err());
    raw.set(DATA, 7);
    raw.send(CALL, 1, WAIT, 4);
    server.wait_for("entered");
    raw.set(DATA, 8);
    server.release();
    raw.wait_for_answer(1);
    assert_eq!(raw.get(DATA), 7);

    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    rustix::fs::fallocate(&raw.stack, hole, DATA, STACK_BYTES as u64).unwrap();
    raw.send(CALL, 2, ECHO, STACK_BYTES as u32);
    raw.wait_for_answer(2);
    assert_eq!((raw.get(ANSWER + LENGTH), raw.get(DATA)), (STACK_BYTES as u32, 0));
}

// Guarantee (calls): The thread of an idle client sleeps, and wakes for the next call.
#[test]
fn an_idle_binding_sleeps() {
    let place = Place::new();
    let server = place.start("server");
    let raw = Raw::bind(&place);
    for sequence in 1..3 {
        wait_until("the thread sleeps on its socket", || {
            raw.get(CALL + SLEEP) == ASLEEP && server.serving_threads("stat")[0].contains(") S ")
        });
        raw.send(CALL, sequence, ECHO, 0);
        raw.wait_for_answer(sequence);
    }
}

/// Binds to a mock, which announces a stack of 8 bytes and sends a file with room for `bytes`.
fn bind_to_mock(magic: &[u8; 4], version: u32, bytes: u64, seals: SealFlags) -> (Result<Client, Error>, Raw) {
    let place = Place::new();
    let listener = UnixListener::bind(&place.path).unwrap();
    let mock = std::thread::spawn(move || {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let stack = File::from(rustix::fs::memfd_create("mock", flags).unwrap());
        Raw { socket: listener.accept().unwrap().0, stack }
    });
    let client = std::thread::spawn(move || Client::bind(&place.path));
    let raw = mock.join().unwrap();
    raw.stack.set_len(DATA + bytes).unwrap();
    rustix::fs::fcntl_add_seals(&raw.stack, seals).unwrap();
    let words = [u32::from_ne_bytes(*magic), version, 1, 8, 0].map(u32::to_ne_bytes);
    let files = [raw.stack.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    let buffers = [IoSlice::new(words.as_flattened())];
    rustix::net::sendmsg(&raw.socket, &buffers, &mut control, SendFlags::empty()).unwrap();
    (client.join().unwrap(), raw)
}

// Guarantee (calls): A client reports a foreign greeting, a stack that could shrink and a malformed
// answer as errors.
#[test]
fn nonsense_from_a_server_is_an_error() {
    for (magic, version, bytes, seals) in [
        (b"HTTP", 1, 8, SealFlags::SHRINK),
        (b"LRPC", 2, 8, SealFlags::SHRINK),
        (b"LRPC", 1, 0, SealFlags::SHRINK),
        (b"LRPC", 1, 8, SealFlags::GROW),
    ] {
        assert!(matches!(bind_to_mock(magic, version, bytes, seals).0, Err(Error::Protocol(_))));
    }
    let call_with_answer = |sequence, status, length| {
        let (client, raw) = bind_to_mock(b"LRPC", 1, 8, SealFlags::SHRINK);
        raw.send(ANSWER, sequence, status, length);
        client.unwrap().call(ECHO, b"").map(<[u8]>::len)
    };
    assert_eq!(call_with_answer(1, 0, 8).unwrap(), 8);
    for (sequence, status, length) in [(2, 0, 8), (1, 99, 8), (1, 0, 9)] {
        assert!(matches!(call_with_answer(sequence, status, length), Err(Error::Protocol(_))));
    }
}
