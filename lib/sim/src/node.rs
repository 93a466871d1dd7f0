//! The hardware of a node, which outlives its processes.

use std::collections::VecDeque;

use synod_machine::{Mono, NodeId, SendId};

use crate::Stream;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::event::Event;
use crate::event_queue::SimTime;

/// The number of client connections to each node; see [`crate::Clients::send`].
pub const CONNECTIONS_MAX: u64 = 64;

/// The disk, the clock and the faults of a node.
pub(crate) struct Node {
    pub id: NodeId,
    /// Whether it has a process.
    pub up: bool,
    pub disk: Disk,
    /// See [`crate::Subject::disk_bytes_per_second`].
    pub disk_bytes_per_second: Option<u64>,
    /// An earlier state of its disk.
    pub copy: Option<Disk>,
    /// The number of timer events that were queued.
    pub timer_events: u32,
    pub clock: Clock,
    /// The number of earlier processes. Events of those are ignored.
    pub life: u32,
    pub version: u32,
    /// Its disk is empty.
    pub blank: bool,
    pub wiped: bool,
    /// Its disk is lost, and it never returns.
    pub lost: bool,
    /// The subject has ended it for good.
    pub retired: bool,
    /// Earlier messages were sent before an intervention replaced its disk, and are lost.
    pub first_message: SendId,
    /// Its log is corrupted, which the next start finds.
    pub rotten: bool,
    pub crash_at_sync: bool,
    /// When to restart after a failed sync.
    pub back_after: Option<std::time::Duration>,
    /// The true time at which it read its clocks for its last step.
    pub stepped_at: Mono,
    pub paused_until: Option<SimTime>,
    /// Events that arrived while it was paused.
    pub backlog: VecDeque<Event>,
    pub timer_draw: Stream,
    pub crash_draw: Stream,
    pub work_draw: Stream,
    /// For each client connection, the last arrival of a command and of a reply.
    pub connections: Vec<(SimTime, SimTime)>,
}

impl Node {
    pub(crate) fn new(id: NodeId, seed: u64, clock: Clock) -> Self {
        let draw = |label| Stream::numbered(seed, label, id.0);
        Node {
            id,
            up: false,
            disk: Disk::new(draw("disk")),
            disk_bytes_per_second: None,
            copy: None,
            timer_events: 0,
            clock,
            life: 0,
            version: 1,
            blank: true,
            wiped: false,
            lost: false,
            retired: false,
            first_message: SendId(0),
            rotten: false,
            crash_at_sync: false,
            back_after: None,
            stepped_at: Mono::ZERO,
            paused_until: None,
            backlog: VecDeque::new(),
            timer_draw: draw("timers"),
            crash_draw: draw("crash"),
            work_draw: draw("work"),
            connections: vec![(SimTime(0), SimTime(0)); CONNECTIONS_MAX as usize],
        }
    }
}
