//! Messages between nodes and writes to the log, with the Raft messages inside them.
//!
//! The first byte selects the decoder. Whatever can be decoded must be equal after it is encoded
//! and decoded again.

#![no_main]

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use synod_database::LeaseTime;
use synod_database::node::{Message, Write};
use synod_database::raft::{self, Chunk, Configuration, Entry, EntryId, Index, Payload, SnapshotMeta, Term};
use synod_machine::{NodeId, RequestId};

const MESSAGE: u8 = 0;
const WRITE: u8 = 1;

fuzz_target!(
    init: synod_fuzz::plant(seeds()),
    |input: &[u8]| exercise(input)
);

fn exercise(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let bytes = Bytes::copy_from_slice(rest);
    if kind % 2 == MESSAGE {
        let Some(message) = Message::decode(bytes) else { return };
        let again = encoded(&message);
        assert_eq!(Message::decode(again), Some(message), "a message survives its own encoding");
    } else {
        let Some(write) = Write::decode(bytes) else { return };
        let again = write.to_record();
        assert_eq!(Write::decode(again), Some(write), "a write survives its own encoding");
    }
}

fn encoded(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.freeze()
}

fn seeds() -> Vec<Vec<u8>> {
    let messages = messages().into_iter().map(|message| (MESSAGE, encoded(&message)));
    let writes = writes().into_iter().map(|write| (WRITE, write.to_record()));
    messages.chain(writes).map(|(kind, bytes)| [&[kind], &bytes[..]].concat()).collect()
}

fn messages() -> Vec<Message> {
    let (term, index) = (Term(3), Index(9));
    let id = EntryId { term, index };
    let of_raft = [
        raft::Message::Vote { term, last: id, pre: true, transfer: false },
        raft::Message::Append { term, previous: id, entries: entries(), commit: index },
        raft::Message::Rejected { term, previous: index, hint: id },
        raft::Message::Heartbeat { term, commit: index, round: 5, quiesce: false },
        raft::Message::Snapshot {
            term,
            point: point(),
            chunk: Chunk { cursor: Bytes::new(), next: Some("next".into()), data: "data".into() },
        },
    ];
    let time = Some(LeaseTime { granted: Duration::from_secs(60), remaining: Duration::from_secs(1) });
    let mut messages = vec![
        Message::Forward(vec!["one".into(), "two".into()]),
        Message::Expedite,
        Message::Lease { boot: 3, id: RequestId(1), lease: 7, renew: true },
        Message::LeaseAnswer { boot: 3, id: RequestId(1), lease: 7, time },
        Message::LeaseRefused { boot: 3, id: RequestId(1) },
    ];
    messages.extend(of_raft.into_iter().map(Message::Raft));
    messages
}

fn writes() -> Vec<Write> {
    let of_raft = [
        raft::Write::Vote { term: Term(3), vote: Some(NodeId(1)) },
        raft::Write::Append(entries()),
        raft::Write::Base(point()),
        raft::Write::Reset(point()),
    ];
    let mut writes = vec![Write::Boot { number: 2 }];
    writes.extend(of_raft.into_iter().map(Write::Raft));
    writes
}

fn entries() -> Vec<Entry> {
    let payloads = [Payload::Noop, Payload::Command("put".into()), Payload::Configuration(configuration())];
    (1..)
        .zip(payloads)
        .map(|(index, payload)| Entry { term: Term(3), index: Index(index), payload })
        .collect()
}

fn point() -> SnapshotMeta {
    SnapshotMeta { index: Index(9), term: Term(3), configuration: configuration() }
}

fn configuration() -> Configuration {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    Configuration { voters: nodes(&[1, 2, 3]), outgoing: nodes(&[]), learners: nodes(&[4]) }
}
