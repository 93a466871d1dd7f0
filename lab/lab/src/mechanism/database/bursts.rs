//! [`Bursts`]: many changes at once, with values up to the largest request, in a world with
//! [sizes](super::sizes).

use std::time::Duration;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::limits::MESSAGE_BYTES_MAX;
use synod_database::node::Command;
use synod_sim::{CONNECTIONS_MAX, Plan, Stream};
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, KeyRange, Operation, PutRequest, RequestOp, TxnRequest,
};

use super::sizes::Sizes;
use super::workload::{Keys, Knowledge};

/// The most changes of a burst. The ids of a batch end before those of the next command.
const CHANGES_MAX: u64 = CONNECTIONS_MAX - 1;
/// The bytes of all bursts of a run, in frames. The most is more than a node keeps pending.
const FRAMES: [usize; 3] = [4, 10, 24];
/// The same with true sizes.
const TRUE_FRAMES: usize = 2;

/// The bursts of a run.
pub struct Bursts {
    draw: Stream,
    request_bytes: usize,
    bytes_left: usize,
    next: Duration,
    pause_max: Duration,
    /// The bytes of all bursts so far.
    pub bytes: usize,
    /// The number of bursts so far.
    pub count: u64,
}

impl Bursts {
    pub fn new(plan: &Plan, sizes: &Sizes) -> Bursts {
        let mut draw = Stream::named(plan.workload, "bursts");
        let frames = if sizes.are_true() { TRUE_FRAMES } else { *draw.pick(&FRAMES) };
        let pause_max = plan.safety / 3;
        Bursts {
            request_bytes: sizes.request_bytes,
            bytes_left: frames * sizes.scaled(MESSAGE_BYTES_MAX),
            next: draw.duration(Duration::ZERO, pause_max),
            pause_max,
            bytes: 0,
            count: 0,
            draw,
        }
    }

    /// The commands of a burst, if one is due.
    pub fn draw(&mut self, now: Duration, keys: Keys, known: &mut Knowledge) -> Option<Vec<Command>> {
        if now < self.next || self.bytes_left < self.request_bytes {
            return None;
        }
        // Otherwise the next client adds its burst to this one.
        if self.draw.below(2) == 0 {
            self.next = now + self.draw.duration(Duration::ZERO, self.pause_max);
        }
        let most = self.request_bytes as u64;
        let (least, most) = *self.draw.pick(&[(most, most), (most, most), (0, most), (0, most / 16)]);
        let mut commands = Vec::new();
        for _ in 0..*self.draw.pick(&[1, 8, 24, CHANGES_MAX, CHANGES_MAX]) {
            let bytes = self.draw.between(least, most) as usize;
            let Some(left) = self.bytes_left.checked_sub(bytes) else { break };
            (self.bytes_left, self.bytes) = (left, self.bytes + bytes);
            known.operations += 1;
            commands.push(Command::Propose(Change::Store(self.draw_change(bytes, keys, known.operations))));
        }
        self.count += 1;
        Some(commands)
    }

    /// A put, or a transaction that compares one key and writes two.
    fn draw_change(&mut self, bytes: usize, keys: Keys, number: u64) -> Operation {
        let (first, prev_kv) = (self.draw.below(keys.count), self.draw.below(4) == 0);
        let put = |place: u64, bytes| PutRequest {
            key: Keys::key((first + place) % keys.count),
            value: padded(format!("v{number}.{place}"), bytes),
            prev_kv,
            ..PutRequest::default()
        };
        if self.draw.below(6) > 0 {
            return Operation::Put(put(0, bytes));
        }
        let range = KeyRange::key(keys.draw(&mut self.draw));
        let exists = Compare { range, result: CompareResult::Greater, target: CompareTarget::Version(0) };
        let success = [0, 1].map(|place| RequestOp::Put(put(place, bytes / 2))).into();
        Operation::Txn(TxnRequest { compare: vec![exists], success, failure: Vec::new() })
    }
}

/// A value that begins with this text, and has at least so many bytes.
pub fn padded(text: String, bytes: usize) -> Bytes {
    let mut value = text.into_bytes();
    value.resize(bytes.max(value.len()), b'.');
    value.into()
}
