//! The state of one peer, and the lock under which everything about it is delivered.
//!
//! Three tasks may deliver something about a peer: the dialer, the reader of its current
//! connection, and the reader of an older connection that has not noticed yet. Each holds the lock
//! of `status` meanwhile. So deliveries about a peer never run concurrently, an older connection
//! delivers nothing once a newer one is admitted, and nothing is delivered once the peer is
//! removed.

use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};

use crate::counters::{PeerCounters, PeerCounts};
use crate::lane::Lane;
use crate::{Address, Delivery, FrameId, Limits, LinkState, PeerAddresses, Refusal};

/// Where deliveries go.
pub(crate) type Deliver = dyn Fn(Delivery) + Send + Sync;

pub(crate) struct Peer {
    pub(crate) id: u64,
    pub(crate) addresses: watch::Sender<Vec<Address>>,
    pub(crate) main: Lane,
    /// It stays closed on a link to an older program.
    pub(crate) express: Lane,
    /// The member through which to dial.
    pub(crate) detour: watch::Sender<Option<u64>>,
    /// The open incoming connections of its main lane.
    pub(crate) incoming: AtomicUsize,
    pub(crate) counters: PeerCounters,
    /// Ends the wait before the next dial: the peer has connected, so it is alive.
    pub(crate) dial_now: Notify,
    /// The newest incoming connection, which alone may deliver.
    pub(crate) admitted: watch::Sender<Admission>,
    /// The last outgoing connection began with greetings.
    pub(crate) is_greeted: AtomicBool,
    status: Mutex<LinkStatus>,
    last_error: Mutex<Option<String>>,
}

/// An incoming connection that was admitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// Counts admissions; 0 before the first.
    pub(crate) generation: u64,
    /// The run of the peer's process.
    pub(crate) instance: u64,
    attempt: u64,
}

impl Admission {
    /// The id of the connection's first frame.
    pub(crate) fn first_frame(self) -> FrameId {
        FrameId::first(self.instance, self.attempt)
    }
}

#[derive(Debug, Default)]
struct LinkStatus {
    removed: bool,
    up: bool,
    /// The generation of the last admission that has got an express lane.
    express: u64,
}

/// The socket of a lane for direct writes, if it has one.
pub(crate) type DirectSocket = Option<Arc<TcpStream>>;

impl Peer {
    pub(crate) fn new(peer: PeerAddresses, limits: &Limits) -> Arc<Peer> {
        Arc::new(Peer {
            id: peer.id,
            addresses: watch::Sender::new(peer.addresses),
            main: Lane::main(limits),
            express: Lane::express(limits),
            detour: watch::Sender::default(),
            incoming: AtomicUsize::new(0),
            counters: PeerCounters::default(),
            dial_now: Notify::new(),
            admitted: watch::Sender::default(),
            is_greeted: AtomicBool::new(false),
            status: Mutex::default(),
            last_error: Mutex::default(),
        })
    }

