//! The hand-off of a stack between a client and its thread in the server.
//!
//! The sender fills the stack and raises the sequence number of its lane. The receiver waits for
//! that in three stages:
//!
//! 1. It spins, unless the sender last ran on the same core, where spinning would only delay it.
//! 2. It *naps* on a futex, which is the cheapest way to be woken.
//! 3. It sleeps on the socket of the binding, where a byte wakes it. Unlike a futex, the socket
//!    also tells it that the sender has died, so it can sleep without a timer.
//!
//! No wake-up is lost: the receiver announces its sleep and then looks at the sequence number, the
//! sender does the reverse, and all four accesses are sequentially consistent. A peer that writes
//! nonsense can lose only the wake-ups of its own calls.

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{self, RecvFlags, SendFlags};
use rustix::thread::{futex, sched_getcpu};

use crate::limits::NAP;
use crate::stack::{Lane, Stack};

const AWAKE: u32 = 0;
const NAPPING: u32 = 1;
const ASLEEP: u32 = 2;

/// The codes of an answer.
pub mod status {
    pub const RETURNED: u32 = 0;
    /// The stack holds a message.
    pub const FAILED: u32 = 1;
    pub const UNKNOWN_PROCEDURE: u32 = 2;
    pub const PANICKED: u32 = 3;
    pub const TOO_LARGE: u32 = 4;
}

/// One end of a binding.
#[derive(Debug)]
pub struct Channel {
    stack: Stack,
    socket: Arc<UnixStream>,
    side: Side,
    spin: Duration,
    // The true counts are kept here, since the peer can overwrite those on the stack.
    sent: u32,
    received: u32,
}

/// The value is the lane on which the side sends.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Client = 0,
    Server = 1,
}

/// Why nothing was received.
pub enum Interruption {
    Deadline,
    Gone,
    Nonsense(String),
    System(io::Error),
}

impl Channel {
    pub fn new(stack: Stack, socket: Arc<UnixStream>, side: Side, spin: Duration) -> Channel {
        let channel = Channel { stack, socket, side, spin, sent: 0, received: 0 };
        channel.outgoing().core.store(this_core(), Relaxed);
        channel
    }

    pub fn capacity(&self) -> usize {
        self.stack.capacity()
    }

    /// Whether a call lacks its answer.
    pub fn is_in_call(&self) -> bool {
        self.sent != self.received
    }

    /// Hands the stack to the peer, and never blocks. The bytes must fit.
    pub fn send(&mut self, code: u32, bytes: &[u8]) {
        self.sent = self.sent.wrapping_add(1);
        self.stack.write(bytes);
        let lane = self.outgoing();
        lane.code.store(code, Relaxed);
        lane.length.store(bytes.len() as u32, Relaxed);
        lane.core.store(this_core(), Relaxed);
        lane.sequence.store(self.sent, SeqCst);
        self.wake_peer();
    }

    /// Waits for the peer to hand over the stack, copies its bytes, and returns its code.
    pub fn receive(&mut self, bytes: &mut Vec<u8>, deadline: Option<Instant>) -> Result<u32, Interruption> {
        if !self.spin(deadline) {
            let slept = self.sleep(deadline);
            self.incoming().sleep.store(AWAKE, Relaxed);
            // A peer may answer and then exit.
            if !self.has_arrived() {
                slept?;
            }
        }
        let lane = self.incoming();
        let (expected, found) = (self.received.wrapping_add(1), lane.sequence.load(SeqCst));
        if found != expected {
            return Err(Interruption::Nonsense(format!("expected message {expected}, found {found}")));
        }
        let (code, length) = (lane.code.load(Relaxed), lane.length.load(Relaxed));
        if !self.stack.read(length as usize, bytes) {
            let limit = self.capacity();
            return Err(Interruption::Nonsense(format!("expected at most {limit} bytes, found {length}")));
        }
        self.received = expected;
        Ok(code)
    }

    /// Returns whether a message has arrived.
    fn spin(&self, deadline: Option<Instant>) -> bool {
        if !self.spin.is_zero() && self.incoming().core.load(Relaxed) != this_core() {
            let end = Instant::now() + self.spin;
            let end = deadline.map_or(end, |deadline| deadline.min(end));
            while Instant::now() < end {
                // Reading the clock takes longer than a look at the stack.
                for _ in 0..16 {
                    if self.has_arrived() {
                        return true;
                    }
                    std::hint::spin_loop();
                }
            }
        }
        self.has_arrived()
    }

    fn sleep(&self, deadline: Option<Instant>) -> Result<(), Interruption> {
        let left = || deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let sleep = &self.incoming().sleep;
        sleep.store(NAPPING, SeqCst);
        if !self.has_arrived() {
            let nap = timespec(left().map_or(NAP, |left| left.min(NAP)));
            // However the nap ends, the next stage takes over.
            let _ = futex::wait(sleep, futex::Flags::empty(), NAPPING, Some(&nap));
        }
        while !self.has_arrived() {
            sleep.store(ASLEEP, SeqCst);
            if self.has_arrived() {
                break;
            }
            let socket = PollFd::new(&self.socket, PollFlags::IN);
            match poll(&mut [socket], left().map(timespec).as_ref()) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(Interruption::System(error.into())),
            }
            match net::recv(&self.socket, &mut [0; 64], RecvFlags::DONTWAIT) {
                Ok((1.., _)) | Err(Errno::AGAIN | Errno::INTR) => {}
                Ok(_) | Err(_) => return Err(Interruption::Gone),
            }
            if left() == Some(Duration::ZERO) {
                return Err(Interruption::Deadline);
            }
        }
        Ok(())
    }

    fn wake_peer(&self) {
        let sleep = &self.outgoing().sleep;
        if sleep.load(SeqCst) == AWAKE {
            return;
        }
        // Errors do not matter: a full socket wakes the peer too, and a wait finds a closed one.
        let _ = match sleep.swap(AWAKE, SeqCst) {
            NAPPING => futex::wake(sleep, futex::Flags::empty(), 1),
            ASLEEP => net::send(&self.socket, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL),
            _ => Ok(0),
        };
    }

    fn has_arrived(&self) -> bool {
        self.incoming().sequence.load(SeqCst) != self.received
    }

    fn outgoing(&self) -> &Lane {
        &self.stack.header()[self.side as usize]
    }

    fn incoming(&self) -> &Lane {
        &self.stack.header()[1 - self.side as usize]
    }
}

impl Drop for Channel {
    /// Ends the peer's nap, so that it sees the closed socket sooner.
    fn drop(&mut self) {
        self.wake_peer();
    }
}

fn this_core() -> u32 {
    sched_getcpu() as u32
}

fn timespec(duration: Duration) -> Timespec {
    // Kernels with a 32-bit time refuse more, and the caller waits again.
    let tv_sec = duration.as_secs().min(i32::MAX as u64) as i64;
    Timespec { tv_sec, tv_nsec: duration.subsec_nanos() as _ }
}
