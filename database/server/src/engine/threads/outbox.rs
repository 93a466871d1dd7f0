//! Messages to other members: queued while the core works, written after.
//!
//! # Problem
//! A frame to a peer is a system call, and wakes a process there. Both take longer than most steps
//! of the core, and delay the disk, which could have begun, and clients whose responses are ready.
//!
//! # How it works
//! - Frames are queued during a step, and written once the disk has its work: one write per peer.
//! - A leader notifies followers of how far the log is committed. These commit notices are not
//!   urgent while entries are sent one after another, since each append says the same. Then a
//!   notice waits for the next append, for at most [`DELAY_MAX`]. A peer that forwarded proposals
//!   of its clients gets it at once.
//! - A delayed notice leaves before any other frame, or is replaced by an append or a newer notice.
//! - Heartbeats, votes and reads take the link's express lane, and never wait behind entries.
//!
//! # Guarantees
//! The peers see nothing that a slower network could not have caused. Watchers at a follower learn
//! of a change at most [`DELAY_MAX`] later, and only while changes follow each other.
//!
//! # Cost
//! While a notice is delayed, the core's thread has a deadline: one wake-up per [`DELAY_MAX`],
//! instead of one in two processes for each entry. On three members with a hundred watchers, a
//! single writer's events per second rise by a quarter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use synod_database::node::Message;
use synod_database::raft;
use synod_machine::{NodeId, SendId};
use synod_transport::Transport;

use crate::engine::inspect::recorder::Recorder;

/// How long a commit notice waits for an append.
const DELAY_MAX: Duration = Duration::from_millis(1);
/// The most bytes that precede the entries of an append.
const HEAD_BYTES: usize = 64;

/// Where an [`Outbox`] sends its frames. It is a trait so that tests can record them.
pub trait FrameSender {
    /// Queues the frame of a message; `false` when it was dropped.
    fn queue(&self, id: SendId, to: NodeId, frame: Bytes) -> bool;

    /// Queues a frame that may overtake others; `false` when it was dropped.
    fn queue_urgent(&self, id: SendId, to: NodeId, frame: Bytes) -> bool {
        self.queue(id, to, frame)
    }

    /// Reports that a message will not leave, because a later one says the same.
    fn replaced(&self, _id: SendId) {}

    /// Writes what is queued.
    fn flush(&self, to: NodeId);
}

/// The transport, and the recorder that notes what becomes of each message.
pub struct Network {
    pub transport: Arc<Transport>,
    pub recorder: Arc<Recorder>,
}

impl FrameSender for Network {
    fn queue(&self, id: SendId, to: NodeId, frame: Bytes) -> bool {
        if self.recorder.is_on() {
            return self.recorder.depart(id, || self.transport.queue_with_id(to.0, frame));
        }
        self.transport.queue(to.0, frame).is_ok()
    }

    fn queue_urgent(&self, id: SendId, to: NodeId, frame: Bytes) -> bool {
        let queue = || self.transport.queue_urgent(to.0, frame);
        if self.recorder.is_on() { self.recorder.depart(id, queue) } else { queue().is_ok() }
    }

    fn replaced(&self, id: SendId) {
        self.recorder.replaced(id);
    }

    fn flush(&self, to: NodeId) {
        self.transport.flush(to.0);
    }
}

/// The values that identify an append, without its entries. Their number is enough, because a
/// leader never changes an entry of its log.
#[derive(PartialEq, Eq)]
struct AppendName {
    term: raft::Term,
    previous: raft::EntryId,
    entries: usize,
    commit: raft::Index,
}

#[derive(Default)]
pub struct Outbox {
    peers: BTreeMap<NodeId, PeerOutbox>,
    scratch: BytesMut,
    /// The last append that was encoded since the last flush, with its frame.
    last_append: Option<(AppendName, Bytes)>,
    /// When the first delayed notice must leave.
    deadline: Option<Instant>,
}

#[derive(Default)]
struct PeerOutbox {
    /// Frames are queued and not flushed.
    is_queued: bool,
    delayed: Option<CommitNotice>,
    /// When the last append was queued for this peer.
    last_append: Option<Instant>,
    /// The last append followed the one before within [`DELAY_MAX`].
    is_busy: bool,
    /// The peer has forwarded proposals or asked for entries since its last notice, so its clients
    /// wait for the next one.
    is_waiting: bool,
}

struct CommitNotice {
    id: SendId,
    deadline: Instant,
    frame: Bytes,
}