    /// Opens the link for sending and reports it; `None` if the peer was removed meanwhile.
    pub(crate) fn link_up<'a>(
        &'a self,
        (main, express): (DirectSocket, Option<DirectSocket>),
        first_frame: FrameId,
        deliver: &'a Deliver,
    ) -> Option<LinkUp<'a>> {
        let mut status = self.status();
        if status.removed {
            return None;
        }
        assert!(!status.up, "expected one link to peer {:x} at a time, found it up already", self.id);
        status.up = true;
        self.counters.ups.add(1);
        // The link opens before the report, so that its receiver can send.
        self.main.open(main, first_frame);
        express.into_iter().for_each(|socket| self.express.open(socket, first_frame.express()));
        deliver(Delivery::Up { peer: self.id });
        Some(LinkUp { peer: self, deliver })
    }

    /// Reports a refusal after which this member cannot continue.
    pub(crate) fn refused(&self, refusal: Refusal, deliver: &Deliver) {
        let status = self.status();
        match refusal {
            _ if status.removed => {}
            Refusal::OtherHome => deliver(Delivery::Disowned { peer: self.id }),
            Refusal::Removed => deliver(Delivery::Removed { peer: self.id }),
            _ => {}
        }
    }

    /// Writes what is queued.
    pub(crate) fn flush(&self) {
        // An answer to a read is of use only after the commit notice before it.
        self.main.flush(&self.counters);
        self.express.flush(&self.counters);
    }

    /// Admits an incoming connection in place of the current one.
    pub(crate) fn admit(&self, instance: u64, attempt: u64) -> Result<Admission, Refusal> {
        let status = self.status();
        if status.removed {
            return Err(Refusal::UnknownMember);
        }
        let current = *self.admitted.borrow();
        if current.instance == instance && current.attempt >= attempt && current.generation > 0 {
            return Err(Refusal::Overtaken);
        }
        let admitted = Admission { generation: current.generation + 1, instance, attempt };
        self.admitted.send_replace(admitted);
        self.counters.accepts.add(1);
        if !status.up {
            self.dial_now.notify_one();
        }
        Ok(admitted)
    }

    /// Admits the one express lane of the current connection.
    pub(crate) fn admit_express(&self, instance: u64, attempt: u64) -> Result<Admission, Refusal> {
        let mut status = self.status();
        let current = *self.admitted.borrow();
        if (current.instance, current.attempt) != (instance, attempt) || status.express >= current.generation
        {
            return Err(Refusal::Overtaken);
        }
        status.express = current.generation;
        Ok(current)
    }

    /// Whether the newest incoming connection is of this run of the peer's process.
    pub(crate) fn is_admitted(&self, instance: u64) -> bool {
        let current = self.admitted.borrow();
        current.generation > 0 && current.instance == instance
    }

    /// Delivers the frames of one read; returns `false` if the connection may no longer deliver.
    pub(crate) fn deliver_frames(
        &self,
        admitted: Admission,
        (lane, next_frame): (&Lane, &mut FrameId),
        frames: &mut Vec<Bytes>,
        deliver: &Deliver,
    ) -> bool {
        let status = self.status();
        if status.removed || *self.admitted.borrow() != admitted {
            return false;
        }
        self.counters.reads.add(1);
        self.counters.frames_received.add(frames.len());
        self.counters.bytes_received.add(frames.iter().map(Bytes::len).sum());
        for bytes in frames.drain(..) {
            let permit = lane.window.admit(bytes.len(), next_frame.advance());
            deliver(Delivery::Frame { from: self.id, bytes, permit });
        }
        true
    }

    /// After this returns, nothing is delivered about this peer.
    pub(crate) fn remove(&self) {
        let mut status = self.status();
        status.removed = true;
        self.main.close();
        self.express.close();
        // Ends the reader of the current connection.
        self.admitted.send_modify(|admitted| admitted.generation += 1);
    }

    /// The round trip of the last ping that no bulk has delayed, and the time since its pong.
    fn last_pong(&self) -> Option<(Duration, Duration)> {
        self.express.last_pong().filter(|_| self.express.queue.is_open()).or_else(|| self.main.last_pong())
    }

    pub(crate) fn set_error(&self, error: String) {
        *self.last_error() = Some(error);
    }

    pub(crate) fn counts(&self) -> PeerCounts {
        let up = self.status().up;
        PeerCounts {
            up,
            queued_bytes: (self.main.queue.held_bytes() + self.express.queue.held_bytes()) as u64,
            round_trip: self.last_pong().map(|(took, _)| took),
            last_error: self.last_error().clone(),
            ..self.counters.read()
        }
    }

    /// Does without the lock of the status, which a delivery that hangs would hold.
    pub(crate) fn link_state(&self) -> LinkState {
        // In this order, because a detour's link goes down before the detour is cleared.
        let via = *self.detour.borrow();
        let up = self.main.queue.is_open();
        LinkState {
            up,
            round_trip: self.last_pong().map(|(took, _)| took),
            since_pong: [&self.main, &self.express].iter().filter_map(|lane| Some(lane.last_pong()?.1)).min(),
            via: via.filter(|_| up),
            last_error: self.last_error().clone(),
        }
    }

    fn status(&self) -> MutexGuard<'_, LinkStatus> {
        // Only the callback can panic under this lock, and the status is consistent whenever it
        // runs.
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_error(&self) -> MutexGuard<'_, Option<String>> {
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A link that is up. Dropping it, however the dialer's task ends, takes the link down and reports
/// that.
pub(crate) struct LinkUp<'a> {
    peer: &'a Peer,
    deliver: &'a Deliver,
}

impl Drop for LinkUp<'_> {
    fn drop(&mut self) {
        let mut status = self.peer.status();
        status.up = false;
        self.peer.counters.frames_dropped_lost.add(self.peer.main.close() + self.peer.express.close());
        if !status.removed {
            (self.deliver)(Delivery::Down { peer: self.peer.id });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_connection_of_a_peer_delivers_and_none_after_its_removal() {
        let delivered: Arc<Mutex<Vec<Bytes>>> = Arc::default();
        let sink = Arc::clone(&delivered);
        let deliver = move |delivery| {
            if let Delivery::Frame { bytes, .. } = delivery {
                sink.lock().unwrap().push(bytes);
            }
        };
        let peer = Peer::new(PeerAddresses { id: 2, addresses: vec![] }, &Limits::default());
        let send = |admitted, text| {
            let lane = (&peer.main, &mut FrameId::default());
            peer.deliver_frames(admitted, lane, &mut vec![Bytes::from_static(text)], &deliver)
        };
        let old = peer.admit(7, 1).unwrap();
        assert!(send(old, b"old"));
        assert_eq!(peer.admit(7, 1), Err(Refusal::Overtaken));
        let new = peer.admit(7, 2).unwrap();
        // This happens before its reader notices the newer connection.
        assert!(!send(old, b"late"));
        assert!(send(new, b"new"));
        let expresses = [1, 2, 2].map(|attempt| peer.admit_express(7, attempt));
        assert_eq!(expresses, [Err(Refusal::Overtaken), Ok(new), Err(Refusal::Overtaken)]);
        peer.remove();
        assert!(!send(new, b"after"));
        assert_eq!(peer.admit(7, 3), Err(Refusal::UnknownMember));
        assert!(peer.link_up((None, None), FrameId::default(), &deliver).is_none());
        assert_eq!(*delivered.lock().unwrap(), ["old", "new"]);
    }
}
