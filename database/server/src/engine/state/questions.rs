//! The questions that members ask each other to hash all keys of a divided keyspace.
//!
//! The hash comes from the sum of the hashes of all versions, so a member asks a replica of each
//! shard that it lacks for that shard's sum. `handle/sums.rs` asks and answers. This file has the
//! frames, which bypass the node, and delivers those that arrive.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{BufMut, Bytes};
use synod_database::codec::Codec;
use synod_database::shard_map::SpanSet;
use synod_storage::mvcc::Revision;
use tokio::sync::mpsc;

/// The first bytes of the two kinds of frames. The node's messages begin with their version, which
/// is a small number.
pub const QUESTION_FRAME: u8 = 0xfe;
pub const ANSWER_FRAME: u8 = 0xfd;
/// The most questions that a member works on, and that wait for it. It refuses further ones.
pub const QUESTIONS_MAX: usize = 16;

/// The state of the store that a hash is about.
#[derive(Clone, Copy)]
pub struct Point {
    /// The caller's last applied entry. A member answers once it has applied that too.
    pub applied: u64,
    /// The caller's compacted revision.
    pub compacted: Revision,
    /// The revision of the hash.
    pub revision: Revision,
}

/// Asks for the sum of the hashes of some keys.
pub struct Question {
    /// A random number, which the answers repeat.
    pub id: u64,
    pub point: Point,
    pub keys: SpanSet,
}

impl Question {
    pub fn into_frame(self) -> Bytes {
        let Point { applied, compacted, revision } = self.point;
        (QUESTION_FRAME, (self.id, ((applied, (compacted, revision)), self.keys))).to_bytes()
    }

    /// Decodes what follows the first byte of a frame.
    fn from_bytes(bytes: Bytes) -> Option<Question> {
        let (id, ((applied, (compacted, revision)), keys)) = Codec::from_bytes(bytes)?;
        Some(Question { id, point: Point { applied, compacted, revision }, keys })
    }
}

/// What a member says about a question.
#[derive(Clone, Copy)]
pub enum Answer {
    /// Another answer will follow.
    StillWorking,
    /// The member gives no sum, as when it lacks the keys or the revisions.
    Refused,
    Sum(u64),
}

/// In a frame, an answer has the binary form of two nested options.
impl Codec for Answer {
    fn encode(&self, out: &mut impl BufMut) {
        let nested = match *self {
            Answer::StillWorking => None,
            Answer::Refused => Some(None),
            Answer::Sum(sum) => Some(Some(sum)),
        };
        nested.encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<Answer> {
        Some(match <Option<Option<u64>>>::decode(bytes)? {
            None => Answer::StillWorking,
            Some(None) => Answer::Refused,
            Some(Some(sum)) => Answer::Sum(sum),
        })
    }
}

/// The questions of this member and of the others.
pub struct Questions {
    /// Where the answers to this member's questions go, by the id of the question.
    open: Mutex<BTreeMap<u64, mpsc::Sender<Answer>>>,
    /// Takes the questions of other members, each with the id of its sender.
    arrived: mpsc::Sender<(u64, Question)>,
    /// The other end of `arrived`, until the task that answers has taken it.
    waiting: Mutex<Option<mpsc::Receiver<(u64, Question)>>>,
}

impl Default for Questions {
    fn default() -> Self {
        let (arrived, waiting) = mpsc::channel(QUESTIONS_MAX);
        Questions { open: Mutex::default(), arrived, waiting: Mutex::new(Some(waiting)) }
    }
}

impl Questions {
    /// Handles a frame if it is a question or an answer. Returns whether it is.
    pub fn receive(&self, peer: u64, frame: &Bytes) -> bool {
        match frame.first() {
            Some(&QUESTION_FRAME) => {
                if let Some(question) = Question::from_bytes(frame.slice(1..)) {
                    // A full queue drops the question. Its sender then asks the next replica.
                    let _ = self.arrived.try_send((peer, question));
                }
            }
            Some(&ANSWER_FRAME) => {
                if let Some((id, answer)) = <(u64, Answer)>::from_bytes(frame.slice(1..))
                    && let Some(caller) = self.open().get(&id)
                {
                    let _ = caller.try_send(answer);
                }
            }
            _ => return false,
        }
        true
    }

    /// The questions of other members, each with its sender. Only the first call gets them.
    pub fn take_arrivals(&self) -> Option<mpsc::Receiver<(u64, Question)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// The callers that wait for answers, by the ids of their questions.
    pub fn open(&self) -> MutexGuard<'_, BTreeMap<u64, mpsc::Sender<Answer>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