impl Outbox {
    /// Queues a message, or delays it. A dropped one is lost: consensus sends it again.
    pub fn send(
        &mut self,
        sender: &impl FrameSender,
        now: Instant,
        id: SendId,
        to: NodeId,
        message: &Message,
    ) {
        let frame = self.encode(message);
        let peer = self.peers.entry(to).or_default();
        match message {
            Message::Raft(raft::Message::Append { .. }) => {
                let last = peer.last_append.replace(now);
                peer.is_busy = last.is_some_and(|last| now - last < DELAY_MAX);
                peer.replace_delayed(sender);
            }
            Message::Raft(raft::Message::Committed { .. }) => {
                if peer.is_busy && !peer.is_waiting {
                    // A newer notice inherits the deadline, so that delays do not add up.
                    let deadline = peer.replace_delayed(sender).unwrap_or(now + DELAY_MAX);
                    peer.delayed = Some(CommitNotice { id, deadline, frame });
                    self.deadline = Some(self.deadline.map_or(deadline, |first| first.min(deadline)));
                    return;
                }
                peer.replace_delayed(sender);
                peer.is_waiting = false;
            }
            _ => peer.queue_delayed(sender, to, |_| true),
        }
        peer.is_queued |= if message.is_urgent() {
            sender.queue_urgent(id, to, frame)
        } else {
            sender.queue(id, to, frame)
        };
    }

    /// Encodes a message. Followers that get the same append share its frame.
    fn encode(&mut self, message: &Message) -> Bytes {
        let mut name = None;
        if let Message::Raft(raft::Message::Append { term, previous, entries, commit }) = message {
            let this =
                AppendName { term: *term, previous: *previous, entries: entries.len(), commit: *commit };
            if let Some((last, frame)) = &self.last_append
                && *last == this
            {
                return frame.clone();
            }
            name = Some(this);
            // A buffer that grows step by step is copied at each step.
            self.scratch.reserve(entries.iter().map(raft::Entry::bytes).sum::<usize>() + HEAD_BYTES);
        }
        message.encode(&mut self.scratch);
        let frame = self.scratch.split().freeze();
        if let Some(name) = name {
            self.last_append = Some((name, frame.clone()));
        }
        frame
    }

    /// Notes whether a peer waits for a commit notice. Call this for every message that arrives.
    pub fn received(&mut self, from: NodeId, message: &Message) {
        if let Message::Forward(_) | Message::Expedite = message {
            self.peers.entry(from).or_default().is_waiting = true;
        }
    }

    /// Writes what is queued.
    pub fn flush(&mut self, sender: &impl FrameSender) {
        self.last_append = None;
        for (id, peer) in &mut self.peers {
            if peer.is_queued {
                peer.is_queued = false;
                sender.flush(*id);
            }
        }
    }

    /// When to call [`Outbox::flush_delayed`].
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Writes the notices that have been delayed long enough.
    pub fn flush_delayed(&mut self, sender: &impl FrameSender, now: Instant) {
        if self.deadline.is_none_or(|deadline| deadline > now) {
            return;
        }
        for (id, peer) in &mut self.peers {
            peer.queue_delayed(sender, *id, |notice| notice.deadline <= now);
        }
        self.deadline = self.peers.values().filter_map(|peer| Some(peer.delayed.as_ref()?.deadline)).min();
        self.flush(sender);
    }
}

impl PeerOutbox {
    /// Drops the delayed notice, and returns its deadline.
    fn replace_delayed(&mut self, sender: &impl FrameSender) -> Option<Instant> {
        let notice = self.delayed.take()?;
        sender.replaced(notice.id);
        Some(notice.deadline)
    }

