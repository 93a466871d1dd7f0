//! A node: its process, and the hardware that outlives it.

use std::collections::VecDeque;

use synod_machine::{Machine, NodeId, Output, RequestId, Runner, SendId};

use super::Event;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::event_queue::SimTime;
use crate::stream::NodeChoices;
use crate::subject::CONNECTIONS_MAX;
use crate::{Stream, Subject};

/// The deadline of a timer.
///
/// Machines move a deadline forward far more often than it passes (an election timer at every
/// heartbeat). So a queued event stays in the queue, and is queued again if it comes too early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    /// The reading of the node's own clock at which the timer fires.
    pub reading: u64,
    /// The time and the number of the timer's event. Events with other numbers are ignored.
    pub queued: (SimTime, u32),
}

/// A running process. A crash drops it completely.
pub(crate) struct Process<S: Subject> {
    pub machine: S::Machine,
    pub worker: S::Worker,
    pub runner: Runner<S::Machine, Deadline>,
    pub choices: NodeChoices,
    /// Commands that the subject keeps from the machine, in order.
    pub held_commands: Vec<(RequestId, <S::Machine as Machine>::Command)>,
    pub jobs: VecDeque<<S::Machine as Machine>::Job>,
    pub output: Output<S::Machine>,
    /// The worker has an event in the queue.
    pub working: bool,
    /// The worker must be called again, with a job or with [`synod_machine::Worker::idle`].
    pub more_work: bool,
}

/// The parts of a node whose types depend on the subject.
pub(crate) struct Software<S: Subject> {
    pub process: Option<Process<S>>,
    /// The storage that the worker left behind.
    pub persisted: Option<S::Persisted>,
}

/// The disk, the clock and the faults of a node.
pub(crate) struct Node {
    pub id: NodeId,
    /// Whether it has a process.
    pub up: bool,
    pub disk: Disk,
    /// See [`Subject::disk_bytes_per_second`].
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
            paused_until: None,
            backlog: VecDeque::new(),
            timer_draw: draw("timers"),
            crash_draw: draw("crash"),
            work_draw: draw("work"),
            connections: vec![(SimTime(0), SimTime(0)); CONNECTIONS_MAX as usize],
        }
    }
}