    /// Queues the delayed notice, if there is one and `which` accepts it.
    fn queue_delayed(
        &mut self,
        sender: &impl FrameSender,
        to: NodeId,
        which: impl Fn(&CommitNotice) -> bool,
    ) {
        if let Some(notice) = self.delayed.take_if(|notice| which(notice)) {
            self.is_queued |= sender.queue(notice.id, to, notice.frame);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use synod_database::raft::{EntryId, Index, Term};

    use super::*;

    const PEER: NodeId = NodeId(7);

    /// Records the frames; `None` is a flush.
    #[derive(Default)]
    struct Frames(RefCell<Vec<Option<Message>>>);

    impl FrameSender for Frames {
        fn queue(&self, _: SendId, to: NodeId, frame: Bytes) -> bool {
            assert_eq!(to, PEER);
            self.0.borrow_mut().push(Some(Message::decode(frame).unwrap()));
            true
        }

        fn flush(&self, _: NodeId) {
            self.0.borrow_mut().push(None);
        }
    }

    struct Leader {
        outbox: Outbox,
        sender: Frames,
        now: Instant,
    }

    impl Leader {
        /// Has sent two appends in quick succession.
        fn busy() -> Leader {
            let mut leader =
                Leader { outbox: Outbox::default(), sender: Frames::default(), now: Instant::now() };
            leader.sends(append(1));
            leader.now += DELAY_MAX / 2;
            leader.sends(append(2));
            assert_eq!(leader.sent(), [Some(append(1)), None, Some(append(2)), None]);
            leader
        }

        /// A step with one message.
        fn sends(&mut self, message: Message) {
            self.outbox.send(&self.sender, self.now, SendId(0), PEER, &message);
            self.outbox.flush(&self.sender);
        }

        fn sent(&self) -> Vec<Option<Message>> {
            self.sender.0.take()
        }
    }

    fn raft(message: raft::Message) -> Message {
        Message::Raft(message)
    }

    fn append(index: u64) -> Message {
        let previous = EntryId { term: Term(1), index: Index(index - 1) };
        raft(raft::Message::Append { term: Term(1), previous, entries: Vec::new(), commit: Index(0) })
    }

    fn committed(index: u64) -> Message {
        raft(raft::Message::Committed { term: Term(1), commit: Index(index) })
    }

    fn read_answer() -> Message {
        raft(raft::Message::ReadAnswer { term: Term(1), token: 1, index: Index(2) })
    }

    #[test]
    fn what_a_step_sends_leaves_in_one_write() {
        let mut leader = Leader::busy();
        leader.outbox.send(&leader.sender, leader.now, SendId(0), PEER, &append(3));
        leader.outbox.send(&leader.sender, leader.now, SendId(0), PEER, &read_answer());
        leader.outbox.flush(&leader.sender);
        assert_eq!(leader.sent(), [Some(append(3)), Some(read_answer()), None]);
    }

    #[test]
    fn only_equal_appends_share_a_frame() {
        let mut outbox = Outbox::default();
        let [first, again, other] = [append(3), append(3), append(4)].map(|message| outbox.encode(&message));
        assert_eq!(first.as_ptr(), again.as_ptr());
        assert_eq!(Message::decode(other), Some(append(4)));
    }

    #[test]
    fn a_single_commit_notice_leaves_at_once() {
        let mut leader = Leader::busy();
        leader.now += DELAY_MAX;
        leader.sends(append(3));
        leader.sends(committed(3));
        assert_eq!(leader.sent(), [Some(append(3)), None, Some(committed(3)), None]);
        assert_eq!(leader.outbox.deadline(), None);
    }

    #[test]
    fn an_append_replaces_a_delayed_notice() {
        let mut leader = Leader::busy();
        leader.sends(committed(2));
        leader.sends(append(3));
        assert_eq!(leader.sent(), [Some(append(3)), None], "an append says as much");
        let due = leader.outbox.deadline().unwrap();
        leader.outbox.flush_delayed(&leader.sender, due);
        assert_eq!((leader.sent(), leader.outbox.deadline()), (Vec::new(), None));
    }

    #[test]
    fn a_notice_is_delayed_for_so_long_and_the_newest_leaves() {
        let mut leader = Leader::busy();
        leader.sends(committed(1));
        let due = leader.now + DELAY_MAX;
        leader.now += DELAY_MAX / 4;
        leader.sends(committed(2));
        assert_eq!(leader.outbox.deadline(), Some(due));
        leader.outbox.flush_delayed(&leader.sender, due - Duration::from_nanos(1));
        assert_eq!(leader.sent(), []);
        leader.outbox.flush_delayed(&leader.sender, due);
        assert_eq!(leader.sent(), [Some(committed(2)), None]);
        assert_eq!(leader.outbox.deadline(), None);
    }

    #[test]
    fn a_delayed_notice_leaves_before_any_other_frame() {
        let mut leader = Leader::busy();
        leader.sends(committed(2));
        leader.sends(read_answer());
        assert_eq!(leader.sent(), [Some(committed(2)), Some(read_answer()), None]);
    }

    #[test]
    fn a_peer_that_forwarded_proposals_gets_its_notice_at_once() {
        let mut leader = Leader::busy();
        leader.outbox.received(PEER, &Message::Expedite);
        leader.sends(committed(2));
        leader.sends(committed(3));
        assert_eq!(leader.sent(), [Some(committed(2)), None], "and the next may wait again");
    }
}
